//! Look-ups of the cluster's membership, by epoch or by height. The latest one is cached.

use crate::state::State;
use kanjo_types::membership::Membership;
use kanjo_types::record::{Record, RowKey, Table};
use std::sync::Arc;

impl State {
    /// Returns the latest membership, which is in force for blocks above the one that created it.
    /// For past heights use [`State::membership_at`].
    #[must_use]
    pub fn membership(&self) -> &Arc<Membership> {
        &self.membership
    }

    /// Returns the membership of `epoch`, or `None` if that epoch does not exist.
    #[must_use]
    pub fn membership_of(&self, epoch: u64) -> Option<&Membership> {
        if epoch == self.membership.epoch {
            return Some(&self.membership);
        }
        if epoch == 0 {
            return Some(&self.settings.genesis_membership);
        }
        match &self.auxiliary(Table::Memberships).get(&RowKey::epoch(epoch))?.record {
            Record::Membership(membership) => Some(membership),
            _ => None,
        }
    }

    /// Returns the membership whose voters certify `height`: the latest one created below it.
    #[must_use]
    pub fn membership_at(&self, height: u64) -> Arc<Membership> {
        if self.membership.height < height {
            return Arc::clone(&self.membership);
        }
        let earlier = (1..self.membership.epoch).rev().map(|epoch| self.membership_of(epoch));
        let found = earlier.flatten().find(|membership| membership.height < height);
        found.map_or_else(
            || Arc::clone(&self.settings.genesis_membership),
            |found| Arc::new(found.clone()),
        )
    }

    /// Makes `membership` the latest one if its epoch is newer.
    pub(crate) fn update_membership(&mut self, membership: &Membership) {
        if membership.epoch > self.membership.epoch {
            self.membership = Arc::new(membership.clone());
        }
    }

    /// Recomputes the latest membership from the rows.
    pub(crate) fn rebuild_membership(&mut self) {
        // The keys of the table are the epochs, which are all in the first partition.
        let newest = self.leaves_of(Table::Memberships).floor(0, RowKey::MAX).leaf.key;
        self.membership = match self.committed().record(Table::Memberships, newest) {
            Some(Record::Membership(newest)) => Arc::new(newest.as_ref().clone()),
            _ => Arc::clone(&self.settings.genesis_membership),
        };
    }
}
