//! State recovery after a lost or rolled-back disk, and the founding of a cluster. It follows the
//! recovery protocol of Viewstamped Replication.
//!
//! ```text
//!  start ─ no loss ─▶ Checking ── peers answered, or 1 s ─────────────────────▶ Current
//!    │                   │ a peer knows a later vote or incarnation of it         ▲ ▲
//!    │                   ▼                                                        │ │
//!    └─ loss ───────▶ Surveying ── floor ──▶ CatchingUp ── log and term at floor ─┘ │
//!                        └── all genesis members are blank, and an operator founds ─┘
//! ```
//! In each round the driver asks every peer for a [`Report`] and calls [`Recovery::step`]. It then
//! raises Raft's term to [`Recovery::term_floor`], stores the [`Watermark`] if that is
//! urgent, and only then applies [`Recovery::participation`].
//!
//! A member that has lost data needs reports from half of the voters, rounded up, all of them
//! intact. Every majority that it was part of includes one of those. The newest term and log that
//! they report, the *floor*, therefore cover every vote and acknowledgement that it has forgotten.
//! `docs/internals/cluster.md` has an example.
//!
//! # Invariants
//! - Until it knows the floor, a member appends nothing, so it neither commits nor certifies.
//! - Until its durable log reaches the floor, it does not campaign, and votes only for candidates
//!   that have reached the floor, in later terms.
//! - The voters that establish the floor have stored this recovery's [`Incarnation`].
//! - A loss stays recorded until then, across restarts.
//! - Blank members never start a history without an operator's request.
//! - A member that accepts a loss starts a [timeline](kanjo_api::timeline), and continues only once
//!   the members that answer have stored it.
//!
//! # Limits
//! - Reports are trusted as Raft's own messages are: a lying member can delay or stop a recovery,
//!   or announce a needless timeline, which makes clients read blocks again.
//! - With five or more voters, a vote request that stays in the network for a whole restart and
//!   recovery could complete an election that the floor does not cover.

mod incarnation;
mod survey;
#[cfg(test)]
mod tests;
mod timeline;
mod watermark;

pub use incarnation::{Incarnation, Incarnations};
pub use survey::{PeerRequest, Report, Reports};
pub use watermark::{Loss, Watermark};

use crate::fork::CertifiedHash;
use kanjo_api::timeline::{Restore, Timelines};
use kanjo_consensus::participation::{HardState, Participation};
use kanjo_types::block::vote_digest;
use kanjo_types::signature::verify;
use kanjo_types::{Hash, PublicKey};
use std::collections::BTreeSet;
use std::time::Duration;
use survey::{Floor, missing};

/// Time after its start for which an intact member stays out of elections while a voter has not
/// answered, because that voter may know of a loss.
pub const CHECK_WINDOW: Duration = Duration::from_secs(1);

/// Time after its start for which a member stays out of elections while a superseded peer reports
/// itself intact. That peer notices within a round; the limit keeps a liar from blocking elections.
pub const SUPERSEDED_WINDOW: Duration = Duration::from_secs(10);

/// A member, as its recovery knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    /// Its number in the membership.
    pub number: u16,
    /// Its public vote key.
    pub vote_key: [u8; 32],
    /// A secret that all copies of its directory share, and that no peer knows.
    pub secret: Hash,
}

/// The high-water marks of a member's sentinel.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SentinelMarks {
    /// The highest height that it has voted for.
    pub voted: Option<u64>,
    /// The highest term in which it has signed a proposal; 0 if there is none.
    pub proposed_term: u64,
}

/// This member's own state. Read it after the reports of a round have arrived.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LocalState {
    /// Raft's term and log.
    pub log: HardState,
    /// What the sentinel has signed.
    pub sentinel: SentinelMarks,
    /// The Raft voters at the end of the log.
    pub voters: Vec<BTreeSet<u16>>,
    /// Whether this member is the Raft leader.
    pub is_leader: bool,
    /// The height after the last certificate on disk.
    pub persisted_to: u64,
}

impl LocalState {
    fn is_blank(&self) -> bool {
        self.log == HardState::default() && self.sentinel == SentinelMarks::default()
    }
}

/// An operator's request to a running member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OperatorRequest {
    /// Found the cluster.
    Found,
    /// Recover from the members that answer, although they may lack acknowledged blocks.
    AcceptLoss,
}

/// The state of an [`OperatorRequest`] after a round.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// It has been carried out. The history continues after this height.
    Done(u64),
    /// It cannot be carried out yet.
    Waiting(Waiting),
    /// It cannot be carried out.
    Refused(Refusal),
}

