//! The rows that describe the allow-list: types, functions, operators and casts.

use super::information_schema::{data_type, yes_or_no};
use super::{array, count, vector};
use crate::pg_catalog::context::Context;
use crate::pg_catalog::oid;
use crate::pg_catalog::routines::{self, ROUTINES, io_function};
use crate::pg_catalog::table::{Rows, set};
use kanjo_sql_types::function::{Body, Function, Param, Volatility};
use kanjo_sql_types::{Category, Result, Type, cast};

/// The pseudo-types that no value has: the parameter that each stands for, its OID and its name.
pub(in crate::pg_catalog) const PSEUDO_TYPES: [(Option<Param>, u32, &str); 9] = [
    (Some(Param::Any), 2276, "any"),
    (Some(Param::Array), 2277, "anyarray"),
    (Some(Param::Element), 2283, "anyelement"),
    (Some(Param::NonArray), 2776, "anynonarray"),
    (Some(Param::Enum), 3500, "anyenum"),
    (Some(Param::Compatible), 5077, "anycompatible"),
    (Some(Param::CompatibleArray), 5078, "anycompatiblearray"),
    (None, 2279, "trigger"),
    (None, 3838, "event_trigger"),
];

/// The OID of the first cast. `pg_dump` would dump those from 16,384.
const FIRST_CAST: u32 = 10_100;

fn param_oid(param: Param) -> u32 {
    match param {
        Param::Of(ty) => ty.oid(),
        _ => PSEUDO_TYPES
            .iter()
            .find(|(known, ..)| *known == Some(param))
            .map_or(0, |(_, oid, _)| *oid),
    }
}

/// Returns the SQL name of a parameter's type.
pub(in crate::pg_catalog) fn param_name(param: Param) -> String {
    match param {
        Param::Of(ty) => ty.to_string(),
        _ => {
            let found = PSEUDO_TYPES.iter().find(|(known, ..)| *known == Some(param));
            found
                .map(|(_, _, name)| kanjo_sql_engine::syntax::quote_identifier(name))
                .unwrap_or_default()
        }
    }
}

/// How PostgreSQL stores a type. Clients compare a column's properties with those of its type.
pub(super) struct Storage {
    pub is_by_value: bool,
    pub alignment: &'static str,
    pub strategy: &'static str,
    pub collation: u32,
}

impl Storage {
    pub(super) fn of(ty: Type) -> Self {
        let base = Type { is_array: false, ..ty };
        let alignment = match (ty.length(), base) {
            (_, Type::INTERVAL | Type::RECORD) => "d",
            _ if base.length() == 8 => "d",
            (-2 | 1 | 16 | 64, _) => "c",
            (2, _) => "s",
            _ => "i",
        };
        let strategy = match ty {
            Type::NUMERIC => "m",
            Type::INT2VECTOR | Type::OIDVECTOR => "p",
            _ if ty.length() == -1 => "x",
            _ => "p",
        };
        let collation = if base == Type::NAME { 950 } else { 100 * u32::from(ty.is_collatable()) };
        Self { is_by_value: (1..=8).contains(&ty.length()), alignment, strategy, collation }
    }
}

/// Adds a row of `pg_type`.
pub(super) fn add_type(ty: Type, rows: &mut Rows) {
    let storage = Storage::of(ty);
    let category = match ty.category() {
        Category::Array => "A",
        Category::Boolean => "B",
        Category::DateTime => "D",
        Category::Enum => "E",
        Category::Numeric => "N",
        Category::Pseudo => "P",
        Category::String => "S",
        Category::Timespan => "T",
        Category::User => "U",
        Category::Unknown => "X",
        Category::Internal => "Z",
    };
    set!(rows.add();
        oid: ty.oid(), typname: ty.name(), typlen: ty.length(), typcategory: category, typispreferred: ty.is_preferred(),
        typtype: match category { "P" | "X" => "p", "E" => "e", _ => "b" },
        typelem: ty.element().or((ty == Type::NAME).then_some(Type::CHAR)).map_or(0, Type::oid),
        typarray: if ty.is_array { 0 } else { ty.array().oid() },
        typinput: io_function(ty, "in"), typoutput: io_function(ty, "out"),
        typreceive: io_function(ty, "recv"), typsend: io_function(ty, "send"),
        typbyval: storage.is_by_value, typalign: storage.alignment, typstorage: storage.strategy, typcollation: storage.collation,
    );
}

