//! The bookkeeping for changes to user-defined tables, and the order in which their rows commit.
//!
//! A row holds the hashes of the rows that it references, so those are committed first. In a cycle,
//! the row committed first links to the other's version from before the transaction, or to zero.

use crate::state::relation_index::References;
use crate::transaction::Transaction;
use crate::transaction::write_set::WriteKey;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::row::relation_bounds;
use kanjo_types::{RelationId, TokenId, TransactionId, UserId, WalletId};
use std::collections::{BTreeMap, BTreeSet};

/// The location of a failure in a user-defined table. The receipt holds only the result code and
/// the operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The table.
    pub relation: RelationId,
    /// The zero-based index of the failed change within the operation, if applicable.
    pub change: Option<u32>,
    /// The column that was violated, if applicable.
    pub column: Option<String>,
    /// The constraint that was violated, if applicable.
    pub constraint: Option<String>,
}

/// The operation and the change that wrote a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Origin {
    pub operation: u32,
    pub change: u32,
}

/// The bookkeeping for a transaction's changes to user-defined tables. The records themselves are
/// in the write set.
#[derive(Debug, Clone, Default)]
pub(crate) struct RelationWrites {
    /// The relations whose name or definition may have changed, each with the last operation that
    /// changed it.
    pub relations: BTreeMap<RelationId, u32>,
    /// The foreign keys that those have had in this transaction.
    pub references: References,
    /// The number of relations created.
    pub created: u32,
    /// The rows written, each with the last change that wrote it.
    pub rows: BTreeMap<RowKey, Origin>,
    /// The tables that were redefined after rows had been written to them.
    pub rescanned: BTreeSet<RelationId>,
    /// Whether the written rows are carried, so that their targets may still be to come.
    pub may_dangle: bool,
    /// The open lease of which this transaction is a step.
    pub lease: Option<TransactionId>,
    /// The relations that this transaction has published.
    pub published: BTreeSet<RelationId>,
    /// The foreign key targets of the written rows. Set at the end of the transaction.
    pub links: BTreeMap<RowKey, Vec<LinkTarget>>,
    /// The location of the failure, if the transaction failed.
    pub violation: Option<Violation>,
}

impl RelationWrites {
    pub(crate) fn is_untouched(&self) -> bool {
        self.relations.is_empty() && self.rows.is_empty()
    }

    /// Returns `true` if there is any state to clear.
    pub(crate) fn is_used(&self) -> bool {
        !self.is_untouched()
            || self.violation.is_some()
            || self.lease.is_some()
            || self.created > 0
            || self.may_dangle
    }

    /// Returns the keys of a table's written rows.
    pub(crate) fn rows_of(&self, relation: RelationId) -> impl Iterator<Item = RowKey> + '_ {
        let (first, last) = relation_bounds(relation);
        self.rows.range(first..=last).map(|(key, _)| *key)
    }
}

/// The target of a row's foreign key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkTarget {
    /// No target, because one of the key's columns is null.
    Null,
    /// A user.
    User(UserId),
    /// A wallet.
    Wallet(WalletId),
    /// A token.
    Token(TokenId),
    /// A row of an auxiliary table.
    Auxiliary(Table, RowKey),
}

impl Transaction<'_> {
    /// Moves the written rows to the end of the commit order, referenced rows first.
    pub(crate) fn order_rows(&mut self) {
        let is_row = |entry: &WriteKey| matches!(entry, WriteKey::Auxiliary(Table::Rows, _));
        let order = std::mem::take(&mut self.writes.order);
        let (rows, others): (Vec<_>, Vec<_>) = order.into_iter().partition(is_row);
        let rows = rows.into_iter().filter_map(|entry| match entry {
            WriteKey::Auxiliary(_, key) => Some(key),
            _ => None,
        });
        let writes = &self.writes.relations;
        let sorted = sorted(rows, &writes.rows, &writes.links).into_iter();
        let sorted = sorted.map(|key| WriteKey::Auxiliary(Table::Rows, key));
        self.writes.order = others.into_iter().chain(sorted).collect();
    }
}

/// Sorts `rows` topologically, so that each follows the rows it links to, and otherwise keeps their
/// order.
fn sorted(
    rows: impl Iterator<Item = RowKey>,
    written: &BTreeMap<RowKey, Origin>,
    links: &BTreeMap<RowKey, Vec<LinkTarget>>,
) -> Vec<RowKey> {
    let targets = |row: &RowKey| -> Vec<RowKey> {
        let links = links.get(row).into_iter().flatten();
        let targets = links.filter_map(|link| match link {
            LinkTarget::Auxiliary(Table::Rows, key) if written.contains_key(key) => Some(*key),
            _ => None,
        });
        // Reversed, because the targets are popped from the end below.
        let mut targets: Vec<RowKey> = targets.collect();
        targets.reverse();
        targets
    };
    let mut seen = BTreeSet::new();
    let mut sorted = Vec::with_capacity(written.len());
    for row in rows {
        if !seen.insert(row) {
            continue;
        }
        // Depth-first search stack: each row with its unvisited targets.
        let mut path = vec![(row, targets(&row))];
        while let Some((row, open)) = path.last_mut() {
            match open.pop() {
                Some(target) if seen.insert(target) => path.push((target, targets(&target))),
                Some(_) => {}
                None => {
                    sorted.push(*row);
                    path.pop();
                }
            }
        }
    }
    sorted
}
