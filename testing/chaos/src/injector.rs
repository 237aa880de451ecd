//! Fault injection: applies one fault at a time to a cluster, and supervises it meanwhile.

use crate::HarnessError;
use crate::bit_flip::Flip;
use crate::cluster::{Cluster, client};
use crate::faults::Fault;
use crate::violations::Violations;
use kanjo_cli_devnet::launch::{Binaries, Component};
use kanjo_store::faults::SeededRng;
use kanjo_types::invariant::narrow;
use kanjo_types::membership::MemberStatus;
use rustix::process::Signal;
use std::os::unix::fs::MetadataExt as _;
use std::time::{Duration, Instant};

/// Polling interval of the supervisor.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// Time within which the scrubber must find and repair a flipped bit in a short log.
const REPAIRED_WITHIN: Duration = Duration::from_secs(120);
/// The time that is added for each file of the log, which the scrubber reads at a limited rate.
const SCRUB_TIME_PER_FILE: Duration = Duration::from_millis(250);
/// Deadline for the cluster to become healthy after a fault ends.
pub(crate) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Deadline for a killed member to be ejected.
const EJECTED_WITHIN: Duration = Duration::from_secs(30);
/// Minimum duration of a full disk, which a node notices only once its preallocated space is used
/// up.
const FULL_DISK_MIN: Duration = Duration::from_secs(6);

/// A supervised cluster, and the faults that can be injected into it.
pub struct Injector {
    /// The cluster.
    pub cluster: Cluster,
    /// The source of victims and durations.
    pub rng: SeededRng,
    /// Receives a line for each step.
    pub log: Box<dyn Fn(&str)>,
    /// Number of flipped bits that a member has repaired.
    pub repairs: u64,
    /// The length of the Raft log, in segments, above which a bit is flipped only in that many of
    /// its first segments, and the member restarts. The scrubber reads those first, and needs many
    /// minutes for a long log. By default any segment or certificate can be damaged.
    pub flipped_segments_max: usize,
    pub(crate) violations: Violations,
    /// Number of full disks that the node reported in its status.
    pub(crate) storage_full_reported: u64,
    hold_max: Duration,
}

impl Injector {
    /// Starts and founds `cluster`, and waits until it is healthy. No fault will be held for longer
    /// than `hold_max`.
    ///
    /// # Errors
    /// Fails if the cluster does not start.
    pub fn start(
        mut cluster: Cluster,
        seed: u64,
        hold_max: Duration,
    ) -> Result<Self, HarnessError> {
        cluster.start_all();
        if let Err(error) = cluster.found() {
            // A node that refused to start has said why.
            cluster.supervise();
            return Err(HarnessError::new(error.to_string(), cluster.violations.join("\n")));
        }
        let mut injector = Self {
            cluster,
            rng: SeededRng::new(seed),
            log: Box::new(|_| {}),
            repairs: 0,
            flipped_segments_max: usize::MAX,
            violations: Violations::default(),
            storage_full_reported: 0,
            hold_max,
        };
        if !injector.await_health("the start") {
            let wrong = injector.take_violations().join("\n");
            return Err(HarnessError::new("the cluster did not start", wrong));
        }
        Ok(injector)
    }

    fn log(&self, text: &str) {
        (self.log)(text);
    }

    /// Returns what has gone wrong since the last call, including unexpected exits.
    pub fn take_violations(&mut self) -> Vec<String> {
        let mut lines = std::mem::take(&mut self.violations).lines();
        lines.append(&mut self.cluster.violations);
        lines
    }

    /// Waits until all members vote at nearly the same height. Records a violation and returns
    /// `false` on timeout.
    pub fn await_health(&mut self, after: &str) -> bool {
        if self.wait_until(RECOVERY_TIMEOUT, |cluster| cluster.health_problems().is_empty()) {
            return true;
        }
        let wrong = self.cluster.health_problems().join("; ");
        self.log(&format!("unhealthy after {after}: {wrong}"));
        self.violations.add("UNHEALTHY", format!("60 s after {after}: {wrong}"));
        false
    }

    /// Supervises the cluster for `time`.
    pub fn wait(&mut self, time: Duration) {
        let until = Instant::now() + time;
        while Instant::now() < until {
            self.cluster.supervise();
            std::thread::sleep(POLL_INTERVAL.min(until.saturating_duration_since(Instant::now())));
        }
    }

    /// Waits until `condition` holds. Returns `false` on timeout.
    pub(crate) fn wait_until(
        &mut self,
        timeout: Duration,
        mut condition: impl FnMut(&Cluster) -> bool,
    ) -> bool {
        let deadline = Instant::now() + timeout;
        while !condition(&self.cluster) {
            if Instant::now() > deadline {
                return false;
            }
            self.wait(POLL_INTERVAL);
        }
        true
    }

