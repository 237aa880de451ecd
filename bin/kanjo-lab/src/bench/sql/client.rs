//! The blocking PostgreSQL client of the benchmark and the soak.

use kanjo_cli_kit::error::{CliError, CliResult};
use std::error::Error as _;
use std::future::Future;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};

/// Timeout for a login or a query. It only detects a server that never responds.
const TIMEOUT: Duration = Duration::from_secs(600);

/// A connection driven on the calling thread, so that a response needs no cross-thread wake-up.
pub struct Session {
    runtime: Runtime,
    /// The async client. Run its futures with [`Session::wait`].
    pub client: Client,
}

impl Session {
    /// Opens a connection.
    pub fn open(config: &Config) -> CliResult<Self> {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| CliError::new("start", error))?;
        let client = runtime.block_on(within_timeout(async {
            let (client, connection) = config.connect(NoTls).await?;
            // A connection error surfaces in the next request.
            tokio::spawn(connection);
            Ok(client)
        }))?;
        Ok(Self { runtime, client })
    }

    /// Blocks until `work` completes.
    pub fn wait<T>(&self, work: impl Future<Output = T>) -> T {
        self.runtime.block_on(work)
    }

    /// Executes a sequence of statements.
    pub fn run(&self, sql: &str) -> CliResult {
        self.wait(self.client.batch_execute(sql)).map_err(|error| to_cli_error(&error))
    }

    /// Runs a query and returns the first column of its first row as text.
    pub fn value(&self, sql: &str) -> CliResult<String> {
        let value = self.rows(sql)?.into_iter().flatten().next();
        value.ok_or_else(|| CliError::new("sql", format!("query returned no value: {sql}")))
    }

    /// Runs statements and returns all their rows as text. A null is `NULL`.
    pub fn rows(&self, sql: &str) -> CliResult<Vec<Vec<String>>> {
        let messages = self.wait(within_timeout(self.client.simple_query(sql)))?;
        let row = |message: &SimpleQueryMessage| {
            let SimpleQueryMessage::Row(row) = message else { return None };
            Some((0..row.len()).map(|at| row.get(at).unwrap_or("NULL").to_owned()).collect())
        };
        Ok(messages.iter().filter_map(row).collect())
    }
}

async fn within_timeout<T>(
    work: impl Future<Output = Result<T, tokio_postgres::Error>>,
) -> CliResult<T> {
    let done = tokio::time::timeout(TIMEOUT, work).await;
    let done = done.map_err(|_| CliError::new("timeout", "the SQL server did not respond"))?;
    done.map_err(|error| to_cli_error(&error))
}

/// Converts a server error or a connection error into a command-line error.
pub fn to_cli_error(error: &tokio_postgres::Error) -> CliError {
    if let Some(answer) = error.as_db_error() {
        return CliError::new(answer.code().code(), answer.message());
    }
    let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
    CliError::new("sql", format!("{error}{cause}"))
}
