//! Fixture for the attack drill: the nodes, honest payers, a victim, and the attacker, who is an
//! ordinary user of the ledger.

use super::http::{RawConnection, Reply};
use super::tally::DONE;
use super::traffic::RESPONSE_TIMEOUT;
use crate::bench::members::TestCluster;
use crate::drill::common::retrying_limits;
use kanjo_api::{SubmitOutcome, frames};
use kanjo_cli_devnet::load::{PreparedRequest, on_all_cores};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_operate::error::member_error;
use kanjo_client::{Client, TransactionBuilder};
use kanjo_node::member;
use kanjo_types::invariant::narrow;
use kanjo_types::quota::{QUOTA_MAX, Resource};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::transaction::OPERATIONS_MAX;
use kanjo_types::{
    Access, Amount, ChainId, Genesis, Operation, Refusal, SignedTransaction, TokenId, UserId,
    WalletId, codec,
};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The token that is transferred: VSM, the first token of the genesis.
pub const TOKEN: TokenId = TokenId(1);
/// Validity period of signed payments.
pub const VALID_FOR: Duration = Duration::from_secs(3_600);
/// Honest payments per second from which attacks have their full size.
pub const FULL_RATE: u64 = 2_000;
/// Numbers of honest payers and of the wallets they pay into.
const PAYERS: u64 = 1_000;
const RECEIVERS: u64 = 16;
/// Initial balance of each payer: more than it can spend in a run.
const FUNDS: u128 = 1_000_000_000;
/// The amount that the attacker tries to double-spend.
pub const DOUBLE_SPEND_AMOUNT: u128 = 1_000;
/// Initial balances of the attacker's wallets: one for stolen funds, the source of the double
/// spend, its two destinations, and two for filler payments.
const ATTACKER_FUNDS: [u128; 6] = [0, DOUBLE_SPEND_AMOUNT, 0, 0, DOUBLE_SPEND_AMOUNT, 0];
/// Index in [`ATTACKER_FUNDS`] of the wallet for stolen funds.
pub const LOOT_WALLET: u64 = 0;
/// Index in [`ATTACKER_FUNDS`] of the source of the double spend.
pub const SOURCE_WALLET: u64 = 1;
/// Index in [`ATTACKER_FUNDS`] of the first destination of the double spend.
pub const LEFT_WALLET: u64 = 2;
/// Index in [`ATTACKER_FUNDS`] of the second destination of the double spend.
pub const RIGHT_WALLET: u64 = 3;
/// Index in [`ATTACKER_FUNDS`] of the source of filler payments.
pub const FILLER_WALLET: u64 = 4;
/// Keys of a multisig user: the maximum allowed.
pub const MULTISIG_KEYS: u8 = 16;
/// Domain separators for key seeds.
const SEED_PAYER: u8 = 11;
const SEED_VICTIM: u8 = 12;
const SEED_ATTACKER: u8 = 13;
/// Maximum number of polls for a transaction's outcome, and the interval between them.
const POLLS_MAX: u32 = 100;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A node under attack.
#[derive(Debug, Clone)]
pub struct Node {
    /// Member number.
    pub number: u16,
    /// Data directory.
    pub dir: std::path::PathBuf,
    /// Address of the client API.
    pub api: SocketAddr,
    /// Address of the node-to-node port.
    pub peer_address: String,
    /// Public transport key.
    pub transport_key: [u8; 32],
}

/// A user with a single key.
pub struct TestUser {
    /// The user's key.
    pub key: SecretKey,
    /// The user's id.
    pub user: UserId,
    chain: ChainId,
}

fn secret(kind: KeyKind, domain: u8, number: u64) -> CliResult<SecretKey> {
    let mut seed = [domain; 32];
    seed.iter_mut().zip(number.to_le_bytes()).for_each(|(to, from)| *to = from);
    SecretKey::from_seed(kind, seed).map_err(|error| CliError::new("key", error))
}

impl TestUser {
    fn new(chain: ChainId, domain: u8, number: u64) -> CliResult<Self> {
        let key = secret(KeyKind::Ed25519, domain, number)?;
        let user = UserId::derive(chain, &Access::Single(key.public()), 0);
        Ok(Self { key, user, chain })
    }

    /// Returns the id of the user's wallet `number`.
    pub fn wallet(&self, number: u64) -> WalletId {
        WalletId::derive(self.chain, self.user, number)
    }

