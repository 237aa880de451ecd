//! The store of a [hashed part](kanjo_cache::Part::is_hashed), and of the index's transaction ids:
//! sorted runs, each with a filter.
//!
//! ```text
//! DIR/manifest  the owner's record, and the runs from the oldest to the newest
//! DIR/SALT.run  the entries of one write or merge, and their filter (`hashed/file.rs`)
//! ```
//! Every order adds an id, an idempotency key and an external id, each under a hash, and first asks
//! whether it is there. A levelled LSM tree rewrites such an entry about ten times for each tenfold
//! growth, and a miss goes through its block cache several times. Here eight runs of one size merge
//! into one, a run that has expired is deleted unread, and a miss costs a line of memory for each
//! run. The filters of the smallest runs are in memory, and the others are read by the page.
//!
//! # Invariants
//! - Replacing the manifest is what commits a write or a merge. Any other file is deleted.
//! - The newest run that has a key decides.

mod file;
mod filter;

use crate::disk::{RealDisk, replace_durably};
use file::{Cursor, Entry, Layout, Run, Writer, damaged};
use filter::{Page, Probe};
use kanjo_cache::{Pair, has_expired};
use parking_lot::{Mutex, RwLock};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, io};
use xxhash_rust::xxh3::xxh3_64;

/// The number of equal runs that are merged.
const MERGED_RUNS: u64 = 8;
/// A smaller run counts as this large, so that an idle ledger has few.
const RUN_BYTES_MIN: u64 = 1 << 20;
/// No merge is larger. It needs that much free space, and holds up other merges for about a minute.
const MERGE_BYTES_MAX: u64 = 16 << 30;
const MANIFEST: &str = "manifest";

/// A run, with its filter if that is in memory.
#[derive(Clone)]
struct Listed {
    run: Arc<Run>,
    filter: Option<Arc<Vec<Page>>>,
}

impl Listed {
    fn new(run: Run) -> Self {
        Self { run: Arc::new(run), filter: None }
    }
}

/// What a manifest lists.
#[derive(Clone, Default)]
struct Contents {
    record: Option<Vec<u8>>,
    runs: Vec<Listed>,
}

/// Returns the adjacent runs to merge next, given the sizes of all from the oldest on.
fn due_merge(sizes: &[u64]) -> Option<Range<usize>> {
    // A run of half the largest merge is final, and only those after it are merged.
    let start = sizes.iter().rposition(|size| *size >= MERGE_BYTES_MAX / 2).map_or(0, |at| at + 1);
    let sizes = |first| sizes.iter().skip(first).map(|size| RUN_BYTES_MIN.max(*size));
    let mut from_here: u64 = sizes(start).sum();
    let is_due = |own: u64| {
        let total = from_here;
        from_here -= own;
        total >= own * if total >= MERGE_BYTES_MAX / 2 { 2 } else { MERGED_RUNS }
    };
    let first = start + sizes(start).position(is_due)?;
    let totals = sizes(first).scan(0, |total, own| {
        *total += own;
        Some(*total)
    });
    Some(first..first + totals.take_while(|total| *total <= MERGE_BYTES_MAX).count())
}

/// Passes the entries of `runs` from `key` on to `visit`, in order, for as long as it returns
/// `true`.
fn merged(
    runs: &[Listed],
    key: &[u8],
    mut visit: impl FnMut(Entry<'_>) -> io::Result<bool>,
) -> io::Result<()> {
    /// Where a cursor sorts: by its key, whose first bytes almost always decide.
    fn rank<'a>(cursor: &'a Cursor<'_>) -> Option<(Option<u64>, &'a [u8])> {
        cursor.entry().map(|(key, _)| (key.first_chunk().copied().map(u64::from_be_bytes), key))
    }
    let newest_first = runs.iter().rev().map(|it| it.run.seek(key));
    let mut cursors = newest_first.collect::<io::Result<Vec<_>>>()?;
    cursors.retain(|cursor| cursor.entry().is_some());
    // The cursors that have not ended, in descending order of key and then of age.
    let mut order: Vec<usize> = (0..cursors.len()).collect();
    order.sort_by_key(|at| std::cmp::Reverse((cursors.get(*at).and_then(rank), *at)));
    let mut previous = None::<Vec<u8>>;
    while let Some(at) = order.pop()
        && let Some(cursor) = cursors.get_mut(at)
        && let Some(entry @ (key, _)) = cursor.entry()
    {
        if previous.as_deref() != Some(key) && !visit(entry)? {
            break;
        }
        key.clone_into(previous.get_or_insert_default());
        cursor.advance()?;
        let place = |at: usize| (cursors.get(at).and_then(rank), at);
        if let own @ (Some(_), _) = place(at) {
            order.insert(order.partition_point(|other| place(*other) > own), at);
        }
    }
    Ok(())
}

