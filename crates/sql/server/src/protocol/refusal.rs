//! A server without rows, which tells every client why SQL is unavailable.
//!
//! # Invariants
//! - A client learns the reason only after it has logged in, because it reveals the ledger's size.

use crate::error::SqlError;
use crate::limits::Limits;
use crate::protocol::plan_relay;
use crate::protocol::server::{ServeError, accept};
use kanjo_access::handshake::{self, Authenticator, StartupOutcome};
use kanjo_auth::ApiKey;
use pgwire::messages::PgWireBackendMessage;
use std::net::TcpListener;
use std::sync::Arc;
use tokio::runtime::Runtime;

/// A running server that refuses every client. Dropping it stops it, and releases its
/// authenticator.
#[derive(Debug)]
pub struct RefusalServer {
    _runtime: Runtime,
}

impl RefusalServer {
    /// Responds with the result of `error` to each login on `listener`, and to each request that a
    /// node relays to `planner` with `secret`.
    ///
    /// # Errors
    /// Returns [`ServeError`] if the server cannot start.
    pub fn start(
        listener: TcpListener,
        planner: TcpListener,
        secret: &ApiKey,
        authenticator: Arc<Authenticator>,
        limits: &Limits,
        error: impl Fn() -> SqlError + Clone + Send + Sync + 'static,
    ) -> Result<Self, ServeError> {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let register = |listener: TcpListener| {
            listener.set_nonblocking(true)?;
            let _inside = runtime.enter();
            tokio::net::TcpListener::from_std(listener)
        };
        let (listener, planner) = (register(listener)?, register(planner)?);
        let refuse = error.clone();
        runtime.spawn(plan_relay::accept(planner, move || Err(refuse()), secret.fingerprint()));
        let limits = limits.client_limits(Arc::clone(&authenticator.alerts));
        let shared = Arc::new((authenticator, limits, error));
        runtime.spawn(accept(listener, move |socket| {
            let shared = Arc::clone(&shared);
            async move {
                let (authenticator, limits, error) = &*shared;
                let outcome = authenticator.admit(socket, limits, |_| false).await;
                if let Some(StartupOutcome::Connection(mut client)) = outcome {
                    let error = error();
                    let mut refusal = handshake::fatal(&error.code, &error.message);
                    if let PgWireBackendMessage::ErrorResponse(response) = &mut refusal {
                        response.fields.extend(error.hint.clone().map(|hint| (b'H', hint)));
                    }
                    // Sending fails only if the client has gone.
                    let _ = handshake::send_message(&mut client.outgoing, refusal).await;
                }
            }
        }));
        Ok(Self { _runtime: runtime })
    }
}
