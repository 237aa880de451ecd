//! Serializability checker. It runs random concurrent transactions over registers, a list and
//! wallets, and checks that the outcome matches some serial order. The value that a transaction
//! reads identifies the transactions that wrote it (after Elle: Kingsbury and Alvaro, VLDB 2020).
//! For that, each payment into a wallet is another power of two.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, dead_code)] // Allowed in tests.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use tokio_postgres::{Client, Error, SimpleQueryMessage};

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
    /// For each wallet that it read, the other transactions whose payments it saw there.
    pub seen_payments: BTreeMap<usize, BTreeSet<i64>>,
    /// The wallets that it paid.
    pub paid: BTreeSet<usize>,
    /// Whether a repeated read gave another result, after which it must not commit.
    pub has_unrepeatable_read: bool,
}

/// The wallets that the transactions pay into, in the token `BIT`.
pub struct Money {
    /// The wallet from which each client pays.
    pub payers: Vec<String>,
    pub payees: Vec<String>,
    pub token: u32,
    /// For each payee, the transaction to which each bit of its balance belongs.
    pub bits: Mutex<Vec<Vec<i64>>>,
}

impl Money {
    /// Returns an amount by which the payment of `txn` to a payee is recognised.
    pub fn amount(&self, txn: &mut TransactionLog, payee: usize) -> u128 {
        let bits = &mut self.bits.lock().unwrap()[payee];
        bits.push(txn.id);
        txn.paid.insert(payee);
        1 << (bits.len() - 1)
    }

    /// Returns the transactions that have paid a payee, by a query of the form numbered `form`.
    pub async fn read(
        &self,
        client: &Client,
        payee: usize,
        form: u32,
    ) -> Result<BTreeSet<i64>, Error> {
        let (wallet, token) = (&self.payees[payee], self.token);
        let source = match form % 8 {
            0 => format!("balances WHERE wallet = '{wallet}' AND token = {token}"),
            1 => format!("balances WHERE wallet = '{wallet}' AND symbol = 'BIT'"),
            2 => format!("balances WHERE wallet || '' = '{wallet}'"),
            3 => format!(
                "(SELECT wallet, balance_minor AS amount FROM wallet_states) s WHERE wallet = '{wallet}'"
            ),
            4 => format!(
                "balances b JOIN tokens t ON t.id = b.token AND t.symbol = 'BIT' WHERE wallet = '{wallet}'"
            ),
            5 => {
                format!("(SELECT amount_minor AS amount FROM journal WHERE wallet = '{wallet}') j")
            }
            6 => format!(
                "(SELECT max(balance_minor) AS amount FROM kanjo_history.wallet_states WHERE wallet = '{wallet}') h"
            ),
            _ => format!(
                "(SELECT amount_minor AS amount FROM transfers WHERE to_wallet = '{wallet}' AND result = 'ok') t"
            ),
        };
        let sql = format!("SELECT coalesce(sum(amount), 0) FROM {source}");
        let sum = client.simple_query(&sql).await?.into_iter().find_map(|message| match message {
            SimpleQueryMessage::Row(row) => Some(row.get(0).unwrap().parse::<u128>().unwrap()),
            _ => None,
        });
        let bits = &self.bits.lock().unwrap()[payee];
        Ok((0..128).filter(|bit| sum.unwrap() >> bit & 1 == 1).map(|bit| bits[bit]).collect())
    }

    /// Reads or pays a random payee.
    async fn step(
        &self,
        client: &Client,
        number: usize,
        txn: &mut TransactionLog,
        rng: &mut ChaCha8Rng,
    ) -> Result<(), Error> {
        let payee = rng.next_u32() as usize % self.payees.len();
        if rng.next_u32().is_multiple_of(2) && !txn.paid.contains(&payee) {
            let (from, to, amount) =
                (&self.payers[number], &self.payees[payee], self.amount(txn, payee));
            return client
                .batch_execute(&format!("SELECT kanjo.pay('{from}', '{to}', 'BIT', {amount})"))
                .await;
        }
        let mut seen = self.read(client, payee, rng.next_u32()).await?;
        assert_eq!(seen.remove(&txn.id), txn.paid.contains(&payee), "own payment: {txn:?}");
        let first = txn.seen_payments.entry(payee).or_insert_with(|| seen.clone());
        txn.has_unrepeatable_read |= *first != seen;
        Ok(())
    }
}

