//! The fields of the larger operations, as structs that their rules take.
//!
//! Each has the name of its variant, and is encoded as if its fields were the variant's own.

use crate::amount::Amount;
use crate::id::{PaymentId, PaymentRequestId, TokenId, UserId, WalletId};
use crate::interest::InterestTerms;
use crate::money::{Grant, OnInsufficientFunds, Recurrence};
use crate::policy::Policy;
use crate::posting::Side;
use crate::split::SplitPart;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// The fields of [`super::Operation::CreateToken`].
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateToken {
    /// Short unique name, such as `JPY`.
    pub symbol: String,
    /// Long name.
    pub name: String,
    /// Decimal places of the display unit.
    pub decimals: u8,
    /// The user who issues and redeems, and who holds every role not granted to others.
    pub issuer: UserId,
    /// The token's charter, which is permanent and so must be stated. With an empty policy, nobody
    /// can ever freeze, seize, reverse or limit the token. A regulated issuer sets `freezable`,
    /// `seizable`, `reversal`, `credit`, and `amendments` to `controls`.
    pub policy: Box<Policy>,
    /// Initial role grants, in ascending order of role.
    #[serde(default)]
    pub grants: Vec<Grant>,
}

/// The fields of [`super::Operation::Reserve`].
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Reserve {
    /// The token.
    pub token: TokenId,
    /// Paying wallet.
    pub from: WalletId,
    /// Receiving wallet.
    pub to: WalletId,
    /// The amount to set aside.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// Last ledger time at which the payment can be captured. The funds are released after
    /// that.
    pub expires_ms: u64,
    /// The user who may capture or release the hold; the receiving wallet's owner if absent.
    #[serde(default)]
    pub agent: Option<UserId>,
    /// Links this hold to the previous one in the transaction, so that they are captured
    /// or released together.
    #[serde(default)]
    pub linked: bool,
    /// Payment reference of at most 64 bytes. It is public and permanent.
    #[serde(default)]
    pub reference: String,
    /// How much the agent may capture beyond the hold, such as a tip. It is not set aside, so
    /// that capture can be declined. A chain has no tolerance.
    #[serde(rename = "tolerance_minor", default)]
    pub tolerance: Amount,
}

/// The fields of [`super::Operation::Schedule`].
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Schedule {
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
    #[serde(default)]
    pub every: Option<Recurrence>,
    /// Total number of due dates; unlimited if absent. Requires `every`.
    #[serde(default)]
    pub times: Option<u32>,
    /// The behaviour when a payment cannot be made.
    pub on_insufficient_funds: OnInsufficientFunds,
    /// Payment reference of at most 64 bytes. It is public and permanent.
    #[serde(default)]
    pub reference: String,
}

/// The fields of [`super::Operation::PayInterest`].
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PayInterest {
    /// The token, which must have books.
    pub token: TokenId,
    /// The wallet whose balances bear the interest.
    pub wallet: WalletId,
    /// `credit` if the wallet earns interest on its credit balances, `debit` if it is charged
    /// on its debit balances.
    pub side: Side,
    /// The wallet that pays or receives the interest.
    pub counterparty: WalletId,
    /// The period, rate, day count and rounding rule.
    pub terms: InterestTerms,
    /// The interest.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// The height at which it was computed. The operation fails if an entry of the wallet was
    /// back-dated since.
    pub height: u64,
}

/// The fields of [`super::Operation::Refund`].
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Refund {
    /// The payment.
    pub payment: PaymentId,
    /// The payment's token.
    pub token: TokenId,
    /// The wallet that received the payment.
    pub from: WalletId,
    /// The wallet that made the payment.
    pub to: WalletId,
    /// The amount, which with earlier refunds must not exceed the payment.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// Payment reference of at most 64 bytes. It is public and permanent.
    #[serde(default)]
    pub reference: String,
    /// Inclusion proof of the payment, as a node serves it. JSON form: hexadecimal digits.
    #[serde(with = "crate::row::hexadecimal")]
    pub evidence: Vec<u8>,
}

/// The fields of [`super::Operation::Split`].
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Split {
    /// The token.
    pub token: TokenId,
    /// Paying wallet.
    pub from: WalletId,
    /// The total, without fees. If absent, it is all that the wallet has above its floor, less
    /// the fees. That never uses a credit line.
    #[serde(rename = "amount_minor", default)]
    pub amount: Option<Amount>,
    /// 1 … [`crate::split::PARTS_MAX`] payees. A part that comes to zero is left out.
    pub parts: Vec<SplitPart>,
    /// Payment reference of at most 64 bytes. It is public and permanent.
    #[serde(default)]
    pub reference: String,
}

/// The fields of [`super::Operation::RequestPayment`].
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RequestPayment {
    /// The token.
    pub token: TokenId,
    /// Receiving wallet.
    pub to: WalletId,
    /// The amount.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// Last ledger time at which it can be paid.
    pub expires_ms: u64,
    /// The payment's reference, of at most 64 bytes. It is public and permanent.
    #[serde(default)]
    pub reference: String,
}

/// The fields of [`super::Operation::PayRequest`].
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PayRequest {
    /// The request.
    pub request: PaymentRequestId,
    /// The token that is paid: the request's, or that of another bank at par.
    pub token: TokenId,
    /// Paying wallet.
    pub from: WalletId,
    /// The request's receiving wallet.
    pub to: WalletId,
    /// The request's amount.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
}
