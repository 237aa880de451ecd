//! A member's view of who holds which partitions, from the statuses that executors broadcast.
//!
//! Two holders that disagree cannot say which is right. After such a *dispute* the leader places
//! one more copy. Once enough holders agree, those that differ lose their partitions for a time.
//! So does an executor that does not rebuild what it is assigned.

use super::endorse;
use super::placement::{Capacities, Loads, Placement, revise};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_proof::StateTree;
use kanjo_types::record::PARTITIONS;
use kanjo_types::shard::{Partitions, SHARDED_TABLES};
use kanjo_types::stored::{Entry, Row};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Silence after which an executor that is still connected counts as lost.
pub(super) const SILENT_AFTER: Duration = Duration::from_secs(3);
/// Time for which a holder that gave a wrong response is avoided, and extra copies are kept.
const DISTRUST: Duration = Duration::from_secs(600);
/// Time for which failures must go on to be a dispute. By then a silent holder counts as lost.
const DISPUTE_AFTER: Duration = SILENT_AFTER;
/// Length of a pause from which a member is not ready. Clients retry through a shorter one.
const PAUSE_GRACE: Duration = Duration::from_secs(3);
/// Limit on the copies that disputes add, which take memory.
const EXTRA_COPIES_MAX: usize = 2;
/// Time in which an executor must rebuild its partitions, and the addition per row of the ledger.
const REBUILD_TIMEOUT: Duration = Duration::from_secs(30);
const REBUILD_US_PER_ROW: u64 = 50;
/// Half-life of the measured load.
const LOAD_HALF_LIFE: Duration = Duration::from_secs(10);
/// The load of an empty, idle partition, in rows. It keeps small ledgers evenly divided.
const LOAD_BASE: u64 = 1_000;

/// The message on [`Topic::Placement`](kanjo_transport::bus::Topic::Placement).
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct ShardStatus {
    /// The partitions that the sender holds.
    pub held: Partitions,
    /// Its capacity in cores, or 0 while it cannot endorse.
    pub capacity: u16,
    /// Whether it has seen a dispute recently. A holder may lie to some members only.
    pub has_dispute: bool,
    /// The placement that it follows. Only the leader's is adopted.
    pub placement: Placement,
}

/// See the [module](self). Its times are those of
/// [`ControlState::uptime`](crate::control::ControlState::uptime).
pub struct ShardView {
    me: u16,
    copies: u16,
    pub(super) own: ShardStatus,
    /// The statuses of the other executors that are alive, and when they arrived.
    peers: BTreeMap<u16, (ShardStatus, Duration)>,
    /// The rows of each sharded table, by partition.
    rows: [Loads; 3],
    /// The balances written recently, and when their counts were last halved.
    writes: (Loads, Duration),
    /// The copies that disputes have added, and the time of the last.
    extra_copies: (usize, Duration),
    distrusted: BTreeMap<u16, Duration>,
    /// Since when each executor has lacked partitions that are assigned to it.
    lacking_since: BTreeMap<u16, Duration>,
    /// The first and the last of the recent failures that no move explains.
    failing: Option<(Duration, Duration)>,
    /// Since when a partition has had too few holders for a block.
    paused_since: Option<Duration>,
}

impl ShardView {
    pub(super) fn new(me: u16, copies: u16) -> Self {
        let (own, peers, extra_copies, distrusted, lacking_since, failing) = Default::default();
        let (rows, writes) = ([[0; PARTITIONS]; 3], ([0; PARTITIONS], Duration::ZERO));
        Self {
            me,
            copies,
            own,
            peers,
            rows,
            writes,
            extra_copies,
            distrusted,
            lacking_since,
            failing,
            paused_since: None,
        }
    }

    /// Records another executor's status.
    pub fn receive(&mut self, from: u16, status: ShardStatus, now: Duration) {
        self.peers.insert(from, (status, now));
    }

    fn statuses(&self) -> impl Iterator<Item = (u16, &ShardStatus)> + Clone {
        let peers = self.peers.iter().map(|(member, (status, _))| (*member, status));
        peers.chain([(self.me, &self.own)])
    }

    /// Returns the executors that can endorse, with their partitions.
    pub fn holders(&self) -> impl Iterator<Item = (u16, Partitions)> + Clone {
        self.statuses().filter(|(_, it)| it.capacity > 0).map(|(member, it)| (member, it.held))
    }

    /// Returns the other holders of a partition.
    #[must_use]
    pub fn holders_of(&self, partition: u16) -> Vec<u16> {
        let others =
            self.holders().filter(|(member, held)| *member != self.me && held.contains(partition));
        others.map(|(member, _)| member).collect()
    }

