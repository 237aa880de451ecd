//! The Wallets Manager's commands, processes and examples. The tests of its API are in its crate.

#[allow(dead_code, reason = "these tests use a part of it")]
#[path = "../../../../../crates/services/wallets/tests/it/rig/app.rs"]
mod app;
#[allow(dead_code, reason = "these tests use a part of it")]
#[path = "../../../../../crates/services/wallets/tests/it/rig/bodies.rs"]
mod bodies;
mod commands;
mod going_live;
mod machine;
mod operation;
mod processes;
#[path = "../../../../../crates/services/wallets/tests/it/rig/receiver.rs"]
mod receiver;
mod rotation;
mod set_up;

use app::App;
use kanjo_apps::{DevLedger, checkout, output};
use serde_json::Value;

impl App {
    fn of(dev: &DevLedger) -> Self {
        let key = std::fs::read_to_string(dev.data().join("wallets/api.key")).unwrap();
        Self {
            url: dev.process.announcement["wallets"].as_str().unwrap().into(),
            key: key.trim().into(),
        }
    }
}

/// Starts a development ledger, whose manager has alice with 1,000 JPY and a shop.
fn start() -> (DevLedger, App) {
    let dev = DevLedger::start(&[]);
    let app = App::of(&dev);
    app.open_accounts();
    (dev, app)
}

/// Runs a command against the ledger as its operator, and returns its JSON output.
fn kanjo(dev: &DevLedger, args: &str) -> Value {
    let mut command = dev.command("kanjo");
    serde_json::from_str(&output(
        command.args(["--json", "--home", "kanjo-dev/home"]).args(args.split(' ')),
    ))
    .unwrap()
}

#[test]
fn the_curl_example_runs() {
    let dev = DevLedger::start(&[]);
    let mut example = dev.command(checkout("examples/curl/prepaid.sh"));
    let expected = "declined: insufficient_funds\nbalance: 2500 JPY\ntop_up credit 5000 5000\n\
        payment debit 1200 3800\ncapture debit 1500 2300\nrefund credit 200 2500\n\
        webhook: payment.succeeded payment 1200 JPY\nwebhook: payment.succeeded capture 1500 JPY\n\
        webhook: payment.refunded refund 200 JPY\n";
    assert_eq!(output(example.env("KANJO_WALLETS", App::of(&dev).url)), expected);
}

#[test]
#[ignore = "slow: cargo xtask e2e apps"]
fn the_clients_of_stock_generators_compile_and_pay() {
    let (dev, app) = start();
    let mut script = dev.command(checkout("testing/generators/run.sh"));
    let printed = output(script.env("WALLETS", &app.url));
    assert_eq!(printed, "payment 12 JPY\nexternal_id_taken\n200\n".repeat(2));
    assert_eq!(app.balance("shop"), "24");
}