    /// Returns the operator's operations that create this user with one wallet per entry of
    /// `funds`.
    fn create_operations(&self, funds: &[u128]) -> Vec<Operation> {
        let access = Access::Single(self.key.public());
        let mut operations = vec![Operation::CreateUser { access, number: 0 }];
        for (number, amount) in (0..).zip(funds) {
            operations.push(Operation::CreateWallet { owner: self.user, number });
            if *amount > 0 {
                let (to, amount) = (self.wallet(number), Amount(*amount));
                operations.push(Operation::Issue { token: TOKEN, to, amount });
            }
        }
        operations
    }
}

/// A 16-of-16 multisig user.
pub struct MultisigUser {
    /// The user's id.
    pub user: UserId,
    /// One of the user's keys.
    pub key: SecretKey,
    /// The access policy with all keys.
    pub access: Access,
}

impl MultisigUser {
    fn new(chain: ChainId, kind: KeyKind, domain: u8) -> CliResult<Self> {
        let keys: Vec<SecretKey> = (0..u64::from(MULTISIG_KEYS))
            .map(|number| secret(kind, domain, number + 1))
            .collect::<CliResult<_>>()?;
        let public = keys.iter().map(SecretKey::public).collect();
        let access =
            Access::new(MULTISIG_KEYS, public).map_err(|error| CliError::new("key", error))?;
        let user = UserId::derive(chain, &access, 0);
        let key = keys.into_iter().next().ok_or_else(|| CliError::new("key", "no keys"))?;
        Ok(Self { user, key, access })
    }
}

/// Balances according to the ledger.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Balances {
    /// The victim's balance.
    pub victim: u128,
    /// The total of the attacker's wallets.
    pub attacker: u128,
    /// The total of the honest receivers.
    pub received: u128,
    /// The token's supply.
    pub supply: u128,
}

/// The nodes and users that take part in the drill.
pub struct Fixture {
    /// Chain id of the ledger.
    pub chain: ChainId,
    /// The cluster's nodes.
    pub nodes: Vec<Node>,
    /// Address of the gateway in front of them.
    pub gateway: SocketAddr,
    /// The user whose money is targeted.
    pub victim: TestUser,
    /// The attacking user.
    pub attacker: TestUser,
    /// Two multisig users of the attacker, one with P-256 keys and one with secp256k1 keys.
    pub multisig_users: Vec<MultisigUser>,
    /// Client for setup and for checking outcomes. Fails over to another node when one is down.
    pub client: Client,
    /// The genesis, against which proofs are checked.
    pub genesis: Genesis,
    rate: u64,
    payers: Vec<TestUser>,
    operator: SecretKey,
    operator_id: UserId,
    next_payment: AtomicU64,
    salt: AtomicU64,
}

impl Fixture {
    /// Creates all users and wallets on a running cluster.
    pub fn new(
        members: &TestCluster,
        gateway: SocketAddr,
        genesis: &Genesis,
        operator: SecretKey,
        rate: u64,
    ) -> CliResult<Self> {
        let chain = genesis.chain_id();
        let operator_id =
            genesis.user_id("operator").ok_or_else(|| CliError::new("genesis", "no operator"))?;
        let mut nodes = Vec::new();
        for (number, dir) in (0u16..).zip(members.dirs()) {
            let file = member::read(&dir).map_err(member_error)?;
            let api = file.listen().ok_or_else(|| CliError::new("address", "no API address"))?;
            let (link, transport_key) = (file.certificate.address, file.certificate.transport_key);
            nodes.push(Node { number, dir, api, peer_address: link, transport_key });
        }
        let scene = Self {
            chain,
            nodes,
            gateway,
            victim: TestUser::new(chain, SEED_VICTIM, 0)?,
            attacker: TestUser::new(chain, SEED_ATTACKER, 0)?,
            multisig_users: vec![
                MultisigUser::new(chain, KeyKind::P256, SEED_ATTACKER)?,
                MultisigUser::new(chain, KeyKind::Secp256k1, SEED_ATTACKER)?,
            ],
            client: Client::with_limits(
                &members.addresses_from(0),
                retrying_limits(RESPONSE_TIMEOUT),
            )?,
            payers: (0..PAYERS)
                .map(|number| TestUser::new(chain, SEED_PAYER, number))
                .collect::<CliResult<_>>()?,
            genesis: genesis.clone(),
            rate,
            operator,
            operator_id,
            next_payment: AtomicU64::new(0),
            salt: AtomicU64::new(1 << 48),
        };
        scene.create()?;
        Ok(scene)
    }

