//! The `pg_catalog` tables that describe tables, views, and their columns, indexes and constraints.

use super::context::CatalogContext;
use super::definition;
use super::model::{Attribute, ConstraintKind, RelationInfo};
use super::oid;
use super::pg::{collation_of, table};
use super::table::{Cell, RelationRow, RowId, Table, parts, relations};
use super::types::{self, TYPES};
use crate::pg_catalog::interpreter::value::Datum;
use pgwire::api::Type;

pub(crate) fn tables() -> Vec<Table> {
    vec![
        class(),
        attribute(),
        default(),
        index(),
        constraint(),
        tables_by_name(),
        views(),
        indexes(),
    ]
}

fn numbers(numbers: &[i64]) -> Datum {
    Datum::list(numbers.iter().map(|number| Datum::Int(*number)))
}

/// Returns whether the relation is a table rather than a view.
fn is_table(entry: &RelationInfo) -> bool {
    entry.query.is_none()
}

/// Builds `pg_class`: each table or view, followed by its indexes.
fn class() -> Table {
    table(
        1259,
        "pg_class",
        "oid:oid relname:name relnamespace:oid reltype:oid=0 reloftype:oid=0 relowner:oid \
         relam:oid relfilenode:oid=0 reltablespace:oid=0 relpages:int4=0 reltuples:float4=-1 \
         relallvisible:int4=0 reltoastrelid:oid=0 relhasindex:bool relisshared:bool=f \
         relpersistence:char=p relkind:char relnatts:int2 relchecks:int2 relhasrules:bool=f \
         relhastriggers:bool relhassubclass:bool=f relrowsecurity:bool=f \
         relforcerowsecurity:bool=f relispopulated:bool=t relreplident:char=d \
         relispartition:bool=f relrewrite:oid=0 relfrozenxid:xid=0 relminmxid:xid=0 \
         relacl:_aclitem reloptions:_text relpartbound:pg_node_tree",
        |world| parts(world, |entry| 1 + entry.indexes.len()),
        vec![
            (
                "oid",
                Cell::RelationRow(|of| Datum::int(of.index().map_or(of.entry.oid, |of| of.oid))),
            ),
            (
                "relname",
                Cell::RelationRow(|of| {
                    Datum::text(of.index().map_or(&of.entry.name, |of| &of.name))
                }),
            ),
            ("relnamespace", Cell::RelationRow(|of| Datum::int(oid::schema(&of.entry.schema)))),
            ("relowner", Cell::RelationRow(|of| of.world.owner(of.entry.owner))),
            ("relam", Cell::RelationRow(|of| Datum::int(of.index().map_or(0, |_| oid::BTREE)))),
            (
                "relhasindex",
                Cell::RelationRow(|of| Datum::Bool(of.part == 0 && !of.entry.indexes.is_empty())),
            ),
            (
                "relkind",
                Cell::RelationRow(|of| {
                    Datum::text(match of.index() {
                        Some(_) => "i",
                        None if is_table(of.entry) => "r",
                        None => "v",
                    })
                }),
            ),
            (
                "relnatts",
                Cell::RelationRow(|of| {
                    Datum::count(
                        of.index().map_or(of.entry.columns.len(), |index| index.columns.len()),
                    )
                }),
            ),
            (
                "relchecks",
                Cell::RelationRow(|of| {
                    let checks = of.entry.constraints.iter();
                    let checks =
                        checks.filter(|of| matches!(of.rule, ConstraintKind::Check(_))).count();
                    Datum::count(if of.part == 0 { checks } else { 0 })
                }),
            ),
            (
                "relhastriggers",
                Cell::RelationRow(|of| Datum::Bool(of.part == 0 && of.entry.has_foreign_keys)),
            ),
            (
                "relacl",
                Cell::RelationRow(|of| match of.part {
                    0 => of.world.acl(of.entry),
                    _ => Datum::Null,
                }),
            ),
        ],
    )
}

/// Stride that packs index columns into a row's `part`, after the relation's own columns.
const INDEX_STRIDE: usize = 1 << 16;

