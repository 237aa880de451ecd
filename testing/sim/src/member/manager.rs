//! The cluster manager task: failover, vote recovery and membership changes. Models the node's
//! `cluster/control/manager.rs`, tick by tick.

use super::sequencer::SequencerMessage;
use super::signer::SignRequest;
use super::{Event, Member};
use crate::error::RequestError;
use crate::time::{Rt, ms, since_start, sleep, timeout};
use bytes::Bytes;
use kanjo_consensus::raft::{RaftNode, RaftStatus, Role};
use kanjo_proof::light_client::SignedHeader;
use kanjo_replica::departure::{self, Departure, LeaveStep};
use kanjo_replica::effective_membership;
use kanjo_replica::failover::{self, FailureDetector, MembershipRequest};
use kanjo_transport::bus::Topic;
use kanjo_types::codec;
use kanjo_types::membership::{Notice, NoticeSignature};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::oneshot;

const TICK: Duration = ms(50);
const CALL_TIMEOUT: Duration = ms(500);
const STALL_TIMEOUT: Duration = ms(300);
const PAUSE_MAX: Duration = ms(3_000);
/// Time without a leader after which peers are queried for the membership.
const DISCOVERY_AFTER: Duration = ms(1_000);
const EJECT_AFTER: Duration = ms(1_500);
/// A locally proposed block that stays uncommitted this long, although a majority is reachable, is
/// considered lost.
const COMMIT_TIMEOUT: Duration = ms(4_000);

/// A message to the manager.
pub(crate) enum ManagerMessage {
    Request {
        from: u16,
        body: Bytes,
        reply: oneshot::Sender<Result<Bytes, RequestError>>,
    },
    SubmitNotice(Notice),
    /// The membership changed.
    MembershipChanged,
    /// Transfer leadership to another member, as is done when that member has more capacity.
    TransferLeadership(u16),
    /// Prepare a planned stop, as on SIGTERM.
    Leave(oneshot::Sender<Result<(), RequestError>>),
    Stop,
}

/// State of the manager task.
pub(crate) struct Manager {
    member: Arc<Member>,
    raft: RaftNode<Rt>,
    failure_detector: FailureDetector,
    /// The next height to become final, and when it last advanced.
    tip: (u64, Duration),
    next_request_at: Duration,
    next_membership_load: Duration,
    /// When the leader was last heard from, or peers were last queried.
    discovery_at: Duration,
    leaving: bool,
    /// Number of certificate requests so far, used to rotate through the peers.
    turn: usize,
}

impl Manager {
    pub(crate) fn new(member: Arc<Member>, raft: RaftNode<Rt>) -> Self {
        let now = since_start();
        let (failure_detector, tip) = (FailureDetector::default(), (0, now));
        Self {
            member,
            raft,
            failure_detector,
            tip,
            next_request_at: now,
            next_membership_load: now,
            discovery_at: now,
            leaving: false,
            turn: 0,
        }
    }

    pub(crate) async fn run(mut self, mut asked: UnboundedReceiver<ManagerMessage>) {
        loop {
            match timeout(TICK, asked.recv()).await {
                None | Some(Some(ManagerMessage::MembershipChanged)) => self.tick().await,
                Some(Some(ManagerMessage::Request { from, body, reply })) => {
                    let answer = self.answer(from, &body).await;
                    let _ = reply.send(answer);
                }
                Some(Some(ManagerMessage::SubmitNotice(notice))) => {
                    self.submit_notice(notice, Vec::new()).await
                }
                Some(Some(ManagerMessage::TransferLeadership(to))) => {
                    if self.raft.status().role == Role::Leader && self.pause().await {
                        self.transfer_leadership(&BTreeSet::from([to])).await;
                        // If the transfer failed, this node resumes producing blocks. Otherwise it
                        // follows.
                        let _ = self.member.inboxes.finality.send(Event::Resume);
                    }
                }
                Some(Some(ManagerMessage::Leave(reply))) => {
                    let left = self.leave().await;
                    let _ = reply.send(left);
                }
                Some(Some(ManagerMessage::Stop) | None) => return,
            }
            if !self.member.is_alive() {
                return;
            }
        }
    }

