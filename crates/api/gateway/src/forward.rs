//! Forwards submissions to the leader by performing the actions that [`kanjo_api::retry`] returns.

use crate::multiplexer::{Multiplexer, Undelivered};
use crate::nodes::Directory;
use crate::submit::{Transactions, outcome_unknown};
use crate::upstream::{Upstream, UpstreamError};
use axum::http::{HeaderMap, HeaderValue, Method, header};
use bytes::Bytes;
use futures_util::StreamExt;
use kanjo_api::retry::{self, Action, Event, NodeResponse, Submission, Verdict};
use kanjo_api::timeline::TIMELINE_HEADER;
use kanjo_api::{
    BINARY_MEDIA_TYPE, BatchSubmitResponse, CONNECTION_HEADER, ErrorBody, FORWARDED_HEADER,
    OUTCOMES_MAX, SubmitOutcome, TransactionView, outcomes_path,
};
use kanjo_auth::{AuthError, Gate, ON_BEHALF_OF_HEADER, Principal};
use kanjo_http::ApiError;
use kanjo_http::submission_stream::Answer;
use kanjo_limits::Caller;
use kanjo_runtime::backoff::transfer_time;
use kanjo_types::outcome::Refusal;
use kanjo_types::stored::decode_signed;
use kanjo_types::transaction::RefusalError;
use kanjo_types::{TransactionId, codec};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// Limit on concurrent receipt look-ups, because a node reads only a few blocks at a time.
const CONCURRENT_LOOK_UPS_MAX: usize = 4;
/// Timeout of one receipt look-up.
const LOOK_UP_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval for polling the directory while no leader is known.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Interval for checking that the node with the in-flight request is still the leader.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(25);
/// Number of consecutive checks that must find a different leader before the request is abandoned.
/// A leader that hands over responds promptly with what became final; one that hangs never
/// responds.
const STALE_LEADER_CHECKS_MAX: u32 = 4;

/// Options for forwarding submissions to the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ForwardOptions {
    /// Time limit for one submission, from its arrival to its response, including all retries. A
    /// large one has more, for its way over slow links.
    pub deadline: Duration,
    /// Marks requests as forwarded by a node, so that the receiver does not forward them again.
    pub is_node: bool,
}

impl Default for ForwardOptions {
    fn default() -> Self {
        Self { deadline: Duration::from_secs(30), is_node: false }
    }
}

impl ForwardOptions {
    /// Returns the headers that are the same for all clients.
    fn headers(self) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(BINARY_MEDIA_TYPE));
        if self.is_node {
            headers.insert(FORWARDED_HEADER, HeaderValue::from_static("1"));
        }
        headers
    }
}

/// Forwarding metrics.
#[derive(Debug, Default)]
pub struct ForwardCounts {
    /// Submissions received.
    pub submissions: AtomicU64,
    /// Attempts that went as a request of their own, and not on the stream.
    pub requests: AtomicU64,
    /// Attempts beyond the first of each request.
    pub retries: AtomicU64,
    /// Receipts looked up.
    pub lookups: AtomicU64,
    /// Requests whose outcome was still unknown at the deadline.
    pub unknown: AtomicU64,
    /// Submissions currently in flight.
    pub in_flight: AtomicU64,
}

/// Guard that counts one submission as in flight until dropped.
struct InFlight<'a>(&'a ForwardCounts);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The result of forwarding: one outcome per transaction, or the error of the whole request.
pub type Reply = Result<Vec<SubmitOutcome>, ApiError>;

/// Forwards submissions to the leader and resends the same bytes to its successor after a failover.
pub struct Forwarder {
    pub(crate) upstream: Upstream,
    multiplexer: Multiplexer,
    directory: Arc<dyn Directory>,
    options: ForwardOptions,
    counts: ForwardCounts,
}

/// The state of one request that is being forwarded.
struct Job<'a> {
    forwarder: &'a Forwarder,
    /// The value of [`ON_BEHALF_OF_HEADER`], and the number of the client's connection.
    client: (HeaderValue, u64),
    transactions: &'a Transactions,
    deadline: Instant,
    latest: Option<Reply>,
    /// The node that the latest attempt was sent to.
    last_target: Option<Arc<str>>,
}

