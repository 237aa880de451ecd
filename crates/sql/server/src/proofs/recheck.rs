//! Verified queries: recomputes a query's result from proven rows.
//!
//! The rows are loaded into a separate MVCC store, and the SQL server's engine runs the query on
//! it. Each scan records its key ranges. The result counts only if all of them were proven
//! complete; otherwise the caller proves them and tries again. The ranges of a join can depend on
//! rows, so that may take one round for each table.

use super::Verifier;
use super::determinism;
use super::verifier::VerifiedSettings;
use crate::error::SqlError;
use crate::providers::Resolver;
use crate::session::settings::split_names;
use kanjo_api::keys::next_key;
use kanjo_proof::VerifiedRange;
use kanjo_sql_engine::catalog::Catalog;
use kanjo_sql_engine::execute::Execution;
use kanjo_sql_engine::{bind, bound, plan, syntax};
use kanjo_sql_types::{Datum, Environment as _, IntervalStyle, TimeZone, io};
use kanjo_types::RelationId;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::row::relation_of_key;
use pgwire::api::Type;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A table with an inclusive range of keys.
pub type Range = (Table, RowKey, RowKey);

/// Result rows in text format; `None` is NULL.
pub type Rows = Vec<Vec<Option<String>>>;

/// Above this many ranges, one enclosing range per table is requested instead.
const RANGES_MAX: usize = 32;

/// The reason why a result cannot be recomputed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecheckError {
    /// These ranges must first be proven, all at the same height.
    #[error("{} ranges have to be proven", .0.len())]
    Needs(Vec<Range>),
    /// The query cannot be verified; only the SQL server can answer it.
    #[error("{0}")]
    Unprovable(String),
}

impl From<SqlError> for RecheckError {
    fn from(error: SqlError) -> Self {
        Self::Unprovable(error.into_fields().message)
    }
}

/// A result computed from proven rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecheckResult {
    /// The names and types of the result columns, derived locally rather than taken from the
    /// server.
    pub columns: Vec<(String, Type)>,
    /// The result rows.
    pub rows: Rows,
    /// The rows without LIMIT and OFFSET applied, if the query has either.
    pub all: Option<Rows>,
    /// The indexes of the result columns that are not proven: the locations of versions.
    pub unproven: Vec<usize>,
}

/// Recomputes query results from proven rows.
#[derive(Debug, Clone)]
pub struct Recheck {
    /// The role under which the server was queried.
    pub role: String,
    /// The session's setting `TimeZone`.
    pub time_zone: String,
    /// The session's setting `search_path`.
    pub search_path: String,
    /// The session's setting `extra_float_digits`.
    pub extra_float_digits: i32,
    /// The session's setting `IntervalStyle`.
    pub interval_style: String,
    /// The session's setting `kanjo.include_retired`.
    pub includes_retired: bool,
}

impl Recheck {
    /// Computes the result of a query at `height`, from lists of rows that were proven complete at
    /// that height. It needs as large a stack as a session of the server.
    ///
    /// # Errors
    /// Returns [`RecheckError`] with the ranges that still have to be proven, or with the reason
    /// why the query cannot be verified.
    pub fn answer(
        &self,
        text: &str,
        height: u64,
        lists: &[VerifiedRange],
    ) -> Result<RecheckResult, RecheckError> {
        let not_a_query = || unprovable("only queries can be proven");
        let syntax = syntax::parse_statement(text).map_err(|_| not_a_query())?;
        // Name resolution needs all definitions; otherwise the server could hide a name.
        if !is_covered(definitions(), lists) {
            return Err(RecheckError::Needs(vec![definitions()]));
        }
        let verifier = Arc::new(self.verifier(height, lists)?);
        let names: Arc<dyn Catalog> = Resolver::new(Arc::clone(&verifier.scope));
        let statement = bind::statement(&syntax, &[], &names, &*verifier)?;
        let columns = statement
            .columns
            .as_ref()
            .filter(|_| !statement.writes && statement.parameters.is_empty());
        let described = |column: &bound::OutputColumn| {
            (column.name.clone(), Type::from_oid(column.ty.oid()).unwrap_or(Type::TEXT))
        };
        let columns = columns.ok_or_else(not_a_query)?.iter().map(described).collect();
        let mut unlimited = statement.clone();
        let is_limited = determinism::remove_limit(&mut unlimited.query.root);
        let unproven = determinism::check(&unlimited).map_err(unprovable)?;
        let results =
            (run(statement, &verifier), is_limited.then(|| run(unlimited, &verifier)).transpose());
        if verifier.has_read_clock() {
            return Err(unprovable("now does not depend on rows alone"));
        }
        // A query can fail merely because rows are missing.
        let read = verifier.ranges();
        if !read.iter().all(|range| is_covered(*range, lists)) {
            return Err(RecheckError::Needs(ranges_to_request(read)));
        }
        Ok(RecheckResult { columns, rows: results.0?, all: results.1?, unproven })
    }

