//! Tests that column names, types and values match those of PostgreSQL 15.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)] // Allowed in tests.

use crate::common;

use common::node::Node;
use common::text::{code, lines, one};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, SimpleQueryMessage};

const SHOP: &str = r#"
    CREATE TABLE people (id int PRIMARY KEY, name text NOT NULL, email text UNIQUE, age int,
        joined timestamptz, born date, score numeric(10,2), active boolean);
    CREATE TABLE orders (id uuid PRIMARY KEY, person int REFERENCES people ON DELETE CASCADE,
        total numeric(12,2) NOT NULL, doc jsonb);
    INSERT INTO people VALUES
        (1, 'ann', 'ann@x.org', 30, '2024-01-15 10:20:30+00', '1994-02-03', 12.50, true),
        (2, 'bob', 'bob@x.org', NULL, '2024-03-01 00:00:00+00', '1990-12-31', -3.25, false),
        (3, 'cy', NULL, 45, '9999-12-31 00:00:00+00', NULL, NULL, NULL);
    INSERT INTO orders VALUES
        ('a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', 1, 99.90,
            '{"items": [{"sku": "a", "n": 2}, {"sku": "b", "n": 1}], "paid": true}'),
        ('b0eebc99-9c0b-4ef8-bb6d-6bb9bd380a12', 1, 10, '{"items": [], "paid": false}'),
        ('c0eebc99-9c0b-4ef8-bb6d-6bb9bd380a13', 2, 5.25, NULL);"#;

async fn shop(node: &Node) -> Client {
    let alice = node.connect("alice").await;
    alice.batch_execute(SHOP).await.unwrap();
    alice
}

/// Returns the column names and then the rows, each formatted as `a|b`.
async fn header_and_rows(client: &Client, sql: &str) -> Vec<String> {
    let messages = client.simple_query(sql).await;
    let messages = messages.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    let line = |message: SimpleQueryMessage| match message {
        SimpleQueryMessage::RowDescription(columns) => {
            Some(columns.iter().map(|column| column.name()).collect::<Vec<_>>().join("|"))
        }
        SimpleQueryMessage::Row(row) => {
            let values = (0..row.len()).map(|at| row.get(at).unwrap_or_default());
            Some(values.collect::<Vec<_>>().join("|"))
        }
        _ => None,
    };
    messages.into_iter().filter_map(line).collect()
}

