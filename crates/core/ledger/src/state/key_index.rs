//! Ordered index over the slots of a partition: a sorted linked list with a sparse index on top. It
//! takes 4 bytes per row for the link and about 3 for the sparse index, where a map of keys would
//! take 50.
//!
//! ```text
//! anchors   0 ─────────────▶ 7 ───────────▶ 2 ───▶ …     some slots, with 32 bits of their keys
//! links     0 ─▶ 9 ─▶ 4 ─▶ 7 ─▶ 1 ─▶ 3 ─▶ 2 ─▶ …        every slot
//! ```
//! A search finds the last anchor at or below the key by binary search and follows the links from
//! there. It reads rows only for those few links, and for anchors that share the key's 32-bit
//! prefix. Ids are hashes, so that is rare; where all keys share it (numbered tokens), every step
//! reads a row.
//!
//! # Invariants
//! - Slot 0 is the lower bound: it sorts below every key and is the first anchor.
//! - The links lead from slot 0 through all slots in ascending key order.
//! - Blocks are never empty. Anchors ascend by key, and so by prefix, within and across blocks.
//! - Each anchor stores the number of slots up to the next anchor. This is at most [`RUN_MAX`],
//!   even for adversarial keys.

use kanjo_proof::chunked::Chunked;
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::record::RowKey;
use std::cmp::Ordering;

/// The link of the last slot, which has no successor.
const END: u32 = u32::MAX;
/// Number of anchors at which a block is split in half.
const BLOCK_MAX: usize = 512;
/// Limit on the number of slots from one anchor to the next.
const RUN_MAX: u32 = 8;

/// Returns the 32 bits of a key that follow its partition bits.
fn prefix_of(key: &RowKey) -> u32 {
    let first = key.0.0.first_chunk::<8>().map_or(0, |bytes| u64::from_be_bytes(*bytes));
    (first << 6 >> 32) as u32
}

#[derive(Debug, Clone, Copy)]
struct Anchor {
    prefix: u32,
    slot: u32,
    /// The number of slots from this anchor to the next.
    run: u32,
}

impl Anchor {
    const BOUND: Self = Self { prefix: 0, slot: 0, run: 1 };

    fn new(key: &RowKey, slot: u32, run: u32) -> Self {
        Self { prefix: prefix_of(key), slot, run }
    }
}

/// An index of slots in key order.
pub struct KeyIndex {
    /// For each slot, its successor in key order.
    next: Chunked<u32>,
    blocks: Vec<Vec<Anchor>>,
    /// The first anchor of each block, stored contiguously. `run` is not maintained in these
    /// copies.
    first_anchors: Vec<Anchor>,
}

impl Default for KeyIndex {
    fn default() -> Self {
        Self::build(0, |_| RowKey::MIN)
    }
}

/// Returns the number of leading anchors below `key`, including one equal to it if `inclusive`.
fn count(
    anchors: &[Anchor],
    key: &RowKey,
    inclusive: bool,
    key_of: &impl Fn(u32) -> RowKey,
) -> usize {
    let prefix = prefix_of(key);
    anchors.partition_point(|anchor| match anchor.prefix.cmp(&prefix) {
        Ordering::Equal => match key_of(anchor.slot).cmp(key) {
            Ordering::Equal => inclusive,
            other => other == Ordering::Less,
        },
        other => other == Ordering::Less,
    })
}

