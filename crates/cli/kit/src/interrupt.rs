//! Last actions of a command that is interrupted by SIGINT or SIGTERM.

use std::path::PathBuf;
use std::sync::{Mutex, Once, PoisonError};
use tokio::signal::unix::{SignalKind, signal};

/// Conventional exit code after SIGINT (128 + 2).
const EXIT_INTERRUPTED: i32 = 130;

/// One thread runs all actions, so that its exit cuts none of them short.
static ACTIONS: Mutex<Vec<Box<dyn FnOnce() + Send>>> = Mutex::new(Vec::new());

/// Makes SIGINT and SIGTERM run `action`, after those added earlier, and exit. If the signal
/// handlers cannot be installed, the signals end the process without it.
pub fn on_interrupt(action: impl FnOnce() + Send + 'static) {
    static LISTENER: Once = Once::new();
    ACTIONS.lock().unwrap_or_else(PoisonError::into_inner).push(Box::new(action));
    LISTENER.call_once(listen);
}

fn listen() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let Ok(runtime) = runtime else { return };
    let listen = async { [SignalKind::interrupt(), SignalKind::terminate()].map(signal) };
    let [Ok(mut interrupt), Ok(mut terminate)] = runtime.block_on(listen) else { return };
    std::thread::spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        });
        let actions = std::mem::take(&mut *ACTIONS.lock().unwrap_or_else(PoisonError::into_inner));
        actions.into_iter().for_each(|action| action());
        std::process::exit(EXIT_INTERRUPTED);
    });
}

/// Makes SIGINT and SIGTERM remove `directory` and exit.
pub fn remove_on_interrupt(directory: PathBuf) {
    on_interrupt(move || {
        // Best effort, tried twice because the node may still be writing. Anything left over is in
        // the system's temporary directory.
        let _ = std::fs::remove_dir_all(&directory);
        let _ = std::fs::remove_dir_all(&directory);
    });
}