async fn check(client: &Client, cases: &[(&str, &[&str])]) {
    let mut mismatches = Vec::new();
    for (sql, expected) in cases {
        let found = header_and_rows(client, sql).await;
        if found != *expected {
            mismatches.push(format!("{sql}\n  {found:?}\n  instead of {expected:?}"));
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn results_have_the_names_and_shapes_of_postgresql() {
    let node = Node::start();
    let alice = shop(&node).await;
    check(
        &alice,
        &[
            ("SELECT count(*), sum(id), 1, 1 FROM people", &["count|sum|?column?|?column?", "3|6|1|1"]),
            ("SELECT p.id, o.person AS id FROM people p JOIN orders o ON o.person = p.id WHERE p.id = 2", &["id|id", "2|2"]),
            ("SELECT *, id FROM (SELECT id, name FROM people) p WHERE id = 1", &["id|name|id", "1|ann|1"]),
            ("SELECT count(*) FROM (SELECT * FROM people p JOIN orders o ON o.person = p.id) x", &["count", "3"]),
            ("SELECT n.count + 1 FROM (SELECT count(*) FROM people) n", &["?column?", "4"]),
            // A primary key determines its row, so other columns need no aggregate.
            (
                "SELECT total, (SELECT name FROM people p WHERE p.id = o.person) FROM orders o ORDER BY total",
                &["total|name", "5.25|bob", "10.00|ann", "99.90|ann"],
            ),
            (
                "SELECT p.id, p.name, sum(o.total) FROM people p JOIN orders o ON o.person = p.id GROUP BY p.id ORDER BY id",
                &["id|name|sum", "1|ann|109.90", "2|bob|5.25"],
            ),
            ("SELECT EXISTS (SELECT 1 FROM people), NOT EXISTS (SELECT 1 FROM people WHERE id > 9)", &["exists|?column?", "t|t"]),
            (
                "SELECT id, EXISTS (SELECT 1 FROM orders o WHERE o.person = p.id LIMIT 1), \
                 (SELECT count(*) FROM orders o WHERE o.person = p.id) FROM people p ORDER BY id",
                &["id|exists|count", "1|t|2", "2|t|1", "3|f|0"],
            ),
            ("SELECT name FROM people ORDER BY id OFFSET 1 ROW FETCH FIRST ROW ONLY", &["name", "bob"]),
            (
                "SELECT lower(name), count(*) FROM people GROUP BY lower(name) ORDER BY lower DESC FETCH FIRST 1 ROWS ONLY",
                &["lower|count", "cy|1"],
            ),
            ("SELECT id FROM people WHERE age IS DISTINCT FROM 45 AND id>-1 ORDER BY id", &["id", "1", "2"]),
            ("SELECT n FROM generate_series(1, 2) n", &["n", "1", "2"]),
            ("SELECT * FROM generate_series(1, 2)", &["generate_series", "1", "2"]),
            ("SELECT current_user, CASE WHEN true THEN 1 END", &["current_user|case", "alice|1"]),
        ],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn values_match_postgresql() {
    let node = Node::start();
    let alice = shop(&node).await;
    check(
        &alice,
        &[
            ("SELECT 2.5::int, (-2.5)::int, 1.99::bigint, score::int FROM people WHERE id = 1", &["int4|int4|int8|score", "3|-3|2|13"]),
            ("SELECT 1::numeric, '1.50'::numeric, 10.00 / 4", &["numeric|numeric|?column?", "1|1.50|2.5000000000000000"]),
            ("SELECT avg(age) FROM people", &["avg", "37.5000000000000000"]),
            ("SELECT 85 * sum(id), - sum(id) * 2 FROM people", &["?column?|?column?", "510|-12"]),
            ("SELECT DISTINCT sum(- id) FROM people", &["sum", "-6"]),
            ("SELECT joined + interval '1 day' FROM people WHERE id = 1", &["?column?", "2024-01-16 10:20:30+00"]),
            (
                "SELECT born + interval '2 hours', born - date '1994-02-01' FROM people WHERE id = 1",
                &["?column?|?column?", "1994-02-03 02:00:00|2"],
            ),
            ("SELECT joined - timestamptz '2024-01-01 00:00' FROM people WHERE id = 1", &["?column?", "14 days 10:20:30"]),
            ("SELECT interval '14 months 3 days 4 hours 5 minutes 6 seconds'", &["interval", "1 year 2 mons 3 days 04:05:06"]),
            ("SELECT id FROM people WHERE joined > now()", &["id", "3"]),
            (
                "SELECT to_char(joined, 'DD.MM.YYYY HH24:MI'), date_trunc('month', joined) FROM people WHERE id = 1",
                &["to_char|date_trunc", "15.01.2024 10:20|2024-01-01 00:00:00+00"],
            ),
            (
                "SELECT array_agg(name ORDER BY id DESC), string_agg(name, ', ' ORDER BY id) FROM people",
                &["array_agg|string_agg", "{cy,bob,ann}|ann, bob, cy"],
            ),
            ("SELECT array[1, 2], array['a b', NULL], '{}'::int[]", &["array|array|int4", "{1,2}|{\"a b\",NULL}|{}"]),
            ("SELECT '\\xdead'::bytea, length(gen_random_uuid()::text)", &["bytea|length", "\\xdead|36"]),
            ("SELECT id FROM people WHERE id = ANY('{1,3}'::int[]) AND id <> ALL(ARRAY[3])", &["id", "1"]),
        ],
    )
    .await;
    assert_eq!(one(&alice, "SELECT to_char(date '2024-05-01', 'Month')").await, "May      ");
}

#[tokio::test(flavor = "multi_thread")]
async fn uuids_compare_equal_in_every_notation() {
    let node = Node::start();
    let alice = shop(&node).await;
    let forms = [
        "'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11'",
        "'{a0eebc999c0b4ef8bb6d6bb9bd380a11}'",
        "'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11'::uuid",
        "ANY('{A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11}'::uuid[])",
        "lower('A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11')::uuid",
    ];
    for form in forms {
        let sql = format!("SELECT total FROM orders WHERE id = {form}");
        assert_eq!(one(&alice, &sql).await, "99.90", "{form}");
    }
    assert_eq!(code(&alice, "SELECT * FROM orders WHERE id = 'nobody'").await, "22P02");
    assert_eq!(code(&alice, "SELECT 'nobody'::uuid").await, "22P02");
    let statement = alice.prepare("SELECT id, doc FROM orders WHERE id = $1").await.unwrap();
    assert_eq!(statement.params(), [Type::UUID]);
    let types: Vec<&Type> = statement.columns().iter().map(|column| column.type_()).collect();
    assert_eq!(types, [&Type::UUID, &Type::JSONB]);
}

#[tokio::test(flavor = "multi_thread")]
async fn jsonb_operators_and_functions_work() {
    let node = Node::start();
    let alice = shop(&node).await;
    check(
        &alice,
        &[
            (
                "SELECT doc->'items'->0->>'sku', doc#>>'{items,1,n}', doc->'items'->-1->'n' FROM orders WHERE total > 50",
                &["?column?|?column?|?column?", "a|1|1"],
            ),
            ("SELECT total FROM orders WHERE doc @> '{\"paid\": true}'", &["total", "99.90"]),
            ("SELECT total FROM orders WHERE (doc->>'paid')::boolean AND doc ? 'items'", &["total", "99.90"]),
            ("SELECT '{\"a\": 1, \"b\": 2}'::jsonb = '{\"b\":2.0,\"a\":1}'", &["?column?", "t"]),
            (
                "SELECT jsonb_build_object('id', id, 'name', name, 'score', score, 'born', born, 'none', NULL) FROM people WHERE id = 1",
                &["jsonb_build_object", "{\"id\": 1, \"born\": \"1994-02-03\", \"name\": \"ann\", \"none\": null, \"score\": 12.50}"],
            ),
            ("SELECT json_agg(name ORDER BY id) FROM people", &["json_agg", "[\"ann\", \"bob\", \"cy\"]"]),
            ("SELECT x FROM jsonb_array_elements_text('[\"a\", 2]') x", &["x", "a", "2"]),
        ],
    )
    .await;
    assert_eq!(code(&alice, "SELECT '{'::jsonb").await, "22P02");
}

#[tokio::test(flavor = "multi_thread")]
async fn arrays_are_accepted_as_parameters() {
    let node = Node::start();
    let alice = shop(&node).await;
    let find = async |sql: &str, parameter: &(dyn ToSql + Sync)| -> Vec<i32> {
        let rows = alice.query(sql, &[parameter]).await;
        let rows = rows.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
        rows.iter().map(|row| row.get(0)).collect()
    };
    let by_id = "SELECT id FROM people WHERE id = ANY($1) ORDER BY id";
    assert_eq!(find(by_id, &vec![1i32, 3]).await, [1, 3]);
    assert_eq!(find(by_id, &Vec::<i32>::new()).await, [0i32; 0]);
    let others = "SELECT id FROM people WHERE id <> ALL($1) ORDER BY id";
    assert_eq!(find(others, &vec![1i32, 3]).await, [2]);
    let by_name = "SELECT id FROM people WHERE name = ANY($1) ORDER BY id";
    assert_eq!(find(by_name, &vec!["bob", "cy"]).await, [2, 3]);
    let unnested = "SELECT n::int FROM unnest($1::int[]) n ORDER BY n";
    assert_eq!(find(unnested, &vec![7i32, 5]).await, [5, 7]);
    let changed = "UPDATE people SET age = 1 WHERE id = ANY($1)";
    let changed = alice.prepare_typed(changed, &[Type::INT4_ARRAY]).await.unwrap();
    assert_eq!(alice.execute(&changed, &[&vec![1i32, 2]]).await.unwrap(), 2);
    let many: Vec<String> = (1..=500).map(|at| format!("${at}")).collect();
    let sql = format!("SELECT count(*) FROM people WHERE id IN ({})", many.join(", "));
    let values: Vec<i32> = (2..502).collect();
    let values: Vec<&(dyn ToSql + Sync)> = values.iter().map(|value| value as _).collect();
    assert_eq!(alice.query_one(&sql, &values).await.unwrap().get::<_, i64>(0), 2);
    let row = alice.query_one("SELECT array_agg(id ORDER BY id) FROM people", &[]).await.unwrap();
    assert_eq!(row.get::<_, Vec<i32>>(0), [1, 2, 3], "arrays are returned in binary too");
}

#[tokio::test(flavor = "multi_thread")]
async fn constraint_violations_are_reported_per_statement_by_name() {
    let node = Node::start();
    let alice = shop(&node).await;
    alice.batch_execute("BEGIN; SAVEPOINT s").await.unwrap();
    let failures = [
        (
            "INSERT INTO people (id, name, email) VALUES (9, 'x', 'ann@x.org')",
            "23505",
            "people_email_key",
            "Key (email)=(ann@x.org) already exists.",
        ),
        (
            "INSERT INTO people (id, name) VALUES (1, 'x')",
            "23505",
            "people_pkey",
            "Key (id)=(1) already exists.",
        ),
        (
            "UPDATE people SET email = 'bob@x.org' WHERE id = 1",
            "23505",
            "people_email_key",
            "Key (email)=(bob@x.org) already exists.",
        ),
        (
            "INSERT INTO orders VALUES (gen_random_uuid(), 77, 1)",
            "23503",
            "orders_person_fkey",
            "Key (person)=(77) is not present in table \"people\".",
        ),
    ];
    for (sql, state, constraint, detail) in failures {
        let error = alice.batch_execute(sql).await.unwrap_err();
        let error = error.as_db_error().unwrap_or_else(|| panic!("{sql}"));
        assert_eq!(error.code().code(), state, "{sql}");
        assert_eq!(error.constraint(), Some(constraint), "{sql}");
        assert_eq!(error.detail(), Some(detail), "{sql}");
        assert!(error.table().is_some() && error.schema() == Some("public"), "{sql}");
        alice.batch_execute("ROLLBACK TO s").await.unwrap();
    }
    // Unique values can be freed and reused within one transaction, but not swapped within one
    // statement.
    let swap = "UPDATE people SET email = CASE id WHEN 1 THEN 'bob@x.org' ELSE 'ann@x.org' END \
        WHERE id IN (1, 2)";
    assert_eq!(code(&alice, swap).await, "23505");
    alice.batch_execute("ROLLBACK TO s").await.unwrap();
    alice
        .batch_execute(
            "INSERT INTO people (id, name, email) VALUES (9, 'x', 'x@x.org'); \
             DELETE FROM people WHERE id = 9; \
             INSERT INTO people (id, name, email) VALUES (10, 'y', 'x@x.org'); \
             INSERT INTO orders VALUES (gen_random_uuid(), 10, 1); \
             UPDATE people SET email = NULL WHERE id = 1; \
             UPDATE people SET email = 'ann@x.org' WHERE id = 2; \
             UPDATE people SET email = 'bob@x.org' WHERE id = 1; \
             INSERT INTO people (id, name, email) VALUES (11, 'z', 'x@x.org') \
             ON CONFLICT (email) DO UPDATE SET name = 'again'; COMMIT",
        )
        .await
        .unwrap();
    let expected = ["1|ann|bob@x.org", "2|bob|ann@x.org", "3|cy|", "10|again|x@x.org"];
    assert_eq!(lines(&alice, "SELECT id, name, email FROM people ORDER BY id").await, expected);
    // Rows that other sessions have committed since are checked too.
    let bob = node.connect("alice").await;
    bob.batch_execute("INSERT INTO people (id, name, email) VALUES (12, 'q', 'q@x.org')")
        .await
        .unwrap();
    alice.batch_execute("BEGIN").await.unwrap();
    let taken = "INSERT INTO people (id, name, email) VALUES (13, 'r', 'q@x.org')";
    assert_eq!(code(&alice, taken).await, "23505");
    alice.batch_execute("ROLLBACK").await.unwrap();
}
