//! Priorities of threads: payments never wait for what is written behind them, nor those of other
//! nodes on this machine for a start or for catching up.

/// Steps below others. The scheduler gives such a thread a third of what it gives others when all
/// want the processor, which is enough to keep up.
#[cfg(target_os = "linux")]
const STEPS: i32 = 5;

/// From here on the calling thread, and those that it starts, come after others. On Linux alone:
/// elsewhere it would be the whole process.
pub(crate) fn come_after_others() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::nice(STEPS) {
        tracing::debug!(%error, "this thread keeps its priority");
    }
}

/// Does `work` on a thread that [comes after others](come_after_others), and waits for it.
pub(crate) fn behind_others<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let work = || {
        come_after_others();
        work()
    };
    let done = std::thread::scope(|scope| scope.spawn(work).join());
    done.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
