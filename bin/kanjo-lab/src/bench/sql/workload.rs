//! The SQL workloads, and the client that executes them repeatedly.

use super::client::{Session, to_cli_error};
use super::target::{INVOICES, ITEMS, PAST_ITEMS, Target};
use futures_util::SinkExt as _;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_types::invariant::narrow;
use std::io::Cursor;
use std::sync::atomic::Ordering;
use tokio_postgres::{Error, Statement};

/// Rows per multi-row `INSERT`.
const ROWS_PER_INSERT: u64 = 1_000;
/// Rows per `COPY`, limited by the 2 MiB size of a ledger transaction.
const ROWS_PER_COPY: u64 = 5_000;
/// Maximum number of attempts for a transaction that keeps conflicting.
const ATTEMPTS_MAX: usize = 100;

/// A kind of SQL workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WorkKind {
    /// Point lookup by primary key.
    Select,
    /// Single-row insert and commit.
    Insert,
    /// Multi-row insert and commit.
    InsertMany,
    /// An order, its payment and its invoice update in one transaction.
    Order,
    /// Bulk load with `COPY`.
    Copy,
    /// An aggregate over all wallet states.
    Group,
    /// Point lookup at an earlier height (`AS OF`).
    SelectAsOf,
}

/// A benchmark case: one row of the report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Case {
    /// The workload.
    pub work: WorkKind,
    /// Number of concurrent clients.
    pub clients: usize,
}

/// All cases, in the order they run.
pub const CASES: [Case; 10] = [
    Case { work: WorkKind::Select, clients: 1 },
    Case { work: WorkKind::Select, clients: 8 },
    Case { work: WorkKind::SelectAsOf, clients: 1 },
    Case { work: WorkKind::Insert, clients: 1 },
    Case { work: WorkKind::Insert, clients: 8 },
    Case { work: WorkKind::InsertMany, clients: 1 },
    Case { work: WorkKind::Order, clients: 1 },
    Case { work: WorkKind::Order, clients: 8 },
    Case { work: WorkKind::Copy, clients: 1 },
    Case { work: WorkKind::Group, clients: 1 },
];

impl WorkKind {
    /// Returns the name used in JSON output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Select => "select",
            Self::Insert => "insert",
            Self::InsertMany => "insert_1000",
            Self::Order => "order_and_pay",
            Self::Copy => "copy",
            Self::Group => "group_by",
            Self::SelectAsOf => "select_as_of",
        }
    }

    /// Returns the human-readable title. `rows` is the formatted number of wallet states.
    pub fn title(self, rows: &str) -> String {
        match self {
            Self::Select => "SELECT by key".to_owned(),
            Self::Insert => "INSERT of a row".to_owned(),
            Self::InsertMany => "INSERT of 1,000 rows".to_owned(),
            Self::Order => "order, payment, invoice".to_owned(),
            Self::Copy => "COPY, 5,000 rows each".to_owned(),
            Self::Group => format!("GROUP BY over {rows} wallet states"),
            Self::SelectAsOf => "SELECT by key, AS OF".to_owned(),
        }
    }

    /// Returns the unit that the rate is counted in.
    pub fn unit(self) -> &'static str {
        match self {
            Self::InsertMany | Self::Copy => "rows",
            Self::Order => "transactions",
            _ => "statements",
        }
    }

    /// Returns the number of units processed per iteration.
    pub fn units_per_iteration(self) -> u64 {
        match self {
            Self::InsertMany => ROWS_PER_INSERT,
            Self::Copy => ROWS_PER_COPY,
            _ => 1,
        }
    }

    /// Returns whether an iteration includes a commit.
    pub fn commits(self) -> bool {
        !matches!(self, Self::Select | Self::Group | Self::SelectAsOf)
    }

    /// Returns the statements to prepare once per connection.
    fn statements(self, side: &Target) -> Vec<String> {
        let texts: &[&str] = match self {
            Self::Select => &["SELECT name FROM items WHERE id = $1"],
            Self::Insert => &["INSERT INTO events VALUES ($1, $2, $3)"],
            Self::Order => &[
                "INSERT INTO orders VALUES ($1, $2, 1, 0.000001)",
                "SELECT kanjo.pay($1, $2, 'VSM', 0.000001, 'order')",
                "UPDATE invoices SET paid = true, ordered = $1 WHERE id = $2",
            ],
            Self::Group => &[
                "SELECT count(*) AS held, sum(balance_minor) AS total, max(balance_minor) AS most \
                  FROM wallet_states GROUP BY token",
            ],
            Self::SelectAsOf => {
                let height = side.as_of_height.unwrap_or_default();
                return vec![format!(
                    "SELECT stock FROM items FOR SYSTEM_TIME AS OF {height} WHERE id = $1"
                )];
            }
            Self::InsertMany | Self::Copy => &[],
        };
        texts.iter().map(|text| (*text).to_owned()).collect()
    }
}

/// One benchmark client.
pub struct Worker<'a> {
    side: &'a Target<'a>,
    work: WorkKind,
    session: Session,
    statements: Vec<Statement>,
}

impl<'a> Worker<'a> {
    /// Connects and prepares the statements.
    pub fn open(side: &'a Target<'a>, work: WorkKind) -> CliResult<Self> {
        let session = Session::open(&side.config)?;
        let mut statements = Vec::new();
        for text in work.statements(side) {
            let prepared = session.wait(session.client.prepare(&text));
            statements.push(prepared.map_err(|error| to_cli_error(&error))?);
        }
        Ok(Self { side, work, session, statements })
    }

