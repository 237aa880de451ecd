//! Resource usage scraped from a node's metrics: CPU time per stage, log bytes and memory.

use super::apps::usage::wait_until_idle;
use super::node;
use kanjo_cli_devnet::load::Outcome;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::format;
use kanjo_cli_kit::output::text::grouped;
use kanjo_cli_kit::process::Process;
use kanjo_client::Client;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Instant;

/// A node's metrics at one point in time.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MetricsSample {
    /// CPU seconds of the whole process.
    pub cpu: f64,
    /// CPU seconds per pipeline stage.
    pub stages: BTreeMap<String, f64>,
    /// Bytes appended to the block log.
    pub log_bytes: f64,
    /// Number of final blocks.
    pub blocks: f64,
    /// Resident memory in bytes.
    pub rss_bytes: u64,
    /// Height that the state store holds.
    pub flushed: u64,
    /// Reads that the cache passed to the state store, if the node reports them.
    pub state_reads: Option<u64>,
    /// Size of the state store in bytes, if the node reports it.
    pub state_store_bytes: Option<u64>,
    /// Number of final blocks that are not indexed yet.
    pub index_lag: u64,
    /// Newest block of the node that is in its continuous backup.
    pub backup_height: u64,
    /// Whether the node leads a cluster.
    pub is_leader: bool,
}

impl MetricsSample {
    /// Fetches the metrics of the node behind `client`.
    pub fn fetch(client: &Client) -> CliResult<Self> {
        Ok(parse(&client.metrics()?))
    }

    /// Fetches the metrics of a child node, falling back to `/proc` for its total CPU time. Fails
    /// if the node reports no per-stage CPU time.
    pub fn fetch_from_child(client: &Client, node: &Process) -> CliResult<Self> {
        let mut measure = Self::fetch(client)?;
        if measure.cpu == 0.0 {
            measure.cpu = process_cpu(node.id());
        }
        if measure.stages.is_empty() {
            return Err(CliError::new("metrics", "the node does not report CPU time per stage"));
        }
        Ok(measure)
    }

    /// Waits until a child node has finished the work that follows its responses, and samples it.
    pub fn fetch_when_idle(client: &Client, node: &Process) -> CliResult<Self> {
        let from = Instant::now();
        while from.elapsed() < node::TIMEOUT {
            wait_until_idle(&[node.id()]);
            let sample = Self::fetch_from_child(client, node)?;
            if sample.index_lag == 0 {
                return Ok(sample);
            }
        }
        Err(CliError::new("bench", "the node's index does not catch up"))
    }

    /// Returns the CPU seconds each stage used since `before`, in pipeline order.
    pub fn stages_since(&self, before: &Self) -> Vec<(String, f64)> {
        const ORDER: [&str; 6] = ["network", "signature", "execution", "tree", "log", "background"];
        let rank =
            |name: &str| ORDER.iter().position(|known| *known == name).unwrap_or(ORDER.len());
        let mut used: Vec<(String, f64)> = self
            .stages
            .iter()
            .map(|(name, after)| {
                let earlier = before.stages.get(name).copied().unwrap_or_default();
                (name.clone(), format::increase(earlier, *after))
            })
            .collect();
        used.sort_by_key(|(name, _)| rank(name));
        used
    }
}

/// The results of one load. CPU time, reads and bytes are the node's, per payment.
#[derive(Serialize)]
pub struct LoadResult {
    pub payments: u64,
    pub per_second: u64,
    pub p99_us: u64,
    pub cpu_us: f64,
    pub stages_us: BTreeMap<String, f64>,
    pub store_reads: Option<f64>,
    pub log_bytes: u64,
}

/// Returns `total` divided by `count`, with two decimals.
#[allow(clippy::float_arithmetic, reason = "a statistic, not money")]
fn average(total: u64, count: u64) -> f64 {
    format::ratio_of(100 * total, count) as f64 / 100.0
}

