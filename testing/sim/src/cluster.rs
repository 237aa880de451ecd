//! The simulated cluster: node life cycles, disks that outlive processes, and fault injection.

mod disk_loss;
mod minority;

use crate::clients::Clients;
use crate::clocks;
use crate::context::{NodeSettings, SimContext, Writer};
use crate::error::StartError;
use crate::fixtures;
use crate::member::{self, ExitReason, Member, RetainedState};
use crate::net::Cut;
use crate::plan::{Fault, Plan};
use crate::rng::SimRng;
use crate::time::{clock_ms, ms, since_start, sleep, spawn, timeout};
use kanjo_replica::control::LeaveError;
use kanjo_replica::control::manager::ToManager;
use kanjo_replica::departure::Departure;
use kanjo_store::faults::FaultyDisk;
use kanjo_types::invariant::narrow;
use kanjo_types::membership::{MemberKind, MemberStatus, MembershipChange};
use kanjo_types::{Hash, Operation};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Number of consecutive failed starts that counts as a violation.
const STARTS_MAX: u32 = 5;

/// A node: its persistent state, and its process while it runs.
struct Node {
    number: u16,
    settings: NodeSettings,
    disk: FaultyDisk,
    member: Option<Arc<Member>>,
    /// Blocks whose re-execution on this node differed from the leader's result.
    void: BTreeSet<(u64, Hash)>,
    /// The in-memory state, between the stop for a rollback and the next start.
    retained: Option<RetainedState>,
    /// When to restart a stopped node.
    start_at: Option<Duration>,
    /// When the node loses power, if its disk is set to fail mid-write.
    dies_at: Option<Duration>,
    /// When the node loses power, if that is to happen while its disk hangs.
    resets_at: Option<Duration>,
    /// Signals completion while the node is leaving the quorum.
    leave_result: Option<oneshot::Receiver<Result<(), LeaveError>>>,
    /// Whether the node hit a fatal error and must not be restarted.
    failed: bool,
    failed_starts: u32,
    /// What was durable when its last process ended.
    durable: disk_loss::DurableState,
}

/// All nodes of a run, and the fault injector.
pub struct Cluster {
    sim: Arc<SimContext>,
    plan: Plan,
    rng: SimRng,
    nodes: Vec<Node>,
    clients: Option<Arc<Clients>>,
    heals_at: Option<Duration>,
    admitted: u16,
    disk_loss: disk_loss::DiskLoss,
}

impl Cluster {
    /// Creates the nodes with empty disks, without starting them.
    #[must_use]
    pub fn new(sim: Arc<SimContext>, plan: Plan) -> Self {
        let rng = sim.rng.fork();
        let (nodes, disk_loss) = Default::default();
        let mut cluster =
            Self { sim, nodes, clients: None, heals_at: None, admitted: 0, disk_loss, plan, rng };
        (0..cluster.plan.executors + cluster.plan.witnesses).for_each(|n| cluster.add(n));
        cluster
    }

    fn add(&mut self, number: u16) {
        let node = Node {
            number,
            settings: self.plan.settings(number, &self.rng),
            disk: FaultyDisk::new(self.rng.next_u64()),
            member: None,
            void: BTreeSet::new(),
            retained: None,
            start_at: Some(since_start()),
            dies_at: None,
            resets_at: None,
            leave_result: None,
            failed: false,
            failed_starts: 0,
            durable: disk_loss::DurableState::default(),
        };
        self.nodes.push(node);
    }

    /// Sets the clients, which are used to submit membership changes.
    pub fn set_clients(&mut self, clients: Arc<Clients>) {
        self.clients = Some(clients);
    }

    /// Returns the running members.
    pub fn running(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.nodes.iter().filter_map(|node| node.member.as_ref()).filter(|member| member.is_alive())
    }

    /// Returns the number of disks that were wiped or restored.
    #[must_use]
    pub fn disks_lost(&self) -> u64 {
        self.disk_loss.count
    }

    // ---- Processes ----

    /// Supervises all nodes: takes down those that have ended and starts those that are due.
    pub async fn supervise(&mut self) {
        let now = since_start();
        if self.heals_at.is_some_and(|at| at <= now) {
            self.heal_partitions();
        }
        self.return_stale_node();
        for index in 0..self.nodes.len() {
            let Some(node) = self.nodes.get_mut(index) else { continue };
            if [node.dies_at, node.resets_at].into_iter().flatten().any(|at| at <= now) {
                let restart_after = ms(self.rng.between(50, 1_000));
                self.crash(index, Some(restart_after));
                continue;
            }
            node.poll_leave(&self.sim, &self.rng);
            let ended = node.member.as_ref().and_then(|member| member.ended());
            if let Some(end) = ended {
                self.handle_exit(index, end);
            }
            let Some(node) = self.nodes.get_mut(index) else { continue };
            if node.start_at.is_some_and(|at| at <= now) && !node.failed {
                node.start(&self.sim, &self.rng).await;
            }
        }
    }

