//! `kanjo bench steady`: the rate of orders once a ledger has a long history, compared with its
//! first rate, and with PostgreSQL and TigerBeetle in the same run.

mod tigerbeetle;

use super::apps::postgresql::Baseline;
use super::metrics::{LoadResult, MetricsSample, anonymous_memory};
use super::orders::{Orders, Signing};
use super::{accounts, bar, count, finish, node, scratch_dir};
use crate::report::{Section, optional};
use clap::Args;
use kanjo_cli_devnet::load::{self, LoadOptions};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::output::format::{bytes, increase, per_second};
use kanjo_cli_kit::output::text::{grouped, note};
use kanjo_cli_operate::init::GenesisPlan;
use serde::Serialize;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Requests in flight.
const CONNECTIONS: usize = 4;
/// The history has this many rounds, and two more follow it. They alternate in who signs.
const ROUNDS: usize = 10;

/// Options of `kanjo bench steady`.
#[derive(Debug, Args)]
pub struct SteadyArgs {
    /// Numbers of accounts. Each gets a ledger of its own.
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_value = "10000,1000000",
        value_parser = count(2, 20_000_000))]
    accounts: Vec<usize>,
    /// Orders in the history. A fifth as many are measured, at its start and after its end.
    #[arg(long, value_name = "N", default_value_t = 5_000_000, value_parser = count(10, 50_000_000))]
    orders: usize,
    /// Start the node with this --cache-mib instead of its default.
    #[arg(long, value_name = "MIB")]
    cache_mib: Option<u32>,
    /// Also run the benchmark of this TigerBeetle program.
    #[arg(long, value_name = "FILE")]
    tigerbeetle: Option<PathBuf>,
    /// Leave PostgreSQL out, to compare two builds.
    #[arg(long)]
    no_postgresql: bool,
    /// Measure the node of another build: the directory of its kanjo (default: that of this
    /// program).
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
}

/// The orders of one round.
#[derive(Serialize)]
struct Round {
    signing: Signing,
    #[serde(flatten)]
    result: LoadResult,
}

/// The results with one number of accounts.
#[derive(Serialize)]
struct Size {
    accounts: usize,
    rounds: Vec<Round>,
    /// The node's anonymous resident memory at the end.
    memory_bytes: u64,
    /// Orders per second in the first two rounds and in the last two.
    postgresql: Option<[u64; 2]>,
    tigerbeetle: Option<tigerbeetle::Rates>,
}

/// Runs `kanjo bench steady`.
pub fn run(ctx: &Context, args: &SteadyArgs) -> CliResult {
    let each = args.orders / ROUNDS;
    let mut sizes = Vec::new();
    for accounts in args.accounts.iter().map(|it| it.next_multiple_of(2)) {
        let (rounds, memory_bytes) = kanjo(ctx, args, accounts, each)?;
        let baseline = if args.no_postgresql { None } else { Baseline::start(accounts)? };
        let postgresql = baseline.map(|it| postgresql(it, each)).transpose()?;
        let tigerbeetle = args.tigerbeetle.as_ref();
        let tigerbeetle = tigerbeetle.map(|it| tigerbeetle::run(it, accounts, (ROUNDS + 2) * each));
        let tigerbeetle = tigerbeetle.transpose()?;
        sizes.push(Size { accounts, rounds, memory_bytes, postgresql, tigerbeetle });
    }
    let title = format!("Orders at first, and after {}", grouped((ROUNDS * each) as u64));
    finish(ctx, &sizes, &Section::new(title).sections(sizes.iter().map(Size::summary)))
}

/// Returns all rounds of a new ledger, and the node's memory after them.
fn kanjo(
    ctx: &Context,
    args: &SteadyArgs,
    accounts: usize,
    each: usize,
) -> CliResult<(Vec<Round>, u64)> {
    let dir = scratch_dir()?;
    let data = dir.path().join("node");
    let genesis = GenesisPlan::create(&accounts::plan(&accounts::operator()?)?, &data)?;
    let cache = args.cache_mib.map(|mib| format!("--cache-mib={mib}"));
    let program = node::find_binary(Binary::Kanjo, args.binaries.as_deref())?;
    let mut node = node::start_binary(&program, &data, cache.as_deref().as_slice())?;
    let client = node::client(&node)?;
    let mut orders = Orders::create(&genesis, &client, accounts)?;
    let clients = std::slice::from_ref(&client);
    let options = LoadOptions { clients, connections: CONNECTIONS, pace: None };
    let bar = bar(ctx, "Orders", ((ROUNDS + 2) * each) as u64);
    let (mut rounds, mut before) = (Vec::new(), MetricsSample::fetch_when_idle(&client, &node)?);
    for signing in [Signing::Payer, Signing::Custodian].into_iter().cycle().take(ROUNDS + 2) {
        let requests = orders.sign(signing, each)?;
        // A flush may have fallen due while the orders were signed.
        let meanwhile = increase(before.cpu, MetricsSample::fetch_when_idle(&client, &node)?.cpu);
        let start = Instant::now();
        let mut outcome = load::run(&options, requests.as_slice(), &|it| bar.inc(it.payments))?;
        outcome.require_success()?;
        // Only a rate that includes the indexing and flushing afterwards could be kept up.
        let after = MetricsSample::fetch_when_idle(&client, &node)?;
        outcome.elapsed = start.elapsed() + Duration::from_secs_f64(meanwhile);
        let result = LoadResult::new(&outcome, &before, &after);
        if !ctx.json {
            let (accounts, round) = (grouped(accounts as u64), rounds.len() + 1);
            bar.suspend(|| note(&format!("{accounts} accounts, round {round}: {}", result.text())));
        }
        rounds.push(Round { signing, result });
        before = after;
    }
    bar.finish_and_clear();
    orders.check(&client)?;
    let memory = anonymous_memory(node.id())?;
    node.kill();
    Ok((rounds, memory))
}

/// Returns PostgreSQL's rates in the first two rounds and in the last two.
fn postgresql(mut baseline: Baseline, each: usize) -> CliResult<[u64; 2]> {
    let mut rates = Vec::new();
    for _ in 0..=ROUNDS / 2 {
        let outcome = baseline.pay_in_batches(2 * each)?;
        rates.push(per_second(outcome.payments, outcome.elapsed));
    }
    baseline.check()?;
    Ok([rates.first(), rates.last()].map(|it| it.copied().unwrap_or_default()))
}

impl Size {
    fn summary(&self) -> Section {
        let mut section = Section::new(format!("{} accounts", grouped(self.accounts as u64)));
        let kinds = [(Signing::Payer, "payers sign"), (Signing::Custodian, "batch signatures")];
        for (signing, name) in kinds {
            let mut rounds = self.rounds.iter().filter(|it| it.signing == signing);
            for (when, round) in [("at first", rounds.next()), ("after", rounds.next_back())] {
                let text = optional(round.map(|it| it.result.text()));
                section = section.fact(format!("{name}, {when}"), text);
            }
        }
        let both = |[a, b]: [u64; 2], [x, y]: [&str; 2]| {
            format!("{}/s {x}, {}/s {y}", grouped(a), grouped(b))
        };
        let postgresql = self.postgresql.map(|it| both(it, ["at first", "after"]));
        let tigerbeetle = self.tigerbeetle.as_ref().map(|it| {
            both([it.random_ids, it.ascending_ids], ["with random ids", "with ascending ones"])
        });
        section
            .fact("memory", bytes(self.memory_bytes))
            .fact("PostgreSQL", optional(postgresql))
            .fact("TigerBeetle", optional(tigerbeetle))
    }
}
