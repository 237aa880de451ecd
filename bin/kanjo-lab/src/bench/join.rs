//! `kanjo bench join`: the time that a wiped member takes to join, as history grows while the
//! accounts stay the same.
//!
//! A joining member fetches the state and every block of the last replay and idempotency windows.
//! Before each measurement the benchmark therefore lets the payments leave those windows, which it
//! makes short, as they would on a ledger that took longer than a day to collect them.

use super::accounts::{self, TOKEN};
use super::{bar, finish, prepare, scratch_dir, to};
use crate::report::{Section, Table};
use clap::Args;
use kanjo_api::cluster::ClusterStatus;
use kanjo_api::frames;
use kanjo_cli_devnet::launch::{Binaries, Cluster, Component, Member};
use kanjo_cli_devnet::load::on_all_cores;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::grouped;
use kanjo_cli_operate::cluster::init::ClusterPlan;
use kanjo_client::{Client, TransactionBuilder};
use kanjo_types::signature::SecretKey;
use kanjo_types::{Amount, ChainId, Operation, UserId, WalletId, codec};
use serde::Serialize;
use serde_json::json;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

/// Payments, or new accounts, in one request.
const REQUEST_LEN: u64 = 500;
/// Time without a new snapshot after which a member has built all that are due.
const COMPACTION_QUIET: Duration = Duration::from_secs(2);
const JOIN_TIMEOUT: Duration = Duration::from_secs(3_600);
/// The directories that a lost disk takes with it.
const LOST: [&str; 7] =
    ["log", "certificates", "snapshots", "state", "index", "engine", "watermark"];

/// Options of `kanjo bench join`.
#[derive(Debug, Args)]
pub struct JoinArgs {
    /// Number of accounts.
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = to(10_000_000))]
    accounts: u64,
    /// Total numbers of payments after which a member joins, in ascending order.
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_value = "100000,10000000",
        value_parser = to(1_000_000_000))]
    payments: Vec<u64>,
    /// Replay window of the ledger, in seconds. The idempotency window is one second.
    #[arg(long, value_name = "SECONDS", default_value_t = 20, value_parser = to(3_600))]
    window: u64,
    /// Minimum number of transactions between two snapshots.
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = to(u64::MAX))]
    snapshot_interval: u64,
}

/// The result of one join.
#[derive(Serialize)]
struct JoinResult {
    /// The number of payments in the ledger.
    payments: u64,
    seconds: f64,
    from_snapshot: bool,
}

/// Signs and submits the operator's transactions.
struct Operator {
    client: Client,
    chain: ChainId,
    id: UserId,
    key: SecretKey,
    valid_for: Duration,
    accounts: u64,
}

impl Operator {
    fn wallet(&self, number: u64) -> WalletId {
        WalletId::derive(self.chain, self.id, number % self.accounts)
    }

    /// Submits one transaction for each of `numbers`, on all cores.
    fn submit(
        &self,
        numbers: Range<u64>,
        operations: impl Fn(u64) -> Vec<Operation> + Sync,
        progress: impl Fn(u64) + Sync,
    ) -> CliResult {
        let requests = (numbers.end - numbers.start).div_ceil(REQUEST_LEN) as usize;
        let sent = on_all_cores(requests, |request| {
            let first = numbers.start + request as u64 * REQUEST_LEN;
            let mut bytes = Vec::new();
            let end = numbers.end.min(first + REQUEST_LEN);
            for number in first..end {
                let draft = TransactionBuilder::new(self.chain, self.id).valid_for(self.valid_for);
                let body = draft.operations(operations(number)).body_with_salt(number);
                frames::append(&codec::to_bytes(&body.sign(&self.key)), &mut bytes);
            }
            prepare::submit(&self.client, &bytes).inspect(|()| progress(end - first))
        });
        sent.map(drop)
    }

    fn open_accounts(&self) -> CliResult {
        let open = |number| {
            let to = self.wallet(number);
            let amount = Amount(1_000_000_000);
            let create = Operation::CreateWallet { owner: self.id, number };
            vec![create, Operation::Issue { token: TOKEN, to, amount }]
        };
        self.submit(0..self.accounts, open, |_| {})
    }

    fn pay(&self, numbers: Range<u64>, progress: impl Fn(u64) + Sync) -> CliResult {
        let pay = |number| {
            let from = self.wallet(number);
            let to = self.wallet(number + 1);
            let amount = Amount(1);
            let reference = String::new();
            vec![Operation::Transfer { token: TOKEN, from, to, amount, reference }]
        };
        self.submit(numbers, pay, progress)
    }
}

/// Waits until the member in `dir` has stopped building snapshots.
fn wait_for_compaction(dir: &Path) {
    let names = || {
        let entries = std::fs::read_dir(dir.join("snapshots")).into_iter().flatten().flatten();
        entries.map(|entry| entry.file_name()).collect::<std::collections::BTreeSet<_>>()
    };
    loop {
        let before = names();
        std::thread::sleep(COMPACTION_QUIET);
        if names() == before && !dir.join("snapshots/building").exists() {
            return;
        }
    }
}

