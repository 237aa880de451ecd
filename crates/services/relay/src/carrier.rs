//! Carries the channels of one direction: the sender's new messages and its acknowledgements.
//!
//! One delivery runs at a time and takes all that has gathered, so the number of proofs does not
//! grow with the load.

use crate::attempt;
use crate::direction::{OUTAGE_BACKOFF, report_change};
use crate::error::Failure;
use crate::side::Side;
use kanjo_api::health::Problem;
use kanjo_api::relay::Channels;
use kanjo_client::EvidenceOf;
use kanjo_runtime::backoff::Backoff;
use kanjo_types::TokenId;
use kanjo_types::crossing::ChannelRecord;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The least time between the starts of two deliveries, each of which costs the receiver a block.
const INTERVAL_MIN: Duration = Duration::from_millis(10);
/// The pause after finding no channel, or only channels that must wait.
const IDLE_PAUSE: Duration = Duration::from_secs(1);
/// The pauses between deliveries that change nothing, as while a reversal waits for the next day.
const STUCK_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(30));
/// The number of those after which a channel is reported as stuck.
const STUCK_AFTER: u32 = 5;

/// What a carrier shows of itself.
#[derive(Debug, Clone, Default)]
pub(crate) struct Report {
    /// Messages that the sender has sent, and the receiver has not applied.
    pub waiting: u64,
    pub deliveries: u64,
    pub problem: Option<Problem>,
}

/// The attempts on a channel since the receiver's side has last advanced.
struct Attempts {
    /// What it had then applied, and had seen acknowledged.
    cursor: (u64, u64),
    count: u32,
    due: Instant,
    backoff: Backoff,
}

pub(crate) struct Carrier<'a> {
    sender: &'a Side,
    receiver: &'a Side,
    /// How long new work is left to other relayers.
    standby: Duration,
    report: &'a Mutex<Report>,
    /// The sender's sides, as last read.
    sent: Channels,
    attempts: BTreeMap<TokenId, Attempts>,
    outage: Backoff,
}

/// Returns each of the sender's sides with the receiver's, where that has opened its own.
fn pairs<'c>(
    sent: &'c Channels,
    received: &'c Channels,
) -> impl Iterator<Item = (&'c ChannelRecord, &'c ChannelRecord)> {
    let other =
        |own: &ChannelRecord| received.channels.iter().find(|it| it.currency == own.currency);
    sent.channels.iter().filter_map(move |own| Some((own, other(own)?)))
}

fn waiting(sent: &Channels, received: &Channels) -> u64 {
    let behind = |(own, other): (&ChannelRecord, &ChannelRecord)| {
        own.sent.messages.saturating_sub(other.received.messages)
    };
    pairs(sent, received).map(behind).sum()
}

impl<'a> Carrier<'a> {
    pub(crate) fn new(
        (sender, receiver): (&'a Side, &'a Side),
        standby: Duration,
        report: &'a Mutex<Report>,
    ) -> Self {
        let (sent, attempts) = (Channels { height: 0, channels: Vec::new() }, BTreeMap::new());
        Self { sender, receiver, standby, report, sent, attempts, outage: OUTAGE_BACKOFF }
    }

    /// Makes one round, and returns the pause before the next.
    pub(crate) fn step(&mut self) -> Duration {
        let (pause, problem) = match self.round() {
            Ok(outcome) => {
                self.outage.reset();
                outcome
            }
            Err(failure) => {
                (self.outage.next_delay(), Some(Problem::new(failure.code(), &failure)))
            }
        };
        report_change(&self.sender.name, &mut self.report.lock().problem, problem);
        pause
    }

    fn round(&mut self) -> Result<(Duration, Option<Problem>), Failure> {
        if self.sent.channels.is_empty() {
            self.sent = self.sender.channels(None)?;
            return Ok((
                if self.sent.channels.is_empty() { IDLE_PAUSE } else { Duration::ZERO },
                None,
            ));
        }
        // In this order, the receiver is never seen ahead of the sender unless that has lost
        // blocks.
        let received = self.receiver.channels(None)?;
        let after = (waiting(&self.sent, &received) == 0).then_some(self.sent.height);
        self.sent = self.sender.channels(after)?;
        self.report.lock().waiting = waiting(&self.sent, &received);

        let (start, sent) = (Instant::now(), self.sent.clone());
        let (mut next, mut problem) = (None, None);
        for (own, other) in pairs(&sent, &received) {
            let due = match own.has_news_for(other) && self.receiver.view().is_active() {
                true => Some(self.attempt(own.token, other, start)?),
                false => {
                    self.attempts.remove(&own.token);
                    (own.sent.messages > other.received.messages).then(|| start + IDLE_PAUSE)
                }
            };
            next = next.into_iter().chain(due).min();
            problem = problem.or_else(|| self.problem_of(own));
        }
        let pause = next.map_or(Duration::ZERO, |it| it.saturating_duration_since(Instant::now()));
        Ok((pause.min(IDLE_PAUSE), problem))
    }

    /// Delivers a channel's news unless it must wait, and returns when to look at it again.
    fn attempt(
        &mut self,
        token: TokenId,
        other: &ChannelRecord,
        now: Instant,
    ) -> Result<Instant, Failure> {
        let cursor = (other.received.messages, other.acknowledged.messages);
        let first =
            || Attempts { cursor, count: 0, due: now + self.standby, backoff: STUCK_BACKOFF };
        let attempts = self.attempts.entry(token).or_insert_with(first);
        if attempts.cursor != cursor {
            *attempts = first();
        }
        if attempts.due > now {
            return Ok(attempts.due);
        }
        let rows = EvidenceOf::Channel { token, applied: other.received.messages };
        attempt::carry(self.sender, self.receiver, rows)?;
        attempts.count += 1;
        attempts.due = Instant::now() + attempts.backoff.next_delay();
        self.report.lock().deliveries += 1;
        Ok(now + INTERVAL_MIN)
    }

    fn problem_of(&self, own: &ChannelRecord) -> Option<Problem> {
        let (from, to) = (&self.sender.name, &self.receiver.name);
        if let Some(halt) = own.halt {
            return Some(Problem::new("channel_halted", halt.explain(from, to)));
        }
        let is_stuck = self.attempts.get(&own.token).is_some_and(|it| it.count >= STUCK_AFTER);
        is_stuck
            .then(|| Problem::new("stuck", format!("{to} does not apply the messages of {from}")))
    }
}
