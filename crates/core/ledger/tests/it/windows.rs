//! Tests of remembered ids and idempotency keys when ledger time goes back with a rollback.

use crate::batch::Fixture;
use crate::common::START_MS;
use crate::common::replica::Replica;
use kanjo_cache::MemoryStore;
use kanjo_ledger::BlockContext;
use kanjo_types::TransactionBody;
use kanjo_types::outcome::Refusal;

#[test]
fn what_has_expired_in_a_rolled_back_block_counts_again_in_an_earlier_one() {
    let fixture = Fixture::new();
    let expired_ms = START_MS + 2 * 86_400_000;
    let pay = |amount, key: Option<&str>, time_ms: u64| {
        let (idempotency_key, valid_until_ms) = (key.map(str::to_owned), time_ms + 1_000);
        let body =
            TransactionBody { idempotency_key, valid_until_ms, ..fixture.body(1, 2, amount, 0) };
        fixture.chain.admit(&fixture.keys[1].sign(body)).unwrap()
    };
    let first =
        || [pay(1, None, START_MS), pay(1, Some("a"), START_MS), pay(1, Some("b"), START_MS)];
    let block = |replica: &mut Replica, height, time_ms, transactions: &[_]| {
        let context = BlockContext { height, time_ms };
        replica.state_mut().begin_block(context);
        let execute = |(at, it)| replica.execute(context, at, it).err().map(|it| it.refusal);
        let refusals: Vec<_> = (0..).zip(transactions).map(execute).collect();
        replica.end_block();
        refusals
    };
    for (bytes, is_frozen) in [(0, false), (0, true), (usize::MAX, false), (usize::MAX, true)] {
        let (genesis, blocks) = (&fixture.chain.genesis, &fixture.chain.blocks);
        let mut replica = Replica::recover(genesis, MemoryStore::default(), bytes, blocks);
        assert_eq!(block(&mut replica, 1, START_MS, &first()), [None; 3]);
        let mut flush = replica.freeze(1);
        replica.state_mut().enable_undo(1);
        assert_eq!(block(&mut replica, 2, expired_ms, &[pay(2, Some("a"), expired_ms)]), [None]);
        flush.write().unwrap();
        drop(flush);
        if is_frozen {
            drop(replica.freeze(2));
        }
        replica.rollback(1);

        for height in [2, 4] {
            let again = block(&mut replica, height, START_MS + 1, &first());
            assert_eq!(again, [Some(Refusal::AlreadyUsed); 3], "{bytes} bytes");
            let others = ["a", "b"].map(|key| pay(2, Some(key), START_MS));
            let conflicts = block(&mut replica, height + 1, START_MS + 1, &others);
            assert_eq!(conflicts, [Some(Refusal::IdempotencyConflict); 2], "{bytes} bytes");
            replica.flush(height + 1);
        }
    }
}
