//! PostgreSQL startup handshake: TLS negotiation and SCRAM authentication.
//!
//! ```text
//!  client ──▶ TLS? ──▶ startup ──▶ throttled? ──▶ remote and unencrypted? ──▶ password correct?
//!                                      │ yes                │ yes               │ no     │ yes
//!                                      └────────────────────┴──▶ refused ◀──────┘    Connection
//! ```
//! # Invariants
//! - Bytes received before the TLS handshake are never treated as having arrived over TLS.
//! - If there is a roles file or a temporary password, every login requires a password. An unknown
//!   role gets the same responses, with the same timing, as a known one.
//! - Connections that have not logged in are limited in number and time, and cannot keep others
//!   out.

use crate::audit::reader::AuditError;
use crate::audit::writer::{AuditEvent, AuditLog, Durability};
use crate::incoming::{Incoming, MemoryBudget, ReadError, first};
use crate::message::{BadMessage, FIRST_BYTES_MAX, StartupRequest};
use crate::outgoing::Outgoing;
use crate::roles::{RoleEntry, RoleFile, RolesError, Verifier};
use crate::throttle::Throttle;
use crate::tls::{ALPN, Tls};
use bytes::{Buf as _, BytesMut};
use kanjo_auth::files::FileVersion;
use kanjo_auth::{AuthDir, Credentials};
use kanjo_custody::{Custodian, Limits};
use kanjo_limits::{Alerts, ClientId, Pool, Reason};
use kanjo_types::UserId;
use parking_lot::Mutex;
use pgwire::api::auth::sasl::scram::ScramServerAuth;
use pgwire::error::{ErrorInfo, PgWireError};
use pgwire::messages::cancel::CancelRequest;
use pgwire::messages::startup::{Authentication, PasswordMessageFamily, Startup};
use pgwire::messages::{PgWireBackendMessage as Answer, PgWireFrontendMessage as Message};
use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::sync::Notify;

const SCRAM: &str = "SCRAM-SHA-256";
const SCRAM_PLUS: &str = "SCRAM-SHA-256-PLUS";
/// Maximum number of encryption requests that are answered before the startup message.
const ENCRYPTION_REQUESTS_MAX: usize = 4;

/// The first byte of a TLS handshake. No startup message is long enough to start with it.
const TLS_HANDSHAKE: u8 = 0x16;

/// A byte stream, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for S {}

/// An authenticated client connection.
pub struct Connection {
    /// The role name from the startup message.
    pub name: String,
    /// The id of the verifier that accepted its password, if logins require one.
    pub verifier: Option<String>,
    /// The client's address.
    pub address: SocketAddr,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
    /// The startup message, with the session parameters.
    pub startup: Startup,
    /// The reader for further client messages.
    pub incoming: Incoming<ReadHalf<Box<dyn Stream>>>,
    /// The writer for responses.
    pub outgoing: Outgoing<WriteHalf<Box<dyn Stream>>>,
}

/// The result of a successful startup handshake.
pub enum StartupOutcome {
    /// A new session.
    Connection(Box<Connection>),
    /// A request to cancel a statement on another connection.
    Cancel(CancelRequest),
}

/// The cached roles file, reloaded whenever it or the credentials of its node change.
#[derive(Debug)]
struct RoleCache {
    path: PathBuf,
    read: Mutex<(FileId, Arc<RoleFile>)>,
}

/// The versions of the roles file and of the credentials.
type FileId = [FileVersion; 2];

/// Returns the file in which the node beside the roles file at `path` keeps what it has learned.
fn credentials_path(path: &Path) -> PathBuf {
    AuthDir::of(path.ancestors().nth(2).unwrap_or(path)).known_credentials()
}

fn file_id(path: &Path) -> FileId {
    [FileVersion::of(path), FileVersion::of(&credentials_path(path))]
}

impl RoleCache {
    /// Reads the file, and keeps the revocations in it, which may come from another server.
    fn load(path: &Path) -> Result<Option<RoleFile>, RolesError> {
        let mut file = RoleFile::load(path)?;
        if let Some(file) = &mut file {
            let credentials = Credentials::read(&credentials_path(path)).map_err(|error| {
                RolesError::Io { path: path.to_owned(), error: io::Error::other(error) }
            })?;
            file.apply_tombstones(&credentials);
        }
        if let Some(Err(error)) = file.as_ref().map(|file| file.save_revocations(path)) {
            tracing::error!(%error, "cannot save the revoked logins; an old file could undo them");
        }
        Ok(file)
    }

