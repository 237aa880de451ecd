//! Where the program's memory comes from.
//!
//! Payments pass from thread to thread, and most of what is small is freed on another than it was
//! made on: mimalloc does that best. But it keeps areas by thread and size, and the lists of a
//! block have another size each time. So it takes more fresh memory than one heap for all of them
//! does, and fresh memory costs many times as much as the use of it. Where the C library is GNU's,
//! its heap has the large ones, in huge pages where the system gives them: rows and indexes are
//! there, and a payment waits for the page tables wherever it looks into them.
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

/// Passes on what the large heap has given. When that heap has grown, the new part is advised.
fn in_huge_pages(memory: *mut u8) -> *mut u8 {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    huge::follow_heap();
    memory
}

/// Huge pages for the large heap alone: mimalloc would give back its areas only in such units.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod huge {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    const PAGE_BYTES: usize = 2 << 20;
    /// The heap grows by so much at a time: what was touched before the advice stays small.
    const GROWTH_BYTES: libc::c_int = 64 << 20;

    /// The first huge page of the heap; zero as long as none are asked for.
    static START: AtomicUsize = AtomicUsize::new(0);
    /// Where the heap ended when it was last advised.
    static END: AtomicUsize = AtomicUsize::new(0);

    fn heap_end() -> usize {
        // SAFETY: only tells where the heap ends.
        unsafe { libc::sbrk(0) }.addr()
    }

    /// By how much the heap has grown since it [asked](ask).
    pub(super) fn heap_bytes() -> usize {
        heap_end().saturating_sub(START.load(Relaxed))
    }

    /// From now on the heap asks for them; whether it gets any is a setting of the system.
    pub(super) fn ask() {
        // SAFETY: sets a number of the allocator, before there are other threads.
        unsafe { libc::mallopt(libc::M_TOP_PAD, GROWTH_BYTES) };
        START.store(heap_end().checked_next_multiple_of(PAGE_BYTES).unwrap_or(0), Relaxed);
    }

    pub(super) fn follow_heap() {
        let (start, end) = (START.load(Relaxed), heap_end());
        if start != 0 && start < end && END.swap(end, Relaxed) != end {
            let memory = std::ptr::without_provenance_mut(start);
            // SAFETY: this advice changes no content, wherever the heap ends by now.
            unsafe { libc::madvise(memory, end - start, libc::MADV_HUGEPAGE) };
        }
    }
}

// SAFETY: each call goes on, as it came, to the allocator that the size belongs to.
unsafe impl GlobalAlloc for BySize {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match is_large(layout.size()) {
            true => in_huge_pages(unsafe { System.alloc(layout) }),
            false => unsafe { MiMalloc.alloc(layout) },
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        match is_large(layout.size()) {
            true => in_huge_pages(unsafe { System.alloc_zeroed(layout) }),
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
            (true, true) => in_huge_pages(unsafe { System.realloc(old, layout, size) }),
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
/// goes back at most twice a minute. Whatever fails here costs only time or memory. Where
/// `GLIBC_TUNABLES` has settings of the heap, it is left to them.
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
    huge::ask();
    let _ = std::thread::Builder::new().name("kanjo-memory".to_owned()).spawn(give_back_large);
}

/// Gives back what is free in the large heap, when that is an eighth of it: each time, huge pages
/// with any free room in them fall apart.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn give_back_large() {
    // SAFETY: any thread may call it at any time. Older libraries have no `mallinfo2`; here the
    // number wraps at 4 GiB, and memory goes back sooner or later than it should.
    let free = || unsafe { libc::mallinfo() }.fordblks.cast_unsigned() as usize;
    // What has gone back counts as free, too, until it is used again.
    let mut gone = 0;
    loop {
        for _ in 0..30 {
            std::thread::sleep(std::time::Duration::from_secs(1));
            gone = free().min(gone);
        }
        if free().saturating_sub(gone) > huge::heap_bytes() / 8 {
            // SAFETY: any thread may call it at any time.
            unsafe { libc::malloc_trim(0) };
            gone = free();
        }
    }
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
