//! PostgreSQL wire protocol client of the SQL shell: connects, runs statements and cancels them on
//! Ctrl-C.

use super::output::{Column, OutputFormat, Printer, Row, printer};
use super::report::ErrorReport;
use futures_util::StreamExt as _;
use kanjo_access::client::ClientTls;
use kanjo_cli_kit::context::prompt_secret;
use kanjo_cli_kit::error::{CliError, CliResult, EXIT_USAGE};
use kanjo_cli_kit::secrets::{Secrets, SqlLogin};
use serde_json::Value;
use std::io::{self, Write};
use std::path::Path;
use std::pin::pin;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio_postgres::config::{Host, SslMode};
use tokio_postgres::{Client, Config, SimpleQueryMessage};

/// Default URL, at which `kanjo dev` serves SQL.
pub const URL_DEFAULT: &str = "postgresql://127.0.0.1:5433/kanjo";
/// Default database name, and user name if `USER` is not set.
const NAME_DEFAULT: &str = "kanjo";
/// Timeout for connecting, including the start-up handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for delivering a cancel request.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(2);
/// Conventional exit code after SIGINT (128 + 2).
const EXIT_INTERRUPTED: i32 = 130;

/// The server to connect to, with credentials and TLS settings.
pub struct Target {
    config: Config,
    tls: ClientTls,
    /// Whether the role was given, and is not the default.
    has_user: bool,
    /// The home directory's login to this server, if it has one.
    login: Option<SqlLogin>,
    /// Host and port, for display.
    pub address: String,
    /// Database name, for display.
    pub database: String,
}

impl Target {
    /// Parses a URL, connection string or bare address. `user` and `database` override the values
    /// in it. With `authorities`, TLS is required and the server's certificate is verified against
    /// that file.
    pub fn new(
        url: &str,
        user: Option<&str>,
        database: Option<&str>,
        authorities: Option<&Path>,
    ) -> CliResult<Self> {
        let is_address = !url.contains("://") && !url.contains('=');
        let text = if is_address { format!("postgresql://{url}") } else { url.to_owned() };
        // tokio-postgres only decides whether to use TLS, so certificate verification is set up
        // here.
        let verifies = text.contains("sslmode=verify-");
        let text = text.replace("sslmode=verify-full", "sslmode=require");
        let text = text.replace("sslmode=verify-ca", "sslmode=require");
        let mut config: Config = text.parse().map_err(|error: tokio_postgres::Error| {
            let cause = std::error::Error::source(&error).map(|cause| format!(": {cause}"));
            let cause = cause.unwrap_or_default();
            let message = format!("'{url}' is not a valid PostgreSQL address{cause}");
            CliError { exit: EXIT_USAGE, ..CliError::new("bad_url", message) }
                .hint(format!("use the form {URL_DEFAULT}"))
        })?;
        if url.starts_with("http") {
            let fail = CliError::usage(format!("'{url}' is an HTTP address, not a SQL address"));
            return Err(
                CliError { code: "bad_url".to_owned(), ..fail }.hint(format!("try {URL_DEFAULT}"))
            );
        }
        let tls = match authorities {
            Some(path) => {
                config.ssl_mode(SslMode::Require);
                ClientTls::verified(path)
            }
            None if verifies => {
                return Err(CliError::usage(
                    "this sslmode needs a certificate to verify the server against",
                )
                .hint("add --ca FILE, with the certificate of the server or its CA"));
            }
            None => ClientTls::unverified(),
        };
        let tls = tls.map_err(|error| CliError::new("tls", error))?;
        let from_env = std::env::var("PGPASSWORD").ok().filter(|password| !password.is_empty());
        if let (None, Some(password)) = (config.get_password(), from_env) {
            config.password(password);
        }
        let has_user = user.or(config.get_user()).is_some();
        if let Some(user) = user {
            config.user(user);
        } else if config.get_user().is_none() {
            config.user(std::env::var("USER").unwrap_or_else(|_| NAME_DEFAULT.to_owned()));
        }
        if let Some(database) = database {
            config.dbname(database);
        } else if config.get_dbname().is_none() {
            config.dbname(NAME_DEFAULT);
        }
        if config.get_hosts().is_empty() && config.get_hostaddrs().is_empty() {
            config.host("127.0.0.1");
        }
        config.application_name("kanjo sql");
        let address = address(&config);
        let database = config.get_dbname().unwrap_or_default().to_owned();
        Ok(Self { config, tls, has_user, login: None, address, database })
    }

