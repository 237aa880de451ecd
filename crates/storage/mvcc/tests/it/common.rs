//! Stores on disk for the tests.

use kanjo_mvcc::{Changes, Limits, MvccStore, Version};
use kanjo_types::record::{RowKey, Table};
use std::path::Path;
use std::sync::Arc;

/// Limits under which a few rows fill the buffer, so that flushes and compactions overlap a test.
pub fn small_buffer() -> Limits {
    Limits { buffer_bytes: 2 << 10, ..Limits::default() }
}

pub fn open(directory: &Path, limits: Limits) -> Arc<MvccStore> {
    Arc::new(MvccStore::open(directory, limits).unwrap())
}

pub fn written(rows: impl IntoIterator<Item = (Table, RowKey, Version)>) -> Changes {
    Changes { rows: rows.into_iter().collect(), ..Changes::default() }
}

/// Returns the sizes and paths of all files below a directory, the largest last.
pub fn files(directory: &Path) -> Vec<(u64, std::path::PathBuf)> {
    let mut found = Vec::new();
    // A compaction may remove a file at any time.
    for entry in std::fs::read_dir(directory).unwrap().flatten() {
        match entry.metadata() {
            Ok(it) if it.is_dir() => found.extend(files(&entry.path())),
            Ok(it) => found.push((it.len(), entry.path())),
            Err(_) => {}
        }
    }
    found.sort();
    found
}
