//! A TPC-C-style workload: concurrent new-order, payment, delivery and stock-level transactions on
//! user tables, with real ledger payments. Afterwards it checks TPC-C's consistency conditions, the
//! wallets and the token supply, and audits the whole ledger.
//!
//! To run it for longer and print statistics:
//! ```text
//! KANJO_TPCC_SECONDS=120 cargo test --release --workspace --test sql tpcc -- --nocapture
//! ```

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)] // Allowed in tests.

use crate::common;

use common::node::{FIRST_BALANCE, Node};
use common::text::{lines, one};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio_postgres::{Client, Error, SimpleQueryMessage};

const SECONDS: u64 = 10;
const TERMINALS: u64 = 6;
const WAREHOUSES: u64 = 2;
const DISTRICTS: u64 = 3;
const CUSTOMERS: u64 = 10;
const ITEMS: u64 = 100;
/// The buyers; alice is the company.
const BUYERS: [&str; 2] = ["bob", "carol"];
/// A transaction that conflicts this many times in a row counts as starved.
const RETRIES_MAX: usize = 200;

const TABLES: &str = "
    CREATE TABLE warehouse (w int PRIMARY KEY, received bigint NOT NULL,
        wallet text NOT NULL REFERENCES wallets);
    CREATE TABLE district (w int REFERENCES warehouse, d int, received bigint NOT NULL,
        next_order int NOT NULL, PRIMARY KEY (w, d));
    CREATE TABLE customer (w int, d int, c int, wallet text NOT NULL REFERENCES wallets,
        balance bigint NOT NULL, payments int NOT NULL, deliveries int NOT NULL,
        PRIMARY KEY (w, d, c), FOREIGN KEY (w, d) REFERENCES district);
    CREATE TABLE item (i int PRIMARY KEY, price bigint NOT NULL CHECK (price > 0));
    CREATE TABLE stock (w int REFERENCES warehouse, i int REFERENCES item, quantity int NOT NULL,
        sold bigint NOT NULL, orders int NOT NULL, PRIMARY KEY (w, i));
    CREATE TABLE orders (w int, d int, o int, c int NOT NULL, lines int NOT NULL, carrier int,
        PRIMARY KEY (w, d, o), FOREIGN KEY (w, d, c) REFERENCES customer);
    CREATE TABLE new_order (w int, d int, o int, PRIMARY KEY (w, d, o),
        FOREIGN KEY (w, d, o) REFERENCES orders);
    CREATE TABLE order_line (w int, d int, o int, n int, i int NOT NULL, quantity int NOT NULL,
        amount bigint NOT NULL, delivered boolean NOT NULL, PRIMARY KEY (w, d, o, n),
        FOREIGN KEY (w, d, o) REFERENCES orders, FOREIGN KEY (w, i) REFERENCES stock);
    CREATE TABLE history (id bigint PRIMARY KEY, w int NOT NULL, d int NOT NULL, c int NOT NULL,
        amount bigint NOT NULL CHECK (amount > 0), FOREIGN KEY (w, d, c) REFERENCES customer)";

async fn populate(alice: &Client, node: &Node) {
    alice.batch_execute(TABLES).await.unwrap();
    let numbers = |count: u64, name: &str| format!("generate_series(1, {count}) {name}({name})");
    let (w, d, c, i) = (
        numbers(WAREHOUSES, "w"),
        numbers(DISTRICTS, "d"),
        numbers(CUSTOMERS, "c"),
        numbers(ITEMS, "i"),
    );
    let (shop, [bob, carol]) = (node.wallet("alice"), BUYERS.map(|name| node.wallet(name)));
    let filled = format!(
        "INSERT INTO warehouse SELECT w, 0, '{shop}' FROM {w};
         INSERT INTO district SELECT w, d, 0, 1 FROM {w} CROSS JOIN {d};
         INSERT INTO customer SELECT w, d, c, CASE c % 2 WHEN 0 THEN '{bob}' ELSE '{carol}' END,
             0 AS balance, 0 AS payments, 0 AS deliveries FROM {w} CROSS JOIN {d} CROSS JOIN {c};
         INSERT INTO item SELECT i, 1 + i % 7 FROM {i};
         INSERT INTO stock SELECT w, i, 50, 0 AS sold, 0 AS orders FROM {w} CROSS JOIN {i}"
    );
    alice.batch_execute(&filled).await.unwrap();
    for table in
        "warehouse district customer item stock orders new_order order_line history".split(' ')
    {
        // Unquoted, the parser would read WAREHOUSE here as a keyword of another dialect.
        alice.batch_execute(&format!("GRANT ALL ON \"{table}\" TO PUBLIC")).await.unwrap();
    }
}

