//! The switch between the optimised code paths and their plain reference implementations.
//!
//! A node uses every [`FastPath`]. An auditor runs inside [`disabled`], so that a bug in a fast
//! path cannot confirm its own result. The switch is per thread, because hashing and key validation
//! happen deep inside decoding, and because a process may audit one ledger while it runs another.
//! An operator can also turn off the cryptographic ones for a whole process
//! ([`use_library_cryptography`]).
//!
//! # Invariants
//! - A fast path and its reference implementation give the same results.
//! - Every fast path starts by calling [`FastPath::enter`].

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};

/// An optimisation that has a plain reference implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FastPath {
    /// Multi-buffer SHA-256 (`kanjo-sha256`). The reference is `sha2`, one input at a time.
    MultiBufferHashing,
    /// SIMD batch verification (`kanjo-ed25519`). The reference is `ed25519-zebra`, one signature
    /// at a time.
    BatchVerification,
    /// The cache of decompressed keys. The reference is `curve25519-dalek`, for every use of a key.
    KeyCache,
    /// Batch execution and other shortcuts for payments. The reference is the general code,
    /// one transaction at a time.
    SimpleTransfers,
    /// Rows that are looked up ahead of execution. The reference looks up each row when it is used.
    ResolvedReads,
}

static IS_LIBRARY_CRYPTOGRAPHY: AtomicBool = AtomicBool::new(false);

thread_local! {
    static IS_DISABLED: Cell<bool> = const { Cell::new(false) };
}

impl FastPath {
    /// All fast paths.
    pub const ALL: [Self; 5] = [
        Self::MultiBufferHashing,
        Self::BatchVerification,
        Self::KeyCache,
        Self::SimpleTransfers,
        Self::ResolvedReads,
    ];

    /// Returns whether this thread may take the fast path, and if so records that it was used.
    #[must_use]
    #[inline]
    pub fn enter(self) -> bool {
        let is_cryptography = !matches!(self, Self::SimpleTransfers | Self::ResolvedReads);
        if IS_DISABLED.get() || (is_cryptography && IS_LIBRARY_CRYPTOGRAPHY.load(Ordering::Relaxed))
        {
            return false;
        }
        // Store only once, so that cores do not contend for the cache line.
        if !self.was_used() {
            self.used_flag().store(true, Ordering::Relaxed);
        }
        true
    }

    /// Returns whether any thread of this process has taken the fast path.
    #[must_use]
    #[inline]
    pub fn was_used(self) -> bool {
        self.used_flag().load(Ordering::Relaxed)
    }

    #[inline]
    #[expect(clippy::indexing_slicing, reason = "there is one flag for each variant")]
    fn used_flag(self) -> &'static AtomicBool {
        static USED: [AtomicBool; FastPath::ALL.len()] =
            [const { AtomicBool::new(false) }; FastPath::ALL.len()];
        &USED[self as usize]
    }
}

/// Makes every thread of this process hash and verify with the libraries alone, from now on.
pub fn use_library_cryptography() {
    IS_LIBRARY_CRYPTOGRAPHY.store(true, Ordering::Relaxed);
}

/// Runs `work` with all fast paths disabled on this thread. Threads that `work` starts must call
/// this function again.
pub fn disabled<T>(work: impl FnOnce() -> T) -> T {
    /// Restores the previous setting, also during a panic.
    struct Restore(bool);

    impl Drop for Restore {
        fn drop(&mut self) {
            IS_DISABLED.set(self.0);
        }
    }

    let _restore = Restore(IS_DISABLED.replace(true));
    work()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fast_paths_are_disabled_only_within_the_call_and_on_its_thread() {
        let enter = || FastPath::KeyCache.enter();
        disabled(|| {
            assert!(!disabled(enter));
            assert!(!enter(), "an inner call restores the outer setting");
            assert!(std::thread::spawn(enter).join().expect("no panic"));
        });
        assert!(enter() && FastPath::KeyCache.was_used());
    }
}
