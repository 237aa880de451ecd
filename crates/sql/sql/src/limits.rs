//! Resource limits per client, per statement and for the whole SQL server.

use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::execution::memory_pool::{
    MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};
use kanjo_access::handshake::ClientLimits;
use kanjo_access::incoming::MemoryBudget;
use kanjo_limits::{Alerts, Pool};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// Limits of the SQL service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of sessions. Further logins get an error and are closed.
    pub connections_max: usize,
    /// Maximum number of sessions of one role, if logins require a password.
    pub role_connections_max: usize,
    /// Maximum number of connections that have not logged in yet. A further one closes the oldest
    /// of the address that has most.
    pub logins_max: usize,
    /// Maximum length of a statement, in bytes.
    pub statement_bytes_max: usize,
    /// Maximum number of operators that could nest: those within one list item plus those around
    /// the list.
    pub operators_max: usize,
    /// Maximum nesting depth of parentheses, subqueries and expressions in a statement.
    pub nesting_max: usize,
    /// Memory limit per statement for sorting, joining and grouping.
    pub statement_memory_bytes_max: usize,
    /// Memory limit for all statements together.
    pub memory_bytes_max: usize,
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
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_max: 1_000,
            role_connections_max: 500,
            logins_max: 512,
            statement_bytes_max: 1 << 20,
            operators_max: 400,
            nesting_max: 48,
            statement_memory_bytes_max: 256 << 20,
            memory_bytes_max: 1 << 30,
            statement_timeout: Duration::from_mins(1),
            prepared_max: 1_000,
            login_timeout: Duration::from_secs(20),
            idle_transaction_timeout: Duration::from_mins(5),
            response_timeout: Duration::from_mins(1),
            message_bytes_max: 8 << 20,
            client_memory_bytes_max: 512 << 20,
        }
    }
}

impl Limits {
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

/// A per-statement memory pool that draws on the shared pool.
#[derive(Debug)]
pub(crate) struct StatementPool {
    shared: Arc<dyn MemoryPool>,
    used: AtomicUsize,
    bytes_max: usize,
}

impl StatementPool {
    pub(crate) fn new(shared: Arc<dyn MemoryPool>, bytes_max: usize) -> Self {
        Self { shared, used: AtomicUsize::new(0), bytes_max }
    }
}

impl fmt::Display for StatementPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "statement ({} bytes at most)", self.bytes_max)
    }
}

impl MemoryPool for StatementPool {
    fn name(&self) -> &'static str {
        "statement"
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.shared.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.shared.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.used.fetch_add(additional, Ordering::Relaxed);
        self.shared.grow(reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.used.fetch_sub(shrink, Ordering::Relaxed);
        self.shared.shrink(reservation, shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        let fits = |used: usize| used.checked_add(additional).filter(|sum| *sum <= self.bytes_max);
        let grown = self.used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, fits);
        if grown.is_err() {
            let text = format!("the limit per statement is {} bytes", self.bytes_max);
            return Err(DataFusionError::ResourcesExhausted(text));
        }
        self.shared.try_grow(reservation, additional).inspect_err(|_| {
            self.used.fetch_sub(additional, Ordering::Relaxed);
        })
    }

    fn reserved(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.bytes_max)
    }
}
