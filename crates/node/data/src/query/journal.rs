//! The journal entries of a transaction, as far as a client may read them.

use crate::persist::blocks::HistoryError;
use crate::query::reader::Reader;
use crate::query::rows::LedgerRows;
use crate::query::transactions::TransactionReader;
use jiff::tz::TimeZone;
use kanjo_api::journal::{JournalEntry, PaymentLabel, TokenUnit};
use kanjo_api::payments::{PostingLabels, posting_labels};
use kanjo_auth::policy::Viewer;
use kanjo_ledger::Ledger;
use kanjo_types::books::BooksRecord;
use kanjo_types::journal::{JournalLine, all_postings, entry_lines};
use kanjo_types::record::{AuxiliaryRecord as _, RowKey, Table};
use kanjo_types::stored::Entry;
use kanjo_types::{TokenId, TransactionBody, codec};
use std::collections::BTreeMap;

/// Bytes of metadata in one list of entries. Every entry of an operation repeats its label, so
/// without a limit a small transaction could make a huge response.
const METADATA_BYTES_MAX: usize = 8 << 20;

/// Returns the symbol and decimals of a token, and parses the time zone of its books.
pub fn token_unit(ledger: &Ledger, id: TokenId) -> Option<TokenUnit> {
    let record = &ledger.tokens().get(&id)?.record;
    let books = ledger.auxiliary(Table::Books).get(&RowKey::token(id));
    let books_zone =
        books.and_then(|row| BooksRecord::from_record(&row.record)).map(BooksRecord::zone);
    Some(TokenUnit { id, symbol: record.symbol.clone(), decimals: record.decimals, books_zone })
}

/// Adds labels to entries, with their metadata until [`METADATA_BYTES_MAX`] is reached.
#[derive(Default)]
pub struct Labeller {
    metadata_bytes: usize,
}

impl Labeller {
    /// Adds the label of its posting to a journal entry.
    pub fn label(&mut self, entry: JournalEntry, labels: &PostingLabels) -> JournalEntry {
        let Some(found) = labels.get(&entry.posting) else { return entry };
        let mut label: Option<PaymentLabel> = found.label.as_deref().cloned();
        if let Some(label) = &mut label {
            self.metadata_bytes += codec::length(&label.metadata);
            if self.metadata_bytes > METADATA_BYTES_MAX {
                label.metadata.clear();
            }
        }
        JournalEntry { label, label_unavailable: found.is_unavailable, ..entry }
    }
}

/// Returns the entries of a transaction that `viewer` may read, with their own and inherited
/// labels. Takes the ledger's read lock, and may read earlier blocks.
pub fn entries(
    reader: &Reader,
    viewer: Viewer<'_>,
    entry: &Entry,
    body: &TransactionBody,
) -> Result<Vec<JournalEntry>, HistoryError> {
    let entries = unlabelled_entries(reader, viewer, entry)?;
    let mut wanted: Vec<u32> = entries.iter().map(|it| it.posting).collect();
    wanted.dedup();
    let postings = all_postings(&body.operations, &entry.stored_postings);
    let mut history = TransactionReader::new(reader, viewer);
    let labels = posting_labels(&mut history, entry, body, &postings, &wanted)?;
    let mut labeller = Labeller::default();
    Ok(entries.into_iter().map(|entry| labeller.label(entry, &labels)).collect())
}

/// Returns the entries of a transaction that `viewer` may read: those of its wallets and of its
/// tokens. Takes the ledger's read lock.
pub fn unlabelled_entries(
    reader: &Reader,
    viewer: Viewer<'_>,
    entry: &Entry,
) -> Result<Vec<JournalEntry>, HistoryError> {
    let damaged = || HistoryError::NoSuchVersion { height: entry.record.height };
    let mut lines = entry_lines(entry).map_err(|_| damaged())?;
    let mut units = BTreeMap::new();
    {
        let ledger = reader.ledger.read();
        let rows = LedgerRows(&ledger);
        lines.retain(|line| match line.account().wallet() {
            Some(wallet) => viewer.may_read_state(&rows, wallet, line.posting.token),
            None => viewer.may_read_token(&rows, line.posting.token),
        });
        for token in lines.iter().map(|line| line.posting.token) {
            units.entry(token).or_insert_with(|| token_unit(&ledger, token));
        }
    }
    let convert = |line: JournalLine| {
        let unit = units.get(&line.posting.token).and_then(Option::as_ref).ok_or_else(damaged)?;
        Ok(JournalEntry::new(line, unit, &TimeZone::UTC))
    };
    lines.into_iter().map(convert).collect()
}
