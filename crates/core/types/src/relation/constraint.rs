//! Constraints, which the ledger enforces, and index declarations, which it only stores.

use crate::expression::Expression;
use crate::id::RelationId;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// A table constraint other than column types and `NOT NULL`.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Constraint {
    /// The name, unique among the table's constraints.
    pub name: String,
    /// What must hold.
    pub rule: Rule,
    /// When planners check it. The ledger checks keys at the end of each transaction.
    #[serde(default)]
    pub deferral: Deferral,
    /// The comment.
    #[serde(default)]
    pub comment: Option<String>,
}

impl Constraint {
    /// Returns a constraint that is not deferrable.
    #[must_use]
    pub fn new(name: impl Into<String>, rule: Rule) -> Self {
        Self { name: name.into(), rule, deferral: Deferral::NotDeferrable, comment: None }
    }
}

/// The condition of a [`Constraint`].
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Rule {
    /// No two live rows have the same key.
    Unique(UniqueKey),
    /// The expression is true or null for every live row.
    Check {
        /// A boolean expression.
        expression: Expression,
        /// The same as SQL text, for display.
        #[serde(default)]
        sql: String,
    },
    /// The target of every live row exists, unless one of the columns is null.
    Foreign(ForeignKey),
}

/// When an SQL planner checks a constraint.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Deferral {
    /// In each statement.
    #[default]
    NotDeferrable,
    /// `DEFERRABLE INITIALLY IMMEDIATE`.
    Immediate,
    /// `DEFERRABLE INITIALLY DEFERRED`.
    Deferred,
}

/// How a unique key was declared.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum UniqueKind {
    /// As a `UNIQUE` constraint.
    #[default]
    Constraint,
    /// As the primary key, of which a table has at most one. It need not be the row key.
    Primary,
    /// As a unique index, which the [`Index`] of the same name describes.
    Index,
}

/// A key that no two live rows share.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct UniqueKey {
    /// The columns of the key.
    pub columns: Vec<u16>,
    /// How it was declared.
    #[serde(default)]
    pub kind: UniqueKind,
    /// `NULLS NOT DISTINCT`. Otherwise a key that contains a null differs from all others.
    #[serde(default)]
    pub nulls_equal: bool,
    /// Further parts of the key, which are computed from the row.
    #[serde(default)]
    pub computed: Vec<Expression>,
    /// If present, only rows for which it is true have a key.
    #[serde(default)]
    pub filter: Option<Expression>,
}

impl UniqueKey {
    /// Returns the key that consists of these columns.
    #[must_use]
    pub fn new(kind: UniqueKind, columns: Vec<u16>) -> Self {
        Self { columns, kind, ..Self::default() }
    }

    /// Returns whether the key consists only of columns and applies to all rows.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.computed.is_empty() && self.filter.is_none()
    }
}

/// A foreign key.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ForeignKey {
    /// The referencing columns.
    pub columns: Vec<u16>,
    /// The referenced table and columns.
    pub target: ForeignKeyTarget,
    /// What the planner does when the target is deleted.
    #[serde(default)]
    pub on_delete: ReferentialAction,
    /// What the planner does when the target's key changes.
    #[serde(default)]
    pub on_update: ReferentialAction,
}

impl ForeignKey {
    /// Returns the referenced table and columns, unless the target is a built-in table.
    #[must_use]
    pub fn rows(&self) -> Option<(RelationId, &[u16])> {
        match &self.target {
            ForeignKeyTarget::Rows { relation, columns } => Some((*relation, columns)),
            ForeignKeyTarget::Ledger(_) => None,
        }
    }

    /// Returns whether both have the same columns and target, and so admit the same rows.
    #[must_use]
    pub fn is_equivalent(&self, other: &Self) -> bool {
        self.columns == other.columns && self.target == other.target
    }
}

/// A built-in ledger table that rows can reference by id. Referenced rows are kept, so such a
/// reference cannot dangle.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum LedgerTable {
    /// Users: text `kju1…`.
    Users,
    /// Wallets: text `kjw1…`.
    Wallets,
    /// Tokens: the number in an integer column, the symbol in a text column.
    Tokens,
    /// Holds: text `kjp1…`.
    PendingPayments,
    /// Bundles: text `kjb1…`.
    Bundles,
    /// Scheduled payments: text `kjs1…`.
    Schedules,
    /// Administrative actions: text `kja1…`.
    Actions,
    /// Claims: text `kjc1…`.
    Claims,
}

/// The target of a foreign key.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ForeignKeyTarget {
    /// Rows of a user-defined table.
    Rows {
        /// The referenced table. In an operation, 0 means the table itself.
        relation: RelationId,
        /// The columns of its row key or of a plain unique key, in that key's order.
        columns: Vec<u16>,
    },
    /// Rows of a built-in ledger table.
    Ledger(LedgerTable),
}

/// A referential action, which the SQL planner performs. The ledger sees only the resulting row
/// changes and rejects any that leave a dangling reference.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum ReferentialAction {
    /// Fails when the constraint is checked.
    #[default]
    NoAction,
    /// Fails at once.
    Restrict,
    /// Deletes or updates the referencing rows too.
    Cascade,
    /// Sets the referencing columns to null.
    SetNull,
    /// Sets the referencing columns to their defaults.
    SetDefault,
}

/// An index declaration for SQL planners. It enforces nothing, and the ledger stores no data for
/// it.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct Index {
    /// The name, unique among the table's indexes.
    pub name: String,
    /// The parts of the key.
    pub keys: Vec<IndexKey>,
    /// The columns of `INCLUDE`.
    #[serde(default)]
    pub included: Vec<u16>,
    /// The access method, if it is not `btree`.
    #[serde(default)]
    pub method: Option<String>,
    /// The condition of a partial index, as SQL text.
    #[serde(default)]
    pub predicate: Option<String>,
    /// The comment.
    #[serde(default)]
    pub comment: Option<String>,
}

impl Index {
    /// Returns the columns of the key up to its first expression.
    #[must_use]
    pub fn leading_columns(&self) -> Vec<u16> {
        self.keys.iter().map_while(|key| key.column).collect()
    }

    /// Returns whether the index has every row under its columns: no predicate, no expression.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.predicate.is_none() && self.keys.iter().all(|key| key.column.is_some())
    }
}

/// A part of an index key: a column or an expression.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(default, deny_unknown_fields)]
pub struct IndexKey {
    /// The column, unless this is an expression.
    pub column: Option<u16>,
    /// The expression as SQL text, unless this is a column.
    pub expression: Option<String>,
    /// `DESC`.
    pub descending: bool,
    /// Whether nulls sort first.
    pub nulls_first: bool,
    /// The operator class, if it is not the default one.
    pub operator_class: Option<String>,
}
