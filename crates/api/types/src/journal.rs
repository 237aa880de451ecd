//! The journal in the API: entries and payments. Statements are in
//! [`Statement`].
//!
//! A *debit* takes money out of an account and a *credit* puts money into it, as on a bank
//! statement. Amounts are in the token's smallest unit.
//!
//! A wallet's *booked* balance is the sum of its two accounts: held money is still its own.

use crate::payments::{MovementKind, PaymentStatus, PaymentStep};
use crate::schema;
use borsh::{BorshDeserialize, BorshSerialize};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use kanjo_types::journal::{Account, Balances, JournalLine, Posting, PostingKind, Side};
use kanjo_types::{
    Amount, ClientId, Date, PaymentId, ResultCode, SignedAmount, TokenId, TransactionId, UserId,
    WalletId,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

pub use crate::statement::{
    DateBasis, END_OF_TIME_MS, Period, PeriodError, Statement, StatementQuery, TotalTooLarge,
};

/// Returns whether a posting is booked: it does more than set money aside or release it.
#[must_use]
pub fn is_booked(posting: &Posting) -> bool {
    posting.from == posting.to
        || posting.from.wallet().is_none_or(|wallet| posting.to.wallet() != Some(wallet))
}

/// Returns the booked balance of a wallet's accounts. The ledger keeps it in range.
#[must_use]
pub fn booked_balance(Balances { balance, reserved }: Balances) -> SignedAmount {
    SignedAmount::between(balance.loss(), balance.gain().saturating_add(reserved.0))
}

/// Returns the booked balance after a line, or `None` if its account belongs to no wallet. Neither
/// side of a hold or a release changes it.
#[must_use]
pub fn booked_after(line: &JournalLine) -> Option<SignedAmount> {
    let (mut after, posting) = (line.after?, &line.posting);
    if line.side == Side::Debit && !is_booked(posting) {
        after = after.apply(posting.to, Side::Credit, posting.amount)?;
    }
    Some(booked_balance(after))
}

/// A token with what is needed to display its amounts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenUnit {
    /// Token id.
    pub id: TokenId,
    /// Token symbol.
    pub symbol: String,
    /// Decimal places.
    pub decimals: u8,
    /// The time zone of its books, if it has any.
    pub books_zone: Option<TimeZone>,
}

/// The kind of an account.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum AccountKind {
    /// A wallet's balance less its overdraft.
    Balance,
    /// A wallet's held funds.
    Reserved,
    /// The source of issued and the destination of redeemed money.
    Issuance,
    /// The funds that a netting holds for its members.
    Netting,
    /// The other side in a reversal between wallets that did not pay each other. It is zero after
    /// every operation.
    Clearing,
    /// The part of the issuance account through which money goes to another bank or comes from it.
    Interbank,
    /// What has gone to another ledger that has the token, less what has come from it.
    Remote,
}

impl From<Account> for AccountKind {
    fn from(account: Account) -> Self {
        match account {
            Account::Balance(_) => Self::Balance,
            Account::Reserved(_) => Self::Reserved,
            Account::Issuance => Self::Issuance,
            Account::Netting(_) => Self::Netting,
            Account::Clearing => Self::Clearing,
            Account::Interbank { .. } => Self::Interbank,
            Account::Remote { .. } => Self::Remote,
        }
    }
}

impl AccountKind {
    /// Returns the name that JSON uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Balance => "balance",
            Self::Reserved => "reserved",
            Self::Issuance => "issuance",
            Self::Netting => "netting",
            Self::Clearing => "clearing",
            Self::Interbank => "interbank",
            Self::Remote => "remote",
        }
    }
}

