//! A [`StateStore`] in memory, into which the simulator and tests can inject faults.

use crate::space::{Part, has_expired};
use crate::store::{Mark, Pair, Sink, StateStore, StoreError};
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::ops::Bound;

#[derive(Clone, Default)]
struct Contents {
    entries: BTreeMap<Vec<u8>, Vec<u8>>,
    height: Option<u64>,
    reach: Option<u64>,
    is_damaged: bool,
    is_full: bool,
}

/// A store in memory. It drops expired entries as early as a store may.
#[derive(Default)]
pub struct MemoryStore(RwLock<Contents>);

impl Clone for MemoryStore {
    fn clone(&self) -> Self {
        Self(RwLock::new(self.0.read().clone()))
    }
}

impl MemoryStore {
    /// Makes every read fail until the store is cleared.
    pub fn damage(&self) {
        self.0.write().is_damaged = true;
    }

    /// Makes writes fail, or succeed again.
    pub fn set_full(&self, is_full: bool) {
        self.0.write().is_full = is_full;
    }

    /// Returns all entries in key order.
    #[must_use]
    pub fn entries(&self) -> Vec<Pair> {
        self.0.read().entries.clone().into_iter().collect()
    }

    fn with_entries<T>(
        &self,
        read: impl FnOnce(&BTreeMap<Vec<u8>, Vec<u8>>) -> T,
    ) -> Result<T, StoreError> {
        let contents = self.0.read();
        if contents.is_damaged {
            return Err(StoreError::damaged("an injected fault"));
        }
        Ok(read(&contents.entries))
    }
}

fn owned((key, value): (&Vec<u8>, &Vec<u8>)) -> Pair {
    (key.clone(), value.clone())
}

impl StateStore for MemoryStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.with_entries(|entries| entries.get(key).cloned())
    }

    fn floor(&self, key: &[u8]) -> Result<Option<Pair>, StoreError> {
        let below = (Bound::Unbounded, Bound::Included(key));
        self.with_entries(|entries| entries.range::<[u8], _>(below).next_back().map(owned))
    }

    fn scan(&self, key: &[u8], bytes: usize) -> Result<Vec<Pair>, StoreError> {
        self.with_entries(|entries| {
            let mut taken = 0;
            let above = entries.range::<[u8], _>((Bound::Included(key), Bound::Unbounded));
            let within = above.take_while(|(_, value)| {
                let before = taken;
                taken += value.len();
                before < bytes
            });
            within.map(owned).collect()
        })
    }

    fn write(
        &self,
        part: Part,
        mark: Option<Mark>,
        fill: &mut dyn FnMut(&mut Sink<'_>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let mut changes: Vec<(Vec<u8>, Option<Vec<u8>>)> = Vec::new();
        fill(&mut |key, value| {
            assert!(changes.last().is_none_or(|(last, _)| **last < *key), "keys ascend");
            changes.push((key.to_vec(), value.map(<[u8]>::to_vec)));
            Ok(())
        })?;
        let mut contents = self.0.write();
        if contents.is_full {
            return Err(StoreError::unavailable("the disk is full"));
        }
        for (key, value) in changes {
            match value {
                Some(value) => contents.entries.insert(key, value),
                None => contents.entries.remove(&key),
            };
        }
        contents.reach = contents.reach.max(mark.map(|mark| mark.height));
        if let Some(Mark { height, time_ms }) = mark.filter(|_| part == Part::Rows) {
            contents.height = Some(height);
            contents.entries.retain(|key, value| !has_expired(key, value, time_ms));
        }
        Ok(())
    }

    fn height(&self) -> Option<u64> {
        self.0.read().height
    }

    fn reach(&self) -> Option<u64> {
        self.0.read().reach
    }

    fn clear(&self) -> Result<(), StoreError> {
        let mut contents = self.0.write();
        *contents = Contents { is_full: contents.is_full, ..Contents::default() };
        Ok(())
    }

    fn condemn(&self) {
        self.damage();
    }
}
