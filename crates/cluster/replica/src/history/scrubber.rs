//! The scrubber: reads a member's logs and range files at a limited rate, and repairs what is
//! damaged. A file in which a read has met damage is scrubbed at once.
//!
//! # Invariants
//! - Damaged blocks do not count as copies.
//! - A file with damaged blocks stays as it is until a copy of one of them has been verified.

use super::{CertifiedEntry, Heights, History};
use kanjo_store::Block;
use kanjo_store::log::{Condition, Preparer, Scrub};
use kanjo_types::codec;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

/// The time over which a pass is spread, in seconds, unless that is below the least rate.
const PASS_S: u64 = 2 * 86_400;
const BYTES_PER_S_MIN: u64 = 256 << 10;
/// The bytes after a start that are read at the higher rate, so that a small log is checked soon.
const FIRST_BYTES: u64 = 32 << 20;
const FIRST_BYTES_PER_S: u32 = 8 << 20;
/// What is read without a pause. Checking an archived file, or failing, counts as as much.
const STEP_BYTES: u64 = 256 << 10;
/// What opening a file counts as.
const FILE_COST_BYTES: u64 = 8 << 10;
/// The pause between two passes.
pub const SCRUB_PAUSE: Duration = Duration::from_secs(20);

/// Returns the time to spend on scrubbing `bytes` of a store that has at least `total_bytes`.
#[must_use]
pub fn scrub_time(bytes: u64, total_bytes: u64) -> Duration {
    Duration::from_millis(bytes.saturating_mul(1_000) / BYTES_PER_S_MIN.max(total_bytes / PASS_S))
}

/// The stores that are scrubbed, in the order of a pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Store {
    Entries,
    Certificates,
    Ranges,
}

/// The scrubber of one member; see the [module](self).
pub struct Scrubber {
    entries: Preparer,
    certificates: Preparer,
    /// Where the pass continues, and when.
    cursor: (Store, u64),
    due: Duration,
    /// The bytes of this pass so far, and those of the last one.
    pass_bytes: [u64; 2],
    /// Places to scrub out of turn.
    suspects: BTreeSet<(Store, u64)>,
    /// The damaged blocks of each damaged file, by the file's first height.
    damaged: BTreeMap<(Store, u64), Heights>,
    /// Whether a log must be closed and [salvaged](super::salvage).
    pub needs_salvage: bool,
    /// The blocks of the range files that were not found in the archive.
    pub(super) offline: Heights,
    pub(super) repairs: u64,
    pub(super) passes: u64,
}

impl Scrubber {
    /// Creates the scrubber of a Raft log and its certificate log. It starts with the segments that
    /// may hold placeholders.
    #[must_use]
    pub fn new(entries: Preparer, certificates: Preparer) -> Self {
        let rewritten = |(store, log): (Store, &Preparer)| {
            log.reader().rewritten_segments().into_iter().map(move |height| (store, height))
        };
        let logs = [(Store::Entries, &entries), (Store::Certificates, &certificates)];
        Self {
            suspects: logs.into_iter().flat_map(rewritten).collect(),
            entries,
            certificates,
            cursor: (Store::Entries, 0),
            due: Duration::ZERO,
            pass_bytes: [0; 2],
            damaged: BTreeMap::new(),
            needs_salvage: false,
            offline: Heights::default(),
            repairs: 0,
            passes: 0,
        }
    }

    fn log(&self, store: Store) -> Option<&Preparer> {
        match store {
            Store::Entries => Some(&self.entries),
            Store::Certificates => Some(&self.certificates),
            Store::Ranges => None,
        }
    }

    pub(super) fn damaged_in(&self, stores: &[Store]) -> Heights {
        let files = self.damaged.iter().filter(|((store, _), _)| stores.contains(store));
        files.flat_map(|(_, damaged)| damaged.ranges()).collect()
    }

    /// Returns the heights that are known to be damaged in either log.
    #[must_use]
    pub fn damaged_in_logs(&self) -> Heights {
        self.damaged_in(&[Store::Entries, Store::Certificates])
    }

    /// Has the next [`Self::repair`] scrub both logs at `height`.
    pub fn suspect(&mut self, height: u64) {
        self.suspects.extend([(Store::Entries, height), (Store::Certificates, height)]);
    }

