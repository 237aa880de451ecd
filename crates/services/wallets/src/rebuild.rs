//! Rebuilds the settings of a lost directory from the ledger and the manager's present key.
//!
//! The id of a manager's user derives from its first key, so a key from a rotation does not lead to
//! it. Anyone can give a user of their own any public key, so only a user counts whose `users`
//! quota an operator has lifted.

use crate::directory::Settings;
use kanjo_client::{Client, ClientError, Optional as _, Page};
use kanjo_types::quota::{QUOTA_MAX, Resource};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{Access, ChainId, PublicKey, Record, UserId};
use std::collections::BTreeSet;

/// The ledger does not show which manager a key belongs to.
#[derive(Debug, thiserror::Error)]
pub enum RebuildError {
    /// A request to the ledger failed.
    #[error(transparent)]
    Ledger(#[from] ClientError),
    /// Several managers have changed to the key.
    #[error("the users {0} and {1} have both changed to this key")]
    Ambiguous(UserId, UserId),
    /// The node has pruned the first key, or the user is no manager.
    #[error("the user {0} has changed to this key, but the node does not have its first key")]
    NoFirstKey(UserId),
}

/// What the rotations of a manager have left behind.
#[derive(Debug, Default)]
pub struct Ancestry {
    former_keys: Vec<PublicKey>,
    abandoned: BTreeSet<UserId>,
}

/// Returns the user of the manager that has changed to `access`, if there is one.
fn rotated_manager(client: &Client, access: &Access) -> Result<Option<UserId>, RebuildError> {
    // A manager's customers have its key too. Their sponsors are collected, as they are few.
    let mut sponsors = BTreeSet::new();
    client.each_user(None, |user| {
        if user.access == *access {
            sponsors.insert(user.sponsor);
        }
    })?;
    let mut found = None;
    for sponsor in sponsors {
        if matches!(client.user(sponsor)?.current.record, Record::User(it) if it.access == *access)
        {
            continue;
        }
        let mut candidates = Vec::new();
        client.each_user(Some(sponsor), |user| {
            candidates.extend((user.access == *access && user.version > 1).then_some(user.id));
        })?;
        for id in candidates {
            let limit = client.user(id)?.quotas.map(|it| it.limits.get(Resource::Users));
            if let Some(other) = (limit == Some(QUOTA_MAX)).then(|| found.replace(id)).flatten() {
                return Err(RebuildError::Ambiguous(other, id));
            }
        }
    }
    Ok(found)
}

/// Returns the single keys that a user has had, oldest first.
fn keys_of(client: &Client, user: UserId) -> Result<Vec<PublicKey>, RebuildError> {
    let (mut keys, mut page) = (Vec::new(), Page::default());
    loop {
        let found = match client.record_history(Table::Users, RowKey::user(user), page) {
            Err(ClientError::Refused { status: 410, .. }) => Err(RebuildError::NoFirstKey(user)),
            found => Ok(found?),
        }?;
        for version in found.versions {
            if let Record::User(record) = version.record
                && let Access::Single(key) = record.access
            {
                keys.push(key);
            }
        }
        page.before = found.next_before;
        if page.before.is_none() {
            keys.reverse();
            keys.dedup();
            return Ok(keys);
        }
    }
}

impl Ancestry {
    /// Reads the ancestry of the manager that has `key` now. It is empty for a key that has not
    /// replaced another. This reads all of the ledger's users.
    ///
    /// # Errors
    /// Returns [`RebuildError`].
    pub fn read(client: &Client, chain: ChainId, key: PublicKey) -> Result<Self, RebuildError> {
        let user_of = |key| UserId::derive(chain, &Access::Single(key), 0);
        if client.user(user_of(key)).optional()?.is_some() {
            return Ok(Self::default());
        }
        let access = Access::Single(key);
        let Some(user) = rotated_manager(client, &access)? else { return Ok(Self::default()) };
        let mut former_keys = keys_of(client, user)?;
        former_keys.retain(|it| *it != key);
        if former_keys.first().copied().map(user_of) != Some(user) {
            return Err(RebuildError::NoFirstKey(user));
        }
        let mut abandoned = BTreeSet::new();
        client
            .each_user(Some(user), |it| abandoned.extend((it.access != access).then_some(it.id)))?;
        Ok(Self { former_keys, abandoned })
    }

    /// Returns the number of customers that do not have the key, and cannot be served.
    #[must_use]
    pub fn abandoned(&self) -> usize {
        self.abandoned.len()
    }

    /// Adds it to the settings of a new directory.
    #[must_use]
    pub fn with(self, mut settings: Settings) -> Settings {
        (settings.former_keys, settings.abandoned) = (self.former_keys, self.abandoned);
        settings
    }
}
