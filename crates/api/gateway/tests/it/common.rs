//! A mock cluster with fault injection: small servers that implement the node API over one shared
//! ledger.

use bytes::{Bytes, BytesMut};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::{Frame, Incoming};
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioIo};
use kanjo_api::{BatchSubmitResponse, ErrorBody, SubmitOutcome, frames};
use kanjo_client::TransactionBuilder;
use kanjo_http::submission_stream::{self as wire, Answer, FromNode, ToNode};
use kanjo_types::outcome::{Refusal, ResultCode};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::stored::decode_signed;
use kanjo_types::transaction::SignedTransaction;
use kanjo_types::{ChainId, Operation, TransactionId, UserId, codec};
use serde_json::json;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// The fault that a node injects into the next submission.
#[derive(Debug, Clone)]
pub enum Fault {
    /// Close the connection without recording anything.
    Drop,
    /// Record all transactions, then close the connection.
    RecordAndDrop,
    /// Respond with this status and error code.
    Respond(u16, &'static str),
    /// Respond with HTML, as a proxy would.
    Html(u16),
    /// Record all transactions and never respond.
    RecordAndHang,
    /// Record the first transaction and refuse the others with `no_leader`.
    RecordOne,
}

/// How the nodes treat submission streams.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Streaming {
    #[default]
    Served,
    /// Respond with 404, as an older version would.
    Unknown,
    /// Wait for the end of the request, as a proxy that buffers would.
    Buffered,
    /// Fall silent on the first stream, as if a firewall had forgotten its connection.
    FirstIsSilent,
}

#[derive(Default)]
pub struct ClusterState {
    /// The source of each event stream, oldest first.
    pub events: Vec<tokio::sync::mpsc::Sender<Bytes>>,
    /// A node that accepts queries but never responds.
    pub silent: Option<u16>,
    pub leader: Option<u16>,
    pub term: u64,
    pub recorded: BTreeMap<TransactionId, (SignedTransaction, u64)>,
    pub height: u64,
    /// Every body received, with the number of the node.
    pub bodies: Vec<(u16, Bytes)>,
    pub faults: BTreeMap<u16, VecDeque<Fault>>,
    /// The minimum heights that queries carried.
    pub at_least: Vec<u64>,
    /// The nodes that served queries.
    pub queried: Vec<u16>,
    pub apis: Vec<String>,
    /// The number of upcoming look-ups that find nothing.
    pub index_lags: u32,
    /// A transaction for which the whole request is refused.
    pub forbidden: Option<TransactionId>,
    /// What the nodes do with a request for a submission stream.
    pub streaming: Streaming,
    /// The number of submission streams that have been accepted, and of those that have ended.
    pub streams_opened: usize,
    pub streams_ended: usize,
    /// The number of submissions that came as requests of their own.
    pub unstreamed: usize,
}

pub struct Cluster {
    pub state: Arc<Mutex<ClusterState>>,
    nodes: Vec<JoinHandle<()>>,
}

type Body = BoxBody<Bytes, io::Error>;

fn full(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed()
}

fn response(status: u16, body: impl Into<Bytes>) -> Response<Body> {
    Response::builder().status(status).body(full(body)).expect("an answer")
}

fn error(status: u16, code: &str) -> Response<Body> {
    let body = ErrorBody::new(status, code, "A sentence.").with_field("here");
    response(status, serde_json::to_vec(&body).expect("json"))
}

impl Cluster {
    /// Starts `count` nodes, with node 0 as the leader.
    pub async fn start(count: u16) -> Self {
        let state = Arc::new(Mutex::new(ClusterState {
            leader: Some(0),
            term: 1,
            ..ClusterState::default()
        }));
        let mut nodes = Vec::new();
        for number in 0..count {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
            let url = format!("http://{}", listener.local_addr().expect("address"));
            state.lock().expect("lock").apis.push(url);
            nodes.push(tokio::spawn(serve(number, listener, state.clone())));
        }
        Self { state, nodes }
    }

    pub fn state(&self) -> MutexGuard<'_, ClusterState> {
        self.state.lock().expect("lock")
    }

    pub fn urls(&self) -> Vec<String> {
        self.state().apis.clone()
    }

    pub fn inject(&self, number: u16, fault: Fault) {
        self.state().faults.entry(number).or_default().push_back(fault);
    }

    pub fn set_leader(&self, leader: Option<u16>) {
        let mut state = self.state();
        state.leader = leader;
        state.term += 1;
    }

    /// Stops the node and closes its connections.
    pub fn kill(&self, number: u16) {
        self.nodes[usize::from(number)].abort();
    }
}

