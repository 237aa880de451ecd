//! Payloads of the money and governance operations: conditions, legs, schedules, administrative
//! actions and reversal proofs.

use crate::access::Access;
use crate::amount::Amount;
use crate::block::{Header, Receipt};
use crate::books::{ClosingLine, check_closing};
use crate::calendar::parse_time_zone;
use crate::date::Date;
use crate::field::{
    FieldResult, ValidationError, ValidationResult, check_payment, check_positive, check_reference,
};
use crate::hash::{self, Hash, TAG_ATTRIBUTE};
use crate::id::{
    ActionId, ClaimId, PaymentId, RelationId, TokenId, TransactionId, UserId, WalletId,
};
use crate::outcome::Refusal;
use crate::policy::{CLASSES_MAX, Policy};
use crate::posting::{NumberedPosting, Posting, PostingKind};
use crate::record::{Table, TransactionRecord, WalletStateRecord};
use crate::row_key::RowKey;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of parties in addition to the author.
pub const PARTIES_MAX: usize = 15;
/// Maximum number of legs, and of conditions, in an on-ledger bundle.
pub const LEGS_MAX: usize = 64;
/// Maximum number of holds in a chain.
pub const CHAIN_MAX: usize = 64;
/// Maximum number of increases, decreases, extensions and captures after which a hold stays open.
pub const HOLD_CHANGES_MAX: u8 = 64;
/// Maximum number of freezes in force on one target. The last must be indefinite and block both
/// directions, so a target that can take no further freeze is completely frozen.
pub const FREEZES_MAX: usize = 32;
/// Maximum number of holders of a role or guardians of a user.
pub const HOLDERS_MAX: usize = 16;
/// Maximum number of roles granted when a token is created.
pub const GRANTS_MAX: usize = Role::TOKEN_ROLES.len();
/// Maximum number of transactions in a reversal, including those in its trail.
pub const ORIGINALS_MAX: usize = 256;
/// Maximum number of payments in a reversal, including their fees and its trail.
pub const REVERSED_PAYMENTS_MAX: usize = 4_096;
/// Minimum interval between two due dates or two retries of a scheduled payment. The ledger runs
/// these on its own, so their rate must be limited.
pub const INTERVAL_MIN_MS: u64 = 60_000;
/// Number of consecutive failed attempts after which a schedule stops.
pub const SCHEDULE_FAILURES_MAX: u8 = 16;
/// Maximum number of schedules that one `cancel_schedules` operation cancels.
pub const CANCELLED_SCHEDULES_MAX: usize = 4_096;
/// Maximum length of a reason code, in characters.
pub const REASON_CODE_MAX: usize = 16;
/// Maximum length of an attribute name, in bytes.
pub const ATTRIBUTE_NAME_MAX: usize = 32;

/// A precondition, evaluated at its position in the transaction. If it does not hold, the whole
/// transaction fails.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(tag = "if", rename_all = "snake_case", deny_unknown_fields)]
pub enum Condition {
    /// The wallet's balance is at least `amount`. Held funds do not count, and an overdrawn
    /// wallet has a balance of zero.
    BalanceAtLeast {
        /// The wallet.
        wallet: WalletId,
        /// The token.
        token: TokenId,
        /// The minimum balance.
        #[serde(rename = "amount_minor")]
        amount: Amount,
    },
    /// The wallet's balance, excluding held funds, is at most `amount`.
    BalanceAtMost {
        /// The wallet.
        wallet: WalletId,
        /// The token.
        token: TokenId,
        /// The maximum balance.
        #[serde(rename = "amount_minor")]
        amount: Amount,
    },
    /// Before this transaction, the wallet's latest state had this hash (zero if it had no state).
    StateIs {
        /// The wallet.
        wallet: WalletId,
        /// The token.
        token: TokenId,
        /// Hash of the wallet state.
        state: Hash,
    },
    /// The wallet is approved for the token.
    Approved {
        /// The wallet.
        wallet: WalletId,
        /// The token.
        token: TokenId,
    },
    /// The block's time is at or after `time_ms`.
    NotBefore {
        /// Ledger time, milliseconds since 1970-01-01 UTC.
        time_ms: u64,
    },
    /// The block's time is at or before `time_ms`.
    NotAfter {
        /// Ledger time, milliseconds since 1970-01-01 UTC.
        time_ms: u64,
    },
    /// Before this transaction, the row's record had this hash (zero if it was absent or deleted).
    RowIs {
        /// The table.
        relation: RelationId,
        /// Key of the row.
        key: RowKey,
        /// Hash of the row's record.
        hash: Hash,
    },
    /// Before this transaction, the relation's record had this hash (zero if it was absent or
    /// dropped).
    RelationIs {
        /// The table or view.
        relation: RelationId,
        /// Hash of the relation's record.
        hash: Hash,
    },
    /// The fee for paying or holding `amount` from the wallet is at most `max_fee`. A token's fee
    /// cannot rise within a transaction.
    FeeAtMost {
        /// The paying wallet.
        wallet: WalletId,
        /// The token.
        token: TokenId,
        /// The amount of the payment.
        #[serde(rename = "amount_minor")]
        amount: Amount,
        /// The maximum fee.
        #[serde(rename = "max_fee_minor")]
        max_fee: Amount,
    },
    /// Before this transaction, the user's record had this version. It rises with every change of
    /// the user's keys.
    UserIs {
        /// The user.
        user: UserId,
        /// Version of the user's record.
        version: u64,
    },
    /// Before this transaction, no row of a built-in table with a key in this range had been
    /// written above `height`. It also fails if the range has more than 1,024 rows.
    Unchanged {
        /// The table. Those of user-defined tables, `rows` and `relations`, are refused.
        table: Table,
        /// The first key.
        from: RowKey,
        /// The last key, which must not be below the first.
        to: RowKey,
        /// Height of the block whose state was read.
        height: u64,
    },
    /// Without this transaction's changes, the token's policy in force has this digest.
    PolicyIs {
        /// The token.
        token: TokenId,
        /// The [digest](crate::policy::Policy::digest) of the policy.
        digest: Hash,
    },
}

