//! Network namespaces that stand in for machines. They need `unshare`, `nsenter` and `ip`.
//!
//! # Invariants
//! - A namespace has no name. It is held by a process that exits when this one does, however that
//!   ends, so the kernel removes it and its devices.

use std::ffi::OsString;
use std::io::{self, Read as _};
use std::process::{Child, Command, Stdio};

/// Options of `unshare` for a network namespace that an unprivileged user can configure.
pub const UNPRIVILEGED: [&str; 3] = ["--user", "--map-root-user", "--net"];

/// A network namespace and a mount namespace.
pub struct Namespace {
    holder: Child,
    /// Whether its user namespace differs from this process's.
    has_user_namespace: bool,
}

impl Namespace {
    /// Creates a namespace, for which this process must have the privilege.
    pub fn new() -> io::Result<Self> {
        Self::hold(Command::new("unshare").arg("--net"), false)
    }

    /// Creates a namespace within a new user namespace.
    pub fn unprivileged() -> io::Result<Self> {
        Self::hold(Command::new("unshare").args(UNPRIVILEGED), true)
    }

    /// Creates another namespace, to which this one can hand devices.
    pub fn sibling(&self) -> io::Result<Self> {
        Self::hold(self.command("unshare").arg("--net"), self.has_user_namespace)
    }

    fn hold(unshare: &mut Command, has_user_namespace: bool) -> io::Result<Self> {
        unshare.args(["--mount", "sh", "-c", "ip link set lo up && echo && exec cat"]);
        let holder = unshare.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut namespace = Self { holder, has_user_namespace };
        match namespace.holder.stdout.take().map(|mut output| output.read_exact(&mut [0])) {
            Some(Ok(())) => Ok(namespace),
            _ => Err(io::Error::other("cannot create a network namespace with unshare and ip")),
        }
    }

    /// Returns the process id that identifies the namespace in `ip link set … netns`.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.holder.id()
    }

    /// Returns the words that run the program after them in this namespace, in the directory `/`.
    #[must_use]
    pub fn wrapper(&self) -> Vec<OsString> {
        let id = self.id().to_string();
        let mut words = vec!["nsenter", "--target", &id, "--net", "--mount"];
        if self.has_user_namespace {
            words.extend(["--user", "--preserve-credentials"]);
        }
        words.into_iter().map(OsString::from).collect()
    }

    /// Returns a command that runs `program` in this namespace.
    #[must_use]
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.args(self.wrapper().iter().skip(1)).arg(program);
        command
    }

    /// Runs a shell script in this namespace. Fails with its error output.
    pub fn run(&self, script: &str) -> io::Result<()> {
        run_script(self.command("sh"), script)
    }
}

/// Runs a script with `shell`, stopping at the first command that fails.
pub fn run_script(mut shell: Command, script: &str) -> io::Result<()> {
    let output = shell.args(["-ec", script]).stdin(Stdio::null()).output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(io::Error::other(format!("{script}: {}", String::from_utf8_lossy(&output.stderr).trim())))
}

impl Drop for Namespace {
    fn drop(&mut self) {
        // Both calls fail only if the process is gone already.
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}
