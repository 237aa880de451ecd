//! The upgrade of an HTTP/1.1 connection to a WebSocket, whose messages stand for requests.
//!
//! # Invariants
//! - A session runs in its connection's task and counts as a stream, so eviction, the write timeout
//!   and shutdown apply to it.
//! - A client's message is admitted, limited and logged as a `POST` with the URL and the headers of
//!   the handshake would be.

use super::connections::Connection;
use super::guard::{Guard, guard};
use super::limits::caller_of;
use axum::body::Body;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, Uri, header};
use axum::response::Response;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use kanjo_auth::routes::ETHEREUM_PATH;
use kanjo_auth::{Pass, Peer, Principal};
use kanjo_limits::{Caller, Lease};
use std::sync::{Arc, OnceLock};

/// The socket of an upgraded connection.
pub type Socket = TokioIo<Upgraded>;

/// The place for the handshake's pass, which the guard fills once the response is known.
pub(super) type PassCell = Arc<OnceLock<Pass>>;

/// A request that can upgrade its connection. Its handler finds this in the extensions.
#[derive(Clone)]
pub struct Upgrade {
    guard: Arc<Guard>,
    uri: Uri,
    headers: HeaderMap,
    peer: Peer,
    connection: Arc<Connection>,
    upgraded: OnUpgrade,
    pass: PassCell,
}

impl Upgrade {
    /// Adds an upgrade to a handshake, before the gate removes its credential.
    pub(super) fn offer(guard: &Arc<Guard>, request: &mut Parts) -> Option<PassCell> {
        if request.method != Method::GET || request.uri.path() != ETHEREUM_PATH {
            return None;
        }
        let mut headers = request.headers.clone();
        for name in [header::CONNECTION, header::UPGRADE, header::CONTENT_LENGTH] {
            headers.remove(name);
        }
        let (extensions, pass) = (&mut request.extensions, PassCell::default());
        let upgrade = Self {
            guard: guard.clone(),
            uri: request.uri.clone(),
            headers,
            peer: *extensions.get()?,
            connection: extensions.get().cloned()?,
            upgraded: extensions.remove()?,
            pass: pass.clone(),
        };
        extensions.insert(upgrade);
        Some(pass)
    }

    /// Runs `session` for `client` once the handler's response with status 101 has been sent.
    pub fn accept<F: Future<Output = ()> + Send>(
        self,
        client: Principal,
        session: impl FnOnce(Socket, Arc<Dispatcher>) -> F + Send + 'static,
    ) {
        let Self { guard, uri, headers, peer, connection: own, upgraded, pass } = self;
        let (caller, connection) = (caller_of(&own, &client, &headers), own.for_messages());
        let dispatcher = Dispatcher { guard, uri, headers, peer, connection, pass, client, caller };
        own.continue_with(Box::pin(async move {
            if let Ok(socket) = upgraded.await {
                session(TokioIo::new(socket), Arc::new(dispatcher)).await;
            }
        }));
    }
}

/// Makes the requests of a session at its own server.
pub struct Dispatcher {
    guard: Arc<Guard>,
    uri: Uri,
    headers: HeaderMap,
    peer: Peer,
    connection: Arc<Connection>,
    pass: PassCell,
    client: Principal,
    caller: Caller,
}

fn post(uri: Uri, headers: HeaderMap, json: Body) -> Request {
    let mut request = Request::new(json);
    (*request.method_mut(), *request.uri_mut(), *request.headers_mut()) =
        (Method::POST, uri, headers);
    request
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    request
}

impl Dispatcher {
    /// Makes a request that the client has asked for.
    pub async fn post(&self, json: Body) -> Response {
        let mut request = post(self.uri.clone(), self.headers.clone(), json);
        request.extensions_mut().insert(self.peer);
        request.extensions_mut().insert(self.connection.clone());
        Box::pin(guard(self.guard.clone(), request)).await
    }

    /// Makes a request with the client's rights that is part of the stream: it is neither logged
    /// nor counted again. The session must check that it [is still valid](Self::is_valid).
    pub async fn poll(&self, json: Body) -> Response {
        let mut request = post(Uri::from_static(ETHEREUM_PATH), HeaderMap::new(), json);
        request.extensions_mut().insert(self.client.clone());
        request.extensions_mut().insert(self.caller.clone());
        self.guard.handlers.call(request).await
    }

    /// Returns whether the handshake would still be admitted, with the same rights.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.pass.get().is_some_and(Pass::is_valid)
    }

    /// Returns the caller that the session is charged to.
    #[must_use]
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Counts memory that the session holds. Its connection is closed if others need the memory.
    #[must_use]
    pub fn hold(&self, bytes: usize) -> Lease {
        self.connection.hold_response(self.caller.client(), bytes)
    }
}
