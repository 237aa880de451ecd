//! Ethereum's JSON-RPC over a WebSocket, with `eth_subscribe`, at nodes and gateways alike.
//!
//! Each message becomes a `POST /v1/eth` at this server. A subscription is a cursor, the hash of
//! the last block that it has covered, and one long poll of `kanjo_poll` advances all of a
//! socket's. Nodes thus keep nothing, and a subscription at a gateway survives the loss of a node.
//!
//! # Invariants
//! - A subscription gets the events of every later block once and in order, or its socket is closed
//!   with the reason. A slow client only falls behind.
//! - Nothing is sent once the socket's credential is revoked or has expired.
//! - A message that waits to be sent counts against the memory for responses.

use axum::Extension;
use axum::body::Body;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use futures_util::{SinkExt as _, StreamExt as _};
use kanjo_api::ErrorBody;
use kanjo_auth::Principal;
use kanjo_http::ApiError;
use kanjo_http::server::{Dispatcher, Socket, Upgrade};
use kanjo_limits::{Lease, RequestKind};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{CloseCode, Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Bytes, Error, Message};

/// Maximum size of a client's message, in bytes. The largest transaction fits, in hexadecimal.
const MESSAGE_BYTES_MAX: usize = 288 << 10;
/// Size of a socket's buffers, and of the frames in which a large message is sent, in bytes.
const BUFFER_BYTES: usize = 16 << 10;
/// Maximum size of the parameters of a subscription, in bytes.
const PARAMS_BYTES_MAX: usize = 20 << 10;
/// Maximum size of a response, in bytes. A node's own limits are lower.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// The number of open calls at which a socket reads no further message.
const CALLS_MAX: usize = 32;
const SUBSCRIPTIONS_MAX: usize = 32;
/// The pause before a poll, so that a busy ledger's blocks are read several at a time.
const POLL_PAUSE: Duration = Duration::from_millis(50);
/// The pause before a poll is repeated, and the number of attempts. They outlast an election.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const ATTEMPTS_MAX: usize = 40;
/// Interval at which the credential of an idle socket is checked.
const TICK: Duration = Duration::from_secs(1);
/// The number of ticks without a frame from the client after which it is pinged, and given up.
const PING_TICKS: u32 = 30;
const SILENT_TICKS_MAX: u32 = 90;

const REFUSED: i32 = -32000;
const UNAVAILABLE: i32 = -32002;
const LIMIT_EXCEEDED: i32 = -32005;
const INVALID_PARAMS: i32 = -32602;

/// Opens a WebSocket (RFC 6455) for Ethereum's JSON-RPC. It has every method of `POST /v1/eth`, and
/// `eth_subscribe` for `newHeads` and `logs`. It counts as a stream.
#[utoipa::path(get, path = "/v1/eth", tag = "contracts", operation_id = "open_ethereum_socket",
    responses((status = 101, description = "The socket is open.")))]
pub(crate) async fn open(
    Extension(client): Extension<Principal>,
    upgrade: Option<Extension<Upgrade>>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let has = |name, value: &[u8]| {
        headers.get(name).is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(value))
    };
    let is_handshake =
        has(header::UPGRADE, b"websocket") && has(header::SEC_WEBSOCKET_VERSION, b"13");
    let key = headers.get(header::SEC_WEBSOCKET_KEY).filter(|_| is_handshake);
    let Some((key, Extension(upgrade))) = key.zip(upgrade) else {
        let message = "Send JSON-RPC with POST, or open a WebSocket of version 13 over HTTP/1.1.";
        return Err(ApiError::bad_request(message, "upgrade"));
    };
    upgrade.accept(client, serve);
    let accept = [(header::SEC_WEBSOCKET_ACCEPT, derive_accept_key(key.as_bytes()))];
    Ok((StatusCode::SWITCHING_PROTOCOLS, [(header::UPGRADE, "websocket")], accept).into_response())
}

/// What a session must know of a call.
#[derive(Deserialize)]
struct Call {
    id: Option<Box<RawValue>>,
    method: String,
    params: Option<Box<RawValue>>,
}

#[derive(Deserialize)]
struct Id {
    id: Option<Box<RawValue>>,
}

