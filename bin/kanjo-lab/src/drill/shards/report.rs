//! The report of `kanjo drill shards`.

use super::ShardsArgs;
use super::audit::SurvivorAudit;
use super::load::REQUESTS_PER_SECOND;
use crate::drill::common::{DrillReport, ms, setup_section, timeline};
use crate::drill::recorder::{Event, SecondStats};
use crate::report::chart::{self, LEFT, Panel};
use crate::report::{Section, Table};
use kanjo_api::cluster::ShardsView;
use kanjo_chaos::checker::Findings;
use kanjo_cli_kit::output::format::seconds;
use kanjo_cli_kit::output::text::grouped;
use kanjo_types::record::PARTITIONS;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// What the audit of every survivor must show.
type Requirement = fn(&SurvivorAudit) -> bool;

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
    fn payments_by_second(&self) -> Vec<u64> {
        self.seconds.iter().map(|second| second.payments).collect()
    }
}

impl DrillReport for Report<'_> {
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

    fn summary(&self) -> Section {
        let Join { height, sub_chains, names_parents, caused_by_load } = self.join;
        let lost = self.findings.lost.len();
        let duplicated = self.findings.duplicated.len();
        let height = grouped(height);
        let paid = grouped(self.acknowledged);
        let accounts = grouped(self.args.accounts as u64);
        let stages = Table::new(&self.stages)
            .text("stage", |it| &it.title)
            .count("partitions in place after, ms", |it| it.placed_ms)
            .count("longest pause in payments, ms", |it| it.pause_ms);
        let join = format!("Block {height} names the {sub_chains} sub-blocks that it joins");
        let payments =
            format!("{paid} payments acknowledged: {lost} lost, {duplicated} duplicated");
        let mut summary = Section::new("Shards drill")
            .table(stages)
            .check(caused_by_load, "The chain split and joined because of its load alone")
            .check(names_parents, join)
            .check(lost + duplicated == 0, payments);
        let audits: [(&str, Requirement); 4] = [
            (&format!("reports {accounts} exact balances"), |it| it.wrong_balances == 0),
            ("reports the exact supply and trial balance", |it| it.supply_exact),
            ("proves payments of all ages from the genesis", |it| it.wrong_proofs == 0),
            ("passes `kanjo verify`", |it| it.verified),
        ];
        for (what, passed) in audits {
            let failed = self.survivors.iter().filter(|it| !passed(it));
            let failed: String = failed.map(|it| format!("; {} FAILED", it.name)).collect();
            summary = summary.check(failed.is_empty(), format!("Every survivor {what}{failed}"));
        }
        summary
    }

    fn details(&self) -> Vec<Section> {
        let ShardsArgs { copies, accounts, rate, duration, .. } = *self.args;
        let arguments = format!(
            "shards --copies {copies} --accounts {accounts} --rate {rate} --duration {}ms",
            ms(duration)
        );
        let setup = setup_section(&arguments).paragraph(format!(
            "The load was paced, so the chart does not show the maximum throughput. A request was\n\
             sent every {} ms, so a pause of about that length is no interruption.",
            1_000 / REQUESTS_PER_SECOND
        ));
        let panels = [
            Panel::new("payments per second", self.payments_by_second()),
            Panel::new("sub-chains", self.sub_chains.clone()),
        ];
        let mut details = vec![setup, timeline(1, &panels, &self.events)];
        let mut previous = None;
        for (number, stage) in (2..).zip(&self.stages) {
            let map = placement_map(&stage.placement, previous.replace(&stage.placement));
            details.push(Section::new(&stage.title).picture(number, map));
        }
        details
    }
}

/// Renders one row of partitions per node, and highlights those that it lacked in `previous`.
fn placement_map(view: &ShardsView, previous: Option<&ShardsView>) -> String {
    const CELL_WIDTH: u64 = 13;
    const ROW_HEIGHT: u64 = 22;
    let x = |partition: u16| LEFT + CELL_WIDTH * u64::from(partition);
    let mut out = String::new();
    for partition in (0..PARTITIONS as u16).step_by(8) {
        out += &chart::text(x(partition), 16, "start", &partition.to_string());
    }
    for (y, holder) in (1..).map(|row| row * ROW_HEIGHT).zip(&view.holders) {
        out += &chart::heading(20, y + 14, &holder.name);
        let before = previous.unwrap_or(view).holders.iter().find(|it| it.node == holder.node);
        for partition in 0..PARTITIONS as u16 {
            let was_held = before.is_some_and(|it| it.held.contains(&partition));
            let colour = match (holder.held.contains(&partition), was_held) {
                (true, true) => "#2266aa",
                (true, false) => "#ee9922",
                (false, _) => "#eee",
            };
            out += &chart::rectangle(x(partition), y, CELL_WIDTH - 1, ROW_HEIGHT - 3, colour);
        }
    }
    let bottom = ROW_HEIGHT * (view.holders.len() as u64 + 1);
    let legend = if previous.is_some() { "blue: kept; orange: gained" } else { "blue: held" };
    out += &chart::text(LEFT, bottom + 14, "start", legend);
    chart::canvas("the partitions of each node", bottom + ROW_HEIGHT, &out)
}
