//! The sources from which movements are derived: recorded transactions, the versions of a row that
//! they wrote, and the accounts that they name.

use super::StoredTransaction;
use crate::history::VersionLink;
use kanjo_types::stored::Location;
use kanjo_types::{
    Access, Operation, Record, ScheduleId, TransactionBody, TransactionId, UserId, WalletId,
};
use std::sync::Arc;

/// Maximum number of versions of one row that are read.
const VERSIONS_MAX: usize = 256;

/// The final transactions of a ledger, as one client reads them.
pub trait History {
    /// The error of a failed read.
    type Error;

    /// Returns a transaction, or `None` if its block is not available.
    ///
    /// # Errors
    /// Fails if the block is damaged.
    fn transaction(&mut self, at: Location) -> Result<Option<Arc<StoredTransaction>>, Self::Error>;

    /// Returns whether the client may read a `label` operation of `body`.
    fn may_read_label(&self, body: &TransactionBody, label: &Operation) -> bool;

    /// Returns whether `user` is one of the client's own users.
    fn reads_for(&self, _user: UserId) -> bool {
        false
    }

    /// Returns the location of the oldest known version of a schedule, which has one at `known`.
    /// There is a version for every run, so they must not be followed for each payment.
    ///
    /// # Errors
    /// Fails if a block is damaged.
    fn oldest_version(
        &mut self,
        schedule: ScheduleId,
        known: Location,
    ) -> Result<Location, Self::Error>;
}

/// The newest version of a user.
#[derive(Debug)]
pub struct UserVersion {
    /// Its keys.
    pub access: Access,
    /// The user who registered it.
    pub sponsor: UserId,
    /// The number of the version.
    pub version: u64,
    /// The transaction that wrote the version.
    pub at: Location,
}

/// A [`History`] with the present accounts, and with an index of its transactions.
pub trait Accounts: History {
    /// Returns the owner of a wallet, if that exists.
    fn owner(&self, wallet: WalletId) -> Option<UserId>;

    /// Returns a user, if it exists.
    fn user(&self, id: UserId) -> Option<UserVersion>;

    /// Returns the location of a transaction in a block below `height`, unless there is none or
    /// that block is pruned.
    ///
    /// # Errors
    /// Fails if the index cannot tell.
    fn locate(&mut self, id: TransactionId, height: u64) -> Result<Option<Location>, Self::Error>;
}

/// A version of a row.
#[derive(Debug)]
pub struct RowVersion {
    /// The version.
    pub record: Record,
    /// The transaction that wrote it.
    pub transaction: Arc<StoredTransaction>,
}

/// Returns the versions of a row up to `newest`, oldest first. The oldest are missing if their
/// blocks are not available, or if there are too many.
///
/// # Errors
/// Fails if `history` does.
pub fn row_versions<H: History>(
    history: &mut H,
    newest: VersionLink,
) -> Result<Vec<RowVersion>, H::Error> {
    let mut versions = Vec::new();
    let mut next = Some(newest);
    while versions.len() < VERSIONS_MAX
        // The genesis has rows, but no transactions.
        && let Some(link) = next.filter(|link| link.at.height > 0)
        && let Some(transaction) = history.transaction(link.at)?
        && let Some(row) = link.find(&transaction.entry.rows)
    {
        next = VersionLink::before(row);
        versions.push(RowVersion { record: row.record.clone(), transaction: transaction.clone() });
    }
    versions.reverse();
    Ok(versions)
}
