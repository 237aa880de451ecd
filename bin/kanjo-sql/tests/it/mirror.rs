//! `kanjo mirror` as a process: kills of either side, a standby, TLS and passwords, and dbt.

use crate::client_tools::{psql, repo_path, succeed};
use crate::common::load::Load;
use crate::common::{Harness, RunningProcess, program, signal, wait};
use kanjo_auth::AuthDir;
use kanjo_client::{ClientAuth, Limits, ServiceClient};
use kanjo_testing::postgres::Postgres;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

/// A development ledger and a PostgreSQL server.
struct Site {
    _node: RunningProcess,
    postgres: Postgres,
    harness: Harness,
    api: String,
    sql: String,
    /// The wallet of alice.
    wallet: Value,
    dir: tempfile::TempDir,
}

impl Site {
    fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("ledger");
        let mut command = Command::new(program());
        command.args(["--json", "dev", "--no-wallets", "--listen", "127.0.0.1:0", "--sql"]);
        command.arg(format!("127.0.0.1:{}", kanjo_testing::free_port())).arg("--data").arg(&data);
        let node = RunningProcess::start(command);
        let harness = Harness { home: data.join("home"), ..Harness::new(dir.path()) };
        let [api, sql] =
            ["api", "sql"].map(|name| node.announcement[name].as_str().unwrap().to_owned());
        harness.cli_at(&api, &["key", "new", "alice", "--no-passphrase"]);
        let wallet = harness
            .cli_at(&api, &["user", "create", "alice", "--key", "alice", "--with-wallet"])["wallet"]
            .take();
        Self { _node: node, postgres: Postgres::start(), harness, api, sql, wallet, dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns `kanjo mirror ARGS`, with the database in the environment.
    fn command(&self, args: &[&str]) -> Command {
        let mut command = self.harness.command_to(&self.api, &["mirror"]);
        command.args(args).env("KANJO_API_KEY_FILE", AuthDir::of(&self.path("ledger")).sql_key());
        command.env("KANJO_MIRROR_DATABASE", self.postgres.url());
        command
    }

    fn mirror(&self) -> RunningProcess {
        RunningProcess::start(self.command(&["--metrics", "127.0.0.1:0", "--stop-with-stdin"]))
    }

    /// Runs a subcommand, and returns its exit code and output.
    fn ask(&self, args: &[&str]) -> (Option<i32>, Value) {
        let output = self.command(args).stdin(Stdio::null()).output().unwrap();
        (
            output.status.code(),
            serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}")),
        )
    }

    fn catch_up(&self) -> Value {
        let (code, status) = self.ask(&["status", "--wait", "90s"]);
        assert_eq!((code, &status["problems"]), (Some(0), &json!([])), "{status}");
        status
    }

    fn query(&self, sql: &str) -> String {
        psql(&self.postgres.url(), &["-Atc", sql]).trim().to_owned()
    }
}

fn metrics(mirror: &RunningProcess) -> String {
    let url = mirror.announcement["metrics"].as_str().unwrap().trim_end_matches("/metrics");
    let client = ServiceClient::new(url, Limits::default(), &ClientAuth::default()).unwrap();
    String::from_utf8(client.get("/metrics").unwrap()).unwrap()
}

/// Sets the flag even if the test fails, so that the load ends.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn every_payment_arrives_once_although_mirrors_and_the_database_are_killed() {
    let site = Site::start();
    let (load, is_done) =
        (Load::new(&site.harness, &site.api, &site.wallet).with_batch(1), AtomicBool::new(false));
    let mut writer = site.mirror();
    site.catch_up();
    let height = || site.ask(&["status"]).1["height"].as_u64().unwrap_or(0);
    std::thread::scope(|scope| {
        let _stop = SetOnDrop(&is_done);
        scope.spawn(|| {
            load.run(|| {
                std::thread::sleep(std::time::Duration::from_millis(40));
                is_done.load(Ordering::Relaxed)
            });
        });
        for kills_database in [false, true, false] {
            let standby = site.mirror();
            wait("the second mirror waits", || {
                metrics(&standby).contains("kanjo_mirror_failing 1")
            });
            if kills_database {
                standby.stop();
                // The server then kills its other processes, and recovers from its log.
                let backend = site.query("SELECT pid FROM pg_locks WHERE locktype = 'advisory'");
                let failures = || {
                    metrics(&writer)
                        .lines()
                        .find(|it| it.starts_with("kanjo_mirror_failures_total"))
                        .map(str::to_owned)
                };
                let before = failures();
                signal("-KILL", backend.parse().unwrap());
                wait("the mirror notices", || failures() != before);
            } else {
                std::mem::replace(&mut writer, standby).kill();
            }
            let before = height();
            wait("the mirror continues", || height() > before.max(1) + 5);
        }
    });
    let status = site.catch_up();
    assert_eq!((&status["height"], &status["history_from"]), (&status["ledger_height"], &json!(0)));
    let (paid, wallet) = (load.paid.load(Ordering::Relaxed), site.wallet.as_str().unwrap());
    let totals = format!(
        "SELECT count(*), (SELECT sum(change_minor) FROM kanjo.journal WHERE wallet = to_wallet),
            (SELECT balance_minor FROM kanjo.wallet_states WHERE wallet = to_wallet)
        FROM kanjo.payment_statuses WHERE to_wallet = '{wallet}' GROUP BY to_wallet"
    );
    assert_eq!(site.query(&totals), format!("{paid}|{paid}|{paid}"));
    let expected = format!("kanjo_mirror_height {}\n", status["height"]);
    wait("the metrics show the height", || metrics(&writer).contains(&expected));
    assert!(metrics(&writer).contains("kanjo_mirror_lag_seconds "));

    let genesis = site.path("ledger/genesis.json").display().to_string();
    let (code, report) = site.ask(&["check", "--genesis", &genesis]);
    assert_eq!((code, &report["differences"]), (Some(0), &json!([])), "{report}");
    writer.terminate();
    wait("the status says that it has stopped", || site.ask(&["status"]).0 == Some(1));
    site.query("DELETE FROM kanjo.blocks WHERE height = 1");
    let (code, report) = site.ask(&["check", "--genesis", &genesis]);
    assert_eq!((code, &report["differences"][0]["kind"]), (Some(1), &json!("missing")), "{report}");
}

