//! The ledger's own tables in the schema `kanjo`: their definitions, partitions and grants, and the
//! rows of the state tables.

use super::copy::{Layout, Line};
use super::database::{Database, quote};
use super::error::{MirrorError, Result};
use super::ledger::DecodedBlock;
use super::log_rows::LogTable;
use super::records::{self, RowVersion, Versions};
use jiff::tz::TimeZone;
use kanjo_mvcc::Version;
use kanjo_sql_server::providers::read_rows::StateTable;
use kanjo_sql_server::providers::rows::{Cell, RowTable, TokenCache};
use kanjo_sql_server::providers::values::Kind;
use kanjo_sql_types::Modifier;
use kanjo_types::Date;
use kanjo_types::record::RowKey;
use std::collections::BTreeSet;
use std::str::FromStr;

/// The state tables that are mirrored. The mirror keeps the holds and claims that the ledger
/// retires.
const STATE_TABLES: [&str; 15] = [
    "users",
    "wallets",
    "tokens",
    "wallet_states",
    "labels",
    "refunds",
    "reversals",
    "closures",
    "token_books",
    "chart_categories",
    "classifications",
    "closed_periods",
    "freezes",
    "pending_payments",
    "claims",
];

/// A view of the mirror.
pub(super) struct View {
    pub name: &'static str,
    pub query: &'static str,
}

/// This is a view, so that a payment changes one row for each wallet.
pub(super) const BALANCES: View =
    View { name: "kanjo.balances", query: include_str!("balances.sql") };
pub(super) const STATUS: View =
    View { name: "kanjo_mirror.status", query: include_str!("status.sql") };

impl View {
    pub(super) fn create(&self, database: &Database) -> Result<()> {
        database
            .run(&database.schemas.adapt(&format!("CREATE VIEW {} AS {}", self.name, self.query)))
    }
}

/// The text columns that people write, which have the database's collation. The others hold ids
/// and codes, whose indexes are several times faster with the collation `C`.
const FREE_TEXT: [&str; 7] =
    ["name", "reference", "external_id", "category", "parent", "default_category", "keys"];

const DAY_MS: u64 = 86_400_000;

/// The period that a partition of the log tables covers, in UTC.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Partitioning {
    /// A calendar month.
    #[default]
    Month,
    /// A day.
    Day,
}

impl FromStr for Partitioning {
    type Err = MirrorError;

    fn from_str(text: &str) -> Result<Self> {
        let found = [Self::Month, Self::Day].into_iter().find(|it| it.name() == text);
        found.ok_or_else(|| MirrorError::Unsuitable("a period is 'month' or 'day'".to_owned()))
    }
}

impl Partitioning {
    /// Returns `month` or `day`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Month => "month",
            Self::Day => "day",
        }
    }

    /// Returns the first day of the period that contains a time, and that of the next period.
    fn period(self, time_ms: u64) -> Option<(Date, Date)> {
        let date = Date::at(time_ms, &TimeZone::UTC);
        let (day, days) = match self {
            Self::Month => (date.civil().day(), date.civil().days_in_month()),
            Self::Day => (1, 1),
        };
        let first = date.plus_days(1 - i32::from(day))?;
        Some((first, first.plus_days(days.into())?))
    }

    /// Creates the partitions that the rows of these blocks need.
    pub(super) fn prepare(self, database: &Database, blocks: &[DecodedBlock]) -> Result<()> {
        // A transaction that was carried from another ledger is older than its block.
        let records = blocks.iter().flat_map(|it| &it.block.entries).map(|it| it.record.time_ms);
        let times = blocks.iter().map(|it| it.block.header.time_ms).chain(records);
        let days: BTreeSet<u64> = times.map(|time_ms| time_ms / DAY_MS).collect();
        let periods: BTreeSet<_> =
            days.iter().filter_map(|day| self.period(day * DAY_MS)).collect();
        for (first, next) in periods {
            for table in LogTable::ALL.map(LogTable::name) {
                let name =
                    database.schemas.name(format_args!("kanjo_mirror.{table}_{}", first.number()));
                let table = database.schemas.builtin(table);
                if database.value("SELECT to_regclass($1) IS NULL", &[&name])? {
                    // Unlike `PARTITION OF`, this does not wait for the table's readers.
                    database.run(&format!(
                        "CREATE TABLE {name} (LIKE {table});
                         ALTER TABLE {name} REPLICA IDENTITY FULL;
                         ALTER TABLE {table} ATTACH PARTITION {name}
                            FOR VALUES FROM ('{first}') TO ('{next}')"
                    ))?;
                }
            }
        }
        Ok(())
    }
}

/// A column's name, kind and nullability.
pub(super) type Column = (&'static str, Kind, bool);

/// Returns the name of a column's type in PostgreSQL.
pub(super) fn type_name(kind: Kind) -> String {
    kind.ty().format(Modifier::None)
}

fn definitions(columns: impl IntoIterator<Item = Column>) -> String {
    let define = |(name, kind, is_nullable): Column| {
        let ty = type_name(kind);
        let is_code = kind == Kind::Text && !FREE_TEXT.contains(&name);
        let collation = if is_code { " COLLATE \"C\"" } else { "" };
        format!("{} {ty}{collation}{}", quote(name), if is_nullable { "" } else { " NOT NULL" })
    };
    columns.into_iter().map(define).collect::<Vec<_>>().join(", ")
}

pub(super) fn state_table(name: &str) -> Option<&'static RowTable> {
    StateTable::named(name, None).map(|it| it.definition)
}

