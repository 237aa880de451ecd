//! Rows of user-defined tables: values, keys, versions, changes, and what a transaction has read.

mod decimal;
mod key;
mod value;

pub use decimal::{DIGITS_MAX, Decimal};
pub use key::{
    KEY_BYTES_MAX, key_bounds, ordered_key, relation_bounds, relation_of_key, row_key, sort_key,
};
pub(crate) use value::hexadecimal;
pub use value::{Array, DAY_MICROSECONDS, Value};

use crate::hash::Hash;
use crate::id::{RelationId, UserId};
use crate::relation::{LeaseState, RelationRecord};
use crate::row_key::{Links, RowKey};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// Maximum size of a row's encoded values, in bytes.
pub const ROW_BYTES_MAX: usize = 65_536;
/// Number of leading bytes of a [`sort_key`] that a [`ByteRange`] is compared with.
pub const RANGE_BYTES_MAX: usize = 128;

/// A version of a row.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct RowRecord {
    /// The table.
    pub relation: RelationId,
    /// The [`row_key`].
    pub key: RowKey,
    /// Version and hash links.
    pub links: Links,
    /// The author of the values, whose storage quota holds them.
    pub writer: UserId,
    /// Values by column, without the columns that were added later. `None` marks a deleted row.
    /// Readers use [`RowRecord::visible`], because these may be unpublished.
    pub values: Option<Vec<Value>>,
    /// Hash links: the table's record, then the row that each foreign key references, in constraint
    /// order (zero if none).
    pub references: Vec<Hash>,
    /// How this version came about.
    pub origin: RowOrigin,
}

/// How a row version came about.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum RowOrigin {
    /// By a `write`, or by the purge of a dropped table.
    #[default]
    Direct,
    /// Under a lease. It takes effect if and when that is published.
    Staged {
        /// The lease's [tag](crate::relation::Lease::tag).
        tag: u64,
        /// The live row that it replaces.
        replaced: Option<Box<ReplacedRow>>,
    },
    /// It repeats the previous version, which was published, without the replaced row.
    Confirmed,
    /// It undoes the previous version, which never took effect.
    Restored,
}

/// The live row that a staged version replaces.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ReplacedRow {
    /// The author of the values.
    pub writer: UserId,
    /// The values.
    pub values: Vec<Value>,
    /// The hash links.
    pub references: Vec<Hash>,
}

impl RowRecord {
    /// Returns whether this version belongs to a lease that has not been published. `table` is the
    /// table's record at the same height.
    #[must_use]
    pub fn is_unpublished(&self, table: &RelationRecord) -> bool {
        let RowOrigin::Staged { tag, .. } = self.origin else { return false };
        let lease = table.lease.as_deref();
        lease.is_some_and(|lease| lease.tag == tag && lease.state != LeaseState::Published)
    }

    /// Returns the values that readers see, or `None` if the row does not exist for them. `table`
    /// is the table's record at the same height.
    #[must_use]
    pub fn visible(&self, table: &RelationRecord) -> Option<&[Value]> {
        match self.is_unpublished(table) {
            _ if table.dropped => None,
            true => self.replaced().map(|replaced| &replaced.values[..]),
            false => self.values.as_deref(),
        }
    }

    /// Returns the live row that this version replaces, if it was staged.
    #[must_use]
    pub fn replaced(&self) -> Option<&ReplacedRow> {
        match &self.origin {
            RowOrigin::Staged { replaced, .. } => replaced.as_deref(),
            _ => None,
        }
    }
}

/// A change to one row. For optimistic concurrency control, `expected` is the hash of the row's
/// record before the transaction, or zero if the row was absent or deleted.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum RowChange {
    /// Inserts a row.
    Insert {
        /// One value for each column.
        values: Vec<Value>,
    },
    /// Replaces a row's values. The row key must not change.
    Update {
        /// Key of the row.
        key: RowKey,
        /// Hash of the row's record before the transaction.
        expected: Hash,
        /// One value for each column.
        values: Vec<Value>,
    },
    /// Deletes a row.
    Delete {
        /// Key of the row.
        key: RowKey,
        /// Hash of the row's record before the transaction.
        expected: Hash,
    },
}

/// A set of rows of one table, given by ranges of their keys or of their values.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RowSelection {
    /// The columns whose [`sort_key`] the ranges refer to. If there are none, they refer to the row
    /// key.
    #[serde(default)]
    pub columns: Vec<u16>,
    /// Disjoint ranges in ascending order.
    pub ranges: Vec<ByteRange>,
}

/// An inclusive range of byte strings. JSON form of the bounds: hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ByteRange {
    /// The lower bound.
    #[serde(with = "hexadecimal")]
    pub from: Vec<u8>,
    /// The upper bound.
    #[serde(with = "hexadecimal")]
    pub to: Vec<u8>,
}

impl ByteRange {
    /// Returns the row key, if this range of row keys consists of one.
    #[must_use]
    pub fn single_key(&self) -> Option<RowKey> {
        let key = <[u8; 32]>::try_from(&self.from[..]).ok().filter(|_| self.from == self.to)?;
        Some(RowKey(Hash(key)))
    }
}

impl RowSelection {
    /// Returns the selection of all rows.
    #[must_use]
    pub fn all() -> Self {
        let all = ByteRange { from: Vec::new(), to: RowKey::MAX.0.0.to_vec() };
        Self { columns: Vec::new(), ranges: vec![all] }
    }

    /// Returns the row keys, if the selection consists of single keys.
    #[must_use]
    pub fn single_keys(&self) -> Option<Vec<RowKey>> {
        self.columns.is_empty().then(|| self.ranges.iter().map(ByteRange::single_key).collect())?
    }

    /// Returns whether a row key or sort key is in one of the ranges.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        let key = key.get(..RANGE_BYTES_MAX).unwrap_or(key);
        let first = self.ranges.partition_point(|range| &range.to[..] < key);
        self.ranges.get(first).is_some_and(|range| &range.from[..] <= key)
    }

    /// Returns whether the ranges are ordered and disjoint, and all sizes are within their limits.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let is_valid = |ByteRange { from, to }: &ByteRange| {
            from <= to && from.len().max(to.len()) <= RANGE_BYTES_MAX
        };
        self.columns.len() <= crate::relation::KEY_COLUMNS_MAX
            && self.ranges.iter().all(is_valid)
            && self.ranges.is_sorted_by(|a, b| a.to < b.from)
    }
}
