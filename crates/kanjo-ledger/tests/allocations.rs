//! A plain payment asks the allocator for nothing, from its bytes to its place in a block. Lists
//! are made for a batch of signatures, for payments that are hashed together, and for a block.
//!
//! One test in a process of its own, because the allocator counts for the whole process.
#![allow(missing_docs, clippy::expect_used, reason = "tests")]

mod common;

use bytes::Bytes;
use common::{KeySet, START_MS};
use kanjo_ledger::BlockContext;
use kanjo_ledger::block::{genesis_block, roots};
use kanjo_ledger::recompute::{ready, recompute};
use kanjo_types::stored::{decode_transactions, encode_block};
use kanjo_types::{Amount, Genesis, Operation, TokenId, UserId, WalletId, codec};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use std::alloc::System;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const PAYMENTS: u64 = 8_192;
const PAYERS: u64 = 64;

/// Fails if `work` asks for memory, or for more of it, as often as there are payments.
fn counted<T>(stage: &str, work: impl FnOnce() -> T) -> T {
    let region = Region::new(ALLOCATOR);
    let done = work();
    let calls = region.change().allocations + region.change().reallocations;
    println!("{stage}: {calls} allocations for {PAYMENTS} payments");
    assert!((calls as u64) < PAYMENTS, "{stage}: {calls} allocations");
    done
}

/// Payments to so many wallets in turn, as parts of one request.
fn payments(genesis: &Genesis, keys: &KeySet, receivers: u64) -> Vec<Bytes> {
    let chain = genesis.chain_id();
    let user = UserId::derive(chain, &keys.access, 0);
    let payment = |number| {
        let operation = Operation::Transfer {
            token: TokenId(1),
            from: WalletId::derive(chain, user, number % PAYERS),
            to: WalletId::derive(chain, user, PAYERS + number % receivers),
            amount: Amount(1),
            reference: String::new(),
        };
        let body = common::body(chain, user, START_MS + 1_000, number, vec![operation]);
        codec::to_bytes(&keys.sign(body))
    };
    let request: Bytes = (0..PAYMENTS).flat_map(payment).collect();
    request.chunks(payment(0).len()).map(|raw| request.slice_ref(raw)).collect()
}

#[test]
fn no_stage_allocates_for_each_payment() {
    let (keys, mut genesis) = (KeySet::single("bank"), common::empty_genesis());
    genesis.users.push(common::first_user("bank", &keys));
    genesis.tokens.push(common::first_token("JPY", "bank"));
    let wallet = |number| common::first_wallet("bank", number, &[("JPY", 1_000)]);
    genesis.wallets.extend((0..2 * PAYERS).map(wallet));
    let chain = genesis.chain_id();
    // Those to one wallet are executed one by one, the others together.
    for receivers in [1, PAYERS] {
        let (mut block, mut ledger, mut trees) = genesis_block(&genesis);
        let raws = payments(&genesis, &keys, receivers);
        let checked = counted("signatures", || ready(chain, raws, |batch| ledger.look_up(batch)));
        let context = BlockContext { height: 1, time_ms: START_MS + 1 };
        block.entries = counted("execution", || {
            let checked = checked.expect("well formed");
            recompute(&mut ledger, context, checked, &mut |_| Vec::new()).expect("executed")
        });
        assert!(block.entries.iter().all(|entry| entry.result.is_ok()));
        counted("trees", || {
            trees.update(&ledger.end_block().leaves);
            roots(&block.entries)
        });
        block.header.transactions = u32::try_from(PAYMENTS).expect("few");
        let bytes = counted("encoding", || encode_block(&block));
        let read = counted("a follower's decoding", || decode_transactions(&bytes, chain));
        assert!(read.expect("a block").1.iter().eq(block.entries.iter().map(|entry| &entry.raw)));
    }
}
