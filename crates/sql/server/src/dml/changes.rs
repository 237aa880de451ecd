//! The row changes of one statement, with their referential actions (section 5.4.5).
//!
//! As in PostgreSQL, actions and checks wait in one queue until the statement has made its own
//! changes, and what an action causes goes to the end of that queue.

use super::checks::Check;
use super::store::project;
use super::{Defaults, Store, Violations};
use crate::enums::EnumColumns;
use crate::error::Result;
use crate::providers::{LiveRow, find_rows_in};
use crate::query::catalog::{Relation, check_privilege};
use crate::values;
use kanjo_mvcc::IndexDefinition;
use kanjo_sql_types::cast::{self, Context};
use kanjo_sql_types::{Datum, Environment as _};
use kanjo_types::record::RowKey;
use kanjo_types::relation::{
    Constraint, Deferral, ForeignKey, RIGHT_DELETE, RIGHT_UPDATE, ReferentialAction, Rule,
    UniqueKey,
};
use kanjo_types::row::Value;
use kanjo_types::{Hash, RelationId};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

type Values = Arc<Vec<Value>>;

enum Event {
    Check(Check),
    /// A row that others may reference was deleted, or has another key.
    Removal {
        relation: Arc<Relation>,
        old: Values,
        new: Option<Values>,
    },
}

/// The work that a statement's changes have left for its end.
#[derive(Default)]
pub(super) struct Changes {
    events: VecDeque<Event>,
    /// For each foreign key and action, how the referencing rows get their new values.
    defaults: HashMap<(RelationId, String, bool), Defaults>,
}

impl Changes {
    /// Inserts a row, or replaces `old`.
    pub(super) fn put(
        &mut self,
        store: Store<'_>,
        relation: &Arc<Relation>,
        old: Option<&LiveRow>,
        new: Vec<Value>,
    ) -> Result<()> {
        let (definition, violations) = (relation.table()?, Violations { store, relation });
        violations.check_row(&new)?;
        let (key, new) = (Store::key(relation, &new)?, Arc::new(new));
        store.lock_change(relation, old, Some(&new))?;
        let in_place = old.filter(|old| old.key == key);
        if in_place.is_none() && store.row(relation.record.number, key)?.is_some() {
            store.record_row(relation, key);
            let name =
                definition.unique_over(&definition.key).map_or("row key", |(it, _)| &it.name);
            return Err(violations.duplicate(
                name,
                &definition.key,
                &project(relation, &new, &definition.key)?,
            ));
        }
        let is_kept = |columns: &[u16]| {
            old.is_some_and(|old| {
                definition.values(&old.values, columns).eq(definition.values(&new, columns))
            })
        };
        if let Some(old) = old.filter(|old| old.key != key) {
            store.write(relation, old.key, old.before, None)?;
        }
        for constraint in &definition.constraints {
            match &constraint.rule {
                Rule::Unique(unique)
                    if unique.is_plain()
                        && (unique.columns == definition.key || is_kept(&unique.columns)) => {}
                Rule::Unique(unique) => {
                    self.check_unique(violations, constraint, unique, key, &new)?
                }
                // A target that exists now can only go by a removal, which has its own check.
                Rule::Foreign(foreign) if !is_kept(&foreign.columns) => {
                    let values = project(relation, &new, &foreign.columns)?;
                    if !store.has_target(foreign, &values)? {
                        self.events.push_back(Event::Check(check(relation, constraint, values)));
                    }
                }
                Rule::Foreign(_) | Rule::Check { .. } => {}
            }
        }
        let mut references = store.scope.catalog.references_to(relation.record.number);
        if let Some(old) = old
            && references
                .any(|(.., foreign)| foreign.rows().is_some_and(|(_, columns)| !is_kept(columns)))
        {
            let (old, new) = (Arc::clone(&old.values), Some(Arc::clone(&new)));
            self.events.push_back(Event::Removal { relation: Arc::clone(relation), old, new });
        }
        store.write(
            relation,
            key,
            in_place.map_or(Hash::ZERO, |old| old.before),
            Some(Arc::clone(&new)),
        )
    }

    pub(super) fn delete(
        &mut self,
        store: Store<'_>,
        relation: &Arc<Relation>,
        old: LiveRow,
    ) -> Result<()> {
        store.lock_change(relation, Some(&old), None)?;
        if store.scope.catalog.references_to(relation.record.number).next().is_some() {
            self.events.push_back(Event::Removal {
                relation: Arc::clone(relation),
                old: old.values,
                new: None,
            });
        }
        store.write(relation, old.key, old.before, None)
    }

    fn check_unique(
        &mut self,
        violations: Violations<'_>,
        constraint: &Constraint,
        unique: &UniqueKey,
        key: RowKey,
        row: &[Value],
    ) -> Result<()> {
        let Violations { store, relation } = violations;
        let Some(other) = duplicate(violations, unique, Some(key), row)? else {
            return Ok(());
        };
        let values = project(relation, row, &unique.columns)?;
        if constraint.deferral != Deferral::NotDeferrable && unique.is_plain() {
            self.events.push_back(Event::Check(check(relation, constraint, values)));
            return Ok(());
        }
        store.record_row(relation, other.key);
        Err(violations.duplicate(&constraint.name, &unique.columns, &values))
    }

