//! Views of payments and holds, with their status and timeline.
//!
//! A view is built in two steps. Its *draft* has the status, which comes from the current rows.
//! Once those are final, their versions are read from the log for the timeline.

use crate::persist::blocks::HistoryError;
use crate::query::rows::LedgerRows;
use crate::query::transactions::TransactionReader;
use kanjo_api::history::VersionLink;
use kanjo_api::journal::PaymentView;
use kanjo_api::payments::{
    HoldView, PaymentStatus, PaymentStep, PaymentStepKind, PostingLabel, ReturnRow, Returns,
    RowVersion, StoredTransaction, posting_labels, row_versions,
};
use kanjo_ledger::state::table::Row as _;
use kanjo_types::journal::{Item, Posting, PostingKind};
use kanjo_types::record::auxiliary::{PendingRecord, PendingStatus};
use kanjo_types::record::{RowKey, TokenRecord};
use kanjo_types::stored::Location;
use kanjo_types::{Amount, PaymentId, PendingId, Record, Table, WalletId};
use std::sync::Arc;

/// A payment without its label and timeline.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct PaymentDraft {
    pub view: PaymentView,
    pub transaction: Arc<StoredTransaction>,
    pub row: ReturnRow,
    /// The wallets that the money left and entered. If there is only one, `view` has it twice.
    pub sides: [Option<WalletId>; 2],
}

/// A hold whose timeline lacks the refunds and reversals of its captures.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct HoldDraft {
    pub view: HoldView,
    pub captures: Vec<PaymentDraft>,
}

fn is_whole(versions: &[RowVersion]) -> bool {
    versions.first().is_some_and(|oldest| oldest.record.version() <= 1)
}

fn sum(amounts: impl Iterator<Item = Amount>) -> Amount {
    Amount(amounts.fold(0, |sum: u128, amount| sum.saturating_add(amount.0)))
}

