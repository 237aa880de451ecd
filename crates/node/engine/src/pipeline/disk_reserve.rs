//! Disk reserve: the last of the disk space is kept for operators and governors, so that they can
//! still suspend a user or change the membership.
//!
//! This is a rule of admission on the node that makes blocks, not of the ledger.

use kanjo_node_data::health::HealthMonitor;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Genesis, TransactionBody, UserId};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Interval at which the free space is measured.
const POLL: Duration = Duration::from_millis(50);

/// Whether the reserve is in use, and who may use it.
pub struct DiskReserve {
    officers: BTreeSet<UserId>,
    is_reached: AtomicBool,
}

impl DiskReserve {
    /// Creates a reserve for the operators and governors of the genesis.
    pub fn new(genesis: &Genesis) -> Self {
        let names = genesis.rules.operators.iter().chain(&genesis.cluster.governors);
        let officers = names.filter_map(|name| genesis.user_id(name)).collect();
        Self { officers, is_reached: AtomicBool::new(false) }
    }

    /// Returns whether this node, or a peer that its quorum needs, has only the reserve left.
    pub fn is_reached(&self) -> bool {
        self.is_reached.load(Ordering::Relaxed)
    }

    /// Refuses a transaction that would use the reserve without the right to. Its signatures are
    /// verified later, so naming an operator gains nothing.
    pub(crate) fn check(&self, body: &TransactionBody) -> Result<(), RefusalError> {
        let is_officer = |user| self.officers.contains(user);
        if !self.is_reached() || is_officer(&body.author) || body.parties().iter().any(is_officer) {
            return Ok(());
        }
        Err(RefusalError::new(Refusal::StorageFull, "node: the rest is reserved for operators"))
    }

    /// Follows `measure`, which returns whether only the reserve is left, until the node stops.
    pub fn monitor(&self, health: &HealthMonitor, measure: impl Fn() -> bool) {
        while !health.stopping() {
            let is_reached = measure();
            match (self.is_reached.swap(is_reached, Ordering::Relaxed), is_reached) {
                (false, true) => tracing::error!(
                    "disk space is low; this node takes only operators' and governors' transactions"
                ),
                (true, false) => tracing::warn!("disk space is above the reserve again"),
                _ => {}
            }
            health.sleep(POLL);
        }
    }
}
