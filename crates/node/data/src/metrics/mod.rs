//! Prometheus metrics: counters, gauges, latency histograms, and CPU time by pipeline stage.
//!
//! `docs/reference/metrics.md` lists them, and a test keeps it equal to what a node exports.

mod cluster;

pub use cluster::MemberGauges;

use crate::activity::ActivitySeries;
use kanjo_limits::Limiter;
use kanjo_types::Membership;
use kanjo_types::zone::client::{ClientRecord, ClientStatus};
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use rustix::time::{ClockId, clock_gettime};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A pipeline stage. CPU time outside all stages is reported as `network`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Decoding and signature verification.
    Signature,
    /// Ordering, deduplication, execution and hash links.
    Execution,
    /// Roots, state trees, header and encoding.
    Tree,
    /// Append and fsync.
    Log,
    /// Votes and certificates.
    Certificate,
    /// The index and the state store.
    Background,
}

const STAGES: [(Stage, &str); 6] = [
    (Stage::Signature, "signature"),
    (Stage::Execution, "execution"),
    (Stage::Tree, "tree"),
    (Stage::Log, "log"),
    (Stage::Certificate, "certificate"),
    (Stage::Background, "background"),
];

/// Counters of a node.
#[derive(Default)]
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct Metrics {
    stage_cpu_ns: [Arc<AtomicU64>; STAGES.len()],
    pub transactions: AtomicU64,
    pub blocks: AtomicU64,
    pub refused: AtomicU64,
    log_bytes: AtomicU64,
    groups: AtomicU64,
    pub requests: AtomicU64,
    pub streamed: AtomicU64,
    /// The work of the blocks that this node produced, in units.
    pub work: AtomicU64,
    /// The number of sub-blocks in the newest final block.
    pub sub_blocks: AtomicU64,
    pub parallel_transactions: AtomicU64,
    /// The milliseconds for which the sequencer has waited for a flush.
    pub flush_waits: AtomicU64,
    pub activity: ActivitySeries,
    pub submit_latency: LatencyHistogram,
    pub read_latency: LatencyHistogram,
    append_latency: LatencyHistogram,
    pub cluster: cluster::EventCounters,
}

/// Upper bounds of the latency buckets, in seconds: from a fast fsync to a slow failover.
const LATENCY_BUCKETS_S: [f64; 15] =
    [0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// A histogram of durations.
pub struct LatencyHistogram(Histogram);

impl Default for LatencyHistogram {
    fn default() -> Self {
        Self(Histogram::new(LATENCY_BUCKETS_S))
    }
}

impl LatencyHistogram {
    /// Counts one request of this duration.
    pub fn observe(&self, duration: Duration) {
        self.0.observe(duration.as_secs_f64());
    }
}

fn register_counter(registry: &mut Registry, name: &str, help: &str, value: u64) {
    let counter = Counter::<u64>::default();
    counter.inc_by(value);
    registry.register(name, help, counter);
}

fn register_gauge(registry: &mut Registry, name: &str, help: &str, value: u64) {
    registry.register(name, help, ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX)));
}

/// A meter that adds one thread's CPU time to a stage.
pub struct CpuMeter {
    total: Arc<AtomicU64>,
    last: std::cell::Cell<u64>,
}

fn cpu_ns(clock: ClockId) -> u64 {
    let time = clock_gettime(clock);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    seconds * 1_000_000_000 + u64::try_from(time.tv_nsec).unwrap_or(0)
}

/// The CPU time of one thread, for code that reads it for every payment. Only a system call can
/// tell it, so for [`CpuClock::PRECISION`] after each the thread is assumed to have been running.
#[derive(Default)]
pub struct CpuClock(Option<(std::time::Instant, Duration)>);

impl CpuClock {
    const PRECISION: Duration = Duration::from_micros(100);

    /// Returns the CPU time that the calling thread has used, or up to the precision more.
    pub fn read(&mut self) -> Duration {
        let now = std::time::Instant::now();
        match self.0 {
            Some((at, used)) if now - at < Self::PRECISION => used + (now - at),
            _ => self.0.insert((now, Duration::from_nanos(cpu_ns(ClockId::ThreadCPUTime)))).1,
        }
    }
}

impl CpuMeter {
    /// Adds the CPU time that the thread has used since the last call.
    pub fn lap(&self) {
        let now = cpu_ns(ClockId::ThreadCPUTime);
        let before = self.last.replace(now);
        self.total.fetch_add(now.saturating_sub(before), Ordering::Relaxed);
    }
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, prometheus_client::encoding::EncodeLabelSet)]
struct StageLabel {
    stage: &'static str,
}

/// The state store and its cache at the time of a scrape.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct StateGauges {
    pub usage: kanjo_cache::Usage,
    pub flushed_height: u64,
    pub disk_bytes: u64,
}

