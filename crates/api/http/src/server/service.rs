//! An HTTP server on threads of its own, which synchronous code starts and stops.
//!
//! # Invariants
//! - Once a server has stopped, its listener and the logs of its gate are closed, so a successor
//!   in the same process can open them.

use super::connections::{accept_loop, serve_connections};
use super::guard::Handlers;
use axum::routing::any;
use kanjo_auth::{Gate, TrustedProxies};
use kanjo_limits::{Limiter, Limits};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{Notify, watch};
use tokio_rustls::TlsAcceptor;

/// Maximum number of requests that block at a time, each on a thread.
const THREADS_MAX: usize = 512;
/// The time after which such a thread ends if it gets no request. Idle threads take turns, so with
/// Tokio's ten seconds a modest load keeps all threads of a peak, each with a heap of about 1 MiB.
const THREAD_IDLE_MAX: Duration = Duration::from_millis(250);
/// How long shutdown waits for those threads, after the connections have closed.
const STOP_GRACE: Duration = Duration::from_secs(1);

/// Whom a server admits.
pub(crate) enum Access {
    Gate(Arc<Gate>),
    /// Everyone. Such a server has one thread.
    Open(Option<TlsAcceptor>, TrustedProxies),
}

/// Returns the settings of a server's runtime, whose threads are called `name`.
fn runtime_builder(name: &str) -> Builder {
    let mut builder = Builder::new_multi_thread();
    builder.thread_name(name).max_blocking_threads(THREADS_MAX).thread_keep_alive(THREAD_IDLE_MAX);
    builder.enable_all();
    builder
}

/// A running server. Dropping it lets requests in flight finish, and stops it.
#[derive(Debug)]
pub struct HttpService {
    address: SocketAddr,
    gate: Option<Arc<Gate>>,
    stop: watch::Sender<bool>,
    abort: Arc<Notify>,
    /// Runs the accept loop, and then returns the runtime.
    thread: Option<JoinHandle<Runtime>>,
}

impl HttpService {
    /// Serves `handlers` on `listener`, on one thread called `name` for each core.
    ///
    /// # Errors
    /// Fails if the operating system refuses a thread or the socket.
    pub fn start(
        name: &str,
        listener: TcpListener,
        handlers: impl Into<Handlers>,
        gate: Arc<Gate>,
        limiter: Arc<Limiter>,
    ) -> io::Result<Self> {
        Self::spawn(name, listener, handlers.into(), Access::Gate(gate), limiter)
    }

    /// Serves `handlers` to everyone, on one thread, with the TLS settings and the proxies of
    /// `gate`.
    ///
    /// # Errors
    /// Fails if the operating system refuses a thread or the socket.
    pub fn start_open(
        name: &str,
        listener: TcpListener,
        handlers: impl Into<Handlers>,
        gate: &Gate,
    ) -> io::Result<Self> {
        let access = Access::Open(gate.tls().map(TlsAcceptor::from), gate.proxies().clone());
        Self::spawn(name, listener, handlers.into(), access, Limiter::new(Limits::default()))
    }

    pub(crate) fn spawn(
        name: &str,
        listener: TcpListener,
        handlers: Handlers,
        access: Access,
        limiter: Arc<Limiter>,
    ) -> io::Result<Self> {
        let gate = if let Access::Gate(gate) = &access { Some(gate.clone()) } else { None };
        let address = listener.local_addr()?;
        listener.set_nonblocking(true)?;
        let mut builder = runtime_builder(name);
        if gate.is_none() {
            builder.worker_threads(1);
        }
        let runtime = builder.build()?;
        let listener = {
            let _context = runtime.enter();
            tokio::net::TcpListener::from_std(listener)?
        };
        let ((stop, stopped), abort) = (watch::channel(false), Arc::new(Notify::new()));
        let mut service = Self { address, gate, stop, abort: abort.clone(), thread: None };
        let serving = async move {
            match access {
                Access::Gate(gate) => {
                    serve_connections(listener, handlers, gate, limiter, stopped).await
                }
                Access::Open(tls, proxies) => {
                    let handlers = Arc::new(handlers);
                    let router = any(move |request| handlers.call(request));
                    accept_loop(listener, router, tls, proxies, limiter, stopped).await;
                }
            }
        };
        service.thread = Some(thread::Builder::new().name(name.to_owned()).spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    () = serving => {}
                    () = abort.notified() => {}
                }
            });
            runtime
        })?);
        Ok(service)
    }

    /// Returns the address that the server listens on.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the URL of the API.
    #[must_use]
    pub fn url(&self) -> String {
        format!("{}://{}", self.gate.as_deref().map_or("http", Gate::scheme), self.address)
    }

    /// Stops accepting connections, waits for `grace`, and then closes those that are still open.
    pub fn abort_after(mut self, grace: Duration) {
        self.stop.send_replace(true);
        thread::sleep(grace);
        self.abort.notify_one();
        self.join(Duration::ZERO);
    }

    /// Waits for the accept loop to end, and then up to `grace` for requests that block a thread.
    fn join(&mut self, grace: Duration) {
        if let Some(Ok(runtime)) = self.thread.take().map(JoinHandle::join) {
            // Tokio panics if asynchronous code waits for a runtime.
            let may_wait = Handle::try_current().is_err();
            runtime.shutdown_timeout(if may_wait { grace } else { Duration::ZERO });
        }
    }
}

impl Drop for HttpService {
    fn drop(&mut self) {
        self.stop.send_replace(true);
        // Without a gate, any stranger could delay the shutdown with an unfinished request.
        if self.gate.is_none() {
            self.abort.notify_one();
        }
        self.join(STOP_GRACE);
        if let Some(gate) = &self.gate {
            gate.close();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;
    use std::sync::Barrier;

    #[test]
    fn a_modest_load_does_not_keep_the_threads_of_a_peak() {
        const PEAK: usize = 200;
        let runtime = runtime_builder("test").build().unwrap();
        let all_running = Arc::new(Barrier::new(PEAK + 1));
        for _ in 0..PEAK {
            let all_running = all_running.clone();
            runtime.spawn_blocking(move || all_running.wait());
        }
        all_running.wait();
        let request = |_| {
            thread::sleep(THREAD_IDLE_MAX / 25);
            runtime.block_on(runtime.spawn_blocking(|| thread::current().id())).unwrap()
        };
        let threads_in_use = || (0..PEAK).map(request).collect::<HashSet<_>>().len();
        assert!((0..10).any(|_| threads_in_use() < PEAK / 2));
    }
}