pub(super) fn types(context: &Context<'_>, rows: &mut Rows) -> Result<()> {
    super::enums::types(context, rows);
    for ty in Type::all() {
        if rows.needs(ty.oid()) {
            add_type(ty, rows);
        }
    }
    for (_, oid, name) in PSEUDO_TYPES {
        if rows.needs(oid) {
            set!(rows.add(); oid: oid, typname: name, typlen: -1, typtype: "p", typcategory: "P", typalign: "d", typstorage: "x");
        }
    }
    Ok(())
}

/// Adds the rows of `pg_proc` or `routines`.
pub(super) fn functions(_: &Context<'_>, rows: &mut Rows) -> Result<()> {
    for routine in ROUTINES.iter() {
        set!(rows.add();
            oid: routine.oid, proname: routine.name, pronamespace: oid::schema(routine.schema), prosrc: routine.name,
            prokind: "f", provolatile: "s", prorettype: Type::VOID.oid(), proargtypes: vector::<u32>([]),
            specific_schema: routine.schema, specific_name: format!("{}_{}", routine.name, routine.oid),
            routine_schema: routine.schema, routine_name: routine.name,
        );
        routine.function.inspect(|function| signature(function, rows));
    }
    Ok(())
}

fn signature(function: &Function, rows: &mut Rows) {
    let kind = match function.body {
        Body::Aggregate(_) | Body::OrderedSet(_) => "a",
        Body::Window(_) => "w",
        _ => "f",
    };
    let volatility = match function.volatility {
        Volatility::Immutable => "i",
        Volatility::Stable => "s",
        Volatility::Volatile => "v",
    };
    let params = function.params.iter().map(|param| param_oid(*param));
    set!(rows;
        prokind: kind, provolatile: volatility, proisstrict: function.is_strict, proretset: matches!(function.body, Body::Set(_)),
        pronargs: count(params.len()), pronargdefaults: count(function.defaults.len()), prorettype: param_oid(function.result),
        provariadic: params.clone().next_back().filter(|_| function.is_variadic).unwrap_or(0), proargtypes: vector(params),
        proargnames: (!function.param_names.is_empty()).then(|| array(function.param_names.iter().copied())),
        data_type: if let Param::Of(ty) = function.result { data_type(ty) } else { param_name(function.result) },
        is_deterministic: yes_or_no(volatility == "i"), is_null_call: yes_or_no(function.is_strict),
    );
}

pub(super) fn operators(_: &Context<'_>, rows: &mut Rows) -> Result<()> {
    for (operator, oid) in routines::supported(true).into_iter().zip(oid::OPERATORS..) {
        let mut operands = operator.params.iter().rev().map(|param| param_oid(*param));
        let (right, left) = (operands.next().unwrap_or(0), operands.next().unwrap_or(0));
        set!(rows.add();
            oid: oid, oprname: operator.name, oprkind: if left == 0 { "l" } else { "b" },
            oprleft: left, oprright: right, oprresult: param_oid(operator.result),
        );
    }
    Ok(())
}

/// Adds the casts between base types, except those through text, which PostgreSQL does not list.
pub(super) fn casts(_: &Context<'_>, rows: &mut Rows) -> Result<()> {
    let pairs =
        Type::SCALARS.iter().flat_map(|from| Type::SCALARS.iter().map(move |to| (*from, *to)));
    for ((from, to), oid) in
        pairs.zip(FIRST_CAST..).filter(|((from, to), _)| from != to && *from != Type::UNKNOWN)
    {
        let Some(cast) = cast::find(from, to) else { continue };
        let context = match cast.context {
            cast::Context::Implicit => "i",
            _ if (from.category() == Category::String) != (to.category() == Category::String) => {
                continue;
            }
            cast::Context::Assignment => "a",
            cast::Context::Explicit => "e",
        };
        let method = if cast.convert.is_some() { "f" } else { "b" };
        set!(rows.add(); oid: oid, castsource: from.oid(), casttarget: to.oid(), castcontext: context, castmethod: method);
    }
    Ok(())
}
