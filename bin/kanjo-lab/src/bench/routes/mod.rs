//! `kanjo bench routes`: the latency of each route of a Wallets Manager, on a small ledger and on
//! the same one after it has grown.

use super::apps::deployment::{Deployment, Topology};
use super::apps::http::failed;
use super::apps::manager::{TestManager, create_token};
use super::{count, finish};
use crate::report::{Section, Table};
use clap::Args;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::format::us_to_ms;
use kanjo_cli_kit::output::text::grouped;
use kanjo_client::{ApiKey, ClientAuth};
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::{Duration, Instant};

/// Clients that fill the ledger, each with one request in flight.
const CLIENTS: usize = 256;
/// The customers and the merchant's payments of the small ledger.
const SMALL: usize = 100;
/// Payments that are prepared at once.
const AT_ONCE: usize = 20_000;
const TIMEOUT: Duration = Duration::from_secs(120);

/// What the merchant has once, before all its payments. A search for it must not scan those.
const RARE: &str = include_str!("rare.txt");
/// One round of requests.
const ROUND: &str = include_str!("round.txt");

/// Options of `kanjo bench routes`.
#[derive(Debug, Args)]
pub struct RoutesArgs {
    /// Number of customers of the large ledger.
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = count(100, 100_000_000))]
    customers: usize,
    /// Number of payments to its merchant.
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = count(100, 100_000_000))]
    payments: usize,
    /// Number of times that each request is made on each ledger.
    #[arg(long, value_name = "N", default_value_t = 15, value_parser = count(1, 10_000))]
    rounds: usize,
}

/// The median latencies of a request.
#[derive(Serialize)]
struct Row {
    request: &'static str,
    small_us: u64,
    large_us: u64,
}

/// A client that runs scripts, one request at a time.
struct Script {
    agent: ureq::Agent,
    url: String,
    key: ApiKey,
    /// What `$NAME` stands for.
    values: BTreeMap<String, String>,
    round: usize,
}

impl Script {
    fn expand(&self, text: &str) -> String {
        // A name comes before those that it starts with.
        let values = self.values.iter().rev();
        values.fold(text.to_owned(), |text, (name, value)| text.replace(&format!("${name}"), value))
    }

    /// Makes the request of a line `[NAME =] METHOD PATH [(NOTE)] [BODY]`. Returns the line without
    /// name and body, and the latency. The response's id becomes `$NAME`.
    fn step(&mut self, line: &'static str) -> CliResult<(&'static str, u64)> {
        let (name, line) = line.split_once(" = ").unwrap_or(("id", line));
        let (request, body) = line.split_at(line.find(" {").unwrap_or(line.len()));
        let path = self.expand(request.split(' ').nth(1).unwrap_or_default());
        let (url, body) = (format!("{}{path}", self.url), self.expand(body));
        // Equal requests are repeats.
        let key = BuildHasherDefault::<DefaultHasher>::new().hash_one((self.round, &path, &body));
        let start = Instant::now();
        let response = if request.starts_with("GET") {
            self.agent.get(url).header("authorization", self.key.header()).call()
        } else {
            let post = self.agent.post(url).header("authorization", self.key.header());
            post.header("idempotency-key", key).content_type("application/json").send(body)
        };
        let mut response = response.map_err(failed)?;
        let text = response.body_mut().read_to_string().map_err(failed)?;
        let us = u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX);
        if response.status() != if request.ends_with("(declined)") { 422 } else { 200 } {
            return Err(failed(format_args!("{request}: {text}")));
        }
        let answer: Value = serde_json::from_str(&text).unwrap_or_default();
        for (name, member) in [(name, "id"), ("transaction", "transaction_id"), ("block", "height")]
        {
            let value = answer.get(member).map(|it| it.to_string().replace('"', ""));
            self.values.extend(value.map(|value| (name.to_owned(), value)));
        }
        Ok((request, us))
    }

    /// Runs a script with a new `$n`, and with one of `customers` as `$customer`.
    fn run(
        &mut self,
        script: &'static str,
        customers: usize,
    ) -> CliResult<Vec<(&'static str, u64)>> {
        self.round += 1;
        let customer = 1 + self.round * 7_919 % (customers - 1);
        let payment = json!({ "payment": {
            "from": format!("customer-{customer}"), "to": "customer-1", "token": "USD", "amount": "1",
        } });
        let values = [
            ("n", self.round.to_string()),
            ("customer", format!("customer-{customer}")),
            ("merchant", "customer-0".to_owned()),
            ("tomorrow", (kanjo_auth::now_ms() + 86_400_000).to_string()),
            ("items", json!(vec![payment; 100]).to_string()),
        ];
        self.values.extend(values.map(|(name, value)| (name.to_owned(), value)));
        script.lines().map(|line| self.step(line)).collect()
    }

    /// Returns the median latency of each request of a round.
    fn medians(&mut self, rounds: usize, customers: usize) -> CliResult<Vec<(&'static str, u64)>> {
        let rounds = (0..rounds).map(|_| self.run(ROUND, customers));
        let rounds = rounds.collect::<CliResult<Vec<_>>>()?;
        let median = |step: usize| {
            let mut all = Vec::from_iter(rounds.iter().filter_map(|it| it.get(step).copied()));
            all.sort_unstable();
            all.get(all.len() / 2).copied()
        };
        Ok((0..).map_while(median).collect())
    }
}

