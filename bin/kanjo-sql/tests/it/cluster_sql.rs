//! Concurrent SQL transactions through all nodes of a cluster are serializable, as on a single
//! node, and SQL never shows what is not final.

use crate::histories;

use crate::common::{Harness, RunningProcess, signal};
use histories::{TABLES, run};
use std::time::{Duration, Instant};
use tokio_postgres::{Client, NoTls};

const CLIENTS: usize = 6;
const TRANSACTIONS_PER_CLIENT: u64 = 25;
/// Timeout for every node to see the final blocks.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

async fn connect(url: &str) -> Client {
    let mut config: tokio_postgres::Config = url.parse().expect("an address");
    let (client, connection) = config.user("operator").connect(NoTls).await.expect("connected");
    tokio::spawn(connection);
    client
}

/// Polls until `sql` returns `count`. Other nodes learn of finality slightly later than the one
/// that took the write.
async fn wait_for(client: &Client, sql: &str, count: i64) {
    let wait = async {
        loop {
            let counted = client.query_one(sql, &[]).await;
            if counted.is_ok_and(|row| row.get::<_, i64>(0) == count) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, wait).await.expect("it catches up");
}

#[test]
fn a_login_that_is_removed_on_one_member_ends_on_the_others() {
    use kanjo_harness::{program, wait};
    kanjo_testing::binaries::sql();
    kanjo_harness::sentinel();
    let temporary = tempfile::tempdir().expect("a directory");
    let mut harness = Harness::new(temporary.path());
    harness.init(&program(), &["a", "b"]);
    let password = temporary.path().join("password").display().to_string();
    std::fs::write(&password, "a secret").expect("written");
    let [a, b] = ["a", "b"].map(|name| harness.dir.join(name).display().to_string());
    let add = |role: &str, data: &str| {
        harness.run(&["access", "add", role, "--data", data, "--password-file", &password]);
    };
    let nodes = [&a, &b].map(|data| {
        add("clerk", data);
        add("auditor", data);
        let node = ["node", "--data", data, "--sql", "127.0.0.1:0", "--stop-with-stdin"];
        RunningProcess::start(harness.command(&node))
    });
    harness.run(&["cluster", "found", "--data", &a]);
    let log_in = |role: &str| {
        let url = nodes[1].process.sql().expect("a URL");
        let mut sql = harness.command(&["sql", "--url", url, "--user", role, "-c", "SELECT 1"]);
        sql.env("PGPASSWORD", "a secret").output().expect("it runs")
    };
    wait("the role logs in", || log_in("clerk").status.success());

    harness.run(&["access", "remove", "clerk", "--data", &a]);
    wait("it is refused", || String::from_utf8_lossy(&log_in("clerk").stdout).contains("28P01"));
    assert!(log_in("auditor").status.success());
    assert!(harness.run(&["access", "list", "--data", &b])["clerk"].is_null());
    add("clerk", &b);
    wait("a new login of that name works", || log_in("clerk").status.success());
    nodes.into_iter().for_each(RunningProcess::stop);
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_through_three_nodes_are_serializable() {
    let temporary = tempfile::tempdir().expect("a directory");
    let mut harness = Harness::new(temporary.path());
    let dev = harness.dev(&["--no-gateway", "--sql"]);
    let nodes = dev.announcement["nodes"].as_array().expect("nodes").clone();
    let urls: Vec<&str> = nodes.iter().map(|node| node["sql"].as_str().expect("a URL")).collect();
    let first = connect(urls[0]).await;
    first.batch_execute(TABLES).await.expect("made");
    let mut clients = Vec::new();
    for url in urls.iter().cycle().take(CLIENTS) {
        let client = connect(url).await;
        wait_for(&client, "SELECT count(*) FROM registers", histories::REGISTERS).await;
        clients.push(client);
    }
    let history = run(clients, TRANSACTIONS_PER_CLIENT).await;
    let committed = history.committed.len();
    eprintln!(
        "{committed} of {} committed",
        u64::try_from(CLIENTS).expect("few") * TRANSACTIONS_PER_CLIENT
    );
    assert!(committed > 15, "only {committed} committed");

    // Every node's final state must be the same and consistent with the recorded history.
    first.batch_execute("INSERT INTO list VALUES (-1)").await.expect("the last one");
    for url in urls {
        let client = connect(url).await;
        wait_for(&client, "SELECT count(*) FROM list WHERE id = -1", 1).await;
        history.check(&client).await;
    }
    drop(first);
    dev.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_isolated_leader_serves_only_final_rows_and_its_sessions_survive_a_failover() {
    const ALICE_HAS: &str = "SELECT min(amount)::bigint FROM balances WHERE symbol = 'VSM'";
    let temporary = tempfile::tempdir().expect("a directory");
    let mut harness = Harness::new(temporary.path());
    let dev = harness.dev(&["--no-gateway", "--sql"]);
    harness.cli(0, &["key", "new", "alice", "--no-passphrase"]);
    harness.cli(0, &["user", "create", "alice", "--key", "alice", "--with-wallet"]);
    harness.pay(0, "1");
    let nodes = dev.announcement["nodes"].as_array().expect("nodes").clone();
    let leader = harness.status(0)["leader"].as_u64().expect("a leader") as usize;
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    let pid = |at: usize| nodes[at]["pid"].as_u64().expect("a pid");
    let session = connect(nodes[leader]["sql"].as_str().expect("a URL")).await;
    wait_for(&session, ALICE_HAS, 1).await;

    // The leader executes this payment, but cannot finalize it without a quorum.
    others.iter().for_each(|at| signal("-STOP", pid(*at)));
    let pay = ["pay", "operator", "alice", "10", "--token", "VSM"];
    let payer = RunningProcess::spawn(harness.command_to(&harness.apis[leader], &pay));
    let data = harness.dir.join(format!("node-{}", leader + 1));
    let node = kanjo_cli_kit::connect::admin_client(&data).expect("the local admin key");
    let (deadline, mut newest_row) = (Instant::now() + Duration::from_secs(10), 0);
    while Instant::now() < deadline
        && let Ok(page) = node.feed_rows(0)
    {
        newest_row = page.rows.iter().map(|row| row.height).fold(newest_row, u64::max);
    }
    let alice_has =
        async || session.query_one(ALICE_HAS, &[]).await.map(|row| row.get::<_, i64>(0));
    let seen_early = alice_has().await;
    kanjo_harness::wait("it is not ready", || node.status().is_ok_and(|it| it.not_ready.is_some()));
    let (tip, seen_late) = (node.status(), alice_has().await);
    payer.kill();
    others.iter().for_each(|at| signal("-CONT", pid(*at)));
    assert!(newest_row <= tip.expect("a tip").height, "the feed sent a row that was not final");
    assert!(matches!(seen_early, Ok(1) | Err(_)), "{seen_early:?}");
    assert!(seen_late.is_err(), "rows that may be stale were served as current");

    // The payment is now either finalized or rolled back; the same session follows either way.
    harness.pay(others[0], "100");
    let balance: i64 = harness.balance(others[0]).parse().expect("a number");
    wait_for(&session, ALICE_HAS, balance / 1_000_000).await;
    drop(session);
    dev.stop();
}
