//! Pages of current rows, from which a follower builds a fuzzy snapshot.
//!
//! A cursor holds the number of a partition, counted across all tables, in its upper half, and the
//! number of rows to skip there in its lower half.

use kanjo_api::feed::{FeedRow, PAGE_ROWS_MAX, RESPONSE_BYTES_TARGET, RowContent, RowPage};
use kanjo_ledger::Ledger;
use kanjo_ledger::state::table::{Row, Slot};
use kanjo_types::codec;
use kanjo_types::record::{CoreTable, PARTITIONS, Record, Table};
use parking_lot::{RwLock, RwLockReadGuard};
use std::time::{Duration, Instant};

/// The time after which a page lets execution have the ledger's lock. Each row that is not cached
/// is a read from disk.
const LOCK_TIME_MAX: Duration = Duration::from_millis(2);

/// Returns the page at `cursor`. Its rows may be from different heights, and not final yet.
pub fn page(ledger: &RwLock<Ledger>, cursor: u64) -> RowPage {
    let (mut ledger, mut locked_at) = (ledger.read(), Instant::now());
    let partitions = Table::ALL
        .into_iter()
        .flat_map(|table| (0u16..).take(PARTITIONS).map(move |partition| (table, partition)));
    let (mut rows, mut bytes) = (Vec::new(), 0);
    let first = cursor >> u32::BITS;
    for (number, (table, partition)) in (0u64..).zip(partitions).skip_while(|(at, _)| *at < first) {
        let skipped = if number == first { cursor as u32 } else { 0 };
        for before in skipped..u32::MAX {
            if locked_at.elapsed() >= LOCK_TIME_MAX {
                RwLockReadGuard::bump(&mut ledger);
                locked_at = Instant::now();
            }
            // Slot 0 is the partition's lower bound, not a row.
            let Some(row) = row_at(&ledger, table, Slot { partition, slot: before + 1 }) else {
                break;
            };
            if rows.len() == PAGE_ROWS_MAX || bytes >= RESPONSE_BYTES_TARGET {
                let next = Some(number << u32::BITS | u64::from(before));
                return RowPage { chain: ledger.chain(), rows, next };
            }
            bytes += codec::length(&row);
            rows.push(row);
        }
    }
    RowPage { chain: ledger.chain(), rows, next: None }
}

fn row_at(ledger: &Ledger, table: Table, slot: Slot) -> Option<FeedRow> {
    Some(match table.as_core() {
        Some(CoreTable::Users) => {
            let row = ledger.users().at(slot)?;
            feed_row(table, row, row.version, RowContent::User(row.access.clone(), row.sponsor))
        }
        Some(CoreTable::Wallets) => {
            let row = ledger.wallets().at(slot)?;
            feed_row(table, row, row.version.into(), RowContent::Wallet(row.owner))
        }
        Some(CoreTable::WalletStates) => {
            let row = ledger.states().at(slot)?;
            let content = RowContent::WalletState(row.balance, row.extra.clone());
            feed_row(table, row, row.version, content)
        }
        Some(CoreTable::Tokens) => {
            let row = ledger.tokens().at(slot)?;
            let record = Record::Token(row.record.clone().into());
            feed_row(table, row, record.version(), RowContent::Record(record.into()))
        }
        None => {
            let row = ledger.auxiliary(table).at(slot)?;
            let content = RowContent::Record(row.record.clone().into());
            feed_row(table, row, row.record.version(), content)
        }
    })
}

fn feed_row<R: Row>(table: Table, row: &R, version: u64, content: RowContent) -> FeedRow {
    let (key, hash, at) = (R::row_key(&row.key()), row.hash(), row.location());
    FeedRow { table, key, version, hash, height: at.height, position: at.position, content }
}
