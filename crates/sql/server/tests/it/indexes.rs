//! Indexes: their results, their use, and the conflicts that they avoid.

use crate::common::node::Node;
use crate::common::text::{code, count, lines, one};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};
use tokio_postgres::Client;

async fn run(client: &Client, sql: &str) {
    client.batch_execute(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
}

async fn explain(client: &Client, sql: &str) -> String {
    lines(client, &format!("EXPLAIN {sql}")).await.join("\n")
}

/// Generates statements over a table whose keys are longer than the ordered part of a row key.
struct Generator(ChaCha8Rng);

impl Generator {
    const COLUMNS: [&str; 4] = ["name", "no", "a", "b"];

    fn below(&mut self, bound: u32) -> u32 {
        self.0.next_u32() % bound
    }

    fn value(&mut self, column: &str) -> String {
        match (column, self.below(12)) {
            ("name", number) => {
                format!("'{}{}'", ["", "a-long-common-prefix-"][number as usize % 2], number / 4)
            }
            ("a" | "b", 0) => "NULL".to_owned(),
            ("b", number) => {
                format!("{}.5{}", i64::from(number / 2) - 3, "0".repeat(number as usize % 2))
            }
            (_, number) => (i64::from(number) - 3).to_string(),
        }
    }

    fn condition(&mut self) -> String {
        let column = Self::COLUMNS[self.below(4) as usize];
        let (first, second) = (self.value(column), self.value(column));
        match self.below(10) as usize {
            7 => format!("{column} IS NULL"),
            8 => format!("upper(name) = upper({})", self.value("name")),
            9 => format!("a + no > {}", self.value("no")),
            5 => format!("{column} IN ({first}, {second})"),
            6 => format!("{column} BETWEEN {first} AND {second}"),
            operator => format!("{column} {} {first}", ["=", "<", "<=", ">", ">="][operator]),
        }
    }

    fn change(&mut self) -> String {
        let [name, no, a, b] = Self::COLUMNS.map(|column| self.value(column));
        match self.below(4) {
            0 => format!("DELETE FROM t WHERE name = {name} AND {}", self.condition()),
            1 => format!("UPDATE t SET a = {a} WHERE {}", self.condition()),
            _ => format!(
                "INSERT INTO t SELECT {name}, {no} + g, ({a}::int + g) % 5, {b} FROM generate_series(0, 5) g \
                 ON CONFLICT (name, no) DO UPDATE SET b = excluded.b"
            ),
        }
    }

    /// Returns a query in which `{}` stands for the table.
    fn query(&mut self) -> String {
        let conditions: Vec<String> =
            (0..self.below(3)).map(|_| self.condition()).chain(["true".to_owned()]).collect();
        let columns: &[&str] =
            [&["name", "no"][..], &["no"], &["a", "b"], &["a"], &["b"]][self.below(5) as usize];
        let direction = ["", " DESC"][self.below(2) as usize];
        let list: Vec<String> = columns
            .iter()
            .map(|it| if *it == "b" { "round(b, 1)".to_owned() } else { (*it).to_owned() })
            .collect();
        let (list, order) = (list.join(", "), columns.join(&format!("{direction}, ")) + direction);
        let from = format!("FROM {{}} WHERE {}", conditions.join(" AND "));
        match self.below(3) {
            0 => format!("SELECT array_agg((name, no, a, b) ORDER BY name, no) {from}"),
            _ => format!("SELECT {list} {from} ORDER BY {order} LIMIT {}", 1 + self.below(40)),
        }
    }
}

#[tokio::test]
async fn a_search_finds_what_a_scan_finds_in_old_snapshots_and_with_own_writes() {
    let node = Node::start();
    // The reader's locks do not stop a writer on another server.
    let remote = node.second_server();
    let (writer, reader) = (remote.connect("alice").await, node.connect("alice").await);
    let schema = "CREATE TABLE t (name text, no int, a int, b numeric, PRIMARY KEY (name, no));
        CREATE INDEX ON t (a, b); CREATE INDEX ON t (b); CREATE INDEX ON t (no);
        CREATE INDEX ON t (upper(name), no); CREATE INDEX ON t ((a + no));
        CREATE INDEX ON t (no) WHERE a IS NULL; CREATE INDEX ON t (b) WHERE a > 2";
    run(&writer, schema).await;
    let scan = "SELECT * FROM (TABLE t OFFSET 0) t WHERE no = 1 ORDER BY a LIMIT 1";
    assert!(explain(&writer, scan).await.contains("Seq Scan"));
    let (mut generator, mut searches) = (Generator(ChaCha8Rng::seed_from_u64(1)), 0);
    for round in 0..30 {
        if round % 5 == 0 {
            run(&reader, "ROLLBACK; BEGIN ISOLATION LEVEL SERIALIZABLE").await;
            for _ in 0..5 {
                run(&reader, &generator.change()).await;
            }
        }
        run(&writer, &generator.change()).await;
        for client in [&writer, &reader].repeat(4) {
            let query = generator.query();
            let (searched, scanned) =
                (query.replace("{}", "t"), query.replace("{}", "(TABLE t OFFSET 0) t"));
            assert_eq!(lines(client, &searched).await, lines(client, &scanned).await, "{searched}");
            searches += usize::from(explain(client, &searched).await.contains("Index Scan"));
        }
    }
    assert!(searches > 150, "{searches} of the queries used an index");
}

#[tokio::test]
async fn expression_and_partial_indexes_serve_the_conditions_that_match_them() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    let schema = "CREATE TABLE people (id int PRIMARY KEY, email text, greeted date, state text, n int);
        INSERT INTO people SELECT g, 'P' || g, CASE WHEN g <> 7 THEN date '2026-01-01' END,
            CASE WHEN g % 100 = 0 THEN 'new' ELSE 'done' END, g - 1 FROM generate_series(1, 500) g;
        CREATE UNIQUE INDEX by_email ON people (lower(email)); CREATE INDEX by_day ON people (greeted);
        CREATE INDEX waiting ON people (id) WHERE state = 'new'; CREATE INDEX shares ON people ((1000 / n))";
    run(&alice, schema).await;
    for (condition, index, result) in [
        ("lower(email) = 'p77'", "by_email", "77"),
        ("greeted IS NULL", "by_day", "7"),
        ("state = 'new' ORDER BY id LIMIT 1", "waiting", "100"),
        ("state IN ('new', 'done') ORDER BY id LIMIT 1", "people_pkey", "1"),
        ("n > 0 AND 1000 / n = 500", "shares", "3"),
    ] {
        let sql = format!("SELECT id FROM people WHERE {condition}");
        let plan = explain(&alice, &sql).await;
        assert!(plan.contains(&format!("using {index} on")), "{sql}\n{plan}");
        assert_eq!(one(&alice, &sql).await, result, "{sql}");
    }
    assert_eq!(code(&alice, "INSERT INTO people (id, email) VALUES (0, 'p9')").await, "23505");

    // A scan for the duplicate would have read the other session's row too.
    let other = node.connect("alice").await;
    run(
        &alice,
        "BEGIN ISOLATION LEVEL SERIALIZABLE; INSERT INTO people (id, email) VALUES (-1, 'a')",
    )
    .await;
    run(&other, "INSERT INTO people (id, email) VALUES (-2, 'b')").await;
    run(&alice, "COMMIT; BEGIN ISOLATION LEVEL SERIALIZABLE").await;
    run(&alice, "UPDATE people SET n = 1 WHERE id = 1 AND NOT EXISTS (SELECT FROM people WHERE lower(email) = 'c')").await;
    run(&other, "INSERT INTO people (id, email) VALUES (-3, 'C')").await;
    assert_eq!(code(&alice, "COMMIT").await, "40001");
}

