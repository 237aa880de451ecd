//! The Raft log's single writer, with group commit: a thread in production, a task in simulation.

use super::Shared;
use crate::entry::Entry;
use crate::types::Types;
use kanjo_store::BlockRef;
use kanjo_store::log::{AppendError, BlockLog};
use kanjo_store::slots::SlotFile;
use openraft::AsyncRuntime;
use openraft::storage::IOFlushed;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// Size at which a group commit stops collecting further appends.
const WRITE_BYTES_MAX: usize = 16 << 20;
/// Capacity of the command queue. The total size of queued entries is bounded separately.
const COMMANDS_MAX: usize = 1_024;
/// Delay before retrying a write on a full disk.
const DISK_FULL_WAIT: Duration = Duration::from_millis(100);

/// Where log writes are performed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteMode {
    /// On a dedicated thread. Catch-up reads also move to the blocking pool, which requires the
    /// Tokio runtime.
    Thread,
    /// On a task of Raft's runtime, which keeps simulations deterministic.
    Task,
}

/// Entries to append, with the callback to invoke once they are durable.
pub(super) struct Group<R: AsyncRuntime> {
    pub(super) entries: Vec<Entry>,
    pub(super) callback: IOFlushed<Types<R>>,
    /// The entries' share of the write queue's byte budget.
    pub(super) permit: OwnedSemaphorePermit,
}

impl<R: AsyncRuntime> Group<R> {
    /// Reports that the entries will not be written, which stops Raft.
    pub(super) fn fail(self, error: &io::Error) {
        self.callback.io_completed(Err(io::Error::other(error.to_string())));
    }
}

/// A request to the writer.
enum Command<R: AsyncRuntime> {
    Append(Group<R>),
    Truncate(Option<u64>, oneshot::Sender<io::Result<()>>),
    Vote(Vec<u8>, oneshot::Sender<io::Result<()>>),
}

/// The files that the writer owns.
pub(super) struct Backend {
    pub(super) log: BlockLog,
    pub(super) vote: SlotFile,
    pub(super) shared: Arc<Shared>,
}

impl Backend {
    pub(super) fn append_genesis(&mut self, genesis: &Entry) -> io::Result<()> {
        self.append(&[genesis]).map_err(io::Error::other)
    }

    fn append(&mut self, entries: &[&Entry]) -> Result<(), AppendError> {
        let mut blocks = Vec::with_capacity(entries.len());
        for entry in entries {
            let (height, header_hash) = (entry.index(), entry.digest().0);
            blocks.push(BlockRef { height, header_hash, bytes: entry.stored() });
        }
        let appended = self.log.append(&blocks);
        let is_disk_full = matches!(appended, Err(AppendError::DiskFull { .. }));
        self.shared.is_disk_full.store(is_disk_full, Ordering::Release);
        appended?;
        self.shared.state.lock().cache.synced(self.log.next_height());
        Ok(())
    }

    fn truncate(&mut self, after: Option<u64>) -> io::Result<()> {
        self.log.truncate_after(after).map_err(io::Error::other)
    }

    fn save_vote(&mut self, vote: &[u8]) -> io::Result<()> {
        self.vote.write(vote).map_err(io::Error::other)
    }
}

/// The writer's thread or task, which ends once the log is dropped and its queue is written.
pub(super) enum WriterHandle<R: AsyncRuntime> {
    Thread(std::thread::JoinHandle<()>),
    Task(R::JoinHandle<()>),
}

impl<R: AsyncRuntime> WriterHandle<R> {
    /// Waits until the writer has closed its files.
    pub(super) async fn join(self) {
        match self {
            Self::Thread(thread) => drop(thread.join()),
            Self::Task(task) => drop(task.await),
        }
    }
}

/// The sending end of the writer's queue.
pub(super) struct Writer<R: AsyncRuntime> {
    commands: Sender<Command<R>>,
}

impl<R: AsyncRuntime> Clone for Writer<R> {
    fn clone(&self) -> Self {
        Self { commands: self.commands.clone() }
    }
}

