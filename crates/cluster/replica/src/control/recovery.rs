//! The recovery task: drives [`crate::recovery`]. It surveys the peers, keeps the watermark up to
//! date, carries out an operator's requests, and sets how far Raft takes part.
//!
//! The survey goes on after recovery, because it also feeds fork detection.

use super::{ControlState, Effect, Host, sleep};
use crate::fork::CertifiedHash;
use crate::recovery::{
    Answer, Identity, LocalState, OperatorRequest, PeerRequest, Recovery, Report, Reports,
    SentinelMarks, Waiting, Watermark,
};
use crate::watchdog::peers;
use bytes::Bytes;
use futures_util::future::join_all;
use kanjo_api::cluster::RecoveryView;
use kanjo_api::timeline::Timelines;
use kanjo_consensus::participation::Participation;
use kanjo_consensus::raft::{RaftNode, Role};
use kanjo_consensus::vote::SignedVote;
use kanjo_transport::bus::Topic;
use kanjo_types::codec;
use kanjo_types::membership::Membership;
use openraft::AsyncRuntime;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Interval of the task, and of its rounds until the member takes full part.
const TICK: Duration = Duration::from_millis(100);
/// Minimum interval between routine writes of the watermark.
const WATERMARK_INTERVAL: Duration = Duration::from_millis(500);

/// The recovery state that a member's threads share.
#[derive(Default)]
pub struct RecoveryState {
    machine: Mutex<Option<Recovery>>,
    sentinel: Mutex<SentinelMarks>,
    /// Whether each peer that answered in the last round is recovering.
    peers: Mutex<BTreeMap<u16, bool>>,
}

impl RecoveryState {
    /// Records this node's votes. Call it before they are sent: a peer's certificate with a vote
    /// that is not recorded here would make this member conclude that it has lost data.
    pub(super) fn record_votes(&self, votes: &[SignedVote]) {
        let mut sentinel = self.sentinel.lock();
        sentinel.voted = sentinel.voted.max(votes.iter().map(|vote| vote.height).max());
    }

    /// Returns whether the other voters had certified `height` when this member recovered.
    pub fn skips_vote(&self, height: u64) -> bool {
        self.machine.lock().as_ref().is_some_and(|it| height < it.watermark().votes_from)
    }

    /// Returns whether Raft refuses every request, the leader's too.
    pub fn is_suspended(&self) -> bool {
        self.machine
            .lock()
            .as_ref()
            .is_some_and(|it| it.participation() == Participation::Suspended)
    }

    /// Returns whether a peer is recovering, or `None` if it did not answer in the last round.
    pub fn is_peer_recovering(&self, member: u16) -> Option<bool> {
        self.peers.lock().get(&member).copied()
    }

    /// Describes this member's recovery, or returns `None` if it is intact.
    pub fn view(&self, membership: &Membership) -> Option<RecoveryView> {
        let (loss, waiting) = self.machine.lock().as_ref()?.progress()?;
        let state = match waiting {
            Waiting::Founding => "unfounded",
            Waiting::Log(_) => "catching_up",
            Waiting::IntactVoters { .. } | Waiting::LeaderOr(_) | Waiting::Answers(_) => {
                "recovering"
            }
        };
        let waiting_for = describe(&waiting, membership);
        Some(RecoveryView { state: state.to_owned(), reason: loss.to_string(), waiting_for })
    }
}

/// Describes, for an operator, what a member waits for.
#[must_use]
pub fn describe(waiting: &Waiting, membership: &Membership) -> String {
    let name = |number: &u16| {
        let member = membership.member(*number);
        member.map_or_else(|| number.to_string(), |member| member.certificate.name.clone())
    };
    let names = |members: &BTreeSet<u16>| members.iter().map(name).collect::<Vec<_>>().join(", ");
    match waiting {
        Waiting::Founding => {
            "the other members or, if the cluster is new, for an operator to found \
            it: kanjo cluster found --data DIR"
                .to_owned()
        }
        Waiting::IntactVoters { count, among } if among.len() < *count => {
            "an operator, because there is no other voter: kanjo cluster recover --help".to_owned()
        }
        Waiting::IntactVoters { count, among } => format!(
            "{count} more intact voter(s) among {}; if they never return: kanjo cluster recover --help",
            names(among)
        ),
        Waiting::LeaderOr(silent) => format!("the leader, or {}", names(silent)),
        Waiting::Answers(members) => names(members),
        Waiting::Log(height) => format!("a leader to replicate the log up to height {height}"),
    }
}

