//! Salvage of a member's logs before its start: keeps what is intact, and marks the rest for the
//! [`Scrubber`] to fetch.
//!
//! # Invariants
//! - A loss is recorded before the Raft log loses an entry that may have been acknowledged. The
//!   member then takes part again only through [recovery](crate::recovery).
//! - Every step can be repeated. The member must not start before [`discard_unconfirmed`] has run
//!   to its end, or it could replicate a deposed leader's entry as committed.

use super::scrubber::Store;
use super::{CertifiedEntry, History, Scrubber};
use crate::storage::layout::{certificates_path, log_path};
use kanjo_store::disk::Disk;
use kanjo_store::log::{BlockLog, LogOptions, OpenError, Preparer, salvage};
use kanjo_store::{Block, ChainId};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Limit on the blocks that are fetched to complete the end of a log. A snapshot is faster.
const MISSING_MAX: u64 = 1 << 18;

/// Salvages and opens the Raft log and the certificate log in the directory `data`. Both then reach
/// height `final_below`, which other files show to have been final. Returns `None` if too little is
/// left to continue from.
///
/// # Errors
/// Fails on an I/O error, and if a log is open or is of another chain or format version.
pub fn open_logs(
    disk: &Arc<dyn Disk>,
    data: &Path,
    chain: ChainId,
    options: LogOptions,
    final_below: u64,
    record_loss: &mut dyn FnMut() -> io::Result<()>,
) -> io::Result<Option<[BlockLog; 2]>> {
    let open = |dir: &Path, before_shortening: &mut dyn FnMut() -> io::Result<()>| {
        let salvaged = salvage(&**disk, dir, chain, before_shortening);
        match salvaged.and_then(|()| BlockLog::open(disk.clone(), dir, chain, options)) {
            Ok((log, _)) => Ok(Some(log)),
            Err(OpenError::MissingLastSegment { .. }) => Ok(None),
            Err(error) => Err(io::Error::other(error)),
        }
    };
    let entries = open(&log_path(data), record_loss)?;
    // Losing certificates is not recorded as a loss: Raft's safety does not depend on them, and
    // they can be fetched or signed again.
    let certificates = open(&certificates_path(data), &mut || Ok(()))?;
    let Some((entries, certificates)) = entries.zip(certificates) else { return Ok(None) };
    // Only final blocks are pruned, and Raft could never write those heights again.
    let end = certificates.next_height().max(final_below).max(entries.reader().first_held());
    if entries.next_height() < end {
        record_loss()?;
    }
    // An empty log may have begun at a snapshot, unless the Raft log shows otherwise.
    let starts_at_genesis = entries.next_height() > 0 && entries.reader().first_held() == 0;
    let mut logs = [entries, certificates];
    for log in logs.iter_mut().filter(|log| log.next_height() < end) {
        if (log.next_height() == 0 && !starts_at_genesis) || end - log.next_height() > MISSING_MAX {
            return Ok(None);
        }
        let missing: Vec<Block> = (log.next_height()..end).map(Block::placeholder).collect();
        log.append(&missing.iter().map(Block::as_ref).collect::<Vec<_>>())
            .map_err(io::Error::other)?;
    }
    Ok(Some(logs))
}

/// Discards the entries that may be a deposed leader's. A later frame of the log can replace
/// earlier entries, so losing that frame brings the replaced ones back. From each gap in the Raft
/// log, this walks backwards and turns entries into placeholders until one matches its certificate.
/// With `has_loss`, the end of the log counts as a gap too.
///
/// # Errors
/// Fails on an I/O error.
pub fn discard_unconfirmed(
    history: &History,
    scrubber: &mut Scrubber,
    entries: &Preparer,
    has_loss: bool,
) -> io::Result<()> {
    let heights = history.logs.entries.first_local_height()..history.logs.heights().end;
    scrubber.suspect(heights.end.saturating_sub(1));
    scrubber.examine(history);
    let gaps = scrubber.damaged_in(&[Store::Entries]);
    let known = history.memberships();
    // By Raft's log matching, a confirmed entry vouches for all entries before it.
    let is_confirmed = |height: &u64| {
        let block =
            history.logs.read(*height).and_then(|it| CertifiedEntry::decode(*height, it).ok());
        block.is_some_and(|block| {
            match known.light_client.membership(block.signed.certificate.epoch) {
                _ if block.signed.header.transactions > 0 => block.block().is_ok(),
                // An empty header fits any entry. Only the votes' integrity answers identify the
                // entry, and they can be checked only if the membership lists its binaries.
                Some(voters) => {
                    !voters.measurements.is_empty() && block.verify(&known.light_client).is_ok()
                }
                None => false,
            }
        })
    };
    let ends = gaps.ranges().map(|gap| gap.start).chain(has_loss.then_some(heights.end));
    for end in ends {
        let before = (heights.start.max(1)..end.min(heights.end)).rev();
        let doubtful = before.take_while(|it| !gaps.contains(*it) && !is_confirmed(it));
        let mut doubtful: Vec<Block> = doubtful.map(Block::placeholder).collect();
        while let Some(newest) = doubtful.first().map(|block| block.height) {
            entries.repair(newest, &doubtful)?;
            scrubber.suspect(newest);
            let location = history.logs.entries.location(newest).map_err(io::Error::other)?;
            doubtful.retain(|block| location.is_some_and(|it| block.height < it.segment));
        }
    }
    Ok(())
}

/// Truncates the Raft log at the first damaged entry from `certified_below` on, which no
/// certificate could confirm. Call it at every start: a truncation is not durable by itself.
///
/// # Errors
/// Fails on an I/O error.
pub fn truncate_damaged_tail(
    log: &mut BlockLog,
    certified_below: u64,
    record_loss: &mut dyn FnMut() -> io::Result<()>,
) -> io::Result<()> {
    let is_damaged =
        |it: &u64| log.read_prefix(*it, 0).is_err_and(|it| it.damaged_height().is_some());
    let Some(height) = (certified_below..log.next_height()).find(is_damaged) else { return Ok(()) };
    tracing::warn!(height, "the end of the log is damaged; recovering it from the other members");
    record_loss()?;
    // A segment with a damaged frame cannot be appended to again.
    log.preparer().repair(height, &[])?;
    log.truncate_after(height.checked_sub(1)).map_err(io::Error::other)
}
