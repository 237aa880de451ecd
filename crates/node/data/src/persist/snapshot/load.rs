//! Loads a snapshot into the data that is derived from the log: the state and the index.

use super::window::Recent;
use super::{Snapshot, SnapshotError};
use crate::persist::store::{BlockStore, Tip};
use crate::persist::{HistoryError, index_keys};
use kanjo_cache::{Cache, Flush, Kind, Shard as _, Storage};
use kanjo_ledger::Ledger;
use kanjo_replica::history::Absence;
use kanjo_replica::storage::load::Base;
use kanjo_store::index::Index;
use kanjo_store::state::TemporaryStore;
use kanjo_types::invariant::narrow;
use kanjo_types::membership::Membership;
use kanjo_types::record::PARTITIONS;
use kanjo_types::{Record, Table};
use std::borrow::Borrow;
use std::sync::Arc;

/// The number of chunks after which loading a state reports its progress.
const PROGRESS_CHUNKS: usize = 2_048;
/// The memory for the keys of the rows that seeding the index leaves out.
const CREATED_ROWS_BYTES: usize = 32 << 20;

impl Snapshot {
    /// Adds the rows to an empty ledger, and calls `settle` after each chunk.
    pub(crate) fn load_rows(
        &self,
        ledger: &mut Ledger,
        settle: &mut dyn FnMut(&mut Ledger),
    ) -> Result<(), SnapshotError> {
        let mut chunks: Vec<_> = self.manifest.numbered_ranges().collect();
        chunks.sort_by_key(|(_, range)| range.table);
        for (done, (number, _)) in chunks.iter().enumerate() {
            for (version, next) in self.linked_versions(*number)? {
                // A row of the genesis has no transaction, and is not finished.
                let time_ms = version.written_by.map_or(0, |by| by.time_ms);
                ledger.state_mut().restore(&version.record, version.location(), time_ms, next);
            }
            settle(ledger);
            if done % PROGRESS_CHUNKS == PROGRESS_CHUNKS - 1 {
                tracing::info!(done, chunks = chunks.len(), "loading the snapshot");
            }
            crate::start_progress::report("loading the snapshot", done as u64, chunks.len() as u64);
        }
        Ok(())
    }
}

/// A snapshot from which a node rebuilds its state.
pub(crate) struct SnapshotBase<'a, S> {
    pub snapshot: S,
    pub recent: Recent<'a>,
}

impl<S: Borrow<Snapshot>> Base<HistoryError> for SnapshotBase<'_, S> {
    fn tip(&self) -> Tip {
        let manifest = &self.snapshot.borrow().manifest;
        Tip::at(&manifest.at.header, manifest.transactions)
    }

    fn membership(&self) -> Option<Membership> {
        self.snapshot.borrow().manifest.memberships.last().map(|it| it.membership.clone())
    }

    fn load(
        &self,
        ledger: &mut Ledger,
        settle: &mut dyn FnMut(&mut Ledger),
    ) -> Result<(), HistoryError> {
        let snapshot = self.snapshot.borrow();
        snapshot.load_rows(ledger, settle)?;
        Ok(self.recent.read(snapshot, &mut |chunk| {
            chunk.iter().for_each(|remembered| ledger.state_mut().remember(remembered));
            settle(ledger);
            Ok(())
        })?)
    }
}

/// Indexes the rows that were created below height `first`, so that listings are complete,
/// unless the index has passed that point. Repeating it after a crash writes the same entries.
pub(crate) fn seed_index(
    store: &BlockStore,
    index: &Index,
    first: u64,
    is_witness: bool,
    is_stopping: &dyn Fn() -> bool,
) -> Result<(), SnapshotError> {
    let next = index.next_height();
    let Some(base) =
        store.snapshots.newest().filter(|_| first > 0 && next.is_none_or(|next| next <= first))
    else {
        return Ok(());
    };
    for height in next.unwrap_or(first - 1)..first {
        let gap = (height + 1 == first).then(index_keys::gap_entry);
        index.record(height, gap.as_slice())?;
    }
    if is_witness {
        return Ok(());
    }
    // There can be as many of them as the snapshot has rows.
    let storage = TemporaryStore::storage(&store.state.scratch_dir(), CREATED_ROWS_BYTES);
    storage.guard(|| index_rows(store, index, first, &base, &storage, is_stopping))?
}

/// Indexes the rows of `base`, except those that the blocks from `first` on have created.
fn index_rows(
    store: &BlockStore,
    index: &Index,
    first: u64,
    base: &Snapshot,
    storage: &Arc<Storage>,
    is_stopping: &dyn Fn() -> bool,
) -> Result<(), SnapshotError> {
    let mut created_later = Cache::<33, ()>::empty(&storage.rows(), Kind::Rows.into());
    let key_of = |record: &Record| {
        let (table, key) = record.table_and_key()?;
        [&[table as u8][..], &key.0.0].concat().try_into().ok()
    };
    let settle = |set: &mut Cache<33, ()>| {
        if storage.needs_flush() {
            let mut flush = Flush::new(storage, None);
            set.freeze(&mut flush);
            flush.write()?;
        }
        storage.rows().trim(|visit| visit(set));
        Ok::<(), SnapshotError>(())
    };
    for height in first..=base.height() {
        let block = match store.log.read(height) {
            // Its rows then come from the snapshot too.
            Err(HistoryError::Absent(_, Absence::Lost)) => continue,
            block => block?,
        };
        let rows = block.entries.into_iter().flat_map(|entry| entry.rows);
        let created = rows.filter(|row| row.record.links().is_some_and(|it| it.version == 1));
        created
            .filter_map(|row| key_of(&row.record))
            .for_each(|it| created_later.set(&it, Some(())));
        settle(&mut created_later)?;
    }
    let mut items = Vec::new();
    for (number, range) in base.manifest.numbered_ranges() {
        if is_stopping() {
            return Err(SnapshotError::Stopping);
        }
        settle(&mut created_later)?;
        if range.table == Table::WalletStates {
            continue;
        }
        for (slot, version) in (range.first.max(1)..).zip(base.versions(number)?) {
            if key_of(&version.record).is_some_and(|it| created_later.get(&it).is_some()) {
                continue;
            }
            // The row's number in its transaction is unknown; it only has to be unique.
            let row = slot.wrapping_mul(narrow(PARTITIONS, "64")) | u32::from(range.partition);
            let at = version.location();
            items.clear();
            index_keys::first_seen_items(&version.record, at.position, row, &mut items);
            index.record(at.height.min(first - 1), &items)?;
        }
    }
    Ok(())
}
