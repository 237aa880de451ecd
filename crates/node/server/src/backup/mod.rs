//! Backup and restore of a data directory, on the repository of [`kanjo_backup`].
//!
//! A backup holds the ledger's final blocks once, and each node's keys, credentials and audit logs.
//! It leaves out what can be rebuilt (the state store, the index) and what would be dangerous if it
//! were stale (the Raft vote, the sentinel's guard, the watermark).
//!
//! # Invariants
//! - A restored directory appears whole or not at all.
//! - A restored node signs nothing by itself. A standalone node does not start before [`confirm`],
//!   and a member is recovering until intact peers or an operator release it.

mod base;
mod continuous;
mod download;
mod erasure;
mod escrow;
mod expiry;
mod members;
mod restore;
mod source;

pub use continuous::ContinuousBackup;
pub use erasure::purge_names;
pub use escrow::escrow_sentinel;
pub use expiry::expire;
pub use restore::{Destination, RestoreOptions, RestorePoint, RestoreReport, RestoredNode};
pub use restore::{VerifyReport, confirm, restore, restore_blocks, verify};
pub use source::{BackupReport, OperatorHome, check_continues, create, newest_block};

use crate::member::MemberError;
use kanjo_backup::{BackupError, Tip};
use kanjo_integrity::directory::DirectoryError;
use kanjo_node_data::audit::{AuditError, Report};
use kanjo_node_data::persist::data::DataError;
use kanjo_node_data::persist::snapshot::SnapshotError;
use kanjo_store::log::{AppendError, OpenError};
use std::path::PathBuf;

/// A backup or a restore failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The repository refused or failed.
    #[error(transparent)]
    Repository(#[from] BackupError),
    /// The data directory is unusable.
    #[error(transparent)]
    Data(#[from] DataError),
    /// The member's file is unusable.
    #[error(transparent)]
    Member(#[from] MemberError),
    /// The sentinel's directory is unusable.
    #[error(transparent)]
    Sentinel(#[from] DirectoryError),
    /// A log cannot be opened.
    #[error("block log: {0}")]
    Log(#[from] OpenError),
    /// A log cannot be written.
    #[error("block log: {0}")]
    Append(#[from] AppendError),
    /// The snapshot that replaces the oldest blocks cannot be built, read or verified.
    #[error("the snapshot at the start of the backup: {0}")]
    Base(Box<SnapshotError>),
    /// The requested point has expired. Holds the time after which blocks can be restored, in
    /// milliseconds since 1970-01-01 UTC.
    #[error("that block is before the period that the backup retains")]
    Expired(u64),
    /// A new backup would start from a snapshot that could not be restored yet.
    #[error(
        "a new backup would start from this node's snapshot of block {0}. That is possible once the \
        snapshot is older than the newest block by the replay and idempotency windows together"
    )]
    RecentSnapshot(u64),
    /// The audit could not run.
    #[error(transparent)]
    Audit(#[from] AuditError),
    /// The backup is authentic, but its blocks fail the audit.
    #[error("the backup's blocks fail the audit")]
    Invalid(Box<Report>),
    /// The standalone node has fewer blocks than its backup.
    #[error(
        "the backup has block {0}, which this node lacks, so it is an old copy. If it was \
        restored to an earlier point on purpose, back it up to a new target"
    )]
    Behind(u64),
    /// The files of a copy must not replace those of its original.
    #[error(
        "{0} is a copy or has been restored, so its credentials may be older than the backup's. \
        Back up the original, put this copy into service first, or use a new target"
    )]
    UnconfirmedCopy(PathBuf),
    /// The backup would contain itself.
    #[error("the target is inside {0}, which is backed up; choose one outside the data directory")]
    NestedTarget(PathBuf),
    /// The target did not respond in time.
    #[error("the backup did not respond within {} s", .0.as_secs())]
    Timeout(std::time::Duration),
    /// The height that the operator gave is out of date.
    #[error(
        "this directory has block {found}, so {given} is not the original's last height, and does \
        not show that nothing is lost"
    )]
    StaleHeight {
        /// The directory's newest block.
        found: u64,
        /// The height that was given as the original's.
        given: u64,
    },
    /// Neither the node nor the backup has a block.
    #[error(
        "the node's keys are stored, but nothing can be restored yet because the node has no \
        blocks; start it, found its cluster if it has one, and back up again"
    )]
    NoBlocks,
    /// The requested point is after the end of the backup.
    #[error("the backup ends earlier, with block {}", .0.height)]
    AfterEnd(Tip),
    /// The requested time is before the genesis.
    #[error("the ledger did not exist at that time")]
    BeforeGenesis,
    /// No backup has been completed.
    #[error("the backup has no node's keys and credentials; its first run was interrupted")]
    NoNodes,
    /// The selection does not name exactly one node. Holds the names and ids of all.
    #[error("choose one node by its name or id; the backup has {}", .0.join(", "))]
    ChooseNode(Vec<String>),
    /// The files under a member's name are not that member's.
    #[error(
        "the backup's node {id} calls itself {name}, but lacks that member's key: someone else \
        who has the backup key wrote it"
    )]
    Impostor {
        /// The member's name.
        name: String,
        /// The node's id in the backup.
        id: String,
    },
    /// The backup holds only former or later members.
    #[error("the backup has none of the members at that block, which are {}", .0.join(", "))]
    NoMembers(Vec<String>),
    /// The member has never backed up to this target.
    #[error("the backup lacks the keys and credentials of {0}; have governors replace that member")]
    NoFiles(String),
    /// No member has the peer address that was asked for.
    #[error("no member has the address {wanted} at that block; they have {}", found.join(", "))]
    UnknownAddress {
        /// The address that was asked for.
        wanted: String,
        /// The members' addresses.
        found: Vec<String>,
    },
    /// The destination has content or is a mount point.
    #[error("{0} is not empty or is a mount point; restore into a new directory")]
    DestinationInUse(PathBuf),
    /// The staging directory's name is taken.
    #[error("{0} is in the way: it is a link or belongs to another user; remove it")]
    ForeignStaging(PathBuf),
    /// Another process uses the directory.
    #[error("another node or restore is using {0}")]
    Busy(PathBuf),
    /// Only a member takes single blocks.
    #[error("{0} is a standalone node, which can only be restored as a whole")]
    NotMember(PathBuf),
    /// Only a standalone node is confirmed.
    #[error(
        "{0} is a cluster member, which recovers from the others or by 'kanjo cluster recover'"
    )]
    NotStandalone(PathBuf),
    /// The original had acknowledged blocks that the directory lacks.
    #[error(
        "this directory ends with block {found}, but the original reached block {expected}: \
        continuing from it would lose acknowledged payments and sign a second history"
    )]
    LacksBlocks {
        /// The directory's newest block.
        found: u64,
        /// The original's newest block.
        expected: u64,
    },
}
