//! A member's data directory: runs the node's [flushes and
//! loading](kanjo_replica::storage) on the faulty disk.

use super::Member;
use super::start::has_bug;
use super::state_store::FaultyStore;
use crate::context::{InjectedBug, NodeSettings, SimContext, Writer};
use crate::error::StartError;
use crate::time::{ms, sleep};
use kanjo_cache::{Budget, StateStore, StoreError};
use kanjo_consensus::entry::Entry;
use kanjo_ledger::Ledger;
use kanjo_ledger::block::genesis_block;
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::state::StateTree;
use kanjo_replica::history::CertifiedEntry;
use kanjo_replica::storage::blocks::{FinalBlocks, certified_block};
use kanjo_replica::storage::flush::FlushJob;
use kanjo_replica::storage::load::{self, LoadError, LoadedState, Loader, Source, Workers};
use kanjo_replica::storage::start::{Contents, DiskState, Start, decide};
use kanjo_replica::storage::{Tip, layout};
use kanjo_store::HeaderHash;
use kanjo_store::disk::Disk;
use kanjo_store::faults::FaultyDisk;
use kanjo_store::log::{BlockLog, LogOptions, LogReader};
use kanjo_types::membership::MemberKind;
use kanjo_types::stored::Block;
use kanjo_types::{Genesis, codec};
use std::mem::replace;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc::UnboundedReceiver;

const SEGMENT_BYTES: u64 = 1 << 18;
/// Delay before a failed flush is repeated.
const FLUSH_RETRY: Duration = ms(200);
/// Time in which the scrub reads the whole state store.
const SCRUB_INTERVAL: Duration = ms(500);

/// How often the members of a run used each way to keep and load their state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StorageCounts {
    /// Flushes written.
    pub flushes: u64,
    /// Milliseconds for which a sequencer waited for a flush.
    pub waits: u64,
    /// Rollbacks in memory.
    pub rollbacks: u64,
    /// Starts from the state store.
    pub recoveries: u64,
    /// Tasks that a failed read has ended.
    pub failed_reads: u64,
    /// Rebuilds of a damaged state store.
    pub rebuilds: u64,
}

/// An opened data directory, and the state at its last certificate.
pub(super) struct DataDirectory {
    pub log: BlockLog,
    pub certificates: BlockLog,
    pub store: Arc<FaultyStore>,
    pub state: LoadedState,
}

/// What a member keeps across a rollback.
pub struct RetainedState {
    state: load::RetainedState,
    store: Arc<FaultyStore>,
}

/// Loading on the simulation's only thread.
struct OneThread;

impl Workers for OneThread {}

fn unreadable(error: impl std::error::Error + Send + Sync + 'static) -> StartError {
    StartError::Log(error.into())
}

/// The logs that hold a member's final blocks.
struct Logs<'a> {
    genesis: &'a Genesis,
    log: LogReader,
    certificates: LogReader,
}

impl FinalBlocks for Logs<'_> {
    type Error = StartError;

    fn next_height(&self) -> u64 {
        self.certificates.next_height()
    }

    fn read(&self, height: u64) -> Result<Block, StartError> {
        let signed = self.signed_header(height)?;
        if height == 0 {
            return Ok(Block { certificate: signed.certificate, ..genesis_block(self.genesis).0 });
        }
        let bytes = self.log.read(height).map_err(unreadable)?.unwrap_or_default();
        let entry = Entry::decode(height, bytes.into()).map_err(unreadable)?;
        let block = certified_block(&entry, signed).map_err(unreadable)?;
        block.ok_or(StartError::DifferentBlock(height))
    }

    fn signed_header(&self, height: u64) -> Result<SignedHeader, StartError> {
        let bytes = self.certificates.read(height).map_err(unreadable)?.unwrap_or_default();
        codec::from_bytes(&bytes).map_err(unreadable)
    }

    fn header_hashes(&self, range: Range<u64>) -> Result<Vec<HeaderHash>, StartError> {
        self.certificates.header_hashes(range).map_err(unreadable)
    }
}

