//! Queries `information_schema` for tables and columns, for `\d`, `\dt` and completion.

use super::connection::{Connection, StatementError};
use super::output::type_name;
use std::collections::BTreeMap;

/// Maximum number of columns to fetch for completion.
const NAMES_MAX: usize = 100_000;

/// Query that lists all tables with their kinds.
pub const TABLES: &str = "SELECT table_name AS name, lower(table_type) AS kind \
    FROM information_schema.tables WHERE table_schema = 'public' ORDER BY table_name";

/// Column names by table name.
pub type ColumnsByTable = BTreeMap<String, Vec<String>>;

/// Fetches the table and column names for completion.
pub fn names(connection: &Connection) -> Result<ColumnsByTable, StatementError> {
    let rows = connection.query_rows(&format!(
        "SELECT table_name, column_name FROM information_schema.columns \
         WHERE table_schema = 'public' ORDER BY table_name, ordinal_position LIMIT {NAMES_MAX}"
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
    let (quoted, plain) = parse_identifier(table);
    let columns = connection.columns(&format!("SELECT * FROM {quoted} LIMIT 0"))?;
    let rows = connection.query_rows(&format!(
        "SELECT column_name, is_nullable FROM information_schema.columns \
         WHERE table_schema = 'public' AND table_name = '{}'",
        plain.replace('\'', "''")
    ))?;
    let of = |column: &str| {
        let row = rows.iter().find(|row| matches!(row.first(), Some(Some(name)) if name == column));
        row.and_then(|row| row.get(1).cloned().flatten())
    };
    let described = columns.into_iter().map(|column| {
        let nullable = if of(&column.name).as_deref() == Some("NO") { "not null" } else { "" };
        let name = type_name(&column.pg_type).to_owned();
        [column.name, name, nullable.to_owned()]
    });
    Ok(described.collect())
}

/// Returns a typed identifier in quoted and in plain form. An unquoted identifier is folded to
/// lower case.
fn parse_identifier(typed: &str) -> (String, String) {
    let inner = typed.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    let plain = inner.map_or_else(|| typed.to_lowercase(), |inner| inner.replace("\"\"", "\""));
    (format!("\"{}\"", plain.replace('"', "\"\"")), plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identifiers_are_quoted_against_injection() {
        assert_eq!(parse_identifier("Wallets"), ("\"wallets\"".to_owned(), "wallets".to_owned()));
        assert_eq!(parse_identifier("\"My\"\"T\""), ("\"My\"\"T\"".to_owned(), "My\"T".to_owned()));
        assert_eq!(parse_identifier("x\"; DROP").0, "\"x\"\"; drop\"");
    }
}
