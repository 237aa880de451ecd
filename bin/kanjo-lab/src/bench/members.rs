//! The cluster under test: a [`Cluster`] with the queries that benchmarks and drills need.

use super::metrics::{MetricsSample, process_cpu};
use kanjo_api::cluster::{TableRoots, TablesResponse};
use kanjo_cli_devnet::launch::{Binaries, Cluster, Component, Member};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::grouped;
use kanjo_cli_kit::process::Process;
use kanjo_cli_operate::cluster::init::ClusterPlan;
use kanjo_cli_operate::init::GenesisPlan;
use kanjo_client::{Client, Limits};
use kanjo_types::Genesis;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Timeout for a process to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(300);
/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of attempts to read table roots from all nodes at the same height. Each
/// waits up to 10 s for a node that lags.
const COMPARISONS_MAX: u32 = 180;

/// A running cluster, stopped on drop. Methods identify a member by its index, which is also its
/// member number.
pub struct TestCluster {
    cluster: Cluster,
    /// A client for each member.
    clients: Vec<Client>,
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

/// Polls until `condition` holds. Returns false after `timeout`.
pub fn wait_until(timeout: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let start = Instant::now();
    while !condition() {
        if start.elapsed() > timeout {
            return false;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    true
}

/// Returns the member number for an index.
fn number(index: usize) -> CliResult<u16> {
    u16::try_from(index).map_err(|_| no_such_member(index))
}

fn no_such_member(index: usize) -> CliError {
    CliError::new("member", format!("the cluster has no member {index}"))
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
        nodes: usize,
        witnesses: usize,
        sentinel: Option<&PathBuf>,
        limits: Limits,
    ) -> CliResult<(Self, Genesis)> {
        Self::start_through(&[], ledger, dir, nodes, witnesses, sentinel, limits)
    }

    /// Works like [`Self::start`], but runs all processes through the command `wrapper`.
    pub fn start_through(
        wrapper: &[std::ffi::OsString],
        ledger: GenesisPlan,
        dir: &Path,
        nodes: usize,
        witnesses: usize,
        sentinel: Option<&PathBuf>,
        limits: Limits,
    ) -> CliResult<(Self, Genesis)> {
        let binaries = Binaries::find(None, sentinel.cloned())?;
        let plan = ClusterPlan::local(ledger, nodes, witnesses, &binaries.kanjo)?;
        let (mut cluster, genesis) = Cluster::create(&plan, dir, &binaries)?;
        cluster.members.iter_mut().for_each(|member| member.wrapper = wrapper.to_vec());
        cluster.start()?;
        Ok((Self::of(cluster, limits)?, genesis))
    }

    /// Reads the stopped members in `dirs`. [`Self::resume`] starts them, with `node_args`.
    pub fn open(
        dirs: &[PathBuf],
        node_args: &[String],
        sentinel: Option<&PathBuf>,
        limits: Limits,
    ) -> CliResult<Self> {
        let mut cluster = Cluster::open(dirs, &Binaries::find(None, sentinel.cloned())?)?;
        cluster.members.iter_mut().for_each(|member| member.node_args = node_args.to_vec());
        Self::of(cluster, limits)
    }

    fn of(cluster: Cluster, limits: Limits) -> CliResult<Self> {
        let clients =
            cluster.members.iter().map(|member| Client::with_limits(member.api(), limits));
        Ok(Self { clients: clients.collect::<Result<_, _>>()?, cluster })
    }

    /// Returns the member at `index`.
    pub fn member(&mut self, index: usize) -> CliResult<&mut Member> {
        self.cluster.members.get_mut(index).ok_or_else(|| no_such_member(index))
    }

    /// Returns a poller for the heights of all members.
    pub fn heights(&self) -> CliResult<HeightPoller> {
        let each = (0..self.cluster.members.len()).map(|index| self.quick_client(index));
        Ok(HeightPoller(
            self.names().into_iter().zip(each.collect::<CliResult<Vec<_>>>()?).collect(),
        ))
    }

    /// Returns a client for each executor.
    pub fn executors(&self) -> Vec<Client> {
        let members = self.cluster.members.iter().zip(&self.clients);
        members
            .filter(|(member, _)| member.is_executor())
            .map(|(_, client)| client.clone())
            .collect()
    }

    /// Returns the members' names, in order.
    pub fn names(&self) -> Vec<String> {
        self.cluster.members.iter().map(|member| member.name().to_owned()).collect()
    }

    /// Returns the name of the leader, or an empty string if there is none.
    pub fn leader(&self) -> CliResult<String> {
        let Some(first) = self.clients.first() else { return Ok(String::new()) };
        let status = first.cluster()?;
        let leads = |number: &u16| Some(*number) == status.leader;
        let node = status.nodes.iter().find(|node| leads(&node.number));
        Ok(node.map(|node| node.name.clone()).unwrap_or_default())
    }

    /// Stops a member's node and sentinel. If `planned`, the member first leaves the quorum and
    /// shuts down cleanly; otherwise both get SIGKILL.
    pub fn halt(&mut self, index: usize, planned: bool) -> CliResult {
        let member = self.member(index)?;
        if planned {
            // A node that lags fails to leave in time, and may be asked again.
            let (client, mut left) = (member.client()?, Ok(()));
            wait_until(STOP_TIMEOUT, || {
                left = client.leave(member.name()).map(drop);
                left.is_ok()
            });
            left?;
        }
        for component in [Component::Node, Component::Sentinel] {
            match member.process(component).take() {
                Some(mut process) if planned => process.stop(STOP_TIMEOUT)?,
                Some(mut process) => process.kill(),
                None => {}
            }
        }
        Ok(())
    }

    /// Restarts the given members concurrently on their existing data.
    pub fn resume(&mut self, indexes: &[usize]) -> CliResult {
        for &index in indexes {
            self.member(index)?.start(Component::Sentinel)?;
            self.member(index)?.start(Component::Node)?;
        }
        indexes.iter().try_for_each(|&index| self.member(index)?.wait_ready())
    }

    /// Returns whether the first member reports the member at `index` as a voter. Fails if the
    /// first member does not respond.
    pub fn is_voter(&self, index: usize) -> CliResult<bool> {
        Ok(self.quick_client(0)?.cluster()?.voting_rights(number(index)?) == (true, true))
    }

    /// Returns whether the first member reports the member at `index` as out of the quorum. Only
    /// then does a majority of the remaining members suffice.
    pub fn is_out(&self, index: usize) -> CliResult<bool> {
        Ok(self.quick_client(0)?.cluster()?.has_left_quorum(number(index)?))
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
        let member = self.cluster.members.get(index).ok_or_else(|| no_such_member(index))?;
        Ok(Client::with_limits(member.api(), QUICK_LIMITS)?)
    }

    /// Returns the executors' API addresses, comma-separated, starting with the one at `index`.
    pub fn addresses_from(&self, index: usize) -> String {
        let mut all: Vec<&str> = self.cluster.executors().map(Member::api).collect();
        let turn = index.checked_rem(all.len()).unwrap_or(0);
        all.rotate_left(turn);
        all.join(",")
    }

    /// Returns the members' data directories, in order.
    pub fn dirs(&self) -> Vec<PathBuf> {
        self.cluster.members.iter().map(|member| member.dir.clone()).collect()
    }

    /// Returns each member's CPU time so far, in order.
    pub fn cpu_usage(&self) -> CliResult<Vec<CpuUsage>> {
        let cpu =
            |process: &Option<Process>| process.as_ref().map_or(0.0, |it| process_cpu(it.id()));
        let usage = |(member, client): (&Member, &Client)| {
            let metrics = MetricsSample::fetch(client)?;
            let certificate = metrics.stages.get("certificate").copied().unwrap_or_default();
            Ok(CpuUsage { node: cpu(&member.node), certificate, sentinel: cpu(&member.sentinel) })
        };
        self.cluster.members.iter().zip(&self.clients).map(usage).collect()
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

    /// Stops the cluster. Fails if a process does not stop cleanly.
    pub fn stop(mut self) -> CliResult {
        self.cluster.stop(|waited| waited >= STOP_TIMEOUT).into_iter().next().map_or(Ok(()), Err)
    }
}
