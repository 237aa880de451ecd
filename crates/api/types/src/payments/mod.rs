//! The status and timeline of payments and holds, and the filters of their lists.
//!
//! The ledger stores no status. The node and the SQL server derive it with the same code, from the
//! payment's transaction and from its row in `refunds`, which is never retired.

mod history;
mod kind;
mod labels;
mod movement;
mod returns;
mod transaction;
mod views;

pub use history::{Accounts, History, RowVersion, UserVersion, row_versions};
pub use kind::{KindFacts, MovementKind, TOP_UP_REFERENCE, UnknownKind, WITHDRAWAL_REFERENCE};
pub use labels::{
    PostingLabel, PostingLabels, earlier_labels, item_label, labelled_item, posting_labels,
    row_of_item,
};
pub use movement::{Movement, treasury_of};
pub use returns::{Delivery, ReturnRow, Returns};
pub use transaction::{StoredTransaction, all_attempts, is_duplicate, is_signed_for};
pub use views::{
    MOVEMENTS_ENCODING, MOVEMENTS_HEADER, MovementPage, MovementView, TRANSACTIONS_MAX,
    TransactionMovements,
};

use crate::journal::{PaymentLabel, PaymentView};
use crate::{TokenRef, schema};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::record::auxiliary::PaymentRequestStatus;
use kanjo_types::{
    Amount, PaymentId, PaymentRequestId, PendingId, Record, TokenId, TransactionId, UserId,
    WalletId,
};
use serde::de::IntoDeserializer as _;
use serde::{Deserialize, Serialize};
use std::str::FromStr;
use utoipa::{IntoParams, ToSchema};

/// Maximum number of payments or holds in a page.
pub const PAYMENTS_PAGE_MAX: usize = 256;

/// The present status of a payment or hold.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    BorshSerialize,
    BorshDeserialize,
    ToSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum PaymentStatus {
    /// The money is on hold.
    Held,
    /// The money was paid, and none has gone back.
    Paid,
    /// A hold was captured, and none of the captured money has gone back.
    Captured,
    /// A hold was released without a capture.
    Released,
    /// A hold expired without a capture.
    Expired,
    /// The attempt was recorded, but no money moved.
    Failed,
    /// The payee has returned a part.
    PartlyRefunded,
    /// The payee has returned all of it.
    Refunded,
    /// A part was reversed, and the payee keeps a part.
    PartlyReversed,
    /// All that had not been refunded was reversed.
    Reversed,
    /// The money has left for the payee's ledger, whose answer has not arrived.
    Pending,
    /// The payee's ledger has refused the money, and the payer has it back with its fee.
    Returned,
}

impl PaymentStatus {
    /// Returns the name that JSON uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Held => "held",
            Self::Paid => "paid",
            Self::Captured => "captured",
            Self::Released => "released",
            Self::Expired => "expired",
            Self::Failed => "failed",
            Self::PartlyRefunded => "partly_refunded",
            Self::Refunded => "refunded",
            Self::PartlyReversed => "partly_reversed",
            Self::Reversed => "reversed",
            Self::Pending => "pending",
            Self::Returned => "returned",
        }
    }

    /// Returns whether some of the money has gone back by a refund or a reversal.
    #[must_use]
    pub fn is_returned(self) -> bool {
        matches!(
            self,
            Self::PartlyRefunded | Self::Refunded | Self::PartlyReversed | Self::Reversed
        )
    }
}

impl FromStr for PaymentStatus {
    type Err = serde::de::value::Error;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Deserialize::deserialize(name.into_deserializer())
    }
}

/// What happened to a payment or hold.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    BorshSerialize,
    BorshDeserialize,
    ToSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum PaymentStepKind {
    /// Money was put on hold, or added to it.
    Held,
    /// The expiry of a hold was postponed. The amount is what was on hold then.
    Extended,
    /// Money was paid.
    Paid,
    /// Held money was paid.
    Captured,
    /// Held money returned to the payer.
    Released,
    /// Held money returned to the payer because the hold expired.
    Expired,
    /// The attempt failed.
    Failed,
    /// The payee returned money.
    Refunded,
    /// A refund was reversed.
    RefundReversed,
    /// Money was reversed, or seized for the payer.
    Reversed,
    /// A reversal was paid back, or the seizure was reversed.
    Reinstated,
    /// The payee's ledger sent the money back.
    Returned,
}

impl PaymentStepKind {
    /// Returns the name that JSON uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Held => "held",
            Self::Extended => "extended",
            Self::Paid => "paid",
            Self::Captured => "captured",
            Self::Released => "released",
            Self::Expired => "expired",
            Self::Failed => "failed",
            Self::Refunded => "refunded",
            Self::RefundReversed => "refund_reversed",
            Self::Reinstated => "reinstated",
            Self::Returned => "returned",
            Self::Reversed => "reversed",
        }
    }
}

/// One step in the timeline of a payment or hold.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    BorshSerialize,
    BorshDeserialize,
    ToSchema,
)]
pub struct PaymentStep {
    /// What happened.
    pub kind: PaymentStepKind,
    /// The amount of this step, without fees.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// The transaction that did it.
    #[schema(value_type = schema::TransactionId)]
    pub transaction_id: TransactionId,
    /// Height of its block.
    pub height: u64,
    /// Position of the transaction in the block.
    pub position: u32,
    /// Time of the block, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
}

