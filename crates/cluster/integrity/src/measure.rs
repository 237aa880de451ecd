//! Binary measurement: SHA-256 of the executable of the process at the other end of a Unix socket.
//!
//! The kernel identifies the process (`SO_PEERCRED`) and opens its executable (`/proc/PID/exe`),
//! even if the path now refers to another file. The measurement covers only that file and trusts
//! the kernel. It does not detect memory modified by a debugger, injected libraries, or another
//! process that inherited the socket (`docs/concepts/integrity.md`).
//!
//! # Invariants
//! - A measurement is tied to one process (PID and start time) and one file (device, inode, size
//!   and timestamps). If the file changes it is hashed again; if the process changes it is
//!   rejected.

use kanjo_types::Hash;
use kanjo_types::invariant::guaranteed;
use ring::digest::{Context, SHA256};
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

const READ_BYTES: usize = 256 << 10;
/// Maximum size of a binary, in bytes.
pub const BINARY_BYTES_MAX: u64 = 2 << 30;
/// Index of `starttime` among the `/proc/PID/stat` fields that follow the command name.
const START_FIELD: usize = 19;

/// The reason a binary cannot be measured.
#[derive(Debug, thiserror::Error)]
pub enum MeasureError {
    /// The kernel does not report the peer's PID, for example because it is in another namespace.
    #[error("the kernel does not report which process connected")]
    UnknownProcess,
    /// A file under `/proc` cannot be read.
    #[error("cannot read /proc/{pid}/{what}: {source}")]
    Unreadable {
        /// The process id.
        pid: i32,
        /// The file's name.
        what: &'static str,
        /// The underlying error.
        source: io::Error,
    },
    /// The binary exceeds the size limit.
    #[error(
        "the binary of process {pid} has {bytes} bytes; at most {BINARY_BYTES_MAX} are allowed"
    )]
    TooLong {
        /// The process id.
        pid: i32,
        /// The binary's size.
        bytes: u64,
    },
    /// The process that connected has exited, and its PID may have been reused.
    #[error("process {0} is no longer the one that connected")]
    Replaced(i32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileIdentity {
    device: u64,
    inode: u64,
    size: u64,
    modified: (i64, i64),
    changed: (i64, i64),
}

impl FileIdentity {
    fn of(metadata: &Metadata) -> Self {
        Self {
            device: metadata.dev(),
            inode: metadata.ino(),
            size: metadata.size(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            changed: (metadata.ctime(), metadata.ctime_nsec()),
        }
    }
}

/// A process and the cached hash of its binary.
#[derive(Debug)]
pub struct MeasuredProcess {
    pid: i32,
    started: String,
    file: FileIdentity,
    binary_hash: Hash,
    read_at: Instant,
    /// The result of a rehash running on a background thread, so that votes do not wait for it.
    reading: Option<Receiver<HashResult>>,
}

impl MeasuredProcess {
    /// Measures the process at the other end of a Unix socket.
    ///
    /// # Errors
    /// Fails if the process cannot be identified or its binary cannot be read.
    pub fn peer(socket: impl AsFd) -> Result<Self, MeasureError> {
        let peer = rustix::net::sockopt::socket_peercred(socket);
        let pid = peer.map_err(|_| MeasureError::UnknownProcess)?.pid.as_raw_nonzero().get();
        if pid > 0 { Self::process(pid) } else { Err(MeasureError::UnknownProcess) }
    }

    /// Measures the process with this PID.
    ///
    /// # Errors
    /// Fails if the process has exited or its binary cannot be read.
    pub fn process(pid: i32) -> Result<Self, MeasureError> {
        let started = started(pid)?;
        let (file, program) = hash_process_binary(pid)?;
        let read_at = Instant::now();
        let measured = Self { pid, started, file, binary_hash: program, read_at, reading: None };
        measured.check_process()?;
        Ok(measured)
    }

    /// Returns the process id.
    #[must_use]
    pub fn pid(&self) -> i32 {
        self.pid
    }

    /// Returns the SHA-256 of the binary.
    ///
    /// The binary is rehashed synchronously if its metadata has changed, if `every` is zero, or if
    /// the hash is at least twice as old as `every`. To catch changes that leave the metadata
    /// intact, it is also rehashed in the background once the hash is older than `every`; that
    /// result takes effect at the first call after it completes.
    ///
    /// # Errors
    /// Fails if the process has exited or its binary cannot be read.
    pub fn binary_hash(&mut self, every: Duration) -> Result<Hash, MeasureError> {
        self.check_process()?;
        let what = "exe";
        let unreadable = |source| MeasureError::Unreadable { pid: self.pid, what, source };
        let metadata = fs::metadata(format!("/proc/{}/exe", self.pid)).map_err(unreadable)?;
        let age = self.read_at.elapsed();
        if FileIdentity::of(&metadata) != self.file || every.is_zero() || age / 2 >= every {
            let read = hash_process_binary(self.pid);
            self.store_hash(read)?;
        } else if let Some(read) = self.reading.as_ref().and_then(|reading| reading.try_recv().ok())
        {
            self.store_hash(read)?;
        } else if age >= every && self.reading.is_none() {
            let (done, reading) = channel();
            let pid = self.pid;
            // If the thread cannot be spawned, a later call rehashes synchronously.
            let read = move || drop(done.send(hash_process_binary(pid)));
            if std::thread::Builder::new().name("measure".to_owned()).spawn(read).is_ok() {
                self.reading = Some(reading);
            }
        }
        Ok(self.binary_hash)
    }

    fn store_hash(&mut self, read: HashResult) -> Result<(), MeasureError> {
        self.reading = None;
        (self.file, self.binary_hash) = read?;
        self.read_at = Instant::now();
        self.check_process()
    }

    fn check_process(&self) -> Result<(), MeasureError> {
        if started(self.pid).is_ok_and(|started| started == self.started) {
            Ok(())
        } else {
            Err(MeasureError::Replaced(self.pid))
        }
    }
}

/// Returns the process's start time, in clock ticks since boot.
fn started(pid: i32) -> Result<String, MeasureError> {
    let unreadable = |source| MeasureError::Unreadable { pid, what: "stat", source };
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).map_err(unreadable)?;
    // The command name is in parentheses and may itself contain parentheses.
    let fields = stat.rsplit_once(')').map(|(_, rest)| rest);
    let start = fields.and_then(|fields| fields.split_whitespace().nth(START_FIELD));
    start.map(str::to_owned).ok_or_else(|| unreadable(io::ErrorKind::InvalidData.into()))
}

type HashResult = Result<(FileIdentity, Hash), MeasureError>;

fn hash_process_binary(pid: i32) -> HashResult {
    let unreadable = |source| MeasureError::Unreadable { pid, what: "exe", source };
    let file = File::open(format!("/proc/{pid}/exe")).map_err(unreadable)?;
    let metadata = file.metadata().map_err(unreadable)?;
    if metadata.len() > BINARY_BYTES_MAX {
        return Err(MeasureError::TooLong { pid, bytes: metadata.len() });
    }
    let identity = FileIdentity::of(&metadata);
    Ok((identity, digest(file.take(BINARY_BYTES_MAX)).map_err(unreadable)?))
}

fn digest(mut content: impl Read) -> io::Result<Hash> {
    // Every start waits for this. On a CPU without SHA instructions, ring is faster than `sha2`.
    let mut hasher = Context::new(&SHA256);
    let mut chunk = vec![0; READ_BYTES];
    loop {
        match content.read(&mut chunk) {
            Ok(0) => break,
            Ok(count) => hasher.update(chunk.get(..count).unwrap_or_default()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(Hash(guaranteed(hasher.finish().as_ref().try_into().ok(), "a digest has 32 bytes")))
}

/// Returns the SHA-256 of the binary at `path`, as it appears in a measurement.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn hash_binary(path: &std::path::Path) -> io::Result<Hash> {
    digest(File::open(path)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixStream;
    use std::process::{Command, Stdio};

    #[test]
    fn the_peer_of_a_socket_is_measured_by_its_binary() {
        let (here, _there) = UnixStream::pair().unwrap();
        let mut measured = MeasuredProcess::peer(&here).unwrap();
        let own = hash_binary(&std::env::current_exe().unwrap()).unwrap();
        assert_eq!(measured.pid(), i32::try_from(std::process::id()).unwrap());
        assert_eq!(measured.binary_hash(Duration::from_secs(60)).unwrap(), own);
        assert_eq!(measured.binary_hash(Duration::ZERO).unwrap(), own, "read again");
        let before = measured.read_at;
        std::thread::sleep(Duration::from_millis(3));
        assert_eq!(measured.binary_hash(Duration::from_millis(2)).unwrap(), own);
        while measured.read_at == before {
            assert_eq!(measured.binary_hash(Duration::from_secs(3_600)).unwrap(), own);
        }
    }

    #[test]
    fn the_measurement_follows_the_running_binary_and_fails_after_exit() {
        let dir = tempfile::tempdir().unwrap();
        let program = dir.path().join("node");
        fs::copy("/bin/sleep", &program).unwrap();
        let mut child = Command::new(&program).arg("60").stdin(Stdio::null()).spawn().unwrap();
        let pid = i32::try_from(child.id()).unwrap();
        // Between fork and exec the child still runs the parent's binary.
        let own = hash_binary(&std::env::current_exe().unwrap()).unwrap();
        let mut measured = MeasuredProcess::process(pid).unwrap();
        for _ in 0..200 {
            if measured.binary_hash(Duration::ZERO).unwrap() != own {
                break;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        let old = hash_binary(&program).unwrap();
        assert_eq!(measured.binary_hash(Duration::from_secs(60)).unwrap(), old);
        // Replacing the file at that path does not change the running binary.
        fs::remove_file(&program).unwrap();
        fs::copy("/bin/true", &program).unwrap();
        assert_eq!(measured.binary_hash(Duration::ZERO).unwrap(), old);
        child.kill().unwrap();
        child.wait().unwrap();
        let ended = measured.binary_hash(Duration::from_secs(60)).unwrap_err();
        assert!(matches!(ended, MeasureError::Replaced(_)), "{ended}");
    }
}
