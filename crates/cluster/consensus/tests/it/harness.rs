//! An in-process cluster under simulated time: an in-memory bus with delay, loss and partitions,
//! disks that lose unsynced data, and sentinels that remember what they signed.

use bytes::Bytes;
use kanjo_consensus::bus::{BoxFuture, Bus, BusError, Topic};
use kanjo_consensus::entry::{Content, EntryHead, Proposal};
use kanjo_consensus::log::{LogParts, WriteMode};
use kanjo_consensus::raft::{RaftConfig, RaftNode, RaftParts, Role};
use kanjo_consensus::traits::ProposalError;
use kanjo_consensus::traits::{
    CommittedEntry, ProposalCheck, ProposalRequest, ProposalSigner, ProposalSignerError, Sink,
};
use kanjo_store::faults::FaultyDisk;
use kanjo_store::log::{BlockLog, LogOptions};
use kanjo_types::PublicKey;
use kanjo_types::block::{Certificate, HEADER_VERSION, Header, proposal_digest};
use kanjo_types::hash::Hash;
use kanjo_types::id::ChainId;
use kanjo_types::signature::{KeyKind, SecretKey, verify};
use kanjo_types::stored::{Block, encode_block};
use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub type R = SimRuntime;

pub fn chain() -> ChainId {
    ChainId(Hash([7; 32]))
}

pub fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

pub async fn sleep(duration: Duration) {
    R::sleep(duration).await;
}

/// Runs a test under simulated time.
pub fn simulate<F: Future<Output = ()>>(seed: u64, test: F) {
    SimRuntime::with_seed(seed).block_on(test);
}

/// The simulated network.
#[derive(Default)]
pub struct Net {
    nodes: Mutex<BTreeMap<u16, RaftNode<R>>>,
    /// Blocked (sender, receiver) pairs.
    cuts: Mutex<BTreeSet<(u16, u16)>>,
    /// On average one in this many messages is lost; 0 disables loss.
    pub loss: Mutex<u64>,
    count: Mutex<u64>,
    /// The one-way delay that every message has on top of its jitter.
    pub latency: Mutex<Duration>,
    /// A hook that decides what happens to each call on the `append` topic.
    pub append_fate: Mutex<Option<AppendFate>>,
    /// A hook that modifies messages in transit.
    pub tamper: Mutex<Option<Tamper>>,
    /// Proposal checks reject entries from this height on, as if the proposer were unknown.
    pub unknown_from: Mutex<Option<u64>>,
}

pub type Tamper = Box<dyn Fn(u16, u16, Topic, Bytes) -> Bytes + Send>;

/// Receives the target and the body of an append.
pub type AppendFate = Box<dyn FnMut(u16, &Bytes) -> Fate + Send>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Delivered,
    Delayed(Duration),
    RequestLost,
    ResponseLost,
}

impl Net {
    fn passes(&self, from: u16, to: u16) -> bool {
        let mut count = self.count.lock().unwrap();
        *count += 1;
        let loss = *self.loss.lock().unwrap();
        // Hash the counter so that losses cannot synchronise with the heartbeat period.
        let mixed = count.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40;
        let lost = loss > 0 && mixed.is_multiple_of(loss);
        !lost && !self.cuts.lock().unwrap().contains(&(from, to))
    }

    /// Returns a deterministic delay with some jitter.
    fn delay(&self) -> Duration {
        let count = *self.count.lock().unwrap();
        Duration::from_micros(200 + count * 7_919 % 400) + *self.latency.lock().unwrap()
    }

    pub fn cut(&self, from: u16, to: u16) {
        self.cuts.lock().unwrap().insert((from, to));
    }

    /// Partitions `node` from `others` in both directions.
    pub fn isolate(&self, node: u16, others: impl IntoIterator<Item = u16>) {
        for other in others {
            self.cut(node, other);
            self.cut(other, node);
        }
    }

    pub fn heal(&self) {
        self.cuts.lock().unwrap().clear();
    }
}

struct NodeBus {
    id: u16,
    net: Arc<Net>,
}