    fn create(&self) -> CliResult {
        let mut operations = Vec::new();
        for number in 0..RECEIVERS {
            operations.push(Operation::CreateWallet { owner: self.operator_id, number });
        }
        for payer in &self.payers {
            operations.extend(payer.create_operations(&[FUNDS]));
        }
        operations.extend(self.victim.create_operations(&[FUNDS]));
        operations.extend(self.attacker.create_operations(&ATTACKER_FUNDS));
        // The log budget has an attack of its own, and must not cut the others short.
        let (user, limit) = (self.attacker.user, Some(QUOTA_MAX));
        operations.push(Operation::SetQuota { user, resource: Resource::LogBytes, limit });
        for committee in &self.multisig_users {
            let access = committee.access.clone();
            operations.push(Operation::CreateUser { access, number: 0 });
        }
        operations
            .chunks(OPERATIONS_MAX)
            .try_for_each(|part| self.execute_as_operator(part.to_vec()))
    }

    /// Executes `operations` as the operator.
    pub fn execute_as_operator(&self, operations: Vec<Operation>) -> CliResult {
        let draft = TransactionBuilder::new(self.chain, self.operator_id).operations(operations);
        let body = draft.valid_for(VALID_FOR).body_with_salt(self.salt());
        self.submit_expecting_success(&body.sign(&self.operator))
    }

    /// Submits a transaction that is expected to succeed and waits for finality.
    pub fn submit_expecting_success(&self, signed: &SignedTransaction) -> CliResult {
        match self.client.submit_for_outcome(signed)? {
            SubmitOutcome::Recorded { result, .. } if result.is_ok() => Ok(()),
            other => Err(CliError::new("settle", format!("a valid transaction failed: {other:?}"))),
        }
    }

    /// Returns `operations` as a transaction of the attacker.
    pub fn by_attacker(&self, operations: Vec<Operation>) -> SignedTransaction {
        let draft = TransactionBuilder::new(self.chain, self.attacker.user).operations(operations);
        draft.valid_for(VALID_FOR).body_with_salt(self.salt()).sign(&self.attacker.key)
    }

    /// Returns the size of an attack: `full`, or less in proportion to a low rate of payments.
    pub fn scaled(&self, full: u64) -> u64 {
        (full * self.rate.min(FULL_RATE)).div_ceil(FULL_RATE)
    }

    /// Returns the API address of the leader.
    pub fn leader(&self) -> CliResult<SocketAddr> {
        let leader = self.client.cluster()?.leader;
        let node = self.nodes.iter().find(|node| Some(node.number) == leader);
        node.map(|node| node.api).ok_or_else(|| CliError::new("no_leader", "there is no leader"))
    }

