//! Audit log reader: iterates over the entries and verifies their hash chain.

use crate::audit::signing::{DAY_MS, TokenAmount};
use kanjo_types::transaction::signing::Kind;
use kanjo_types::{Hash, TransactionId, UserId};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

/// Maximum length of a line.
pub(crate) const LINE_BYTES_MAX: u64 = 1 << 20;

/// An audit log entry, stored as one line of JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AuditEntry {
    /// Sequence number, continuous across files.
    pub number: u64,
    /// Time of the event, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// SHA-256 of the previous line; zero for the first entry.
    pub previous: Hash,
    /// `start`, `refused` or `lost`; at the API also `admin`, `admin_result` or `credentials`; in
    /// SQL also `login`; for custodial keys `signed` or `undone`.
    pub event: String,
    /// The name of the SQL role or of the API credential.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// The client's address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The user whose key signed, or whose passkey session was refused a request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<UserId>,
    /// The other users for whom the key signed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parties: Vec<UserId>,
    /// The transaction that was signed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction: Option<TransactionId>,
    /// Its idempotency key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idempotency_key: Option<String>,
    /// The kinds of operation in the transaction.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub kinds: BTreeSet<Kind>,
    /// The amounts that the transaction pays, by token.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paid: Vec<TokenAmount>,
    /// Human-readable details.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

impl AuditEntry {
    pub(crate) fn new(event: &str) -> Self {
        Self {
            number: 0,
            time_ms: 0,
            previous: Hash::ZERO,
            event: event.to_owned(),
            role: None,
            address: None,
            user: None,
            parties: Vec::new(),
            transaction: None,
            idempotency_key: None,
            kinds: BTreeSet::new(),
            paid: Vec::new(),
            detail: None,
        }
    }
}

/// The audit log cannot be read, or fails verification.
#[derive(Debug, thiserror::Error)]
pub enum AuditError {
    /// An I/O error.
    #[error("{path}: {error}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// A line is missing or was modified.
    #[error("{path}, line {line}: {why}")]
    Broken {
        /// The file.
        path: PathBuf,
        /// The line number, starting at 1.
        line: u64,
        /// A description of the problem.
        why: String,
    },
}

impl AuditError {
    pub(crate) fn io(path: &Path, error: io::Error) -> Self {
        Self::Io { path: path.to_owned(), error }
    }
}

pub(crate) fn path(directory: &Path, file: u32) -> PathBuf {
    directory.join(format!("{file:06}.jsonl"))
}

/// Returns the numbers of the existing log files, in ascending order.
pub(crate) fn files(directory: &Path) -> Result<Vec<u32>, AuditError> {
    let entries = match std::fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other.map_err(|error| AuditError::io(directory, error))?,
    };
    let mut found = Vec::new();
    for entry in entries {
        let name = entry.map_err(|error| AuditError::io(directory, error))?.file_name();
        let number = name.to_str().and_then(|name| name.strip_suffix(".jsonl"));
        found.extend(number.and_then(|number| number.parse::<u32>().ok()));
    }
    found.sort_unstable();
    Ok(found)
}

/// The position and chain state at which the next entry is appended.
pub(crate) struct LogTail {
    pub file: u32,
    pub length: u64,
    pub next: u64,
    pub previous: Hash,
}

/// Finds the end of the last complete line.
pub(crate) fn end(directory: &Path) -> Result<LogTail, AuditError> {
    let files = files(directory)?;
    let mut end = LogTail {
        file: files.last().copied().unwrap_or(1),
        length: 0,
        next: 0,
        previous: Hash::ZERO,
    };
    // The newest file may still be empty.
    for file in files.into_iter().rev() {
        let path = path(directory, file);
        let io = |error| AuditError::io(&path, error);
        let mut open = File::open(&path).map_err(io)?;
        let length = open.metadata().map_err(io)?.len();
        let start = length.saturating_sub(2 * LINE_BYTES_MAX);
        open.seek(SeekFrom::Start(start)).map_err(io)?;
        let mut tail = Vec::new();
        open.take(2 * LINE_BYTES_MAX).read_to_end(&mut tail).map_err(io)?;
        let Some(last) = tail.iter().rposition(|byte| *byte == b'\n') else { continue };
        let complete = tail.get(..last).unwrap_or_default();
        let line = complete.rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
        let read =
            serde_json::from_slice::<AuditEntry>(line).map_err(|error| AuditError::Broken {
                path: path.clone(),
                line: 0,
                why: format!("cannot parse the last line ({error})"),
            })?;
        if file == end.file {
            end.length = start + u64::try_from(last).unwrap_or(0) + 1;
        }
        (end.next, end.previous) = (read.number + 1, Hash(Sha256::digest(line).into()));
        break;
    }
    Ok(end)
}

