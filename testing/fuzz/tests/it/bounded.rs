//! A bounded, deterministic run of every fuzz target, without a fuzzer.
//!
//! `KANJO_FUZZ_SECONDS=60` runs for that long instead, continuing past the fixed inputs.
//!
//! The corpus consists of the valid encodings in `spec/vectors/` and data from a small real ledger
//! (`corpus`). A failure prints the target and the input; once it is fixed, add the input to
//! `regressions` below.

use crate::corpus::{Corpus, corpus, repair};
use kanjo_fuzz::{TARGETS, Target};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

/// Rounds of the fixed run, each with its own seed. A timed run does as many as fit.
const ROUNDS: u64 = if cfg!(debug_assertions) { 10 } else { 60 };
/// Mutated inputs per round, over all targets.
const ROUND_INPUTS: usize = 30_000;
/// Maximum input length. Mutations that grow an input are truncated to it.
const BYTES_MAX: usize = 16 * 1_024;

// ---- The mutator ----

struct Mutator {
    random: ChaCha8Rng,
}

impl Mutator {
    fn below(&mut self, bound: usize) -> usize {
        let draw = self.random.next_u64() % u64::try_from(bound.max(1)).expect("small");
        usize::try_from(draw).expect("small")
    }

    fn range(&mut self, length: usize) -> std::ops::Range<usize> {
        let start = self.below(length + 1);
        start..start + self.below((length - start).min(64) + 1)
    }

    /// Applies one random mutation.
    fn mutate(&mut self, bytes: &mut Vec<u8>, other: &[u8]) {
        let (length, kind) = (bytes.len(), self.below(12));
        if length == 0 {
            bytes.extend_from_slice(&other[..other.len().min(64)]);
            return;
        }
        let at = self.below(length);
        match kind {
            0..3 => bytes[at] ^= 1 << self.below(8),
            3 => bytes[at] = [0, 1, 2, 0x7f, 0x80, 0xff][self.below(6)],
            4 => bytes[at] = bytes[at].wrapping_add(if self.below(2) == 0 { 1 } else { 0xff }),
            5 => bytes.truncate(at),
            6 => {
                // Write a bogus length (small, large or random) as 1, 2, 4 or 8 little-endian
                // bytes.
                let value = [0, 1, 0x7f, 0xffff, 0x7fff_ffff, u64::MAX, self.random.next_u64()];
                let value = value[self.below(7)].to_le_bytes();
                let width = [1, 2, 4, 8][self.below(4)];
                bytes.iter_mut().skip(at).zip(&value[..width]).for_each(|(to, from)| *to = *from);
            }
            7 => {
                let removed = self.range(length);
                bytes.drain(removed);
            }
            8 => {
                let piece = self.range(other.len());
                bytes.splice(at..at, other[piece].iter().copied());
            }
            9 => {
                // Copy a range from another valid input at the same offset.
                let range = self.range(length.min(other.len()));
                bytes[range.clone()].copy_from_slice(&other[range]);
            }
            10 => {
                bytes.truncate(at);
                bytes.extend_from_slice(&other[at.min(other.len())..]);
            }
            _ => {
                let piece = bytes[self.range(length)].to_vec();
                bytes.splice(at..at, piece);
            }
        }
        bytes.truncate(BYTES_MAX);
    }

    /// Returns a mutated input for the target `name`, whose valid inputs are `own`.
    fn input(&mut self, name: &str, own: &[&Vec<u8>], corpus: &Corpus) -> Vec<u8> {
        let mut input = own[self.below(own.len())].clone();
        // One in sixteen starts from another target's input.
        if self.below(16) == 0 {
            input.clone_from(&corpus[self.below(corpus.len())].1);
        }
        let other = own[self.below(own.len())];
        for _ in 0..=self.below(4) {
            self.mutate(&mut input, other);
        }
        if self.below(4) > 0 {
            repair(name, &mut input);
        }
        input
    }
}

fn target(name: &str) -> Target {
    TARGETS.iter().find(|(target, _)| *target == name).expect("a target of this name").1
}

fn run(name: &str, target: Target, input: &[u8]) {
    if catch_unwind(AssertUnwindSafe(|| target(input))).is_err() {
        panic!("target {name} fails on {}", hex::encode(input));
    }
}

/// Returns a target's relative share of the inputs. Slow targets get fewer.
fn share(name: &str) -> usize {
    match name {
        "verify_signatures" => 1,
        "proof_bytes" | "proof_json" => 20,
        _ => 40,
    }
}

fn wanted_seconds() -> Option<u64> {
    let text = std::env::var("KANJO_FUZZ_SECONDS").ok()?;
    Some(text.parse().expect("KANJO_FUZZ_SECONDS is a whole number of seconds"))
}

