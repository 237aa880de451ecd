//! Supervisor: starts a member's node and restarts it after a rollback.
//!
//! ```text
//!  start ──▶ running ── failed or removed ──▶ stop, report the error
//!    ▲          └── rollback needed ──▶ stop, mark the block as void ─┐
//!    └────────────────────────────────────────────────────────────────┘
//! ```
//! # Invariants
//! - A block that was marked as void stays void in every later run under the same supervisor.
//! - The API's address stays bound during a restart, so clients wait instead of being refused.

use crate::member::discovery::MembershipDiscovery;
use crate::member::fencing::{self, Fence};
use crate::member::{MemberError, MemberFile, directory};
use crate::node::{Carryover, Repair, RunningNode, StartError, StopReason, bind, start_member};
use kanjo_auth::{AuthDir, ClientAuth};
use kanjo_backup::archive::WithObjectStore;
use kanjo_integrity::client::Signer;
use kanjo_node_data::clock::{Clock, SystemClock};
use kanjo_node_data::config::Config;
use kanjo_node_data::persist::{data, protocol};
use kanjo_node_engine::cluster::{MemberOptions, fork};
use kanjo_node_http::starting::StartProbe;
use kanjo_proof::LightClient;
use kanjo_store::disk::{Disk, RealDisk};
use kanjo_types::Hash;
use kanjo_types::membership::MemberStatus;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Maximum number of rollbacks within [`ROLLBACK_WINDOW`]. More indicate a persistent fault.
pub(super) const ROLLBACKS_MAX: usize = 20;
/// Sliding window for [`ROLLBACKS_MAX`].
const ROLLBACK_WINDOW: Duration = Duration::from_secs(60);
/// How long to retry a restart after a rollback, since the listen addresses may still be in use.
const RESTART_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay between those retries.
const RESTART_RETRY: Duration = Duration::from_millis(100);
/// Interval at which a running node is polled for a rollback, a failure or a shutdown request.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Number of repairs of the same damage after which a start fails.
const REPAIRS_MAX: usize = 3;

/// Returns a function that ends the wait for a peer's copy after a minute.
fn repair_deadline() -> impl Fn() -> bool {
    let deadline = Instant::now() + Duration::from_secs(60);
    move || Instant::now() >= deadline
}

/// Connects to the member's sentinel. It is called before each start.
pub type SignerFactory = Box<dyn FnMut() -> Result<Box<dyn Signer>, MemberError> + Send + Sync>;

/// The outside world of a member, which fault-injection tests replace.
pub struct Environment {
    /// The source of connections to the sentinel.
    pub signer: SignerFactory,
    /// The disk that holds the data directory.
    pub disk: Arc<dyn Disk>,
    /// The wall clock.
    pub clock: Arc<dyn Clock>,
    /// The API of a node that membership discovery queries in addition to the known members.
    pub contact: Option<String>,
}

/// Starts a member's node, and restarts it after a rollback.
pub struct Supervisor {
    /// The cluster settings. Changes apply from the next start on.
    pub options: MemberOptions,
    config: Config,
    environment: Environment,
    /// Heights and header hashes of blocks whose local execution differed from the leader's.
    void: BTreeSet<(u64, Hash)>,
    rollbacks: RollbackLimiter,
}

impl Supervisor {
    /// Creates the supervisor of the member in `config.data`, with default options and the
    /// sentinel that `file` names.
    ///
    /// # Errors
    /// Returns [`MemberError`] if the directory is unusable or the node has not been admitted.
    pub fn open(config: Config, file: MemberFile) -> Result<Self, MemberError> {
        let dir = config.data.clone();
        let genesis = data::load_genesis(&dir)?;
        let membership = file.membership(&dir, &genesis)?;
        let active = membership.as_ref().map(|it| kanjo_types::protocol::check(it.protocol));
        active.transpose().map_err(data::DataError::from)?;
        let options = MemberOptions { membership, ..MemberOptions::default() };
        let chain = genesis.chain_id();
        let contact = file.contact.clone();
        let environment = Environment {
            signer: Box::new(move || file.signer(&dir, chain)),
            disk: Arc::new(WithObjectStore::new(RealDisk)),
            clock: Arc::new(SystemClock),
            contact,
        };
        Ok(Self::new(config, options, environment))
    }

