//! Growth budget: what a successful transaction costs its author, and how much each user may add.
//!
//! The leader keeps the buckets in memory and refuses what exceeds them. Execution never calls this
//! module, so no result, replica or audit depends on it.
//!
//! # Invariant
//! Whatever is exempt is bounded otherwise: by a right that only operators grant, by the
//! [log budget](crate::transaction::log_budget), or by the budget of whoever caused it.

use crate::ops::governance::suspension::groups_of;
use crate::state::State;
use kanjo_types::bridge::BridgeOperation;
use kanjo_types::quota::{QUOTA_MAX, Resource};
use kanjo_types::stored::Entry;
use kanjo_types::zone::order::ZoneOperation;
use kanjo_types::{Operation, Record, TransactionBody, UserId};

/// The least budget, in bytes per hour. A low `log_bytes` thus never stops ordinary payments, and
/// the quota record of a user who stays well below this need not be read.
pub const GROWTH_BYTES_MIN: u64 = 2 << 20;
/// What a transaction costs beyond its size, in bytes: its record, id, idempotency key and index
/// entries, and the header of a block that may hold nothing else.
const TRANSACTION_BYTES: usize = 512;
/// What each version of a row costs beyond its content, in bytes.
const VERSION_BYTES: usize = 128;
/// What a new relation costs, in bytes. Its id is never used again, and SQL servers remember it.
const RELATION_BYTES: usize = 16 << 10;

/// Returns the charge for a successful transaction, in bytes. `estimated_bytes` is its
/// [size in a block](crate::block::estimated_bytes).
#[must_use]
pub fn growth_charge(entry: &Entry, estimated_bytes: usize) -> u64 {
    let versions = entry.rows.iter().map(|row| match &row.record {
        Record::Relation(it) if it.links.version == 1 => RELATION_BYTES,
        _ => VERSION_BYTES,
    });
    (estimated_bytes + TRANSACTION_BYTES + versions.sum::<usize>()) as u64
}

/// Returns whether an operation needs no budget. An owner must be able to lock out a thief who has
/// used it up, and a relayer carries only what others have sent.
fn is_exempt(operation: &Operation) -> bool {
    if let Operation::Bridge { operation } = operation {
        return matches!(**operation, BridgeOperation::Relay { .. });
    }
    if let Operation::Zone { operation } = operation {
        return matches!(**operation, ZoneOperation::Sync { .. });
    }
    matches!(
        operation,
        Operation::Parties { .. }
            | Operation::Require { .. }
            | Operation::RotateKeys { .. }
            | Operation::RevokeAuthority { .. }
            | Operation::RejectAction { .. }
            | Operation::RelayPackets { .. }
    )
}

impl State {
    /// Returns whether a transaction draws on its author's growth budget.
    #[must_use]
    pub fn uses_growth_budget(&self, body: &TransactionBody) -> bool {
        !body.operations.iter().all(is_exempt)
            && !body.parties().iter().any(|party| self.is_operator(party))
    }

    /// Returns a user's growth budget, in bytes per hour.
    ///
    /// The officers of a token act for all of its holders, so they have no limit unless an operator
    /// sets one. With `open_tokens`, anyone could become one.
    #[must_use]
    pub fn growth_limit(&self, user: UserId, time_ms: u64) -> u64 {
        let is_officer = || {
            !self.settings.open_tokens
                && self.committed().recorded_quota(user).own_limit(Resource::LogBytes).is_none()
                && self.read(|tx| !groups_of(tx, user).is_empty())
        };
        if self.is_operator(&user) || is_officer() {
            return QUOTA_MAX;
        }
        self.quotas_at(user, time_ms).1.log_bytes.max(GROWTH_BYTES_MIN)
    }
}
