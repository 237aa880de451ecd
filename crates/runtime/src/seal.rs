//! The seal of the images: a container runs the command that it was started with, and no other.
//!
//! The images have no shell, so `podman exec` can start only Kanjo's own binaries. An allow-list of
//! commands is not enough to stop it, because even a harmless command can be pointed at a secret:
//! `kanjo node --config auth/admin.key` would quote the key in its error. So the first process
//! locks the file `kanjo.sealed`, and any later one exits unless Kanjo itself has started it. Each
//! container has its own root file system, and so its own lock.
//!
//! The file holds `node` or `services`. The node image also has an allow-list of commands.
//!
//! # Invariants
//! - Only the read-only image decides whether a process is sealed. No variable or option does.
//! - A seal that cannot be checked refuses.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::{env, io};

const FILE: &str = "kanjo.sealed";
/// The directory of the binaries in an image.
const IMAGE_DIR: &str = "/usr/bin";

/// The seal does not let this process run.
#[derive(Debug, thiserror::Error)]
pub enum SealError {
    /// The container's own command is running.
    #[error(
        "this container is sealed: it runs only the command that it was started with. Use the \
        API, or see docs/operating/containers.md"
    )]
    Occupied,
    /// The command is not on the allow-list of the node image.
    #[error("this image is sealed: it only runs a member. Use the image kanjo-services")]
    NotAllowed,
    /// The file cannot be read or locked.
    #[error("cannot check the seal {}: {source}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

fn unreadable(path: &Path) -> impl Fn(io::Error) -> SealError {
    move |source| SealError::Unreadable { path: path.to_owned(), source }
}

/// Returns the seal's file, or `None` outside an image.
fn find() -> Option<PathBuf> {
    // The fixed path also finds it under `ld.so /usr/bin/kanjo`, whose executable is the loader.
    let fixed = Some(Path::new(IMAGE_DIR).join(FILE)).filter(|path| path.exists());
    fixed.or_else(|| Some(env::current_exe().ok()?.with_file_name(FILE)).filter(|it| it.exists()))
}

/// Returns whether the parent process runs a binary beside `seal`, as a node does for its sentinel.
/// The parent of a process that a runtime has started is outside the container.
fn is_child(seal: &Path) -> bool {
    let parent = fs::read_link(format!("/proc/{}/exe", std::os::unix::process::parent_id()));
    parent.is_ok_and(|binary| {
        let name = binary.file_name().unwrap_or_default().to_string_lossy();
        binary.parent() == seal.parent() && name.starts_with("kanjo")
    })
}

/// Claims the container for this process and its children. Call it before any setting is read.
/// It does nothing outside an image, or if the only argument is `--version`.
///
/// # Errors
/// Fails if another process has claimed the container, or if that cannot be checked.
pub fn claim() -> Result<(), SealError> {
    let Some(path) = find() else { return Ok(()) };
    if env::args_os().skip(1).eq(["--version"]) || is_child(&path) {
        return Ok(());
    }
    let file = File::open(&path).map_err(unreadable(&path))?;
    file.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => SealError::Occupied,
        TryLockError::Error(error) => unreadable(&path)(error),
    })?;
    // The lock lasts until the process ends, or replaces itself with a binary that claims it again.
    std::mem::forget(file);
    Ok(())
}

/// Applies the allow-list of the node image. `is_allowed` tells whether the command is on it.
///
/// # Errors
/// Fails for any other command in that image, or if the image cannot be identified.
pub fn check_command(is_allowed: bool) -> Result<(), SealError> {
    let Some(path) = find().filter(|_| !is_allowed) else { return Ok(()) };
    match fs::read_to_string(&path).map_err(unreadable(&path))?.trim() {
        "services" => Ok(()),
        _ => Err(SealError::NotAllowed),
    }
}
