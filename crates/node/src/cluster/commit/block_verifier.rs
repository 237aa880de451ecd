//! Block verifier: decodes committed blocks and verifies their signatures ahead of execution.
//!
//! Every executor verifies every signature itself, also during catch-up.

use crate::health::HealthMonitor;
use crate::metrics::{Metrics, Stage};
use crate::persist::pacing::Pacing;
use crate::pipeline::sequencer::{CommittedBlock, ToSequencer};
use crate::priority::run_at_low_priority;
use bytes::Bytes;
use crossbeam_channel::{Receiver, Sender, unbounded};
use kanjo_ledger::Ledger;
use kanjo_ledger::block::chain::CommittedHeader;
use kanjo_ledger::block::validate::{BlockMismatch, CheckedBlock, DecodedBlock, check_all};
use kanjo_types::ChainId;
use kanjo_types::codec::DecodeError;
use kanjo_types::stored::decode_transactions;
use parking_lot::RwLock;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Minimum number of signatures in one thread's chunk.
const CHUNK_MIN: usize = 1_024;
/// Approximate size of that many payments, in bytes.
const CHUNK_BYTES: usize = 200 << 10;
/// Maximum size of the queued blocks that are verified together: several thousand payments. Larger
/// batches lower the cost per signature.
const GROUP_BYTES: usize = 3 << 20;
/// The group size during catch-up, when nobody is waiting for this member's vote.
const GROUP_BYTES_CATCH_UP: usize = 12 << 20;
/// Minimum time between thread switches, so that a member near the catch-up threshold does not
/// flap.
const SWITCH_INTERVAL_MIN: Duration = Duration::from_millis(250);

/// A message that reaches the sequencer through the verifier, in order.
pub(crate) enum ToVerifier {
    /// A committed height.
    Height { placed: Box<CommittedHeader>, block: Option<Bytes>, leads_after: bool },
    /// A message that found the sequencer's queue full.
    Forward(ToSequencer),
}

impl ToVerifier {
    fn bytes(&self) -> usize {
        match self {
            Self::Height { block: Some(content), .. } => content.len(),
            _ => 0,
        }
    }
}

/// The block verifier thread.
pub(crate) struct BlockVerifier {
    pub chain: ChainId,
    /// The source of the authors' keys.
    pub ledger: Arc<RwLock<Ledger>>,
    /// The number of threads to use, including this one.
    pub threads: usize,
    pub pacing: Arc<dyn Pacing>,
    pub health: HealthMonitor,
    pub metrics: Arc<Metrics>,
    pub heights: Receiver<ToVerifier>,
    pub sequencer: Sender<ToSequencer>,
}