/// Maximum number of rows in the range of a [`Condition::Unchanged`].
pub const UNCHANGED_ROWS_MAX: usize = 1_024;

/// A payment inside a bundle.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Leg {
    /// The token.
    pub token: TokenId,
    /// Paying wallet; its owner must be a party.
    pub from: WalletId,
    /// Receiving wallet.
    pub to: WalletId,
    /// The amount.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// Payment reference of at most 64 bytes. It is public and permanent.
    #[serde(default)]
    pub reference: String,
}

/// Maximum amount of a payment queued for netting, chosen so that sums of many fit in 127 bits.
pub const WAITING_MAX: Amount = Amount(1 << 106);

/// A unit of the calendar.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum CalendarUnit {
    /// Days, which a clock change makes shorter or longer.
    Days,
    /// Months.
    Months,
}

/// The period of a recurring payment.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Recurrence {
    /// A fixed interval in milliseconds.
    Milliseconds(u64),
    /// An interval in calendar months (UTC), on the day of the month of the first date, or on the
    /// last day of a shorter month.
    Months(u16),
    /// An interval in the calendar of a time zone, at the local time of the first date.
    Local {
        /// The unit.
        unit: CalendarUnit,
        /// 1 … 3,660 days, or 1 … 120 months.
        count: u16,
        /// A POSIX TZ rule, such as `JST-9`.
        time_zone: String,
    },
}

/// The behaviour of a scheduled payment that cannot be paid when it is due.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum OnInsufficientFunds {
    /// Skips this due date.
    Skip,
    /// Ends the schedule.
    Stop,
    /// Retries after `after_ms`, at most `times` times per due date, then skips that date.
    Retry {
        /// Delay before the next attempt, in milliseconds.
        after_ms: u64,
        /// Maximum number of retries.
        times: u8,
    },
    /// Queues the payment for netting ([`Operation::NetPayments`](crate::Operation::NetPayments)).
    /// Allowed only for one-off payments of at most [`WAITING_MAX`].
    Wait {
        /// If not all queued payments can settle, those with a higher priority are dropped last.
        priority: u8,
    },
}

/// A set of permissions over a token or over another user.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Issues and redeems the token, grants credit, and makes bookings such as loans and interest.
    Issuer,
    /// Freezes and unfreezes.
    Freezer,
    /// Reverses payments, and seizes money.
    Reverser,
    /// Approves wallets and sets their class, credit limit and floor.
    Approver,
    /// Records audit results.
    Auditor,
    /// Changes the policy and the holders of roles.
    Governor,
    /// Replaces the lost keys of a user.
    Guardian,
    /// Keeps the books: classifies wallets, back-dates payments and closes periods.
    Accountant,
}

impl Role {
    /// The roles of a token, in order.
    pub const TOKEN_ROLES: [Self; 7] = [
        Self::Issuer,
        Self::Freezer,
        Self::Reverser,
        Self::Approver,
        Self::Auditor,
        Self::Governor,
        Self::Accountant,
    ];

    /// Returns the role's name as it appears in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Issuer => "issuer",
            Self::Freezer => "freezer",
            Self::Reverser => "reverser",
            Self::Approver => "approver",
            Self::Auditor => "auditor",
            Self::Governor => "governor",
            Self::Guardian => "guardian",
            Self::Accountant => "accountant",
        }
    }
}

