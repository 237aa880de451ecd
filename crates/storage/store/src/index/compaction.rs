//! A compaction filter that aborts running compactions when the index is closed.
//!
//! fjall waits for an in-flight compaction before closing, and one rewrites most of the data: with
//! 50 million transactions that delayed shutdown by 40 s. Aborting is safe, because the input runs
//! remain and are compacted after the next open.

use fjall::LsmError;
use fjall::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};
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
        Box::new(self.clone())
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
