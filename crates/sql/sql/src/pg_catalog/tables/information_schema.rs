//! The tables of `information_schema`.

use super::context::CatalogContext;
use super::model::{Attribute, Constraint, ConstraintKind, RelationInfo};
use super::oid;
use super::table::{Cell, INFORMATION, RelationRow, RowId, Table, listed, parts, relations};
use crate::pg_catalog::interpreter::value::Datum;
use crate::query::engine::DATABASE;
use kanjo_types::relation::{
    RIGHT_DELETE, RIGHT_INSERT, RIGHT_REFERENCE, RIGHT_SELECT, RIGHT_UPDATE,
};
use pgwire::api::Type;

/// Returns all tables. Their order determines their OIDs, so append new ones at the end.
pub(crate) fn tables() -> Vec<Table> {
    let make: [fn(u32) -> Table; 13] = [
        tables_,
        columns,
        schemata,
        views,
        table_constraints,
        key_column_usage,
        referential_constraints,
        constraint_column_usage,
        check_constraints,
        table_privileges,
        routines,
        sequences,
        triggers,
    ];
    (oid::INFORMATION + 1..).zip(make).map(|(oid, make)| make(oid)).collect()
}

fn table(
    oid: u32,
    name: &'static str,
    columns: &'static str,
    items: fn(&CatalogContext) -> Vec<RowId>,
    mut cells: Vec<(&'static str, Cell)>,
) -> Table {
    // Columns that many of the tables share.
    for column in ["table_catalog", "constraint_catalog", "catalog_name", "udt_catalog"] {
        cells.push((column, Cell::Constant(Datum::text(DATABASE))));
    }
    for column in ["table_schema", "constraint_schema"] {
        cells.push((column, Cell::RelationRow(|of| Datum::text(&of.entry.schema))));
    }
    cells.push(("table_name", Cell::RelationRow(|of| Datum::text(&of.entry.name))));
    cells.push((
        "constraint_name",
        Cell::RelationRow(|of| {
            Datum::option(constraint(of).map(|(constraint, _)| &constraint.name))
        }),
    ));
    Table::new(INFORMATION, oid, name, columns, items, cells)
}

fn yes_or_no(yes_or_no: bool) -> Datum {
    Datum::text(if yes_or_no { "YES" } else { "NO" })
}

fn tables_(oid: u32) -> Table {
    table(
        oid,
        "tables",
        "table_catalog:name table_schema:name table_name:name table_type:varchar \
         self_referencing_column_name:name reference_generation:varchar \
         user_defined_type_catalog:name user_defined_type_schema:name user_defined_type_name:name \
         is_insertable_into:varchar is_typed:varchar=NO commit_action:varchar",
        relations,
        vec![
            (
                "table_type",
                Cell::RelationRow(|of| {
                    Datum::text(if of.entry.query.is_some() { "VIEW" } else { "BASE TABLE" })
                }),
            ),
            ("is_insertable_into", Cell::RelationRow(|of| yes_or_no(is_writable(of.entry)))),
        ],
    )
}

/// Returns whether SQL can write to the relation. Built-in ledger tables change only through ledger
/// operations.
fn is_writable(entry: &RelationInfo) -> bool {
    entry.owner.is_some() && entry.query.is_none()
}

/// Builds a cell from the column that the row describes.
macro_rules! column {
    ($column:ident => $value:expr) => {
        Cell::RelationRow(|of| of.entry.columns.get(of.part).map_or(Datum::Null, |$column| $value))
    };
}

/// Returns a column's numeric precision, radix and scale, as the SQL standard defines them.
fn numeric_precision(column: &Attribute) -> Option<(i32, i32, i32)> {
    match column.ty {
        Type::INT2 => Some((16, 2, 0)),
        Type::INT4 => Some((32, 2, 0)),
        Type::INT8 => Some((64, 2, 0)),
        Type::NUMERIC if column.modifier >= 4 => {
            let modifier = column.modifier - 4;
            Some((modifier >> 16, 10, modifier & 0xffff))
        }
        _ => None,
    }
}

/// Returns the maximum length of a `varchar` column, in characters.
fn max_length(column: &Attribute) -> Option<i32> {
    (column.ty == Type::VARCHAR && column.modifier >= 4).then(|| column.modifier - 4)
}

fn number(number: Option<i32>) -> Datum {
    number.map_or(Datum::Null, Datum::int)
}

fn columns(oid: u32) -> Table {
    table(
        oid,
        "columns",
        "table_catalog:name table_schema:name table_name:name column_name:name \
         ordinal_position:int4 column_default:varchar is_nullable:varchar data_type:varchar \
         character_maximum_length:int4 character_octet_length:int4 numeric_precision:int4 \
         numeric_precision_radix:int4 numeric_scale:int4 datetime_precision:int4 \
         interval_type:varchar interval_precision:int4 character_set_catalog:name \
         character_set_schema:name character_set_name:name collation_catalog:name \
         collation_schema:name collation_name:name domain_catalog:name domain_schema:name \
         domain_name:name udt_catalog:name udt_schema:name=pg_catalog udt_name:name \
         scope_catalog:name scope_schema:name scope_name:name maximum_cardinality:int4 \
         dtd_identifier:name is_self_referencing:varchar=NO is_identity:varchar \
         identity_generation:varchar identity_start:varchar identity_increment:varchar \
         identity_maximum:varchar identity_minimum:varchar identity_cycle:varchar=NO \
         is_generated:varchar=NEVER generation_expression:varchar is_updatable:varchar",
        |world| parts(world, |entry| entry.columns.len()),
        vec![
            ("column_name", column!(column => Datum::text(&column.name))),
            ("ordinal_position", Cell::RelationRow(|of| Datum::count(of.part + 1))),
            ("column_default", column!(column => Datum::option(column.default.as_ref()))),
            ("is_nullable", column!(column => yes_or_no(!column.not_null))),
            (
                "data_type",
                Cell::RelationRow(|of| {
                    let column = of.entry.columns.get(of.part);
                    Datum::option(column.map(|column| of.world.type_name(&column.ty, -1)))
                }),
            ),
            ("character_maximum_length", column!(column => number(max_length(column)))),
            (
                "numeric_precision",
                column!(column => number(numeric_precision(column).map(|of| of.0))),
            ),
            (
                "numeric_precision_radix",
                column!(column => number(numeric_precision(column).map(|of| of.1))),
            ),
            ("numeric_scale", column!(column => number(numeric_precision(column).map(|of| of.2)))),
            (
                "datetime_precision",
                column!(column => match column.ty {
                    Type::TIMESTAMP | Type::TIMESTAMPTZ => Datum::Int(6),
                    Type::DATE => Datum::Int(0),
                    _ => Datum::Null,
                }),
            ),
            ("udt_name", column!(column => Datum::text(column.ty.name()))),
            ("dtd_identifier", Cell::RelationRow(|of| Datum::text((of.part + 1).to_string()))),
            ("is_identity", column!(column => yes_or_no(!column.identity.is_empty()))),
            (
                "identity_generation",
                column!(column => match column.identity {
                    "a" => Datum::text("ALWAYS"),
                    "d" => Datum::text("BY DEFAULT"),
                    _ => Datum::Null,
                }),
            ),
            ("is_updatable", Cell::RelationRow(|of| yes_or_no(is_writable(of.entry)))),
        ],
    )
}

fn schemata(oid: u32) -> Table {
    table(
        oid,
        "schemata",
        "catalog_name:name schema_name:name schema_owner:name=kanjo \
         default_character_set_catalog:name default_character_set_schema:name \
         default_character_set_name:name sql_path:varchar",
        |world| listed(world.model.schemas.len()),
        vec![(
            "schema_name",
            Cell::Other(|world, at| Datum::option(world.model.schemas.get(at).map(|of| &of.1))),
        )],
    )
}

fn views(oid: u32) -> Table {
    let items = |world: &CatalogContext| {
        let is_view = |(at, _): &RowId| {
            world.model.entries.get(*at).is_some_and(|entry| entry.query.is_some())
        };
        relations(world).into_iter().filter(is_view).collect()
    };
    table(
        oid,
        "views",
        "table_catalog:name table_schema:name table_name:name view_definition:varchar \
         check_option:varchar=NONE is_updatable:varchar=NO is_insertable_into:varchar=NO \
         is_trigger_updatable:varchar=NO is_trigger_deletable:varchar=NO \
         is_trigger_insertable_into:varchar=NO",
        items,
        vec![("view_definition", Cell::RelationRow(|of| Datum::option(of.entry.query.as_ref())))],
    )
}

/// Stride that packs a constraint's column into a row's `part`: `column * COLUMN_STRIDE +
/// constraint`.
const COLUMN_STRIDE: usize = 1 << 16;

/// Returns the constraint that a row describes, and the position of the column within it.
fn constraint<'a>(of: &RelationRow<'a>) -> Option<(&'a Constraint, usize)> {
    of.entry
        .constraints
        .get(of.part % COLUMN_STRIDE)
        .map(|constraint| (constraint, of.part / COLUMN_STRIDE))
}

