//! Page cache management: evicts large log frames after they are written.
//!
//! Large frames occur at full load, at tens of megabytes per second, and are rarely read again.
//! Left in the page cache they keep claiming fresh memory and eventually displace the rows and the
//! index. Small frames stay cached, so a lightly loaded ledger serves history without disk reads.

use crate::disk::DiskFile;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};

/// Minimum size of a large frame: about 3,000 payments.
const LARGE_FRAME_BYTES: u64 = 1 << 20;
/// Bytes of the newest large frames that stay cached, for queries about recent payments.
pub(super) const CACHED_BYTES_MAX: u64 = 32 << 20;
/// The limit on a node that is catching up, which may still have to execute those blocks.
pub(super) const CACHED_BYTES_MAX_CATCHING_UP: u64 = 128 << 20;

/// The large frames that are still cached, oldest first, as (file, offset, length). Weak references
/// avoid keeping files open.
#[derive(Default)]
pub(super) struct CachedFrames(VecDeque<(Weak<dyn DiskFile>, u64, u64)>);

impl CachedFrames {
    /// Registers a synced frame, and evicts the oldest ones so that at most `limit` bytes stay
    /// cached.
    pub(super) fn track(&mut self, file: &Arc<dyn DiskFile>, offset: u64, bytes: u64, limit: u64) {
        if bytes < LARGE_FRAME_BYTES {
            return;
        }
        while self.0.iter().map(|(_, _, bytes)| bytes).sum::<u64>() + bytes > limit
            && let Some((file, offset, bytes)) = self.0.pop_front()
        {
            file.upgrade().inspect(|file| file.evict_from_cache(offset, bytes));
        }
        self.0.push_back((Arc::downgrade(file), offset, bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::Disk as _;
    use crate::faults::FaultyDisk;

    #[test]
    fn small_and_recent_frames_stay_cached() {
        let (disk, mut cached) = (FaultyDisk::new(1), CachedFrames::default());
        let file = disk.create("segment".as_ref()).expect("a file");
        for (offset, bytes) in [
            (0, LARGE_FRAME_BYTES - 1),
            (1, LARGE_FRAME_BYTES),
            (2, CACHED_BYTES_MAX - LARGE_FRAME_BYTES),
        ] {
            cached.track(&file, offset, bytes, CACHED_BYTES_MAX);
        }
        assert!(disk.evictions().is_empty());
        cached.track(&file, 3, 2 * CACHED_BYTES_MAX, CACHED_BYTES_MAX);
        assert_eq!(
            disk.evictions(),
            [(1, LARGE_FRAME_BYTES), (2, CACHED_BYTES_MAX - LARGE_FRAME_BYTES)]
        );
    }
}
