//! Takes committed blocks apart and checks their signatures before it is their turn to be executed.

use crate::cluster::checks::{ChecksOfOthers, Progress, TRANSACTIONS_MIN};
use crate::cluster::past_roots::{BLOCK_MIN, RootsOfOthers};
use crate::metrics::Stage;
use crate::priority::behind_others;
use crate::sequencer::Replay;
use crate::shared::{Shared, ToSequencer};
use bytes::Bytes;
use crossbeam_channel::{Receiver, Sender, unbounded};
use kanjo_ledger::chain::Placed;
use kanjo_ledger::recompute::{Difference, Looked, ReadyBlock, check_all, digest_of_checked};
use kanjo_types::stored::decode_transactions;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Signatures are shared among cores in parts of at least this size.
pub(super) const PART_MIN: usize = 1_024;
/// About as many bytes as these are.
const PART_BYTES: usize = 200 << 10;
/// Blocks that wait are checked together up to this size, which is some thousand payments: the more
/// signatures, the less each costs.
const GROUP_BYTES: usize = 3 << 20;
/// The same while this member is far behind, and nobody waits for its vote.
const GROUP_BYTES_BEHIND: usize = 12 << 20;
/// A member on the edge of being far behind changes its threads no more often than this.
const THREADS_STAY: Duration = Duration::from_millis(250);

/// What goes to the sequencer through here, in order.
pub(crate) enum ToReplay {
    /// A committed height.
    Height { placed: Box<Placed>, block: Option<Bytes>, leads_after: bool },
    /// Something that found the sequencer busy.
    PassOn(ToSequencer),
}

impl ToReplay {
    /// Of a large block, its height and who made it.
    pub(super) fn made_by(&self) -> Option<(u64, u16)> {
        match self {
            Self::Height { placed, .. } if self.bytes() >= BLOCK_MIN => {
                Some((placed.header.height, placed.proposer))
            }
            _ => None,
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Height { block: Some(content), .. } => content.len(),
            _ => 0,
        }
    }
}

/// The thread's work.
pub(crate) struct Replayer {
    pub shared: Arc<Shared>,
    pub heights: Receiver<ToReplay>,
    pub sequencer: Sender<ToSequencer>,
    pub roots: RootsOfOthers,
    pub others: ChecksOfOthers,
}

/// Something to do for whoever is free.
type Job = Box<dyn FnOnce() + Send>;

/// Where jobs go, and where they come from.
pub(super) struct Jobs {
    put: Sender<Job>,
    take: Receiver<Job>,
}

impl Jobs {
    /// Does something with each of several parts, on all cores; gives back results in order.
    pub(super) fn each<T: Send + 'static, R: Send + 'static>(
        &self,
        parts: Vec<T>,
        work: impl Fn(T) -> R + Clone + Send + 'static,
    ) -> Vec<R> {
        let (done, results) = unbounded();
        let count = parts.len();
        for (number, part) in parts.into_iter().enumerate() {
            let (work, done) = (work.clone(), done.clone());
            // Both ends are here, and who asked may have stopped.
            let _ = self.put.send(Box::new(move || drop(done.send((number, work(part))))));
        }
        drop(done);
        while let Ok(job) = self.take.try_recv() {
            job();
        }
        let mut results: Vec<(usize, R)> = results.into_iter().collect();
        // Then this thread ends too, and the node with it: nobody is there to try again.
        assert_eq!(results.len(), count, "no thread that checks signatures panics");
        results.sort_by_key(|(number, _)| *number);
        results.into_iter().map(|(_, result)| result).collect()
    }
}

/// What one thread checks: transactions in order, with the numbers of their blocks.
type Part = Vec<(usize, Vec<Bytes>)>;

impl Replayer {
    /// Works until the finality thread or the sequencer is gone.
    pub(crate) fn run(mut self) {
        // Catching up takes all the time that it gets, and the later stages follow this one. It has
        // threads of its own, since none gets its priority back.
        while self.work_while(false) {
            let replayer = &mut self;
            if !behind_others(move || replayer.work_while(true)) {
                return;
            }
        }
    }

    /// Works as long as this member is far behind, or as long as it is not; false when this run is
    /// over.
    fn work_while(&self, is_behind: bool) -> bool {
        // Helpers stay: a new thread for each part would take its memory from the system anew.
        let (put, take) = unbounded::<Job>();
        std::thread::scope(|scope| {
            for _ in 1..self.shared.config.verify_threads() {
                let (jobs, shared) = (take.clone(), &self.shared);
                scope.spawn(move || help(shared, &jobs));
            }
            // Helpers end when this is dropped.
            let jobs = Jobs { put, take };
            let cpu = self.shared.metrics.thread(Stage::Signature);
            let since = Instant::now();
            while self.shared.is_far_behind() == is_behind || since.elapsed() < THREADS_STAY {
                if !self.heights.recv().is_ok_and(|first| self.pass_on(self.group(first), &jobs)) {
                    return false;
                }
                cpu.lap();
            }
            true
        })
    }

