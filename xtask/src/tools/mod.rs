//! The programs that tasks and tests start: checks their versions, and installs them.
//!
//! [`table`] declares every tool. Each one gets a prefix of its own in a cache outside the
//! checkout, and small scripts that put only its listed programs on the `PATH` of our children.
//!
//! # Invariants
//! - A tool is provided only after it has printed a version that the table accepts.
//! - Our own copy is preferred, so that all machines test with the same programs. The machine's
//!   copy is used only if ours cannot be installed.
//! - Everything is announced before the first download, and no service is started or enabled.

mod conda;
mod debian;
pub mod table;

pub use debian::install_in_system;

use crate::process::{self, cargo, output, run};
use crate::selection::{Test, TestSet};
use anyhow::{Context, Result, anyhow, bail, ensure};
use rustix::fs::Mode;
use rustix::process::{geteuid, umask};
use semver::{Version, VersionReq};
use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fmt};

/// The directory in a prefix that holds a start script for each program.
const SCRIPTS: &str = "start";

/// A row of the [`table`].
pub struct Tool {
    name: &'static str,
    /// The versions that work, in Cargo's syntax.
    versions: &'static str,
    /// A command whose output starts with the version, apart from words.
    probe: &'static str,
    source: Source,
    /// The programs, relative to the prefix.
    programs: &'static [&'static str],
    /// Shell commands that run before each program. They can use `$prefix`.
    prologue: &'static str,
    /// An environment variable for the tests, and the path in the prefix that it names.
    variable: Option<(&'static str, &'static str)>,
    /// An environment variable with which a user makes the tests start another program.
    selector: Option<&'static str>,
    /// Completes an installation, given its prefix.
    finish: fn(&Path) -> Result<()>,
    /// The regular Rust tests that need the tool, as [rules](crate::selection).
    tests: &'static [&'static str],
}

/// Where a tool comes from.
#[derive(Hash)]
enum Source {
    /// Pinned packages of conda-forge.
    Conda(&'static [&'static str]),
    /// This version of the conda-forge package with the tool's name, or else of that crate.
    Crate(&'static str),
    /// Packages of the machine's apt sources, which are unpacked without running their scripts.
    Debian(&'static [&'static str]),
    /// The component of the Rust toolchain with the tool's name.
    Rustup,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Conda(packages) => write!(f, "conda-forge: {}", packages.join(" ")),
            Self::Crate(version) => write!(f, "conda-forge or crates.io: {version}"),
            Self::Debian(packages) => write!(f, "apt, only unpacked: {}", packages.join(" ")),
            Self::Rustup => write!(f, "rustup, into the Rust toolchain"),
        }
    }
}

impl Tool {
    /// Returns the name of the prefix. It changes with the tool's row in the table, so
    /// checkouts with different tables can share the cache.
    pub fn id(&self) -> String {
        let mut hasher = DefaultHasher::new();
        (&self.source, self.versions, self.programs, self.prologue).hash(&mut hasher);
        format!("{}-{:08x}", self.name, hasher.finish() >> 32)
    }

