//! Fixed test values from which `spec/vectors/encoding.json` is generated. They must never change.
#![allow(dead_code, missing_docs, reason = "each test file uses a part of it")]

pub mod accounts;
pub mod auxiliary;
pub mod banking;
pub mod carry;
pub mod cluster;
pub mod contracts;
pub mod crossing;
pub mod money;
pub mod netting;
pub mod quota;
pub mod tables;
pub mod zones;

use kanjo_types::access::{Access, KeySignature, PublicKey};
use kanjo_types::block::{
    Certificate, Header, Receipt, SupplyChange, TokenAmount, Vote, vote_digest,
};
use kanjo_types::genesis::{
    Cluster, GENESIS_VERSION_FIRST, Genesis, GenesisToken, GenesisUser, GenesisWallet, Rules,
    Voter, VoterEndpoint,
};
use kanjo_types::journal::{
    Account, AccountPair, Item, NumberedPosting, Posting, PostingKind, StateJournal,
};
use kanjo_types::membership::MemberKind;
use kanjo_types::money::Role;
use kanjo_types::policy::{Policy, ScheduledPolicy, TokenRules};
use kanjo_types::record::{
    Record, SpentState, StateExtra, TokenRecord, TransactionRecord, UserRecord, WalletRecord,
    WalletStateRecord,
};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::stored::genesis_receipt;
use kanjo_types::sub_chain::SubBlock;
use kanjo_types::transaction::{CreateToken, Operation, SignedTransaction, TransactionBody};
use kanjo_types::{Amount, ChainId, Hash, ResultCode, TokenId, TransactionId, UserId, WalletId};
use std::collections::BTreeMap;

pub fn secret(kind: KeyKind, seed: u8) -> SecretKey {
    SecretKey::from_seed(kind, [seed; 32]).expect("valid seed")
}

pub fn bank() -> Access {
    Access::Single(secret(KeyKind::Ed25519, 1).public())
}

pub fn alice() -> Access {
    Access::Single(secret(KeyKind::P256, 2).public())
}

pub fn board() -> Access {
    let keys = [KeyKind::Ed25519, KeyKind::P256, KeyKind::Secp256k1];
    Access::new(2, keys.map(|kind| secret(kind, 3).public()).to_vec()).expect("valid")
}

pub fn genesis() -> Genesis {
    let vote_key = |seed| match secret(KeyKind::Ed25519, seed).public() {
        PublicKey::Ed25519(key) => key,
        _ => [0; 32],
    };
    let user = |name: &str, access| GenesisUser { name: name.to_owned(), access };
    let balances = BTreeMap::from([("JPY".to_owned(), Amount(1_000_000))]);
    Genesis {
        version: GENESIS_VERSION_FIRST,
        name: "example".to_owned(),
        time_ms: 1_767_225_600_000,
        rules: Rules {
            replay_window_ms: 3_600_000,
            idempotency_window_ms: 86_400_000,
            open_registration: true,
            open_tokens: false,
            contracts: Some(kanjo_types::contract::ContractRules::open(7_001)),
            operators: vec!["bank".to_owned()],
            quotas: kanjo_types::quota::Quotas::DEFAULT,
        },
        voters: (1..=3u8)
            .map(|n| Voter {
                name: format!("node-{n}"),
                key: vote_key(100 + n),
                kind: if n == 3 { MemberKind::Witness } else { MemberKind::Executor },
                endpoint: Some(VoterEndpoint {
                    key: [0xc0 + n; 32],
                    address: format!("node-{n}.example:7100"),
                    api: format!("https://node-{n}.example"),
                    attestor: (n == 1).then(cluster::software),
                }),
            })
            .collect(),
        cluster: Cluster {
            governors: vec!["bank".to_owned(), "board".to_owned()],
            threshold: 2,
            measurements: vec![cluster::measurement()],
            ..Cluster::default()
        },
        users: vec![user("bank", bank()), user("alice", alice()), user("board", board())],
        tokens: vec![GenesisToken {
            symbol: "JPY".to_owned(),
            name: "Japanese yen".to_owned(),
            decimals: 0,
            issuer: "bank".to_owned(),
            policy: Policy::default(),
        }],
        wallets: vec![
            GenesisWallet { owner: "bank".to_owned(), number: 0, balances },
            GenesisWallet { owner: "alice".to_owned(), number: 0, balances: BTreeMap::new() },
        ],
    }
}

pub fn ids() -> (ChainId, UserId, WalletId, WalletId) {
    let genesis = genesis();
    let user = genesis.user_id("bank").expect("bank");
    let wallet = |owner| genesis.wallet_id(owner, 0).expect("wallet");
    (genesis.chain_id(), user, wallet("bank"), wallet("alice"))
}

