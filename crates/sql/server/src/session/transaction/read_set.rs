//! The read set of an SQL transaction: the definitions and rows that must still be
//! unchanged when it commits.
//!
//! Rows are recorded as ranges of row keys or of column values. The ledger compares those with the
//! rows that changed after the snapshot, so the cost does not depend on how many rows were read.
//!
//! # Invariant
//! A range that was recorded stays covered. To bound the size, neighbouring ranges are joined,
//! which can only add conflicts.

use super::conflicts::{compare, is_selected};
use super::ledger_reads::LedgerReads;
use super::{LocalCommits, is_temporary};
use crate::error::Result;
use kanjo_mvcc::Snapshot;
use kanjo_types::RelationId;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::row::{ByteRange, RANGE_BYTES_MAX, RowSelection, relation_bounds};
use std::cell::LazyCell;
use std::collections::BTreeMap;

/// The encoded size of all ranges at which they are made coarser, in bytes.
const RANGES_BYTES_MAX: usize = 256 << 10;

/// Inclusive ranges, which may overlap.
type Ranges = imbl::OrdSet<(Vec<u8>, Vec<u8>)>;

/// The relations and rows that a transaction has read. Each statement makes a copy.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReadSet {
    /// For each relation, the ranges by their columns. Those of row keys have no columns.
    relations: BTreeMap<RelationId, BTreeMap<Vec<u16>, Ranges>>,
    bytes: usize,
    pub ledger: LedgerReads,
}

fn encoded_bytes((from, to): &(Vec<u8>, Vec<u8>)) -> usize {
    8 + from.len() + to.len()
}

impl ReadSet {
    /// Records that a relation's definition was used.
    pub(crate) fn relation(&mut self, relation: RelationId) {
        if !is_temporary(relation) {
            self.relations.entry(relation).or_default();
        }
    }

    /// Records a scan of a whole table.
    pub(crate) fn all(&mut self, relation: RelationId) {
        let (from, to) = relation_bounds(relation);
        self.range(relation, from, to);
    }

    /// Records a read of the row keys from `from` to `to`, which are equal for a single row.
    pub(crate) fn range(&mut self, relation: RelationId, from: RowKey, to: RowKey) {
        self.add(relation, &[], from.0.0.to_vec(), to.0.0.to_vec());
    }

    /// Records a search for the rows whose [`kanjo_types::row::sort_key`] in `columns` is from
    /// `from` to `to`, or begins with `to`. That detects rows that enter the range. To detect those
    /// that leave it, each row found must be recorded with [`ReadSet::range`].
    pub(crate) fn values(&mut self, relation: RelationId, columns: &[u16], from: &[u8], to: &[u8]) {
        let from = from.iter().copied().take(RANGE_BYTES_MAX).collect();
        let to = to.iter().copied().chain([0xff]).take(RANGE_BYTES_MAX).collect();
        self.add(relation, columns, from, to);
    }

    fn add(&mut self, relation: RelationId, columns: &[u16], from: Vec<u8>, to: Vec<u8>) {
        if is_temporary(relation) {
            return;
        }
        let ranges =
            self.relations.entry(relation).or_default().entry(columns.to_vec()).or_default();
        let range = (from, to);
        let bytes = encoded_bytes(&range);
        if range.0 <= range.1 && ranges.insert(range).is_none() {
            self.bytes += bytes;
        }
        if self.bytes > RANGES_BYTES_MAX {
            self.coarsen();
        }
    }

    /// Halves the number of ranges in every list that takes more than its share of the limit.
    fn coarsen(&mut self) {
        let lists: Vec<&mut Ranges> =
            self.relations.values_mut().flat_map(BTreeMap::values_mut).collect();
        let share = RANGES_BYTES_MAX / 2 / lists.len().max(1);
        self.bytes = 0;
        for ranges in lists {
            if ranges.iter().map(encoded_bytes).sum::<usize>() > share {
                let join = |pair: &[ByteRange]| {
                    Some((pair.first()?.from.clone(), pair.last()?.to.clone()))
                };
                *ranges = merged(ranges).chunks(2).filter_map(join).collect();
            }
            // A list's last range is not counted, because it cannot shrink.
            self.bytes += ranges.iter().skip(1).map(encoded_bytes).sum::<usize>();
        }
    }

    /// Iterates over the relations used, each with the rows read from it.
    pub(super) fn selections(&self) -> impl Iterator<Item = (RelationId, Vec<RowSelection>)> {
        self.relations.iter().map(|(relation, lists)| (*relation, selections(lists)))
    }

