//! The HTTP server of a service beside a ledger, such as the Wallets Manager: a router behind a
//! gate and limits, on threads of its own.

use axum::Router;
use kanjo_auth::Gate;
use kanjo_limits::Limiter;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// Maximum number of requests that block at a time, each on a thread.
const THREADS_MAX: usize = 512;
/// How long shutdown waits for those threads, after the connections have closed.
const STOP_GRACE: Duration = Duration::from_secs(1);

/// A running server. Dropping it lets requests in flight finish, and stops it.
#[derive(Debug)]
pub struct HttpService {
    address: SocketAddr,
    gate: Arc<Gate>,
    stop: watch::Sender<bool>,
    serving: Option<(Runtime, JoinHandle<()>)>,
}

impl HttpService {
    /// Serves `router` on `listener`, on threads called `name`.
    ///
    /// # Errors
    /// Fails if the operating system refuses a thread or the socket.
    pub fn start(
        name: &str,
        listener: TcpListener,
        router: Router,
        gate: Arc<Gate>,
        limiter: Arc<Limiter>,
    ) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .thread_name(name)
            .max_blocking_threads(THREADS_MAX)
            .enable_all()
            .build()?;
        let address = listener.local_addr()?;
        listener.set_nonblocking(true)?;
        let listener = runtime.block_on(async { tokio::net::TcpListener::from_std(listener) })?;
        let (stop, stopped) = watch::channel(false);
        let serve = crate::serve_connections(listener, router, gate.clone(), limiter, stopped);
        let task = runtime.spawn(serve);
        Ok(Self { address, gate, stop, serving: Some((runtime, task)) })
    }

    /// Returns the URL of the API.
    #[must_use]
    pub fn url(&self) -> String {
        format!("{}://{}", self.gate.scheme(), self.address)
    }
}

impl Drop for HttpService {
    fn drop(&mut self) {
        self.stop.send_replace(true);
        if let Some((runtime, task)) = self.serving.take() {
            let _ = runtime.block_on(task);
            runtime.shutdown_timeout(STOP_GRACE);
        }
        self.gate.close();
    }
}
