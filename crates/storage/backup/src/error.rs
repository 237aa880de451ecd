//! The errors of a backup repository.

use kanjo_types::ChainId;
use std::io;
use std::path::{Path, PathBuf};

/// A backup could not be written or read.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The target is neither a directory nor an S3 URL.
    #[error("'{0}' is not a backup target or an archive; give a directory or s3://BUCKET/PREFIX")]
    InvalidTarget(String),
    /// The directory or the S3 server failed.
    #[error("backup storage: {0}")]
    Storage(#[from] object_store::Error),
    /// The S3 server ignores `If-None-Match`.
    #[error(
        "the target replaced an existing object, so two writers could destroy each other's \
        backups; use a server that supports conditional writes (If-None-Match)"
    )]
    NoConditionalWrites,
    /// A local file could not be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The text is not a key.
    #[error("this is not a key from 'kanjo backup keygen', or it is damaged")]
    InvalidKey,
    /// The system's random generator or a cipher failed.
    #[error("encryption failed")]
    Encryption,
    /// The target holds no backup.
    #[error("{0} holds no backup")]
    NoBackup(String),
    /// The backup was made with another key.
    #[error("this backup was made with another key")]
    WrongKey,
    /// The backup belongs to another ledger.
    #[error("this is a backup of ledger {found}, not of {expected}; each ledger needs its own")]
    WrongLedger {
        /// The backup's ledger.
        found: ChainId,
        /// The ledger that was asked for.
        expected: ChainId,
    },
    /// An object is not as it was written.
    #[error("the backup's object {object} {damage}")]
    Damaged {
        /// The object's name.
        object: String,
        /// What is wrong with it.
        damage: Damage,
    },
    /// Objects with blocks have been deleted.
    #[error("the backup lacks the blocks from height {0}: an object under blocks/ is missing")]
    MissingBlocks(u64),
    /// The node and the backup hold different blocks at this height.
    #[error(
        "this node's block {0} differs from the backup's, so there are two histories. If this \
        node was restored to an earlier point on purpose, back it up to a new target"
    )]
    Diverged(u64),
    /// The node has dropped a block that the backup needs, or never had it.
    #[error(
        "the backup needs block {0}, which this node has pruned or never had; back up from a \
        node that has it, or start a member with --backup-to, which also reads from its peers. \
        A new backup with a retention time (--keep, --backup-keep) can start from a snapshot"
    )]
    Pruned(u64),
    /// The node's block cannot be read.
    #[error("cannot read block {height} of this node: {source}")]
    Source {
        /// The block's height.
        height: u64,
        /// The cause.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}

/// The way in which an object is damaged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// Another object refers to it, but it does not exist.
    #[error("is missing")]
    Missing,
    /// It does not have the length that its header states.
    #[error("is truncated or has extra bytes")]
    Length,
    /// It exceeds the size limit.
    #[error("is too large")]
    TooLarge,
    /// Its name, header or content is not in the format.
    #[error("is not in the backup format")]
    Malformed,
    /// It has an unknown format version.
    #[error("has format version {0}; use the release that wrote it")]
    Version(u16),
    /// It names another key.
    #[error("was encrypted with another key")]
    OtherKey,
    /// Its authentication tag is wrong.
    #[error("has been modified: it fails authentication")]
    Modified,
    /// It is authentic, but belongs to another ledger.
    #[error("comes from the backup of another ledger")]
    OtherLedger,
    /// It is authentic, but has been renamed.
    #[error("is out of place: it was written as {0}")]
    Renamed(String),
    /// Its blocks do not continue the previous ones.
    #[error("comes from another history: block {0} does not continue the previous one")]
    OtherHistory(u64),
}

impl Damage {
    pub(crate) fn of(self, object: &str) -> BackupError {
        BackupError::Damaged { object: object.to_owned(), damage: self }
    }
}

impl BackupError {
    /// Returns a function that attaches `path` to an I/O error.
    pub fn io(path: &Path) -> impl Fn(io::Error) -> Self + '_ {
        move |source| Self::Io { path: path.to_owned(), source }
    }
}
