//! Tests of the state store's hashed parts on a real disk, against the store in memory.

use crate::state::{Changes, compact, directory_of, files, write};
use kanjo_cache::{Kind, MemoryStore, Pair, StateStore, StoreError};
use kanjo_store::state::DiskStore;
use proptest::prelude::*;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

const SPACE: [u8; 3] = [Kind::ExternalIds as u8, 0, 0];
const MIB: usize = 1 << 20;

fn key(number: u32) -> Vec<u8> {
    [&SPACE[..], blake3::hash(&number.to_le_bytes()).as_bytes()].concat()
}

fn entries(numbers: Range<u32>, value: Option<Vec<u8>>) -> Changes {
    numbers.map(|number| (key(number), value.clone())).collect()
}

fn open(dir: &Path, cache_bytes: usize) -> DiskStore {
    let (store, damage) = DiskStore::open(dir, cache_bytes).unwrap();
    assert!(damage.is_none(), "{damage:?}");
    store
}

fn runs(dir: &Path) -> usize {
    files(dir).keys().filter(|path| path.extension().is_some()).count()
}

/// Returns the values of these keys, and all entries from the first of them on.
fn answers(store: &dyn StateStore, numbers: Range<u32>) -> Result<Vec<Pair>, StoreError> {
    let mut found = store.scan(&key(numbers.start), usize::MAX)?;
    for key in numbers.map(key) {
        let value = store.get(&key)?;
        assert!(value.is_none() || store.may_have(&key));
        found.extend(value.map(|value| (key, value)));
    }
    Ok(found)
}

/// Returns a store with old versions and removals in eight runs, so that a merge is due.
fn sample() -> (tempfile::TempDir, DiskStore, MemoryStore) {
    let dir = tempfile::tempdir().unwrap();
    let (store, model) = (open(dir.path(), MIB), MemoryStore::default());
    for run in 0..8 {
        let changes = entries(5 * run..5 * run + 12, (run != 3).then(|| vec![run as u8; 300]));
        write(&store, Some(run.into()), &changes);
        write(&model, Some(run.into()), &changes);
    }
    (dir, store, model)
}

#[derive(Debug, Clone)]
enum Step {
    /// The first key and the number of keys, and the length of their value.
    Write(u32, u32, Option<usize>),
    Compact,
    Reopen(usize),
}

fn step() -> impl Strategy<Value = Step> {
    // With 3,000 bytes each, 100 entries need three levels of blocks.
    let length = prop::option::weighted(0.8, prop_oneof![0..200usize, 3_000..5_000usize]);
    prop_oneof![
        8 => (0..300u32, 1..150u32, length).prop_map(|it| Step::Write(it.0, it.1, it.2)),
        2 => Just(Step::Compact),
        // With 8 KiB, only some of the filters are in memory.
        1 => prop::sample::select(vec![0, 8 << 10, MIB]).prop_map(Step::Reopen),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn a_hashed_part_equals_the_store_in_memory(steps in prop::collection::vec(step(), 1..36)) {
        let dir = tempfile::tempdir().unwrap();
        let (mut store, model) = (open(dir.path(), MIB), MemoryStore::default());
        for (now, step) in (1u32..).zip(steps) {
            match step {
                Step::Write(first, count, length) => {
                    let changes = entries(first..first + count, length.map(|it| vec![now as u8; it]));
                    write(&store, Some(now.into()), &changes);
                    write(&model, Some(now.into()), &changes);
                }
                Step::Compact => compact(&store).unwrap(),
                Step::Reopen(cache_bytes) => {
                    drop(store);
                    store = open(dir.path(), cache_bytes);
                }
            }
            let numbers = 10 * now..10 * now + 100;
            prop_assert!(answers(&store, numbers.clone())? == answers(&model, numbers)?);
        }
    }
}

#[test]
fn few_absent_keys_pass_the_filters_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    write(&open(dir.path(), 0), Some(1), &entries(0..20_000, Some(Vec::new())));
    let passed = |cache_bytes| {
        let store = open(dir.path(), cache_bytes);
        assert!((0..20_000).all(|number| store.may_have(&key(number))));
        (20_000..40_000).filter(|number| store.may_have(&key(*number))).count()
    };
    assert!(passed(MIB) < 60);
    assert_eq!(passed(64 << 10), 20_000, "a filter that does not fit stays on the disk");
}

