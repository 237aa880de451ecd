//! A bank's position towards the other banks.

use crate::schema;
use kanjo_types::interbank::{InterbankFlow, InterbankTerms};
use kanjo_types::{Amount, SignedAmount, TokenId, UserId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The agreements of one bank, and their share of its token's supply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InterbankPosition {
    /// The bank's token.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// Its symbol.
    #[schema(examples("AJPY"))]
    pub symbol: String,
    /// Its decimal places, which the other banks' tokens share.
    pub decimals: u8,
    /// Its supply: what the bank has issued against deposits, plus `net_position`.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "supply_minor")]
    pub supply: Amount,
    /// All that its customers have received from other banks, less all that they have sent.
    #[schema(value_type = schema::SignedAmount)]
    #[serde(rename = "net_position_minor")]
    pub net_position: SignedAmount,
    /// The banks for which it has set terms, in order of their tokens.
    pub agreements: Vec<AgreementView>,
}

/// A bank's agreement with another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AgreementView {
    /// The other bank's token.
    #[schema(value_type = schema::TokenId)]
    pub other: TokenId,
    /// Its symbol.
    #[schema(examples("BJPY"))]
    pub other_symbol: String,
    /// Whether payments can pass: both banks have enabled terms that fit together, neither has
    /// revoked its authority since, and they can settle. They cannot while a settlement wallet is
    /// closed, their confidential netting is wound down, or the token that they net in has a fee or
    /// limits.
    pub is_active: bool,
    /// This bank's terms.
    #[schema(value_type = schema::InterbankTerms)]
    pub terms: InterbankTerms,
    /// The other bank's terms; null if it has set none.
    #[schema(value_type = Option<schema::InterbankTerms>)]
    pub other_terms: Option<InterbankTerms>,
    /// The owner of the other bank's settlement wallet, who has signed those terms.
    #[schema(value_type = Option<schema::UserId>)]
    #[serde(default)]
    pub other_wallet_owner: Option<UserId>,
    /// What this bank has on hold for the other, and may owe it beyond the other's limit.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "prefunded_minor")]
    pub prefunded: Amount,
    /// What the other bank has on hold for this one.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "other_prefunded_minor")]
    pub other_prefunded: Amount,
    /// The payments to the other bank's customers.
    #[schema(value_type = schema::InterbankFlow)]
    pub sent: InterbankFlow,
    /// The payments from them.
    #[schema(value_type = schema::InterbankFlow)]
    pub received: InterbankFlow,
    /// What the other bank owes this one, net; negative if this one is the debtor.
    #[schema(value_type = schema::SignedAmount)]
    #[serde(rename = "unsettled_minor")]
    pub unsettled: SignedAmount,
}
