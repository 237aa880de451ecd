//! Byzantine behaviours. A Byzantine member is an insider: it has authenticated connections and a
//! sentinel, and runs the normal node logic apart from its one misbehaviour.
//!
//! - **equivocator**: as leader, sends different entries for the same term and height to different
//!   members, asks its sentinel to sign both, and votes for both (`equivocator.rs`);
//! - **forger**: sends votes with invalid signatures, votes in other members' names, and entries
//!   with invalid signatures;
//! - **replayer**: resends old votes and proposals, its own and those of others;
//! - **withholder**: sends no votes and serves no certificates;
//! - **liar**: reports a wrong state root;
//! - **postdater**: as leader, dates its blocks 45 s ahead;
//! - **saboteur**: is both a forger and a postdater.

use crate::equivocator::{self, Equivocations};
use crate::member::Member;
use crate::rng::SimRng;
use crate::time::{ms, sleep};
use bytes::Bytes;
use kanjo_consensus::bus::{BoxFuture, Bus, BusError, Topic};
use kanjo_consensus::vote::{SignedVote, decode_votes, encode_votes};
use kanjo_types::Hash;
use kanjo_types::block::Vote;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Lead of a postdater's blocks. Payments must still be valid then, or it would make no blocks.
pub(crate) const POSTDATE_MS: u64 = 45_000;
/// Number of intercepted messages retained.
const INTERCEPTED_MAX: usize = 64;

/// A member's misbehaviour. See the [module](self) for details.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ByzantineBehaviour {
    /// Proposes two conflicting entries.
    Equivocator,
    /// Sends invalid signatures.
    Forger,
    /// Replays old messages.
    Replayer,
    /// Withholds votes and certificates.
    Withholder,
    /// Reports a wrong state root.
    Liar,
    /// Dates its blocks in the future.
    Postdater,
    /// Forges and postdates.
    Saboteur,
}

impl ByzantineBehaviour {
    /// All behaviours that are not combinations.
    pub const ALL: [Self; 6] = [
        Self::Equivocator,
        Self::Forger,
        Self::Replayer,
        Self::Withholder,
        Self::Liar,
        Self::Postdater,
    ];

    pub(crate) fn includes(self, other: Self) -> bool {
        self == other || (self == Self::Saboteur && matches!(other, Self::Forger | Self::Postdater))
    }
}

/// Counts of Byzantine attempts by result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ByzantineCounts {
    /// Conflicting proposals that a sentinel refused to sign.
    pub unsigned: u64,
    /// Conflicting proposals that a sentinel signed.
    pub signed: u64,
    /// Entries that members refused to append.
    pub entries_refused: u64,
    /// Votes that were rejected as invalid.
    pub votes_refused: u64,
}

/// The adversary's state: intercepted messages, and counts of its attempts.
#[derive(Default)]
pub struct Adversary {
    intercepted: Mutex<VecDeque<(u16, Topic, Bytes)>>,
    /// The conflicting entries that an equivocator has produced.
    pub(crate) equivocations: Mutex<Equivocations>,
    unsigned: AtomicU64,
    signed: AtomicU64,
    entries_refused: AtomicU64,
    votes_refused: AtomicU64,
}

impl Adversary {
    pub(crate) fn intercept(&self, by: u16, topic: Topic, body: &Bytes) {
        if !matches!(topic, Topic::Append | Topic::Votes) || body.len() < 64 {
            return;
        }
        let mut intercepted = self.intercepted.lock();
        if intercepted.len() >= INTERCEPTED_MAX {
            intercepted.pop_front();
        }
        intercepted.push_back((by, topic, body.clone()));
    }

    fn intercepted_by(&self, by: u16, rng: &SimRng) -> Option<(Topic, Bytes)> {
        let intercepted = self.intercepted.lock();
        let own: Vec<&(u16, Topic, Bytes)> = intercepted.iter().filter(|one| one.0 == by).collect();
        let (_, topic, body) = rng.pick(&own)?;
        Some((*topic, body.clone()))
    }

    /// Returns the header of the newest intercepted vote for `height`.
    fn header_at(&self, height: u64) -> Option<Hash> {
        let intercepted = self.intercepted.lock();
        let messages = intercepted.iter().rev().filter(|(_, topic, _)| *topic == Topic::Votes);
        let mut votes = messages.filter_map(|(.., body)| decode_votes(body.clone()).ok()).flatten();
        votes.find(|vote| vote.height == height).map(|vote| vote.header)
    }