/// The reason why an [`OperatorRequest`] is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// A member has a history, or this one is not in the genesis.
    #[error("the cluster has already been founded")]
    AlreadyFounded,
    /// No member that answers has a history.
    #[error("none of the members that answer has any history to continue from")]
    NoHistory,
    /// There is nothing to override.
    #[error("this member is not waiting for intact members")]
    NotWaiting,
    /// Continuing would need a second vote at one height, which no sentinel signs.
    #[error(
        "this member's sentinel has voted at height {voted}, but the members that answer have \
        blocks only up to height {available}; start a member or restore a backup that has more"
    )]
    SentinelAhead {
        /// The sentinel's highest vote.
        voted: u64,
        /// The end of the newest log.
        available: u64,
    },
}

/// The event that a member or a request waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Waiting {
    /// An operator founds the cluster, or a member that has a history answers.
    Founding,
    /// More intact voters answer.
    IntactVoters {
        /// How many more are needed.
        count: usize,
        /// The voters that are silent or recovering.
        among: BTreeSet<u16>,
    },
    /// The leader answers, or all of these voters do.
    LeaderOr(BTreeSet<u16>),
    /// These members answer.
    Answers(BTreeSet<u16>),
    /// The leader replicates its log up to this height.
    Log(u64),
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Phase {
    Checking,
    Surveying(Waiting),
    CatchingUp(Floor),
    Current,
}

/// The recovery state machine of one run of a member; see the [module](self).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovery {
    identity: Identity,
    watermark: Watermark,
    phase: Phase,
    is_founder: bool,
    /// Whether the current recovery has taken its incarnation.
    is_reincarnated: bool,
    timelines: Timelines,
    /// The restore with which this member has accepted a loss since its process started.
    accepted: Option<Restore>,
}

impl Recovery {
    /// Examines a starting member. `is_copy` tells whether the `stored` watermark has been copied
    /// since it was written.
    #[must_use]
    pub fn new(
        identity: Identity,
        stored: Option<Watermark>,
        is_copy: bool,
        local: &LocalState,
    ) -> Self {
        let loss = stored.as_ref().map_or(Some(Loss::NoState), |it| it.detect_loss(is_copy, local));
        let watermark = Watermark { loss, ..stored.unwrap_or_default() };
        let phase = Phase::Checking;
        let mut this = Self {
            identity,
            watermark,
            phase,
            is_founder: false,
            is_reincarnated: false,
            timelines: Timelines::default(),
            accepted: None,
        };
        if loss.is_some() {
            this.survey(local, &Reports::new());
        }
        this
    }

    /// Returns the watermark to store.
    #[must_use]
    pub fn watermark(&self) -> &Watermark {
        &self.watermark
    }

    /// Returns how far this member may take part in Raft.
    #[must_use]
    pub fn participation(&self) -> Participation {
        match self.phase {
            Phase::Checking => Participation::LogOnly,
            Phase::Surveying(_) => Participation::Suspended,
            Phase::CatchingUp(floor) => Participation::CatchingUp(floor.log),
            Phase::Current => Participation::Full,
        }
    }

    /// Returns the term that Raft must have reached before it takes part.
    #[must_use]
    pub fn term_floor(&self) -> u64 {
        if let Phase::CatchingUp(floor) = self.phase { floor.term } else { 0 }
    }

    /// Returns why this member is recovering and what it waits for, or `None` if it is intact.
    #[must_use]
    pub fn progress(&self) -> Option<(Loss, Waiting)> {
        let waiting = match &self.phase {
            Phase::Checking | Phase::Current => return None,
            Phase::Surveying(waiting) => waiting.clone(),
            Phase::CatchingUp(floor) => Waiting::Log(floor.log.height),
        };
        Some((self.watermark.loss?, waiting))
    }

    /// Returns this member's report. `tip` is its newest final header.
    #[must_use]
    pub fn report(&self, local: &LocalState, tip: Option<CertifiedHash>) -> Report {
        Report {
            is_intact: self.watermark.loss.is_none(),
            is_blank: local.is_blank(),
            is_founder: self.is_founder,
            is_leader: local.is_leader,
            term: local.log.term,
            last: local.log.last,
            voters: local.voters.clone(),
            persisted_to: local.persisted_to,
            tip,
            incarnations: self.watermark.incarnations.clone(),
            timelines: self.timelines.clone(),
            accepted: self.accepted,
        }
    }

    /// Moves the watermark up to the current state. `final_height` is the newest final height.
    pub fn advance(&mut self, local: &LocalState, final_height: u64) {
        if self.watermark.loss.is_none() {
            self.watermark.term = local.log.term;
            self.watermark.height = final_height.min(local.log.durable.height);
            self.watermark.voted = local.sentinel.voted;
        }
    }

