//! The history tree: the RFC 6962 tree over all header hashes, in the state store.
//!
//! # Invariants
//! - Only the right edge and the nodes that no durable flush holds are in memory.
//! - A node in the store is valid if all its leaves are below the length of the tree.

use crate::merkle::{self, Frontier, Subtrees};
use kanjo_cache::{Cache, Flush, Kind, Shard as _, Storage};
use kanjo_types::Hash;
use kanjo_types::invariant::{guaranteed, narrow};
use std::sync::Arc;

/// Returns the key of a node: its position, then its level. Level 0 has the header hashes.
fn key(level: u32, position: u64) -> [u8; 9] {
    // Ordering by the last leaf makes the keys ascend, which spares the store rewriting them.
    let [a, b, c, d, e, f, g, h] = (((position + 1) << level) - 1).to_be_bytes();
    [a, b, c, d, e, f, g, h, narrow(level, "heights have 64 bits")]
}

/// The tree over the hashes of the headers, by height. A method that must read the store
/// [unwinds](Storage::guard) if that fails.
pub struct HistoryTree {
    nodes: Cache<9, [u8; 32]>,
    edge: Frontier,
}

impl HistoryTree {
    /// Opens the tree as of the last flush to `storage`, but with at most `len_max` leaves.
    #[must_use]
    pub fn open(storage: &Arc<Storage>, len_max: u64) -> Self {
        let len = storage.record_of::<u64>(Kind::HistoryHead).unwrap_or(0).min(len_max);
        let nodes = Cache::new(&storage.trees(), Kind::History.into());
        let edge = guaranteed(Stored(&nodes, len).frontier(len), "the tree has this many leaves");
        Self { nodes, edge }
    }

    /// Returns the right edge.
    #[must_use]
    pub fn edge(&self) -> &Frontier {
        &self.edge
    }

    /// Returns the hash of the header at `height`, if the tree has it.
    #[must_use]
    pub fn header_hash(&self, height: u64) -> Option<Hash> {
        (height < self.len()).then(|| Hash(self.nodes.read(&key(0, height))))
    }

    /// Appends the hash of the next header.
    pub fn push(&mut self, hash: Hash) {
        let (Self { nodes, edge }, mut level) = (self, 0);
        let height = edge.len();
        nodes.upkeep(&mut { usize::MAX });
        while nodes.evict(256) {}
        nodes.set(&key(0, height), Some(hash.0));
        edge.push_with(hash, |digest| {
            level += 1;
            nodes.set(&key(level, height >> level), Some(digest.0));
        });
    }

    /// Adds the changes since the last durable flush to `flush`.
    pub fn freeze(&mut self, flush: &mut Flush) {
        self.nodes.freeze(flush);
        flush.put(Kind::HistoryHead, &self.len());
    }
}

/// The nodes of a tree with its length.
struct Stored<'a>(&'a Cache<9, [u8; 32]>, u64);

impl Subtrees for Stored<'_> {
    fn len(&self) -> u64 {
        self.1
    }

    fn perfect(&self, level: u32, position: u64) -> Option<Hash> {
        let stored =
            (position < self.1 >> level).then(|| Hash(self.0.read(&key(level, position))))?;
        Some(if level == 0 { merkle::leaf(&stored) } else { stored })
    }
}

impl Subtrees for HistoryTree {
    fn len(&self) -> u64 {
        self.edge.len()
    }

    fn perfect(&self, level: u32, position: u64) -> Option<Hash> {
        Stored(&self.nodes, self.len()).perfect(level, position)
    }

    fn root(&self) -> Hash {
        self.edge.root()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::merkle::AppendTree;
    use kanjo_cache::{Budget, MemoryStore};

    #[test]
    fn it_equals_the_tree_in_memory_across_flushes_and_restarts() {
        let storage = Storage::new(Arc::new(MemoryStore::default()), Budget::of(0));
        let (mut tree, mut expected) = (HistoryTree::open(&storage, 0), AppendTree::new());
        for size in 1..=70u8 {
            tree.push(Hash([size; 32]));
            expected.push(Hash([size; 32]));
            let size = u64::from(size);
            if size % 5 == 0 {
                // A block that is rolled back.
                tree.push(Hash::ZERO);
                let mut flush = Flush::new(&storage, None);
                tree.freeze(&mut flush);
                flush.write().unwrap();
                tree = HistoryTree::open(&storage, size);
            }
            assert_eq!(tree.root(), expected.root());
            for at in 0..=size {
                assert_eq!(tree.inclusion(at, size), expected.inclusion(at, size));
                assert_eq!(tree.consistency(at, size), expected.consistency(at, size));
            }
        }
        assert_eq!((tree.header_hash(6), tree.header_hash(70)), (Some(Hash([7; 32])), None));
        assert_eq!(storage.usage().bytes, 0);
    }
}