    /// Runs one iteration, retrying on conflicts.
    pub fn run_iteration(&self) -> CliResult {
        let number = self.side.next.fetch_add(1, Ordering::Relaxed);
        for _ in 0..ATTEMPTS_MAX {
            let done = self.session.wait(self.attempt(number));
            match done {
                Ok(true) => return Ok(()),
                Ok(false) => {
                    let what = self.work.name();
                    let message =
                        format!("{} returned a wrong result for '{what}'", self.side.name);
                    return Err(CliError::new("wrong_answer", message));
                }
                Err(error) if is_conflict(&error) => {
                    self.side.retries.fetch_add(1, Ordering::Relaxed);
                    // Only this workload opens an explicit transaction.
                    if self.work == WorkKind::Order {
                        self.session.run("ROLLBACK")?;
                    }
                }
                Err(error) => return Err(to_cli_error(&error)),
            }
        }
        Err(CliError::new(
            "40001",
            format!("the transaction conflicted {ATTEMPTS_MAX} times in a row"),
        ))
    }

    fn statement(&self, at: usize) -> &Statement {
        // `open` prepared every statement that the workload uses.
        #[allow(clippy::indexing_slicing)]
        &self.statements[at]
    }

    /// Makes one attempt. Returns `false` if the result is wrong.
    async fn attempt(&self, number: u64) -> Result<bool, Error> {
        let client = &self.session.client;
        let id: i64 = narrow(number, "a run has far fewer than 2^63 operations");
        match self.work {
            WorkKind::Select => {
                let item = scatter(number, ITEMS);
                let row = client.query_one(self.statement(0), &[&item]).await?;
                Ok(row.try_get::<_, &str>(0)? == format!("item {item}"))
            }
            WorkKind::SelectAsOf => {
                let item = scatter(number, PAST_ITEMS);
                let row = client.query_one(self.statement(0), &[&item]).await?;
                Ok(row.try_get::<_, i64>(0)? == 0)
            }
            WorkKind::Insert => {
                let item = scatter(number, ITEMS);
                let values: [&(dyn tokio_postgres::types::ToSql + Sync); 3] =
                    [&id, &item, &"seen in the shop window"];
                Ok(client.execute(self.statement(0), &values).await? == 1)
            }
            WorkKind::InsertMany => {
                let rows = (0..ROWS_PER_INSERT).map(|at| {
                    let row = number * ROWS_PER_INSERT + at;
                    format!("({row}, {}, 'seen in the shop window')", scatter(row, ITEMS))
                });
                let rows = rows.collect::<Vec<String>>().join(", ");
                client.batch_execute(&format!("INSERT INTO views VALUES {rows}")).await?;
                Ok(true)
            }
            WorkKind::Order => self.order(id, number).await,
            WorkKind::Copy => {
                let rows = (0..ROWS_PER_COPY).map(|at| {
                    let row = number * ROWS_PER_COPY + at;
                    format!("{row}\t{}\tseen in the shop window\n", scatter(row, ITEMS))
                });
                let rows = Cursor::new(rows.collect::<String>().into_bytes());
                let sink = client.copy_in("COPY copied FROM STDIN").await?;
                let mut sink = std::pin::pin!(sink);
                sink.send(rows).await?;
                Ok(sink.finish().await? == ROWS_PER_COPY)
            }
            WorkKind::Group => {
                let row = client.query_one(self.statement(0), &[]).await?;
                Ok(u64::try_from(row.try_get::<_, i64>(0)?) == Ok(self.side.wallets))
            }
        }
    }

    async fn order(&self, id: i64, number: u64) -> Result<bool, Error> {
        let client = &self.session.client;
        // The richer half of the wallets pays, one base unit at a time.
        let half = self.side.wallets / 2;
        let payer = (self.side.wallet)(half + scatter(number, half).unsigned_abs());
        let payee = (self.side.wallet)(scatter(!number, half).unsigned_abs());
        let invoice: i64 = narrow(number % INVOICES + 1, "INVOICES is small");
        client.batch_execute("BEGIN").await?;
        let ordered = client.execute(self.statement(0), &[&id, &scatter(number, ITEMS)]).await?;
        let paid = client.query(self.statement(1), &[&payer, &payee]).await?.len();
        let marked = client.execute(self.statement(2), &[&id, &invoice]).await?;
        client.batch_execute("COMMIT").await?;
        Ok((ordered, paid, marked) == (1, 1, 1))
    }
}

/// Returns whether `error` is a serialization failure (40001) or a deadlock (40P01).
fn is_conflict(error: &Error) -> bool {
    error.code().is_some_and(|code| matches!(code.code(), "40001" | "40P01"))
}

/// Maps `number` pseudo-randomly to 1 … `count`, using the splitmix64 finalizer.
fn scatter(number: u64, count: u64) -> i64 {
    let mixed = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    let mixed = mixed ^ (mixed >> 31);
    narrow(mixed % count.max(1) + 1, "counts are limited by --rows")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn scatter_covers_the_whole_range() {
        let drawn: BTreeSet<i64> = (0..10_000).map(|number| scatter(number, 100)).collect();
        assert_eq!(drawn, (1..=100).collect());
        assert_eq!(scatter(7, 1), 1);
    }
}