    /// Processes the reports of one round, `uptime` after the member started.
    pub fn step(&mut self, local: &LocalState, reports: &Reports, uptime: Duration) {
        self.record_incarnations(reports);
        self.record_restores(local, reports);
        match self.phase {
            Phase::Checking | Phase::Current => self.check(local, reports, uptime),
            Phase::Surveying(_) => self.survey(local, reports),
            Phase::CatchingUp(floor)
                if local.log.durable >= floor.log && local.log.term >= floor.term =>
            {
                self.complete(local);
            }
            // The floor may name an entry that a crash has since removed from every log.
            Phase::CatchingUp(_) if !reports.values().any(|report| report.is_leader) => {
                if let Ok(floor) = survey::floor(self.identity.number, &local.voters, reports) {
                    self.catch_up(local, floor);
                }
            }
            Phase::CatchingUp(_) => {}
        }
    }

    /// Carries out an operator's request as far as the reports of one round allow. `now_ms` is the
    /// wall clock, in milliseconds since 1970-01-01 UTC.
    pub fn request(
        &mut self,
        request: OperatorRequest,
        local: &LocalState,
        reports: &Reports,
        now_ms: u64,
    ) -> Answer {
        match request {
            OperatorRequest::Found => self.found(local, reports),
            OperatorRequest::AcceptLoss => self.accept_loss(local, reports, now_ms),
        }
    }

    fn check(&mut self, local: &LocalState, reports: &Reports, uptime: Duration) {
        let mut tips = reports.values().filter_map(|report| report.tip.as_ref());
        if let Some(tip) = tips.find(|tip| self.has_forgotten_vote_in(tip, local)) {
            self.watermark.loss = Some(Loss::ForgottenVote { height: tip.height });
            return self.survey(local, &Reports::new());
        }
        if self.newest_incarnation(reports)
            > incarnation_of(&self.watermark.incarnations, self.identity.number)
        {
            self.watermark.loss = Some(Loss::Superseded);
            return self.survey(local, &Reports::new());
        }
        let is_superseded = |(peer, report): (&u16, &Report)| {
            let known = incarnation_of(&self.watermark.incarnations, *peer);
            report.is_intact && incarnation_of(&report.incarnations, *peer) < known
        };
        let window = if reports.iter().any(is_superseded) {
            SUPERSEDED_WINDOW
        } else if missing(self.identity.number, &local.voters, reports, |_| true).is_empty() {
            Duration::ZERO
        } else {
            CHECK_WINDOW
        };
        if uptime >= window {
            self.phase = Phase::Current;
        }
    }

    /// Stores the incarnation that each peer reports for itself.
    fn record_incarnations(&mut self, reports: &Reports) {
        for (peer, report) in reports {
            if let Some(reported) = report.incarnations.get(peer)
                && reported.number > incarnation_of(&self.watermark.incarnations, *peer)
            {
                self.watermark.incarnations.insert(*peer, *reported);
            }
        }
    }

    /// Returns the number of this member's newest authentic incarnation, here or at a peer.
    fn newest_incarnation(&self, reports: &Reports) -> u64 {
        let known = reports.values().map(|report| &report.incarnations);
        let own = known
            .chain([&self.watermark.incarnations])
            .filter_map(|all| all.get(&self.identity.number));
        let authentic = own.filter(|it| **it == Incarnation::new(&self.identity.secret, it.number));
        authentic.map(|it| it.number).max().unwrap_or(0)
    }

    /// Takes a new incarnation, unless this recovery already has the newest.
    fn reincarnate(&mut self, reports: &Reports) {
        let newest = self.newest_incarnation(reports);
        if !self.is_reincarnated
            || newest > incarnation_of(&self.watermark.incarnations, self.identity.number)
        {
            let next = Incarnation::new(&self.identity.secret, newest + 1);
            self.watermark.incarnations.insert(self.identity.number, next);
            self.is_reincarnated = true;
        }
    }

    /// Returns the floor, once enough voters have stored this recovery's incarnation.
    fn floor(&mut self, local: &LocalState, reports: &Reports) -> Result<Floor, Waiting> {
        // Choose the new number only once enough voters have reported. With fewer, all those that
        // stored the previous incarnation could be missing, and its number would be used again.
        survey::floor(self.identity.number, &local.voters, reports)?;
        self.reincarnate(reports);
        let own = self.watermark.incarnations.get(&self.identity.number);
        let mut informed = reports.clone();
        informed.retain(|_, report| report.incarnations.get(&self.identity.number) == own);
        survey::floor(self.identity.number, &local.voters, &informed)
    }

