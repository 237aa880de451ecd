//! The global allocator of Kanjo's binaries: mimalloc.
//!
//! Transactions pass from thread to thread, so most memory is freed on another thread than the one
//! that allocated it, which mimalloc handles well. A binary declares
//! `#[global_allocator] static ALLOCATOR: Allocator = Allocator;` and calls [`configure`] first in
//! `main`.

pub use kanjo_limits::Memory;
pub use mimalloc::MiMalloc as Allocator;

use libmimalloc_sys::{mi_collect, mi_option_get, mi_option_set_default};
use libmimalloc_sys::{mi_option_arena_max_object_size, mi_option_purge_delay};

/// mimalloc's own number of milliseconds until free memory is returned to the operating system.
const PURGE_DELAY_DEFAULT_MS: std::ffi::c_long = 1_000;
/// Each block reuses the memory that earlier blocks freed, and page faults cost more than the work.
const PURGE_DELAY_MS: std::ffi::c_long = 10_000;
/// The delay in a process with less memory than this, in MiB. With the longer one, a node under
/// load keeps over 100 MiB that it does not use.
const SHORT_PURGE_DELAY_MS: std::ffi::c_long = 100;
const AMPLE_MEMORY_MIB: usize = 4_096;

/// The KiB above which a process with less than [`SMALL_MEMORY_MIB`] unmaps an object as soon as it
/// is freed.
const SMALL_OBJECT_KIB_MAX: std::ffi::c_long = 8 << 10;
const SMALL_MEMORY_MIB: usize = 2_048;

/// Fits the process's buffers and limits, and the allocator, to at most `mib` MiB of memory. Call
/// it before a server starts its threads.
pub fn limit_memory(mib: usize) {
    Memory { mib }.limit_process();
    configure();
}

/// Makes mimalloc keep free memory for ten seconds, unless `MIMALLOC_PURGE_DELAY` sets another
/// delay. With little memory it returns free memory sooner, and large objects at once. Call it
/// before any other thread starts.
#[expect(unsafe_code, reason = "mimalloc's options are C functions")]
pub fn configure() {
    let mib = Memory::of_process().mib;
    let delay_ms = if mib < AMPLE_MEMORY_MIB { SHORT_PURGE_DELAY_MS } else { PURGE_DELAY_MS };
    // SAFETY: `mi_collect` touches only free memory, and each other call one integer in mimalloc's
    // option table.
    unsafe {
        if let PURGE_DELAY_DEFAULT_MS | PURGE_DELAY_MS = mi_option_get(mi_option_purge_delay) {
            mi_option_set_default(mi_option_purge_delay, delay_ms);
            // A purge that is pending under the old delay would hold up all others until it is due.
            mi_collect(true);
        }
        if mib < SMALL_MEMORY_MIB {
            mi_option_set_default(mi_option_arena_max_object_size, SMALL_OBJECT_KIB_MAX);
        }
    }
}
