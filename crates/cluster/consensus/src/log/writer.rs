//! The Raft log's single writer: a dedicated thread with group commit in production, inline in
//! simulation.

use super::Shared;
use crate::entry::Entry;
use crate::types::Types;
use crossbeam_channel::{Receiver, Sender};
use kanjo_store::BlockRef;
use kanjo_store::log::{AppendError, BlockLog};
use kanjo_store::slots::SlotFile;
use openraft::AsyncRuntime;
use openraft::storage::IOFlushed;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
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
    /// On a dedicated thread, so that Raft keeps running and queued entries share one write.
    /// Catch-up reads also move to the blocking pool, which requires the Tokio runtime.
    Thread,
    /// On the calling task, which keeps simulations deterministic.
    Inline,
}

/// Entries to append, with the callback to invoke once they are durable.
pub(super) struct Group<R: AsyncRuntime> {
    pub(super) entries: Vec<Entry>,
    pub(super) callback: IOFlushed<Types<R>>,
    /// The entries' share of the write queue's byte budget.
    pub(super) permit: OwnedSemaphorePermit,
}

/// A request to the writer thread.
pub(super) enum Command<R: AsyncRuntime> {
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

/// Dispatches writes to the writer thread, or performs them inline.
pub(super) enum Writer<R: AsyncRuntime> {
    Thread { commands: Sender<Command<R>>, thread: Option<JoinHandle<()>> },
    Inline(Box<Backend>),
}

fn stopped() -> io::Error {
    io::Error::other("the log's writer has stopped")
}

impl<R: AsyncRuntime> Writer<R> {
    pub(super) fn start(backend: Backend, write_mode: WriteMode) -> io::Result<Self> {
        if write_mode == WriteMode::Inline {
            return Ok(Self::Inline(Box::new(backend)));
        }
        let (commands, received) = crossbeam_channel::bounded(COMMANDS_MAX);
        let thread = std::thread::Builder::new()
            .name("kanjo-log".to_owned())
            .spawn(move || run(backend, &received))?;
        Ok(Self::Thread { commands, thread: Some(thread) })
    }

    /// Takes the handle of the thread, which exits when the log is dropped.
    pub(super) fn thread(&mut self) -> Option<JoinHandle<()>> {
        match self {
            Self::Thread { thread, .. } => thread.take(),
            Self::Inline(_) => None,
        }
    }

    /// Submits an append. The group's callback fires once it is durable.
    pub(super) async fn append(&mut self, group: Group<R>) -> io::Result<()> {
        let backend = match self {
            Self::Thread { commands, .. } => {
                return commands.send(Command::Append(group)).map_err(|_| stopped());
            }
            Self::Inline(backend) => backend,
        };
        let entries: Vec<&Entry> = group.entries.iter().collect();
        let result = loop {
            match backend.append(&entries) {
                Err(AppendError::DiskFull { .. }) => R::sleep(DISK_FULL_WAIT).await,
                other => break other.map_err(io::Error::other),
            }
        };
        group.callback.io_completed(result);
        Ok(())
    }

    /// Removes all entries after the given index, or all entries if it is `None`.
    pub(super) async fn truncate(&mut self, after: Option<u64>) -> io::Result<()> {
        match self {
            Self::Thread { commands, .. } => {
                let (done, result) = oneshot::channel();
                commands.send(Command::Truncate(after, done)).map_err(|_| stopped())?;
                result.await.map_err(|_| stopped())?
            }
            Self::Inline(backend) => backend.truncate(after),
        }
    }

    /// Durably stores the election vote.
    pub(super) async fn vote(&mut self, vote: Vec<u8>) -> io::Result<()> {
        match self {
            Self::Thread { commands, .. } => {
                let (done, result) = oneshot::channel();
                commands.send(Command::Vote(vote, done)).map_err(|_| stopped())?;
                result.await.map_err(|_| stopped())?
            }
            Self::Inline(backend) => backend.save_vote(&vote),
        }
    }
}

/// Runs the writer thread until the command channel closes.
fn run<R: AsyncRuntime>(mut backend: Backend, commands: &Receiver<Command<R>>) {
    let mut next = None;
    while let Some(command) = next.take().or_else(|| commands.recv().ok()) {
        match command {
            Command::Append(group) => next = append_groups(&mut backend, group, commands),
            // The receiver is gone if Raft has stopped in the meantime.
            Command::Truncate(after, done) => drop(done.send(backend.truncate(after))),
            Command::Vote(vote, done) => drop(done.send(backend.save_vote(&vote))),
        }
    }
}

/// Group commit: writes `first` and the appends queued behind it with one write and one fsync.
/// Returns the non-append command that ended the batch, if any.
fn append_groups<R: AsyncRuntime>(
    backend: &mut Backend,
    first: Group<R>,
    commands: &Receiver<Command<R>>,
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
            Err(AppendError::DiskFull { .. }) => std::thread::sleep(DISK_FULL_WAIT),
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
