//! Finality state machine: turns committed Raft entries into final blocks by matching them with
//! local execution results and collecting votes into certificates.
//!
//! ```text
//!   sealer ──── Sealed ─┐      ┌─▶ Propose (locally produced blocks)
//!   Raft ─── Committed ─┼─▶ ■ ─┼─▶ Execute (other leaders' blocks) ─▶ executed, sealed
//!   members ─── Votes ──┤      ├─▶ SignVote, once committed and executed
//!   a peer ── Fetched ──┘      └─▶ Final, once certified: Release, AdvanceTip
//! ```
//! Call [`Finality::step`] for each input, then perform the actions from [`Finality::next_action`]
//! in order. The node does so with threads and disks, the simulator with tasks.
//!
//! # Invariants
//! - Nothing is released before its height is certified, and heights are released in order.
//! - A vote is requested only after the entry is committed and this node has computed its header.
//! - A locally produced block that the cluster did not commit at its height is never voted for: the
//!   in-memory ledger is rolled back.
//! - A block that records a disaster recovery is void unless it carries the governors' certificate.

mod committed;
#[cfg(test)]
mod disaster_tests;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
mod votes;

pub use committed::assign_header;

use crate::witness::RowsMismatch;
use bytes::Bytes;
use kanjo_consensus::aggregator::VoteAggregator;
use kanjo_consensus::traits::CommittedEntry;
use kanjo_consensus::vote::SignedVote;
use kanjo_ledger::block::chain::{Chain, CommittedHeader};
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::merkle::Frontier;
use kanjo_types::governors::Governors;
use kanjo_types::membership::{Membership, Notice};
use kanjo_types::{Certificate, Hash};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// Maximum number of heights by which votes may run ahead of the certificates on disk. Must be
/// smaller than the sentinel's signing history.
pub const VOTES_AHEAD: u64 = 48;

/// An executed batch, with everything that waits for it to become final.
pub trait Batch {
    /// A waiter to notify once all blocks produced before it are committed.
    type Barrier;

    /// Returns the batch's block, if it has one.
    fn block(&self) -> Option<ExecutedBlock>;

    /// Removes and returns the batch's barriers.
    fn take_barriers(&mut self) -> Vec<Self::Barrier>;
}

/// A block that this node produced or re-executed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExecutedBlock {
    /// The block's height.
    pub height: u64,
    /// The header hash.
    pub hash: Hash,
    /// The encoded block, if it was produced locally.
    pub bytes: Bytes,
    /// Whether the block was produced locally and still has to be proposed.
    pub is_local: bool,
    /// The membership after the block.
    pub membership: Arc<Membership>,
    /// How the local result differs from the proposer's, if it does.
    pub difference: Option<String>,
}

/// An input to the state machine.
#[derive(Debug)]
pub enum Input<B, P> {
    /// A batch from the sealer, in height order.
    Sealed(Box<B>),
    /// A committed Raft entry, in height order, with its permit from the in-flight memory budget.
    Committed(Box<CommittedEntry>, P),
    /// Votes of this node, or votes received directly from their voter.
    Votes(Vec<SignedVote>),
    /// Certificates fetched from a peer.
    Fetched(Vec<SignedHeader>),
    /// This node gained or lost leadership.
    Role {
        /// The term in which it leads; `None` if it no longer leads.
        term: Option<u64>,
    },
    /// Certificates were written to disk, so more votes may be signed.
    CertificatesPersisted,
    /// A Raft reconfiguration ended: block production resumes after the committed entries.
    Resume,
    /// An executor did not answer this witness's probes for as long as a witness waits for a vote.
    ProbeTimedOut(u16),
    /// A timer tick without other input.
    Tick,
}

/// The external state at the time of a step.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StepContext {
    /// Milliseconds since an arbitrary origin. Only witnesses use it.
    pub now_ms: u64,
    /// The height after the last certificate on disk.
    pub persisted_to: u64,
    /// The term in which this node leads; 0 if it does not lead.
    pub leading_term: u64,
}

