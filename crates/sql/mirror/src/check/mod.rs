//! The check: compares a mirror with what a node proves, while both keep running.
//!
//! ```text
//!  proof of the mirror's header ─▶ hash chain ─▶ blocks ─▶ log tables, users, wallets, balances,
//!                                                          and the location of every row
//!  range proofs ─▶ all other state tables and the user tables
//! ```
//! A node reads a block for each user, wallet or wallet state that it proves, so those are checked
//! by range proofs only if some blocks are not read. So are holds and claims, because only the
//! blocks have those that were retired.
//!
//! # Invariants
//! - Neither the node nor the database is trusted, and the check writes nothing.
//! - It holds each snapshot of the database only for one step, so it does not hold back vacuum.

mod comparison;
mod definitions;
mod log;
mod ranges;

pub use comparison::{Difference, DifferenceKind};

use super::Endpoints;
use super::builtin;
use super::copy::Line;
use super::cursor::Cursor;
use super::database::Database;
use super::error::{MirrorError, Result};
use super::ledger::{Ledger, parse_proof};
use super::log_rows::load_tokens;
use super::records::{self, Versions};
use comparison::Comparison;
use kanjo_proof::{Fact, ProofFile, Statement, merkle};
use kanjo_sql_server::follower::FollowError;
use kanjo_sql_server::providers::rows::token_of;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::{Block, Location, Row, genesis_receipt};
use kanjo_types::{Hash, Receipt};
use serde::Serialize;
use std::collections::BTreeMap;

/// Verifies a proof against a genesis and a trust policy.
pub type ProofCheck<'a> = &'a dyn Fn(ProofFile) -> Result<Statement>;

/// The result of a check.
#[derive(Debug, Clone, Serialize)]
pub struct CheckReport {
    /// The mirror's height when the check began.
    pub height: u64,
    /// The proven hash of that block's header.
    pub header_hash: Hash,
    /// The height from which the mirror has the history.
    pub history_from: u64,
    /// The height from which the history, and the locations of rows, were checked.
    pub checked_from: u64,
    /// The number of comparisons of a row.
    pub rows: u64,
    /// The rows that could not be compared, because the ledger is ahead and has changed them.
    pub skipped_rows: u64,
    /// The differences. The check ends when it has found 1,000.
    pub differences: Vec<Difference>,
}

/// Checks a mirror, and its history from the height `history_from` on.
///
/// # Errors
/// Fails if the comparison cannot be made. Differences are not an error.
pub fn check(
    endpoints: &Endpoints,
    verify: ProofCheck<'_>,
    history_from: u64,
) -> Result<CheckReport> {
    let database = Database::connect(&endpoints.database)?;
    let (ledger, node) = Ledger::connect(endpoints)?;
    let checker = Checker { database: &database, ledger, verify };
    let mut comparison = Comparison::default();
    let (cursor, can_compare) = database.snapshot(|| {
        let cursor = Cursor::loaded(&database)?;
        cursor.check_history(&node)?;
        let can_compare = definitions::check_builtin(&database, &mut comparison)?;
        if can_compare {
            log::start(&database, &cursor, &mut comparison)?;
        }
        Ok((cursor, can_compare))
    })?;
    if checker.header_hash(cursor.height)? != cursor.header_hash {
        return Err(FollowError::Diverged(cursor.height).into());
    }
    let (mut lowest, mut skipped_rows) = (cursor.height + 1, 0);
    if can_compare {
        lowest = log::check(&checker, &cursor, history_from, &mut comparison)?;
        skipped_rows = ranges::check(&checker, lowest > 0, &mut comparison)?;
    }
    let Cursor { height, header_hash, history_from, .. } = cursor;
    let (checked_from, rows) = (lowest.max(history_from), comparison.rows);
    let differences = comparison.into_differences();
    Ok(CheckReport {
        height,
        header_hash,
        history_from,
        checked_from,
        rows,
        skipped_rows,
        differences,
    })
}

