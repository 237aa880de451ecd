//! The relayer's feed under `/v1/relay/{client}`: what is left to do for one zone, the evidence for
//! it, and past versions of its slots. Responses are encoded with Borsh.
//!
//! Only the evidence is proven. The rest are hints, with which a node can do no more than delay.

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::Record;
use kanjo_types::crossing::ChannelRecord;
use kanjo_types::zone::client::ClientRecord;
use kanjo_types::zone::order::BindingId;
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

/// Maximum number of slots in one piece of evidence, for packets and for receipts each.
pub const EVIDENCE_SLOTS_MAX: usize = 1_024;
/// Maximum number of runs that they form.
pub const EVIDENCE_RUNS_MAX: usize = 128;
/// Maximum number of a channel's messages in one piece of evidence. Applying them takes a few
/// milliseconds, in which the ledger does nothing else.
pub const EVIDENCE_MESSAGES_MAX: u64 = 2_048;

/// The work that waits for a relayer on one ledger.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Backlog {
    /// A final height. Pass it as `after` to wait for a change.
    pub height: u64,
    /// The time that the next block would get, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// The ledger's current epoch.
    pub epoch: u64,
    /// The ledger's client of the other zone.
    pub client: ClientRecord,
    /// All packets in flight, in order of slot.
    pub packets: Vec<OpenPacket>,
    /// The bindings whose sync is due, as many as one operation takes.
    pub syncs: Vec<BindingId>,
}

/// One ledger's sides of its channels to another.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Channels {
    /// A final height. Pass it as `after` to wait for a change.
    pub height: u64,
    /// The channels, in order of token.
    pub channels: Vec<ChannelRecord>,
}

/// A packet in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct OpenPacket {
    /// Its sequence.
    pub sequence: u64,
    /// Its slot.
    pub slot: u32,
    /// Its timeout, in seconds since 1970-01-01 UTC.
    pub timeout_s: u64,
}

impl OpenPacket {
    /// Returns whether the packet has timed out at a time of the receiving ledger.
    #[must_use]
    pub fn is_timed_out(&self, time_ms: u64) -> bool {
        time_ms / 1_000 >= self.timeout_s
    }

    /// Returns the packet of a slot if it is in flight.
    #[must_use]
    pub fn of(record: &Record) -> Option<Self> {
        let Record::ZonePacket(sent) = record else { return None };
        let (sequence, timeout_s) = (sent.packet.sequence, sent.packet.timeout_s);
        sent.is_in_flight().then_some(Self { sequence, slot: sent.slot, timeout_s })
    }
}

/// The versions of a client's packets and receipts that some consecutive blocks wrote.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct SlotVersions {
    /// The records.
    pub records: Vec<Record>,
    /// The lowest height that was read.
    pub first: u64,
}

/// A set of slots as ascending runs. Its text form is `0-40,44-44`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SlotRuns(pub Vec<RangeInclusive<u32>>);

impl FromIterator<u32> for SlotRuns {
    fn from_iter<I: IntoIterator<Item = u32>>(slots: I) -> Self {
        let mut slots: Vec<u32> = slots.into_iter().collect();
        slots.sort_unstable();
        let runs = slots.chunk_by(|slot, next| next - slot <= 1);
        Self(runs.filter_map(|run| Some(*run.first()?..=*run.last()?)).collect())
    }
}

impl fmt::Display for SlotRuns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let runs: Vec<_> =
            self.0.iter().map(|run| format!("{}-{}", run.start(), run.end())).collect();
        f.write_str(&runs.join(","))
    }
}

/// The text is not a set of slots that one piece of evidence can hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("write ascending runs of slots, such as 0-40,44-44: at most 128 runs and 1,024 slots")]
pub struct SlotRunsError;

impl FromStr for SlotRuns {
    type Err = SlotRunsError;

    fn from_str(text: &str) -> Result<Self, SlotRunsError> {
        let run = |text: &str| -> Option<RangeInclusive<u32>> {
            let (first, last) = text.split_once('-')?;
            Some(first.parse().ok()?..=last.parse().ok()?).filter(|run| !run.is_empty())
        };
        let runs: Vec<_> = text.split(',').map(run).collect::<Option<_>>().ok_or(SlotRunsError)?;
        let slots: u64 = runs.iter().map(|run| u64::from(run.end() - run.start()) + 1).sum();
        let is_valid = runs.is_sorted_by(|run, next| run.end() < next.start())
            && runs.len() <= EVIDENCE_RUNS_MAX
            && slots <= EVIDENCE_SLOTS_MAX as u64;
        is_valid.then_some(Self(runs)).ok_or(SlotRunsError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_form_runs_within_limits() {
        let runs: SlotRuns = [7, 3, 2, 3, 1, u32::MAX].into_iter().collect();
        assert_eq!(runs.to_string(), "1-3,7-7,4294967295-4294967295");
        assert_eq!(runs.to_string().parse(), Ok(runs));
        let scattered = (0..=EVIDENCE_RUNS_MAX as u32).map(|run| 2 * run).collect::<SlotRuns>();
        for wrong in ["", "1", "2-1", "1-2,2-3", "0-1024", "0-4294967295", &scattered.to_string()] {
            assert_eq!(wrong.parse::<SlotRuns>(), Err(SlotRunsError), "{wrong}");
        }
    }
}
