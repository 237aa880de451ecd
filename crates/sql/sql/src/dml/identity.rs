//! Value generation for identity columns.
//!
//! The ledger generates no values (spec/format-tables.md). The SQL server that plans an insert
//! assigns them sequentially. If two servers choose the same value, the later transaction conflicts
//! at commit.

use super::{DmlContext, definition};
use crate::ddl::Relation;
use crate::error::{SqlError, code};
use kanjo_types::RelationId;
use kanjo_types::row::{Value, row_key};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The last generated value for each table and column.
#[derive(Debug, Default)]
pub(crate) struct IdentityCounters(Mutex<BTreeMap<(RelationId, u16), i64>>);

impl DmlContext<'_> {
    /// Returns the next value of an identity column.
    pub(super) async fn next_identity(
        &self,
        relation: &Relation,
        column: u16,
    ) -> Result<i64, SqlError> {
        let next = self.increment_identity(relation, column).await?;
        if !self.is_taken(relation, column, next)? {
            return Ok(next);
        }
        // Another server or an explicit value has used this number, so rescan for the maximum.
        let counter_key = (relation.record.number, column);
        self.engine.numbers.0.lock().remove(&counter_key);
        self.increment_identity(relation, column).await
    }

    async fn increment_identity(&self, relation: &Relation, column: u16) -> Result<i64, SqlError> {
        let counter_key = (relation.record.number, column);
        let cached = self.engine.numbers.0.lock().get(&counter_key).copied();
        let last = match cached {
            Some(last) => last,
            None => self.max_identity(relation, column).await?,
        };
        let mut numbers = self.engine.numbers.0.lock();
        let last = numbers.get(&counter_key).copied().unwrap_or(last).max(last);
        let next = last.checked_add(1).ok_or_else(|| {
            SqlError::new("2200H", "the identity column has reached its maximum value")
        })?;
        numbers.insert(counter_key, next);
        Ok(next)
    }

    /// Returns whether a row has this value. Checked only if the column is the primary key.
    fn is_taken(&self, relation: &Relation, column: u16, number: i64) -> Result<bool, SqlError> {
        if definition(relation)?.primary != [column] {
            return Ok(false);
        }
        match row_key(relation.record.number, &[Value::Integer(number)]) {
            Some(key) => Ok(self.current_row(key)?.1.is_some()),
            None => Ok(false),
        }
    }

    /// Scans for the column's highest value. The scan is not added to the read set, since a
    /// duplicate is detected at commit anyway.
    async fn max_identity(&self, relation: &Relation, column: u16) -> Result<i64, SqlError> {
        let definition = definition(relation)?;
        let mut max_identity = 0;
        self.scan(relation, false, |(_, _, values)| {
            match definition.value(&values, column) {
                Value::Integer(number) => max_identity = max_identity.max(*number),
                Value::Null => {}
                _ => {
                    return Err(SqlError::new(
                        code::INTERNAL,
                        "an identity value is not an integer",
                    ));
                }
            }
            Ok(())
        })
        .await?;
        Ok(max_identity)
    }
}