    fn open(path: &Path) -> Result<Option<Self>, RolesError> {
        let id = file_id(path);
        let Some(file) = Self::load(path)? else { return Ok(None) };
        Ok(Some(Self { path: path.to_owned(), read: Mutex::new((id, Arc::new(file))) }))
    }

    /// Returns the current roles, reloading the file if it has changed.
    fn current(&self) -> Result<Arc<RoleFile>, RolesError> {
        let io = |error| RolesError::Io { path: self.path.clone(), error };
        let id = file_id(&self.path);
        let mut read = self.read.lock();
        if read.0 != id {
            let gone = || io(io::ErrorKind::NotFound.into());
            *read = (id, Arc::new(Self::load(&self.path)?.ok_or_else(gone)?));
        }
        Ok(Arc::clone(&read.1))
    }
}

/// Returns the path of the roles file in the directory of an [`Authenticator`].
#[must_use]
pub fn roles_path(directory: &Path) -> PathBuf {
    directory.join("roles.json")
}

/// The authenticator cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum AuthenticatorError {
    /// The roles file is unusable.
    #[error(transparent)]
    Roles(#[from] RolesError),
    /// The audit log is unusable.
    #[error(transparent)]
    Record(#[from] AuditError),
}

/// The reason why a login is refused.
struct Refusal {
    code: &'static str,
    message: String,
    kind: RefusalKind,
}

/// How a refusal is counted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RefusalKind {
    /// Not a failed login.
    Other,
    /// The login must wait. It is not logged, because that could fill the disk.
    Throttled,
    /// A violation of the protocol or of the encryption rule.
    Violation,
    /// A wrong password, which the throttle has already counted.
    Password,
}

impl Refusal {
    fn new(code: &'static str, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), kind: RefusalKind::Other }
    }

    fn throttled(wait: Duration) -> Self {
        let message = format!("too many failed logins: try again in {} s", wait.as_secs() + 1);
        Self { kind: RefusalKind::Throttled, ..Self::new("28000", message) }
    }
}

impl From<BadMessage> for Refusal {
    fn from(bad: BadMessage) -> Self {
        Self::new(bad.code, bad.message)
    }
}

/// Time and memory limits for clients.
#[derive(Debug, Clone)]
pub struct ClientLimits {
    /// The connections that have not logged in yet.
    pub logins: Pool,
    /// Timeout for the startup handshake, including authentication.
    pub login_time_max: Duration,
    /// Maximum time that a response waits for a client that is not reading.
    pub response_wait_max: Duration,
    /// Maximum size of a client message.
    pub message_bytes_max: usize,
    /// The memory budget shared by the messages of all clients.
    pub memory: MemoryBudget,
}

/// Authenticates clients and owns the audit log. The default admits everyone and logs nothing.
#[derive(Debug, Default)]
pub struct Authenticator {
    tls: Option<Tls>,
    roles: Option<RoleCache>,
    /// The logins of a server without a roles file, if it requires a password all the same.
    temporary: Option<Arc<RoleFile>>,
    throttle: Throttle,
    /// The refusals so far.
    pub alerts: Arc<Alerts>,
    /// Signs with the custodial keys, and owns the audit log.
    pub custodian: Custodian,
    /// The users who may read the audit log.
    operators: BTreeSet<UserId>,
    is_open: Option<OpenProbe>,
}

/// Tells whether logins without a password are admitted. It may block.
#[derive(Clone)]
struct OpenProbe(Arc<dyn Fn() -> Option<bool> + Send + Sync>);

impl std::fmt::Debug for OpenProbe {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("OpenProbe")
    }
}

impl Authenticator {
    /// Loads the roles file in `directory`, if there is one, and opens the audit log there for
    /// appending. Today's spending totals are restored from the log.
    ///
    /// # Errors
    /// Returns [`AuthenticatorError`] if the roles file or the audit log is unusable.
    pub fn open(directory: &Path, tls: Option<Tls>) -> Result<Self, AuthenticatorError> {
        let roles = RoleCache::open(&roles_path(directory))?;
        // SQL attaches no idempotency keys, so no signature repeats another.
        let custodian = Custodian::open(directory, Durability::File, 0)?;
        Ok(Self { tls, roles, custodian, ..Self::default() })
    }

