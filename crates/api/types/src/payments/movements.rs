//! Movements: payments, and all other money that enters or leaves a wallet.

use super::{HoldView, PaymentStatus, PaymentStep, PaymentStepKind, Returns};
use crate::events::EventHold;
use crate::journal::{PaymentLabel, PaymentView};
use crate::schema;
use kanjo_types::journal::PostingKind;
use kanjo_types::{Amount, PaymentId, ResultCode, TokenId, WalletId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Money that entered or left a wallet, or a failed attempt to move it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MovementView {
    /// Its transaction and the number of its posting.
    #[schema(value_type = schema::PaymentId)]
    pub id: PaymentId,
    /// The rule that moved the money.
    #[schema(value_type = schema::PostingKind)]
    pub kind: PostingKind,
    /// The present status.
    pub status: PaymentStatus,
    /// The reason if the status is `failed`.
    #[schema(value_type = Option<schema::ResultCode>)]
    pub failure: Option<ResultCode>,
    /// Height of the block.
    pub height: u64,
    /// Time of the block, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// The wallet that the money left; null if it came from no wallet, as in an issuance.
    #[schema(value_type = Option<schema::WalletId>)]
    pub from: Option<WalletId>,
    /// The wallet that it entered; null if it went to no wallet, as in a redemption.
    #[schema(value_type = Option<schema::WalletId>)]
    pub to: Option<WalletId>,
    /// The token of the payer's bank, if that is another one.
    #[schema(value_type = Option<schema::TokenId>)]
    pub payer_token: Option<TokenId>,
    /// The token of the payee's bank, if that is another one.
    #[schema(value_type = Option<schema::TokenId>)]
    pub payee_token: Option<TokenId>,
    /// The amount, without the fee.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// The fee that the payer paid on top, in its own token.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "fee_minor")]
    pub fee: Amount,
    /// The sum of its refunds so far.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "refunded_minor")]
    pub refunded: Amount,
    /// The sum of its reversals so far, without what was reinstated.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "reversed_minor")]
    pub reversed: Amount,
    /// The part of that sum which the payee did not have, and has not paid since.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "unrecovered_minor")]
    pub unrecovered: Amount,
    /// The reference, or empty.
    #[schema(examples("invoice 17"))]
    pub reference: String,
    /// The id of the hold, request, schedule, bundle, action or refunded payment behind it.
    pub item: Option<String>,
    /// Its own or inherited label, if it has one that the client may read.
    pub label: Option<PaymentLabel>,
    /// What has happened to it, oldest first.
    pub timeline: Vec<PaymentStep>,
    /// False if blocks that the node could not read may hold the label or further steps.
    pub is_complete: bool,
}

/// A page of movements.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MovementPage {
    /// The movements. A page can be short or empty although more follow.
    pub movements: Vec<MovementView>,
    /// Pass as `cursor`, with the same filters, to get the next page; null on the last page.
    pub next_cursor: Option<String>,
}

impl From<PaymentView> for MovementView {
    fn from(view: PaymentView) -> Self {
        Self {
            id: view.id,
            kind: view.kind,
            status: view.status,
            failure: view.failure,
            height: view.height,
            time_ms: view.time_ms,
            token: view.token,
            from: Some(view.from),
            to: Some(view.to),
            payer_token: view.payer_token,
            payee_token: view.payee_token,
            amount: view.amount,
            fee: view.fee,
            refunded: view.refunded,
            reversed: view.reversed,
            unrecovered: view.unrecovered,
            reference: view.reference,
            item: view.item,
            label: view.label,
            timeline: view.timeline,
            is_complete: view.is_complete,
        }
    }
}

impl Returns {
    /// Removes the steps of `timeline` that came after the transaction at this height and position,
    /// and returns what had gone back without them.
    #[must_use]
    pub fn rewind(mut self, timeline: &mut Vec<PaymentStep>, at: (u64, u32)) -> Self {
        use PaymentStepKind as Kind;
        while let Some(step) = timeline.pop_if(|it| (it.height, it.position) > at) {
            let (sum, was_added) = match step.kind {
                Kind::Refunded => (&mut self.refunded, true),
                Kind::RefundReversed => (&mut self.refunded, false),
                Kind::Reversed => (&mut self.reversed, true),
                Kind::Reinstated => (&mut self.reversed, false),
                Kind::Held
                | Kind::Extended
                | Kind::Paid
                | Kind::Captured
                | Kind::Released
                | Kind::Expired
                | Kind::Failed => continue,
            };
            let undo = if was_added { u128::saturating_sub } else { u128::saturating_add };
            *sum = Amount(undo(sum.0, step.amount.0));
        }
        self
    }
}

impl HoldView {
    /// Returns the hold as the transaction at this height and position left it, given what an event
    /// of that transaction says about it. `is_disputed` and `taken` stay as they are now.
    #[must_use]
    pub fn as_of(mut self, at: (u64, u32), event: Option<&EventHold>) -> Self {
        let Some(&EventHold { amount, captured, remaining, expires_ms, .. }) = event else {
            return self;
        };
        let now =
            Returns { refunded: self.refunded, reversed: self.reversed, ..Returns::default() };
        let returns @ Returns { refunded, reversed, .. } = now.rewind(&mut self.timeline, at);
        let timeline = &self.timeline;
        self.payments.retain(|id| timeline.iter().any(|it| it.transaction_id == id.transaction));
        let status = match (remaining.0, captured.0) {
            (1.., _) => PaymentStatus::Held,
            (_, 1..) => returns.status(PostingKind::Capture, captured),
            // Nothing happens to a hold that has ended without a capture.
            _ => self.status,
        };
        Self { status, amount, captured, remaining, expires_ms, refunded, reversed, ..self }
    }
}

impl MovementView {
    /// Returns the movement as the transaction at this height and position left it. `unrecovered`
    /// stays as it is now, but is at most what had been reversed by then.
    #[must_use]
    pub fn as_of(mut self, at: (u64, u32)) -> Self {
        let now =
            Returns { refunded: self.refunded, reversed: self.reversed, ..Returns::default() };
        let then = now.rewind(&mut self.timeline, at);
        let status = self.failure.map_or(then.status(self.kind, self.amount), |_| self.status);
        let unrecovered = self.unrecovered.min(then.reversed);
        Self { status, refunded: then.refunded, reversed: then.reversed, unrecovered, ..self }
    }
}
