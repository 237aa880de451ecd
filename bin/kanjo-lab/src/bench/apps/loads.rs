//! The loads. Each prepares all its requests, warms up on the connections that it then keeps, and
//! is measured from one idle state of the nodes to the next.

use super::deployment::Deployment;
use super::http::{Protocol, json_post};
use super::manager::{TestManager, payment_requests};
use super::payments::RandomPayments;
use super::usage::{ProcessCost, ProcessUsage, Role, wait_until_idle};
use clap::ValueEnum;
use kanjo_api::SubmitOutcome;
use kanjo_cli_devnet::load::{self, LoadOptions, Outcome, PreparedRequest};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::format::per_second;
use kanjo_client::Client;
use kanjo_types::transaction::SignedTransaction;
use serde::Serialize;
use std::ops::ControlFlow;
use std::time::Instant;

/// The batched load: payments per request, and requests in flight.
pub const BATCH_SIZE: usize = 1_000;
pub const BATCH_CONNECTIONS: usize = 4;
/// The warm-up has this fraction of a load's payments, and at least one for each client.
pub const WARM_UP_DIVISOR: usize = 10;
/// Maximum number of the Wallets Manager's customers.
const CUSTOMERS_MAX: usize = 1_000;

/// A way to send payments.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(into = "&str")]
pub enum Load {
    /// One payment per request, over HTTP/1.1 with keep-alive.
    Http1,
    /// One payment per request, over HTTP/2.
    Http2,
    /// One payment per TLS connection.
    Reconnect,
    /// One payment at a time.
    Lone,
    /// One payment per call of the Rust client, from many threads.
    Rust,
    /// One payment per request to a Wallets Manager.
    Manager,
    /// 1,000 payments per request.
    Batch,
}

impl From<Load> for &str {
    fn from(load: Load) -> Self {
        load.name()
    }
}

/// The rate and the latency of payments.
#[derive(Clone, Copy, Default, Serialize)]
pub struct Rate {
    pub per_second: u64,
    pub p50_us: u64,
    pub p99_us: u64,
}

impl Rate {
    pub fn of(outcome: &Outcome) -> Self {
        Self {
            per_second: per_second(outcome.payments, outcome.elapsed),
            p50_us: outcome.latency_at(0.5),
            p99_us: outcome.latency_at(0.99),
        }
    }
}

/// The results of one load.
#[derive(Serialize)]
pub struct Measurement {
    pub load: Load,
    pub payments: u64,
    #[serde(flatten)]
    pub rate: Rate,
    /// The same payments in PostgreSQL, if that was measured.
    pub postgresql: Option<Rate>,
    pub processes: Vec<ProcessCost>,
    /// The leader's CPU time per payment, as a multiple of that in the batched load.
    pub leader_to_batched: Option<f64>,
}

