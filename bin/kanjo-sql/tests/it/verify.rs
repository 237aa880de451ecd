//! Tests `kanjo sql --verify` against an honest node and a malicious one, simulated by a proxy that
//! tampers with result rows.

use crate::common::{RunningProcess, program};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::Arc;

struct Ledger {
    node: RunningProcess,
    genesis: PathBuf,
    /// Host and port of the SQL server.
    address: String,
}

const ROWS: &str = "CREATE TABLE invoices (id int PRIMARY KEY, payer text, amount numeric(12, 2));
    INSERT INTO invoices VALUES (1, 'alice', 12.5), (2, 'bobby', 3), (3, 'alice', 0.25);
    CREATE VIEW large AS SELECT * FROM invoices WHERE amount > 1";

impl Ledger {
    fn start(dir: &Path) -> Self {
        let data = dir.join("ledger");
        let mut command = Command::new(program());
        command.args(["--json", "dev", "--listen", "127.0.0.1:0", "--sql", "127.0.0.1:0"]);
        command.arg("--data").arg(&data);
        let node = RunningProcess::start(command);
        let url = node.announcement["sql"].as_str().expect("an address").to_owned();
        let address = url.trim_start_matches("postgresql://").trim_end_matches("/kanjo");
        let address = address.to_owned();
        let ledger = Self { node, genesis: data.join("genesis.json"), address };
        let made = ledger.run_sql(&ledger.address, &["-c", ROWS]);
        assert!(made.status.success(), "{}", text(&made.stderr));
        ledger
    }

    fn run_sql(&self, address: &str, args: &[&str]) -> Output {
        let mut command = Command::new(program());
        // Disable TLS so that the proxy can read and modify the traffic.
        let url = format!("postgresql://operator@{address}/kanjo?sslmode=disable");
        let command = command.args(["sql", "--url", &url]).args(args).env("NO_COLOR", "1");
        command.stdin(Stdio::null()).output().expect("it runs")
    }