/// A hold, with what has become of the money that it paid.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HoldView {
    /// Hold id.
    #[schema(value_type = schema::PendingId)]
    pub id: PendingId,
    /// The present status. Once a hold with captures has ended, it is that of the captured money.
    pub status: PaymentStatus,
    /// The transaction that placed the hold; null if its block is not available.
    #[schema(value_type = Option<schema::TransactionId>)]
    pub transaction_id: Option<TransactionId>,
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// Token symbol.
    #[schema(examples("JPY"))]
    pub symbol: String,
    /// Decimal places of the token.
    pub decimals: u8,
    /// The wallet that pays.
    #[schema(value_type = schema::WalletId)]
    pub from: WalletId,
    /// The wallet that is paid.
    #[schema(value_type = schema::WalletId)]
    pub to: WalletId,
    /// The user who captures or releases the hold; null for the owner of `to`.
    #[schema(value_type = Option<schema::UserId>)]
    pub agent: Option<UserId>,
    /// Whether it is captured or released together with other holds.
    pub is_linked: bool,
    /// Whether it is open, and its payer or another in its chain has revoked its standing authority
    /// since. A capture then needs the signature of that payer or of an operator.
    pub is_disputed: bool,
    /// Its amount after all increases and decreases, including what was captured.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// The amount that is still on hold, without its fee; 0 once it has ended.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "remaining_minor")]
    pub remaining: Amount,
    /// How much seizures and reversals have taken of what was on hold.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "taken_minor")]
    pub taken: Amount,
    /// How much its last capture may exceed `remaining`.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "tolerance_minor")]
    pub tolerance: Amount,
    /// The amount that was captured.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "captured_minor")]
    pub captured: Amount,
    /// The part of `captured` that was refunded.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "refunded_minor")]
    pub refunded: Amount,
    /// The part of `captured` that was reversed.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "reversed_minor")]
    pub reversed: Amount,
    /// The time of its creation, in milliseconds since 1970-01-01 UTC.
    pub created_ms: u64,
    /// The last time at which it can be captured.
    pub expires_ms: u64,
    /// The reference, or empty.
    #[schema(examples("room 12"))]
    pub reference: String,
    /// The hold's label, if it has one that the client may read.
    pub label: Option<PaymentLabel>,
    /// Its captures, which can be refunded.
    #[schema(value_type = Vec<schema::PaymentId>)]
    pub payments: Vec<PaymentId>,
    /// What has happened to it, oldest first.
    pub timeline: Vec<PaymentStep>,
    /// False if blocks that the node could not read, such as pruned ones, may hold the label or
    /// further steps. If `payments` lacks a capture, its refunds and reversals are unknown too.
    pub is_complete: bool,
}

/// A page of holds, newest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HoldPage {
    /// The holds. A page can be short or empty although more follow.
    pub holds: Vec<HoldView>,
    /// Pass as `cursor`, with the same filters, to get the next page; null on the last page.
    pub next_cursor: Option<String>,
}

/// A payment request. Whoever knows its id may read its terms and its status.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PaymentRequestView {
    /// Request id.
    #[schema(value_type = schema::PaymentRequestId)]
    pub id: PaymentRequestId,
    /// The present status. It stays `paid` after a refund or reversal, which `payment` shows.
    #[schema(value_type = schema::PaymentRequestStatus)]
    pub status: PaymentRequestStatus,
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// Token symbol.
    #[schema(examples("JPY"))]
    pub symbol: String,
    /// Decimal places of the token.
    pub decimals: u8,
    /// The wallet that is to be paid, whose owner signed the request.
    #[schema(value_type = schema::WalletId)]
    pub to: WalletId,
    /// The amount.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// The reference, or empty.
    #[schema(examples("invoice 1042"))]
    pub reference: String,
    /// The time of its creation, in milliseconds since 1970-01-01 UTC.
    pub created_ms: u64,
    /// The last time at which it can be paid.
    pub expires_ms: u64,
    /// The request's label, if it has one that the client may read.
    pub label: Option<PaymentLabel>,
    /// The payment, if there is one that the client may read.
    pub payment: Option<PaymentView>,
}

/// A version of a schedule, with what only its first transaction says.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ScheduleView {
    /// The row of `schedules`.
    #[schema(value_type = schema::Record)]
    pub record: Record,
    /// The transaction that created the schedule; null if its block is not available.
    #[schema(value_type = Option<schema::TransactionId>)]
    pub transaction_id: Option<TransactionId>,
    /// The schedule's label, if it has one that the client may read.
    pub label: Option<PaymentLabel>,
}

/// The filters and the page of a list of payments or holds.
#[derive(Debug, Clone, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct PaymentQuery {
    /// The wallet that pays or is paid.
    #[param(value_type = Option<schema::WalletId>)]
    pub wallet: Option<WalletId>,
    /// The token; by default all.
    pub token: Option<TokenRef>,
    /// The present status.
    pub status: Option<PaymentStatus>,
    /// The first millisecond of the period in which it was made.
    pub from_ms: Option<u64>,
    /// The first millisecond after that period.
    pub to_ms: Option<u64>,
    /// The least amount, in smallest units. It needs `token`.
    #[param(value_type = Option<schema::Amount>)]
    #[serde(rename = "min_amount_minor")]
    pub min_amount: Option<Amount>,
    /// The greatest amount, in smallest units. It needs `token`.
    #[param(value_type = Option<schema::Amount>)]
    #[serde(rename = "max_amount_minor")]
    pub max_amount: Option<Amount>,
    /// The external id.
    #[param(example = "order-1042")]
    pub external_id: Option<String>,
    /// The user who gave the external id, or the author of failed payments. It is required if
    /// several have used the id.
    #[param(value_type = Option<schema::UserId>)]
    pub namespace: Option<UserId>,
    /// The previous page's `next_cursor`.
    #[param(pattern = "^[0-9]+([.][0-9]+){3}$")]
    pub cursor: Option<String>,
    /// The page size: by default 50, and in effect at most 256.
    #[param(value_type = Option<u64>, minimum = 1)]
    pub limit: Option<usize>,
}
