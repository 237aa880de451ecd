//! Cargo commands that share their build output, and the feature unification lint.
//!
//! Cargo enables the features that the selected packages need, and compiles a crate again for each
//! set of features. So a task selects the whole workspace, and names the targets that it needs.
//!
//! # Invariants
//! - Every task, `cargo build` and `cargo run` give a crate the same features. [`check_features`]
//!   enforces that.
//! - No task changes the compiler or its flags, so each reuses what `cargo run` has built.
//! - Every library and binary has a unit test program, through which `.cargo/rustc-wrapper` lints
//!   it with clippy.

use crate::process::{self, output, run};
use crate::workspace::{Package, Target};
use anyhow::{Result, ensure};
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Command;

/// Stands in for `--workspace` where a task needs the unit tests of only some libraries, which
/// cargo cannot select by name. This package enables all features that the workspace does. It has
/// no library, so `--lib` builds nothing of it.
pub const ALL_FEATURES: &str = "--package=kanjo-sql";

/// The programs that a user runs.
pub const PROGRAMS: [&str; 5] =
    ["kanjo", "kanjo-lab", "kanjo-sentinel", "kanjo-services", "kanjo-sql"];

/// A build profile.
#[derive(Clone, Copy)]
pub enum Profile {
    Dev,
    Release,
}

impl Profile {
    /// Makes a command of cargo or nextest build in this profile.
    pub fn apply(self, command: &mut Command) -> &mut Command {
        match self {
            Self::Dev => command,
            Self::Release => command.arg("--release"),
        }
    }

    /// Returns a cargo command for this profile.
    pub fn cargo(self, args: &[&str]) -> Command {
        let mut command = process::cargo(args);
        self.apply(&mut command);
        command
    }

    /// Returns the directory of this profile's binaries.
    pub fn dir(self) -> Result<PathBuf> {
        Ok(process::target_dir()?.join(match self {
            Self::Dev => "debug",
            Self::Release => "release",
        }))
    }

    /// Builds the named binaries, and returns their directory.
    pub fn build(self, binaries: &[&str]) -> Result<PathBuf> {
        let targets = binaries.iter().map(|name| format!("--bin={name}"));
        run(self.cargo(&["build", "--workspace"]).args(targets))?;
        self.dir()
    }
}

/// Builds the selected test programs, and fails if the compiler or clippy warns about any crate.
pub fn build_tests(selection: &[impl AsRef<OsStr>]) -> Result<()> {
    let mut build = process::cargo(&["test", "--no-run"]);
    run(build.args(selection))?;
    // `-Dwarnings` would compile everything again, whereas cargo repeats a fresh crate's warnings.
    let messages = output(build.arg("--message-format=json"))?;
    ensure!(!messages.contains(r#""reason":"compiler-message""#), "fix the warnings above");
    Ok(())
}

/// Returns cargo's options that select the test programs of one package.
pub fn test_targets(package: &Package) -> Vec<String> {
    let option = |Target { name, kind: [kind], .. }: &Target| match kind.as_str() {
        "lib" => "--lib".to_owned(),
        _ => format!("--{kind}={name}"),
    };
    let targets = package.targets.iter().filter(|target| target.test).map(option);
    [ALL_FEATURES.to_owned(), format!("--package={}", package.name)]
        .into_iter()
        .chain(targets)
        .collect()
}

/// Fails if a way of selecting packages gives a crate other features than the workspace's tests do.
pub fn check_features() -> Result<()> {
    let tree = |args: &[&str]| {
        output(
            process::cargo(&["tree", "--prefix=none", "--color=never", "--format={p}|{f}|"])
                .args(args),
        )
    };
    let unified = tree(&["--workspace"])?;
    for (command, manifest, selection) in [
        ("cargo build", "bin/kanjo", &["--edges=no-dev"][..]),
        ("cargo xtask check", "bin/kanjo-sql", &[ALL_FEATURES]),
        ("cargo xtask", "xtask", &["--edges=no-dev", "--package=xtask"]),
    ] {
        let differences = differences(&tree(selection)?, &unified);
        ensure!(
            differences.is_empty(),
            "`{command}` and the workspace's tests would each compile these crates:\n  {}\n\
             Enable the features in {manifest}/Cargo.toml too, or do without them. \
             `cargo tree --workspace --edges features --invert CRATE` shows what needs them.",
            differences.join("\n  ")
        );
    }
    Ok(())
}

/// Describes the crates of `tree` whose features are not those in `unified`. A crate can appear
/// with two sets of features: one for build scripts and macros, and one for the programs.
fn differences(tree: &str, unified: &str) -> Vec<String> {
    fn parse(tree: &str) -> BTreeSet<(&str, BTreeSet<&str>)> {
        let lines = tree.lines().filter_map(|line| line.rsplit_once('|')?.0.split_once('|'));
        lines.map(|(name, features)| (name, features.split_terminator(',').collect())).collect()
    }
    let (tree, unified) = (parse(tree), parse(unified));
    let describe = |(name, features): &(&str, BTreeSet<&str>)| {
        let supersets = unified.iter().filter(|it| it.0 == *name && it.1.is_superset(features));
        let missing = supersets.map(|it| &it.1 - features).min_by_key(BTreeSet::len);
        format!("{name} lacks {:?}", Vec::from_iter(missing.unwrap_or_default()))
    };
    tree.difference(&unified).map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(debug_assertions)]
    #[test]
    fn clippy_sees_every_crate() {
        let advice = "install clippy, unset RUSTC_WORKSPACE_WRAPPER, and `cargo clean --workspace`";
        assert!(std::hint::black_box(cfg!(clippy)), "tests are compiled without clippy: {advice}");
        for package in crate::workspace::Workspace::load().unwrap().packages {
            for Target { name, kind: [kind], test } in package.targets {
                assert!(test || kind == "example", "`test = false` hides {name} from clippy");
            }
        }
    }

    #[test]
    fn a_crate_with_fewer_features_than_in_the_workspace_is_reported() {
        let unified = "serde v1|std|\nserde v1|alloc,rc,std| (*)\n\nlibc v2|std|\nsyn v2||";
        assert!(differences("serde v1|std| (*)\nserde v1|alloc,rc,std|", unified).is_empty());
        assert_eq!(
            differences("serde v1|alloc,std|\nlibc v2||", unified),
            [r#"libc v2 lacks ["std"]"#, r#"serde v1 lacks ["rc"]"#]
        );
    }
}
