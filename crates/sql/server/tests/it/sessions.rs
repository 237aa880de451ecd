//! Sessions: no statement stops the others, and the settings, locks and databases of connections.

use crate::common::node::Node;
use crate::common::text::{code, lines, one};
use crate::common::{TestServer, test_server};
use kanjo_auth::policy::Reach;
use kanjo_sql_server::Limits;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio_postgres::{Client, NoTls};

/// Statements that run for hours without producing a row, each in another part of the engine.
const ENDLESS: &[&str] = &[
    "SELECT count(*) FROM generate_series(1,1000000) a(x), generate_series(1,1000000) b(y) WHERE x+y<0",
    "SELECT x FROM generate_series(1, 1000000000000) a(x) WHERE x < 0",
    "SELECT count(*) FROM generate_series(1, 1000000000000) a(x) WHERE md5(repeat('a', 2000000) || x) = ''",
    "WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n FROM r) SELECT count(*) FROM r",
    "SELECT max((SELECT count(*) FROM generate_series(x, 1000000000))) FROM generate_series(1, 1000000) a(x)",
    "DECLARE c CURSOR FOR SELECT generate_series(1, 1000000000000); MOVE ALL c",
    "EXPLAIN ANALYZE SELECT generate_series(1, 1000000000000)",
    "SELECT pg_sleep('infinity')",
];