/// Returns the column that a row describes, with the OID of its table or index and its position
/// there.
fn attribute_of<'a>(of: &RelationRow<'a>) -> Option<(u32, usize, &'a Attribute)> {
    if of.part < INDEX_STRIDE {
        return Some((of.entry.oid, of.part, of.entry.columns.get(of.part)?));
    }
    let index = of.entry.indexes.get(of.part / INDEX_STRIDE - 1)?;
    let at = of.part % INDEX_STRIDE;
    Some((index.oid, at, of.entry.column(*index.columns.get(at)?)?))
}

fn attributes(world: &CatalogContext) -> Vec<RowId> {
    let mut items = parts(world, |entry| entry.columns.len());
    for (at, entry) in world.model.entries.iter().enumerate() {
        for (number, index) in (1..).zip(&entry.indexes) {
            items.extend((0..index.columns.len()).map(|part| (at, number * INDEX_STRIDE + part)));
        }
    }
    items
}

/// Builds a cell from the column that the row describes.
macro_rules! attribute {
    ($of:ident, $owner:ident, $at:ident, $column:ident => $value:expr) => {
        Cell::RelationRow(|$of| {
            attribute_of($of).map_or(Datum::Null, |($owner, $at, $column)| {
                let _ = ($owner, $at, $column);
                $value
            })
        })
    };
}

fn known(of: &Type) -> Option<&'static types::TypeInfo> {
    TYPES.iter().find(|known| known.ty == *of)
}

fn attribute() -> Table {
    table(
        1249,
        "pg_attribute",
        "attrelid:oid attname:name atttypid:oid attstattarget:int4=-1 attlen:int2 attnum:int2 \
         attndims:int4=0 attcacheoff:int4=-1 atttypmod:int4 attbyval:bool=f attalign:char=i \
         attstorage:char=p attcompression:char='' attnotnull:bool atthasdef:bool \
         atthasmissing:bool=f attidentity:char attgenerated:char='' attisdropped:bool=f \
         attislocal:bool=t attinhcount:int4=0 attcollation:oid attacl:_aclitem attoptions:_text \
         attfdwoptions:_text attmissingval:_text",
        attributes,
        vec![
            ("attrelid", attribute!(of, owner, at, column => Datum::int(owner))),
            ("attname", attribute!(of, owner, at, column => Datum::text(&column.name))),
            ("atttypid", attribute!(of, owner, at, column => Datum::int(column.ty.oid()))),
            (
                "attlen",
                attribute!(of, owner, at, column => {
                    Datum::int(known(&column.ty).map_or(-1, |known| known.length))
                }),
            ),
            ("attnum", attribute!(of, owner, at, column => Datum::count(at + 1))),
            ("atttypmod", attribute!(of, owner, at, column => Datum::int(column.modifier))),
            (
                "attnotnull",
                attribute!(of, owner, at, column => {
                    Datum::Bool(column.not_null && of.part < INDEX_STRIDE)
                }),
            ),
            (
                "atthasdef",
                attribute!(of, owner, at, column => {
                    Datum::Bool(column.default.is_some() && of.part < INDEX_STRIDE)
                }),
            ),
            (
                "attidentity",
                attribute!(of, owner, at, column => {
                    Datum::text(if of.part < INDEX_STRIDE { column.identity } else { "" })
                }),
            ),
            ("attcollation", attribute!(of, owner, at, column => collation_of(&column.ty))),
        ],
    )
}

fn default() -> Table {
    let items = |world: &CatalogContext| {
        let all = parts(world, |entry| entry.columns.len());
        let has = |(at, part): &RowId| {
            let entry = world.model.entries.get(*at);
            let column = entry.and_then(|entry| entry.columns.get(*part));
            column.is_some_and(|column| column.default.is_some())
        };
        all.into_iter().filter(has).collect()
    };
    table(
        2604,
        "pg_attrdef",
        "oid:oid adrelid:oid adnum:int2 adbin:pg_node_tree",
        items,
        vec![
            ("oid", Cell::RelationRow(|of| Datum::int(oid::default(of.entry.oid, of.part)))),
            ("adrelid", Cell::RelationRow(|of| Datum::int(of.entry.oid))),
            ("adnum", Cell::RelationRow(|of| Datum::count(of.part + 1))),
            (
                "adbin",
                Cell::RelationRow(|of| {
                    let column = of.entry.columns.get(of.part);
                    Datum::option(column.and_then(|column| column.default.as_ref()))
                }),
            ),
        ],
    )
}

