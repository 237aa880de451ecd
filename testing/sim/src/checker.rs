//! Invariant checker. It observes every final height of every correct member, every vote, and every
//! response to a client.
//!
//! # Invariants checked
//! - No height has two certificates for different headers, on any member.
//! - Every certificate verifies from the genesis, across all membership changes.
//! - No certificate is below the quorum floor of the genesis, unless governors lowered it.
//! - Every acknowledged transaction is, and stays, in a certified block at the reported position
//!   and with the reported result.
//! - Replicas are identical: each member's own state root equals that of the certified header,
//!   whatever the size of its cache.
//! - Balances add up to the supply, and payments among the accounts preserve their total.
//! - A wallet proof verifies from the genesis alone.
//! - The invariants about [time](crate::clocks).

use crate::fixtures::{self, INITIAL_BALANCE, TOKEN};
use crate::member::Member;
use crate::proofs;
use crate::trace::Trace;
use bytes::Bytes;
use kanjo_consensus::vote::SignedVote;
use kanjo_ledger::block::{genesis_block, membership_proof};
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::proof::MembershipProof;
use kanjo_proof::{LightClient, TrustPolicy};
use kanjo_types::stored::{Block, Row, decode_block};
use kanjo_types::{Genesis, Hash, Record, ResultCode, TransactionId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Votes by voter and signature, so that a forged one cannot hide a real one.
type VoteSet = BTreeMap<(u16, [u8; 64]), SignedVote>;

/// Maximum number of violations recorded per run.
const VIOLATIONS_MAX: usize = 16;

/// The height, position and result of a recorded transaction.
pub type Inclusion = (u64, u32, ResultCode);

struct State {
    light_client: Option<LightClient>,
    /// Header hashes of all final heights.
    final_hashes: Vec<Hash>,
    /// The blocks of all final heights, which the workload follows.
    blocks: Vec<Block>,
    recorded: BTreeMap<TransactionId, Inclusion>,
    /// Every row version by hash, for building proofs.
    records: BTreeMap<Hash, Record>,
    memberships: Vec<MembershipProof>,
    votes: BTreeMap<u64, BTreeMap<Hash, VoteSet>>,
    acknowledged: BTreeMap<TransactionId, Inclusion>,
    /// Transactions whose clients gave up after a "not accepted" response.
    not_accepted: BTreeSet<TransactionId>,
    proofs: u64,
    /// What every certificate and proof must meet.
    policy: TrustPolicy,
    violations: Vec<String>,
}

/// The invariant checker. See the [module](self).
pub struct InvariantChecker {
    genesis: Genesis,
    genesis_floor: kanjo_types::quorum::Quorum,
    trace: Arc<Trace>,
    state: Mutex<State>,
}

impl InvariantChecker {
    /// Creates a checker for the ledger defined by `genesis`.
    #[must_use]
    pub fn new(genesis: Genesis, trace: Arc<Trace>) -> Self {
        let (block, _, _) = genesis_block(&genesis);
        let light_client = LightClient::new(&genesis).ok();
        let mut state = State {
            light_client,
            final_hashes: Vec::new(),
            blocks: Vec::new(),
            recorded: BTreeMap::new(),
            records: BTreeMap::new(),
            memberships: Vec::new(),
            votes: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
            not_accepted: BTreeSet::new(),
            proofs: 0,
            policy: TrustPolicy::default(),
            violations: Vec::new(),
        };
        state.record_rows(&block.genesis_rows);
        let genesis_floor = kanjo_types::Membership::from_genesis(&genesis).rules.floor;
        Self { genesis, genesis_floor, trace, state: Mutex::new(state) }
    }

    pub(crate) fn trace(&self) -> Arc<Trace> {
        self.trace.clone()
    }

    /// Records an invariant violation.
    pub fn report_violation(&self, text: String) {
        self.state.lock().report_violation(&self.trace, text);
    }

    /// Records a violation by `member`, unless it is Byzantine.
    pub fn report_violation_by(&self, member: &Member, text: String) {
        if member.byzantine.is_none() {
            self.report_violation(format!("n{}: {text}", member.me));
        }
    }

    /// Returns all violations so far.
    #[must_use]
    pub fn violations(&self) -> Vec<String> {
        self.state.lock().violations.clone()
    }

    /// Returns the lowest height that is not final on any correct member.
    #[must_use]
    pub fn next_final(&self) -> u64 {
        self.state.lock().final_hashes.len() as u64
    }

    /// Returns the final blocks from `height` on.
    pub(crate) fn blocks_from(&self, height: usize) -> Vec<Block> {
        self.state.lock().blocks.iter().skip(height).cloned().collect()
    }

    /// Returns the numbers of acknowledged transactions and of verified proofs.
    #[must_use]
    pub fn counts(&self) -> (u64, u64) {
        let state = self.state.lock();
        (state.acknowledged.len() as u64, state.proofs)
    }

    /// Returns the latest certified membership.
    #[must_use]
    pub fn membership(&self) -> Option<Arc<kanjo_types::Membership>> {
        let state = self.state.lock();
        let light_client = state.light_client.as_ref()?;
        light_client.membership(light_client.epoch()).cloned()
    }

    /// Accepts certificates with a single signer from now on. Returns `false` if it already did.
    pub(crate) fn permit_low_floor(&self) -> bool {
        self.state.lock().policy.min_signers.replace(1).is_none()
    }

    /// Returns, for each height and each header that got votes there, the voters and whether they
    /// are a quorum.
    pub(crate) fn tallies(&self) -> Vec<Vec<(BTreeSet<u16>, bool)>> {
        let state = self.state.lock();
        let heights = state.votes.iter().map(|(height, headers)| {
            let tallies = headers.iter().map(|(header, votes)| {
                (votes.keys().map(|key| key.0).collect(), state.has_quorum(*height, header, votes))
            });
            tallies.collect()
        });
        heights.collect()
    }

    /// Records votes as they are sent.
    pub(crate) fn record_votes(&self, votes: &[SignedVote]) {
        let mut state = self.state.lock();
        for vote in votes {
            let headers = state.votes.entry(vote.height).or_default();
            headers
                .entry(vote.header)
                .or_default()
                .insert((vote.vote.voter, vote.vote.signature), *vote);
        }
    }

    /// Checks a height that became final on `member`. `block` is its log's block at that height,
    /// and `computed` the root of its own state trees.
    pub(crate) fn check_final_height(
        &self,
        member: &Member,
        signed: &SignedHeader,
        block: Option<&Bytes>,
        computed: Option<Hash>,
    ) {
        let (height, hash) = (signed.header.height, signed.header.hash());
        member.log(format!("final {height} {hash} by {} votes", signed.certificate.votes.len()));
        if member.byzantine.is_some() {
            return;
        }
        let me = member.me;
        let mut state = self.state.lock();
        if computed.is_some_and(|computed| computed != signed.header.state_root) {
            let text =
                format!("n{me}: state differs from the header it released at height {height}");
            state.report_violation(&self.trace, text);
        }
        let checked = state.light_client.as_ref().map(|light_client| light_client.check(signed));
        if let Some(Ok(at)) = &checked
            && !at.signers.count().meets(state.policy.required(self.genesis_floor))
        {
            let text = format!("n{me}: certificate of height {height} is below the genesis floor");
            state.report_violation(&self.trace, text);
        }
        if let Some(Err(error)) = checked {
            let text = format!("n{me}: certificate of height {height} does not verify: {error}");
            state.report_violation(&self.trace, text);
        }
        let known = usize::try_from(height).ok().and_then(|at| state.final_hashes.get(at).copied());
        match known {
            Some(known) if known == hash => {}
            Some(known) => {
                let text = format!("two final headers at height {height}: {known}, n{me}: {hash}");
                state.report_violation(&self.trace, text);
            }
            None if height == state.final_hashes.len() as u64 => {
                state.final_hashes.push(hash);
                let block =
                    block.and_then(|bytes| decode_block(bytes, self.genesis.chain_id()).ok());
                let SignedHeader { header, certificate } = signed.clone();
                let block = match block {
                    Some(block) => Block { certificate, ..block },
                    None => {
                        Block { header, certificate, entries: Vec::new(), genesis_rows: Vec::new() }
                    }
                };
                if !block.entries.is_empty() {
                    state.record_block(&self.trace, &block);
                }
                state.blocks.push(block);
            }
            None => {
                let text = format!("n{me} released height {height} but skipped earlier heights");
                state.report_violation(&self.trace, text);
            }
        }
    }

    /// Checks the outcome that was acknowledged to a client.
    pub fn acknowledged(&self, id: TransactionId, inclusion: Inclusion) {
        let mut state = self.state.lock();
        let recorded = state.recorded.get(&id).copied();
        if recorded != Some(inclusion) {
            let text = format!(
                "acknowledged {id} at {inclusion:?}, but the certified position is {recorded:?}"
            );
            state.report_violation(&self.trace, text);
        }
        if state.acknowledged.insert(id, inclusion).is_some_and(|before| before != inclusion) {
            state.report_violation(&self.trace, format!("{id} was acknowledged at two positions"));
        }
    }

    /// Records that a client gave up after its transaction was reported as not accepted.
    pub fn not_accepted(&self, id: TransactionId) {
        self.state.lock().not_accepted.insert(id);
    }

    /// Returns where a transaction is recorded, if it is in a final block.
    #[must_use]
    pub fn inclusion_of(&self, id: TransactionId) -> Option<Inclusion> {
        self.state.lock().recorded.get(&id).copied()
    }

    /// Audits the supply and verifies a wallet proof on `member`, provided that its replica is
    /// exactly at its last final height.
    pub fn audit_member(&self, member: &Member, account: u64, accounts: u64) {
        let next = member.next_final();
        if member.byzantine.is_some() || member.is_witness || next == 0 || !member.is_alive() {
            return;
        }
        // The member itself is to find the damage.
        if !member.store.is_damaged() {
            member.guard(|| self.audit_state(member, next - 1, account, accounts));
        }
    }

    fn audit_state(&self, member: &Member, height: u64, account: u64, accounts: u64) {
        let (ledger, sealer) = (member.ledger.read(), member.sealer.lock());
        if *member.executed_height.lock() != Some(height) || sealer.last.header.height != height {
            return;
        }
        if let Err(error) = ledger.audit_supply() {
            self.report_violation(format!("n{} at height {height}: {error}", member.me));
        }
        let balance = |account| {
            let wallet = fixtures::wallet(&self.genesis, account)?;
            Some(ledger.states().get(&(wallet, TOKEN))?.balance.0)
        };
        let circulating: u128 = (0..accounts).filter_map(balance).sum();
        if circulating != INITIAL_BALANCE * u128::from(accounts) {
            self.report_violation(format!(
                "n{} at height {height}: wrong total balance {circulating}",
                member.me
            ));
        }
        let Some(signed) = member.final_header(height) else { return };
        let mut state = self.state.lock();
        let proven = proofs::check_wallet(
            &self.genesis,
            &state.policy,
            &ledger,
            &sealer.trees,
            &signed,
            &state.memberships,
            &state.records,
            account,
        );
        match proven {
            Ok(()) => state.proofs += 1,
            Err(error) => {
                let text =
                    format!("n{} at height {height}: wallet proof failed: {error}", member.me);
                state.report_violation(&self.trace, text);
            }
        }
    }

    /// Runs the final checks: conflicting quorums among all votes ever sent, lost acknowledged
    /// transactions, and recorded transactions that were reported as not accepted.
    pub fn finish(&self) {
        let mut state = self.state.lock();
        let mut violations = Vec::new();
        for (height, headers) in state.votes.iter().filter(|(_, headers)| headers.len() > 1) {
            let certified =
                headers.iter().filter(|(header, votes)| state.has_quorum(*height, header, votes));
            let certified: Vec<&Hash> = certified.map(|(header, _)| header).collect();
            if certified.len() > 1 {
                violations.push(format!("votes for two certificates at height {height}"));
            }
        }
        for (id, inclusion) in &state.acknowledged {
            if state.recorded.get(id) != Some(inclusion) {
                violations.push(format!("acknowledged {id} at {inclusion:?} is lost"));
            }
        }
        let happened = state.not_accepted.iter().filter(|id| state.recorded.contains_key(id));
        violations.extend(
            happened.map(|id| format!("{id} was reported as not accepted, but was recorded")),
        );
        violations.into_iter().for_each(|text| state.report_violation(&self.trace, text));
    }
}

impl State {
    fn report_violation(&mut self, trace: &Trace, text: String) {
        trace.record(format!("VIOLATION {text}"));
        if self.violations.len() < VIOLATIONS_MAX && !self.violations.contains(&text) {
            self.violations.push(text);
        }
    }

    fn record_rows(&mut self, rows: &[Row]) {
        self.records.extend(rows.iter().map(|row| (row.hash, row.record.clone())));
    }

    fn record_block(&mut self, trace: &Trace, block: &Block) {
        let height = block.header.height;
        if let Some(text) = crate::clocks::violation(block) {
            self.report_violation(trace, text);
        }
        for (position, entry) in (0u32..).zip(&block.entries) {
            let inclusion = (height, position, entry.result);
            if self.recorded.insert(entry.record.id, inclusion).is_some() {
                self.report_violation(trace, format!("{} was recorded twice", entry.record.id));
            }
            self.record_rows(&entry.rows);
        }
        let Some(proof) = membership_proof(block) else { return };
        if let Some(Err(error)) =
            self.light_client.as_mut().map(|light_client| light_client.advance(&proof))
        {
            self.report_violation(
                trace,
                format!("the membership created at {height} does not verify: {error}"),
            );
        }
        self.memberships.push(proof);
    }

    fn has_quorum(&self, height: u64, header: &Hash, votes: &VoteSet) -> bool {
        let Some(light_client) = &self.light_client else { return false };
        let epochs: BTreeSet<u64> = votes.values().map(|vote| vote.epoch).collect();
        epochs.into_iter().any(|epoch| {
            let Some(membership) = light_client.membership(epoch) else { return false };
            let of_epoch = votes.values().filter(|vote| vote.epoch == epoch);
            let good =
                of_epoch.filter(|vote| membership.check_vote(height, header, &vote.vote).is_ok());
            let good: BTreeSet<u16> = good.map(|vote| vote.vote.voter).collect();
            membership.is_quorum(|voter| good.contains(&voter))
        })
    }
}
