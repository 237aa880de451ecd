//! The entries of a block, in memory that the next block takes again.
//!
//! Those of a full block are seven megabytes. The allocator puts such lists somewhere else each
//! time, and memory that comes from the system costs more than the execution that fills it.

use kanjo_types::stored::Entry;
use parking_lot::Mutex;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// Lists that are kept, 49 MB at most; when all are in use, a block has one of its own.
const LISTS: usize = 6;
/// Entries that a kept list has room for: those of a block that is full by default, and of the jobs
/// that fill it.
const ROOM: usize = 10_240;
/// Smaller lists are left to the allocator.
const LARGE: usize = 768;

/// Empty lists, the one that was used last on top. None takes memory before it is needed.
#[derive(Clone)]
pub(crate) struct Spare(Arc<Mutex<Vec<Vec<Entry>>>>);

impl Default for Spare {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(vec![Vec::new(); LISTS])))
    }
}

/// A list of entries; one that was spare is so again when it is dropped.
#[derive(Default)]
pub(crate) struct Entries {
    list: Vec<Entry>,
    home: Option<Spare>,
}

impl Entries {
    /// Makes room for so many more: entries are large, and a list that grows moves them.
    pub(crate) fn make_room(&mut self, more: usize, spare: &Spare) {
        let is_worth = self.home.is_none() && (LARGE..=ROOM).contains(&(self.len() + more));
        if let Some(mut list) = is_worth.then(|| spare.0.lock().pop()).flatten() {
            list.reserve_exact(ROOM);
            list.append(&mut self.list);
            (self.list, self.home) = (list, Some(spare.clone()));
        }
        self.list.reserve(more);
    }
}

impl From<Vec<Entry>> for Entries {
    fn from(list: Vec<Entry>) -> Self {
        Self { list, home: None }
    }
}

impl Drop for Entries {
    fn drop(&mut self) {
        let Some(home) = &self.home else { return };
        let mut list = std::mem::take(&mut self.list);
        list.clear();
        list.shrink_to(ROOM);
        home.0.lock().push(list);
    }
}

impl Deref for Entries {
    type Target = Vec<Entry>;

    fn deref(&self) -> &Vec<Entry> {
        &self.list
    }
}

impl DerefMut for Entries {
    fn deref_mut(&mut self) -> &mut Vec<Entry> {
        &mut self.list
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use bytes::Bytes;
    use kanjo_types::{Few, Hash, ResultCode, codec};

    pub(crate) fn entry(raw: Bytes) -> Entry {
        Entry {
            raw,
            record: codec::from_bytes(&[0; 120]).expect("a record that spends nothing"),
            hash: Hash::ZERO,
            result: ResultCode::Ok,
            failed_operation: None,
            rows: Few::default(),
        }
    }

    #[test]
    fn lists_come_back_empty_and_no_more_or_larger_than_they_were() {
        let (spare, raw) = (Spare::default(), Bytes::from(vec![1]));
        let block = |_| {
            let mut entries = Entries::default();
            entries.push(entry(raw.clone()));
            entries.make_room(LARGE, &spare);
            entries.make_room(2 * ROOM, &spare);
            assert_eq!(*entries, [entry(raw.clone())]);
            entries
        };
        for _ in 0..2 {
            drop((0..LISTS + 2).map(block).collect::<Vec<_>>());
            assert!(raw.is_unique(), "nothing of a block stays");
            assert!(spare.0.lock().iter().map(Vec::capacity).eq([ROOM; LISTS]));
        }
    }
}
