//! Maps the files of a diff to the tests that `cargo xtask test --changed` adds.

use crate::process::output;
use crate::workspace::Workspace;
use anyhow::{Context, Result};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// For a path prefix, the [tests](crate::selection) outside its own crate that cover it.
pub const COVERAGE: &[(&str, &[&str])] = &[
    ("Cargo.", &["xtask", "repository"]),
    ("bin/kanjo-lab/", &["sql docs::pages::sources"]),
    ("bin/kanjo-services/", &["apps wallets::", "cli bank zone_"]),
    ("contracts/", &["evm", "apps contracts::", "kanjo_lab bridge::"]),
    ("crates/api/", &["node -cluster", "gateway", "apps openapi::"]),
    ("crates/cli/", &["cli", "sql docs:: stability::"]),
    ("crates/cluster/", &["consensus", "sim", "sentinel", "node cluster", "cli cluster"]),
    ("crates/cluster/broker/", &["cli message_queue::", "events"]),
    ("crates/core/", &["ledger", "zones", "fuzz", "compatibility"]),
    ("crates/crypto/", &["types", "proof"]),
    ("crates/node/", &["node", "compatibility"]),
    ("crates/runtime/", &["store", "node -cluster", "cli monitoring::"]),
    ("crates/services/", &["services", "compatibility"]),
    ("crates/services/bank", &["cli bank zone_bank::"]),
    ("crates/services/bridge/", &["kanjo_lab bridge::"]),
    ("crates/services/relay/", &["cli zone_"]),
    ("crates/services/wallets/", &["apps wallets::"]),
    ("crates/sql/", &["sql_server", "sql -cluster_ -docs::", "sql docs::pages::guides_sql"]),
    ("crates/storage/", &["node -cluster", "compatibility", "cli crash:: recovery"]),
    ("deploy/", &["cli deploy::"]),
    ("examples/", &["apps java:: python:: typescript::", "sql docs::released::programs"]),
    ("sdk/java/", &["apps java::"]),
    ("sdk/python/", &["apps python::"]),
    ("sdk/typescript/", &["apps typescript::"]),
    ("spec/", &["types", "proof", "repository", "apps openapi::"]),
    ("testing/fixtures/", &["compatibility"]),
    ("testing/pg-clients/", &["sql clients::"]),
    ("testing/released/", &["repository", "sql docs::released::"]),
];

/// Returns the files that differ from where this branch left `base`, and the new ones.
pub fn files(base: &str) -> Result<Vec<String>> {
    let git = |args: &[&str]| output(Command::new("git").args(args));
    let diff = ["diff", "-z", "--name-only", "--no-renames", "--merge-base", base, "--"];
    let changed = git(&diff).context("--changed takes a revision of this Git checkout")?;
    let new = git(&["ls-files", "-z", "--others", "--exclude-standard"])?;
    Ok([changed, new].iter().flat_map(|it| it.split_terminator('\0')).map(str::to_owned).collect())
}

/// Returns the rules that select the tests of these files.
pub fn rules(workspace: &Workspace, files: &[String]) -> BTreeSet<String> {
    let mut rules = BTreeSet::new();
    for file in files {
        if let Some(page) = file.strip_suffix(".md") {
            let test = page.trim_start_matches("docs/").replace(['/', '-'], "_").to_lowercase();
            rules.insert("repository".to_owned());
            if file.starts_with("docs/") {
                rules.insert(format!("sql docs::pages::{test} docs::released::{test}"));
                rules.insert("sql stability:: docs::released::programs".to_owned());
            }
            continue;
        }
        let owners = workspace.packages.iter();
        let owners = owners.filter(|it| Path::new(file).starts_with(workspace.dir_of(it)));
        rules.extend(owners.flat_map(|it| it.test_programs()).map(|it| it.name.clone()));
        // An edit of a test changes the result of no other program, unless they share a rig.
        if !file.contains("/tests/") || file.contains("/rig/") {
            let covering = COVERAGE.iter().filter(|(prefix, _)| file.starts_with(prefix));
            rules.extend(covering.flat_map(|it| it.1).map(|rule| (*rule).to_owned()));
        }
    }
    rules
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compile::TestProgram;
    use crate::selection::{Test, TestSet};

    #[test]
    fn an_edit_selects_the_tests_that_cover_it_and_no_others() {
        let workspace = Workspace::load().unwrap();
        for (file, program, name, is_selected) in [
            ("crates/sql/engine/src/lib.rs", "kanjo_sql_engine", "any", true),
            ("crates/sql/engine/src/lib.rs", "sql_server", "differential::any", true),
            ("crates/sql/engine/src/lib.rs", "sql", "cluster_sql::any", false),
            ("crates/sql/engine/src/lib.rs", "sql", "docs::pages::operating_cluster", false),
            ("crates/sql/engine/src/lib.rs", "node", "cluster::any", false),
            ("crates/sql/engine/src/lib.rs", "cli", "cluster::any", false),
            ("crates/cluster/replica/src/lib.rs", "node", "cluster_faults::any", true),
            ("crates/core/ledger/src/lib.rs", "zones", "any", true),
            ("crates/core/ledger/tests/it/model.rs", "ledger", "any", true),
            ("crates/core/ledger/tests/it/model.rs", "zones", "any", false),
            ("crates/services/bank-files/src/lib.rs", "kanjo_bank", "any", false),
            ("docs/guides/month-end.md", "sql", "docs::pages::guides_month_end", true),
            ("docs/guides/month-end.md", "sql", "docs::pages::guides_tokens", false),
            ("sdk/python/pyproject.toml", "apps", "java::any", false),
        ] {
            let rules = rules(&workspace, &[file.to_owned()]);
            let program =
                TestProgram { name: program.into(), executable: "".into(), dir: "".into() };
            let test = Test { program: &program, name: name.into(), is_ignored: false };
            let set = TestSet::new(rules.iter().map(String::as_str));
            assert_eq!(set.contains(&test), is_selected, "{file}: {} {name}", program.name);
        }
    }

    #[test]
    fn every_prefix_exists() {
        let root = crate::process::workspace_root();
        for (prefix, _) in COVERAGE.iter().filter(|it| it.0 != "Cargo.") {
            assert!(root.join(prefix).exists(), "{prefix}");
        }
    }
}
