//! Narrow questions about the log tables: their answers are those of a full scan, and they read few
//! blocks.

use crate::common::node::{Node, key};
use crate::common::text::{code, lines, one};
use crate::journal::{ALICE, BOB, CAROL, GBP, History, action, capture_split_and_request, label};
use kanjo_client::{Client, now_ms};
use kanjo_mvcc::{LogError, LogSource, RetirementBatch, SearchBatch};
use kanjo_sql_server::{Limits, Roles, Service, SqlServer, serve};
use kanjo_types::label::LabelTarget;
use kanjo_types::money::{AdminAction, Leg, OnInsufficientFunds};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::{Block, Location};
use kanjo_types::transaction::{Refund, Reserve, Schedule};
use kanjo_types::{Amount, Operation, TokenId, TransactionId, WalletId};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio_postgres::{Client as Postgres, NoTls};

type Blocks = Result<Vec<Arc<Block>>, LogError>;

/// A node's log, which counts the blocks that are read, and can hide a part of itself.
struct ObservedLog {
    log: Arc<dyn LogSource>,
    blocks_read: AtomicU64,
    /// The height from which the index has the blocks, and the one from which the log has.
    indexed_from: AtomicU64,
    held_from: AtomicU64,
}

impl ObservedLog {
    fn observe(&self, blocks: Blocks) -> Blocks {
        let blocks = blocks?;
        self.blocks_read.fetch_add(blocks.len() as u64, Relaxed);
        match blocks.iter().all(|it| it.header.height >= self.held_from.load(Relaxed)) {
            true => Ok(blocks),
            false => Err(LogError::Pruned("the block was pruned".to_owned())),
        }
    }
}

impl LogSource for ObservedLog {
    fn newest(&self) -> Result<u64, LogError> {
        self.log.newest()
    }

    fn block(&self, height: u64) -> Result<Arc<Block>, LogError> {
        Ok(self.blocks(height, height)?.remove(0))
    }

    fn blocks(&self, from: u64, to: u64) -> Blocks {
        self.observe(self.log.blocks(from, to))
    }

    fn excerpts(&self, wanted: &[(u64, Vec<u32>)]) -> Blocks {
        self.observe(self.log.excerpts(wanted))
    }

    /// Covers few blocks at a time, as a search does in a long history.
    fn search(
        &self,
        terms: &[u64],
        (from, to): (u64, u64),
        is_descending: bool,
    ) -> Result<SearchBatch, LogError> {
        let (first, span) = (self.indexed_from.load(Relaxed), 10 + terms[0] % 20);
        match is_descending {
            true if to >= first => {
                self.log.search(terms, (from.max(first).max(to.saturating_sub(span)), to), true)
            }
            false if from >= first => self.log.search(terms, (from, to.min(from + span)), false),
            _ => Ok(SearchBatch { heights: (from, to.min(first - 1)), locations: None }),
        }
    }

    fn first_height_from(&self, time_ms: u64) -> Result<(u64, bool), LogError> {
        self.log.first_height_from(time_ms)
    }

    fn find(&self, id: TransactionId) -> Result<Option<Location>, LogError> {
        self.log.find(id)
    }

    fn retirements(
        &self,
        table: Table,
        from: (RowKey, u64),
        to: RowKey,
    ) -> Result<RetirementBatch, LogError> {
        self.log.retirements(table, from, to)
    }
}

/// A server that reads a node through an [`ObservedLog`].
struct Observer {
    log: Arc<ObservedLog>,
    server: Option<SqlServer>,
    sql: Postgres,
}

impl Drop for Observer {
    fn drop(&mut self) {
        self.server.take().unwrap().stop();
    }
}

impl Observer {
    async fn start(node: &Node) -> Self {
        let (blocks_read, indexed_from, held_from) = Default::default();
        let log = Arc::new(ObservedLog {
            log: node.follower.log(),
            blocks_read,
            indexed_from,
            held_from,
        });
        let (store, chain) = (node.follower.store(), node.genesis().chain_id());
        let (roles, limits) = (Roles::default(), Limits::default());
        let service = Service { store, log: log.clone(), chain, client: None, roles, limits };
        let server = serve(std::net::TcpListener::bind("127.0.0.1:0").unwrap(), service).unwrap();
        let config = format!("host=127.0.0.1 port={} user=reader", server.address().port());
        let (sql, connection) =
            tokio_postgres::connect(&format!("{config} dbname=kanjo"), NoTls).await.unwrap();
        tokio::spawn(connection);
        Self { log, server: Some(server), sql }
    }

