//! The functions and operators of the allow-list, with the OIDs under which the catalog lists them.

use super::rows::param_name;
use super::{PG_CATALOG, oid};
use crate::query::functions::FUNCTIONS;
use kanjo_sql_types::function::{Body, Function};
use kanjo_sql_types::{BaseType as B, Modifier, Type, builtins};
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// A row of `pg_proc`.
pub(super) struct Routine {
    pub oid: u32,
    pub schema: &'static str,
    pub name: &'static str,
    /// `None` for the input and output functions of types, which cannot be called. Drivers
    /// recognise array types by them.
    pub function: Option<&'static Function>,
}

impl Routine {
    /// Returns the SQL names of the types of its parameters.
    pub(super) fn parameter_types(&self) -> Vec<String> {
        if let Some(function) = self.function {
            return function.params.iter().map(|param| param_name(*param)).collect();
        }
        let types = Type::all().chain([Type::enumeration(0)]);
        let mut all = types.flat_map(|ty| IO_SUFFIXES.map(|suffix| (ty, suffix)));
        let Some((ty, suffix)) = all.find(|(ty, suffix)| io_name(*ty, suffix) == self.name) else {
            return Vec::new();
        };
        let source = match suffix {
            "in" => "cstring",
            "recv" => "internal",
            _ if ty.is_array => return vec!["anyarray".to_owned()],
            _ if ty.enum_oid().is_some() => return vec!["anyenum".to_owned()],
            _ => return vec![ty.to_string()],
        };
        let takes_modifier = ty.is_array || ty == Type::RECORD || Modifier::new(ty, &[1]).is_ok();
        let count = if takes_modifier { 3 } else { 1 + usize::from(ty.enum_oid().is_some()) };
        [source, "oid", "integer"].into_iter().take(count).map(str::to_owned).collect()
    }
}

/// The suffixes of a type's input, output, receive and send functions.
const IO_SUFFIXES: [&str; 4] = ["in", "out", "recv", "send"];

static IO_NAMES: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let types = Type::all().chain([Type::enumeration(0)]);
    types.flat_map(|ty| IO_SUFFIXES.map(|suffix| io_name(ty, suffix))).collect()
});

/// All functions, in the order of their OIDs.
pub(super) static ROUTINES: LazyLock<Vec<Routine>> = LazyLock::new(|| {
    let io = IO_NAMES.iter().map(|name| (name.as_str(), None));
    let callable = supported(false).into_iter().map(|function| (function.name, Some(function)));
    let routines = io.chain(callable).zip(oid::FUNCTIONS..).map(|((name, function), oid)| {
        let (schema, name) = name.split_once('.').unwrap_or((PG_CATALOG, name));
        Routine { oid, schema, name, function }
    });
    routines.collect()
});

/// Returns the operators, or else the functions, that are not refused, by name.
pub(super) fn supported(are_operators: bool) -> Vec<&'static Function> {
    let is_operator =
        |function: &Function| !function.name.contains(|next: char| next.is_ascii_alphabetic());
    let all = builtins::all()
        .chain(FUNCTIONS.all())
        .filter(|function| !matches!(function.body, Body::Unsupported));
    let mut functions: Vec<&Function> =
        all.filter(|function| is_operator(function) == are_operators).collect();
    functions.sort_by_key(|function| function.name);
    functions
}

pub(super) fn routine(oid: u32) -> Option<&'static Routine> {
    ROUTINES.get(usize::try_from(oid.checked_sub(oid::FUNCTIONS)?).ok()?)
}

/// Returns the OID of one of a type's input and output functions.
pub(super) fn io_function(ty: Type, suffix: &str) -> u32 {
    let name = io_name(ty, suffix);
    ROUTINES.iter().find(|routine| routine.name == name).map_or(0, |routine| routine.oid)
}

fn io_name(ty: Type, suffix: &str) -> String {
    match ty.base {
        _ if ty.is_array => format!("array_{suffix}"),
        B::Json
        | B::Jsonb
        | B::Jsonpath
        | B::Numeric
        | B::Uuid
        | B::Record
        | B::Void
        | B::PgNodeTree => {
            format!("{}_{suffix}", ty.name())
        }
        B::Date | B::Time | B::Timestamp | B::Timestamptz | B::Interval | B::Enum(_) => {
            format!("{}_{suffix}", ty.name())
        }
        _ => format!("{}{suffix}", ty.name()),
    }
}
