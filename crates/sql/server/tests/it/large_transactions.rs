//! Tests of transactions that do not fit into one ledger transaction, and of DDL mixed with DML.

use crate::common::node::{FIRST_BALANCE, Node};
use crate::common::text::{code, count, lines, one};
use std::collections::BTreeSet;
use tokio_postgres::Client;

async fn run(client: &Client, sql: &str) {
    client.batch_execute(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
}

/// Returns a statement that inserts 48 rows of 60,000 bytes, which exceed one ledger transaction.
fn bulk(table: &str) -> String {
    format!(
        "INSERT INTO {table} (id, pad) SELECT n, repeat('x', 60000) FROM generate_series(1, 48) n"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_fit_a_replay_window_below_the_default_validity() {
    let node = Node::with_replay_window(100_000);
    let alice = node.connect("alice").await;
    run(&alice, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)").await;
    assert_eq!(one(&alice, "SELECT id FROM t").await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_see_all_of_a_large_transaction_or_nothing() {
    let node = Node::start();
    let (alice, reader) = (node.connect("alice").await, node.connect("alice").await);
    run(&alice, "CREATE TABLE t (id int PRIMARY KEY, n int UNIQUE, pad text)").await;
    let (from, to) = (node.wallet("alice"), node.wallet("bob"));
    let mut seen = BTreeSet::new();
    let state = format!(
        "SELECT count(*), count(n), (SELECT balance_minor - {FIRST_BALANCE} FROM wallet_states WHERE wallet = '{to}') FROM t"
    );
    let pay = format!("SELECT kanjo.pay('{from}', '{to}', 'JPY', 1)");
    let writes = async {
        for change in [bulk("t"), "UPDATE t SET n = id".to_owned(), "TRUNCATE t".to_owned()] {
            run(&alice, &format!("BEGIN; {change}; {pay}; COMMIT")).await;
        }
    };
    let reads = async {
        while !seen.contains("0|0|3") {
            seen.extend(lines(&reader, &state).await);
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    tokio::join!(writes, reads);
    assert!(
        seen.iter().all(|state| ["0|0|0", "48|0|1", "48|48|2", "0|0|3"].contains(&&**state)),
        "{seen:?}"
    );
    assert_eq!(count(&alice, "INSERT INTO t VALUES (1, 1)").await, 1);
    drop((alice, reader));
    assert!(node.audit().ok);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_transaction_that_fails_at_its_end_leaves_nothing_behind() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    run(&alice, "CREATE TABLE t (id int PRIMARY KEY, pad text); INSERT INTO t VALUES (0, 'old')")
        .await;
    let (from, to) = (node.wallet("alice"), node.wallet("bob"));
    let overdraw = format!("SELECT kanjo.pay('{from}', '{to}', 'JPY', {FIRST_BALANCE} + 1)");
    let ddl = "UPDATE t SET pad = 'new'; ALTER TABLE t ADD n serial; CREATE TABLE u (id int REFERENCES t)";
    run(&alice, &format!("BEGIN; {ddl}; {}; {overdraw}", bulk("t"))).await;
    assert_eq!(code(&alice, "COMMIT").await, "KJ012");
    assert_eq!(lines(&alice, "SELECT * FROM t").await, ["0|old"]);
    assert_eq!(code(&alice, "SELECT * FROM u").await, "42P01");
    run(&alice, &format!("BEGIN; {ddl}; {}; COMMIT", bulk("t"))).await;
    assert_eq!(lines(&alice, "SELECT count(*), max(n) FROM t").await, ["49|49"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn ddl_and_dml_commit_in_any_order_in_one_step_or_several() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    for size in ["SELECT 1", &bulk("big")] {
        let setup = "DROP TABLE IF EXISTS a, b, c, big CASCADE; DROP VIEW IF EXISTS v;
            CREATE TABLE a (id int PRIMARY KEY, code text UNIQUE); INSERT INTO a VALUES (1, '7'), (2, '8');
            CREATE TABLE b (a int REFERENCES a); INSERT INTO b VALUES (2);
            CREATE TABLE big (id int, pad text)";
        run(&alice, setup).await;
        let migration = "
            CREATE TABLE c (x int); INSERT INTO c VALUES (1); DROP TABLE c;
            DROP TABLE b; DELETE FROM a WHERE id = 2;
            INSERT INTO a VALUES (3, '9'); ALTER TABLE a ALTER code TYPE bigint USING code::bigint * 2;
            ALTER TABLE a ADD gone int DEFAULT 5; INSERT INTO a VALUES (4, 1, 6); ALTER TABLE a DROP gone;
            ALTER TABLE a RENAME TO b;
            CREATE TABLE a (id serial, code bigint REFERENCES b (code)); INSERT INTO a (code) VALUES (14), (18);
            ALTER TABLE a ADD PRIMARY KEY (id); COMMENT ON TABLE a IS 'new'; GRANT SELECT ON a TO bob;
            CREATE VIEW v AS SELECT a.id, b.id AS other FROM a JOIN b USING (code)";
        run(&alice, &format!("BEGIN; {migration}; {size}; COMMIT")).await;
        assert_eq!(lines(&alice, "SELECT * FROM b ORDER BY id").await, ["1|14", "3|18", "4|1"]);
        assert_eq!(lines(&alice, "SELECT * FROM v ORDER BY id").await, ["1|1", "2|3"]);
        assert_eq!(one(&alice, "INSERT INTO a (code) VALUES (1) RETURNING id").await, "3");
        assert_eq!(code(&alice, "DELETE FROM b").await, "23503");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_transaction_conflicts_like_any_other_and_needs_the_right_to_lock() {
    let node = Node::start();
    let (alice, bob) = (node.connect("alice").await, node.connect("bob").await);
    run(&alice, "CREATE TABLE t (id int PRIMARY KEY, pad text); GRANT INSERT ON t TO bob").await;
    assert_eq!(code(&bob, &bulk("t")).await, "42501");
    run(
        &alice,
        &format!("BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT count(*) FROM t; {}", bulk("t")),
    )
    .await;
    run(&bob, "INSERT INTO t VALUES (100)").await;
    assert_eq!(code(&alice, "COMMIT").await, "40001");
    assert_eq!(one(&alice, "SELECT count(*) FROM t").await, "1");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: cargo xtask e2e sql"]
async fn a_million_rows_are_loaded_constrained_and_searched() {
    let statement_timeout = std::time::Duration::from_mins(10);
    let node = Node::with(kanjo_sql_server::Limits { statement_timeout, ..Default::default() });
    let alice = node.connect("alice").await;
    for statement in [
        "CREATE TABLE branches (id int PRIMARY KEY, total bigint); INSERT INTO branches VALUES (1, 0)",
        "CREATE TABLE t (id int, ref text, branch int, amount bigint)",
        "INSERT INTO t SELECT n, 'R' || n, 1, 1 FROM generate_series(1, 1000000) n",
        "ALTER TABLE t ADD PRIMARY KEY (id), ADD UNIQUE (ref), ADD CHECK (amount > 0),
            ADD FOREIGN KEY (branch) REFERENCES branches",
        "UPDATE t SET amount = 2 WHERE ref = 'R77'",
        "UPDATE branches SET total = (SELECT sum(amount) FROM t)",
    ] {
        run(&alice, statement).await;
    }
    assert_eq!(one(&alice, "SELECT total FROM branches").await, "1000001");
    assert_eq!(code(&alice, "INSERT INTO t VALUES (0, 'R999999', 1, 1)").await, "23505");
}
