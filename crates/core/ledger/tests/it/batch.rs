//! Tests of batch execution: which transfers are batched, and that batching does not change
//! results.

use crate::common::{self, Chain, KeySet, START_MS, all_rows};
use kanjo_ledger::block::genesis_block;
use kanjo_ledger::{BlockContext, Ledger, VerifiedTransaction, prepare_value, verify};
use kanjo_types::outcome::{Refusal, ResultCode};
use kanjo_types::stored::Entry;
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Amount, Operation, TokenId, TransactionBody, UserId, WalletId};

pub const USERS: usize = 9;

pub struct Fixture {
    pub chain: Chain,
    pub keys: Vec<KeySet>,
}

impl Fixture {
    /// Creates the users, each with a wallet that holds 10.
    pub fn new() -> Self {
        let keys: Vec<KeySet> =
            (0..USERS).map(|user| KeySet::single(&format!("user {user}"))).collect();
        let mut genesis = common::empty_genesis();
        for (user, keys) in keys.iter().enumerate() {
            genesis.users.push(common::genesis_user(&user.to_string(), keys));
            genesis.wallets.push(common::genesis_wallet(&user.to_string(), 0, &[("JPY", 10)]));
        }
        genesis.tokens.push(common::genesis_token("JPY", "0"));
        Self { chain: Chain::new(genesis), keys }
    }

    pub fn pay(&self, from: usize, to: usize, amount: u128, salt: u64) -> VerifiedTransaction {
        self.chain
            .admit(&self.keys[from].sign(self.body(from, to, amount, salt)))
            .expect("a good payment")
    }

    pub fn body(&self, from: usize, to: usize, amount: u128, salt: u64) -> TransactionBody {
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
        common::body(self.chain.chain(), user(from), until, salt, vec![operation])
    }

    pub fn ledger(&self) -> Ledger {
        let (_, ledger, _) = genesis_block(&self.chain.genesis);
        ledger
    }
}

pub const BLOCK: BlockContext = BlockContext { height: 1, time_ms: START_MS + 1 };

fn execute_batch(
    ledger: &mut Ledger,
    payments: &[VerifiedTransaction],
) -> Vec<Result<Entry, RefusalError>> {
    ledger.execute_batch(BLOCK, 0, payments.iter())
}

#[test]
fn a_batch_skips_a_refused_transfer_and_ends_with_a_failed_one() {
    let fixture = Fixture::new();
    let used = fixture.pay(4, 5, 1, 1);
    let payments =
        [fixture.pay(0, 1, 10, 2), used.clone(), fixture.pay(2, 3, 11, 3), fixture.pay(6, 7, 3, 4)];
    let (mut ledger, mut other) = (fixture.ledger(), fixture.ledger());
    for ledger in [&mut ledger, &mut other] {
        ledger.state_mut().begin_block(BLOCK);
        ledger.execute(BLOCK, 0, &used).expect("the first time");
    }
    let outcomes = ledger.execute_batch(BLOCK, 1, payments.iter());
    let results: Vec<_> = outcomes
        .iter()
        .map(|outcome| match outcome {
            Ok(entry) => Ok((entry.record.position, entry.result, entry.rows.len())),
            Err(refused) => Err(refused.refusal),
        })
        .collect();
    let expected = [
        Ok((1, ResultCode::Ok, 2)),
        Err(Refusal::AlreadyUsed),
        Ok((2, ResultCode::InsufficientFunds, 1)),
    ];
    assert_eq!(results, expected);
    let mut position = 1;
    for (payment, outcome) in payments.iter().zip(outcomes) {
        assert!(other.execute(BLOCK, position, payment) == outcome, "same as sequential execution");
        position += u32::from(outcome.is_ok());
    }
    assert_eq!(ledger.state_mut().end_block().leaves, other.state_mut().end_block().leaves);
    assert!(all_rows(&ledger) == all_rows(&other));
}

#[test]
fn conflicting_wallet_ends_the_batch() {
    let fixture = Fixture::new();
    let first = [fixture.pay(0, 1, 1, 1), fixture.pay(2, 3, 1, 2)];
    for (from, to) in [(4, 0), (4, 1), (0, 4), (1, 4), (3, 2)] {
        let payments =
            [&first[..], &[fixture.pay(from, to, 1, 3), fixture.pay(5, 6, 1, 4)]].concat();
        let executed = execute_batch(&mut fixture.ledger(), &payments);
        assert_eq!(executed.len(), 2, "{from} to {to}");
    }
    let all = [&first[..], &[fixture.pay(4, 5, 1, 3), fixture.pay(6, 7, 1, 4)]].concat();
    assert_eq!(execute_batch(&mut fixture.ledger(), &all).len(), 4);
    assert!(
        execute_batch(&mut fixture.ledger(), &all[..1]).is_empty(),
        "a single transfer is not batched"
    );
}

#[test]
fn pre_resolved_keys_are_invalidated_when_keys_change() {
    let fixture = Fixture::new();
    let chain = fixture.chain.chain();
    let (old, new) = (&fixture.keys[0], &KeySet::single("new"));
    let user = UserId::derive(chain, &old.access, 0);
    let admit = |ledger: &Ledger, keys: &KeySet, operations| {
        let body = common::body(chain, user, START_MS + 30_000, 1, operations);
        let mut batch = vec![(prepare_value(&keys.sign(body), chain).unwrap(), None)];
        ledger.look_up(&mut batch);
        verify(batch).pop().unwrap().expect("signed with the current keys")
    };
    let transfer = fixture.pay(0, 1, 1, 1).prepared().transaction().body.operations.to_vec();
    let rotate = |ledger: &mut Ledger| {
        let operation = Operation::RotateKeys { user, access: new.access.clone() };
        let rotation = admit(ledger, old, vec![operation]);
        ledger.state_mut().enable_undo(0);
        ledger.state_mut().begin_block(BLOCK);
        assert_eq!(ledger.execute(BLOCK, 0, &rotation).unwrap().result, ResultCode::Ok);
        ledger.state_mut().end_block();
    };
    let assert_refused = |ledger: &mut Ledger, payment: VerifiedTransaction, case: &str| {
        let payments = [payment, fixture.pay(2, 3, 1, 2)];
        assert!(execute_batch(ledger, &payments).is_empty(), "{case}");
        let refused = ledger.execute(BLOCK, 1, &payments[0]).err().map(|it| it.refusal);
        assert_eq!(refused, Some(Refusal::BadSignature), "{case}");
    };

    let mut ledger = fixture.ledger();
    let payment = admit(&ledger, old, transfer.clone());
    rotate(&mut ledger);
    assert_refused(&mut ledger, payment, "rotated");

    let payment = admit(&ledger, new, transfer);
    assert_refused(&mut fixture.ledger(), payment.clone(), "another ledger");
    ledger.state_mut().rollback(0).expect("remembered");
    assert_refused(&mut ledger, payment, "rolled back");
}

#[test]
fn pre_resolved_reads_do_not_change_results() {
    let mut fixture = Fixture::new();
    let payments = [fixture.pay(0, 1, 1, 1), fixture.pay(4, 5, 10, 2), fixture.pay(2, 3, 11, 3)];
    // A different ledger has another generation, so it repeats all look-ups.
    let expected = execute_batch(&mut fixture.ledger(), &payments);
    assert_eq!(expected.len(), 3);
    assert!(execute_batch(&mut fixture.chain.ledger, &payments) == expected);
}
