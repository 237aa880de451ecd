//! Copies of the credentials on the further ledgers. While the home is down, a process learns of
//! revocations from those, and so can go on serving their customers.
//!
//! # Invariant
//! A revocation is confirmed only once every ledger has it, so any one of them is enough to ask.

use super::credentials::CredentialSharing;
use super::link::Link;
use super::replica::Replica;
use super::{INTERVAL, PREFIX, Result, STALE_AFTER};
use crate::keyring::Snapshot;
use crate::ledgers::Ledger;
use crate::service::Service;
use kanjo_auth::Gate;
use kanjo_auth::shared_settings::Store;
use kanjo_client::Limits;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// The longest that one ledger delays the others, which must not become stale meanwhile.
const TIMEOUT: Duration = Duration::from_secs(2);

struct Copy {
    ledger: Arc<Ledger>,
    replica: Replica,
    credentials: CredentialSharing,
}

impl Copy {
    fn new(service: &Service, ledger: &Arc<Ledger>) -> Self {
        let limits = Limits { attempts: 1, read: TIMEOUT, connect: TIMEOUT, ..Limits::default() };
        let link = Link::new(&ledger.client.limited(limits), ledger.chain, service.user, PREFIX);
        let (replica, credentials) = (Replica::new(link, Store::default()), Default::default());
        Self { ledger: ledger.clone(), replica, credentials }
    }

    fn exchange(&mut self, snapshot: &Snapshot, gate: &Gate) -> Result<()> {
        self.replica.pull(snapshot)?;
        self.credentials.share(&mut self.replica, gate)?;
        if self.replica.has_unsent() { self.replica.push(snapshot) } else { Ok(()) }
    }
}

/// A process's part in keeping the copies. With one ledger, it does nothing.
pub(crate) struct Standby {
    service: Weak<Service>,
    gate: Weak<Gate>,
    copies: Mutex<Vec<Copy>>,
    /// The start of the last exchange with any of them.
    received_at: Mutex<Option<Instant>>,
}

impl Standby {
    /// Starts a thread of its own, because the home's rounds can hang. It ends with the result.
    pub(super) fn start(service: &Arc<Service>, gate: &Arc<Gate>) -> Arc<Self> {
        let (service, gate) = (Arc::downgrade(service), Arc::downgrade(gate));
        let (copies, received_at) = Default::default();
        let standby = Arc::new(Self { service, gate, copies, received_at });
        let weak = Arc::downgrade(&standby);
        std::thread::spawn(move || {
            while weak.upgrade().map(|it| it.synchronize()).is_some() {
                std::thread::sleep(INTERVAL);
            }
        });
        standby
    }

    pub(super) fn is_current(&self) -> bool {
        self.received_at.lock().is_some_and(|at| at.elapsed() < STALE_AFTER)
    }

    /// Runs a round. Returns whether every further ledger now has this process's credentials.
    pub(crate) fn synchronize(&self) -> bool {
        let Some((service, gate)) = self.service.upgrade().zip(self.gate.upgrade()) else {
            return false;
        };
        let Ok(snapshot) = service.keyring.recent() else { return false };
        let Ok(ledgers) = service.ledgers(&snapshot) else { return false };
        let mut copies = self.copies.lock();
        copies.retain(|it| ledgers.iter().any(|ledger| Arc::ptr_eq(ledger, &it.ledger)));
        for ledger in ledgers.iter().skip(1) {
            if copies.iter().all(|it| it.ledger.index != ledger.index) {
                copies.push(Copy::new(&service, ledger));
            }
        }
        let mut is_shared = true;
        for copy in copies.iter_mut() {
            let (start, is_down) = (Instant::now(), copy.ledger.watch.sight().is_down());
            if !is_down && copy.exchange(&snapshot, &gate).is_ok() {
                *self.received_at.lock() = Some(start);
            } else {
                is_shared = false;
            }
        }
        is_shared
    }
}
