//! Memory accounting: reservations draw on their session's allowance, and sessions on one pool.
//!
//! # Invariants
//! - A session's first [`FREE_BYTES`] do not come from the pool, so small statements run even when
//!   others have exhausted it.
//! - Only the session's thread changes its reservations.

use crate::error::{MIRROR_HINT, Result, SqlError, code};
use crate::limits::Limits;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The memory that every session may use. It is also the unit in which the pool is charged.
const FREE_BYTES: usize = 256 << 10;

/// The memory of one session's statements and cursors.
pub(crate) struct SessionMemory {
    /// The bytes that all sessions have drawn.
    pool: Arc<AtomicUsize>,
    pool_bytes_max: usize,
    used: AtomicUsize,
    bytes_max: usize,
}

/// Returns how much of a session's memory comes from the pool.
fn pooled(used: usize) -> usize {
    used - used % FREE_BYTES
}

impl SessionMemory {
    pub(crate) fn new(pool: Arc<AtomicUsize>, limits: &Limits) -> Arc<Self> {
        let (pool_bytes_max, bytes_max) =
            (limits.memory_bytes_max, limits.statement_memory_bytes_max);
        Arc::new(Self { pool, pool_bytes_max, used: AtomicUsize::new(0), bytes_max })
    }

    /// Returns an empty reservation.
    pub(crate) fn reservation(self: &Arc<Self>) -> Reservation {
        Reservation { session: Arc::clone(self), bytes: AtomicUsize::new(0) }
    }

    fn grow(&self, bytes: usize) -> Result<()> {
        let before = self.used.load(Relaxed);
        let after = before.saturating_add(bytes);
        let refuse = |detail| {
            Err(SqlError::new(code::OUT_OF_MEMORY, "out of memory")
                .detail(detail)
                .hint(MIRROR_HINT))
        };
        if after > self.bytes_max {
            return refuse(format!("The limit for one session is {} bytes.", self.bytes_max));
        }
        let more = pooled(after) - pooled(before);
        let fits = |sum: usize| sum.checked_add(more).filter(|sum| *sum <= self.pool_bytes_max);
        if more > 0 && self.pool.try_update(Relaxed, Relaxed, fits).is_err() {
            return refuse(format!("The limit for all sessions is {} bytes.", self.pool_bytes_max));
        }
        self.used.store(after, Relaxed);
        Ok(())
    }

    fn shrink(&self, bytes: usize) {
        let before = self.used.load(Relaxed);
        let after = before.saturating_sub(bytes);
        self.used.store(after, Relaxed);
        if pooled(before) > pooled(after) {
            self.pool.fetch_sub(pooled(before) - pooled(after), Relaxed);
        }
    }
}

/// Memory that is charged to a session until it is released or dropped.
pub(crate) struct Reservation {
    session: Arc<SessionMemory>,
    bytes: AtomicUsize,
}

impl Reservation {
    /// Charges more memory, or fails with 53200 and charges nothing.
    pub(crate) fn grow(&self, bytes: usize) -> Result<()> {
        self.session.grow(bytes)?;
        self.bytes.store(self.bytes.load(Relaxed) + bytes, Relaxed);
        Ok(())
    }

    /// Releases up to `bytes` bytes.
    pub(crate) fn shrink(&self, bytes: usize) {
        let held = self.bytes.load(Relaxed);
        self.bytes.store(held.saturating_sub(bytes), Relaxed);
        self.session.shrink(bytes.min(held));
    }

    /// Releases all but `bytes` bytes.
    pub(crate) fn shrink_to(&self, bytes: usize) {
        self.shrink(self.bytes.load(Relaxed).saturating_sub(bytes));
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink(usize::MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_pool_is_never_exceeded_and_ends_empty(
            steps in prop::collection::vec((0..6usize, any::<bool>(), 0..3usize << 20), 0..200),
        ) {
            let limits = Limits {
                memory_bytes_max: 8 << 20,
                statement_memory_bytes_max: 5 << 20,
                ..Limits::default()
            };
            let pool = Arc::new(AtomicUsize::new(0));
            let sessions = [(); 3].map(|()| SessionMemory::new(Arc::clone(&pool), &limits));
            let held: Vec<_> = sessions.iter().cycle().take(6).map(|it| it.reservation()).collect();
            for (at, grows, bytes) in steps {
                match grows {
                    true => drop(held[at].grow(bytes)),
                    false => held[at].shrink(bytes),
                }
                let total: usize = held.iter().map(|it| it.bytes.load(Relaxed)).sum();
                prop_assert!(total < limits.memory_bytes_max + sessions.len() * FREE_BYTES);
            }
            let newcomer = SessionMemory::new(Arc::clone(&pool), &limits);
            prop_assert!(newcomer.reservation().grow(FREE_BYTES - 1).is_ok());
            drop(held);
            prop_assert_eq!(pool.load(Relaxed), 0);
        }
    }
}
