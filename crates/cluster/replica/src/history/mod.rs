//! Replicated history: where the copies of final blocks are, and how they stay complete.
//!
//! ```text
//!  a read:   own logs ─▶ own range files ─▶ replaced logs ─▶ a peer, verified
//!  a round:  scrub ─▶ repair ─▶ publish status ─▶ poll peers ─▶ count ─▶ release ─▶ backfill
//! ```
//! [`History`] reads and serves blocks on any thread. The [`Keeper`] runs the rounds on one. They
//! block on the disk and on [`Peers`], and nothing on the commit path waits for them.
//!
//! # Invariants
//! - A peer's block is used only if its certificate holds, and its header is the one that this
//!   member has at that height, unless that hash is damaged too.
//! - A block is called lost only if every member has answered that it has no copy.

mod block;
mod census;
mod heights;
mod keeper;
mod memberships;
pub mod placement;
mod protocol;
pub mod salvage;
mod scrubber;

pub use block::{CertifiedEntry, InvalidBlock, check_answers, check_proposal};
pub use census::{Census, Holder};
pub use heights::Heights;
pub use keeper::{Keeper, Round, mark_expired};
pub use protocol::{Peers, Retention, Status, decode_page, encode_page};
pub use scrubber::{SCRUB_PAUSE, Scrubber, scrub_time};

use crate::storage::layout::history_path;
use kanjo_proof::light_client::SignedHeader;
use kanjo_store::HeaderHash;
use kanjo_store::disk::Disk;
use kanjo_store::log::LogReader;
use kanjo_store::ranges::RangeStore;
use kanjo_types::{Genesis, codec};
use memberships::Memberships;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// Limits on the pages of peers' blocks that are cached. The newest page always stays.
const CACHED_PAGES_MAX: usize = 32;
const CACHED_BYTES_MAX: usize = 16 << 20;

/// The reason why no member supplies a final block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Absence {
    /// A member that holds it, or may hold it, does not answer.
    #[error("no member that holds it can be reached; try again")]
    Unreachable,
    /// It was older than every member's retention time.
    #[error("every member has pruned it; a backup may have it")]
    Pruned,
    /// No member has an intact copy.
    #[error("no member has an intact copy; a backup may have it")]
    Lost,
}

/// A Raft log with its certificate log.
#[derive(Clone)]
pub struct Logs {
    /// The Raft log.
    pub entries: LogReader,
    /// A [`SignedHeader`] for each final height.
    pub certificates: LogReader,
}

impl Logs {
    /// Returns the heights that both logs hold.
    #[must_use]
    pub fn heights(&self) -> Range<u64> {
        let Self { entries, certificates } = self;
        entries.first_held().max(certificates.first_held())
            ..entries.next_height().min(certificates.next_height())
    }

    fn signed_header(&self, height: u64) -> Option<SignedHeader> {
        codec::from_bytes(&self.certificates.read(height).ok()??).ok()
    }

    /// Reads an encoded [`CertifiedEntry`]. The logs themselves report any damage.
    fn read(&self, height: u64) -> Option<Vec<u8>> {
        self.heights().contains(&height).then_some(())?;
        Some([self.certificates.read(height).ok()??, self.entries.read(height).ok()??].concat())
    }
}

/// Returns this member's header hashes at some heights, or fewer if it does not know them all.
pub type HeaderHashes = Box<dyn Fn(Range<u64>) -> Vec<HeaderHash> + Send + Sync>;

/// What the keeper has published for other threads.
#[derive(Default)]
struct View {
    status: Option<Status>,
    /// The other members, with the blocks that each held when it last answered.
    peers: BTreeMap<u16, Heights>,
    /// The peers whose last response was missing or wrong. They are asked last.
    failing: BTreeSet<u16>,
    census: Arc<Census>,
}

/// The final blocks of a cluster, as one member reads and serves them.
pub struct History {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    logs: Logs,
    /// The old blocks that this member holds apart from its logs.
    pub ranges: RangeStore,
    /// Logs that a snapshot has replaced, by directory, with the heights not known to be damaged.
    replaced: RwLock<BTreeMap<PathBuf, (Logs, Heights)>>,
    header_hashes: HeaderHashes,
    memberships: RwLock<Arc<Memberships>>,
    peers: OnceLock<Arc<dyn Peers>>,
    view: Mutex<View>,
    /// A height at which a read of the range files has met damage.
    damage_report: Mutex<Option<u64>>,
    /// Verified pages, oldest first.
    cache: Mutex<VecDeque<Vec<CertifiedEntry>>>,
}

impl History {
    /// Opens the history of the member in the directory `data`. With `archive`, new range files go
    /// there. Until it is [connected](Self::connect), it reads only what is local.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the genesis is invalid.
    pub fn open(
        disk: Arc<dyn Disk>,
        data: &Path,
        archive: Option<PathBuf>,
        genesis: &Genesis,
        logs: Logs,
        header_hashes: HeaderHashes,
    ) -> io::Result<Self> {
        let dir = history_path(data);
        let history = Self {
            ranges: RangeStore::open(disk.clone(), &dir, archive, genesis.chain_id().0.0)?,
            memberships: RwLock::new(Arc::new(
                Memberships::new(genesis).map_err(io::Error::other)?,
            )),
            disk,
            dir,
            logs,
            replaced: RwLock::default(),
            header_hashes,
            peers: OnceLock::new(),
            view: Mutex::default(),
            damage_report: Mutex::default(),
            cache: Mutex::default(),
        };
        let saved = keeper::SavedState::load(&history);
        history.add_memberships(&saved.memberships);
        let (expired_below, first_held) = (saved.expired_below, history.logs.heights().start);
        let first_available = expired_below.min(first_held);
        history.view.lock().census =
            Arc::new(Census { expired_below, first_available, ..Census::default() });
        Ok(history)
    }