/// A TPC-C terminal. It runs transactions for the customers that use one buyer's wallet.
struct Terminal {
    client: Client,
    number: u64,
    rng: ChaCha8Rng,
    started: u64,
}

/// The number of completions and retries, by kind of transaction.
type Counts = BTreeMap<&'static str, (u64, u64)>;

/// The random inputs of a transaction. A retry uses the same ones.
struct TransactionInput {
    w: u64,
    d: u64,
    c: u64,
    id: u64,
    amount: u64,
    items: Vec<(u64, u64)>,
    rolls_back: bool,
}

async fn values(client: &Client, sql: &str) -> Result<Vec<i64>, Error> {
    let rows = client.simple_query(sql).await?;
    let row = rows.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => Some(row),
        _ => None,
    });
    let Some(row) = row else { return Ok(Vec::new()) };
    Ok((0..row.len()).map(|at| row.get(at).unwrap_or("0").parse().unwrap()).collect())
}

impl Terminal {
    fn random_input(&mut self) -> TransactionInput {
        let mut upto = |max: u64| self.rng.next_u64() % max + 1;
        let (w, d) = (upto(WAREHOUSES), upto(DISTRICTS));
        // Even-numbered customers belong to the first buyer, odd-numbered ones to the second.
        let c = upto(CUSTOMERS / 2) * 2 - self.number % 2;
        let mut items: Vec<(u64, u64)> = (0..upto(4)).map(|_| (upto(ITEMS), upto(5))).collect();
        items.sort_unstable();
        items.dedup_by_key(|(item, _)| *item);
        let (amount, rolls_back) = (upto(20), upto(50) == 1);
        self.started += 1;
        let id = self.number * 1_000_000 + self.started;
        TransactionInput { w, d, c, id, amount, items, rolls_back }
    }

    /// New-order: inserts an order with its lines and reduces the stock. Some orders are rolled
    /// back.
    async fn order(&self, input: &TransactionInput) -> Result<(), Error> {
        let TransactionInput { w, d, c, items, .. } = input;
        let (client, district_filter) = (&self.client, format!("w = {w} AND d = {d}"));
        client.batch_execute("BEGIN ISOLATION LEVEL SERIALIZABLE").await?;
        let next = format!("SELECT next_order FROM district WHERE {district_filter}");
        let o = values(client, &next).await?[0];
        let counted =
            format!("UPDATE district SET next_order = next_order + 1 WHERE {district_filter}");
        client.batch_execute(&counted).await?;
        let ordered = format!(
            "INSERT INTO orders VALUES ({w}, {d}, {o}, {c}, {}, NULL);
             INSERT INTO new_order VALUES ({w}, {d}, {o})",
            items.len()
        );
        client.batch_execute(&ordered).await?;
        for (n, (i, quantity)) in items.iter().enumerate() {
            let price = format!("SELECT price FROM item WHERE i = {i}");
            let amount = values(client, &price).await?[0] * i64::try_from(*quantity).unwrap();
            // Low stock is replenished, as TPC-C specifies.
            let line = format!(
                "UPDATE stock SET sold = sold + {quantity}, orders = orders + 1, quantity =
                     quantity - {quantity} + CASE WHEN quantity < {quantity} + 10 THEN 91 ELSE 0 END
                 WHERE w = {w} AND i = {i};
                 INSERT INTO order_line VALUES ({w}, {d}, {o}, {n}, {i}, {quantity}, {amount}, false)"
            );
            client.batch_execute(&line).await?;
        }
        client.batch_execute(if input.rolls_back { "ROLLBACK" } else { "COMMIT" }).await
    }

    /// Payment: transfers money from the customer's wallet to the company's, and updates the
    /// tables.
    async fn pay(&self, input: &TransactionInput) -> Result<(), Error> {
        let TransactionInput { w, d, c, id, amount, .. } = input;
        let paid = format!(
            "BEGIN ISOLATION LEVEL SERIALIZABLE;
             UPDATE warehouse SET received = received + {amount} WHERE w = {w};
             UPDATE district SET received = received + {amount} WHERE w = {w} AND d = {d};
             UPDATE customer SET balance = balance - {amount}, payments = payments + 1
                 WHERE w = {w} AND d = {d} AND c = {c};
             INSERT INTO history VALUES ({id}, {w}, {d}, {c}, {amount})"
        );
        self.client.batch_execute(&paid).await?;
        let pay = format!(
            "SELECT kanjo.pay(customer.wallet, warehouse.wallet, 'JPY', {amount}, 'payment {id}')
             FROM customer CROSS JOIN warehouse WHERE warehouse.w = {w}
             AND customer.w = {w} AND customer.d = {d} AND customer.c = {c}"
        );
        assert_eq!(values(&self.client, &pay).await?, [1], "one payment");
        self.client.batch_execute("COMMIT").await
    }

