//! The access log: one line of JSON per request, in a bounded number of rotated files.
//!
//! ```text
//!  verified client, within its hour's allowance ─▶ access.log
//!  verified client, beyond it ───────────────────▶ its own files in access-overflow/
//!  unverified caller ────────────────────────────▶ a count, summarised in access.log
//! ```
//! # Invariants
//! - No client decides how long the lines of another are kept: what it adds to the shared files is
//!   bounded per hour, and the [overflow](crate::access_overflow) is shared fairly.
//! - A request never waits for the disk. Each file has its own queue. Lines that do not fit there
//!   or on the disk are counted, and the count is written when that is possible again.

use crate::access_overflow::Overflow;
use crate::counts::Counts;
use crate::now_ms;
use crate::principal::PHONE_NAME;
use kanjo_limits::{ClientId, PerClass, RecentMap};
use parking_lot::{Condvar, Mutex};
use serde_json::json;
use std::collections::HashMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The size at which the log is rotated.
const FILE_BYTES_MAX: u64 = 32 << 20;
/// Number of rotated files that are kept: `access.log.1`, the newest, to `access.log.7`.
const ROTATED_MAX: u32 = 7;
/// The directory of the overflow, beside the log, and the size of each of its two parts.
const OVERFLOW: &str = "access-overflow";
const OVERFLOW_BYTES_MAX: u64 = 128 << 20;
/// Bytes that a credential, a passkey user, and all passkey users together may add to the shared
/// files per [`ALLOWANCE_PERIOD`].
const CREDENTIAL_BYTES: usize = 512 << 10;
const USER_BYTES: usize = 64 << 10;
const USERS_BYTES: usize = 1 << 20;
/// Half of [`USERS_BYTES`] is kept for users who have added at most this many bytes.
const MODEST_USER_BYTES: usize = 4 << 10;
const ALLOWANCE_PERIOD: Duration = Duration::from_hours(1);
/// Number of clients of each class whose use of their allowance is remembered.
const REMEMBERED: usize = 16_384;
/// Maximum bytes that wait for one file, and for all files of the overflow.
const QUEUE_BYTES_MAX: usize = 4 << 20;
const OVERFLOW_QUEUES_BYTES_MAX: usize = 16 << 20;
/// Time for which lines are collected, so that a busy server does not write once per request.
const BATCH_DELAY: Duration = Duration::from_millis(10);
/// Interval of the summaries of unverified callers, and the number of addresses that each names.
const SUMMARY_INTERVAL: Duration = Duration::from_secs(10);
const SUMMARY_ADDRESSES: usize = 3;

/// A handle to the writer thread. Dropping it waits until the queues are written.
#[derive(Debug)]
pub(crate) struct AccessLog {
    shared: Arc<Shared>,
    writer: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    allowances: Allowances,
    batch: Batch,
    unverified: Counts,
    is_closed: bool,
}

/// The lines that wait for the writer.
#[derive(Debug, Default)]
struct Batch {
    shared: Vec<u8>,
    overflow: HashMap<ClientId, Vec<u8>>,
    overflow_bytes: usize,
    lost: u64,
}

/// The bytes that clients have logged in the current period.
#[derive(Debug)]
struct Allowances {
    started: Instant,
    clients: PerClass<RecentMap<ClientId, usize>>,
    /// What passkey users have added to the shared files, and whether one has found no room.
    users: usize,
    are_users_diverted: bool,
}

impl Default for Allowances {
    fn default() -> Self {
        let [credentials, users, strangers] = [(); 3].map(|()| RecentMap::new(REMEMBERED));
        let clients = PerClass { credentials, users, strangers };
        Self { started: Instant::now(), clients, users: 0, are_users_diverted: false }
    }
}

impl Allowances {
    /// Charges a line. Unless it goes to the shared files, returns the client in whose overflow it
    /// belongs, and whether it is the first of this period to go there.
    fn divert(&mut self, client: &ClientId, bytes: usize) -> Option<(ClientId, bool)> {
        let is_user = matches!(client, ClientId::User(_));
        let max = if is_user { USER_BYTES } else { CREDENTIAL_BYTES };
        let used = self.clients.of(client).entry(client.clone(), || 0);
        let before = std::mem::replace(used, used.saturating_add(bytes));
        if *used > max {
            return Some((client.clone(), before <= max));
        }
        if is_user {
            let max = if *used <= MODEST_USER_BYTES { USERS_BYTES } else { USERS_BYTES / 2 };
            if self.users + bytes > max {
                let is_first = !std::mem::replace(&mut self.are_users_diverted, true);
                return Some((ClientId::Named(PHONE_NAME.into()), is_first));
            }
            self.users += bytes;
        }
        None
    }
}

