//! Concurrent SQL transactions through all nodes of a cluster are serializable, as on a single
//! node.
#![cfg(feature = "sql")]

use crate::histories;

use crate::common::Harness;
use histories::{TABLES, run};
use std::time::Duration;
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
