//! End-to-end tests of SQL passwords, TLS, custodial keys and client-side signing, with the real
//! binary.

use crate::common;
use crate::common::{Harness, RunningProcess, program};
use kanjo_testing::softhsm::SoftHsm;
use serde_json::Value;
use std::path::Path;
use std::process::{Command, Output, Stdio};

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn run(command: &mut Command) -> Output {
    command.env("NO_COLOR", "1").stdin(Stdio::null()).output().expect("it runs")
}

fn success_stdout(command: &mut Command) -> String {
    let output = run(command);
    assert!(output.status.success(), "{}{}", text(&output.stdout), text(&output.stderr));
    text(&output.stdout)
}

/// Runs a command that must fail, and returns its standard error and output.
fn refused(command: &mut Command) -> String {
    let output = run(command);
    assert!(!output.status.success(), "{}", text(&output.stdout));
    text(&output.stderr) + &text(&output.stdout)
}

/// Creates a ledger on which alice and bob each have a key, a user and a wallet, then stops its
/// node.
fn ledger(dir: &Path) -> Harness {
    let data = dir.join("ledger");
    let mut command = Command::new(program());
    command.args(["--json", "dev", "--no-sql", "--listen", "127.0.0.1:0", "--data"]).arg(&data);
    let node = RunningProcess::start(command);
    let mut harness = Harness::new(dir);
    harness.home = data.join("home");
    let api = node.announcement["api"].as_str().expect("text").to_owned();
    for name in ["alice", "bob"] {
        harness.cli_at(&api, &["key", "new", name, "--no-passphrase"]);
        harness.cli_at(&api, &["user", "create", name, "--key", name, "--with-wallet"]);
    }
    harness.cli_at(&api, &["pay", "operator", "alice", "100", "--token", "VSM"]);
    node.terminate();
    harness
}

/// Starts a node with SQL on that ledger. Returns the process, its API URL and its SQL port.
fn node(dir: &Path, home: &Path, args: &[&str]) -> (RunningProcess, String, u16) {
    let mut command = Command::new(program());
    command.args(["--json", "--home"]).arg(home);
    command.args(["node", "--listen", "127.0.0.1:0", "--stop-with-stdin", "--sql", "127.0.0.1:0"]);
    command.arg("--data").arg(dir.join("ledger")).args(args);
    let node = RunningProcess::start(command);
    let api = node.announcement["api"].as_str().expect("text").to_owned();
    let sql = node.announcement["sql"].as_str().expect("text");
    let port = sql.trim_end_matches("/kanjo").rsplit(':').next().expect("a port");
    let port = port.parse().expect("a number");
    (node, api, port)
}

/// Replaces the stopped ledger by a restored one, and returns the check of its audit log.
fn back_up_and_restore(harness: &Harness, dir: &Path) -> String {
    let run = |line: &str| {
        success_stdout(harness.command(&line.split(' ').collect::<Vec<_>>()).current_dir(dir))
    };
    run("backup keygen keys");
    run("backup --data ledger --to backup --key keys/backup.key");
    std::fs::rename(dir.join("ledger"), dir.join("original")).expect("renamed");
    run("restore --from backup --key keys/restore.key --data ledger");
    // The keys of a development ledger have no passphrase, so the backup has only their names.
    std::fs::remove_dir_all(&harness.home).expect("removed");
    std::fs::rename(dir.join("original/home"), &harness.home).expect("renamed");
    run("restore confirm --data ledger --accept-data-loss");
    run("access check --data ledger")
}

/// Removes the role `till`, and then puts the earlier roles file back.
fn remove_till_during_a_session(harness: &Harness, data: &str, port: &str) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let login = format!("host=localhost port={port} user=till password='correct horse'");
    let connected = runtime.block_on(tokio_postgres::connect(&login, tokio_postgres::NoTls));
    let (session, connection) = connected.expect("it logs in");
    runtime.spawn(connection);
    let roles = Path::new(data).join("access/roles.json");
    let old = std::fs::read(&roles).expect("it is there");
    success_stdout(&mut harness.command(&["access", "remove", "till", "--data", data]));
    std::fs::write(&roles, old).expect("written");
    assert!(runtime.block_on(session.simple_query("SELECT 1")).is_err(), "its session ends");
}

