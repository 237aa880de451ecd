//! The built-in functions and operators, by name.
//!
//! # Invariants
//! A name that is listed has every overload that PostgreSQL has over Kanjo's types, so that
//! resolution chooses the overload that PostgreSQL chooses.

mod comparison;
mod generic;

pub use comparison::{Comparison, comparison};

use crate::function::Function;
use crate::{array, datetime, enums, json, number, text};
use std::collections::BTreeMap;
use std::sync::LazyLock;

static BUILTINS: LazyLock<Registry> = LazyLock::new(|| {
    let families = [
        comparison::functions(),
        generic::functions(),
        number::functions(),
        datetime::functions(),
        text::functions(),
        json::functions(),
        array::functions(),
        enums::functions(),
    ];
    Registry::new(families.into_iter().flatten().collect())
});

/// Returns the overloads of a built-in function or operator.
#[must_use]
pub fn named(name: &str) -> &'static [Function] {
    BUILTINS.named(name)
}

/// Returns all built-in overloads, ordered by name.
pub fn all() -> impl Iterator<Item = &'static Function> {
    BUILTINS.all()
}

/// Functions, grouped by name.
#[derive(Debug)]
pub struct Registry(BTreeMap<&'static str, Vec<Function>>);

impl Registry {
    /// Groups the overloads.
    #[must_use]
    pub fn new(functions: Vec<Function>) -> Self {
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        for function in functions {
            by_name.entry(function.name).or_default().push(function);
        }
        Self(by_name)
    }

    /// Returns the overloads of a name.
    #[must_use]
    pub fn named(&self, name: &str) -> &[Function] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }

    /// Returns all overloads, ordered by name.
    pub fn all(&self) -> impl Iterator<Item = &Function> {
        self.0.values().flatten()
    }
}
