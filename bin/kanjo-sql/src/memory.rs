//! The memory limit of the SQL process.
//!
//! DataFusion's memory pool covers sorts, joins and aggregates, but not the values that functions
//! build. So the allocator enforces a second limit, on the whole heap: an allocation that would
//! exceed it fails, the process aborts, and its supervisor restarts it. A resource limit of the
//! kernel would not do, because it also counts reserved address space such as thread stacks.

use cap::Cap;
use kanjo::error::{CliError, CliResult};
use kanjo_sql::Limits;
use mimalloc::MiMalloc;
use rustix::process::{Resource, Rlimit, setrlimit};

#[global_allocator]
static ALLOCATOR: Cap<MiMalloc> = Cap::new(MiMalloc, usize::MAX);

/// Limits the heap to `mib` MiB, and returns SQL limits that fit into it, so that a large sort or
/// join fails with an error before it reaches the limit.
pub fn limit(mib: u32) -> CliResult<Limits> {
    let bytes = (mib as usize).saturating_mul(1 << 20);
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
    Ok(Limits {
        statement_memory_bytes_max: defaults.statement_memory_bytes_max.min(bytes / 4),
        memory_bytes_max: defaults.memory_bytes_max.min(bytes / 2),
        client_memory_bytes_max: defaults.client_memory_bytes_max.min(bytes / 4),
        ..defaults
    })
}
