//! The real binaries under libfaketime: a wrong clock pays nothing early and stops no payment.

use kanjo_cli_devnet::launch::{Cluster, Component};
use kanjo_harness::{Harness, RunningProcess, binaries, wait};
use serde_json::Value;
use std::path::{Path, PathBuf};

/// The clock of one process, which the test sets through a file.
struct FakeClock(PathBuf);

impl FakeClock {
    fn new(file: PathBuf) -> Self {
        let clock = Self(file);
        clock.set("+0");
        clock
    }

    /// Sets the error, such as `+365d`.
    fn set(&self, offset: &str) {
        let temporary = self.0.with_extension("new");
        std::fs::write(&temporary, offset).unwrap();
        std::fs::rename(temporary, &self.0).unwrap();
    }

    fn environment(&self, fakes_monotonic: bool) -> Vec<(String, String)> {
        let library =
            kanjo_testing::faketime::library().expect("`cargo xtask tools` installs faketime");
        [
            ("LD_PRELOAD", library.as_str()),
            ("FAKETIME_TIMESTAMP_FILE", self.0.to_str().unwrap()),
            ("FAKETIME_NO_CACHE", "1"),
            ("FAKETIME_DONT_FAKE_MONOTONIC", if fakes_monotonic { "0" } else { "1" }),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into()
    }
}

/// Creates alice, a hold that expires in an hour, and 12 monthly payments to her from tomorrow.
fn create_timers(harness: &Harness) {
    harness.cli(0, &["key", "new", "alice", "--no-passphrase"]);
    harness.cli(0, &["user", "create", "alice", "--key", "alice", "--with-wallet"]);
    for command in [
        "schedule new operator alice 100 --token VSM --first 1d --every 1month --times 12",
        "hold create operator alice 5 --token VSM --expires-in 1h",
    ] {
        harness.cli(0, &command.split(' ').collect::<Vec<_>>());
    }
}

/// Pays through node `at`, and asserts that no timer has run and no block is dated in the future.
fn assert_unharmed(harness: &Harness, at: usize, payments: &mut u64) {
    harness.pay(at, "1");
    *payments += 1;
    assert_eq!(harness.balance(at), (*payments * 1_000_000).to_string());
    let time_ms = harness.cli(at, &["status"])["time_ms"].as_u64().unwrap();
    assert!(time_ms <= kanjo_client::now_ms() + 5_000);
}

fn wait_for_alert(harness: &Harness, at: usize, code: Option<&str>) {
    wait(&format!("the clock alert of node {at} is {code:?}"), || {
        let (is_ok, status) = harness.try_cli(at, &["status"]);
        is_ok && status["clock"]["alert"]["code"].as_str() == code && status["not_ready"].is_null()
    });
}

/// Confirms the time that the system clock of node `at`, which runs in `data`, shows.
fn confirm(harness: &Harness, at: usize, data: &Path) -> (bool, Value) {
    let time_ms = harness.cli(at, &["status"])["clock"]["system_time_ms"].as_u64().unwrap();
    let time = jiff::Timestamp::from_second((time_ms / 60_000 * 60).cast_signed()).unwrap();
    let time = time.to_string();
    harness.try_cli(at, &["node", "confirm-clock", "--data", data.to_str().unwrap(), &time])
}

fn start_dev(
    harness: &mut Harness,
    dir: &Path,
    environment: Vec<(String, String)>,
) -> RunningProcess {
    let mut command = harness.command(&["dev", "--no-sql", "--listen", "127.0.0.1:0", "--data"]);
    command.arg(dir.join("dev")).envs(environment);
    let node = RunningProcess::start(command);
    harness.apis = vec![node.announcement["api"].as_str().unwrap().to_owned()];
    node
}

#[test]
fn a_single_node_follows_a_jump_only_when_it_is_confirmed() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    let (mut harness, clock) = (Harness::new(dir), FakeClock::new(dir.join("clock")));
    let mut payments = 0;
    let node = start_dev(&mut harness, dir, clock.environment(false));
    create_timers(&harness);
    for offset in ["+8h", "-365d", "+0", "+365d"] {
        clock.set(offset);
        wait_for_alert(&harness, 0, (offset != "+0").then_some("jumped"));
        assert_unharmed(&harness, 0, &mut payments);
    }
    node.kill();

