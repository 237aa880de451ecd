//! A blocking connection to the mirror's PostgreSQL database.

use super::copy::Layout;
use super::error::{MirrorError, Result, describe};
use super::schemas::Schemas;
use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _};
use kanjo_access::client::ClientTls;
use std::fmt;
use std::net::IpAddr;
use std::path::Path;
use std::pin::Pin;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio_postgres::config::{Host, SslMode};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{FromSql, ToSql};
use tokio_postgres::{Client, Config, CopyInSink, NoTls, Row};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The time after which the connection to a machine that has vanished is closed.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The size of the pieces in which rows are sent. The server parses one while the next is made.
const CHUNK_BYTES: usize = 64 << 10;

/// Makes names and the text of values independent of the database's and the role's defaults.
const SETTINGS: &str = "SET search_path = pg_catalog; SET TimeZone = 'UTC';
    SET DateStyle = 'ISO, MDY'; SET IntervalStyle = 'postgres'; SET bytea_output = 'hex';
    SET extra_float_digits = 1; SET array_nulls = on; SET standard_conforming_strings = on;
    SET row_security = off; SET statement_timeout = 0; SET jit = off;
    SET default_transaction_isolation = 'read committed'; SET client_min_messages = warning";

/// Where the database is, and how to log in. It displays without the password.
#[derive(Clone)]
pub struct DatabaseAddress {
    config: Config,
    tls: ClientTls,
    schemas: Schemas,
}

fn is_local(config: &Config) -> bool {
    let is_local = |host: &Host| match host {
        Host::Tcp(name) => {
            name == "localhost" || name.parse().is_ok_and(|it: IpAddr| it.is_loopback())
        }
        Host::Unix(_) => true,
    };
    config.get_hosts().iter().all(is_local)
        && config.get_hostaddrs().iter().all(IpAddr::is_loopback)
}

impl DatabaseAddress {
    /// Parses a URL, which may have the parameters `sslmode` and `sslrootcert` but no password.
    ///
    /// # Errors
    /// Fails if it is invalid, or its `sslmode` cannot be honoured. The error does not quote it.
    pub fn parse(url: &str, password: Option<&[u8]>) -> Result<Self> {
        let invalid = "is invalid, or has an unsupported parameter; use the form \
            postgresql://USER@HOST:PORT/DATABASE?sslmode=verify-full&sslrootcert=FILE";
        let (base, query) = url.split_once('?').unwrap_or((url, ""));
        let (mut mode, mut authorities, mut others) = (None, None, Vec::new());
        for parameter in query.split('&').filter(|it| !it.is_empty()) {
            match parameter.split_once('=') {
                Some(("sslmode", value)) => mode = Some(value),
                Some(("sslrootcert", value)) => authorities = Some(Path::new(value)),
                _ => others.push(parameter),
            }
        }
        let config = format!("{base}?{}", others.join("&")).parse::<Config>().ok();
        let config = config.filter(|it| base.contains("://") && !it.get_hosts().is_empty());
        let mut config = config.ok_or(MirrorError::Url(invalid))?;
        if config.get_password().is_some() {
            return Err(MirrorError::Url(
                "has a password, which other users could see; use --password-file or PGPASSWORD",
            ));
        }
        let is_socket = config.get_hosts().iter().any(|host| matches!(host, Host::Unix(_)));
        let refuse = |why| Err(MirrorError::Url(why));
        let mode = match (mode, authorities) {
            (None | Some("disable" | "prefer"), None) if is_socket && is_local(&config) => {
                SslMode::Disable
            }
            _ if is_socket => return refuse("names a Unix socket, which has no TLS"),
            (None | Some("require" | "verify-full"), Some(_)) | (Some("require"), None) => {
                SslMode::Require
            }
            (Some("disable"), None) => SslMode::Disable,
            (Some("prefer"), None) => SslMode::Prefer,
            (None, None) if is_local(&config) => SslMode::Prefer,
            (None, None) => {
                return refuse("names another machine, so it needs sslrootcert=FILE or an sslmode");
            }
            (Some("verify-full"), None) => return refuse("needs sslrootcert=FILE for verify-full"),
            (Some(_), _) => {
                return refuse(
                    "has an unsupported sslmode; use verify-full with sslrootcert, or else \
                     require, prefer or disable",
                );
            }
        };
        if let Some(password) = password {
            config.password(password);
        }
        config.ssl_mode(mode).application_name("kanjo mirror").connect_timeout(CONNECT_TIMEOUT);
        config.keepalives_idle(SILENCE_MAX / 2).keepalives_interval(SILENCE_MAX / 6);
        config.keepalives_retries(3);
        let tls = authorities.map_or_else(ClientTls::unverified, ClientTls::verified)?;
        Ok(Self { config, tls, schemas: Schemas::default() })
    }