fn constraints(
    world: &CatalogContext,
    filter: fn(&ConstraintKind) -> bool,
    by_column: bool,
) -> Vec<RowId> {
    let mut items = Vec::new();
    for (at, entry) in world.model.entries.iter().enumerate() {
        for (number, constraint) in entry.constraints.iter().enumerate() {
            if filter(&constraint.rule) {
                let columns = if by_column { constraint.columns.len() } else { 1 };
                items.extend((0..columns).map(|column| (at, column * COLUMN_STRIDE + number)));
            }
        }
    }
    items
}

macro_rules! constraint {
    ($of:ident, $constraint:ident, $column:ident => $value:expr) => {
        Cell::RelationRow(|$of| {
            constraint($of).map_or(Datum::Null, |($constraint, $column)| {
                let _ = ($constraint, $column);
                $value
            })
        })
    };
}

fn table_constraints(oid: u32) -> Table {
    table(
        oid,
        "table_constraints",
        "constraint_catalog:name constraint_schema:name constraint_name:name table_catalog:name \
         table_schema:name table_name:name constraint_type:varchar is_deferrable:varchar=NO \
         initially_deferred:varchar=NO enforced:varchar=YES nulls_distinct:varchar",
        |world| constraints(world, |_| true, false),
        vec![(
            "constraint_type",
            constraint!(of, constraint, column => Datum::text(match constraint.rule {
                ConstraintKind::Primary => "PRIMARY KEY",
                ConstraintKind::Unique => "UNIQUE",
                ConstraintKind::Check(_) => "CHECK",
                ConstraintKind::Foreign { .. } => "FOREIGN KEY",
            })),
        )],
    )
}

