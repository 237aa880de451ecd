//! The result of the sharding drill, as text, JSON and Markdown with pictures.

use super::ShardsArgs;
use super::audit::SurvivorAudit;
use super::load::REQUESTS_PER_SECOND;
use crate::drill::common::{DrillReport, ms};
use crate::drill::plot;
use crate::drill::recorder::{Event, SecondStats};
use kanjo_api::cluster::ShardsView;
use kanjo_chaos::checker::Findings;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::format::seconds;
use kanjo_cli_kit::output::text::{green, grouped, red};
use kanjo_cli_kit::say;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;

/// The block in which the sub-chains joined after the load fell.
#[derive(Serialize)]
pub struct Join {
    pub height: u64,
    /// The number of sub-chains that it joined.
    pub sub_chains: usize,
    /// Whether its parents are exactly the previous header and that header's sub-blocks.
    pub names_parents: bool,
    /// Whether the leader and the voters were unchanged. A change would also join the chain.
    pub caused_by_load: bool,
}

/// The measurements after one change to the set of nodes.
#[derive(Serialize)]
pub struct Stage {
    pub title: String,
    /// From the change until every node reports that all copies are in place.
    pub placed_ms: u64,
    /// The longest time without an acknowledgement.
    pub pause_ms: u64,
    pub placement: ShardsView,
}

impl Stage {
    fn text(&self) -> String {
        let (placed, pause) = (grouped(self.placed_ms), grouped(self.pause_ms));
        format!("Partitions in place after {placed} ms; longest pause in payments {pause} ms")
    }
}

/// The result of the drill.
pub struct Report<'a> {
    pub args: &'a ShardsArgs,
    pub join: Join,
    pub stages: Vec<Stage>,
    pub seconds: Vec<SecondStats>,
    /// The number of sub-chains at the end of each second.
    pub sub_chains: Vec<u64>,
    pub events: Vec<Event>,
    pub acknowledged: u64,
    /// The number of requests that were resent, by error code.
    pub retries: BTreeMap<String, u64>,
    pub findings: Findings,
    pub survivors: Vec<SurvivorAudit>,
}

impl Report<'_> {
    /// Returns each requirement, and whether it was met.
    fn checks(&self) -> Vec<(bool, String)> {
        let Join { height, sub_chains, names_parents, caused_by_load } = self.join;
        let (lost, duplicated) = (self.findings.lost.len(), self.findings.duplicated.len());
        let [height, paid, accounts] =
            [height, self.acknowledged, self.args.accounts as u64].map(grouped);
        let mut checks = vec![
            (caused_by_load, "The chain split and joined because of its load alone".to_owned()),
            (
                names_parents,
                format!("Block {height} names the {sub_chains} sub-blocks that it joins"),
            ),
            (
                lost + duplicated == 0,
                format!("{paid} payments acknowledged: {lost} lost, {duplicated} duplicated"),
            ),
        ];
        let mut on_survivors = |what: &str, test: fn(&SurvivorAudit) -> bool| {
            let failed = self.survivors.iter().filter(|it| !test(it));
            let failed: String = failed.map(|it| format!("; {} FAILED", it.name)).collect();
            checks.push((failed.is_empty(), format!("Every survivor {what}{failed}")));
        };
        on_survivors(&format!("reports {accounts} exact balances"), |it| it.wrong_balances == 0);
        on_survivors("reports the exact supply and trial balance", |it| it.supply_exact);
        on_survivors("proves payments of all ages from the genesis", |it| it.wrong_proofs == 0);
        on_survivors("passes `kanjo verify`", |it| it.verified);
        checks
    }

    fn payments_by_second(&self) -> Vec<u64> {
        self.seconds.iter().map(|second| second.payments).collect()
    }
}

impl DrillReport for Report<'_> {
    fn passed(&self) -> bool {
        self.checks().iter().all(|(is_met, _)| *is_met)
    }

    fn to_json(&self) -> Value {
        let events = self.events.iter().map(|event| json!([seconds(event.at), event.description]));
        json!({
            "ok": self.passed(), "copies": self.args.copies, "accounts": self.args.accounts,
            "rate": self.args.rate, "join": self.join, "stages": self.stages,
            "acknowledged": self.acknowledged, "lost": self.findings.lost.len(),
            "duplicated": self.findings.duplicated.len(), "retries": self.retries,
            "survivors": self.survivors, "events": events.collect::<Vec<_>>(),
            "payments_by_second": self.payments_by_second(),
            "sub_chains_by_second": self.sub_chains,
        })
    }

    fn print(&self) {
        say!();
        self.stages.iter().for_each(|stage| say!("  {}\n    {}", stage.title, stage.text()));
        for (is_met, text) in self.checks() {
            say!("{} {text}", if is_met { green("✓") } else { red("✗") });
        }
    }

    fn write(&self, path: &Path) -> CliResult {
        let write = |path: &Path, text: String| {
            std::fs::write(path, text).map_err(|error| CliError::file(path, error))
        };
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        let picture = |number: usize, title: &str, svg: String| {
            let name = format!("{stem}-{number}.svg");
            write(&path.with_file_name(&name), svg).map(|()| format!("![{title}]({name})"))
        };
        let ShardsArgs { copies, accounts, rate, duration, .. } = *self.args;
        let mut lines = vec![format!(
            "# Shards drill: {}\n\n\
            Generated by `kanjo drill shards --copies {copies} --accounts {accounts} \
            --rate {rate} --duration {}ms`.\n\n\
            All nodes and the load generator shared {} cores. The load was paced,\n\
            so the chart does not show the maximum throughput. A request was sent every {} ms, so\n\
            a pause of about that length is no interruption.\n",
            if self.passed() { "passed" } else { "FAILED" },
            ms(duration),
            kanjo_cli_devnet::load::cores(),
            1_000 / REQUESTS_PER_SECOND
        )];
        let check = |(is_met, text)| format!("- {} {text}", if is_met { "✓" } else { "✗" });
        lines.extend(self.checks().into_iter().map(check));
        let (title, payments) = ("payments per second and sub-chains", self.payments_by_second());
        let panels = [("payments per second", &*payments), ("sub-chains", &*self.sub_chains)];
        let chart = picture(1, title, plot::chart(title, panels, &self.events))?;
        lines.push(format!("\n## Timeline\n\n{chart}\n"));
        for (number, event) in (1..).zip(&self.events) {
            lines.push(format!("{number}. {} s: {}", event.at.as_secs(), event.description));
        }
        let mut previous = None;
        for (number, stage) in (2..).zip(&self.stages) {
            let svg = plot::placement(&stage.placement, previous.replace(&stage.placement));
            let map = picture(number, "the partitions of each node", svg)?;
            lines.push(format!("\n## {}\n\n{}.\n\n{map}", stage.title, stage.text()));
        }
        write(path, lines.join("\n") + "\n")
    }
}
