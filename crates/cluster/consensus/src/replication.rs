//! Pipelined replication: the leader's sliding window of appends to one follower, and the
//! follower's reordering of them.
//!
//! ```text
//!  Raft ─▶ Pipeline ─┬─ topic append: calls with entries ─▶ Reorderer ─▶ checks ─▶ Raft
//!                    └─ topic elect: one-way commit index ───────────────────────▶ Raft
//! ```
//! The bus may lose, repeat and reorder messages. An append is marked as *pipelined* if the entry
//! before it has not been acknowledged, and the follower then holds it until that entry is in its
//! log. It need not be durable yet, so appends share an fsync.
//!
//! # Invariants
//! - Acknowledgements are cumulative: success means that all entries up to the last one of the
//!   append are durable. A later response therefore makes up for a lost one.
//! - Only an append that is not pipelined can report a conflict to Raft. The others may have
//!   overtaken their predecessor, and Raft would conclude that the follower has lost its log.
//! - Any other failure ends the stream, and Raft starts a new one at the last acknowledged entry.
//! - A stream's first append travels alone. A follower that is down or refuses entries is not sent
//!   a whole window, and a failure of later appends cannot prevent all progress.

use crate::entry::Entry;
use crate::log::LogReader;
use crate::network::{Link, RpcError, malformed};
use crate::types::{EntryId, LeaderVote, Types};
use crate::wire::{self, ElectKind};
use futures_util::stream::{self, FuturesUnordered};
use futures_util::{Stream, StreamExt as _};
use kanjo_transport::bus::{BoxFuture, Topic};
use kanjo_types::invariant::guaranteed;
use openraft::errors::RPCError;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, StreamAppendError, StreamAppendResult,
};
use openraft::type_config::TypeConfigExt as _;
use openraft::vote::RaftLeaderId as _;
use openraft::{AsyncRuntime, RPCTypes};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// The window is full once it holds this many appends, entries or bytes. The last two are twice
/// what one append normally holds at most, so a follower can still throttle its catch-up.
const WINDOW_APPENDS: usize = 64;
const WINDOW_ENTRIES: usize = 512;
const WINDOW_BYTES: usize = 8 << 20;

const _: () = assert!(
    WINDOW_BYTES + wire::APPEND_BYTES_MAX <= kanjo_transport::frame::MESSAGE_MAX,
    "a connection's queue must hold the window"
);

/// Size of the window above which a commit index does not wait for the append that carries it.
const PIGGYBACK_BYTES_MAX: usize = 64 << 10;
/// Time after which an idle follower takes an append's predecessor for lost.
const GAP_TIMEOUT: Duration = Duration::from_millis(50);
/// Maximum time for which a follower holds an append, whatever its time to live.
const HOLD_MAX: Duration = Duration::from_secs(5);

type Response<R> = Result<AppendEntriesResponse<Types<R>>, RPCError<Types<R>>>;
pub(crate) type AppendResult<R> = Result<StreamAppendResult<Types<R>>, RPCError<Types<R>>>;

/// An append that is not acknowledged yet.
struct Unacknowledged {
    sequence: u64,
    prev: Option<EntryId>,
    entries: Vec<EntryId>,
    bytes: usize,
    is_pipelined: bool,
}

/// One stream of appends to a follower; see the [module](self).
pub(crate) struct Pipeline<R: AsyncRuntime, S> {
    link: Link<R>,
    log: LogReader,
    /// Raft's requests.
    input: S,
    has_input_ended: bool,
    /// The leader's vote, from the first request on.
    vote: Option<LeaderVote>,
    next_sequence: u64,
    window: VecDeque<Unacknowledged>,
    /// The calls by sequence number, including those that a later response has made up for.
    calls: FuturesUnordered<BoxFuture<'static, (u64, Response<R>)>>,
    /// The last entry that the follower has acknowledged in this stream, once it has responded.
    acknowledged: Option<Option<EntryId>>,
    /// The highest commit index that has been sent.
    commit: Option<EntryId>,
}

