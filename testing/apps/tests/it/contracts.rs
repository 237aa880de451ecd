//! The Solidity contracts, and unmodified Ethereum tools against a cluster.

use kanjo_apps::{checkout, output};
use kanjo_harness::Harness;
use serde_json::{Value, json};
use std::process::Command;

/// The first development key of Foundry, and its address.
const KEY: &str = "0xac0974bec39a17e36ba4a6b4d238ff944bacb478cbed5efcae784d7bf4f2ff80";
const ADDRESS: &str = "0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266";

fn npm(script: &str) -> Command {
    let mut npm = Command::new("npm");
    npm.args(["run", script]).current_dir(checkout("contracts"));
    npm
}

fn rpc(api: &str, method: &str, params: &Value) -> Value {
    let call = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
    let request = ureq::post(format!("{api}/v1/eth")).config().proxy(None).build();
    let response = request.content_type("application/json").send(call.to_string()).unwrap();
    serde_json::from_reader(response.into_body().into_reader()).unwrap()
}

#[test]
fn the_artifacts_are_current() {
    output(&mut npm("check"));
}

#[test]
#[ignore = "slow: cargo xtask e2e apps"]
fn the_foreign_contracts_pass_their_tests() {
    output(&mut npm("test:foreign"));
}

#[test]
fn ethereum_tools_and_attacks_leave_the_replicas_identical() {
    let dir = tempfile::tempdir().unwrap();
    let mut harness = Harness::new(dir.path());
    let dev = harness.dev(&["--gateway", "127.0.0.1:0"]);
    let gateway = dev.announcement["gateway"].as_str().unwrap();
    let follower = &harness.apis[usize::from(harness.status(0)["leader"] == 0)];
    harness.cli_at(gateway, &["contract", "register", ADDRESS]);
    harness.cli_at(gateway, &["pay", "operator", ADDRESS, "100", "--token", "VSM"]);
    let token = harness.cli_at(gateway, &["contract", "address", "VSM"]);
    let blocks = json!([rpc(follower, "eth_newBlockFilter", &json!([]))["result"]]);

    let mut tests = npm("test:ledger");
    tests.env("KANJO_RPC_URL", format!("{follower}/v1/eth")).env("KANJO_ETH_KEY", KEY);
    output(tests.env("KANJO_TOKEN", token["address"].as_str().unwrap()));

    let hashes = rpc(follower, "eth_getFilterChanges", &blocks)["result"].take();
    let second = rpc(gateway, "eth_getBlockByHash", &json!([hashes[1], false]));
    assert_eq!(second["result"]["parentHash"].as_str().unwrap(), hashes[0]);
    let code = |api, method, params| rpc(api, method, &params)["error"]["code"].as_i64();
    assert_eq!(code(gateway, "eth_getProof", json!([ADDRESS, [], "latest"])), Some(-32004));
    assert_eq!(code(gateway, "eth_newBlockFilter", json!([])), Some(-32601));
    assert_eq!(code(gateway, "eth_call", json!([{ "to": ADDRESS }, "latest", {}])), Some(-32602));
    assert_eq!(code(gateway, "eth_call", json!([{ "to": ADDRESS, "vaule": 1 }])), Some(-32602));
    assert_eq!((0..64).find_map(|_| code(follower, "eth_newFilter", json!([{}]))), Some(-32005));

    harness.assert_identical(0, 3);
    dev.stop();
    harness.run(&["verify", "--data", harness.dir.join("node-1").to_str().unwrap()]);
}

#[test]
#[ignore = "slow: cargo xtask e2e apps"]
fn vaults_and_pools_work_over_a_token_with_a_fee() {
    let dir = tempfile::tempdir().unwrap();
    let mut harness = Harness::new(dir.path());
    let dev = harness.dev(&[]);
    let api = &harness.apis[0];
    let run = |command: &str| harness.cli_at(api, &command.split(' ').collect::<Vec<_>>());
    run(&format!("contract register {ADDRESS}"));
    for (symbol, rule) in [("FREE", "exempt"), ("NET", "deduct")] {
        run(&format!(
            "token create {symbol} --name {symbol} --decimals 0 --issuer operator --fee-flat 10 \
             --fee-bp 30 --fee-to operator --fee-contracts {rule} --charter none"
        ));
        run(&format!("token issue {symbol} {ADDRESS} 1000000"));
        let token = run(&format!("contract address {symbol}"));
        let mut tests = npm("test:fees");
        tests.env("KANJO_RPC_URL", format!("{api}/v1/eth")).env("KANJO_ETH_KEY", KEY);
        output(tests.env("KANJO_TOKEN", token["address"].as_str().unwrap()));
    }
    dev.stop();
}

#[test]
#[ignore = "slow: cargo xtask e2e apps"]
fn hardhat_forge_metamask_ponder_and_go_ethereum_work_through_a_gateway() {
    // The second development key of Foundry, and its address.
    let key = "0x59c6995e998f97a5a0044966f0945389dc9e86dae88c7a8412f4603b6b78690d";
    let customer = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";
    let dir = tempfile::tempdir().unwrap();
    let mut harness = Harness::new(dir.path());
    let dev = harness.dev(&["--gateway", "127.0.0.1:0"]);
    let gateway = dev.announcement["gateway"].as_str().unwrap();
    let run = |command: &str| harness.cli_at(gateway, &command.split(' ').collect::<Vec<_>>());
    run(&format!("contract register {ADDRESS}"));
    run(&format!("contract register {customer}"));
    run(&format!("pay operator {ADDRESS} 100 --token VSM"));
    let token = run("contract address VSM");
    let url = |rights: &str| {
        let created =
            run(&format!("api-key create {rights} --url-token --data {}", harness.dir.display()));
        created["url"].as_str().unwrap().to_owned()
    };
    let customer_url = url(&format!("customer --scope submit,read-own --user {customer}"));

    let mut tests = Command::new("node");
    tests.arg(checkout("contracts/tools/tools.test.mjs"));
    let staff_url = url("staff --scope submit,read-all");
    tests.env("KANJO_RPC_URL", &staff_url).env("KANJO_ETH_KEY", KEY);
    tests.env("KANJO_CUSTOMER_URL", &customer_url).env("KANJO_CUSTOMER_KEY", key);
    output(tests.env("KANJO_TOKEN", token["address"].as_str().unwrap()));
    for url in [staff_url, customer_url] {
        let mut scan = Command::new("go");
        output(scan.args(["run", ".", &url]).current_dir(checkout("testing/go-ethereum")));
    }
    dev.stop();
}

#[test]
fn the_bridge_demo_reports_success() {
    let (dir, anvil) =
        (tempfile::tempdir().unwrap(), checkout("contracts/node_modules/.bin/anvil"));
    let report =
        Harness::new(dir.path()).run(&["bridge", "demo", "--anvil", anvil.to_str().unwrap()]);
    assert_eq!(report["ok"], true, "{report}");
}
