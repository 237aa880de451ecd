//! Postings: single movements of money between two accounts. The [journal](crate::journal) orders
//! them and commits to them, and re-exports these types.

use crate::amount::Amount;
use crate::contract::Address;
use crate::date::Date;
use crate::id::{
    ActionId, BridgeId, BundleId, ClaimId, ClientId, NettingId, OrderId, PaymentId,
    PaymentRequestId, PendingId, ScheduleId, TokenId, WalletId,
};
use crate::interest::InterestPeriod;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use std::fmt;

/// The side of a posting that an account is on.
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
pub enum Side {
    /// Money leaves the account.
    Debit,
    /// Money arrives in the account.
    Credit,
}

impl Side {
    /// Returns the other side.
    #[must_use]
    pub fn opposite(self) -> Self {
        if self == Self::Debit { Self::Credit } else { Self::Debit }
    }

    /// Returns `debit` or `credit`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Debit => "debit",
            Self::Credit => "credit",
        }
    }
}

/// An account of the journal, in one token.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Account {
    /// A wallet's balance less its overdraft.
    Balance(WalletId),
    /// A wallet's held funds.
    Reserved(WalletId),
    /// The source of issued and the destination of redeemed money. Its balance is minus the supply.
    Issuance,
    /// The funds that a netting holds for its members.
    Netting(NettingId),
    /// The other side in a reversal between wallets that did not pay each other. It is zero after
    /// every operation.
    Clearing,
    /// A wallet at another bank. Money that goes there is redeemed, and money that comes from there
    /// is issued, so this is part of the issuance account.
    Interbank {
        /// The other bank's token.
        token: TokenId,
        /// The wallet that pays or is paid in that token.
        wallet: WalletId,
    },
    /// A wallet on another ledger that has the same token. Its balance is the ledger's position
    /// towards that one.
    Remote {
        /// This ledger's client of the other one.
        ledger: ClientId,
        /// The wallet. It is absent if the money is issued or redeemed there.
        wallet: Option<WalletId>,
    },
}

impl Account {
    /// Returns the wallet that the account belongs to, if any.
    #[must_use]
    pub fn wallet(self) -> Option<WalletId> {
        match self {
            Self::Balance(wallet) | Self::Reserved(wallet) => Some(wallet),
            Self::Issuance
            | Self::Netting(_)
            | Self::Clearing
            | Self::Interbank { .. }
            | Self::Remote { .. } => None,
        }
    }

    /// Returns the wallet that pays or is paid through the account, at any bank and on any ledger.
    #[must_use]
    pub fn party(self) -> Option<WalletId> {
        match self {
            Self::Interbank { wallet, .. } => Some(wallet),
            Self::Remote { wallet, .. } => wallet,
            _ => self.wallet(),
        }
    }

    /// Returns the balance of a wallet, which is on this ledger unless `ledger` names another.
    #[inline]
    #[must_use]
    pub fn on(ledger: Option<ClientId>, wallet: WalletId) -> Self {
        ledger.map_or(Self::Balance(wallet), |ledger| Self::Remote { ledger, wallet: Some(wallet) })
    }

    /// Returns the client of the other ledger, if the account is there.
    #[inline]
    #[must_use]
    pub fn ledger(self) -> Option<ClientId> {
        if let Self::Remote { ledger, .. } = self { Some(ledger) } else { None }
    }

    /// Returns the token of the other bank, if this is a wallet there.
    #[must_use]
    pub fn other_token(self) -> Option<TokenId> {
        if let Self::Interbank { token, .. } = self { Some(token) } else { None }
    }

    /// Returns whether a debit of the account issues money, and a credit redeems it.
    #[must_use]
    pub fn changes_supply(self) -> bool {
        matches!(self, Self::Issuance | Self::Interbank { .. })
    }

    /// Returns `balance`, `reserved`, `issuance`, `netting`, `clearing`, `interbank` or `remote`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Balance(_) => "balance",
            Self::Reserved(_) => "reserved",
            Self::Issuance => "issuance",
            Self::Netting(_) => "netting",
            Self::Clearing => "clearing",
            Self::Interbank { .. } => "interbank",
            Self::Remote { .. } => "remote",
        }
    }
}

/// Displays the id of the wallet, netting or other ledger, or else the name.
impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Balance(wallet)
            | Self::Reserved(wallet)
            | Self::Interbank { wallet, .. }
            | Self::Remote { wallet: Some(wallet), .. } => wallet.fmt(f),
            Self::Remote { ledger, wallet: None } => ledger.fmt(f),
            Self::Issuance | Self::Clearing => f.pad(self.name()),
            Self::Netting(netting) => netting.fmt(f),
        }
    }
}

