//! The dependency direction lint.
//!
//! A crate's layer is the directory that it lives in. Normal and build dependencies may point only
//! to the layers listed in [`LAYERS`]; dev-dependencies are free, because they do not ship.

use crate::workspace::{Package, Workspace};
use anyhow::{Result, ensure};

/// Each layer, and the other layers that it may depend on.
const LAYERS: &[(&str, &[&str])] = &[
    ("runtime", &[]),
    ("crypto", &[]),
    ("core", &["crypto"]),
    ("storage", &["runtime", "crypto", "core"]),
    ("api", &["runtime", "crypto", "core"]),
    ("cluster", &["runtime", "crypto", "core", "storage", "api"]),
    ("node", &["runtime", "crypto", "core", "storage", "api", "cluster"]),
    ("sql", &["runtime", "crypto", "core", "storage", "api"]),
    ("services", &["runtime", "crypto", "core", "storage", "api", "cluster"]),
    ("cli", &["runtime", "crypto", "core", "storage", "api", "cluster", "node", "services"]),
    (
        "bin",
        &[
            "runtime", "crypto", "core", "storage", "api", "cluster", "node", "sql", "services",
            "cli",
        ],
    ),
    (
        "testing",
        &[
            "runtime", "crypto", "core", "storage", "api", "cluster", "node", "sql", "services",
            "cli", "bin",
        ],
    ),
    ("xtask", &[]),
];

const MEASURED: &str = "a change to a service must not change the binary that sentinels measure";

/// Packages that must not depend on another one, not even transitively, and the reason.
const FORBIDDEN: &[(&str, &str, &str)] = &[
    ("kanjo-cli", "kanjo-sql-engine", "SQL runs in a process of its own"),
    ("kanjo-lab", "kanjo-sql-engine", "the lab talks to the SQL server like any client"),
    ("kanjo-cli", "pgwire", "SQL runs in a process of its own"),
    ("kanjo-cli", "kanjo-mvcc", "only the SQL process keeps a second copy of the rows"),
    ("kanjo-cli", "kanjo-bank", MEASURED),
    ("kanjo-cli", "kanjo-bridge", MEASURED),
    ("kanjo-cli", "kanjo-events", MEASURED),
    ("kanjo-cli", "kanjo-relay", MEASURED),
    ("kanjo-cli", "kanjo-terminal", MEASURED),
    ("kanjo-cli", "kanjo-wallets", MEASURED),
    ("kanjo-sql", "kanjo-node-data", "the SQL server reaches a node only through its API"),
    ("kanjo-services", "kanjo-ledger", "a bank's services contain no node"),
    ("kanjo-services", "openraft", "a bank's services contain no node"),
    ("kanjo-sql", "revm", "only a node executes contracts"),
    ("kanjo-cli-commands", "kanjo-ledger", "a client does not execute transactions"),
    ("kanjo-sql-engine", "kanjo-types", "the SQL engine knows nothing of the ledger"),
    ("kanjo-client", "kanjo-ledger", "a client does not execute transactions"),
    ("kanjo-gateway", "kanjo-ledger", "a gateway does not execute transactions"),
    ("kanjo-bank", "kanjo-gateway", "a service takes its server from kanjo-http"),
    ("kanjo-bridge", "kanjo-gateway", "a service takes its server from kanjo-http"),
    ("kanjo-wallets", "kanjo-gateway", "a service takes its server from kanjo-http"),
];

impl Workspace {
    fn layer<'a>(&self, package: &'a Package) -> &'a str {
        // Users run the lab, but its drills are built from the test libraries. The package of the
        // programs contains the lab.
        if matches!(package.name.as_str(), "kanjo" | "kanjo-lab") {
            return "testing";
        }
        let path = package.manifest_path.strip_prefix(&self.workspace_root).ok();
        let mut directories = path.into_iter().flatten().filter_map(|name| name.to_str());
        directories.find(|name| *name != "crates").unwrap_or("")
    }

    /// Returns whether `from` depends on `to`, directly or through workspace crates.
    fn reaches(&self, from: &str, to: &str) -> bool {
        let mut direct = self.package(from).into_iter().flat_map(Package::shipped_dependencies);
        direct.any(|name| name == to || self.reaches(name, to))
    }

    fn violations(&self) -> Vec<String> {
        let mut violations = Vec::new();
        for package in &self.packages {
            let (name, layer) = (&package.name, self.layer(package));
            let Some((_, allowed)) = LAYERS.iter().find(|(known, _)| *known == layer) else {
                violations.push(format!("{name} is in '{layer}', which is not a layer"));
                continue;
            };
            for dependency in package.shipped_dependencies().filter_map(|it| self.package(it)) {
                let (other, target) = (&dependency.name, self.layer(dependency));
                if target != layer && !allowed.contains(&target) {
                    violations.push(format!("{name} ({layer}) must not use {other} ({target})"));
                }
            }
        }
        for (from, to, reason) in FORBIDDEN {
            if self.reaches(from, to) {
                violations.push(format!("{from} must not use {to}: {reason}"));
            }
        }
        violations
    }
}

/// Fails if a dependency points the wrong way.
pub fn check() -> Result<()> {
    let violations = Workspace::load()?.violations();
    ensure!(violations.is_empty(), "{}\n(see xtask/src/layers.rs)", violations.join("\n"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::Dependency;

    fn violations(packages: &[(&str, &str, &str, Option<&str>)]) -> Vec<String> {
        let packages = packages.iter().map(|&(name, dir, dependency, kind)| Package {
            name: name.into(),
            manifest_path: format!("/w/{dir}/Cargo.toml").into(),
            dependencies: vec![Dependency { name: dependency.into(), kind: kind.map(Into::into) }],
            targets: Vec::new(),
        });
        Workspace { packages: packages.collect(), workspace_root: "/w".into() }.violations()
    }

    #[test]
    fn only_dev_dependencies_may_point_upwards() {
        let node = ("node", "crates/node", "tokio", None);
        assert!(violations(&[node, ("sql", "crates/sql/server", "node", Some("dev"))]).is_empty());
        assert_eq!(
            violations(&[node, ("sql", "crates/sql/server", "node", None)]),
            ["sql (sql) must not use node (node)"]
        );
    }

    #[test]
    fn the_sql_engine_cannot_reach_the_node_binary_indirectly() {
        let sql = ("sql", "crates/sql/server", "kanjo-sql-engine", None);
        assert_eq!(
            violations(&[sql, ("kanjo-cli", "bin/kanjo", "sql", None)]),
            ["kanjo-cli must not use kanjo-sql-engine: SQL runs in a process of its own"]
        );
    }

    /// The package `kanjo` depends on everything, so [`FORBIDDEN`] holds for a program only if that
    /// calls no other library than its own.
    #[test]
    fn each_program_calls_only_its_own_library() {
        let sources = crate::process::workspace_root().join("bin/kanjo-programs/src/bin");
        for program in crate::compile::PROGRAMS {
            let source = std::fs::read_to_string(sources.join(format!("{program}.rs"))).unwrap();
            let words = source.split(|c: char| !c.is_alphanumeric() && c != '_');
            let crates = words.filter(|it| it.starts_with("kanjo_") && *it != "kanjo_cli_kit");
            let own = if program == "kanjo" { "kanjo-cli" } else { program };
            assert_eq!(Vec::from_iter(crates), [own.replace('-', "_")]);
        }
    }

    #[test]
    fn a_crate_outside_the_layers_is_reported() {
        assert_eq!(
            violations(&[("misc", "crates/misc", "tokio", None)]),
            ["misc is in 'misc', which is not a layer"]
        );
    }
}
