//! Raft RPC client and server on top of the bus.
//!
//! ```text
//!  Raft ─▶ Peer ─┬─ topic append: entries ──────────┬─▶ Server: checks proposals ─▶ Raft
//!                ├─ topic elect: heartbeats, votes ─┤
//!                └─ topic transfer ─────────────────┘
//! ```
//! Each topic is a separate lane, so entries never cause head-of-line blocking for heartbeats.

use crate::entry::Entry;
use crate::log::LogReader;
use crate::participation::{Participation, check_against_applied};
use crate::state_machine::StateMachine;
use crate::traits::{ProposalCheck, ProposalError, ProposalSigner};
use crate::types::{LeaderVote, Types};
use crate::wire::{self, ElectKind};
use bytes::Bytes;
use futures_util::Stream;
use kanjo_transport::bus::{Bus, BusError, Topic};
use kanjo_types::invariant::guaranteed;
use openraft::alias::SnapshotOf;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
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

/// The append timeout grows by 1 ms for this many bytes, which allows for a slow network and disk
/// (about 16 MiB/s).
const BYTES_PER_MS: usize = 16 << 10;

/// Interval at which a throttled follower rechecks its apply backlog.
const BACKLOG_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Creates a [`Peer`] for each target node.
pub(crate) struct Network<R> {
    pub(crate) id: u16,
    pub(crate) bus: Arc<dyn Bus>,
    pub(crate) log: LogReader,
    /// Timeout for a small append, including the follower's fsync. openraft's default is the
    /// heartbeat timeout, which is too short for a large block.
    pub(crate) append_timeout: Duration,
    pub(crate) runtime: PhantomData<fn() -> R>,
}

/// The RPC client for one node.
pub(crate) struct Peer<R> {
    id: u16,
    to: u16,
    bus: Arc<dyn Bus>,
    append_timeout: Duration,
    heartbeats: bool,
    log: LogReader,
    /// Requests in the current stream. A probe for the matching entry is a stream of one.
    streamed: u64,
    runtime: PhantomData<fn() -> R>,
}

