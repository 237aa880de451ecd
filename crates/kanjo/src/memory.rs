//! Where the program's memory comes from.
//!
//! Payments pass from thread to thread, and most of what is small is freed on another than it was
//! made on: mimalloc does that best. But it keeps areas by thread and size, and the lists of a
//! block have another size each time. So it takes more fresh memory than one heap for all of them
//! does, and fresh memory costs many times as much as the use of it. Where the C library is GNU's,
//! its heap has the large ones.
//!
//! # Invariants
//! - The size alone says whose a piece of memory is, and whoever frees it names that size.
// An allocator is an unsafe trait, and its settings are functions of C.
#![allow(unsafe_code)]

use mimalloc::MiMalloc;
use std::alloc::{GlobalAlloc, Layout, System};

#[global_allocator]
static ALLOCATOR: BySize = BySize;

/// Most bytes of what is small.
const SMALL_MAX: usize = 64 << 10;
/// `mi_option_purge_delay`: milliseconds after which free memory goes back to the system.
const PURGE_DELAY: libmimalloc_sys::mi_option_t = 15;

struct BySize;

fn is_large(size: usize) -> bool {
    cfg!(all(target_os = "linux", target_env = "gnu")) && size > SMALL_MAX
}

// SAFETY: each call goes on, as it came, to the allocator that the size belongs to.
unsafe impl GlobalAlloc for BySize {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match is_large(layout.size()) {
            true => unsafe { System.alloc(layout) },
            false => unsafe { MiMalloc.alloc(layout) },
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        match is_large(layout.size()) {
            true => unsafe { System.alloc_zeroed(layout) },
            false => unsafe { MiMalloc.alloc_zeroed(layout) },
        }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        match is_large(layout.size()) {
            true => unsafe { System.dealloc(memory, layout) },
            false => unsafe { MiMalloc.dealloc(memory, layout) },
        }
    }

    unsafe fn realloc(&self, old: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        match (is_large(layout.size()), is_large(size)) {
            (true, true) => unsafe { System.realloc(old, layout, size) },
            (false, false) => unsafe { MiMalloc.realloc(old, layout, size) },
            // SAFETY: the caller vouches for the new size. Both pieces have what is copied.
            _ => unsafe {
                let new = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
                if !new.is_null() {
                    new.copy_from_nonoverlapping(old, size.min(layout.size()));
                    self.dealloc(old, layout);
                }
                new
            },
        }
    }
}

/// Keeps free memory for a while, since each block takes again what the last ones left: small
/// pieces for ten seconds, unless `MIMALLOC_PURGE_DELAY` says otherwise. Comes before all other
/// threads.
pub fn keep() {
    // SAFETY: reads and sets a number of the allocator, before there are other threads.
    unsafe {
        // Its default: in another version the option might have another number.
        if libmimalloc_sys::mi_option_get(PURGE_DELAY) == 1_000 {
            libmimalloc_sys::mi_option_set_default(PURGE_DELAY, 10_000);
        }
    }
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    keep_large();
}

/// One heap for all threads and all sizes that a block needs; see `mallopt(3)`. What is free in it
/// goes back twice a minute. Whatever fails here costs only time or memory. Where `GLIBC_TUNABLES`
/// has settings of the heap, it is left to them.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn keep_large() {
    if std::env::var("GLIBC_TUNABLES").is_ok_and(|settings| settings.contains("glibc.malloc.")) {
        return;
    }
    // SAFETY: sets numbers of the allocator, before there are other threads.
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1);
        libc::mallopt(libc::M_MMAP_THRESHOLD, 32 << 20);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 128 << 20);
    }
    let _ = std::thread::Builder::new().name("kanjo-memory".to_owned()).spawn(|| {
        loop {
            std::thread::sleep(std::time::Duration::from_secs(30));
            // SAFETY: any thread may call it at any time.
            unsafe { libc::malloc_trim(0) };
        }
    });
}

#[cfg(test)]
mod tests {
    use super::SMALL_MAX;

    #[derive(Clone, PartialEq)]
    #[repr(align(256))]
    struct Aligned(usize);

    #[test]
    fn a_list_keeps_content_and_alignment_from_one_allocator_to_the_other() {
        let most = SMALL_MAX / size_of::<Aligned>();
        let mut list = Vec::new();
        for count in [1, most, most + 1, 9 * most, most + 1, most, 9 * most, 1] {
            list.reserve_exact(count.saturating_sub(list.len()));
            list.extend((list.len()..count).map(Aligned));
            list.truncate(count);
            list.shrink_to_fit();
            assert!(std::hint::black_box(list.as_ptr()).is_aligned());
            assert!(list.iter().cloned().eq((0..count).map(Aligned)));
        }
    }
}