/// Kills a member's node and deletes its ledger.
fn wipe(member: &mut Member) -> CliResult {
    member.kill(Component::Node);
    for path in LOST.map(|name| member.dir.join(name)).iter().filter(|path| path.exists()) {
        std::fs::remove_dir_all(path).map_err(|error| CliError::file(path, error))?;
    }
    Ok(())
}

/// Starts a wiped member. Returns the time until it has reached `height`, and whether it started
/// from a snapshot.
fn join(member: &mut Member, height: u64) -> CliResult<(Duration, bool)> {
    let client = Client::new(member.api())?;
    let start = Instant::now();
    member.start(Component::Node)?;
    member.wait_ready()?;
    while !client.cluster().is_ok_and(|status| status.heights.certified >= height) {
        if start.elapsed() > JOIN_TIMEOUT {
            return Err(CliError::new("join", "the member did not catch up within an hour"));
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    let took = start.elapsed();
    // Wiping another member before this one has recovered would leave no quorum.
    let is_intact = |status: ClusterStatus| {
        status.recovery.is_none() && status.voting_rights(status.member) == (true, true)
    };
    while !client.cluster().is_ok_and(is_intact) && start.elapsed() < JOIN_TIMEOUT {
        std::thread::sleep(Duration::from_millis(100));
    }
    // A member that has started from a snapshot keeps the old blocks outside its log.
    Ok((took, !member.dir.join(format!("log/{:020}.seg", 0)).exists()))
}

/// Runs `kanjo bench join`.
pub fn run(ctx: &Context, args: &JoinArgs) -> CliResult {
    if !args.payments.is_sorted_by(|a, b| a < b) || args.accounts < 2 {
        return Err(CliError::usage("--payments must ascend, and --accounts must be at least 2"));
    }
    let temporary = scratch_dir()?;
    let key = accounts::operator()?;
    let window = Duration::from_secs(args.window);
    let mut ledger = accounts::plan(&key)?;
    (ledger.replay_window, ledger.idempotency_window) = (window, Duration::from_secs(1));
    let binaries = Binaries::find(None, None)?;
    let plan = ClusterPlan::local(ledger, 3, 0, &binaries.kanjo)?;
    let (mut cluster, genesis) = Cluster::create(&plan, &temporary.path().join("c"), &binaries)?;
    for member in &mut cluster.members {
        member.node_args.push(format!("--snapshot-interval={}", args.snapshot_interval));
    }
    cluster.start()?;
    let too_small = || CliError::new("bench", "the cluster lacks a member or its operator");
    let operator = Operator {
        client: Client::new(cluster.members.first().ok_or_else(too_small)?.api())?,
        chain: genesis.chain_id(),
        id: genesis.user_id("operator").ok_or_else(too_small)?,
        key,
        valid_for: window * 9 / 10,
        accounts: args.accounts,
    };
    operator.open_accounts()?;
    let mut paid = 0;
    let mut results = Vec::new();
    for &payments in &args.payments {
        // The first member takes the payments, and a failover is not what is measured.
        let joiner = if operator.client.cluster()?.leader == Some(2) { 1 } else { 2 };
        wipe(cluster.members.get_mut(joiner).ok_or_else(too_small)?)?;
        let bar = bar(ctx, "Payments", payments - paid);
        operator.pay(paid..payments - 1, |count| bar.inc(count))?;
        bar.finish_and_clear();
        // Only a block advances the ledger's time.
        std::thread::sleep(window + Duration::from_secs(2));
        operator.pay(payments - 1..payments, |_| {})?;
        paid = payments;
        cluster.members.iter().for_each(|member| wait_for_compaction(&member.dir));
        let height = operator.client.cluster()?.heights.certified;
        let (took, from_snapshot) =
            join(cluster.members.get_mut(joiner).ok_or_else(too_small)?, height)?;
        results.push(JoinResult { payments, seconds: took.as_secs_f64(), from_snapshot });
    }
    cluster.stop(|waited| waited >= JOIN_TIMEOUT).into_iter().next().map_or(Ok(()), Err)?;
    show(ctx, args.accounts, &results)
}

fn show(ctx: &Context, accounts: u64, joins: &[JoinResult]) -> CliResult {
    #[allow(clippy::float_arithmetic, reason = "a statistic, not money")]
    let ratio = joins.first().zip(joins.last()).map(|(first, last)| last.seconds / first.seconds);
    let table = Table::new(joins)
        .count("after payments", |it| it.payments)
        .number("seconds", |it| format!("{:.2}", it.seconds))
        .text(
            "",
            |it| if it.from_snapshot { "from a snapshot" } else { "by executing all blocks" },
        );
    let title = format!("Time for a wiped member to join, with {} accounts", grouped(accounts));
    let summary = Section::new(title)
        .table(table)
        .fact("last / first", format!("{:.2}", ratio.unwrap_or(1.0)));
    finish(ctx, &json!({ "accounts": accounts, "joins": joins, "ratio": ratio }), &summary)
}
