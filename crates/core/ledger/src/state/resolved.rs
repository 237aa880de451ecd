//! Generations of the users, by which a transaction's signers are looked up only once.
//!
//! Users rarely change, and in a large ledger each look-up misses the CPU cache. The execution
//! thread therefore relies on the look-up of admission as long as no user has changed.
//!
//! # Invariants
//! - A ledger gets a new [`Generation`] whenever an existing user changes or is removed. Adding one
//!   invalidates nothing.
//! - This is only a cache and never affects results: reads from another generation are repeated.

use crate::state::State;
use crate::state::table::Change;
use kanjo_types::fast_path::FastPath;
use std::sync::atomic::{AtomicU64, Ordering};

/// Identifies the users of one ledger for as long as none of them changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Generation(u64);

impl Generation {
    /// Returns a generation that is unique within the process, because a transaction may be
    /// executed on a different `Ledger` than the one it was resolved against.
    pub(crate) fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }

    /// Starts a new generation if `change` has replaced a user.
    pub(crate) fn renew_after<R>(&mut self, change: &Change<R>) {
        if change.replaced().is_some() {
            *self = Self::new();
        }
    }
}

impl State {
    pub(crate) fn generation(&self) -> Generation {
        self.generation
    }

    /// Returns `true` if users that were looked up in `generation` need not be looked up again.
    pub(crate) fn is_current(&self, generation: Generation) -> bool {
        generation == self.generation && FastPath::ResolvedReads.enter()
    }
}
