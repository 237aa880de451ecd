//! The cached maps against a model, under every order of flushes, evictions and prefetches.

use crate::{
    Budget, Cache, Expiring, Flush, HashedMap, Head, Kind, Mark, MemoryStore, OrderedMap, Part,
    Prefetch, Shard as _, StateStore, Storage, StoreError,
};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug, Clone)]
enum Step {
    Put(u8, u32),
    Remove(u8),
    Read(u8),
    Scan(u8),
    Freeze,
    Write,
    Abandon,
    Trim,
    Restart,
    BeginPrefetch(u8),
    EndPrefetch,
}

fn step() -> impl Strategy<Value = Step> {
    let key = || 0u8..24;
    prop_oneof![
        6 => (key(), any::<u32>()).prop_map(|(key, value)| Step::Put(key, value)),
        3 => key().prop_map(Step::Remove),
        4 => key().prop_map(Step::Read),
        1 => key().prop_map(Step::Scan),
        3 => Just(Step::Freeze),
        3 => Just(Step::Write),
        1 => Just(Step::Abandon),
        4 => Just(Step::Trim),
        1 => Just(Step::Restart),
        1 => key().prop_map(Step::BeginPrefetch),
        1 => Just(Step::EndPrefetch),
    ]
}

type Model = BTreeMap<[u8; 1], u32>;

fn open(storage: &Arc<Storage>) -> OrderedMap<1, u32> {
    let head = storage.record_of(Kind::LedgerHead).unwrap_or(Head { first: None, len: 0 });
    OrderedMap::new(&storage.rows(), Kind::Rows.into(), head)
}

fn freeze(storage: &Arc<Storage>, map: &mut OrderedMap<1, u32>) -> Flush {
    let mut flush = Flush::new(storage, None);
    flush.put(Kind::LedgerHead, map.head());
    map.freeze(&mut flush);
    flush
}

fn name(map: &OrderedMap<1, u32>, key: u8, prefetch: &mut Prefetch) {
    match key % 2 {
        0 => _ = map.prefetch(&[key], prefetch),
        _ => map.prefetch_new(&[key], prefetch),
    }
}

