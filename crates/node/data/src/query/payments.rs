//! Views of movements, with their status and timeline.
//!
//! A view is built in two steps. Its *draft* has the status, which comes from the current rows.
//! Once those are final, their versions are read from the log for the timeline.

use crate::persist::blocks::HistoryError;
use crate::query::rows::LedgerRows;
use crate::query::transactions::TransactionReader;
use kanjo_api::history::VersionLink;
use kanjo_api::journal::PaymentView;
use kanjo_api::payments::{
    Delivery, Movement, MovementView, PaymentStatus, PaymentStepKind, ReturnRow, Returns,
    StoredTransaction,
};
use kanjo_ledger::state::table::Row as _;
use kanjo_types::journal::{Item, PostingKind};
use kanjo_types::record::RowKey;
use kanjo_types::stored::{Location, Row};
use kanjo_types::{PaymentId, Record, ResultCode, Table};
use std::sync::Arc;

/// A movement without its label and timeline.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct MovementDraft {
    pub view: MovementView,
    pub transaction: Arc<StoredTransaction>,
    pub row: ReturnRow,
}

/// Returns the version of a payment's row in `refunds` that a transaction wrote.
fn returns_in(transaction: &StoredTransaction, payment: PaymentId) -> Option<&Row> {
    let is_own = |row: &&Row| matches!(&row.record, Record::Refund(it) if it.payment == payment);
    transaction.entry.rows.iter().find(is_own)
}