/// An action for the driver. Actions must be performed in order.
#[derive(Debug)]
pub enum Action<B: Batch, P> {
    // ---- The log ----
    /// Propose a locally produced block to Raft.
    Propose {
        /// The block's height.
        height: u64,
        /// The header hash.
        header: Hash,
        /// The encoded block.
        bytes: Bytes,
    },
    /// A committed entry was assigned its header in the chain.
    HeaderAssigned {
        /// The entry.
        entry: Box<CommittedEntry>,
        /// The hash of the header at the entry's height.
        hash: Hash,
        /// The reason why the entry's block is void, if it is.
        void: Option<&'static str>,
    },
    /// Execute a committed height.
    Execute {
        /// The header at that height.
        assigned: Box<CommittedHeader>,
        /// The encoded block; `None` for an empty height.
        block: Option<Bytes>,
        /// Whether this node starts producing blocks afterwards.
        leads_after: bool,
    },
    /// Return an entry's permit to the in-flight memory budget.
    ReleasePermit(P),

    // ---- Block production ----
    /// Start producing blocks once the queued heights are executed.
    Lead,
    /// Stop producing blocks immediately.
    Follow,
    /// End a pause once the queued heights are executed.
    Resume,
    /// The lowest locally produced block that is not committed has changed.
    LowestUncommitted {
        /// That block's height; `None` if all are committed.
        lowest: Option<u64>,
    },
    /// All locally produced blocks are committed: notify these barriers.
    Drained(Vec<B::Barrier>),

    // ---- Votes ----
    /// Ask the sentinel to sign this node's vote.
    SignVote {
        /// The epoch of the membership that votes.
        epoch: u64,
        /// The height to vote for.
        height: u64,
        /// The header hash at that height.
        header: Hash,
        /// The integrity challenge that the sentinel answers.
        challenge: Hash,
    },
    /// Tell the sentinel that this epoch has begun, after the votes requested so far. It then
    /// refuses all earlier epochs.
    EnterEpoch(u64),
    /// A block created a new membership.
    SetMembership(Arc<Membership>),
    /// A witness rejected a membership change because the block's rows do not match its header.
    MembershipRejected(RowsMismatch),
    /// A vote is invalid.
    BadVote {
        /// The claimed voter.
        voter: u16,
        /// The height that it was for.
        height: u64,
        /// The reason.
        why: String,
    },
    /// A member voted for a header other than the certified one: report it to the ledger.
    ConflictingVote {
        /// A [`Notice::Quarantine`].
        notice: Notice,
    },

    // ---- Finality ----
    /// The next height is final.
    Final {
        /// The header with its certificate.
        signed: SignedHeader,
    },
    /// Send a batch's replies: everything they depend on is final.
    Release {
        /// The batch.
        batch: Box<B>,
        /// Whether the batch holds the block that has just become final.
        is_newest: bool,
    },
    /// Advance the tip to the height that has just become final. No batch waits for it, because it
    /// is the genesis or this node is a witness.
    AdvanceTip {
        /// The membership that a witness must flush now, if any.
        flush: Option<Arc<Membership>>,
    },
    /// A certificate gained votes.
    UpdateCertificate {
        /// The certificate's height.
        height: u64,
        /// All votes so far.
        certificate: Certificate,
    },

    // ---- Termination ----
    /// The in-memory ledger has diverged from the cluster: roll back to the last final block.
    Rollback {
        /// The reason.
        reason: String,
        /// Height and header hash of a block whose local execution gave a different result.
        void: Option<(u64, Hash)>,
    },
    /// Stop the node.
    Fail(Failure),
}

/// A fatal error: the node must stop.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// Raft skipped heights.
    #[error("Raft committed height {committed} after {last}")]
    OutOfOrder {
        /// The height that was delivered.
        committed: u64,
        /// The previous height.
        last: u64,
    },
    /// The certified header differs from the one that this node computed.
    #[error(
        "at height {height} a majority certified {certified}, this node computed {ours}: \
            its memory, disk or binary is faulty"
    )]
    Contradicted {
        /// The height.
        height: u64,
        /// The certified header hash.
        certified: Hash,
        /// The locally computed header hash.
        ours: Hash,
    },
    /// Two different headers are certified at one height.
    #[error("two certificates at height {height}: voters signed twice")]
    Equivocation {
        /// The height.
        height: u64,
        /// The first header hash and its certificate.
        first: Box<(Hash, Certificate)>,
        /// The second header hash and its certificate.
        second: Box<(Hash, Certificate)>,
    },
    /// The certified header is neither the block in the log nor the empty header of that height.
    #[error("header {header} is certified at height {height}, but no log entry has that header")]
    NotInLog {
        /// The height.
        height: u64,
        /// The certified header hash.
        header: Hash,
    },
}

