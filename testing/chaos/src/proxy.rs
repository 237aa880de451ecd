//! Fault-injecting TCP proxy between nodes, with one listener per ordered pair.
//!
//! ```text
//!   node a ── dials ──▶ listener (a,b) ── dials ──▶ node b
//!              flow a→b: a's requests, and a's responses to b's requests
//!              flow b→a: the opposite direction, on the same connections
//! ```
//! Faults apply to a flow, so the network can fail in one direction only. As with TCP, bytes are
//! never lost while a connection stays open: they stall and arrive later. All connections of a flow
//! share its [`Link`], which is unlimited by default.

use crate::HarnessError;
use crate::workload::lock;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

/// Maximum bytes forwarded at once.
const CHUNK_BYTES: usize = 64 << 10;
/// Maximum chunks of one connection that are under way.
const CHUNKS_IN_FLIGHT: usize = 64;

/// The permanent limits of one direction between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// The time that a byte takes to arrive.
    pub latency: Duration,
    /// The bandwidth.
    pub bytes_per_second: NonZeroU32,
}

/// The network conditions of a flow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct NetworkConditions {
    /// Nothing is forwarded, but connections stay open.
    stalls: bool,
    /// Delay added to each chunk.
    delay: Duration,
    /// New connections are closed immediately.
    refuses: bool,
    /// A counter whose every change closes the existing connections.
    resets: u64,
    link: Option<Link>,
}

/// One direction of traffic between two nodes.
struct Flow {
    conditions: watch::Sender<NetworkConditions>,
    /// Whether to flip one bit of the next chunk.
    corrupts: AtomicBool,
    /// The time at which the link has sent all that it has accepted.
    busy_until: Mutex<Instant>,
}

impl Flow {
    fn new() -> Arc<Self> {
        let conditions = watch::Sender::new(NetworkConditions::default());
        let busy_until = Mutex::new(Instant::now());
        Arc::new(Self { conditions, corrupts: AtomicBool::new(false), busy_until })
    }

    /// Takes the link for `bytes`, and returns the time at which they arrive.
    fn transmit(&self, bytes: usize, link: Link) -> Instant {
        let mut busy_until = lock(&self.busy_until);
        let duration = Duration::from_secs(bytes as u64) / link.bytes_per_second.get();
        *busy_until = Instant::now().max(*busy_until) + duration;
        *busy_until + link.latency
    }
}

/// Flows by the node indices of sender and receiver.
type Flows = BTreeMap<(usize, usize), Arc<Flow>>;

/// The proxies for all connections of a cluster.
pub(crate) struct Network {
    flows: Flows,
    /// The proxy address through which one node reaches another.
    addresses: BTreeMap<(usize, usize), SocketAddr>,
    _runtime: Runtime,
}

impl Network {
    /// Starts a listener for every ordered pair of `nodes`, which are the real node-to-node
    /// addresses.
    pub(crate) fn start(nodes: &[SocketAddr]) -> Result<Self, HarnessError> {
        let fail = |error: std::io::Error| HarnessError::new("the network proxy", error);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("network")
            .enable_all()
            .build()
            .map_err(fail)?;
        let indices = 0..nodes.len();
        let pairs: Vec<(usize, usize)> = indices
            .clone()
            .flat_map(|from| indices.clone().map(move |to| (from, to)))
            .filter(|(from, to)| from != to)
            .collect();
        let flows: Flows = pairs.iter().map(|pair| (*pair, Flow::new())).collect();
        let mut addresses = BTreeMap::new();
        for (from, to) in pairs {
            let Some(target) = nodes.get(to).copied() else { continue };
            let (Some(outbound), Some(inbound)) = (flows.get(&(from, to)), flows.get(&(to, from)))
            else {
                continue;
            };
            let listener = runtime.block_on(TcpListener::bind(("127.0.0.1", 0))).map_err(fail)?;
            addresses.insert((from, to), listener.local_addr().map_err(fail)?);
            runtime.spawn(serve(listener, target, outbound.clone(), inbound.clone()));
        }
        Ok(Self { flows, addresses, _runtime: runtime })
    }

