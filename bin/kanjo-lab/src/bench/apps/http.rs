//! An asynchronous HTTPS load generator. It shares its cores with the servers, so it runs on one
//! thread: a thread per connection would cost more than the requests.

use bytes::Bytes;
use futures_util::future::try_join_all;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue};
use hyper::{Request, Response, StatusCode, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo};
use kanjo_auth::rustls::client::Resumption;
use kanjo_cli_devnet::load::{Outcome, histogram};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_client::{ApiKey, ClientAuth};
use serde::Serialize;
use std::cell::RefCell;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;
use tokio::net::TcpSocket;
use tokio::runtime::Runtime;
use tokio_rustls::TlsConnector;

/// What tells one client from the others at a server.
#[derive(Clone)]
pub struct Identity {
    /// The name of its credential.
    pub name: String,
    pub key: ApiKey,
    /// The source address of its connections.
    pub address: Ipv4Addr,
}

/// How a client connects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// One HTTP/1.1 connection, which is kept alive.
    Http1,
    /// One HTTP/2 connection.
    Http2,
    /// An HTTP/1.1 connection for each request, with a full TLS handshake.
    Reconnect,
}

/// A request that lacks only its target and its credential.
pub type Post = Request<Full<Bytes>>;

/// Returns a request with a JSON body, and with an `Idempotency-Key` header if one is given.
pub fn json_post(body: &impl Serialize, idempotency_key: Option<&str>) -> CliResult<Post> {
    let mut request = Request::post("/").header(CONTENT_TYPE, "application/json");
    if let Some(key) = idempotency_key {
        request = request.header("idempotency-key", key);
    }
    request.body(serde_json::to_vec(body).map_err(failed)?.into()).map_err(failed)
}

/// Returns the error for a request that did not get the expected response.
pub fn failed(error: impl std::fmt::Display) -> CliError {
    CliError::new("bench", format!("a request failed: {error}"))
}

/// Clients that each have one request in flight. They connect with their first request.
pub struct HttpClients {
    clients: Vec<HttpClient>,
    runtime: Runtime,
}

impl HttpClients {
    /// Spreads the `identities` evenly over the `servers`, whose certificates are from `ca`.
    pub fn new(
        identities: &[Identity],
        servers: &[String],
        ca: &Path,
        protocol: Protocol,
    ) -> CliResult<Self> {
        let mut tls = ClientAuth { ca: Some(ca.to_owned()), ..ClientAuth::default() }.tls()?;
        let alpn = if protocol == Protocol::Http2 { "h2" } else { "http/1.1" };
        (tls.alpn_protocols, tls.resumption) = (vec![alpn.into()], Resumption::disabled());
        let tls = TlsConnector::from(Arc::new(tls));
        let client = |(identity, url): (&Identity, &String)| {
            let host = url.trim_start_matches("https://");
            Ok(HttpClient {
                source: identity.address,
                authorization: identity.key.header(),
                server: host.parse().map_err(failed)?,
                host: host.parse().map_err(failed)?,
                tls: tls.clone(),
                protocol,
                sender: None,
            })
        };
        let clients = identities.iter().zip(servers.iter().cycle()).map(client);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        Ok(Self { clients: clients.collect::<CliResult<_>>()?, runtime: runtime.map_err(failed)? })
    }

    /// Sends each request once, to `path`, through the next client that is free.
    ///
    /// # Errors
    /// Fails unless every response has status 200.
    pub fn post_all(&mut self, path: &str, posts: Vec<Post>) -> CliResult<Outcome> {
        let payments = posts.len() as u64;
        let (posts, latency_us) = (RefCell::new(posts.into_iter()), RefCell::new(histogram()?));
        let next = || posts.borrow_mut().next();
        let work = async |client: &mut HttpClient| {
            let uri = client.uri(path)?;
            while let Some(mut post) = next() {
                let start = Instant::now();
                *post.uri_mut() = uri.clone();
                client.send(post).await?;
                let us = u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX);
                latency_us.borrow_mut().saturating_record(us.max(1));
            }
            CliResult::Ok(())
        };
        let start = Instant::now();
        self.runtime.block_on(try_join_all(self.clients.iter_mut().map(work)))?;
        let (elapsed, latency_us) = (start.elapsed(), latency_us.into_inner());
        Ok(Outcome { elapsed, payments, failed: 0, first_failure: None, latency_us })
    }
}

struct HttpClient {
    source: Ipv4Addr,
    authorization: HeaderValue,
    server: SocketAddr,
    host: HeaderValue,
    tls: TlsConnector,
    protocol: Protocol,
    sender: Option<Sender>,
}

impl HttpClient {
    fn uri(&self, path: &str) -> CliResult<Uri> {
        let uri = match self.protocol {
            Protocol::Http2 => format!("https://{}{path}", self.server).parse(),
            Protocol::Http1 | Protocol::Reconnect => path.parse(),
        };
        uri.map_err(failed)
    }

    async fn connect(&self) -> Result<Sender, Box<dyn std::error::Error>> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((self.source, 0).into())?;
        let socket = socket.connect(self.server).await?;
        socket.set_nodelay(true)?;
        let io = TokioIo::new(self.tls.connect(self.server.ip().into(), socket).await?);
        if self.protocol == Protocol::Http2 {
            let (sender, connection) = http2::handshake(TokioExecutor::new(), io).await?;
            tokio::spawn(connection);
            return Ok(Sender::Http2(sender));
        }
        let (sender, connection) = http1::handshake(io).await?;
        tokio::spawn(connection);
        Ok(Sender::Http1(sender))
    }

    async fn send(&mut self, mut post: Post) -> CliResult {
        let mut sender = match self.sender.take() {
            Some(sender) => sender,
            None => self.connect().await.map_err(failed)?,
        };
        post.headers_mut().insert(AUTHORIZATION, self.authorization.clone());
        if self.protocol != Protocol::Http2 {
            post.headers_mut().insert(HOST, self.host.clone());
        }
        let response = sender.send(post).await.map_err(failed)?;
        let status = response.status();
        let body = response.into_body().collect().await.map_err(failed)?.to_bytes();
        if status != StatusCode::OK {
            return Err(failed(format_args!("{status} {}", String::from_utf8_lossy(&body))));
        }
        self.sender = (self.protocol != Protocol::Reconnect).then_some(sender);
        Ok(())
    }
}

enum Sender {
    Http1(http1::SendRequest<Full<Bytes>>),
    Http2(http2::SendRequest<Full<Bytes>>),
}

impl Sender {
    async fn send(&mut self, request: Post) -> hyper::Result<Response<Incoming>> {
        match self {
            Self::Http1(sender) => {
                sender.ready().await?;
                sender.send_request(request).await
            }
            Self::Http2(sender) => sender.send_request(request).await,
        }
    }
}
