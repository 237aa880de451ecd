//! Audit log writer: appends events to the hash chain, on a thread of its own.
//!
//! ```text
//!  DIR/000001.jsonl   {"number":0,"time_ms":…,"previous":"00…","event":"start", …}
//!                     {"number":1,"time_ms":…,"previous":"<SHA-256 of the line above>", …}
//!  DIR/000002.jsonl   continues the hash chain from the last line of the previous file
//! ```
//! # Invariants
//! - Files are append-only. Each line contains the hash of the previous line, so the reader detects
//!   a line that was removed or modified.
//! - [`AuditLog::append`] never blocks on the disk. Events that cannot be written are held in a
//!   bounded queue and retried. Meanwhile [`AuditLog::write_error`] reports the failure, and roles
//!   with a signing key cannot log in.
//! - An event confirmed by [`AuditLog::append_and_wait`] survives a crash of the process, and with
//!   [`Durability::Disk`] a power failure.

use crate::audit::reader::{self, AuditEntry, AuditError};
use crate::audit::refusals::RefusalWindow;
use crate::audit::signing::SignedEntry;
use crate::now_ms;
use crate::principal::PHONE_NAME;
use kanjo_limits::ClientId;
use kanjo_runtime::files::{Readers, create_dirs};
use kanjo_types::Hash;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::io::{self, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The size at which the log rotates to a new file.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// Maximum number of queued events.
const QUEUE_MAX: usize = 65_536;
/// Maximum number of lines per write.
const BATCH_MAX: usize = 1_024;
/// The interval between fsyncs while there are unsynced lines.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// How long [`AuditLog::append_and_wait`] waits for the write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);
/// The same with [`Durability::Disk`]: a busy disk can take seconds for one sync.
const SYNC_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum length of a role's name, and of a message that may quote one, in characters.
const ROLE_CHARS_MAX: usize = 64;
const MESSAGE_CHARS_MAX: usize = 200;

/// How far an event has got when [`AuditLog::append_and_wait`] returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// It is in the file. A power failure can lose the last second.
    File,
    /// The file has been synced. The events that wait together share one sync (group commit).
    Disk,
}

/// An event for the audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuditEvent {
    /// The server started.
    Start,
    /// A client logged in.
    Login {
        /// The role name.
        role: String,
        /// The client's address.
        from: String,
        /// Whether the login used a password, TLS, both or neither.
        how: String,
    },
    /// A login was refused.
    Refused {
        /// The role name.
        role: String,
        /// The client's address.
        from: String,
        /// The reason.
        why: String,
    },
    /// A custodial key signed a transaction.
    Signed(SignedEntry),
    /// A signed transaction had no effect.
    Undone(SignedEntry),
    /// An event at the HTTP API of a node or gateway.
    Api {
        /// `admin`, `admin_result` or `credentials`.
        event: &'static str,
        /// The name of the client's credential.
        name: Option<String>,
        /// The client's address.
        from: Option<String>,
        /// The request, or the change of credentials.
        detail: String,
    },
    /// The given number of events were dropped.
    Lost(u64),
    /// A request at an HTTP API was refused.
    Denied {
        /// The client.
        client: ClientId,
        /// The client's address.
        from: String,
        /// The request and the reason.
        detail: String,
    },
    /// Refusals were counted instead of written.
    Unwritten {
        /// Their client, or `None` for those of several.
        client: Option<ClientId>,
        /// Their number.
        count: u64,
    },
}

/// Truncates client-supplied text and replaces control characters, which could affect a terminal.
fn sanitize(text: &str, chars_max: usize) -> String {
    text.chars()
        .take(chars_max)
        .map(|letter| if letter.is_control() { '?' } else { letter })
        .collect()
}

fn signed_line(event: &str, entry: SignedEntry) -> AuditEntry {
    let SignedEntry { role, user, parties, transaction, idempotency_key, kinds, paid } = entry;
    let (role, user, transaction) = (Some(role), Some(user), Some(transaction));
    let line = AuditEntry::new(event);
    AuditEntry { role, user, parties, transaction, idempotency_key, kinds, paid, ..line }
}