/// The reason why a committed block is void.
#[derive(Debug, thiserror::Error)]
enum InvalidBlock {
    #[error("cannot decode a committed block: {0}")]
    Decode(#[from] DecodeError),
    #[error(transparent)]
    Mismatch(#[from] BlockMismatch),
}

/// A task for the worker pool.
type Job = Box<dyn FnOnce() + Send>;

/// Both ends of the worker pool's queue.
struct WorkerPool {
    sender: Sender<Job>,
    receiver: Receiver<Job>,
}

impl WorkerPool {
    /// Applies `work` to each part in parallel and returns the results in order.
    fn map_parallel<T: Send + 'static, R: Send + 'static>(
        &self,
        parts: Vec<T>,
        work: impl Fn(T) -> R + Clone + Send + 'static,
    ) -> Vec<R> {
        let (done, results) = unbounded();
        let count = parts.len();
        for (number, part) in parts.into_iter().enumerate() {
            let (work, done) = (work.clone(), done.clone());
            // Neither send matters: `self` holds the job receiver, and the caller may have stopped.
            let _ = self.sender.send(Box::new(move || drop(done.send((number, work(part))))));
        }
        drop(done);
        while let Ok(job) = self.receiver.try_recv() {
            job();
        }
        let mut results: Vec<(usize, R)> = results.into_iter().collect();
        // A worker's panic ends this thread and with it the node; there is no retry.
        assert_eq!(results.len(), count, "a signature verification thread panicked");
        results.sort_by_key(|(number, _)| *number);
        results.into_iter().map(|(_, result)| result).collect()
    }
}

/// One thread's share: transactions in order, grouped by the index of their block.
type Chunk = Vec<(usize, Vec<Bytes>)>;

impl BlockVerifier {
    /// Runs until the finality thread or the sequencer has stopped.
    pub(crate) fn run(mut self) {
        // Catch-up uses all the CPU it can get, and this stage paces the later ones, so it runs at
        // low priority. That needs separate threads, because a thread cannot raise its priority
        // again.
        while self.run_while(false) {
            let verifier = &mut self;
            if !run_at_low_priority(move || verifier.run_while(true)) {
                return;
            }
        }
    }

    /// Verifies blocks for as long as the catch-up state equals `is_behind`. Returns `false` when
    /// the verifier must stop.
    fn run_while(&self, is_behind: bool) -> bool {
        // Keep the workers alive: a new thread per chunk would request its memory from the kernel
        // again.
        let (put, take) = unbounded::<Job>();
        std::thread::scope(|scope| {
            for _ in 1..self.threads {
                let (jobs, metrics) = (take.clone(), &self.metrics);
                scope.spawn(move || run_worker(metrics, &jobs));
            }
            // The workers end when this is dropped.
            let jobs = WorkerPool { sender: put, receiver: take };
            let cpu = self.metrics.thread(Stage::Signature);
            let since = Instant::now();
            while self.pacing.is_catching_up() == is_behind || since.elapsed() < SWITCH_INTERVAL_MIN
            {
                if !self
                    .heights
                    .recv()
                    .is_ok_and(|first| self.verify_and_forward(self.group(first), &jobs))
                {
                    return false;
                }
                cpu.lap();
            }
            true
        })
    }

    /// Returns `first` and the messages queued after it, up to the group size.
    fn group(&self, first: ToVerifier) -> Vec<ToVerifier> {
        let most = if self.pacing.is_catching_up() { GROUP_BYTES_CATCH_UP } else { GROUP_BYTES };
        let mut bytes = first.bytes();
        let mut group = vec![first];
        while bytes < most
            && let Ok(next) = self.heights.try_recv()
        {
            bytes += next.bytes();
            group.push(next);
        }
        group
    }

    /// Verifies a group of blocks and sends them to the sequencer in order. Returns `false` when
    /// the verifier must stop.
    fn verify_and_forward(&self, group: Vec<ToVerifier>, jobs: &WorkerPool) -> bool {
        let ready = match (self.verify_group(&group, jobs), &group[..]) {
            (Ok(ready), _) => ready,
            (Err(reason), [ToVerifier::Height { placed, .. }]) => {
                self.health.request_rollback(
                    &reason.to_string(),
                    Some((placed.header.height, placed.hash)),
                );
                return false;
            }
            // Verify one by one to find the invalid block; those before it are still executed.
            (Err(_), _) => {
                return group.into_iter().all(|one| self.verify_and_forward(vec![one], jobs));
            }
        };
        group.into_iter().zip(ready).all(|(next, transactions)| {
            let message = match next {
                ToVerifier::Forward(message) => message,
                ToVerifier::Height { placed, block, leads_after } => {
                    let block = block.map(|content| (transactions, content));
                    ToSequencer::Committed(Box::new(CommittedBlock {
                        assigned: *placed,
                        block,
                        leads_after,
                    }))
                }
            };
            self.sequencer.send(message).is_ok()
        })
    }

    /// Returns the verified transactions of each message; empty for a message without a block.
    fn verify_group(
        &self,
        group: &[ToVerifier],
        jobs: &WorkerPool,
    ) -> Result<Vec<CheckedBlock>, InvalidBlock> {
        let mut blocks = Vec::with_capacity(group.len());
        for next in group {
            blocks.push(match next {
                ToVerifier::Height { block: Some(content), .. } => {
                    decode_transactions(content, self.chain)?.1
                }
                _ => Vec::new(),
            });
        }
        Ok(self.check(blocks, jobs)?)
    }

    /// Verifies all signatures on all cores.
    fn check(
        &self,
        blocks: Vec<Vec<Bytes>>,
        jobs: &WorkerPool,
    ) -> Result<Vec<CheckedBlock>, BlockMismatch> {
        let mut verified: Vec<CheckedBlock> =
            blocks.iter().map(|_| CheckedBlock::default()).collect();
        let (chain, ledger) = (self.chain, Arc::clone(&self.ledger));
        let work = move |part: Chunk| {
            let (numbers, raws): (Vec<usize>, Vec<_>) = part.into_iter().unzip();
            let decode = |raws| DecodedBlock::new(chain, raws, |it| ledger.read().look_up(it));
            let decoded = raws.into_iter().map(decode).collect::<Result<_, _>>()?;
            Ok::<_, BlockMismatch>(numbers.into_iter().zip(check_all(decoded)?))
        };
        for part in jobs.map_parallel(parts(blocks, self.threads), work) {
            for (number, some) in part? {
                let Some(block) = verified.get_mut(number) else { unreachable!("one of these") };
                block.append(some);
            }
        }
        Ok(verified)
    }
}

/// Splits blocks into at most `most` chunks with about the same number of transactions.
fn parts(blocks: Vec<Vec<Bytes>>, most: usize) -> Vec<Chunk> {
    let all: usize = blocks.iter().map(Vec::len).sum();
    // Size counts too, because transactions with proofs or many signatures are large and expensive.
    let bytes: usize = blocks.iter().flatten().map(Bytes::len).sum();
    let size = all.div_ceil((all / CHUNK_MIN).max(bytes / CHUNK_BYTES).min(most).max(1));
    let (mut parts, mut part, mut remaining) = (Vec::new(), Chunk::new(), size);
    for (number, mut block) in blocks.into_iter().enumerate() {
        while block.len() > remaining {
            let rest = block.split_off(remaining);
            part.push((number, std::mem::replace(&mut block, rest)));
            parts.push(std::mem::take(&mut part));
            remaining = size;
        }
        remaining -= block.len();
        part.push((number, block));
    }
    parts.push(part);
    parts
}

/// Runs jobs until the queue is closed.
fn run_worker(metrics: &Metrics, jobs: &Receiver<Job>) {
    let cpu = metrics.thread(Stage::Signature);
    while let Ok(job) = jobs.recv() {
        job();
        cpu.lap();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(count: usize, bytes: usize) -> Vec<Bytes> {
        (0..count).map(|at| at.to_le_bytes().repeat(bytes / size_of::<usize>()).into()).collect()
    }

    #[test]
    fn chunks_preserve_every_transaction_with_its_block_and_order() {
        let payments = [0, CHUNK_MIN, 0, 1, 3 * CHUNK_MIN - 1, 0].map(|count| block(count, 8));
        for (blocks, most, expected) in [
            (vec![Vec::new()], 2, 1),
            (payments.to_vec(), 1, 1),
            (payments.to_vec(), 3, 3),
            (payments.to_vec(), 16, 4),
            (vec![block(3, 2 * CHUNK_BYTES)], 16, 3),
        ] {
            let parts = parts(blocks.clone(), most);
            assert_eq!(parts.len(), expected);
            let mut joined = vec![Vec::new(); blocks.len()];
            parts.into_iter().flatten().for_each(|(number, some)| joined[number].extend(some));
            assert!(joined == blocks);
        }
    }
}
