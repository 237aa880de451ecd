//! Runs the interleavings in `tests/scenarios`, after PostgreSQL's isolation tester.
//!
//! A paragraph is one scenario, on new tables and connections. A line is `SESSION: SQL`, which must
//! succeed, with an optional `=> ROWS`, `=> error CODE` or `=> waits`. In place of SQL, `resumes`
//! takes the answer that was awaited, and `disconnects` closes the connection. The sessions `a`,
//! `b` and `c` own the tables, `r` is another user, and `x` uses another server.

use super::{check_no_failure_is_recorded, run};
use crate::common::node::Node;
use crate::common::text::one;
use kanjo_testing::postgres::Postgres;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

const TABLES: &str = "DROP SCHEMA public CASCADE; CREATE SCHEMA public;
    CREATE TABLE t (id int PRIMARY KEY, k text UNIQUE, n int);
    CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES t);
    CREATE TABLE log (n int);
    INSERT INTO t VALUES (1, 'a', 10), (2, 'b', 20), (3, 'c', 30)";
/// The time after which a step is taken to hang.
const DEADLINE: Duration = Duration::from_secs(50);

async fn connect_postgres(server: &Postgres, session: &str) -> Client {
    let (client, connection) = tokio_postgres::connect(&server.url(), NoTls).await.unwrap();
    tokio::spawn(connection);
    // As in Kanjo, the victim of a deadlock is then the last to wait, which is never `a`.
    let timeout = if session == "a" { "1h" } else { "10ms" };
    run(&client, &format!("SET deadlock_timeout = '{timeout}'; SET synchronous_commit = off"))
        .await;
    client
}

async fn answer(client: Arc<Client>, sql: String) -> String {
    let row = |message: &SimpleQueryMessage| {
        let SimpleQueryMessage::Row(row) = message else { return None };
        Some((0..row.len()).map(|at| row.get(at).unwrap_or_default()).collect::<Vec<_>>().join("|"))
    };
    match client.simple_query(&sql).await {
        Ok(messages) => messages.iter().filter_map(row).collect::<Vec<_>>().join("; "),
        Err(error) => format!("error {}", error.code().unwrap().code()),
    }
}

/// Returns whether a session comes to wait for a lock, rather than answering.
async fn waits(observer: &Client, pid: &str, answer: &JoinHandle<String>) -> bool {
    let waiting = format!("SELECT count(*) FROM pg_locks WHERE pid = {pid} AND NOT granted");
    while !answer.is_finished() && one(observer, &waiting).await == "0" {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    !answer.is_finished()
}

/// Runs a scenario up to the first step that goes wrong.
async fn play(scenario: &str, connect: &impl AsyncFn(&str) -> Client) -> Result<(), String> {
    let observer = connect("a").await;
    run(&observer, TABLES).await;
    let (mut sessions, mut pending) = (BTreeMap::new(), BTreeMap::new());
    for line in scenario.lines().filter(|line| !line.starts_with('#')) {
        let (name, step) = line.split_once(": ").unwrap();
        let (sql, expected) =
            step.split_once(" =>").map_or((step, None), |it| (it.0, Some(it.1.trim())));
        if !sessions.contains_key(name) {
            let client = connect(name).await;
            sessions
                .insert(name, (one(&client, "SELECT pg_backend_pid()").await, Arc::new(client)));
        }
        let (pid, client) = sessions[name].clone();
        let task = match sql {
            "disconnects" => {
                sessions.remove(name);
                continue;
            }
            "resumes" => pending.remove(name).unwrap(),
            _ => tokio::spawn(answer(client, sql.to_owned())),
        };
        if expected == Some("waits") && waits(&observer, &pid, &task).await {
            pending.insert(name, task);
            continue;
        }
        let got = tokio::time::timeout(DEADLINE, task)
            .await
            .map_or("no answer".to_owned(), Result::unwrap);
        if expected.map_or(got.starts_with("error") || got == "no answer", |it| it != got) {
            return Err(format!(
                "{}\n    {line}\n    got: {got}",
                scenario.lines().next().unwrap()
            ));
        }
        if name == "x" {
            // The first server catches up, so that it can see the conflict.
            run(&observer, "SELECT FROM tokens").await;
        }
    }
    assert!(pending.is_empty(), "{scenario}");
    Ok(())
}

async fn play_all(text: &str, connect: impl AsyncFn(&str) -> Client) {
    let mut failures = Vec::new();
    for scenario in text.split("\n\n").skip(1) {
        failures.extend(play(scenario, &connect).await.err());
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn postgresql_runs_the_common_scenarios_as_written() {
    let (server, text) = (Postgres::start(), include_str!("../../scenarios/postgresql.txt"));
    play_all(text, async |session| connect_postgres(&server, session).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn kanjo_runs_the_common_scenarios_as_written() {
    let (node, text) = (Node::start(), include_str!("../../scenarios/postgresql.txt"));
    play_all(text, async |_| node.connect("alice").await).await;
    check_no_failure_is_recorded(&node.connect("alice").await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn kanjo_runs_its_own_scenarios_as_written() {
    let node = Node::start();
    let other = node.second_server();
    let text = include_str!("../../scenarios/kanjo.txt")
        .replace("{alice}", &node.wallet("alice").to_string())
        .replace("{bob}", &node.wallet("bob").to_string());
    play_all(&text, async |session| match session {
        "x" => other.connect("alice").await,
        "r" => node.connect("bob").await,
        _ => node.connect("alice").await,
    })
    .await;
    check_no_failure_is_recorded(&node.connect("alice").await).await;
}

/// Returns, for each pair of lock modes and changes, whether the second gets its locks.
async fn conflict_table(holder: Client, other: Client) -> Vec<String> {
    let tables = ["ACCESS SHARE", "ROW SHARE", "ROW EXCLUSIVE", "SHARE UPDATE EXCLUSIVE", "SHARE"];
    let tables = tables.into_iter().chain(["SHARE ROW EXCLUSIVE", "EXCLUSIVE", "ACCESS EXCLUSIVE"]);
    let rows = ["KEY SHARE", "SHARE", "NO KEY UPDATE", "UPDATE"];
    let changes = ["UPDATE t SET n = 0", "UPDATE t SET k = k || 'x'", "DELETE FROM t"];
    let statements: Vec<String> = (tables.map(|mode| format!("LOCK t IN {mode} MODE")))
        .chain(rows.map(|strength| format!("SELECT FROM t FOR {strength}")))
        .chain(changes.into_iter().chain(["INSERT INTO child VALUES (1, 1)"]).map(str::to_owned))
        .collect();
    run(&holder, TABLES).await;
    run(&other, "SET lock_timeout = 1").await;
    let (other, mut table) = (Arc::new(other), Vec::new());
    for first in &statements {
        run(&holder, &format!("ROLLBACK; BEGIN; {first}")).await;
        for second in &statements {
            let got = answer(Arc::clone(&other), format!("BEGIN; {second}")).await;
            table.push(format!("{first}, then {second}: {got}"));
            run(&other, "ROLLBACK").await;
        }
    }
    table
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_modes_conflict_as_in_postgresql() {
    let (server, node) = (Postgres::start(), Node::start());
    let want =
        conflict_table(connect_postgres(&server, "a").await, connect_postgres(&server, "a").await);
    let want = want.await;
    let got = conflict_table(node.connect("alice").await, node.connect("alice").await).await;
    assert!(want.iter().any(|line| line.ends_with("55P03")));
    let differences: Vec<_> = want.iter().zip(&got).filter(|(want, got)| want != got).collect();
    assert!(differences.is_empty(), "{differences:#?}");
}
