//! The types of events, and the objects that they are about. Amounts are in the token's smallest
//! unit, and times in milliseconds since 1970-01-01 UTC.

use crate::schema;
use kanjo_types::journal::PostingKind;
use kanjo_types::money::Direction;
use kanjo_types::record::auxiliary::ScheduleStatus;
use kanjo_types::{
    Amount, ClientId, Date, Hash, PaymentId, PaymentRequestId, PendingId, ScheduleId, TokenId,
    UserId, WalletId,
};
use serde::{Deserialize, Serialize};
use std::fmt;
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

/// The type of an event: its object, a dot, and what has happened to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum EventType {
    /// The transaction succeeded, and has no other event that the client may read.
    #[serde(rename = "transaction.succeeded")]
    TransactionSucceeded,
    /// The transaction failed, and has no event of a declined request.
    #[serde(rename = "transaction.failed")]
    TransactionFailed,
    /// A payment was made: a transfer, a part of a split, a capture, a scheduled payment, or a leg
    /// of a bundle or order.
    #[serde(rename = "payment.succeeded")]
    PaymentSucceeded,
    /// A payment that its payer signed was not made.
    #[serde(rename = "payment.declined")]
    PaymentDeclined,
    /// The payee returned all or part of a payment.
    #[serde(rename = "payment.refunded")]
    PaymentRefunded,
    /// A reversal undid all or part of a payment, or a seizure made it good.
    #[serde(rename = "payment.reversed")]
    PaymentReversed,
    /// A reversal undid all or part of a refund, so that much of the payment stands again.
    #[serde(rename = "payment.refund_reversed")]
    PaymentRefundReversed,
    /// All or part of a reversed payment stands again.
    #[serde(rename = "payment.reinstated")]
    PaymentReinstated,
    /// A refund was not made.
    #[serde(rename = "refund.declined")]
    RefundDeclined,
    /// Funds were set aside.
    #[serde(rename = "hold.placed")]
    HoldPlaced,
    /// A hold that its payer signed was not placed.
    #[serde(rename = "hold.declined")]
    HoldDeclined,
    /// More was set aside: by the payer, or for a capture within the tolerance.
    #[serde(rename = "hold.increased")]
    HoldIncreased,
    /// An increase that the payer signed was not made. The hold is unchanged.
    #[serde(rename = "hold.increase_declined")]
    HoldIncreaseDeclined,
    /// The agent returned a part of the held funds, or a seizure or reversal took it.
    #[serde(rename = "hold.decreased")]
    HoldDecreased,
    /// The expiry of a hold was postponed.
    #[serde(rename = "hold.extended")]
    HoldExtended,
    /// Held funds were paid.
    #[serde(rename = "hold.captured")]
    HoldCaptured,
    /// A capture by the agent was not made. The hold is unchanged.
    #[serde(rename = "hold.capture_declined")]
    HoldCaptureDeclined,
    /// The agent, a reversal or a seizure returned held funds to the payer.
    #[serde(rename = "hold.released")]
    HoldReleased,
    /// A hold expired, and its funds returned to the payer.
    #[serde(rename = "hold.expired")]
    HoldExpired,
    /// A payee asked for a payment.
    #[serde(rename = "payment_request.created")]
    PaymentRequestCreated,
    /// A payment request was paid.
    #[serde(rename = "payment_request.paid")]
    PaymentRequestPaid,
    /// The payee cancelled a payment request.
    #[serde(rename = "payment_request.cancelled")]
    PaymentRequestCancelled,
    /// Nobody paid a payment request in time.
    #[serde(rename = "payment_request.expired")]
    PaymentRequestExpired,
    /// A payment was scheduled.
    #[serde(rename = "schedule.created")]
    ScheduleCreated,
    /// A schedule that its payer signed was not created.
    #[serde(rename = "schedule.declined")]
    ScheduleDeclined,
    /// A scheduled payment was made.
    #[serde(rename = "schedule.paid")]
    SchedulePaid,
    /// A scheduled payment was due and could not be made.
    #[serde(rename = "schedule.bounced")]
    ScheduleBounced,
    /// A schedule passed its last date or was stopped. The result is that of its last attempt.
    #[serde(rename = "schedule.ended")]
    ScheduleEnded,
    /// A schedule was cancelled.
    #[serde(rename = "schedule.cancelled")]
    ScheduleCancelled,
    /// Money was issued.
    #[serde(rename = "funds.issued")]
    FundsIssued,
    /// Money was redeemed.
    #[serde(rename = "funds.redeemed")]
    FundsRedeemed,
    /// Money was seized.
    #[serde(rename = "funds.seized")]
    FundsSeized,
    /// A reversal moved money back, or was paid back.
    #[serde(rename = "funds.reversed")]
    FundsReversed,
    /// Money moved for a netting, a zone or a bridge, or an entry was imported.
    #[serde(rename = "funds.moved")]
    FundsMoved,
    /// Money left for a wallet on another ledger, which reports the payment when it arrives.
    #[serde(rename = "funds.sent")]
    FundsSent,
    /// Another ledger refused money, which is back in the wallet.
    #[serde(rename = "funds.returned")]
    FundsReturned,
    /// A redemption that the wallet's owner signed was not made.
    #[serde(rename = "funds.declined")]
    FundsDeclined,
    /// A fee was paid.
    #[serde(rename = "fee.charged")]
    FeeCharged,
    /// Interest was paid or charged.
    #[serde(rename = "interest.paid")]
    InterestPaid,
    /// A bank paid what it owed another.
    #[serde(rename = "interbank.settled")]
    InterbankSettled,
    /// A period of a token's books was closed.
    #[serde(rename = "period.closed")]
    PeriodClosed,
    /// A reversal left a debt.
    #[serde(rename = "claim.created")]
    ClaimCreated,
    /// All or part of a claim was paid.
    #[serde(rename = "claim.paid")]
    ClaimPaid,
    /// The reverser cancelled all or part of a claim, also by a seizure or a reinstatement.
    #[serde(rename = "claim.cancelled")]
    ClaimCancelled,
    /// A wallet was opened.
    #[serde(rename = "wallet.opened")]
    WalletOpened,
    /// A wallet was closed.
    #[serde(rename = "wallet.closed")]
    WalletClosed,
    /// Money that cannot be refused reopened a closed wallet.
    #[serde(rename = "wallet.reopened")]
    WalletReopened,
    /// A wallet got a freeze in one token.
    #[serde(rename = "wallet.frozen")]
    WalletFrozen,
    /// One freeze of a wallet was lifted. Others may remain.
    #[serde(rename = "wallet.unfrozen")]
    WalletUnfrozen,
    /// A wallet's approval, class, credit limit or floor was set.
    #[serde(rename = "wallet.terms_changed")]
    WalletTermsChanged,
    /// An existing wallet's label was set.
    #[serde(rename = "wallet.labelled")]
    WalletLabelled,
    /// A user was registered.
    #[serde(rename = "user.created")]
    UserCreated,
    /// A user's keys were rotated or recovered.
    #[serde(rename = "user.keys_changed")]
    UserKeysChanged,
    /// A user was suspended.
    #[serde(rename = "user.suspended")]
    UserSuspended,
    /// A user's suspension was ended.
    #[serde(rename = "user.resumed")]
    UserResumed,
    /// All wallets of a user got a freeze in one token.
    #[serde(rename = "user.frozen")]
    UserFrozen,
    /// One freeze of a user was lifted. Others may remain.
    #[serde(rename = "user.unfrozen")]
    UserUnfrozen,
    /// A user revoked all standing authority.
    #[serde(rename = "user.authority_revoked")]
    UserAuthorityRevoked,
    /// A user's guardians were appointed or removed.
    #[serde(rename = "user.guardians_changed")]
    UserGuardiansChanged,
    /// A user asked to change its guardians. Each of them can veto that until their delay ends.
    #[serde(rename = "user.guardians_change_requested")]
    UserGuardiansChangeRequested,
    /// A change of guardians was vetoed or withdrawn, or has lapsed.
    #[serde(rename = "user.guardians_change_rejected")]
    UserGuardiansChangeRejected,
    /// A guardian asked to replace a user's keys. The user can veto that.
    #[serde(rename = "user.recovery_requested")]
    UserRecoveryRequested,
    /// A recovery was vetoed or withdrawn.
    #[serde(rename = "user.recovery_rejected")]
    UserRecoveryRejected,
    /// A personal attribute of a user was committed to.
    #[serde(rename = "user.attribute_set")]
    UserAttributeSet,
    /// A personal attribute of a user was declared erased.
    #[serde(rename = "user.attribute_erased")]
    UserAttributeErased,
    /// An existing user's label was set.
    #[serde(rename = "user.labelled")]
    UserLabelled,
    /// A whole token got a freeze.
    #[serde(rename = "token.frozen")]
    TokenFrozen,
    /// One freeze of a token was lifted. Others may remain.
    #[serde(rename = "token.unfrozen")]
    TokenUnfrozen,
    /// An order between zones got a new status.
    #[serde(rename = "order.updated")]
    OrderUpdated,
}

