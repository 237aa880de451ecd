//! Watchdog: decides when a leader steps down (check-quorum), whether a member may campaign, and
//! whether it is ready to serve current data.
//!
//! ```text
//!  every member ── ping ──▶ every other member ──▶ PeerReport: clocks, sentinel, and from the
//!                                                  leader its final height or why it is not ready
//! ```
//! A leader's data is current as of its quorum's last acknowledgement, provided that it has
//! finalised the start of its term and finality is not stalled. A follower's data is current as of
//! the last ping whose answer, from such a leader, named a height that it has reached.
//!
//! # Invariants
//! - Readiness expires by itself: a member that is suspended, or whose watchdog is, is not ready.
//! - No block is needed to stay ready, so an idle cluster is ready.
//!
//! Times are those of the ledger clock's last [reading](LedgerClock::reading).

use crate::clock::{ClockProblem, ClockReport, LedgerClock};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_consensus::raft::{RaftStatus, Role};
use kanjo_types::membership::{MemberStatus, Membership};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Interval at which a member pings each peer.
pub const PING_INTERVAL: Duration = Duration::from_millis(200);
/// Time for which a member stays ready after its data was last known to be current.
pub const STALENESS_MAX_MS: u64 = 2_000;
/// Time without a new final block, while one is pending, after which finality has stalled.
const STALL_MS: u64 = 3_000;
/// Time without a certificate becoming durable, while one waits, after which the disk has stalled.
const DISK_STALL_MS: u64 = 2_000;
/// A member yields to peers only if its disk has been waiting this many times as long as theirs.
const DISK_DELAY_RATIO: u64 = 3;
/// Time for which the longest wait for the disk is reported, unless no other has ended since.
const DISK_DELAY_KEPT_MS: u64 = 60_000;
/// Time for which a leader may lack a trusted time: long enough for a round of pings.
const CLOCK_GRACE_MS: u64 = 1_500;

/// The reason why a member cannot serve current data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize, thiserror::Error)]
pub enum NotReady {
    /// No leader with a quorum has been heard from.
    #[error("this node is not in contact with a leader that has a quorum")]
    NoLeader,
    /// The member lacks final blocks.
    #[error("this node is catching up with the cluster")]
    CatchingUp,
    /// Too few voters could sign a certificate.
    #[error("too few voters can sign blocks; check their sentinels and binaries")]
    NoCertificateQuorum,
    /// Blocks are pending, but none becomes final.
    #[error("blocks are not becoming final")]
    Stalled,
    /// No block can be dated.
    #[error(transparent)]
    Clock(ClockProblem),
}

impl NotReady {
    /// Returns the stable name of the reason.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Self::NoLeader => "no_leader",
            Self::CatchingUp => "catching_up",
            Self::NoCertificateQuorum => "no_certificate_quorum",
            Self::Stalled => "stalled",
            Self::Clock(_) => "clock",
        }
    }
}

/// The response to a ping.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct PeerReport {
    /// The member's clocks.
    pub clock: ClockReport,
    /// Whether it can sign votes that count.
    pub can_sign: bool,
    /// Whether it has lagged behind its leader for seconds, as it does if its log hangs.
    pub is_behind: bool,
    /// Whether its free disk space is below the reserve for operators.
    pub is_disk_low: bool,
    /// Whether it is building a snapshot.
    pub builds_snapshot: bool,
    /// The longest recent wait for a certificate to become durable, for a flush, and for the
    /// sentinel, in milliseconds. A wait that has not ended counts too.
    pub disk_delays_ms: [u64; 3],
    /// The lowest height that is not final on it, if it is a leader that is ready.
    pub leadership: Result<u64, NotReady>,
}

/// The reason why a leader steps down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StepDown {
    /// No quorum has acknowledged it for too long.
    #[error("no quorum responds")]
    QuorumLost,
    /// It has no trusted time.
    #[error(transparent)]
    Clock(ClockProblem),
    /// Followers refuse a block in its log, and so everything after it.
    #[error("its log holds an uncommitted block that is dated in the future")]
    FutureBlock,
    /// Its log or its certificates are not being written. The followers could still commit its
    /// entries, but it votes at most [`VOTES_AHEAD`](crate::finality::VOTES_AHEAD) heights beyond
    /// the certificates on its disk, so payments would stall. Or its execution waits for a flush,
    /// or its sentinel does not answer. The disks of a quorum are much faster.
    #[error("its disk has stalled, or its sentinel's has")]
    DiskStalled,
}