    /// Looks for a login that a server at this address has left in the home directory.
    pub fn with_login_from(self, secrets: &Secrets) -> Self {
        // With these, the connection might go to another server than the one at `address`.
        let has_others = self.config.get_hosts().len() + self.config.get_hostaddrs().len() > 1;
        let address = self.address.replacen("localhost:", "127.0.0.1:", 1).parse().ok();
        let login = address.filter(|_| !has_others).and_then(|it| secrets.sql_login(it));
        Self { login, ..self }
    }

    /// Sets the password: the home directory's if it is for this role, or else one that is typed.
    fn find_password(&mut self) -> CliResult {
        let user = self.config.get_user().unwrap_or_default().to_owned();
        if let Some(SqlLogin { roles, password }) = &self.login
            && let Some(role) =
                roles.iter().find(|it| **it == user).or(roles.first().filter(|_| !self.has_user))
        {
            self.config.user(role).password(password.expose());
            return Ok(());
        }
        let otherwise = "put it in the URL, or set PGPASSWORD; 'kanjo access add' sets one";
        self.config.password(prompt_secret(&format!("Password for {user}: "), otherwise)?);
        Ok(())
    }

    fn connect_error(&self, error: &tokio_postgres::Error) -> CliError {
        let address = &self.address;
        if let Some(answer) = error.as_db_error() {
            let fail = CliError::new(answer.code().code(), answer.message());
            return match answer.hint() {
                Some(hint) => fail.hint(hint),
                None => fail,
            };
        }
        let mut cause: Option<&dyn std::error::Error> = Some(error);
        let mut causes = Vec::new();
        while let Some(error) = cause {
            let kind = error.downcast_ref::<io::Error>().map(io::Error::kind);
            if kind == Some(io::ErrorKind::ConnectionRefused) {
                return CliError::new("unreachable", format!("nothing is listening at {address}"))
                    .hint(start_server_hint());
            }
            causes.push(error.to_string());
            cause = error.source();
        }
        let causes = causes.join(": ");
        if causes.ends_with("password missing") {
            return CliError::new(PASSWORD_NEEDED, "this server requires a password");
        }
        if causes.starts_with("error connecting") {
            return CliError::new("unreachable", format!("{address}: {causes}"))
                .hint(format!("check the address; {}", start_server_hint()));
        }
        CliError::new(
            "bad_response",
            format!("the server at {address} does not speak the PostgreSQL protocol: {causes}"),
        )
        .hint(
            "SQL and the HTTP API have different addresses: see what 'kanjo dev' or \
                    'kanjo node' printed at start-up",
        )
    }

    fn timeout_error(&self) -> CliError {
        let seconds = CONNECT_TIMEOUT.as_secs();
        let message = format!("{} did not respond within {seconds} s", self.address);
        CliError::new("timeout", message).hint(
            "check the address, or try again: connections wait while the SQL server loads its rows",
        )
    }
}

/// Error code for a connection attempt that should be retried with a password.
const PASSWORD_NEEDED: &str = "password_needed";

fn start_server_hint() -> &'static str {
    "start a ledger with SQL ('kanjo dev', or 'kanjo node --data DIR --sql \
        127.0.0.1:5433'), or select another address with --url"
}

