//! Forwards submissions to the leader by performing the actions that [`crate::route`] returns.

use crate::nodes::Directory;
use crate::route::{Action, Event, NodeResponse, Submission, Verdict};
use crate::upstream::{Upstream, UpstreamError};
use crate::wire::{self, BufferedResponse, WireFormat};
use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use axum::response::Response;
use bytes::Bytes;
use futures_util::StreamExt;
use kanjo_api::{
    BatchSubmitResponse, CONNECTION_HEADER, FORWARDED_HEADER, OUTCOMES_MAX, SubmitOutcome,
    outcomes_path,
};
use kanjo_auth::{AuthError, ClientAuth, Principal};
use kanjo_types::TransactionId;
use kanjo_types::outcome::Refusal;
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
    /// Time limit for one submission, from its arrival to its response, including all retries.
    pub deadline: Duration,
    /// Marks requests as forwarded by a node, so that the receiver does not forward them again.
    pub is_node: bool,
}

impl Default for ForwardOptions {
    fn default() -> Self {
        Self { deadline: Duration::from_secs(30), is_node: false }
    }
}

/// Forwarding metrics.
#[derive(Debug, Default)]
pub struct ForwardCounts {
    /// Submissions received.
    pub submissions: AtomicU64,
    /// Attempts beyond the first of each submission.
    pub retries: AtomicU64,
    /// Receipts looked up.
    pub lookups: AtomicU64,
    /// Submissions whose outcome was still unknown at the deadline.
    pub unknown: AtomicU64,
    /// Submissions currently in flight.
    pub in_flight: AtomicU64,
}

/// Guard that counts one submission as in flight until dropped.
struct InFlight(Arc<ForwardCounts>);

impl InFlight {
    fn of(counts: &Arc<ForwardCounts>) -> Self {
        counts.submissions.fetch_add(1, Ordering::Relaxed);
        counts.in_flight.fetch_add(1, Ordering::Relaxed);
        Self(counts.clone())
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The result of forwarding a submission.
#[derive(Debug)]
pub struct SubmitResponse {
    /// The HTTP response for the client.
    pub response: Response,
    /// The highest block height in the outcomes, or 0 if there is none.
    pub height: u64,
}

/// Forwards submissions to the leader and resends the same bytes to its successor after a failover.
#[derive(Clone)]
pub struct Forwarder {
    pub(crate) upstream: Upstream,
    directory: Arc<dyn Directory>,
    options: ForwardOptions,
    counts: Arc<ForwardCounts>,
}

/// The state of one submission that is being forwarded.
struct Job<'a> {
    forwarder: &'a Forwarder,
    form: WireFormat,
    headers: HeaderMap,
    body: Bytes,
    count: usize,
    deadline: Instant,
    last_response: Option<BufferedResponse>,
    height: u64,
    /// The node that the latest attempt was sent to.
    last_target: Option<Arc<str>>,
}

impl Forwarder {
    /// Creates a forwarder that sends to the leader reported by `directory`, with the key and the
    /// trust in `auth`.
    ///
    /// # Errors
    /// Returns [`AuthError`] if a certificate in `auth` is unusable.
    pub fn new(
        directory: Arc<dyn Directory>,
        options: ForwardOptions,
        auth: &ClientAuth,
    ) -> Result<Self, AuthError> {
        Ok(Self { upstream: Upstream::new(auth)?, directory, options, counts: Arc::default() })
    }

    /// Returns the forwarding metrics.
    #[must_use]
    pub fn counts(&self) -> &ForwardCounts {
        &self.counts
    }