    async fn tick(&mut self) {
        let raft = self.raft.status();
        self.update_failure_detector();
        self.fail_over(&raft).await;
        self.recover_votes(&raft).await;
        self.load_effective_membership(&raft);
        self.discover_membership(&raft).await;
        self.detect_lost_proposal(&raft);
        if raft.role == Role::Leader && self.member.is_witness {
            self.step_down_as_witness(&raft).await;
        } else if raft.role == Role::Leader && self.is_signing_blocked() {
            // Raft is blocked on the sentinel, so no request to it would complete soon.
        } else if raft.role == Role::Leader
            && self.member.is_sentinel_unavailable.load(Ordering::Acquire)
        {
            self.step_down().await;
        } else if raft.role == Role::Leader {
            self.align_voters(&raft).await;
            self.eject().await;
        }
        self.rejoin(&raft).await;
    }

    fn update_failure_detector(&mut self) {
        let (membership, reachable) = (self.member.membership(), self.member.reachable());
        self.failure_detector.observe(&membership, self.member.me, &reachable, since_start());
    }

    async fn fail_over(&self, raft: &RaftStatus) {
        let Some(leader) = raft.leader.filter(|_| raft.role == Role::Follower) else { return };
        let candidate = failover::next_candidate(
            &self.member.membership(),
            leader,
            &self.failure_detector,
            since_start(),
        );
        let is_away = self.member.is_sentinel_unavailable.load(Ordering::Acquire);
        if let Some(candidate) = candidate {
            let campaigns = candidate == self.member.me && !self.leaving && !is_away;
            let _ = self.raft.release_leader(leader, campaigns).await;
        }
    }

    fn down(&self) -> BTreeSet<u16> {
        self.failure_detector.down(since_start(), EJECT_AFTER)
    }

    /// Rolls back if Raft accepted a local block but does not commit it although a majority is
    /// reachable. The block is lost, so everything executed on top of it must go.
    fn detect_lost_proposal(&self, raft: &RaftStatus) {
        let (membership, reachable) = (self.member.membership(), self.member.reachable());
        let has_majority = failover::is_quorum_reachable(&membership, self.member.me, &reachable);
        // Raft commits nothing while it waits for the sentinel, and a restart would wait as well.
        let is_lost = !self.is_signing_blocked()
            && self.member.proposal_age().is_some_and(|waits| waits > COMMIT_TIMEOUT);
        if is_lost && (has_majority || raft.role != Role::Leader) {
            self.member.roll_back("a locally proposed block was not committed", None);
        }
    }

    fn is_signing_blocked(&self) -> bool {
        self.member.is_signing_blocked.load(Ordering::Acquire)
    }

    /// Transfers leadership before the next block is due, since this node cannot propose without
    /// its sentinel.
    async fn step_down(&mut self) {
        if since_start() < self.next_request_at {
            return;
        }
        self.next_request_at = since_start() + CALL_TIMEOUT;
        let others = failover::other_executors(&self.member.membership(), self.member.me);
        // Bounded, because a block may have arrived in the meantime and Raft may be waiting for its
        // signature.
        let _ = timeout(CALL_TIMEOUT, self.transfer_leadership(&others)).await;
    }

    // ---- Lost votes ----

    async fn recover_votes(&mut self, raft: &RaftStatus) {
        let (tip, now) = (self.member.next_final(), since_start());
        if tip != self.tip.0 {
            self.tip = (tip, now);
            return;
        }
        let is_behind = raft.committed.is_some_and(|committed| committed >= tip);
        if !is_behind
            || now.saturating_sub(self.tip.1) < STALL_TIMEOUT
            || now < self.next_request_at
        {
            return;
        }
        self.next_request_at = now + STALL_TIMEOUT;
        self.member.resend_votes(tip);
        let peers = self.member.reachable();
        let body = Bytes::from(codec::to_bytes(&tip));
        self.turn = self.turn.wrapping_add(1);
        for peer in failover::certificate_sources(raft.leader, &peers, self.turn) {
            let answer = self.member.request(peer, Topic::Fetch, body.clone(), CALL_TIMEOUT).await;
            let Ok(answer) = answer else { continue };
            if let Ok(signed) = codec::from_bytes::<Vec<SignedHeader>>(&answer)
                && !signed.is_empty()
            {
                self.next_request_at = since_start();
                let _ = self.member.inboxes.finality.send(Event::Fetched(signed));
                return;
            }
        }
    }

    /// Loads the effective (uncommitted) membership when finality stalls, since a member that this
    /// node does not know yet may be needed.
    fn load_effective_membership(&mut self, raft: &RaftStatus) {
        let now = since_start();
        if now.saturating_sub(self.tip.1) < STALL_TIMEOUT
            || now < self.next_membership_load
            || !effective_membership::has_unknown_members(raft, &self.member.known_members())
        {
            return;
        }
        self.next_membership_load = now + CALL_TIMEOUT;
        let executed = self.member.membership();
        match effective_membership::read_effective_membership(
            &self.raft.log(),
            self.member.sim.chain,
            &executed,
        ) {
            Ok(Some(effective)) => self.member.set_effective_membership(effective),
            Ok(None) => {}
            Err(error) => self.member.log(format!("cannot read the log: {error}")),
        }
    }

