//! MVCC store: an in-memory, multi-version copy of a ledger's final rows, for snapshot reads.
//!
//! ```text
//!                 apply(height, rows)                          scan, get
//!  final blocks ───────────────────────▶ [table][partition] ◀──────────── Snapshot at a height
//!                                        key → newest version
//!                                              └▶ older ones, as long as a snapshot can see them
//! ```
//! One thread applies blocks in order, while readers hold [`Snapshot`]s. A reader locks one
//! partition at a time for one batch of rows, so neither side blocks the other for long. For the
//! largest tables, only the values are stored ([`Content`]). Their hash links remain in the block
//! log, at the location given by [`Version::at`], and are read on demand through [`LogSource`].
//! User tables can also be read through secondary indexes, which are built on first use.

mod index;
mod snapshot;
mod source;
mod store;
mod version;
mod version_chain;

pub use index::{IndexDefinition, IndexEntry, indexed_columns};
pub use snapshot::{IndexBatch, ScanBatch, Snapshot};
pub use source::{LogError, LogSource, RetirementBatch, SearchBatch};
pub use store::{Limits, MvccStore, SnapshotError};
pub use version::{Content, Version};
