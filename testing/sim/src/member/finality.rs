//! The finality task. It drives the same state machine as a real node (`kanjo_replica::finality`);
//! injected bugs tamper with its inputs.

use super::block_verifier::VerifierMessage;
use super::sealer::SealedBatch;
use super::sequencer::SequencerMessage;
use super::start::has_bug;
use super::{ExitReason, Member};
use crate::context::InjectedBug;
use crate::time::{ms, since_start, sleep, timeout};
use bytes::Bytes;
use kanjo_consensus::entry::Content;
use kanjo_consensus::traits::CommittedEntry;
use kanjo_consensus::vote::SignedVote;
use kanjo_proof::light_client::SignedHeader;
use kanjo_replica::control::signing::ToSign;
use kanjo_replica::finality::{Action, Failure, Finality, Input, StepContext, VOTES_AHEAD};
use kanjo_replica::pipeline::submission::Reply;
use kanjo_replica::storage::flush::FlushJob;
use kanjo_types::{Certificate, Hash};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};

const _: () = assert!((VOTES_AHEAD as usize) < kanjo_integrity::rules::VOTES_REMEMBERED);

/// Interval at which a witness checks whether its wait for the executors' votes has expired.
const WITNESS_TICK: Duration = ms(50);

/// An input to the finality task.
pub(crate) enum Event {
    /// A batch from the sealer, in height order.
    Sealed(Box<SealedBatch>),
    /// A committed Raft entry, in height order, with its backpressure permit.
    Committed(Box<CommittedEntry>, OwnedSemaphorePermit),
    /// This member's own votes.
    Signed(Vec<SignedVote>),
    /// Votes from another member.
    PeerVotes(Vec<SignedVote>),
    /// Certificates fetched from a peer.
    Fetched(Vec<SignedHeader>),
    /// The term in which this node leads, or `None` if it lost leadership.
    Role { term: Option<u64> },
    /// Certificates were persisted, so the sentinel may sign further heights.
    CertificatesPersisted,
    /// A timer tick while idle.
    Tick,
    /// The Raft voters changed. Block production resumes after the entries of that change.
    Resume,
    /// Stops the task.
    Stop,
}

/// A block to be proposed to Raft.
pub(crate) struct Proposal {
    pub height: u64,
    pub header: Hash,
    pub bytes: Bytes,
}

/// The data that the invariant checker receives when a height becomes final.
#[derive(Default)]
struct CheckerData {
    /// The encoded block, unless the height is empty or void.
    block: Option<Bytes>,
    /// The state root of this node's own trees.
    computed: Option<Hash>,
}

/// State of the finality task.
pub(crate) struct FinalityTask {
    member: Arc<Member>,
    proposals: UnboundedSender<Proposal>,
    flushes: UnboundedSender<FlushJob>,
    rules: Finality<SealedBatch, OwnedSemaphorePermit>,
    /// Checker data for the heights that are not final yet.
    checker_data: BTreeMap<u64, CheckerData>,
}

impl FinalityTask {
    pub(crate) fn new(
        member: Arc<Member>,
        proposals: UnboundedSender<Proposal>,
        flushes: UnboundedSender<FlushJob>,
        rules: Finality<SealedBatch, OwnedSemaphorePermit>,
    ) -> Self {
        Self { member, proposals, flushes, rules, checker_data: BTreeMap::new() }
    }

    pub(crate) async fn run(mut self, mut events: UnboundedReceiver<Event>) {
        while let Some(event) = self.next_event(&mut events).await {
            if !self.member.is_alive() || self.member.ended().is_some() {
                return;
            }
            let input = match event {
                Event::Sealed(sealed) => self.sealed(sealed),
                Event::Committed(entry, permit) => Input::Committed(entry, permit),
                Event::Signed(votes) => self.signed(votes),
                Event::PeerVotes(votes) => Input::Votes(votes),
                Event::Fetched(signed) => Input::Fetched(signed),
                Event::Role { term } => Input::Role { term },
                Event::CertificatesPersisted => Input::CertificatesPersisted,
                Event::Resume => Input::Resume,
                Event::Tick => Input::Tick,
                Event::Stop => return,
            };
            self.rules.step(input, self.step_context());
            while let Some(action) = self.rules.next_action() {
                self.execute(action);
            }
            self.member.counts_votes_to.store(self.rules.counts_votes_to(), Ordering::Release);
            if self.member.rng.chance_ppm(200_000) {
                sleep(self.member.rng.micros(1, 300)).await;
            }
        }
    }

    /// Returns the next event. A witness also gets periodic ticks.
    async fn next_event(&self, events: &mut UnboundedReceiver<Event>) -> Option<Event> {
        if !self.member.is_witness {
            return events.recv().await;
        }
        timeout(WITNESS_TICK, events.recv()).await.unwrap_or(Some(Event::Tick))
    }

    fn step_context(&self) -> StepContext {
        StepContext {
            now_ms: u64::try_from(since_start().as_millis()).unwrap_or(u64::MAX),
            persisted_to: self.member.persisted_to.load(Ordering::Acquire),
            leading_term: self.member.leading_term.load(Ordering::Acquire),
        }
    }

    // ---- Inputs ----

    fn sealed(&mut self, mut sealed: Box<SealedBatch>) -> Input<SealedBatch, OwnedSemaphorePermit> {
        if let Some(block) = &sealed.block {
            let checker_data = self.checker_data.entry(block.header.height).or_default();
            checker_data.computed = checker_data.computed.or(Some(sealed.answers));
            if block.is_local && has_bug(&self.member, InjectedBug::AcknowledgeEarly) {
                sealed.replies.drain(..).for_each(Reply::send);
            }
        }
        Input::Sealed(sealed)
    }

