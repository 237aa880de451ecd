//! A small real ledger for the fuzz targets: a genesis with one voter, and one block with two
//! payments, a failed payment and a membership change. Two rows are inserted by hand: a reversal of
//! the first payment, and the action that ordered it.
//!
//! Proofs are verified against this ledger, and every verified statement is compared with its
//! actual contents.

use bytes::Bytes;
use kanjo_ledger::block::{genesis_block, roots};
use kanjo_ledger::{BlockContext, Ledger, prepare_value, verify};
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::merkle;
use kanjo_proof::state::StateTree;
use kanjo_types::block::{HEADER_VERSION, Vote, vote_digest};
use kanjo_types::genesis::{
    Cluster, GENESIS_VERSION, GenesisToken, GenesisUser, GenesisWallet, Rules, Voter,
};
use kanjo_types::membership::{Measurement, MembershipChange};
use kanjo_types::money::{AdminAction, Reason};
use kanjo_types::policy::Policy;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{ActionRecord, ActionStatus, Links, ReversalRecord};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::stored::{Block, Entry, Location, Row};
use kanjo_types::{
    Access, ActionId, Amount, Certificate, Genesis, Hash, Header, Operation, PublicKey, Record,
    Table, TokenId, TransactionBody, UserId, WalletId,
};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Rows by table and key.
pub type Rows = BTreeMap<(Table, RowKey), Record>;

/// A ledger of two blocks.
pub struct Sample {
    /// The genesis that proofs are verified against.
    pub genesis: Genesis,
    /// Blocks 0 and 1, signed by the voter.
    pub blocks: Vec<Block>,
    /// The ledger after block 1.
    pub ledger: Ledger,
    /// The state trees after block 1.
    pub trees: StateTree,
    /// All rows after each block.
    pub rows: Vec<Rows>,
}

static SAMPLE: LazyLock<Option<Sample>> = LazyLock::new(Sample::build);

/// Returns the sample ledger, which is built on first use.
///
/// # Panics
/// Panics if the ledger rejects the fixed sample data, which any test of this crate would reveal.
pub fn sample() -> &'static Sample {
    #[allow(clippy::expect_used, reason = "fixed content, exercised by every test")]
    SAMPLE.as_ref().expect("the sample ledger is valid")
}

fn secret(kind: KeyKind, seed: u8) -> Option<SecretKey> {
    SecretKey::from_seed(kind, [seed; 32]).ok()
}

fn genesis() -> Option<Genesis> {
    let PublicKey::Ed25519(voter) = secret(KeyKind::Ed25519, 9)?.public() else { return None };
    let alice = Access::new(1, vec![secret(KeyKind::Ed25519, 1)?.public()]).ok()?;
    let shared = [KeyKind::Ed25519, KeyKind::P256, KeyKind::Secp256k1];
    let shared = shared.map(|kind| secret(kind, 2).map(|key| key.public()));
    let bob = Access::new(2, shared.into_iter().collect::<Option<Vec<_>>>()?).ok()?;
    let token = |symbol: &str, decimals| GenesisToken {
        symbol: symbol.to_owned(),
        name: format!("{symbol} of the sample"),
        decimals,
        issuer: "alice".to_owned(),
        policy: Policy { freezable: symbol == "GOLD", ..Policy::default() },
    };
    let balances = |pairs: &[(&str, u128)]| {
        pairs.iter().map(|(symbol, amount)| ((*symbol).to_owned(), Amount(*amount))).collect()
    };
    let wallet = |owner: &str, number, pairs: &[(&str, u128)]| GenesisWallet {
        owner: owner.to_owned(),
        number,
        balances: balances(pairs),
    };
    Some(Genesis {
        version: GENESIS_VERSION,
        name: "sample".to_owned(),
        time_ms: 1_000_000,
        rules: Rules {
            replay_window_ms: 60_000,
            idempotency_window_ms: 86_400_000,
            open_registration: true,
            open_tokens: false,
            contracts: None,
            operators: vec!["alice".to_owned()],
            quotas: kanjo_types::quota::Quotas::DEFAULT,
        },
        voters: vec![Voter::standalone("voter", voter)],
        cluster: Cluster {
            governors: vec!["alice".to_owned()],
            threshold: 1,
            ..Cluster::default()
        },
        users: vec![
            GenesisUser { name: "alice".to_owned(), access: alice },
            GenesisUser { name: "bob".to_owned(), access: bob },
        ],
        tokens: vec![token("JPY", 0), token("GOLD", 6)],
        wallets: vec![
            wallet("alice", 0, &[("GOLD", 5_000_000), ("JPY", 1_000)]),
            wallet("bob", 0, &[("JPY", 1)]),
            wallet("alice", 1, &[]),
        ],
    })
}

/// Returns the voter's certificate for a header.
fn sign(header: &Header) -> Option<Certificate> {
    let answer = Hash([9; 32]);
    let digest = vote_digest(0, header.height, &header.hash(), &answer);
    let signature = secret(KeyKind::Ed25519, 9)?.sign(&digest);
    Some(Certificate { epoch: 0, votes: vec![Vote { voter: 0, answer, signature }] })
}

/// Returns alice's transactions for block 1. The third fails, and the last starts epoch 1.
fn operations(genesis: &Genesis) -> Option<[Vec<Operation>; 4]> {
    let wallet = |owner, number| genesis.wallet_id(owner, number);
    let pay = |from: WalletId, to: WalletId, token, amount| Operation::Transfer {
        token: TokenId(token),
        from,
        to,
        amount: Amount(amount),
        reference: "rent".to_owned(),
    };
    let (first, second) = (wallet("alice", 0)?, wallet("alice", 1)?);
    let bob = wallet("bob", 0)?;
    let owner = genesis.user_id("alice")?;
    let measurement = Measurement { binary_hash: Hash([8; 32]), note: "kanjo".to_owned() };
    Some([
        vec![pay(first, bob, 1, 400)],
        vec![Operation::CreateWallet { owner, number: 2 }, pay(first, second, 2, 7)],
        vec![pay(bob, first, 1, 1)],
        vec![Operation::ChangeMembership { change: MembershipChange::Allow { measurement } }],
    ])
}

