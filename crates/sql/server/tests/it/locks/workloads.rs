//! Concurrent clients that never retry, as ORMs do not.

use super::{check_no_failure_is_recorded, run};
use crate::common::node::{FIRST_BALANCE, Node};
use crate::common::text::{code, lines, one};
use futures_util::future::join_all;
use kanjo_sql_server::Limits;
use tokio_postgres::Client;

const CLIENTS: usize = 6;
const ROUNDS: usize = 5;

/// Runs the rounds of all clients. `work` gets a number that is unique to the call.
async fn together(node: &Node, work: impl AsyncFn(&Client, usize)) {
    let work = &work;
    let client = async |number| {
        let client = node.connect("alice").await;
        for round in 0..ROUNDS {
            work(&client, round * CLIENTS + number).await;
        }
    };
    join_all((0..CLIENTS).map(client)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_job_of_a_growing_queue_is_paid_once() {
    let node = Node::start();
    let (alice, from, to) = (node.connect("alice").await, node.wallet("alice"), node.wallet("bob"));
    let jobs =
        "CREATE TABLE jobs (id serial PRIMARY KEY, priority int DEFAULT 0, runs int DEFAULT 0);
        INSERT INTO jobs (priority) SELECT g % 3 FROM generate_series(1, 10) g";
    run(&alice, jobs).await;
    let next = "SELECT id FROM jobs WHERE runs = 0 ORDER BY priority, id LIMIT 1 FOR UPDATE";
    together(&node, async |client, _| {
        run(client, "INSERT INTO jobs DEFAULT VALUES; COMMIT; BEGIN").await;
        let id: i32 = client.query_one(&format!("{next} SKIP LOCKED"), &[]).await.unwrap().get(0);
        run(client, &format!("SELECT kanjo.pay('{from}', '{to}', 'JPY', 1)")).await;
        run(client, &format!("UPDATE jobs SET runs = runs + 1 WHERE id = {id}; COMMIT")).await;
    })
    .await;
    together(&node, async |client, _| {
        let id =
            one(client, &format!("INSERT INTO jobs DEFAULT VALUES; COMMIT; BEGIN; {next}")).await;
        run(client, &format!("UPDATE jobs SET runs = runs + 1 WHERE id = {id}; COMMIT")).await;
    })
    .await;
    let runs = "SELECT runs, count(*) FROM jobs GROUP BY 1 ORDER BY 1";
    assert_eq!(lines(&alice, runs).await, ["0|10", "1|60"]);
    assert_eq!(node.balance(&alice, "bob").await, FIRST_BALANCE + 30);
    check_no_failure_is_recorded(&alice).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hot_rows_upserts_and_new_tables_fail_no_transaction() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    let tables =
        "CREATE TABLE branches (id int PRIMARY KEY, total int); INSERT INTO branches VALUES (1, 0);
        CREATE TABLE visits (page text UNIQUE, n int, branch int REFERENCES branches)";
    run(&alice, tables).await;
    together(&node, async |client, number| {
        let work = format!(
            "BEGIN; INSERT INTO visits VALUES ('p{}', 1, 1) ON CONFLICT (page) DO UPDATE SET n = visits.n + 1;
             CREATE TABLE t{number} (id serial PRIMARY KEY); INSERT INTO t{number} DEFAULT VALUES;
             UPDATE branches SET total = total + 1; SELECT total FROM branches; COMMIT;
             BEGIN; CREATE VIEW v{number} AS SELECT id FROM t{number}; COMMIT",
            number / 3
        );
        run(client, &work).await;
        assert_eq!(one(client, &format!("SELECT id FROM v{number}")).await, "1");
    })
    .await;
    let totals = "SELECT count(*), sum(n), (SELECT total FROM branches) FROM visits";
    assert_eq!(lines(&alice, totals).await, ["10|30|30"]);
    check_no_failure_is_recorded(&alice).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn simultaneous_conflicting_commits_are_not_submitted() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    run(&alice, "CREATE TABLE t (n bigint)").await;
    let count = "INSERT INTO t SELECT count(*) FROM t";
    together(&node, async |client, _| {
        run(client, "SET default_transaction_isolation = serializable").await;
        run(client, count).await;
    })
    .await;
    assert_eq!(one(&alice, "SELECT count(DISTINCT n) FROM t").await, "30");
    check_no_failure_is_recorded(&alice).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_lock_serves_as_a_mutex_on_two_servers() {
    let node = Node::start();
    let (alice, remote) = (node.connect("alice").await, node.second_server());
    run(&alice, "CREATE TABLE mutex AS SELECT 1 AS n; CREATE TABLE t (n bigint)").await;
    let work = async |client: &Client, _: usize| {
        let count =
            "BEGIN; SELECT FROM mutex FOR UPDATE; INSERT INTO t SELECT count(*) FROM t; COMMIT";
        while let Err(error) = client.batch_execute(count).await {
            assert_eq!(error.code().unwrap().code(), "40001");
            run(client, "ROLLBACK").await;
        }
    };
    tokio::join!(together(&node, &work), together(&remote, &work));
    assert_eq!(one(&alice, "SELECT count(DISTINCT n) FROM t").await, "60");
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_holders_do_not_fail_for_reading_what_this_server_changes() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    run(&alice, "CREATE TABLE t (n bigint)").await;
    together(&node, async |client, number| {
        let lock = format!("SELECT pg_advisory_xact_lock({number})");
        run(client, &format!("BEGIN; {lock}; INSERT INTO t SELECT count(*) FROM t; COMMIT")).await;
    })
    .await;
    check_no_failure_is_recorded(&alice).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_timeout_in_a_lock_wait_says_so() {
    let node = Node::start();
    let (holder, waiter) = (node.connect("alice").await, node.connect("alice").await);
    run(&holder, "SELECT pg_advisory_lock(1)").await;
    run(&waiter, "SET statement_timeout = 2000").await;
    let error = waiter.batch_execute("SELECT pg_advisory_lock(1)").await.unwrap_err();
    assert!(error.as_db_error().unwrap().hint().unwrap().contains("lock"), "{error:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_writer_waits_for_the_lease_of_a_large_commit() {
    let node = Node::start();
    let (loader, writer) = (node.connect("alice").await, node.connect("alice").await);
    run(&loader, "CREATE TABLE t (id int PRIMARY KEY)").await;
    run(&loader, "BEGIN; INSERT INTO t SELECT generate_series(1, 8200)").await;
    let write = async {
        for id in 0..10 {
            run(&writer, &format!("BEGIN; INSERT INTO t VALUES (-{id}); COMMIT")).await;
        }
    };
    tokio::join!(run(&loader, "COMMIT"), write);
    assert_eq!(one(&writer, "SELECT count(*) FROM t").await, "8210");
}

#[tokio::test(flavor = "multi_thread")]
async fn row_locks_count_against_the_memory_limit() {
    let node = Node::with(Limits { uncommitted_bytes_max: 512 << 10, ..Limits::default() });
    let alice = node.connect("alice").await;
    run(&alice, "CREATE TABLE t (n int)").await;
    for _ in 0..2 {
        run(&alice, "INSERT INTO t SELECT generate_series(1, 2000)").await;
    }
    let all = "SELECT count(*) FROM (SELECT FROM t FOR UPDATE) s";
    assert_eq!(code(&alice, all).await, "54000");
    assert_eq!(
        one(&alice, "SELECT count(*) FROM (SELECT FROM t LIMIT 2000 FOR UPDATE) s").await,
        "2000"
    );
    assert_eq!(one(&alice, &format!("LOCK t IN EXCLUSIVE MODE; {all}")).await, "4000");
}
