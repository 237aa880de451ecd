//! `kanjo bench ledgers`: the orders that several ledgers carry together, compared with one.
//!
//! Ledgers that share a machine's cores slow each other down. So every member gets the same small
//! CPU quota, which stands for a machine of its own, and most of the real machine stays idle.

mod crossing;
mod ledger;
mod quota;

use super::{count, finish, scratch_dir, to};
use crate::report::{Section, Table};
use clap::Args;
use kanjo_cli_devnet::load::{cores, on_threads};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::format::{increase, per_second, percent, ratio_of};
use kanjo_cli_kit::process::Process;
use ledger::{Ledger, Progress};
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// All quotas together may take this share of the machine. The load generator needs some too.
const MACHINE_PERCENT_MAX: u64 = 60;
/// The share of its quota that a ledger's busiest member uses if nothing else limits it.
const SATURATED_PERCENT: std::ops::RangeInclusive<u64> = 95..=105;
/// The share of the new blocks that all members must have indexed, or the rate could not last.
const INDEXED_PERCENT_MIN: u64 = 90;
/// The share of the new orders by which those in transit may grow, for the same reason.
const TRANSIT_GROWTH_PERCENT_MAX: u64 = 10;

/// Options of `kanjo bench ledgers`.
#[derive(Debug, Args)]
pub struct LedgersArgs {
    /// Numbers of ledgers. The others are compared with the first. Several are measured twice: with
    /// payees on the payer's ledger, and with payees on any.
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_value = "1,4",
        value_parser = count(1, 64))]
    ledgers: Vec<usize>,
    /// How often to go through all of them. The median counts.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = count(1, 99))]
    rounds: usize,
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
    /// Its orders whose payees were credited.
    per_second: u64,
    /// The growth of those in transit, as a share of the new ones.
    transit_growth_percent: u64,
    /// The share of its quota that each member used.
    quota_percent: Vec<u64>,
    /// The blocks that all members indexed, as a share of those that became final meanwhile.
    indexed_percent: u64,
}

/// The results with one number of ledgers.
#[derive(Serialize)]
struct Run {
    /// Whether a payee is on any ledger.
    crosses: bool,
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
    let variants = args.ledgers.iter().flat_map(|&it| [(it, false), (it, true)]);
    let variants = Vec::from_iter(variants.filter(|variant| *variant != (1, true)));
    let runs = variants
        .repeat(args.rounds)
        .into_iter()
        .map(|(count, crosses)| measure(args, count, crosses));
    let runs = runs.collect::<CliResult<Vec<_>>>()?;
    finish(ctx, &runs, &summary(args, &runs))
}

/// Creates the dollars and the accounts. Returns the relayers.
fn set_up(
    args: &LedgersArgs,
    ledgers: &[Ledger],
    crosses: bool,
    dir: &Path,
) -> CliResult<Vec<Process>> {
    let (accounts, homes) =
        (args.accounts.next_multiple_of(2), if crosses { 1 } else { ledgers.len() });
    for ledger in ledgers.iter().take(homes) {
        let mut orders = ledger.orders();
        orders.create_token(&ledger.leader)?;
        orders.open_accounts(&ledger.leader, accounts, None)?;
    }
    let Some((home, joining)) = ledgers.split_first().filter(|_| crosses) else {
        return Ok(Vec::new());
    };
    let relayers = crossing::join(ledgers, dir)?;
    for ledger in joining {
        ledger.orders().open_accounts(
            &ledger.leader,
            accounts,
            Some((&home.orders(), &home.leader)),
        )?;
    }
    pairs(ledgers).for_each(|(one, other)| one.orders().pay_into(&other.orders()));
    crossing::await_arrivals(ledgers).map(|()| relayers)
}

fn pairs(ledgers: &[Ledger]) -> impl Iterator<Item = (&Ledger, &Ledger)> {
    let all = ledgers.iter().flat_map(move |one| ledgers.iter().map(move |other| (one, other)));
    all.filter(|(one, other)| !std::ptr::eq(*one, *other))
}

fn measure(args: &LedgersArgs, count: usize, crosses: bool) -> CliResult<Run> {
    let dir = scratch_dir()?;
    let started = (0..count).map(|number| Ledger::start(args, dir.path(), number));
    let (ledgers, clusters): (Vec<_>, Vec<_>) = started.collect::<CliResult<_>>()?;
    let _relayers = set_up(args, &ledgers, crosses, dir.path())?;
    ledgers.iter().try_for_each(|ledger| ledger.limit(Some(args.cpu_percent)))?;
    let results = std::thread::scope(|scope| {
        let saturate = |number| ledgers.get(number).map_or(Ok(()), Ledger::saturate);
        let load = scope.spawn(move || on_threads(count, count, saturate));
        let results = observe(args, &ledgers);
        ledgers.iter().for_each(Ledger::stop);
        load.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)).and(results)
    })?;
    ledgers.iter().try_for_each(|ledger| ledger.limit(None))?;
    crossing::await_arrivals(&ledgers)?;
    pairs(&ledgers).for_each(|(one, other)| one.orders().receive_from(&other.orders()));
    for (ledger, cluster) in ledgers.iter().zip(&clusters) {
        ledger.orders().check(&ledger.leader)?;
        cluster.compare_table_roots()?;
    }
    Ok(Run { crosses, per_second: results.iter().map(|it| it.per_second).sum(), ledgers: results })
}