impl Batch {
    fn is_empty(&self) -> bool {
        self.shared.is_empty() && self.overflow.is_empty()
    }

    /// Queues a line for the shared files, or for the overflow of `owner`.
    fn push(&mut self, owner: Option<ClientId>, line: &[u8]) {
        let is_overflow = owner.is_some();
        let queue = owner.map_or(&mut self.shared, |it| self.overflow.entry(it).or_default());
        // The longer a queue is, the sooner it is refused, so that short ones keep some room.
        let is_crowded = self.overflow_bytes + 2 * queue.len() >= OVERFLOW_QUEUES_BYTES_MAX;
        if queue.len() >= QUEUE_BYTES_MAX || is_overflow && is_crowded {
            self.lost += 1;
            return;
        }
        queue.extend_from_slice(line);
        queue.push(b'\n');
        self.overflow_bytes += if is_overflow { line.len() + 1 } else { 0 };
    }
}

impl AccessLog {
    pub(crate) fn start(path: PathBuf) -> io::Result<Self> {
        Self::with_file_size(path, FILE_BYTES_MAX)
    }

    fn with_file_size(path: PathBuf, file_bytes_max: u64) -> io::Result<Self> {
        let shared = Arc::<Shared>::default();
        let overflow = [KEYS, USERS].map(|part| {
            Overflow::new(path.with_file_name(OVERFLOW).join(part), OVERFLOW_BYTES_MAX)
        });
        let writer = Writer { path, file_bytes_max, overflow, lost: 0, is_failing: false };
        let queues = Arc::clone(&shared);
        let thread = std::thread::Builder::new().name("kanjo-access-log".to_owned());
        Ok(Self { shared, writer: Some(thread.spawn(move || writer.run(&queues))?) })
    }

    /// Queues a line of a client whose identity is known.
    pub(crate) fn append(&self, client: &ClientId, line: &[u8]) {
        let State { allowances, batch, .. } = &mut *self.shared.state.lock();
        if batch.is_empty() {
            self.shared.changed.notify_one();
        }
        let diverted = allowances.divert(client, line.len() + 1);
        if let Some((owner, true)) = &diverted {
            let files = format!("{OVERFLOW}/{}/{owner}.*.log", part_of(owner));
            let note = json!({ "time_ms": now_ms(), "continued_in": files });
            batch.push(None, note.to_string().as_bytes());
        }
        batch.push(diverted.map(|(owner, _)| owner), line);
    }

    /// Counts a request of an unverified caller.
    pub(crate) fn count(&self, address: &ClientId) {
        self.shared.state.lock().unverified.add(address);
    }
}

impl Drop for AccessLog {
    fn drop(&mut self) {
        self.shared.state.lock().is_closed = true;
        self.shared.changed.notify_one();
        self.writer.take().map(JoinHandle::join);
    }
}

/// The parts of the overflow. Users have their own, because a stranger can become many of them.
const KEYS: &str = "keys";
const USERS: &str = "users";

fn part_of(owner: &ClientId) -> &'static str {
    if matches!(owner, ClientId::User(_)) { USERS } else { KEYS }
}

struct Writer {
    path: PathBuf,
    file_bytes_max: u64,
    /// For [`KEYS`] and [`USERS`].
    overflow: [Overflow; 2],
    /// Lines whose loss has not been recorded yet.
    lost: u64,
    is_failing: bool,
}

impl Writer {
    fn run(mut self, shared: &Shared) {
        let mut summary_due = Instant::now() + SUMMARY_INTERVAL;
        loop {
            let is_idle = |state: &mut State| state.batch.is_empty() && !state.is_closed;
            shared.changed.wait_while_until(&mut shared.state.lock(), is_idle, summary_due);
            std::thread::sleep(BATCH_DELAY);
            let (mut state, now) = (shared.state.lock(), Instant::now());
            let (mut batch, is_closed) = (std::mem::take(&mut state.batch), state.is_closed);
            if now.duration_since(state.allowances.started) >= ALLOWANCE_PERIOD {
                state.allowances = Allowances::default();
            }
            let mut unverified = Counts::default();
            let is_due = now >= summary_due || is_closed;
            if is_due {
                std::mem::swap(&mut unverified, &mut state.unverified);
                summary_due = now + SUMMARY_INTERVAL;
            }
            drop(state);
            if unverified.total > 0 {
                batch.push(None, summary(unverified).as_bytes());
            }
            self.write(batch, is_due);
            if is_closed {
                return;
            }
        }
    }

