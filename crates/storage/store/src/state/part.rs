//! The files of one [part](Part) of the state store: an LSM tree, or sorted runs if it is hashed.

use crate::hashed::HashedStore;
use crate::tree::{Error, Layout, SharedCache, Tree, interrupt_if};
use kanjo_cache::{Pair, Part, Sink, StoreError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The key of a tree's own record, below all others.
const OWN_KEY: &[u8] = &[0];
/// Small blocks and few entries between restarts make a point read cheap.
const LAYOUT: Layout = Layout {
    runs_before_compaction: 4,
    table_bytes: 16 << 20,
    block_bytes: 2 << 10,
    restart_interval: 2,
    has_markers: false,
};

/// A function that tells a compaction to give up.
pub type StopSignal = Arc<dyn Fn() -> bool + Send + Sync>;

type Result<T, E = Error> = std::result::Result<T, E>;

pub(super) enum PartStore {
    Tree(Box<Tree>),
    Hashed(HashedStore),
}

fn dir_of(store: &Path, part: Part) -> PathBuf {
    store.join(match part {
        Part::Ids => "ids",
        Part::Keys => "keys",
        Part::ExternalIds => "external-ids",
        Part::Slots => "slots",
        Part::Digests => "digests",
        Part::Rows => "",
    })
}

/// Returns the directory that has all entries of a part.
pub(super) fn entries_dir(store: &Path, part: Part) -> PathBuf {
    let dir = dir_of(store, part);
    if part.is_hashed() { dir } else { dir.join("tree") }
}

impl PartStore {
    /// Opens all parts, which share `cache_bytes`.
    pub(super) fn open_all(store: &Path, cache_bytes: usize) -> Result<Vec<Self>> {
        let cache = SharedCache::new(cache_bytes / 2);
        let open = |part| {
            let dir = dir_of(store, part);
            // Ids live for minutes and keys for days, but external ids for ever.
            let sixteenths = match part {
                Part::Ids => 1,
                Part::Keys => 2,
                Part::ExternalIds => 5,
                Part::Slots | Part::Digests | Part::Rows => {
                    return Ok(Self::Tree(Box::new(Tree::open(&dir, cache.clone(), LAYOUT)?)));
                }
            };
            Ok(Self::Hashed(HashedStore::open(&dir, cache_bytes / 16 * sixteenths)?))
        };
        Part::ALL.into_iter().map(open).collect()
    }

    /// Returns the record of the last write.
    pub(super) fn record(&self) -> Result<Option<Vec<u8>>> {
        match self {
            Self::Tree(_) => self.get(OWN_KEY),
            Self::Hashed(runs) => Ok(runs.record()),
        }
    }

    pub(super) fn may_have(&self, key: &[u8]) -> bool {
        match self {
            Self::Tree(_) => true,
            Self::Hashed(runs) => runs.may_have(key),
        }
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        match self {
            Self::Tree(tree) => Ok(tree.get(key)?.map(|value| value.to_vec())),
            Self::Hashed(runs) => Ok(runs.get(key)?),
        }
    }

    pub(super) fn floor(&self, key: &[u8]) -> Result<Option<Pair>> {
        let Self::Tree(tree) = self else { unreachable!("no ordered map is in a hashed part") };
        let found = tree.range(..=key).next_back().transpose()?;
        Ok(found.map(|(key, value)| (key.to_vec(), value.to_vec())))
    }

    pub(super) fn scan(&self, key: &[u8], bytes: usize) -> Result<Vec<Pair>> {
        let tree = match self {
            Self::Tree(tree) => tree,
            Self::Hashed(runs) => return Ok(runs.scan(key, bytes)?),
        };
        let (mut entries, mut taken) = (Vec::new(), 0);
        for entry in tree.range(key..) {
            let (key, value) = entry?;
            entries.push((key.to_vec(), value.to_vec()));
            taken += key.len() + value.len();
            if taken >= bytes {
                break;
            }
        }
        Ok(entries)
    }

    /// Atomically and durably writes `record`, and the entries that `fill` passes to its sink.
    pub(super) fn write(
        &self,
        record: Vec<u8>,
        failed: impl Fn(Error) -> StoreError,
        fill: &mut dyn FnMut(&mut Sink<'_>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        match self {
            Self::Tree(tree) => tree.write(&failed, |run| {
                run.write(OWN_KEY, record).map_err(&failed)?;
                fill(&mut |key, value| {
                    match value {
                        Some(value) => run.write(key, value),
                        None => run.write_tombstone(key),
                    }
                    .map_err(&failed)
                })
            }),
            Self::Hashed(runs) => {
                let failed = |error: io::Error| failed(error.into());
                let mut run = runs.begin().map_err(failed)?;
                fill(&mut |key, value| run.push(key, value).map_err(failed))?;
                runs.write(run, record).map_err(failed)
            }
        }
    }

    /// Runs one compaction if one is due, and returns whether it was. It drops the entries that had
    /// expired by `time_ms`.
    pub(super) fn compact(&self, time_ms: u64, stop: Option<StopSignal>) -> Result<bool> {
        let check_running = move || interrupt_if(stop.as_ref().is_some_and(|it| it()));
        match self {
            Self::Tree(tree) => tree.compact(Box::new(move |_, _| check_running().map(|()| true))),
            Self::Hashed(runs) => Ok(runs.compact(time_ms, check_running)?),
        }
    }

    pub(super) fn clear(&self) -> Result<()> {
        match self {
            Self::Tree(tree) => tree.clear(),
            Self::Hashed(runs) => Ok(runs.clear()?),
        }
    }

    pub(super) fn disk_bytes(&self) -> u64 {
        match self {
            Self::Tree(tree) => tree.disk_bytes(),
            Self::Hashed(runs) => runs.disk_bytes(),
        }
    }

    pub(super) fn uncompacted_runs(&self) -> usize {
        match self {
            Self::Tree(tree) => tree.uncompacted_runs(),
            Self::Hashed(runs) => runs.uncompacted_runs(),
        }
    }

    pub(super) fn is_compacting(&self) -> bool {
        match self {
            Self::Tree(tree) => tree.is_compacting(),
            Self::Hashed(runs) => runs.is_compacting(),
        }
    }
}
