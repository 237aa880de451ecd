//! The ledgers that a manager serves: its home, and those that share the home's tokens.
//!
//! ```text
//!  request ─▶ plan at home ─▶ its payer is elsewhere ─▶ plan there ─▶ debit ─▶ await the credit
//! ```
//! # Invariants
//! - The manager's user has the same id on all of them, and its treasury is on the home.
//! - A ledger is never removed, so it keeps its index while the process runs.
//! - A request runs on the ledger of whoever pays. That ledger alone has its idempotency key and
//!   its external id, so a repeat finds them.
//! - With one ledger, nothing here makes a request or starts a thread.

mod placement;
mod routing;
mod watch;

pub(crate) use placement::is_placeholder;
pub(crate) use routing::payees;
pub(crate) use watch::Watch;

use crate::batcher::Batcher;
use crate::customer_cache::CustomerCache;
use crate::daily_limits::Signer;
use crate::directory::Directory;
use crate::server::StartError;
use crate::service::{Session, valid_for};
use kanjo_api::events::EventId;
use kanjo_auth::files::{private_dir, write_private};
use kanjo_auth::{ApiKey, AuthError, ClientAuth};
use kanjo_client::{Client, Limits};
use kanjo_proof::TrustPolicy;
use kanjo_types::{ChainId, Genesis, UserId, WalletId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The index of the home ledger.
pub(crate) const HOME: usize = 0;

/// A further ledger, as the settings name it.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LedgerEntry {
    /// The name that the home ledger has for it.
    pub name: String,
    /// The addresses of its nodes or gateways, separated by commas.
    pub url: String,
    /// The manager's key for them, with the scopes `submit` and `read-all`.
    pub api_key: Option<ApiKey>,
    /// Their certificate authority in PEM, instead of the system's.
    pub ca: Option<String>,
    /// Its genesis, against which their proofs are verified.
    pub genesis: Genesis,
    /// The end of its last block before the manager served it.
    pub since: EventId,
}

impl PartialEq for LedgerEntry {
    fn eq(&self, other: &Self) -> bool {
        serde_json::to_value(self).ok() == serde_json::to_value(other).ok()
    }
}

impl Eq for LedgerEntry {}

impl LedgerEntry {
    /// Returns a client of the ledger.
    ///
    /// # Errors
    /// Returns [`StartError`] if the address or the certificate is unusable.
    pub fn client(&self, directory: &Directory) -> Result<Client, StartError> {
        let write = |pem: &String| -> Result<_, AuthError> {
            let file = directory.of_ledger(&self.name).join("ca.pem");
            private_dir(&directory.of_ledger(&self.name))?;
            write_private(&file, pem.as_bytes()).map(|()| file)
        };
        let ca = self.ca.as_ref().map(write).transpose()?;
        let auth = ClientAuth { api_key: self.api_key.clone(), ca, ..ClientAuth::default() };
        let client = Client::with_auth(&self.url, Limits::default(), &auth);
        Ok(client.map_err(StartError::Node)?.bound_to(self.genesis.chain_id()))
    }
}

/// One ledger, and what a process keeps of it.
pub(crate) struct Ledger {
    pub index: usize,
    /// How the settings name it; the home has no entry.
    pub entry: Option<LedgerEntry>,
    pub chain: ChainId,
    /// The first wallet of the manager's user here. Away from home, only a fee can have opened it.
    pub wallet: WalletId,
    pub valid_for: Duration,
    /// A client that follows the ledger through restores, for whatever uses no cache.
    pub client: Client,
    /// It has threads of its own, so a ledger that has stopped holds up no other.
    pub batcher: Batcher,
    pub customers: CustomerCache,
    pub watch: Watch,
    policy: TrustPolicy,
    session: Mutex<Arc<Session>>,
}

/// All ledgers, by index.
pub(crate) type Ledgers = Arc<[Arc<Ledger>]>;

/// What all ledgers of a process have in common.
pub(crate) struct Opener {
    pub directory: Directory,
    pub user: UserId,
    pub signer: Arc<Signer>,
    pub policy: TrustPolicy,
}

impl Opener {
    pub(crate) fn home(&self, client: &Client, genesis: Genesis) -> Result<Ledger, StartError> {
        let customers = CustomerCache::open(&self.directory.customer_cache(), genesis.chain_id());
        self.open(HOME, client.clone(), genesis, customers)
    }

    pub(crate) fn further(&self, index: usize, entry: &LedgerEntry) -> Result<Ledger, StartError> {
        let (files, genesis) = (self.directory.of_ledger(&entry.name), entry.genesis.clone());
        private_dir(&files)?;
        let customers = CustomerCache::open(&files.join("customers.cache"), genesis.chain_id());
        let ledger = self.open(index, entry.client(&self.directory)?, genesis, customers)?;
        Ok(Ledger { entry: Some(entry.clone()), ..ledger })
    }

    fn open(
        &self,
        index: usize,
        client: Client,
        genesis: Genesis,
        customers: CustomerCache,
    ) -> Result<Ledger, StartError> {
        let (chain, valid_for) = (genesis.chain_id(), valid_for(&genesis));
        let session = Session::new(&client, genesis, self.policy.clone(), customers.timeline());
        Ok(Ledger {
            index,
            entry: None,
            chain,
            wallet: WalletId::derive(chain, self.user, 0),
            valid_for,
            client,
            batcher: Batcher::start(&self.signer)?,
            customers,
            watch: Watch::default(),
            policy: self.policy.clone(),
            session: Mutex::new(session),
        })
    }
}

impl Ledger {
    /// Returns its name, unless it is the home.
    pub(crate) fn name(&self) -> Option<&str> {
        self.entry.as_ref().map(|it| &*it.name)
    }

    /// Returns the session of the timeline that a node has named last.
    pub(crate) fn session(&self) -> Arc<Session> {
        let mut session = self.session.lock();
        if let Some(timeline) = self.client.latest_timeline().filter(|it| *it != session.timeline) {
            tracing::info!(timeline, "reading tokens and customers from the ledger's timeline");
            self.customers.enter(timeline);
            let genesis = session.prover.genesis().clone();
            *session = Session::new(&self.client, genesis, self.policy.clone(), timeline);
        }
        session.clone()
    }
}

/// Returns the end of the newest block of each further ledger, by its name.
///
/// # Errors
/// Returns [`StartError`] if one does not answer.
pub fn present_ends(directory: &Directory) -> Result<BTreeMap<String, EventId>, StartError> {
    let end = |entry: LedgerEntry| {
        let status = entry.client(directory)?.status().map_err(StartError::Node)?;
        Ok((entry.name, EventId::end_of_block(status.height).in_timeline(status.timeline)))
    };
    directory.settings()?.ledgers.into_iter().map(end).collect()
}
