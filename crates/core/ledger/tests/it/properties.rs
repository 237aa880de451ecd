//! Property tests: random histories are compared with a reference model, and with the same ledger
//! after re-execution, recovery and rollback.
//!
//! After every block, [`common::Chain`] checks conservation of money, version chains and hash
//! links, incremental against bulk-built trees, the block encoding round trip, and a ledger that
//! only redoes blocks.
#![allow(missing_docs, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use crate::common;
use crate::model;

use common::{Chain, KeySet, START_MS, all_rows};
use kanjo_ledger::block::build_trees;
use kanjo_ledger::{BlockContext, Ledger, VerifiedTransaction};
use kanjo_types::outcome::Refusal;
use kanjo_types::stored::Entry;
use kanjo_types::transaction::{CreateToken, RefusalError};
use kanjo_types::{Amount, Genesis, Operation, TokenId, UserId, WalletId};
use model::Model;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const USERS: u8 = 7;
const FIRST_USERS: u8 = 4;
const KEY_SETS: u8 = 3;
const SYMBOLS: [&str; 5] = ["JPY", "VSM", "EUR", "X1", "X2"];
const WINDOW_MS: u64 = 60_000;

/// A wallet, identified by owner and number.
type WalletRef = (u8, u8);

#[derive(Debug, Clone)]
enum Plan {
    User(u8),
    Wallet(WalletRef),
    Token { symbol: u8, issuer: u8 },
    Issue { token: u8, to: WalletRef, amount: u128 },
    Redeem { token: u8, from: WalletRef, amount: u128 },
    Pay { token: u8, from: WalletRef, to: WalletRef, amount: u128 },
    Rotate { user: u8, keys: u8 },
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    None,
    OtherKeys,
    Expired,
    TooLong,
    AtTheLastMoment,
    Again(u8),
    /// The key and operations of the author's last transaction with a key, signed anew.
    Repeat,
    NextBlock,
}

#[derive(Debug, Clone)]
struct TransactionPlan {
    author: u8,
    fault: Fault,
    key: Option<u8>,
    plans: Vec<Plan>,
}

#[derive(Debug, Clone)]
struct History {
    open_registration: bool,
    open_tokens: bool,
    blocks: Vec<(u64, Vec<TransactionPlan>)>,
    /// What happens after each block of a [replay](common::failover::replay).
    events: Vec<u8>,
}

fn amounts() -> impl Strategy<Value = u128> {
    prop_oneof![
        8 => 1u128..40,
        1 => Just(0),
        1 => Just(u128::MAX),
        1 => Just(u128::MAX - 1),
        1 => Just(u128::MAX / 2),
        1 => any::<u128>(),
    ]
}

fn wallet_refs() -> impl Strategy<Value = WalletRef> {
    (0..USERS, prop_oneof![3 => Just(0u8), 1 => Just(1u8)])
}

fn plans() -> impl Strategy<Value = Plan> {
    let token = || prop_oneof![6 => Just(1u8), 2 => Just(2u8), 1 => 0..7u8];
    prop_oneof![
        2 => (0..USERS).prop_map(Plan::User),
        2 => wallet_refs().prop_map(Plan::Wallet),
        1 => (0..5u8, 0..USERS).prop_map(|(symbol, issuer)| Plan::Token { symbol, issuer }),
        3 => (token(), wallet_refs(), amounts())
            .prop_map(|(token, to, amount)| Plan::Issue { token, to, amount }),
        2 => (token(), wallet_refs(), amounts())
            .prop_map(|(token, from, amount)| Plan::Redeem { token, from, amount }),
        12 => (token(), wallet_refs(), wallet_refs(), amounts())
            .prop_map(|(token, from, to, amount)| Plan::Pay { token, from, to, amount }),
        1 => (0..USERS, 0..KEY_SETS).prop_map(|(user, keys)| Plan::Rotate { user, keys }),
    ]
}

/// Biases a plan towards what its author may do. Otherwise almost every batch would fail.
fn biased(author: u8, plan: Plan, honest: bool) -> Plan {
    if !honest {
        return plan;
    }
    match plan {
        Plan::Pay { token, from, to, amount } => {
            Plan::Pay { token, from: (author, from.1), to, amount }
        }
        Plan::Redeem { token, from, amount } => {
            Plan::Redeem { token, from: (author, from.1), amount }
        }
        Plan::Wallet(wallet) => Plan::Wallet((author, wallet.1)),
        Plan::Rotate { keys, .. } => Plan::Rotate { user: author, keys },
        other => other,
    }
}

