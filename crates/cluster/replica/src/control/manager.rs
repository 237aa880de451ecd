//! Cluster manager: the control loop for failover, Raft reconfiguration, ejection, rejoining and
//! recovery of lost votes.
//!
//! | condition | reaction |
//! |---|---|
//! | Raft voters differ from the ledger's | leader: pause, reconfigure Raft, resume |
//! | leader disconnected or silent | followers: elect another one at once |
//! | voter unreachable for `eject_after` | leader: collect a majority, submit `Eject` |
//! | committed and executed, but not certified | resend own votes, fetch certificates |
//! | no progress, unknown members in the log | connect to the members that the log adds |
//! | this node must leave or rejoin | see the `lifecycle` module |
//!
//! Every membership change is a notice that the ledger validates; the manager only initiates it.

use super::signing::{SignError, ToSign};
use super::{ControlState, Effect, Host, LeaveError, Timeouts, fetch, timeout};
use crate::departure::Departure;
use crate::effective_membership;
use crate::failover::{self, FailureDetector, MembershipRequest, Objection};
use bytes::Bytes;
use kanjo_consensus::raft::{RaftNode, RaftStatus, Role};
use kanjo_transport::bus::Topic;
use kanjo_types::codec::{self, DecodeError};
use kanjo_types::membership::{Notice, NoticeSignature};
use openraft::AsyncRuntime as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Interval of the control loop.
pub(super) const TICK: Duration = Duration::from_millis(100);
/// Time that is left for messages after a tick that took longer than [`TICK`].
const TICK_GAP_MIN: Duration = Duration::from_millis(10);
/// Time after which a committed height that is not final is assumed to have lost votes.
const STALL_TIMEOUT: Duration = Duration::from_millis(300);
/// Silence after which a leader counts as unreachable although its connections are up. A pause of
/// half a second, or a lost packet on a long link, must not depose it. The next candidate waits
/// slightly longer, as it does after a disconnect.
const SILENT_AFTER: Duration = Duration::from_millis(900);

/// The least time between two announcements of protocol support that a leader takes from a member.
/// Each begins an epoch, so a faulty member could otherwise keep governors from removing it.
const SUPPORT_INTERVAL: Duration = Duration::from_secs(5);

