//! The SQL server: its accept loop, and the runtime on which logins and the sockets' events are
//! handled. No statement runs on that runtime.

use crate::error::SqlError;
use crate::limits::Limits;
use crate::protocol::{plan_relay, startup};
use crate::query::engine::Engine;
use crate::session::interrupt::terminated;
use crate::session::planner::Planner;
use crate::session::roles::Roles;
use kanjo_access::handshake::Authenticator;
use kanjo_auth::ApiKey;
use kanjo_client::Client;
use kanjo_limits::Quota;
use kanjo_mvcc::{LogSource, MvccStore};
use kanjo_types::ChainId;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::runtime::Runtime;

/// The idle time after which TCP keepalive probes start.
const KEEPALIVE_IDLE: Duration = Duration::from_mins(1);
/// The time that sessions, and then other tasks, get to end at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The SQL server failed to start.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// Setting up the runtime or the listener failed.
    #[error("cannot start the SQL server: {0}")]
    Io(#[from] io::Error),
}

/// A running SQL service.
pub struct SqlServer {
    address: SocketAddr,
    runtime: Runtime,
    engine: Arc<Engine>,
    planner: Planner,
}

impl std::fmt::Debug for SqlServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SqlServer").field("address", &self.address).finish_non_exhaustive()
    }
}

impl SqlServer {
    /// Returns the listening address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns a planner for clients that sign their own transactions.
    #[must_use]
    pub fn planner(&self) -> Planner {
        self.planner.clone()
    }

    /// Serves the planning requests that a node relays, on `listener`. A request may name any
    /// user, so only those that carry `secret` are served. They are not encrypted: bind to
    /// loopback.
    ///
    /// # Errors
    /// Returns [`ServeError`] if the listener cannot be used.
    pub fn serve_plans(&self, listener: TcpListener, secret: &ApiKey) -> Result<(), ServeError> {
        listener.set_nonblocking(true)?;
        let _inside = self.runtime.enter();
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let planner = self.planner();
        let planner = move || Ok(planner.clone());
        self.runtime.spawn(plan_relay::accept(listener, planner, secret.fingerprint()));
        Ok(())
    }

    /// Stops the server and closes all connections.
    pub fn stop(self) {
        self.stop_with(&terminated());
    }

    /// Stops the server, and closes all connections with `reason`.
    pub fn stop_with(self, reason: &SqlError) {
        self.engine.sessions.terminate_all(reason, SHUTDOWN_TIMEOUT);
        // Use a separate thread, because the caller may be inside an async runtime, which must not
        // block.
        let _ = std::thread::spawn(move || self.runtime.shutdown_timeout(SHUTDOWN_TIMEOUT)).join();
    }
}

/// The data sources and configuration of an SQL service.
pub struct Service {
    /// The MVCC store of rows.
    pub store: Arc<MvccStore>,
    /// The log of final blocks.
    pub log: Arc<dyn LogSource>,
    /// The ledger's chain id.
    pub chain: ChainId,
    /// The client that submits transactions. Without one, the service is read-only.
    pub client: Option<Arc<Client>>,
    /// The roles, with their ledger users and keys.
    pub roles: Roles,
    /// The resource limits.
    pub limits: Limits,
}

/// Serves SQL on `listener` without authentication. Anyone who can connect may read the ledger and
/// act as any role.
///
/// # Errors
/// Returns [`ServeError`] if the server cannot start. Nothing is left running.
pub fn serve(listener: TcpListener, service: Service) -> Result<SqlServer, ServeError> {
    serve_with_auth(listener, service, Arc::default())
}

/// Like [`serve`], but only for the clients that `authenticator` admits.
///
/// # Errors
/// Returns [`ServeError`] if the server cannot start. Nothing is left running.
pub fn serve_with_auth(
    listener: TcpListener,
    service: Service,
    authenticator: Arc<Authenticator>,
) -> Result<SqlServer, ServeError> {
    let limits = &service.limits;
    let address = listener.local_addr()?;
    listener.set_nonblocking(true)?;
    let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .thread_name("kanjo-sql")
        .enable_all()
        .build()?;
    let descriptors = kanjo_limits::raise_descriptor_limit();
    if descriptors < 2 * (limits.connections_max + limits.logins_max) {
        tracing::warn!(descriptors, "few file descriptors for SQL connections; raise 'ulimit -n'");
    }
    let with_passwords = authenticator.has_passwords();
    // Without passwords a client can name any role, so a limit per role would protect nobody.
    let per_role = if with_passwords { limits.role_connections_max } else { usize::MAX };
    let sessions = Quota::of_count(limits.connections_max, per_role);
    let engine = Arc::new(Engine::new(service, authenticator, runtime.handle().clone()));
    let listener = {
        let _inside = runtime.enter();
        tokio::net::TcpListener::from_std(listener)?
    };
    let planner = Planner::new(Arc::clone(&engine));
    let shared = Arc::clone(&engine);
    let admit = move |socket| startup::admit(socket, Arc::clone(&shared), sessions.clone());
    runtime.spawn(accept(listener, admit));
    match with_passwords {
        true => tracing::info!(%address, "serving SQL with password authentication"),
        false => {
            tracing::info!(%address, "serving SQL without authentication: keep it on loopback")
        }
    }
    Ok(SqlServer { address, runtime, engine, planner })
}

/// Accepts connections, and runs `admit` for each in a task of its own.
pub(super) async fn accept<F>(listener: tokio::net::TcpListener, admit: impl Fn(TcpStream) -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    loop {
        let socket = match listener.accept().await {
            Ok((socket, _)) => socket,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a SQL connection");
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        let _ = socket.set_nodelay(true);
        // Keepalive frees the connection slot of a client that vanished without closing.
        let _ = SockRef::from(&socket)
            .set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_IDLE));
        tokio::spawn(admit(socket));
        // Let the connection take its slot, and an evicted one close, before accepting more.
        tokio::task::yield_now().await;
    }
}
