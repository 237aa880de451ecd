//! The journal entries of a transaction, as far as a client may read them.

use crate::persist::blocks::HistoryError;
use crate::query::rows::LedgerRows;
use jiff::tz::TimeZone;
use kanjo_api::journal::{JournalEntry, OperationLabel, TokenUnit};
use kanjo_auth::policy::Viewer;
use kanjo_ledger::Ledger;
use kanjo_types::journal::{JournalLine, entry_lines};
use kanjo_types::label::LabelTarget;
use kanjo_types::stored::Entry;
use kanjo_types::{TokenId, TransactionBody, codec};
use parking_lot::RwLock;
use std::collections::BTreeMap;

/// Bytes of metadata in one list of entries. Every entry of an operation repeats its label, so
/// without a limit a small transaction could make a huge response.
const METADATA_BYTES_MAX: usize = 8 << 20;

/// Labels by the index of the labelled operation.
pub(crate) type Labels = BTreeMap<u32, OperationLabel>;

/// Returns the symbol and decimals of a token.
pub(crate) fn token_unit(ledger: &Ledger, id: TokenId) -> Option<TokenUnit> {
    let record = &ledger.tokens().get(&id)?.record;
    Some(TokenUnit { id, symbol: record.symbol.clone(), decimals: record.decimals })
}

/// Returns the labels of a successful transaction's operations that `viewer` may read.
pub(crate) fn labels(
    ledger: &RwLock<Ledger>,
    viewer: Viewer<'_>,
    body: &TransactionBody,
) -> Labels {
    let label = |operation| {
        let (LabelTarget::Operation(index), label) = kanjo_types::Operation::as_label(operation)?
        else {
            return None;
        };
        let is_visible =
            viewer.may_read_operation(&LedgerRows(&ledger.read()), (body, true), operation);
        is_visible.then(|| (index, OperationLabel::new(body.author, label)))
    };
    body.operations.iter().filter_map(label).collect()
}

/// Adds labels to entries, with their metadata until [`METADATA_BYTES_MAX`] is reached.
#[derive(Default)]
pub(crate) struct Labeller {
    metadata_bytes: usize,
}

impl Labeller {
    pub(crate) fn label(&mut self, entry: JournalEntry, labels: &Labels) -> JournalEntry {
        let Some(mut label) = labels.get(&entry.operation).cloned() else { return entry };
        self.metadata_bytes += codec::length(&label.metadata);
        if self.metadata_bytes > METADATA_BYTES_MAX {
            label.metadata.clear();
        }
        JournalEntry { label: Some(label), ..entry }
    }
}

/// Returns the entries of a transaction that `viewer` may read: those of its wallets, or all if it
/// reads the ledger. Takes the ledger's read lock.
pub(crate) fn entries(
    ledger: &RwLock<Ledger>,
    viewer: Viewer<'_>,
    entry: &Entry,
    body: &TransactionBody,
) -> Result<Vec<JournalEntry>, HistoryError> {
    let damaged = || HistoryError::NoSuchVersion { height: entry.record.height };
    let mut lines = entry_lines(entry).map_err(|_| damaged())?;
    let mut units = BTreeMap::new();
    {
        let ledger = ledger.read();
        lines.retain(|line| match line.account().wallet() {
            Some(wallet) => viewer.may_read_wallet(&LedgerRows(&ledger), wallet),
            None => viewer.reads_ledger(),
        });
        for token in lines.iter().map(|line| line.posting.token) {
            units.entry(token).or_insert_with(|| token_unit(&ledger, token));
        }
    }
    let (labels, mut labeller) = (labels(ledger, viewer, body), Labeller::default());
    let convert = |line: JournalLine| {
        let unit = units.get(&line.posting.token).and_then(Option::as_ref).ok_or_else(damaged)?;
        Ok(labeller.label(JournalEntry::new(line, unit, &TimeZone::UTC), &labels))
    };
    lines.into_iter().map(convert).collect()
}