#[test]
fn a_kill_or_a_stop_during_a_merge_loses_nothing() {
    let (dir, store, model) = sample();
    let (before, expected) = (files(dir.path()), answers(&model, 0..60).unwrap());
    assert!(matches!(store.compact(Some(Arc::new(|| true))), Err(StoreError::Unavailable(_))));
    assert!(files(dir.path()) == before);
    compact(&store).unwrap();
    let after = files(dir.path());
    assert_eq!(runs(dir.path()), 1);
    let is_new = |path: &&std::path::PathBuf| path.extension().is_some();
    let (run, manifest) = (after.keys().find(is_new).unwrap(), Path::new("external-ids/manifest"));
    let length = after[run].len();
    for (written, is_committed) in
        [(0, false), (length / 2, false), (length, false), (length, true)]
    {
        let mut left = before.clone();
        left.insert(run.clone(), after[run][..written].to_vec());
        left.extend(is_committed.then(|| (manifest.to_owned(), after[manifest].clone())));
        let killed = directory_of(&left);
        let store = open(killed.path(), MIB);
        assert_eq!(runs(killed.path()), if is_committed { 1 } else { 8 });
        assert!(answers(&store, 0..60).unwrap() == expected);
        compact(&store).unwrap();
        assert!(answers(&store, 0..60).unwrap() == expected);
    }
}

#[test]
fn a_damaged_run_gives_the_right_answer_or_none() {
    let (dir, _store, model) = sample();
    let (intact, expected) = (files(dir.path()), answers(&model, 0..60).unwrap());
    let own = Vec::from_iter(intact.iter().filter(|(path, _)| path.starts_with("external-ids")));
    let (mut emptied, mut failed) = (0, 0);
    for (number, (path, bytes)) in own.iter().enumerate() {
        let flipped = |at: usize| {
            let mut flipped = (*bytes).clone();
            flipped[at] ^= 0x80;
            flipped
        };
        let flips = (0..5).chain((number * 41..bytes.len()).step_by(397)).map(flipped);
        // Most runs have the same length, so another would fit in this one's place.
        let others = [bytes[..bytes.len() - 1].to_vec(), own[(number + 1) % own.len()].1.clone()];
        for (round, damaged) in flips.chain(others).map(Some).chain([None]).enumerate() {
            let mut files = intact.clone();
            files.remove(*path);
            files.extend(damaged.map(|bytes| ((*path).clone(), bytes)));
            let dir = directory_of(&files);
            let (store, damage) = DiskStore::open(dir.path(), round % 2 * MIB).unwrap();
            if damage.is_some() {
                emptied += 1;
                assert!(store.height().is_none() && runs(dir.path()) == 0);
                continue;
            }
            let read = || answers(&store, 0..60).map(|found| assert!(found == expected));
            // A merge must not turn damage into a run with valid checksums.
            let errors = [read(), compact(&store), read()].into_iter().filter_map(Result::err);
            let errors = Vec::from_iter(errors);
            assert!(errors.iter().all(|it| matches!(it, StoreError::Damaged(_))), "{errors:?}");
            failed += usize::from(!errors.is_empty());
        }
    }
    assert!(emptied > 30 && failed > 30, "{emptied} were emptied, {failed} failed a read");
}

#[test]
fn a_run_that_has_expired_is_deleted_without_a_merge() {
    let dir = tempfile::tempdir().unwrap();
    let (store, id) = (open(dir.path(), MIB), |number| vec![Kind::Expiring as u8, 0, 0, number]);
    for (height, expires_ms) in [(1, 9u64), (2, 3), (3, 4)] {
        let value = Some(expires_ms.to_le_bytes().to_vec());
        write(&store, Some(height.into()), &[(id(height), value)].into());
    }
    write(&store, Some(4), &Changes::new());
    compact(&store).unwrap();
    let kept = [1, 2, 3].map(|number| store.get(&id(number)).unwrap().is_some());
    assert_eq!((kept, runs(dir.path())), ([true, false, true], 2));
}
