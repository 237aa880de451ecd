//! The sentinel's server: serves one node at a time over an encrypted channel on a Unix socket.
//!
//! # Invariants
//! - Only a client that authenticates with the node's key is served. Any tampering ends the
//!   session.
//! - The first message must be `Hello`, which fixes the certificate and ledger for the session.
//! - The node's binary is checked before every request. If that fails, nothing is signed and the
//!   session ends.
//! - The service exits after a guard failure, because only a restart can determine what is on disk.

use crate::double_sign_guard::GuardError;
use crate::measure::MeasuredProcess;
use crate::message::{MESSAGE_MAX, Reply, Request, VERSION};
use crate::rules::Refusal;
use crate::signing::{GuardedKey, NodeIdentity, Status};
use bytes::Bytes;
use kanjo_runtime::files::{Readers, create_dirs};
use kanjo_transport::channel::BlockingChannel;
use kanjo_transport::keys::{TransportKey, TransportPublicKey};
use kanjo_transport::session::{ConnectionError, Identity, PURPOSE_SENTINEL};
use kanjo_types::codec;
use kanjo_types::id::ChainId;
use kanjo_types::membership::NodeCertificate;
use serde::Serialize;
use std::fs;
use std::io;
use std::net::Shutdown;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tracing::{info, warn};

/// Timeout for the handshake, for the `Hello`, and for writing a response.
const IO_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay after a failed `accept`, for example when file descriptors are exhausted.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Returns the session identity for a sentinel channel. Its chain id is zero, because a sentinel is
/// created before its ledger.
#[must_use]
pub fn identity(key: TransportKey) -> Identity {
    Identity { purpose: PURPOSE_SENTINEL, chain: [0; 32], key }
}

/// The reason the service could not start or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum ServiceError {
    /// The socket cannot be bound.
    #[error("cannot listen on {path}: {why}", path = path.display())]
    Socket {
        /// The socket's path.
        path: PathBuf,
        /// The reason.
        why: BindError,
    },
    /// The guard has failed.
    #[error("the guard has failed: {0}")]
    Guard(#[from] GuardError),
}

/// The reason the service's socket cannot be bound.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// Other users have access to this directory.
    #[error("its directory is accessible to others; run: chmod 0700 {}", .0.display())]
    OpenDirectory(PathBuf),
    /// Another kind of file is in the way.
    #[error("the path exists and is not a socket")]
    NotASocket,
    /// Another process serves the socket.
    #[error("another process is already listening")]
    InUse,
    /// A system call failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// Configuration of the service.
#[derive(Clone, Debug)]
pub struct Options {
    /// The socket's path. Its directory must be private (0700) or open to one group (0750).
    pub socket: PathBuf,
    /// The node's public transport key. All other clients are rejected.
    pub node_key: TransportPublicKey,
    /// Interval at which the node's binary is hashed again.
    pub measure_every: Duration,
}

/// The connected node, as shown in the status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ConnectedNode {
    /// The node's process id.
    pub pid: i32,
    /// The name in the node's certificate.
    pub name: String,
    /// Hash of the node's certificate.
    pub certificate: kanjo_types::Hash,
    /// SHA-256 of the node's binary.
    pub measurement: kanjo_types::Hash,
}

/// The status of a running service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ServiceStatus {
    /// The signer's status.
    #[serde(flatten)]
    pub sentinel: Status,
    /// The connected node, if any.
    pub node: Option<ConnectedNode>,
}

/// A handle for stopping a service and reading its status from another thread.
#[derive(Clone)]
pub struct Handle(Arc<Shared>);

