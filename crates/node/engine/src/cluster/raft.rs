//! The adapters between Raft and the finality thread: proposals go in, and committed entries
//! come out.

use crate::cluster::ClusterState;
use crate::cluster::commit::finality::{Event, Proposal};
use crossbeam_channel::Sender;
use kanjo_consensus::entry::{self, Content};
use kanjo_consensus::raft::RaftNode;
use kanjo_consensus::traits::{CommittedEntry, Sink};
use kanjo_transport::bus::BoxFuture;
use openraft_rt_tokio::TokioRuntime;
use std::sync::Arc;
use std::sync::atomic::Ordering;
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
pub struct FinalitySink {
    events: Sender<Event>,
    budget: Arc<Semaphore>,
}

impl FinalitySink {
    /// Creates a sink that sends to the finality thread.
    pub fn new(events: Sender<Event>) -> Self {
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

/// Proposes blocks to Raft in order, in the term in which this node leads.
pub async fn propose(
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