    /// Creates a supervisor with the given signer, disk and clock.
    #[must_use]
    pub fn new(config: Config, options: MemberOptions, environment: Environment) -> Self {
        let (void, rollbacks) = Default::default();
        Self { options, config, environment, void, rollbacks }
    }

    /// Starts the node. Pass it to [`Self::supervise`], or it stays stopped after a rollback.
    ///
    /// # Errors
    /// Returns [`MemberError`]; nothing is left running.
    pub fn start(&mut self) -> Result<RunningNode, MemberError> {
        self.start_unless(&repair_deadline())
    }

    /// Works like [`Self::start`]. If the node's data is damaged, it waits for a peer's copy until
    /// `should_stop` returns `true`, instead of for a minute.
    ///
    /// # Errors
    /// Returns [`MemberError`]; nothing is left running.
    pub fn start_unless(
        &mut self,
        should_stop: &dyn Fn() -> bool,
    ) -> Result<RunningNode, MemberError> {
        self.repair_and_start(&mut Carryover::default(), should_stop)
    }

    /// Starts the node, and repairs each damage that keeps it from starting.
    fn repair_and_start(
        &mut self,
        carryover: &mut Carryover,
        should_stop: &dyn Fn() -> bool,
    ) -> Result<RunningNode, MemberError> {
        let mut repaired = Vec::new();
        let dir = &self.config.data.clone();
        let failed = |source| MemberError::Start { dir: dir.clone(), source: Box::new(source) };
        let listener =
            carryover.listener.take().map_or_else(|| bind(&self.config), Ok).map_err(failed)?;
        let _probe = StartProbe::begin(&self.config, &listener)
            .map_err(|it| failed(StartError::Thread(it)))?;
        loop {
            carryover.listener = listener.try_clone().ok();
            if fencing::evidence_path(&self.config.data).exists() {
                return Err(MemberError::Fenced(fencing::reason(&self.config.data)));
            }
            let signer = (self.environment.signer)()?;
            let vote_key = signer.vote_key();
            let started = self.start_from(carryover, signer);
            let Err(MemberError::Start { source, .. }) = &started else { return started };
            let StartError::Open(error) = &**source else { return started };
            let is_new =
                |damage: &_| repaired.iter().filter(|it| *it == damage).count() < REPAIRS_MAX;
            let Some(damage) = error.damage().filter(is_new) else { return started };
            tracing::warn!(cause = %error, "repairing this member's data from the other members");
            let config = &self.config;
            let options = &self.options;
            let disk = &self.environment.disk;
            Repair { config, options, disk, vote_key, should_stop }.run(damage).map_err(failed)?;
            repaired.push(damage);
        }
    }

