//! The ledger clock: the time with which a node dates blocks and judges validity.
//!
//! Block time never decreases, so one block dated in the future pays schedules early and expires
//! every later payment. The wall clock alone must therefore never move the ledger clock far.
//!
//! ```text
//!  wall clock ── small steps ─────────────────▶ ┌──────────────┐
//!             ── a jump, once confirmed ──────▶ │ ledger clock │ ──▶ block time, if a majority's
//!  monotonic clock ── passing time ───────────▶ │              │     clocks agree with it
//!  peers ── the time of their majority ───────▶ └──────────────┘
//! ```
//! # Invariants
//! - Without a confirmation or a majority of peers, the ledger clock gains at most [`STEP_MAX_MS`]
//!   plus 0.05 % on the monotonic clock, whatever the wall clock does.
//! - After a jump of the wall clock it keeps running, so payments go on, and there is an alert.
//! - A minority of peers can neither move it beyond the other members' clocks nor stop it.
//!
//! Every clock is held as its *offset* from the local monotonic clock. Offsets stay constant while
//! time passes, and also while NTP slews, which adjusts the wall and the monotonic clock alike.

use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The largest step of the wall clock that is followed. It covers a leap second.
pub const STEP_MAX_MS: u64 = 1_500;
/// The largest difference at which two members' clocks agree.
pub const SKEW_MAX_MS: u64 = 3_000;
/// The most by which a block may be ahead of the clock of a member that accepts it.
pub const TOLERANCE_MS: u64 = 5_000;
/// The longest round trip that yields a usable sample of a peer's clock.
pub const ROUND_TRIP_MAX_MS: u64 = 1_000;
/// The most by which a confirmed time may differ from the wall clock.
pub const CONFIRMATION_ERROR_MAX_MS: u64 = 300_000;
/// Steps may add up to one millisecond in this many: 500 ppm, NTP's limit for a working clock.
const DRIFT_PERIOD_MS: u64 = 2_000;
/// Age at which a sample of a peer's clock is ignored.
const SAMPLE_AGE_MAX_MS: u64 = 5_000;
/// Time for which a member passes a confirmation on to its peers.
const CONFIRMATION_AGE_MAX_MS: u64 = 60_000;

// Otherwise a member would alternate between its wall clock and its peers' time.
const _: () = assert!(2 * STEP_MAX_MS <= SKEW_MAX_MS);
// Members whose clocks agree accept each other's blocks, despite the error of measurement.
const _: () = assert!(SKEW_MAX_MS + ROUND_TRIP_MAX_MS < TOLERANCE_MS);

/// A reading of a machine's two clocks, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reading {
    /// Time since 1970-01-01 UTC, according to the wall clock.
    pub wall_ms: u64,
    /// Time since the machine booted, including suspension.
    pub monotonic_ms: u64,
}

impl Reading {
    fn offset_of(self, time_ms: u64) -> i128 {
        i128::from(time_ms) - i128::from(self.monotonic_ms)
    }

    fn time_at(self, offset: i128) -> u64 {
        u64::try_from((i128::from(self.monotonic_ms) + offset).max(0)).unwrap_or(u64::MAX)
    }
}

/// What a starting node knows about the time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Prior {
    /// Nothing: the wall clock is believed.
    None,
    /// The node's [`LedgerClock::checkpoint`] from earlier in this boot.
    SameBoot(Reading),
    /// The last known time, from before a reboot or from another machine.
    OtherBoot {
        /// That time, in milliseconds since 1970-01-01 UTC.
        last_ms: u64,
        /// The longest downtime that is believed without a confirmation.
        downtime_max_ms: u64,
    },
}

/// A member's clocks, as it reports them to its peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct ClockReport {
    /// Its ledger clock.
    pub ledger_ms: u64,
    /// Its wall clock.
    pub wall_ms: u64,
    /// Whether an operator has just confirmed its wall clock.
    pub is_confirmed: bool,
}

