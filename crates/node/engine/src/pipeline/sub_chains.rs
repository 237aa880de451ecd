//! The thread pool on which [sub-chains](kanjo_types::sub_chain) execute.

use kanjo_ledger::{SubChainTask, SubChainThreads};
use kanjo_node_data::metrics::{Metrics, Stage};
use rayon_core::{ThreadPool, ThreadPoolBuilder};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Executing this many transfers takes a few times as long as waking a thread.
const TRANSFERS_MIN: usize = 64;

/// The threads of all sub-chains but the first, which executes on the sequencer's thread.
pub struct SubChainPool {
    pool: ThreadPool,
    metrics: Arc<Metrics>,
}

impl SubChainPool {
    /// Starts the threads for this many sub-chains. A block with more, from another leader, shares
    /// them.
    pub fn new(sub_chains: usize, metrics: Arc<Metrics>) -> io::Result<Self> {
        let builder = ThreadPoolBuilder::new().num_threads(sub_chains.saturating_sub(1).max(1));
        let pool = builder.thread_name(|_| "kanjo-sub-chain".to_owned()).build();
        Ok(Self { pool: pool.map_err(io::Error::other)?, metrics })
    }
}

impl SubChainThreads for SubChainPool {
    fn transfers_min(&self) -> usize {
        TRANSFERS_MIN
    }

    fn run(&self, tasks: &mut [SubChainTask<'_>]) {
        if tasks.len() > 1 {
            let transfers: usize = tasks.iter().map(SubChainTask::transfers).sum();
            self.metrics.parallel_transactions.fetch_add(transfers as u64, Ordering::Relaxed);
        }
        let [own, others @ ..] = tasks else { return };
        self.pool.in_place_scope(|scope| {
            for task in others {
                scope.spawn(|_| {
                    let cpu = self.metrics.thread(Stage::Execution);
                    task.run();
                    cpu.lap();
                });
            }
            own.run();
        });
    }
}
