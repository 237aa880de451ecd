//! Fuzzy checkpoints for tests: partition checkpoints taken at different heights, and recovery from
//! them.

use super::Chain;
use kanjo_ledger::{Ledger, PartitionSnapshot};
use kanjo_types::codec;
use kanjo_types::stored::{decode_block, encode_block};

/// For each partition, the height and the bytes of its checkpoint.
pub struct Checkpoints(Vec<Option<(u64, Vec<u8>)>>);

impl Checkpoints {
    pub fn none() -> Self {
        Self(vec![None; 64])
    }

    /// Checkpoints the current state of each partition whose entry in `schedule` equals `number`.
    pub fn take(&mut self, chain: &Chain, schedule: &[u8], number: usize) {
        for (partition, scheduled) in (0u16..).zip(schedule) {
            if usize::from(*scheduled) == number {
                let bytes = codec::to_bytes(&chain.ledger.snapshot(partition));
                self.0[usize::from(partition)] = Some((chain.height(), bytes));
            }
        }
    }

    /// Loads the checkpoints taken up to block `last` and redoes the log up to that block.
    pub fn restart(&self, chain: &Chain, last: usize) -> Ledger {
        let usable = |partition: u16| {
            let checkpoint = self.0[usize::from(partition)].as_ref();
            checkpoint.filter(|(height, _)| *height <= last as u64)
        };
        let mut restored = Ledger::new(&chain.genesis);
        for partition in 0..64 {
            if let Some((_, bytes)) = usable(partition) {
                let checkpoint: PartitionSnapshot = codec::from_bytes(bytes).unwrap();
                // Load twice, to check that loading replaces the previous contents.
                restored.load(partition, checkpoint.clone());
                restored.load(partition, checkpoint);
            }
        }
        for block in chain.blocks.iter().take(last + 1) {
            let block = decode_block(&encode_block(block), chain.chain()).unwrap();
            let height = block.header.height;
            restored.redo(&block, |partition| usable(partition).is_none_or(|(at, _)| height > *at));
        }
        restored
    }
}
