//! Tests that decoders allocate in proportion to their input size, whatever lengths the input
//! claims.
//!
//! This test has its own binary because the allocator's counters are process-wide.
#![allow(
    missing_docs,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "tests"
)]

#[path = "it/corpus/mod.rs"]
mod corpus;

use corpus::{corpus, repair};
use kanjo_fuzz::TARGETS;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use std::alloc::System;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Number of offsets per input at which a bogus length is written.
const OFFSETS: usize = 400;

/// Returns the allocation limit for an input size. Targets decode more than once, and Borsh
/// reserves up to 1 MiB for a string before reading it.
fn bound(input: usize) -> usize {
    (8 << 20) + 4_000 * input
}

#[test]
fn a_bogus_length_causes_no_large_allocation() {
    let mut peak = vec![0; TARGETS.len()];
    let corpus = corpus();
    for ((name, target), peak) in TARGETS.iter().zip(&mut peak) {
        let own: Vec<&Vec<u8>> =
            corpus.iter().filter(|(of, _)| of == name).map(|(_, bytes)| bytes).collect();
        // Signature checks are slow and parse no lengths.
        if *name == "verify_signatures" {
            continue;
        }
        // Sample at most 24 inputs evenly from the target's corpus.
        for valid in own.iter().step_by(own.len().div_ceil(24)) {
            for at in (0..valid.len()).step_by(valid.len().div_ceil(OFFSETS).max(1)) {
                for (width, value) in [(4, 0x3f), (4, 0xff), (8, 0x7f), (8, 0xff)] {
                    let mut input = (*valid).clone();
                    input.iter_mut().skip(at).take(width).for_each(|byte| *byte = value);
                    repair(name, &mut input);
                    let region = Region::new(ALLOCATOR);
                    target(&input);
                    let allocated = region.change().bytes_allocated;
                    let length = input.len();
                    assert!(
                        allocated <= bound(length),
                        "{name}: {length} input bytes allocated {allocated} (offset {at})"
                    );
                    *peak = allocated.max(*peak);
                }
            }
        }
    }
    for ((name, _), peak) in TARGETS.iter().zip(peak) {
        println!("{name:26} {peak:>9} bytes at most");
    }
}