impl Bus for NodeBus {
    fn call(
        &self,
        to: u16,
        topic: Topic,
        body: Bytes,
        ttl: Duration,
    ) -> BoxFuture<'static, Result<Bytes, BusError>> {
        let (id, net) = (self.id, self.net.clone());
        let fate = match &mut *net.append_fate.lock().unwrap() {
            Some(decide) if topic == Topic::Append => decide(to, &body),
            _ => Fate::Delivered,
        };
        let call = async move {
            sleep(net.delay()).await;
            if let Fate::Delayed(delay) = fate {
                sleep(delay).await;
            }
            if !net.passes(id, to) || fate == Fate::RequestLost {
                return std::future::pending().await;
            }
            let body = match &*net.tamper.lock().unwrap() {
                Some(tamper) => tamper(id, to, topic, body),
                None => body,
            };
            let node = net.nodes.lock().unwrap().get(&to).cloned();
            let Some(node) = node else {
                return Err(BusError::Unreachable { to, why: "down".to_owned() });
            };
            let answer = node
                .handle(id, topic, body)
                .await
                .map_err(|error| BusError::Refused(error.to_string()));
            sleep(net.delay()).await;
            let arrives = net.passes(to, id) && fate != Fate::ResponseLost;
            if arrives { answer } else { std::future::pending().await }
        };
        Box::pin(async move { R::timeout(ttl, call).await.unwrap_or(Err(BusError::Timeout)) })
    }

    fn send(&self, to: u16, _topic: Topic, body: Bytes) {
        let (id, net) = (self.id, self.net.clone());
        drop(R::spawn(async move {
            sleep(net.delay()).await;
            let node = net.nodes.lock().unwrap().get(&to).cloned();
            if let Some(node) = node.filter(|_| net.passes(id, to)) {
                node.handle_message(id, body);
            }
        }));
    }

    fn publish(&self, _topic: Topic, _body: Bytes) {}
}

pub fn key(id: u16) -> SecretKey {
    let mut seed = [9; 32];
    seed[..2].copy_from_slice(&id.to_le_bytes());
    SecretKey::from_seed(KeyKind::Ed25519, seed).unwrap()
}

/// A sentinel stub that signs one content per (term, height) and survives node crashes.
pub struct Sentinel {
    key: SecretKey,
    signed: Mutex<BTreeMap<(u64, u64), Hash>>,
}

impl ProposalSigner for Sentinel {
    fn sign(
        &self,
        requests: Vec<ProposalRequest>,
    ) -> BoxFuture<'static, Result<Vec<[u8; 64]>, ProposalSignerError>> {
        let mut signed = self.signed.lock().unwrap();
        let mut signatures = Vec::new();
        for ProposalRequest { term, height, content } in requests {
            let before = *signed.entry((term, height)).or_insert(content);
            // An honest node never equivocates.
            assert_eq!(before, content, "two proposals for term {term}, height {height}");
            signatures.push(self.key.sign(&proposal_digest(chain(), term, height, &content)));
        }
        Box::pin(async move {
            sleep(Duration::from_micros(300)).await;
            Ok(signatures)
        })
    }
}

/// A proposal check that knows every member's key.
pub struct Members(Arc<Net>);

impl ProposalCheck for Members {
    fn accepts_time(&self, _time_ms: u64, _is_committed: bool) -> bool {
        true
    }

    fn check(&self, _from: u16, entry: &EntryHead) -> Result<(), ProposalError> {
        if self.0.unknown_from.lock().unwrap().is_some_and(|height| entry.index >= height) {
            return Err(ProposalError::UnknownProposer(entry.proposer));
        }
        let public: PublicKey = key(entry.proposer).public();
        let good = verify(&public, &entry.proposal(chain()), &entry.signature);
        good.then_some(())
            .ok_or(ProposalError::BadSignature { index: entry.index, proposer: entry.proposer })
    }
}

/// A node's state machine: the list of entries it has applied.
#[derive(Default)]
pub struct Ledger {
    pub entries: Mutex<Vec<CommittedEntry>>,
    /// Extra time taken to apply each entry.
    pub pause: Mutex<Duration>,
}

impl Sink for Ledger {
    fn committed(&self, entry: CommittedEntry) -> BoxFuture<'static, ()> {
        let mut entries = self.entries.lock().unwrap();
        assert_eq!(entry.index, entries.len() as u64, "in order, without gaps");
        entries.push(entry);
        Box::pin(sleep(Duration::from_micros(50) + *self.pause.lock().unwrap()))
    }
}

/// A node's persistent parts, plus its Raft instance while it is running.
pub struct Node {
    pub id: u16,
    pub disk: FaultyDisk,
    pub sentinel: Arc<Sentinel>,
    pub ledger: Arc<Ledger>,
    pub engine: Option<RaftNode<R>>,
}