/// Something wrong with a node's time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize, thiserror::Error)]
pub enum ClockProblem {
    /// The wall clock has jumped. This is the only problem that does not stop block production.
    #[error(
        "the system clock has jumped and is ignored; correct it or, if it is right, run \
        'kanjo node confirm-clock TIME' with the time in UTC"
    )]
    Jumped,
    /// The wall clock was implausible at startup.
    #[error(
        "the system clock is far from the time at which this node last ran; correct it or, if it \
        is right, run 'kanjo node confirm-clock TIME' with the time in UTC"
    )]
    Unconfirmed,
    /// No majority of the members is known to have the same time.
    #[error("no majority of the members confirms the time; check their connections and clocks")]
    NoMajority,
    /// The genesis or a later block is dated in the future.
    #[error("the newest block is dated ahead of the clock; no block is made until that time")]
    BehindLedger,
}

impl ClockProblem {
    /// Returns the stable name of the problem.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Self::Jumped => "jumped",
            Self::Unconfirmed => "unconfirmed",
            Self::NoMajority => "no_majority",
            Self::BehindLedger => "behind_ledger",
        }
    }
}

/// The time that an operator confirmed is not what the wall clock shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the node's system clock is {} s away from the confirmed time", .0 / 1_000)]
pub struct ConfirmationMismatch(pub u64);

/// A peer's clocks, as offsets.
#[derive(Debug, Clone, Copy)]
struct Sample {
    at_ms: u64,
    ledger: i128,
    wall: i128,
    is_confirmed: bool,
}

/// A node's ledger clock; see the [module](self). Queries refer to the last reading.
#[derive(Debug, Clone)]
pub struct LedgerClock {
    now: Reading,
    offset: i128,
    /// The offset against which steps of the wall clock are measured. It follows `offset` only at
    /// the allowed drift rate, so that many small steps count as one large jump.
    reference: i128,
    /// The monotonic time up to which drift has been applied to `reference`.
    reference_at_ms: u64,
    /// While the time is unconfirmed: the offsets that would need no confirmation.
    plausible: Option<RangeInclusive<i128>>,
    /// When an operator last confirmed the wall clock, and its offset then.
    confirmation: Option<(u64, i128)>,
    /// The number of clocks, including this one, that must agree.
    majority: usize,
    peers: BTreeMap<u16, Sample>,
}

fn is_within(one: i128, other: i128, limit_ms: u64) -> bool {
    one.abs_diff(other) <= u128::from(limit_ms)
}

impl LedgerClock {
    /// Starts the clock of a node without peers.
    #[must_use]
    pub fn start(now: Reading, prior: Prior) -> Self {
        let (from, plausible) = match prior {
            Prior::None => (now, None),
            Prior::SameBoot(checkpoint) => (checkpoint, None),
            Prior::OtherBoot { last_ms, downtime_max_ms } => {
                let earliest = now.offset_of(last_ms.saturating_sub(TOLERANCE_MS));
                (now, Some(earliest..=now.offset_of(last_ms.saturating_add(downtime_max_ms))))
            }
        };
        let offset = from.offset_of(from.wall_ms);
        let mut clock = Self {
            now: from,
            offset,
            reference: offset,
            reference_at_ms: from.monotonic_ms,
            plausible,
            confirmation: None,
            majority: 1,
            peers: BTreeMap::new(),
        };
        clock.observe(now);
        clock
    }

    /// Sets the number of Raft voters. A sole voter ignores its peers' clocks.
    pub fn set_voters(&mut self, voters: usize) {
        self.majority = voters / 2 + 1;
    }

    /// Advances to a new reading.
    pub fn observe(&mut self, now: Reading) {
        let before_ms = self.time_ms();
        self.now = now;
        let wall = self.wall();
        if let Some(plausible) = &self.plausible {
            if plausible.contains(&wall) {
                self.set(wall);
            }
            self.offset = wall;
            return;
        }
        let drift_ms = now.monotonic_ms.saturating_sub(self.reference_at_ms) / DRIFT_PERIOD_MS;
        if is_within(wall, self.reference, STEP_MAX_MS + drift_ms) {
            self.offset = wall;
        } else if (before_ms..self.time_ms()).contains(&now.wall_ms) {
            // The wall clock has advanced, but much less than the monotonic clock. Follow the wall
            // clock: the earlier of the two times cannot make anything fall due too soon.
            return self.set(wall);
        }
        let drift = i128::from(drift_ms);
        self.reference += (self.offset - self.reference).clamp(-drift, drift);
        self.reference_at_ms =
            (self.reference_at_ms + drift_ms * DRIFT_PERIOD_MS).min(now.monotonic_ms);
    }

