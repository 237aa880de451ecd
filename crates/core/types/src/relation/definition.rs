//! The definition of a table.
//!
//! A definition refers to columns by their zero-based position, which never changes: columns are
//! appended, and a dropped one is only marked.

use super::{
    CheckResult, Column, ColumnType, Constraint, ForeignKey, ForeignKeyTarget, Index, LedgerTable,
    Rule, UniqueKey, UniqueKind, check_relation_name, ensure,
};
use crate::expression::Expression;
use crate::id::RelationId;
use crate::outcome::ResultCode;
use crate::row::{Value, row_key};
use crate::row_key::RowKey;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Maximum number of columns in a table, including hidden and dropped ones.
pub const COLUMNS_MAX: usize = 1_600;
/// Maximum number of parts in a key or an index.
pub const KEY_COLUMNS_MAX: usize = 32;
/// Maximum number of constraints, and of indexes, per table.
pub const CONSTRAINTS_MAX: usize = 64;

// Columns are numbered in 16 bits.
const _: () = assert!(COLUMNS_MAX <= u16::MAX as usize && KEY_COLUMNS_MAX <= COLUMNS_MAX);

/// The schema of a table.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct Definition {
    /// Columns, 1 … [`COLUMNS_MAX`].
    pub columns: Vec<Column>,
    /// The columns from which [`row_key`] derives a row's key: those of the primary key, or a
    /// [row id](Column::row_id).
    pub key: Vec<u16>,
    /// Constraints, at most [`CONSTRAINTS_MAX`].
    #[serde(default)]
    pub constraints: Vec<Constraint>,
    /// Indexes, at most [`CONSTRAINTS_MAX`].
    #[serde(default)]
    pub indexes: Vec<Index>,
}

impl Definition {
    /// Returns a column, unless it is dropped.
    #[must_use]
    pub fn column(&self, column: u16) -> Option<&Column> {
        self.columns.get(usize::from(column)).filter(|column| !column.is_dropped())
    }

    /// Iterates over the visible columns and their positions.
    pub fn visible(&self) -> impl Iterator<Item = (u16, &Column)> {
        (0u16..).zip(&self.columns).filter(|(_, column)| column.is_visible())
    }

    /// Returns a row's value in a column. Rows written before the column was added get its `added`
    /// value.
    #[must_use]
    pub fn value<'a>(&'a self, values: &'a [Value], column: u16) -> &'a Value {
        let added = || self.columns.get(usize::from(column)).and_then(|of| of.added.as_ref());
        values.get(usize::from(column)).or_else(added).unwrap_or(&Value::Null)
    }

