//! `kanjo demo`: starts an embedded ledger, submits 100,000 signed payments through its HTTP API,
//! and verifies the results without trusting the node.

mod checks;
mod money;
pub mod netting;
pub(crate) mod sample;
pub mod scenario;
pub mod screen;

use crate::load::{self, LoadOptions, Outcome};
use checks::IntegrityChecks;
use clap::Args;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::interrupt::remove_on_interrupt;
use kanjo_cli_kit::output::{format, print_json, text};
use kanjo_cli_kit::say;
use kanjo_cli_operate::init::GenesisPlan;
use kanjo_client::Client;
use kanjo_node::{Config, RunningNode};
use kanjo_types::{Access, Genesis};
use money::PolicyChecks;
use scenario::Scenario;
use screen::Screen;
use serde_json::json;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Instant;

/// Options of `kanjo demo`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo demo\n  kanjo demo --payments 20000 --json\n\n\
    Starts a ledger in a temporary directory and submits payments through its HTTP API. Then\n\
    demonstrates a freeze, a reversal and an atomic swap, and verifies proofs against the genesis\n\
    file. Exits with 0 if all checks pass.")]
pub struct DemoArgs {
    /// Number of payments, each signed individually.
    #[arg(long, default_value_t = 100_000, value_parser = payments())]
    payments: u64,
    /// Number of users, each with their own key and wallet.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u16).range(2..=2_000))]
    users: u16,
}

fn payments() -> clap::builder::RangedU64ValueParser<u64> {
    clap::value_parser!(u64).range(1..=5_000_000)
}

/// Number of concurrent connections of the load generator.
const CONNECTIONS: usize = 4;

/// Runs `kanjo demo`.
pub fn run(ctx: &Context, args: &DemoArgs) -> CliResult {
    let screen = Screen::new(ctx.json);
    screen.title();
    let directory = tempfile::tempdir().map_err(|error| {
        CliError::new("file", format!("cannot create a temporary directory: {error}"))
            .hint("set TMPDIR")
    })?;
    remove_on_interrupt(directory.path().to_path_buf());
    let operator = scenario::operator()?;
    let mut plan = GenesisPlan::development(
        "Kanjo demo",
        vec![("operator".to_owned(), Access::Single(operator.public()))],
    )?;
    plan.quotas.log_bytes = kanjo_types::quota::QUOTA_MAX;
    let data = directory.path().join("ledger");
    let genesis = plan.create(&data)?;
    let mut config = Config::new(&data);
    config.listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let node = kanjo_node::start(config).map_err(|error| CliError::new("start", error))?;
    screen.ledger(&node);
    let result =
        pay_and_check(&screen, args, &node, &genesis, operator, &data.join("genesis.json"));
    let stopped = node.stop().map_err(|error| CliError::new("stop", error));
    let (outcome, money, checks) = result?;
    stopped?;
    report(ctx, &screen, args, &outcome, &money, &checks)
}

fn pay_and_check(
    screen: &Screen,
    args: &DemoArgs,
    node: &RunningNode,
    genesis: &Genesis,
    operator: kanjo_types::signature::SecretKey,
    genesis_file: &std::path::Path,
) -> CliResult<(Outcome, PolicyChecks, IntegrityChecks)> {
    let client = Client::new(&format!("http://{}", node.address()))?;
    let mut world = Scenario::new(genesis, operator, args.users, args.payments)?;
    let start = Instant::now();
    world.create(&client)?;
    screen.created(&world, start.elapsed());
    let start = Instant::now();
    let requests = world.sign()?;
    screen.signed(args.payments, start.elapsed());
    let bar = screen.bar(args.payments);
    let load_options = LoadOptions {
        clients: std::slice::from_ref(&client),
        connections: CONNECTIONS,
        pace: None,
    };
    let outcome =
        load::run(&load_options, requests.as_slice(), &|progress| bar.set_position(progress.total));
    bar.finish_and_clear();
    let outcome = outcome?;
    screen.result(&outcome, CONNECTIONS, scenario::PAYMENTS_PER_REQUEST);
    checks::history(screen, &client, &world)?;
    let money = money::run(screen, &client, &mut world, genesis_file)?;
    let checks = checks::run(screen, &client, &world, &outcome, genesis_file)?;
    Ok((outcome, money, checks))
}

fn report(
    ctx: &Context,
    screen: &Screen,
    args: &DemoArgs,
    outcome: &Outcome,
    money: &PolicyChecks,
    checks: &IntegrityChecks,
) -> CliResult {
    let all_paid = outcome.failed == 0 && outcome.payments == args.payments;
    if ctx.json {
        print_json(&json!({
            "debug_build": cfg!(debug_assertions),
            "payments": outcome.payments,
            "payments_per_second": format::per_second(outcome.payments, outcome.elapsed),
            "latency_ms": {
                "p50": format::us_to_ms(outcome.latency_at(0.50)),
                "p99": format::us_to_ms(outcome.latency_at(0.99)),
            },
            "proof_ok": checks.proof_ok,
            "tamper_detected": checks.tamper_detected,
            "supply_ok": checks.supply_ok,
            "freeze_ok": money.freeze_ok,
            "reversal_ok": money.reversal_ok,
            "bundle_ok": money.bundle_ok,
        }));
    }
    let named = [
        (checks.proof_ok, "the proof did not verify"),
        (checks.tamper_detected, "tampering was not detected"),
        (checks.supply_ok, "the balances do not add up"),
        (money.freeze_ok, "a frozen wallet could pay"),
        (money.reversal_ok, "the reversal did not return the funds, or its proof did not verify"),
        (money.bundle_ok, "the bundle did not execute correctly"),
    ];
    if all_paid && named.iter().all(|(ok, _)| *ok) {
        screen.summary(&ctx.program());
        return Ok(());
    }
    let mut failures = Vec::new();
    if !all_paid {
        let why = outcome.first_failure.clone().unwrap_or_default();
        let (paid, wanted) = (text::grouped(outcome.payments), text::grouped(args.payments));
        failures.push(format!("{paid} of {wanted} payments succeeded ({why})"));
    }
    failures.extend(named.iter().filter(|(ok, _)| !ok).map(|(_, text)| (*text).to_owned()));
    if !ctx.json {
        say!();
    }
    let code = if ctx.json { ALREADY_REPORTED } else { "demo" };
    Err(CliError::new(code, format!("the demo failed: {}", failures.join("; "))))
}