    fn verifier(&self, height: u64, lists: &[VerifiedRange]) -> Result<Verifier, RecheckError> {
        let mut path = split_names(&self.search_path)
            .ok_or_else(|| unprovable("the search path is malformed"))?;
        let has_own_schema = path.extract_if(.., |schema| schema == "$user").count() > 0;
        let settings = VerifiedSettings {
            time_zone: TimeZone::from_setting(&self.time_zone)?,
            extra_float_digits: self.extra_float_digits,
            interval_style: IntervalStyle::from_setting(&self.interval_style)?,
            search_path: path.into(),
            includes_retired: self.includes_retired,
        };
        let verifier = Verifier::new(height, lists, settings)?;
        match has_own_schema && verifier.scope.catalog.has_schema(&self.role) {
            true => Err(unprovable(
                "only the server knows whether $user names a schema: set search_path",
            )),
            false => Ok(verifier),
        }
    }
}

fn unprovable(why: impl Into<String>) -> RecheckError {
    RecheckError::Unprovable(why.into())
}

/// Returns the key range of all definitions, which lies in one partition.
fn definitions() -> Range {
    let last = RelationId((1 << 26) - 1);
    (Table::Relations, RowKey::relation(RelationId(1)), RowKey::relation(last))
}

/// Runs a query on the proven rows, and returns its result as text.
fn run(statement: bound::Statement, verifier: &Arc<Verifier>) -> Result<Rows, SqlError> {
    let plan = Arc::new(plan::plan(statement, &**verifier)?);
    let (mut execution, mut rows) =
        (Execution::start(Arc::clone(&plan), Vec::new(), Arc::clone(verifier) as _)?, Rows::new());
    while let Some(row) = execution.next_row()? {
        let text = |(value, column): (&Datum, &bound::OutputColumn)| {
            (!value.is_null()).then(|| io::to_text(value, column.ty, &**verifier))
        };
        let row =
            row.iter().zip(plan.columns().unwrap_or_default()).map(|field| text(field).transpose());
        let row: Vec<Option<String>> = row.collect::<Result<_, _>>()?;
        verifier.reserve_memory(
            row.iter().map(|text| size_of_val(text) + text.as_ref().map_or(0, String::len)).sum(),
        )?;
        rows.push(row);
    }
    Ok(rows)
}

/// Returns the ranges to request, starting with the definitions, and merged if there are too many.
fn ranges_to_request(mut ranges: Vec<Range>) -> Vec<Range> {
    ranges.sort_unstable();
    ranges.dedup();
    if ranges.len() > RANGES_MAX {
        let mut around: BTreeMap<(Table, RelationId), (RowKey, RowKey)> = BTreeMap::new();
        for (table, from, to) in ranges {
            let of = if table == Table::Rows { relation_of_key(from) } else { RelationId(0) };
            let known = around.entry((table, of)).or_insert((from, to));
            *known = (known.0.min(from), known.1.max(to));
        }
        ranges = around.into_iter().map(|((table, _), (from, to))| (table, from, to)).collect();
    }
    ranges.insert(0, definitions());
    ranges
}

/// Returns whether the lists cover a whole range. Lists end at partition boundaries. No row has an
/// all-zeros or all-ones key.
fn is_covered((table, from, to): Range, lists: &[VerifiedRange]) -> bool {
    let mut from = from.max(next_key(RowKey::MIN));
    let mut lists: Vec<&VerifiedRange> = lists.iter().filter(|list| list.table == table).collect();
    lists.sort_by_key(|list| list.from);
    for list in lists {
        if list.from <= from && list.to >= from {
            if list.to >= to || next_key(list.to) == RowKey::MAX {
                return true;
            }
            from = next_key(list.to);
        }
    }
    false
}
