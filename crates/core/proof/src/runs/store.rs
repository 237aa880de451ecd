//! The runs of one partition in the state store, and their merges.
//!
//! A run is a tree of *nodes*: pages of 64 keys, and above them branches of eight children. A node
//! is named by its place and never changes, so a rollback only lowers the count of keys, and
//! redoing a block after a crash writes the same nodes again.
//!
//! A merge has no thread and no state of its own. Between the eighth run of a level and the ninth,
//! every 64th key writes eight pages of the merged run, which is thus complete when it is due.
//!
//! # Invariants
//! - Nodes beyond the count are left over from a rollback or a crash. They are never read.
//! - Only nodes that the last durable flush did not need are removed.

use super::{PAGE, Run, chain, digest, pages_in, word};
use crate::lanes::hash_node;
use crate::tree::{Digest, GROUP, STEP, hash_groups, subtree};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_cache::{Cache, Kind, Pool, Space, Value};
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::record::RowKey;
use kanjo_types::{Hash, Table};
use std::ops::{Range, RangeInclusive};

/// What must be known of the runs to open them.
#[derive(Debug, Clone, Copy, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Head {
    /// The slot of the first unlinked row. All later rows are unlinked too.
    first_slot: u64,
    count: u64,
    chain: Digest,
    /// The count up to which the nodes that were no longer needed have been removed.
    collected: u64,
}

#[derive(Clone, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Node {
    digest: Digest,
    /// The keys of a page, or the last key below each child of a branch.
    keys: Vec<Digest>,
    /// The digests of a branch's children.
    children: Vec<Digest>,
    /// For a merged page, the number of keys that the merge has taken from each run by its end.
    taken: [u32; GROUP],
}

impl Value for Node {
    fn heap_bytes(&self) -> usize {
        size_of::<Digest>() * (self.keys.capacity() + self.children.capacity())
    }
}

type Place = [u8; 6];

/// Returns the place of a node. Pages are tier 0, and a run of `level` has its root in that tier.
/// The nodes of a tier are numbered across the runs.
fn place(level: usize, tier: usize, number: u64) -> Place {
    let [a, b, c, d] = narrow::<u32, _>(number, "a tree has at most 2^32 leaves").to_be_bytes();
    let [level, tier] = [level, tier].map(|it| narrow(it, "there are nine levels"));
    [level, tier, a, b, c, d]
}

/// Returns the place of a page of keys in order of arrival.
fn arrivals(page: u64) -> Place {
    place(u8::MAX.into(), 0, page)
}

/// Returns the tier and number of each branch whose last page is `page`, lowest first.
fn branches_ending_at(level: usize, page: u64) -> impl Iterator<Item = (usize, u64)> {
    let tiers = (1..=level).take_while(move |tier| (page + 1).is_multiple_of(pages_in(*tier)));
    tiers.map(move |tier| (tier, page / pages_in(tier)))
}

/// The keys of the unlinked rows of one partition.
pub(crate) struct Runs {
    pub head: Head,
    pub nodes: Cache<6, Box<Node>>,
}

impl Runs {
    pub(crate) fn open(pool: &Pool, (table, partition): (Table, u16), head: Head) -> Self {
        let space = Space::new(Kind::Runs, table as u8, partition);
        Self { head, nodes: Cache::new(pool, space) }
    }

    /// Returns the digest, or `None` if there are no keys.
    pub(crate) fn digest(&self) -> Option<Hash> {
        (self.head.count > 0).then(|| digest(&self.head.chain, self.head.count))
    }