    /// Continues the pass, if that is due. `now` is monotonic.
    pub(super) fn advance(&mut self, history: &History, now: Duration) {
        let [done, last] = self.pass_bytes;
        let is_first = self.passes == 0 && done < FIRST_BYTES;
        let (mut bytes, step) = (0, if is_first { FIRST_BYTES_PER_S.into() } else { STEP_BYTES });
        while now >= self.due && bytes < step.max(done.max(last) / PASS_S) {
            let (store, height) = self.cursor;
            let next_file = history.ranges.file_from(height).filter(|_| store == Store::Ranges);
            let scrubbed = match next_file.filter(|file| file.is_archived()) {
                // An archive has its own redundancy, and may charge for every read.
                Some(file) => {
                    let first = history.ranges.read(file.heights.start);
                    self.offline = self.offline.without(&file.heights.clone().into());
                    match first.err().map(|error| error.damaged_height()) {
                        Some(Some(height)) => self.suspects.extend([(store, height)]),
                        Some(None) => self.offline.insert(file.heights.clone()),
                        None => {}
                    }
                    Ok(Some((file.heights.end, STEP_BYTES)))
                }
                None => self
                    .scrub(history, store, height)
                    .map(|it| it.map(|it| (it.heights.end, it.bytes))),
            };
            let scrubbed = scrubbed.unwrap_or_else(|error| {
                tracing::warn!(?store, height, %error, "cannot scrub a file");
                Some((height + 1, STEP_BYTES))
            });
            let cost = scrubbed.map_or(0, |(_, bytes)| bytes) + FILE_COST_BYTES;
            bytes += cost;
            self.pass_bytes[0] += cost;
            // The last segment grows all the time, and is scrubbed once per pass.
            let is_last = |end: u64| {
                self.log(store).is_some_and(|it| it.reader().is_in_last_segment(end - 1))
            };
            self.cursor = match (store, scrubbed) {
                (_, Some((end, _))) if !is_last(end) => (store, end),
                (Store::Entries, _) => (Store::Certificates, 0),
                (Store::Certificates, _) => (Store::Ranges, 0),
                (Store::Ranges, _) => {
                    (self.passes, self.due) = (self.passes + 1, now + SCRUB_PAUSE);
                    self.pass_bytes = [0, self.pass_bytes[0]];
                    (Store::Entries, 0)
                }
            };
        }
        let time = match is_first {
            true => Duration::from_secs(bytes) / FIRST_BYTES_PER_S,
            false => scrub_time(bytes, done.max(last)),
        };
        self.due = self.due.max(now + time);
    }

    /// Deletes the copies that repairs have kept of damaged segments.
    pub(super) fn remove_damaged_copies(&self) -> io::Result<()> {
        self.entries.remove_damaged_copies().and(self.certificates.remove_damaged_copies())
    }

    /// Scrubs the first file that ends above `height`, and records its condition.
    fn scrub(&mut self, history: &History, store: Store, height: u64) -> io::Result<Option<Scrub>> {
        let scrub = match self.log(store) {
            Some(log) => log.reader().scrub(height)?,
            None => {
                history.ranges.file_from(height).map(|it| history.ranges.scrub(&it)).transpose()?
            }
        };
        let Some(Scrub { heights, condition, .. }) = &scrub else { return Ok(None) };
        let known = self.damaged.remove(&(store, heights.start));
        match condition {
            Condition::Intact => {}
            Condition::NeedsSalvage => self.needs_salvage = true,
            Condition::Damaged(blocks) => {
                let blocks: Heights = blocks.iter().map(|it| *it..it + 1).collect();
                if known.as_ref() != Some(&blocks) {
                    tracing::warn!(?store, file = heights.start, %blocks, "found a damaged file");
                }
                self.damaged.insert((store, heights.start), blocks);
            }
        }
        Ok(scrub)
    }