    /// Lets reads go to the other `members`. Only the first `peers` is kept.
    pub fn connect(&self, peers: Arc<dyn Peers>, members: impl IntoIterator<Item = u16>) {
        self.peers.get_or_init(|| peers);
        self.view.lock().peers = members.into_iter().map(|it| (it, Heights::default())).collect();
    }

    /// Returns the count of the keeper's last round.
    pub fn census(&self) -> Arc<Census> {
        self.view.lock().census.clone()
    }

    /// Adds logs that a snapshot has replaced as a source, since they may hold the only copy of a
    /// block. Returns `false` unless this member's history continues them.
    pub fn add_replaced_logs(&self, dir: PathBuf, logs: Logs) -> bool {
        let heights = logs.heights();
        let last = heights.clone().rev().find_map(|height| logs.signed_header(height));
        let is_own = last.is_some_and(|last| self.is_own(&last) == Some(true));
        if is_own {
            self.replaced.write().insert(dir, (logs, heights.into()));
        }
        is_own
    }

    /// Returns whether a header is this member's, or `None` if it does not know that height's.
    fn is_own(&self, signed: &SignedHeader) -> Option<bool> {
        let height = signed.header.height;
        let own = (self.header_hashes)(height..height.checked_add(1)?);
        Some(*own.first()? == signed.header.hash().0)
    }

    /// Returns the final block at `height` from whoever holds it.
    ///
    /// # Errors
    /// Returns the reason why nobody supplies it.
    pub fn read(&self, height: u64) -> Result<CertifiedEntry, Absence> {
        if let Some(block) = self.read_local(height) {
            return Ok(block);
        }
        // The cache must not keep serving a block that every member has pruned.
        self.check_available(height)?;
        let mut count = 1;
        for page in &*self.cache.lock() {
            if let Some(block) = page.iter().find(|block| block.entry.index() == height) {
                return Ok(block.clone());
            } else if page.last().is_some_and(|last| last.entry.index() + 1 == height) {
                // A scan reads further ahead with each page.
                count = 4 * page.len() as u64;
            }
        }
        let end = height.saturating_add(count).min(self.logs.certificates.next_height());
        let page = self.fetch(height..end)?;
        let block = page.first().cloned().ok_or(Absence::Unreachable)?;
        let mut cache = self.cache.lock();
        while cache.len() >= CACHED_PAGES_MAX
            || cache.iter().flatten().map(|it| it.entry.stored().len()).sum::<usize>()
                > CACHED_BYTES_MAX
        {
            cache.pop_front();
        }
        cache.push_back(page);
        Ok(block)
    }

    /// Returns the final block at `height` if this member has an intact copy.
    pub fn read_local(&self, height: u64) -> Option<CertifiedEntry> {
        CertifiedEntry::decode(height, self.read_encoded(height)?).ok()
    }

    fn read_encoded(&self, height: u64) -> Option<Vec<u8>> {
        let in_ranges = || {
            let read = self.ranges.read(height);
            read.inspect_err(|error| *self.damage_report.lock() = error.damaged_height()).ok()?
        };
        self.logs.read(height).or_else(in_ranges).or_else(|| self.read_replaced(height))
    }

    /// Reads from replaced logs. Nothing scrubs or repairs those, so each block is verified.
    fn read_replaced(&self, height: u64) -> Option<Vec<u8>> {
        let memberships = self.memberships();
        let mut replaced = self.replaced.write();
        replaced.values_mut().filter(|it| it.1.contains(height)).find_map(|(logs, held)| {
            let block = logs.read(height).and_then(|it| CertifiedEntry::decode(height, it).ok());
            if block.is_none() {
                *held = held.without(&(height..height + 1).into());
            }
            block.filter(|it| it.verify(&memberships.light_client).is_ok()).map(|it| it.encode())
        })
    }

    /// Returns consecutive blocks from the start of `heights`, as many as anybody supplies, until
    /// they reach `bytes_max`.
    fn collect(&self, mut heights: Range<u64>, bytes_max: u64) -> Vec<CertifiedEntry> {
        let (mut blocks, mut bytes) = (Vec::new(), 0);
        while !heights.is_empty() && bytes < bytes_max {
            let local = self.read_local(heights.start).map(|block| vec![block]);
            let Some(page) = local.or_else(|| self.fetch(heights.clone()).ok()) else { break };
            heights.start += page.len() as u64;
            // A header with its votes takes about a kilobyte of memory.
            bytes += page.iter().map(|it| it.entry.stored().len() as u64 + 1_024).sum::<u64>();
            blocks.extend(page);
        }
        blocks
    }
}
