//! Tests of what `cases/enums.sql` cannot compare with PostgreSQL: the ledger's own checks, several
//! servers and owners, the past, and binary parameters.

use crate::common::node::{Node, key, replica_auth};
use crate::common::text::{code, lines, one};
use bytes::BytesMut;
use kanjo_api::SubmitOutcome;
use kanjo_auth::policy::Reach;
use kanjo_client::{Client, TransactionBuilder};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::row::{RowChange, Value};
use kanjo_types::{Operation, RelationId};
use std::error::Error;
use tokio_postgres::types::{FromSql, IsNull, Kind, ToSql, Type, to_sql_checked};

const ORDERS: &str = r#"
    CREATE TYPE status AS ENUM ('open', 'paid', 'a "b", {c}');
    CREATE TABLE orders (id int PRIMARY KEY, status status, seen status[]);
    INSERT INTO orders VALUES (1, 'paid', '{open,paid}'), (2, 'open', NULL)"#;

async fn shop() -> (Node, tokio_postgres::Client) {
    let node = Node::start();
    let alice = node.connect("alice").await;
    alice.batch_execute(ORDERS).await.unwrap();
    (node, alice)
}

/// Inserts an order through the HTTP API.
fn insert(node: &Node, id: i64, status: &str, seen: &str) -> ResultCode {
    let limits = kanjo_client::Limits::default();
    let client = Client::with_auth(&node.url(), limits, &replica_auth(&node.data())).unwrap();
    let relation = RelationId(2);
    let definition = client.record(Table::Relations, RowKey::relation(relation)).unwrap().hash;
    let values = vec![Value::Integer(id), Value::Text(status.into()), Value::Text(seen.into())];
    let write =
        Operation::Write { relation, definition, changes: vec![RowChange::Insert { values }] };
    let (chain, alice) = (node.genesis().chain_id(), node.genesis().user_id("alice").unwrap());
    let signed = TransactionBuilder::new(chain, alice).operations(vec![write]).sign(&key(1));
    match client.submit(&signed.unwrap()).unwrap() {
        SubmitOutcome::Recorded { result, .. } => result,
        outcome => panic!("{outcome:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ledger_stores_only_labels_of_the_type() {
    let (node, alice) = shop().await;
    assert_eq!(insert(&node, 3, "lost", "{}"), ResultCode::CheckFailed);
    for seen in
        ["{lost}", "{open,lost}", "{open,}", "{\"open\"}", "open", "{open}\n", "{{open}}", ""]
    {
        assert_eq!(insert(&node, 3, "open", seen), ResultCode::CheckFailed, "{seen}");
    }
    assert!(insert(&node, 3, "open", r#"{NULL,"a \"b\", {c}",paid}"#).is_ok());
    assert_eq!(one(&alice, "SELECT seen[2] FROM orders WHERE id = 3").await, r#"a "b", {c}"#);
    let change =
        "ALTER TYPE status ADD VALUE 'lost'; ALTER TYPE status RENAME VALUE 'open' TO 'new'";
    alice.batch_execute(change).await.unwrap();
    assert!(insert(&node, 4, "lost", "{new}").is_ok());
    assert_eq!(insert(&node, 5, "open", "{}"), ResultCode::CheckFailed);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_servers_see_a_change_and_the_past_keeps_its_labels() {
    let (node, alice) = shop().await;
    let second = node.second_server();
    let other = second.connect("alice").await;
    let before = one(&other, "SELECT max(height) FROM blocks").await;
    let change = "ALTER TYPE status RENAME VALUE 'paid' TO 'done'; ALTER TYPE status ADD VALUE 'draft' BEFORE 'open'";
    alice.batch_execute(change).await.unwrap();
    other.batch_execute("INSERT INTO orders VALUES (3, 'draft')").await.unwrap();
    let sorted = "SELECT status, seen FROM orders ORDER BY 1";
    assert_eq!(lines(&other, sorted).await, ["draft|", "open|", "done|{open,done}"]);
    let past =
        format!("SELECT status FROM orders FOR SYSTEM_TIME AS OF {before} WHERE status = 'done'");
    assert_eq!(one(&other, &past).await, "paid");
    let history = "SELECT status FROM kanjo_history.orders WHERE id = 1 ORDER BY version";
    assert_eq!(lines(&other, history).await, ["paid", "done"]);
    drop((second, other));
    let node = node.restart();
    assert_eq!(lines(&node.connect("alice").await, sorted).await.len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_of_another_owner_follows_the_type() {
    let (node, alice) = shop().await;
    let bob = node.connect("bob").await;
    bob.batch_execute(
        "CREATE TABLE notes (status status PRIMARY KEY); INSERT INTO notes VALUES ('open')",
    )
    .await
    .unwrap();
    for sql in
        ["ALTER TYPE status ADD VALUE 'x'", "DROP TYPE status", "COMMENT ON TYPE status IS 'x'"]
    {
        assert_eq!(code(&bob, sql).await, "42501", "{sql}");
    }
    let change =
        "ALTER TYPE status RENAME VALUE 'open' TO 'new'; ALTER TYPE status ADD VALUE 'open'";
    alice.batch_execute(change).await.unwrap();
    assert_eq!(one(&bob, "SELECT status FROM notes WHERE status = 'new'").await, "new");
    assert!(lines(&bob, "SELECT status FROM notes WHERE status = 'open'").await.is_empty());
    assert_eq!(code(&bob, "INSERT INTO notes VALUES ('open')").await, "55000");
    bob.batch_execute("ALTER TABLE notes OWNER TO CURRENT_USER; INSERT INTO notes VALUES ('open')")
        .await
        .unwrap();
    assert_eq!(lines(&bob, "SELECT status FROM notes ORDER BY 1").await, ["new", "open"]);
    alice.batch_execute("DROP TABLE orders").await.unwrap();
    assert_eq!(code(&alice, "DROP TYPE status").await, "2BP01");
    alice.batch_execute("DROP TYPE status CASCADE").await.unwrap();
    assert_eq!(
        lines(&bob, "SELECT status, pg_typeof(status) FROM notes ORDER BY 1").await,
        ["new|text", "open|text"]
    );
    let other = "ALTER TABLE notes OWNER TO CURRENT_USER; INSERT INTO notes VALUES ('other')";
    bob.batch_execute(other).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_foreign_key_never_compares_old_labels_with_new_ones() {
    let (node, alice) = shop().await;
    let bob = node.connect("bob").await;
    let known = "CREATE TABLE known (status status PRIMARY KEY); INSERT INTO known VALUES ('open');
        GRANT ALL ON known TO alice";
    bob.batch_execute(known).await.unwrap();
    let rename = "ALTER TYPE status RENAME VALUE 'open' TO 'new'; ALTER TYPE status RENAME VALUE 'paid' TO 'open'";
    let reference = "CREATE TABLE uses (status status REFERENCES known)";
    alice.batch_execute(reference).await.unwrap();
    assert_eq!(code(&alice, rename).await, "2BP01");
    alice.batch_execute(&format!("DROP TABLE uses; {rename}")).await.unwrap();
    assert_eq!(code(&alice, reference).await, "55000");
    bob.batch_execute("ALTER TABLE known OWNER TO CURRENT_USER").await.unwrap();
    alice.batch_execute(&format!("{reference}; INSERT INTO uses VALUES ('new')")).await.unwrap();
    assert_eq!(code(&alice, "INSERT INTO uses VALUES ('open')").await, "23503");

    // The same with the other owner on the referencing side.
    let swap =
        "DROP TABLE uses; CREATE TABLE keys (status status PRIMARY KEY); GRANT ALL ON keys TO bob";
    alice.batch_execute(swap).await.unwrap();
    bob.batch_execute("CREATE TABLE uses (status status REFERENCES keys)").await.unwrap();
    assert_eq!(code(&alice, "ALTER TYPE status RENAME VALUE 'new' TO 'x'").await, "2BP01");
    alice.batch_execute("ALTER TYPE status ADD VALUE 'x'").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_without_read_all_sees_a_type_only_through_a_relation() {
    let (node, alice) = shop().await;
    let (bob, carol) = (node.connect("bob").await, node.connect("carol").await);
    bob.batch_execute("CREATE TABLE loot (id int PRIMARY KEY)").await.unwrap();
    carol.batch_execute("CREATE TABLE notes (status status)").await.unwrap();
    let oid = one(&alice, "SELECT 'status'::regtype::oid").await;
    let planner = node.server.as_ref().unwrap().planner();
    // The key is NULL, and so the plan fails, unless the query finds something.
    let plan = |query: &str| {
        let sql = format!("INSERT INTO loot SELECT max(1) {query}");
        planner.plan(node.user("bob").parse().unwrap(), Reach::Own, sql)
    };
    let queries = [
        ("FROM pg_enum".to_owned(), "23502"),
        (format!("WHERE format_type({oid}, NULL) = 'status'"), "23502"),
        ("FROM unnest(enum_range(NULL::status))".to_owned(), "42704"),
        (format!("FROM unnest(enum_range(NULL::\"enum#{oid}\".status))"), "42704"),
    ];
    for (query, code) in &queries {
        assert_eq!(plan(query).await.unwrap_err().code, *code, "{query}");
    }
    carol.batch_execute("GRANT SELECT ON notes TO bob").await.unwrap();
    for (query, _) in &queries {
        plan(query).await.unwrap();
    }
}

/// A label, which the driver sends and receives in binary once it has found the type in the
/// catalog.
#[derive(Debug, PartialEq)]
struct Label(String);

impl ToSql for Label {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        out.extend_from_slice(self.0.as_bytes());
        Ok(IsNull::No)
    }

    fn accepts(ty: &Type) -> bool {
        matches!(ty.kind(), Kind::Enum(labels) if labels[..2] == ["open", "paid"])
    }

    to_sql_checked!();
}

impl FromSql<'_> for Label {
    fn from_sql(_: &Type, raw: &[u8]) -> Result<Self, Box<dyn Error + Sync + Send>> {
        Ok(Self(String::from_utf8(raw.to_vec())?))
    }

    fn accepts(ty: &Type) -> bool {
        <Self as ToSql>::accepts(ty)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn labels_and_their_arrays_are_binary_parameters_and_results() {
    let (_node, alice) = shop().await;
    let label = |text: &str| Label(text.to_owned());
    let update = "UPDATE orders SET seen = $1 WHERE status > $2 RETURNING status, seen";
    let inferred = alice.prepare(update).await.unwrap();
    let declared = alice.prepare_typed(update, inferred.params()).await.unwrap();
    let seen = vec![label("paid"), label("open")];
    let row = alice.query_one(&declared, &[&seen, &label("open")]).await.unwrap();
    assert_eq!((row.get::<_, Label>(0), &row.get::<_, Vec<Label>>(1)), (label("paid"), &seen));
    let error = alice.query_one(&inferred, &[&seen, &label("lost")]).await.unwrap_err();
    let message = error.as_db_error().unwrap().message();
    assert_eq!(message, "invalid input value for enum status: \"lost\"");
}

#[tokio::test(flavor = "multi_thread")]
async fn refusals_say_that_the_dialect_is_frozen() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    for sql in [
        "CREATE OR REPLACE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT 1'",
        "CREATE TRIGGER t AFTER INSERT ON orders EXECUTE FUNCTION f()",
        "CALL p()",
        "CREATE TABLE notes (words tsvector)",
        "SELECT to_tsvector('a')",
        "SELECT 'a' @@ 'b'",
    ] {
        let error = alice.batch_execute(sql).await.unwrap_err();
        let hint = error.as_db_error().unwrap().hint().unwrap_or_default();
        assert!(hint.contains("frozen") && hint.contains("kanjo mirror"), "{sql}: {error:?}");
    }
}