/// All transactions of a run.
#[derive(Debug, Default)]
pub struct History {
    pub committed: BTreeMap<i64, TransactionLog>,
    /// Transactions that were in flight when the connection was lost.
    pub unknown: Vec<TransactionLog>,
}

/// Runs a transaction, and returns whether it has committed.
async fn random_transaction(
    client: &Client,
    number: usize,
    money: Option<&Money>,
    txn: &mut TransactionLog,
    rng: &mut ChaCha8Rng,
) -> Result<bool, Error> {
    let must_pay = money.is_some() && rng.next_u32().is_multiple_of(2);
    let level = if must_pay { "READ COMMITTED" } else { "SERIALIZABLE" };
    client.batch_execute(&format!("BEGIN ISOLATION LEVEL {level}")).await?;
    for _ in 0..=rng.next_u32() % if money.is_some() { 5 } else { 3 } {
        if let Some(money) = money.filter(|_| !rng.next_u32().is_multiple_of(4)) {
            money.step(client, number, txn, rng).await?;
            continue;
        }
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
    // In read committed, only a transaction that pays is serializable.
    let commits = !must_pay || !txn.paid.is_empty();
    client.batch_execute(if commits { "COMMIT" } else { "ROLLBACK" }).await.map(|()| commits)
}

/// Returns whether the connection was lost or the server reported an unknown outcome.
fn is_outcome_unknown(error: &Error) -> bool {
    error.code().is_none_or(|code| code.code().starts_with("08"))
}

/// Runs `each` transactions on every client, with all clients running concurrently.
pub async fn run(clients: Vec<Client>, each: u64) -> History {
    run_with(clients, each, None).await
}

/// Works like [`run`]. With `money`, the transactions also make payments and read balances.
pub async fn run_with(clients: Vec<Client>, each: u64, money: Option<&Arc<Money>>) -> History {
    let mut tasks = Vec::new();
    for (number, client) in (0u64..).zip(clients) {
        let money = money.cloned();
        tasks.push(tokio::spawn(async move {
            let mut rng = ChaCha8Rng::seed_from_u64(number);
            let (mut all, mut unknown) = (Vec::new(), None);
            for round in 0..each {
                let id = i64::try_from(number * each + round + 1).unwrap();
                let mut txn = TransactionLog { id, ..TransactionLog::default() };
                match random_transaction(
                    &client,
                    number as usize,
                    money.as_deref(),
                    &mut txn,
                    &mut rng,
                )
                .await
                {
                    Ok(has_committed) => all.extend(has_committed.then_some(txn)),
                    Err(error) if is_outcome_unknown(&error) => {
                        unknown = Some(txn);
                        break;
                    }
                    Err(error) => {
                        // Some reads of the log are refused in a transaction that writes.
                        let code = error.code().unwrap().code();
                        let is_refused = code == "0A000" && money.is_some();
                        assert!(matches!(code, "40001" | "40P01") || is_refused, "{error:?}");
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

/// Returns the edges of the dependency graph (write-read, write-write and read-write), for the
/// registers, the list and the wallets.
pub fn edges(all: &BTreeMap<i64, TransactionLog>) -> Vec<(i64, i64)> {
    let mut edges = Vec::new();
    // The transaction that overwrote each (register, value). Two of them would be a lost update.
    let mut next: BTreeMap<(i64, i64), i64> = BTreeMap::new();
    for txn in all.values() {
        assert!(!txn.has_unrepeatable_read, "{txn:?}");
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
        let mut order = |seen: &BTreeSet<i64>, has_added: &dyn Fn(&TransactionLog) -> bool| {
            assert!(seen.iter().all(|id| all.contains_key(id)), "an uncommitted write: {txn:?}");
            for other in all.values().filter(|other| has_added(other) && other.id != txn.id) {
                edges.push(if seen.contains(&other.id) {
                    (other.id, txn.id)
                } else {
                    (txn.id, other.id)
                });
            }
        };
        txn.seen_list.iter().for_each(|seen| order(seen, &|other| other.appended));
        for (payee, seen) in &txn.seen_payments {
            order(seen, &|other| other.paid.contains(payee));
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
                || all
                    .values()
                    .any(|other| other.seen_list.as_ref().is_some_and(|it| it.contains(&txn.id)))
        }) {
            let txn = unknown.remove(at);
            all.insert(txn.id, txn);
        }
        all
    }
}
