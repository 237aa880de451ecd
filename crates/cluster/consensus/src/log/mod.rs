//! Raft log storage on top of the block log: the entry at index i is the block at height i.
//!
//! ```text
//!  append ─▶ sentinel signs (leader) ─▶ cache (readable at once) ─▶ writer ─▶ write + fsync
//!                                         │                                       │
//!  replication, apply ◀───────────────────┴── older entries come from disk        ▼
//!                                                                   flush callback to Raft
//! ```
//! # Invariants
//! - Writes, including election votes, are performed in submission order.
//! - An entry is evicted from the cache only after it is durable.
//! - An entry or vote is acknowledged to Raft only after fsync.
//! - An entry is signed before it becomes readable. Raft's readers wait for that.
//! - Entries queued for writing total at most [`UNFLUSHED_BYTES_MAX`]; beyond that, appends block.

mod cache;
mod purge;
mod signing;
#[cfg(test)]
mod tests;
mod voters;
mod writer;

pub(crate) use voters::VoterHistory;
pub use voters::reset_voters;
pub use writer::WriteMode;

use crate::entry::{ENTRY_BYTES_MAX, Entry};
use crate::participation::{HardState, LogPosition};
use crate::traits::ProposalSigner;
use crate::types::{EntryId, LeaderVote, Types};
use crate::wire::{append_vote, take_vote};
use cache::Cache;
use futures_util::{Stream, stream};
use kanjo_store::cursor::Cursor;
use kanjo_store::disk::Disk;
use kanjo_store::log::BlockLog;
use kanjo_store::slots::SlotFile;
use kanjo_transport::bus::BoxFuture;
use kanjo_types::invariant::narrow;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::vote::RaftLeaderId as _;
use openraft::{AsyncRuntime, OptionalSend};
use parking_lot::Mutex;
use signing::SigningStage;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::task::spawn_blocking;
use writer::{Backend, Group, Writer, WriterHandle};

/// Maximum total size of the entries queued for writing.
pub const UNFLUSHED_BYTES_MAX: usize = 64 << 20;
/// Maximum total size of the entries read for one replication request.
const READ_BYTES_MAX: usize = 4 << 20;
/// Delay before replication reads an archived or damaged entry again.
const READ_RETRY_DELAY: std::time::Duration = std::time::Duration::from_secs(1);

const _: () =
    assert!(ENTRY_BYTES_MAX <= UNFLUSHED_BYTES_MAX, "every entry must fit in the write queue");

/// Raft's persistent storage.
pub struct LogParts {
    /// The entries, from height 0 or from a snapshot's height. Its readers see all durable entries,
    /// committed or not.
    pub log: BlockLog,
    /// The directory of `leader.slot` (the election vote) and `voters.slot` (recent membership
    /// changes).
    pub dir: PathBuf,
    /// The disk that holds both the log and `dir`.
    pub disk: Arc<dyn Disk>,
}

/// State shared by the log and its readers.
struct Shared {
    disk: kanjo_store::log::LogReader,
    state: Mutex<State>,
    /// Notified when the last or the committed entry advances, or an append has been signed.
    advanced: Notify,
    /// Whether appends are blocked by a full disk.
    is_disk_full: AtomicBool,
    write_mode: WriteMode,
    append_observer: std::sync::OnceLock<AppendObserver>,
    write_delay: std::sync::OnceLock<WriteDelay>,
}

/// Receives the size in bytes and the duration of a group commit.
type AppendObserver = Box<dyn Fn(usize, std::time::Duration) + Send + Sync>;
/// Returns a future that completes when the next write may begin.
type WriteDelay = Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

struct State {
    cache: Cache,
    /// The index after the last entry, durable or not.
    next: u64,
    last: Option<EntryId>,
    /// The number of Raft's appends that wait for their signatures, and so follow `next`.
    appends_to_sign: usize,
    vote: Option<LeaderVote>,
    committed: Option<EntryId>,
    /// The index after the last entry that the node has applied.
    applied_to: u64,
    /// The entry up to which the node has asked to purge. A snapshot of the node covers it.
    purge_target: Option<EntryId>,
    /// The entry up to which Raft no longer reads the log.
    purged: Option<EntryId>,
    /// The damaged entry that the purge point was placed above.
    skipped: Option<u64>,
    /// The last entry that a read found damaged. openraft reports only the text of an error.
    damaged: Option<u64>,
    /// The number of reads for followers that have failed since the last skip.
    failed_reads: u64,
}