    fn handle_exit(&mut self, index: usize, end: ExitReason) {
        let Some(node) = self.nodes.get_mut(index) else { return };
        let is_dying = node.dies_at.is_some();
        match end {
            ExitReason::Rollback { void, .. } => {
                let Some(member) = &node.member else { return };
                // A node writes its certificates before it restarts. Giving up on that at times
                // covers the recovery from disk that follows if it could not.
                if !member.has_persisted_all() && self.rng.below(32) > 0 {
                    return;
                }
                node.retained = Some(member.retain_state());
                node.void.extend(void);
                node.kill(&self.sim);
                node.start_at = Some(since_start() + ms(self.rng.between(5, 60)));
            }
            ExitReason::Fatal(reason) => {
                if node.settings.byzantine.is_none() {
                    self.sim
                        .checker
                        .report_violation(format!("n{index} hit a fatal error: {reason}"));
                }
                node.kill(&self.sim);
                node.failed = true;
            }
            ExitReason::Crashed(reason) => {
                if !is_dying {
                    self.sim
                        .checker
                        .report_violation(format!("n{index} crashed unexpectedly: {reason}"));
                }
                node.kill(&self.sim);
                if !is_dying {
                    node.start_at = Some(since_start() + ms(100));
                }
            }
        }
    }

    fn crash(&mut self, index: usize, restart_after: Option<Duration>) {
        let seed = self.rng.next_u64();
        let Some(node) = self.nodes.get_mut(index) else { return };
        self.sim.trace.record(format!("n{} loses power", node.number));
        (node.dies_at, node.resets_at) = (None, None);
        node.retained = None;
        node.leave_result = None;
        node.take_down(&self.sim);
        node.disk = node.disk.crash(seed);
        self.sim.clocks.reboot(node.number);
        node.start_at = restart_after.map(|restart_after| since_start() + restart_after);
    }

    // ---- Faults ----

    /// Prepares the faults: a Byzantine member does most harm as the leader, and a disk can be
    /// restored only from a backup.
    pub fn prepare_faults(&mut self) {
        match self.plan.byzantine_node {
            Some(_) => self.transfer_leadership(),
            None => self.back_up(self.rng.below_as(self.nodes.len() as u64)),
        }
    }

    /// Injects one random fault from the plan.
    pub fn inject_fault(&mut self) {
        let Some(fault) = self.rng.pick(&self.plan.faults) else { return };
        let up: Vec<usize> = self.up();
        let Some(index) = self.rng.pick(&up) else { return };
        match fault {
            Fault::Crash => self.crash(index, Some(ms(self.rng.between(30, 800)))),
            Fault::TornCrash => self.tear_write(index),
            Fault::LongCrash => self.crash(index, Some(ms(self.rng.between(2_000, 4_000)))),
            Fault::PowerCut if self.rng.below(3) == 0 => {
                for index in up {
                    self.crash(index, Some(ms(self.rng.between(30, 600))));
                }
            }
            Fault::PowerCut => {}
            Fault::Partition => self.partition(),
            Fault::OneWay => self.partition_one_way(index),
            Fault::SlowDisk => {
                let number = self.number(index);
                let max_us = self.rng.between(5_000, 80_000);
                self.sim.trace.record(format!("disk of n{number} is slow"));
                self.sim.set_disk(number, (self.rng.below(3) > 0).then_some(max_us));
            }
            Fault::HungDisk => self.hang_disk(index),
            Fault::FullDisk => self.fill_disk(index),
            Fault::DamagedStore => self.damage_store(),
            Fault::Leave => self.leave(index),
            Fault::SentinelOutage => self.suspend_sentinel(index),
            Fault::TransferLeadership => self.transfer_leadership(),
            Fault::LowerFloor => self.lower_floor(),
            Fault::Admit => self.admit(),
            Fault::DiskLoss => self.lose_disk(index),
            Fault::DiskLossWithStaleNode => self.make_stale(index),
            Fault::ClockJump | Fault::ClockReboot => {
                let number = self.plan.wrong_clock.unwrap_or(self.number(index));
                let error_ms = self.sim.clocks.jump(number, &self.rng);
                self.sim.trace.record(format!("the clock of n{number} is off by {error_ms} ms"));
                if fault == Fault::ClockReboot && up.contains(&usize::from(number)) {
                    self.crash(usize::from(number), Some(ms(self.rng.between(30, 800))));
                }
            }
            Fault::IsolateLeader => self.isolate_leader(),
        }
    }

