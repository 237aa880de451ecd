//! A compaction filter that aborts running compactions when the index is closed, and that drops
//! entries when the index is pruned.
//!
//! fjall waits for an in-flight compaction before closing, and one rewrites most of the data: with
//! 50 million transactions that delayed shutdown by 40 s. Aborting is safe, because the input runs
//! remain and are compacted after the next open.

use fjall::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};
use fjall::{Keyspace, LsmError};
use std::cell::RefCell;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A shared flag that is set when the index is closing.
#[derive(Clone, Default)]
pub(super) struct CompactionAbort(Arc<AtomicBool>);

impl CompactionAbort {
    /// Aborts compactions at their next entry. This also stops all writes, so flush first.
    pub(super) fn trigger(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Factory for CompactionAbort {
    fn name(&self) -> &'static str {
        "abort on close"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        PRUNING.take().unwrap_or_else(|| Box::new(self.clone()))
    }
}

impl CompactionFilter for CompactionAbort {
    fn filter_item(&mut self, _: ItemAccessor<'_>, _: &Context) -> Result<Verdict, LsmError> {
        if self.0.load(Ordering::Relaxed) {
            return Err(io::Error::new(io::ErrorKind::Interrupted, "the index is closed").into());
        }
        Ok(Verdict::Keep)
    }
}

thread_local! {
    /// The filter of the compaction that this thread is about to run. It must not reach fjall's own
    /// threads, where an error stops all writes.
    static PRUNING: RefCell<Option<Box<dyn CompactionFilter>>> = const { RefCell::new(None) };
}

struct Retain<F>(F);

impl<F: Fn(&[u8], &[u8]) -> io::Result<bool> + Send> CompactionFilter for Retain<F> {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _: &Context) -> Result<Verdict, LsmError> {
        // No tombstone is needed, because a key that is written again has the same value.
        Ok(if (self.0)(item.key(), &item.value()?)? { Verdict::Keep } else { Verdict::Destroy })
    }
}

/// Rewrites a keyspace on this thread, with only the keys and values that pass `is_kept`.
pub(super) fn retain(
    keyspace: &Keyspace,
    is_kept: impl Fn(&[u8], &[u8]) -> io::Result<bool> + Send + 'static,
) -> Result<(), fjall::Error> {
    PRUNING.set(Some(Box::new(Retain(is_kept))));
    let compacted = keyspace.major_compact();
    PRUNING.take();
    compacted
}
