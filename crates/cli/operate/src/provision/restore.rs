//! Restores a provisioned member, whose sentinel has a volume of its own, from a backup.
//!
//! # Invariants
//! - An existing member or sentinel is never replaced, and an interrupted run can be repeated.
//! - No vote key stays in the node's directory, unless its sentinel belongs there.

use crate::backup::{backup_error, check_binary, read_restore_key, repository_error, required};
use crate::error::member_error;
use clap::Args;
use kanjo_auth::files::{private_dir, read_private, write_private};
use kanjo_backup::{Backup, Target};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::output::text::{note, utc};
use kanjo_integrity::directory::{PORTABLE_FILES, restore_guard};
use kanjo_node::backup::{self, Destination, RestoreOptions, RestorePoint};
use kanjo_node::member;
use std::fs;
use std::path::{Path, PathBuf};

/// The options of `kanjo provision member` for a restore.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// If --data has no member, restore the one with this host from a backup, as part of a site
    /// that is rebuilt: a directory or s3://BUCKET/PREFIX.
    #[arg(long, value_name = "TARGET", requires_all = ["restore_key", "provisioned"])]
    restore_from: Option<Target>,
    /// The restore key.
    #[arg(long, value_name = "FILE", requires = "restore_from")]
    restore_key: Option<PathBuf>,
    /// Stop at this block.
    #[arg(long, value_name = "N", requires = "restore_from")]
    restore_height: Option<u64>,
}

impl RestoreArgs {
    /// Restores the member with the peer address `address` into `data`, if that is requested and
    /// there is no member yet. The backup must be of the ledger in the file `genesis`.
    pub fn run(&self, data: &Path, address: &str, genesis: Option<&PathBuf>) -> CliResult {
        let Some(from) = self.restore_from.as_ref().filter(|_| !member::is_member(data)) else {
            return Ok(());
        };
        let chain = read_genesis(required(genesis, "--provisioned")?)?.chain_id();
        let key = read_restore_key(required(self.restore_key.as_ref(), "--restore-key")?)?;
        let source = Backup::open(from, &key.backup_key(), Some(chain));
        let options = RestoreOptions {
            destination: Destination::SiteMember(address, data),
            point: self.restore_height.map_or(RestorePoint::Latest, RestorePoint::Height),
            audits: true,
        };
        let report =
            backup::restore(&source.map_err(repository_error)?, &key, &options, &mut |_| {});
        let report = report.map_err(backup_error)?;
        let (height, time) = (report.tip.height, utc(report.tip.time_ms));
        for node in &report.nodes {
            let (name, files_time) = (&node.name, utc(node.files_time_ms));
            note(&format!("restored {name} to block {height} of {time}"));
            note(&format!("its credentials are from {files_time}; repeat later revocations"));
            if !node.has_vote_key {
                note(&format!("warning: the backup lacks the vote key of {name}"));
            }
        }
        check_binary(&report).map(drop)
    }
}

/// Moves the sentinel that a restore has left in `data` to `sentinel`. A sentinel that has survived
/// there is kept, because it remembers what it has signed.
pub fn move_sentinel(data: &Path, sentinel: &Path) -> CliResult {
    let restored = data.join("sentinel");
    if !member::is_member(data) || !restored.exists() {
        return Ok(());
    }
    let file = member::read(data).map_err(member_error)?;
    let is_same = |dir: &Path| dir.canonicalize().ok() == restored.canonicalize().ok();
    if is_same(&data.join(&file.sentinel.dir)) || is_same(sentinel) {
        return Ok(());
    }
    if !sentinel.join("vote.key").exists() {
        let staging = sentinel.with_added_extension("restoring");
        if staging.exists() {
            fs::remove_dir_all(&staging).map_err(|error| CliError::file(&staging, error))?;
        }
        private_dir(&staging.join("attestor"))?;
        for name in PORTABLE_FILES {
            write_private(&staging.join(name), &read_private(&restored.join(name))?)?;
        }
        let node_key = hex::encode(file.certificate.transport_key);
        write_private(&staging.join("node.pub"), node_key.as_bytes())?;
        restore_guard(&staging).map_err(|error| CliError::new("sentinel", error))?;
        kanjo_runtime::files::rename(&staging, sentinel)
            .map_err(|error| CliError::file(sentinel, error))?;
    }
    let removed =
        fs::remove_dir_all(&restored).and_then(|()| kanjo_runtime::files::sync_parent(&restored));
    removed.map_err(|error| CliError::file(&restored, error))
}
