//! The initial load: a [fuzzy snapshot](kanjo_api::feed), which becomes visible all at once.
//!
//! 1. Copy the pages of rows into the records.
//! 2. Complete users, wallets and wallet states, whose hash links the pages omit.
//! 3. Redo the blocks that were made meanwhile.
//! 4. Create the tables.
//!
//! # Invariant
//! Each step commits its progress with the cursor, so a restart continues the load.

use super::builtin;
use super::cursor::Cursor;
use super::database::Database;
use super::error::{MirrorError, Result};
use super::ledger::{DecodedBlock, Ledger, OldBlocks, follow_chain};
use super::records::{self, Changes, KEPT, RowVersion, StoredRecord, Versions};
use kanjo_api::feed::{FeedRow, RowContent};
use kanjo_proof::Proof;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::Location;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// Number of records that are completed in one step.
const COMPLETED_PER_STEP: usize = 16_384;
/// Number of rows in one request for a proof, whose URL then has less than 8 KB.
const PROVEN_PER_REQUEST: usize = 48;

/// The locations of the versions that the snapshot has, by table and key.
type Places = BTreeMap<(Table, RowKey), Location>;

/// Performs one step of the load, in the caller's transaction.
pub(super) fn step(
    database: &Database,
    ledger: &Ledger,
    blocks: &mut OldBlocks<'_>,
    cursor: &mut Cursor,
) -> Result<()> {
    let newest = cursor.snapshot_height.unwrap_or(cursor.height);
    ledger.client.require_height(newest);
    cursor.problem = None;
    if let Some(page) = cursor.snapshot_page {
        let page = ledger.client.feed_rows(page)?;
        cursor.snapshot_height = page.rows.iter().map(|row| row.height).chain([newest]).max();
        cursor.snapshot_page = page.next;
        return copy_page(database, &page.rows);
    }
    let incomplete = incomplete(database)?;
    if !incomplete.is_empty() {
        let proven_at = complete(database, ledger, blocks, incomplete)?;
        cursor.snapshot_height = Some(newest.max(proven_at));
    } else if cursor.height < newest {
        match ledger.final_blocks(cursor.height + 1, newest) {
            Err(MirrorError::Dropped(_)) => restart(database, ledger, cursor)?,
            blocks => {
                let blocks = blocks?;
                cursor.header_hash = follow_chain(cursor.header_hash, &blocks)?;
                cursor.height += blocks.len() as u64;
                // Redo may overwrite a row with an older version, but a later block restores it.
                Changes::of(&DecodedBlock::decode(blocks)?).store(database, |_| true)?;
            }
        }
    } else {
        builtin::create(database)?;
        let kept = KEPT.map(|table| i16::from(table as u8));
        database.execute(
            &format!("DELETE FROM {} WHERE kind <> ALL($1)", records::name(database)),
            &[&kept.as_slice()],
        )?;
        (cursor.snapshot_height, cursor.is_backfilling) = (None, true);
        (cursor.history_from, cursor.history_hash) = (cursor.height + 1, cursor.header_hash);
    }
    Ok(())
}

/// Starts again, because the node has pruned a block that the redo needs.
fn restart(database: &Database, ledger: &Ledger, cursor: &mut Cursor) -> Result<()> {
    tracing::warn!("the snapshot starts again, because the node has pruned blocks since it began");
    let tip = ledger.client.feed_tip()?;
    (cursor.height, cursor.header_hash) = (tip.height, tip.header_hash);
    (cursor.snapshot_page, cursor.snapshot_height) = (Some(0), Some(tip.height));
    database.run(&format!("TRUNCATE {}", records::name(database)))
}

fn copy_page(database: &Database, rows: &[FeedRow]) -> Result<()> {
    // A key that was retired and used again can appear twice.
    let mut tables = BTreeMap::<Table, BTreeMap<RowKey, StoredRecord<'_>>>::new();
    for FeedRow { table, key, hash, height, position, content, .. } in rows {
        let record = match content {
            RowContent::Record(record) => Some(record.as_ref()),
            RowContent::User(..) | RowContent::Wallet(_) | RowContent::WalletState(..) => None,
        };
        let at = Location { height: *height, position: *position };
        let stored = StoredRecord { key: *key, at, hash: *hash, record };
        tables.entry(*table).or_default().insert(*key, stored);
    }
    let mut mirrored = tables.into_iter().filter(|(table, _)| records::is_mirrored(*table));
    mirrored.try_for_each(|(table, rows)| {
        records::replace(database, table, &rows.into_values().collect::<Vec<_>>())
    })
}

/// Returns the next rows that lack their records. They come by height, so that each block is read
/// once.
fn incomplete(database: &Database) -> Result<Places> {
    let query = format!(
        "SELECT kind, kanjo_key, height, position FROM {} WHERE record IS NULL
         ORDER BY height LIMIT {COMPLETED_PER_STEP}",
        records::name(database)
    );
    let place = |row: &tokio_postgres::Row| {
        let kind: i16 = row.try_get("kind")?;
        let table = Table::ALL.into_iter().find(|table| i16::from(*table as u8) == kind);
        let (key, at) = records::place_of(row)?;
        Ok(((table.ok_or(MirrorError::Damaged("a record"))?, key), at))
    };
    database.query(&query, &[])?.iter().map(place).collect()
}

/// Stores the records of `wanted`, from their blocks or else from proofs. A proof can show a newer
/// version, which the redo must reach; so this returns the highest height of a proof.
fn complete(
    database: &Database,
    ledger: &Ledger,
    blocks: &mut OldBlocks<'_>,
    mut wanted: Places,
) -> Result<u64> {
    let mut found = BTreeMap::<Table, Versions<'_>>::new();
    let heights: BTreeSet<u64> = wanted.values().map(|at| at.height).collect();
    for height in heights.into_iter().rev() {
        let Some(block) = blocks.get(height)? else { break };
        let entries = block.entries.iter().map(|entry| (entry.record.position, &entry.rows));
        for (position, rows) in [(0, &block.genesis_rows)].into_iter().chain(entries) {
            let at = Location { height, position };
            for row in rows {
                if let Some(id) =
                    row.record.table_and_key().filter(|id| wanted.get(id) == Some(&at))
                {
                    wanted.remove(&id);
                    let version = RowVersion { row: Cow::Owned(row.clone()), at };
                    found.entry(id.0).or_default().insert(id.1, version);
                }
            }
        }
    }
    let ranges: Vec<_> = wanted.keys().map(|(table, key)| (*table, *key, *key)).collect();
    let mut proven_at = 0;
    for ranges in ranges.chunks(PROVEN_PER_REQUEST) {
        let Proof::Ranges(proof) = ledger.prove(ranges)?.proof else { break };
        proven_at = proven_at.max(proof.at.header.height);
        for row in proof.ranges.into_iter().flat_map(|range| range.rows) {
            if let Some(id) = row.record.table_and_key()
                && let Some(at) = wanted.remove(&id)
            {
                found.entry(id.0).or_default().insert(id.1, RowVersion::new(row.record, at));
            }
        }
    }
    if !wanted.is_empty() {
        return Err(MirrorError::Untrusted(
            "it does not prove a row that it has listed".to_owned(),
        ));
    }
    Changes { written: found, ..Changes::default() }.store(database, |_| true).map(|()| proven_at)
}