impl EventType {
    /// Returns the names of all types.
    #[must_use]
    pub fn names() -> Vec<String> {
        let RefOr::T(Schema::Object(schema)) = Self::schema() else { return Vec::new() };
        schema.enum_values.iter().flatten().filter_map(|it| Some(it.as_str()?.into())).collect()
    }
}

/// Displays the name that JSON uses.
impl fmt::Display for EventType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// The payment that an event is about. In a refund or reversal, it is the original payment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventPayment {
    /// Payment id; null if it was declined.
    #[schema(value_type = Option<schema::PaymentId>)]
    pub id: Option<PaymentId>,
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// Paying wallet.
    #[schema(value_type = schema::WalletId)]
    pub from: WalletId,
    /// Receiving wallet.
    #[schema(value_type = schema::WalletId)]
    pub to: WalletId,
    /// The token of the payer's bank, if that is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<schema::TokenId>)]
    pub payer_token: Option<TokenId>,
    /// The token of the payee's bank, if that is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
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
    /// The value date, if the transaction names one; absent in `payment.refunded`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<schema::Date>)]
    pub value_date: Option<Date>,
    /// The amount, without its fee.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// Payment reference, or empty; null in `payment.refunded`.
    pub reference: Option<String>,
    /// The id of the hold, schedule, bundle, order, request or contract that made it; absent in
    /// `payment.refunded`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub item: Option<String>,
    /// In the events of refunds and reversals: how much of it has been refunded and reversed
    /// so far.
    #[serde(rename = "returned_minor", default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<schema::Amount>)]
    pub returned: Option<Amount>,
}

