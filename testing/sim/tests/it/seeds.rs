//! Simulator tests: correct builds satisfy the invariants, injected bugs are detected, and seeds
//! replay deterministically.

use kanjo_sim::member::StorageCounts;
use kanjo_sim::net::WindowCounts;
use kanjo_sim::{InjectedBug, Options, Report, simulate};
use std::collections::BTreeMap;
use std::ops::Range;

/// Default number of seeds, starting at 0. `KANJO_SIM_SEEDS` overrides it, as in `cargo xtask e2e
/// sim`.
const SEEDS: u64 = 18;
/// The most seeds that are added until each fault has hit a pipelined append. Some hit only about
/// one run in ten, and any change to the node moves them to other seeds.
const FURTHER_SEEDS_MAX: u64 = 60;

/// The kinds of operation that must succeed in the default seeds.
const OPERATIONS: &str = "CreateUser CreateToken Issue Transfer Parties Require Reserve \
    ProposeBundle Schedule RunSchedule SetAttribute SetGuardians Refund Action/Freeze \
    Action/SetTerms Action/SetRole Action/Reverse Define Write RegisterZone RelayPackets \
    RelayPackets/Order Zone/Allow Zone/Bind Zone/Charge Zone/Recall Zone/Sync OpenBooks \
    SetInterbankTerms SetBank";

/// The kinds that need rarer states, and must succeed within [`SEEDS_FOR_RARE_OPERATIONS`].
const RARE_OPERATIONS: &str = "CreateWallet Redeem RotateKeys Post Void ExpirePending AgreeBundle \
    DeclineBundle CancelSchedule CancelSchedules NetPayments LimitNetting EraseAttribute \
    ApproveAction RejectAction FinishAction SettleClaim PayInterest SetQuota SuspendUser \
    ResumeUser Label CloseWallet Action/Issue Action/Redeem Action/Unfreeze Action/SetPolicy \
    Action/Recover Action/Audit ChangeMembership ApplyNotice Classify ValueDate ImportEntries \
    NetInterbank Action/ClosePeriod";
const SEEDS_FOR_RARE_OPERATIONS: u64 = 300;

fn seeds() -> u64 {
    let configured = std::env::var("KANJO_SIM_SEEDS").ok();
    configured.map_or(SEEDS, |seeds| seeds.parse().expect("a number"))
}

fn show(report: &Report) -> String {
    let tail = report.tail.join("\n  ");
    format!("seed {}: {:?}\n  {:?}\n  {tail}", report.seed, report.violations, report.plan)
}

/// Asserts that the runs together took each way to keep and recover a state at least `times` times,
/// and each of those that need a damaged store `damaged` times.
fn assert_storage_is_covered(runs: &[StorageCounts], times: u64, damaged: u64) {
    let sum = |count: fn(&StorageCounts) -> u64| runs.iter().map(count).sum::<u64>();
    for (what, count, least) in [
        ("flushes", sum(|it| it.flushes), times),
        ("waits for a flush", sum(|it| it.waits), times),
        ("recoveries from the state store", sum(|it| it.recoveries), times),
        ("failed reads", sum(|it| it.failed_reads), damaged),
        ("rebuilds of a damaged state store", sum(|it| it.rebuilds), damaged),
    ] {
        assert!(count >= least, "only {count} {what}");
    }
}

#[test]
fn invariants_hold_for_all_seeds() {
    // The default seeds run unoptimised, so they are short, and few of them have an outage.
    let is_short = seeds() <= SEEDS;
    let options = Options { faults_ms: is_short.then_some(2_000), ..Options::default() };
    let (mut acknowledged, mut rollbacks, mut joins, mut storage) = (0, 0, 0, Vec::new());
    let mut operations = BTreeMap::<String, u64>::new();
    let mut window_faults = [0; 4];
    let seeds = seeds();
    for seed in 0..seeds + FURTHER_SEEDS_MAX {
        if seed >= seeds && !window_faults.contains(&0) {
            break;
        }
        let report = simulate(seed, Options { skips_outage: is_short && seed % 6 > 0, ..options });
        assert!(report.violations.is_empty(), "{}", show(&report));
        assert!(report.proofs > 0, "seed {seed}: no proof was checked");
        acknowledged += report.acknowledged;
        joins += report.joins as u64;
        for (kind, count) in &report.operations {
            *operations.entry(kind.clone()).or_default() += count;
        }
        let WindowCounts { lost_requests, lost_responses, duplicated, reordered, .. } =
            report.window;
        let faults = [lost_requests, lost_responses, duplicated, reordered];
        window_faults.iter_mut().zip(faults).for_each(|(sum, count)| *sum += count);
        rollbacks += report.storage.rollbacks;
        storage.push(report.storage);
    }
    assert!(acknowledged > seeds * 20, "{acknowledged}");
    println!("{operations:?}, {window_faults:?}");
    for (kinds, within) in [(OPERATIONS, SEEDS), (RARE_OPERATIONS, SEEDS_FOR_RARE_OPERATIONS)] {
        let missing: Vec<&str> =
            kinds.split_whitespace().filter(|kind| !operations.contains_key(*kind)).collect();
        assert!(missing.is_empty() || seeds < within, "never succeeded: {missing:?}");
    }
    assert!(!window_faults.contains(&0), "{window_faults:?} faults among pipelined appends");
    assert!(joins >= seeds / 18, "only {joins} joins of sub-chains");
    assert!(rollbacks >= seeds / 18, "only {rollbacks} rollbacks in memory");
    assert_storage_is_covered(&storage, seeds / 18, seeds / 100);
}

