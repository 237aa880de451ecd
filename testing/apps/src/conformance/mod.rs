//! Runs the SDK conformance scenario (`spec/conformance.md`) against a cluster of real processes.
//!
//! # Invariants
//! - A driver never sees an expectation, so it cannot pass by repeating one.
//! - What an SDK reports about the failover is compared with the nodes' own answers.

mod driver;

use crate::{checkout, get};
use driver::Driver;
use jiff::{SignedDuration, Timestamp};
use kanjo_harness::{Harness, RunningProcess, signal, wait};
use serde_json::{Map, Value, json};
use std::process::Command;

/// Payments that must be recorded before the leader is killed, and again after it.
const PAYMENTS_PER_PHASE: u64 = 100;
/// Payments in flight at the same time.
const CONCURRENCY: u64 = 16;
/// The seconds after a step that `$setup/soon` stands for, in each attempt to record it in time.
const SOON_S: [i64; 5] = [2, 4, 8, 16, 32];

/// Starts a cluster, and runs the scenario through the driver that `command` starts.
pub fn run(mut command: Command) {
    let temporary = tempfile::tempdir().expect("a directory");
    let mut harness = Harness::new(temporary.path());
    let cluster = harness.dev(&["--no-gateway"]);
    let mut nodes = harness.apis.clone();
    nodes.rotate_left(leader(&harness));
    let (now, day) = (Timestamp::now(), SignedDuration::from_hours(24));
    let setup = json!({
        "nodes": nodes,
        "genesis": harness.dir.join("node-1/genesis.json"),
        "operator_key": harness.home.join("keys/operator.json"),
        // Far enough from today in every time zone.
        "past": (now - day).strftime("%F").to_string(),
        "future": (now + day * 2).strftime("%F").to_string(),
        "later": (now + day).as_millisecond(),
        "much_later": (now + day * 2).as_millisecond(),
    });
    let mut saved = json!({ "setup": setup });
    let mut driver = Driver::start(&mut command);
    let scenario =
        std::fs::read_to_string(checkout("spec/conformance.json")).expect("the scenario");
    for step in serde_json::from_str::<Vec<Value>>(&scenario).expect("a list of steps") {
        if step.to_string().contains("$setup/soon") {
            perform_in_time(&mut driver, step, &harness, &mut saved);
            continue;
        }
        let Value::Object(step) = substitute(step, &saved) else { panic!("a step is an object") };
        if step["call"] == "failover" {
            fail_over(&mut driver, &step, &harness, &cluster.announcement);
        } else if step["call"] == "command" {
            let args = step["args"].as_array().expect("arguments").iter().filter_map(Value::as_str);
            harness.cli(leader(&harness), &Vec::from_iter(args));
        } else {
            perform(&mut driver, step, &mut saved);
        }
    }
    driver.finish();
    cluster.stop();
    restore(Driver::start(&mut command));
}

/// Restores a standalone node to an earlier block under a connected SDK.
fn restore(mut driver: Driver) {
    let dir = tempfile::tempdir().expect("a directory");
    let (harness, api) =
        (Harness::new(dir.path()), format!("127.0.0.1:{}", kanjo_testing::free_port()));
    let [data, copy] = ["data", "copy"].map(|name| format!("{}/{name}", dir.path().display()));
    let dev = ["dev", "--no-sql", "--no-wallets", "--listen", &api, "--data", &data];
    let start = || RunningProcess::start(harness.command(&dev));
    let node = start();
    let wallet = driver.call(&json!({
        "call": "connect", "nodes": [format!("http://{api}")],
        "genesis": format!("{data}/genesis.json"),
        "operator_key": harness.home.join("keys/operator.json"),
    }))["wallet"]
        .take();
    let issue =
        json!({ "call": "issue", "by": "operator", "to": wallet, "amount": "1", "token": "JPY" });
    let balance = json!({ "call": "balance", "wallet": wallet, "token": "JPY" });
    driver.call(&issue);
    let kept = driver.call(&balance);
    node.kill();
    assert!(Command::new("cp").args(["-a", &data, &copy]).status().expect("cp").success());
    let node = start();
    (0..4).for_each(|_| drop(driver.call(&issue)));
    node.kill();
    std::fs::remove_dir_all(&data).and_then(|()| std::fs::rename(&copy, &data)).expect("a move");
    harness.run(&["restore", "confirm", "--accept-data-loss", "--data", &data]);
    let _node = start();
    let restored = json!({ "error": {
        "kind": "ledger_restored", "code": "ledger_restored",
        "common_height": 1, "resume_after": "1",
    } });
    assert_eq!(driver.try_call(&balance), restored);
    assert_eq!(driver.call(&balance), kept, "the SDK continues on the new timeline");
    driver.call(&json!({ "call": "subscribe", "wallet": wallet, "after": "1" }));
    let new = [0, 1].map(|_| driver.call(&issue)["id"].take());
    assert_eq!(json!(take_events(&mut driver, 2)), json!(new));
    driver.finish();
}