/// An iterator over audit log entries, oldest first, that checks each against its predecessor.
pub struct AuditReader {
    directory: PathBuf,
    /// The remaining files, in reverse order.
    files: Vec<u32>,
    open: Option<(PathBuf, BufReader<File>, u64)>,
    /// Sequence number and hash of the previous entry.
    before: Option<(u64, Hash)>,
    is_done: bool,
}

impl AuditReader {
    /// Opens the log for reading from the oldest file.
    ///
    /// # Errors
    /// Returns [`AuditError::Io`] if the directory cannot be listed.
    pub fn open(directory: &Path) -> Result<Self, AuditError> {
        let mut files = files(directory)?;
        files.reverse();
        Ok(Self {
            directory: directory.to_owned(),
            files,
            open: None,
            before: None,
            is_done: false,
        })
    }

    /// Opens the log for reading all entries from `day` (UTC days since the Unix epoch) onwards.
    /// The iterator starts at a file boundary, so it may also yield earlier entries.
    ///
    /// # Errors
    /// Returns [`AuditError`] if the directory or the first entry of a file cannot be read.
    pub fn since(directory: &Path, day: u64) -> Result<Self, AuditError> {
        let mut lines = Self::open(directory)?;
        let all = std::mem::take(&mut lines.files);
        for file in all {
            lines.files.insert(0, file);
            let mut first = Self { files: vec![file], ..Self::open(directory)? };
            if first.next().transpose()?.is_some_and(|line| line.time_ms / DAY_MS < day) {
                break;
            }
        }
        lines.files.reverse();
        Ok(lines)
    }

    /// Returns the hash of the last line read.
    #[must_use]
    pub fn hash(&self) -> Option<Hash> {
        self.before.map(|(_, hash)| hash)
    }

    fn read(&mut self) -> Result<Option<AuditEntry>, AuditError> {
        loop {
            let (path, open, number) = match &mut self.open {
                Some(open) => open,
                None => {
                    let Some(file) = self.files.pop() else { return Ok(None) };
                    let path = path(&self.directory, file);
                    let open = File::open(&path).map_err(|error| AuditError::io(&path, error))?;
                    self.open.insert((path, BufReader::new(open), 0))
                }
            };
            let mut bytes = Vec::new();
            let read = open.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut bytes);
            read.map_err(|error| AuditError::io(path, error))?;
            // An unterminated last line is still being written, or was torn by a crash.
            if bytes.pop() != Some(b'\n') {
                self.open = None;
                continue;
            }
            *number += 1;
            let broken =
                |why: String| AuditError::Broken { path: path.clone(), line: *number, why };
            let line: AuditEntry = serde_json::from_slice(&bytes)
                .map_err(|error| broken(format!("cannot parse the line ({error})")))?;
            if let Some((before, hash)) = self.before
                && (line.number != before + 1 || line.previous != hash)
            {
                return Err(broken("an earlier line was removed or changed".to_owned()));
            }
            self.before = Some((line.number, Hash(Sha256::digest(&bytes).into())));
            return Ok(Some(line));
        }
    }
}

impl Iterator for AuditReader {
    type Item = Result<AuditEntry, AuditError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_done {
            return None;
        }
        let read = self.read();
        self.is_done = !matches!(read, Ok(Some(_)));
        read.transpose()
    }
}
