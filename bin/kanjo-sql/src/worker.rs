//! The SQL process: follows a node and serves SQL until its supervisor closes the
//! [control socket](kanjo_cli_kit::sql::control).
//!
//! # Invariants
//! - It writes only the audit log, temporary files and its copy of the rows. That copy can always
//!   be made again from the node.
//! - It runs no statement before the copy is up to date. Clients wait in the listen backlog for
//!   [`LOADING_WAIT`], and are then refused with its progress, so that they can try another server.
//! - It exits on any failure that it cannot recover from, and leaves the retry to its supervisor.
//!   If a retry cannot help, it reports a [`Halt`] first.

use crate::limits;
use kanjo_access::handshake::Authenticator;
use kanjo_access::tls::Tls;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::note;
use kanjo_cli_kit::sql::control::{self, Halt, WorkerConfig, WorkerStatus};
use kanjo_cli_kit::sql::{anonymous_client, is_served};
use kanjo_client::{ApiKey, Client, ClientAuth};
use kanjo_custody::KeySource;
use kanjo_sql_server::{
    FollowError, Follower, Limits, Progress, RefusalServer, Role, Roles, Service, SqlError,
    SqlServer, StoreConfig,
};
use kanjo_types::{Access, ChainId, UserId};
use parking_lot::Mutex;
use std::fs::{File, TryLockError};
use std::io::{self, BufReader, Read as _};
use std::net::{Ipv4Addr, TcpListener};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// Interval at which the follower, and the lock of the audit log, are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Time to wait for the lock of the audit log. The SQL process of a killed node holds it briefly.
const LOCK_WAIT: Duration = Duration::from_secs(5);
/// Time after the start during which clients wait for the rows, and the interval at which the
/// progress is logged after that.
const LOADING_WAIT: Duration = Duration::from_secs(20);

/// Runs the SQL process.
pub fn run() -> ExitCode {
    kanjo_cli_kit::server::log_as_child();
    match serve() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            note(&format!("error: SQL server: {}", error.message));
            ExitCode::from(error.exit)
        }
    }
}

fn failed(error: impl std::fmt::Display) -> CliError {
    CliError::new("sql", error)
}

/// The reason why the process cannot serve.
enum Failure {
    Follower(FollowError),
    Other(CliError),
}

/// What the server needs from its node before it can serve.
struct Loaded {
    follower: Follower,
    client: Client,
    operators: Vec<UserId>,
}

/// An event that the main thread waits for.
enum Event {
    Loaded(Result<Loaded, Failure>),
    SupervisorGone,
}

fn serve() -> CliResult {
    let unsupervised = |error: io::Error| {
        failed(format!("no configuration from a supervisor ({error}); use 'kanjo sql serve'"))
    };
    let control = UnixStream::from(io::stdin().as_fd().try_clone_to_owned().map_err(unsupervised)?);
    let mut reader = BufReader::new(control.try_clone().map_err(failed)?);
    let config: WorkerConfig = control::receive(&mut reader).map_err(unsupervised)?;
    let halt = config.halt.clone();
    let (prepared, _lock) = match Prepared::new(config) {
        Ok(prepared) => prepared,
        // The supervisor reports the error.
        Err(error) => return control::send(&control, &WorkerStatus::Failed(error)).map_err(failed),
    };
    let planner = prepared.planner.local_addr().map_err(failed)?;
    let secret = prepared.secret.clone();
    control::send(&control, &WorkerStatus::Started { planner, secret }).map_err(failed)?;
    // The supervisor sends nothing more, so this returns only when its end is closed.
    let mut wait_for_supervisor = move || drop(reader.read_exact(&mut [0]));
    if let Some(halt) = halt {
        let _server = prepared.refuse(move || error_for(&halt))?;
        wait_for_supervisor();
        return Ok(());
    }

    // Loading can take long, or wait for the node, and must not delay the exit.
    let (loaded, events) = channel();
    let (gone, progress) = (loaded.clone(), Arc::new(Mutex::new(Progress::default())));
    let (source, reported) = (prepared.source.clone(), Arc::clone(&progress));
    let load = move || {
        let report = |progress| *reported.lock() = progress;
        let outcome = std::panic::catch_unwind(AssertUnwindSafe(|| source.load(&report)));
        let outcome = outcome.unwrap_or_else(|_| Err(Failure::Other(failed("loading panicked"))));
        // Sending fails only when the process is already exiting.
        let _ = loaded.send(Event::Loaded(outcome));
    };
    std::thread::Builder::new().name("kanjo-loader".to_owned()).spawn(load).map_err(failed)?;
    std::thread::spawn(move || {
        wait_for_supervisor();
        let _ = gone.send(Event::SupervisorGone);
    });
    let (follower, server) = match prepared.wait_for(&events, &progress)? {
        Some(Event::Loaded(Ok(loaded))) => prepared.serve(loaded)?,
        Some(Event::Loaded(Err(Failure::Follower(error)))) => {
            return control::send(&control, &halt_for(error)?).map_err(failed);
        }
        Some(Event::Loaded(Err(Failure::Other(error)))) => return Err(error),
        Some(Event::SupervisorGone) | None => return Ok(()),
    };
    while follower.failure().is_none()
        && matches!(events.recv_timeout(POLL_INTERVAL), Err(RecvTimeoutError::Timeout))
    {}
    let outcome = match follower.failure().map(halt_for).transpose() {
        Ok(Some(halt)) => {
            server.stop_with(&error_for(&halt));
            control::send(&control, &halt).map_err(failed)
        }
        outcome => {
            server.stop();
            outcome.map(drop)
        }
    };
    // The follower's thread may keep the store open until the process exits.
    outcome.and(follower.store().flush().map_err(failed))
}

