//! Replays a history as a cluster member experiences it: flushes lag behind execution, blocks are
//! rolled back, and the member restarts.

use super::replica::Replica;
use super::{Chain, all_rows};
use kanjo_cache::{Flush, MemoryStore};
use kanjo_ledger::{BlockContext, VerifiedTransaction};
use kanjo_types::stored::Entry;
use kanjo_types::transaction::RefusalError;

/// The transactions of a block with their outcomes.
pub type Items = [(VerifiedTransaction, Result<Entry, RefusalError>)];

struct Member<'a> {
    chain: &'a Chain,
    /// The blocks from height 1.
    inputs: &'a [&'a Items],
    replica: Replica,
    flush: Option<Flush>,
    final_height: usize,
}

impl Member<'_> {
    /// Executes the transactions of block `source` at its time, but at `height`.
    fn execute(&mut self, source: usize, height: usize) -> Vec<Result<Entry, RefusalError>> {
        let time_ms = self.chain.blocks[source].header.time_ms;
        let (context, items) =
            (BlockContext { height: height as u64, time_ms }, self.inputs[source - 1]);
        self.replica.state_mut().begin_block(context);
        let (mut position, mut outcomes) = (self.replica.run_timers(context).len(), Vec::new());
        while let rest @ [(next, _), ..] = &items[outcomes.len()..] {
            let (at, rest) = (u32::try_from(position).unwrap(), rest.iter().map(|it| &it.0));
            self.replica.trim();
            let mut executed = self.replica.execute_batch(context, at, rest);
            if executed.is_empty() {
                executed.push(self.replica.execute(context, at, next));
            }
            position += executed.iter().flatten().count();
            outcomes.extend(executed);
        }
        self.replica.end_block();
        outcomes
    }

    fn advance_to(&mut self, height: usize) {
        let outcomes = self.execute(height, height);
        assert!(outcomes.iter().eq(self.inputs[height - 1].iter().map(|it| &it.1)), "{height}");
        self.assert_root(height);
    }

    fn assert_root(&self, height: usize) {
        assert_eq!(self.replica.trees.root(), self.chain.blocks[height].header.state_root);
    }

    fn freeze(&mut self, height: usize) {
        if self.flush.is_none() {
            self.flush = Some(self.replica.freeze(height as u64));
            self.replica.trim();
        }
    }

    fn write(&mut self) {
        if let Some(mut flush) = self.flush.take() {
            let height = flush.mark().unwrap().height;
            self.replica.state_mut().prune_undo(height);
            self.final_height = self.final_height.max(height as usize);
            flush.write().unwrap();
        }
    }

    fn rollback(&mut self, height: usize) {
        self.flush.take_if(|flush| flush.mark().unwrap().height > height as u64);
        self.replica.rollback(height as u64);
        self.assert_root(height);
    }
}

/// Executes the chain's blocks again with a cache of `bytes`, and asserts the same outcomes and
/// roots. `events` selects what else happens after each block.
pub fn replay(chain: &Chain, inputs: &[&Items], events: &[u8], bytes: usize) {
    let recover = |store, height: usize| {
        let mut replica = Replica::recover(&chain.genesis, store, bytes, &chain.blocks[..=height]);
        replica.state_mut().enable_undo(height as u64);
        replica
    };
    let replica = recover(MemoryStore::default(), 0);
    let mut member = Member { chain, inputs, replica, flush: None, final_height: 0 };
    for (height, event) in (1..=inputs.len()).zip(events.iter().cycle()) {
        member.advance_to(height);
        let (event, distance) = (event % 14, 1 + usize::from(event / 14));
        match event {
            0..=2 => member.freeze(height),
            3..=4 => member.write(),
            5..=7 => {
                member.write();
                member.freeze(height);
                member.write();
            }
            8..=9 => {
                member.freeze(height);
                let target = height.saturating_sub(distance).max(member.final_height);
                member.rollback(target);
                (target + 1..=height).for_each(|height| member.advance_to(height));
            }
            // A block that is later than the real next one, and that the cluster does not commit.
            10..=12 if height < inputs.len() => {
                member.execute((height + 3 * distance).min(inputs.len()), height + 1);
                if event > 10 {
                    member.freeze(height + 1);
                }
                member.rollback(height);
            }
            _ => {
                member.replica = recover(MemoryStore::clone(&member.replica.store), height);
                (member.flush, member.final_height) = (None, height);
            }
        }
    }
    assert!(all_rows(&member.replica) == all_rows(&chain.ledger), "the same rows at the end");
    assert_eq!(member.replica.next_due_ms(), chain.ledger.next_due_ms());
}