pub fn operations() -> Vec<(&'static str, Operation)> {
    let (_, user, from, to) = ids();
    let (token, amount) = (TokenId(1), Amount(1_250));
    let text = str::to_owned;
    let create_token = |policy, grants| {
        Operation::CreateToken(CreateToken {
            symbol: text("USD"),
            name: text("US dollar"),
            decimals: 2,
            issuer: user,
            policy: Box::new(policy),
            grants,
        })
    };
    let granted = vec![money::grant(Role::Issuer), money::grant(Role::Governor)];
    vec![
        ("create_user", Operation::CreateUser { access: board(), number: 1 }),
        ("create_wallet", Operation::CreateWallet { owner: user, number: 2 }),
        ("create_token", create_token(Policy::default(), vec![])),
        ("create_token with a policy", create_token(money::policy(), granted)),
        ("issue", Operation::Issue { token, to: from, amount: Amount(u128::MAX) }),
        ("redeem", Operation::Redeem { token, from, amount }),
        ("transfer", Operation::Transfer { token, from, to, amount, reference: text("家賃 7月") }),
        ("transfer without reference", pay(from, to, 1)),
        ("rotate_keys", Operation::RotateKeys { user, access: alice() }),
    ]
}

pub fn pay(from: WalletId, to: WalletId, amount: u128) -> Operation {
    let reference = String::new();
    Operation::Transfer { token: TokenId(1), from, to, amount: Amount(amount), reference }
}

pub fn body(operations: Vec<Operation>) -> TransactionBody {
    let (chain, author, ..) = ids();
    let valid_until_ms = 1_767_225_660_000;
    TransactionBody {
        version: 1,
        chain,
        author,
        valid_until_ms,
        salt: 0x0102_0304,
        operations,
        idempotency_key: None,
    }
}

pub fn payment() -> SignedTransaction {
    let (_, _, from, to) = ids();
    body(vec![pay(from, to, 1_250)]).sign(&secret(KeyKind::Ed25519, 1))
}

/// Excludes the bundle proposal, which lists the board as a party and so cannot have it as author.
fn board_can_author((_, operation): &(&str, Operation)) -> bool {
    !matches!(operation, Operation::ProposeBundle { .. })
}

pub fn by_the_board() -> SignedTransaction {
    let all = operations().into_iter().chain(money::operations()).chain(cluster::operations());
    let mut body = body(all.filter(board_can_author).map(|(_, operation)| operation).collect());
    body.author = genesis().user_id("board").expect("board");
    let id = body.id();
    let sign = |key, kind| KeySignature::new(key, secret(kind, 3).sign(&id.0));
    let signatures = vec![sign(0, KeyKind::Ed25519), sign(2, KeyKind::Secp256k1)];
    SignedTransaction { body, signatures }
}

pub fn filled(byte: u8) -> Hash {
    Hash([byte; 32])
}

pub fn records() -> Vec<(&'static str, Record)> {
    let (_, user, wallet, _) = ids();
    let (previous, transaction) = (filled(0x11), filled(0x22));
    let state = |version, previous, balance, extra: Option<StateExtra>| {
        let extra = extra.map(Box::new);
        let (token, wallet_record) = (TokenId(1), filled(0x55));
        let balance = Amount(balance);
        Record::WalletState(WalletStateRecord {
            wallet,
            token,
            version,
            balance,
            extra,
            previous,
            transaction,
            wallet_record,
            journal: filled(0x56),
        })
    };
    let (sponsor, owner_record, issuer_record) = (user, filled(0x33), filled(0x44));
    let user_record =
        UserRecord { id: user, version: 2, access: board(), sponsor, previous, transaction };
    let wallet_record = WalletRecord {
        id: wallet,
        version: 1,
        owner: user,
        number: 0,
        previous: Hash::ZERO,
        transaction,
        owner_record,
    };
    let token_record = TokenRecord {
        id: TokenId(1),
        version: 2,
        symbol: "JPY".to_owned(),
        name: "Japanese yen".to_owned(),
        decimals: 0,
        issuer: user,
        issued: Amount(1_000_000),
        redeemed: Amount(1_250),
        rules: None,
        previous,
        transaction,
        issuer_record,
    };
    let ruled_token = TokenRecord { rules: Some(Box::new(token_rules())), ..token_record.clone() };
    let extra = StateExtra {
        reserved: Amount(1_250),
        overdraft: Amount::ZERO,
        claims: Amount(450),
        day: 20_454,
        paid_today: Amount(1_250),
    };
    let payment = payment();
    let transaction_record = TransactionRecord {
        id: payment.body.id(),
        witness: payment.witness(),
        height: 7,
        position: 3,
        time_ms: 1_767_225_601_500,
        author_record: filled(0x66),
        spent: vec![SpentState { state: filled(0x77), transaction: filled(0x88) }],
    };
    vec![
        ("user", Record::User(user_record)),
        ("wallet", Record::Wallet(wallet_record)),
        ("token", Record::Token(token_record.into())),
        ("token with rules", Record::Token(ruled_token.into())),
        ("first wallet state", state(1, Hash::ZERO, 0, None)),
        ("later wallet state", state(9, previous, 998_750, None)),
        ("wallet state with more", state(10, previous, 998_000, Some(extra))),
        ("transaction", Record::Transaction(transaction_record.into())),
    ]
}

