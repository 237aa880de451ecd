//! Execution context: the signers, time and position of the running transaction.

use crate::ledger::BlockContext;
use kanjo_types::{Hash, TransactionId, UserId};

/// The context in which a transaction's operations execute.
#[derive(Clone, Copy)]
pub(crate) struct ExecutionContext<'a> {
    pub block: BlockContext,
    /// The transaction id, from which the ids of the objects that it creates are derived.
    pub id: TransactionId,
    /// The index of the current operation.
    pub number: u32,
    pub author: UserId,
    /// The signers other than the author.
    pub parties: &'a [UserId],
    /// The header hashes of the blocks that evidence refers to, in ascending order of height.
    pub headers: &'a [(u64, Hash)],
}

impl ExecutionContext<'_> {
    /// Returns `true` if `user` signed the transaction.
    pub(crate) fn signed_by(&self, user: &UserId) -> bool {
        self.author == *user || self.parties.contains(user)
    }

    pub(crate) fn time_ms(&self) -> u64 {
        self.block.time_ms
    }

    /// Returns all signers, the author first.
    pub(crate) fn signers(&self) -> impl Iterator<Item = UserId> + '_ {
        std::iter::once(self.author).chain(self.parties.iter().copied())
    }
}