fn column_name(entry: &RelationInfo, columns: &[i64], at: usize) -> Datum {
    let column = columns.get(at).and_then(|number| entry.column(*number));
    Datum::option(column.map(|column| &column.name))
}

/// Returns the referenced table and columns of a foreign key, or the constraint's own otherwise.
fn target<'a>(of: &RelationRow<'a>) -> Option<(&'a RelationInfo, &'a [i64], usize)> {
    let (constraint, at) = constraint(of)?;
    Some(match &constraint.rule {
        ConstraintKind::Foreign { table, columns, .. } => {
            (of.world.model.get((*table).into())?, columns.as_slice(), at)
        }
        _ => (of.entry, constraint.columns.as_slice(), at),
    })
}

fn key_column_usage(oid: u32) -> Table {
    table(
        oid,
        "key_column_usage",
        "constraint_catalog:name constraint_schema:name constraint_name:name table_catalog:name \
         table_schema:name table_name:name column_name:name ordinal_position:int4 \
         position_in_unique_constraint:int4",
        |world| constraints(world, |rule| !matches!(rule, ConstraintKind::Check(_)), true),
        vec![
            (
                "column_name",
                constraint!(of, constraint, at => column_name(of.entry, &constraint.columns, at)),
            ),
            ("ordinal_position", constraint!(of, constraint, at => Datum::count(at + 1))),
            (
                "position_in_unique_constraint",
                constraint!(of, constraint, at => match constraint.rule {
                    ConstraintKind::Foreign { .. } => Datum::count(at + 1),
                    _ => Datum::Null,
                }),
            ),
        ],
    )
}

