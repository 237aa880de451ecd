//! What the requests of a process share, and the part of it that a restore of the ledger replaces.

use crate::coalescer::Coalescer;
use crate::daily_limits::Signer;
use crate::keyring::{Keyring, Snapshot};
use crate::ledgers::{Ledger, Ledgers, Opener};
use crate::server::StartError;
use crate::shared::DailyTotals;
use kanjo_auth::audit::writer::Durability;
use kanjo_client::{Client, Prover, VALID_FOR_DEFAULT};
use kanjo_custody::Custodian;
use kanjo_limits::RecentMap;
use kanjo_proof::TrustPolicy;
use kanjo_types::{Genesis, TokenId, UserId, WalletId, protocol};
use parking_lot::{Mutex, RwLock};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// Minimum number of wallets for which it is remembered that they are not the manager's.
const EXTERNAL_CACHED: usize = 65_536;
/// The number of tokens whose top-ups share their queries.
const TOKENS_REMEMBERED: usize = 256;

/// Interval and timeout of the requests for the active protocol version.
const PROTOCOL_INTERVAL: Duration = Duration::from_secs(60);
const PROTOCOL_TIMEOUT: Duration = Duration::from_secs(1);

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
    /// Whether the manager issues a token on its own, which every top-up and withdrawal asks.
    pub issues: Mutex<RecentMap<TokenId, Arc<Coalescer<bool>>>>,
    /// The banks of the treasury, which every new customer needs.
    pub banks: Coalescer<Vec<TokenId>>,
    /// The version of its transactions: 2, which permits batch signatures, once that is known to be
    /// active.
    pub version: AtomicU8,
    version_asked_at: Mutex<Option<Instant>>,
}

impl Session {
    pub(crate) fn new(
        client: &Client,
        genesis: Genesis,
        policy: TrustPolicy,
        timeline: u64,
    ) -> Arc<Self> {
        let client = client.on_timeline(Some(timeline));
        let prover = Prover::new(client.clone(), genesis, policy);
        let external = Mutex::new(RecentMap::new(EXTERNAL_CACHED));
        let (version, version_asked_at) = (protocol::FIRST.into(), Mutex::default());
        let (issues, banks) = (Mutex::new(RecentMap::new(TOKENS_REMEMBERED)), Coalescer::default());
        Arc::new(Self {
            timeline,
            client,
            prover,
            external,
            issues,
            banks,
            version,
            version_asked_at,
        })
    }

    /// Asks from time to time whether protocol version 2 is active, until it is.
    pub(crate) fn follow_protocol(&self) {
        let mut asked_at = self.version_asked_at.lock();
        if self.version.load(Ordering::Relaxed) < protocol::SECOND
            && asked_at.is_none_or(|at| at.elapsed() >= PROTOCOL_INTERVAL)
        {
            *asked_at = Some(Instant::now());
            if let Some(tip) = self.client.try_feed_tip(PROTOCOL_TIMEOUT) {
                self.version.store(tip.protocol.min(protocol::SECOND), Ordering::Relaxed);
            }
        }
    }

    /// Returns whether a node has since named another timeline.
    pub(crate) fn has_ended(&self) -> bool {
        self.client.latest_timeline().is_some_and(|latest| latest != self.timeline)
    }
}

/// The state of a Wallets Manager's process.
pub(crate) struct Service {
    /// The ledger that has the treasury and the shared settings.
    pub home: Arc<Ledger>,
    /// The author of all transactions, and the sponsor of all customers.
    pub user: UserId,
    pub keyring: Keyring,
    pub custodian: Arc<Custodian>,
    pub totals: Arc<DailyTotals>,
    opener: Opener,
    /// All ledgers, with the settings that they were last compared with.
    ledgers: RwLock<(Weak<Snapshot>, Ledgers)>,
}

impl Service {
    pub(crate) fn open(
        keyring: Keyring,
        client: &Client,
        policy: TrustPolicy,
        run: u64,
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
        let has_shared = keyring.directory.shared_settings().exists();
        let totals = DailyTotals::new(&client, chain, user, run, custodian.clone(), has_shared);
        let totals = Arc::new(totals);
        let signer = Arc::new(Signer { custodian: custodian.clone(), totals: totals.clone() });
        let opener = Opener { directory: keyring.directory.clone(), user, signer, policy };
        let home = Arc::new(opener.home(&client, genesis)?);
        let ledgers = RwLock::new((Weak::new(), [home.clone()].into()));
        let service = Self { home, user, keyring, custodian, totals, opener, ledgers };
        service.ledgers(&service.keyring.snapshot()?)?;
        Ok(service)
    }

    /// Returns all ledgers by index, after it has opened those that are new or changed in
    /// `snapshot`.
    pub(crate) fn ledgers(&self, snapshot: &Arc<Snapshot>) -> Result<Ledgers, StartError> {
        let is_current = |(seen, _): &(Weak<Snapshot>, _)| seen.as_ptr() == Arc::as_ptr(snapshot);
        if let Some(known) = Some(self.ledgers.read()).filter(|it| is_current(it)) {
            return Ok(known.1.clone());
        }
        let mut known = self.ledgers.write();
        let mut ledgers = known.1.to_vec();
        for entry in &snapshot.settings.ledgers {
            match ledgers.iter_mut().find(|it| it.name() == Some(&entry.name)) {
                Some(open) if open.entry.as_ref() == Some(entry) => {}
                Some(open) => *open = Arc::new(self.opener.further(open.index, entry)?),
                None => ledgers.push(Arc::new(self.opener.further(ledgers.len(), entry)?)),
            }
        }
        ledgers.iter().filter(|_| ledgers.len() > 1).for_each(|it| it.watch.start(&it.client));
        *known = (Arc::downgrade(snapshot), ledgers.into());
        Ok(known.1.clone())
    }
}
