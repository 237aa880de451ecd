//! The memory limit of all write sets and locks together.

use crate::error::{Result, SqlError, code};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// Reservations grow in steps of this many bytes. The first step is always granted, so that a large
/// transaction cannot make small ones fail.
const STEP_BYTES: usize = 256 << 10;

/// The memory that the uncommitted changes of all transactions share.
#[derive(Debug)]
pub(crate) struct UncommittedMemory {
    bytes_max: usize,
    used_bytes: AtomicUsize,
}

impl UncommittedMemory {
    pub(crate) fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { bytes_max, used_bytes: AtomicUsize::new(0) })
    }
}

/// One transaction's share of the memory, which it keeps until it ends.
#[derive(Debug, Default)]
pub(in crate::session) struct Reservation {
    pub memory: OnceLock<Arc<UncommittedMemory>>,
    bytes: AtomicUsize,
}

impl Reservation {
    /// Makes the reservation cover `bytes`.
    pub(in crate::session) fn grow_to(&self, bytes: usize) -> Result<()> {
        let more =
            (bytes / STEP_BYTES * STEP_BYTES).saturating_sub(self.bytes.load(Ordering::Relaxed));
        let Some(memory) = self.memory.get().filter(|_| more > 0) else { return Ok(()) };
        let grown = |used: usize| used.checked_add(more).filter(|used| *used <= memory.bytes_max);
        if memory.used_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, grown).is_err() {
            let message = format!(
                "uncommitted changes and locks exceed the limit of {} MiB",
                memory.bytes_max >> 20
            );
            let hint = "use smaller transactions, or raise --sql-memory-mib";
            return Err(SqlError::new(code::LIMIT_EXCEEDED, message).hint(hint));
        }
        self.bytes.fetch_add(more, Ordering::Relaxed);
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some(memory) = self.memory.get() {
            memory.used_bytes.fetch_sub(*self.bytes.get_mut(), Ordering::Relaxed);
        }
    }
}
