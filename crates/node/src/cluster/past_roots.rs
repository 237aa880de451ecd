//! Roots for members that are away. What was found when the signatures of a block were checked is
//! told to the others before the block comes ([`ClusterState::tell_roots`]). Who is not there asks
//! for it later: it has millions of signatures to check before it votes again.
//!
//! ```text
//!   keeper ─ block made here ─▶ KeptRoots, as long as an executor is away
//!                                   ▲ topic past-roots: height
//!   replayer of who comes back ─────┘ before it checks the block
//! ```
//! Nothing is taken from an answer but that it is worth a try (`roots.rs` in `kanjo-ed25519`).

use crate::cluster::ClusterState;
use crate::cluster::state::ROOTS_MAX;
use crate::persist::spill::{SpillFile, remove_stale};
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kanjo_ledger::state::spill::Spill;
use kanjo_store::disk::Disk;
use kanjo_transport::bus::{BusError, Topic};
use kanjo_types::signature::Root;
use parking_lot::Mutex;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Bytes of roots that are kept, which is 33 million payments: no more come, however long somebody
/// is away.
const KEPT_MAX: u64 = 2 << 30;
/// Smaller blocks are checked sooner than their roots are asked for: nearly two hundred payments.
pub(crate) const BLOCK_MIN: usize = 64 << 10;
/// Of blocks with fewer transactions none are kept.
pub(crate) const ROOTS_MIN: usize = 128;
/// How long an answer may take: others are busy too when a member comes back.
const CALL: Duration = Duration::from_secs(2);
/// Heights that are asked for at a time: a link takes 16 such calls, and refuses more.
const TOGETHER: usize = 8;
/// Pause after one that did not come: whoever is silent must not hold up the return.
const AGAIN: Duration = Duration::from_secs(30);

/// In the data directory.
const FILE: &str = "roots.tmp";

/// A file, and where in it the roots of which height are.
struct Kept {
    file: Arc<dyn Spill>,
    bytes: u64,
    places: BTreeMap<u64, (u64, usize)>,
}

/// Roots of blocks made here, outside of memory; the file is there only while it is needed.
pub(crate) struct KeptRoots {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    kept: Mutex<Option<Kept>>,
}

impl KeptRoots {
    /// None yet; a file in the data directory `dir` when there are.
    pub(crate) fn within(disk: Arc<dyn Disk>, dir: PathBuf) -> Self {
        remove_stale(&*disk, &dir.join(FILE));
        Self { disk, dir, kept: Mutex::default() }
    }

    /// Keeps the roots of a height, if there is room.
    pub(crate) fn keep(&self, height: u64, roots: &[Root]) {
        let bytes = roots.get(..ROOTS_MAX).unwrap_or(roots).as_flattened();
        let mut kept = self.kept.lock();
        let kept = kept.get_or_insert_with(|| Kept {
            file: SpillFile::in_dir(Arc::clone(&self.disk), &self.dir, FILE),
            bytes: 0,
            places: BTreeMap::new(),
        });
        if !bytes.is_empty()
            && kept.bytes < KEPT_MAX
            && let Ok(at) = kept.file.put(bytes)
        {
            kept.bytes += bytes.len() as u64;
            kept.places.insert(height, (at, bytes.len()));
        }
    }

    /// Nobody is away any more.
    pub(crate) fn forget(&self) {
        *self.kept.lock() = None;
    }

    /// Answers who asks for the roots of a height: empty when none are kept. Blocks on the disk.
    pub(crate) fn answer(&self, body: &[u8]) -> Result<Bytes, String> {
        let height = body.try_into().map_err(|_| "a height has 8 bytes".to_owned())?;
        let height = u64::from_le_bytes(height);
        let found = self.kept.lock().as_ref().and_then(|kept| {
            let (at, length) = kept.places.get(&height)?;
            Some((Arc::clone(&kept.file), *at, *length))
        });
        let Some((file, at, length)) = found else { return Ok(Bytes::new()) };
        let mut bytes = vec![0; length];
        file.read(at, &mut bytes).map_err(|error| error.to_string())?;
        Ok(Bytes::from(bytes))
    }
}

/// Asks those who made blocks for their roots.
pub(crate) struct RootsOfOthers {
    pub cluster: Arc<ClusterState>,
    pub runtime: Handle,
    /// After a failure nobody is asked for a while.
    pub silent_until: Cell<Option<Instant>>,
}

