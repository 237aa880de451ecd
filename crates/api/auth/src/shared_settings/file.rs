//! The file of a store: a log of entries, one per line, which is rewritten when most of it is dead.
//!
//! # Invariants
//! - Each line has a checksum, so damage costs only that line, and never spreads to other nodes.
//! - Nothing is appended to a file whose end may be torn.

use super::Entry;
use crate::AuthError;
use crate::files::write_private;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kanjo_types::{UserId, codec};
use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;
use std::sync::Arc;

const HEADER: &str = "kanjo shared settings 1\n";
const CHECKSUM_BYTES: usize = 8;
/// The size below which a file is not compacted, in bytes.
const COMPACTION_BYTES_MIN: usize = 256 << 10;

/// An entry with its owner.
pub(super) type Record = (UserId, Arc<Entry>);

fn checksum(bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    blake3::hash(bytes).as_bytes().first_chunk().copied().unwrap_or_default()
}

fn encode(records: &[Record], text: &mut String) {
    for (owner, entry) in records {
        let mut bytes = codec::to_bytes(&(owner, &**entry));
        bytes.extend(checksum(&bytes));
        STANDARD.encode_string(bytes, text);
        text.push('\n');
    }
}

fn decode(line: &[u8]) -> Option<Record> {
    let bytes = STANDARD.decode(line.strip_suffix(b"\n")?).ok()?;
    let (bytes, _) = bytes.split_last_chunk().filter(|(bytes, sum)| checksum(bytes) == **sum)?;
    codec::from_bytes(bytes).ok().map(|(owner, entry)| (owner, Arc::new(entry)))
}

#[derive(Debug)]
pub(super) struct LogFile {
    path: PathBuf,
    /// Its size, unless it has to be rewritten.
    bytes: Option<usize>,
    /// Whether it may lack a record that it was given.
    has_failed: bool,
}

impl LogFile {
    /// Reads the intact records, oldest first. Writes nothing, so a full disk prevents no start.
    pub(super) fn open(path: PathBuf) -> Result<(Self, Vec<Record>), AuthError> {
        let content = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            read => read.map_err(AuthError::io(&path))?,
        };
        let lines = content.strip_prefix(HEADER.as_bytes());
        let decoded = lines.unwrap_or(&content).split_inclusive(|it| *it == b'\n').map(decode);
        let decoded: Vec<_> = decoded.collect();
        let damaged = decoded.iter().filter(|it| it.is_none()).count();
        if damaged > 0 {
            tracing::warn!(path = %path.display(), damaged, "skipping damaged lines");
        }
        let bytes = (lines.is_some() && damaged == 0).then_some(content.len());
        Ok((Self { path, bytes, has_failed: false }, decoded.into_iter().flatten().collect()))
    }

    /// Makes the `new` records durable. `all` returns them with the others that are alive, which
    /// take `alive_bytes`.
    pub(super) fn save(
        &mut self,
        new: &[Record],
        alive_bytes: usize,
        all: impl FnOnce() -> Vec<Record>,
    ) -> Result<(), AuthError> {
        if new.is_empty() && !self.has_failed {
            return Ok(());
        }
        self.has_failed = true;
        let mut text = String::new();
        let kept = self.bytes.take().filter(|it| *it < 3 * alive_bytes + COMPACTION_BYTES_MIN);
        if kept.is_some() {
            encode(new, &mut text);
            let append = |mut file: File| file.write_all(text.as_bytes()).and(file.sync_data());
            let appended = File::options().append(true).open(&self.path).and_then(append);
            appended.map_err(AuthError::io(&self.path))?;
        } else {
            text.push_str(HEADER);
            encode(&all(), &mut text);
            write_private(&self.path, text.as_bytes())?;
        }
        (self.bytes, self.has_failed) = (Some(kept.unwrap_or(0) + text.len()), false);
        Ok(())
    }
}
