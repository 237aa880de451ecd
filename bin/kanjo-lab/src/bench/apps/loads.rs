//! The loads. Each prepares all its requests, warms up on the connections that it then keeps, and
//! is measured from one idle state of the nodes to the next.

use super::deployment::Deployment;
use super::http::{Protocol, json_post};
use super::manager::{self, TestManager};
use super::payments::RandomPayments;
use super::receiver::Receiver;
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
/// Maximum number of the Wallets Manager's customers, except in [`Load::Customers`].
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
    /// The same with a webhook, until its last event is delivered.
    Webhook,
    /// 1,000 payments per request.
    Batch,
    /// One payment per request to a Wallets Manager, among --customers.
    Customers,
}

impl From<Load> for &str {
    fn from(load: Load) -> Self {
        load.name()
    }
}

/// The payers and payees, which the loads of one run share.
pub struct Parties {
    pub payments: RandomPayments,
    /// Started by the first load that needs it.
    pub manager: Option<TestManager>,
    /// The number of customers in [`Load::Customers`].
    pub customers: usize,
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
            Self::Webhook => "webhook",
            Self::Batch => "batch",
            Self::Customers => "customers",
        }
    }

    /// Returns how many of `payments` this load sends, so that all take a similar time.
    pub fn share_of(self, payments: usize) -> usize {
        payments.div_ceil(match self {
            Self::Reconnect => 10,
            Self::Lone => 100,
            _ => 1,
        })
    }

    /// Warms up, and measures `count` payments.
    pub fn run(
        self,
        ledger: &Deployment,
        Parties { payments, manager, customers }: &mut Parties,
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
            Self::Manager | Self::Webhook | Self::Customers => {
                let manager = match manager {
                    Some(manager) => manager,
                    None => manager.insert(TestManager::start(ledger)?),
                };
                let few = CUSTOMERS_MAX.min(count + 1);
                let customers = if self == Self::Customers { *customers } else { few };
                self.through_manager(ledger, manager, customers, [warm_up, count])
            }
        }
    }

    fn through_manager(
        self,
        ledger: &Deployment,
        manager: &mut TestManager,
        customers: usize,
        counts: [usize; 2],
    ) -> CliResult<Measurement> {
        manager.open_accounts(customers)?;
        let [warm_up, measured] = counts.map(|count| manager.orders(customers, count));
        let receiver = (self == Self::Webhook).then(Receiver::start).transpose()?;
        let webhook = |options: &str| {
            manager::output(manager::command(ledger, &format!("webhook bench {options}"))).map(drop)
        };
        receiver.iter().try_for_each(|it| webhook(&format!("--url {}", it.url)))?;
        let usage = manager.usage();
        let measurement = self.measure(ledger, Some(&usage), [warm_up?, measured?], |posts| {
            let mut outcome = manager.pay(posts)?;
            if let Some(receiver) = &receiver {
                outcome.elapsed += receiver.wait_for(outcome.payments)?;
            }
            Ok(outcome)
        })?;
        receiver.iter().try_for_each(|_| webhook("--remove")).map(|()| measurement)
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