/// A cheaply cloneable reader of the log, including entries that are not yet durable.
#[derive(Clone)]
pub struct LogReader {
    shared: Arc<Shared>,
}

impl LogReader {
    /// Returns the entry at `index`, or `None` beyond the end of the log.
    ///
    /// # Errors
    /// Fails on an I/O error or if the stored entry is malformed.
    pub fn entry(&self, index: u64) -> io::Result<Option<Entry>> {
        {
            let state = self.shared.state.lock();
            if index >= state.next {
                return Ok(None);
            }
            if let Some(entry) = state.cache.get(index) {
                return Ok(Some(entry.clone()));
            }
        }
        let read = self.shared.disk.read(index).inspect_err(|error| {
            self.shared.state.lock().damaged = error.damaged_height().map(|_| index);
        });
        let Some(bytes) = read.map_err(io::Error::other)? else {
            return Ok(None);
        };
        Entry::decode(index, bytes.into()).map(Some).map_err(io::Error::other)
    }

    /// Returns whether appends are blocked by a full disk.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        self.shared.is_disk_full.load(Ordering::Acquire)
    }

    /// Has the writer thread call `observer` with the size in bytes and the duration of each group
    /// commit, including its fsync. Only the first observer is kept.
    pub fn observe_appends(
        &self,
        observer: impl Fn(usize, std::time::Duration) + Send + Sync + 'static,
    ) {
        let _ = self.shared.append_observer.set(Box::new(observer));
    }

    /// Has the writer await `delay` before each write, to simulate a slow or hung disk. Only the
    /// first one is kept.
    pub fn delay_writes(&self, delay: impl Fn() -> BoxFuture<'static, ()> + Send + Sync + 'static) {
        let _ = self.shared.write_delay.set(Box::new(delay));
    }

    /// Returns the index after the last entry, durable or not.
    #[must_use]
    pub fn next_index(&self) -> u64 {
        self.shared.state.lock().next
    }

    /// Returns the term and the ends of the log.
    ///
    /// # Errors
    /// See [`Self::entry`].
    pub fn hard_state(&self) -> io::Result<HardState> {
        let (term, _) = self.term_and_applied();
        let last = self.shared.state.lock().last;
        let on_disk = self.shared.disk.next_height();
        let durable = match on_disk.checked_sub(1) {
            Some(end) if last.is_some_and(|last| end < last.index) => self.id_at(end)?,
            Some(_) => last,
            None => None,
        };
        Ok(HardState { term, last: LogPosition::of(last), durable: LogPosition::of(durable) })
    }

    /// Returns the term of the durable vote, and the index after the last applied entry.
    pub(crate) fn term_and_applied(&self) -> (u64, u64) {
        let state = self.shared.state.lock();
        (state.vote.map_or(0, |vote| vote.leader_id().term()), state.applied_to)
    }

    /// Returns the id of the entry at `index`. The last one, which every heartbeat names, is never
    /// read from disk.
    pub(crate) fn id_at(&self, index: u64) -> io::Result<Option<EntryId>> {
        let last = self.shared.state.lock().last.filter(|last| last.index == index);
        if last.is_some() { Ok(last) } else { Ok(self.entry(index)?.map(|entry| entry.id())) }
    }

    /// Waits until the log, durable or not, is at least as up to date as one that ends with `id`.
    pub(crate) async fn reaches(&self, id: EntryId) {
        self.wait_for(|state| state.last.filter(|last| *last >= id)).await;
    }

    /// Waits until an entry after `id` is committed, and returns the last one.
    pub(crate) async fn committed_after(&self, id: Option<EntryId>) -> EntryId {
        self.wait_for(|state| state.committed.filter(|last| Some(*last) > id)).await
    }

    /// Waits until the entries below `end` that Raft has appended are signed, and so readable.
    async fn signed_to(&self, end: u64) {
        self.wait_for(|state| (state.next >= end || state.appends_to_sign == 0).then_some(())).await
    }

    async fn wait_for<T>(&self, find: impl Fn(&State) -> Option<T>) -> T {
        loop {
            let advanced = self.shared.advanced.notified();
            if let Some(found) = find(&self.shared.state.lock()) {
                return found;
            }
            advanced.await;
        }
    }

    /// Makes signed entries readable, and queues them for `writer`. Raft learns of a failure from
    /// the group's callback.
    async fn store<R: AsyncRuntime>(&self, group: Group<R>, writer: &Writer<R>) {
        match self.push(&group.entries) {
            Ok(()) => writer.append(group).await,
            Err(error) => group.fail(&error),
        }
    }

    fn push(&self, entries: &[Entry]) -> io::Result<()> {
        let mut state = self.shared.state.lock();
        for entry in entries {
            let (found, expected) = (entry.index(), state.next);
            if found != expected {
                return Err(io::Error::other(format!("entry {found} where {expected} comes next")));
            }
            state.cache.push(entry.clone());
            state.next = found.saturating_add(1);
            state.last = Some(entry.id());
        }
        drop(state);
        self.shared.advanced.notify_waiters();
        Ok(())
    }

    /// Records that the node has applied all entries up to and including `index`.
    pub(crate) fn mark_applied(&self, index: u64) {
        self.shared.state.lock().applied_to = index.saturating_add(1);
    }

    /// Returns whether so many committed entries are unapplied that further appends would evict
    /// them from the cache.
    pub(crate) fn has_apply_backlog(&self) -> bool {
        let state = self.shared.state.lock();
        let end = state.committed.map_or(0, |id| id.index.saturating_add(1));
        state.cache.is_large_backlog(state.applied_to..end)
    }

    /// Reads entries in `start..end` totalling at most `bytes_max`, but at least one if it exists.
    fn entries(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        let mut bytes = 0usize;
        for index in start.max(self.shared.disk.first_height())..end {
            let entry = match self.entry(index) {
                Ok(Some(entry)) => entry,
                // A limited read may be short. The next one then starts at the unreadable entry.
                Err(error) if entries.is_empty() || bytes_max == usize::MAX => return Err(error),
                Ok(None) | Err(_) => break,
            };
            let size = entry.stored().len();
            bytes = bytes.saturating_add(size);
            if bytes > bytes_max && !entries.is_empty() {
                break;
            }
            entries.push(entry);
            // Avoid reading another entry if one of the same size would not fit.
            if bytes.saturating_add(size) > bytes_max {
                break;
            }
        }
        Ok(entries)
    }

    /// Returns the index after the last committed entry, if the entry at `start` is committed and
    /// not cached. Raft never truncates below that index, so the range is safe to read
    /// concurrently.
    fn uncached_committed_end(&self, start: u64) -> Option<u64> {
        let state = self.shared.state.lock();
        let end = state.committed?.index.saturating_add(1);
        (start < end && state.cache.get(start).is_none()).then_some(end)
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

impl<R: AsyncRuntime> RaftLogReader<Types<R>> for LogReader {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        self.signed_to(end).await;
        self.entries(start, end, usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.signed_to(start.saturating_add(1).min(end)).await;
        let read = match (self.shared.write_mode, self.uncached_committed_end(start)) {
            // Catch-up read for a lagging replica. On the Raft thread, this disk I/O would delay
            // new blocks.
            (WriteMode::Thread, Some(old)) => {
                let reader = self.clone();
                spawn_blocking(move || reader.entries(start, end.min(old), READ_BYTES_MAX)).await?
            }
            _ => self.entries(start, end, READ_BYTES_MAX),
        };
        match read {
            // Returning the error would stop Raft on this leader, and on any later leader that
            // cannot read the entry. Return no entries instead: openraft then sends a heartbeat and
            // tries the read again.
            Err(error) if start < self.term_and_applied().1 => {
                tracing::warn!(%error, "a follower waits for an entry to be repaired or mounted");
                self.shared.state.lock().failed_reads += 1;
                R::sleep(READ_RETRY_DELAY).await;
                Ok(Vec::new())
            }
            read => read,
        }
    }

    // Streams entries one at a time, so that a long catch-up is never held in memory at once.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        self.signed_to(end).await;
        let reader = self.clone();
        stream::iter((start..end).map_while(move |index| reader.entry(index).transpose()))
    }

    async fn read_vote(&mut self) -> io::Result<Option<LeaderVote>> {
        Ok(self.shared.state.lock().vote)
    }
}

