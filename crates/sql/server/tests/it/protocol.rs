//! Message-level tests of the wire protocol, as drivers and attackers use it.

#![allow(missing_docs, clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)] // Allowed in tests.

use crate::common;

use common::node::Node;
use common::test_server;
use common::text::{code, lines, one};
use kanjo_sql_server::Limits;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// A client that sends raw protocol messages.
struct RawClient(TcpStream);

fn message(kind: u8, body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len() + 4).unwrap();
    [&[kind][..], &length.to_be_bytes(), body].concat()
}

fn parse(name: &str, sql: &str) -> Vec<u8> {
    message(b'P', format!("{name}\0{sql}\0\0\0").as_bytes())
}

/// Binds the unnamed portal with one value, and executes it.
fn execute(name: &str, value: &str, rows_max: u8) -> Vec<u8> {
    let length = u32::try_from(value.len()).unwrap().to_be_bytes();
    let head = format!("\0{name}\0\0\0\0\u{1}");
    let bind = [head.as_bytes(), &length, value.as_bytes(), b"\0\0"].concat();
    [message(b'B', &bind), message(b'E', &[0, 0, 0, 0, rows_max])].concat()
}

fn sync() -> Vec<u8> {
    message(b'S', b"")
}

impl RawClient {
    async fn connect(port: u16, user: &str) -> Self {
        let socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        let mut raw = Self(socket);
        let body = format!("\0\u{3}\0\0user\0{user}\0\0");
        let length = u32::try_from(body.len() + 4).unwrap();
        raw.0.write_all(&[&length.to_be_bytes(), body.as_bytes()].concat()).await.unwrap();
        assert_eq!(raw.responses().await.last(), Some(&"Z I".to_owned()));
        raw
    }

    async fn send(&mut self, messages: &[Vec<u8>]) {
        self.0.write_all(&messages.concat()).await.unwrap();
    }

