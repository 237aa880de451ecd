//! A ledger with one node, and what its operator and other users do beside the manager.

use super::{App, now_ms};
use kanjo_api::{SubmitOutcome, TokenView};
use kanjo_auth::{AuthDir, LocalApi};
use kanjo_client::keys::{KeyFile, Protection};
use kanjo_client::{Client, Limits, TransactionBuilder};
use kanjo_node::{Config, RunningNode};
use kanjo_types::genesis::{
    Cluster, GENESIS_VERSION, GenesisToken, GenesisUser, GenesisWallet, Rules, Voter,
};
use kanjo_types::money::{
    ActionRequest, AdminAction, Direction, FreezeTarget, Grant, Reason, Role,
};
use kanjo_types::policy::{ClawbackPolicy, ReversalRule};
use kanjo_types::quota::{Quotas, Resource};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::transaction::CreateToken;
use kanjo_types::{
    Access, Amount, Genesis, Hash, Operation, PaymentId, Policy, PublicKey, ResultCode,
    TransactionId, UserId, WalletId,
};
use serde_json::Value;
use std::path::Path;
use tempfile::TempDir;

const DAY_MS: u64 = 86_400_000;
const OPERATOR: &str = "operator";
const VOTE_SECRET: [u8; 32] = [77; 32];

/// A user who signs for itself.
pub struct User {
    pub id: UserId,
    pub wallet: WalletId,
    /// An unencrypted key.
    pub key: KeyFile,
}

/// A running ledger with the plain tokens VSM and JPY. Dropping it stops the node.
pub struct Ledger {
    pub genesis: Genesis,
    /// The issuer of all tokens.
    pub operator: User,
    /// A client with the node's admin key.
    pub client: Client,
    node: Option<RunningNode>,
    data: TempDir,
}

fn new_key() -> KeyFile {
    KeyFile::generate("key", KeyKind::Ed25519, Protection::Plain).unwrap()
}

fn genesis(operator: PublicKey) -> Genesis {
    let vote = SecretKey::from_seed(KeyKind::Ed25519, VOTE_SECRET).unwrap().public();
    let PublicKey::Ed25519(vote) = vote else { panic!("{vote} is no Ed25519 key") };
    let token = |symbol: &str, decimals| GenesisToken {
        symbol: symbol.into(),
        name: symbol.into(),
        decimals,
        issuer: OPERATOR.into(),
        policy: Policy::default(),
    };
    Genesis {
        version: GENESIS_VERSION,
        name: "Test ledger".into(),
        time_ms: now_ms(),
        rules: Rules {
            replay_window_ms: DAY_MS,
            idempotency_window_ms: DAY_MS,
            open_registration: true,
            open_tokens: false,
            contracts: None,
            operators: vec![OPERATOR.into()],
            quotas: Quotas::DEFAULT,
        },
        voters: vec![Voter::standalone("node-1", vote)],
        cluster: Cluster::default(),
        users: vec![GenesisUser { name: OPERATOR.into(), access: Access::Single(operator) }],
        tokens: vec![token("VSM", 6), token("JPY", 0)],
        wallets: vec![GenesisWallet { owner: OPERATOR.into(), number: 0, balances: [].into() }],
    }
}

/// Returns a charter that permits freezes, and reversals for a week.
pub fn reversible() -> Policy {
    let reversal = ReversalRule { window_ms: 7 * DAY_MS, clawback: ClawbackPolicy::Refuse };
    Policy { freezable: true, reversal: Some(reversal), ..Policy::default() }
}

/// Returns a reason for an officer's action.
pub fn reason() -> Reason {
    Reason { code: "FRAUD".into(), reference: String::new() }
}

/// Returns the request for an officer's action.
pub fn action(action: AdminAction) -> Box<ActionRequest> {
    Box::new(ActionRequest { action, reason: reason(), expires_ms: now_ms() + DAY_MS })
}

impl Ledger {
    pub fn start() -> Self {
        Self::with_genesis_version(GENESIS_VERSION)
    }

    pub fn with_genesis_version(version: u8) -> Self {
        let (data, key) = (tempfile::tempdir().unwrap(), new_key());
        let genesis = Genesis { version, ..genesis(key.public()) };
        kanjo_node::persist::data::create(data.path(), &genesis, VOTE_SECRET).unwrap();
        let mut config = Config::new(data.path());
        config.listen.set_port(0);
        // Otherwise the node hashes this program.
        config.binary_hash = Some(Hash([1; 32]));
        config.block_interval_ms = 1;
        config.segment_bytes = 1 << 20;
        let node = kanjo_node::start(config).unwrap();
        let auth_dir = AuthDir::of(data.path());
        let auth = LocalApi::read(&auth_dir).unwrap().auth(&auth_dir.admin_key()).unwrap();
        let client = Client::with_auth(node.url(), Limits::default(), &auth).unwrap();
        let id = UserId::derive(node.chain(), &Access::Single(key.public()), 0);
        let operator = User { id, wallet: WalletId::derive(node.chain(), id, 0), key };
        Self { genesis, operator, client, node: Some(node), data }
    }

