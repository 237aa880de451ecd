//! `kanjo bench ledgers`: the orders that several ledgers carry together, compared with one.
//!
//! Ledgers that share a machine's cores slow each other down. So every member gets the same small
//! CPU quota, which stands for a machine of its own, and most of the real machine stays idle.

mod ledger;
mod quota;

use super::{count, finish, scratch_dir, to};
use crate::report::{Section, Table};
use clap::Args;
use kanjo_cli_devnet::load::{cores, on_threads};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::format::{increase, per_second, percent, ratio_of};
use ledger::{Ledger, Progress};
use serde::Serialize;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// All quotas together may take this share of the machine. The load generator needs some too.
const MACHINE_PERCENT_MAX: u64 = 60;
/// The share of its quota that a ledger's busiest member uses if nothing else limits it.
const SATURATED_PERCENT: std::ops::RangeInclusive<u64> = 95..=105;
/// The share of the new blocks that all members must have indexed, or the rate could not last.
const INDEXED_PERCENT_MIN: u64 = 90;

/// Options of `kanjo bench ledgers`.
#[derive(Debug, Args)]
pub struct LedgersArgs {
    /// Numbers of ledgers. The others are compared with the first.
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_value = "1,4",
        value_parser = count(1, 64))]
    ledgers: Vec<usize>,
    /// Members of each ledger's cluster. With a small quota, several take their leader for dead.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = count(1, 9))]
    nodes: usize,
    /// The share of one core that each node gets, together with its sentinel.
    #[arg(long, value_name = "PERCENT", default_value_t = 10,
        value_parser = clap::value_parser!(u64).range(quota::PERCENT_MIN..=6_400))]
    cpu_percent: u64,
    /// Accounts on each ledger.
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = count(2, 20_000_000))]
    accounts: usize,
    /// Duration of each measurement. A quarter as long a warm-up precedes it.
    #[arg(long, value_name = "N", default_value_t = 40, value_parser = to(3_600))]
    seconds: u64,
    /// The control group in which to create one for each member.
    #[arg(long, value_name = "DIR", default_value_os_t = quota::root(), hide_default_value = true)]
    control_group: PathBuf,
}

/// The results of one ledger.
#[derive(Serialize)]
struct LedgerResult {
    per_second: u64,
    /// The share of its quota that each member used.
    quota_percent: Vec<u64>,
    /// The blocks that all members indexed, as a share of those that became final meanwhile.
    indexed_percent: u64,
}

/// The results with one number of ledgers.
#[derive(Serialize)]
struct Run {
    per_second: u64,
    ledgers: Vec<LedgerResult>,
}

/// Runs `kanjo bench ledgers`.
pub fn run(ctx: &Context, args: &LedgersArgs) -> CliResult {
    let members = args.ledgers.iter().max().unwrap_or(&1) * args.nodes;
    let (wanted, spare) = (members as u64 * args.cpu_percent, cores() as u64 * MACHINE_PERCENT_MAX);
    if wanted > spare {
        let message = format!(
            "{members} nodes would get {wanted} % of a core, but this machine can spare {spare} %"
        );
        return Err(CliError::usage(message).hint("lower --cpu-percent, --ledgers or --nodes"));
    }
    let runs = args.ledgers.iter().map(|ledgers| measure(args, *ledgers));
    let runs = runs.collect::<CliResult<Vec<_>>>()?;
    finish(ctx, &runs, &summary(args, &runs))
}

fn measure(args: &LedgersArgs, count: usize) -> CliResult<Run> {
    let dir = scratch_dir()?;
    let ledgers = (0..count).map(|number| Ledger::start(args, dir.path(), number));
    let ledgers = ledgers.collect::<CliResult<Vec<_>>>()?;
    ledgers.iter().try_for_each(|ledger| ledger.limit(Some(args.cpu_percent)))?;
    // One thread saturates each ledger, and the last one observes them.
    let results = on_threads(count + 1, count + 1, |number| match ledgers.get(number) {
        Some(ledger) => ledger.saturate().map(|()| Vec::new()),
        None => {
            let results = observe(args, &ledgers);
            ledgers.iter().for_each(Ledger::stop);
            results
        }
    })?;
    ledgers.iter().try_for_each(|ledger| ledger.limit(None).and_then(|()| ledger.check()))?;
    let ledgers = Vec::from_iter(results.into_iter().flatten());
    Ok(Run { per_second: ledgers.iter().map(|it| it.per_second).sum(), ledgers })
}

