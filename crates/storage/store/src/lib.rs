//! Kanjo's storage engine: write-ahead block log, state store, secondary index and small atomic
//! records.
//!
//! ```text
//!            group commit                            write-behind
//! commit ──▶ log::BlockLog ── one write, one fsync ─▶ state::DiskStore (rows and trees)
//!                 │                                └▶ index::Index (lookups)
//!                 └─▶ log::LogReader (start, lookups, audit)
//! vote ────▶ slots::SlotFile ── one write, one fsync
//! ```
//!
//! Blocks are opaque here: a height, a header hash and bytes. So are the entries of the state
//! store; `kanjo-node` connects both to the ledger. In a cluster the block log is also the Raft
//! log, so its uncommitted tail may be truncated ([`log::BlockLog::truncate_after`]), and a
//! [`slots::SlotFile`] stores a voter's persistent state.
//!
//! # Invariants
//! - The block log is the only source of truth and, apart from votes, the only synchronous write.
//!   The state store and the index can be deleted at any time and are rebuilt from the log.
//! - An acknowledged block (its append returned `Ok`) is either read back unchanged or reported as
//!   an error that names the file, offset and height. It is never silently altered, and never
//!   dropped unless the caller truncates the log.
//! - After a failed write or fsync, the log rejects all writes until it is reopened.
//! - All I/O for the log and the slots goes through [`disk::Disk`], so
//!   [`faults::FaultyDisk`] can inject any failure and reproduce it from a seed.
//!
//! The byte-level formats are specified in `spec/format-storage.md`.
#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod bytes;
pub mod cursor;
pub mod disk;
pub mod faults;
mod hashed;
pub mod index;
pub mod log;
pub mod ranges;
pub mod slots;
pub mod state;
pub mod tree;

/// A chain's identifier: the hash of its genesis.
pub type ChainId = [u8; 32];

/// The hash of a block header.
pub type HeaderHash = [u8; 32];

/// A borrowed, opaque block to append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockRef<'a> {
    /// The block's height. Heights are consecutive throughout the log.
    pub height: u64,
    /// The header hash, which is also stored in the sidecars to speed up startup.
    pub header_hash: HeaderHash,
    /// The encoded block.
    pub bytes: &'a [u8],
}

/// A block read from the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    /// The block's height.
    pub height: u64,
    /// The header hash.
    pub header_hash: HeaderHash,
    /// The encoded block, exactly as appended.
    pub bytes: Vec<u8>,
}

impl Block {
    /// Borrows the block.
    pub fn as_ref(&self) -> BlockRef<'_> {
        BlockRef { height: self.height, header_hash: self.header_hash, bytes: &self.bytes }
    }
}
