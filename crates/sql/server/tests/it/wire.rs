//! Tests of queries, limits and errors, using an unmodified PostgreSQL client.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)] // Allowed in tests.

use crate::common;

use common::text::{all as texts, code, one};
use common::{INITIAL_BALANCE, WALLETS, test_server, wallet};
use kanjo_sql_server::Limits;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_postgres::types::ToSql;

#[tokio::test(flavor = "multi_thread")]
async fn queries_of_every_kind_are_answered() {
    let server = test_server(Limits::default());
    let client = server.connect().await;
    let total = (INITIAL_BALANCE * u128::from(WALLETS)).to_string();
    let cases: &[(&str, &str)] = &[
        ("SELECT count(*) FROM wallets", "20"),
        ("SELECT sum(balance_minor) FROM wallet_states", &total),
        ("SELECT symbol FROM tokens WHERE id = 2", "EUR"),
        ("SELECT count(*) FROM wallet_states s JOIN wallets w ON w.id = s.wallet", "20"),
        (
            "SELECT sum(s.balance_minor) FROM wallet_states s JOIN wallets w ON w.id = s.wallet \
             WHERE w.owner = (SELECT min(owner) FROM wallets)",
            "6000",
        ),
        (
            "WITH poor AS (SELECT * FROM wallet_states WHERE balance_minor < 2000) SELECT count(*) FROM poor",
            "20",
        ),
        (
            "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 10) \
             SELECT sum(i) FROM n",
            "55",
        ),
        (
            "SELECT max(place) FROM (SELECT row_number() OVER (ORDER BY wallet) AS place \
             FROM wallet_states) p",
            "20",
        ),
        (
            "SELECT count(*) FROM wallets w WHERE EXISTS (SELECT 1 FROM wallet_states s WHERE s.wallet = w.id)",
            "20",
        ),
        ("SELECT amount FROM balances WHERE symbol = 'JPY' LIMIT 1", "1000"),
        ("SELECT count(*) FROM blocks", "1"),
        ("SELECT time FROM blocks WHERE height = 0", "2023-11-14 22:13:20+00"),
        ("SELECT number FROM wallets ORDER BY number DESC LIMIT 1", "19"),
        ("SELECT count(*) FROM certificates", "0"),
        ("SELECT 1.5 + 1.25", "2.75"),
        ("SELECT true AND NOT false", "t"),
    ];
    for (sql, expected) in cases {
        assert_eq!(one(&client, sql).await, *expected, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn key_filters_are_pushed_down() {
    let server = test_server(Limits::default());
    let client = server.connect().await;
    for number in 0..WALLETS {
        let sql = format!(
            "SELECT balance_minor FROM wallet_states WHERE wallet = '{}' AND token = 1",
            wallet(number)
        );
        assert_eq!(one(&client, &sql).await, INITIAL_BALANCE.to_string());
        let plan = texts(&client, &format!("EXPLAIN {sql}")).await;
        let plan = plan.concat().into_iter().flatten().collect::<String>();
        assert!(plan.contains("Index Scan") && !plan.contains("Seq Scan"), "{plan}");
    }
    let both = format!(
        "SELECT count(*) FROM wallets WHERE id IN ('{}', '{}', 'nobody')",
        wallet(1),
        wallet(2)
    );
    assert_eq!(one(&client, &both).await, "2");
    assert_eq!(one(&client, "SELECT count(*) FROM tokens WHERE id > 1 AND id <= 3").await, "2");
    assert_eq!(one(&client, "SELECT count(*) FROM tokens WHERE id BETWEEN -5 AND 1").await, "1");
    assert_eq!(one(&client, "SELECT count(*) FROM tokens WHERE id > 99999999999").await, "0");
    let upper = format!(
        "SELECT count(*) FROM wallets WHERE id = '{}'",
        wallet(1).to_string().to_uppercase()
    );
    assert_eq!(one(&client, &upper).await, "0", "a different spelling of an id does not match");
}

#[tokio::test(flavor = "multi_thread")]
async fn arithmetic_overflow_is_an_error() {
    let server = test_server(Limits::default());
    let client = server.connect().await;
    let overflows = [
        "SELECT 9223372036854775807 + 1",
        "SELECT -9223372036854775807 - 2",
        "SELECT 9223372036854775807 * 2",
        "SELECT x + 1 FROM (VALUES (9223372036854775807)) v(x)",
        "SELECT x * x FROM (VALUES (4000000000)) v(x)",
        "SELECT height - 9223372036854775807 - 9223372036854775807 FROM blocks",
        "SELECT CAST(x * x AS numeric(38,0)) FROM (VALUES (99999999999999999999999999999999999999)) v(x)",
        "SELECT CAST(9223372036854775807 AS integer)",
    ];
    for sql in overflows {
        assert_eq!(code(&client, sql).await, "22003", "{sql}");
    }
    assert_eq!(code(&client, "SELECT 1 / 0").await, "22012");
    assert_eq!(code(&client, "SELECT x / 0 FROM (VALUES (1.5)) v(x)").await, "22012");
    // Sums are widened, so they do not overflow.
    let sums = "SELECT sum(x) FROM (VALUES (9223372036854775807), (9223372036854775807)) v(x)";
    assert_eq!(one(&client, sums).await, "18446744073709551614");
    let sums = "SELECT sum(x) OVER () FROM (VALUES (CAST('99999999999999999999999999999999999999' AS \
                numeric(38,0))), (CAST('99999999999999999999999999999999999999' AS numeric(38,0)))) v(x) LIMIT 1";
    assert_eq!(one(&client, sums).await, "199999999999999999999999999999999999998");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_correlated_count_of_no_rows_is_zero() {
    let server = test_server(Limits::default());
    let client = server.connect().await;
    let sql = "SELECT t.symbol, (SELECT count(*) FROM wallet_states s WHERE s.token = t.id) \
               FROM tokens t ORDER BY t.id";
    let counts: Vec<_> = texts(&client, sql).await.into_iter().map(|row| row[1].clone()).collect();
    let expected = ["20", "0", "0"].map(|count| Some(count.to_owned()));
    assert_eq!(counts, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_are_consistent_during_payments() {
    let server = Arc::new(test_server(Limits::default()));
    let payer = server.pay_continuously();
    let total = (INITIAL_BALANCE * u128::from(WALLETS)).to_string();
    let client = server.connect().await;
    for _ in 0..30 {
        let sql = "SELECT sum(balance_minor), count(*), (SELECT sum(amount) FROM balances) FROM wallet_states";
        let row = texts(&client, sql).await.remove(0);
        assert_eq!(row[0].as_deref(), Some(total.as_str()));
        assert_eq!(row[2].as_deref(), Some(total.as_str()));
    }
    // Above read committed, all statements of a transaction see the same snapshot.
    client.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ").await.unwrap();
    let all = "SELECT wallet, balance_minor, version FROM wallet_states ORDER BY wallet";
    let first = texts(&client, all).await;
    let height = server.view.height();
    while server.view.height() < height + 20 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(texts(&client, all).await, first);
    client.batch_execute("COMMIT").await.unwrap();
    assert_ne!(texts(&client, all).await, first);
    drop(server);
    payer.join().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn prepared_statements_take_parameters_and_answer_in_binary() {
    let server = test_server(Limits::default());
    let client = server.connect().await;
    let sql =
        "SELECT wallet, token, version, height FROM wallet_states WHERE wallet = $1 AND token = $2";
    let statement = client.prepare(sql).await.unwrap();
    for number in 0..5 {
        let id = wallet(number).to_string();
        let parameters: [&(dyn ToSql + Sync); 2] = [&id, &1i64];
        let row = client.query_one(&statement, &parameters).await.unwrap();
        assert_eq!(row.get::<_, String>(0), id);
        assert_eq!(row.get::<_, i64>(1), 1);
        assert_eq!(row.get::<_, i64>(2), 1);
        assert_eq!(row.get::<_, i64>(3), 0);
    }
    let row = client
        .query_one("SELECT true, 1.5::double precision, time FROM blocks", &[])
        .await
        .unwrap();
    assert!(row.get::<_, bool>(0));
    assert!((row.get::<_, f64>(1) - 1.5).abs() < f64::EPSILON);
    let time: std::time::SystemTime = row.get(2);
    let since = time.duration_since(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(since.as_secs(), 1_700_000_000);
    let rows = client.query("SELECT id FROM tokens ORDER BY id LIMIT $1", &[&2i64]).await.unwrap();
    assert_eq!(rows.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_have_the_right_sqlstate() {
    let server = test_server(Limits::default());
    let client = server.connect().await;
    let cases = [
        ("SELEC 1", "42601"),
        ("SELECT * FROM nothing", "42P01"),
        ("SELECT nothing FROM wallets", "42703"),
        ("SELECT nothing(1)", "0A000"),
        ("SELECT lower(1)", "42883"),
        ("SELECT CAST('x' AS bigint)", "22P02"),
        ("INSERT INTO wallets VALUES ('x')", "42501"),
        ("UPDATE wallets SET id = 'x'", "42501"),
        ("DELETE FROM wallets", "42501"),
        ("CREATE TABLE mine (id bigint)", "42501"),
        ("DROP TABLE kanjo.wallets", "42501"),
        ("TRUNCATE kanjo.wallets", "42501"),
        ("COPY wallets TO '/tmp/wallets'", "0A000"),
        ("CREATE EXTERNAL TABLE x STORED AS CSV LOCATION '/etc/passwd'", "42601"),
        ("WITH gone AS (DELETE FROM wallets RETURNING id) SELECT * FROM gone", "42501"),
        ("CALL mine()", "0A000"),
        ("SELECT * FROM wallets FOR UPDATE", "42501"),
        ("SELECT * FROM wallets FOR SYSTEM_TIME AS OF '1999-01-01'", "22023"),
        ("SELECT * FROM '/etc/passwd'", "42601"),
        ("SHOW nothing", "42704"),
        // Not among the differential cases: older updates of PostgreSQL 15 read it as `null`.
        ("SELECT jsonb '1' @@ '$ == $x'", "42704"),
    ];
    for (sql, expected) in cases {
        assert_eq!(code(&client, sql).await, expected, "{sql}");
    }
    assert_eq!(one(&client, "SELECT 1").await, "1", "the connection still works");
    client.batch_execute("BEGIN").await.unwrap();
    assert_eq!(code(&client, "SELECT * FROM nothing").await, "42P01");
    assert_eq!(code(&client, "SELECT 1").await, "25P02");
    client.batch_execute("ROLLBACK").await.unwrap();
    assert_eq!(one(&client, "SELECT 1").await, "1");
}

/// A long-running query that processes rows continuously.
const LONG: &str = "SELECT count(*) FROM generate_series(1, 100000000) a(x) \
                    CROSS JOIN generate_series(1, 100000000) b(y)";

#[tokio::test(flavor = "multi_thread")]
async fn statements_can_be_cancelled_and_time_out() {
    let limits = Limits { statement_timeout: Duration::from_millis(700), ..Limits::default() };
    let server = test_server(limits);
    let client = server.connect().await;
    assert_eq!(code(&client, LONG).await, "57014", "the statement times out");
    let cancel = client.cancel_token();
    let canceller = tokio::spawn(async move {
        tokio::time::sleep(Duration::from_millis(150)).await;
        cancel.cancel_query(tokio_postgres::NoTls).await.unwrap();
    });
    assert_eq!(code(&client, LONG).await, "57014");
    canceller.await.unwrap();
    assert_eq!(one(&client, "SELECT 1").await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn hostile_input_is_refused_and_the_server_survives() {
    let server = test_server(Limits::default());
    let client = server.connect().await;
    let giant = format!("SELECT '{}'", "x".repeat(5 << 20));
    assert_eq!(code(&client, &giant).await, "54000");
    let deep = format!("SELECT {}1{}", "(".repeat(5_000), ")".repeat(5_000));
    assert_eq!(code(&client, &deep).await, "54001");
    let nested = format!("SELECT {}1{}", "(SELECT ".repeat(2_000), ")".repeat(2_000));
    assert_eq!(code(&client, &nested).await, "54001");
    let long = format!("SELECT 1{}", " + 1".repeat(100_000));
    assert_eq!(code(&client, &long).await, "54001");
    let not = format!("SELECT {} true", "NOT ".repeat(100_000));
    assert_eq!(code(&client, &not).await, "54001");
    // Close to the operator limit.
    let long = format!("SELECT 1{}", " + 1".repeat(350));
    assert_eq!(one(&client, &long).await, "351");
    for garbage in
        [&[0u8; 64][..], &[0xff; 64], b"GET / HTTP/1.1\r\n\r\n", &[0, 0, 0, 8, 4, 210, 22, 47]]
    {
        let mut socket =
            tokio::net::TcpStream::connect(("127.0.0.1", server.port())).await.unwrap();
        socket.write_all(garbage).await.unwrap();
        let mut answer = Vec::new();
        let _ =
            tokio::time::timeout(Duration::from_millis(200), socket.read_to_end(&mut answer)).await;
    }
    assert_eq!(one(&client, "SELECT 1").await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn memory_is_bounded() {
    let limits = Limits { statement_memory_bytes_max: 4 << 20, ..Limits::default() };
    let server = test_server(limits);
    let client = server.connect().await;
    let sql = "SELECT count(DISTINCT (x * 7919) % 4999999) FROM generate_series(1, 5000000) a(x)";
    assert_eq!(code(&client, sql).await, "53200");
    assert_eq!(one(&client, "SELECT 1").await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_beyond_the_limit_are_refused() {
    let limits = Limits { connections_max: 200, ..Limits::default() };
    let server = test_server(limits);
    let mut idle = Vec::new();
    for _ in 0..200 {
        idle.push(server.connect().await);
    }
    let config = format!("host=127.0.0.1 port={} user=tester dbname=kanjo", server.port());
    let refused = tokio_postgres::connect(&config, tokio_postgres::NoTls).await;
    let refused = refused.err().unwrap();
    assert_eq!(refused.code().map(|code| code.code()), Some("53300"), "{refused:?}");
    assert_eq!(one(&idle[150], "SELECT count(*) FROM wallets").await, "20");
}