/// Checks that a block's transactions and rows are those that its header commits to.
fn check_content(block: &Block) -> Result<()> {
    let Block { header, entries, genesis_rows, .. } = block;
    let root = |rows: &[Row]| merkle::root(&rows.iter().map(|row| row.hash).collect::<Vec<_>>());
    let genesis = (header.height == 0 || !genesis_rows.is_empty())
        .then(|| genesis_receipt(header.chain, genesis_rows.len(), root(genesis_rows)));
    let receipts = entries.iter().map(|entry| entry.receipt(root(&entry.rows)));
    // A receipt has the hash of its transaction's record.
    if merkle::root(&Receipt::hashes(genesis.into_iter().chain(receipts))) == header.receipts_root {
        return Ok(());
    }
    Err(MirrorError::Untrusted(format!("block {} does not match its header", header.height)))
}

/// Returns the condition for a set of keys.
fn among<'k>(keys: impl IntoIterator<Item = &'k RowKey>) -> String {
    let keys: Vec<String> = keys.into_iter().map(|key| format!("\"\\\\x{}\"", key.0)).collect();
    format!("kanjo_key = ANY('{{{}}}'::bytea[])", keys.join(","))
}

/// The two sides of a check.
struct Checker<'a> {
    database: &'a Database,
    ledger: Ledger,
    verify: ProofCheck<'a>,
}

impl Checker<'_> {
    /// Returns the proven header hash of a block.
    fn header_hash(&self, height: u64) -> Result<Hash> {
        self.ledger.client.require_height(height);
        match (self.verify)(parse_proof(&self.ledger.client.proof_of_block(height)?)?)?.fact {
            Fact::Block { block, .. } if block.height == height => Ok(block.hash()),
            _ => Err(MirrorError::Untrusted(format!("it did not prove block {height}"))),
        }
    }

    /// Returns the locations that the mirror has for the rows of a table that meet `condition`.
    fn locations(&self, table: Table, condition: &str) -> Result<BTreeMap<RowKey, Location>> {
        let source = source_of(self.database, table);
        // Malformed keys appear as extra rows.
        let query = format!(
            "SELECT kanjo_key, height, position FROM {source} AND length(kanjo_key) = 32 AND {condition}"
        );
        self.database.query(&query, &[])?.iter().map(records::place_of).collect()
    }

    /// Compares everything that the mirror derives from a built-in table's rows.
    fn compare_state(
        &self,
        table: Table,
        versions: &Versions<'_>,
        condition: &str,
        comparison: &mut Comparison,
    ) -> Result<()> {
        let (mut line, is_balance) = (Line::default(), table == Table::WalletStates);
        let tokens = versions.keys().filter(|_| is_balance).map(|key| RowKey::token(token_of(key)));
        let tokens = load_tokens(self.database, &tokens.collect())?;
        let view = builtin::state_table("balances").filter(|_| is_balance);
        for shown in builtin::state_tables().filter(|it| it.table == table).chain(view) {
            comparison.compare(
                self.database,
                &builtin::layout(self.database, shown),
                condition,
                |sink| {
                    let mut rows = versions.iter();
                    rows.try_for_each(|(key, it)| {
                        sink(builtin::line(shown, key, it, &tokens, &mut line)?)
                    })
                },
            )?;
        }
        if records::KEPT.contains(&table) {
            let condition = format!("{} AND {condition}", records::of_table(table));
            comparison.compare(
                self.database,
                &records::layout(self.database),
                &condition,
                |sink| {
                    let mut rows =
                        versions.iter().map(|(key, it)| records::StoredRecord::of(*key, it));
                    rows.try_for_each(|it| sink(it.line(table, &mut line)))
                },
            )?;
        }
        Ok(())
    }
}

/// Returns the `FROM` and the start of the `WHERE` clause for the keys and locations of a table.
fn source_of(database: &Database, table: Table) -> String {
    match builtin::state_tables().find(|it| it.table == table) {
        Some(shown) => format!("{} WHERE true", database.schemas.builtin(shown.name)),
        None => format!("{} WHERE {}", records::name(database), records::of_table(table)),
    }
}

/// Iterates over the ledger's tables that the mirror has.
fn mirrored_tables() -> impl Iterator<Item = Table> {
    Table::ALL.into_iter().filter(|table| records::is_mirrored(*table))
}
