//! Locking clauses such as `FOR UPDATE` (the reference page of `SELECT`).
//!
//! A clause applies to the tables of `FROM`, also within views and subqueries, but not within
//! `WITH` queries or expressions. Rows are locked after sorting and before a limit.

use super::Binder;
use crate::bound::{ColumnId, JoinKind, LockedTable, Node};
use crate::catalog::{RowLock, RowSearch};
use kanjo_sql_types::{Result, SqlError, code};
use std::ops::Range;
use std::sync::Arc;

const SUMMARY: &str = "is not allowed with DISTINCT, grouping, window functions, set operations \
    or set-returning functions";
const NULLABLE: &str = "cannot be applied to the nullable side of an outer join";

/// A lock on the scans whose column ids are within a range.
type Clause = (RowLock, Range<usize>);

fn refusal(reason: &str) -> SqlError {
    SqlError::not_supported(format!("FOR UPDATE {reason}"))
}

pub(super) fn locked(input: Node, tables: Vec<LockedTable>) -> Node {
    if tables.is_empty() { input } else { Node::Lock { input: input.into(), tables } }
}

/// Combines the clauses that apply to the scan that has a column.
fn lock_of(column: ColumnId, clauses: &[Clause]) -> Option<RowLock> {
    let locks = clauses.iter().filter(|(_, ids)| ids.contains(&column.0)).map(|(lock, _)| *lock);
    locks.reduce(|a, b| RowLock { strength: a.strength.max(b.strength), wait: a.wait.max(b.wait) })
}

impl Binder<'_> {
    /// Binds the locking clauses of the current level, whose `FROM` is `node`.
    pub fn lock(
        &mut self,
        node: &mut Node,
        locks: &[(RowLock, Vec<String>)],
        is_summary: bool,
    ) -> Result<()> {
        if is_summary || !self.level.windows.is_empty() || !self.level.set_calls.is_empty() {
            return Err(refusal(SUMMARY));
        }
        let mut clauses = Vec::new();
        for (lock, names) in locks {
            clauses.extend(names.is_empty().then_some((*lock, 0..usize::MAX)));
            for name in names {
                self.tick()?;
                clauses.push((*lock, self.ids_of(name)?));
            }
        }
        self.level.locked = self.lock_scans(node, &clauses, None)?;
        Ok(())
    }

    /// Resolves a name after `OF`.
    fn ids_of(&self, name: &String) -> Result<Range<usize>> {
        let found = self.level.ranges.iter().find(|range| range.name.as_ref() == Some(name));
        let range = found.ok_or_else(|| {
            let message =
                format!("relation \"{name}\" in FOR UPDATE clause not found in FROM clause");
            SqlError::new(code::NO_TABLE, message)
        })?;
        let other = || refusal("cannot be applied to a join, a function or a WITH query");
        range.ids.clone().ok_or_else(other)
    }

    /// Returns the scans of a tree that must be locked above it. `obstacle` is the reason why none
    /// can be, if there is one.
    fn lock_scans(
        &mut self,
        node: &mut Node,
        clauses: &[Clause],
        obstacle: Option<&'static str>,
    ) -> Result<Vec<LockedTable>> {
        self.tick()?;
        let inputs: Vec<(&mut Node, Option<&'static str>)> = match node {
            Node::Scan { table, columns } => {
                let lock = columns.first().and_then(|column| lock_of(*column, clauses));
                let Some(lock) = lock else { return Ok(Vec::new()) };
                obstacle.map(refusal).map_or(Ok(()), Err)?;
                if let Some(searched) = table.for_search(RowSearch::Lock(lock.wait), self.env)? {
                    *table = searched;
                }
                self.state.locks_rows = true;
                let key = table.schema().lock_key().iter().filter_map(|at| columns.get(*at));
                let key = key.copied().collect();
                return Ok(vec![LockedTable { table: Arc::clone(table), key, lock }]);
            }
            Node::Limit { input, .. } => {
                let tables = self.lock_scans(input, clauses, obstacle)?;
                **input = locked(std::mem::replace(input, Node::unit()), tables);
                Vec::new()
            }
            Node::Join { kind, left, right, .. } => {
                let side = |padding| {
                    obstacle.or((*kind == padding || *kind == JoinKind::Full).then_some(NULLABLE))
                };
                vec![(&mut **left, side(JoinKind::Right)), (&mut **right, side(JoinKind::Left))]
            }
            Node::With { body, .. } => vec![(&mut **body, obstacle)],
            Node::Filter { input, .. }
            | Node::Barrier(input)
            | Node::Project { input, .. }
            | Node::Sort { input, .. }
            | Node::Lock { input, .. } => vec![(&mut **input, obstacle)],
            other => other.parts_mut().0.into_iter().map(|input| (input, Some(SUMMARY))).collect(),
        };
        let mut tables = Vec::new();
        for (input, obstacle) in inputs {
            tables.extend(self.lock_scans(input, clauses, obstacle)?);
        }
        Ok(tables)
    }
}
