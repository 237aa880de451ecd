//! `kanjo bench zones`: payments in a business zone, from submission to `delivered`, compared with
//! plain payments in the financial zone of the same run.

use super::apps::{batches, pairs, send_batches};
use super::{count, finish, scratch_dir};
use crate::report::Section;
use crate::zone_network::{Customer, DEPOSIT_TOKEN, ZoneNetwork, ZonePlan};
use clap::Args;
use kanjo_api::zones::OrderStatus;
use kanjo_cli_devnet::launch::Binaries;
use kanjo_cli_devnet::load::{self, LoadOptions, Pace, PreparedRequest, on_all_cores};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::output::format::{per_second, us_to_ms};
use kanjo_cli_kit::output::text::grouped;
use kanjo_client::Client;
use kanjo_client::zones::OrderWatch;
use kanjo_types::zone::order::Payee;
use kanjo_types::{Amount, ClientId, Operation, OrderId, SignedTransaction};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;
use serde::Serialize;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

/// Each customer's balance in both zones, which no run can spend.
const BALANCE: Amount = Amount(1 << 40);
/// Orders per request at full speed.
const BATCH_SIZE: usize = 500;
/// At full speed, new orders wait while this many are in flight.
const IN_FLIGHT_MAX: u32 = 8_192;
/// Clients that each wait for one order at a time.
const WAITING_CLIENTS: usize = 128;
/// Timeout for the relayer to make progress.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The setting that lifts the limit on one client's requests per second.
const UNLIMITED_RATE: &str = "client-rate=100000000";

/// Options of `kanjo bench zones`.
#[derive(Debug, Args)]
pub struct ZonesArgs {
    /// Number of customers, each with a binding.
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = count(2, 500_000))]
    accounts: usize,
    /// Plain payments, at full speed.
    #[arg(long, value_name = "N", default_value_t = 200_000, value_parser = count(1, 1_000_000))]
    payments: usize,
    /// Orders at full speed.
    #[arg(long, value_name = "N", default_value_t = 50_000, value_parser = count(1, 200_000))]
    orders: usize,
    /// Orders per second while latency is measured, one per request.
    #[arg(long, value_name = "N", default_value_t = 500, value_parser = count(1, 10_000))]
    rate: usize,
    /// Duration of that measurement, in seconds.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = count(1, 60))]
    seconds: usize,
    /// Nodes of each zone. More than one form a cluster.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = count(1, 16))]
    nodes: usize,
}

#[derive(Serialize)]
struct Results {
    accounts: usize,
    nodes: usize,
    payments_per_second: u64,
    orders_per_second: u64,
    /// Orders at full speed, as a percentage of plain payments.
    percent_of_plain: u64,
    rate: usize,
    delivered_p50_us: u64,
    delivered_p99_us: u64,
    /// Orders of both measurements, all of which were delivered.
    delivered: usize,
}

impl Results {
    fn summary(&self) -> Section {
        let Self { nodes, rate, percent_of_plain: percent, .. } = self;
        let accounts = grouped(self.accounts as u64);
        let payments = grouped(self.payments_per_second);
        let orders = grouped(self.orders_per_second);
        let p50 = us_to_ms(self.delivered_p50_us);
        let p99 = us_to_ms(self.delivered_p99_us);
        let latency = format!("p50 {p50:.1} ms, p99 {p99:.1} ms, at {rate} orders per second");
        Section::new(format!("{accounts} accounts, two zones of {nodes} node(s), one relayer"))
            .fact("plain payments", format!("{payments} per second"))
            .fact("orders", format!("{orders} per second, delivered; {percent} % of plain"))
            .fact("to delivered", latency)
            .check(true, "every order was delivered, and the mirrors are proven to agree")
    }
}

fn failed(message: impl std::fmt::Display) -> CliError {
    CliError::new("bench", message)
}

/// The customers, and what each must hold in its zone wallet.
struct Bench {
    business: Client,
    /// The business zone's client of the financial zone.
    client: ClientId,
    customers: Vec<Customer>,
    balances: Vec<u128>,
    rng: ChaCha8Rng,
}

#[allow(clippy::indexing_slicing, reason = "pairs are indexes of customers")]
impl Bench {
    fn sign_payments(&mut self, count: usize) -> CliResult<Vec<SignedTransaction>> {
        let pairs = pairs(&mut self.rng, self.customers.len(), count);
        on_all_cores(count, |index| {
            let payer = &self.customers[pairs[index].0];
            let payee = &self.customers[pairs[index].1];
            let from = payer.wallet;
            let to = payee.wallet;
            let reference = String::new();
            payer.sign(vec![Operation::Transfer {
                token: DEPOSIT_TOKEN,
                from,
                to,
                amount: Amount(1),
                reference,
            }])
        })
    }

    fn sign_orders(&mut self, count: usize) -> CliResult<Vec<SignedTransaction>> {
        let pairs = pairs(&mut self.rng, self.customers.len(), count);
        for (payer, payee) in &pairs {
            self.balances[*payer] -= 1;
            self.balances[*payee] += 1;
        }
        on_all_cores(count, |index| {
            let payer = &self.customers[pairs[index].0];
            let payee = &self.customers[pairs[index].1];
            payer.order(Payee::User(payee.user), Amount(1), Amount::ZERO)
        })
    }
}

/// Waits until a ledger has no syncs due and at most `in_flight_max` packets in flight.
fn drain(ledger: &Client, client: ClientId, in_flight_max: u32) -> CliResult {
    let start = Instant::now();
    let mut after = None;
    while start.elapsed() < TIMEOUT {
        let backlog = ledger.backlog(client, after)?;
        if backlog.client.in_flight <= in_flight_max && backlog.syncs.is_empty() {
            return Ok(());
        }
        after = Some(backlog.height);
    }
    Err(failed("the relayer does not finish its packets"))
}

