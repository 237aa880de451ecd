//! Real payments run in batches and in parallel, with the results of serial execution: a service
//! sends them for its customers, with keys and order numbers, in a token with a fee and limits.

use crate::common::split::{TestThreads, execute_split, random_split};
use crate::common::{self, KeySet, START_MS, all_rows, cases};
use kanjo_ledger::block::genesis_block;
use kanjo_ledger::{BlockContext, Ledger, Parallelism, VerifiedTransaction, prepare_value, verify};
use kanjo_types::label::LabelTarget;
use kanjo_types::money::{
    ActionRequest, AdminAction, Direction, FreezeTarget, Grant, Reason, Role,
};
use kanjo_types::policy::{ClassLimits, Fee};
use kanjo_types::stored::Entry;
use kanjo_types::sub_chain::SubChains;
use kanjo_types::transaction::{CreateToken, RefusalError};
use kanjo_types::{Amount, Genesis, Hash, Operation, Policy, TokenId, UserId, WalletId};
use proptest::collection::vec;
use proptest::prelude::*;

/// User 0 issues the token and receives its fees. User 1 is the service.
const USERS: usize = 14;
const SERVICE: usize = 1;
/// Each user has two: wallet `n` is the user `n % USERS`'s.
const WALLETS: usize = 2 * USERS;
const USD: TokenId = TokenId(1);
const BLOCK: BlockContext = BlockContext { height: 2, time_ms: START_MS + 2 };

struct Bank {
    genesis: Genesis,
    keys: Vec<KeySet>,
    limits_per_user: bool,
    /// Whether a wallet and a user are frozen, and another wallet has credit and a floor.
    has_controls: bool,
}

/// The paying and the paid wallet, the amount, the order number and the idempotency key.
type Order = (usize, usize, u128, Option<u8>, Option<u8>);

impl Bank {
    fn new(limits_per_user: bool) -> Self {
        let keys = Vec::from_iter((0..USERS).map(|user| KeySet::single(&format!("user {user}"))));
        let mut genesis = common::empty_genesis();
        for (user, keys) in keys.iter().enumerate() {
            let name = user.to_string();
            genesis.users.push(common::genesis_user(&name, keys));
            genesis.wallets.extend([0, 1].map(|number| common::genesis_wallet(&name, number, &[])));
        }
        genesis.rules.operators = vec!["0".to_owned()];
        Self { genesis, keys, limits_per_user, has_controls: false }
    }

    fn user(&self, user: usize) -> UserId {
        UserId::derive(self.genesis.chain_id(), &self.keys[user].access, 0)
    }

    fn wallet(&self, wallet: usize) -> WalletId {
        let number = (wallet / USERS) as u64;
        WalletId::derive(self.genesis.chain_id(), self.user(wallet % USERS), number)
    }

    /// Returns a ledger in which every wallet has 20 dollars.
    fn ledger(&self) -> Ledger {
        let (_, mut ledger, _) = genesis_block(&self.genesis);
        let [max_balance, max_payment, max_day] = [55, 15, 25].map(|it| Some(Amount(it)));
        let policy = Policy {
            fee: Some(Fee::new(Amount::ZERO, 2_000, self.wallet(0))),
            classes: vec![ClassLimits { max_balance, max_payment, max_day }],
            limits_per_user: self.limits_per_user,
            ..Policy::regulated()
        };
        let create = Operation::CreateToken(CreateToken {
            symbol: "USD".to_owned(),
            name: "Dollar".to_owned(),
            decimals: 2,
            issuer: self.user(0),
            policy: Box::new(policy),
            grants: [Role::Freezer, Role::Approver]
                .map(|role| Grant { role, holders: vec![self.user(0)], threshold: 1 })
                .into(),
        });
        let issue = |to| Operation::Issue { token: USD, to: self.wallet(to), amount: Amount(20) };
        let block = BlockContext { height: 1, time_ms: START_MS + 1 };
        ledger.state_mut().begin_block(block);
        let funding = (0..WALLETS).map(issue).chain(self.controls()).collect();
        for (position, operations) in (0..).zip([vec![create], funding]) {
            let transaction = self.admit(&ledger, &[0], operations, 0, None);
            let entry = ledger.execute(block, position, &transaction).unwrap();
            assert!(entry.result.is_ok(), "{} in {:?}", entry.result, entry.failed_operation);
        }
        ledger.state_mut().end_block();
        ledger
    }

