//! Progress on slow links, under a peak and on slow disks, each with the bug that would prevent it.

use kanjo_sim::InjectedBug;
use kanjo_sim::stress::{Endurance, Stress, endure};

/// Returns the results without and with `bug`.
fn compare(stress: Stress, bug: InjectedBug) -> [Endurance; 2] {
    let results = [None, Some(bug)].map(|bug| endure(1, stress, bug).unwrap());
    println!("{results:?}");
    results
}

#[test]
fn a_block_that_takes_longer_than_every_timeout_becomes_final() {
    let [right, wrong] = compare(Stress::SlowLink, InjectedBug::FixedDeadlines);
    let expected =
        Endurance { has_kept_leader: true, recorded: 1, late: 1, ..Endurance::default() };
    assert_eq!(right, expected);
    assert_eq!(wrong.recorded, 0);
}

#[test]
fn a_peak_is_shed_and_the_rest_is_answered_in_time() {
    let [right, wrong] = compare(Stress::Peak, InjectedBug::NoShedding);
    assert!(right.has_kept_leader && right.refused > right.recorded, "{right:?}");
    assert_eq!((right.late, right.unanswered), (0, 0));
    // Without shedding the links are busy for all 18 s, which gives their capacity.
    assert!(right.recorded * 18 >= wrong.recorded * 8, "under 80 % of it for 10 s");
    assert!(wrong.late > wrong.recorded / 2, "{wrong:?}");
}

#[test]
fn equally_slow_flushes_do_not_change_the_leader() {
    let [right, wrong] = compare(Stress::SlowFlushes, InjectedBug::YieldToEquals);
    assert!(right.has_kept_leader && right.recorded > 0, "{right:?}");
    assert!(!wrong.has_kept_leader);
}

#[test]
fn equally_slow_sentinels_do_not_change_the_leader() {
    let endured = endure(1, Stress::SlowSentinels, None).unwrap();
    assert!(endured.has_kept_leader && endured.recorded > endured.refused, "{endured:?}");
    assert_eq!(endured.unanswered, 0);
}
