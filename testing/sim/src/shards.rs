//! Scripted runs of five sharded executors: the loss of a minority during a move, and a holder that
//! lies. [`Options::copies`](crate::Options::copies) shards the runs with random faults.

use crate::byzantine::ByzantineBehaviour;
use crate::checker::InvariantChecker;
use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::context::SimContext;
use crate::plan::Plan;
use crate::rng::SimRng;
use crate::time::{Rt, ms, since_start, sleep};
use crate::trace::Trace;
use kanjo_replica::shard::{ShardHost, ShardView};
use kanjo_types::quorum::FinalityMode;
use kanjo_types::shard::Partitions;
use openraft::AsyncRuntime;
use std::sync::Arc;
use std::time::Duration;

/// Deadline of each stage.
const DEADLINE: Duration = ms(30_000);
/// The member whose return starts the move.
const RETURNING: u16 = 4;
/// The stage at which a run ends if its liar is elected.
const LIAR_LEADS: &str = "the election of an honest leader";

/// A step of a move, which is reached when the first member reaches it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveStep {
    /// The leader has chosen a new placement.
    Assigned,
    /// A new holder has rebuilt its partitions.
    Acquired,
    /// An old holder has dropped some.
    Released,
    /// Every executor holds exactly its partitions.
    Settled,
}

impl MoveStep {
    /// All steps, in order.
    pub const ALL: [Self; 4] = [Self::Assigned, Self::Acquired, Self::Released, Self::Settled];
}

/// The events of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Script {
    /// These members lose power for good at a step of a move.
    Kill(Vec<u16>, MoveStep),
    /// This member lends wrong balances for as long as it is asked. Nobody asks the leader, so if
    /// it leads, the run is repeated with the next member.
    Lie(u16, LiarOutcome),
}

/// The state that a run with a lying holder must reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LiarOutcome {
    /// Further copies make its responses unnecessary, or it is excluded.
    Outvoted,
    /// It has lost its partitions. That takes a wrong response which precedes two right ones.
    Excluded,
}

/// A run violated an invariant or did not finish.
#[derive(Debug, thiserror::Error)]
#[error("stuck at: {stage:?}; violations: {violations:?}; last events: {tail:#?}")]
pub struct ScriptError {
    stage: Option<&'static str>,
    violations: Vec<String>,
    tail: Vec<String>,
}

/// Runs a script under load. Payments must go on afterwards, with all copies restored.
///
/// # Errors
/// Fails if they do not, or if an invariant is violated.
pub fn run(seed: u64, copies: u16, script: &Script) -> Result<(), ScriptError> {
    match (run_once(seed, copies, script), script) {
        (Err(it), Script::Lie(liar, outcome))
            if it.stage == Some(LIAR_LEADS) && it.violations.is_empty() =>
        {
            run_once(seed, copies, &Script::Lie((liar + 1) % 5, *outcome))
        }
        (result, _) => result,
    }
}

fn run_once(seed: u64, copies: u16, script: &Script) -> Result<(), ScriptError> {
    Rt::with_seed(seed).block_on(async move {
        let rng = SimRng::new(seed);
        let liar = if let Script::Lie(liar, _) = script { Some(*liar) } else { None };
        let plan = Plan {
            executors: 5,
            witnesses: 0,
            copies: Some(copies),
            finality: FinalityMode::Majority,
            floor: None,
            accounts: 12,
            byzantine_node: liar.map(|liar| (liar, ByzantineBehaviour::LyingHolder)),
            ..Plan::generate(&rng, None, None)
        };
        let checker = InvariantChecker::new(plan.genesis(), Arc::new(Trace::new(80, false)));
        let sim = Arc::new(SimContext::new(plan.genesis(), checker, &rng, None));
        let mut run =
            ScriptRun { cluster: Cluster::new(sim.clone(), plan.clone()), sim: &sim, copies };
        let clients = Clients::start(&sim, 2, plan.accounts);
        let stage = run.play(script).await.err();
        clients.stop();
        sim.checker.finish();
        let (violations, tail) = (sim.checker.violations(), sim.trace.tail());
        run.cluster.stop().await;
        let is_ok = stage.is_none() && violations.is_empty();
        is_ok.then_some(()).ok_or(ScriptError { stage, violations, tail })
    })
}

