//! Meshes on loopback and a handler whose behaviour depends on the topic.

use bytes::Bytes;
use kanjo_transport::Rejection;
use kanjo_transport::mesh::{Limits, Mesh, MeshConfig, Peer};
use kanjo_transport::{BoxFuture, Bus, BusError, Handler, Topic, TransportKey};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

pub const CHAIN: [u8; 32] = [7; 32];
pub const SECOND: Duration = Duration::from_secs(1);

pub fn key(number: u16) -> TransportKey {
    TransportKey::from_private(&[number as u8 + 1; 32]).unwrap()
}

pub fn limits() -> Limits {
    Limits { ping_interval: Duration::from_millis(50), ..Limits::default() }
}

/// A handler that refuses on `Final`, never responds on `Transfer`, and echoes otherwise.
#[derive(Default)]
pub struct TestHandler {
    pub messages: Mutex<Vec<(u16, Topic, Bytes)>>,
    pub callers: Mutex<Vec<u16>>,
    pub hanging: Arc<AtomicUsize>,
    /// A call on `Votes` waits until this is the length of its body.
    pub released_length: tokio::sync::watch::Sender<Option<usize>>,
}

struct HangingCall(Arc<AtomicUsize>);

impl Drop for HangingCall {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Handler for TestHandler {
    fn call(
        &self,
        from: u16,
        topic: Topic,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Rejection>> {
        self.callers.lock().push(from);
        if topic == Topic::Transfer {
            self.hanging.fetch_add(1, Ordering::SeqCst);
            let hanging = HangingCall(Arc::clone(&self.hanging));
            return Box::pin(async move {
                let _asleep = hanging;
                std::future::pending().await
            });
        }
        let mut released = self.released_length.subscribe();
        Box::pin(async move {
            match topic {
                Topic::Final => Err(Rejection::new("not here")),
                Topic::Votes => {
                    released.wait_for(|length| *length == Some(body.len())).await.unwrap();
                    Ok(body)
                }
                _ => Ok(body),
            }
        })
    }

    fn message(&self, from: u16, topic: Topic, body: Bytes) {
        self.messages.lock().push((from, topic, body));
    }
}

pub struct Node {
    pub number: u16,
    pub mesh: Arc<Mesh>,
    pub handler: Arc<TestHandler>,
}

impl Node {
    pub async fn start(number: u16, limits: Limits) -> Self {
        Self::start_at(number, "127.0.0.1:0", limits, Vec::new()).await
    }

    pub async fn start_at(number: u16, listen: &str, limits: Limits, peers: Vec<Peer>) -> Self {
        let desk = Arc::new(TestHandler::default());
        let listen = listen.to_owned();
        let config =
            MeshConfig { chain: CHAIN, me: number, key: key(number), listen, peers, limits };
        let began = Instant::now();
        loop {
            // Another test's outbound connection may briefly occupy this port.
            match Mesh::start(config.clone(), Arc::clone(&desk) as Arc<dyn Handler>).await {
                Ok(mesh) => return Self { number, mesh, handler: desk },
                Err(error) => assert!(began.elapsed() < 20 * SECOND, "{error}"),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    pub fn peer(&self) -> Peer {
        let address = format!("localhost:{}", self.mesh.address().port());
        Peer { number: self.number, key: key(self.number).public(), address }
    }

    pub async fn call(
        &self,
        to: u16,
        topic: Topic,
        body: impl Into<Bytes>,
    ) -> Result<Bytes, BusError> {
        self.mesh.call(to, topic, body.into(), 10 * SECOND).await
    }

    pub fn connected(&self, to: u16) -> bool {
        self.mesh.peers().iter().any(|peer| peer.peer.number == to && peer.connected == [true; 3])
    }
}

/// Starts nodes 0 to `count` − 1 and waits until they are fully connected.
pub async fn nodes(count: u16, limits: Limits) -> Vec<Node> {
    let mut nodes = Vec::new();
    for number in 0..count {
        nodes.push(Node::start(number, limits.clone()).await);
    }
    let peers: Vec<Peer> = nodes.iter().map(Node::peer).collect();
    for node in &nodes {
        node.mesh.set_peers(peers.clone());
    }
    all_connected(&nodes).await;
    nodes
}

pub async fn all_connected(nodes: &[Node]) {
    for a in nodes {
        for b in nodes.iter().filter(|b| b.number != a.number) {
            until(|| a.connected(b.number)).await;
        }
    }
}

/// Waits until the condition holds. Panics after 20 seconds.
pub async fn until(holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < 20 * SECOND, "timed out waiting for the condition");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