    /// Takes a peer's response to a request that was sent at the monotonic time `sent_ms`.
    pub fn observe_peer(&mut self, peer: u16, sent_ms: u64, report: ClockReport) {
        let round_trip_ms = self.now.monotonic_ms.checked_sub(sent_ms);
        let Some(round_trip_ms) = round_trip_ms.filter(|ms| *ms <= ROUND_TRIP_MAX_MS) else {
            return;
        };
        let at_ms = sent_ms + round_trip_ms / 2;
        let [ledger, wall] =
            [report.ledger_ms, report.wall_ms].map(|ms| i128::from(ms) - i128::from(at_ms));
        self.peers.insert(peer, Sample { at_ms, ledger, wall, is_confirmed: report.is_confirmed });
        self.reconcile();
    }

    /// Takes an operator's statement that the time is `time_ms`, and adopts the wall clock. A
    /// cluster does so once a majority's wall clocks agree with it, if that is within a minute.
    ///
    /// # Errors
    /// Returns [`ConfirmationMismatch`] if the wall clock shows another time; nothing changes then.
    pub fn confirm(&mut self, time_ms: u64) -> Result<(), ConfirmationMismatch> {
        let error_ms = time_ms.abs_diff(self.now.wall_ms);
        if error_ms > CONFIRMATION_ERROR_MAX_MS {
            return Err(ConfirmationMismatch(error_ms));
        }
        self.confirmation = Some((self.now.monotonic_ms, self.wall()));
        if self.majority == 1 {
            self.set(self.wall());
        }
        self.reconcile();
        Ok(())
    }

    /// Returns the last reading.
    #[must_use]
    pub fn reading(&self) -> Reading {
        self.now
    }

    /// Returns the time, trusted or not, in milliseconds since 1970-01-01 UTC.
    #[must_use]
    pub fn time_ms(&self) -> u64 {
        self.now.time_at(self.offset)
    }

    /// Returns the time of a block that follows one dated `last_block_ms`.
    ///
    /// # Errors
    /// Returns the problem that forbids making a block, or judging a transaction's validity, now.
    pub fn block_time_ms(&self, last_block_ms: u64) -> Result<u64, ClockProblem> {
        if self.plausible.is_some() {
            Err(ClockProblem::Unconfirmed)
        } else if self.majority > 1 && !self.is_corroborated() {
            Err(ClockProblem::NoMajority)
        } else if self.is_future(last_block_ms) {
            Err(ClockProblem::BehindLedger)
        } else {
            Ok(self.time_ms().max(last_block_ms))
        }
    }

    /// Returns the most serious problem, if there is one.
    #[must_use]
    pub fn problem(&self, last_block_ms: u64) -> Option<ClockProblem> {
        let has_jumped = self.offset != self.wall();
        self.block_time_ms(last_block_ms).err().or(has_jumped.then_some(ClockProblem::Jumped))
    }

    /// Returns whether the time is in doubt for another reason than that too few peers respond.
    #[must_use]
    pub fn is_disputed(&self) -> bool {
        self.block_time_ms(0).is_err() && self.samples().count() + 1 >= self.majority
    }

    /// Returns whether `time_ms` is ahead of this clock by more than the tolerance.
    #[must_use]
    pub fn is_future(&self, time_ms: u64) -> bool {
        time_ms > self.time_ms().saturating_add(TOLERANCE_MS)
    }

    /// Returns whether a follower may append a block dated `time_ms`.
    ///
    /// A follower whose own clock may be slow accepts what the leader says is committed. One whose
    /// clock a majority confirms does not, because the leader may be lying.
    #[must_use]
    pub fn accepts(&self, time_ms: u64, is_committed: bool) -> bool {
        !self.is_future(time_ms) || (is_committed && !self.is_corroborated())
    }