/// Returns a refusal that names `client`.
fn refused_line(client: Option<ClientId>, detail: String) -> AuditEntry {
    let line = AuditEntry { detail: Some(detail), ..AuditEntry::new("refused") };
    match client {
        Some(ClientId::Named(name) | ClientId::Peer(name)) => {
            AuditEntry { role: Some(name.to_string()), ..line }
        }
        Some(ClientId::User(id)) => {
            AuditEntry { role: Some(format!("{PHONE_NAME}@{id}")), user: id.parse().ok(), ..line }
        }
        stranger => AuditEntry { address: stranger.map(|it| it.to_string()), ..line },
    }
}

impl AuditEvent {
    fn line(self) -> AuditEntry {
        match self {
            Self::Start => AuditEntry::new("start"),
            Self::Login { role, from, how } => AuditEntry {
                role: Some(sanitize(&role, ROLE_CHARS_MAX)),
                address: Some(from),
                detail: Some(how),
                ..AuditEntry::new("login")
            },
            Self::Refused { role, from, why } => AuditEntry {
                role: Some(sanitize(&role, ROLE_CHARS_MAX)),
                address: Some(from),
                detail: Some(sanitize(&why, MESSAGE_CHARS_MAX)),
                ..AuditEntry::new("refused")
            },
            Self::Signed(entry) => signed_line("signed", entry),
            Self::Undone(entry) => {
                signed_line("undone", SignedEntry { kinds: BTreeSet::new(), ..entry })
            }
            Self::Api { event, name, from, detail } => AuditEntry {
                role: name,
                address: from,
                detail: Some(detail),
                ..AuditEntry::new(event)
            },
            Self::Lost(count) => AuditEntry {
                detail: Some(format!("{count} events could not be written")),
                ..AuditEntry::new("lost")
            },
            Self::Denied { client, from, detail } => {
                AuditEntry { address: Some(from), ..refused_line(Some(client), detail) }
            }
            Self::Unwritten { client, count } => {
                refused_line(client, format!("{count} more requests within a minute"))
            }
        }
    }
}

/// An event was not written in time. It may still be written later.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the audit log cannot be written")]
pub struct WriteTimeout;

/// An event on its way to the writer thread.
#[derive(Debug)]
struct QueuedEvent {
    time_ms: u64,
    event: AuditEvent,
    /// Notified once the event is in the file.
    written: Option<SyncSender<()>>,
}

#[derive(Debug, Default)]
struct State {
    lost: AtomicU64,
    write_error: Mutex<Option<String>>,
    refusals: parking_lot::Mutex<RefusalWindow>,
}

impl State {
    fn set(&self, write_error: Option<String>) {
        *self.write_error.lock().unwrap_or_else(PoisonError::into_inner) = write_error;
    }
}

/// A handle to the audit log's writer thread. Dropping it blocks until the thread has written what
/// it can.
#[derive(Debug)]
pub struct AuditLog {
    queue: Option<SyncSender<QueuedEvent>>,
    state: Arc<State>,
    directory: PathBuf,
    timeout: Duration,
    thread: Option<JoinHandle<()>>,
}

impl AuditLog {
    /// Opens or creates the audit log in a directory. An incomplete last line is truncated; it was
    /// never acknowledged.
    ///
    /// # Errors
    /// Returns [`AuditError`] if the log cannot be opened or its last line is invalid.
    pub fn open(directory: &Path, durability: Durability) -> Result<Self, AuditError> {
        Self::start(Writer { durability, ..Writer::open(directory, FILE_BYTES_MAX)? }, QUEUE_MAX)
    }

    /// Opens the log like [`AuditLog::open`], with room for `queue_max` waiting events.
    pub(crate) fn with_queue(directory: &Path, queue_max: usize) -> Result<Self, AuditError> {
        Self::open_with(directory, FILE_BYTES_MAX, queue_max)
    }