/// Money that moved other than as a payment, was to move, or is owed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventMovement {
    /// The rule that moves it.
    #[schema(value_type = schema::PostingKind)]
    pub kind: PostingKind,
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// Paying wallet; null if the money comes from no wallet.
    #[schema(value_type = Option<schema::WalletId>)]
    pub from: Option<WalletId>,
    /// Receiving wallet; null if the money goes to no wallet.
    #[schema(value_type = Option<schema::WalletId>)]
    pub to: Option<WalletId>,
    /// The token of the payer's bank, if that is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<schema::TokenId>)]
    pub payer_token: Option<TokenId>,
    /// The token of the payee's bank, if that is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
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
    /// The value date, if the transaction names one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<schema::Date>)]
    pub value_date: Option<Date>,
    /// The amount.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// Payment reference, or empty.
    pub reference: String,
    /// The id of the payment, action, claim or other object behind it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub item: Option<String>,
}

/// The hold that an event is about, as its transaction left it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventHold {
    /// Hold id; null if it was declined.
    #[schema(value_type = Option<schema::PendingId>)]
    pub id: Option<PendingId>,
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// Paying wallet.
    #[schema(value_type = schema::WalletId)]
    pub from: WalletId,
    /// Receiving wallet.
    #[schema(value_type = schema::WalletId)]
    pub to: WalletId,
    /// The amount of the hold, including what was captured, and without its fee.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// The part of `amount` that was captured.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "captured_minor")]
    pub captured: Amount,
    /// The part of `amount` that is still on hold.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "remaining_minor")]
    pub remaining: Amount,
    /// Payment reference, or empty.
    pub reference: String,
    /// The user who may capture or release it; null for the receiving wallet's owner.
    #[schema(value_type = Option<schema::UserId>)]
    pub agent: Option<UserId>,
    /// Last time at which it can be captured.
    pub expires_ms: u64,
}

