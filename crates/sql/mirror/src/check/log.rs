//! The part of the check that reads the blocks, from the mirror's height downward.
//!
//! It establishes, for the blocks that it reads:
//! - The log tables have exactly their rows.
//! - Every stored row that claims to be from one of them was written there.
//! - No user, wallet or wallet state that they wrote is missing, outdated or changed.

use super::comparison::{Comparison, DifferenceKind};
use super::{Checker, among, check_content, mirrored_tables, source_of};
use crate::builtin;
use crate::copy::Sink;
use crate::cursor::Cursor;
use crate::database::{Database, bigint};
use crate::error::{MirrorError, Result};
use crate::ledger::{BackwardReader, DecodedBlock, OldBlocks};
use crate::log_rows::{LogRows, LogTable};
use crate::records::{Changes, RowVersion, Versions};
use kanjo_types::record::Table;
use kanjo_types::stored::Block;
use std::borrow::Cow;
use std::collections::{HashSet, VecDeque};
use tokio_postgres::Row;

/// The tables whose records a node has only in its blocks.
pub(super) const LOGGED_TABLES: [Table; 5] =
    [Table::Users, Table::Wallets, Table::WalletStates, Table::PendingPayments, Table::Claims];
/// Number of rows that one query asks for.
const ROWS_PER_QUERY: usize = 4_096;

/// Does what needs the snapshot in which `cursor` was read: looks for rows that no later step
/// would select, and opens the list of all rows' locations.
pub(super) fn start(
    database: &Database,
    cursor: &Cursor,
    comparison: &mut Comparison,
) -> Result<()> {
    let (from, to) = (bigint(cursor.history_from), bigint(cursor.height));
    let outside = format!("height < {from} OR height > {to} OR height IS NULL");
    for table in LogTable::ALL {
        comparison.compare(database, &table.layout(database), &outside, |_| Ok(()))?;
    }
    if let Some(view) = builtin::state_table("balances") {
        let invented = &database.schemas.adapt(
            "NOT EXISTS (SELECT FROM kanjo.wallet_states s WHERE s.kanjo_key = balances.kanjo_key)",
        );
        comparison.compare(database, &builtin::layout(database, view), invented, |_| Ok(()))?;
    }
    let select = |table: Table| {
        let (source, kind) = (source_of(database, table), table as u8);
        let name = source.split(' ').next().unwrap_or_default();
        format!(
            "SELECT '{name}' AS source, encode(kanjo_key, 'hex') AS key, height,
                concat_ws(' ', {kind}, position, record_hash) COLLATE \"C\" AS version FROM {source}"
        )
    };
    let all = mirrored_tables().map(select).collect::<Vec<_>>().join(" UNION ALL ");
    database.run(&format!("DECLARE locations CURSOR WITH HOLD FOR {all} ORDER BY height DESC"))
}

/// The rows of the cursor `locations` that have been fetched and not checked.
#[derive(Default)]
struct Locations(VecDeque<Row>);

impl Locations {
    /// Checks that each row whose height is at least `from` is a version that `blocks` wrote.
    fn check(
        &mut self,
        database: &Database,
        blocks: &[DecodedBlock],
        from: i64,
        comparison: &mut Comparison,
    ) -> Result<()> {
        let written = blocks.iter().flat_map(DecodedBlock::rows).filter_map(|(row, at)| {
            let (table, key) = row.record.table_and_key()?;
            let version = format!("{} {} {}", table as u8, at.position, row.hash);
            Some((key.0.to_string(), bigint(at.height), version))
        });
        let written: HashSet<(String, i64, String)> = written.collect();
        loop {
            if self.0.is_empty() {
                self.0 =
                    database.query(&format!("FETCH {ROWS_PER_QUERY} FROM locations"), &[])?.into();
            }
            let Some(row) = self.0.front() else { return Ok(()) };
            let claim: (String, i64, String) =
                (row.try_get("key")?, row.try_get("height")?, row.try_get("version")?);
            if claim.1 < from {
                return Ok(());
            }
            if !written.contains(&claim) {
                let text = format!("block {} does not have this version", claim.1);
                let table = row.try_get("source")?;
                comparison.report(table, &claim.0, DifferenceKind::Extra, Vec::new(), &text);
            }
            self.0.pop_front();
        }
    }
}

/// Checks the blocks down to `floor`, or to a pruned one. Returns the lowest height that was read.
pub(super) fn check(
    checker: &Checker<'_>,
    cursor: &Cursor,
    floor: u64,
    comparison: &mut Comparison,
) -> Result<u64> {
    let Checker { database, ledger, .. } = checker;
    let check_block = |block: &Block| {
        let height = block.header.height;
        if checker.header_hash(height)? != block.header.hash() {
            return Err(MirrorError::Untrusted(format!("block {height} is not the proven one")));
        }
        check_content(block)
    };
    let mut history = OldBlocks::new(ledger.clone(), &check_block);
    let mut reader =
        BackwardReader::new(ledger.clone(), cursor.height + 1, cursor.header_hash, floor);
    let mut locations = Locations::default();
    while !comparison.is_full()
        && let Some(blocks) = reader.next()?
    {
        blocks.iter().try_for_each(check_content)?;
        let blocks = DecodedBlock::decode(blocks)?;
        database.snapshot(|| {
            let (_, held) =
                blocks.split_at(blocks.partition_point(|it| it.height() < cursor.history_from));
            if let Some((first, last)) = held.first().zip(held.last()) {
                let rows = LogRows::load(database, held, |_| true)?;
                let heights = format!("height BETWEEN {} AND {}", first.height(), last.height());
                for table in LogTable::ALL {
                    let lines = |sink: Sink<'_>| rows.lines(table, &mut history, sink);
                    comparison.compare(database, &table.layout(database), &heights, lines)?;
                }
            }
            check_written(checker, &Changes::of(&blocks), comparison)
        })?;
        let from = if reader.end == 0 { i64::MIN } else { bigint(reader.end) };
        locations.check(database, &blocks, from, comparison)?;
    }
    // The cursor is not trusted either: whoever deletes old rows can move it too.
    if reader.end < cursor.history_from {
        let (from, to) = (reader.end, cursor.history_from);
        let text = format!(
            "the history from block {from} until {to}; wait for the backfill, or use --history-from {to}"
        );
        comparison.report(
            &database.schemas.builtin("blocks"),
            "",
            DifferenceKind::Missing,
            Vec::new(),
            &text,
        );
    }
    Ok(reader.end)
}

/// Checks that the mirror has each version that was written, unless it has a later one.
fn check_written(
    checker: &Checker<'_>,
    changes: &Changes<'_>,
    comparison: &mut Comparison,
) -> Result<()> {
    for table in LOGGED_TABLES {
        let written: Vec<_> = changes.written.get(&table).into_iter().flatten().collect();
        for written in written.chunks(ROWS_PER_QUERY) {
            let stored = checker.locations(table, &among(written.iter().map(|(key, _)| *key)))?;
            let current =
                written.iter().filter(|(key, it)| stored.get(*key).is_none_or(|at| *at <= it.at));
            let current: Versions<'_> = current
                .map(|(key, it)| (**key, RowVersion { row: Cow::Borrowed(&*it.row), at: it.at }))
                .collect();
            checker.compare_state(table, &current, &among(current.keys()), comparison)?;
        }
    }
    Ok(())
}
