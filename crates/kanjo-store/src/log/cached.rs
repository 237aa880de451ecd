//! Large frames don't stay in the system's memory.
//!
//! They come at full load, tens of megabytes a second, and few are read again. Left there, each
//! takes fresh memory, and in the end that of the rows and the index. Small ones stay: a ledger at
//! ease answers about its past without the disk.

use crate::disk::DiskFile;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};

/// Bytes from which on a frame is large: 3,000 payments.
const LARGE: u64 = 1 << 20;
/// So many bytes of the newest stay, for who asks about a payment that was just made.
pub(super) const KEPT_BYTES: u64 = 32 << 20;
/// The same on a node that is far behind: it may have yet to execute them.
pub(super) const KEPT_BYTES_BEHIND: u64 = 128 << 20;

/// The large frames that are still there, the oldest first: file, offset, bytes. No file stays open
/// for this.
#[derive(Default)]
pub(super) struct Cached(VecDeque<(Weak<dyn DiskFile>, u64, u64)>);

impl Cached {
    /// Takes note of a frame that was synced. Of the newest, `kept` bytes stay.
    pub(super) fn note(&mut self, file: &Arc<dyn DiskFile>, offset: u64, bytes: u64, kept: u64) {
        if bytes < LARGE {
            return;
        }
        while self.0.iter().map(|(_, _, bytes)| bytes).sum::<u64>() + bytes > kept
            && let Some((file, offset, bytes)) = self.0.pop_front()
        {
            file.upgrade().inspect(|file| file.forget(offset, bytes));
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
    fn small_frames_and_the_newest_stay() {
        let (disk, mut cached) = (FaultyDisk::new(1), Cached::default());
        let file = disk.create("segment".as_ref()).expect("a file");
        for (offset, bytes) in [(0, LARGE - 1), (1, LARGE), (2, KEPT_BYTES - LARGE)] {
            cached.note(&file, offset, bytes, KEPT_BYTES);
        }
        assert!(disk.forgotten().is_empty());
        cached.note(&file, 3, 2 * KEPT_BYTES, KEPT_BYTES);
        assert_eq!(disk.forgotten(), [(1, LARGE), (2, KEPT_BYTES - LARGE)]);
    }
}