    /// Iterates over the relations used.
    pub(super) fn relations(&self) -> impl Iterator<Item = RelationId> {
        self.relations.keys().copied()
    }

    /// Forgets the reads of all other relations than those to `keep`.
    pub(super) fn retain(&mut self, keep: impl Fn(RelationId) -> bool) {
        self.relations.retain(|relation, _| keep(*relation));
    }

    /// Adds the definitions and rows of another read set.
    pub(super) fn add_relations(&mut self, other: &Self) {
        for (relation, lists) in &other.relations {
            self.relation(*relation);
            for (columns, ranges) in lists {
                for (from, to) in ranges {
                    self.add(*relation, columns, from.clone(), to.clone());
                }
            }
        }
    }

    /// Returns whether it has reads of the ledger's own tables.
    pub(in crate::session) fn reads_ledger(&self) -> bool {
        !self.ledger.is_empty()
    }

    /// Returns whether everything that was read in the snapshot `old` is the same in `new`. With
    /// `tolerated`, it compares only rows, and not those that these commits have written.
    pub(super) fn holds_in(
        &self,
        old: &Snapshot,
        new: &Snapshot,
        tolerated: Option<&LocalCommits>,
    ) -> Result<bool> {
        if !self.ledger.holds_in(old, new)? {
            return Ok(false);
        }
        for (relation, lists) in &self.relations {
            let conflict = compare(*relation, old, new, |diff| {
                if diff.is_redefined_for_queries() || !lists.is_empty() && diff.has_ended_lease() {
                    return Ok(tolerated.is_none().then_some(ResultCode::DefinitionChanged));
                } else if lists.is_empty() {
                    return Ok(None);
                }
                let read = LazyCell::new(|| selections(lists));
                diff.find(
                    |_| true,
                    |row| {
                        let is_changed = is_selected(&read, row.definition, row.key, row.new)
                            && !tolerated.is_some_and(|commits| commits.have_written(row));
                        is_changed.then_some(ResultCode::RowChanged)
                    },
                )
            })?;
            if conflict.is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn selections(lists: &BTreeMap<Vec<u16>, Ranges>) -> Vec<RowSelection> {
    let selection = |(columns, ranges): (&Vec<u16>, &Ranges)| RowSelection {
        columns: columns.clone(),
        ranges: merged(ranges),
    };
    lists.iter().map(selection).collect()
}

/// Merges overlapping ranges.
fn merged(ranges: &Ranges) -> Vec<ByteRange> {
    let mut merged: Vec<ByteRange> = Vec::new();
    for (from, to) in ranges {
        match merged.last_mut() {
            Some(last) if *to <= last.to => {}
            Some(last) if *from <= last.to => last.to.clone_from(to),
            _ => merged.push(ByteRange { from: from.clone(), to: to.clone() }),
        }
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::codec;
    use kanjo_types::row::{Value, sort_key};
    use proptest::prelude::*;

    const TABLE: RelationId = RelationId(1);

    fn selection(reads: &ReadSet) -> RowSelection {
        reads.selections().next().expect("a table").1.remove(0)
    }

    proptest! {
        #[test]
        fn a_search_covers_all_rows_between_its_bounds(
            searches in prop::collection::vec(["a{0,140}[a-c]{0,2}", "a{0,140}[a-c]{0,2}", "a{0,140}[a-c]{0,2}"], 1..8),
        ) {
            let mut reads = ReadSet::default();
            let mut rows = Vec::new();
            for mut texts in searches {
                texts.sort();
                let [from, row, to] = texts.map(Value::Text);
                reads.values(TABLE, &[1, 2], &sort_key([&from]), &sort_key([&to]));
                rows.extend([from, row, to].map(|first| sort_key([&first, &Value::Null])));
            }
            let selection = selection(&reads);
            prop_assert!(selection.is_valid());
            prop_assert!(rows.iter().all(|row| selection.contains(row)));
        }
    }

    #[test]
    fn many_searches_stay_covered_within_the_size_limit() {
        let key = |number: i64| sort_key([&Value::Integer(number * 7_919 % 100_003)]);
        let mut reads = ReadSet::default();
        (0..40_000).for_each(|number| reads.values(TABLE, &[1], &key(number), &key(number)));
        let selection = selection(&reads);
        assert!(selection.is_valid() && codec::length(&selection) < RANGES_BYTES_MAX + 512);
        assert!((0..40_000).all(|number| selection.contains(&key(number))));
        assert!(!selection.contains(&sort_key([&Value::Integer(-1)])));
    }
}
