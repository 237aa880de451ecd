//! Serializability checker. It runs random concurrent transactions over registers and a list, and
//! checks that the outcome matches some serial order. The value that a transaction reads identifies
//! the transaction that wrote it (after Elle: Kingsbury and Alvaro, VLDB 2020).

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, dead_code)] // Allowed in tests.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};
use std::collections::{BTreeMap, BTreeSet};
use tokio_postgres::{Client, Error};

pub const REGISTERS: i64 = 5;

/// The tables that the transactions use.
pub const TABLES: &str = "
    CREATE TABLE registers (id bigint PRIMARY KEY, v bigint NOT NULL);
    CREATE TABLE list (id bigint PRIMARY KEY);
    GRANT ALL ON registers TO PUBLIC; GRANT ALL ON list TO PUBLIC;
    INSERT INTO registers SELECT x, 0 FROM generate_series(0, 4) a(x)";

/// The reads and writes of one transaction. Every written value is unique to its transaction.
#[derive(Debug, Default, Clone)]
pub struct TransactionLog {
    pub id: i64,
    /// The value read, by register.
    pub reads: BTreeMap<i64, i64>,
    /// The value written, by register. Each register is read before it is written.
    pub writes: BTreeMap<i64, i64>,
    /// The transactions whose list rows it saw, if it scanned the list.
    pub seen_list: Option<BTreeSet<i64>>,
    /// Whether it added a row to the list.
    pub appended: bool,
}

/// All transactions of a run.
#[derive(Debug, Default)]
pub struct History {
    pub committed: BTreeMap<i64, TransactionLog>,
    /// Transactions that were in flight when the connection was lost.
    pub unknown: Vec<TransactionLog>,
}

async fn random_transaction(
    client: &Client,
    txn: &mut TransactionLog,
    rng: &mut ChaCha8Rng,
) -> Result<(), Error> {
    client.batch_execute("BEGIN").await?;
    for _ in 0..=rng.next_u32() % 3 {
        let register = i64::from(rng.next_u32()) % REGISTERS;
        if txn.writes.contains_key(&register) {
            continue;
        }
        let sql = "SELECT v FROM registers WHERE id = $1";
        let value: i64 = client.query_one(sql, &[&register]).await?.get(0);
        txn.reads.insert(register, value);
        if rng.next_u32().is_multiple_of(2) {
            let sql = "UPDATE registers SET v = $1 WHERE id = $2";
            assert_eq!(client.execute(sql, &[&txn.id, &register]).await?, 1);
            txn.writes.insert(register, txn.id);
        }
    }
    if rng.next_u32().is_multiple_of(3) {
        let rows = client.query("SELECT id FROM list WHERE id > 0", &[]).await?;
        txn.seen_list = Some(rows.iter().map(|row| row.get(0)).collect());
    }
    if rng.next_u32().is_multiple_of(3) {
        client.execute("INSERT INTO list VALUES ($1)", &[&txn.id]).await?;
        txn.appended = true;
    }
    client.batch_execute("COMMIT").await
}

/// Returns whether the connection was lost or the server reported an unknown outcome.
fn is_outcome_unknown(error: &Error) -> bool {
    error.code().is_none_or(|code| code.code().starts_with("08"))
}

/// Runs `each` transactions on every client, with all clients running concurrently.
pub async fn run(clients: Vec<Client>, each: u64) -> History {
    let mut tasks = Vec::new();
    for (number, client) in (0u64..).zip(clients) {
        tasks.push(tokio::spawn(async move {
            let mut rng = ChaCha8Rng::seed_from_u64(number);
            let (mut all, mut unknown) = (Vec::new(), None);
            for round in 0..each {
                let id = i64::try_from(number * each + round + 1).unwrap();
                let mut txn = TransactionLog { id, ..TransactionLog::default() };
                match random_transaction(&client, &mut txn, &mut rng).await {
                    Ok(()) => all.push(txn),
                    Err(error) if is_outcome_unknown(&error) => {
                        unknown = Some(txn);
                        break;
                    }
                    Err(error) => {
                        assert_eq!(error.code().unwrap().code(), "40001", "{error:?}");
                        client.batch_execute("ROLLBACK").await.unwrap();
                    }
                }
            }
            (all, unknown)
        }));
    }
    let mut history = History::default();
    for task in tasks {
        let (all, unknown) = task.await.unwrap();
        history.committed.extend(all.into_iter().map(|txn| (txn.id, txn)));
        history.unknown.extend(unknown);
    }
    history
}