impl Forwarder {
    /// Creates a forwarder that sends to the leader reported by `directory`, with the key and the
    /// trust of `gate`.
    ///
    /// # Errors
    /// Returns [`AuthError`] if a trusted certificate is unusable.
    pub fn new(
        directory: Arc<dyn Directory>,
        options: ForwardOptions,
        gate: Arc<Gate>,
    ) -> Result<Self, AuthError> {
        let upstream = Upstream::new(gate)?;
        let multiplexer = Multiplexer::new(upstream.clone(), options.headers());
        Ok(Self { upstream, multiplexer, directory, options, counts: ForwardCounts::default() })
    }

    /// Returns the forwarding metrics.
    #[must_use]
    pub fn counts(&self) -> &ForwardCounts {
        &self.counts
    }

    /// Forwards `client`'s transactions to the leader. Returns their outcomes, or the problem that
    /// the cluster reported, which is `outcome_unknown` if one is still in doubt at the deadline.
    pub async fn submit(
        &self,
        client: &Principal,
        caller: &Caller,
        transactions: Transactions,
    ) -> Reply {
        self.counts.submissions.fetch_add(1, Ordering::Relaxed);
        self.counts.in_flight.fetch_add(1, Ordering::Relaxed);
        let _in_flight = InFlight(&self.counts);
        let mut job = Job {
            forwarder: self,
            client: (client.on_behalf_of(), caller.connection()),
            transactions: &transactions,
            deadline: Instant::now()
                + self.options.deadline
                + transfer_time(transactions.frames.len()),
            latest: None,
            last_target: None,
        };
        let reply = match (job.run().await, job.latest) {
            (Verdict::Outcomes(outcomes), _) => Ok(outcomes),
            (Verdict::RelayResponse, Some(latest)) => latest,
            (Verdict::NotAccepted(_), Some(Err(error))) if error.body.status < 500 => Err(error),
            (Verdict::NotAccepted(refusal), _) => Err(RefusalError::new(refusal, "node").into()),
            (Verdict::Unknown | Verdict::RelayResponse, _) => {
                self.counts.unknown.fetch_add(1, Ordering::Relaxed);
                Err(outcome_unknown())
            }
        };
        reply.inspect(|outcomes| note_signatures(caller, outcomes))
    }

    /// Asks the leader, which has every final block, for the original of a duplicate.
    pub async fn original_of(&self, id: TransactionId) -> Option<String> {
        let url = format!("{}/v1/transactions/{id}", self.directory.leader()?);
        let (headers, deadline) = (HeaderMap::new(), Instant::now() + LOOK_UP_TIMEOUT);
        let answer =
            self.upstream.send_buffered(Method::GET, &url, headers, Bytes::new(), deadline);
        serde_json::from_slice::<TransactionView>(&answer.await.ok()?.body).ok()?.duplicate_of
    }

    /// Looks up the outcomes of transactions, each paired with its position in the request. Queries
    /// the leader first, then the other nodes for those that are still missing.
    async fn receipts(
        &self,
        mut open: Vec<(usize, TransactionId)>,
        deadline: Instant,
    ) -> Vec<(usize, SubmitOutcome)> {
        self.counts.lookups.fetch_add(open.len() as u64, Ordering::Relaxed);
        let mut found = Vec::new();
        let leader = self.directory.leader();
        let others = self.directory.readers().into_iter();
        let others = others.filter(|node| Some(node) != leader.as_ref());
        for node in leader.clone().into_iter().chain(others) {
            let deadline = deadline.min(Instant::now() + LOOK_UP_TIMEOUT);
            let ids: Vec<TransactionId> = open.iter().map(|(_, id)| *id).collect();
            let url = format!("{node}{}", outcomes_path(&ids));
            let none = (HeaderMap::new(), Bytes::new());
            let answer =
                self.upstream.send_buffered(Method::GET, &url, none.0, none.1, deadline).await;
            let Ok(answer) = answer else { continue };
            let Ok(answer) = serde_json::from_slice::<BatchSubmitResponse>(&answer.body) else {
                continue;
            };
            let recorded = answer.recorded();
            open.retain(|(at, id)| {
                let outcome = recorded.get(id).cloned();
                found.extend(outcome.map(|outcome| (*at, outcome)));
                !recorded.contains_key(id)
            });
            if open.is_empty() {
                break;
            }
        }
        found
    }
}