struct Shared {
    stopping: AtomicBool,
    listener: UnixListener,
    session: Mutex<Option<UnixStream>>,
    status: Mutex<ServiceStatus>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Handle {
    /// Stops the service after the in-flight request.
    pub fn stop(&self) {
        self.0.stopping.store(true, Ordering::SeqCst);
        if let Some(session) = &*lock(&self.0.session) {
            // Shut down only reads, so that the in-flight response is still sent.
            let _ = session.shutdown(Shutdown::Read);
        }
        // Wake the service if it is blocked in `accept`. Connecting to it would not do, because the
        // socket's path may have been removed.
        let _ = rustix::net::shutdown(&self.0.listener, rustix::net::Shutdown::Read);
    }

    /// Returns the current status.
    #[must_use]
    pub fn status(&self) -> ServiceStatus {
        lock(&self.0.status).clone()
    }

    fn is_stopping(&self) -> bool {
        self.0.stopping.load(Ordering::SeqCst)
    }
}

/// The sentinel's server; see the module documentation.
pub struct Service {
    listener: UnixListener,
    options: Options,
    identity: Identity,
    signing: GuardedKey,
    handle: Handle,
}

struct Session {
    channel: BlockingChannel<UnixStream>,
    measured: MeasuredProcess,
    peer: NodeIdentity,
}

/// The reason a session ended.
#[derive(Debug, thiserror::Error)]
enum SessionError {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    #[error("malformed message: {0}")]
    Message(#[from] codec::DecodeError),
    #[error("refused: {0}")]
    Refused(Refusal),
    #[error("I/O error: {0}")]
    Io(#[from] io::Error),
}

impl Service {
    /// Binds the socket.
    ///
    /// # Errors
    /// Returns [`ServiceError::Socket`] if its directory is accessible to other users or the socket
    /// is in use.
    pub fn bind(
        options: Options,
        mut signing: GuardedKey,
        channel_key: TransportKey,
    ) -> Result<Self, ServiceError> {
        let unbound = |why| ServiceError::Socket { path: options.socket.clone(), why };
        let listener = bind(&options.socket).map_err(unbound)?;
        let status = ServiceStatus { sentinel: signing.status(), node: None };
        let handle = Handle(Arc::new(Shared {
            stopping: AtomicBool::new(false),
            listener: listener.try_clone().map_err(|error| unbound(error.into()))?,
            session: Mutex::new(None),
            status: Mutex::new(status),
        }));
        Ok(Self { listener, options, identity: identity(channel_key), signing, handle })
    }

    /// Returns a handle for use on other threads.
    #[must_use]
    pub fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Serves requests until stopped, then closes the guard cleanly.
    ///
    /// # Errors
    /// Returns [`ServiceError::Guard`] if the guard fails. Nothing is signed after the failure.
    pub fn run(mut self) -> Result<(), ServiceError> {
        let mut result = Ok(());
        while result.is_ok() && !self.handle.is_stopping() {
            match self.listener.accept() {
                Ok((stream, _)) if !self.handle.is_stopping() => {
                    match self.serve(stream) {
                        Ok(()) | Err(SessionError::Connection(ConnectionError::Closed)) => {
                            info!("node disconnected")
                        }
                        Err(ended) => warn!("session ended: {ended}"),
                    }
                    *lock(&self.handle.0.session) = None;
                    self.publish(None);
                }
                Ok(_) => {}
                Err(_) if self.handle.is_stopping() => {}
                Err(error) => {
                    warn!("failed to accept a connection: {error}");
                    std::thread::sleep(ACCEPT_RETRY_DELAY);
                }
            }
            if let Some(why) = self.signing.guard().stopped() {
                result = Err(GuardError::Stopped(why.to_owned()).into());
            }
        }
        // Handles outlive the service, and must not keep its socket accepting connections.
        self.handle.stop();
        // Best effort: the next start also removes a stale socket.
        let _ = fs::remove_file(&self.options.socket);
        result.and_then(|()| Ok(self.signing.close()?))
    }

    fn serve(&mut self, stream: UnixStream) -> Result<(), SessionError> {
        stream.set_read_timeout(Some(IO_TIMEOUT))?;
        stream.set_write_timeout(Some(IO_TIMEOUT))?;
        *lock(&self.handle.0.session) = Some(stream.try_clone()?);
        if self.handle.is_stopping() {
            return Ok(());
        }
        let known = vec![self.options.node_key];
        let mut channel = BlockingChannel::accept(stream, &self.identity, known, IO_TIMEOUT)?;
        channel.set_message_max(MESSAGE_MAX);
        let (mut session, name) = match self.handle_hello(&mut channel) {
            Ok((measured, peer, name)) => (Session { channel, measured, peer }, name),
            Err(SessionError::Refused(refusal)) => {
                send(&mut channel, &Reply::Refused(refusal.clone()))?;
                return Err(SessionError::Refused(refusal));
            }
            Err(ended) => return Err(ended),
        };
        let (pid, peer) = (session.measured.pid(), session.peer);
        info!(pid, name, measurement = %peer.measurement, "node connected");
        let (certificate, measurement) = (peer.certificate, peer.measurement);
        self.publish(Some(ConnectedNode { pid, name, certificate, measurement }));
        let (vote_key, measurement) = (self.signing.vote_key(), peer.measurement);
        send(&mut session.channel, &Reply::Welcome { vote_key, measurement })?;
        session.channel.stream().set_read_timeout(None)?;
        while !self.handle.is_stopping() && self.signing.guard().stopped().is_none() {
            let request: Request = codec::from_bytes(&session.channel.receive()?)?;
            let reply = self.handle_request(&mut session, request);
            self.publish_progress(&session.peer);
            send(&mut session.channel, &reply)?;
            if let Reply::Refused(refusal @ (Refusal::Greeting | Refusal::Measurement(_))) = reply {
                return Err(SessionError::Refused(refusal));
            }
        }
        Ok(())
    }

    fn handle_hello(
        &mut self,
        channel: &mut BlockingChannel<UnixStream>,
    ) -> Result<(MeasuredProcess, NodeIdentity, String), SessionError> {
        let greeting = codec::from_bytes(&channel.receive()?)?;
        let Request::Hello { version, chain, certificate } = greeting else {
            return Err(SessionError::Refused(Refusal::Greeting));
        };
        if version != VERSION {
            let refusal = Refusal::Version { requested: version, supported: VERSION };
            return Err(SessionError::Refused(refusal));
        }
        let measured = self.admit(channel, chain, &certificate).map_err(SessionError::Refused)?;
        let (measured, measurement) = measured;
        let peer = NodeIdentity { chain, certificate: certificate.hash(chain), measurement };
        Ok((measured, peer, certificate.name))
    }

    fn admit(
        &mut self,
        channel: &BlockingChannel<UnixStream>,
        chain: ChainId,
        certificate: &NodeCertificate,
    ) -> Result<(MeasuredProcess, kanjo_types::Hash), Refusal> {
        if certificate.transport_key != channel.peer() {
            let why = "its transport_key is not the key that opened this channel".to_owned();
            return Err(Refusal::Certificate(why));
        }
        let refused = |error: crate::measure::MeasureError| Refusal::Measurement(error.to_string());
        let mut measured = MeasuredProcess::peer(channel.stream()).map_err(refused)?;
        let measurement = measured.binary_hash(self.options.measure_every).map_err(refused)?;
        self.signing.bind_node(chain, certificate).map_err(refusal)?;
        Ok((measured, measurement))
    }

    fn handle_request(&mut self, session: &mut Session, request: Request) -> Reply {
        match session.measured.binary_hash(self.options.measure_every) {
            Ok(measurement) => session.peer.measurement = measurement,
            Err(error) => return Reply::Refused(Refusal::Measurement(error.to_string())),
        }
        let (peer, signing) = (&session.peer, &mut self.signing);
        let reply = match request {
            Request::Hello { .. } => Err(Refusal::Greeting.into()),
            Request::Proposals(requests) => {
                signing.proposals(peer.chain, &requests).map(Reply::Signatures)
            }
            Request::Votes { member, requests } => {
                signing.votes(peer, member, &requests).map(Reply::Votes)
            }
            Request::Notice { member, epoch, notice } => {
                signing.notice(peer.chain, member, epoch, &notice).map(Reply::Statement)
            }
            Request::Evidence { nonce } => signing.evidence(peer, &nonce).map(Reply::Evidence),
            Request::EnterEpoch(epoch) => {
                signing.enter_epoch(epoch).map(|()| Reply::Status(signing.status()))
            }
            Request::Status => Ok(Reply::Status(signing.status())),
        };
        reply.unwrap_or_else(|error| {
            warn!("refused: {error}");
            Reply::Refused(refusal(error))
        })
    }

    fn publish(&mut self, node: Option<ConnectedNode>) {
        let sentinel = self.signing.status();
        *lock(&self.handle.0.status) = ServiceStatus { sentinel, node };
    }

    fn publish_progress(&mut self, peer: &NodeIdentity) {
        let sentinel = self.signing.status();
        let mut status = lock(&self.handle.0.status);
        status.sentinel = sentinel;
        if let Some(node) = &mut status.node {
            node.measurement = peer.measurement;
        }
    }
}

fn send(channel: &mut BlockingChannel<UnixStream>, reply: &Reply) -> Result<(), ConnectionError> {
    channel.send(Bytes::from(codec::to_bytes(reply)))
}

fn refusal(error: GuardError) -> Refusal {
    match error {
        GuardError::Refused(refusal) => refusal,
        other => Refusal::Stopped(other.to_string()),
    }
}

fn bind(path: &Path) -> Result<UnixListener, BindError> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let dir = parent.unwrap_or(Path::new("."));
    create_dirs(dir, Readers::Owner)?;
    let metadata = fs::metadata(dir)?;
    let mode = metadata.permissions().mode();
    // Allow group access, so that node and sentinel can run as different users.
    if mode & 0o027 != 0 && !kanjo_runtime::files::is_relabelled(dir, &metadata) {
        return Err(BindError::OpenDirectory(dir.to_owned()));
    }
    if let Ok(metadata) = fs::symlink_metadata(path) {
        if !metadata.file_type().is_socket() {
            return Err(BindError::NotASocket);
        }
        if UnixStream::connect(path).is_ok() {
            return Err(BindError::InUse);
        }
        fs::remove_file(path)?;
    }
    let listener = UnixListener::bind(path)?;
    let open_to = if mode & 0o010 == 0 { 0o600 } else { 0o660 };
    let permissions = fs::Permissions::from_mode(open_to);
    fs::set_permissions(path, permissions)?;
    Ok(listener)
}
