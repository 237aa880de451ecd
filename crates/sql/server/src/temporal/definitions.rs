//! The definitions of a user table over time, with which the old versions of its rows are decoded.
//!
//! # Invariants
//! - A version is shown with the columns that its table had when the version took effect. It never
//!   has a value that its author did not write, such as the default of a column that was added
//!   later.
//! - A scan reads the table's own versions only as far back as the rows that it shows.

use crate::error::{Result, SqlError, SqlResultExt as _};
use crate::providers::Scope;
use crate::values::{keeps_values, sql_type, to_datum, value_text};
use kanjo_api::history::VersionLink;
use kanjo_sql_types::{Datum, Environment, FixedEnvironment, Json, io};
use kanjo_types::RelationId;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{Column, ColumnState, Definition, RelationRecord};
use kanjo_types::row::{RowOrigin, Value};
use kanjo_types::stored::Location;
use std::sync::Arc;

/// What one version of a table's record says about its rows.
struct Revision {
    at: Location,
    version: u64,
    /// The tag of its open lease.
    lease: Option<u64>,
    definition: Arc<Definition>,
}

/// The definitions of one table.
pub(super) struct Definitions {
    /// Those that have been read, newest first.
    revisions: Vec<Revision>,
    /// The version before the last of them.
    earlier: Option<VersionLink>,
}

impl Definitions {
    pub(super) fn new(relation: RelationId, scope: &Scope) -> Result<Self> {
        let (table, key) = (Table::Relations, RowKey::relation(relation));
        let mut this = Self { revisions: Vec::new(), earlier: None };
        // A table that the transaction has created has no versions yet.
        if let Some(newest) = scope.snapshot.get(table, &key).sql()?
            && let Some(record) = newest.relation()
        {
            this.push(newest.at(), record);
            this.earlier = Some(VersionLink::new(table, key, newest.at()));
        }
        Ok(this)
    }

    fn push(&mut self, at: Location, record: &RelationRecord) {
        let empty = Definition::default();
        let own = record.table().unwrap_or(&empty);
        let same = self.revisions.last().filter(|it| *it.definition == *own);
        let definition = same.map_or_else(|| Arc::new(own.clone()), |it| it.definition.clone());
        self.revisions.push(Revision {
            at,
            version: record.links.version,
            lease: record.open_lease().map(|it| it.tag),
            definition,
        });
    }

    /// Reads the revisions down to the one that was in effect at `at`, or to a pruned block.
    fn read_back_to(&mut self, at: Location, scope: &Scope, env: &dyn Environment) -> Result<()> {
        while self.revisions.last().is_some_and(|it| it.at > at)
            && let Some(link) = self.earlier.take()
            && !scope.storage.past.is_pruned(link.at.height, env)?
        {
            let version = scope.storage.past.version(link, env)?;
            if let Record::Relation(record) = &version.view.record
                && self.revisions.last().is_some_and(|it| it.at != link.at)
            {
                self.push(link.at, record);
            }
            self.earlier = version.previous;
        }
        Ok(())
    }

    /// Returns the first and last height, up to `newest`, at which rows may have been stored under
    /// other keys than those that `now` derives from their values.
    pub(super) fn former_key_heights(
        mut self,
        now: &Definition,
        newest: u64,
        scope: &Scope,
        env: &dyn Environment,
    ) -> Result<Option<(u64, u64)>> {
        self.read_back_to(Location::default(), scope, env)?;
        let keeps_column = |then: &Definition, at: u16| {
            then.column(at).zip(now.column(at)).is_some_and(|(then, now)| {
                (then.kind, then.is_array) == (now.kind, now.is_array) || keeps_values(then, now)
            })
        };
        let keeps_key = |then: &Definition| {
            then.key == now.key && now.key.iter().all(|at| keeps_column(then, *at))
        };
        // Without the table's first version, its rows can be in any block.
        let created = self.revisions.last().filter(|it| it.version == 1);
        let (first, mut last) = (created.map_or(0, |it| it.at.height), newest);
        for revision in self.revisions.iter().filter(|it| it.at.height <= newest) {
            if !keeps_key(&revision.definition) {
                return Ok(Some((first, last)));
            }
            last = revision.at.height;
        }
        Ok(None)
    }

