//! One chaos run: starts a cluster and clients, injects faults in sequence, and checks the
//! invariants at the end.

use crate::check::{Violations, check};
use crate::cluster::Cluster;
use crate::faults::{Fault, FaultSequence};
use crate::load::{
    Accounts, ClientHistory, ClientOutcome, LoadGenerator, VALID_FOR, client, count_labels,
    genesis_plan,
};
use crate::{HarnessError, Report};
use kanjo_cli_devnet::launch::{Binaries, Component};
use kanjo_store::faults::SeededRng;
use kanjo_types::invariant::narrow;
use kanjo_types::membership::MemberStatus;
use rustix::process::Signal;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Polling interval of the supervisor.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// Time within which the scrubber must find and repair a flipped bit.
const REPAIRED_WITHIN: Duration = Duration::from_secs(120);
/// Deadline for the cluster to become healthy after a fault ends.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Deadline for a killed member to be ejected.
const EJECTED_WITHIN: Duration = Duration::from_secs(30);
/// Minimum duration of a full disk, which a node notices only once its preallocated space is used
/// up.
const FULL_DISK_MIN: Duration = Duration::from_secs(6);
/// Number of client threads.
const CLIENTS: usize = 8;

/// Configuration of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The binaries under test.
    pub binaries: Binaries,
    /// Number of executors.
    pub executors: usize,
    /// Number of witnesses.
    pub witnesses: usize,
    /// Seed for all random choices.
    pub seed: u64,
    /// Duration of fault injection.
    pub time: Duration,
    /// Kinds of fault to inject.
    pub faults: Vec<Fault>,
    /// Whether to inject each fault once in the given order, rather than in repeated shuffles.
    pub in_order: bool,
    /// Maximum duration of a fault.
    pub hold_max: Duration,
    /// Maximum payments per second. The rate is limited because every payment is looked up at the
    /// end.
    pub payments_per_s: u64,
    /// Whether to log each fault to stderr.
    pub verbose: bool,
    /// Whether to keep logs and data even if no violation was found.
    pub keep_data: bool,
}

/// Runs a chaos test.
///
/// # Errors
/// Fails if the cluster cannot be created or started, or if the final checks cannot run. Invariant
/// violations are reported in [`Report::violations`].
pub fn run(options: &Options) -> Result<Report, HarnessError> {
    let dir = tempfile::Builder::new().prefix("kanjo-chaos").tempdir();
    let dir = dir.map_err(|error| HarnessError::new("creating a temporary directory", error))?;
    let mut run = Run::start(options, dir.path())?;
    run.inject_all();
    let report = run.finish()?;
    if options.keep_data || !report.violations.is_empty() {
        eprintln!("logs and data: {}", dir.keep().display());
    }
    Ok(report)
}

struct Run<'a> {
    options: &'a Options,
    rng: SeededRng,
    cluster: Cluster,
    accounts: Arc<Accounts>,
    load: Option<LoadGenerator>,
    began: Instant,
    report: Report,
    violations: Violations,
    /// Intervals without a majority, in milliseconds since the load began.
    no_majority: Vec<(u64, u64)>,
}

