//! The paths of the logs and the state store in a data directory.

use std::path::{Path, PathBuf};

/// Returns the path of the block log, which in a cluster is the Raft log.
#[must_use]
pub fn log_path(dir: &Path) -> PathBuf {
    dir.join("log")
}

/// Returns the path of a cluster member's certificate log.
#[must_use]
pub fn certificates_path(dir: &Path) -> PathBuf {
    dir.join("certificates")
}

/// Returns the path of the state store.
#[must_use]
pub fn state_path(dir: &Path) -> PathBuf {
    dir.join("state")
}

/// Returns the path of a cluster member's range files.
#[must_use]
pub fn history_path(dir: &Path) -> PathBuf {
    dir.join("history")
}
