//! A small disk for a node: a tmpfs in its own mount namespace, resized while the node runs.
//!
//! ```text
//!  holder: unshare --mount (plus --user if not root); mounts, then waits for EOF on stdin
//!  node, sentinel: nsenter into the holder's namespaces
//!  fill: shrink the tmpfs to its current usage        restore: grow it again
//! ```
//! The mount is invisible to other processes and disappears with the holder.

use crate::HarnessError;
use std::ffi::OsString;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Size of the file system while it is not full.
const SIZE_MIB: u64 = 4_096;

/// Number of attempts to shrink the file system to its current usage.
const FILL_TRIES: u32 = 20;

/// The resizable file system of one node.
pub(crate) struct SmallDisk {
    holder: Child,
    dir: PathBuf,
    has_user_namespace: bool,
}

const HOLDER_SCRIPT: &str = r#"
set -e
cp -a "$1" "$1.copy"
mount -t tmpfs -o "size=$2m,mode=0700" kanjo-chaos "$1"
cp -a "$1.copy/." "$1/"
rm -rf "$1.copy"
echo ready
cat > /dev/null
"#;

impl SmallDisk {
    /// Moves `dir` onto its own tmpfs.
    ///
    /// # Errors
    /// Fails with the reason if this machine does not permit it.
    pub(crate) fn mount(dir: &Path) -> Result<Self, HarnessError> {
        let is_root = rustix::process::geteuid().is_root();
        let mut command = Command::new("unshare");
        command.arg("--mount");
        if !is_root {
            command.args(["--user", "--map-root-user"]);
        }
        command.args(["sh", "-c", HOLDER_SCRIPT, "sh"]).arg(dir).arg(SIZE_MIB.to_string());
        let fail =
            |why: &dyn std::fmt::Display| HarnessError::new("mounting a small file system", why);
        let mut holder = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|error| fail(&error))?;
        let mut line = String::new();
        if let Some(out) = holder.stdout.as_mut() {
            let _ = BufReader::new(out).read_line(&mut line);
        }
        if line.trim() != "ready" {
            let _ = holder.kill();
            let output = holder.wait_with_output().map_err(|error| fail(&error))?;
            return Err(fail(&String::from_utf8_lossy(&output.stderr).trim()));
        }
        Ok(Self { holder, dir: dir.to_owned(), has_user_namespace: !is_root })
    }

    /// Returns the options with which `nsenter` runs a program in the namespace of this file
    /// system.
    pub(crate) fn nsenter_args(&self) -> Vec<OsString> {
        let holder = self.holder.id().to_string();
        let mut args = vec!["--target", &holder, "--mount"];
        if self.has_user_namespace {
            args.extend(["--user", "--preserve-credentials"]);
        }
        args.into_iter().map(OsString::from).collect()
    }

    /// Makes the disk full: existing data can be read and overwritten, but nothing can be added.
    pub(crate) fn fill(&self) -> Result<(), HarnessError> {
        let path = format!("/proc/{}/root{}", self.holder.id(), self.dir.display());
        let full = |error: rustix::io::Errno| HarnessError::new(&path, error);
        let mut tries = 0;
        loop {
            let now = rustix::fs::statvfs(&path).map_err(full)?;
            let used = now.f_blocks.saturating_sub(now.f_bfree).saturating_mul(now.f_frsize);
            tries += 1;
            match self.resize(used) {
                // The node wrote in the meantime, so usage exceeds the requested size.
                Err(_) if tries < FILL_TRIES => {}
                done => return done,
            }
        }
    }

    /// Restores the normal size.
    pub(crate) fn restore(&self) -> Result<(), HarnessError> {
        self.resize(SIZE_MIB << 20)
    }

    fn resize(&self, bytes: u64) -> Result<(), HarnessError> {
        let mut command = Command::new("nsenter");
        command.args(self.nsenter_args()).arg("mount");
        command.args(["-o", &format!("remount,size={bytes}")]).arg(&self.dir);
        let done = command.output().map_err(|error| HarnessError::new("mount", error))?;
        if done.status.success() {
            return Ok(());
        }
        Err(HarnessError::new("mount", String::from_utf8_lossy(&done.stderr).trim()))
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}