#[test]
fn roles_log_in_with_passwords_and_tls_and_sign_within_limits() {
    let dir = tempfile::tempdir().expect("temp dir");
    let harness = ledger(dir.path());
    let data = dir.path().join("ledger");
    let data = data.to_str().expect("text");
    let file = dir.path().join("password");
    std::fs::write(&file, "correct horse\n").expect("written");
    let password = ["--data", data, "--password-file", file.to_str().expect("text")];
    let till =
        ["access", "add", "till", "--key", "alice", "--kinds", "pay", "--daily-max", "VSM=10"];
    success_stdout(harness.command(&till).args(password));
    success_stdout(
        harness.command(&["access", "add", "auditor", "--key", "operator"]).args(password),
    );
    let tls = dir.path().join("tls");
    success_stdout(harness.command(&["access", "certificate", "localhost", "--out"]).arg(&tls));
    let (certificate, key) = (tls.join("sql.crt"), tls.join("sql.key"));
    let (certificate, key) = (certificate.to_str().expect("text"), key.to_str().expect("text"));
    let options = ["--sql-tls-cert", certificate, "--sql-tls-key", key];
    let (node, api, port) = node(dir.path(), &harness.home, &options);

    let sql = |role: &str, statement: &str| {
        let mut command = Command::new(program());
        let url = format!("postgresql://{role}@localhost:{port}/kanjo");
        command.args(["sql", "--csv", "--ca", certificate, "--url", &url, "-c", statement]);
        command.env("PGPASSWORD", "correct horse");
        command
    };
    assert_eq!(success_stdout(&mut sql("till", "SELECT 1 AS n")), "n\n1\n");
    let printed = refused(sql("till", "SELECT 1").env("PGPASSWORD", "wrong"));
    assert!(printed.contains("28P01"), "{printed}");
    let psql = |mode: &str| {
        let url = format!("postgresql://till@localhost:{port}/kanjo?{mode}");
        let mut command = Command::new("psql");
        command.args([&url, "-X", "-A", "-t", "-c", "SELECT current_user"]);
        command.env("PGPASSWORD", "correct horse");
        command
    };
    let verified = format!("sslmode=verify-full&sslrootcert={certificate}&channel_binding=require");
    assert_eq!(success_stdout(&mut psql(&verified)), "till\n");
    let without_tls = success_stdout(&mut psql("sslmode=disable"));
    assert_eq!(without_tls, "till\n", "TLS is optional on loopback");

    // The role's key signs only within its limits.
    let wallet = |name: &str| {
        let shown = harness.cli_at(&api, &["wallet", "show", name]);
        common::find(&shown, "id").and_then(Value::as_str).expect("an id").to_owned()
    };
    let (alice, bob) = (wallet("alice"), wallet("bob"));
    let pay = |amount: &str| format!("SELECT kanjo.pay('{alice}', '{bob}', 'VSM', {amount})");
    success_stdout(&mut sql("till", &pay("6")));
    let printed = refused(&mut sql("till", &pay("6")));
    assert!(printed.contains("42501"), "{printed}");
    assert!(printed.contains("at most 10 VSM in one day"), "{printed}");
    success_stdout(&mut sql("till", &pay("4")));
    let printed = refused(&mut sql("till", "CREATE TABLE t (id int PRIMARY KEY)"));
    assert!(
        printed.contains("42501")
            && printed.contains("may not sign this kind of operation (define)"),
        "{printed}"
    );

    // Every event is in the audit log, which only operators can read.
    let events = "SELECT event, role, kinds FROM kanjo_log.access WHERE event IN ('refused', \
                  'signed') ORDER BY number";
    let expected = "event,role,kinds\nrefused,till,\nsigned,till,\"[\"\"pay\"\"]\"\n\
                    signed,till,\"[\"\"pay\"\"]\"\n";
    common::wait("the audit log is written", || {
        success_stdout(&mut sql("auditor", events)) == expected
    });
    assert!(refused(&mut sql("till", events)).contains("42501"));
    node.stop();
    let checked = success_stdout(&mut harness.command(&["access", "check", "--data", data]));
    assert!(checked.contains("\"ok\": true"), "{checked}");

    // Passwords, the audit log and the daily total survive a backup, a restore and a restart, and a
    // removed role can no longer log in, even with an old roles file.
    assert_eq!(back_up_and_restore(&harness, dir.path()), checked);
    let (node, _, port) = self::node(dir.path(), &harness.home, &[]);
    let sql = |role: &str, statement: &str| {
        let mut command = Command::new(program());
        let url = format!("postgresql://{role}:correct%20horse@localhost:{port}/kanjo");
        command.args(["sql", "--csv", "--url", &url, "-c", statement]);
        command
    };
    assert!(refused(&mut sql("till", &pay("1"))).contains("in one day"));
    remove_till_during_a_session(&harness, data, &port.to_string());
    assert!(refused(&mut sql("till", "SELECT 1")).contains("28P01"));
    node.stop();
}