fn check(map: &OrderedMap<1, u32>, model: &Model, key: [u8; 1]) {
    assert_eq!(map.get(&key).map(|link| link.value), model.get(&key));
    let floor = map.floor(&key).map(|link| (link.key, link.value));
    assert_eq!(floor, model.range(..=key).next_back());
    let last = [key[0] + 3];
    assert!(map.range(&key, last).map(|link| (link.key, link.value)).eq(model.range(key..=last)));
    assert_eq!(map.head().len, model.len() as u64);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn an_ordered_map_equals_its_model(
        steps in proptest::collection::vec(step(), 0..120),
        bytes in prop_oneof![Just(0usize), 0..3_000usize],
        is_transient: bool,
    ) {
        let open = |storage| if is_transient { open(storage).transient() } else { open(storage) };
        let storage = Storage::new(Arc::new(MemoryStore::default()), Budget::of(bytes));
        let (mut map, mut model, mut durable) = (open(&storage), Model::new(), Model::new());
        let (mut flush, mut prefetch) = (None::<(Flush, Model)>, None);
        for step in steps {
            match step {
                Step::Put(key, value) => {
                    if map.update(&[key], |old| *old = value).is_none() {
                        map.insert([key], value);
                    }
                    model.insert([key], value);
                }
                Step::Remove(key) => {
                    prop_assert_eq!(map.remove(&[key]).map(|it| it.0), model.remove(&[key]));
                }
                Step::Read(key) => check(&map, &model, [key]),
                Step::Scan(key) => {
                    let expected = model.range([key]..).map(|(_, value)| *value);
                    prop_assert!(map.scan(&[key]).map(|value| *value).eq(expected));
                }
                Step::Freeze => {
                    flush.get_or_insert_with(|| (freeze(&storage, &mut map), model.clone()));
                }
                Step::Write => {
                    if let Some((mut flush, state)) = flush.take() {
                        flush.write().unwrap();
                        durable = state;
                    }
                }
                Step::Abandon => flush = None,
                Step::Trim => storage.rows().trim(|visit| visit(&mut map)),
                Step::Restart => {
                    (flush, prefetch, model, map) = (None, None, durable.clone(), open(&storage));
                }
                Step::BeginPrefetch(key) => {
                    let mut reads = Prefetch::default();
                    name(&map, key, &mut reads);
                    prefetch = reads.read().then_some((key, reads));
                }
                Step::EndPrefetch => {
                    if let Some((key, mut reads)) = prefetch.take() {
                        name(&map, key, &mut reads);
                        check(&map, &model, [key]);
                    }
                }
            }
        }
        (0..24).for_each(|key| check(&map, &model, [key]));
        drop(flush);
        freeze(&storage, &mut map).write().unwrap();
        storage.rows().trim(|visit| visit(&mut map));
        prop_assert!(storage.usage().bytes <= bytes);
        drop(map);
        prop_assert_eq!((storage.usage().bytes, storage.usage().dirty_bytes), (0, 0));
    }

    #[test]
    fn a_hashed_map_equals_its_model(
        steps in proptest::collection::vec(step(), 0..120),
        bytes in prop_oneof![Just(0usize), 0..3_000usize],
    ) {
        let storage = Storage::new(Arc::new(MemoryStore::default()), Budget::of(bytes));
        let open = |is_empty: bool| {
            HashedMap::<1, u32>::new(&storage.rows(), Kind::Rows.into(), (!is_empty).then_some(u64::MAX))
        };
        let (mut map, mut model, mut durable) = (open(true), Model::new(), Model::new());
        let (mut flush, mut prefetch) = (None::<(Flush, Model)>, None);
        for step in steps {
            match step {
                Step::Put(key, value) => {
                    map.set(&[key], Some(&value));
                    model.insert([key], value);
                }
                Step::Remove(key) => {
                    map.set(&[key], None);
                    model.remove(&[key]);
                }
                Step::Read(key) => prop_assert_eq!(map.get_at(&[key], 0), model.get(&[key])),
                Step::Scan(key) => {
                    let expected = model.range([key]..).map(|(key, value)| (*key, *value));
                    prop_assert!(map.scan(&[key]).eq(expected));
                }
                Step::Freeze if flush.is_none() => {
                    let (flush, _) = flush.insert((Flush::new(&storage, None), model.clone()));
                    // The store's next space must not be scanned.
                    flush.put(Kind::Indexes, &0u32);
                    map.freeze(flush);
                }
                Step::Write => {
                    if let Some((mut flush, state)) = flush.take() {
                        flush.write().unwrap();
                        durable = state;
                    }
                }
                Step::Freeze | Step::Abandon => flush = None,
                Step::Trim => storage.rows().trim(|visit| visit(&mut map)),
                Step::Restart => {
                    (flush, prefetch, model) = (None, None, durable.clone());
                    map = open(model.is_empty());
                }
                Step::BeginPrefetch(key) => {
                    let mut reads = Prefetch::default();
                    map.prefetch(&[key], 0, &mut reads);
                    prefetch = reads.read().then_some((key, reads));
                }
                Step::EndPrefetch => {
                    if let Some((key, mut reads)) = prefetch.take() {
                        map.prefetch(&[key], 0, &mut reads);
                        prop_assert_eq!(map.get_at(&[key], 0), model.get(&[key]));
                    }
                }
            }
        }
        drop(flush);
        let mut flush = Flush::new(&storage, None);
        map.freeze(&mut flush);
        flush.write().unwrap();
        prop_assert!(open(false).scan(&[0]).eq(model));
        storage.rows().trim(|visit| visit(&mut map));
        prop_assert!(storage.usage().bytes <= bytes);
        map.set(&[0], Some(&0));
        drop(map);
        prop_assert_eq!((storage.usage().bytes, storage.usage().dirty_bytes), (0, 0));
    }
}

/// Returns a map with the keys 1, 3 and 5, none of which is in memory.
fn evicted_map() -> (Arc<MemoryStore>, Arc<Storage>, OrderedMap<1, u32>) {
    let store = Arc::new(MemoryStore::default());
    let storage = Storage::new(store.clone(), Budget::of(0));
    let mut map = open(&storage);
    [1, 3, 5].into_iter().for_each(|key| _ = map.insert([key], 0));
    freeze(&storage, &mut map).write().unwrap();
    storage.rows().trim(|visit| visit(&mut map));
    (store, storage, map)
}

