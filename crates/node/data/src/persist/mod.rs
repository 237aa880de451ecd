//! The data directory: block log, state store, index and archive.
//!
//! The block log is the source of truth; everything else can be rebuilt from it and, if it does not
//! start at the genesis, from the snapshot that stands in for its first blocks.

pub mod archive;
pub mod blocks;
pub mod data;
pub mod flusher;
pub mod index_keys;
pub mod index_pruning;
pub mod indexer;
pub mod open;
pub mod operator;
pub mod pacing;
pub mod protocol;
pub mod read_only;
pub mod reindex;
pub mod repair;
pub mod snapshot;
pub mod store;
pub mod terms;
pub mod timelines;
pub mod watermark;

pub use blocks::HistoryError;
pub use repair::Damage;
pub use snapshot::{InvalidSnapshot, SnapshotError};

pub use read_only::is_running;
