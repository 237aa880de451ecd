//! Liveness with a broken minority. Faults that end by themselves hide a cluster that merely waits
//! for them to end, so here they last until the other members have made progress.

use super::Cluster;
use crate::collusion::run_for;
use crate::plan::Outage;
use crate::time::{ms, since_start};
use kanjo_replica::failover::is_aligned;
use kanjo_replica::finality::VOTES_AHEAD;
use kanjo_replica::pipeline::IN_FLIGHT_BLOCKS_MAX;
use std::collections::BTreeSet;
use std::time::Duration;

/// Number of heights that a leader can produce without its disk.
const HEIGHTS_WITHOUT_DISK: u64 = VOTES_AHEAD + IN_FLIGHT_BLOCKS_MAX as u64;
/// Number of payments that must be acknowledged after so many heights.
const PAYMENTS_MIN: u64 = 10;
/// Deadline for that progress.
const PROGRESS_TIMEOUT: Duration = ms(10_000);
const POLL_INTERVAL: Duration = ms(5);

impl Cluster {
    /// Returns the leader, unless a crash, a departure or a change of voters is under way.
    pub(crate) fn stable_leader(&self) -> Option<u16> {
        let membership = self.sim.checker.membership()?;
        let is_calm = self.nodes.iter().all(|it| it.dies_at.is_none() && it.leave_result.is_none());
        let leader = self.running().find(|member| member.is_leader())?;
        (is_calm && is_aligned(&leader.raft()?.status(), &membership)).then_some(leader.me)
    }

    /// Chooses as many members as the quorums can spare, usually including the leader.
    fn choose_minority(&self, leader: u16) -> Vec<u16> {
        let Some(membership) = self.sim.checker.membership() else { return Vec::new() };
        let voters = self.running().map(|member| member.me);
        let mut rest: BTreeSet<u16> =
            voters.filter(|it| membership.member(*it).is_some_and(|it| it.votes())).collect();
        let mut minority: Vec<u16> = rest.iter().copied().collect();
        let prefers_leader = self.rng.below(3) > 0;
        minority.sort_by_cached_key(|it| (prefers_leader && *it != leader, self.rng.next_u64()));
        minority.retain(|victim| {
            rest.len() - 1 > membership.voters().count() / 2
                && membership.is_quorum(|it| it != *victim && rest.contains(&it))
                && rest.remove(victim)
        });
        minority
    }

    /// Breaks a minority of a healthy cluster, demands progress, and then ends the faults.
    pub(crate) async fn run_without_minority(&mut self, leader: u16, outage: Outage) {
        let (sim, minority) = (self.sim.clone(), self.choose_minority(leader));
        sim.trace.record(format!("n{leader} leads, and {minority:?} stay broken: {outage:?}"));
        if let (Outage::Down, Some(victim)) = (outage, minority.first()) {
            self.restore_recent_backup(usize::from(*victim)).await;
        }
        minority.iter().for_each(|victim| self.begin_outage(*victim, outage));
        let (began, height) = (since_start(), sim.checker.next_final() + HEIGHTS_WITHOUT_DISK);
        let mut paid = sim.checker.counts().0;
        while sim.checker.counts().0 < paid + PAYMENTS_MIN && sim.checker.violations().is_empty() {
            run_for(self, POLL_INTERVAL).await;
            if sim.checker.next_final() <= height {
                paid = sim.checker.counts().0;
            }
            if since_start() - began > PROGRESS_TIMEOUT {
                let status = self.status_lines().join("\n      ");
                let text = format!("no progress without {minority:?}: {outage:?}\n      {status}");
                sim.checker.report_violation(text);
            }
        }
        sim.trace.record(format!("the outage ends after {:?}", since_start() - began));
        // An operator may reset the machines, which loses the writes that hung.
        if self.rng.below(2) == 0 {
            minority.iter().for_each(|victim| self.crash(usize::from(*victim), None));
        }
        self.end_faults();
    }

    fn begin_outage(&mut self, victim: u16, outage: Outage) {
        match outage {
            Outage::Down => self.crash(usize::from(victim), None),
            Outage::CutOff => self.isolate(victim),
            Outage::Hung(writer) => self.sim.hang_writes(victim, writer, Duration::MAX),
        }
    }
}