    /// Names one of several mirrors in the database.
    #[must_use]
    pub fn with_schemas(self, schemas: Schemas) -> Self {
        Self { schemas, ..self }
    }
}

impl fmt::Display for DatabaseAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.config.get_hosts().first() {
            Some(Host::Tcp(name)) => write!(f, "{name}")?,
            Some(Host::Unix(path)) => write!(f, "{}", path.display())?,
            None => {}
        }
        let port = self.config.get_ports().first().unwrap_or(&5432);
        write!(f, ":{port}/{}", self.config.get_dbname().or(self.config.get_user()).unwrap_or(""))
    }
}

/// Quotes a name. Unlike the SQL server's function, it does not depend on a list of keywords.
pub(super) fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Converts a height, a version or a time for a `bigint`.
pub(super) fn bigint(number: u64) -> i64 {
    number.cast_signed()
}

/// Reads a column that holds a [`bigint`].
pub(super) fn unsigned(row: &Row, column: &str) -> Result<u64> {
    Ok(row.try_get::<_, i64>(column)?.cast_unsigned())
}

/// Like [`unsigned`], for a column that can be NULL.
pub(super) fn optional(row: &Row, column: &str) -> Result<Option<u64>> {
    Ok(row.try_get::<_, Option<i64>>(column)?.map(i64::cast_unsigned))
}

