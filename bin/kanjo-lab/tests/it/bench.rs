//! Runs the benchmarks at small scale and checks their results, but never their speed.

use crate::kanjo;
use serde_json::{Value, json};
use std::path::Path;

pub(crate) fn bench(dir: &Path, args: &[&str]) -> Value {
    let output = kanjo(dir, &["bench"]).args(args).output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).expect("one JSON object")
}

#[test]
fn the_emoney_benchmark_conserves_money() {
    let dir = tempfile::tempdir().expect("a directory");
    for extra in [["--file", "payments"], ["--file", "payments"], ["--batch", "700"]] {
        let args = [&["emoney", "--accounts", "3000", "--payments", "2900"][..], &extra].concat();
        let json = bench(dir.path(), &args);
        assert_eq!(json["sum_ok"], true);
        assert_eq!(json["payments"], 2_900);
        assert!(json.pointer("/cpu_us_per_payment/signature").is_some_and(Value::is_number));
    }
}

/// No block would become final if the genesis allowed the lab's binary instead of the node's.
#[test]
fn the_batched_benchmark_on_a_cluster_conserves_money() {
    let dir = tempfile::tempdir().expect("a directory");
    let json =
        bench(dir.path(), &["emoney", "--nodes", "2", "--accounts", "3000", "--batch", "700"]);
    assert_eq!(json["received"], json!(["4501500", "4501500"]), "{json:#}");
    assert_eq!(json["phases"][0]["payments"], 3_000, "{json:#}");
}

/// Returns the values of `field` in a list of objects.
fn column(list: &Value, field: &str) -> Value {
    list.as_array().expect("a list").iter().map(|it| it[field].clone()).collect()
}

/// The benchmark fails unless every payment succeeds once, over each protocol.
#[test]
fn single_payments_reach_a_cluster_through_its_gateway() {
    let dir = tempfile::tempdir().expect("a directory");
    let args = "apps --nodes 2 --accounts 50 --payments 40 --clients 8 --customers 60";
    let json = bench(dir.path(), &args.split(' ').collect::<Vec<_>>());
    assert_eq!(json["addresses"], 8, "{json:#}");
    assert_eq!(column(&json["loads"], "payments"), json!([40, 40, 4, 1, 40, 40, 40, 40, 40]));
    let members = ["node-1", "node-2"];
    let all = [&members[..], &["gateway-1"], &members, &["Wallets Manager", "load generator"]];
    assert_eq!(column(&json["loads"][5]["processes"], "name"), json!(all.concat()));
}

#[test]
fn the_cost_of_single_payments_is_compared_with_batches_and_projected() {
    let dir = tempfile::tempdir().expect("a directory");
    let args = "apps --gateways 2 --load batch --load http1 --accounts 9 --payments 50 --clients 4";
    let json = bench(dir.path(), &args.split(' ').collect::<Vec<_>>());
    assert_eq!(column(&json["loads"], "load"), json!(["http1", "batch"]), "{json:#}");
    let single = &json["loads"][0];
    let roles = ["leader", "gateway", "gateway", "generator"];
    assert_eq!(column(&single["processes"], "role"), json!(roles));
    assert!(single["leader_to_batched"].as_f64() > Some(0.0), "{json:#}");
    assert_eq!(column(&json["projection"]["rates"], "gateways"), json!([1, 2, 4]));
    for load in json["loads"].as_array().expect("the loads") {
        let is_compared = load["postgresql"]["per_second"].is_u64();
        assert_eq!(is_compared, kanjo_testing::postgres::find().is_some(), "{json:#}");
    }
}

/// The benchmark fails unless every payment succeeds and the balances are right after each restart.
#[test]
fn the_growth_benchmark_grows_one_ledger_and_plots_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let run = |args: &str| bench(dir.path(), &args.split(' ').collect::<Vec<_>>());
    let json = run("growth --accounts 20,60 --payments 40 --cache-mib 1 --plot growth.svg");
    assert_eq!(column(&json["sizes"], "payments_total"), json!([90, 180]), "{json:#}");
    // The node started with an empty cache before the second size.
    let second = &json["sizes"][1];
    for pointer in ["/plain/store_reads", "/state_store_bytes", "/peak_memory_bytes"] {
        assert!(second.pointer(pointer).and_then(Value::as_f64) > Some(0.0), "{json:#}");
    }
    let chart = std::fs::read_to_string(dir.path().join("growth.svg")).expect("a chart");
    assert_eq!(chart.matches("<polyline").count(), 4, "{chart}");
    assert!(chart.contains(">60 accounts<"), "{chart}");

    let json = run("growth --accounts 30 --payments 40 --orders 3 --batch 7 --cache-mib 0");
    assert_eq!(column(&json["sizes"], "payments_total"), json!([53]), "{json:#}");
}

