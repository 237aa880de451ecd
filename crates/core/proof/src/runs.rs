//! Sorted runs: how a partition commits to the keys of its *unlinked* rows.
//!
//! Linking a leaf rewrites its predecessor, which for a hashed key is a random row on disk. From
//! protocol 2, an external id therefore only takes the next slot, and its leaf names no next key.
//! That proves its presence. To prove an absence or a range, the partition's root also commits to
//! these keys in a few sorted lists, each under a Merkle tree:
//!
//! ```text
//! 1,300 keys in order of arrival:   512   512   64   64   64   64   20
//!                                   └── sorted runs ───────────┘    recent keys
//! ```
//! Every 64 keys close into a run of level 0. When a level gets its ninth run, its first eight
//! become one of the next level. The runs thus depend on the sequence of keys alone, and a billion
//! ids in 64 partitions have about 27 in each.
//!
//! The path of a row ends with the digest of the runs. That of a lower bound ends with an *opening*
//! instead, which shows the keys that each run has in the range. `spec/format-proofs.md` defines
//! both. A checker that knows no runs refuses them, because they are too long for their tree.

mod store;

pub(crate) use store::{Head, Runs};

use crate::lanes::hash_node;
use crate::state::LEAVES_MAX;
use crate::tree::{Digest, GROUP, STEP, hash_pairs};
use kanjo_types::record::RowKey;
use kanjo_types::{Hash, Table, protocol};
use std::ops::RangeInclusive;

/// The `next` of an unlinked leaf. It encloses no key, so the leaf proves no absence.
pub const UNLINKED: RowKey = RowKey::MIN;
/// The only table with unlinked rows. Its rows are never changed or retired.
pub const TABLE: Table = Table::ExternalIds;
/// The number of keys in a run of level 0.
const PAGE: u64 = 64;

/// Returns whether a row that is added to `table` under a protocol version is unlinked.
#[must_use]
pub fn is_unlinked(table: Table, protocol: u8) -> bool {
    table == TABLE && protocol >= protocol::SECOND
}

/// A run. Those of a level are numbered from 0, including the ones that have been merged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Run {
    level: usize,
    number: u64,
}

/// Returns the number of pages in a run of `level`.
fn pages_in(level: usize) -> u64 {
    1 << (STEP * level)
}

impl Run {
    /// Returns the runs of `count` keys, oldest first.
    fn all(count: u64) -> Vec<Self> {
        let (mut runs, mut level, mut closed) = (Vec::new(), 0, count / PAGE);
        while closed > 0 {
            let above = (closed - 1) / GROUP as u64;
            runs.extend((above * GROUP as u64..closed).rev().map(|number| Self { level, number }));
            (level, closed) = (level + 1, above);
        }
        runs.reverse();
        runs
    }

    fn len(self) -> u64 {
        PAGE * pages_in(self.level)
    }
}

fn word(number: u64) -> Digest {
    let mut word = [0; 32];
    word.split_at_mut(8).0.copy_from_slice(&number.to_le_bytes());
    word
}

/// Chains the roots of the runs and then the recent keys.
fn chain(items: impl IntoIterator<Item = Digest>) -> Digest {
    items.into_iter().fold([0; 32], |chain, item| hash_node(&chain, &item))
}

/// Returns the digest of the runs of `count` keys.
fn digest(chain: &Digest, count: u64) -> Hash {
    Hash(hash_node(chain, &word(count)))
}

/// The unread part of an opening.
struct Words<'a>(&'a [Hash]);

impl Words<'_> {
    fn take(&mut self, count: u64) -> Option<Vec<Digest>> {
        Some(self.0.split_off(..usize::try_from(count).ok()?)?.iter().map(|it| it.0).collect())
    }

    fn number(&mut self, max: u64) -> Option<u64> {
        let Hash(read) = self.0.split_off_first()?;
        Some(u64::from_le_bytes(*read.first_chunk()?)).filter(|it| *it <= max && word(*it) == *read)
    }

    /// Reads adjacent keys of a run that enclose `range`. Returns them, and the run's root.
    fn span(&mut self, run: Run, range: &RangeInclusive<Digest>) -> Option<(Vec<Digest>, Digest)> {
        let mut start = self.number(run.len())?;
        let length = self.number(run.len() - start)?;
        let keys = self.take(length)?;
        let (first, last) = (keys.first()?, keys.last()?);
        (start == 0 || first < range.start()).then_some(())?;
        (start + length == run.len() || last > range.end()).then_some(())?;
        let mut nodes = keys.clone();
        for _ in 0..run.len().ilog2() {
            nodes.splice(..0, self.take(start % 2)?);
            nodes.extend(self.take(nodes.len() as u64 % 2)?);
            (nodes, start) = (hash_pairs(&nodes), start / 2);
        }
        Some((keys, nodes.pop()?))
    }
}

/// Returns the digest of the runs that an opening leads to, and their keys in `range` in ascending
/// order. Returns `None` if it is malformed, or does not enclose the range.
pub(crate) fn open(
    opening: &[Hash],
    range: &RangeInclusive<RowKey>,
) -> Option<(Hash, Vec<RowKey>)> {
    let (mut words, range) = (Words(opening), range.start().0.0..=range.end().0.0);
    let count = words.number(LEAVES_MAX)?;
    let spans = Run::all(count).into_iter().map(|run| words.span(run, &range));
    let (spans, roots): (Vec<_>, Vec<_>) = spans.collect::<Option<_>>()?;
    let recent = words.take(count % PAGE).filter(|_| words.0.is_empty())?;
    let shown = spans.iter().flatten().chain(&recent).filter(|key| range.contains(key));
    let mut keys: Vec<_> = shown.map(|key| RowKey(Hash(*key))).collect();
    keys.sort_unstable();
    Some((digest(&chain(roots.into_iter().chain(recent)), count), keys))
}
