//! A sorted map of bytes in three layers: the buffer, the one being flushed, and the tree.
//!
//! Removed keys and deleted rows are *dead* entries. They stay until a compaction or a retirement,
//! so a scan from the head of a queue would step over all of its finished jobs. A scan therefore
//! reports the long runs of dead entries that it has met, and later ones skip those *gaps*.
//!
//! # Invariants
//! - Cloning takes constant time, and a clone never changes with its original.
//! - A gap contains no live entry.

use crate::error::StoreError;
use crate::keys::{self, KeyRange, is_live};
use imbl::OrdMap;
use itertools::{EitherOrBoth, Itertools as _};
use kanjo_store::tree::{Slice, TreeSnapshot};
use rangemap::RangeSet;
use std::cmp::Ordering;
use std::sync::Arc;

/// The memory of a buffered entry besides its key and value, in bytes.
const ENTRY_OVERHEAD_BYTES: usize = 128;
/// The number of dead entries from which a gap saves more than the search after it costs.
const GAP_ENTRIES_MIN: usize = 48;
/// The number of gaps at which all are forgotten.
const GAPS_MAX: usize = 256;
/// The number of dead entries after which a scan pauses, so that its statement can be cancelled.
const DEAD_ENTRIES_MAX: usize = 4_096;

type Entry = Result<(Slice, Slice), StoreError>;
type Entries<'a> = Box<dyn Iterator<Item = Entry> + 'a>;

/// Entries that are not in the tree yet.
#[derive(Clone, Default)]
pub(crate) struct Buffer {
    pub entries: OrdMap<Slice, Slice>,
    /// Their estimated memory.
    pub bytes: usize,
}

fn memory_of(key: &[u8], value: &[u8]) -> usize {
    key.len() + value.len() + ENTRY_OVERHEAD_BYTES
}

#[derive(Clone, Default)]
pub(crate) struct Layers {
    pub active: Buffer,
    pub flushing: Buffer,
    pub tree: Option<Arc<TreeSnapshot>>,
    gaps: Arc<RangeSet<Vec<u8>>>,
}

fn directed<'a, T>(
    items: impl DoubleEndedIterator<Item = T> + 'a,
    is_reversed: bool,
) -> Box<dyn Iterator<Item = T> + 'a> {
    if is_reversed { Box::new(items.rev()) } else { Box::new(items) }
}

impl Layers {
    /// Returns the value of a key, unless it is absent or removed.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Slice>, StoreError> {
        let buffered = self.active.entries.get(key).or_else(|| self.flushing.entries.get(key));
        let value = match (buffered, &self.tree) {
            (None, Some(tree)) => tree.get(key)?,
            _ => buffered.cloned(),
        };
        Ok(value.filter(|value| !value.is_empty()))
    }

    pub(crate) fn put(&mut self, key: Vec<u8>, value: &[u8]) {
        if is_live(value) && self.gaps.contains(&key) {
            self.change_gaps(|gaps| gaps.remove(key.clone()..keys::after(&key)));
        }
        let replaced = self.active.entries.insert(key[..].into(), value.into());
        self.active.bytes += memory_of(&key, value);
        self.active.bytes -= replaced.map_or(0, |old| memory_of(&key, &old));
    }

    pub(crate) fn remove(&mut self, key: Vec<u8>) {
        self.put(key, &[]);
    }

    /// Removes a key that was put only once, and so needs no marker if it is still in the buffer.
    pub(crate) fn remove_single(&mut self, key: Vec<u8>) {
        match self.active.entries.remove(&key[..]) {
            Some(value) => self.active.bytes -= memory_of(&key, &value),
            None => self.remove(key),
        }
    }

    fn change_gaps(&mut self, change: impl FnOnce(&mut RangeSet<Vec<u8>>)) {
        let gaps = Arc::make_mut(&mut self.gaps);
        if gaps.len() >= GAPS_MAX {
            gaps.clear();
        }
        change(gaps);
    }

    /// Adds a gap that a scan of an older version has reported, if it still has no live entry.
    pub(crate) fn add_gap(&mut self, gap: KeyRange) -> Result<(), StoreError> {
        for (count, entry) in self.outside_gaps(gap.clone(), false).enumerate() {
            if is_live(&entry?.1) || count == 2 * DEAD_ENTRIES_MAX {
                return Ok(());
            }
        }
        self.change_gaps(|gaps| gaps.insert(gap));
        Ok(())
    }

    /// Returns all entries in a range, including the markers of removed keys.
    pub(crate) fn entries(&self, range: &KeyRange, is_reversed: bool) -> Entries<'_> {
        if range.is_empty() {
            return Box::new(std::iter::empty());
        }
        let range = Slice::from(&range.start[..])..Slice::from(&range.end[..]);
        let stored = self
            .tree
            .iter()
            .map(|tree| directed(tree.range(range.clone()).map(|entry| Ok(entry?)), is_reversed));
        let buffers = [&self.flushing, &self.active].into_iter().filter(|it| it.bytes > 0);
        let buffered = buffers.map(|buffer| {
            let entries = buffer.entries.range(range.clone());
            directed(entries.map(|(key, value)| Ok((key.clone(), value.clone()))), is_reversed)
        });
        let merged = stored.chain(buffered).reduce(|old, new| merge(old, new, is_reversed));
        merged.unwrap_or_else(|| Box::new(std::iter::empty()))
    }

    fn outside_gaps(&self, range: KeyRange, is_reversed: bool) -> Entries<'_> {
        let parts = if range.is_empty() { Vec::new() } else { self.gaps.gaps(&range).collect() };
        let parts = directed(parts.into_iter(), is_reversed);
        Box::new(parts.flat_map(move |part| self.entries(&part, is_reversed)))
    }

    /// Starts a scan of the live entries in a range.
    pub(crate) fn scan(&self, range: KeyRange, is_reversed: bool) -> LiveScan<'_> {
        let entries = self.outside_gaps(range.clone(), is_reversed);
        LiveScan { entries, range, is_reversed, previous: None, dead: 0, gaps: Vec::new() }
    }
}

