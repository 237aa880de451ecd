//! Benchmark of the Merkle trees.
//!
//! ```text
//! cargo run --release -p kanjo-proof --example tree_speed -- [rows] [batch]
//! ```
//! Reports CPU time on Linux, which is less sensitive to other load, and wall-clock time elsewhere.
#![allow(clippy::unwrap_used, clippy::float_arithmetic, missing_docs)]

use kanjo_cache::Storage;
use kanjo_proof::{Leaf, LeafUpdate, StateTree, merkle};
use kanjo_types::record::{PARTITIONS, RowKey};
use kanjo_types::{Hash, Table};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Advances a splitmix64 generator, which is random enough to scatter accesses across memory.
fn next(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut z = *state;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

fn leaf(number: u64) -> Leaf {
    let mut bytes = [7u8; 32];
    bytes.iter_mut().zip(number.to_le_bytes()).for_each(|(to, from)| *to = from);
    Leaf { key: RowKey(Hash(bytes)), next: RowKey::MAX, row: Hash(bytes) }
}

fn load(storage: &Arc<Storage>, per_partition: u64) -> StateTree {
    let mut tree = StateTree::open(storage);
    for partition in 0..PARTITIONS as u16 {
        let leaves = std::iter::once(Leaf::bound(RowKey::MAX)).chain((0..per_partition).map(leaf));
        tree.load_partition(Table::WalletStates, partition, leaves);
    }
    tree
}

/// Returns the CPU time that this thread has used, in seconds.
fn cpu_seconds(start: Instant) -> f64 {
    let file = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    let nanoseconds = file.split(' ').next().and_then(|text| text.parse::<u64>().ok());
    nanoseconds.map_or(start.elapsed().as_secs_f64(), |nanoseconds| nanoseconds as f64 / 1e9)
}

/// Applies the updates and returns the wall-clock time taken.
fn update(tree: &mut StateTree, updates: &[LeafUpdate], threads: usize) -> Duration {
    let start = Instant::now();
    tree.update_parallel(updates, threads, |tasks| {
        let [own, others @ ..] = tasks else { return };
        std::thread::scope(|scope| {
            others.iter_mut().for_each(|share| drop(scope.spawn(|| share.update())));
            own.update();
        });
    });
    start.elapsed()
}

fn main() {
    let clock = Instant::now();
    let mut arguments = std::env::args().skip(1).map(|text| text.parse::<u64>().unwrap());
    let rows = arguments.next().unwrap_or(1_000_000);
    let batch = arguments.next().unwrap_or(10_000);
    let per_partition = rows / PARTITIONS as u64;

    let start = cpu_seconds(clock);
    let storage = Storage::in_memory();
    let mut tree = load(&storage, per_partition);
    println!(
        "load      {rows} rows in {:.3} s, {} MB",
        (cpu_seconds(clock) - start),
        storage.usage().bytes / 1_000_000
    );

    let mut seed = 1;
    let (mut leaves, mut seconds) = (0usize, 0.0);
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let mut shared = load(&Storage::in_memory(), per_partition);
    let mut durations = [Vec::new(), Vec::new()];
    for _ in 0..50 {
        let mut updates: Vec<LeafUpdate> = (0..batch)
            .map(|_| {
                let random = next(&mut seed);
                let partition = (random % PARTITIONS as u64) as u16;
                let slot = ((random >> 16) % per_partition) as u32;
                LeafUpdate { table: Table::WalletStates, partition, slot, leaf: leaf(random) }
            })
            .collect();
        updates.sort_by_key(|update| (update.partition, update.slot));
        updates.dedup_by_key(|update| (update.partition, update.slot));
        updates.sort_by_key(|update| update.leaf.row);
        let start = cpu_seconds(clock);
        durations[0].push(update(&mut tree, &updates, 1));
        seconds += cpu_seconds(clock) - start;
        durations[1].push(update(&mut shared, &updates, cores));
        leaves += updates.len();
    }
    println!(
        "update    {:.3} µs per changed leaf in batches of {batch}",
        seconds * 1e6 / leaves as f64
    );
    assert_eq!(tree.root(), shared.root());
    for (threads, mut durations) in [1, cores].into_iter().zip(durations) {
        durations.sort();
        let [low, median, high] =
            [1, 5, 9].map(|tenth| durations.get(durations.len() * tenth / 10).unwrap());
        println!(
            "          {median:.1?} ({low:.1?} – {high:.1?}) wall-clock per batch, \
                threads: {threads}"
        );
    }

    let start = cpu_seconds(clock);
    let mut siblings = 0;
    for _ in 0..100_000 {
        let random = next(&mut seed);
        let slot = ((random >> 16) % per_partition) as u32;
        let path = tree.path(Table::WalletStates, (random % 64) as u16, slot);
        siblings += path.unwrap().siblings.len();
    }
    let each = (cpu_seconds(clock) - start) * 1e6 / 1e5;
    println!("path      {each:.3} µs each ({} levels)", siblings / 100_000);

    let hashes: Vec<Hash> = (0..10_000).map(|number| leaf(number).row).collect();
    let start = cpu_seconds(clock);
    let mut sum = 0u64;
    for _ in 0..100 {
        sum += u64::from(merkle::root(&hashes).0[0]);
    }
    let each = (cpu_seconds(clock) - start) * 1e6 / 1e6;
    println!("rfc 6962  {each:.3} µs per leaf in a tree of 10,000 (checksum {sum})");
    println!("root      {}", tree.root());
}
