//! What the requests of a process share, and the part of it that a restore of the ledger replaces.

use crate::batcher::Batcher;
use crate::customer_cache::CustomerCache;
use crate::keyring::Keyring;
use crate::server::StartError;
use kanjo_auth::audit::writer::Durability;
use kanjo_client::{Client, Prover, VALID_FOR_DEFAULT};
use kanjo_custody::Custodian;
use kanjo_limits::RecentMap;
use kanjo_proof::TrustPolicy;
use kanjo_types::{ChainId, Genesis, UserId, WalletId};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// Minimum number of wallets for which it is remembered that they are not the manager's.
const EXTERNAL_CACHED: usize = 65_536;

/// Returns the validity of the manager's transactions.
pub(crate) fn valid_for(genesis: &Genesis) -> Duration {
    // Half of the window leaves room for a clock that is ahead of the ledger's.
    VALID_FOR_DEFAULT.min(Duration::from_millis(genesis.rules.replay_window_ms / 2))
}

/// What the manager knows of one [timeline](kanjo_api::timeline). After a restore, the same token
/// number or external id can mean something else.
pub(crate) struct Session {
    pub timeline: u64,
    /// A node on another timeline refuses its queries and its transactions.
    pub client: Client,
    pub prover: Prover,
    /// Wallets that are not the manager's.
    pub external: Mutex<RecentMap<WalletId, ()>>,
}

impl Session {
    fn new(client: &Client, genesis: Genesis, policy: TrustPolicy, timeline: u64) -> Arc<Self> {
        let client = client.on_timeline(Some(timeline));
        let prover = Prover::new(client.clone(), genesis, policy);
        let external = Mutex::new(RecentMap::new(EXTERNAL_CACHED));
        Arc::new(Self { timeline, client, prover, external })
    }

    /// Returns whether a node has since named another timeline.
    pub(crate) fn has_ended(&self) -> bool {
        self.client.latest_timeline().is_some_and(|latest| latest != self.timeline)
    }
}

/// The state of a Wallets Manager's process.
pub(crate) struct Service {
    pub chain: ChainId,
    /// The author of all transactions, and the sponsor of all customers.
    pub user: UserId,
    /// That user's own wallet.
    pub treasury: WalletId,
    pub valid_for: Duration,
    /// A client that follows the ledger through restores, for whatever uses no cache.
    pub client: Client,
    pub keyring: Keyring,
    pub custodian: Arc<Custodian>,
    pub batcher: Batcher,
    pub customers: CustomerCache,
    policy: TrustPolicy,
    session: Mutex<Arc<Session>>,
}

impl Service {
    pub(crate) fn open(
        keyring: Keyring,
        client: &Client,
        policy: TrustPolicy,
    ) -> Result<Self, StartError> {
        let genesis = keyring.directory.genesis()?;
        let (chain, valid_for) = (genesis.chain_id(), valid_for(&genesis));
        let user = keyring.snapshot()?.settings.user(chain);
        let client = client.bound_to(chain);
        // The margin covers the validity, and the ledger's time lagging by as much again.
        let margin_ms = u64::try_from(2 * valid_for.as_millis()).unwrap_or(u64::MAX);
        let repeat_window_ms = genesis.rules.idempotency_window_ms.saturating_sub(margin_ms);
        let custodian =
            Custodian::open(&keyring.directory.audit(), Durability::Disk, repeat_window_ms);
        let custodian = Arc::new(custodian.map_err(kanjo_auth::AuthError::from)?);
        let customers = CustomerCache::open(&keyring.directory.customer_cache(), chain);
        let session = Session::new(&client, genesis, policy.clone(), customers.timeline());
        Ok(Self {
            chain,
            user,
            treasury: WalletId::derive(chain, user, 0),
            valid_for,
            client,
            keyring,
            batcher: Batcher::start(&custodian)?,
            custodian,
            customers,
            policy,
            session: Mutex::new(session),
        })
    }

    /// Returns the session of the timeline that a node has named last.
    pub(crate) fn session(&self) -> Arc<Session> {
        let mut session = self.session.lock();
        if let Some(timeline) = self.client.latest_timeline().filter(|it| *it != session.timeline) {
            tracing::warn!(
                timeline,
                "the ledger was restored; forgetting its tokens and customers"
            );
            self.customers.enter(timeline);
            let genesis = session.prover.genesis().clone();
            *session = Session::new(&self.client, genesis, self.policy.clone(), timeline);
        }
        session.clone()
    }
}
