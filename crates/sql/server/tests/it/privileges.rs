//! No way round SELECT: the log tables, history, views, errors, proofs and plans.

use crate::common::node::Node;
use crate::common::text;
use kanjo_api::sql::{RelayedRequest, RelayedTask, SqlQueryRequest};
use kanjo_auth::ApiKey;
use kanjo_auth::policy::Reach;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use tokio_postgres::Client;

const SECRET: &str = "topsecret";
const CREATE: &str = "CREATE TABLE salaries (id integer PRIMARY KEY, note text);
    INSERT INTO salaries VALUES (1, 'topsecret')";

/// Returns everything that a statement shows its client: rows or error.
async fn shown(client: &Client, sql: &str) -> String {
    match client.simple_query(sql).await {
        Ok(messages) => {
            let rows = messages.iter().filter_map(|message| match message {
                tokio_postgres::SimpleQueryMessage::Row(row) => Some(row),
                _ => None,
            });
            rows.flat_map(|row| (0..row.len()).filter_map(|at| row.get(at))).collect()
        }
        Err(error) => format!("{:?}", error.as_db_error().unwrap()),
    }
}

#[tokio::test]
async fn no_statement_shows_the_rows_of_a_table_without_select() {
    let node = Node::start();
    let (alice, bob) = (node.connect("alice").await, node.connect("bob").await);
    let nobody = node.connect("nobody").await;
    alice.batch_execute(CREATE).await.unwrap();
    let height = text::one(&alice, "SELECT max(height) FROM blocks").await;
    let (from, to) = kanjo_types::row::relation_bounds(kanjo_types::RelationId(1));
    let statements = [
        "SELECT * FROM salaries".to_owned(),
        "SELECT body FROM transactions".to_owned(),
        format!("SELECT body FROM transactions FOR SYSTEM_TIME AS OF {height}"),
        "SELECT * FROM kanjo_history.salaries".to_owned(),
        format!("SELECT * FROM salaries FOR SYSTEM_TIME AS OF {height}"),
        "SELECT CAST(note AS integer) FROM salaries".to_owned(),
        "SELECT kanjo.prove_row('salaries', 1)".to_owned(),
        "SELECT kanjo.prove_range('salaries')".to_owned(),
        format!("SELECT kanjo.prove_ranges('rows.{}.{}')", from.0, to.0),
    ];
    for sql in &statements {
        assert!(shown(&alice, sql).await.contains(SECRET), "the owner: {sql}");
        for other in [&bob, &nobody] {
            assert!(!shown(other, sql).await.contains(SECRET), "{sql}");
        }
    }
    assert_eq!(text::code(&bob, "EXPLAIN ANALYZE SELECT * FROM salaries").await, "42501");
    assert!(shown(&bob, "SELECT body FROM transactions").await.contains(r#"{"type":"withheld"}"#));
    assert!(shown(&bob, "SELECT row_hashes FROM receipts").await.contains("null"));

    alice.batch_execute("GRANT SELECT ON salaries TO bob").await.unwrap();
    let granted = text::one(&alice, "SELECT max(height) FROM blocks").await;
    assert!(shown(&bob, "SELECT body FROM transactions").await.contains(SECRET));
    alice.batch_execute("REVOKE SELECT ON salaries FROM bob").await.unwrap();
    bob.batch_execute(&format!("SET kanjo.as_of = {granted}")).await.unwrap();
    for sql in ["SELECT body FROM transactions", "SELECT * FROM salaries"] {
        assert!(!shown(&bob, sql).await.contains(SECRET), "an old grant: {sql}");
    }
}

#[tokio::test]
async fn giving_a_view_away_does_not_borrow_the_new_owners_privileges() {
    let node = Node::start();
    let (alice, bob) = (node.connect("alice").await, node.connect("bob").await);
    alice.batch_execute(&format!("{CREATE}; GRANT SELECT ON salaries TO bob")).await.unwrap();
    let trap = "CREATE VIEW trap AS SELECT * FROM salaries; GRANT SELECT ON trap TO PUBLIC";
    bob.batch_execute(trap).await.unwrap();
    alice.batch_execute("REVOKE SELECT ON salaries FROM bob").await.unwrap();
    assert_eq!(text::code(&bob, "ALTER TABLE trap OWNER TO alice").await, "42501");
    assert_eq!(text::code(&bob, "SELECT * FROM trap").await, "42501");

    let gift = "CREATE VIEW gift AS SELECT * FROM salaries; GRANT SELECT ON gift TO PUBLIC;
        ALTER VIEW gift OWNER TO bob";
    alice.batch_execute(gift).await.unwrap();
    assert_eq!(text::code(&alice, "SELECT * FROM gift").await, "42501");
}

#[tokio::test]
async fn a_cascade_shows_nothing_of_the_tables_that_it_reaches() {
    let node = Node::start();
    let (alice, bob) = (node.connect("alice").await, node.connect("bob").await);
    let parent = "CREATE TABLE parent (id integer PRIMARY KEY); INSERT INTO parent VALUES (1), (2);
        GRANT ALL ON parent TO alice";
    bob.batch_execute(parent).await.unwrap();
    let children = "CREATE TABLE child (name text PRIMARY KEY,
            parent integer REFERENCES parent ON DELETE CASCADE);
        CREATE TABLE pin (child text PRIMARY KEY REFERENCES child);
        INSERT INTO child VALUES ('topsecret', 1), ('topsecret2', 2);
        INSERT INTO pin VALUES ('topsecret'); GRANT DELETE ON child TO bob";
    alice.batch_execute(children).await.unwrap();
    let error = shown(&bob, "DELETE FROM parent WHERE id = 1").await;
    assert!(error.contains("still referenced") && !error.contains(SECRET), "{error}");
    let (planner, user) = (node.server.as_ref().unwrap().planner(), node.user("bob"));
    let sql = "DELETE FROM parent WHERE id = 2".to_owned();
    let refused = planner.plan(user.parse().unwrap(), Reach::Ledger, sql).await.unwrap_err();
    assert!(refused.to_string().contains("may not read"), "{refused}");
}

#[tokio::test]
async fn a_customers_plan_reads_no_built_in_table() {
    let node = Node::start();
    let bob = node.connect("bob").await;
    let setup = "CREATE TABLE loot (id integer PRIMARY KEY, text text);
        CREATE VIEW everyone AS SELECT balance_minor FROM wallet_states";
    bob.batch_execute(setup).await.unwrap();
    let (planner, user) =
        (node.server.as_ref().unwrap().planner(), node.user("bob").parse().unwrap());
    let plan =
        |reach, select: &str| planner.plan(user, reach, format!("INSERT INTO loot {select}"));
    for select in [
        "SELECT 1, max(balance_minor)::text FROM wallet_states",
        "SELECT 1, max(balance_minor)::text FROM wallet_states FOR SYSTEM_TIME AS OF 0",
        "SELECT 1, max(balance_minor)::text FROM kanjo_history.wallet_states",
        "SELECT 1, max(balance_minor)::text FROM everyone",
        "SELECT 1, max(amount)::text FROM balances",
        "SELECT 1, max(body) FROM transactions",
        "SELECT 1, kanjo.prove_range('users')",
    ] {
        let refused = plan(Reach::Own, select).await.unwrap_err().to_string();
        assert!(refused.contains("read-all"), "{select}: {refused}");
    }
    plan(Reach::Ledger, "SELECT 1, max(balance_minor)::text FROM everyone").await.unwrap();
    plan(Reach::Own, "SELECT 1, max(symbol) FROM tokens").await.unwrap();
}

#[tokio::test]
async fn built_in_tables_obey_the_grants_of_operators() {
    let node = Node::start();
    let [alice, bob, carol] =
        [node.connect("alice").await, node.connect("bob").await, node.connect("carol").await];
    let (remote, all_keys) =
        (node.second_server(), format!("{}.{}", "0".repeat(64), "f".repeat(64)));
    let remote_bob = remote.connect("bob").await;
    bob.batch_execute("CREATE VIEW own AS SELECT balance_minor FROM wallet_states").await.unwrap();
    let prepared = bob.prepare("SELECT FROM wallet_states").await.unwrap();
    let reads = [
        "SELECT FROM wallet_states",
        "SELECT FROM wallet_states FOR SYSTEM_TIME AS OF 0",
        "SELECT FROM kanjo_history.wallet_states",
        "SELECT FROM own",
        "SELECT kanjo.prove_range('wallet_states')",
        &format!("SELECT kanjo.prove_ranges('wallet_states.{all_keys}')"),
    ];
    let may_read = "SELECT has_table_privilege('wallet_states', 'SELECT')";

    let setup = "REVOKE ALL ON ALL TABLES IN SCHEMA kanjo FROM PUBLIC;
        CREATE VIEW total AS SELECT sum(balance_minor) FROM wallet_states; GRANT SELECT ON total TO bob";
    alice.batch_execute(setup).await.unwrap();
    for sql in
        reads.iter().chain(&["SELECT FROM kanjo.trial_balance(current_date)", "TABLE transfers"])
    {
        assert_eq!(text::code(&remote_bob, sql).await, "42501", "{sql}");
        alice.batch_execute(&sql.replace("own", "total")).await.unwrap();
    }
    assert!(bob.query(&prepared, &[]).await.is_err());
    let refusal = bob.batch_execute("TABLE kanjo_log.access").await.unwrap_err();
    let hint = refusal.as_db_error().unwrap().hint();
    assert_eq!(hint, Some("only operators of the ledger may read the audit log"));
    assert_eq!(text::one(&bob, may_read).await, "f");
    assert_eq!(text::one(&bob, "SELECT sum FROM total").await, "3000000");
    assert_eq!(text::one(&bob, "SELECT count(*) FROM tokens").await, "2");
    for (client, sql, code) in [
        (&bob, "GRANT SELECT ON wallet_states TO bob", "42501"),
        (&bob, "CREATE VIEW kanjo_acl.x AS SELECT 1", "42501"),
        (&alice, "DROP VIEW kanjo_acl.wallet_states", "42P01"),
        (&alice, "GRANT INSERT ON wallet_states TO bob", "0LP01"),
    ] {
        assert_eq!(text::code(client, sql).await, code, "{sql}");
    }

    alice.batch_execute("GRANT SELECT ON kanjo.wallet_states TO bob").await.unwrap();
    for sql in reads {
        remote_bob.batch_execute(sql).await.unwrap();
    }
    assert_eq!([text::one(&bob, may_read).await, text::one(&carol, may_read).await], ["t", "f"]);
    assert_eq!(text::code(&bob, "TABLE balances").await, "42501");
    let listed = "SELECT count(*) FROM pg_namespace WHERE nspname = 'kanjo_acl'";
    assert_eq!(text::one(&alice, listed).await, "0");
    let granted = text::one(&alice, "SELECT max(height) FROM blocks").await;
    alice.batch_execute("REVOKE SELECT ON wallet_states FROM bob").await.unwrap();
    let past = format!("SELECT FROM wallet_states FOR SYSTEM_TIME AS OF {granted}");
    assert_eq!(text::code(&bob, &past).await, "42501");

    // A verifying client asks for the proof of `balances` under the name of the stored table.
    alice.batch_execute("GRANT SELECT ON balances TO bob").await.unwrap();
    bob.batch_execute(reads[5]).await.unwrap();
    let listed = "SELECT grantee FROM information_schema.table_privileges
        WHERE table_name = 'balances' AND grantee <> grantor";
    assert_eq!(text::one(&alice, listed).await, "bob");
}

#[tokio::test]
async fn each_operator_gets_a_plan_of_the_kind_grant_for_a_built_in_table() {
    let node = Node::with_two_operators();
    let planner = node.server.as_ref().unwrap().planner();
    node.connect("alice").await.batch_execute("GRANT SELECT ON balances TO carol").await.unwrap();
    let plan =
        |name, sql: &str| planner.plan(node.user(name).parse().unwrap(), Reach::Own, sql.into());
    for sql in [
        "REVOKE SELECT ON balances FROM carol",
        "GRANT SELECT ON transfers TO carol",
        "REVOKE SELECT ON journal FROM PUBLIC",
    ] {
        for operator in ["alice", "bob"] {
            let kinds = kanjo_custody::kinds(&plan(operator, sql).await.unwrap().body.operations);
            assert_eq!(kinds, [kanjo_custody::Kind::Grant].into(), "{operator}: {sql}");
        }
        assert_eq!(plan("carol", sql).await.unwrap_err().code, "42501", "{sql}");
    }
}

#[tokio::test]
async fn a_read_only_server_refuses_writes_and_locks_like_a_standby() {
    let node = Node::with(kanjo_sql_server::Limits { accepts_writes: false, ..Default::default() });
    let writing = node.second_server();
    let (reader, writer) = (node.connect("alice").await, writing.connect("alice").await);
    let schema = "CREATE TABLE t (id serial PRIMARY KEY); INSERT INTO t DEFAULT VALUES";
    writer.batch_execute(schema).await.unwrap();
    let (from, to) = (node.wallet("alice"), node.wallet("bob"));
    for sql in [
        "INSERT INTO t VALUES (5)",
        "SET transaction_read_only = off; DELETE FROM t",
        "SELECT FROM t FOR UPDATE",
        "SELECT FROM wallet_states FOR UPDATE",
        "TRUNCATE t",
        "DROP TABLE t",
        "SELECT 1; LOCK TABLE t",
        "SELECT nextval('t_id_seq')",
        "CREATE TABLE u (id int)",
        "GRANT SELECT ON balances TO bob",
        &format!("SELECT kanjo.pay('{from}', '{to}', 'JPY', 1)"),
    ] {
        assert_eq!(text::code(&reader, sql).await, "25006", "{sql}");
    }
    reader.batch_execute("CREATE TEMP TABLE copied AS TABLE t; DELETE FROM copied").await.unwrap();
    let state = "SELECT pg_is_in_recovery(), current_setting('in_hot_standby'), \
        current_setting('transaction_read_only')";
    assert_eq!(text::lines(&reader, state).await, ["t|on|on"]);
    assert_eq!(text::lines(&writer, state).await, ["f|off|off"]);
}

#[tokio::test]
async fn the_catalog_shows_a_client_without_read_all_only_its_relations() {
    let node = Node::start();
    let (alice, bob) = (node.connect("alice").await, node.connect("bob").await);
    alice.batch_execute(&format!("{CREATE}; COMMENT ON TABLE salaries IS 'pay'")).await.unwrap();
    bob.batch_execute("CREATE TABLE loot (id integer PRIMARY KEY)").await.unwrap();
    let oid = text::one(&alice, "SELECT 'salaries'::regclass::oid").await;
    let (planner, user) =
        (node.server.as_ref().unwrap().planner(), node.user("bob").parse().unwrap());
    // The key is NULL, and so the plan fails, unless the query finds something.
    let plan = |reach, query: &str| {
        planner.plan(user, reach, format!("INSERT INTO loot SELECT max(1) {query}"))
    };
    let queries = [
        "FROM pg_class WHERE relname LIKE 'salaries%'".to_owned(),
        format!("FROM pg_attribute WHERE attrelid = {oid}"),
        format!("WHERE obj_description({oid}) = 'pay'"),
        format!("WHERE {oid}::regclass::text = 'salaries'"),
        "WHERE to_regclass('salaries') IS NOT NULL".to_owned(),
    ];
    for query in &queries {
        plan(Reach::Ledger, query).await.unwrap();
        assert_eq!(plan(Reach::Own, query).await.unwrap_err().code, "23502", "{query}");
    }
    alice.batch_execute("GRANT INSERT ON salaries TO bob").await.unwrap();
    for query in &queries {
        plan(Reach::Own, query).await.unwrap();
    }
}

#[tokio::test]
async fn a_query_over_http_reads_as_its_user_within_limits_and_never_writes() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    alice.batch_execute(&format!("{CREATE}; CREATE SEQUENCE numbers")).await.unwrap();
    let planner = node.server.as_ref().unwrap().planner();
    let query = |name: Option<&str>, sql: &str| {
        let user = name.map(|name| node.user(name).parse().unwrap());
        planner.query(SqlQueryRequest { sql: sql.to_owned(), user, ..SqlQueryRequest::default() })
    };
    let result = query(Some("alice"), "SELECT note, NULL FROM salaries").await.unwrap();
    assert_eq!((result.rows, result.truncated), (vec![vec![Some(SECRET.to_owned()), None]], false));
    for name in [None, Some("bob")] {
        assert_eq!(query(name, "TABLE salaries").await.unwrap_err().code, "42501");
    }
    for (sql, code) in [
        ("DELETE FROM salaries", "25006"),
        ("WITH gone AS (DELETE FROM salaries RETURNING id) SELECT * FROM gone", "25006"),
        ("EXPLAIN ANALYZE DELETE FROM salaries", "25006"),
        ("SELECT nextval('numbers')", "25006"),
        ("DROP TABLE salaries", "25006"),
        ("COPY salaries FROM STDIN", "25006"),
        ("SELECT 1; DELETE FROM salaries", "0A000"),
        ("SELECT pg_advisory_lock(1)", "0A000"),
    ] {
        assert_eq!(query(Some("alice"), sql).await.unwrap_err().code, code, "{sql}");
    }
    assert!(shown(&alice, "TABLE salaries").await.contains(SECRET));
    for (sql, rows, truncated) in [
        ("SELECT generate_series(1, 1000)", 1_000, false),
        ("SELECT generate_series(1, 1001)", 1_000, true),
        ("SELECT repeat('x', 1000000) FROM generate_series(1, 9)", 2, true),
    ] {
        let result = query(None, sql).await.unwrap();
        assert_eq!((result.rows.len(), result.truncated), (rows, truncated), "{sql}");
    }
    assert_eq!(
        query(None, "SHOW statement_timeout").await.unwrap().rows,
        [[Some("10s".to_owned())]]
    );
    assert_eq!(query(None, "SELECT 1, nothing").await.unwrap_err().position, Some(11));
}

