//! The global allocator of Kanjo's binaries: mimalloc.
//!
//! Transactions pass from thread to thread, so most memory is freed on another thread than the one
//! that allocated it, which mimalloc handles well. A binary declares
//! `#[global_allocator] static ALLOCATOR: Allocator = Allocator;` and calls [`configure`] first in
//! `main`.

pub use mimalloc::MiMalloc as Allocator;

/// `mi_option_purge_delay`: milliseconds until free memory is returned to the operating system.
const PURGE_DELAY: libmimalloc_sys::mi_option_t = 15;
/// mimalloc's own value for that option.
const PURGE_DELAY_DEFAULT_MS: std::ffi::c_long = 1_000;
/// Each block reuses the memory that earlier blocks freed, and page faults cost more than the work.
const PURGE_DELAY_MS: std::ffi::c_long = 10_000;

/// Makes mimalloc keep free memory for ten seconds, unless `MIMALLOC_PURGE_DELAY` sets another
/// delay. Call it before any other thread starts.
#[expect(unsafe_code, reason = "mimalloc's options are C functions")]
pub fn configure() {
    // SAFETY: both calls only access one integer in mimalloc's option table.
    unsafe {
        // The bindings have no name for this option, and another version might renumber it.
        if libmimalloc_sys::mi_option_get(PURGE_DELAY) == PURGE_DELAY_DEFAULT_MS {
            libmimalloc_sys::mi_option_set_default(PURGE_DELAY, PURGE_DELAY_MS);
        }
    }
}
