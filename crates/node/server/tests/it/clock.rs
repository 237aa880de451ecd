//! Tests of a single node whose wall clock is wrong.

use crate::common::money::{reserve, schedule, signed, submit_ok};
use crate::common::*;
use kanjo_node::RunningNode;
use kanjo_store::disk::RealDisk;
use std::sync::Arc;

const HOUR: u64 = 3_600_000;
const YEAR: i64 = 365 * 86_400_000;

/// Starts a node with a hold and a schedule of 12 payments that fall due in an hour.
fn start() -> (TestLedger, Arc<ManualClock>, RunningNode) {
    let (ledger, clock, node) = money::start(3);
    let due = NOON + HOUR;
    let timers = vec![reserve(&ledger, VSM, 0, 1, 100, due), schedule(&ledger, VSM, 0, 2, due, 12)];
    submit_ok(&client(&node), &signed(&ledger, 0, timers));
    (ledger, clock, node)
}

fn alert(node: &RunningNode) -> Option<String> {
    client(node).status().unwrap().clock.alert.map(|alert| alert.code)
}

/// Asserts that a payment dated by a correct clock succeeds, and that no timer has run before it.
fn assert_unharmed(ledger: &TestLedger, node: &RunningNode) {
    let before = client(node).status().unwrap().transactions;
    submit_ok(&client(node), &signed(ledger, 1, vec![ledger.transfer(1, 0, 1)]));
    let status = client(node).status().unwrap();
    assert_eq!((status.time_ms, status.transactions), (NOON, before + 1));
    assert_eq!((ledger.balances(&client(node))[2], status.not_ready), (GENESIS_BALANCE, None));
}

#[test]
fn a_jump_pays_nothing_early_and_stops_no_payment_even_across_a_restart() {
    let (ledger, clock, mut node) = start();
    for error_ms in [YEAR, 8 * HOUR as i64, -YEAR] {
        clock.set_error(error_ms);
        for restarts in [false, true] {
            if restarts {
                node.stop().unwrap();
                node = ledger.start_with_clock(clock.clone());
            }
            assert_unharmed(&ledger, &node);
            assert_eq!(alert(&node).as_deref(), Some("jumped"));
            assert!(get(node.address(), "/metrics").text().contains("kanjo_clock_alert 1"));
        }
        clock.set_error(0);
        assert_eq!(alert(&node), None);
    }
    money::stop_and_audit(&ledger, node);
}

#[test]
fn a_confirmed_jump_runs_what_is_due_and_survives_a_kill() {
    let (ledger, clock, node) = start();
    clock.set_error(2 * HOUR as i64);
    let anonymous = client(&node).confirm_clock(NOON + 2 * HOUR);
    assert!(matches!(anonymous, Err(kanjo_client::ClientError::Refused { status: 401 | 403, .. })));
    let admin = admin(&ledger.data());
    let error = admin.confirm_clock(NOON).expect_err("the clock shows another time");
    assert_eq!(error.code(), Some("clock_mismatch"));
    assert_unharmed(&ledger, &node);
    assert_eq!(admin.confirm_clock(NOON + 2 * HOUR).unwrap().alert, None);
    let file = ledger.data().join("clock");
    let after_a_kill = std::fs::read(&file).unwrap();
    wait_until("all is paid", || ledger.balances(&client(&node))[2] == GENESIS_BALANCE + 120);
    node.stop().unwrap();
    std::fs::write(&file, after_a_kill).unwrap();
    let node = ledger.start_with_clock(clock);
    assert_eq!(alert(&node), None);
    money::stop_and_audit(&ledger, node);
}

#[test]
fn after_a_reboot_an_implausible_clock_makes_no_block_until_it_is_corrected_or_confirmed() {
    let (ledger, clock, mut node) = start();
    for (error_ms, damages_file) in [(8 * HOUR as i64, false), (-YEAR, false), (YEAR, true)] {
        node.stop().unwrap();
        if damages_file {
            std::fs::write(ledger.data().join("clock"), [7; 60]).unwrap();
        }
        clock.reboot();
        clock.set_error(error_ms);
        node = ledger.start_with_clock(clock.clone());
        assert_eq!(alert(&node).as_deref(), Some("unconfirmed"));
        let ready = get(node.address(), "/health/ready");
        assert!(ready.status == 503 && ready.text().starts_with("clock: "), "{}", ready.text());
        let payment = framed(&[signed(&ledger, 1, vec![ledger.transfer(1, 0, 1)])]);
        money::assert_code(&post_binary(node.address(), &payment), 503, "no_leader");
        assert_eq!(ledger.balances(&client(&node))[2], GENESIS_BALANCE, "reads go on");
        clock.set_error(0);
        assert_unharmed(&ledger, &node);
    }
    node.stop().unwrap();
    clock.reboot();
    clock.set(NOON + 2 * HOUR);
    let mut config = ledger.config();
    config.confirmed_time_ms = Some(NOON + 2 * HOUR - 30_000);
    let node = kanjo_node::start_with(config, Arc::new(RealDisk), clock).unwrap();
    wait_until("all is paid", || ledger.balances(&client(&node))[2] == GENESIS_BALANCE + 120);
    money::stop_and_audit(&ledger, node);
}

#[test]
fn a_ledger_waits_for_its_genesis_time_and_needs_no_recent_block() {
    let ledger = TestLedger::new(3);
    let clock = ManualClock::at(ledger.genesis.time_ms - HOUR);
    let node = ledger.start_with_clock(clock.clone());
    assert_eq!(alert(&node).as_deref(), Some("behind_ledger"));
    assert_eq!(get(node.address(), "/health/ready").status, 503);
    clock.set(NOON);
    assert_unharmed(&ledger, &node);
    clock.set(NOON + 1_000 * HOUR);
    node.stop().unwrap();
    clock.reboot();
    let node = ledger.start_with_clock(clock);
    assert_eq!(alert(&node), None, "it ran until just now, although its last block is old");
    money::stop_and_audit(&ledger, node);
}
