//! Thread priorities. Write-behind work, recovery and catch-up run at a lower priority, so that
//! they do not delay payments on this node or on others on the same machine.

/// The nice increment. Under CPU contention such a thread gets a third of a normal thread's share,
/// which is enough to keep up.
#[cfg(target_os = "linux")]
const NICE_INCREMENT: i32 = 5;

/// Lowers the priority of the calling thread and of the threads it spawns, with nice(2). Does
/// nothing except on Linux, because elsewhere it would affect the whole process.
pub fn lower_priority() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::nice(NICE_INCREMENT) {
        tracing::debug!(%error, "cannot lower this thread's priority");
    }
}

/// Runs `work` on a thread with a [lower priority](lower_priority) and waits for it.
pub fn run_at_low_priority<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let work = || {
        lower_priority();
        work()
    };
    let done = std::thread::scope(|scope| scope.spawn(work).join());
    done.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
