//! Test harness that drives multi-process clusters through the command line.
#![allow(dead_code)] // Each test binary uses only a part.

pub mod load;

pub use kanjo_testing::binaries::{kanjo as program, sentinel};

use kanjo_api::cluster::ClusterStatus;
use kanjo_types::membership::MemberStatus;
use serde_json::Value;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Default timeout for every wait.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// A child process whose standard input is closed on drop.
pub struct RunningProcess {
    pub child: Child,
    /// The JSON line that the child prints when it is ready.
    pub announcement: Value,
}

impl RunningProcess {
    /// Starts a process and waits for its JSON announcement.
    pub fn start(command: Command) -> Self {
        let mut running = Self::spawn(command);
        let mut line = String::new();
        let out = running.child.stdout.as_mut().expect("piped");
        BufReader::new(out).read_line(&mut line).expect("a line");
        running.announcement =
            serde_json::from_str(&line).unwrap_or_else(|_| panic!("not JSON: {line}"));
        running
    }

    /// Starts a process without waiting for output.
    pub fn spawn(mut command: Command) -> Self {
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        Self { child: command.spawn().expect("the program starts"), announcement: Value::Null }
    }

    pub fn pid(&self) -> u64 {
        u64::from(self.child.id())
    }

    /// Stops the process by closing its standard input. A member does not leave the quorum first.
    pub fn stop(mut self) {
        drop(self.child.stdin.take());
        assert!(self.wait_for_exit(), "it stops cleanly");
    }

    /// Stops the process gracefully with SIGTERM.
    pub fn terminate(mut self) {
        signal("-TERM", self.pid());
        assert!(self.wait_for_exit(), "it stops cleanly");
    }

    /// Kills the process with SIGKILL.
    pub fn kill(mut self) {
        signal("-KILL", self.pid());
        self.wait_for_exit();
    }

    /// Waits for the process to exit and returns whether it succeeded.
    pub fn wait_for_exit(&mut self) -> bool {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            match self.child.try_wait().expect("a child") {
                Some(status) => return status.success(),
                None if Instant::now() > deadline => panic!("it did not stop in time"),
                None => std::thread::sleep(Duration::from_millis(20)),
            }
        }
    }
}

impl Drop for RunningProcess {
    fn drop(&mut self) {
        drop(self.child.stdin.take());
        if matches!(self.child.try_wait(), Ok(None)) {
            std::thread::sleep(Duration::from_secs(2));
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}

pub fn signal(signal: &str, pid: u64) {
    let sent = Command::new("kill").args([signal, &pid.to_string()]).status();
    assert!(sent.expect("kill runs").success());
}

/// Returns the first value with the key `name`, at any depth.
pub fn find<'a>(json: &'a Value, name: &str) -> Option<&'a Value> {
    match json {
        Value::Object(fields) => {
            fields.get(name).or_else(|| fields.values().find_map(|value| find(value, name)))
        }
        Value::Array(items) => items.iter().find_map(|item| find(item, name)),
        _ => None,
    }
}

pub fn is_alive(pid: u64) -> bool {
    // Unlike `/proc/PID`, the `exe` link is unreadable for a zombie process.
    std::fs::read_link(format!("/proc/{pid}/exe")).is_ok()
}

/// Polls until `condition` holds. Panics after the default timeout.
pub fn wait(what: &str, condition: impl FnMut() -> bool) {
    wait_for(WAIT_TIMEOUT, what, condition);
}

