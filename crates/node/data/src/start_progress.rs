//! The progress of loading the state at a start, for the probes that are answered meanwhile. It is
//! kept for the whole process, because the node that would own it does not exist yet.

use parking_lot::Mutex;

static PROGRESS: Mutex<Option<(&str, u64, u64)>> = Mutex::new(None);

/// Notes that `done` of the `total` steps of a phase are complete.
pub(crate) fn report(phase: &'static str, done: u64, total: u64) {
    *PROGRESS.lock() = Some((phase, done, total));
}

/// Forgets the progress of an earlier start.
pub fn clear() {
    *PROGRESS.lock() = None;
}

/// Describes the progress.
#[must_use]
pub fn describe() -> String {
    let describe = |(phase, done, total)| format!("{phase}, {done} of {total}");
    PROGRESS.lock().map_or_else(|| "opening or repairing its files".to_owned(), describe)
}
