//! The mirror against a real node and a real PostgreSQL: user tables, snapshots, pruned and
//! restored ledgers, grants, and the check. `journal/mirrored.rs` compares the tables of money.

use crate::common::mirror::{Target, blocking, connect, failure, newest_postgres, run, wait};
use crate::common::node::{Node, VOTE_SECRET, key, replica_auth};
use crate::common::text::{code, lines, one};
use kanjo_api::SubmitOutcome;
use kanjo_client::{Client, TransactionBuilder};
use kanjo_proof::{Fact, ProofFile};
use kanjo_sql_mirror::{
    DatabaseAddress, DifferenceKind, Mirror, MirrorError, Options, Partitioning,
};
use kanjo_sql_server::FollowError;
use kanjo_testing::postgres::Postgres;
use kanjo_types::label::LabelTarget;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::relation::{
    Column, ColumnType, Definition, LeaseRequest, RelationChange, RelationKind, StagingStep,
};
use kanjo_types::row::{RowChange, Value, row_key};
use kanjo_types::transaction::Refund;
use kanjo_types::{Amount, Genesis, Hash, Operation, RelationId, TokenId, TransactionId};
use std::sync::atomic::{AtomicBool, Ordering};

/// Submits a transaction of a user, and returns its id if it succeeds.
fn try_submit(node: &Node, seed: u8, operations: Vec<Operation>) -> Result<TransactionId, String> {
    let (genesis, name) = (node.genesis(), crate::common::node::USERS[usize::from(seed) - 1]);
    let draft = TransactionBuilder::new(genesis.chain_id(), genesis.user_id(name).unwrap());
    match Client::new(&node.url())
        .unwrap()
        .submit(&draft.operations(operations).sign(&key(seed)).unwrap())
    {
        Ok(SubmitOutcome::Recorded { id, result, .. }) if result.is_ok() => Ok(id),
        outcome => Err(format!("{outcome:?}")),
    }
}

/// Submits a transaction of alice.
pub fn submit(node: &Node, operations: Vec<Operation>) -> TransactionId {
    try_submit(node, 1, operations).unwrap()
}

/// Returns payments of 1 JPY from alice to bob.
pub fn payments(node: &Node, count: usize) -> Vec<Operation> {
    let (from, to, reference) = (node.wallet("alice"), node.wallet("bob"), "x".repeat(60));
    vec![Operation::Transfer { token: TokenId(1), from, to, amount: Amount(1), reference }; count]
}

fn record_hash(node: &Node, table: Table, key: RowKey) -> Hash {
    let client = Client::with_auth(&node.url(), Default::default(), &replica_auth(&node.data()));
    client.unwrap().record(table, key).unwrap().hash
}

/// Steps of a migration, each of which is one transaction.
const MIGRATION: &[&str] = &[
    r#"CREATE TABLE t (id int PRIMARY KEY, code varchar(5) UNIQUE, note text, n int, gone int);
       CREATE INDEX ON t (note);
       INSERT INTO t VALUES (1, 'a', E'tab\t line\n\r back\\ \\N \b\f \x0b\x01 é😀', 1, 9), (2, '', '\.', 2, 9),
           (3, NULL, (SELECT string_agg(md5(n::text), '') FROM generate_series(1, 600) n), NULL, NULL);
       CREATE TABLE no_key (x int REFERENCES t); INSERT INTO no_key VALUES (1), (1), (NULL)"#,
    r#"CREATE SCHEMA "Odd ""S.1"; CREATE TABLE "Odd ""S.1"."x""; DROP TABLE kanjo.journal; --" (
           "select" int, "a""b" bool, "%s\" smallint[], " " text[], "ü" bytea, j json, jb jsonb, f4 real,
           f8 float8, n numeric, n2 numeric(8, -2), c char(4), d date, t time(2), ts timestamp,
           tz timestamptz, i interval, u uuid, b bigint);
       INSERT INTO "Odd ""S.1"."x""; DROP TABLE kanjo.journal; --" VALUES
           (1, true, '{1,NULL}', ARRAY['NULL', NULL, 'a"\,{', ''], '\x005c0a', E'{ "a":\n"\\u0000" }',
            '{"b": [1.50, "\\"], "a": null}', 'NaN', '-0', 'Infinity', 1234, 'a', '0044-03-15 BC', '24:00',
            'infinity', '2024-02-03 04:05:06.789+09', '-1 year 2 days -03:00:00.5',
            '00000000-0000-0000-0000-00000000000f', -9223372036854775808),
           (2, false, '{}', NULL, '', 'null', '""', 0.1, 1e-310, 1e-40, NULL, '', '-infinity', '00:00',
            '294246-01-01', '-infinity', '0', NULL, 0)"#,
    "UPDATE t SET n = n + 10; DELETE FROM no_key WHERE x IS NULL; UPDATE t SET id = 4 WHERE id = 3",
    "ALTER TABLE t ADD fixed text DEFAULT 'it''s', ADD empty date, DROP gone",
    "ALTER TABLE t RENAME n TO x; ALTER TABLE t RENAME note TO n; ALTER TABLE t RENAME x TO note;
     ALTER TABLE t DROP empty; ALTER TABLE t ADD empty int",
    "ALTER TABLE t ALTER n TYPE int USING length(n), ALTER code TYPE text, ALTER note TYPE numeric(5, 1)",
    "ALTER TABLE t RENAME TO x; ALTER TABLE no_key RENAME TO t; ALTER TABLE x RENAME TO no_key;
     CREATE TABLE _t (id serial, y int); INSERT INTO _t (y) VALUES (5); CREATE VIEW v AS SELECT * FROM _t",
    r#"ALTER TABLE t SET SCHEMA "Odd ""S.1"; ALTER TABLE _t ADD PRIMARY KEY (id); DROP VIEW v"#,
    r#"TRUNCATE _t; DROP TABLE "Odd ""S.1".t; CREATE TABLE "Odd ""S.1".t (z text); CREATE TABLE big (id int, pad text)"#,
    // These two are staged under leases.
    "INSERT INTO big SELECT n, repeat('x', 60000) FROM generate_series(1, 40) n; INSERT INTO _t (y) VALUES (6)",
    "ALTER TABLE big ALTER id TYPE text USING id || '!'; DELETE FROM big WHERE id > '3'; DELETE FROM _t",
];

