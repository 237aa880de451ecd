//! How the members come to agree on the ledger's [timelines](kanjo_api::timeline).
//!
//! The set of restores only grows, and every report carries it. A member that has lost its state
//! takes it from its peers before it takes any block from them.
//!
//! # Invariants
//! - A single peer cannot make an intact member disown a block that it has certified.
//! - A recovering member that has blocks which a restore abandoned stops before it takes part, and
//!   the others do not treat those blocks as a fork. If an intact member has such blocks, that is a
//!   fork, and all members stop.

use super::{LocalState, Recovery, Report, Reports};
use kanjo_api::timeline::{Restore, Timelines};
use std::collections::BTreeSet;

/// Maximum number of restores that a member takes from its peers.
const RESTORES_MAX: usize = 1_024;

impl Recovery {
    /// Sets the timelines that the member has stored.
    #[must_use]
    pub fn with_timelines(self, timelines: Timelines) -> Self {
        Self { timelines, ..self }
    }

    /// Returns the timelines. They must be durable before the member acts or reports again.
    #[must_use]
    pub fn timelines(&self) -> &Timelines {
        &self.timelines
    }

    /// Returns the last block that this member may keep, if it is recovering and its peers know a
    /// restore that has abandoned its newest block. It must then not [step](Self::step).
    #[must_use]
    pub fn abandoned_after(&self, height: u64, time_ms: u64, reports: &Reports) -> Option<u64> {
        self.watermark.loss?;
        let unknown = reports.values().flat_map(|it| it.timelines.0.difference(&self.timelines.0));
        unknown.filter(|it| it.abandons(height, time_ms)).map(|it| it.height).min()
    }

    /// Returns whether a recovering peer has blocks beyond a restore that it has not accepted yet.
    #[must_use]
    pub fn may_be_abandoned(&self, report: &Report) -> bool {
        let height = report.tip.as_ref().map_or(0, |tip| tip.height);
        let mut unknown = self.timelines.0.difference(&report.timelines.0);
        !report.is_intact && unknown.any(|restore| restore.height < height)
    }

    pub(super) fn record_restores(&mut self, local: &LocalState, reports: &Reports) {
        let is_known_to_majority = |restore: &Restore| {
            let knows =
                |it: &&u16| reports.get(it).is_some_and(|it| it.timelines.0.contains(restore));
            local.voters.iter().any(|set| set.iter().filter(knows).count() > set.len() / 2)
        };
        for restore in reports.values().flat_map(|it| it.timelines.0.iter().take(RESTORES_MAX)) {
            let is_credible = self.watermark.loss.is_some()
                || restore.height >= local.persisted_to.saturating_sub(1)
                || is_known_to_majority(restore);
            if is_credible && self.timelines.0.len() < RESTORES_MAX {
                self.timelines.0.insert(*restore);
            }
        }
    }

    /// Starts the timeline in which the members of `reports` continue a log that ends at `last`.
    /// Returns the peers that have not stored it yet.
    pub(super) fn begin_timeline(
        &mut self,
        reports: &Reports,
        last: u64,
        now_ms: u64,
    ) -> BTreeSet<u16> {
        // The timelines share only the certified blocks. The lost members may have finalised other
        // blocks in place of the uncertified entries.
        let certified = |it: &Report| {
            it.persisted_to.saturating_sub(1).max(it.tip.as_ref().map_or(0, |tip| tip.height))
        };
        let height = reports.values().map(certified).max().unwrap_or(0).min(last);
        // An operator accepts the loss on several members in turn. They share one new timeline.
        let current = Restore { timeline: self.timelines.current(), height };
        let is_begun = reports.values().any(|report| report.accepted == Some(current));
        let restore = if is_begun { current } else { self.timelines.begin(height, now_ms) };
        self.accepted = Some(restore);
        let uninformed = reports.iter().filter(|(_, it)| !it.timelines.0.contains(&restore));
        uninformed.map(|(number, _)| *number).filter(|it| *it != self.identity.number).collect()
    }
}