    fn controls(&self) -> Vec<Operation> {
        let freeze = |target, direction| AdminAction::Freeze {
            token: USD,
            target,
            direction,
            until_ms: None,
        };
        let terms = |wallet, credit, floor| AdminAction::SetTerms {
            token: USD,
            wallet: self.wallet(wallet),
            approved: false,
            class: 0,
            credit: Amount(credit),
            floor: Amount(floor),
        };
        let actions = [
            freeze(FreezeTarget::Wallet(self.wallet(2)), Direction::Outgoing),
            freeze(FreezeTarget::User(self.user(5)), Direction::Incoming),
            terms(6, 10, 0),
            terms(8, 0, 12),
        ];
        let operation = |action| {
            let reason = Reason { code: "TEST".to_owned(), reference: String::new() };
            let request = Box::new(ActionRequest { action, reason, expires_ms: START_MS + 1_000 });
            Operation::Action { request, evidence: Vec::new() }
        };
        actions.into_iter().filter(|_| self.has_controls).map(operation).collect()
    }

    fn admit(
        &self,
        ledger: &Ledger,
        signers: &[usize],
        operations: Vec<Operation>,
        salt: u64,
        key: Option<u8>,
    ) -> VerifiedTransaction {
        let (chain, author) = (ledger.chain(), self.user(signers[0]));
        let mut body = common::body(chain, author, START_MS + 30_000, salt, operations);
        body.idempotency_key = key.map(|key| key.to_string());
        let mut signed = self.keys[signers[0]].sign(body.clone());
        for (position, party) in (1..).zip(&signers[1..]) {
            signed
                .signatures
                .extend(self.keys[*party].sign_at(body.clone(), &[position]).signatures);
        }
        let mut batch = vec![(prepare_value(&signed, chain).unwrap(), None)];
        ledger.look_up(&mut batch);
        verify(batch).pop().unwrap().unwrap()
    }

    /// Returns the orders as the service sends them.
    fn orders(&self, ledger: &Ledger, orders: &[Order]) -> Vec<VerifiedTransaction> {
        let order = |(salt, &(from, to, amount, number, key)): (u64, &Order)| {
            let payer = Some(from % USERS).filter(|payer| *payer != SERVICE);
            let parties = payer.map(|payer| Operation::Parties { users: vec![self.user(payer)] });
            let (from, to, amount) = (self.wallet(from), self.wallet(to), Amount(amount));
            let transfer =
                Operation::Transfer { token: USD, from, to, amount, reference: String::new() };
            let label = number.map(|number| Operation::Label {
                target: LabelTarget::Operation(u32::from(payer.is_some())),
                external_id: Some(format!("order-{number}")),
                category: None,
                metadata: [].into(),
            });
            let operations = parties.into_iter().chain([transfer]).chain(label).collect();
            let signers = Vec::from_iter([SERVICE].into_iter().chain(payer));
            self.admit(ledger, &signers, operations, salt, key)
        };
        (0..).zip(orders).map(order).collect()
    }
}

fn execute_batches(
    ledger: &mut Ledger,
    all: &[VerifiedTransaction],
) -> Vec<Result<Entry, RefusalError>> {
    let mut outcomes: Vec<Result<Entry, RefusalError>> = Vec::new();
    while let rest @ [next, ..] = &all[outcomes.len()..] {
        let position = u32::try_from(outcomes.iter().flatten().count()).unwrap();
        match ledger.execute_batch(BLOCK, position, rest.iter()) {
            none if none.is_empty() => outcomes.push(ledger.execute(BLOCK, position, next)),
            batch => outcomes.extend(batch),
        }
    }
    outcomes
}

