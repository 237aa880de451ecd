//! Key escrow for a sentinel that is out of its node's reach.
//!
//! Such a node cannot back up its vote key. Whoever sets up both directories encrypts the
//! sentinel's files to the restore key, and leaves the result among the node's files. The node
//! backs it up, and cannot read it.

use crate::backup::Error;
use kanjo_backup::{BackupError, BackupKey, Damage, RestoreKey};
use kanjo_integrity::directory::{PORTABLE_FILES, portable_files};
use kanjo_runtime::files::Readers;
use std::path::Path;
use std::{fs, io};
use zeroize::Zeroizing;

const FILE: &str = "sentinel-escrow.key";

/// Stores the keys of the sentinel in `sentinel` in the data directory `dir`, so that only the
/// restore key that belongs to `key` can read them. A sentinel that cannot be restored, such as one
/// with a TPM, is left out.
///
/// # Errors
/// Fails if a file cannot be read or written.
pub fn escrow_sentinel(dir: &Path, sentinel: &Path, key: &BackupKey) -> Result<(), Error> {
    let mut files = Zeroizing::new(Vec::new());
    for name in portable_files(sentinel)? {
        let path = sentinel.join(name);
        files.push(fs::read(&path).map_err(BackupError::io(&path))?);
    }
    if !files.is_empty() {
        let path = dir.join(FILE);
        kanjo_runtime::files::replace(&path, &key.escrow(&files)?, Readers::Owner)
            .map_err(BackupError::io(&path))?;
    }
    Ok(())
}

/// Returns whether `dir` has an escrow that the restore key of `key` can read.
pub(super) fn exists(dir: &Path, key: &BackupKey) -> bool {
    fs::read(dir.join(FILE)).is_ok_and(|escrow| key.is_recipient_of(&escrow))
}

/// Returns the contents of the [`PORTABLE_FILES`] from the escrow in `dir`. Returns none if there
/// is no escrow for this key.
pub(super) fn open(dir: &Path, key: &RestoreKey) -> Result<Zeroizing<Vec<Vec<u8>>>, BackupError> {
    let path = dir.join(FILE);
    let escrow = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        read => read.map_err(BackupError::io(&path))?,
    };
    if !key.backup_key().is_recipient_of(&escrow) {
        return Ok(Zeroizing::default());
    }
    let files = key.open_escrow(&escrow).filter(|files| files.len() == PORTABLE_FILES.len());
    files.ok_or_else(|| BackupError::Damaged { object: FILE.to_owned(), damage: Damage::Malformed })
}
