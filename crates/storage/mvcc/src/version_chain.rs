//! The version chain of one row.

use crate::version::Version;

/// Older versions, oldest first. Boxed, because almost no row has any.
#[derive(Debug, Default)]
struct OlderVersions(Vec<Version>);

/// The newest version of a row, and the older ones that a snapshot may still see.
#[derive(Debug)]
pub(crate) struct VersionChain {
    newest: Version,
    older: Option<Box<OlderVersions>>,
}

impl VersionChain {
    pub(crate) fn new(first: Version) -> Self {
        Self { newest: first, older: None }
    }

    /// Adds a newer version. If the previous one is from the same block, no snapshot can see it, so
    /// it is dropped and returned.
    pub(crate) fn push(&mut self, version: Version) -> Option<Version> {
        let same_height = self.newest.at().height == version.at().height;
        let previous = std::mem::replace(&mut self.newest, version);
        if same_height {
            return Some(previous);
        }
        self.older.get_or_insert_default().0.push(previous);
        None
    }

    /// Estimates the memory that the newest version owns, in bytes.
    pub(crate) fn newest_heap_bytes(&self) -> usize {
        self.newest.content.heap_bytes()
    }

    /// Iterates over the versions, newest first.
    pub(crate) fn versions(&self) -> impl Iterator<Item = &Version> {
        let older = self.older.iter().flat_map(|older| older.0.iter().rev());
        std::iter::once(&self.newest).chain(older)
    }

    /// Returns the version visible at `height`.
    pub(crate) fn at(&self, height: u64) -> Option<&Version> {
        self.versions().find(|version| version.at().height <= height)
    }

    /// Moves the older versions that no reader can see to `dropped`, and returns whether any
    /// remain. `readers` holds the heights of the open snapshots in ascending order; later
    /// snapshots see the newest version.
    pub(crate) fn prune(&mut self, readers: &[u64], dropped: &mut Vec<Version>) -> bool {
        let Some(older) = self.older.as_mut() else { return false };
        // A version is visible from its own height up to, but excluding, that of the next one.
        let mut next = self.newest.at().height;
        let mut kept = Vec::new();
        while let Some(version) = older.0.pop() {
            let from = version.at().height;
            let reader = readers.get(readers.partition_point(|reader| *reader < from));
            if reader.is_some_and(|reader| *reader < next) {
                kept.push(version);
            } else {
                dropped.push(version);
            }
            next = from;
        }
        kept.reverse();
        older.0 = kept;
        if older.0.is_empty() {
            self.older = None;
        }
        self.older.is_some()
    }
}
