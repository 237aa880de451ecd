//! The location of each transaction by its id, in [sorted runs](crate::hashed).
//!
//! Ids are hashes and stay for ever. In the tree, each compaction would rewrite nearly all of them,
//! and an old ledger would spend more on that than on its payments.
//!
//! # Invariants
//! - A flush writes the ids before the tree, so they cover every block below its progress. After a
//!   crash they can cover later ones too, which are final.

use super::{FORMAT_WITH_IDS, Index, IndexError, Keyspace, Progress, concat_key};
use super::{WriteBuffer, decode_short_location, encode_short_location};
use crate::hashed::HashedStore;
use hashbrown::HashMap;
use std::io;
use std::path::Path;

/// The size of the entries that a scrub reads at a time.
const SCRUB_BYTES: usize = 256 << 10;

/// A prefix would not do: an attacker can grind ids that share 16 bytes.
pub(super) type TransactionId = [u8; 32];
/// Height and position by transaction id.
pub(super) type TransactionLocations = HashMap<TransactionId, (u64, u32)>;

/// The runs expect a hash after the three bytes that name a map of the state store.
fn stored_key(id: &TransactionId) -> [u8; 3 + 32] {
    concat_key([&[0; 3], id, &[]])
}

/// The ids that have been flushed.
pub(super) struct Transactions(HashedStore);

impl Transactions {
    pub(super) fn open(index: &Path, filter_bytes: usize) -> io::Result<Self> {
        HashedStore::open(&index.join("transactions"), filter_bytes).map(Self)
    }

    /// Returns the height after the last block that is covered.
    pub(super) fn next_height(&self) -> Option<u64> {
        Some(u64::from_be_bytes(self.0.record()?.try_into().ok()?))
    }

    /// Adds a run, whose ids must ascend, and sets the [next height](Self::next_height).
    fn write<L: AsRef<[u8]>>(
        &self,
        entries: impl Iterator<Item = lsm_tree::Result<(TransactionId, L)>>,
        next_height: u64,
    ) -> lsm_tree::Result<()> {
        let mut run = self.0.begin()?;
        for entry in entries {
            let (id, location) = entry?;
            run.push(&stored_key(&id), Some(location.as_ref()))?;
        }
        Ok(self.0.write(run, next_height.to_be_bytes().into())?)
    }

    /// Adds the ids of `buffer`, which has those of the blocks below `next_height`.
    pub(super) fn flush(&self, buffer: &WriteBuffer, next_height: u64) -> lsm_tree::Result<()> {
        // Sort copies for cache locality. The first eight bytes almost always decide the order.
        let first = |id: &TransactionId| id.first_chunk().copied().map(u64::from_be_bytes);
        let mut ids: Vec<_> = buffer.transactions.iter().map(|(id, at)| (*id, *at)).collect();
        ids.sort_unstable_by(|(a, _), (b, _)| first(a).cmp(&first(b)).then_with(|| a.cmp(b)));
        let entries = ids.iter().map(|(id, at)| Ok((*id, encode_short_location(at.0, at.1))));
        self.write(entries, next_height)
    }

    /// Returns the number of runs in the merge that is due.
    pub(super) fn uncompacted_runs(&self) -> usize {
        self.0.uncompacted_runs()
    }

    /// Makes the merge that is due, and returns whether one was.
    pub(super) fn compact(&self, check_running: impl Fn() -> io::Result<()>) -> io::Result<bool> {
        self.0.compact(0, check_running)
    }

    /// Drops the ids of the blocks below height `below`.
    pub(super) fn prune(
        &self,
        below: u64,
        check_running: impl Fn() -> io::Result<()>,
    ) -> io::Result<()> {
        self.0.retain(|location| {
            check_running()?;
            Ok(decode_short_location(location).ok_or(io::ErrorKind::InvalidData)?.0 >= below)
        })
    }

    /// Reads all entries as [`Index::scrub`] does, and returns whether it reached their end.
    pub(super) fn scrub(&self, should_continue: &mut dyn FnMut(usize) -> bool) -> io::Result<bool> {
        let mut from = Vec::new();
        while let entries = self.0.scan(&from, SCRUB_BYTES)?
            && let Some((last, _)) = entries.last()
        {
            if !entries.iter().all(|(key, value)| should_continue(key.len() + value.len())) {
                return Ok(false);
            }
            from = [last.as_slice(), &[0]].concat();
        }
        Ok(true)
    }
}

impl Index {
    /// Returns a transaction's height and position, if it is in an indexed block.
    pub fn find_transaction(&self, id: &[u8; 32]) -> Result<Option<(u64, u32)>, IndexError> {
        let buffered = self.memory.read().layers().find_map(|it| it.transactions.get(id)).copied();
        if buffered.is_some() {
            return Ok(buffered);
        }
        let found = self.transactions.0.get(&stored_key(id)).map_err(self.failed("read"))?;
        let malformed = || self.malformed(Keyspace::Transactions);
        found.map(|location| decode_short_location(&location).ok_or_else(malformed)).transpose()
    }

    /// Moves the ids out of the tree, where format 10 has them. It can be interrupted at any point
    /// and is then repeated, because they leave the tree last.
    pub(super) fn migrate_transactions(
        &self,
        format: u8,
        progress: Progress,
    ) -> Result<(), IndexError> {
        let mut ids = self.range(Keyspace::Transactions, [0; 32]..=[u8::MAX; 32]).peekable();
        let is_due = format == FORMAT_WITH_IDS || ids.peek().is_some();
        let Some(next_height) = progress.next_height.filter(|_| is_due) else { return Ok(()) };
        let ids = ids.map(|entry| entry.map_err(|error| io::Error::other(error).into()));
        self.transactions.write(ids, next_height).map_err(self.failed("migrate"))?;
        self.write_tree(&WriteBuffer::default(), progress)?;
        let is_kept = |key: &[u8], _: &[u8]| Ok(Keyspace::Transactions.strip(key).is_none());
        self.tree.retain(Box::new(is_kept)).map_err(self.failed("migrate"))
    }
}
