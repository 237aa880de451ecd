//! Tests of temporal queries on a real node: past rows, past definitions and history tables.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)] // Allowed in tests.

use crate::common;

use common::node::Node;
use common::text::{code, lines, one};
use std::collections::BTreeMap;
use tokio_postgres::Client;

async fn run(client: &Client, sql: &str) {
    client.batch_execute(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
}

async fn height(client: &Client) -> u64 {
    one(client, "SELECT max(height) FROM blocks").await.parse().unwrap()
}

/// The expected rows, by key.
type Model = BTreeMap<i32, String>;

fn as_lines(model: &Model) -> Vec<String> {
    model.iter().map(|(id, note)| format!("{id}|{note}")).collect()
}

/// Makes many changes, and returns the height and the expected rows after each.
async fn history(client: &Client) -> Vec<(u64, Model)> {
    run(client, "CREATE TABLE notes (id int PRIMARY KEY, note text)").await;
    let mut model = Model::new();
    let mut states = vec![(height(client).await, model.clone())];
    for step in 0i32..50 {
        // Few keys, so that rows are often updated, deleted and reinserted.
        let id = step * 7 % 11;
        let sql = match (model.contains_key(&id), step % 3) {
            (true, 0) => format!("DELETE FROM notes WHERE id = {id}"),
            (true, _) => format!("UPDATE notes SET note = 'changed in {step}' WHERE id = {id}"),
            (false, _) => format!("INSERT INTO notes VALUES ({id}, 'written in {step}')"),
        };
        run(client, &sql).await;
        match (model.contains_key(&id), step % 3) {
            (true, 0) => model.remove(&id),
            (true, _) => model.insert(id, format!("changed in {step}")),
            (false, _) => model.insert(id, format!("written in {step}")),
        };
        states.push((height(client).await, model.clone()));
    }
    states
}

async fn check(client: &Client, states: &[(u64, Model)]) {
    for (height, model) in states {
        let sql = format!("SELECT * FROM notes FOR SYSTEM_TIME AS OF {height} ORDER BY id");
        assert_eq!(lines(client, &sql).await, as_lines(model), "{height}");
        // The primary key also determines the other column in a temporal query.
        let sql = sql.replace("ORDER", "GROUP BY id ORDER");
        assert_eq!(lines(client, &sql).await, as_lines(model), "{height}, grouped");
        let id = i32::try_from(height % 11).unwrap();
        let sql =
            format!("SELECT n.note FROM notes FOR SYSTEM_TIME AS OF {height} n WHERE id = {id}");
        let expected: Vec<String> = model.get(&id).cloned().into_iter().collect();
        assert_eq!(lines(client, &sql).await, expected, "{height}: {id}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn as_of_returns_the_rows_of_every_height() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    let states = history(&alice).await;
    check(&alice, &states).await;
    // Pin the whole session to one height.
    for (height, model) in states.iter().step_by(13) {
        run(&alice, &format!("SET kanjo.as_of = '{height}'")).await;
        assert_eq!(one(&alice, "SHOW kanjo.as_of").await, height.to_string());
        assert_eq!(lines(&alice, "SELECT * FROM notes ORDER BY id").await, as_lines(model));
        let blocks = one(&alice, "SELECT max(height) FROM blocks").await;
        assert_eq!(blocks, height.to_string());
    }
    run(&alice, "SET kanjo.as_of = DEFAULT").await;
    assert_eq!(lines(&alice, "SELECT * FROM notes ORDER BY id").await, as_lines(&states[50].1));
    drop(alice);
    // After a restart the MVCC store has only the newest rows, so history must come from the log.
    let node = node.restart();
    check(&node.connect("alice").await, &states).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn balances_of_every_height_add_up() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    let (from, to) = (node.wallet("alice"), node.wallet("bob"));
    let mut states = Vec::new();
    for amount in 1..=20u32 {
        run(&alice, &format!("SELECT kanjo.pay('{from}', '{to}', 'JPY', {amount})")).await;
        states.push((height(&alice).await, 1_000_000 + amount * (amount + 1) / 2));
    }
    for (height, expected) in states {
        let at = format!("FOR SYSTEM_TIME AS OF {height}");
        let sql = format!(
            "SELECT balance_minor FROM wallet_states {at} WHERE wallet = '{to}' AND token = 1"
        );
        assert_eq!(one(&alice, &sql).await, expected.to_string());
        let sql = format!("SELECT amount, version FROM balances {at} b WHERE b.wallet = '{to}'");
        assert!(lines(&alice, &sql).await[0].starts_with(&expected.to_string()), "{height}");
        let sql = format!("SELECT sum(balance_minor) FROM wallet_states {at}");
        assert_eq!(one(&alice, &sql).await, "3000000");
    }
    // Current and past rows in one statement.
    let sql = format!(
        "SELECT n.balance_minor - old.balance_minor FROM wallet_states n JOIN wallet_states FOR \
         SYSTEM_TIME AS OF 0 old ON n.wallet = old.wallet WHERE n.wallet = '{to}'"
    );
    assert_eq!(one(&alice, &sql).await, "210");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_timestamp_resolves_to_the_last_block_at_or_before_it() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    run(&alice, "CREATE TABLE t (id int PRIMARY KEY)").await;
    for id in 0..5 {
        run(&alice, &format!("INSERT INTO t VALUES ({id})")).await;
    }
    for line in lines(&alice, "SELECT height, time FROM blocks WHERE height > 0").await {
        let (height, time) = line.split_once('|').unwrap();
        let by_height = format!("SELECT count(*) FROM users FOR SYSTEM_TIME AS OF {height}");
        assert_eq!(one(&alice, &by_height).await, "3");
        run(&alice, &format!("SET kanjo.as_of = '{time}'")).await;
        let found: u64 = one(&alice, "SHOW kanjo.as_of").await.parse().unwrap();
        // Blocks from the same millisecond have the same time.
        let sql = "SELECT max(height) FROM blocks WHERE time = ";
        run(&alice, "RESET kanjo.as_of").await;
        assert_eq!(one(&alice, &format!("{sql}'{time}'")).await, found.to_string(), "{height}");
    }
    let sql = "SELECT count(*) FROM t FOR SYSTEM_TIME AS OF now() - interval '1 day'";
    assert_eq!(code(&alice, sql).await, "42P01");
    assert_eq!(one(&alice, "SELECT count(*) FROM t FOR SYSTEM_TIME AS OF now()").await, "5");
    for wrong in ["999999", "'1999-01-01'", "'soon'", "-1", "1.5"] {
        let sql = format!("SELECT count(*) FROM users FOR SYSTEM_TIME AS OF {wrong}");
        assert_eq!(code(&alice, &sql).await, "22023", "{wrong}");
    }
    let sql = "SELECT count(*) FROM t FOR SYSTEM_TIME AS OF $1::bigint";
    let (statement, newest) = (alice.prepare(sql).await.unwrap(), height(&alice).await);
    for (height, rows) in [(newest, 5i64), (newest - 1, 4)] {
        let row = alice.query_one(&statement, &[&height.cast_signed()]).await.unwrap();
        assert_eq!(row.get::<_, i64>(0), rows);
    }
    // Without a cast, the parameter is text, unless the client declares its type.
    let sql = "SELECT count(*) FROM t FOR SYSTEM_TIME AS OF $1";
    for (point, rows) in [((newest - 1).to_string(), 4i64), ("now".to_owned(), 5)] {
        assert_eq!(alice.query_one(sql, &[&point]).await.unwrap().get::<_, i64>(0), rows);
    }
    run(&alice, &format!("PREPARE past (bigint) AS {sql}")).await;
    assert_eq!(one(&alice, &format!("EXECUTE past ({})", newest - 1)).await, "4");
    assert_eq!(one(&alice, &format!("EXECUTE past ({newest})")).await, "5");
}

#[tokio::test(flavor = "multi_thread")]
async fn as_of_uses_historical_definitions_and_current_privileges() {
    let node = Node::start();
    let (alice, bob) = (node.connect("alice").await, node.connect("bob").await);
    let before = height(&alice).await;
    run(&alice, "CREATE SCHEMA shop; CREATE TABLE shop.items (id int PRIMARY KEY, name text)")
        .await;
    run(&alice, "INSERT INTO shop.items VALUES (1, 'pen')").await;
    run(&alice, "CREATE VIEW names AS SELECT name FROM shop.items").await;
    run(&alice, "GRANT SELECT ON shop.items TO bob; GRANT SELECT ON names TO bob").await;
    let then = height(&alice).await;
    run(&alice, "ALTER TABLE shop.items ADD COLUMN price int DEFAULT 7").await;
    run(&alice, "UPDATE shop.items SET name = 'pencil'").await;
    let at = |height: u64| format!("SELECT * FROM shop.items FOR SYSTEM_TIME AS OF {height}");
    assert_eq!(lines(&bob, &at(then)).await, ["1|pen"]);
    assert_eq!(lines(&bob, "SELECT * FROM shop.items").await, ["1|pencil|7"]);
    assert_eq!(code(&bob, &at(before)).await, "42P01");
    let view = format!("SELECT * FROM names FOR SYSTEM_TIME AS OF {then}");
    assert_eq!(lines(&bob, &view).await, ["pen"]);

    run(&alice, "REVOKE SELECT ON shop.items FROM bob").await;
    assert_eq!(code(&bob, &at(then)).await, "42501");
    assert_eq!(code(&bob, "SELECT * FROM kanjo_history.\"shop.items\"").await, "42501");
    run(&bob, &format!("SET kanjo.as_of = '{then}'")).await;
    assert_eq!(code(&bob, "SELECT * FROM shop.items").await, "42501");
    let prepared = bob.prepare("SELECT * FROM names").await.unwrap();
    assert_eq!(bob.query_one(&prepared, &[]).await.unwrap().get::<_, &str>(0), "pen");
    run(&alice, "REVOKE SELECT ON names FROM bob").await;
    assert_eq!(bob.query(&prepared, &[]).await.unwrap_err().code().unwrap().code(), "42501");

    run(&alice, "DROP VIEW names; DROP TABLE shop.items").await;
    assert_eq!(code(&alice, "SELECT * FROM shop.items").await, "42P01");
    assert_eq!(lines(&alice, &at(then)).await, ["1|pen"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_change_of_a_table_changes_what_its_history_says_was_written() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    let written = r#"{"at": "2026-01-31 12:00:00", "id": "1", "amount": "9000.50"}"#;
    for (change, columns, first) in [
        ("ADD approved text DEFAULT 'the auditor'", "amount, approved", "(9000.50,)"),
        ("DROP amount, ADD amount numeric DEFAULT 1", "id, amount", "(1,)"),
        ("ALTER amount TYPE bigint USING amount * 100", "id, amount", "(1,)"),
        ("ALTER amount TYPE text USING 'none'", "id, amount", "(1,9000.50)"),
        ("ALTER at TYPE timestamptz USING at AT TIME ZONE 'Asia/Tokyo'", "id, at", "(1,)"),
        ("RENAME amount TO tax", "id, tax", "(1,9000.50)"),
    ] {
        let table = "CREATE TABLE t (id int PRIMARY KEY, amount numeric, at timestamp);
            INSERT INTO t VALUES (1, 9000.50, '2026-01-31 12:00'), (2, 1, NULL)";
        run(&alice, table).await;
        run(&alice, "DELETE FROM t WHERE id = 2").await;
        run(&alice, &format!("ALTER TABLE t {change}")).await;
        // By its key, and by a scan of the log.
        for condition in ["id = 1", "id + 0 = 1"] {
            let from = format!("FROM kanjo_history.t WHERE {condition} AND version = 1");
            let sql = format!("SELECT ROW({columns})::text, as_written {from}");
            assert_eq!(lines(&alice, &sql).await, [format!("{first}|{written}")], "{change}");
        }
        let deletion = "SELECT as_written FROM kanjo_history.t WHERE deleted";
        assert_eq!(one(&alice, deletion).await, r#"{"id": "2"}"#);
        run(&alice, "DROP TABLE t").await;
    }

    // The rows of a large migration are staged before their definition takes effect.
    run(&alice, "CREATE TABLE t (id int PRIMARY KEY, n int)").await;
    run(&alice, "INSERT INTO t SELECT n, n FROM generate_series(1, 8200) n").await;
    run(&alice, "ALTER TABLE t ALTER n TYPE text USING 'n' || n; ALTER TABLE t RENAME n TO m")
        .await;
    run(&alice, "ALTER TABLE t RENAME m TO o").await;
    let versions = "SELECT o, as_written FROM kanjo_history.t WHERE id = 7 ORDER BY version";
    let expected = [r#"7|{"n": "7", "id": "7"}"#, r#"n7|{"m": "n7", "id": "7"}"#];
    assert_eq!(lines(&alice, versions).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_by_key_finds_the_versions_from_before_a_change_of_the_key() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    // A rewrite of the key deletes each row, and inserts it again.
    for (key, change, versions) in [
        ("PRIMARY KEY", "ALTER id TYPE text", "5"),
        ("PRIMARY KEY", "ALTER id TYPE numeric", "5"),
        ("PRIMARY KEY", "ALTER id TYPE bigint", "3"),
        ("PRIMARY KEY", "ALTER id TYPE text; ALTER TABLE t ALTER id TYPE int USING id::int", "7"),
        ("NOT NULL", "ADD PRIMARY KEY (id)", "3"),
        // An empty table exchanges its row id for the key.
        (
            "NOT NULL",
            "ALTER n SET NOT NULL; DELETE FROM t; ALTER TABLE t ADD PRIMARY KEY (id);
            INSERT INTO t VALUES (1, 1), (3, 1)",
            "4",
        ),
    ] {
        run(&alice, &format!("CREATE TABLE t (id int {key}, n int)")).await;
        run(&alice, "INSERT INTO t VALUES (1, 1), (2, 1), (3, 1)").await;
        run(&alice, "UPDATE t SET n = 2").await;
        run(&alice, "DELETE FROM t WHERE id = 2").await;
        let before = height(&alice).await;
        for statement in format!("ALTER TABLE t {change}").split(';') {
            run(&alice, statement).await;
        }
        run(&alice, "UPDATE t SET n = 3").await;
        run(&alice, "GRANT SELECT ON t TO bob").await;
        let count = "SELECT count(*) FROM kanjo_history.t WHERE id = '1'";
        assert_eq!(one(&alice, count).await, versions, "{change}");
        for as_of in [String::new(), format!("FOR SYSTEM_TIME AS OF {before}")] {
            for condition in ["= '1'", "= '2'", "IN ('1', '3')", ">= '2'"] {
                let from = format!("SELECT record_hash FROM kanjo_history.t {as_of} WHERE");
                let found = lines(&alice, &format!("{from} id {condition} ORDER BY 1")).await;
                let scan = format!("{from} id::text || '' {condition} ORDER BY 1");
                assert_eq!(found, lines(&alice, &scan).await, "{change}: {as_of} {condition}");
                assert!(found.len() >= 2, "{change}: {as_of} {condition}");
            }
        }
        run(&alice, "DROP TABLE t").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn history_can_restore_rows_but_cannot_be_modified() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    run(&alice, "CREATE TABLE t (id int PRIMARY KEY, v int)").await;
    run(&alice, "INSERT INTO t VALUES (1, 10), (2, 20), (3, 30)").await;
    let then = height(&alice).await;
    run(&alice, "UPDATE t SET v = 0 WHERE id = 1; DELETE FROM t WHERE id > 1").await;
    let old = format!("t FOR SYSTEM_TIME AS OF {then}");
    run(&alice, &format!("UPDATE t SET v = o.v FROM {old} o WHERE o.id = t.id")).await;
    let missing = "WHERE o.id NOT IN (SELECT id FROM t)";
    run(&alice, &format!("INSERT INTO t SELECT o.id, o.v FROM {old} o {missing}")).await;
    assert_eq!(lines(&alice, "SELECT * FROM t ORDER BY id").await, ["1|10", "2|20", "3|30"]);

    assert_eq!(code(&alice, &format!("UPDATE {old} SET v = 1")).await, "42601");
    assert_eq!(code(&alice, &format!("DELETE FROM {old}")).await, "42601");
    assert_eq!(code(&alice, &format!("CREATE VIEW v AS SELECT * FROM {old}")).await, "0A000");
    run(&alice, &format!("SET kanjo.as_of = {then}")).await;
    for refused in ["DELETE FROM t", "CREATE TABLE u (id int PRIMARY KEY)", "COPY t FROM STDIN"] {
        assert_eq!(code(&alice, refused).await, "25006", "{refused}");
    }
    run(&alice, "DISCARD ALL").await;
    run(&alice, &format!("BEGIN; SET LOCAL kanjo.as_of = {then}")).await;
    assert_eq!(one(&alice, "SELECT count(*) FROM kanjo_history.t").await, "3");
    run(&alice, "COMMIT").await;
    assert_eq!(one(&alice, "SHOW kanjo.as_of").await, "");
    assert_eq!(one(&alice, "SELECT count(*) FROM kanjo_history.t").await, "9");
}

#[tokio::test(flavor = "multi_thread")]
async fn prepared_statements_follow_the_setting() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    run(&alice, "CREATE TABLE t (id int PRIMARY KEY, v int)").await;
    run(&alice, "INSERT INTO t VALUES (1, 10)").await;
    let then = height(&alice).await;
    run(&alice, "UPDATE t SET v = 11").await;
    let now = alice.prepare("SELECT v FROM t WHERE id = $1").await.unwrap();
    let sql = format!("SELECT v FROM t FOR SYSTEM_TIME AS OF {then} WHERE id = $1");
    let past = alice.prepare(&sql).await.unwrap();
    let value = async |statement: &tokio_postgres::Statement| -> i32 {
        alice.query_one(statement, &[&1i32]).await.unwrap().get(0)
    };
    for _ in 0..2 {
        assert_eq!((value(&now).await, value(&past).await), (11, 10));
        run(&alice, &format!("SET kanjo.as_of = {then}")).await;
        assert_eq!((value(&now).await, value(&past).await), (10, 10));
        run(&alice, "RESET ALL").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn history_tables_list_every_version_with_author_and_links() {
    let node = Node::start();
    let (alice, bob) = (node.connect("alice").await, node.connect("bob").await);
    run(&alice, "CREATE TABLE t (id int PRIMARY KEY, note text NOT NULL, height int)").await;
    run(&alice, "GRANT SELECT, INSERT, UPDATE, DELETE ON t TO bob").await;
    run(&alice, "INSERT INTO t VALUES (1, 'a', 5), (2, 'b', 6)").await;
    run(&bob, "UPDATE t SET note = 'c' WHERE id = 1").await;
    run(&alice, "DELETE FROM t WHERE id = 1").await;
    run(&bob, "INSERT INTO t VALUES (1, 'd', 8)").await;
    let (a, b) = (node.user("alice"), node.user("bob"));
    let expected = [
        format!("1|a|5|f|1|{a}"),
        format!("1|c|5|f|2|{b}"),
        format!("1|||t|3|{a}"),
        format!("1|d|8|f|4|{b}"),
    ];
    let columns = "id, note, height, deleted, version, author";
    // First by key, then by scanning the log.
    for condition in ["id = 1", "id + 0 = 1"] {
        let sql =
            format!("SELECT {columns} FROM kanjo_history.t WHERE {condition} ORDER BY version");
        assert_eq!(lines(&alice, &sql).await, expected, "{condition}");
    }
    let sql = "SELECT count(*) FROM kanjo_history.t one JOIN kanjo_history.t next \
               ON next.previous = one.record_hash AND next.version = one.version + 1";
    assert_eq!(one(&alice, sql).await, "3");
    // Each version references its transaction in the block.
    let sql = "SELECT count(*) FROM kanjo_history.t v JOIN transactions x ON x.id = v.transaction_id \
               AND x.hash = v.transaction_hash AND x.height = v.kanjo_height AND x.time = v.time";
    assert_eq!(one(&alice, sql).await, "5");
    // The built-in tables have history too.
    let (from, to) = (node.wallet("alice"), node.wallet("bob"));
    for amount in [1, 2, 4] {
        run(&alice, &format!("SELECT kanjo.pay('{from}', '{to}', 'JPY', {amount})")).await;
    }
    let sql = format!(
        "SELECT version, balance_minor - 1000000, author FROM kanjo_history.wallet_states \
         WHERE wallet = '{to}' AND token = 1 ORDER BY version"
    );
    let expected = ["1|0|".to_owned(), format!("2|1|{a}"), format!("3|3|{a}"), format!("4|7|{a}")];
    assert_eq!(lines(&alice, &sql).await, expected);
    let sql = "SELECT count(*) FROM kanjo_history.wallet_states WHERE height = 0";
    assert_eq!(one(&alice, sql).await, "3");
    let all = "SELECT count(*), max(version) FROM kanjo_history.wallet_states";
    assert_eq!(lines(&alice, all).await, ["9|4"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn staged_rows_appear_in_the_past_only_from_their_publication() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    run(
        &alice,
        "CREATE TABLE t (id int PRIMARY KEY, n int, pad text); INSERT INTO t VALUES (0, 0)",
    )
    .await;
    let first = height(&alice).await;
    // The rows exceed one ledger transaction.
    let change = "BEGIN; UPDATE t SET n = n + 1;
        INSERT INTO t SELECT g, 1, repeat('x', 60000) FROM generate_series(1, 40) g";
    let overdraw = format!(
        "SELECT kanjo.pay('{}', '{}', 'JPY', 1e9)",
        node.wallet("alice"),
        node.wallet("bob")
    );
    assert_eq!(code(&alice, &format!("{change}; {overdraw}; COMMIT")).await, "KJ012");
    let failed = height(&alice).await;
    run(&alice, &format!("{change}; COMMIT")).await;
    run(&alice, "DELETE FROM t WHERE id = 1").await;
    let mut states = Vec::new();
    for at in first..=height(&alice).await {
        let sql = format!(
            "SELECT count(*), sum(n), (SELECT count(*) FROM kanjo_history.t FOR SYSTEM_TIME AS OF {at} WHERE id = 0)
             FROM t FOR SYSTEM_TIME AS OF {at}"
        );
        states.extend(lines(&alice, &sql).await);
        assert!(at > failed || states.last().unwrap() == "1|0|1", "{states:?}");
    }
    states.dedup();
    assert_eq!(states, ["1|0|1", "41|41|2", "40|40|2"]);
    let history = "SELECT count(*), count(*) FILTER (WHERE deleted) FROM kanjo_history.t";
    assert_eq!(lines(&alice, history).await, ["43|1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grant_on_a_view_does_not_cover_its_earlier_definitions() {
    let node = Node::start();
    let (alice, bob) = (node.connect("alice").await, node.connect("bob").await);
    let wide = "CREATE TABLE t (id int); INSERT INTO t VALUES (1), (2);
        CREATE VIEW v AS SELECT * FROM t; CREATE VIEW outer_view AS SELECT * FROM v";
    run(&alice, wide).await;
    let then = height(&alice).await;
    run(&alice, "CREATE OR REPLACE VIEW v AS SELECT * FROM t WHERE id = 1").await;
    run(&alice, "GRANT SELECT ON v, outer_view TO bob").await;
    let now = height(&alice).await;
    for view in ["v", "outer_view"] {
        let at = |height| format!("SELECT count(*) FROM {view} FOR SYSTEM_TIME AS OF {height}");
        assert_eq!(one(&alice, &at(then)).await, "2");
        assert_eq!(code(&bob, &at(then)).await, "42501");
        assert_eq!(one(&bob, &at(now)).await, "1");
        run(&bob, &format!("SET kanjo.as_of = {then}")).await;
        assert_eq!(code(&bob, &format!("SELECT count(*) FROM {view}")).await, "42501");
        run(&bob, "RESET kanjo.as_of").await;
    }
}
