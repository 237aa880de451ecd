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

use crate::cluster::commit::fetch;
use crate::cluster::commit::finality::Event;
use crate::cluster::commit::signing::ToSign;
use crate::cluster::control::leader_probe::LeaderProbe;
use crate::cluster::control::roles::Assignment;
use crate::cluster::control::telemetry::{self, LocalResources};
use crate::cluster::error::{LeaveError, RequestError, SignError};
use crate::cluster::{ClusterState, SentinelState};
use crate::health::{Health, HealthMonitor};
use crate::persist::store::BlockStore;
use crate::pipeline::sequencer::ToSequencer;
use bytes::Bytes;
use crossbeam_channel::Sender;
use kanjo_api::cluster::NodeRole;
use kanjo_consensus::raft::{RaftNode, RaftStatus, Role};
use kanjo_replica::departure::Departure;
use kanjo_replica::effective_membership;
use kanjo_replica::failover::{self, FailureDetector, MembershipRequest};
use kanjo_transport::bus::Topic;
use kanjo_types::codec;
use kanjo_types::membership::{Notice, NoticeSignature};
use openraft_rt_tokio::TokioRuntime;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};

/// Interval of the control loop.
pub(crate) const TICK: Duration = Duration::from_millis(100);
/// Timeout of a request to another member.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Time after which a committed height that is not final is assumed to have lost votes.
const STALL_TIMEOUT: Duration = Duration::from_millis(300);
/// Maximum duration of a pause in block production.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(10);
/// Time for which another node must have been the better leader before leadership is transferred.
const PREFERRED_FOR: Duration = Duration::from_secs(10);
/// Time after which an uncommitted local block is considered lost, provided that a quorum is
/// reachable.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(15);

/// A message to the manager.
pub(crate) enum ToManager {
    /// A member's request on the notices topic.
    Request { from: u16, body: Bytes, reply: oneshot::Sender<Result<Bytes, RequestError>> },
    /// A member's telemetry report.
    Telemetry { from: u16, body: Bytes },
    /// Prepare a planned shutdown.
    Leave(Departure, oneshot::Sender<Result<(), LeaveError>>),
}

/// The manager task.
pub(crate) struct Manager {
    pub store: Arc<BlockStore>,
    pub health: HealthMonitor,
    pub resources: LocalResources,
    pub cluster: Arc<ClusterState>,
    pub raft: RaftNode<TokioRuntime>,
    pub finality: Sender<Event>,
    pub sequencer: Sender<ToSequencer>,
    pub signer: Sender<ToSign>,
    pub inbox: mpsc::UnboundedReceiver<ToManager>,
    pub notices: mpsc::UnboundedReceiver<Notice>,
    pub reachable: Arc<dyn Fn() -> BTreeSet<u16> + Send + Sync>,
    pub eject_after: Duration,
    /// Whether to transfer leadership to a voter that has had more than twice this node's capacity
    /// for a while.
    pub prefer_capacity: bool,
    pub state: ManagerState,
}

/// The manager's mutable state.
pub(crate) struct ManagerState {
    /// The origin of the failure detector's timestamps.
    started_at: Instant,
    detector: FailureDetector,
    probe: LeaderProbe,
    /// The height after the newest final block, and when it last changed.
    tip: (u64, Instant),
    pub(crate) next_attempt: Instant,
    /// Whether a planned shutdown is in progress, so that the node must not rejoin.
    pub(crate) leaving: bool,
    /// Whether the node has logged that its binary is not allowed.
    pub(crate) logged_disallowed_binary: bool,
    next_log_scan: Instant,
    next_telemetry: Instant,
    /// The time of the next leadership transfer attempt while the disk is full.
    next_disk_full_transfer: Instant,
    /// A node that would be a better leader, and since when.
    preferred: Option<(u16, Instant)>,
    /// Round-robin counter for certificate requests.
    turn: usize,
}

impl Default for ManagerState {
    fn default() -> Self {
        let now = Instant::now();
        Self {
            started_at: now,
            detector: FailureDetector::default(),
            probe: LeaderProbe::default(),
            tip: (0, now),
            next_attempt: now,
            leaving: false,
            logged_disallowed_binary: false,
            next_log_scan: now,
            next_telemetry: now,
            next_disk_full_transfer: now,
            preferred: None,
            turn: 0,
        }
    }
}