async fn run(client: &Client, sql: &str) {
    client.batch_execute(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
}

async fn try_connect(port: u16, options: &str) -> Result<(Client, JoinHandle<()>), String> {
    let connected =
        tokio_postgres::connect(&format!("host=127.0.0.1 port={port} {options}"), NoTls).await;
    let (client, connection) =
        connected.map_err(|error| error.code().unwrap().code().to_owned())?;
    Ok((client, tokio::spawn(async { drop(connection.await) })))
}

/// Waits until a lock is taken, or until it is free.
async fn await_lock(client: &Client, key: usize, is_taken: bool) {
    let probe = format!("SELECT NOT pg_try_advisory_xact_lock({key})");
    while (one(client, &probe).await == "t") != is_taken {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Starts a statement on a new connection, and returns once it runs. The task gives its SQLSTATE.
async fn start(server: &TestServer, key: usize, sql: &str) -> (Arc<Client>, JoinHandle<String>) {
    let client = Arc::new(server.connect().await);
    let (own, sql) = (Arc::clone(&client), format!("SELECT pg_advisory_xact_lock({key}); {sql}"));
    let task = tokio::spawn(async move { code(&own, &sql).await });
    await_lock(&server.connect().await, key, true).await;
    (client, task)
}

#[tokio::test(flavor = "multi_thread")]
async fn no_statement_stops_the_others() {
    let server = test_server(Limits::default());
    let mut running = Vec::new();
    for (key, sql) in ENDLESS.iter().enumerate() {
        running.push(start(&server, key, sql).await);
    }
    assert_eq!(one(&server.connect().await, "SELECT count(*) FROM wallets").await, "20");
    for ((client, task), sql) in running.into_iter().zip(ENDLESS) {
        assert!(!task.is_finished(), "{sql}");
        client.cancel_token().cancel_query(NoTls).await.unwrap();
        assert_eq!(task.await.unwrap(), "57014", "{sql}");
        assert_eq!(one(&client, "SELECT 1").await, "1");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_lowers_the_statement_timeout_but_cannot_lift_it() {
    let server =
        test_server(Limits { statement_timeout: Duration::from_hours(1), ..Limits::default() });
    let client = server.connect().await;
    for sql in ENDLESS {
        assert_eq!(
            code(&client, &format!("SET statement_timeout = 50; {sql}")).await,
            "57014",
            "{sql}"
        );
    }
    let joins = (1..900).map(|at| format!("JOIN tokens t{at} ON t{at}.id = t{}.id + 1 ", at - 1));
    let only_plans = format!("EXPLAIN SELECT 1 FROM tokens t0 {}", joins.collect::<String>());
    assert_eq!(code(&client, &format!("SET statement_timeout = 2; {only_plans}")).await, "57014");
    let limits = Limits { statement_timeout: Duration::from_millis(300), ..Limits::default() };
    let server = test_server(limits);
    let client = server.connect().await;
    for value in ["0", "'1d'"] {
        let sql = format!("SET statement_timeout = {value}; SELECT pg_sleep(100000)");
        assert_eq!(code(&client, &sql).await, "57014");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_ends_when_its_client_disconnects() {
    let server =
        test_server(Limits { statement_timeout: Duration::from_hours(1), ..Limits::default() });
    let (client, connection) = try_connect(server.port(), "user=eve").await.unwrap();
    let sql = format!("SELECT pg_advisory_lock(1); {}", ENDLESS[0]);
    tokio::spawn(async move { client.batch_execute(&sql).await });
    let other = server.connect().await;
    await_lock(&other, 1, true).await;
    connection.abort();
    await_lock(&other, 1, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn planning_and_values_stay_within_the_memory_limit() {
    let limits = Limits { statement_memory_bytes_max: 8 << 20, ..Limits::default() };
    let server = test_server(limits);
    let client = server.connect().await;
    let nested = |open: &str, close: &str| {
        format!("SELECT {}x{} FROM (VALUES (7)) v(x)", open.repeat(60), close.repeat(60))
    };
    for (open, close) in [
        ("coalesce(", ", 1)"),
        ("nullif(", ", 1)"),
        ("greatest(", ", 1)"),
        ("CASE ", " WHEN 7 THEN 7 WHEN 8 THEN 8 END"),
    ] {
        assert_eq!(one(&client, &nested(open, close)).await, "7");
    }
    let doubled = format!(
        "SELECT length(x) FROM {}(SELECT 'a' || random() AS x) t{}",
        "(SELECT x || x AS x FROM ".repeat(50),
        ") t".repeat(50)
    );
    let wide = format!("SELECT {} FROM repeat('a', 1000000) x", ["x"; 100].join(", "));
    let long = format!("SELECT 1 IN ({})", ["1"; 200_000].join(","));
    for sql in [
        &doubled,
        &wide,
        &long,
        "SELECT repeat('a', 1000000000)",
        "SELECT string_agg('abc', '') FROM generate_series(1, 1000000000)",
        "SELECT x FROM generate_series(1, 1000000000) a(x) ORDER BY -x",
        "DECLARE c CURSOR WITH HOLD FOR SELECT generate_series(1, 1000000000)",
    ] {
        let found = code(&client, sql).await;
        assert!(["53200", "54000"].contains(&found.as_str()), "{sql:.80}: {found}");
    }
    assert_eq!(
        one(&client, "SELECT length(repeat('a', 2000000))").await,
        "2000000",
        "nothing stays charged"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn small_statements_run_when_others_hold_all_the_memory() {
    let server = test_server(Limits { memory_bytes_max: 1 << 20, ..Limits::default() });
    let (hog, other) = (server.connect().await, server.connect().await);
    let hold = |name| format!("DECLARE c{name} CURSOR WITH HOLD FOR SELECT repeat('a', 50000)");
    for name in 0..50 {
        if hog.batch_execute(&hold(name)).await.is_err() {
            break;
        }
    }
    let large = "SELECT length(repeat('a', 600000))";
    assert_eq!(code(&other, large).await, "53200");
    assert_eq!(one(&other, "SELECT count(DISTINCT owner) FROM wallets").await, "3");
    run(&hog, "CLOSE ALL").await;
    assert_eq!(one(&other, large).await, "600000");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hung_node_delays_neither_timeouts_nor_statements_without_tables() {
    let server = test_server(Limits::default());
    let client = server.connect().await;
    let hang = server.log.hang();
    assert_eq!(one(&server.connect().await, "SELECT 1 + 1").await, "2");
    assert_eq!(
        code(&client, "SET statement_timeout = 300; SELECT count(*) FROM wallets").await,
        "57014"
    );
    drop(hang);
    assert_eq!(one(&client, "SELECT count(*) FROM wallets").await, "20");
}

#[tokio::test(flavor = "multi_thread")]
async fn advisory_locks_exclude_time_out_and_detect_deadlocks() {
    let server = test_server(Limits::default());
    let (first, second) = (server.connect().await, server.connect().await);
    run(&first, "SELECT pg_advisory_lock(1), pg_advisory_lock_shared(2)").await;
    let tries = "SELECT pg_try_advisory_lock_shared(1), pg_try_advisory_lock(2), \
        pg_try_advisory_xact_lock_shared(2), pg_try_advisory_xact_lock(0, 1)";
    assert_eq!(lines(&second, tries).await, ["f|f|t|t"]);
    assert_eq!(code(&second, "SET lock_timeout = 20; SELECT pg_advisory_lock(1)").await, "55P03");

    run(&first, "BEGIN; SELECT pg_advisory_xact_lock(3); SAVEPOINT s; SELECT pg_advisory_xact_lock(4); ROLLBACK TO s").await;
    assert_eq!(
        lines(&second, "SELECT pg_try_advisory_xact_lock(3), pg_try_advisory_xact_lock(4)").await,
        ["f|t"]
    );
    run(&second, "BEGIN; SELECT pg_advisory_xact_lock(5)").await;
    let (one_way, other_way) = tokio::join!(
        first.batch_execute("RELEASE s; SELECT pg_advisory_xact_lock(5)"),
        second.batch_execute("SELECT pg_advisory_xact_lock(3)"),
    );
    let failures: Vec<_> = [one_way, other_way].into_iter().filter_map(Result::err).collect();
    assert_eq!(failures.iter().map(|it| it.code().unwrap().code()).collect::<Vec<_>>(), ["40P01"]);
    run(&second, "ROLLBACK").await;
    drop(first);
    await_lock(&second, 1, false).await;
    let many = "SELECT count(pg_advisory_lock(n)) FROM generate_series(10, 100000) n";
    assert_eq!(code(&second, many).await, "53200");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_sees_what_was_committed_before_it_got_its_lock() {
    let node = Node::start();
    run(
        &node.connect("alice").await,
        "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)",
    )
    .await;
    let add = async || {
        let client = node.connect("alice").await;
        for _ in 0..5 {
            run(&client, "BEGIN; SELECT pg_advisory_xact_lock(1); UPDATE t SET n = n + 1; COMMIT")
                .await;
        }
    };
    tokio::join!(add(), add(), add());
    assert_eq!(one(&node.connect("alice").await, "SELECT n FROM t").await, "15");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_table_makes_the_commit_fail_if_another_server_wrote_to_it() {
    let node = Node::start();
    let remote = node.second_server();
    let (first, second) = (node.connect("alice").await, remote.connect("alice").await);
    run(&first, "CREATE TABLE t (id int PRIMARY KEY)").await;
    run(&first, "BEGIN; LOCK t IN ACCESS SHARE MODE; INSERT INTO t VALUES (1)").await;
    run(&second, "INSERT INTO t VALUES (2)").await;
    run(&first, "COMMIT; BEGIN; LOCK t; INSERT INTO t VALUES (3)").await;
    run(&second, "INSERT INTO t VALUES (4)").await;
    assert_eq!(code(&first, "COMMIT").await, "40001");
    assert_eq!(
        one(&first, "SELECT sum(id) FROM t").await,
        "7",
        "a failed COMMIT ends the transaction"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_its_own_role_signals_a_session() {
    let server = test_server(Limits::default());
    let (victim, ended) = try_connect(server.port(), "user=tester").await.unwrap();
    let terminate =
        format!("SELECT pg_terminate_backend({})", one(&victim, "SELECT pg_backend_pid()").await);
    let (stranger, _) = try_connect(server.port(), "user=eve").await.unwrap();
    assert_eq!(code(&stranger, &terminate).await, "42501");
    assert_eq!(one(&server.connect().await, &terminate).await, "t");
    ended.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn startup_settings_are_honoured_or_refused() {
    let server = test_server(Limits::default());
    let options = r"user=eve application_name=till options='-c TimeZone=Asia/Tokyo --my.shop=a\\ b -cextra_float_digits=3'";
    let (client, _) = try_connect(server.port(), options).await.unwrap();
    run(&client, "SET TIME ZONE UTC; SET my.shop = 1; RESET ALL").await;
    let shown = "SELECT current_setting(n) FROM unnest('{application_name,timezone,my.shop,extra_float_digits}'::text[]) n";
    assert_eq!(lines(&client, shown).await, ["till", "Asia/Tokyo", "a b", "3"]);
    let version =
        "SELECT version() LIKE 'PostgreSQL ' || current_setting('server_version') || ' %'";
    assert_eq!(one(&client, version).await, "t");
    for (option, expected) in
        [("DateStyle=German", "0A000"), ("nothing=1", "42704"), ("TimeZone=Mars", "22023")]
    {
        let refused = try_connect(server.port(), &format!("user=eve options='-c {option}'")).await;
        assert_eq!(refused.err().as_deref(), Some(expected));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_is_a_schema_that_its_connections_use_by_default() {
    let node = Node::start();
    let port = node.server.as_ref().unwrap().address().port();
    let shop = async || try_connect(port, "user=alice dbname=shop").await;
    assert_eq!(shop().await.err().as_deref(), Some("3D000"));
    let alice = node.connect("alice").await;
    assert_eq!(code(&alice, "SELECT 1; CREATE DATABASE shop").await, "25001");
    run(&alice, "CREATE DATABASE shop").await;
    let (client, _) = shop().await.unwrap();
    run(&client, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)").await;
    assert_eq!(
        lines(&client, "SELECT current_database(), current_schema, id FROM t").await,
        ["shop|shop|1"]
    );
    assert_eq!(code(&alice, "SELECT * FROM t").await, "42P01");
    assert_eq!(code(&client, "DROP SCHEMA public CASCADE").await, "0A000");
    drop(client);
    run(&alice, "DROP DATABASE shop").await;
    assert_eq!(shop().await.err().as_deref(), Some("3D000"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cached_plan_follows_definitions_and_keeps_its_result_type() {
    let node = Node::start();
    let (alice, other) = (node.connect("alice").await, node.connect("alice").await);
    run(
        &alice,
        "CREATE TABLE t (id int PRIMARY KEY, n int DEFAULT 1); CREATE TABLE u (id int PRIMARY KEY)",
    )
    .await;
    let insert = alice.prepare("INSERT INTO t (id) VALUES ($1) RETURNING n").await.unwrap();
    let all = alice.prepare("SELECT * FROM t").await.unwrap();
    run(&other, "ALTER TABLE t ALTER n SET DEFAULT 2, ADD note text").await;
    assert_eq!(alice.query_one(&insert, &[&1i32]).await.unwrap().get::<_, i32>(0), 2);
    let error = alice.query(&all, &[]).await.unwrap_err();
    let error = error.as_db_error().unwrap();
    assert_eq!((error.code().code(), error.routine()), ("0A000", Some("RevalidateCachedQuery")));

    let past = "SELECT count(*) FROM t FOR SYSTEM_TIME AS OF $1::bigint";
    let past = alice.prepare(past).await.unwrap();
    let inserted: i64 = one(&alice, "SELECT max(height) FROM blocks").await.parse().unwrap();
    for (height, rows) in [(inserted, 1i64), (inserted - 1, 0)] {
        assert_eq!(alice.query_one(&past, &[&height]).await.unwrap().get::<_, i64>(0), rows);
    }

    // The definitions behind a reused plan are part of what the transaction has read.
    run(&alice, "CREATE VIEW v AS SELECT 1 AS n").await;
    let copy = alice.prepare("INSERT INTO u SELECT n FROM v").await.unwrap();
    run(&alice, "BEGIN ISOLATION LEVEL SERIALIZABLE").await;
    alice.execute(&copy, &[]).await.unwrap();
    run(&other, "CREATE OR REPLACE VIEW v AS SELECT 2 AS n").await;
    assert_eq!(code(&alice, "COMMIT").await, "40001");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stranger_cannot_hide_tables_with_a_schema_named_after_a_role() {
    let node = Node::start();
    let (bob, carol) = (node.connect("bob").await, node.connect("carol").await);
    run(&bob, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)").await;
    run(
        &carol,
        "CREATE SCHEMA bob; CREATE TABLE bob.t (id int PRIMARY KEY); GRANT ALL ON bob.t TO PUBLIC",
    )
    .await;
    assert_eq!(lines(&bob, "SELECT current_schema, count(*) FROM t").await, ["public|1"]);
    run(&carol, "CREATE SCHEMA carol").await;
    assert_eq!(one(&carol, "SELECT current_schemas(false)").await, "{carol,public}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_draws_numbers_without_the_servers_keys_and_takes_no_locks() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    let table = "CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, note text)";
    run(&alice, &format!("{table}; GRANT INSERT ON t TO bob")).await;
    run(&alice, "INSERT INTO t (note) VALUES ('first')").await;
    let (planner, bob) =
        (node.server.as_ref().unwrap().planner(), node.user("bob").parse().unwrap());
    let plan = async |value| {
        planner.plan(bob, Reach::Own, format!("INSERT INTO t (note) VALUES ({value})")).await
    };
    let transactions = "SELECT count(*) FROM transactions";
    let before = one(&alice, transactions).await;
    assert_eq!(plan("'second'").await.unwrap().results, ["INSERT 0 1"]);
    assert_eq!(one(&alice, transactions).await, before);
    run(&alice, "GRANT ALL ON t TO bob; COMMIT; BEGIN; LOCK t").await;
    assert_eq!(plan("(SELECT note FROM t)").await.unwrap().results, ["INSERT 0 1"]);
    assert_eq!(plan("(SELECT note FROM t FOR UPDATE)").await.unwrap_err().code, "0A000");
    assert_eq!(plan("pg_try_advisory_lock(1)::text").await.unwrap_err().code, "0A000");
}