fn transaction_plans() -> impl Strategy<Value = TransactionPlan> {
    let fault = prop_oneof![
        20 => Just(Fault::None),
        1 => Just(Fault::OtherKeys),
        1 => Just(Fault::Expired),
        1 => Just(Fault::TooLong),
        1 => Just(Fault::AtTheLastMoment),
        2 => (0..40u8).prop_map(Fault::Again),
        3 => Just(Fault::Repeat),
        2 => Just(Fault::NextBlock),
    ];
    let plans = prop_oneof![
        3 => prop::collection::vec((plans(), prop::bool::weighted(0.9)), 1..3),
        1 => prop::collection::vec((plans(), prop::bool::weighted(0.97)), 3..14),
    ];
    let author = prop_oneof![3 => Just(0u8), 5 => 0..USERS];
    let key = prop::option::weighted(0.3, 0..4u8);
    (author, fault, key, plans).prop_map(|(author, fault, key, plans)| {
        let plans = plans.into_iter().map(|(plan, honest)| biased(author, plan, honest)).collect();
        TransactionPlan { author, fault, key, plans }
    })
}

fn histories() -> impl Strategy<Value = History> {
    let gap = prop_oneof![4 => 0..2_000u64, 1 => 30_000..90_000u64];
    let blocks =
        prop::collection::vec((gap, prop::collection::vec(transaction_plans(), 0..9)), 1..12);
    let events = prop::collection::vec(0..42u8, 12);
    (any::<bool>(), any::<bool>(), blocks, events).prop_map(
        |(open_registration, open_tokens, blocks, events)| History {
            open_registration,
            open_tokens,
            blocks,
            events,
        },
    )
}

fn key_set(user: u8, version: u8) -> KeySet {
    KeySet::single(&format!("user {user} keys {version}"))
}

struct Names {
    key_sets: Vec<Vec<KeySet>>,
    users: Vec<UserId>,
    chain: kanjo_types::ChainId,
}

impl Names {
    fn wallet(&self, wallet: WalletRef) -> WalletId {
        WalletId::derive(self.chain, self.users[usize::from(wallet.0)], u64::from(wallet.1))
    }

    fn operation(&self, plan: &Plan) -> Operation {
        let user = |user: &u8| self.users[usize::from(*user)];
        let access = |user: &u8, keys: u8| {
            self.key_sets[usize::from(*user)][usize::from(keys)].access.clone()
        };
        match plan {
            Plan::User(new) => Operation::CreateUser { access: access(new, 0), number: 0 },
            Plan::Wallet((owner, number)) => {
                Operation::CreateWallet { owner: user(owner), number: u64::from(*number) }
            }
            Plan::Token { symbol, issuer } => Operation::CreateToken(CreateToken {
                symbol: SYMBOLS[usize::from(*symbol)].to_owned(),
                name: "a token".to_owned(),
                decimals: 2,
                issuer: user(issuer),
                policy: Box::default(),
                grants: Vec::new(),
            }),
            Plan::Issue { token, to, amount } => Operation::Issue {
                token: TokenId(u32::from(*token)),
                to: self.wallet(*to),
                amount: Amount(*amount),
            },
            Plan::Redeem { token, from, amount } => Operation::Redeem {
                token: TokenId(u32::from(*token)),
                from: self.wallet(*from),
                amount: Amount(*amount),
            },
            Plan::Pay { token, from, to, amount } => Operation::Transfer {
                token: TokenId(u32::from(*token)),
                from: self.wallet(*from),
                to: self.wallet(*to),
                amount: Amount(*amount),
                reference: String::new(),
            },
            Plan::Rotate { user: whose, keys } => {
                Operation::RotateKeys { user: user(whose), access: access(whose, *keys) }
            }
        }
    }
}