/// Returns the node that should lead instead of `me`, judging by capacity alone, or `None` if a
/// transfer is not worthwhile.
fn stronger_node(me: u16, cluster: &ClusterState) -> Option<u16> {
    let roles = cluster.telemetry.roles(cluster);
    let is_first = |one: &&Assignment| one.role == NodeRole::Coordination;
    let first = roles.iter().find(is_first).map(|one| one.node).filter(|node| *node != me)?;
    let reports = cluster.telemetry.fresh();
    let capacity = |node: u16| reports.get(&node).map(|one| one.verifications_per_s);
    (capacity(first)? > capacity(me)?.saturating_mul(2)).then_some(first)
}

impl Manager {
    /// Runs until the node stops.
    pub(crate) async fn run(mut self) {
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = ticks.tick() => self.tick().await,
                () = self.cluster.membership_changed() => self.tick().await,
                asked = self.inbox.recv() => match asked {
                    Some(ToManager::Request { from, body, reply }) => {
                        let answer = self.handle_request(from, &body).await;
                        let _ = reply.send(answer);
                    }
                    Some(ToManager::Telemetry { from, body }) => {
                        if let Err(why) = self.cluster.telemetry.receive(from, &body) {
                            self.cluster.record_suspicion(from, why.to_string());
                        }
                    }
                    Some(ToManager::Leave(departure, reply)) => {
                        let left = self.leave(departure).await;
                        let _ = reply.send(left);
                    }
                    None => return,
                },
                notice = self.notices.recv() => match notice {
                    Some(notice) => self.submit_notice(notice, Vec::new()).await,
                    None => return,
                },
            }
            if self.health.stopping() {
                return;
            }
        }
    }

    async fn tick(&mut self) {
        let raft = self.raft.status();
        self.check_raft(&raft);
        self.check_disk(&raft).await;
        self.update_failure_detector(&raft);
        self.state.probe.poll(&self.cluster, raft.leader, &self.finality);
        self.fail_over(&raft).await;
        self.report_telemetry(&raft).await;
        self.recover_votes(&raft).await;
        self.scan_log_for_members(&raft).await;
        self.check_uncommitted(&raft);
        if raft.role == Role::Leader && self.cluster.is_witness {
            self.step_down_as_witness(&raft).await;
        } else if raft.role == Role::Leader && self.cluster.signing_blocked() {
            // Raft is blocked on the sentinel and would not answer any request soon.
        } else if raft.role == Role::Leader && self.is_sentinel_unreachable() {
            self.step_down_without_sentinel().await;
        } else if raft.role == Role::Leader {
            self.align_voters(&raft).await;
            self.eject().await;
        }
        self.cluster.disconnect_removed();
        self.check_own_status(&raft).await;
    }

    /// Fails the node if Raft has stopped unexpectedly.
    pub(crate) fn check_raft(&self, raft: &RaftStatus) {
        if let Some(reason) = &raft.stopped
            && matches!(self.health.current(), Health::Running | Health::StorageFull)
        {
            self.health.fail(format!("Raft stopped: {reason}"));
        }
    }

    /// Reports a full disk in the node's status. A leader with a full disk transfers leadership.
    async fn check_disk(&mut self, raft: &RaftStatus) {
        if !self.raft.is_disk_full() && !self.cluster.certificates_blocked.load(Ordering::Acquire) {
            if self.health.clear_storage_full() {
                tracing::warn!("disk space is available again");
            }
            return;
        }
        if self.health.mark_storage_full() {
            tracing::error!("the disk is full; this node accepts nothing until space is freed");
        }
        if raft.role != Role::Leader || Instant::now() < self.state.next_disk_full_transfer {
            return;
        }
        self.state.next_disk_full_transfer = Instant::now() + REQUEST_TIMEOUT;
        let others = failover::other_executors(&self.cluster.membership(), self.cluster.me);
        if !others.is_empty() && self.pause().await {
            self.transfer_leadership(&others).await;
            let _ = self.finality.send(Event::Resume);
        }
    }

    fn update_failure_detector(&mut self, raft: &RaftStatus) {
        let (mut reachable, now) = ((self.reachable)(), self.state.started_at.elapsed());
        if let Some(leader) = raft.leader
            && self.cluster.is_silent(leader)
            && reachable.remove(&leader)
        {
            tracing::debug!(leader, "the leader is silent");
        }
        self.state.detector.observe(&self.cluster.membership(), self.cluster.me, &reachable, now);
    }

    /// Starts a fast failover if the leader has crashed or hangs, that is, if its connections stay
    /// broken or silent. Waiting for Raft's election timeout would take seconds.
    async fn fail_over(&self, raft: &RaftStatus) {
        let Some(leader) = raft.leader.filter(|_| raft.role == Role::Follower) else { return };
        let (membership, now) = (self.cluster.membership(), self.state.started_at.elapsed());
        let candidate = failover::next_candidate(&membership, leader, &self.state.detector, now);
        let may_lead =
            !self.state.leaving && !self.is_sentinel_unreachable() && !self.raft.is_disk_full();
        if let Some(candidate) = candidate {
            // `check_raft` handles a stopped Raft.
            let _ =
                self.raft.release_leader(leader, candidate == self.cluster.me && may_lead).await;
        }
    }

    // ---- Telemetry ----

    async fn report_telemetry(&mut self, raft: &RaftStatus) {
        if Instant::now() < self.state.next_telemetry {
            return;
        }
        self.state.next_telemetry = Instant::now() + telemetry::INTERVAL;
        let (store, cluster) = (self.store.clone(), self.cluster.clone());
        let resources = self.resources.clone();
        // Blocking work: it reads certificates and, the first time, benchmarks the CPU.
        let work = move || cluster.telemetry.publish_report(&resources, &store, &cluster);
        if tokio::task::spawn_blocking(work).await.is_err() {
            return;
        }
        if self.prefer_capacity && raft.role == Role::Leader {
            self.prefer_capacity().await;
        }
    }

    /// Transfers leadership to a voter that has had more than twice this node's capacity for a
    /// while.
    async fn prefer_capacity(&mut self) {
        let stronger_node = stronger_node(self.cluster.me, &self.cluster);
        self.state.preferred = match (stronger_node, self.state.preferred) {
            (Some(now), Some((before, since))) if now == before => Some((before, since)),
            (Some(now), _) => Some((now, Instant::now())),
            (None, _) => None,
        };
        let Some((node, since)) = self.state.preferred else { return };
        if since.elapsed() < PREFERRED_FOR {
            return;
        }
        self.state.preferred = None;
        tracing::info!(node, "transferring leadership to the node with the highest capacity");
        if self.pause().await {
            self.transfer_leadership(&BTreeSet::from([node])).await;
            // Resumes production if the transfer failed; otherwise this node is a follower by now.
            let _ = self.finality.send(Event::Resume);
        }
    }

    fn down(&self) -> BTreeSet<u16> {
        self.state.detector.down(self.state.started_at.elapsed(), self.eject_after)
    }

    /// Rolls back if a proposed block stays uncommitted although a quorum is reachable or this node
    /// no longer leads. The block is lost, and so is everything executed on top of it.
    fn check_uncommitted(&self, raft: &RaftStatus) {
        let (membership, reachable) = (self.cluster.membership(), (self.reachable)());
        let has_quorum = failover::is_quorum_reachable(&membership, self.cluster.me, &reachable);
        // Raft commits nothing while it waits for the sentinel, and a restart would have to wait as
        // well.
        let is_lost = !self.cluster.signing_blocked()
            && self.cluster.uncommitted_for().is_some_and(|waits| waits > COMMIT_TIMEOUT);
        if is_lost && (has_quorum || raft.role != Role::Leader) && !self.health.stopping() {
            self.health.request_rollback("a locally proposed block was not committed", None);
        }
    }

    // ---- Lost votes ----

    async fn recover_votes(&mut self, raft: &RaftStatus) {
        let tip = self.store.log.next_height();
        if tip != self.state.tip.0 {
            self.state.tip = (tip, Instant::now());
            return;
        }
        let is_behind = raft.committed.is_some_and(|committed| committed >= tip);
        if !is_behind
            || self.state.tip.1.elapsed() < STALL_TIMEOUT
            || Instant::now() < self.state.next_attempt
        {
            return;
        }
        self.state.next_attempt = Instant::now() + STALL_TIMEOUT;
        self.cluster.resend_votes(tip);
        let peers = (self.reachable)();
        self.state.turn = self.state.turn.wrapping_add(1);
        for peer in failover::certificate_sources(raft.leader, &peers, self.state.turn) {
            let got =
                fetch::request(&self.cluster, peer, tip, fetch::CERTIFICATES_MAX, REQUEST_TIMEOUT)
                    .await;
            if let Some(signed) = got {
                // More certificates may be available, so allow the next request immediately.
                self.state.next_attempt = Instant::now();
                let _ = self.finality.send(Event::Fetched(signed));
                return;
            }
        }
    }

    /// Looks for uncommitted members in the log when finality is stalled, because the quorum may
    /// need one of them.
    async fn scan_log_for_members(&mut self, raft: &RaftStatus) {
        let is_stuck = self.state.tip.1.elapsed() >= STALL_TIMEOUT;
        if !is_stuck
            || Instant::now() < self.state.next_log_scan
            || !effective_membership::has_unknown_members(
                raft,
                &self.cluster.effective_membership(),
            )
        {
            return;
        }
        self.state.next_log_scan = Instant::now() + REQUEST_TIMEOUT;
        let (log, chain) = (self.raft.log(), self.store.log.chain());
        let executed = self.cluster.membership();
        let scan = move || effective_membership::read_effective_membership(&log, chain, &executed);
        match tokio::task::spawn_blocking(scan).await {
            Ok(Ok(Some(effective))) => {
                tracing::info!(
                    "connecting to members that are in the log but not yet in the ledger"
                );
                self.cluster.set_effective_membership(effective);
            }
            Ok(Ok(None)) | Err(_) => {}
            Ok(Err(error)) => tracing::warn!(%error, "cannot read new members from the log"),
        }
    }

    // ---- Raft reconfiguration ----

    /// Reconfigures Raft's voters and learners to match the ledger's membership.
    async fn align_voters(&mut self, raft: &RaftStatus) {
        let membership = self.cluster.membership();
        if failover::is_aligned(raft, &membership) {
            return;
        }
        let (wanted, learners) = failover::raft_members(&membership);
        tracing::info!(?wanted, ?learners, now = ?raft.voters, "changing the Raft voters");
        if !wanted.contains(&self.cluster.me) {
            // This node is no longer a voter, so another one must lead the reconfiguration.
            return self.transfer_leadership(&wanted).await;
        }
        if !self.pause().await {
            return;
        }
        if let Err(error) = self.raft.change_voters(wanted, learners).await {
            tracing::warn!(%error, "failed to change the Raft voters; retrying");
        }
        let _ = self.finality.send(Event::Resume);
    }

    /// Transfers a witness's leadership as soon as an executor has its whole log. A witness
    /// executes nothing, so it cannot produce blocks.
    async fn step_down_as_witness(&mut self, raft: &RaftStatus) {
        let executors = failover::other_executors(&self.cluster.membership(), self.cluster.me);
        if failover::any_is_up_to_date(&executors, raft) {
            self.transfer_leadership(&executors).await;
        }
    }

    fn is_sentinel_unreachable(&self) -> bool {
        matches!(self.cluster.sentinel(), SentinelState::Unreachable(_))
    }

    /// Transfers leadership before the next block is needed, because this node cannot propose
    /// without its sentinel.
    async fn step_down_without_sentinel(&mut self) {
        if Instant::now() < self.state.next_attempt {
            return;
        }
        self.state.next_attempt = Instant::now() + REQUEST_TIMEOUT;
        let others = failover::other_executors(&self.cluster.membership(), self.cluster.me);
        tracing::warn!("transferring leadership: the sentinel is unreachable");
        // A block may have been proposed meanwhile, leaving Raft blocked on its signature.
        if tokio::time::timeout(REQUEST_TIMEOUT, self.transfer_leadership(&others)).await.is_err() {
            tracing::warn!("leadership transfer timed out");
        }
    }

    pub(crate) async fn transfer_leadership(&mut self, voters: &BTreeSet<u16>) {
        let best = failover::transfer_target(voters, &(self.reachable)(), &self.raft.status());
        if let Some(best) = best
            && let Err(error) = self.raft.transfer_leader(best).await
        {
            tracing::warn!(%error, to = best, "leadership transfer failed");
        }
    }

    /// Pauses block production and waits until all produced blocks are committed. Returns `false`
    /// if that fails or times out.
    pub(crate) async fn pause(&self) -> bool {
        let _ = self.sequencer.send(ToSequencer::Pause);
        let (reply, drained) = oneshot::channel();
        if self.sequencer.send(ToSequencer::Barrier(reply)).is_err() {
            return false;
        }
        let is_drained = tokio::time::timeout(PAUSE_MAX, drained).await;
        if !matches!(is_drained, Ok(Ok(()))) {
            let _ = self.finality.send(Event::Resume);
            return false;
        }
        true
    }

    // ---- Ejection ----

    async fn eject(&mut self) {
        let membership = self.cluster.membership();
        let members = membership.ejectable(&self.down());
        if members.is_empty() || Instant::now() < self.state.next_attempt {
            return;
        }
        self.state.next_attempt = Instant::now() + REQUEST_TIMEOUT;
        let (epoch, notice) = (membership.epoch, Notice::Eject { members: members.clone() });
        let mut statements = BTreeMap::new();
        match self.sign(epoch, &notice).await {
            Ok(own) => statements.insert(own.member, own),
            Err(error) => return tracing::warn!(%error, "cannot sign an ejection"),
        };
        let request = MembershipRequest::Eject { epoch, members: members.clone() };
        let body = Bytes::from(codec::to_bytes(&request));
        for (number, _) in membership.voters() {
            if number == self.cluster.me || members.contains(&number) {
                continue;
            }
            let answer =
                self.cluster.bus.call(number, Topic::Notices, body.clone(), REQUEST_TIMEOUT).await;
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
        let _ = self.sequencer.send(ToSequencer::Notice(notice, statements));
    }

    pub(crate) async fn sign(
        &self,
        epoch: u64,
        notice: &Notice,
    ) -> Result<NoticeSignature, SignError> {
        let (reply, answer) = oneshot::channel();
        let notice = Box::new(notice.clone());
        self.signer
            .send(ToSign::Notice { epoch, notice, reply })
            .map_err(|_| SignError::Stopping)?;
        Ok(answer.await.map_err(|_| SignError::Stopping)??)
    }

    async fn handle_request(&mut self, from: u16, body: &[u8]) -> Result<Bytes, RequestError> {
        match codec::from_bytes(body)? {
            MembershipRequest::Submit { notice, signatures } => {
                if self.raft.status().role != Role::Leader {
                    return Err(RequestError::NotLeader);
                }
                let membership = self.cluster.membership();
                let reachable = (self.reachable)();
                failover::check_notice(&notice, &membership, self.cluster.me, &reachable)?;
                tracing::info!(from, ?notice, "received a membership notice");
                self.sequencer.try_send(ToSequencer::Notice(notice, signatures)).map_err(
                    |error| match error.is_full() {
                        true => RequestError::Overloaded,
                        false => RequestError::Stopping,
                    },
                )?;
                Ok(Bytes::new())
            }
            MembershipRequest::Eject { epoch, members } => {
                let membership = self.cluster.membership();
                failover::check_ejection(epoch, &members, &membership, &self.down())?;
                let statement = self.sign(epoch, &Notice::Eject { members }).await?;
                Ok(Bytes::from(codec::to_bytes(&statement)))
            }
        }
    }

    /// Submits a notice to the ledger through the leader.
    pub(crate) async fn submit_notice(&mut self, notice: Notice, signatures: Vec<NoticeSignature>) {
        let raft = self.raft.status();
        if raft.role == Role::Leader {
            let _ = self.sequencer.try_send(ToSequencer::Notice(notice, signatures));
            return;
        }
        let Some(leader) = raft.leader else { return };
        let body = Bytes::from(codec::to_bytes(&MembershipRequest::Submit { notice, signatures }));
        if let Err(error) =
            self.cluster.bus.call(leader, Topic::Notices, body, REQUEST_TIMEOUT).await
        {
            tracing::info!(%error, "the leader did not accept a notice");
        }
    }
}
