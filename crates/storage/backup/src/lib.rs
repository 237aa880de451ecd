//! Backup repository: encrypted and incremental, in a directory or an S3 bucket.
//! `spec/format-backup.md` defines the objects. This crate knows heights, hashes and bytes; the
//! node gives them their meaning.
//!
//! ```text
//! ledger                        the genesis                       backup key
//! start                         the height of the first block     backup key
//! bases/HEIGHT                  the manifest of a snapshot        backup key
//! snapshots/HEIGHT/NUMBER       its chunks                        backup key
//! blocks/HEIGHT                 consecutive final blocks          backup key
//! nodes/ID/manifests/SEQUENCE   the list of one node's files      that node's key
//! nodes/ID/chunks/HASH          their content                     that node's key
//! nodes/ID/purged/SEQUENCE      where the next purge continues    that node's key
//! ```
//! # Invariants
//! - An object is created atomically and only if its name is free, and is never changed.
//!   An interrupted writer therefore leaves a valid backup, and of two writers exactly one extends
//!   it at each height.
//! - A manifest is written after everything that it refers to.
//! - Blocks are deleted oldest first, and only below a *base*: a snapshot that replaces them.
//! - A write counts only once it has been read back.
//! - A node cannot decrypt another node's files. Only the [`RestoreKey`] can.
#![forbid(unsafe_code)]

pub mod archive;
mod carryover;
mod error;
mod escrow;
mod format;
mod key;
mod listing;
mod reader;
mod retention;
mod s3;
mod target;
mod writer;

pub use carryover::{OPERATOR_HOME, SUPERSEDED};
pub use error::{BackupError, Damage};
pub use format::{Ledger, Record, Tip};
pub use key::{BackupKey, Key, RestoreKey};
pub use reader::{Backup, NodeBackup, NodeFiles};
pub use retention::Expiry;
pub use target::Target;
pub use writer::{FileList, Source, Writer};
