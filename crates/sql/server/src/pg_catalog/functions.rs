//! The functions that describe database objects (section 9.26 of the PostgreSQL manual).
//!
//! As in PostgreSQL, most return NULL for an OID that no object has.

use super::context::Context;
use super::model::Class;
use super::rows::param_name;
use super::{names, oid, privileges, routines};
use crate::enums::type_with_oid;
use crate::query::StatementContext;
use crate::query::catalog::TEMPORARY;
use kanjo_sql_engine::syntax::{self, Reservation};
use kanjo_sql_types::function::{Body, Call, Function, Param, RowSet, ScalarFn};
use kanjo_sql_types::{Datum, Modifier, Result, SqlError, Type};

const OID: Type = Type::OID;
const TEXT: Type = Type::TEXT;
const BOOL: Type = Type::BOOL;
const INT4: Type = Type::INT4;

/// The number of UTF-8 among PostgreSQL's encodings.
const UTF8: i64 = 6;

/// Returns the functions of the system catalog.
pub(crate) fn functions() -> Vec<Function> {
    let mut list = List(privileges::functions());
    list.0.extend(set_functions());
    list.0.push(
        Function::scalar("format_type", &[OID, INT4], TEXT, format_type).accepts_null().stable(),
    );
    list.0.push(Function::new("pg_size_pretty", &[Type::NUMERIC], TEXT, Body::Unsupported));
    add_definitions(&mut list);
    add_properties(&mut list);
    add_storage(&mut list);
    list.0
}

struct List(Vec<Function>);

