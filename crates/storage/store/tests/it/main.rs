//! Integration tests of `kanjo-store`.
#![allow(missing_docs, dead_code, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod archive;
mod bit_flips;
mod common;
mod crash_loop;
mod failing_disk;
mod format_pinned;
mod hashed;
mod index;
mod log_behaviour;
mod repair;
mod slots;
mod state;
mod torn_writes;
mod truncation;
mod truncation_crash;