/// Returns the postings with which a transaction captured a hold. A payment between banks has two.
fn captures(
    transaction: &StoredTransaction,
    id: PendingId,
) -> impl Iterator<Item = (u32, &Posting)> {
    transaction.payments().filter(move |(_, it)| it.item == Some(Item::Pending(id)))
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
        let paid = captures(transaction, hold.id).filter(|(_, it)| it.token == hold.token);
        let paid = sum(paid.map(|(_, it)| it.amount)).0;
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
    /// Returns whether the client signed for, made or received a posting of `transaction`, or
    /// reads its token.
    pub fn may_read_posting(&self, transaction: &StoredTransaction, posting: &Posting) -> bool {
        let (viewer, body) = (self.viewer, &transaction.body);
        let mut signers = std::iter::once(&body.author).chain(body.parties());
        let is_party = || {
            let ledger = self.reader.ledger.read();
            // Why a scheduled payment bounced is the payer's business.
            let mut parties =
                posting.states().take(if transaction.failure.is_some() { 1 } else { 2 });
            parties
                .any(|(wallet, token)| viewer.may_read_state(&LedgerRows(&ledger), wallet, token))
        };
        // Anyone may net queued payments, which gives no right to read them. Only its signers know
        // of a transaction that failed.
        (posting.kind != PostingKind::Netting && signers.any(|it| viewer.may_read_user(*it)))
            || (transaction.entry.result.is_ok() && is_party())
    }

    /// Returns whether a posting is one leg of a payment between banks, and the client gets the
    /// other one instead. If both are `wanted`, it gets the payee's only if it reads the payee.
    pub fn yields_to_other_leg(
        &self,
        transaction: &StoredTransaction,
        number: u32,
        leg: &Posting,
        is_wanted: impl FnOnce(&Posting) -> bool,
    ) -> bool {
        let Some((other, payee)) = transaction.other_leg(number).zip(leg.to.party()) else {
            return false;
        };
        let token = leg.to.other_token().unwrap_or(leg.token);
        let reads_payee =
            self.viewer.may_read_state(&LedgerRows(&self.reader.ledger.read()), payee, token);
        leg.to.wallet().is_some() != reads_payee
            && is_wanted(other)
            && self.may_read_posting(transaction, other)
    }

    fn may_read(&self, record: &Record) -> bool {
        self.viewer.may_read(&LedgerRows(&self.reader.ledger.read()), record)
    }

    /// Returns the draft of a posting between two wallets, unless its token does not exist or its
    /// payer did not ask for it.
    pub fn payment_draft(
        &self,
        transaction: &Arc<StoredTransaction>,
        number: u32,
        posting: &Posting,
    ) -> Option<PaymentDraft> {
        self.movement_draft(transaction, number, posting).filter(|it| !it.sides.contains(&None))
    }

    /// Works like [`Self::payment_draft`], also for a posting that has only one wallet.
    pub fn movement_draft(
        &self,
        transaction: &Arc<StoredTransaction>,
        number: u32,
        posting: &Posting,
    ) -> Option<PaymentDraft> {
        let sides @ [from, to] = [posting.from.party(), posting.to.party()];
        let (from, to) = (from.or(to)?, to.or(from)?);
        let record = &transaction.entry.record;
        let ledger = self.reader.ledger.read();
        let token = &ledger.tokens().get(&posting.token)?.record;
        if !transaction.is_genuine(ledger.wallets().get(&from).map(|it| it.owner)) {
            return None;
        }
        let id = PaymentId { transaction: record.id, posting: number };
        let row = ledger.auxiliary(Table::Refunds).get(&RowKey::refund(id));
        let returns = row.as_ref().map(|row| Returns::of(&row.record)).unwrap_or_default();
        let row = ReturnRow { payment: id, at: row.map(|row| row.location()) };
        let failure = transaction.failure;
        let is_refundable = failure.is_none() && posting.kind.is_payment();
        let view = PaymentView {
            id,
            status: failure
                .map_or(returns.status(posting.kind, posting.amount), |_| PaymentStatus::Failed),
            failure,
            transaction_id: record.id,
            height: record.height,
            time_ms: record.time_ms,
            operation: posting.operation,
            kind: posting.kind,
            token: token.id,
            symbol: token.symbol.clone(),
            decimals: token.decimals,
            from,
            to,
            payer_token: posting.from.other_token(),
            payee_token: posting.to.other_token(),
            value_date: posting.value_date,
            amount: posting.amount,
            fee: transaction.fee(number),
            refunded: returns.refunded,
            refundable: if is_refundable { returns.left_of(posting.amount) } else { Amount::ZERO },
            reversed: returns.reversed,
            unrecovered: returns.unrecovered,
            reference: posting.reference.clone(),
            item: posting.item.map(|item| item.to_string()),
            label: None,
            timeline: Vec::new(),
            is_complete: true,
            evidence: None,
        };
        Some(PaymentDraft { view, transaction: transaction.clone(), row, sides })
    }

    pub(crate) fn label(
        &mut self,
        it: &StoredTransaction,
        posting: u32,
    ) -> Result<PostingLabel, HistoryError> {
        let mut labels = posting_labels(self, &it.entry, &it.body, &it.postings, &[posting])?;
        Ok(labels.remove(&posting).unwrap_or_default())
    }

    /// Adds the label and the timeline to a draft whose rows are final.
    pub fn payment_view(&mut self, draft: PaymentDraft) -> Result<PaymentView, HistoryError> {
        let PaymentDraft { mut view, transaction, row, .. } = draft;
        let label = self.label(&transaction, view.id.posting)?;
        let (returned, is_complete) = row.steps(self)?;
        view.is_complete = is_complete && !label.is_unavailable;
        view.label = label.label.map(Arc::unwrap_or_clone);
        if let Some(Item::Pending(id)) =
            transaction.postings.get(view.id.posting as usize).and_then(|it| it.item)
        {
            let hold =
                VersionLink::new(Table::PendingPayments, RowKey::item(id.0), transaction.at());
            let mut versions = row_versions(self, hold)?;
            view.is_complete &= is_whole(&versions);
            versions.retain(|it| self.may_read(&it.record));
            view.timeline = hold_steps(&versions);
            view.timeline.retain(|it| it.kind == PaymentStepKind::Held);
        }
        let kind = match view.kind {
            _ if view.failure.is_some() => PaymentStepKind::Failed,
            PostingKind::Capture => PaymentStepKind::Captured,
            _ => PaymentStepKind::Paid,
        };
        view.timeline.push(transaction.step(kind, view.amount));
        view.timeline.extend(returned);
        Ok(view)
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
            let paid = captures(transaction, hold.id).filter(|(number, it)| {
                transaction.other_leg(*number).is_none() || it.to.wallet().is_some() == reads_payee
            });
            drafts.extend(
                paid.filter_map(|(number, it)| self.payment_draft(transaction, number, it)),
            );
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
            let mut numbered = (0..).zip(&first.postings);
            if let Some((number, _)) =
                numbered.find(|(_, it)| it.item == Some(Item::Pending(view.id)))
            {
                view.label = self.label(first, number)?.label.map(Arc::unwrap_or_clone);
            }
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
fn hold_view(hold: PendingRecord, token: &TokenRecord, captures: &[PaymentDraft]) -> HoldView {
    let total = |part: fn(&PaymentView) -> Amount| sum(captures.iter().map(|it| part(&it.view)));
    let returns = Returns {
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
