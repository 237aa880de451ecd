//! The old blocks that the books of tokens still need, and that pruning therefore keeps.
//!
//! Trial balances and interest are computed backwards from the present, so they need all blocks
//! since their first day. That of a closed period is in its close.

use crate::persist::blocks::HistoryError;
use crate::query::payment_list::first_height_from;
use crate::query::reader::Reader;
use crate::query::trial_balance::scan;
use kanjo_api::history::VersionLink;
use kanjo_ledger::state::table::Row as _;
use kanjo_types::books::BooksRecord;
use kanjo_types::journal::Side;
use kanjo_types::record::RowKey;
use kanjo_types::{Date, Record, Table, TokenId};
use std::collections::BTreeMap;

/// How much longer than the retention time books can keep a block: a financial year and its audit.
/// Abandoned books, or a stranger's, would otherwise fill the disk.
const EXTENSION_MAX_MS: u64 = 400 * 86_400_000;

fn visit(reader: &Reader, table: Table, mut visit: impl FnMut(&Record)) {
    scan(
        reader,
        |state| state.auxiliary(table),
        RowKey::MIN,
        |_, rows| {
            rows.iter().for_each(|row| visit(&row.record));
            true
        },
    );
}

/// Returns the time at which books were opened. Their default category has not changed since.
fn opened_ms(reader: &Reader, books: &BooksRecord) -> Option<u64> {
    let key = RowKey::category(books.token, &books.default_category);
    let at = reader.ledger.read().auxiliary(Table::Categories).get(&key)?.location();
    Some(reader.cursor().version(VersionLink::new(Table::Categories, key, at)).ok()?.view.time_ms)
}

/// Returns the time from which open periods, and the days since the last interest run, need the
/// blocks, or `None` if no token has books. Warns about each token that needs any from before
/// `before_ms`. It reads a row for every wallet that was paid interest.
pub fn needed_from_ms(reader: &Reader, before_ms: u64) -> Option<u64> {
    let mut last_runs = BTreeMap::<TokenId, [Option<Date>; 2]>::new();
    visit(reader, Table::Accruals, |record| {
        if let Record::Accrual(it) = record {
            let [credit, debit] = last_runs.entry(it.token).or_default();
            *credit = it.through(Side::Credit).max(*credit);
            *debit = it.through(Side::Debit).max(*debit);
        }
    });
    let mut all_books = Vec::new();
    visit(reader, Table::Books, |record| {
        if let Record::Books(books) = record {
            all_books.push(books.clone());
        }
    });
    let oldest_ms = before_ms.saturating_sub(EXTENSION_MAX_MS);
    let mut earliest_ms = None;
    for books in all_books {
        let (token, zone) = (books.token.0, books.zone());
        let open_ms = books.closed_through.map_or(0, |date| date.end_ms(&zone));
        let runs = last_runs.remove(&books.token).into_iter().flatten().flatten();
        // After so long, the token has stopped paying interest.
        let unpaid = runs.map(|date| date.end_ms(&zone)).filter(|it| *it > oldest_ms);
        let from_ms = unpaid.fold(open_ms, u64::min).max(opened_ms(reader, &books).unwrap_or(0));
        if from_ms < oldest_ms {
            tracing::warn!(token, "pruning blocks of an open period, which then has no reports");
        } else if from_ms < before_ms {
            tracing::warn!(token, "keeping old blocks until periods are closed and interest paid");
        }
        earliest_ms = Some(from_ms.max(oldest_ms).min(earliest_ms.unwrap_or(u64::MAX)));
    }
    earliest_ms
}

/// Returns the first block that [`needed_from_ms`] keeps. That is the last one before its time,
/// which shows that no later block is missing.
pub fn needed_from_height(reader: &Reader, before_ms: u64) -> Result<u64, HistoryError> {
    let Some(time_ms) = needed_from_ms(reader, before_ms) else { return Ok(u64::MAX) };
    Ok(first_height_from(reader, time_ms)?.0.saturating_sub(1))
}
