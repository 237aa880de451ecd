//! Resource limits per client, per statement and for the whole SQL server.

use kanjo_access::handshake::ClientLimits;
use kanjo_access::incoming::MemoryBudget;
use kanjo_limits::{Alerts, Pool};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Limits of the SQL service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Whether logins may write. Clients of the HTTP API sign for themselves, and always may.
    pub accepts_writes: bool,
    /// Maximum number of sessions. Further logins get an error and are closed.
    pub connections_max: usize,
    /// Maximum number of sessions of one role, if logins require a password.
    pub role_connections_max: usize,
    /// Maximum number of connections that have not logged in yet. A further one closes the oldest
    /// of the address that has most.
    pub logins_max: usize,
    /// Maximum length of a statement, in bytes.
    pub statement_bytes_max: usize,
    /// Memory limit for a statement together with the open cursors of its session.
    pub statement_memory_bytes_max: usize,
    /// Memory limit for all statements together.
    pub memory_bytes_max: usize,
    /// The directory in which large sorts keep their rows. Without one, they must fit in memory.
    pub temporary_directory: Option<PathBuf>,
    /// Disk limit for the temporary files of all sessions together.
    pub temporary_bytes_max: u64,
    /// The time after which a statement is cancelled.
    pub statement_timeout: Duration,
    /// Maximum number of prepared statements per connection.
    pub prepared_max: usize,
    /// The time within which a client must complete its login.
    pub login_timeout: Duration,
    /// The idle time after which a connection with an open transaction is closed.
    pub idle_transaction_timeout: Duration,
    /// Maximum total time that a response waits for a client that is not reading.
    pub response_timeout: Duration,
    /// Maximum size of a client message, in bytes.
    pub message_bytes_max: usize,
    /// Memory limit, for all clients together, for large messages, prepared statements and bound
    /// values.
    pub client_memory_bytes_max: usize,
    /// Memory limit for the uncommitted changes of all transactions together.
    pub uncommitted_bytes_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            accepts_writes: true,
            connections_max: 1_000,
            role_connections_max: 500,
            logins_max: 512,
            statement_bytes_max: 4 << 20,
            statement_memory_bytes_max: 256 << 20,
            memory_bytes_max: 1 << 30,
            temporary_directory: None,
            temporary_bytes_max: 4 << 30,
            statement_timeout: Duration::from_mins(1),
            prepared_max: 1_000,
            login_timeout: Duration::from_secs(20),
            idle_transaction_timeout: Duration::from_mins(5),
            response_timeout: Duration::from_mins(1),
            message_bytes_max: 8 << 20,
            client_memory_bytes_max: 512 << 20,
            uncommitted_bytes_max: 1 << 30,
        }
    }
}

impl Limits {
    /// Returns the maximum size of one value.
    pub(crate) fn value_bytes_max(&self) -> usize {
        self.statement_memory_bytes_max / 4
    }

    /// Returns the limits that the connection layer enforces.
    pub(crate) fn client_limits(&self, alerts: Arc<Alerts>) -> ClientLimits {
        ClientLimits {
            logins: Pool::new(self.logins_max, self.logins_max, alerts),
            login_time_max: self.login_timeout,
            response_wait_max: self.response_timeout,
            message_bytes_max: self.message_bytes_max,
            memory: MemoryBudget::new(self.client_memory_bytes_max),
        }
    }
}