/// The benchmark fails unless every order succeeds, and the balances and the fees are right.
#[test]
fn the_steady_benchmark_alternates_who_signs() {
    let dir = tempfile::tempdir().expect("a directory");
    let json = bench(dir.path(), &["steady", "--accounts", "7", "--orders", "650"]);
    let rounds = &json[0]["rounds"];
    assert_eq!(column(rounds, "payments"), json!(vec![65; 12]), "{json:#}");
    assert_eq!(column(rounds, "signing"), json!(["payer", "custodian"].repeat(6)));
    assert_eq!(json[0]["postgresql"][1].is_u64(), kanjo_testing::postgres::find().is_some());
}

/// A plain directory stands in for the control group, so no quota applies. Whether the run counts
/// depends on the machine, but it has results only if every order succeeds and the balances agree.
#[test]
fn the_ledgers_benchmark_gives_each_member_a_group_and_loads_every_ledger() {
    let dir = tempfile::tempdir().expect("a directory");
    let run = |options: &str| {
        let mut command = kanjo(dir.path(), &["bench", "ledgers", "--accounts", "9"]);
        let output = command.args(options.split(' ')).output().expect("it runs");
        serde_json::from_slice::<Value>(&output.stdout).expect("one JSON document")
    };
    let json = run("--ledgers 2 --seconds 1 --control-group .");
    let quotas = column(&json[0]["ledgers"], "quota_percent");
    assert!(quotas[1][0].is_u64() && quotas[2].is_null(), "{json:#}");
    assert_eq!(column(&json, "crosses"), serde_json::json!([false, true]));
    let member = |ledger| {
        let path = dir.path().join(format!("kanjo-bench-{ledger}-0/cgroup.procs"));
        std::fs::read_to_string(path).expect("a process was added")
    };
    assert_ne!(member(0), member(1));

    assert_eq!(run("--control-group missing")["error"]["code"], "control_group");
    assert_eq!(run("--ledgers 64 --nodes 9 --cpu-percent 6400")["error"]["code"], "usage");
}

/// The benchmark fails unless the rotation finishes and every payment succeeds.
#[test]
fn the_rotation_benchmark_rotates_every_customer() {
    let dir = tempfile::tempdir().expect("a directory");
    let json = bench(dir.path(), &["rotation", "--customers", "40", "--compromised"]);
    assert_eq!(json["customers"], 40, "{json:#}");
}

/// The benchmark fails unless every request has the expected status.
#[test]
fn the_routes_benchmark_times_both_ledgers() {
    let dir = tempfile::tempdir().expect("a directory");
    let sizes = ["--customers", "110", "--payments", "110", "--rounds", "1"];
    let json = bench(dir.path(), &[&["routes"][..], &sizes].concat());
    let requests = json["requests"].as_array().expect("a list");
    assert!(requests.iter().any(|it| it["request"] == "POST /v1/payments (repeat)"), "{json:#}");
}

/// The benchmark fails unless every order is settled once and the mirrors agree.
#[test]
fn the_zones_benchmark_delivers_every_order() {
    let dir = tempfile::tempdir().expect("a directory");
    let args = "zones --accounts 20 --payments 200 --orders 600 --rate 20 --seconds 1";
    let json = bench(dir.path(), &args.split(' ').collect::<Vec<_>>());
    assert_eq!(json["delivered"], 620, "{json:#}");
}

#[test]
fn the_netting_benchmark_includes_the_hidden_round() {
    let dir = tempfile::tempdir().expect("a directory");
    let json = bench(dir.path(), &["netting", "--banks", "5", "--obligations", "60"]);
    let protocols = json["netting"][0]["protocols"].as_array().expect("protocols");
    assert_eq!(protocols.last().expect("one")["protocol"], "hidden round");
}

#[test]
fn help_and_usage_errors_come_from_the_lab() {
    let dir = tempfile::tempdir().expect("a directory");
    let run = |args: &[&str]| kanjo(dir.path(), args).output().expect("it runs");
    for (args, expected) in [
        (&["bench", "--help"][..], "emoney"),
        (&["drill", "-h"], "sakura"),
        (&["bench", "emoney", "--help"], "Usage: kanjo bench emoney"),
    ] {
        let output = run(args);
        assert!(output.status.success(), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains(expected), "{output:?}");
    }
    assert_eq!(run(&["bench"]).status.code(), Some(2));
    assert_eq!(run(&["bench", "emoney", "--accounts", "0"]).status.code(), Some(2));
}

#[cfg(debug_assertions)]
#[test]
fn a_debug_build_asks_for_a_release_build() {
    for args in [["bench", "netting"], ["drill", "tamper"]] {
        let mut kanjo = std::process::Command::new(kanjo_testing::binaries::kanjo());
        let output = kanjo.args(args).output().expect("it runs");
        let message = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{message}");
        assert!(message.contains("cargo build --release"), "{message}");
    }
}