/// The Raft log store; see the [module](self).
pub(crate) struct Log<R: AsyncRuntime> {
    reader: LogReader,
    writer: Writer<R>,
    write_budget: Arc<Semaphore>,
    to_sign: mpsc::UnboundedSender<Group<R>>,
    tasks: Mutex<Option<LogTasks<R>>>,
}

/// The signing stage and the writer, which end once the log is dropped and their queues are empty.
pub(crate) struct LogTasks<R: AsyncRuntime> {
    signing: R::JoinHandle<()>,
    writer: WriterHandle<R>,
}

impl<R: AsyncRuntime> LogTasks<R> {
    /// Waits until the log's files are closed. A panic has been reported where it occurred.
    pub(crate) async fn join(self) {
        drop(self.signing.await);
        self.writer.join().await;
    }
}

impl<R: AsyncRuntime> Log<R> {
    /// Opens the log and writes the genesis entry if the log is empty.
    ///
    /// # Errors
    /// Fails on an I/O error or if the log starts with a different genesis entry.
    pub(crate) fn open(
        id: u16,
        parts: LogParts,
        genesis: Option<&Entry>,
        signer: Arc<dyn ProposalSigner>,
        write_mode: WriteMode,
    ) -> io::Result<(Self, VoterHistory)> {
        let LogParts { log, dir, disk: files } = parts;
        let disk = log.reader();
        let open = |name| SlotFile::open(files.clone(), &dir.join(name)).map_err(io::Error::other);
        let (vote, stored) = open("leader.slot")?;
        let stored = stored.map(|bytes| {
            let mut input = Cursor::new("election vote", &bytes);
            take_vote(&mut input).map_err(io::Error::other)
        });
        let state = State {
            cache: Cache::new(log.next_height()),
            next: log.next_height(),
            last: None,
            appends_to_sign: 0,
            vote: stored.transpose()?,
            committed: None,
            applied_to: 0,
            purge_target: None,
            purged: None,
            skipped: None,
            damaged: None,
            failed_reads: 0,
        };
        let is_disk_full = AtomicBool::new(false);
        let shared = Arc::new(Shared {
            disk,
            state: Mutex::new(state),
            advanced: Notify::new(),
            is_disk_full,
            write_mode,
            append_observer: std::sync::OnceLock::new(),
            write_delay: std::sync::OnceLock::new(),
        });
        let mut backend = Backend { log, vote, shared: shared.clone() };
        let reader = LogReader { shared };
        let is_purged = reader.find_purge_point::<R>()?;
        if let Some(genesis) = genesis.filter(|_| !is_purged) {
            ensure_genesis(&mut backend, &reader, genesis)?;
        }
        let end = reader.next_index();
        let last = end.checked_sub(1).map(|index| reader.entry(index)).transpose()?.flatten();
        reader.shared.state.lock().last = last.map(|entry| entry.id());
        let (slot, stored) = open("voters.slot")?;
        let history = VoterHistory::open(slot, stored)?;
        let (writer, handle) = Writer::start(backend, write_mode)?;
        let (to_sign, appends) = mpsc::unbounded_channel();
        let stage = SigningStage { id, reader: reader.clone(), writer: writer.clone(), signer };
        let tasks = LogTasks { signing: R::spawn(stage.run(appends)), writer: handle };
        let write_budget = Arc::new(Semaphore::new(UNFLUSHED_BYTES_MAX));
        Ok((
            Self { reader, writer, write_budget, to_sign, tasks: Mutex::new(Some(tasks)) },
            history,
        ))
    }