/// Returns the halt that an error causes, or fails with the error if a new process may succeed.
fn halt_for(error: FollowError) -> CliResult<Halt> {
    let FollowError::Protocol(unsupported) = error else { return Err(failed(error)) };
    Ok(Halt(format!("SQL has stopped: {unsupported}")))
}

/// Returns the error that clients get: PostgreSQL's `feature_not_supported`.
fn error_for(Halt(message): &Halt) -> SqlError {
    SqlError::new("0A000", message.clone())
}

/// The node that the server follows.
#[derive(Clone)]
struct Source {
    node: String,
    auth: ClientAuth,
    chain: ChainId,
    store: StoreConfig,
}

impl Source {
    /// Loads the node's rows and its genesis.
    fn load(&self, report: &dyn Fn(Progress)) -> Result<Loaded, Failure> {
        let follower = Follower::start(&self.node, &self.auth, self.chain, &self.store, report)
            .map_err(Failure::Follower)?;
        let (client, operators) = self.connect().map_err(Failure::Other)?;
        Ok(Loaded { follower, client, operators })
    }

    /// Returns a client for submissions, and the ledger's operators.
    fn connect(&self) -> CliResult<(Client, Vec<UserId>)> {
        let client = Client::with_auth(&self.node, kanjo_client::Limits::default(), &self.auth)?;
        let genesis = client.genesis()?;
        if genesis.chain_id() != self.chain {
            return Err(failed(format!("{} sent the genesis of another ledger", self.node)));
        }
        let operators = genesis.rules.operators.iter().filter_map(|name| genesis.user_id(name));
        Ok((client, operators.collect()))
    }
}

/// A checked configuration, with everything that does not need the node.
struct Prepared {
    source: Source,
    listener: TcpListener,
    planner: TcpListener,
    /// The secret that requests to `planner` must carry.
    secret: ApiKey,
    authenticator: Arc<Authenticator>,
    roles: Roles,
    limits: Limits,
}