    /// Returns a duration from `min_ms` to `max_ms`.
    pub fn random_duration(&mut self, min_ms: u64, max_ms: u64) -> Duration {
        Duration::from_millis(min_ms + self.rng.below(max_ms - min_ms + 1))
    }

    fn random_index(&mut self, below: usize) -> usize {
        narrow::<usize, _>(self.rng.below(below as u64), "the random number is below its bound")
    }

    fn victim(&mut self, fault: Fault) -> usize {
        let nodes = self.cluster.nodes.len();
        let leader = self.cluster.leader().filter(|leader| *leader < nodes);
        match (fault.targets_leader(), leader) {
            (true, Some(leader)) => leader,
            (false, Some(leader)) if fault != Fault::KillBoth && fault != Fault::Leave => {
                (leader + 1 + self.random_index(nodes - 1)) % nodes
            }
            _ => self.random_index(nodes),
        }
    }

    /// Injects `fault` and ends it again.
    pub fn inject(&mut self, fault: Fault) {
        let victim = self.victim(fault);
        let longest = u64::try_from(self.hold_max.as_millis()).unwrap_or(u64::MAX);
        let hold = self.random_duration(500, longest.max(501));
        let name = self.cluster.nodes.get(victim).map_or("", |node| node.member.name()).to_owned();
        self.log(&format!("{} of {name} for {} ms", fault.name(), hold.as_millis()));
        match fault {
            Fault::KillFollower | Fault::KillLeader => self.kill(victim, &[Component::Node], hold),
            Fault::KillBoth => self.kill(victim, &[Component::Sentinel, Component::Node], hold),
            Fault::KillSentinel | Fault::KillLeadersSentinel => {
                self.kill(victim, &[Component::Sentinel], hold);
            }
            Fault::KillRepeatedly => self.kill_repeatedly(victim),
            Fault::KillAll => self.kill_all(&[Component::Node], hold / 4),
            Fault::KillEverything => {
                self.kill_all(&[Component::Sentinel, Component::Node], hold / 4)
            }
            Fault::KillTwo => self.kill_two(victim, hold),
            Fault::PauseLeader | Fault::PauseFollower => self.pause(victim, Component::Node, hold),
            Fault::PauseSentinel => self.pause(victim, Component::Sentinel, hold),
            Fault::Leave => self.leave(victim, hold),
            Fault::DiskFullFollower | Fault::DiskFullLeader => {
                self.fill(victim, FULL_DISK_MIN + hold * 2);
            }
            Fault::FlipLeader => self.flip_bit(victim, None),
            Fault::FlipAndKill => self.flip_bit(victim, Some(hold)),
            _ => self.inject_network_fault(fault, victim, hold),
        }
    }

    /// Restarts one node after the other with `binaries`, the leader last. Each must vote again
    /// before the next one stops.
    pub fn upgrade(&mut self, binaries: &Binaries) {
        let leader = self.cluster.leader();
        let mut order = Vec::from_iter(0..self.cluster.nodes.len());
        order.sort_by_key(|index| Some(*index) == leader);
        for index in order {
            if let Some(node) = self.cluster.nodes.get_mut(index) {
                node.member.binaries = binaries.clone();
            }
            self.leave(index, Duration::ZERO);
            self.await_health("a restart with the new binary");
        }
    }

    /// Damages a file, kills the node for `downtime` if that is given, and waits for the repair.
    fn flip_bit(&mut self, victim: usize, downtime: Option<Duration>) {
        let Some(member) = self.cluster.nodes.get(victim).map(|node| &node.member) else { return };
        let pid = member.sentinel.as_ref().map_or(0, |sentinel| sentinel.id());
        let files = std::fs::read_dir(member.dir.join("log")).map_or(0, Iterator::count);
        let timeout = REPAIRED_WITHIN + SCRUB_TIME_PER_FILE * files.try_into().unwrap_or(0);
        let segments_max = self.flipped_segments_max;
        let mut flip = || crate::bit_flip::flip(pid, &member.dir, segments_max, &mut self.rng);
        // The member may prune the segment that was chosen.
        let Flip { path, file, needs_restart } = match flip().or_else(|_| flip()) {
            Ok(flipped) => flipped,
            Err(error) => {
                return self.violations.add("disk", format!("cannot flip a bit: {error}"));
            }
        };
        let downtime = downtime.or(needs_restart.then_some(Duration::ZERO));
        downtime.into_iter().for_each(|downtime| self.kill(victim, &[Component::Node], downtime));
        // A repair replaces the file, which unlinks this one. Pruning unlinks it too.
        let is_unlinked = || file.metadata().is_ok_and(|it| it.nlink() == 0);
        if !self.wait_until(timeout, |_| is_unlinked()) {
            self.violations.add("NOT REPAIRED", path.display().to_string());
        } else if path.exists() {
            self.repairs += 1;
        }
    }