    /// Returns a reader for use on other threads.
    pub(crate) fn reader(&self) -> LogReader {
        self.reader.clone()
    }

    /// Takes the log's tasks. Join them before the log's directory is reopened.
    pub(crate) fn take_tasks(&mut self) -> Option<LogTasks<R>> {
        self.tasks.get_mut().take()
    }

    /// Waits until the writer has all earlier appends, so that the next write follows them.
    async fn finish_signing(&self) {
        self.reader.signed_to(u64::MAX).await;
    }
}

/// Makes member `id` vote for itself in a term above `after` and above its vote in Raft's directory
/// `dir`, and returns that term. Raft must be stopped.
///
/// # Errors
/// Fails on an I/O error.
pub fn begin_term(disk: Arc<dyn Disk>, dir: &Path, id: u16, after: u64) -> io::Result<u64> {
    let opened = SlotFile::open(disk, &dir.join("leader.slot"));
    let (mut slot, stored) = opened.map_err(io::Error::other)?;
    let stored = stored.map(|bytes| take_vote(&mut Cursor::new("election vote", &bytes)));
    let voted = stored.transpose().map_err(io::Error::other)?.map(|vote| vote.leader_id().term());
    let term = after.max(voted.unwrap_or(0)).saturating_add(1);
    let mut bytes = Vec::new();
    append_vote(&LeaderVote::new(term, u64::from(id)), &mut bytes);
    slot.write(&bytes).map_err(io::Error::other)?;
    Ok(term)
}