/// A message to the manager.
pub enum ToManager {
    /// A member's request on the notices topic.
    Request {
        /// The member.
        from: u16,
        /// An encoded [`MembershipRequest`].
        body: Bytes,
        /// Receives the response.
        reply: oneshot::Sender<Result<Bytes, ManagerError>>,
    },
    /// Submit a notice that needs no signatures.
    Notice(Notice),
    /// The membership has changed.
    MembershipChanged,
    /// Transfer leadership to this voter, if this member leads. The text is the reason's code.
    TransferLeadership(u16, &'static str),
    /// Prepare a planned shutdown.
    Leave(Departure, oneshot::Sender<Result<(), LeaveError>>),
}

/// The reason why the manager refuses a peer's request.
#[derive(Debug, thiserror::Error)]
pub enum ManagerError {
    /// The member is stopping.
    #[error("this node is stopping")]
    Stopping,
    /// The sequencer's queue is full, or the peer asks too often.
    #[error("this node is overloaded; retry later")]
    Overloaded,
    /// Only the leader records notices.
    #[error("this node is not the leader")]
    NotLeader,
    /// The member does not support the change.
    #[error(transparent)]
    Objection(#[from] Objection),
    /// The request is malformed.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The sentinel did not sign.
    #[error(transparent)]
    Sign(#[from] SignError),
}

/// The manager task. Its times are those of [`ControlState::uptime`].
pub struct Manager<H: Host> {
    pub(super) host: Arc<H>,
    pub(super) raft: RaftNode<H::Runtime>,
    pub(super) timeouts: Timeouts,
    pub(super) next_attempt: Duration,
    /// Whether a planned shutdown is in progress, so that the node must not rejoin.
    pub(super) leaving: bool,
    /// Whether the node has logged that its binary is not allowed.
    pub(super) logged_disallowed_binary: bool,
    detector: FailureDetector,
    /// The epoch at the last tick.
    epoch: u64,
    /// The height after the newest final block, and when it last changed.
    tip: (u64, Duration),
    next_log_scan: Duration,
    /// The time of the next leadership transfer attempt while the disk is full.
    next_disk_full_transfer: Duration,
    /// The time from which each member may announce its protocol support again.
    next_support: BTreeMap<u16, Duration>,
    /// Has another reference while certificates are being fetched.
    fetching: Arc<()>,
    /// Round-robin counter for certificate requests.
    turn: usize,
}

impl<H: Host> Manager<H> {
    /// Creates the manager of a member whose Raft node is running.
    #[must_use]
    pub fn new(host: Arc<H>, raft: RaftNode<H::Runtime>, timeouts: Timeouts) -> Self {
        let now = host.state().uptime();
        Self {
            host,
            raft,
            timeouts,
            next_attempt: now,
            leaving: false,
            logged_disallowed_binary: false,
            detector: FailureDetector::default(),
            epoch: 0,
            tip: (0, now),
            next_log_scan: now,
            next_disk_full_transfer: now,
            next_support: BTreeMap::new(),
            fetching: Arc::default(),
            turn: 0,
        }
    }

    pub(super) fn state(&self) -> &ControlState<H::Runtime> {
        self.host.state()
    }

    pub(super) fn now(&self) -> Duration {
        self.state().uptime()
    }

    /// Runs until the member stops.
    pub async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<ToManager>) {
        let mut next_tick = Duration::ZERO;
        while !self.host.is_stopping() {
            let now = self.now();
            if now >= next_tick {
                self.tick().await;
                next_tick = (now + TICK).max(self.now() + TICK_GAP_MIN);
            } else if let Some(message) = timeout::<H, _>(next_tick - now, inbox.recv()).await {
                let Some(message) = message else { return };
                self.handle(message).await;
            }
        }
    }

    async fn handle(&mut self, message: ToManager) {
        match message {
            ToManager::Request { from, body, reply } => {
                let _ = reply.send(self.handle_request(from, &body).await);
            }
            ToManager::Notice(notice) => self.submit_notice(notice, Vec::new()).await,
            // A member that catches up passes many epochs between two ticks.
            ToManager::MembershipChanged if self.epoch == self.state().membership().epoch => {}
            ToManager::MembershipChanged => self.tick().await,
            ToManager::TransferLeadership(..) if self.raft.status().role != Role::Leader => {}
            ToManager::TransferLeadership(to, reason) => {
                self.hand_over(&BTreeSet::from([to]), reason).await
            }
            ToManager::Leave(departure, reply) => {
                let _ = reply.send(self.leave(departure).await);
            }
        }
    }

    async fn tick(&mut self) {
        let raft = self.raft.status();
        self.epoch = self.state().membership().epoch;
        self.check_raft(&raft);
        self.check_disk(&raft).await;
        self.update_failure_detector(&raft);
        self.fail_over(&raft).await;
        self.retry_stalled_votes(&raft);
        self.scan_log_for_members(&raft).await;
        self.check_uncommitted(&raft);
        if raft.role == Role::Leader && self.state().is_witness {
            self.step_down_as_witness(&raft).await;
        } else if raft.role == Role::Leader && self.state().signing_blocked() {
            // Raft is blocked on the sentinel and would not answer any request soon.
        } else if raft.role == Role::Leader && self.state().is_sentinel_unreachable() {
            self.step_down_without_sentinel().await;
        } else if raft.role == Role::Leader {
            self.align_voters(&raft).await;
            self.eject().await;
        }
        self.check_own_status(&raft).await;
    }

    /// Fails the node if Raft has stopped unexpectedly.
    pub(super) fn check_raft(&self, raft: &RaftStatus) {
        if let Some(reason) = &raft.stopped {
            self.host.perform(Effect::RaftStopped(reason.clone()));
        }
    }

    /// Reports a full disk in the node's status. A leader with a full disk transfers leadership,
    /// and so does one that is down to its reserve, if the others can do without it.
    async fn check_disk(&mut self, raft: &RaftStatus) {
        let is_full =
            self.raft.is_disk_full() || self.state().certificates_blocked.load(Ordering::Acquire);
        self.host.perform(Effect::DiskFull(is_full));
        let is_short = is_full || self.state().watchdog.lock().is_disk_low();
        if !is_short || raft.role != Role::Leader || self.now() < self.next_disk_full_transfer {
            return;
        }
        self.next_disk_full_transfer = self.now() + self.timeouts.request;
        let membership = self.state().membership();
        let mut others = failover::other_executors(&membership, self.state().me);
        if !is_full {
            let now_ms = self.host.with_clock(|clock| clock.reading().monotonic_ms);
            let watchdog = self.state().watchdog.lock();
            let is_replaceable = membership.is_quorum(|peer| watchdog.peer_has_space(peer, now_ms));
            others.retain(|peer| is_replaceable && watchdog.peer_has_space(*peer, now_ms));
        }
        self.hand_over(&others, "disk_space").await;
    }

    /// Drains the pipeline and transfers leadership to one of `voters`.
    async fn hand_over(&mut self, voters: &BTreeSet<u16>, reason: &'static str) {
        if !voters.is_empty() && self.pause().await {
            self.transfer_leadership(voters, reason).await;
            // Resumes production if the transfer failed; otherwise this node is a follower by now.
            self.host.perform(Effect::Resume);
        }
    }

    fn update_failure_detector(&mut self, raft: &RaftStatus) {
        let mut reachable = self.host.reachable();
        let now = self.now();
        if let Some(leader) = raft.leader
            && self.state().is_silent_for(leader, SILENT_AFTER)
            && reachable.remove(&leader)
        {
            tracing::debug!(leader, "the leader is silent");
        }
        self.detector.observe(&self.state().membership(), self.state().me, &reachable, now);
    }

    /// Starts a fast failover if the leader has crashed or hangs, that is, if its connections stay
    /// broken or silent. Waiting for Raft's election timeout would take seconds.
    async fn fail_over(&self, raft: &RaftStatus) {
        let Some(leader) = raft.leader.filter(|_| raft.role == Role::Follower) else { return };
        let membership = self.state().membership();
        let now = self.now();
        let candidate = failover::next_candidate(&membership, leader, &self.detector, now);
        let may_lead =
            !self.leaving && !self.state().is_sentinel_unreachable() && !self.raft.is_disk_full();
        if let Some(candidate) = candidate {
            self.state().expect_leader_change("leader_unreachable");
            // `check_raft` handles a stopped Raft.
            let _ =
                self.raft.release_leader(leader, candidate == self.state().me && may_lead).await;
        }
    }

    fn down(&self) -> BTreeSet<u16> {
        self.detector.down(self.now(), self.timeouts.eject_after)
    }

    /// Rolls back if a proposed block stays uncommitted although a quorum is reachable or this node
    /// no longer leads. The block is lost, and so is everything executed on top of it.
    fn check_uncommitted(&self, raft: &RaftStatus) {
        let membership = self.state().membership();
        let reachable = self.host.reachable();
        let has_quorum = failover::is_quorum_reachable(&membership, self.state().me, &reachable);
        // Raft commits nothing while it waits for the sentinel, and a restart would have to wait as
        // well. A block in the leader's log is committed eventually, however slow the links are.
        let is_logged =
            raft.role == Role::Leader && raft.last_log >= self.state().lowest_uncommitted();
        let is_lost = !self.state().signing_blocked()
            && !is_logged
            && self.state().uncommitted_for().is_some_and(|waits| waits > self.timeouts.commit);
        if is_lost && (has_quorum || raft.role != Role::Leader) && !self.host.is_stopping() {
            self.host.perform(Effect::Rollback("a locally proposed block was not committed"));
        }
    }

    // ---- Lost votes ----

    fn retry_stalled_votes(&mut self, raft: &RaftStatus) {
        let tip = self.host.next_final();
        if tip != self.tip.0 {
            self.tip = (tip, self.now());
            return;
        }
        if !self.state().counts_votes_at(tip)
            || self.state().since(self.tip.1) < STALL_TIMEOUT
            || self.now() < self.next_attempt
        {
            return;
        }
        self.next_attempt = self.now() + STALL_TIMEOUT;
        self.state().resend_votes(self.host.bus(), tip);
        if Arc::strong_count(&self.fetching) > 1 {
            return;
        }
        let peers = self.host.reachable();
        self.turn = self.turn.wrapping_add(1);
        let sources = failover::certificate_sources(raft.leader, &peers, self.turn);
        let (host, fetching, ttl) =
            (self.host.clone(), self.fetching.clone(), self.timeouts.request);
        // The response can wait behind other transfers, and a failover must not wait with it.
        drop(H::Runtime::spawn(async move {
            let _fetching = fetching;
            for peer in sources {
                let got = fetch::request(host.bus(), peer, tip, fetch::CERTIFICATES_MAX, ttl).await;
                if let Some(signed) = got {
                    return host.perform(Effect::Fetched(signed));
                }
            }
        }));
    }

    /// Looks for uncommitted members in the log when finality is stalled, because the quorum may
    /// need one of them.
    async fn scan_log_for_members(&mut self, raft: &RaftStatus) {
        let is_stuck = self.state().since(self.tip.1) >= STALL_TIMEOUT;
        if !is_stuck
            || self.now() < self.next_log_scan
            || !effective_membership::has_unknown_members(
                raft,
                &self.state().effective_membership(),
            )
        {
            return;
        }
        self.next_log_scan = self.now() + self.timeouts.request;
        let log = self.raft.log();
        let chain = self.host.chain();
        let executed = self.state().membership();
        let scan = move || effective_membership::read_effective_membership(&log, chain, &executed);
        match H::run_blocking(scan).await {
            Some(Ok(Some(effective))) => {
                tracing::info!(
                    "connecting to members that are in the log but not yet in the ledger"
                );
                self.host.perform(Effect::Connect(effective));
            }
            Some(Ok(None)) | None => {}
            Some(Err(error)) => tracing::warn!(%error, "cannot read new members from the log"),
        }
    }

    // ---- Raft reconfiguration ----

    /// Reconfigures Raft's voters and learners to match the ledger's membership.
    async fn align_voters(&mut self, raft: &RaftStatus) {
        let membership = self.state().membership();
        if failover::is_aligned(raft, &membership) {
            return;
        }
        let (wanted, learners) = failover::raft_members(raft, &membership);
        tracing::info!(?wanted, ?learners, now = ?raft.voters, "changing the Raft voters");
        if !wanted.contains(&self.state().me) {
            // This node is no longer a voter, so another one must lead the reconfiguration.
            return self.transfer_leadership(&wanted, "not_a_voter").await;
        }
        if !self.pause().await {
            return;
        }
        if let Err(error) = self.raft.change_voters(wanted, learners).await {
            tracing::warn!(%error, "failed to change the Raft voters; retrying");
        }
        self.host.perform(Effect::Resume);
    }

    /// Transfers a witness's leadership as soon as an executor has its whole log. A witness
    /// executes nothing, so it cannot produce blocks.
    async fn step_down_as_witness(&mut self, raft: &RaftStatus) {
        let executors = failover::other_executors(&self.state().membership(), self.state().me);
        if failover::any_is_up_to_date(&executors, raft) {
            self.transfer_leadership(&executors, "witness").await;
        }
    }

    /// Transfers leadership before the next block is needed, because this node cannot propose
    /// without its sentinel.
    async fn step_down_without_sentinel(&mut self) {
        if self.now() < self.next_attempt {
            return;
        }
        self.next_attempt = self.now() + self.timeouts.request;
        let others = failover::other_executors(&self.state().membership(), self.state().me);
        tracing::warn!("transferring leadership: the sentinel is unreachable");
        // A block may have been proposed meanwhile, leaving Raft blocked on its signature.
        let transfer = self.transfer_leadership(&others, "no_sentinel");
        if timeout::<H, _>(self.timeouts.request, transfer).await.is_none() {
            tracing::warn!("leadership transfer timed out");
        }
    }

    pub(super) async fn transfer_leadership(&self, voters: &BTreeSet<u16>, reason: &'static str) {
        let best = failover::transfer_target(voters, &self.host.reachable(), &self.raft.status());
        let Some(best) = best else { return };
        self.state().expect_leader_change(reason);
        if let Err(error) = self.raft.transfer_leader(best).await {
            tracing::warn!(%error, to = best, "leadership transfer failed");
        }
    }

    /// Pauses block production and waits until all produced blocks are committed. Returns `false`
    /// if that fails or times out.
    pub(super) async fn pause(&self) -> bool {
        let (reply, drained) = oneshot::channel();
        self.host.perform(Effect::Pause(reply));
        if !matches!(timeout::<H, _>(self.timeouts.pause, drained).await, Some(Ok(()))) {
            self.host.perform(Effect::Resume);
            return false;
        }
        true
    }

    // ---- Ejection ----

    async fn eject(&mut self) {
        let membership = self.state().membership();
        let members = membership.ejectable(&self.down());
        if members.is_empty() || self.now() < self.next_attempt {
            return;
        }
        self.next_attempt = self.now() + self.timeouts.request;
        let epoch = membership.epoch;
        let notice = Notice::Eject { members: members.clone() };
        let mut statements = BTreeMap::new();
        match self.sign(epoch, &notice).await {
            Ok(own) => statements.insert(own.member, own),
            Err(error) => return tracing::warn!(%error, "cannot sign an ejection"),
        };
        let request = MembershipRequest::Eject { epoch, members: members.clone() };
        let body = Bytes::from(codec::to_bytes(&request));
        let voters: Vec<u16> = membership.voters().map(|(number, _)| number).collect();
        for number in voters {
            if number == self.state().me || members.contains(&number) {
                continue;
            }
            let answer = self
                .host
                .bus()
                .call(number, Topic::Notices, body.clone(), self.timeouts.request)
                .await;
            match answer.map(|bytes| codec::from_bytes::<NoticeSignature>(&bytes)) {
                Ok(Ok(statement)) if statement.member == number => {
                    statements.insert(number, statement);
                }
                Ok(_) => {}
                Err(error) => {
                    tracing::info!(number, %error, "a voter did not agree to an ejection")
                }
            }
        }
        if !membership.is_quorum(|voter| statements.contains_key(&voter)) {
            return;
        }
        tracing::warn!(?members, "ejecting members that a majority cannot reach");
        let statements = statements.into_values().collect();
        self.host.perform(Effect::Notice(notice, statements));
    }

    pub(super) async fn sign(
        &self,
        epoch: u64,
        notice: &Notice,
    ) -> Result<NoticeSignature, SignError> {
        let (reply, answer) = oneshot::channel();
        let notice = Box::new(notice.clone());
        self.host.perform(Effect::Sign(ToSign::Notice { epoch, notice, reply }));
        Ok(answer.await.map_err(|_| SignError::Stopping)??)
    }

    async fn handle_request(&mut self, from: u16, body: &[u8]) -> Result<Bytes, ManagerError> {
        match codec::from_bytes(body)? {
            MembershipRequest::Submit { notice, signatures } => {
                if self.raft.status().role != Role::Leader {
                    return Err(ManagerError::NotLeader);
                }
                let membership = self.state().membership();
                let reachable = self.host.reachable();
                failover::check_notice(&notice, &membership, self.state().me, &reachable)?;
                if matches!(notice, Notice::Support { .. }) {
                    let now = self.now();
                    let next = self.next_support.entry(from).or_default();
                    if now < *next {
                        return Err(ManagerError::Overloaded);
                    }
                    *next = now + SUPPORT_INTERVAL;
                }
                tracing::info!(from, ?notice, "received a membership notice");
                self.host.try_notice(notice, signatures)?;
                Ok(Bytes::new())
            }
            MembershipRequest::Eject { epoch, members } => {
                let membership = self.state().membership();
                failover::check_ejection(epoch, &members, &membership, &self.down())?;
                let statement = self.sign(epoch, &Notice::Eject { members }).await?;
                Ok(Bytes::from(codec::to_bytes(&statement)))
            }
        }
    }

    /// Submits a notice to the ledger through the leader.
    pub(super) async fn submit_notice(&mut self, notice: Notice, signatures: Vec<NoticeSignature>) {
        let raft = self.raft.status();
        if raft.role == Role::Leader {
            let _ = self.host.try_notice(notice, signatures);
            return;
        }
        let Some(leader) = raft.leader else { return };
        let body = Bytes::from(codec::to_bytes(&MembershipRequest::Submit { notice, signatures }));
        if let Err(error) =
            self.host.bus().call(leader, Topic::Notices, body, self.timeouts.request).await
        {
            tracing::info!(%error, "the leader did not accept a notice");
        }
    }
}
