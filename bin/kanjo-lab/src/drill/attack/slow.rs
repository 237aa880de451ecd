//! Connection-exhaustion attacks: many slow (Slowloris) or idle connections.

use super::fixture::Fixture;
use super::http::{RawConnection, Reply, SUBMIT, connect, get};
use super::tally::{StopSignal, Tally, panicked, run_threads};
use kanjo_cli_kit::error::CliResult;
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Slow senders per node. Half stall in the request header and half in the body.
const SENDERS: usize = 100;
/// Idle connections per node: more than one client may hold.
const IDLE_CONNECTIONS: usize = 1_400;
/// Interval between bytes sent, and between polls.
const INTERVAL: Duration = Duration::from_millis(200);
/// Declared size of the body that is sent byte by byte.
const BODY_BYTES: usize = 1_000_000;
/// Outcome label for a connection that the node never closed.
const OPEN: &str = "still open at the end";

/// The state of a polled connection.
#[derive(Debug, PartialEq, Eq)]
pub enum ConnectionState {
    /// The node is still waiting.
    Open,
    /// The node closed the connection.
    Closed,
    /// The node responded. Holds the first line of the response.
    Responded(String),
}

/// Polls a non-blocking connection.
pub fn poll_connection(stream: &mut TcpStream) -> ConnectionState {
    let mut buffer = [0u8; 512];
    match stream.read(&mut buffer) {
        Ok(0) => ConnectionState::Closed,
        Ok(count) => {
            let text = String::from_utf8_lossy(buffer.get(..count).unwrap_or_default());
            ConnectionState::Responded(text.lines().next().unwrap_or_default().to_owned())
        }
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
            ConnectionState::Open
        }
        Err(_) => ConnectionState::Closed,
    }
}

/// A request that is never completed.
struct SlowRequest {
    sent: &'static str,
    stream: TcpStream,
}

impl SlowRequest {
    fn open(address: SocketAddr, in_body: bool) -> Option<Self> {
        let (sent, begin) = if in_body {
            let headers = format!("{SUBMIT}content-type: application/json\r\n");
            ("a body, byte by byte", format!("{headers}content-length: {BODY_BYTES}\r\n\r\n"))
        } else {
            ("a header, byte by byte", format!("{SUBMIT}x-slow: "))
        };
        let mut stream = connect(address)?;
        stream.write_all(begin.as_bytes()).ok()?;
        stream.set_nonblocking(true).ok()?;
        Some(Self { sent, stream })
    }

    /// Sends one byte. Returns the node's reaction, if there is one yet.
    fn step(&mut self) -> Option<String> {
        // A closed connection shows up in the poll below.
        let _ = self.stream.write_all(b" ");
        match poll_connection(&mut self.stream) {
            ConnectionState::Open => None,
            ConnectionState::Closed => Some("connection closed".to_owned()),
            ConnectionState::Responded(line) => Some(line),
        }
    }
}

/// Runs slow senders on many connections to every node.
pub fn senders(scene: &Fixture, until: &StopSignal) -> CliResult<Tally> {
    let apis = scene.servers();
    run_threads(apis.len(), |number| {
        let mut tally = Tally::default();
        let Some(address) = apis.get(number) else { return tally };
        let opened = (0..SENDERS).map(|sender| SlowRequest::open(*address, sender % 2 == 1));
        let mut senders: Vec<SlowRequest> = opened.flatten().collect();
        while !until.is_stopped() {
            std::thread::sleep(INTERVAL);
            tally.bytes += senders.len() as u64;
            senders.retain_mut(|slow| match slow.step() {
                Some(response) => {
                    tally.count(slow.sent, response);
                    false
                }
                None => true,
            });
        }
        senders.iter().for_each(|slow| tally.count(slow.sent, OPEN));
        tally
    })
}

/// Holds over a thousand idle connections to every node while new clients send requests.
pub fn idle_connections(scene: &Fixture, until: &StopSignal) -> CliResult<Tally> {
    const HELD: &str = "an idle connection";
    let apis = scene.servers();
    run_threads(apis.len(), |number| {
        let mut tally = Tally::default();
        let Some(address) = apis.get(number) else { return tally };
        let mut held = Vec::new();
        for _ in 0..IDLE_CONNECTIONS {
            match connect(*address).filter(|stream| stream.set_nonblocking(true).is_ok()) {
                Some(stream) => held.push(stream),
                None => tally.count(HELD, "no connection"),
            }
        }
        while !until.is_stopped() {
            let request = get("/v1/status");
            let reply = RawConnection::new(*address).send(&request);
            tally.bytes += request.len() as u64;
            let is_served = matches!(reply, Reply::Response { status: 200, .. });
            tally.require(is_served, "a new client was not served");
            reply
                .labels()
                .into_iter()
                .for_each(|response| tally.count("a new client's request", response));
            std::thread::sleep(INTERVAL);
        }
        for stream in &mut held {
            let is_open = poll_connection(stream) == ConnectionState::Open;
            tally.count(HELD, if is_open { OPEN } else { "connection closed" });
        }
        tally
    })
}

/// Keeps two slow requests open throughout the drill to measure the node's timeouts.
pub struct TimeoutMonitor {
    until: Arc<StopSignal>,
    thread: JoinHandle<Vec<String>>,
}

impl TimeoutMonitor {
    /// Starts monitoring the node at `address`. `max_duration` must exceed the drill's duration.
    pub fn start(address: SocketAddr, max_duration: Duration) -> Self {
        let until = Arc::new(StopSignal::new(max_duration));
        let seen = until.clone();
        let thread = std::thread::spawn(move || watch(address, &seen));
        Self { until, thread }
    }

    /// Stops monitoring and returns one note per request.
    pub fn finish(self) -> CliResult<Vec<String>> {
        self.until.stop();
        self.thread.join().map_err(|_| panicked())
    }
}

fn watch(address: SocketAddr, until: &StopSignal) -> Vec<String> {
    let begin = Instant::now();
    let opened = [false, true].map(|in_body| SlowRequest::open(address, in_body));
    let mut slow: Vec<SlowRequest> = opened.into_iter().flatten().collect();
    let mut seen = Vec::new();
    while !until.is_stopped() && !slow.is_empty() {
        std::thread::sleep(INTERVAL);
        let seconds = begin.elapsed().as_secs();
        slow.retain_mut(|slow| match slow.step() {
            Some(response) => {
                seen.push(format!("{}, never completed: after {seconds} s, {response}", slow.sent));
                false
            }
            None => true,
        });
    }
    let seconds = begin.elapsed().as_secs();
    let open = |slow: &SlowRequest| {
        format!("{}, never completed: still open when the drill ended after {seconds} s", slow.sent)
    };
    seen.extend(slow.iter().map(open));
    seen
}