/// The simulator's part of the quick tier. Two seeds cannot cover every fault and operation.
#[test]
fn two_seeds_keep_the_invariants() {
    let options = Options { faults_ms: Some(2_000), skips_outage: true, ..Options::default() };
    for seed in 0..2 {
        let report = simulate(seed, options);
        assert!(report.violations.is_empty(), "{}", show(&report));
        assert!(report.acknowledged > 0 && report.proofs > 0, "{}", show(&report));
    }
}

#[test]
fn a_seed_replays_event_by_event() {
    let options = Options { faults_ms: Some(1_500), ..Options::default() };
    let (first, second) = (simulate(6, options), simulate(6, options));
    assert_eq!((first.hash, first.events), (second.hash, second.events));
    assert_ne!(first.hash, simulate(1, options).hash);
}

/// Asserts that `bug` causes a violation containing `wanted` in one of `seeds`. To save time, they
/// may start at one that is known to find it.
fn assert_detected(bug: InjectedBug, seeds: Range<u64>, wanted: &str) {
    let options = Options { injected_bug: Some(bug), faults_ms: Some(4_000), ..Options::default() };
    for seed in seeds.clone() {
        let report = simulate(seed, options);
        if report.violations.iter().any(|violation| violation.contains(wanted)) {
            return;
        }
    }
    panic!("{bug:?} was not detected by the seeds {seeds:?}");
}

#[test]
fn a_fork_is_detected_when_an_equivocating_leader_has_no_guard() {
    let options = Options { injected_bug: Some(InjectedBug::GuardOff), ..Options::default() };
    let is_detected = (0..4).map(|seed| simulate(seed, options)).any(|report| {
        ["two final headers at height", "votes for two certificates at height"]
            .iter()
            .all(|wanted| report.violations.iter().any(|violation| violation.contains(wanted)))
    });
    assert!(is_detected, "no fork was detected within 4 seeds");
}

#[test]
fn an_equivocating_leader_is_harmless_with_a_working_guard() {
    let (bug, faults_ms) = (Some(InjectedBug::GuardOff), Some(2_000));
    let options = Options { injected_bug: bug, faults_ms, is_control: true, ..Options::default() };
    let mut tried = 0;
    for seed in 0..6 {
        let report = simulate(seed, options);
        assert!(report.violations.is_empty(), "{}", show(&report));
        assert_eq!(report.byzantine.signed, 0, "seed {seed}: a sentinel signed two proposals");
        tried += report.byzantine.unsigned.min(report.byzantine.entries_refused);
    }
    assert!(tried > 6, "victims received only {tried} conflicting entries");
}

#[test]
fn a_quorum_of_one_is_detected() {
    assert_detected(InjectedBug::QuorumOfOne, 0..2, "does not count: 1 votes");
}

#[test]
fn acknowledging_before_the_certificate_is_detected() {
    assert_detected(InjectedBug::AcknowledgeEarly, 0..2, "the certified position is None");
}

#[test]
fn a_missing_rollback_is_detected() {
    assert_detected(InjectedBug::NoRollback, 42..62, "state differs from the header it released");
}

#[test]
fn a_flush_ahead_of_the_certificates_is_detected() {
    assert_detected(InjectedBug::FlushEarly, 0..8, "is ahead of the certificates");
}

#[test]
fn state_stores_survive_crashes_damage_and_full_disks() {
    let (bug, faults_ms) = (Some(InjectedBug::FlushEarly), Some(3_000));
    let options = Options { injected_bug: bug, faults_ms, is_control: true, ..Options::default() };
    let run = |seed| {
        let report = simulate(seed, options);
        assert!(report.violations.is_empty(), "{}", show(&report));
        report.storage
    };
    let runs: Vec<_> = (0..seeds().div_ceil(3)).map(run).collect();
    assert_storage_is_covered(&runs, seeds() / 18, seeds() / 18);
}

#[test]
fn a_fork_is_detected_when_a_wiped_member_takes_part_at_once() {
    assert_detected(InjectedBug::NoRecovery, 0..8, "two final headers at height");
}

#[test]
fn wiped_and_restored_disks_lose_nothing_and_the_cluster_resumes() {
    let (bug, faults_ms) = (Some(InjectedBug::NoRecovery), Some(4_000));
    let options = Options { injected_bug: bug, faults_ms, is_control: true, ..Options::default() };
    let mut disks_lost = 0;
    for seed in 0..seeds() / 6 {
        let report = simulate(seed, options);
        assert!(report.violations.is_empty(), "{}", show(&report));
        disks_lost += report.disks_lost;
    }
    assert!(disks_lost >= seeds() / 6, "only {disks_lost} disks were lost");
}

#[test]
fn a_block_dated_by_a_wrong_clock_is_detected() {
    assert_detected(
        InjectedBug::TrustWallClock,
        1..21,
        "ms in the future and pays a schedule early",
    );
}

#[test]
fn a_leader_that_does_not_step_down_is_detected() {
    assert_detected(InjectedBug::NoStepDown, 0..4, "while cut off");
}

#[test]
fn wrong_clocks_and_cut_off_leaders_do_no_harm() {
    for bug in [InjectedBug::TrustWallClock, InjectedBug::NoStepDown] {
        let (injected_bug, faults_ms) = (Some(bug), Some(4_000));
        let options = Options { injected_bug, faults_ms, is_control: true, ..Options::default() };
        for seed in 0..seeds().div_ceil(12) {
            let report = simulate(seed, options);
            assert!(report.violations.is_empty(), "{}", show(&report));
        }
    }
}