impl KeyIndex {
    /// Builds the index of slots 1 to `count`. `key_of` returns the key of a slot; keys must be
    /// distinct.
    pub fn build(count: u32, key_of: impl Fn(u32) -> RowKey) -> Self {
        // Integers sort faster than keys, and few keys share a prefix.
        let number = |slot| u64::from(prefix_of(&key_of(slot))) << 32 | u64::from(slot);
        let slot_of = |number: &u64| *number as u32;
        let mut slots: Vec<u64> = (1..=count).map(number).collect();
        slots.sort_unstable();
        for same in slots.chunk_by_mut(|a, b| a >> 32 == b >> 32).filter(|same| same.len() > 1) {
            same.sort_by_cached_key(|number| key_of(slot_of(number)));
            let is_before = |a: &u64, b: &u64| key_of(slot_of(a)) < key_of(slot_of(b));
            assert!(same.is_sorted_by(is_before), "keys are unique");
        }
        let mut next: Chunked<u32> = std::iter::repeat_n(END, slots.len() + 1).collect();
        let mut anchors = vec![Anchor::BOUND];
        let mut before = 0;
        for number in slots {
            let (prefix, slot) = ((number >> 32) as u32, slot_of(&number));
            if let Some(link) = next.get_mut(before as usize) {
                *link = slot;
            }
            before = slot;
            // Leave slack in each run, because most partitions keep growing.
            match anchors.last_mut() {
                Some(anchor) if anchor.run < RUN_MAX * 3 / 4 => anchor.run += 1,
                _ => anchors.push(Anchor { prefix, slot, run: 1 }),
            }
        }
        let blocks: Vec<Vec<Anchor>> = anchors.chunks(BLOCK_MAX / 2).map(<[_]>::to_vec).collect();
        let first_anchors = blocks.iter().filter_map(|block| block.first().copied()).collect();
        Self { next, blocks, first_anchors }
    }

    /// Returns the successor of `slot` in key order.
    pub fn successor(&self, slot: u32) -> Option<u32> {
        self.next.get(slot as usize).copied().filter(|next| *next != END)
    }

    /// Returns [`KeyIndex::successor`] of every slot, in slot order.
    pub fn links(&self) -> impl Iterator<Item = Option<u32>> {
        self.next.iter().map(|next| Some(*next).filter(|next| *next != END))
    }

    /// Finds the last anchor and the last slot below `key`, or at it if `inclusive`. Returns the
    /// block index, the anchor's index in that block, and the slot.
    fn find(
        &self,
        key: &RowKey,
        inclusive: bool,
        key_of: &impl Fn(u32) -> RowKey,
    ) -> (usize, usize, u32) {
        let at = count(&self.first_anchors, key, inclusive, key_of).saturating_sub(1);
        let block = self.blocks.get(at).map_or(&[][..], Vec::as_slice);
        let anchor = count(block, key, inclusive, key_of).saturating_sub(1);
        let mut slot = block.get(anchor).map_or(0, |anchor| anchor.slot);
        while let Some(next) = self.successor(slot)
            && match key_of(next).cmp(key) {
                Ordering::Equal => inclusive,
                other => other == Ordering::Less,
            }
        {
            slot = next;
        }
        (at, anchor, slot)
    }

    /// Returns the slot of the greatest key at or below `key`, or 0 if there is none. `key_of`
    /// returns the key of a slot.
    pub fn floor(&self, key: &RowKey, key_of: impl Fn(u32) -> RowKey) -> u32 {
        self.find(key, true, &key_of).2
    }

    /// Adds the next free slot with `key`, which must be new. Returns that slot and its predecessor
    /// in key order. `key_of` is as for [`KeyIndex::floor`].
    pub fn insert(&mut self, key: &RowKey, key_of: impl Fn(u32) -> RowKey) -> (u32, u32) {
        let slot: u32 = narrow(self.next.len(), "slots have 32 bits");
        assert!(slot < END, "a partition holds fewer than 2^32 - 1 rows");
        self.next.push(END);
        (slot, self.link(slot, key, key_of))
    }

    /// Links `slot`, which must be unlinked, under `key`, which must be new. Returns its
    /// predecessor in key order. `key_of` is as for [`KeyIndex::floor`].
    pub fn link(&mut self, slot: u32, key: &RowKey, key_of: impl Fn(u32) -> RowKey) -> u32 {
        let (at, anchor, before) = self.find(key, true, &key_of);
        assert!(before == 0 || key_of(before) < *key, "keys are unique");
        let after = self.next.get_mut(before as usize).map(|next| std::mem::replace(next, slot));
        let link = guaranteed(self.next.get_mut(slot as usize), "every slot has a link");
        *link = guaranteed(after, "every slot has a link");
        self.extend_run(at, anchor, key_of);
        before
    }