fn genesis_of(history: &History) -> Genesis {
    let mut genesis = common::empty_genesis();
    genesis.rules.replay_window_ms = WINDOW_MS;
    genesis.rules.idempotency_window_ms = 1_000;
    genesis.rules.open_registration = history.open_registration;
    genesis.rules.open_tokens = history.open_tokens;
    genesis.rules.operators = vec!["0".to_owned()];
    for user in 0..FIRST_USERS {
        genesis.users.push(common::genesis_user(&user.to_string(), &key_set(user, 0)));
    }
    genesis.tokens.push(common::genesis_token("JPY", "0"));
    genesis.tokens.push(common::genesis_token("VSM", "1"));
    for user in 0..3u8 {
        let balances: &[(&str, u128)] = match user {
            0 => &[("JPY", 100), ("VSM", 7)],
            1 => &[("JPY", 60)],
            // Close to the maximum, so that sums overflow if they are computed in the wrong order.
            _ => &[("VSM", u128::MAX - 20)],
        };
        genesis.wallets.push(common::genesis_wallet(&user.to_string(), 0, balances));
        genesis.wallets.push(common::genesis_wallet(&user.to_string(), 1, &[]));
    }
    genesis
}

type ExecutedBlocks = Vec<(BlockContext, Vec<(VerifiedTransaction, Result<Entry, RefusalError>)>)>;

struct Run {
    chain: Chain,
    model: Model,
    executed: ExecutedBlocks,
}

/// An admitted transaction that awaits execution.
struct AdmittedTransaction {
    verified: VerifiedTransaction,
    keys: KeySet,
}

fn run(history: &History) -> Run {
    let genesis = genesis_of(history);
    let chain_id = genesis.chain_id();
    let key_sets: Vec<Vec<KeySet>> =
        (0..USERS).map(|user| (0..KEY_SETS).map(|keys| key_set(user, keys)).collect()).collect();
    let users = key_sets.iter().map(|sets| UserId::derive(chain_id, &sets[0].access, 0)).collect();
    let names = Names { key_sets, users, chain: chain_id };
    let mut run =
        Run { model: Model::new(&genesis), chain: Chain::new(genesis), executed: Vec::new() };
    run.chain.compared_every = 3;
    let mut time_ms = START_MS;
    let mut salt = 0;
    let mut late: Vec<AdmittedTransaction> = Vec::new();
    let mut sent_before: Vec<kanjo_types::SignedTransaction> = Vec::new();
    for (number, (gap, transaction_plans)) in history.blocks.iter().enumerate() {
        time_ms += gap;
        let mut queue = std::mem::take(&mut late);
        for planned in transaction_plans {
            salt += 1;
            let Some(waiting) = admit(&run, &names, planned, time_ms, salt, &mut sent_before)
            else {
                continue;
            };
            if matches!(planned.fault, Fault::NextBlock) { &mut late } else { &mut queue }
                .push(waiting);
        }
        execute(&mut run, time_ms, &queue);
        if history.events[number] < 14 {
            run.chain.keep_store();
        }
    }
    run.chain.compare();
    run
}

/// Signs and admits a transaction, and compares the result of admission with the model.
fn admit(
    run: &Run,
    names: &Names,
    planned: &TransactionPlan,
    time_ms: u64,
    salt: u64,
    sent_before: &mut Vec<kanjo_types::SignedTransaction>,
) -> Option<AdmittedTransaction> {
    let author = names.users[usize::from(planned.author)];
    let valid_until = match planned.fault {
        Fault::Expired => time_ms - 1,
        Fault::TooLong => time_ms + WINDOW_MS + 1,
        Fault::AtTheLastMoment => time_ms,
        _ => time_ms + WINDOW_MS / 2,
    };
    let operations = planned.plans.iter().map(|plan| names.operation(plan)).collect();
    let mut body = common::body(run.chain.chain(), author, valid_until, salt, operations);
    body.idempotency_key = planned.key.map(|key| key.to_string());
    let mut own = sent_before.iter().map(|sent| &sent.body).filter(|sent| sent.author == author);
    if let (Fault::Repeat, Some(last)) =
        (planned.fault, own.rfind(|it| it.idempotency_key.is_some()))
    {
        body = kanjo_types::TransactionBody { valid_until_ms: valid_until, salt, ..last.clone() };
    }
    let sets = names.key_sets.iter().flatten();
    let find = |access: &kanjo_types::Access| {
        sets.clone().find(|set| set.access == *access).expect("known keys").clone()
    };
    let first = &names.key_sets[usize::from(planned.author)][0];
    let mut keys = run.model.access_of(&author).map_or_else(|| first.clone(), find);
    if matches!(planned.fault, Fault::OtherKeys) {
        keys = key_set(planned.author, 9);
    }
    let mut signed = keys.sign(body);
    if let Fault::Again(which) = planned.fault
        && let Some(earlier) = sent_before.get(usize::from(which))
    {
        signed = earlier.clone();
        let sets = sets.clone().chain(std::iter::once(&keys));
        let digest = signed.body.id().0;
        let signer = sets.into_iter().find(|set| {
            let key = set.access.keys()[0];
            kanjo_types::signature::verify(&key, &digest, &signed.signatures[0].signature)
        });
        keys = signer?.clone();
    }
    sent_before.push(signed.clone());
    let expected = run.model.admission(&signed.body, &keys.access);
    let admitted = run.chain.admit(&signed);
    assert_eq!(admitted.as_ref().err().map(|refused| refused.refusal), expected);
    Some(AdmittedTransaction { verified: admitted.ok()?, keys })
}