    /// Forwards the body of `client`'s submit request to the leader. `headers` are the headers of
    /// that request. Returns the outcomes or the refusal reported by the cluster, or
    /// `outcome_unknown` if a transaction is still in doubt at the deadline.
    pub async fn submit(
        &self,
        client: &Principal,
        headers: &HeaderMap,
        body: Bytes,
    ) -> SubmitResponse {
        let _in_flight = InFlight::of(&self.counts);
        let form = WireFormat::of(headers);
        let mut job = Job {
            forwarder: self,
            form,
            headers: self.headers(client, headers),
            count: form.count(&body),
            body,
            deadline: Instant::now() + self.options.deadline,
            last_response: None,
            height: 0,
            last_target: None,
        };
        let verdict = job.run().await;
        let (last, height) = (job.last_response, job.height);
        let response = match verdict {
            Verdict::RelayResponse => last.map_or_else(wire::unknown_response, relay),
            Verdict::Outcomes(outcomes) => {
                let height = height.max(wire::height_of(&outcomes));
                let response = wire::outcomes_response(form, outcomes);
                return SubmitResponse { response, height };
            }
            Verdict::NotAccepted(refusal) => wire::refusal_response(refusal),
            Verdict::Unknown => {
                self.counts.unknown.fetch_add(1, Ordering::Relaxed);
                wire::unknown_response()
            }
        };
        SubmitResponse { response, height }
    }

    fn headers(&self, client: &Principal, from: &HeaderMap) -> HeaderMap {
        let mut headers = HeaderMap::new();
        self.upstream.name_client(client, &mut headers);
        let connection = HeaderName::from_static(CONNECTION_HEADER);
        for name in [header::CONTENT_TYPE, header::ACCEPT, connection] {
            if let Some(value) = from.get(&name) {
                headers.insert(name, value.clone());
            }
        }
        if self.options.is_node {
            headers.insert(FORWARDED_HEADER, HeaderValue::from_static("1"));
        }
        headers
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
        let mut submission = Submission::new(self.count);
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
                    true => self.look_up(&positions).await,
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
        let is_retry = self.last_target.replace(leader.clone()).is_some();
        let directory = &self.forwarder.directory;
        match self.attempt(&leader).await {
            // Being turned away says nothing about an earlier attempt, which may be recorded.
            Ok(answer) if is_retry && answer.is_denial() => Event::Deadline,
            Ok(answer) => {
                let read = answer.read(self.form, self.count);
                self.last_response = Some(answer);
                if let Some(NodeResponse::Outcomes(outcomes)) = &read {
                    self.height = self.height.max(wire::height_of(outcomes));
                }
                if read.as_ref().is_none_or(indicates_lost_leadership) {
                    directory.suspect(&leader);
                }
                read.map_or(Event::Lost, Event::Answered)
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
    async fn attempt(&self, leader: &Arc<str>) -> Result<BufferedResponse, UpstreamError> {
        let url = format!("{leader}/v1/transactions");
        let (headers, body) = (self.headers.clone(), self.body.clone());
        let upstream = &self.forwarder.upstream;
        let mut sent = std::pin::pin!(upstream.send_buffered(
            Method::POST,
            &url,
            headers,
            body,
            self.deadline
        ));
        let mut steps = 0;
        loop {
            tokio::select! {
                answer = &mut sent => return answer,
                () = tokio::time::sleep(LEADER_CHECK_INTERVAL) => {}
            }
            let now = self.forwarder.directory.leader();
            steps = if now.is_some_and(|now| now != *leader) { steps + 1 } else { 0 };
            if steps >= STALE_LEADER_CHECKS_MAX {
                return Err(UpstreamError::Lost("the leader has changed".to_owned()));
            }
        }
    }

    async fn look_up(&self, positions: &[usize]) -> Event {
        let ids = self.form.ids(&self.body, positions);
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

fn indicates_lost_leadership(answer: &NodeResponse) -> bool {
    let gone = |refusal: &Refusal| matches!(refusal, Refusal::NoLeader | Refusal::Stopping);
    match answer {
        NodeResponse::NotAccepted(refusal) => gone(refusal),
        NodeResponse::Outcomes(outcomes) => outcomes.iter().any(
            |outcome| matches!(outcome, SubmitOutcome::Refused { refusal, .. } if gone(refusal)),
        ),
        NodeResponse::Invalid => false,
    }
}

/// Relays a node's response unchanged.
fn relay(upstream: BufferedResponse) -> Response {
    let mut response = Response::new(Body::from(upstream.body));
    *response.status_mut() = upstream.status;
    for name in [header::CONTENT_TYPE, header::RETRY_AFTER] {
        if let Some(value) = upstream.headers.get(&name) {
            response.headers_mut().insert(name, value.clone());
        }
    }
    response
}
