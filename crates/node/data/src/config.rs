//! Node configuration.

use kanjo_auth::{AccessConfig, PlannerAddress};
use kanjo_cache::Budget;
use kanjo_http::WebApp;
use kanjo_limits::{Limits, Memory};
use kanjo_replica::pipeline::splitter::SplitPolicy;
use kanjo_types::Hash;
use kanjo_types::signature::SecretKey;
use kanjo_types::sub_chain::SUB_CHAINS_MAX;
use kanjo_types::{Amount, TokenId};
use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::sync::Arc;

/// The configuration of a node. [`Config::new`] returns the defaults.
#[derive(Debug, Clone)]
pub struct Config {
    /// The data directory, created by [`crate::persist::data::create`].
    pub data: PathBuf,
    /// The address of the HTTP API; loopback by default. Any other needs TLS and credentials.
    pub listen: SocketAddr,
    /// Settings of access control that override the files in the data directory's `auth`.
    pub access: AccessConfig,
    /// The hash that a single node reports for its binary. `None` measures this process. A test
    /// program that embeds a node can set it, instead of hashing itself in every test.
    pub binary_hash: Option<Hash>,
    /// Time after its first transaction at which a block is closed, in milliseconds.
    pub block_interval_ms: u64,
    /// Whether a small block is closed before that time if the pipeline is idle.
    pub closes_blocks_early: bool,
    /// Number of transactions at which a block is closed.
    pub block_transactions_max: usize,
    /// Approximate size in bytes at which a block is closed. It counts the transactions and the
    /// rows they change other than balances.
    pub block_bytes_max: usize,
    /// The memory for the state and the other caches, in bytes. It bounds what grows with the
    /// ledger.
    pub cache_bytes: usize,
    /// The longest time between two flushes of the state while the ledger changes, in seconds.
    pub flush_interval_s: u64,
    /// Number of signature verification threads; 0 for one per core. Half as many hash the state
    /// trees of a large block.
    pub verify_threads: usize,
    /// Maximum number of sub-chains, from 1 (never split) to 16; 0 for one per two verification
    /// threads, because signatures need the other cores.
    pub sub_chains_max: usize,
    /// The payments per second above which the chain, or a sub-chain, splits.
    pub split_rate: u64,
    /// Size of a block log segment, in bytes. Scrubbing reads a whole one, so the default is lower
    /// in a process with little memory.
    pub segment_bytes: u64,
    /// The free disk space below which only operators and governors can submit, in bytes. If
    /// `None`, that of four segments, because the log takes its space a segment at a time.
    pub disk_reserve_bytes: Option<u64>,
    /// The SQL process to which `POST /v1/sql/plan` is relayed, if this node has one.
    pub sql_planner: Option<PlannerAddress>,
    /// The limits of the HTTP API, for each client and for all together.
    pub limits: Limits,
    /// The web application that is served at `/`.
    pub web: WebApp,
    /// The metrics of the continuous backup, if there is one.
    pub backup: Option<crate::backup_status::BackupStatus>,
    /// The message broker, if there is one.
    pub broker: Option<BrokerConfig>,
    /// The user who registers strangers' passkeys, if the node offers sign-up.
    pub sponsor: Option<Sponsor>,
    /// The retention policy applied while the node runs. If `None`, all blocks stay in the data
    /// directory.
    pub archiving: Option<RetentionPolicy>,
    /// How a node builds and uses snapshots.
    pub snapshots: SnapshotPolicy,
    /// The longest downtime across a reboot that the wall clock may claim without a confirmation,
    /// in milliseconds. The default is below the smallest error of a time zone.
    pub downtime_max_ms: u64,
    /// The current time according to the operator, in milliseconds since 1970-01-01 UTC. It
    /// confirms the wall clock if that agrees.
    pub confirmed_time_ms: Option<u64>,
}

/// A message broker, and what a node uses it for.
#[derive(Debug, Clone)]
pub struct BrokerConfig {
    /// The broker.
    pub broker: Arc<kanjo_broker::Broker>,
    /// Whether a member exchanges votes and finality announcements through it.
    pub votes: bool,
    /// Whether the node consumes the transaction queue while it has the messaging role.
    pub transactions: bool,
    /// The API key with which it submits those transactions. Without one, it is anonymous.
    pub api_key_file: Option<PathBuf>,
}

/// The user in whose name a node registers strangers.
#[derive(Debug, Clone)]
pub struct Sponsor {
    /// The only key of a user who may register others.
    pub key: Arc<SecretKey>,
    /// Limit on sign-ups in an hour of the clock.
    pub sign_ups_per_hour: u32,
    /// What the sponsor issues to each new wallet. For development ledgers only.
    pub sample_money: Vec<(TokenId, Amount)>,
}