impl TransactionReader<'_> {
    /// Returns whether the client signed for, made or received a movement, or reads its token.
    pub fn may_read_movement(&self, Movement { transaction, posting, .. }: Movement<'_>) -> bool {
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

    /// Returns whether a movement is one leg between banks, and the client gets the other one
    /// instead. If both are wanted, it gets the payee's only if it reads the payee.
    pub fn yields_to_other_leg(
        &self,
        leg: Movement<'_>,
        is_wanted: impl FnOnce(Movement<'_>) -> bool,
    ) -> bool {
        let Some((other, payee)) = leg.other_leg().zip(leg.payee()) else { return false };
        let token = leg.posting.to.other_token().unwrap_or(leg.posting.token);
        let reads_payee =
            self.viewer.may_read_state(&LedgerRows(&self.reader.ledger.read()), payee, token);
        leg.is_payers_leg() == reads_payee && is_wanted(other) && self.may_read_movement(other)
    }

    /// Returns what has gone back of a payment, and the location of the version that says so.
    fn returns(&mut self, id: PaymentId) -> Result<Option<(Returns, Location)>, HistoryError> {
        if let Some(until) = &self.until {
            // The evidence for a refund or reversal comes from an earlier block.
            if until.entry.record.id == id.transaction {
                return Ok(None);
            }
            if let Some(row) = returns_in(until, id) {
                return Ok(Some((Returns::of(&row.record), until.at())));
            }
        }
        let ledger = self.reader.ledger.read();
        let row = ledger.auxiliary(Table::Refunds).get(&RowKey::refund(id));
        let newest = row.map(|row| (Returns::of(&row.record), row.location()));
        drop(ledger);
        let Some(until) = self.until.as_ref().map(|it| it.at()) else { return Ok(newest) };
        let mut next = newest.map(|(_, at)| at);
        while let Some(at) = next {
            let transaction = self.read(at)?;
            let row = returns_in(&transaction, id);
            let row = row.ok_or(HistoryError::NoSuchVersion { height: at.height })?;
            if at <= until {
                return Ok(Some((Returns::of(&row.record), at)));
            }
            next = VersionLink::before(row).map(|link| link.at);
        }
        Ok(None)
    }

    /// Returns what is known of a movement of which nothing has gone back.
    fn unreturned(&self, movement: Movement<'_>) -> Returns {
        let Some(key) = movement.channel() else { return Returns::default() };
        // No transaction that reads it as it was then can know of its arrival.
        if self.until.is_some() {
            return Returns { delivery: Delivery::Pending, ..Returns::default() };
        }
        let ledger = self.reader.ledger.read();
        let channel = ledger.auxiliary(Table::Channels).get(&key).map(|row| &row.record);
        Returns::none(channel, movement.transaction.at().height)
    }

    /// Returns the draft of a movement of `transaction`, unless its token does not exist or it is
    /// not [genuine](Movement::is_genuine).
    pub fn draft(
        &mut self,
        transaction: &Arc<StoredTransaction>,
        movement: Movement<'_>,
    ) -> Result<Option<MovementDraft>, HistoryError> {
        let has_token = || self.reader.ledger.read().tokens().contains(&movement.posting.token);
        if transaction.failure.is_some() && !(has_token() && movement.is_genuine(self)) {
            return Ok(None);
        }
        let unreturned = self.unreturned(movement);
        let (returns, at) = self.returns(movement.id())?.unzip();
        let view = MovementView::new(movement, movement.kind(self)?, returns.unwrap_or(unreturned));
        let row = ReturnRow { payment: view.id, at };
        Ok(Some(MovementDraft { view, transaction: transaction.clone(), row }))
    }

    /// Adds the label and the timeline to a draft whose rows are final.
    pub fn movement_view(&mut self, draft: MovementDraft) -> Result<MovementView, HistoryError> {
        let MovementDraft { mut view, transaction, row } = draft;
        let movement = transaction.movement(view.id.posting);
        let movement = movement.ok_or(HistoryError::NoSuchVersion { height: view.height })?;
        let label = movement.label(self)?;
        let (returned, is_complete) = row.steps(self)?;
        view.is_complete = is_complete && !label.is_unavailable;
        view.label = label.label.map(Arc::unwrap_or_clone);
        if let Some(Item::Pending(id)) = movement.posting.item {
            let (steps, is_complete) = self.held_steps(id, transaction.at())?;
            view.timeline = steps;
            view.is_complete &= is_complete;
        }
        let kind = match view.posting_kind {
            _ if view.failure.is_some() => PaymentStepKind::Failed,
            PostingKind::Capture => PaymentStepKind::Captured,
            _ => PaymentStepKind::Paid,
        };
        view.timeline.push(transaction.step(kind, view.amount));
        view.timeline.extend(returned);
        if let Some(at) = row.at.filter(|_| view.status == PaymentStatus::Returned) {
            let returning = self.read(at)?;
            let reason = returning.return_of(view.id);
            let is_reason =
                |code: &ResultCode| reason.is_some_and(|it| it.reference == code.code());
            view.return_reason = ResultCode::ALL.iter().copied().find(is_reason);
        }
        Ok(view)
    }

    /// Works like [`Self::movement_view`], for a movement between two wallets.
    pub fn payment_view(
        &mut self,
        draft: MovementDraft,
    ) -> Result<Option<PaymentView>, HistoryError> {
        let view = self.movement_view(draft)?;
        let ledger = self.reader.ledger.read();
        Ok(ledger.tokens().get(&view.token).and_then(|token| view.into_payment(&token.record)))
    }

    /// Describes the movement with this number, for a reader [after](Self::after) a transaction.
    pub(super) fn past_view(
        &mut self,
        transaction: &Arc<StoredTransaction>,
        number: u32,
    ) -> Result<Option<MovementView>, HistoryError> {
        let movement = transaction.movement(number);
        let draft = movement.map_or(Ok(None), |it| self.draft(transaction, it))?;
        draft.map(|it| self.movement_view(it)).transpose()
    }

    /// Returns the movements that the transaction at `at` made, as it left them: without their
    /// fees, and each in its payee's token. The client must read the whole ledger.
    pub fn movements_made(mut self, at: Location) -> Result<Vec<MovementView>, HistoryError> {
        let transaction = self.read(at)?;
        let mut history = self.after(transaction.clone());
        let is_listed = |it: &Movement<'_>| {
            transaction.failure.is_none()
                && it.posting.kind != PostingKind::Fee
                && !it.is_payers_leg()
        };
        let views = transaction.movements().filter(is_listed);
        views.filter_map(|it| history.past_view(&transaction, it.number).transpose()).collect()
    }
}