impl Prepared {
    /// Checks the configuration. Also returns the lock of the audit log.
    fn new(config: WorkerConfig) -> CliResult<(Self, File)> {
        let limits = limits::apply(&config.limits, &config.access)?;
        let limits = Limits { accepts_writes: config.accepts_writes, ..limits };
        let tls = config.tls.as_ref().map(|(certificate, key)| Tls::load(certificate, key));
        let tls = tls.transpose().map_err(|error| CliError::new("tls", error))?;
        let lock = lock(&config.access)?;
        let directory = config.access.display();
        let authenticator = Authenticator::open(&config.access, tls).map_err(|error| {
            CliError::new("access", error).hint(format!(
                "diagnose it with 'kanjo access check', or move {directory} aside so that SQL can \
                 start"
            ))
        })?;
        if config.requires_passwords && !authenticator.has_passwords() {
            let message = format!(
                "the login roles in {directory} have disappeared; restore them, or restart the \
                 node to serve SQL without passwords"
            );
            return Err(CliError::new("access", message));
        }
        let authenticator = match &config.login {
            Some(login) => authenticator
                .with_temporary_password(&login.roles, login.password.expose())
                .map_err(failed)?,
            None => authenticator,
        };
        let mut roles = Roles::default();
        for role in config.roles {
            let key = role.key.as_ref().map(KeySource::open).transpose()?.map(Arc::new);
            let access = key.as_ref().map(|key| Access::Single(key.public()));
            let user = role.user.or(access.map(|access| UserId::derive(config.chain, &access, 0)));
            let user = user.ok_or_else(|| failed("a role has neither a user nor a key"))?;
            roles.add(&role.name, Role { user, key });
        }
        let listener = io::stdout().as_fd().try_clone_to_owned().map_err(failed)?.into();
        let planner = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(failed)?;
        let store =
            StoreConfig { directory: config.rows, limits: limits::of_store(&config.limits) };
        let source = Source { node: config.node, auth: config.auth, chain: config.chain, store };
        // The node's first credential may be created while this server runs.
        let anonymous = anonymous_client(&source.node, &source.auth)?;
        let authenticator = Arc::new(authenticator.open_while(move || is_served(&anonymous)));
        let secret = ApiKey::generate()?;
        Ok((Self { source, listener, planner, secret, authenticator, roles, limits }, lock))
    }

    /// Waits for the next event. If that takes long, it tells clients and the log the progress.
    fn wait_for(
        &self,
        events: &Receiver<Event>,
        progress: &Arc<Mutex<Progress>>,
    ) -> CliResult<Option<Event>> {
        let progress = Arc::clone(progress);
        let describe = move || format!("the SQL server is starting: {}", progress.lock());
        let mut server = None;
        loop {
            match events.recv_timeout(LOADING_WAIT) {
                Err(RecvTimeoutError::Timeout) => note(&format!("note: {}", describe())),
                event => return Ok(event.ok()),
            }
            if server.is_none() {
                let (describe, hint) = (describe.clone(), "Try again, or use another server.");
                server = Some(self.refuse(move || SqlError::new("57P03", describe()).hint(hint))?);
            }
        }
    }

    /// Refuses every client with the result of `error`, until the returned server is dropped.
    fn refuse(
        &self,
        error: impl Fn() -> SqlError + Clone + Send + Sync + 'static,
    ) -> CliResult<RefusalServer> {
        let listener = self.listener.try_clone().map_err(failed)?;
        let planner = self.planner.try_clone().map_err(failed)?;
        let authenticator = Arc::clone(&self.authenticator);
        RefusalServer::start(listener, planner, &self.secret, authenticator, &self.limits, error)
            .map_err(failed)
    }

    /// Starts serving. No server of [`Self::refuse`] may be left.
    fn serve(self, loaded: Loaded) -> CliResult<(Follower, SqlServer)> {
        let Self { source, listener, planner, secret, authenticator, roles, limits } = self;
        let Loaded { follower, client, operators } = loaded;
        let authenticator = Arc::into_inner(authenticator)
            .ok_or_else(|| failed("logins are still being refused"))?;
        let authenticator = Arc::new(authenticator.with_operators(operators));
        let (store, log, client) = (follower.store(), follower.log(), Some(Arc::new(client)));
        let service = Service { store, log, chain: source.chain, client, roles, limits };
        let server =
            kanjo_sql_server::serve_with_auth(listener, service, authenticator).map_err(failed)?;
        server.serve_plans(planner, &secret).map_err(failed)?;
        Ok((follower, server))
    }
}

/// Locks the access directory. Two processes would break the hash chain of its audit log, and each
/// would allow a role its whole daily limit.
fn lock(directory: &Path) -> CliResult<File> {
    kanjo_auth::files::private_dir(directory)?;
    let file = File::open(directory).map_err(|error| CliError::file(directory, error))?;
    let deadline = Instant::now() + LOCK_WAIT;
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) if Instant::now() < deadline => {
                std::thread::sleep(POLL_INTERVAL);
            }
            Err(TryLockError::WouldBlock) => {
                let message = format!("another SQL server is using {}", directory.display());
                return Err(CliError::new("access", message).hint("give each its own --data DIR"));
            }
            Err(TryLockError::Error(error)) => return Err(CliError::file(directory, error)),
        }
    }
}
