//! Queries the system catalog for tables and columns, for `\d`, `\dt` and completion.

use super::connection::{Connection, StatementError};
use super::output::type_name;
use kanjo_sql_engine::syntax::{self, Parser, quote_identifier};
use std::collections::BTreeMap;

/// Maximum number of columns to fetch for completion.
const NAMES_MAX: usize = 100_000;

/// The condition for the tables that need no schema: those of the search path, and the ledger's.
const IS_VISIBLE: &str = "(table_schema = ANY (current_schemas(false)) OR table_schema = 'kanjo')";

/// Returns the query that lists the tables with their kinds and schemas.
pub fn tables() -> String {
    format!(
        "SELECT table_name AS name, lower(table_type) AS kind, table_schema AS schema \
         FROM information_schema.tables WHERE {IS_VISIBLE} ORDER BY table_name, table_schema"
    )
}

/// Column names by table name.
pub type ColumnsByTable = BTreeMap<String, Vec<String>>;

/// Fetches the table and column names for completion.
pub fn names(connection: &Connection) -> Result<ColumnsByTable, StatementError> {
    let rows = connection.query_rows(&format!(
        "SELECT table_name, column_name FROM information_schema.columns \
         WHERE {IS_VISIBLE} ORDER BY table_name, ordinal_position LIMIT {NAMES_MAX}"
    ))?;
    let mut names = ColumnsByTable::new();
    for row in rows {
        if let [Some(table), Some(column)] = row.as_slice() {
            names.entry(table.clone()).or_default().push(column.clone());
        }
    }
    Ok(names)
}

/// Returns the name, type and nullability of each column of `table`.
pub fn columns(connection: &Connection, table: &str) -> Result<Vec<[String; 3]>, StatementError> {
    let quoted = quote_name(table);
    let columns = connection.columns(&format!("SELECT * FROM {quoted} LIMIT 0"))?;
    let rows = connection.query_rows(&format!(
        "SELECT attname, attnotnull FROM pg_catalog.pg_attribute WHERE attrelid = '{}'::regclass",
        quoted.replace('\'', "''")
    ))?;
    let of = |column: &str| {
        let row = rows.iter().find(|row| matches!(row.first(), Some(Some(name)) if name == column));
        row.and_then(|row| row.get(1).cloned().flatten())
    };
    let described = columns.into_iter().map(|column| {
        let nullable = if of(&column.name).as_deref() == Some("t") { "not null" } else { "" };
        let name = type_name(&column.pg_type).to_owned();
        [column.name, name, nullable.to_owned()]
    });
    Ok(described.collect())
}

/// Returns a table's name, as it was typed, in a form that is safe to put into a query.
fn quote_name(typed: &str) -> String {
    let name = syntax::parse_text(typed, Parser::qualified_name);
    let parts = name.map_or_else(
        |_| vec![typed.to_owned()],
        |it| it.schema.into_iter().chain([it.name]).collect(),
    );
    parts.iter().map(|part| quote_identifier(part)).collect::<Vec<_>>().join(".")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_quoted_against_injection() {
        assert_eq!(quote_name("Kanjo.Wallets"), "kanjo.wallets");
        assert_eq!(quote_name("\"My\"\"T\""), "\"My\"\"T\"");
        assert_eq!(quote_name("x\"; DROP"), "\"x\"\"; DROP\"");
    }
}