impl Bench {
    /// Returns the median and the 99th percentile of the time from an order's scheduled submission
    /// until its client knows that it is delivered, in microseconds.
    fn latency(&self, orders: &[SignedTransaction], rate: usize) -> CliResult<(u64, u64)> {
        let mut latency_us = load::histogram()?;
        let pace = Pace { rate: rate as u64, each: 1 };
        let clients = vec![latency_us.clone(); WAITING_CLIENTS];
        let parts = load::drive(clients, Some(pace), |latency_us, turn| {
            let Some(order) = orders.get(turn.position) else { return Ok(ControlFlow::Break(())) };
            let due = turn.wait();
            let id = OrderId::derive(order.body.id(), 0, 0);
            self.business.submit(order)?;
            let progress =
                OrderWatch::new(&self.business, id).wait(OrderStatus::Delivered, TIMEOUT);
            if progress.map_err(failed)?.is_paid() != Some(true) {
                return Err(failed(format!("order {id} was returned")));
            }
            latency_us
                .saturating_record(u64::try_from(due.elapsed().as_micros()).unwrap_or(u64::MAX));
            Ok(ControlFlow::Continue(()))
        })?;
        parts.into_iter().for_each(|part| latency_us += part);
        Ok((latency_us.value_at_quantile(0.5), latency_us.value_at_quantile(0.99)))
    }

    /// Returns the orders per second, until the last one is finished.
    fn throughput(&self, orders: &[SignedTransaction]) -> CliResult<u64> {
        let requests: Vec<_> = orders.chunks(BATCH_SIZE).map(PreparedRequest::of).collect();
        let clients = std::slice::from_ref(&self.business);
        let options = LoadOptions { clients, connections: 2, pace: None };
        let start = Instant::now();
        // An error here recurs below.
        let backpressure = |_| drop(drain(&self.business, self.client, IN_FLIGHT_MAX));
        let outcome = load::run(&options, requests.as_slice(), &backpressure)?;
        drain(&self.business, self.client, 0)?;
        let rate = per_second(outcome.payments, start.elapsed());
        outcome.require_success().map(|()| rate)
    }

    /// Checks that the zone wallets hold what the orders must leave, so that none was returned.
    fn check_balances(&self, financial: &Client) -> CliResult {
        for (customer, expected) in self.customers.iter().zip(&self.balances) {
            let wallet = customer.zones.zone_wallet(customer.user);
            let held = financial.wallet(wallet)?.balances.first().map(|it| it.balance.gain());
            if held != Some(*expected) {
                return Err(failed(format!(
                    "wallet {wallet} holds {held:?} instead of {expected}"
                )));
            }
        }
        Ok(())
    }
}

fn measure(args: &ZonesArgs, network: &ZoneNetwork) -> CliResult<Results> {
    let ZonesArgs { accounts, nodes, rate, .. } = *args;
    let zone = network.business.first().ok_or_else(|| failed("there is no business zone"))?;
    let financial = network.financial.client()?;
    let pair = network.pair(zone);
    let mut bench = Bench {
        business: zone.client()?,
        client: pair.financial_client(),
        customers: network.add_customers(zone, accounts, BALANCE)?,
        balances: vec![BALANCE.0; accounts],
        rng: ChaCha8Rng::seed_from_u64(0),
    };
    drain(&financial, pair.business_client(), 0)?;
    let requests = batches(&bench.sign_payments(args.payments)?);
    let plain = send_batches(std::slice::from_ref(&financial), &requests)?;
    if let Some(failure) = plain.first_failure {
        return Err(failed(format!("a payment failed: {failure}")));
    }
    let paced = bench.sign_orders(rate * args.seconds)?;
    let batch = args.orders;
    let (delivered_p50_us, delivered_p99_us) = bench.latency(&paced, rate)?;
    let orders = bench.sign_orders(batch)?;
    let orders_per_second = bench.throughput(&orders)?;
    bench.check_balances(&financial)?;
    let sources = ((&financial, &network.financial.genesis), (&bench.business, &zone.genesis));
    let report = kanjo_relay::check(sources.0, sources.1, &Default::default());
    if !report.map_err(|error| CliError::new("check", error))?.ok {
        return Err(failed("the mirrors do not agree with the zone wallets"));
    }
    let payments_per_second = per_second(plain.payments, plain.elapsed);
    Ok(Results {
        accounts,
        nodes,
        payments_per_second,
        orders_per_second,
        percent_of_plain: orders_per_second * 100 / payments_per_second.max(1),
        rate,
        delivered_p50_us,
        delivered_p99_us,
        delivered: paced.len() + batch,
    })
}

/// Runs `kanjo bench zones`.
pub fn run(ctx: &Context, args: &ZonesArgs) -> CliResult {
    let temporary = scratch_dir()?;
    // Single nodes need no sentinel.
    let sentinel = (args.nodes == 1).then(|| Binary::Kanjo.path()).transpose()?;
    let plan = ZonePlan {
        financial_nodes: args.nodes,
        business_nodes: args.nodes,
        business_zones: 1,
        relayers: 1,
        bank: false,
        sample: false,
        fee: Amount::ZERO,
        // One client stands in for many here.
        node_args: vec!["--limit".to_owned(), UNLIMITED_RATE.to_owned()],
        ..ZonePlan::new(temporary.path(), &Binaries::find(None, sentinel)?)
    };
    let results = measure(args, &ZoneNetwork::start(&plan)?)?;
    finish(ctx, &results, &results.summary())
}
