//! Bounds on failover, in simulated time. The transport notices these partitions only after 5 s.

use kanjo_sim::failover::{Isolation, measure};

fn assert_replaced_within(isolation: Isolation, seeds: u64, bound_ms: u128) {
    let stalls = (0..seeds).map(|seed| measure(seed, isolation).map(|stall| stall.as_millis()));
    let stalls_ms: Result<Vec<u128>, _> = stalls.collect();
    let summary = format!("{isolation:?}: {stalls_ms:?}");
    println!("{summary}");
    assert!(stalls_ms.is_ok_and(|all| all.iter().all(|ms| *ms <= bound_ms)), "{summary}");
}

#[test]
fn a_leader_that_is_heard_but_hears_nothing_is_replaced_before_its_connections_time_out() {
    assert_replaced_within(Isolation::Deaf, 4, 3_500);
}

#[test]
fn a_leader_that_is_not_heard_is_replaced_within_a_second_and_a_half() {
    assert_replaced_within(Isolation::Mute, 4, 1_500);
}

#[test]
fn a_leader_whose_log_hangs_is_replaced_within_three_and_a_half_seconds() {
    assert_replaced_within(Isolation::HungLog, 1, 3_500);
}

#[test]
fn a_leader_that_waits_for_a_hung_flush_is_replaced_within_four_seconds() {
    assert_replaced_within(Isolation::HungStateStore, 1, 4_000);
}
