//! The migration of a database that an earlier release has written.

use super::builtin;
use super::database::{Database, quote};
use super::error::Result;
use super::log_rows::LogTable;
use kanjo_sql_server::providers::values::Suffix;

/// The oldest format that can be migrated.
pub(super) const OLDEST_FORMAT: i32 = 2;

/// Gives the columns of format 2 their suffixes. No row is rewritten, and PostgreSQL keeps the
/// views, indexes and grants that use a renamed column.
pub(super) fn migrate(database: &Database) -> Result<()> {
    let states = builtin::state_tables().chain(builtin::state_table("balances"));
    let states = states.flat_map(|table| table.columns.iter().map(|it| (table.name, it.name)));
    let logs = LogTable::ALL
        .into_iter()
        .flat_map(|table| table.columns().into_iter().map(move |(name, ..)| (table.name(), name)));
    // The tables do not exist until the snapshot is loaded.
    let exists = "SELECT EXISTS (SELECT FROM pg_attribute
        WHERE attrelid = to_regclass($1) AND attname::text = $2)";
    for (table, column) in states.chain(logs) {
        let table = database.schemas.builtin(table);
        if let Some(old) = Suffix::of(column).and_then(|suffix| suffix.stem(column))
            && database.value(exists, &[&table, &old])?
        {
            database.run(&format!(
                "ALTER TABLE {table} RENAME {} TO {}",
                quote(old),
                quote(column)
            ))?;
        }
    }
    Ok(())
}
