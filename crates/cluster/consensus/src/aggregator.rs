//! Vote aggregation: collects votes on block headers into quorum certificates. Deterministic: the
//! caller supplies the time, and there is no I/O and no hash map.
//!
//! ```text
//!  members' votes ────────▶ vote() ───┐  (early votes wait in a bounded buffer)
//!  own header, challenge ─▶ expect() ─┼─▶ verified votes ─┬─▶ Certified, in height order
//!  time (witness only) ───▶ tick() ───┘   by header       ├─▶ WitnessMaySign, in height order
//!                                                         ├─▶ Dissent, Diverged, Equivocation
//!                                                         └─▶ Strengthened, on late votes
//! ```
//! # Witness voting rule
//! A witness does not execute blocks. Its vote attests that the header's log entry was committed;
//! the executors attest to the result. It votes for a header:
//! - immediately, if a majority of executors voted for it, regardless of the other votes;
//! - after waiting [`WITNESS_WAIT_MS`] for the missing executors, if fewer voted for it, no
//!   executor voted for another header, and their votes plus those of all witnesses form a quorum.
//!   An executor that missed this timeout is not waited for again until it votes or the membership
//!   changes. Neither is one that recently [failed liveness probes](VoteAggregator::unresponsive)
//!   for that long.
//!
//! So with three executors and one witness, one Byzantine executor can neither halt the cluster nor
//! get its own header certified. Where one executor and the witnesses form a quorum, they make
//! progress when the other executors are offline, or when that executor leads and withholds a block
//! from them. The result then depends on that executor alone.
//!
//! # Invariants
//! - [`Event::Certified`] is emitted once per height, in height order, and its certificate passes
//!   [`Membership::check`] or is a [recovery certificate](VoteAggregator::add_recovery).
//! - Nothing is certified after [`Event::Diverged`]: either this replica or a majority is wrong, so
//!   the node must stop.
//! - Memory is bounded. Early votes are buffered only within [`EARLY_VOTE_HEIGHTS`], at most two
//!   per voter and height. Certified heights are retained for [`RETAINED_HEIGHTS`].

use crate::vote::SignedVote;
use kanjo_types::block::{Certificate, Vote, integrity_answer};
use kanjo_types::hash::Hash;
use kanjo_types::id::ChainId;
use kanjo_types::membership::CertificateError;
use kanjo_types::membership::{MEMBERS_MAX, Membership, Notice};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Number of heights above the last certified one for which votes are buffered until
/// [`VoteAggregator::expect`] is called.
pub const EARLY_VOTE_HEIGHTS: u64 = 1_024;
/// Number of certified heights that still accept late votes.
pub const RETAINED_HEIGHTS: u64 = 64;
/// How long a witness waits for executors that have not voted, in milliseconds.
pub const WITNESS_WAIT_MS: u64 = 500;
/// Milliseconds after which a failed liveness probe expires if no new height arrives. Long enough
/// to cover a leader election.
pub const UNRESPONSIVE_TTL_MS: u64 = 2_000;
/// Maximum early votes buffered per voter and height: enough for one false and one correct vote.
const EARLY_VOTES_MAX: usize = 2;
/// Maximum headers recorded per voter and height. The second one proves equivocation.
const HEADERS_MAX: usize = 2;

/// This node's local view of a committed height, against which votes are checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expectation {
    /// The header this node computed. `None` on a witness, which does not execute blocks.
    pub header: Option<Hash>,
    /// The [`challenge`](kanjo_types::block::challenge) derived from the parent and the proposal.
    pub challenge: Hash,
    /// The voting membership: the latest one created below this height.
    pub membership: Arc<Membership>,
    /// Witness only: the headers the committed entry can result in, namely its block's header and
    /// the empty header. A witness never signs any other.
    pub signable: Vec<Hash>,
}

