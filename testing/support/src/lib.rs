//! Test support shared by several crates: the workspace's binaries, free ports, a PostgreSQL
//! server and a TPM simulator.
//!
//! # Invariants
//! - Everything listens on loopback and ends with the test.
#![forbid(unsafe_code)]

pub mod binaries;
pub mod netns;
pub mod postgres;
pub mod softhsm;
mod swtpm;

pub use swtpm::Swtpm;

use std::net::{Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicU16, Ordering};

/// Returns a free loopback port below the kernel's ephemeral range. An ephemeral port could be
/// taken by an outgoing connection before the caller binds it.
#[must_use]
pub fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    // Concurrent test processes start at different ports.
    let [low, high, ..] = std::process::id().wrapping_mul(97).to_le_bytes();
    let first = u16::from_le_bytes([low, high]);
    loop {
        let port = 10_000 + NEXT.fetch_add(1, Ordering::Relaxed).wrapping_add(first) % 20_000;
        if TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() {
            return port;
        }
    }
}

/// Returns the number of copies with which a harness shards a cluster of this many executors.
/// `KANJO_TEST_COPIES` sets it, so that any cluster test can also run on a sharded ledger.
#[must_use]
pub fn shard_copies(executors: usize) -> Option<u16> {
    let copies: u16 = std::env::var("KANJO_TEST_COPIES").ok()?.parse().ok()?;
    (usize::from(copies) < executors).then_some(copies)
}
