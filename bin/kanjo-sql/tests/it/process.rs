//! The SQL server is a process of its own: no statement can touch the node, the server is restarted
//! when it dies, it keeps its rows on disk, and it ends with its parent.

use crate::common::{Harness, RunningProcess, balance, is_alive, program, signal, wait};
use serde_json::Value;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

/// Needs gigabytes.
const MEMORY_BOMB: &str =
    "SELECT array_agg(repeat('a', 1000000) || g) FROM generate_series(1, 8192) t(g)";
const ALICE_HAS: &str = "SELECT min(amount)::bigint FROM balances WHERE symbol = 'VSM'";

/// A stopped development ledger on which alice has a wallet with 1 VSM.
struct Ledger {
    dir: tempfile::TempDir,
    harness: Harness,
}

impl Ledger {
    /// Alice's key is encrypted with the passphrase in [`Self::passphrase_file`].
    fn create() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let ledger = Self { harness: Harness::new(dir.path()), dir };
        std::fs::write(ledger.passphrase_file(), "correct horse").unwrap();
        let node = RunningProcess::start(ledger.command(&["dev", "--no-sql"]));
        let (api, file) = (announced(&node, "api"), ledger.passphrase_file());
        let cli = |args: &[&str]| {
            let passphrase = ["--passphrase-file", file.to_str().unwrap()];
            ledger.harness.cli_at(&api, &[args, &passphrase].concat())
        };
        cli(&["key", "new", "alice"]);
        cli(&["user", "create", "alice", "--key", "alice", "--with-wallet"]);
        ledger.harness.pay_at(&api, "1");
        node.terminate();
        ledger
    }

    fn passphrase_file(&self) -> PathBuf {
        self.dir.path().join("passphrase")
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).unwrap()
    }

    /// Builds a command that serves this ledger's API on a free port.
    fn command(&self, args: &[&str]) -> Command {
        let mut command = self.harness.command(args);
        command.args(["--listen", "127.0.0.1:0", "--data"]).arg(self.dir.path().join("ledger"));
        command.stderr(File::create(self.dir.path().join("log")).unwrap());
        command
    }

    /// Builds a command that serves SQL for the node at `api`, from the directory `reports`.
    fn serve_command(&self, api: &str) -> Command {
        let args = ["sql", "serve", "--stop-with-stdin", "--sql", "127.0.0.1:0", "--data"];
        let mut command = self.harness.command_to(api, &args);
        command.arg(self.dir.path().join("reports"));
        command.arg("--api-key-file").arg(self.dir.path().join("ledger/auth/sql.key"));
        command
    }

    fn node_command(&self, args: &[&str]) -> Command {
        self.command(&[&["node", "--stop-with-stdin", "--sql", "127.0.0.1:0"], args].concat())
    }
}

fn announced(process: &RunningProcess, name: &str) -> String {
    let value = process.announcement[name].as_str();
    value.unwrap_or_else(|| panic!("{}", process.announcement)).to_owned()
}

fn sql(url: &str, statement: &str) -> Output {
    let mut command = Command::new(program());
    command.args(["sql", "--csv", "-U", "alice", "--url", url, "-c", statement]);
    command.stdin(Stdio::null()).output().unwrap()
}

/// Runs a statement that must succeed, and returns the last line of its output.
fn query(url: &str, statement: &str) -> String {
    let output = sql(url, statement);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).lines().last().unwrap_or_default().to_owned()
}

/// Returns the ids of the child processes of `parent`.
fn children_of(parent: &RunningProcess) -> Vec<u64> {
    let is_child = |pid: &u64| {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        status.contains(&format!("\nPPid:\t{}\n", parent.pid()))
    };
    let entries = std::fs::read_dir("/proc").unwrap().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(is_child).collect()
}

/// Returns the id of the only child process of `parent`.
fn worker_of(parent: &RunningProcess) -> u64 {
    let children = children_of(parent);
    assert_eq!(children.len(), 1, "{children:?}");
    children[0]
}

fn kill_worker_of(parent: &RunningProcess) {
    let worker = worker_of(parent);
    signal("-KILL", worker);
    wait("the SQL process has died", || !is_alive(worker));
}

#[test]
fn running_out_of_memory_fails_the_statement_or_at_worst_restarts_sql() {
    let ledger = Ledger::create();
    let node = RunningProcess::start(ledger.node_command(&["--sql-memory-mib", "256"]));
    let (api, url) = (announced(&node, "api"), announced(&node, "sql"));
    assert_eq!(query(&url, ALICE_HAS), "1");
    let worker = worker_of(&node);
    let score = std::fs::read_to_string(format!("/proc/{worker}/oom_score_adj")).unwrap();
    assert_eq!(score.trim(), "1000");

    let refused = sql(&url, MEMORY_BOMB);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("exceeds the limit"), "{refused:?}");
    assert_eq!(worker_of(&node), worker);

    // The signal with which the process ends at the limit of its heap.
    signal("-ABRT", worker);
    wait("the SQL process has died", || !is_alive(worker));
    ledger.harness.pay_at(&api, "2");
    assert_eq!(query(&url, ALICE_HAS), "3");
    assert_ne!(worker_of(&node), worker);
    assert!(ledger.log().contains("--sql-memory-mib 256"), "{}", ledger.log());
    node.stop();
}