/// An outcome of processing votes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The height is final.
    Certified {
        /// The certified height.
        height: u64,
        /// The certified header's hash.
        header: Hash,
        /// The quorum certificate.
        certificate: Certificate,
    },
    /// A late vote was added to an existing certificate.
    Strengthened {
        /// The certified height.
        height: u64,
        /// The certificate with all votes so far.
        certificate: Certificate,
    },
    /// An invalid vote, which is ignored.
    BadVote {
        /// The claimed voter; not authenticated.
        voter: u16,
        /// The height voted on.
        height: u64,
        /// The reason the vote is invalid.
        why: VoteError,
    },
    /// A voter voted for a header other than the certified one.
    Dissent {
        /// The [`Notice::Quarantine`] that quarantines the voter.
        notice: Notice,
    },
    /// The certified header differs from the one this node computed. The node must stop.
    Diverged {
        /// The height of the divergence.
        height: u64,
        /// The certified header.
        certified: Hash,
        /// The certificate for that header.
        certificate: Certificate,
        /// The header this node computed.
        ours: Hash,
    },
    /// Two headers each have a quorum at one height, which proves that voters signed twice. The
    /// first header stays certified.
    Equivocation {
        /// The height of the conflict.
        height: u64,
        /// The certified header and its certificate.
        first: (Hash, Certificate),
        /// The conflicting header and its certificate.
        second: (Hash, Certificate),
    },
    /// A witness may now vote for this header. Emitted in ascending height order.
    WitnessMaySign {
        /// The height to vote on.
        height: u64,
        /// The header that executors voted for, one of [`Expectation::signable`].
        header: Hash,
    },
}

/// The voting state of one height.
#[derive(Default)]
struct HeightVotes {
    expected: Option<Expectation>,
    /// Votes buffered until `expected` is set.
    early: BTreeMap<u16, Vec<SignedVote>>,
    /// Verified votes by header and voter.
    votes: BTreeMap<Hash, BTreeMap<u16, Vote>>,
    /// The first header to reach a quorum, whether or not `Certified` has been emitted yet.
    chosen: Option<Hash>,
    /// The header that the governors certified, which makes votes irrelevant.
    recovery: Option<(Hash, Certificate)>,
    /// Whether an equivocation has been reported.
    equivocated: bool,
    /// The time at which the witness started waiting for executors, in milliseconds.
    waiting_since: Option<u64>,
}

/// A witness's decision at one height.
enum WitnessDecision {
    Sign(Hash),
    /// Sign once these executors have voted or timed out.
    WaitFor(BTreeSet<u16>),
    Abstain,
}

impl HeightVotes {
    fn certificate(&self, epoch: u64, header: &Hash) -> Certificate {
        let votes = self.votes.get(header).into_iter().flat_map(BTreeMap::values);
        Certificate { epoch, votes: votes.copied().collect() }
    }

    /// Returns whether the votes for `header` form a certificate.
    fn has_quorum(&self, membership: &Membership, header: &Hash) -> bool {
        let Some(votes) = self.votes.get(header) else { return false };
        membership.is_quorum(|voter| votes.contains_key(&voter))
    }

    /// Applies the witness voting rule of the [module](self), without waiting for `offline`
    /// executors.
    fn witness_decision(&self, offline: &BTreeSet<u16>) -> WitnessDecision {
        let Some(Expectation { membership, signable, .. }) = &self.expected else {
            return WitnessDecision::Abstain;
        };
        let of_kind = |executes| {
            let members = membership.voters().filter(move |(_, m)| m.executes() == executes);
            members.map(|(number, _)| number).collect::<BTreeSet<u16>>()
        };
        let (executors, witnesses) = (of_kind(true), of_kind(false));
        let voted = self.votes.iter().map(|(header, votes)| {
            let by: BTreeSet<u16> =
                votes.keys().copied().filter(|voter| executors.contains(voter)).collect();
            (*header, by)
        });
        let voted: Vec<(Hash, BTreeSet<u16>)> = voted.filter(|(_, by)| !by.is_empty()).collect();
        let majority = voted.iter().find(|(_, by)| by.len() * 2 > executors.len());
        if let Some((header, _)) = majority {
            let is_committed = signable.contains(header);
            return if is_committed {
                WitnessDecision::Sign(*header)
            } else {
                WitnessDecision::Abstain
            };
        }
        let [(header, by)] = voted.as_slice() else { return WitnessDecision::Abstain };
        let would_sign = |voter| by.contains(&voter) || witnesses.contains(&voter);
        if !signable.contains(header) || !membership.is_quorum(would_sign) {
            return WitnessDecision::Abstain;
        }
        let missing: BTreeSet<u16> =
            executors.into_iter().filter(|e| !by.contains(e) && !offline.contains(e)).collect();
        if missing.is_empty() {
            WitnessDecision::Sign(*header)
        } else {
            WitnessDecision::WaitFor(missing)
        }
    }
}