    /// Delivery: delivers the oldest undelivered order of a district.
    async fn deliver(&self, input: &TransactionInput) -> Result<(), Error> {
        let client = &self.client;
        let district_filter = format!("w = {} AND d = {}", input.w, input.d);
        client.batch_execute("BEGIN ISOLATION LEVEL SERIALIZABLE").await?;
        let oldest = format!("SELECT o FROM new_order WHERE {district_filter} ORDER BY o LIMIT 1");
        if let Some(o) = values(client, &oldest).await?.first() {
            let order = format!("{district_filter} AND o = {o}");
            let c = values(client, &format!("SELECT c FROM orders WHERE {order}")).await?[0];
            let sum = format!("SELECT sum(amount) AS total FROM order_line WHERE {order}");
            let total = values(client, &sum).await?[0];
            let delivered = format!(
                "DELETE FROM new_order WHERE {order};
                 UPDATE orders SET carrier = {} WHERE {order};
                 UPDATE order_line SET delivered = true WHERE {order};
                 UPDATE customer SET balance = balance + {total}, deliveries = deliveries + 1
                     WHERE {district_filter} AND c = {c}",
                input.amount
            );
            client.batch_execute(&delivered).await?;
        }
        client.batch_execute("COMMIT").await
    }

    /// Stock-level: a read-only check that each statement sees a consistent snapshot while others
    /// write.
    async fn stock_level(&self, input: &TransactionInput) -> Result<(), Error> {
        let (w, d) = (input.w, input.d);
        let low = format!(
            "SELECT count(DISTINCT s.i) AS low FROM order_line l JOIN stock s ON s.i = l.i
             WHERE l.w = {w} AND l.d = {d} AND s.w = {w} AND s.quantity < 20"
        );
        assert!(values(&self.client, &low).await?[0] <= i64::try_from(ITEMS).unwrap());
        let books = format!(
            "SELECT (SELECT received FROM warehouse WHERE w = {w})
                  - (SELECT sum(received) FROM district WHERE w = {w}) AS difference"
        );
        assert_eq!(values(&self.client, &books).await?, [0], "the snapshot is consistent");
        Ok(())
    }

    async fn run_transaction(&mut self, counts: &mut Counts) {
        let input = self.random_input();
        // Roughly the TPC-C transaction mix.
        let kind = match self.rng.next_u32() % 100 {
            0..45 => "orders",
            45..88 => "payments",
            88..94 => "deliveries",
            _ => "stock levels",
        };
        for _ in 0..RETRIES_MAX {
            let done = match kind {
                "orders" => self.order(&input).await,
                "payments" => self.pay(&input).await,
                "deliveries" => self.deliver(&input).await,
                _ => self.stock_level(&input).await,
            };
            let count = counts.entry(kind).or_default();
            let Err(error) = done else {
                count.0 += 1;
                return;
            };
            let code = error.code().map(|code| code.code());
            assert!(matches!(code, Some("40001" | "40P01")), "{kind}: {error:?}");
            count.1 += 1;
            self.client.batch_execute("ROLLBACK").await.unwrap();
        }
        panic!("{kind}: {RETRIES_MAX} conflicts in a row");
    }
}