impl Metrics {
    fn render_state(&self, registry: &mut Registry, state: &StateGauges) {
        let (set, count) = (register_gauge, register_counter);
        let help = "Height that the state store holds; a start redoes the log from the next block";
        set(registry, "flushed_height", help, state.flushed_height);
        let usage = &state.usage;
        set(registry, "state_cache_bytes", "Memory of the cached state", usage.bytes as u64);
        set(registry, "state_store_bytes", "Size of the state store on disk", state.disk_bytes);
        count(
            registry,
            "state_reads",
            "Reads that the cache passed to the state store",
            usage.reads,
        );
        count(registry, "state_flushes", "Flushes written to the state store", usage.flushes);
        let help = "Time for which execution has waited for a flush";
        count(
            registry,
            "state_flush_wait_milliseconds",
            help,
            self.flush_waits.load(Ordering::Relaxed),
        );
    }
}

/// Gauge values sampled at the time of a scrape.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct Gauges {
    pub height: u64,
    pub in_flight: u64,
    pub index_lag: u64,
    pub state: StateGauges,
    pub recovering: bool,
    pub running: bool,
    pub access_denied: u64,
    /// 0 without TLS.
    pub tls_expires_ms: u64,
    pub membership: Arc<Membership>,
    pub ready: bool,
    pub clock: kanjo_api::health::ClockStatus,
    pub zones: Vec<ClientRecord>,
    /// In bytes; `None` if the file system does not report it.
    pub disk_free: Option<u64>,
    pub is_disk_full: bool,
    /// `None` on a single-node ledger.
    pub member: Option<MemberGauges>,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, prometheus_client::encoding::EncodeLabelSet)]
struct ZoneLabel {
    zone: String,
}

/// Registers the metrics of the light clients, by zone.
fn register_zones(registry: &mut Registry, zones: &[ClientRecord], time_ms: u64) {
    let label = |client: &ClientRecord| ZoneLabel { zone: client.name.clone() };
    let mut gauge = |name: &str, help: &str, value: &dyn Fn(&ClientRecord) -> u64| {
        let family = Family::<ZoneLabel, Gauge>::default();
        for client in zones {
            family.get_or_create(&label(client)).set(value(client).try_into().unwrap_or(i64::MAX));
        }
        registry.register(name, help, family);
    };
    let is_active = |it: &ClientRecord| u64::from(it.status(time_ms) == ClientStatus::Active);
    gauge("zone_active", "1 unless the client is frozen or expired", &is_active);
    gauge("zone_height", "Height of the zone's newest verified header", &|it| it.height);
    let help = "Time at which the client expires without a newer header";
    gauge("zone_expiry_timestamp_seconds", help, &|it| it.expires_ms() / 1_000);
    gauge("zone_packets_in_flight", "Packets sent and not finished", &|it| it.in_flight.into());
    gauge("zone_slots", "Maximum number of packets in flight", &|it| it.slots.into());
    let [sent, received] = [(); 2].map(|()| Family::<ZoneLabel, Counter>::default());
    for client in zones {
        sent.get_or_create(&label(client)).inc_by(client.next_sequence.saturating_sub(1));
        received.get_or_create(&label(client)).inc_by(client.received);
    }
    registry.register("zone_packets_sent", "Packets sent to the zone", sent);
    registry.register("zone_packets_received", "Packets received from the zone", received);
}

/// Registers the gauges of the machine's clock and disk.
fn register_machine(registry: &mut Registry, gauges: &Gauges) {
    let (clock, alert) = (&gauges.clock, "1 while the node does not trust its system clock");
    register_gauge(registry, "clock_alert", alert, u64::from(clock.alert.is_some()));
    let error = Duration::from_millis(clock.time_ms.abs_diff(clock.system_time_ms));
    let help = "System clock's distance from the ledger clock";
    registry.register("clock_error_seconds", help, ConstGauge::new(error.as_secs_f64()));
    if let Some(bytes) = gauges.disk_free {
        register_gauge(registry, "disk_free_bytes", "Space available to the data directory", bytes);
    }
    register_gauge(
        registry,
        "disk_full",
        "1 while only the reserve for operators is left, or writes wait for space",
        gauges.is_disk_full.into(),
    );
}

impl Metrics {
    /// Returns a meter that attributes the calling thread's CPU time to `stage`.
    pub fn thread(&self, stage: Stage) -> CpuMeter {
        let mut totals = self.stage_cpu_ns.iter().zip(STAGES);
        let total = totals.find(|(_, (other, _))| *other == stage);
        let last = std::cell::Cell::new(cpu_ns(ClockId::ThreadCPUTime));
        CpuMeter { total: total.map(|(total, _)| total.clone()).unwrap_or_default(), last }
    }

    /// Records one group commit of the block log.
    pub fn record_append(&self, bytes: usize, duration: Duration) {
        self.log_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        self.groups.fetch_add(1, Ordering::Relaxed);
        self.append_latency.observe(duration);
    }