    /// Membership discovery: a node that hears no leader queries the APIs of known members, since a
    /// newly admitted member may be leading. Models the real node's discovery, without the proofs.
    async fn discover_membership(&mut self, raft: &RaftStatus) {
        let now = since_start();
        let leader = raft.leader.filter(|_| !self.member.is_suspended());
        if leader.is_some_and(|leader| self.member.heard_recently(leader)) {
            self.discovery_at = now;
        }
        if now.saturating_sub(self.discovery_at) < DISCOVERY_AFTER {
            return;
        }
        self.discovery_at = now;
        let membership = self.member.membership();
        for (number, _) in membership.numbered() {
            let net = &self.member.sim.net;
            let Some(other) = net.member(number).filter(|_| number != self.member.me) else {
                continue;
            };
            let is_answered = net.client_hop().await && net.client_hop().await;
            if !is_answered || !other.is_alive() {
                continue;
            }
            let newest = other.membership();
            if newest.epoch > membership.epoch {
                self.member.log(format!("learns of epoch {} from n{number}", newest.epoch));
                return self.member.set_membership(newest);
            }
        }
    }

    // ---- Raft voters ----

    async fn align_voters(&mut self, raft: &RaftStatus) {
        let membership = self.member.membership();
        if failover::is_aligned(raft, &membership) {
            return;
        }
        let (wanted, learners) = failover::raft_members(&membership);
        if !wanted.contains(&self.member.me) {
            return self.transfer_leadership(&wanted).await;
        }
        self.member.log(format!("aligns voters to {wanted:?}, learners {learners:?}"));
        if !self.pause().await {
            return;
        }
        if let Err(error) = self.raft.change_voters(wanted, learners).await {
            self.member.log(format!("changing the voters failed: {error}"));
        }
        let _ = self.member.inboxes.finality.send(Event::Resume);
    }

    /// Transfers leadership away from a witness, which cannot produce blocks. It leads only until
    /// an executor has its whole log.
    async fn step_down_as_witness(&mut self, raft: &RaftStatus) {
        let executors = failover::other_executors(&self.member.membership(), self.member.me);
        if failover::any_is_up_to_date(&executors, raft) {
            self.transfer_leadership(&executors).await;
        }
    }

    async fn transfer_leadership(&mut self, voters: &BTreeSet<u16>) {
        let best = failover::transfer_target(voters, &self.member.reachable(), &self.raft.status());
        if let Some(best) = best {
            self.member.log(format!("transfers leadership to n{best}"));
            let _ = self.raft.transfer_leader(best).await;
        }
    }

    async fn pause(&self) -> bool {
        let maker = &self.member.inboxes.sequencer;
        let _ = maker.send(SequencerMessage::Pause);
        let (reply, drained) = oneshot::channel();
        if maker.send(SequencerMessage::Barrier(reply)).is_err() {
            return false;
        }
        if !matches!(timeout(PAUSE_MAX, drained).await, Some(Ok(()))) {
            let _ = self.member.inboxes.finality.send(Event::Resume);
            return false;
        }
        true
    }

    // ---- Ejection ----

    async fn eject(&mut self) {
        let membership = self.member.membership();
        let members = membership.ejectable(&self.down());
        if members.is_empty() || since_start() < self.next_request_at {
            return;
        }
        self.next_request_at = since_start() + CALL_TIMEOUT;
        let (epoch, notice) = (membership.epoch, Notice::Eject { members: members.clone() });
        let mut statements = BTreeMap::new();
        match self.sign(epoch, &notice).await {
            Ok(own) => statements.insert(own.member, own),
            Err(_) => return,
        };
        let request = MembershipRequest::Eject { epoch, members: members.clone() };
        let body = Bytes::from(codec::to_bytes(&request));
        for (number, _) in membership.voters() {
            if number == self.member.me || members.contains(&number) {
                continue;
            }
            let answer =
                self.member.request(number, Topic::Notices, body.clone(), CALL_TIMEOUT).await;
            if let Ok(Ok(statement)) =
                answer.map(|bytes| codec::from_bytes::<NoticeSignature>(&bytes))
                && statement.member == number
            {
                statements.insert(number, statement);
            }
        }
        if !membership.is_quorum(|voter| statements.contains_key(&voter)) {
            return;
        }
        self.member.log(format!("ejects {members:?}"));
        let statements = statements.into_values().collect();
        let _ = self.member.inboxes.sequencer.send(SequencerMessage::Notice(notice, statements));
    }

