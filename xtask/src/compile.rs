//! Cargo commands that share their build output, and the feature unification lint.
//!
//! Cargo enables the features that the selected packages need, and compiles a crate again for each
//! set of features. So a task selects the whole workspace, and names the targets that it needs.
//!
//! # Invariants
//! - Every task, `cargo build` and `cargo run` give a crate the same features. [`check_features`]
//!   enforces that.
//! - No task changes the compiler or its flags, so each reuses what `cargo run` has built. The
//!   exception is the ledger in [`Profile::Optimised`].
//! - Every library and binary has a unit test program, through which `.cargo/rustc-wrapper` lints
//!   it with clippy.

use crate::process::{self, output, run};
use crate::workspace::{Package, Target, Workspace};
use anyhow::{Result, bail, ensure};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Command;

/// Stands in for `--workspace` where a task needs the unit tests of only some libraries, which
/// cargo cannot select by name. This package enables all features that the workspace does. It has
/// no library, so `--lib` builds nothing of it.
pub const ALL_FEATURES: &str = "--package=kanjo";

/// The programs that a user runs.
pub const PROGRAMS: [&str; 5] =
    ["kanjo", "kanjo-lab", "kanjo-sentinel", "kanjo-services", "kanjo-sql"];

/// A build profile.
#[derive(Clone, Copy)]
pub enum Profile {
    Dev,
    /// `Dev` with an optimised ledger, in the same directory.
    Optimised,
    Release,
}

impl Profile {
    /// Makes a command of cargo or nextest build in this profile.
    pub fn apply(self, command: &mut Command) -> &mut Command {
        match self {
            Self::Dev => command,
            Self::Optimised => command.arg("--config=.cargo/optimised.toml"),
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
            Self::Dev | Self::Optimised => "debug",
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

/// A test program that has been built.
pub struct TestProgram {
    /// The name of its target, such as `kanjo_store` for unit tests and `store` for the others.
    pub name: String,
    pub executable: PathBuf,
    /// The directory of its package.
    pub dir: PathBuf,
}

/// The lines of `cargo --message-format=json`.
#[derive(Deserialize)]
#[serde(tag = "reason", rename_all = "kebab-case")]
enum CargoOutput {
    CompilerArtifact {
        target: ArtifactTarget,
        profile: ArtifactProfile,
        manifest_path: PathBuf,
        executable: Option<PathBuf>,
    },
    CompilerMessage,
    #[serde(other)]
    Other,
}

#[derive(Deserialize)]
struct ArtifactTarget {
    name: String,
}

#[derive(Deserialize)]
struct ArtifactProfile {
    test: bool,
}

/// Builds the selected test programs, and fails if the compiler or clippy warns about any crate.
pub fn build_tests(profile: Profile, selection: &[impl AsRef<OsStr>]) -> Result<Vec<TestProgram>> {
    let mut build = profile.cargo(&["test", "--no-run"]);
    run(build.args(selection))?;
    let mut programs = Vec::new();
    // `-Dwarnings` would compile everything again, whereas cargo repeats a fresh crate's warnings.
    for line in output(build.arg("--message-format=json"))?.lines() {
        match serde_json::from_str(line)? {
            CargoOutput::CompilerMessage => bail!("fix the warnings above"),
            CargoOutput::CompilerArtifact { target, profile, manifest_path, executable } => {
                let dir = manifest_path.with_file_name("");
                let executable = executable.filter(|_| profile.test);
                let name = target.name;
                programs.extend(executable.map(|executable| TestProgram { name, executable, dir }));
            }
            CargoOutput::Other => {}
        }
    }
    Ok(programs)
}

/// Builds the test programs with these names in the dev profile, and the programs that they start.
pub fn build_programs(workspace: &Workspace, names: &[&str]) -> Result<Vec<TestProgram>> {
    // In one command, cargo would also build the unit tests of the other programs' packages.
    let (units, others): (Vec<_>, Vec<_>) = names.iter().partition(|it| it.starts_with("kanjo_"));
    let is_one_package = workspace
        .packages
        .iter()
        .any(|package| names.iter().all(|name| package.test_programs().any(|it| it.name == *name)));
    let groups = if is_one_package { vec![names.to_vec()] } else { vec![others, units] };
    let mut built = Vec::new();
    for group in groups.iter().filter(|group| !group.is_empty()) {
        built.extend(build_tests(Profile::Dev, &test_targets(workspace, group))?);
    }
    let starts_programs = |package: &Package| {
        let is_selected = |it: &Target| it.kind == ["test"] && names.contains(&it.name.as_str());
        (workspace.dir_of(package).starts_with("bin") || package.uses("kanjo-harness"))
            && package.test_programs().any(is_selected)
    };
    if workspace.packages.iter().any(starts_programs) {
        Profile::Dev.build(&PROGRAMS)?;
    }
    Ok(built)
}

/// Returns cargo's options that select the test programs with these names. Cargo cannot name a
/// library, so this also selects the unit tests of the others' packages, if it selects any.
pub fn test_targets(workspace: &Workspace, names: &[&str]) -> Vec<String> {
    let mut options = BTreeSet::from([ALL_FEATURES.to_owned()]);
    for package in &workspace.packages {
        for Target { name, kind: [kind], .. } in package.test_programs() {
            if names.contains(&name.as_str()) {
                options.insert(format!("--package={}", package.name));
                options.insert(match kind.as_str() {
                    "lib" => "--lib".to_owned(),
                    _ => format!("--{kind}={name}"),
                });
            }
        }
    }
    options.into_iter().collect()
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
        ("cargo xtask check", "bin/kanjo-programs", &[ALL_FEATURES]),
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
        for package in Workspace::load().unwrap().packages {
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