    /// Keeps the node running until `should_stop` returns `true`, then returns it still running.
    /// `on_restart` receives each node that replaces it after a rollback.
    ///
    /// # Errors
    /// See [`Self::restart_if_needed`].
    pub fn supervise(
        &mut self,
        mut node: RunningNode,
        mut on_restart: impl FnMut(&RunningNode),
        should_stop: impl FnMut() -> bool,
    ) -> Result<RunningNode, MemberError> {
        let should_stop = std::cell::RefCell::new(should_stop);
        let should_stop = || should_stop.borrow_mut()();
        while !should_stop() {
            if node.stop_reason().is_some() {
                node = self.restart_unless(node, &should_stop)?;
                on_restart(&node);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(node)
    }

    /// Restarts the node if it needs a rollback, and otherwise returns it as it is. This is one
    /// step of [`Self::supervise`], for callers that have a loop of their own. It waits for a
    /// peer's copy of damaged data only for a minute.
    ///
    /// # Errors
    /// Returns [`MemberError`] if the node has failed or was removed, rolls back too often or
    /// cannot be restarted. It is stopped then.
    pub fn restart_if_needed(&mut self, node: RunningNode) -> Result<RunningNode, MemberError> {
        self.restart_unless(node, &repair_deadline())
    }

    fn restart_unless(
        &mut self,
        node: RunningNode,
        should_stop: &dyn Fn() -> bool,
    ) -> Result<RunningNode, MemberError> {
        let (reason, block) = match node.stop_reason() {
            None => return Ok(node),
            Some(StopReason::Rollback { reason, void }) => (reason, void),
            Some(StopReason::Failed(reason)) => {
                let error = match fork::evidence_path(&self.config.data).exists() {
                    true => MemberError::Forked(reason),
                    false if fencing::evidence_path(&self.config.data).exists() => {
                        MemberError::Fenced(reason)
                    }
                    false => protocol::check(&self.config.data)
                        .map_or_else(MemberError::from, |()| failure(&node, reason)),
                };
                // Stopping a failed node only reports the same failure again.
                let _ = node.stop();
                return Err(error);
            }
        };
        let mut carryover = node.stop_for_rollback().unwrap_or_else(|error| {
            tracing::warn!(%error, "the node did not stop cleanly for the rollback");
            Carryover::default()
        });
        if !self.rollbacks.admit(Instant::now()) {
            return Err(MemberError::TooManyRollbacks(reason));
        }
        self.void.extend(block);
        let deadline = Instant::now() + RESTART_TIMEOUT;
        loop {
            match self.repair_and_start(&mut carryover, should_stop) {
                Err(_) if Instant::now() < deadline && !should_stop() => {
                    std::thread::sleep(RESTART_RETRY)
                }
                started => return started,
            }
        }
    }

    fn start_from(
        &self,
        carryover: &mut Carryover,
        signer: Box<dyn Signer>,
    ) -> Result<RunningNode, MemberError> {
        let Environment { disk, clock, contact, .. } = &self.environment;
        let vote_key = signer.vote_key();
        let dir = &self.config.data;
        let auth = ClientAuth::service(&AuthDir::of(dir))?;
        let config = self.config.clone();
        let void = self.void.clone();
        let node = start_member(
            config,
            &self.options,
            signer,
            disk.clone(),
            clock.clone(),
            void,
            std::mem::take(carryover),
        )
        .map_err(|source| MemberError::Start { dir: dir.clone(), source: Box::new(source) })?;
        let proofs = directory::stored_proofs(dir).unwrap_or_default();
        let discovery = MembershipDiscovery::new(
            node.genesis(),
            &proofs,
            vote_key,
            contact.clone(),
            auth.clone(),
        );
        let genesis = LightClient::new(node.genesis()).ok();
        if let (Some((discovery, genesis)), Some(cluster)) =
            (discovery.zip(genesis), node.cluster())
        {
            let joined = discovery.light_client.clone();
            let health = node.health.clone();
            let own_vote_key = vote_key;
            let data = dir.clone();
            let fence = Fence { joined, genesis, own_vote_key, auth, data, health };
            fence.watch(Arc::downgrade(cluster));
            discovery.watch(Arc::downgrade(cluster));
        }
        Ok(node)
    }
}

/// Returns the error for a node that stopped by itself, because it failed or governors removed it.
fn failure(node: &RunningNode, reason: String) -> MemberError {
    let me = node.cluster().and_then(|cluster| cluster.membership().member(cluster.me).cloned());
    match me {
        Some(me) if me.status == MemberStatus::Removed => {
            MemberError::Removed { name: me.certificate.name, reason }
        }
        _ => MemberError::Failed(reason),
    }
}

/// The times of the rollbacks within the last [`ROLLBACK_WINDOW`].
#[derive(Default)]
struct RollbackLimiter(Vec<Instant>);

impl RollbackLimiter {
    /// Records a rollback and returns whether it is within the limit.
    fn admit(&mut self, now: Instant) -> bool {
        self.0.retain(|at| now.duration_since(*at) < ROLLBACK_WINDOW);
        self.0.push(now);
        self.0.len() <= ROLLBACKS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rollbacks_are_limited_within_a_sliding_window() {
        let mut limiter = RollbackLimiter::default();
        let start = Instant::now();
        assert!((0..ROLLBACKS_MAX).all(|_| limiter.admit(start)));
        assert!(!limiter.admit(start + ROLLBACK_WINDOW / 2));
        assert!(limiter.admit(start + ROLLBACK_WINDOW));
    }
}