/// Aggregates votes into certificates; see the [module](self).
pub struct VoteAggregator {
    chain: ChainId,
    /// The lowest height that is not certified.
    next: u64,
    /// The lowest height for which `WitnessMaySign` may still be emitted.
    next_for_witness: u64,
    stopped: bool,
    heights: BTreeMap<u64, HeightVotes>,
    /// The executors that the witness no longer waits for, and the epoch to which that applies.
    offline: (u64, BTreeSet<u16>),
    /// Executors that failed liveness probes, with the time of the report. They count as offline
    /// from the next height on.
    unresponsive: BTreeMap<u16, u64>,
    /// Arrival time of each voter's latest vote; `None` until the next `tick`.
    voted_ms: BTreeMap<u16, Option<u64>>,
}

impl VoteAggregator {
    /// Creates an aggregator that starts at `next_height`, the lowest uncertified height.
    #[must_use]
    pub fn new(chain: ChainId, next_height: u64) -> Self {
        Self {
            chain,
            next: next_height,
            next_for_witness: next_height,
            stopped: false,
            heights: BTreeMap::new(),
            offline: (0, BTreeSet::new()),
            unresponsive: BTreeMap::new(),
            voted_ms: BTreeMap::new(),
        }
    }

    /// Returns the lowest uncertified height.
    #[must_use]
    pub fn next_height(&self) -> u64 {
        self.next
    }

    /// Returns the header and certificate of a recent height, with all votes received so far.
    #[must_use]
    pub fn certificate(&self, height: u64) -> Option<(Hash, Certificate)> {
        let entry = self.heights.get(&height)?;
        let (header, epoch) = (entry.chosen?, entry.expected.as_ref()?.membership.epoch);
        Some((header, entry.certificate(epoch, &header)))
    }

    fn is_retained(&self, height: u64) -> bool {
        height.saturating_add(RETAINED_HEIGHTS) >= self.next
    }

    /// Records this node's result for a committed height and counts the buffered votes. Only the
    /// first call for a height has an effect.
    pub fn expect(&mut self, height: u64, expected: Expectation) -> Vec<Event> {
        let mut events = Vec::new();
        if height < self.next {
            return events;
        }
        let entry = self.heights.entry(height).or_default();
        if entry.expected.is_some() {
            return events;
        }
        entry.expected = Some(expected);
        let early = std::mem::take(&mut entry.early);
        for vote in early.into_values().flatten() {
            self.count_vote(&vote, &mut events);
        }
        self.advance(&mut events);
        events
    }

    /// Processes a vote. Pass only votes received from the voter itself or in a certificate, so
    /// that nobody can fill another voter's early-vote slots.
    pub fn vote(&mut self, vote: &SignedVote) -> Vec<Event> {
        let mut events = Vec::new();
        if !self.is_retained(vote.height) {
            return events;
        }
        let is_expected = |height: &HeightVotes| height.expected.is_some();
        if self.heights.get(&vote.height).is_some_and(is_expected) {
            self.count_vote(vote, &mut events);
            self.advance(&mut events);
        } else if vote.height >= self.next && vote.height - self.next < EARLY_VOTE_HEIGHTS {
            self.buffer_early_vote(vote);
        }
        events
    }

    /// Processes the votes of a certificate received from another node.
    pub fn add_certificate(
        &mut self,
        height: u64,
        header: Hash,
        certificate: &Certificate,
    ) -> Vec<Event> {
        let epoch = certificate.epoch;
        let votes = certificate.votes.iter().take(MEMBERS_MAX);
        votes
            .flat_map(|vote| self.vote(&SignedVote { epoch, height, header, vote: *vote }))
            .collect()
    }

    /// Processes a recovery certificate, which the caller has verified against the governors' keys.
    pub fn add_recovery(
        &mut self,
        height: u64,
        header: Hash,
        certificate: Certificate,
    ) -> Vec<Event> {
        let mut events = Vec::new();
        if height.checked_sub(self.next).is_some_and(|ahead| ahead < EARLY_VOTE_HEIGHTS) {
            self.heights.entry(height).or_default().recovery = Some((header, certificate));
            self.advance(&mut events);
        }
        events
    }

