//! The scenario of a run (cluster size, faults and Byzantine behaviour), generated from its seed.

use crate::byzantine::ByzantineBehaviour;
use crate::context::{InjectedBug, NodeSettings, Timing, Writer};
use crate::net::NetworkConditions;
use crate::rng::SimRng;
use kanjo_types::Genesis;
use kanjo_types::invariant::narrow;
use kanjo_types::membership::MemberKind;
use kanjo_types::quorum::{FinalityMode, Quorum};

/// The sizes of cache that members pick from, in bytes: one that keeps nothing, one that keeps a
/// few dozen rows, and one that keeps everything.
const CACHE_SIZES: &[usize] = &[0, 48 << 10, usize::MAX, usize::MAX];
/// For scenarios that the cache would only slow down.
pub(crate) const UNLIMITED_CACHE: &[usize] = &[usize::MAX];

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A node loses power and restarts soon.
    Crash,
    /// A node loses power in the middle of a write.
    TornCrash,
    /// A node loses power for long enough to be ejected.
    LongCrash,
    /// All nodes lose power at once.
    PowerCut,
    /// The network splits into two groups.
    Partition,
    /// A node can only send, or only receive.
    OneWay,
    /// A disk becomes slow.
    SlowDisk,
    /// Some writes of a node hang, and it may lose power meanwhile.
    HungDisk,
    /// A disk becomes full.
    FullDisk,
    /// The state store of a running node is damaged, so that reads fail.
    DamagedStore,
    /// A node leaves the quorum, stops and rejoins.
    Leave,
    /// A sentinel is temporarily unavailable.
    SentinelOutage,
    /// The leader is asked to transfer leadership.
    TransferLeadership,
    /// Governors lower the quorum floor to one signer.
    LowerFloor,
    /// Governors admit a node.
    Admit,
    /// A node's disk, or a part of it, is wiped or restored from a backup.
    DiskLoss,
    /// The same, after which only that node and one that missed recent blocks are up.
    DiskLossWithStaleNode,
    /// A wall clock jumps ahead or back.
    ClockJump,
    /// A node reboots with a wrong wall clock.
    ClockReboot,
    /// The leader cannot send, cannot receive, or neither, for long enough to step down.
    IsolateLeader,
}

impl Fault {
    /// Returns whether every machine keeps running, and with it its ledger clock.
    fn spares_clocks(self) -> bool {
        use Fault::{Admit, ClockReboot, Crash, LongCrash, PowerCut, TornCrash};
        !matches!(
            self,
            Crash
                | TornCrash
                | LongCrash
                | PowerCut
                | ClockReboot
                | Admit
                | Self::HungDisk
                | Self::DiskLoss
                | Self::DiskLossWithStaleNode
        )
    }

    const ALL: [Self; 19] = [
        Self::Crash,
        Self::TornCrash,
        Self::LongCrash,
        Self::PowerCut,
        Self::Partition,
        Self::OneWay,
        Self::SlowDisk,
        Self::HungDisk,
        Self::FullDisk,
        Self::DamagedStore,
        Self::Leave,
        Self::SentinelOutage,
        Self::TransferLeadership,
        Self::Admit,
        Self::DiskLoss,
        Self::DiskLossWithStaleNode,
        Self::ClockJump,
        Self::ClockReboot,
        Self::IsolateLeader,
    ];
}

/// The way in which a minority stays broken while the others must make progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// It has no power, and one member may return from a backup.
    Down,
    /// It cannot send, cannot receive, or neither.
    CutOff,
    /// These writes hang.
    Hung(Writer),
}

/// The scenario of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Number of executors in the genesis.
    pub executors: u16,
    /// Number of witnesses in the genesis.
    pub witnesses: u16,
    /// The finality mode of the genesis.
    pub finality: FinalityMode,
    /// The quorum floor of the genesis, if it is not the default.
    pub floor: Option<Quorum>,
    /// Nodes below this number bypass their sentinels and behave like the Byzantine node.
    pub stolen_keys: u16,
    /// Number of accounts, each with one paying client.
    pub accounts: u64,
    /// The Byzantine node and its behaviour, if any.
    pub byzantine_node: Option<(u16, ByzantineBehaviour)>,
    /// Network conditions during the fault phase.
    pub network: NetworkConditions,
    /// Kinds of fault to inject.
    pub faults: Vec<Fault>,
    /// Typical time between two faults, in milliseconds.
    pub pause_ms: u64,
    /// Duration of the fault phase, in milliseconds.
    pub faults_ms: u64,
    /// The outage of a minority that follows the fault phase, if any.
    pub outage: Option<Outage>,
    /// Maximum clock skew, in milliseconds.
    pub skew_ms: u64,
    /// The node whose wall clock may be wrong. If `None`, all may be, and none reboots.
    pub wrong_clock: Option<u16>,
    /// The timeouts of all nodes.
    pub timing: Timing,
    /// The sizes of the cache that each start of a node picks from, in bytes.
    pub cache_sizes: &'static [usize],
}

