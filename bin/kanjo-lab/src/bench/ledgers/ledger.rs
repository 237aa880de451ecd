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
use kanjo_types::batch_signature::BATCH_MAX;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Requests in flight, and orders in each. A node with a small quota needs a second for them all.
const CONNECTIONS: usize = 8;
const PER_REQUEST: usize = 2 * BATCH_MAX;

/// A running ledger.
pub struct Ledger {
    // The processes end before their groups are removed.
    cluster: Mutex<TestCluster>,
    groups: Vec<ControlGroup>,
    /// The ids of each member's node and sentinel.
    processes: Vec<Vec<u32>>,
    leader: Client,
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
    /// Starts the ledger `number` in `dir`, and creates its accounts. No quota applies yet.
    pub fn start(args: &LedgersArgs, dir: &Path, number: usize) -> CliResult<Self> {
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
        let orders = Orders::create(&genesis, &leader, args.accounts.next_multiple_of(2))?.into();
        let (paid, is_stopping) = Default::default();
        Ok(Self { cluster: cluster.into(), groups, processes, leader, orders, paid, is_stopping })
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
        let failed = |failure| Err(CliError::new("bench", format!("an order failed: {failure}")));
        outcome.first_failure.map_or(Ok(()), failed)
    }

    /// Makes [`saturate`](Self::saturate) return once its requests are answered.
    pub fn stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Reads the progress without a request, for which a node would keep the caller waiting.
    pub fn progress(&self) -> Progress {
        let cpu = self.processes.iter().map(|ids| ids.iter().copied().map(process_cpu).sum());
        Progress { paid: self.paid.load(Ordering::Relaxed), cpu: cpu.collect() }
    }

    /// Returns the number of final blocks, and how many of them all members have indexed.
    pub fn blocks(&self) -> CliResult<(u64, u64)> {
        let (mut most, mut least) = (0, u64::MAX);
        for client in lock(&self.cluster).executors() {
            let sample = MetricsSample::fetch(&client)?;
            most = most.max(sample.blocks as u64);
            least = least.min((sample.blocks as u64).saturating_sub(sample.index_lag));
        }
        Ok((most, least))
    }

    /// Checks the balances and the fees, and that all members have the same tables.
    pub fn check(&self) -> CliResult {
        lock(&self.orders).check(&self.leader)?;
        lock(&self.cluster).compare_table_roots().map(drop)
    }
}

impl Source for Ledger {
    fn request(&self, _: usize) -> CliResult<Option<Request<'_>>> {
        if self.is_stopping.load(Ordering::Relaxed) {
            return Ok(None);
        }
        Ok(lock(&self.orders).sign(Signing::Custodian, PER_REQUEST)?.pop().map(|it| Request {
            bytes: it.bytes.into(),
            transactions: it.transactions,
            payments: it.payments,
        }))
    }
}