    /// Adds the key of the unlinked row in `slot`, unless it is there.
    pub(crate) fn push(&mut self, slot: u64, RowKey(Hash(key)): RowKey) {
        if self.head.count == 0 {
            self.head.first_slot = slot;
        }
        let Head { first_slot, count, .. } = self.head;
        if slot < first_slot + count {
            return;
        }
        assert_eq!(slot, first_slot + count, "no linked row follows an unlinked one");
        let (page, position) = (arrivals(count / PAGE), (count % PAGE) as usize);
        if position == 0 {
            self.nodes.set(&page, Some(Box::default()));
        }
        self.nodes.update(&page, |node| {
            node.keys.truncate(position);
            node.keys.push(key);
        });
        self.head.count += 1;
        self.head.chain = if self.head.count.is_multiple_of(PAGE) {
            self.close_page();
            self.chain()
        } else {
            hash_node(&self.head.chain, &key)
        };
    }

    /// Removes the keys of the slots from `leaves` on.
    pub(crate) fn truncate(&mut self, leaves: u64) {
        self.head.count = self.head.count.min(leaves.saturating_sub(self.head.first_slot));
        self.head.chain = self.chain();
    }

    fn recent(&self) -> impl Iterator<Item = Digest> {
        let Head { count, .. } = self.head;
        let page = (count % PAGE > 0).then(|| self.nodes.existing(&arrivals(count / PAGE)));
        page.into_iter().flat_map(|it| &it.keys).copied().take((count % PAGE) as usize)
    }

    fn chain(&self) -> Digest {
        let root = |run: Run| self.node(run, run.level, 0).digest;
        chain(Run::all(self.head.count).into_iter().map(root).chain(self.recent()))
    }

    /// Returns a node by its number within its run.
    fn node(&self, Run { level, number }: Run, tier: usize, within: u64) -> &Node {
        self.nodes.existing(&place(level, tier, number * pages_in(level - tier) + within))
    }

    /// Returns the keys of a run at these positions.
    fn keys(&self, run: Run, positions: Range<u64>) -> impl Iterator<Item = &Digest> {
        let Range { start, end } = positions;
        let pages = (start / PAGE..end.div_ceil(PAGE)).map(move |page| self.node(run, 0, page));
        pages.flat_map(|it| &it.keys).skip((start % PAGE) as usize).take((end - start) as usize)
    }

    /// Sorts the last 64 keys into a run, and continues the merges.
    fn close_page(&mut self) {
        let page = self.head.count / PAGE - 1;
        let mut keys = self.nodes.existing(&arrivals(page)).keys.clone();
        keys.sort_unstable();
        self.write_page(0, page, keys, Default::default());
        // The runs of each level are due later than those below, by the length of one of these.
        let mut elapsed = page;
        for level in (1..).take_while(|level| pages_in(*level) <= page) {
            let (step, steps) = (elapsed % pages_in(level), pages_in(level - 1));
            if let Some(number) = (elapsed / pages_in(level)).checked_sub(1)
                && step < steps
            {
                let pages = step * GROUP as u64..(step + 1) * GROUP as u64;
                pages.for_each(|page| self.merge_page(Run { level, number }, page));
            }
            elapsed -= steps;
        }
    }

    /// Writes the next page of a run from the eight runs below it.
    fn merge_page(&mut self, run: Run, page: u64) {
        let before = page.checked_sub(1).map(|before| self.node(run, 0, before).taken);
        let mut taken = before.unwrap_or_default();
        let rest = |(number, taken): (u64, &u32)| {
            let input = Run { level: run.level - 1, number };
            self.keys(input, u64::from(*taken)..input.len()).peekable()
        };
        let mut inputs: Vec<_> = (run.number * GROUP as u64..).zip(&taken).map(rest).collect();
        let mut lowest = || {
            let heads = inputs.iter_mut().zip(&mut taken);
            let heads = heads.filter_map(|(keys, taken)| Some((*keys.peek()?, keys, taken)));
            let (_, keys, taken) = heads.min_by_key(|(key, ..)| *key)?;
            *taken += 1;
            keys.next()
        };
        let keys = (0..PAGE).map(|_| *guaranteed(lowest(), "eight runs fill the next")).collect();
        drop(inputs);
        self.write_page(run.level, run.number * pages_in(run.level) + page, keys, taken);
    }