    /// Returns whether `tip` holds a vote of this member that its sentinel does not remember. That
    /// reveals a restore of all its files at once, as from a machine image. The vote's signature is
    /// verified, so that no peer can suspend this member by lying.
    fn has_forgotten_vote_in(&self, tip: &CertifiedHash, local: &LocalState) -> bool {
        let CertifiedHash { height, header, certificate } = tip;
        let own = certificate.votes.iter().find(|vote| vote.voter == self.identity.number);
        *height > self.watermark.recovered_to
            && Some(*height) > local.sentinel.voted
            && own.is_some_and(|vote| {
                let digest = vote_digest(certificate.epoch, *height, header, &vote.answer);
                verify(&PublicKey::Ed25519(self.identity.vote_key), &digest, &vote.signature)
            })
    }

    fn survey(&mut self, local: &LocalState, reports: &Reports) {
        let is_unfounded = self.is_unfounded(local, reports);
        if is_unfounded
            && reports.values().any(|report| report.is_founder)
            && missing(self.identity.number, &local.voters, reports, |_| true).is_empty()
        {
            self.is_founder = true;
            return self.complete(local);
        }
        match self.floor(local, reports) {
            Ok(floor) => self.catch_up(local, floor),
            Err(_) if is_unfounded => self.phase = Phase::Surveying(Waiting::Founding),
            Err(waiting) => self.phase = Phase::Surveying(waiting),
        }
    }

    /// Returns whether nothing shows that the cluster has ever run.
    fn is_unfounded(&self, local: &LocalState, reports: &Reports) -> bool {
        local.is_blank()
            && self.watermark.term == 0
            && local.voters.iter().all(|set| set.contains(&self.identity.number))
            && reports.values().all(|report| report.is_blank)
    }

    fn catch_up(&mut self, local: &LocalState, floor: Floor) {
        let term = floor.term.max(floor.log.term).max(local.log.last.term);
        let term = term.max(local.sentinel.proposed_term);
        self.watermark.votes_from = floor.certified_to.min(floor.log.height.saturating_add(1));
        self.phase = Phase::CatchingUp(Floor { term, ..floor });
    }

    fn complete(&mut self, local: &LocalState) {
        let (recovered_to, votes_from) = (local.log.durable.height, self.watermark.votes_from);
        let incarnations = std::mem::take(&mut self.watermark.incarnations);
        self.watermark =
            Watermark { recovered_to, votes_from, incarnations, ..Watermark::default() };
        self.is_reincarnated = false;
        self.advance(local, 0);
        self.phase = Phase::Current;
    }

    fn found(&mut self, local: &LocalState, reports: &Reports) -> Answer {
        if !self.is_founder {
            if !self.is_unfounded(local, reports) {
                return Answer::Refused(Refusal::AlreadyFounded);
            }
            let silent = missing(self.identity.number, &local.voters, reports, |_| true);
            if !silent.is_empty() {
                return Answer::Waiting(Waiting::Answers(silent));
            }
            self.is_founder = true;
            self.complete(local);
        }
        // Until all have joined, the cluster could not survive the failure of a founder.
        let late = missing(self.identity.number, &local.voters, reports, |report| report.is_intact);
        if late.is_empty() { Answer::Done(0) } else { Answer::Waiting(Waiting::Answers(late)) }
    }

    fn accept_loss(&mut self, local: &LocalState, reports: &Reports, now_ms: u64) -> Answer {
        if !matches!(self.phase, Phase::Surveying(_)) {
            return Answer::Refused(Refusal::NotWaiting);
        }
        let mut reports = reports.clone();
        reports.insert(self.identity.number, self.report(local, None));
        let floor = match survey::forced_floor(self.identity.number, &reports) {
            Ok(floor) => floor,
            Err(waiting) => return Answer::Waiting(waiting),
        };
        let available = floor.log.height;
        if let Some(voted) = local.sentinel.voted.filter(|voted| *voted > available) {
            return Answer::Refused(Refusal::SentinelAhead { voted, available });
        }
        if available == 0 {
            return Answer::Refused(Refusal::NoHistory);
        }
        let uninformed = self.begin_timeline(&reports, available, now_ms);
        if !uninformed.is_empty() {
            return Answer::Waiting(Waiting::Answers(uninformed));
        }
        self.reincarnate(&reports);
        self.catch_up(local, floor);
        Answer::Done(available)
    }
}

/// Returns the number of a member's incarnation, which is 0 until it first recovers.
fn incarnation_of(incarnations: &Incarnations, member: u16) -> u64 {
    incarnations.get(&member).map_or(0, |it| it.number)
}
