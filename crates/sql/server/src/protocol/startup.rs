//! The start of a connection: from the login to the session's own thread.

use super::connection::Connection;
use crate::error::{Result, SqlError, code};
use crate::query::engine::{DATABASE, Engine};
use crate::session::backend::Backend;
use crate::session::{self, Login};
use kanjo_access::handshake::{self, StartupOutcome};
use kanjo_auth::policy::Reach;
use kanjo_limits::{ClientId, Quota, QuotaError, Reason};
use pgwire::messages::startup::Startup;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio::sync::oneshot;

/// Number of characters of a role's name by which its sessions are counted and reported.
const ROLE_CHARS_MAX: usize = 128;
/// The prefix of protocol options in a startup message, none of which is known.
const PROTOCOL_OPTION: &str = "_pq_.";

/// Authenticates a client and starts its session, or serves its cancel request.
pub(super) async fn admit(socket: TcpStream, engine: Arc<Engine>, sessions: Quota) {
    let has_key = |name: &str| engine.roles.get(name).is_some_and(|role| role.key.is_some());
    let mut client = match engine.authenticator.admit(socket, &engine.client_limits, has_key).await
    {
        Some(StartupOutcome::Connection(client)) => client,
        Some(StartupOutcome::Cancel(request)) => {
            let session = engine.sessions.get(request.pid);
            if let Some(session) =
                session.filter(|it| request.secret_key.to_bytes() == it.cancel_key[..])
            {
                session.interrupt.cancel();
            }
            return;
        }
        None => return,
    };
    let role = ClientId::Named(client.name.chars().take(ROLE_CHARS_MAX).collect::<String>().into());
    let (sender, receiver) = oneshot::channel();
    let permit = sessions.acquire(&role, 1).map_err(|error| {
        engine.authenticator.alerts.record(&role, Reason::Limit, 1, std::time::Instant::now());
        let message = match error {
            QuotaError::Client => format!("too many connections for role \"{role}\""),
            _ => "sorry, too many clients already".to_owned(),
        };
        SqlError::new(code::TOO_MANY_CONNECTIONS, message)
    });
    let started = permit.and_then(|permit| {
        session::spawn(move || {
            if let Ok(client) = receiver.blocking_recv() {
                serve(&engine, client);
            }
            drop(permit);
        })
    });
    match started {
        Ok(()) => drop(sender.send(*client)),
        Err(error) => {
            let refusal = handshake::fatal(&error.code, &error.message);
            let _ = handshake::send_message(&mut client.outgoing, refusal).await;
        }
    }
}

fn serve(engine: &Arc<Engine>, client: handshake::Connection) {
    let handshake::Connection { name, verifier, startup, incoming, outgoing, .. } = client;
    let is_revoked =
        || verifier.as_ref().is_some_and(|it| engine.authenticator.is_revoked(&name, it));
    let database = startup.parameters.get("database").filter(|name| !name.is_empty());
    let login = Login {
        user: engine.roles.user(&name),
        role: name.clone(),
        // It sees all definitions, and all rows of the built-in tables that it is granted.
        reach: Reach::Ledger,
        database: database.map_or(DATABASE, String::as_str).into(),
        is_planner: false,
        is_on_reader: !engine.limits.accepts_writes,
    };
    let (_inside, _held) = (engine.runtime.enter(), engine.sessions.hold_connection());
    match Backend::open(engine, login) {
        Ok(backend) => {
            let mut connection = Connection::new(backend, incoming, outgoing);
            let Err(error) = connection.greet(&startup).and_then(|()| connection.run(is_revoked));
            connection.close(&error);
        }
        Err(error) => tracing::error!(%error, "cannot open a SQL session"),
    }
}

impl Connection {
    /// Responds to the startup message.
    fn greet(&mut self, startup: &Startup) -> Result<()> {
        let names = startup.parameters.keys();
        let unknown: Vec<_> = names.filter(|name| name.starts_with(PROTOCOL_OPTION)).collect();
        if startup.protocol_number_minor > 0 || !unknown.is_empty() {
            self.output.negotiate_protocol_version(&unknown);
        }
        self.output.message(b'R', &[0; 4]);
        self.backend.start(&settings(startup)?)?;
        self.report_settings();
        let session = &self.backend.session;
        self.output.message(b'K', &[session.process_id.to_be_bytes(), session.cancel_key].concat());
        self.ready_for_query()
    }
}

/// Returns the settings of a startup message. Those in `options` come first, as in PostgreSQL.
fn settings(startup: &Startup) -> Result<Vec<(String, String)>> {
    let mut settings = Vec::new();
    let options = startup.parameters.get("options").map_or("", String::as_str);
    let mut words = split_options(options).into_iter();
    while let Some(word) = words.next() {
        let assignment = match word.strip_prefix("--").or_else(|| word.strip_prefix("-c")) {
            Some("") => words.next(),
            rest => rest.map(str::to_owned),
        };
        let (name, value) =
            assignment.as_ref().and_then(|it| it.split_once('=')).ok_or_else(|| {
                SqlError::not_supported(format!("the startup option \"{word}\" is not supported"))
                    .hint("use -c name=value")
            })?;
        settings.push((name.replace('-', "_"), value.to_owned()));
    }
    for (name, value) in &startup.parameters {
        match name.as_str() {
            "user" | "database" | "options" => {}
            "replication" if kanjo_sql_types::io::parse_bool(value) == Some(false) => {}
            "replication" => return Err(SqlError::not_supported("replication is not supported")),
            _ if name.starts_with(PROTOCOL_OPTION) => {}
            _ => settings.push((name.clone(), value.clone())),
        }
    }
    Ok(settings)
}

/// Splits `options` at the blanks that no backslash precedes.
fn split_options(options: &str) -> Vec<String> {
    let (mut words, mut chars) = (vec![String::new()], options.chars());
    while let (Some(ch), Some(word)) = (chars.next(), words.last_mut()) {
        match ch {
            '\\' => word.extend(chars.next()),
            _ if ch.is_whitespace() => words.push(String::new()),
            _ => word.push(ch),
        }
    }
    words.retain(|word| !word.is_empty());
    words
}