/// The object that a role applies to.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// A token.
    Token(TokenId),
    /// A user, for the guardian role.
    User(UserId),
}

impl Scope {
    pub(crate) fn token(self) -> Option<TokenId> {
        if let Self::Token(id) = self { Some(id) } else { None }
    }

    pub(crate) fn user(self) -> Option<UserId> {
        if let Self::User(id) = self { Some(id) } else { None }
    }
}

/// The holders of a role and its approval threshold.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Grant {
    /// The role.
    pub role: Role,
    /// 1 … [`HOLDERS_MAX`] users, in ascending order.
    pub holders: Vec<UserId>,
    /// Number of holders who must approve an action: from 1 to the number of holders. Two or more
    /// gives maker-checker approval.
    pub threshold: u8,
}

/// The target of a freeze.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum FreezeTarget {
    /// One wallet.
    Wallet(WalletId),
    /// All wallets of a user.
    User(UserId),
    /// All wallets in the token.
    Token,
}

impl FreezeTarget {
    pub(crate) fn user(self) -> Option<UserId> {
        if let Self::User(id) = self { Some(id) } else { None }
    }

    pub(crate) fn wallet(self) -> Option<WalletId> {
        if let Self::Wallet(id) = self { Some(id) } else { None }
    }
}

/// The direction of the payments that a freeze blocks.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// Payments to the wallet.
    Incoming,
    /// Payments from the wallet.
    Outgoing,
    /// Payments in both directions.
    Both,
}

impl Direction {
    /// Returns whether payments to the wallet are blocked.
    #[must_use]
    pub fn stops_incoming(self) -> bool {
        matches!(self, Self::Incoming | Self::Both)
    }

    /// Returns whether payments from the wallet are blocked.
    #[must_use]
    pub fn stops_outgoing(self) -> bool {
        matches!(self, Self::Outgoing | Self::Both)
    }

    /// Returns the payments that either of two directions blocks.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        if self == other { self } else { Self::Both }
    }
}

/// The justification of an administrative action.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Reason {
    /// 1 to 16 characters of `A`-`Z`, `0`-`9`, `_`, such as `COURT_ORDER`.
    pub code: String,
    /// A case number or similar, of at most 64 bytes. It is permanent, so it must not contain
    /// personal data.
    #[serde(default)]
    pub reference: String,
}

/// An amount of a payment, or of another [reversible](Posting::is_reversible) posting.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct PaymentPart {
    /// The transaction and the number of the posting.
    pub payment: PaymentId,
    /// The amount. If absent, the ledger determines it when the action executes, so that a party
    /// cannot void a proposal by refunding a cent.
    #[serde(rename = "amount_minor", default)]
    pub amount: Option<Amount>,
}

impl From<PaymentId> for PaymentPart {
    fn from(payment: PaymentId) -> Self {
        Self { payment, amount: None }
    }
}

/// What a seizure makes good.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Loss {
    /// A payment: first its open claims, and then what has not gone back. The operation must carry
    /// the inclusion proof of its transaction.
    Payment(PaymentId),
    /// An open claim.
    Claim(ClaimId),
}

