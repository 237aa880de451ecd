//! The directories that the services of each release have written. `generator/services.sh` says
//! what is in them.
//!
//! A test runs years after that, unless its name ends with `on_its_own_day`. Daily totals and
//! certificates have expired by then, so those tests set the clock back.

mod bank;
mod bridge;
mod events;
mod manager;
mod moved;
mod sql;
mod terminal;
mod tls;

pub use bridge::anvil_dir;

use kanjo_compatibility::Fixture;
use kanjo_harness::RunningProcess;
use serde_json::Value;

fn fixtures() -> impl Iterator<Item = Fixture> {
    Fixture::all_of("services")
}

fn api(server: &RunningProcess) -> &str {
    server.process.api().unwrap()
}

/// Starts the node of the issuer of dollars, and directs all later commands to it.
fn start_ledger(fixture: &mut Fixture, options: &str) -> RunningProcess {
    let node =
        fixture.start_node("dollars", &format!("--confirm-clock {} {options}", fixture.now()));
    fixture.set_env("KANJO_NODE", api(&node));
    fixture.set_env("KANJO_API_KEY_FILE", "keys/dollars.key");
    node
}

/// Returns a wallet's balance in a token, in cents.
fn cents(fixture: &Fixture, wallet: &str, symbol: &str) -> u64 {
    let shown = fixture.cli(&format!("wallet show {wallet}"));
    let balance = shown["balances"].as_array().unwrap().iter().find(|it| it["symbol"] == symbol);
    balance.unwrap()["balance_minor"].as_str().unwrap().parse().unwrap()
}

#[track_caller]
fn assert_refused(outcome: Result<Value, String>, reason: &str) {
    let error = outcome.unwrap_err();
    assert!(error.contains(reason), "{error}");
}