    /// Returns the rows of a query, and the number of blocks that it read.
    async fn read(&self, query: &str) -> (Vec<String>, u64) {
        self.log.blocks_read.store(0, Relaxed);
        (lines(&self.sql, query).await, self.log.blocks_read.load(Relaxed))
    }
}

/// Runs random transactions, of which many fail.
fn run_random(history: &History, random: &mut ChaCha8Rng, count: usize) {
    let mut pick = |below: usize| random.next_u32() as usize % below;
    let wallets = [&history.wallets[..], &[WalletId([7; 16])]].concat();
    for _ in 0..count {
        let (author, mut operations) = (pick(3), Vec::new());
        for _ in 0..=pick(3) {
            let (token, expires_ms) = (TokenId(1), now_ms() + 600_000);
            let from = wallets[if pick(10) == 0 { pick(4) } else { author }];
            let to = wallets[if pick(10) == 0 { 3 } else { pick(3) }];
            let amount = Amount(if pick(12) == 0 { 987_654_321 } else { 1 + pick(9) as u128 });
            let reference = ["", "tea", "rent", "a,b&c 日本", "rare"][pick(5)].to_owned();
            operations.push(match pick(10) {
                0 => Operation::Issue { token, to, amount },
                1 => Operation::Redeem { token, from, amount },
                2 => {
                    let (agent, linked, tolerance) = (None, false, Amount::ZERO);
                    Operation::Reserve(Reserve {
                        token,
                        from,
                        to,
                        amount,
                        expires_ms,
                        agent,
                        linked,
                        reference,
                        tolerance,
                    })
                }
                3 => {
                    let legs = vec![Leg { token, from, to, amount, reference }];
                    let (parties, conditions) = (vec![history.users[(author + 1) % 3]], Vec::new());
                    Operation::ProposeBundle { parties, conditions, legs, expires_ms }
                }
                _ => Operation::Transfer { token, from, to, amount, reference },
            });
        }
        if pick(4) == 0 {
            operations.push(label(LabelTarget::Operation(0), &format!("id-{}", pick(4)), "shop"));
        }
        // The ledger refuses a few of them, which is no matter.
        if let Ok(signed) =
            history.draft(author).operations(operations).sign(&key(author as u8 + 1))
        {
            drop(history.client.submit(&signed));
        }
    }
}

/// Makes labelled payments that are refunded and reversed, and a large transaction that fails.
fn run_returns(history: &History) {
    let ([_, bob, carol], labelled) =
        (history.wallets, |id| label(LabelTarget::Operation(0), id, "shop"));
    let paid = history.run(BOB, [history.pay(BOB, CAROL, 250), labelled("refunded")]);
    let payment = history.client.payment(paid).unwrap();
    let (evidence, payment) = (hex::decode(payment.evidence.unwrap()).unwrap(), payment.id);
    let (amount, reference) = (Amount(100), "sorry".to_owned());
    let refund = Operation::Refund(Refund {
        payment,
        token: GBP,
        from: carol,
        to: bob,
        amount,
        reference,
        evidence,
    });
    history.run(CAROL, [refund]);
    let mistake = history.run(BOB, [history.pay(BOB, CAROL, 70), labelled("reversed")]);
    let evidence = history.client.evidence(mistake).unwrap();
    let payments = evidence.reversible(GBP).iter().map(|it| it.0.into()).collect();
    let reverse = AdminAction::reversal(GBP, payments);
    history.run(ALICE, [action(reverse, vec![evidence])]);
    let batch = history.draft(BOB).operations(vec![history.pay(BOB, ALICE, 987_654_321); 100]);
    assert!(history.try_submit(BOB, batch).is_err());
}

