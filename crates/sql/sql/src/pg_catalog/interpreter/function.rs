//! The PostgreSQL functions that clients call in catalog queries.

use super::value::{Datum, lower_bound};
use crate::ddl::{RESERVED, quoted_name, quoted_text};
use crate::error::{SqlError, code};
use crate::pg_catalog::tables::context::{CatalogContext, identifiers, is_visible};
use crate::pg_catalog::tables::definition;
use crate::pg_catalog::tables::types;
use crate::query::engine::DATABASE;
use kanjo_types::relation::{
    RIGHT_DELETE, RIGHT_INSERT, RIGHT_REFERENCE, RIGHT_SELECT, RIGHT_UPDATE,
};
use pgwire::api::Type;

type Implementation = fn(&CatalogContext, &[Datum]) -> Result<Datum, SqlError>;

pub(crate) enum Returns {
    Of(Type),
    /// The type of the first argument.
    First,
}

pub(crate) struct Function {
    pub name: &'static str,
    /// Minimum and maximum number of arguments.
    pub arguments: (usize, usize),
    pub returns: Returns,
    /// Whether the result is null if any argument is null.
    pub strict: bool,
    pub call: Implementation,
}

const fn function(
    name: &'static str,
    arguments: (usize, usize),
    returns: Type,
    call: Implementation,
) -> Function {
    Function { name, arguments, returns: Returns::Of(returns), strict: true, call }
}

const fn non_strict(
    name: &'static str,
    arguments: (usize, usize),
    returns: Type,
    call: Implementation,
) -> Function {
    Function { name, arguments, returns: Returns::Of(returns), strict: false, call }
}

const fn polymorphic(
    name: &'static str,
    arguments: (usize, usize),
    call: Implementation,
) -> Function {
    Function { name, arguments, returns: Returns::First, strict: true, call }
}

/// Looks up a function or operator by name and number of arguments.
pub(crate) fn find(name: &str, arguments: usize) -> Option<&'static Function> {
    let fits = |function: &&Function| {
        let (min, max) = function.arguments;
        function.name == name && (min..=max).contains(&arguments)
    };
    let lists = [SESSION, DEFINITIONS, PRIVILEGES, TEXTS, ARRAYS, NUMBERS];
    lists.into_iter().flatten().find(fits).or_else(|| {
        let is_visibility_check =
            name.starts_with("pg_") && name.ends_with("_is_visible") && arguments == 1;
        is_visibility_check.then_some(&IS_VISIBLE)
    })
}

/// Returns whether `name` is a function that only the catalog interpreter provides.
pub(crate) fn is_catalog_function(name: &str) -> bool {
    let is_session =
        SESSION.iter().any(|args| args.name == name && !matches!(name, "version" | "user"));
    let lists = [DEFINITIONS, PRIVILEGES];
    name.starts_with("pg_")
        || is_session
        || matches!(name, "quote_ident" | "parse_ident")
        || lists.into_iter().flatten().any(|function| function.name == name)
}

fn null(_: &CatalogContext, _: &[Datum]) -> Result<Datum, SqlError> {
    Ok(Datum::Null)
}

fn at(arguments: &[Datum], at: usize) -> &Datum {
    arguments.get(at).unwrap_or(&Datum::Null)
}

fn word(arguments: &[Datum], number: usize) -> &str {
    at(arguments, number).as_str().unwrap_or_default()
}

fn number(arguments: &[Datum], number: usize) -> i64 {
    at(arguments, number).as_int().unwrap_or_default()
}

fn user(context: &CatalogContext, _: &[Datum]) -> Result<Datum, SqlError> {
    Ok(Datum::text(&context.role))
}

/// Returns the OID of a relation given by OID or name.
fn relation_oid(context: &CatalogContext, args: &Datum) -> Option<i64> {
    args.as_int().or_else(|| context.find_class(args.as_str()?)?.as_int())
}

