//! Test fixtures for finality: a small cluster with keys, a chain of blocks, and votes.

use super::{Action, Batch, ExecutedBlock, Finality, InitialState, Input, StepContext};
use bytes::Bytes;
use kanjo_consensus::entry::Content;
use kanjo_consensus::traits::CommittedEntry;
use kanjo_consensus::vote::SignedVote;
use kanjo_ledger::BlockContext;
use kanjo_ledger::block::chain::{Chain, ProposedEntry};
use kanjo_ledger::block::{genesis_block, roots};
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::merkle::Frontier;
use kanjo_types::block::{Vote, vote_digest};
use kanjo_types::genesis::{Cluster, GENESIS_VERSION, Rules, Voter, VoterEndpoint};
use kanjo_types::membership::{MemberKind, Membership, Notice, NoticeSignature, notice_digest};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::stored::{Block, encode_block};
use kanjo_types::{Certificate, Genesis, Hash, Header, PublicKey};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The term of every entry.
pub(super) const TERM: u64 = 4;
pub(super) const EXECUTORS: [MemberKind; 3] = [MemberKind::Executor; 3];
pub(crate) const WITH_WITNESS: [MemberKind; 3] =
    [MemberKind::Executor, MemberKind::Executor, MemberKind::Witness];

pub(super) fn key(member: u16) -> SecretKey {
    SecretKey::from_seed(KeyKind::Ed25519, [u8::try_from(member + 1).unwrap(); 32]).unwrap()
}

pub(crate) fn genesis(kinds: &[MemberKind]) -> Genesis {
    let voter = |(number, kind): (u16, &MemberKind)| {
        let PublicKey::Ed25519(vote_key) = key(number).public() else { unreachable!() };
        let address = format!("host-{number}:1");
        let api = format!("http://host-{number}");
        let endpoint = Some(VoterEndpoint { key: [9; 32], address, api, attestor: None });
        Voter { kind: *kind, endpoint, ..Voter::standalone(&format!("node-{number}"), vote_key) }
    };
    Genesis {
        version: GENESIS_VERSION,
        name: "test".to_owned(),
        time_ms: 5,
        rules: Rules {
            replay_window_ms: 60_000,
            idempotency_window_ms: 86_400_000,
            open_registration: false,
            open_tokens: false,
            contracts: None,
            operators: Vec::new(),
            quotas: kanjo_types::quota::Quotas::DEFAULT,
        },
        voters: (0..).zip(kinds).map(voter).collect(),
        cluster: Cluster::default(),
        users: Vec::new(),
        tokens: Vec::new(),
        wallets: Vec::new(),
    }
}

pub(super) fn vote(epoch: u64, voter: u16, height: u64, header: Hash) -> SignedVote {
    let answer = Hash([1; 32]);
    let signature = key(voter).sign(&vote_digest(epoch, height, &header, &answer));
    SignedVote { epoch, height, header, vote: Vote { voter, answer, signature } }
}

/// A minimal batch.
#[derive(Debug)]
pub(super) struct TestBatch {
    pub block: Option<ExecutedBlock>,
    pub barriers: Vec<u64>,
}

impl Batch for TestBatch {
    type Barrier = u64;

    fn block(&self) -> Option<ExecutedBlock> {
        self.block.clone()
    }

    fn take_barriers(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.barriers)
    }
}

pub(super) type TestAction = Action<TestBatch, u64>;

/// A block as its leader produced it.
#[derive(Clone)]
pub(super) struct TestBlock {
    pub header: Header,
    pub bytes: Bytes,
    pub proposer: u16,
}

impl TestBlock {
    pub(super) fn hash(&self) -> Hash {
        self.header.hash()
    }

    pub(super) fn height(&self) -> u64 {
        self.header.height
    }
}

/// One member's state machine, together with the leader's chain.
pub(super) struct Fixture {
    pub finality: Finality<TestBatch, u64>,
    pub context: StepContext,
    pub membership: Arc<Membership>,
    pub chain: Chain,
    pub genesis: Genesis,
}