impl<R> Network<R> {
    fn peer(&self, target: u64, heartbeats: bool) -> Peer<R> {
        Peer {
            id: self.id,
            to: wire::number_of(target),
            bus: self.bus.clone(),
            append_timeout: self.append_timeout,
            heartbeats,
            log: self.log.clone(),
            streamed: 0,
            runtime: PhantomData,
        }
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

impl<R: AsyncRuntime> Peer<R> {
    async fn call(
        &self,
        topic: Topic,
        action: RPCTypes,
        body: Bytes,
        ttl: Duration,
    ) -> Result<Bytes, RPCError<Types<R>>> {
        self.bus.call(self.to, topic, body, ttl).await.map_err(|error| match error {
            BusError::Timeout => {
                let (id, target) = (u64::from(self.id), u64::from(self.to));
                RPCError::Timeout(Timeout { action, id, target, timeout: ttl })
            }
            // `Unreachable` makes openraft retry with backoff.
            error => RPCError::Unreachable(Unreachable::new(&error)),
        })
    }
}

type AppendResults<'s, R> = BoxStream<'s, Result<StreamAppendResult<Types<R>>, RPCError<Types<R>>>>;

fn malformed<R: AsyncRuntime>(error: crate::DecodeError) -> RPCError<Types<R>> {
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
        self.streamed = 0;
        stream_append_sequential(self, input, option)
    }

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types<R>>, RPCError<Types<R>>> {
        let action = RPCTypes::AppendEntries;
        if self.heartbeats && request.entries.is_empty() {
            let body = wire::encode_append(Some(ElectKind::Heartbeat), &request, &[]);
            let answer = self.call(Topic::Elect, action, body, option.soft_ttl()).await?;
            return wire::decode_append_response(answer).map_err(malformed);
        }
        let count = wire::entries_that_fit(&request.entries);
        let entries = guaranteed(request.entries.get(..count), "a prefix of the entries fits");
        let body = wire::encode_append(None, &request, entries);
        let for_size = Duration::from_millis((body.len() / BYTES_PER_MS) as u64);
        let ttl = self.append_timeout.max(option.soft_ttl()) + for_size;
        let answer = self.call(Topic::Append, action, body, ttl).await?;
        let response = wire::decode_append_response(answer).map_err(malformed)?;
        let last = entries.last().map(Entry::id);
        self.streamed = self.streamed.saturating_add(1);
        match response {
            // The follower is ahead of these entries because it has installed a snapshot. Skip to
            // its position, or it would be sent the whole log. openraft allows the skip while it
            // streams entries, but not while it probes for the end of the follower's log.
            AppendEntriesResponse::PartialSuccess(Some(to))
                if last.is_some_and(|last| last.index < to.index) =>
            {
                let skips = self.streamed > 1
                    && self.log.id_at(to.index).is_ok_and(|ours| ours == Some(to));
                tracing::debug!(follower = self.to, %to, skips, "the follower has a snapshot");
                Ok(AppendEntriesResponse::PartialSuccess(if skips { Some(to) } else { last }))
            }
            AppendEntriesResponse::Success if count < request.entries.len() => {
                Ok(AppendEntriesResponse::PartialSuccess(last))
            }
            AppendEntriesResponse::PartialSuccess(to)
                if !entries.iter().any(|entry| Some(entry.id()) == to) =>
            {
                let why = "the follower acknowledged entries that were not sent".to_owned();
                Err(malformed(crate::DecodeError { what: "append response", why }))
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
        let answer = self.call(Topic::Elect, RPCTypes::Vote, body, option.soft_ttl()).await?;
        wire::decode_vote_response(answer).map_err(malformed)
    }

    // Must be overridden: the default implementation treats every pre-vote as granted.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<R>>, RPCError<Types<R>>> {
        let body = wire::encode_vote_request(ElectKind::PreVote, &request);
        let answer = self.call(Topic::Elect, RPCTypes::Vote, body, option.soft_ttl()).await?;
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
        let body = wire::encode_append(None, &request, &[]);
        let answer = self.bus.call(self.to, Topic::Append, body, self.append_timeout).await;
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
        let answer = self.call(topic, action, body, option.soft_ttl()).await?;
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
}

impl<R: AsyncRuntime> Server<R> {
    /// Handles a request on `append`, `elect`, `transfer` or `snapshot`.
    pub(crate) async fn handle(
        &self,
        from: u16,
        topic: Topic,
        body: Bytes,
    ) -> Result<Bytes, RpcError> {
        if self.signer.is_blocked() {
            return Err(RpcError::SignerBlocked);
        }
        let participation = *self.participation.lock();
        let allow = |is_allowed: bool| is_allowed.then_some(()).ok_or(RpcError::Recovering);
        allow(participation != Participation::Suspended)?;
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

    /// Applies backpressure, so that a lagging replica receives entries about as fast as it applies
    /// them. Otherwise it would have to read gigabytes back from disk, and would load the leader
    /// and the disk meanwhile. Only entries that are already committed without this node are
    /// delayed.
    async fn throttle_catch_up(&self, request: &AppendEntriesRequest<Types<R>>) {
        let is_committed = |last: &Entry| request.leader_commit >= Some(last.id());
        if !request.entries.last().is_some_and(is_committed) {
            return;
        }
        let until = Types::<R>::now() + self.throttle_max;
        while self.log.has_apply_backlog() && Types::<R>::now() < until {
            R::sleep(BACKLOG_POLL_INTERVAL).await;
        }
    }

    async fn append(&self, from: u16, body: Bytes) -> Result<Bytes, RpcError> {
        let mut request = wire::decode_append::<R>(body)?;
        check_sender(from, &request.vote)?;
        check_against_applied(&self.log, &request)?;
        self.throttle_catch_up(&request).await;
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
