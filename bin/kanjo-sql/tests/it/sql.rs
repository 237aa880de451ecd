//! End-to-end SQL tests with the real binary: served by `kanjo dev` and `kanjo node`, and queried
//! with `kanjo sql` and psql (which `cargo xtask tools` installs).

use crate::common;
use crate::common::{Harness, RunningProcess, program};
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

/// A running single-node ledger with its API and SQL addresses.
struct Ledger {
    harness: Harness,
    node: RunningProcess,
    api: String,
    url: String,
}

impl Ledger {
    fn dev(dir: &Path) -> Self {
        let data = dir.join("ledger");
        let mut command = Command::new(program());
        command.args(["--json", "dev", "--listen", "127.0.0.1:0", "--sql"]);
        command.arg(format!("127.0.0.1:{}", kanjo_testing::free_port()));
        command.arg("--data").arg(&data);
        let node = RunningProcess::start(command);
        let mut harness = Harness::new(dir);
        harness.home = data.join("home");
        let text = |name: &str| node.announcement[name].as_str().expect("text").to_owned();
        let (api, url) = (text("api"), text("sql"));
        Self { harness, node, api, url }
    }

    /// Creates two more wallets and pays into them.
    fn pay(&self) {
        for name in ["alice", "bob"] {
            self.cli(&["key", "new", name, "--no-passphrase"]);
            self.cli(&["user", "create", name, "--key", name, "--with-wallet"]);
        }
        for (to, amount) in [("alice", "12.50"), ("bob", "0.25"), ("alice", "1")] {
            self.cli(&["pay", "operator", to, amount, "--token", "VSM"]);
        }
    }

    fn cli(&self, args: &[&str]) -> Value {
        self.harness.cli_at(&self.api, args)
    }

    fn sql(&self, args: &[&str]) -> Output {
        sql(&self.url, args, "")
    }

    fn psql(&self, args: &[&str]) -> Output {
        let mut command = Command::new("psql");
        let command = command.args([&self.url, "-X", "-v", "ON_ERROR_STOP=1"]).args(args);
        command.stdin(Stdio::null()).output().expect("psql is installed: cargo xtask unit")
    }

    fn psql_query(&self, statement: &str) -> String {
        let output = self.psql(&["-A", "-t", "-c", statement]);
        assert!(output.status.success(), "{statement}: {}", text(&output.stderr));
        text(&output.stdout).trim().to_owned()
    }
}