/// The label that a transaction gave to one of its operations.
#[derive(
    Debug, Clone, PartialEq, Eq, Serialize, Deserialize, BorshSerialize, BorshDeserialize, ToSchema,
)]
pub struct PaymentLabel {
    /// The transaction's author, among whose payments the external id is unique.
    #[schema(value_type = schema::UserId)]
    pub namespace: UserId,
    /// The payment's id in the author's own system.
    #[schema(examples("order-1042"))]
    pub external_id: Option<String>,
    /// The category.
    #[schema(examples("groceries"))]
    pub category: Option<String>,
    /// The metadata.
    pub metadata: BTreeMap<String, String>,
}

impl PaymentLabel {
    /// Copies the label that a transaction of the author `namespace` gave.
    #[must_use]
    pub fn new(namespace: UserId, label: kanjo_types::label::Label<'_>) -> Self {
        Self {
            namespace,
            external_id: label.external_id.map(str::to_owned),
            category: label.category.map(str::to_owned),
            metadata: label.metadata.clone(),
        }
    }
}

/// One side of a posting. `height`, `position`, `posting` and `direction` identify it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JournalEntry {
    /// Id of the transaction; the chain id for a balance of the genesis.
    #[schema(value_type = schema::TransactionId)]
    pub transaction_id: TransactionId,
    /// Height of the block.
    pub height: u64,
    /// Position of the transaction in the block.
    pub position: u32,
    /// Zero-based index of the operation.
    pub operation: u32,
    /// Zero-based number of the posting in the transaction.
    pub posting: u32,
    /// Time of the block, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// The date for which the entry counts. Unless it was back-dated, that is the date of
    /// `time_ms`: in the time zone of the token's books, or else of the statement, or else in UTC.
    #[schema(format = Date, examples("2026-03-01"))]
    pub value_date: String,
    /// The wallet; null unless the account is `balance` or `reserved`.
    #[schema(value_type = Option<schema::WalletId>)]
    pub wallet: Option<WalletId>,
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// Token symbol.
    #[schema(examples("JPY"))]
    pub symbol: String,
    /// Decimal places of the token.
    pub decimals: u8,
    /// The account that changed.
    pub account: AccountKind,
    /// `debit` if money left the account, `credit` if it arrived.
    #[schema(value_type = schema::Side)]
    pub direction: Side,
    /// The amount; never zero.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// The rule that moved the money.
    #[schema(value_type = schema::PostingKind)]
    pub kind: PostingKind,
    /// The other side: a wallet id, a netting id, `issuance` or `clearing`. A hold and its release
    /// stay within the wallet.
    #[schema(examples("issuance"))]
    pub counterparty: String,
    /// The token of the counterparty's bank, if that is another one.
    #[schema(value_type = Option<schema::TokenId>)]
    #[serde(default)]
    pub counterparty_token: Option<TokenId>,
    /// The payee name of the other side, if the node has one. Only the booked entries of a
    /// statement carry it. Proofs do not cover it.
    #[serde(default)]
    #[schema(examples("Cafe Sakura"))]
    pub counterparty_name: Option<String>,
    /// The payment's reference, or empty.
    #[schema(examples("invoice 17"))]
    pub reference: String,
    /// The id of the hold, bundle, schedule, action, claim or refunded payment behind the posting.
    pub item: Option<String>,
    /// The posting's id if it is a payment, which its receiver can refund.
    #[schema(value_type = Option<schema::PaymentId>)]
    pub payment_id: Option<PaymentId>,
    /// The payment that the posting refunds.
    #[schema(value_type = Option<schema::PaymentId>)]
    pub refunded_payment: Option<PaymentId>,
    /// For money from another ledger, the id of its debit there.
    #[schema(value_type = Option<schema::PaymentId>)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<PaymentId>,
    /// The operation's label, completed by that of the hold, bundle or payment from which the
    /// posting stems, as far as the client may read them. Proofs do not cover it.
    pub label: Option<PaymentLabel>,
    /// Whether a label that the entry may inherit is in a block that the node could not read.
    #[serde(default)]
    pub label_unavailable: bool,
    /// False if the posting only sets money aside or releases it, within one wallet.
    pub is_booked: bool,
    /// The wallet's booked balance after this entry, which includes its held funds; null without a
    /// wallet.
    #[schema(value_type = Option<schema::SignedAmount>)]
    #[serde(rename = "booked_minor")]
    pub booked: Option<SignedAmount>,
    /// The wallet's balance less its overdraft after this entry, without its held funds; null
    /// without a wallet.
    #[schema(value_type = Option<schema::SignedAmount>)]
    #[serde(rename = "balance_minor")]
    pub balance: Option<SignedAmount>,
    /// The wallet's held funds after this entry; null without a wallet.
    #[schema(value_type = Option<schema::Amount>)]
    #[serde(rename = "reserved_minor")]
    pub reserved: Option<Amount>,
}