pub(super) fn initial_state(me: u16, genesis: &Genesis) -> InitialState {
    let (block, ledger, _) = genesis_block(genesis);
    let membership: Arc<Membership> = ledger.membership().clone();
    let mut history = Frontier::default();
    history.push(block.header.hash());
    let vote = vote(0, 0, 0, block.header.hash()).vote;
    let certificate = Certificate { epoch: 0, votes: vec![vote] };
    let is_witness = !membership.member(me).unwrap().executes();
    InitialState {
        me,
        is_witness,
        binary_hash: Hash([5; 32]),
        last: SignedHeader { header: block.header, certificate },
        history,
        membership,
        governors: kanjo_types::governors::Governors::of(genesis),
        void: std::collections::BTreeSet::new(),
    }
}

impl Fixture {
    /// Creates a fixture whose genesis is final.
    pub(super) fn new(me: u16, kinds: &[MemberKind]) -> Self {
        let genesis = genesis(kinds);
        Self::with_state(initial_state(me, &genesis), genesis)
    }

    pub(super) fn with_state(initial_state: InitialState, genesis: Genesis) -> Self {
        Self {
            membership: initial_state.membership.clone(),
            chain: Chain::new(initial_state.last.header.clone(), initial_state.history.clone()),
            finality: Finality::new(initial_state),
            context: StepContext { now_ms: 0, persisted_to: 1, leading_term: 0 },
            genesis,
        }
    }

    pub(super) fn step(&mut self, input: Input<TestBatch, u64>) -> Vec<TestAction> {
        self.finality.step(input, self.context);
        std::iter::from_fn(|| self.finality.next_action()).collect()
    }

    /// Appends a block to the leader's chain.
    pub(super) fn next_block(&mut self, by: u16) -> TestBlock {
        let mut header = self.chain.empty(by);
        (header.transactions, header.state_root) = (1, Hash([by as u8 + 0x40; 32]));
        self.put(by, header, Vec::new())
    }

    fn put(
        &mut self,
        by: u16,
        header: Header,
        entries: Vec<kanjo_types::stored::Entry>,
    ) -> TestBlock {
        let offered = ProposedEntry {
            proposer: by,
            signature: &[2; 64],
            block: Some(&header),
            known_void: None,
        };
        assert_eq!(self.chain.append(offered).void, None);
        let certificate = Certificate { epoch: 0, votes: Vec::new() };
        let block = Block { header, certificate, entries, genesis_rows: Vec::new() };
        TestBlock { bytes: encode_block(&block).into(), header: block.header, proposer: by }
    }

    /// Appends a block in which member `leaves` leaves; also returns the resulting membership.
    pub(super) fn next_block_without(
        &mut self,
        by: u16,
        leaves: u16,
    ) -> (TestBlock, Arc<Membership>) {
        let notice = Notice::Leave { member: leaves };
        let digest = notice_digest(self.genesis.chain_id(), self.membership.epoch, &notice);
        let statement = NoticeSignature { member: leaves, signature: key(leaves).sign(&digest) };
        self.next_notice(by, notice, vec![statement])
    }

    /// Appends a block that records `notice`; also returns the resulting membership.
    pub(super) fn next_notice(
        &mut self,
        by: u16,
        notice: Notice,
        statements: Vec<NoticeSignature>,
    ) -> (TestBlock, Arc<Membership>) {
        let (_, mut ledger, _) = genesis_block(&self.genesis);
        let context = BlockContext { height: self.chain.height() + 1, time_ms: 5 };
        let entry = ledger.apply_notice(context, 0, notice, statements).unwrap();
        ledger.state_mut().end_block();
        let entries = vec![entry];
        let mut header = self.chain.empty(by);
        let roots = roots(&entries);
        (header.transactions, header.transactions_root) = (1, roots.transactions);
        (header.receipts_root, header.membership_hash) =
            (roots.receipts, ledger.membership().hash());
        (self.put(by, header, entries), ledger.membership().clone())
    }