pub(super) type Parameters<'a> = &'a [&'a (dyn ToSql + Sync)];

/// A connection. Its socket is served by a thread of its own, also between calls.
pub(super) struct Database {
    client: Client,
    runtime: Runtime,
    pub schemas: Schemas,
}

impl Database {
    pub(super) fn connect(address: &DatabaseAddress) -> Result<Self> {
        let DatabaseAddress { config, tls, schemas } = address;
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime =
            runtime.worker_threads(1).thread_name("kanjo-database").enable_all().build()?;
        // A connection's error also fails the current or the next statement.
        let client = if config.get_ssl_mode() == SslMode::Disable {
            let (client, connection) = runtime.block_on(config.connect(NoTls))?;
            runtime.spawn(connection);
            client
        } else {
            let (client, connection) = runtime.block_on(config.connect(tls.clone()))?;
            runtime.spawn(connection);
            client
        };
        let database = Self { client, runtime, schemas: schemas.clone() };
        database.run(SETTINGS)?;
        let is_suitable = "SELECT current_setting('server_encoding') = 'UTF8'
            AND current_setting('server_version_num')::int >= 150000";
        if !database.value::<bool>(is_suitable, &[])? {
            let message = "the mirror needs PostgreSQL 15 or newer, and a database in UTF8";
            return Err(MirrorError::Unsuitable(message.to_owned()));
        }
        Ok(database)
    }

    /// Runs statements without parameters.
    pub(super) fn run(&self, statements: &str) -> Result<()> {
        Ok(self.runtime.block_on(self.client.batch_execute(statements))?)
    }

    /// Runs a statement, and returns the number of rows that it changed.
    pub(super) fn execute(&self, statement: &str, parameters: Parameters<'_>) -> Result<u64> {
        Ok(self.runtime.block_on(self.client.execute(statement, parameters))?)
    }

    pub(super) fn query(&self, statement: &str, parameters: Parameters<'_>) -> Result<Vec<Row>> {
        Ok(self.runtime.block_on(self.client.query(statement, parameters))?)
    }

    /// Runs a query that returns exactly one value.
    pub(super) fn value<T: for<'a> FromSql<'a>>(
        &self,
        statement: &str,
        parameters: Parameters<'_>,
    ) -> Result<T> {
        Ok(self.runtime.block_on(self.client.query_one(statement, parameters))?.try_get(0)?)
    }

    /// Runs `work` in a transaction.
    pub(super) fn transaction<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.run("BEGIN")?;
        // If the rollback fails, so does the next statement.
        let result = work().inspect_err(|_| drop(self.run("ROLLBACK")))?;
        self.run("COMMIT").map(|()| result)
    }

    /// Runs `work` in a transaction that only reads, and sees one snapshot.
    pub(super) fn snapshot<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.transaction(|| {
            self.run("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY")?;
            work()
        })
    }

    /// Runs `work` under a savepoint. If the database refuses it with an SQLSTATE of one of the
    /// `classes`, undoes it and returns the reason.
    pub(super) fn attempt(
        &self,
        classes: &[&str],
        work: impl FnOnce() -> Result<()>,
    ) -> Result<Option<String>> {
        let is_expected = |state: &SqlState| {
            *state != SqlState::INSUFFICIENT_PRIVILEGE
                && classes.iter().any(|class| state.code().starts_with(class))
        };
        self.run("SAVEPOINT attempt")?;
        match work() {
            Ok(()) => self.run("RELEASE attempt").map(|()| None),
            // An attempt around this one may expect the error, and must find its own savepoint.
            Err(MirrorError::Database(error)) if error.code().is_some() => {
                self.run("ROLLBACK TO attempt; RELEASE attempt")?;
                match error.code().is_some_and(is_expected) {
                    true => Ok(Some(describe(&error))),
                    false => Err(MirrorError::Database(error)),
                }
            }
            Err(error) => Err(error),
        }
    }

    /// Inserts the lines that `fill` passes to its argument. It must not use the connection.
    pub(super) fn copy_in(
        &self,
        layout: &Layout,
        fill: impl FnOnce(&mut dyn FnMut(&str) -> Result<()>) -> Result<()>,
    ) -> Result<()> {
        let (mut sink, mut chunk) = (None::<Pin<Box<CopyInSink<Bytes>>>>, String::new());
        let mut send = |chunk: &mut String| {
            self.runtime.block_on(async {
                let mut open = match sink.take() {
                    Some(open) => open,
                    None => {
                        let Layout { table, .. } = layout;
                        let statement = format!("COPY {table} ({}) FROM STDIN", layout.names());
                        Box::pin(self.client.copy_in(&statement).await?)
                    }
                };
                open.send(Bytes::from(std::mem::take(chunk))).await?;
                sink = Some(open);
                Result::<()>::Ok(())
            })
        };
        fill(&mut |line| {
            chunk.extend([line, "\n"]);
            if chunk.len() >= CHUNK_BYTES { send(&mut chunk) } else { Ok(()) }
        })?;
        if !chunk.is_empty() {
            send(&mut chunk)?;
        }
        if let Some(mut sink) = sink {
            self.runtime.block_on(sink.as_mut().finish())?;
        }
        Ok(())
    }

    /// Passes each row that meets `condition` to `visit`, as a line.
    pub(super) fn copy_out(
        &self,
        layout: &Layout,
        condition: &str,
        mut visit: impl FnMut(&str),
    ) -> Result<()> {
        let (names, table) = (layout.names(), &layout.table);
        let statement = format!("COPY (SELECT {names} FROM {table} WHERE {condition}) TO STDOUT");
        self.runtime.block_on(async {
            let mut lines = Box::pin(self.client.copy_out(&statement).await?);
            // The protocol sends one message for each row.
            while let Some(line) = lines.next().await {
                visit(String::from_utf8_lossy(&line?).trim_end_matches('\n'));
            }
            Ok(())
        })
    }
}