/// Writes the genesis entry to an empty log, or checks that the existing one matches.
fn ensure_genesis(backend: &mut Backend, reader: &LogReader, genesis: &Entry) -> io::Result<()> {
    if reader.next_index() == 0 {
        backend.append_genesis(genesis)?;
        reader.shared.state.lock().next = 1;
        return Ok(());
    }
    match reader.entry(0)? {
        Some(found) if found == *genesis => Ok(()),
        _ => Err(io::Error::other("the log does not begin with the entry of this genesis")),
    }
}

impl<R: AsyncRuntime> RaftLogStorage<Types<R>> for Log<R> {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types<R>>> {
        self.finish_signing().await;
        let state = self.reader.shared.state.lock();
        Ok(LogState { last_purged_log_id: state.purged, last_log_id: state.last })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        self.reader.clone()
    }

    async fn save_vote(&mut self, vote: &LeaderVote) -> io::Result<()> {
        let mut bytes = Vec::new();
        append_vote(vote, &mut bytes);
        self.finish_signing().await;
        self.writer.vote(bytes).await?;
        self.reader.shared.state.lock().vote = Some(*vote);
        Ok(())
    }

    // In memory only: what is committed is learnt again after a restart.
    async fn save_committed(&mut self, committed: Option<EntryId>) -> io::Result<()> {
        self.reader.shared.state.lock().committed = committed;
        self.reader.shared.advanced.notify_waiters();
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<EntryId>> {
        Ok(self.reader.shared.state.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types<R>>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let bytes: usize = entries.iter().map(Entry::size).sum();
        let permits: u32 =
            narrow(bytes.min(UNFLUSHED_BYTES_MAX), "the write budget is below 4 GiB");
        let permit = self.write_budget.clone().acquire_many_owned(permits).await;
        let group = Group { entries, callback, permit: permit.map_err(io::Error::other)? };
        if group.entries.iter().all(|entry| entry.signature().is_some()) {
            self.finish_signing().await;
            self.reader.store(group, &self.writer).await;
            return Ok(());
        }
        self.reader.shared.state.lock().appends_to_sign += 1;
        self.to_sign.send(group).map_err(|_| io::Error::other("the signing stage has stopped"))
    }

    async fn truncate_after(&mut self, last: Option<EntryId>) -> io::Result<()> {
        self.finish_signing().await;
        let next = last.map_or(0, |id| id.index.saturating_add(1));
        let before = match last {
            Some(id) => self.reader.entry(id.index)?.map(|entry| entry.id()),
            None => None,
        };
        {
            let mut state = self.reader.shared.state.lock();
            if next >= state.next {
                return Ok(());
            }
            state.cache.truncate(next);
            (state.next, state.last) = (next, before);
        }
        self.writer.truncate(last.map(|id| id.index)).await
    }

    // The node deletes the segments, once it sees that Raft has let go of them.
    async fn purge(&mut self, id: EntryId) -> io::Result<()> {
        let mut state = self.reader.shared.state.lock();
        if Some(id) > state.purge_target {
            return Err(io::Error::other(format!("no snapshot covers the entries up to {id}")));
        }
        state.purged = Some(id);
        Ok(())
    }
}
