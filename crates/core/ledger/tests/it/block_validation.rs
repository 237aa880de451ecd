//! Signature verification of a replicated block, which runs ahead of its execution.

use crate::common::{self, Chain, KeySet, START_MS};
use bytes::Bytes;
use kanjo_ledger::block::genesis_block;
use kanjo_ledger::block::validate::{
    BlockMismatch, CheckedBlock, CheckedTransaction, DecodedBlock, check_all, reexecute,
};
use kanjo_ledger::{BlockContext, Ledger, prepare_value};
use kanjo_types::outcome::{Refusal, ResultCode};
use kanjo_types::row::{RowChange, Value};
use kanjo_types::stored::Entry;
use kanjo_types::transaction::TRANSACTION_DECODED_BYTES_MAX;
use kanjo_types::{
    Amount, Hash, Operation, RelationId, SignedTransaction, TokenId, UserId, WalletId, codec,
};

const BLOCK: BlockContext = BlockContext { height: 1, time_ms: START_MS + 1 };

struct World {
    chain: Chain,
    keys: KeySet,
}

impl World {
    fn new() -> Self {
        let keys = KeySet::single("payer");
        let mut genesis = common::empty_genesis();
        genesis.users.push(common::genesis_user("payer", &keys));
        genesis.wallets.push(common::genesis_wallet("payer", 0, &[("JPY", 10)]));
        genesis.wallets.push(common::genesis_wallet("payer", 1, &[]));
        genesis.tokens.push(common::genesis_token("JPY", "payer"));
        genesis.rules.operators = vec!["payer".to_owned()];
        Self { chain: Chain::new(genesis), keys }
    }

    fn ledger(&self) -> Ledger {
        genesis_block(&self.chain.genesis).1
    }

    fn signed(&self, by: &KeySet, salt: u64, operation: Operation) -> SignedTransaction {
        let author = UserId::derive(self.chain.chain(), &self.keys.access, 0);
        let until = START_MS + 30_000;
        by.sign(common::body(self.chain.chain(), author, until, salt, vec![operation]))
    }

    fn payment(&self, by: &KeySet, salt: u64) -> SignedTransaction {
        let author = UserId::derive(self.chain.chain(), &self.keys.access, 0);
        let wallet = |number| WalletId::derive(self.chain.chain(), author, number);
        let (token, amount) = (TokenId(1), Amount(1));
        let (from, to, reference) = (wallet(0), wallet(1), String::new());
        self.signed(by, salt, Operation::Transfer { token, from, to, amount, reference })
    }

    fn write_of_nulls(&self, by: &KeySet, nulls: usize) -> SignedTransaction {
        let changes = vec![RowChange::Insert { values: vec![Value::Null; nulls] }];
        self.signed(
            by,
            0,
            Operation::Write { relation: RelationId(1), definition: Hash::ZERO, changes },
        )
    }

    fn decode(&self, ledger: &Ledger, transactions: &[SignedTransaction]) -> DecodedBlock {
        let raws = transactions.iter().map(|it| Bytes::from(codec::to_bytes(it))).collect();
        DecodedBlock::new(self.chain.chain(), raws, |batch| ledger.look_up(batch))
            .expect("well formed")
    }
}

fn execute(ledger: &mut Ledger, ready: CheckedBlock) -> Result<Vec<Entry>, BlockMismatch> {
    reexecute(ledger, BLOCK, ready, &mut |_| Vec::new())
}

#[test]
fn batch_verification_preserves_the_order_and_the_position_of_a_forgery() {
    let world = World::new();
    let mut all: Vec<_> = (0..1_200).map(|salt| world.payment(&world.keys, salt)).collect();
    let joined = |all: &[SignedTransaction]| {
        let mut ledger = world.ledger();
        let parts = [0..768, 768..768, 768..1_200].map(|part| world.decode(&ledger, &all[part]));
        let mut block = CheckedBlock::default();
        check_all(parts.into()).expect("well formed").into_iter().for_each(|it| block.append(it));
        assert_eq!(block.count(), all.len());
        execute(&mut ledger, block)
    };
    let done = joined(&all).expect("all are signed");
    assert!(done.iter().map(|entry| entry.record.id).eq(all.iter().map(|it| it.body.id())));
    for at in [1_199, 768, 384, 383, 0] {
        all[at as usize] = world.payment(&KeySet::single("thief"), u64::from(at));
        let refused = joined(&all).err();
        assert!(
            matches!(refused, Some(BlockMismatch::Transaction { position, .. }) if position == at)
        );
    }
}

#[test]
fn a_signature_is_verified_again_if_the_key_was_rotated_after_the_look_up() {
    let world = World::new();
    let new = KeySet::single("new key");
    let user = UserId::derive(world.chain.chain(), &world.keys.access, 0);
    let access = new.access.clone();
    let rotate = world.signed(&world.keys, 1, Operation::RotateKeys { user, access });
    let with_old_key = world.payment(&world.keys, 2);
    let mut ledger = world.ledger();
    let decoded = [rotate, with_old_key].map(|it| world.decode(&ledger, &[it]));
    // Both signatures are valid for the keys as of the look-up.
    let mut checked = check_all(decoded.into()).expect("well formed").into_iter();
    let done = execute(&mut ledger, checked.next().expect("the rotation")).expect("it is valid");
    assert_eq!(done[0].result, ResultCode::Ok);
    let refused = execute(&mut ledger, checked.next().expect("the payment"));
    assert!(matches!(refused, Err(BlockMismatch::Transaction { .. })), "{:?}", refused.err());
}

#[test]
fn a_dense_transaction_waits_undecoded_and_is_verified_in_its_place() {
    let world = World::new();
    let run = |all: &[SignedTransaction]| {
        let mut ledger = world.ledger();
        let block = check_all(vec![world.decode(&ledger, all)]).expect("well formed").remove(0);
        let is_heavy = |it: &CheckedTransaction| matches!(it, CheckedTransaction::Heavy(_));
        assert_eq!(block.iter().filter(|it| is_heavy(it)).count(), 1);
        execute(&mut ledger, block)
    };
    let [first, last] = [1, 2].map(|salt| world.payment(&world.keys, salt));
    let mut all = [first, world.write_of_nulls(&world.keys, 1_000), last];
    let done = run(&all).expect("all are signed");
    assert!(done.iter().map(|entry| entry.record.id).eq(all.iter().map(|it| it.body.id())));
    all[1] = world.write_of_nulls(&KeySet::single("thief"), 1_000);
    assert!(matches!(run(&all), Err(BlockMismatch::Transaction { position: 1, .. })));
}

#[test]
fn leaders_followers_and_readers_have_the_same_limit_on_the_decoded_size() {
    let world = World::new();
    let empty = codec::Sizes::of(&world.write_of_nulls(&world.keys, 0)).decoded;
    let most = (TRANSACTION_DECODED_BYTES_MAX - empty) / codec::FIELD_BYTES;
    for (nulls, refusal) in [(most, None), (most + 1, Some(Refusal::TooLarge))] {
        let (signed, mut ledger) = (world.write_of_nulls(&world.keys, nulls), world.ledger());
        let admitted = prepare_value(&signed, world.chain.chain());
        assert_eq!(admitted.err().map(|refused| refused.refusal), refusal);
        let read = kanjo_types::stored::decode_signed(&codec::to_bytes(&signed));
        assert_eq!(read.is_ok(), refusal.is_none());
        let block = check_all(vec![world.decode(&ledger, &[signed])]).expect("deferred").remove(0);
        assert_eq!(execute(&mut ledger, block).is_ok(), refusal.is_none());
    }
}