static SESSION: &[Function] = &[
    function("current_database", (0, 0), Type::NAME, |_, _| Ok(Datum::text(DATABASE))),
    function("current_catalog", (0, 0), Type::NAME, |_, _| Ok(Datum::text(DATABASE))),
    function("current_schema", (0, 0), Type::NAME, |_, _| Ok(Datum::text("public"))),
    function("current_schemas", (1, 1), Type::NAME_ARRAY, |_, args| {
        let all = ["pg_catalog", "public"].into_iter().skip(usize::from(!at(args, 0).is_true()));
        Ok(Datum::list(all.map(Datum::text)))
    }),
    function("current_user", (0, 0), Type::NAME, user),
    function("session_user", (0, 0), Type::NAME, user),
    function("current_role", (0, 0), Type::NAME, user),
    function("user", (0, 0), Type::NAME, user),
    function("version", (0, 0), Type::TEXT, |_, _| {
        Ok(Datum::text(format!("PostgreSQL 15.0 (Kanjo {})", env!("CARGO_PKG_VERSION"))))
    }),
    function("current_setting", (1, 2), Type::TEXT, |context, args| {
        let name = word(args, 0);
        match context.setting(name) {
            Some(value) => Ok(Datum::text(value)),
            None if at(args, 1).is_true() => Ok(Datum::Null),
            None => {
                let message = format!("unrecognized configuration parameter \"{name}\"");
                Err(SqlError::new("42704", message))
            }
        }
    }),
    function("pg_backend_pid", (0, 0), Type::INT4, |context, _| Ok(Datum::int(context.connection))),
    function("pg_is_in_recovery", (0, 0), Type::BOOL, |_, _| Ok(Datum::Bool(false))),
    function("getdatabaseencoding", (0, 0), Type::NAME, |_, _| Ok(Datum::text("UTF8"))),
];

static IS_VISIBLE: Function =
    function("pg_table_is_visible", (1, 1), Type::BOOL, |context, args| {
        let oid = number(args, 0);
        let entry = context.model.get(oid).or_else(|| context.index(oid).map(|(entry, _)| entry));
        // Types and other objects are in `pg_catalog` and thus visible; Kanjo's functions are not.
        let is_own = definition::function(oid).is_some();
        Ok(Datum::Bool(entry.map_or(!is_own, |entry| is_visible(&entry.schema))))
    });

/// Converts a `regproc`, which is represented by its name, to an OID for numeric comparisons.
pub(crate) static REGPROC_TO_OID: Function = function("regproc", (1, 1), Type::OID, |_, args| {
    Ok(Datum::Int(definition::function_named(word(args, 0)).unwrap_or(0)))
});

static DEFINITIONS: &[Function] = &[
    non_strict("format_type", (2, 2), Type::TEXT, |_, args| {
        let oid = at(args, 0).as_int();
        Ok(Datum::option(oid.map(|oid| types::format_type(oid, at(args, 1).as_int()))))
    }),
    function("pg_get_expr", (2, 3), Type::TEXT, |_, args| Ok(at(args, 0).clone())),
    function("pg_get_constraintdef", (1, 2), Type::TEXT, |context, args| {
        let found = definition::find_constraint(context, number(args, 0));
        let text = found.map(|(entry, found)| definition::constraint(entry, found, context));
        Ok(Datum::option(text))
    }),
    function("pg_get_indexdef", (1, 3), Type::TEXT, |context, args| {
        let found = context.index(number(args, 0));
        Ok(Datum::option(found.and_then(|(entry, index)| match number(args, 1) {
            0 => Some(definition::index(entry, index)),
            column => definition::index_column(entry, index, column),
        })))
    }),
    function("pg_get_viewdef", (1, 2), Type::TEXT, |context, args| {
        let entry = relation_oid(context, at(args, 0)).and_then(|oid| context.model.get(oid));
        Ok(Datum::option(entry.and_then(|entry| entry.query.as_ref())))
    }),
    function("pg_get_userbyid", (1, 1), Type::NAME, |context, args| {
        let oid = number(args, 0);
        let name = context.role_name(oid).map(str::to_owned);
        Ok(Datum::text(name.unwrap_or_else(|| format!("unknown (OID={oid})"))))
    }),
    function("pg_get_function_result", (1, 1), Type::TEXT, |context, args| {
        let function = definition::function(number(args, 0));
        Ok(Datum::option(function.map(|function| context.type_name(&function.returns, -1))))
    }),
    function("pg_get_function_arguments", (1, 1), Type::TEXT, |context, args| {
        let function = definition::function(number(args, 0));
        Ok(Datum::option(function.map(|function| definition::arguments(function, context))))
    }),
    function("pg_get_function_identity_arguments", (1, 1), Type::TEXT, |context, args| {
        let function = definition::function(number(args, 0));
        Ok(Datum::option(function.map(|function| definition::arguments(function, context))))
    }),
    function("pg_encoding_to_char", (1, 1), Type::NAME, |_, _| Ok(Datum::text("UTF8"))),
    function("pg_char_to_encoding", (1, 1), Type::INT4, |_, _| Ok(Datum::Int(6))),
    function("pg_relation_is_publishable", (1, 1), Type::BOOL, |_, _| Ok(Datum::Bool(false))),
    function("pg_size_pretty", (1, 1), Type::TEXT, |_, args| {
        Ok(Datum::text(format!("{} bytes", number(args, 0))))
    }),
    function("to_regclass", (1, 1), Type::REGCLASS, |context, args| {
        Ok(context.find_class(word(args, 0)).unwrap_or(Datum::Null))
    }),
    function("to_regtype", (1, 1), Type::REGTYPE, |_, args| {
        Ok(types::oid_by_name(word(args, 0)).unwrap_or(Datum::Null))
    }),
    function("to_regnamespace", (1, 1), Type::REGNAMESPACE, |context, args| {
        Ok(context.schema_named(word(args, 0)).unwrap_or(Datum::Null))
    }),
    // Kanjo has no comments, triggers or rules, and does not track table sizes.
    function("obj_description", (1, 2), Type::TEXT, null),
    function("col_description", (2, 2), Type::TEXT, null),
    function("shobj_description", (2, 2), Type::TEXT, null),
    function("pg_get_triggerdef", (1, 2), Type::TEXT, null),
    function("pg_get_ruledef", (1, 2), Type::TEXT, null),
    function("pg_get_functiondef", (1, 1), Type::TEXT, null),
    function("pg_get_partkeydef", (1, 1), Type::TEXT, null),
    function("pg_get_statisticsobjdef_columns", (1, 1), Type::TEXT, null),
    function("pg_get_serial_sequence", (2, 2), Type::TEXT, null),
    function("pg_tablespace_location", (1, 1), Type::TEXT, null),
    function("pg_table_size", (1, 1), Type::INT8, null),
    function("pg_indexes_size", (1, 1), Type::INT8, null),
    function("pg_relation_size", (1, 2), Type::INT8, null),
    function("pg_total_relation_size", (1, 1), Type::INT8, null),
    function("pg_database_size", (1, 1), Type::INT8, null),
    function("pg_tablespace_size", (1, 1), Type::INT8, null),
];

