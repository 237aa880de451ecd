//! Runs nodes and sentinels as child processes and restarts them, as a service manager would.

use crate::HarnessError;
use crate::proxy::Network;
use crate::small_disk::SmallDisk;
use kanjo_api::cluster::ClusterStatus;
use kanjo_client::{Client, Limits};
use kanjo_types::Genesis;
use kanjo_types::membership::MemberStatus;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::fs::{File, OpenOptions};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Delay before restarting a process that exited.
const RESTART_AFTER: Duration = Duration::from_millis(500);
/// Log segment size: small, so that a node notices a full disk quickly.
const SEGMENT_BYTES: &str = "1048576";
/// Number of log lines quoted in a violation.
const TAIL_LINES: usize = 12;

/// Log filter for nodes, unless `KANJO_LOG` is set.
const LOG_FILTER: &str = "warn,kanjo_node=info";
/// The log message of a node that rolls back uncommitted blocks in memory.
const ROLLBACK_MESSAGE: &str = "rolled back blocks in memory";

/// The binaries under test.
#[derive(Clone, Debug)]
pub struct Binaries {
    /// Path of `kanjo`.
    pub kanjo: PathBuf,
    /// Path of `kanjo-sentinel`.
    pub sentinel: PathBuf,
}

/// One of the two processes of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Component {
    Node,
    Sentinel,
}

impl Component {
    fn name(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Sentinel => "sentinel",
        }
    }
}

/// A supervised process and its desired state.
#[derive(Default)]
struct Process {
    child: Option<Child>,
    /// Whether the process should be running, and so is restarted if it exits.
    should_run: bool,
    /// Whether the process was asked to stop, so that its exit is expected.
    stop_requested: bool,
    restart_at: Option<Instant>,
}

/// A member of the cluster.
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) is_executor: bool,
    pub(crate) dir: PathBuf,
    logs: PathBuf,
    pub(crate) api: String,
    link: SocketAddr,
    sentinel_args: Vec<String>,
    node: Process,
    sentinel: Process,
    pub(crate) disk: Option<SmallDisk>,
    /// Whether its disk is full, in which case its sentinel may exit.
    pub(crate) is_full: bool,
}

/// All members and the network between them.
pub(crate) struct Cluster {
    binaries: Binaries,
    pub(crate) nodes: Vec<Node>,
    pub(crate) network: Network,
    pub(crate) genesis: Genesis,
    home: PathBuf,
    /// Unexpected exits and other supervision failures.
    pub(crate) findings: Vec<String>,
    /// Number of sentinel exits caused by a full disk.
    pub(crate) full_disk_exits: u32,
}

impl Cluster {
    /// Creates the members' directories under `dir` without starting them.
    pub(crate) fn create(
        binaries: Binaries,
        dir: &Path,
        executors: usize,
        witnesses: usize,
        operator: &str,
    ) -> Result<Self, HarnessError> {
        let home = dir.join("home");
        let mut init = Command::new(&binaries.kanjo);
        init.args(["--json", "--home"]).arg(&home).args(["cluster", "init"]).arg(dir.join("c"));
        init.args(["--operator", operator]);
        let mut places = Vec::new();
        for index in 0..executors + witnesses {
            let is_executor = index < executors;
            let name = format!("{}{}", if is_executor { "n" } else { "w" }, index + 1);
            let (link, api) = (kanjo_testing::free_port(), kanjo_testing::free_port());
            init.arg(if is_executor { "--executor" } else { "--witness" });
            init.arg(format!("{name}=127.0.0.1:{link},127.0.0.1:{api}"));
            places.push((name, is_executor, link, api));
        }
        let made = init.output().map_err(|error| HarnessError::new("kanjo cluster init", error))?;
        if !made.status.success() {
            let reported = String::from_utf8_lossy(&made.stderr).into_owned();
            return Err(HarnessError::new("kanjo cluster init", reported));
        }
        let logs = dir.join("logs");
        std::fs::create_dir_all(&logs).map_err(|error| HarnessError::new("logs", error))?;
        let mut nodes = Vec::new();
        for (name, is_executor, link, api) in places {
            let link = SocketAddr::from((Ipv4Addr::LOCALHOST, link));
            nodes.push(Node::load(&dir.join("c"), &logs, name, is_executor, link, api)?);
        }
        let links: Vec<SocketAddr> = nodes.iter().map(|node| node.link).collect();
        let genesis = nodes.first().map(|node| node.dir.join("genesis.json")).unwrap_or_default();
        let genesis = std::fs::read_to_string(&genesis)
            .map_err(|error| HarnessError::new("genesis", error))
            .and_then(|text| {
                serde_json::from_str(&text).map_err(|error| HarnessError::new("genesis", error))
            })?;
        let network = Network::start(&links)?;
        let findings = Vec::new();
        Ok(Self { binaries, nodes, network, genesis, home, findings, full_disk_exits: 0 })
    }

