//! The slow test suites, run on the release build.
//!
//! A slow test is marked `#[ignore = "slow: cargo xtask e2e SUITE"]` and lives in a module whose
//! name starts with the prefix of its suite, or in a package of the suites `sql` and `apps`; a test
//! checks that. The simulator and property suites instead run ordinary tests with more cases,
//! and the container suites run scripts.

use crate::process::{binary, cargo, run};
use crate::{containers, tools};
use anyhow::Result;
use clap::ValueEnum;

/// A slow test suite.
#[derive(Clone, Copy, ValueEnum)]
pub enum Suite {
    /// Kill a node 200 times under load and check that nothing acknowledged is lost.
    Crash,
    /// Clusters of real processes: catch-up, growth, rolling upgrade, several machines.
    Cluster,
    /// `kanjo upgrade` under load, from the debug build to the release build.
    Upgrade,
    /// Backups to a real S3 server, a site rebuilt from its backup, and the other runbooks.
    Recovery,
    /// Kills, partitions and full disks on a cluster under load.
    Chaos,
    /// The e-money, regions, tamper and attack drills.
    Drills,
    /// SQL: 100,000 generated statements beside PostgreSQL, a million rows, and the larger tools.
    Sql,
    /// The slow tests of the SDKs, the examples and the services for applications.
    Apps,
    /// Zones: thousands of simulator seeds, every process killed in turn, and the ibc-go check.
    Zones,
    /// Alerting rules, dashboard, release archive, systemd units and workflows. Needs root.
    Deploy,
    /// The images and the Compose file, on Podman. Needs root.
    Containers,
    /// The Helm chart, on a Kubernetes cluster in private namespaces. Needs root.
    Kubernetes,
    /// The AppArmor and SELinux policies, enforced in an emulator. Needs root.
    SecurityModules,
    /// All browser tests of the explorer, console and wallet.
    Web,
    /// The cluster tests of the SDKs, contracts, SQL, backups and snapshots, on sharded ledgers.
    Shards,
    /// 300 seeds of the deterministic simulator.
    Sim,
    /// The ledger's property tests and the fuzz targets, with all their cases.
    Properties,
}

/// The packages whose binaries and tests the process suites use. Selecting all of them for every
/// suite resolves features the same way each time, so nothing is compiled twice.
const PROCESS_PACKAGES: [&str; 4] = ["kanjo", "kanjo-sentinel", "kanjo-lab", "kanjo-chaos"];

const SQL_PACKAGES: [&str; 2] = ["kanjo-sql", "kanjo-sql-server"];

const ZONE_PACKAGES: [&str; 5] =
    ["kanjo", "kanjo-sentinel", "kanjo-lab", "kanjo-relay", "kanjo-zone-sim"];

impl Suite {
    /// Returns the packages that hold the suite's ignored tests.
    fn packages(self) -> &'static [&'static str] {
        match self {
            Self::Sql => &SQL_PACKAGES,
            Self::Apps => &["kanjo-apps"],
            Self::Zones => &ZONE_PACKAGES,
            _ => &PROCESS_PACKAGES,
        }
    }

    /// Returns the name prefix of the suite's ignored tests, if it has any.
    fn prefix(self) -> Option<&'static str> {
        match self {
            Self::Crash => Some("crash::"),
            Self::Cluster => Some("cluster_"),
            Self::Recovery => Some("recovery"),
            Self::Upgrade => Some("upgrade::"),
            Self::Chaos => Some("chaos::"),
            Self::Deploy => Some("deploy::"),
            Self::Drills => Some("drill_"),
            Self::Sql | Self::Apps => Some(""),
            Self::Zones => Some("zone_"),
            Self::Containers
            | Self::Kubernetes
            | Self::SecurityModules
            | Self::Web
            | Self::Shards
            | Self::Sim
            | Self::Properties => None,
        }
    }
}

/// Runs tests that were written for full replication, with every cluster sharded.
fn test_on_shards() -> Result<()> {
    const TESTS: [(&str, &str); 4] = [
        ("node", "cluster:: cluster_snapshots:: forward::"),
        ("sql_server", "cluster_sql::"),
        ("apps", "conformance ethereum_tools"),
        ("cli", "cluster:: cluster_join:: survivor_of_three security::a_cluster runs_on_shards"),
    ];
    tools::install_test_tools()?;
    run(&mut cargo(&["build", "--release", "--workspace"]))?;
    TESTS.into_iter().try_for_each(|(program, filters)| {
        run(cargo(&["test", "--release", "--workspace", "--test", program, "--"])
            .args(["--include-ignored", "--test-threads", "1"])
            .args(filters.split(' '))
            .envs([("KANJO_TEST_COPIES", "2"), ("KANJO_PREBUILT", "1")]))
    })
}

