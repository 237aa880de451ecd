//! Collusion with stolen vote keys: several members bypass their sentinels and attack together, one
//! of them as the leader.
//!
//! Only safety is judged, from every vote that was ever sent: whether the votes suffice for two
//! certificates at one height, or for a header that no honest executor computed. Liveness is not,
//! because such a leader can make honest members stop under any finality mode.

use crate::byzantine::ByzantineBehaviour;
use crate::checker::InvariantChecker;
use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::context::SimContext;
use crate::net::NetworkConditions;
use crate::plan::{Fault, Plan, UNLIMITED_CACHE};
use crate::rng::SimRng;
use crate::time::{Rt, ms, since_start, sleep};
use crate::trace::Trace;
use kanjo_types::quorum::FinalityMode;
use openraft::AsyncRuntime;
use std::sync::Arc;
use std::time::Duration;

const TICK: Duration = ms(5);
/// Interval between attempts to make the first liar the leader, and their maximum number.
const TAKEOVER_INTERVAL: Duration = ms(300);
const TAKEOVERS_MAX: u32 = 20;
const ATTACK_TIME: Duration = ms(800);

/// The aim of the liars.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attack {
    /// The leader sends different entries to two halves of the honest members, and all liars vote
    /// for both.
    SecondHistory,
    /// The leader proposes a wrong state root, and all liars vote for it.
    WrongResult,
}

/// A scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Collusion {
    /// The finality mode of the genesis.
    pub finality: FinalityMode,
    /// Number of members, all of them executors.
    pub executors: u16,
    /// Number of them whose keys are stolen: the lowest member numbers.
    pub liars: u16,
    /// Their aim.
    pub attack: Attack,
}

/// The result of a scenario, in numbers of heights.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The attack was carried out in full: all liars voted for the wrong header, or for two headers
    /// that each got an honest vote.
    pub attempts: u64,
    /// Two headers have a certificate.
    pub second_histories: u64,
    /// A header has a certificate without any honest vote.
    pub wrong_results: u64,
}

impl Collusion {
    /// Runs the scenario for `seed`.
    #[must_use]
    pub fn simulate(self, seed: u64) -> Outcome {
        Rt::with_seed(seed).block_on(self.run(seed))
    }

    fn plan(self, rng: &SimRng) -> Plan {
        let behaviour = match self.attack {
            Attack::SecondHistory => ByzantineBehaviour::Equivocator,
            Attack::WrongResult => ByzantineBehaviour::Liar,
        };
        Plan {
            executors: self.executors,
            witnesses: 0,
            finality: self.finality,
            floor: None,
            byzantine_node: Some((0, behaviour)),
            stolen_keys: self.liars,
            network: NetworkConditions::default(),
            // This fault prefers the Byzantine node.
            faults: vec![Fault::TransferLeadership],
            cache_sizes: UNLIMITED_CACHE,
            ..Plan::generate(rng, None, None)
        }
    }

    async fn run(self, seed: u64) -> Outcome {
        let rng = SimRng::new(seed);
        let plan = self.plan(&rng);
        let checker = InvariantChecker::new(plan.genesis(), Arc::new(Trace::new(0, false)));
        let sim = Arc::new(SimContext::new(plan.genesis(), checker, &rng, None));
        // The liars behave until they lead, or they would be quarantined before their attack.
        sim.stop_adversary();
        let mut cluster = Cluster::new(sim.clone(), plan.clone());
        let clients = Clients::start(&sim, plan.accounts, plan.accounts);
        for _ in 0..TAKEOVERS_MAX {
            run_for(&mut cluster, TAKEOVER_INTERVAL).await;
            if !cluster.running().any(|member| member.me == 0 && member.is_leader()) {
                cluster.inject_fault();
            } else if sim.checker.counts().0 > 0 {
                break;
            }
        }
        sim.start_adversary();
        run_for(&mut cluster, ATTACK_TIME).await;
        clients.stop();
        cluster.stop().await;
        self.judge(&sim.checker)
    }

    fn judge(self, checker: &InvariantChecker) -> Outcome {
        let mut outcome = Outcome::default();
        for tallies in checker.tallies() {
            let (mut deceived, mut invented, mut certified, mut wrong) = (0, false, 0, false);
            for (voters, is_certified) in tallies {
                let by_all_liars = (0..self.liars).all(|liar| voters.contains(&liar));
                let is_honest = voters.iter().any(|voter| *voter >= self.liars);
                deceived += u32::from(by_all_liars && is_honest);
                invented |= by_all_liars && !is_honest;
                certified += u32::from(is_certified);
                wrong |= is_certified && !is_honest;
            }
            outcome.attempts += u64::from(match self.attack {
                Attack::SecondHistory => deceived > 1,
                Attack::WrongResult => invented,
            });
            outcome.second_histories += u64::from(certified > 1);
            outcome.wrong_results += u64::from(wrong);
        }
        outcome
    }
}

pub(crate) async fn run_for(cluster: &mut Cluster, time: Duration) {
    let end = since_start() + time;
    while since_start() < end {
        cluster.supervise().await;
        sleep(TICK).await;
    }
}