/// Parses the arguments `[user,] object, privilege`. The user defaults to the session's.
fn privilege_arguments<'a>(
    context: &CatalogContext,
    args: &'a [Datum],
) -> (Option<kanjo_types::UserId>, &'a Datum, &'a str) {
    let (grantee, object, right) = match args {
        [grantee, object, right] => (Some(grantee), object, right),
        _ => (None, at(args, 0), at(args, 1)),
    };
    let user = match grantee.map(|grantee| (grantee.as_str(), grantee.as_int())) {
        None => context.user,
        Some((Some(name), _)) if name == context.role => context.user,
        Some((name, oid)) => {
            let oid = oid.or_else(|| {
                let role = context.roles.values().find(|role| Some(&*role.name) == name);
                role.map(|role| role.oid.into())
            });
            let owners = context.model.entries.iter().filter_map(|entry| entry.owner);
            let grants = context.model.entries.iter().flat_map(|entry| &entry.grants);
            let mut users = owners.chain(grants.filter_map(|grant| grant.to));
            users.find(|user| Some(i64::from(crate::pg_catalog::tables::oid::user(*user))) == oid)
        }
    };
    (user, object, right.as_str().unwrap_or_default())
}

fn has_table_privilege(context: &CatalogContext, args: &[Datum]) -> Result<Datum, SqlError> {
    let (user, object, rights) = privilege_arguments(context, args);
    let Some(entry) = relation_oid(context, object).and_then(|oid| context.model.get(oid)) else {
        return Ok(Datum::Null);
    };
    let rights = rights.split(',').map(|right| right.trim().to_uppercase());
    let mut rights = rights.map(|right| match right.as_str() {
        "SELECT" => RIGHT_SELECT,
        "INSERT" => RIGHT_INSERT,
        "UPDATE" => RIGHT_UPDATE,
        "DELETE" | "TRUNCATE" => RIGHT_DELETE,
        "REFERENCES" => RIGHT_REFERENCE,
        _ => 0,
    });
    Ok(Datum::Bool(rights.any(|right| right != 0 && context.permits(entry, user, right))))
}

/// Checks a schema, database or function privilege. Everyone has access, but `CREATE` requires a
/// ledger user.
fn has_schema_privilege(context: &CatalogContext, args: &[Datum]) -> Result<Datum, SqlError> {
    let (user, _, right) = privilege_arguments(context, args);
    let right = right.trim().to_uppercase();
    Ok(Datum::Bool(match right.as_str() {
        "USAGE" | "CONNECT" | "EXECUTE" => true,
        "CREATE" => user.is_some(),
        _ => false,
    }))
}