    /// What waits behind `first`, up to a size.
    fn group(&self, first: ToReplay) -> Vec<ToReplay> {
        let most = if self.shared.is_far_behind() { GROUP_BYTES_BEHIND } else { GROUP_BYTES };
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

    /// Checks blocks together and hands them over in order; false when this run is over.
    fn pass_on(&self, group: Vec<ToReplay>, jobs: &Jobs) -> bool {
        let ready = match (self.ready(&group, jobs), &group[..]) {
            (Ok(ready), _) => ready,
            (Err(reason), [ToReplay::Height { placed, .. }]) => {
                self.shared.rewind(&reason, Some((placed.header.height, placed.hash)));
                return false;
            }
            // Looked at one by one they show which is wrong; those before it count.
            (Err(_), _) => return group.into_iter().all(|one| self.pass_on(vec![one], jobs)),
        };
        group.into_iter().zip(ready).all(|(next, transactions)| {
            let message = match next {
                ToReplay::PassOn(message) => message,
                ToReplay::Height { placed, block, leads_after } => {
                    let block = block.map(|content| (transactions, content));
                    ToSequencer::Committed(Box::new(Replay { placed: *placed, block, leads_after }))
                }
            };
            self.sequencer.send(message).is_ok()
        })
    }

    /// The transactions of each, their signatures checked; none of what is no block.
    fn ready(&self, group: &[ToReplay], jobs: &Jobs) -> Result<Vec<ReadyBlock>, String> {
        let mut blocks = Vec::with_capacity(group.len());
        for next in group {
            blocks.push(match next {
                ToReplay::Height { block: Some(content), .. } => {
                    let taken = decode_transactions(content, self.shared.chain);
                    taken.map_err(|error| format!("a committed block can't be read: {error}"))?.1
                }
                _ => Vec::new(),
            });
        }
        let is_behind = self.shared.is_far_behind();
        let checked = if is_behind && !self.shared.config.check_all_signatures {
            self.check_with_others(group, blocks, jobs)
        } else {
            if is_behind {
                self.roots.learn(group.iter().filter_map(ToReplay::made_by));
            }
            self.check(blocks, jobs)
        };
        checked.map_err(|error| error.to_string())
    }

    /// Checks all signatures on all cores.
    fn check(&self, blocks: Vec<Vec<Bytes>>, jobs: &Jobs) -> Result<Vec<ReadyBlock>, Difference> {
        let mut of_blocks: Vec<ReadyBlock> = blocks.iter().map(|_| ReadyBlock::default()).collect();
        let shared = Arc::clone(&self.shared);
        let work = move |part: Part| {
            let (numbers, raws): (Vec<usize>, Vec<_>) = part.into_iter().unzip();
            let look =
                |raws| Looked::new(shared.chain, raws, |it| shared.ledger.read().look_up(it));
            let looked = raws.into_iter().map(look).collect::<Result<_, _>>()?;
            Ok::<_, Difference>(numbers.into_iter().zip(check_all(looked)?))
        };
        for part in jobs.each(parts(blocks, self.shared.config.verify_threads()), work) {
            for (number, some) in part? {
                let Some(block) = of_blocks.get_mut(number) else { unreachable!("one of these") };
                block.append(some);
            }
        }
        let cluster = &self.others.cluster;
        if cluster.is_somebody_away() {
            let large = of_blocks.iter().filter(|block| block.count() >= TRANSACTIONS_MIN);
            let digests = large.filter_map(digest_of_checked);
            digests.for_each(|digest| cluster.checks.note(digest, Progress::Checked));
        } else {
            cluster.checks.forget();
        }
        Ok(of_blocks)
    }
}

/// Cuts blocks into at most so many parts, with about as many transactions each.
fn parts(blocks: Vec<Vec<Bytes>>, most: usize) -> Vec<Part> {
    let all: usize = blocks.iter().map(Vec::len).sum();
    // Transactions with proofs, or with many signatures, are large.
    let bytes: usize = blocks.iter().flatten().map(Bytes::len).sum();
    let size = all.div_ceil((all / PART_MIN).max(bytes / PART_BYTES).min(most).max(1));
    let (mut parts, mut part, mut room) = (Vec::new(), Part::new(), size);
    for (number, mut block) in blocks.into_iter().enumerate() {
        while block.len() > room {
            let rest = block.split_off(room);
            part.push((number, std::mem::replace(&mut block, rest)));
            parts.push(std::mem::take(&mut part));
            room = size;
        }
        room -= block.len();
        part.push((number, block));
    }
    parts.push(part);
    parts
}

/// Does jobs until no more can come.
fn help(shared: &Shared, jobs: &Receiver<Job>) {
    let cpu = shared.metrics.thread(Stage::Signature);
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
    fn parts_hold_each_transaction_once_in_its_block_and_its_order() {
        let payments = [0, PART_MIN, 0, 1, 3 * PART_MIN - 1, 0].map(|count| block(count, 8));
        for (blocks, most, expected) in [
            (vec![Vec::new()], 2, 1),
            (payments.to_vec(), 1, 1),
            (payments.to_vec(), 3, 3),
            (payments.to_vec(), 16, 4),
            (vec![block(3, 2 * PART_BYTES)], 16, 3),
        ] {
            let parts = parts(blocks.clone(), most);
            assert_eq!(parts.len(), expected);
            let mut joined = vec![Vec::new(); blocks.len()];
            parts.into_iter().flatten().for_each(|(number, some)| joined[number].extend(some));
            assert!(joined == blocks);
        }
    }
}