struct ScriptRun<'a> {
    sim: &'a SimContext,
    cluster: Cluster,
    copies: u16,
}

impl ScriptRun<'_> {
    /// Returns the stage that timed out.
    async fn play(&mut self, script: &Script) -> Result<(), &'static str> {
        // All members start with everything, so a liar can be excluded before they settle.
        let has_liar = matches!(script, Script::Lie(..));
        let is_placed = |it: &Self| it.is_settled(5) || (has_liar && it.is_settled(4));
        self.wait("the first placement", is_placed).await?;
        match script {
            Script::Kill(victims, step) => {
                self.start_move(*step).await?;
                victims.iter().for_each(|victim| self.cluster.crash(usize::from(*victim), None));
                self.wait("re-partitioning", |it| it.is_settled(5 - victims.len())).await?;
            }
            Script::Lie(liar, outcome) => {
                if self
                    .cluster
                    .running()
                    .any(|it| it.raft().is_some_and(|raft| raft.status().leader == Some(*liar)))
                {
                    return Err(LIAR_LEADS);
                }
                let is_excluded = |it: &Self| {
                    it.is_settled(4) && it.any_view(|view| view.assigned_to(*liar).is_empty())
                };
                let is_outvoted = |it: &Self| {
                    let copies = usize::from(it.copies) + 1;
                    *outcome == LiarOutcome::Outvoted
                        && Partitions::covered(it.held().iter().copied(), copies) == Partitions::ALL
                };
                self.wait("the dispute's end", |it| is_excluded(it) || is_outvoted(it)).await?;
            }
        }
        let paid = self.sim.checker.counts().0;
        self.wait("payments", |it| it.sim.checker.counts().0 >= paid + 5).await
    }

    /// Takes a member away and brings it back, and runs the second move up to `step`.
    async fn start_move(&mut self, step: MoveStep) -> Result<(), &'static str> {
        self.cluster.crash(RETURNING.into(), None);
        self.wait("the placement on four", |it| it.is_settled(4)).await?;
        let before = self.held();
        self.cluster.crash(RETURNING.into(), Some(ms(1)));
        let is_reached = |it: &Self| {
            let mut changes = before.iter().copied().zip(it.held());
            match step {
                MoveStep::Assigned => it.any_view(|view| !view.assigned_to(RETURNING).is_empty()),
                MoveStep::Acquired => changes.any(|(old, new)| !(new - old).is_empty()),
                MoveStep::Released => changes.any(|(old, new)| !(old - new).is_empty()),
                MoveStep::Settled => it.is_settled(5),
            }
        };
        self.wait("the step of the move", is_reached).await
    }

    fn held(&self) -> Vec<Partitions> {
        self.cluster.running().map(|member| member.ledger.read().held()).collect()
    }

    fn any_view(&self, test: impl Fn(&ShardView) -> bool) -> bool {
        self.cluster.running().any(|member| test(&member.shards().view.lock()))
    }

    /// Returns whether this many members hold partitions, with exactly the configured copies.
    fn is_settled(&self, holders: usize) -> bool {
        let held = self.held();
        held.iter().filter(|it| !it.is_empty()).count() == holders
            && held.iter().map(|it| it.0.count_ones()).sum::<u32>()
                == u64::BITS * u32::from(self.copies)
            && Partitions::covered(held.iter().copied(), self.copies.into()) == Partitions::ALL
    }

    async fn wait(
        &mut self,
        stage: &'static str,
        is_done: impl Fn(&Self) -> bool,
    ) -> Result<(), &'static str> {
        let deadline = since_start() + DEADLINE;
        while !is_done(self) {
            if since_start() > deadline {
                return Err(stage);
            }
            self.cluster.supervise().await;
            sleep(ms(1)).await;
        }
        Ok(())
    }
}
