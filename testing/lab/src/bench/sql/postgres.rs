//! A temporary PostgreSQL server for comparison: a new cluster with default settings, run from the
//! installed binaries on a free loopback port and stopped on drop.

use kanjo::error::{CliError, CliResult};
use std::fs::File;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::{MetadataExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Debian's install location, with one directory per version.
const DEBIAN: &str = "/usr/lib/postgresql";
/// The Debian package that provides the server.
pub const PACKAGE: &str = "postgresql";
/// The only database user of the cluster.
const USER: &str = "bench";
/// Timeout for server start-up and shutdown.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Number of ports to try, since another process may take a port before the server binds it.
const PORT_ATTEMPTS: usize = 3;

/// The binary directory of an installed server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Binaries(PathBuf);

impl Binaries {
    /// Finds the newest Debian installation, or else one on `PATH`.
    pub fn find() -> Option<Self> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        Self::find_in(Path::new(DEBIAN), std::env::split_paths(&path))
    }

    fn find_in(debian: &Path, path: impl Iterator<Item = PathBuf>) -> Option<Self> {
        let version = |dir: &PathBuf| dir.file_name()?.to_str()?.parse::<u32>().ok();
        let entries = std::fs::read_dir(debian).into_iter().flatten().flatten();
        let mut versions: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
        versions.sort_by_key(version);
        let debian = versions.into_iter().rev().map(|dir| dir.join("bin"));
        let is_complete =
            |dir: &PathBuf| ["initdb", "postgres"].iter().all(|p| dir.join(p).is_file());
        debian.chain(path).find(is_complete).map(Self)
    }

    /// Returns the server's name and version, such as `PostgreSQL 15.14`.
    fn version(&self) -> CliResult<String> {
        let output = Command::new(self.0.join("postgres")).arg("--version").output();
        let output = output.map_err(|error| CliError::new("postgresql", error))?;
        let text = String::from_utf8_lossy(&output.stdout);
        let number = text.split_whitespace().find(|word| word.starts_with(char::is_numeric));
        Ok(format!("PostgreSQL {}", number.unwrap_or("(unknown version)")))
    }
}

/// The Unix user and group to run the server as. PostgreSQL refuses to run as root.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct RunAs {
    user: u32,
    group: u32,
}

impl RunAs {
    /// Returns an unprivileged user if this process runs as root, otherwise `None`.
    fn choose() -> CliResult<Option<Self>> {
        let own =
            std::fs::metadata("/proc/self").map_err(|error| CliError::new("process", error))?;
        if own.uid() != 0 {
            return Ok(None);
        }
        let users = std::fs::read_to_string("/etc/passwd");
        let users = users.map_err(|error| CliError::new("users", error))?;
        let found = Self::from_passwd(&users).ok_or_else(|| {
            CliError::new(
                "postgresql",
                "PostgreSQL refuses to run as root, and there is no other user",
            )
            .hint("run this command as another user, or add --no-postgres")
        })?;
        Ok(Some(found))
    }

    fn from_passwd(users: &str) -> Option<Self> {
        let named = |name: &str| {
            let line = users.lines().find(|line| line.split(':').next() == Some(name))?;
            let mut ids = line.split(':').skip(2).map(|id| id.parse::<u32>().ok());
            Some(Self { user: ids.next()??, group: ids.next()?? })
        };
        named("postgres").or_else(|| named("nobody"))
    }
}

/// A running server.
pub struct Postgres {
    server: Child,
    /// Server name and version.
    pub name: String,
    port: u16,
}

