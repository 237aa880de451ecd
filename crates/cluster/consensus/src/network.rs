//! Raft RPC client and server on top of the bus.
//!
//! ```text
//!  Raft ─▶ Peer ─┬─ topic append: entries ───────────────────┬─▶ Server: checks proposals ─▶ Raft
//!                ├─ topic elect: heartbeats, commits, votes ─┤
//!                └─ topic transfer ──────────────────────────┘
//! ```
//! Each topic is a separate lane, so entries never cause head-of-line blocking for heartbeats.
//! Appends are [pipelined](crate::replication).

use crate::entry::Entry;
use crate::log::LogReader;
use crate::participation::{Participation, check_against_applied};
use crate::replication::{AppendResult, Pipeline, Reorderer};
use crate::state_machine::StateMachine;
use crate::traits::{ProposalCheck, ProposalError, ProposalSigner};
use crate::types::{EntryId, LeaderVote, Types};
use crate::wire::{self, ElectKind};
use bytes::Bytes;
use futures_util::{Stream, TryFutureExt as _};
use kanjo_transport::bus::{Bus, BusError, Topic};
use openraft::alias::{InstantOf, SnapshotOf};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::TypeConfigExt as _;
use openraft::vote::RaftLeaderId;
use openraft::{
    AsyncRuntime, EmptyNode, OptionalSend, RPCTypes, Raft, RaftNetworkFactory, RaftNetworkV2,
};
use parking_lot::Mutex;
use std::future::Future;
use std::io;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Interval at which a throttled follower rechecks its apply backlog.
const BACKLOG_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Creates a [`Peer`] for each target node.
pub(crate) struct Network<R> {
    pub(crate) id: u16,
    pub(crate) bus: Arc<dyn Bus>,
    pub(crate) log: LogReader,
    pub(crate) signer: Arc<dyn ProposalSigner>,
    /// See [`crate::raft::RaftConfig::append_timeout_ms`].
    pub(crate) append_timeout: Duration,
    pub(crate) runtime: PhantomData<fn() -> R>,
}

/// The route to one node.
pub(crate) struct Link<R> {
    id: u16,
    pub(crate) to: u16,
    pub(crate) bus: Arc<dyn Bus>,
    pub(crate) append_timeout: Duration,
    runtime: PhantomData<fn() -> R>,
}

/// The RPC client for one node.
pub(crate) struct Peer<R: AsyncRuntime> {
    link: Link<R>,
    heartbeats: bool,
    log: LogReader,
    signer: Arc<dyn ProposalSigner>,
    late_heartbeat: Arc<Mutex<Option<LateHeartbeat<R>>>>,
}

/// The response to a heartbeat that Raft no longer waits for.
struct LateHeartbeat<R: AsyncRuntime> {
    sent_at: InstantOf<Types<R>>,
    prev: Option<EntryId>,
    answer: Bytes,
}

impl<R: AsyncRuntime> Network<R> {
    fn peer(&self, target: u64, heartbeats: bool) -> Peer<R> {
        let Self { id, append_timeout, runtime, .. } = *self;
        let (to, bus) = (wire::number_of(target), self.bus.clone());
        let link = Link { id, to, bus, append_timeout, runtime };
        let signer = self.signer.clone();
        Peer { link, heartbeats, log: self.log.clone(), signer, late_heartbeat: Arc::default() }
    }
}

impl<R: AsyncRuntime> RaftNetworkFactory<Types<R>> for Network<R> {
    type Network = Peer<R>;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> Peer<R> {
        self.peer(target, false)
    }

    async fn new_heartbeat_client(&mut self, target: u64, _node: &EmptyNode) -> Peer<R> {
        self.peer(target, true)
    }
}

impl<R> Clone for Link<R> {
    fn clone(&self) -> Self {
        Self { bus: self.bus.clone(), ..*self }
    }
}

impl<R: AsyncRuntime> Link<R> {
    pub(crate) fn call(
        &self,
        topic: Topic,
        action: RPCTypes,
        body: Bytes,
        ttl: Duration,
    ) -> impl Future<Output = Result<Bytes, RPCError<Types<R>>>> + Send + use<R> {
        let timeout = self.timeout(action, ttl);
        self.bus.call(self.to, topic, body, ttl).map_err(|error| match error {
            BusError::Timeout => timeout,
            // `Unreachable` makes openraft retry with backoff.
            error => RPCError::Unreachable(Unreachable::new(&error)),
        })
    }

    fn timeout(&self, action: RPCTypes, timeout: Duration) -> RPCError<Types<R>> {
        let (id, target) = (u64::from(self.id), u64::from(self.to));
        RPCError::Timeout(Timeout { action, id, target, timeout })
    }
}