impl RootsOfOthers {
    /// Waits for the roots of heights made by others, and takes what comes.
    pub(crate) fn learn(&self, heights: impl Iterator<Item = (u64, u16)>) {
        if self.silent_until.get().is_some_and(|until| Instant::now() < until) {
            return;
        }
        let ask = |(height, maker): (u64, u16)| async move {
            let body = Bytes::copy_from_slice(&height.to_le_bytes());
            let roots = self.cluster.bus.call(maker, Topic::PastRoots, body, CALL).await;
            roots.map(|roots| self.cluster.hear_roots(maker, &roots))
        };
        let others = heights.filter(|(_, maker)| *maker != self.cluster.me);
        let mut answers = stream::iter(others).map(ask).buffer_unordered(TOGETHER);
        let learned = async {
            while answers.try_next().await?.is_some() {}
            Ok::<_, BusError>(())
        };
        if let Err(error) = self.runtime.block_on(learned) {
            tracing::debug!(%error, "no roots of blocks from before");
            self.silent_until.set(Some(Instant::now() + AGAIN));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::{MockBus, membership};
    use kanjo_store::disk::RealDisk;
    use kanjo_types::signature::{keep_roots, roots_of};

    /// The root of a height; member 2 is away.
    fn root(height: u64) -> Root {
        let mut root = [0x5a; 64];
        root[..8].copy_from_slice(&height.to_le_bytes());
        root
    }

    #[test]
    fn makers_of_blocks_are_asked_until_one_does_not_answer() {
        keep_roots();
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let others = Arc::new(MockBus::new(|to, topic, body| {
            assert_eq!(topic, Topic::PastRoots);
            let height = u64::from_le_bytes(body[..].try_into().expect("a height"));
            if to == 2 { Err(BusError::Closed) } else { Ok(Bytes::copy_from_slice(&root(height))) }
        }));
        let dir = tempfile::tempdir().expect("a directory");
        let kept = KeptRoots::within(Arc::new(RealDisk), dir.path().to_owned());
        let (notices, _kept) = tokio::sync::mpsc::unbounded_channel();
        let recent = Arc::default();
        let cluster =
            ClusterState::new(0, membership([]).into(), recent, others.clone(), notices, kept);
        let (cluster, runtime) = (Arc::new(cluster), runtime.handle().clone());
        let roots = RootsOfOthers { cluster, runtime, silent_until: Cell::default() };
        roots.learn([(70_001, 0), (70_002, 1), (70_003, 1)].into_iter());
        assert_eq!(*others.recipients.lock(), [1, 1], "its own are not asked for");
        let known = |height| roots_of([root(height)[..32].try_into().expect("half")].into_iter());
        assert!(known(70_001).is_empty());
        assert_eq!([known(70_002), known(70_003)].concat(), [root(70_002), root(70_003)]);
        let many = 80_000..80_060;
        roots.learn(many.clone().map(|height| (height, 1)));
        assert!(many.clone().all(|height| known(height) == [root(height)]), "all, however many");
        others.recipients.lock().truncate(2);
        roots.learn([(70_004, 2)].into_iter());
        roots.learn([(70_005, 1)].into_iter());
        assert_eq!(*others.recipients.lock(), [1, 1, 2], "nobody is asked for a while");
    }

    #[test]
    fn roots_are_there_until_nobody_is_away_and_their_file_with_them() {
        let dir = tempfile::tempdir().expect("a directory");
        let kept = KeptRoots::within(Arc::new(RealDisk), dir.path().to_owned());
        let answer = |height: u64| kept.answer(&height.to_le_bytes()).expect("an answer");
        assert!(answer(7).is_empty());
        kept.keep(7, &[[1; 64], [2; 64]]);
        kept.keep(8, &[]);
        kept.keep(9, &vec![[3; 64]; ROOTS_MAX + 1]);
        assert_eq!(answer(7), [[1; 64], [2; 64]].concat());
        assert!(answer(8).is_empty());
        assert_eq!(answer(9).len(), ROOTS_MAX * 64, "as many as a member takes");
        assert!(kept.answer(&[7]).is_err());
        kept.forget();
        assert!(answer(7).is_empty());
        kept.keep(10, &[[4; 64]]);
        assert_eq!(answer(10), vec![4; 64]);
        drop(kept);
        assert_eq!(std::fs::read_dir(dir.path()).expect("there").count(), 0);
    }
}
