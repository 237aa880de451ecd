//! Erasure of payee names from a backup, and from what is restored from it.

use crate::backup::Error;
use crate::backup::source::Session;
use kanjo_api::payee_name::PAYEE_NAME;
use kanjo_backup::{Backup, BackupError, BackupKey, Record, Target, Tip};
use kanjo_consensus::entry::{Content, Entry};
use kanjo_node_data::clock::{Clock as _, SystemClock};
use kanjo_node_data::query::payee_names;
use kanjo_types::stored::{Block, decode_block};
use kanjo_types::{ChainId, UserId};
use std::collections::BTreeSet;
use std::path::Path;

/// Time for which replaced names stay in a backup, so that a restore that reads them can finish.
const GRACE_MS: u64 = 86_400_000;
/// Time before which a node has deleted an erased name from its own files: twice that of a sweep.
const SWEEP_MS: u64 = 7_200_000;

/// Deletes from a backup the versions of the payee names of the node in `dir` that were replaced
/// more than a day ago.
///
/// # Errors
/// Returns [`Error`], for example without the permission to delete; the backup stays valid.
pub fn purge_names(dir: &Path, target: &Target, key: &BackupKey) -> Result<(), Error> {
    let before_ms = SystemClock.read().wall_ms.saturating_sub(GRACE_MS);
    Ok(Session::open(dir, target, key)?.writer.purge_files(payee_names::DIRECTORY, before_ms)?)
}

fn block_of(record: Record, chain: ChainId) -> Option<Block> {
    if record.certificate.is_none() {
        return decode_block(&record.entry, chain).ok();
    }
    let entry = Entry::decode(record.tip.height, record.entry.into()).ok()?;
    let Content::Block(block) = entry.content() else { return None };
    decode_block(block, chain).ok()
}

/// Returns the users whose payee names a restore to `tip` must leave out: those that later blocks
/// erase, and those that the node may not yet have deleted. It reads past damaged objects, because
/// those are a reason to restore an earlier block.
pub(super) fn erased_names(backup: &Backup, tip: Tip) -> Result<BTreeSet<UserId>, BackupError> {
    let mut users = BTreeSet::new();
    for record in backup.intact_blocks_since(tip.time_ms.saturating_sub(SWEEP_MS))? {
        let Some(block) = block_of(record?, backup.ledger().chain) else { continue };
        for row in block.entries.iter().flat_map(|entry| &entry.rows) {
            let kanjo_types::Record::Attribute(it) = &row.record else { continue };
            if it.name == PAYEE_NAME && it.erased_ms.is_some() {
                users.insert(it.user);
            } else if it.name == PAYEE_NAME && block.header.height <= tip.height {
                users.remove(&it.user);
            }
        }
    }
    Ok(users)
}
