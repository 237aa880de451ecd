//! The cluster under test: nodes and their sentinels, each a child process.

use super::metrics::{MetricsSample, process_cpu};
use kanjo::attestor::AttestorChoice;
use kanjo::error::{CliError, CliResult};
use kanjo::external::Binary;
use kanjo::output::text::grouped;
use kanjo::processes::Process;
use kanjo::{ClusterPlan, GenesisPlan, NodePlan, free_endpoints, measure, wait_ready};
use kanjo_api::cluster::{TableRoots, TablesResponse};
use kanjo_client::{Client, Limits};
use kanjo_node::member::{self, MemberFile};
use kanjo_types::Genesis;
use kanjo_types::membership::MemberKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Timeout for a process to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(300);
/// Maximum number of attempts to read table roots from all nodes at the same height.
const COMPARISONS_MAX: u32 = 20;

/// One cluster member: a node and its sentinel.
pub struct Member {
    /// The member's configuration file.
    pub file: MemberFile,
    /// Client for the member's API.
    pub client: Client,
    dir: PathBuf,
    node: Process,
    sentinel: Process,
}

/// A running cluster, stopped on drop.
pub struct TestCluster {
    all: Vec<Member>,
    /// Path of the sentinel binary.
    sentinel: PathBuf,
}

/// Short timeouts for requests to a node that may be down.
const QUICK_LIMITS: Limits = Limits {
    connect: Duration::from_millis(500),
    read: Duration::from_secs(2),
    submit: Duration::from_secs(2),
    attempts: 1,
    backoff_first: Duration::from_millis(50),
    backoff_max: Duration::from_secs(1),
    response_bytes_max: 1 << 20,
};
/// Maximum lag, in blocks, at which a member counts as caught up.
const LAG_MAX: u64 = 50;

/// CPU time of one member.
#[derive(Debug, Clone, Default)]
pub struct CpuUsage {
    /// CPU seconds of the node.
    pub node: f64,
    /// The part of `node` spent on votes and certificates.
    pub certificate: f64,
    /// CPU seconds of the sentinel.
    pub sentinel: f64,
}

impl Member {
    /// Returns the member's name.
    pub fn name(&self) -> &str {
        &self.file.certificate.name
    }

    fn is_executor(&self) -> bool {
        self.file.certificate.kind == MemberKind::Executor
    }

    fn cpu_usage(&self) -> CliResult<CpuUsage> {
        let metrics = MetricsSample::fetch(&self.client)?;
        let certificate = metrics.stages.get("certificate").copied().unwrap_or_default();
        Ok(CpuUsage {
            node: process_cpu(self.node.id()),
            certificate,
            sentinel: process_cpu(self.sentinel.id()),
        })
    }
}

/// Returns the member number for an index. In a new cluster they are equal.
fn number(index: usize) -> u16 {
    u16::try_from(index).unwrap_or(u16::MAX)
}

/// Polls the heights of all members, independently of the thread that starts and stops them.
pub struct HeightPoller(Vec<(String, Client)>);

impl HeightPoller {
    /// Returns a human-readable line with each member's latest certified height.
    pub fn line(&self) -> String {
        let of = |(name, client): &(String, Client)| match client.cluster() {
            Ok(status) => format!("{name} {}", grouped(status.heights.certified)),
            Err(_) => format!("{name} offline"),
        };
        self.0.iter().map(of).collect::<Vec<_>>().join(", ")
    }
}