/// Merges two layers. Of equal keys, the entry of the `new` one is kept.
fn merge<'a>(old: Entries<'a>, new: Entries<'a>, is_reversed: bool) -> Entries<'a> {
    let merged = old.merge_join_by(new, move |old, new| match (old, new) {
        (Ok((old, _)), Ok((new, _))) if is_reversed => new.cmp(old),
        (Ok((old, _)), Ok((new, _))) => old.cmp(new),
        (Err(_), _) => Ordering::Less,
        (_, Err(_)) => Ordering::Greater,
    });
    Box::new(merged.map(|pair| match pair {
        EitherOrBoth::Left(entry) | EitherOrBoth::Right(entry) | EitherOrBoth::Both(_, entry) => {
            entry
        }
    }))
}

/// A scan of live entries.
pub(crate) struct LiveScan<'a> {
    entries: Entries<'a>,
    range: KeyRange,
    is_reversed: bool,
    /// The key that was returned last.
    previous: Option<Slice>,
    dead: usize,
    /// The gaps that it has found.
    pub gaps: Vec<KeyRange>,
}

impl LiveScan<'_> {
    /// Returns the next live entry. Without a value, it is a dead one at which the scan should
    /// pause.
    pub(crate) fn next_entry(&mut self) -> Result<Option<(Slice, Option<Slice>)>, StoreError> {
        let (dead_before, mut last_dead) = (self.dead, None);
        let found = loop {
            let Some((key, value)) = self.entries.next().transpose()? else { break None };
            if is_live(&value) {
                break Some((key, Some(value)));
            }
            self.dead += 1;
            last_dead = Some(key);
            if self.dead >= DEAD_ENTRIES_MAX {
                break last_dead.clone().map(|key| (key, None));
            }
        };
        // A gap reaches back to the previous live entry, so that it joins the gaps in between.
        if let Some(last) = last_dead.filter(|_| self.dead - dead_before >= GAP_ENTRIES_MIN) {
            let (previous, range) = (self.previous.as_deref(), &self.range);
            self.gaps.push(match self.is_reversed {
                true => last.to_vec()..previous.unwrap_or(&range.end).to_vec(),
                false => previous.map_or(range.start.clone(), keys::after)..keys::after(&last),
            });
        }
        self.previous = found.as_ref().map(|(key, _)| key.clone());
        Ok(found)
    }
}
