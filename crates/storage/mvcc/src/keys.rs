//! The layout of the store's keys and values. Integers in keys are big-endian.
//!
//! | Key | Value after its first byte |
//! |---|---|
//! | `0` | The [summary](crate::view::Summary) as of the last flush |
//! | `1`, table, row key | The row's newest [`Version`](crate::Version) |
//! | `2`, index id, [entry](crate::IndexEntry) | What the key lacks of a long entry |
//! | `3`, relation, height, row key | Nothing. The row's newest version has this height. |
//!
//! A value starts with [`LIVE`] or [`DELETED_ROW`]. An empty one marks a key that was removed.

use kanjo_types::hash::{self, TAG_ROW_KEY};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{Hash, RelationId};
use std::ops::Range;

pub(crate) const SUMMARY: &[u8] = &[0];
const ROWS: u8 = 1;
const INDEXES: u8 = 2;
const CHANGES: u8 = 3;

pub(crate) const LIVE: u8 = 1;
/// The version that deleted a row of a user table. Only temporal queries need it.
pub(crate) const DELETED_ROW: u8 = 2;

/// The length up to which an index entry is stored in its key. The tree limits keys to 64 KiB.
const ENTRY_BYTES_MAX: usize = 4_096;

pub(crate) type KeyRange = Range<Vec<u8>>;

/// Identifies an index. No two have ever had the same.
pub(crate) type IndexId = u64;

pub(crate) fn is_live(value: &[u8]) -> bool {
    value.first() == Some(&LIVE)
}

/// Returns the next higher key.
pub(crate) fn after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

pub(crate) fn row(table: Table, key: RowKey) -> Vec<u8> {
    [&[ROWS, table as u8][..], &key.0.0].concat()
}

/// Returns the row key with which a key or an index entry ends.
#[must_use]
pub fn row_key_in(key: &[u8]) -> RowKey {
    RowKey(Hash(key.last_chunk().copied().unwrap_or_default()))
}

pub(crate) fn change(relation: RelationId, height: u64, key: RowKey) -> Vec<u8> {
    [&[CHANGES][..], &relation.0.to_be_bytes(), &height.to_be_bytes(), &key.0.0].concat()
}

/// Returns the height in the key of a change, or `None` for any other key.
pub(crate) fn height_of_change(key: &[u8]) -> Option<u64> {
    let [CHANGES, _, _, _, _, rest @ ..] = key else { return None };
    rest.first_chunk().copied().map(u64::from_be_bytes)
}

/// Splits the key of an index entry into the index and the rest, or returns `None` for any other.
pub(crate) fn split_index_key(key: &[u8]) -> Option<(IndexId, &[u8])> {
    let (id, rest) = key.strip_prefix(&[INDEXES])?.split_first_chunk()?;
    Some((IndexId::from_be_bytes(*id), rest))
}

/// Returns the part of an entry by which its key is sorted.
pub(crate) fn head(entry: &[u8]) -> &[u8] {
    entry.get(..ENTRY_BYTES_MAX).unwrap_or(entry)
}

fn index_key(index: IndexId, entry: &[u8], suffix: &[u8]) -> Vec<u8> {
    [&[INDEXES][..], &index.to_be_bytes(), head(entry), suffix].concat()
}

/// Returns the key and the value of an index entry. The key of a long one ends with its digest.
pub(crate) fn index_entry(index: IndexId, entry: &[u8]) -> (Vec<u8>, Vec<u8>) {
    match entry.split_at_checked(ENTRY_BYTES_MAX) {
        Some((_, rest @ [_, ..])) => {
            let digest = hash::digest(TAG_ROW_KEY, &[entry]);
            (index_key(index, entry, &digest.0), [&[LIVE], rest].concat())
        }
        _ => (index_key(index, entry, &[]), vec![LIVE]),
    }
}

/// Returns keys that include those of the entries from `from` to before `to`.
pub(crate) fn index_range(index: IndexId, from: &[u8], to: &[u8]) -> KeyRange {
    let above_digests: &[u8] = if to.len() > ENTRY_BYTES_MAX { &[0xff; 33] } else { &[] };
    index_key(index, from, &[])..index_key(index, to, above_digests)
}
