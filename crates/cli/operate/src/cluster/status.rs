//! `kanjo cluster status`: shows the state of the cluster as one node sees it.

use clap::Args;
use kanjo_api::cluster::{
    AttestationView, ClusterStatus, HistoryStatus, NodeRole, NodeView, RaftRole, RoleView,
    ShardsView,
};
use kanjo_cli_commands::inspect::status::{print_health, protocol_advice, protocol_text};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::print_json;
use kanjo_cli_kit::output::text::{Align, Table, bold, dim, green, grouped, red};
use kanjo_cli_kit::say;
use kanjo_client::Client;
use kanjo_types::Hash;
use kanjo_types::membership::{MemberKind, MemberStatus};
use kanjo_types::record::PARTITIONS;
use std::time::{Duration, Instant};

/// Timeout for a cluster to elect a leader and finalise its first block.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// Options of `kanjo cluster status`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kanjo cluster status --explain\n  kanjo cluster status --watch\n\n\
    Entries labelled 'ledger' come from the ledger. The rest is the queried node's current view."
)]
pub struct StatusArgs {
    /// Explain why each node has its roles.
    #[arg(long)]
    explain: bool,
    /// Refresh every second until Ctrl-C.
    #[arg(long)]
    watch: bool,
}

/// Runs `kanjo cluster status`.
pub fn run(ctx: &Context, args: &StatusArgs) -> CliResult {
    let client = ctx.client()?;
    loop {
        let status = client.cluster();
        if !args.watch {
            let status = status?;
            return ctx.output(&status, || print(&client, &status, args.explain));
        }
        match &status {
            Ok(status) if ctx.json => print_json(status),
            Ok(status) => {
                // Clear the screen and move the cursor to the top.
                say!("\u{1b}[2J\u{1b}[H");
                print(&client, status, args.explain);
            }
            Err(error) => kanjo_cli_kit::output::text::note(&error.to_string()),
        }
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// Waits until the node of every client is ready, knows a leader and has certified all of its
/// committed blocks (at least one).
pub fn wait_ready(clients: &[Client]) -> CliResult {
    let deadline = Instant::now() + READY_TIMEOUT;
    loop {
        let is_ready = clients.iter().all(|client| {
            client.cluster().is_ok_and(|status| {
                let is_certified = status.heights.committed.is_some_and(|committed| {
                    committed > 0 && status.heights.certified >= committed
                });
                status.leader.is_some() && is_certified && status.not_ready.is_none()
            })
        });
        if is_ready {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(CliError::new(
                "not_ready",
                "the nodes are running, but no block was finalised in time",
            )
            .hint("check each node's node.log and sentinel.log, or run 'kanjo cluster status'"));
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Prints a short table of the members and their status.
pub fn print_short(status: &ClusterStatus) {
    let mut table = Table::new(&[
        ("node", Align::Left),
        ("kind", Align::Left),
        ("status", Align::Left),
        ("Raft role", Align::Left),
        ("API", Align::Left),
    ])
    .indented(2);
    for node in &status.nodes {
        table.row([
            node.name.clone(),
            kind(node.kind).to_owned(),
            status_label(node.status).to_owned(),
            raft_role_label(status, node).to_owned(),
            node.api.clone(),
        ]);
    }
    table.print();
    status.shards.iter().for_each(print_shards);
}

fn print_history(history: &HistoryStatus) {
    let HistoryStatus { copies, copies_min, first_height, .. } = *history;
    let state = match copies_min < copies {
        true => red(&format!("some blocks have only {copies_min} of {copies} copies")),
        false => format!(
            "every block from {first_height} on has at least {copies_min} copies; {copies} are required"
        ),
    };
    say!();
    say!("{}  {state}", bold("History"));
    if history.is_copying_payee_names {
        say!("  this node is still copying the payee names");
    }
    for range in &history.lost {
        say!("  {}", red(&format!("blocks {} to {} are lost", range.first, range.last)));
    }
    for (count, what) in [
        (history.unreachable, "blocks held only by members that do not answer"),
        (history.damaged, "blocks damaged on this node"),
        (history.to_fetch, "blocks that this node has yet to copy"),
        (history.to_index, "blocks that this node has yet to index"),
        (history.repairs, "files repaired on this node since its start"),
    ] {
        if count > 0 {
            say!("  {what}: {}", grouped(count));
        }
    }
}

/// Prints who holds which partitions: one character for each of the 64.
fn print_shards(shards: &ShardsView) {
    say!();
    if shards.below == 0 {
        return say!("{}  every member holds every block until the first snapshot", bold("Shards"));
    }
    let state = if shards.settled { "all in place" } else { "moving (+ is copied, - is released)" };
    say!("{}  blocks below {}; {state}", bold("Shards"), grouped(shards.below));
    let mut table = Table::new(&[
        ("node", Align::Left),
        ("partitions", Align::Left),
        ("bytes", Align::Right),
        ("map", Align::Left),
    ])
    .indented(2);
    for holder in &shards.holders {
        let cell = |it| match (holder.held.contains(&it), holder.assigned.contains(&it)) {
            (true, true) => '█',
            (true, false) => '-',
            (false, true) => '+',
            (false, false) => '·',
        };
        table.row([
            holder.name.clone(),
            holder.held.len().to_string(),
            grouped(holder.bytes),
            (0u16..).take(PARTITIONS).map(cell).collect(),
        ]);
    }
    table.print();
}

fn kind(kind: MemberKind) -> &'static str {
    match kind {
        MemberKind::Executor => "executor",
        MemberKind::Witness => "witness",
    }
}

fn status_label(status: MemberStatus) -> &'static str {
    match status {
        MemberStatus::Voting => "voting",
        MemberStatus::Standby => "standby",
        MemberStatus::Left => "left",
        MemberStatus::Ejected => "ejected",
        MemberStatus::Quarantined => "quarantined",
        MemberStatus::Removed => "removed",
    }
}

fn raft_role_label(status: &ClusterStatus, node: &NodeView) -> &'static str {
    if node.recovering == Some(true) {
        return "recovering";
    }
    if status.leader == Some(node.number) {
        return "leader";
    }
    if status.learners.contains(&node.number) {
        return "learner";
    }
    if status.raft_voters.iter().any(|set| set.contains(&node.number)) {
        return "follower";
    }
    "-"
}

/// Formats a prefix of a binary's hash, flagged if the binary is not allowed.
fn binary_label(program: &Hash, allowed: Option<bool>) -> String {
    let short: String = program.to_string().chars().take(8).collect();
    if allowed == Some(false) { format!("{short} NOT allowed") } else { short }
}

fn print(client: &Client, status: &ClusterStatus, why: bool) {
    say!("{} at {}, as seen by {}", bold(&status.ledger), client.url(), bold(&status.name));
    print_self(status);
    say!();
    print_nodes(status);
    status.history.iter().for_each(print_history);
    status.shards.iter().for_each(print_shards);
    print_roles(status, why);
    print_binaries(status);
    for suspicion in &status.suspicions {
        let (name, seconds) = (&suspicion.name, suspicion.age_ms / 1_000);
        say!("{} {name}, {seconds} s ago: {}", red("suspect"), suspicion.reason);
    }
}

fn print_self(status: &ClusterStatus) {
    let role = match status.role {
        RaftRole::Standalone => "standalone",
        RaftRole::Leader => "leader",
        RaftRole::Follower => "follower",
        RaftRole::Candidate => "candidate",
        RaftRole::Learner => "learner",
        RaftRole::Stopped => "stopped",
    };
    say!("  role       {role}, term {}", status.term);
    if let Some(why) = &status.stopped {
        say!("  {}", red(why));
    }
    if let Some(recovery) = &status.recovery {
        say!("  state      {}: {}", red(&recovery.state.replace('_', " ")), recovery.reason);
        say!("             waiting for {}", recovery.waiting_for);
    }
    print_health(status.not_ready.as_ref(), &status.clock, 11);
    let leader = status.nodes.iter().find(|node| Some(node.number) == status.leader);
    say!("  leader     {}", leader.map_or_else(|| red("none"), |node| node.name.clone()));
    let voters = status.nodes.iter().filter(|node| node.status == MemberStatus::Voting).count();
    say!(
        "  ledger     epoch {} since block {}; {} of {voters} votes make a block final",
        status.epoch,
        grouped(status.epoch_height),
        status.quorum
    );
    say!("  rules      {}", super::quorum::rules_text(status.quorum_rules));
    let heights = &status.heights;
    let shown = |height: Option<u64>| height.map_or_else(|| "-".to_owned(), grouped);
    say!(
        "  heights    {} final, {} committed, {} in the log, {} reported final by peers",
        grouped(heights.certified),
        shown(heights.committed),
        shown(heights.log),
        shown(heights.peer_final)
    );
    if status.raft_voters.len() > 1 {
        say!("  voters     changing: {:?}", status.raft_voters);
    }
    let sentinel = &status.sentinel;
    let state = match sentinel.state.as_str() {
        "available" => green("available"),
        "none" | "unknown" => sentinel.state.clone(),
        other => red(other),
    };
    let why = sentinel.reason.as_ref().map_or_else(String::new, |why| format!(": {why}"));
    let attestor = sentinel.attestor.as_ref();
    let attestor = attestor.map_or_else(String::new, |name| format!(", attestor {name}"));
    say!("  sentinel   {state}{attestor}{why}");
    if let (Some(program), Some(allowed)) = (&sentinel.binary_hash, sentinel.allowed) {
        let word =
            if allowed { green("allowed") } else { red("NOT allowed: the node cannot vote") };
        say!("  binary     {word}, {program}");
        if !allowed {
            say!("             restart the node with an allowed binary, or have governors allow");
            say!("             this one, which needs a quorum of members with allowed binaries:");
            say!("             kanjo cluster allow {program}");
        }
    }
}

fn print_nodes(status: &ClusterStatus) {
    let mut table = Table::new(&[
        ("node", Align::Left),
        ("kind", Align::Left),
        ("ledger", Align::Left),
        ("Raft role", Align::Left),
        ("connection", Align::Left),
        ("round trip", Align::Right),
        ("height", Align::Right),
        ("lag", Align::Right),
        ("on time", Align::Right),
        ("attestation", Align::Left),
        ("binary", Align::Left),
        ("API", Align::Left),
    ])
    .indented(2);
    let none = || "-".to_owned();
    for node in &status.nodes {
        let link = match node.connected {
            _ if node.number == status.member => "self".to_owned(),
            Some(true) => "up".to_owned(),
            Some(false) => "down".to_owned(),
            None => none(),
        };
        table.row([
            node.name.clone(),
            kind(node.kind).to_owned(),
            format!("{} since {}", status_label(node.status), node.since_epoch),
            raft_role_label(status, node).to_owned(),
            link,
            node.round_trip_us.map_or_else(none, |micros| format!("{micros} µs")),
            node.height.map_or_else(none, grouped),
            node.lag.map_or_else(none, grouped),
            node.on_time_permille.map_or_else(none, |share| format!("{} %", share / 10)),
            node.attestation.as_ref().map_or_else(none, attestation_label),
            node.binary_hash.map_or_else(none, |program| binary_label(&program, node.allowed)),
            node.api.clone(),
        ]);
    }
    table.print();
    let reasons = status.nodes.iter().filter(|node| !node.reason.is_empty());
    reasons.for_each(|node| say!("  {}: {}", node.name, node.reason));
    let down = status.nodes.iter().filter(|node| node.connected == Some(false));
    down.for_each(|node| {
        if let Some(why) = &node.disconnect_reason {
            say!("  {}", dim(&format!("{}: {why}", node.name)));
        }
    });
}

/// Summarises the appraisal of a sentinel's attestation report. The reason for a rejection is
/// printed with the suspected faults.
fn attestation_label(report: &AttestationView) -> String {
    let seconds = report.age_ms / 1_000;
    match (report.state.as_str(), &report.attestor, report.pinned) {
        ("appraised", Some(attestor), Some(true)) => format!("{attestor}, {seconds} s ago"),
        ("appraised", Some(attestor), _) => format!("{attestor}, not pinned"),
        ("refused", _, _) => red("refused"),
        (other, _, _) => other.to_owned(),
    }
}

fn print_roles(status: &ClusterStatus, why: bool) {
    if status.roles.is_empty() {
        return;
    }
    say!();
    for role in NodeRole::ALL {
        let assigned: Vec<&RoleView> = status.roles.iter().filter(|one| one.role == role).collect();
        if why {
            for one in &assigned {
                say!("  {:<13} {:<12} {}", role.name(), one.name, dim(&one.reason));
            }
        } else if !assigned.is_empty() {
            let names: Vec<&str> = assigned.iter().map(|one| one.name.as_str()).collect();
            say!("  {:<13} {}", role.name(), names.join(", "));
        }
        if assigned.is_empty() {
            say!("  {:<13} {}", role.name(), dim("nobody"));
        }
    }
}

fn print_binaries(status: &ClusterStatus) {
    say!();
    say!("  protocol   {}", protocol_text(status.protocol));
    for line in protocol_advice(status).iter().flat_map(|advice| advice.lines()) {
        say!("             {line}");
    }
    if let Some(lock) = &status.upgrade {
        say!("  upgrade    to {}, locked by {:?}", lock.binary_hash, lock.holder);
    }
    if status.measurements.is_empty() {
        return say!("  binaries   any (not checked)");
    }
    for measurement in &status.measurements {
        say!("  binary     {} {}", measurement.binary_hash, dim(&measurement.note));
    }
}
