//! The audit log entry for a transaction that a custodial key has signed.

use kanjo_types::{Amount, TokenId};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The length of a day in milliseconds.
pub const DAY_MS: u64 = 86_400_000;

/// A category of operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// Makes a payment.
    Pay,
    /// Inserts, updates or deletes rows.
    Write,
    /// Creates, alters or drops tables and views.
    Define,
    /// Grants privileges or transfers ownership.
    Grant,
    /// Any other operation. A key with limits never signs these.
    Other,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pay => "pay",
            Self::Write => "write",
            Self::Define => "define",
            Self::Grant => "grant",
            Self::Other => "other",
        })
    }
}

/// The text names no kind of operation that a key may sign.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is not one of pay, write, define, grant")]
pub struct UnknownKind(String);

impl FromStr for Kind {
    type Err = UnknownKind;

    fn from_str(text: &str) -> Result<Self, UnknownKind> {
        let kinds = [Self::Pay, Self::Write, Self::Define, Self::Grant];
        let found = kinds.into_iter().find(|kind| kind.to_string() == text);
        found.ok_or_else(|| UnknownKind(text.to_owned()))
    }
}

/// An amount of one token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokenAmount {
    /// The token.
    pub token: TokenId,
    /// The amount, in the token's smallest units.
    pub amount: Amount,
}