/// Gives the ledger `customers`, and the merchant `payments` more.
fn grow(ctx: &Context, manager: &mut TestManager, customers: usize, payments: usize) -> CliResult {
    let bar = super::bar(ctx, "Customers and payments", (customers + payments) as u64);
    for count in (0..customers).step_by(AT_ONCE).map(|it| customers.min(it + AT_ONCE)) {
        manager.open_accounts(count)?;
        bar.set_position(count as u64);
    }
    for first in (0..payments).step_by(AT_ONCE) {
        let sales = manager.sales(customers, AT_ONCE.min(payments - first))?;
        bar.inc(manager.pay(sales)?.payments);
    }
    bar.finish_and_clear();
    Ok(())
}

/// Runs `kanjo bench routes`.
pub fn run(ctx: &Context, args: &RoutesArgs) -> CliResult {
    let ledger = Deployment::start(Topology { nodes: 1, gateways: 0, clients: CLIENTS }, None)?;
    let mut manager = TestManager::start(&ledger)?;
    create_token(&ledger, "EUR")?;
    let tls = ClientAuth { ca: Some(ledger.ca()), ..ClientAuth::default() }.tls()?;
    let mut script = Script {
        agent: kanjo_client::http_agent(tls, TIMEOUT),
        url: manager.url()?.to_owned(),
        key: ApiKey::read(&ledger.dir().join("manager/api.key"))?,
        values: BTreeMap::new(),
        round: 0,
    };
    manager.open_accounts(SMALL)?;
    script.run(RARE, SMALL)?;
    grow(ctx, &mut manager, SMALL, SMALL)?;
    let small = script.medians(args.rounds, SMALL)?;
    grow(ctx, &mut manager, args.customers, args.payments - SMALL)?;
    let large = script.medians(args.rounds, args.customers)?;
    let row = |((request, small_us), (_, large_us))| Row { request, small_us, large_us };
    let mut rows = Vec::from_iter(small.into_iter().zip(large).map(row));
    rows.sort_by_key(|it| std::cmp::Reverse(it.large_us));
    let json = json!({ "customers": args.customers, "payments": args.payments, "requests": rows });
    let [customers, payments] = [args.customers, args.payments].map(|it| grouped(it as u64));
    let title = format!("Median latency with {customers} customers and {payments} payments");
    let table = Table::new(&rows)
        .text("Request", |it| it.request)
        .number("Small ledger, ms", |it| format!("{:.2}", us_to_ms(it.small_us)))
        .number("Large ledger, ms", |it| format!("{:.2}", us_to_ms(it.large_us)));
    finish(ctx, &json, &Section::new(title).table(table))
}
