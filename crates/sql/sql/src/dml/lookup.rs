//! In-memory secondary indexes that find rows by column values, for unique constraints and foreign
//! keys.
//!
//! An index is built on first use and then updated incrementally from new blocks. It may return
//! false positives, so each candidate is rechecked in the statement's snapshot. In a snapshot older
//! than the index, a row can be missed. The ledger checks all constraints again at commit.

use super::{DmlContext, definition};
use crate::ddl::Relation;
use crate::error::SqlError;
use crate::providers::relation::{LiveRow, RowCursor, read_row};
use crate::providers::scan::Scope;
use crate::session::transaction::WriteSet;
use kanjo_types::record::RowKey;
use kanjo_types::relation::Definition;
use kanjo_types::row::{Value, relation_bounds, row_key};
use kanjo_types::{RelationId, codec};
use parking_lot::Mutex;
use std::collections::hash_map::RandomState;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher as _;
use std::sync::{Arc, LazyLock};
use tokio::sync::Mutex as AsyncMutex;

/// Maximum number of cached indexes.
const INDEXES_MAX: usize = 1_024;

/// Randomly keyed, so that clients cannot craft collisions.
static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

/// A hash of the values in some columns of a table.
pub(crate) type Fingerprint = u64;

/// Returns the fingerprint of a row's values in `columns`.
pub(crate) fn fingerprint<'a>(
    relation: RelationId,
    columns: &[u16],
    values: impl Iterator<Item = &'a Value>,
) -> Fingerprint {
    let values: Vec<&Value> = values.collect();
    HASHER.hash_one((relation.0, columns, codec::to_bytes(&values)))
}

/// The fingerprints of a table's live rows.
#[derive(Default)]
struct Index {
    /// The height up to which changes have been indexed.
    height: Option<u64>,
    rows: BTreeSet<(Fingerprint, RowKey)>,
}

/// An index that one statement uses at a time.
type SharedIndex = Arc<AsyncMutex<Index>>;

/// The cache of indexes, by table and columns.
#[derive(Default)]
pub(crate) struct Indexes(Mutex<BTreeMap<(RelationId, Vec<u16>), SharedIndex>>);

impl Indexes {
    fn get_or_create(&self, relation: RelationId, columns: &[u16]) -> SharedIndex {
        let mut all = self.0.lock();
        if all.len() >= INDEXES_MAX {
            all.clear();
        }
        Arc::clone(all.entry((relation, columns.to_vec())).or_default())
    }
}

impl Index {
    /// Brings the index up to the snapshot's height, incrementally if possible.
    async fn catch_up(
        &mut self,
        scope: &Arc<Scope>,
        (relation, columns): (RelationId, &[u16]),
        of: &Definition,
    ) -> Result<(), SqlError> {
        let now = scope.snapshot.height();
        if self.height.is_some_and(|height| height >= now) {
            return Ok(());
        }
        let (from, to) = relation_bounds(relation);
        let changed = self.height.and_then(|height| scope.snapshot.changed_above(height, from, to));
        if let Some(changed) = changed {
            for key in changed {
                if let (_, Some(values)) = read_row(&scope.snapshot, &WriteSet::default(), key)? {
                    self.rows
                        .insert((fingerprint(relation, columns, of.values(&values, columns)), key));
                }
            }
        } else {
            let mut committed = scope.as_ref().clone();
            (committed.writes, committed.reads) = (Arc::default(), None);
            let mut rows = RowCursor::all(Arc::new(committed), relation);
            let mut found = BTreeSet::new();
            loop {
                let (chunk, more) = rows.next()?;
                found.extend(chunk.into_iter().map(|(key, _, values)| {
                    (fingerprint(relation, columns, of.values(&values, columns)), key)
                }));
                if !more {
                    break;
                }
                tokio::task::yield_now().await;
            }
            self.rows = found;
        }
        self.height = Some(now);
        Ok(())
    }
}

impl DmlContext<'_> {
    /// Returns up to `limit` live rows that have the `wanted` values in `columns`, including the
    /// transaction's pending writes.
    pub(super) async fn find_rows(
        &self,
        relation: &Relation,
        columns: &[u16],
        wanted: &[&Value],
        limit: usize,
    ) -> Result<Vec<LiveRow>, SqlError> {
        let (number, of) = (relation.record.number, definition(relation)?);
        if of.primary == columns {
            let key = row_key(number, wanted.iter().copied());
            let Some(key) = key else { return Ok(Vec::new()) };
            let (hash, values) = self.current_row(key)?;
            return Ok(values.into_iter().map(|values| (key, hash, values)).collect());
        }
        let fingerprint = fingerprint(number, columns, wanted.iter().copied());
        let all = (fingerprint, RowKey::MIN)..=(fingerprint, RowKey::MAX);
        let mut keys: BTreeSet<RowKey> =
            self.drafts.marks.range(all.clone()).map(|(_, key)| *key).collect();
        // A table created in this transaction has only pending rows.
        if !relation.hash.is_zero() {
            let index = self.engine.indexes.get_or_create(number, columns);
            let mut index = index.lock().await;
            index.catch_up(&self.scope, (number, columns), of).await?;
            keys.extend(index.rows.range(all).map(|(_, key)| *key));
        }
        let mut found = Vec::new();
        for key in keys {
            let (hash, values) = self.current_row(key)?;
            let fits =
                |values: &Arc<Vec<Value>>| of.values(values, columns).eq(wanted.iter().copied());
            if let Some(values) = values.filter(fits) {
                found.push((key, hash, values));
                if found.len() >= limit {
                    break;
                }
            }
        }
        Ok(found)
    }
}
