//! Runs the storage simulation.

use kanjo_sim::history::simulate_history;

/// A file of certificates is damaged in blocks that every member has pruned.
#[test]
fn damage_to_pruned_blocks_is_not_reported_for_ever() {
    assert_eq!(simulate_history(62).violations, [""; 0]);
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