    async fn sign(&self, epoch: u64, notice: &Notice) -> Result<NoticeSignature, RequestError> {
        let (reply, answer) = oneshot::channel();
        let asked = SignRequest::Notice { epoch, notice: Box::new(notice.clone()), reply };
        self.member.inboxes.signer.send(asked).map_err(|_| RequestError::Stopping)?;
        answer.await.map_err(|_| RequestError::Stopping)?
    }

    async fn answer(&mut self, from: u16, body: &[u8]) -> Result<Bytes, RequestError> {
        match codec::from_bytes(body).map_err(|error| RequestError::Malformed(error.into()))? {
            MembershipRequest::Submit { notice, signatures } => {
                if self.raft.status().role != Role::Leader {
                    return Err(RequestError::NotLeader);
                }
                let (membership, reachable) = (self.member.membership(), self.member.reachable());
                failover::check_notice(&notice, &membership, self.member.me, &reachable)?;
                self.member.log(format!("notice from n{from}"));
                let _ = self
                    .member
                    .inboxes
                    .sequencer
                    .send(SequencerMessage::Notice(notice, signatures));
                Ok(Bytes::new())
            }
            MembershipRequest::Eject { epoch, members } => {
                let membership = self.member.membership();
                failover::check_ejection(epoch, &members, &membership, &self.down())?;
                let statement = self.sign(epoch, &Notice::Eject { members }).await?;
                Ok(Bytes::from(codec::to_bytes(&statement)))
            }
        }
    }

    // ---- Rejoining and leaving ----

    async fn submit_notice(&mut self, notice: Notice, signatures: Vec<NoticeSignature>) {
        let raft = self.raft.status();
        if raft.role == Role::Leader {
            let _ =
                self.member.inboxes.sequencer.send(SequencerMessage::Notice(notice, signatures));
            return;
        }
        let Some(leader) = raft.leader else { return };
        let body = Bytes::from(codec::to_bytes(&MembershipRequest::Submit { notice, signatures }));
        if let Err(error) = self.member.request(leader, Topic::Notices, body, CALL_TIMEOUT).await {
            self.member.log(format!("the leader rejected a notice: {error}"));
        }
    }

    async fn rejoin(&mut self, raft: &RaftStatus) {
        let membership = self.member.membership();
        let Some(me) = membership.member(self.member.me) else { return };
        let next = self.member.next_final();
        if self.leaving
            || !failover::may_rejoin(me.status, raft.committed, next)
            || raft.leader.is_none()
        {
            return;
        }
        if since_start() < self.next_request_at {
            return;
        }
        self.next_request_at = since_start() + CALL_TIMEOUT;
        let notice = Notice::Rejoin { member: self.member.me };
        if let Ok(statement) = self.sign(membership.epoch, &notice).await {
            self.member.log("requests to rejoin as a voter");
            self.submit_notice(notice, vec![statement]).await;
        }
    }

    async fn leave(&mut self) -> Result<(), RequestError> {
        self.leaving = true;
        let left = self.leave_quorum().await;
        if self.member.membership().member(self.member.me).is_some_and(|me| me.votes()) {
            let _ = self.member.inboxes.finality.send(Event::Resume);
        }
        left
    }

    async fn leave_quorum(&mut self) -> Result<(), RequestError> {
        let deadline = since_start() + PAUSE_MAX * 2;
        while since_start() < deadline && self.member.is_alive() {
            let membership = self.member.membership();
            let (me, raft) = (self.member.me, self.raft.status());
            let reachable = self.member.reachable();
            match departure::next_step(Departure::Stop, &membership, me, &reachable, &raft) {
                LeaveStep::Done | LeaveStep::Refused => return Ok(()),
                LeaveStep::Left if self.member.next_final() > membership.height => return Ok(()),
                LeaveStep::Left => {}
                LeaveStep::TransferLeadership => {
                    if self.pause().await {
                        self.transfer_leadership(&failover::other_executors(&membership, me)).await;
                    }
                }
                LeaveStep::Sign => {
                    let notice = Notice::Leave { member: me };
                    let statement = self.sign(membership.epoch, &notice).await?;
                    self.submit_notice(notice, vec![statement]).await;
                }
            }
            for _ in 0..5 {
                sleep(TICK).await;
            }
        }
        Err(RequestError::LeaveTimeout)
    }
}
