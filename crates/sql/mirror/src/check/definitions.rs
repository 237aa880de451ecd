//! The part of the check that looks at definitions. The check reads as the owner of the tables, so
//! the right rows do not prove that others see them.

use super::comparison::{Comparison, DifferenceKind};
use crate::builtin::{self, BALANCES, STATUS, View, type_name};
use crate::database::Database;
use crate::error::Result;
use crate::log_rows::LogTable;
use crate::shape::{PROOF_COLUMNS, Shape};
use std::collections::BTreeSet;

/// Checks the ledger's own tables and the views. Returns whether their rows can be compared.
pub(super) fn check_builtin(database: &Database, comparison: &mut Comparison) -> Result<bool> {
    let mut can_compare = true;
    for table in builtin::state_tables() {
        let own = table.columns.iter().map(|it| (it.name, type_name(it.kind)));
        let columns = own.chain([("kanjo_key", "bytea".to_owned())]);
        can_compare &=
            check_table(database, &database.schemas.builtin(table.name), columns, comparison)?;
    }
    for table in LogTable::ALL {
        let columns = table.columns().into_iter().map(|(name, kind, _)| (name, type_name(kind)));
        can_compare &=
            check_table(database, &database.schemas.builtin(table.name()), columns, comparison)?;
    }
    for view in [BALANCES, STATUS].iter().filter(|_| can_compare) {
        check_view(database, view, comparison)?;
    }
    Ok(can_compare)
}

/// Checks a user table. Returns whether its rows can be compared.
pub(super) fn check_user_table(
    database: &Database,
    shape: &Shape<'_>,
    comparison: &mut Comparison,
) -> Result<bool> {
    let own = shape.columns.values().map(|it| (it.name.as_str(), it.ty.clone()));
    let columns = own.chain(PROOF_COLUMNS.map(|(name, ty)| (name, ty.to_owned())));
    check_table(database, &shape.table(), columns, comparison)
}

/// Checks that `table` is a table with exactly these columns and their types, which shows all its
/// rows to every reader. Returns whether it has at least those columns.
fn check_table<'a>(
    database: &Database,
    table: &str,
    columns: impl Iterator<Item = (&'a str, String)>,
    comparison: &mut Comparison,
) -> Result<bool> {
    let query = "SELECT relkind IN ('r', 'p') AS is_table,
            relrowsecurity OR EXISTS (SELECT FROM pg_partition_tree(c.oid)
                JOIN pg_class p ON p.oid = relid WHERE p.relrowsecurity) AS has_row_security,
            ARRAY(SELECT attname || ' ' || format_type(atttypid, atttypmod) FROM pg_attribute
                WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped) AS columns
        FROM pg_class c WHERE c.oid = to_regclass($1)";
    let Some(row) = database.query(query, &[&table])?.pop() else {
        comparison.report(table, "", DifferenceKind::Missing, Vec::new(), "the whole table");
        return Ok(false);
    };
    let expected = BTreeSet::from_iter(columns.map(|(name, ty)| format!("{name} {ty}")));
    let found = BTreeSet::from_iter(row.try_get::<_, Vec<String>>("columns")?);
    let clean = |column: &String| column.replace(char::is_control, " ");
    let different = Vec::from_iter(expected.symmetric_difference(&found).map(clean));
    let problem = if !row.try_get::<_, bool>("is_table")? {
        Some("its definition: it is no table")
    } else if row.try_get("has_row_security")? {
        Some("its definition: row-level security can hide rows from its readers")
    } else {
        (!different.is_empty()).then_some("its definition: the ledger has other columns")
    };
    if let Some(problem) = problem {
        comparison.report(table, "", DifferenceKind::Changed, different, problem);
    }
    Ok(expected.is_subset(&found))
}

/// Checks that a view has its query. PostgreSQL keeps no text of it, so this compares their plans.
fn check_view(database: &Database, view: &View, comparison: &mut Comparison) -> Result<()> {
    let plan = |source: &str| -> Result<Vec<String>> {
        let rows = database
            .query(&format!("EXPLAIN (VERBOSE, COSTS OFF) SELECT * FROM {source} v"), &[])?;
        let lines = rows.iter().map(|row| row.try_get::<_, String>(0));
        // The identifier is a hash of the statement, which some servers compute.
        let is_plan = |line: &Result<String, _>| {
            !line.as_ref().is_ok_and(|it| it.starts_with("Query Identifier"))
        };
        Ok(lines.filter(is_plan).collect::<Result<_, _>>()?)
    };
    let [name, query] = [view.name, view.query].map(|it| database.schemas.adapt(it));
    if plan(&name)? != plan(&format!("({query})"))? {
        let problem = "its definition: the view has another query";
        comparison.report(&name, "", DifferenceKind::Changed, Vec::new(), problem);
    }
    Ok(())
}