impl StepDown {
    /// Returns the stable name of the reason.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Self::QuorumLost => "quorum_lost",
            Self::Clock(_) => "clock",
            Self::FutureBlock => "future_block",
            Self::DiskStalled => "disk_stalled",
        }
    }
}

/// The time that one kind of write takes.
#[derive(Debug, Clone, Copy, Default)]
struct DiskDelay {
    /// The number of the write that is in progress, and when it was first seen.
    pending: Option<(u64, u64)>,
    /// The longest recent write, and when it ended.
    longest: (u64, u64),
}

impl DiskDelay {
    /// Notes which write is in progress, and returns for how long it has been.
    fn observe(&mut self, pending: Option<u64>, now_ms: u64) -> u64 {
        if let Some((_, since_ms)) = self.pending.take_if(|(it, _)| Some(*it) != pending) {
            let (took_ms, (longest_ms, at_ms)) = (now_ms.abs_diff(since_ms), self.longest);
            if took_ms >= longest_ms || now_ms.abs_diff(at_ms) > DISK_DELAY_KEPT_MS {
                self.longest = (took_ms, now_ms);
            }
        }
        self.pending = self.pending.or(pending.map(|number| (number, now_ms)));
        self.pending_ms(now_ms)
    }

    fn pending_ms(&self, now_ms: u64) -> u64 {
        self.pending.map_or(0, |(_, since_ms)| now_ms.abs_diff(since_ms))
    }
}

/// A member's state at one tick.
#[derive(Debug, Clone, Copy)]
pub struct Observation<'a> {
    /// This member's number.
    pub me: u16,
    /// Raft's status.
    pub raft: &'a RaftStatus,
    /// On a leader, the time since a quorum acknowledged it, if one has.
    pub quorum_silence: Option<Duration>,
    /// The silence after which a leader steps down.
    pub quorum_timeout: Duration,
    /// The newest membership.
    pub membership: &'a Membership,
    /// The lowest height that is not final on this member.
    pub next_final: u64,
    /// The lowest height whose entry or certificate waits for the disk.
    pub unpersisted: Option<u64>,
    /// The height of the state store, while a flush is in progress.
    pub flushing: Option<u64>,
    /// Whether execution waits for that flush.
    pub waits_for_flush: bool,
    /// When the signer last finished a step, which even an idle one does every second.
    pub signing_seen_at: Duration,
    /// Whether entries are on their way over a slow link.
    pub is_transferring: bool,
    /// The time of the newest final block.
    pub last_block_ms: u64,
    /// Whether a block that this member has executed is not committed yet.
    pub has_uncommitted: bool,
    /// Whether its sentinel is reachable and its binary allowed.
    pub can_sign: bool,
}

/// What the driver must do after a tick.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Decision {
    /// Give up leadership, for this reason.
    pub step_down: Option<StepDown>,
    /// Whether the member may start elections.
    pub may_campaign: bool,
}

/// This member's term as leader.
#[derive(Debug, Clone, Copy)]
struct Term {
    number: u64,
    since_ms: u64,
    /// A height above everything that earlier leaders have finalised.
    first_height: u64,
    /// When finality last advanced or had nothing to do.
    progress_ms: u64,
    /// When the time was last trusted.
    trusted_ms: u64,
}

/// The watchdog's state; see the [module](self).
#[derive(Debug, Clone, Default)]
pub struct Watchdog {
    term: Option<Term>,
    /// The other member that Raft names as leader.
    leader: Option<u16>,
    next_final: u64,
    can_sign: bool,
    started_ms: Option<u64>,
    /// The latest time at which this member's data is known to have been current.
    current_ms: Option<u64>,
    /// The times of recent pings with the leader's answers, for heights not reached yet.
    targets: VecDeque<(u64, u64)>,
    /// The latest obstacle, and when it was seen.
    obstacle: Option<(u64, NotReady)>,
    /// Each peer's last report, and when it arrived.
    reports: BTreeMap<u16, (u64, PeerReport)>,
    is_disk_low: bool,
    /// Whether this member is building a snapshot.
    pub builds_snapshot: bool,
    /// The term, commit index and end of the log at the last tick, and whether they were examined.
    tail: ((u64, Option<u64>, Option<u64>), bool),
    /// The height and time of the last uncommitted block that was examined.
    uncommitted: Option<(u64, u64)>,
    /// The waits for certificates, for flushes, and for the sentinel.
    disk_delays: [DiskDelay; 3],
}