fn leader(harness: &Harness) -> usize {
    let mut leader = None;
    wait("a leader is elected", || {
        leader = harness.status(0)["leader"].as_u64();
        leader.is_some()
    });
    leader.expect("a leader") as usize
}

/// Returns the height of the newest final block, as the text after which a subscription starts.
fn height(harness: &Harness) -> String {
    let of_node = |api| get(&format!("{api}/v1/status"))?["height"].as_u64();
    harness.apis.iter().filter_map(of_node).max().expect("a height").to_string()
}

/// Replaces each string `$name/member` by that part of a saved result.
fn substitute(value: Value, saved: &Value) -> Value {
    match value {
        Value::String(text) if text.starts_with('$') => {
            let found = saved.pointer(&text.replacen('$', "/", 1));
            found.unwrap_or_else(|| panic!("{text} is not in {saved}")).clone()
        }
        Value::Array(items) => items.into_iter().map(|item| substitute(item, saved)).collect(),
        Value::Object(members) => {
            members.into_iter().map(|(name, member)| (name, substitute(member, saved))).collect()
        }
        other => other,
    }
}

/// Returns whether `found` equals `expected`, apart from further members of objects.
fn matches(expected: &Value, found: &Value) -> bool {
    match (expected, found) {
        (Value::Object(expected), Value::Object(_)) => {
            expected.iter().all(|(name, member)| matches(member, &found[name]))
        }
        (Value::Array(expected), Value::Array(found)) => {
            expected.len() == found.len() && expected.iter().zip(found).all(|(a, b)| matches(a, b))
        }
        _ => expected == found,
    }
}

fn perform(driver: &mut Driver, mut step: Map<String, Value>, saved: &mut Value) {
    let [_, expect, any_order, error, save] =
        ["note", "expect", "any_order", "error", "save"].map(|name| step.remove(name));
    let request = Value::Object(step);
    if let Some(error) = error {
        let (kind, code) = error.as_str().and_then(|text| text.split_once(' ')).expect("KIND CODE");
        let mut expected = expect.unwrap_or_else(|| json!({}));
        (expected["kind"], expected["code"]) = (kind.into(), code.into());
        return assert_eq!(driver.try_call(&request), json!({ "error": expected }), "{request}");
    }
    let mut result = driver.call(&request);
    if let Some(mut expected) = expect {
        if any_order.is_some() {
            for list in [&mut expected, &mut result] {
                list.as_array_mut().expect("a list").sort_by_key(Value::to_string);
            }
        }
        assert!(matches(&expected, &result), "{request}\nexpected {expected}\n   found {result}");
    }
    if let Some(Value::String(name)) = save {
        saved[name] = result;
    }
}

/// Performs a step with a time that is about to pass, and repeats it if the machine was too slow.
fn perform_in_time(driver: &mut Driver, mut step: Value, harness: &Harness, saved: &mut Value) {
    let [_, save] = ["note", "save"].map(|name| step.as_object_mut()?.remove(name));
    let name = save.as_ref().and_then(Value::as_str).expect("a name for the result");
    for seconds in SOON_S {
        let after = height(harness);
        let soon = Timestamp::now() + SignedDuration::from_secs(seconds);
        saved["setup"]["soon"] = json!(soon.as_millisecond());
        let mut response = driver.try_call(&substitute(step.clone(), saved));
        if response["error"]["code"] != "invalid_time" {
            assert!(response["ok"].is_object(), "{step} gave {response}");
            saved[name] = response["ok"].take();
            saved[name]["after"] = json!(after);
            return;
        }
    }
    panic!("{step} was never recorded in time");
}