#[test]
fn the_orders_of_one_service_form_one_batch_and_use_several_sub_chains() {
    for limits_per_user in [false, true] {
        let bank = Bank::new(limits_per_user);
        let order = |number: u8| {
            let from = 2 + 2 * usize::from(number);
            (from, from + 1, 10, Some(number), Some(number))
        };
        let orders = bank.orders(&bank.ledger(), &Vec::from_iter((0..6).map(order)));
        let threads = TestThreads::default();
        let sub_chains =
            (1..16).fold(SubChains::default(), |all, at| all.split_at(4 * at).unwrap());
        let parallelism = Parallelism { sub_chains, threads: &threads };
        let in_parallel = bank.ledger().execute_parallel(BLOCK, 0, orders.iter(), parallelism);
        assert!(in_parallel == bank.ledger().execute_batch(BLOCK, 0, orders.iter()));
        let entries = Vec::from_iter(in_parallel.into_iter().flatten());
        let fees = entries.iter().map(|it| it.rows.last().unwrap().state().unwrap().balance.0);
        assert_eq!(Vec::from_iter(fees), [22, 24, 26, 28, 30, 32]);
        let waves = threads.waves.take();
        assert!(matches!(&waves[..], [tasks] if tasks.len() > 1), "{waves:?}");
        let named = entries.iter().map(|entry| sub_chains.index_of(entry.partition()));
        assert_eq!(std::collections::BTreeSet::from_iter(named).len(), waves[0].len());
    }
}

#[test]
fn a_batch_obeys_freezes_and_floors() {
    let bank = Bank { has_controls: true, ..Bank::new(false) };
    // Each failure ends a batch, so each has a payment before it.
    let wallets = [(10, 11), (2, 3), (12, 13), (4, 5 + USERS), (15, 16), (8, 9)];
    let orders = bank.orders(&bank.ledger(), &wallets.map(|(from, to)| (from, to, 10, None, None)));
    for pair in orders.chunks(2) {
        let entries = bank.ledger().execute_batch(BLOCK, 0, pair.iter());
        let results = Vec::from_iter(entries.into_iter().map(|it| it.unwrap().result.is_ok()));
        assert_eq!(results, [true, false]);
    }
}

/// The ranges are small, so that limits are reached, and order numbers and keys are used again. The
/// smallest amount has no fee.
fn order() -> impl Strategy<Value = Order> {
    let number = || proptest::option::of(0..200u8);
    (0..WALLETS, 1..WALLETS, proptest::sample::select(vec![1, 5, 10, 16]), number(), number())
        .prop_map(|(from, step, amount, id, key)| (from, (from + step) % WALLETS, amount, id, key))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(96)))]

    #[test]
    fn batches_and_splits_equal_serial_execution_and_can_be_rolled_back(
        orders in vec(order(), 1..90), seed: [u8; 32], inline_max in 0..3usize, per_user: bool,
        has_controls: bool,
    ) {
        let bank = Bank { has_controls, ..Bank::new(per_user) };
        let threads = &TestThreads { inline_max, ..TestThreads::default() };
        let ways = [Some(SubChains::default()), Some(random_split(Hash(seed))), None];
        let [serial, split, batched] = ways.map(|sub_chains| {
            let mut ledger = bank.ledger();
            let (before, orders) = (all_rows(&ledger), bank.orders(&ledger, &orders));
            ledger.state_mut().enable_undo(1);
            ledger.state_mut().begin_block(BLOCK);
            let outcomes = match sub_chains.map(|sub_chains| Parallelism { sub_chains, threads }) {
                Some(parallelism) => execute_split(&mut ledger, BLOCK, 0, &orders, parallelism),
                None => execute_batches(&mut ledger, &orders),
            };
            let first = |it: &VerifiedTransaction| ledger.first_outcome(it.prepared(), BLOCK.time_ms);
            let (keys, work) = (Vec::from_iter(orders.iter().map(first)), ledger.block_work());
            let (effects, after) = (ledger.state_mut().end_block(), all_rows(&ledger));
            ledger.state_mut().rollback(1).unwrap();
            assert!(all_rows(&ledger) == before);
            (outcomes, keys, work, effects.leaves, effects.fees, after)
        });
        prop_assert!(split == serial && batched == serial);
    }
}
