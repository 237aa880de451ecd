//! Tests of foreign partitions and of endorsements. The harness also repeats every block of every
//! other test on two shards.

use crate::batch::{BLOCK, Fixture};
use kanjo_ledger::Ledger;
use kanjo_ledger::shard::{BorrowedRows, DraftError, NotHeld, ShardKey, catch};
use kanjo_types::genesis::Voter;
use kanjo_types::membership::MemberKind;
use kanjo_types::shard::{
    DraftId, Endorsement, EndorsementError, Partitions, ShardTrailer, endorsement_digest,
};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::stored::{Block, decode_block, encode_block};
use kanjo_types::{Hash, Membership, PublicKey, UserId};

/// Returns a chain, and its block with one payment.
fn paid() -> (Fixture, Block) {
    let mut fixture = Fixture::new();
    fixture.chain.block(BLOCK.time_ms, &[fixture.pay(0, 1, 1, 1)]);
    let block = fixture.chain.blocks[1].clone();
    (fixture, block)
}

#[test]
fn a_foreign_row_is_absent_only_once_its_holders_say_so() {
    let (Fixture { chain, .. }, block) = paid();
    let mut ledger = Ledger::with_sharding(&chain.genesis, true);
    ledger.redo(&chain.blocks[0], |_| true);
    ledger.release_partitions(Partitions::ALL, 0);
    ledger.enable_undo(0);
    let payee = block.entries[0].rows[1].state().unwrap().wallet;
    let keys = vec![ShardKey::Wallet(payee)];
    assert_eq!(catch(|| ledger.wallets().find(&payee)), Err(NotHeld::Rows(keys.clone())));
    assert_eq!(catch(|| ledger.audit_supply()), Err(NotHeld::Partition(0)));
    ledger.cache_rows(BorrowedRows { keys, rows: Vec::new() }, 0).unwrap();
    assert_eq!(ledger.wallets().find(&payee), None);

    // A draft that pays the absent wallet is refused, whichever cache it is checked against.
    let rows = BorrowedRows { keys: vec![ShardKey::User(UserId(payee.0))], rows: Vec::new() };
    let checked = ledger.apply_draft(&block, rows, &mut |_| Ok(Vec::new()));
    assert_eq!(checked.err(), Some(DraftError::Inconsistent));
}

#[test]
fn a_block_needs_two_executors_endorsements_of_every_partition() {
    let (Fixture { mut chain, .. }, mut block) = paid();
    let key = |member: u16| SecretKey::from_seed(KeyKind::Ed25519, [member as u8 + 1; 32]).unwrap();
    let voter = |member| {
        let PublicKey::Ed25519(public) = key(member).public() else { unreachable!() };
        Voter::standalone("voter", public)
    };
    chain.genesis.voters =
        vec![voter(0), voter(1), voter(2), Voter { kind: MemberKind::Witness, ..voter(3) }];
    let (membership, draft) =
        (Membership::from_genesis(&chain.genesis), DraftId::of(&block, Hash::ZERO));
    let (all, low) = (Partitions::ALL, Partitions(0xff));
    let roots = chain.tree.shard_roots(low);
    let endorse = |member, partitions| {
        let digest = endorsement_digest(draft.chain, &draft.statement(partitions, &roots));
        Endorsement { member, partitions, signature: key(member).sign(&digest) }
    };
    assert_eq!(block.endorsed_trailer(&membership), Err(EndorsementError::Missing));
    let endorsements = vec![endorse(0, all), endorse(1, low), endorse(2, all - low)];
    block.shards =
        Some(ShardTrailer { rows: Hash::ZERO, roots: roots.clone(), endorsements }.into());
    assert!(block.endorsed_trailer(&membership).is_ok());
    assert_eq!(decode_block(&encode_block(&block), draft.chain).unwrap(), block);

    let error = |forge: &dyn Fn(&mut ShardTrailer)| {
        let mut forged = block.clone();
        forge(forged.shards.as_mut().unwrap());
        forged.endorsed_trailer(&membership).unwrap_err()
    };
    assert_eq!(error(&|it| it.endorsements.truncate(2)), EndorsementError::Uncovered(all - low));
    assert_eq!(error(&|it| it.endorsements[1] = endorse(0, all)), EndorsementError::Malformed);
    assert_eq!(error(&|it| it.endorsements[2] = endorse(3, all)), EndorsementError::Signature(3));
    assert_eq!(error(&|it| it.endorsements[1].partitions = all), EndorsementError::Signature(1));
    assert_eq!(error(&|it| it.roots.truncate(1)), EndorsementError::Signature(0));
    assert_eq!(error(&|it| it.rows.0[0] = 1), EndorsementError::Signature(0));
    block.entries[0].rows[0].previous_at.position += 1;
    assert_eq!(block.endorsed_trailer(&membership), Err(EndorsementError::Signature(0)));
}
