//! Row and table locks, statement restart, and the isolation levels.

mod scenarios;
mod workloads;

use crate::common::text::lines;
use tokio_postgres::Client;

async fn run(client: &Client, sql: &str) {
    client.batch_execute(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
}

/// Checks that the server has submitted no transaction that failed.
async fn check_no_failure_is_recorded(client: &Client) {
    let failed = lines(client, "SELECT result FROM transactions WHERE result <> 'ok'").await;
    assert!(failed.is_empty(), "{failed:?}");
}
