//! Signatures that others have checked: what a member may take their word for, and what it looks at
//! all the same.

use crate::common::{self, Chain, KeySet, START_MS};
use bytes::Bytes;
use kanjo_ledger::block::chain::{Chain as Headers, ProposedEntry};
use kanjo_ledger::block::genesis_block;
use kanjo_ledger::block::validate::{
    BlockMismatch, CheckedBlock, DecodedBlock, check_all, digest_of_checked, reexecute,
};
use kanjo_ledger::{BlockContext, Ledger};
use kanjo_proof::merkle::Frontier;
use kanjo_types::block::Header;
use kanjo_types::outcome::ResultCode;
use kanjo_types::stored::Entry;
use kanjo_types::{Amount, Hash, Operation, SignedTransaction, TokenId, UserId, WalletId, codec};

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

    fn look(&self, ledger: &Ledger, transactions: &[SignedTransaction]) -> DecodedBlock {
        let raws = transactions.iter().map(|it| Bytes::from(codec::to_bytes(it))).collect();
        DecodedBlock::new(self.chain.chain(), raws, |batch| ledger.look_up(batch))
            .expect("well formed")
    }
}

fn execute(ledger: &mut Ledger, ready: CheckedBlock) -> Result<Vec<Entry>, BlockMismatch> {
    reexecute(ledger, BLOCK, ready, &mut |_| Vec::new())
}

#[test]
fn a_word_is_about_these_signatures_and_these_keys() {
    let world = World::new();
    let ledger = world.ledger();
    let digest = |of: &[SignedTransaction]| world.look(&ledger, of).digest().expect("known");
    let (first, second) = (world.payment(&world.keys, 1), world.payment(&world.keys, 2));
    let both = digest(&[first.clone(), second.clone()]);
    let checked = check_all(vec![world.look(&ledger, &[first.clone(), second.clone()])]);
    assert_eq!(digest_of_checked(&checked.expect("good")[0]), Some(both), "before and after");
    assert_ne!(digest(&[second.clone(), first.clone()]), both, "the order counts");
    // The same body, signed with another key.
    let forged = world.payment(&KeySet::single("thief"), 2);
    assert_eq!(forged.body.id(), second.body.id());
    assert_ne!(digest(&[first.clone(), forged.clone()]), both);
    let checked = check_all(vec![world.look(&ledger, &[first, forged])]).expect("for later");
    assert_eq!(digest_of_checked(&checked[0]), None, "nobody is told that they are right");
}

#[test]
fn long_blocks_that_are_checked_together_keep_their_order_and_a_forgery_its_place() {
    let world = World::new();
    let mut all: Vec<_> = (0..1_200).map(|salt| world.payment(&world.keys, salt)).collect();
    let joined = |all: &[SignedTransaction]| {
        let mut ledger = world.ledger();
        let parts = [0..768, 768..768, 768..1_200].map(|part| world.look(&ledger, &all[part]));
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
fn a_word_about_old_keys_counts_for_nothing_once_they_were_replaced() {
    let world = World::new();
    let new = KeySet::single("new key");
    let user = UserId::derive(world.chain.chain(), &world.keys.access, 0);
    let access = new.access.clone();
    let rotate = world.signed(&world.keys, 1, Operation::RotateKeys { user, access });
    // With the key that is not good any more after the transaction before.
    let late = world.payment(&world.keys, 2);
    let mut ledger = world.ledger();
    let before = world.look(&ledger, std::slice::from_ref(&late));
    let word: Hash = before.digest().expect("the author is known");
    let ready = world.look(&ledger, &[rotate]).assume_valid().expect("its word is taken");
    let done = execute(&mut ledger, ready).expect("it is in the block");
    assert_eq!(done[0].result, ResultCode::Ok);
    assert_ne!(world.look(&ledger, &[late]).digest(), Some(word), "other keys, another question");
    // Looked up before the keys changed, executed after: the signature is checked at its turn.
    let refused = execute(&mut ledger, before.assume_valid().expect("taken too early"));
    assert!(matches!(refused, Err(BlockMismatch::Transaction { .. })), "{:?}", refused.err());
}

#[test]
fn who_made_a_block_is_who_signed_its_proposal_whatever_the_header_says() {
    let genesis = genesis_block(&World::new().chain.genesis).0.header;
    let mut history = Frontier::default();
    history.push(genesis.hash());
    let forged = Header::empty(&genesis, genesis.hash(), history.root(), 2);
    let offered =
        ProposedEntry { proposer: 1, signature: &[1; 64], block: Some(&forged), known_void: None };
    let placed = Headers::new(genesis, history).append(offered);
    assert_eq!((placed.void, placed.header.producer, placed.proposer), (None, 2, 1));
}