fn sql(url: &str, args: &[&str], input: &str) -> Output {
    let mut command = Command::new(program());
    command.args(["sql", "--url", url]).args(args).stdin(Stdio::piped());
    let command = command.stdout(Stdio::piped()).stderr(Stdio::piped()).env("NO_COLOR", "1");
    let mut child = command.spawn().expect("it starts");
    // After an error the client may exit without reading all of its input.
    let _ = child.stdin.take().expect("piped").write_all(input.as_bytes());
    child.wait_with_output().expect("it ends")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn success_stdout(output: &Output) -> String {
    assert!(output.status.success(), "{}{}", text(&output.stdout), text(&output.stderr));
    text(&output.stdout)
}

const BY_TOKEN: &str = "SELECT t.symbol, count(*) AS payments, sum(p.amount_minor) AS total \
    FROM transfers p JOIN tokens t ON t.id = p.token \
    WHERE p.kind = 'transfer' AND p.result = 'ok' GROUP BY t.symbol ORDER BY t.symbol";

#[test]
fn kanjo_sql_prints_every_output_format() {
    let dir = tempfile::tempdir().expect("temp dir");
    let ledger = Ledger::dev(dir.path());
    ledger.pay();

    let csv = success_stdout(&ledger.sql(&["--csv", "-c", BY_TOKEN]));
    assert_eq!(csv, "symbol,payments,total\nVSM,3,13750000\n");

    let json = success_stdout(&ledger.sql(&["--json", "-c", BY_TOKEN]));
    let json: Value = serde_json::from_str(&json).expect("JSON");
    let columns = json!([
        { "name": "symbol", "type": "text" },
        { "name": "payments", "type": "bigint" },
        { "name": "total", "type": "numeric" },
    ]);
    assert_eq!(json["columns"], columns);
    assert_eq!(json["rows"], json!([{ "symbol": "VSM", "payments": 3, "total": "13750000" }]));
    assert_eq!(json["count"], 1);

    let aligned = success_stdout(&ledger.sql(&["-c", BY_TOKEN]));
    let expected = " symbol | payments |  total\n--------+----------+----------\n \
                    VSM    |        3 | 13750000\n(1 row)\n";
    assert_eq!(aligned, expected);
    let expanded = success_stdout(&ledger.sql(&["-c", "\\x on", "-c", BY_TOKEN]));
    assert!(expanded.contains("\nsymbol   | VSM\npayments | 3\n"), "{expanded}");

    // The balances reflect every payment.
    let balances = "SELECT amount FROM balances WHERE symbol = 'VSM' ORDER BY amount; SELECT 1";
    let csv = success_stdout(&ledger.sql(&["--csv", "-c", balances]));
    assert_eq!(
        csv.lines().take(3).collect::<Vec<_>>(),
        ["amount", "0.250000", "13.500000"],
        "{csv}"
    );
    assert!(csv.ends_with("1\n"), "{csv}");

    let tables = success_stdout(&ledger.sql(&["-c", "\\dt"]));
    for table in ["wallets", "wallet_states", "tokens", "transactions", "blocks"] {
        assert!(tables.lines().any(|line| line.trim().starts_with(table)), "{table}: {tables}");
    }
    let wallets = success_stdout(&ledger.sql(&["--csv", "-c", "\\d wallets"]));
    assert!(wallets.starts_with("column,type,null\nid,text,not null\nowner,text,"), "{wallets}");

    let script = "-- balances;\nSELECT 'a;\nb' AS x;\n\\timing off\nSELECT 2 AS y; SELECT 3\nAS z";
    let output = sql(&ledger.url, &["--csv"], script);
    assert_eq!(success_stdout(&output), "x\n\"a;\nb\"\ny\n2\nz\n3\n");
    ledger.node.terminate();
}

#[test]
fn errors_have_a_code_a_position_a_hint_and_an_exit_code() {
    let dir = tempfile::tempdir().expect("temp dir");
    let ledger = Ledger::dev(dir.path());

    let wrong =
        ledger.sql(&["-c", "SELECT 1;\nSELECT *\nFORM wallets", "-c", "SELECT 'not reached'"]);
    assert_eq!(wrong.status.code(), Some(1));
    assert!(text(&wrong.stdout).contains("(1 row)"), "earlier statements have run");
    assert!(!text(&wrong.stdout).contains("not reached"));
    let stderr = text(&wrong.stderr);
    let lines: Vec<&str> = stderr.lines().collect();
    assert!(lines[0].starts_with("ERROR 42601: syntax error"), "{stderr}");
    assert!(lines[1].starts_with("LINE 2: FORM wallets"), "{stderr}");
    let mark = lines[2].find('^').expect("a mark");
    assert!(lines[1][mark..].starts_with("FORM"), "{stderr}");

    let unknown = ledger.sql(&["-c", "SELECT balanc FROM wallet_states"]);
    assert_eq!(unknown.status.code(), Some(1));
    let stderr = text(&unknown.stderr);
    assert!(stderr.starts_with("ERROR 42703: ") && stderr.contains("HINT: "), "{stderr}");
    assert!(stderr.contains("balance"), "the hint names an existing column: {stderr}");

    let unknown = ledger.sql(&["--json", "-c", "SELECT 1 FROM nowhere"]);
    assert_eq!(unknown.status.code(), Some(1));
    let json: Value = serde_json::from_str(&text(&unknown.stdout)).expect("JSON");
    assert_eq!(json["error"]["code"], "42P01", "{json}");

    let refused =
        sql(&ledger.url, &[], "INSERT INTO wallets VALUES ('x');\nSELECT 'not reached';\n");
    assert_eq!(refused.status.code(), Some(1));
    assert!(text(&refused.stderr).starts_with("ERROR 42501: "), "{}", text(&refused.stderr));
    assert!(text(&refused.stdout).is_empty());

    let nobody = format!("postgresql://127.0.0.1:{}/kanjo", kanjo_testing::free_port());
    let nobody = sql(&nobody, &["-c", "SELECT 1"], "");
    assert_eq!(nobody.status.code(), Some(1));
    let stderr = text(&nobody.stderr);
    assert!(stderr.contains("nothing is listening at") && stderr.contains("hint: "), "{stderr}");

    let address = ledger.api.trim_start_matches("http://");
    let other = sql(address, &["-c", "SELECT 1"], "");
    assert_eq!(other.status.code(), Some(1));
    assert!(
        text(&other.stderr).contains("does not speak the PostgreSQL protocol"),
        "{}",
        text(&other.stderr)
    );
    ledger.node.terminate();
}

#[test]
fn psql_queries_give_the_same_results_after_a_restart() {
    let dir = tempfile::tempdir().expect("temp dir");
    let ledger = Ledger::dev(dir.path());
    ledger.pay();

    let tables = success_stdout(&ledger.psql(&["-c", "\\dt"]));
    for table in ["wallets", "wallet_states", "balances", "transfers", "certificates"] {
        assert!(tables.contains(table), "{table}: {tables}");
    }
    let wallets = success_stdout(&ledger.psql(&["-c", "\\d wallets"]));
    for column in ["id", "owner", "number", "record_hash", "previous"] {
        assert!(wallets.contains(column), "{column}: {wallets}");
    }
    assert_eq!(ledger.psql_query(BY_TOKEN), "VSM|3|13750000");
    let alice = ledger.cli(&["wallet", "show", "alice"]);
    let alice = common::find(&alice, "id").and_then(Value::as_str).expect("an id").to_owned();
    let received = format!(
        "SELECT w.owner = u.id, count(*), sum(p.amount_minor) FROM transfers p \
         JOIN wallets w ON w.id = p.to_wallet JOIN users u ON u.id = w.owner \
         WHERE w.id = '{alice}' GROUP BY 1"
    );
    assert_eq!(ledger.psql_query(&received), "t|2|13500000");
    let supply = "SELECT sum(balance_minor) = \
                  (SELECT issued_minor - redeemed_minor FROM tokens WHERE id = 1) \
                  FROM wallet_states WHERE token = 1";
    assert_eq!(ledger.psql_query(supply), "t");
    let all = "SELECT count(*), max(height), min(record_hash) FROM wallet_states";
    let before = ledger.psql_query(all);
    ledger.node.terminate();

    // Restart on the same directory with `kanjo node`, at another address.
    let mut command = Command::new(program());
    command.args(["--json", "node", "--listen", "127.0.0.1:0", "--stop-with-stdin"]);
    command.args(["--sql", "127.0.0.1:0", "--data"]).arg(dir.path().join("ledger"));
    let node = RunningProcess::start(command);
    let text = |name: &str| node.announcement[name].as_str().expect("text").to_owned();
    let (api, url) = (text("api"), text("sql"));
    let again = Ledger { harness: Harness::new(dir.path()), node, api, url };
    assert_eq!(again.psql_query(all), before);
    assert_eq!(again.psql_query(BY_TOKEN), "VSM|3|13750000");
    again.node.stop();
}

#[test]
fn sql_is_loopback_only_by_default_and_can_be_disabled() {
    let dir = tempfile::tempdir().expect("temp dir");
    let mut command = Command::new(program());
    command.args(["dev", "--sql", "0.0.0.0:0", "--data"]).arg(dir.path().join("ledger"));
    let output = command.stdin(Stdio::null()).output().expect("it runs");
    assert_eq!(output.status.code(), Some(2));
    let stderr = text(&output.stderr);
    assert!(stderr.contains("no password") && stderr.contains("--sql-tls-cert"), "{stderr}");
    assert!(!dir.path().join("ledger").exists(), "nothing was created");

    let mut command = Command::new(program());
    command.args(["--json", "dev", "--listen", "127.0.0.1:0", "--no-sql", "--data"]);
    command.arg(dir.path().join("ledger"));
    let node = RunningProcess::start(command);
    assert_eq!(node.announcement["sql"], Value::Null);
    node.terminate();
}

#[test]
fn every_node_of_a_cluster_serves_sql() {
    let dir = tempfile::tempdir().expect("temp dir");
    let mut harness = Harness::new(dir.path());
    let dev = harness.dev(&["--no-gateway", "--sql"]);
    harness.cli(0, &["key", "new", "alice", "--no-passphrase"]);
    harness.cli(0, &["user", "create", "alice", "--key", "alice", "--with-wallet"]);
    harness.pay(1, "2.5");
    let nodes = dev.announcement["nodes"].as_array().expect("nodes");
    for node in nodes {
        let url = node["sql"].as_str().expect("an address");
        // Nodes learn of finality at slightly different times.
        common::wait("the payment is visible", || {
            let output = sql(url, &["--csv", "-c", BY_TOKEN], "");
            success_stdout(&output) == "symbol,payments,total\nVSM,1,2500000\n"
        });
        let members = "SELECT count(*) > 1 FROM certificates WHERE height = 1";
        let votes = success_stdout(&sql(url, &["--csv", "-c", members], ""));
        assert!(votes.ends_with("t\n"), "{votes}");
    }
    dev.stop();
}

#[test]
fn an_interrupt_cancels_the_running_statement() {
    let dir = tempfile::tempdir().expect("temp dir");
    let ledger = Ledger::dev(dir.path());
    let long = "SELECT max(x) FROM generate_series(1, 900000000000) a(x)";
    // There is no signal that the second statement has started, and an earlier Ctrl-C exits the
    // client, so retry with longer pauses.
    let canceled = [300, 1_000, 5_000].into_iter().any(|pause_ms| {
        let mut command = Command::new(program());
        command.args(["sql", "--csv", "--url", &ledger.url, "-c", "SELECT 1", "-c", long]);
        let command = command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("it starts");
        let mut line = String::new();
        let out = child.stdout.as_mut().expect("piped");
        BufReader::new(out).read_line(&mut line).expect("a line");
        std::thread::sleep(Duration::from_millis(pause_ms));
        common::signal("-INT", u64::from(child.id()));
        let output = child.wait_with_output().expect("it ends");
        output.status.code() == Some(1) && text(&output.stderr).contains("ERROR 57014")
    });
    assert!(canceled);
    assert_eq!(success_stdout(&ledger.sql(&["--csv", "-c", "SELECT 2 AS n"])), "n\n2\n");
    ledger.node.terminate();
}
