//! Founding, and lost, restored and forked directories, on real processes.

use kanjo_cli_devnet::launch::{Component, Member};
use kanjo_harness::{Harness, RunningProcess, binaries, wait};
use serde_json::Value;
use std::io::{Read, Write};
use std::process::Command;
use std::time::Duration;

const NAMES: [&str; 3] = ["a", "b", "c"];
const DATA: &str = "log certificates genesis-log state index engine watermark";
/// Longer than an election takes, for showing that none takes place.
const ELECTION: Duration = Duration::from_secs(4);

struct Bank {
    temporary: tempfile::TempDir,
    harness: Harness,
    members: Vec<Member>,
    /// Whole VSM that alice has been paid and was told so.
    paid: u64,
}

impl Bank {
    /// Creates three members, of which `c` has the given kind, and keeps copies as `NAME.init`.
    fn init(c: &str) -> Self {
        let temporary = tempfile::tempdir().unwrap();
        let mut harness = Harness::new(temporary.path());
        let dir = harness.dir.display().to_string();
        harness.run(&[
            "cluster",
            "init",
            &dir,
            "--no-passphrase",
            "--executor",
            "a",
            "--executor",
            "b",
            c,
            "c",
        ]);
        let members = NAMES.map(|name| Member::open(&harness.dir.join(name), &binaries()).unwrap());
        harness.apis = members.iter().map(|member| member.api().to_owned()).collect();
        let bank = Self { temporary, harness, members: members.into(), paid: 0 };
        bank.shell("for n in a b c; do cp -a $n $n.init; done");
        bank
    }

    fn founded(c: &str) -> Self {
        let mut bank = Self::init(c);
        bank.start(&[0, 1, 2]);
        bank.found();
        bank
    }

    fn found(&mut self) {
        assert!(self.operate("found", 0, &[]).0);
        self.harness.cli(0, &["key", "new", "alice", "--no-passphrase"]);
        self.wait_current();
        let register =
            ["user", "create", "alice", "--key", "alice", "--with-wallet", "--sponsor", "operator"];
        self.harness.cli(0, &register);
        self.pay(0);
        self.assert_recovered();
    }

    /// Runs `kanjo cluster COMMAND` on the directory of member `at`.
    fn operate(&self, command: &str, at: usize, more: &[&str]) -> (bool, Value) {
        let data = self.members[at].dir.display().to_string();
        self.harness.try_cli(at, &[&["cluster", command, "--data", &data], more].concat())
    }

    fn shell(&self, script: &str) {
        let status =
            Command::new("sh").args(["-ec", script]).current_dir(&self.harness.dir).status();
        assert!(status.unwrap().success(), "{script}");
    }

    fn start(&mut self, members: &[usize]) {
        for at in members {
            self.members[*at].start(Component::Sentinel).unwrap();
            self.members[*at].start(Component::Node).unwrap();
        }
        members.iter().for_each(|at| self.members[*at].wait_ready().unwrap());
    }

    fn kill(&mut self, members: &[usize]) {
        for component in [Component::Node, Component::Sentinel] {
            members.iter().for_each(|at| self.members[*at].kill(component));
        }
    }

    /// Resets a stopped member to its copy from `cluster init`.
    fn reset(&self, at: usize) {
        self.shell(&format!("rm -r {0}; cp -a {0}.init {0}", NAMES[at]));
    }

    fn pay(&mut self, at: usize) {
        wait("a leader is connected", || {
            let status = self.harness.status(at);
            status["leader"]
                .as_u64()
                .is_some_and(|it| status["nodes"][it as usize]["connected"] != false)
        });
        self.harness.pay(at, "1");
        self.paid += 1;
    }

    fn leader(&self, at: usize) -> usize {
        wait("there is a leader", || self.harness.status(at)["leader"].is_u64());
        self.harness.status(at)["leader"].as_u64().unwrap() as usize
    }

    fn log(&self, at: usize) -> String {
        std::fs::read_to_string(self.members[at].log(Component::Node)).unwrap()
    }

    fn readiness(&self, at: usize) -> String {
        self.get(at, "/health/ready")
    }