#[test]
fn sign_with_signs_on_the_client() {
    let dir = tempfile::tempdir().expect("temp dir");
    let harness = ledger(dir.path());
    let elsewhere = dir.path().join("elsewhere");
    let (node, api, _) = node(dir.path(), &elsewhere, &[]);
    let sign = |statement: &str| {
        let args = ["--node", &api, "sql", "--sign-with", "alice", "-c", statement];
        harness.command(&args)
    };
    let make = "CREATE TABLE notes (id int PRIMARY KEY, note text)";
    let printed = refused(&mut sign(make));
    assert!(printed.contains("not_confirmed"), "signing needs confirmation: {printed}");
    success_stdout(sign(make).arg("--yes"));
    let insert = "INSERT INTO notes VALUES (1, 'one'), (2, 'two'); UPDATE notes SET note = 'II' \
                  WHERE id = 2";
    let response: Value =
        serde_json::from_str(&success_stdout(sign(insert).arg("--yes"))).expect("JSON");
    let signed = response["signed"].to_string();
    assert!(signed.contains("insert into public.notes: id = 1, note = \\\"one\\\""), "{signed}");
    assert!(signed.contains("note = \\\"II\\\""), "{signed}");
    assert_eq!(response["results"], serde_json::json!(["INSERT 0 2", "UPDATE 1"]));
    let printed = success_stdout(sign("DELETE FROM notes WHERE id = 1").arg("--yes"));
    assert!(printed.contains("delete from public.notes: id = 1, note = \\\"one\\\""), "{printed}");

    // Without a review, privileges and money need options of their own.
    let grant = "GRANT SELECT ON notes TO PUBLIC";
    assert!(refused(sign(grant).arg("--yes")).contains("--allow-grants"));
    success_stdout(sign(grant).args(["--yes", "--allow-grants"]));
    // The first of these on a built-in table also creates the relation that carries its grants.
    for grant in [
        "GRANT SELECT ON balances TO PUBLIC",
        "REVOKE SELECT ON balances FROM PUBLIC",
        "REVOKE SELECT ON transfers FROM PUBLIC",
        "GRANT SELECT ON ALL TABLES IN SCHEMA kanjo TO PUBLIC",
    ] {
        let args = ["--node", &api, "sql", "--sign-with", "operator", "--yes", "-c", grant];
        assert!(refused(&mut harness.command(&args)).contains("--allow-grants"), "{grant}");
        success_stdout(harness.command(&args).arg("--allow-grants"));
    }
    success_stdout(sign("SELECT * INTO copied FROM notes").arg("--yes"));
    let wallet = |name| {
        let shown = harness.cli_at(&api, &["wallet", "show", name]);
        crate::common::find(&shown, "id").and_then(Value::as_str).expect("an id").to_owned()
    };
    let (from, to) = (wallet("alice"), wallet("operator"));
    let pay = format!("SELECT kanjo.pay('{from}', '{to}', 'VSM', 1) FROM generate_series(1, 2)");
    for options in [&["--yes"][..], &["--yes", "--pay-at-most", "VSM=1.99"]] {
        assert!(refused(sign(&pay).args(options)).contains("--pay-at-most VSM="));
    }
    success_stdout(sign(&pay).args(["--yes", "--pay-at-most", "VSM=2"]));

    let printed = refused(&mut sign("SELECT 1"));
    assert!(printed.contains("0A000"), "{printed}");
    node.stop();
}