/// Returns a time in a zone. Block times never exceed the calendar; others saturate.
pub(crate) fn zoned(time_ms: u64, zone: &TimeZone) -> jiff::ZonedDateTime {
    let time = i64::try_from(time_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    time.unwrap_or(Timestamp::MAX).to_zoned_datetime(zone.clone())
}

impl JournalEntry {
    /// Converts a line in the token `unit`, without a label. `zone` decides the value date if the
    /// token has no books.
    #[must_use]
    pub fn new(line: JournalLine, unit: &TokenUnit, zone: &TimeZone) -> Self {
        Self {
            transaction_id: line.transaction,
            height: line.height,
            position: line.position,
            operation: line.posting.operation,
            posting: line.number,
            time_ms: line.time_ms,
            value_date: line.value_date(unit.books_zone.as_ref().unwrap_or(zone)).to_string(),
            wallet: line.account().wallet(),
            token: line.posting.token,
            symbol: unit.symbol.clone(),
            decimals: unit.decimals,
            account: line.account().into(),
            direction: line.side,
            amount: line.posting.amount,
            kind: line.posting.kind,
            counterparty: line.counterparty().to_string(),
            counterparty_token: line.counterparty().other_token(),
            counterparty_name: None,
            item: line.posting.item.map(|item| item.to_string()),
            payment_id: line.payment(),
            refunded_payment: line.refunded_payment(),
            origin: line.posting.arrival().map(|it| it.origin),
            label: None,
            label_unavailable: false,
            is_booked: is_booked(&line.posting),
            booked: booked_after(&line),
            balance: line.after.map(|after| after.balance),
            reserved: line.after.map(|after| after.reserved),
            reference: line.posting.reference,
        }
    }

    /// Returns the wallet that the other side is or names, if any.
    #[must_use]
    pub fn counterparty_wallet(&self) -> Option<WalletId> {
        let mut words = self.counterparty.split(|it: char| !it.is_ascii_alphanumeric());
        words.find_map(|word| word.parse().ok())
    }

    /// Returns the date of the entry's block in `zone`.
    #[must_use]
    pub fn booking_date(&self, zone: &TimeZone) -> jiff::civil::Date {
        zoned(self.time_ms, zone).date()
    }
}

/// A page of a wallet's journal in one token, oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JournalPage {
    /// The entries. A page can be shorter than its limit although more follow.
    pub entries: Vec<JournalEntry>,
    /// Pass as `cursor` to get the next page; null on the last page.
    pub next_cursor: Option<String>,
}

