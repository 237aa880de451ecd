//! The data directory: block log, state store, index, archive and crash recovery.
//!
//! The block log is the source of truth; everything else can be rebuilt from it and, if it does not
//! start at the genesis, from the snapshot that stands in for its first blocks.

pub mod archive;
pub(crate) mod blocks;
pub mod data;
pub(crate) mod flusher;
pub(crate) mod index_keys;
pub(crate) mod index_pruning;
pub(crate) mod indexer;
pub(crate) mod operator;
pub(crate) mod pacing;
pub(crate) mod protocol;
pub(crate) mod read_only;
pub(crate) mod recovery;
pub(crate) mod reindex;
pub(crate) mod repair;
pub(crate) mod snapshot;
pub(crate) mod store;
pub(crate) mod terms;
pub(crate) mod timelines;
pub(crate) mod watermark;

pub use blocks::HistoryError;
pub use repair::Damage;
pub use snapshot::{InvalidSnapshot, SnapshotError};

pub use read_only::is_running;
