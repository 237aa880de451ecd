//! Payments that are executed together: which are, and that it makes no difference.

use crate::common::{self, Chain, KeySet, START_MS, snapshots};
use kanjo_ledger::block::genesis_block;
use kanjo_ledger::{BlockContext, Ledger, Verified, prepare_value, verify};
use kanjo_types::outcome::{Refusal, ResultCode};
use kanjo_types::stored::Entry;
use kanjo_types::transaction::Refused;
use kanjo_types::{Amount, Operation, TokenId, UserId, WalletId};

const USERS: usize = 9;

struct World {
    chain: Chain,
    keys: Vec<KeySet>,
}

impl World {
    /// Each user has a wallet with 10.
    fn new() -> Self {
        let keys: Vec<KeySet> =
            (0..USERS).map(|user| KeySet::single(&format!("user {user}"))).collect();
        let mut genesis = common::empty_genesis();
        for (user, keys) in keys.iter().enumerate() {
            genesis.users.push(common::first_user(&user.to_string(), keys));
            genesis.wallets.push(common::first_wallet(&user.to_string(), 0, &[("JPY", 10)]));
        }
        genesis.tokens.push(common::first_token("JPY", "0"));
        Self { chain: Chain::new(genesis), keys }
    }

    fn pay(&self, from: usize, to: usize, amount: u128, salt: u64) -> Verified {
        let user = |user: usize| UserId::derive(self.chain.chain(), &self.keys[user].access, 0);
        let wallet = |of: usize| WalletId::derive(self.chain.chain(), user(of), 0);
        let operation = Operation::Transfer {
            token: TokenId(1),
            from: wallet(from),
            to: wallet(to),
            amount: Amount(amount),
            reference: String::new(),
        };
        let until = START_MS + 30_000 + salt;
        let body = common::body(self.chain.chain(), user(from), until, salt, vec![operation]);
        self.chain.admit(&self.keys[from].sign(body)).expect("a good payment")
    }

    fn ledger(&self) -> Ledger {
        let (_, ledger, _) = genesis_block(&self.chain.genesis);
        ledger
    }
}

const BLOCK: BlockContext = BlockContext { height: 1, time_ms: START_MS + 1 };

fn together(ledger: &mut Ledger, payments: &[Verified]) -> Vec<Result<Entry, Refused>> {
    ledger.execute_together(BLOCK, 0, payments.iter())
}

#[test]
fn a_failed_and_a_refused_payment_leave_the_others_as_they_are() {
    let world = World::new();
    let used = world.pay(4, 5, 1, 1);
    let payments =
        [world.pay(0, 1, 10, 2), world.pay(2, 3, 11, 3), used.clone(), world.pay(6, 7, 3, 4)];
    let (mut ledger, mut other) = (world.ledger(), world.ledger());
    for ledger in [&mut ledger, &mut other] {
        ledger.begin_block(BLOCK);
        ledger.execute(BLOCK, 0, &used).expect("the first time");
    }
    let outcomes = ledger.execute_together(BLOCK, 1, payments.iter());
    let results: Vec<_> = outcomes
        .iter()
        .map(|outcome| match outcome {
            Ok(entry) => Ok((entry.record.position, entry.result, entry.rows.len())),
            Err(refused) => Err(refused.refusal),
        })
        .collect();
    let expected = [
        Ok((1, ResultCode::Ok, 2)),
        Ok((2, ResultCode::InsufficientFunds, 0)),
        Err(Refusal::AlreadyUsed),
        Ok((3, ResultCode::Ok, 2)),
    ];
    assert_eq!(results, expected);
    let mut position = 1;
    for (payment, outcome) in payments.iter().zip(outcomes) {
        assert!(other.execute(BLOCK, position, payment) == outcome, "as one by one");
        position += u32::from(outcome.is_ok());
    }
    assert_eq!(ledger.end_block().leaves, other.end_block().leaves);
    assert!(snapshots(&ledger) == snapshots(&other));
}

#[test]
fn a_wallet_that_pays_or_gets_again_ends_what_goes_together() {
    let world = World::new();
    let first = [world.pay(0, 1, 1, 1), world.pay(2, 3, 1, 2)];
    for (from, to) in [(4, 0), (4, 1), (0, 4), (1, 4), (3, 2)] {
        let payments = [&first[..], &[world.pay(from, to, 1, 3), world.pay(5, 6, 1, 4)]].concat();
        let executed = together(&mut world.ledger(), &payments);
        assert_eq!(executed.len(), 2, "{from} to {to}");
    }
    let all = [&first[..], &[world.pay(4, 5, 1, 3), world.pay(6, 7, 1, 4)]].concat();
    assert_eq!(together(&mut world.ledger(), &all).len(), 4);
    assert!(together(&mut world.ledger(), &all[..1]).is_empty(), "one alone goes as always");
}

#[test]
fn keys_that_were_found_before_do_not_count_once_they_are_others() {
    let world = World::new();
    let chain = world.chain.chain();
    let (old, new) = (&world.keys[0], &KeySet::single("new"));
    let user = UserId::derive(chain, &old.access, 0);
    let admit = |ledger: &Ledger, keys: &KeySet, operations| {
        let body = common::body(chain, user, START_MS + 30_000, 1, operations);
        let mut batch = vec![(prepare_value(&keys.sign(body), chain).unwrap(), None)];
        ledger.look_up(&mut batch);
        verify(batch).pop().unwrap().expect("signed with the keys of that moment")
    };
    let transfer = world.pay(0, 1, 1, 1).prepared().transaction().body.operations.to_vec();
    let rotate = |ledger: &mut Ledger| {
        let operation = Operation::RotateKeys { user, access: new.access.clone() };
        let rotation = admit(ledger, old, vec![operation]);
        ledger.remember_changes(0);
        ledger.begin_block(BLOCK);
        assert_eq!(ledger.execute(BLOCK, 0, &rotation).unwrap().result, ResultCode::Ok);
        ledger.end_block();
    };
    let assert_refused = |ledger: &mut Ledger, payment: Verified, case: &str| {
        let payments = [payment, world.pay(2, 3, 1, 2)];
        assert!(together(ledger, &payments).is_empty(), "{case}");
        let refused = ledger.execute(BLOCK, 1, &payments[0]).err().map(|it| it.refusal);
        assert_eq!(refused, Some(Refusal::BadSignature), "{case}");
    };

    let mut ledger = world.ledger();
    let payment = admit(&ledger, old, transfer.clone());
    rotate(&mut ledger);
    assert_refused(&mut ledger, payment, "rotated");

    let payment = admit(&ledger, new, transfer.clone());
    assert_refused(&mut world.ledger(), payment.clone(), "another ledger");
    ledger.take_back(0).expect("remembered");
    assert_refused(&mut ledger, payment, "taken back");

    rotate(&mut ledger);
    let payment = admit(&ledger, new, transfer);
    (0..).zip(snapshots(&world.ledger())).for_each(|(number, copy)| ledger.load(number, copy));
    assert_refused(&mut ledger, payment, "loaded");
}

#[test]
fn what_was_found_before_changes_no_record() {
    let mut world = World::new();
    let payments = [world.pay(0, 1, 1, 1), world.pay(2, 3, 11, 2), world.pay(4, 5, 10, 3)];
    // Another ledger looks up everything again.
    let expected = together(&mut world.ledger(), &payments);
    assert_eq!(expected.len(), 3);
    assert!(together(&mut world.chain.ledger, &payments) == expected);
}