impl Job<'_> {
    async fn run(&mut self) -> Verdict {
        let mut submission = Submission::new(self.transactions.raws.len());
        let mut action = Action::Send { pause_ms: 0 };
        loop {
            let event = match action {
                Action::Finish(verdict) => return verdict,
                Action::Send { pause_ms } => {
                    if submission.attempts() > 1 {
                        self.forwarder.counts.retries.fetch_add(1, Ordering::Relaxed);
                    }
                    match self.pause_for_leader(pause_ms).await {
                        true => self.send().await,
                        false => Event::Deadline,
                    }
                }
                Action::LookUp { positions, pause_ms } => match self.pause(pause_ms).await {
                    true => Box::pin(self.look_up(&positions)).await,
                    false => Event::Deadline,
                },
            };
            action = submission.on(event);
        }
    }

    /// Sleeps for `ms` milliseconds. Returns `false` if the deadline has passed.
    async fn pause(&self, ms: u64) -> bool {
        if ms > 0 {
            tokio::time::sleep(Duration::from_millis(ms)).await;
        }
        Instant::now() < self.deadline
    }

    /// Sleeps like [`Job::pause`], but wakes early when a new leader appears, because this delay
    /// adds to the failover time that every client sees.
    async fn pause_for_leader(&self, ms: u64) -> bool {
        let deadline = self.deadline.min(Instant::now() + Duration::from_millis(ms));
        let leader_changed = || {
            let leader = self.forwarder.directory.leader();
            leader.is_some() && self.last_target.is_some() && leader != self.last_target
        };
        while Instant::now() < deadline && !leader_changed() {
            tokio::time::sleep_until(deadline.min(Instant::now() + LEADER_POLL_INTERVAL)).await;
        }
        Instant::now() < self.deadline
    }

    async fn send(&mut self) -> Event {
        let leader = loop {
            if let Some(leader) = self.forwarder.directory.leader() {
                break leader;
            }
            if Instant::now() >= self.deadline {
                return Event::Deadline;
            }
            tokio::time::sleep(LEADER_POLL_INTERVAL).await;
        };
        self.last_target = Some(leader.clone());
        let directory = &self.forwarder.directory;
        match self.attempt(&leader).await {
            Ok(response) => {
                let reply = reply_of(&response);
                let event = reply.as_ref().map_or(Event::Lost, event_of);
                if indicates_lost_leadership(&event) {
                    directory.suspect(&leader);
                }
                self.latest = reply;
                event
            }
            Err(failed) => {
                tracing::debug!(node = &*leader, error = %failed, "retrying a submission");
                directory.suspect(&leader);
                match failed {
                    UpstreamError::NotSent(_) => Event::NotSent,
                    UpstreamError::Lost(_) => Event::Lost,
                }
            }
        }
    }

    /// Sends the submission once and waits for the response as long as the node remains the leader.
    async fn attempt(&self, leader: &Arc<str>) -> Result<Answer, UpstreamError> {
        let mut sent = std::pin::pin!(self.deliver(leader));
        let mut steps = 0;
        loop {
            tokio::select! {
                biased;
                answer = &mut sent => return answer,
                () = tokio::time::sleep(LEADER_CHECK_INTERVAL) => {}
            }
            if Instant::now() >= self.deadline {
                return Err(UpstreamError::Lost("the submission timed out".to_owned()));
            }
            let now = self.forwarder.directory.leader();
            steps = if now.is_some_and(|now| now != *leader) { steps + 1 } else { 0 };
            if steps >= STALE_LEADER_CHECKS_MAX {
                return Err(UpstreamError::Lost("the leader has changed".to_owned()));
            }
        }
    }

    /// Sends the submission on the stream, or else as a request of its own.
    async fn deliver(&self, leader: &Arc<str>) -> Result<Answer, UpstreamError> {
        let Forwarder { upstream, multiplexer, options, counts, .. } = self.forwarder;
        let ((client, connection), frames) = (&self.client, &self.transactions.frames);
        let timeline = self.transactions.unconfirmed_timeline;
        let streamed = match timeline {
            None => multiplexer.send(leader, client, *connection, frames).await,
            Some(_) => Err(Undelivered::Unsent),
        };
        match streamed {
            Ok(answer) => {
                upstream.note_timeline(answer.timeline);
                Ok(answer)
            }
            Err(Undelivered::Lost) => Err(UpstreamError::Lost("the stream has ended".to_owned())),
            Err(Undelivered::Unsent) => {
                counts.requests.fetch_add(1, Ordering::Relaxed);
                let (url, mut headers) = (format!("{leader}/v1/transactions"), options.headers());
                headers.insert(ON_BEHALF_OF_HEADER, client.clone());
                headers.insert(CONNECTION_HEADER, HeaderValue::from(*connection));
                timeline.map(|timeline| headers.insert(TIMELINE_HEADER, timeline.into()));
                let (body, deadline) = (frames.clone(), self.deadline);
                let sent = upstream.send_buffered(Method::POST, &url, headers, body, deadline);
                Box::pin(sent).await.map(|it| Answer::of(it.status, &it.headers, it.body))
            }
        }
    }

    async fn look_up(&self, positions: &[usize]) -> Event {
        // A transaction that cannot be decoded cannot have been recorded.
        let id = |position: &usize| {
            let raw = self.transactions.raws.get(*position)?;
            decode_signed(raw).ok().map(|(_, id)| (*position, id))
        };
        let ids: Vec<_> = positions.iter().filter_map(id).collect();
        let parts = ids.chunks(OUTCOMES_MAX).map(<[_]>::to_vec).collect::<Vec<_>>();
        let receipts = parts.into_iter().map(|ids| self.forwarder.receipts(ids, self.deadline));
        let receipts =
            futures_util::stream::iter(receipts).buffer_unordered(CONCURRENT_LOOK_UPS_MAX);
        let found: Vec<_> = receipts.collect().await;
        let found: Vec<_> = found.into_iter().flatten().collect();
        tracing::debug!(asked = positions.len(), found = found.len(), "receipts");
        Event::LookedUp(found)
    }
}

