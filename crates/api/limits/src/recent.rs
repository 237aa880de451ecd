//! A bounded map with approximate LRU eviction, for state per client.

use std::collections::HashMap;
use std::hash::Hash;

/// A map that keeps at least the `capacity` most recently used keys, and at most twice as many.
///
/// It has two generations. Using a key moves it to the young one; when that is full, the old one is
/// dropped.
#[derive(Debug)]
pub struct RecentMap<K, V> {
    capacity: usize,
    young: HashMap<K, V>,
    old: HashMap<K, V>,
}

impl<K: Hash + Eq, V> RecentMap<K, V> {
    /// Creates an empty map.
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        Self { capacity, young: HashMap::new(), old: HashMap::new() }
    }

    /// Returns the value of `key` without marking it as used.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.young.get(key).or_else(|| self.old.get(key))
    }

    /// Returns the value of `key`, inserting `new()` if there is none, and marks it as used.
    pub fn entry(&mut self, key: K, new: impl FnOnce() -> V) -> &mut V {
        let kept = self.old.remove(&key);
        if self.young.len() >= self.capacity && !self.young.contains_key(&key) {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.entry(key).or_insert_with(|| kept.unwrap_or_else(new))
    }

    /// Iterates over all entries in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.young.iter().chain(&self.old)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_is_bounded_and_a_key_in_use_survives() {
        let mut map = RecentMap::new(10);
        for key in 1..1_000 {
            *map.entry(0, || 0) += 1;
            map.entry(key, || 0);
            assert!(map.iter().count() <= 20);
        }
        assert_eq!((map.get(&0), map.get(&1)), (Some(&999), None));
    }
}