#[test]
fn a_role_signs_with_a_p256_key_in_a_pkcs11_token() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (harness, data) = (ledger(dir.path()), dir.path().join("ledger"));
    let (hsm, uri) = (SoftHsm::create(dir.path()).expect("SoftHSM"), SoftHsm::uri("till"));
    success_stdout(hsm.attach(&mut harness.command(&["key", "new", &uri, "--kind", "p256"])));
    let mut command = harness.command(&["node", "--listen", "127.0.0.1:0", "--sql", "127.0.0.1:0"]);
    hsm.attach(&mut command).args(["--sql-role", &format!("till={uri}"), "--data"]).arg(&data);
    let node = RunningProcess::start(command);
    let text = |json: &Value| json.as_str().expect("text").to_owned();
    let (api, url) = (text(&node.announcement["api"]), text(&node.announcement["sql"]));
    let register =
        ["user", "create", "till", "--key", &uri, "--with-wallet", "--sponsor", "operator"];
    success_stdout(hsm.attach(&mut harness.command_to(&api, &register)));
    harness.cli_at(&api, &["pay", "operator", "till", "100", "--token", "VSM"]);
    let show = |name| harness.cli_at(&api, &["wallet", "show", name]);
    let [till, bob] =
        ["till", "bob"].map(|name| text(common::find(&show(name), "id").expect("an id")));
    let pay = format!("SELECT kanjo.pay('{till}', '{bob}', 'VSM', 1)");
    let url = url.replace("://", "://till@");
    // Half of the token's signatures have the high `s` that the ledger refuses.
    for _ in 0..12 {
        success_stdout(Command::new(program()).args(["sql", "--url", &url, "-c", &pay]));
    }
    assert_ne!(kanjo_harness::balance(&show("bob")), "0");
    node.terminate();
}

#[test]
fn with_passwords_a_role_reads_only_the_built_in_tables_that_it_was_given() {
    let dir = tempfile::tempdir().expect("temp dir");
    let harness = ledger(dir.path());
    std::fs::write(dir.path().join("password"), "correct horse").expect("written");
    let genesis = std::fs::read(dir.path().join("ledger/genesis.json")).expect("a genesis");
    let genesis: kanjo_types::Genesis = serde_json::from_slice(&genesis).expect("JSON");
    let operator = genesis.user_id("operator").expect("a user");
    for role in [
        "admin --key operator",
        "till --key alice",
        "guest",
        "auditor --read-all",
        &format!("deputy --user {operator}"),
    ] {
        let line = format!("access add {role} --data ledger --password-file password");
        let mut add = harness.command(&line.split(' ').collect::<Vec<_>>());
        success_stdout(add.current_dir(dir.path()));
    }
    let (node, _, port) = node(dir.path(), &harness.home, &[]);
    let may = |role: &str, statement: &str| {
        let mut command = Command::new(program());
        command.args(["sql", "--url", &format!("postgresql://{role}@localhost:{port}/kanjo")]);
        let output = command.args(["-c", statement]).env("PGPASSWORD", "correct horse").output();
        let error = String::from_utf8(output.expect("it runs").stderr).expect("text");
        assert!(error.is_empty() || error.contains("42501"), "{error}");
        error.is_empty()
    };
    let readers = || ["till", "guest", "auditor", "deputy"].map(|it| may(it, "TABLE balances"));
    assert_eq!(readers(), [false, false, true, true]);
    assert!(may("guest", "TABLE tokens") && !may("deputy", "GRANT SELECT ON balances TO till"));
    assert!(may("admin", "GRANT SELECT ON balances TO till"));
    assert_eq!(readers(), [true, false, true, true]);
    node.stop();
}
