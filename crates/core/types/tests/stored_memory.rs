//! Checks that decoding a block, transaction or record allocates memory in proportion to the input
//! size, whatever lengths the input claims.
//!
//! This test has its own binary, because the counting allocator is global to the process.
#![allow(
    missing_docs,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "tests"
)]

#[path = "it/ledger.rs"]
mod ledger;
#[path = "it/values/mod.rs"]
mod values;

use kanjo_types::stored::{append_entry, append_head, decode_block, decode_head, encode_block};
use kanjo_types::{Record, SignedTransaction, codec};
use ledger::{CHAIN, Ledger, pay, reserve};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use std::alloc::System;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Returns the total bytes allocated, including freed ones, while decoding `bytes` as a block.
fn allocated_for_block(bytes: &[u8]) -> usize {
    let region = Region::new(ALLOCATOR);
    let _ = (decode_block(bytes, CHAIN).is_ok(), decode_head(bytes).is_ok());
    region.change().bytes_allocated
}

/// Returns the allocation limit. Borsh preallocates up to 1 MiB for a string, but only once,
/// because a truncated string ends decoding.
fn bound(input: usize) -> usize {
    1_024 * 1_024 + 64 * 1_024 + 600 * input
}

/// Returns the bytes allocated while decoding `bytes` as a transaction or as a record, whichever is
/// more.
fn allocated_for_values(bytes: &[u8]) -> usize {
    let allocated = |read: &dyn Fn() -> bool| {
        let region = Region::new(ALLOCATOR);
        let _ = read();
        region.change().bytes_allocated
    };
    let transaction = allocated(&|| codec::from_bytes::<SignedTransaction>(bytes).is_ok());
    transaction.max(allocated(&|| codec::from_bytes::<Record>(bytes).is_ok()))
}

fn assert_bounded(name: &str, bytes: &[u8]) {
    let allocated = allocated_for_block(bytes).max(allocated_for_values(bytes));
    assert!(
        allocated <= bound(bytes.len()),
        "{name}: {} input bytes allocate {allocated}",
        bytes.len()
    );
}

#[test]
fn forged_lengths_do_not_cause_large_allocations() {
    let (mut ledger, genesis) = Ledger::genesis();
    let payments = |n: u32| (0..n).map(|_| vec![pay(1, 1, 2, 1, "rent")]).collect::<Vec<_>>();
    let small = ledger.next(payments(3));
    let reserved = ledger.next(vec![vec![reserve(1, 1, 2, 1), pay(1, 1, 2, 1, "")]]);
    for block in [&genesis, &small, &reserved] {
        let bytes = encode_block(block);
        assert_bounded("unmodified block", &bytes);
        // Overwrite every offset with a large 1-, 4- or 8-byte length.
        for at in 0..bytes.len() {
            for width in [1usize, 4, 8] {
                for value in [0x7f, 0x80, 0xff] {
                    let mut changed = bytes.clone();
                    changed.iter_mut().skip(at).take(width).for_each(|byte| *byte = value);
                    assert_bounded(&format!("{width} bytes of {value:#x} at {at}"), &changed);
                }
            }
        }
    }
    // Operations of every kind, including reversal proofs, and records of every table.
    let mut values = vec![codec::to_bytes(&values::by_the_board())];
    let records = values::records().into_iter().chain(values::auxiliary::records());
    values.extend(records.map(|(_, record)| codec::to_bytes(&record)));
    for bytes in values {
        assert_bounded("unmodified value", &bytes);
        for at in 0..bytes.len() {
            for (width, value) in [(1usize, 0xff), (4, 0x0f), (4, 0xff)] {
                let mut changed = bytes.clone();
                changed.iter_mut().skip(at).take(width).for_each(|byte| *byte = value);
                assert_bounded(&format!("{width} bytes of {value:#x} at {at}"), &changed);
            }
        }
    }
    // Large counts, with enough padding to pass the check against the remaining input.
    for (padding, filler) in [(100_000usize, 0u8), (1_000_000, 0), (1_000_000, 1)] {
        let mut bytes = Vec::new();
        let mut header = small.header.clone();
        header.transactions = u32::try_from(padding).expect("fits");
        append_head(&header, &small.certificate, &mut bytes);
        append_entry(&small.entries[0], &mut bytes);
        bytes.resize(bytes.len() + padding, filler);
        assert_bounded("transactions", &bytes);
        let mut bytes = Vec::new();
        append_head(&genesis.header, &genesis.certificate, &mut bytes);
        codec::append(&codec::Compact(padding as u128), &mut bytes);
        bytes.resize(bytes.len() + padding, filler);
        assert_bounded("rows of the genesis", &bytes);
    }
}
