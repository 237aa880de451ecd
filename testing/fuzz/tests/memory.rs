//! Tests that decoders allocate in proportion to their input size, whatever lengths the input
//! claims and however small its items are.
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
use kanjo_types::codec::{self, DecodeError};
use kanjo_types::row::{RowChange, Value};
use kanjo_types::{ChainId, Hash, Operation, RelationId, SignedTransaction, TransactionBody, json};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use std::alloc::System;
use std::sync::Mutex;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Keeps the tests from counting each other's allocations.
static ALONE: Mutex<()> = Mutex::new(());

/// Number of offsets per input at which a bogus length is written.
const OFFSETS: usize = if cfg!(debug_assertions) { 100 } else { 400 };

/// Returns the allocation limit for an input size. Targets decode more than once, and Borsh
/// reserves up to 1 MiB for a string before reading it.
fn bound(input: usize) -> usize {
    (8 << 20) + 4_000 * input
}

#[test]
fn a_bogus_length_causes_no_large_allocation() {
    let _alone = ALONE.lock();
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

/// Returns the bytes that `work` allocates, including those that it frees.
fn allocated(work: impl FnOnce()) -> usize {
    let region = Region::new(ALLOCATOR);
    work();
    region.change().bytes_allocated
}

/// Returns the bytes that a target may allocate for each further byte of input.
fn per_byte_max(target: &str) -> usize {
    match target {
        // Serde buffers tagged enums, and these targets parse their input twice.
        // A transaction nests them three deep, and each level is buffered again.
        "transaction_json" => 512,
        "record_json" | "proof_json" | "genesis_json" => 256,
        // A null takes 32 bytes in a list that may be half empty, and is decoded three times.
        "decode_signed_transaction" => 320,
        // An absent tally has three bytes. The ledger limits a message to 64 KiB.
        "netting_message" => 320,
        // A row of CSV, which has at most 64 KiB, is read with each separator, several times.
        "bank_file" => 448,
        // These hold records, and so rows of nulls.
        "decode_block" | "decode_evidence" | "decode_record" => 128,
        "proof_bytes" | "zone_evidence" => 128,
        // It reads at most 15 signatures, and checks a batch again for each invalid one.
        "verify_signatures" => 128,
        _ => 32,
    }
}

/// The smallest items of binary lists: nulls, empty strings and empty lists; steps of an
/// expression; and operations without content.
const BINARY_ITEMS: [&[u8]; 3] = [&[0], &[3], &[7, 0, 0, 0, 0]];
/// The same for JSON, XML and CSV, with the byte after which each is inserted.
const TEXT_ITEMS: [(u8, &str); 7] = [
    (b'[', "0,"),
    (b'[', "\"\","),
    (b'[', "[[[[[[0]]]]]],"),
    (b'[', "{\"\":0},"),
    (b'{', "\"\":[0],"),
    (b'>', "<a/>"),
    (b',', ","),
];
/// The numbers of items in a series of seeds.
const ITEMS: [usize; 3] = [256, 512, 1_024];

/// Returns series of inputs that are made from `valid` by filling a list with the smallest items.
fn dense_seeds(valid: &[u8]) -> Vec<[Vec<u8>; 3]> {
    let sample = |offsets: Vec<usize>| {
        let step = offsets.len().div_ceil(12).max(1);
        offsets.into_iter().step_by(step)
    };
    let mut seeds = Vec::new();
    let is_count = |at: &usize| matches!(valid[*at..], [1..=16, 0, 0, 0, ..]);
    for at in sample((0..valid.len()).filter(is_count).collect()) {
        seeds.extend(BINARY_ITEMS.map(|item| {
            ITEMS.map(|more| {
                let count = u32::from(valid[at]) + u32::try_from(more).expect("small");
                [&valid[..at], &count.to_le_bytes(), &item.repeat(more), &valid[at + 4..]].concat()
            })
        }));
    }
    for (after, item) in TEXT_ITEMS.into_iter().filter(|_| str::from_utf8(valid).is_ok()) {
        for at in sample((1..valid.len()).filter(|at| valid[at - 1] == after).collect()) {
            let fill = |more| [&valid[..at], item.repeat(more).as_bytes(), &valid[at..]].concat();
            seeds.push(ITEMS.map(fill));
        }
    }
    seeds
}

fn write_of_nulls(nulls: usize) -> SignedTransaction {
    let mut body = TransactionBody::envelope(ChainId(Hash::ZERO), Default::default(), Vec::new());
    let changes = vec![RowChange::Insert { values: vec![Value::Null; nulls] }];
    body.operations =
        vec![Operation::Write { relation: RelationId(1), definition: Hash::ZERO, changes }];
    SignedTransaction { body, signatures: Vec::new() }
}

#[test]
fn each_target_has_a_bound_on_what_it_allocates_for_a_byte_of_input() {
    let _alone = ALONE.lock();
    let (corpus, mut excessive) = (corpus(), Vec::new());
    let nulls = write_of_nulls(1);
    let seeds = [
        ("decode_signed_transaction", codec::to_bytes(&nulls)),
        ("transaction_json", serde_json::to_vec(&nulls).expect("JSON")),
    ];
    for (name, target) in TARGETS {
        let of_target = |(of, _): &&(&str, Vec<u8>)| of == name;
        let own: Vec<_> = corpus.iter().filter(of_target).collect();
        let own = own.iter().copied().step_by(own.len().div_ceil(6));
        let valid = own.chain(seeds.iter().filter(of_target));
        let per_byte = |series: [Vec<u8>; 3]| {
            let [small, medium, large] = series.map(|mut input| {
                repair(name, &mut input);
                (allocated(|| target(&input)), input.len())
            });
            let slope = |from: (usize, usize), to: (usize, usize)| {
                to.0.saturating_sub(from.0) / (to.1 - from.1)
            };
            // One step can include the 1 MiB that Borsh reserves for a string of a bogus length.
            slope(small, medium).min(slope(medium, large))
        };
        let most = valid.flat_map(|(_, valid)| dense_seeds(valid)).map(per_byte).max();
        println!("{name:26} {most:?} bytes for each byte");
        excessive.extend(most.filter(|most| *most > per_byte_max(name)).map(|most| (name, most)));
    }
    assert_eq!(excessive, []);
}

#[test]
fn the_decoded_size_bounds_what_a_decoder_allocates() {
    let _alone = ALONE.lock();
    let limit = 1 << 20;
    let nulls = codec::to_bytes(&write_of_nulls(200_000));
    // The operations start after 65 bytes.
    let empty = [&nulls[..65], &[0xff; 4], &BINARY_ITEMS[2].repeat(200_000)].concat();
    for input in [nulls, empty] {
        let bytes = allocated(|| {
            let decoded = codec::from_bytes_within::<SignedTransaction>(&input, limit);
            assert_eq!(decoded.err(), Some(DecodeError::TooLarge(limit)));
        });
        assert!(bytes <= 5 * limit, "{bytes}");
    }
    let text = format!("\"{}\",", "\u{7f}".repeat(40));
    for item in TEXT_ITEMS[..4].iter().map(|(_, item)| *item).chain([&*text]) {
        let changes = item.repeat(2_000);
        let input =
            format!(r#"{{"body":{{"operations":[{{"changes":[{changes}0],"type":"write"}}]}}}}"#);
        let bytes =
            allocated(|| assert!(serde_json::from_str::<SignedTransaction>(&input).is_err()));
        // Most of this is freed at once: serde boxes each value that it passes on.
        assert!(bytes <= 8 * json::decoded_bytes(input.as_bytes()), "{item}: {bytes}");
    }
}
