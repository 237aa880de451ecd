//! The sender's end of a [submission stream](kanjo_http::submission_stream): one long-lived request
//! to the leader, which carries the small submissions of all clients.
//!
//! ```text
//!  Opening ─▶ Open ─▶ Closing: the node stops, or the leader or this server's key has changed
//!     └─▶ Unavailable
//! ```
//! Under load the first submission [waits briefly](Gathering) for others, and all leave in one
//! write. The leader then wakes once for the whole batch, and verifies its signatures together.
//!
//! # Invariants
//! - The stream only saves work. A submission that it cannot take, or has not sent, goes as a
//!   request of its own, so a full window or a proxy that buffers requests stops no payment.
//! - A submission is reported as [unsent](Undelivered::Unsent) only if no byte of it has left.
//! - Handing over an answer never blocks, so a client that reads slowly delays no other.

use crate::upstream::{Upstream, UpstreamError};
use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use kanjo_http::submission_stream::{self as wire, Answer, FromNode, Heartbeat, Submit, ToNode};
use kanjo_limits::{Gathering, Load};
use kanjo_types::codec;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

/// Time that a node has to accept a stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
/// Time after a failure to open a stream until the next attempt.
const REOPEN_DELAY: Duration = Duration::from_secs(1);
/// Maximum size of the messages that wait for the connection, in bytes.
const QUEUED_BYTES_MAX: usize = 4 << 20;

/// The reason why a submission got no answer from the stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Undelivered {
    /// The node has not received it.
    Unsent,
    /// The node may have received it.
    Lost,
}

type Waiter = oneshot::Sender<Result<Answer, Undelivered>>;
type Answered = oneshot::Receiver<Result<Answer, Undelivered>>;

/// A submission that its client waits for. Dropping this before the answer cancels it.
struct Awaited<'a> {
    stream: &'a Stream,
    id: u64,
}

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        let state = &mut *self.stream.state.lock();
        if state.phase == Phase::Open && state.waiters.contains_key(&self.id) {
            wire::append(&ToNode::Cancel(self.id), &mut state.queued);
            self.stream.has_news.notify_one();
        }
    }
}

/// The stream to the node that was last asked for. Dropping this ends it.
pub(crate) struct Multiplexer {
    upstream: Upstream,
    /// The headers that open a stream.
    headers: HeaderMap,
    current: Mutex<Option<Arc<Stream>>>,
}

struct Stream {
    node: Arc<str>,
    /// The key with which the stream is opened.
    key: Option<HeaderValue>,
    state: Mutex<State>,
    /// Wakes the request's body.
    has_news: Notify,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Submissions wait for the stream, unless the last attempt to open one has failed.
    Opening {
        is_retry: bool,
    },
    Open,
    /// Nothing more is sent, but answers may still come.
    Closing,
    Unavailable {
        until: Instant,
    },
}

struct State {
    phase: Phase,
    /// The messages that the connection has not taken yet, and the first id among them.
    queued: Vec<u8>,
    first_queued: u64,
    next_id: u64,
    /// What the queued messages wait for. `None` once they are due.
    gathering: Option<Gathering>,
    load: Load,
    /// The submissions without an answer. One whose client has left still counts for the window.
    waiters: HashMap<u64, Waiter>,
}

