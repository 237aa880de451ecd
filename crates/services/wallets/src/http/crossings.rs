//! Payments between ledgers, which the manager shows as one movement: with the id and the label of
//! its debit, and with what the payee's ledger knows of its refunds and reversals.

use crate::idempotency::Receipt;
use crate::manager::Manager;
use crate::problem::{self, Result};
use axum::http::StatusCode;
use kanjo_api::journal::{JournalEntry, PaymentLabel};
use kanjo_api::payments::{KindFacts, MovementView, PaymentStatus, PaymentStepKind, Returns};
use kanjo_types::journal::PostingKind;
use kanjo_types::money::AdminAction;
use kanjo_types::record::RowKey;
use kanjo_types::{ActionId, ClaimId, ClientId, PaymentId, Record, ResultCode, Table};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest that a response waits for the payee's ledger before it says `pending`.
const ANSWER_WAIT: Duration = Duration::from_secs(5);

/// Returns the id of a credit's debit, if a movement is one that has come from another ledger.
pub(super) fn origin_of(view: &MovementView) -> Option<PaymentId> {
    view.payer_ledger.and(view.other_id)
}

/// Returns whether a response must tell what has become of a movement. A reversal always arrives.
fn is_awaited(view: &MovementView) -> bool {
    view.status == PaymentStatus::Pending
        && !matches!(view.posting_kind, PostingKind::Reversal | PostingKind::Claim)
}

fn mark_credited(view: &mut MovementView) {
    view.status = Returns::default().status(view.posting_kind, view.amount);
}

fn over(own: Option<PaymentLabel>, inherited: Option<PaymentLabel>) -> Option<PaymentLabel> {
    match (own, inherited) {
        (Some(own), Some(inherited)) => Some(own.over(inherited)),
        (own, inherited) => own.or(inherited),
    }
}

/// Gives a credit all that only its debit knows.
fn adopt(credit: &mut MovementView, debit: MovementView) {
    let is_payment = |kind| matches!(kind, PaymentStepKind::Paid | PaymentStepKind::Captured);
    let paid = debit.timeline.iter().position(|it| is_payment(it.kind)).map_or(0, |it| it + 1);
    credit.timeline.retain(|it| !is_payment(it.kind));
    credit.timeline.splice(..0, debit.timeline.into_iter().take(paid));
    (credit.author, credit.fee, credit.is_complete) =
        (debit.author, debit.fee, credit.is_complete && debit.is_complete);
    (credit.height, credit.time_ms) = (debit.height, debit.time_ms);
    credit.label = over(debit.label, credit.label.take());
    credit.item = credit.item.take().or(debit.item);
}

impl Manager {
    /// Returns the debits with these ids, each of which is on the ledger behind its client.
    fn debits(
        &self,
        origins: &[(ClientId, PaymentId)],
    ) -> Result<BTreeMap<PaymentId, MovementView>> {
        let mut debits = BTreeMap::new();
        for client in BTreeSet::from_iter(origins.iter().map(|it| it.0)) {
            let Some(ledger) = self.ledger_behind(client) else { continue };
            let ids = Vec::from_iter(origins.iter().filter(|it| it.0 == client).map(|it| it.1));
            let found = self.on(ledger.index).node()?.debits(&ids).map_err(problem::of_query)?;
            debits.extend(found.into_iter().map(|it| (it.id, it)));
        }
        Ok(debits)
    }

