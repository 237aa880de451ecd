//! State shared by all parts of a run: the genesis, the network, the invariant checker and the
//! trace.

use crate::byzantine::{Adversary, ByzantineBehaviour};
use crate::checker::InvariantChecker;
use crate::clocks::Clocks;
use crate::member::StorageCounts;
use crate::net::Net;
use crate::rng::SimRng;
use crate::time::{ms, since_start};
use crate::trace::Trace;
use kanjo_consensus::log::WriteMode;
use kanjo_consensus::raft::RaftConfig;
use kanjo_replica::control::Timeouts;
use kanjo_types::membership::MemberKind;
use kanjo_types::{ChainId, Genesis};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A deliberate bug that the simulator must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedBug {
    /// The sentinel of an equivocating leader signs anything.
    GuardOff,
    /// A node's own vote makes a height final.
    QuorumOfOne,
    /// Clients get their response as soon as a block is produced, before it is final.
    AcknowledgeEarly,
    /// A node that executed uncommitted blocks continues without rolling back.
    NoRollback,
    /// A node that has lost its disk takes part at once.
    NoRecovery,
    /// Leaders date blocks by their wall clock, and followers accept any time.
    TrustWallClock,
    /// A leader never steps down by itself.
    NoStepDown,
    /// A flush is written before the certificate of its height.
    FlushEarly,
    /// A transfer must complete within its time to live, however slow the link is.
    FixedDeadlines,
    /// A leader queues every request.
    NoShedding,
    /// A leader takes its peers' flushes for instantaneous.
    YieldToEquals,
}

impl InjectedBug {
    /// All bugs, with their command-line names.
    pub const ALL: [(Self, &str); 8] = [
        (Self::GuardOff, "guard-off"),
        (Self::QuorumOfOne, "quorum-of-one"),
        (Self::AcknowledgeEarly, "acknowledge-early"),
        (Self::NoRollback, "no-rollback"),
        (Self::NoRecovery, "no-recovery"),
        (Self::TrustWallClock, "trust-wall-clock"),
        (Self::NoStepDown, "no-step-down"),
        (Self::FlushEarly, "flush-early"),
    ];
}

/// The timeouts of Raft and of the control plane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timing {
    /// About a third of the defaults, so that a short run sees many elections and ejections.
    Short,
    /// The defaults of a real node.
    Production,
}

impl Timing {
    pub(crate) fn raft(self, is_witness: bool) -> RaftConfig {
        let config = RaftConfig { write_mode: WriteMode::Task, ..RaftConfig::default() };
        let config = match self {
            Self::Production => config,
            Self::Short => RaftConfig {
                heartbeat_ms: 40,
                election_min_ms: 150,
                election_max_ms: 300,
                entries_per_append: 64,
                ..config
            },
        };
        if is_witness { config.for_witness() } else { config }
    }

    pub(crate) fn timeouts(self) -> Timeouts {
        match self {
            Self::Production => Timeouts::default(),
            Self::Short => Timeouts {
                request: ms(500),
                survey: ms(300),
                pause: ms(3_000),
                commit: ms(4_000),
                eject_after: ms(1_500),
            },
        }
    }
}

/// A part of a member whose disk writes can hang.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writer {
    /// The Raft log and the election vote.
    Log,
    /// The certificate log.
    Certificates,
    /// The sentinel's double-sign guard.
    Sentinel,
    /// The state store.
    State,
}

impl Writer {
    /// Picks a writer, most often the log.
    pub(crate) fn pick(rng: &SimRng) -> Self {
        let writers = [Self::Log, Self::Log, Self::Certificates, Self::Sentinel, Self::State];
        rng.pick(&writers).unwrap_or(Self::Log)
    }
}

/// A node's settings, which persist across restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeSettings {
    /// Executor or witness.
    pub kind: MemberKind,
    /// Clock skew in milliseconds.
    pub skew_ms: i64,
    /// The node's Byzantine behaviour, if any.
    pub byzantine: Option<ByzantineBehaviour>,
    /// Whether the node signs with the raw vote key, bypassing its sentinel.
    pub has_stolen_key: bool,
    /// Its timeouts.
    pub timing: Timing,
    /// The sizes of the cache that each start picks from, in bytes.
    pub cache_sizes: &'static [usize],
}

