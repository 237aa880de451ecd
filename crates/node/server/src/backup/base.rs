//! The base of a backup: the [snapshot](kanjo_node_data::persist::snapshot) that replaces its
//! oldest blocks.
//!
//! # Invariants
//! - A base is verified from the genesis when it is stored and when it is read, because any holder
//!   of the backup key can write one.

use crate::backup::Error;
use kanjo_backup::Backup;
use kanjo_node_data::config::Config;
use kanjo_node_data::persist::snapshot::format::Manifest;
use kanjo_node_data::persist::snapshot::{
    InvalidSnapshot, Snapshot, SnapshotError, SnapshotFiles, window_ms,
};
use kanjo_store::disk::Disk;
use kanjo_types::{Genesis, codec};
use std::path::Path;
use std::sync::Arc;

impl From<SnapshotError> for Error {
    fn from(error: SnapshotError) -> Self {
        match error {
            SnapshotError::Invalid(InvalidSnapshot::Protocol(error)) => Self::Data(error.into()),
            error => Self::Base(Box::new(error)),
        }
    }
}

impl From<InvalidSnapshot> for Error {
    fn from(error: InvalidSnapshot) -> Self {
        SnapshotError::from(error).into()
    }
}

pub(super) fn files(dir: &Path, disk: impl Disk + 'static, genesis: &Genesis) -> SnapshotFiles {
    SnapshotFiles::new(&Config::new(dir), Arc::new(disk), genesis.chain_id())
}

pub(super) fn store(backup: &Backup, genesis: &Genesis, snapshot: &Snapshot) -> Result<(), Error> {
    let Snapshot { manifest, .. } = snapshot;
    let (_, verifier) = manifest.verify(genesis)?;
    let chunks = (0..manifest.chunks()).map(|number| {
        let chunk = snapshot.chunk(number)?;
        verifier.verify(number, &chunk)?;
        Ok::<_, Error>(chunk)
    });
    backup.write_base(manifest.height(), &codec::to_bytes(manifest), chunks)?;
    let stored = Manifest::decode(&backup.read_base(manifest.height(), None)?)?;
    stored.verify(genesis)?;
    if !stored.has_same_chunks(manifest) || stored.voters.bytes != manifest.voters.bytes {
        return Err(InvalidSnapshot::Manifest("another writer has stored a different one").into());
    }
    Ok(())
}

/// Copies the base at `height` into `files`.
pub(super) fn fetch(
    backup: &Backup,
    genesis: &Genesis,
    height: u64,
    files: &SnapshotFiles,
) -> Result<Snapshot, Error> {
    let manifest = Manifest::decode(&backup.read_base(height, None)?)?;
    let (_, verifier) = manifest.verify(genesis)?;
    files.import(&manifest, &mut |number| {
        let chunk = backup.read_base(height, Some(number))?;
        verifier.verify(number, &chunk)?;
        Ok(vec![chunk])
    })
}

/// Returns the time after which blocks can be restored. Until then, the node could accept a
/// transaction from before `base` a second time.
pub(super) fn restorable_after_ms(base: &Snapshot, genesis: &Genesis) -> u64 {
    base.manifest.at.header.time_ms.saturating_add(window_ms(genesis))
}