    /// Sets the users who may read the audit log through SQL.
    #[must_use]
    pub fn with_operators(self, operators: impl IntoIterator<Item = UserId>) -> Self {
        Self { operators: operators.into_iter().collect(), ..self }
    }

    /// Admits logins without a password only while the node admits anonymous clients. `is_open`
    /// asks it, on a blocking thread for each such login, and returns `None` if it does not
    /// respond.
    #[must_use]
    pub fn open_while(self, is_open: impl Fn() -> Option<bool> + Send + Sync + 'static) -> Self {
        Self { is_open: Some(OpenProbe(Arc::new(is_open))), ..self }
    }

    /// Admits only the roles `names`, with `password`, unless there is a roles file. They have the
    /// rights that they would have on a server without passwords.
    ///
    /// # Errors
    /// Returns [`RolesError::NoRandomness`].
    pub fn with_temporary_password(
        self,
        names: &[String],
        password: &str,
    ) -> Result<Self, RolesError> {
        let (password, limits) = (Verifier::from_password(password)?, Limits::default());
        let role = RoleEntry { password, key: None, user: None, limits, read_all: false };
        let mut file = RoleFile::new()?;
        file.roles.extend(names.iter().map(|name| (name.clone(), role.clone())));
        Ok(Self { temporary: Some(Arc::new(file)), ..self })
    }

    fn asks_for_password(&self) -> bool {
        self.roles.is_some() || self.temporary.is_some()
    }

    async fn check_open(&self) -> Result<(), Refusal> {
        let Some(probe) = self.is_open.clone().filter(|_| !self.asks_for_password()) else {
            return Ok(());
        };
        let is_open = tokio::task::spawn_blocking(move || (probe.0)()).await.ok().flatten();
        if !is_open.ok_or_else(|| Refusal::new("57P03", "the node is unreachable; try again"))? {
            let message = "the node's API requires credentials, so SQL requires passwords: set one \
                with 'kanjo access add', and restart";
            return Err(Refusal::new("28000", message));
        }
        Ok(())
    }

    /// Returns whether a user may read the audit log.
    #[must_use]
    pub fn is_operator(&self, user: UserId) -> bool {
        self.operators.contains(&user)
    }

    /// Returns whether there is a roles file.
    #[must_use]
    pub fn has_passwords(&self) -> bool {
        self.roles.is_some()
    }

    /// Returns whether TLS is configured.
    #[must_use]
    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Returns the audit log, if there is one.
    #[must_use]
    pub fn audit_log(&self) -> Option<&AuditLog> {
        self.custodian.audit_log()
    }

    /// Writes an event to the audit log, if there is one.
    pub fn audit(&self, event: AuditEvent) {
        if let Some(record) = self.audit_log() {
            record.append(event);
        }
    }

    /// Returns the current signing policy of a role, or `None` if the role has been removed.
    ///
    /// # Errors
    /// Returns [`RolesError`] if the roles file cannot be reloaded.
    pub fn limits(&self, role: &str) -> Result<Option<Limits>, RolesError> {
        let Some(roles) = &self.roles else { return Ok(Some(Limits::default())) };
        Ok(roles.current()?.roles.get(role).map(|role| role.limits.clone()))
    }

    /// Returns whether a role reads all built-in tables. An unreadable roles file allows nothing.
    #[must_use]
    pub fn reads_all(&self, role: &str) -> bool {
        let roles = self.roles.as_ref().and_then(|it| it.current().ok());
        roles.is_some_and(|it| it.roles.get(role).is_some_and(|it| it.read_all))
    }

    /// Returns whether the role of a session was removed, or its password replaced, since it logged
    /// in with [`Connection::verifier`]. An unreadable roles file revokes nothing.
    #[must_use]
    pub fn is_revoked(&self, role: &str, verifier: &str) -> bool {
        let roles = self.roles.as_ref().and_then(|it| it.current().ok());
        roles.is_some_and(|it| it.roles.get(role).is_none_or(|it| it.password.id() != verifier))
    }

