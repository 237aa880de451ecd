//! The test fixture: a [`Ledger`], its [`Manager`]s, and an [`App`] that calls one of them.
//!
//! Each test has its own ports and directories, so tests can share a process.

mod app;
mod bodies;
mod ledger;
mod manager;
mod proxy;
mod receiver;

pub use app::{App, Recorder, Reply, assert_includes, each, parse};
pub use bodies::{exchange, funding, invoice, monthly, now_ms, split, sweep, with, yen};
pub use ledger::{Ledger, User, action, reason, reversible};
pub use manager::Manager;
pub use proxy::{Fate, proxy};
pub use receiver::receiver;

use std::time::{Duration, Instant};

/// It only detects what never happens, even on a busy machine.
const WAIT_TIMEOUT: Duration = Duration::from_secs(90);

/// Starts a ledger and a manager with 1,000,000 JPY and VSM in its treasury. Its customers are
/// alice, with 1,000 JPY, and a shop. The client has all scopes.
pub fn start() -> (Ledger, Manager, App) {
    start_on(Ledger::start())
}

/// Works like [`start`], on a given ledger.
pub fn start_on(ledger: Ledger) -> (Ledger, Manager, App) {
    let manager = Manager::set_up(&ledger);
    for token in ["JPY", "VSM"] {
        ledger.issue(token, manager.treasury, "1000000");
    }
    let app = manager.admin();
    app.open_accounts();
    (ledger, manager, app)
}

/// Polls until `condition` holds.
#[track_caller]
pub fn wait(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}