    fn get(&self, at: usize, path: &str) -> String {
        let address = self.members[at].file.listen().unwrap();
        let mut stream = std::net::TcpStream::connect(address).unwrap();
        let key = self.harness.authorization();
        let headers = format!("Host: {address}\r\nAuthorization: {key}\r\nConnection: close");
        write!(stream, "GET {path} HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }

    /// Waits until member `at` is in `state`, and asserts that it gives the reason everywhere.
    fn assert_held_back(&self, at: usize, state: &str, reason: &str) {
        wait(state, || self.harness.status(at)["recovery"]["state"] == state);
        let recovery = self.harness.status(at)["recovery"].clone();
        assert!(recovery["reason"].as_str().unwrap().contains(reason), "{recovery}");
        let readiness = self.readiness(at);
        assert!(readiness.starts_with("HTTP/1.1 503") && readiness.contains(reason), "{readiness}");
        let read = self.get(at, "/v1/tokens");
        let status = if self.members[at].is_executor() { "HTTP/1.1 503" } else { "HTTP/1.1 421" };
        assert!(read.starts_with(status), "it serves stale data: {read}");
        wait("the reason is logged", || self.log(at).contains(reason));
    }

    fn assert_no_election(&self, members: &[usize]) {
        let state = || {
            members
                .iter()
                .map(|at| self.harness.status(*at))
                .map(|it| (it["term"].clone(), it["heights"]["log"].clone()))
                .collect::<Vec<_>>()
        };
        let before = state();
        std::thread::sleep(ELECTION);
        assert_eq!(state(), before);
    }

    fn wait_current(&self) {
        for (at, name) in NAMES.iter().enumerate() {
            wait(&format!("{name} is current"), || {
                let status = self.harness.status(at);
                let heights = &status["heights"];
                status["recovery"].is_null()
                    && status["leader"].is_u64()
                    && heights["certified"] == heights["log"]
            });
        }
    }

    /// Asserts that all members come to hold one history with every acknowledged payment.
    fn assert_recovered(&self) {
        self.wait_current();
        wait("the members are identical", || self.harness.try_cli(0, &["cluster", "compare"]).0);
        assert_eq!(self.harness.balance(0), format!("{}000000", self.paid));
    }
}

#[test]
fn a_member_reset_to_its_initial_copy_does_not_fork_the_history_with_a_stale_one() {
    let mut bank = Bank::init("--executor");
    bank.start(&[0, 1]);
    bank.assert_held_back(0, "unfounded", "new or has been wiped");
    assert!(bank.readiness(0).contains("kanjo cluster found"));
    let (done, error) = bank.operate("found", 0, &["--timeout", "2"]);
    assert!(!done && error.to_string().contains("timeout"), "c is missing: {error}");
    bank.start(&[2]);
    bank.found();

    bank.kill(&[0]);
    bank.pay(1);
    bank.kill(&[1, 2]);
    bank.reset(2);
    // A copy that was taken while a request was pending does not repeat it.
    bank.shell("printf accept-loss > c/operator.request");
    bank.start(&[0, 2]);
    bank.assert_held_back(2, "recovering", "new or has been wiped");
    wait("c waits for b", || bank.readiness(2).contains("1 more intact voter(s) among b;"));
    let (done, error) = bank.operate("found", 2, &[]);
    assert!(!done && error.to_string().contains("already been founded"), "{error}");
    bank.assert_no_election(&[0, 2]);
    bank.kill(&[2]);
    bank.start(&[2]);
    bank.assert_held_back(2, "recovering", "new or has been wiped");

    bank.start(&[1]);
    bank.assert_recovered();
    // Without b, nothing is final unless c votes again.
    bank.kill(&[1]);
    bank.pay(0);
}

/// Runs the scenario above once for each damage, a script in the stopped member's directory.
fn survives(c: &str, damages: &[(&str, &str)]) {
    let mut bank = Bank::founded(c);
    for (damage, reason) in damages {
        bank.kill(&[2]);
        bank.shell("rm -rf c.old; cp -a c c.old");
        bank.start(&[2]);
        bank.assert_recovered();
        bank.kill(&[0]);
        bank.pay(1);
        bank.pay(1);
        // The watermark trails the state.
        std::thread::sleep(Duration::from_secs(2));
        bank.kill(&[1, 2]);
        bank.shell(&format!("cd c; {damage}"));
        bank.start(&[0, 2]);
        bank.assert_held_back(2, "recovering", reason);
        bank.assert_no_election(&[0, 2]);
        bank.start(&[1]);
        bank.assert_recovered();
    }
    bank.kill(&[1]);
    bank.pay(0);
}

#[test]
#[ignore = "slow: cargo xtask e2e cluster"]
fn an_executor_recovers_from_the_loss_of_any_part_of_its_directory() {
    let restore = "for d in log certificates state index; do rm -r $d; cp -a ../c.old/$d .; done";
    survives(
        "--executor",
        &[
            (&format!("rm -r {DATA}"), "new or has been wiped"),
            ("rm -r sentinel; cp -a ../c.init/sentinel .", "its sentinel has no record"),
            ("rm engine/leader.slot", "its Raft vote is for term 0"),
            (restore, "its log ends at height"),
            ("cd ..; rm -r c; cp -a c.old c", "restored from a backup"),
        ],
    );
}

#[test]
#[ignore = "slow: cargo xtask e2e cluster"]
fn a_witness_recovers_from_a_wiped_or_restored_directory() {
    let untar = "rm -r ./*; tar -C ../c.old --exclude '*.sock' -c . | tar -x";
    survives(
        "--witness",
        &[(&format!("rm -r {DATA}"), "wiped"), (untar, "restored from a backup")],
    );
}

#[test]
#[ignore = "slow: cargo xtask e2e cluster"]
fn a_wiped_follower_catches_up_under_the_same_leader_and_a_wiped_leader_under_the_next() {
    let mut bank = Bank::founded("--executor");
    let leader = bank.leader(0);
    let (follower, other) = ((leader + 1) % 3, (leader + 2) % 3);
    // More heights than a sentinel remembers.
    (0..80).for_each(|_| bank.pay(leader));
    let term = bank.harness.status(leader)["term"].clone();
    bank.kill(&[follower]);
    bank.shell(&format!("cd {}; rm -r {DATA}", NAMES[follower]));
    bank.start(&[follower]);
    bank.assert_recovered();
    assert_eq!((bank.leader(follower), &bank.harness.status(follower)["term"]), (leader, &term));
    assert!(!bank.log(follower).contains("refused to sign"), "{}", bank.log(follower));

    bank.kill(&[leader]);
    bank.reset(leader);
    bank.pay(other);
    bank.start(&[leader]);
    bank.assert_recovered();
    bank.kill(&[other]);
    bank.pay(leader);
}

#[test]
fn the_original_of_a_moved_member_does_not_fork_the_history_with_a_stale_one() {
    let mut bank = Bank::founded("--executor");
    bank.kill(&[2]);
    bank.shell("mv c c.original && cp -a c.original c");
    bank.start(&[2]);
    bank.assert_recovered();
    bank.kill(&[0]);
    bank.pay(1);
    bank.kill(&[1, 2]);
    bank.shell("rm -r c && mv c.original c");
    bank.start(&[2, 0]);
    bank.assert_held_back(2, "recovering", "a copy of its directory has run");
    bank.assert_no_election(&[0, 2]);
    bank.start(&[1]);
    bank.assert_recovered();
}

#[test]
#[ignore = "slow: cargo xtask e2e cluster"]
fn a_restored_machine_image_is_exposed_by_a_peer_that_knows_better() {
    let mut bank = Bank::founded("--executor");
    // Renaming keeps the files as they are, like a snapshot of the whole disk.
    bank.kill(&[2]);
    bank.shell("mv c c.image; cp -a c.image c");
    bank.start(&[2]);
    bank.assert_recovered();
    bank.kill(&[0]);
    bank.pay(1);
    bank.kill(&[2]);
    bank.shell("rm -r c; mv c.image c");
    bank.start(&[2]);
    bank.assert_held_back(2, "recovering", "its sentinel has no record");
    bank.start(&[0]);
    bank.assert_recovered();
}

#[test]
#[ignore = "slow: cargo xtask e2e cluster"]
fn only_an_operator_continues_after_two_members_are_wiped_or_all_are_copied() {
    let mut bank = Bank::founded("--executor");
    bank.kill(&[0, 1, 2]);
    [1, 2].into_iter().for_each(|at| bank.reset(at));
    bank.start(&[1, 2]);
    assert!(!bank.operate("found", 1, &["--timeout", "2"]).0, "a might have a history");
    let (done, error) = bank.operate("recover", 1, &["--accept-data-loss"]);
    assert!(!done && error.to_string().contains("any history"), "{error}");
    bank.start(&[0]);
    bank.assert_held_back(1, "recovering", "wiped");
    bank.assert_no_election(&[0, 1, 2]);
    assert!(!bank.operate("recover", 1, &[]).0, "the risk must be accepted");
    assert!(bank.operate("recover", 1, &["--accept-data-loss"]).0);
    bank.assert_recovered();

    bank.kill(&[0, 1, 2]);
    bank.shell("for n in a b c; do cp -a $n copy; rm -r $n; mv copy $n; done");
    bank.start(&[0, 1, 2]);
    (0..3).for_each(|at| bank.assert_held_back(at, "recovering", "is a copy"));
    (0..2).for_each(|at| assert!(bank.operate("recover", at, &["--accept-data-loss"]).0));
    bank.assert_recovered();
    bank.pay(2);
}

#[test]
#[ignore = "slow: cargo xtask e2e cluster"]
fn a_fork_is_reported_first_and_stops_every_node_that_sees_it() {
    let mut bank = Bank::founded("--executor");
    bank.kill(&[0]);
    (0..3).for_each(|_| bank.pay(1));
    wait("b holds the payments", || bank.harness.balance(1) == "4000000");
    // Certificates are written behind.
    std::thread::sleep(Duration::from_secs(1));
    bank.kill(&[1, 2]);
    bank.reset(2);
    bank.start(&[0, 2]);
    assert!(bank.operate("recover", 2, &["--accept-data-loss"]).0);
    // Until c passes the end of b's history, its own vote there would send it into recovery again.
    (0..6).for_each(|_| bank.pay(0));

    // Cut off from its peers, b keeps running with the other history.
    bank.members[1].node_args =
        ["--peer-listen=127.0.0.1:0", "--peer-via=a=127.0.0.1:1", "--peer-via=c=127.0.0.1:1"]
            .map(String::from)
            .into();
    bank.start(&[1]);
    let (done, compared) = bank.harness.try_cli(0, &["cluster", "compare"]);
    assert!(
        !done && compared["result"] == "forked" && compared["identical"] == false,
        "{compared}"
    );
    let mut compare = Command::new(kanjo_harness::program());
    compare.args(["--node", &bank.harness.apis[0], "--home"]).arg(&bank.harness.home);
    let text =
        String::from_utf8(compare.args(["cluster", "compare"]).output().unwrap().stdout).unwrap();
    assert!(text.starts_with("✗ the history has forked"), "{text}");

    bank.kill(&[1]);
    bank.members[1].node_args.clear();
    bank.start(&[1]);
    for at in 0..3 {
        assert!(!RunningProcess::from(bank.members[at].node.take().unwrap()).wait_for_exit());
        assert!(bank.log(at).contains("the history has forked"), "{}", bank.log(at));
        let evidence = std::fs::read_to_string(bank.members[at].dir.join("fork.json")).unwrap();
        let evidence: Value = serde_json::from_str(&evidence).unwrap();
        assert_ne!(evidence["ours"]["header"], evidence["theirs"]["header"]);
    }
    bank.members[1].start(Component::Node).unwrap();
    let error = bank.members[1].wait_ready().unwrap_err();
    assert!(error.message.contains("has seen the history fork"), "{error:?}");

    // The operator lets the history of a and c stand.
    bank.kill(&[0, 1, 2]);
    bank.shell("mv b b.evidence; cp -a b.init b; rm a/fork.json c/fork.json");
    bank.start(&[0, 1, 2]);
    bank.paid -= 3;
    bank.assert_recovered();
}