#[test]
fn neither_a_failed_read_nor_a_lost_entry_is_an_absence() {
    let (store, storage, map) = evicted_map();
    store.damage();
    assert!(matches!(storage.guard(|| map.get(&[2]).is_some()), Err(StoreError::Damaged(_))));

    let (store, storage, map) = evicted_map();
    store.write(Part::Rows, None, &mut |sink| sink(&[Kind::Rows as u8, 0, 0, 3], None)).unwrap();
    assert!(storage.guard(|| map.get(&[2]).is_some()).is_ok_and(|is_found| !is_found));
    assert!(matches!(storage.guard(|| map.get(&[3]).is_some()), Err(StoreError::Damaged(_))));
    assert!(store.get(&[]).is_err(), "the store is condemned");
}

#[test]
fn a_prefetch_saves_the_look_up_its_read() {
    let (_, storage, map) = evicted_map();
    let mut prefetch = Prefetch::default();
    let name = |prefetch: &mut _| [[2], [5]].iter().for_each(|key| _ = map.prefetch(key, prefetch));
    name(&mut prefetch);
    assert!(prefetch.read());
    name(&mut prefetch);
    let before = storage.usage().reads;
    assert!(map.get(&[2]).is_none() && map.get(&[5]).is_some());
    assert_eq!(storage.usage().reads, before);
}

#[test]
fn changes_wait_while_a_failed_flush_is_repeated() {
    let (store, storage, mut map) = evicted_map();
    store.set_full(true);
    map.insert([7], 0);
    let mut flush = freeze(&storage, &mut map);
    map.insert([8], 0);
    assert!(!storage.is_saturated(), "a flush that waits for finality holds nothing back");
    assert!(flush.write().is_err() && storage.is_saturated());
    store.set_full(false);
    flush.write().unwrap();
    drop(flush);
    assert!(!storage.is_saturated() && open(&storage).get(&[7]).is_some());
}

#[test]
fn a_value_is_absent_after_its_expiry_wherever_it_is() {
    for bytes in [0, usize::MAX] {
        let store = Arc::new(MemoryStore::default());
        let storage = Storage::new(store.clone(), Budget::of(bytes));
        let mut cache = HashedMap::<1, _>::new(&storage.rows(), Kind::Expiring.into(), None);
        cache.set(&[1], Some(&Expiring { expires_ms: 10, value: () }));
        for time_ms in [10, 11] {
            let mut flush = Flush::new(&storage, Some(Mark { height: 1, time_ms }));
            cache.freeze(&mut flush);
            flush.write().unwrap();
            storage.rows().trim(|visit| visit(&mut cache));
            assert!(time_ms > 10 || storage.usage().bytes == 0, "a flush releases the value");
            assert_eq!(cache.get_at(&[1], time_ms).is_some(), time_ms == 10);
        }
        assert_eq!((store.entries().len(), storage.usage().bytes), (0, 0));
    }
}

#[test]
fn transient_entries_displace_no_others() {
    let storage = Storage::new(Arc::new(MemoryStore::default()), Budget::of(12_000));
    let mut rows = open(&storage);
    let mut ids = Cache::<2, ()>::empty(&storage.rows(), Kind::Slots.into()).transient();
    (0..20).for_each(|key| _ = rows.insert([key], 0));
    let mut reads_per_round = Vec::new();
    for round in 0..200 {
        let before = storage.usage().reads;
        // The rows are used seldom, so that ids which stayed in memory would evict them.
        if round % 50 == 49 {
            (0..20).for_each(|key| _ = rows.existing(&[key]));
            reads_per_round.push(storage.usage().reads - before);
        }
        (0..100).for_each(|number| ids.set(&[round, number], Some(())));
        let mut flush = freeze(&storage, &mut rows);
        ids.freeze(&mut flush);
        flush.write().unwrap();
        storage.rows().trim(|visit| {
            [&mut rows as &mut dyn crate::Shard, &mut ids].into_iter().for_each(&mut *visit)
        });
    }
    assert_eq!(reads_per_round.last(), Some(&0), "{reads_per_round:?}");
}