#[test]
fn the_rows_may_exceed_the_memory_and_outlast_a_kill() {
    let ledger = Ledger::create();
    // The node's cache is smaller than the rows too, so a copy reads them from its disk.
    let start = || {
        let limits = ["--cache-mib", "16", "--sql-memory-mib", "64"];
        let options = [&limits[..], &["--sql-role", "operator=operator"]].concat();
        let node = RunningProcess::start(ledger.node_command(&options));
        (announced(&node, "sql"), node)
    };
    let as_operator = |url: &str, statements: &str| {
        let mut command = Command::new(program());
        command.args(["sql", "--csv", "-U", "operator", "--url", url, "-c", statements]);
        let output = command.stdin(Stdio::null()).output().unwrap();
        assert!(output.status.success(), "{output:?}\n{}", ledger.log());
        String::from_utf8(output.stdout).unwrap()
    };
    let check = |url: &str| {
        let total = as_operator(url, "SELECT sum(length(body)) AS bytes FROM notes");
        assert_eq!(total, "bytes\n72000000\n");
    };

    let (url, node) = start();
    let insert = |batch| {
        format!(
            "INSERT INTO notes SELECT {batch}0 + g, repeat('a', 60000) FROM generate_series(0, 9) g;"
        )
    };
    as_operator(&url, "CREATE TABLE notes (id integer PRIMARY KEY, body text)");
    as_operator(&url, &(1..=120).map(insert).collect::<String>());
    check(&url);
    assert!(!ledger.log().contains("restarting"), "{}", ledger.log());
    // The server deletes this file with its directory if it has to copy the rows again.
    let witness = ledger.dir.path().join("ledger/sql-rows/witness");
    std::fs::write(&witness, "").unwrap();
    kill_worker_of(&node);
    check(&url);
    node.stop();
    assert!(witness.exists());

    std::fs::write(witness.with_file_name("damaged"), "").unwrap();
    let (url, node) = start();
    wait("the rows are copied", || sql(&url, "SELECT 1").status.success());
    check(&url);
    assert!(ledger.log().contains("copies the ledger's rows again"), "{}", ledger.log());
    assert!(!witness.exists() && !ledger.log().contains("restarting"), "{}", ledger.log());
    node.stop();
}

#[test]
fn a_server_that_loads_for_long_refuses_clients_until_it_is_ready() {
    let ledger = Ledger::create();
    let node = RunningProcess::start(ledger.command(&["node", "--stop-with-stdin"]));
    let (data, password) = (ledger.dir.path().join("reports"), ledger.passphrase_file());
    std::fs::create_dir(&data).unwrap();
    std::fs::copy(ledger.dir.path().join("ledger/genesis.json"), data.join("genesis.json"))
        .unwrap();
    let (data, password) = (data.to_str().unwrap(), password.to_str().unwrap());
    ledger.harness.run(
        &[
            &["access", "add", "alice", "--read-all"][..],
            &["--data", data, "--password-file", password],
        ]
        .concat(),
    );
    let server = RunningProcess::start(ledger.serve_command(&announced(&node, "api")));
    let url = announced(&server, "sql");
    let ask = || {
        let mut command = Command::new("psql");
        command.args(["-At", "-U", "alice", "-c", ALICE_HAS, &url]);
        command.env("PGPASSWORD", "correct horse").output().unwrap()
    };

    // Loading does not end while the node hangs.
    signal("-STOP", node.pid());
    kill_worker_of(&server);
    let refused = ask();
    signal("-CONT", node.pid());
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("starting: it is waiting for its node"),
        "{refused:?}"
    );
    let worker = worker_of(&server);
    wait("it serves", || ask().stdout == b"1\n");
    assert_eq!(worker_of(&server), worker);
    server.stop();
    node.stop();
}

#[test]
fn a_further_server_writes_only_if_it_is_told_to() {
    let ledger = Ledger::create();
    let node = RunningProcess::start(ledger.node_command(&[]));
    for option in [None, Some("--sql-writes")] {
        let mut command = ledger.serve_command(&announced(&node, "api"));
        command.args(["--sql-role", "alice=alice"]).args(option);
        command.env("KANJO_PASSPHRASE", "correct horse");
        let server = RunningProcess::start(command);
        let created = sql(&announced(&server, "sql"), "CREATE TABLE notes (id integer)");
        let error = String::from_utf8_lossy(&created.stderr);
        assert_eq!(error.contains("read-only SQL server"), option.is_none(), "{error}");
        assert_eq!(created.status.success(), option.is_some(), "{error}");
        server.stop();
    }
    node.stop();
}