    /// Returns the address through which `from` reaches `to`.
    pub(crate) fn address(&self, from: usize, to: usize) -> Option<SocketAddr> {
        self.addresses.get(&(from, to)).copied()
    }

    fn change(&self, from: usize, to: usize, change: impl FnOnce(&mut NetworkConditions)) {
        if let Some(flow) = self.flows.get(&(from, to)) {
            flow.conditions.send_modify(change);
        }
    }

    /// Limits all flows. Healing does not undo this.
    pub(crate) fn limit(&self, link: Link) {
        for flow in self.flows.values() {
            flow.conditions.send_modify(|conditions| conditions.link = Some(link));
        }
    }

    /// Partitions two nodes: closes their connections and refuses new ones.
    pub(crate) fn partition(&self, one: usize, other: usize) {
        for (from, to) in [(one, other), (other, one)] {
            self.change(from, to, |conditions| {
                conditions.refuses = true;
                conditions.resets += 1;
            });
        }
    }

    /// Stalls the traffic from `from` to `to`.
    pub(crate) fn stall(&self, from: usize, to: usize) {
        self.change(from, to, |conditions| conditions.stalls = true);
    }

    /// Delays the traffic from `from` to `to`.
    pub(crate) fn delay(&self, from: usize, to: usize, delay: Duration) {
        self.change(from, to, |conditions| conditions.delay = delay);
    }

    /// Closes the connections between two nodes, but allows new ones.
    pub(crate) fn reset(&self, one: usize, other: usize) {
        self.change(one, other, |conditions| conditions.resets += 1);
    }

    /// Flips one bit in the next chunk from `from` to `to`.
    pub(crate) fn corrupt(&self, from: usize, to: usize) {
        if let Some(flow) = self.flows.get(&(from, to)) {
            flow.corrupts.store(true, Ordering::Release);
        }
    }

    /// Clears all faults.
    pub(crate) fn heal(&self) {
        for flow in self.flows.values() {
            flow.corrupts.store(false, Ordering::Release);
            flow.conditions.send_modify(|conditions| {
                let NetworkConditions { resets, link, .. } = *conditions;
                *conditions = NetworkConditions { resets, link, ..NetworkConditions::default() };
            });
        }
    }
}

async fn serve(listener: TcpListener, target: SocketAddr, outbound: Arc<Flow>, inbound: Arc<Flow>) {
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // Usually out of file descriptors. Other connections will close soon.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        if outbound.conditions.borrow().refuses {
            continue;
        }
        tokio::spawn(forward_connection(stream, target, outbound.clone(), inbound.clone()));
    }
}

/// Forwards one connection until either side or a fault closes it.
async fn forward_connection(
    stream: TcpStream,
    target: SocketAddr,
    outbound: Arc<Flow>,
    inbound: Arc<Flow>,
) {
    let (resets_there, resets_back) =
        (outbound.conditions.subscribe(), inbound.conditions.subscribe());
    let Ok(onward) = TcpStream::connect(target).await else { return };
    let _ = (stream.set_nodelay(true), onward.set_nodelay(true));
    let (from, answers_to) = stream.into_split();
    let (answers_from, to) = onward.into_split();
    tokio::select! {
        () = pump(from, to, &outbound) => {}
        () = pump(answers_from, answers_to, &inbound) => {}
        () = reset(resets_there) => {}
        () = reset(resets_back) => {}
    }
}

async fn reset(mut conditions: watch::Receiver<NetworkConditions>) {
    let at_first = conditions.borrow_and_update().resets;
    // An error means that the proxy is shutting down.
    let _ = conditions.wait_for(|now| now.resets != at_first).await;
}

/// Forwards one direction of a connection until it ends.
async fn pump(from: OwnedReadHalf, mut to: OwnedWriteHalf, flow: &Flow) {
    let (sender, mut in_flight) = mpsc::channel(CHUNKS_IN_FLIGHT);
    let deliver = async move {
        while let Some((arrival, bytes)) = in_flight.recv().await {
            if let Some(arrival) = arrival {
                tokio::time::sleep_until(arrival).await;
            }
            if to.write_all(Vec::as_slice(&bytes)).await.is_err() {
                return;
            }
        }
    };
    let accept = async {
        accept_chunks(from, sender, flow).await;
        // What is under way must still arrive.
        std::future::pending().await
    };
    tokio::select! {
        () = deliver => {}
        () = accept => {}
    }
}

