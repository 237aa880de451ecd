use super::*;
use ClockProblem::{BehindLedger, Jumped, NoMajority, Unconfirmed};
use proptest::prelude::*;

const BOOT: u64 = 1_800_000_000_000;
const HOUR: i64 = 3_600_000;
const YEAR: i64 = 365 * 24 * HOUR;

/// Returns the reading `at_ms` after boot, with a wall clock that is wrong by `error_ms`.
fn at(at_ms: u64, error_ms: i64) -> Reading {
    Reading { wall_ms: (BOOT + at_ms).saturating_add_signed(error_ms), monotonic_ms: at_ms }
}

fn error_of(clock: &LedgerClock) -> i64 {
    clock.time_ms().cast_signed() - (BOOT + clock.reading().monotonic_ms).cast_signed()
}

#[test]
fn a_jump_is_ignored_and_reported_until_it_reverts() {
    for jump in [YEAR, 8 * HOUR, 2_000, -2_000, -YEAR] {
        let mut clock = LedgerClock::start(at(0, 0), Prior::None);
        for now_ms in (100..60_000).step_by(100) {
            clock.observe(at(now_ms, jump));
            assert_eq!(clock.block_time_ms(BOOT), Ok(BOOT + now_ms), "{jump}");
            assert_eq!(clock.problem(BOOT), Some(Jumped));
        }
        clock.observe(at(60_000, 0));
        assert_eq!(clock.problem(BOOT), None);
    }
}

#[test]
fn a_leap_second_periodic_corrections_and_suspension_raise_no_alert() {
    let mut clock = LedgerClock::start(at(0, 0), Prior::None);
    let (mut now_ms, mut error_ms) = (100, -1_000);
    for hour in 0..100 {
        for _ in 0..3_600 {
            clock.observe(at(now_ms, error_ms));
            assert_eq!((clock.problem(0), error_of(&clock)), (None, error_ms));
            now_ms += 1_000;
        }
        error_ms += 700;
        now_ms += if hour == 50 { 8 * HOUR.cast_unsigned() } else { 0 };
    }
}

#[test]
fn a_monotonic_clock_that_jumps_ahead_is_not_followed() {
    let mut clock = LedgerClock::start(at(0, 0), Prior::None);
    clock.observe(Reading { wall_ms: BOOT + 100, monotonic_ms: YEAR.cast_unsigned() });
    assert_eq!(clock.block_time_ms(0), Ok(BOOT + 100));
}

#[test]
fn a_confirmation_must_name_the_time_of_the_wall_clock() {
    let mut clock = LedgerClock::start(at(0, 0), Prior::None);
    clock.observe(at(100, HOUR));
    assert!(clock.confirm(BOOT).is_err());
    assert_eq!(error_of(&clock), 0);
    assert_eq!(clock.confirm(at(0, HOUR - 20_000).wall_ms), Ok(()));
    assert_eq!((clock.problem(0), error_of(&clock)), (None, HOUR));
    clock.observe(at(200, YEAR));
    assert_eq!(error_of(&clock), HOUR, "it does not cover the next jump");
}

#[test]
fn after_a_reboot_only_a_short_downtime_is_believed() {
    let prior = Prior::OtherBoot { last_ms: BOOT, downtime_max_ms: 600_000 };
    assert_eq!(LedgerClock::start(at(0, 600_000), prior).problem(BOOT), None);
    for error_ms in [600_001, YEAR, -HOUR] {
        let mut clock = LedgerClock::start(at(0, error_ms), prior);
        assert_eq!((clock.block_time_ms(0), clock.checkpoint()), (Err(Unconfirmed), None));
        let mut confirmed = clock.clone();
        confirmed.confirm(at(0, error_ms).wall_ms).unwrap();
        assert_eq!(confirmed.problem(0), None);
        clock.observe(at(900_000, 60_000));
        assert_eq!((clock.problem(BOOT), error_of(&clock)), (None, 60_000), "it was corrected");
    }
}

#[test]
fn no_block_follows_one_that_is_dated_in_the_future() {
    let clock = LedgerClock::start(at(0, 0), Prior::None);
    assert_eq!(clock.block_time_ms(BOOT + TOLERANCE_MS), Ok(BOOT + TOLERANCE_MS));
    assert_eq!(clock.block_time_ms(BOOT + TOLERANCE_MS + 1), Err(BehindLedger));
    assert_eq!(clock.block_time_ms(0), Ok(BOOT), "an old block is no problem");
}

/// Starts the members of a cluster of `voters` with these errors.
fn cluster(voters: usize, errors: &[i64]) -> Vec<LedgerClock> {
    let start = |error_ms: &i64| {
        let mut clock = LedgerClock::start(at(0, *error_ms), Prior::None);
        clock.set_voters(voters);
        clock
    };
    errors.iter().map(start).collect()
}