#[test]
fn the_operator_sets_the_limits_of_sessions() {
    let ledger = Ledger::create();
    let limits =
        ["--sql-statement-timeout", "1", "--sql-session-memory-mib", "8", "--sql-connections", "7"];
    let node = RunningProcess::start(ledger.node_command(&limits));
    let url = announced(&node, "sql");
    assert_eq!(query(&url, "SHOW max_connections"), "7");
    for (statement, code) in
        [("SELECT pg_sleep(30)", "57014"), ("SELECT repeat('a', 9000000)", "54000")]
    {
        let refused = sql(&url, statement);
        assert!(String::from_utf8_lossy(&refused.stderr).contains(code), "{refused:?}");
    }
    let wide = "SELECT count(DISTINCT repeat('a', 9000) || n) FROM generate_series(1, 9000) n";
    for report in ["SELECT pg_sleep(30)", wide] {
        let refused = sql(&url, report);
        assert!(String::from_utf8_lossy(&refused.stderr).contains("kanjo mirror"), "{refused:?}");
    }
    node.stop();
}

#[test]
fn a_killed_server_restarts_at_its_address_with_its_keys_and_plans_again() {
    let ledger = Ledger::create();
    let mut command = ledger.node_command(&["--sql-role", "alice=alice"]);
    command.env("KANJO_PASSPHRASE", "correct horse");
    let node = RunningProcess::start(command);
    let (api, url) = (announced(&node, "api"), announced(&node, "sql"));
    query(&url, "CREATE TABLE notes (id integer PRIMARY KEY)");
    for file in ["environ", "cmdline"] {
        let bytes = std::fs::read(format!("/proc/{}/{file}", worker_of(&node))).unwrap();
        assert!(!String::from_utf8_lossy(&bytes).contains("correct horse"), "{file}");
    }

    for id in 1..=2 {
        kill_worker_of(&node);
        // No retry: the connection waits for the new process.
        query(&url, &format!("INSERT INTO notes VALUES ({id})"));
    }
    let file = ledger.passphrase_file();
    let key = ["--sign-with", "alice", "--yes", "--passphrase-file", file.to_str().unwrap()];
    let insert = ["sql", "-c", "INSERT INTO notes VALUES (3)"];
    ledger.harness.cli_at(&api, &[&insert[..], &key].concat());
    assert_eq!(query(&url, "SELECT sum(id) FROM notes"), "6");
    let worker = worker_of(&node);
    node.stop();
    assert!(!is_alive(worker), "a clean shutdown waits for the SQL process");
}

#[test]
fn the_server_ends_when_its_node_is_killed() {
    let ledger = Ledger::create();
    let node = RunningProcess::start(ledger.node_command(&[]));
    assert_eq!(query(&announced(&node, "sql"), ALICE_HAS), "1");
    let worker = worker_of(&node);
    node.kill();
    wait("the SQL process has ended", || !is_alive(worker));
}

#[test]
fn a_restart_does_not_drop_passwords_when_the_roles_file_has_disappeared() {
    let ledger = Ledger::create();
    let (data, file) = (ledger.dir.path().join("ledger"), ledger.passphrase_file());
    let (data_arg, file) = (data.to_str().unwrap(), file.to_str().unwrap());
    ledger.harness.run(&["access", "add", "alice", "--data", data_arg, "--password-file", file]);
    let node = RunningProcess::start(ledger.node_command(&[]));
    std::fs::remove_file(data.join("access/roles.json")).unwrap();
    kill_worker_of(&node);
    wait("the restart is refused", || ledger.log().contains("have disappeared"));
    node.stop();
}

#[test]
fn an_unusable_certificate_fails_the_command() {
    let ledger = Ledger::create();
    let file = ledger.passphrase_file();
    let file = file.to_str().unwrap();
    let mut command = ledger.node_command(&["--sql-tls-cert", file, "--sql-tls-key", file]);
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let json: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(json["error"]["code"], "tls", "{json}");
}

