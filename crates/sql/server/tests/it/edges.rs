//! Tests of COPY, and regression tests for edge cases found in review.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)] // Allowed in tests.

use crate::common;

use bytes::Bytes;
use common::node::Node;
use common::text::{code, count, lines, one};
use futures_util::{SinkExt as _, TryStreamExt as _};
use kanjo_sql_server::Limits;
use std::time::Duration;
use tokio_postgres::Client;

async fn run(client: &Client, sql: &str) {
    client.batch_execute(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
}

async fn copy_in(client: &Client, sql: &str, data: &str) -> Result<u64, tokio_postgres::Error> {
    let mut sink = Box::pin(client.copy_in::<_, Bytes>(sql).await?);
    for chunk in data.as_bytes().chunks(7) {
        sink.send(Bytes::copy_from_slice(chunk)).await?;
    }
    sink.as_mut().finish().await
}

async fn copy_out(client: &Client, sql: &str) -> String {
    let stream = client.copy_out(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    let chunks: Vec<Bytes> = stream.try_collect().await.unwrap();
    String::from_utf8(chunks.concat()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_copied_in_and_out() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    run(
        &alice,
        "CREATE TABLE t (id int PRIMARY KEY, name text, price numeric(8, 2), at timestamptz)",
    )
    .await;
    let csv = "id,name,price\n1,\"a,b\",1.5\n2,,\n3,\"\",7\n";
    let sql = "COPY t (id, name, price) FROM STDIN WITH (FORMAT csv, HEADER)";
    assert_eq!(copy_in(&alice, sql, csv).await.unwrap(), 3);
    assert_eq!(
        copy_in(&alice, "COPY t FROM STDIN", "4\tx\\ty\t\\N\t2026-01-31 12:00:00+00\n")
            .await
            .unwrap(),
        1
    );
    let out = copy_out(
        &alice,
        "COPY (SELECT id, name, price FROM t ORDER BY id) TO STDOUT WITH (FORMAT csv, HEADER)",
    )
    .await;
    assert_eq!(out, "id,name,price\n1,\"a,b\",1.50\n2,,\n3,\"\",7.00\n4,x\ty,\n");
    let text = copy_out(&alice, "COPY t TO STDOUT").await;
    run(
        &alice,
        "CREATE TABLE u (id int PRIMARY KEY, name text, price numeric(8, 2), at timestamptz)",
    )
    .await;
    assert_eq!(copy_in(&alice, "COPY u FROM STDIN", &text).await.unwrap(), 4);
    let differ = "SELECT count(*) FROM t JOIN u ON t.id = u.id
        WHERE (t.name IS NOT DISTINCT FROM u.name) AND (t.at IS NOT DISTINCT FROM u.at)";
    assert_eq!(one(&alice, differ).await, "4");
    for (data, expected) in
        [("9,x\n", "22P04"), ("x,y,1\n", "22P02"), ("1,again,1\n", "23505"), ("8,\"x", "22P04")]
    {
        let sql = "COPY t (id, name, price) FROM STDIN WITH (FORMAT csv)";
        let error = copy_in(&alice, sql, data).await.unwrap_err();
        assert_eq!(error.code().unwrap().code(), expected, "{data}");
    }
    assert_eq!(one(&alice, "SELECT count(*) FROM t").await, "4", "a failed COPY inserts nothing");
    assert_eq!(code(&alice, "COPY t (id, id) FROM STDIN").await, "42701");
    assert_eq!(code(&alice, "COPY t TO '/tmp/t'").await, "0A000");
    let bob = node.connect("bob").await;
    assert_eq!(code(&bob, "COPY t TO STDOUT").await, "42501");
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_has_a_binary_format_and_the_options_of_postgresql() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    run(&alice, "CREATE TABLE t (id int PRIMARY KEY, a text, b numeric(4, 1)); CREATE TABLE u (id int, a text, b numeric)").await;
    let sql = "COPY t FROM STDIN (FORMAT csv, HEADER match, DELIMITER ';', QUOTE '|', ESCAPE '\\', NULL '-', \
        FORCE_NOT_NULL (a), FORCE_NULL (b), FREEZE on)";
    assert_eq!(copy_in(&alice, sql, "id;a;b\r\n1;-;|-|\r\n2;|x\\|\n|;1.25").await.unwrap(), 2);
    let error = copy_in(&alice, sql, "id;a;b\n3;;1\n4;;1000\n").await.unwrap_err();
    let error = error.as_db_error().unwrap();
    assert_eq!((error.code().code(), error.where_()), ("22003", Some("COPY t, line 3")));
    assert_eq!(copy_in(&alice, sql, "id;b;a\n").await.unwrap_err().code().unwrap().code(), "22P04");

    let binary: Vec<Bytes> =
        alice.copy_out("COPY t TO STDOUT BINARY").await.unwrap().try_collect().await.unwrap();
    let mut sink = Box::pin(alice.copy_in("COPY u FROM STDIN (FORMAT binary)").await.unwrap());
    sink.send(Bytes::from(binary.concat())).await.unwrap();
    assert_eq!(sink.as_mut().finish().await.unwrap(), 2);
    let quoted =
        copy_out(&alice, "COPY (TABLE u ORDER BY id) TO STDOUT WITH CSV HEADER FORCE QUOTE a, b")
            .await;
    assert_eq!(quoted, "id,a,b\n1,\"-\",\n2,\"x|\n\",\"1.3\"\n");
    for (options, expected) in
        [("(QUOTE 'x')", "0A000"), ("(DELIMITER 'a')", "22023"), ("(HEADER, HEADER)", "42601")]
    {
        assert_eq!(code(&alice, &format!("COPY t TO STDOUT {options}")).await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn now_advances_between_statements() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    run(&alice, "CREATE TABLE t (id int PRIMARY KEY, at timestamptz)").await;
    run(&alice, "INSERT INTO t VALUES (1, now())").await;
    tokio::time::sleep(Duration::from_millis(5)).await;
    run(&alice, "INSERT INTO t VALUES (2, now())").await;
    assert_eq!(
        one(&alice, "SELECT (SELECT at FROM t WHERE id = 2) > (SELECT at FROM t WHERE id = 1)")
            .await,
        "t"
    );
    assert_eq!(one(&alice, "SELECT max(at) <= now() FROM t").await, "t");
}

#[tokio::test(flavor = "multi_thread")]
async fn subqueries_of_a_write_read_the_tables_that_they_name() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    run(
        &alice,
        "CREATE TABLE t (id int PRIMARY KEY, a int, b int); CREATE TABLE other (a int PRIMARY KEY)",
    )
    .await;
    run(
        &alice,
        "INSERT INTO t VALUES (1, 1, 1), (2, 2, 2), (3, 3, 3); INSERT INTO other VALUES (70)",
    )
    .await;
    let counted = "INSERT INTO t VALUES (4, 4, 4) RETURNING (SELECT count(*) FROM t)";
    assert_eq!(lines(&alice, counted).await, ["3"], "a statement does not see its own changes");
    let both = "INSERT INTO t VALUES (1, 0, 0) ON CONFLICT (id)
        DO UPDATE SET a = (SELECT max(a) FROM other), b = (SELECT max(b) FROM t) + excluded.id RETURNING a, b";
    assert_eq!(lines(&alice, both).await, ["70|5"]);
    assert_eq!(count(&alice, "UPDATE t SET a = 0, b = 0").await, 4, "the same value twice");
    assert_eq!(count(&alice, "UPDATE t SET a = id, b = id").await, 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn excessive_statements_and_portals_are_refused() {
    let limits = Limits { uncommitted_bytes_max: 1 << 20, ..Limits::default() };
    let node = Node::with(Limits { statement_memory_bytes_max: 2 << 20, ..limits });
    let alice = node.connect("alice").await;
    let mut bomb = "WITH c0 AS (SELECT 1 AS x)".to_owned();
    for number in 1..12 {
        let before = number - 1;
        bomb.push_str(&format!(", c{number} AS (SELECT x FROM c{before}"));
        (0..6).for_each(|_| bomb.push_str(&format!(" UNION ALL SELECT x FROM c{before}")));
        bomb.push(')');
    }
    bomb.push_str(" SELECT count(*) FROM c11");
    assert_eq!(code(&alice, &bomb).await, "53200");
    run(&alice, "CREATE TABLE t (id bigint PRIMARY KEY)").await;
    let many = "INSERT INTO t SELECT x FROM generate_series(1, 1000000000) a(x)";
    assert_eq!(code(&alice, many).await, "54000");
    // Exceed the limit of 64 portals.
    let sql = "SELECT x FROM generate_series(1, 10) a(x)";
    let mut other = node.connect("alice").await;
    let transaction = other.transaction().await.unwrap();
    let statement = transaction.prepare(sql).await.unwrap();
    let mut portals = Vec::new();
    let refused = loop {
        match transaction.bind(&statement, &[]).await {
            Ok(portal) => portals.push(portal),
            Err(error) => break error,
        }
        assert!(portals.len() < 100);
    };
    assert_eq!(refused.code().unwrap().code(), "54000");
    assert_eq!(one(&alice, "SELECT 1").await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn views_are_validated_at_creation_and_respect_privileges() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    assert_eq!(code(&alice, "CREATE VIEW v AS SELECT * FROM nowhere").await, "42P01");
    run(&alice, "CREATE VIEW quotes AS SELECT 'a''''b' AS x").await;
    assert_eq!(one(&alice, "TABLE quotes").await, "a''b");
    run(&alice, "CREATE TABLE t (id int PRIMARY KEY, secret text); INSERT INTO t VALUES (1, 'x')")
        .await;
    run(&alice, "CREATE VIEW v AS SELECT id FROM t; GRANT SELECT ON v TO bob").await;
    let bob = node.connect("bob").await;
    let prepared = bob.prepare("SELECT id FROM v").await.unwrap();
    assert_eq!(
        bob.query(&prepared, &[]).await.unwrap().len(),
        1,
        "the view reads with its owner's privileges"
    );
    assert_eq!(code(&bob, "SELECT * FROM t").await, "42501");
    let known = "SELECT count(*) FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0";
    assert_eq!(one(&bob, known).await, "2", "the catalog also describes unreadable tables");
    run(&alice, "REVOKE SELECT ON v FROM bob").await;
    let refused = bob.query(&prepared, &[]).await.unwrap_err();
    assert_eq!(refused.code().unwrap().code(), "42501");
    assert_eq!(code(&alice, "DROP TABLE t").await, "2BP01");
    run(&alice, "DROP TABLE t CASCADE").await;
    let names = "SELECT count(*) FROM information_schema.columns WHERE table_name = 'wallets'";
    assert_ne!(one(&alice, names).await, "0");
    assert_eq!(code(&alice, "SELECT * FROM v").await, "42P01");
}

#[tokio::test(flavor = "multi_thread")]
async fn cascading_deletes_follow_long_chains() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    run(
        &alice,
        "CREATE TABLE chain (id int PRIMARY KEY, up int REFERENCES chain ON DELETE CASCADE)",
    )
    .await;
    run(
        &alice,
        "CREATE TABLE tag (id int PRIMARY KEY, chain int REFERENCES chain ON DELETE SET NULL)",
    )
    .await;
    run(&alice, "INSERT INTO chain VALUES (0, NULL); INSERT INTO chain SELECT x, x - 1 FROM generate_series(1, 60) a(x)").await;
    run(&alice, "INSERT INTO tag VALUES (1, 59), (2, NULL)").await;
    run(&alice, "DELETE FROM chain WHERE id = 0").await;
    assert_eq!(one(&alice, "SELECT count(*) FROM chain").await, "0");
    assert_eq!(lines(&alice, "SELECT id, chain FROM tag ORDER BY id").await, ["1|", "2|"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn role_and_read_only_settings_are_not_ignored() {
    let node = Node::with(Limits { prepared_max: 20, ..Limits::default() });
    let alice = node.connect("alice").await;
    run(&alice, "CREATE TABLE t (id int PRIMARY KEY)").await;
    assert_eq!(code(&alice, "SET ROLE bob").await, "0A000");
    assert_eq!(one(&alice, "SELECT current_user").await, "alice");
    run(&alice, "SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY").await;
    assert_eq!(code(&alice, "INSERT INTO t VALUES (1)").await, "25006");
    assert_eq!(code(&alice, "INSERT INTO t VALUES (1); INSERT INTO t VALUES (2)").await, "25006");
    assert_eq!(one(&alice, "SHOW transaction_read_only").await, "on");
    run(&alice, "BEGIN READ WRITE; INSERT INTO t VALUES (9); ROLLBACK").await;
    assert_eq!(code(&alice, "CALL nothing(1)").await, "0A000");
    // All statements of one message run in the transaction that began with the first.
    let both = "SET SESSION CHARACTERISTICS AS TRANSACTION READ WRITE; INSERT INTO t VALUES (1)";
    assert_eq!(code(&alice, both).await, "25006");
    run(&alice, "SET SESSION CHARACTERISTICS AS TRANSACTION READ WRITE").await;
    run(&alice, "INSERT INTO t VALUES (1)").await;
    // Several statements in one message form one transaction.
    assert_eq!(code(&alice, "INSERT INTO t VALUES (2); INSERT INTO t VALUES (1)").await, "23505");
    assert_eq!(one(&alice, "SELECT count(*) FROM t").await, "1");
    // Closed prepared statements do not count towards the limit.
    for id in 10..60i32 {
        let statement = alice.prepare("SELECT id FROM t WHERE id = $1").await.unwrap();
        if id % 25 == 0 {
            assert_eq!(alice.query(&statement, &[&id]).await.unwrap().len(), 0);
        }
    }
}
