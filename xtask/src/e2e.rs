//! The slow test suites, run on the release build.
//!
//! A slow test is marked `#[ignore = "slow: cargo xtask e2e SUITE"]` and lives in a module that
//! its suite selects. Suites that scale an ordinary test up do so through environment variables.

use crate::process::{cargo, run};
use anyhow::Result;
use clap::ValueEnum;

/// A slow test suite.
#[derive(Clone, Copy, ValueEnum)]
pub enum Suite {
    /// Kill a node 200 times under load and check that nothing acknowledged is lost.
    Crash,
    /// Clusters of real processes: catch-up, growth, rolling upgrade.
    Cluster,
    /// Kills, partitions and full disks on a cluster under load.
    Chaos,
    /// The e-money, tamper and attack drills.
    Drills,
    /// 300 seeds of the deterministic simulator.
    Sim,
}

impl Suite {
    /// Returns the package, the test name filter and the environment of the suite.
    fn selection(self) -> (&'static str, &'static str, &'static [(&'static str, &'static str)]) {
        match self {
            Self::Crash => ("kanjo", "crash::", &[("KANJO_CRASH_ROUNDS", "200")]),
            Self::Cluster => ("kanjo", "cluster", &[]),
            Self::Chaos => ("kanjo", "chaos::", &[]),
            Self::Drills => ("kanjo-lab", "drill", &[]),
            Self::Sim => ("kanjo-sim", "seeds::", &[("KANJO_SIM_SEEDS", "300")]),
        }
    }
}

/// Runs one suite, or all of them.
pub fn run_suites(only: Option<Suite>) -> Result<()> {
    for suite in only.as_ref().map_or(Suite::value_variants(), std::slice::from_ref) {
        let (package, filter, env) = suite.selection();
        let mut test = cargo(&["test", "--release", "--package", package, "--test", "*", filter]);
        run(test.args(["--", "--include-ignored"]).envs(env.iter().copied()))?;
    }
    Ok(())
}