/// Builds a cell from the index or constraint that the row describes.
macro_rules! part {
    ($parts:ident, $of:ident, $part:ident => $value:expr) => {
        Cell::RelationRow(|$of| match $of.entry.$parts.get($of.part) {
            Some($part) => $value,
            None => Datum::Null,
        })
    };
}

fn index() -> Table {
    table(
        2610,
        "pg_index",
        "indexrelid:oid indrelid:oid indnatts:int2 indnkeyatts:int2 indisunique:bool \
         indnullsnotdistinct:bool indisprimary:bool indisexclusion:bool=f indimmediate:bool=t \
         indisclustered:bool=f indisvalid:bool=t indcheckxmin:bool=f indisready:bool=t \
         indislive:bool=t indisreplident:bool=f indkey:int2vector indcollation:oidvector \
         indclass:oidvector indoption:int2vector indexprs:pg_node_tree indpred:pg_node_tree",
        |world| parts(world, |entry| entry.indexes.len()),
        vec![
            ("indexrelid", part!(indexes, of, index => Datum::int(index.oid))),
            ("indrelid", Cell::RelationRow(|of| Datum::int(of.entry.oid))),
            ("indnatts", part!(indexes, of, index => Datum::count(index.columns.len()))),
            ("indnkeyatts", part!(indexes, of, index => Datum::count(index.columns.len()))),
            ("indisunique", part!(indexes, of, index => Datum::Bool(index.is_unique))),
            (
                "indnullsnotdistinct",
                part!(indexes, of, index => Datum::Bool(!index.nulls_distinct)),
            ),
            ("indisprimary", part!(indexes, of, index => Datum::Bool(index.is_primary))),
            ("indkey", part!(indexes, of, index => numbers(&index.columns))),
            ("indcollation", part!(indexes, of, index => numbers(&vec![0; index.columns.len()]))),
            ("indclass", part!(indexes, of, index => numbers(&vec![0; index.columns.len()]))),
            ("indoption", part!(indexes, of, index => numbers(&vec![0; index.columns.len()]))),
        ],
    )
}

/// Builds a cell with one value for foreign keys and another for all other constraints.
macro_rules! foreign {
    ($table:ident, $columns:ident, $delete:ident => $value:expr, $other:expr) => {
        part!(constraints, of, constraint => match &constraint.rule {
            ConstraintKind::Foreign { table: $table, columns: $columns, on_delete: $delete, .. } => {
                let _ = ($table, $columns, $delete);
                $value
            }
            _ => $other,
        })
    };
}