/// Schedules a payment that its payer cannot afford, and waits until it has failed.
async fn run_bounce(history: &History, sql: &Postgres) {
    let [_, from, to] = history.wallets;
    // The time must still lie ahead when the ledger sees it, however slow the machine is.
    let schedule = |ahead_ms: u64| {
        let operation = Operation::Schedule(Schedule {
            token: GBP,
            from,
            to,
            amount: Amount(987_654_321),
            first_ms: now_ms() + ahead_ms,
            every: None,
            times: None,
            on_insufficient_funds: OnInsufficientFunds::Skip,
            reference: "bounced".to_owned(),
        });
        let labelled = label(LabelTarget::Operation(0), "bounced", "housing");
        history.try_submit(BOB, history.draft(BOB).operations([operation, labelled])).is_ok()
    };
    assert!([300, 3_000, 30_000].into_iter().any(schedule));
    let bounced =
        "SELECT count(*) FROM payment_statuses WHERE kind = 'schedule' AND status = 'failed'";
    while one(sql, bounced).await == "0" {
        sql.batch_execute("SELECT pg_sleep(0.1)").await.unwrap();
    }
}

fn restart(history: History, before_start: impl FnOnce(&std::path::Path)) -> History {
    let node = history.node.restart_with(before_start);
    History { client: Client::new(&node.url()).unwrap(), node, ..history }
}

/// Each table with its key, and the columns that it is indexed by.
const TABLES: [(&str, &str, &[&str]); 6] = [
    (
        "transfers",
        "position, operation",
        &["from_wallet", "to_wallet", "reference", "transaction_id", "time"],
    ),
    (
        "journal",
        "position, posting, direction",
        &["wallet", "reference", "external_id", "payment_id", "time"],
    ),
    (
        "payment_statuses",
        "position, id",
        &["from_wallet", "to_wallet", "reference", "external_id", "id"],
    ),
    ("transactions", "position", &["author", "id", "time"]),
    ("receipts", "position", &["transaction_id"]),
    ("blocks", "hash", &["time"]),
];

/// Checks that a query through an index gives the rows of a scan and a sort, and returns their
/// number.
async fn assert_same_as_scan(
    sql: &Postgres,
    table: &str,
    key: &str,
    filter: &str,
    variant: u32,
) -> usize {
    let (direction, limit) =
        [("", ""), (" DESC", " LIMIT 3"), (" DESC", ""), ("", " LIMIT 2 OFFSET 1")]
            [variant as usize % 4];
    let rest = format!("{}{direction}{limit}", key.replace(',', &format!("{direction},")));
    let indexed = format!(
        "SELECT * FROM {table} WHERE {filter} ORDER BY time{direction}, height{direction}, {rest}"
    );
    let scanned = format!(
        "SELECT * FROM {table} WHERE coalesce({filter}, false) ORDER BY height + 0{direction}, {rest}"
    );
    let found = lines(sql, &indexed).await;
    assert_eq!(found, lines(sql, &scanned).await, "{indexed}");
    found.len()
}