/// The state that [`Finality`] starts from.
#[derive(Debug)]
pub struct InitialState {
    /// This member's number.
    pub me: u16,
    /// Whether this member is a witness, which executes nothing.
    pub is_witness: bool,
    /// SHA-256 of this node's binary.
    pub binary_hash: Hash,
    /// The newest header on disk. It has no votes if it is a genesis that is not certified yet.
    pub last: SignedHeader,
    /// The Merkle frontier over all header hashes up to and including `last`.
    pub history: Frontier,
    /// The membership after `last`.
    pub membership: Arc<Membership>,
    /// The governors of the genesis, who certify a disaster recovery.
    pub governors: Governors,
    /// Height and header hash of the blocks whose local execution differed before a rollback.
    pub void: BTreeSet<(u64, Hash)>,
}

/// A height that is committed but not final.
struct PendingHeight<P> {
    assigned: CommittedHeader,
    /// Whether this node has computed the same header. Always true on a witness.
    is_computed: bool,
    /// Held until this node has executed the height.
    permit: Option<P>,
    /// On a witness: the header hash that this height has if its block is void.
    empty: Option<Hash>,
}

/// A batch that is waiting for finality.
struct WaitingBatch<B> {
    /// The height that must be final first.
    needs: u64,
    has_block: bool,
    batch: Box<B>,
}

/// The finality state machine; see the [module](self).
pub struct Finality<B: Batch, P> {
    me: u16,
    is_witness: bool,
    binary_hash: Hash,
    chain: Chain,
    aggregator: VoteAggregator,
    governors: Governors,
    void: BTreeSet<(u64, Hash)>,
    /// The context passed to the current step.
    context: StepContext,
    pending: BTreeMap<u64, PendingHeight<P>>,
    /// Header hashes of locally produced blocks that are not committed yet.
    uncommitted: BTreeMap<u64, Hash>,
    /// The lowest of those heights, as last reported to the driver.
    reported_lowest: Option<u64>,
    waiting: VecDeque<WaitingBatch<B>>,
    /// Certified heights that are not released yet.
    certified: BTreeMap<u64, SignedHeader>,
    /// Memberships, keyed by the first height at which they vote.
    memberships: BTreeMap<u64, Arc<Membership>>,
    /// The lowest height that is not final.
    next_release: u64,
    sealed_to: u64,
    /// The lowest height for which vote collection has not started.
    next_vote: u64,
    barriers: Vec<B::Barrier>,
    /// The term of the newest committed blank entry that this node appended as leader.
    own_blank: Option<u64>,
    /// On a witness: the height of its last flush.
    flushed_at: u64,
    actions: VecDeque<Action<B, P>>,
}

impl<B: Batch, P> Finality<B, P> {
    /// Creates the state machine. Everything up to the last header on disk is final, provided that
    /// this header has a certificate.
    ///
    /// # Panics
    /// Panics if the history does not end with the last header.
    #[must_use]
    pub fn new(initial: InitialState) -> Self {
        let InitialState {
            me,
            is_witness,
            binary_hash,
            last,
            history,
            membership,
            governors,
            void,
        } = initial;
        let tip = last.header.height;
        let next = if last.certificate.votes.is_empty() { tip } else { tip + 1 };
        // The node may have stopped before its sentinel learned of this epoch.
        let entered = (membership.epoch > 0).then_some(Action::EnterEpoch(membership.epoch));
        Self {
            me,
            is_witness,
            binary_hash,
            aggregator: VoteAggregator::new(last.header.chain, next),
            chain: Chain::new(last.header, history),
            governors,
            void,
            context: StepContext::default(),
            pending: BTreeMap::new(),
            uncommitted: BTreeMap::new(),
            reported_lowest: None,
            waiting: VecDeque::new(),
            certified: BTreeMap::new(),
            memberships: BTreeMap::from([(next, membership)]),
            next_release: next,
            sealed_to: tip,
            next_vote: next,
            barriers: Vec::new(),
            own_blank: None,
            flushed_at: tip,
            actions: entered.into_iter().collect(),
        }
    }