/// Lets the members exchange reports at `now_ms`, and returns the errors of their ledger clocks.
fn exchange(clocks: &mut [LedgerClock], now_ms: u64, errors: &[i64]) -> Vec<i64> {
    clocks.iter_mut().zip(errors).for_each(|(clock, error)| clock.observe(at(now_ms, *error)));
    for _ in 0..3 {
        for from in 0..clocks.len() {
            let report = clocks[from].report();
            for to in (0..clocks.len()).filter(|to| *to != from) {
                clocks[to].observe_peer(u16::try_from(from).unwrap(), now_ms, report);
            }
        }
    }
    clocks.iter().map(error_of).collect()
}

#[test]
fn a_member_that_starts_with_a_wrong_clock_takes_the_time_of_the_majority() {
    for errors in [[YEAR, 0, 0], [0, 0, -YEAR], [YEAR, 0, -YEAR]] {
        let mut clocks = cluster(3, &errors);
        assert!(clocks.iter().all(|clock| clock.block_time_ms(0) == Err(NoMajority)));
        assert_eq!(exchange(&mut clocks, 100, &errors), [0; 3]);
        for (clock, error_ms) in clocks.iter_mut().zip(errors) {
            assert_eq!(clock.problem(0), (error_ms != 0).then_some(Jumped));
            clock.observe(at(100 + SAMPLE_AGE_MAX_MS + 1, error_ms));
            assert_eq!(clock.block_time_ms(0), Err(NoMajority), "the peers are silent");
        }
    }
}

#[test]
fn two_members_that_disagree_wait_until_one_is_corrected() {
    let mut clocks = cluster(3, &[YEAR, 0]);
    assert_eq!(exchange(&mut clocks, 100, &[YEAR, 0]), [YEAR, 0]);
    assert!(clocks.iter().all(|clock| clock.block_time_ms(0) == Err(NoMajority)));
    assert_eq!(exchange(&mut clocks, 200, &[0, 0]), [0, 0]);
    assert!(clocks.iter().all(|clock| clock.problem(0).is_none()));
}

#[test]
fn a_cluster_jumps_only_with_a_confirmation_and_a_majority() {
    let mut clocks = cluster(3, &[0; 3]);
    assert_eq!(exchange(&mut clocks, 100, &[YEAR; 3]), [0; 3]);
    exchange(&mut clocks, 200, &[YEAR, 0, 0]);
    clocks[0].confirm(at(200, YEAR).wall_ms).unwrap();
    assert_eq!(exchange(&mut clocks, 300, &[YEAR, 0, 0]), [0; 3]);
    assert_eq!(exchange(&mut clocks, 400, &[HOUR, HOUR, 0]), [0; 3], "another time was confirmed");
    clocks[0].confirm(at(400, HOUR).wall_ms).unwrap();
    assert_eq!(exchange(&mut clocks, 500, &[HOUR, HOUR, 0]), [HOUR; 3]);
}

#[test]
fn only_a_follower_with_a_doubtful_clock_believes_that_a_future_block_is_committed() {
    let mut clocks = cluster(3, &[0; 3]);
    let late = BOOT + TOLERANCE_MS + 1;
    assert!(clocks[0].accepts(late - 1, false) && !clocks[0].accepts(late, false));
    assert!(clocks[0].accepts(late, true));
    exchange(&mut clocks, 0, &[0; 3]);
    assert!(!clocks[0].accepts(late, true));
}

proptest! {
    #[test]
    fn steps_and_restarts_never_add_up_to_a_jump(
        steps in prop::collection::vec(
            (0..5_000u64, prop_oneof![9 => -200..1_400i64, 1 => -YEAR..YEAR], any::<bool>()),
            0..200,
        ),
    ) {
        let mut clock = LedgerClock::start(at(0, 0), Prior::None);
        let mut now_ms = 0;
        for (elapsed_ms, step_ms, restarts) in steps {
            now_ms += elapsed_ms;
            let now = at(now_ms, error_of(&clock) + step_ms);
            match clock.checkpoint().filter(|_| restarts) {
                Some(checkpoint) => clock = LedgerClock::start(now, Prior::SameBoot(checkpoint)),
                None => clock.observe(now),
            }
            let gain_max_ms = STEP_MAX_MS + now_ms / DRIFT_PERIOD_MS;
            prop_assert!(error_of(&clock) <= gain_max_ms.cast_signed());
            prop_assert!(clock.block_time_ms(0).is_ok());
        }
    }

    #[test]
    fn one_lying_peer_neither_moves_nor_stops_the_clock(
        lies in prop::collection::vec(
            (prop_oneof![any::<u64>(), BOOT - 9_000..BOOT + 9_000], any::<bool>()),
            1..20,
        ),
        own_jump in prop_oneof![Just(0), Just(YEAR)],
    ) {
        let mut clocks = cluster(3, &[0, 0]);
        exchange(&mut clocks, 0, &[0, 0]);
        clocks[0].observe(at(0, own_jump));
        for (time_ms, is_confirmed) in lies {
            let lie = ClockReport { ledger_ms: time_ms, wall_ms: time_ms, is_confirmed };
            clocks[0].observe_peer(2, 0, lie);
            prop_assert_eq!(clocks[0].block_time_ms(0), Ok(BOOT));
        }
    }
}
