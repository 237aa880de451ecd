//! Attacks by unauthenticated peers on the node-to-node port.

use super::fixture::{Fixture, Node};
use super::slow::{ConnectionState, poll_connection};
use super::tally::{StopSignal, Tally, run_threads};
use kanjo_cli_kit::error::CliResult;
use kanjo_transport::session::PURPOSE_MESH;
use kanjo_transport::{BlockingChannel, ConnectionError, Identity, TransportKey};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// Half-open handshakes held at a node: more than it allows concurrently.
const HALF_OPEN: usize = 300;
/// Interval between polls of those connections.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// A connection that closes sooner than this was evicted rather than timed out.
const EVICTION_THRESHOLD: Duration = Duration::from_secs(1);
/// Greeting byte of a control connection, which carries votes and notices.
pub const CONTROL: u8 = 0;

/// Sends garbage and unknown keys to the first node, and half-open handshakes to the others.
pub fn unauthenticated_peers(scene: &Fixture, until: &StopSignal) -> CliResult<Tally> {
    run_threads(scene.nodes.len(), |number| match scene.nodes.get(number) {
        Some(node) if number == 0 => send_garbage(scene, node, until),
        Some(node) => half_open(node, until),
        None => Tally::default(),
    })
}

fn send_garbage(scene: &Fixture, node: &Node, until: &StopSignal) -> Tally {
    // The first handshake message, then a second one of 64 unauthenticated bytes.
    let noise = [&FIRST_MESSAGE[..], &[64, 0], &[5; 64]].concat();
    let texts: [(&'static str, &[u8]); 3] = [
        ("HTTP instead of a handshake", b"GET / HTTP/1.1\r\n\r\n"),
        ("a message that is too long for a handshake", &[0xff; 400]),
        ("a handshake with a garbage second message", &noise),
    ];
    let mut tally = Tally::default();
    while !until.is_stopped() {
        for (sent, text) in texts {
            tally.bytes += text.len() as u64;
            tally.count(sent, send_and_wait(node, text));
        }
        match handshake_with_unknown_key(scene, node) {
            Ok(()) => {
                tally.count("a handshake with an unknown key", "welcomed");
                tally.breaches.push("a node accepted a peer with an unknown key".to_owned());
            }
            Err(_) => tally.count("a handshake with an unknown key", "connection closed"),
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    tally
}

/// Sends `text` and waits for the node to close the connection. Returns a label for the outcome.
fn send_and_wait(node: &Node, text: &[u8]) -> &'static str {
    let Ok(mut stream) = TcpStream::connect(&node.peer_address) else { return "no connection" };
    if stream.set_read_timeout(Some(RESPONSE_TIMEOUT)).is_err() || stream.write_all(text).is_err() {
        return "connection closed";
    }
    let mut buffer = [0u8; 512];
    loop {
        match stream.read(&mut buffer) {
            Ok(0) => return "connection closed",
            // The node replies to the first handshake message before it has authenticated the peer.
            Ok(_) => {}
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => return "left open",
            Err(_) => return "connection closed",
        }
    }
}

/// Attempts a full handshake with a key that the node does not know.
fn handshake_with_unknown_key(scene: &Fixture, node: &Node) -> Result<(), ConnectionError> {
    dial(scene, node, TransportKey::generate()?)?.receive().map(|_| ())
}

/// Connects to `node` as a peer of the same ledger would.
pub fn dial(
    scene: &Fixture,
    node: &Node,
    key: TransportKey,
) -> Result<BlockingChannel<TcpStream>, ConnectionError> {
    let stream = TcpStream::connect(&node.peer_address)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    let identity = Identity { purpose: PURPOSE_MESH, chain: scene.chain.0.0, key };
    BlockingChannel::dial(stream, &identity, node.transport_key, &[CONTROL], RESPONSE_TIMEOUT)
}

/// Starts handshakes and never completes them, holding more than the node allows concurrently.
fn half_open(node: &Node, until: &StopSignal) -> Tally {
    const SENT: &str = "a half-open handshake";
    let mut tally = Tally::default();
    let mut held: Vec<(TcpStream, Instant)> = Vec::new();
    while !until.is_stopped() {
        for _ in held.len()..HALF_OPEN {
            let Some(stream) = start_handshake(node) else {
                tally.count(SENT, "no connection");
                break;
            };
            tally.bytes += FIRST_MESSAGE.len() as u64;
            held.push((stream, Instant::now()));
        }
        std::thread::sleep(POLL_INTERVAL);
        held.retain_mut(|(stream, started)| {
            let is_closed = poll_connection(stream) == ConnectionState::Closed;
            if is_closed && started.elapsed() < EVICTION_THRESHOLD {
                tally.count(SENT, "evicted by a newer one");
            } else if is_closed {
                tally.count(SENT, "closed on timeout");
            }
            !is_closed
        });
    }
    held.iter().for_each(|_| tally.count(SENT, "still open at the end"));
    tally
}

/// The first handshake message: a length prefix and 32 arbitrary bytes as the ephemeral key.
const FIRST_MESSAGE: [u8; 34] = [
    32, 0, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9,
    9, 9, 9,
];

fn start_handshake(node: &Node) -> Option<TcpStream> {
    let mut stream = TcpStream::connect(&node.peer_address).ok()?;
    // An immediate rejection shows up at the next poll.
    let _ = stream.write_all(&FIRST_MESSAGE);
    stream.set_nonblocking(true).ok()?;
    Some(stream)
}
