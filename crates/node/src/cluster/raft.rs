//! The adapters between Raft and the finality thread: proposals go in, and committed entries and
//! leadership changes come out.

use crate::clock::NodeClock;
use crate::cluster::ClusterState;
use crate::cluster::commit::finality::{Event, Proposal};
use crossbeam_channel::Sender;
use kanjo_consensus::entry::{self, Content, EntryHead};
use kanjo_consensus::raft::RaftNode;
use kanjo_consensus::traits::{CommittedEntry, ProposalCheck, ProposalError, Sink};
use kanjo_transport::bus::BoxFuture;
use kanjo_types::signature::verify;
use kanjo_types::{ChainId, PublicKey};
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft_rt_tokio::TokioRuntime;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use tokio::sync::{Semaphore, mpsc};

/// Memory budget for committed entries that await execution, in KiB. Without it, a replica in
/// catch-up would hold hundreds of megabytes of entries, and as much again in decoded transactions.
const COMMITTED_BUDGET_KIB: u32 = 48 << 10;
/// Minimum cost of an entry, which limits their number to 256.
const ENTRY_COST_MIN_KIB: u32 = COMMITTED_BUDGET_KIB / 256;

/// Returns an entry's share of the budget. An oversized entry takes all of it.
fn cost_kib(entry: &CommittedEntry) -> u32 {
    let bytes = match &entry.content {
        Content::Block(content) => content.len(),
        _ => 0,
    };
    u32::try_from(bytes >> 10).unwrap_or(u32::MAX).clamp(ENTRY_COST_MIN_KIB, COMMITTED_BUDGET_KIB)
}

/// Delivers committed entries to the finality thread, with backpressure from execution.
pub(crate) struct FinalitySink {
    events: Sender<Event>,
    budget: Arc<Semaphore>,
}

impl FinalitySink {
    pub(crate) fn new(events: Sender<Event>) -> Self {
        Self { events, budget: Arc::new(Semaphore::new(COMMITTED_BUDGET_KIB as usize)) }
    }
}

impl Sink for FinalitySink {
    fn committed(&self, entry: CommittedEntry) -> BoxFuture<'static, ()> {
        let (events, budget) = (self.events.clone(), self.budget.clone());
        Box::pin(async move {
            // The semaphore is never closed.
            if let Ok(permit) = budget.acquire_many_owned(cost_kib(&entry)).await {
                let _ = events.send(Event::Committed(Box::new(entry), permit));
            }
        })
    }
}

/// Accepts only proposals signed by a known member's sentinel. A height's epoch is unknown until it
/// is executed, so this check does not restrict which member leads; Raft's own rules do.
pub(crate) struct SentinelSignatureCheck {
    pub chain: ChainId,
    /// Weak to avoid a reference cycle: the cluster state owns Raft, which owns this check.
    pub cluster: Weak<ClusterState>,
    pub clock: Arc<NodeClock>,
}

impl ProposalCheck for SentinelSignatureCheck {
    fn accepts_time(&self, time_ms: u64, is_committed: bool) -> bool {
        self.clock.now().accepts(time_ms, is_committed)
    }

    fn check(&self, _from: u16, entry: &EntryHead) -> Result<(), ProposalError> {
        if entry.index == 0 {
            return Ok(());
        }
        let known = self.cluster.upgrade().ok_or(ProposalError::Stopping)?.effective_membership();
        let member =
            known.member(entry.proposer).ok_or(ProposalError::UnknownProposer(entry.proposer))?;
        let key = PublicKey::Ed25519(member.certificate.vote_key);
        if verify(&key, &entry.proposal(self.chain), &entry.signature) {
            return Ok(());
        }
        Err(ProposalError::BadSignature { index: entry.index, proposer: entry.proposer })
    }
}

/// Proposes blocks to Raft in order, in the term in which this node leads.
pub(crate) async fn propose(
    raft: RaftNode<TokioRuntime>,
    cluster: Arc<ClusterState>,
    mut proposals: mpsc::UnboundedReceiver<Proposal>,
    finality: Sender<Event>,
) {
    while let Some(proposal) = proposals.recv().await {
        let Proposal { height, header, bytes } = proposal;
        let term = cluster.leading_term.load(Ordering::Acquire);
        let proposed = raft.propose(term, height, entry::Proposal { header, bytes }).await;
        if let Err(error) = proposed {
            tracing::warn!(height, %error, "failed to propose a block");
            let _ = finality.send(Event::Role { term: None });
        }
    }
}

/// Keeps [`ClusterState::leading_term`] and [`ClusterState::committed`] up to date, and notifies
/// the finality thread of leadership changes.
pub(crate) async fn watch_role(
    raft: RaftNode<TokioRuntime>,
    cluster: Arc<ClusterState>,
    finality: Sender<Event>,
) {
    let (mut state, mut signing_blocked) = (raft.subscribe(), cluster.watch_signing());
    loop {
        // A leader that cannot get its proposals signed counts as no longer leading.
        let is_blocked = *signing_blocked.borrow_and_update();
        let (leads, term) = {
            let state = state.borrow_and_update();
            cluster.committed.store(state.committed.unwrap_or(0), Ordering::Relaxed);
            (state.role == kanjo_consensus::raft::Role::Leader && !is_blocked, state.term)
        };
        let leading = if leads { term } else { 0 };
        let before = cluster.leading_term.swap(leading, Ordering::AcqRel);
        if before != leading {
            tracing::info!(term, leads, "leadership");
            if before != 0 {
                let _ = finality.send(Event::Role { term: None });
            }
            if leads {
                let _ = finality.send(Event::Role { term: Some(term) });
            }
        }
        let is_over = tokio::select! {
            changed = state.changed() => changed.is_err(),
            changed = signing_blocked.changed() => changed.is_err(),
        };
        if is_over {
            return;
        }
    }
}