/// A payment: a transfer, a capture, a scheduled or netted payment, or a leg of a bundle. It can
/// also be a refund, or a payment or hold that failed. A payment between banks has an id in each
/// bank's token. That in the payee's token, which has `payer_token`, is the one to refund.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PaymentView {
    /// Payment id.
    #[schema(value_type = schema::PaymentId)]
    pub id: PaymentId,
    /// Between banks, its id in the other bank's token. From another ledger, its id there.
    #[schema(value_type = Option<schema::PaymentId>)]
    #[serde(default)]
    pub other_id: Option<PaymentId>,
    /// The present status.
    pub status: PaymentStatus,
    /// The reason if the status is `failed`.
    #[schema(value_type = Option<schema::ResultCode>)]
    pub failure: Option<ResultCode>,
    /// The reason if the status is `returned`.
    #[schema(value_type = Option<schema::ResultCode>)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub return_reason: Option<ResultCode>,
    /// Id of the transaction.
    #[schema(value_type = schema::TransactionId)]
    pub transaction_id: TransactionId,
    /// Height of the block.
    pub height: u64,
    /// Time of the block, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// Zero-based index of the operation.
    pub operation: u32,
    /// The rule that made the payment.
    #[schema(value_type = schema::PostingKind)]
    pub kind: PostingKind,
    /// Its kind as a movement, which tells a Wallets Manager's top-ups and withdrawals apart.
    pub movement_kind: MovementKind,
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// Token symbol.
    #[schema(examples("JPY"))]
    pub symbol: String,
    /// Decimal places of the token.
    pub decimals: u8,
    /// The wallet that paid.
    #[schema(value_type = schema::WalletId)]
    pub from: WalletId,
    /// The wallet that was paid.
    #[schema(value_type = schema::WalletId)]
    pub to: WalletId,
    /// The token of the payer's bank, if that is another one.
    #[schema(value_type = Option<schema::TokenId>)]
    #[serde(default)]
    pub payer_token: Option<TokenId>,
    /// The token of the payee's bank, if that is another one.
    #[schema(value_type = Option<schema::TokenId>)]
    #[serde(default)]
    pub payee_token: Option<TokenId>,
    /// This ledger's client of the payer's ledger, if that is another one.
    #[schema(value_type = Option<schema::ClientId>)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payer_ledger: Option<ClientId>,
    /// The same for the payee's ledger.
    #[schema(value_type = Option<schema::ClientId>)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payee_ledger: Option<ClientId>,
    /// The value date, if the payment names one.
    #[schema(value_type = Option<schema::Date>)]
    #[serde(default)]
    pub value_date: Option<Date>,
    /// The amount, without the fee.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// The fee that the payer paid on top, in its own token.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "fee_minor")]
    pub fee: Amount,
    /// The sum of the refunds so far.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "refunded_minor")]
    pub refunded: Amount,
    /// What is left to refund after all refunds and reversals so far.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "refundable_minor")]
    pub refundable: Amount,
    /// The sum of the reversals and of the seizures that made it good, without what was reinstated.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "reversed_minor")]
    pub reversed: Amount,
    /// The part of `reversed` that the payee still owes as a claim, or whose claim was cancelled.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "unrecovered_minor")]
    pub unrecovered: Amount,
    /// The reference, or empty.
    #[schema(examples("invoice 17"))]
    pub reference: String,
    /// The id of the hold, bundle or schedule that made the payment.
    pub item: Option<String>,
    /// Its own or inherited label, if it has one that the client may read.
    pub label: Option<PaymentLabel>,
    /// What has happened to it, oldest first.
    pub timeline: Vec<PaymentStep>,
    /// False if blocks that the node could not read, such as pruned ones, may hold the label or
    /// further steps. The status and the sums do not depend on them.
    pub is_complete: bool,
    /// The `evidence` of a `refund` operation, in hexadecimal. It never changes. It shows the
    /// receiver's balance, so it is null for a client that may not read the wallet `to`. It is also
    /// null in a list, for a failed payment, and with a `payee_token`.
    #[schema(examples("00"))]
    pub evidence: Option<String>,
}

/// A page of payments, or the result of a search by external id.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PaymentPage {
    /// The transaction that assigned the external id that was asked for; null if none did.
    #[schema(value_type = Option<schema::TransactionId>)]
    pub transaction_id: Option<TransactionId>,
    /// The payments. A page can be short or empty although more follow.
    pub payments: Vec<PaymentView>,
    /// Pass as `cursor`, with the same filters, to get the next page; null on the last page.
    pub next_cursor: Option<String>,
}