    /// Runs the startup handshake with a client. `has_key` returns whether a role has a custodial
    /// key.
    ///
    /// Returns `None` if the client disconnected, timed out, was evicted by a newer connection, or
    /// was refused and sent an error.
    pub async fn admit(
        &self,
        socket: TcpStream,
        limits: &ClientLimits,
        has_key: impl Fn(&str) -> bool,
    ) -> Option<StartupOutcome> {
        let client = ClientId::of_address(socket.peer_addr().ok()?.ip());
        let evicted = Arc::new(Notify::new());
        let _lease = limits.logins.admit(client, 1, Arc::clone(&evicted));
        let admitted = self.handshake(socket, limits, has_key);
        tokio::select! {
            admitted = tokio::time::timeout(limits.login_time_max, admitted) => admitted.ok()?,
            () = evicted.notified() => None,
        }
    }

    async fn handshake(
        &self,
        socket: TcpStream,
        limits: &ClientLimits,
        has_key: impl Fn(&str) -> bool,
    ) -> Option<StartupOutcome> {
        let address = socket.peer_addr().ok()?;
        let (mut stream, mut binding) = self.accept_direct_tls(socket).await?;
        let begun = self.negotiate(&mut stream, &mut binding).await;
        let is_encrypted = binding.is_some();
        let startup = match begun {
            Ok(Some(StartupRequest::Start(startup))) => startup,
            Ok(Some(StartupRequest::Cancel(cancel))) => {
                return Some(StartupOutcome::Cancel(cancel));
            }
            Ok(_) | Err(ReadError::Io(_)) => return None,
            Err(ReadError::Bad(bad)) => {
                let _ = send_message(&mut stream, fatal(bad.code, &bad.message)).await;
                return None;
            }
        };
        let name = startup.parameters.get("user").cloned().unwrap_or_default();
        let (from, to) = tokio::io::split(stream);
        let incoming = Incoming::new(from, FIRST_BYTES_MAX, limits.memory.clone());
        let outgoing = Outgoing::new(to, limits.response_wait_max);
        let mut client =
            Connection { name, verifier: None, address, is_encrypted, startup, incoming, outgoing };
        match self.authenticate(&mut client, binding, has_key).await {
            Ok(true) => {
                client.incoming.set_bytes_max(limits.message_bytes_max);
                Some(StartupOutcome::Connection(Box::new(client)))
            }
            Ok(false) => None,
            Err(refusal) => {
                self.log_refusal(&client, &refusal);
                let _ =
                    send_message(&mut client.outgoing, fatal(refusal.code, &refusal.message)).await;
                None
            }
        }
    }

    /// Accepts a client that begins with the TLS handshake, as with `sslnegotiation=direct`. Any
    /// other gets its stream back, without a binding.
    async fn accept_direct_tls(
        &self,
        socket: TcpStream,
    ) -> Option<(Box<dyn Stream>, Option<ScramServerAuth>)> {
        let mut start = [0];
        socket.peek(&mut start).await.ok()?;
        let Some(tls) = self.tls.as_ref().filter(|_| start == [TLS_HANDSHAKE]) else {
            return Some((Box::new(socket), None));
        };
        let identity = tls.current();
        let stream = identity.acceptor.accept(socket).await.ok()?;
        // As in PostgreSQL, so that the client of another protocol cannot be redirected here.
        let is_ours = stream.get_ref().1.alpn_protocol() == Some(ALPN);
        is_ours.then(|| (Box::new(stream) as Box<dyn Stream>, Some(identity.scram)))
    }

    /// Upgrades to TLS if the client requests it, and returns the first other message. `binding`
    /// then has the certificate of this connection, which a renewal must not change.
    async fn negotiate(
        &self,
        stream: &mut Box<dyn Stream>,
        binding: &mut Option<ScramServerAuth>,
    ) -> Result<Option<StartupRequest>, ReadError> {
        for _ in 0..ENCRYPTION_REQUESTS_MAX {
            match (first(stream).await?, &self.tls) {
                (Some(StartupRequest::Tls), Some(tls)) if binding.is_none() => {
                    stream.write_all(b"S").await?;
                    stream.flush().await?;
                    let plain = std::mem::replace(stream, Box::new(tokio::io::empty()));
                    let identity = tls.current();
                    *stream = Box::new(identity.acceptor.accept(plain).await?);
                    *binding = Some(identity.scram);
                }
                (Some(StartupRequest::Tls | StartupRequest::Gssapi), _) => {
                    stream.write_all(b"N").await?;
                    stream.flush().await?;
                }
                (other, _) => return Ok(other),
            }
        }
        Err(BadMessage::fatal("08P01", "too many encryption requests before the startup packet")
            .into())
    }