    /// Writes a page, and the branches that it completes.
    fn write_page(&mut self, level: usize, page: u64, keys: Vec<Digest>, taken: [u32; GROUP]) {
        let digest = subtree(&hash_groups(&keys));
        let node = Node { digest, keys, children: Vec::new(), taken };
        self.nodes.set(&place(level, 0, page), Some(Box::new(node)));
        for (tier, number) in branches_ending_at(level, page) {
            let below = (number * GROUP as u64..).take(GROUP);
            let below = below.map(|it| self.nodes.existing(&place(level, tier - 1, it)));
            let last = |node: &Node| *guaranteed(node.keys.last(), "no node is empty");
            let (keys, children): (_, Vec<_>) = below.map(|it| (last(it), it.digest)).unzip();
            let node = Node { digest: subtree(&children), keys, children, ..Node::default() };
            self.nodes.set(&place(level, tier, number), Some(Box::new(node)));
        }
    }

    /// Removes nodes that are not needed after the flush that wrote `durable`. They trail the count
    /// at a fixed distance, so that a large merge does not free them all at once.
    pub(crate) fn collect(&mut self, durable: Head) {
        let (from, to) = (durable.collected / PAGE, durable.count / PAGE);
        (from..to).for_each(|page| self.nodes.set(&arrivals(page), None));
        for level in (0..).take_while(|level| pages_in(level + 1) < to) {
            let distance = 2 * pages_in(level + 1);
            for page in from.saturating_sub(distance)..to.saturating_sub(distance) {
                for (tier, number) in branches_ending_at(level, page).chain([(0, page)]) {
                    self.nodes.set(&place(level, tier, number), None);
                }
            }
        }
        self.head.collected = durable.count;
    }

    /// Returns the number of a run's leading keys that pass a test.
    fn rank(&self, run: Run, is_before: impl Fn(&Digest) -> bool) -> u64 {
        let page = (1..=run.level).rev().fold(0, |branch, tier| {
            let child = self.node(run, tier, branch).keys.partition_point(&is_before);
            branch * GROUP as u64 + child.min(GROUP - 1) as u64
        });
        page * PAGE + self.node(run, 0, page).keys.partition_point(is_before) as u64
    }

    /// Returns the digest above the keys of a run from `number` · 2^`height` on.
    fn digest_at(&self, run: Run, height: usize, number: u64) -> Digest {
        let (all, levels) = match height.checked_sub(PAGE.ilog2() as usize) {
            None => (&self.node(run, 0, (number << height) / PAGE).keys, height),
            Some(above) => {
                let (tier, levels) = (above / STEP + 1, above % STEP);
                (&self.node(run, tier, (number << levels) / GROUP as u64).children, levels)
            }
        };
        let own = all.chunks(1 << levels).nth(number as usize % (all.len() >> levels));
        subtree(guaranteed(own, "a node is full"))
    }

    /// Returns the opening for a range of keys, which must be short.
    pub(crate) fn opening(&self, range: &RangeInclusive<RowKey>) -> Vec<Hash> {
        let mut words = vec![word(self.head.count)];
        for run in Run::all(self.head.count) {
            let mut start = self.rank(run, |key| *key < range.start().0.0).saturating_sub(1);
            let mut end = run.len().min(self.rank(run, |key| *key <= range.end().0.0) + 1);
            words.extend([start, end - start].map(word));
            words.extend(self.keys(run, start..end));
            for height in 0..run.len().ilog2() as usize {
                words.extend((start % 2 == 1).then(|| self.digest_at(run, height, start - 1)));
                words.extend((end % 2 == 1).then(|| self.digest_at(run, height, end)));
                (start, end) = (start / 2, end.div_ceil(2));
            }
        }
        words.into_iter().chain(self.recent()).map(Hash).collect()
    }
}
