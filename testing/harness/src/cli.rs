//! Runs `kanjo` commands against a node or cluster and checks their JSON output.

use crate::{RunningProcess, program, sentinel, wait};
use kanjo_api::cluster::ClusterStatus;
use kanjo_cli_kit::home::Home;
use kanjo_client::{ApiKey, ClientAuth};
use kanjo_types::membership::MemberStatus;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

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

/// The directories and node addresses with which a test runs commands.
pub struct Harness {
    /// The directory of the cluster.
    pub dir: PathBuf,
    /// The home directory, with keys and local names.
    pub home: PathBuf,
    /// API URLs, by node index.
    pub apis: Vec<String>,
    /// The API key of all commands. Without one, they use those in the home directory.
    pub api_key_file: Option<PathBuf>,
}

impl Harness {
    /// Uses directories under `temporary`.
    pub fn new(temporary: &Path) -> Self {
        let (dir, home) = (temporary.join("c"), temporary.join("home"));
        Self { dir, home, apis: Vec::new(), api_key_file: None }
    }

    /// Returns the credential that commands use.
    pub fn auth(&self) -> ClientAuth {
        let api_key = self.api_key_file.as_deref().map(|it| ApiKey::read(it).expect("a key"));
        let candidate_keys = Home::new(self.home.clone()).secrets().api_keys().expect("keys");
        ClientAuth { api_key, candidate_keys, ..ClientAuth::default() }
    }

    /// Returns the `Authorization` header of the operator of a cluster from `kanjo cluster init`.
    pub fn authorization(&self) -> String {
        let key = ApiKey::read(&self.dir.join("auth/operator.key")).expect("a key");
        format!("Bearer {}", key.expose())
    }

    /// Builds a command without `--node`.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(program());
        command.args(["--json", "--home"]).arg(&self.home);
        if let Some(file) = &self.api_key_file {
            command.arg("--api-key-file").arg(file);
        }
        command.args(args);
        command
    }

    /// Builds a command for the node or gateway at `api`.
    pub fn command_to(&self, api: &str, args: &[&str]) -> Command {
        let mut command = self.command(&["--node", api]);
        command.args(args);
        command
    }

    /// Runs a command at `api` and returns whether it succeeded, and its output.
    pub fn try_cli_at(&self, api: &str, args: &[&str]) -> (bool, Value) {
        done(self.command_to(api, args))
    }

    /// Runs a command at `api`, asserts that it succeeds and returns its output.
    pub fn cli_at(&self, api: &str, args: &[&str]) -> Value {
        let (done, json) = self.try_cli_at(api, args);
        assert!(done, "{args:?} at {api}: {json}");
        json
    }

    /// Works like [`Self::try_cli_at`], at the node with index `at`.
    pub fn try_cli(&self, at: usize, args: &[&str]) -> (bool, Value) {
        self.try_cli_at(&self.apis[at], args)
    }

    /// Works like [`Self::cli_at`], at the node with index `at`.
    pub fn cli(&self, at: usize, args: &[&str]) -> Value {
        self.cli_at(&self.apis[at], args)
    }

    /// Runs a command without `--node`, asserts that it succeeds and returns its JSON output.
    pub fn run(&self, args: &[&str]) -> Value {
        let (done, json) = done(self.command(args));
        assert!(done, "{args:?}: {json}");
        json
    }

    /// Returns the cluster status as seen by node `at`.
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

    /// Waits until node `at` reports the `expected` status for the member `name`.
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

    /// Pays `amount` VSM from the operator to alice through node `at`.
    pub fn pay(&self, at: usize, amount: &str) {
        self.pay_at(&self.apis[at], amount);
    }

    /// Pays `amount` VSM from the operator to alice through `api`.
    pub fn pay_at(&self, api: &str, amount: &str) {
        self.cli_at(api, &["pay", "operator", "alice", amount, "--token", "VSM"]);
    }

    /// Returns alice's balance at node `at`, in base units.
    pub fn balance(&self, at: usize) -> String {
        balance(&self.cli(at, &["wallet", "show", "alice"]))
    }

    /// Asserts that `nodes` executors report the same state.
    pub fn assert_identical(&self, at: usize, nodes: usize) {
        self.compared(&self.cli(at, &["cluster", "compare"]), nodes);
    }

    /// Works like [`Self::assert_identical`], but skips the member named `without`.
    pub fn assert_identical_without(&self, at: usize, nodes: usize, without: &str) {
        self.compared(&self.cli(at, &["cluster", "compare", "--without", without]), nodes);
    }

    fn compared(&self, compared: &Value, nodes: usize) {
        assert_eq!(compared["identical"], true, "{compared}");
        let roots = compared["nodes"].as_array().expect("nodes").iter();
        assert_eq!(roots.filter(|node| node["result"] == "roots").count(), nodes, "{compared}");
    }

    /// Runs `kanjo cluster init` with `binary`, which the genesis then allows.
    pub fn init(&mut self, binary: &Path, executors: &[&str]) {
        let mut init = self.command(&["cluster", "init", "--no-passphrase"]);
        init.arg(&self.dir).args(executors.iter().flat_map(|name| ["--executor", name]));
        let mut command = Command::new(binary);
        command.args(init.get_args());
        let (_, created) = done(command);
        let nodes = created["nodes"].as_array().unwrap_or_else(|| panic!("{created}"));
        let api = |node: &Value| node["member"]["certificate"]["api"].as_str().map(str::to_owned);
        self.apis = nodes.iter().filter_map(api).collect();
    }

    /// Founds the running cluster through `member`, and registers alice. Returns her wallet.
    pub fn found(&self, member: &str) -> Value {
        self.run(&["cluster", "found", "--data", &self.dir.join(member).display().to_string()]);
        wait("a leader is known", || self.status(0)["leader"].is_u64());
        self.cli(0, &["key", "new", "alice", "--no-passphrase"]);
        let register = ["user", "create", "alice", "--key", "alice", "--with-wallet"];
        self.cli(0, &[&register[..], &["--sponsor", "operator"]].concat())["wallet"].take()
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
    balance["balance_minor"].as_str().expect("a string").to_owned()
}