/// The consistency conditions of TPC-C (clause 3.3.2), plus those for money. Each query returns
/// violations, so it must return no rows.
const CONDITIONS: [&str; 11] = [
    "SELECT w.w FROM warehouse w JOIN (SELECT w, sum(received) AS total FROM district GROUP BY w) d
     ON d.w = w.w WHERE w.received <> d.total",
    "SELECT w.w FROM warehouse w LEFT JOIN (SELECT w, sum(amount) AS total FROM history GROUP BY w) h
     ON h.w = w.w WHERE w.received <> coalesce(h.total, 0)",
    "SELECT d.w, d.d FROM district d LEFT JOIN (SELECT w, d, sum(amount) AS total FROM history
     GROUP BY w, d) h ON h.w = d.w AND h.d = d.d WHERE d.received <> coalesce(h.total, 0)",
    "SELECT d.w, d.d FROM district d LEFT JOIN (SELECT w, d, max(o) AS last, count(*) AS made
     FROM orders GROUP BY w, d) o ON o.w = d.w AND o.d = d.d
     WHERE d.next_order - 1 <> coalesce(o.last, 0) OR d.next_order - 1 <> coalesce(o.made, 0)",
    "SELECT w, d FROM new_order GROUP BY w, d HAVING max(o) - min(o) + 1 <> count(*)",
    "SELECT o.w, o.d, o.o FROM orders o LEFT JOIN (SELECT w, d, o, count(*) AS made FROM order_line
     GROUP BY w, d, o) l ON l.w = o.w AND l.d = o.d AND l.o = o.o
     WHERE o.lines <> coalesce(l.made, 0)",
    "SELECT o.o FROM orders o LEFT JOIN new_order n ON n.w = o.w AND n.d = o.d AND n.o = o.o
     WHERE (o.carrier IS NULL) <> (n.o IS NOT NULL)",
    "SELECT l.o FROM order_line l JOIN orders o ON o.w = l.w AND o.d = l.d AND o.o = l.o
     WHERE l.delivered <> (o.carrier IS NOT NULL)",
    "SELECT c.w, c.d, c.c FROM customer c
     LEFT JOIN (SELECT w, d, c, sum(amount) AS paid, count(*) AS times FROM history
         GROUP BY w, d, c) h ON h.w = c.w AND h.d = c.d AND h.c = c.c
     LEFT JOIN (SELECT o.w, o.d, o.c, sum(l.amount) AS bought FROM orders o JOIN order_line l
         ON l.w = o.w AND l.d = o.d AND l.o = o.o WHERE l.delivered GROUP BY o.w, o.d, o.c) l
         ON l.w = c.w AND l.d = c.d AND l.c = c.c
     WHERE c.balance <> coalesce(l.bought, 0) - coalesce(h.paid, 0)
        OR c.payments <> coalesce(h.times, 0)",
    "SELECT s.w, s.i FROM stock s LEFT JOIN (SELECT w, i, sum(quantity) AS sold, count(*) AS times
     FROM order_line GROUP BY w, i) l ON l.w = s.w AND l.i = s.i
     WHERE s.sold <> coalesce(l.sold, 0) OR s.orders <> coalesce(l.times, 0) OR s.quantity < 0",
    "SELECT t.symbol FROM tokens t JOIN (SELECT token, sum(balance_minor) AS held FROM wallet_states
     GROUP BY token) s ON s.token = t.id WHERE t.issued_minor - t.redeemed_minor <> s.held",
];

#[tokio::test(flavor = "multi_thread")]
async fn a_concurrent_tpcc_workload_stays_consistent() {
    let node = Arc::new(Node::start());
    let alice = node.connect("alice").await;
    populate(&alice, &node).await;
    let seconds =
        std::env::var("KANJO_TPCC_SECONDS").ok().map(|text| text.parse().expect("a number"));
    let time = Duration::from_secs(seconds.unwrap_or(SECONDS));
    let start = Instant::now();
    let mut terminals = Vec::new();
    for number in 0..TERMINALS {
        let client = node.connect(BUYERS[usize::try_from(number).unwrap() % 2]).await;
        let rng = ChaCha8Rng::seed_from_u64(number);
        let mut terminal = Terminal { client, number, rng, started: 0 };
        terminals.push(tokio::spawn(async move {
            let mut counts = Counts::new();
            while start.elapsed() < time {
                terminal.run_transaction(&mut counts).await;
            }
            counts
        }));
    }
    let mut counts = Counts::new();
    for terminal in terminals {
        for (kind, (done, retried)) in terminal.await.unwrap() {
            let count = counts.entry(kind).or_default();
            *count = (count.0 + done, count.1 + retried);
        }
    }
    let (took, done) = (start.elapsed(), counts.values().map(|count| count.0).sum::<u64>());
    eprintln!("{done} transactions in {took:?} by {TERMINALS} terminals; completed, retried:");
    counts.iter().for_each(|(kind, count)| eprintln!("  {kind}: {}, {}", count.0, count.1));
    for kind in ["orders", "payments"] {
        assert!(counts.get(kind).is_some_and(|count| count.0 > 0), "{kind}: {counts:?}");
    }

    for condition in CONDITIONS {
        assert!(lines(&alice, condition).await.is_empty(), "violated: {condition}");
    }
    // The payments recorded in the tables match the money that moved.
    let paid: u128 = one(&alice, "SELECT sum(amount) AS paid FROM history").await.parse().unwrap();
    assert_eq!(node.balance(&alice, "alice").await, FIRST_BALANCE + paid);
    let mut left = 0;
    for buyer in BUYERS {
        left += node.balance(&alice, buyer).await;
    }
    assert_eq!(left, 2 * FIRST_BALANCE - paid);

    drop(alice);
    let report = Arc::into_inner(node).unwrap().audit();
    assert!(report.ok, "the audit found {:?}", report.first_error);
    assert!(report.transactions >= counts["payments"].0);
}
