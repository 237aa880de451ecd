//! Removes a temporary directory when the process is interrupted.

use std::path::PathBuf;
use tokio::signal::unix::{SignalKind, signal};

/// Conventional exit code after SIGINT (128 + 2).
const EXIT_INTERRUPTED: i32 = 130;

/// Makes SIGINT and SIGTERM remove `directory` and exit. If the signal handlers cannot be
/// installed, the directory is left behind.
pub fn remove_on_interrupt(directory: PathBuf) {
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let Ok(runtime) = runtime else { return };
        let signalled = runtime.block_on(async {
            let mut interrupt = signal(SignalKind::interrupt())?;
            let mut terminate = signal(SignalKind::terminate())?;
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
            std::io::Result::Ok(())
        });
        if signalled.is_ok() {
            // Best effort, tried twice because the node may still be writing. Anything left over is
            // in the system's temporary directory.
            let _ = std::fs::remove_dir_all(&directory);
            let _ = std::fs::remove_dir_all(&directory);
            std::process::exit(EXIT_INTERRUPTED);
        }
    });
}