impl Sample {
    fn build() -> Option<Self> {
        let genesis = genesis()?;
        let (mut block, mut ledger, mut trees) = genesis_block(&genesis);
        block.certificate = sign(&block.header)?;
        let context = BlockContext { height: 1, time_ms: genesis.time_ms + 5 };
        ledger.state_mut().begin_block(context);
        let mut entries = execute(&genesis, &mut ledger, context)?;
        let effects = ledger.state_mut().end_block();
        trees.update(&effects.leaves);
        put_reversal(&mut entries, &mut ledger, &mut trees, &block.header)?;
        let roots = roots(&entries);
        let before = block.header.hash();
        let header = Header {
            version: HEADER_VERSION,
            chain: genesis.chain_id(),
            height: 1,
            parents: vec![before],
            time_ms: context.time_ms,
            producer: 0,
            transactions: u32::try_from(entries.len()).ok()?,
            transactions_root: roots.transactions,
            receipts_root: roots.receipts,
            state_root: trees.root(),
            history_root: merkle::root(&[before]),
            membership_hash: Hash::ZERO,
            fees: Vec::new(),
            supply: effects.supply,
            sub_blocks: Vec::new(),
        };
        let certificate = sign(&header)?;
        let placed = |record: &Record| {
            record.table_and_key().map(|(table, key)| ((table, key), record.clone()))
        };
        let first: Rows = block.genesis_rows.iter().filter_map(|row| placed(&row.record)).collect();
        let mut second = first.clone();
        let made = entries.iter().flat_map(|entry| &entry.rows);
        second.extend(made.filter_map(|row| placed(&row.record)));
        let next = Block { header, certificate, entries, genesis_rows: Vec::new() };
        let (blocks, rows) = (vec![block, next], vec![first, second]);
        Some(Self { genesis, blocks, ledger, trees, rows })
    }

    /// Returns the latest signed header.
    #[must_use]
    pub fn latest_header(&self) -> Option<SignedHeader> {
        self.blocks.last().map(signed)
    }

    /// Returns the id of the user with this name in the genesis.
    #[must_use]
    pub fn user(&self, name: &str) -> Option<UserId> {
        self.genesis.user_id(name)
    }
}

/// Adds rows to the second transaction which record that an action reversed the first one.
fn put_reversal(
    entries: &mut [Entry],
    ledger: &mut Ledger,
    trees: &mut StateTree,
    header: &Header,
) -> Option<()> {
    let [original, by, ..] = entries else { return None };
    let (id, token, transaction) = (original.record.id, TokenId(1), by.hash);
    let links = Links { version: 1, previous: Hash::ZERO, transaction };
    let action = ActionRecord {
        id: ActionId::derive(by.record.id, 0, 0),
        links,
        action: AdminAction::reversal(
            token,
            vec![kanjo_types::PaymentId { transaction: id, posting: 0 }.into()],
        ),
        reason: Reason { code: "ERROR".to_owned(), reference: String::new() },
        maker: UserId([1; 16]),
        approved_by: vec![UserId([1; 16])],
        rejected_by: None,
        expires_ms: header.time_ms,
        authority: Hash::ZERO,
        token_record: Hash::ZERO,
        replaces: Hash::ZERO,
        status: ActionStatus::Done,
    };
    let reversal = ReversalRecord {
        original: id,
        token,
        links,
        original_record: original.hash,
        token_record: Hash::ZERO,
        action: action.id,
        moves: vec![],
    };
    let records = [Record::Action(Box::new(action)), Record::Reversal(Box::new(reversal))];
    let made = records.map(|record| {
        let (hash, previous_at) = (record.hash(), Location::default());
        Row { record, hash, previous_at, implied: false, retired: None }
    });
    // Install the rows without executing the block, as crash recovery does.
    let alone = Entry { raw: Bytes::new(), rows: made.to_vec(), ..by.clone() };
    let block = Block {
        header: header.clone(),
        certificate: Certificate::no_votes(),
        entries: vec![alone],
        genesis_rows: Vec::new(),
    };
    ledger.state_mut().redo(&block);
    trees.update(&ledger.state_mut().take_leaves());
    by.rows.splice(0..0, made);
    Some(())
}

/// Returns a block's header with its certificate.
#[must_use]
pub fn signed(block: &Block) -> SignedHeader {
    SignedHeader { header: block.header.clone(), certificate: block.certificate.clone() }
}

fn execute(genesis: &Genesis, ledger: &mut Ledger, context: BlockContext) -> Option<Vec<Entry>> {
    let key = secret(KeyKind::Ed25519, 1)?;
    let mut entries = Vec::new();
    for (position, operations) in (0u32..).zip(operations(genesis)?) {
        let body = TransactionBody {
            version: kanjo_types::transaction::BODY_VERSION,
            chain: genesis.chain_id(),
            author: genesis.user_id("alice")?,
            valid_until_ms: context.time_ms + 1_000,
            salt: u64::from(position),
            operations,
            idempotency_key: None,
        };
        let prepared = prepare_value(&body.sign(&key), genesis.chain_id()).ok()?;
        let keys = ledger.author_keys(prepared.transaction());
        let verified = verify(vec![(prepared, keys)]).pop()?.ok()?;
        entries.push(ledger.execute(context, position, &verified).ok()?);
    }
    Some(entries)
}
