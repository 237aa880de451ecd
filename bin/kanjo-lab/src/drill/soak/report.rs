//! The report of `kanjo drill soak`.

use super::checks::{Check, operations_by_part};
use super::deployment::{LINK, RETENTION};
use super::faults::{Class, Injection};
use super::monitor::{MemberSample, Samples};
use super::workloads::{Activity, Completion, PAYMENTS};
use crate::drill::common::{DrillReport, ms, setup_section};
use crate::report::chart::{self, Band, Panel};
use crate::report::{Section, Table};
use kanjo_cli_kit::output::text::grouped;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// The result of a soak.
pub struct Report {
    /// The options that repeat the run.
    pub options: String,
    pub duration: Duration,
    /// The number of months that had to be closed.
    pub closes: u64,
    /// The number of the issuer's customers.
    pub customers: usize,
    /// The name and version of the mirror's database.
    pub postgres: String,
    pub samples: Samples,
    pub activity: Activity,
    pub faults: Vec<Injection>,
    /// The number of flipped bits that members repaired.
    pub repairs: u64,
    /// The number of repeated attempts, by the code of their error.
    pub retries: BTreeMap<String, u64>,
    pub checks: Vec<Check>,
}

/// Returns the latency that `percent` of the steps do not exceed, in milliseconds.
fn percentile<'a>(steps: impl IntoIterator<Item = &'a Completion>, percent: usize) -> u64 {
    let mut all: Vec<Duration> = steps.into_iter().map(|step| step.latency).collect();
    all.sort_unstable();
    all.get((all.len() * percent).div_ceil(100).saturating_sub(1)).copied().map_or(0, ms)
}

fn band(fault: &Injection) -> Band {
    let colour = match fault.class {
        Class::Process => "#cc3333",
        Class::Network => "#ee9922",
        Class::BitFlip => "#8844cc",
        Class::Service => "#888888",
        Class::Deliverer => "#cc44aa",
        Class::Peak => "#2288cc",
        Class::Upgrade => "#33aa55",
    };
    Band { from: fault.from, to: fault.to, name: fault.class.name(), colour }
}

impl DrillReport for Report {
    fn to_json(&self) -> Value {
        let check = |it: &Check| {
            let (Ok(detail) | Err(detail)) = &it.result;
            json!({ "claim": it.claim, "ok": it.result.is_ok(), "detail": detail })
        };
        let operations = BTreeMap::from_iter(operations_by_part(&self.activity, self.duration));
        json!({
            "ok": self.passed(),
            "checks": self.checks.iter().map(check).collect::<Vec<_>>(),
            "operations_by_part": operations,
            "faults": self.faults.iter().map(|it| &it.name).collect::<Vec<_>>(),
            "repairs": self.repairs,
            "retries": self.retries,
        })
    }

    fn summary(&self) -> Section {
        self.checks.iter().fold(Section::new("The soak"), |summary, Check { claim, result }| {
            let (Ok(detail) | Err(detail)) = result;
            summary.check(result.is_ok(), format!("{claim}: {detail}"))
        })
    }

    fn details(&self) -> Vec<Section> {
        let setup = setup_section(&format!("soak {}", self.options)).paragraph(format!(
            "[The soak](../internals/simulation.md#the-soak) ran three nodes with their sentinels\n\
             and SQL servers, two Wallets Managers with {} customers, a business zone, its relayer,\n\
             three netting terminals, the mirror, {} and the clients.\n\
             Each link between the nodes had {} ms and {} Mbit/s. {} months ended, and the members\n\
             kept blocks for at least {RETENTION}.",
            grouped(self.customers as u64),
            self.postgres,
            ms(LINK.latency),
            LINK.bytes_per_second.get() / 125_000,
            self.closes,
        ));
        vec![setup, self.workloads(), self.latency(), self.memory(), self.disk(), self.faults()]
    }
}

impl Report {
    fn workloads(&self) -> Section {
        let by_part = operations_by_part(&self.activity, self.duration);
        let rows = self.activity.iter().zip(by_part);
        let rows: Vec<_> = rows.map(|((name, steps), (_, parts))| (name, steps, parts)).collect();
        let table = Table::new(&rows)
            .text("Workload", |(name, _, _)| name)
            .count("Completed", |(_, _, parts)| parts.iter().sum())
            .text("In equal parts of the run", |(_, _, parts)| {
                parts.iter().copied().map(grouped).collect::<Vec<_>>().join("; ")
            })
            .count("p50, ms", |(_, steps, _)| percentile(*steps, 50))
            .count("p99", |(_, steps, _)| percentile(*steps, 99))
            .count("Longest", |(_, steps, _)| percentile(*steps, 100));
        let retries = self.retries.iter().map(|(code, it)| format!("`{code}` {}", grouped(*it)));
        let retries = retries.collect::<Vec<_>>().join(", ");
        Section::new("Workloads")
            .paragraph(
                "The load is paced, so these are not maximum rates. Latency counts from the time\n\
                 at which a step was due, and includes faults and retries.",
            )
            .table(table)
            .paragraph(format!("Attempts that clients repeated, by their reason: {retries}."))
    }

