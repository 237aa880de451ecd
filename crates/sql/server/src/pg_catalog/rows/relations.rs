//! The rows of `pg_catalog` that describe a relation and its parts.

use super::objects::{access_method, operator_class};
use super::registry::Storage;
use super::{array, count, vector};
use crate::pg_catalog::context::Context;
use crate::pg_catalog::definition::{action, node_tree};
use crate::pg_catalog::model::{Class, Kind, Rule};
use crate::pg_catalog::oid::{self, Part};
use crate::pg_catalog::table::{Rows, set};
use crate::{dml, values};
use kanjo_sql_types::{Datum, Result, Type};
use kanjo_types::relation::{Column, ColumnDefault, Deferral, RIGHT_SELECT, Sequence};

pub(super) fn class<'a>(context: &Context<'a>, class: &'a Class, rows: &mut Rows) -> Result<()> {
    let (kind, method) = match &class.kind {
        Kind::Table => ("r", access_method("heap")),
        Kind::View => ("v", 0),
        Kind::Sequence => ("S", 0),
        Kind::Index(index) => ("i", access_method(index.method.as_deref().unwrap_or("btree"))),
    };
    let checks =
        class.constraints.iter().filter(|constraint| matches!(constraint.rule, Rule::Check(_)));
    set!(rows.add();
        oid: class.oid, relname: &*class.name, relnamespace: oid::schema(&class.schema), relowner: class.owner(),
        relkind: kind, relam: method, relnatts: count(context.attributes(class)?.len()), relchecks: count(checks.count()),
        relhasindex: class.has_indexes, relhasrules: kind == "v", relhastriggers: class.has_foreign_keys,
        relreplident: if kind == "r" { "d" } else { "n" }, relacl: context.acl(class),
        relpersistence: if oid::is_temporary(class.oid) { "t" } else { "p" },
    );
    Ok(())
}

pub(super) fn attributes<'a>(
    context: &Context<'a>,
    class: &'a Class,
    rows: &mut Rows,
) -> Result<()> {
    for column in context.attributes(class)? {
        let (ty, storage) = (column.ty, Storage::of(column.ty));
        let (identity, generated) = match column.default {
            ColumnDefault::Identity { always } => (if always { "a" } else { "d" }, ""),
            ColumnDefault::Generated(_) => ("", "s"),
            _ => ("", ""),
        };
        set!(rows.add();
            attrelid: class.oid, attname: &*column.name, attnum: column.number,
            atttypid: if column.is_dropped { 0 } else { ty.oid() }, atttypmod: column.modifier.typmod(ty),
            attlen: ty.length(), attndims: i32::from(ty.is_array), attbyval: storage.is_by_value,
            attalign: storage.alignment, attstorage: storage.strategy, attcollation: storage.collation,
            attnotnull: column.not_null, atthasdef: column.expression().is_some(), attidentity: identity,
            attgenerated: generated, attisdropped: column.is_dropped,
        );
    }
    Ok(())
}

pub(super) fn defaults(_: &Context<'_>, class: &Class, rows: &mut Rows) -> Result<()> {
    for column in
        class.attributes.get().into_iter().flatten().filter(|column| column.expression().is_some())
    {
        let oid = column.default_oid(class);
        set!(rows.add(); oid: oid, adrelid: class.oid, adnum: column.number, adbin: node_tree("DEFAULT", oid));
    }
    Ok(())
}

pub(super) fn constraints(context: &Context<'_>, class: &Class, rows: &mut Rows) -> Result<()> {
    for constraint in &class.constraints {
        let columns =
            (!constraint.columns.is_empty()).then(|| array(constraint.columns.iter().copied()));
        set!(rows.add();
            oid: constraint.oid, conname: &*constraint.name, connamespace: oid::schema(&class.schema), conrelid: class.oid,
            conindid: context.index_of(constraint).map_or(0, |index| index.oid), conkey: columns,
            condeferrable: constraint.deferral != Deferral::NotDeferrable, condeferred: constraint.deferral == Deferral::Deferred,
            connoinherit: true, confupdtype: " ", confdeltype: " ", confmatchtype: " ",
        );
        match &constraint.rule {
            Rule::Key { is_primary, .. } => {
                set!(rows; contype: if *is_primary { "p" } else { "u" })
            }
            Rule::Check(_) => {
                set!(rows; contype: "c", connoinherit: false, conbin: node_tree("CHECK", constraint.oid))
            }
            Rule::Foreign { table, columns, on_update, on_delete } => set!(rows;
                contype: "f", confrelid: *table, confkey: array(columns.iter().copied()), confmatchtype: "s",
                confupdtype: action(*on_update).0, confdeltype: action(*on_delete).0,
            ),
        }
    }
    Ok(())
}

/// Adds the row of `pg_index`, `pg_indexes` or `pg_stat_user_indexes`.
pub(super) fn index<'a>(context: &Context<'a>, class: &'a Class, rows: &mut Rows) -> Result<()> {
    let Some((index, table)) =
        class.index().and_then(|index| Some((index, context.class(index.table)?)))
    else {
        return Ok(());
    };
    let keys = index.keys.iter().zip(context.attributes(class)?);
    set!(rows.add();
        indexrelid: class.oid, indrelid: table.oid, indnatts: count(index.columns.len()), indnkeyatts: count(index.keys.len()),
        indisunique: index.is_unique, indnullsnotdistinct: index.nulls_equal, indisprimary: index.is_primary,
        indimmediate: !index.is_deferrable, indkey: vector(index.columns.iter().copied()),
        indcollation: vector(keys.clone().map(|(_, column)| Storage::of(column.ty).collation)),
        indclass: vector(keys.clone().map(|(key, column)| operator_class(key.operator_class.as_deref(), column.ty))),
        indoption: vector(index.keys.iter().map(|key| i16::from(key.descending) + 2 * i16::from(key.nulls_first))),
        indexprs: index.columns.contains(&0).then(|| node_tree("KEYS", class.oid)),
        indpred: index.predicate.as_ref().map(|_| node_tree("PREDICATE", class.oid)),
        schemaname: &*class.schema, tablename: &*table.name, indexname: &*class.name, indexdef: context.index_sql(class, false)?,
        relid: table.oid, relname: &*table.name, indexrelname: &*class.name,
    );
    Ok(())
}