/// Measures all ledgers over the same interval, while all are under load.
fn observe(args: &LedgersArgs, ledgers: &[Ledger]) -> CliResult<Vec<LedgerResult>> {
    let duration = Duration::from_secs(args.seconds);
    let blocks = || ledgers.iter().map(Ledger::blocks).collect::<CliResult<Vec<_>>>();
    let progress = || Vec::from_iter(ledgers.iter().map(Ledger::progress));
    std::thread::sleep(duration / 4);
    let (blocks_before, before, start) = (blocks()?, progress(), Instant::now());
    std::thread::sleep(duration);
    let (after, elapsed) = (progress(), start.elapsed());
    let quota = (elapsed * args.cpu_percent as u32 / 100).as_secs_f64();
    let used = |(from, to): (&f64, &f64)| percent(increase(*from, *to), quota).round() as u64;
    let indexed = blocks_before
        .into_iter()
        .zip(blocks()?)
        .map(|(from, to)| ratio_of(100 * to.1.saturating_sub(from.1), to.0.saturating_sub(from.0)));
    let result = |((from, to), indexed_percent): ((&Progress, &Progress), u64)| LedgerResult {
        per_second: per_second(to.paid - from.paid, elapsed),
        quota_percent: from.cpu.iter().zip(&to.cpu).map(used).collect(),
        indexed_percent,
    };
    Ok(before.iter().zip(&after).zip(indexed).map(result).collect())
}

impl Run {
    /// Returns the lowest of a figure among the ledgers.
    fn least(&self, figure: impl Fn(&LedgerResult) -> u64) -> u64 {
        self.ledgers.iter().map(figure).min().unwrap_or_default()
    }
}

impl LedgerResult {
    fn busiest_percent(&self) -> u64 {
        self.quota_percent.iter().copied().max().unwrap_or_default()
    }
}

fn summary(args: &LedgersArgs, runs: &[Run]) -> Section {
    let first = runs.first().map_or(0, |run| run.per_second);
    let table = Table::new(runs)
        .count("ledgers", |run| run.ledgers.len() as u64)
        .count("orders per second", |run| run.per_second)
        .number("ratio", |run| {
            let hundredths = ratio_of(100 * run.per_second, first);
            format!("{}.{:02}", hundredths / 100, hundredths % 100)
        })
        .count("slowest ledger", |run| run.least(|it| it.per_second))
        .count("quota used (%)", |run| run.least(LedgerResult::busiest_percent))
        .count("indexed (%)", |run| run.least(|it| it.indexed_percent));
    let all = || runs.iter().flat_map(|run| &run.ledgers);
    let is_saturated = all().all(|it| SATURATED_PERCENT.contains(&it.busiest_percent()));
    let keeps_up = all().all(|it| it.indexed_percent >= INDEXED_PERCENT_MIN);
    Section::new("Ledgers whose customers do not pay each other")
        .fact("nodes of each ledger", args.nodes.to_string())
        .fact("quota of each node", format!("{} % of a core", args.cpu_percent))
        .table(table)
        .check(is_saturated, "The busiest member of each ledger used its quota, to within 5 %")
        .check(keeps_up, "All members kept up with the blocks")
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::FromArgMatches as _;

    #[test]
    fn a_run_counts_only_if_the_quotas_limit_every_ledger_and_no_backlog_grows() {
        let command = LedgersArgs::augment_args(clap::Command::new("ledgers"));
        let args = LedgersArgs::from_arg_matches(&command.get_matches_from(["ledgers"])).unwrap();
        let ledger = |quota: [u64; 2], indexed_percent| LedgerResult {
            per_second: 500,
            quota_percent: quota.into(),
            indexed_percent,
        };
        for (other, counts) in [
            (ledger([60, 95], 90), true),
            (ledger([94, 94], 100), false),
            (ledger([100, 106], 100), false),
            (ledger([100, 100], 89), false),
        ] {
            let run = Run { per_second: 1_000, ledgers: vec![ledger([100, 80], 100), other] };
            assert_eq!(summary(&args, &[run]).passed(), counts);
        }
    }
}
