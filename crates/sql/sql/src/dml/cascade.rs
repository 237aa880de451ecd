//! Referential actions: `ON DELETE CASCADE` and `ON DELETE SET NULL`.
//!
//! The ledger sees only the resulting row changes, and rejects a transaction that would leave a
//! dangling reference.

use super::{DmlContext, definition};
use crate::ddl::Relation;
use crate::error::{SqlError, code};
use crate::providers::relation::LiveRow;
use kanjo_types::relation::{Constraint, ForeignKeyTarget, OnDelete};
use kanjo_types::row::Value;
use std::sync::Arc;

/// Maximum number of steps in one cascade. Each step handles a set of deleted rows of one table.
const STEPS_MAX: usize = 1_000;

/// A foreign key that references a user table.
pub(super) struct ForeignKey {
    pub relation: Arc<Relation>,
    pub name: String,
    pub columns: Vec<u16>,
    pub to: Vec<u16>,
    on_delete: OnDelete,
}

impl DmlContext<'_> {
    /// Returns the foreign keys that reference `relation`.
    pub(super) fn foreign_keys_to(&self, relation: &Relation) -> Vec<ForeignKey> {
        let number = relation.record.number;
        let mut keys = Vec::new();
        for other in self.scope.catalog.all() {
            let Some(definition) = other.record.table() else { continue };
            for constraint in &definition.constraints {
                if let Constraint::Foreign {
                    name,
                    columns,
                    target: ForeignKeyTarget::Rows { relation, columns: to },
                    on_delete,
                } = constraint
                    && *relation == number
                {
                    keys.push(ForeignKey {
                        relation: Arc::clone(other),
                        name: name.clone(),
                        columns: columns.clone(),
                        to: to.clone(),
                        on_delete: *on_delete,
                    });
                }
            }
        }
        keys
    }

    /// Returns the rows that reference any of `targets`. This read is not added to the read set,
    /// since the ledger enforces referential integrity at commit.
    async fn referencing(
        &self,
        key: &ForeignKey,
        target: &Relation,
        targets: &[Arc<Vec<Value>>],
    ) -> Result<Vec<LiveRow>, SqlError> {
        let target_definition = definition(target)?;
        let mut found = Vec::new();
        for values in targets {
            let wanted: Vec<&Value> = target_definition.values(values, &key.to).collect();
            if !wanted.iter().any(|value| value.is_null()) {
                let rows = self.find_rows(&key.relation, &key.columns, &wanted, usize::MAX).await?;
                found.extend(rows);
            }
        }
        Ok(found)
    }

    /// Applies the referential actions for deleted rows, transitively.
    pub(super) async fn cascade_delete(
        &mut self,
        relation: &Arc<Relation>,
        deleted: Vec<Arc<Vec<Value>>>,
    ) -> Result<(), SqlError> {
        let mut worklist = vec![(Arc::clone(relation), deleted)];
        let mut steps = 0;
        while let Some((relation, deleted)) = worklist.pop() {
            steps += 1;
            if steps > STEPS_MAX {
                let message = format!("the deletion cascades through more than {STEPS_MAX} steps");
                return Err(SqlError::new(code::TOO_COMPLEX, message));
            }
            for key in self.foreign_keys_to(&relation) {
                if key.on_delete == OnDelete::Restrict || deleted.is_empty() {
                    continue;
                }
                let mut next = Vec::new();
                for (row_key, before, old) in self.referencing(&key, &relation, &deleted).await? {
                    if key.on_delete == OnDelete::Cascade {
                        self.write_row(&key.relation, row_key, before, None)?;
                        next.push(old);
                    } else {
                        let new = Arc::new(set_null(&key, &old)?);
                        self.check(&key.relation, &new)?;
                        self.write_row(&key.relation, row_key, before, Some(new))?;
                    }
                }
                if !next.is_empty() {
                    worklist.push((Arc::clone(&key.relation), next));
                }
            }
        }
        Ok(())
    }
}

fn set_null(key: &ForeignKey, old: &[Value]) -> Result<Vec<Value>, SqlError> {
    let definition = definition(&key.relation)?;
    let columns = (0u16..).take(definition.columns.len());
    Ok(columns
        .map(|at| match key.columns.contains(&at) {
            true => Value::Null,
            false => definition.value(old, at).clone(),
        })
        .collect())
}
