//! A small ledger fixture for this crate's unit tests: each user has one key, and each call
//! produces one block.

use crate::block::{genesis_block, roots};
use crate::ops::money::reversal::inclusion;
use crate::{BlockContext, Ledger, prepare_value, verify_one};
use kanjo_types::block::{Certificate, HEADER_VERSION, Header};
use kanjo_types::genesis::{Cluster, GENESIS_VERSION, GenesisUser, GenesisWallet, Rules, Voter};
use kanjo_types::money::{ActionRequest, AdminAction, Grant, Reason, ReversalEvidence, Role};
use kanjo_types::policy::Policy;
use kanjo_types::quota::{QUOTA_MAX, Quotas};
use kanjo_types::record::auxiliary::ActionRecord;
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::stored::{Block, Entry};
use kanjo_types::transaction::CreateToken;
use kanjo_types::{
    Access, Amount, Genesis, Hash, KeySignature, Operation, Record, ResultCode, SignedTransaction,
    TokenId, TransactionBody, TransactionId, UserId, WalletId,
};
use std::collections::BTreeMap;

pub(crate) const START_MS: u64 = 1_700_000_000_000;
/// The token under test, issued by `bank`.
pub(crate) const TOKEN: TokenId = TokenId(1);

fn key(name: &str) -> SecretKey {
    let mut seed = [7u8; 32];
    seed.iter_mut().zip(name.bytes()).for_each(|(to, from)| *to = from);
    SecretKey::from_seed(KeyKind::Ed25519, seed).expect("valid seed")
}

/// Builds the order for an action. `expires_ms` matters only if the action becomes a proposal.
pub(crate) fn order(action: AdminAction, expires_ms: u64) -> Box<ActionRequest> {
    let reason = Reason { code: "COURT_ORDER".to_owned(), reference: String::new() };
    Box::new(ActionRequest { action, reason, expires_ms })
}

/// Returns the action that a transaction recorded.
pub(crate) fn action_of(entry: &Entry) -> ActionRecord {
    let mut actions = entry.rows.iter().filter_map(|row| match &row.record {
        Record::Action(action) => Some((**action).clone()),
        _ => None,
    });
    actions.next().expect("an action")
}

pub(crate) struct TestLedger {
    pub ledger: Ledger,
    pub time_ms: u64,
    pub blocks: Vec<Block>,
    salt: u64,
}

impl TestLedger {
    /// Returns a genesis whose users have one wallet each.
    pub(crate) fn genesis(names: &[&str]) -> Genesis {
        let user = |name: &&str| GenesisUser {
            name: (*name).to_owned(),
            access: Access::Single(key(name).public()),
        };
        let wallet = |name: &&str| GenesisWallet {
            owner: (*name).to_owned(),
            number: 0,
            balances: BTreeMap::new(),
        };
        let genesis = Genesis {
            version: GENESIS_VERSION,
            name: "test".to_owned(),
            time_ms: START_MS,
            rules: Rules {
                replay_window_ms: 60_000,
                idempotency_window_ms: 86_400_000,
                open_registration: false,
                open_tokens: true,
                contracts: None,
                operators: Vec::new(),
                quotas: Quotas { wallets: QUOTA_MAX, ..Quotas::DEFAULT },
            },
            voters: vec![Voter::standalone("v", [1; 32])],
            cluster: Cluster::default(),
            users: names.iter().map(user).collect(),
            tokens: Vec::new(),
            wallets: names.iter().map(wallet).collect(),
        };
        genesis.check().expect("a good genesis");
        genesis
    }

    /// Creates the users with one wallet each, and the token with `policy`. `bank` holds all of its
    /// roles.
    pub(crate) fn new(names: &[&str], policy: Policy) -> Self {
        let (block, ledger, _) = genesis_block(&Self::genesis(names));
        let blocks = vec![block];
        let mut bench = Self { ledger, time_ms: START_MS, blocks, salt: 0 };
        let create = Operation::CreateToken(CreateToken {
            symbol: "JPY".to_owned(),
            name: "yen".to_owned(),
            decimals: 0,
            issuer: bench.user("bank"),
            policy: Box::new(policy),
            grants: Vec::new(),
        });
        bench.run_ok(&["bank"], vec![create]);
        bench
    }

    pub(crate) fn user(&self, name: &str) -> UserId {
        UserId::derive(self.ledger.chain(), &Access::Single(key(name).public()), 0)
    }

    pub(crate) fn wallet(&self, name: &str) -> WalletId {
        WalletId::derive(self.ledger.chain(), self.user(name), 0)
    }

    pub(crate) fn balance(&self, name: &str) -> u128 {
        self.ledger.states().get(&(self.wallet(name), TOKEN)).map_or(0, |row| row.balance.0)
    }

    fn header(&self, height: u64) -> Hash {
        self.blocks[usize::try_from(height).expect("small")].header.hash()
    }