#[derive(Serialize, Deserialize)]
struct Failure {
    code: i32,
    message: String,
}

impl Failure {
    fn new(code: i32, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    fn response(&self, id: &RawValue) -> String {
        format!(r#"{{"jsonrpc":"2.0","id":{id},"error":{}}}"#, json!(self))
    }
}

fn success(id: &RawValue, result: &Value) -> String {
    format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{result}}}"#)
}

#[derive(Serialize)]
struct Subscription {
    /// The parameters of `eth_subscribe`.
    params: Box<RawValue>,
    /// The cursor; `None` to ask for the first.
    after: Option<String>,
}

/// The result of `kanjo_poll`.
#[derive(Deserialize)]
struct Page {
    /// The next cursor of each subscription.
    cursors: Vec<String>,
    /// The index of each event's subscription, and the event.
    events: Vec<(usize, Box<RawValue>)>,
}

#[derive(Deserialize)]
struct PollResponse {
    result: Option<Page>,
    error: Option<Failure>,
}

fn poll_request<'a>(subscriptions: impl IntoIterator<Item = &'a Subscription>) -> Bytes {
    let list = serde_json::to_string(&Vec::from_iter(subscriptions)).unwrap_or_default();
    format!(r#"{{"jsonrpc":"2.0","id":0,"method":"kanjo_poll","params":[{list}]}}"#).into()
}

/// Returns the body of a response, or its problem as a JSON-RPC error.
async fn body_of(response: Response) -> Result<Bytes, Failure> {
    let status = response.status();
    let body = axum::body::to_bytes(response.into_body(), RESPONSE_BYTES_MAX).await;
    let body = body.map_err(|error| Failure::new(UNAVAILABLE, error.to_string()))?;
    let code = match status.as_u16() {
        200..300 => return Ok(body),
        413 | 429 => LIMIT_EXCEEDED,
        408 | 410 | 421 | 500.. => UNAVAILABLE,
        _ => REFUSED,
    };
    let problem = serde_json::from_slice::<ErrorBody>(&body);
    Err(Failure::new(
        code,
        problem.map_or(status.to_string(), |it| format!("{}: {}", it.code, it.detail)),
    ))
}

async fn page_of(response: Response, server: &Dispatcher) -> Result<(Page, Lease), Failure> {
    let body = body_of(response).await?;
    match serde_json::from_slice(&body) {
        Ok(PollResponse { result: Some(page), .. }) => Ok((page, server.hold(body.len()))),
        Ok(PollResponse { error: Some(failure), .. }) => Err(failure),
        _ => Err(Failure::new(REFUSED, "the node's response is malformed")),
    }
}

/// The result of a session's task.
enum Completion {
    /// The response to a call or batch; empty if it needs none.
    Response(String, Lease),
    /// A call of `eth_subscribe`, with its id.
    Subscribed(Box<RawValue>, Result<Subscription, Failure>),
    /// A poll for the subscriptions with these ids.
    Polled(Vec<String>, Result<(Page, Lease), Failure>),
}

async fn forward(server: Arc<Dispatcher>, message: Bytes) -> Completion {
    let text = match body_of(server.post(Body::from(message.clone())).await).await {
        Ok(body) => String::from_utf8_lossy(&body).into_owned(),
        Err(failure) => match serde_json::from_slice::<Vec<Id>>(&message) {
            Ok(batch) => {
                // A node refuses a batch of more than 100 calls.
                let ids = batch.iter().take(100).filter_map(|call| call.id.as_deref());
                format!("[{}]", Vec::from_iter(ids.map(|id| failure.response(id))).join(","))
            }
            Err(_) => {
                let id = serde_json::from_slice::<Id>(&message).ok().and_then(|call| call.id);
                failure.response(id.as_deref().unwrap_or(RawValue::NULL))
            }
        },
    };
    let lease = server.hold(text.len());
    Completion::Response(text, lease)
}

async fn subscribe(
    server: Arc<Dispatcher>,
    id: Box<RawValue>,
    params: Box<RawValue>,
) -> Completion {
    let new = Subscription { params, after: None };
    let page = page_of(server.post(poll_request([&new]).into()).await, &server).await;
    Completion::Subscribed(
        id,
        page.map(|(mut page, _)| Subscription { after: page.cursors.pop(), ..new }),
    )
}

async fn poll(server: Arc<Dispatcher>, ids: Vec<String>, request: Bytes) -> Completion {
    let (mut pause, mut attempts) = (POLL_PAUSE, 0);
    loop {
        tokio::time::sleep(pause).await;
        (pause, attempts) = (RETRY_PAUSE, attempts + 1);
        match page_of(server.poll(request.clone().into()).await, &server).await {
            Err(Failure { code: UNAVAILABLE | LIMIT_EXCEEDED, .. }) if attempts < ATTEMPTS_MAX => {}
            page => return Completion::Polled(ids, page),
        }
    }
}

/// The frame with which the server closes a socket, or `None` if it is closed already.
type End = Option<CloseFrame>;

fn close(code: CloseCode, reason: &str) -> End {
    // A control frame has at most 125 bytes.
    let reason = reason.get(..reason.floor_char_boundary(120)).unwrap_or_default();
    Some(CloseFrame { code, reason: reason.into() })
}

struct Session {
    socket: WebSocketStream<Socket>,
    server: Arc<Dispatcher>,
    /// Tasks make progress while a send waits, so none keeps a permit from other clients.
    tasks: JoinSet<Completion>,
    /// Each with the lease of its memory.
    subscriptions: BTreeMap<String, (Subscription, Lease)>,
    /// The number of subscriptions so far.
    subscribed: u128,
    is_polling: bool,
    silent_ticks: u32,
}

async fn serve(socket: Socket, server: Arc<Dispatcher>) {
    let config = WebSocketConfig::default()
        .read_buffer_size(BUFFER_BYTES)
        .write_buffer_size(BUFFER_BYTES)
        .max_message_size(Some(MESSAGE_BYTES_MAX))
        .max_frame_size(Some(MESSAGE_BYTES_MAX));
    let _buffers = server.hold(MESSAGE_BYTES_MAX + 2 * BUFFER_BYTES);
    let socket = WebSocketStream::from_raw_socket(socket, Role::Server, Some(config)).await;
    let (tasks, subscriptions, subscribed, is_polling, silent_ticks) = Default::default();
    let mut session =
        Session { socket, server, tasks, subscriptions, subscribed, is_polling, silent_ticks };
    let Err(end) = session.run().await;
    session.tasks.abort_all();
    // The client may be gone.
    let _ = session.socket.close(end).await;
}

impl Session {
    async fn run(&mut self) -> Result<std::convert::Infallible, End> {
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let has_room = self.tasks.len() < CALLS_MAX;
            tokio::select! {
                message = self.socket.next(), if has_room => self.on_message(message).await?,
                Some(completion) = self.tasks.join_next() => {
                    let completion = completion.map_err(|_| close(CloseCode::Error, "a call has failed"))?;
                    self.on_completion(completion).await?;
                }
                _ = ticks.tick() => self.on_tick().await?,
            }
            self.socket.flush().await.or(Err(None))?;
            if !self.is_polling && !self.subscriptions.is_empty() {
                let ids = self.subscriptions.keys().cloned().collect();
                let request = poll_request(self.subscriptions.values().map(|(it, _)| it));
                self.tasks.spawn(poll(self.server.clone(), ids, request));
                self.is_polling = true;
            }
        }
    }

    fn check_credential(&self) -> Result<(), End> {
        let invalid = || close(CloseCode::Policy, "the credential is no longer valid");
        self.server.is_valid().then_some(()).ok_or_else(invalid)
    }

    /// Sends a message in fragments, because the socket's buffer would keep the size of the
    /// largest.
    async fn send(&mut self, text: String) -> Result<(), End> {
        self.check_credential()?;
        let (mut rest, mut kind) = (Bytes::from(text), Data::Text);
        while !rest.is_empty() {
            let fragment = rest.split_to(rest.len().min(BUFFER_BYTES));
            let frame = Frame::message(fragment, OpCode::Data(kind), rest.is_empty());
            self.socket.feed(Message::Frame(frame)).await.or(Err(None))?;
            kind = Data::Continue;
        }
        Ok(())
    }

    /// Counts a message that becomes no request against the client's rate.
    fn charge(&self) -> Result<(), End> {
        let charged = self.server.caller().begin(RequestKind::Query, Instant::now());
        charged.map(drop).map_err(|_| close(CloseCode::Policy, "too many messages"))
    }

    async fn on_tick(&mut self) -> Result<(), End> {
        self.check_credential()?;
        self.silent_ticks += 1;
        match self.silent_ticks {
            PING_TICKS => self.socket.feed(Message::Ping(Bytes::new())).await.or(Err(None)),
            SILENT_TICKS_MAX => Err(close(CloseCode::Policy, "no answer to a ping")),
            _ => Ok(()),
        }
    }

    async fn on_message(&mut self, message: Option<Result<Message, Error>>) -> Result<(), End> {
        self.silent_ticks = 0;
        let message = match message {
            Some(Ok(message @ (Message::Text(_) | Message::Binary(_)))) => message.into_data(),
            Some(Ok(Message::Close(_))) | None => return Err(None),
            Some(Ok(_)) => return self.charge(),
            Some(Err(Error::Capacity(_))) => {
                return Err(close(CloseCode::Size, "a message may have 288 KiB"));
            }
            Some(Err(error)) => return Err(close(CloseCode::Protocol, &error.to_string())),
        };
        let call = serde_json::from_slice(&message).ok();
        let response = match call {
            Some(Call { id: Some(id), method, params }) if method == "eth_subscribe" => {
                if let Some(params) = params.filter(|it| it.get().len() <= PARAMS_BYTES_MAX) {
                    self.tasks.spawn(subscribe(self.server.clone(), id, params));
                    return Ok(());
                }
                Failure::new(INVALID_PARAMS, "invalid params: none, or more than 20 KiB")
                    .response(&id)
            }
            Some(Call { id: Some(id), method, params }) if method == "eth_unsubscribe" => {
                match params.and_then(|it| serde_json::from_str::<[String; 1]>(it.get()).ok()) {
                    Some([name]) => {
                        success(&id, &json!(self.subscriptions.remove(&name).is_some()))
                    }
                    None => {
                        Failure::new(INVALID_PARAMS, "invalid params: expected an id").response(&id)
                    }
                }
            }
            _ => {
                self.tasks.spawn(forward(self.server.clone(), message));
                return Ok(());
            }
        };
        self.charge()?;
        self.send(response).await
    }

    async fn on_completion(&mut self, completion: Completion) -> Result<(), End> {
        match completion {
            Completion::Response(text, _lease) => self.send(text).await,
            Completion::Subscribed(id, Err(failure)) => self.send(failure.response(&id)).await,
            Completion::Subscribed(id, Ok(_)) if self.subscriptions.len() >= SUBSCRIPTIONS_MAX => {
                let failure = Failure::new(LIMIT_EXCEEDED, "a socket may have 32 subscriptions");
                self.send(failure.response(&id)).await
            }
            Completion::Subscribed(id, Ok(subscription)) => {
                self.subscribed += 1;
                let name = format!("{:#x}", self.subscribed);
                let lease = self.server.hold(2 * subscription.params.get().len());
                self.subscriptions.insert(name.clone(), (subscription, lease));
                self.send(success(&id, &json!(name))).await
            }
            Completion::Polled(_, Err(failure)) => Err(close(CloseCode::Again, &failure.message)),
            Completion::Polled(names, Ok((page, _lease))) => {
                self.is_polling = false;
                for (name, cursor) in names.iter().zip(page.cursors) {
                    if let Some((subscription, _)) = self.subscriptions.get_mut(name) {
                        subscription.after = Some(cursor);
                    }
                }
                for (index, event) in page.events {
                    let Some(name) =
                        names.get(index).filter(|it| self.subscriptions.contains_key(*it))
                    else {
                        continue;
                    };
                    let params = format!(r#"{{"subscription":"{name}","result":{event}}}"#);
                    self.send(format!(
                        r#"{{"jsonrpc":"2.0","method":"eth_subscription","params":{params}}}"#
                    ))
                    .await?;
                }
                Ok(())
            }
        }
    }
}