/// Polls until `condition` holds. Panics after `timeout`.
pub fn wait_for(timeout: Duration, what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + timeout;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out after {timeout:?} waiting until: {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// The directories and node addresses with which a test runs commands.
pub struct Harness {
    pub dir: PathBuf,
    pub home: PathBuf,
    /// API URLs, by node index.
    pub apis: Vec<String>,
}

impl Harness {
    pub fn new(temporary: &Path) -> Self {
        Self { dir: temporary.join("c"), home: temporary.join("home"), apis: Vec::new() }
    }

    /// Builds a command without `--node`.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(program());
        command.args(["--json", "--home"]).arg(&self.home).args(args);
        command
    }

    /// Builds a command for the node or gateway at `api`.
    pub fn command_to(&self, api: &str, args: &[&str]) -> Command {
        let mut command = self.command(&["--node", api]);
        command.args(args);
        command
    }

    pub fn try_cli_at(&self, api: &str, args: &[&str]) -> (bool, Value) {
        done(self.command_to(api, args))
    }

    pub fn cli_at(&self, api: &str, args: &[&str]) -> Value {
        let (done, json) = self.try_cli_at(api, args);
        assert!(done, "{args:?} at {api}: {json}");
        json
    }

    pub fn try_cli(&self, at: usize, args: &[&str]) -> (bool, Value) {
        self.try_cli_at(&self.apis[at], args)
    }

    pub fn cli(&self, at: usize, args: &[&str]) -> Value {
        self.cli_at(&self.apis[at], args)
    }

    /// Runs a command without `--node`, asserts that it succeeds and returns its JSON output.
    pub fn run(&self, args: &[&str]) -> Value {
        let (done, json) = done(self.command(args));
        assert!(done, "{args:?}: {json}");
        json
    }

    pub fn status(&self, at: usize) -> Value {
        self.cli(at, &["cluster", "status"])
    }

    /// Returns a member's status in the ledger, as seen by node `at`.
    pub fn member_status(&self, at: usize, name: &str) -> String {
        let (_, status) = self.try_cli(at, &["cluster", "status"]);
        let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
        let member = nodes.iter().find(|node| node["name"] == name);
        member.and_then(|node| node["status"].as_str()).unwrap_or("no answer").to_owned()
    }

    pub fn wait_for_status(&self, at: usize, name: &str, expected: &str) {
        wait(&format!("{name} is {expected}"), || self.member_status(at, name) == expected);
    }

    /// Waits until a member has been ejected and no longer counts towards the quorum.
    pub fn wait_until_ejected(&self, at: usize, name: &str) {
        wait(&format!("{name} is out of the quorum"), || {
            let (_, status) = self.try_cli(at, &["cluster", "status"]);
            let Ok(status) = serde_json::from_value::<ClusterStatus>(status) else { return false };
            let member = status.nodes.iter().find(|node| node.name == name);
            member.is_some_and(|member| {
                member.status == MemberStatus::Ejected && status.has_left_quorum(member.number)
            })
        });
    }

    pub fn pay(&self, at: usize, amount: &str) {
        self.pay_at(&self.apis[at], amount);
    }

    pub fn pay_at(&self, api: &str, amount: &str) {
        self.cli_at(api, &["pay", "operator", "alice", amount, "--token", "VSM"]);
    }

    pub fn balance(&self, at: usize) -> String {
        balance(&self.cli(at, &["wallet", "show", "alice"]))
    }

    pub fn assert_identical(&self, at: usize, nodes: usize) {
        self.compared(&self.cli(at, &["cluster", "compare"]), nodes);
    }

    pub fn assert_identical_without(&self, at: usize, nodes: usize, without: &str) {
        self.compared(&self.cli(at, &["cluster", "compare", "--without", without]), nodes);
    }

    fn compared(&self, compared: &Value, nodes: usize) {
        assert_eq!(compared["identical"], true, "{compared}");
        let roots = compared["nodes"].as_array().expect("nodes").iter();
        assert_eq!(roots.filter(|node| node["result"] == "roots").count(), nodes, "{compared}");
    }

    /// Runs `kanjo cluster dev` with three nodes and, unless `extra_args` disables it, a gateway.
    pub fn dev(&mut self, extra_args: &[&str]) -> RunningProcess {
        let mut command = self.command(&["cluster", "dev", "--nodes", "3", "--stop-with-stdin"]);
        command.arg("--dir").arg(&self.dir).arg("--sentinel").arg(sentinel()).args(extra_args);
        let dev = RunningProcess::start(command);
        let nodes = dev.announcement["nodes"].as_array().expect("nodes");
        let api = |node: &Value| node["api"].as_str().expect("text").to_owned();
        self.apis = nodes.iter().map(api).collect();
        assert_eq!(self.apis.len(), 3, "{}", dev.announcement);
        dev
    }

    /// Starts `program` as the node in `data`, logging to `log`.
    pub fn node(program: &Path, data: &Path, log: &Path) -> RunningProcess {
        let mut command = Command::new(program);
        command.args(["--json", "node", "--stop-with-stdin", "--data"]).arg(data);
        RunningProcess::start(with_log(command, log))
    }

    /// Starts the sentinel of the member in `data`.
    pub fn sentinel(data: &Path) -> RunningProcess {
        let file = std::fs::read_to_string(data.join("member.json")).expect("a member");
        let member: Value = serde_json::from_str(&file).expect("JSON");
        let key = member["certificate"]["transport_key"].as_str().expect("a key");
        let mut command = Command::new(sentinel());
        command.args(["run", "--stop-with-stdin", "--node-key", key]);
        command.arg("--dir").arg(data.join("sentinel"));
        command.arg("--socket").arg(data.join("sentinel/node.sock"));
        RunningProcess::spawn(with_log(command, &data.join("sentinel.log")))
    }
}

fn with_log(mut command: Command, log: &Path) -> Command {
    let log = File::options().create(true).append(true).open(log).expect("a file");
    command.stderr(log);
    command
}

fn done(mut command: Command) -> (bool, Value) {
    let output = command.stdin(Stdio::null()).output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let json = serde_json::from_str(&text).unwrap_or_else(|_| {
        Value::String(format!("{text}{}", String::from_utf8_lossy(&output.stderr)))
    });
    (output.status.success(), json)
}

/// Returns the first balance in the output of `wallet show`.
pub fn balance(wallet: &Value) -> String {
    let balances = find(wallet, "balances").unwrap_or_else(|| panic!("{wallet}"));
    let balance = balances.as_array().and_then(|all| all.first()).expect("one balance");
    balance["balance"].as_str().expect("a string").to_owned()
}

/// A node that joins after the genesis.
pub struct JoiningNode {
    pub data: PathBuf,
    pub log: PathBuf,
    pub sentinel: Option<RunningProcess>,
    pub node: Option<RunningProcess>,
}

impl JoiningNode {
    /// Creates the node's directory and keys, without starting it.
    pub fn join(harness: &mut Harness, name: &str, contact: usize, extra_args: &[&str]) -> Self {
        let data = harness.dir.join(name);
        let api = format!("http://127.0.0.1:{}", kanjo_testing::free_port());
        let address = format!("127.0.0.1:{}", kanjo_testing::free_port());
        let contact = harness.apis[contact].clone();
        let mut command = harness.command(&["node", "join", "--name", name, "--contact", &contact]);
        command
            .args(["--address", &address, "--api", &api])
            .args(extra_args)
            .arg("--data")
            .arg(&data);
        let output = command.output().expect("it runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
        harness.apis.push(api);
        let log = data.join("node.log");
        Self { data, log, sentinel: None, node: None }
    }

    /// Admits the node, through node `at`.
    pub fn admit(&self, harness: &Harness, at: usize) {
        self.admit_at(harness, &harness.apis[at]);
    }

    pub fn admit_at(&self, harness: &Harness, api: &str) {
        let certificate = self.data.join("certificate.json");
        harness.cli_at(api, &["cluster", "add", &certificate.display().to_string()]);
    }

    pub fn start(&mut self) {
        self.sentinel.get_or_insert_with(|| Harness::sentinel(&self.data));
        self.node = Some(Harness::node(&program(), &self.data, &self.log));
    }

    pub fn kill(&mut self) {
        self.node.take().expect("it runs").kill();
    }

    pub fn stop(self) {
        self.node.into_iter().chain(self.sentinel).for_each(RunningProcess::stop);
    }

    /// Returns whether the node's log contains `what`.
    pub fn log_contains(&self, what: &str) -> bool {
        self.read_log().contains(what)
    }

    pub fn read_log(&self) -> String {
        std::fs::read_to_string(&self.log).expect("a log")
    }
}