impl Plan {
    /// Generates the plan for a seed. With an injected bug, every plan includes the conditions that
    /// expose it.
    #[must_use]
    pub fn generate(rng: &SimRng, bug: Option<InjectedBug>, faults_ms: Option<u64>) -> Self {
        let executors = rng.pick(&[3, 3, 3, 4, 5]).unwrap_or(3);
        let witnesses = rng.pick(&[0, 0, 1]).unwrap_or(0);
        let byzantine = Self::byzantine_behaviour(rng, bug);
        let number: u16 = rng.below_as(3);
        let severity = rng.below(3);
        let network = NetworkConditions {
            loss_ppm: rng.below_as(30_000 * severity + 1),
            duplicate_ppm: rng.below_as(30_000 * severity + 1),
            slow_ppm: rng.below_as(100_000 * severity + 1),
            slow_max_us: rng.between(2_000, 60_000),
            // Long enough for several appends to be in flight.
            latency: crate::time::ms(if bug.is_none() { 4 * severity } else { 0 }),
            ..NetworkConditions::default()
        };
        let mut faults = Self::faults(rng, bug);
        let reboots = faults.iter().any(|fault| !fault.spares_clocks());
        // Members leave or are ejected only under a low floor, so half of the runs have one.
        let (mut finality, mut floor) = (FinalityMode::Majority, None);
        match rng.below(4) {
            _ if bug.is_some() => {}
            0 => floor = Some(Quorum::ONE),
            1 => faults.push(Fault::LowerFloor),
            2 if executors >= 4 => finality = FinalityMode::Byzantine,
            _ => {}
        }
        let hung = Outage::Hung(Writer::pick(rng));
        let plan = Self {
            executors,
            witnesses,
            finality,
            floor,
            stolen_keys: 0,
            accounts: rng.between(3, 6),
            byzantine_node: byzantine.map(|byzantine| (number, byzantine)),
            network,
            wrong_clock: (reboots || byzantine.is_some() || rng.below(2) == 0)
                // The clock of a Byzantine node is faulty anyway.
                .then(|| {
                    if byzantine.is_some() {
                        number
                    } else {
                        rng.below_as(u64::from(executors + witnesses))
                    }
                }),
            faults,
            pause_ms: rng.between(100, 800),
            faults_ms: faults_ms.unwrap_or_else(|| rng.between(2_000, 6_000)),
            outage: rng.pick(&[Outage::Down, Outage::CutOff, hung, hung]).filter(|_| bug.is_none()),
            skew_ms: rng.pick(&[0, 5, 200]).unwrap_or(0),
            timing: Timing::Short,
            cache_sizes: match bug {
                None | Some(InjectedBug::FlushEarly) => CACHE_SIZES,
                Some(_) => UNLIMITED_CACHE,
            },
        };
        if bug == Some(InjectedBug::NoRecovery) {
            // A stale and a damaged node are a majority only of three voters.
            let faults =
                vec![Fault::DiskLoss, Fault::DiskLossWithStaleNode, Fault::DiskLossWithStaleNode];
            return Self { executors: 3, witnesses: 0, faults, ..plan };
        }
        if bug != Some(InjectedBug::GuardOff) {
            return plan;
        }
        // Two conflicting blocks can both reach a quorum only if the Byzantine vote is decisive,
        // which needs exactly three voters.
        let (faults, network) = (vec![Fault::TransferLeadership], NetworkConditions::default());
        Self { executors: 3, witnesses: 0, faults, network, pause_ms: 300, ..plan }
    }

    fn faults(rng: &SimRng, bug: Option<InjectedBug>) -> Vec<Fault> {
        use Fault::{Crash, DamagedStore, FullDisk, HungDisk, TornCrash};
        let mut faults: Vec<Fault> = Fault::ALL.into_iter().filter(|_| rng.below(2) == 0).collect();
        if faults.is_empty() || bug == Some(InjectedBug::NoRollback) {
            faults.extend([Crash, Fault::Partition]);
        }
        match bug {
            Some(InjectedBug::TrustWallClock) => {
                // Jumps are frequent, so that a wrong clock soon leads.
                faults = vec![Fault::ClockJump, Fault::ClockJump, Fault::TransferLeadership];
                faults.extend((rng.below(2) == 0).then_some(Fault::ClockReboot));
            }
            Some(InjectedBug::NoStepDown) => faults = vec![Fault::IsolateLeader],
            Some(InjectedBug::FlushEarly) => {
                faults = vec![Crash, TornCrash, DamagedStore, DamagedStore, FullDisk, HungDisk];
            }
            _ => {}
        }
        faults
    }

    fn byzantine_behaviour(rng: &SimRng, bug: Option<InjectedBug>) -> Option<ByzantineBehaviour> {
        let single = rng.pick(&ByzantineBehaviour::ALL);
        match (bug, rng.below(6)) {
            (Some(InjectedBug::GuardOff), _) => Some(ByzantineBehaviour::Equivocator),
            (None, 0 | 1) => single,
            (None, 2) => Some(ByzantineBehaviour::Saboteur),
            (Some(_), _) | (None, 3..) => None,
        }
    }

    /// Returns the genesis of the run.
    #[must_use]
    pub fn genesis(&self) -> Genesis {
        let mut genesis = crate::fixtures::genesis(self.executors, self.witnesses, self.accounts);
        (genesis.cluster.finality, genesis.cluster.floor) = (self.finality, self.floor);
        genesis
    }

    /// Generates the settings of node `number`.
    #[must_use]
    pub fn settings(&self, number: u16, rng: &SimRng) -> NodeSettings {
        let is_witness = number >= self.executors && number < self.executors + self.witnesses;
        let kind = if is_witness { MemberKind::Witness } else { MemberKind::Executor };
        let has_stolen_key = number < self.stolen_keys;
        let byzantine = self
            .byzantine_node
            .filter(|(byzantine_node, _)| *byzantine_node == number || has_stolen_key)
            .map(|(_, byzantine)| byzantine);
        let ahead: i64 = rng.below_as(self.skew_ms * 2 + 1);
        let skew_ms = ahead - narrow::<i64, _>(self.skew_ms, "the skew is small");
        let Self { timing, cache_sizes, .. } = *self;
        NodeSettings { kind, skew_ms, byzantine, has_stolen_key, timing, cache_sizes }
    }
}