/// A declined capture or increase of a hold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventHoldChange {
    /// Hold id.
    #[schema(value_type = schema::PendingId)]
    pub hold: PendingId,
    /// The amount to capture or add; null for all that is on hold.
    #[schema(value_type = Option<schema::Amount>)]
    #[serde(rename = "amount_minor")]
    pub amount: Option<Amount>,
}

/// The payment request that an event is about.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventPaymentRequest {
    /// Request id.
    #[schema(value_type = schema::PaymentRequestId)]
    pub id: PaymentRequestId,
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// Receiving wallet.
    #[schema(value_type = schema::WalletId)]
    pub to: WalletId,
    /// The amount.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// Payment reference, or empty.
    pub reference: String,
    /// Last time at which it can be paid.
    pub expires_ms: u64,
}

/// The schedule that an event is about, as its transaction left it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventSchedule {
    /// Schedule id; null if it was declined.
    #[schema(value_type = Option<schema::ScheduleId>)]
    pub id: Option<ScheduleId>,
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// Paying wallet.
    #[schema(value_type = schema::WalletId)]
    pub from: WalletId,
    /// Receiving wallet.
    #[schema(value_type = schema::WalletId)]
    pub to: WalletId,
    /// The amount of each payment.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// Payment reference, or empty.
    pub reference: String,
    /// The status; null if it was declined.
    #[schema(value_type = Option<schema::ScheduleStatus>)]
    pub status: Option<ScheduleStatus>,
    /// The due date of the latest attempt; null before the first.
    pub due_ms: Option<u64>,
    /// The time of the next attempt; null if there is none.
    pub next_ms: Option<u64>,
}

/// The wallet that an event is about.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventWallet {
    /// Wallet id.
    #[schema(value_type = schema::WalletId)]
    pub id: WalletId,
    /// Its owner.
    #[schema(value_type = schema::UserId)]
    pub owner: UserId,
    /// The owner's external id, if it has one that the client may read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner_external_id: Option<String>,
}

/// A freeze that was set or lifted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventFreeze {
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// The action that imposed the freeze, which identifies it.
    #[schema(value_type = schema::ActionId)]
    pub action: kanjo_types::ActionId,
    /// The payments that all freezes of the target block after the transaction; null if none is
    /// left.
    #[schema(value_type = Option<schema::Direction>)]
    pub blocked: Option<Direction>,
    /// The payments that this freeze blocks; null if it was lifted.
    #[schema(value_type = Option<schema::Direction>)]
    pub direction: Option<Direction>,
    /// Last time at which the freeze applies. It then lapses without an event.
    pub until_ms: Option<u64>,
}

/// The close of a period.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventClose {
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// The last date of the period.
    #[schema(value_type = schema::Date)]
    pub through: Date,
    /// The digest of the trial balance as of that date.
    #[schema(value_type = schema::Hash)]
    pub trial_balance: Hash,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_lists_every_type() {
        let (names, page) =
            (EventType::names(), include_str!("../../../../../docs/reference/events.md"));
        assert!(names.contains(&EventType::HoldCaptureDeclined.to_string()));
        for name in names {
            assert!(page.contains(&format!("`{name}`")), "{name}");
        }
    }
}
