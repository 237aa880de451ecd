//! The categories of operations, by which a policy limits what a custodial key may sign.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// A category of operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// Makes or requests a payment.
    Pay,
    /// Inserts, updates or deletes rows.
    Write,
    /// Creates, alters or drops tables and views.
    Define,
    /// Grants privileges or transfers ownership.
    Grant,
    /// Places, changes, captures or releases a hold.
    Hold,
    /// Refunds a payment.
    Refund,
    /// Issues or redeems money.
    Supply,
    /// Creates a user, or opens or closes a wallet.
    Account,
    /// Sets an external id, a category or metadata.
    Label,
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
            Self::Hold => "hold",
            Self::Refund => "refund",
            Self::Supply => "supply",
            Self::Account => "account",
            Self::Label => "label",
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