pub struct Cluster {
    pub net: Arc<Net>,
    pub nodes: Vec<Node>,
    voters: u16,
}

pub fn open(disk: &FaultyDisk) -> LogParts {
    let (shared, dir) = (Arc::new(disk.clone()), Path::new("/node"));
    let options = LogOptions { segment_bytes: 1 << 20, first_height: 0 };
    let chain = chain().0.0;
    let (log, _) = BlockLog::open(shared.clone(), &dir.join("log"), chain, options).unwrap();
    LogParts { log, dir: dir.to_owned(), disk: shared }
}

pub fn config() -> RaftConfig {
    RaftConfig {
        heartbeat_ms: 20,
        election_min_ms: 100,
        election_max_ms: 200,
        write_mode: WriteMode::Task,
        ..RaftConfig::default()
    }
}

impl Cluster {
    /// Starts `voters` genesis voters and `others` nodes that are not members yet.
    pub async fn start(voters: u16, others: u16) -> Self {
        let net = Arc::new(Net::default());
        let node = |id: u16| Node {
            id,
            disk: FaultyDisk::new(u64::from(id)),
            sentinel: Arc::new(Sentinel { key: key(id), signed: Mutex::default() }),
            ledger: Arc::default(),
            engine: None,
        };
        let nodes = (0..voters + others).map(node).collect();
        let mut cluster = Self { net, nodes, voters };
        for id in 0..voters + others {
            cluster.start_node(id).await;
        }
        cluster
    }

    pub fn node(&self, id: u16) -> &Node {
        &self.nodes[usize::from(id)]
    }

    pub fn engine(&self, id: u16) -> &RaftNode<R> {
        self.node(id).engine.as_ref().expect("the node is running")
    }

    pub async fn start_node(&mut self, id: u16) {
        let node = &mut self.nodes[usize::from(id)];
        let applied = (node.ledger.entries.lock().unwrap().len() as u64).checked_sub(1);
        let parts = RaftParts {
            id,
            genesis_voters: self.voters,
            applied,
            log: open(&node.disk),
            bus: Arc::new(NodeBus { id, net: self.net.clone() }),
            signer: node.sentinel.clone(),
            check: Arc::new(Members(self.net.clone())),
            sink: node.ledger.clone(),
        };
        let engine = RaftNode::start(config(), parts).await.unwrap();
        engine.set_participation(kanjo_consensus::participation::Participation::Full);
        node.engine = Some(engine.clone());
        self.net.nodes.lock().unwrap().insert(id, engine);
    }

    /// Simulates a power failure in which the node's state loses its last `lost` applied entries.
    pub async fn crash(&mut self, id: u16, lost: usize) {
        self.net.nodes.lock().unwrap().remove(&id);
        let node = &mut self.nodes[usize::from(id)];
        node.disk = node.disk.crash(u64::from(id) + lost as u64);
        let old = node.engine.take().expect("the node is running");
        // Replace the ledger, so that late deliveries from the old instance are discarded.
        let mut entries = node.ledger.entries.lock().unwrap().clone();
        entries.truncate(entries.len().saturating_sub(lost));
        node.ledger = Arc::new(Ledger { entries: Mutex::new(entries), ..Ledger::default() });
        old.stop().await;
    }

    /// Stops a node cleanly and restarts it on the same files.
    pub async fn restart(&mut self, id: u16) {
        self.net.nodes.lock().unwrap().remove(&id);
        let engine = self.nodes[usize::from(id)].engine.take().expect("the node is running");
        engine.stop().await;
        self.start_node(id).await;
    }

    /// Waits until a leader has committed its whole log in its own term. Returns its id and term.
    pub async fn leader(&self) -> (u16, u64) {
        for _ in 0..2_000 {
            sleep(ms(5)).await;
            let up = self.nodes.iter().filter_map(|node| node.engine.as_ref());
            let leaders = up.filter(|engine| engine.status().role == Role::Leader);
            let Some(leader) = leaders.max_by_key(|engine| engine.status().term) else { continue };
            let state = leader.status();
            let own = state.last_log.and_then(|last| leader.log().entry(last).ok().flatten());
            if state.committed == state.last_log && own.is_some_and(|e| e.term() == state.term) {
                return (leader.id(), state.term);
            }
        }
        let states = self.nodes.iter().filter_map(|node| node.engine.as_ref());
        panic!("no leader was elected: {:#?}", states.map(RaftNode::status).collect::<Vec<_>>());
    }

