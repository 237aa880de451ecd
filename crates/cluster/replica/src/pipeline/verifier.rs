//! Block verifier: decodes committed blocks and verifies their signatures ahead of execution.
//!
//! Every executor verifies every signature itself, also during catch-up.

use crate::pipeline::job::prefetch;
use crate::pipeline::sequencer::{CommittedBlock, Divergence, Message};
use bytes::Bytes;
use kanjo_ledger::block::chain::CommittedHeader;
use kanjo_ledger::block::validate::{BlockMismatch, CheckedBlock, DecodedBlock, check_all};
use kanjo_ledger::{Ledger, PreparedTransaction};
use kanjo_types::ChainId;
use kanjo_types::codec::DecodeError;
use kanjo_types::stored::decode_transactions;
use parking_lot::RwLock;
use std::sync::Arc;

/// Minimum number of signatures in one thread's chunk.
const CHUNK_MIN: usize = 1_024;
/// Approximate size of that many payments, in bytes.
const CHUNK_BYTES: usize = 200 << 10;
/// Maximum size of the queued blocks that are verified together: several thousand payments. Larger
/// batches lower the cost per signature.
const GROUP_BYTES: usize = 3 << 20;
/// The group size during catch-up, when nobody is waiting for this member's vote.
const GROUP_BYTES_CATCH_UP: usize = 12 << 20;

/// A message that reaches the sequencer through the verifier, in order.
pub enum Input<Q> {
    /// A committed height.
    Height {
        /// The header at that height.
        placed: Box<CommittedHeader>,
        /// The encoded block; `None` for an empty height.
        block: Option<Bytes>,
        /// Whether this node starts producing blocks afterwards.
        leads_after: bool,
    },
    /// A message that must not overtake earlier heights, or that found the sequencer's queue full.
    Forward(Message<Q>),
}

impl<Q> Input<Q> {
    fn bytes(&self) -> usize {
        match self {
            Self::Height { block: Some(content), .. } => content.len(),
            _ => 0,
        }
    }
}

/// An action for the driver.
pub enum Action<Q> {
    /// Send a message to the sequencer.
    Send(Message<Q>),
    /// A committed block is invalid: roll back, and verify nothing more.
    Rollback(Divergence),
}

/// The reason why a committed block is void.
#[derive(Debug, thiserror::Error)]
enum InvalidBlock {
    #[error("cannot decode a committed block: {0}")]
    Decode(#[from] DecodeError),
    #[error(transparent)]
    Mismatch(#[from] BlockMismatch),
}

/// One thread's share: transactions in order, grouped by the index of their block.
type Chunk = Vec<(usize, Vec<Bytes>)>;

/// A part of a group's signatures, which can be verified on any thread.
pub struct Task {
    chain: ChainId,
    ledger: Arc<RwLock<Ledger>>,
    chunk: Chunk,
}

/// The result of a [`Task`]: verified transactions, grouped by the index of their block.
pub struct TaskResult(Result<Vec<(usize, CheckedBlock)>, BlockMismatch>);

impl Task {
    /// Decodes the transactions and verifies their signatures.
    #[must_use]
    pub fn run(self) -> TaskResult {
        let Self { chain, ledger, chunk } = self;
        let (numbers, raws): (Vec<usize>, Vec<_>) = chunk.into_iter().unzip();
        let limits = (ledger.read().time_ms(), usize::MAX);
        let look_up = |batch: &mut [(PreparedTransaction, _)]| {
            prefetch(&ledger, batch.iter().map(|(prepared, _)| prepared), limits).look_up(batch);
        };
        let decode = |raws| DecodedBlock::new(chain, raws, look_up);
        let checked = raws.into_iter().map(decode).collect::<Result<_, _>>().and_then(check_all);
        TaskResult(checked.map(|checked| numbers.into_iter().zip(checked).collect()))
    }
}

/// Returns `first` and the inputs that are `queued` after it, up to the size of a group.
pub fn group<Q>(
    first: Input<Q>,
    is_catching_up: bool,
    mut queued: impl FnMut() -> Option<Input<Q>>,
) -> Vec<Input<Q>> {
    let most = if is_catching_up { GROUP_BYTES_CATCH_UP } else { GROUP_BYTES };
    let mut bytes = first.bytes();
    let mut group = vec![first];
    while bytes < most
        && let Some(next) = queued()
    {
        bytes += next.bytes();
        group.push(next);
    }
    group
}

/// The block verifier; see the [module](self).
pub struct Verifier {
    /// The ledger's chain id.
    pub chain: ChainId,
    /// The source of the authors' keys.
    pub ledger: Arc<RwLock<Ledger>>,
    /// The number of tasks that the driver can run at once.
    pub threads: usize,
}

impl Verifier {
    /// Verifies a [`group`], and returns the actions to perform in order. `run` runs tasks and
    /// returns their results in the same order.
    pub fn verify<Q>(
        &self,
        group: Vec<Input<Q>>,
        run: &impl Fn(Vec<Task>) -> Vec<TaskResult>,
    ) -> Vec<Action<Q>> {
        let ready = match (self.check(&group, run), &group[..]) {
            (Ok(ready), _) => ready,
            (Err(reason), [Input::Height { placed, .. }]) => {
                let void = Some((placed.header.height, placed.hash));
                return vec![Action::Rollback(Divergence { reason: reason.to_string(), void })];
            }
            // Verify one by one to find the invalid block; those before it are still executed.
            (Err(_), _) => {
                let mut actions = Vec::new();
                for one in group {
                    actions.extend(self.verify(vec![one], run));
                    if matches!(actions.last(), Some(Action::Rollback(_))) {
                        break;
                    }
                }
                return actions;
            }
        };
        let message = |(next, transactions)| match next {
            Input::Forward(message) => message,
            Input::Height { placed, block, leads_after } => {
                let block = block.map(|content| (transactions, content));
                let committed = CommittedBlock { assigned: *placed, block, leads_after };
                Message::Committed(Box::new(committed))
            }
        };
        group.into_iter().zip(ready).map(message).map(Action::Send).collect()
    }

    /// Returns the verified transactions of each input; empty for one without a block.
    fn check<Q>(
        &self,
        group: &[Input<Q>],
        run: &impl Fn(Vec<Task>) -> Vec<TaskResult>,
    ) -> Result<Vec<CheckedBlock>, InvalidBlock> {
        let mut blocks = Vec::with_capacity(group.len());
        for next in group {
            blocks.push(match next {
                Input::Height { block: Some(content), .. } => {
                    decode_transactions(content, self.chain)?.1
                }
                _ => Vec::new(),
            });
        }
        let mut verified: Vec<_> = group.iter().map(|_| CheckedBlock::default()).collect();
        let task = |chunk| Task { chain: self.chain, ledger: Arc::clone(&self.ledger), chunk };
        for TaskResult(part) in run(parts(blocks, self.threads).into_iter().map(task).collect()) {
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
