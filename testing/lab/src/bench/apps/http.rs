//! An asynchronous HTTP load generator. It shares its cores with the servers, so it runs on one
//! thread: a thread per connection would cost more than the requests.

use bytes::Bytes;
use futures_util::future::try_join_all;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::{http1, http2};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use kanjo_cli_devnet::load::{Outcome, histogram};
use kanjo_cli_kit::error::{CliError, CliResult};
use std::cell::RefCell;
use std::time::Instant;
use tokio::net::TcpStream;

/// Concurrent requests on one HTTP/2 connection.
const STREAMS: usize = 64;

/// How requests are sent.
#[derive(Clone, Copy)]
pub struct Endpoint<'a> {
    /// The server, as `http://ADDRESS`.
    pub url: &'a str,
    /// The path to post to.
    pub path: &'a str,
    /// The API key, if the server needs one.
    pub key: Option<&'a str>,
    /// Whether to use HTTP/2 instead of a connection per concurrent request.
    pub is_http2: bool,
    /// Number of requests in flight.
    pub concurrency: usize,
}

enum Sender {
    Http1(http1::SendRequest<Full<Bytes>>),
    Http2(http2::SendRequest<Full<Bytes>>),
}

fn failed(error: impl std::fmt::Display) -> CliError {
    CliError::new("bench", format!("a request failed: {error}"))
}

impl Endpoint<'_> {
    /// Posts each JSON body once.
    ///
    /// # Errors
    /// Fails unless every response has status 200.
    pub fn post_all(&self, bodies: Vec<Bytes>) -> CliResult<Outcome> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let payments = bodies.len() as u64;
        let (bodies, latency_us) = (RefCell::new(bodies.into_iter()), RefCell::new(histogram()?));
        let next = || bodies.borrow_mut().next();
        let work = async |mut sender: Sender| {
            while let Some(body) = next() {
                let start = Instant::now();
                self.post(&mut sender, body).await?;
                let us = u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX);
                latency_us.borrow_mut().saturating_record(us.max(1));
            }
            CliResult::Ok(())
        };
        let elapsed = runtime.map_err(failed)?.block_on(async {
            let senders = self.connect().await?;
            let start = Instant::now();
            try_join_all(senders.into_iter().map(work)).await?;
            CliResult::Ok(start.elapsed())
        })?;
        let latency_us = latency_us.into_inner();
        Ok(Outcome { elapsed, payments, failed: 0, first_failure: None, latency_us })
    }

    fn address(&self) -> &str {
        self.url.trim_start_matches("http://")
    }

    /// Returns a sender for each request in flight.
    async fn connect(&self) -> CliResult<Vec<Sender>> {
        let mut senders = Vec::new();
        while senders.len() < self.concurrency {
            let socket = TcpStream::connect(self.address()).await.map_err(failed)?;
            socket.set_nodelay(true).map_err(failed)?;
            let io = TokioIo::new(socket);
            if self.is_http2 {
                let handshake = http2::handshake(TokioExecutor::new(), io).await;
                let (sender, connection) = handshake.map_err(failed)?;
                tokio::spawn(connection);
                let streams = STREAMS.min(self.concurrency - senders.len());
                senders.extend(std::iter::repeat_n(sender, streams).map(Sender::Http2));
            } else {
                let (sender, connection) = http1::handshake(io).await.map_err(failed)?;
                tokio::spawn(connection);
                senders.push(Sender::Http1(sender));
            }
        }
        Ok(senders)
    }

    async fn post(&self, sender: &mut Sender, body: Bytes) -> CliResult {
        let mut request = match sender {
            Sender::Http1(_) => Request::post(self.path).header(HOST, self.address()),
            Sender::Http2(_) => Request::post(format!("{}{}", self.url, self.path)),
        };
        if let Some(key) = self.key {
            request = request.header(AUTHORIZATION, format!("Bearer {key}"));
        }
        let request = request.header(CONTENT_TYPE, "application/json").body(Full::new(body));
        let response = sender.send(request.map_err(failed)?).await.map_err(failed)?;
        let status = response.status();
        let body = response.into_body().collect().await.map_err(failed)?.to_bytes();
        if status != StatusCode::OK {
            return Err(failed(format_args!("{status} {}", String::from_utf8_lossy(&body))));
        }
        Ok(())
    }
}

impl Sender {
    async fn send(
        &mut self,
        request: Request<Full<Bytes>>,
    ) -> hyper::Result<Response<hyper::body::Incoming>> {
        match self {
            Self::Http1(sender) => {
                sender.ready().await?;
                sender.send_request(request).await
            }
            Self::Http2(sender) => sender.send_request(request).await,
        }
    }
}
