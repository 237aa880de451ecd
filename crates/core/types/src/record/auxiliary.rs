//! Records of the auxiliary tables: holds, bundles, schedules, authorities, actions,
//! terms, freezes, reversals, claims, attributes, refunds, closures, revocations and payment
//! requests.
//!
//! Like all records, they are hash-linked and provable: [`Links`] refers to the previous version
//! and to the creating transaction.

pub use crate::row_key::Links;

use crate::amount::Amount;
use crate::hash::Hash;
use crate::id::{
    ActionId, BundleId, ClaimId, PaymentId, PaymentRequestId, PendingId, ScheduleId, TokenId,
    TransactionId, UserId, WalletId,
};
use crate::money::{
    AdminAction, Condition, Direction, FreezeTarget, Leg, OnInsufficientFunds, Reason, Recurrence,
    Role, Scope,
};
use crate::outcome::ResultCode;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// The status of a hold.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum PendingStatus {
    /// The funds are on hold.
    Open,
    /// It ended with a capture. This amount was paid in all, and the rest was released.
    Posted {
        /// The sum of all captures.
        #[serde(rename = "amount_minor")]
        amount: Amount,
    },
    /// The agent, a reversal or a seizure released all that was not captured.
    Voided,
    /// It expired, and all that was not captured was released.
    Expired,
}

/// A hold: money that is set aside for a later payment.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct PendingRecord {
    /// The id of the hold.
    pub id: PendingId,
    /// Version and hash links.
    pub links: Links,
    /// The token.
    pub token: TokenId,
    /// Paying wallet.
    pub from: WalletId,
    /// Receiving wallet.
    pub to: WalletId,
    /// The amount after all increases and decreases, including what has been captured.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// The additional amount for the fee, including what has been paid.
    #[serde(rename = "fee_minor")]
    pub fee: Amount,
    /// Ledger time of creation.
    pub created_ms: u64,
    /// Last ledger time at which the payment can be captured.
    pub expires_ms: u64,
    /// The user who may capture or release the hold; the receiving wallet's owner if absent.
    pub agent: Option<UserId>,
    /// The first payment of its chain; its own id if it is not linked.
    pub chain: PendingId,
    /// The other payments of the chain. Set only in the first payment.
    pub members: Vec<PendingId>,
    /// Payment reference.
    pub reference: String,
    /// The current status.
    pub status: PendingStatus,
    /// How much the last capture may exceed what is on hold.
    #[serde(rename = "tolerance_minor")]
    pub tolerance: Amount,
    /// The part of `amount` that has been captured.
    #[serde(rename = "captured_minor")]
    pub captured: Amount,
    /// The part of `fee` that has been paid.
    #[serde(rename = "fee_paid_minor")]
    pub fee_paid: Amount,
    /// The part of `amount` that was set aside on the day of `counted_ms`, and so counts towards
    /// the payer's limit for that day.
    #[serde(rename = "counted_minor")]
    pub counted: Amount,
    /// Ledger time at which money was last set aside.
    pub counted_ms: u64,
    /// Number of changes after which it stayed open.
    pub changes: u8,
    /// Whether the payer revoked its standing authority between the first version and this one.
    pub disputed: bool,
    /// How much seizures and reversals have taken of what was on hold, without its fee.
    #[serde(rename = "taken_minor")]
    pub taken: Amount,
}

impl PendingRecord {
    /// Returns whether the hold is captured or released together with others.
    #[must_use]
    pub fn is_linked(&self) -> bool {
        self.chain != self.id || !self.members.is_empty()
    }

    /// Returns the amount that is on hold, without its fee.
    #[must_use]
    pub fn remaining(&self) -> Amount {
        match self.status {
            PendingStatus::Open => Amount(self.amount.0.saturating_sub(self.captured.0)),
            PendingStatus::Posted { .. } | PendingStatus::Voided | PendingStatus::Expired => {
                Amount::ZERO
            }
        }
    }
}

/// The status of a payment request.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum PaymentRequestStatus {
    /// It can be paid.
    Open,
    /// It was paid. A refund or reversal does not open it again.
    Paid,
    /// The payee cancelled it.
    Cancelled,
    /// Nobody paid it in time.
    Expired,
}

impl PaymentRequestStatus {
    /// Returns the result with which a payment of such a request fails, unless it is open.
    #[must_use]
    pub fn failure(self) -> Option<ResultCode> {
        match self {
            Self::Open => None,
            Self::Paid => Some(ResultCode::PaymentRequestPaid),
            Self::Cancelled => Some(ResultCode::PaymentRequestCancelled),
            Self::Expired => Some(ResultCode::PaymentRequestExpired),
        }
    }
}

