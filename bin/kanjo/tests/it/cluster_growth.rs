//! Membership changes in a cluster that takes payments through its gateway. An empty node and a
//! witness are admitted, catch up and start voting automatically; members are killed, restarted and
//! permanently removed.

use kanjo_harness::{Harness, RunningProcess, TestMember, balance, signal, wait};
use serde_json::Value;

/// The message that a removed node logs.
const REMOVED: &str = "governors removed this node from the cluster";

fn start(harness: &mut Harness) -> (RunningProcess, String) {
    let dev = harness.dev(&[]);
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    let gateway = text(&dev.announcement["gateway"]);
    assert_eq!(
        dev.announcement["api"], dev.announcement["gateway"],
        "clients are pointed at the gateway"
    );
    (dev, gateway)
}

#[test]
#[ignore = "slow: cargo xtask e2e cluster"]
fn a_cluster_grows_and_shrinks() {
    let temporary = tempfile::tempdir().expect("a directory");
    let mut harness = Harness::new(temporary.path());
    let (dev, gateway) = start(&mut harness);
    harness.cli_at(&gateway, &["key", "new", "alice", "--no-passphrase"]);
    harness.cli_at(&gateway, &["user", "create", "alice", "--key", "alice", "--with-wallet"]);
    (0..20).for_each(|_| harness.pay_at(&gateway, "1"));

    // Add an empty node.
    let mut fourth = TestMember::join(&mut harness, "node-4", 1, &[]);
    let mut early = harness.command(&["node", "--data", &fourth.dir().display().to_string()]);
    let early = early.output().expect("it runs");
    assert!(!early.status.success(), "a node cannot join without being admitted");
    assert!(String::from_utf8_lossy(&early.stdout).contains("not_admitted"), "{early:?}");
    fourth.admit(&harness, &gateway);
    assert_eq!(harness.member_status(0, "node-4"), "standby");
    assert!(!fourth.dir().join("log").exists(), "it starts without a log");
    fourth.start();
    harness.wait_for_status(0, "node-4", "voting");
    harness.pay(3, "1");
    wait("the new node shows all payments", || harness.balance(3) == "21000000");
    harness.assert_identical(3, 4);
    assert_eq!(harness.status(0)["quorum"], 3);

    // Kill and restart it.
    fourth.take_node().kill();
    (0..5).for_each(|_| harness.pay_at(&gateway, "1"));
    fourth.start();
    wait("it has caught up", || {
        let (done, wallet) = harness.try_cli(3, &["wallet", "show", "alice"]);
        done && balance(&wallet) == "26000000"
    });
    harness.wait_for_status(0, "node-4", "voting");
    harness.assert_identical(0, 4);

    // Add a witness.
    let mut witness = TestMember::join(&mut harness, "witness-1", 3, &["--witness"]);
    witness.admit(&harness, &gateway);
    witness.start();
    harness.wait_for_status(0, "witness-1", "voting");
    harness.assert_identical(0, 4);
    assert_eq!(harness.status(4)["name"], "witness-1");
    remove_fourth_node(&harness, &gateway, fourth);

    // Two executors and the witness are a majority of four. An ejection needs a lower floor.
    let floor = ["cluster", "floor", "--signers", "2", "--executors", "1", "--reason", "test"];
    harness.cli_at(&gateway, &floor);
    let third = dev.announcement["nodes"][2]["pid"].as_u64().expect("a process");
    signal("-KILL", third);
    harness.pay_at(&gateway, "1");
    harness.wait_until_ejected(0, "node-3");

    // A member removed while offline gets no peer connections, but must still discover its removal.
    witness.take_node().kill();
    harness.cli_at(&gateway, &["cluster", "remove", "witness-1", "--reason", "no longer needed"]);
    witness.start();
    assert!(!witness.take_node().wait_for_exit(), "it exits with an error");
    assert!(witness.log_contains(REMOVED), "{}", witness.read_log());
    harness.pay_at(&gateway, "1");
    harness.assert_identical_without(0, 2, "node-3");
    witness.stop();
    dev.stop();
}

/// Removes the fourth node. It must log the reason and exit, and must never vote again.
fn remove_fourth_node(harness: &Harness, gateway: &str, mut fourth: TestMember) {
    let reason = "machine sold";
    harness.cli_at(gateway, &["cluster", "remove", "node-4", "--reason", reason]);
    assert_eq!(harness.member_status(0, "node-4"), "removed");
    let mut node = fourth.take_node();
    assert!(!node.wait_for_exit(), "it exits with an error, unlike after a planned stop");
    assert!(fourth.log_contains(REMOVED) && fourth.log_contains(reason), "{}", fourth.read_log());
    harness.pay_at(gateway, "1");
    assert_eq!(harness.status(0)["quorum"], 3, "three executors and a witness");
    harness.assert_identical(0, 3);

    // Restarting it does not bring it back.
    std::fs::remove_file(fourth.log()).expect("a log");
    fourth.start();
    assert!(!fourth.take_node().wait_for_exit(), "it exits with an error again");
    assert!(fourth.log_contains(REMOVED), "{}", fourth.read_log());
    assert_eq!(harness.member_status(0, "node-4"), "removed");
}