pub(super) fn user_index<'a>(
    context: &Context<'a>,
    class: &'a Class,
    rows: &mut Rows,
) -> Result<()> {
    if class.relation.is_some() { index(context, class, rows) } else { Ok(()) }
}

/// Adds the row of `pg_tables`, or of a view of statistics such as `pg_stat_user_tables`.
pub(super) fn table(context: &Context<'_>, class: &Class, rows: &mut Rows) -> Result<()> {
    if matches!(class.kind, Kind::Table) {
        set!(rows.add();
            schemaname: &*class.schema, tablename: &*class.name, tableowner: context.role_name(class.owner()),
            hasindexes: class.has_indexes, hastriggers: class.has_foreign_keys, relid: class.oid, relname: &*class.name,
        );
    }
    Ok(())
}

pub(super) fn user_table(context: &Context<'_>, class: &Class, rows: &mut Rows) -> Result<()> {
    if class.relation.is_some() { table(context, class, rows) } else { Ok(()) }
}

pub(super) fn view(context: &Context<'_>, class: &Class, rows: &mut Rows) -> Result<()> {
    if matches!(class.kind, Kind::View) {
        set!(rows.add();
            schemaname: &*class.schema, viewname: &*class.name, viewowner: context.role_name(class.owner()),
            definition: context.view_sql(class)?,
        );
    }
    Ok(())
}

pub(super) fn rule(_: &Context<'_>, class: &Class, rows: &mut Rows) -> Result<()> {
    if class.view().is_some() {
        set!(rows.add(); oid: rule_oid(class), ev_class: class.oid, ev_action: node_tree("QUERY", rule_oid(class)));
    }
    Ok(())
}

/// Returns the OID of the rule by which PostgreSQL implements a view.
pub(super) fn rule_oid(view: &Class) -> u32 {
    oid::part(view.oid, Part::Default, 0)
}

pub(super) fn sequence_type(sequence: &Sequence) -> Type {
    values::sql_type(&Column::new("", sequence.kind)).0
}

/// Adds the row of `pg_sequence` or `pg_sequences`.
pub(super) fn sequence(context: &Context<'_>, class: &Class, rows: &mut Rows) -> Result<()> {
    let Some(sequence) = class.sequence() else { return Ok(()) };
    let (ty, &Sequence { start, increment, min, max, cache, cycle, .. }) =
        (sequence_type(sequence).oid(), sequence);
    set!(rows.add();
        seqrelid: class.oid, seqtypid: ty, seqstart: start, seqincrement: increment, seqmin: min, seqmax: max,
        seqcache: cache, seqcycle: cycle,
        schemaname: &*class.schema, sequencename: &*class.name, sequenceowner: context.role_name(class.owner()), data_type: ty,
        start_value: start, increment_by: increment, min_value: min, max_value: max, cache_size: cache, cycle: cycle,
        last_value: last_value(context, class)?,
    );
    Ok(())
}

/// Returns the last value of a sequence, if it has been used and the user may read it.
fn last_value(context: &Context<'_>, class: &Class) -> Result<Datum> {
    let Some(relation) =
        class.relation.as_ref().filter(|_| context.permits_own(class, RIGHT_SELECT))
    else {
        return Ok(Datum::Null);
    };
    let counter = dml::sequence_state(relation, context.statement)?;
    Ok(counter.is_called.then_some(counter.last_value).into())
}

/// Lists the privileges on built-in relations as unchanged, so that `pg_dump` omits them.
pub(super) fn initial_privileges(
    context: &Context<'_>,
    class: &Class,
    rows: &mut Rows,
) -> Result<()> {
    if class.relation.is_none() && class.index().is_none() {
        let origin = if class.is_ledger_table() { "e" } else { "i" };
        set!(rows.add(); objoid: class.oid, classoid: oid::PG_CLASS, privtype: origin, initprivs: context.acl(class));
    }
    Ok(())
}

pub(super) fn descriptions(_: &Context<'_>, class: &Class, rows: &mut Rows) -> Result<()> {
    let mut add = |catalog: u32, oid: u32, number: i16, comment: &Option<String>| {
        if let Some(comment) = comment {
            set!(rows.add(); classoid: catalog, objoid: oid, objsubid: number, description: &**comment);
        }
    };
    add(oid::PG_CLASS, class.oid, 0, &class.comment);
    if let Some(view) = class.view() {
        view.columns
            .iter()
            .zip(1..)
            .for_each(|(column, number)| add(oid::PG_CLASS, class.oid, number, &column.comment));
    } else {
        class
            .attributes
            .get()
            .into_iter()
            .flatten()
            .for_each(|column| add(oid::PG_CLASS, class.oid, column.number, &column.comment));
    }
    class
        .constraints
        .iter()
        .for_each(|constraint| add(oid::PG_CONSTRAINT, constraint.oid, 0, &constraint.comment));
    Ok(())
}