/// Statistics for one target.
#[derive(Default)]
struct TargetStats {
    inputs: usize,
    time: Duration,
}

#[test]
fn mutated_inputs_never_break_a_target() {
    let (corpus, seconds) = (corpus(), wanted_seconds().map(Duration::from_secs));
    let shares: usize = TARGETS.iter().map(|(name, _)| share(name)).sum();
    let mut stats: Vec<TargetStats> = TARGETS.iter().map(|_| TargetStats::default()).collect();
    let started = Instant::now();
    for seed in 1.. {
        let over = seconds.map_or(seed > ROUNDS, |seconds| started.elapsed() >= seconds);
        if over {
            break;
        }
        let mut mutator = Mutator { random: ChaCha8Rng::seed_from_u64(seed) };
        for ((name, target), stats) in TARGETS.iter().zip(&mut stats) {
            let own: Vec<&Vec<u8>> =
                corpus.iter().filter(|(of, _)| of == name).map(|(_, bytes)| bytes).collect();
            assert!(!own.is_empty(), "no corpus for {name}");
            let (inputs, started) = (ROUND_INPUTS * share(name) / shares, Instant::now());
            for _ in 0..inputs {
                run(name, *target, &mutator.input(name, &own, &corpus));
            }
            stats.inputs += inputs;
            stats.time += started.elapsed();
        }
    }
    for ((name, _), stats) in TARGETS.iter().zip(&stats) {
        println!("{name:26} {:>10} inputs {:>7} ms", stats.inputs, stats.time.as_millis());
    }
    let inputs: usize = stats.iter().map(|stats| stats.inputs).sum();
    assert!(inputs > 0);
    println!("{:26} {inputs:>10} inputs {:>7} ms", "all", started.elapsed().as_millis());
}

/// Guards against a vacuous soundness test, which needs some mutated proofs that still verify.
#[test]
fn some_mutated_proofs_still_verify() {
    let corpus = corpus();
    let of_target = corpus.iter().filter(|(of, _)| *of == "proof_bytes");
    let own: Vec<&Vec<u8>> = of_target.map(|(_, bytes)| bytes).collect();
    let mut mutator = Mutator { random: ChaCha8Rng::seed_from_u64(0) };
    let genesis = &kanjo_fuzz::sample::sample().genesis;
    let inputs = (0..10_000).map(|_| mutator.input("proof_bytes", &own, &corpus));
    let changed = inputs.filter(|input| !own.contains(&input));
    let checked = changed.filter(|input| kanjo_proof::check_bytes(input, genesis).is_ok()).count();
    println!("{checked} of 10,000 mutated proofs verify");
    assert!(checked > 20, "{checked}");
}

#[test]
fn valid_inputs_pass_their_own_target_and_every_other() {
    let corpus = corpus();
    for (_, input) in &corpus {
        for (name, target) in TARGETS.iter().filter(|(name, _)| *name != "verify_signatures") {
            run(name, *target, input);
        }
    }
    for (name, input) in &corpus {
        run(name, target(name), input);
    }
}

#[test]
fn short_inputs_never_break_a_target() {
    for (name, target) in TARGETS {
        run(name, *target, &[]);
        for byte in 0..=255u8 {
            run(name, *target, &[byte]);
            run(name, *target, &[byte; 5]);
        }
    }
}

#[test]
fn regression_inputs_pass() {
    // (target, input in hexadecimal)
    let regressions: &[(&str, &str)] = &[
        // A wallet id with a valid checksum over non-zero padding bits.
        ("ids_text", "6b6a77317175727377706338717572737770633871757273777063387161686137797a30"),
    ];
    for (name, input) in regressions {
        run(name, target(name), &hex::decode(input).expect("hex"));
    }
}

#[test]
fn every_target_has_its_libfuzzer_file_and_every_file_a_target() {
    let fuzz = concat!(env!("CARGO_MANIFEST_DIR"), "/libfuzzer");
    let manifest = std::fs::read_to_string(format!("{fuzz}/Cargo.toml")).unwrap();
    assert!(TARGETS.is_sorted_by(|(a, _), (b, _)| a < b), "TARGETS must be sorted and unique");
    for (name, _) in TARGETS {
        assert!(manifest.contains(&format!("name = \"{name}\"")), "no [[bin]] for {name}");
        let file = format!("{fuzz}/fuzz_targets/{name}.rs");
        let text = std::fs::read_to_string(&file).unwrap_or_default();
        assert!(text.contains(&format!("kanjo_fuzz::{name}(")), "{name}.rs");
    }
    let files = std::fs::read_dir(format!("{fuzz}/fuzz_targets")).expect("fuzz_targets");
    assert_eq!(files.count(), TARGETS.len());
}