    fn verify(&self, address: &str, args: &[&str]) -> Output {
        let genesis = self.genesis.to_str().expect("text");
        self.run_sql(address, &[&["--verify", "--genesis", genesis], args].concat())
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn results_are_reported_as_proven_or_unproven() {
    let dir = tempfile::tempdir().expect("temp dir");
    let ledger = Ledger::start(dir.path());
    let verified_output = |sql: &str| {
        let output = ledger.verify(&ledger.address, &["-c", sql]);
        assert!(output.status.success(), "{sql}: {}{}", text(&output.stdout), text(&output.stderr));
        text(&output.stdout)
    };
    for (sql, rows) in [
        ("SELECT * FROM invoices WHERE id = 1", "(1 row)"),
        ("SELECT * FROM invoices WHERE id = 7", "(0 rows)"),
        ("SELECT payer, amount FROM invoices WHERE id BETWEEN 2 AND 9 ORDER BY amount", "(2 rows)"),
        ("SELECT * FROM invoices ORDER BY id DESC LIMIT 2", "(2 rows)"),
        ("SELECT payer, sum(amount) AS due FROM invoices GROUP BY payer ORDER BY due", "(2 rows)"),
        ("SELECT a.id, b.id AS other FROM invoices a JOIN invoices b USING (payer)", "(5 rows)"),
        ("SELECT * FROM large", "(2 rows)"),
        (
            "SELECT c.payer FROM invoices a JOIN invoices b ON b.id = a.id + 1 \
             JOIN invoices c ON c.id = b.id + 1 WHERE a.id = 1",
            "(1 row)",
        ),
        ("SELECT 1 / (SELECT count(*) FROM invoices WHERE id = 2)", "(1 row)"),
        ("SELECT * FROM wallet_states", " row"),
        ("SELECT symbol, amount FROM balances", " row"),
        ("SELECT kanjo.to_decimal(token, balance_minor) FROM wallet_states", " row"),
        ("SELECT symbol, decimals, issued_minor FROM tokens WHERE id = 1", "(1 row)"),
    ] {
        let printed = verified_output(sql);
        assert!(
            printed.contains(rows) && printed.contains("✓ proven at height "),
            "{sql}: {printed}"
        );
    }
    let zoned = "SET TIME ZONE 'Asia/Tokyo'; SELECT to_timestamp(id) FROM invoices WHERE id = 1";
    let printed = verified_output(zoned);
    for part in ["1970-01-01 09:00:01+09", "✓ proven at height ", "with TimeZone \"Asia/Tokyo\""]
    {
        assert!(printed.contains(part), "{printed}");
    }
    for (sql, why) in [
        ("SELECT count(*) FROM blocks", "rows of blocks are not proven"),
        ("SELECT id, now() FROM invoices", "now does not depend on rows alone"),
        ("SELECT balance_minor FROM wallet_states WHERE height >= 0", "height and position"),
        ("SELECT id, current_date FROM invoices", "does not depend on rows alone"),
        (
            "SELECT id FROM invoices WHERE date 'today' > '2000-01-01'",
            "does not depend on rows alone",
        ),
        ("SELECT (SELECT max(h) FROM (SELECT height AS h FROM tokens) t)", "height and position"),
        ("SELECT to_json(t) FROM tokens t", "height and position"),
        ("SELECT string_agg(payer, '') FROM invoices", "depends on the order of rows"),
        ("SELECT count(*) FROM kanjo_history.invoices", "are not proven"),
        ("SELECT count(*) FROM pg_class", "are not proven"),
        ("SELECT symbol FROM tokens FOR SYSTEM_TIME AS OF 0", "not historical ones"),
        ("UPDATE invoices SET payer = 'carol' WHERE id = 3", "only queries can be proven"),
    ] {
        let output = ledger.verify(&ledger.address, &["-c", sql]);
        let printed = text(&output.stdout);
        assert!(output.status.success(), "{sql}: {}", text(&output.stderr));
        assert!(printed.contains("not proven") && printed.contains(why), "{sql}: {printed}");
    }
    let output = ledger.verify(&ledger.address, &["--json", "-c", "SELECT id FROM invoices"]);
    let json: Value = serde_json::from_str(&text(&output.stdout)).expect("JSON");
    assert_eq!((&json["verified"]["proven"], &json["count"]), (&Value::Bool(true), &3.into()));
    ledger.node.terminate();
}

/// A way to tamper with a result row: returns it unchanged or modified, or drops it.
type Tamper = fn(Vec<u8>) -> Option<Vec<u8>>;

/// Starts a proxy for the honest node that applies `tamper` to result rows. Returns its address.
fn tampering_proxy(honest: &str, tamper: Tamper) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("an address").to_string();
    let honest: Arc<str> = honest.into();
    std::thread::spawn(move || {
        for client in listener.incoming() {
            let client = client.expect("a client");
            let node = TcpStream::connect(&*honest).expect("the honest node");
            let (mut from_client, mut to_node) =
                (client.try_clone().expect("a socket"), node.try_clone().expect("a socket"));
            std::thread::spawn(move || {
                let _ = std::io::copy(&mut from_client, &mut to_node);
                let _ = to_node.shutdown(Shutdown::Write);
            });
            std::thread::spawn(move || {
                let _ = relay_responses(node, client, tamper);
            });
        }
    });
    address
}

/// Relays the node's messages to the client. Each has a type byte, a length that includes itself,
/// and a payload.
fn relay_responses(
    mut node: TcpStream,
    mut client: TcpStream,
    tamper: Tamper,
) -> std::io::Result<()> {
    loop {
        let mut head = [0; 5];
        if node.read_exact(&mut head).is_err() {
            return client.shutdown(Shutdown::Both);
        }
        let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize;
        let mut rest = vec![0; length - 4];
        node.read_exact(&mut rest)?;
        // Leave proofs (the long rows) alone: tampering with them would be detected trivially.
        let is_row = head[0] == b'D' && length < 1_000;
        let payload = if is_row { tamper(rest) } else { Some(rest) };
        if let Some(payload) = payload {
            client.write_all(&head)?;
            client.write_all(&payload)?;
        }
    }
}

fn find_bytes(row: &[u8], word: &[u8]) -> Option<usize> {
    row.windows(word.len()).position(|part| part == word)
}

#[test]
fn changed_and_omitted_rows_are_detected() {
    let dir = tempfile::tempdir().expect("temp dir");
    let ledger = Ledger::start(dir.path());
    let changes: Tamper = |mut row| {
        if let Some(at) = find_bytes(&row, b"bobby") {
            row[at..at + 5].copy_from_slice(b"carol");
        }
        Some(row)
    };
    let leaves_out: Tamper =
        |row| if find_bytes(&row, b"bobby").is_some() { None } else { Some(row) };
    let sql = "SELECT * FROM invoices WHERE id BETWEEN 1 AND 3";
    for (tamper, missed) in [
        (changes, "(2, carol, 3.00) is not in the proven result"),
        (leaves_out, "(2, bobby, 3.00) is missing"),
    ] {
        let address = tampering_proxy(&ledger.address, tamper);
        // Without `--verify` the client accepts the tampered result.
        let unverified = ledger.run_sql(&address, &["-c", sql]);
        assert!(unverified.status.success() && !text(&unverified.stdout).contains("bobby"));
        let verified = ledger.verify(&address, &["-c", sql, "-c", "SELECT 'not reached'"]);
        let printed = text(&verified.stderr);
        assert_eq!(verified.status.code(), Some(1), "{printed}");
        assert!(
            printed.contains("does not match the proven rows") && printed.contains(missed),
            "{printed}"
        );
        assert!(text(&verified.stdout).is_empty(), "{}", text(&verified.stdout));
        // Results that were not tampered with are still proven.
        let true_part = ledger.verify(&address, &["-c", "SELECT * FROM invoices WHERE id = 1"]);
        assert!(text(&true_part.stdout).contains("✓ proven"), "{}", text(&true_part.stderr));
    }
    ledger.node.terminate();
}

#[test]
fn a_different_genesis_is_detected() {
    let dir = tempfile::tempdir().expect("temp dir");
    let ledger = Ledger::start(dir.path());
    let mut genesis: Value =
        serde_json::from_slice(&std::fs::read(&ledger.genesis).expect("a file")).expect("JSON");
    genesis["name"] = "another".into();
    let other = dir.path().join("other.json");
    std::fs::write(&other, genesis.to_string()).expect("written");
    let other = other.to_str().expect("text");
    let args = ["--verify", "--genesis", other, "-c", "SELECT * FROM invoices"];
    let verified = ledger.run_sql(&ledger.address, &args);
    assert_eq!(verified.status.code(), Some(1));
    assert!(text(&verified.stderr).contains("the proof is invalid"), "{}", text(&verified.stderr));
    ledger.node.terminate();
}