static PRIVILEGES: &[Function] = &[
    function("has_table_privilege", (2, 3), Type::BOOL, has_table_privilege),
    function("has_any_column_privilege", (2, 3), Type::BOOL, has_table_privilege),
    function("has_schema_privilege", (2, 3), Type::BOOL, has_schema_privilege),
    function("has_database_privilege", (2, 3), Type::BOOL, has_schema_privilege),
    function("has_function_privilege", (2, 3), Type::BOOL, has_schema_privilege),
    function("has_sequence_privilege", (2, 3), Type::BOOL, |_, _| Ok(Datum::Bool(false))),
    function("pg_has_role", (2, 3), Type::BOOL, |context, args| {
        let role = at(args, args.len().saturating_sub(2));
        let is_own = role.as_str().or_else(|| context.role_name(role.as_int()?));
        Ok(Datum::Bool(is_own == Some(&*context.role)))
    }),
];

/// Returns up to `count` characters from the one-based position `from`. Positions before the first
/// character count towards `count`.
fn substring(text: &str, from: i64, count: Option<i64>) -> Result<String, SqlError> {
    if count.is_some_and(|count| count < 0) {
        return Err(SqlError::new("22011", "negative substring length not allowed"));
    }
    let end = count.map(|count| from.saturating_add(count));
    let characters = (1i64..).zip(text.chars());
    let kept = characters.filter(|(at, _)| *at >= from && end.is_none_or(|end| *at < end));
    Ok(kept.map(|(_, c)| c).collect())
}

fn trim(args: &[Datum], start: bool, end: bool) -> Result<Datum, SqlError> {
    let characters = at(args, 1).as_str().unwrap_or(" ");
    let mut text = word(args, 0);
    if start {
        text = text.trim_start_matches(|c| characters.contains(c));
    }
    if end {
        text = text.trim_end_matches(|c| characters.contains(c));
    }
    Ok(Datum::text(text))
}

/// Implements `format` with `%s`, `%I` and `%L`.
fn format_text(args: &[Datum]) -> Result<Datum, SqlError> {
    let mut arguments = args.iter().skip(1);
    let mut text = String::new();
    let mut characters = word(args, 0).chars();
    while let Some(c) = characters.next() {
        let kind = if c == '%' { characters.next() } else { None };
        let mut next = || arguments.next().and_then(Datum::as_str).unwrap_or_default();
        match (c, kind) {
            ('%', Some('%')) => text.push('%'),
            ('%', Some('s')) => text.push_str(next()),
            ('%', Some('I')) => text.push_str(&quoted_name(next())),
            ('%', Some('L')) => text.push_str(&quoted_text(next())),
            ('%', _) => return Err(SqlError::new(code::BAD_VALUE, "unrecognized format()")),
            _ => text.push(c),
        }
    }
    Ok(Datum::text(text))
}

static TEXTS: &[Function] = &[
    function("||", (2, 2), Type::TEXT, |_, args| {
        Ok(Datum::text([word(args, 0), word(args, 1)].concat()))
    }),
    non_strict("concat", (1, 64), Type::TEXT, |_, args| {
        Ok(Datum::text(args.iter().filter_map(Datum::as_str).collect::<String>()))
    }),
    function("lower", (1, 1), Type::TEXT, |_, args| Ok(Datum::text(word(args, 0).to_lowercase()))),
    function("upper", (1, 1), Type::TEXT, |_, args| Ok(Datum::text(word(args, 0).to_uppercase()))),
    function("length", (1, 1), Type::INT4, |_, args| {
        Ok(Datum::count(word(args, 0).chars().count()))
    }),
    function("substring", (2, 3), Type::TEXT, |_, args| {
        let count = args.get(2).map(|_| number(args, 2));
        substring(word(args, 0), number(args, 1), count).map(Datum::text)
    }),
    function("btrim", (1, 2), Type::TEXT, |_, args| trim(args, true, true)),
    function("ltrim", (1, 2), Type::TEXT, |_, args| trim(args, true, false)),
    function("rtrim", (1, 2), Type::TEXT, |_, args| trim(args, false, true)),
    function("replace", (3, 3), Type::TEXT, |_, args| {
        let (text, from) = (word(args, 0), word(args, 1));
        Ok(Datum::text(if from.is_empty() {
            text.into()
        } else {
            text.replace(from, word(args, 2))
        }))
    }),
    function("quote_ident", (1, 1), Type::TEXT, |_, args| {
        Ok(Datum::text(quoted_name(word(args, 0))))
    }),
    function("quote_literal", (1, 1), Type::TEXT, |_, args| {
        Ok(Datum::text(quoted_text(word(args, 0))))
    }),
    function("parse_ident", (1, 2), Type::TEXT_ARRAY, |_, args| {
        let text = word(args, 0);
        let parts = identifiers(text).ok_or_else(|| {
            SqlError::new(code::BAD_VALUE, format!("string is not a valid identifier: \"{text}\""))
        })?;
        Ok(Datum::list(parts.iter().map(Datum::text)))
    }),
    non_strict("format", (1, 64), Type::TEXT, |_, args| format_text(args)),
];