    /// Moves each node's directory to its own resizable file system.
    ///
    /// # Errors
    /// Fails, leaving the nodes unchanged, if this machine does not permit it.
    pub(crate) fn mount_small_disks(&mut self) -> Result<(), HarnessError> {
        for node in &mut self.nodes {
            node.disk = Some(SmallDisk::mount(&node.dir)?);
        }
        Ok(())
    }

    pub(crate) fn start(&mut self, index: usize, component: Component) {
        if let Some(node) = self.nodes.get_mut(index) {
            let process = node.process(component);
            process.should_run = true;
            process.stop_requested = false;
            process.restart_at = Some(Instant::now());
        }
        self.supervise();
    }

    pub(crate) fn start_all(&mut self) {
        for component in [Component::Sentinel, Component::Node] {
            (0..self.nodes.len()).for_each(|index| self.start(index, component));
        }
    }

    /// Sends SIGKILL. The process stays down until it is started explicitly.
    pub(crate) fn kill(&mut self, index: usize, component: Component) {
        let Some(node) = self.nodes.get_mut(index) else { return };
        let process = node.process(component);
        process.should_run = false;
        process.restart_at = None;
        if let Some(mut child) = process.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    pub(crate) fn signal(&mut self, index: usize, component: Component, signal: Signal) {
        let Some(node) = self.nodes.get_mut(index) else { return };
        let process = node.process(component);
        if signal == Signal::TERM {
            (process.should_run, process.stop_requested) = (false, true);
        }
        let id = process.child.as_ref().and_then(|child| i32::try_from(child.id()).ok());
        if let Some(pid) = id.and_then(Pid::from_raw) {
            // The process may have just exited.
            let _ = kill_process(pid, signal);
        }
    }

    /// Supervises all processes: records unexpected exits as violations and restarts them.
    pub(crate) fn supervise(&mut self) {
        for index in 0..self.nodes.len() {
            for component in [Component::Sentinel, Component::Node] {
                self.supervise_one(index, component);
            }
        }
    }

    fn supervise_one(&mut self, index: usize, component: Component) {
        let Some(node) = self.nodes.get_mut(index) else { return };
        let (name, is_full) = (node.name.clone(), node.is_full);
        let process = node.process(component);
        let ended = process.child.as_mut().and_then(|child| child.try_wait().ok().flatten());
        if let Some(status) = ended {
            process.child = None;
            process.restart_at = process.should_run.then(|| Instant::now() + RESTART_AFTER);
            let unexpected = !process.stop_requested;
            if unexpected && is_full && component == Component::Sentinel {
                self.full_disk_exits += 1;
            } else if unexpected || !status.success() {
                let tail = node.tail(component);
                let what = component.name();
                self.findings
                    .push(format!("{what} of {name} exited unexpectedly: {status}\n{tail}"));
            }
        }
        let Some(node) = self.nodes.get_mut(index) else { return };
        let process = node.process(component);
        let is_due = process.restart_at.is_some_and(|at| at <= Instant::now());
        if process.should_run && process.child.is_none() && is_due {
            process.restart_at = None;
            match self.spawn(index, component) {
                Ok(child) => {
                    if let Some(node) = self.nodes.get_mut(index) {
                        node.process(component).child = Some(child);
                    }
                }
                Err(error) => self.findings.push(error.to_string()),
            }
        }
    }

    fn spawn(&self, index: usize, component: Component) -> Result<Child, HarnessError> {
        let Some(node) = self.nodes.get(index) else {
            return Err(HarnessError::new("node", "no node at this index"));
        };
        let binary = match component {
            Component::Node => &self.binaries.kanjo,
            Component::Sentinel => &self.binaries.sentinel,
        };
        let mut command = node.command(binary);
        match component {
            Component::Sentinel => {
                command.args(&node.sentinel_args);
            }
            Component::Node => {
                command.args(["node", "--json", "--stop-with-stdin", "--data"]).arg(&node.dir);
                command.args(["--segment-bytes", SEGMENT_BYTES]);
                if std::env::var_os("KANJO_LOG").is_none() {
                    command.env("KANJO_LOG", LOG_FILTER);
                }
                for (other, there) in self.nodes.iter().enumerate() {
                    if let Some(address) = self.network.address(index, other) {
                        command.args(["--link-via", &format!("{}={address}", there.name)]);
                    }
                }
            }
        }
        let what = || format!("starting the {} of {}", component.name(), node.name);
        let log = node.log(component).map_err(|error| HarnessError::new(what(), error))?;
        let out = log.try_clone().map_err(|error| HarnessError::new(what(), error))?;
        command.stdin(Stdio::piped()).stdout(out).stderr(log);
        command.spawn().map_err(|error| HarnessError::new(what(), error))
    }

    /// Returns whether the process is no longer running.
    pub(crate) fn has_ended(&self, index: usize, component: Component) -> bool {
        let node = self.nodes.get(index);
        node.is_none_or(|node| match component {
            Component::Node => node.node.child.is_none(),
            Component::Sentinel => node.sentinel.child.is_none(),
        })
    }

    /// Returns a node's view of the cluster, or `None` if it does not respond.
    pub(crate) fn status(&self, index: usize) -> Option<ClusterStatus> {
        let node = self.nodes.get(index)?;
        let limits = Limits {
            connect: Duration::from_millis(300),
            read: Duration::from_millis(700),
            attempts: 1,
            ..Limits::default()
        };
        Client::with_limits(&node.api, limits).ok()?.cluster().ok()
    }

    /// Returns the number of in-memory rollbacks logged by all nodes.
    pub(crate) fn rollback_count(&self) -> u64 {
        let count =
            |node: &Node| node.read_log(Component::Node).matches(ROLLBACK_MESSAGE).count() as u64;
        self.nodes.iter().map(count).sum()
    }

    /// Returns the leader according to the node with the highest term that knows of one.
    pub(crate) fn leader(&self) -> Option<usize> {
        let reported = (0..self.nodes.len()).filter_map(|index| self.status(index));
        let newest = reported.filter(|status| status.leader.is_some()).max_by_key(|one| one.term);
        newest.and_then(|status| status.leader).map(usize::from)
    }

    /// Describes every health problem. Empty if all nodes are voting and at nearly the same height.
    pub(crate) fn health_problems(&self) -> Vec<String> {
        let mut wrong = Vec::new();
        let mut heights = Vec::new();
        for (index, node) in self.nodes.iter().enumerate() {
            let Some(status) = self.status(index) else {
                wrong.push(format!("{} does not respond", node.name));
                continue;
            };
            heights.push(status.heights.certified);
            let itself = status.nodes.get(index);
            if itself.is_none_or(|itself| itself.status != MemberStatus::Voting) {
                let how = itself.map(|itself| itself.status);
                wrong.push(format!("{} is {how:?}, {:?}", node.name, status.role));
            }
            if status.sentinel.state != "answers" {
                let why = status.sentinel.reason.unwrap_or_default();
                wrong.push(format!("{}: sentinel {} {why}", node.name, status.sentinel.state));
            }
            if status.raft_voters.len() != 1 {
                wrong.push(format!("{}: voters {:?}", node.name, status.raft_voters));
            }
        }
        let (lowest, highest) = (heights.iter().min(), heights.iter().max());
        if let (Some(lowest), Some(highest)) = (lowest, highest)
            && highest - lowest > 20
        {
            wrong.push(format!("heights {heights:?}"));
        }
        wrong
    }

    /// Returns the latest certified height of each node.
    pub(crate) fn heights(&self) -> Vec<Option<u64>> {
        let height = |index| self.status(index).map(|status| status.heights.certified);
        (0..self.nodes.len()).map(height).collect()
    }

    /// Runs `kanjo --json` in the node's mount namespace. Returns whether it succeeded, and its
    /// output.
    pub(crate) fn run_cli(
        &self,
        index: usize,
        args: &[&str],
    ) -> Result<(bool, Value), HarnessError> {
        let what = || format!("kanjo {}", args.join(" "));
        let Some(node) = self.nodes.get(index) else {
            return Err(HarnessError::new(what(), "no such node"));
        };
        let mut command = node.command(&self.binaries.kanjo);
        command.args(["--json", "--home"]).arg(&self.home).args(["--node", &node.api]).args(args);
        let output = command.stdin(Stdio::null()).output();
        let output = output.map_err(|error| HarnessError::new(what(), error))?;
        let text = String::from_utf8_lossy(&output.stdout);
        let reported = || {
            let all = format!("{text}{}", String::from_utf8_lossy(&output.stderr));
            Value::String(all)
        };
        Ok((output.status.success(), serde_json::from_str(&text).unwrap_or_else(|_| reported())))
    }

    /// Stops all nodes, then all sentinels, by closing their standard input.
    pub(crate) fn stop(&mut self) {
        for component in [Component::Node, Component::Sentinel] {
            for node in &mut self.nodes {
                let process = node.process(component);
                (process.should_run, process.stop_requested) = (false, true);
                if let Some(child) = process.child.as_mut() {
                    drop(child.stdin.take());
                }
            }
            let deadline = Instant::now() + Duration::from_secs(20);
            while Instant::now() < deadline
                && !(0..self.nodes.len()).all(|index| self.has_ended(index, component))
            {
                self.supervise();
                std::thread::sleep(Duration::from_millis(20));
            }
            for index in 0..self.nodes.len() {
                if !self.has_ended(index, component) {
                    let name = self.nodes.get(index).map_or("", |node| &node.name);
                    let what = component.name();
                    self.findings.push(format!("the {what} of {name} did not stop in 20 s"));
                    self.kill(index, component);
                }
            }
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for index in 0..self.nodes.len() {
            self.kill(index, Component::Node);
            self.kill(index, Component::Sentinel);
        }
    }
}

impl Node {
    fn load(
        cluster: &Path,
        logs: &Path,
        name: String,
        is_executor: bool,
        link: SocketAddr,
        api: u16,
    ) -> Result<Self, HarnessError> {
        let dir = cluster.join(&name);
        let path = dir.join("member.json");
        let fail = |error: &dyn std::fmt::Display| HarnessError::new("member.json", error);
        let text = std::fs::read_to_string(&path).map_err(|error| fail(&error))?;
        let member: Value = serde_json::from_str(&text).map_err(|error| fail(&error))?;
        let field = |path: &str| {
            let value = member.pointer(path).and_then(Value::as_str);
            value.map(str::to_owned).ok_or_else(|| fail(&format!("{path} is missing")))
        };
        let within = |relative: String| dir.join(relative).display().to_string();
        let sentinel_args = vec![
            "run".to_owned(),
            "--stop-with-stdin".to_owned(),
            "--dir".to_owned(),
            within(field("/sentinel/dir")?),
            "--socket".to_owned(),
            within(field("/sentinel/socket")?),
            "--node-key".to_owned(),
            field("/certificate/transport_key")?,
        ];
        Ok(Self {
            logs: logs.to_owned(),
            api: format!("http://127.0.0.1:{api}"),
            node: Process::default(),
            sentinel: Process::default(),
            disk: None,
            is_full: false,
            name,
            is_executor,
            dir,
            link,
            sentinel_args,
        })
    }

    fn process(&mut self, component: Component) -> &mut Process {
        match component {
            Component::Node => &mut self.node,
            Component::Sentinel => &mut self.sentinel,
        }
    }

    fn command(&self, binary: &Path) -> Command {
        self.disk.as_ref().map_or_else(|| Command::new(binary), |disk| disk.command(binary))
    }

    fn log_path(&self, component: Component) -> PathBuf {
        self.logs.join(format!("{}-{}.log", self.name, component.name()))
    }

    fn log(&self, component: Component) -> std::io::Result<File> {
        OpenOptions::new().create(true).append(true).open(self.log_path(component))
    }

    fn read_log(&self, component: Component) -> String {
        let bytes = std::fs::read(self.log_path(component)).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    fn tail(&self, component: Component) -> String {
        let text = self.read_log(component);
        let lines: Vec<&str> = text.lines().collect();
        let from = lines.len().saturating_sub(TAIL_LINES);
        let tail = lines.get(from..).unwrap_or_default();
        tail.iter().map(|line| format!("    {line}\n")).collect()
    }
}
