//! The software attestor: a key and a monotonic counter, stored as files in their own directory.
//!
//! It offers no protection against an attacker who controls the machine: write access allows
//! rolling the counter back, and read access allows signing. It does detect when the guard's
//! directory is restored from a backup without this one, or vice versa.
//!
//! ```text
//!   counter        slot file, synced                  the value at the last sync
//!   counter.unsynced   value u64, checksum; not synced    the current value, unless power was lost
//! ```
//! An fsync per batch would double the cost of signing. The page cache outlives the process, so
//! killing the sentinel and restoring an old record is still detected.

use super::{Attestation, Attestor, AttestorError, AttestorKind};
use crate::double_sign_guard::RecordStore;
use ed25519_zebra::{SigningKey, VerificationKeyBytes};
use kanjo_store::disk::{Disk, DiskFile};
use kanjo_types::Hash;
use sha2::{Digest, Sha256};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Maximum unsynced increments between two syncs, and so the most that a power failure can lose.
pub const UNSYNCED_MAX: u64 = 256;

/// A counter file that is written but never synced.
pub struct UnsyncedCounter {
    file: Arc<dyn DiskFile>,
    count: Option<u64>,
}

fn encode_unsynced(count: u64) -> [u8; 16] {
    let number = count.to_le_bytes();
    let sum = Sha256::new().chain_update(b"kanjo counter.soon").chain_update(number).finalize();
    let mut bytes = number.iter().chain(&sum);
    std::array::from_fn(|_| bytes.next().copied().unwrap_or_default())
}

impl UnsyncedCounter {
    /// Opens or creates the file. A truncated or corrupt value is ignored.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn open(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        let file = match disk.open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => disk.create(path)?,
            opened => opened?,
        };
        let mut bytes = [0; 16];
        let is_read = file.byte_len()? == 16 && file.read_exact_at(&mut bytes, 0).is_ok();
        let (number, _) = bytes.split_at(8);
        let count = number.try_into().map(u64::from_le_bytes).ok();
        let count = count.filter(|count| is_read && encode_unsynced(*count) == bytes);
        Ok(Self { file, count })
    }

    fn write(&self, count: u64) -> io::Result<()> {
        self.file.write_all_at(&encode_unsynced(count), 0)
    }
}

/// A file-based attestor; see the module documentation.
pub struct SoftwareAttestor {
    key: SigningKey,
    counter: Box<dyn RecordStore>,
    unsynced: Option<UnsyncedCounter>,
    count: u64,
}

/// Returns the message that the attestor signs: a domain tag followed by the qualifying data.
#[must_use]
pub fn statement(qualifying: &Hash) -> Vec<u8> {
    [b"kanjo software attestor, proves nothing about hardware: ".as_slice(), &qualifying.0].concat()
}

impl SoftwareAttestor {
    /// Opens an attestor whose durable counter is stored in `counter`. `record` is that store's
    /// latest record; without one the counter starts at zero. Passing `unsynced` enables unsynced
    /// increments.
    ///
    /// # Errors
    /// Returns [`AttestorError::Files`] if the record is not a counter value.
    pub fn open(
        key_seed: [u8; 32],
        counter: Box<dyn RecordStore>,
        record: Option<&[u8]>,
        unsynced: Option<UnsyncedCounter>,
    ) -> Result<Self, AttestorError> {
        let count = match record {
            None => 0,
            Some(record) => {
                let bytes = <[u8; 8]>::try_from(record).map_err(|_| {
                    AttestorError::Files(format!("invalid counter of {} bytes", record.len()))
                })?;
                u64::from_le_bytes(bytes)
            }
        };
        let count = count.max(unsynced.as_ref().and_then(|unsynced| unsynced.count).unwrap_or(0));
        Ok(Self { key: SigningKey::from(key_seed), counter, unsynced, count })
    }

    /// Returns the attestor's public key.
    #[must_use]
    pub fn public(&self) -> [u8; 32] {
        VerificationKeyBytes::from(&self.key).into()
    }
}

impl Attestor for SoftwareAttestor {
    fn kind(&self) -> AttestorKind {
        AttestorKind::Software
    }

    fn count(&mut self) -> Result<u64, AttestorError> {
        Ok(self.count)
    }

    fn advance(&mut self) -> Result<u64, AttestorError> {
        let next = self.count + 1;
        let written = self.counter.write(&next.to_le_bytes());
        written.map_err(|error| AttestorError::Files(format!("cannot write counter: {error}")))?;
        self.count = next;
        Ok(next)
    }

    fn unsynced_max(&self) -> u64 {
        if self.unsynced.is_some() { UNSYNCED_MAX } else { 0 }
    }

    fn advance_unsynced(&mut self) -> Result<u64, AttestorError> {
        let Some(unsynced) = &self.unsynced else { return self.advance() };
        let next = self.count + 1;
        let written = unsynced.write(next);
        written.map_err(|error| {
            AttestorError::Files(format!("cannot write counter.unsynced: {error}"))
        })?;
        self.count = next;
        Ok(next)
    }

    fn attest(&mut self, qualifying: &Hash) -> Result<Attestation, AttestorError> {
        let signature = self.key.sign(&statement(qualifying)).to_bytes();
        Ok(Attestation::Software { key: self.public(), signature })
    }
}
