//! Certificate writer: persists certificates asynchronously after finality, with group commit.
//!
//! Payments do not wait for this write. A certificate lost in a power failure can be rebuilt,
//! because the entry is in the Raft log and a sentinel will sign the same header again.
//!
//! # Invariants
//! - [`ControlState::persisted_to`] advances only once the certificates below it are durable.
//! - A certificate is written only after its entry. A majority can commit an entry while this
//!   member's own write of it hangs, and a crash must not look like a damaged log then.

use super::ControlState;
use kanjo_proof::light_client::SignedHeader;
use kanjo_store::BlockRef;
use kanjo_store::log::{AppendError, BlockLog, LogReader};
use kanjo_types::codec;
use openraft::AsyncRuntime;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Time for which certificates are collected into one write.
pub const GROUP_COMMIT_DELAY: Duration = Duration::from_millis(25);
/// Maximum number of certificates in one write.
pub const GROUP_MAX: usize = 1_024;
/// Retry interval while the disk is full.
const DISK_FULL_RETRY: Duration = Duration::from_millis(200);

/// What the driver does after [`write()`].
#[derive(Debug)]
pub enum Step {
    /// The certificates are durable: tell finality, and pass their blocks on.
    Persisted,
    /// Their entries are not durable yet: write the same group again after this time.
    AwaitEntries(Duration),
    /// The disk is full: write the same group again after this time, unless the member stops.
    Retry(Duration, AppendError),
    /// The disk has failed: stop the member.
    Fail(AppendError),
}

/// Appends a group of certificates to `log`, once the Raft log `entries` has reached them.
/// Blocks on disk I/O.
#[must_use]
pub fn write<R: AsyncRuntime>(
    state: &ControlState<R>,
    log: &mut BlockLog,
    entries: &LogReader,
    group: &[&SignedHeader],
) -> Step {
    if group.last().is_some_and(|last| last.header.height >= entries.next_height()) {
        return Step::AwaitEntries(GROUP_COMMIT_DELAY / 5);
    }
    let encoded: Vec<Vec<u8>> = group.iter().map(|signed| codec::to_bytes(*signed)).collect();
    let blocks = group.iter().zip(&encoded).map(|(signed, bytes)| BlockRef {
        height: signed.header.height,
        header_hash: signed.header.hash().0,
        bytes,
    });
    let appended = log.append(&blocks.collect::<Vec<_>>());
    let is_full = matches!(appended, Err(AppendError::DiskFull { .. }));
    state.certificates_blocked.store(is_full, Ordering::Release);
    match appended {
        Ok(_) => {
            state.persisted_to.store(log.next_height(), Ordering::Release);
            Step::Persisted
        }
        Err(error) if is_full => Step::Retry(DISK_FULL_RETRY, error),
        Err(error) => Step::Fail(error),
    }
}