    /// Processes one input. The caller must then perform the resulting
    /// [actions](Self::next_action).
    pub fn step(&mut self, input: Input<B, P>, context: StepContext) {
        self.context = context;
        match input {
            Input::Sealed(batch) => self.on_sealed(batch),
            Input::Committed(entry, permit) => self.on_committed(entry, permit),
            Input::Votes(votes) => votes.iter().for_each(|vote| {
                let events = self.aggregator.vote(vote);
                self.handle_vote_events(events);
            }),
            Input::Fetched(signed) => signed.iter().for_each(|one| self.on_fetched(one)),
            Input::Role { term } => self.on_role(term),
            Input::CertificatesPersisted => self.request_votes(),
            Input::Resume => self.emit(Action::Resume),
            Input::ProbeTimedOut(executor) if self.is_witness => {
                let events = self.aggregator.unresponsive(executor, context.now_ms);
                self.handle_vote_events(events);
            }
            Input::ProbeTimedOut(_) | Input::Tick => {}
        }
        if self.is_witness {
            // The wait for executors' votes may have timed out.
            let events = self.aggregator.tick(context.now_ms);
            self.handle_vote_events(events);
        }
        self.release_ready();
        self.report_uncommitted();
    }

    /// Returns the next action to perform.
    pub fn next_action(&mut self) -> Option<Action<B, P>> {
        self.actions.pop_front()
    }

    /// Returns the lowest height that is not final.
    #[must_use]
    pub fn next_height(&self) -> u64 {
        self.next_release
    }

    /// Returns the lowest height whose votes are not counted yet, usually because it still has to
    /// be executed. No certificate can make that height final.
    #[must_use]
    pub fn counts_votes_to(&self) -> u64 {
        self.next_vote
    }

    /// Returns whether no batch is waiting for finality.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    fn emit(&mut self, action: Action<B, P>) {
        self.actions.push_back(action);
    }

    /// Returns the membership whose votes count at `height`. The result is valid only after this
    /// node has executed the height below.
    fn membership_at(&self, height: u64) -> Option<&Arc<Membership>> {
        self.memberships.range(..=height).next_back().map(|(_, membership)| membership)
    }

    /// Handles a leadership change. A leader produces blocks once its blank entry is committed and
    /// executed; the role change and that commit may arrive in either order.
    fn on_role(&mut self, term: Option<u64>) {
        match term {
            None => self.emit(Action::Follow),
            Some(term) if self.own_blank == Some(term) => self.emit(Action::Lead),
            Some(_) => {}
        }
    }

    fn on_sealed(&mut self, mut batch: Box<B>) {
        self.barriers.append(&mut batch.take_barriers());
        let Some(block) = batch.block() else {
            let needs = self.sealed_to;
            return self.waiting.push_back(WaitingBatch { needs, has_block: false, batch });
        };
        let ExecutedBlock { height, hash, bytes, is_local, membership, difference } = block;
        self.sealed_to = height;
        if let Some(reason) = difference {
            let void = self.pending.get(&height).map(|pending| (height, pending.assigned.hash));
            return self.emit(Action::Rollback { reason, void });
        }
        let newest = self.memberships.last_key_value().map(|(_, newest)| newest.epoch);
        if newest != Some(membership.epoch) {
            self.set_membership(height, membership);
        }
        if is_local {
            self.uncommitted.insert(height, hash);
            self.emit(Action::Propose { height, header: hash, bytes });
        } else if let Some(pending) = self.pending.get_mut(&height) {
            pending.is_computed = true;
            let permit = pending.permit.take();
            self.release_permit(permit);
        }
        self.waiting.push_back(WaitingBatch { needs: height, has_block: true, batch });
        self.request_votes();
    }

    /// Records the membership created at `height`, which takes effect at the next height.
    fn set_membership(&mut self, height: u64, membership: Arc<Membership>) {
        self.memberships.insert(height + 1, membership.clone());
        self.emit(Action::SetMembership(membership));
    }

    fn release_permit(&mut self, permit: Option<P>) {
        self.actions.extend(permit.map(Action::ReleasePermit));
    }

    fn report_uncommitted(&mut self) {
        let lowest = self.uncommitted.first_key_value().map(|(height, _)| *height);
        if lowest != self.reported_lowest {
            self.reported_lowest = lowest;
            self.emit(Action::LowestUncommitted { lowest });
        }
        if lowest.is_none() && !self.barriers.is_empty() {
            let barriers = std::mem::take(&mut self.barriers);
            self.emit(Action::Drained(barriers));
        }
    }
}