async fn serve(number: u16, listener: TcpListener, state: Arc<Mutex<ClusterState>>) {
    let mut connections = tokio::task::JoinSet::new();
    loop {
        let (stream, _) = listener.accept().await.expect("accept");
        let state = state.clone();
        connections.spawn(async move {
            let service = service_fn(|request| handle(number, state.clone(), request));
            let served = hyper::server::conn::http1::Builder::new();
            let _ = served.serve_connection(TokioIo::new(stream), service).await;
        });
    }
}

async fn handle(
    number: u16,
    state: Arc<Mutex<ClusterState>>,
    request: Request<Incoming>,
) -> Result<Response<Body>, io::Error> {
    let (parts, body) = request.into_parts();
    let path = parts.uri.path().to_owned();
    if path == wire::PATH {
        let streaming = state.lock().expect("lock").streaming;
        return match streaming {
            Streaming::Served | Streaming::FirstIsSilent => Ok(stream(number, state, body)),
            Streaming::Unknown => Ok(error(404, "unknown_path")),
            Streaming::Buffered => std::future::pending().await,
        };
    }
    if parts.method == Method::POST {
        let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
        state.lock().expect("lock").unstreamed += 1;
        let done = submit(number, &state, &body)?;
        match done {
            Some(done) => return Ok(done),
            None => std::future::pending::<()>().await,
        }
    }
    if state.lock().expect("lock").silent == Some(number) {
        std::future::pending::<()>().await;
    }
    let mut state = state.lock().expect("lock");
    if path == "/v1/cluster" {
        let leader = state.leader;
        let role = if leader == Some(number) { "leader" } else { "follower" };
        let nodes = state.apis.iter().enumerate();
        let nodes: Vec<_> =
            nodes.map(|(n, api)| json!({ "number": n, "kind": "executor", "api": api })).collect();
        let cluster = json!({
            "member": number, "role": role, "term": state.term, "leader": leader, "nodes": nodes,
        });
        return Ok(response(200, cluster.to_string()));
    }
    if let Some(height) = parts.headers.get("kanjo-at-least") {
        let height = height.to_str().expect("text").parse().expect("a number");
        state.at_least.push(height);
    }
    state.queried.push(number);
    if path == "/v1/stream/blocks" {
        return Ok(events(&mut state));
    }
    if path == "/v1/wallets/behind" && number == 0 {
        return Ok(error(503, "behind"));
    }
    if path != "/v1/transactions" {
        return Ok(response(200, format!("{number}{}", parts.uri)));
    }
    if state.index_lags > 0 {
        state.index_lags -= 1;
        return Ok(response(200, r#"{"outcomes":[]}"#));
    }
    let ids = parts.uri.query().and_then(|query| query.strip_prefix("ids=")).expect("ids");
    let ids = ids.split(',').map(|id| id.parse::<TransactionId>().expect("an id"));
    let found = ids.filter_map(|id| state.recorded.get(&id));
    let outcomes = found.map(|(signed, height)| recorded(signed, *height)).collect();
    Ok(response(200, serde_json::to_vec(&BatchSubmitResponse { outcomes }).expect("json")))
}

/// Serves a submission stream.
fn stream(number: u16, state: Arc<Mutex<ClusterState>>, request: Incoming) -> Response<Body> {
    let opened = {
        let mut state = state.lock().expect("lock");
        state.streams_opened += 1;
        state.streams_opened
    };
    let next = move |(mut request, mut received): (Incoming, BytesMut)| {
        let state = state.clone();
        async move {
            let Some(Ok(frame)) = request.frame().await else {
                state.lock().expect("lock").streams_ended += 1;
                return None;
            };
            if opened == 1 && state.lock().expect("lock").streaming == Streaming::FirstIsSilent {
                std::future::pending::<()>().await;
            }
            received.extend_from_slice(frame.data_ref().expect("data"));
            let answers = answers(number, &state, &mut received).await;
            Some((answers.map(Frame::data), (request, received)))
        }
    };
    let answers = futures_util::stream::unfold((request, BytesMut::new()), next);
    Response::new(BodyExt::boxed(http_body_util::StreamBody::new(answers)))
}

async fn answers(
    number: u16,
    state: &Mutex<ClusterState>,
    received: &mut BytesMut,
) -> io::Result<Bytes> {
    let mut out = Vec::new();
    wire::append(&FromNode::Heartbeat, &mut out);
    while let Some(message) = wire::take(received, wire::SUBMIT_BYTES_MAX).expect("a message") {
        if let ToNode::Submit(wire::Submit { id, frames, .. }) = message
            && let Some(response) = submit(number, state, &frames.into())?
        {
            let (head, body) = response.into_parts();
            let answer = Answer::of(head.status, &head.headers, body.collect().await?.to_bytes());
            wire::append(&FromNode::Answer(id, answer), &mut out);
        }
    }
    Ok(out.into())
}

/// Returns a stream of what the test sends to [`ClusterState::events`].
fn events(state: &mut ClusterState) -> Response<Body> {
    let (sender, receiver) = tokio::sync::mpsc::channel(1);
    state.events.push(sender);
    let events = futures_util::stream::unfold(receiver, |mut receiver| async move {
        receiver.recv().await.map(|bytes| (Ok(Frame::data(bytes)), receiver))
    });
    let body = http_body_util::StreamBody::new(events);
    Response::builder()
        .header("content-type", "text/event-stream")
        .body(BodyExt::boxed(body))
        .expect("an answer")
}

fn submit(
    number: u16,
    state: &Mutex<ClusterState>,
    body: &Bytes,
) -> Result<Option<Response<Body>>, io::Error> {
    let state = &mut *state.lock().expect("lock");
    state.bodies.push((number, body.clone()));
    let fault = state.faults.entry(number).or_default().pop_front();
    let ranges = frames::split(body).expect("frames").into_iter();
    let all: Vec<SignedTransaction> =
        ranges.map(|range| decode_signed(&body[range]).expect("canonical").0).collect();
    if all.iter().any(|one| Some(one.body.id()) == state.forbidden) {
        return Ok(Some(error(403, "forbidden")));
    }
    let no_leader =
        || SubmitOutcome::Refused { refusal: Refusal::NoLeader, field: "node".to_owned() };
    let outcomes: Vec<SubmitOutcome> = match fault {
        Some(Fault::Drop) => return Err(io::Error::other("dropped")),
        Some(Fault::Respond(status, code)) => return Ok(Some(error(status, code))),
        Some(Fault::Html(status)) => return Ok(Some(response(status, "<html>a proxy</html>"))),
        _ if state.leader != Some(number) => return Ok(Some(error(503, "no_leader"))),
        Some(Fault::RecordOne) => {
            let outcomes = all.iter().enumerate();
            outcomes
                .map(|(at, one)| if at == 0 { state.record(one) } else { no_leader() })
                .collect()
        }
        _ => all.iter().map(|one| state.record(one)).collect(),
    };
    match fault {
        Some(Fault::RecordAndDrop) => return Err(io::Error::other("dropped")),
        Some(Fault::RecordAndHang) => return Ok(None),
        _ => {}
    }
    Ok(Some(response(200, codec::to_bytes(&BatchSubmitResponse { outcomes }))))
}

impl ClusterState {
    fn record(&mut self, signed: &SignedTransaction) -> SubmitOutcome {
        let id = signed.body.id();
        if self.recorded.contains_key(&id) {
            return SubmitOutcome::Refused {
                refusal: Refusal::AlreadyUsed,
                field: "id".to_owned(),
            };
        }
        self.height += 1;
        self.recorded.insert(id, (signed.clone(), self.height));
        recorded(signed, self.height)
    }
}

pub fn recorded(signed: &SignedTransaction, height: u64) -> SubmitOutcome {
    SubmitOutcome::Recorded {
        id: signed.body.id(),
        height,
        position: 3,
        result: ResultCode::Ok,
        failed_operation: None,
        replayed: false,
    }
}

pub fn payment() -> SignedTransaction {
    let key = SecretKey::from_seed(KeyKind::Ed25519, [1; 32]).expect("key");
    TransactionBuilder::new(ChainId::default(), UserId::default())
        .operation(Operation::CreateWallet { owner: UserId::default(), number: 0 })
        .sign(&key)
        .expect("signed")
}

pub fn framed(all: &[SignedTransaction]) -> Bytes {
    let mut bytes = Vec::new();
    all.iter().for_each(|one| frames::append(&codec::to_bytes(one), &mut bytes));
    bytes.into()
}

/// A plain HTTP client.
pub struct Http(Client<HttpConnector, Full<Bytes>>);

impl Http {
    pub fn new() -> Self {
        Self(Client::builder(TokioExecutor::new()).build_http())
    }

    /// Returns a client that sends all its requests on one HTTP/2 connection.
    pub fn http2() -> Self {
        Self(Client::builder(TokioExecutor::new()).http2_only(true).build_http())
    }

    pub async fn open(
        &self,
        method: &str,
        url: String,
        kind: &str,
        body: Bytes,
    ) -> Response<Incoming> {
        let request = Request::builder()
            .method(method)
            .uri(url)
            .header("content-type", kind)
            .body(Full::new(body))
            .expect("a request");
        self.0.request(request).await.expect("an answer")
    }

    pub async fn call(&self, method: &str, url: String, kind: &str, body: Bytes) -> (u16, Bytes) {
        let response = self.open(method, url, kind, body).await;
        let status = response.status().as_u16();
        (status, response.into_body().collect().await.expect("a body").to_bytes())
    }

    pub async fn get(&self, url: String) -> (u16, String) {
        let (status, body) = self.call("GET", url, "text/plain", Bytes::new()).await;
        (status, String::from_utf8_lossy(&body).into_owned())
    }
}