    /// Completes those of this ledger's movements that have crossed.
    pub(super) fn complete<'v>(
        &self,
        views: impl IntoIterator<Item = &'v mut MovementView>,
    ) -> Result<()> {
        self.complete_from(views, |_| true)
    }

    /// Does the same for a list, which a ledger that has stopped must not hold up. The payments
    /// from there say that they are incomplete.
    pub(super) fn complete_list(&self, views: &mut [MovementView]) -> Result<()> {
        self.complete_from(views, |client| self.is_running(client))
    }

    fn is_running(&self, client: ClientId) -> bool {
        self.ledger_behind(client).is_none_or(|it| !it.watch.sight().is_down())
    }

    fn complete_from<'v>(
        &self,
        views: impl IntoIterator<Item = &'v mut MovementView>,
        is_asked: impl Fn(ClientId) -> bool,
    ) -> Result<()> {
        let crossed = views.into_iter().filter(|it| it.payer_ledger.or(it.payee_ledger).is_some());
        let crossed: Vec<_> = crossed.collect();
        let origins = crossed.iter().filter_map(|it| it.payer_ledger.zip(it.other_id));
        let debits = self.debits(&Vec::from_iter(origins.filter(|it| is_asked(it.0))))?;
        for view in crossed {
            if let Some(origin) = origin_of(view) {
                view.id = origin;
                match debits.get(&origin) {
                    Some(debit) => adopt(view, debit.clone()),
                    None => view.is_complete = false,
                }
            }
            self.inherit(view)?;
            // Neither node knows the owners of both wallets.
            view.kind = self.kind_of(KindFacts {
                rule: view.posting_kind,
                payer: view.from,
                payee: view.to,
                reference: &view.reference,
                has_item: view.item.is_some(),
            })?;
        }
        Ok(())
    }

    /// Gives a movement the label of its item, where that is on another ledger than its debit.
    fn inherit(&self, view: &mut MovementView) -> Result<()> {
        let Some(item) = view.item.clone() else { return Ok(()) };
        if let Ok(id) = item.parse() {
            // A refund that has left names the credit that it refunds.
            let original = view.payee_ledger.map_or(Ok(None), |_| self.movement(id))?;
            if let Some(original) = original {
                (view.item, view.label) =
                    (Some(original.id.to_string()), over(view.label.take(), original.label));
            }
        } else if let (PostingKind::Payment, Ok(id)) = (view.posting_kind, item.parse()) {
            let ledger = view.payee_ledger.map_or(Some(&*self.ledger), |it| self.ledger_behind(it));
            let find = |index| problem::optional(self.on(index).node()?.payment_request(id));
            if let Some(request) = ledger.map_or(Ok(None), |it| find(it.index))? {
                (view.reference, view.label) =
                    (request.reference, over(view.label.take(), request.label));
            }
        } else if matches!(view.posting_kind, PostingKind::Reversal | PostingKind::Claim) {
            let ledger = view.payer_ledger.map_or(Some(&*self.ledger), |it| self.ledger_behind(it));
            let original = ledger.map_or(Ok(None), |it| self.on(it.index).reversed_by(&item))?;
            view.label = over(view.label.take(), original.and_then(|it| it.label));
        }
        Ok(())
    }

    /// Returns the payment that an action or a claim of this ledger takes back, if that is one.
    fn reversed_by(&self, item: &str) -> Result<Option<MovementView>> {
        let action = item.parse().map(|it: ActionId| (Table::Actions, it.0));
        let row = action.or_else(|_| item.parse().map(|it: ClaimId| (Table::Claims, it.0)));
        let Ok((table, id)) = row else { return Ok(None) };
        let payment = match problem::optional(self.node()?.record(table, RowKey::item(id)))?
            .map(|it| it.record)
        {
            Some(Record::Action(ref it))
                if let AdminAction::Reverse { payments, .. } = &it.action
                    && let [only] = payments.as_slice() =>
            {
                Some(only.payment)
            }
            Some(Record::Claim(claim)) => claim.payment,
            _ => None,
        };
        payment.map_or(Ok(None), |id| self.movement(id))
    }

    /// Returns the movement that has this id on this ledger, as the manager shows it.
    pub(super) fn movement(&self, id: PaymentId) -> Result<Option<MovementView>> {
        let mut view = problem::optional(self.node()?.movement(id))?;
        self.complete(&mut view)?;
        Ok(view)
    }

    /// Completes the entries of a statement that have crossed. Those of a ledger that does not
    /// answer say that their labels are unavailable.
    pub(super) fn complete_entries(&self, entries: &mut [JournalEntry]) -> Result<()> {
        let origins = Vec::from_iter(entries.iter().filter_map(|it| it.origin));
        let mut debits = BTreeMap::new();
        for index in self.indexes().skip(1).filter(|_| !origins.is_empty()) {
            let found = self.on(index).node().ok().and_then(|node| node.debits(&origins).ok());
            debits.extend(found.into_iter().flatten().map(|it| (it.id, it)));
        }
        for entry in entries {
            let id = PaymentId { transaction: entry.transaction_id, posting: entry.posting };
            if matches!(
                entry.kind,
                PostingKind::Reversal | PostingKind::Claim | PostingKind::Return
            ) && self.has_several_ledgers()
                && entry.label.is_none()
            {
                let returned = entry.item.as_ref().filter(|_| entry.kind == PostingKind::Return);
                let returned = returned.and_then(|it| it.parse().ok());
                match self.movement(returned.unwrap_or(id)) {
                    Ok(found) => entry.label = found.and_then(|it| it.label),
                    Err(_) => entry.label_unavailable = true,
                }
            }
            if let Some(origin) = entry.origin {
                let debit = debits.remove(&origin);
                entry.label_unavailable |= debit.is_none();
                let (item, label) = debit.map_or((None, None), |it| (it.item, it.label));
                entry.item = entry.refunded_payment.map(|it| it.to_string()).or(item);
                entry.payment_id = entry.payment_id.and(Some(origin));
                entry.label = over(label, entry.label.take());
            } else if entry.kind == PostingKind::Refund && self.has_several_ledgers() {
                match self.movement(id).ok().flatten() {
                    Some(refund) => (entry.item, entry.label) = (refund.item, refund.label),
                    None => entry.label_unavailable = true,
                }
            }
        }
        Ok(())
    }

    /// Settles on the ledger of a payment's payee, and returns the id that the payment has there.
    pub(super) fn credit_of(&self, id: PaymentId, field: &str) -> Result<PaymentId> {
        let find = |it: &Self| {
            Ok(problem::optional(it.node()?.movement(id))?.map(|view| (it.ledger.index, view)))
        };
        let Some((index, debit)) = self.anywhere(find)? else { return Ok(id) };
        let payer = self.on(index);
        let Some(ledger) = debit.payee_ledger.and_then(|it| payer.ledger_behind(it)) else {
            return self.settle_on(index, field).map(|()| id);
        };
        self.settle_on(ledger.index, field)?;
        let credit = self.node()?.credits(&[id]).map_err(problem::of_query)?.pop();
        credit.map(|it| it.id).ok_or_else(|| {
            let detail = "This payment has not been credited: its status is pending or returned.";
            problem::invalid(ResultCode::NotRefundable.code(), detail, field)
        })
    }

    /// Waits for the ledgers to which a transaction has paid. `returns` is what the watch showed
    /// before it was submitted: if that has not changed, nothing has come back, and no node need be
    /// asked.
    pub(super) async fn await_credits(&self, receipt: &mut Receipt, returns: Option<u64>) {
        let mut awaited =
            Vec::from_iter(receipt.movements.iter_mut().flatten().filter(|it| is_awaited(it)));
        let payees = Vec::from_iter(awaited.iter().filter_map(|it| it.payee_ledger));
        if payees.is_empty() || !payees.iter().all(|it| self.is_running(*it)) {
            return;
        }
        let now = self.ledger.watch.answers(receipt.at.height, &payees, ANSWER_WAIT).await;
        if now.is_some() && now == returns {
            awaited.iter_mut().for_each(|it| mark_credited(it));
        }
    }

    /// Returns a receipt whose movements say what has become of them, and the status of its
    /// response unless all are credited. Fails if all have come back.
    pub(super) fn delivered(&self, receipt: &Receipt) -> Result<(Receipt, Option<StatusCode>)> {
        let mut movements =
            receipt.movements.clone().map_or_else(|| self.movements_at(receipt.at), Ok)?;
        let ids = Vec::from_iter(movements.iter().filter(|it| is_awaited(it)).map(|it| it.id));
        let debits = if ids.is_empty() {
            Vec::new()
        } else {
            self.node()?.debits(&ids).map_err(problem::of_query)?
        };
        for MovementView { id, status, return_reason, .. } in debits {
            let Some(view) = movements.iter_mut().find(|it| it.id == id) else { continue };
            match status {
                PaymentStatus::Pending => {}
                PaymentStatus::Returned => {
                    (view.status, view.return_reason) = (status, return_reason)
                }
                _ => mark_credited(view),
            }
        }
        let is_returned = |it: &MovementView| it.status == PaymentStatus::Returned;
        let status = match movements.first().and_then(|it| it.return_reason) {
            Some(reason) if movements.iter().all(is_returned) => {
                return Err(problem::returned(receipt.id, reason));
            }
            _ if movements.iter().any(is_awaited) => Some(StatusCode::ACCEPTED),
            _ => movements.iter().any(is_returned).then_some(StatusCode::MULTI_STATUS),
        };
        Ok((Receipt { movements: Some(movements), ..receipt.clone() }, status))
    }
}
