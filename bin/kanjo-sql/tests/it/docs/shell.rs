//! A reader's terminal: an empty directory, ports of its own, and variables that persist between
//! commands.

use crate::client_tools::psql;
use kanjo_testing::postgres::Postgres;
use kanjo_testing::{binaries, softhsm};
use regex_lite::{Captures, Regex};
use std::collections::HashMap;
use std::fs::{self, File};
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use std::{env, thread};

/// Bounds every wait, so that a hang fails the test instead of blocking it.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Foundry's tools.
const FOUNDRY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../contracts/node_modules/.bin");

static ADDRESS: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"127\.0\.0\.1:([0-9]+)").unwrap());

/// Default addresses of servers. The test passes them explicitly so that it can map their ports.
const DEFAULTS: [(&str, &str, &str); 6] = [
    ("kanjo dev", "--wallets", "127.0.0.1:8490"),
    ("kanjo wallets-manager serve", "--listen", "127.0.0.1:8490"),
    ("kanjo dev", "--listen", "127.0.0.1:8480"),
    ("kanjo dev", "--sql", "127.0.0.1:5433"),
    ("kanjo node", "--listen", "127.0.0.1:8480"),
    ("kanjo cluster dev", "--gateway", "127.0.0.1:8480"),
];

/// Polls `done` until it returns true or [`TIMEOUT`] has passed. Returns its last result.
pub fn eventually(pause_ms: u64, mut done: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + TIMEOUT;
    while !done() {
        if Instant::now() > deadline {
            return false;
        }
        thread::sleep(Duration::from_millis(pause_ms));
    }
    true
}

/// A running command. Dropping it kills its process group.
pub struct Process {
    child: Child,
    log: PathBuf,
    /// The loopback addresses in the command.
    addresses: Vec<String>,
}

impl Process {
    /// Returns standard output and standard error so far, interleaved.
    pub fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap()).into_owned()
    }

    /// Returns whether a server has printed something and listens on all of its addresses.
    pub fn has_started(&self) -> bool {
        // The warning about the build comes before anything has started.
        self.output().lines().any(|line| !line.trim().is_empty() && !line.contains("debug_build"))
            && self.addresses.iter().all(|address| TcpStream::connect(address).is_ok())
    }

    /// Returns the exit status, or `None` while the command runs.
    pub fn status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap()
    }

    /// Waits for the command to exit. Returns `None` on a timeout.
    pub fn wait(&mut self) -> Option<ExitStatus> {
        eventually(10, || self.status().is_some());
        self.status()
    }

    /// Asks a server to shut down, as Ctrl-C does, and waits for it.
    pub fn stop(&mut self) -> Option<ExitStatus> {
        kill("TERM", &self.child.id().to_string());
        self.wait()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.status().is_none() {
            kill("KILL", &format!("-{}", self.child.id()));
            self.child.wait().unwrap();
        }
    }
}

fn kill(signal: &str, target: &str) {
    Command::new("bash").args(["-c", &format!("kill -{signal} -- {target}")]).status().unwrap();
}

/// The environment of one page.
pub struct Shell {
    root: tempfile::TempDir,
    /// The directory of the Solidity examples.
    contracts: PathBuf,
    ports: HashMap<String, u16>,
    commands: usize,
}

impl Shell {
    pub fn new(contracts: &Path) -> Self {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("work")).unwrap();
        let mut shell =
            Self { root, contracts: contracts.to_owned(), ports: HashMap::new(), commands: 0 };
        let state = "export KANJO_NODE=http://127.0.0.1:8480\n\
            export KANJO_SQL=postgresql://127.0.0.1:5433/kanjo\nexport PWD=$HOME/work\n";
        let state = shell.localise(state);
        fs::write(shell.root.path().join("state"), state).unwrap();
        shell
    }

    /// Starts a PostgreSQL server with the superuser `postgres`, in place of one at port 5432.
    pub fn start_postgres(&mut self) -> Postgres {
        let server = Postgres::start();
        psql(&server.url(), &["--command", "CREATE ROLE postgres LOGIN SUPERUSER"]);
        self.ports.insert("5432".to_owned(), server.port());
        server
    }

    /// Replaces the port of each loopback address with this page's free port for it, and the path
    /// of SoftHSM's module with that of the tests' copy.
    pub fn localise(&mut self, text: &str) -> String {
        let mapped = ADDRESS.replace_all(text, |address: &Captures| {
            let port = self.ports.entry(address[1].to_owned());
            format!("127.0.0.1:{}", port.or_insert_with(kanjo_testing::free_port))
        });
        mapped.replace(&format!("={}", softhsm::DEBIAN_MODULE), &format!("={}", softhsm::module()))
    }

    /// Starts a script. Its exported variables and its directory carry over to later ones.
    pub fn run(&mut self, script: &str) -> Process {
        self.spawn(&format!("trap 'export -p > \"$HOME/state\"' EXIT\n{script}"))
    }

    /// Starts a single command that keeps running.
    pub fn serve(&mut self, command: &str) -> Process {
        let mut command = command.split(" #").next().unwrap().trim().to_owned();
        for (server, flag, address) in DEFAULTS {
            let is_given = command.contains(&format!("{flag} "))
                || command.contains(&flag.replace("--", "--no-"));
            if command.starts_with(server) && !is_given {
                command += &format!(" {flag} {address}");
            }
        }
        if command.starts_with("anvil") {
            // The comment tells `has_started` the address.
            let address = "127.0.0.1:8545";
            command += &format!(
                " --port {} # {address}",
                self.localise(address).replace("127.0.0.1:", "")
            );
        }
        self.spawn(&format!("exec {command}"))
    }

    fn spawn(&mut self, script: &str) -> Process {
        let script = format!("source \"$HOME/state\"; cd \"$PWD\"\n{}", self.localise(script));
        self.commands += 1;
        let log = self.root.path().join(format!("{}.log", self.commands));
        let file = File::create(&log).unwrap();
        let (binaries, rest) = (binaries_dir(), env::var("PATH").unwrap());
        let path = format!("{}:{FOUNDRY}:{rest}", binaries.display());
        let child = Command::new("bash")
            .args(["-e", "-o", "pipefail", "-c", &script])
            .env_clear()
            .envs([("PATH", &*path), ("LANG", "C.UTF-8")])
            .env("CONTRACTS", &self.contracts)
            .env("HOME", self.root.path())
            .stdin(Stdio::null())
            .stdout(file.try_clone().unwrap())
            .stderr(file)
            .process_group(0)
            .spawn()
            .unwrap();
        let addresses = ADDRESS.find_iter(&script).map(|it| it.as_str().to_owned()).collect();
        Process { child, log, addresses }
    }
}

/// Brings the binaries up to date and returns their directory.
fn binaries_dir() -> PathBuf {
    binaries::lab();
    binaries::sentinel();
    binaries::services();
    binaries::sql();
    binaries::kanjo().parent().unwrap().to_owned()
}