fn execute(run: &mut Run, time_ms: u64, queue: &[AdmittedTransaction]) {
    let transactions: Vec<VerifiedTransaction> =
        queue.iter().map(|item| item.verified.clone()).collect();
    let outcomes = run.chain.block(time_ms, &transactions);
    for (item, outcome) in queue.iter().zip(&outcomes) {
        let body = &item.verified.prepared().transaction().body;
        let expected = run.model.execute(time_ms, body, &item.keys.access);
        let found: Result<_, Refusal> = outcome
            .as_ref()
            .map(|entry| (entry.result, entry.failed_operation))
            .map_err(|refused| refused.refusal);
        assert_eq!(found, expected, "{body:?}");
    }
    run.model.compare(&run.chain.ledger);
    let context = BlockContext { height: run.chain.height(), time_ms };
    run.executed.push((context, transactions.into_iter().zip(outcomes).collect()));
}

/// Executes the same transactions on another ledger.
fn feed(
    ledger: &mut Ledger,
    context: BlockContext,
    items: &[(VerifiedTransaction, Result<Entry, RefusalError>)],
) -> Vec<Result<Entry, RefusalError>> {
    ledger.state_mut().begin_block(context);
    let mut position = 0;
    let mut outcomes = Vec::new();
    for (verified, _) in items {
        let outcome = ledger.execute(context, position, verified);
        position += u32::from(outcome.is_ok());
        outcomes.push(outcome);
    }
    outcomes
}

fn config(cases: u32) -> ProptestConfig {
    ProptestConfig {
        cases: common::cases(cases),
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(20_261_007),
        max_shrink_iters: 4_000,
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(config(400))]

    /// The model agrees, all invariants of `Chain` hold, and other ledgers produce identical
    /// results, whatever their caches, flushes, rollbacks and restarts.
    #[test]
    fn the_ledger_follows_the_model_and_is_deterministic(history in histories()) {
        let run = run(&history);
        let inputs: Vec<_> = run.executed.iter().map(|(_, items)| &items[..]).collect();
        for bytes in [0, usize::MAX] {
            common::failover::replay(&run.chain, &inputs, &history.events, bytes);
        }
    }

    /// Opening the store of an earlier flush and redoing the log up to some height restores the
    /// same rows and roots, and gives the same results from then on.
    #[test]
    fn recovery_from_an_earlier_flush_gives_the_same_ledger(
        history in histories(),
        cut in any::<prop::sample::Index>(),
    ) {
        let run = run(&history);
        let restart_at = cut.index(run.chain.blocks.len());
        let mut restored = run.chain.restart(restart_at).ledger;
        let state_root = run.chain.blocks[restart_at].header.state_root;
        prop_assert_eq!(build_trees(&restored).root(), state_root);
        prop_assert!(restored.audit_supply().is_ok());
        for (context, items) in run.executed.iter().skip(restart_at) {
            let outcomes = feed(&mut restored, *context, items);
            let before: Vec<_> = items.iter().map(|(_, outcome)| outcome.clone()).collect();
            prop_assert!(outcomes == before);
            let supply = restored.state_mut().end_block().supply;
            let header = &run.chain.blocks[usize::try_from(context.height).unwrap()].header;
            prop_assert_eq!(&supply, &header.supply);
        }
        prop_assert!(all_rows(&restored) == all_rows(&run.chain.ledger));
        assert_no_id_is_recorded_twice(restored, run)?;
    }

    /// Omitting failed and refused transactions leaves the other results bit-identical.
    #[test]
    fn a_failed_transaction_leaves_no_trace_but_its_id_and_its_charge(history in histories()) {
        let run = run(&history);
        let (_, mut other, mut tree) = kanjo_ledger::block::genesis_block(&run.chain.genesis);
        for (number, (context, items)) in run.executed.iter().enumerate() {
            other.state_mut().begin_block(*context);
            let done = items.iter().filter_map(|(verified, outcome)| {
                // The harness checks that the row of a failure is its author's quota record.
                let has_effect = |entry: &&Entry| entry.result.is_ok() || !entry.rows.is_empty();
                let entry = outcome.as_ref().ok().filter(has_effect)?;
                Some((verified, entry))
            });
            for (verified, entry) in done {
                let again = other.execute(*context, entry.record.position, verified);
                prop_assert_eq!(again.as_ref().ok(), Some(entry));
            }
            tree.update(&other.state_mut().end_block().leaves);
            prop_assert_eq!(tree.root(), run.chain.blocks[number + 1].header.state_root);
        }
    }
}