    /// Authenticates the client. Returns `false` if it disconnected.
    async fn authenticate(
        &self,
        client: &mut Connection,
        binding: Option<ScramServerAuth>,
        has_key: impl Fn(&str) -> bool,
    ) -> Result<bool, Refusal> {
        if client.name.is_empty() {
            return Err(Refusal::new("28000", "no user name in the startup packet"));
        }
        if let Some(wait) = self.throttle.wait(client.address.ip(), &client.name, Instant::now()) {
            return Err(Refusal::throttled(wait));
        }
        let is_local = client.address.ip().to_canonical().is_loopback();
        if self.tls.is_some() && !client.is_encrypted && !is_local {
            let message = "remote connections must be encrypted: use sslmode=require";
            return Err(Refusal { kind: RefusalKind::Violation, ..Refusal::new("28000", message) });
        }
        self.check_open().await?;
        let audit_error = self.audit_log().and_then(AuditLog::write_error);
        if let Some(audit_error) = audit_error.filter(|_| has_key(&client.name)) {
            let message = format!(
                "roles with a signing key cannot log in while the audit log is unwritable: \
                    {audit_error}"
            );
            return Err(Refusal::new("58030", message));
        }
        let stored = self.roles.as_ref().map(RoleCache::current).transpose().map_err(|error| {
            tracing::error!(%error, "cannot read the roles file: all SQL logins are refused");
            Refusal::new("58030", "the SQL server cannot read its roles file")
        })?;
        if let Some(roles) = stored.as_ref().or(self.temporary.as_ref()) {
            match self.password(client, binding, roles).await {
                Ok(()) => {
                    let role = stored.as_ref().and_then(|it| it.roles.get(&client.name));
                    client.verifier = role.map(|it| it.password.id());
                }
                Err(LoginFailure::Disconnected) => return Ok(false),
                Err(LoginFailure::Refused(refusal)) => return Err(refusal),
            }
        }
        let how = match (client.is_encrypted, self.asks_for_password()) {
            (true, true) => "password, TLS",
            (false, true) => "password",
            (true, false) => "TLS",
            (false, false) => "",
        };
        let (role, from) = (client.name.clone(), client.address.to_string());
        self.audit(AuditEvent::Login { role, from, how: how.to_owned() });
        Ok(true)
    }

    /// Counts and logs a failed login.
    fn log_refusal(&self, client: &Connection, refusal: &Refusal) {
        let (address, now) = (client.address.ip(), Instant::now());
        if refusal.kind != RefusalKind::Other {
            self.alerts.record(&ClientId::of_address(address), Reason::Authentication, 1, now);
        }
        if refusal.kind == RefusalKind::Violation {
            self.throttle.failed(address, &client.name, now);
        }
        if matches!(refusal.kind, RefusalKind::Violation | RefusalKind::Password)
            && let Some(log) = self.audit_log()
        {
            let (role, from) = (client.name.clone(), client.address.to_string());
            let event = || AuditEvent::Refused { role, from, why: refusal.message.clone() };
            log.append_refusal(&ClientId::of_address(address), event);
        }
    }