fn address(config: &Config) -> String {
    let host = config.get_hosts().first().map_or_else(
        || config.get_hostaddrs().first().map(ToString::to_string).unwrap_or_default(),
        |host| match host {
            Host::Tcp(name) => name.clone(),
            Host::Unix(path) => path.display().to_string(),
        },
    );
    let port = config.get_ports().first().copied().unwrap_or(5432);
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// The reason why a statement failed.
pub enum StatementError {
    /// The server returned an error, or the connection was lost.
    Statement(Box<ErrorReport>),
    /// The output could not be written, for example to a closed pipe or a full disk.
    Output(io::Error),
}

impl From<tokio_postgres::Error> for StatementError {
    fn from(error: tokio_postgres::Error) -> Self {
        Self::Statement(Box::new(ErrorReport::of(&error)))
    }
}

impl From<io::Error> for StatementError {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

/// A blocking connection to a SQL server.
pub struct Connection {
    runtime: Runtime,
    /// The server that this connection uses.
    pub target: Target,
    client: Client,
    /// Ctrl-C counter. It has a subscriber only while a statement is running.
    interrupts: watch::Sender<u64>,
}

impl Connection {
    /// Connects to `target`, prompting for a password if the server requires one.
    pub fn open(mut target: Target) -> CliResult<Self> {
        // One worker thread drives the connection while this thread blocks on user input.
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("kanjo-sql-client")
            .enable_all()
            .build()
            .map_err(|error| CliError::new("start", error))?;
        let client = match connect(&runtime, &target) {
            Err(fail) if fail.code == PASSWORD_NEEDED => {
                target.find_password()?;
                connect(&runtime, &target)?
            }
            other => other?,
        };
        let interrupts = watch::Sender::new(0);
        listen_for_interrupts(&runtime, interrupts.clone())
            .map_err(|error| CliError::new("signals", error))?;
        Ok(Self { runtime, target, client, interrupts })
    }

    /// Reconnects if the connection was lost, and returns whether it did. The old session's
    /// transaction and settings are lost.
    pub fn reconnect_if_closed(&mut self) -> CliResult<bool> {
        if !self.client.is_closed() {
            return Ok(false);
        }
        self.client = connect(&self.runtime, &self.target)?;
        Ok(true)
    }

    /// Returns the result columns of a statement without running it.
    pub fn columns(&self, statement: &str) -> Result<Vec<Column>, StatementError> {
        self.wait(self.prepared(statement))
    }

    /// Runs one statement, prints its result and returns the elapsed time.
    pub fn run(
        &self,
        statement: &str,
        form: OutputFormat,
        out: &mut dyn Write,
    ) -> Result<Duration, StatementError> {
        self.run_with_verdict(statement, form, &Value::Null, out)
    }

    /// Runs a statement like `run`, attaching a verification `verdict` to its result.
    pub fn run_with_verdict(
        &self,
        statement: &str,
        form: OutputFormat,
        verdict: &Value,
        out: &mut dyn Write,
    ) -> Result<Duration, StatementError> {
        self.wait(async {
            // The simple query protocol does not expose column types here, so prepare the statement
            // to get them.
            let columns = self.prepared(statement).await?;
            let mut printer = printer(form, columns, out)?;
            if !verdict.is_null() {
                printer.set_verdict(verdict);
            }
            let started = Instant::now();
            match self.print(statement, printer.as_mut()).await {
                Ok(()) => Ok(started.elapsed()),
                Err(StatementError::Statement(report)) => {
                    printer.abort(&report.json())?;
                    Err(StatementError::Statement(report))
                }
                Err(other) => Err(other),
            }
        })
    }

    /// Runs a statement and returns all rows as text. Only for small results.
    pub fn query_rows(&self, statement: &str) -> Result<Vec<Vec<Option<String>>>, StatementError> {
        let messages = self.wait(async { Ok(self.client.simple_query(statement).await?) })?;
        let rows = messages.into_iter().filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => {
                Some((0..row.len()).map(|at| row.get(at).map(str::to_owned)).collect())
            }
            _ => None,
        });
        Ok(rows.collect())
    }

    async fn prepared(&self, statement: &str) -> Result<Vec<Column>, StatementError> {
        let prepared = self.client.prepare(statement).await?;
        let columns = prepared.columns().iter();
        let column = |of: &tokio_postgres::Column| Column {
            name: of.name().to_owned(),
            pg_type: of.type_().clone(),
        };
        Ok(columns.map(column).collect())
    }

    async fn print(
        &self,
        statement: &str,
        printer: &mut dyn Printer,
    ) -> Result<(), StatementError> {
        let mut messages = pin!(self.client.simple_query_raw(statement).await?);
        let mut count = 0;
        while let Some(message) = messages.next().await {
            match message? {
                SimpleQueryMessage::Row(row) => {
                    let values: Vec<Option<&str>> =
                        (0..row.len()).map(|at| row.try_get(at)).collect::<Result<_, _>>()?;
                    let row: &Row<'_> = &values;
                    printer.row(row)?;
                }
                SimpleQueryMessage::CommandComplete(rows) => count = rows,
                _ => {}
            }
        }
        Ok(printer.end(count)?)
    }

    /// Returns the name of the role that is logged in.
    pub fn user(&self) -> &str {
        self.target.config.get_user().unwrap_or_default()
    }

    /// Blocks on a running statement. Ctrl-C asks the server to cancel it; a second Ctrl-C while
    /// that request is in flight exits the process.
    pub fn wait<T>(
        &self,
        work: impl Future<Output = Result<T, StatementError>>,
    ) -> Result<T, StatementError> {
        self.runtime.block_on(async {
            let mut work = pin!(work);
            let mut interrupts = self.interrupts.subscribe();
            loop {
                tokio::select! {
                    done = &mut work => return done,
                    Ok(()) = interrupts.changed() => {}
                }
                let canceling = self.client.cancel_token();
                let canceling = canceling.cancel_query(self.target.tls.clone());
                tokio::select! {
                    done = &mut work => return done,
                    Ok(()) = interrupts.changed() => std::process::exit(EXIT_INTERRUPTED),
                    _ = tokio::time::timeout(CANCEL_TIMEOUT, canceling) => {}
                }
            }
        })
    }
}

