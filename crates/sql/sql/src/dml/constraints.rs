//! End-of-statement checks of unique constraints and foreign keys.
//!
//! Checking here reports a violation at the statement that causes it rather than at COMMIT, and
//! still lets one statement swap values between rows. The ledger repeats the checks.

use super::row::format_values;
use super::{DmlContext, definition};
use crate::ddl::Relation;
use crate::error::SqlError;
use crate::query::catalog::check_privilege;
use kanjo_mvcc::Content;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{Constraint, ForeignKeyTarget, LedgerTable, RIGHT_SELECT};
use kanjo_types::row::Value;
use kanjo_types::{ActionId, BundleId, ClaimId, PendingId, ScheduleId, TokenId, UserId, WalletId};
use std::ops::Bound;
use std::str::FromStr;
use std::sync::Arc;

/// A row written by the statement: its table and its previous values.
pub(super) type WrittenRow = (Arc<Relation>, Option<Arc<Vec<Value>>>);

/// Chunk size for scanning tokens by symbol.
const TOKEN_SCAN_CHUNK: usize = 1_024;

impl DmlContext<'_> {
    /// Checks the unique constraints and foreign keys that the statement's writes affect.
    pub(super) async fn check_statement(&mut self) -> Result<(), SqlError> {
        let written = std::mem::take(&mut self.written);
        for (key, (relation, old)) in &written {
            let new = self.current_row(*key)?.1;
            if let Some(new) = &new {
                self.check_constraints(relation, *key, old.as_deref(), new).await?;
            }
        }
        for (relation, old) in written.values() {
            if let Some(old) = old {
                self.check_referencing(relation, old).await?;
            }
        }
        Ok(())
    }

    async fn check_constraints(
        &self,
        relation: &Relation,
        key: RowKey,
        old: Option<&Vec<Value>>,
        new: &[Value],
    ) -> Result<(), SqlError> {
        let of = definition(relation)?;
        let is_same = |columns: &[u16]| {
            old.is_some_and(|old| of.values(old, columns).eq(of.values(new, columns)))
        };
        for constraint in &of.constraints {
            match constraint {
                Constraint::Unique { name, columns, nulls_distinct } if !is_same(columns) => {
                    let wanted: Vec<&Value> = of.values(new, columns).collect();
                    if *nulls_distinct && wanted.iter().any(|value| value.is_null()) {
                        continue;
                    }
                    let found = self.find_rows(relation, columns, &wanted, 2).await?;
                    if let Some((other, _, _)) = found.iter().find(|(other, _, _)| *other != key) {
                        self.record_read(relation, *other);
                        let detail =
                            self.key_detail(relation, columns, old.map(Vec::as_slice), new)?;
                        return Err(unique_violation(relation, name, &detail));
                    }
                }
                Constraint::Foreign { name, columns, target, .. } if !is_same(columns) => {
                    let wanted: Vec<&Value> = of.values(new, columns).collect();
                    if wanted.iter().any(|value| value.is_null())
                        || self.target_exists(target, &wanted).await?
                    {
                        continue;
                    }
                    let detail = self.key_detail(relation, columns, old.map(Vec::as_slice), new)?;
                    return Err(self.foreign_key_violation(relation, name, target, &detail));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Formats a key for an error. The values of a row that existed before the statement, as `old`
    /// says, are shown only with SELECT: a cascade can reach tables that the author may not read.
    fn key_detail(
        &self,
        relation: &Relation,
        columns: &[u16],
        old: Option<&[Value]>,
        values: &[Value],
    ) -> Result<String, SqlError> {
        let may_read = check_privilege(&relation.record, Some(self.author.user), RIGHT_SELECT);
        Ok(match old.is_none() || may_read.is_ok() {
            true => format_values(definition(relation)?, columns, values),
            false => "(not shown)".to_owned(),
        })
    }

    /// Adds a row to the read set, since the client may act on the outcome even after an error.
    pub(super) fn record_read(&self, relation: &Relation, key: RowKey) {
        if let Some(reads) = &self.scope.reads {
            reads.lock().range(relation.record.number, key, key);
        }
    }

    async fn target_exists(
        &self,
        target: &ForeignKeyTarget,
        values: &[&Value],
    ) -> Result<bool, SqlError> {
        match target {
            ForeignKeyTarget::Rows { relation, columns } => {
                let Some(target) = self.scope.catalog.get(*relation) else { return Ok(false) };
                Ok(!self.find_rows(target, columns, values, 1).await?.is_empty())
            }
            ForeignKeyTarget::Ledger(table) => match values {
                [value] => self.ledger_has(*table, value),
                _ => Ok(false),
            },
        }
    }

    fn foreign_key_violation(
        &self,
        relation: &Relation,
        name: &str,
        target: &ForeignKeyTarget,
        detail: &str,
    ) -> SqlError {
        let table = &relation.record.name;
        let message = format!(
            "insert or update on table \"{table}\" violates foreign key constraint \"{name}\""
        );
        let target = match target {
            ForeignKeyTarget::Rows { relation, .. } => {
                let found = self.scope.catalog.get(*relation);
                found.map_or_else(String::new, |found| found.record.name.clone())
            }
            ForeignKeyTarget::Ledger(table) => format!("{table:?}").to_lowercase(),
        };
        SqlError::new("23503", message)
            .detail(format!("Key {detail} is not present in table \"{target}\"."))
            .subject(relation, Some(name), None)
    }

    /// Returns whether a built-in ledger table has the row that a foreign key value references.
    fn ledger_has(&self, table: LedgerTable, value: &Value) -> Result<bool, SqlError> {
        let (table, key) = match table {
            LedgerTable::Users => (Table::Users, parse_id::<UserId>(value).map(RowKey::user)),
            LedgerTable::Wallets => {
                (Table::Wallets, parse_id::<WalletId>(value).map(RowKey::wallet))
            }
            LedgerTable::Tokens => match value {
                Value::Integer(number) => {
                    (Table::Tokens, u32::try_from(*number).ok().map(TokenId).map(RowKey::token))
                }
                Value::Text(symbol) => return self.has_symbol(symbol),
                _ => return Ok(false),
            },
            LedgerTable::PendingPayments => {
                (Table::PendingPayments, item(parse_id::<PendingId>(value), |id| id.0))
            }
            LedgerTable::Bundles => (Table::Bundles, item(parse_id::<BundleId>(value), |id| id.0)),
            LedgerTable::Schedules => {
                (Table::Schedules, item(parse_id::<ScheduleId>(value), |id| id.0))
            }
            LedgerTable::Actions => (Table::Actions, item(parse_id::<ActionId>(value), |id| id.0)),
            LedgerTable::Claims => (Table::Claims, item(parse_id::<ClaimId>(value), |id| id.0)),
        };
        let Some(key) = key else { return Ok(false) };
        Ok(self.scope.snapshot.get(table, &key)?.is_some())
    }

    fn has_symbol(&self, symbol: &str) -> Result<bool, SqlError> {
        let mut next = Some(Bound::Unbounded);
        while let Some(from) = next {
            let (rows, resume_from) =
                self.scope.snapshot.scan(Table::Tokens, from, RowKey::MAX, TOKEN_SCAN_CHUNK)?;
            next = resume_from;
            let has_match = |content: &Content| match content {
                Content::Record(record) => match record.as_ref() {
                    Record::Token(token) => token.symbol == symbol,
                    _ => false,
                },
                _ => false,
            };
            if rows.iter().any(|(_, version)| has_match(&version.content)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Checks that deleting or updating a row leaves no dangling reference to its old values.
    async fn check_referencing(
        &self,
        relation: &Arc<Relation>,
        old: &[Value],
    ) -> Result<(), SqlError> {
        let of = definition(relation)?;
        for key in self.foreign_keys_to(relation) {
            let wanted: Vec<&Value> = of.values(old, &key.to).collect();
            if wanted.iter().any(|value| value.is_null())
                || !self.find_rows(relation, &key.to, &wanted, 1).await?.is_empty()
            {
                continue;
            }
            let found = self.find_rows(&key.relation, &key.columns, &wanted, 1).await?;
            if let Some((other, _, _)) = found.first() {
                self.record_read(&key.relation, *other);
                let (table, by) = (&relation.record.name, &key.relation.record.name);
                let message = format!(
                    "update or delete on table \"{table}\" violates foreign key constraint \"{}\" \
                     on table \"{by}\"",
                    key.name
                );
                let detail = self.key_detail(relation, &key.to, Some(old), old)?;
                return Err(SqlError::new("23503", message)
                    .detail(format!("Key {detail} is still referenced from table \"{by}\"."))
                    .subject(&key.relation, Some(&key.name), None));
            }
        }
        Ok(())
    }
}

/// Builds a unique violation error.
pub(super) fn unique_violation(relation: &Relation, constraint: &str, detail: &str) -> SqlError {
    let message = format!("duplicate key value violates unique constraint \"{constraint}\"");
    SqlError::new("23505", message).detail(format!("Key {detail} already exists.")).subject(
        relation,
        Some(constraint),
        None,
    )
}

/// Parses an id, accepting only its canonical text form.
fn parse_id<T: FromStr + ToString>(value: &Value) -> Option<T> {
    let Value::Text(text) = value else { return None };
    T::from_str(text).ok().filter(|id| id.to_string() == *text)
}

fn item<T>(id: Option<T>, bytes: impl Fn(T) -> [u8; 16]) -> Option<RowKey> {
    id.map(|id| RowKey::item(bytes(id)))
}