/// Parses a node's response. Returns `None` if it is not one of this API.
fn reply_of(response: &Answer) -> Option<Reply> {
    if response.status == 200 {
        let batch = codec::from_bytes::<BatchSubmitResponse>(&response.body).ok()?;
        return Some(Ok(batch.outcomes));
    }
    let error = ApiError::from(serde_json::from_slice::<ErrorBody>(&response.body).ok()?);
    Some(Err(match response.retry_after_s {
        Some(seconds) => error.retry_after(seconds),
        None => error,
    }))
}

fn event_of(reply: &Reply) -> Event {
    match reply {
        Ok(outcomes) => Event::Answered(NodeResponse::Outcomes(outcomes.clone())),
        Err(error) => Event::of_problem(&error.body),
    }
}

fn indicates_lost_leadership(event: &Event) -> bool {
    match event {
        Event::Answered(NodeResponse::NotAccepted(refusal)) => {
            matches!(refusal, Refusal::NoLeader | Refusal::Stopping)
        }
        Event::Answered(NodeResponse::Outcomes(outcomes)) => {
            outcomes.iter().any(retry::needs_another_node)
        }
        other => *other == Event::Lost,
    }
}

/// Adds what the leader found to the record of the client's connection.
fn note_signatures(caller: &Caller, outcomes: &[SubmitOutcome]) {
    let (mut valid, mut bad) = (0, 0);
    for outcome in outcomes {
        match outcome {
            // A replay costs its sender nothing.
            SubmitOutcome::Recorded { replayed, .. } => valid += usize::from(!replayed),
            SubmitOutcome::Refused { refusal, .. } => {
                bad +=
                    usize::from(matches!(refusal, Refusal::BadSignature | Refusal::InvalidNetting));
            }
        }
    }
    caller.note_signatures(valid, bad, std::time::Instant::now());
}