fn connect(runtime: &Runtime, target: &Target) -> CliResult<Client> {
    runtime.block_on(async {
        let connecting =
            tokio::time::timeout(CONNECT_TIMEOUT, target.config.connect(target.tls.clone()));
        let connected = connecting.await.map_err(|_| target.timeout_error())?;
        let (client, connection) = connected.map_err(|error| target.connect_error(&error))?;
        // Connection errors surface through the current or next statement.
        tokio::spawn(async move {
            let _ = connection.await;
        });
        Ok(client)
    })
}

/// Counts Ctrl-C presses. If no statement is running, exits the process as the default handler
/// would.
fn listen_for_interrupts(runtime: &Runtime, interrupts: watch::Sender<u64>) -> io::Result<()> {
    let _inside = runtime.enter();
    let mut interrupt = signal(SignalKind::interrupt())?;
    runtime.spawn(async move {
        while interrupt.recv().await.is_some() {
            if interrupts.receiver_count() == 0 {
                std::process::exit(EXIT_INTERRUPTED);
            }
            interrupts.send_modify(|interrupts| *interrupts = interrupts.wrapping_add(1));
        }
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_address_forms_are_parsed() {
        for (url, address, database) in [
            (URL_DEFAULT, "127.0.0.1:5433", "kanjo"),
            ("127.0.0.1:7000", "127.0.0.1:7000", "kanjo"),
            ("localhost", "localhost:5432", "kanjo"),
            ("postgres://me@example.org/mine", "example.org:5432", "mine"),
            ("host=example.org port=7 user=me dbname=mine", "example.org:7", "mine"),
        ] {
            let target = Target::new(url, None, None, None).unwrap_or_else(|_| panic!("{url}"));
            assert_eq!((target.address.as_str(), target.database.as_str()), (address, database));
        }
        let target =
            Target::new(URL_DEFAULT, Some("alice"), Some("other"), None).expect("an address");
        assert_eq!(target.config.get_user(), Some("alice"));
        assert_eq!(target.config.get_dbname(), Some("other"));
    }

    #[test]
    fn an_invalid_address_is_a_usage_error() {
        for url in ["http://127.0.0.1:8480", "postgresql://a:b", "x=y"] {
            let fail = Target::new(url, None, None, None).err().unwrap_or_else(|| panic!("{url}"));
            assert_eq!((fail.exit, fail.code.as_str()), (EXIT_USAGE, "bad_url"), "{url}");
            assert!(fail.hint.is_some(), "{url}");
        }
    }

    #[test]
    fn connection_errors_have_a_code_and_hint() {
        let port = kanjo_testing::free_port();
        let target =
            Target::new(&format!("127.0.0.1:{port}"), None, None, None).expect("an address");
        let fail = Connection::open(target).err().expect("nothing is listening");
        assert_eq!(fail.code, "unreachable");
        assert!(fail.message.contains(&port.to_string()), "{}", fail.message);
        assert!(fail.hint.is_some_and(|next| next.contains("--sql")));

        // A server that speaks another protocol.
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        let other = std::thread::spawn(move || {
            let (mut socket, _) = listener.accept().expect("a client");
            socket
                .write_all(b"HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\n\r\n")
                .expect("sent");
        });
        let target = Target::new(&address, None, None, None).expect("an address");
        let fail = Connection::open(target).err().expect("not a SQL server");
        other.join().expect("it ends");
        assert_eq!(fail.code, "bad_response", "{}", fail.message);
    }
}
