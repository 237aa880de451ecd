//! A ledger with its trees, whose cache is so small that it must read its store.

use super::Chain;
use kanjo_cache::{Budget, Flush, Mark, MemoryStore, Prefetch, StateStore as _, Storage};
use kanjo_ledger::{BlockContext, BlockEffects, Ledger, VerifiedTransaction};
use kanjo_proof::state::StateTree;
use kanjo_types::Genesis;
use kanjo_types::stored::{Block, Entry, decode_block, encode_block};
use kanjo_types::transaction::RefusalError;
use std::sync::Arc;

/// A ledger, to which it dereferences, and its trees. Its own methods keep the two in step, and
/// trim their caches.
pub struct Replica {
    pub ledger: Ledger,
    pub trees: StateTree,
    pub store: Arc<MemoryStore>,
}

impl std::ops::Deref for Replica {
    type Target = Ledger;

    fn deref(&self) -> &Ledger {
        &self.ledger
    }
}

impl std::ops::DerefMut for Replica {
    fn deref_mut(&mut self) -> &mut Ledger {
        &mut self.ledger
    }
}

impl Replica {
    /// Opens `store`, and redoes those of `blocks` that it lacks.
    pub fn recover(genesis: &Genesis, store: MemoryStore, bytes: usize, blocks: &[Block]) -> Self {
        let (first, store) = (store.height().map_or(0, |it| it as usize + 1), Arc::new(store));
        let storage = Storage::new(store.clone(), Budget::of(bytes));
        let (ledger, trees) = (Ledger::open(genesis, &storage), StateTree::open(&storage));
        let mut replica = Self { ledger, trees, store };
        for block in &blocks[first..] {
            replica
                .ledger
                .state_mut()
                .redo(&decode_block(&encode_block(block), block.header.chain).unwrap());
            replica.trees.update(&replica.ledger.state_mut().take_leaves());
            replica.trim();
        }
        assert_eq!(replica.trees.root(), blocks.last().unwrap().header.state_root, "recovered");
        replica
    }

    pub fn trim(&mut self) {
        self.ledger.state_mut().trim();
        self.trees.trim();
    }

    /// Begins a flush of the latest block, which has this height.
    pub fn freeze(&mut self, height: u64) -> Flush {
        let mut flush = Flush::new(self.backing(), Some(Mark { height, time_ms: self.time_ms() }));
        self.ledger.state_mut().freeze(&mut flush);
        self.trees.freeze(&mut flush);
        flush
    }

    pub fn flush(&mut self, height: u64) {
        self.freeze(height).write().unwrap();
        self.trim();
    }

    /// Executes a transaction, and prefetches its rows at every other position.
    pub fn execute(
        &mut self,
        block: BlockContext,
        position: u32,
        transaction: &VerifiedTransaction,
    ) -> Result<Entry, RefusalError> {
        self.ledger.state_mut().trim();
        if position % 2 == 1 {
            let mut prefetch = Prefetch::default();
            let name =
                |it: &mut _| self.predict_reads(transaction.prepared(), block.time_ms, 8, it);
            name(&mut prefetch);
            if prefetch.read() {
                name(&mut prefetch);
            }
        }
        self.ledger.execute(block, position, transaction)
    }

    pub fn end_block(&mut self) -> BlockEffects {
        let effects = self.ledger.state_mut().end_block();
        self.trees.update(&effects.leaves);
        self.trim();
        effects
    }

    pub fn rollback(&mut self, height: u64) {
        self.trim();
        let undone = self.ledger.state_mut().rollback(height).expect("in the undo log");
        self.trees.rollback(&undone.ends, &undone.leaves);
        self.trim();
    }
}

impl Chain {
    /// Keeps a copy of the store as of the last block, for [`Chain::restart`].
    pub fn keep_store(&mut self) {
        self.stores.insert(self.height(), MemoryStore::clone(&self.uncached.store));
    }

    /// Returns the size of the keys and values in the store.
    pub fn stored_bytes(&self) -> usize {
        self.uncached.store.entries().iter().map(|(key, value)| key.len() + value.len()).sum()
    }

    /// Returns a replica without a cache that has restarted after block `last`: from the newest
    /// kept store up to there, or else from the log alone.
    pub fn restart(&self, last: usize) -> Replica {
        let kept = self.stores.range(..=last as u64).next_back().map(|(_, store)| store.clone());
        Replica::recover(&self.genesis, kept.unwrap_or_default(), 0, &self.blocks[..=last])
    }
}
