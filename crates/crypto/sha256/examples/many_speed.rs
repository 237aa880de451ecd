//! Benchmarks multi-buffer hashing against sequential `sha2` on one core. Prints nanoseconds per
//! input.
//!
//! `cargo run --release -p kanjo-sha256 --example many_speed`

use sha2::{Digest as _, Sha256};
use std::hint::black_box;
use std::time::{Duration, Instant};

/// Returns the median duration of `call` over many runs.
fn median(mut call: impl FnMut()) -> Duration {
    let time = |()| {
        let start = Instant::now();
        call();
        start.elapsed()
    };
    let mut times: Vec<Duration> = std::iter::repeat_n((), 2_001).map(time).collect();
    times.sort_unstable();
    times.get(1_000).copied().unwrap_or_default()
}

fn main() {
    println!("bytes   inputs    batched   one by one");
    for (bytes, count) in [(64, 32u8), (150, 32), (215, 2), (215, 32), (500, 32)] {
        let inputs: Vec<Vec<u8>> = (0..count).map(|at| vec![at; bytes]).collect();
        let inputs: Vec<&[u8]> = inputs.iter().map(Vec::as_slice).collect();
        let batched = median(|| {
            black_box(kanjo_sha256::digests(b"", black_box(&inputs)));
        });
        let singly = median(|| {
            let digests = black_box(&inputs).iter().map(Sha256::digest);
            black_box(digests.collect::<Vec<_>>());
        });
        let each = |time: Duration| time.as_nanos() / u128::from(count);
        println!("{bytes:5}   {count:6}   {:8}   {:10}", each(batched), each(singly));
    }
}