/// An administrative action, which requires a role.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(remote = "Self", tag = "type", rename_all = "snake_case", deny_unknown_fields)]
pub enum AdminAction {
    /// Mints new money. Requires the issuer role.
    Issue {
        /// The token.
        token: TokenId,
        /// The receiving wallet.
        to: WalletId,
        /// The amount.
        #[serde(rename = "amount_minor")]
        amount: Amount,
    },
    /// Burns money. Requires the issuer role, and the approval of the wallet's owner.
    Redeem {
        /// The token.
        token: TokenId,
        /// The paying wallet.
        from: WalletId,
        /// The amount.
        #[serde(rename = "amount_minor")]
        amount: Amount,
    },
    /// Freezes a wallet, a user or the token, beside its other freezes. Requires the freezer role.
    Freeze {
        /// The token.
        token: TokenId,
        /// The target to freeze.
        target: FreezeTarget,
        /// The payments to block.
        direction: Direction,
        /// Last ledger time at which the freeze applies; indefinite if absent.
        #[serde(default)]
        until_ms: Option<u64>,
    },
    /// Lifts one freeze, and leaves the others of its target in force. Requires the freezer role.
    Unfreeze {
        /// The token.
        token: TokenId,
        /// The target to unfreeze.
        target: FreezeTarget,
        /// The action that imposed the freeze.
        freeze: ActionId,
    },
    /// Replaces all terms of one wallet. Requires the approver role, and to raise the credit limit
    /// also the issuer role.
    SetTerms {
        /// The token.
        token: TokenId,
        /// The wallet.
        wallet: WalletId,
        /// Whether the wallet may receive payments if the token has an allow-list.
        approved: bool,
        /// The wallet's class, below [`CLASSES_MAX`].
        class: u8,
        /// Credit limit: the maximum overdraft.
        #[serde(rename = "credit_minor")]
        credit: Amount,
        /// Minimum balance that must remain in the wallet.
        #[serde(rename = "floor_minor")]
        floor: Amount,
    },
    /// Returns payments to their payers. The operation must carry the inclusion proofs of their
    /// transactions. Requires the reverser role.
    Reverse {
        /// The token.
        token: TokenId,
        /// The payments and fees to return; by default all that is left of each.
        payments: Vec<PaymentPart>,
        /// Later payments that passed the money on, if the policy follows spent funds. Each payee
        /// returns the amount in place of its payer; by default as much as that payer lacks.
        #[serde(default)]
        trail: Vec<PaymentPart>,
        /// The date for which it counts in the books, not before that of any of the payments. It
        /// also requires the accountant role. If absent, it is the date of the block.
        #[serde(default)]
        value_date: Option<Date>,
        /// The wallets whose shortfall becomes an overdraft, such as a loan. They require a policy
        /// with credit, and the issuer role.
        #[serde(default)]
        overdraw: Vec<WalletId>,
    },
    /// Changes the policy within the limits of the charter. Requires the governor role, and to
    /// raise the supply cap or enable credit also the issuer role.
    SetPolicy {
        /// The token.
        token: TokenId,
        /// The complete new policy.
        policy: Box<Policy>,
    },
    /// Reassigns a role. Requires the governor role.
    SetRole {
        /// The token.
        token: TokenId,
        /// The role with its new holders and threshold.
        grant: Grant,
    },
    /// Replaces a user's keys after a delay in which the user can veto. Requires that user's
    /// guardians.
    Recover {
        /// The user.
        user: UserId,
        /// The new keys.
        access: Box<Access>,
    },
    /// Records that a block was audited. Requires the auditor role.
    Audit {
        /// The token whose auditor signs.
        token: TokenId,
        /// Height of the block.
        height: u64,
        /// The header hash that the auditor found.
        header: Hash,
    },
    /// Takes an amount from a wallet, and from its holds as far as its balance is too small.
    /// Requires the reverser role and a seizable token.
    Seize {
        /// The token.
        token: TokenId,
        /// The wallet that the money is taken from.
        from: WalletId,
        /// The receiving wallet.
        to: WalletId,
        /// The amount.
        #[serde(rename = "amount_minor")]
        amount: Amount,
        /// The payment or claim that it makes good, and against which it counts. The receiving
        /// wallet must be its payer or creditor.
        #[serde(default)]
        loss: Option<Loss>,
        /// The date for which it counts in the books, not before that of a payment that it makes
        /// good. It also requires the accountant role. If absent, it is the date of the block.
        #[serde(default)]
        value_date: Option<Date>,
    },
    /// Pays back what reversals took of payments, as after a dispute that the payee has won. What
    /// the payee only owes is cancelled instead. The operation must carry the inclusion proofs of
    /// the payments' transactions. Requires the reverser role.
    Reinstate {
        /// The token.
        token: TokenId,
        /// The payments and fees that stand again; by default all that was reversed of each.
        payments: Vec<PaymentPart>,
        /// The date for which it counts in the books, not before that of any of the payments. It
        /// also requires the accountant role. If absent, it is the date of the block.
        #[serde(default)]
        value_date: Option<Date>,
        /// The wallets whose shortfall becomes an overdraft, such as a loan. They require a policy
        /// with credit, and the issuer role.
        #[serde(default)]
        overdraw: Vec<WalletId>,
    },
    /// Closes the books up to a date that is over, for good, and records their trial balance.
    /// Requires the accountant role.
    ClosePeriod {
        /// The token.
        token: TokenId,
        /// The last date of the period.
        through: Date,
        /// The height at which the trial balance was computed. The action fails if something was
        /// back-dated since.
        height: u64,
        /// The digest of the trial balance as of that date.
        trial_balance: Hash,
        /// Its lines, by account and then by category, without those that are zero.
        lines: Vec<ClosingLine>,
    },
    /// Cancels what is still owed on a claim. That amount stays reversed, so that it cannot go back
    /// a second time. Requires the reverser role.
    CancelClaim {
        /// The token.
        token: TokenId,
        /// The claim.
        claim: ClaimId,
    },
    /// Makes an entry of the bank's own, such as a loan, a write-off or a correction. It has no fee
    /// or limits, and can overdraw the debited wallet if the policy permits credit. Requires the
    /// issuer role, the approval of that wallet's owner, and for a value date the accountant role.
    Book {
        /// The token.
        token: TokenId,
        /// The wallet that is debited.
        from: WalletId,
        /// The wallet that is credited.
        to: WalletId,
        /// The amount.
        #[serde(rename = "amount_minor")]
        amount: Amount,
        /// The date for which it counts in the books. If absent, the day on which it is executed.
        #[serde(default)]
        value_date: Option<Date>,
    },
    /// Replaces a user's guardians after their delay, in which each of them can veto. Only the
    /// operation `set_guardians` starts it.
    SetGuardians {
        /// The user.
        user: UserId,
        /// The new guardians. There are none if the user removes them.
        grant: Grant,
        /// Their delay, in milliseconds.
        delay_ms: u64,
    },
}