/// Creates `rows` orders with a line each.
async fn load(client: &Client, rows: u32) {
    let schema = format!(
        "CREATE TABLE orders (id int PRIMARY KEY, ref text UNIQUE, day int, total int);
         CREATE TABLE lines (id int PRIMARY KEY, order_id int REFERENCES orders, qty int);
         CREATE INDEX orders_day ON orders (day);
         INSERT INTO orders SELECT g, 'R' || g, g / 10, 0 FROM generate_series(1, {rows}) g;
         INSERT INTO lines SELECT g, g, 1 FROM generate_series(1, 100) g"
    );
    run(client, &schema).await;
}

async fn check_searches(client: &Client) {
    for (sql, index, result) in [
        ("SELECT id FROM orders WHERE ref = 'R77'", "orders_ref_key", "77"),
        ("SELECT count(*) FROM orders WHERE day BETWEEN 2 AND 3", "orders_day", "20"),
        (
            "SELECT count(*) FROM orders WHERE ref IN (SELECT 'R' || id FROM lines)",
            "orders_ref_key",
            "100",
        ),
        ("SELECT day FROM orders WHERE day < 5 ORDER BY day DESC LIMIT 1", "orders_day", "4"),
        ("SELECT min(ref) FROM orders", "orders_ref_key", "R1"),
        (
            "SELECT sum(qty) FROM orders o JOIN lines ON order_id = o.id WHERE ref = 'R7'",
            "lines_order_id_fkey",
            "1",
        ),
        (
            "SELECT sum((SELECT day FROM orders WHERE ref = 'R' || l.id)) FROM lines l",
            "orders_ref_key",
            "460",
        ),
    ] {
        let plan = explain(client, sql).await;
        assert!(
            plan.contains(&format!("using {index} on")) && !plan.contains("Seq Scan on orders"),
            "{sql}\n{plan}"
        );
        assert_eq!(one(client, sql).await, result, "{sql}");
    }
}