impl Postgres {
    /// Initialises a new cluster in `dir` and starts its server.
    pub fn start(binaries: &Binaries, dir: &Path) -> CliResult<Self> {
        let run_as = RunAs::choose()?;
        std::fs::create_dir_all(dir).map_err(|error| CliError::file(dir, error))?;
        if let Some(RunAs { user, group }) = run_as {
            chown(dir, Some(user), Some(group)).map_err(|error| CliError::file(dir, error))?;
        }
        let command = |program: &str| {
            let mut command = Command::new(binaries.0.join(program));
            command.current_dir(dir).stdin(Stdio::null()).arg("-D").arg(dir.join("data"));
            if let Some(RunAs { user, group }) = run_as {
                command.uid(user).gid(group);
            }
            command
        };
        let mut make = command("initdb");
        make.args(["--username", USER, "--auth", "trust", "--encoding", "UTF8", "--locale", "C"]);
        let made = make.output().map_err(|error| CliError::new("postgresql", error))?;
        if !made.status.success() {
            let message = String::from_utf8_lossy(&made.stderr);
            return Err(CliError::new("postgresql", format!("initdb: {}", message.trim())));
        }
        let name = binaries.version()?;
        for _ in 0..PORT_ATTEMPTS {
            let port = free_port()?;
            let log = File::create(dir.join("log")).map_err(|error| CliError::file(dir, error))?;
            let server = command("postgres")
                .args(["-c", "listen_addresses=127.0.0.1", "-c", "unix_socket_directories="])
                .args(["-c", &format!("port={port}")])
                .stdout(Stdio::null())
                .stderr(Stdio::from(log))
                .spawn()
                .map_err(|error| CliError::new("postgresql", error))?;
            let mut started = Self { server, name: name.clone(), port };
            if started.is_ready()? {
                return Ok(started);
            }
        }
        let message = std::fs::read_to_string(dir.join("log")).unwrap_or_default();
        Err(CliError::new("postgresql", format!("the server did not start: {}", message.trim())))
    }

    /// Waits until the server accepts connections. Returns `false` if it has exited.
    fn is_ready(&mut self) -> CliResult<bool> {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            if !matches!(self.server.try_wait(), Ok(None)) {
                return Ok(false);
            }
            if super::client::Session::open(&self.config()).is_ok() {
                return Ok(true);
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Err(CliError::new("postgresql", "the server did not accept connections within a minute"))
    }

    /// Returns the connection settings.
    pub fn config(&self) -> tokio_postgres::Config {
        let mut config = tokio_postgres::Config::new();
        config.host("127.0.0.1").port(self.port).user(USER).dbname("postgres");
        config
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // SIGQUIT is PostgreSQL's immediate shutdown, which ends all its processes; the data is no
        // longer needed. If `kill` is unavailable, the server exits within a minute of its
        // directory being removed.
        let id = self.server.id().to_string();
        let _ = Command::new("kill").args(["-QUIT", &id]).stderr(Stdio::null()).status();
        let deadline = Instant::now() + TIMEOUT;
        while matches!(self.server.try_wait(), Ok(None)) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

fn free_port() -> CliResult<u16> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
    let address = listener.and_then(|listener| listener.local_addr());
    Ok(address.map_err(|error| CliError::new("postgresql", error))?.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_newest_complete_installation() {
        let dir = tempfile::tempdir().expect("a directory");
        let install = |subdir: &str, binaries: &[&str]| {
            let bin = dir.path().join(subdir);
            std::fs::create_dir_all(&bin).expect("made");
            binaries.iter().for_each(|p| std::fs::write(bin.join(p), "").expect("written"));
            bin
        };
        let path = install("usr/bin", &["psql"]);
        let debian = dir.path().join("postgresql");
        let find = |path: &PathBuf| Binaries::find_in(&debian, std::iter::once(path.clone()));
        assert_eq!(find(&path), None, "client binaries alone are not a server");
        let local = install("local", &["initdb", "postgres"]);
        assert_eq!(find(&local), Some(Binaries(local.clone())));
        install("postgresql/9/bin", &["initdb", "postgres"]);
        let newest = install("postgresql/15/bin", &["initdb", "postgres"]);
        install("postgresql/17/bin", &["psql"]);
        assert_eq!(find(&local), Some(Binaries(newest)));
    }

    #[test]
    fn prefers_the_postgres_user_over_nobody() {
        let nobody = "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65533:nobody:/:/bin/false\n";
        assert_eq!(RunAs::from_passwd(nobody), Some(RunAs { user: 65_534, group: 65_533 }));
        let both = format!("{nobody}postgres:x:101:104::/var/lib/postgresql:/bin/bash\n");
        assert_eq!(RunAs::from_passwd(&both), Some(RunAs { user: 101, group: 104 }));
        assert_eq!(RunAs::from_passwd("root:x:0:0:root:/root:/bin/sh\n"), None);
    }
}