fn referential_constraints(oid: u32) -> Table {
    table(
        oid,
        "referential_constraints",
        "constraint_catalog:name constraint_schema:name constraint_name:name \
         unique_constraint_catalog:name=kanjo unique_constraint_schema:name \
         unique_constraint_name:name match_option:varchar=NONE update_rule:varchar \
         delete_rule:varchar",
        |world| constraints(world, |rule| matches!(rule, ConstraintKind::Foreign { .. }), false),
        vec![
            (
                "unique_constraint_schema",
                Cell::RelationRow(|of| Datum::option(target(of).map(|(entry, ..)| &entry.schema))),
            ),
            (
                "unique_constraint_name",
                constraint!(of, constraint, column => match constraint.rule {
                    ConstraintKind::Foreign { index, .. } => {
                        let index = of.world.index(index.into());
                        Datum::option(index.map(|(_, index)| &index.name))
                    }
                    _ => Datum::Null,
                }),
            ),
            ("update_rule", Cell::Constant(Datum::text("NO ACTION"))),
            (
                "delete_rule",
                constraint!(of, constraint, column => Datum::text(match constraint.rule {
                    ConstraintKind::Foreign { on_delete: "c", .. } => "CASCADE",
                    ConstraintKind::Foreign { on_delete: "n", .. } => "SET NULL",
                    _ => "NO ACTION",
                })),
            ),
        ],
    )
}

fn constraint_column_usage(oid: u32) -> Table {
    table(
        oid,
        "constraint_column_usage",
        "table_catalog:name table_schema:name table_name:name column_name:name \
         constraint_catalog:name constraint_schema:name constraint_name:name",
        |world| constraints(world, |_| true, true),
        vec![
            (
                "table_schema",
                Cell::RelationRow(|of| Datum::option(target(of).map(|(entry, ..)| &entry.schema))),
            ),
            (
                "table_name",
                Cell::RelationRow(|of| Datum::option(target(of).map(|(entry, ..)| &entry.name))),
            ),
            (
                "column_name",
                Cell::RelationRow(|of| {
                    target(of)
                        .map_or(Datum::Null, |(entry, columns, at)| column_name(entry, columns, at))
                }),
            ),
        ],
    )
}

fn check_constraints(oid: u32) -> Table {
    table(
        oid,
        "check_constraints",
        "constraint_catalog:name constraint_schema:name constraint_name:name check_clause:varchar",
        |world| constraints(world, |rule| matches!(rule, ConstraintKind::Check(_)), false),
        vec![(
            "check_clause",
            constraint!(of, constraint, column => match &constraint.rule {
                ConstraintKind::Check(text) => Datum::text(text),
                _ => Datum::Null,
            }),
        )],
    )
}

const PRIVILEGES: [(&str, u8); 5] = [
    ("SELECT", RIGHT_SELECT),
    ("INSERT", RIGHT_INSERT),
    ("UPDATE", RIGHT_UPDATE),
    ("DELETE", RIGHT_DELETE),
    ("REFERENCES", RIGHT_REFERENCE),
];

