//! The limits of the SQL process.
//!
//! Statements account for their memory by estimates, and the copy of the ledger's rows is not
//! accounted for. So the allocator enforces a limit on the whole heap: an allocation that would
//! exceed it fails, the process aborts, and its supervisor restarts it. A resource limit of the
//! kernel would not do, because it also counts reserved address space such as thread stacks.

use cap::Cap;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::sql::control::LimitArgs;
use kanjo_sql::Limits;
use mimalloc::MiMalloc;
use rustix::process::{Resource, Rlimit, setrlimit};
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: Cap<MiMalloc> = Cap::new(MiMalloc, usize::MAX);

/// Limits the heap, and returns SQL limits that fit into it, so that a large statement fails with
/// an error before it reaches the limit.
pub fn apply(args: &LimitArgs) -> CliResult<Limits> {
    let to_bytes = |mib: u32| (mib as usize).saturating_mul(1 << 20);
    let mib = args.memory_mib();
    let bytes = to_bytes(mib);
    ALLOCATOR.set_limit(bytes).map_err(|()| {
        CliError::usage(format!("{mib} MiB is too little for the SQL server"))
            .hint("raise --sql-memory-mib")
    })?;
    // A core dump would write the custodial keys to a file, and delay the restart.
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })
        .map_err(|error| CliError::new("sql", format!("can't disable core dumps: {error}")))?;
    // If the machine runs out of memory first, the kernel must kill this process, not the node.
    if cfg!(target_os = "linux")
        && let Err(error) = std::fs::write("/proc/self/oom_score_adj", "1000")
    {
        tracing::warn!(%error, "cannot make the SQL server the OOM killer's first choice");
    }
    let defaults = Limits::default();
    let usual = defaults.statement_memory_bytes_max.min(bytes / 4);
    let session_bytes = args.sql_session_memory_mib.map_or(usual, to_bytes).min(bytes / 2);
    let connections_max = args.sql_connections.map_or(defaults.connections_max, |max| max as usize);
    let seconds = |given: Option<u32>, default| {
        given.map_or(default, |seconds| Duration::from_secs(seconds.into()))
    };
    Ok(Limits {
        connections_max,
        role_connections_max: connections_max.div_ceil(2),
        statement_timeout: seconds(args.sql_statement_timeout, defaults.statement_timeout),
        idle_transaction_timeout: seconds(
            args.sql_idle_transaction_timeout,
            defaults.idle_transaction_timeout,
        ),
        statement_memory_bytes_max: session_bytes,
        memory_bytes_max: session_bytes.saturating_mul(4).min(bytes / 2),
        uncommitted_bytes_max: bytes / 3,
        client_memory_bytes_max: defaults.client_memory_bytes_max.min(bytes / 4),
        ..defaults
    })
}
