//! Runs openraft's storage conformance suite against this log, both simulated and with a writer
//! thread.
//!
//! The cases for purging and snapshots are omitted, because only the node may start either:
//! `purge_*`, `append_to_log`, `try_get_log_entry`, `snapshot_meta`, `transfer_snapshot`, and those
//! that purge during setup or put the state machine ahead of the log. The suite starts its logs at
//! arbitrary indexes, so the log is recreated at the first append.

use super::*;
use crate::entry::Content;
use crate::state_machine::StateMachine;
use crate::traits::{CommittedEntry, ProposalRequest, ProposalSignerError, Sink};
use crate::types::{StoredVoters, entry_id};
use futures_util::{FutureExt, StreamExt};
use kanjo_store::faults::FaultyDisk;
use kanjo_store::log::LogOptions;
use kanjo_transport::bus::BoxFuture;
use openraft::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::entry::RaftEntry;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt;
use openraft::{EntryPayload, StorageError};
use openraft_rt_sim::SimRuntime;
use openraft_rt_tokio::TokioRuntime;
use std::future::Future;
use std::path::Path;

struct StubSigner;

impl ProposalSigner for StubSigner {
    fn sign(
        &self,
        requests: Vec<ProposalRequest>,
    ) -> BoxFuture<'static, Result<Vec<[u8; 64]>, ProposalSignerError>> {
        Box::pin(async move { Ok(requests.iter().map(|_| [1; 64]).collect()) })
    }
}

struct NullSink;

impl Sink for NullSink {
    fn committed(&self, _entry: CommittedEntry) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }
}

fn parts(disk: &FaultyDisk, first_height: u64) -> LogParts {
    let disk = Arc::new(disk.clone());
    let dir = Path::new("/node");
    let options = LogOptions { segment_bytes: 1 << 20, first_height };
    let (log, _) = BlockLog::open(disk.clone(), &dir.join("log"), [7; 32], options).unwrap();
    LogParts { log, dir: dir.to_owned(), disk }
}

fn open<R: AsyncRuntime>(disk: &FaultyDisk, first: u64, writing: WriteMode) -> Log<R> {
    Log::open(0, parts(disk, first), None, Arc::new(StubSigner), writing).unwrap().0
}

/// A log that starts at the index of the suite's first append.
struct AnyStartLog<R: AsyncRuntime> {
    disk: FaultyDisk,
    writing: WriteMode,
    log: Option<Log<R>>,
    /// A reader that follows the log when it is recreated.
    reader: SwappableReader,
}

#[derive(Clone, Default)]
struct SwappableReader(Arc<Mutex<Option<LogReader>>>);

impl<R: AsyncRuntime> AnyStartLog<R> {
    fn new(writing: WriteMode) -> Self {
        let disk = FaultyDisk::new(1);
        let log = open::<R>(&disk, 0, writing);
        let reader = SwappableReader(Arc::new(Mutex::new(Some(log.reader()))));
        Self { disk, writing, log: Some(log), reader }
    }

    fn log(&mut self) -> &mut Log<R> {
        self.log.as_mut().unwrap()
    }

    /// Recreates the log with `first` as its first index, if it is still empty.
    fn begin_at(&mut self, first: u64) {
        if first == 0 || self.reader().next_index() != 0 {
            return;
        }
        let old = self.log.take().unwrap();
        let vote = old.reader.shared.state.lock().vote;
        self.disk = FaultyDisk::new(1);
        let log = open::<R>(&self.disk, first, self.writing);
        log.reader.shared.state.lock().vote = vote;
        *self.reader.0.lock() = Some(log.reader());
        self.log = Some(log);
    }

    fn reader(&self) -> LogReader {
        self.reader.0.lock().clone().unwrap()
    }
}

impl<R: AsyncRuntime> RaftLogReader<Types<R>> for SwappableReader {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let mut reader = self.0.lock().clone().unwrap();
        RaftLogReader::<Types<R>>::try_get_log_entries(&mut reader, range).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let mut reader = self.0.lock().clone().unwrap();
        RaftLogReader::<Types<R>>::limited_get_log_entries(&mut reader, start, end).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<LeaderVote>> {
        let mut reader = self.0.lock().clone().unwrap();
        RaftLogReader::<Types<R>>::read_vote(&mut reader).await
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let mut reader = self.0.lock().clone().unwrap();
        let entries = RaftLogReader::<Types<R>>::entries_stream(&mut reader, range).await;
        stream::iter(entries.collect::<Vec<_>>().await)
    }
}

