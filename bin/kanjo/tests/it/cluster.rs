//! End-to-end test of a cluster of three node and three sentinel processes, driven only through the
//! command line: payments through every node, state comparison, leader failover, catch-up, leaving,
//! proofs and shutdown.

use kanjo_harness::{Harness, RunningProcess, find, is_alive, signal, wait};
use serde_json::Value;

#[test]
fn three_nodes_as_processes() {
    let temporary = tempfile::tempdir().expect("a directory");
    let mut harness = Harness::new(temporary.path());
    let dev = harness.dev(&["--no-gateway"]);
    let nodes = dev.announcement["nodes"].as_array().expect("nodes").clone();
    let mut pids: Vec<u64> = nodes.iter().filter_map(|node| node["pid"].as_u64()).collect();
    assert_eq!(pids.len(), 3, "{}", dev.announcement);

    // Pay through every node, leader or not.
    harness.cli(0, &["key", "new", "alice", "--no-passphrase"]);
    harness.cli(0, &["user", "create", "alice", "--key", "alice", "--with-wallet"]);
    (0..3).for_each(|at| harness.pay(at, "1.5"));
    (0..3).for_each(|at| {
        wait("all nodes show the payments", || harness.balance(at) == "4500000");
    });
    let status = harness.status(0);
    let members = status["nodes"].as_array().expect("nodes");
    assert!(members.iter().all(|node| node["status"] == "voting"), "{status}");
    assert_eq!(status["sentinel"]["allowed"], true, "{status}");
    assert_eq!(status["sentinel"]["state"], "available", "{status}");
    wait("roles are assigned", || {
        let roles = harness.status(0)["roles"].clone();
        let roles = roles.as_array().cloned().unwrap_or_default();
        roles.iter().filter(|role| role["role"] == "worker").count() == 3
    });
    harness.assert_identical(1, 3);

    // Kill the leader.
    let leader = harness.status(0)["leader"].as_u64().expect("a leader") as usize;
    let other = (leader + 1) % 3;
    signal("-KILL", pids[leader]);
    harness.pay(other, "2");
    wait("a new leader is elected", || {
        harness.status(other)["leader"].as_u64().is_some_and(|now| now != leader as u64)
    });
    wait("the old leader's roles are reassigned", || {
        let roles = harness.status(other)["roles"].clone();
        let roles = roles.as_array().cloned().unwrap_or_default();
        !roles.is_empty() && roles.iter().all(|role| role["node"].as_u64() != Some(leader as u64))
    });
    let (done, _) = harness.try_cli(other, &["cluster", "compare"]);
    assert!(!done, "compare must fail while a node is unreachable");

    // Restart the old leader.
    let mut command = harness.command(&["node", "--stop-with-stdin", "--data"]);
    command.arg(harness.dir.join(format!("node-{}", leader + 1)));
    let restarted = RunningProcess::start(command);
    pids[leader] = restarted.pid();
    wait("it has caught up", || {
        let (done, json) = harness.try_cli(leader, &["wallet", "show", "alice"]);
        done && json.to_string().contains("6500000")
    });
    harness.pay(leader, "1");
    harness.assert_identical(other, 3);

    // One member leaves. A balance proof must then verify from the genesis through the new
    // membership.
    let leaving = (leader + 2) % 3;
    let data = harness.dir.join(format!("node-{}", leaving + 1));
    let left = harness.run(&["node", "leave", "--data", &data.display().to_string()]);
    assert!(left["epoch"].as_u64().is_some_and(|epoch| epoch >= 1), "{left}");
    harness.pay(other, "1");
    let status = harness.status(other);
    assert_eq!(status["nodes"][leaving]["status"], "left", "{status}");
    assert_eq!(status["quorum"], 2, "{status}");
    let proof = temporary.path().join("alice.proof").display().to_string();
    harness.cli(other, &["proof", "state", "alice", "VSM", "--out", &proof]);
    let genesis = harness.dir.join("node-1/genesis.json").display().to_string();
    let checked = harness.run(&["proof", "check", &proof, "--genesis", &genesis]);
    assert_eq!(checked["ok"], true, "{checked}");
    assert!(find(&checked, "epoch").and_then(Value::as_u64).is_some_and(|epoch| epoch >= 1));

    restarted.stop();
    dev.stop();
    assert!(!pids.iter().any(|pid| is_alive(*pid)), "a node outlived the cluster");
}
