//! The API's views of a [`Movement`].

use super::{Movement, MovementKind, PaymentStatus, PaymentStep, Returns};
use crate::journal::{PaymentLabel, PaymentView};
use crate::schema;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::journal::PostingKind;
use kanjo_types::record::TokenRecord;
use kanjo_types::{Amount, ClientId, Date, PaymentId, ResultCode, TokenId, UserId, WalletId};
use serde::{Deserialize, Serialize};
use std::mem::replace;
use utoipa::ToSchema;

/// Request header of a binary submission. A node then appends the [`TransactionMovements`] to the
/// outcomes, in Borsh, if it can.
pub const MOVEMENTS_HEADER: &str = "kanjo-movements";
/// The value of that header. It changes with the binary form of a [`MovementView`].
pub const MOVEMENTS_ENCODING: &str = "2";
/// Maximum number of transactions whose movements one request returns.
pub const TRANSACTIONS_MAX: usize = 1_000;

/// Money that entered or left a wallet, or a failed attempt to move it.
#[derive(
    Debug, Clone, PartialEq, Eq, Serialize, Deserialize, BorshSerialize, BorshDeserialize, ToSchema,
)]
pub struct MovementView {
    /// Its transaction and the number of its posting.
    #[schema(value_type = schema::PaymentId)]
    pub id: PaymentId,
    /// Between banks, its id in the other bank's token. From another ledger, its id there.
    #[schema(value_type = Option<schema::PaymentId>)]
    pub other_id: Option<PaymentId>,
    /// What it is.
    pub kind: MovementKind,
    /// The rule that moved the money.
    #[schema(value_type = schema::PostingKind)]
    pub posting_kind: PostingKind,
    /// The author of its transaction or, for a scheduled payment, its payer.
    #[schema(value_type = schema::UserId)]
    pub author: UserId,
    /// Zero-based index of the operation.
    pub operation: u32,
    /// The present status.
    pub status: PaymentStatus,
    /// The reason if the status is `failed`.
    #[schema(value_type = Option<schema::ResultCode>)]
    pub failure: Option<ResultCode>,
    /// The reason if the status is `returned`.
    #[schema(value_type = Option<schema::ResultCode>)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub return_reason: Option<ResultCode>,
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
    /// This ledger's client of the payer's ledger, if that is another one.
    #[schema(value_type = Option<schema::ClientId>)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payer_ledger: Option<ClientId>,
    /// The same for the payee's ledger.
    #[schema(value_type = Option<schema::ClientId>)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payee_ledger: Option<ClientId>,
    /// The value date, if it names one.
    #[schema(value_type = Option<schema::Date>)]
    pub value_date: Option<Date>,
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
    /// The id of the hold, request, schedule, bundle or action behind it, or of the payment that
    /// it refunds or repays.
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

/// The movements of some transactions, as these left them.
#[derive(
    Debug,
    Clone,
    Default,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    BorshSerialize,
    BorshDeserialize,
    ToSchema,
)]
pub struct TransactionMovements {
    /// For each transaction, its movements without their fees, each in its payee's token. One that
    /// failed or was refused has none.
    pub transactions: Vec<Vec<MovementView>>,
}

impl MovementView {
    /// Describes a movement of this kind from which `returns` have gone back, without its label and
    /// its timeline.
    #[must_use]
    pub fn new(movement: Movement<'_>, kind: MovementKind, returns: Returns) -> Self {
        let Movement { transaction, posting, .. } = movement;
        Self {
            id: movement.id(),
            other_id: movement
                .other_leg()
                .map(Movement::id)
                .or(posting.arrival().map(|it| it.origin)),
            kind,
            posting_kind: posting.kind,
            author: movement.author(),
            operation: posting.operation,
            status: movement.status(returns),
            failure: transaction.failure,
            return_reason: None,
            height: transaction.entry.record.height,
            time_ms: transaction.entry.record.time_ms,
            token: posting.token,
            from: movement.payer(),
            to: movement.payee(),
            payer_token: posting.from.other_token(),
            payee_token: posting.to.other_token(),
            payer_ledger: posting.from.ledger(),
            payee_ledger: posting.to.ledger(),
            value_date: posting.value_date,
            amount: posting.amount,
            fee: movement.fee(),
            refunded: returns.refunded,
            reversed: returns.reversed,
            unrecovered: returns.unrecovered,
            reference: posting.reference.clone(),
            item: movement.item().map(|item| item.to_string()),
            label: None,
            timeline: Vec::new(),
            is_complete: true,
        }
    }

    /// Turns the view of one leg between banks into that of the other. They differ only in their
    /// ids and tokens. Any other view stays as it is.
    pub fn switch_leg(&mut self) {
        let Some((other_id, token)) = self.other_id.zip(self.payer_token.or(self.payee_token))
        else {
            return;
        };
        self.other_id = Some(replace(&mut self.id, other_id));
        let own = Some(replace(&mut self.token, token));
        (self.payer_token, self.payee_token) =
            if self.payer_token.is_some() { (None, own) } else { (own, None) };
    }

    /// Returns what is left to refund.
    #[must_use]
    pub fn refundable(&self) -> Amount {
        let Self { refunded, reversed, status, .. } = *self;
        let is_refundable = self.failure.is_none()
            && self.posting_kind.is_payment()
            && !matches!(status, PaymentStatus::Pending | PaymentStatus::Returned);
        let left = Returns { refunded, reversed, ..Returns::default() }.left_of(self.amount);
        if is_refundable { left } else { Amount::ZERO }
    }

    /// Returns the view as a payment in its `token`, without evidence, if it has two wallets.
    #[must_use]
    pub fn into_payment(self, token: &TokenRecord) -> Option<PaymentView> {
        Some(PaymentView {
            id: self.id,
            other_id: self.other_id,
            status: self.status,
            failure: self.failure,
            return_reason: self.return_reason,
            transaction_id: self.id.transaction,
            height: self.height,
            time_ms: self.time_ms,
            operation: self.operation,
            kind: self.posting_kind,
            movement_kind: self.kind,
            token: self.token,
            symbol: token.symbol.clone(),
            decimals: token.decimals,
            from: self.from?,
            to: self.to?,
            payer_token: self.payer_token,
            payee_token: self.payee_token,
            payer_ledger: self.payer_ledger,
            payee_ledger: self.payee_ledger,
            value_date: self.value_date,
            amount: self.amount,
            fee: self.fee,
            refunded: self.refunded,
            refundable: self.refundable(),
            reversed: self.reversed,
            unrecovered: self.unrecovered,
            reference: self.reference,
            item: self.item,
            label: self.label,
            timeline: self.timeline,
            is_complete: self.is_complete,
            evidence: None,
        })
    }
}
