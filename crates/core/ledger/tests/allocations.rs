//! Bounds the heap allocations of a simple transfer between decoding and its inclusion in a block.
//! Its only own allocations are its lists: operations, signatures, spent states and rows.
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

/// Runs `work` and asserts that it makes at most `per_payment` allocations and reallocations for
/// each payment, plus fewer than one per payment for batches and blocks.
fn assert_allocations<T>(stage: &str, per_payment: u64, work: impl FnOnce() -> T) -> T {
    let region = Region::new(ALLOCATOR);
    let result = work();
    let calls = region.change().allocations + region.change().reallocations;
    println!("{stage}: {calls} allocations for {PAYMENTS} payments");
    assert!((calls as u64) < (per_payment + 1) * PAYMENTS, "{stage}: {calls} allocations");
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
fn a_payment_allocates_only_its_lists() {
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
        let checked = assert_allocations("signatures", 2, || {
            check_block(chain, raws, |batch| ledger.look_up(batch))
        });
        let context = BlockContext { height: 1, time_ms: START_MS + 1 };
        block.entries = assert_allocations("execution", 2, || {
            let checked = checked.expect("well formed");
            reexecute(&mut ledger, context, checked, &mut |_| Vec::new()).expect("executed")
        });
        assert!(block.entries.iter().all(|entry| entry.result.is_ok()));
        assert_allocations("trees", 0, || {
            trees.update(&ledger.state_mut().end_block().leaves);
            roots(&block.entries)
        });
        block.header.transactions = u32::try_from(PAYMENTS).expect("few");
        let bytes = assert_allocations("encoding", 0, || encode_block(&block));
        let read =
            assert_allocations("a follower's decoding", 0, || decode_transactions(&bytes, chain));
        assert!(read.expect("a block").1.iter().eq(block.entries.iter().map(|entry| &entry.raw)));
    }
}
