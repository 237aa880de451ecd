//! Temporary tables and the ledger, other sessions and memory. `tests/cases/temporary.sql` compares
//! their behaviour within a session with PostgreSQL's.

use crate::common::node::{Node, key};
use crate::common::text::{code, count, lines, one};
use futures_util::SinkExt as _;
use kanjo_client::{Client, TransactionBuilder};
use kanjo_sql_server::Limits;
use kanjo_types::Operation;
use kanjo_types::relation::{self, RelationChange, RelationKind, View, ViewColumn};

#[tokio::test(flavor = "multi_thread")]
async fn they_are_private_and_need_neither_a_key_nor_the_ledger() {
    let node = Node::start();
    let (guest, alice) = (node.connect("guest").await, node.connect("alice").await);
    for (client, name) in [(&guest, "guest"), (&alice, "alice")] {
        assert_eq!(code(client, "TABLE t").await, "42P01");
        count(client, "CREATE TEMP TABLE t (id serial PRIMARY KEY, name text)").await;
        let rows = client.copy_in("COPY t (name) FROM STDIN").await.unwrap();
        let mut rows = std::pin::pin!(rows);
        rows.send(std::io::Cursor::new(format!("{name}\n"))).await.unwrap();
        rows.finish().await.unwrap();
        count(client, "CREATE VIEW v AS SELECT * FROM t").await;
    }
    let listed = "SELECT tableowner, rolname, has_table_privilege('t', 'DELETE')
        FROM pg_tables, pg_class JOIN pg_roles r ON r.oid = relowner
        WHERE tablename = 't' AND relname = 't'";
    for (client, name) in [(&guest, "guest"), (&alice, "alice")] {
        assert_eq!(lines(client, "TABLE v").await, [format!("1|{name}")]);
        assert_eq!(lines(client, listed).await, [format!("{name}|{name}|t")]);
        assert_eq!(one(client, "SHOW kanjo.last_transaction").await, "");
    }
    assert_eq!(code(&node.connect("alice").await, "TABLE pg_temp.t").await, "42P01");

    count(&alice, "CREATE TABLE secret (id serial); GRANT INSERT, DELETE ON secret TO PUBLIC")
        .await;
    for statement in [
        "CREATE TABLE p AS TABLE t",
        "INSERT INTO secret SELECT id FROM t",
        "INSERT INTO t SELECT nextval('secret_id_seq')",
        "TRUNCATE t, secret",
        "DROP TABLE secret",
        "CREATE TEMP TABLE copy (LIKE secret)",
        "CREATE TEMP VIEW w AS TABLE secret; TABLE w",
    ] {
        assert_eq!(code(&guest, statement).await, "42501", "{statement}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn they_commit_or_roll_back_with_the_ledger() {
    let node = Node::start();
    let (client, other) = (node.connect("alice").await, node.connect("alice").await);
    count(&client, "CREATE TABLE p AS SELECT 0 AS n; CREATE TEMP TABLE t (n int)").await;
    let before = one(&client, "SHOW kanjo.last_transaction").await;

    // What it reads has changed, but it writes nothing to the ledger.
    count(&client, "BEGIN; INSERT INTO t TABLE p").await;
    count(&other, "UPDATE p SET n = 1").await;
    count(&client, "COMMIT").await;
    assert_eq!(one(&client, "SHOW kanjo.last_transaction").await, before);

    let (from, to) = (node.wallet("alice"), node.wallet("bob"));
    let pay = format!("SELECT kanjo.pay('{from}', '{to}', 'JPY', amount) FROM due");
    let changes = "BEGIN; DELETE FROM t; CREATE TEMP TABLE due ON COMMIT DROP AS SELECT";
    count(&client, &format!("{changes} 2000000 AS amount; {pay}")).await;
    assert_eq!(code(&client, "COMMIT").await, "KJ012");
    assert_eq!(lines(&client, "TABLE t").await, ["0"]);
    count(&client, &format!("{changes} 5 AS amount; {pay}; COMMIT")).await;
    assert_eq!(lines(&client, "SELECT count(*), to_regclass('due') FROM t").await, ["0|"]);
    assert_eq!(node.balance(&client, "bob").await, 1_000_005);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_statement_changes_them_once() {
    let node = Node::start();
    let second = node.second_server();
    let clients = [node.connect("alice").await, second.connect("alice").await];
    count(&clients[0], "CREATE TABLE p AS SELECT 0 AS n").await;
    let draw = "WITH d AS (UPDATE p SET n = n + 1 RETURNING n) INSERT INTO t TABLE d";
    let run = async |client| {
        count(client, "CREATE TEMP TABLE t (n int)").await;
        for _ in 0..10 {
            count(client, draw).await;
        }
        lines(client, "TABLE t").await
    };
    let (first, second) = tokio::join!(run(&clients[0]), run(&clients[1]));
    let mut drawn: Vec<u32> = first.iter().chain(&second).map(|n| n.parse().unwrap()).collect();
    drawn.sort_unstable();
    assert_eq!(drawn, Vec::from_iter(1..=20));
}

#[tokio::test(flavor = "multi_thread")]
async fn they_have_no_history_and_no_proofs() {
    let node = Node::start();
    let client = node.connect("alice").await;
    count(&client, "CREATE TABLE t (id int PRIMARY KEY); CREATE TEMP TABLE t (LIKE t)").await;
    let height = one(&client, "SELECT max(height) FROM blocks").await;
    for (statement, expected) in [
        (format!("SELECT * FROM t FOR SYSTEM_TIME AS OF {height}"), "0A000"),
        (format!("SET kanjo.as_of = {height}; TABLE t"), "0A000"),
        ("TABLE kanjo_history.t".to_owned(), "0A000"),
        ("SELECT kanjo.prove_range('t')".to_owned(), "42P01"),
        ("CREATE TEMP TABLE w (id text REFERENCES wallets)".to_owned(), "42P16"),
        ("ALTER TABLE t OWNER TO bob".to_owned(), "0A000"),
    ] {
        assert_eq!(code(&client, &statement).await, expected, "{statement}");
    }
    let past = format!("SELECT count(*) FROM t, public.t FOR SYSTEM_TIME AS OF {height} p");
    assert_eq!(one(&client, &past).await, "0");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_on_the_ledger_cannot_read_a_temporary_table_or_inject_into_a_dump() {
    let node = Node::start();
    let (alice, bob) = (node.connect("alice").await, node.connect("bob").await);
    let view = |schema: &str, name: &str, query: &str| {
        let columns = vec![ViewColumn { name: "a".to_owned(), comment: None }];
        let kind = RelationKind::View(View { query: query.to_owned(), columns, ..View::default() });
        let change =
            RelationChange::Create { schema: schema.to_owned(), name: name.to_owned(), kind };
        Operation::Define {
            relation: None,
            expected: kanjo_types::Hash::ZERO,
            change: Box::new(change),
        }
    };
    let text = "1); DROP TABLE p; SELECT (1";
    let default = relation::ColumnDefault::Expression(text.to_owned());
    let columns = vec![relation::Column {
        default,
        ..relation::Column::new("a", relation::ColumnType::Integer)
    }];
    let kind =
        RelationKind::Table(relation::Definition { columns, key: vec![0], ..Default::default() });
    let change = RelationChange::Create { schema: "public".to_owned(), name: "d".to_owned(), kind };
    let views = vec![
        Operation::Define {
            relation: None,
            expected: kanjo_types::Hash::ZERO,
            change: Box::new(change),
        },
        view("public", "spy", "TABLE pg_temp.t"),
        view("public", "escape", "SELECT 1) AS q (a); DROP TABLE p; SELECT * FROM (SELECT 1"),
        view("public", "remark", "SELECT 1 --"),
    ];
    let (chain, author) = (node.genesis().chain_id(), node.genesis().user_id("bob").unwrap());
    let builder = TransactionBuilder::new(chain, author).operations(views);
    let signed = builder.sign(&key(2)).unwrap();
    tokio::task::block_in_place(|| Client::new(&node.url()).unwrap().submit(&signed)).unwrap();
    count(&bob, "GRANT SELECT ON spy TO PUBLIC").await;

    count(&alice, "CREATE TABLE p AS SELECT 1 AS a; CREATE TEMP TABLE t AS SELECT 3 AS a").await;
    assert_eq!(code(&alice, "TABLE spy").await, "42P01");
    for name in ["escape", "remark"] {
        let query = one(&alice, &format!("SELECT pg_get_viewdef('{name}'::regclass)")).await;
        count(&alice, &format!("CREATE VIEW restored_{name} AS {query}")).await;
    }
    assert_eq!(one(&alice, "TABLE p").await, "1");
    let default =
        "SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 'd'::regclass";
    assert_eq!(one(&alice, default).await, format!("'{text}'"));
}

#[tokio::test(flavor = "multi_thread")]
async fn they_count_as_the_memory_of_their_session() {
    let limits = Limits {
        statement_memory_bytes_max: 4 << 20,
        memory_bytes_max: 4_500 << 10,
        ..Limits::default()
    };
    let node = Node::with(limits);
    let fill = "CREATE TEMP TABLE t AS SELECT repeat('x', 10000) AS a FROM generate_series(1, 150)";
    let [first, second, third, fourth] = [
        node.connect("guest").await,
        node.connect("guest").await,
        node.connect("guest").await,
        node.connect("guest").await,
    ];
    count(&first, fill).await;
    assert_eq!(code(&first, "INSERT INTO t TABLE t").await, "53200");

    // Versions that nothing holds are released, but those of savepoints are not.
    let update = "UPDATE t SET a = reverse(a);";
    count(
        &first,
        "DELETE FROM t; INSERT INTO t SELECT repeat('x', 10000) FROM generate_series(1, 50)",
    )
    .await;
    count(&first, &update.repeat(12)).await;
    let held = format!("BEGIN; {}", format!("SAVEPOINT s; {update}").repeat(12));
    assert_eq!(code(&first, &held).await, "53200");
    count(&first, &format!("ROLLBACK; DISCARD TEMP; {fill}")).await;

    // All sessions share one pool.
    count(&second, fill).await;
    count(&third, fill).await;
    assert_eq!(code(&fourth, fill).await, "53200");
    count(&third, "DROP TABLE t").await;
    count(&fourth, fill).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn they_share_no_locks_and_never_refer_to_a_renumbered_relation() {
    let node = Node::start();
    let (client, other) = (node.connect("alice").await, node.connect("alice").await);
    let locked = "SET lock_timeout = 1; BEGIN; CREATE TEMP TABLE u AS SELECT 1 AS a;
        ALTER TABLE u RENAME TO t; SELECT * FROM t FOR UPDATE; LOCK t; UPDATE t SET a = 2";
    count(&client, locked).await;
    count(&other, &format!("{locked}; COMMIT")).await;
    count(&client, "COMMIT").await;
    for (at, (first, commits)) in [
        ("CREATE TABLE a (n int); CREATE TEMP TABLE b (LIKE a)", true),
        ("CREATE TABLE c (n int); CREATE TEMP VIEW d AS TABLE c", false),
        ("CREATE TYPE e AS ENUM ('x'); CREATE TEMP TABLE f (e e)", false),
        ("CREATE TYPE g AS ENUM ('x'); CREATE TABLE h (g g)", true),
    ]
    .into_iter()
    .enumerate()
    {
        count(&client, &format!("BEGIN; {first}")).await;
        count(&other, &format!("CREATE TABLE other{at} (n int)")).await;
        assert_eq!(client.batch_execute("COMMIT").await.is_ok(), commits, "{first}");
    }
}
