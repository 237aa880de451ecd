//! Renders object definitions as SQL, for `pg_get_indexdef` and similar functions.

use super::context::{CatalogContext, is_visible};
use super::model::{Constraint, ConstraintKind, Index, RelationInfo};
use crate::ddl::quoted_name;
use pgwire::api::Type;

/// A built-in function in the schema `kanjo`.
pub(crate) struct Function {
    pub name: &'static str,
    pub arguments: &'static [(&'static str, Type)],
    pub returns: Type,
}

/// The built-in functions. A function's index determines its OID, so append new ones at the end.
pub(crate) static FUNCTIONS: &[Function] = &[Function {
    name: "pay",
    arguments: &[
        ("from_wallet", Type::TEXT),
        ("to_wallet", Type::TEXT),
        ("token", Type::TEXT),
        ("amount", Type::NUMERIC),
        ("reference", Type::TEXT),
    ],
    returns: Type::INT8,
}];

const FIRST_FUNCTION: i64 = 12_900;

pub(crate) fn function_oid(at: usize) -> i64 {
    FIRST_FUNCTION + i64::try_from(at).unwrap_or(0)
}

pub(crate) fn function(oid: i64) -> Option<&'static Function> {
    FUNCTIONS.get(usize::try_from(oid.checked_sub(FIRST_FUNCTION)?).ok()?)
}

/// Returns the OID of a function by its name, which may be schema-qualified.
pub(crate) fn function_named(name: &str) -> Option<i64> {
    let name = name.strip_prefix("kanjo.").unwrap_or(name);
    FUNCTIONS.iter().position(|function| function.name == name).map(function_oid)
}

/// Renders the names and types of a function's arguments.
pub(crate) fn arguments(function: &Function, context: &CatalogContext) -> String {
    let arguments = function.arguments.iter();
    let texts = arguments.map(|(name, ty)| format!("{name} {}", context.type_name(ty, -1)));
    texts.collect::<Vec<String>>().join(", ")
}

/// Renders the names of the columns with the given attribute numbers.
fn column_names(entry: &RelationInfo, columns: &[i64]) -> String {
    let column_names = columns.iter().filter_map(|number| entry.column(*number));
    let column_names = column_names.map(|column| quoted_name(&column.name));
    column_names.collect::<Vec<String>>().join(", ")
}

fn qualified_name(entry: &RelationInfo) -> String {
    format!("{}.{}", quoted_name(&entry.schema), quoted_name(&entry.name))
}

pub(crate) fn index(entry: &RelationInfo, index: &Index) -> String {
    let unique = if index.is_unique { "UNIQUE " } else { "" };
    let name = quoted_name(&index.name);
    let nulls = if index.nulls_distinct { "" } else { " NULLS NOT DISTINCT" };
    let columns = column_names(entry, &index.columns);
    format!(
        "CREATE {unique}INDEX {name} ON {} USING btree ({columns}){nulls}",
        qualified_name(entry)
    )
}

/// Returns the name of an index column by its one-based position.
pub(crate) fn index_column(entry: &RelationInfo, index: &Index, number: i64) -> Option<String> {
    let at = usize::try_from(number).ok()?.checked_sub(1)?;
    Some(column_names(entry, std::slice::from_ref(index.columns.get(at)?)))
}

/// Renders a constraint's definition, without its name.
pub(crate) fn constraint(
    entry: &RelationInfo,
    constraint: &Constraint,
    context: &CatalogContext,
) -> String {
    let columns = column_names(entry, &constraint.columns);
    match &constraint.rule {
        ConstraintKind::Primary => format!("PRIMARY KEY ({columns})"),
        ConstraintKind::Unique => {
            let index = constraint.index.and_then(|at| entry.indexes.get(at));
            let distinct = index.is_none_or(|index| index.nulls_distinct);
            let nulls = if distinct { "" } else { "NULLS NOT DISTINCT " };
            format!("UNIQUE {nulls}({columns})")
        }
        ConstraintKind::Check(text) => format!("CHECK ({text})"),
        ConstraintKind::Foreign { table, columns: referenced, on_delete, .. } => {
            let Some(target) = context.model.get((*table).into()) else { return String::new() };
            let name = match is_visible(&target.schema) {
                true => quoted_name(&target.name),
                false => qualified_name(target),
            };
            let action = match *on_delete {
                "c" => " ON DELETE CASCADE",
                "n" => " ON DELETE SET NULL",
                _ => "",
            };
            let referenced = column_names(target, referenced);
            format!("FOREIGN KEY ({columns}) REFERENCES {name}({referenced}){action}")
        }
    }
}

/// Returns the constraint with the given OID, and its table.
pub(crate) fn find_constraint(
    context: &CatalogContext,
    oid: i64,
) -> Option<(&RelationInfo, &Constraint)> {
    let entry = context.model.get(oid & !1_023)?;
    let found = entry.constraints.iter().find(|constraint| i64::from(constraint.oid) == oid);
    found.map(|constraint| (entry, constraint))
}