pub(super) fn state_tables() -> impl Iterator<Item = &'static RowTable> {
    STATE_TABLES.into_iter().filter_map(state_table)
}

/// Creates the tables, and fills the state tables from the snapshot's records.
pub(super) fn create(database: &Database) -> Result<()> {
    let schemas = &database.schemas;
    database.run(&format!("CREATE SCHEMA {}", schemas.name("kanjo")))?;
    for table in state_tables() {
        let columns = definitions(table.columns.iter().map(|it| (it.name, it.kind, it.nullable)));
        let name = schemas.builtin(table.name);
        database.run(&format!("CREATE TABLE {name} ({columns}, kanjo_key bytea NOT NULL)"))?;
        records::scan(database, table.table, records::ALL_KEYS, None, |page| {
            insert(database, table, page)
        })?;
        database.run(&format!("ALTER TABLE {name} ADD PRIMARY KEY (kanjo_key); ANALYZE {name}"))?;
    }
    for table in LogTable::ALL {
        let (name, columns) = (schemas.builtin(table.name()), definitions(table.columns()));
        // Under a publication, a table without a key refuses updates unless it has an identity.
        database.run(&format!(
            "CREATE TABLE {name} ({columns}) PARTITION BY RANGE (time);
             ALTER TABLE {name} REPLICA IDENTITY FULL"
        ))?;
    }
    database.run(&schemas.adapt(include_str!("builtin.sql")))?;
    BALANCES.create(database)
}

pub(super) fn role_exists(database: &Database, role: &str) -> Result<bool> {
    database.value("SELECT EXISTS (SELECT FROM pg_roles WHERE rolname::text = $1)", &[&role])
}

/// Moves the right to read `objects` from one role to another.
pub(super) fn move_grant(
    database: &Database,
    objects: &str,
    old: Option<&str>,
    new: Option<&str>,
) -> Result<()> {
    if let Some(old) = old.filter(|old| Some(*old) != new)
        && role_exists(database, old)?
    {
        database.run(&format!("REVOKE SELECT ON {objects} FROM {}", quote(old)))?;
    }
    new.map_or(Ok(()), |new| database.run(&format!("GRANT SELECT ON {objects} TO {}", quote(new))))
}

/// Changes the role that reads the ledger's own tables and the status.
pub(super) fn set_reader(database: &Database, old: Option<&str>, new: Option<&str>) -> Result<()> {
    if let Some(role) = new {
        let [builtin, own] = ["kanjo", "kanjo_mirror"].map(|it| database.schemas.name(it));
        database.run(&format!("GRANT USAGE ON SCHEMA {builtin}, {own} TO {}", quote(role)))?;
    }
    let names = STATE_TABLES.into_iter().chain(LogTable::ALL.map(LogTable::name));
    let tables: String = names.map(|table| format!("kanjo.{table}, ")).collect();
    let objects = database.schemas.adapt(&format!("{tables}kanjo.balances, kanjo_mirror.status"));
    move_grant(database, &objects, old, new)
}

pub(super) fn layout(database: &Database, table: &RowTable) -> Layout {
    let columns = ["kanjo_key"].into_iter().chain(table.columns.iter().map(|it| it.name));
    Layout::new(database.schemas.builtin(table.name), 1, columns)
}

/// Formats a row of a state table. Only `balances` needs the row's token among `tokens`.
pub(super) fn line<'l>(
    table: &RowTable,
    key: &RowKey,
    RowVersion { row, at }: &RowVersion<'_>,
    tokens: &TokenCache,
    line: &'l mut Line,
) -> Result<&'l str> {
    let version = Version::from_record(&row.record, row.hash, *at);
    let version = version.ok_or(MirrorError::Damaged("a record"))?;
    let cell = Cell { key, version: &version, stored: Some(row), tokens };
    line.start().bytes(&key.0.0);
    for column in &table.columns {
        line.value((column.get)(&cell)?)?;
    }
    Ok(line.as_str())
}

fn insert(database: &Database, table: &RowTable, versions: &Versions<'_>) -> Result<()> {
    let (mut buffer, tokens) = (Line::default(), TokenCache::new());
    database.copy_in(&layout(database, table), |sink| {
        versions.iter().try_for_each(|(key, it)| sink(line(table, key, it, &tokens, &mut buffer)?))
    })
}

/// Inserts or replaces rows of a state table.
pub(super) fn replace(
    database: &Database,
    table: &RowTable,
    versions: &Versions<'_>,
) -> Result<()> {
    let replaced = versions.iter().filter(|(_, it)| it.row.record.version() > 1);
    let name = database.schemas.builtin(table.name);
    records::delete(database, &name, "true", replaced.map(|(key, _)| key))?;
    insert(database, table, versions)
}

/// Inserts those rows of a state table that it lacks. They are the last versions in older blocks,
/// so they are those of items that the ledger had retired before the snapshot.
pub(super) fn add_retired(
    database: &Database,
    table: &RowTable,
    mut versions: Versions<'_>,
) -> Result<()> {
    let query = format!(
        "SELECT kanjo_key, height, position FROM {} WHERE kanjo_key = ANY($1)",
        database.schemas.builtin(table.name)
    );
    for row in database.query(&query, &[&records::key_bytes(versions.keys())])? {
        versions.remove(&records::place_of(&row)?.0);
    }
    insert(database, table, &versions)
}