/// Checks which concurrent changes make a transaction fail that has read through an index.
async fn check_conflicts(first: &Client, second: &Client) {
    for (read, change, conflicts) in [
        (
            "UPDATE orders SET total = 1 WHERE ref = 'R77'",
            "UPDATE orders SET total = 1 WHERE ref = 'R78'",
            false,
        ),
        (
            "SELECT * FROM orders WHERE ref = 'R77'",
            "UPDATE orders SET ref = 'moved' WHERE id = 77",
            true,
        ),
        (
            "SELECT * FROM orders WHERE ref = 'new'",
            "INSERT INTO orders VALUES (-1, 'other', -9, 0)",
            false,
        ),
        (
            "SELECT * FROM orders WHERE ref = 'new'",
            "INSERT INTO orders VALUES (-2, 'new', -9, 0)",
            true,
        ),
        (
            "SELECT * FROM orders WHERE day BETWEEN 20 AND 29",
            "UPDATE orders SET day = 31 WHERE id = 400",
            false,
        ),
        (
            "SELECT * FROM orders WHERE day BETWEEN 20 AND 29",
            "UPDATE orders SET day = 29 WHERE id = 401",
            true,
        ),
        (
            "SELECT * FROM orders WHERE day BETWEEN 20 AND 29",
            "DELETE FROM orders WHERE id = 299",
            true,
        ),
        ("SELECT max(day) FROM orders", "UPDATE orders SET total = 2 WHERE id = 5", false),
        ("SELECT max(day) FROM orders", "UPDATE orders SET day = 9999999 WHERE id = 402", true),
        ("SELECT id FROM orders ORDER BY id LIMIT 1", "DELETE FROM orders WHERE id = 403", false),
        (
            "SELECT id FROM orders ORDER BY id LIMIT 1",
            "INSERT INTO orders VALUES (-3, NULL, NULL, 0)",
            true,
        ),
    ] {
        run(first, &format!("BEGIN ISOLATION LEVEL SERIALIZABLE; {read}; UPDATE lines SET qty = qty + 1 WHERE id = 1")).await;
        assert_eq!(count(second, change).await, 1);
        match conflicts {
            true => assert_eq!(code(first, "COMMIT").await, "40001", "{read}; {change}"),
            false => first
                .batch_execute("COMMIT")
                .await
                .unwrap_or_else(|error| panic!("{read}; {change}: {error:?}")),
        }
    }
}

