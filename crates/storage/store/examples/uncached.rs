//! Measures what a look-up and a flush cost when nothing is cached, which bounds a node's rate once
//! its state is larger than its memory.
//!
//! Usage: `cargo run --release -p kanjo-store --example uncached -- DIR [ROWS]`

use kanjo_cache::{Budget, Flush, Head, Kind, OrderedMap, Shard as _, Storage};
use kanjo_store::state::DiskStore;
use std::sync::Arc;
use std::time::Instant;

const CACHE_BYTES: usize = 64 << 20;
const SAMPLES: u64 = 200_000;

fn key(number: u64) -> [u8; 32] {
    blake3::hash(&number.to_le_bytes()).into()
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut args = std::env::args().skip(1);
    let dir = tempfile::tempdir_in(args.next().ok_or("usage: uncached DIR [ROWS]")?)?;
    let rows: u64 = args.next().map_or(Ok(2_000_000), |rows| rows.parse())?;
    let store = Arc::new(DiskStore::open(dir.path(), CACHE_BYTES / 4)?.0);
    let storage = Storage::new(store.clone(), Budget::of(CACHE_BYTES));
    let head = Head { first: None, len: 0 };
    let mut map = OrderedMap::<32, Vec<u8>>::new(&storage.rows(), Kind::Rows.into(), head);
    type Map = OrderedMap<32, Vec<u8>>;
    let mut measure = |name: &str, count: u64, step: &dyn Fn(&mut Map, u64)| {
        let (started, mut writing) = (Instant::now(), std::time::Duration::ZERO);
        for number in 0..count {
            step(&mut map, number);
            if storage.needs_flush() {
                let (before, mut flush) = (Instant::now(), Flush::new(&storage, None));
                map.freeze(&mut flush);
                flush.write()?;
                while store.compact(None)? {}
                writing += before.elapsed();
            }
            if number % 1_024 == 0 {
                storage.rows().trim(|visit| visit(&mut map));
            }
        }
        let [all, writing] =
            [started.elapsed(), writing].map(|it| it.as_nanos() / u128::from(count));
        println!("{name}: {all} ns each, of which {writing} flushing and compacting");
        Ok::<(), kanjo_cache::StoreError>(())
    };
    let random = |number: u64| key(number.wrapping_mul(0x9e37_79b9_7f4a_7c15) % rows);
    measure("insert while growing", rows, &|map, number| {
        _ = map.insert(key(number), vec![1; 130])
    })?;
    measure("read", SAMPLES, &|map, number| _ = map.existing(&random(number)))?;
    measure("update", SAMPLES, &|map, number| _ = map.update(&random(!number), |it| it.fill(2)))?;
    measure("insert", SAMPLES, &|map, number| _ = map.insert(key(rows + number), vec![1; 130]))?;
    println!("{} bytes on disk per row", store.disk_bytes() / (rows + SAMPLES));
    Ok(())
}
