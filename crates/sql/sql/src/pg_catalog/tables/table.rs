//! Catalog table definitions: the columns of PostgreSQL 15, and how their values are computed.

use super::context::CatalogContext;
use super::empty;
use super::information_schema;
use super::model::{Index, RelationInfo};
use super::pg;
use super::pg_relations;
use super::types;
use crate::pg_catalog::interpreter::value::Datum;
use pgwire::api::Type;
use std::sync::OnceLock;

pub(crate) const PG_CATALOG: &str = "pg_catalog";
pub(crate) const INFORMATION: &str = "information_schema";

/// A row identifier: the index of a relation and of one of its parts, or an index into some other
/// list.
pub(crate) type RowId = (usize, usize);

/// A catalog row that describes a relation or one of its parts.
pub(crate) struct RelationRow<'a> {
    pub world: &'a CatalogContext,
    pub entry: &'a RelationInfo,
    /// The index of the column, index or constraint within the relation.
    pub part: usize,
}

impl RelationRow<'_> {
    /// Returns the index that `part` denotes, where 0 is the relation itself.
    pub(crate) fn index(&self) -> Option<&Index> {
        self.entry.indexes.get(self.part.checked_sub(1)?)
    }
}

/// The source of a column's values.
pub(crate) enum Cell {
    Constant(Datum),
    RelationRow(fn(&RelationRow<'_>) -> Datum),
    /// Computed from a list index, for rows that do not describe a relation.
    Other(fn(&CatalogContext, usize) -> Datum),
}

pub(crate) struct Column {
    pub name: &'static str,
    pub ty: Type,
    pub cell: Cell,
}

pub(crate) struct Table {
    pub oid: u32,
    pub schema: &'static str,
    pub name: &'static str,
    pub columns: Vec<Column>,
    pub items: fn(&CatalogContext) -> Vec<RowId>,
}

impl Table {
    /// Defines a table from a list of `name:type` or `name:type=value` columns. A column with
    /// neither a value nor an entry in `cells` is null.
    pub(crate) fn new(
        schema: &'static str,
        oid: u32,
        name: &'static str,
        columns: &'static str,
        items: fn(&CatalogContext) -> Vec<RowId>,
        cells: Vec<(&'static str, Cell)>,
    ) -> Self {
        let mut cells: Vec<(&str, Cell)> = cells;
        let columns = columns.split_whitespace().filter_map(|column| {
            let (name, of) = column.split_once(':')?;
            let (of, value) = of
                .split_once('=')
                .map_or((of, None), |(of, literal)| (of, Some(literal.trim_matches('\''))));
            let of = type_named(of)?;
            let cell = match cells.iter().position(|(of, _)| *of == name) {
                Some(at) => cells.swap_remove(at).1,
                None => Cell::Constant(value.map_or(Datum::Null, |value| constant(value, &of))),
            };
            Some(Column { name, ty: of, cell })
        });
        let columns = columns.collect();
        Self { oid, schema, name, columns, items }
    }

    pub(crate) fn value(&self, world: &CatalogContext, (at, part): RowId, column: usize) -> Datum {
        match self.columns.get(column).map(|column| &column.cell) {
            Some(Cell::Constant(value)) => value.clone(),
            Some(Cell::RelationRow(get)) => {
                let entry = world.model.entries.get(at);
                entry.map_or(Datum::Null, |entry| get(&RelationRow { world, entry, part }))
            }
            Some(Cell::Other(get)) => get(world, at),
            None => Datum::Null,
        }
    }
}

/// Resolves a type name. Here `char` is the catalog's one-byte type, not SQL's padded text.
fn type_named(name: &str) -> Option<Type> {
    match name {
        "char" => Some(Type::CHAR),
        "_char" => Some(Type::CHAR_ARRAY),
        _ => types::by_name(name),
    }
}

fn constant(value: &str, of: &Type) -> Datum {
    match *of {
        Type::BOOL => Datum::Bool(value == "t"),
        _ => value.parse().map_or_else(|_| Datum::text(value), Datum::Int),
    }
}

/// Returns all catalog tables.
pub(crate) fn tables() -> &'static [Table] {
    static TABLES: OnceLock<Vec<Table>> = OnceLock::new();
    TABLES.get_or_init(|| {
        let mut tables = pg_relations::tables();
        tables.extend(pg::tables());
        tables.extend(empty::tables());
        tables.extend(information_schema::tables());
        tables
    })
}

/// Looks up a catalog table. The schema defaults to `pg_catalog`.
pub(crate) fn find(schema: Option<&str>, name: &str) -> Option<&'static Table> {
    let schema = schema.unwrap_or(PG_CATALOG);
    tables().iter().find(|table| table.schema == schema && table.name == name)
}

/// Lists one row per relation.
pub(crate) fn relations(world: &CatalogContext) -> Vec<RowId> {
    (0..world.model.entries.len()).map(|at| (at, 0)).collect()
}

/// Lists one row per part of each relation.
pub(crate) fn parts(world: &CatalogContext, count: fn(&RelationInfo) -> usize) -> Vec<RowId> {
    let entries = world.model.entries.iter().enumerate();
    entries.flat_map(|(at, entry)| (0..count(entry)).map(move |part| (at, part))).collect()
}

/// Lists `count` rows that do not describe a relation.
pub(crate) fn listed(count: usize) -> Vec<RowId> {
    (0..count).map(|at| (at, 0)).collect()
}
