//! Decides when work is attempted, and in which batches. It performs no I/O, and is rebuilt from a
//! ledger's backlog after a start.
//!
//! # Invariants
//! - A packet is in at most one batch at a time.
//! - A packet leaves only when the backlog no longer lists it. No response counts as success.
//! - An attempt can add a block to the ledger without finishing its packets. After each such
//!   attempt, the relayer waits twice as long and halves the batch. A packet that cannot be handled
//!   therefore ends up in a batch of its own, which is rarely tried and delays no other packet.

use kanjo_api::relay::{EVIDENCE_RUNS_MAX, OpenPacket};
use kanjo_runtime::backoff::Backoff;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Maximum number of packets in a batch. Even with goods, its evidence fits a transaction.
const BATCH_MAX: usize = 512;
/// The wait after the first attempt.
const BACKOFF_FIRST: Duration = Duration::from_millis(250);
/// The longest wait between attempts.
const BACKOFF_MAX: Duration = Duration::from_secs(300);
const BACKOFF: Backoff = Backoff::new(BACKOFF_FIRST, BACKOFF_MAX);
/// Number of attempts after which a packet counts as stuck.
const STUCK_ATTEMPTS: u32 = 5;

/// Packets that are attempted together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Batch {
    pub packets: Vec<OpenPacket>,
    /// Whether they were only just sent, so that nobody is likely to have relayed them.
    pub is_fresh: bool,
}

#[derive(Debug)]
struct Entry {
    packet: OpenPacket,
    is_fresh: bool,
    attempts: u32,
    first_seen: Instant,
    /// The time of the next attempt; `None` during one.
    due: Option<Instant>,
}

/// The packets in flight in one direction.
#[derive(Debug)]
pub(crate) struct PacketSchedule {
    /// By slot.
    entries: BTreeMap<u32, Entry>,
    /// How long a new packet is left to other relayers.
    delay: Duration,
    has_backlog: bool,
}

impl PacketSchedule {
    pub(crate) fn new(delay: Duration) -> Self {
        Self { entries: BTreeMap::new(), delay, has_backlog: false }
    }

    /// Replaces the set of packets.
    pub(crate) fn observe(&mut self, packets: &[OpenPacket], now: Instant) {
        let mut known = std::mem::take(&mut self.entries);
        let (is_fresh, due) = (self.has_backlog && self.delay.is_zero(), Some(now + self.delay));
        let entry = |&packet: &OpenPacket| {
            let known = known.remove(&packet.slot).filter(|entry| entry.packet == packet);
            let new = Entry { packet, is_fresh, attempts: 0, first_seen: now, due };
            (packet.slot, known.unwrap_or(new))
        };
        (self.entries, self.has_backlog) = (packets.iter().map(entry).collect(), true);
    }

    /// Claims the packet that has been due longest, and as many like it as fit a batch.
    pub(crate) fn take(&mut self, now: Instant) -> Option<Batch> {
        let is_due = |entry: &Entry| entry.due.is_some_and(|due| due <= now);
        let due = self.entries.values().filter(|entry| is_due(entry));
        let &Entry { packet, is_fresh, attempts, .. } = due.min_by_key(|entry| entry.due)?;
        let size = (BATCH_MAX >> attempts.min(16)).max(1);
        let (mut packets, mut runs) = (Vec::<OpenPacket>::new(), 0);
        for (slot, entry) in self.entries.range_mut(packet.slot..) {
            if is_due(entry) && (entry.is_fresh, entry.attempts) == (is_fresh, attempts) {
                runs += usize::from(packets.last().is_none_or(|last| last.slot + 1 != *slot));
                if packets.len() == size || runs > EVIDENCE_RUNS_MAX {
                    break;
                }
                packets.push(entry.packet);
                entry.due = None;
            }
        }
        Some(Batch { packets, is_fresh })
    }

    /// Ends an attempt. It `counts` unless a node was unavailable. `receiver_ms` is the receiver's
    /// clock, by which a packet that waits is attempted again at its timeout.
    pub(crate) fn release(&mut self, batch: &Batch, counts: bool, now: Instant, receiver_ms: u64) {
        for packet in &batch.packets {
            let entry = self.entries.get_mut(&packet.slot).filter(|it| it.packet == *packet);
            let Some(entry) = entry else { continue };
            let left_ms = packet.timeout_s.saturating_mul(1_000).checked_sub(receiver_ms);
            let left = left_ms.map_or(BACKOFF_MAX, |ms| Duration::from_millis(ms) + BACKOFF_FIRST);
            let wait =
                if counts { BACKOFF.delay(entry.attempts).min(left) } else { Duration::ZERO };
            (entry.is_fresh, entry.due) = (false, Some(now + wait));
            entry.attempts = entry.attempts.saturating_add(u32::from(counts));
        }
    }

    /// Forgets all attempts, after a change that may let them succeed.
    pub(crate) fn reset(&mut self, now: Instant) {
        for entry in self.entries.values_mut() {
            (entry.attempts, entry.due) = (0, entry.due.map(|_| now));
        }
    }

    /// Returns the number of packets that repeated attempts have not finished.
    pub(crate) fn stuck(&self) -> usize {
        self.entries.values().filter(|entry| entry.attempts >= STUCK_ATTEMPTS).count()
    }