/// The shared state of a run.
pub struct SimContext {
    /// The ledger's genesis.
    pub genesis: Genesis,
    /// The chain id, which is the digest of the genesis.
    pub chain: ChainId,
    /// The injected bug, if any.
    pub injected_bug: Option<InjectedBug>,
    /// The shared random stream.
    pub rng: SimRng,
    /// The simulated network.
    pub net: Arc<Net>,
    /// The event trace.
    pub trace: Arc<Trace>,
    /// The invariant checker.
    pub checker: InvariantChecker,
    /// The state of the Byzantine adversary.
    pub adversary: Adversary,
    /// The machines' clocks.
    pub clocks: Clocks,
    /// The flushes, rollbacks and recoveries so far.
    pub storage: Mutex<StorageCounts>,
    /// Maximum write latency of each slow disk, in microseconds.
    slow_disks: Mutex<BTreeMap<u16, u64>>,
    /// The time that one writer's flush takes on every member, on top of its random one.
    pub(crate) flush_time: Mutex<Option<(Writer, Duration)>>,
    /// Whether this is a [stress scenario](crate::stress).
    pub(crate) is_stressed: bool,
    /// The writer that hangs on each node, and until when.
    hung_writers: Mutex<BTreeMap<u16, (Writer, Duration)>>,
    /// The end of the outage of each unavailable sentinel.
    sentinel_outages: Mutex<BTreeMap<u16, Duration>>,
    is_adversary_active: AtomicBool,
}

impl SimContext {
    /// Creates the shared state, with no members or faults yet.
    #[must_use]
    pub fn new(
        genesis: Genesis,
        checker: InvariantChecker,
        rng: &SimRng,
        injected_bug: Option<InjectedBug>,
    ) -> Self {
        Self {
            chain: genesis.chain_id(),
            genesis,
            injected_bug,
            rng: rng.fork(),
            net: Arc::new(Net::new(rng.fork())),
            trace: checker.trace(),
            checker,
            adversary: Adversary::default(),
            clocks: Clocks::default(),
            storage: Mutex::default(),
            slow_disks: Mutex::default(),
            flush_time: Mutex::default(),
            is_stressed: false,
            hung_writers: Mutex::default(),
            sentinel_outages: Mutex::default(),
            is_adversary_active: AtomicBool::new(true),
        }
    }

    /// Returns the latency of a node's next write.
    #[must_use]
    pub fn disk_latency(&self, number: u16) -> Duration {
        let slow = self.slow_disks.lock().get(&number).copied();
        self.rng.micros(50, slow.unwrap_or(400))
    }

    /// Makes a disk slow, or with `None` restores its normal speed.
    pub fn set_disk(&self, number: u16, slow_max_us: Option<u64>) {
        let mut slow = self.slow_disks.lock();
        match slow_max_us {
            Some(max_us) => slow.insert(number, max_us),
            None => slow.remove(&number),
        };
    }

    /// Makes one of a node's writers hang until `until`.
    pub fn hang_writes(&self, number: u16, writer: Writer, until: Duration) {
        self.hung_writers.lock().insert(number, (writer, until));
    }

    /// Returns the writer that currently hangs on a node.
    #[must_use]
    pub fn hung_writer(&self, number: u16) -> Option<Writer> {
        let (writer, until) = *self.hung_writers.lock().get(&number)?;
        (until > since_start()).then_some(writer)
    }

    /// Makes a node's sentinel unavailable until `until`.
    pub fn suspend_sentinel(&self, number: u16, until: Duration) {
        self.sentinel_outages.lock().insert(number, until);
    }

    /// Returns whether a node's sentinel is currently unavailable.
    #[must_use]
    pub fn is_sentinel_unavailable(&self, number: u16) -> bool {
        self.sentinel_outages.lock().get(&number).is_some_and(|until| *until > since_start())
    }

    /// Restores the speed of all disks and ends all sentinel outages.
    pub fn clear_machine_faults(&self) {
        self.slow_disks.lock().clear();
        self.hung_writers.lock().clear();
        self.sentinel_outages.lock().clear();
    }

    /// Returns whether Byzantine members are still misbehaving.
    #[must_use]
    pub fn is_adversary_active(&self) -> bool {
        self.is_adversary_active.load(Ordering::Acquire)
    }

    /// Makes Byzantine members misbehave from now on.
    pub fn start_adversary(&self) {
        self.is_adversary_active.store(true, Ordering::Release);
    }

    /// Makes Byzantine members behave correctly from now on.
    pub fn stop_adversary(&self) {
        self.is_adversary_active.store(false, Ordering::Release);
    }
}
