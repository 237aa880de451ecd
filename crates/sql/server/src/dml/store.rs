//! The rows as a changing statement sees them: with all of the transaction's writes so far.

use crate::enums::EnumColumns;
use crate::error::{Result, SqlError, SqlResultExt as _, code};
use crate::providers::{self, LiveRow, Scope};
use crate::query::StatementContext;
use crate::query::catalog::{Relation, check_privilege};
use crate::session::transaction::{Purpose, ReadSet};
use kanjo_mvcc::Content;
use kanjo_sql_types::{Datum, Environment};
use kanjo_types::record::{Record, RowKey, Table, TokenRecord};
use kanjo_types::relation::{ForeignKey, ForeignKeyTarget, LedgerTable, RIGHT_SELECT};
use kanjo_types::row::{Value, row_key};
use kanjo_types::{ActionId, BundleId, ClaimId, Hash, PendingId, RelationId, ScheduleId, TokenId};
use std::ops::Bound;
use std::str::FromStr;
use std::sync::Arc;

/// Reads and writes rows without checking privileges or recording reads.
#[derive(Clone, Copy)]
pub(crate) struct Store<'a> {
    pub context: &'a StatementContext,
    pub scope: &'a Scope,
}

impl<'a> Store<'a> {
    pub(crate) fn of(env: &'a dyn Environment) -> Result<Self> {
        let context = StatementContext::of(env)?;
        Ok(Self { context, scope: context.scope()? })
    }

    pub(crate) fn row(self, relation: RelationId, key: RowKey) -> Result<Option<LiveRow>> {
        providers::read_row(self.scope, &self.context.writes(), relation, key)
    }

    /// Returns up to `limit` rows that have the `wanted` values in `columns`.
    pub(crate) fn find(
        self,
        relation: &Relation,
        columns: &[u16],
        wanted: &[Value],
        limit: usize,
    ) -> Result<Vec<LiveRow>> {
        providers::find_rows(
            self.scope,
            &self.context.writes(),
            relation,
            columns,
            wanted,
            limit,
            self.context,
        )
    }

    /// Visits the rows that exist at the time of the call.
    pub(crate) fn scan(
        self,
        relation: &Relation,
        visit: impl FnMut(LiveRow) -> Result<()>,
    ) -> Result<()> {
        providers::all_rows(self.scope, &self.context.writes(), relation, self.context, visit)
    }

    /// Returns the key under which a table stores a row.
    pub(crate) fn key(relation: &Relation, values: &[Value]) -> Result<RowKey> {
        relation.table()?.row_key(relation.record.number, values).ok_or_else(|| {
            let message = "the primary key is too long: its encoding must not exceed 1,024 bytes";
            SqlError::new(code::LIMIT_EXCEEDED, message)
        })
    }

