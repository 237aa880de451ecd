//! Attacks that hold on to a node's resources: idle and abandoned streams, and unread responses.

use super::fixture::Fixture;
use super::http::{RawConnection, Reply, connect, get, get_with};
use super::slow::{ConnectionState, poll_connection};
use super::tally::{StopSignal, Tally, eventually};
use kanjo_api::AT_LEAST_HEADER;
use kanjo_cli_kit::error::CliResult;
use kanjo_client::Client;
use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Idle streams at the leader: more than it has connections.
const IDLE_STREAMS: usize = 4_100;
/// A height that no ledger reaches, and a distance ahead of the tip that a stream may start at.
const NEVER: u64 = 99_999_999_999;
const AHEAD: u64 = 50_000;
/// Time after which the attacker abandons a request.
const PATIENCE: Duration = Duration::from_millis(5);
/// Connections that never read, and the requests that each sends.
const DEAF_CONNECTIONS: usize = 64;
const PIPELINED: usize = 100;
/// Interval between the requests of a bystander.
const BYSTANDER_INTERVAL: Duration = Duration::from_millis(200);

/// Sends `request` on a new connection, and reads nothing.
fn open(address: SocketAddr, request: &[u8], tally: &mut Tally) -> Option<TcpStream> {
    let mut stream = connect(address)?;
    stream.write_all(request).ok()?;
    stream.set_nonblocking(true).ok()?;
    tally.bytes += request.len() as u64;
    Some(stream)
}

/// Counts what has become of each connection, and closes it.
fn close(sent: &'static str, held: Vec<Option<TcpStream>>, tally: &mut Tally) {
    for mut stream in held {
        let response = match stream.as_mut().map(poll_connection) {
            None => "no connection".to_owned(),
            Some(ConnectionState::Open) => "no response yet".to_owned(),
            Some(ConnectionState::Closed) => "connection closed".to_owned(),
            Some(ConnectionState::Responded(line)) => line,
        };
        tally.count(sent, response);
    }
}

/// Records a breach unless the node frees all streams.
fn require_freed(address: SocketAddr, tally: &mut Tally) -> CliResult {
    let client = Client::new(&format!("http://{address}"))?;
    let is_freed = eventually(|| Ok(client.metrics()?.lines().any(|it| it == "kanjo_streams 0")))?;
    tally.require(is_freed, "streams stayed open after their client had disconnected");
    Ok(())
}

/// Opens thousands of streams at the leader, and never reads them.
pub fn idle(scene: &Fixture, until: &StopSignal) -> CliResult<Tally> {
    let (leader, request, mut tally) =
        (scene.leader()?, get("/v1/stream/blocks"), Tally::default());
    let held = (0..IDLE_STREAMS).map(|_| open(leader, &request, &mut tally)).collect();
    until.wait();
    close("a stream that is never read", held, &mut tally);
    require_freed(leader, &mut tally)?;
    Ok(tally)
}

/// Asks for blocks and events that will not come, and disconnects.
pub fn abandoned(scene: &Fixture, until: &StopSignal) -> CliResult<Tally> {
    let (leader, mut tally) = (scene.leader()?, Tally::default());
    let ahead = scene.client.status()?.height + AHEAD;
    let requests = [
        ("a stream from a future height", get(&format!("/v1/stream/blocks?from={ahead}"))),
        (
            "a stream of a quiet wallet",
            get(&format!("/v1/stream/wallets/{}", scene.victim.wallet(0))),
        ),
        (
            "a wait for a future height",
            get_with("/v1/status", &format!("{AT_LEAST_HEADER}: {NEVER}")),
        ),
    ];
    let absurd = get(&format!("/v1/stream/blocks?from={NEVER}"));
    while !until.is_stopped() {
        for response in RawConnection::new(leader).send(&absurd).labels() {
            tally.count("a stream from height 99,999,999,999", response);
        }
        for (sent, request) in &requests {
            let held = open(leader, request, &mut tally);
            std::thread::sleep(PATIENCE);
            close(sent, vec![held], &mut tally);
        }
    }
    require_freed(leader, &mut tally)?;
    Ok(tally)
}

/// Requests large responses on many connections without reading them, while a bystander reads.
pub fn unread(scene: &Fixture, until: &StopSignal) -> CliResult<Tally> {
    let (leader, mut tally) = (scene.leader()?, Tally::default());
    let requests = get("/v1/blocks?limit=1000").repeat(PIPELINED);
    let held = (0..DEAF_CONNECTIONS).map(|_| open(leader, &requests, &mut tally)).collect();
    let (mut bystander, request) = (RawConnection::new(leader), get("/v1/blocks?limit=1"));
    while !until.is_stopped() {
        let reply = bystander.send(&request);
        let is_served = matches!(reply, Reply::Response { status: 200, .. });
        tally.require(is_served, "a bystander's query was not answered");
        reply
            .labels()
            .into_iter()
            .for_each(|response| tally.count("a bystander's query", response));
        std::thread::sleep(BYSTANDER_INTERVAL);
    }
    close("100 pages of blocks that are never read", held, &mut tally);
    Ok(tally)
}
