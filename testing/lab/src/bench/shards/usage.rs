//! Resource usage of each member: CPU time, memory, network traffic and disk writes.

use crate::bench::members::wait_until;
use crate::bench::metrics::{MetricsSample, process_cpu};
use kanjo::error::{CliError, CliResult};
use kanjo::launch::{Cluster, Member, Process};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

/// A member is idle if it uses at most this much CPU time within the window.
const IDLE_CPU_MAX: Duration = Duration::from_millis(30);
const IDLE_WINDOW: Duration = Duration::from_millis(500);
/// Time after which a workload starts although a member is still busy.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// A measured quantity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Resource {
    /// CPU time of the node and its sentinel.
    CpuNsPerPayment,
    /// Resident memory of the node.
    MemoryBytes,
    /// The same, minus that of the node before it had accounts.
    MemoryGrowthBytes,
    /// TCP payload that the node sent and received.
    NetworkBytesPerPayment,
    /// Bytes appended to the block log.
    LogBytesPerPayment,
    /// Bytes that the node and its sentinel wrote to disk, in whole pages.
    DiskBytesPerPayment,
}

/// A value for each resource.
pub type Usage = BTreeMap<Resource, u64>;

/// The counters of one member at one point in time.
pub struct Counters {
    metrics: MetricsSample,
    cpu: Duration,
    written_bytes: u64,
    /// Bytes sent and received on each open connection, by its two addresses.
    connections: BTreeMap<String, u64>,
}

impl Counters {
    /// Reads the counters of all members.
    pub fn read(cluster: &Cluster) -> CliResult<Vec<Self>> {
        let sockets = list_sockets()?;
        let read = |member: &Member| {
            let ids = member.node.iter().chain(&member.sentinel).map(Process::id);
            Ok(Self {
                cpu: cpu_time(member),
                written_bytes: ids.clone().map(written_bytes).sum::<CliResult<_>>()?,
                connections: ids.flat_map(|id| connections(&sockets, id)).collect(),
                metrics: MetricsSample::fetch(&member.client()?)?,
            })
        };
        cluster.members.iter().map(read).collect()
    }

    /// Returns the usage for the `payments` since `before`. `empty` was read without accounts.
    pub fn usage(&self, before: &Self, empty: &Self, payments: u64) -> Usage {
        let each = |before: u64, after: u64| after.saturating_sub(before) / payments.max(1);
        let per_payment = |counter: fn(&Self) -> u64| each(counter(before), counter(self));
        let earlier = self.connections.keys().filter_map(|it| before.connections.get(it)).sum();
        let memory = self.metrics.rss_bytes;
        Usage::from([
            (Resource::CpuNsPerPayment, per_payment(|it| it.cpu.as_nanos() as u64)),
            (Resource::MemoryBytes, memory),
            (Resource::MemoryGrowthBytes, memory.saturating_sub(empty.metrics.rss_bytes)),
            (Resource::NetworkBytesPerPayment, each(earlier, self.connections.values().sum())),
            (Resource::LogBytesPerPayment, per_payment(|it| it.metrics.log_bytes as u64)),
            (Resource::DiskBytesPerPayment, per_payment(|it| it.written_bytes)),
        ])
    }
}

fn cpu_time(member: &Member) -> Duration {
    let processes = member.node.iter().chain(&member.sentinel);
    processes.map(|it| Duration::from_secs_f64(process_cpu(it.id()))).sum()
}

/// Waits for background work, such as indexing the setup, so that no payment is charged for it.
/// Returns false if a member is still busy.
pub fn wait_until_idle(cluster: &Cluster) -> bool {
    wait_until(IDLE_TIMEOUT, || {
        let before: Vec<_> = cluster.members.iter().map(cpu_time).collect();
        std::thread::sleep(IDLE_WINDOW);
        cluster.members.iter().zip(before).all(|(it, before)| cpu_time(it) <= before + IDLE_CPU_MAX)
    })
}

fn written_bytes(process: u32) -> CliResult<u64> {
    let path = PathBuf::from(format!("/proc/{process}/io"));
    let text = std::fs::read_to_string(&path).map_err(|error| CliError::file(&path, error))?;
    let bytes = text.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok());
    bytes.ok_or_else(|| CliError::file(&path, "it has no write_bytes"))
}

/// Lists the TCP connections, one per line. Linux counts traffic per socket, but not per process.
fn list_sockets() -> CliResult<String> {
    let reason = match Command::new("ss").args(["-tinpHO", "state", "established"]).output() {
        Ok(output) if output.status.success() => {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        Ok(output) => output.status.to_string(),
        Err(error) => error.to_string(),
    };
    let message = format!("cannot measure network traffic with `ss`: {reason}");
    Err(CliError::new("network", message).hint("install iproute2"))
}

fn connections(sockets: &str, process: u32) -> BTreeMap<String, u64> {
    let owner = format!(",pid={process},");
    let bytes = |field: &str| match field.split_once(':')? {
        ("bytes_acked" | "bytes_received", value) => value.parse::<u64>().ok(),
        _ => None,
    };
    let own = sockets.lines().filter(|line| line.contains(&owner)).map(str::split_whitespace);
    own.map(|it| (it.clone().skip(2).take(2).collect(), it.filter_map(bytes).sum())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_charged_both_directions_of_its_own_connections() {
        let sockets = "0 0 a:1 b:2 users:((\"kanjo\",pid=7,fd=5)) bytes_sent:12 bytes_acked:10 \
            bytes_received:5\n0 0 b:2 a:1 users:((\"kanjo\",pid=77,fd=5)) bytes_received:10\n";
        assert_eq!(connections(sockets, 7), [("a:1b:2".to_owned(), 15)].into());
    }
}
