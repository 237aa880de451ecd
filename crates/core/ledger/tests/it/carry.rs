//! A new ledger takes over another.

use crate::common::{
    Chain, KeySet, START_MS, body, empty_genesis, genesis_token, genesis_user, genesis_wallet,
};
use kanjo_types::carry::{CarriedBalance, CarriedTransaction, CarryStep, Origin};
use kanjo_types::journal::{Account, AccountPair, Posting, PostingKind};
use kanjo_types::money::{Role, Scope};
use kanjo_types::record::auxiliary::{AuthorityRecord, ClosureRecord, Links, RevocationRecord};
use kanjo_types::record::{TokenRecord, UserRecord, WalletRecord};
use kanjo_types::stored::Entry;
use kanjo_types::{
    Amount, ChainId, Genesis, Hash, NettingId, Operation, Record, Refusal, ResultCode, TokenId,
    TransactionBody, UserId, WalletId,
};

const TOKEN: TokenId = TokenId(1);
const LAST_YEAR_MS: u64 = START_MS - 365 * 86_400_000;
/// The id that a customer had on the other ledger.
const ALICE: UserId = UserId([0xa1; 16]);

fn genesis() -> Genesis {
    let mut genesis = empty_genesis();
    genesis.users = ["operator", "governor"].map(|it| genesis_user(it, &KeySet::single(it))).into();
    genesis.wallets = vec![genesis_wallet("operator", 0, &[])];
    genesis.rules.operators = vec!["operator".to_owned()];
    (genesis.cluster.governors, genesis.cluster.threshold) = (vec!["governor".to_owned()], 1);
    genesis
}

fn begin() -> CarryStep {
    let (header, export) = (Hash([2; 32]), Hash([3; 32]));
    CarryStep::Begin(Origin { chain: ChainId(Hash([1; 32])), height: 9, header, export })
}

fn user(id: UserId, key: &str) -> Record {
    let (access, previous, transaction) = (KeySet::single(key).access, Hash::ZERO, Hash::ZERO);
    Record::User(UserRecord { id, version: 1, access, sponsor: id, previous, transaction })
}

fn carried(time_ms: u64, rows: Vec<Record>, postings: Vec<Posting>) -> CarryStep {
    let (original, author, labels) = (None, ALICE, Vec::new());
    CarryStep::Transaction(CarriedTransaction { original, time_ms, author, rows, postings, labels })
}

fn posting(from: Account, to: Account, amount: u128) -> Posting {
    Posting::new(PostingKind::Payment, TOKEN, AccountPair { from, to }, Amount(amount))
}

struct Move {
    chain: Chain,
    steps: u64,
}

impl Move {
    fn new(genesis: Genesis) -> Self {
        Self { chain: Chain::new(genesis), steps: 0 }
    }

    /// Returns a ledger that is loading, on which Alice was issued 100 last year.
    fn loading() -> Self {
        let mut it = Self::new(genesis());
        let (previous, transaction) = (Hash::ZERO, Hash::ZERO);
        let wallet = WalletRecord {
            id: it.wallet(),
            version: 1,
            owner: ALICE,
            number: 0,
            previous,
            transaction,
            owner_record: Hash::ZERO,
        };
        let token = TokenRecord {
            id: TOKEN,
            version: 1,
            symbol: "USD".to_owned(),
            name: "Dollar".to_owned(),
            decimals: 2,
            issuer: ALICE,
            issued: Amount(999),
            redeemed: Amount::ZERO,
            rules: None,
            previous,
            transaction,
            issuer_record: Hash::ZERO,
        };
        let rows = vec![user(ALICE, "alice"), Record::Wallet(wallet), Record::Token(token.into())];
        let issued = posting(Account::Issuance, Account::Balance(it.wallet()), 100);
        let issued = Posting { kind: PostingKind::Issue, ..issued };
        for step in [begin(), carried(LAST_YEAR_MS, rows, vec![issued])] {
            assert_eq!(it.step(step), Ok(ResultCode::Ok));
        }
        it
    }

    fn id(&self, name: &str) -> UserId {
        self.chain.genesis.user_id(name).unwrap_or(ALICE)
    }

    fn wallet(&self) -> WalletId {
        WalletId::derive(self.chain.chain(), ALICE, 0)
    }

    fn send(&mut self, name: &str, operations: Vec<Operation>) -> Result<Entry, Refusal> {
        let (salt, now_ms) = (self.chain.height(), START_MS + self.chain.height() + 1);
        let body = body(self.chain.chain(), self.id(name), now_ms + 1_000, salt, operations);
        let signed = KeySet::single(name).sign(TransactionBody { version: 2, ..body });
        let verified = self.chain.admit(&signed).map_err(|it| it.refusal)?;
        self.chain.block(now_ms, &[verified]).remove(0).map_err(|it| it.refusal)
    }

    fn step_of(&mut self, name: &str, number: u64, step: CarryStep) -> Result<ResultCode, Refusal> {
        let result = self.send(name, vec![Operation::Carry { number, step: step.into() }])?.result;
        self.steps += u64::from(result.is_ok());
        Ok(result)
    }

    fn step(&mut self, step: CarryStep) -> Result<ResultCode, Refusal> {
        self.step_of("operator", self.steps, step)
    }

    fn pay(&mut self, amount: u128) -> Result<Entry, Refusal> {
        let (from, to) = (self.wallet(), self.chain.genesis.wallet_id("operator", 0).unwrap());
        let (amount, reference) = (Amount(amount), String::new());
        self.send("alice", vec![Operation::Transfer { token: TOKEN, from, to, amount, reference }])
    }
}

