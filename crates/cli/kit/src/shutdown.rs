//! Graceful shutdown of servers: on SIGINT, SIGTERM or the end of standard input.

use crate::error::{CliError, CliResult};
use std::io::Read as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

/// Interval at which a waiting server checks for a request.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A handle that reports shutdown requests: SIGINT, SIGTERM or the end of standard input.
#[derive(Clone)]
pub struct ShutdownSignal(Arc<ShutdownState>);

impl ShutdownSignal {
    /// Starts background threads that watch for signals and, if `with_stdin` is set, for the end of
    /// standard input.
    pub fn listen(with_stdin: bool) -> CliResult<Self> {
        let state = Arc::new(ShutdownState::default());
        if with_stdin {
            let state = state.clone();
            std::thread::spawn(move || {
                let mut rest = [0u8; 64];
                while std::io::stdin().read(&mut rest).is_ok_and(|read| read > 0) {}
                state.stdin_ended.store(true, Ordering::Release);
            });
        }
        listen_for_signals(state.clone()).map_err(|error| CliError::new("signals", error))?;
        Ok(Self(state))
    }

    /// Returns the number of signals received so far.
    pub fn signals(&self) -> usize {
        self.0.signals.load(Ordering::Acquire)
    }

    /// Returns whether standard input has closed.
    pub fn stdin_ended(&self) -> bool {
        self.0.stdin_ended.load(Ordering::Acquire)
    }

    /// Returns whether shutdown has been requested.
    pub fn is_requested(&self) -> bool {
        self.signals() > 0 || self.stdin_ended()
    }

    /// Blocks until shutdown is requested.
    pub fn wait(&self) {
        while !self.is_requested() {
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Completes when shutdown is requested.
    pub async fn requested(&self) {
        while !self.is_requested() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

#[derive(Default)]
struct ShutdownState {
    /// Number of SIGINT and SIGTERM signals received.
    signals: AtomicUsize,
    stdin_ended: AtomicBool,
}

fn listen_for_signals(state: Arc<ShutdownState>) -> std::io::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (mut interrupt, mut terminate) = runtime.block_on(async {
        std::io::Result::Ok((signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?))
    })?;
    std::thread::spawn(move || {
        runtime.block_on(async {
            loop {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                }
                state.signals.fetch_add(1, Ordering::AcqRel);
            }
        });
    });
    Ok(())
}