crate::compiled_once!(AdminAction);

/// A request to perform an administrative action.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ActionRequest {
    /// The action.
    pub action: AdminAction,
    /// The justification.
    pub reason: Reason,
    /// Deadline for further approvals, if the role requires them.
    pub expires_ms: u64,
}

impl AdminAction {
    /// Returns the role that the action requires.
    #[must_use]
    pub fn role(&self) -> Role {
        match self {
            Self::Issue { .. } | Self::Redeem { .. } | Self::Book { .. } => Role::Issuer,
            Self::Freeze { .. } | Self::Unfreeze { .. } => Role::Freezer,
            Self::SetTerms { .. } => Role::Approver,
            Self::Reverse { .. }
            | Self::Reinstate { .. }
            | Self::Seize { .. }
            | Self::CancelClaim { .. } => Role::Reverser,
            Self::SetPolicy { .. } | Self::SetRole { .. } => Role::Governor,
            Self::Recover { .. } | Self::SetGuardians { .. } => Role::Guardian,
            Self::Audit { .. } => Role::Auditor,
            Self::ClosePeriod { .. } => Role::Accountant,
        }
    }

    /// Returns the token or user that the action applies to.
    #[must_use]
    pub fn scope(&self) -> Scope {
        match self {
            Self::Issue { token, .. }
            | Self::Redeem { token, .. }
            | Self::Freeze { token, .. }
            | Self::Unfreeze { token, .. }
            | Self::SetTerms { token, .. }
            | Self::Reverse { token, .. }
            | Self::Reinstate { token, .. }
            | Self::CancelClaim { token, .. }
            | Self::Seize { token, .. }
            | Self::SetPolicy { token, .. }
            | Self::SetRole { token, .. }
            | Self::ClosePeriod { token, .. }
            | Self::Book { token, .. }
            | Self::Audit { token, .. } => Scope::Token(*token),
            Self::Recover { user, .. } | Self::SetGuardians { user, .. } => Scope::User(*user),
        }
    }

    /// Returns the roles whose decisions the action could undo. It needs as many approvals as each
    /// of them, so that a single governor cannot remove a maker-checker rule.
    ///
    /// A new policy can end freezing or the allow list, and new governors can do anything.
    #[must_use]
    pub fn affected_roles(&self) -> &[Role] {
        match self {
            Self::SetRole { grant, .. } if grant.role != Role::Governor => {
                std::slice::from_ref(&grant.role)
            }
            Self::SetRole { .. } | Self::SetPolicy { .. } => &Role::TOKEN_ROLES,
            Self::Issue { .. }
            | Self::Redeem { .. }
            | Self::Freeze { .. }
            | Self::Unfreeze { .. }
            | Self::SetTerms { .. }
            | Self::Reverse { .. }
            | Self::Recover { .. }
            | Self::SetGuardians { .. }
            | Self::Audit { .. }
            | Self::Seize { .. }
            | Self::ClosePeriod { .. }
            | Self::Book { .. }
            | Self::Reinstate { .. }
            | Self::CancelClaim { .. } => &[],
        }
    }