    /// Returns the regular Rust tests that need the tool.
    pub fn tests(&self) -> TestSet<'static> {
        TestSet::new(self.tests.iter().copied())
    }

    /// Checks the version of the copy in `dir`. An empty path stands for the `PATH`.
    fn check(&self, dir: &Path) -> Result<()> {
        self.check_program(&dir.join(self.probe.split(' ').next().unwrap_or_default()))
    }

    fn check_program(&self, program: &Path) -> Result<()> {
        // Some tools print their version to standard error, or exit with an error afterwards.
        let printed = Command::new(program).args(self.probe.split(' ').skip(1)).output();
        let printed = printed.with_context(|| format!("cannot run `{}`", self.probe))?;
        let text = String::from_utf8_lossy(&[printed.stdout, printed.stderr].concat()).into_owned();
        let has_started = printed.status.code().is_some_and(|code| code < 126);
        let found = first_version(&text).filter(|_| has_started);
        let found = found.with_context(|| format!("`{}` printed: {}", self.probe, text.trim()))?;
        let is_accepted = VersionReq::parse(self.versions)?.matches(&found);
        ensure!(is_accepted, "its version is {found}, but {} is required", self.versions);
        Ok(())
    }

    fn check_own_copy(&self, prefix: &Path) -> Result<()> {
        match self.source {
            Source::Rustup => self.check_machine_copy(),
            Source::Conda(_) | Source::Crate(_) | Source::Debian(_) => {
                self.check(&prefix.join(SCRIPTS))
            }
        }
    }

    /// Checks the copy on the `PATH`, and installs nothing.
    pub fn check_machine_copy(&self) -> Result<()> {
        self.check(Path::new(""))?;
        for name in self.programs.iter().map(|program| file_name(program)) {
            ensure!(is_on_path(name), "{name} is not on the PATH");
        }
        if let Some((name, _)) = self.variable {
            ensure!(env::var_os(name).is_some(), "{name} is not set");
        }
        Ok(())
    }

    /// Checks the machine's copy, and makes every later child process use it.
    fn use_machine_copy(&self) -> Result<()> {
        // Debian installs some programs, such as PostgreSQL's server, in a directory off the PATH.
        let first = self.programs.first().filter(|_| matches!(self.source, Source::Debian(_)));
        let dir = first.and_then(|program| Some(Path::new("/").join(program).parent()?.to_owned()));
        let is_complete = self.programs.iter().all(|it| Path::new("/").join(it).is_file());
        self.check_machine_copy().or_else(|error| match dir {
            Some(dir) if is_complete && self.check(&dir).is_ok() => process::prepend_to_path(&dir),
            _ => Err(error),
        })
    }

    fn install(&self, cache: &Path) -> Result<()> {
        let prefix = cache.join(self.id());
        // Another checkout may be using a complete copy that fails only in our environment.
        if prefix.join(SCRIPTS).exists() {
            let advice = || format!("delete {} to install it again", prefix.display());
            return self.check_own_copy(&prefix).with_context(advice);
        }
        if prefix.exists() {
            fs::remove_dir_all(&prefix)?;
        }
        let mut libraries = "";
        match self.source {
            Source::Conda(packages) => conda::create(cache, &prefix, packages)?,
            Source::Crate(version) => {
                let prebuilt =
                    conda::create(cache, &prefix, &[&format!("{}={version}", self.name)]);
                prebuilt.or_else(|error| {
                    eprintln!("{error:#}\nCompiling it instead, which takes a few minutes once.");
                    compile(self.name, version, &prefix)
                })?;
            }
            Source::Debian(packages) => {
                debian::unpack(cache, &prefix, packages)?;
                libraries = debian::LIBRARY_PATH;
            }
            Source::Rustup => {
                output(Command::new("rustup").args(["component", "add", self.name]))?;
                return self.check_machine_copy();
            }
        }
        (self.finish)(&prefix)?;
        self.write_scripts(&prefix, libraries)?;
        // The next run tries again, because the source may have a suitable version by then.
        self.check_own_copy(&prefix).inspect_err(|_| drop(fs::remove_dir_all(&prefix)))
    }

    /// The scripts appear last and all at once, so an interrupted installation is repeated.
    #[expect(clippy::disallowed_methods, reason = "a cache need not be durable")]
    fn write_scripts(&self, prefix: &Path, libraries: &str) -> Result<()> {
        let staging = prefix.join("staging");
        fs::create_dir(&staging)?;
        for program in self.programs {
            // Later distributions have moved the programs of `/bin` to `/usr/bin`.
            let places = [(*program).to_owned(), format!("usr/{program}")];
            let found = places.iter().find(|place| prefix.join(place).is_file());
            let program = found.with_context(|| format!("its packages lack {program}"))?;
            let lines = [
                "#!/bin/sh",
                &format!("prefix=${{0%/{SCRIPTS}/*}} arch={}", env::consts::ARCH),
                libraries,
                self.prologue,
                &format!("exec \"$prefix/{program}\" \"$@\"\n"),
            ];
            let script = staging.join(file_name(program));
            fs::write(&script, lines.join("\n"))?;
            fs::set_permissions(script, Permissions::from_mode(0o755))?;
        }
        Ok(fs::rename(staging, prefix.join(SCRIPTS))?)
    }

    /// Makes every later child process use the copy in `prefix`.
    fn activate(&self, prefix: &Path) -> Result<()> {
        if let Some((name, path)) = self.variable {
            process::export(name, prefix.join(path).into());
        }
        process::prepend_to_path(&prefix.join(SCRIPTS))
    }
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Returns the first number with a dot: 15.20.0 for `postgres (PostgreSQL) 15.20`.
fn first_version(text: &str) -> Option<Version> {
    text.split(|it: char| !it.is_ascii_digit() && it != '.').find_map(|word| {
        let mut numbers = word.split('.').map_while(|number| number.parse().ok());
        Some(Version::new(numbers.next()?, numbers.next()?, numbers.next().unwrap_or(0)))
    })
}

fn is_on_path(program: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path).any(|dir| dir.join(program).is_file())
}

fn compile(name: &str, version: &str, prefix: &Path) -> Result<()> {
    let mut install = cargo(&["install", "--locked", "--debug", name, "--version", version]);
    // Unoptimised and without debug information, it compiles in a fraction of the time.
    install.env("CARGO_PROFILE_DEV_DEBUG", "false").env("CARGO_PROFILE_DEV_OPT_LEVEL", "0");
    run(install.arg("--root").arg(prefix))
}