    /// Runs password authentication (SCRAM-SHA-256, RFC 7677).
    async fn password(
        &self,
        client: &mut Connection,
        binding: Option<ScramServerAuth>,
        roles: &RoleFile,
    ) -> Result<(), LoginFailure> {
        let scram = binding.unwrap_or_default();
        let mut mechanisms = vec![SCRAM.to_owned()];
        if scram.supports_channel_binding() {
            mechanisms.insert(0, SCRAM_PLUS.to_owned());
        }
        let wrong = |error: PgWireError, kind| {
            let name = &client.name;
            let refusal = match error {
                PgWireError::InvalidPassword(_) => {
                    let message = format!("password authentication failed for user \"{name}\"");
                    Refusal::new("28P01", message)
                }
                other => Refusal::new("08P01", other.to_string()),
            };
            LoginFailure::Refused(Refusal { kind, ..refusal })
        };
        send_message(
            &mut client.outgoing,
            Answer::Authentication(Authentication::SASL(mechanisms.clone())),
        )
        .await?;
        let mut answer = password_message(&mut client.incoming).await?;
        let mechanism = answer.iter().position(|byte| *byte == 0).map(|end| answer.split_to(end));
        let length = answer.get(1..5).map(|mut length| length.get_i32());
        let (Some(mechanism), Some(length)) = (mechanism, length) else {
            return Err(BadMessage::fatal("08P01", "malformed SASL response").into());
        };
        answer.advance(5);
        let known = mechanisms.iter().any(|known| known.as_bytes() == &mechanism[..]);
        if !known || usize::try_from(length) != Ok(answer.len()) {
            return Err(BadMessage::fatal("08P01", "malformed SASL response").into());
        }
        let binds = answer.starts_with(b"p=");
        if binds != (&mechanism[..] == SCRAM_PLUS.as_bytes()) {
            return Err(BadMessage::fatal("08P01", "malformed SASL channel binding").into());
        }
        let begun = scram.on_client_first_message_with_secret(&answer, roles.secret(&client.name));
        let (challenge, waiting) = begun.map_err(|error| wrong(error, RefusalKind::Violation))?;
        let challenge = Authentication::SASLContinue(challenge.into());
        send_message(&mut client.outgoing, Answer::Authentication(challenge)).await?;
        let proof = password_message(&mut client.incoming).await?;
        let check = || waiting.on_client_final_message(&proof);
        let proven = self
            .throttle
            .attempt(client.address.ip(), &client.name, Instant::now(), check)
            .map_err(|wait| LoginFailure::Refused(Refusal::throttled(wait)))?
            .map_err(|error| wrong(error, RefusalKind::Password))?;
        let proven = Authentication::SASLFinal(proven.into());
        send_message(&mut client.outgoing, Answer::Authentication(proven)).await?;
        Ok(())
    }
}

/// The reason why password authentication did not succeed.
enum LoginFailure {
    /// The client disconnected, as many do in order to prompt for a password.
    Disconnected,
    Refused(Refusal),
}

impl From<io::Error> for LoginFailure {
    fn from(_: io::Error) -> Self {
        Self::Disconnected
    }
}

impl From<BadMessage> for LoginFailure {
    fn from(bad: BadMessage) -> Self {
        Self::Refused(Refusal { kind: RefusalKind::Violation, ..bad.into() })
    }
}

impl From<ReadError> for LoginFailure {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Io(_) => Self::Disconnected,
            ReadError::Bad(bad) => bad.into(),
        }
    }
}

async fn password_message<R>(incoming: &mut Incoming<R>) -> Result<BytesMut, LoginFailure>
where
    R: AsyncRead + Unpin,
{
    match incoming.next().await? {
        Some(Message::PasswordMessageFamily(PasswordMessageFamily::Raw(bytes))) => Ok(bytes),
        None | Some(Message::Terminate(_)) => Err(LoginFailure::Disconnected),
        Some(_) => Err(BadMessage::fatal("08P01", "expected a SASL response").into()),
    }
}

/// Builds a `FATAL` error response, which ends the connection.
#[must_use]
pub fn fatal(code: &str, message: &str) -> Answer {
    let mut info = ErrorInfo::new("FATAL".to_owned(), code.to_owned(), message.to_owned());
    info.severity_nonlocalized = Some("FATAL".to_owned());
    Answer::ErrorResponse(info.into())
}

/// Sends and flushes one message.
///
/// # Errors
/// Returns [`io::Error`] if encoding or writing fails.
pub async fn send_message(to: &mut (impl AsyncWrite + Unpin), answer: Answer) -> io::Result<()> {
    let mut bytes = BytesMut::new();
    answer.encode(&mut bytes).map_err(io::Error::other)?;
    to.write_all(&bytes).await?;
    to.flush().await
}
