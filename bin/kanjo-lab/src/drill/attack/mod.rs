//! `kanjo drill attack`: attacks a running cluster while honest payments continue.
//!
//! ```text
//!  honest payers ── paced, small requests ───────▶ node-1 ◀─▶ node-2 ◀─▶ node-3
//!  attacker ─────── forged, replayed, oversized ─▶    each with its sentinel
//!     first, without an attack: measure the baseline
//!     after each attack: check balances, supply, table roots, and that no server has exited
//!     at the end: verify the whole ledger
//! ```

mod catalogue;
mod cluster_port;
mod equivocate;
mod expansion;
mod expensive;
mod fixture;
mod flood;
mod forge;
mod http;
mod log_flood;
mod log_growth;
mod logins;
mod quotas;
mod replay;
mod report;
mod revoked_key;
mod servers;
mod slow;
mod streams;
mod tally;
mod traffic;

use super::common::{finish, retrying_limits, verify};
use crate::bench::accounts;
use crate::bench::members::TestCluster;
use catalogue::{Attack, AttackVector};
use clap::Args;
use equivocate::CompromisedMember;
use fixture::{Balances, Fixture};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::process::Process;
use report::{AttackResult, Report};
use slow::TimeoutMonitor;
use std::path::PathBuf;
use std::time::Duration;
use tally::{StopSignal, Tally};
use traffic::{RESPONSE_TIMEOUT, Traffic, TrafficStats};

/// Help text with examples.
pub const HELP: &str = "Example:\n  kanjo drill attack --report attack.md\n  \
    kanjo drill attack --only replay --only double-spend --seconds 2\n\n\
    Starts three nodes with their sentinels and a gateway, each limited to 512 MiB of memory,\n\
    sends honest payments throughout, and runs these attacks: forge, replay, reorder,\n\
    double-spend, oversized, malformed, expansion, dense-flood, dense-log, slow, idle, streams,\n\
    abandoned-streams, unread, large-queries, conditions, schedules, dropped-tables, dust,\n\
    log-growth, suspension, wrong-keys, revoked-key, log-flood, sql-logins, signatures,\n\
    bad-signatures, cluster-port, equivocate.\n\
    Reports the responses to each attack, whether it changed the ledger, and the p99 latency of\n\
    honest payments relative to that without an attack. Fails if an attack succeeded, a server\n\
    exited or an honest payment was lost.";

/// Number of executors.
const NODES: usize = 3;
/// Seconds of payments before measurement starts.
const WARM_UP_SECONDS: u64 = 1;
/// Upper bound on how long slow connections are monitored; longer than any drill.
const MONITOR_MAX: Duration = Duration::from_secs(86_400);

/// Options of `kanjo drill attack`.
#[derive(Debug, Args)]
pub struct AttackArgs {
    /// Honest payments per second. Below the default, the costliest attacks shrink in proportion.
    #[arg(long, value_name = "N", default_value_t = fixture::FULL_RATE,
        value_parser = clap::value_parser!(u64).range(1..=100_000))]
    rate: u64,
    /// Seconds of honest payments during each attack.
    #[arg(long, value_name = "S", default_value_t = 5,
        value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// Run only this attack; repeat to select several.
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    /// Write the report to FILE (Markdown).
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Directory for the cluster, kept afterwards (default: a temporary directory).
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Path of the sentinel binary (default: next to this binary).
    #[arg(long, value_name = "FILE")]
    sentinel: Option<PathBuf>,
}

/// Runs `kanjo drill attack`.
pub fn run(ctx: &Context, args: &AttackArgs) -> CliResult {
    let attacks = catalogue::select(&args.only)?;
    let temporary = tempfile::tempdir().map_err(|error| CliError::new("file", error))?;
    kanjo_cli_kit::interrupt::remove_on_interrupt(temporary.path().to_path_buf());
    let dir = args.data.clone().unwrap_or_else(|| temporary.path().join("cluster"));
    let operator = accounts::operator()?;
    let mut plan = accounts::plan(&operator)?;
    // The attacker may create tokens and tables, as on a development ledger.
    plan.open_tokens = true;
    kanjo_limits::raise_descriptor_limit();
    let sentinel = args.sentinel.as_ref();
    let (wrapper, limits) = (servers::memory_limit(), retrying_limits(RESPONSE_TIMEOUT));
    let (mut members, genesis) =
        TestCluster::start_through(&wrapper, plan, &dir, NODES, 0, sentinel, limits)?;
    let (mut gateway, address) = servers::start_gateway(&mut members, &dir)?;
    let scene = Fixture::new(&members, address, &genesis, operator, args.rate)?;
    let (baseline, trials) = run_all(ctx, args, &scene, &mut members, &mut gateway, &attacks)?;
    drop(gateway);
    let dirs = members.dirs();
    members.stop()?;
    let verified = verify(ctx, &dirs)?;
    let report =
        Report { rate: args.rate, seconds: args.seconds, baseline, results: trials, verified };
    finish(
        ctx,
        &report,
        args.report.as_deref(),
        "an attack succeeded or honest payments were lost: see above",
    )
}