    /// Renders the metrics in the Prometheus text format.
    pub fn render(&self, gauges: &Gauges, limiter: &Limiter) -> String {
        let mut registry = Registry::with_prefix("kanjo");
        let (count, set) = (register_counter, register_gauge);
        let load = |value: &AtomicU64| value.load(Ordering::Relaxed);
        let help = "Transactions in final blocks";
        count(&mut registry, "transactions", help, load(&self.transactions));
        count(&mut registry, "blocks", "Final blocks since startup", load(&self.blocks));
        count(&mut registry, "refused", "Transactions refused", load(&self.refused));
        count(&mut registry, "log_bytes", "Bytes appended to the block log", load(&self.log_bytes));
        count(
            &mut registry,
            "log_groups",
            "Group commits: appends to the block log, each with one fsync",
            load(&self.groups),
        );
        count(&mut registry, "requests", "HTTP requests", load(&self.requests));
        let help = "Submissions that came on the stream of a gateway or a follower";
        count(&mut registry, "streamed_submissions", help, load(&self.streamed));
        count(&mut registry, "work_units", "Work of the blocks produced here", load(&self.work));
        let help = "Requests refused by access control";
        count(&mut registry, "access_denied", help, gauges.access_denied);
        self.render_cpu(&mut registry);
        self.render_sub_chains(&mut registry);
        self.render_latencies(&mut registry);
        register_zones(&mut registry, &gauges.zones, gauges.clock.time_ms);
        kanjo_http::server::register_limit_metrics(&mut registry, limiter);
        set(&mut registry, "height", "Newest final block", gauges.height);
        set(&mut registry, "in_flight", "Transactions not final yet", gauges.in_flight);
        self.render_state(&mut registry, &gauges.state);
        set(&mut registry, "index_lag_blocks", "Final blocks not indexed yet", gauges.index_lag);
        set(
            &mut registry,
            "running",
            "1 while the node accepts transactions",
            u64::from(gauges.running),
        );
        let help = "Time at which the TLS certificate expires; 0 without TLS";
        set(&mut registry, "tls_expiry_timestamp_seconds", help, gauges.tls_expires_ms / 1_000);
        let membership = &gauges.membership;
        let (voters, quorum) = (membership.count_voters(|_| true), membership.quorum());
        for (name, help, count) in [
            ("voters", "Members whose votes count", voters.signers),
            ("quorum", "Signers that a certificate needs", quorum.signers),
            ("quorum_floor", "Lower bound of the quorum", membership.rules.floor.signers),
        ] {
            set(&mut registry, name, help, u64::from(count));
        }
        set(
            &mut registry,
            "recovering",
            "1 while a member is held back because its state may not be current",
            u64::from(gauges.recovering),
        );
        let ready = "1 while the node serves current data and transactions can become final";
        set(&mut registry, "ready", ready, u64::from(gauges.ready));
        register_machine(&mut registry, gauges);
        if let Some(member) = &gauges.member {
            cluster::register(&mut registry, member, &self.cluster);
        }
        let mut process = Registry::with_prefix("process");
        set(&mut process, "resident_memory_bytes", "Resident memory", resident_bytes());
        let mut text = String::new();
        let mut own = String::new();
        // Encoding into a string can't fail.
        let _ = encode(&mut own, &registry);
        let _ = encode(&mut text, &process);
        text.truncate(text.len() - "# EOF\n".len().min(text.len()));
        text + &own
    }

    fn render_sub_chains(&self, registry: &mut Registry) {
        let help = "Sub-chains of the newest final block; 1 if the chain is not split";
        register_gauge(
            registry,
            "sub_chains",
            help,
            self.sub_blocks.load(Ordering::Relaxed).max(1),
        );
        let help = "Transactions that sub-chains executed in parallel";
        let count = self.parallel_transactions.load(Ordering::Relaxed);
        register_counter(registry, "parallel_transactions", help, count);
    }

    fn render_latencies(&self, registry: &mut Registry) {
        for (name, help, histogram) in [
            ("submit", "Time from a received submission to its finality", &self.submit_latency),
            ("read", "Time from a GET request to its response headers", &self.read_latency),
            ("log_append", "Time of a group commit, including its fsync", &self.append_latency),
        ] {
            registry.register(format!("{name}_duration_seconds"), help, histogram.0.clone());
        }
    }

    fn render_cpu(&self, registry: &mut Registry) {
        let family = Family::<StageLabel, Counter<f64, AtomicU64>>::default();
        let mut known = 0;
        for ((_, stage), total) in STAGES.iter().zip(&self.stage_cpu_ns) {
            let used = total.load(Ordering::Relaxed);
            known += used;
            family.get_or_create(&StageLabel { stage }).inc_by(seconds(used));
        }
        let all = cpu_ns(ClockId::ProcessCPUTime);
        let rest = seconds(all.saturating_sub(known));
        family.get_or_create(&StageLabel { stage: "network" }).inc_by(rest);
        registry.register("stage_cpu_seconds", "CPU time by pipeline stage", family);
        let total = Counter::<f64, AtomicU64>::default();
        total.inc_by(seconds(all));
        registry.register("cpu_seconds", "CPU time of the process", total);
    }
}

#[allow(clippy::float_arithmetic, clippy::cast_precision_loss)] // For display in seconds only.
fn seconds(nanoseconds: u64) -> f64 {
    nanoseconds as f64 / 1e9
}

fn resident_bytes() -> u64 {
    let statm = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages: u64 = statm.split(' ').nth(1).and_then(|pages| pages.parse().ok()).unwrap_or(0);
    pages * rustix::param::page_size() as u64
}
