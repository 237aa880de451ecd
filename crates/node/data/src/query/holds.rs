//! Views of holds, with their status and timeline. Like those of [movements](super::payments), they
//! are drafts until their rows are final.

use crate::persist::blocks::HistoryError;
use crate::query::payments::MovementDraft;
use crate::query::rows::LedgerRows;
use crate::query::transactions::TransactionReader;
use kanjo_api::history::VersionLink;
use kanjo_api::payments::{
    Delivery, HoldView, Movement, MovementView, PaymentStatus, PaymentStep, PaymentStepKind,
    Returns, RowVersion, StoredTransaction, item_label, row_versions,
};
use kanjo_types::journal::{Item, PostingKind};
use kanjo_types::record::auxiliary::{PendingRecord, PendingStatus};
use kanjo_types::record::{RowKey, TokenRecord};
use kanjo_types::stored::Location;
use kanjo_types::{Amount, PendingId, Record, Table};
use std::sync::Arc;

/// A hold whose timeline lacks the refunds and reversals of its captures.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct HoldDraft {
    pub view: HoldView,
    pub captures: Vec<MovementDraft>,
}

fn is_whole(versions: &[RowVersion]) -> bool {
    versions.first().is_some_and(|oldest| oldest.record.version() <= 1)
}

fn sum(amounts: impl Iterator<Item = Amount>) -> Amount {
    Amount(amounts.fold(0, |sum: u128, amount| sum.saturating_add(amount.0)))
}

/// Returns the postings with which a transaction captured a hold. A payment between banks has two.
fn captures(transaction: &StoredTransaction, id: PendingId) -> impl Iterator<Item = Movement<'_>> {
    transaction.payments().filter(move |it| it.posting.item == Some(Item::Pending(id)))
}

/// Returns the steps that these versions of a hold made.
fn hold_steps(versions: &[RowVersion]) -> Vec<PaymentStep> {
    let (mut steps, mut previous) = (Vec::new(), None::<&PendingRecord>);
    for RowVersion { record, transaction } in versions {
        let Record::Pending(hold) = record else { continue };
        // Without its predecessor, a version shows only its captures and its end.
        let unknown = if record.version() <= 1 { Amount::ZERO } else { hold.amount };
        let (before, expires_ms) =
            previous.map_or((unknown, hold.expires_ms), |it| (it.amount, it.expires_ms));
        let paid = captures(transaction, hold.id).filter(|it| it.posting.token == hold.token);
        let paid = sum(paid.map(|it| it.posting.amount)).0;
        let uncaptured = hold.amount.0 - hold.captured.0;
        let end = match hold.status {
            PendingStatus::Expired => PaymentStepKind::Expired,
            _ => PaymentStepKind::Released,
        };
        let all = [
            (PaymentStepKind::Held, hold.amount.0.saturating_sub(before.0)),
            (PaymentStepKind::Extended, if hold.expires_ms > expires_ms { uncaptured } else { 0 }),
            (PaymentStepKind::Captured, paid),
            (end, before.0.saturating_sub(hold.amount.0) + uncaptured - hold.remaining().0),
        ];
        let made = all.into_iter().filter(|(_, amount)| *amount > 0);
        steps.extend(made.map(|(kind, amount)| transaction.step(kind, Amount(amount))));
        previous = Some(hold);
    }
    steps
}