    /// Returns the definition of a row version that was written at `at`, and took effect.
    ///
    /// If that definition is in a pruned block, it returns the oldest one that is left. Columns
    /// keep their positions, so only their names and types can then be later ones.
    pub(super) fn of(
        &mut self,
        at: Location,
        origin: &RowOrigin,
        scope: &Scope,
        env: &dyn Environment,
    ) -> Result<Arc<Definition>> {
        self.read_back_to(at, scope, env)?;
        let later = self.revisions.partition_point(|it| it.at > at);
        let mut onwards = self.revisions.iter().take(later + 1).rev();
        // A staged version takes effect with the definition that its lease publishes.
        let revision = match origin {
            RowOrigin::Staged { tag, .. } => {
                onwards.find(|it| it.at >= at && it.lease != Some(*tag))
            }
            RowOrigin::Direct | RowOrigin::Confirmed | RowOrigin::Restored => onwards.next(),
        };
        let definition = revision.map(|it| Arc::clone(&it.definition));
        definition.ok_or_else(|| SqlError::internal("a row version has no definition"))
    }
}

/// The values of a row version, with the definition of its time.
pub(super) struct WrittenRow {
    pub definition: Arc<Definition>,
    pub values: Vec<Value>,
    /// Whether it is a deletion, which has only its key.
    pub is_deletion: bool,
}

impl WrittenRow {
    /// Iterates over the columns that the version has, with their positions and values.
    fn columns(&self) -> impl Iterator<Item = (u16, &Column, &Value)> {
        let all = (0..).zip(&self.definition.columns).zip(&self.values);
        all.map(|((at, column), value)| (at, column, value)).filter(|(at, column, _)| {
            !column.is_dropped() && (!self.is_deletion || self.definition.key.contains(at))
        })
    }

    /// Returns the values for the columns of a `later` definition that are read. A value is NULL if
    /// its column did not exist yet, or has a type now that would not show it as it was written.
    pub(super) fn in_columns_of(&self, later: &Definition, is_read: &[bool]) -> Result<Vec<Datum>> {
        let mut row = vec![Datum::Null; is_read.len().min(later.columns.len())];
        for (at, then, value) in self.columns().filter(|(.., value)| !value.is_null()) {
            let at = usize::from(at);
            if let (Some(datum), Some(now)) = (row.get_mut(at), later.columns.get(at))
                && is_read.get(at) == Some(&true)
                && !now.is_dropped()
            {
                *datum = match now.is_array == then.is_array && now.kind.includes(then.kind) {
                    true => to_datum(value, now)?,
                    false => convert(value, then, now).unwrap_or(Datum::Null),
                };
            }
        }
        Ok(row)
    }

    /// Returns an object with the text of each value, under the name that its column had.
    pub(super) fn as_written(&self) -> Json {
        let visible = self.columns().filter(|(_, it, _)| it.state == ColumnState::Visible);
        let member = |(_, column, value): (u16, &Column, &Value)| {
            let text = (!value.is_null()).then(|| value_text(value, column));
            (column.name.clone(), text.map_or(Json::Null, Json::String))
        };
        Json::object(visible.map(member).collect())
    }
}

/// Converts a value to another type of its column, if it has the same text in both.
fn convert(value: &Value, then: &Column, now: &Column) -> Option<Datum> {
    let (text, (ty, _)) = (value_text(value, then), sql_type(now));
    let datum = io::parse_text(&text, ty, &FixedEnvironment).ok()?;
    (io::to_text(&datum, ty, &FixedEnvironment).ok()? == text).then_some(datum)
}
