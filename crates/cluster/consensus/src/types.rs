//! openraft's type configuration, generic over the async runtime.

use crate::entry::{Entry, Proposal};
use openraft::impls::{BoxedErrorSource, InlineBatch, ProgressResponder};
use openraft::vote::leader_id_std;
use openraft::{AsyncRuntime, EmptyNode, EntryPayload, LogId, OptionalSend, RaftTypeConfig};
use std::marker::PhantomData;

/// The openraft type configuration for runtime `R`: [`openraft_rt_tokio::TokioRuntime`] in
/// production, `openraft_rt_sim::SimRuntime` in simulation.
pub struct Types<R>(PhantomData<fn() -> R>);

/// The leader that wrote an entry, identified by its term, since a term has at most one leader.
pub type Leader = leader_id_std::CommittedLeaderId<u64>;
/// Term and index of an entry.
pub type EntryId = LogId<Leader>;
/// A Raft configuration: one voter set (two during joint consensus) and the learners.
pub type Voters = openraft::Membership<u64, EmptyNode>;
/// A configuration and the id of the entry that introduced it.
pub type StoredVoters = openraft::StoredMembership<Leader, u64, EmptyNode>;
/// A Raft election vote.
pub type LeaderVote = openraft::Vote<leader_id_std::LeaderId<u64, u64>>;

impl<R: AsyncRuntime> RaftTypeConfig for Types<R> {
    type D = Proposal;
    type R = ();
    type NodeId = u64;
    type Node = EmptyNode;
    type Term = u64;
    type LeaderId = leader_id_std::LeaderId<u64, u64>;
    type Vote = LeaderVote;
    type Payload = EntryPayload<Proposal, u64, EmptyNode>;
    type Entry = Entry;
    type AsyncRuntime = R;
    type Responder<T>
        = ProgressResponder<Self, T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = BoxedErrorSource;
}

/// Returns the entry id for a term and index.
#[must_use]
pub fn entry_id(term: u64, index: u64) -> EntryId {
    EntryId::new(Leader::new(term), index)
}

// Implemented by hand: deriving would put the same bounds on `R`, which is only a marker.
impl<R> Clone for Types<R> {
    fn clone(&self) -> Self {
        *self
    }
}
impl<R> Copy for Types<R> {}
impl<R> Default for Types<R> {
    fn default() -> Self {
        Self(PhantomData)
    }
}
impl<R> std::fmt::Debug for Types<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Types")
    }
}
impl<R> PartialEq for Types<R> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
impl<R> Eq for Types<R> {}
impl<R> PartialOrd for Types<R> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl<R> Ord for Types<R> {
    fn cmp(&self, _: &Self) -> std::cmp::Ordering {
        std::cmp::Ordering::Equal
    }
}