    /// Writes a batch. `is_due` says that losses are to be noted even without other lines.
    fn write(&mut self, mut batch: Batch, is_due: bool) {
        let count = |lines: &[u8]| lines.split_inclusive(|byte| *byte == b'\n').count() as u64;
        let ([keys, users], mut failure) = (&mut self.overflow, None);
        self.lost += batch.lost;
        for (owner, lines) in &batch.overflow {
            let part = if part_of(owner) == USERS { &mut *users } else { &mut *keys };
            if let Err(error) = part.append(&owner.to_string(), lines) {
                (self.lost, failure) = (self.lost + count(lines), Some(error));
            }
        }
        // A flood that keeps losing lines must not fill the shared files with notes of that.
        if !batch.shared.is_empty() || is_due && self.lost > 0 {
            let lines = batch.shared.len();
            if self.lost > 0 {
                let _ =
                    writeln!(batch.shared, r#"{{"time_ms":{},"lost":{}}}"#, now_ms(), self.lost);
            }
            let file = open(&self.path, self.file_bytes_max);
            match file.and_then(|mut file| file.write_all(&batch.shared)) {
                Ok(()) => self.lost = 0,
                Err(error) => {
                    batch.shared.truncate(lines);
                    (self.lost, failure) = (self.lost + count(&batch.shared), Some(error));
                }
            }
        }
        if let Some(error) = failure.as_ref().filter(|_| !self.is_failing) {
            tracing::error!(path = %self.path.display(), %error, "cannot write the access log");
        }
        self.is_failing = failure.is_some();
    }
}

/// Returns the line that stands for the requests of unverified callers.
fn summary(unverified: Counts) -> String {
    let total = unverified.total;
    let largest = unverified.largest(SUMMARY_ADDRESSES).into_iter();
    let most: serde_json::Map<_, _> = largest.map(|(it, n)| (it.to_string(), n.into())).collect();
    json!({ "time_ms": now_ms(), "unverified": total, "most_from": most }).to_string()
}

/// Opens the current file, after rotating it if it is full. It is opened for each batch, so an
/// operator may move it away at any time.
fn open(path: &Path, file_bytes_max: u64) -> io::Result<File> {
    if fs::metadata(path).is_ok_and(|file| file.len() >= file_bytes_max) {
        let rotated = |number: u32| path.with_added_extension(number.to_string());
        for number in (1..ROTATED_MAX).rev().filter(|number| rotated(*number).exists()) {
            kanjo_runtime::files::rename(&rotated(number), &rotated(number + 1))?;
        }
        kanjo_runtime::files::rename(path, &rotated(1))?;
    }
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_files_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("access.log");
        for number in 0..12 {
            let log = AccessLog::with_file_size(path.clone(), 1).unwrap();
            log.append(&ClientId::Named("shop".into()), number.to_string().as_bytes());
        }
        let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
        assert_eq!([read("access.log"), read("access.log.7")], ["11\n", "4\n"]);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 8);
    }

    #[test]
    fn floods_of_a_key_and_of_many_users_displace_nothing_and_lose_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("access.log");
        let log = AccessLog::with_file_size(path.clone(), 2 << 20).unwrap();
        let (flood, user) = ([b'#'; 999], |name: &str| ClientId::User(name.into()));
        log.append(&user("alice"), b"before");
        (0..3_000).for_each(|_| log.append(&ClientId::Named("eve".into()), &flood));
        (0..3_000).for_each(|number| log.append(&user(&(number / 100).to_string()), &flood));
        log.append(&user("alice"), b"after");
        log.append(&ClientId::Named("shop".into()), b"last");
        drop(log);
        let shared = fs::read_to_string(path).unwrap();
        assert!(shared.starts_with("before\n") && shared.ends_with("after\nlast\n"));
        assert!(shared.contains(r#""continued_in":"access-overflow/keys/eve.*.log""#));
        let files =
            [KEYS, USERS].map(|it| fs::read_dir(dir.path().join(OVERFLOW).join(it)).unwrap());
        let read = |file: io::Result<fs::DirEntry>| fs::read_to_string(file.unwrap().path());
        let overflow: String = files.into_iter().flatten().map(|it| read(it).unwrap()).collect();
        assert_eq!((shared + &overflow).lines().filter(|it| it.starts_with('#')).count(), 6_000);
    }
}
