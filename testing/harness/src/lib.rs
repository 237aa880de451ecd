//! Harness for tests that run Kanjo's binaries as processes and drive them through the command
//! line.
//!
//! It wraps [`kanjo_cli_devnet::launch`] and [`kanjo_cli_devnet::load`] in functions that panic
//! instead of returning errors. It is separate from `kanjo-testing` because it depends on the node,
//! which the tests of library crates should not have to compile.
#![forbid(unsafe_code)]
#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a panic fails the test"
)]

pub mod brokers;
mod cli;
pub mod load;
mod member;
mod process;

pub use cli::{Harness, balance, find};
pub use kanjo_testing::binaries::{kanjo as program, sentinel};
pub use member::TestMember;
pub use process::{RunningProcess, is_alive, signal};

use kanjo_cli_devnet::launch::Binaries;
use std::time::{Duration, Instant};

/// Default timeout for every wait. It only detects what never happens, even on a busy machine.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(90);

/// Returns the binaries of a cluster member, brought up to date.
pub fn binaries() -> Binaries {
    Binaries { kanjo: program(), sentinel: sentinel() }
}

/// Polls until `condition` holds. Panics after the default timeout.
pub fn wait(what: &str, condition: impl FnMut() -> bool) {
    wait_for(WAIT_TIMEOUT, what, condition);
}

/// Polls until `condition` holds. Panics after `timeout`.
pub fn wait_for(timeout: Duration, what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + timeout;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out after {timeout:?} waiting until: {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}