    /// Adds one slot to an anchor's run, and splits the run in half if it gets too long.
    fn extend_run(&mut self, at: usize, anchor: usize, key_of: impl Fn(u32) -> RowKey) {
        let next = &self.next;
        let Some(block) = self.blocks.get_mut(at) else { return };
        let Some(first) = block.get_mut(anchor) else { return };
        first.run += 1;
        if first.run <= RUN_MAX {
            return;
        }
        let (run, half) = (first.run, first.run / 2);
        let link = |slot: u32| next.get(slot as usize).copied().unwrap_or(END);
        let middle = (0..half).fold(first.slot, |slot, _| link(slot));
        first.run = half;
        block.insert(anchor + 1, Anchor::new(&key_of(middle), middle, run - half));
        if block.len() < BLOCK_MAX {
            return;
        }
        let upper = block.split_off(BLOCK_MAX / 2);
        if let Some(first) = upper.first().copied() {
            self.first_anchors.insert(at + 1, first);
            self.blocks.insert(at + 1, upper);
        }
    }

    /// Removes the most recently added slot, whose key must be `key`. Returns its predecessor in
    /// key order. `key_of` is as for [`KeyIndex::floor`].
    pub fn remove_last(&mut self, key: &RowKey, key_of: impl Fn(u32) -> RowKey) -> u32 {
        let slot = narrow::<u32, _>(self.next.len(), "slots have 32 bits").saturating_sub(1);
        let before = self.unlink(slot, key, key_of);
        self.next.pop();
        before
    }

