//! A member's data directory: runs the node's [rollback, recovery and
//! checkpoints](kanjo_replica::storage) on the faulty disk.

use super::start::has_bug;
use super::{Member, SequencerMessage};
use crate::context::{InjectedBug, SimContext, Writer};
use crate::error::StartError;
use crate::time::{monotonic, ms, sleep};
use kanjo_consensus::entry::Entry;
use kanjo_ledger::Ledger;
use kanjo_ledger::block::genesis_block;
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::merkle::{AppendTree, Frontier};
use kanjo_proof::state::StateTree;
use kanjo_replica::history::CertifiedEntry;
use kanjo_replica::storage::blocks::{FinalBlocks, certified_block};
use kanjo_replica::storage::checkpoint::{
    CheckpointBases, InFlightToken, Load, PartitionCheckpoint, Scheduler,
};
use kanjo_replica::storage::restore::{self, RecoveredState, RetainedState, Source, Workers};
use kanjo_replica::storage::{Tip, layout};
use kanjo_store::HeaderHash;
use kanjo_store::checkpoint::CheckpointStore;
use kanjo_store::disk::Disk;
use kanjo_store::faults::FaultyDisk;
use kanjo_store::log::{BlockLog, LogOptions, LogReader};
use kanjo_types::stored::Block;
use kanjo_types::{Genesis, Hash, codec};
use std::mem::replace;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::mpsc::UnboundedReceiver;

const SEGMENT_BYTES: u64 = 1 << 18;
/// The checkpoint intervals that a starting member picks from, in milliseconds. Within a run they
/// cover all partitions several times, once, or only a few of them.
const CHECKPOINT_INTERVALS_MS: [u64; 4] = [500, 2_000, 10_000, 30_000];

/// How often the members of a run used each way to keep and recover their state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StorageCounts {
    /// Checkpoints written.
    pub checkpoints: u64,
    /// Rollbacks in memory.
    pub rollbacks: u64,
    /// Recoveries that skipped the start of the log, because every partition had a checkpoint.
    pub checkpoint_recoveries: u64,
}

/// An opened data directory, and the state at its last certificate.
pub(super) struct Storage {
    pub log: BlockLog,
    pub certificates: BlockLog,
    pub checkpoints: CheckpointStore,
    pub state: RecoveredState,
    /// The hashes of all headers, as the sealer and the finality state machine need them.
    pub history: (AppendTree, Frontier),
}

/// Recovery on the simulation's only thread.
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

/// Opens member `me`'s data directory, and rolls back `retained` or recovers from the disk.
pub(super) fn open(
    sim: &SimContext,
    me: u16,
    disk: &FaultyDisk,
    is_witness: bool,
    mut retained: Option<RetainedState>,
) -> Result<Storage, StartError> {
    let (dir, chain) = (Path::new("/node"), sim.chain.0.0);
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let open_log = |path: PathBuf| {
        let options = LogOptions { segment_bytes: SEGMENT_BYTES, first_height: 0 };
        BlockLog::open(disk.clone(), &path, chain, options).map(|(log, _)| log).map_err(unreadable)
    };
    let log = open_log(layout::log_path(dir))?;
    let certificates = open_log(layout::certificates_path(dir))?;
    let checkpoints = CheckpointStore::open(disk.clone(), &layout::checkpoints_path(dir), chain);
    let checkpoints = checkpoints.map_err(unreadable)?;
    let (entries, end) = (log.next_height(), certificates.next_height());
    if entries < end {
        return Err(StartError::LogTooShort { entries, certificates: end });
    }
    if let Some((evidence, height)) = restore::evidence_of_lost_blocks(end, &checkpoints, None) {
        return Err(StartError::AheadOfCertificates { evidence, height });
    }
    let blocks =
        Logs { genesis: &sim.genesis, log: log.reader(), certificates: certificates.reader() };
    let stale = retained.take_if(|_| sim.injected_bug == Some(InjectedBug::NoRollback));
    let mut state = if is_witness {
        restore::restore_witness(&sim.genesis, &blocks, &checkpoints)
    } else {
        restore::restore_executor(&sim.genesis, &blocks, &checkpoints, retained, &OneThread)
    }
    .map_err(unreadable)?;
    if let Some(stale) = stale {
        (state.ledger, state.trees) = (stale.ledger, stale.trees);
    }
    let height = state.last.header.height;
    sim.trace.record(format!("n{me} recovers height {height}: {:?}", state.source));
    match state.source {
        Source::Memory => sim.storage.lock().rollbacks += 1,
        Source::Disk { redone_from: 0 } => {}
        Source::Disk { .. } => sim.storage.lock().checkpoint_recoveries += 1,
        // The node survives this, but no fault of the simulator excuses it.
        Source::Fallback(what) => {
            let text = format!("n{me}: {what} gave the wrong state root at height {height}");
            sim.checker.report_violation(text);
        }
    }
    if !is_witness {
        state.ledger.enable_undo(height);
    }
    let mut frontier = Frontier::default();
    let earlier = blocks.header_hashes(0..height)?.into_iter().map(Hash);
    earlier.chain([state.last.header.hash()]).for_each(|hash| frontier.push(hash));
    let history = (restore::restore_history(&blocks, &state.last).map_err(unreadable)?, frontier);
    Ok(Storage { log, certificates, checkpoints, state, history })
}

impl Member {
    /// Waits for as long as the next write of `writer` takes, or until the member dies.
    pub(super) async fn await_disk(&self, writer: Writer) {
        sleep(self.sim.disk_latency(self.me)).await;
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
        RetainedState { ledger, trees, tip: self.tip() }
    }
}

/// Requests checkpoints until the member dies.
pub(super) async fn schedule_checkpoints(member: Arc<Member>) {
    let interval_ms = member.rng.pick(&CHECKPOINT_INTERVALS_MS).unwrap_or(500);
    let mut scheduler = Scheduler::new(ms(interval_ms), monotonic());
    while member.is_alive() {
        let load = Load { final_height: member.tip().height, ..Load::default() };
        if let Some(partition) = scheduler.poll(monotonic(), load) {
            let request = SequencerMessage::Checkpoint(partition, InFlightToken::default());
            let _ = member.inboxes.sequencer.send(request);
        }
        sleep(scheduler.poll_interval()).await;
    }
}

/// Writes checkpoints, each once the certificate of its height is on disk.
pub(super) async fn write_checkpoints(
    member: Arc<Member>,
    store: CheckpointStore,
    bases: Arc<CheckpointBases>,
    mut checkpoints: UnboundedReceiver<PartitionCheckpoint>,
) {
    while let Some(checkpoint) = checkpoints.recv().await {
        sleep(member.sim.disk_latency(member.me)).await;
        while member.is_alive()
            && member.persisted_to.load(Ordering::Acquire) <= checkpoint.height
            && !has_bug(&member, InjectedBug::CheckpointEarly)
        {
            sleep(ms(10)).await;
        }
        if !member.is_alive() {
            return;
        }
        let is_written = checkpoint.write(&store, &bases);
        member.sim.storage.lock().checkpoints += u64::from(is_written);
    }
}
