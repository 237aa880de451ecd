//! The recovery task: drives [`kanjo_replica::recovery`]. It surveys the peers, keeps the
//! watermark up to date, carries out an operator's requests, and sets how far Raft takes part.
//!
//! The survey goes on once a second after recovery, because it also feeds fork detection.

use crate::cluster::ClusterState;
use crate::cluster::error::RequestError;
use crate::cluster::fork::ForkDetector;
use crate::cluster::status::name_of;
use crate::health::HealthMonitor;
use crate::persist::operator::{self, Reply};
use crate::persist::store::BlockStore;
use crate::persist::watermark::WatermarkFile;
use bytes::Bytes;
use futures_util::future::join_all;
use kanjo_api::cluster::RecoveryView;
use kanjo_consensus::participation::Participation;
use kanjo_consensus::raft::{RaftNode, Role};
use kanjo_consensus::vote::SignedVote;
use kanjo_replica::fork::CertifiedHash;
use kanjo_replica::recovery::{
    Answer, Identity, LocalState, OperatorRequest, PeerRequest, Recovery, Report, Reports,
    SentinelMarks, Waiting,
};
use kanjo_transport::bus::Topic;
use kanjo_types::codec;
use kanjo_types::membership::{MemberStatus, Membership};
use openraft_rt_tokio::TokioRuntime;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Interval of the task, and of its rounds until the member takes full part.
const TICK: Duration = Duration::from_millis(100);
/// Interval of the rounds after that.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout of a request for a report.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Minimum interval between routine writes of the watermark.
const WATERMARK_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of one peer's conflicting certificates that wait to be examined: one per side.
const CONFLICTS_MAX: usize = 2;

/// The recovery state that a member's threads share.
#[derive(Default)]
pub(crate) struct RecoveryState {
    machine: Mutex<Option<Recovery>>,
    sentinel: Mutex<SentinelMarks>,
    /// Whether each peer that answered in the last round is recovering.
    peers: Mutex<BTreeMap<u16, bool>>,
    conflicts: Mutex<BTreeMap<u16, VecDeque<CertifiedHash>>>,
}

impl RecoveryState {
    /// Records this node's votes. Call it before they are sent, or they would look forgotten.
    pub(crate) fn record_votes(&self, votes: &[SignedVote]) {
        let mut sentinel = self.sentinel.lock();
        sentinel.voted = sentinel.voted.max(votes.iter().map(|vote| vote.height).max());
    }

    /// Returns whether the other voters had certified `height` when this member recovered.
    pub(crate) fn skips_vote(&self, height: u64) -> bool {
        self.machine.lock().as_ref().is_some_and(|it| height < it.watermark().votes_from)
    }

    /// Returns whether Raft refuses every request, the leader's too.
    pub(crate) fn is_suspended(&self) -> bool {
        self.machine
            .lock()
            .as_ref()
            .is_some_and(|it| it.participation() == Participation::Suspended)
    }

    pub(crate) fn is_peer_recovering(&self, member: u16) -> Option<bool> {
        self.peers.lock().get(&member).copied()
    }