proptest! {
    #![proptest_config(config(50))]

    /// Rolled-back blocks leave no trace: rows, slots and trees are restored, and re-executing the
    /// blocks gives the same results.
    #[test]
    fn rolled_back_blocks_leave_no_trace(
        history in histories(),
        cut in any::<prop::sample::Index>(),
        is_ended in any::<bool>(),
    ) {
        let run = run(&history);
        let stays = cut.index(run.chain.blocks.len());
        let (_, mut other, mut tree) = kanjo_ledger::block::genesis_block(&run.chain.genesis);
        other.state_mut().enable_undo(0);
        let mut before = all_rows(&other);
        for (number, (context, items)) in (1..).zip(&run.executed) {
            feed(&mut other, *context, items);
            if number <= stays || number < run.executed.len() || is_ended {
                // The trees lag behind, because a block is sealed only after it was executed.
                let effects = other.state_mut().end_block();
                if number <= stays + 1 {
                    tree.update(&effects.leaves);
                }
            }
            if number == stays {
                before = all_rows(&other);
                other.state_mut().prune_undo(context.height / 2);
            }
        }
        let taken = other.state_mut().rollback(stays as u64).expect("remembered");
        prop_assert!(all_rows(&other) == before);
        prop_assert!(other.audit_supply().is_ok());
        tree.rollback(&taken.ends, &taken.leaves);
        prop_assert_eq!(tree.root(), run.chain.blocks[stays].header.state_root);
        for (context, items) in run.executed.iter().skip(stays) {
            let outcomes = feed(&mut other, *context, items);
            let first: Vec<_> = items.iter().map(|(_, outcome)| outcome.clone()).collect();
            prop_assert!(outcomes == first);
            tree.update(&other.state_mut().end_block().leaves);
            let header = &run.chain.blocks[usize::try_from(context.height).unwrap()].header;
            prop_assert_eq!(tree.root(), header.state_root);
        }
        prop_assert!(all_rows(&other) == all_rows(&run.chain.ledger));
        prop_assert!(other.state_mut().rollback(stays as u64).is_some());
        prop_assert!(all_rows(&other) == before);
    }
}

/// Resubmits every transaction: all recorded ids are refused as used or expired, and both ledgers
/// agree.
fn assert_no_id_is_recorded_twice(mut restored: Ledger, mut run: Run) -> Result<(), TestCaseError> {
    let last = run.executed.last().map_or(START_MS, |(context, _)| context.time_ms);
    let context = BlockContext { height: run.chain.height() + 1, time_ms: last + 10 };
    let again: Vec<_> = run.executed.iter().flat_map(|(_, items)| items.clone()).collect();
    let mine = feed(&mut run.chain.ledger, context, &again);
    prop_assert!(mine == feed(&mut restored, context, &again));
    let recorded = again.iter().zip(&mine).filter(|((_, before), _)| before.is_ok());
    for (_, now) in recorded {
        let refusal = now.as_ref().err().map(|refused| refused.refusal);
        prop_assert!(matches!(refusal, Some(Refusal::AlreadyUsed | Refusal::Expired)));
    }
    Ok(())
}