    /// Returns the members that hold all of `partitions`, this one first and distrusted ones last.
    #[must_use]
    pub fn holders_of_all(&self, partitions: Partitions) -> Vec<u16> {
        let holders = self.statuses().filter(|(_, status)| (partitions - status.held).is_empty());
        let mut holders: Vec<u16> = holders.map(|(member, _)| member).collect();
        // Each member starts after itself, which spreads the queries.
        holders.sort_by_key(|it| (self.distrusted.contains_key(it), it.wrapping_sub(self.me)));
        holders
    }

    /// Returns the partitions that `member` holds, or `None` if it has not been heard from.
    #[must_use]
    pub fn held_by(&self, member: u16) -> Option<Partitions> {
        self.statuses().find(|(other, _)| *other == member).map(|(_, status)| status.held)
    }

    /// Returns the partitions that `member` is to hold.
    #[must_use]
    pub fn assigned_to(&self, member: u16) -> Partitions {
        self.own.placement.get(&member).copied().unwrap_or_default()
    }

    /// Returns whether there is a placement, and every executor in it has its partitions.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        !self.own.placement.is_empty() && self.incomplete().is_empty()
    }

    fn lacking(&self, member: u16) -> Partitions {
        self.assigned_to(member) - self.held_by(member).unwrap_or_default()
    }

    /// Returns the partitions that an executor is to hold but does not.
    fn incomplete(&self) -> Partitions {
        let lacking = self.own.placement.keys().map(|member| self.lacking(*member));
        lacking.fold(Partitions::NONE, |all, some| all | some)
    }

    /// Returns the partitions that this member holds needlessly, now that their holders are ready.
    pub(super) fn surplus(&self) -> Partitions {
        let placed = Partitions::covered(self.own.placement.values().copied(), self.copies.into());
        (self.own.held & placed) - self.assigned_to(self.me) - self.incomplete()
    }

    /// Returns the numbers of users, wallets and wallet states in `partitions`.
    #[must_use]
    pub fn rows(&self, partitions: Partitions) -> [u64; 3] {
        self.rows
            .each_ref()
            .map(|rows| partitions.iter().filter_map(|it| rows.get(usize::from(it))).sum())
    }

    /// Records the state after a block with these entries, or after a move.
    pub(super) fn measure(&mut self, trees: &StateTree, entries: &[Entry]) {
        self.own.held = Partitions::ALL - trees.foreign();
        for (table, rows) in SHARDED_TABLES.into_iter().zip(&mut self.rows) {
            (0..)
                .zip(rows)
                .for_each(|(partition, rows)| *rows = trees.leaves(table, partition) - 1);
        }
        for state in entries.iter().flat_map(|entry| &entry.rows).filter_map(Row::state) {
            let partition = kanjo_types::record::RowKey::wallet(state.wallet).partition();
            self.writes.0.get_mut(usize::from(partition)).into_iter().for_each(|count| *count += 1);
        }
    }

    /// Forgets what is out of date.
    pub(super) fn expire(&mut self, reachable: &BTreeSet<u16>, now: Duration) {
        self.peers.retain(|member, (_, at)| reachable.contains(member) && now < *at + SILENT_AFTER);
        self.failing = self.failing.filter(|_| self.is_complete());
        let lacking = self
            .own
            .placement
            .keys()
            .filter(|it| self.held_by(**it).is_some() && !self.lacking(**it).is_empty());
        self.lacking_since =
            lacking.map(|it| (*it, *self.lacking_since.get(it).unwrap_or(&now))).collect();
        self.distrusted.retain(|_, at| now < *at + DISTRUST);
        if now >= self.extra_copies.1 + DISTRUST {
            (self.extra_copies.0, self.own.has_dispute) = (0, false);
        }
        if now >= self.writes.1 + LOAD_HALF_LIFE {
            self.writes = (self.writes.0.map(|count| count / 2), now);
        }
    }

    /// Returns whether every partition has at least `copies` holders.
    fn has_copies(&self, copies: usize) -> bool {
        Partitions::covered(self.holders().map(|(_, held)| held), copies) == Partitions::ALL
    }

    /// Records whether every partition has enough holders for a block.
    pub(super) fn check_coverage(&mut self, endorsers_needed: usize, now: Duration) {
        self.paused_since =
            (!self.has_copies(endorsers_needed)).then(|| self.paused_since.unwrap_or(now));
    }

    /// Returns whether a lack of holders has prevented blocks for several seconds.
    #[must_use]
    pub fn is_paused(&self, now: Duration) -> bool {
        self.paused_since.is_some_and(|since| now >= since + PAUSE_GRACE)
    }

    /// Records a failure to get rows or endorsements. Failures that go on although all holders are
    /// in place are a dispute.
    pub(super) fn note_failure(&mut self, now: Duration) {
        let recent =
            self.failing.filter(|(_, last)| now < *last + endorse::TIMEOUT + DISPUTE_AFTER);
        self.failing = self.is_complete().then(|| (recent.map_or(now, |(first, _)| first), now));
        if self.failing.take_if(|(first, _)| now >= *first + DISPUTE_AFTER).is_none() {
            return;
        }
        let is_tried = self.has_copies(usize::from(self.copies) + self.extra_copies.0);
        self.extra_copies =
            (EXTRA_COPIES_MAX.min(self.extra_copies.0 + usize::from(is_tried)), now);
        self.own.has_dispute = true;
    }

    /// Records that `member` has contradicted enough other holders.
    pub(super) fn distrust(&mut self, member: u16, now: Duration) {
        self.distrusted.insert(member, now);
        self.extra_copies.0 = 0;
    }

    /// Adopts the placement of the leader, if it has one.
    pub(super) fn follow(&mut self, leader: u16) {
        if let Some((status, _)) =
            self.peers.get(&leader).filter(|(it, _)| !it.placement.is_empty())
        {
            self.own.placement.clone_from(&status.placement);
        }
    }

    /// Revises the placement, as the leader.
    pub(super) fn lead(&mut self, endorsers_needed: usize, now: Duration) {
        let rows: u64 = self.rows(Partitions::ALL).iter().sum();
        let timeout = REBUILD_TIMEOUT + Duration::from_micros(rows * REBUILD_US_PER_ROW);
        let late = self.lacking_since.iter().filter(|(_, since)| now >= **since + timeout);
        self.distrusted.extend(late.map(|(member, _)| (*member, now)));
        let is_disputed =
            self.distrusted.is_empty() && self.statuses().any(|(_, it)| it.has_dispute);
        let able = self.statuses().filter(|(_, status)| status.capacity > 0);
        let all: Capacities = able.map(|(member, it)| (member, it.capacity.into())).collect();
        let mut trusted = all.clone();
        trusted.retain(|member, _| !self.distrusted.contains_key(member));
        let copies = usize::from(self.copies).max(endorsers_needed)
            + self.extra_copies.0.max(is_disputed.into());
        let executors = if trusted.len() >= copies { trusted } else { all };
        let mut loads = self.writes.0;
        for (partition, load) in (0..).zip(&mut loads) {
            *load += LOAD_BASE
                + self.rows.iter().filter_map(|rows| rows.get::<usize>(partition)).sum::<u64>();
        }
        // Too few executors can make no block, however much they hold.
        if executors.len() >= endorsers_needed {
            self.own.placement = revise(&self.own.placement, &executors, &loads, copies);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a tick of leader 0 of three executors, of which member 2 reports `status`.
    fn tick(view: &mut ShardView, status: ShardStatus, now: Duration) -> [u32; 3] {
        (view.own.held, view.own.capacity) = (Partitions::ALL, 1);
        view.receive(1, view.own.clone(), now);
        view.receive(2, ShardStatus { capacity: 1, ..status }, now);
        view.expire(&[1, 2].into(), now);
        view.lead(2, now);
        [0, 1, 2].map(|member| view.assigned_to(member).0.count_ones())
    }

    #[test]
    fn an_executor_that_never_rebuilds_is_replaced_and_nothing_is_released_for_it() {
        let view = &mut ShardView::new(0, 2);
        for _ in 0..2 {
            assert_eq!(tick(view, ShardStatus::default(), Duration::ZERO), [43, 43, 42]);
        }
        assert!(view.surplus().is_empty());
        assert_eq!(tick(view, ShardStatus::default(), REBUILD_TIMEOUT), [64, 64, 0]);
    }

    #[test]
    fn only_a_lasting_lack_of_holders_is_a_pause() {
        let view = &mut ShardView::new(0, 2);
        tick(view, ShardStatus::default(), Duration::ZERO);
        for (needed, now, is_paused) in
            [(3, Duration::ZERO, false), (3, PAUSE_GRACE, true), (2, PAUSE_GRACE, false)]
        {
            view.check_coverage(needed, now);
            assert_eq!(view.is_paused(now), is_paused);
        }
    }

    #[test]
    fn a_followers_dispute_adds_a_copy() {
        let status = ShardStatus { held: Partitions::ALL, has_dispute: true, ..Default::default() };
        assert_eq!(tick(&mut ShardView::new(0, 2), status, Duration::ZERO), [64; 3]);
    }
}