    // With a monotonic clock that jumps, the process's own timers fail. The ledger must survive.
    clock.set("+0");
    let node = start_dev(&mut harness, dir, clock.environment(true));
    clock.set("+365d");
    wait_for_alert(&harness, 0, Some("jumped"));
    node.kill();

    let node = start_dev(&mut harness, dir, clock.environment(false));
    wait_for_alert(&harness, 0, Some("jumped"));
    assert_unharmed(&harness, 0, &mut payments);
    clock.set("+2d");
    let (is_confirmed, answer) = confirm(&harness, 0, &dir.join("dev"));
    assert!(is_confirmed, "{answer}");
    let expected = ((payments + 100) * 1_000_000).to_string();
    wait("the first instalment is paid", || harness.balance(0) == expected);
    node.terminate();
}

#[test]
fn a_cluster_outlives_wrong_clocks() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    let mut harness = Harness::new(dir);
    let dev = harness.dev(&["--no-gateway"]);
    create_timers(&harness);
    dev.stop();
    let dirs = [1, 2, 3].map(|n| harness.dir.join(format!("node-{n}")));
    let clocks = [1, 2, 3].map(|n| FakeClock::new(dir.join(format!("clock-{n}"))));
    let mut cluster = Cluster::open(&dirs, &binaries()).unwrap();
    for (member, clock) in cluster.members.iter_mut().zip(&clocks) {
        member.node_env = clock.environment(false);
    }
    cluster.start().unwrap();
    let leader = || {
        let mut leader = None;
        wait("there is a leader", || {
            leader = harness.status(0)["leader"].as_u64();
            leader.is_some()
        });
        usize::try_from(leader.unwrap()).unwrap()
    };
    let mut restart = |n: usize, fakes_monotonic| {
        let member = &mut cluster.members[n];
        member.kill(Component::Node);
        // Without this file only the peers know the time, as after a reboot.
        std::fs::remove_file(member.dir.join("clock")).unwrap();
        member.node_env = clocks[n].environment(fakes_monotonic);
        member.start(Component::Node).and_then(|()| member.wait_ready()).unwrap();
    };

    // The leader's clock jumps, and it restarts with that clock.
    let (wrong, mut payments) = (leader(), 0);
    let other = (wrong + 1) % 3;
    clocks[wrong].set("+365d");
    wait_for_alert(&harness, wrong, Some("jumped"));
    assert_unharmed(&harness, wrong, &mut payments);
    assert!(!confirm(&harness, wrong, &dirs[wrong]).0, "the majority has another time");
    restart(wrong, false);
    wait_for_alert(&harness, wrong, Some("jumped"));
    assert_unharmed(&harness, wrong, &mut payments);

    // Its monotonic clock jumps as well.
    clocks[wrong].set("+0");
    restart(wrong, true);
    wait_for_alert(&harness, wrong, None);
    clocks[wrong].set("+365d");
    assert_unharmed(&harness, other, &mut payments);
    clocks[wrong].set("+0");
    assert_unharmed(&harness, other, &mut payments);
    restart(wrong, false);

    // All clocks jump together, which counts only once it is confirmed.
    (0..3).for_each(|n| wait_for_alert(&harness, n, None));
    clocks.iter().for_each(|clock| clock.set("+2d"));
    (0..3).for_each(|n| wait_for_alert(&harness, n, Some("jumped")));
    assert_unharmed(&harness, other, &mut payments);
    wait("the jump is confirmed", || confirm(&harness, other, &dirs[other]).0);
    (0..3).for_each(|n| wait_for_alert(&harness, n, None));
    let expected = ((payments + 100) * 1_000_000).to_string();
    wait("the first instalment is paid", || harness.balance(wrong) == expected);
}
