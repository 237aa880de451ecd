//! The node's end of a [submission stream](crate::submission_stream). It turns each submission into
//! the request that it stands for, and passes that to the guard like any other.
//!
//! # Invariants
//! - Each request carries the headers that opened the stream, so the sender's own credential is
//!   checked for every submission. The guard ends the stream once that is no longer valid.
//! - Each runs as a task of its own, so none waits for another or for a slow reader.
//! - Nothing more is read while the sender does not read its answers.

use super::connections::Connection;
use super::guard::{Guard, guard};
use crate::ApiError;
use crate::submission_stream::{self as wire, Answer, FromNode, Heartbeat, Submit, ToNode};
use axum::body::{Body, BodyDataStream};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Uri, header};
use axum::response::{IntoResponse as _, Response};
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt as _;
use futures_util::future::{BoxFuture, Fuse, FusedFuture as _, FutureExt as _};
use kanjo_api::{BINARY_MEDIA_TYPE, CONNECTION_HEADER};
use kanjo_auth::{ON_BEHALF_OF_HEADER, Peer};
use kanjo_limits::{Caller, Permit};
use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// Size at which the answers that are ready are sent without adding more.
const CHUNK_BYTES: usize = 64 << 10;

/// A request extension: the submission came on a stream, and not as an HTTP request of its own.
#[derive(Debug, Clone, Copy)]
pub struct Streamed;

/// The server's end of a stream. A request that opens one has this in its extensions.
#[derive(Clone)]
pub struct Demultiplexer {
    guard: Arc<Guard>,
    headers: HeaderMap,
    peer: Peer,
    connection: Arc<Connection>,
}

/// The state of an open stream.
struct Open {
    server: Demultiplexer,
    /// `None` once nothing more is read.
    request: Option<BodyDataStream>,
    received: BytesMut,
    running: JoinSet<(u64, Answer)>,
    /// Signalling one ends the submission with that id.
    cancels: HashMap<u64, oneshot::Sender<()>>,
    heartbeat: Heartbeat,
    stopping: Fuse<BoxFuture<'static, ()>>,
    _permit: Permit,
}

/// The reason why a stream is not read any further.
#[derive(Debug, thiserror::Error)]
enum Violation {
    #[error(transparent)]
    Message(#[from] wire::MessageError),
    #[error("more than {} submissions have no answer yet", wire::WINDOW)]
    Window,
    #[error("no heartbeat has arrived")]
    Silence,
}

impl Demultiplexer {
    /// Captures a request that opens a stream, before the gate removes its credential.
    pub(super) fn of(guard: &Arc<Guard>, request: &Parts) -> Option<Self> {
        if request.uri.path() != wire::PATH {
            return None;
        }
        let mut headers = request.headers.clone();
        for name in [header::CONTENT_LENGTH, header::TRANSFER_ENCODING, header::ACCEPT] {
            headers.remove(name);
        }
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(BINARY_MEDIA_TYPE));
        let connection = request.extensions.get::<Arc<Connection>>()?.for_streamed_requests();
        Some(Self { guard: guard.clone(), headers, peer: *request.extensions.get()?, connection })
    }

    /// Serves the stream of `caller` until its `request` ends. Once `stopping` completes, the
    /// caller is told to end it.
    ///
    /// # Errors
    /// Returns a 429 if too many such streams are open, and a 400 if the request names a client.
    pub fn serve(
        self,
        caller: &Caller,
        request: Body,
        stopping: impl Future<Output = ()> + Send + 'static,
    ) -> Result<Response, ApiError> {
        if self.headers.contains_key(ON_BEHALF_OF_HEADER) {
            let detail = "A stream is its sender's own; each submission names its client.";
            return Err(ApiError::bad_request(detail, ON_BEHALF_OF_HEADER));
        }
        let open = Open {
            _permit: caller.take_submission_stream()?,
            server: self,
            request: Some(request.into_data_stream()),
            received: BytesMut::new(),
            running: JoinSet::new(),
            cancels: HashMap::new(),
            heartbeat: Heartbeat::default(),
            stopping: stopping.boxed().fuse(),
        };
        let chunks = futures_util::stream::unfold(open, |mut open| async {
            Some((Ok::<_, Infallible>(open.next_chunk().await?), open))
        });
        Ok(([(header::CONTENT_TYPE, BINARY_MEDIA_TYPE)], Body::from_stream(chunks)).into_response())
    }

