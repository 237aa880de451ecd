//! Views of payment requests, schedules and the owners of wallets.

use crate::persist::blocks::HistoryError;
use crate::query::transactions::TransactionReader;
use kanjo_api::accounts::{LabelView, UserSummary, WalletOwner};
use kanjo_api::history::VersionLink;
use kanjo_api::payments::{
    History as _, PaymentRequestView, ScheduleView, StoredTransaction, item_label, row_versions,
};
use kanjo_ledger::Ledger;
use kanjo_ledger::state::table::Row as _;
use kanjo_types::journal::Item;
use kanjo_types::label::LabelSubject;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{PaymentRequestRecord, ScheduleRecord};
use kanjo_types::stored::Location;
use kanjo_types::{Record, Table, WalletId};
use std::sync::Arc;

/// Returns a wallet with its owner, and the height of the newest row that this depends on. It reads
/// no block.
pub fn wallet_owner(ledger: &Ledger, wallet: WalletId) -> Option<(WalletOwner, u64)> {
    let row = ledger.wallets().get(&wallet)?;
    let user = ledger.users().get(&row.owner)?;
    let mut height = row.location().max(user.location()).height;
    let mut record = |table, key| {
        let row = ledger.auxiliary(table).get(&key)?;
        height = height.max(row.location().height);
        Some(&row.record)
    };
    let label = match record(Table::Labels, RowKey::label(LabelSubject::User(user.id))) {
        Some(Record::Label(label)) => Some(LabelView::from(label.as_ref())),
        _ => None,
    };
    let closure = record(Table::Closures, RowKey::wallet(wallet));
    let closed = matches!(closure, Some(Record::Closure(it)) if it.closed);
    record(Table::WalletBanks, RowKey::wallet(wallet));
    let access = user.access.clone();
    let owner =
        UserSummary { id: user.id, sponsor: user.sponsor, label, access, version: user.version };
    Some((WalletOwner { wallet, owner, closed, banks: ledger.banks_of(wallet) }, height))
}

impl TransactionReader<'_> {
    /// Describes a version of a request without its payment. `writer` wrote that version, and is
    /// `None` if its block is not available.
    pub fn request_view(
        &mut self,
        request: &PaymentRequestRecord,
        writer: Option<&StoredTransaction>,
    ) -> Result<Option<PaymentRequestView>, HistoryError> {
        let label =
            writer.map(|it| item_label(self, &it.entry, &it.body, Item::Request(request.id)));
        let label = label.transpose()?.and_then(|it| it.label).map(Arc::unwrap_or_clone);
        let ledger = self.reader.ledger.read();
        Ok(ledger.tokens().get(&request.token).map(|token| PaymentRequestView {
            id: request.id,
            status: request.status,
            token: request.token,
            symbol: token.record.symbol.clone(),
            decimals: token.record.decimals,
            to: request.to,
            amount: request.amount,
            reference: request.reference.clone(),
            created_ms: request.created_ms,
            expires_ms: request.expires_ms,
            label,
            payment: None,
        }))
    }

    /// Describes the version of a schedule that was written at `at`.
    pub fn schedule_view(
        &mut self,
        schedule: Box<ScheduleRecord>,
        at: Location,
    ) -> Result<ScheduleView, HistoryError> {
        let id = schedule.id;
        let record = Record::Schedule(schedule);
        let oldest = if record.version() > 1 { self.oldest_version(id, at)? } else { at };
        let oldest = VersionLink::new(Table::Schedules, RowKey::item(id.0), oldest);
        let first = row_versions(self, oldest)?.into_iter().next();
        let Some(first) = first.filter(|it| it.record.version() <= 1).map(|it| it.transaction)
        else {
            return Ok(ScheduleView { record, transaction_id: None, label: None });
        };
        let label = item_label(self, &first.entry, &first.body, Item::Schedule(id))?.label;
        let label = label.map(Arc::unwrap_or_clone);
        Ok(ScheduleView { record, transaction_id: Some(first.entry.record.id), label })
    }
}