impl TransactionReader<'_> {
    fn may_read(&self, record: &Record) -> bool {
        self.viewer.may_read(&LedgerRows(&self.reader.ledger.read()), record)
    }

    /// Returns the steps by which a hold set money aside before its capture at `at`, and whether
    /// these are all.
    pub(super) fn held_steps(
        &mut self,
        id: PendingId,
        at: Location,
    ) -> Result<(Vec<PaymentStep>, bool), HistoryError> {
        let hold = VersionLink::new(Table::PendingPayments, RowKey::item(id.0), at);
        let mut versions = row_versions(self, hold)?;
        let is_complete = is_whole(&versions);
        versions.retain(|it| self.may_read(&it.record));
        let mut steps = hold_steps(&versions);
        steps.retain(|it| it.kind == PaymentStepKind::Held);
        Ok((steps, is_complete))
    }

    /// Returns the draft of the hold whose newest version is at `at`, if the client may read it.
    pub fn hold_draft(
        &mut self,
        key: RowKey,
        at: Location,
    ) -> Result<Option<HoldDraft>, HistoryError> {
        let link = VersionLink::new(Table::PendingPayments, key, at);
        let versions = row_versions(self, link)?;
        let newest = match versions.last() {
            Some(newest) => newest.record.clone(),
            None => self.reader.cursor().version(link)?.view.record,
        };
        let (true, Record::Pending(hold)) = (self.may_read(&newest), newest) else {
            return Ok(None);
        };
        let mut drafts = Vec::new();
        let reads_payee =
            self.viewer.may_read_wallet(&LedgerRows(&self.reader.ledger.read()), hold.to);
        for RowVersion { transaction, .. } in &versions {
            // Of two legs, the client gets the payee's if it reads the payee, who can refund it.
            let is_shown =
                |it: &Movement<'_>| it.other_leg().is_none() || it.is_payers_leg() != reads_payee;
            for capture in captures(transaction, hold.id).filter(is_shown) {
                drafts.extend(self.draft(transaction, capture)?);
            }
        }
        let ledger = self.reader.ledger.read();
        let token = ledger.tokens().get(&hold.token);
        let token = token.ok_or(HistoryError::NoSuchVersion { height: at.height })?;
        let is_disputed = ledger.is_disputed(&hold);
        let mut view = HoldView { is_disputed, ..hold_view(*hold, &token.record, &drafts) };
        drop(ledger);
        view.timeline = hold_steps(&versions);
        if let Some(first) =
            versions.first().filter(|_| is_whole(&versions)).map(|it| &it.transaction)
        {
            let label = item_label(self, &first.entry, &first.body, Item::Pending(view.id))?.label;
            view.label = label.map(Arc::unwrap_or_clone);
            (view.transaction_id, view.is_complete) = (Some(first.entry.record.id), true);
        }
        Ok(Some(HoldDraft { view, captures: drafts }))
    }

    /// Completes the timeline of a draft whose rows are final.
    pub fn hold_view(&mut self, draft: HoldDraft) -> Result<HoldView, HistoryError> {
        let HoldDraft { mut view, captures } = draft;
        for capture in captures {
            let (steps, is_complete) = capture.row.steps(self)?;
            view.timeline.extend(steps);
            view.is_complete &= is_complete;
        }
        view.timeline.sort_by_key(|it| (it.height, it.position));
        Ok(view)
    }
}

/// Describes a hold without what only its first transaction and its versions say.
fn hold_view(hold: PendingRecord, token: &TokenRecord, captures: &[MovementDraft]) -> HoldView {
    let total = |part: fn(&MovementView) -> Amount| sum(captures.iter().map(|it| part(&it.view)));
    let delivery = |it: &MovementDraft| match it.view.status {
        PaymentStatus::Pending => Delivery::Pending,
        PaymentStatus::Returned => Delivery::Returned,
        _ => Delivery::Credited,
    };
    let returns = Returns {
        delivery: captures.iter().map(delivery).max().unwrap_or_default(),
        refunded: total(|it| it.refunded),
        reversed: total(|it| it.reversed),
        unrecovered: total(|it| it.unrecovered),
    };
    let captured = hold.captured;
    let status = match hold.status {
        PendingStatus::Open => PaymentStatus::Held,
        PendingStatus::Voided if captured.0 == 0 => PaymentStatus::Released,
        PendingStatus::Expired if captured.0 == 0 => PaymentStatus::Expired,
        _ => returns.status(PostingKind::Capture, captured),
    };
    HoldView {
        id: hold.id,
        status,
        transaction_id: None,
        token: token.id,
        symbol: token.symbol.clone(),
        decimals: token.decimals,
        from: hold.from,
        to: hold.to,
        agent: hold.agent,
        is_linked: hold.is_linked(),
        is_disputed: false,
        amount: hold.amount,
        remaining: hold.remaining(),
        taken: hold.taken,
        tolerance: hold.tolerance,
        captured,
        refunded: returns.refunded,
        reversed: returns.reversed,
        created_ms: hold.created_ms,
        expires_ms: hold.expires_ms,
        reference: hold.reference,
        label: None,
        payments: captures.iter().map(|it| it.view.id).collect(),
        timeline: Vec::new(),
        is_complete: false,
    }
}