    /// Returns the key of a stored row, given the values that a scan has read from its key columns.
    pub(super) fn key_of<'d>(
        relation: &Relation,
        enums: &EnumColumns,
        key: impl IntoIterator<Item = &'d Datum>,
    ) -> Result<RowKey> {
        let definition = relation.table()?;
        let value = |(at, datum): (&u16, _)| enums.exact_value(datum, *at, definition.column(*at)?);
        let key = definition.key.iter().zip(key).map(value).collect::<Option<Vec<_>>>();
        key.and_then(|key| row_key(relation.record.number, &key))
            .ok_or_else(|| SqlError::internal("a stored row has no key"))
    }

    /// Stores or deletes a row. `before` is as in [`LiveRow`], or zero for a new one.
    pub(crate) fn write(
        self,
        relation: &Relation,
        key: RowKey,
        before: Hash,
        values: Option<Arc<Vec<Value>>>,
    ) -> Result<()> {
        if relation.is_temporary() {
            return self.context.session.change_temporary(|it| it.write(relation, key, values));
        }
        self.context.with_writes(|writes| writes.write(relation, key, before, values))
    }

    /// Adds to the reads that are conditions at every isolation level.
    pub(crate) fn record(self, read: impl FnOnce(&mut ReadSet)) {
        if let Some(reads) = &self.scope.reads {
            read(&mut reads.lock());
        }
    }

    /// Records a row that a search has found, or has found missing.
    pub(crate) fn record_row(self, relation: &Relation, key: RowKey) {
        let number = relation.record.number;
        self.scope.record(Purpose::Search, number, 1, |reads| reads.range(number, key, key));
    }

    pub(crate) fn may_read(self, relation: &Relation) -> bool {
        check_privilege(&relation.record, self.context.user(), RIGHT_SELECT).is_ok()
    }

    /// Returns whether a foreign key with these values is satisfied, and locks its target.
    pub(crate) fn has_target(self, key: &ForeignKey, values: &[Value]) -> Result<bool> {
        match (&key.target, values) {
            _ if values.iter().any(Value::is_null) => Ok(true),
            (ForeignKeyTarget::Rows { relation, columns }, _) => {
                let Some(target) = self.scope.catalog.get(*relation) else { return Ok(false) };
                let Some(row) = self.find(target, columns, values, 1)?.pop() else {
                    return Ok(false);
                };
                self.lock_target(target, row.key).map(|()| true)
            }
            (ForeignKeyTarget::Ledger(table), [value]) => self.ledger_has(*table, value),
            (ForeignKeyTarget::Ledger(_), _) => Ok(false),
        }
    }

    fn ledger_has(self, table: LedgerTable, value: &Value) -> Result<bool> {
        let (table, key) = match table {
            LedgerTable::Tokens => return Ok(self.token(value)?.is_some()),
            LedgerTable::Users => (Table::Users, parse_id(value).map(RowKey::user)),
            LedgerTable::Wallets => (Table::Wallets, parse_id(value).map(RowKey::wallet)),
            LedgerTable::PendingPayments => {
                (Table::PendingPayments, parse_id(value).map(|PendingId(id)| RowKey::item(id)))
            }
            LedgerTable::Bundles => {
                (Table::Bundles, parse_id(value).map(|BundleId(id)| RowKey::item(id)))
            }
            LedgerTable::Schedules => {
                (Table::Schedules, parse_id(value).map(|ScheduleId(id)| RowKey::item(id)))
            }
            LedgerTable::Actions => {
                (Table::Actions, parse_id(value).map(|ActionId(id)| RowKey::item(id)))
            }
            LedgerTable::Claims => {
                (Table::Claims, parse_id(value).map(|ClaimId(id)| RowKey::item(id)))
            }
        };
        key.map_or(Ok(false), |key| Ok(self.scope.snapshot.get(table, &key).sql()?.is_some()))
    }

    /// Looks up a token by its number or its symbol.
    pub(super) fn token(self, name: &Value) -> Result<Option<TokenRecord>> {
        let (from, to) = match name {
            Value::Integer(number) => {
                let Ok(number) = u32::try_from(*number) else { return Ok(None) };
                (RowKey::token(TokenId(number)), RowKey::token(TokenId(number)))
            }
            _ => (RowKey::MIN, RowKey::MAX),
        };
        let (rows, _) =
            self.scope.snapshot.scan(Table::Tokens, Bound::Included(from), to, usize::MAX).sql()?;
        Ok(rows.iter().find_map(|(_, version)| {
            let Content::Record(record) = &version.content else { return None };
            let Record::Token(token) = record.as_ref() else { return None };
            let is_named =
                from == to || matches!(name, Value::Text(symbol) if *symbol == token.symbol);
            is_named.then(|| TokenRecord::clone(token))
        }))
    }
}

/// Parses an id, accepting only its canonical text form.
fn parse_id<T: FromStr + ToString>(value: &Value) -> Option<T> {
    let Value::Text(text) = value else { return None };
    T::from_str(text).ok().filter(|id| id.to_string() == *text)
}

/// Returns a row's values in some columns.
pub(super) fn project(
    relation: &Relation,
    values: &[Value],
    columns: &[u16],
) -> Result<Vec<Value>> {
    Ok(relation.table()?.values(values, columns).cloned().collect())
}
