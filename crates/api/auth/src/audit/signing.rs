//! The audit log entry for a transaction that a custodial key has signed.

use kanjo_types::transaction::signing::Kind;
use kanjo_types::{Amount, TokenId, TransactionId, UserId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The length of a day in milliseconds.
pub const DAY_MS: u64 = 86_400_000;

/// An amount of one token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokenAmount {
    /// The token.
    pub token: TokenId,
    /// The amount, in the token's smallest units.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
}

/// A transaction that a custodial key has signed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignedEntry {
    /// The SQL role, or the client of the Wallets Manager, that asked for the signature.
    pub role: String,
    /// The transaction's author.
    pub user: UserId,
    /// The other users for whom the key signed.
    pub parties: Vec<UserId>,
    /// The transaction.
    pub transaction: TransactionId,
    /// Its idempotency key.
    pub idempotency_key: Option<String>,
    /// The kinds of its operations.
    pub kinds: BTreeSet<Kind>,
    /// The amounts that it moves or reserves.
    pub paid: Vec<TokenAmount>,
}