    /// Scrubs the files in which damage is suspected.
    pub(super) fn examine(&mut self, history: &History) {
        let mut suspects = std::mem::take(&mut self.suspects);
        for store in [Store::Entries, Store::Certificates, Store::Ranges] {
            let mut reports = match self.log(store) {
                Some(log) => log.reader().take_damage_reports(),
                None => history.damage_report.lock().take().into_iter().collect(),
            };
            let known = self.damaged_in(&[store]);
            reports.retain(|height| !known.contains(*height));
            suspects.extend(reports.into_iter().map(|height| (store, height)));
        }
        while let Some((store, height)) = suspects.pop_first() {
            // After an error, the next pass or the next failed read comes back to the file.
            if let Ok(Some(scrub)) = self.scrub(history, store, height) {
                suspects.retain(|it| it.0 != store || !scrub.heights.contains(&it.1));
            }
        }
        let exists = |(store, start): &(Store, u64), _: &mut Heights| match store {
            Store::Entries => *start >= history.logs.entries.first_local_height(),
            Store::Certificates => *start >= history.logs.certificates.first_local_height(),
            Store::Ranges => {
                history.ranges.file_from(*start).is_some_and(|it| it.heights.start == *start)
            }
        };
        self.damaged.retain(exists);
    }

    /// Scrubs the suspected files, and repairs all damage of which a copy can be found.
    pub fn repair(&mut self, history: &History) {
        self.examine(history);
        for ((store, start), blocks) in self.damaged.clone() {
            match self.repair_file(history, store, start, &blocks) {
                Ok(false) => {}
                Ok(true) => {
                    tracing::info!(?store, file = start, "rewrote a damaged file");
                    self.repairs += 1;
                    self.suspects.insert((store, start));
                }
                Err(error) => tracing::warn!(?store, file = start, %error, "cannot repair a file"),
            }
        }
        self.examine(history);
    }

    /// Returns whether the file was rewritten.
    fn repair_file(
        &self,
        history: &History,
        store: Store,
        start: u64,
        damaged: &Heights,
    ) -> io::Result<bool> {
        let copies =
            find_copies(history, &damaged.within(0..history.logs.certificates.next_height()));
        if copies.is_empty() && !damaged.is_empty() {
            return Ok(false);
        }
        let blocks = copies.iter().flatten();
        match store {
            Store::Entries => {
                let block = |CertifiedEntry { entry, .. }: &CertifiedEntry| Block {
                    height: entry.index(),
                    header_hash: entry.digest().0,
                    bytes: entry.stored().to_vec(),
                };
                // Unless the membership lists its binaries, the certificate of an empty header does
                // not identify the entry. So also compare the digest that this log has stored.
                let is_same = |it: &Block| {
                    let known = history.logs.entries.header_hashes(it.height..it.height + 1);
                    !known.is_ok_and(|known| known != [it.header_hash])
                };
                let blocks: Vec<Block> = blocks.map(block).filter(is_same).collect();
                if blocks.is_empty() && !damaged.is_empty() {
                    return Ok(false);
                }
                self.entries.repair(start, &blocks)?;
            }
            Store::Certificates => {
                let block = |CertifiedEntry { signed, .. }: &CertifiedEntry| Block {
                    height: signed.header.height,
                    header_hash: signed.header.hash().0,
                    bytes: codec::to_bytes(signed),
                };
                self.certificates.repair(start, &blocks.map(block).collect::<Vec<_>>())?;
            }
            // The keeper's backfill closes the gaps.
            Store::Ranges => history
                .ranges
                .file_from(start)
                .map_or(Ok(()), |it| history.ranges.remove_damaged(&it))?,
        }
        Ok(true)
    }
}

/// Returns runs of those of `heights` that somebody supplies.
fn find_copies(history: &History, heights: &Heights) -> Vec<Vec<CertifiedEntry>> {
    /// Limits on one attempt. Each miss can cost a timeout per peer.
    const BYTES_MAX: u64 = 64 << 20;
    const MISSES_MAX: usize = 16;
    let census = history.census();
    let heights = heights.without(&census.lost).without(&census.unreachable);
    let (mut runs, mut misses, mut bytes_left) = (Vec::new(), 0, BYTES_MAX);
    for mut range in heights.ranges() {
        // A peer may have only the end of a range, so skip ahead twice as far after each miss.
        let mut step = 1;
        while !range.is_empty() && misses < MISSES_MAX {
            let run = history.collect(range.clone(), bytes_left);
            let bytes = run.iter().map(|it| it.entry.stored().len() as u64).sum();
            bytes_left = bytes_left.saturating_sub(bytes);
            range.start += run.len() as u64;
            if run.is_empty() {
                range.start += step.min((range.end - range.start) / 2).max(1);
                (misses, step) = (misses + 1, 2 * step);
            } else {
                runs.push(run);
            }
        }
    }
    runs
}