/// Returns the edges of the dependency graph (write-read, write-write and read-write), for both
/// registers and the list.
pub fn edges(all: &BTreeMap<i64, TransactionLog>) -> Vec<(i64, i64)> {
    let mut edges = Vec::new();
    // The transaction that overwrote each (register, value). Two of them would be a lost update.
    let mut next: BTreeMap<(i64, i64), i64> = BTreeMap::new();
    for txn in all.values() {
        for register in txn.writes.keys() {
            let replaced = next.insert((*register, txn.reads[register]), txn.id);
            assert_eq!(replaced, None, "lost update: {txn:?}");
        }
    }
    for txn in all.values() {
        for (register, value) in &txn.reads {
            if *value != 0 {
                assert!(all.contains_key(value), "read of an uncommitted value: {txn:?}");
                edges.push((*value, txn.id));
            }
            if let Some(after) = next.get(&(*register, *value)).filter(|after| **after != txn.id) {
                edges.push((txn.id, *after));
            }
        }
        let Some(seen_list) = &txn.seen_list else { continue };
        for other in all.values().filter(|other| other.appended && other.id != txn.id) {
            match seen_list.contains(&other.id) {
                true => edges.push((other.id, txn.id)),
                false => edges.push((txn.id, other.id)),
            }
        }
    }
    edges
}

/// Returns a topological order, or the remaining transactions if there is a cycle.
pub fn topological_order(
    all: &BTreeMap<i64, TransactionLog>,
    edges: &[(i64, i64)],
) -> Result<Vec<i64>, BTreeSet<i64>> {
    let mut left: BTreeSet<i64> = all.keys().copied().collect();
    let mut order = Vec::new();
    while !left.is_empty() {
        let blocked: BTreeSet<i64> = edges
            .iter()
            .filter(|(before, _)| left.contains(before))
            .map(|(_, after)| *after)
            .collect();
        let free: Vec<i64> = left.difference(&blocked).copied().collect();
        if free.is_empty() {
            return Err(left);
        }
        free.iter().for_each(|id| {
            left.remove(id);
        });
        order.extend(free);
    }
    Ok(order)
}

impl History {
    /// Checks that the history has a serial order and that the final state matches it.
    pub async fn check(&self, client: &Client) {
        let rows = client.query("SELECT id, v FROM registers WHERE id >= 0", &[]).await.unwrap();
        let last: BTreeMap<i64, i64> = rows.iter().map(|row| (row.get(0), row.get(1))).collect();
        let rows = client.query("SELECT id FROM list WHERE id > 0", &[]).await.unwrap();
        let appended: BTreeSet<i64> = rows.iter().map(|row| row.get(0)).collect();
        let all = &self.resolve_unknown(&last, &appended);
        let edges = edges(all);
        let order = topological_order(all, &edges);
        let order =
            order.unwrap_or_else(|left| panic!("no serial order of {left:?} explains {all:?}"));
        assert_eq!(order.len(), all.len());
        assert_eq!(last.len(), usize::try_from(REGISTERS).unwrap());
        for (register, value) in last {
            let writers = all.values().filter(|txn| txn.writes.contains_key(&register));
            let overwritten: BTreeSet<i64> =
                writers.clone().map(|txn| txn.reads[&register]).collect();
            let newest: Vec<i64> =
                writers.map(|txn| txn.id).filter(|id| !overwritten.contains(id)).collect();
            let expected = newest.first().copied().unwrap_or(0);
            assert!(newest.len() <= 1 && value == expected, "{register}: {value}, {newest:?}");
        }
        let expected: BTreeSet<i64> =
            all.values().filter(|txn| txn.appended).map(|txn| txn.id).collect();
        assert_eq!(appended, expected, "rows of the list");
    }

    /// Counts a transaction with an unknown outcome as committed if one of its writes was observed.
    /// The others left no trace, so their reads need not be checked.
    fn resolve_unknown(
        &self,
        last: &BTreeMap<i64, i64>,
        appended: &BTreeSet<i64>,
    ) -> BTreeMap<i64, TransactionLog> {
        let (mut all, mut unknown) = (self.committed.clone(), self.unknown.clone());
        while let Some(at) = unknown.iter().position(|txn| {
            let read = |other: &TransactionLog| other.reads.values().any(|value| *value == txn.id);
            appended.contains(&txn.id)
                || last.values().any(|value| *value == txn.id)
                || all.values().any(read)
        }) {
            let txn = unknown.remove(at);
            all.insert(txn.id, txn);
        }
        all
    }
}
