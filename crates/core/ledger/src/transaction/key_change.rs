//! The exemption of key changes from the log budget, which a thief of the keys can exhaust.
//!
//! A transaction that only changes its author's keys or revokes its authority is exempt if it:
//!
//! - **replaces** all keys and revokes;
//! - only **removes** keys; or
//! - only revokes, for the first time since the keys were changed or recovered.
//!
//! None of these holds for an hour after an exempt replacement, unless the user has changed its
//! keys or revoked again since. Only a thief who has taken the account over can cause that.
//!
//! # Invariant
//! Exempt transactions are bounded: a user has one replacement per hour and one per transaction
//! that is not exempt, and between these it can only run out of keys to remove.

use crate::state::table::Row as _;
use crate::transaction::Transaction;
use kanjo_types::Operation;
use kanjo_types::money::Condition;
use kanjo_types::record::auxiliary::RevocationRecord;
use kanjo_types::record::{RowKey, Table};

/// The time after which an unchanged user has another exempt replacement, in milliseconds.
const REPLACEMENT_INTERVAL_MS: u64 = 3_600_000;
/// A condition on the user's version, the change of keys, and the revocation.
const OPERATIONS_MAX: usize = 3;

impl Transaction<'_> {
    /// Returns whether a successful transaction is an exempt change of keys, and records it if it
    /// is a replacement.
    pub(super) fn claim_key_change_exemption(&mut self, operations: &[Operation]) -> bool {
        let author = self.author();
        let is_key_change = |operation: &Operation| {
            matches!(operation,
                Operation::RotateKeys { user, .. }
                | Operation::RevokeAuthority { user }
                | Operation::Require { condition: Condition::UserIs { user, .. } }
                if *user == author)
        };
        if operations.len() > OPERATIONS_MAX || !operations.iter().all(is_key_change) {
            return false;
        }
        let (committed, key) = (self.committed(), RowKey::user(author));
        let Some(user) = committed.user(author) else { return false };
        let revoked_at = committed.row(Table::Revocations, key).map(|row| row.location());
        let is_recent = |it: &RevocationRecord| {
            it.used_exemption && self.time_ms() < it.revoked_ms + REPLACEMENT_INTERVAL_MS
        };
        if revoked_at == Some(user.location()) && committed.get(key).is_some_and(is_recent) {
            return false;
        }
        let revocation = self.get::<RevocationRecord>(key);
        let revocation = revocation.filter(|_| self.is_staged((Table::Revocations, key))).cloned();
        let Some(write) = self.writes.users.get(&author) else {
            return revocation.is_some() && revoked_at < Some(user.location());
        };
        let (old, new) = (user.access.keys(), write.access.keys());
        let kept = new.iter().filter(|key| old.contains(key)).count();
        match revocation {
            Some(revocation) if kept == 0 => {
                let record = RevocationRecord { used_exemption: true, ..revocation };
                self.stage_version(Table::Revocations, key, record.into());
                true
            }
            _ => kept == new.len() && kept < old.len(),
        }
    }
}