async fn check_orders(rows: u32) {
    let limits = kanjo_sql_server::Limits {
        statement_timeout: std::time::Duration::from_mins(30),
        ..Default::default()
    };
    let node = Node::with(limits);
    let (first, second) = (node.connect("alice").await, node.connect("alice").await);
    load(&first, rows).await;
    check_searches(&first).await;
    check_conflicts(&first, &second).await;
}

#[tokio::test]
async fn indexes_serve_searches_and_narrow_conflicts() {
    check_orders(1_000).await;
}

#[tokio::test]
#[ignore = "slow: cargo xtask e2e sql"]
async fn indexes_serve_searches_and_narrow_conflicts_at_a_million_rows() {
    check_orders(1_000_000).await;
}

#[tokio::test]
async fn a_condition_never_fails_on_rows_that_a_view_hides() {
    let node = Node::start();
    let (alice, bob) = (node.connect("alice").await, node.connect("bob").await);
    let schema = "CREATE TABLE notes (id int PRIMARY KEY, note text); CREATE TABLE shown (id int);
        INSERT INTO notes VALUES (1, '1'), (2, 'secret'); INSERT INTO shown VALUES (1), (3), (4);
        CREATE VIEW public_notes AS SELECT id, note, note::int AS number FROM notes
            WHERE EXISTS (SELECT FROM shown WHERE shown.id = notes.id);
        GRANT SELECT ON public_notes TO bob";
    run(&alice, schema).await;
    for condition in [
        "note::int = 1",
        "number = 1",
        "note = 'secret' AND id = (SELECT 1 / (g - g) FROM abs(1) g) OR id = 1",
    ] {
        assert_eq!(
            one(&bob, &format!("SELECT note FROM public_notes WHERE {condition}")).await,
            "1"
        );
    }
    let joined =
        "SELECT note FROM (VALUES (1), (2)) v(n) JOIN public_notes ON id = n AND note::int = n";
    assert_eq!(one(&bob, joined).await, "1");
    assert!(
        explain(&bob, "SELECT * FROM public_notes WHERE id = 1").await.contains("using notes_pkey")
    );
}

#[tokio::test]
async fn a_table_hides_a_built_in_one_only_for_its_owner_or_if_an_operator_owns_it() {
    let node = Node::start();
    let [alice, bob, carol] =
        [node.connect("alice").await, node.connect("bob").await, node.connect("carol").await];
    for (owner, table) in [(&bob, "tokens"), (&alice, "users")] {
        run(
            owner,
            &format!(
                "CREATE TABLE {table} (id int PRIMARY KEY); GRANT SELECT ON {table} TO PUBLIC"
            ),
        )
        .await;
    }
    let counts = "SELECT (SELECT count(*) FROM tokens), (SELECT count(*) FROM users), \
        (SELECT count(*) FROM kanjo_history.tokens) > 0, (SELECT count(*) FROM kanjo.users), (SELECT count(*) FROM public.tokens)";
    assert_eq!(lines(&bob, counts).await, ["0|0|f|3|0"]);
    assert_eq!(lines(&carol, counts).await, ["2|0|t|3|0"]);

    // A table that is given away hides nothing from others, even if its new owner is an operator.
    for (owner, table) in [("alice", "tokens"), ("carol", "wallets")] {
        let create = format!("CREATE TABLE IF NOT EXISTS {table} (id int)");
        run(&bob, &format!("{create}; ALTER TABLE public.{table} OWNER TO {owner}")).await;
        for reader in [&alice, &carol] {
            let sql = format!("SELECT '{table}'::regclass = 'kanjo.{table}'::regclass");
            assert_eq!(one(reader, &sql).await, "t", "{table}");
            assert_eq!(one(reader, "SELECT count(*) FROM tokens").await, "2");
        }
    }
}
