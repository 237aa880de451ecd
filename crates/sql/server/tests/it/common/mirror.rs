//! Test fixture: a database of a real PostgreSQL, into which a node is mirrored.

use super::node::{Node, replica_auth};
use super::text::{all, lines};
use kanjo_sql_mirror::{
    CheckReport, DatabaseAddress, Endpoints, Mirror, MirrorError, Options, Status,
};
use kanjo_testing::postgres::Postgres;
use std::time::{Duration, Instant};
use tokio_postgres::{Client, NoTls};

/// The ledger's own tables that the mirror has.
const TABLES: [&str; 19] = [
    "balances",
    "blocks",
    "chart_categories",
    "claims",
    "classifications",
    "closed_periods",
    "closures",
    "freezes",
    "journal",
    "labels",
    "payment_statuses",
    "pending_payments",
    "refunds",
    "reversals",
    "token_books",
    "tokens",
    "users",
    "wallet_states",
    "wallets",
];

/// Starts the newest PostgreSQL, which `cargo xtask e2e sql` installs.
pub fn newest_postgres() -> Postgres {
    let binaries = std::env::var_os("KANJO_NEWEST_POSTGRES").expect("a directory of programs");
    Postgres::start_in(binaries.as_ref(), &std::env::temp_dir()).expect("PostgreSQL 18 starts")
}

pub async fn connect(url: &str) -> Client {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

pub async fn run(client: &Client, sql: &str) {
    client.batch_execute(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
}

/// Runs code that has an async runtime of its own.
pub fn blocking<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| scope.spawn(work).join().unwrap())
}

pub fn wait<T>(what: &str, mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + Duration::from_secs(90);
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(found) => assert!(Instant::now() < deadline, "{what}: {found}"),
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Waits until a mirror ends, and returns the reason.
pub fn failure(mirror: Mirror) -> MirrorError {
    wait("the mirror ends", || mirror.has_ended().then_some(()).ok_or_else(String::new));
    mirror.stop().unwrap_err()
}

pub struct Target {
    pub endpoints: Endpoints,
    /// A connection as the database's owner, who is no superuser.
    pub sql: Client,
    port: u16,
    name: String,
}

impl Target {
    /// Creates a database and its owner, whose defaults the mirror must not depend on.
    pub async fn new(postgres: &Postgres, name: &str, node: &Node) -> Self {
        let (admin, port) = (connect(&postgres.url()).await, postgres.port());
        run(&admin, &format!("CREATE ROLE {name} LOGIN")).await;
        run(&admin, &format!("CREATE DATABASE {name} OWNER {name}")).await;
        let url = format!("postgresql://{name}@127.0.0.1:{port}/{name}");
        let sql = connect(&url).await;
        for setting in ["TimeZone = 'Asia/Tokyo'", "DateStyle = 'SQL, DMY'", "array_nulls = off"] {
            run(&admin, &format!("ALTER ROLE {name} SET {setting}")).await;
        }
        let database = DatabaseAddress::parse(&url, None).unwrap();
        let endpoints = Endpoints { node: node.url(), auth: replica_auth(&node.data()), database };
        Self { endpoints, sql, port, name: name.to_owned() }
    }

    pub async fn connect(&self, role: &str) -> Client {
        connect(&format!("postgresql://{role}@127.0.0.1:{}/{}", self.port, self.name)).await
    }

    pub fn start(&self) -> Mirror {
        self.start_with(Options::default())
    }

    pub fn start_with(&self, options: Options) -> Mirror {
        Mirror::start(self.endpoints.clone(), options).unwrap()
    }

    pub fn wait_until(&self, what: &str, condition: impl Fn(&Status) -> bool) -> Status {
        wait(what, || match blocking(|| Status::fetch(&self.endpoints.database)) {
            Ok(status) if condition(&status) => Ok(status),
            other => Err(format!("{other:?}")),
        })
    }

    /// Waits until the mirror has the node's newest block and its history.
    pub fn wait(&self, node: &Node) -> Status {
        let height = node.node.as_ref().unwrap().height();
        self.wait_until("the mirror catches up", |it| {
            it.has_reached(height) && it.problem.is_none() && it.withheld_tables == 0
        })
    }

    pub fn try_check(&self, genesis: &kanjo_types::Genesis) -> Result<CheckReport, MirrorError> {
        blocking(|| kanjo_sql_mirror::check(&self.endpoints, &|file| Ok(file.check(genesis)?), 0))
    }

    pub fn check(&self, node: &Node) -> CheckReport {
        self.try_check(node.genesis()).unwrap()
    }

    /// Asserts that a table has the SQL server's columns, types and rows.
    async fn assert_table(&self, ledger: &Client, original: &str, copy: &str) {
        let columns = async |client: &Client, table: &str| {
            let statement = client.prepare(&format!("SELECT * FROM {table}")).await.unwrap();
            Vec::from_iter(
                statement.columns().iter().map(|it| (it.name().to_owned(), it.type_().oid())),
            )
        };
        let (expected, mut found) =
            (columns(ledger, original).await, columns(&self.sql, copy).await);
        let extras = ["kanjo_", "has_own_value_date", "is_label_unavailable"];
        found.retain(|(name, _)| !extras.iter().any(|extra| name.starts_with(extra)));
        assert_eq!(found, expected, "{copy}");
        let names = expected.iter().map(|(name, _)| format!("\"{}\"", name.replace('"', "\"\"")));
        let names = names.collect::<Vec<_>>().join(", ");
        let rows = async |client: &Client, table: &str| {
            let mut rows = all(client, &format!("SELECT {names} FROM {table}")).await;
            rows.sort();
            rows
        };
        assert_eq!(rows(&self.sql, copy).await, rows(ledger, original).await, "{copy}");
    }

    /// Waits for the mirror, and asserts that it has exactly the user tables that alice sees.
    pub async fn assert_user_tables(&self, node: &Node) {
        self.wait(node);
        let ledger = node.connect("alice").await;
        let list = |schemas: &str| {
            format!(
                "SELECT format('%I.%I', table_schema, table_name),
                    format('%I.%I', 'ledger_' || table_schema, table_name)
                FROM information_schema.tables WHERE table_type = 'BASE TABLE' AND {schemas}"
            )
        };
        let own = "table_schema NOT IN ('kanjo', 'kanjo_log', 'pg_catalog', 'information_schema')";
        let tables = all(&ledger, &list(own)).await;
        for names in &tables {
            self.assert_table(&ledger, names[0].as_ref().unwrap(), names[1].as_ref().unwrap())
                .await;
        }
        assert_eq!(
            lines(&self.sql, &list("table_schema LIKE 'ledger%'")).await.len(),
            tables.len()
        );
    }

    /// Asserts that every table equals the SQL server's, and that the check agrees.
    pub async fn assert_same(&self, node: &Node) {
        self.assert_user_tables(node).await;
        let list = "SELECT table_name FROM information_schema.tables WHERE table_schema = 'kanjo' ORDER BY 1";
        assert_eq!(lines(&self.sql, list).await, TABLES);
        let ledger = node.connect("alice").await;
        for table in TABLES.map(|name| format!("kanjo.{name}")) {
            self.assert_table(&ledger, &table, &table).await;
        }
        let report = self.check(node);
        assert_eq!((report.differences, report.checked_from), (Vec::new(), 0));
    }
}