    /// Returns how far the wall clock of each recently sampled peer is ahead of this node's.
    pub fn peer_skews_ms(&self) -> impl Iterator<Item = (u16, i64)> {
        let is_recent = |it: &Sample| it.at_ms.abs_diff(self.now.monotonic_ms) <= SAMPLE_AGE_MAX_MS;
        self.peers.iter().filter(move |(_, sample)| is_recent(sample)).map(|(peer, sample)| {
            let skew = sample.wall - self.wall();
            (*peer, i64::try_from(skew).unwrap_or(if skew < 0 { i64::MIN } else { i64::MAX }))
        })
    }

    /// Returns the report for a peer.
    #[must_use]
    pub fn report(&self) -> ClockReport {
        let is_confirmed = self.confirmation.is_some_and(|(at_ms, wall)| {
            at_ms.abs_diff(self.now.monotonic_ms) <= CONFIRMATION_AGE_MAX_MS
                && is_within(wall, self.wall(), STEP_MAX_MS)
        });
        ClockReport { ledger_ms: self.time_ms(), wall_ms: self.now.wall_ms, is_confirmed }
    }

    /// Returns the state to resume from after a restart, or `None` while the time is unconfirmed.
    #[must_use]
    pub fn checkpoint(&self) -> Option<Reading> {
        let wall_ms = self.now.time_at(self.reference);
        self.plausible.is_none().then_some(Reading { wall_ms, ..self.now })
    }

    fn wall(&self) -> i128 {
        self.now.offset_of(self.now.wall_ms)
    }

    fn set(&mut self, offset: i128) {
        (self.offset, self.reference, self.plausible) = (offset, offset, None);
        self.reference_at_ms = self.now.monotonic_ms;
    }

    fn samples(&self) -> impl Iterator<Item = &Sample> {
        let now_ms = self.now.monotonic_ms;
        self.peers.values().filter(move |peer| peer.at_ms.abs_diff(now_ms) <= SAMPLE_AGE_MAX_MS)
    }

    /// Returns two offsets: the highest such that a majority's clocks are at or ahead of it, and
    /// the lowest such that a majority's are at or behind it. Both are the median if all of an odd
    /// number of members respond.
    fn bounds(&self, own: i128, of: fn(&Sample) -> i128) -> Option<(i128, i128)> {
        if self.majority == 1 {
            return None;
        }
        let mut offsets: Vec<i128> = self.samples().map(of).chain([own]).collect();
        offsets.sort_unstable();
        let majority = self.majority.max(offsets.len() / 2 + 1);
        let reached = offsets.get(offsets.len().checked_sub(majority)?)?;
        Some((*reached, *offsets.get(majority - 1)?))
    }

    fn agrees(&self, own: i128, of: fn(&Sample) -> i128) -> bool {
        self.bounds(own, of).is_some_and(|(reached, not_passed)| {
            is_within(own, reached, SKEW_MAX_MS) && is_within(own, not_passed, SKEW_MAX_MS)
        })
    }

    fn is_corroborated(&self) -> bool {
        self.agrees(self.offset, |peer| peer.ledger)
    }

    /// Brings the clock into line with the majority.
    fn reconcile(&mut self) {
        let Some((reached, not_passed)) = self.bounds(self.offset, |peer| peer.ledger) else {
            return;
        };
        let (wall, skew) = (self.wall(), i128::from(SKEW_MAX_MS));
        // A jump of all wall clocks is no evidence by itself: they may share one time server.
        let is_confirmed = self.report().is_confirmed
            || self.samples().any(|it| it.is_confirmed && is_within(it.wall, wall, SKEW_MAX_MS));
        if is_confirmed && self.agrees(wall, |peer| peer.wall) {
            self.set(wall);
        } else if self.is_corroborated() {
            if self.plausible.is_some() {
                self.set(self.offset);
            }
        } else if self.agrees(wall, |peer| peer.ledger) {
            self.set(wall);
        } else if reached > self.offset + skew {
            self.set(reached);
        } else if not_passed < self.offset - skew {
            self.set(not_passed);
        }
    }
}

#[cfg(test)]
mod tests;