fn texts_of(list: &Datum) -> Vec<String> {
    let texts = list.items().iter().filter_map(|item| match item {
        Datum::Text(text) => Some(text.as_ref().to_owned()),
        Datum::Int(number) => Some(number.to_string()),
        Datum::Bool(value) => Some(value.to_string()),
        _ => None,
    });
    texts.collect()
}

fn length(args: &[Datum]) -> Datum {
    match at(args, 0).items().len() {
        0 => Datum::Null,
        length => Datum::count(length),
    }
}

static ARRAYS: &[Function] = &[
    function("array_to_string", (2, 2), Type::TEXT, |_, args| {
        Ok(Datum::text(texts_of(at(args, 0)).join(word(args, 1))))
    }),
    function("string_to_array", (2, 2), Type::TEXT_ARRAY, |_, args| {
        let (text, separator) = (word(args, 0), word(args, 1));
        Ok(match (text, separator) {
            ("", _) => Datum::list([]),
            (_, "") => Datum::list([Datum::text(text)]),
            _ => Datum::list(text.split(separator).map(Datum::text)),
        })
    }),
    function("array_upper", (2, 2), Type::INT4, |_, args| Ok(length(args))),
    function("array_length", (2, 2), Type::INT4, |_, args| Ok(length(args))),
    function("vector_upper", (2, 2), Type::INT4, |_, args| {
        Ok(length(args).as_int().map_or(Datum::Null, |length| Datum::Int(length - 1)))
    }),
    function("vector_lower", (2, 2), Type::INT4, |_, args| {
        Ok(if length(args).is_null() { Datum::Null } else { Datum::Int(0) })
    }),
    function("array_lower", (2, 2), Type::INT4, |_, args| {
        Ok(if length(args).is_null() { Datum::Null } else { Datum::Int(1) })
    }),
    function("cardinality", (1, 1), Type::INT4, |_, args| {
        Ok(Datum::count(at(args, 0).items().len()))
    }),
    polymorphic("array_remove", (2, 2), |_, args| {
        let kept = at(args, 0).items().iter().filter(|item| *item != at(args, 1));
        Ok(Datum::list(kept.cloned()))
    }),
    function("array_position", (2, 2), Type::INT4, |_, args| {
        let position = at(args, 0).items().iter().position(|item| item == at(args, 1));
        Ok(position.map_or(Datum::Null, |position| Datum::count(position + 1)))
    }),
    Function {
        name: "array_cat",
        arguments: (2, 2),
        returns: Returns::First,
        strict: false,
        call: |_, args| {
            Ok(match (at(args, 0), at(args, 1)) {
                (Datum::Null, other) | (other, Datum::Null) => other.clone(),
                (left, right) => Datum::list(left.items().iter().chain(right.items()).cloned()),
            })
        },
    },
];

fn checked_result(result: Option<i64>) -> Result<Datum, SqlError> {
    result.map(Datum::Int).ok_or_else(|| SqlError::new(code::OUT_OF_RANGE, "integer out of range"))
}

fn checked_division(
    args: &[Datum],
    divide: fn(i64, i64) -> Option<i64>,
) -> Result<Datum, SqlError> {
    match number(args, 1) {
        0 => Err(SqlError::new(code::DIVISION_BY_ZERO, "division by zero")),
        by => checked_result(divide(number(args, 0), by)),
    }
}