/// The reason why a stream has failed.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Request(#[from] UpstreamError),
    #[error("the node has responded with status {0}")]
    Status(StatusCode),
    #[error(transparent)]
    Connection(#[from] hyper::Error),
    #[error(transparent)]
    Message(#[from] wire::MessageError),
    #[error("the node has fallen silent")]
    Silence,
}

impl Multiplexer {
    pub(crate) fn new(upstream: Upstream, headers: HeaderMap) -> Self {
        Self { upstream, headers, current: Mutex::default() }
    }

    /// Sends `frames` to `node` for the `client` on its `connection`, and waits for the answer.
    pub(crate) async fn send(
        &self,
        node: &Arc<str>,
        client: &HeaderValue,
        connection: u64,
        frames: &[u8],
    ) -> Result<Answer, Undelivered> {
        if frames.len() > wire::SUBMIT_BYTES_MAX {
            return Err(Undelivered::Unsent);
        }
        let (client, frames) = (client.as_bytes().to_vec(), frames.to_vec());
        let stream = self.stream_to(node);
        let queued = stream.queue(Submit { id: 0, connection, client, frames });
        let (id, answered) = queued.ok_or(Undelivered::Unsent)?;
        let _awaited = Awaited { stream: &stream, id };
        answered.await.unwrap_or(Err(Undelivered::Lost))
    }

    fn stream_to(&self, node: &Arc<str>) -> Arc<Stream> {
        let (key, mut current) = (self.upstream.gate.service_header(), self.current.lock());
        let mut is_retry = false;
        if let Some(stream) = current.as_ref().filter(|it| it.node == *node && it.key == key) {
            match stream.state.lock().phase {
                Phase::Closing => {}
                Phase::Unavailable { until } if until <= Instant::now() => is_retry = true,
                Phase::Opening { .. } | Phase::Open | Phase::Unavailable { .. } => {
                    return stream.clone();
                }
            }
        }
        let (queued, first_queued, next_id, gathering, load, waiters) = Default::default();
        let phase = Phase::Opening { is_retry };
        let state =
            Mutex::new(State { phase, queued, first_queued, next_id, gathering, load, waiters });
        let stream = Arc::new(Stream { node: node.clone(), key, state, has_news: Notify::new() });
        tokio::spawn(stream.clone().run(self.upstream.clone(), self.headers.clone(), is_retry));
        if let Some(old) = current.replace(stream.clone()) {
            old.stop_sending(Phase::Closing);
        }
        stream
    }
}

impl Drop for Multiplexer {
    fn drop(&mut self) {
        self.current.get_mut().iter().for_each(|stream| stream.stop_sending(Phase::Closing));
    }
}

impl Stream {
    /// Gives a submission its id and queues it. Returns `None` if the stream cannot take it.
    fn queue(&self, submit: Submit) -> Option<(u64, Answered)> {
        let state = &mut *self.state.lock();
        let message = ToNode::Submit(Submit { id: state.next_id, ..submit });
        if !matches!(state.phase, Phase::Open | Phase::Opening { is_retry: false })
            || state.waiters.len() >= wire::WINDOW
            || state.queued.len() >= QUEUED_BYTES_MAX
            || codec::length(&message) > wire::SUBMIT_BYTES_MAX
        {
            return None;
        }
        let (waiter, answered) = oneshot::channel();
        state.waiters.insert(state.next_id, waiter);
        state.next_id += 1;
        let count = state.next_id - state.first_queued;
        let gathering = state.load.note(state.waiters.len(), std::time::Instant::now());
        if state.queued.is_empty() {
            state.gathering = gathering;
            self.has_news.notify_one();
        } else if state.gathering.take_if(|it| count >= it.count as u64).is_some() {
            self.has_news.notify_one();
        }
        wire::append(&message, &mut state.queued);
        Some((state.next_id - 1, answered))
    }

    /// Ends the request's body, and gives back the submissions that are still queued.
    fn stop_sending(&self, phase: Phase) {
        let state = &mut *self.state.lock();
        let unsent = (state.first_queued..state.next_id).filter_map(|id| state.waiters.remove(&id));
        unsent.for_each(|waiter| drop(waiter.send(Err(Undelivered::Unsent))));
        (state.phase, state.queued, state.first_queued) = (phase, Vec::new(), state.next_id);
        state.gathering = None;
        self.has_news.notify_one();
    }

    /// Waits for the next part of the request's body. Returns `None` at its end.
    async fn next_chunk(&self) -> Option<Bytes> {
        loop {
            self.has_news.notified().await;
            let gathering = self.state.lock().gathering;
            if let Some(Gathering { time, .. }) = gathering {
                let _ = tokio::time::timeout(time, self.has_news.notified()).await;
            }
            let state = &mut *self.state.lock();
            match state.phase {
                Phase::Open if !state.queued.is_empty() => {
                    (state.first_queued, state.gathering) = (state.next_id, None);
                    return Some(std::mem::take(&mut state.queued).into());
                }
                Phase::Open | Phase::Opening { .. } => {}
                Phase::Closing | Phase::Unavailable { .. } => return None,
            }
        }
    }

    async fn run(self: Arc<Self>, upstream: Upstream, headers: HeaderMap, is_retry: bool) {
        let node = &*self.node;
        let answers = match self.open(&upstream, headers).await {
            Ok(answers) => answers,
            Err(error) => {
                if !is_retry {
                    tracing::info!(node, %error, "no stream to the leader; forwarding one by one");
                }
                return self
                    .stop_sending(Phase::Unavailable { until: Instant::now() + REOPEN_DELAY });
            }
        };
        if let Err(error) = self.receive(answers).await {
            tracing::info!(node, %error, "the stream to the leader has failed");
        }
        self.stop_sending(Phase::Closing);
        self.state.lock().waiters.clear();
    }

    async fn open(
        self: &Arc<Self>,
        upstream: &Upstream,
        headers: HeaderMap,
    ) -> Result<Incoming, Failure> {
        let chunks = futures_util::stream::unfold(self.clone(), |stream| async {
            Some((Ok::<_, Infallible>(stream.next_chunk().await?), stream))
        });
        let (url, body) = (format!("{}{}", self.node, wire::PATH), Body::from_stream(chunks));
        let deadline = Instant::now() + OPEN_TIMEOUT;
        let response = upstream.send(Method::POST, &url, headers, body, deadline).await?;
        if response.status() != StatusCode::OK {
            return Err(Failure::Status(response.status()));
        }
        if let phase @ Phase::Opening { .. } = &mut self.state.lock().phase {
            *phase = Phase::Open;
        }
        self.has_news.notify_one();
        Ok(response.into_body())
    }

    /// Hands over the answers until the stream ends.
    async fn receive(&self, mut answers: Incoming) -> Result<(), Failure> {
        let (mut received, mut heartbeat) = (BytesMut::new(), Heartbeat::default());
        loop {
            let frame = tokio::select! {
                frame = answers.frame() => frame,
                is_alive = heartbeat.tick() => match (is_alive, self.beat()) {
                    (false, _) => return Err(Failure::Silence),
                    (true, false) => return Ok(()),
                    (true, true) => continue,
                },
            };
            let Some(frame) = frame.transpose()? else { return Ok(()) };
            heartbeat.note_message();
            received.extend_from_slice(&frame.into_data().unwrap_or_default());
            while let Some(message) = wire::take(&mut received, wire::ANSWER_BYTES_MAX)? {
                match message {
                    FromNode::Heartbeat => {}
                    FromNode::Answer(id, answer) => {
                        let waiter = self.state.lock().waiters.remove(&id);
                        // The client may have disconnected.
                        let _ = waiter.map(|waiter| waiter.send(Ok(answer)));
                    }
                    FromNode::Closing(reason) => {
                        tracing::info!(
                            node = &*self.node,
                            reason,
                            "the node is closing the stream"
                        );
                        self.stop_sending(Phase::Closing);
                    }
                }
            }
        }
    }

    /// Queues a heartbeat. Returns `false` if the stream is closing and nobody waits for it.
    fn beat(&self) -> bool {
        let state = &mut *self.state.lock();
        if state.phase != Phase::Open {
            return !state.waiters.values().all(Waiter::is_closed);
        }
        if state.queued.is_empty() {
            wire::append(&ToNode::Heartbeat, &mut state.queued);
            self.has_news.notify_one();
        }
        true
    }
}