/// The rule by which money moved.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum PostingKind {
    /// An issuance, or a balance of the genesis.
    Issue,
    /// A redemption.
    Redeem,
    /// A transfer.
    Payment,
    /// The fee for the preceding posting.
    Fee,
    /// A hold of an amount and its fee.
    Hold,
    /// The captured part of a hold.
    Capture,
    /// The return of a released hold, or of the part that was not captured.
    Release,
    /// The return of an expired hold.
    Expiry,
    /// Interest.
    Interest,
    /// A scheduled payment.
    Schedule,
    /// A leg of a bundle.
    Bundle,
    /// Money that a reversal took back, or that was paid back after one.
    Reversal,
    /// The settlement of a claim.
    Claim,
    /// A refund.
    Refund,
    /// A queued payment that was settled by netting.
    Netting,
    /// A payment into a netting.
    PayIn,
    /// A payment out of a netting.
    PayOut,
    /// A move from a home wallet to its zone wallet.
    Charge,
    /// A move from a zone wallet to its home wallet.
    Recall,
    /// The settlement of an order, or the delivery of its mirror money or goods.
    Order,
    /// Mirror money that is issued or redeemed to follow a zone wallet.
    Sync,
    /// Money that enters or leaves the escrow of a bridge, or a guest token that it issues.
    Bridge,
    /// Money that the token's reverser seized.
    Seizure,
    /// A part of a split.
    Split,
    /// An entry that was moved in from another ledger.
    Import,
    /// A payment of what one bank owes another.
    Settlement,
    /// An entry of the bank's own, such as a loan, a write-off or a correction.
    Booking,
    /// A payment that the payee's ledger has sent back, or its fee. Its reference is the reason.
    Return,
}

impl PostingKind {
    /// Returns whether a posting of this kind is a payment, which has a [`PaymentId`] and can be
    /// refunded.
    #[must_use]
    pub fn is_payment(self) -> bool {
        matches!(
            self,
            Self::Payment
                | Self::Capture
                | Self::Schedule
                | Self::Bundle
                | Self::Netting
                | Self::Order
                | Self::Split
        )
    }

    /// Returns the name that JSON uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Issue => "issue",
            Self::Redeem => "redeem",
            Self::Payment => "payment",
            Self::Fee => "fee",
            Self::Hold => "hold",
            Self::Capture => "capture",
            Self::Release => "release",
            Self::Expiry => "expiry",
            Self::Interest => "interest",
            Self::Schedule => "schedule",
            Self::Bundle => "bundle",
            Self::Reversal => "reversal",
            Self::Claim => "claim",
            Self::Refund => "refund",
            Self::Netting => "netting",
            Self::PayIn => "pay_in",
            Self::PayOut => "pay_out",
            Self::Charge => "charge",
            Self::Recall => "recall",
            Self::Order => "order",
            Self::Sync => "sync",
            Self::Bridge => "bridge",
            Self::Seizure => "seizure",
            Self::Split => "split",
            Self::Import => "import",
            Self::Settlement => "settlement",
            Self::Booking => "booking",
            Self::Return => "return",
        }
    }
}

/// The days for which a posting books interest, with what its reversal needs to free them again.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct AccruedPeriod {
    /// The days.
    pub period: InterestPeriod,
    /// The side whose balances bore the interest: the payee's credit, or the payer's debit.
    pub side: Side,
    /// The last day for which interest had accrued on that side before.
    pub previous: Option<Date>,
}

/// Where money from another ledger was debited.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct Arrival {
    /// The posting on that ledger.
    pub origin: PaymentId,
    /// For a refund, the payment on this ledger that it refunds.
    pub refund_of: Option<PaymentId>,
}

/// The object that caused a posting.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Item {
    /// A hold.
    Pending(PendingId),
    /// A bundle.
    Bundle(BundleId),
    /// A schedule.
    Schedule(ScheduleId),
    /// An administrative action.
    Action(ActionId),
    /// A claim.
    Claim(ClaimId),
    /// The payment that is refunded or returned, or that a seizure makes good.
    Payment(PaymentId),
    /// An order.
    Order(OrderId),
    /// The contract that the operation called or deployed.
    Contract(Address),
    /// A bridge.
    Bridge(BridgeId),
    /// A payment request.
    Request(PaymentRequestId),
    /// The period whose interest is paid or reversed.
    Period(AccruedPeriod),
    /// A debit on another ledger.
    Arrival(Arrival),
}

/// Displays the item's id.
impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pending(id) => id.fmt(f),
            Self::Bundle(id) => id.fmt(f),
            Self::Schedule(id) => id.fmt(f),
            Self::Action(id) => id.fmt(f),
            Self::Claim(id) => id.fmt(f),
            Self::Payment(id) => id.fmt(f),
            Self::Order(id) => id.fmt(f),
            Self::Contract(address) => address.fmt(f),
            Self::Bridge(id) => id.fmt(f),
            Self::Request(id) => id.fmt(f),
            Self::Period(it) => it.period.fmt(f),
            Self::Arrival(it) => it.refund_of.unwrap_or(it.origin).fmt(f),
        }
    }
}