    // ---- Processes ----

    fn kill(&mut self, victim: usize, parts: &[Component], hold: Duration) {
        parts.iter().for_each(|part| self.cluster.kill(victim, *part));
        self.wait(hold);
        parts.iter().for_each(|part| self.cluster.start(victim, *part));
    }

    /// Kills a node repeatedly while it starts and catches up.
    fn kill_repeatedly(&mut self, victim: usize) {
        for _ in 0..4 {
            self.cluster.kill(victim, Component::Node);
            let downtime = self.random_duration(0, 1_500);
            self.wait(downtime);
            self.cluster.start(victim, Component::Node);
            let alive = self.random_duration(20, 1_500);
            self.wait(alive);
        }
    }

    fn kill_all(&mut self, parts: &[Component], hold: Duration) {
        let places = 0..self.cluster.nodes.len();
        for part in parts {
            places.clone().for_each(|place| self.cluster.kill(place, *part));
        }
        self.wait(hold);
        for part in parts {
            places.clone().for_each(|place| self.cluster.start(place, *part));
        }
    }

    /// Kills one node, waits until the others have ejected it and shrunk the quorum, then kills an
    /// executor. Another executor must remain.
    fn kill_two(&mut self, first: usize, hold: Duration) {
        let nodes = self.cluster.nodes.len();
        let executors: Vec<usize> = (0..nodes)
            .filter(|at| self.cluster.nodes.get(*at).is_some_and(|n| n.member.is_executor()))
            .collect();
        let second = executors.iter().copied().find(|at| *at != first).unwrap_or(0);
        self.cluster.kill(first, Component::Node);
        let witness = (0..nodes).find(|at| *at != first && *at != second).unwrap_or(0);
        let is_out = self.wait_until(EJECTED_WITHIN, |cluster| {
            let Some(status) = cluster.status(witness) else { return false };
            let member = status.nodes.get(first);
            let is_ejected = member.is_some_and(|member| member.status == MemberStatus::Ejected);
            let is_out = u16::try_from(first).is_ok_and(|number| status.has_left_quorum(number));
            is_ejected && is_out && status.raft_voters.len() == 1
        });
        if is_out {
            self.log("  ejected; killing another node");
            self.cluster.kill(second, Component::Node);
            self.wait(hold);
            self.cluster.start(second, Component::Node);
        } else {
            self.violations.add(
                "NOT EJECTED",
                format!("a killed member was still in the quorum after {EJECTED_WITHIN:?}"),
            );
        }
        self.cluster.start(first, Component::Node);
    }

    fn pause(&mut self, victim: usize, part: Component, hold: Duration) {
        self.cluster.signal(victim, part, Signal::STOP);
        self.wait(hold);
        self.cluster.signal(victim, part, Signal::CONT);
    }

    fn leave(&mut self, victim: usize, hold: Duration) {
        self.cluster.signal(victim, Component::Node, Signal::TERM);
        let within = Duration::from_secs(20);
        let has_ended =
            self.wait_until(within, |cluster| cluster.has_ended(victim, Component::Node));
        if !has_ended {
            self.violations.add("NOT STOPPED", format!("{within:?} after SIGTERM"));
            self.cluster.kill(victim, Component::Node);
        }
        self.wait(hold);
        self.cluster.start(victim, Component::Node);
    }

    // ---- Disks ----

    fn fill(&mut self, victim: usize, hold: Duration) {
        let api = self
            .cluster
            .nodes
            .get(victim)
            .map(|node| node.member.api().to_owned())
            .unwrap_or_default();
        let is_executor =
            self.cluster.nodes.get(victim).is_some_and(|node| node.member.is_executor());
        if !self.set_disk_full(victim, true) {
            return;
        }
        let until = Instant::now() + hold;
        let status_client = client(std::slice::from_ref(&api));
        let mut reported_after = None;
        while Instant::now() < until {
            self.wait(Duration::from_millis(200));
            let state = status_client.as_ref().ok().and_then(|client| client.status().ok());
            if reported_after.is_none()
                && state.is_some_and(|status| status.state == "storage_full")
            {
                reported_after =
                    Some(hold.saturating_sub(until.saturating_duration_since(Instant::now())));
            }
        }
        match reported_after {
            Some(after) => self.log(&format!("  reported storage_full after {after:?}")),
            None if is_executor => self.log("  did not report storage_full"),
            None => {}
        }
        self.storage_full_reported += u64::from(reported_after.is_some());
        let leader = self.cluster.leader();
        let heights = self.cluster.heights();
        self.log(&format!("  heights {heights:?}, leader {leader:?}; restoring disk space"));
        self.set_disk_full(victim, false);
    }