    /// Returns for how long the oldest packet has been known.
    pub(crate) fn oldest(&self, now: Instant) -> Duration {
        let first_seen = self.entries.values().map(|entry| entry.first_seen).min();
        first_seen.map_or(Duration::ZERO, |first_seen| now - first_seen)
    }
}

/// Work of which one attempt runs at a time, for as long as a ledger shows the need.
#[derive(Debug, Default)]
pub(crate) struct Chore {
    attempts: u32,
    /// The time of the next attempt; `None` while there is no need.
    due: Option<Instant>,
    is_running: bool,
    /// The measure of progress at the last attempt.
    progress: Option<u64>,
}

impl Chore {
    /// Returns whether to start an attempt. `need` is `None` if there is nothing to do, and else a
    /// number that changes when an attempt has helped. A new need is first left alone for `delay`.
    pub(crate) fn take(&mut self, need: Option<u64>, delay: Duration, now: Instant) -> bool {
        if self.is_running {
            return false;
        }
        if need.is_none() || need != self.progress {
            *self = Self { due: need.map(|_| now + delay), progress: need, ..Self::default() };
        }
        self.is_running = self.due.is_some_and(|due| due <= now);
        self.is_running
    }

    /// Forgets all attempts, after a change that may let them succeed.
    pub(crate) fn reset(&mut self) {
        self.progress = None;
    }

    /// Ends an attempt, which `counts` unless a node was unavailable.
    pub(crate) fn release(&mut self, counts: bool, now: Instant) {
        let wait = if counts { BACKOFF.delay(self.attempts) } else { Duration::ZERO };
        (self.is_running, self.due) = (false, Some(now + wait));
        self.attempts = self.attempts.saturating_add(u32::from(counts));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_api::relay::SlotRuns;

    fn packets(slots: impl IntoIterator<Item = u32>) -> Vec<OpenPacket> {
        let packet = |slot| OpenPacket { sequence: u64::from(slot) + 1, slot, timeout_s: 0 };
        slots.into_iter().map(packet).collect()
    }

    #[test]
    fn batches_are_disjoint_complete_and_fit_one_request() {
        let (mut schedule, now) = (PacketSchedule::new(Duration::ZERO), Instant::now());
        let all = packets((0..1_500).chain((1_500..2_500).step_by(2)));
        schedule.observe(&all, now);
        let mut taken = Vec::new();
        while let Some(batch) = schedule.take(now) {
            let slots: SlotRuns = batch.packets.iter().map(|packet| packet.slot).collect();
            assert_eq!(slots.to_string().parse(), Ok(slots));
            assert!(!batch.is_fresh, "another relayer may have handled them before the start");
            taken.extend(batch.packets);
            schedule.observe(&all, now);
        }
        assert_eq!(taken, all);
    }

    #[test]
    fn a_packet_that_spoils_its_batch_is_isolated_and_rarely_tried() {
        let (mut schedule, start) = (PacketSchedule::new(Duration::ZERO), Instant::now());
        let (mut open, mut attempts_in_second_hour) = (packets(0..512), 0);
        for now in (0..7_200).map(|second| start + Duration::from_secs(second)) {
            schedule.observe(&open, now);
            while let Some(batch) = schedule.take(now) {
                if batch.packets.iter().all(|packet| packet.slot != 77) {
                    open.retain(|packet| !batch.packets.contains(packet));
                }
                attempts_in_second_hour += u32::from(now >= start + Duration::from_secs(3_600));
                schedule.release(&batch, true, now, 1);
            }
        }
        assert_eq!((open, schedule.stuck(), attempts_in_second_hour), (packets([77]), 1, 12));
    }

    #[test]
    fn a_waiting_packet_is_attempted_at_its_timeout_and_a_reused_slot_at_once() {
        let (mut schedule, start) = (PacketSchedule::new(Duration::ZERO), Instant::now());
        let packet = OpenPacket { sequence: 1, slot: 0, timeout_s: 60 };
        schedule.observe(&[packet], start);
        let mut last_ms = 0;
        for ms in (0..61_000).step_by(50) {
            let now = start + Duration::from_millis(ms);
            if let Some(batch) = schedule.take(now) {
                schedule.release(&batch, true, now, ms);
                last_ms = ms;
            }
        }
        assert_eq!(last_ms, 60_250);
        let packets = vec![OpenPacket { sequence: 2, ..packet }];
        schedule.observe(&packets, start);
        assert_eq!(schedule.take(start), Some(Batch { packets, is_fresh: true }));
    }

    #[test]
    fn a_chore_backs_off_until_it_helps() {
        let (mut chore, now) = (Chore::default(), Instant::now());
        assert!(!chore.take(None, Duration::ZERO, now));
        assert!(chore.take(Some(1), Duration::ZERO, now));
        assert!(!chore.take(Some(2), Duration::ZERO, now), "one attempt at a time");
        chore.release(true, now);
        assert!(!chore.take(Some(1), Duration::ZERO, now));
        assert!(chore.take(Some(1), Duration::ZERO, now + BACKOFF_FIRST));
        chore.release(true, now);
        assert!(!chore.take(Some(1), Duration::ZERO, now + BACKOFF_FIRST));
        assert!(chore.take(Some(2), Duration::ZERO, now));
    }
}
