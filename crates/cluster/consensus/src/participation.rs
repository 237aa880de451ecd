//! Participation: how far a node takes part in Raft. Raft assumes that a node never forgets a vote
//! or an acknowledged entry, so a node that may have lost either must be held back.
//!
//! # Invariants
//! - A node starts as [`Participation::Suspended`]; the caller decides when it may do more.
//! - No request from a leader replaces an entry that this node has applied.

use crate::log::LogReader;
use crate::network::RpcError;
use crate::types::{EntryId, Types};
use borsh::{BorshDeserialize, BorshSerialize};
use openraft::AsyncRuntime;
use openraft::raft::AppendEntriesRequest;
use openraft::vote::RaftLeaderId;

/// The end of a log. The order is Raft's: the greater log is the more up to date.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, BorshSerialize, BorshDeserialize,
)]
pub struct LogPosition {
    /// The term of the last entry.
    pub term: u64,
    /// The height of the last entry.
    pub height: u64,
}

impl LogPosition {
    pub(crate) fn of(last: Option<EntryId>) -> Self {
        last.map_or_else(Self::default, |id| Self { term: id.leader_id.term, height: id.index })
    }
}

/// The state that Raft keeps on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The term of the durable election vote; 0 if there is none.
    pub term: u64,
    /// The end of the log, including entries that are still being written.
    pub last: LogPosition,
    /// The end of the durable part of the log.
    pub durable: LogPosition,
}

/// The Raft requests that a node serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Participation {
    /// None.
    Suspended,
    /// It appends entries, but takes no part in elections.
    LogOnly,
    /// It appends entries and never campaigns. It votes only for candidates whose log reaches this
    /// position, as if its own log did.
    CatchingUp(LogPosition),
    /// All.
    Full,
}

impl Participation {
    /// Returns whether a candidate whose log ends at `last` may get this node's vote.
    pub(crate) fn may_vote_for(self, last: Option<EntryId>) -> bool {
        match self {
            Self::Suspended | Self::LogOnly => false,
            Self::CatchingUp(floor) => LogPosition::of(last) >= floor,
            Self::Full => true,
        }
    }
}

/// Rejects a leader whose log contradicts an applied entry. That can happen only after a fork, and
/// Raft would resolve it by truncating what may be the only copy of final blocks.
pub(crate) fn check_against_applied<R: AsyncRuntime>(
    log: &LogReader,
    request: &AppendEntriesRequest<Types<R>>,
) -> Result<(), RpcError> {
    let (term, applied_to) = log.term_and_applied();
    // A deposed leader's log may differ without a fork. Let Raft reject it with the newer term.
    if request.vote.leader_id().term() < term {
        return Ok(());
    }
    let ids = request.prev_log_id.into_iter().chain(request.entries.iter().map(|entry| entry.id()));
    // Compare only the highest applied entry: if it matches, so do all earlier ones (Raft's log
    // matching property).
    let Some(theirs) = ids.take_while(|id| id.index < applied_to).last() else { return Ok(()) };
    match log.id_at(theirs.index) {
        Ok(Some(ours)) if ours != theirs => Err(RpcError::ContradictsApplied(theirs.index)),
        // Raft reports a log that cannot be read.
        _ => Ok(()),
    }
}