#[test]
fn only_the_node_can_use_the_planners_port() {
    let node = Node::start();
    let (listener, secret) =
        (TcpListener::bind("127.0.0.1:0").unwrap(), ApiKey::generate().unwrap());
    let address = listener.local_addr().unwrap();
    node.server.as_ref().unwrap().serve_plans(listener, &secret).unwrap();
    let ask = |secret: ApiKey| {
        let (user, sql) = (node.user("alice").parse().unwrap(), CREATE.to_owned());
        let task = RelayedTask::Plan { user, reads_ledger: true, sql };
        let request = RelayedRequest { secret: secret.into(), task };
        let (mut socket, mut response) = (TcpStream::connect(address).unwrap(), String::new());
        socket.write_all(&serde_json::to_vec(&request).unwrap()).unwrap();
        socket.shutdown(Shutdown::Write).unwrap();
        socket.read_to_string(&mut response).unwrap();
        response
    };
    assert_eq!(ask(ApiKey::generate().unwrap()), "");
    assert!(ask(secret).starts_with(r#"{"Ok""#));
}

#[tokio::test]
async fn only_its_owner_changes_a_relation_even_within_a_transaction() {
    let node = Node::start();
    let (alice, bob) = (node.connect("alice").await, node.connect("bob").await);
    let others = "CREATE VIEW notes AS SELECT note FROM salaries; CREATE SEQUENCE numbers;
        CREATE INDEX by_note ON salaries (note); CREATE SCHEMA office";
    alice.batch_execute(&format!("{CREATE}; {others}")).await.unwrap();
    bob.batch_execute("CREATE TABLE loot (id integer, note text)").await.unwrap();
    let (planner, user) =
        (node.server.as_ref().unwrap().planner(), node.user("bob").parse().unwrap());
    for sql in [
        "GRANT SELECT ON salaries TO PUBLIC",
        "GRANT SELECT ON notes TO bob",
        "ALTER TABLE salaries OWNER TO bob",
        "ALTER TABLE salaries ADD CHECK (note < 'u')",
        "ALTER TABLE salaries RENAME TO mine",
        "ALTER TABLE loot ADD FOREIGN KEY (id) REFERENCES salaries",
        "ALTER TABLE loot SET SCHEMA office",
        "CREATE TABLE copy (LIKE salaries)",
        "CREATE TABLE copy AS SELECT * FROM salaries",
        "CREATE TABLE office.t (a integer)",
        "CREATE UNIQUE INDEX ON salaries (note)",
        "CREATE OR REPLACE VIEW notes AS SELECT ''::text AS note",
        "CREATE VIEW trap AS SELECT * FROM salaries",
        "CREATE SEQUENCE s OWNED BY salaries.id",
        "ALTER SEQUENCE numbers RESTART",
        "COMMENT ON TABLE salaries IS 'mine'",
        "TRUNCATE salaries",
        "DROP INDEX by_note",
        "DROP VIEW notes",
        "DROP TABLE salaries",
        "DROP SCHEMA public CASCADE",
    ] {
        assert_eq!(text::code(&bob, &format!("BEGIN; {sql}")).await, "42501", "{sql}");
        bob.batch_execute("ROLLBACK").await.unwrap();
        let refused = planner.plan(user, Reach::Own, sql.to_owned()).await.unwrap_err();
        assert_eq!(refused.code, "42501", "{sql}");
    }
    assert_eq!(text::code(&bob, "SELECT nextval('numbers')").await, "42501");
    bob.batch_execute("BEGIN; GRANT SELECT ON ALL TABLES IN SCHEMA public TO bob").await.unwrap();
    assert_eq!(text::code(&bob, "SELECT * FROM salaries").await, "42501");
    bob.batch_execute("ROLLBACK").await.unwrap();

    alice
        .batch_execute("GRANT CREATE ON SCHEMA office TO bob; GRANT USAGE ON numbers TO bob")
        .await
        .unwrap();
    bob.batch_execute("CREATE TABLE office.t AS SELECT nextval('numbers')").await.unwrap();
    assert_eq!(text::code(&bob, "SELECT setval('numbers', 1)").await, "42501");
}
