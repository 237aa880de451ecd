//! `kanjo status`, `kanjo alerts` and `kanjo genesis`: show a node's state and fetch its genesis.

use super::going_live;
use clap::Args;
use kanjo_api::Status;
use kanjo_api::channels::ChannelView;
use kanjo_api::cluster::ClusterStatus;
use kanjo_api::health::{ClockStatus, ManagerStatus, Problem};
use kanjo_cli_kit::connect::local_service;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::print_json;
use kanjo_cli_kit::output::text::{bold, dim, green, group_digits, grouped, red, utc};
use kanjo_cli_kit::say;
use kanjo_client::{Client, now_ms};
use kanjo_types::protocol;
use serde::Serialize;
use serde_json::json;
use std::path::PathBuf;

/// Options of `kanjo genesis`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo genesis --out genesis.json\n\n\
    A proof is only as trustworthy as the genesis it is verified against. Check the chain id\n\
    against one from a source you trust.")]
pub struct GenesisArgs {
    /// Write the genesis to FILE instead of standard output.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// The JSON form of `kanjo status`.
#[derive(Serialize)]
struct Report<'a> {
    #[serde(flatten)]
    status: &'a Status,
    /// The active protocol version. Null if the node does not report its cluster.
    protocol: Option<u8>,
    /// How to activate a newer protocol version. Null if there is none.
    protocol_advice: Option<String>,
    /// Null unless the node is ready.
    warnings: Option<&'a [Problem]>,
    /// The Wallets Managers that were set up from this home directory, and have run here.
    managers: &'a [ManagerReport],
    /// The channels to the ledgers with which it shares tokens, if the credential may read them.
    channels: Vec<ChannelView>,
}

#[derive(Serialize)]
struct ManagerReport {
    name: String,
    data: PathBuf,
    problems: Vec<Problem>,
}

impl ManagerReport {
    /// Asks the manager in `data`, unless it has never run there.
    fn fetch(name: String, data: PathBuf) -> Option<Self> {
        let unreachable =
            |error| vec![Problem::new("unreachable", format!("It does not answer: {error}"))];
        if !data.exists() {
            let message = format!(
                "Its directory {} is gone. See 'kanjo wallets-manager init --help'.",
                data.display()
            );
            return Some(Self {
                name,
                data,
                problems: vec![Problem::new("no_directory", message)],
            });
        }
        let status = local_service(&data).ok()?.get_json::<ManagerStatus>("/v1/status");
        Some(Self { name, data, problems: status.map_or_else(unreachable, |it| it.problems) })
    }

    fn print(&self) {
        say!();
        say!("{} {}", bold("Wallets Manager"), self.name);
        if self.problems.is_empty() {
            say!("  {}", green("no problems"));
        }
        self.problems.iter().for_each(|it| say!("  - {}", it.message));
    }
}

/// Runs `kanjo status`.
pub fn status(ctx: &Context) -> CliResult {
    let client = ctx.client()?;
    let status = client.status()?;
    let book = ctx.home.book(status.chain)?;
    let warnings =
        status.not_ready.is_none().then(|| going_live::warnings(&client, &ctx.home, &book));
    let unchecked = |error: CliError| {
        vec![Problem::new("not_checked", format!("The checks failed: {}", error.message))]
    };
    let warnings = warnings.map(|it| it.unwrap_or_else(unchecked));
    // The status is most needed when the node is in trouble, so it does not depend on this.
    let cluster = client.cluster().ok();
    let name = |treasury| book.wallet_name(treasury).map_or(treasury.to_string(), str::to_owned);
    let managers = ctx.home.managers(status.chain)?.into_iter();
    let managers =
        managers.filter_map(|(treasury, data)| ManagerReport::fetch(name(treasury), data));
    let managers = Vec::from_iter(managers);
    let report = Report {
        managers: &managers,
        channels: status
            .rows
            .auxiliary
            .get("channels")
            .filter(|it| **it > 0)
            .and_then(|_| client.channels(None).ok())
            .unwrap_or_default()
            .channels,
        status: &status,
        protocol: cluster.as_ref().map(|it| it.protocol),
        protocol_advice: cluster.as_ref().and_then(protocol_advice),
        warnings: warnings.as_deref(),
    };
    ctx.output(&report, || {
        print_status(&client, &report);
        print_channels(&report.channels);
        managers.iter().for_each(ManagerReport::print);
        if let Some(warnings) = warnings.as_ref().filter(|it| !it.is_empty()) {
            say!();
            say!("{}", bold("Before going live"));
            warnings.iter().for_each(|it| say!("  - {}", it.message.replace('\n', "\n      ")));
        }
    })
}

/// Describes a protocol version, and what it means for a ledger's data if no release has it yet.
#[must_use]
pub fn protocol_text(version: u8) -> String {
    match version > protocol::RELEASED {
        true => format!("version {version} (unreleased: a later build may not open such a ledger)"),
        false => format!("version {version}"),
    }
}

