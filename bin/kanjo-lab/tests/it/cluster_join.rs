//! Runs the join benchmark at small scale.

use crate::bench::bench;

#[test]
#[ignore = "slow: cargo xtask e2e cluster"]
fn cluster_members_join_from_a_snapshot_in_the_join_benchmark() {
    let dir = tempfile::tempdir().expect("a directory");
    let args = ["join", "--accounts=50", "--payments=500,5000", "--snapshot-interval=200"];
    let json = bench(dir.path(), &args);
    let joins = json["joins"].as_array().expect("joins");
    let from_snapshot: Vec<_> = joins.iter().map(|join| &join["from_snapshot"]).collect();
    assert_eq!(from_snapshot, [true, true], "{json:#}");
    assert!(json["ratio"].is_number());
}