    /// Returns the roles that can have to approve besides the action's own, each with its full
    /// threshold: the issuer for what can create money, and the accountant for a value date.
    #[must_use]
    pub fn further_roles(&self) -> &'static [Role] {
        match self {
            Self::SetTerms { credit, .. } if *credit > Amount::ZERO => &[Role::Issuer],
            Self::SetPolicy { .. } => &[Role::Issuer],
            Self::Book { value_date: Some(_), .. } | Self::Seize { value_date: Some(_), .. } => {
                &[Role::Accountant]
            }
            Self::Reverse { value_date, overdraw, .. }
            | Self::Reinstate { value_date, overdraw, .. } => {
                match (value_date, overdraw.as_slice()) {
                    (None, []) => &[],
                    (None, _) => &[Role::Issuer],
                    (Some(_), []) => &[Role::Accountant],
                    (Some(_), _) => &[Role::Issuer, Role::Accountant],
                }
            }
            Self::CancelClaim { .. }
            | Self::Issue { .. }
            | Self::Redeem { .. }
            | Self::Freeze { .. }
            | Self::Unfreeze { .. }
            | Self::SetTerms { .. }
            | Self::SetRole { .. }
            | Self::Recover { .. }
            | Self::SetGuardians { .. }
            | Self::Audit { .. }
            | Self::Seize { .. }
            | Self::Book { .. }
            | Self::ClosePeriod { .. } => &[],
        }
    }

    /// Returns those of the [further roles](Self::further_roles) that must approve now. Terms and
    /// policies need the issuer only if they permit more money than `policy`, the one in force, or
    /// than `credit`, the present credit limit of the wallet whose terms are set.
    #[must_use]
    pub fn required_further_roles(&self, policy: &Policy, credit: Amount) -> &'static [Role] {
        let is_required = match self {
            Self::SetTerms { credit: new, .. } => *new > credit,
            Self::SetPolicy { policy: new, .. } => new.permits_more_money_than(policy),
            _ => true,
        };
        if is_required { self.further_roles() } else { &[] }
    }

    /// Returns the wallet that the action debits with its owner's approval.
    #[must_use]
    pub fn consenting_wallet(&self) -> Option<WalletId> {
        if let Self::Redeem { from, .. } | Self::Book { from, .. } = self {
            Some(*from)
        } else {
            None
        }
    }

    /// Returns the reversal of `payments`, without a trail, a value date or an overdraft.
    #[must_use]
    pub fn reversal(token: TokenId, payments: Vec<PaymentPart>) -> Self {
        Self::Reverse { token, payments, trail: Vec::new(), value_date: None, overdraw: Vec::new() }
    }

    /// Returns the payments that the action reverses, follows, reinstates or makes good.
    #[must_use]
    pub fn payments(&self) -> Vec<PaymentId> {
        match self {
            Self::Reverse { payments, trail, .. } => {
                payments.iter().chain(trail).map(|it| it.payment).collect()
            }
            Self::Reinstate { payments, .. } => payments.iter().map(|it| it.payment).collect(),
            Self::Seize { loss: Some(Loss::Payment(payment)), .. } => vec![*payment],
            _ => Vec::new(),
        }
    }

    /// Returns the distinct transactions of the action's [payments](Self::payments), in the order
    /// in which the operation that executes it must carry their inclusion proofs.
    #[must_use]
    pub fn reversed_transactions(&self) -> Vec<TransactionId> {
        let mut seen = BTreeSet::new();
        self.payments().iter().map(|it| it.transaction).filter(|id| seen.insert(*id)).collect()
    }

    /// Returns whether the action undoes [payments](Self::payments) or their reversal, and so takes
    /// inclusion proofs.
    #[must_use]
    pub fn is_reversal(&self) -> bool {
        !self.payments().is_empty()
    }

    fn check_parts(
        &self,
        payments: &[PaymentPart],
        trail: &[PaymentPart],
        overdraw: &[WalletId],
    ) -> FieldResult {
        let count = payments.len() + trail.len();
        if payments.is_empty()
            || count > REVERSED_PAYMENTS_MAX
            || BTreeSet::from_iter(self.payments()).len() < count
            || self.reversed_transactions().len() > ORIGINALS_MAX
        {
            return Err((Refusal::InvalidReversal, "payments"));
        }
        if overdraw.len() > ORIGINALS_MAX {
            return Err((Refusal::InvalidReversal, "overdraw"));
        }
        payments
            .iter()
            .chain(trail)
            .filter_map(|it| it.amount.as_ref())
            .try_for_each(check_positive)
    }

    fn validate(&self) -> ValidationResult {
        match self {
            Self::Seize { from, to, amount, .. } | Self::Book { from, to, amount, .. } => {
                Ok(check_payment(*from, *to, amount, "")?)
            }
            Self::Reinstate { payments, overdraw, .. } => {
                Ok(self.check_parts(payments, &[], overdraw)?)
            }
            Self::Issue { amount, .. } | Self::Redeem { amount, .. } => Ok(check_positive(amount)?),
            Self::SetTerms { class, credit, floor, .. } => {
                if usize::from(*class) >= CLASSES_MAX {
                    return Err(ValidationError::new(Refusal::InvalidTerms, "class"));
                }
                if credit.0 > 0 && floor.0 > 0 {
                    return Err(ValidationError::new(Refusal::InvalidTerms, "floor"));
                }
                Ok(())
            }
            Self::Reverse { payments, trail, overdraw, .. } => {
                Ok(self.check_parts(payments, trail, overdraw)?)
            }
            Self::SetPolicy { policy, .. } => check_policy(policy),
            Self::SetRole { grant, .. } => grant
                .check_token_role()
                .map_err(|error| ValidationError::from(error).within("grant")),
            Self::Recover { access, .. } => {
                Ok(access.check().map_err(|_| (Refusal::InvalidKeys, "access"))?)
            }
            Self::SetGuardians { .. } => Err(ValidationError::new(Refusal::SystemOnly, "type")),
            Self::ClosePeriod { token, through, trial_balance, lines, .. } => {
                Ok(check_closing(*token, *through, lines, *trial_balance)?)
            }
            Self::Freeze { .. }
            | Self::Unfreeze { .. }
            | Self::Audit { .. }
            | Self::CancelClaim { .. } => Ok(()),
        }
    }
}