    /// Appends a new leader's blank entry.
    pub(super) fn next_blank(&mut self, by: u16) -> CommittedEntry {
        let offered =
            ProposedEntry { proposer: by, signature: &[2; 64], block: None, known_void: None };
        let height = self.chain.append(offered).header.height;
        entry(height, by, Content::Blank)
    }

    pub(super) fn commit(&mut self, produced: &TestBlock) -> Vec<TestAction> {
        let entry =
            entry(produced.height(), produced.proposer, Content::Block(produced.bytes.clone()));
        self.step(Input::Committed(Box::new(entry), produced.height()))
    }

    pub(super) fn executed(&self, produced: &TestBlock, is_local: bool) -> ExecutedBlock {
        ExecutedBlock {
            height: produced.height(),
            hash: produced.hash(),
            bytes: if is_local { produced.bytes.clone() } else { Bytes::new() },
            is_local,
            membership: self.membership.clone(),
            difference: None,
        }
    }

    pub(super) fn seal(&mut self, block: Option<ExecutedBlock>) -> Vec<TestAction> {
        self.step(Input::Sealed(Box::new(TestBatch { block, barriers: Vec::new() })))
    }

    /// Reports a block as executed, whether it was produced locally or not.
    pub(super) fn execute(&mut self, produced: &TestBlock, is_local: bool) -> Vec<TestAction> {
        let block = self.executed(produced, is_local);
        self.seal(Some(block))
    }

    /// Delivers a member's vote for `header`.
    pub(super) fn vote(&mut self, voter: u16, height: u64, header: Hash) -> Vec<TestAction> {
        let epoch = self.membership.epoch;
        self.step(Input::Votes(vec![vote(epoch, voter, height, header)]))
    }
}

pub(super) fn entry(index: u64, proposer: u16, content: Content) -> CommittedEntry {
    CommittedEntry { index, term: TERM, proposer, signature: [2; 64], content }
}

/// Returns the height and epoch of each requested vote.
pub(super) fn requested_votes(actions: &[TestAction]) -> Vec<(u64, u64)> {
    let one = |action: &TestAction| match action {
        Action::SignVote { height, epoch, .. } => Some((*height, *epoch)),
        _ => None,
    };
    actions.iter().filter_map(one).collect()
}

/// An observable output: a final height, a released block, a released batch without a block, or a
/// tip advance.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Output {
    Final(u64),
    Block(u64),
    Blockless,
    AdvanceTip,
}

pub(super) fn outputs(actions: &[TestAction]) -> Vec<Output> {
    let one = |action: &TestAction| match action {
        Action::Final { signed } => Some(Output::Final(signed.header.height)),
        Action::Release { batch, is_newest: true } => {
            batch.block.as_ref().map(|block| Output::Block(block.height))
        }
        Action::Release { .. } => Some(Output::Blockless),
        Action::AdvanceTip { .. } => Some(Output::AdvanceTip),
        _ => None,
    };
    actions.iter().filter_map(one).collect()
}

/// Returns the void block of the rollback action, if there is such an action.
pub(super) fn rollback(actions: &[TestAction]) -> Option<Option<(u64, Hash)>> {
    actions.iter().find_map(|action| match action {
        Action::Rollback { void, .. } => Some(*void),
        _ => None,
    })
}

/// Returns `header` with a certificate signed by `voters`.
pub(super) fn certificate(epoch: u64, voters: &[u16], header: &Header) -> SignedHeader {
    let (height, hash) = (header.height, header.hash());
    let votes: BTreeMap<u16, Vote> =
        voters.iter().map(|voter| (*voter, vote(epoch, *voter, height, hash).vote)).collect();
    let certificate = Certificate { epoch, votes: votes.into_values().collect() };
    SignedHeader { header: header.clone(), certificate }
}