fn stopped() -> io::Error {
    io::Error::other("the log's writer has stopped")
}

impl<R: AsyncRuntime> Writer<R> {
    pub(super) fn start(
        backend: Backend,
        write_mode: WriteMode,
    ) -> io::Result<(Self, WriterHandle<R>)> {
        let (commands, received) = mpsc::channel(COMMANDS_MAX);
        let work = run(backend, received);
        let handle = match write_mode {
            WriteMode::Thread => {
                let runtime =
                    tokio::runtime::Builder::new_current_thread().enable_time().build()?;
                let thread = std::thread::Builder::new().name("kanjo-log".to_owned());
                WriterHandle::Thread(thread.spawn(move || runtime.block_on(work))?)
            }
            WriteMode::Task => WriterHandle::Task(R::spawn(work)),
        };
        Ok((Self { commands }, handle))
    }

    /// Submits an append. The group's callback fires once it is durable.
    pub(super) async fn append(&self, group: Group<R>) {
        match self.commands.reserve().await {
            Ok(slot) => slot.send(Command::Append(group)),
            Err(_) => group.fail(&stopped()),
        }
    }

    /// Removes all entries after the given index, or all entries if it is `None`.
    pub(super) async fn truncate(&mut self, after: Option<u64>) -> io::Result<()> {
        let (done, result) = oneshot::channel();
        self.commands.send(Command::Truncate(after, done)).await.map_err(|_| stopped())?;
        result.await.map_err(|_| stopped())?
    }

    /// Durably stores the election vote.
    pub(super) async fn vote(&mut self, vote: Vec<u8>) -> io::Result<()> {
        let (done, result) = oneshot::channel();
        self.commands.send(Command::Vote(vote, done)).await.map_err(|_| stopped())?;
        result.await.map_err(|_| stopped())?
    }
}

/// Runs the writer until the command channel closes.
async fn run<R: AsyncRuntime>(mut backend: Backend, mut commands: Receiver<Command<R>>) {
    let mut next = None;
    loop {
        if next.is_none() {
            next = commands.recv().await;
        }
        let Some(command) = next.take() else { return };
        if let Some(delay) = backend.shared.write_delay.get() {
            delay().await;
        }
        match command {
            Command::Append(group) => {
                next = append_groups(&mut backend, group, &mut commands).await
            }
            // The receiver is gone if Raft has stopped in the meantime.
            Command::Truncate(after, done) => drop(done.send(backend.truncate(after))),
            Command::Vote(vote, done) => drop(done.send(backend.save_vote(&vote))),
        }
    }
}

/// Group commit: writes `first` and the appends queued behind it with one write and one fsync.
/// Returns the non-append command that ended the batch, if any.
async fn append_groups<R: AsyncRuntime>(
    backend: &mut Backend,
    first: Group<R>,
    commands: &mut Receiver<Command<R>>,
) -> Option<Command<R>> {
    let size = |group: &Group<R>| group.entries.iter().map(|e| e.stored().len()).sum::<usize>();
    let mut bytes = size(&first);
    let (mut groups, mut after) = (vec![first], None);
    while bytes < WRITE_BYTES_MAX {
        match commands.try_recv() {
            Ok(Command::Append(group)) => {
                bytes = bytes.saturating_add(size(&group));
                groups.push(group);
            }
            Ok(other) => {
                after = Some(other);
                break;
            }
            Err(_) => break,
        }
    }
    let entries: Vec<&Entry> = groups.iter().flat_map(|group| &group.entries).collect();
    let started_at = Instant::now();
    let result = loop {
        match backend.append(&entries) {
            // Nothing was written. Payments stall until disk space is available.
            Err(AppendError::DiskFull { .. }) => R::sleep(DISK_FULL_WAIT).await,
            other => break other.map_err(|error| error.to_string()),
        }
    };
    if let Some(observer) = backend.shared.append_observer.get().filter(|_| result.is_ok()) {
        observer(bytes, started_at.elapsed());
    }
    for group in groups {
        drop(group.permit);
        group.callback.io_completed(result.clone().map_err(io::Error::other));
    }
    after
}
