//! MVCC store: a copy of a ledger's final rows and of their indexes, for snapshot reads.
//!
//! ```text
//!                 apply            flush
//!  final blocks ────────▶ buffer ────────▶ LSM tree on disk
//!                            ▲                   ▲
//!                            └───── Snapshot ────┘
//! ```
//! One thread applies blocks in order, while readers hold [`Snapshot`]s. The buffer is a persistent
//! map, so a snapshot is a version of it together with a version of the tree, and neither side
//! waits for the other. There is no journal: after a crash, the blocks since the last flush come
//! from the node again. For the largest tables, only the values are stored ([`Content`]). Their
//! hash links remain in the block log, at the location given by [`Version::at`], and are read on
//! demand through [`LogSource`].

mod disk;
mod error;
mod index;
mod keys;
mod layers;
mod snapshot;
mod source;
mod store;
mod version;
mod view;

pub use error::{SnapshotError, StoreError};
pub use index::{IndexDefinition, IndexEntry};
pub use keys::row_key_in;
pub use snapshot::{IndexBatch, ScanBatch, ScanOptions, Snapshot};
pub use source::{LogError, LogSource, RetirementBatch, SearchBatch};
pub use store::{Limits, MvccStore};
pub use version::{Content, Version};
pub use view::Changes;