#[tokio::test(flavor = "multi_thread")]
async fn indexed_answers_are_those_of_a_scan() {
    let (history, random) = (History::start(), &mut ChaCha8Rng::seed_from_u64(68));
    history.hold_and_schedule();
    capture_split_and_request(&history);
    run_random(&history, random, 20);
    // The index is rebuilt, then flushed, and then also has entries in memory.
    let history = restart(history, |data| std::fs::remove_dir_all(data.join("index")).unwrap());
    run_returns(&history);
    let history = restart(history, |_| {});
    history.swap_reverse_and_overdraw();
    run_random(&history, random, 20);
    let sql = &history.node.connect("alice").await;
    run_bounce(&history, sql).await;
    let observer = Observer::start(&history.node).await;
    let inherited = "SELECT string_agg(DISTINCT kind, ' ' ORDER BY kind) FROM journal
        WHERE external_id IN ('stay', 'rent-1', 'refunded', 'reversed')";
    assert_eq!(one(sql, inherited).await, "capture fee hold payment refund reversal schedule");
    assert_eq!(one(sql, "SELECT count(DISTINCT result) > 2 FROM transfers").await, "t");

    let mut rows = 0;
    for (table, key, columns) in TABLES {
        let mut filters = Vec::new();
        for column in columns {
            let count = if ["id", "time"].iter().any(|it| column.ends_with(it))
                && *column != "external_id"
            {
                2
            } else {
                12
            };
            let values = format!(
                "SELECT quote_literal({column}) FROM {table} WHERE coalesce({column}::text <> '', false)
                GROUP BY {column} ORDER BY hashtext({column}::text) LIMIT {count}"
            );
            let values = lines(sql, &values).await;
            let plan = lines(
                sql,
                &format!("EXPLAIN SELECT * FROM {table} WHERE {column} = {}", values[0]),
            )
            .await;
            assert_eq!(plan, [format!("Index Scan using {table}_{column}_idx on {table}")]);
            for value in &values {
                let filter = format!("{column} = {value}");
                rows += assert_same_as_scan(sql, table, key, &filter, 0).await;
                filters.push(filter);
            }
            filters.push(format!("{column} IN ({}, NULL)", values.join(", ")));
            if *column == "time" {
                filters.extend(["<", "<=", ">", ">="].map(|it| format!("time {it} {}", values[0])));
                filters.push(format!("time > timestamptz {} - interval '1 us'", values[1]));
            }
        }
        filters.extend(
            ["height BETWEEN 9 AND 30", "height IN (0, 3, 40)", "time < 'infinity'"]
                .map(String::from),
        );
        filters
            .extend(columns.contains(&"reference").then(|| "reference IN ('', 'tea')".to_owned()));
        for _ in 0..3 * columns.len() {
            let mut pick = || &filters[random.next_u32() as usize % filters.len()];
            let [a, b, c] = [pick(), pick(), pick()];
            let filter = [
                format!("{a} OR {b}"),
                format!("{a} AND {b}"),
                format!("({a} AND {b} OR {c})"),
                a.clone(),
            ];
            observer
                .log
                .indexed_from
                .store([0, 0, 25, 1_000][random.next_u32() as usize % 4], Relaxed);
            let filter = &filter[random.next_u32() as usize % 4];
            rows += assert_same_as_scan(&observer.sql, table, key, filter, random.next_u32()).await;
        }
    }
    assert!(rows > 1_000, "{rows}");
    let past = "transfers FOR SYSTEM_TIME AS OF 20";
    let filter = format!("to_wallet = '{}'", history.wallets[BOB]);
    assert!(assert_same_as_scan(sql, past, "position, operation", &filter, 2).await > 0);
}

/// Starts a ledger on which alice pays bob in each of 60 blocks, and also pays a new wallet of
/// carol in two of them.
fn busy_ledger() -> (History, WalletId) {
    let history = History::start();
    let (owner, from) = (history.users[CAROL], history.wallets[ALICE]);
    let rare = WalletId::derive(history.node.genesis().chain_id(), owner, 1);
    for number in 0..60 {
        let pay = |to, reference: String| Operation::Transfer {
            token: TokenId(1),
            from,
            to,
            amount: Amount(1),
            reference,
        };
        let mut operations = vec![
            pay(history.wallets[BOB], format!("order {number}")),
            label(LabelTarget::Operation(0), &format!("id-{number}"), "shop"),
        ];
        operations.extend([20, 40].contains(&number).then(|| pay(rare, String::new())));
        if number == 15 {
            history.run(CAROL, [Operation::CreateWallet { owner, number: 1 }]);
        }
        history.run(ALICE, operations);
    }
    (history, rare)
}