fn check_users(users: &[UserId], max: usize) -> bool {
    (1..=max).contains(&users.len()) && users.is_sorted_by(|a, b| a < b)
}

/// Validates the parties of a bundle: 1 … [`PARTIES_MAX`], distinct and in ascending order.
pub(crate) fn check_parties(parties: &[UserId], field: &'static str) -> FieldResult {
    if check_users(parties, PARTIES_MAX) { Ok(()) } else { Err((Refusal::InvalidParties, field)) }
}

pub(crate) fn check_policy(policy: &Policy) -> ValidationResult {
    policy
        .check()
        .map_err(|field| ValidationError::new(Refusal::InvalidPolicy, field).within("policy"))
}

impl Grant {
    /// Returns the grant that removes a user's guardians.
    #[must_use]
    pub fn no_guardians() -> Self {
        Self { role: Role::Guardian, holders: Vec::new(), threshold: 1 }
    }

    /// Validates the holders and the threshold.
    ///
    /// # Errors
    /// Returns the refusal and the offending field.
    pub fn check(&self) -> Result<(), (Refusal, &'static str)> {
        if !check_users(&self.holders, HOLDERS_MAX) {
            return Err((Refusal::InvalidRole, "holders"));
        }
        if self.threshold == 0 || usize::from(self.threshold) > self.holders.len() {
            return Err((Refusal::InvalidRole, "threshold"));
        }
        Ok(())
    }

    /// Validates like [`Grant::check`] and also rejects the guardian role, which tokens do not
    /// have.
    pub(crate) fn check_token_role(&self) -> FieldResult {
        if self.role == Role::Guardian {
            return Err((Refusal::InvalidRole, "role"));
        }
        self.check()
    }
}

impl Reason {
    pub(crate) fn check(&self) -> ValidationResult {
        let code = self.code.as_bytes();
        let is_valid = (1..=REASON_CODE_MAX).contains(&code.len())
            && code.iter().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || *c == b'_');
        if !is_valid {
            return Err(ValidationError::new(Refusal::InvalidReason, "reason.code"));
        }
        check_reference(&self.reference)
            .map_err(|wrong| ValidationError::from(wrong).within("reason"))
    }
}

impl ActionRequest {
    pub(crate) fn check(&self) -> ValidationResult {
        self.reason.check()?;
        self.action.validate().map_err(|error| error.within("action"))
    }
}

impl Recurrence {
    pub(crate) fn check(&self) -> FieldResult {
        match self {
            Self::Milliseconds(length) if *length < INTERVAL_MIN_MS => {
                Err((Refusal::InvalidSchedule, "every.milliseconds"))
            }
            Self::Months(0 | 121..) => Err((Refusal::InvalidSchedule, "every.months")),
            Self::Local { unit: CalendarUnit::Days, count: 0 | 3_661.., .. }
            | Self::Local { unit: CalendarUnit::Months, count: 0 | 121.., .. } => {
                Err((Refusal::InvalidSchedule, "every.local.count"))
            }
            Self::Local { time_zone, .. } if parse_time_zone(time_zone).is_none() => {
                Err((Refusal::InvalidTimeZone, "every.local.time_zone"))
            }
            _ => Ok(()),
        }
    }
}

impl OnInsufficientFunds {
    pub(crate) fn check(self) -> FieldResult {
        match self {
            Self::Retry { after_ms, times } if after_ms < INTERVAL_MIN_MS || times == 0 => {
                Err((Refusal::InvalidSchedule, "on_insufficient_funds"))
            }
            _ => Ok(()),
        }
    }
}

