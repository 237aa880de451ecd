//! The message loop of one client connection. Messages are handled strictly in order.
//!
//! ```text
//!  Parse Bind Execute Sync                      single statement: replanned after a conflict
//!  Parse Bind Execute  Bind Execute  …  Sync    one transaction, committed at the Sync
//! ```
//! The message that follows an Execute distinguishes the two cases. Waiting for it cannot deadlock,
//! because a client gets no response until it has sent a Sync or a Flush.

use crate::opaque::Opaque;
use crate::protocol::execute::Prepared;
use crate::protocol::handler::{self, Handler};
use crate::session::Session;
use futures_util::SinkExt as _;
use kanjo_access::handshake::{self, Connection, StartupOutcome, Stream};
use kanjo_access::incoming::{Incoming, ReadError};
use kanjo_access::message::BadMessage;
use kanjo_access::outgoing::Outgoing;
use kanjo_limits::{ClientId, Quota, QuotaError, Reason};
use pgwire::api::auth::{self, DefaultServerParameterProvider};
use pgwire::api::copy::CopyHandler as _;
use pgwire::api::query::{
    ExtendedQueryHandler as _, SimpleQueryHandler as _, send_ready_for_query,
};
use pgwire::api::{
    ClientInfo as _, ConnectionHandle, DefaultClient, PgWireConnectionState as State,
    PidSecretKeyGenerator as _,
};
use pgwire::error::{ErrorInfo, PgWireError, PgWireResult};
use pgwire::messages::{PgWireBackendMessage as Answer, PgWireFrontendMessage as Message};
use pgwire::tokio::server::PgWireMessageServerCodec;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::io::{ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio_util::codec::Framed;

/// Number of characters of a role's name by which its sessions are counted and reported.
const ROLE_CHARS_MAX: usize = 128;

/// The sink for responses, which also holds pgwire's per-connection state.
type Client = Framed<Outgoing<WriteHalf<Box<dyn Stream>>>, PgWireMessageServerCodec<Prepared>>;

/// The result of reading one message.
type ReadResult = Result<Option<Message>, ReadError>;

/// Authenticates a client and serves it until either side closes the connection.
pub(crate) async fn serve_connection(socket: TcpStream, handler: &Handler, sessions: &Quota) {
    let engine = &handler.engine;
    let has_key = |name: &str| engine.roles.get(name).is_some_and(|role| role.key.is_some());
    let mut accepted =
        match engine.authenticator.admit(socket, &engine.client_limits, has_key).await {
            Some(StartupOutcome::Connection(accepted)) => *accepted,
            Some(StartupOutcome::Cancel(cancel)) => {
                handler.connections.cancel(cancel.pid, &cancel.secret_key).await;
                return;
            }
            None => return,
        };
    let role =
        ClientId::Named(accepted.name.chars().take(ROLE_CHARS_MAX).collect::<String>().into());
    let _session = match sessions.acquire(&role, 1) {
        Ok(permit) => permit,
        Err(error) => {
            engine.authenticator.alerts.record(&role, Reason::Limit, 1, std::time::Instant::now());
            let message = match error {
                QuotaError::Client => format!("too many connections for role \"{role}\""),
                _ => "sorry, too many clients already".to_owned(),
            };
            let refusal = handshake::fatal("53300", &message);
            let _ = handshake::send_message(&mut accepted.outgoing, refusal).await;
            return;
        }
    };
    match ClientConnection::begin(handler, accepted).await {
        Ok(mut connection) => {
            if let Err(error) = connection.run().await {
                tracing::debug!(%error, "SQL connection ended with an error");
            }
        }
        Err(error) => tracing::debug!(%error, "SQL session failed to start"),
    }
}

struct ClientConnection<'a> {
    handler: &'a Handler,
    session: Arc<Opaque<Session>>,
    client: Client,
    incoming: Incoming<ReadHalf<Box<dyn Stream>>>,
    /// The message after an Execute, read early to see whether the statement stands alone.
    lookahead: Option<ReadResult>,
}

impl<'a> ClientConnection<'a> {
    async fn begin(handler: &'a Handler, accepted: Connection) -> PgWireResult<Self> {
        let Connection { name, address, is_encrypted, startup, incoming, outgoing } = accepted;
        let info = DefaultClient::new(address, is_encrypted);
        let mut client = Framed::new(outgoing, PgWireMessageServerCodec::new(info));
        auth::protocol_negotiation(&mut client, &startup).await?;
        auth::save_startup_parameters_to_metadata(&mut client, &startup);
        let (process, key) = handler.keys.generate(&client);
        client.set_pid_and_secret_key(process, key.clone());
        let (handle, guard) = handler.connections.register(process, key);
        client.session_extensions().insert::<Arc<ConnectionHandle>>(handle);
        client.session_extensions().insert(guard);
        let session = handler::session(&client);
        *session.role.lock() = name;
        let parameters = DefaultServerParameterProvider::default();
        auth::finish_authentication(&mut client, &parameters).await?;
        Ok(Self { handler, session, client, incoming, lookahead: None })
    }

