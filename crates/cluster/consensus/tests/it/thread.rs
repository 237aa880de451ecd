//! Raft on a dedicated thread, with real files.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::too_many_lines,
    reason = "tests may panic"
)]

use bytes::Bytes;
use kanjo_consensus::bus::{BoxFuture, Bus, BusError, Topic};
use kanjo_consensus::entry::{Content, ENTRY_BYTES_MAX, EntryHead, Proposal};
use kanjo_consensus::log::LogParts;
use kanjo_consensus::raft::{ConsensusError, RaftConfig, RaftNode, RaftParts, Role};
use kanjo_consensus::traits::ProposalError;
use kanjo_consensus::traits::{
    CommittedEntry, ProposalCheck, ProposalRequest, ProposalSigner, ProposalSignerError, Sink,
};
use kanjo_store::disk::RealDisk;
use kanjo_store::log::{BlockLog, LogOptions};
use kanjo_types::block::{Certificate, HEADER_VERSION, Header};
use kanjo_types::hash::Hash;
use kanjo_types::id::ChainId;
use kanjo_types::stored::{Block, encode_block};
use openraft_rt_tokio::TokioRuntime;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

struct NoPeers;

impl Bus for NoPeers {
    fn call(
        &self,
        to: u16,
        _topic: Topic,
        _body: Bytes,
        _ttl: Duration,
    ) -> BoxFuture<'static, Result<Bytes, BusError>> {
        let why = "there are no peers".to_owned();
        Box::pin(async move { Err(BusError::Unreachable { to, why }) })
    }

    fn send(&self, _to: u16, _topic: Topic, _body: Bytes) {}

    fn publish(&self, _topic: Topic, _body: Bytes) {}
}

impl ProposalSigner for NoPeers {
    fn sign(
        &self,
        requests: Vec<ProposalRequest>,
    ) -> BoxFuture<'static, Result<Vec<[u8; 64]>, ProposalSignerError>> {
        Box::pin(async move { Ok(requests.iter().map(|_| [1; 64]).collect()) })
    }
}

impl ProposalCheck for NoPeers {
    fn accepts_time(&self, _time_ms: u64, _is_committed: bool) -> bool {
        true
    }

    fn check(&self, from: u16, _entry: &EntryHead) -> Result<(), ProposalError> {
        Err(ProposalError::UnknownProposer(from))
    }
}

#[derive(Default)]
struct Ledger(Mutex<Vec<CommittedEntry>>);

impl Sink for Ledger {
    fn committed(&self, entry: CommittedEntry) -> BoxFuture<'static, ()> {
        self.0.lock().unwrap().push(entry);
        Box::pin(async {})
    }
}

impl Ledger {
    /// Waits until the entry at `height` is committed.
    fn wait(&self, height: u64) {
        let until = Instant::now() + Duration::from_secs(30);
        while self.0.lock().unwrap().last().is_none_or(|entry| entry.index < height) {
            assert!(Instant::now() < until, "timed out waiting for a commit");
            std::thread::sleep(Duration::from_millis(2));
        }
    }
}

fn block(height: u64) -> Proposal {
    let header = Header {
        version: HEADER_VERSION,
        chain: ChainId(Hash([1; 32])),
        height,
        parents: vec![Hash([2; 32])],
        time_ms: height,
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
    };
    let hash = header.hash();
    let certificate = Certificate { epoch: 0, votes: Vec::new() };
    let block = Block { header, certificate, entries: Vec::new(), genesis_rows: Vec::new() };
    Proposal { header: hash, bytes: encode_block(&block).into() }
}

fn start(dir: &Path, applied: Option<u64>) -> (RaftNode<TokioRuntime>, Arc<Ledger>) {
    let (disk, ledger) = (Arc::new(RealDisk), Arc::new(Ledger::default()));
    let options = LogOptions { segment_bytes: 1 << 20, first_height: 0 };
    let (log, _) = BlockLog::open(disk.clone(), &dir.join("log"), [1; 32], options).unwrap();
    let parts = RaftParts {
        id: 0,
        genesis_voters: 1,
        applied,
        log: LogParts { log, dir: dir.to_owned(), disk },
        bus: Arc::new(NoPeers),
        signer: Arc::new(NoPeers),
        check: Arc::new(NoPeers),
        sink: ledger.clone(),
    };
    let engine = RaftNode::start_thread(RaftConfig::default(), parts).unwrap();
    engine.set_participation(kanjo_consensus::participation::Participation::Full);
    (engine, ledger)
}

#[test]
fn a_single_voter_commits_stops_and_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, ledger) = start(dir.path(), None);
    let caller = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    // Wait for the genesis and the first term's blank entry.
    ledger.wait(1);
    let state = engine.status();
    assert_eq!((state.role, state.leader, state.last_log), (Role::Leader, Some(0), Some(1)));
    caller.block_on(async {
        for height in 2..200 {
            engine.propose(state.term, height, block(height)).await.unwrap();
        }
        let other_term = engine.propose(state.term + 1, 200, block(200)).await;
        assert_eq!(other_term, Err(ConsensusError::NotLeader(None)));
        let bytes = vec![0; ENTRY_BYTES_MAX].into();
        let too_large =
            engine.propose(state.term, 200, Proposal { header: Hash::ZERO, bytes }).await;
        assert!(matches!(too_large, Err(ConsensusError::TooLarge { .. })));
    });
    ledger.wait(199);
    let first: Vec<CommittedEntry> = ledger.0.lock().unwrap().clone();
    assert!((0..200).eq(first.iter().map(|entry| entry.index)));
    caller.block_on(engine.stop());
    let stopped = caller.block_on(engine.propose(state.term, 200, block(200)));
    assert!(stopped.is_err());
    assert_eq!(engine.status().role, Role::Stopped);
    drop(engine);

    // The directory can be reopened, and committed entries above the applied height are
    // redelivered.
    let (engine, ledger) = start(dir.path(), Some(150));
    ledger.wait(200);
    let again: Vec<CommittedEntry> = ledger.0.lock().unwrap().clone();
    assert_eq!(again[..49], first[151..]);
    assert_eq!((again[49].index, &again[49].content), (200, &Content::Blank));
    assert!(again[49].term > state.term, "a restarted leader leads in a new term only");
    caller.block_on(engine.stop());
}

#[test]
fn a_state_beyond_the_log_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, _) = start(dir.path(), None);
    let caller = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    caller.block_on(engine.stop());
    let result = std::panic::catch_unwind(|| start(dir.path(), Some(1_000)));
    assert!(result.is_err(), "a log that ends below the state must be rejected");
}
