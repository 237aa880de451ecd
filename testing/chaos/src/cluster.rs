//! Supervises the cluster's processes and restarts them, as a service manager would.

use crate::HarnessError;
use crate::proxy::{Link, Network};
use crate::small_disk::SmallDisk;
use kanjo_api::cluster::ClusterStatus;
use kanjo_auth::AuthDir;
use kanjo_cli_devnet::launch::{self, Binaries, Component, Member};
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::process::Process;
use kanjo_cli_operate::cluster::init::ClusterPlan;
use kanjo_client::{ApiKey, Client, ClientAuth, Limits};
use kanjo_types::Genesis;
use kanjo_types::membership::MemberStatus;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Timeout for a process to stop at the end of a run.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// Delay before restarting a process that exited.
const RESTART_AFTER: Duration = Duration::from_millis(500);
/// Log segment size: small, so that a node notices a full disk quickly.
const SEGMENT_BYTES: &str = "1048576";
/// Number of log lines quoted in a violation.
const TAIL_LINES: usize = 12;

/// Log filter for nodes, unless `KANJO_LOG` is set.
const LOG_FILTER: &str = "warn,kanjo_node=info,kanjo_replica=info";
/// The log message of a node that rolls back uncommitted blocks in memory.
const ROLLBACK_MESSAGE: &str = "rolled back blocks in memory";

/// Returns a client that fails over between `apis` in order, as an application's would.
pub(crate) fn client(apis: &[String]) -> CliResult<Client> {
    let limits = Limits {
        connect: Duration::from_secs(1),
        submit: Duration::from_secs(5),
        attempts: 10,
        ..Limits::default()
    };
    Ok(Client::with_limits(&apis.join(","), limits)?)
}

/// The desired state of a supervised process.
#[derive(Default)]
struct Desired {
    /// Whether the process should be running, and so is restarted if it exits.
    should_run: bool,
    /// Whether the process was asked to stop, so that its exit is expected.
    stop_requested: bool,
    restart_at: Option<Instant>,
}

/// A member of the cluster.
pub(crate) struct Node {
    pub(crate) member: Member,
    node: Desired,
    sentinel: Desired,
    pub(crate) disk: Option<SmallDisk>,
    /// Whether its disk is full, in which case its sentinel may exit.
    pub(crate) is_full: bool,
}

/// The id of the latest process with each name, such as `node-1`. It may have ended.
pub type ProcessIds = Arc<Mutex<BTreeMap<String, u32>>>;

/// All members and the network between them.
pub struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) network: Network,
    /// The genesis of the ledger.
    pub genesis: Genesis,
    /// The ids of the nodes, for other threads.
    pub process_ids: ProcessIds,
    /// The operator's credential and the authority. It is empty for a cluster without TLS.
    pub auth: ClientAuth,
    dir: PathBuf,
    /// Unexpected exits and other supervision failures.
    pub(crate) violations: Vec<String>,
    /// Number of sentinel exits caused by a full disk.
    pub(crate) full_disk_exits: u32,
}

impl Cluster {
    /// Creates the members' directories under `dir` without starting them.
    ///
    /// # Errors
    /// Fails if a directory or a proxy cannot be created.
    pub fn create(
        binaries: &Binaries,
        dir: &Path,
        mut plan: ClusterPlan,
    ) -> Result<Self, HarnessError> {
        // Under the default floor no member ever leaves or is ejected, and faults must reach both.
        plan.floor = Some(kanjo_types::quorum::Quorum::ONE);
        let (launch::Cluster { members }, genesis) = launch::Cluster::create(&plan, dir, binaries)?;
        let peers = members.iter().map(|member| member.file.certificate.address.parse());
        let peers: Result<Vec<SocketAddr>, _> = peers.collect();
        let network = Network::start(&peers.map_err(|error| HarnessError::new("address", error))?)?;
        let mut nodes = Vec::new();
        for (index, mut member) in members.into_iter().enumerate() {
            member.node_args.extend(["--segment-bytes", SEGMENT_BYTES].map(str::to_owned));
            for (other, peer) in plan.nodes.iter().enumerate() {
                if let Some(proxy) = network.address(index, other) {
                    member
                        .node_args
                        .extend(["--peer-via".to_owned(), format!("{}={proxy}", peer.name)]);
                }
            }
            if std::env::var_os("KANJO_LOG").is_none() {
                member.node_env.push(("KANJO_LOG".to_owned(), LOG_FILTER.to_owned()));
            }
            let node = Desired::default();
            let sentinel = Desired::default();
            nodes.push(Node { member, node, sentinel, disk: None, is_full: false });
        }
        let ca = Some(AuthDir::of(dir).ca()).filter(|ca| ca.exists());
        let api_key =
            ca.as_ref().map(|_| ApiKey::read(&AuthDir::of(dir).operator_key())).transpose();
        let api_key = api_key.map_err(|error| HarnessError::new("the operator's key", error))?;
        Ok(Self {
            nodes,
            network,
            genesis,
            process_ids: ProcessIds::default(),
            auth: ClientAuth { api_key, ca, ..ClientAuth::default() },
            dir: dir.to_owned(),
            violations: Vec::new(),
            full_disk_exits: 0,
        })
    }

