//! The progress of a pass of the e-money experiment, from which an interrupted drill resumes.
//!
//! # Invariants
//! - The file is replaced atomically, and never claims more than the ledger holds. It may claim
//!   less: a payment that it lacks is sent again as the same transaction, which is recorded once.

use super::recorder::Recording;
use super::sakura::Outage;
use super::sakura_setup::say;
use crate::bench::members::wait_until;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_runtime::files::{Readers, replace};
use rustix::io::{FdFlags, fcntl_setfd};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

const FILE: &str = "checkpoint.json";

/// How far a pass has come.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The options of the pass's schedule. It resumes only with the same ones.
    pub options: String,
    /// The members' names, which are those of their directories.
    pub members: Vec<String>,
    /// The expiry of all payments, in milliseconds since 1970-01-01 UTC.
    pub valid_until_ms: u64,
    /// The time spent on creating the accounts.
    pub setup: Duration,
    /// Whether all nodes have the accounts.
    pub is_set_up: bool,
    /// The payments and events so far.
    pub recording: Recording,
    /// The outage, once its full length has passed. A shorter one is repeated.
    pub outage: Option<Outage>,
    /// Whether the audit has passed.
    pub is_verified: bool,
}

/// Returns the file that exists while the pass in `dir` is being created. It tells a directory that
/// an interrupted drill has left, and that may be removed, from one of the user's.
pub fn creation_marker(dir: &Path) -> PathBuf {
    dir.with_added_extension("creating")
}

/// Locks the directory of all passes, for this process and all that it starts from now on. The
/// nodes of an interrupted drill stop by themselves, but hold their ports and files until then.
///
/// # Errors
/// `in_use` if another drill, or one of its processes, still runs after `timeout`.
pub fn lock(ctx: &Context, top: &Path, timeout: Duration) -> CliResult<File> {
    let lock = File::open(top).map_err(|error| CliError::file(top, error))?;
    if lock.try_lock().is_err() {
        say(ctx, "Waiting for the processes of an earlier drill to end");
        if !wait_until(timeout, || lock.try_lock().is_ok()) {
            return Err(CliError::new("in_use", format!("{} is in use", top.display())));
        }
    }
    // Without this flag, children inherit the descriptor and with it the lock.
    fcntl_setfd(&lock, FdFlags::empty()).map_err(|error| CliError::file(top, error))?;
    Ok(lock)
}

impl Checkpoint {
    /// Reads the checkpoint of the pass in `dir`, or returns `None` if the pass must be created.
    ///
    /// # Errors
    /// `already_exists` if `dir` holds no pass that can be resumed with the schedule's `options`.
    pub fn read(dir: &Path, options: &str) -> CliResult<Option<Self>> {
        if !dir.exists() || creation_marker(dir).exists() {
            return Ok(None);
        }
        let refusal = |why: &str| {
            CliError::new("already_exists", format!("{} already exists, {why}", dir.display()))
                .hint("choose another --data, or remove it")
        };
        let bytes = std::fs::read(dir.join(FILE)).unwrap_or_default();
        let found: Self =
            serde_json::from_slice(&bytes).map_err(|_| refusal("and holds no pass to resume"))?;
        if found.options != options {
            let hint = format!("resume it with {}", found.options);
            return Err(refusal("with a pass that has other options").hint(hint));
        }
        if !found.is_verified && found.valid_until_ms < kanjo_client::now_ms() {
            return Err(refusal("with a pass whose payments have expired"));
        }
        Ok(Some(found))
    }

    /// Replaces the checkpoint in `dir`.
    pub fn save(&self, dir: &Path) -> CliResult {
        let path = dir.join(FILE);
        let bytes = serde_json::to_vec(self).map_err(|error| CliError::file(&path, error))?;
        replace(&path, &bytes, Readers::Anyone).map_err(|error| CliError::file(&path, error))
    }
}