#[tokio::test(flavor = "multi_thread")]
async fn narrow_questions_read_only_the_blocks_of_their_rows() {
    let (history, rare) = busy_ledger();
    let (observer, [alice, bob, _]) = (Observer::start(&history.node).await, history.wallets);
    let carol = history.users[CAROL];
    let of_carol = format!("WHERE w.owner = '{carol}'");
    let newest = "(SELECT max(time) FROM blocks)";
    for (query, rows, blocks_max) in [
        ("transfers".to_owned(), 64, 63),
        (format!("transfers WHERE to_wallet = '{rare}'"), 2, 2),
        (format!("transfers WHERE from_wallet = '{bob}'"), 0, 0),
        (format!("transfers WHERE from_wallet = '{alice}' AND to_wallet = '{rare}'"), 2, 2),
        (format!("transfers WHERE '{rare}' IN (from_wallet, to_wallet)"), 2, 2),
        (format!("transfers WHERE (SELECT '{rare}') IN (from_wallet, to_wallet)"), 2, 2),
        (format!("transfers WHERE '{rare}' = ANY (ARRAY[from_wallet, to_wallet])"), 2, 2),
        (format!("transfers WHERE to_wallet IN (SELECT id FROM wallets w {of_carol})"), 2, 2),
        (format!("transfers WHERE from_wallet = '{bob}' OR to_wallet = '{bob}' ORDER BY time DESC LIMIT 3"), 3, 3),
        (format!("transfers WHERE to_wallet = '{bob}' ORDER BY height DESC, amount_minor LIMIT 2"), 2, 3),
        (format!("wallets w JOIN transfers t ON t.to_wallet = w.id {of_carol}"), 2, 2),
        (format!("wallets w LEFT JOIN transfers t ON t.to_wallet = w.id {of_carol}"), 3, 2),
        (format!("wallets w JOIN transfers t ON w.id IN (t.from_wallet, t.to_wallet) {of_carol}"), 2, 2),
        (format!("wallets w JOIN transfers t ON t.to_wallet = w.id WHERE w.id = '{bob}' ORDER BY t.height DESC LIMIT 3"), 3, 3),
        ("wallets w JOIN transfers t ON t.to_wallet = w.id WHERE reference = 'order 7'".to_owned(), 1, 1),
        ("wallets w, LATERAL (SELECT * FROM transfers WHERE to_wallet = w.id ORDER BY time DESC LIMIT 1) t".to_owned(), 3, 3),
        ("transfers WHERE reference IN ('order 7', 'order 70')".to_owned(), 1, 1),
        ("transfers WHERE time > now() + interval '1 hour'".to_owned(), 0, 0),
        (format!("transfers WHERE time > {newest}"), 0, 1),
        (format!("journal WHERE wallet = '{rare}'"), 2, 2),
        ("journal WHERE external_id = 'id-7'".to_owned(), 2, 2),
        ("payment_statuses WHERE external_id = 'id-7'".to_owned(), 1, 2),
        (format!("transactions WHERE author = '{carol}'"), 1, 1),
        ("blocks ORDER BY time DESC LIMIT 1".to_owned(), 1, 1),
    ] {
        let (found, blocks) = observer.read(&format!("SELECT 1 FROM {query}")).await;
        assert!(found.len() == rows && blocks <= blocks_max, "{query}: {} rows, {blocks} blocks", found.len());
    }
    observer.log.blocks_read.store(0, Relaxed);
    let either = "SELECT 1 FROM transfers WHERE from_wallet = $1 OR to_wallet = ANY ($2)";
    let found = observer.sql.query(either, &[&bob.to_string(), &vec![rare.to_string()]]).await;
    assert_eq!((found.unwrap().len(), observer.log.blocks_read.load(Relaxed)), (2, 2));
    let plan = format!(
        "EXPLAIN SELECT * FROM transfers WHERE '{bob}' IN (from_wallet, to_wallet) AND time > now() ORDER BY time DESC"
    );
    let indexes = "transfers_time_idx, transfers_from_wallet_idx or transfers_to_wallet_idx";
    assert_eq!(
        lines(&observer.sql, &plan).await,
        [format!("Index Scan Backward using {indexes} on transfers")]
    );
    let plan =
        lines(&observer.sql, "EXPLAIN SELECT 1 FROM external_ids WHERE external_id = 'id-7'").await;
    assert_eq!(plan, ["Index Scan using external_ids_key on external_ids"]);

    // Many look-ups together cost no more than a few scans.
    let many =
        format!("(SELECT CASE WHEN n > 0 THEN '{bob}' END AS id FROM generate_series(1, 50) n) w");
    for query in [
        format!("SELECT count(*) FROM {many} JOIN transfers t ON t.to_wallet = w.id"),
        format!("SELECT count(*) FROM {many} LEFT JOIN transfers t ON t.to_wallet = w.id"),
    ] {
        let (found, blocks) = observer.read(&query).await;
        assert!(found == ["3050"] && blocks <= 3 * 63, "{query}: {found:?}, {blocks} blocks");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_question_that_reaches_pruned_blocks_fails() {
    let (history, rare) = busy_ledger();
    let (observer, bob) = (Observer::start(&history.node).await, history.wallets[BOB]);
    observer.log.indexed_from.store(10, Relaxed);
    observer.log.held_from.store(10, Relaxed);
    for query in [
        format!("transfers WHERE to_wallet = '{rare}'"),
        format!("transfers WHERE to_wallet = '{rare}' ORDER BY height DESC LIMIT 3"),
        "journal WHERE reference = 'no such reference'".to_owned(),
        "journal WHERE external_id = 'id-30'".to_owned(),
    ] {
        assert_eq!(
            code(&observer.sql, &format!("SELECT 1 FROM {query}")).await,
            "58030",
            "{query}"
        );
    }
    for (query, rows) in [
        (format!("transfers WHERE to_wallet = '{rare}' AND height >= 10"), "2"),
        (
            format!(
                "(SELECT FROM transfers WHERE to_wallet = '{bob}' ORDER BY time DESC LIMIT 5) t"
            ),
            "5",
        ),
        (format!("journal WHERE wallet = '{rare}'"), "2"),
        ("journal WHERE external_id = 'id-30' AND height >= 10".to_owned(), "2"),
    ] {
        assert_eq!(
            one(&observer.sql, &format!("SELECT count(*) FROM {query}")).await,
            rows,
            "{query}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn links_are_fetched_only_for_the_rows_that_are_returned() {
    let history = History::start();
    let (owner, from) = (history.users[ALICE], history.wallets[ALICE]);
    for number in 1..=20 {
        let to = WalletId::derive(history.node.genesis().chain_id(), owner, number);
        let (amount, reference) = (Amount(number.into()), String::new());
        let pay = Operation::Transfer { token: TokenId(1), from, to, amount, reference };
        history.run(ALICE, [Operation::CreateWallet { owner, number }, pay]);
    }
    let latest = "(SELECT DISTINCT ON (wallet, token) * FROM kanjo_history.wallet_states ORDER BY wallet, token, version DESC)";
    for query in [
        "SELECT s.wallet, s.previous, s.transaction_hash FROM wallet_states s ORDER BY balance_minor LIMIT 2",
        "SELECT upper(s.wallet_record) FROM wallet_states s ORDER BY balance_minor LIMIT 2",
        "SELECT s.transaction_hash FROM wallet_states s ORDER BY balance_minor LIMIT 2 OFFSET 15",
        "SELECT s.transaction_hash FROM wallet_states s WHERE balance_minor IN (3, 4) ORDER BY balance_minor",
        "SELECT s.transaction_hash, w.number
        FROM wallets w JOIN wallet_states s ON s.wallet = w.id ORDER BY balance_minor LIMIT 2",
        "SELECT n, s.transaction_hash FROM generate_series(0, 30) n
        LEFT JOIN wallet_states s ON s.balance_minor = n ORDER BY n LIMIT 3",
        "SELECT t FROM (SELECT s.transaction_hash t, rank() OVER (ORDER BY balance_minor) r FROM wallet_states s) x WHERE r < 3",
    ] {
        // A new server has no cached blocks.
        let observer = Observer::start(&history.node).await;
        let (found, blocks) = observer.read(query).await;
        assert_eq!(blocks, 2, "{query}");
        assert_eq!(
            found,
            lines(&observer.sql, &query.replace("wallet_states", latest)).await,
            "{query}"
        );
    }
    let observer = Observer::start(&history.node).await;
    let (found, blocks) = observer.read("SELECT * FROM balances ORDER BY amount LIMIT 3").await;
    assert_eq!((found.len(), blocks), (3, 3));
}
