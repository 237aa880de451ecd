//! The data directory: block log, checkpoints, index, archive and crash recovery.
//!
//! The block log is the source of truth; everything else can be rebuilt from it.

pub mod archive;
pub(crate) mod background;
pub(crate) mod blocks;
pub mod data;
pub(crate) mod index_keys;
pub(crate) mod mvcc_feed;
pub(crate) mod recovery;
pub(crate) mod spill;