    /// Returns an unused salt.
    pub fn salt(&self) -> u64 {
        self.salt.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the API addresses of all nodes.
    pub fn apis(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(|node| node.api).collect()
    }

    /// Returns the API addresses of all nodes and of the gateway.
    pub fn servers(&self) -> Vec<SocketAddr> {
        self.apis().into_iter().chain([self.gateway]).collect()
    }

    /// Returns a connection to each node.
    pub fn connections(&self) -> Vec<RawConnection> {
        self.apis().into_iter().map(RawConnection::new).collect()
    }

    // ---- Honest payments ----

    /// Returns the id of a wallet that receives honest payments.
    pub fn receiver(&self, number: u64) -> WalletId {
        WalletId::derive(self.chain, self.operator_id, number % RECEIVERS)
    }

    /// Signs the next `count` honest payments of one unit each, in requests of `per_request`.
    pub fn requests(&self, count: u64, per_request: u64) -> CliResult<Vec<PreparedRequest>> {
        let per_request = per_request.max(1);
        let first = self.next_payment.fetch_add(count, Ordering::Relaxed);
        let requests =
            usize::try_from(count.div_ceil(per_request)).map_err(|e| CliError::new("load", e))?;
        on_all_cores(requests, |position| {
            let from = first + position as u64 * per_request;
            let to = (from + per_request).min(first + count);
            let mut bytes = Vec::new();
            for number in from..to {
                frames::append(&codec::to_bytes(&self.honest(number)?), &mut bytes);
            }
            let payments = to - from;
            Ok(PreparedRequest { bytes, transactions: payments as usize, payments })
        })
    }

    fn honest(&self, number: u64) -> CliResult<SignedTransaction> {
        let index: usize = narrow(number % PAYERS, "PAYERS is small");
        let payer = self.payers.get(index).ok_or_else(|| CliError::new("load", "no such payer"))?;
        let operation = transfer(payer.wallet(0), self.receiver(number), 1);
        let draft = TransactionBuilder::new(self.chain, payer.user)
            .operation(operation)
            .valid_for(VALID_FOR);
        Ok(draft.body_with_salt(number).sign(&payer.key))
    }

    // ---- Payments of the victim and the attacker ----

    /// Returns a payment from the victim to the attacker, signed by the victim.
    pub fn victim_payment(&self, amount: u128) -> SignedTransaction {
        let (from, to) = (self.victim.wallet(0), self.attacker.wallet(LOOT_WALLET));
        self.signed(&self.victim, from, to, amount)
    }

    /// Returns a payment between two of the attacker's wallets.
    pub fn attacker_payment(&self, from: u64, to: u64, amount: u128) -> SignedTransaction {
        let attacker = &self.attacker;
        self.signed(attacker, attacker.wallet(from), attacker.wallet(to), amount)
    }

    fn signed(
        &self,
        by: &TestUser,
        from: WalletId,
        to: WalletId,
        amount: u128,
    ) -> SignedTransaction {
        let draft =
            TransactionBuilder::new(self.chain, by.user).operation(transfer(from, to, amount));
        draft.valid_for(VALID_FOR).body_with_salt(self.salt()).sign(&by.key)
    }

    /// Submits a small payment so that the cluster produces a block. The outcome is ignored.
    pub fn trigger_block(&self) {
        let _ = self.client.submit_for_outcome(&self.attacker_payment(
            FILLER_WALLET,
            FILLER_WALLET + 1,
            1,
        ));
    }

    /// Returns whether `payment` succeeded. `reply` is a node's response to a request with only
    /// this payment; if it is inconclusive, the ledger is queried.
    pub fn succeeded(&self, payment: &SignedTransaction, reply: &Reply) -> CliResult<bool> {
        match reply.outcomes().first() {
            Some(SubmitOutcome::Recorded { result, .. }) => return Ok(result.is_ok()),
            Some(SubmitOutcome::Refused { refusal: Refusal::AlreadyUsed, .. }) => {
                return self.is_recorded(payment);
            }
            Some(SubmitOutcome::Refused { refusal, .. }) if !refusal.is_temporary() => {
                return Ok(false);
            }
            _ => {}
        }
        // Resubmitting the same bytes is idempotent.
        match self.client.submit_for_outcome(payment)? {
            SubmitOutcome::Recorded { result, .. } => Ok(result.is_ok()),
            SubmitOutcome::Refused { .. } => self.is_recorded(payment),
        }
    }

    /// Polls the ledger and returns whether `payment` was recorded as successful. A transaction
    /// whose id is already used appears in a block shortly.
    fn is_recorded(&self, payment: &SignedTransaction) -> CliResult<bool> {
        let id = payment.body.id();
        for _ in 0..POLLS_MAX {
            match self.client.transaction(id) {
                Ok(view) => return Ok(view.result.is_ok()),
                Err(error) if error.is_not_found() || error.is_temporary() => {
                    std::thread::sleep(POLL_INTERVAL);
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(false)
    }

    // ---- Balances ----

    /// Returns the current balances.
    pub fn balances(&self) -> CliResult<Balances> {
        let wallets = 0..ATTACKER_FUNDS.len() as u64;
        let attacker = wallets.map(|number| self.attacker.wallet(number));
        let receivers = (0..RECEIVERS).map(|number| self.receiver(number));
        Ok(Balances {
            victim: self.total_balance(std::iter::once(self.victim.wallet(0)))?,
            attacker: self.total_balance(attacker)?,
            received: self.total_balance(receivers)?,
            supply: self.client.token(TOKEN)?.supply.0,
        })
    }

    fn total_balance(&self, mut wallets: impl Iterator<Item = WalletId>) -> CliResult<u128> {
        wallets.try_fold(0u128, |sum, wallet| {
            let view = self.client.wallet(wallet)?;
            let held = view.balances.iter().filter(|held| held.token == TOKEN);
            Ok(held.fold(sum, |sum, held| sum.saturating_add(held.balance.gain())))
        })
    }
}

/// Returns a transfer between two wallets.
pub fn transfer(from: WalletId, to: WalletId, amount: u128) -> Operation {
    let (amount, reference) = (Amount(amount), String::new());
    Operation::Transfer { token: TOKEN, from, to, amount, reference }
}

/// Encodes one transaction as a frame.
pub fn frame(transaction: &SignedTransaction) -> Vec<u8> {
    let mut frame = Vec::new();
    frames::append(&codec::to_bytes(transaction), &mut frame);
    frame
}

/// Returns whether `reply` reports a successful payment.
pub fn reports_success(reply: &Reply) -> bool {
    reply.labels().iter().any(|met| met == DONE)
}
