//! Tests of timers and system transactions: on an idle ledger, across restarts, and in the audit.
#![allow(missing_docs)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

use crate::common;

use common::forgery::{FORGED_HEIGHT, Forger, Forgery, finding};
use common::money::{record, reserve, schedule, signed, submit_ok};
use common::{
    GENESIS_BALANCE, ManualClock, NOON, TestLedger, VSM, balance, client, get, wait_until,
    with_timeout,
};
use kanjo_client::{Client, Page};
use kanjo_node::RunningNode;
use kanjo_store::disk::RealDisk;
use kanjo_store::faults::FaultyDisk;
use kanjo_types::record::auxiliary::{PendingStatus, ScheduleStatus};
use kanjo_types::stored::decode_signed;
use kanjo_types::transaction::LEDGER;
use kanjo_types::{Operation, PendingId, Record, ResultCode, ScheduleId, SignedTransaction, codec};
use std::sync::Arc;
use std::time::Duration;

fn stop(node: RunningNode) {
    with_timeout("stop", move || node.stop()).expect("a clean stop");
}

/// Sleeps long enough for the node to poll its timers.
fn wait_for_timer_poll() {
    std::thread::sleep(Duration::from_millis(150));
}

fn pending(node: &RunningNode, id: PendingId) -> PendingStatus {
    match record(node.address(), "pending_payments", id).record {
        Record::Pending(pending) => pending.status,
        other => panic!("{other:?}"),
    }
}

fn paid(node: &RunningNode, id: ScheduleId) -> (u32, ScheduleStatus) {
    match record(node.address(), "schedules", id).record {
        Record::Schedule(schedule) => (schedule.paid, schedule.status),
        other => panic!("{other:?}"),
    }
}

/// Returns, for each transaction of a block, whether it is a system transaction, and its result.
fn block(client: &Client, height: u64) -> Vec<(bool, ResultCode)> {
    let ids = client.block(height).expect("a block").transactions;
    let describe = |id| {
        let view = client.transaction(id).expect("a transaction");
        (view.transaction.body.author == LEDGER, view.result)
    };
    ids.into_iter().map(describe).collect()
}

/// Creates a pending payment of 100 from wallet 0 that expires at NOON + 1 s, and a schedule of
/// three payments of 10 from wallet 1, one a minute from NOON + 2 s.
fn create_timers(ledger: &TestLedger, client: &Client) -> (PendingId, ScheduleId) {
    let id =
        submit_ok(client, &signed(ledger, 0, vec![reserve(ledger, VSM, 0, 1, 100, NOON + 1_000)]));
    let pending = PendingId::derive(id, 0, 0);
    let id =
        submit_ok(client, &signed(ledger, 1, vec![schedule(ledger, VSM, 1, 2, NOON + 2_000, 3)]));
    (pending, ScheduleId::derive(id, 0, 0))
}