    fn faults(&self) -> Section {
        let mut faults: Vec<&Injection> = self.faults.iter().collect();
        faults.sort_by_key(|fault| &fault.name);
        let by_name: Vec<_> = faults.chunk_by(|a, b| a.name == b.name).collect();
        let longest = |faults: &[&Injection], time: fn(&Injection) -> Duration| {
            faults.iter().copied().map(time).max().map_or(0, ms)
        };
        let table = Table::new(&by_name)
            .text("Fault", |all| all.first().map_or("", |it| &it.name))
            .number("Times", |all| all.len())
            .count("Longest duration, ms", |all| longest(all, |it| it.to - it.from))
            .count("Longest recovery, ms", |all| longest(all, |it| it.recovery));
        let explanation = "Recovery is the time from the end of a fault until all members voted\n\
            again. A bit flip ends with its repair.";
        Section::new("Faults").paragraph(explanation).table(table)
    }

    fn latency(&self) -> Section {
        let steps = self.activity.iter().filter(|(name, _)| *name == PAYMENTS).flat_map(|it| &it.1);
        let interval_ms = ms(self.samples.interval);
        let samples = self.samples.members.values().map(Vec::len).max().unwrap_or(0);
        let mut buckets = vec![Vec::new(); samples];
        for step in steps.clone() {
            let bucket = buckets.get_mut((ms(step.at) / interval_ms) as usize);
            bucket.into_iter().for_each(|bucket| bucket.push(*step));
        }
        // Without a ceiling, the stalls would flatten the line of the median.
        let ceiling = 5 * percentile(steps, 50).max(1);
        let operations = buckets.iter().map(|all| all.iter().map(|it| it.operations).sum::<u64>());
        let medians = buckets.iter().map(|all| percentile(all, 50).min(ceiling));
        let panels = [
            Panel::new("payments per second", operations.map(|sum| sum * 1_000 / interval_ms)),
            Panel::new(format!("median latency, ms, cut off at {ceiling}"), medians),
            Panel::new("longest latency, ms", buckets.iter().map(|all| percentile(all, 100))),
        ];
        self.chart(
            "Latency",
            "The paced payments through the Wallets Manager. Bands mark the faults and peaks.",
            &panels,
        )
    }

    fn memory(&self) -> Section {
        let services = self.samples.services.iter();
        let services =
            services.map(|(name, all)| (name.clone(), all.iter().map(|it| it >> 20).collect()));
        let panels = [
            self.member_panel("nodes, MiB", |it| it.memory_bytes >> 20),
            self.member_panel("their SQL servers, MiB", |it| it.sql_memory_bytes >> 20),
            Panel { title: "services, MiB".to_owned(), lines: services.collect() },
        ];
        let explanation = "Anonymous resident memory, which is 0 while a process is down. A node\n\
            has a cache of 64 MiB.";
        self.chart("Memory", explanation, &panels)
    }

    fn disk(&self) -> Section {
        let panels = [
            self.member_panel("data directory, MiB", |it| it.disk_bytes >> 20),
            self.member_panel("first block in the log", |it| it.first_height),
            self.member_panel("newest snapshot, height", |it| it.snapshot_height),
        ];
        let explanation = "Pruning deletes the blocks below the older of two snapshots. The state\n\
            and the snapshots keep every order number.";
        self.chart("Disk", explanation, &panels)
    }

    /// Returns a panel with one line for each member.
    fn member_panel(&self, title: &str, value: fn(&MemberSample) -> u64) -> Panel {
        let members = self.samples.members.iter();
        let lines = members.map(|(name, all)| (name.clone(), all.iter().map(value).collect()));
        Panel { title: title.to_owned(), lines: lines.collect() }
    }

    /// Returns a section with a chart in which the faults are marked.
    fn chart(&self, title: &str, explanation: &str, panels: &[Panel]) -> Section {
        let faults: Vec<Band> = self.faults.iter().map(band).collect();
        let svg = chart::over_time(title, panels, self.samples.interval, &[], &faults);
        Section::new(title).paragraph(explanation).picture(title.to_lowercase(), svg)
    }
}
