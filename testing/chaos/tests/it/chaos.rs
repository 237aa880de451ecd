//! Short fault-injection runs against a multi-process cluster under load. `cargo xtask e2e chaos`
//! is the long run, and [`kanjo_chaos`] documents the invariants.

use kanjo_chaos::{Fault, Options, run};
use std::time::Duration;

fn options(faults: Vec<Fault>) -> Options {
    Options {
        binaries: kanjo_harness::binaries(),
        executors: 3,
        witnesses: 1,
        seed: 1,
        time: Duration::from_secs(300),
        faults,
        in_order: true,
        hold_max: Duration::from_secs(2),
        payments_per_s: 400,
        verbose: true,
        keep_data: false,
    }
}

/// A paused leader resumes holding blocks that the cluster did not commit.
#[test]
#[ignore = "slow: cargo xtask e2e chaos"]
fn a_paused_leader_rolls_back_uncommitted_blocks_in_memory() {
    let faults = vec![Fault::PauseLeader; 4];
    let hold_max = Duration::from_secs(8);
    let report = run(&Options { hold_max, ..options(faults) }).expect("a cluster");
    assert!(report.violations.is_empty(), "{}", report.violations.join("\n"));
    assert!(report.rollbacks > 0, "{report:?}");
}

#[test]
#[ignore = "slow: cargo xtask e2e chaos"]
fn acknowledged_payments_survive_kills_partitions_and_full_disks() {
    let faults = vec![
        Fault::KillLeader,
        Fault::KillLeadersSentinel,
        Fault::MuteLeader,
        Fault::DiskFullLeader,
        Fault::FlipAndKill,
        Fault::KillEverything,
        Fault::Corrupt,
        Fault::Leave,
    ];
    let report = run(&options(faults.clone())).expect("a cluster");
    assert!(report.violations.is_empty(), "{}", report.violations.join("\n"));
    assert!(report.acknowledged > 0, "{report:?}");
    assert_eq!(report.faults.len(), faults.len(), "not run: {:?}", report.not_run);
}
