//! Multi-range completeness proofs at one header, which back the result of an SQL statement.
//!
//! ```text
//!  header ── state_root ─┬─ relations, from … to …   the table's name and columns
//!                        ├─ rows, from … to …        all its rows in a primary key range
//!                        └─ …
//! ```
//! A row key contains a digest of the primary key. A range may also carry the requested primary key
//! values ([`PrimaryKeyFilter`]). The verifier recomputes the row keys from them, so they cannot be
//! falsified.

use crate::check::check_range;
use crate::error::ProofError;
use crate::light_client::{LightClient, SignedHeader, VerifiedHeader};
use crate::proof::{ProvenLeaf, ProvenRow};
use crate::statement::Fact;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::record::RowKey;
use kanjo_types::row::{Value, key_bounds, relation_of_key, row_key};
use kanjo_types::{Header, Record, Table};
use serde::{Deserialize, Serialize};

/// A selection of rows of a user-defined table by primary key values.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PrimaryKeyFilter {
    /// The row with this primary key.
    Key(Vec<Value>),
    /// The rows whose primary key prefix lies between the first and the second values, inclusive.
    Between(Vec<Value>, Vec<Value>),
}

impl PrimaryKeyFilter {
    /// Returns the range of row keys that contains all selected rows.
    fn bounds(&self, from: RowKey) -> Option<(RowKey, RowKey)> {
        let relation = relation_of_key(from);
        match self {
            Self::Key(values) => row_key(relation, values).map(|key| (key, key)),
            Self::Between(from, to) => key_bounds(relation, from, to),
        }
    }
}

/// Completeness proof for the rows of a table with `from ≤ key ≤ to`, within one partition.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ProvenRange {
    /// The table.
    pub table: Table,
    /// First key of the range.
    pub from: RowKey,
    /// Last key of the range.
    pub to: RowKey,
    /// The range as primary key values, for a user-defined table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<PrimaryKeyFilter>,
    /// The leaf with the largest key below `from`; it points to the first row, or past `to`.
    pub low: ProvenLeaf,
    /// The rows in ascending key order. Each points to the next, and the last points past `to`.
    pub rows: Vec<ProvenRow>,
}

/// Completeness proofs for several ranges at the same header.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct RangesProof {
    /// The header at which the proof holds.
    pub at: SignedHeader,
    /// The ranges.
    pub ranges: Vec<ProvenRange>,
}

/// A verified range: exactly the rows of the table with `from ≤ key ≤ to`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifiedRange {
    /// The table.
    pub table: Table,
    /// First key.
    pub from: RowKey,
    /// Last key.
    pub to: RowKey,
    /// The range as primary key values, for a user-defined table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<PrimaryKeyFilter>,
    /// The rows in ascending key order. Deleted rows appear as tombstones without values.
    pub records: Vec<Record>,
}

impl ProvenRange {
    pub(crate) fn check_rows(&self, header: &Header) -> Result<(), ProofError> {
        let Self { table, from, to, filter, low, rows } = self;
        let matches_range = |filter: &PrimaryKeyFilter| {
            *table == Table::Rows && filter.bounds(*from) == Some((*from, *to))
        };
        if !filter.as_ref().is_none_or(matches_range) {
            return Err(ProofError::KeyMismatch { from: *from, to: *to });
        }
        check_range(header, *table, *from, *to, low, rows)
    }

    fn check(&self, header: &Header) -> Result<VerifiedRange, ProofError> {
        self.check_rows(header)?;
        let Self { table, from, to, filter, rows, .. } = self;
        let records = rows.iter().map(|row| row.record.clone()).collect();
        Ok(VerifiedRange { table: *table, from: *from, to: *to, filter: filter.clone(), records })
    }
}

impl RangesProof {
    pub(crate) fn check(&self, trust: &LightClient) -> Result<(VerifiedHeader, Fact), ProofError> {
        let at = trust.check(&self.at)?;
        let lists = self.ranges.iter().map(|range| range.check(&self.at.header));
        Ok((at, Fact::Ranges { ranges: lists.collect::<Result<_, _>>()? }))
    }
}
