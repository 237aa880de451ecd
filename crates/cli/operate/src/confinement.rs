//! Self-confinement of a node with the Landlock security module: see `landlock(7)`.
//!
//! # Invariants
//! - The rules are applied before the first thread starts, because they bind only the calling
//!   thread and its descendants.
//! - Nothing that the node can write is executable.

use clap::Args;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::output::text::note;
use kanjo_runtime::files::{Readers, create_dirs};
use landlock::{
    ABI, Access as _, AccessFs, Ruleset, RulesetAttr as _, RulesetCreatedAttr as _, RulesetError,
    RulesetStatus, Scope, path_beneath_rules,
};
use std::path::{Path, PathBuf};

/// The newest set of restrictions that is requested. An older kernel applies those that it knows.
const VERSION: ABI = ABI::V6;
/// Shared libraries and their loader, for the sentinel and the SQL server.
const LIBRARIES: [&str; 4] = ["/lib", "/lib64", "/usr/lib", "/usr/lib64"];
/// Name resolution, certificate authorities, the boot id and resource limits. A rule follows an
/// inode, so one for `resolv.conf` alone would end when that file is replaced.
const SYSTEM: [&str; 7] = [
    "/dev/urandom",
    "/etc",
    "/proc",
    "/run/systemd/resolve",
    "/sys/devices/system/cpu",
    "/sys/fs/cgroup",
    "/usr/share/ca-certificates",
];

/// The options of a node's confinement.
#[derive(Debug, Args)]
pub struct ConfinementArgs {
    /// Confine the node with Landlock to its data, archive and backup directories, and to reading
    /// system files. Warns if the kernel has no Landlock.
    #[arg(long)]
    pub(crate) confine: bool,
    /// Let a confined node also read this file or directory. Can be repeated.
    #[arg(long, value_name = "PATH", requires = "confine")]
    confine_read: Vec<PathBuf>,
    /// Let a confined node also write this file or directory. Can be repeated.
    #[arg(long, value_name = "PATH", requires = "confine")]
    confine_write: Vec<PathBuf>,
}

impl ConfinementArgs {
    /// Confines this process, if that is enabled. It can still write `data` and `outputs`, which
    /// are created, and read `input`.
    pub fn apply(&self, data: &Path, outputs: &[&PathBuf], input: Option<&PathBuf>) -> CliResult {
        if !self.confine {
            return Ok(());
        }
        // A directory is made durable by syncing its parent, which takes the right to list that.
        let mut parents = Vec::new();
        for dir in outputs {
            create_dirs(dir, Readers::Anyone).map_err(|error| CliError::file(dir, error))?;
            parents.extend(dir.parent().map(|parent| Path::new(".").join(parent)));
        }
        let mut write = vec![data.to_owned(), "/dev/null".into()];
        write.extend(self.confine_write.iter().chain(outputs.iter().copied()).cloned());
        let mut read: Vec<PathBuf> = self.confine_read.iter().chain(input).cloned().collect();
        // The library skips a path that does not exist.
        for path in read.iter().chain(&write) {
            path.metadata().map_err(|error| CliError::file(path, error))?;
        }
        let own = std::env::current_exe().map_err(|error| CliError::new("binary", error))?;
        let children = [Binary::Sentinel, Binary::Sql].map(|it| own.with_file_name(it.name()));
        let execute = [&LIBRARIES.map(PathBuf::from)[..], &children].concat();
        read.extend(SYSTEM.map(PathBuf::from).into_iter().chain([own.with_file_name("web"), own]));
        let status = restrict(&read, &write, &execute, &parents);
        note(match status.map_err(|error| CliError::new("confinement", error))? {
            RulesetStatus::FullyEnforced => "confined with Landlock",
            RulesetStatus::PartiallyEnforced => "confined with Landlock, as far as this kernel can",
            RulesetStatus::NotEnforced => "warning: not confined, because Landlock is unavailable",
        });
        Ok(())
    }

    /// Adds a hint to an error that the confinement may have caused.
    pub fn explain(&self, error: CliError) -> CliError {
        match self.confine && error.message.contains("Permission denied") {
            true => error.hint("the node is confined: see --confine-read and --confine-write"),
            false => error,
        }
    }
}

fn restrict(
    read: &[PathBuf],
    write: &[PathBuf],
    execute: &[PathBuf],
    list: &[PathBuf],
) -> Result<RulesetStatus, RulesetError> {
    let (all, reading) = (AccessFs::from_all(VERSION), AccessFs::ReadFile | AccessFs::ReadDir);
    let writing = all & !(AccessFs::Execute | AccessFs::MakeBlock | AccessFs::MakeChar);
    let rules = Ruleset::default()
        .handle_access(all)?
        .scope(Scope::from_all(VERSION))?
        .create()?
        .add_rules(path_beneath_rules(list, AccessFs::ReadDir))?
        .add_rules(path_beneath_rules(read, reading))?
        .add_rules(path_beneath_rules(write, writing))?
        .add_rules(path_beneath_rules(execute, reading | AccessFs::Execute))?;
    Ok(rules.restrict_self()?.ruleset)
}
