//! Command line of the simulator: `kanjo-sim --seeds N [--seed S] [--inject-bug BUG] [--json]`.

use clap::Parser;
use kanjo_sim::history::{HistoryReport, simulate_history};
use kanjo_sim::{InjectedBug, Options, Report, simulate};
use std::process::ExitCode;
use std::time::Instant;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

/// Simulate whole clusters deterministically and check their invariants.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    /// Number of seeds to run.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Duration of the fault phase in simulated milliseconds (default: derived from the seed).
    #[arg(long)]
    faults_ms: Option<u64>,
    /// Leave out the phase in which a minority stays broken.
    #[arg(long)]
    no_outage: bool,
    /// Stop after the first seed with a violation.
    #[arg(long)]
    fail_fast: bool,
    /// Inject a deliberate bug: guard-off, quorum-of-one, acknowledge-early, no-rollback,
    /// no-recovery, flush-early, trust-wall-clock or no-step-down.
    #[arg(long)]
    inject_bug: Option<String>,
    /// Run the scenario for --inject-bug without the bug, as a control.
    #[arg(long, requires = "inject_bug")]
    control: bool,
    /// Print events as they happen, to debug a run that does not finish.
    #[arg(long)]
    live: bool,
    /// Number of most recent events to print.
    #[arg(long)]
    lines: Option<usize>,
    /// Print the most recent events of every run, including successful ones.
    #[arg(long)]
    trace: bool,
    /// Print one line of JSON per run.
    #[arg(long)]
    json: bool,
    /// Simulate the storage of old blocks instead: damage, repair, moves and pruning.
    #[arg(long, conflicts_with_all = ["inject_bug", "faults_ms", "lines", "live", "control"])]
    history: bool,
}

/// Runs the storage simulation for one seed, and returns whether it passed.
fn run_history(seed: u64, arguments: &Arguments) -> bool {
    let HistoryReport { violations, events, released } = simulate_history(seed);
    if arguments.json {
        println!(
            "{}",
            serde_json::json!({ "seed": seed, "violations": violations, "events": events })
        );
    } else {
        println!("seed {seed:>6}: {released} copies released");
        if !violations.is_empty() || arguments.trace {
            events.iter().for_each(|line| println!("    {line}"));
            violations.iter().for_each(|violation| println!("  ✗ {violation}"));
        }
    }
    violations.is_empty()
}

fn show(report: &Report, arguments: &Arguments, millis: u128) {
    if arguments.json {
        let value = serde_json::json!({
            "seed": report.seed,
            "violations": report.violations,
            "plan": format!("{:?}", report.plan),
            "events": report.events,
            "hash": report.hash.to_string(),
            "heights": report.heights,
            "acknowledged": report.acknowledged,
            "operations": report.operations,
            "proofs": report.proofs,
            "flushes": report.storage.flushes,
            "waits": report.storage.waits,
            "recoveries": report.storage.recoveries,
            "failed_reads": report.storage.failed_reads,
            "rebuilds": report.storage.rebuilds,
            "rollbacks": report.storage.rollbacks,
            "epoch": report.epoch,
            "simulated_ms": report.simulated.as_millis(),
            "recovery_ms": report.recovery.map(|time| time.as_millis()),
            "messages": report.messages.0,
            "lost": report.messages.1,
            "wall_ms": millis,
            "tail": if report.violations.is_empty() { Vec::new() } else { report.tail.clone() },
        });
        return println!("{value}");
    }
    println!(
        "seed {:>6}: {:>4} heights, {:>4} acknowledged, epoch {:>2}, {:>5} ms simulated, \
            recovery {:>5} ms, {millis} ms, {}",
        report.seed,
        report.heights,
        report.acknowledged,
        report.epoch,
        report.simulated.as_millis(),
        report.recovery.map_or_else(|| "-".to_owned(), |time| time.as_millis().to_string()),
        report.hash,
    );
    if !report.violations.is_empty() || arguments.trace {
        println!("  {:?}\n  {:?}", report.plan, report.byzantine);
        report.tail.iter().for_each(|line| println!("    {line}"));
        report.violations.iter().for_each(|violation| println!("  ✗ {violation}"));
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    // Enable openraft's own logs on request: RUST_LOG=openraft=debug … --live
    if let Ok(filter) = std::env::var("RUST_LOG") {
        let Ok(filter) = filter.parse::<Targets>() else {
            eprintln!("RUST_LOG is invalid; use levels by module, such as openraft=debug");
            return ExitCode::FAILURE;
        };
        let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
        tracing_subscriber::registry()
            .with(filter)
            .with(lines.without_time().with_ansi(false))
            .init();
    }
    let seeds = arguments.seed..arguments.seed.saturating_add(arguments.seeds);
    if arguments.history {
        let failing = seeds.filter(|seed| !run_history(*seed, &arguments));
        let failed = failing.take(if arguments.fail_fast { 1 } else { usize::MAX }).count();
        return ExitCode::from(u8::from(failed > 0));
    }
    let injected_bug = match &arguments.inject_bug {
        None => None,
        Some(name) => match InjectedBug::ALL.iter().find(|(_, known)| known == name) {
            Some((bug, _)) => Some(*bug),
            None => {
                eprintln!("unknown bug '{name}' for --inject-bug");
                return ExitCode::FAILURE;
            }
        },
    };
    let Arguments { faults_ms, lines, live, control, no_outage, .. } = arguments;
    let options = Options {
        injected_bug,
        faults_ms,
        lines,
        live,
        is_control: control,
        skips_outage: no_outage,
    };
    let begin = Instant::now();
    let (mut failed_seeds, mut acknowledged, mut heights) = (Vec::new(), 0u64, 0u64);
    let mut count = 0u64;
    for seed in seeds {
        count += 1;
        let started = Instant::now();
        let report = simulate(seed, options);
        show(&report, &arguments, started.elapsed().as_millis());
        acknowledged += report.acknowledged;
        heights += report.heights;
        if !report.violations.is_empty() {
            failed_seeds.push(seed);
            if arguments.fail_fast {
                break;
            }
        }
    }
    if !arguments.json {
        println!(
            "{count} seeds in {} s: {heights} heights, {acknowledged} acknowledged \
                transactions, seeds with violations: {failed_seeds:?}",
            begin.elapsed().as_secs(),
        );
    }
    if failed_seeds.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