/// Inclusion proof of a wallet state that a transaction wrote, and so of its postings.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StateEvidence {
    /// Zero-based index of the state among the receipt's rows.
    pub index: u32,
    /// RFC 6962 path from the state to the receipt's rows root, lowest first.
    pub path: Vec<Hash>,
    /// The state after the transaction.
    pub state: WalletStateRecord,
    /// All postings of the transaction that touch the state, which commits to them.
    pub postings: Vec<NumberedPosting>,
}

/// Inclusion proof of postings of a transaction, verifiable against its block's header hash. A
/// reversal carries one for each transaction.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(remote = "Self", deny_unknown_fields)]
pub struct ReversalEvidence {
    /// Header of the block.
    pub header: Header,
    /// The transaction record, which contains the position in the block.
    pub record: TransactionRecord,
    /// The transaction's receipt.
    pub receipt: Receipt,
    /// RFC 6962 path of the receipt, lowest first. The tree has one leaf per transaction of the
    /// block.
    pub path: Vec<Hash>,
    /// Wallet states that the transaction wrote. The payer's or the payee's proves a posting, and
    /// the others can be left out.
    pub states: Vec<StateEvidence>,
}

crate::compiled_once!(ReversalEvidence);

impl ReversalEvidence {
    /// Returns the postings that the evidence shows, by number.
    #[must_use]
    pub fn postings(&self) -> BTreeMap<u32, &Posting> {
        self.states.iter().flat_map(|it| &it.postings).map(|it| (it.number, &it.posting)).collect()
    }

    /// Returns what a reversal of the whole transaction names in `token`: each reversible posting,
    /// except the fees of those that are not.
    #[must_use]
    pub fn reversible(&self, token: TokenId) -> Vec<(PaymentId, &Posting)> {
        let (postings, transaction) = (self.postings(), self.record.id);
        let is_named = |&(number, it): &(&u32, &&Posting)| {
            let cause = number.saturating_sub((it.kind == PostingKind::Fee).into());
            let is_cause_reversible = postings.get(&cause).is_some_and(|it| it.is_reversible());
            it.token == token && it.is_reversible() && is_cause_reversible
        };
        let named = postings.iter().filter(is_named);
        named.map(|(&posting, it)| (PaymentId { transaction, posting }, *it)).collect()
    }

    /// Drops the states that are not needed to prove `payments`. The author of a transaction could
    /// otherwise make its evidence too large to be sent.
    #[must_use]
    pub fn trimmed(mut self, payments: &[PaymentId]) -> Self {
        let own = payments.iter().filter(|it| it.transaction == self.record.id);
        let mut wanted: BTreeSet<u32> = own.map(|it| it.posting).collect();
        self.states.sort_by_cached_key(|state| {
            let proven = state.postings.iter().filter(|it| wanted.contains(&it.number));
            (std::cmp::Reverse(proven.count()), state.postings.len())
        });
        self.states.retain(|state| {
            state.postings.iter().filter(|it| wanted.remove(&it.number)).count() > 0
        });
        self
    }
}

/// Returns the salted commitment to a personal attribute. The value and the salt stay off the
/// ledger; once they are deleted, the commitment reveals nothing.
#[must_use]
pub fn attribute_commitment(salt: &[u8; 32], name: &str, value: &str) -> Hash {
    let length = (name.len() as u64).to_le_bytes();
    hash::digest(TAG_ATTRIBUTE, &[salt, &length, name.as_bytes(), value.as_bytes()])
}

pub(crate) fn check_attribute_name(name: &str) -> FieldResult {
    let is_valid = (1..=ATTRIBUTE_NAME_MAX).contains(&name.len())
        && name.bytes().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'_');
    if is_valid { Ok(()) } else { Err((Refusal::InvalidAttribute, "name")) }
}

impl RowKey {
    /// Returns the key of a role's authority record.
    #[must_use]
    pub fn authority(scope: Scope, role: Role) -> Self {
        match scope {
            Scope::Token(token) => Self::padded([&token.0.to_be_bytes(), &[0, role as u8]]),
            Scope::User(user) => Self::padded([&user.0, &[1, role as u8]]),
        }
    }

    /// Returns the key of a freeze.
    #[must_use]
    pub fn freeze(token: TokenId, target: FreezeTarget) -> Self {
        let (id, kind) = match target {
            FreezeTarget::Wallet(wallet) => (wallet.0, 0),
            FreezeTarget::User(user) => (user.0, 1),
            FreezeTarget::Token => ([0; 16], 2),
        };
        let [a, b, c, d] = token.0.to_be_bytes();
        Self::padded([&id, &[kind, a, b, c, d]])
    }
}