/// Opens member `me`'s data directory, and rolls back `retained` or loads from the disk.
pub(super) fn open(
    sim: &Arc<SimContext>,
    me: u16,
    disk: &FaultyDisk,
    settings: NodeSettings,
    retained: Option<RetainedState>,
) -> Result<DataDirectory, StartError> {
    let dir = Path::new("/node");
    let chain = sim.chain.0.0;
    let open_log = |path: PathBuf| {
        let options = LogOptions { segment_bytes: SEGMENT_BYTES, first_height: 0 };
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        BlockLog::open(disk, &path, chain, options).map(|(log, _)| log).map_err(unreadable)
    };
    let log = open_log(layout::log_path(dir))?;
    let certificates = open_log(layout::certificates_path(dir))?;
    let retained = retained.filter(|it| it.state.ledger.backing().failure().is_none());
    let (retained, store) = retained.map(|it| (it.state, it.store)).unzip();
    let store = match store.inspect(|store| store.reattach(disk)) {
        Some(store) => store,
        None => {
            let cache_bytes = sim.rng.pick(settings.cache_sizes).unwrap_or(usize::MAX);
            Arc::new(FaultyStore::open(sim, me, disk, cache_bytes).map_err(StartError::Log)?)
        }
    };
    let found = DiskState::Open(Contents {
        is_salvaging: false,
        entries: 0..log.next_height(),
        certificates: 0..certificates.next_height(),
        flushed: store.height(),
        indexed: None,
    });
    if let Start::Repair(reason) = decide(&found) {
        return Err(StartError::NeedsRepair(reason));
    }
    let blocks =
        Logs { genesis: &sim.genesis, log: log.reader(), certificates: certificates.reader() };
    let state = load_state(sim, me, settings.kind, &blocks, &store, retained)?;
    Ok(DataDirectory { log, certificates, store, state })
}

/// Loads the state, and checks that no slower way was taken than the faults require.
fn load_state(
    sim: &SimContext,
    me: u16,
    kind: MemberKind,
    blocks: &Logs<'_>,
    store: &Arc<FaultyStore>,
    mut retained: Option<load::RetainedState>,
) -> Result<LoadedState, StartError> {
    let is_damaged = store.is_damaged();
    let is_empty = store.height().is_none();
    let stale = retained.take_if(|_| sim.injected_bug == Some(InjectedBug::NoRollback));
    let loader = Loader {
        genesis: &sim.genesis,
        blocks,
        first_height: 0,
        store: store.clone(),
        budget: Budget::of(store.cache_bytes),
        base: &|| Ok(None),
        workers: &OneThread,
    };
    let is_witness = kind == MemberKind::Witness;
    let loaded = if is_witness { loader.witness() } else { loader.executor(retained) };
    let mut state = loaded.map_err(|error| match error {
        LoadError::Store(error @ StoreError::Unavailable(_)) if is_damaged || is_empty => {
            StartError::Rebuild(error)
        }
        error => unreadable(error),
    })?;
    if let Some(stale) = stale {
        state.storage = stale.ledger.backing().clone();
        (state.ledger, state.trees) = (stale.ledger, stale.trees);
    }
    let height = state.tip.height;
    let source = state.source;
    let bytes = store.cache_bytes;
    sim.trace.record(format!("n{me} recovers height {height}: {source:?}, cache of {bytes} bytes"));
    match source {
        Source::Memory => sim.storage.lock().rollbacks += 1,
        Source::Store => sim.storage.lock().recoveries += 1,
        Source::Rebuilt if is_damaged => sim.storage.lock().rebuilds += 1,
        Source::Rebuilt if is_empty => {}
        // The node survives these, but no fault of the simulator excuses them.
        Source::Rebuilt => {
            let text = format!("n{me}: an intact state store was rebuilt at height {height}");
            sim.checker.report_violation(text);
        }
        Source::Fallback(what) => {
            let text = format!("n{me}: {what} gave the wrong state root at height {height}");
            sim.checker.report_violation(text);
        }
    }
    if !is_witness {
        state.ledger.state_mut().enable_undo(height);
    }
    Ok(state)
}