/// A movement of money from one account to another. A transaction numbers its postings from 0, in
/// order of execution.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct Posting {
    /// Zero-based index of the operation that caused the posting.
    pub operation: u32,
    /// The rule that moved the money.
    pub kind: PostingKind,
    /// The token.
    pub token: TokenId,
    /// The account that is debited.
    pub from: Account,
    /// The account that is credited.
    pub to: Account,
    /// The amount; never zero.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// The payment's reference, or empty.
    pub reference: String,
    /// The object that caused the posting, if any.
    pub item: Option<Item>,
    /// The date for which it counts in the books. If absent, that is the date of its block.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_date: Option<Date>,
}

/// A posting with its number in its transaction.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct NumberedPosting {
    /// Zero-based index among all postings of the transaction.
    pub number: u32,
    /// The posting.
    pub posting: Posting,
}

/// The two accounts of a posting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AccountPair {
    /// The account that is debited.
    pub from: Account,
    /// The account that is credited.
    pub to: Account,
}

impl AccountPair {
    /// Returns the accounts of a payment from one wallet's balance to another's.
    #[must_use]
    pub fn balances(from: WalletId, to: WalletId) -> Self {
        Self { from: Account::Balance(from), to: Account::Balance(to) }
    }
}

/// The postings of a transaction. A simple transfer has one.
pub type Postings = SmallVec<[Posting; 1]>;

impl Posting {
    /// Returns a posting of operation 0, without reference or item.
    #[must_use]
    pub fn new(
        kind: PostingKind,
        token: TokenId,
        AccountPair { from, to }: AccountPair,
        amount: Amount,
    ) -> Self {
        let (reference, item, value_date) = (String::new(), None, None);
        Self { operation: 0, kind, token, from, to, amount, reference, item, value_date }
    }

    /// Sets the reference.
    #[must_use]
    pub fn with_reference(self, reference: &str) -> Self {
        Self { reference: reference.to_owned(), ..self }
    }

    /// Sets the item.
    #[must_use]
    pub fn with_item(self, item: Item) -> Self {
        Self { item: Some(item), ..self }
    }

    /// Returns whether this is a posting that [`Posting::implied_by`] returns.
    #[must_use]
    pub fn is_implied(&self) -> bool {
        matches!(self.kind, PostingKind::Issue | PostingKind::Redeem | PostingKind::Payment)
            && self.item.is_none()
            && !self.has_two_legs()
    }

    /// Returns whether the payer and the payee are at two banks or on two ledgers. An operation
    /// that has such a posting implies none.
    #[must_use]
    pub fn has_two_legs(&self) -> bool {
        self.is_interbank() || self.other_ledger().is_some()
    }

    /// Returns whether it has a part that protocol version 1 lacks.
    #[must_use]
    pub fn is_new(&self) -> bool {
        self.other_ledger().is_some()
            || self.kind == PostingKind::Return
            || self.arrival().is_some()
    }

    /// Returns the client of the ledger that the money comes from or goes to, if it crosses.
    #[must_use]
    pub fn other_ledger(&self) -> Option<ClientId> {
        self.from.ledger().or(self.to.ledger())
    }

    /// Returns where the money was debited, if it has come from another ledger.
    #[must_use]
    pub fn arrival(&self) -> Option<Arrival> {
        if let Some(Item::Arrival(arrival)) = self.item { Some(arrival) } else { None }
    }

    /// Returns the payment of this ledger that it refunds, returns or makes good.
    #[must_use]
    pub fn counts_against(&self) -> Option<PaymentId> {
        match self.item? {
            Item::Payment(payment) => Some(payment),
            Item::Arrival(arrival) => arrival.refund_of,
            _ => None,
        }
    }

    /// Returns whether this is a leg of a payment between two banks. The leg that credits the payee
    /// is directly followed by the one that debits the payer.
    #[must_use]
    pub fn is_interbank(&self) -> bool {
        self.from.other_token().or(self.to.other_token()).is_some()
    }

    /// Returns whether a reversal can return the posting: it paid a wallet from another one, at any
    /// bank and on any ledger. What completes a reversal or a return, or crosses a bridge, is
    /// final.
    #[must_use]
    pub fn is_reversible(&self) -> bool {
        self.from.party().is_some()
            && self.to.wallet().is_some_and(|payee| Some(payee) != self.from.wallet())
            && !matches!(
                self.kind,
                PostingKind::Reversal
                    | PostingKind::Claim
                    | PostingKind::Bridge
                    | PostingKind::Return
            )
    }

    /// Returns the first day on which the posting bears interest, given its value date. That is the
    /// value date, except that interest bears none within its own period.
    #[must_use]
    pub fn bears_interest_from(&self, value_date: Date) -> Date {
        let Some(Item::Period(AccruedPeriod { period, .. })) = self.item else { return value_date };
        value_date.max(period.last.plus_days(1).unwrap_or(Date::MAX))
    }

    /// Returns the keys of the distinct wallet states that the posting changes.
    pub fn states(&self) -> impl Iterator<Item = (WalletId, TokenId)> + use<> {
        let (from, token) = (self.from.wallet(), self.token);
        let to = self.to.wallet().filter(|to| Some(*to) != from);
        [from, to].into_iter().flatten().map(move |wallet| (wallet, token))
    }
}