    fn isolate_leader(&mut self) {
        let leader = self.running().find(|member| member.is_leader()).cloned();
        let Some(leader) = leader.filter(|_| self.heals_at.is_none()) else { return };
        self.isolate(leader.me);
        self.heals_at = Some(since_start() + ms(self.rng.between(2_400, 3_000)));
        spawn(clocks::check_isolated(self.sim.clone(), leader));
    }

    /// Cuts a node off in one or both directions.
    fn isolate(&self, me: u16) {
        let (sends, receives) =
            self.rng.pick(&[(false, false), (true, false), (false, true)]).unwrap_or_default();
        self.sim.trace.record(format!("n{me} is cut off: sends {sends}, receives {receives}"));
        let cut = self.cut();
        for other in self.sim.net.others(me) {
            if !sends {
                self.sim.net.block(me, other, cut);
            }
            if !receives {
                self.sim.net.block(other, me, cut);
            }
        }
    }

    /// Chooses how a partition shows.
    fn cut(&self) -> Cut {
        let cut = if self.rng.below(2) == 0 { Cut::Reset } else { Cut::Silent };
        self.sim.trace.record(format!("connections: {cut:?}"));
        cut
    }

    fn up(&self) -> Vec<usize> {
        let is_up = |node: &Node| node.member.is_some() && node.dies_at.is_none();
        (0..).zip(&self.nodes).filter(|(_, node)| is_up(node)).map(|(index, _)| index).collect()
    }

    fn number(&self, index: usize) -> u16 {
        self.nodes.get(index).map_or(0, |node| node.number)
    }

    /// Makes the node lose power in the middle of one of its next writes.
    fn tear_write(&mut self, index: usize) {
        let after = self.rng.between(1, 40);
        let Some(node) = self.nodes.get_mut(index) else { return };
        self.sim.trace.record(format!("disk of n{} fails after {after} writes", node.number));
        node.disk.crash_after(after);
        node.dies_at = Some(since_start() + ms(self.rng.between(30, 200)));
    }

    fn partition(&mut self) {
        let count = self.nodes.len() as u64;
        let side: Vec<bool> = (0..count).map(|_| self.rng.below(2) == 0).collect();
        self.sim.trace.record(format!("partition {side:?}"));
        let cut = self.cut();
        for (a, left) in (0u16..).zip(&side) {
            for (b, right) in (0u16..).zip(&side) {
                if left != right {
                    self.sim.net.block(a, b, cut);
                }
            }
        }
        self.heals_at = Some(since_start() + ms(self.rng.between(150, 1_500)));
    }

    fn partition_one_way(&mut self, index: usize) {
        let me = self.number(index);
        let can_receive = self.rng.below(2) == 0;
        self.sim.trace.record(format!(
            "n{me} {}",
            if can_receive { "cannot send" } else { "cannot receive" }
        ));
        let cut = self.cut();
        for other in (0u16..).take(self.nodes.len()).filter(|other| *other != me) {
            let (from, to) = if can_receive { (me, other) } else { (other, me) };
            self.sim.net.block(from, to, cut);
        }
        self.heals_at = Some(since_start() + ms(self.rng.between(150, 1_500)));
    }

    fn hang_disk(&mut self, index: usize) {
        // A leader gets furthest ahead of its disk.
        let leader = self.running().find(|it| it.is_leader()).filter(|_| self.rng.below(2) == 0);
        let index = leader.map_or(index, |leader| usize::from(leader.me));
        let (writer, time) = (Writer::pick(&self.rng), ms(self.rng.between(100, 3_000)));
        let Some(node) = self.nodes.get_mut(index) else { return };
        self.sim.trace.record(format!("disk of n{}: {writer:?} hangs for {time:?}", node.number));
        self.sim.hang_writes(node.number, writer, since_start() + time);
        if self.rng.below(2) == 0 {
            node.resets_at = Some(since_start() + time / 2);
        }
    }

    fn fill_disk(&mut self, index: usize) {
        let is_filled = self.rng.below(2) == 0;
        let Some(node) = self.nodes.get(index) else { return };
        self.sim.trace.record(format!("disk of n{}: full = {is_filled}", node.number));
        node.disk.set_space(is_filled.then_some(4_096));
    }