/// Lists one row per privilege: the owner's first, then those of each grant.
fn privileges(world: &CatalogContext) -> Vec<RowId> {
    let mut items = Vec::new();
    for (at, entry) in world.model.entries.iter().enumerate() {
        let own = if entry.owner.is_some() { u8::MAX } else { RIGHT_SELECT };
        let grants = entry.grants.iter().map(|grant| grant.rights);
        for (number, rights) in std::iter::once(own).chain(grants).enumerate() {
            let held = PRIVILEGES.iter().enumerate().filter(|(_, (_, right))| rights & right != 0);
            items.extend(held.map(|(right, _)| (at, number * PRIVILEGES.len() + right)));
        }
    }
    items
}

fn table_privileges(oid: u32) -> Table {
    table(
        oid,
        "table_privileges",
        "grantor:name grantee:name table_catalog:name table_schema:name table_name:name \
         privilege_type:varchar is_grantable:varchar with_hierarchy:varchar=NO",
        privileges,
        vec![
            ("grantor", Cell::RelationRow(|of| Datum::text(of.world.owner_name(of.entry.owner)))),
            (
                "grantee",
                Cell::RelationRow(|of| {
                    let grant = (of.part / PRIVILEGES.len()).checked_sub(1);
                    let to = match grant {
                        None => of.entry.owner,
                        Some(at) => of.entry.grants.get(at).and_then(|grant| grant.to),
                    };
                    to.map_or(Datum::text("PUBLIC"), |to| {
                        Datum::text(of.world.owner_name(Some(to)))
                    })
                }),
            ),
            (
                "privilege_type",
                Cell::RelationRow(|of| {
                    Datum::option(PRIVILEGES.get(of.part % PRIVILEGES.len()).map(|of| of.0))
                }),
            ),
            (
                "is_grantable",
                Cell::RelationRow(|of| {
                    yes_or_no(of.part < PRIVILEGES.len() && of.entry.owner.is_some())
                }),
            ),
        ],
    )
}

fn routines(oid: u32) -> Table {
    use super::definition::FUNCTIONS;
    let name =
        || Cell::Other(|_, at| Datum::option(FUNCTIONS.get(at).map(|function| function.name)));
    table(
        oid,
        "routines",
        "specific_catalog:name=kanjo specific_schema:name=kanjo specific_name:name \
         routine_catalog:name=kanjo routine_schema:name=kanjo routine_name:name \
         routine_type:varchar=FUNCTION data_type:varchar routine_body:varchar=EXTERNAL \
         routine_definition:varchar external_language:varchar=INTERNAL",
        |_| listed(FUNCTIONS.len()),
        vec![
            ("specific_name", name()),
            ("routine_name", name()),
            (
                "data_type",
                Cell::Other(|world, at| {
                    let function = FUNCTIONS.get(at);
                    Datum::option(function.map(|function| world.type_name(&function.returns, -1)))
                }),
            ),
        ],
    )
}

/// Lists no rows, for kinds of objects that Kanjo does not have.
fn no_rows(_: &CatalogContext) -> Vec<RowId> {
    Vec::new()
}

fn sequences(oid: u32) -> Table {
    table(
        oid,
        "sequences",
        "sequence_catalog:name sequence_schema:name sequence_name:name data_type:varchar \
         numeric_precision:int4 numeric_precision_radix:int4 numeric_scale:int4 \
         start_value:varchar minimum_value:varchar maximum_value:varchar increment:varchar \
         cycle_option:varchar",
        no_rows,
        vec![],
    )
}

fn triggers(oid: u32) -> Table {
    table(
        oid,
        "triggers",
        "trigger_catalog:name trigger_schema:name trigger_name:name event_manipulation:varchar \
         event_object_catalog:name event_object_schema:name event_object_table:name \
         action_order:int4 action_condition:varchar action_statement:varchar \
         action_orientation:varchar action_timing:varchar",
        no_rows,
        vec![],
    )
}