    /// Unlinks `slot`, whose key must be `key`, until it is [linked](KeyIndex::link) again. Returns
    /// its predecessor in key order. `key_of` is as for [`KeyIndex::floor`].
    pub fn unlink(&mut self, slot: u32, key: &RowKey, key_of: impl Fn(u32) -> RowKey) -> u32 {
        let (mut at, mut anchor, before) = self.find(key, false, &key_of);
        assert!(self.successor(before) == Some(slot), "the slot has this key");
        let after = *guaranteed(self.next.get(slot as usize), "the removed slot has a link");
        if let Some(link) = self.next.get_mut(before as usize) {
            *link = after;
        }
        // The removed slot may itself be an anchor, namely the one after the anchor found.
        let is_here = |at: usize, anchor: usize| {
            self.blocks
                .get(at)
                .and_then(|block| block.get(anchor))
                .is_some_and(|of| of.slot == slot)
        };
        if is_here(at, anchor + 1) {
            anchor += 1;
        } else if is_here(at + 1, 0) {
            (at, anchor) = (at + 1, 0);
        }
        let Some(block) = self.blocks.get_mut(at) else { return before };
        match block.get_mut(anchor) {
            Some(of) if of.slot != slot => of.run -= 1,
            Some(of) if of.run > 1 => *of = Anchor::new(&key_of(after), after, of.run - 1),
            _ => drop(block.remove(anchor)),
        }
        match (block.first(), self.first_anchors.get_mut(at)) {
            (Some(first), Some(anchor)) => *anchor = *first,
            _ => {
                self.blocks.remove(at);
                self.first_anchors.remove(at);
            }
        }
        before
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::Hash;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    /// Returns keys of which many share the same 32-bit prefix.
    fn key(number: u32) -> RowKey {
        let mut bytes = [0; 32];
        for (byte, digit) in bytes.iter_mut().zip((number >> 8).to_be_bytes()) {
            *byte = digit;
        }
        bytes[31] = number as u8;
        RowKey(Hash(bytes))
    }

    /// Asserts that the links match `map` and that the anchors lie on them at the permitted
    /// distances.
    fn check(order: &KeyIndex, map: &BTreeMap<RowKey, u32>) {
        let all = std::iter::successors(Some(0), |slot| order.successor(*slot));
        let all: Vec<u32> = all.collect();
        assert!(all.iter().skip(1).eq(map.values()));
        let mut left = &all[..];
        for anchor in order.blocks.iter().flatten() {
            assert!((1..=RUN_MAX).contains(&anchor.run));
            assert_eq!(left.first(), Some(&anchor.slot));
            left = &left[anchor.run as usize..];
        }
        assert!(left.is_empty());
        let first_anchors = order.blocks.iter().map(|block| block[0].slot);
        assert!(first_anchors.eq(order.first_anchors.iter().map(|first| first.slot)));
    }

    #[test]
    fn runs_stay_short_for_sequential_keys() {
        for keys in [(1..5_000).collect::<Vec<u32>>(), (1..5_000).rev().collect()] {
            let (mut order, mut map) = (KeyIndex::default(), BTreeMap::new());
            let at = |slot: u32| key(keys[slot as usize - 1]);
            for (slot, number) in (1..).zip(&keys) {
                order.insert(&key(*number), |slot| if slot == 0 { RowKey::MIN } else { at(slot) });
                map.insert(key(*number), slot);
            }
            check(&order, &map);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn relinked_slots_match_a_btree_map(
            count in 1u32..4_000,
            moves in prop::collection::vec((any::<u32>(), 4_000u32..1 << 20), 6_000),
        ) {
            let mut keys: Vec<RowKey> = (0..=count).map(key).collect();
            let mut map: BTreeMap<RowKey, u32> = (1..=count).map(|at| (key(at), at)).collect();
            let mut order = KeyIndex::build(count, key);
            let below = |map: &BTreeMap<RowKey, u32>, key| {
                map.range(..key).next_back().map_or(0, |(_, slot)| *slot)
            };
            for (slot, number) in moves {
                let slot = 1 + slot % count;
                let (old, new) = (keys[slot as usize], key(number));
                if map.contains_key(&new) {
                    continue;
                }
                map.remove(&old);
                prop_assert_eq!(order.unlink(slot, &old, |at| keys[at as usize]), below(&map, old));
                keys[slot as usize] = new;
                prop_assert_eq!(order.link(slot, &new, |at| keys[at as usize]), below(&map, new));
                map.insert(new, slot);
            }
            check(&order, &map);
        }

        #[test]
        fn index_matches_a_btree_map(
            numbers in prop::collection::btree_set(1u32..1 << 20, 1..6_000),
            start in 0usize..6_000,
            asked in prop::collection::vec(0u32..1 << 20, 50),
        ) {
            // Shuffle, so that the keys are inserted in no particular order.
            let mut numbers: Vec<u32> = numbers.into_iter().collect();
            numbers.sort_by_key(|number| number.wrapping_mul(0x9e37_79b1));
            let keys: Vec<RowKey> = [0].into_iter().chain(numbers).map(key).collect();
            let at = |slot: u32| keys[slot as usize];
            let slots = || (1u32..).zip(&keys[1..]).map(|(slot, key)| (*key, slot));
            let mut map: BTreeMap<RowKey, u32> = slots().take(start).collect();
            let mut order = KeyIndex::build(map.len() as u32, at);
            check(&order, &map);
            for (key, slot) in slots().skip(start) {
                let before = map.range(..key).next_back().map_or(0, |(_, slot)| *slot);
                prop_assert_eq!(order.insert(&key, at), (slot, before));
                map.insert(key, slot);
            }
            check(&order, &map);
            for key in asked.into_iter().map(key).chain([RowKey::MIN, RowKey::MAX]) {
                let floor = map.range(..=key).next_back().map_or(0, |(_, slot)| *slot);
                prop_assert_eq!(order.floor(&key, at), floor);
            }
            for (key, _) in slots().skip(start).collect::<Vec<_>>().into_iter().rev() {
                map.remove(&key);
                let before = map.range(..key).next_back().map_or(0, |(_, slot)| *slot);
                prop_assert_eq!(order.remove_last(&key, at), before);
            }
            check(&order, &map);
        }
    }
}