    /// Returns the members. Changes to their settings apply from their next start.
    pub fn members(&mut self) -> impl Iterator<Item = &mut Member> {
        self.nodes.iter_mut().map(|node| &mut node.member)
    }

    /// Limits each direction between two members to `link`.
    pub fn limit_links(&self, link: Link) {
        self.network.limit(link);
    }

    /// Returns the API URLs of the executors.
    pub(crate) fn executor_apis(&self) -> Vec<String> {
        let executors = self.nodes.iter().filter(|node| node.member.is_executor());
        executors.map(|node| node.member.api().to_owned()).collect()
    }

    /// Moves each node's directory to its own resizable file system.
    ///
    /// # Errors
    /// Fails, leaving the nodes unchanged, if this machine does not permit it.
    pub(crate) fn mount_small_disks(&mut self) -> Result<(), HarnessError> {
        for node in &mut self.nodes {
            // The logs stay writable, because this process opens them outside the namespace.
            let disk = SmallDisk::mount(&node.member.dir)?;
            node.member.wrapper = [vec!["nsenter".into()], disk.nsenter_args()].concat();
            node.disk = Some(disk);
        }
        Ok(())
    }

    pub(crate) fn start(&mut self, index: usize, component: Component) {
        if let Some(node) = self.nodes.get_mut(index) {
            let process = node.desired(component);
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

    /// Founds the cluster, whose members have been started.
    pub(crate) fn found(&self) -> Result<(), HarnessError> {
        let Some(Node { member, .. }) = self.nodes.first() else { return Ok(()) };
        // Through the wrapper, because the directory may exist only in the member's namespace.
        let mut command = member.command(&member.binaries.kanjo);
        command.args(["cluster", "found", "--timeout", "90", "--data"]).arg(&member.dir);
        let output = command.output().map_err(|error| HarnessError::new("found", error))?;
        if output.status.success() {
            return Ok(());
        }
        Err(HarnessError::new("found", String::from_utf8_lossy(&output.stderr)))
    }

    /// Sends SIGKILL. The process stays down until it is started explicitly.
    pub(crate) fn kill(&mut self, index: usize, component: Component) {
        let Some(node) = self.nodes.get_mut(index) else { return };
        let process = node.desired(component);
        process.should_run = false;
        process.restart_at = None;
        node.member.kill(component);
    }

    pub(crate) fn signal(&mut self, index: usize, component: Component, signal: Signal) {
        let Some(node) = self.nodes.get_mut(index) else { return };
        let process = node.desired(component);
        if signal == Signal::TERM {
            process.should_run = false;
            process.stop_requested = true;
        }
        let id = node.member.process(component).as_ref().and_then(|it| i32::try_from(it.id()).ok());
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
        if let Some(mut process) =
            node.member.process(component).take_if(|it| it.exit_status().is_some())
            && let Some(status) = process.exit_status()
        {
            let desired = node.desired(component);
            desired.restart_at = desired.should_run.then(|| Instant::now() + RESTART_AFTER);
            let unexpected = !desired.stop_requested;
            if unexpected && node.is_full && component == Component::Sentinel {
                self.full_disk_exits += 1;
            } else if unexpected || !status.success() {
                // With `--json`, a node reports its error on standard output.
                let output: String =
                    std::iter::from_fn(|| process.next_line(RESTART_AFTER)).collect();
                let name = process.name();
                let tail = node.tail(component);
                self.violations
                    .push(format!("{name} exited unexpectedly: {status}\n{tail}    {output}"));
            }
        }
        let is_down = node.member.process(component).is_none();
        let desired = node.desired(component);
        if desired.should_run
            && is_down
            && desired.restart_at.is_some_and(|at| at <= Instant::now())
        {
            desired.restart_at = None;
            if let Err(error) = node.member.start(component) {
                self.violations.push(error.message);
            }
            if let (Some(process), Ok(mut ids)) = (&node.member.node, self.process_ids.lock()) {
                ids.insert(node.member.name().to_owned(), process.id());
            }
        }
    }

    /// Returns whether the process is no longer running.
    pub(crate) fn has_ended(&self, index: usize, component: Component) -> bool {
        let node = self.nodes.get(index);
        node.is_none_or(|node| match component {
            Component::Node => node.member.node.is_none(),
            Component::Sentinel => node.member.sentinel.is_none(),
        })
    }

    /// Returns a node's view of the cluster, or `None` if it does not respond.
    pub(crate) fn status(&self, index: usize) -> Option<ClusterStatus> {
        let node = self.nodes.get(index)?;
        let limits = Limits {
            connect: Duration::from_secs(1),
            // A node on a busy machine is slow, which must not count as unhealthy.
            read: Duration::from_secs(3),
            attempts: 1,
            ..Limits::default()
        };
        Client::with_auth(node.member.api(), limits, &self.auth).ok()?.cluster().ok()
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
                wrong.push(format!("{} does not respond", node.member.name()));
                continue;
            };
            heights.push(status.heights.certified);
            let itself = status.nodes.get(index);
            if itself.is_none_or(|itself| itself.status != MemberStatus::Voting) {
                let how = itself.map(|itself| itself.status);
                wrong.push(format!("{} is {how:?}, {:?}", node.member.name(), status.role));
            }
            if status.sentinel.state != "available" {
                let why = status.sentinel.reason.unwrap_or_default();
                wrong.push(format!(
                    "{}: sentinel {} {why}",
                    node.member.name(),
                    status.sentinel.state
                ));
            }
            if status.raft_voters.len() != 1 {
                wrong.push(format!("{}: voters {:?}", node.member.name(), status.raft_voters));
            }
        }
        let lowest = heights.iter().min();
        let highest = heights.iter().max();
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
    ///
    /// # Errors
    /// Fails if there is no such node, or the binary cannot be executed.
    pub fn run_cli(&self, index: usize, args: &[&str]) -> Result<(bool, Value), HarnessError> {
        let what = || format!("kanjo {}", args.join(" "));
        let Some(node) = self.nodes.get(index) else {
            return Err(HarnessError::new(what(), "no such node"));
        };
        let mut command = node.member.command(&node.member.binaries.kanjo);
        command
            .args(["--json", "--home"])
            .arg(self.dir.join("home"))
            .args(["--node", node.member.api()])
            .args(args);
        if let Some(ca) = &self.auth.ca {
            command
                .env("KANJO_TLS_CA", ca)
                .env("KANJO_API_KEY_FILE", AuthDir::of(&self.dir).operator_key());
        }
        let output = command.stdin(Stdio::null()).output();
        let output = output.map_err(|error| HarnessError::new(what(), error))?;
        let text = String::from_utf8_lossy(&output.stdout);
        let reported = || {
            let all = format!("{text}{}", String::from_utf8_lossy(&output.stderr));
            Value::String(all)
        };
        Ok((output.status.success(), serde_json::from_str(&text).unwrap_or_else(|_| reported())))
    }

    /// Stops all nodes, then all sentinels, and records each unclean exit as a violation.
    pub fn stop(&mut self) {
        self.supervise();
        for component in [Component::Node, Component::Sentinel] {
            for node in &mut self.nodes {
                node.desired(component).should_run = false;
                node.member.process(component).iter_mut().for_each(Process::request_stop);
            }
            for node in &mut self.nodes {
                if let Some(mut process) = node.member.process(component).take()
                    && let Err(error) = process.stop(STOP_TIMEOUT)
                {
                    self.violations.push(format!("{}\n{}", error.message, node.tail(component)));
                }
            }
        }
    }
}

impl Node {
    fn desired(&mut self, component: Component) -> &mut Desired {
        match component {
            Component::Node => &mut self.node,
            Component::Sentinel => &mut self.sentinel,
        }
    }

    fn read_log(&self, component: Component) -> String {
        let bytes = std::fs::read(self.member.log(component)).unwrap_or_default();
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