/// Returns whether evidence from `at_ms` still counts.
fn is_fresh(at_ms: u64, now_ms: u64) -> bool {
    at_ms.abs_diff(now_ms) <= STALENESS_MAX_MS
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the members that `me` pings.
pub fn peers(membership: &Membership, me: u16) -> impl Iterator<Item = u16> {
    let present = membership.numbered().filter(|(_, it)| it.status != MemberStatus::Removed);
    present.map(|(number, _)| number).filter(move |number| *number != me)
}

impl Watchdog {
    /// Returns `true` if the driver should now look up the log's last uncommitted block and pass it
    /// to [`Self::set_uncommitted`]. That happens once each time the log stops changing between two
    /// ticks. Call it each tick.
    pub fn should_examine_log(&mut self, raft: &RaftStatus) -> bool {
        let tail = (raft.term, raft.committed, raft.last_log);
        let is_still = self.tail.0 == tail;
        let (_, was_examined) = std::mem::replace(&mut self.tail, (tail, is_still));
        is_still && !was_examined
    }

    /// Records the height and time of the log's last uncommitted block.
    pub fn set_uncommitted(&mut self, block: Option<(u64, u64)>) {
        self.uncommitted = block;
    }

    /// Records whether this member's free disk space is below the reserve for operators.
    pub fn set_disk_low(&mut self, is_low: bool) {
        self.is_disk_low = is_low;
    }

    /// Returns whether this member's free disk space is below the reserve for operators.
    #[must_use]
    pub fn is_disk_low(&self) -> bool {
        self.is_disk_low
    }

    /// Returns whether `peer` can sign at the monotonic time `now_ms`, and has disk space.
    #[must_use]
    pub fn peer_has_space(&self, peer: u16, now_ms: u64) -> bool {
        self.report_of(peer, now_ms).is_some_and(|it| it.can_sign && !it.is_disk_low)
    }

    /// Returns whether the last report of `peer`, however old, says that it cannot vote on new
    /// blocks.
    #[must_use]
    pub fn peer_cannot_vote(&self, peer: u16) -> bool {
        self.reports.get(&peer).is_some_and(|(_, it)| !it.can_sign || it.is_behind)
    }

    /// Returns a peer that is building a snapshot at the monotonic time `now_ms`.
    #[must_use]
    pub fn snapshot_builder(&self, now_ms: u64) -> Option<u16> {
        let builds =
            |peer: &u16| self.report_of(*peer, now_ms).is_some_and(|it| it.builds_snapshot);
        self.reports.keys().copied().find(builds)
    }

    /// Returns whether member `me`, as leader, could finalise blocks only with a peer whose disk
    /// space is low. A peer that the quorum can do without stops nobody.
    #[must_use]
    pub fn needs_low_disk(&self, membership: &Membership, me: u16, now_ms: u64) -> bool {
        self.reports
            .iter()
            .any(|(peer, (_, it))| it.is_disk_low && self.peer_can_sign(*peer, now_ms))
            && !membership.is_quorum(|number| number == me || self.peer_has_space(number, now_ms))
    }

    /// Evaluates the member's state. Call it several times per [`STALENESS_MAX_MS`].
    pub fn tick(&mut self, clock: &mut LedgerClock, seen: &Observation<'_>) -> Decision {
        let (raft, now_ms) = (seen.raft, clock.reading().monotonic_ms);
        if let Some(voters) = raft.voters.iter().map(BTreeSet::len).max().filter(|it| *it > 0) {
            clock.set_voters(voters);
        }
        self.started_ms.get_or_insert(now_ms);
        self.leader = raft.leader.filter(|leader| *leader != seen.me);
        let yields_for_disk = self.observe_disk(seen, now_ms);
        let has_advanced =
            std::mem::replace(&mut self.next_final, seen.next_final) < seen.next_final;
        self.reach_targets();
        self.uncommitted.take_if(|(height, _)| raft.committed >= Some(*height));
        // A member whose log ends in a block dated in the future must not campaign. It would win,
        // since its log is longest, and then commit nothing, since followers refuse that block.
        let has_future_block = self.uncommitted.is_some_and(|(_, at_ms)| clock.is_future(at_ms));
        let distrust = clock.block_time_ms(0).err();
        let may_campaign = distrust.is_none() && !has_future_block && !yields_for_disk;
        if raft.role != Role::Leader {
            self.term = None;
            if let Some(problem) = distrust.filter(|_| clock.is_disputed()) {
                // This may be why there is no leader. A leader's own report takes precedence.
                self.obstacle
                    .take_if(|(at_ms, _)| !is_fresh(*at_ms, now_ms + STALENESS_MAX_MS / 2));
                self.obstacle.get_or_insert((now_ms, NotReady::Clock(problem)));
            }
            return Decision { step_down: None, may_campaign };
        }
        let mut term = self.term.filter(|term| term.number == raft.term).unwrap_or(Term {
            number: raft.term,
            since_ms: now_ms,
            first_height: raft.last_log.unwrap_or(0),
            progress_ms: now_ms,
            trusted_ms: now_ms,
        });
        let is_idle = raft.last_log < Some(seen.next_final) && !seen.has_uncommitted;
        let is_replicating = seen.is_transferring && raft.committed < raft.last_log;
        if has_advanced || is_idle || is_replicating {
            term.progress_ms = now_ms;
        }
        if distrust.is_none() {
            term.trusted_ms = now_ms;
        }
        self.term = Some(term);
        match self.leader_currency(clock, seen, &term) {
            Ok(at_ms) => (self.current_ms, self.obstacle) = (Some(at_ms), None),
            Err(obstacle) => self.obstacle = Some((now_ms, obstacle)),
        }
        let silence_ms = seen.quorum_silence.map_or(now_ms.abs_diff(term.since_ms), millis);
        let step_down = if silence_ms > millis(seen.quorum_timeout) {
            Some(StepDown::QuorumLost)
        } else if has_future_block {
            Some(StepDown::FutureBlock)
        } else if yields_for_disk {
            Some(StepDown::DiskStalled)
        } else {
            let is_overdue = now_ms.abs_diff(term.trusted_ms) > CLOCK_GRACE_MS;
            distrust.filter(|_| is_overdue).map(StepDown::Clock)
        };
        Decision { step_down, may_campaign }
    }

    /// Records the disk's progress. Returns whether it has stalled, and a quorum of peers would do
    /// better. Where all disks are equally slow, the next leader would wait as long.
    fn observe_disk(&mut self, seen: &Observation<'_>, now_ms: u64) -> bool {
        let [certificates, flushes, signatures] = &mut self.disk_delays;
        let certificate_ms = certificates.observe(seen.unpersisted, now_ms);
        let flush_ms = flushes.observe(seen.flushing, now_ms);
        let signature_ms = signatures.observe(Some(millis(seen.signing_seen_at)), now_ms);
        self.can_sign = seen.can_sign && certificate_ms <= DISK_STALL_MS;
        let stalls_ms =
            [certificate_ms, if seen.waits_for_flush { flush_ms } else { 0 }, signature_ms];
        let does_better = |peer: u16| {
            let report = self.report_of(peer, now_ms).filter(|it| it.can_sign);
            let mut delays = stalls_ms.iter().zip(report.iter().flat_map(|it| it.disk_delays_ms));
            delays.any(|(own, theirs)| *own > DISK_STALL_MS && *own / DISK_DELAY_RATIO > theirs)
        };
        seen.membership.is_quorum(does_better)
    }

    fn report_of(&self, peer: u16, now_ms: u64) -> Option<&PeerReport> {
        self.reports.get(&peer).filter(|(at_ms, _)| is_fresh(*at_ms, now_ms)).map(|(_, it)| it)
    }

    fn peer_can_sign(&self, peer: u16, now_ms: u64) -> bool {
        self.report_of(peer, now_ms).is_some_and(|it| it.can_sign)
    }

    /// Returns the time as of which the leader's data is current.
    fn leader_currency(
        &self,
        clock: &LedgerClock,
        seen: &Observation<'_>,
        term: &Term,
    ) -> Result<u64, NotReady> {
        let now_ms = clock.reading().monotonic_ms;
        let executes = seen.membership.member(seen.me).is_some_and(|me| me.executes());
        let silence = seen.quorum_silence.filter(|_| executes).ok_or(NotReady::NoLeader)?;
        let can_sign = |number: u16| match number == seen.me {
            true => seen.can_sign,
            false => self.peer_can_sign(number, now_ms),
        };
        clock.block_time_ms(seen.last_block_ms).map_err(NotReady::Clock)?;
        if !seen.membership.is_quorum(can_sign) {
            Err(NotReady::NoCertificateQuorum)
        } else if now_ms.abs_diff(term.progress_ms) > STALL_MS {
            Err(NotReady::Stalled)
        } else if seen.next_final <= term.first_height {
            Err(NotReady::CatchingUp)
        } else {
            Ok(now_ms.saturating_sub(millis(silence)))
        }
    }

    /// Returns the response to a ping. `next_final` is the lowest height that is not final here.
    #[must_use]
    pub fn report(&self, clock: &LedgerClock, next_final: u64) -> PeerReport {
        let now_ms = clock.reading().monotonic_ms;
        // Followers stay ready for a while on the strength of this report. So report a height only
        // if a quorum has confirmed this leader within half of the allowed staleness.
        let is_young = |at_ms: u64| at_ms.abs_diff(now_ms) <= STALENESS_MAX_MS / 2;
        let leadership = match (self.term, self.obstacle) {
            (Some(_), None) if self.current_ms.is_some_and(is_young) => Ok(next_final),
            (Some(_), Some((_, obstacle))) if obstacle != NotReady::CatchingUp => Err(obstacle),
            _ => Err(NotReady::NoLeader),
        };
        let Self { can_sign, is_disk_low, builds_snapshot, .. } = *self;
        let disk_delays_ms = self.disk_delays.map(|it| it.longest.0.max(it.pending_ms(now_ms)));
        let is_behind = self
            .not_ready(now_ms)
            .is_some_and(|(why, lasted)| why == NotReady::CatchingUp && lasted.as_secs() > 0);
        let clock = clock.report();
        PeerReport {
            clock,
            can_sign,
            is_behind,
            is_disk_low,
            builds_snapshot,
            disk_delays_ms,
            leadership,
        }
    }

    /// Takes a peer's response to a ping that was sent at the monotonic time `sent_ms`.
    pub fn receive(
        &mut self,
        clock: &mut LedgerClock,
        from: u16,
        sent_ms: u64,
        report: PeerReport,
    ) {
        clock.observe_peer(from, sent_ms, report.clock);
        let now_ms = clock.reading().monotonic_ms;
        self.reports.insert(from, (now_ms, report));
        if self.leader != Some(from) {
            return;
        }
        self.obstacle = Some((now_ms, report.leadership.err().unwrap_or(NotReady::CatchingUp)));
        self.targets.retain(|(at_ms, _)| is_fresh(*at_ms, now_ms));
        self.targets.extend(report.leadership.ok().map(|height| (sent_ms, height)));
        self.reach_targets();
    }

    fn reach_targets(&mut self) {
        let is_reached = |(_, height): &(u64, u64)| *height <= self.next_final;
        let Some(newest) = self.targets.iter().rposition(is_reached) else { return };
        self.current_ms = self.targets.drain(..=newest).next_back().map(|(at_ms, _)| at_ms);
        if self.targets.is_empty() {
            self.obstacle.take_if(|(_, obstacle)| *obstacle == NotReady::CatchingUp);
        }
    }

    /// Returns why the member is not ready at the monotonic time `now_ms`, and for how long it has
    /// not been; `None` if it is ready.
    #[must_use]
    pub fn not_ready(&self, now_ms: u64) -> Option<(NotReady, Duration)> {
        let since_ms = match self.current_ms {
            Some(at_ms) if is_fresh(at_ms, now_ms) => return None,
            Some(at_ms) => at_ms.saturating_add(STALENESS_MAX_MS),
            None => self.started_ms.unwrap_or(now_ms),
        };
        let obstacle = self.obstacle.filter(|(at_ms, _)| is_fresh(*at_ms, now_ms));
        let reason = obstacle.map_or(NotReady::NoLeader, |(_, obstacle)| obstacle);
        Some((reason, Duration::from_millis(now_ms.abs_diff(since_ms))))
    }
}

#[cfg(test)]
mod tests;