    /// Reads responses up to ReadyForQuery or the end of the stream, and returns a short summary of
    /// each.
    async fn responses(&mut self) -> Vec<String> {
        let mut responses = Vec::new();
        while let Ok(kind) = self.0.read_u8().await {
            let length = usize::try_from(self.0.read_u32().await.unwrap()).unwrap() - 4;
            let mut body = vec![0; length];
            self.0.read_exact(&mut body).await.unwrap();
            let text = String::from_utf8_lossy(&body).into_owned();
            let kind = char::from(kind);
            responses.push(match kind {
                'E' => text.split('\0').find(|field| field.starts_with('C')).unwrap().to_owned(),
                'C' | 'Z' => format!("{kind} {}", text.trim_end_matches('\0')),
                _ => kind.to_string(),
            });
            if kind == 'Z' {
                break;
            }
        }
        responses
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn executions_before_one_sync_are_one_transaction() {
    let node = Node::start();
    let client = node.connect("alice").await;
    client.batch_execute("CREATE TABLE t (id bigint PRIMARY KEY, v bigint)").await.unwrap();
    let port = node.server.as_ref().unwrap().address().port();
    let mut raw = RawClient::connect(port, "alice").await;

    let insert = parse("i", "INSERT INTO t VALUES ($1, 1)");
    let batch = [insert, execute("i", "1", 0), execute("i", "2", 0), execute("i", "3", 0), sync()];
    raw.send(&batch).await;
    let done = raw.responses().await;
    assert_eq!(done.iter().filter(|response| *response == "C INSERT 0 1").count(), 3, "{done:?}");
    assert_eq!(done.last().unwrap(), "Z I");
    let heights = "SELECT count(*) FROM transactions WHERE body LIKE '%\"write\"%'";
    assert_eq!(one(&client, heights).await, "1", "one ledger transaction");

    // One insert fails: none is committed, and later messages up to the Sync are skipped.
    let batch = [execute("i", "4", 0), execute("i", "1", 0), execute("i", "5", 0), sync(), sync()];
    raw.send(&batch).await;
    let done = raw.responses().await;
    assert_eq!(done.iter().filter(|response| response.starts_with('C')).count(), 2, "{done:?}");
    assert!(done.contains(&"C23505".to_owned()), "{done:?}");
    assert_eq!(raw.responses().await, ["Z I"]);
    assert_eq!(lines(&client, "SELECT id FROM t ORDER BY id").await, ["1", "2", "3"]);

    // A concurrent change through another server is detected at the Sync.
    raw.send(&[parse("u", "UPDATE t SET v = v + 1 WHERE id = $1"), execute("u", "1", 0)]).await;
    raw.send(&[message(b'H', b"")]).await;
    while raw.0.read_u8().await.unwrap() != b'C' {
        let length = usize::try_from(raw.0.read_u32().await.unwrap()).unwrap() - 4;
        raw.0.read_exact(&mut vec![0; length]).await.unwrap();
    }
    let length = usize::try_from(raw.0.read_u32().await.unwrap()).unwrap() - 4;
    raw.0.read_exact(&mut vec![0; length]).await.unwrap();
    let remote = node.second_server();
    remote.connect("alice").await.batch_execute("UPDATE t SET v = 10 WHERE id = 1").await.unwrap();
    raw.send(&[sync()]).await;
    assert_eq!(raw.responses().await, ["C40001", "Z I"]);
    assert_eq!(one(&client, "SELECT v FROM t WHERE id = 1").await, "10");

    // A single statement is retried instead.
    raw.send(&[execute("u", "1", 0), sync()]).await;
    assert!(raw.responses().await.contains(&"C UPDATE 1".to_owned()));

    // A BEGIN makes the transaction explicit.
    let begin = [parse("b", "BEGIN"), message(b'B', b"\0b\0\0\0\0\0\0\0"), message(b'E', &[0; 5])];
    raw.send(&begin).await;
    raw.send(&[execute("i", "6", 0), sync()]).await;
    assert_eq!(raw.responses().await.last().unwrap(), "Z T");
    assert_eq!(one(&client, "SELECT count(*) FROM t").await, "3");
    raw.send(&[message(b'Q', b"COMMIT\0")]).await;
    assert_eq!(raw.responses().await, ["C COMMIT", "Z I"]);
    assert_eq!(one(&client, "SELECT count(*) FROM t").await, "4");
}

#[tokio::test(flavor = "multi_thread")]
async fn portals_are_suspended_and_end_with_their_transaction() {
    let server = test_server(Limits::default());
    let mut raw = RawClient::connect(server.port(), "eve").await;
    let more = || message(b'E', &[0, 0, 0, 0, 2]);
    let series = parse("s", "SELECT generate_series(1, $1::int)");
    raw.send(&[series, message(b'D', b"Ss\0"), execute("s", "3", 2), more(), more(), sync()]).await;
    let expected = ["1", "t", "T", "2", "D", "D", "s", "D", "C SELECT 1", "C SELECT 0", "Z I"];
    assert_eq!(raw.responses().await, expected);
    raw.send(&[execute("s", "3", 2), sync(), more(), sync()]).await;
    assert_eq!(raw.responses().await, ["2", "D", "D", "s", "Z I"]);
    assert_eq!(raw.responses().await, ["C34000", "Z I"]);
    raw.send(&[parse("s", "SELECT 1"), sync(), message(b'Q', b"EXECUTE s (1); DEALLOCATE s\0")])
        .await;
    assert_eq!(raw.responses().await, ["C42P05", "Z I"]);
    assert_eq!(raw.responses().await, ["T", "D", "C SELECT 1", "C DEALLOCATE", "Z I"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_settings_and_warnings_are_reported() {
    let server = test_server(Limits::default());
    let mut raw = RawClient::connect(server.port(), "eve").await;
    for (sql, expected) in [
        ("BEGIN; SET TIME ZONE 9", &["C BEGIN", "C SET", "S", "Z T"][..]),
        ("SET lock_timeout = 1", &["C SET", "Z T"]),
        ("SELECT nothing", &["C42703", "S", "Z E"]),
        ("COMMIT", &["C ROLLBACK", "Z I"]),
        ("COMMIT", &["N", "C COMMIT", "Z I"]),
        ("SET client_min_messages = error; COMMIT", &["C SET", "C COMMIT", "Z I"]),
        ("SELECT 1; SELEC", &["C42601", "Z I"]),
        (" ; ", &["I", "Z I"]),
    ] {
        raw.send(&[message(b'Q', format!("{sql}\0").as_bytes())]).await;
        assert_eq!(raw.responses().await, expected, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_does_not_read_the_snapshot_in_which_it_was_prepared() {
    let server = test_server(Limits::default());
    let mut raw = RawClient::connect(server.port(), "eve").await;
    let rich = parse("r", "SELECT wallet FROM wallet_states WHERE balance_minor > $1");
    raw.send(&[rich, message(b'H', b"")]).await;
    raw.0.read_exact(&mut [0; 5]).await.unwrap();
    server.apply(&[(0, 2, 5_000)]);
    raw.send(&[execute("r", "4000", 0), sync()]).await;
    assert_eq!(raw.responses().await, ["2", "D", "C SELECT 1", "Z I"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_transaction_times_out() {
    let idle = Duration::from_millis(300);
    let node = Node::with(Limits { idle_transaction_timeout: idle, ..Limits::default() });
    let client = node.connect("alice").await;
    client.batch_execute("CREATE TABLE t (id bigint PRIMARY KEY)").await.unwrap();
    let port = node.server.as_ref().unwrap().address().port();
    let mut raw = RawClient::connect(port, "alice").await;
    raw.send(&[message(b'Q', b"BEGIN; INSERT INTO t VALUES (1)\0")]).await;
    assert_eq!(raw.responses().await.last().unwrap(), "Z T");
    assert_eq!(raw.responses().await, ["C25P03"], "the client gets an error and is disconnected");
    // A client that disconnects during a transaction commits nothing either.
    let mut raw = RawClient::connect(port, "alice").await;
    raw.send(&[message(b'Q', b"BEGIN; INSERT INTO t VALUES (2)\0")]).await;
    assert_eq!(raw.responses().await.last().unwrap(), "Z T");
    drop(raw);
    assert_eq!(one(&client, "SELECT count(*) FROM t").await, "0");
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_messages_are_refused_before_they_take_memory() {
    let server = test_server(Limits::default());
    let client = server.connect().await;
    // Excessive lengths, an impossible length, and invalid message types.
    for (bytes, expected) in [
        (&b"Q\x3f\xff\xff\xff"[..], "C54000"),
        (b"d\x01\0\0\0", "C54000"),
        (b"Q\0\0\0\x01", "C08P01"),
        (b"!\0\0\0\x04", "C08P01"),
        (b"p\0\0\0\x04", "C08P01"),
    ] {
        let mut raw = RawClient::connect(server.port(), "eve").await;
        raw.send(&[bytes.to_vec()]).await;
        assert_eq!(raw.responses().await, [expected], "{bytes:?}");
    }
    // A malformed message body does not close the connection.
    let mut raw = RawClient::connect(server.port(), "eve").await;
    raw.send(&[message(b'Q', b"SELECT 1")]).await;
    assert_eq!(raw.responses().await, ["C08P01", "Z I"]);
    raw.send(&[message(b'B', b"\0\0\0\x09"), message(b'E', b""), sync()]).await;
    assert_eq!(raw.responses().await, ["C08P01", "Z I"]);
    raw.send(&[message(b'Q', b"SELECT '\xff'\0")]).await;
    assert_eq!(raw.responses().await, ["C22021", "Z I"]);
    raw.send(&[message(b'Q', b"SELECT 1\0")]).await;
    assert_eq!(raw.responses().await, ["T", "D", "C SELECT 1", "Z I"]);
    // Invalid startup messages.
    for start in [&b"\x3f\xff\xff\xff"[..], b"\0\0\0\x08\0\x09\0\0", b"GET / HTTP/1.1\r\n\r\n"] {
        let mut socket = TcpStream::connect(("127.0.0.1", server.port())).await.unwrap();
        socket.write_all(start).await.unwrap();
        let mut response = Vec::new();
        let _ = socket.read_to_end(&mut response).await;
        assert_eq!(response.first(), Some(&b'E'), "{start:?}");
    }
    assert_eq!(one(&client, "SELECT 1").await, "1", "the server still works");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_does_not_read_is_disconnected() {
    let limits = Limits { response_timeout: Duration::from_millis(300), ..Limits::default() };
    let server = test_server(Limits { connections_max: 2, ..limits });
    let client = server.connect().await;
    let mut raw = RawClient::connect(server.port(), "eve").await;
    let huge_query = "SELECT repeat('x', 1000) FROM generate_series(1, 100000000) a(x)\0";
    raw.send(&[message(b'Q', huge_query.as_bytes())]).await;
    // Its connection slot is freed although it has not disconnected.
    let config = format!("host=127.0.0.1 port={} user=next dbname=kanjo", server.port());
    let next = loop {
        match tokio_postgres::connect(&config, tokio_postgres::NoTls).await {
            Ok((next, connection)) => {
                tokio::spawn(connection);
                break next;
            }
            Err(error) => assert_eq!(error.code().unwrap().code(), "53300"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    assert_eq!(one(&next, "SELECT 1").await, "1");
    assert_eq!(one(&client, "SELECT 1").await, "1");
    drop(raw);
}

/// Returns the resident memory of this process, in MiB.
fn resident_mib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() >> 10
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_idle_connections_use_little_memory() {
    let server = test_server(Limits::default());
    let client = server.connect().await;
    assert_eq!(one(&client, "SELECT count(*) FROM wallets").await, "20");
    let before = resident_mib();
    let mut idle = Vec::new();
    for _ in 0..999 {
        idle.push(RawClient::connect(server.port(), "idle").await);
    }
    let taken = resident_mib().saturating_sub(before);
    assert!(taken < 256, "{taken} MiB for 999 connections");
    assert_eq!(one(&client, "SELECT count(*) FROM wallets").await, "20");
    drop(idle);
}

#[tokio::test(flavor = "multi_thread")]
async fn prepared_statements_share_one_memory_budget() {
    let limits = Limits { client_memory_bytes_max: 1 << 20, ..Limits::default() };
    let server = test_server(limits);
    let client = server.connect().await;
    let mut raw = RawClient::connect(server.port(), "eve").await;
    let long = format!("SELECT '{}'", "x".repeat(200_000));
    let mut responses = Vec::new();
    for number in 0..8 {
        raw.send(&[parse(&format!("s{number}"), &long), sync()]).await;
        responses.extend(raw.responses().await);
    }
    assert!(responses.contains(&"C53200".to_owned()), "{responses:?}");
    drop(raw);
    // The memory is released when the connection closes.
    while code_or_none(&client, &long).await.is_some() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(code(&client, "SELECT nothing").await, "42703");
}

async fn code_or_none(client: &tokio_postgres::Client, sql: &str) -> Option<String> {
    let error = client.prepare(sql).await.err()?;
    error.code().map(|code| code.code().to_owned())
}