#[test]
fn a_ledger_takes_payments_only_after_its_last_step_and_no_step_after_that() {
    let mut it = Move::loading();
    assert_eq!(it.chain.blocks[2].entries[0].record.time_ms, LAST_YEAR_MS);
    assert_eq!(it.chain.ledger.circulating(TOKEN), 100, "the totals follow from the postings");
    assert_eq!(it.pay(1).unwrap_err(), Refusal::LedgerLoading);
    for number in [0, 1, 3] {
        assert_eq!(
            it.step_of("operator", number, CarryStep::Finish),
            Err(Refusal::CarryOutOfOrder)
        );
    }
    assert_eq!(it.step_of("alice", 2, CarryStep::Finish), Ok(ResultCode::NotPermitted));
    assert_eq!(it.step(CarryStep::Finish), Ok(ResultCode::Ok));
    assert_eq!(it.pay(100).unwrap().result, ResultCode::Ok);
    assert_eq!(it.step(carried(START_MS, Vec::new(), Vec::new())), Err(Refusal::CarryOutOfOrder));
    assert_eq!(it.step_of("operator", 0, begin()), Err(Refusal::CarryOutOfOrder));
}

#[test]
fn only_an_empty_ledger_can_begin() {
    let mut with_token = genesis();
    with_token.tokens = vec![genesis_token("VSM", "operator")];
    assert_eq!(Move::new(with_token).step(begin()), Ok(ResultCode::LedgerNotEmpty));

    let mut it = Move::new(genesis());
    assert_eq!(it.step(CarryStep::Finish), Err(Refusal::CarryOutOfOrder));
    assert_eq!(it.step_of("governor", 0, begin()), Ok(ResultCode::NotPermitted));
    let access = KeySet::single("bob").access;
    it.send("operator", vec![Operation::CreateUser { access, number: 0 }]).unwrap();
    assert_eq!(it.step(begin()), Ok(ResultCode::LedgerNotEmpty), "it could replace Bob's keys");
}

#[test]
fn an_operator_gains_no_power_over_a_governor() {
    let mut it = Move::loading();
    let governor = it.id("governor");
    let guardians = AuthorityRecord {
        scope: Scope::User(governor),
        role: Role::Guardian,
        links: Links::default(),
        holders: vec![ALICE],
        threshold: 1,
        delay_ms: 0,
    };
    for (row, expected) in [
        (user(governor, "operator"), ResultCode::ProtectedUser),
        (guardians.into(), ResultCode::ProtectedUser),
        (user(governor, "governor"), ResultCode::Ok),
    ] {
        assert_eq!(it.step(carried(LAST_YEAR_MS, vec![row], Vec::new())), Ok(expected));
    }
}

#[test]
fn carried_money_must_add_up() {
    use Account::{Balance, Clearing, Issuance, Netting, Reserved};
    let mut it = Move::loading();
    let (wallet, netting) = (it.wallet(), Netting(NettingId([7; 16])));
    for (from, to, amount, expected) in [
        (Balance(wallet), Issuance, 101, ResultCode::InsufficientFunds),
        (Reserved(wallet), Balance(wallet), 1, ResultCode::InsufficientFunds),
        (Clearing, Balance(wallet), 1, ResultCode::InsufficientFunds),
        (netting, Balance(wallet), 1, ResultCode::InsufficientFunds),
        (Balance(wallet), Balance(WalletId([9; 16])), 1, ResultCode::UnknownWallet),
    ] {
        let step = carried(LAST_YEAR_MS, Vec::new(), vec![posting(from, to, amount)]);
        assert_eq!(it.step(step), Ok(expected), "{from} to {to}");
    }
    for (balance, expected) in [(99, ResultCode::CarryMismatch), (100, ResultCode::Ok)] {
        let (balance, overdraft) = (Amount(balance), Amount::ZERO);
        let step =
            CarryStep::Balances(vec![CarriedBalance { wallet, token: TOKEN, balance, overdraft }]);
        assert_eq!(it.step(step), Ok(expected));
    }
}

#[test]
fn times_neither_go_back_nor_lie_ahead() {
    let mut it = Move::loading();
    for time_ms in [LAST_YEAR_MS - 1, START_MS + 60_000] {
        assert_eq!(
            it.step(carried(time_ms, Vec::new(), Vec::new())),
            Ok(ResultCode::CarryMismatch)
        );
        let block = it.chain.blocks.last().unwrap();
        assert_eq!(block.entries[0].record.time_ms, block.header.time_ms);
    }
}

#[test]
fn a_step_has_only_valid_rows_and_stands_alone() {
    let mut it = Move::loading();
    let links = Links::default();
    let revocation = RevocationRecord { user: ALICE, links, revoked_ms: 0, used_exemption: false };
    let step = carried(LAST_YEAR_MS, vec![revocation.into()], Vec::new());
    assert_eq!(it.step(step), Err(Refusal::InvalidCarry));
    let twice = posting(Account::Issuance, Account::Issuance, 1);
    assert_eq!(it.step(carried(LAST_YEAR_MS, Vec::new(), vec![twice])), Err(Refusal::InvalidCarry));
    let closure = ClosureRecord { wallet: WalletId([9; 16]), links, closed: true, since_ms: 0 };
    let step = carried(LAST_YEAR_MS, vec![closure.into()], Vec::new());
    assert_eq!(it.step(step), Ok(ResultCode::UnknownWallet));
    let steps = [2, 3].map(|number| Operation::Carry { number, step: CarryStep::Finish.into() });
    assert_eq!(it.send("operator", steps.into()).unwrap_err(), Refusal::InvalidCarry);
}
