//! The write-back cache through which a ledger's state reaches its [`StateStore`].
//!
//! ```text
//!  write ──▶ dirty ── freeze ──▶ frozen ── flush is durable ──▶ clean ── trim ──▶ evicted
//!                                   │                             ▲
//!                                   └──▶ StateStore ── read ──────┘
//! ```
//! A look-up returns a plain reference and needs only shared access, even if it has to read the
//! store. Entries are evicted only by [`Pool::trim`], under exclusive access. General-purpose
//! caches evict at any time and keep no key order, so they cannot serve the ledger's rules.
//!
//! # Modules
//! Each module imports only those above it. `cargo xtask lint` checks that against this table.
//!
//! | module | contents |
//! |---|---|
//! | `space` | the layout of a store's keys |
//! | `store` | the interface of a store |
//! | `memory` | a store in memory, for the simulator and for tests |
//! | `storage` | a store with the budgets of its caches; flushes and prefetches |
//! | `cache` | a cached map |
//! | `buffer` | changes in their stored form |
//! | `hashed` | a cached map for ids, which are seldom read again |
//! | `ordered` | a cached map that is linked in key order |
//! | `tests` | the caches against a plain map |
//!
//! # Invariants
//! - The cache never affects a result. Its size and its contents only decide what is read.
//! - A read error is never an absence: the look-up does not return. See [`Storage::guard`].
//! - A changed entry stays in memory until a flush that holds it is durable.
#![forbid(unsafe_code)]

mod buffer;
mod cache;
mod hashed;
mod memory;
mod ordered;
mod space;
mod storage;
mod store;

pub use cache::{Cache, Value};
pub use hashed::{Expiring, HashedMap};
pub use memory::MemoryStore;
pub use ordered::{Head, Link, OrderedMap};
pub use space::{Kind, Part, Space, expiry_ms, has_expired, position_of};
pub use storage::{Budget, Flush, Pool, Prefetch, Shard, Storage, Usage, Visitor};
pub use store::{Mark, Pair, Read, Search, Sink, StateStore, StoreError};

#[cfg(test)]
mod tests;