/// Measures the baseline, then runs the attacks in order.
fn run_all(
    ctx: &Context,
    args: &AttackArgs,
    scene: &Fixture,
    members: &mut TestCluster,
    gateway: &mut Process,
    attacks: &[&'static Attack],
) -> CliResult<(TrafficStats, Vec<AttackResult>)> {
    let traffic = Traffic::new(ctx, scene, members, args.rate)?;
    traffic.run("Warm-up", WARM_UP_SECONDS, None)?;
    let (baseline, _) = traffic.run("Baseline", args.seconds, None)?;
    if !ctx.json {
        report::print_baseline(&baseline);
    }
    let watched = attacks.iter().any(|attack| attack.name == catalogue::SLOW);
    let first = scene.nodes.first().filter(|_| watched);
    let monitor = first.map(|node| TimeoutMonitor::start(node.api, MONITOR_MAX));
    let mut trials = Vec::new();
    for attack in attacks {
        let mut trial = trial(args, scene, &traffic, members, attack)?;
        servers::check(members, gateway, &mut trial.tally)?;
        if !ctx.json {
            trial.summary(&baseline).print();
        }
        trials.push(trial);
    }
    if let Some(monitor) = monitor {
        let notes = monitor.finish()?;
        let slow = trials.iter_mut().find(|trial| trial.attack.name == catalogue::SLOW);
        if let Some(slow) = slow {
            slow.tally.notes.extend(notes);
        }
    }
    Ok((baseline, trials))
}

/// Runs one attack alongside honest payments and checks what it changed.
fn trial(
    args: &AttackArgs,
    scene: &Fixture,
    traffic: &Traffic<'_>,
    members: &mut TestCluster,
    attack: &'static Attack,
) -> CliResult<AttackResult> {
    let before = converged_balances(scene, members)?;
    let (honest, tally) = match &attack.vector {
        AttackVector::External(work) => traffic.run(
            attack.name,
            args.seconds,
            Some(&|until: &StopSignal| work(scene, until)),
        )?,
        AttackVector::Prepared(prepare) => {
            let prepared = prepare(scene);
            let work = |until: &StopSignal| prepared.as_ref().map_err(CliError::clone)?(until);
            traffic.run(attack.name, args.seconds, Some(&work))?
        }
        AttackVector::CompromisedMember => {
            run_member_attack(args, scene, traffic, members, attack)?
        }
    };
    let changes = match converged_balances(scene, members) {
        Ok(after) => changes(&before, &after, &honest, &tally),
        Err(fail) => vec![fail.message],
    };
    Ok(AttackResult { attack, tally, honest, changes })
}

/// Runs the compromised-member attack and restores the member afterwards.
fn run_member_attack(
    args: &AttackArgs,
    scene: &Fixture,
    traffic: &Traffic<'_>,
    members: &mut TestCluster,
    attack: &'static Attack,
) -> CliResult<(TrafficStats, Tally)> {
    let (compromised, double_vote) = match CompromisedMember::compromise(scene, members) {
        Ok(compromised) => compromised,
        // Record the failure as this attack's result, so that the other attacks are still reported.
        Err(fail) => {
            let failed = |_: &StopSignal| -> CliResult<Tally> { Err(fail.clone()) };
            return traffic.run(attack.name, args.seconds, Some(&failed));
        }
    };
    let ask = |until: &StopSignal| compromised.request_double_signatures(scene, until);
    let (honest, asked) = traffic.run(attack.name, args.seconds, Some(&ask))?;
    let mut tally = double_vote.merge(asked);
    if let Err(fail) = compromised.restore(scene, members) {
        tally.breaches.push(format!("the member did not recover: {}", fail.message));
    }
    Ok((honest, tally))
}

/// Returns the balances once all nodes agree on the state.
fn converged_balances(scene: &Fixture, members: &TestCluster) -> CliResult<Balances> {
    members.compare_table_roots()?;
    scene.balances()
}

/// Describes every balance that differs from its expected value.
fn changes(
    before: &Balances,
    after: &Balances,
    honest: &TrafficStats,
    tally: &Tally,
) -> Vec<String> {
    let paid = u128::from(honest.paid);
    let expected = [
        ("the victim", after.victim, before.victim.saturating_sub(tally.authorized_amount)),
        ("the attacker", after.attacker, before.attacker + tally.authorized_amount),
        ("the honest receivers", after.received, before.received + paid),
        ("all wallets together", after.supply, before.supply),
    ];
    // If the load generator gave up, the number of successful payments is unknown. That is reported
    // as an error of the honest traffic instead.
    let is_known = |who: &str| honest.error.is_none() || who != "the honest receivers";
    let wrong = expected.iter().filter(|(who, is, should)| is != should && is_known(who));
    wrong
        .map(|(who, is, should)| format!("{who} should hold {should}, but the balance is {is}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unexpected_balance_changes_are_reported() {
        let before = Balances { victim: 100, attacker: 10, received: 0, supply: 1_000 };
        let elapsed = Duration::from_secs(1);
        let honest =
            TrafficStats { attempted: 5, paid: 5, elapsed, p50_us: 1, p99_us: 1, error: None };
        let tally = Tally { authorized_amount: 7, ..Tally::default() };
        let after = Balances { victim: 93, attacker: 17, received: 5, supply: 1_000 };
        assert!(changes(&before, &after, &honest, &tally).is_empty());
        let stolen = Balances { victim: 92, attacker: 18, ..after };
        assert_eq!(changes(&before, &stolen, &honest, &tally).len(), 2);
        let lost = Balances { received: 4, ..after };
        let found = changes(&before, &lost, &honest, &tally);
        assert_eq!(found, ["the honest receivers should hold 5, but the balance is 4"]);
        let broken = TrafficStats { error: Some("gone".to_owned()), ..honest };
        assert!(changes(&before, &lost, &broken, &tally).is_empty());
    }
}