    /// Iterates over a row's values in the given columns.
    pub fn values<'a>(
        &'a self,
        values: &'a [Value],
        columns: &'a [u16],
    ) -> impl Iterator<Item = &'a Value> + Clone {
        columns.iter().map(|column| self.value(values, *column))
    }

    /// Returns the [`row_key`] of a row of this table.
    #[must_use]
    pub fn row_key(&self, relation: RelationId, values: &[Value]) -> Option<RowKey> {
        row_key(relation, self.values(values, &self.key))
    }

    /// Returns the constraint with this name.
    #[must_use]
    pub fn constraint(&self, name: &str) -> Option<&Constraint> {
        self.constraints.iter().find(|constraint| constraint.name == name)
    }

    /// Iterates over the unique keys, including the primary key.
    pub fn unique_keys(&self) -> impl Iterator<Item = (&Constraint, &UniqueKey)> {
        self.constraints.iter().filter_map(|constraint| match &constraint.rule {
            Rule::Unique(key) => Some((constraint, key)),
            _ => None,
        })
    }

    /// Iterates over the foreign keys.
    pub fn foreign_keys(&self) -> impl Iterator<Item = (&Constraint, &ForeignKey)> {
        self.constraints.iter().filter_map(|constraint| match &constraint.rule {
            Rule::Foreign(key) => Some((constraint, key)),
            _ => None,
        })
    }

    /// Returns the primary key.
    #[must_use]
    pub fn primary_key(&self) -> Option<(&Constraint, &UniqueKey)> {
        self.unique_keys().find(|(_, key)| key.kind == UniqueKind::Primary)
    }

    /// Returns the first plain unique key over exactly these columns, in this order.
    #[must_use]
    pub fn unique_over(&self, columns: &[u16]) -> Option<(&Constraint, &UniqueKey)> {
        self.unique_keys().find(|(_, key)| key.is_plain() && key.columns == columns)
    }

    /// Returns whether rows that satisfy `old` are certain to satisfy this definition, which
    /// replaces it.
    #[must_use]
    pub fn admits_rows_of(&self, old: &Self) -> bool {
        let admits = |(position, column): (usize, &Column)| match old.columns.get(position) {
            _ if column.is_dropped() => true,
            Some(old) => {
                let is_included = column.is_array == old.is_array && column.kind.includes(old.kind);
                is_included && (old.not_null || !column.not_null)
            }
            None => column.check_value(column.added.as_ref().unwrap_or(&Value::Null)).is_ok(),
        };
        let is_implied = |new: &Constraint| {
            old.constraints.iter().any(|old| match (&new.rule, &old.rule) {
                (Rule::Check { expression: a, .. }, Rule::Check { expression: b, .. }) => a == b,
                (Rule::Foreign(a), Rule::Foreign(b)) => a.is_equivalent(b),
                (Rule::Unique(a), Rule::Unique(b)) => UniqueKey { kind: b.kind, ..a.clone() } == *b,
                _ => false,
            })
        };
        self.key == old.key
            && self.columns.iter().enumerate().all(admits)
            && self.constraints.iter().all(is_implied)
    }

    pub(super) fn check(&self) -> CheckResult {
        let most = self.constraints.len().max(self.indexes.len());
        if self.columns.len() > COLUMNS_MAX || most > CONSTRAINTS_MAX {
            return Err(ResultCode::LimitExceeded);
        }
        self.columns.iter().try_for_each(Column::check)?;
        check_names(self.visible().map(|(_, column)| &column.name))?;
        check_names(self.constraints.iter().map(|constraint| &constraint.name))?;
        check_names(self.indexes.iter().map(|index| &index.name))?;
        self.check_key(&self.key, 0)?;
        ensure(self.unique_keys().filter(|(_, key)| key.kind == UniqueKind::Primary).count() <= 1)?;
        self.indexes.iter().try_for_each(|index| self.check_index(index))?;
        self.constraints.iter().try_for_each(|constraint| self.check_rule(&constraint.rule))
    }

    /// Validates the columns of a key that has `computed` further parts.
    fn check_key(&self, columns: &[u16], computed: usize) -> CheckResult {
        let is_keyable = |at: &u16| self.column(*at).is_some_and(|column| column.kind.is_keyable());
        ensure((1..=KEY_COLUMNS_MAX).contains(&(columns.len() + computed)))?;
        let distinct: BTreeSet<&u16> = columns.iter().collect();
        ensure(distinct.len() == columns.len() && columns.iter().all(is_keyable))
    }

    fn check_index(&self, index: &Index) -> CheckResult {
        let mut columns =
            index.keys.iter().filter_map(|key| key.column.as_ref()).chain(&index.included);
        ensure((1..=KEY_COLUMNS_MAX).contains(&index.keys.len()))?;
        ensure(index.keys.iter().all(|key| key.column.is_some() != key.expression.is_some()))?;
        ensure(columns.all(|column| self.column(*column).is_some()))
    }

    fn check_rule(&self, rule: &Rule) -> CheckResult {
        let check = |expression: &Expression| {
            ensure(
                expression.is_well_formed()
                    && expression.columns().all(|at| self.column(at).is_some()),
            )
        };
        match rule {
            Rule::Unique(key) => {
                self.check_key(&key.columns, key.computed.len())?;
                let is_required = |at: &u16| {
                    self.key.contains(at) || self.column(*at).is_some_and(|column| column.not_null)
                };
                let can_be_primary = key.is_plain() && key.columns.iter().all(is_required);
                ensure(key.kind != UniqueKind::Primary || can_be_primary)?;
                key.computed.iter().chain(&key.filter).try_for_each(check)
            }
            Rule::Check { expression, .. } => check(expression),
            Rule::Foreign(ForeignKey { columns, target, .. }) => {
                self.check_key(columns, 0)?;
                match (target, &columns[..]) {
                    (ForeignKeyTarget::Rows { columns: to, .. }, _) => {
                        ensure(to.len() == columns.len())
                    }
                    (ForeignKeyTarget::Ledger(table), [at]) => {
                        let column = self.column(*at).filter(|column| !column.is_array);
                        ensure(column.is_some_and(|column| identifies(column.kind, *table)))
                    }
                    (ForeignKeyTarget::Ledger(_), _) => ensure(false),
                }
            }
        }
    }
}

/// Returns whether values of this type can identify rows of a built-in table.
fn identifies(kind: ColumnType, table: LedgerTable) -> bool {
    kind.is_text() || (kind.is_integer() && table == LedgerTable::Tokens)
}

fn check_names<'a>(mut names: impl Iterator<Item = &'a String>) -> CheckResult {
    let mut seen = BTreeSet::new();
    names.try_for_each(|name| check_relation_name(name).and(ensure(seen.insert(name))))
}