impl<R, S> Pipeline<R, S>
where
    R: AsyncRuntime,
    S: Stream<Item = AppendEntriesRequest<Types<R>>> + Send + Unpin,
{
    /// Sends the requests of `input`, and returns the stream of their results.
    pub(crate) fn start(
        link: Link<R>,
        log: LogReader,
        input: S,
    ) -> impl Stream<Item = AppendResult<R>> + Send {
        let pipeline = Self {
            link,
            log,
            input,
            has_input_ended: false,
            vote: None,
            next_sequence: 0,
            window: VecDeque::new(),
            calls: FuturesUnordered::new(),
            acknowledged: None,
            commit: None,
        };
        stream::unfold(pipeline, |mut it| async move { Some((it.next_result().await?, it)) })
    }

    async fn next_result(&mut self) -> Option<AppendResult<R>> {
        while !(self.has_input_ended && self.window.is_empty()) {
            let takes_input = !self.has_input_ended && self.has_space();
            tokio::select! {
                biased;
                Some((sequence, response)) = self.calls.next() => {
                    if let Some(result) = self.on_response(sequence, response) {
                        return Some(result);
                    }
                }
                request = self.input.next(), if takes_input => match request {
                    Some(request) => self.on_request(&request),
                    None => self.has_input_ended = true,
                },
                // Raft's requests carry the commit index, but they wait while the window is full.
                // A follower that has not responded gets none: if its disk is full, each would
                // queue a response there.
                commit = self.log.committed_after(self.commit), if !takes_input && self.acknowledged.is_some() => {
                    self.send_commit(Some(commit));
                }
            }
        }
        None
    }

    fn has_space(&self) -> bool {
        let appends_max = if self.acknowledged.is_some() { WINDOW_APPENDS } else { 1 };
        self.calls.len() < appends_max
            && self.window.iter().map(|it| it.entries.len()).sum::<usize>() < WINDOW_ENTRIES
            && self.window_bytes() < WINDOW_BYTES
    }

    fn window_bytes(&self) -> usize {
        self.window.iter().map(|it| it.bytes).sum()
    }

    fn on_request(&mut self, request: &AppendEntriesRequest<Types<R>>) {
        self.vote = Some(request.vote);
        // An empty request needs a response only if it is a probe or a keepalive.
        let needs_response = self.acknowledged.is_none()
            || (self.window.is_empty() && request.leader_commit <= self.commit);
        if request.entries.is_empty() && !needs_response {
            return self.send_commit(request.leader_commit);
        }
        let count = wire::entries_that_fit(&request.entries);
        let entries = guaranteed(request.entries.get(..count), "a prefix of the entries fits");
        // Raft's next request would follow the entries that were left out.
        self.has_input_ended = count < request.entries.len();
        let (sequence, prev) = (self.next_sequence, request.prev_log_id);
        let is_pipelined = self.acknowledged.is_some_and(|acknowledged| acknowledged < prev);
        let body = wire::encode_append(None, request, entries, is_pipelined);
        let (entries, bytes) = (entries.iter().map(Entry::id).collect(), body.len());
        self.window.push_back(Unacknowledged { sequence, prev, entries, bytes, is_pipelined });
        self.next_sequence += 1;
        if self.window_bytes() > PIGGYBACK_BYTES_MAX {
            self.send_commit(request.leader_commit);
        }
        self.commit = self.commit.max(request.leader_commit);
        let ttl = self.link.append_timeout;
        let call = self.link.call(Topic::Append, RPCTypes::AppendEntries, body, ttl);
        self.calls.push(Box::pin(async move {
            let decode = |answer| wire::decode_append_response(answer).map_err(malformed);
            (sequence, call.await.and_then(decode))
        }));
    }

    /// Sends a new commit index by itself. If the message is lost, the next heartbeat repeats it.
    fn send_commit(&mut self, commit: Option<EntryId>) {
        if commit <= self.commit {
            return;
        }
        self.commit = commit;
        // This node may have been deposed, and have learnt the index from its successor. It would
        // then say nothing about the entries that the follower has from this stream.
        let term = commit.map(|id| id.leader_id.term);
        let Some(vote) = self.vote.filter(|vote| Some(vote.leader_id().term()) == term) else {
            return;
        };
        let (prev_log_id, entries, leader_commit) = (None, Vec::new(), commit);
        let request =
            AppendEntriesRequest::<Types<R>> { vote, prev_log_id, entries, leader_commit };
        let body = wire::encode_append(Some(ElectKind::Heartbeat), &request, &[], false);
        self.link.bus.send(self.link.to, Topic::Elect, body);
    }

    /// Returns the result for Raft, or `None` if a later response has made up for this one.
    fn on_response(&mut self, sequence: u64, response: Response<R>) -> Option<AppendResult<R>> {
        let at = self.window.iter().position(|append| append.sequence == sequence)?;
        let append = self.window.drain(..=at).next_back()?;
        let last = append.entries.last().copied().or(append.prev);
        let result = response.and_then(|response| self.interpret(&append, last, response));
        if matches!(result, Ok(Ok(matched)) if matched == last) {
            self.acknowledged = Some(last);
        } else {
            // The rest of the window does not follow the end of the follower's log.
            self.has_input_ended = true;
            self.window.clear();
        }
        Some(result)
    }

    fn interpret(
        &self,
        append: &Unacknowledged,
        last: Option<EntryId>,
        response: AppendEntriesResponse<Types<R>>,
    ) -> AppendResult<R> {
        let unexpected = |why: &str| {
            Err(malformed(crate::DecodeError { what: "append response", why: why.to_owned() }))
        };
        match response {
            AppendEntriesResponse::Success => Ok(Ok(last)),
            // The follower is ahead of these entries because it has installed a snapshot. Skip to
            // its position, or it would be sent the whole log. openraft allows the skip while it
            // streams entries, but not while it probes for the end of the follower's log. A probe
            // is a stream of one.
            AppendEntriesResponse::PartialSuccess(Some(to))
                if append.entries.last().is_some_and(|last| last.index < to.index) =>
            {
                let skips = append.sequence > 0
                    && self.log.id_at(to.index).is_ok_and(|ours| ours == Some(to));
                tracing::debug!(follower = self.link.to, %to, skips, "the follower has a snapshot");
                Ok(Ok(if skips { Some(to) } else { last }))
            }
            AppendEntriesResponse::PartialSuccess(Some(to)) if append.entries.contains(&to) => {
                Ok(Ok(Some(to)))
            }
            AppendEntriesResponse::PartialSuccess(_) => {
                unexpected("the follower acknowledged entries that were not sent")
            }
            AppendEntriesResponse::Conflict => match append.prev {
                Some(prev) if !append.is_pipelined => Ok(Err(StreamAppendError::Conflict(prev))),
                _ => unexpected("the conflict does not concern an entry that the follower had"),
            },
            AppendEntriesResponse::HigherVote(vote) => Ok(Err(StreamAppendError::HigherVote(vote))),
        }
    }
}

/// Restores the order of pipelined appends on a follower.
///
/// It has no queue: an append waits inside its call, so the bus's limits on each member's calls
/// and their bytes bound the memory.
#[derive(Default)]
pub(crate) struct Reorderer {
    /// Has one more reference for each append that is on its way to the disk.
    appending: Arc<()>,
}

impl Reorderer {
    /// Waits until the log reaches `prev`, the entry before a pipelined append.
    ///
    /// # Errors
    /// Returns [`RpcError::Gap`] if the predecessor seems lost, so that the leader need not wait
    /// for its timeout.
    pub(crate) async fn wait_for<R: AsyncRuntime>(
        &self,
        log: &LogReader,
        prev: EntryId,
    ) -> Result<(), RpcError> {
        let until = Types::<R>::now() + HOLD_MAX;
        while R::timeout(GAP_TIMEOUT, log.reaches(prev)).await.is_err() {
            if Arc::strong_count(&self.appending) == 1 || Types::<R>::now() >= until {
                return Err(RpcError::Gap(prev.index));
            }
        }
        Ok(())
    }

    /// Returns a guard to hold while entries are appended. Their successors wait that long.
    pub(crate) fn appending(&self) -> Arc<()> {
        self.appending.clone()
    }
}
