//! Temporary files, to which sorts and windows spill, and the limits on their disk space.
//!
//! # Invariants
//! - A file has no name, so it is gone when it is dropped or the server is killed.
//! - The files may share their disk with a node. They take at most half of its free space, and
//!   leave [`FREE_BYTES_MIN`].

use crate::error::{Result, SqlError, code};
use crate::limits::Limits;
use kanjo_sql_types::TemporaryFile;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Space is reserved in steps of 1/N of the limit, so there are at most N files.
const STEPS: u64 = 256;
/// Twice the default of a node's disk reserve.
const FREE_BYTES_MIN: u64 = 512 << 20;

/// The bytes that the files of all sessions, and those of one, have reserved.
#[derive(Clone)]
pub(crate) struct DiskUse {
    server: Arc<AtomicU64>,
    session: Arc<AtomicU64>,
}

struct SpillFile {
    file: File,
    len: u64,
    reserved: u64,
    used: DiskUse,
    /// The limit for all sessions. One may have half of it.
    bytes_max: u64,
}

fn failed(error: io::Error) -> SqlError {
    let code = if error.kind() == io::ErrorKind::StorageFull { "53100" } else { code::IO };
    SqlError::new(code, format!("cannot use a temporary file: {error}"))
}

impl DiskUse {
    /// Starts the account of a session.
    pub(crate) fn new(server: &Arc<AtomicU64>) -> Self {
        Self { server: Arc::clone(server), session: Arc::default() }
    }

    /// Creates a file, unless there is no directory or no space for one.
    pub(crate) fn create_file(&self, limits: &Limits) -> Option<Box<dyn TemporaryFile>> {
        let bytes_max = limits.temporary_bytes_max;
        let directory = limits.temporary_directory.as_ref().filter(|_| bytes_max > 0)?;
        let created = tempfile::tempfile_in(directory);
        let file =
            created.inspect_err(|error| tracing::warn!(%error, "cannot create a temporary file"));
        let mut file =
            SpillFile { file: file.ok()?, len: 0, reserved: 0, used: self.clone(), bytes_max };
        file.reserve().ok()?;
        Some(Box::new(file))
    }
}

impl SpillFile {
    /// Reserves one more step. It stays reserved if that exceeds a limit, until the file is
    /// dropped.
    fn reserve(&mut self) -> Result<()> {
        let step = self.bytes_max.div_ceil(STEPS);
        self.reserved += step;
        let [server, session] = [&self.used.server, &self.used.session]
            .map(|used| used.fetch_add(step, Relaxed) + step);
        if server > self.bytes_max || session > self.bytes_max / 2 {
            let detail =
                format!("All sessions may have {} bytes, and one half of that.", self.bytes_max);
            return Err(SqlError::new("53400", "temporary files exceed their limit")
                .detail(detail)
                .hint("sort fewer rows or columns, or raise --sql-temp-mib"));
        }
        let disk = rustix::fs::fstatvfs(&self.file).map_err(|error| failed(error.into()))?;
        if disk.f_bavail.saturating_mul(disk.f_frsize) < server.max(FREE_BYTES_MIN) + step {
            return Err(failed(io::ErrorKind::StorageFull.into()));
        }
        Ok(())
    }
}

impl TemporaryFile for SpillFile {
    fn append(&mut self, bytes: &[u8]) -> Result<u64> {
        let (offset, end) = (self.len, self.len + bytes.len() as u64);
        while self.reserved < end {
            self.reserve()?;
        }
        self.file.write_all_at(bytes, offset).map_err(failed)?;
        self.len = end;
        Ok(offset)
    }

    fn read(&self, offset: u64, buffer: &mut [u8]) -> Result<()> {
        self.file.read_exact_at(buffer, offset).map_err(failed)
    }
}

impl Drop for SpillFile {
    fn drop(&mut self) {
        self.used.server.fetch_sub(self.reserved, Relaxed);
        self.used.session.fetch_sub(self.reserved, Relaxed);
    }
}
