//! Tests of retired rows in SQL: they leave the store, and queries still find them.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)] // Allowed in tests.

use crate::common::mirror::Target;
use crate::common::node::{Node, key};
use crate::common::text::{lines, one};
use kanjo_api::SubmitOutcome;
use kanjo_client::{Client, TransactionBuilder};
use kanjo_node::clock::{Clock, Reading, SystemClock};
use kanjo_proof::{Fact, ProofFile};
use kanjo_sql_mirror::{Options, Partitioning};
use kanjo_store::disk::RealDisk;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::row::{RowChange, Value};
use kanjo_types::transaction::Reserve;
use kanjo_types::{Amount, Operation, PendingId, RelationId, TokenId, TransactionId};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The system's clocks, ahead by some milliseconds.
#[derive(Default)]
struct ClockAhead(AtomicU64);

impl Clock for ClockAhead {
    fn read(&self) -> Reading {
        let (now, ahead_ms) = (SystemClock.read(), self.0.load(Ordering::Relaxed));
        Reading { wall_ms: now.wall_ms + ahead_ms, monotonic_ms: now.monotonic_ms + ahead_ms }
    }

    fn boot_id(&self) -> Option<String> {
        SystemClock.boot_id()
    }
}

/// Alice's way to the ledger once its clock is ahead of the SQL server's.
struct Writer<'a>(&'a Node, Client, Arc<ClockAhead>);

impl Writer<'_> {
    fn run(&self, operations: Vec<Operation>) -> (TransactionId, u64) {
        let Self(node, client, clock) = self;
        let (chain, alice) = (node.genesis().chain_id(), node.genesis().user_id("alice").unwrap());
        let draft = TransactionBuilder::new(chain, alice).at(clock.read().wall_ms);
        match client.submit(&draft.operations(operations).sign(&key(1)).unwrap()).unwrap() {
            SubmitOutcome::Recorded { id, height, result, .. } if result.is_ok() => (id, height),
            outcome => panic!("{outcome:?}"),
        }
    }

    fn hold(&self, count: usize) -> (TransactionId, u64) {
        let reserve = Operation::Reserve(Reserve {
            token: TokenId(1),
            from: self.0.wallet("alice"),
            to: self.0.wallet("bob"),
            amount: Amount(7),
            expires_ms: self.2.read().wall_ms + 3_600_000,
            agent: self.0.genesis().user_id("alice"),
            linked: false,
            reference: String::new(),
            tolerance: Amount::ZERO,
        });
        self.run(vec![reserve; count])
    }

    fn insert(&self, id: i64, note: &str) -> u64 {
        let relation = RelationId(1);
        let definition = self.1.record(Table::Relations, RowKey::relation(relation)).unwrap().hash;
        let values = vec![Value::Integer(id), Value::Text(note.to_owned())];
        let changes = vec![RowChange::Insert { values }];
        self.run(vec![Operation::Write { relation, definition, changes }]).1
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retired_rows_leave_the_store_and_stay_in_the_history() {
    let (mut node, clock) = (Node::start(), Arc::new(ClockAhead::default()));
    let config = node.stop_node();
    node.node = Some(kanjo_node::start_with(config, Arc::new(RealDisk), clock.clone()).unwrap());
    let writer = Writer(&node, Client::new(&node.url()).unwrap(), Arc::clone(&clock));
    let alice = node.connect("alice").await;
    alice.batch_execute("CREATE TABLE notes (id int PRIMARY KEY, note text)").await.unwrap();
    alice.batch_execute("INSERT INTO notes VALUES (1, 'old'), (2, 'gone')").await.unwrap();
    let (placed, early) = writer.hold(1);
    let hold = PendingId::derive(placed, 0, 0);
    writer.run(vec![Operation::Post { pending: hold, amount: None, keep_rest: false }]);
    alice.batch_execute("DELETE FROM notes").await.unwrap();
    let lookup = format!("SELECT status FROM pending_payments WHERE id = '{hold}'");
    let reader = node.connect("alice").await;
    reader.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY").await.unwrap();
    assert_eq!(one(&reader, &lookup).await, "posted");

    let postgres = kanjo_testing::postgres::Postgres::start();
    let target = Target::new(&postgres, "target", &node).await;
    let mirror =
        target.start_with(Options { partitioning: Some(Partitioning::Day), ..Options::default() });
    target.wait(&node);

    clock.0.store(3 * 86_400_000, Ordering::Relaxed);
    writer.hold(800);
    writer.insert(3, "c");
    let between = writer.insert(4, "d");
    let late = writer.insert(1, "new");
    let (second, genesis) = (node.second_server(), node.genesis().clone());
    for (server, sql) in [(&node, alice), (&second, second.connect("alice").await)] {
        let totals = "SELECT status, count(*) FROM pending_payments GROUP BY 1 ORDER BY 1";
        let past = totals.replace("GROUP", &format!("FOR SYSTEM_TIME AS OF {between} GROUP"));
        for query in [totals, &past] {
            sql.batch_execute("SET kanjo.include_retired = off").await.unwrap();
            assert_eq!(lines(&sql, query).await, ["open|800"]);
            sql.batch_execute("RESET kanjo.include_retired").await.unwrap();
            assert_eq!(lines(&sql, query).await, ["open|800", "posted|1"]);
        }
        assert_eq!(one(&sql, &lookup).await, "posted");
        let never = lookup.replace(&hold.to_string(), &PendingId([9; 16]).to_string());
        assert!(lines(&sql, &never).await.is_empty());
        let versions = lookup.replace("FROM ", "FROM kanjo_history.") + " ORDER BY version";
        assert_eq!(lines(&sql, &versions).await, ["open", "posted"]);
        let proof =
            one(&sql, &format!("SELECT kanjo.prove_row('pending_payments', '{hold}')")).await;
        let fact = ProofFile::from_json(&proof).unwrap().check(&genesis).unwrap().fact;
        assert!(matches!(fact, Fact::Version { record, .. } if record.is_finished()));
        let all = format!("SELECT status FROM pending_payments FOR SYSTEM_TIME AS OF {early}");
        assert_eq!(lines(&sql, &all).await, ["open"]);
        let then = lookup.replace("WHERE", &format!("FOR SYSTEM_TIME AS OF {early} WHERE"));
        assert_eq!(one(&sql, &then).await, "open");
        for (height, expected) in [
            (early, &["1|old", "2|gone"][..]),
            (between, &["3|c", "4|d"]),
            (late, &["1|new", "3|c", "4|d"]),
        ] {
            let query = format!("SELECT * FROM notes FOR SYSTEM_TIME AS OF {height} ORDER BY id");
            assert_eq!(lines(&sql, &query).await, expected);
        }
        let query = "SELECT version, note FROM kanjo_history.notes WHERE id = 1 ORDER BY height";
        assert_eq!(lines(&sql, query).await, ["1|old", "2|", "1|new"]);
        if std::ptr::eq(server, &node) {
            assert_eq!(one(&reader, &lookup).await, "posted", "an open snapshot keeps its rows");
            reader.batch_execute("COMMIT").await.unwrap();
        }
        let store = server.follower.store();
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
        while [Table::PendingPayments, Table::Rows].map(|table| store.rows(table)) != [800, 3] {
            assert!(std::time::Instant::now() < deadline, "the retired rows are freed");
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    }
    target.assert_same(&node).await;
    mirror.stop().unwrap();
    drop(second);
    assert!(node.audit().ok);
}
