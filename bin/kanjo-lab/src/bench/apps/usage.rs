//! CPU accounting: the time that each process spends on a load.

use crate::bench::metrics::process_cpu;
use kanjo_cli_kit::output::format::{increase, us_per_item};
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

/// Nodes are idle once each uses less than [`IDLE_CPU_S`] in such an interval.
const IDLE_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_CPU_S: f64 = 0.025;
/// Maximum number of intervals to wait for that.
const IDLE_INTERVALS_MAX: usize = 100;

/// What a process does during a load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// The leader of a cluster, or a standalone node.
    Leader,
    Follower,
    /// A node that became the leader or stepped down during the load.
    Failover,
    Gateway,
    Sentinel,
    Manager,
    Generator,
}

/// The CPU seconds that a process has used since its start.
pub struct ProcessUsage {
    /// The name of the process; for a sentinel, that of its node.
    pub name: String,
    pub role: Role,
    pub cpu: f64,
    /// For a node, the same by pipeline stage.
    pub stages: BTreeMap<String, f64>,
}

/// The CPU time of a process in microseconds, divided by all payments of a load.
#[derive(Serialize)]
pub struct ProcessCost {
    pub name: String,
    pub role: Role,
    pub cpu_us: f64,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub stages_us: BTreeMap<String, f64>,
}

impl ProcessUsage {
    /// Reads the usage of the process `id`.
    pub fn read(name: &str, role: Role, id: u32) -> Self {
        Self { name: name.to_owned(), role, cpu: process_cpu(id), stages: BTreeMap::new() }
    }

    /// Returns the cost of each of the `payments` that were made since `before`.
    pub fn since(self, before: &Self, payments: u64) -> ProcessCost {
        let cost = |before, after| us_per_item(increase(before, after), payments);
        let stage = |(name, after): (String, f64)| {
            let us = cost(before.stages.get(&name).copied().unwrap_or_default(), after);
            (name, us)
        };
        ProcessCost {
            name: self.name,
            role: if self.role == before.role { self.role } else { Role::Failover },
            cpu_us: cost(before.cpu, self.cpu),
            stages_us: self.stages.into_iter().map(stage).collect(),
        }
    }
}

/// Waits until the processes `ids` are idle. A node indexes payments after it has acknowledged
/// them, and that work must count for the load that caused it.
pub fn wait_until_idle(ids: &[u32]) {
    for _ in 0..IDLE_INTERVALS_MAX {
        let before: Vec<f64> = ids.iter().map(|id| process_cpu(*id)).collect();
        std::thread::sleep(IDLE_INTERVAL);
        if ids.iter().zip(before).all(|(id, it)| increase(it, process_cpu(*id)) < IDLE_CPU_S) {
            return;
        }
    }
}
