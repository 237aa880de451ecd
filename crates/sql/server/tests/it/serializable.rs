//! Serializability tests; see [`common::histories`].

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)] // Allowed in tests.

use crate::common;
use crate::histories;
use crate::mirror::{payments, submit};

use common::node::{Node, USERS};
use common::text::{code, count, one};
use histories::{TABLES, TransactionLog, edges, run, topological_order};
use kanjo_types::Operation;
use kanjo_types::label::LabelTarget;
use std::collections::BTreeMap;

const CLIENTS: usize = 6;
const TRANSACTIONS_PER_CLIENT: u64 = 25;

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_transactions_are_serializable() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    alice.batch_execute(TABLES).await.unwrap();
    let mut clients = Vec::new();
    for role in USERS.into_iter().cycle().take(CLIENTS) {
        clients.push(node.connect(role).await);
    }
    let history = run(clients, TRANSACTIONS_PER_CLIENT).await;
    let committed = history.committed.len();
    assert!(committed > 30, "only {committed} committed");
    assert!(history.unknown.is_empty(), "{:?}", history.unknown);
    history.check(&alice).await;
}

/// Runs two overlapping transactions on two servers, commits the second first, and returns whether
/// the first commits.
async fn both_commit([node, remote]: [&Node; 2], first: &str, second: &str) -> bool {
    let (client, other) = (node.connect("alice").await, remote.connect("alice").await);
    client.batch_execute(&format!("BEGIN ISOLATION LEVEL SERIALIZABLE; {first}")).await.unwrap();
    other.batch_execute(second).await.unwrap();
    let committed = client.batch_execute("COMMIT").await;
    committed
        .inspect_err(|error| assert_eq!(error.code().unwrap().code(), "40001", "{first}"))
        .is_ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn index_searches_conflict_only_with_rows_that_enter_or_leave_their_range() {
    let node = Node::start();
    let tables = "
        CREATE TABLE t (id int PRIMARY KEY, ref text UNIQUE, due date, amount numeric DEFAULT 0);
        CREATE INDEX ON t (due);
        CREATE TABLE log (n bigint);
        INSERT INTO t SELECT n, 'R' || n, date '2026-01-01' + n FROM generate_series(1, 300) n";
    node.connect("alice").await.batch_execute(tables).await.unwrap();
    let remote = node.second_server();
    let pay =
        |reference: &str| format!("UPDATE t SET amount = amount + 1 WHERE ref = '{reference}'");
    let log = |filter: &str| format!("INSERT INTO log SELECT count(*) FROM t WHERE {filter}");
    let january = log("due BETWEEN '2026-01-10' AND '2026-01-20'");
    for (first, second, commits) in [
        (pay("R77"), pay("R78"), true),
        (pay("R77"), pay("R77"), false),
        (log("ref = 'new'"), "INSERT INTO t VALUES (301, 'other')".to_owned(), true),
        (log("ref = 'new'"), "INSERT INTO t VALUES (302, 'new')".to_owned(), false),
        (log("ref = 'new'"), "UPDATE t SET ref = 'old' WHERE id = 302".to_owned(), false),
        (january.clone(), "UPDATE t SET due = '2026-01-21' WHERE id = 200".to_owned(), true),
        (january.clone(), "UPDATE t SET due = '2026-01-20' WHERE id = 200".to_owned(), false),
        (january.clone(), "DELETE FROM t WHERE id = 12".to_owned(), false),
        (log("amount > 100"), pay("R1"), false),
        (january, "ALTER TABLE t ADD note text".to_owned(), false),
        ("TRUNCATE t".to_owned(), "INSERT INTO t VALUES (303)".to_owned(), false),
    ] {
        assert_eq!(
            both_commit([&node, &remote], &first, &second).await,
            commits,
            "{first}; {second}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_for_an_order_number_conflicts_only_with_the_payment_that_takes_it() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    alice.batch_execute("CREATE TABLE log (n bigint)").await.unwrap();
    let log = "BEGIN ISOLATION LEVEL SERIALIZABLE;
        INSERT INTO log SELECT count(*) FROM external_ids WHERE external_id = 'order-2'";
    for (taken, commits) in [("order-1", true), ("order-2", false), ("order-3", true)] {
        alice.batch_execute(log).await.unwrap();
        let (target, external_id) = (LabelTarget::Operation(0), Some(taken.into()));
        let label =
            Operation::Label { target, external_id, category: None, metadata: Default::default() };
        submit(&node, [payments(&node, 1), vec![label]].concat());
        let refusal = alice.batch_execute("COMMIT").await.err();
        let state = refusal.as_ref().map(|it| it.code().unwrap().code());
        assert_eq!(state, (!commits).then_some("40001"), "{taken}");
    }
    assert_eq!(one(&alice, "SELECT string_agg(n::text, ' ' ORDER BY n) FROM log").await, "0 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_through_a_view_of_a_hidden_table_is_serializable() {
    let node = Node::start();
    let (alice, bob) = (node.connect("alice").await, node.connect("bob").await);
    let view =
        "CREATE TABLE t (id int PRIMARY KEY, ref text UNIQUE); CREATE VIEW v AS SELECT * FROM t;
        GRANT SELECT ON v TO bob";
    alice.batch_execute(view).await.unwrap();
    bob.batch_execute("CREATE TABLE log (n bigint)").await.unwrap();
    let log = "INSERT INTO log SELECT count(*) FROM v WHERE ref = 'a'";
    assert_eq!(count(&bob, log).await, 1);
    bob.batch_execute(&format!("BEGIN ISOLATION LEVEL SERIALIZABLE; {log}")).await.unwrap();
    count(&alice, "INSERT INTO t VALUES (1, 'a')").await;
    assert_eq!(code(&bob, "COMMIT").await, "40001");
    assert_eq!(one(&bob, "SELECT count(*) FROM log").await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_constraint_that_is_lost_in_a_race_is_named_or_retried() {
    let node = Node::start();
    let remote = node.second_server();
    let (client, other) = (node.connect("alice").await, remote.connect("alice").await);
    let tables = "CREATE TABLE t (id int PRIMARY KEY, k text UNIQUE); INSERT INTO t VALUES (9);
        CREATE TABLE u (a int UNIQUE, b int UNIQUE REFERENCES t)";
    client.batch_execute(tables).await.unwrap();
    for (first, second, expected) in [
        (
            "INSERT INTO t VALUES (1, 'a')",
            "INSERT INTO t VALUES (1, 'b')",
            ("23505", Some("t_pkey")),
        ),
        (
            "INSERT INTO t VALUES (2, 'c')",
            "INSERT INTO t VALUES (3, 'c')",
            ("23505", Some("t_k_key")),
        ),
        ("INSERT INTO u VALUES (1)", "INSERT INTO u VALUES (1)", ("40001", None)),
        ("INSERT INTO u VALUES (2, 9)", "DELETE FROM t WHERE id = 9", ("40001", None)),
    ] {
        client.batch_execute(&format!("BEGIN; {first}")).await.unwrap();
        other.batch_execute(second).await.unwrap();
        let error = client.batch_execute("COMMIT").await.unwrap_err();
        let error = error.as_db_error().unwrap();
        assert_eq!((error.code().code(), error.constraint()), expected, "{first}");
    }
}

#[test]
fn the_checker_detects_write_skew() {
    let skew = |id, read: i64, write: i64| TransactionLog {
        id,
        reads: [(read, 0), (write, 0)].into(),
        writes: [(write, id)].into(),
        ..TransactionLog::default()
    };
    let all: BTreeMap<i64, TransactionLog> = [(1, skew(1, 0, 1)), (2, skew(2, 1, 0))].into();
    assert!(topological_order(&all, &edges(&all)).is_err());
    let all: BTreeMap<i64, TransactionLog> = [(1, skew(1, 0, 1)), (2, skew(2, 2, 0))].into();
    assert_eq!(topological_order(&all, &edges(&all)).unwrap(), [1, 2]);
}
