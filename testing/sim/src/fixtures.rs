//! Fixtures for the simulated ledger: members and their keys, accounts, and the genesis.

use crate::economy::HOLDERS;
use crate::random::Run;
use crate::time::START_MS;
use kanjo_types::genesis::{
    Cluster, GENESIS_VERSION, GenesisUser, GenesisWallet, Rules, Voter, VoterEndpoint,
};
use kanjo_types::membership::{Measurement, MemberKind, NodeCertificate};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::transaction::Schedule;
use kanjo_types::{
    Access, Amount, Genesis, Hash, Operation, PublicKey, SignedTransaction, TokenId,
    TransactionBody, UserId, WalletId,
};
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER, key};
use std::collections::BTreeMap;

/// The token that is transferred.
pub const TOKEN: TokenId = TokenId(1);
/// Initial balance of each account.
pub const INITIAL_BALANCE: u128 = 10_000;
/// Hash of the binary that every node claims to run.
pub const BINARY_HASH: Hash = Hash([0x55; 32]);

/// Returns the seed of a node's vote key.
#[must_use]
pub fn vote_seed(number: u16) -> [u8; 32] {
    seed(0x70, number)
}

/// Returns the seed of a node's attestor key.
#[must_use]
pub fn attestor_seed(number: u16) -> [u8; 32] {
    seed(0x71, number)
}

fn seed(kind: u8, number: u16) -> [u8; 32] {
    let mut seed = [kind; 32];
    seed.iter_mut().zip(number.to_le_bytes()).for_each(|(to, from)| *to = from);
    seed
}

fn public(seed: [u8; 32]) -> [u8; 32] {
    match SecretKey::from_seed(KeyKind::Ed25519, seed).map(|key| key.public()) {
        Ok(PublicKey::Ed25519(key)) => key,
        _ => [0; 32],
    }
}

/// Returns a node's certificate.
#[must_use]
pub fn certificate(number: u16, kind: MemberKind) -> NodeCertificate {
    NodeCertificate {
        name: format!("node-{number}"),
        kind,
        vote_key: public(vote_seed(number)),
        transport_key: seed(0x72, number),
        address: format!("host-{number}:1"),
        api: format!("http://host-{number}"),
        attestor: None,
    }
}

fn voter(number: u16, kind: MemberKind) -> Voter {
    let node = certificate(number, kind);
    let (key, attestor) = (node.transport_key, node.attestor);
    let link = VoterEndpoint { key, address: node.address, api: node.api, attestor };
    Voter { kind, endpoint: Some(link), ..Voter::standalone(&node.name, node.vote_key) }
}

/// Returns the name of an account.
#[must_use]
pub fn account(number: u64) -> String {
    format!("account-{number}")
}

/// Returns the genesis of a cluster with the given numbers of executors, witnesses and accounts,
/// and with the users of the mixed workload.
#[must_use]
pub fn genesis(executors: u16, witnesses: u16, accounts: u64) -> Genesis {
    let holders: Vec<String> =
        (0..accounts).map(account).chain(HOLDERS.map(String::from)).collect();
    let names = [GOVERNOR, RELAYER].into_iter().chain(holders.iter().map(String::as_str));
    let user = |name: &str| GenesisUser {
        name: name.to_owned(),
        access: Access::Single(key(name).public()),
    };
    let wallet = |owner: &String| GenesisWallet {
        owner: owner.clone(),
        number: 0,
        balances: BTreeMap::from([("JPY".to_owned(), Amount(INITIAL_BALANCE))]),
    };
    let kind = |number: u16| {
        if number < executors { MemberKind::Executor } else { MemberKind::Witness }
    };
    let mut genesis = Genesis {
        version: GENESIS_VERSION,
        name: "simulated".to_owned(),
        time_ms: START_MS,
        rules: Rules {
            replay_window_ms: 120_000,
            idempotency_window_ms: 86_400_000,
            open_registration: false,
            open_tokens: false,
            contracts: None,
            operators: Vec::new(),
            quotas: kanjo_types::quota::Quotas::DEFAULT,
        },
        voters: (0..executors + witnesses).map(|number| voter(number, kind(number))).collect(),
        cluster: Cluster {
            governors: vec![GOVERNOR.to_owned()],
            threshold: 1,
            measurements: vec![Measurement {
                binary_hash: BINARY_HASH,
                note: "simulated".to_owned(),
            }],
            ..Cluster::default()
        },
        users: names.map(user).collect(),
        tokens: Vec::new(),
        wallets: holders.iter().map(wallet).collect(),
    };
    Run::populate(&mut genesis);
    genesis
}

/// Signs a transaction as a genesis user. Returns `None` if the user is unknown.
#[must_use]
pub fn signed(
    genesis: &Genesis,
    name: &str,
    valid_until_ms: u64,
    salt: u64,
    operations: Vec<Operation>,
) -> Option<SignedTransaction> {
    let author: UserId = genesis.user_id(name)?;
    let chain = genesis.chain_id();
    let body = TransactionBody {
        version: 1,
        chain,
        author,
        valid_until_ms,
        salt,
        operations,
        idempotency_key: None,
    };
    Some(body.sign(&key(name)))
}

/// Signs a transaction as the governor.
#[must_use]
pub fn signed_by_governor(
    genesis: &Genesis,
    valid_until_ms: u64,
    salt: u64,
    operations: Vec<Operation>,
) -> Option<SignedTransaction> {
    signed(genesis, GOVERNOR, valid_until_ms, salt, operations)
}

/// Returns the wallet id of an account.
#[must_use]
pub fn wallet(genesis: &Genesis, account_number: u64) -> Option<WalletId> {
    genesis.wallet_id(&account(account_number), 0)
}

/// Returns a signed payment between two accounts.
#[must_use]
pub fn payment(
    genesis: &Genesis,
    from: u64,
    to: u64,
    amount: u128,
    valid_until_ms: u64,
    salt: u64,
) -> Option<SignedTransaction> {
    let transfer = Operation::Transfer {
        token: TOKEN,
        from: wallet(genesis, from)?,
        to: wallet(genesis, to)?,
        amount: Amount(amount),
        reference: String::new(),
    };
    signed(genesis, &account(from), valid_until_ms, salt, vec![transfer])
}

/// Returns a signed order for a payment that falls due only after the run.
#[must_use]
pub fn schedule(genesis: &Genesis) -> Option<SignedTransaction> {
    let schedule = Operation::Schedule(Schedule {
        token: TOKEN,
        from: wallet(genesis, 0)?,
        to: wallet(genesis, 1)?,
        amount: Amount(1),
        first_ms: crate::clocks::SCHEDULE_DUE_MS,
        every: None,
        times: None,
        on_insufficient_funds: kanjo_types::money::OnInsufficientFunds::Skip,
        reference: String::new(),
    });
    signed(genesis, &account(0), START_MS + 60_000, u64::MAX, vec![schedule])
}