/// Applies the faults to each chunk, and passes it on with the time of its arrival.
async fn accept_chunks(
    mut from: OwnedReadHalf,
    in_flight: mpsc::Sender<(Option<Instant>, Vec<u8>)>,
    flow: &Flow,
) {
    let mut conditions = flow.conditions.subscribe();
    let mut buffer = vec![0u8; CHUNK_BYTES];
    loop {
        let Ok(count) = from.read(&mut buffer).await else { return };
        let NetworkConditions { delay, link, .. } = *conditions.borrow_and_update();
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        // While stalled, nothing is read or forwarded, so the sender's buffers fill.
        if conditions.wait_for(|now| !now.stalls).await.is_err() || count == 0 {
            return;
        }
        let Some(bytes) = buffer.get_mut(..count) else { return };
        if flow.corrupts.swap(false, Ordering::AcqRel)
            && let Some(byte) = bytes.get_mut(count / 2)
        {
            *byte ^= 0x10;
        }
        let arrival = link.map(|link| flow.transmit(count, link));
        if in_flight.send((arrival, bytes.to_vec())).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};

    /// Starts an echo server that stands in for a node.
    fn echo() -> SocketAddr {
        let listener = std::net::TcpListener::bind(("127.0.0.1", 0)).expect("a port");
        let address = listener.local_addr().expect("an address");
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let Ok(mut stream) = stream else { return };
                std::thread::spawn(move || {
                    let mut bytes = [0u8; 64];
                    while let Ok(count @ 1..) = stream.read(&mut bytes) {
                        if stream.write_all(&bytes[..count]).is_err() {
                            return;
                        }
                    }
                });
            }
        });
        address
    }

    fn round_trip(stream: &mut std::net::TcpStream, text: &[u8]) -> std::io::Result<Vec<u8>> {
        stream.write_all(text)?;
        let mut answer = vec![0u8; text.len()];
        stream.read_exact(&mut answer)?;
        Ok(answer)
    }

    #[test]
    fn chunks_queue_for_the_bandwidth_but_not_for_the_latency() {
        let latency = Duration::from_secs(3_600);
        let link = Link { latency, bytes_per_second: NonZeroU32::new(10).expect("not zero") };
        let (flow, before) = (Flow::new(), Instant::now());
        let (first, second) = (flow.transmit(10_000, link), flow.transmit(50, link));
        assert!(first >= before + latency + Duration::from_secs(1_000));
        assert_eq!(second - first, Duration::from_secs(5));
    }

    #[test]
    fn a_stall_preserves_bytes_and_a_partition_closes_connections() {
        let network = Network::start(&[echo(), echo()]).expect("a network");
        network
            .limit(Link { latency: Duration::from_millis(1), bytes_per_second: NonZeroU32::MAX });
        let connect = || {
            let address = network.address(0, 1).expect("an address");
            let stream = std::net::TcpStream::connect(address).expect("a connection");
            let wait = Some(Duration::from_millis(200));
            stream.set_read_timeout(wait).expect("a timeout");
            stream
        };
        let mut stream = connect();
        assert_eq!(round_trip(&mut stream, b"one").expect("an answer"), b"one");
        // One-way stall: the request arrives, but the response does not.
        network.stall(1, 0);
        assert!(round_trip(&mut stream, b"two").is_err());
        network.heal();
        let mut late = [0u8; 3];
        stream.read_exact(&mut late).expect("stalled bytes arrive after healing");
        assert_eq!(&late, b"two");
        network.corrupt(0, 1);
        assert_ne!(round_trip(&mut stream, b"six").expect("an answer"), b"six");
        assert_eq!(round_trip(&mut stream, b"six").expect("an answer"), b"six");
        network.partition(0, 1);
        assert!(round_trip(&mut stream, b"ten").is_err());
        assert!(round_trip(&mut connect(), b"ten").is_err());
        network.heal();
        assert_eq!(round_trip(&mut connect(), b"ten").expect("an answer"), b"ten");
    }
}