impl Load {
    /// Returns the value of `--load`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Http1 => "http1",
            Self::Http2 => "http2",
            Self::Reconnect => "reconnect",
            Self::Lone => "lone",
            Self::Rust => "rust",
            Self::Manager => "manager",
            Self::Batch => "batch",
        }
    }

    /// Returns how many of `payments` this load sends, so that all take a similar time.
    pub fn share_of(self, payments: usize) -> usize {
        payments.div_ceil(match self {
            Self::Http1 | Self::Http2 | Self::Rust | Self::Batch => 1,
            Self::Manager => 4,
            Self::Reconnect => 10,
            Self::Lone => 100,
        })
    }

    /// Warms up, and measures `count` payments.
    pub fn run(
        self,
        ledger: &Deployment,
        payments: &mut RandomPayments,
        count: usize,
    ) -> CliResult<Measurement> {
        let clients = if self == Self::Lone { 1 } else { ledger.clients.len() };
        let warm_up = clients.max(count / WARM_UP_DIVISOR);
        let mut sign = || CliResult::Ok([payments.orders(warm_up)?, payments.orders(count)?]);
        let mut over_http = |protocol| {
            let posts = |signed: Vec<SignedTransaction>| {
                signed.iter().map(|one| json_post(one, None)).collect::<CliResult<Vec<_>>>()
            };
            let [warm_up, measured] = sign()?.map(posts);
            let mut clients = ledger.http_clients(clients, protocol)?;
            let send = |posts| clients.post_all("/v1/transactions", posts);
            self.measure(ledger, None, [warm_up?, measured?], send)
        };
        match self {
            Self::Http1 | Self::Lone => over_http(Protocol::Http1),
            Self::Http2 => over_http(Protocol::Http2),
            Self::Reconnect => over_http(Protocol::Reconnect),
            Self::Rust => {
                let shared = ledger.rust_clients()?;
                self.measure(ledger, None, sign()?, |it| one_per_call(&shared, &it, clients))
            }
            Self::Batch => {
                let (requests, clients) = (sign()?.map(|it| batches(&it)), ledger.rust_clients()?);
                self.measure(ledger, None, requests, |it| send_batches(&clients, &it))
            }
            Self::Manager => {
                let (customers, total) = (CUSTOMERS_MAX.min(count + 1), warm_up + count);
                let [warm_up, measured] =
                    [0..warm_up, warm_up..total].map(|it| payment_requests(customers, it));
                let mut manager = TestManager::start(ledger)?;
                manager.create(0..customers)?;
                manager.top_up(customers, total)?;
                let usage = manager.usage();
                self.measure(ledger, Some(&usage), [warm_up?, measured?], |it| manager.pay(it))
            }
        }
    }

    /// Sends both sets of requests, and measures the second. `service` reads the usage of a
    /// process that only this load has.
    fn measure<R>(
        self,
        ledger: &Deployment,
        service: Option<&dyn Fn() -> ProcessUsage>,
        [warm_up, measured]: [R; 2],
        mut send: impl FnMut(R) -> CliResult<Outcome>,
    ) -> CliResult<Measurement> {
        let nodes: Vec<u32> = ledger.node_ids().collect();
        let mut run = |requests| {
            let outcome = send(requests)?;
            if let Some(failure) = &outcome.first_failure {
                return Err(CliError::new("bench", format!("a payment failed: {failure}")));
            }
            wait_until_idle(&nodes);
            let mut usage = ledger.usage()?;
            usage.extend(service.map(|read| read()));
            usage.push(ProcessUsage::read("load generator", Role::Generator, std::process::id()));
            Ok((outcome, usage))
        };
        let (_, before) = run(warm_up)?;
        let (outcome, after) = run(measured)?;
        let payments = outcome.payments;
        let pairs = after.into_iter().zip(&before);
        Ok(Measurement {
            load: self,
            payments,
            rate: Rate::of(&outcome),
            postgresql: None,
            processes: pairs.map(|(after, before)| after.since(before, payments)).collect(),
            leader_to_batched: None,
        })
    }
}

/// Packs payments into large requests.
pub fn batches(signed: &[SignedTransaction]) -> Vec<PreparedRequest> {
    signed.chunks(BATCH_SIZE).map(PreparedRequest::of).collect()
}

/// Submits [`batches`] as fast as the ledger takes them.
pub fn send_batches(clients: &[Client], requests: &[PreparedRequest]) -> CliResult<Outcome> {
    let options = LoadOptions { clients, connections: BATCH_CONNECTIONS, pace: None };
    load::run(&options, requests, &|_| {})
}

/// Submits from many threads that share a few clients, which coalesce their calls.
fn one_per_call(
    clients: &[Client],
    signed: &[SignedTransaction],
    threads: usize,
) -> CliResult<Outcome> {
    let threads: Vec<&Client> = clients.iter().cycle().take(threads).collect();
    on_connections(&threads, signed, |client, one| match client.submit(one)? {
        SubmitOutcome::Recorded { result, .. } if result.is_ok() => Ok(1),
        other => Err(CliError::new("bench", format!("a payment failed: {other:?}"))),
    })
}

/// Sends each request on the next free connection. `send` returns the number of payments made.
pub fn on_connections<C: Sync, R: Sync>(
    connections: &[C],
    requests: &[R],
    send: impl Fn(&C, &R) -> CliResult<u64> + Sync,
) -> CliResult<Outcome> {
    let mut latency_us = load::histogram()?;
    let threads = connections.iter().map(|it| (it, latency_us.clone())).collect();
    let start = Instant::now();
    let parts = load::drive(threads, None, |(connection, latency_us), turn| {
        let Some(request) = requests.get(turn.position) else { return Ok(ControlFlow::Break(())) };
        let sent = Instant::now();
        let payments = send(connection, request)?;
        let us = u64::try_from(sent.elapsed().as_micros()).unwrap_or(u64::MAX);
        latency_us.saturating_record_n(us, payments);
        Ok(ControlFlow::Continue(()))
    })?;
    let elapsed = start.elapsed();
    parts.into_iter().for_each(|(_, part)| latency_us += part);
    Ok(Outcome { elapsed, payments: latency_us.len(), failed: 0, first_failure: None, latency_us })
}
