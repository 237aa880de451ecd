//! `kanjo bench rotation`: the rotation of a Wallets Manager's key, while its customers pay.

use super::apps::UNLIMITED_RATE;
use super::apps::manager::TestManager;
use super::{accounts, count, node};
use clap::Args;
use kanjo_cli_devnet::load::histogram;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::format::{per_second, seconds};
use kanjo_cli_kit::output::text::grouped;
use kanjo_cli_kit::say;
use kanjo_cli_operate::init::GenesisPlan;
use serde_json::json;
use std::time::Instant;

/// Requests in flight.
const CONCURRENCY: usize = 64;
/// Customers that are created between two updates of the progress bar.
const CREATED_AT_ONCE: usize = 10_000;
/// The customers who pay, their money, and the payments that are sent at once.
const PAYERS: usize = 100;
const BALANCE: usize = 1_000_000_000;
const PAYMENTS_AT_ONCE: usize = 8;

/// Options of `kanjo bench rotation`.
#[derive(Debug, Args)]
pub struct RotationArgs {
    /// Number of customers.
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = count(2, 100_000_000))]
    customers: usize,
    /// Also revoke their standing authority, as after a theft.
    #[arg(long)]
    compromised: bool,
}

/// Runs `kanjo bench rotation`.
pub fn run(ctx: &Context, args: &RotationArgs) -> CliResult {
    let temporary = tempfile::tempdir().map_err(|error| CliError::new("file", error))?;
    kanjo_cli_kit::interrupt::remove_on_interrupt(temporary.path().to_path_buf());
    let (plan, data) = (accounts::plan(&accounts::operator()?)?, temporary.path().join("ledger"));
    let genesis = GenesisPlan::create(&plan, &data)?;
    let node = node::start(&data, &["--limit", UNLIMITED_RATE])?;
    let (url, customers, payers) = (node.api()?, args.customers, args.customers.min(PAYERS));
    let manager = TestManager::start(&genesis, url, CONCURRENCY)?;
    let bar = super::bar(ctx, "Customers", customers as u64);
    for first in (0..customers).step_by(CREATED_AT_ONCE) {
        manager.create(first..customers.min(first + CREATED_AT_ONCE))?;
        bar.inc(CREATED_AT_ONCE as u64);
    }
    bar.finish_and_clear();
    manager.top_up(payers, BALANCE)?;
    let flag = if args.compromised { " --compromised" } else { "" };
    let line = format!("wallets-manager rotate-key --new-key successor --node {url}{flag}");
    let (runner, start, mut latency_us) = (manager.runner(), Instant::now(), histogram()?);
    let (report, elapsed) = std::thread::scope(|scope| {
        let rotation = scope.spawn(move || runner(&line).map(|report| (report, start.elapsed())));
        while !rotation.is_finished() {
            latency_us += manager.pay(payers, PAYMENTS_AT_ONCE)?.latency_us;
        }
        rotation.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;
    if report.get("customers") != Some(&json!(customers)) {
        return Err(CliError::new("bench", format!("not all customers were rotated: {report}")));
    }
    let (rate, payments) = (per_second(customers as u64, elapsed), latency_us.len());
    let (seconds, p99_us) = (seconds(elapsed), latency_us.value_at_quantile(0.99));
    let json = json!({
        "customers": customers, "compromised": args.compromised, "seconds": seconds,
        "per_second": rate, "payments": payments, "payment_p99_us": p99_us,
    });
    ctx.output(&json, || {
        let (customers, rate) = (grouped(customers as u64), grouped(rate));
        say!("\n  Rotated {customers} customers in {seconds:.1} s, {rate} per second");
        say!("  ✓ {} payments succeeded meanwhile; p99 {} ms", grouped(payments), p99_us / 1_000);
    })
}
