//! `kanjo bench apps`: payments as applications send them, one per request, between random
//! accounts, compared with the batched rate of the same run.

mod http;
pub mod manager;
pub mod payments;

use super::members::TestCluster;
use super::{accounts, count, node};
use bytes::Bytes;
use clap::Args;
use http::Endpoint;
use kanjo_api::SubmitOutcome;
use kanjo_cli_devnet::load::{self, LoadOptions, Outcome, PreparedRequest};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::output::format::per_second;
use kanjo_cli_kit::output::text::{Align, Table, grouped};
use kanjo_cli_kit::process::{Process, gateway_command};
use kanjo_cli_kit::say;
use kanjo_cli_operate::init::GenesisPlan;
use kanjo_client::{Client, Limits};
use kanjo_types::Genesis;
use kanjo_types::transaction::SignedTransaction;
use payments::RandomPayments;
pub use payments::pairs;
use serde::Serialize;
use serde_json::json;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::process::Command;
use std::time::Instant;

/// The batched load: payments per request, and requests in flight.
const BATCH_SIZE: usize = 1_000;
const BATCH_CONNECTIONS: usize = 4;
/// The Wallets Manager also signs, so it gets this fraction of the payments.
const MANAGER_DIVISOR: usize = 4;

/// Options of `kanjo bench apps`.
#[derive(Debug, Args)]
pub struct AppsArgs {
    /// Number of accounts.
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = count(2, 10_000_000))]
    accounts: usize,
    /// Payments in each load.
    #[arg(long, value_name = "N", default_value_t = 200_000, value_parser = count(1, 10_000_000))]
    payments: usize,
    /// Requests in flight, each with one payment.
    #[arg(long, value_name = "N", default_value_t = 256, value_parser = count(1, 1_000))]
    connections: usize,
    /// Benchmark a cluster with this many executors, through a gateway.
    #[arg(long, value_name = "N", value_parser = count(1, 64))]
    nodes: Option<usize>,
}

/// The results of one load.
#[derive(Serialize)]
struct Measurement {
    load: &'static str,
    payments: u64,
    per_second: u64,
    p50_us: u64,
    p99_us: u64,
}

impl Measurement {
    fn of(load: &'static str, outcome: Outcome) -> CliResult<Self> {
        if let Some(failure) = &outcome.first_failure {
            return Err(CliError::new("bench", format!("a payment failed: {failure}")));
        }
        let (p50_us, p99_us) = (outcome.latency_at(0.5), outcome.latency_at(0.99));
        let Outcome { payments, elapsed, .. } = outcome;
        Ok(Self { load, payments, per_second: per_second(payments, elapsed), p50_us, p99_us })
    }
}

/// Runs `kanjo bench apps`.
pub fn run(ctx: &Context, args: &AppsArgs) -> CliResult {
    let temporary = tempfile::tempdir().map_err(|error| CliError::new("file", error))?;
    kanjo_cli_kit::interrupt::remove_on_interrupt(temporary.path().to_path_buf());
    let (plan, data) = (accounts::plan(&accounts::operator()?)?, temporary.path().join("ledger"));
    let measurements = match args.nodes {
        None => {
            let genesis = GenesisPlan::create(&plan, &data)?;
            // One client stands in for many here.
            let node = node::start(&data, &["--limit", UNLIMITED_RATE])?;
            measure(ctx, args, &genesis, node.api()?)?
        }
        Some(nodes) => {
            let (cluster, genesis) =
                TestCluster::start(plan, &data, nodes, 0, None, Limits::default())?;
            let apis = [cluster.addresses_from(0)];
            let listen = SocketAddr::from(([127, 0, 0, 1], 0));
            let mut command = gateway_command(Command::new(Binary::Kanjo.path()?), &apis, listen);
            command.args(["--limit", UNLIMITED_RATE]);
            let mut gateway =
                Process::spawn("the gateway", command, Some(&data.join("gateway.log")))?;
            gateway.wait_ready(node::TIMEOUT)?;
            measure(ctx, args, &genesis, gateway.api()?)?
        }
    };
    report(ctx, args, &measurements)
}

/// The setting that lifts the limit on one client's requests per second.
pub const UNLIMITED_RATE: &str = "client-rate=100000000";