impl<R: AsyncRuntime> RaftLogStorage<Types<R>> for AnyStartLog<R> {
    type LogReader = SwappableReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types<R>>> {
        self.log().get_log_state().await
    }

    async fn get_log_reader(&mut self) -> SwappableReader {
        self.reader.clone()
    }

    async fn save_vote(&mut self, vote: &LeaderVote) -> io::Result<()> {
        self.log().save_vote(vote).await
    }

    async fn save_committed(&mut self, committed: Option<EntryId>) -> io::Result<()> {
        self.log().save_committed(committed).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<EntryId>> {
        self.log().read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types<R>>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        entries.first().inspect(|first| self.begin_at(first.index()));
        self.log().append(entries, callback).await
    }

    async fn truncate_after(&mut self, last: Option<EntryId>) -> io::Result<()> {
        self.log().truncate_after(last).await
    }

    async fn purge(&mut self, id: EntryId) -> io::Result<()> {
        self.log().purge(id).await
    }
}

/// A state machine wrapper that signs the entries the suite applies, as the log would have.
struct SigningMachine<R>(StateMachine<R>);

impl<R: AsyncRuntime> RaftStateMachine<Types<R>> for SigningMachine<R> {
    type SnapshotData = ();
    type SnapshotBuilder = <StateMachine<R> as RaftStateMachine<Types<R>>>::SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<EntryId>, StoredVoters)> {
        self.0.applied_state().await
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types<R>>>> + Unpin + OptionalSend,
    {
        let sign = |item: io::Result<EntryResponder<Types<R>>>| {
            item.map(|(mut entry, responder)| {
                entry.sign(0, [1; 64]);
                (entry, responder)
            })
        };
        self.0.apply(entries.map(sign)).await
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        self.0.get_snapshot_builder().await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<Types<R>>,
        snapshot: (),
    ) -> io::Result<()> {
        self.0.install_snapshot(meta, snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types<R>, ()>>> {
        self.0.get_current_snapshot().await
    }
}

struct Builder(WriteMode);

impl<R: AsyncRuntime> StoreBuilder<Types<R>, AnyStartLog<R>, SigningMachine<R>> for Builder {
    async fn build(
        &self,
    ) -> Result<((), AnyStartLog<R>, SigningMachine<R>), StorageError<Types<R>>> {
        let store = AnyStartLog::<R>::new(self.0);
        let disk = FaultyDisk::new(2);
        let (slot, stored) =
            SlotFile::open(Arc::new(disk), Path::new("/node/voters.slot")).unwrap();
        let history = VoterHistory::open(slot, stored).unwrap();
        let (machine, _) =
            StateMachine::new(&store.reader(), history, None, Arc::new(NullSink)).unwrap();
        Ok(((), store, SigningMachine(machine)))
    }
}

async fn run_case<R, F, T>(writing: WriteMode, test: F)
where
    R: AsyncRuntime,
    F: Fn(AnyStartLog<R>, SigningMachine<R>) -> T,
    T: Future<Output = io::Result<()>>,
{
    let ((), store, machine) = Builder(writing).build().await.unwrap();
    test(store, machine).await.unwrap();
}

async fn suite<R: AsyncRuntime>(writing: WriteMode) {
    type All<R> = Suite<Types<R>, AnyStartLog<R>, SigningMachine<R>, Builder, ()>;
    macro_rules! each {
        ($($test:ident)*) => { $( run_case::<R, _, _>(writing, All::<R>::$test).await; )* };
    }
    each!(
        last_membership_in_log_initial last_membership_in_log last_membership_in_log_multi_step
        get_membership_initial get_membership_from_log_and_empty_sm
        get_membership_from_empty_log_and_sm get_membership_from_log_le_sm_last_applied
        get_membership_from_log_gt_sm_last_applied_1 get_membership_from_log_gt_sm_last_applied_2
        get_initial_state_without_init get_initial_state_with_state
        get_initial_state_last_log_gt_sm get_initial_state_inverted_log_order
        get_initial_state_conflict_at_same_index
        save_vote get_log_entries limited_get_log_entries leader_bounded_stream entries_stream
        log_reader_reads_new_entries initial_logs last_applied_state
        delete_logs_after_11 delete_logs_after_5 delete_logs_after_0 delete_logs_after_none
        snapshot_meta_optional apply_single apply_multiple
    );
}

#[test]
fn openraft_suite_passes_in_simulation() {
    SimRuntime::with_seed(1).block_on(suite::<SimRuntime>(WriteMode::Task));
}

#[test]
fn openraft_suite_passes_with_a_writer_thread() {
    TokioRuntime::new(1).block_on(suite::<TokioRuntime>(WriteMode::Thread));
}

fn blank(term: u64, index: u64) -> Entry {
    Entry::new(entry_id(term, index), EntryPayload::Blank)
}

async fn append(log: &mut Log<TokioRuntime>, entries: Vec<Entry>) {
    let (done, result) = Types::<TokioRuntime>::oneshot();
    log.append(entries, IOFlushed::signal(done)).await.unwrap();
    result.await.unwrap().unwrap();
}

#[test]
fn acknowledged_writes_survive_a_crash() {
    TokioRuntime::new(1).block_on(async {
        let disk = FaultyDisk::new(3);
        let genesis = Entry::genesis(3);
        let open = |disk: &FaultyDisk| {
            let parts = parts(disk, 0);
            Log::<TokioRuntime>::open(
                0,
                parts,
                Some(&genesis),
                Arc::new(StubSigner),
                WriteMode::Thread,
            )
            .unwrap()
            .0
        };
        let mut log = open(&disk);
        append(&mut log, (1..9).map(|index| blank(1, index)).collect()).await;
        log.truncate_after(Some(entry_id(1, 5))).await.unwrap();
        append(&mut log, vec![blank(2, 6)]).await;
        let vote = LeaderVote::new_committed(2, 1);
        log.save_vote(&vote).await.unwrap();
        let after = disk.crash(5);
        drop(log);
        let mut log = open(&after);
        assert_eq!(log.get_log_reader().await.shared.state.lock().vote, Some(vote));
        let state = log.get_log_state().await.unwrap();
        assert_eq!(state.last_log_id, Some(entry_id(2, 6)));
        let terms: Vec<u64> =
            (0..7).map(|index| log.reader().entry(index).unwrap().unwrap().term()).collect();
        assert_eq!(terms, [0, 1, 1, 1, 1, 1, 2]);
        let entry = log.reader().entry(6).unwrap().unwrap();
        assert_eq!((entry.signature(), entry.content()), (Some(&[1; 64]), &Content::Blank));
    });
}

#[test]
fn a_log_of_another_genesis_is_refused() {
    let disk = FaultyDisk::new(4);
    let open = |voters| {
        let genesis = Entry::genesis(voters);
        let parts = parts(&disk, 0);
        let signer = Arc::new(StubSigner);
        SimRuntime::with_seed(1).block_on(async {
            let (mut log, _) =
                Log::<SimRuntime>::open(0, parts, Some(&genesis), signer, WriteMode::Task)?;
            let writer = log.take_tasks().unwrap();
            drop(log);
            writer.join().await;
            io::Result::Ok(())
        })
    };
    open(3).unwrap();
    open(3).unwrap();
    assert!(open(4).unwrap_err().to_string().contains("this genesis"));
}

#[test]
fn uncached_committed_entries_are_read_off_the_raft_thread() {
    let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build();
    runtime.unwrap().block_on(async {
        let disk = FaultyDisk::new(5);
        let mut log = open(&disk, 0, WriteMode::Thread);
        append(&mut log, (0..9).map(|index| blank(1, index)).collect()).await;
        // The cache is empty after a restart.
        let mut log = open::<TokioRuntime>(&disk.crash(1), 0, WriteMode::Thread);
        log.save_committed(Some(entry_id(1, 5))).await.unwrap();
        let read = async |start| {
            let reader = &mut log.reader();
            let read = RaftLogReader::<Types<TokioRuntime>>::limited_get_log_entries;
            read(reader, start, 9).await.unwrap().iter().map(Entry::index).collect::<Vec<_>>()
        };
        // Occupy the only blocking thread, as a slow disk would.
        let (free, taken) = std::sync::mpsc::channel::<()>();
        spawn_blocking(move || taken.recv());
        let mut old = std::pin::pin!(read(2));
        assert_eq!(old.as_mut().now_or_never(), None, "the read does not block Raft");
        assert_eq!(read(6).now_or_never(), Some(vec![6, 7, 8]), "uncommitted: read inline");
        drop(free);
        assert_eq!(old.await, [2, 3, 4, 5]);
    });
}