    fn open_with(
        directory: &Path,
        file_bytes_max: u64,
        queue_max: usize,
    ) -> Result<Self, AuditError> {
        Self::start(Writer::open(directory, file_bytes_max)?, queue_max)
    }

    fn start(writer: Writer, queue_max: usize) -> Result<Self, AuditError> {
        let directory = writer.directory.clone();
        let timeout =
            if writer.durability == Durability::Disk { SYNC_TIMEOUT } else { WRITE_TIMEOUT };
        let (queue, events) = sync_channel(queue_max);
        let state = Arc::<State>::default();
        let work = {
            let state = Arc::clone(&state);
            move || writer.run(&events, &state)
        };
        let thread = std::thread::Builder::new().name("kanjo-access".to_owned()).spawn(work);
        let thread = thread.map_err(|error| AuditError::io(&directory, error))?;
        let record = Self { queue: Some(queue), state, directory, timeout, thread: Some(thread) };
        record.append(AuditEvent::Start);
        Ok(record)
    }

    /// Returns the log's directory.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Queues an event without blocking. If the queue is full, the event is counted as lost.
    pub fn append(&self, event: AuditEvent) {
        self.enqueue(event, None);
    }

    /// Queues the `event` of a refusal, unless `client` or its class has had too many in this
    /// minute. It is then counted.
    pub fn append_refusal(&self, client: &ClientId, event: impl FnOnce() -> AuditEvent) {
        let is_admitted = self.state.refusals.lock().admit(client);
        if is_admitted {
            self.append(event());
        }
    }

    /// Queues events and blocks until they are in the file. They share one sync.
    ///
    /// # Errors
    /// Returns [`WriteTimeout`] if the queue is full or the write takes too long.
    pub fn append_and_wait(
        &self,
        events: impl IntoIterator<Item = AuditEvent>,
    ) -> Result<(), WriteTimeout> {
        let (written, confirmation) = sync_channel(1);
        let (mut events, mut written) = (events.into_iter().peekable(), Some(written));
        while let Some(event) = events.next() {
            // Events are written in order, so the last one confirms them all.
            if !self.enqueue(event, written.take_if(|_| events.peek().is_none())) {
                return Err(WriteTimeout);
            }
        }
        match written {
            Some(_) => Ok(()),
            None => confirmation.recv_timeout(self.timeout).map_err(|_| WriteTimeout),
        }
    }

    /// Returns whether the queue has taken the event.
    fn enqueue(&self, event: AuditEvent, written: Option<SyncSender<()>>) -> bool {
        let Some(queue) = &self.queue else { return false };
        let is_queued = queue.try_send(QueuedEvent { time_ms: now_ms(), event, written }).is_ok();
        if !is_queued {
            if self.state.lost.fetch_add(1, Ordering::Relaxed) == 0 {
                tracing::error!("the audit log cannot keep up: events are being dropped");
            }
            self.state.set(Some("events are being dropped".to_owned()));
        }
        is_queued
    }