/// Returns the directory of all prefixes.
fn cache_dir() -> Result<PathBuf> {
    let variable = |name| env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
    if let Some(chosen) = variable("KANJO_TOOLS") {
        return Ok(std::path::absolute(chosen)?);
    }
    // PostgreSQL refuses to run as root, and no other user can read root's home directory.
    let of_root = geteuid().is_root().then(|| "/var/cache".into());
    let caches =
        of_root.or(variable("XDG_CACHE_HOME")).or(variable("HOME").map(|it| it.join(".cache")));
    Ok(caches.context("set KANJO_TOOLS to a directory for the test tools")?.join("kanjo-tools"))
}

/// The tools that are unavailable, each with the reason.
#[derive(Default)]
pub struct MissingTools(Vec<(&'static Tool, anyhow::Error)>);

impl MissingTools {
    pub fn add(&mut self, tool: &'static Tool, reason: anyhow::Error) {
        self.0.push((tool, reason));
    }

    /// Returns the name of the first of these tools that is missing.
    pub fn among(&self, tools: &[&Tool]) -> Option<&'static str> {
        let mut names = tools.iter().map(|tool| tool.name);
        names.find(|name| self.0.iter().any(|(missing, _)| missing.name == *name))
    }

    /// Returns the Rust tests that cannot run.
    pub fn tests(&self) -> TestSet<'static> {
        TestSet::new(self.0.iter().flat_map(|(tool, _)| tool.tests).copied())
    }

    /// Returns one sentence for each tool.
    pub fn reasons(&self) -> Vec<String> {
        self.0.iter().map(|(tool, why)| format!("{} is unavailable: {why:#}", tool.name)).collect()
    }

    /// Fails if a tool is missing.
    pub fn deny(&self) -> Result<()> {
        ensure!(self.0.is_empty(), "{}", self.reasons().join("\n"));
        Ok(())
    }

    /// Fails if a tool is missing and the variable `CI` is set.
    pub fn deny_in_ci(&self) -> Result<()> {
        if env::var("CI").is_ok_and(|value| !["", "0", "false"].contains(&&*value)) {
            return self.deny().context("CI must not skip a test");
        }
        Ok(())
    }
}

