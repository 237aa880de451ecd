//! The objects that an event carries on request, for a client that reads the whole ledger.

use crate::persist::blocks::HistoryError;
use crate::persist::index_keys::find_retired;
use crate::query::facts::Fact;
use crate::query::items::wallet_owner;
use crate::query::rows::newest_location;
use crate::query::transactions::TransactionReader;
use kanjo_api::accounts::WalletOwner;
use kanjo_api::events::{Event, EventObjects, EventType};
use kanjo_api::payments::{Accounts as _, History as _, HoldView, MovementView, StoredTransaction};
use kanjo_types::record::RowKey;
use kanjo_types::stored::Location;
use kanjo_types::{PaymentId, PendingId, Record, Table, WalletId};
use std::sync::Arc;

impl TransactionReader<'_> {
    /// Returns the objects of a fact of `transaction`, which the reader must be
    /// [after](Self::after).
    pub(super) fn objects(
        &mut self,
        transaction: &Arc<StoredTransaction>,
        fact: &Fact<'_>,
    ) -> Result<EventObjects, HistoryError> {
        let event = &fact.event;
        let made = fact.movement.map_or(Ok(None), |it| self.past_view(transaction, it))?;
        let payment = event.payment.as_ref().and_then(|it| it.id);
        let payment = payment.map_or(Ok(None), |id| self.past_payment(transaction, id))?;
        let mut objects = match event.kind {
            EventType::PaymentRefunded | EventType::RefundDeclined => {
                EventObjects { payment, refund: made, ..EventObjects::default() }
            }
            _ => EventObjects { payment: payment.or(made), ..EventObjects::default() },
        };
        match (fact.row, &event.hold_change) {
            (Some(Record::Pending(hold)), _) => {
                objects.hold = self.hold_at(hold.id, transaction.at())?;
            }
            (Some(Record::PaymentRequest(request)), _) => {
                let view = self.request_view(request, Some(transaction))?;
                objects.payment_request = view.map(Box::new);
            }
            (Some(Record::Schedule(schedule)), _) => {
                let view = self.schedule_view(schedule.clone(), transaction.at())?;
                objects.schedule = Some(Box::new(view));
            }
            (_, Some(change)) => {
                let mut present = TransactionReader::new(self.reader, self.viewer);
                let at = present.newest_hold(change.hold)?;
                objects.hold = at.map_or(Ok(None), |at| present.hold_at(change.hold, at))?;
            }
            (_, None) => objects.account = self.account(event)?,
        }
        Ok(objects)
    }

    fn past_payment(
        &mut self,
        transaction: &Arc<StoredTransaction>,
        id: PaymentId,
    ) -> Result<Option<MovementView>, HistoryError> {
        let record = &transaction.entry.record;
        let at = match id.transaction == record.id {
            true => Some(transaction.at()),
            false => self.locate(id.transaction, record.height)?,
        };
        let paying = at.map_or(Ok(None), |at| self.transaction(at))?;
        paying.map_or(Ok(None), |it| self.past_view(&it, id.posting))
    }

    /// Returns the location of a hold's newest version, even if its row has been retired.
    pub(super) fn newest_hold(&self, id: PendingId) -> Result<Option<Location>, HistoryError> {
        let (table, key) = (Table::PendingPayments, RowKey::item(id.0));
        let current = newest_location(&self.reader.ledger.read(), table, key);
        let retired = || find_retired(&self.reader.store.index, table, key);
        current.map_or_else(retired, |at| Ok(Some(at))).map_err(|it| HistoryError::Index(it.into()))
    }

    fn hold_at(
        &mut self,
        id: PendingId,
        at: Location,
    ) -> Result<Option<Box<HoldView>>, HistoryError> {
        if self.transaction(at)?.is_none() {
            return Ok(None);
        }
        let draft = self.hold_draft(RowKey::item(id.0), at)?;
        draft.map(|it| self.hold_view(it).map(Box::new)).transpose()
    }

    /// Returns the wallet that an event is about, or the first one of its user.
    fn account(&self, event: &Event) -> Result<Option<Box<WalletOwner>>, HistoryError> {
        let first = event.user.map(|user| WalletId::derive(self.reader.chain(), user, 0));
        let wallet = event.wallet.as_ref().map(|it| it.id).or(first);
        match wallet.and_then(|it| wallet_owner(&self.reader.ledger.read(), it)) {
            Some((_, height)) if height > self.reader.tip().height => {
                Err(HistoryError::Behind(height))
            }
            found => Ok(found.map(|(owner, _)| Box::new(owner))),
        }
    }
}
