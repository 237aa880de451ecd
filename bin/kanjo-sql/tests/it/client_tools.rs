//! Runs unmodified PostgreSQL clients against a ledger. Their suites are in `testing/pg-clients`.
//! `cargo xtask tools` and `cargo xtask e2e sql` install them; nothing is downloaded here.

use crate::common;
use crate::common::{Harness, RunningProcess, program};
use kanjo_testing::postgres::Postgres;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A row of the compatibility table.
pub struct Suite {
    /// The name of each tool, and the package whose version is pinned. PostgreSQL's own programs
    /// have none.
    pub tools: &'static [(&'static str, &'static str)],
    pub exercised: &'static str,
}

/// Defines tests that each run against a new ledger, and `SUITES`, which describes them.
macro_rules! suites {
    ($($(#[$attribute:meta])* $test:ident: $tools:expr, $exercised:expr, $run:expr;)*) => {
        pub const SUITES: &[$crate::client_tools::Suite] =
            &[$($crate::client_tools::Suite { tools: &$tools, exercised: $exercised }),*];
        $(#[test] $(#[$attribute])* fn $test() {
            $crate::client_tools::Ledger::with($run);
        })*
    };
}
pub(crate) use suites;

/// Resolves a path relative to the repository root.
pub fn repo_path(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

/// Runs a program, asserts that it succeeds and returns its output.
pub fn succeed(command: &mut Command) -> String {
    let program = command.get_program().display().to_string();
    let output = command.stdin(Stdio::null()).output();
    let output =
        output.unwrap_or_else(|error| panic!("{program}: {error}: cargo xtask installs it"));
    let [printed, errors] =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    assert!(output.status.success(), "{command:?}: {}\n{printed}{errors}", output.status);
    // Before Python 3.12, unittest succeeds without any test.
    assert!(!errors.contains("Ran 0 tests"), "{command:?}: {errors}");
    printed
}

/// Returns a command for one of PostgreSQL's programs, which connects as `operator`.
pub fn postgres_program(name: &str) -> Command {
    let mut command = Command::new(Postgres::program(name));
    command.env("PGUSER", "operator").current_dir(repo_path("testing/pg-clients/sql"));
    command
}

/// Runs psql, which must meet no error.
pub fn psql(url: &str, args: &[&str]) -> String {
    succeed(
        postgres_program("psql")
            .args(["--no-psqlrc", "--set=ON_ERROR_STOP=1", "--dbname", url])
            .args(args),
    )
}

/// A new ledger with two wallets.
pub struct Ledger {
    node: RunningProcess,
    _dir: tempfile::TempDir,
    pub url: String,
    wallet: String,
    other_wallet: String,
}

impl Ledger {
    fn start() -> Self {
        let dir = tempfile::tempdir().expect("temp dir");
        let data = dir.path().join("ledger");
        let mut command = Command::new(program());
        command.args(["--json", "dev", "--listen", "127.0.0.1:0", "--sql"]);
        command.arg(format!("127.0.0.1:{}", kanjo_testing::free_port())).arg("--data").arg(&data);
        let node = RunningProcess::start(command);
        let mut harness = Harness::new(dir.path());
        harness.home = data.join("home");
        let text = |json: &Value, name| json[name].as_str().expect("a text").to_owned();
        let (api, url) = (text(&node.announcement, "api"), text(&node.announcement, "sql"));
        let ask = |args: &[&str]| harness.cli_at(&api, args);
        ask(&["key", "new", "alice", "--no-passphrase"]);
        let alice = ask(&["user", "create", "alice", "--key", "alice", "--with-wallet"]);
        let operator = ask(&["wallet", "show", "operator"]);
        let wallet = common::find(&operator, "id").and_then(Value::as_str).expect("an id");
        let (wallet, other_wallet) = (wallet.to_owned(), text(&alice, "wallet"));
        Self { _dir: dir, node, url, wallet, other_wallet }
    }

    /// Runs a test against a new ledger.
    pub fn with(test: impl FnOnce(&Self)) {
        let ledger = Self::start();
        test(&ledger);
        ledger.node.terminate();
    }

    /// Runs a program in a directory of `testing/pg-clients`. It finds the ledger through libpq's
    /// environment variables.
    pub fn run(&self, directory: &str, program: &str, args: &[&str]) {
        let address = self.url.trim_start_matches("postgresql://").trim_end_matches("/kanjo");
        let (host, port) = address.split_once(':').expect("a host and a port");
        succeed(
            Command::new(program)
                .args(args)
                .current_dir(repo_path("testing/pg-clients").join(directory))
                .envs([
                    ("PGHOST", host),
                    ("PGPORT", port),
                    ("PGUSER", "operator"),
                    ("PGDATABASE", "kanjo"),
                ])
                .envs([
                    ("KANJO_SQL", &self.url),
                    ("KANJO_WALLET", &self.wallet),
                    ("KANJO_OTHER_WALLET", &self.other_wallet),
                ])
                .env("PYTHONPATH", repo_path("target/clients").join(directory))
                .env("PYTHONPYCACHEPREFIX", repo_path("target/clients/python-cache"))
                .env("GOPROXY", "off"),
        );
    }

    pub fn python(&self, module: &str) {
        self.run("python", "python3", &["-m", "unittest", "--quiet", module]);
    }

    pub fn node(&self, file: &str) {
        self.run("node", "node", &["--test", file]);
    }

    pub fn maven(&self, directory: &str) {
        self.run(
            directory,
            "mvn",
            &["--batch-mode", "--offline", "--quiet", "-DfailIfNoTests", "test"],
        );
    }
}

/// A PostgreSQL server with which the contents of a ledger are compared.
pub struct Reference {
    postgres: Postgres,
    dir: tempfile::TempDir,
    databases: u32,
}

impl Reference {
    pub fn start() -> Self {
        Self {
            postgres: Postgres::start(),
            dir: tempfile::tempdir().expect("temp dir"),
            databases: 0,
        }
    }

    /// Returns the URL of a database.
    pub fn url(&self, database: &str) -> String {
        format!("{}/{database}", self.postgres.url().rsplit_once('/').expect("a database").0)
    }

    /// Creates an empty database and returns its URL.
    pub fn create_database(&mut self) -> String {
        self.databases += 1;
        let name = format!("copy{}", self.databases);
        psql(&self.url("postgres"), &["--command", &format!("CREATE DATABASE {name}")]);
        self.url(&name)
    }

    /// Copies a database with `pg_dump` in the format `plain` or `custom`.
    pub fn copy(&self, from: &str, to: &str, format: &str) {
        let file = self.dir.path().join("dump").display().to_string();
        succeed(postgres_program("pg_dump").args(["--format", format, "--file", &file, from]));
        match format {
            "plain" => psql(to, &["--file", &file]),
            _ => succeed(postgres_program("pg_restore").args([
                "--exit-on-error",
                "--dbname",
                to,
                &file,
            ])),
        };
    }

    /// Asserts that a ledger, once it is copied to PostgreSQL, has the same definitions and rows as
    /// a database there.
    pub fn assert_same(&mut self, ledger: &Ledger, expected: &str, format: &str) {
        // PostgreSQL rewrites some expressions when it reads them again, so both sides are copied.
        let [actual, expected] = [&ledger.url, expected].map(|original| {
            let copy = self.create_database();
            self.copy(original, &copy, format);
            let dump = succeed(postgres_program("pg_dump").arg(copy));
            // Rows have no order, and the lines with a backslash command contain a random key.
            let mut lines: Vec<String> = dump
                .lines()
                .filter(|line| !line.contains("restrict "))
                .map(str::to_owned)
                .collect();
            lines.sort_unstable();
            lines
        });
        let missing = |of: &[String], from: &[String]| -> Vec<String> {
            of.iter().filter(|line| from.binary_search(line).is_err()).take(20).cloned().collect()
        };
        assert!(
            actual == expected,
            "missing: {:#?}\nextra: {:#?}",
            missing(&expected, &actual),
            missing(&actual, &expected)
        );
    }
}

/// Loads a script into a ledger and into PostgreSQL, and compares the results. `database` is the
/// one that the script fills.
pub fn assert_loads(script: &str, database: &str) {
    let mut reference = Reference::start();
    psql(&reference.url("postgres"), &["--quiet", "--file", script]);
    if database != "postgres" {
        // In Kanjo, a further database is a schema.
        let moved = format!(
            "CREATE SCHEMA {database}; DO $$ DECLARE name text; BEGIN \
             FOR name IN SELECT tablename FROM pg_tables WHERE schemaname = 'public' LOOP \
             EXECUTE format('ALTER TABLE %I SET SCHEMA {database}', name); END LOOP; END $$"
        );
        psql(&reference.url(database), &["--command", &moved]);
    }
    Ledger::with(|ledger| {
        psql(&ledger.url, &["--quiet", "--file", script]);
        reference.assert_same(ledger, &reference.url(database), "plain");
    });
}
