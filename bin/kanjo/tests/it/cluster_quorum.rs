//! The quorum floor on real processes: planned stops never weaken the ledger, a floor that
//! governors lower is visible in every later proof, and the checker applies its trust policy.

use kanjo_harness::{Harness, TestMember, wait};
use serde_json::{Value, json};
use std::path::Path;

const NAMES: [&str; 3] = ["a", "b", "c"];

fn start(temporary: &Path) -> (Harness, [TestMember; 3]) {
    let mut harness = Harness::new(temporary);
    let dir = harness.dir.display().to_string();
    let mut args = vec!["cluster", "init", &dir, "--no-passphrase"];
    NAMES.iter().for_each(|name| args.extend(["--executor", name]));
    let created = harness.run(&args);
    let api = |node: &Value| node["member"]["certificate"]["api"].as_str().unwrap().to_owned();
    harness.apis = created["nodes"].as_array().expect("nodes").iter().map(api).collect();
    let mut members = NAMES.map(|name| TestMember::open(&harness.dir.join(name)));
    members.iter_mut().for_each(TestMember::start);
    harness.run(&["cluster", "found", "--data", &format!("{dir}/{}", NAMES[0])]);
    wait_until_final(&harness, 0);
    harness.cli(0, &["key", "new", "alice", "--no-passphrase"]);
    let register = ["user", "create", "alice", "--key", "alice", "--with-wallet"];
    harness.cli(0, &[&register[..], &["--sponsor", "operator"]].concat());
    (harness, members)
}

/// Waits until node `at` has a leader, and everything in its log is final.
fn wait_until_final(harness: &Harness, at: usize) {
    wait("blocks become final", || {
        let (_, status) = harness.try_cli(at, &["cluster", "status"]);
        status["leader"].is_u64() && status["heights"]["certified"] == status["heights"]["log"]
    });
}

#[test]
#[ignore = "slow: cargo xtask e2e cluster"]
fn after_planned_stops_in_any_order_any_two_of_three_resume() {
    let temporary = tempfile::tempdir().expect("a directory");
    let (harness, mut members) = start(temporary.path());
    // The first to stop is among those that resume, and one that stopped later is not.
    for (order, resumed) in [([0, 1, 2], [0, 1]), ([2, 1, 0], [2, 0]), ([1, 0, 2], [1, 2])] {
        order.iter().for_each(|at| members[*at].take_node().terminate());
        resumed.iter().for_each(|at| members[*at].start());
        wait_until_final(&harness, resumed[0]);
        harness.pay(resumed[0], "1");
        let status = harness.status(resumed[0]);
        assert_eq!((&status["epoch"], &status["quorum"]), (&json!(0), &json!(2)), "{status}");
        let third = 3 - resumed[0] - resumed[1];
        members[third].start();
        wait_until_final(&harness, third);
    }
    members.into_iter().for_each(TestMember::stop);
}

#[test]
#[ignore = "slow: cargo xtask e2e cluster"]
fn a_lowered_floor_is_visible_in_every_later_proof() {
    let temporary = tempfile::tempdir().expect("a directory");
    let (harness, mut members) = start(temporary.path());
    let lower = ["cluster", "floor", "--signers", "1", "--executors", "1", "--reason", "drill"];
    let lowered = harness.command_to(&harness.apis[0], &lower).output().expect("it runs");
    assert!(lowered.status.success(), "{lowered:?}");
    assert!(String::from_utf8_lossy(&lowered.stderr).contains("forge proofs"), "{lowered:?}");
    for at in [2, 1] {
        wait("it knows the floor", || harness.status(at)["quorum_rules"]["floor"]["signers"] == 1);
        members[at].take_node().terminate();
        wait("it is out of Raft", || {
            harness.status(0)["raft_voters"] == json!([Vec::from_iter(0..at)])
        });
    }
    harness.pay(0, "5");
    for at in [1, 2] {
        members[at].start();
        harness.wait_for_status(0, NAMES[at], "voting");
    }
    harness.cli(0, &["cluster", "floor", "--restore", "--reason", "drill over"]);
    let block = harness.cli(0, &["status"]);
    let trusted = format!("{}:{}", block["height"], block["header_hash"].as_str().expect("a hash"));
    harness.pay(0, "1");

    let file = temporary.path().join("alice.proof").display().to_string();
    let genesis = harness.dir.join("a/genesis.json").display().to_string();
    harness.cli(0, &["proof", "wallet", "alice", "--out", &file]);
    let check = |options: &[&str]| {
        harness.try_cli(0, &[&["proof", "check", &file, "--genesis", &genesis], options].concat())
    };
    let refused = |options: &[&str], code: &str| {
        let (is_accepted, json) = check(options);
        assert!(!is_accepted && json.to_string().contains(code), "{options:?}: {json}");
    };
    refused(&[], "weak_link");
    let (is_accepted, json) = check(&["--min-signers", "1"]);
    let trust = &json["statement"]["trust"];
    assert!(is_accepted && trust["weakest_link"]["signed"]["signers"] == 1, "{json}");
    assert_eq!(trust["lowered_floor"]["epoch"], 1, "{json}");
    refused(&["--trusted-header", &trusted], "not_linked");
    harness.cli(1, &["proof", "link", &file, "--trusted-header", &trusted]);
    let pinned =
        |option: &'static str, value: &'static str| ["--trusted-header", &trusted, option, value];
    for (option, right, wrong, code) in [
        ("--wallet", "alice", "operator", "wrong_subject"),
        ("--expect", "state:alice/VSM", "user:alice", "wrong_subject"),
        ("--max-age", "1h", "1ms", "too_old"),
    ] {
        let (is_accepted, json) = check(&pinned(option, right));
        assert!(is_accepted, "{json}");
        refused(&pinned(option, wrong), code);
    }
    let fetch = ["proof", "state", "alice", "VSM", "--out", &file, "--genesis", &genesis];
    assert!(!harness.try_cli(0, &fetch).0, "fetching applies the same policy");
    harness.cli(0, &[&fetch[..], &["--trusted-header", &trusted]].concat());
    members.into_iter().for_each(TestMember::stop);
}