/// A request for one payment, which its payee has signed and anyone can pay once.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct PaymentRequestRecord {
    /// The id of the request.
    pub id: PaymentRequestId,
    /// Version and hash links.
    pub links: Links,
    /// The token.
    pub token: TokenId,
    /// Receiving wallet.
    pub to: WalletId,
    /// The amount.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// The reference that the payment gets.
    pub reference: String,
    /// Ledger time of creation.
    pub created_ms: u64,
    /// Last ledger time at which it can be paid.
    pub expires_ms: u64,
    /// The current status.
    pub status: PaymentRequestStatus,
    /// The wallet that paid it.
    pub from: Option<WalletId>,
    /// The payment that paid it.
    pub payment: Option<PaymentId>,
}

/// A party to an on-ledger bundle.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct BundleParty {
    /// The user.
    pub user: UserId,
    /// Whether the party has agreed.
    pub agreed: bool,
}

/// The status of a bundle.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum BundleStatus {
    /// Waiting for parties to agree.
    Open,
    /// All parties agreed, and all legs are paid.
    Done,
    /// A party declined.
    Declined,
    /// The deadline passed before all parties agreed.
    Expired,
}

/// An atomic multi-party payment whose approvals are collected on the ledger.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct BundleRecord {
    /// The bundle id.
    pub id: BundleId,
    /// Version and hash links.
    pub links: Links,
    /// The user who proposed the bundle.
    pub proposer: UserId,
    /// All parties, including the proposer, in ascending order of id.
    pub parties: Vec<BundleParty>,
    /// The conditions that must hold when the last party agrees.
    pub conditions: Vec<Condition>,
    /// The payments, in execution order.
    pub legs: Vec<Leg>,
    /// Last ledger time at which a party can agree.
    pub expires_ms: u64,
    /// The current status.
    pub status: BundleStatus,
}

/// The status of a scheduled payment.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum ScheduleStatus {
    /// Runs next at `next_ms`.
    Active,
    /// All due dates have been processed.
    Ended,
    /// Ended because a payment failed, too many in a row did, the payer was suspended or revoked
    /// its authority, or a wallet was closed.
    Stopped,
    /// Cancelled by the payer, the payee or an operator.
    Cancelled,
    /// Could not be paid when due and is queued for netting.
    Waiting,
}

/// One attempt to make a scheduled payment.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct ScheduleAttempt {
    /// The due date, as ledger time.
    pub due_ms: u64,
    /// Ledger time of the attempt.
    pub at_ms: u64,
    /// The result of the attempt.
    pub result: ResultCode,
}

/// A one-off or recurring scheduled payment.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ScheduleRecord {
    /// The schedule id.
    pub id: ScheduleId,
    /// Version and hash links.
    pub links: Links,
    /// The owner of the paying wallet.
    pub payer: UserId,
    /// The token.
    pub token: TokenId,
    /// Paying wallet.
    pub from: WalletId,
    /// Receiving wallet.
    pub to: WalletId,
    /// Amount of each payment.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// First due date, as ledger time.
    pub first_ms: u64,
    /// The period; absent for a one-off payment.
    pub every: Option<Recurrence>,
    /// Total number of due dates; unlimited if absent.
    pub times: Option<u32>,
    /// The behaviour when a payment cannot be made.
    pub on_insufficient_funds: OnInsufficientFunds,
    /// Payment reference.
    pub reference: String,
    /// Zero-based index of the current due date.
    pub date: u32,
    /// Number of attempts made for the current due date.
    pub tries: u8,
    /// Number of failed attempts since the last successful payment.
    pub failures: u8,
    /// Ledger time of the next attempt.
    pub next_ms: u64,
    /// Number of successful payments.
    pub paid: u32,
    /// The latest attempt.
    pub last_attempt: Option<ScheduleAttempt>,
    /// The current status.
    pub status: ScheduleStatus,
}

/// The holders of a role.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct AuthorityRecord {
    /// The token or user that the role applies to.
    pub scope: Scope,
    /// The role.
    pub role: Role,
    /// Version and hash links.
    pub links: Links,
    /// The holders, in ascending order.
    pub holders: Vec<UserId>,
    /// Number of holders who must approve an action.
    pub threshold: u8,
    /// Delay between approval and execution of an action, in milliseconds. Zero except for
    /// guardians.
    pub delay_ms: u64,
}

/// The status of an administrative action.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum ActionStatus {
    /// More holders must approve.
    Proposed,
    /// Approved; `finish_action` can execute it from this ledger time on.
    Waiting(u64),
    /// Executed.
    Done,
    /// Rejected by a holder, withdrawn, or vetoed by the user it concerns.
    Rejected,
    /// The deadline passed before enough holders approved.
    Expired,
}

