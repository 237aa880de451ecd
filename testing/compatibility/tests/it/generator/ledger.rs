//! A standalone node in this process, and a copy of its state from which transactions are built.

use kanjo_client::keys::{KeyFile, KeyStore, Protection};
use kanjo_client::{Client, Limits, ServiceClient, api::frames};
use kanjo_compatibility::connection;
use kanjo_node::clock::{Clock, Reading};
use kanjo_node::{Config, RunningNode};
use kanjo_store::disk::RealDisk;
use kanjo_types::genesis::Voter;
use kanjo_types::hash::{TAG_ITEM, digest};
use kanjo_types::passkey::SoftwarePasskey;
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::stored::{Entry, decode_block};
use kanjo_types::{Hash, KeySignature, PublicKey, SignedTransaction, codec};
use kanjo_zone_sim::Chain;
use kanjo_zone_sim::fixtures::{GOVERNOR, genesis, voter};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// 2025-01-01 00:00 UTC. A node does not continue a ledger that is dated in the future.
pub const START_MS: u64 = 1_735_689_600_000;

/// A clock that only the script advances.
pub struct ManualClock(pub AtomicU64);

impl Clock for ManualClock {
    fn read(&self) -> Reading {
        let time_ms = self.0.load(Ordering::Relaxed);
        Reading { wall_ms: time_ms, monotonic_ms: time_ms }
    }

    fn boot_id(&self) -> Option<String> {
        None
    }
}

fn seed(name: &str) -> [u8; 32] {
    digest(TAG_ITEM, &[name.as_bytes()]).0
}

/// Returns the key with this name, whose prefix selects its kind.
pub fn secret(name: &str) -> SecretKey {
    let kind = match name.split_once('-') {
        Some(("p256" | "passkey", _)) => KeyKind::P256,
        Some(("secp256k1", _)) => KeyKind::Secp256k1,
        _ => KeyKind::Ed25519,
    };
    SecretKey::from_seed(kind, seed(name)).unwrap()
}

fn passkey(name: &str) -> Option<SoftwarePasskey> {
    SoftwarePasskey::new(secret(name), "wallet.example").filter(|_| name.starts_with("passkey-"))
}

pub fn public(name: &str) -> PublicKey {
    passkey(name).map_or_else(|| secret(name).public(), |device| device.public())
}

pub fn sign(name: &str, position: u8, id: &Hash) -> KeySignature {
    match passkey(name) {
        Some(device) => device.sign(position, device.assertion(id)),
        None => KeySignature::new(position, secret(name).sign(id)),
    }
}

/// Stores the operator's key for the command line.
pub fn save_operator_key(work: &Path) {
    let seed = seed(GOVERNOR).into();
    let key = KeyFile::from_seed(GOVERNOR, KeyKind::Ed25519, &seed, Protection::Plain).unwrap();
    KeyStore::new(work.join("home/keys")).save(&key).unwrap();
}

pub struct Ledger {
    pub name: &'static str,
    pub node: RunningNode,
    pub client: Client,
    pub http: ServiceClient,
    /// It follows the node's blocks, and executes nothing.
    pub copy: Chain,
}

impl Ledger {
    /// Starts a ledger in which the `holders` have 10,000 VSM each.
    pub fn start(
        work: &Path,
        name: &'static str,
        holders: &[&str],
        clock: Arc<ManualClock>,
    ) -> Self {
        let holders: Vec<_> = holders.iter().map(|name| (*name, 10_000)).collect();
        let mut genesis = genesis(name, 1, "VSM", &holders);
        let voter = Voter { endpoint: None, ..voter(name, 0) };
        let (data, vote_secret) = (work.join("ledgers").join(name).join("node"), seed(&voter.name));
        (genesis.time_ms, genesis.voters) = (START_MS, vec![voter]);
        genesis.rules.replay_window_ms = 600_000;
        if name == "business" {
            genesis.cluster.finality = kanjo_types::quorum::FinalityMode::Byzantine;
        }
        std::fs::create_dir_all(data.parent().unwrap()).unwrap();
        kanjo_node::persist::data::create(&data, &genesis, vote_secret).unwrap();
        // It has the real time.
        std::fs::remove_file(data.join("clock")).ok();

        let mut config = Config::new(&data);
        (config.listen, config.binary_hash) = (([127, 0, 0, 1], 0).into(), Some(Hash::ZERO));
        // The log gets several segments, and the chain splits under the lightest load.
        (config.segment_bytes, config.sub_chains_max, config.split_rate) = (128 << 10, 4, 1);
        let node = kanjo_node::start_with(config, Arc::new(RealDisk), clock).unwrap();
        let (url, auth) = connection(&data);
        let client = Client::with_auth(&url, Limits::default(), &auth).unwrap();
        let http = ServiceClient::new(&url, Limits::default(), &auth).unwrap();
        Self { name, node, client, http, copy: Chain::new(genesis) }
    }

    /// Updates the copy until the node has run all due timers, and returns the new entries.
    pub fn catch_up(&mut self, now_ms: u64) -> Vec<Entry> {
        let mut entries = Vec::new();
        let is_behind = |copy: &Chain| {
            copy.blocks.len() as u64 <= self.node.height()
                || copy.ledger.next_due_ms().is_some_and(|due_ms| due_ms <= now_ms)
        };
        for _ in 0..100 {
            if !is_behind(&self.copy) {
                return entries;
            }
            let batch = self.client.feed_blocks(self.copy.blocks.len() as u64, 100).unwrap();
            for bytes in &batch.blocks {
                let block = decode_block(bytes, batch.chain).unwrap();
                self.copy.follow([&block]);
                entries.extend(block.entries);
            }
        }
        panic!("the node does not run its timers");
    }

    /// Submits transactions in one request, and returns the result code or the refusal of each.
    pub fn submit(&self, transactions: &[SignedTransaction]) -> Vec<String> {
        let mut bytes = Vec::new();
        transactions.iter().for_each(|it| frames::append(&codec::to_bytes(it), &mut bytes));
        let outcomes = self.client.submit_frames(&bytes).unwrap().outcomes;
        let code = |outcome| {
            let outcome = serde_json::json!(outcome);
            outcome["result"].as_str().map_or_else(|| outcome.to_string(), str::to_owned)
        };
        outcomes.iter().map(code).collect()
    }
}
