//! The rows of `pg_depend`, from which `pg_dump` takes the order of its statements.
//!
//! The kinds are `n` (the referenced object cannot be dropped alone), `a` (this one is dropped with
//! it), `i` (this one is part of it) and `e` (this one is a member of an extension).

use super::relations::rule_oid;
use crate::pg_catalog::context::Context;
use crate::pg_catalog::model::{Class, Kind, Rule};
use crate::pg_catalog::oid::{
    self, PG_ATTRDEF, PG_CLASS, PG_CONSTRAINT, PG_EXTENSION, PG_NAMESPACE, PG_PROC, PG_REWRITE,
    PG_TYPE,
};
use crate::pg_catalog::routines::ROUTINES;
use crate::pg_catalog::table::{Rows, set};
use kanjo_sql_types::Result;
use kanjo_types::relation::ColumnDefault;

/// The catalog table and the OID of an object.
type Object = (u32, u32);

const EXTENSION: Object = (PG_EXTENSION, oid::EXTENSION);

/// Records that an object depends on some columns of another, or else on all of it.
fn add(rows: &mut Rows, object: Object, kind: &str, referenced: Object, columns: &[i16]) {
    for column in if columns.is_empty() { &[0] } else { columns } {
        set!(rows.add();
            classid: object.0, objid: object.1, deptype: kind,
            refclassid: referenced.0, refobjid: referenced.1, refobjsubid: *column,
        );
    }
}

/// Adds the schemas and functions of the built-in extension, and the enums.
pub(super) fn others(context: &Context<'_>, rows: &mut Rows) -> Result<()> {
    let schemas = context.model.schemas.values().filter(|schema| schema.is_ledger_schema);
    let functions = ROUTINES.iter().filter(|routine| routine.schema == "kanjo");
    for member in schemas
        .map(|schema| (PG_NAMESPACE, schema.oid))
        .chain(functions.map(|routine| (PG_PROC, routine.oid)))
    {
        add(rows, member, "e", EXTENSION, &[]);
    }
    for (ty, record) in context.enums() {
        let this = (PG_TYPE, ty.oid());
        add(rows, this, "n", (PG_NAMESPACE, oid::schema(&record.schema)), &[]);
        add(rows, (PG_TYPE, ty.array().oid()), "i", this, &[]);
    }
    Ok(())
}

pub(super) fn relation(context: &Context<'_>, class: &Class, rows: &mut Rows) -> Result<()> {
    let this = (PG_CLASS, class.oid);
    if class.is_ledger_table() {
        add(rows, this, "e", EXTENSION, &[]);
    }
    if class.relation.is_none() {
        return Ok(());
    }
    match &class.kind {
        Kind::Index(index) => match index.constraint {
            Some(constraint) => add(rows, this, "i", (PG_CONSTRAINT, constraint), &[]),
            None => add(rows, this, "a", (PG_CLASS, index.table), &index.columns),
        },
        _ => add(rows, this, "n", (PG_NAMESPACE, oid::schema(&class.schema)), &[]),
    }
    let owner = class.sequence().and_then(|sequence| sequence.owned_by.as_ref());
    if let Some(owner) = owner
        && let Some(table) = context.class(oid::relation(owner.relation))
        && let Some(column) = table.attribute_at(owner.column)
    {
        let kind = if matches!(column.default, ColumnDefault::Identity { .. }) { "i" } else { "a" };
        add(rows, this, kind, (PG_CLASS, table.oid), &[column.number]);
    }
    if let Some(view) = class.view() {
        let rule = (PG_REWRITE, rule_oid(class));
        add(rows, rule, "i", this, &[]);
        for dependency in &view.dependencies {
            let Some(source) = context.class(oid::relation(dependency.relation)) else { continue };
            add(rows, rule, "n", (PG_CLASS, source.oid), &source.numbers(&dependency.columns));
        }
    }
    table_parts(context, class, rows);
    Ok(())
}

fn table_parts(context: &Context<'_>, class: &Class, rows: &mut Rows) {
    let this = (PG_CLASS, class.oid);
    for column in class.attributes.get().into_iter().flatten() {
        if column.ty.enum_oid().is_some() && matches!(class.kind, Kind::Table) {
            add(rows, this, "n", (PG_TYPE, column.ty.oid()), &[]);
            set!(rows; objsubid: column.number);
        }
        let Some(text) = column.expression() else { continue };
        let default = (PG_ATTRDEF, column.default_oid(class));
        add(
            rows,
            default,
            if matches!(column.default, ColumnDefault::Generated(_)) { "i" } else { "a" },
            this,
            &[column.number],
        );
        for sequence in oid::regclasses(text).into_iter().filter_map(|oid| context.class(oid)) {
            add(rows, default, "n", (PG_CLASS, sequence.oid), &[]);
        }
    }
    for constraint in &class.constraints {
        let object = (PG_CONSTRAINT, constraint.oid);
        add(rows, object, "a", this, &constraint.columns);
        if let (Rule::Foreign { table, columns, .. }, Some(index)) =
            (&constraint.rule, context.index_of(constraint))
        {
            add(rows, object, "n", (PG_CLASS, *table), columns);
            add(rows, object, "n", (PG_CLASS, index.oid), &[]);
        }
    }
}
