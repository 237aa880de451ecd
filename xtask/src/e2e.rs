//! The slow test suites, run on the release build.
//!
//! A slow test is marked `#[ignore = "slow: cargo xtask e2e SUITE"]` and lives in a module whose
//! name starts with the prefix of its suite, in one of that suite's test programs; a test checks
//! that. The simulator and property suites instead run ordinary tests with more cases, and the
//! container suites run scripts.

use crate::compile::{PROGRAMS, Profile};
use crate::process::{exports, run};
use crate::report::{Report, Results};
use crate::tools::table::{self, system};
use crate::{containers, libraries, nextest, released, tools, web};
use anyhow::{Context, Result};
use clap::ValueEnum;
use std::process::Command;

/// A slow test suite.
#[derive(Clone, Copy, ValueEnum)]
pub enum Suite {
    /// Kill a node 200 times under load and check that nothing acknowledged is lost.
    Crash,
    /// Clusters of real processes: catch-up, growth, rolling upgrade, several machines.
    Cluster,
    /// `kanjo upgrade` under load: from release 0.1.0, and to a test-only next protocol version.
    /// Also the export of a ledger of genesis version 1.
    Upgrade,
    /// Backups to a real S3 server, a site rebuilt from its backup, and the other runbooks.
    Recovery,
    /// Kills, partitions and full disks on a cluster under load. Needs root or user namespaces.
    Chaos,
    /// The e-money, regions, shards, tamper and attack drills, and a short soak.
    Drills,
    /// SQL: 100,000 generated statements beside PostgreSQL, a million rows, and the larger tools.
    Sql,
    /// The slow tests of the SDKs, the examples and the services for applications.
    Apps,
    /// Zones: thousands of simulator seeds, every process killed in turn, and the ibc-go check.
    Zones,
    /// Alerting rules, dashboard, release archive and systemd units. Needs root.
    Deploy,
    /// The images and the Compose file, on Podman. Needs root.
    Containers,
    /// The Helm chart, on a Kubernetes cluster in private namespaces. Needs root.
    Kubernetes,
    /// The AppArmor and SELinux policies, enforced in an emulator. Needs root.
    SecurityModules,
    /// All browser tests of the explorer, console and wallet.
    Web,
    /// 300 seeds of the deterministic simulator.
    Sim,
    /// The property tests, the injected faults and the fuzz targets, with all their cases.
    Properties,
    /// The documented `cargo install` line, from a local Git URL, and the installed programs.
    Install,
    /// The README's commands and the full tier, as a user of a minimal Debian 12. Needs root.
    Fresh,
}

/// Returns a command that runs the test programs with these names.
fn test_programs(names: &[&str]) -> Result<Command> {
    let mut command = nextest::command(Profile::Release, "run")?;
    command.arg("--workspace").args(names.iter().map(|name| format!("--test={name}")));
    Ok(command)
}

/// Like [`test_programs`], for the tests of a filter expression, which start Kanjo's programs.
fn process_tests(names: &[&str], filter: &str) -> Result<Command> {
    Profile::Release.build(&PROGRAMS)?;
    let mut command = test_programs(names)?;
    // Each test loads the whole machine.
    command.args(["--test-threads=1", "--filterset", filter]);
    Ok(command)
}