/// Returns the tools that these tests need.
pub fn needed_by(tests: &[&Test<'_>]) -> Vec<&'static Tool> {
    let is_needed = |tool: &&Tool| {
        let users = tool.tests();
        tests.iter().any(|test| users.contains(test))
    };
    table::TESTS.iter().copied().filter(is_needed).collect()
}

/// Provides these tools to every later child process, and fails if one is unavailable.
pub fn require(tools: &[&'static Tool]) -> Result<()> {
    provide(tools)?.deny()
}

/// Provides these tools to every later child process, and returns those that are unavailable.
pub fn provide(tools: &[&'static Tool]) -> Result<MissingTools> {
    let cache = cache_dir()?;
    // Root's tests run PostgreSQL as another user, who must be able to read it.
    let is_private = |dir: &&Path| dir.metadata().is_ok_and(|it| it.permissions().mode() & 1 == 0);
    if let Some(dir) = cache.ancestors().find(is_private).filter(|_| geteuid().is_root()) {
        bail!("only root can enter {}; set KANJO_TOOLS to a directory outside it", dir.display());
    }
    let mask = umask(Mode::WGRP | Mode::WOTH);
    let missing = provide_in(&cache, tools);
    umask(mask);
    missing.with_context(|| format!("cannot use {}; KANJO_TOOLS selects another", cache.display()))
}

fn provide_in(cache: &Path, tools: &[&'static Tool]) -> Result<MissingTools> {
    fs::create_dir_all(cache)?;
    // The directory itself is the lock, so that a complete cache can be read-only.
    let lock = File::open(cache)?;
    if lock.try_lock().is_err() {
        eprintln!("Waiting for another task that is installing tools.");
        lock.lock()?;
    }
    let prefix = |tool: &Tool| cache.join(tool.id());
    let mut missing = MissingTools::default();
    let mut unselected = Vec::new();
    let mut seen = BTreeSet::new();
    for &tool in tools.iter().filter(|tool| seen.insert(tool.name)) {
        let Some(program) = tool.selector.and_then(env::var_os) else {
            unselected.push(tool);
            continue;
        };
        if let Err(error) = tool.check_program(program.as_ref()) {
            missing.add(tool, error.context(format!("you have selected {}", program.display())));
        }
    }
    let (present, absent): (Vec<&Tool>, Vec<&Tool>) =
        unselected.into_iter().partition(|tool| tool.check_own_copy(&prefix(tool)).is_ok());
    present.iter().try_for_each(|tool| tool.activate(&prefix(tool)))?;
    if !absent.is_empty() {
        eprintln!("\nInstalling in {}, which you can delete at any time:", cache.display());
        absent.iter().for_each(|tool| eprintln!("  {:<15}{}", tool.name, tool.source));
        conda::announce_installer(&absent);
    }
    for tool in absent {
        eprintln!("▸ installing {}", tool.name);
        let Err(own) = tool.install(cache) else {
            tool.activate(&prefix(tool))?;
            continue;
        };
        eprintln!("  failed: {own:#}");
        match tool.use_machine_copy() {
            Ok(()) => eprintln!("  using this machine's copy, whose version is suitable"),
            Err(other) => missing.add(tool, anyhow!("{own:#}; on the PATH: {other:#}")),
        }
    }
    Ok(missing)
}

#[cfg(test)]
mod tests {
    use super::table::{DEFAULTS, NODE, POSTGRESQL};
    use super::*;

    /// Checks a copy of `tool` whose programs all run `script`.
    fn check_copy(tool: &Tool, script: &str) -> Result<()> {
        let prefix = tempfile::tempdir().unwrap();
        for program in tool.programs.iter().map(|it| prefix.path().join(it)) {
            fs::create_dir_all(program.parent().unwrap()).unwrap();
            fs::write(&program, format!("#!/bin/sh\n{script}")).unwrap();
            fs::set_permissions(program, Permissions::from_mode(0o755)).unwrap();
        }
        assert!(tool.check_own_copy(prefix.path()).is_err(), "the installation is incomplete");
        tool.write_scripts(prefix.path(), "").unwrap();
        tool.check_own_copy(prefix.path())
    }

    #[test]
    fn a_tool_is_accepted_only_in_a_required_version() {
        for (tool, script, is_accepted) in [
            (&POSTGRESQL, "echo 'postgres (PostgreSQL) 15.18 (Debian 15.18-0+deb12u1)'", false),
            (&POSTGRESQL, "echo 'postgres (PostgreSQL) 15.20 (Debian 15.20-0+deb12u1)'", true),
            (&POSTGRESQL, "echo 'postgres (PostgreSQL) 15.3'", false),
            (&POSTGRESQL, "echo 'postgres (PostgreSQL) 16.21'", false),
            (&NODE, "echo v18.20.4", false),
            (&NODE, "echo v26.10.0 >&2", true),
            (&NODE, "echo 'cannot load libnode-26.10.so'; exit 127", false),
            (&NODE, "true", false),
        ] {
            assert_eq!(check_copy(tool, script).is_ok(), is_accepted, "{script}");
        }
    }

    #[test]
    fn a_complete_copy_that_fails_is_reported_and_kept() {
        let cache = tempfile::tempdir().unwrap();
        let scripts = cache.path().join(NODE.id()).join(SCRIPTS);
        fs::create_dir_all(&scripts).unwrap();
        let error = format!("{:#}", NODE.install(cache.path()).unwrap_err());
        assert!(error.contains("cannot run `node --version`"), "{error}");
        assert!(scripts.exists());
    }

    #[test]
    fn a_program_that_the_user_selects_is_checked_and_nothing_is_installed() {
        // Cargo and nextest set this variable to the path of cargo.
        const OLD: Tool = Tool { selector: Some("CARGO"), versions: ">=999", ..NODE };
        const NEW: Tool = Tool { versions: ">=1", ..OLD };
        let cache = tempfile::tempdir().unwrap();
        provide_in(cache.path(), &[&NEW]).unwrap().deny().unwrap();
        let reason = provide_in(cache.path(), &[&OLD]).unwrap().deny().unwrap_err().to_string();
        assert!(reason.contains("you have selected") && reason.contains(">=999"), "{reason}");
        assert_eq!(fs::read_dir(cache.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_tool_that_cannot_be_installed_is_listed_with_its_reason_and_its_tests() {
        const OLD: Tool = Tool {
            name: "--no-such-component",
            versions: ">=2",
            probe: "echo 1.9",
            tests: &["a", "b"],
            ..DEFAULTS
        };
        const NEW: Tool = Tool { name: "new", probe: "echo 2.1", tests: &["c"], ..OLD };
        let missing = provide_in(tempfile::tempdir().unwrap().path(), &[&OLD, &NEW]).unwrap();
        assert_eq!(missing.among(&[&NEW, &OLD]), Some(OLD.name));
        assert!(missing.tests().programs().eq(["a", "b"]));
        let reason = missing.deny().unwrap_err().to_string();
        assert!(reason.contains("its version is 1.9.0, but >=2 is required"), "{reason}");
    }
}