pub fn journal() -> StateJournal {
    let (_, _, wallet, _) = ids();
    let own = Account::Balance(wallet);
    let held = Account::Reserved(wallet);
    let posting =
        |kind, from, to| Posting::new(kind, TokenId(1), AccountPair { from, to }, Amount(1_250));
    let transaction = payment().body.id();
    let refunded = Item::Payment(kanjo_types::PaymentId { transaction, posting: 2 });
    let postings = [
        posting(PostingKind::Issue, Account::Issuance, own),
        posting(PostingKind::Hold, own, held)
            .with_item(Item::Pending(kanjo_types::PendingId([7; 16]))),
        posting(PostingKind::PayIn, own, Account::Netting(kanjo_types::NettingId([8; 16]))),
        posting(PostingKind::Refund, Account::Balance(WalletId([9; 16])), own)
            .with_reference("invoice 17")
            .with_item(refunded),
    ];
    let numbered = |(operation, posting)| NumberedPosting {
        number: 2 * operation,
        posting: Posting { operation, ..posting },
    };
    let postings = (0..).zip(postings).map(numbered).collect();
    StateJournal { transaction, height: 7, position: 3, time_ms: 1_767_225_601_500, postings }
}

fn sub_block(first_partition: u16, last_partition: u16) -> SubBlock {
    let (parents, transactions_root) = (vec![filled(0x99)], filled(0xa6));
    SubBlock { first_partition, last_partition, parents, transactions: 2, transactions_root }
}

pub fn header() -> Header {
    let (chain, ..) = ids();
    let (token, issued, redeemed) = (TokenId(1), Amount(1_000_000), Amount(1_250));
    Header {
        version: 1,
        chain,
        height: 7,
        parents: vec![filled(0x99)],
        time_ms: 1_767_225_601_500,
        producer: 2,
        transactions: 4,
        transactions_root: filled(0xa1),
        receipts_root: filled(0xa2),
        state_root: filled(0xa3),
        history_root: filled(0xa4),
        membership_hash: filled(0xa5),
        fees: vec![TokenAmount { token, amount: Amount(5) }],
        supply: vec![SupplyChange { token, issued, redeemed }],
        sub_blocks: vec![sub_block(0, 23), sub_block(24, 63)],
    }
}

pub fn certificate() -> Certificate {
    let header = header();
    let vote = |voter: u16, seed| {
        let answer = filled(seed);
        let digest = vote_digest(0, header.height, &header.hash(), &answer);
        let signature = secret(KeyKind::Ed25519, seed).sign(&digest);
        Vote { voter, answer, signature }
    };
    Certificate { epoch: 0, votes: vec![vote(0, 101), vote(2, 103)] }
}

pub fn receipts() -> Vec<(&'static str, Receipt)> {
    let id = payment().body.id();
    let good = Receipt {
        id,
        transaction: filled(0x22),
        result: ResultCode::Ok,
        failed_operation: None,
        rows_root: filled(0xb1),
        rows: 2,
    };
    let failed = Receipt {
        result: ResultCode::InsufficientFunds,
        failed_operation: Some(0),
        rows: 0,
        ..good.clone()
    };
    let genesis = genesis_receipt(ids().0, 6, filled(0xb2));
    vec![("done", good), ("failed", failed), ("genesis", genesis)]
}

fn token_rules() -> TokenRules {
    let scheduled = ScheduledPolicy { policy: Policy::default(), from_ms: money::LATER_MS };
    TokenRules {
        charter: money::policy(),
        policy: money::policy(),
        scheduled_policy: Some(scheduled),
        credit: Amount(50),
        credit_peak: Amount(80),
    }
}
