//! Runs the storage simulation.

use kanjo_sim::history::simulate_history;

/// A file of certificates is damaged in blocks that every member has pruned.
#[test]
fn damage_to_pruned_blocks_is_not_reported_for_ever() {
    assert_eq!(simulate_history(62).violations, [""; 0]);
}

/// A member stays down before one of its peers has ever heard from it.
#[test]
fn blocks_that_others_have_rightly_pruned_are_not_short_of_copies() {
    assert_eq!(simulate_history(165).violations, [""; 0]);
}

#[test]
fn history_heals_after_every_fault_and_no_release_loses_a_copy() {
    let seeds = std::env::var("KANJO_SIM_SEEDS").map_or(12, |seeds| seeds.parse().unwrap());
    let reports: Vec<_> = (0..seeds).map(simulate_history).collect();
    for (seed, report) in reports.iter().enumerate() {
        assert!(report.violations.is_empty(), "seed {seed}: {report:#?}");
    }
    assert!(reports.iter().any(|report| report.released > 0), "no run released anything");
    assert_eq!(reports[0], simulate_history(0), "a seed reproduces its run");
}