/// A run that is being written. Its file is deleted unless it is committed.
pub(crate) struct NewRun {
    writer: Writer,
    path: tempfile::TempPath,
}

impl NewRun {
    /// Adds the entry with the next higher key. A value of `None` removes its key.
    pub(crate) fn push(&mut self, key: &[u8], value: Option<&[u8]>) -> io::Result<()> {
        self.writer.push((key, value))
    }
}

/// The runs in a directory. Only one may be open there at a time.
pub(crate) struct HashedStore {
    dir: PathBuf,
    /// The memory for filters, in bytes.
    filter_bytes: u64,
    contents: RwLock<Arc<Contents>>,
    /// The salt of the next run, which also names its file.
    next_salt: AtomicU64,
    /// Held during a merge, and while the manifest is replaced. Whoever needs both takes them in
    /// this order.
    merging: Mutex<()>,
    committing: Mutex<()>,
}

fn run_path(dir: &Path, salt: u64) -> PathBuf {
    dir.join(format!("{salt:016x}.run"))
}

impl HashedStore {
    /// Opens the store in `dir`, or creates it.
    pub(crate) fn open(dir: &Path, filter_bytes: usize) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        let (record, layouts): (_, Vec<Layout>) = match fs::read(dir.join(MANIFEST)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Default::default(),
            bytes => {
                let bytes = bytes?;
                let split = bytes.split_last_chunk();
                let intact = split.filter(|(it, sum)| xxh3_64(it).to_le_bytes() == **sum);
                borsh::from_slice(intact.ok_or_else(|| damaged("wrong checksum of a manifest"))?.0)?
            }
        };
        let listed: Vec<_> = layouts.iter().map(|it| run_path(dir, it.salt)).collect();
        for path in fs::read_dir(dir)?.map(|entry| entry.map(|it| it.path())) {
            let path = path?;
            if !path.ends_with(MANIFEST) && !listed.contains(&path) {
                if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }?;
            }
        }
        let open = |(path, layout)| Run::open(fs::File::open(path)?, layout).map(Listed::new);
        let runs = listed.iter().zip(layouts).map(open).collect::<io::Result<_>>()?;
        let store = Self {
            dir: dir.to_owned(),
            filter_bytes: filter_bytes as u64,
            contents: RwLock::default(),
            // No run of another store or of another time may pass for one of this.
            next_salt: std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), 0).into(),
            merging: Mutex::default(),
            committing: Mutex::default(),
        };
        *store.contents.write() = store.with_filters(Contents { record, runs })?;
        Ok(store)
    }

    /// Loads the filters of the smallest runs, as far as they fit, and drops the others.
    fn with_filters(&self, mut contents: Contents) -> io::Result<Arc<Contents>> {
        let mut runs: Vec<_> = contents.runs.iter_mut().collect();
        runs.sort_by_key(|it| it.run.layout.entries);
        let mut bytes = 0;
        for Listed { run, filter } in runs {
            bytes += run.layout.filter_bytes();
            if bytes > self.filter_bytes {
                *filter = None;
            } else if filter.is_none() {
                *filter = Some(Arc::new(run.read_filter()?));
            }
        }
        Ok(Arc::new(contents))
    }

    fn contents(&self) -> Arc<Contents> {
        self.contents.read().clone()
    }

    /// Returns the record that was written last.
    pub(crate) fn record(&self) -> Option<Vec<u8>> {
        self.contents().record.clone()
    }

    /// Returns `false` if the filters in memory show that no run has `key`.
    pub(crate) fn may_have(&self, key: &[u8]) -> bool {
        let probe = Probe::of(key);
        let passes = |it: &Listed| it.filter.as_ref().is_none_or(|filter| probe.passes(filter));
        self.contents.read().runs.iter().fold(false, |any, it| any | passes(it))
    }

    pub(crate) fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let probe = Probe::of(key);
        for Listed { run, filter } in self.contents().runs.iter().rev() {
            if filter.as_ref().map_or_else(|| run.may_have(&probe), |it| Ok(probe.passes(it)))?
                && let Some((found, value)) = run.seek(key)?.entry()
                && found == key
            {
                return Ok(value.map(<[u8]>::to_vec));
            }
        }
        Ok(None)
    }

    /// Returns the entries from `key` on, until they add up to at least `bytes`.
    pub(crate) fn scan(&self, key: &[u8], bytes: usize) -> io::Result<Vec<Pair>> {
        let (mut entries, mut taken) = (Vec::new(), 0);
        merged(&self.contents().runs, key, |(key, value)| {
            entries.extend(value.map(|value| (key.to_vec(), value.to_vec())));
            taken += value.map_or(0, |value| key.len() + value.len());
            Ok(taken < bytes)
        })?;
        Ok(entries)
    }

    pub(crate) fn disk_bytes(&self) -> u64 {
        let bytes = |it: &Listed| it.run.layout.data_bytes + it.run.layout.filter_bytes();
        self.contents().runs.iter().map(bytes).sum()
    }

    fn due_merge(runs: &[Listed]) -> Option<Range<usize>> {
        due_merge(&Vec::from_iter(runs.iter().map(|it| it.run.layout.data_bytes)))
    }

    /// Returns the number of runs in the merge that is due.
    pub(crate) fn uncompacted_runs(&self) -> usize {
        Self::due_merge(&self.contents().runs).map_or(0, |runs| runs.len())
    }

    pub(crate) fn is_compacting(&self) -> bool {
        self.merging.is_locked()
    }

    /// Begins a run.
    pub(crate) fn begin(&self) -> io::Result<NewRun> {
        let salt = self.next_salt.fetch_add(1 << 40 | 1, Ordering::Relaxed);
        let path = run_path(&self.dir, salt);
        let file = fs::File::create_new(&path)?;
        Ok(NewRun {
            writer: Writer::new(file, salt),
            path: tempfile::TempPath::try_from_path(path)?,
        })
    }

    /// Atomically and durably adds the newest run, and sets the record.
    pub(crate) fn write(&self, run: NewRun, record: Vec<u8>) -> io::Result<()> {
        self.commit(Some(run), |contents, new| {
            contents.runs.extend(new);
            contents.record = Some(record);
        })
    }

    /// Replaces the manifest by one that `change` makes of it and of the `new` run.
    fn commit(
        &self,
        new: Option<NewRun>,
        change: impl FnOnce(&mut Contents, Option<Listed>),
    ) -> io::Result<()> {
        let (run, mut path) = match new {
            Some(NewRun { writer, path }) => (writer.finish()?.map(Listed::new), Some(path)),
            None => (None, None),
        };
        path.take_if(|_| run.is_none());
        let _committing = self.committing.lock();
        let old = self.contents();
        let mut contents = Contents::clone(&old);
        change(&mut contents, run);
        let contents = self.with_filters(contents)?;
        let layouts = Vec::from_iter(contents.runs.iter().map(|it| it.run.layout));
        let mut bytes = borsh::to_vec(&(&contents.record, &layouts))?;
        bytes.extend(xxh3_64(&bytes).to_le_bytes());
        // The run's name must be durable before the manifest is, which may list it even if that
        // write fails.
        fs::File::open(&self.dir)?.sync_all()?;
        path.iter_mut().for_each(|path| path.disable_cleanup(true));
        if let Err(error) = replace_durably(&RealDisk, &self.dir.join(MANIFEST), &bytes) {
            let is_listed = fs::read(self.dir.join(MANIFEST)).is_ok_and(|it| it == bytes);
            path.iter_mut().for_each(|path| path.disable_cleanup(is_listed));
            return Err(error);
        }
        *self.contents.write() = contents;
        let salts = old.runs.iter().map(|it| it.run.layout.salt);
        for salt in salts.filter(|salt| layouts.iter().all(|it| it.salt != *salt)) {
            // Readers keep their file open. The next opening deletes whatever is left.
            let _ = fs::remove_file(run_path(&self.dir, salt));
        }
        Ok(())
    }

    /// Deletes all entries and the record.
    pub(crate) fn clear(&self) -> io::Result<()> {
        let _merging = self.merging.lock();
        if self.record().is_none() {
            return Ok(());
        }
        self.commit(None, |contents, _| *contents = Contents::default())
    }

    /// Deletes the runs that had expired by `time_ms`, or else makes the merge that is due. Returns
    /// whether there was either. It gives up if `check_running` fails, and nothing has changed
    /// then.
    pub(crate) fn compact(
        &self,
        time_ms: u64,
        check_running: impl Fn() -> io::Result<()>,
    ) -> io::Result<bool> {
        let _merging = self.merging.lock();
        let (old, is_live) = (self.contents(), |it: &Listed| it.run.layout.expires_ms >= time_ms);
        if !old.runs.iter().all(is_live) {
            return self.commit(None, |contents, _| contents.runs.retain(is_live)).map(|()| true);
        }
        let Some(due) = Self::due_merge(&old.runs) else { return Ok(false) };
        let has_older = due.start > 0;
        let is_kept = |(key, value): Entry<'_>| {
            check_running()?;
            Ok(value.map_or(has_older, |value| !has_expired(key, value, time_ms)))
        };
        self.rewrite(due, is_kept).map(|()| true)
    }

    /// Drops the entries whose values fail `is_kept`, one run at a time. They leave no removal, so
    /// an older value of their key must fail too.
    pub(crate) fn retain(&self, is_kept: impl Fn(&[u8]) -> io::Result<bool>) -> io::Result<()> {
        let _merging = self.merging.lock();
        let is_kept = |(_, value): Entry<'_>| value.map_or(Ok(true), &is_kept);
        // The newest comes first, because a run that becomes empty moves those after it.
        (0..self.contents().runs.len()).rev().try_for_each(|at| self.rewrite(at..at + 1, is_kept))
    }

    /// Replaces adjacent runs by one with their entries that pass `is_kept`. The caller must hold
    /// `merging`, so that others only append runs meanwhile.
    fn rewrite(
        &self,
        places: Range<usize>,
        is_kept: impl Fn(Entry<'_>) -> io::Result<bool>,
    ) -> io::Result<()> {
        let (old, mut new) = (self.contents(), self.begin()?);
        merged(old.runs.get(places.clone()).unwrap_or_default(), &[], |entry @ (key, value)| {
            if is_kept(entry)? { new.push(key, value) } else { Ok(()) }.map(|()| true)
        })?;
        self.commit(Some(new), |contents, new| drop(contents.runs.splice(places, new)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_stay_few_and_are_rewritten_seldom_at_any_rate() {
        // Two years of one flush a minute, and a billion external ids at full speed.
        for (flushes, bytes, runs_max, rewrites_max) in
            [(1_000_000, 20 << 10, 40, 12), (1_000, 240 << 20, 44, 2)]
        {
            let (mut sizes, mut rewritten) = (Vec::new(), 0);
            for _ in 0..flushes {
                sizes.push(bytes);
                while let Some(due) = due_merge(&sizes) {
                    let merged = sizes[due.clone()].iter().sum();
                    assert!(merged <= MERGE_BYTES_MAX);
                    sizes.splice(due, [merged]);
                    rewritten += merged;
                }
                assert!(sizes.len() <= runs_max, "{sizes:?}");
            }
            let rewrites = rewritten / (flushes * bytes);
            assert!(rewrites <= rewrites_max, "{rewrites}");
        }
    }
}
