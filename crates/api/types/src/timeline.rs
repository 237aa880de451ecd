//! Timelines: which history of a ledger a height belongs to. The model is PostgreSQL's.
//!
//! A restore can lose blocks, and new blocks then take their heights. Each restore therefore starts
//! a timeline, and whatever names a height also names its timeline:
//! ```text
//!  timeline 0   1 ─ 2 ─ 3 ─ 4 ─ 5      a client at block 5 of timeline 0 is told
//!  timeline 77           ╰─ 4 ─ 5 ─ 6  that the last common block is 3
//! ```
//! # Invariants
//! - A common height is never too high. If in doubt it is lower, and the client reads blocks again.
//! - A restore does not change the event ids of the blocks that it keeps.

use crate::ErrorBody;
use crate::events::EventId;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use utoipa::ToSchema;

/// Response header: the current timeline. A query that has it is refused on any other timeline.
pub const TIMELINE_HEADER: &str = "kanjo-timeline";
/// The problem code of a request from a timeline that has ended.
pub const LEDGER_RESTORED: &str = "ledger_restored";

/// A restore of the ledger, after which blocks may have been lost.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    BorshSerialize,
    BorshDeserialize,
    ToSchema,
)]
pub struct Restore {
    /// The timeline that it started. The number is its time, in milliseconds since 1970-01-01 UTC.
    pub timeline: u64,
    /// The last block that it kept.
    pub height: u64,
}

impl Restore {
    /// Returns whether a block with this height and time is older than the restore, and not kept.
    #[must_use]
    pub fn abandons(&self, height: u64, time_ms: u64) -> bool {
        self.height < height && time_ms < self.timeline
    }
}

/// The restores of a ledger, oldest first. Before the first one, the timeline is 0.
#[derive(
    Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, BorshSerialize, BorshDeserialize,
)]
pub struct Timelines(pub BTreeSet<Restore>);

impl Timelines {
    /// Returns the current timeline.
    #[must_use]
    pub fn current(&self) -> u64 {
        self.0.last().map_or(0, |restore| restore.timeline)
    }

    /// Starts a timeline after block `height`. It follows all others, even if the clock went back.
    pub fn begin(&mut self, height: u64, now_ms: u64) -> Restore {
        let restore = Restore { timeline: now_ms.max(self.current().saturating_add(1)), height };
        self.0.insert(restore);
        restore
    }

    /// Returns the id of the end of block `height`, with the timeline in which it was made.
    #[must_use]
    pub fn end_of_block(&self, height: u64) -> EventId {
        let restore = self.0.iter().rfind(|restore| restore.height < height);
        EventId::end_of_block(height).in_timeline(restore.map_or(0, |restore| restore.timeline))
    }

    /// Returns the last block that `timeline` is known to share with the current one, or `None` if
    /// it is the current one. A timeline that began after the restored backup was made is unknown,
    /// and shares only the genesis for certain.
    #[must_use]
    pub fn common_height(&self, timeline: u64) -> Option<u64> {
        if timeline != 0 && self.0.iter().all(|restore| restore.timeline != timeline) {
            return Some(0);
        }
        self.0.iter().filter(|it| it.timeline > timeline).map(|it| it.height).min()
    }

    /// Returns the problem for a client whose timeline ended after block `common_height`.
    #[must_use]
    pub fn problem(&self, common_height: u64) -> ErrorBody {
        let resume_after = self.end_of_block(common_height);
        let detail = format!(
            "The ledger was restored, and is now on timeline {}. Whatever you have seen of blocks \
            above {common_height} may be lost, acknowledged payments too. Reconcile that, and \
            resume events after {resume_after}.",
            self.current()
        );
        let resume_after = Some(Box::new(resume_after));
        ErrorBody { resume_after, ..ErrorBody::new(409, LEDGER_RESTORED, detail) }
    }
}

/// Returns the text form of a cursor: `PLACE@TIMELINE`, or `PLACE` alone in timeline 0.
#[must_use]
pub fn join_cursor(place: impl std::fmt::Display, timeline: u64) -> String {
    if timeline == 0 { place.to_string() } else { format!("{place}@{timeline}") }
}

/// Reverses [`join_cursor`], and also accepts `@0`. Returns `None` for a malformed timeline.
#[must_use]
pub fn split_cursor(text: &str) -> Option<(&str, u64)> {
    let (place, timeline) = text.split_once('@').unwrap_or((text, "0"));
    Some((place, timeline.parse().ok().filter(|it: &u64| it.to_string() == timeline)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// The model is a chain in which every block is the id that it was first given.
        #[test]
        fn an_id_is_accepted_exactly_if_its_block_was_kept(
            steps in prop::collection::vec((0..6usize, 0..9usize, 0..5u64), 1..6),
        ) {
            let (mut timelines, mut chain) = (Timelines::default(), vec![EventId::START]);
            let mut seen = Vec::new();
            for (grown, lost, now_ms) in steps {
                for _ in 0..grown {
                    let id = EventId::end_of_block(chain.len() as u64);
                    chain.push(id.in_timeline(timelines.current()));
                    seen.push(chain.clone());
                }
                chain.truncate(chain.len().saturating_sub(lost).max(1));
                timelines.begin(chain.len() as u64 - 1, now_ms);
            }
            prop_assert!(chain.iter().all(|id| timelines.end_of_block(id.height) == *id));
            for old in seen {
                let shared = old.iter().zip(&chain).take_while(|(a, b)| a == b).count() as u64;
                let id = old.last().unwrap();
                let common = timelines.common_height(id.timeline).unwrap();
                prop_assert_eq!(common.min(id.height), shared - 1);
            }
            prop_assert_eq!(timelines.common_height(timelines.current()), None);
            prop_assert_eq!(timelines.common_height(99), Some(0));
        }
    }
}
