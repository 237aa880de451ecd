//! The file `protocol`, which keeps an older release out of a data directory.
//!
//! It holds the active protocol version, and is absent while that is the first. The
//! ledger is the authority, and loading checks it too. But by then, an older release would have
//! opened the logs and the state store, and might have repaired what it took for damage.
//!
//! # Invariants
//! - The file names only a version whose activation is final.

use crate::persist::data::DataError;
use kanjo_runtime::files::Readers;
use kanjo_types::protocol::{self, UnsupportedProtocol};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU8, Ordering};

fn path(dir: &Path) -> PathBuf {
    dir.join("protocol")
}

/// Checks that this build supports the version that `dir` names. A damaged file names none, and is
/// written again when the node starts.
pub fn check(dir: &Path) -> Result<(), DataError> {
    match std::fs::read(path(dir)) {
        Ok(bytes) => parse(&bytes).map_or(Ok(()), |version| Ok(protocol::check(version)?)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(source) => Err(DataError::Io { path: path(dir), source }),
    }
}

/// Returns the file's content. The version appears twice, so that no flipped bit gives another.
fn encode(version: u8) -> String {
    format!("{version} {version}\n")
}

fn parse(bytes: &[u8]) -> Option<u8> {
    (protocol::FIRST..=u8::MAX).find(|version| encode(*version).as_bytes() == bytes)
}

/// The protocol version of the blocks after the newest final one.
pub struct ActiveProtocol {
    dir: PathBuf,
    version: AtomicU8,
}

impl ActiveProtocol {
    /// Starts at the first version; [`Self::advance`] sets that of an opened ledger.
    pub fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), version: AtomicU8::new(protocol::FIRST) }
    }

    /// Returns the protocol version that is in force.
    pub fn get(&self) -> u8 {
        self.version.load(Ordering::Acquire)
    }

    /// Records the version of a membership that is final, and checks that this build supports it.
    pub fn advance(&self, version: u8) -> Result<(), UnsupportedProtocol> {
        if self.version.fetch_max(version, Ordering::AcqRel) < version {
            tracing::info!(event = "protocol_active", version, "a protocol version is active");
            let text = encode(version);
            // On a full disk the node must go on. Its next start writes the file.
            if let Err(error) =
                kanjo_runtime::files::replace(&path(&self.dir), text.as_bytes(), Readers::Anyone)
            {
                tracing::warn!(%error, "cannot record the protocol version in the data directory");
            }
        }
        protocol::check(version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_refused_after_an_unknown_version_but_not_after_a_flipped_bit() {
        let dir = tempfile::tempdir().unwrap();
        let active = ActiveProtocol::new(dir.path());
        assert_eq!(active.advance(protocol::FIRST), Ok(()));
        assert!(check(dir.path()).is_ok());
        assert_eq!(active.advance(77), Err(UnsupportedProtocol(77)));
        assert!(matches!(check(dir.path()), Err(DataError::Protocol(UnsupportedProtocol(77)))));
        for bit in 0..8 * encode(77).len() {
            let mut bytes = encode(77).into_bytes();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(parse(&bytes), None);
        }
    }
}
