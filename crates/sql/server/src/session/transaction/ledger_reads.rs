//! What an SQL transaction has read of the ledger's own tables, and the conditions that state it.
//!
//! # Invariant
//! Every read is covered by a condition, or makes the commit of a writing transaction fail. So the
//! plan of a query can decide whether the commit is refused, but never whether it is serializable.

use super::WriteSet;
use crate::error::{Result, SqlError, SqlResultExt as _};
use crate::providers::keys::{self, Range};
use kanjo_mvcc::Snapshot;
use kanjo_types::money::{Condition, UNCHANGED_ROWS_MAX};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{Amount, TokenId, WalletId};
use std::collections::BTreeMap;
use std::ops::Bound;

/// Maximum number of key ranges. Each is an operation of the ledger transaction.
const RANGES_MAX: usize = 4_096;

/// The reads of the ledger's tables.
#[derive(Debug, Default, Clone)]
pub(crate) struct LedgerReads {
    /// For each table, its name in SQL and the key ranges.
    ranges: BTreeMap<Table, (String, imbl::OrdSet<Range>)>,
    count: usize,
    /// The largest payment from each wallet that the transaction has seen to cost no fee.
    free_payments: BTreeMap<(WalletId, TokenId), Amount>,
    /// The error for the first read that no condition can state.
    refusal: Option<SqlError>,
    /// The first read that shows the present without being a condition.
    unchecked: Option<&'static str>,
}

/// Returns the error for a read of the table `name` that no condition can state.
fn refusal(name: &str, why: &str) -> SqlError {
    let message = format!("a transaction that writes cannot depend on this read of kanjo.{name}");
    let hint = format!(
        "Select rows by their key, as in balances WHERE wallet = … or journal WHERE wallet = …. To \
         pay only once, use kanjo.pay(…, idempotency_key => …). If later changes do not matter, \
         read a past state: {name} FOR SYSTEM_TIME AS OF now(), or as of a block height if the \
         transaction pays."
    );
    let detail = format!("The ledger cannot check at commit that the result still holds: {why}.");
    SqlError::not_supported(message).detail(detail).hint(hint)
}

/// Returns the height of the last change in a key range, or `None` if the range has more rows than
/// a condition can cover.
fn newest_height(
    snapshot: &Snapshot,
    table: Table,
    from: RowKey,
    to: RowKey,
) -> Result<Option<u64>> {
    let limit = UNCHANGED_ROWS_MAX + 1;
    let (rows, rest) = snapshot.scan(table, Bound::Included(from), to, limit).sql()?;
    let newest = rows.iter().map(|(_, version)| version.at().height).max().unwrap_or(0);
    Ok((rows.len() < limit && rest.is_none()).then_some(newest))
}

impl LedgerReads {
    /// Records that rows of `table`, which SQL calls `name`, were searched in these key ranges.
    pub(crate) fn add(&mut self, table: Table, name: &str, ranges: &[Range]) {
        let (_, known) =
            self.ranges.entry(table).or_insert_with(|| (name.to_owned(), imbl::OrdSet::new()));
        for range in ranges {
            if self.count < RANGES_MAX {
                self.count += usize::from(known.insert(*range).is_none());
            } else if !known.contains(range) {
                return self.refuse(name, &format!("it searches more than {RANGES_MAX} keys"));
            }
        }
    }

    /// Records that the transaction has seen a payment without a fee.
    pub(crate) fn add_free_payment(&mut self, wallet: WalletId, token: TokenId, amount: Amount) {
        let largest = self.free_payments.entry((wallet, token)).or_insert(amount);
        *largest = amount.max(*largest);
    }

    /// Records a read of the table `name` that no condition can state.
    pub(crate) fn refuse(&mut self, name: &str, why: &str) {
        self.refusal.get_or_insert_with(|| refusal(name, why));
    }

    /// Records a read of the table `name` that any later block may add rows to.
    pub(crate) fn refuse_log(&mut self, name: &str) {
        self.refuse(name, "any later block can add rows to it");
    }

    /// Records a read that is exempt from conditions although it shows the present. It would look
    /// like a guard for a payment, and not be one.
    pub(crate) fn add_unchecked(&mut self, what: &'static str) {
        self.unchecked.get_or_insert(what);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count == 0 && self.refusal.is_none()
    }

    /// Returns whether the searched ranges have the same rows in both snapshots. One that is too
    /// large to compare counts as changed.
    pub(super) fn holds_in(&self, old: &Snapshot, new: &Snapshot) -> Result<bool> {
        for (&table, (_, ranges)) in &self.ranges {
            for (from, to) in keys::merged(ranges.iter().copied()) {
                let newest = newest_height(new, table, from, to)?;
                if newest.is_none_or(|height| height > old.height()) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Returns the conditions under which all reads still have the results that they had in
    /// `snapshot`. Fails with 0A000 if there are no such conditions.
    pub(super) fn conditions(
        &self,
        snapshot: &Snapshot,
        writes: &WriteSet,
    ) -> Result<Vec<Condition>> {
        if let Some(refusal) = &self.refusal {
            return Err(refusal.clone());
        } else if let Some(what) = self.unchecked.filter(|_| writes.payments() > 0) {
            let message = format!("a transaction that pays cannot depend on {what}");
            return Err(SqlError::not_supported(message)
                .detail("It is not checked at commit, so a concurrent payment would go unnoticed.")
                .hint(
                    "Read the table itself, as in balances WHERE wallet = …. If later changes do \
                     not matter, read it FOR SYSTEM_TIME AS OF a block height or an earlier time.",
                ));
        }
        let (mut conditions, height) = (Vec::new(), snapshot.height());
        for (&table, (name, ranges)) in &self.ranges {
            for (from, to) in keys::merged(ranges.iter().copied()) {
                if newest_height(snapshot, table, from, to)?.is_none() {
                    let why = format!("it scans more than {UNCHANGED_ROWS_MAX} rows");
                    return Err(refusal(name, &why));
                }
                conditions.push(Condition::Unchanged { table, from, to, height });
            }
        }
        conditions.extend(self.free_payments.iter().map(|(&(wallet, token), &amount)| {
            Condition::FeeAtMost { wallet, token, amount, max_fee: Amount::ZERO }
        }));
        Ok(conditions)
    }
}