/// An administrative action with its approvals and outcome, which serves as the audit trail.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ActionRecord {
    /// The action id.
    pub id: ActionId,
    /// Version and hash links.
    pub links: Links,
    /// The action.
    pub action: AdminAction,
    /// The justification.
    pub reason: Reason,
    /// The user who proposed the action.
    pub maker: UserId,
    /// The holders who approved, in order of approval, including the maker.
    pub approved_by: Vec<UserId>,
    /// The user who rejected the action, if any.
    pub rejected_by: Option<UserId>,
    /// Last ledger time at which holders can approve.
    pub expires_ms: u64,
    /// Hash of the authority record before the action's latest change. Zero if the issuer holds the
    /// role by default, or if the token was created in the same transaction.
    pub authority: Hash,
    /// Hash of the token record, with its policy, before the action's latest change. Zero for
    /// actions on users.
    pub token_record: Hash,
    /// Digest of the terms, policy or role that the action replaces, as they were when it was
    /// proposed. It cannot be approved once they have changed. Zero for other actions.
    pub replaces: Hash,
    /// The current status.
    pub status: ActionStatus,
}

/// The terms that the approver set for a wallet in one token.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct TermsRecord {
    /// The wallet.
    pub wallet: WalletId,
    /// The token.
    pub token: TokenId,
    /// Version and hash links.
    pub links: Links,
    /// Whether the wallet may receive payments if the token has an allow-list.
    pub approved: bool,
    /// The wallet's class.
    pub class: u8,
    /// Credit limit: the maximum overdraft.
    #[serde(rename = "credit_minor")]
    pub credit: Amount,
    /// Minimum balance that must remain in the wallet.
    #[serde(rename = "floor_minor")]
    pub floor: Amount,
    /// The action that set these terms.
    pub action: ActionId,
}

/// One freeze. It ends only when it is lifted or expires.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct Freeze {
    /// The action that imposed it, which identifies it and holds its reason.
    pub action: ActionId,
    /// The payments that are blocked.
    pub direction: Direction,
    /// Last ledger time at which the freeze applies; indefinite if absent.
    pub until_ms: Option<u64>,
}

/// The freezes of a target. The target can read and prove this row, so it holds no reason.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct FreezeRecord {
    /// The token.
    pub token: TokenId,
    /// The target.
    pub target: FreezeTarget,
    /// Version and hash links.
    pub links: Links,
    /// The freezes that have not been lifted, oldest first. Some may have expired.
    pub freezes: Vec<Freeze>,
    /// The action that created this version.
    pub action: ActionId,
}

impl FreezeRecord {
    /// Returns the freezes in force at the given ledger time.
    pub fn at(&self, time_ms: u64) -> impl Iterator<Item = Freeze> {
        let freezes = self.freezes.iter().copied();
        freezes.filter(move |freeze| freeze.until_ms.is_none_or(|until| time_ms <= until))
    }

    /// Returns the payments that the freezes block at the given ledger time.
    #[must_use]
    pub fn blocked_at(&self, time_ms: u64) -> Option<Direction> {
        self.at(time_ms).map(|freeze| freeze.direction).reduce(Direction::union)
    }

    /// Returns the freeze that ends last, among those in force at the given ledger time.
    #[must_use]
    pub fn longest_at(&self, time_ms: u64) -> Option<Freeze> {
        self.at(time_ms).max_by_key(|freeze| freeze.until_ms.unwrap_or(u64::MAX))
    }
}

/// The effect on one wallet of reversing one transaction.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct ReversalMove {
    /// The wallet.
    pub wallet: WalletId,
    /// Amount that the transaction had credited to the wallet and that is clawed back.
    #[serde(rename = "taken_minor")]
    pub taken: Amount,
    /// Amount that the transaction had debited from the wallet and that is refunded.
    #[serde(rename = "given_minor")]
    pub given: Amount,
}

/// The link from a transaction to the action that reversed payments of it in one token, for proofs.
/// No rule reads it: what has gone back of a payment is in its [`RefundRecord`].
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ReversalRecord {
    /// The original transaction.
    pub original: TransactionId,
    /// The token.
    pub token: TokenId,
    /// Version and hash links.
    pub links: Links,
    /// Hash of the original transaction's record; zero in a version carried from another ledger.
    pub original_record: Hash,
    /// Hash of the token record, with its policy, before the reversal.
    pub token_record: Hash,
    /// The action that ordered the latest reversal, which records the authority and the reason.
    pub action: ActionId,
    /// The effect of all reversals on each wallet, less what was reinstated.
    pub moves: Vec<ReversalMove>,
}