/// Returns the steps to the newest protocol version, one on each line, unless that is active.
#[must_use]
pub fn protocol_advice(cluster: &ClusterStatus) -> Option<String> {
    let next = cluster.next_protocol().unwrap_or(protocol::newest());
    if next <= cluster.protocol {
        return None;
    }
    let lacking = Vec::from_iter(cluster.lacking_protocol(next).map(|it| it.name.as_str()));
    let (state, first) = match lacking.is_empty() {
        true => ("all members support", String::new()),
        false => ("this program supports", format!("{} and ", lacking.join(", "))),
    };
    Some(format!(
        "{state} {}\nto activate it for good, upgrade {first}the services, take a backup, and run:\n\
        kanjo cluster activate {next}",
        protocol_text(next)
    ))
}

fn print_status(client: &Client, report: &Report<'_>) {
    let status = report.status;
    say!("{} at {}", bold(&status.ledger), client.url());
    let state = if status.state == "running" { green("running") } else { red(&status.state) };
    say!("  state         {state}, kanjo {}", status.version);
    print_health(status.not_ready.as_ref(), &status.clock, 14);
    if let Some(version) = report.protocol {
        say!("  protocol      {}", protocol_text(version));
    }
    for line in report.protocol_advice.iter().flat_map(|advice| advice.lines()) {
        say!("                {line}");
    }
    say!("  chain         {}", status.chain);
    say!("  height        {}, {}", grouped(status.height), utc(status.time_ms));
    say!("  header        {}", status.header_hash);
    if let Some(restore) = status.restores.last() {
        let (timeline, height) = (restore.timeline, grouped(restore.height));
        say!("  timeline      {timeline}, since a restore to block {height}");
    }
    say!("  transactions  {}", grouped(status.transactions));
    let rows = &status.rows;
    // A ledger always has a user, so 0 means that the credential may not count them.
    if rows.users == 0 {
        return;
    }
    say!(
        "  holds         {} users, {} wallets, {} tokens, {} balances",
        grouped(rows.users),
        grouped(rows.wallets),
        grouped(rows.tokens),
        grouped(rows.wallet_states)
    );
    let standing = rows.auxiliary.iter().filter(|(_, count)| **count > 0);
    let standing: Vec<String> =
        standing.map(|(name, count)| format!("{} {name}", grouped(*count))).collect();
    if !standing.is_empty() {
        say!("                {}", standing.join(", "));
    }
}

fn print_channels(channels: &[ChannelView]) {
    if !channels.is_empty() {
        say!();
        say!("{}", bold("Other ledgers"));
    }
    for it in channels {
        let in_transit = group_digits(&it.in_transit.to_decimal(it.decimals));
        let trouble = it.trouble(now_ms()).map(|it| format!("; {}", red(&it))).unwrap_or_default();
        say!("  {:<13} {in_transit} {} in transit{trouble}", it.ledger, it.symbol);
    }
}

/// Runs `kanjo alerts`.
pub fn alerts(ctx: &Context) -> CliResult {
    let alerts = ctx.client()?.alerts()?;
    ctx.output(&json!({ "alerts": alerts }), || {
        if alerts.is_empty() {
            say!("No alerts.");
        }
        for alert in &alerts {
            let (count, age, idle) = (grouped(alert.count), alert.age_s, alert.idle_s);
            let (client, reason) = (bold(&alert.client), red(&alert.reason));
            say!("{client}  {reason}: {count} times in {age} s, the latest {idle} s ago");
        }
    })
}

/// Runs `kanjo genesis`.
pub fn genesis(ctx: &Context, args: &GenesisArgs) -> CliResult {
    let genesis = ctx.client()?.genesis()?;
    let chain = genesis.chain_id();
    let Some(path) = &args.out else {
        print_json(&genesis);
        return Ok(());
    };
    let text =
        serde_json::to_string_pretty(&genesis).map_err(|error| CliError::file(path, error))?;
    std::fs::write(path, format!("{text}\n")).map_err(|error| CliError::file(path, error))?;
    ctx.output(&json!({ "chain": chain, "file": path }), || {
        say!("Genesis of {} written to {}.", bold(&genesis.name), path.display());
        say!("  chain  {chain}");
        say!("{}", dim("Check the chain id against one from a source you trust."));
    })
}

/// Prints a node's readiness and clock, with labels padded to `width`.
pub fn print_health(not_ready: Option<&Problem>, clock: &ClockStatus, width: usize) {
    let ready = not_ready.map_or_else(|| green("yes"), |it| red(&format!("no: {}", it.message)));
    say!("  {:width$}{ready}", "ready");
    say!("  {:width$}{}", "clock", utc(clock.time_ms));
    if let Some(alert) = &clock.alert {
        say!("  {:width$}{}", "", red(&alert.message));
        say!("  {:width$}the system clock shows {}", "", utc(clock.system_time_ms));
    }
}