/// Writes a file that only the owner of its directory can read.
fn write_private(path: &Path, text: &str) {
    kanjo_auth::files::write_private(path, text.as_bytes()).unwrap();
    let owner = fs::metadata(path.parent().unwrap()).unwrap();
    chown(path, Some(owner.uid()), Some(owner.gid())).unwrap();
}

#[test]
fn the_mirror_verifies_the_servers_certificate_and_keeps_its_password_to_itself() {
    const PASSWORD: &str = "correct horse";
    let site = Site::start();
    let data = PathBuf::from(site.query("SHOW data_directory"));
    let certificate = || kanjo_access::tls::self_signed(&["localhost".to_owned()]).unwrap();
    let (own, other) = (certificate(), certificate());
    write_private(&data.join("server.crt"), &own.0);
    write_private(&data.join("server.key"), &own.1);
    write_private(&site.path("own.crt"), &own.0);
    write_private(&site.path("other.crt"), &other.0);
    write_private(&site.path("password"), &format!("{PASSWORD}\n"));
    write_private(
        &data.join("pg_hba.conf"),
        "hostssl all mirror all scram-sha-256\nhost all operator all trust\n",
    );
    site.query(&format!("CREATE ROLE mirror LOGIN PASSWORD '{PASSWORD}'; GRANT CREATE ON DATABASE postgres TO mirror"));
    site.query("ALTER SYSTEM SET ssl = on");
    site.query("SELECT pg_reload_conf()");
    wait("the server offers TLS", || site.query("SHOW ssl") == "on");

    let url = |authority: &str| {
        let (port, file) = (site.postgres.port(), site.path(authority));
        format!("postgresql://mirror@localhost:{port}/postgres?sslrootcert={}", file.display())
    };
    let password = site.path("password").display().to_string();
    let (code, refusal) =
        site.ask(&["status", "--database", &url("other.crt"), "--password-file", &password]);
    assert!(code == Some(1) && refusal.to_string().contains("certificate"), "{refusal}");
    let mut wrong = site.command(&["--database", &url("own.crt")]);
    let output = wrong.env("PGPASSWORD", "wrong horse").stdin(Stdio::null()).output().unwrap();
    let printed = format!("{output:?}");
    assert!(
        output.status.code() == Some(1) && printed.contains("28P01") && !printed.contains("horse"),
        "{printed}"
    );

    let mirror = RunningProcess::start(site.command(&[
        "--database",
        &url("own.crt"),
        "--password-file",
        &password,
    ]));
    site.catch_up();
    let command_line = fs::read_to_string(format!("/proc/{}/cmdline", mirror.pid())).unwrap();
    assert!(
        !command_line.contains(PASSWORD) && !mirror.announcement.to_string().contains(PASSWORD)
    );
    mirror.terminate();
}

#[test]
#[ignore = "slow: cargo xtask e2e sql"]
fn dbt_builds_reports_on_the_mirror_as_its_reader() {
    let site = Site::start();
    site.query("CREATE ROLE analyst LOGIN; CREATE SCHEMA analytics AUTHORIZATION analyst");
    let mirror = RunningProcess::start(site.command(&["--reader", "analyst"]));
    let wallet = site.wallet.as_str().unwrap();
    let ledger = |sql: &str| psql(&site.sql, &["-c", sql]);
    ledger(&format!(
        "CREATE TABLE shops (wallet text PRIMARY KEY REFERENCES wallets, name text);
         INSERT INTO shops VALUES ('{wallet}', 'Tea'); GRANT SELECT ON shops TO PUBLIC"
    ));
    for (change, expected) in [
        ("SELECT 1", "Tea|2.5"),
        ("ALTER TABLE shops ADD city text; UPDATE shops SET name = 'Coffee'", "Coffee|5"),
    ] {
        ledger(change);
        site.harness.pay_at(&site.api, "2.5");
        site.catch_up();
        for command in ["source freshness", "build"] {
            let mut dbt = Command::new("python3");
            dbt.args(["-m", "dbt.cli.main"]).args(command.split(' '));
            dbt.current_dir(repo_path("testing/pg-clients/dbt/mirror"));
            dbt.env("PYTHONPATH", repo_path("target/clients/dbt"))
                .env("PGPORT", site.postgres.port().to_string());
            dbt.env("PYTHONPYCACHEPREFIX", repo_path("target/clients/python-cache"));
            succeed(
                dbt.env("DBT_TARGET_PATH", site.path("dbt")).env("DBT_LOG_PATH", site.path("dbt")),
            );
        }
        assert_eq!(site.query("SELECT name, trim_scale(revenue) FROM analytics.revenue"), expected);
    }
    mirror.terminate();
}
