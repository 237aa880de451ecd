//! The indexes of the log tables, and what a scan asks of them.
//!
//! The SQL server holds none of them. Heights address blocks, and the node finds times, transaction
//! ids and [terms](Term).

use super::keys;
use super::values::index;
use kanjo_api::feed::Term;
use kanjo_sql_engine::catalog::{Column, Index, IndexScan, TableSchema};
use kanjo_sql_types::Datum;
use kanjo_types::{PaymentId, TransactionId, WalletId};
use std::collections::BTreeSet;

/// What an indexed column holds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Key {
    Height,
    Time,
    Transaction,
    Payment,
    Payer,
    Payee,
    /// The wallet of a journal line, which is a payer or a payee.
    Wallet,
    Author,
    Reference,
    ExternalId,
    Order,
}

impl Key {
    fn of_column(table: &TableSchema, column: usize) -> Option<Self> {
        Some(match (table.name.as_str(), table.columns.get(column)?.name.as_str()) {
            (_, "height") => Self::Height,
            (_, "time") => Self::Time,
            ("transactions", "id") | (_, "transaction_id") => Self::Transaction,
            ("payment_statuses" | "movements", "id") | (_, "payment_id") => Self::Payment,
            ("zone_orders", "id") => Self::Order,
            (_, "from_wallet") => Self::Payer,
            (_, "to_wallet") => Self::Payee,
            (_, "wallet") => Self::Wallet,
            (_, "author") => Self::Author,
            (_, "reference") => Self::Reference,
            (_, "external_id") => Self::ExternalId,
            _ => return None,
        })
    }

    /// Returns the key of the index that a scan uses.
    pub(super) fn of(table: &TableSchema, scan: &IndexScan) -> Option<Self> {
        Self::of_column(table, *table.indexes.get(scan.index)?.columns.first()?)
    }
}

/// Makes a table a log whose rows are stored in the `order` of those of these columns that it has,
/// and gives it an index on every column that the node can search.
pub(super) fn as_log(mut table: TableSchema, order: &[&str]) -> TableSchema {
    let describe = |(at, column): (usize, &Column)| {
        let key = Key::of_column(&table, at)?;
        let index = Index {
            has_ranges: matches!(key, Key::Height | Key::Time),
            is_ordered: !matches!(key, Key::Transaction | Key::Payment),
            ..index(&table, &format!("{}_idx", column.name), &[&column.name])
        };
        Some((key, index))
    };
    let mut indexes: Vec<_> = table.columns.iter().enumerate().filter_map(describe).collect();
    indexes.sort_by_key(|(key, _)| *key != Key::Height);
    table.indexes = indexes.into_iter().map(|(_, index)| index).collect();
    table.log_order = index(&table, "", order).columns;
    table
}

/// Returns the values that a scan looks for in an index that needs a whole key.
pub(super) fn values(scan: &IndexScan) -> impl Iterator<Item = &Datum> {
    scan.ranges.iter().filter_map(|range| range.prefix.first())
}

/// Returns the transactions that a condition allows, if it is one on their ids or their payments'.
pub(super) fn transactions(
    table: &TableSchema,
    condition: &[IndexScan],
) -> Option<BTreeSet<TransactionId>> {
    let [scan] = condition else { return None };
    match Key::of(table, scan)? {
        Key::Transaction => Some(values(scan).filter_map(keys::id).collect()),
        Key::Payment => {
            Some(values(scan).filter_map(keys::id).map(|id: PaymentId| id.transaction).collect())
        }
        _ => None,
    }
}

/// A condition on terms: a transaction that has a needed row has one of them.
#[derive(Default)]
pub(super) struct TermCondition {
    /// The digests of the terms.
    pub terms: BTreeSet<u64>,
    /// The external ids among them, which later transactions can inherit.
    pub external_ids: BTreeSet<String>,
    has_references: bool,
    /// Whether a term is not the payer, payee or reference of the row itself.
    is_indirect: bool,
}

impl TermCondition {
    /// Converts the alternatives of a condition, unless one of them is no term.
    pub(super) fn new(table: &TableSchema, condition: &[IndexScan]) -> Option<Self> {
        let mut it = Self::default();
        for scan in condition {
            let key = Key::of(table, scan).filter(|key| *key != Key::Time)?;
            it.has_references |= key == Key::Reference;
            it.is_indirect |= matches!(key, Key::Author | Key::ExternalId | Key::Order);
            for value in values(scan) {
                let Datum::Text(text) = value else { return None };
                let terms = match key {
                    Key::Height | Key::Time | Key::Transaction | Key::Payment => return None,
                    Key::Reference if text.is_empty() => return None,
                    Key::Payer => [keys::id(value).map(Term::Payer), None],
                    Key::Payee => [keys::id(value).map(Term::Payee), None],
                    Key::Wallet => {
                        [keys::id(value).map(Term::Payer), keys::id(value).map(Term::Payee)]
                    }
                    Key::Author => [keys::id(value).map(Term::Author), None],
                    Key::Order => [keys::id(value).map(Term::Order), None],
                    Key::Reference => [Some(Term::Reference(text)), None],
                    Key::ExternalId => {
                        it.external_ids.insert(text.to_string());
                        [Some(Term::ExternalId(text)), None]
                    }
                };
                it.terms.extend(terms.into_iter().flatten().map(Term::digest));
            }
        }
        Some(it)
    }
}

/// The conditions that a payment can be tested for before it becomes a row. That pays off in a
/// batch, which can have thousands of payments besides the one that is wanted.
pub(super) struct PaymentFilter(Vec<TermCondition>);

impl PaymentFilter {
    pub(super) fn new(table: &TableSchema, scan: Option<&IndexScan>) -> Self {
        let conditions = scan.into_iter().flat_map(|scan| &scan.conditions);
        let conditions = conditions.filter_map(|condition| TermCondition::new(table, condition));
        Self(conditions.filter(|condition| !condition.is_indirect).collect())
    }

    /// Returns whether a row of this payment may be needed.
    pub(super) fn admits(
        &self,
        from: Option<WalletId>,
        to: Option<WalletId>,
        reference: &str,
    ) -> bool {
        self.0.iter().all(|condition| {
            let reference = condition.has_references.then_some(Term::Reference(reference));
            let mut terms =
                [from.map(Term::Payer), to.map(Term::Payee), reference].into_iter().flatten();
            terms.any(|term| condition.terms.contains(&term.digest()))
        })
    }
}
