//! Simulator tests of sharded ledgers. The checker executes every final block again, serially and
//! on the whole state.

use kanjo_sim::shards::{LiarOutcome, MoveStep, Script, run};
use kanjo_sim::{Options, simulate};

/// `cargo xtask e2e sim` sets this, and runs all cases.
fn configured_seeds() -> Option<u64> {
    std::env::var("KANJO_SIM_SEEDS").ok().map(|seeds| seeds.parse().expect("a number"))
}

#[test]
fn every_minority_of_five_can_be_lost_at_every_step_of_a_move() {
    let minorities =
        (0..5).flat_map(|a| (a..5).map(move |b| if a == b { vec![a] } else { vec![a, b] }));
    let scripts =
        minorities.flat_map(|it| MoveStep::ALL.map(|step| Script::Kill(it.clone(), step)));
    let cases: Vec<_> = scripts.flat_map(|it| [(2, it.clone()), (3, it)]).collect();
    assert_eq!(cases.len(), 15 * 4 * 2);
    let stride = if configured_seeds().is_some() { 1 } else { 27 };
    for (seed, (copies, script)) in (0..).zip(cases).step_by(stride) {
        let result = run(seed, copies, &script).map_err(|error| println!("{error}"));
        assert!(result.is_ok(), "seed {seed}, {copies} copies, {script:?}");
    }
}

#[test]
fn a_lying_holder_changes_nothing_and_is_outvoted() {
    for seed in 0..configured_seeds().map_or(1, |_| 8) {
        let outcome = if seed < 3 { LiarOutcome::Excluded } else { LiarOutcome::Outvoted };
        let result = run(seed, 2, &Script::Lie(3, outcome)).map_err(|error| println!("{error}"));
        assert!(result.is_ok(), "seed {seed}");
    }
}

#[test]
fn invariants_hold_on_shards_under_random_faults() {
    let faults_ms = configured_seeds().is_none().then_some(2_000);
    for seed in 0..configured_seeds().map_or(3, |seeds| seeds.div_ceil(4)) {
        let report = simulate(seed, Options { copies: Some(2), faults_ms, ..Options::default() });
        assert!(
            report.violations.is_empty() && report.proofs > 0,
            "{}",
            crate::seeds::show(&report)
        );
    }
}
