//! One ledger of the benchmark: its cluster, the quotas of its members, and its load.

use super::LedgersArgs;
use super::quota::ControlGroup;
use crate::bench::members::TestCluster;
use crate::bench::metrics::{MetricsSample, process_cpu};
use crate::bench::orders::{Orders, Signing};
use crate::bench::{accounts, node};
use kanjo_cli_devnet::load::{self, LoadOptions, Request, Source};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::process::Process;
use kanjo_client::Client;
use kanjo_types::Genesis;
use kanjo_types::batch_signature::BATCH_MAX;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Requests in flight, and orders in each. A node with a small quota needs a second for them all.
const CONNECTIONS: usize = 8;
const PER_REQUEST: usize = 2 * BATCH_MAX;

/// A running ledger.
pub struct Ledger {
    groups: Vec<ControlGroup>,
    /// The ids of the processes in each of those: a member's node and sentinel, and relayers.
    processes: Mutex<Vec<Vec<u32>>>,
    pub genesis: Genesis,
    pub leader: Client,
    executors: Vec<Client>,
    orders: Mutex<Orders>,
    paid: AtomicU64,
    is_stopping: AtomicBool,
}

/// What a ledger has done since its start.
pub struct Progress {
    /// The orders that are final.
    pub paid: u64,
    /// The CPU seconds of each member.
    pub cpu: Vec<f64>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Ledger {
    /// Starts the ledger `number` in `dir`, without accounts or a quota. Its cluster must be
    /// dropped first, so that its groups are empty.
    pub fn start(args: &LedgersArgs, dir: &Path, number: usize) -> CliResult<(Self, TestCluster)> {
        let name = |node| format!("kanjo-bench-{number}-{node}");
        let groups = (0..args.nodes).map(|it| ControlGroup::create(&args.control_group, &name(it)));
        let groups = groups.collect::<CliResult<Vec<_>>>()?;
        let (plan, dir) = (accounts::plan(&accounts::operator()?)?, dir.join(number.to_string()));
        let (mut cluster, genesis) =
            TestCluster::start(plan, &dir, args.nodes, 0, None, node::load_limits())?;
        let mut processes = Vec::new();
        for (index, group) in groups.iter().enumerate() {
            let member = cluster.member(index)?;
            let ids = Vec::from_iter(member.node.iter().chain(&member.sentinel).map(Process::id));
            ids.iter().try_for_each(|id| group.add(*id))?;
            processes.push(ids);
        }
        let name = cluster.leader()?;
        let leader = cluster.names().into_iter().zip(cluster.executors()).find(|it| it.0 == name);
        let (_, leader) = leader.ok_or_else(|| CliError::new("bench", "a ledger has no leader"))?;
        let (orders, executors) = (Orders::new(&genesis)?.into(), cluster.executors());
        let (paid, is_stopping, processes) =
            (AtomicU64::new(0), AtomicBool::new(false), processes.into());
        Ok((
            Self { groups, processes, genesis, leader, executors, orders, paid, is_stopping },
            cluster,
        ))
    }

    pub fn orders(&self) -> MutexGuard<'_, Orders> {
        lock(&self.orders)
    }

    /// Counts a relayer against the quota of the first member.
    pub fn charge(&self, relayer: &Process) -> CliResult {
        lock(&self.processes).iter_mut().take(1).for_each(|ids| ids.push(relayer.id()));
        self.groups.iter().take(1).try_for_each(|group| group.add(relayer.id()))
    }

    /// Returns the number of its payments that other ledgers have not acknowledged.
    pub fn in_transit(&self) -> CliResult<u64> {
        Ok(self.leader.channels(None)?.channels.iter().map(|it| it.messages_in_transit).sum())
    }

    /// Limits each member to `percent` of a core, or lifts the limits.
    pub fn limit(&self, percent: Option<u64>) -> CliResult {
        self.groups.iter().try_for_each(|group| group.limit(percent))
    }

    /// Sends orders as fast as they become final, until [`stop`](Self::stop).
    pub fn saturate(&self) -> CliResult {
        let clients = std::slice::from_ref(&self.leader);
        let options = LoadOptions { clients, connections: CONNECTIONS, pace: None };
        let outcome = load::run(&options, self, &|it| {
            self.paid.fetch_max(it.total, Ordering::Relaxed);
        })?;
        outcome.require_success()
    }

    /// Makes [`saturate`](Self::saturate) return once its requests are answered.
    pub fn stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Reads the progress without a request, for which a node would keep the caller waiting.
    pub fn progress(&self) -> Progress {
        let processes = lock(&self.processes);
        let cpu = processes.iter().map(|ids| ids.iter().copied().map(process_cpu).sum());
        Progress { paid: self.paid.load(Ordering::Relaxed), cpu: cpu.collect() }
    }

    /// Returns the number of final blocks, and how many of them all members have indexed.
    pub fn blocks(&self) -> CliResult<(u64, u64)> {
        let (mut most, mut least) = (0, u64::MAX);
        for client in &self.executors {
            let sample = MetricsSample::fetch(client)?;
            most = most.max(sample.blocks as u64);
            least = least.min((sample.blocks as u64).saturating_sub(sample.index_lag));
        }
        Ok((most, least))
    }
}

impl Source for Ledger {
    fn request(&self, _: usize) -> CliResult<Option<Request<'_>>> {
        if self.is_stopping.load(Ordering::Relaxed) {
            return Ok(None);
        }
        Ok(self.orders().sign(Signing::Custodian, PER_REQUEST)?.pop().map(Request::from))
    }
}
