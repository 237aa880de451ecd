//! Serializability tests; see [`common::histories`].

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)] // Allowed in tests.

use crate::common;
use crate::histories;

use common::node::{Node, USERS};
use histories::{TABLES, TransactionLog, edges, run, topological_order};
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