async fn follows_ddl(postgres: Postgres) {
    let node = Node::start();
    let alice = node.connect("alice").await;
    let (live, batched) = (
        Target::new(&postgres, "live", &node).await,
        Target::new(&postgres, "batched", &node).await,
    );
    let (mirror, mut paused) = (live.start(), Some(batched.start()));
    for step in MIGRATION {
        run(&alice, step).await;
        live.assert_user_tables(&node).await;
        if let Some(paused) = paused.take() {
            batched.wait(&node);
            paused.stop().unwrap();
        }
    }
    live.assert_same(&node).await;
    let indexes = "SELECT regexp_replace(indexdef, '.* USING ', '') FROM pg_indexes WHERE tablename = 'no_key' ORDER BY 1";
    assert_eq!(
        lines(&live.sql, indexes).await,
        ["btree (id)", "btree (kanjo_key)", "btree (n)", "spgist (code)"]
    );
    mirror.stop().unwrap();
    for target in [batched, Target::new(&postgres, "loaded", &node).await] {
        let mirror = target.start();
        target.assert_user_tables(&node).await;
        mirror.stop().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn user_tables_follow_ddl_step_by_step_in_one_batch_and_from_a_snapshot() {
    follows_ddl(Postgres::start()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: cargo xtask e2e sql"]
async fn the_newest_postgresql_follows_ddl() {
    follows_ddl(newest_postgres()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn enum_columns_have_the_current_labels_also_in_a_table_of_another_owner() {
    let (node, postgres) = (Node::start(), Postgres::start());
    let (alice, bob) = (node.connect("alice").await, node.connect("bob").await);
    let table = |name: &str| {
        format!(
            "CREATE TABLE {name} (id int PRIMARY KEY, one status, many status[]);
             INSERT INTO {name} VALUES (1, 'open', '{{paid,NULL,open}}'); GRANT SELECT ON {name} TO PUBLIC"
        )
    };
    run(&alice, &format!("CREATE TYPE status AS ENUM ('open', 'paid'); {}", table("own"))).await;
    run(&bob, &table("other")).await;
    let assert_rows = async |target: &Target| {
        target.wait(&node);
        for name in ["own", "other"] {
            let rows = |schema| format!("SELECT id, one, many FROM {schema}.{name} ORDER BY 1");
            let expected = lines(&alice, &rows("public")).await;
            assert_eq!(lines(&target.sql, &rows("ledger_public")).await, expected, "{name}");
        }
    };
    let live = Target::new(&postgres, "live", &node).await;
    let mirror = live.start();
    assert_rows(&live).await;
    let swap = "ALTER TYPE status RENAME VALUE 'open' TO 'a,b'; ALTER TYPE status RENAME VALUE 'paid' TO 'open'";
    run(&alice, swap).await;
    assert_rows(&live).await;
    run(&bob, "INSERT INTO other VALUES (2, 'open', '{}')").await;
    assert_rows(&live).await;
    assert_eq!(
        lines(&live.sql, "SELECT one, many FROM ledger_public.other ORDER BY id").await,
        [r#"a,b|{open,NULL,"a,b"}"#, "open|{}"]
    );
    assert_eq!(live.check(&node).differences, []);
    let loaded = Target::new(&postgres, "loaded", &node).await;
    let second = loaded.start();
    assert_rows(&loaded).await;
    second.stop().unwrap();
    for (client, change) in [
        (&bob, "ALTER TABLE other OWNER TO CURRENT_USER"),
        (
            &alice,
            "ALTER TYPE status RENAME VALUE 'open' TO 'new'; ALTER TYPE status ADD VALUE 'open'",
        ),
        (
            &alice,
            "ALTER TABLE own ALTER one TYPE text, ALTER many TYPE text; DROP TYPE status CASCADE",
        ),
    ] {
        run(client, change).await;
        assert_rows(&live).await;
    }
    mirror.stop().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_of_many_tables_is_split_into_commits_that_postgresql_has_the_locks_for() {
    let (node, postgres) = (Node::start(), Postgres::start());
    let target = Target::new(&postgres, "target", &node).await;
    let mirror = target.start();
    target.wait(&node);
    mirror.stop().unwrap();
    let create = |number: u32| {
        let columns = vec![Column::new("id", ColumnType::Integer)];
        let kind =
            RelationKind::Table(Definition { columns, key: vec![0], ..Definition::default() });
        let (schema, name) = ("public".into(), format!("t{number}"));
        let change = Box::new(RelationChange::Create { schema, name, kind });
        Operation::Define { relation: None, expected: Hash::ZERO, change }
    };
    for numbers in [0..100, 100..200, 200..260] {
        submit(&node, numbers.map(create).collect());
    }
    let mirror = target.start();
    target.wait(&node);
    let commits = "SELECT count(*) FROM kanjo_mirror.user_tables GROUP BY xmin::text ORDER BY 1";
    assert_eq!(lines(&target.sql, commits).await, ["60", "200"]);
    mirror.stop().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn staged_rows_appear_only_when_their_lease_is_published() {
    let (node, postgres, relation) = (Node::start(), Postgres::start(), RelationId(1));
    let setup = "CREATE TABLE t (id int PRIMARY KEY, note text); INSERT INTO t VALUES (1, 'old'), (2, 'old')";
    run(&node.connect("alice").await, setup).await;
    let mut targets = vec![Target::new(&postgres, "live", &node).await];
    let mut mirrors = vec![targets[0].start()];
    let stage = |step| try_submit(&node, 1, vec![Operation::Stage { step: Box::new(step) }]);
    let values = |id| vec![Value::Integer(id), Value::Text("new".to_owned())];
    for is_published in [false, true] {
        let lease = wait("the table is unlocked", || {
            let expected = record_hash(&node, Table::Relations, RowKey::relation(relation));
            stage(StagingStep::Begin {
                relations: vec![LeaseRequest { relation, expected, name: None, kind: None }],
            })
        });
        let [first, second] = [1, 2].map(|id| row_key(relation, &[Value::Integer(id)]).unwrap());
        let changes = vec![
            RowChange::Update {
                key: first,
                expected: record_hash(&node, Table::Rows, first),
                values: values(1),
            },
            RowChange::Delete { key: second, expected: record_hash(&node, Table::Rows, second) },
            RowChange::Insert { values: values(3) },
        ];
        stage(StagingStep::Write { lease, relation, changes }).unwrap();
        if is_published {
            targets.push(Target::new(&postgres, "loaded", &node).await);
            mirrors.push(targets[1].start());
        }
        let assert_rows = async |expected: [&str; 2]| {
            for target in &targets {
                target.wait(&node);
                assert_eq!(
                    lines(&target.sql, "SELECT id, note FROM ledger_public.t ORDER BY 1").await,
                    expected
                );
            }
        };
        assert_rows(["1|old", "2|old"]).await;
        if is_published {
            while stage(StagingStep::Validate { lease, relation }).is_ok() {}
            stage(StagingStep::Publish { lease, relation }).unwrap();
            assert_rows(["1|new", "3|new"]).await;
        } else {
            assert_eq!(targets[0].check(&node).differences, []);
            stage(StagingStep::Abort { lease, relation }).unwrap();
            assert_rows(["1|old", "2|old"]).await;
        }
    }
    targets[1].assert_same(&node).await;
    mirrors.into_iter().for_each(|mirror| mirror.stop().unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn what_postgresql_cannot_hold_is_listed_and_does_not_stop_the_mirror() {
    let (node, postgres) = (Node::start(), Postgres::start());
    let target = Target::new(&postgres, "target", &node).await;
    let mirror = target.start();
    target.wait(&node);
    let create = |schema: &str, name: &str, columns: Vec<(String, ColumnType)>| {
        let columns = columns.into_iter().map(|(name, kind)| Column::new(name, kind)).collect();
        let kind =
            RelationKind::Table(Definition { columns, key: vec![0], ..Definition::default() });
        let change =
            Box::new(RelationChange::Create { schema: schema.into(), name: name.into(), kind });
        submit(&node, vec![Operation::Define { relation: None, expected: Hash::ZERO, change }]);
    };
    let kinds = [ColumnType::Integer, ColumnType::Date, ColumnType::Jsonb, ColumnType::Integer];
    let columns = || {
        ["xmin", "kanjo_key", "doc", "xmin_"].map(str::to_owned).into_iter().zip(kinds).collect()
    };
    create("own", "journal", columns());
    create(&"s".repeat(63), "t", columns());
    create(
        "public",
        "wide",
        (0..1_600).map(|at| (format!("c{at}"), ColumnType::Integer)).collect(),
    );
    let row = |id, days, json: &str| RowChange::Insert {
        values: vec![
            Value::Integer(id),
            Value::Date(days),
            Value::Json(json.to_owned()),
            Value::Null,
        ],
    };
    let changes =
        vec![row(1, 0, "1"), row(2, -9_999_999, "2"), row(3, 1, "\"\\u0000\""), row(4, 1, "4")];
    let (relation, definition) =
        (RelationId(1), record_hash(&node, Table::Relations, RowKey::relation(RelationId(1))));
    submit(&node, vec![Operation::Write { relation, definition, changes }]);
    target.wait(&node);
    let index =
        one(&target.sql, "SELECT indexname FROM pg_indexes WHERE schemaname = 'ledger_own'").await;
    create("own", &index, columns());
    submit(&node, payments(&node, 1));

    let status = target.wait(&node);
    assert_eq!((status.rejected_tables, status.rejected_rows), (1, 2));
    let rows = "SELECT xmin__, kanjo_key_, doc FROM ledger_own.journal ORDER BY 1";
    assert_eq!(lines(&target.sql, rows).await, ["1|1970-01-01|1", "4|1970-01-02|4"]);
    assert_eq!(
        one(&target.sql, "SELECT count(mirror_name) FROM kanjo_mirror.user_tables").await,
        "3"
    );
    assert_eq!(one(&target.sql, "SELECT count(*) FROM kanjo.payment_statuses").await, "1");
    let found = target.check(&node).differences;
    assert_eq!(
        Vec::from_iter(found.iter().map(|it| it.kind)),
        [DifferenceKind::Missing; 3],
        "{found:?}"
    );

    let delete = |id| {
        let key = row_key(relation, &[Value::Integer(id)]).unwrap();
        RowChange::Delete { key, expected: record_hash(&node, Table::Rows, key) }
    };
    submit(
        &node,
        vec![Operation::Write { relation, definition, changes: vec![delete(2), delete(3)] }],
    );
    assert_eq!(target.wait(&node).rejected_rows, 0);
    mirror.stop().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reader_sees_what_read_all_does_and_its_views_are_never_dropped() {
    let (node, postgres) = (Node::start(), Postgres::start());
    let (alice, target) =
        (node.connect("alice").await, Target::new(&postgres, "target", &node).await);
    let reading = |role: &str| Options { reader: Some(role.to_owned()), ..Options::default() };
    assert!(matches!(failure(target.start_with(reading("analyst"))), MirrorError::Unsuitable(_)));
    run(&connect(&postgres.url()).await, "CREATE ROLE analyst LOGIN; CREATE ROLE other LOGIN")
        .await;
    let tables = "CREATE TABLE open (a int, b int); GRANT SELECT ON open TO PUBLIC;
        CREATE TABLE private (a int); GRANT SELECT ON private TO bob";
    run(&alice, tables).await;
    let mirror = target.start_with(reading("analyst"));
    target.wait(&node);
    let (analyst, other) = (target.connect("analyst").await, target.connect("other").await);
    let public = ["kanjo.journal", "kanjo.balances", "kanjo_mirror.status", "ledger_public.open"];
    for table in public {
        run(&analyst, &format!("TABLE {table}")).await;
        assert_eq!(code(&other, &format!("TABLE {table}")).await, "42501");
    }
    for statement in
        ["TABLE ledger_public.private", "TABLE kanjo_mirror.records", "DELETE FROM kanjo.journal"]
    {
        assert_eq!(code(&analyst, statement).await, "42501", "{statement}");
    }
    run(&alice, "REVOKE SELECT ON open FROM PUBLIC; GRANT SELECT ON private TO PUBLIC").await;
    target.wait(&node);
    assert_eq!(code(&analyst, "TABLE ledger_public.open").await, "42501");
    run(&analyst, "TABLE ledger_public.private").await;

    run(&target.sql, "CREATE VIEW report AS SELECT a, b FROM ledger_public.open").await;
    run(&alice, "ALTER TABLE open RENAME TO renamed; ALTER TABLE renamed ADD c int DEFAULT 1")
        .await;
    target.wait(&node);
    run(&alice, "ALTER TABLE renamed ALTER b TYPE text").await;
    target.wait_until("the view is named", |it| {
        it.problem.as_ref().is_some_and(|it| it.contains("view public.report"))
    });
    run(&target.sql, "DROP VIEW report").await;
    target.assert_user_tables(&node).await;
    mirror.stop().unwrap();

    let mirror = target.start_with(reading("other"));
    submit(&node, payments(&node, 1));
    target.wait(&node);
    for table in ["kanjo.journal", "ledger_public.private"] {
        run(&other, &format!("TABLE {table}")).await;
        assert_eq!(code(&analyst, &format!("TABLE {table}")).await, "42501");
    }
    mirror.stop().unwrap();
}

/// Starts a mirror with a table `t` that the role `analyst` may read.
async fn mirror_with_analyst(node: &Node, postgres: &Postgres) -> (Target, Mirror) {
    let target = Target::new(postgres, "target", node).await;
    run(&connect(&postgres.url()).await, "CREATE ROLE analyst LOGIN").await;
    let tables = "CREATE TABLE t (id int PRIMARY KEY, n int, name varchar(10));
        INSERT INTO t VALUES (1, 1, 'a'), (2, 2, 'b'); GRANT SELECT ON t TO PUBLIC;
        CREATE TABLE other (n int)";
    run(&node.connect("alice").await, tables).await;
    let mirror =
        target.start_with(Options { reader: Some("analyst".into()), ..Options::default() });
    target.wait(node);
    (target, mirror)
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_that_blocks_a_user_table_delays_payments_or_shows_old_rows() {
    let (node, postgres) = (Node::start(), Postgres::start());
    let (target, _mirror) = mirror_with_analyst(&node, &postgres).await;
    let (alice, analyst) = (node.connect("alice").await, target.connect("analyst").await);
    let (user, admin) = (target.connect("target").await, target.connect("operator").await);
    run(&admin, "CREATE PUBLICATION warehouse FOR ALL TABLES").await;
    for (obstacle, change, remedy) in [
        (
            "CREATE VIEW v AS TABLE ledger_public.t",
            "ALTER TABLE t ALTER name TYPE varchar(20)",
            "DROP VIEW v",
        ),
        ("BEGIN; TABLE ledger_public.t", "ALTER TABLE t ADD note text", "COMMIT"),
        ("BEGIN; LOCK ledger_public.t IN SHARE MODE", "UPDATE t SET n = n + 1", "COMMIT"),
        (
            "CREATE UNIQUE INDEX mine ON ledger_public.t (n)",
            "UPDATE t SET n = 0",
            "DROP INDEX ledger_public.mine",
        ),
        (
            "CREATE VIEW v AS TABLE ledger_public.t",
            "DROP TABLE t; CREATE TABLE t (n int); GRANT SELECT ON t TO PUBLIC",
            "DROP VIEW v",
        ),
    ] {
        run(&user, obstacle).await;
        run(&alice, change).await;
        run(&alice, "UPDATE t SET n = n + 1; INSERT INTO other VALUES (1); ALTER TABLE other ALTER n TYPE bigint").await;
        submit(&node, payments(&node, 1));
        let height = node.node.as_ref().unwrap().height();
        let status = target.wait_until("payments arrive", |it| it.has_reached(height));
        assert!(
            status
                .problem
                .is_some_and(|it| it.contains(r#""public"."t""#) && !it.contains("(n)=(")),
            "{obstacle}"
        );
        assert_eq!(code(&analyst, "TABLE ledger_public.t").await, "42501", "{obstacle}");
        let count = one(&alice, "SELECT count(*) FROM other").await;
        assert_eq!(one(&target.sql, "SELECT count(*) FROM ledger_public.other").await, count);
        run(&user, remedy).await;
        target.assert_user_tables(&node).await;
        run(&analyst, "TABLE ledger_public.t").await;
    }
    target.assert_same(&node).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_report_sees_its_rows_or_an_error_during_a_migration() {
    let (node, postgres) = (Node::start(), Postgres::start());
    let (target, _mirror) = mirror_with_analyst(&node, &postgres).await;
    let (alice, report) = (node.connect("alice").await, target.connect("analyst").await);
    let count = "SELECT count(*) FROM ledger_public.t";
    for (change, is_rewritten) in [
        ("ALTER TABLE t ALTER name TYPE varchar(30)", false),
        ("ALTER TABLE t ADD note text DEFAULT 'x'", false),
        ("ALTER TABLE t ALTER n TYPE bigint", true),
        (
            "CREATE TABLE u AS TABLE t; GRANT SELECT ON u TO PUBLIC; DROP TABLE t; ALTER TABLE u RENAME TO t",
            true,
        ),
    ] {
        run(&report, "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE kanjo_mirror.status").await;
        run(&alice, change).await;
        // A further commit of the mirror does not give the table back too early.
        for _ in 0..2 {
            submit(&node, payments(&node, 1));
            let height = node.node.as_ref().unwrap().height();
            target.wait_until("the change arrives", |it| {
                it.has_reached(height) && it.problem.is_none()
            });
        }
        match is_rewritten {
            true => assert_eq!(code(&report, count).await, "42501", "{change}"),
            false => assert_eq!(one(&report, count).await, "2", "{change}"),
        }
        run(&report, "ROLLBACK").await;
        target.wait(&node);
        assert_eq!(one(&report, count).await, "2", "{change}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_check_finds_definitions_with_which_readers_see_other_data() {
    let (node, postgres) = (Node::start(), Postgres::start());
    let (target, mirror) = mirror_with_analyst(&node, &postgres).await;
    mirror.stop().unwrap();
    let user_table = r#""ledger_public"."t""#;
    for (tampering, undo, table) in [
        ("ALTER TABLE kanjo.journal ENABLE ROW LEVEL SECURITY", "ALTER TABLE kanjo.journal DISABLE ROW LEVEL SECURITY", "kanjo.journal"),
        ("ALTER TABLE ledger_public.t ENABLE ROW LEVEL SECURITY", "ALTER TABLE ledger_public.t DISABLE ROW LEVEL SECURITY", user_table),
        ("ALTER TABLE ledger_public.t ADD approved bool DEFAULT true", "ALTER TABLE ledger_public.t DROP approved", user_table),
        ("ALTER TABLE ledger_public.t ALTER n TYPE text", "ALTER TABLE ledger_public.t ALTER n TYPE int USING n::int", user_table),
        ("ALTER TABLE kanjo.claims RENAME paid_minor TO owed", "ALTER TABLE kanjo.claims RENAME owed TO paid_minor", "kanjo.claims"),
        (
            "ALTER VIEW kanjo.balances RENAME TO genuine;
             CREATE VIEW kanjo.balances AS SELECT * FROM kanjo.genuine WHERE current_user = 'target'",
            "DROP VIEW kanjo.balances; ALTER VIEW kanjo.genuine RENAME TO balances",
            "kanjo.balances",
        ),
    ] {
        run(&target.sql, tampering).await;
        let found = target.check(&node).differences;
        let first = found.first().map(|it| (it.table.as_str(), it.kind));
        assert_eq!((first, found.len()), (Some((table, DifferenceKind::Changed)), 1), "{tampering}");
        run(&target.sql, undo).await;
    }
    assert_eq!(target.check(&node).differences, []);
}

/// The columns that had no suffix in format 2, the mirror of release 0.1.0, besides `transaction`.
const FORMAT_2: [(&str, &str); 7] = [
    ("tokens", "issued redeemed"),
    ("wallet_states", "balance reserved overdraft claims"),
    ("refunds", "paid refunded reversed seized unrecovered"),
    ("pending_payments", "amount fee posted captured remaining tolerance taken"),
    ("claims", "amount paid open cancelled"),
    ("journal", "amount change balance reserved booked"),
    ("payment_statuses", "amount fee refunded reversed"),
];

#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_the_last_release_is_migrated_with_its_views_and_grants() {
    let (node, postgres) = (Node::start(), Postgres::start());
    let (target, mirror) = mirror_with_analyst(&node, &postgres).await;
    submit(&node, payments(&node, 2));
    target.wait(&node);
    mirror.stop().unwrap();
    let linked = "SELECT table_name FROM information_schema.columns
        WHERE table_schema = 'kanjo' AND column_name = 'transaction_hash'";
    for table in lines(&target.sql, linked).await {
        let rename = format!("ALTER TABLE kanjo.{table} RENAME transaction_hash TO transaction");
        run(&target.sql, &rename).await;
    }
    for (table, columns) in FORMAT_2 {
        for column in columns.split(' ') {
            let rename = format!("ALTER TABLE kanjo.{table} RENAME {column}_minor TO {column}");
            run(&target.sql, &rename).await;
        }
    }
    let own = "UPDATE kanjo_mirror.cursor SET format = 2; CREATE INDEX ON kanjo.journal (amount);
        CREATE VIEW volume AS SELECT sum(amount) FROM kanjo.payment_statuses WHERE height > 0;
        GRANT SELECT ON volume TO analyst";
    run(&target.sql, own).await;
    assert!(matches!(target.try_check(node.genesis()), Err(MirrorError::Unsuitable(_))));

    submit(&node, payments(&node, 1));
    let mirror =
        target.start_with(Options { reader: Some("analyst".into()), ..Options::default() });
    target.assert_same(&node).await;
    let analyst = target.connect("analyst").await;
    assert_eq!(one(&analyst, "TABLE volume").await, "3");
    assert_eq!(one(&analyst, "SELECT sum(change_minor) FROM kanjo.journal").await, "0");
    assert_eq!(code(&analyst, "SELECT amount FROM kanjo.journal").await, "42703");
    mirror.stop().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_check_finds_changed_missing_and_extra_rows_but_not_lag() {
    use DifferenceKind::{Changed, Extra, Missing};
    let (node, postgres) = (Node::start(), Postgres::start());
    let (alice, target) =
        (node.connect("alice").await, Target::new(&postgres, "target", &node).await);
    assert!(matches!(target.try_check(node.genesis()), Err(MirrorError::NotLoaded)));
    run(&alice, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT n, n FROM generate_series(1, 1100) n").await;
    let mirror = target.start();
    target.wait(&node);
    run(&target.sql, "CREATE TABLE outdated AS TABLE kanjo.wallet_states").await;
    submit(&node, payments(&node, 3));
    target.wait(&node);
    mirror.stop().unwrap();
    run(&alice, "UPDATE t SET n = 0 WHERE id = 7; INSERT INTO t VALUES (0, 0)").await;
    submit(&node, payments(&node, 1));
    let report = target.check(&node);
    assert_eq!((report.differences, report.skipped_rows), (Vec::new(), 2));
    let other = Genesis { name: "Another".to_owned(), ..node.genesis().clone() };
    assert!(matches!(target.try_check(&other), Err(MirrorError::Proof(_))));

    let [first, bob, carol] =
        ["alice", "bob", "carol"].map(|name| format!("wallet = '{}'", node.wallet(name)));
    let tampering = format!(
        "UPDATE kanjo.journal SET amount_minor = 2 WHERE height = 2 AND posting = 0 AND direction = 'debit';
         DELETE FROM kanjo.payment_statuses WHERE id LIKE '%-1';
         INSERT INTO kanjo.payment_statuses SELECT * FROM kanjo.payment_statuses WHERE id LIKE '%-2';
         UPDATE kanjo.blocks SET height = 9 WHERE height = 1;
         UPDATE kanjo.wallet_states SET reserved_minor = 1 WHERE {carol};
         DELETE FROM kanjo.wallet_states WHERE {bob} OR {first};
         INSERT INTO kanjo.wallet_states SELECT * FROM outdated WHERE {bob};
         UPDATE kanjo.users SET height = 1 WHERE id = '{}';
         UPDATE kanjo.tokens SET name = 'Euro' WHERE id = 2;
         UPDATE ledger_public.t SET n = -1 WHERE id = 1100;
         DELETE FROM ledger_public.t WHERE id = 5;
         INSERT INTO ledger_public.t VALUES (2000, 1, '', 1, 1, 0, ''), (2001, 1, '\\xff', 1, 1, 0, '')",
        node.user("carol")
    );
    run(&target.sql, &tampering).await;
    let differences = target.check(&node).differences;
    let found = differences.iter().filter(|it| it.table != "kanjo.balances");
    let found =
        found.map(|it| (it.table.as_str(), it.kind, it.columns.first().map_or("", String::as_str)));
    let (mut found, user_table) = (Vec::from_iter(found), r#""ledger_public"."t""#);
    found.sort_by_key(|(table, kind, column)| (*table, *kind as u8, *column));
    let expected = [
        (user_table, Missing, ""),
        (user_table, Extra, ""),
        (user_table, Extra, ""),
        (user_table, Changed, "n"),
        ("kanjo.blocks", Missing, ""),
        ("kanjo.blocks", Extra, ""),
        ("kanjo.journal", Changed, "amount_minor"),
        ("kanjo.payment_statuses", Missing, ""),
        ("kanjo.payment_statuses", Extra, ""),
        ("kanjo.tokens", Changed, "name"),
        ("kanjo.users", Extra, ""),
        ("kanjo.wallet_states", Missing, ""),
        ("kanjo.wallet_states", Changed, "balance_minor"),
        ("kanjo.wallet_states", Changed, "reserved_minor"),
    ];
    assert_eq!(found, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_check_is_misled_neither_by_concurrent_ddl_nor_by_the_owner_of_the_database() {
    use DifferenceKind::{Changed, Extra, Missing};
    let (node, postgres) = (Node::start(), Postgres::start());
    let (alice, target) =
        (node.connect("alice").await, Target::new(&postgres, "target", &node).await);
    run(&alice, "CREATE TABLE gone AS SELECT 1 AS n").await;
    let mirror = target.start();
    target.wait(&node);
    // The table is dropped between the proof of its rows and their comparison.
    let runtime = tokio::runtime::Handle::current();
    let drop_table = || {
        runtime.block_on(run(&alice, "DROP TABLE gone"));
        let query = "SELECT to_regclass('ledger_public.gone') IS NULL OR EXISTS (SELECT FROM pg_locks WHERE NOT granted)";
        wait("the mirror gets to the drop", || {
            (runtime.block_on(one(&target.sql, query)) == "t").then_some(()).ok_or_else(String::new)
        });
    };
    let dropped = std::sync::Once::new();
    let report = blocking(|| {
        let verify = |file: ProofFile| -> Result<_, MirrorError> {
            let statement = file.check(node.genesis())?;
            if matches!(&statement.fact, Fact::Ranges { ranges } if ranges[0].table == Table::Rows)
            {
                dropped.call_once(drop_table);
            }
            Ok(statement)
        };
        kanjo_sql_mirror::check(&target.endpoints, &verify, 0)
    });
    assert_eq!((report.unwrap().differences, dropped.is_completed()), (Vec::new(), true));

    // More rows than one range has.
    run(&alice, "CREATE TABLE t AS SELECT generate_series(1, 1030) AS n").await;
    submit(&node, payments(&node, 1));
    target.wait(&node);
    mirror.stop().unwrap();
    let tampering = "DELETE FROM kanjo.journal WHERE height = 0; DELETE FROM kanjo.blocks WHERE height = 0;
        DELETE FROM kanjo.payment_statuses WHERE height = 0; UPDATE kanjo_mirror.cursor SET history_from = 1;
        CREATE TABLE ledger_public.invented (n int);
        DO $$ BEGIN EXECUTE (SELECT 'ALTER TABLE ledger_public.t DROP CONSTRAINT ' || conname
            FROM pg_constraint WHERE conrelid = 'ledger_public.t'::regclass AND contype = 'p'); END $$;
        ALTER TABLE ledger_public.t ALTER kanjo_key DROP NOT NULL;
        INSERT INTO ledger_public.t VALUES (0, NULL, 1, 1, 0, '');
        ALTER TABLE kanjo.payment_statuses ALTER height DROP NOT NULL;
        CREATE TABLE payment AS TABLE kanjo.payment_statuses LIMIT 1; UPDATE payment SET height = NULL;
        INSERT INTO kanjo.payment_statuses TABLE payment;
        CREATE TABLE balance AS TABLE kanjo.balances LIMIT 1; UPDATE balance SET kanjo_key = 'x';
        ALTER VIEW kanjo.balances RENAME TO genuine;
        CREATE VIEW kanjo.balances AS TABLE kanjo.genuine UNION ALL TABLE balance";
    run(&target.sql, tampering).await;
    let differences = target.check(&node).differences;
    let expected = [
        (r#""ledger_public"."invented""#, Extra),
        (r#""ledger_public"."t""#, Extra),
        ("kanjo.balances", Changed),
        ("kanjo.balances", Extra),
        ("kanjo.blocks", Missing),
        ("kanjo.payment_statuses", Extra),
    ];
    assert_eq!(Vec::from_iter(differences.iter().map(|it| (it.table.as_str(), it.kind))), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_under_load_and_with_restarts_equals_the_ledger() {
    let (node, postgres) = (Node::start(), Postgres::start());
    let (alice, target) =
        (node.connect("alice").await, Target::new(&postgres, "target", &node).await);
    run(&alice, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT n, 0 FROM generate_series(1, 2100) n").await;
    let pay =
        format!("SELECT kanjo.pay('{}', '{}', 'JPY', 1)", node.wallet("alice"), node.wallet("bob"));
    let is_loaded = std::sync::Arc::new(AtomicBool::new(false));
    let is_done = std::sync::Arc::clone(&is_loaded);
    let load = tokio::spawn(async move {
        for round in (1..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
            let change = format!("UPDATE t SET n = n + 1 WHERE id IN ({round}, 2101 - {round})");
            run(&alice, &format!("{change}; {pay}")).await;
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    });
    // Each of these mirrors is stopped as soon as it has committed one step.
    let loaded = "SELECT to_regclass('kanjo.journal') IS NOT NULL";
    while one(&target.sql, loaded).await == "f" {
        let mirror = target.start();
        wait("a step is committed", || mirror.progress()().status.ok_or_else(String::new));
        mirror.stop().unwrap();
    }
    let mirror = target.start();
    target.wait(&node);
    // One statement sees one height in all tables.
    let is_consistent = "SELECT (SELECT sum(n) FROM ledger_public.t) = 2 * count(*)
        AND (SELECT max(balance_minor) FROM kanjo.wallet_states) = 1000000 + count(*)
        AND max(height) = (SELECT height FROM kanjo_mirror.status) FROM kanjo.payment_statuses";
    for _ in 0..20 {
        assert_eq!(one(&target.sql, is_consistent).await, "t");
    }
    is_loaded.store(true, Ordering::Relaxed);
    load.await.unwrap();
    target.assert_same(&node).await;
    mirror.stop().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pruned_ledger_gives_the_whole_state_and_says_where_its_history_starts() {
    let (mut node, postgres) = (Node::with_segment_bytes(48 << 10), Postgres::start());
    run(&node.connect("alice").await, "CREATE TABLE t AS SELECT 7 AS n").await;
    let (full, behind) = (
        Target::new(&postgres, "complete", &node).await,
        Target::new(&postgres, "behind", &node).await,
    );
    let (mirror, paused) = (full.start(), behind.start());
    behind.wait(&node);
    paused.stop().unwrap();
    let (target, metadata) = (LabelTarget::Operation(0), Default::default());
    let label =
        Operation::Label { target, external_id: Some("order".into()), category: None, metadata };
    let paid = submit(&node, [payments(&node, 1), vec![label]].concat());
    let payment = Client::new(&node.url()).unwrap().payment(paid).unwrap();
    (0..8).for_each(|_| _ = submit(&node, payments(&node, 200)));
    full.wait(&node);
    let config = node.stop_node();
    let policy = kanjo_node::RetentionPolicy { older_than_ms: 0, to: None };
    let pruned = kanjo_node::persist::archive::archive(&config.data, &policy, u64::MAX).unwrap();
    assert!(pruned.segments > 0);
    node.node = Some(kanjo_node::start(config).unwrap());
    assert!(matches!(failure(behind.start()), MirrorError::Dropped(2)));

    let (from, to, evidence) =
        (node.wallet("bob"), node.wallet("alice"), hex::decode(payment.evidence.unwrap()));
    let (token, amount, reference) = (TokenId(1), Amount(1), String::new());
    let refund = Operation::Refund(Refund {
        payment: payment.id,
        token,
        from,
        to,
        amount,
        reference,
        evidence: evidence.unwrap(),
    });
    try_submit(&node, 2, vec![refund]).unwrap();
    assert_eq!(full.wait(&node).history_from, Some(0));
    let refunded = "SELECT status FROM kanjo.payment_statuses WHERE external_id = 'order'";
    assert_eq!(lines(&full.sql, refunded).await, ["refunded"]);
    let unlabelled = "SELECT DISTINCT kind FROM kanjo.journal WHERE is_label_unavailable";
    assert_eq!(lines(&full.sql, unlabelled).await, ["refund"]);

    let late = Target::new(&postgres, "late", &node).await;
    let second = late.start();
    let from = late.wait(&node).history_from.unwrap();
    assert!(from > 2);
    for table in ["users", "wallets", "balances", "tokens", "blocks", "journal", "payment_statuses"]
    {
        let floor =
            if matches!(table, "blocks" | "journal" | "payment_statuses") { from } else { 0 };
        let rows = |floor| {
            format!("SELECT t::text FROM kanjo.{table} t WHERE height >= {floor} ORDER BY 1")
        };
        assert_eq!(
            lines(&late.sql, &rows(0)).await,
            lines(&full.sql, &rows(floor)).await,
            "{table}"
        );
    }
    assert_eq!(one(&late.sql, "SELECT n FROM ledger_public.t").await, "7");
    for (target, history_from) in [(&full, 0), (&late, from)] {
        let report = target.check(&node);
        assert_eq!(
            (report.differences, report.history_from, report.checked_from),
            (vec![], history_from, from)
        );
    }
    // No block that the node holds has written this row.
    run(&late.sql, &format!("DELETE FROM kanjo.wallets WHERE id = '{}'", node.wallet("carol")))
        .await;
    assert_eq!(late.check(&node).differences.len(), 1);
    [mirror, second].into_iter().for_each(|mirror| mirror.stop().unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_mirror_survives_a_harmless_restore_and_stops_at_another_history_or_ledger() {
    let (mut node, postgres) = (Node::start(), Postgres::start());
    let mut target = Target::new(&postgres, "target", &node).await;
    let mirror = target.start();
    submit(&node, payments(&node, 1));
    target.wait(&node);
    let config = node.stop_node();
    target.wait_until("the outage is reported", |it| it.problem.is_some() && it.is_running);
    kanjo_node::backup::confirm(&config.data, None).unwrap();
    node.node = Some(kanjo_node::start(config).unwrap());
    submit(&node, payments(&node, 1));
    let status = target.wait(&node);
    assert!(status.timeline > 0 && status.height == Some(2), "{status:?}");
    mirror.stop().unwrap();
    let by_day = Options { partitioning: Some(Partitioning::Day), ..Options::default() };
    assert!(matches!(failure(target.start_with(by_day)), MirrorError::Unsuitable(_)));

    let dir = tempfile::tempdir().unwrap();
    let another = Genesis { name: "Another".to_owned(), ..node.genesis().clone() };
    for (name, genesis) in [("restored", node.genesis()), ("other", &another)] {
        let data = dir.path().join(name);
        kanjo_node::persist::data::create(&data, genesis, VOTE_SECRET).unwrap();
        let listen = "127.0.0.1:0".parse().unwrap();
        let running =
            kanjo_node::start(kanjo_node::Config { listen, ..kanjo_node::Config::new(&data) })
                .unwrap();
        (target.endpoints.node, target.endpoints.auth) =
            (format!("http://{}", running.address()), replica_auth(&data));
        match (name, failure(target.start())) {
            ("restored", MirrorError::Restored { common_height: 0, height: 2 })
            | ("other", MirrorError::Feed(FollowError::OtherChain { .. })) => {}
            unexpected => panic!("{unexpected:?}"),
        }
        target.wait_until("the reason is kept", |it| it.problem.is_some() && it.height == Some(2));
        running.stop().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_history_that_was_replaced_without_a_new_timeline_stops_the_mirror() {
    let (node, twin, postgres) = (Node::start(), Node::start(), Postgres::start());
    let mut target = Target::new(&postgres, "target", &node).await;
    submit(&node, payments(&node, 1));
    let mirror = target.start();
    target.wait(&node);
    mirror.stop().unwrap();
    (target.endpoints.node, target.endpoints.auth) = (twin.url(), replica_auth(&twin.data()));
    // First at the mirror's height, and then above it.
    for _ in 0..2 {
        submit(&twin, payments(&twin, 2));
        assert!(matches!(failure(target.start()), MirrorError::Feed(FollowError::Diverged(1))));
        assert!(matches!(
            target.try_check(node.genesis()),
            Err(MirrorError::Feed(FollowError::Diverged(1)))
        ));
    }
}

#[test]
fn a_url_with_a_password_or_without_the_promised_tls_is_refused_and_never_quoted() {
    for (url, reason) in [
        ("postgresql://me:SECRET@127.0.0.1/db", "has a password"),
        ("postgresql://127.0.0.1/db?password=SECRET", "has a password"),
        ("postgresql://me:SECRET?x=1@127.0.0.1/db", "has a password"),
        ("host=127.0.0.1 password=SECRET", "is invalid"),
        ("postgresql://127.0.0.1/db?sslcert=SECRET", "unsupported parameter"),
        ("postgresql://db.example/db", "another machine"),
        ("postgresql://localhost/db?hostaddr=10.0.0.1", "another machine"),
        ("postgresql://db.example/db?sslmode=verify-full", "needs sslrootcert"),
        ("postgresql://db.example/db?sslmode=verify-ca&sslrootcert=ca.crt", "unsupported sslmode"),
        ("postgresql://db.example/db?sslmode=prefer&sslrootcert=ca.crt", "unsupported sslmode"),
        ("postgresql:///db?host=/run/postgresql&sslmode=require", "Unix socket"),
    ] {
        let message = DatabaseAddress::parse(url, None).err().expect(url).to_string();
        assert!(message.contains(reason) && !message.contains("SECRET"), "{url}: {message}");
    }
    for (url, shown) in [
        ("postgresql://me@db.example:7/db?sslmode=require", "db.example:7/db"),
        ("postgresql:///db?host=/run/postgresql", "/run/postgresql:5432/db"),
    ] {
        assert_eq!(DatabaseAddress::parse(url, Some(b"SECRET")).unwrap().to_string(), shown);
    }
}
