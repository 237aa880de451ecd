//! A cluster with short windows, on real processes: commands fit their transactions to the replay
//! window, and a member that the genesis does not know joins from a snapshot.

use kanjo_harness::{Harness, TestMember, wait};
use std::io::Write as _;

fn configure(member: &TestMember, line: &str) {
    let file = std::fs::OpenOptions::new().append(true).open(member.dir().join("kanjo.toml"));
    writeln!(file.unwrap(), "{line}").unwrap();
}

fn has_snapshot(member: &TestMember) -> bool {
    let entries = std::fs::read_dir(member.dir().join("snapshots")).into_iter().flatten().flatten();
    entries.into_iter().any(|it| it.file_name().to_string_lossy().parse::<u64>().is_ok())
}

#[test]
#[ignore = "slow: cargo xtask e2e cluster"]
fn a_new_member_joins_from_a_snapshot_that_is_older_than_its_admission() {
    let temporary = tempfile::tempdir().unwrap();
    let mut harness = Harness::new(temporary.path());
    let dir = harness.dir.display().to_string();
    let executors = ["--executor", "a", "--executor", "b", "--executor", "c"];
    let windows = ["--replay-window", "20s", "--idempotency-window", "1s"];
    harness
        .run(&[&["cluster", "init", &dir, "--no-passphrase"][..], &executors, &windows].concat());
    let mut members = ["a", "b", "c"].map(|name| TestMember::open(&harness.dir.join(name)));
    for member in &mut members {
        configure(member, "snapshot-interval = 8");
        member.start();
        harness.apis.push(kanjo_node::member::read(member.dir()).unwrap().certificate.api);
    }
    harness.run(&["cluster", "found", "--data", &format!("{dir}/a")]);
    harness.run(&["key", "new", "alice", "--no-passphrase"]);
    harness.wait_for_status(0, "a", "voting");
    let create = ["user", "create", "alice", "--key", "alice", "--with-wallet"];
    harness.cli(0, &[&create[..], &["--sponsor", "operator"]].concat());
    let draft = temporary.path().join("draft.json").display().to_string();
    harness.cli(0, &["tx", "draft", "operator", "alice", "1", "--token", "VSM", "--out", &draft]);
    harness.cli(0, &["tx", "sign", &draft, "--key", "operator"]);
    harness.cli(0, &["tx", "submit", &draft]);
    let mut paid = 1;
    wait("all have a snapshot", || {
        harness.pay(0, "1");
        paid += 1;
        std::thread::sleep(std::time::Duration::from_millis(500));
        members.iter().all(has_snapshot)
    });

    harness.run(&["cluster", "enroll", &dir, "d"]);
    let mut new = TestMember::join(&mut harness, "d", 0, &[]);
    new.admit(&harness, &harness.apis[0]);
    let mut typo = harness.command(&["node", "--data", &format!("{dir}/d"), "--stop-with-stdin"]);
    let typo = typo.args(["--peer-via", "e=127.0.0.1:1"]).output().unwrap();
    assert_eq!(typo.status.code(), Some(2), "{typo:?}");
    assert!(String::from_utf8_lossy(&typo.stdout).contains("knows are a, b, c, d"), "{typo:?}");
    members[2].take_node().kill();
    new.start();
    harness.wait_for_status(0, "d", "voting");
    assert!(!new.dir().join(format!("log/{:020}.seg", 0)).exists(), "it executed no old block");
    // Without c, the quorum of three needs it.
    wait("it postpones its restart", || new.log_contains("the restart waits"));
    harness.pay(0, "1");
    assert!(!new.log_contains("reason=the old blocks are indexed"));
    members[2].start();
    wait("it has copied and indexed the old blocks", || {
        let (_, status) = harness.try_cli(3, &["cluster", "status"]);
        status["history"]["copies_min"] == 4
            && status["history"]["to_index"] == 0
            && status["not_ready"].is_null()
    });
    harness.cli(3, &["block", "show", "1"]);
    harness.pay(3, "1");
    wait("it shows all payments", || harness.balance(3) == format!("{}000000", paid + 2));
    harness.assert_identical(3, 4);
    new.stop();
    members.into_iter().for_each(TestMember::stop);
    harness.run(&["verify", "--data", &format!("{dir}/d")]);
}
