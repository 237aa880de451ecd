//! The blocking PostgreSQL client that the benchmark uses for both servers.

use kanjo_cli_kit::error::{CliError, CliResult};
use std::error::Error as _;
use std::future::Future;
use tokio::runtime::{Builder, Runtime};
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};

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
        let client = runtime.block_on(async {
            let (client, connection) = config.connect(NoTls).await?;
            // A connection error surfaces in the next request.
            tokio::spawn(connection);
            Ok(client)
        });
        Ok(Self { runtime, client: client.map_err(|error| to_cli_error(&error))? })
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
        let messages =
            self.wait(self.client.simple_query(sql)).map_err(|error| to_cli_error(&error))?;
        let value = messages.iter().find_map(|message| match message {
            SimpleQueryMessage::Row(row) => row.try_get(0).ok().flatten().map(str::to_owned),
            _ => None,
        });
        value.ok_or_else(|| CliError::new("sql", format!("query returned no value: {sql}")))
    }
}

/// Converts a server error or a connection error into a command-line error.
pub fn to_cli_error(error: &tokio_postgres::Error) -> CliError {
    if let Some(answer) = error.as_db_error() {
        return CliError::new(answer.code().code(), answer.message());
    }
    let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
    CliError::new("sql", format!("{error}{cause}"))
}
