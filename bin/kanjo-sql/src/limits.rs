//! The limits of the SQL process.
//!
//! Statements account for their memory by estimates. So the allocator enforces a limit on the whole
//! heap: an allocation that would exceed it fails, the process aborts, and its supervisor restarts
//! it. A resource limit of the kernel would not do, because it also counts reserved address space
//! such as thread stacks.

use cap::Cap;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::sql::control::LimitArgs;
use kanjo_limits::Memory;
use kanjo_sql_server::{Limits, StoreLimits};
use mimalloc::MiMalloc;
use rustix::process::{Resource, Rlimit, setrlimit};
use std::path::Path;
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: Cap<MiMalloc> = Cap::new(MiMalloc, usize::MAX);

/// The share of the machine's or container's memory that the heap may take, in percent. The rest is
/// left for the allocator's overhead, stacks and code.
const HEAP_PERCENT: usize = 75;

/// Returns the limit of the heap, in MiB.
fn heap_mib(args: &LimitArgs) -> usize {
    (args.memory_mib() as usize).min(Memory::of_process().mib() * HEAP_PERCENT / 100)
}

/// Returns limits under which the copy of the rows leaves most of the heap to statements.
pub fn of_store(args: &LimitArgs) -> StoreLimits {
    StoreLimits::within(heap_mib(args) << 20)
}

/// Limits the heap, and returns SQL limits that fit into it, so that a large statement fails with
/// an error before it reaches the limit.
pub fn apply(args: &LimitArgs, temporary_directory: &Path) -> CliResult<Limits> {
    let to_bytes = |mib: u32| (mib as usize).saturating_mul(1 << 20);
    let mib = heap_mib(args);
    let bytes = mib << 20;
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
        temporary_directory: Some(temporary_directory.to_owned()),
        temporary_bytes_max: args
            .sql_temp_mib
            .map_or(defaults.temporary_bytes_max, |mib| u64::from(mib) << 20),
        uncommitted_bytes_max: bytes / 3,
        client_memory_bytes_max: defaults.client_memory_bytes_max.min(bytes / 4),
        ..defaults
    })
}
