//! A temporary PostgreSQL server for comparison: a new cluster with the locale `C.utf8`, the time
//! zone UTC and otherwise default settings, on a free loopback port. It is stopped on drop.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Debian's install location, with one directory per version.
const DEBIAN: &str = "/usr/lib/postgresql";
/// The version whose answers Kanjo gives.
const REFERENCE_VERSION: u32 = 15;
/// The Debian package that provides the server.
pub const PACKAGE: &str = "postgresql-15";
/// The programs that start a server. A directory on the `PATH` may have links to only some of them.
const PROGRAMS: [&str; 3] = ["initdb", "postgres", "pg_isready"];
/// The only database user of the cluster.
const USER: &str = "operator";
/// Timeout for server start-up and shutdown.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the binary directory of the server on the `PATH`, where `cargo xtask` puts its own, or
/// else of a Debian installation, preferably of the reference version.
#[must_use]
pub fn find() -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    find_in(Path::new(DEBIAN), std::env::split_paths(&path))
}

fn find_in(debian: &Path, path: impl Iterator<Item = PathBuf>) -> Option<PathBuf> {
    let version = |dir: &PathBuf| dir.file_name()?.to_str()?.parse::<u32>().ok();
    let entries = fs::read_dir(debian).into_iter().flatten().flatten();
    let mut versions: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    versions.sort_by_key(|dir| (version(dir) == Some(REFERENCE_VERSION), version(dir)));
    let debian = versions.into_iter().rev().map(|dir| dir.join("bin"));
    path.chain(debian).find(|dir| PROGRAMS.iter().all(|it| dir.join(it).is_file()))
}

/// The Unix user and group to run the server as. PostgreSQL refuses to run as root.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct RunAs {
    user: u32,
    group: u32,
}

impl RunAs {
    /// Returns an unprivileged user if this process runs as root, otherwise `None`.
    fn choose() -> io::Result<Option<Self>> {
        if fs::metadata("/proc/self")?.uid() != 0 {
            return Ok(None);
        }
        let none =
            || io::Error::other("PostgreSQL refuses to run as root, and there is no other user");
        Self::from_passwd(&fs::read_to_string("/etc/passwd")?).ok_or_else(none).map(Some)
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
    port: u16,
    /// The server's name and version, such as `PostgreSQL 15.14`.
    pub name: String,
    _dir: TempDir,
}

#[expect(clippy::expect_used, reason = "a test cannot continue without its server")]
impl Postgres {
    /// Starts a server for a test.
    ///
    /// # Panics
    /// Panics if PostgreSQL is not installed or does not start.
    #[must_use]
    pub fn start() -> Self {
        let binaries = find().expect("PostgreSQL is installed by `cargo xtask tools`");
        Self::start_in(&binaries, &std::env::temp_dir()).expect("PostgreSQL starts")
    }

    /// Returns the path of one of the installation's programs, such as `pg_dump`.
    ///
    /// # Panics
    /// Panics if PostgreSQL is not installed.
    #[must_use]
    pub fn program(name: &str) -> PathBuf {
        find().expect("PostgreSQL is installed by `cargo xtask tools`").join(name)
    }
}

impl Postgres {
    /// Initialises a cluster in a temporary directory under `parent`, and starts its server.
    ///
    /// # Errors
    /// Fails, with the server's output, if either step does.
    pub fn start_in(binaries: &Path, parent: &Path) -> io::Result<Self> {
        let (run_as, dir) = (RunAs::choose()?, tempfile::tempdir_in(parent)?);
        let (root, log) = (dir.path().to_owned(), dir.path().join("log"));
        if let Some(RunAs { user, group }) = run_as {
            chown(&root, Some(user), Some(group))?;
        }
        let command = |program: &str| -> io::Result<Command> {
            let mut command = Command::new(binaries.join(program));
            command.current_dir(&root).arg("-D").arg(root.join("data"));
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(&log)?);
            if let Some(RunAs { user, group }) = run_as {
                command.uid(user).gid(group);
            }
            Ok(command)
        };
        let failure = |what: &str| {
            io::Error::other(format!(
                "{what}: {}",
                fs::read_to_string(&log).unwrap_or_default().trim()
            ))
        };
        let options = ["--username", USER, "--auth", "trust", "--locale", "C.utf8", "--no-sync"];
        if !command("initdb")?.args(options).status()?.success() {
            return Err(failure("initdb failed"));
        }
        let version = Command::new(binaries.join("postgres")).arg("--version").output()?.stdout;
        let version = String::from_utf8_lossy(&version);
        let version = version.split_whitespace().find(|word| word.starts_with(char::is_numeric));
        let (name, port) = (format!("PostgreSQL {}", version.unwrap_or("?")), crate::free_port());
        let server = command("postgres")?
            .args(["-c", "listen_addresses=127.0.0.1", "-c", "unix_socket_directories="])
            .args(["-c", "timezone=UTC", "-p", &port.to_string()])
            .spawn()?;
        let mut started = Self { server, port, name, _dir: dir };
        let mut probe = Command::new(binaries.join("pg_isready"));
        probe.args(["--quiet", "--dbname", &started.url()]);
        let deadline = Instant::now() + TIMEOUT;
        while !probe.status()?.success() {
            if started.server.try_wait()?.is_some() || Instant::now() > deadline {
                return Err(failure("the server did not start"));
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(started)
    }

    /// Returns the server's port on 127.0.0.1.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the URL of the database `postgres`, for the superuser `operator`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("postgresql://{USER}@127.0.0.1:{}/postgres", self.port)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefers_the_path_then_version_15_then_the_newest_complete_installation() {
        let dir = tempfile::tempdir().expect("a directory");
        let install = |subdir: &str, binaries: &[&str]| {
            let bin = dir.path().join(subdir);
            std::fs::create_dir_all(&bin).expect("made");
            binaries.iter().for_each(|p| std::fs::write(bin.join(p), "").expect("written"));
            bin
        };
        let path = install("usr/bin", &["psql"]);
        let debian = dir.path().join("postgresql");
        let find = |path: &PathBuf| find_in(&debian, std::iter::once(path.clone()));
        assert_eq!(find(&path), None, "client binaries alone are not a server");
        assert_eq!(find(&install("links", &["initdb", "postgres"])), None);
        let local = install("local", &PROGRAMS);
        assert_eq!(find(&local), Some(local.clone()));
        install("postgresql/9/bin", &PROGRAMS);
        let newest = install("postgresql/16/bin", &PROGRAMS);
        install("postgresql/17/bin", &["psql"]);
        assert_eq!(find(&path), Some(newest));
        let reference = install("postgresql/15/bin", &PROGRAMS);
        assert_eq!(find(&path), Some(reference));
        assert_eq!(find(&local), Some(local.clone()));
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
