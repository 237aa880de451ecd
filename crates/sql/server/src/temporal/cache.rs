//! LRU caches of decoded blocks and historical catalogs, for temporal queries.

use super::walk::missing_version;
use crate::error::{Result, SqlResultExt as _};
use crate::providers::scope::ask_node;
use crate::query::catalog::Catalog;
use kanjo_api::history::{LinkedVersion, VersionLink};
use kanjo_mvcc::{LogError, LogSource};
use kanjo_sql_types::Environment;
use kanjo_types::stored::Block;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Approximate memory limit for decoded blocks.
const BYTES_MAX: usize = 64 << 20;
/// Maximum number of cached blocks.
const BLOCKS_MAX: usize = 512;
/// Maximum number of cached catalogs.
const CATALOGS_MAX: usize = 8;

/// A least-recently-used cache keyed by height.
pub struct LruCache<T> {
    by_height: BTreeMap<u64, CacheEntry<T>>,
    bytes: usize,
    clock: u64,
}

struct CacheEntry<T> {
    value: Arc<T>,
    bytes: usize,
    last_used: u64,
}

impl<T> Default for LruCache<T> {
    fn default() -> Self {
        Self { by_height: BTreeMap::new(), bytes: 0, clock: 0 }
    }
}

impl<T> LruCache<T> {
    pub fn get(&mut self, height: u64) -> Option<Arc<T>> {
        self.clock += 1;
        let kept = self.by_height.get_mut(&height)?;
        kept.last_used = self.clock;
        Some(Arc::clone(&kept.value))
    }

    fn put(&mut self, height: u64, value: Arc<T>, bytes: usize, count_max: usize) {
        // Do not cache an entry so large that it would evict many others.
        if bytes > BYTES_MAX / 4 {
            return;
        }
        self.clock += 1;
        let replaced =
            self.by_height.insert(height, CacheEntry { value, bytes, last_used: self.clock });
        self.bytes = self.bytes + bytes - replaced.map_or(0, |replaced| replaced.bytes);
        while self.bytes > BYTES_MAX || self.by_height.len() > count_max {
            let oldest = self.by_height.iter().min_by_key(|(_, kept)| kept.last_used);
            let Some(oldest) = oldest.map(|(height, _)| *height) else { break };
            let evicted = self.by_height.remove(&oldest);
            self.bytes -= evicted.map_or(0, |evicted| evicted.bytes);
        }
    }
}

/// A cache of decoded blocks.
pub type BlockCache = LruCache<Block>;

impl BlockCache {
    pub fn put_block(&mut self, block: &Arc<Block>) {
        self.put(block.header.height, Arc::clone(block), estimated_bytes(block), BLOCKS_MAX);
    }
}

/// The block log with caches for temporal queries. It holds only final data, so entries never need
/// invalidation.
pub(crate) struct CachedLog {
    log: Arc<dyn LogSource>,
    blocks: Mutex<LruCache<Block>>,
    catalogs: Mutex<LruCache<Catalog>>,
}

impl CachedLog {
    pub(crate) fn new(log: Arc<dyn LogSource>) -> Self {
        Self { log, blocks: Mutex::default(), catalogs: Mutex::default() }
    }

    /// Returns a final block. A cached block may carry an older certificate than the log does.
    pub(crate) fn block(&self, height: u64, env: &dyn Environment) -> Result<Arc<Block>> {
        self.read(height, env)?.sql()
    }

    fn read(&self, height: u64, env: &dyn Environment) -> Result<Result<Arc<Block>, LogError>> {
        if let Some(block) = self.blocks.lock().get(height) {
            return Ok(Ok(block));
        }
        let log = Arc::clone(&self.log);
        let block = ask_node(env, move || log.block(height))?;
        Ok(block.inspect(|block| self.blocks.lock().put_block(block)))
    }

    /// Returns whether the node has pruned a block.
    pub(crate) fn is_pruned(&self, height: u64, env: &dyn Environment) -> Result<bool> {
        Ok(matches!(self.read(height, env)?, Err(LogError::Pruned(_))))
    }

    /// Returns the version to which a link leads.
    pub(crate) fn version(
        &self,
        link: VersionLink,
        env: &dyn Environment,
    ) -> Result<LinkedVersion> {
        env.check_interrupt()?;
        let block = self.block(link.at.height, env)?;
        link.read(&block).ok_or_else(|| missing_version(link.at))
    }

    /// Returns the catalog at a height, if it is cached.
    pub(crate) fn cached_catalog(&self, height: u64) -> Option<Arc<Catalog>> {
        self.catalogs.lock().get(height)
    }

    pub(crate) fn cache_catalog(&self, height: u64, catalog: &Arc<Catalog>) {
        self.catalogs.lock().put(height, Arc::clone(catalog), 0, CATALOGS_MAX);
    }
}

/// Estimates the memory that a decoded block uses.
fn estimated_bytes(block: &Block) -> usize {
    let entries = block.entries.iter().map(kanjo_types::stored::Entry::memory_bytes);
    entries.sum::<usize>() + 400 * block.genesis_rows.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_entry_is_evicted() {
        let mut cache = LruCache::default();
        for height in 0..3 {
            cache.put(height, Arc::new(height), 10, 3);
        }
        assert_eq!(cache.get(0).as_deref(), Some(&0));
        cache.put(3, Arc::new(3), 10, 3);
        assert_eq!(cache.get(1), None);
        assert_eq!(cache.get(0).as_deref(), Some(&0));
        assert_eq!(cache.bytes, 30);
    }

    #[test]
    fn memory_is_bounded() {
        let mut cache = LruCache::default();
        for height in 0..100 {
            cache.put(height, Arc::new(height), BYTES_MAX / 10, BLOCKS_MAX);
        }
        assert!(cache.bytes <= BYTES_MAX && cache.by_height.len() == 10);
        cache.put(200, Arc::new(200), BYTES_MAX, BLOCKS_MAX);
        assert_eq!(cache.get(200), None);
    }
}