/// The retention policy: which blocks leave the data directory, and where they go.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetentionPolicy {
    /// The minimum age of a block, in milliseconds.
    pub older_than_ms: u64,
    /// The absolute path of the archive directory, or an `s3://` URL. If `None`, the blocks are
    /// deleted; on a cluster member, only those that a snapshot replaces and no peer lacks.
    pub to: Option<PathBuf>,
}

/// How a node builds and uses snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotPolicy {
    /// The minimum number of transactions and blocks between two snapshots. It grows with the
    /// number of rows. Give all members the same value.
    pub interval_transactions: NonZeroU64,
    /// Whether a new member executes all blocks, unless the leader has pruned them, instead of
    /// starting from a snapshot.
    pub full_history: bool,
}

impl Default for SnapshotPolicy {
    fn default() -> Self {
        Self { interval_transactions: NonZeroU64::MIN.saturating_add(99_999), full_history: false }
    }
}

/// The ratio of a node's whole memory to its cache.
const MEMORY_PER_CACHE: usize = 4;
/// The least memory to which a node can fit its buffers and limits, in MiB.
const MEMORY_MIB_MIN: usize = 512;

/// Returns the default of [`Config::cache_bytes`].
fn default_cache_bytes() -> usize {
    (Memory::of_process().mib() / MEMORY_PER_CACHE) << 20
}

/// The division of [`Config::cache_bytes`], in bytes.
pub struct CacheShares {
    /// Rows and digests.
    pub(crate) state: Budget,
    /// The state store's blocks, filters and block indexes.
    pub(crate) store_blocks: usize,
    /// The same of the index.
    pub(crate) index_blocks: usize,
    /// Decompressed public keys.
    pub keys: usize,
    /// The rows of a snapshot that is being built.
    pub(crate) snapshot: usize,
}

impl Config {
    /// Returns the memory to which a node with a cache of `cache_mib` fits everything else, in MiB.
    #[must_use]
    pub fn memory_mib_for_cache(cache_mib: usize) -> usize {
        cache_mib.saturating_mul(MEMORY_PER_CACHE).max(MEMORY_MIB_MIN)
    }

    /// Divides the cache memory among its users.
    pub fn cache_shares(&self) -> CacheShares {
        let unit = self.cache_bytes / 16;
        let (store_blocks, snapshot) = (2 * unit, unit.min(256 << 20));
        let (index_blocks, keys) = (unit.min(64 << 20), (2 * unit).min(128 << 20));
        let state = Budget::of(self.cache_bytes - store_blocks - index_blocks - keys - snapshot);
        CacheShares { state, store_blocks, index_blocks, keys, snapshot }
    }

    /// Returns the memory that a trial balance takes besides the caches while it runs, in bytes.
    pub fn trial_balance_bytes(&self) -> usize {
        (self.cache_bytes / 16).min(48 << 20)
    }

    /// Returns the default configuration for the data directory `data`.
    #[must_use]
    pub fn new(data: impl Into<PathBuf>) -> Self {
        Self {
            data: data.into(),
            listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 8480)),
            access: AccessConfig::default(),
            binary_hash: None,
            block_interval_ms: 4,
            closes_blocks_early: true,
            block_transactions_max: 8_192,
            block_bytes_max: 8 << 20,
            cache_bytes: default_cache_bytes(),
            flush_interval_s: 60,
            verify_threads: 0,
            sub_chains_max: 0,
            split_rate: 50_000,
            segment_bytes: (Memory::of_process().scale(64).max(8) as u64) << 20,
            disk_reserve_bytes: None,
            sql_planner: None,
            limits: Limits::default(),
            web: WebApp::default(),
            backup: None,
            broker: None,
            sponsor: None,
            archiving: None,
            snapshots: SnapshotPolicy::default(),
            downtime_max_ms: 30 * 60_000,
            confirmed_time_ms: None,
        }
    }

    /// Returns the place to which old blocks are moved, if there is one.
    pub fn archive(&self) -> Option<PathBuf> {
        self.archiving.as_ref()?.to.clone()
    }

    /// Returns [`Self::disk_reserve_bytes`], or its default.
    pub fn disk_reserve(&self) -> u64 {
        self.disk_reserve_bytes.unwrap_or(self.segment_bytes.saturating_mul(4))
    }

    /// Returns when, and into how many sub-chains, the chain splits.
    pub fn split_policy(&self) -> SplitPolicy {
        let wanted = match self.sub_chains_max {
            0 => self.verify_threads() / 2,
            wanted => wanted,
        };
        SplitPolicy { sub_chains_max: wanted.clamp(1, SUB_CHAINS_MAX), split_rate: self.split_rate }
    }

    /// Returns the number of verification threads, which is at least 1.
    pub fn verify_threads(&self) -> usize {
        match self.verify_threads {
            0 => crate::parallel::cores(),
            threads => threads,
        }
    }
}