    /// Returns the error that currently prevents events from being written, if any.
    #[must_use]
    pub fn write_error(&self) -> Option<String> {
        self.state.write_error.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for AuditLog {
    fn drop(&mut self) {
        self.queue = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Appends to the newest log file.
struct Writer {
    directory: PathBuf,
    file_bytes_max: u64,
    durability: Durability,
    file: File,
    number: u32,
    length: u64,
    /// Sequence number of the next line, and hash of the last one.
    next: u64,
    previous: Hash,
}

fn open_file(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    let file =
        options.create(true).truncate(false).read(true).write(true).mode(0o600).open(path)?;
    // Syncing a new file does not make its name durable.
    kanjo_runtime::files::sync_parent(path)?;
    Ok(file)
}

impl Writer {
    fn open(directory: &Path, file_bytes_max: u64) -> Result<Self, AuditError> {
        let created = create_dirs(directory, Readers::Owner);
        created.map_err(|error| AuditError::io(directory, error))?;
        let end = reader::end(directory)?;
        let path = reader::path(directory, end.file);
        let io = |error| AuditError::io(&path, error);
        let mut file = open_file(&path).map_err(io)?;
        if file.metadata().map_err(io)?.len() > end.length {
            tracing::warn!(path = %path.display(), "truncating an incomplete last line of the audit log");
            file.set_len(end.length).map_err(io)?;
        }
        file.seek(SeekFrom::Start(end.length)).map_err(io)?;
        Ok(Self {
            directory: directory.to_owned(),
            file_bytes_max,
            durability: Durability::File,
            file,
            number: end.file,
            length: end.length,
            next: end.next,
            previous: end.previous,
        })
    }

    /// Writes events until all senders are dropped.
    fn run(mut self, events: &Receiver<QueuedEvent>, state: &State) {
        let mut pending: Vec<QueuedEvent> = Vec::new();
        let mut synced = Instant::now();
        let mut is_dirty = false;
        loop {
            let ended = match events.recv_timeout(SYNC_INTERVAL) {
                Ok(event) => {
                    pending.push(event);
                    let capacity = BATCH_MAX.saturating_sub(pending.len());
                    pending.extend(events.try_iter().take(capacity));
                    false
                }
                Err(RecvTimeoutError::Timeout) => false,
                Err(RecvTimeoutError::Disconnected) => true,
            };
            // While writes fail, the window stays open, so that its counts do not pile up.
            if pending.len() <= BATCH_MAX || ended {
                let counts = state.refusals.lock().end(ended).into_iter();
                let queued = |event| QueuedEvent { time_ms: now_ms(), event, written: None };
                pending.extend(counts.map(queued));
            }
            is_dirty |= !pending.is_empty();
            let mut done = self.write_all(&mut pending, state);
            if done.is_ok() && is_dirty && (ended || synced.elapsed() >= SYNC_INTERVAL) {
                done = self.file.sync_data();
                synced = Instant::now();
                is_dirty = done.is_err();
            }
            match done {
                Ok(()) => state.set(None),
                Err(error) => {
                    let path = self.directory.display().to_string();
                    tracing::error!(%path, %error, "cannot write the audit log");
                    state.set(Some(error.to_string()));
                    if !ended {
                        // Meanwhile, new events wait in the queue or are counted as lost.
                        std::thread::sleep(SYNC_INTERVAL);
                    }
                }
            }
            if ended {
                return;
            }
        }
    }

    /// Writes the pending events. On failure they remain pending.
    fn write_all(&mut self, pending: &mut Vec<QueuedEvent>, state: &State) -> io::Result<()> {
        if pending.is_empty() {
            return Ok(());
        }
        let lost = state.lost.swap(0, Ordering::Relaxed);
        if lost > 0 {
            pending.push(QueuedEvent {
                time_ms: now_ms(),
                event: AuditEvent::Lost(lost),
                written: None,
            });
        }
        if self.length >= self.file_bytes_max {
            self.rotate()?;
        }
        let (mut bytes, mut next, mut previous) = (Vec::new(), self.next, self.previous);
        for QueuedEvent { time_ms, event, .. } in pending.iter() {
            let line =
                AuditEntry { number: next, time_ms: *time_ms, previous, ..event.clone().line() };
            let line = serde_json::to_vec(&line)?;
            previous = Hash(Sha256::digest(&line).into());
            next += 1;
            bytes.extend_from_slice(&line);
            bytes.push(b'\n');
        }
        let is_awaited = pending.iter().any(|queued| queued.written.is_some());
        let mut written = self.file.write_all(&bytes);
        if written.is_ok() && is_awaited && self.durability == Durability::Disk {
            written = self.file.sync_data();
        }
        if let Err(error) = written {
            // Remove any partial line, which would corrupt the next one.
            self.file.set_len(self.length)?;
            self.file.seek(SeekFrom::Start(self.length))?;
            return Err(error);
        }
        self.length += u64::try_from(bytes.len()).unwrap_or(0);
        (self.next, self.previous) = (next, previous);
        for written in pending.drain(..).filter_map(|queued| queued.written) {
            // The caller may have timed out.
            let _ = written.send(());
        }
        Ok(())
    }

    /// Syncs the current file and starts the next one.
    fn rotate(&mut self) -> io::Result<()> {
        self.file.sync_data()?;
        let number = self.number.saturating_add(1);
        self.file = open_file(&reader::path(&self.directory, number))?;
        self.file.set_len(0)?;
        (self.number, self.length) = (number, 0);
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // Tests may unwrap.
mod tests {
    use super::*;
    use crate::audit::reader::AuditReader;

    fn lines(directory: &Path) -> Vec<AuditEntry> {
        AuditReader::open(directory).unwrap().collect::<Result<_, _>>().unwrap()
    }

    #[test]
    fn the_log_continues_across_files_and_restarts() {
        let dir = tempfile::tempdir().unwrap();
        for _ in 0..3 {
            let record = AuditLog::open_with(dir.path(), 100, QUEUE_MAX).unwrap();
            for number in 0..5 {
                let (role, why) = (format!("role {number}\n"), "no".to_owned());
                record.append(AuditEvent::Refused { role, from: String::new(), why });
                // Write each event separately, so that the log rotates.
                std::thread::sleep(Duration::from_millis(10));
            }
            drop(record);
            let newest = reader::end(dir.path()).unwrap().file;
            let path = reader::path(dir.path(), newest);
            // Simulate a torn write.
            let mut bytes = std::fs::read(&path).unwrap();
            bytes.extend_from_slice(b"{\"number\":");
            std::fs::write(&path, bytes).unwrap();
        }
        let all = lines(dir.path());
        assert_eq!(all.len(), 18);
        assert!(all.iter().zip(0..).all(|(line, number)| line.number == number));
        assert_eq!(all.get(1).and_then(|line| line.role.as_deref()), Some("role 0?"));
        assert!(reader::end(dir.path()).unwrap().file > 1, "several files");
        let today =
            AuditReader::since(dir.path(), now_ms() / crate::audit::signing::DAY_MS).unwrap();
        assert_eq!(today.count(), 18);
    }

    #[test]
    fn an_event_is_confirmed_only_once_it_is_in_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let log = AuditLog::open_with(dir.path(), 1, QUEUE_MAX).unwrap();
        for count in 2..20 {
            assert_eq!(log.append_and_wait([AuditEvent::Start]), Ok(()));
            assert_eq!(lines(dir.path()).len(), count);
        }
        // A directory at the path of the next file makes rotation fail.
        let next = reader::end(dir.path()).unwrap().file + 1;
        std::fs::create_dir(reader::path(dir.path(), next)).unwrap();
        assert_eq!(log.append_and_wait([AuditEvent::Start]), Err(WriteTimeout));
    }

    #[test]
    fn write_errors_are_reported() {
        let dir = tempfile::tempdir().unwrap();
        let record = AuditLog::open_with(dir.path(), 1, QUEUE_MAX).unwrap();
        // A directory at the path of the next file makes rotation fail.
        std::fs::create_dir(reader::path(dir.path(), 2)).unwrap();
        let deadline = Instant::now() + Duration::from_secs(20);
        while record.write_error().is_none() && Instant::now() < deadline {
            record.append(AuditEvent::Start);
            std::thread::sleep(Duration::from_millis(10));
        }
        assert!(record.write_error().is_some());
        std::fs::remove_dir(reader::path(dir.path(), 2)).unwrap();
        while record.write_error().is_some() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(10));
        }
        drop(record);
        let all = lines(dir.path());
        assert!(all.len() > 1 && all.iter().zip(0..).all(|(line, number)| line.number == number));
    }
}