    fn signed(&mut self, votes: Vec<SignedVote>) -> Input<SealedBatch, OwnedSemaphorePermit> {
        if !has_bug(&self.member, InjectedBug::QuorumOfOne) {
            return Input::Votes(votes);
        }
        for vote in votes {
            let certificate = Certificate { epoch: vote.epoch, votes: vec![vote.vote] };
            self.rules.insert_unverified(vote.height, vote.header, certificate);
        }
        Input::Tick
    }

    // ---- Actions ----

    fn replay(&self, message: VerifierMessage) {
        let _ = self.member.inboxes.verifier.send(message);
    }

    fn execute(&mut self, action: Action<SealedBatch, OwnedSemaphorePermit>) {
        match action {
            Action::Propose { height, header, bytes } => {
                let _ = self.proposals.send(Proposal { height, header, bytes });
            }
            Action::HeaderAssigned { entry, hash, void } => self.on_committed(*entry, hash, void),
            Action::Execute { assigned: placed, block, leads_after } => {
                self.replay(VerifierMessage::Height { placed, block, leads_after });
            }
            Action::ReleasePermit(permit) => drop(permit),
            Action::Lead => self.replay(VerifierMessage::Forward(SequencerMessage::Lead)),
            Action::Resume => self.replay(VerifierMessage::Forward(SequencerMessage::Resume)),
            Action::Follow => {
                let _ = self.member.inboxes.sequencer.send(SequencerMessage::Follow);
            }
            Action::LowestUncommitted { lowest } => self.member.set_lowest_uncommitted(lowest),
            Action::Drained(barriers) => barriers.into_iter().for_each(|barrier| {
                let _ = barrier.send(());
            }),
            Action::SignVote { height, .. } if self.member.recovery.skips_vote(height) => {}
            Action::SignVote { epoch, height, header, challenge } => {
                let vote = ToSign::Vote { epoch, height, header, challenge };
                let _ = self.member.inboxes.signer.send(vote);
            }
            Action::EnterEpoch(epoch) => {
                let _ = self.member.inboxes.signer.send(ToSign::EnterEpoch { epoch, reply: None });
            }
            Action::SetMembership(membership) => self.member.set_membership(membership),
            Action::MembershipRejected(error) => self.member.log(error.to_string()),
            Action::BadVote { voter, height, why } => {
                self.member.log(format!("invalid vote from n{voter} at {height}: {why}"));
                self.member.sim.adversary.count_bad_vote();
            }
            Action::ConflictingVote { notice } => {
                self.member.log("a member voted for a different header");
                self.member.queue_notice(notice);
            }
            Action::Final { signed } => self.on_final(signed),
            Action::Release { batch, .. } => self.release(*batch),
            Action::AdvanceTip { flush: None } => {}
            Action::AdvanceTip { flush: Some(membership) } => {
                let _ = self.flushes.send(FlushJob::Witness(self.member.tip(), membership));
            }
            Action::UpdateCertificate { height, certificate } => {
                self.member.strengthen(height, certificate);
            }
            Action::Rollback { reason, void } => self.member.roll_back(&reason, void),
            Action::Fail(failure) => self.fail(&failure),
        }
    }

    fn on_committed(&mut self, entry: CommittedEntry, hash: Hash, void: Option<&'static str>) {
        let CommittedEntry { index: height, term, proposer, content, .. } = entry;
        let kind = match (&content, void) {
            (_, Some(why)) => format!("void block ({why})"),
            (Content::Block(_), _) => "block".to_owned(),
            (Content::Blank, _) => "blank".to_owned(),
            (Content::Voters(_), _) => "voters".to_owned(),
        };
        self.member.log(format!("committed {height} of n{proposer} in term {term}: {kind} {hash}"));
        self.member.pending_headers.lock().insert(height, hash);
        if let (Content::Block(bytes), None) = (content, void) {
            self.checker_data.entry(height).or_default().block = Some(bytes);
        }
    }

    fn on_final(&mut self, signed: SignedHeader) {
        let height = signed.header.height;
        self.member.recent.lock().insert(height, signed.clone());
        self.member.pending_headers.lock().remove(&height);
        self.member.tip.lock().advance(&signed.header, signed.header.hash());
        self.member.next_release.store(height + 1, Ordering::Release);
        let CheckerData { block, computed } = self.checker_data.remove(&height).unwrap_or_default();
        self.member.sim.checker.check_final_height(&self.member, &signed, block.as_ref(), computed);
        let _ = self.member.inboxes.certificate_writer.send(Some(signed));
    }

    fn release(&self, sealed: SealedBatch) {
        if sealed.block.as_ref().is_some_and(|block| block.is_local) {
            self.member.in_flight.add_permits(1);
        }
        sealed.replies.into_iter().for_each(Reply::send);
        sealed.flush.into_iter().for_each(|it| drop(self.flushes.send(FlushJob::State(it))));
    }

    fn fail(&self, failure: &Failure) {
        let reason = match failure {
            Failure::Equivocation { height, first, second } => {
                let text = format!("two certificates at {height}: {} {}", first.0, second.0);
                self.member.sim.checker.report_violation_by(&self.member, text.clone());
                text
            }
            Failure::Contradicted { height, certified, ours } => {
                format!("height {height}: certified {certified}, computed {ours}")
            }
            Failure::OutOfOrder { .. } | Failure::NotInLog { .. } => failure.to_string(),
        };
        self.member.end(ExitReason::Fatal(reason));
    }
}
