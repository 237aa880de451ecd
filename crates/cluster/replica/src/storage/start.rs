//! The start of a member: [`decide`] chooses, from the state of its disk, whether it loads its
//! state or is repaired first.
//!
//! ```text
//!  open the files ──▶ decide ── Load ──▶ load the state ──▶ start Raft, and recover after a loss
//!    ▲     │            │ Repair               │
//!    │     │ damage     ▼                      │ damage
//!    │     └────────▶ repair from the peers ◀──┘
//!    └──────────────────┘
//! ```
//! Damage inside a file shows only when that file is read, so opening and [loading](super::load)
//! can ask for a repair too. Whether the member may vote afterwards depends on its peers, and is
//! left to [recovery](crate::recovery).
//!
//! # Invariants
//! - A member never loads from logs that end below a block which its disk shows to have been final.
//! - A repair that a crash has interrupted is finished before anything is loaded.

use std::ops::Range;

/// What a starting member finds on its disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DiskState {
    /// A repair has moved some of its files aside. Opening the rest would create them again.
    SettingAside,
    /// Its files are open.
    Open(Contents),
}

/// How far a member's files reach.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contents {
    /// Whether a salvage of the logs has begun and not ended.
    pub is_salvaging: bool,
    /// The heights that the Raft log holds, here or in an archive.
    pub entries: Range<u64>,
    /// The heights that the certificate log holds.
    pub certificates: Range<u64>,
    /// The height of the state store's last flush.
    pub flushed: Option<u64>,
    /// The highest height in the index.
    pub indexed: Option<u64>,
}

/// The way in which a member starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// It loads the state at its last certificate.
    Load {
        /// Whether a snapshot must stand in for the first blocks or certificates.
        needs_snapshot: bool,
    },
    /// It repairs its logs, and then starts again.
    Repair(RepairReason),
}

/// The reason why a member cannot load from its logs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RepairReason {
    /// A crash has interrupted the last repair.
    #[error("a repair was interrupted")]
    Interrupted,
    /// There are certificates for blocks that the Raft log lacks.
    #[error("the log ends below height {entries}, but certificates go up to {certificates}")]
    MissingEntries {
        /// The height after the last entry.
        entries: u64,
        /// The height after the last certificate.
        certificates: u64,
    },
    /// The certificate of a block that was final is missing.
    #[error("{} of height {} is ahead of the certificates", .0.source, .0.height)]
    MissingCertificates(Evidence),
}

/// Data that shows that a block was final.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Evidence {
    /// The name of the data: the state store, the index, or a pruned block.
    pub source: &'static str,
    /// The height of the block.
    pub height: u64,
}

/// Decides how a member starts.
#[must_use]
pub fn decide(disk: &DiskState) -> Start {
    let Contents { entries, certificates, flushed, indexed, .. } = match disk {
        DiskState::SettingAside | DiskState::Open(Contents { is_salvaging: true, .. }) => {
            return Start::Repair(RepairReason::Interrupted);
        }
        DiskState::Open(contents) => contents,
    };
    if entries.end < certificates.end {
        let reason =
            RepairReason::MissingEntries { entries: entries.end, certificates: certificates.end };
        return Start::Repair(reason);
    }
    // Only final blocks are pruned, and Raft would never write their certificates again.
    let pruned = (entries.start > certificates.end)
        .then(|| Evidence { source: "the pruned block", height: entries.start - 1 });
    if let Some(evidence) = evidence_of_lost_blocks(certificates.end, *flushed, *indexed).or(pruned)
    {
        return Start::Repair(RepairReason::MissingCertificates(evidence));
    }
    Start::Load { needs_snapshot: entries.start > 0 || certificates.start > 0 }
}

/// Returns the data that shows that a log has lost its tail. The state store and the index are
/// written after finality, so neither can otherwise cover a block at or above the log's
/// `next_height`. A standalone node has no peers, so it then refuses to start.
#[must_use]
pub fn evidence_of_lost_blocks(
    next_height: u64,
    flushed: Option<u64>,
    indexed: Option<u64>,
) -> Option<Evidence> {
    let ahead = |source, height: Option<u64>| {
        Some(Evidence { source, height: height.filter(|height| *height >= next_height)? })
    };
    ahead("the state store", flushed).or_else(|| ahead("the index", indexed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disk_decides_how_a_member_starts() {
        let load = Start::Load { needs_snapshot: false };
        let with_snapshot = Start::Load { needs_snapshot: true };
        let short = |entries, certificates| {
            Start::Repair(RepairReason::MissingEntries { entries, certificates })
        };
        let ahead = |source, height| {
            Start::Repair(RepairReason::MissingCertificates(Evidence { source, height }))
        };
        // The case, the entries, the certificates, the flushed and the indexed height, the start.
        let cases = [
            ("new or wiped", 0..0, 0..0, None, None, load),
            ("stopped cleanly", 0..9, 0..9, Some(8), Some(8), load),
            ("crashed", 0..9, 0..7, Some(3), Some(5), load),
            ("no derived data", 0..9, 0..9, None, None, load),
            ("pruned blocks", 4..9, 0..9, Some(8), Some(8), with_snapshot),
            ("pruned certificates", 0..9, 4..9, Some(8), Some(8), with_snapshot),
            ("joined from a snapshot", 4..9, 4..9, None, None, with_snapshot),
            ("lost an entry", 0..8, 0..9, None, None, short(8, 9)),
            ("lost all entries", 0..0, 4..9, Some(8), Some(8), short(0, 9)),
            ("lost a flushed block", 0..9, 0..8, Some(8), Some(7), ahead("the state store", 8)),
            ("lost an indexed block", 4..8, 4..8, Some(7), Some(8), ahead("the index", 8)),
            ("lost a pruned block's", 4..9, 0..3, None, None, ahead("the pruned block", 3)),
            ("lost none of the pruned", 4..9, 0..4, None, None, with_snapshot),
            ("lost both logs", 0..0, 0..0, Some(0), Some(0), ahead("the state store", 0)),
        ];
        let interrupted = Start::Repair(RepairReason::Interrupted);
        for (case, entries, certificates, flushed, indexed, start) in cases {
            let found = Contents { is_salvaging: false, entries, certificates, flushed, indexed };
            assert_eq!(decide(&DiskState::Open(found.clone())), start, "{case}");
            let salvaging = Contents { is_salvaging: true, ..found };
            assert_eq!(decide(&DiskState::Open(salvaging)), interrupted, "{case}");
        }
        assert_eq!(decide(&DiskState::SettingAside), interrupted);
    }
}