#[test]
fn timers_fire_without_traffic_and_survive_restarts() {
    let (ledger, clock) = (TestLedger::new(3), ManualClock::at(NOON));
    let node = ledger.start_with_clock(clock.clone());
    let (reserved, schedule_id) = create_timers(&ledger, &client(&node));
    assert_eq!(balance(&client(&node), ledger.wallets[0], VSM), GENESIS_BALANCE - 100);
    // In its last millisecond it is still open, and no empty block is produced.
    clock.set(NOON + 1_000);
    wait_for_timer_poll();
    assert_eq!((pending(&node, reserved), node.height()), (PendingStatus::Open, 2));
    clock.set(NOON + 1_001);
    wait_until("it expires", || pending(&node, reserved) == PendingStatus::Expired);
    assert_eq!(node.height(), 3);
    assert_eq!(block(&client(&node), 3), [(true, ResultCode::Ok)]);
    assert_eq!(client(&node).block(3).expect("a block").header.time_ms, NOON + 1_001);
    assert_eq!(balance(&client(&node), ledger.wallets[0], VSM), GENESIS_BALANCE);
    let metrics = get(node.address(), "/metrics").text();
    assert!(metrics.contains("kanjo_transactions_total 3"), "{metrics}");
    stop(node);
    // The restarted node has only the rebuilt timer queue to go by.
    let node = ledger.start_with_clock(clock.clone());
    wait_for_timer_poll();
    assert_eq!((paid(&node, schedule_id), node.height()), ((0, ScheduleStatus::Active), 3));
    clock.set(NOON + 2_000);
    wait_until("it pays", || paid(&node, schedule_id).0 == 1);
    assert_eq!(balance(&client(&node), ledger.wallets[2], VSM), GENESIS_BALANCE + 10);
    stop(node);
    // Two payments fall due while the node is stopped; both are executed after the restart.
    clock.set(NOON + 122_500);
    let node = ledger.start_with_clock(clock.clone());
    wait_until("it ends", || paid(&node, schedule_id) == (3, ScheduleStatus::Ended));
    assert_eq!(balance(&client(&node), ledger.wallets[2], VSM), GENESIS_BALANCE + 30);
    let height = node.height();
    clock.set(NOON + 900_000);
    wait_for_timer_poll();
    assert_eq!(node.height(), height, "nothing is due any more");
    let status = client(&node).status().expect("a status");
    assert_eq!(status.transactions, 2 + 4);
    assert_eq!(
        (status.rows.auxiliary["pending_payments"], status.rows.auxiliary["schedules"]),
        (1, 1)
    );
    stop(node);
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

#[test]
fn timers_are_recovered_alike_from_the_state_store_and_from_the_log() {
    let kinds: [&[&str]; 3] = [&[], &["state"], &["state", "index"]];
    for lost in kinds {
        let (ledger, clock) = (TestLedger::new(3), ManualClock::at(NOON));
        let node = ledger.start_with_clock(clock.clone());
        let (reserved, schedule_id) = create_timers(&ledger, &client(&node));
        stop(node);
        // Add blocks above that shutdown's flush: two more reservations, one of which is voided.
        let node = ledger.start_with_clock(clock.clone());
        let operations = vec![
            reserve(&ledger, VSM, 2, 1, 7, NOON + 1_500),
            reserve(&ledger, VSM, 2, 1, 5, NOON + 1_500),
        ];
        let id = submit_ok(&client(&node), &signed(&ledger, 2, operations));
        let second = [PendingId::derive(id, 0, 0), PendingId::derive(id, 1, 0)];
        let void = Operation::Void { pending: second[1] };
        submit_ok(&client(&node), &signed(&ledger, 1, vec![void]));
        stop(node);
        for name in lost {
            std::fs::remove_dir_all(ledger.data().join(name)).expect("removed");
        }
        let node = ledger.start_with_clock(clock.clone());
        clock.set(NOON + 130_000);
        wait_until("all is done", || {
            pending(&node, reserved) == PendingStatus::Expired
                && pending(&node, second[0]) == PendingStatus::Expired
                && paid(&node, schedule_id) == (3, ScheduleStatus::Ended)
        });
        assert_eq!(pending(&node, second[1]), PendingStatus::Voided);
        let held = ledger.balances(&client(&node));
        assert_eq!(held, [GENESIS_BALANCE, GENESIS_BALANCE - 30, GENESIS_BALANCE + 30]);
        stop(node);
        ledger.assert_audit_clean(Arc::new(RealDisk));
    }
}

#[test]
fn system_transactions_come_first_in_a_block_and_count_towards_its_limit() {
    let (ledger, clock) = (TestLedger::new(3), ManualClock::at(NOON));
    let mut config = ledger.config();
    // Only a full block closes before a submission times out.
    config.block_interval_ms = 600_000;
    config.closes_blocks_early = false;
    config.block_transactions_max = 4;
    let node = kanjo_node::start_with(config, Arc::new(RealDisk), clock.clone()).expect("starts");
    let reserves = |count| {
        let reserve = || reserve(&ledger, VSM, 0, 1, 1, NOON + 1_000);
        signed(&ledger, 0, (0..count).map(|_| reserve()).collect())
    };
    let pay = || signed(&ledger, 1, vec![ledger.transfer(1, 2, 1)]);
    common::submit_all(&client(&node), &[reserves(2), pay(), pay(), pay()]);
    clock.set(NOON + 1_001);
    wait_for_timer_poll();
    // The block opened by the two expiries is still open; these two payments fill it.
    common::submit_all(&client(&node), &[pay(), pay()]);
    let ok = |by_ledger| (by_ledger, ResultCode::Ok);
    assert_eq!(block(&client(&node), 2), [ok(true), ok(true), ok(false), ok(false)]);
    // More expiries at once than the block limit still go into a single block.
    clock.set(NOON);
    let operations = (0..6).map(|_| reserve(&ledger, VSM, 0, 1, 1, NOON + 2_000)).collect();
    common::submit_all(&client(&node), &[signed(&ledger, 0, operations), pay(), pay(), pay()]);
    clock.set(NOON + 2_001);
    wait_until("they expire", || node.height() == 4);
    assert_eq!(block(&client(&node), 4), [ok(true); 6]);
    stop(node);
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

#[test]
fn a_schedule_records_failed_runs_and_the_payee_stream_sees_successful_ones() {
    let (ledger, clock) = (TestLedger::new(3), ManualClock::at(NOON));
    let node = ledger.start_with_clock(clock.clone());
    let empty = ledger.transfer(1, 2, GENESIS_BALANCE - 15);
    let operations = vec![empty, schedule(&ledger, VSM, 1, 0, NOON + 1_000, 2)];
    let id = submit_ok(&client(&node), &signed(&ledger, 1, operations));
    let schedule_id = ScheduleId::derive(id, 1, 0);
    let mut changes = client(&node).stream_wallet(ledger.wallets[0], None).expect("a stream");
    clock.set(NOON + 65_000);
    wait_until("it ends", || paid(&node, schedule_id).1 == ScheduleStatus::Ended);
    let Record::Schedule(record) = record(node.address(), "schedules", schedule_id).record else {
        panic!("a schedule")
    };
    assert_eq!(record.last_attempt.map(|run| run.result), Some(ResultCode::InsufficientFunds));
    assert_eq!(record.paid, 1);
    let change =
        with_timeout("the stream", move || changes.next().expect("open").expect("a change"));
    assert_eq!(change.entries[0].balance, Some(kanjo_types::Amount(GENESIS_BALANCE + 10).into()));
    let page = Page { before: None, limit: None };
    let history = client(&node).history(ledger.wallets[0], VSM, page).expect("a history");
    assert_eq!(history.versions.len(), 2);
    stop(node);
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

/// Returns a log whose forged block starts with two expiries and has two payments; the next block
/// has one payment.
fn recorded_history() -> Forgery {
    let (ledger, disk) = (TestLedger::new(3), FaultyDisk::new(0));
    let clock = ManualClock::at(NOON);
    let mut config = ledger.config();
    config.block_interval_ms = 400;
    config.closes_blocks_early = false;
    let disk_ = Arc::new(disk.clone());
    let node = kanjo_node::start_with(config, disk_, clock.clone()).expect("starts");
    let pay = || signed(&ledger, 1, vec![ledger.transfer(1, 2, 1)]);
    submit_ok(&client(&node), &pay());
    let reserve = |amount| reserve(&ledger, VSM, 0, 1, amount, NOON + 1_000);
    submit_ok(&client(&node), &signed(&ledger, 0, vec![reserve(3), reserve(4)]));
    clock.set(NOON + 1_001);
    wait_for_timer_poll();
    common::submit_all(&client(&node), &[pay(), pay()]);
    submit_ok(&client(&node), &pay());
    node.stop().expect("a clean stop");
    let forgery = Forgery::of(ledger, disk);
    let counts: Vec<usize> = forgery.blocks.iter().map(|block| block.entries.len()).collect();
    assert_eq!(counts, [0, 1, 1, 4, 1]);
    forgery
}

#[test]
fn the_audit_detects_omitted_moved_or_forged_system_transactions() {
    let mut forgery = recorded_history();
    let report = forgery.audit_as(Forger::Voter);
    assert_eq!((report.ok, report.transactions), (true, 7), "{:?}", report.first_error);
    let original = forgery.blocks.clone();
    type Forge = fn(&mut Forgery);
    let forges: [(&str, Forge, u32, &str); 7] = [
        (
            "left out",
            |forgery| drop(forgery.blocks[FORGED_HEIGHT].entries.remove(0)),
            0,
            "system transaction",
        ),
        (
            "all left out",
            |forgery| drop(forgery.blocks[FORGED_HEIGHT].entries.drain(..2)),
            0,
            "system transaction",
        ),
        (
            "moved after a payment",
            |forgery| forgery.blocks[FORGED_HEIGHT].entries.swap(1, 2),
            1,
            "system transaction id",
        ),
        (
            "in another order",
            |forgery| forgery.blocks[FORGED_HEIGHT].entries.swap(0, 1),
            0,
            "system transaction",
        ),
        ("of something else", forge_another, 0, "system transaction id"),
        ("with other rows", forge_rows, 1, "row"),
        ("once more at the end", forge_again, 4, "not due"),
    ];
    for (what, forge, position, words) in forges {
        for forger in [Forger::Content, Forger::Header, Forger::Voter] {
            forgery.blocks.clone_from(&original);
            forge(&mut forgery);
            let found = finding(&forgery.audit_as(forger), FORGED_HEIGHT);
            let text = format!("{}: {}", found.record, found.problem);
            if forger == Forger::Voter {
                assert_eq!(found.position, Some(position), "{what}: {found:?}");
                assert!(text.contains(words), "{what}: {text}");
            }
        }
    }
}

/// Forges the expiry of a pending payment that does not exist.
fn forge_another(forgery: &mut Forgery) {
    let entry = &mut forgery.blocks[FORGED_HEIGHT].entries[0];
    let (mut signed, _): (SignedTransaction, _) = decode_signed(&entry.raw).expect("a transaction");
    signed.body.operations = vec![Operation::ExpirePending { pending: PendingId([9; 16]) }];
    entry.raw = codec::to_bytes(&signed).into();
    entry.record.id = signed.body.id();
    entry.hash = Record::Transaction(entry.record.clone().into()).hash();
}

/// Forges an expiry that returns more than was reserved.
fn forge_rows(forgery: &mut Forgery) {
    let rows = &mut forgery.blocks[FORGED_HEIGHT].entries[1].rows;
    let row = rows.iter_mut().find(|row| matches!(row.record, Record::WalletState(_)));
    let row = row.expect("a state");
    let Record::WalletState(state) = &mut row.record else { panic!("a state") };
    state.balance.0 += 1;
    row.hash = row.record.hash();
}

fn forge_again(forgery: &mut Forgery) {
    let entry = forgery.blocks[FORGED_HEIGHT].entries[0].clone();
    forgery.blocks[FORGED_HEIGHT].entries.push(entry);
}

#[test]
fn an_idle_node_does_not_wait_for_the_block_interval() {
    let ledger = TestLedger::new(2);
    let mut config = ledger.config();
    // Nothing else closes a block before the client gives up.
    config.block_interval_ms = 3_600_000;
    let node = kanjo_node::start(config).expect("starts");
    let client = client(&node);
    for _ in 0..3 {
        submit_ok(&client, &ledger.pay(0, 1, 1));
    }
    assert_eq!(client.status().expect("a status").height, 3);
    node.stop().expect("a clean stop");
}