    fn damage_store(&self) {
        let members = self.up().into_iter().filter_map(|it| self.nodes.get(it)?.member.as_ref());
        let members: Vec<_> = members.filter(|it| it.store.has_reproducible_reads()).collect();
        // A small cache reads most, so that a look-up finds the damage before the scrub.
        let smallest = members.iter().copied().min_by_key(|member| member.store.cache_bytes);
        let Some(member) = smallest.filter(|_| self.rng.below(4) > 0).or(self.rng.pick(&members))
        else {
            return;
        };
        // Most reads are prefetches, and some of the later ones interrupt a block.
        let intact_reads = self.rng.below(64);
        member.log(format!("has a state store that fails after {intact_reads} reads"));
        if let Err(error) = member.store.damage(intact_reads) {
            self.sim.checker.report_violation(format!("cannot damage a state store: {error}"));
        }
    }

    fn leave(&mut self, index: usize) {
        let Some(node) = self.nodes.get_mut(index) else { return };
        let Some(member) = &node.member else { return };
        if node.leave_result.is_some() {
            return;
        }
        self.sim.trace.record(format!("n{} is asked to leave", node.number));
        node.leave_result = Some(member.depart(Departure::Stop));
    }

    fn suspend_sentinel(&mut self, index: usize) {
        let (number, time) = (self.number(index), ms(self.rng.between(50, 2_500)));
        self.sim.trace.record(format!("the sentinel of n{number} is unavailable for {time:?}"));
        self.sim.suspend_sentinel(number, since_start() + time);
    }

    fn transfer_leadership(&mut self) {
        let Some(leader) = self.running().find(|member| member.is_leader()).cloned() else {
            return;
        };
        let others = self.sim.net.others(leader.me);
        let byzantine_node = self.plan.byzantine_node.map(|(number, _)| number);
        let byzantine_node = byzantine_node.filter(|number| others.contains(number));
        let Some(to) = byzantine_node.or_else(|| self.rng.pick(&others)) else { return };
        self.sim.trace.record(format!("n{} is asked to transfer leadership to n{to}", leader.me));
        if self.rng.below(2) == 0 {
            leader.tell_manager(ToManager::TransferLeadership(to, "fault"));
            return;
        }
        // Transfer leadership directly, without draining the pipeline first.
        spawn(async move {
            if let Some(engine) = leader.raft() {
                // The node may no longer be the leader.
                let _ = engine.transfer_leader(to).await;
            }
        });
    }

    /// Has the governors admit a new node, which starts with an empty disk.
    fn admit(&mut self) {
        let number: u16 = narrow(self.nodes.len(), "a simulated cluster is small");
        let Some(clients) = self.clients.clone().filter(|_| self.admitted < 2) else { return };
        // Member numbers are assigned in order of admission, so admit one node at a time.
        let members = self.sim.checker.membership().map_or(0, |known| known.members.len());
        if members != self.nodes.len() {
            return;
        }
        self.admitted += 1;
        self.sim.trace.record(format!("n{number} is being admitted"));
        self.add(number);
        let certificate = Box::new(fixtures::certificate(number, MemberKind::Executor));
        self.govern(clients, MembershipChange::Admit { certificate }, u64::from(number));
    }

    fn lower_floor(&mut self) {
        let Some(clients) = self.clients.clone() else { return };
        if self.sim.checker.permit_low_floor() {
            self.sim.trace.record("governors lower the quorum floor");
            let floor = Some(kanjo_types::quorum::Quorum::ONE);
            self.govern(clients, MembershipChange::SetFloor { floor, reason: String::new() }, 0);
        }
    }

    /// Submits a change as the governor. `serial` must be different for each.
    fn govern(&self, clients: Arc<Clients>, change: MembershipChange, serial: u64) {
        let operations = vec![Operation::ChangeMembership { change }];
        let (until, salt) = (clock_ms(0) + 60_000, u64::MAX - serial);
        let signed = fixtures::signed_by_governor(&self.sim.genesis, until, salt, operations);
        let rng = self.rng.fork();
        spawn(async move {
            if let Some(signed) = signed {
                clients.send_until_accepted(&signed, &rng).await;
            }
        });
    }

    // ---- Recovery ----

    fn heal_partitions(&mut self) {
        self.heals_at = None;
        self.sim.trace.record("partitions healed");
        self.sim.net.heal();
    }

    /// Ends all faults: heals the network, frees disk space, makes Byzantine members behave
    /// correctly and restarts stopped nodes.
    pub fn end_faults(&mut self) {
        self.sim.trace.record("faults end");
        self.heal_partitions();
        self.sim.net.set_conditions(crate::net::NetworkConditions::default());
        self.sim.clear_machine_faults();
        self.sim.stop_adversary();
        self.disk_loss.end();
        let now = since_start();
        for node in &mut self.nodes {
            node.disk.set_space(None);
            node.resets_at = None;
            if node.member.is_none() && !node.failed && node.dies_at.is_none() {
                node.start_at = Some(now);
            }
        }
    }