impl<'a> Run<'a> {
    fn start(options: &'a Options, dir: &Path) -> Result<Self, HarnessError> {
        let mut cluster = Cluster::create(
            &options.binaries,
            dir,
            options.executors,
            options.witnesses,
            genesis_plan()?,
        )?;
        let mut report = Report { seed: options.seed, ..Report::default() };
        let is_disk =
            |fault: &Fault| matches!(fault, Fault::DiskFullFollower | Fault::DiskFullLeader);
        if options.faults.iter().any(is_disk)
            && let Err(error) = cluster.mount_small_disks()
        {
            report.not_run.push(format!("full disks: {error}"));
        }
        cluster.start_all();
        cluster.found()?;
        let apis: Vec<String> = cluster
            .nodes
            .iter()
            .filter(|node| node.member.is_executor())
            .map(|node| node.member.api().to_owned())
            .collect();
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        while !cluster.health_problems().is_empty() {
            if Instant::now() > deadline {
                let mut wrong = cluster.health_problems();
                wrong.append(&mut cluster.violations);
                return Err(HarnessError::new("the cluster did not start", wrong.join("\n")));
            }
            cluster.supervise();
            std::thread::sleep(POLL_INTERVAL);
        }
        let accounts = Arc::new(Accounts::create(&cluster.genesis, &client(&apis)?)?);
        let load = LoadGenerator::start(
            &accounts,
            &apis,
            (CLIENTS, options.payments_per_s),
            options.seed,
        )?;
        Ok(Self {
            options,
            rng: SeededRng::new(options.seed),
            cluster,
            accounts,
            began: load.started_at(),
            load: Some(load),
            report,
            violations: Violations::default(),
            no_majority: Vec::new(),
        })
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn log(&self, text: &str) {
        if self.options.verbose {
            let at_ms = self.now_ms();
            let count = self.load.as_ref().map_or(0, LoadGenerator::count);
            eprintln!("{:>4}.{:03} s {count:>7} paid  {text}", at_ms / 1_000, at_ms % 1_000);
        }
    }

    fn wait(&mut self, time: Duration) {
        let until = Instant::now() + time;
        while Instant::now() < until {
            self.cluster.supervise();
            std::thread::sleep(POLL_INTERVAL.min(until.saturating_duration_since(Instant::now())));
        }
    }

    /// Waits until `condition` holds. Returns `false` on timeout.
    fn wait_until(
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

    fn random_duration(&mut self, min_ms: u64, max_ms: u64) -> Duration {
        Duration::from_millis(min_ms + self.rng.below(max_ms - min_ms + 1))
    }

    fn random_index(&mut self, below: usize) -> usize {
        narrow::<usize, _>(self.rng.below(below as u64), "the random number is below its bound")
    }

    /// Injects faults one after another, waiting for recovery after each.
    fn inject_all(&mut self) {
        let nodes = self.cluster.nodes.len();
        let has_small_disks = self.cluster.nodes.iter().all(|node| node.disk.is_some());
        let is_possible = |fault: &Fault| {
            let needs_small_disk = matches!(fault, Fault::DiskFullFollower | Fault::DiskFullLeader);
            fault.fits(nodes) && (has_small_disks || !needs_small_disk)
        };
        let kinds = self.options.faults.iter().copied().filter(is_possible).collect();
        let mut sequence = FaultSequence::new(kinds, !self.options.in_order);
        self.wait(Duration::from_secs(1));
        while self.began.elapsed() < self.options.time {
            let Some(fault) = sequence.next(&mut self.rng) else { break };
            *self.report.faults.entry(fault.name()).or_insert(0) += 1;
            self.inject(fault);
            if !self.await_recovery(&fault.name()) {
                return;
            }
            let pause = self.random_duration(100, 2_000);
            self.wait(pause);
        }
    }

    /// Waits until the cluster is healthy and payments succeed again. Records a violation and
    /// returns `false` on timeout.
    fn await_recovery(&mut self, after: &str) -> bool {
        let began = Instant::now();
        let paid = self.load.as_ref().map_or(0, LoadGenerator::count);
        let is_healthy =
            self.wait_until(RECOVERY_TIMEOUT, |cluster| cluster.health_problems().is_empty());
        if !is_healthy {
            let wrong = self.cluster.health_problems().join("; ");
            self.log(&format!("unhealthy after {after}: {wrong}"));
            self.violations.add("UNHEALTHY", format!("60 s after {after}: {wrong}"));
            return false;
        }
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        while self.load.as_ref().map_or(0, LoadGenerator::count) == paid {
            if Instant::now() > deadline {
                self.log(&format!("after {after}, no payment in 60 s"));
                self.violations.add("NO PAYMENTS", format!("in 60 s after {after}"));
                return false;
            }
            self.wait(POLL_INTERVAL);
        }
        let took = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.log(&format!("  healthy after {took} ms"));
        let longest = &mut self.report.longest_recovery_ms;
        *longest = (*longest).max(took);
        true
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

    fn inject(&mut self, fault: Fault) {
        let victim = self.victim(fault);
        let longest = u64::try_from(self.options.hold_max.as_millis()).unwrap_or(u64::MAX);
        let hold = self.random_duration(500, longest.max(501));
        let name = self.cluster.nodes.get(victim).map_or("", |node| node.member.name()).to_owned();
        self.log(&format!("{} of {name} for {} ms", fault.name(), hold.as_millis()));
        let no_majority_from = (!fault.leaves_majority()).then(|| self.now_ms());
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
        if let Some(from) = no_majority_from {
            let to = self.now_ms();
            self.no_majority.push((from, to));
        }
    }

    /// Damages a file, kills the node for `downtime` if that is given, and waits for the repair.
    fn flip_bit(&mut self, victim: usize, downtime: Option<Duration>) {
        let Some(member) = self.cluster.nodes.get(victim).map(|node| &node.member) else { return };
        let pid = member.sentinel.as_ref().map_or(0, |sentinel| sentinel.id());
        let path = match crate::bit_flip::flip(pid, &member.dir, &mut self.rng) {
            Ok(path) => path,
            Err(error) => {
                return self.violations.add("disk", format!("cannot flip a bit: {error}"));
            }
        };
        // A repair replaces the file, which unlinks this one.
        let damaged = std::fs::File::open(&path);
        downtime.into_iter().for_each(|downtime| self.kill(victim, &[Component::Node], downtime));
        let is_replaced = |it: &std::fs::File| it.metadata().is_ok_and(|it| it.nlink() == 0);
        if !self.wait_until(REPAIRED_WITHIN, |_| damaged.as_ref().is_ok_and(is_replaced)) {
            self.violations.add("NOT REPAIRED", path.display().to_string());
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
        self.report.storage_full_reported += u64::from(reported_after.is_some());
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

    // ---- Final checks ----

    fn finish(mut self) -> Result<Report, HarnessError> {
        self.cluster.network.heal();
        let history = self.load.take().map(LoadGenerator::stop).transpose()?;
        let history = history.unwrap_or_default();
        let end_ms = self.now_ms();
        self.log("load stopped");
        self.compute_stats(&history, end_ms);
        // Every outcome is certain once the last payment has expired.
        let is_unknown =
            |sent: &crate::load::SentPayment| !matches!(sent.outcome, ClientOutcome::Recorded(_));
        if history.sent.iter().any(is_unknown) {
            self.wait(VALID_FOR + Duration::from_secs(2));
        }
        let is_same = |cluster: &Cluster| {
            let heights = cluster.heights();
            let first = heights.first().copied().flatten();
            first.is_some() && heights.iter().all(|height| *height == first)
        };
        if !self.wait_until(RECOVERY_TIMEOUT, |cluster| {
            cluster.health_problems().is_empty() && is_same(cluster)
        }) {
            let (heights, wrong) = (self.cluster.heights(), self.cluster.health_problems());
            self.violations.add("UNHEALTHY", format!("at the end: {heights:?}, {wrong:?}"));
        }
        self.compare()?;
        let checked = check(&self.cluster, &self.accounts, &history, &mut self.violations)?;
        self.report.height = checked.height;
        self.report.unknown_recorded = checked.unknown_recorded;
        self.log("all payments checked");
        self.cluster.stop();
        self.verify()?;
        self.log("all data verified");
        self.report.sentinel_exits_on_full_disk = self.cluster.full_disk_exits;
        self.report.rollbacks = self.cluster.rollback_count();
        self.log(&format!("blocks were rolled back {} times", self.report.rollbacks));
        let mut lines = std::mem::take(&mut self.violations).lines();
        lines.append(&mut self.cluster.violations);
        self.report.violations = lines;
        Ok(std::mem::take(&mut self.report))
    }

    fn compute_stats(&mut self, history: &ClientHistory, end_ms: u64) {
        let report = &mut self.report;
        report.seconds = end_ms / 1_000;
        for one in &history.sent {
            match &one.outcome {
                ClientOutcome::Recorded(_) => report.acknowledged += 1,
                ClientOutcome::Refused(_) | ClientOutcome::Unknown(_) => {}
            }
        }
        report.refused = count_labels(history.sent.iter().filter_map(|one| match &one.outcome {
            ClientOutcome::Refused(code) => Some(code.as_str()),
            _ => None,
        }));
        report.unknown = count_labels(history.sent.iter().filter_map(|one| match &one.outcome {
            ClientOutcome::Unknown(why) => Some(why.as_str()),
            _ => None,
        }));
        let mut times = history.acknowledged_ms.clone();
        times.sort_unstable();
        times.push(end_ms);
        let mut before = 0;
        for time in times {
            let gap = time.saturating_sub(before);
            let lacks_majority =
                self.no_majority.iter().any(|(from, to)| *from < time && *to > before);
            let longest = if lacks_majority {
                &mut report.longest_gap_without_majority_ms
            } else {
                &mut report.longest_gap_with_majority_ms
            };
            if gap > longest.0 {
                *longest = (gap, before);
            }
            before = time;
        }
    }

    fn compare(&mut self) -> Result<(), HarnessError> {
        let (done, output) = self.cluster.run_cli(0, &["cluster", "compare"])?;
        let is_identical = output.get("identical").and_then(serde_json::Value::as_bool);
        if !done || is_identical != Some(true) {
            self.violations.add("COMPARE", output.to_string());
        }
        Ok(())
    }

    fn verify(&mut self) -> Result<(), HarnessError> {
        for place in 0..self.cluster.nodes.len() {
            let Some(node) = self.cluster.nodes.get(place).filter(|node| node.member.is_executor())
            else {
                continue;
            };
            let (name, data) =
                (node.member.name().to_owned(), node.member.dir.display().to_string());
            let (done, output) = self.cluster.run_cli(place, &["verify", "--data", &data])?;
            if !done {
                self.violations.add("VERIFY", format!("{name}: {output}"));
            }
        }
        Ok(())
    }
}
