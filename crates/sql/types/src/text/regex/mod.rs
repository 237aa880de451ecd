//! PostgreSQL's advanced regular expressions (section 9.7.3 of its manual), without back
//! references.
//!
//! The `regex` crate cannot serve here. It prefers the first alternative where PostgreSQL prefers
//! the longest match, it divides a match among the groups by other rules, and a search cannot be
//! interrupted.
//!
//! ```text
//!  pattern ─▶ syntax ─▶ program: instructions, and the structure of the groups ─▶ search
//! ```
//!
//! # Invariants
//! - The size of a program and the nesting of a pattern are bounded.
//! - A search never backtracks, and checks for interrupts at each character.

mod program;
mod search;
mod syntax;

pub(super) use program::Regex;
pub(super) use search::Search;

use crate::{Result, SqlError};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::Arc;

/// A range of byte offsets in the searched string.
pub(super) type Span = std::ops::Range<usize>;

/// How many compiled expressions each thread keeps.
const CACHE_ENTRIES: usize = 8;
/// The greatest length of a pattern, in bytes.
const PATTERN_BYTES_MAX: usize = 32 << 10;

thread_local! {
    static CACHE: RefCell<VecDeque<(String, Options, Arc<Regex>)>> = const { RefCell::new(VecDeque::new()) };
}

/// The options of table 9.25 of the PostgreSQL manual.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Options {
    ignores_case: bool,
    /// Whether `.` and negated bracket expressions do not match a newline.
    stops_at_newline: bool,
    /// Whether `^` and `$` also match next to a newline.
    anchors_at_newline: bool,
    /// Whether white space and comments are ignored.
    is_expanded: bool,
    is_literal: bool,
}

impl Options {
    /// Applies an option letter. Returns false if it is not one.
    pub(super) fn set(&mut self, letter: char) -> Result<bool> {
        match letter {
            'c' | 'i' => self.ignores_case = letter == 'i',
            't' | 'x' => self.is_expanded = letter == 'x',
            'q' => self.is_literal = true,
            'm' | 'n' | 'p' | 's' | 'w' => {
                self.stops_at_newline = matches!(letter, 'm' | 'n' | 'p');
                self.anchors_at_newline = matches!(letter, 'm' | 'n' | 'w');
            }
            'b' | 'e' => return Err(unsupported("basic and extended syntax")),
            _ => return Ok(false),
        }
        Ok(true)
    }
}

impl Regex {
    /// Compiles a pattern, unless this thread has recently done so.
    pub(super) fn compile(pattern: &str, options: Options) -> Result<Arc<Self>> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(too_complex());
        }
        CACHE.with_borrow_mut(|cache| {
            if let Some((.., regex)) =
                cache.iter().find(|entry| entry.0 == pattern && entry.1 == options)
            {
                return Ok(Arc::clone(regex));
            }
            let regex = Arc::new(Self::new(&syntax::parse(pattern, options)?)?);
            cache.truncate(CACHE_ENTRIES - 1);
            cache.push_front((pattern.to_owned(), options, Arc::clone(&regex)));
            Ok(regex)
        })
    }
}

fn invalid(why: &str) -> SqlError {
    SqlError::new("2201B", format!("invalid regular expression: {why}"))
}

fn too_complex() -> SqlError {
    invalid("regular expression is too complex")
}

fn unsupported(feature: &str) -> SqlError {
    SqlError::not_supported(format!("{feature} in regular expressions are not supported"))
}