/// Runs one suite, or all of them.
pub fn run_suites(only: Option<Suite>) -> Result<()> {
    for suite in only.as_ref().map_or(Suite::value_variants(), std::slice::from_ref) {
        if matches!(suite, Suite::Containers) {
            containers::test_compose()?;
            continue;
        }
        if matches!(suite, Suite::Kubernetes) {
            containers::test_kubernetes()?;
            continue;
        }
        if matches!(suite, Suite::SecurityModules) {
            containers::test_security_modules()?;
            continue;
        }
        if matches!(suite, Suite::Shards) {
            test_on_shards()?;
            continue;
        }
        if matches!(suite, Suite::Sql) {
            tools::install_sql_suite_tools()?;
        }
        if matches!(suite, Suite::Cluster | Suite::Drills) {
            [("ip", "iproute2"), ("pgrep", "procps")]
                .into_iter()
                .try_for_each(tools::install_package)?;
        }
        if matches!(suite, Suite::Apps) {
            tools::install_test_tools()?;
            crate::sdks::install_javascript_runtimes()?;
            run(&mut cargo(&["build", "--release", "-p", "kanjo", "-p", "kanjo-sentinel"]))?;
        }
        if matches!(suite, Suite::Deploy) {
            tools::install_deploy_suite_tools()?;
            crate::web::install()?;
        }
        if matches!(suite, Suite::Recovery) {
            tools::install_seaweedfs()?;
        }
        if matches!(suite, Suite::Zones) {
            tools::install_go_modules("testing/ibc-go")?;
        }
        if matches!(suite, Suite::Web) {
            let packages = ["-p", "kanjo", "-p", "kanjo-sentinel", "-p", "kanjo-sql-server"];
            run(cargo(&["build", "--release"]).args(packages))?;
            crate::web::test("release", &[])?;
            continue;
        }
        // The attack drill guesses SQL passwords.
        if matches!(suite, Suite::Deploy | Suite::Drills | Suite::Sql) {
            run(&mut cargo(&["build", "--release", "-p", "kanjo", "-p", "kanjo-sql-server"]))?;
        }
        let mut test = cargo(&["test", "--release", "--no-fail-fast", "--test", "*"]);
        if matches!(suite, Suite::Upgrade) {
            tools::install_package(("minisign", "minisign"))?;
            run(&mut cargo(&["build", "-p", "kanjo", "-p", "kanjo-sentinel"]))?;
            test.env("KANJO_OLD_BUILD", std::path::absolute(binary("debug", "")?)?);
        }
        match suite {
            Suite::Sim => test.args(["--package", "kanjo-sim"]).env("KANJO_SIM_SEEDS", "300"),
            Suite::Properties => {
                test.args(["--package", "kanjo-ledger", "--package", "kanjo-fuzz"])
            }
            _ => test
                .args(suite.packages().iter().flat_map(|package| ["--package", package]))
                .args(suite.prefix())
                // Each test loads the whole machine.
                .args(["--", "--ignored", "--test-threads", "1"])
                // Cargo builds the selected packages' binaries first.
                .env("KANJO_PREBUILT", "1"),
        };
        run(&mut test)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lint::rust_files;
    use crate::process::workspace_root;

    #[test]
    fn every_slow_test_is_selected_by_its_suite() {
        let mut files = Vec::new();
        for dir in ["bin", "crates", "testing"] {
            files.extend(rust_files(&workspace_root().join(dir)).unwrap());
        }
        let mut selected = Vec::new();
        for file in files {
            for marked in std::fs::read_to_string(&file).unwrap().split("#[ignore = \"slow").skip(1)
            {
                let name =
                    marked.split('"').next().unwrap().trim_start_matches(": cargo xtask e2e ");
                let suite = Suite::from_str(name, false).expect("the name of a suite");
                // A test's name starts with its top-level module, which is a file or a directory.
                let top = file.ancestors().find(|it| it.parent().unwrap().ends_with("tests/it"));
                let module = format!("{}::", top.unwrap().file_stem().unwrap().display());
                let prefix = suite.prefix().expect("a suite of ignored tests");
                assert!(module.starts_with(prefix), "{file:?} is not in suite {name}");
                let tests = file.ancestors().find(|dir| dir.ends_with("tests")).unwrap();
                let manifest = std::fs::read_to_string(tests.with_file_name("Cargo.toml")).unwrap();
                let is_built = |package| manifest.contains(&format!("name = \"{package}\""));
                assert!(suite.packages().iter().any(is_built), "no suite builds {file:?}");
                selected.push(name.to_owned());
            }
        }
        for suite in ["crash", "cluster", "chaos", "drills", "sql"] {
            assert!(selected.iter().any(|name| name == suite), "suite {suite} has no test");
        }
    }
}