fn constraint() -> Table {
    table(
        2606,
        "pg_constraint",
        "oid:oid conname:name connamespace:oid contype:char condeferrable:bool=f \
         condeferred:bool=f convalidated:bool=t conrelid:oid contypid:oid=0 conindid:oid \
         conparentid:oid=0 confrelid:oid confupdtype:char confdeltype:char confmatchtype:char \
         conislocal:bool=t coninhcount:int4=0 connoinherit:bool=t conkey:_int2 confkey:_int2 \
         conpfeqop:_oid conppeqop:_oid conffeqop:_oid confdelsetcols:_int2 conexclop:_oid \
         conbin:pg_node_tree",
        |world| parts(world, |entry| entry.constraints.len()),
        vec![
            ("oid", part!(constraints, of, rule => Datum::int(rule.oid))),
            ("conname", part!(constraints, of, rule => Datum::text(&rule.name))),
            ("connamespace", Cell::RelationRow(|of| Datum::int(oid::schema(&of.entry.schema)))),
            (
                "contype",
                part!(constraints, of, constraint => Datum::text(match constraint.rule {
                    ConstraintKind::Primary => "p",
                    ConstraintKind::Unique => "u",
                    ConstraintKind::Check(_) => "c",
                    ConstraintKind::Foreign { .. } => "f",
                })),
            ),
            ("conrelid", Cell::RelationRow(|of| Datum::int(of.entry.oid))),
            (
                "conindid",
                part!(constraints, of, constraint => Datum::int(match constraint.rule {
                    ConstraintKind::Foreign { index, .. } => index,
                    _ => {
                        let index = constraint.index.and_then(|at| of.entry.indexes.get(at));
                        index.map_or(0, |index| index.oid)
                    }
                })),
            ),
            ("confrelid", foreign!(table, columns, delete => Datum::int(*table), Datum::Int(0))),
            ("confupdtype", foreign!(table, columns, delete => Datum::text("a"), Datum::text(" "))),
            (
                "confdeltype",
                foreign!(table, columns, delete => Datum::text(delete), Datum::text(" ")),
            ),
            (
                "confmatchtype",
                foreign!(table, columns, delete => Datum::text("s"), Datum::text(" ")),
            ),
            ("conkey", part!(constraints, of, constraint => numbers(&constraint.columns))),
            ("confkey", foreign!(table, columns, delete => numbers(columns), Datum::Null)),
            (
                "conbin",
                part!(constraints, of, constraint => match &constraint.rule {
                    ConstraintKind::Check(text) => Datum::text(text),
                    _ => Datum::Null,
                }),
            ),
        ],
    )
}

fn tables_by_name() -> Table {
    table(
        12_033,
        "pg_tables",
        "schemaname:name tablename:name tableowner:name tablespace:name hasindexes:bool \
         hasrules:bool=f hastriggers:bool=f rowsecurity:bool=f",
        |world| {
            relations(world).into_iter().filter(|of| is_view(world, *of) == Some(false)).collect()
        },
        vec![
            ("schemaname", Cell::RelationRow(|of| Datum::text(&of.entry.schema))),
            ("tablename", Cell::RelationRow(|of| Datum::text(&of.entry.name))),
            (
                "tableowner",
                Cell::RelationRow(|of| Datum::text(of.world.owner_name(of.entry.owner))),
            ),
            ("hasindexes", Cell::RelationRow(|of| Datum::Bool(!of.entry.indexes.is_empty()))),
        ],
    )
}

fn is_view(world: &CatalogContext, (at, _): RowId) -> Option<bool> {
    world.model.entries.get(at).map(|entry| entry.query.is_some())
}

fn views() -> Table {
    table(
        12_028,
        "pg_views",
        "schemaname:name viewname:name viewowner:name definition:text",
        |world| {
            relations(world).into_iter().filter(|of| is_view(world, *of) == Some(true)).collect()
        },
        vec![
            ("schemaname", Cell::RelationRow(|of| Datum::text(&of.entry.schema))),
            ("viewname", Cell::RelationRow(|of| Datum::text(&of.entry.name))),
            ("viewowner", Cell::RelationRow(|of| Datum::text(of.world.owner_name(of.entry.owner)))),
            ("definition", Cell::RelationRow(|of| Datum::option(of.entry.query.as_ref()))),
        ],
    )
}

fn indexes() -> Table {
    table(
        12_043,
        "pg_indexes",
        "schemaname:name tablename:name indexname:name tablespace:name indexdef:text",
        |world| parts(world, |entry| entry.indexes.len()),
        vec![
            ("schemaname", Cell::RelationRow(|of| Datum::text(&of.entry.schema))),
            ("tablename", Cell::RelationRow(|of| Datum::text(&of.entry.name))),
            ("indexname", part!(indexes, of, index => Datum::text(&index.name))),
            (
                "indexdef",
                part!(indexes, of, index => Datum::text(definition::index(of.entry, index))),
            ),
        ],
    )
}
