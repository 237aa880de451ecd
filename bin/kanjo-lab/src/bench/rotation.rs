//! `kanjo bench rotation`: the rotation of a Wallets Manager's key, while its customers pay.

use super::apps::deployment::{Deployment, Topology};
use super::apps::manager::{self, TestManager};
use super::{count, finish};
use crate::report::Section;
use clap::Args;
use kanjo_cli_devnet::load::histogram;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::format::{per_second, seconds};
use kanjo_cli_kit::output::text::grouped;
use serde_json::json;
use std::time::Instant;

/// Clients, each with one request in flight.
const CLIENTS: usize = 64;
/// Customers that are created between two updates of the progress bar.
const CREATED_AT_ONCE: usize = 10_000;
/// The customers who pay, their money, and the payments that are sent at once.
const PAYERS: usize = 100;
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
    let ledger = Deployment::start(Topology { nodes: 1, gateways: 0, clients: CLIENTS }, None)?;
    let customers = args.customers;
    let payers = args.customers.min(PAYERS);
    let mut manager = TestManager::start(&ledger)?;
    let bar = super::bar(ctx, "Customers", customers as u64);
    for first in (0..customers).step_by(CREATED_AT_ONCE) {
        manager.create(first..customers.min(first + CREATED_AT_ONCE))?;
        bar.inc(CREATED_AT_ONCE as u64);
    }
    bar.finish_and_clear();
    manager.top_up(0..payers)?;
    let flag = if args.compromised { " --compromised" } else { "" };
    let rotate = manager::command(&ledger, &format!("rotate-key --new-key successor{flag}"));
    let start = Instant::now();
    let mut latency_us = histogram()?;
    let (report, elapsed) = std::thread::scope(|scope| {
        let rotation = scope.spawn(move || manager::output(rotate).map(|it| (it, start.elapsed())));
        while !rotation.is_finished() {
            let payments = manager.orders(payers, PAYMENTS_AT_ONCE)?;
            latency_us += manager.pay(payments)?.latency_us;
        }
        rotation.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;
    if report.get("customers") != Some(&json!(customers)) {
        return Err(CliError::new("bench", format!("not all customers were rotated: {report}")));
    }
    let rate = per_second(customers as u64, elapsed);
    let payments = latency_us.len();
    let seconds = seconds(elapsed);
    let p99_us = latency_us.value_at_quantile(0.99);
    let json = json!({
        "customers": customers, "compromised": args.compromised, "seconds": seconds,
        "per_second": rate, "payments": payments, "payment_p99_us": p99_us,
    });
    let customers = grouped(customers as u64);
    let rate = grouped(rate);
    let payments = grouped(payments);
    let title = format!("Rotated {customers} customers in {seconds:.1} s, {rate} per second");
    let claim = format!("{payments} payments succeeded meanwhile; p99 {} ms", p99_us / 1_000);
    finish(ctx, &json, &Section::new(title).check(true, claim))
}