/// A debt that a wallet owes after a reversal.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ClaimRecord {
    /// The claim id.
    pub id: ClaimId,
    /// Version and hash links.
    pub links: Links,
    /// The token.
    pub token: TokenId,
    /// The wallet that owes.
    pub debtor: WalletId,
    /// The wallet that is owed.
    pub creditor: WalletId,
    /// The original amount.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// Amount repaid so far.
    #[serde(rename = "paid_minor")]
    pub paid: Amount,
    /// The reversal action that created the claim.
    pub action: ActionId,
    /// The amount that is no longer owed, because it was cancelled, seized or reinstated.
    #[serde(rename = "cancelled_minor")]
    pub cancelled: Amount,
    /// The payment that the debtor must return. It is absent if the debtor got the money through
    /// other payments of the same reversal.
    pub payment: Option<PaymentId>,
}

impl ClaimRecord {
    /// Returns the amount that is still owed.
    #[must_use]
    pub fn outstanding(&self) -> Amount {
        Amount(self.amount.0.saturating_sub(self.paid.0).saturating_sub(self.cancelled.0))
    }
}

/// A salted commitment to a personal attribute of a user. The attribute itself is stored off the
/// ledger.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct AttributeRecord {
    /// The user.
    pub user: UserId,
    /// Name, such as `legal_name`.
    pub name: String,
    /// Version and hash links.
    pub links: Links,
    /// [`crate::money::attribute_commitment`].
    pub commitment: Hash,
    /// The user who stores the attribute and reports its erasure.
    pub custodian: UserId,
    /// Ledger time at which the custodian declared the attribute erased.
    pub erased_ms: Option<u64>,
}

/// All that has gone back of one payment, or of another posting such as a fee. One of which nothing
/// ever went back has no such record.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct RefundRecord {
    /// The payment.
    pub payment: PaymentId,
    /// Version and hash links.
    pub links: Links,
    /// The token.
    pub token: TokenId,
    /// The wallet that made the payment.
    pub payer: WalletId,
    /// The wallet that received the payment.
    pub payee: WalletId,
    /// The amount of the payment, without its fee. It is zero if the payee's ledger returned it.
    #[serde(rename = "paid_minor")]
    pub paid: Amount,
    /// The sum of its refunds, without those that were reversed.
    #[serde(rename = "refunded_minor")]
    pub refunded: Amount,
    /// The sum of its reversals, also along a trail, without what was reinstated.
    #[serde(rename = "reversed_minor")]
    pub reversed: Amount,
    /// The sum of the seizures that made it good. With `refunded` and `reversed`, at most `paid`.
    #[serde(rename = "seized_minor")]
    pub seized: Amount,
    /// The part of `reversed` that the payee has not paid: its open claims, and cancelled ones.
    #[serde(rename = "unrecovered_minor")]
    pub unrecovered: Amount,
    /// Its open claims, oldest first.
    pub claims: Vec<ClaimId>,
}

impl RefundRecord {
    /// Returns the record of a payment between two wallets, of which nothing has gone back.
    #[must_use]
    pub fn new(
        payment: PaymentId,
        token: TokenId,
        (payer, payee): (WalletId, WalletId),
        paid: Amount,
    ) -> Self {
        let [refunded, reversed, seized, unrecovered] = [Amount::ZERO; 4];
        let (links, claims) = (Links::default(), Vec::new());
        Self {
            payment,
            links,
            token,
            payer,
            payee,
            paid,
            refunded,
            reversed,
            seized,
            unrecovered,
            claims,
        }
    }

    /// Returns all that has gone back.
    #[must_use]
    pub fn returned(&self) -> Amount {
        Amount(self.refunded.0.saturating_add(self.reversed.0).saturating_add(self.seized.0))
    }

    /// Returns what can still go back.
    #[must_use]
    pub fn left(&self) -> Amount {
        Amount(self.paid.0.saturating_sub(self.returned().0))
    }
}

/// The closure of a wallet. A wallet that was never closed has no such record.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ClosureRecord {
    /// The wallet.
    pub wallet: WalletId,
    /// Version and hash links.
    pub links: Links,
    /// Whether the wallet is closed; `false` after a reversal has returned money to it.
    pub closed: bool,
    /// Ledger time of the change.
    pub since_ms: u64,
}

/// The latest revocation of a user's standing authority, after its keys were compromised. Whatever
/// the user authorised in an earlier transaction is void. A user who never revoked has no such
/// record, and the version counts the revocations.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct RevocationRecord {
    /// The user.
    pub user: UserId,
    /// Version and hash links.
    pub links: Links,
    /// Ledger time of the revocation.
    pub revoked_ms: u64,
    /// Whether its transaction replaced all of the user's keys and was exempt from the log budget.
    pub used_exemption: bool,
}
