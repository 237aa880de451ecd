//! Checks of keys that wait for the end of the statement or of the transaction.

use super::{Store, Violations};
use crate::error::{Result, SqlError, code};
use crate::query::StatementContext;
use imbl::{OrdMap, Vector};
use kanjo_sql_types::Environment as _;
use kanjo_types::RelationId;
use kanjo_types::relation::{Constraint, Deferral, Rule};
use kanjo_types::row::Value;

/// Maximum memory of a transaction's deferred checks, in bytes. Only keys that were invalid when
/// they were written need one.
const DEFERRED_BYTES_MAX: usize = 128 << 20;

/// A key that may violate a unique constraint or a foreign key. It names values rather than a row,
/// so it stays valid whatever happens to the rows in the meantime.
#[derive(Clone, Debug)]
pub(super) struct Check {
    /// The table that has the constraint.
    pub relation: RelationId,
    pub constraint: String,
    pub key: Vec<Value>,
    /// Whether the cause is the removal of a foreign key's target.
    pub is_removal: bool,
}

/// A transaction's `SET CONSTRAINTS` modes and deferred checks. Cloning takes constant time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Deferred {
    all: Option<bool>,
    named: OrdMap<(RelationId, String), bool>,
    checks: Vector<Check>,
    /// The estimated memory of `checks`.
    bytes: usize,
}

impl Deferred {
    fn push(&mut self, check: Check) -> Result<()> {
        self.bytes += size_of::<Check>()
            + check.constraint.len()
            + check.key.iter().map(Value::memory_bytes).sum::<usize>();
        if self.bytes > DEFERRED_BYTES_MAX {
            let error =
                SqlError::new(code::LIMIT_EXCEEDED, "the transaction has too many deferred checks");
            return Err(
                error.hint("insert referenced rows first, or use SET CONSTRAINTS ALL IMMEDIATE")
            );
        }
        self.checks.push_back(check);
        Ok(())
    }

    /// Follows a change of relation numbers.
    pub(crate) fn renumber(&mut self, new: impl Fn(RelationId) -> RelationId) {
        let named = std::mem::take(&mut self.named).into_iter();
        self.named = named.map(|((table, name), mode)| ((new(table), name), mode)).collect();
        self.checks.iter_mut().for_each(|check| check.relation = new(check.relation));
    }

    fn take(&mut self) -> Vector<Check> {
        self.bytes = 0;
        std::mem::take(&mut self.checks)
    }

    fn defers(&self, relation: RelationId, constraint: &Constraint) -> bool {
        let mode = || self.named.get(&(relation, constraint.name.clone())).copied().or(self.all);
        constraint.deferral != Deferral::NotDeferrable
            && mode().unwrap_or(constraint.deferral == Deferral::Deferred)
    }
}

impl Check {
    /// Runs the check, or with `may_defer` keeps it for later if its constraint is deferred.
    pub(super) fn run(self, store: Store<'_>, may_defer: bool) -> Result<()> {
        store.context.check_interrupt()?;
        let Some(relation) = store.scope.catalog.get(self.relation) else { return Ok(()) };
        let Some(constraint) = relation.table()?.constraint(&self.constraint) else {
            return Ok(());
        };
        if may_defer {
            let deferred = &mut store.context.session.transaction.lock().deferred;
            if deferred.defers(self.relation, constraint) {
                return deferred.push(self);
            }
        }
        let (violations, name) = (Violations { store, relation }, &constraint.name);
        let (columns, allowed) = match &constraint.rule {
            Rule::Unique(key) => (&key.columns, 1),
            Rule::Foreign(key) if !store.has_target(key, &self.key)? => (&key.columns, 0),
            Rule::Foreign(_) | Rule::Check { .. } => return Ok(()),
        };
        let found = store.find(relation, columns, &self.key, allowed + 1)?;
        if found.len() <= allowed {
            return Ok(());
        }
        found.iter().for_each(|row| store.record_row(relation, row.key));
        Err(match &constraint.rule {
            Rule::Foreign(key) if self.is_removal => {
                violations.still_referenced(name, key, &self.key)
            }
            Rule::Foreign(key) => violations.no_target(name, key, &self.key),
            _ => violations.duplicate(name, columns, &self.key),
        })
    }
}

fn run_deferred(context: &StatementContext, may_defer: bool) -> Result<()> {
    let checks = context.session.transaction.lock().deferred.take();
    checks.into_iter().try_for_each(|check| check.run(Store::of(context)?, may_defer))
}

/// Checks the deferred constraints and completes the write set, before `COMMIT`.
pub(crate) fn prepare_commit(context: &StatementContext) -> Result<()> {
    run_deferred(context, false).and_then(|()| super::sequence::restore_counters(context))
}

/// Sets the mode of the given constraints, or of all, and checks those that become immediate.
pub(crate) fn set_constraints(
    context: &StatementContext,
    constraints: Option<Vec<(RelationId, String)>>,
    is_deferred: bool,
) -> Result<()> {
    {
        let deferred = &mut context.session.transaction.lock().deferred;
        match constraints {
            Some(named) => deferred.named.extend(named.into_iter().map(|name| (name, is_deferred))),
            None => (deferred.all, deferred.named) = (Some(is_deferred), OrdMap::new()),
        }
    }
    if is_deferred { Ok(()) } else { run_deferred(context, true) }
}