impl<R: AsyncRuntime> ControlState<R> {
    fn local_state(&self, raft: &RaftNode<R>) -> io::Result<LocalState> {
        let log = raft.log().hard_state()?;
        let status = raft.status();
        Ok(LocalState {
            log,
            sentinel: *self.recovery.sentinel.lock(),
            is_leader: status.role == Role::Leader && status.term == log.term,
            voters: status.voters,
            persisted_to: self.persisted_to.load(Ordering::Acquire),
        })
    }

    /// Returns the response to a peer's survey, or `None` while this member is starting. `tip` is
    /// its newest final header.
    ///
    /// # Errors
    /// Fails if the Raft log cannot be read.
    pub fn answer_survey(
        &self,
        raft: &RaftNode<R>,
        tip: Option<CertifiedHash>,
    ) -> io::Result<Option<Bytes>> {
        let Some(machine) = self.recovery.machine.lock().clone() else { return Ok(None) };
        Ok(Some(Bytes::from(codec::to_bytes(&machine.report(&self.local_state(raft)?, tip)))))
    }
}

/// What recovery needs beyond the [`Host`]: the watermark's file, the operator, and fork detection.
pub trait RecoveryIo: Send + Sync + 'static {
    /// Returns the watermark on disk.
    fn stored(&self) -> Option<&Watermark>;

    /// Returns whether the member's directory had been copied or restored when it was opened.
    fn is_copy(&self) -> bool;

    /// Durably replaces the watermark.
    ///
    /// # Errors
    /// Fails if the disk does; the previous watermark stays valid.
    fn store(&mut self, watermark: &Watermark) -> io::Result<()>;

    /// Returns the timelines on disk.
    fn timelines(&self) -> Timelines;

    /// Durably replaces the timelines.
    ///
    /// # Errors
    /// Fails if the disk does; the previous ones stay.
    fn store_timelines(&mut self, timelines: &Timelines) -> io::Result<()>;

    /// Returns the operator's pending request, if there is one.
    fn operator_request(&self) -> Option<OperatorRequest>;

    /// Answers the operator's pending request.
    ///
    /// # Errors
    /// Fails if the answer cannot be written.
    fn answer_operator(&mut self, answer: Answer) -> io::Result<()>;

    /// Starts comparing this member's history with the tips in `reports`, without waiting.
    fn look_for_fork(&mut self, reports: Reports);
}

/// The recovery task.
pub struct RecoveryTask<H: Host, I> {
    host: Arc<H>,
    raft: RaftNode<H::Runtime>,
    io: I,
    machine: Recovery,
    started_at: Duration,
    /// The state that was logged last.
    logged: Option<RecoveryView>,
}

impl<H: Host, I: RecoveryIo> RecoveryTask<H, I> {
    /// Examines the state that the member starts with, and lets Raft take part accordingly.
    ///
    /// # Errors
    /// Fails if the Raft log cannot be read or the watermark cannot be written.
    pub fn new(
        host: Arc<H>,
        raft: RaftNode<H::Runtime>,
        mut io: I,
        identity: Identity,
        sentinel: SentinelMarks,
    ) -> io::Result<Self> {
        *host.state().recovery.sentinel.lock() = sentinel;
        let local = host.state().local_state(&raft)?;
        let machine = Recovery::new(identity, io.stored().cloned(), io.is_copy(), &local)
            .with_timelines(io.timelines());
        if io.stored() != Some(machine.watermark()) {
            io.store(machine.watermark())?;
        }
        let started_at = host.state().uptime();
        let task = Self { host, raft, io, machine, started_at, logged: None };
        task.publish();
        Ok(task)
    }

    fn state(&self) -> &ControlState<H::Runtime> {
        self.host.state()
    }