fn measure(
    ctx: &Context,
    args: &AppsArgs,
    genesis: &Genesis,
    url: &str,
) -> CliResult<Vec<Measurement>> {
    let client = Client::new(url)?;
    let mut payments = RandomPayments::create(genesis, &client, args.accounts)?;
    let (path, concurrency) = ("/v1/transactions", args.connections);
    let http1 = Endpoint { url, path, key: None, is_http2: false, concurrency };
    let http2 = Endpoint { is_http2: true, ..http1 };
    type Load<'a> = &'a dyn Fn(&[SignedTransaction]) -> CliResult<Outcome>;
    let loads: [(&str, Load<'_>); 4] = [
        ("1,000 per request", &|signed| batched(&client, signed)),
        ("one per request, HTTP/1.1", &|signed| http1.post_all(to_json(signed)?)),
        ("one per request, HTTP/2", &|signed| http2.post_all(to_json(signed)?)),
        ("one per call, Rust client", &|signed| one_per_call(&client, signed, concurrency)),
    ];
    let bar = super::bar(ctx, "Payments", (loads.len() * args.payments) as u64);
    let mut measurements = Vec::new();
    for (name, send) in loads {
        measurements.push(Measurement::of(name, send(&payments.sign(args.payments)?)?)?);
        bar.inc(args.payments as u64);
    }
    let count = args.payments.div_ceil(MANAGER_DIVISOR);
    let outcome = manager::run(genesis, url, count, concurrency)?;
    measurements.push(Measurement::of("one per request, Wallets Manager", outcome)?);
    bar.finish_and_clear();
    payments.check(&client)?;
    Ok(measurements)
}

fn to_json(bodies: &[impl Serialize]) -> CliResult<Vec<Bytes>> {
    let encode = |one| serde_json::to_vec(one).map_err(|error| CliError::new("bench", error));
    bodies.iter().map(|one| encode(one).map(Bytes::from)).collect()
}

/// Submits payments in large requests, as fast as the node takes them.
pub fn batched(client: &Client, signed: &[SignedTransaction]) -> CliResult<Outcome> {
    let requests: Vec<_> = signed.chunks(BATCH_SIZE).map(PreparedRequest::of).collect();
    let clients = std::slice::from_ref(client);
    let options = LoadOptions { clients, connections: BATCH_CONNECTIONS, pace: None };
    load::run(&options, requests.as_slice(), &|_| {})
}

/// Submits from many threads through one client, which coalesces their calls.
fn one_per_call(
    client: &Client,
    signed: &[SignedTransaction],
    threads: usize,
) -> CliResult<Outcome> {
    let (mut latency_us, start) = (load::histogram()?, Instant::now());
    let parts = load::drive(vec![latency_us.clone(); threads], None, |latency_us, turn| {
        let Some(one) = signed.get(turn.position) else { return Ok(ControlFlow::Break(())) };
        let sent = Instant::now();
        match client.submit(one)? {
            SubmitOutcome::Recorded { result, .. } if result.is_ok() => {}
            other => return Err(CliError::new("bench", format!("a payment failed: {other:?}"))),
        }
        latency_us.saturating_record(u64::try_from(sent.elapsed().as_micros()).unwrap_or(u64::MAX));
        Ok(ControlFlow::Continue(()))
    })?;
    let (elapsed, payments) = (start.elapsed(), signed.len() as u64);
    parts.into_iter().for_each(|part| latency_us += part);
    Ok(Outcome { elapsed, payments, failed: 0, first_failure: None, latency_us })
}

fn report(ctx: &Context, args: &AppsArgs, measurements: &[Measurement]) -> CliResult {
    let batched = measurements.first().map_or(1, |first| first.per_second.max(1));
    let AppsArgs { accounts, connections, nodes, .. } = *args;
    let json = json!({
        "accounts": accounts, "connections": connections, "nodes": nodes, "loads": measurements,
    });
    ctx.output(&json, || {
        let right = ["per second", "of batched", "p50", "p99"].map(|title| (title, Align::Right));
        let mut table = Table::new(&[&[("load", Align::Left)], &right[..]].concat()).indented(2);
        let ms = |us: u64| format!("{}.{} ms", us / 1_000, us % 1_000 / 100);
        for Measurement { load, per_second, p50_us, p99_us, .. } in measurements {
            let share = format!("{} %", per_second * 100 / batched);
            table.row([(*load).to_owned(), grouped(*per_second), share, ms(*p50_us), ms(*p99_us)]);
        }
        let target = nodes.map_or("one node".to_owned(), |n| format!("{n} nodes behind a gateway"));
        say!(
            "\n  {} accounts, {connections} requests in flight, {target}\n",
            grouped(accounts as u64)
        );
        table.print();
        say!("\n  ✓ every payment succeeded, and the balances are right");
    })
}
