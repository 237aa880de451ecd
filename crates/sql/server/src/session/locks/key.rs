//! Lock keys and lock modes.

use kanjo_sql_engine::catalog::LockStrength;
use kanjo_types::record::RowKey;
use kanjo_types::relation::{Constraint, Definition};
use kanjo_types::row::{Value, sort_key};
use kanjo_types::{RelationId, TokenId, UserId, WalletId};
use std::hash::{BuildHasher as _, Hash, RandomState};
use std::sync::{Arc, LazyLock};

/// What is locked. The order of the variants is that in which they are listed.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    /// An advisory lock in a database. One `bigint` and two `integer`s name different locks.
    Advisory(Arc<str>, i64, Option<i64>),
    Table(RelationId),
    Row(RowKey),
    /// The fingerprint of a constraint's value in a table, whether or not a row has it.
    Value(RelationId, u64),
    /// The record of a relation, including its grants and its comment.
    Record(RelationId),
    /// The fingerprint of a relation's name.
    Name(u64),
    /// A wallet, or its balance in a token, among the sessions of one user. Anyone who reads a
    /// wallet can lock it, which must not delay the payments of others.
    Wallet(UserId, WalletId, Option<TokenId>),
}

/// PostgreSQL's table lock modes (section 13.3.1), weakest first, and two more. Other keys use some
/// of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mode {
    /// That of a query, which only waits for it and never holds it.
    Read,
    AccessShare,
    RowShare,
    RowExclusive,
    ShareUpdateExclusive,
    Share,
    ShareRowExclusive,
    Exclusive,
    /// That of DDL. Queries pass it, because their snapshots have the old definition.
    Definition,
    AccessExclusive,
}

/// A key in a mode.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lock {
    pub key: Key,
    pub mode: Mode,
}

/// Hashes with a secret key, so that nobody can choose values that collide. A collision only makes
/// a transaction wait or fail.
fn fingerprint(value: impl Hash) -> u64 {
    static STATE: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    STATE.hash_one(value)
}

impl Key {
    pub(crate) fn with(self, mode: Mode) -> Lock {
        Lock { key: self, mode }
    }

    pub(crate) fn name(schema: &str, name: &str) -> Self {
        Self::Name(fingerprint((schema, name)))
    }

    /// Returns the key of a value of a constraint, which is encoded as by [`sort_key`].
    pub(crate) fn value(table: RelationId, constraint: &Constraint, value: &[u8]) -> Self {
        Self::Value(table, fingerprint((&constraint.name, value)))
    }

    /// Returns the keys of a row's values in the unique constraints. A value that cannot be
    /// computed has none, because the row is refused anyway.
    pub(crate) fn unique_values(
        table: RelationId,
        definition: &Definition,
        row: &[Value],
    ) -> Vec<Self> {
        let keys = definition.unique_keys().filter_map(|(constraint, key)| {
            let value = kanjo_expression::unique_key(definition, key, row).ok()??;
            Some(Self::value(table, constraint, &value))
        });
        keys.collect()
    }

    /// Returns the keys of a row's values in the foreign keys.
    pub(crate) fn references(
        table: RelationId,
        definition: &Definition,
        row: &[Value],
    ) -> Vec<Self> {
        let keys = definition.foreign_keys().map(|(constraint, key)| {
            Self::value(table, constraint, &sort_key(definition.values(row, &key.columns)))
        });
        keys.collect()
    }
}

/// Returns whether a new version of a row keeps all values that a foreign key could reference.
pub(crate) fn keeps_keys(definition: &Definition, old: &[Value], new: &[Value]) -> bool {
    let unique = definition.unique_keys().filter(|(_, key)| key.is_plain());
    let mut keys = unique.map(|(_, key)| &key.columns).chain([&definition.key]);
    keys.all(|columns| definition.values(old, columns).eq(definition.values(new, columns)))
}

impl From<LockStrength> for Mode {
    fn from(strength: LockStrength) -> Self {
        match strength {
            LockStrength::KeyShare => Self::AccessShare,
            LockStrength::Share => Self::Share,
            LockStrength::NoKeyUpdate => Self::Exclusive,
            LockStrength::Update => Self::AccessExclusive,
        }
    }
}

impl Mode {
    /// Returns the weakest mode that conflicts with this one.
    pub(super) fn weakest_conflict(self) -> Self {
        match self {
            Self::Read => Self::AccessExclusive,
            Self::AccessShare => Self::Definition,
            Self::RowShare => Self::Exclusive,
            Self::RowExclusive => Self::Share,
            Self::ShareUpdateExclusive => Self::ShareUpdateExclusive,
            Self::Share | Self::ShareRowExclusive => Self::RowExclusive,
            Self::Exclusive => Self::RowShare,
            Self::Definition => Self::AccessShare,
            Self::AccessExclusive => Self::Read,
        }
    }

    pub(super) fn conflicts_with(self, other: Self) -> bool {
        other >= self.weakest_conflict() && (self, other) != (Self::Share, Self::Share)
    }

    /// Returns whether it promises its holder that the locked rows do not change.
    pub(crate) fn excludes_writers(self) -> bool {
        self >= Self::Share && self != Self::Definition
    }

    /// Returns PostgreSQL's name.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Read | Self::AccessShare => "AccessShareLock",
            Self::RowShare => "RowShareLock",
            Self::RowExclusive => "RowExclusiveLock",
            Self::ShareUpdateExclusive => "ShareUpdateExclusiveLock",
            Self::Share => "ShareLock",
            Self::ShareRowExclusive => "ShareRowExclusiveLock",
            Self::Exclusive => "ExclusiveLock",
            Self::Definition | Self::AccessExclusive => "AccessExclusiveLock",
        }
    }
}