impl TestCluster {
    /// Creates and starts a cluster under `dir`.
    pub fn start(
        ledger: GenesisPlan,
        dir: &Path,
        nodes: u64,
        witnesses: u64,
        sentinel: Option<&PathBuf>,
        limits: Limits,
    ) -> CliResult<(Self, Genesis)> {
        let binary = kanjo::processes::sentinel_binary(sentinel)?;
        let executors = (1..=nodes).map(|n| (format!("node-{n}"), MemberKind::Executor));
        let witnesses = (1..=witnesses).map(|n| (format!("witness-{n}"), MemberKind::Witness));
        let all: Vec<(String, MemberKind)> = executors.chain(witnesses).collect();
        let places = free_endpoints(all.len())?;
        let attestor = AttestorChoice::SOFTWARE;
        let plan = |((name, kind), places)| NodePlan {
            name,
            kind,
            endpoints: places,
            attestor: attestor.clone(),
        };
        let nodes: Vec<NodePlan> = all.into_iter().zip(places).map(plan).collect();
        let dirs: Vec<PathBuf> = nodes.iter().map(|node| dir.join(&node.name)).collect();
        let measurements = vec![measure(&Binary::Kanjo.path()?)?];
        let genesis = ClusterPlan { ledger, nodes, measurements, threshold: 1 }.create(dir)?;
        let mut members = Vec::new();
        for dir in &dirs {
            let file = member::read(dir)?;
            let sentinel = Process::sentinel(&binary, dir, &file)?;
            let node = Process::node(&Binary::Kanjo.path()?, dir, &file, &[])?;
            let client = Client::with_limits(&file.certificate.api, limits)?;
            members.push(Member { file, client, dir: dir.clone(), node, sentinel });
        }
        members.iter_mut().try_for_each(|member| member.node.first_line().map(|_| ()))?;
        let members = Self { all: members, sentinel: binary };
        let apis: Vec<String> =
            members.all.iter().map(|member| member.file.certificate.api.clone()).collect();
        wait_ready(&apis)?;
        Ok((members, genesis))
    }

    /// Returns a poller for the heights of all members.
    pub fn heights(&self) -> CliResult<HeightPoller> {
        let each = (0..self.all.len()).map(|index| self.quick_client(index));
        Ok(HeightPoller(
            self.names().into_iter().zip(each.collect::<CliResult<Vec<_>>>()?).collect(),
        ))
    }

    /// Returns a client for each executor.
    pub fn executors(&self) -> Vec<Client> {
        let executors = self.all.iter().filter(|member| member.is_executor());
        executors.map(|member| member.client.clone()).collect()
    }

    /// Returns the members' names, in order.
    pub fn names(&self) -> Vec<String> {
        self.all.iter().map(|member| member.name().to_owned()).collect()
    }

    /// Returns the name of the leader, or an empty string if there is none.
    pub fn leader(&self) -> CliResult<String> {
        let Some(first) = self.all.first() else { return Ok(String::new()) };
        let status = first.client.cluster()?;
        let leads = |number: &u16| Some(*number) == status.leader;
        let node = status.nodes.iter().find(|node| leads(&node.number));
        Ok(node.map(|node| node.name.clone()).unwrap_or_default())
    }

    /// Stops a member's node and sentinel. If `planned`, the member first leaves the quorum and
    /// shuts down cleanly; otherwise both get SIGKILL.
    pub fn halt(&mut self, index: usize, planned: bool) -> CliResult {
        let Some(member) = self.all.get_mut(index) else { return Ok(()) };
        if planned {
            member.client.leave(&member.file.certificate.name)?;
        }
        let timeout = if planned { STOP_TIMEOUT } else { Duration::ZERO };
        for process in [&mut member.node, &mut member.sentinel] {
            if planned {
                process.request_stop();
            }
            if !process.wait(|| timeout) && planned {
                return Err(CliError::new("child", format!("{} did not stop", process.name)));
            }
        }
        Ok(())
    }

    /// Restarts the given members concurrently on their existing data.
    pub fn resume(&mut self, places: &[usize]) -> CliResult {
        for index in places {
            let Some(member) = self.all.get_mut(*index) else { continue };
            member.sentinel = Process::sentinel(&self.sentinel, &member.dir, &member.file)?;
            member.node = Process::node(&Binary::Kanjo.path()?, &member.dir, &member.file, &[])?;
        }
        for index in places {
            let Some(member) = self.all.get_mut(*index) else { continue };
            member.node.first_line()?;
        }
        Ok(())
    }