/// What a ledger shows on request: its blocks, and its payments in transit.
type Backlog = ((u64, u64), u64);

/// Measures all ledgers over the same interval, while all are under load.
fn observe(args: &LedgersArgs, ledgers: &[Ledger]) -> CliResult<Vec<LedgerResult>> {
    let (duration, count) = (Duration::from_secs(args.seconds), ledgers.len());
    let backlog = |it: &Ledger| Ok((it.blocks()?, it.in_transit()?));
    let backlogs =
        || on_threads(count, count, |at| ledgers.get(at).map_or(Ok(Backlog::default()), backlog));
    let progress = || Vec::from_iter(ledgers.iter().map(Ledger::progress));
    std::thread::sleep(duration / 4);
    let (waiting, before, start) = (backlogs()?, progress(), Instant::now());
    std::thread::sleep(duration);
    let (after, elapsed) = (progress(), start.elapsed());
    let quota = (elapsed * args.cpu_percent as u32 / 100).as_secs_f64();
    let used = |(from, to): (&f64, &f64)| percent(increase(*from, *to), quota).round() as u64;
    let result = |((from, to), (earlier, later)): ((&Progress, &Progress), (Backlog, Backlog))| {
        let (paid, growth) = (to.paid - from.paid, later.1.saturating_sub(earlier.1));
        let (blocks, indexed) =
            (later.0.0.saturating_sub(earlier.0.0), later.0.1.saturating_sub(earlier.0.1));
        LedgerResult {
            per_second: per_second(paid.saturating_sub(growth), elapsed),
            transit_growth_percent: ratio_of(100 * growth, paid),
            quota_percent: from.cpu.iter().zip(&to.cpu).map(used).collect(),
            indexed_percent: ratio_of(100 * indexed, blocks),
        }
    };
    Ok(before.iter().zip(&after).zip(waiting.into_iter().zip(backlogs()?)).map(result).collect())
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
    let median = |like: &Run| {
        let alike = runs
            .iter()
            .filter(|it| (it.crosses, it.ledgers.len()) == (like.crosses, like.ledgers.len()));
        let mut rates = Vec::from_iter(alike.map(|it| it.per_second));
        rates.sort_unstable();
        rates.get(rates.len() / 2).copied().unwrap_or_default()
    };
    let first = runs.first().map_or(0, median);
    let table = Table::new(runs)
        .count("ledgers", |run| run.ledgers.len() as u64)
        .text("payees", |run| {
            if run.crosses { "on any ledger" } else { "on the payer's" }.to_owned()
        })
        .count("orders per second", |run| run.per_second)
        .number("ratio of medians", |run| {
            let hundredths = ratio_of(100 * median(run), first);
            format!("{}.{:02}", hundredths / 100, hundredths % 100)
        })
        .count("slowest ledger", |run| run.least(|it| it.per_second))
        .count("quota used (%)", |run| run.least(LedgerResult::busiest_percent))
        .count("indexed (%)", |run| run.least(|it| it.indexed_percent));
    let all = || runs.iter().flat_map(|run| &run.ledgers);
    let is_saturated = all().all(|it| SATURATED_PERCENT.contains(&it.busiest_percent()));
    let keeps_up = all().all(|it| it.indexed_percent >= INDEXED_PERCENT_MIN);
    let arrives = all().all(|it| it.transit_growth_percent <= TRANSIT_GROWTH_PERCENT_MAX);
    Section::new("Orders that several ledgers carry together")
        .fact("nodes of each ledger", args.nodes.to_string())
        .fact("quota of each node", format!("{} % of a core", args.cpu_percent))
        .table(table)
        .check(is_saturated, "The busiest member of each ledger used its quota, to within 5 %")
        .check(keeps_up, "All members kept up with the blocks")
        .check(arrives, "The relayers kept up with the payments")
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
            transit_growth_percent: 10,
            quota_percent: quota.into(),
            indexed_percent,
        };
        for (other, counts) in [
            (ledger([60, 95], 90), true),
            (ledger([94, 94], 100), false),
            (ledger([100, 106], 100), false),
            (ledger([100, 100], 89), false),
            (LedgerResult { transit_growth_percent: 11, ..ledger([100, 100], 100) }, false),
        ] {
            let run = Run {
                crosses: true,
                per_second: 1_000,
                ledgers: vec![ledger([100, 80], 100), other],
            };
            assert_eq!(summary(&args, &[run]).passed(), counts);
        }
    }
}