/// Kills the leader under load, and checks that no payment or event was lost or repeated.
fn fail_over(driver: &mut Driver, step: &Map<String, Value>, harness: &Harness, cluster: &Value) {
    let text = |name: &str| step[name].as_str().expect("a string");
    let (wallet, token, units) =
        (text("to"), text("token"), step["units"].as_u64().expect("units"));
    let leader = leader(harness);
    let survivor = &harness.apis[(leader + 1) % 3];
    let paid = || {
        let view = get(&format!("{survivor}/v1/wallets/{wallet}"))?;
        Some(view["balances"][0]["balance_minor"].as_str()?.parse::<u64>().ok()? / units)
    };
    let after = height(harness);
    driver.call(&json!({ "call": "subscribe", "wallet": wallet, "after": after }));
    driver.call(&json!({
        "call": "start_payments", "by": step["by"], "to": wallet, "amount": step["amount"],
        "token": token, "concurrency": CONCURRENCY,
    }));
    let mut before = None;
    wait("payments are recorded", || {
        before = paid();
        before >= Some(PAYMENTS_PER_PHASE)
    });
    signal("-KILL", cluster["nodes"][leader]["pid"].as_u64().expect("a process id"));
    wait("the survivors elect a leader", || {
        let status = get(&format!("{survivor}/v1/cluster")).unwrap_or_default();
        before = paid();
        before.is_some() && status["leader"].as_u64().is_some_and(|now| now != leader as u64)
    });
    wait("payments continue", || paid() >= before.map(|count| count + PAYMENTS_PER_PHASE));
    let mut reported = ids(driver.call(&json!({ "call": "stop_payments" })));
    wait("the survivor has every reported payment", || paid() >= Some(reported.len() as u64));

    let mut recorded = journal(&format!("{survivor}/v1/wallets/{wallet}/journal?token={token}"));
    let events = take_events(driver, recorded.len());
    assert_eq!(events, recorded, "the subscription lost, repeated or reordered events");
    reported.sort();
    recorded.sort();
    assert_eq!(reported, recorded, "the ledger has other payments than the SDK reported");
    assert_eq!(paid(), Some(reported.len() as u64), "the balance is not the sum of the payments");
    let statement = driver.call(&json!({
        "call": "prove_statement", "wallet": wallet, "token": token,
        "from": "2020-01-01", "to": "2999-12-31", "time_zone": "UTC",
    }));
    let closing = (units * reported.len() as u64).to_string();
    let entries = reported.len();
    assert_eq!(
        statement,
        json!({ "opening": "0", "closing": closing, "available": closing, "entries": entries })
    );
}

/// Ends the subscription after `count` events, and returns the ids of their transactions.
fn take_events(driver: &mut Driver, count: usize) -> Vec<String> {
    let events = driver.call(&json!({ "call": "events", "count": count }));
    ids(events.as_array().expect("a list").iter().map(|it| it["transaction_id"].clone()).collect())
}

fn ids(list: Value) -> Vec<String> {
    serde_json::from_value(list).expect("a list of ids")
}

/// Returns the transaction id of every entry of the journal at `url`, oldest first.
fn journal(url: &str) -> Vec<String> {
    let (mut ids, mut next) = (Vec::new(), Some(url.to_owned()));
    while let Some(page_url) = next {
        let mut page = Value::Null;
        wait("a page of the journal", || get(&page_url).map(|found| page = found).is_some());
        let entries = page["entries"].as_array().expect("entries").iter();
        ids.extend(
            entries.map(|entry| entry["transaction_id"].as_str().expect("an id").to_owned()),
        );
        next = page["next_cursor"].as_str().map(|cursor| format!("{url}&cursor={cursor}"));
    }
    ids
}
