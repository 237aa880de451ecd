//! Rolling upgrade: nodes restart one by one with a new binary while a client makes payments. A
//! node that runs a disallowed binary cannot vote.

use kanjo_harness::{Harness, RunningProcess, TestMember, program, wait};
use serde_json::Value;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

const NAMES: [&str; 3] = ["a", "b", "c"];

struct Nodes {
    harness: Harness,
    members: [TestMember; 3],
}

impl Nodes {
    fn start(&mut self, at: usize, program: &Path) {
        self.members[at].start_with(program);
    }

    fn take(&mut self, at: usize) -> RunningProcess {
        self.members[at].take_node()
    }

    /// Stops a node gracefully and restarts it with the given binary.
    fn restart(&mut self, at: usize, program: &Path) {
        self.take(at).terminate();
        self.start(at, program);
    }

    fn wait_for_status(&self, seen_by: usize, at: usize, expected_status: &str) {
        self.harness.wait_for_status(seen_by, NAMES[at], expected_status);
    }

    fn pay(&self, at: usize) {
        self.harness.pay(at, "1");
    }

    /// Asserts that a node with a disallowed binary stays up to date, logs the problem and its
    /// remedy, and does not vote.
    fn assert_cannot_vote(&self, at: usize, program: &str) {
        let other = (at + 1) % 3;
        wait("it reports that its binary is not allowed", || {
            let (done, status) = self.harness.try_cli(at, &["cluster", "status"]);
            done && status["sentinel"]["allowed"] == false
        });
        // The node leaves the quorum only after the others have finalised a block without it.
        self.pay(other);
        self.wait_for_status(other, at, "left");
        self.pay(other);
        wait("it follows", || {
            let (here, there) = (self.harness.status(at), self.harness.status(other));
            here["heights"]["certified"] == there["heights"]["certified"]
        });
        let status = self.harness.status(other);
        assert_eq!(status["nodes"][at]["status"], "left", "{status}");
        assert_eq!(status["quorum"], 2, "{status}");
        // Its sentinel's attestation is rejected, but it must not send votes that would not count.
        let suspicions = status["suspicions"].as_array().expect("suspicions");
        let is_of_votes =
            |suspicion: &&Value| suspicion["reason"].to_string().contains("vote at height");
        assert_eq!(suspicions.iter().find(is_of_votes), None, "{status}");
        wait("the others see which binary it runs", || {
            let node = &self.harness.status(other)["nodes"][at];
            node["binary_hash"] == program && node["allowed"] == false
        });
        let log = self.members[at].read_log();
        for expected_line in ["this node has no vote", &format!("kanjo cluster allow {program}")] {
            assert!(log.contains(expected_line), "{expected_line}: {log}");
        }
    }
}

/// Starts three nodes with the binary under test and registers a payee.
fn start(temporary: &Path) -> Nodes {
    let mut harness = Harness::new(temporary);
    harness.init(&program(), &NAMES);
    let members = NAMES.map(|name| TestMember::open(&harness.dir.join(name)));
    let mut nodes = Nodes { harness, members };
    (0..3).for_each(|at| nodes.start(at, &program()));
    nodes.harness.found(NAMES[0]);
    nodes
}

/// Creates a copy of the binary that behaves the same but has a different hash.
fn new_binary(temporary: &Path) -> (PathBuf, String) {
    let path = temporary.join("kanjo-new");
    std::fs::copy(program(), &path).expect("copied");
    let mut file = std::fs::OpenOptions::new().append(true).open(&path).expect("open");
    file.write_all(b"another build").expect("written");
    drop(file);
    let hash = kanjo_integrity::measure::hash_binary(&path).expect("a hash");
    (path, hash.to_string())
}

#[test]
#[ignore = "slow: cargo xtask e2e cluster"]
fn a_rolling_upgrade_does_not_stop_the_cluster() {
    let temporary = tempfile::tempdir().expect("a directory");
    let mut nodes = start(temporary.path());
    let old = program();
    let old_hash = kanjo_integrity::measure::hash_binary(&old).expect("a hash").to_string();
    let (new, new_hash) = new_binary(temporary.path());

    // A voter crashes and restarts with a binary that is not allowed.
    nodes.take(2).kill();
    nodes.start(2, &new);
    nodes.assert_cannot_vote(2, &new_hash);

    // Once the binary is allowed, the node resumes voting automatically.
    let new_text = new.display().to_string();
    nodes.harness.cli(0, &["cluster", "allow", &new_text, "--note", "another build"]);
    nodes.wait_for_status(0, 2, "voting");
    let mut paid_before = nodes.harness.balance(0);
    paid_before.truncate(paid_before.len() - 6);
    let paid_before: u64 = paid_before.parse().expect("whole tokens");

    // The old binary cannot be disallowed while a majority runs it.
    let (accepted, why) = nodes.harness.try_cli(0, &["cluster", "disallow", &old_hash]);
    assert!(!accepted && why.to_string().contains("too_few_voters"), "{why}");

    // Upgrade the other two under load. The client knows all nodes, and every payment must succeed.
    let (done, paid) = (AtomicBool::new(false), AtomicU64::new(0));
    let all = nodes.harness.apis.join(",");
    let (payer, home) = (&nodes.harness.apis.clone(), nodes.harness.home.clone());
    let client = Harness { dir: PathBuf::new(), home, apis: payer.clone(), api_key_file: None };
    std::thread::scope(|scope| {
        let paying = scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                client.pay_at(&all, "1");
                paid.fetch_add(1, Ordering::Relaxed);
            }
        });
        for at in [0, 1] {
            let so_far = paid.load(Ordering::Relaxed);
            nodes.restart(at, &new);
            nodes.wait_for_status(2, at, "voting");
            wait("payments continue", || {
                paid.load(Ordering::Relaxed) > so_far || paying.is_finished()
            });
        }
        done.store(true, Ordering::Relaxed);
        paying.join().expect("every payment was answered");
    });
    let expected = format!("{}000000", paid_before + paid.load(Ordering::Relaxed));
    (0..3).for_each(|at| {
        wait("no payment is lost or duplicated", || nodes.harness.balance(at) == expected)
    });

    // After the old binary is disallowed, a node that runs it cannot vote.
    nodes.harness.cli(1, &["cluster", "disallow", &old_hash]);
    nodes.restart(2, &old);
    nodes.assert_cannot_vote(2, &old_hash);
    nodes.restart(2, &new);
    nodes.wait_for_status(0, 2, "voting");
    nodes.harness.assert_identical(0, 3);
    nodes.members.into_iter().for_each(TestMember::stop);
}