type AppendResults<'s, R> = BoxStream<'s, AppendResult<R>>;

pub(crate) fn malformed<R: AsyncRuntime>(error: crate::DecodeError) -> RPCError<Types<R>> {
    RPCError::Network(NetworkError::new(&error))
}

impl<R: AsyncRuntime> RaftNetworkV2<Types<R>> for Peer<R> {
    type SnapshotData = ();

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResults<'s, R>, RPCError<Types<R>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types<R>>> + OptionalSend + Unpin + 'static,
    {
        if self.heartbeats {
            return stream_append_sequential(self, input, option);
        }
        let results: AppendResults<'s, R> =
            Box::pin(Pipeline::start(self.link.clone(), self.log.clone(), input));
        Box::pin(std::future::ready(Ok(results)))
    }

    // Sends a heartbeat. openraft waits for less than one heartbeat interval, which is shorter than
    // a round trip between regions, and an idle leader would lose its lease. A recent response to
    // an earlier heartbeat therefore counts too. No vote or commit depends on the lease. Readiness
    // does, and can be out of date by that round trip.
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types<R>>, RPCError<Types<R>>> {
        assert!(request.entries.is_empty(), "entries are sent by `stream_append`");
        let (action, ttl) = (RPCTypes::AppendEntries, self.link.append_timeout);
        if self.signer.is_blocked() {
            // This node can order nothing. Its silence makes the others elect one that can.
            return Err(self.link.timeout(action, option.soft_ttl()));
        }
        let (sent_at, prev) = (Types::<R>::now(), request.prev_log_id);
        let body = wire::encode_append(Some(ElectKind::Heartbeat), &request, &[], false);
        let call = self.link.call(Topic::Elect, action, body, ttl);
        let ((respond, response), late) = (oneshot::channel(), self.late_heartbeat.clone());
        drop(R::spawn(async move {
            if let Err(Ok(answer)) = respond.send(call.await) {
                *late.lock() = Some(LateHeartbeat { sent_at, prev, answer });
            }
        }));
        let response = R::timeout(option.soft_ttl(), response).await;
        let late = self.late_heartbeat.lock().take().filter(|late| sent_at - late.sent_at < ttl);
        let decode = |answer| wire::decode_append_response(answer).map_err(malformed);
        let (asked_for, response) = match (response, late) {
            (Ok(Ok(answer)), _) => (prev, decode(answer?)?),
            (_, Some(late)) => (late.prev, decode(late.answer)?),
            (_, None) => return Err(self.link.timeout(action, option.soft_ttl())),
        };
        match response {
            // Raft takes a conflict to be about this heartbeat's entry.
            AppendEntriesResponse::Conflict if prev.is_none() || asked_for != prev => {
                Err(self.link.timeout(action, option.soft_ttl()))
            }
            response => Ok(response),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<R>>, RPCError<Types<R>>> {
        let body = wire::encode_vote_request(ElectKind::Vote, &request);
        let answer = self.link.call(Topic::Elect, RPCTypes::Vote, body, option.soft_ttl()).await?;
        wire::decode_vote_response(answer).map_err(malformed)
    }

    // Must be overridden: the default implementation treats every pre-vote as granted.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<R>>, RPCError<Types<R>>> {
        let body = wire::encode_vote_request(ElectKind::PreVote, &request);
        let answer = self.link.call(Topic::Elect, RPCTypes::Vote, body, option.soft_ttl()).await?;
        wire::decode_vote_response(answer).map_err(malformed)
    }

    // The follower fetches a certified snapshot by itself. An append without entries asks whether
    // its log has reached the start of this one, and openraft retries until it has.
    async fn full_snapshot(
        &mut self,
        vote: LeaderVote,
        snapshot: SnapshotOf<Types<R>, ()>,
        _cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types<R>>, StreamingError<Types<R>>> {
        let prev_log_id = snapshot.meta.last_log_id;
        let request = AppendEntriesRequest::<Types<R>> {
            vote,
            prev_log_id,
            entries: Vec::new(),
            leader_commit: None,
        };
        let body = wire::encode_append(None, &request, &[], false);
        let ttl = self.link.append_timeout;
        let answer = self.link.call(Topic::Append, RPCTypes::InstallSnapshot, body, ttl).await;
        match answer.ok().and_then(|answer| wire::decode_append_response::<R>(answer).ok()) {
            Some(AppendEntriesResponse::Success) => Ok(SnapshotResponse::new(vote)),
            Some(AppendEntriesResponse::HigherVote(higher)) if higher > vote => {
                Ok(SnapshotResponse::new(higher))
            }
            _ => {
                let waiting = io::Error::other("the follower has not installed a snapshot yet");
                Err(StreamingError::Unreachable(Unreachable::new(&waiting)))
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types<R>>, RPCError<Types<R>>> {
        let body = wire::encode_transfer(&request);
        let (topic, action) = (Topic::Transfer, RPCTypes::TransferLeader);
        let answer = self.link.call(topic, action, body, option.soft_ttl()).await?;
        wire::decode_transfer_response(answer).map_err(malformed)
    }
}

/// Returns the error for a snapshot that is handed to Raft.
pub(crate) fn no_snapshots() -> io::Error {
    let text = "Raft does not transfer snapshots: a node fetches and verifies them by itself";
    io::Error::new(io::ErrorKind::Unsupported, text)
}

/// The handler for incoming Raft RPCs.
pub(crate) struct Server<R: AsyncRuntime> {
    pub(crate) raft: Raft<Types<R>, StateMachine<R>>,
    pub(crate) check: Arc<dyn ProposalCheck>,
    pub(crate) signer: Arc<dyn ProposalSigner>,
    /// The first entry of every log.
    pub(crate) genesis: Entry,
    pub(crate) log: LogReader,
    /// Maximum time for which a catch-up append is delayed; well below the leader's timeout.
    pub(crate) throttle_max: Duration,
    pub(crate) participation: Mutex<Participation>,
    pub(crate) reorderer: Reorderer,
}

impl<R: AsyncRuntime> Server<R> {
    /// Handles a request on `append`, `elect`, `transfer` or `snapshot`.
    pub(crate) async fn handle(
        &self,
        from: u16,
        topic: Topic,
        body: Bytes,
    ) -> Result<Bytes, RpcError> {
        let participation = self.admit()?;
        let allow = |is_allowed: bool| is_allowed.then_some(()).ok_or(RpcError::Recovering);
        match topic {
            Topic::Append => self.append(from, body).await,
            Topic::Elect => {
                let (kind, body) = ElectKind::take(body)?;
                match kind {
                    ElectKind::Heartbeat => self.append(from, body).await,
                    ElectKind::Vote => {
                        let request = wire::decode_vote_request(body)?;
                        check_sender(from, &request.vote)?;
                        allow(participation.may_vote_for(request.last_log_id))?;
                        let response = self.raft.vote(request).await.map_err(stopped)?;
                        Ok(wire::encode_vote_response(&response))
                    }
                    ElectKind::PreVote => {
                        let request = wire::decode_vote_request(body)?;
                        check_sender(from, &request.vote)?;
                        allow(participation.may_vote_for(request.last_log_id))?;
                        let response = self.raft.pre_vote(request).await.map_err(stopped)?;
                        Ok(wire::encode_vote_response(&response))
                    }
                }
            }
            Topic::Transfer => {
                let request = wire::decode_transfer(body)?;
                check_sender(from, request.from_leader())?;
                // The target of a transfer campaigns at once.
                allow(participation == Participation::Full)?;
                let response = self.raft.handle_transfer_leader(request).await.map_err(stopped)?;
                Ok(wire::encode_transfer_response(&response))
            }
            Topic::Snapshot => Err(RpcError::Snapshot),
            other => Err(RpcError::Topic(other)),
        }
    }

    /// Returns this node's participation, or the reason why it serves no requests.
    fn admit(&self) -> Result<Participation, RpcError> {
        if self.signer.is_blocked() {
            return Err(RpcError::SignerBlocked);
        }
        Some(*self.participation.lock())
            .filter(|participation| *participation != Participation::Suspended)
            .ok_or(RpcError::Recovering)
    }

    /// Applies backpressure, so that a lagging replica receives entries about as fast as it applies
    /// them. Otherwise it would have to read gigabytes back from disk, and would load the leader
    /// and the disk meanwhile. Only entries that are already committed without this node are
    /// delayed.
    async fn throttle_catch_up(
        &self,
        request: &AppendEntriesRequest<Types<R>>,
        arrived_at: InstantOf<Types<R>>,
    ) {
        let is_committed = |last: &Entry| request.leader_commit >= Some(last.id());
        if !request.entries.last().is_some_and(is_committed) {
            return;
        }
        let until = arrived_at + self.throttle_max;
        while self.log.has_apply_backlog() && Types::<R>::now() < until {
            R::sleep(BACKLOG_POLL_INTERVAL).await;
        }
    }

    async fn append(&self, from: u16, body: Bytes) -> Result<Bytes, RpcError> {
        let arrived_at = Types::<R>::now();
        let (mut request, is_pipelined) = wire::decode_append::<R>(body)?;
        check_sender(from, &request.vote)?;
        if let Some(prev) = request.prev_log_id.filter(|_| is_pipelined) {
            self.reorderer.wait_for::<R>(&self.log, prev).await?;
            // The node may have been suspended in the meantime.
            self.admit()?;
        }
        let _appending = request.entries.first().map(|_| self.reorderer.appending());
        check_against_applied(&self.log, &request)?;
        self.throttle_catch_up(&request, arrived_at).await;
        let term = request.vote.leader_id().term();
        let checked = request.entries.iter().map(|entry| {
            self.check(from, term, entry)?;
            self.check_time(entry, request.leader_commit >= Some(entry.id()))
        });
        let refused = checked.enumerate().find_map(|(at, check)| Some((at, check.err()?)));
        // Accept the entries before a rejected one: they may contain the membership that introduces
        // its proposer.
        let mut accepted = None;
        if let Some((at, why)) = refused {
            request.entries.truncate(at);
            accepted = Some(request.entries.last().ok_or(why)?.id());
        }
        let installed =
            request.entries.last().and_then(|last| self.log.installed_after(last.index()));
        let response = self.raft.append_entries(request).await.map_err(stopped)?;
        Ok(wire::encode_append_response(&match (response, installed.or(accepted)) {
            (AppendEntriesResponse::Success, Some(to)) => {
                AppendEntriesResponse::PartialSuccess(Some(to))
            }
            (response, _) => response,
        }))
    }

    fn check_time(&self, entry: &Entry, is_committed: bool) -> Result<(), RpcError> {
        match entry.content().time_ms() {
            Some(time_ms) if !self.check.accepts_time(time_ms, is_committed) => {
                Err(ProposalError::FutureTime(entry.index()).into())
            }
            _ => Ok(()),
        }
    }

    fn check(&self, from: u16, term: u64, entry: &Entry) -> Result<(), RpcError> {
        if entry.index() == 0 {
            let same = *entry == self.genesis;
            return same.then_some(()).ok_or(RpcError::GenesisDiffers);
        }
        let (entry_term, proposer) = (entry.term(), entry.proposer());
        if entry_term > term || (entry_term == term && proposer != from) {
            return Err(RpcError::NotFromLeader { from, term, proposer, entry_term });
        }
        let head = entry.head().ok_or(RpcError::Unsigned)?;
        Ok(self.check.check(from, &head)?)
    }
}

/// Rejects impersonation: the node named in `vote` must be the authenticated sender.
fn check_sender(from: u16, vote: &LeaderVote) -> Result<(), RpcError> {
    let named = *vote.leader_id().node_id();
    if named == u64::from(from) {
        return Ok(());
    }
    Err(RpcError::Impersonation { from, named })
}

/// The reason this node rejected a Raft RPC.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RpcError {
    /// Raft is stalled until the sentinel is reachable again.
    #[error("Raft is waiting for this node's sentinel")]
    SignerBlocked,
    /// The node's [`Participation`] does not cover the request.
    #[error("this node cannot show yet that its state is current")]
    Recovering,
    /// The leader's log differs from an entry that this node has applied.
    #[error("the leader's log contradicts the committed entry at height {0}")]
    ContradictsApplied(u64),
    /// The entry before a pipelined append has not arrived.
    #[error("the entry at height {0}, which precedes this append, has not arrived")]
    Gap(u64),
    /// The topic does not belong to Raft.
    #[error("Raft does not handle requests on topic {0}")]
    Topic(Topic),
    /// The request is for a snapshot.
    #[error("{}", no_snapshots())]
    Snapshot,
    /// The request cannot be decoded.
    #[error(transparent)]
    Malformed(#[from] crate::DecodeError),
    /// The request names another node than its authenticated sender.
    #[error("member {from} claims to be node {named}")]
    Impersonation {
        /// The sender.
        from: u16,
        /// The node named in the request.
        named: u64,
    },
    /// The sender's log starts with another entry.
    #[error("the genesis entry differs")]
    GenesisDiffers,
    /// An entry is from a later term, or from the sender's term but by another member.
    #[error(
        "member {from} leads term {term}, but the entry is by member {proposer} in \
        term {entry_term}"
    )]
    NotFromLeader {
        /// The sender.
        from: u16,
        /// The sender's term.
        term: u64,
        /// The entry's proposer.
        proposer: u16,
        /// The entry's term.
        entry_term: u64,
    },
    /// An entry has no signature.
    #[error("an entry without a signature")]
    Unsigned,
    /// The node's [`ProposalCheck`] rejected an entry.
    #[error(transparent)]
    Proposal(#[from] ProposalError),
    /// Raft has stopped, for the given reason.
    #[error("{0}")]
    Stopped(String),
}

fn stopped(error: impl std::fmt::Display) -> RpcError {
    RpcError::Stopped(error.to_string())
}
