//! Finds [libfaketime](https://github.com/wolfcw/libfaketime), which moves the clock of a process.

use std::io;
use std::process::Command;

/// The program `faketime` names a semaphore after its process id, and fails if that exists. Every
/// killed process that had loaded the library leaves one, and each attempt gets another id.
const ATTEMPTS_MAX: usize = 200;

/// Returns the value of `LD_PRELOAD` that loads the library.
///
/// # Errors
/// Fails if the program `faketime` is not installed, or does not work.
pub fn library() -> io::Result<String> {
    let mut faketime = Command::new("faketime");
    faketime.args(["-m", "-f", "+0", "printenv", "LD_PRELOAD"]);
    let mut problem = Vec::new();
    for _ in 0..ATTEMPTS_MAX {
        let output = faketime.output()?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned());
        }
        problem = output.stderr;
    }
    Err(io::Error::other(String::from_utf8_lossy(&problem).trim().to_owned()))
}
