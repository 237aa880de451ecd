//! The thread that compacts the index.
//!
//! Closing the index aborts a running compaction, because one rewrites most of the data: with 50
//! million transactions, waiting for it delayed shutdown by 40 s. Aborting is safe, because the
//! input runs remain and are compacted after the next open.

use super::transactions::Transactions;
use crate::tree::{Tree, interrupt_if};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// Delay before a failed compaction is repeated, unless a run is written sooner.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// Number of uncompacted runs from which recording waits. A manifest can list only 255.
const RUNS_MAX: usize = 192;
/// The same for the runs of ids, each of which keeps its file open.
const ID_RUNS_MAX: usize = 48;

/// A handle that stops the thread when it is dropped.
pub(super) struct Compactor {
    is_closing: Arc<AtomicBool>,
    wake_up: SyncSender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Compactor {
    /// Starts the thread, which inherits the caller's priority.
    pub(super) fn start(tree: Arc<Tree>, ids: Arc<Transactions>) -> io::Result<Self> {
        let is_closing = Arc::<AtomicBool>::default();
        let watched = is_closing.clone();
        let (wake_up, wake_ups) = sync_channel(1);
        let builder = thread::Builder::new().name("kanjo-index-compaction".to_owned());
        let thread = builder.spawn(move || run(&tree, &ids, &watched, &wake_ups))?;
        Ok(Self { is_closing, wake_up, thread: Some(thread) })
    }

    /// Makes the thread look for work.
    pub(super) fn wake(&self) {
        // If the channel is full, the thread is about to look anyway.
        let _ = self.wake_up.try_send(());
    }
}

impl Drop for Compactor {
    fn drop(&mut self) {
        self.is_closing.store(true, Ordering::Relaxed);
        self.wake();
        if let Some(thread) = self.thread.take() {
            // A panic has already been reported, and has left the files consistent.
            let _ = thread.join();
        }
    }
}

fn run(tree: &Tree, ids: &Transactions, is_closing: &Arc<AtomicBool>, wake_ups: &Receiver<()>) {
    while !is_closing.load(Ordering::Relaxed) {
        let is_closing = is_closing.clone();
        let check_running = move || interrupt_if(is_closing.load(Ordering::Relaxed));
        let merged = ids.compact(&check_running);
        let compacted = tree.compact(Box::new(move |_, _| check_running().map(|()| true)));
        match compacted.and_then(|was_due| Ok(was_due | merged?)) {
            Ok(true) => {}
            Ok(false) => wake_ups.recv().unwrap_or_default(),
            // If the failure lasts, the runs pile up until `await_backlog` reports it.
            Err(_) => wake_ups.recv_timeout(RETRY_DELAY).unwrap_or_default(),
        }
    }
}

/// Compacts on the caller's thread for as long as the compactor is too far behind.
pub(super) fn await_backlog(tree: &Tree, ids: &Transactions) -> lsm_tree::Result<()> {
    while tree.uncompacted_runs() >= RUNS_MAX && tree.compact(Box::new(|_, _| Ok(true)))? {}
    while ids.uncompacted_runs() >= ID_RUNS_MAX && ids.compact(|| Ok(()))? {}
    Ok(())
}