    /// Advances the clock (milliseconds from any fixed origin). Only witnesses need to call this.
    pub fn tick(&mut self, now_ms: u64) -> Vec<Event> {
        let mut events = Vec::new();
        self.voted_ms.values_mut().for_each(|at| *at = at.or(Some(now_ms)));
        self.unresponsive.retain(|_, at| now_ms.saturating_sub(*at) < UNRESPONSIVE_TTL_MS);
        let Some(height) = self.heights.get_mut(&self.next_for_witness) else { return events };
        if let WitnessDecision::WaitFor(missing) = height.witness_decision(&self.offline.1) {
            let since = *height.waiting_since.get_or_insert(now_ms);
            if now_ms.saturating_sub(since) >= WITNESS_WAIT_MS {
                self.offline.1.extend(missing);
                self.advance_witness(&mut events);
            }
        }
        events
    }

    /// Reports that an executor has not answered this witness's probes for [`WITNESS_WAIT_MS`], so
    /// that the wait for a failed leader overlaps the election instead of following it.
    ///
    /// The report is ignored if a vote from that executor arrived in that period, and expires after
    /// [`UNRESPONSIVE_TTL_MS`] unless a new height arrives. `now_ms` uses the clock of
    /// [`VoteAggregator::tick`].
    pub fn unresponsive(&mut self, executor: u16, now_ms: u64) -> Vec<Event> {
        let mut events = Vec::new();
        let is_old = |at: u64| now_ms.saturating_sub(at) >= WITNESS_WAIT_MS;
        if self.voted_ms.get(&executor).is_none_or(|at| at.is_some_and(is_old)) {
            self.unresponsive.insert(executor, now_ms);
            self.advance_witness(&mut events);
        }
        events
    }

    fn buffer_early_vote(&mut self, vote: &SignedVote) {
        if usize::from(vote.vote.voter) >= MEMBERS_MAX {
            return;
        }
        let entry = self.heights.entry(vote.height).or_default();
        let waiting = entry.early.entry(vote.vote.voter).or_default();
        if waiting.len() < EARLY_VOTES_MAX && !waiting.contains(vote) {
            waiting.push(*vote);
        }
    }

    /// Verifies and counts a vote for an expected height.
    fn count_vote(&mut self, vote: &SignedVote, events: &mut Vec<Event>) {
        let Some(entry) = self.heights.get_mut(&vote.height) else { return };
        let (Some(expected), None) = (&entry.expected, &entry.recovery) else { return };
        let (height, header, voter) = (vote.height, vote.header, vote.vote.voter);
        // Ignore duplicates. The first vote stays, even if the signature bytes differ.
        if entry.votes.get(&header).is_some_and(|votes| votes.contains_key(&voter)) {
            return;
        }
        if let Err(why) = verify_vote(self.chain, expected, vote) {
            events.push(Event::BadVote { voter, height, why });
            return;
        }
        let voted = entry.votes.values().filter(|votes| votes.contains_key(&voter)).count();
        if voted >= HEADERS_MAX {
            let why = VoteError::TooManyHeaders(voted);
            events.push(Event::BadVote { voter, height, why });
            return;
        }
        entry.votes.entry(header).or_default().insert(voter, vote.vote);
        self.offline.1.remove(&voter);
        self.unresponsive.remove(&voter);
        self.voted_ms.insert(voter, None);
        let membership = expected.membership.clone();
        match entry.chosen {
            None if entry.has_quorum(&membership, &header) => {
                entry.chosen = Some(header);
            }
            None => {}
            // Reported later, together with the certificate.
            Some(_) if height >= self.next => {}
            Some(chosen) if chosen == header => {
                let certificate = entry.certificate(membership.epoch, &header);
                events.push(Event::Strengthened { height, certificate });
            }
            Some(chosen) => {
                let certificate = entry.certificate(membership.epoch, &chosen);
                events.push(dissent(height, header, vote.vote, chosen, certificate));
            }
        }
        self.report_equivocation(height, header, events);
    }

    /// Reports, at most once per height, that a second header has a quorum.
    fn report_equivocation(&mut self, height: u64, header: Hash, events: &mut Vec<Event>) {
        let Some(entry) = self.heights.get_mut(&height) else { return };
        let (Some(expected), Some(chosen)) = (&entry.expected, entry.chosen) else { return };
        let membership = &expected.membership;
        if entry.equivocated || chosen == header || !entry.has_quorum(membership, &header) {
            return;
        }
        let certificate = |header: &Hash| (*header, entry.certificate(membership.epoch, header));
        let (first, second) = (certificate(&chosen), certificate(&header));
        entry.equivocated = true;
        events.push(Event::Equivocation { height, first, second });
    }