    /// Describes this member's recovery, or returns `None` if it is intact.
    pub(crate) fn view(&self, membership: &Membership) -> Option<RecoveryView> {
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

fn describe(waiting: &Waiting, membership: &Membership) -> String {
    let names = |members: &BTreeSet<u16>| {
        members.iter().map(|number| name_of(membership, *number)).collect::<Vec<_>>().join(", ")
    };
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

fn local_state(cluster: &ClusterState, raft: &RaftNode<TokioRuntime>) -> io::Result<LocalState> {
    let (log, status) = (raft.log().hard_state()?, raft.status());
    Ok(LocalState {
        log,
        sentinel: *cluster.recovery.sentinel.lock(),
        is_leader: status.role == Role::Leader && status.term == log.term,
        voters: status.voters,
        persisted_to: cluster.persisted_to.load(Ordering::Acquire),
    })
}

/// Serves a peer's request on the recovery topic. Blocks on disk I/O.
pub(crate) fn answer(
    cluster: &ClusterState,
    store: &BlockStore,
    from: u16,
    body: &[u8],
) -> Result<Bytes, RequestError> {
    if let PeerRequest::Conflict(theirs) = codec::from_bytes(body)? {
        let mut conflicts = cluster.recovery.conflicts.lock();
        let queue = conflicts.entry(from).or_default();
        queue.push_front(theirs);
        queue.truncate(CONFLICTS_MAX);
        return Ok(Bytes::new());
    }
    let machine = cluster.recovery.machine.lock().clone();
    let (machine, raft) = machine.zip(cluster.raft()).ok_or(RequestError::Starting)?;
    let tip = store.log.next_height().checked_sub(1).map(|tip| store.log.signed_header(tip));
    let report = machine.report(&local_state(cluster, raft)?, tip.transpose()?.map(Into::into));
    Ok(Bytes::from(codec::to_bytes(&report)))
}

/// The recovery task.
pub(crate) struct RecoveryTask {
    cluster: Arc<ClusterState>,
    store: Arc<BlockStore>,
    health: HealthMonitor,
    data: PathBuf,
    forks: ForkDetector,
    raft: RaftNode<TokioRuntime>,
    file: WatermarkFile,
    machine: Recovery,
    started_at: Instant,
    /// The state that was logged last.
    logged: Option<RecoveryView>,
}

impl RecoveryTask {
    /// Examines the state that the member starts with, and lets Raft take part accordingly.
    pub(crate) fn new(
        forks: ForkDetector,
        raft: RaftNode<TokioRuntime>,
        mut file: WatermarkFile,
        identity: Identity,
        sentinel: SentinelMarks,
    ) -> io::Result<Self> {
        let ForkDetector { cluster, store, health, data, .. } = forks.clone();
        operator::discard(&data)?;
        *cluster.recovery.sentinel.lock() = sentinel;
        let local = local_state(&cluster, &raft)?;
        let machine = Recovery::new(identity, file.stored.clone(), file.is_copy, &local);
        if file.stored.as_ref() != Some(machine.watermark()) {
            file.write(machine.watermark())?;
        }
        let started_at = Instant::now();
        let task = Self {
            cluster,
            store,
            health,
            data,
            forks,
            raft,
            file,
            machine,
            started_at,
            logged: None,
        };
        task.publish();
        Ok(task)
    }

    /// Runs until the node stops.
    pub(crate) async fn run(mut self) {
        let (mut next_round, mut next_write) = (Instant::now(), Instant::now());
        let mut comparing = None::<tokio::task::JoinHandle<()>>;
        while !self.health.stopping() {
            let request = operator::pending(&self.data);
            let is_settled =
                self.machine.participation() == Participation::Full && request.is_none();
            if !is_settled || Instant::now() >= next_round {
                next_round = Instant::now() + SURVEY_INTERVAL;
                let reports = self.survey().await;
                if let Err(error) = self.round(&reports, request).await {
                    tracing::warn!(%error, "cannot record this member's recovery; retrying");
                }
                // Apart from this loop, so that a slow peer cannot hold up the watermark.
                if comparing.as_ref().is_none_or(tokio::task::JoinHandle::is_finished) {
                    comparing = Some(tokio::spawn(look_for_fork(self.forks.clone(), reports)));
                }
            }
            if Instant::now() >= next_write && self.advance_watermark() {
                next_write = Instant::now() + WATERMARK_INTERVAL;
            }
            tokio::time::sleep(TICK).await;
        }
    }

    async fn survey(&self) -> Reports {
        let (membership, bus) = (self.cluster.effective_membership(), &self.cluster.bus);
        let body = Bytes::from(codec::to_bytes(&PeerRequest::Report));
        let mut calls = Vec::new();
        for (number, member) in membership.numbered() {
            if number != self.cluster.me && member.status != MemberStatus::Removed {
                let call = bus.call(number, Topic::Recovery, body.clone(), REQUEST_TIMEOUT);
                calls.push(async move {
                    Some((number, codec::from_bytes::<Report>(&call.await.ok()?).ok()?))
                });
            }
        }
        let reports: Reports = join_all(calls).await.into_iter().flatten().collect();
        *self.cluster.recovery.peers.lock() =
            reports.iter().map(|(number, report)| (*number, !report.is_intact)).collect();
        reports
    }

    /// Steps a copy of the state machine, and adopts it once its effects are durable.
    async fn round(
        &mut self,
        reports: &Reports,
        request: Option<OperatorRequest>,
    ) -> io::Result<()> {
        let (local, mut next) = (local_state(&self.cluster, &self.raft)?, self.machine.clone());
        next.step(&local, reports, self.started_at.elapsed());
        let answer = request.map(|request| next.request(request, &local, reports));
        if next.term_floor() > local.log.term {
            self.raft.raise_term(next.term_floor()).await.map_err(io::Error::other)?;
        }
        let loss = next.watermark().loss;
        if next.watermark().is_urgent(self.machine.watermark()) {
            tokio::task::block_in_place(|| self.file.write(next.watermark()))?;
        }
        self.machine = next;
        self.publish();
        self.log_change();
        if loss.is_some() && matches!(self.raft.status().role, Role::Leader) {
            self.health.request_rollback("this node leads, but has lost part of its state", None);
        }
        let Some(answer) = answer else { return Ok(()) };
        let reply = match answer {
            Answer::Done(height) => {
                tracing::warn!(?request, height, "carried out an operator's request");
                Reply::Done { height }
            }
            Answer::Waiting(waiting) => {
                Reply::Waiting(describe(&waiting, &self.cluster.membership()))
            }
            Answer::Refused(refusal) => Reply::Refused(refusal.to_string()),
        };
        operator::reply(&self.data, &reply)
    }

    fn publish(&self) {
        *self.cluster.recovery.machine.lock() = Some(self.machine.clone());
        self.raft.set_participation(self.machine.participation());
    }

    fn log_change(&mut self) {
        let view = self.cluster.recovery.view(&self.cluster.membership());
        match &view {
            _ if view == self.logged => return,
            Some(view) => tracing::warn!("this node is held back from voting: {view}"),
            None => tracing::warn!("this node's state is current; it votes from now on"),
        }
        self.logged = view;
    }

    /// Stores the watermark if it has moved, and returns whether it had.
    fn advance_watermark(&mut self) -> bool {
        let final_height = self.store.tip().height;
        let Ok(local) = local_state(&self.cluster, &self.raft) else { return false };
        self.machine.advance(&local, final_height);
        let watermark = self.machine.watermark();
        if self.file.stored.as_ref() == Some(watermark) {
            return false;
        }
        // The previous watermark stays valid, and a full or failed disk is reported by the log.
        if let Err(error) = tokio::task::block_in_place(|| self.file.write(watermark)) {
            tracing::debug!(%error, "cannot advance the watermark");
        }
        true
    }
}

/// Examines the certificates that peers have handed over, and compares histories with them.
async fn look_for_fork(forks: ForkDetector, reports: Reports) {
    let conflicts = std::mem::take(&mut *forks.cluster.recovery.conflicts.lock());
    for (peer, queue) in conflicts {
        for theirs in queue {
            if !forks.health.stopping() {
                forks.examine(peer, theirs).await;
            }
        }
    }
    for (peer, report) in reports {
        if let Some(tip) = report.tip.filter(|_| !forks.health.stopping()) {
            forks.compare(peer, tip).await;
        }
    }
}
