//! `cargo xtask chaos [--minutes N] [--nodes N] [--witnesses N] [--seed S] [--faults …] [--json]`.

use clap::Parser;
use kanjo_chaos::{Fault, FaultGroup, HarnessError, Options, Report, run};
use kanjo_cli_devnet::launch::Binaries;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// Inject faults into a cluster of real processes under load, then check its invariants.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    /// Duration of fault injection, in minutes.
    #[arg(long, default_value_t = 10)]
    minutes: u64,
    /// Duration of fault injection in seconds; overrides --minutes.
    #[arg(long)]
    seconds: Option<u64>,
    /// Number of executors.
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// Number of witnesses.
    #[arg(long, default_value_t = 1)]
    witnesses: usize,
    /// Seed for faults and payments.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Groups of faults to inject.
    #[arg(long, value_enum, value_delimiter = ',',
        default_values = ["kill", "partition", "disk", "sentinel"])]
    faults: Vec<FaultGroup>,
    /// Inject only the named faults, once each and in this order.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Path of the node binary (default: next to this binary).
    #[arg(long, value_name = "FILE")]
    kanjo: Option<PathBuf>,
    /// Path of the sentinel binary (default: next to this binary).
    #[arg(long, value_name = "FILE")]
    sentinel: Option<PathBuf>,
    /// Maximum payments per second; each is looked up on every executor at the end.
    #[arg(long, default_value_t = 600)]
    rate: u64,
    /// Maximum duration of a fault, in milliseconds.
    #[arg(long, default_value_t = 8_000)]
    hold_ms: u64,
    /// Keep logs and data.
    #[arg(long)]
    keep: bool,
    /// Print the report as JSON.
    #[arg(long)]
    json: bool,
}

fn selected_faults(arguments: &Arguments) -> Result<Vec<Fault>, HarnessError> {
    if arguments.only.is_empty() {
        let all = Fault::ALL.iter().filter(|(group, _)| arguments.faults.contains(group));
        return Ok(all.map(|(_, fault)| *fault).collect());
    }
    let find = |name: &String| {
        let found = Fault::ALL.iter().find(|(_, fault)| fault.name() == *name);
        found.map(|(_, fault)| *fault).ok_or_else(|| {
            let known: Vec<String> = Fault::ALL.iter().map(|(_, fault)| fault.name()).collect();
            HarnessError::new("--only", format!("'{name}' is not one of {}", known.join(", ")))
        })
    };
    arguments.only.iter().map(find).collect()
}

fn options(arguments: &Arguments) -> Result<Options, HarnessError> {
    if arguments.nodes < 2 || arguments.nodes + arguments.witnesses < 3 {
        return Err(HarnessError::new(
            "--nodes",
            "at least two executors and three members in total are required",
        ));
    }
    Ok(Options {
        binaries: Binaries::find(arguments.kanjo.clone(), arguments.sentinel.clone())?,
        executors: arguments.nodes,
        witnesses: arguments.witnesses,
        seed: arguments.seed,
        time: Duration::from_secs(arguments.seconds.unwrap_or(arguments.minutes * 60)),
        faults: selected_faults(arguments)?,
        in_order: !arguments.only.is_empty(),
        hold_max: Duration::from_millis(arguments.hold_ms),
        payments_per_s: arguments.rate,
        verbose: true,
        keep_data: arguments.keep,
    })
}

fn show(report: &Report) {
    println!("seed {}, {} s, height {}", report.seed, report.seconds, report.height);
    println!("  acknowledged payments  {}", report.acknowledged);
    println!("  refused                {:?}", report.refused);
    println!("  outcome unknown        {:?}", report.unknown);
    println!("  … of which recorded    {}", report.unknown_recorded);
    println!("  faults                 {:?}", report.faults);
    let gap = |(gap_ms, at_ms): (u64, u64)| format!("{gap_ms} ms (at {} s)", at_ms / 1_000);
    println!("  longest time without an acknowledged payment");
    println!("    with a majority      {}", gap(report.longest_gap_with_majority_ms));
    println!("    without              {}", gap(report.longest_gap_without_majority_ms));
    println!("  longest recovery       {} ms", report.longest_recovery_ms);
    println!(
        "  full disks             reported {}, sentinel exits {}",
        report.storage_full_reported, report.sentinel_exits_on_full_disk
    );
    println!("  in-memory rollbacks    {}", report.rollbacks);
    report.not_run.iter().for_each(|what| println!("  NOT RUN {what}"));
    report.violations.iter().for_each(|what| println!("  ✗ {what}"));
    if report.violations.is_empty() {
        println!("  ✓ every acknowledged payment is recorded exactly once on every executor");
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let report = options(&arguments).and_then(|options| run(&options));
    match report {
        Ok(report) => {
            if arguments.json {
                println!("{}", serde_json::to_string_pretty(&report).unwrap_or_default());
            } else {
                show(&report);
            }
            if report.violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}