    fn set_disk_full(&mut self, victim: usize, full: bool) -> bool {
        let Some(node) = self.cluster.nodes.get_mut(victim) else { return false };
        let Some(disk) = &node.disk else { return false };
        let done = if full { disk.fill() } else { disk.restore() };
        node.is_full = full;
        if let Err(error) = done {
            self.violations.add("disk", error.to_string());
            return false;
        }
        true
    }

    // ---- Network ----

    fn inject_network_fault(&mut self, fault: Fault, victim: usize, hold: Duration) {
        let nodes = self.cluster.nodes.len();
        let others: Vec<usize> = (0..nodes).filter(|other| *other != victim).collect();
        let leader = self.cluster.leader().unwrap_or(0);
        let network = &self.cluster.network;
        match fault {
            Fault::PartitionLeader | Fault::PartitionFollower => {
                others.iter().for_each(|other| network.partition(victim, *other));
            }
            Fault::StallLeader => others.iter().for_each(|other| {
                network.stall(victim, *other);
                network.stall(*other, victim);
            }),
            Fault::MuteLeader => others.iter().for_each(|other| network.stall(victim, *other)),
            Fault::DeafLeader => others.iter().for_each(|other| network.stall(*other, victim)),
            Fault::PartitionPair => network.partition(victim, leader),
            Fault::SplitBrain => {
                // The victim and one other node form one side. With an odd number of nodes, every
                // node is isolated.
                let with = others.first().copied().filter(|_| nodes.is_multiple_of(2));
                for (at, one) in others.iter().enumerate() {
                    if Some(*one) != with {
                        network.partition(victim, *one);
                        with.into_iter().for_each(|with| network.partition(with, *one));
                    }
                    if with.is_none() {
                        let rest = others.iter().skip(at + 1);
                        rest.for_each(|other| network.partition(*one, *other));
                    }
                }
            }
            Fault::Slow => {
                let delay = Duration::from_millis(20 + self.rng.below(200));
                others.iter().for_each(|other| {
                    network.delay(victim, *other, delay);
                    network.delay(*other, victim, delay);
                });
            }
            Fault::Resets | Fault::Corrupt => return self.inject_repeatedly(fault, hold),
            _ => {}
        }
        self.wait(hold);
        self.cluster.network.heal();
    }

    fn inject_repeatedly(&mut self, fault: Fault, hold: Duration) {
        let until = Instant::now() + hold;
        let nodes = self.cluster.nodes.len();
        while Instant::now() < until {
            let one = self.random_index(nodes);
            let other = (one + 1 + self.random_index(nodes - 1)) % nodes;
            if fault == Fault::Resets {
                self.cluster.network.reset(one, other);
            } else {
                self.cluster.network.corrupt(one, other);
            }
            let pause = self.random_duration(50, 600);
            self.wait(pause);
        }
        self.cluster.network.heal();
    }

    /// Compares the tables of all executors, once the load has stopped. Records a violation and
    /// returns `false` if they differ, or do not reach one height.
    ///
    /// # Errors
    /// Fails if `kanjo` cannot be run.
    pub fn compare(&mut self) -> Result<bool, HarnessError> {
        let is_same = |cluster: &Cluster| {
            let heights = cluster.heights();
            let first = heights.first().copied().flatten();
            first.is_some() && heights.iter().all(|height| *height == first)
        };
        let is_healthy = self.wait_until(RECOVERY_TIMEOUT, |cluster| {
            cluster.health_problems().is_empty() && is_same(cluster)
        });
        if !is_healthy {
            let heights = self.cluster.heights();
            let wrong = self.cluster.health_problems();
            self.violations.add("UNHEALTHY", format!("at the end: {heights:?}, {wrong:?}"));
        }
        let (done, output) = self.cluster.run_cli(0, &["cluster", "compare"])?;
        let is_identical = done && output.get("identical") == Some(&true.into());
        if !is_identical {
            self.violations.add("COMPARE", output.to_string());
        }
        Ok(is_healthy && is_identical)
    }
}