    /// Returns whether the first member reports the member at `index` as a voter. Fails if the
    /// first member does not respond.
    pub fn is_voter(&self, index: usize) -> CliResult<bool> {
        Ok(self.quick_client(0)?.cluster()?.voting_rights(number(index)) == (true, true))
    }

    /// Returns whether the first member reports the member at `index` as out of the quorum. Only
    /// then does a majority of the remaining members suffice.
    pub fn is_out(&self, index: usize) -> CliResult<bool> {
        Ok(self.quick_client(0)?.cluster()?.has_left_quorum(number(index)))
    }

    /// Returns whether the member at `index` is a voter and has caught up with the first member.
    pub fn is_caught_up(&self, index: usize) -> bool {
        let height = |index| -> CliResult<u64> {
            Ok(self.quick_client(index)?.cluster()?.heights.certified)
        };
        let (Ok(first), Ok(own)) = (height(0), height(index)) else { return false };
        own + LAG_MAX >= first && self.is_voter(index).unwrap_or(false)
    }

    fn quick_client(&self, index: usize) -> CliResult<Client> {
        let member =
            self.all.get(index).ok_or_else(|| CliError::new("member", "no such member"))?;
        Ok(Client::with_limits(&member.file.certificate.api, QUICK_LIMITS)?)
    }

    /// Returns the executors' API addresses, comma-separated, starting with the one at `index`.
    pub fn addresses_from(&self, index: usize) -> String {
        let executors = self.all.iter().filter(|member| member.is_executor());
        let mut all: Vec<&str> =
            executors.map(|member| member.file.certificate.api.as_str()).collect();
        let turn = index.checked_rem(all.len()).unwrap_or(0);
        all.rotate_left(turn);
        all.join(",")
    }

    /// Returns the members' data directories, in order.
    pub fn dirs(&self) -> Vec<PathBuf> {
        self.all.iter().map(|member| member.dir.clone()).collect()
    }

    /// Returns each member's CPU time so far, in order.
    pub fn cpu_usage(&self) -> CliResult<Vec<CpuUsage>> {
        self.all.iter().map(Member::cpu_usage).collect()
    }

    /// Returns the table roots of all executors at a common height. Fails if they differ.
    pub fn compare_table_roots(&self) -> CliResult<TableRoots> {
        let clients = self.executors();
        for _ in 0..COMPARISONS_MAX {
            let mut height = 0;
            for client in &clients {
                height = height.max(client.status()?.height);
            }
            let mut roots = Vec::new();
            for client in &clients {
                if let TablesResponse::Roots(found) = client.tables(height)? {
                    roots.push(found);
                }
            }
            // A node that has already passed the height cannot report its roots at that height.
            if roots.len() < clients.len() {
                std::thread::sleep(Duration::from_millis(100));
                continue;
            }
            let mut roots = roots.into_iter();
            let first = roots
                .next()
                .ok_or_else(|| CliError::new("compare", "the cluster has no executor"))?;
            return match roots.find(|other| *other != first) {
                None => Ok(first),
                Some(other) => {
                    Err(CliError::new("tables_differ", format!("{first:?} and {other:?}")))
                }
            };
        }
        Err(CliError::new("compare", "the nodes never reported roots for the same height"))
    }

    /// Stops all nodes concurrently, then all sentinels.
    pub fn stop(mut self) -> CliResult {
        self.all.iter_mut().for_each(|member| member.node.request_stop());
        let mut killed = Vec::new();
        for member in &mut self.all {
            if !member.node.wait(|| STOP_TIMEOUT) {
                killed.push(member.node.name.clone());
            }
        }
        self.all.iter_mut().for_each(|member| member.sentinel.request_stop());
        for member in &mut self.all {
            if !member.sentinel.wait(|| STOP_TIMEOUT) {
                killed.push(member.sentinel.name.clone());
            }
        }
        if killed.is_empty() {
            return Ok(());
        }
        Err(CliError::new("child", format!("{} did not stop in 5 minutes", killed.join(", "))))
    }
}