impl Suite {
    fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    /// Returns the test programs and the name prefixes (`a|b`) of the suite's ignored tests.
    fn slow_tests(self) -> Option<(&'static [&'static str], &'static str)> {
        match self {
            Self::Crash => Some((&["cli"], "crash::")),
            Self::Cluster => Some((&["cli", "lab"], "cluster_")),
            Self::Recovery => Some((&["cli"], "recovery")),
            Self::Upgrade => Some((&["cli", "compatibility"], "upgrade::|moved::")),
            Self::Chaos => Some((&["chaos"], "chaos::")),
            Self::Deploy => Some((&["cli"], "deploy::")),
            Self::Drills => Some((&["lab"], "drill_")),
            Self::Sql => Some((&["sql", "sql_server"], "")),
            Self::Apps => Some((&["apps"], "")),
            Self::Zones => Some((&["cli", "relay", "zones"], "zone_|ledgers::")),
            Self::Containers
            | Self::Kubernetes
            | Self::SecurityModules
            | Self::Web
            | Self::Sim
            | Self::Properties
            | Self::Install
            | Self::Fresh => None,
        }
    }

    /// Installs the suite's tools, apart from those that its script installs.
    fn install(self, results: &mut Results) -> Result<()> {
        if self.slow_tests().is_some() || matches!(self, Self::Web) {
            let mut missing = tools::provide(table::TESTS)?;
            if matches!(self, Self::Sql | Self::Apps) {
                libraries::install(table::TESTS, &mut missing)?;
            }
            missing.deny_in_ci()?;
            // A suite needs few of the tools, and a test that lacks its tool fails by itself.
            results.notes.extend(missing.reasons());
        }
        match self {
            Self::Sql => libraries::install_for_sql_suite(),
            Self::Apps => {
                tools::require(&[&table::CHROMIUM])?;
                libraries::install_go_modules("testing/generators")?;
                libraries::install_go_modules("testing/go-ethereum")?;
                libraries::install_faces()?;
                libraries::install_npm_packages("testing/generators")?;
                libraries::install_npm_packages("contracts/tools")?;
                libraries::install_npm_packages("sdk/typescript/test/runtimes")
            }
            Self::Recovery => tools::require(&[&table::SEAWEEDFS]),
            Self::Zones => libraries::install_go_modules("testing/ibc-go"),
            Self::Web => tools::require(&[&table::CHROMIUM]).and_then(|()| web::build()),
            Self::Deploy => {
                tools::install_in_system(&[system::GUEST, system::DEPLOY].concat())?;
                web::install()
            }
            Self::Install => tools::require(&[&table::CURL]),
            Self::Fresh => tools::require(&[&table::DEBOOTSTRAP]),
            Self::Crash
            | Self::Cluster
            | Self::Upgrade
            | Self::Chaos
            | Self::Drills
            | Self::Containers
            | Self::Kubernetes
            | Self::SecurityModules
            | Self::Sim
            | Self::Properties => Ok(()),
        }
    }

    /// Returns a command that runs the suite's ignored tests, except those of a filter expression.
    fn slow_tests_except(self, excluded: &str) -> Result<Command> {
        let (programs, prefix) = self.slow_tests().context("the suite has no ignored tests")?;
        let mut command = process_tests(programs, &format!("test(/^({prefix})/) - {excluded}"))?;
        command.arg("--run-ignored=only");
        Ok(command)
    }

    fn run(self, results: &mut Results) -> Result<()> {
        self.install(results)?;
        match self {
            Self::Fresh => results.count(run(&mut Command::new("testing/fresh-machine.sh"))),
            Self::Install => results.count(run(&mut Command::new("testing/install.sh"))),
            Self::Containers => results.count(containers::test_compose()),
            Self::Kubernetes => results.count(containers::test_kubernetes()),
            Self::SecurityModules => results.count(containers::test_security_modules()),
            Self::Web => {
                Profile::Release.build(&PROGRAMS)?;
                web::test(Profile::Release, &[], results)
            }
            Self::Sim => {
                nextest::run(test_programs(&["sim"])?.env("KANJO_SIM_SEEDS", "300"), results)
            }
            Self::Properties => {
                let names = ["ledger", "allocations", "fuzz", "memory", "netting", "node", "types"];
                let mut command = test_programs(&names)?;
                command.args(["--filterset", "not binary(node) | test(/^faults::/)"]);
                nextest::run(&mut command, results)
            }
            Self::Upgrade => {
                let next_build = Profile::Optimised.build(&["kanjo", "kanjo-sentinel"])?;
                let mut tests = self.slow_tests_except("none()")?;
                tests.env("KANJO_NEXT_BUILD", next_build);
                for earlier in &released::BUILDS {
                    tests.env(earlier.variable, released::build(earlier)?);
                }
                nextest::run(&mut tests, results)
            }
            Self::Sql if std::env::var_os("KANJO_SQL_SAMPLES").is_none() => {
                results.skip(1, "Chinook and Northwind need KANJO_SQL_SAMPLES");
                nextest::run(&mut self.slow_tests_except("test(chinook_and_northwind)")?, results)
            }
            Self::Crash
            | Self::Cluster
            | Self::Recovery
            | Self::Chaos
            | Self::Drills
            | Self::Sql
            | Self::Apps
            | Self::Zones
            | Self::Deploy => nextest::run(&mut self.slow_tests_except("none()")?, results),
        }
    }
}

/// Runs these suites, or all of them, and prints a summary.
pub fn run_suites(suites: &[Suite]) -> Result<()> {
    let mut report = Report::start();
    for suite in if suites.is_empty() { Suite::value_variants() } else { suites } {
        // Some suites copy programs from the `PATH` into images, where our scripts cannot run.
        exports().clear();
        report.run(&suite.name(), |results| suite.run(results));
    }
    report.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lint::rust_files;
    use crate::process::workspace_root;
    use crate::workspace::Workspace;
    use std::collections::BTreeSet;
    use std::fs::read_to_string;

    #[test]
    fn every_slow_test_is_selected_by_its_suite() {
        let mut with_tests = BTreeSet::new();
        for package in Workspace::load().unwrap().packages.iter().filter(|it| it.name != "xtask") {
            for file in rust_files(package.manifest_path.parent().unwrap()).unwrap() {
                for marked in read_to_string(&file).unwrap().split("#[ignore").skip(1) {
                    let reason = marked.lines().next().unwrap().split('"').nth(1).unwrap_or("");
                    let Some((_, name)) = reason.split_once(": cargo xtask e2e ") else {
                        let is_known =
                            ["writes ", "prints ", "needs "].map(|it| reason.starts_with(it));
                        assert!(is_known.contains(&true), "nothing runs a test of {file:?}");
                        continue;
                    };
                    let suite = Suite::from_str(name, false).expect("the name of a suite");
                    let (programs, prefix) = suite.slow_tests().expect("a suite of ignored tests");
                    // A test's name starts with its top-level module: a file or a directory.
                    let top =
                        file.ancestors().find(|it| it.parent().unwrap().ends_with("tests/it"));
                    let module = format!("{}::", top.unwrap().file_stem().unwrap().display());
                    let is_built = package.targets.iter().any(|it| programs.contains(&&*it.name));
                    let is_named = prefix.split('|').any(|it| module.starts_with(it));
                    assert!(is_built && is_named, "{file:?} is not in {name}");
                    with_tests.insert(name.to_owned());
                }
            }
        }
        let suites = Suite::value_variants().iter().filter(|it| it.slow_tests().is_some());
        assert_eq!(with_tests, suites.map(|it| it.name()).collect());
    }

    #[test]
    fn the_scheduled_workflow_runs_every_suite() {
        let workflow = read_to_string(workspace_root().join(".github/workflows/e2e.yml")).unwrap();
        let listed: Vec<_> =
            workflow.lines().filter_map(|it| it.trim().strip_prefix("- e2e ")).collect();
        assert_eq!(listed, Vec::from_iter(Suite::value_variants().iter().map(|it| it.name())));
    }
}
