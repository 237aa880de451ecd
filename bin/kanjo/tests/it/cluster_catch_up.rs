//! An empty node and a lagging node both catch up and start voting automatically, the latter while
//! the cluster is under full load. `KANJO_TEST_PAYMENTS` sets the number of payments to catch up
//! with. Times are printed but never asserted.

use kanjo_harness::load::Load;
use kanjo_harness::{Harness, TestMember, wait_for};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// A generous timeout that only detects a node that never catches up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);

fn payments() -> u64 {
    std::env::var("KANJO_TEST_PAYMENTS").map_or(20_000, |text| text.parse().expect("a number"))
}

/// Makes at least `count` more payments and returns the elapsed time.
fn pay(load: &Load, count: u64) -> Duration {
    let (before, start) = (load.paid.load(Ordering::Relaxed), Instant::now());
    load.run(|| load.paid.load(Ordering::Relaxed) - before >= count);
    start.elapsed()
}

fn height(harness: &Harness, at: usize) -> u64 {
    let (_, status) = harness.try_cli(at, &["cluster", "status"]);
    status["heights"]["certified"].as_u64().unwrap_or(0)
}

fn wait_until_voting(harness: &Harness, name: &str) {
    wait_for(CATCH_UP_TIMEOUT, &format!("{name} votes"), || {
        harness.member_status(0, name) == "voting"
    });
}

#[test]
#[ignore = "slow: cargo xtask e2e cluster"]
fn nodes_catch_up_under_load() {
    let temporary = tempfile::tempdir().expect("a directory");
    let mut harness = Harness::new(temporary.path());
    let dev = harness.dev(&["--no-gateway"]);
    harness.cli(0, &["key", "new", "alice", "--no-passphrase"]);
    let alice = harness.cli(0, &["user", "create", "alice", "--key", "alice", "--with-wallet"]);
    let wallet = kanjo_harness::find(&alice, "wallet").expect("a wallet").clone();
    let load = Load::new(&harness, &harness.apis.join(","), &wallet);
    let count = payments();
    let took = pay(&load, count);
    println!("{count} payments in {took:?}, height {}", height(&harness, 0));

    // An empty node joins an idle cluster.
    let mut fourth = TestMember::join(&mut harness, "node-4", 1, &[]);
    fourth.admit(&harness, &harness.apis[0]);
    let start = Instant::now();
    fourth.start();
    wait_until_voting(&harness, "node-4");
    println!("an empty node caught up and started voting after {:?}", start.elapsed());

    // The node stays offline until it is ejected, then returns while the cluster is under load.
    // Only a floor below the default permits an ejection.
    harness.cli(0, &["cluster", "floor", "--signers", "2", "--executors", "2", "--reason", "test"]);
    fourth.take_node().kill();
    harness.wait_for_status(0, "node-4", "ejected");
    let took = pay(&load, count);
    println!("{count} more payments in {took:?}, height {}", height(&harness, 0));
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let (load, done) = (&load, &done);
        let paying = scope.spawn(move || load.run(|| done.load(Ordering::Relaxed)));
        let (start, before) = (Instant::now(), load.paid.load(Ordering::Relaxed));
        let behind = height(&harness, 0);
        fourth.start();
        wait_until_voting(&harness, "node-4");
        let paid = load.paid.load(Ordering::Relaxed) - before;
        let more = height(&harness, 0) - behind;
        println!(
            "it rejoined and started voting after {:?}; meanwhile {paid} payments in {more} blocks",
            start.elapsed()
        );
        done.store(true, Ordering::Relaxed);
        paying.join().expect("every payment was answered");
    });
    let paid = load.paid.load(Ordering::Relaxed).to_string();
    (0..4).for_each(|at| {
        kanjo_harness::wait("all nodes show all payments", || harness.balance(at) == paid);
    });
    harness.assert_identical(0, 4);
    fourth.stop();
    dev.stop();
}
