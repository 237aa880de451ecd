//! The block log: a segmented write-ahead log, and the only synchronous write on the commit path.
//!
//! ```text
//! log/00000000000000000000.seg   ┌────────┬───────┬─────────────┬───────┬ ─ ─ ─ ─ ─ ─ ─ ┐
//!     00000000000000000000.idx   │ header │ frame │    frame    │ frame │ written zeros
//!     00000000000000000812.seg   └────────┴───────┴─────────────┴───────┴ ─ ─ ─ ─ ─ ─ ─ ┘
//!     prepared-3.tmp              512 B     each a multiple of 512 B      preallocated
//! ```
//!
//! A *frame* is a group of blocks, appended with one write and one fsync (`frame.rs`). A *segment*
//! is a preallocated file of frames (`segment.rs`). A sealed segment has a *sidecar* file with its
//! frame table and header hashes (`sidecar.rs`). Sector tags let a scan distinguish a torn write
//! from corruption (`sector.rs`, `scan.rs`). Old segments can be moved to an archive
//! (`archive.rs`). A replica replaces damaged blocks by its peers' (`repair.rs`, `salvage.rs`).
//!
//! # Guarantees
//! - Acknowledged blocks survive any crash unchanged (`tests/it/crash_loop.rs`).
//! - A torn write never prevents the log from opening. The unacknowledged group is kept if complete
//!   and discarded otherwise (`tests/it/torn_writes.rs`).
//! - No single bit flip silently drops or alters an acknowledged block (`tests/it/bit_flips.rs`).
//! - Across any crash, truncation never affects the retained blocks, and blocks appended afterwards
//!   supersede the truncated ones (`truncate.rs`, `tests/truncation*.rs`).
//! - A full disk is reported before anything is written, and is recoverable
//!   (`tests/it/failing_disk.rs`).

mod append;
mod archive;
mod error;
mod frame;
mod open;
mod page_cache;
mod prepare;
mod read;
mod repair;
mod rewrite;
mod salvage;
mod scan;
mod sector;
mod segment;
mod sidecar;
mod table;
mod truncate;

pub use append::{BlockLog, LogOptions};
pub use archive::ArchiveReport;
pub use error::{AppendError, ArchiveError, OpenError, PrepareError, ReadError, TruncateError};
pub use frame::{DecodedFrame, FrameError, FrameHeader, FrameId, decode_frame};
pub use open::OpenReport;
pub use prepare::Preparer;
pub use read::{BlockIter, Location, LogReader};
pub use repair::{Condition, Scrub};
pub use salvage::salvage;

pub(crate) use sector::is_blank;