impl Member {
    /// Waits for as long as the next write of `writer` takes, or until the member dies.
    pub(super) async fn await_disk(&self, writer: Writer) {
        sleep(self.sim.disk_latency(self.me)).await;
        let slow = self.sim.flush_time.lock().filter(|(slow, _)| *slow == writer);
        if let Some((_, flush_time)) = slow {
            sleep(flush_time).await;
        }
        while self.is_alive() && self.sim.hung_writer(self.me) == Some(writer) {
            sleep(ms(10)).await;
        }
    }

    /// Returns the entries whose certificates are on disk.
    pub(crate) fn final_entries(&self) -> Vec<CertifiedEntry> {
        let read = |height| {
            let signed = codec::from_bytes(&self.certificates.read(height).ok()??).ok()?;
            Some(CertifiedEntry {
                signed,
                entry: self.raft.lock().as_ref()?.log().entry(height).ok()??,
            })
        };
        (0..).map_while(read).collect()
    }

    /// Returns the newest block that is final on this member.
    pub(crate) fn tip(&self) -> Tip {
        *self.tip.lock()
    }

    /// Returns whether the certificates of all final blocks are on disk.
    pub(crate) fn has_persisted_all(&self) -> bool {
        self.persisted_to.load(Ordering::Acquire) >= self.next_final()
    }

    /// Takes the state that a rollback starts from. The member must be killed next.
    pub(crate) fn retain_state(&self) -> RetainedState {
        let ledger = replace(&mut *self.ledger.write(), Ledger::new(&self.sim.genesis));
        let trees = replace(&mut self.sealer.lock().trees, StateTree::new());
        let state = load::RetainedState { ledger, trees, tip: self.tip() };
        RetainedState { state, store: self.store.clone() }
    }

    /// Runs `work`, which may read the state store. If that has failed, the member ends for a
    /// restart, and this returns `None`.
    pub(crate) fn guard<T>(&self, work: impl FnOnce() -> T) -> Option<T> {
        if self.storage.failure().is_some() {
            return None;
        }
        let failed_reads = self.store.failed_reads();
        let result = self.storage.guard(work);
        match &result {
            Ok(_) if self.store.failed_reads() == failed_reads => {}
            Ok(_) => self.sim.checker.report_violation_by(self, "ignores a failed read".to_owned()),
            Err(failure) => {
                self.sim.storage.lock().failed_reads += 1;
                self.roll_back(&failure.to_string(), None);
            }
        }
        result.ok()
    }
}

/// Finds damage that no look-up reads, until the member dies.
pub(super) async fn scrub(member: Arc<Member>) {
    while member.is_alive() {
        if member.store.is_damaged() {
            let failure = StoreError::damaged("found by the scrub");
            member.storage.record(&failure);
            return member.roll_back(&failure.to_string(), None);
        }
        sleep(SCRUB_INTERVAL).await;
    }
}

/// Writes flushes, each once the certificate of its height is on disk.
pub(super) async fn write_flushes(member: Arc<Member>, mut jobs: UnboundedReceiver<FlushJob>) {
    while let Some(job) = jobs.recv().await.filter(|_| member.is_alive()) {
        let mut flush = job.into_flush(&member.storage);
        let height = flush.mark().map_or(0, |mark| mark.height);
        while member.is_alive()
            && member.persisted_to.load(Ordering::Acquire) <= height
            && !has_bug(&member, InjectedBug::FlushEarly)
        {
            sleep(ms(10)).await;
        }
        // Begin the write, so that backpressure applies for as long as the disk takes.
        drop(member.store.while_busy(|| flush.write()));
        member.await_disk(Writer::State).await;
        while member.is_alive() && member.storage.failure().is_none() {
            match flush.write() {
                Ok(()) => {
                    member.log(format!("flushed {height}"));
                    member.sim.storage.lock().flushes += 1;
                    break;
                }
                Err(error) => member.log(format!("cannot flush {height}: {error}")),
            }
            sleep(FLUSH_RETRY).await;
        }
    }
}
