//! `kanjo bench apps`: payments as applications send them, one per request from many clients,
//! compared with batches and with PostgreSQL in the same run.

pub mod deployment;
pub mod http;
mod loads;
pub mod manager;
pub mod payments;
pub mod postgresql;
mod receiver;
mod report;
pub mod usage;

use super::{count, finish};
use clap::{Args, ValueEnum as _};
use deployment::{Deployment, Topology};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::CliResult;
use loads::{Load, Parties};
pub use loads::{batches, send_batches};
use payments::RandomPayments;
pub use payments::pairs;
use postgresql::Baseline;
use report::Report;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// Options of `kanjo bench apps`.
#[derive(Debug, Args)]
pub struct AppsArgs {
    /// Number of accounts.
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = count(2, 10_000_000))]
    accounts: usize,
    /// Also measure a Wallets Manager with this many customers, such as a million. Creating them
    /// takes some minutes.
    #[arg(long, value_name = "N", value_parser = count(2, 10_000_000),
        required_if_eq("loads", "customers"))]
    customers: Option<usize>,
    /// Payments in each load. The slow loads get a fraction of them.
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = count(1, 10_000_000))]
    payments: usize,
    /// Clients, each with its own address and credential, and one request in flight.
    #[arg(long, value_name = "N", default_value_t = 256, value_parser = count(1, 1_000))]
    clients: usize,
    /// One standalone node, or a cluster with this many executors.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = count(1, 64))]
    nodes: usize,
    /// Gateways over which the clients are spread; with 0, they are spread over all nodes
    /// (default: 0 for one node, 1 for a cluster).
    #[arg(long, value_name = "N", value_parser = count(0, 16))]
    gateways: Option<usize>,
    /// Run only this load. Can be repeated.
    #[arg(long = "load", value_name = "NAME")]
    loads: Vec<Load>,
    /// Cores of each machine in the projection.
    #[arg(long, value_name = "N", default_value_t = 8,
        value_parser = clap::value_parser!(u32).range(1..=1_024))]
    cores: u32,
    /// Measure the servers of another build: the directory of its kanjo, kanjo-sentinel and
    /// kanjo-services (default: that of this program).
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
}

/// Runs `kanjo bench apps`.
pub fn run(ctx: &Context, args: &AppsArgs) -> CliResult {
    let AppsArgs { accounts, clients, nodes, cores, .. } = *args;
    let gateways = args.gateways.unwrap_or(usize::from(nodes > 1));
    let ledger =
        Deployment::start(Topology { nodes, gateways, clients }, args.binaries.as_deref())?;
    let payments = RandomPayments::create(&ledger.genesis, ledger.leader()?, accounts)?;
    let mut parties = Parties { payments, manager: None, customers: args.customers.unwrap_or(0) };
    // One server is no counterpart of a cluster.
    let mut baseline = if nodes == 1 { Baseline::start(accounts)? } else { None };
    let mut chosen = Load::value_variants().to_vec();
    chosen.retain(|load| args.loads.is_empty() || args.loads.contains(load));
    chosen.retain(|load| *load != Load::Customers || args.customers.is_some());
    let total: usize = chosen.iter().map(|load| load.share_of(args.payments)).sum();
    let bar = super::bar(ctx, "Payments", total as u64);
    let mut loads = Vec::new();
    for load in chosen {
        let count = load.share_of(args.payments);
        bar.set_message(load.name());
        let mut measurement = load.run(&ledger, &mut parties, count)?;
        if let Some(baseline) = &mut baseline {
            measurement.postgresql = baseline.run(load, clients, count)?;
        }
        loads.push(measurement);
        bar.inc(count as u64);
    }
    bar.finish_and_clear();
    parties.payments.check(ledger.leader()?)?;
    baseline.iter().try_for_each(Baseline::check)?;
    let postgresql = baseline.as_ref().map(Baseline::name);
    let addresses = ledger.clients.iter().map(|it| it.address).collect::<BTreeSet<_>>().len();
    let projection = report::compare(&mut loads, cores);
    let report =
        Report { accounts, clients, addresses, nodes, gateways, postgresql, loads, projection };
    finish(ctx, &report, &report.summary())
}