static NUMBERS: &[Function] = &[
    polymorphic("+", (2, 2), |_, args| {
        checked_result(number(args, 0).checked_add(number(args, 1)))
    }),
    polymorphic("-", (2, 2), |_, args| {
        checked_result(number(args, 0).checked_sub(number(args, 1)))
    }),
    polymorphic("-", (1, 1), |_, args| checked_result(number(args, 0).checked_neg())),
    polymorphic("*", (2, 2), |_, args| {
        checked_result(number(args, 0).checked_mul(number(args, 1)))
    }),
    polymorphic("/", (2, 2), |_, args| checked_division(args, i64::checked_div)),
    polymorphic("%", (2, 2), |_, args| checked_division(args, i64::checked_rem)),
    polymorphic("&", (2, 2), |_, args| Ok(Datum::Int(number(args, 0) & number(args, 1)))),
    polymorphic("|", (2, 2), |_, args| Ok(Datum::Int(number(args, 0) | number(args, 1)))),
];

/// A set-returning function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SetFunction {
    /// `generate_series`: a range of integers.
    GenerateSeries,
    /// `unnest`: the elements of an array.
    Unnest,
    /// `_pg_expandarray`: the elements of an array with their subscripts.
    ExpandArray,
    /// `generate_subscripts`: the subscripts of an array with the given lower bound.
    Subscripts(i64),
    /// `pg_partition_ancestors`: always empty, since tables are not partitioned.
    Ancestors,
    Keywords,
    /// A scalar function used as a table, which yields one row.
    Scalar,
}

/// Maximum number of rows from `generate_series`.
const SERIES_MAX: i64 = 1 << 17;

impl SetFunction {
    /// Looks up a set-returning function by name and the type of its first argument.
    pub(crate) fn named(name: &str, first: &Type) -> Option<Self> {
        Some(match name {
            "generate_series" => Self::GenerateSeries,
            "unnest" => Self::Unnest,
            "_pg_expandarray" => Self::ExpandArray,
            "generate_subscripts" => Self::Subscripts(lower_bound(first)),
            "pg_partition_ancestors" => Self::Ancestors,
            "pg_get_keywords" => Self::Keywords,
            _ => return None,
        })
    }

    /// Returns the result columns. `first` is the type of the first argument and `item` its element
    /// type.
    pub(crate) fn columns(self, first: &Type, item: &Type) -> Vec<(&'static str, Type)> {
        match self {
            Self::GenerateSeries | Self::Subscripts(_) => vec![("", Type::INT4)],
            Self::Unnest => vec![("", item.clone())],
            Self::ExpandArray => vec![("x", item.clone()), ("n", Type::INT4)],
            Self::Ancestors => vec![("relid", Type::REGCLASS)],
            Self::Keywords => vec![("word", Type::TEXT), ("catcode", Type::CHAR)],
            Self::Scalar => vec![("", first.clone())],
        }
    }

    /// Evaluates the function and returns its rows.
    pub(crate) fn rows(self, args: &[Datum]) -> Result<Vec<Vec<Datum>>, SqlError> {
        let items = at(args, 0).items();
        let counted = |count: usize| (1..=count).map(Datum::count);
        Ok(match self {
            Self::GenerateSeries => {
                if args.iter().any(Datum::is_null) {
                    return Ok(Vec::new());
                }
                let (from, to) = (number(args, 0), number(args, 1));
                let step = args.get(2).map_or(1, |_| number(args, 2));
                if step == 0 {
                    return Err(SqlError::new(code::BAD_VALUE, "step size cannot equal zero"));
                }
                if to.saturating_sub(from) / step >= SERIES_MAX {
                    let message = format!("generate_series can return at most {SERIES_MAX} rows");
                    return Err(SqlError::new(code::LIMIT_EXCEEDED, message));
                }
                let next = |last: &i64| last.checked_add(step);
                let is_in = |number: &i64| if step > 0 { *number <= to } else { *number >= to };
                let numbers = std::iter::successors(Some(from), next).take_while(is_in);
                numbers.map(|number| vec![Datum::Int(number)]).collect()
            }
            Self::Unnest => items.iter().map(|item| vec![item.clone()]).collect(),
            Self::ExpandArray => {
                let numbered = items.iter().zip(counted(items.len()));
                numbered.map(|(item, number)| vec![item.clone(), number]).collect()
            }
            Self::Subscripts(first) => {
                (first..).zip(items).map(|(number, _)| vec![Datum::Int(number)]).collect()
            }
            Self::Ancestors => Vec::new(),
            Self::Keywords => {
                let words = RESERVED.iter();
                words.map(|word| vec![Datum::text(word), Datum::text("R")]).collect()
            }
            Self::Scalar => vec![vec![at(args, 0).clone()]],
        })
    }
}