#[test]
fn a_server_runs_by_itself_and_outlives_a_restart_of_its_node() {
    let ledger = Ledger::create();
    let listen = format!("127.0.0.1:{}", kanjo_testing::free_port());
    let api = format!("http://{listen}");
    let start_node = || {
        let mut command =
            ledger.harness.command(&["node", "--stop-with-stdin", "--listen", &listen]);
        command.arg("--data").arg(ledger.dir.path().join("ledger"));
        RunningProcess::start(command)
    };
    let serve = || ledger.serve_command(&api);
    let node = start_node();
    let server = RunningProcess::start(serve());
    let url = announced(&server, "sql");
    assert_eq!(query(&url, ALICE_HAS), "1");
    let second = serve().output().unwrap();
    assert!(String::from_utf8_lossy(&second.stdout).contains("another SQL server"), "{second:?}");

    node.kill();
    let refused = sql(&url, ALICE_HAS);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("57P03"), "{refused:?}");
    let node = start_node();
    ledger.harness.pay_at(&api, "2");
    assert_eq!(query(&url, ALICE_HAS), "3");
    server.stop();
    node.stop();
}

#[test]
fn without_the_sql_binary_dev_runs_on_and_prints_the_build_command() {
    let ledger = Ledger::create();
    // On the binary's file system, so that a hard link is possible.
    let alone = tempfile::tempdir_in(Path::new(env!("CARGO_TARGET_TMPDIR"))).unwrap();
    let kanjo = alone.path().join("kanjo");
    std::fs::hard_link(program(), &kanjo).unwrap();
    std::fs::write(alone.path().join(".cargo-lock"), "").unwrap();
    let command = |args: &[&str]| {
        let mut command = Command::new(&kanjo);
        command.args(ledger.command(args).get_args());
        command
    };
    let dev = RunningProcess::start(command(&["dev"]));
    assert_eq!(dev.announcement["sql"], Value::Null);
    assert_eq!(announced(&dev, "sql_build_command").trim_end_matches(" --release"), "cargo build");
    let wallet = ledger.harness.cli_at(&announced(&dev, "api"), &["wallet", "show", "alice"]);
    assert_eq!(balance(&wallet), "1000000");
    dev.terminate();

    let output = command(&["node", "--sql", "127.0.0.1:0"]).output().unwrap();
    let json: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(json["error"]["code"], "not_built", "{json}");
}

#[test]
fn a_plan_needs_proof_of_its_user_and_sql_is_no_way_round_credentials() {
    use kanjo_api::sql::SqlPlanRequest;
    let ledger = Ledger::create();
    let data = ledger.dir.path().join("ledger");
    let run =
        |args: &[&str]| ledger.harness.run(&[args, &["--data", data.to_str().unwrap()]].concat());
    run(&["tls", "init"]);
    let node = RunningProcess::start(ledger.node_command(&[]));
    let url = announced(&node, "sql");
    assert_eq!(query(&url, ALICE_HAS), "1", "the SQL server follows a node that has TLS");

    let client = |api_key| {
        let auth = kanjo_client::ClientAuth {
            api_key,
            ca: Some(data.join("auth/ca.crt")),
            ..Default::default()
        };
        kanjo_client::Client::with_auth(&announced(&node, "api"), Default::default(), &auth)
            .unwrap()
    };
    let anonymous = client(None);
    let genesis = anonymous.genesis().unwrap();
    let (chain, user, now) =
        (genesis.chain_id(), genesis.user_id("operator").unwrap(), kanjo_client::now_ms());
    let keys = kanjo_client::keys::KeyStore::new(ledger.harness.home.join("keys"));
    let own = keys.load("operator").unwrap().unlock(None).unwrap();
    let other = kanjo_types::signature::SecretKey::from_seed(
        kanjo_types::signature::KeyKind::Ed25519,
        [1; 32],
    )
    .unwrap();
    let sql_text = "CREATE TABLE notes (id integer PRIMARY KEY)".to_owned();
    let request = SqlPlanRequest { user, sql: sql_text, authorization: None };
    let signed = |key, until_ms| request.clone().signed(chain, until_ms, &[key]);
    let valid = signed(&own, now + 240_000);
    for forged in [
        request.clone(),
        signed(&other, now + 240_000),
        signed(&own, now - 1),
        signed(&own, now + 3_600_000),
        SqlPlanRequest {
            sql: "CREATE TABLE other (id integer PRIMARY KEY)".to_owned(),
            ..valid.clone()
        },
    ] {
        assert_eq!(
            anonymous.plan_sql(&forged).unwrap_err().code(),
            Some("forbidden"),
            "{forged:?}"
        );
    }
    anonymous.plan_sql(&valid).unwrap();
    for (name, is_permitted) in [("alice", false), ("operator", true)] {
        let created =
            run(&["api-key", "create", name, "--scope", "submit,read-all", "--user", name]);
        let client = client(Some(created["key"].as_str().unwrap().parse().unwrap()));
        assert_eq!(client.plan_sql(&request).is_ok(), is_permitted, "{name}");
    }

    let refused = sql(&url, ALICE_HAS);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("requires passwords"), "{refused:?}");
    node.stop();
    let output = ledger.node_command(&[]).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("requires passwords"), "{output:?}");
}