    /// Performs the referential actions and runs or defers the checks.
    pub(super) fn finish(mut self, store: Store<'_>) -> Result<()> {
        while let Some(event) = self.events.pop_front() {
            match event {
                Event::Check(check) => check.run(store, true)?,
                Event::Removal { relation, old, new } => {
                    for (child, constraint, key) in
                        store.scope.catalog.references_to(relation.record.number)
                    {
                        let reference = Reference { parent: &relation, child, constraint, key };
                        self.act(store, &reference, &old, new.as_deref().map(Vec::as_slice))?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Applies one foreign key's action to the rows that reference `old`.
    fn act(
        &mut self,
        store: Store<'_>,
        reference: &Reference<'_>,
        old: &[Value],
        new: Option<&[Value]>,
    ) -> Result<()> {
        store.context.check_interrupt()?;
        let &Reference { parent, child, constraint, key } = reference;
        let columns = key.rows().map_or(&[][..], |(_, columns)| columns);
        let removed = project(parent, old, columns)?;
        let replacement = new.map(|new| project(parent, new, columns)).transpose()?;
        if removed.iter().any(Value::is_null) || replacement.as_ref() == Some(&removed) {
            return Ok(());
        }
        store.lock_reference(child, constraint, &removed)?;
        let action = if new.is_some() { key.on_update } else { key.on_delete };
        let only_checks =
            matches!(action, ReferentialAction::NoAction | ReferentialAction::Restrict);
        let rows =
            store.find(child, &key.columns, &removed, if only_checks { 1 } else { usize::MAX })?;
        let Some(first) = rows.first() else { return Ok(()) };
        if action == ReferentialAction::Restrict {
            store.record_row(child, first.key);
            return Err(Violations { store, relation: child }.still_referenced(
                &constraint.name,
                key,
                &removed,
            ));
        }
        let deletes = action == ReferentialAction::Cascade && new.is_none();
        for row in rows.into_iter().filter(|_| !only_checks) {
            store.context.check_interrupt()?;
            // The ledger sees these changes as the author's own.
            check_privilege(
                &child.record,
                store.context.user(),
                if deletes { RIGHT_DELETE } else { RIGHT_UPDATE },
            )?;
            if deletes {
                self.delete(store, child, row)?;
            } else {
                let changed =
                    self.referencing_row(store, reference, action, &row, replacement.as_deref())?;
                self.put(store, child, Some(&row), changed)?;
            }
        }
        match action {
            // A default can equal the removed key.
            ReferentialAction::NoAction | ReferentialAction::SetDefault => {
                Check { is_removal: true, ..check(child, constraint, removed) }
                    .run(store, only_checks)
            }
            _ => Ok(()),
        }
    }

    /// Returns a referencing row as an action leaves it, with its generated columns computed again.
    fn referencing_row(
        &mut self,
        store: Store<'_>,
        &Reference { parent, child, constraint, key }: &Reference<'_>,
        action: ReferentialAction,
        old: &LiveRow,
        replacement: Option<&[Value]>,
    ) -> Result<Vec<Value>> {
        let (definition, targets) =
            (child.table()?, key.rows().map_or(&[][..], |(_, columns)| columns));
        let [enums, parent_enums] =
            [definition, parent.table()?].map(|table| EnumColumns::of(table, &store.scope.catalog));
        let mut row = enums.to_row(definition, &old.values)?;
        let mut replacement =
            replacement.into_iter().flatten().filter(|_| action == ReferentialAction::Cascade);
        for (position, at) in key.columns.iter().zip(targets) {
            let columns = definition.column(*position).zip(parent.table()?.column(*at));
            let Some(((column, target), slot)) = columns.zip(row.get_mut(usize::from(*position)))
            else {
                continue;
            };
            let ((from, _), (to, modifier)) =
                (parent_enums.sql_type(*at, target), enums.sql_type(*position, column));
            let value = replacement
                .next()
                .map_or(Ok(Datum::Null), |value| parent_enums.to_datum(value, *at, target))?;
            *slot = cast::apply_modifier(
                cast::cast(value, from, to, store.context)?,
                to,
                modifier,
                Context::Assignment,
            )?;
        }
        let sets_default = action == ReferentialAction::SetDefault;
        let name = (child.record.number, constraint.name.clone(), sets_default);
        if !self.defaults.contains_key(&name) {
            let is_missing = |position| {
                sets_default && key.columns.iter().any(|it| usize::from(*it) == position)
            };
            let defaults = Defaults::new(
                &values::table_schema(child, &store.scope.catalog),
                is_missing,
                store.context,
            )?;
            self.defaults.insert(name.clone(), defaults);
        }
        self.defaults
            .get(&name)
            .map_or(Ok(()), |defaults| defaults.apply(&mut row, store.context))?;
        row.iter()
            .zip((0..).zip(&definition.columns))
            .map(|(datum, (position, column))| enums.to_value(datum, position, column))
            .collect()
    }
}

/// Returns another row that has the same unique key. `own` is where `row` is about to be stored.
pub(super) fn duplicate(
    violations: Violations<'_>,
    unique: &UniqueKey,
    own: Option<RowKey>,
    row: &[Value],
) -> Result<Option<LiveRow>> {
    let Violations { store, relation } = violations;
    let Some(wanted) = violations.unique_key(unique, row)? else { return Ok(None) };
    let rows = if unique.is_plain() {
        store.find(relation, &unique.columns, &project(relation, row, &unique.columns)?, 2)?
    } else {
        let (index, writes) =
            (IndexDefinition::new(relation.table()?, unique), store.context.writes());
        find_rows_in(store.scope, &writes, relation, index, &wanted, 2, store.context)?
    };
    Ok(rows.into_iter().find(|other| Some(other.key) != own))
}

/// A foreign key of `child` to `parent`.
struct Reference<'a> {
    parent: &'a Relation,
    child: &'a Arc<Relation>,
    constraint: &'a Constraint,
    key: &'a ForeignKey,
}

fn check(relation: &Relation, constraint: &Constraint, key: Vec<Value>) -> Check {
    Check {
        relation: relation.record.number,
        constraint: constraint.name.clone(),
        key,
        is_removal: false,
    }
}