    /// Waits until all running nodes have applied equally many entries, at least up to `height`.
    pub async fn converged(&self, height: u64) {
        let lengths = || {
            let up = self.nodes.iter().filter(|node| node.engine.is_some());
            up.map(|node| node.ledger.entries.lock().unwrap().len() as u64).collect::<BTreeSet<_>>()
        };
        for _ in 0..4_000 {
            let lengths = lengths();
            if lengths.len() == 1 && lengths.first() > Some(&height) {
                return;
            }
            sleep(ms(5)).await;
        }
        panic!("nodes did not converge: {:?}", lengths());
    }

    /// Asserts that all nodes agree on the entries they have applied. Returns the longest history.
    pub fn assert_agreement(&self) -> Vec<CommittedEntry> {
        let mut longest: Vec<CommittedEntry> = Vec::new();
        for node in &self.nodes {
            let entries = node.ledger.entries.lock().unwrap().clone();
            let common = entries.len().min(longest.len());
            assert_eq!(entries[..common], longest[..common], "node {} differs", node.id);
            if entries.len() > longest.len() {
                longest = entries;
            }
        }
        longest
    }

    pub async fn stop(&mut self) {
        self.net.nodes.lock().unwrap().clear();
        for node in &mut self.nodes {
            if let Some(engine) = node.engine.take() {
                engine.stop().await;
            }
        }
    }
}

pub fn header(height: u64, number: u64) -> Header {
    Header {
        version: HEADER_VERSION,
        chain: chain(),
        height,
        parents: vec![Hash([1; 32])],
        time_ms: number,
        producer: 0,
        transactions: 0,
        transactions_root: Hash::ZERO,
        receipts_root: Hash::ZERO,
        state_root: Hash::ZERO,
        history_root: Hash::ZERO,
        membership_hash: Hash::ZERO,
        fees: Vec::new(),
        supply: Vec::new(),
        sub_blocks: Vec::new(),
    }
}

/// Returns a block whose header carries `height` and an identifying `number`.
pub fn block(height: u64, number: u64) -> Proposal {
    let header = header(height, number);
    let hash = header.hash();
    let certificate = Certificate { epoch: 0, votes: Vec::new() };
    let block = Block { header, certificate, entries: Vec::new(), genesis_rows: Vec::new() };
    Proposal { header: hash, bytes: encode_block(&block).into() }
}

/// Returns the height and number in a block's header, or `None` for other entries.
pub fn height_and_number(entry: &CommittedEntry) -> Option<(u64, u64)> {
    let Content::Block(bytes) = &entry.content else { return None };
    let (header, _) = kanjo_types::stored::decode_head(bytes).unwrap();
    Some((header.height, header.time_ms))
}

/// Proposes blocks on the current leader until `count` more are committed, numbering them from the
/// counter `numbers`. Returns the numbers known to be committed.
pub async fn propose(cluster: &Cluster, count: u64, numbers: &mut u64) -> BTreeSet<u64> {
    let mut done = BTreeSet::new();
    while (done.len() as u64) < count {
        let (leader, term) = cluster.leader().await;
        let engine = cluster.engine(leader).clone();
        let mut height = engine.status().last_log.unwrap_or(0) + 1;
        while (done.len() as u64) < count {
            let window = 16.min(count - done.len() as u64);
            let mut wanted = Vec::new();
            for _ in 0..window {
                *numbers += 1;
                if engine.propose(term, height, block(height, *numbers)).await.is_err() {
                    break;
                }
                wanted.push((height, *numbers));
                height += 1;
            }
            let ledger = &cluster.node(leader).ledger;
            let have = |(height, number): &(u64, u64)| {
                let entries = ledger.entries.lock().unwrap();
                let entry = entries.get(usize::try_from(*height).unwrap());
                entry.is_some_and(|entry| height_and_number(entry) == Some((*height, *number)))
            };
            for _ in 0..100 {
                if wanted.iter().all(have) {
                    break;
                }
                sleep(ms(5)).await;
            }
            let before = done.len();
            done.extend(wanted.iter().filter(|wanted| have(wanted)).map(|(_, number)| *number));
            if done.len() - before < wanted.len() || wanted.is_empty() {
                break;
            }
        }
    }
    done
}