    /// Describes why the cluster has not recovered yet. Returns `None` once every node that can
    /// recover is voting, has caught up and is ready.
    #[must_use]
    pub fn recovery_blocker(&self) -> Option<String> {
        let top = self.sim.checker.next_final();
        let Some(membership) = self.sim.checker.membership() else {
            return Some("no membership".to_owned());
        };
        for node in self.nodes.iter().filter(|node| !node.failed) {
            let number = node.number;
            let status = membership.member(number).map(|member| member.status);
            let Some(member) = &node.member else { return Some(format!("n{number} is down")) };
            let is_out = matches!(status, Some(MemberStatus::Quarantined | MemberStatus::Removed));
            if is_out {
                if node.settings.byzantine.is_none() {
                    return Some(format!("n{number} is {status:?}"));
                }
                continue;
            }
            if status != Some(MemberStatus::Voting) {
                return Some(format!("n{number} is {status:?}"));
            }
            if member.is_recovering() {
                return Some(format!("n{number} is recovering"));
            }
            if member.store.is_damaged() {
                return Some(format!("n{number} has a damaged state store"));
            }
            let next = member.next_final();
            if next + 4 < top {
                return Some(format!("n{number} is final up to {next} of {top}"));
            }
            if !member.is_ready() {
                return Some(format!("n{number} is not ready"));
            }
        }
        None
    }

    /// Returns a human-readable status line for each node.
    #[must_use]
    pub fn status_lines(&self) -> Vec<String> {
        let line = |node: &Node| {
            let number = node.number;
            let Some(member) = &node.member else {
                return format!("n{number} down, failed: {}", node.failed);
            };
            let engine = member.raft().map(|engine| engine.status());
            format!("n{number} final below {}; {engine:?}", member.next_final())
        };
        self.nodes.iter().map(line).collect()
    }

    /// Stops all processes.
    pub async fn stop(&mut self) {
        for node in &mut self.nodes {
            node.take_down(&self.sim);
        }
        sleep(ms(50)).await;
    }
}

impl Node {
    /// Ends the process immediately and signals its Raft tasks to stop.
    fn take_down(&mut self, sim: &SimContext) {
        let Some(member) = self.member.take() else { return };
        self.durable = disk_loss::DurableState::of(&member);
        member.kill();
        sim.net.leave(self.number);
        spawn(async move {
            if let Some(engine) = member.take_raft() {
                // Abandon a Raft instance that is blocked and never stops.
                let _ = timeout(ms(2_000), engine.stop()).await;
            }
        });
    }

    /// Kills the process. Its writes survive.
    fn kill(&mut self, sim: &SimContext) {
        self.take_down(sim);
        // A failing disk keeps its state until the power loss.
        if self.dies_at.is_none() {
            self.disk = self.disk.kill_process();
        }
    }

    fn poll_leave(&mut self, sim: &SimContext, rng: &SimRng) {
        let Some(leave_result) = &mut self.leave_result else { return };
        match leave_result.try_recv() {
            Err(oneshot::error::TryRecvError::Empty) => return,
            Ok(Ok(())) => sim.trace.record(format!("n{} has left", self.number)),
            Ok(Err(error)) => sim.trace.record(format!("n{} stops: {error}", self.number)),
            Err(oneshot::error::TryRecvError::Closed) => {}
        }
        self.leave_result = None;
        self.kill(sim);
        self.start_at = Some(since_start() + ms(rng.between(50, 1_500)));
    }

    async fn start(&mut self, sim: &Arc<SimContext>, rng: &SimRng) {
        self.start_at = None;
        let (settings, void) = (self.settings, self.void.clone());
        match member::start(sim, self.number, &self.disk, settings, void, self.retained.take())
            .await
        {
            Ok(member) => {
                self.durable.check_start(&member);
                self.member = Some(member);
                self.failed_starts = 0;
            }
            Err(error) => {
                sim.trace.record(format!("n{} failed to start: {error}", self.number));
                // A rebuild needs disk space, which is freed when the faults end.
                self.failed_starts += u32::from(!matches!(error, StartError::Rebuild(_)));
                if self.failed_starts >= STARTS_MAX && self.settings.byzantine.is_none() {
                    let text = format!("n{} failed to start: {error}", self.number);
                    sim.checker.report_violation(text);
                    self.failed = true;
                }
                self.disk = self.disk.kill_process();
                self.start_at = Some(since_start() + ms(rng.between(50, 300)));
            }
        }
    }
}