    pub(crate) fn count_refused_entry(&self) {
        self.entries_refused.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_bad_vote(&self) {
        self.votes_refused.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts an attempt to have a conflicting proposal signed.
    pub(crate) fn count_conflicting_proposal(&self, is_signed: bool) {
        let count = if is_signed { &self.signed } else { &self.unsigned };
        count.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the counts so far.
    #[must_use]
    pub fn counts(&self) -> ByzantineCounts {
        ByzantineCounts {
            unsigned: self.unsigned.load(Ordering::Relaxed),
            signed: self.signed.load(Ordering::Relaxed),
            entries_refused: self.entries_refused.load(Ordering::Relaxed),
            votes_refused: self.votes_refused.load(Ordering::Relaxed),
        }
    }
}

/// The message bus as seen by one incarnation of a member.
pub(crate) struct MemberBus {
    pub(crate) member: Arc<Member>,
}

impl Bus for MemberBus {
    fn call(
        &self,
        to: u16,
        topic: Topic,
        body: Bytes,
        ttl: Duration,
    ) -> BoxFuture<'static, Result<Bytes, BusError>> {
        let member = self.member.clone();
        Box::pin(async move {
            let body =
                if topic == Topic::Append && member.behaves_as(ByzantineBehaviour::Equivocator) {
                    equivocator::rewrite_append(&member, to, body).await
                } else {
                    body
                };
            member.request(to, topic, body, ttl).await
        })
    }

    fn send(&self, to: u16, topic: Topic, body: Bytes) {
        self.member.send(to, topic, body);
    }

    fn publish(&self, topic: Topic, body: Bytes) {
        self.member.publish(topic, &body);
    }
}

/// Runs the member's active misbehaviour until its process ends.
pub(crate) async fn run(member: Arc<Member>, behaviour: ByzantineBehaviour) {
    while member.is_alive() {
        sleep(ms(member.rng.between(20, 150))).await;
        if !member.behaves_as(behaviour) {
            continue;
        }
        match behaviour {
            ByzantineBehaviour::Forger | ByzantineBehaviour::Saboteur => forge(&member).await,
            ByzantineBehaviour::Replayer => replay(&member).await,
            // These are implemented at the points where a correct member would act.
            ByzantineBehaviour::Equivocator
            | ByzantineBehaviour::Withholder
            | ByzantineBehaviour::Liar
            | ByzantineBehaviour::Postdater => {}
        }
    }
}

fn random_hash(rng: &SimRng) -> Hash {
    let mut bytes = [0; 32];
    bytes.iter_mut().for_each(|byte| *byte = rng.below_as(256));
    Hash(bytes)
}

/// At times, precedes the member's votes with copies in which only the signature is wrong.
pub(crate) fn forge_own_votes(member: &Member, body: &Bytes) {
    if member.rng.below(4) == 0
        && let Ok(mut votes) = decode_votes(body.clone())
    {
        votes.iter_mut().for_each(|it| it.vote.signature.reverse());
        member.publish(Topic::Votes, &encode_votes(&votes));
    }
}

async fn forge(member: &Member) {
    let rng = &member.rng;
    let others = member.sim.net.others(member.me);
    let Some(other) = rng.pick(&others) else { return };
    let voter = if rng.below(2) == 0 { member.me } else { other };
    let (height, header) = (member.next_final() + rng.below(3), random_hash(rng));
    // Only a vote for the real header could become part of a certificate.
    let header = member.sim.adversary.header_at(height).unwrap_or(header);
    let mut signature = [0; 64];
    signature.iter_mut().for_each(|byte| *byte = rng.below_as(256));
    let vote = Vote { voter, answer: random_hash(rng), signature };
    let vote = SignedVote { epoch: member.membership().epoch, height, header, vote };
    member.publish(Topic::Votes, &encode_votes(&[vote]));
    if let Some((Topic::Append, body)) = member.sim.adversary.intercepted_by(member.me, rng) {
        let mut forged = body.to_vec();
        // Overwrite the leader's id, then flip a bit in the entries.
        if let Some(leader_id) = forged.get_mut(8..10) {
            leader_id.copy_from_slice(&member.me.to_le_bytes());
        }
        let at = 56 + rng.below_as::<usize>(75);
        if let Some(byte) = forged.get_mut(at) {
            *byte ^= 1;
        }
        // The response is irrelevant.
        let _ = member.request(other, Topic::Append, forged.into(), ms(200)).await;
    }
}

async fn replay(member: &Member) {
    let others = member.sim.net.others(member.me);
    let Some(other) = member.rng.pick(&others) else { return };
    match member.sim.adversary.intercepted_by(member.me, &member.rng) {
        Some((Topic::Votes, body)) => member.publish(Topic::Votes, &body),
        Some((topic, body)) => {
            let _ = member.request(other, topic, body, ms(200)).await;
        }
        None => {}
    }
    member.resend_votes(member, 0);
}
