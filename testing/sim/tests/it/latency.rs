//! The number of one-way delays that a payment waits for, in simulated time.

use kanjo_sim::latency::measure;
use kanjo_sim::net::NetworkConditions;
use kanjo_sim::time::ms;
use std::time::Duration;

const LINK_DELAY: Duration = ms(50);

#[test]
fn a_payment_waits_for_four_one_way_delays_under_load() {
    let conditions = NetworkConditions { latency: LINK_DELAY, ..NetworkConditions::default() };
    for (seed, count, interval_ms, appends_min) in [(1, 60, 10, 10), (2, 90, 4, 12)] {
        let it = measure(seed, conditions, count, ms(interval_ms)).unwrap();
        assert!(it.window.appends_max >= appends_min, "{it:?}");
        let delays = |latency: &Duration| latency.as_micros() / LINK_DELAY.as_micros();
        assert!(it.sorted.iter().all(|latency| delays(latency) == 4), "{it:?}");
    }
}

#[test]
fn faults_in_a_wide_window_cause_neither_a_failover_nor_a_stall() {
    let conditions = NetworkConditions {
        loss_ppm: 50_000,
        duplicate_ppm: 50_000,
        slow_ppm: 100_000,
        slow_max_us: 80_000,
        latency: LINK_DELAY,
        ..NetworkConditions::default()
    };
    let window = measure(0, conditions, 150, ms(10)).unwrap().window;
    let faults = [window.lost_requests, window.lost_responses, window.duplicated, window.reordered];
    assert!(window.appends_max >= 10 && !faults.contains(&0), "{window:?}");
}