    /// Emits all events that are ready, in height order.
    fn advance(&mut self, events: &mut Vec<Event>) {
        while !self.stopped {
            let height = self.next;
            let Some(entry) = self.heights.get(&height) else { break };
            let Some(expected) = &entry.expected else { break };
            let epoch = expected.membership.epoch;
            let recovery = entry.recovery.clone().filter(|(_, it)| it.epoch == epoch);
            let voted = || entry.chosen.map(|header| (header, entry.certificate(epoch, &header)));
            let Some((header, certificate)) = recovery.or_else(voted) else { break };
            if let Some(ours) = expected.header.filter(|ours| *ours != header) {
                self.stopped = true;
                events.push(Event::Diverged { height, certified: header, certificate, ours });
                break;
            }
            events.push(Event::Certified { height, header, certificate: certificate.clone() });
            for (voted, votes) in entry.votes.iter().filter(|(voted, _)| **voted != header) {
                let differs =
                    |vote: &Vote| dissent(height, *voted, *vote, header, certificate.clone());
                events.extend(votes.values().map(differs));
            }
            self.next += 1;
        }
        let retained_from = self.next.saturating_sub(RETAINED_HEIGHTS);
        self.heights = self.heights.split_off(&retained_from);
        self.advance_witness(events);
    }

    fn advance_witness(&mut self, events: &mut Vec<Event>) {
        self.next_for_witness = self.next_for_witness.max(self.next);
        while !self.stopped {
            let height = self.next_for_witness;
            let Some(entry) = self.heights.get(&height) else { break };
            let Some(epoch) = entry.expected.as_ref().map(|it| it.membership.epoch) else { break };
            if epoch != self.offline.0 {
                self.offline = (epoch, BTreeSet::new());
            }
            self.offline.1.extend(std::mem::take(&mut self.unresponsive).into_keys());
            let WitnessDecision::Sign(header) = entry.witness_decision(&self.offline.1) else {
                break;
            };
            events.push(Event::WitnessMaySign { height, header });
            self.next_for_witness += 1;
        }
    }
}

fn dissent(
    height: u64,
    voted: Hash,
    vote: Vote,
    certified: Hash,
    certificate: Certificate,
) -> Event {
    Event::Dissent { notice: Notice::Quarantine { height, voted, vote, certified, certificate } }
}

/// The reason a vote is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VoteError {
    /// The vote names another membership than the one in force at its height.
    #[error("the vote is for membership epoch {found}, but the height is in epoch {expected}")]
    Epoch {
        /// The vote's epoch.
        found: u64,
        /// The height's epoch.
        expected: u64,
    },
    /// The voter is unknown, or the signature does not verify.
    #[error(transparent)]
    Signature(#[from] CertificateError),
    /// The voter does not run an allowed binary.
    #[error("the vote's challenge answer matches no allowed binary")]
    UnknownBinary,
    /// The voter has reached the limit on conflicting votes that are kept.
    #[error("the voter already voted for {0} other headers at this height")]
    TooManyHeaders(usize),
}

/// Verifies a vote's epoch, voter and signature, and that its integrity answer matches an allowed
/// binary.
fn verify_vote(chain: ChainId, expected: &Expectation, vote: &SignedVote) -> Result<(), VoteError> {
    let Expectation { membership, challenge, .. } = expected;
    if vote.epoch != membership.epoch {
        return Err(VoteError::Epoch { found: vote.epoch, expected: membership.epoch });
    }
    let member = membership.check_vote(vote.height, &vote.header, &vote.vote)?;
    if membership.measurements.is_empty() {
        return Ok(());
    }
    let certificate = member.certificate.hash(chain);
    let answer = |program: &Hash| integrity_answer(program, &certificate, challenge, &vote.header);
    let allowed = &membership.measurements;
    if allowed.iter().any(|measurement| answer(&measurement.binary_hash) == vote.vote.answer) {
        return Ok(());
    }
    Err(VoteError::UnknownBinary)
}