    /// Reads the next message, applying the idle-in-transaction timeout.
    async fn read(&mut self) -> ReadResult {
        if let Some(read) = self.lookahead.take() {
            return read;
        }
        if !self.session.holds_resources() {
            return self.incoming.next().await;
        }
        let idle_max = self.handler.engine.limits.idle_transaction_timeout;
        match tokio::time::timeout(idle_max, self.incoming.next()).await {
            Ok(read) => read,
            Err(_) => {
                let message = "terminating connection due to idle-in-transaction timeout";
                Err(BadMessage::fatal("25P03", message).into())
            }
        }
    }

    async fn run(&mut self) -> PgWireResult<()> {
        loop {
            let message = match self.read().await {
                Ok(None | Some(Message::Terminate(_))) => return Ok(()),
                Ok(Some(message)) => message,
                Err(ReadError::Io(error)) => return Err(error.into()),
                Err(ReadError::Bad(bad)) if bad.is_fatal => {
                    self.client.send(handshake::fatal(bad.code, &bad.message)).await?;
                    return Ok(());
                }
                Err(ReadError::Bad(bad)) => {
                    if !matches!(self.client.state(), State::AwaitingSync) {
                        let (code, message) = (bad.code.to_owned(), bad.message);
                        let info = ErrorInfo::new("ERROR".to_owned(), code, message);
                        self.report_error(PgWireError::UserError(Box::new(info)), bad.is_extended)
                            .await?;
                    }
                    continue;
                }
            };
            self.client.get_mut().reset_timeout();
            let is_extended = match self.client.state() {
                State::CopyInProgress(is_extended) => is_extended,
                _ => message.is_extended_query() && !matches!(message, Message::Sync(_)),
            };
            if let Err(error) = self.handle(message).await {
                if error.is_fatal() {
                    // The connection is closing, so no ReadyForQuery follows.
                    let error = ErrorInfo::from(error);
                    self.client.send(Answer::ErrorResponse(error.into())).await?;
                    return Ok(());
                }
                self.report_error(error, is_extended).await?;
            }
        }
    }

    /// Sends an error. In the extended protocol, messages are then discarded up to the next Sync.
    async fn report_error(&mut self, error: PgWireError, is_extended: bool) -> PgWireResult<()> {
        self.session.abort_implicit();
        let status = self.client.transaction_status().to_error_state();
        self.client.set_transaction_status(status);
        let error = ErrorInfo::from(error);
        self.client.feed(Answer::ErrorResponse(error.into())).await?;
        if is_extended {
            self.client.set_state(State::AwaitingSync);
            self.client.flush().await?;
            return Ok(());
        }
        self.client.set_state(State::ReadyForQuery);
        send_ready_for_query(&mut self.client, status).await
    }

    async fn handle(&mut self, message: Message) -> PgWireResult<()> {
        let Self { handler, client, .. } = self;
        match (client.state(), message) {
            (State::CopyInProgress(is_extended), message) => self.copy(is_extended, message).await,
            (_, Message::Sync(sync)) => handler.on_sync(client, sync).await,
            (State::AwaitingSync, _) => Ok(()),
            (_, Message::Query(query)) => handler.on_query(client, query).await,
            (_, Message::Parse(parse)) => handler.on_parse(client, parse).await,
            (_, Message::Bind(bind)) => handler.on_bind(client, bind).await,
            (_, Message::Describe(describe)) => handler.on_describe(client, describe).await,
            (_, Message::Close(close)) => handler.on_close(client, close).await,
            (_, Message::Flush(flush)) => handler.on_flush(client, flush).await,
            (_, Message::Execute(execute)) => {
                let next = self.read().await;
                let is_alone = matches!(next, Ok(Some(Message::Sync(_))));
                self.session.is_alone.store(is_alone, Ordering::Relaxed);
                self.lookahead = Some(next);
                self.handler.on_execute(&mut self.client, execute).await
            }
            // Leftover messages of a failed COPY.
            (_, Message::CopyData(_) | Message::CopyDone(_) | Message::CopyFail(_)) => Ok(()),
            _ => {
                let (code, message) = ("08P01".to_owned(), "unexpected message".to_owned());
                let info = ErrorInfo::new("FATAL".to_owned(), code, message);
                Err(PgWireError::UserError(Box::new(info)))
            }
        }
    }

    /// Handles a message during `COPY FROM STDIN`.
    async fn copy(&mut self, is_extended: bool, message: Message) -> PgWireResult<()> {
        let Self { handler, client, .. } = self;
        let done = match message {
            Message::CopyData(data) => return handler.on_copy_data(client, data).await,
            // Clients send these right after the Execute, before any data.
            Message::Flush(_) | Message::Sync(_) => return Ok(()),
            Message::CopyDone(done) => handler.on_copy_done(client, done).await,
            Message::CopyFail(fail) => Err(handler.on_copy_fail(client, fail).await),
            _ => {
                *self.session.copied.lock() = None;
                let (code, message) = ("08P01".to_owned(), "unexpected message during COPY");
                let info = ErrorInfo::new("ERROR".to_owned(), code, message.to_owned());
                Err(PgWireError::UserError(Box::new(info)))
            }
        };
        done?;
        if is_extended {
            // The closing Sync is still to come.
            client.set_state(State::AwaitingSync);
            return Ok(());
        }
        client.set_state(State::ReadyForQuery);
        let status = client.transaction_status();
        send_ready_for_query(client, status).await
    }
}