    /// Runs until the member stops. `interval` is [`Timeouts::survey`](super::Timeouts::survey).
    pub async fn run(mut self, interval: Duration) {
        let mut next_round = Duration::ZERO;
        let mut next_write = Duration::ZERO;
        while !self.host.is_stopping() {
            let request = self.io.operator_request();
            let is_settled =
                self.machine.participation() == Participation::Full && request.is_none();
            if !is_settled || self.state().uptime() >= next_round {
                next_round = self.state().uptime() + interval;
                let mut reports = self.survey(interval).await;
                if self.host.is_stopping() {
                    return;
                }
                let (height, time_ms) = self.host.tip();
                if let Some(kept) = self.machine.abandoned_after(height, time_ms, &reports) {
                    return self.host.perform(Effect::Fail(format!(
                        "the other members were restored to block {kept}, and this copy has later \
                        blocks from before that. Restore it again with --height {kept}, or from \
                        their current backup"
                    )));
                }
                reports.retain(|_, report| !self.machine.may_be_abandoned(report));
                if let Err(error) = self.round(&reports, request).await {
                    tracing::warn!(%error, "cannot record this member's recovery; retrying");
                }
                self.io.look_for_fork(reports);
            }
            if self.state().uptime() >= next_write && self.advance_watermark() {
                next_write = self.state().uptime() + WATERMARK_INTERVAL;
            }
            sleep::<H>(TICK).await;
        }
    }

    async fn survey(&self, timeout: Duration) -> Reports {
        let membership = self.state().effective_membership();
        let body = Bytes::from(codec::to_bytes(&PeerRequest::Report));
        let mut calls = Vec::new();
        for number in peers(&membership, self.state().me) {
            let call = self.host.bus().call(number, Topic::Recovery, body.clone(), timeout);
            calls.push(async move {
                Some((number, codec::from_bytes::<Report>(&call.await.ok()?).ok()?))
            });
        }
        let reports: Reports = join_all(calls).await.into_iter().flatten().collect();
        *self.state().recovery.peers.lock() =
            reports.iter().map(|(number, report)| (*number, !report.is_intact)).collect();
        reports
    }

    /// Steps a copy of the state machine, and adopts it once its effects are durable.
    async fn round(
        &mut self,
        reports: &Reports,
        request: Option<OperatorRequest>,
    ) -> io::Result<()> {
        let local = self.state().local_state(&self.raft)?;
        let mut next = self.machine.clone();
        next.step(&local, reports, self.state().since(self.started_at));
        let now_ms = || self.host.with_clock(|clock| clock.reading().wall_ms);
        let answer = request.map(|request| next.request(request, &local, reports, now_ms()));
        if next.timelines() != self.machine.timelines() {
            self.io.store_timelines(next.timelines())?;
        }
        if next.term_floor() > local.log.term {
            self.raft.raise_term(next.term_floor()).await.map_err(io::Error::other)?;
        }
        let loss = next.watermark().loss;
        if next.watermark().is_urgent(self.machine.watermark()) {
            self.io.store(next.watermark())?;
        }
        self.machine = next;
        self.publish();
        self.log_change();
        if loss.is_some() && matches!(self.raft.status().role, Role::Leader) {
            self.host.perform(Effect::Rollback("this node leads, but has lost part of its state"));
        }
        let Some(answer) = answer else { return Ok(()) };
        if let Answer::Done(height) = answer {
            tracing::warn!(?request, height, "carried out an operator's request");
        }
        self.io.answer_operator(answer)
    }

    fn publish(&self) {
        *self.state().recovery.machine.lock() = Some(self.machine.clone());
        self.raft.set_participation(self.machine.participation());
    }

    fn log_change(&mut self) {
        let view = self.state().recovery.view(&self.state().membership());
        match &view {
            _ if view == self.logged => return,
            Some(view) => tracing::warn!("this node is held back from voting: {view}"),
            None => tracing::warn!("this node's state is current; it votes from now on"),
        }
        self.logged = view;
    }

    /// Stores the watermark if it has moved, and returns whether it had.
    fn advance_watermark(&mut self) -> bool {
        let (final_height, _) = self.host.tip();
        let Ok(local) = self.state().local_state(&self.raft) else { return false };
        self.machine.advance(&local, final_height);
        let watermark = self.machine.watermark();
        if self.io.stored() == Some(watermark) {
            return false;
        }
        // The previous watermark stays valid, and a full or failed disk is reported by the log.
        if let Err(error) = self.io.store(watermark) {
            tracing::debug!(%error, "cannot advance the watermark");
        }
        true
    }
}
