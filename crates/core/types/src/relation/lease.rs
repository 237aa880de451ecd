//! Leases: atomic changes that are too large for one transaction.
//!
//! ```text
//! begin ─▶ write … ─▶ validate … ─▶ publish ─▶ purge: forget the replaced values
//!   └─────────┴───────────┴─▶ abort, expiry ─▶ purge: restore the replaced values
//! ```
//! A staged row version carries the values that it replaces. Readers see those until the lease is
//! published ([`crate::row::RowRecord::visible`]).

use super::RelationKind;
use crate::hash::Hash;
use crate::id::{RelationId, TransactionId, UserId};
use crate::row::RowChange;
use crate::row_key::RowKey;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// The time after its latest step at which a lease expires, in milliseconds.
pub const LEASE_MS: u64 = 30_000;

/// One relation's part of a lease. While it exists, nobody else changes the relation's rows.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct Lease {
    /// The transaction that began the lease.
    pub id: TransactionId,
    /// The author of that transaction, who must sign all further steps.
    pub holder: UserId,
    /// The tag of the staged rows: the version of the relation's record that began the lease.
    pub tag: u64,
    /// All relations of the lease, in ascending order. They are published or aborted together.
    pub relations: Vec<RelationId>,
    /// In the first of those, the ledger time at which the lease is aborted.
    pub expires_ms: Option<u64>,
    /// While the lease is open, the definition that the relation has once it is published.
    pub kind: RelationKind,
    /// Whether the rows that are not staged must be validated against that definition.
    pub checks_all: bool,
    /// Whether any row was staged.
    pub has_rows: bool,
    /// Whether any staged row replaces a live one.
    pub has_replaced: bool,
    /// The progress.
    pub state: LeaseState,
}

/// The progress of a lease in one relation.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum LeaseState {
    /// Rows can be staged.
    Writing,
    /// The rows from this key on are still to be indexed for new constraints.
    Indexing(RowKey),
    /// The rows from this key on are still to be checked.
    Checking(RowKey),
    /// The relation can be published.
    Checked,
    /// The staged rows are visible, and the values that they replaced are being removed.
    Published,
    /// The staged rows are being undone.
    Aborted,
}

impl LeaseState {
    /// Returns whether the lease is neither published nor aborted.
    #[must_use]
    pub fn is_open(self) -> bool {
        !matches!(self, Self::Published | Self::Aborted)
    }
}

/// A relation to lease, or to create under a lease.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaseRequest {
    /// The relation. For a new one, the number that it must be assigned.
    pub relation: RelationId,
    /// Hash of the relation's record; zero for a new one.
    pub expected: Hash,
    /// For a new relation, its schema and name.
    #[serde(default)]
    pub name: Option<(String, String)>,
    /// The definition, if the relation is new or is to be redefined.
    #[serde(default)]
    pub kind: Option<RelationKind>,
}

/// The step of a `stage` operation. After the first, `lease` is the id of the transaction that
/// began the lease, and `relation` is one of its relations.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum StagingStep {
    /// Takes a lease.
    Begin {
        /// The relations, in ascending order.
        relations: Vec<LeaseRequest>,
    },
    /// Stages row changes. Each row can be staged once.
    Write {
        /// The lease.
        lease: TransactionId,
        /// The table.
        relation: RelationId,
        /// The changes.
        changes: Vec<RowChange>,
    },
    /// Checks the next rows of all relations of the lease. Fails with `nothing_to_validate` once
    /// all are checked.
    Validate {
        /// The lease.
        lease: TransactionId,
        /// One of its relations.
        relation: RelationId,
    },
    /// Makes all staged changes visible. Later operations of the transaction name the lease's
    /// relations with a zero hash.
    Publish {
        /// The lease.
        lease: TransactionId,
        /// One of its relations.
        relation: RelationId,
    },
    /// Discards all staged changes. The owner of `relation` and operators may also do this.
    Abort {
        /// The lease.
        lease: TransactionId,
        /// One of its relations.
        relation: RelationId,
    },
}

impl StagingStep {
    /// Returns the relations that the step names.
    #[must_use]
    pub fn relations(&self) -> Vec<RelationId> {
        match self {
            Self::Begin { relations } => relations.iter().map(|request| request.relation).collect(),
            Self::Write { relation, .. }
            | Self::Validate { relation, .. }
            | Self::Publish { relation, .. }
            | Self::Abort { relation, .. } => vec![*relation],
        }
    }
}