impl LoadResult {
    /// Returns the results of a load that the node took between two samples.
    pub fn new(outcome: &Outcome, before: &MetricsSample, after: &MetricsSample) -> Self {
        let paid = outcome.payments;
        let cpu_us = |seconds| format::us_per_item(seconds, paid);
        let reads = after.state_reads.zip(before.state_reads);
        let stages = after.stages_since(before).into_iter();
        Self {
            payments: paid,
            per_second: format::per_second(paid, outcome.elapsed),
            p99_us: outcome.latency_at(0.99),
            cpu_us: cpu_us(format::increase(before.cpu, after.cpu)),
            stages_us: stages.map(|(name, seconds)| (name, cpu_us(seconds))).collect(),
            store_reads: reads.map(|(to, from)| average(to.saturating_sub(from), paid)),
            log_bytes: format::ratio(format::increase(before.log_bytes, after.log_bytes), paid),
        }
    }

    pub fn text(&self) -> String {
        let reads = self.store_reads.map(|reads| format!(", {reads} store reads"));
        format!(
            "{}/s, p99 {} ms; each {} µs of CPU{}, {} bytes of log",
            grouped(self.per_second),
            grouped(self.p99_us / 1_000),
            self.cpu_us,
            reads.unwrap_or_default(),
            grouped(self.log_bytes)
        )
    }
}

fn parse(text: &str) -> MetricsSample {
    let mut measure = MetricsSample::default();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let Some((name, value)) = line.rsplit_once(' ') else { continue };
        let Ok(value) = value.parse::<f64>() else { continue };
        match name {
            "kanjo_cpu_seconds_total" | "process_cpu_seconds_total" => measure.cpu = value,
            "kanjo_log_bytes_total" => measure.log_bytes = value,
            "kanjo_is_leader" => measure.is_leader = value > 0.0,
            "kanjo_blocks_total" => measure.blocks = value,
            "kanjo_flushed_height" => measure.flushed = value as u64,
            "kanjo_state_reads_total" => measure.state_reads = Some(value as u64),
            "kanjo_state_store_bytes" => measure.state_store_bytes = Some(value as u64),
            "kanjo_backup_height" => measure.backup_height = value as u64,
            "kanjo_index_lag_blocks" => measure.index_lag = value as u64,
            "process_resident_memory_bytes" => measure.rss_bytes = value as u64,
            _ => {
                let stage = name
                    .strip_prefix("kanjo_stage_cpu_seconds_total{stage=\"")
                    .and_then(|rest| rest.strip_suffix("\"}"));
                if let Some(stage) = stage {
                    measure.stages.insert(stage.to_owned(), value);
                }
            }
        }
    }
    measure
}

/// Returns the CPU seconds this process has used.
pub fn own_cpu() -> f64 {
    process_cpu(std::process::id())
}

/// Returns the user plus system CPU seconds of process `id`, read from `/proc`.
pub fn process_cpu(id: u32) -> f64 {
    let stat = std::fs::read_to_string(format!("/proc/{id}/stat")).unwrap_or_default();
    let after_name = stat.rsplit_once(") ").map_or("", |(_, rest)| rest);
    let ticks = after_name.split(' ').skip(11).take(2).filter_map(|text| text.parse::<u64>().ok());
    format::ticks_to_seconds(ticks.sum())
}

/// Returns the resident memory of process `id` that no file backs, in bytes, read from `/proc`.
pub fn anonymous_memory(id: u32) -> CliResult<u64> {
    let path = PathBuf::from(format!("/proc/{id}/status"));
    let status = std::fs::read_to_string(&path).map_err(|error| CliError::file(&path, error))?;
    let field = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.strip_suffix("kB"));
    let kib = field.and_then(|text| text.trim().parse::<u64>().ok());
    kib.map(|kib| kib << 10).ok_or_else(|| CliError::new("bench", format!("process {id} ended")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_read() {
        let text = "# HELP x\nkanjo_stage_cpu_seconds_total{stage=\"tree\"} 1.5\n\
            kanjo_stage_cpu_seconds_total{stage=\"network\"} 0.5\nkanjo_log_bytes_total 1234\n\
            process_resident_memory_bytes 4096\nkanjo_cpu_seconds_total 2.25\n# EOF\n";
        let measure = parse(text);
        assert_eq!(measure.rss_bytes, 4096);
        assert!((measure.cpu - 2.25).abs() < 1e-9);
        let since = measure.stages_since(&MetricsSample::default());
        let names: Vec<&str> = since.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["network", "tree"]);
    }

    #[test]
    fn own_cpu_time_is_readable() {
        assert!(own_cpu() >= 0.0);
    }
}