    fn sign(&mut self, signers: &[&str], operations: Vec<Operation>) -> SignedTransaction {
        self.salt += 1;
        let mut parties: Vec<(UserId, &str)> =
            signers[1..].iter().map(|name| (self.user(name), *name)).collect();
        parties.sort_unstable();
        let mut all = operations;
        if !parties.is_empty() {
            let users = parties.iter().map(|(user, _)| *user).collect();
            all.insert(0, Operation::Parties { users });
        }
        let body = TransactionBody {
            version: 1,
            chain: self.ledger.chain(),
            author: self.user(signers[0]),
            valid_until_ms: self.time_ms + 60_000,
            salt: self.salt,
            operations: all,
            idempotency_key: None,
        };
        let digest = body.id().0;
        let names = signers[..1].iter().copied().chain(parties.iter().map(|(_, name)| *name));
        let signatures = (0u8..)
            .zip(names)
            .map(|(position, name)| KeySignature::new(position, key(name).sign(&digest)))
            .collect();
        SignedTransaction { body, signatures }
    }

    /// Advances the time by one millisecond and executes one transaction in a block of its own.
    pub(crate) fn run(&mut self, signers: &[&str], operations: Vec<Operation>) -> Entry {
        self.time_ms += 1;
        let signed = self.sign(signers, operations);
        let prepared = prepare_value(&signed, self.ledger.chain()).expect("well formed");
        let keys = self.ledger.author_keys(prepared.transaction());
        let mut verified = verify_one(prepared, keys).expect("verifies");
        let wanted = verified.required_header_heights().into_iter();
        let below = self.blocks.len() as u64;
        let headers = wanted.filter(|height| *height < below);
        let headers = headers.map(|height| (height, self.header(height))).collect();
        verified.set_headers(headers);
        let context = BlockContext { height: below, time_ms: self.time_ms };
        self.ledger.state_mut().begin_block(context);
        let entry = self.ledger.execute(context, 0, &verified).expect("recorded");
        self.close(context, vec![entry.clone()]);
        entry
    }

    /// Runs the timers that are due, in a block of their own.
    pub(crate) fn run_timers(&mut self) -> Vec<Entry> {
        let height = self.blocks.len() as u64;
        let context = BlockContext { height, time_ms: self.time_ms };
        self.ledger.state_mut().begin_block(context);
        let entries = self.ledger.run_timers(context);
        self.close(context, entries.clone());
        entries
    }

    fn close(&mut self, context: BlockContext, entries: Vec<Entry>) {
        let effects = self.ledger.state_mut().end_block();
        self.ledger.audit_supply().expect("adds up");
        let roots = roots(&entries);
        let header = Header {
            version: HEADER_VERSION,
            chain: self.ledger.chain(),
            height: context.height,
            parents: vec![self.header(context.height - 1)],
            time_ms: self.time_ms,
            producer: 0,
            transactions: u32::try_from(entries.len()).expect("few"),
            transactions_root: roots.transactions,
            receipts_root: roots.receipts,
            state_root: Hash::ZERO,
            history_root: Hash::ZERO,
            membership_hash: Hash::ZERO,
            fees: effects.fees,
            supply: effects.supply,
            sub_blocks: Vec::new(),
        };
        let certificate = Certificate::no_votes();
        self.blocks.push(Block { header, certificate, entries, genesis_rows: Vec::new() });
    }

    /// Like [`TestLedger::run`], but asserts success and returns the transaction id.
    pub(crate) fn run_ok(&mut self, signers: &[&str], operations: Vec<Operation>) -> TransactionId {
        let entry = self.run(signers, operations);
        assert_eq!(entry.result, ResultCode::Ok, "operation {:?}", entry.failed_operation);
        entry.record.id
    }

    pub(crate) fn issue(&mut self, to: &str, amount: u128) -> TransactionId {
        let (to, amount) = (self.wallet(to), Amount(amount));
        self.run_ok(&["bank"], vec![Operation::Issue { token: TOKEN, to, amount }])
    }

    pub(crate) fn pay(&mut self, from: &str, to: &str, amount: u128) -> TransactionId {
        let transfer = self.transfer(from, to, amount);
        self.run_ok(&[from], vec![transfer])
    }

    pub(crate) fn transfer(&self, from: &str, to: &str, amount: u128) -> Operation {
        Operation::Transfer {
            token: TOKEN,
            from: self.wallet(from),
            to: self.wallet(to),
            amount: Amount(amount),
            reference: String::new(),
        }
    }

    pub(crate) fn grant(&self, role: Role, names: &[&str], threshold: u8) -> Grant {
        let mut holders: Vec<UserId> = names.iter().map(|name| self.user(name)).collect();
        holders.sort_unstable();
        Grant { role, holders, threshold }
    }

    /// Proposes an action without a reversal proof. A proposal expires after ten milliseconds.
    pub(crate) fn order(&mut self, signers: &[&str], action: AdminAction) -> Entry {
        let order = order(action, self.time_ms + 10);
        self.run(signers, vec![Operation::Action { request: order, evidence: Vec::new() }])
    }

    pub(crate) fn evidence(&self, id: TransactionId) -> ReversalEvidence {
        let holds = |block: &&Block| block.entries.iter().any(|entry| entry.record.id == id);
        let block = self.blocks.iter().find(holds).expect("recorded");
        let position = block.entries.iter().position(|entry| entry.record.id == id);
        let position = u32::try_from(position.expect("found")).expect("small");
        inclusion::build(&block.header, &block.entries, position).expect("evidence")
    }

    pub(crate) fn evidence_of(&self, ids: &[TransactionId]) -> Vec<ReversalEvidence> {
        ids.iter().map(|id| self.evidence(*id)).collect()
    }
}