    fn answer(
        &self,
        submit: Submit,
        cancelled: oneshot::Receiver<()>,
    ) -> impl Future<Output = (u64, Answer)> + use<> {
        let Submit { id, connection, client, frames } = submit;
        let mut request = Request::new(Body::from(frames));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = Uri::from_static("/v1/transactions");
        let headers = request.headers_mut();
        headers.clone_from(&self.headers);
        // The gate refuses the empty value as malformed.
        let client = HeaderValue::try_from(client).unwrap_or(HeaderValue::from_static(""));
        headers.insert(const { HeaderName::from_static(ON_BEHALF_OF_HEADER) }, client);
        headers.insert(const { HeaderName::from_static(CONNECTION_HEADER) }, connection.into());
        let extensions = request.extensions_mut();
        extensions.insert(self.peer);
        extensions.insert(self.connection.clone());
        extensions.insert(Streamed);
        let response = Box::pin(guard(self.guard.clone(), request));
        async move {
            let response = tokio::select! {
                response = response => response,
                Ok(()) = cancelled => ApiError::stopped().into_response(),
            };
            let (head, body) = response.into_parts();
            // An empty body is no answer, so the sender would take the outcome as unknown.
            let body = axum::body::to_bytes(body, wire::ANSWER_BYTES_MAX / 2).await;
            (id, Answer::of(head.status, &head.headers, body.unwrap_or_default()))
        }
    }
}

impl Open {
    /// Reads and starts submissions until there is something to send. Returns `None` at the end.
    async fn next_chunk(&mut self) -> Option<Bytes> {
        let first = loop {
            if self.request.is_none() && self.running.is_empty() {
                return None;
            }
            let is_reading = self.request.is_some();
            let arrived = async { self.request.as_mut()?.next().await };
            tokio::select! {
                // A task that has panicked ends the stream, which leaves its submission in doubt.
                Some(answer) = self.running.join_next() => break self.finish(answer.ok()?),
                chunk = arrived, if is_reading => match chunk {
                    Some(Ok(chunk)) => if let Err(violation) = self.start(&chunk) {
                        break self.give_up(&violation);
                    },
                    Some(Err(_)) => return None,
                    None if self.received.is_empty() => self.request = None,
                    None => break self.give_up(&wire::MessageError::Malformed.into()),
                },
                is_alive = self.heartbeat.tick() => match is_reading {
                    // The sender has had an interval to end its request. It may be frozen.
                    true if self.stopping.is_terminated() => self.request = None,
                    true if !is_alive => break self.give_up(&Violation::Silence),
                    true | false => break FromNode::Heartbeat,
                },
                () = &mut self.stopping => {
                    self.heartbeat = Heartbeat::default();
                    break FromNode::Closing("the node is stopping".to_owned());
                }
            }
        };
        let mut chunk = Vec::new();
        wire::append(&first, &mut chunk);
        if !self.running.is_empty() {
            // A block completes many submissions at once. Let them finish, and send them together.
            tokio::task::yield_now().await;
        }
        while chunk.len() < CHUNK_BYTES
            && let Some(answer) = self.running.try_join_next()
        {
            wire::append(&self.finish(answer.ok()?), &mut chunk);
        }
        Some(chunk.into())
    }

    fn start(&mut self, chunk: &[u8]) -> Result<(), Violation> {
        self.heartbeat.note_message();
        self.received.extend_from_slice(chunk);
        while let Some(message) = wire::take(&mut self.received, wire::SUBMIT_BYTES_MAX)? {
            match message {
                ToNode::Heartbeat => {}
                ToNode::Submit(_) if self.running.len() >= wire::WINDOW => {
                    return Err(Violation::Window);
                }
                ToNode::Submit(submit) => {
                    let (cancel, cancelled) = oneshot::channel();
                    self.cancels.insert(submit.id, cancel);
                    self.running.spawn(self.server.answer(submit, cancelled));
                }
                ToNode::Cancel(id) => drop(self.cancels.remove(&id).map(|it| it.send(()))),
            }
        }
        Ok(())
    }

    fn finish(&mut self, answered: (u64, Answer)) -> FromNode {
        let (id, answer) = answered;
        self.cancels.remove(&id);
        FromNode::Answer(id, answer)
    }

    fn give_up(&mut self, violation: &Violation) -> FromNode {
        tracing::debug!(%violation, "closing a submission stream");
        self.request = None;
        FromNode::Closing(violation.to_string())
    }
}
