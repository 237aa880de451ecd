//! Checks that a simple transfer causes no heap allocation of its own between decoding and its
//! inclusion in a block. Allocations happen only per signature batch, per execution batch and per
//! block.
//!
//! This test has its own binary, because the allocator counts for the whole process.
#![allow(missing_docs, clippy::expect_used, reason = "tests")]

#[path = "it/common/mod.rs"]
mod common;

use bytes::Bytes;
use common::{KeySet, START_MS};
use kanjo_ledger::BlockContext;
use kanjo_ledger::block::validate::{check_block, reexecute};
use kanjo_ledger::block::{genesis_block, roots};
use kanjo_types::stored::{decode_transactions, encode_block};
use kanjo_types::{Amount, Genesis, Operation, TokenId, UserId, WalletId, codec};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use std::alloc::System;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const PAYMENTS: u64 = 8_192;
const PAYERS: u64 = 64;

/// Runs `work` and asserts that it makes fewer allocations and reallocations than there are
/// payments.
fn assert_few_allocations<T>(stage: &str, work: impl FnOnce() -> T) -> T {
    let region = Region::new(ALLOCATOR);
    let result = work();
    let calls = region.change().allocations + region.change().reallocations;
    println!("{stage}: {calls} allocations for {PAYMENTS} payments");
    assert!((calls as u64) < PAYMENTS, "{stage}: {calls} allocations");
    result
}

/// Returns encoded payments to `receivers` wallets in rotation, as slices of one request.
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
    genesis.users.push(common::genesis_user("bank", &keys));
    genesis.tokens.push(common::genesis_token("JPY", "bank"));
    let wallet = |number| common::genesis_wallet("bank", number, &[("JPY", 1_000)]);
    genesis.wallets.extend((0..2 * PAYERS).map(wallet));
    let chain = genesis.chain_id();
    // Payments to a single wallet conflict and run one by one; the others run in batches.
    for receivers in [1, PAYERS] {
        let (mut block, mut ledger, mut trees) = genesis_block(&genesis);
        let raws = payments(&genesis, &keys, receivers);
        let checked = assert_few_allocations("signatures", || {
            check_block(chain, raws, |batch| ledger.look_up(batch))
        });
        let context = BlockContext { height: 1, time_ms: START_MS + 1 };
        block.entries = assert_few_allocations("execution", || {
            let checked = checked.expect("well formed");
            reexecute(&mut ledger, context, checked, &mut |_| Vec::new()).expect("executed")
        });
        assert!(block.entries.iter().all(|entry| entry.result.is_ok()));
        assert_few_allocations("trees", || {
            trees.update(&ledger.end_block().leaves);
            roots(&block.entries)
        });
        block.header.transactions = u32::try_from(PAYMENTS).expect("few");
        let bytes = assert_few_allocations("encoding", || encode_block(&block));
        let read =
            assert_few_allocations("a follower's decoding", || decode_transactions(&bytes, chain));
        assert!(read.expect("a block").1.iter().eq(block.entries.iter().map(|entry| &entry.raw)));
    }
}