    /// Stops the node for good.
    pub fn stop(&mut self) {
        self.node.take().unwrap().stop().unwrap();
    }

    /// Returns the node's data directory.
    pub fn data(&self) -> &Path {
        self.data.path()
    }

    /// Returns the node's JSON at a path below `/v1`.
    pub fn get(&self, path: &str) -> Value {
        App { url: self.client.url().into(), key: String::new() }.get(path).ok()
    }

    pub fn token(&self, symbol: &str) -> TokenView {
        self.client.token_by_symbol(symbol).unwrap().expect(symbol)
    }

    /// Submits a transaction, which the ledger must record but which may fail.
    #[track_caller]
    pub fn attempt(
        &self,
        author: &User,
        operations: impl IntoIterator<Item = Operation>,
    ) -> (TransactionId, ResultCode) {
        let draft = TransactionBuilder::new(self.genesis.chain_id(), author.id);
        let signed = draft.operations(operations).sign(&author.key.unlock(None).unwrap());
        match self.client.submit(&signed.unwrap()).unwrap() {
            SubmitOutcome::Recorded { id, result, .. } => (id, result),
            refused => panic!("{refused:?}"),
        }
    }

    /// Submits a transaction that must succeed.
    #[track_caller]
    pub fn submit(
        &self,
        author: &User,
        operations: impl IntoIterator<Item = Operation>,
    ) -> TransactionId {
        let (id, result) = self.attempt(author, operations);
        assert_eq!(result, ResultCode::Ok);
        id
    }

    /// Submits an operation of the operator that must succeed.
    #[track_caller]
    pub fn operate(&self, operation: Operation) {
        self.submit(&self.operator, [operation]);
    }

    /// Has the operator order an action, with the evidence that it needs.
    #[track_caller]
    pub fn order(&self, order: AdminAction) {
        let evidence = self.client.evidence_for(&order).unwrap();
        self.operate(Operation::Action { request: action(order), evidence });
    }

    /// Creates a user who holds its own key and 1,000 JPY.
    pub fn stranger(&self) -> User {
        self.stranger_at(None)
    }

    /// Creates a stranger who has a bank on record.
    pub fn stranger_at(&self, bank: Option<kanjo_types::TokenId>) -> User {
        let (chain, key) = (self.genesis.chain_id(), new_key());
        let access = Access::Single(key.public());
        let id = UserId::derive(chain, &access, 0);
        let wallet = WalletId::derive(chain, id, 0);
        let operations = [
            Operation::CreateUser { access, number: 0 },
            Operation::CreateWallet { owner: id, number: 0 },
            Operation::Issue { token: self.token("JPY").id, to: wallet, amount: Amount(1_000) },
        ];
        let named = bank.map(|bank| Operation::SetBank { wallet, tokens: vec![bank] });
        self.submit(&self.operator, operations.into_iter().chain(named));
        User { id, wallet, key }
    }

    #[track_caller]
    pub fn create_token(&self, symbol: &str, decimals: u8, charter: Policy) {
        self.operate(Operation::CreateToken(CreateToken {
            symbol: symbol.into(),
            name: symbol.into(),
            decimals,
            issuer: self.operator.id,
            policy: Box::new(charter),
            grants: Vec::new(),
        }));
    }

    /// Issues an amount, which is a decimal number as in the manager's API.
    #[track_caller]
    pub fn issue(&self, symbol: &str, to: WalletId, amount: &str) {
        let token = self.token(symbol);
        let amount = Amount::parse_decimal(amount, token.decimals).unwrap();
        self.operate(Operation::Issue { token: token.id, to, amount });
    }

    /// Gives a role to these holders, who must all approve its actions.
    #[track_caller]
    pub fn set_role(&self, symbol: &str, role: Role, holders: &[UserId]) {
        let threshold = holders.len().try_into().unwrap();
        let mut grant = Grant { role, holders: holders.to_vec(), threshold };
        grant.holders.sort_unstable();
        self.order(AdminAction::SetRole { token: self.token(symbol).id, grant });
    }

    /// Sets a quota; `None` is the ledger's default.
    #[track_caller]
    pub fn set_quota(&self, user: UserId, resource: Resource, limit: Option<u64>) {
        self.operate(Operation::SetQuota { user, resource, limit });
    }

    #[track_caller]
    pub fn freeze(&self, symbol: &str, wallet: WalletId, direction: Direction) {
        let (token, target) = (self.token(symbol).id, FreezeTarget::Wallet(wallet));
        self.order(AdminAction::Freeze { token, target, direction, until_ms: None });
    }

    /// Reverses all that is left of a payment.
    #[track_caller]
    pub fn reverse(&self, symbol: &str, payment: PaymentId) {
        self.order(AdminAction::reversal(self.token(symbol).id, vec![payment.into()]));
    }
}

impl Drop for Ledger {
    fn drop(&mut self) {
        let stopped = self.node.take().map(RunningNode::stop).transpose();
        assert!(stopped.is_ok() || std::thread::panicking(), "the node failed: {stopped:?}");
    }
}