impl List {
    /// Adds strict and stable functions that share their overloads and their body.
    fn add(&mut self, names: &[&'static str], overloads: &[&[Type]], result: Type, body: ScalarFn) {
        for name in names {
            self.0.extend(
                overloads
                    .iter()
                    .map(|params| Function::scalar(name, params, result, body).stable()),
            );
        }
    }
}

fn add_definitions(list: &mut List) {
    let tree = Type::PG_NODE_TREE;
    list.add(&["pg_get_expr"], &[&[tree, OID], &[tree, OID, BOOL]], TEXT, |call| {
        Ok(Context::of(call.env)?.node_sql(call.text(0)?, is_pretty(call))?.into())
    });
    list.add(&["pg_get_constraintdef"], &[&[OID], &[OID, BOOL]], TEXT, |call| {
        let context = Context::of(call.env)?;
        let Some((class, constraint)) = context.constraint(oid_argument(call, 0)?) else {
            return Ok(Datum::Null);
        };
        Ok(context.constraint_sql(class, constraint, is_pretty(call))?.into())
    });
    list.add(&["pg_get_indexdef"], &[&[OID], &[OID, INT4, BOOL]], TEXT, index_definition);
    list.add(
        &["pg_get_viewdef"],
        &[&[OID], &[OID, BOOL], &[OID, INT4], &[TEXT], &[TEXT, BOOL]],
        TEXT,
        |call| with_class(call, |context, class| context.view_sql(class)),
    );
    list.add(&["pg_get_triggerdef", "pg_get_ruledef"], &[&[OID], &[OID, BOOL]], TEXT, |_| {
        Ok(Datum::Null)
    });
    list.add(OF_ABSENT_OBJECTS, &[&[OID]], TEXT, |_| Ok(Datum::Null));
}

fn add_properties(list: &mut List) {
    list.add(&["pg_table_is_visible"], &[&[OID]], BOOL, |call| {
        with_class(call, |context, class| Ok(context.is_visible(class)))
    });
    list.add(&["pg_type_is_visible"], &[&[OID]], BOOL, |call| {
        let oid = oid_argument(call, 0)?;
        Ok(match type_with_oid(oid) {
            Some(ty) => Context::of(call.env)?.is_enum_visible(ty).into(),
            None => Type::from_oid(oid).map(|_| true).into(),
        })
    });
    list.add(&["pg_function_is_visible"], &[&[OID]], BOOL, |call| {
        Ok(routines::routine(oid_argument(call, 0)?)
            .map(|routine| routine.schema == super::PG_CATALOG)
            .into())
    });
    list.add(IN_PG_CATALOG, &[&[OID]], BOOL, |_| Ok(true.into()));
    list.add(&["pg_relation_is_publishable"], &[&[Type::REGCLASS]], BOOL, |call| {
        with_class(call, |_, _| Ok(false))
    });
    list.add(&["pg_get_userbyid"], &[&[OID]], Type::NAME, |call| {
        let oid = oid_argument(call, 0)?;
        Ok(Context::of(call.env)?
            .role_name(oid)
            .map_or_else(|| format!("unknown (OID={oid})").into(), Datum::from))
    });
    list.add(
        &["obj_description", "shobj_description"],
        &[&[OID], &[OID, Type::NAME]],
        TEXT,
        object_description,
    );
    list.add(&["col_description"], &[&[OID, INT4]], TEXT, |call| {
        let number = call.int(1)?;
        with_class(call, |context, class| {
            let column =
                context.attributes(class)?.iter().find(|column| i64::from(column.number) == number);
            Ok(if number == 0 {
                class.comment.clone()
            } else {
                column.and_then(|column| column.comment.clone())
            })
        })
    });
    for (name, ty) in LOOKUPS {
        list.add(&[name], &[&[TEXT]], ty, |call| {
            Ok(names::find_object(StatementContext::of(call.env)?, call.result, call.text(0)?)?
                .into())
        });
    }
    list.add(
        &["pg_get_function_arguments", "pg_get_function_identity_arguments"],
        &[&[OID]],
        TEXT,
        function_arguments,
    );
    list.add(&["pg_get_function_result"], &[&[OID]], TEXT, |call| {
        let function =
            routines::routine(oid_argument(call, 0)?).and_then(|routine| routine.function);
        let prefix =
            |function: &Function| if matches!(function.body, Body::Set(_)) { "SETOF " } else { "" };
        Ok(function
            .map(|function| format!("{}{}", prefix(function), param_name(function.result)))
            .into())
    });
}

fn add_storage(list: &mut List) {
    list.add(&["pg_my_temp_schema"], &[&[]], OID, |call| {
        let has_schema = StatementContext::of(call.env)?.scope()?.catalog.has_schema(TEMPORARY);
        Ok(if has_schema { oid::schema(TEMPORARY) } else { 0 }.into())
    });
    // No session sees the temporary schema of another.
    list.add(&["pg_is_other_temp_schema"], &[&[OID]], BOOL, |_| Ok(false.into()));
    list.add(&["pg_encoding_to_char"], &[&[INT4]], Type::NAME, |call| match call.int(0)? {
        UTF8 => Ok("UTF8".into()),
        _ => Err(other_encoding()),
    });
    list.add(&["pg_char_to_encoding"], &[&[Type::NAME]], INT4, |call| {
        call.text(0)?
            .replace('-', "")
            .eq_ignore_ascii_case("utf8")
            .then_some(UTF8.into())
            .ok_or_else(other_encoding)
    });
    list.add(&["getdatabaseencoding"], &[&[]], Type::NAME, |_| Ok("UTF8".into()));
    list.add(&["pg_tablespace_location"], &[&[OID]], TEXT, |_| Ok("".into()));
    let null: ScalarFn = |_| Ok(Datum::Null);
    // Rows are not stored by table, so sizes are unknown. Clients list them beside the names.
    list.add(
        &["pg_table_size", "pg_indexes_size", "pg_total_relation_size"],
        &[&[Type::REGCLASS]],
        Type::INT8,
        null,
    );
    list.add(
        &["pg_relation_size"],
        &[&[Type::REGCLASS], &[Type::REGCLASS, TEXT]],
        Type::INT8,
        null,
    );
    list.add(
        &["pg_database_size", "pg_tablespace_size"],
        &[&[OID], &[Type::NAME]],
        Type::INT8,
        null,
    );
    list.add(&["pg_size_pretty"], &[&[Type::INT8]], TEXT, |call| {
        Ok(pretty_size(call.int(0)?).into())
    });
}

/// Prints a number of bytes in the first unit in which it rounds to less than 10,240.
fn pretty_size(bytes: i64) -> String {
    let mut size = (i128::from(bytes), "bytes");
    for (unit, shift) in ["kB", "MB", "GB", "TB", "PB"].into_iter().zip((10..).step_by(10)) {
        if size.0.abs() >= 10_240 {
            size = (
                i128::from(bytes.signum())
                    * ((i128::from(bytes).abs() + (1 << (shift - 1))) >> shift),
                unit,
            );
        }
    }
    format!("{} {}", size.0, size.1)
}

const LOOKUPS: [(&str, Type); 6] = [
    ("to_regclass", Type::REGCLASS),
    ("to_regtype", Type::REGTYPE),
    ("to_regproc", Type::REGPROC),
    ("to_regprocedure", Type::REGPROCEDURE),
    ("to_regnamespace", Type::REGNAMESPACE),
    ("to_regrole", Type::REGROLE),
];

/// The visibility functions for the kinds of objects that exist only in `pg_catalog`, if at all.
const IN_PG_CATALOG: &[&str] = &[
    "pg_collation_is_visible",
    "pg_conversion_is_visible",
    "pg_opclass_is_visible",
    "pg_operator_is_visible",
    "pg_opfamily_is_visible",
    "pg_statistics_obj_is_visible",
    "pg_ts_config_is_visible",
    "pg_ts_dict_is_visible",
];

/// The functions that print a kind of definition that no object has.
const OF_ABSENT_OBJECTS: &[&str] = &[
    "pg_get_functiondef",
    "pg_get_function_sqlbody",
    "pg_get_partkeydef",
    "pg_get_partition_constraintdef",
    "pg_get_statisticsobjdef",
    "pg_get_statisticsobjdef_columns",
];

fn set_functions() -> Vec<Function> {
    let [text, boolean] = [TEXT, BOOL].map(Param::Of);
    let keyword = [
        ("word", text),
        ("catcode", Type::CHAR.into()),
        ("barelabel", boolean),
        ("catdesc", text),
        ("baredesc", text),
    ];
    let no_partitions = Body::Set(|_| Ok(Box::new(std::iter::empty())));
    vec![
        Function::new::<Type>("pg_get_keywords", &[], Type::RECORD, Body::Set(keywords))
            .with_columns(&keyword),
        Function::new("pg_options_to_table", &[TEXT.array()], Type::RECORD, Body::Set(options))
            .with_columns(&[("option_name", text), ("option_value", text)]),
        Function::new(
            "information_schema._pg_expandarray",
            &[Param::Array],
            Type::RECORD,
            Body::Set(expand_array),
        )
        .with_columns(&[("x", Param::Element), ("n", INT4.into())]),
        Function::new("pg_partition_ancestors", &[Type::REGCLASS], Type::REGCLASS, no_partitions)
            .with_columns(&[("relid", Type::REGCLASS.into())]),
    ]
}

pub(super) fn oid_argument(call: &Call<'_>, position: usize) -> Result<u32> {
    Ok(u32::try_from(call.int(position)?).unwrap_or(0))
}

/// Returns whether the last argument asks for the form with fewer parentheses.
fn is_pretty(call: &Call<'_>) -> bool {
    matches!(call.args.last(), Some(Datum::Bool(true)))
}

/// Describes the relation that the first argument gives by OID or name.
fn with_class<T: Into<Datum>>(
    call: &Call<'_>,
    describe: impl for<'a> FnOnce(&Context<'a>, &'a Class) -> Result<T>,
) -> Result<Datum> {
    let context = Context::of(call.env)?;
    let oid = match call.arg(0)? {
        Datum::Text(name) => names::object_id(context.statement, Type::REGCLASS, name)?,
        _ => oid_argument(call, 0)?,
    };
    Ok(context.class(oid).map(|class| describe(&context, class)).transpose()?.into())
}

fn other_encoding() -> SqlError {
    SqlError::not_supported("encodings other than UTF8 are not supported")
}

fn format_type(call: &Call<'_>) -> Result<Datum> {
    let Some(oid) = call.optional(0, oid_argument)? else { return Ok(Datum::Null) };
    let typmod = call.optional(1, Call::int)?.and_then(|typmod| i32::try_from(typmod).ok());
    Ok(match (Type::from_oid(oid), typmod) {
        // `character` would mean `character(1)`.
        (Some(ty), Some(..0)) if ty.base == Type::BPCHAR.base => {
            ty.to_string().replace("character", "bpchar")
        }
        (Some(ty), _) => ty.format(Modifier::from_typmod(ty, typmod.unwrap_or(-1))),
        (None, _) if oid == 0 => "-".to_owned(),
        (None, _) => call.env.object_name(Type::REGTYPE, oid)?.unwrap_or_else(|| "???".to_owned()),
    }
    .into())
}

fn index_definition(call: &Call<'_>) -> Result<Datum> {
    let column = if call.args.len() > 1 { call.int(1)? } else { 0 };
    with_class(call, |context, class| match class.index() {
        Some(index) if column != 0 => {
            let position = usize::try_from(column - 1).unwrap_or(index.columns.len());
            context.index_column_sql(class, index, position, is_pretty(call)).map(Some)
        }
        _ => context.index_sql(class, is_pretty(call)),
    })
}

fn object_description(call: &Call<'_>) -> Result<Datum> {
    let (context, oid) = (Context::of(call.env)?, oid_argument(call, 0)?);
    let (catalog, comment) = match (context.class(oid), context.constraint(oid)) {
        (Some(class), _) => ("pg_class", class.comment.clone()),
        (_, Some((_, constraint))) => ("pg_constraint", constraint.comment.clone()),
        _ if let Some(ty) = type_with_oid(oid).filter(|ty| !ty.is_array) => {
            ("pg_type", context.enum_record(ty).and_then(|record| record.comment.clone()))
        }
        _ if oid == oid::EXTENSION => {
            ("pg_extension", Some(super::rows::EXTENSION_COMMENT.to_owned()))
        }
        _ => (
            "pg_namespace",
            context
                .schemas()
                .find(|(_, schema)| schema.oid == oid)
                .and_then(|(_, schema)| schema.comment.clone()),
        ),
    };
    Ok(comment.filter(|_| call.args.get(1).is_none_or(|wanted| *wanted == catalog.into())).into())
}

fn function_arguments(call: &Call<'_>) -> Result<Datum> {
    let function = routines::routine(oid_argument(call, 0)?).and_then(|routine| routine.function);
    let Some(function) = function else { return Ok(Datum::Null) };
    let arguments = function.params.iter().enumerate().map(|(position, param)| {
        let mode = if function.is_variadic && position + 1 == function.params.len() {
            "VARIADIC "
        } else {
            ""
        };
        let name =
            function.param_names.get(position).map(|name| syntax::quote_identifier(name) + " ");
        format!("{mode}{}{}", name.unwrap_or_default(), param_name(*param))
    });
    Ok(arguments.collect::<Vec<_>>().join(", ").into())
}

fn keywords(_: &Call<'_>) -> Result<RowSet> {
    Ok(Box::new(include_str!("keywords.txt").split_whitespace().map(|word| {
        let (code, category) = match syntax::reservation(word) {
            Reservation::None => ("U", "unreserved"),
            Reservation::NotFunction => ("C", "unreserved (cannot be function or type name)"),
            Reservation::OnlyFunction => ("T", "reserved (can be function or type name)"),
            Reservation::Full => ("R", "reserved"),
        };
        let is_bare = !syntax::needs_as(word);
        let label = if is_bare { "can be bare label" } else { "requires AS" };
        Ok(vec![word.into(), code.into(), is_bare.into(), category.into(), label.into()])
    })))
}

fn options(call: &Call<'_>) -> Result<RowSet> {
    Ok(Box::new(call.array(0)?.elements.clone().into_iter().map(|option| match &option {
        Datum::Text(text) if text.contains('=') => {
            Ok(text.splitn(2, '=').map(Datum::from).collect())
        }
        _ => Ok(vec![option, Datum::Null]),
    })))
}

fn expand_array(call: &Call<'_>) -> Result<RowSet> {
    let numbered = call.array(0)?.elements.clone().into_iter().zip(1..);
    Ok(Box::new(numbered.map(|(element, number)| Ok(vec![element, Datum::Int(number)]))))
}
