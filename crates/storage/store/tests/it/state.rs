//! Tests of the state store on a real disk, against the one in memory.

use kanjo_cache::{
    Kind, Mark, MemoryStore, Part, Read, Search, StateStore, StoreError, has_expired,
};
use kanjo_store::state::{DiskStore, ScrubCursor, stored_height};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

pub type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;
/// The files of a store, by their paths within its directory.
pub type Files = BTreeMap<PathBuf, Vec<u8>>;

const KEYS: u8 = 48;
/// The lowest key that the store does not keep for itself.
const FIRST: &[u8] = &[1];

fn key(number: u8) -> Vec<u8> {
    vec![Kind::Rows as u8, number]
}

fn open(dir: &Path) -> DiskStore {
    let (store, damage) = DiskStore::open(dir, 1 << 20).unwrap();
    assert!(damage.is_none(), "{damage:?}");
    store
}

/// Writes `changes`. The time of a mark equals its height.
pub fn write(store: &dyn StateStore, height: Option<u64>, changes: &Changes) {
    let mark = height.map(|height| Mark { height, time_ms: height });
    for part in Part::ALL {
        let own = || changes.iter().filter(|(key, _)| Part::of(key) == part);
        if part == Part::Rows || own().next().is_some() {
            let written = store.write(part, mark, &mut |sink| {
                own().try_for_each(|(key, value)| sink(key, value.as_deref()))
            });
            written.unwrap();
        }
    }
}

/// Returns the entries of all parts, which have only the kinds of these tests.
fn entries(store: &DiskStore) -> Vec<(Vec<u8>, Vec<u8>)> {
    let firsts = [FIRST, &[Kind::Expiring as u8, 0], &[Kind::Expiring as u8, 1]];
    firsts.iter().flat_map(|first| store.scan(first, usize::MAX).unwrap()).collect()
}

/// Returns the changes of a block: it replaces or removes half of the keys.
fn block(height: u8) -> Changes {
    let value = |number: u8| (number % 7 != height % 7).then(|| [height, number].repeat(150));
    let numbers = (0..KEYS).filter(|number| number % 2 == height % 2);
    numbers.map(|number| (key(number), value(number))).collect()
}

fn write_blocks(stores: [&dyn StateStore; 2], heights: std::ops::RangeInclusive<u8>) {
    for height in heights {
        stores.iter().for_each(|store| write(*store, Some(height.into()), &block(height)));
    }
}

pub fn compact(store: &DiskStore) -> Result<(), StoreError> {
    while store.compact(None)? {}
    Ok(())
}

/// Asserts that each read of the rows either fails or equals the model's, and returns the failures.
fn failures(store: &dyn StateStore, model: &MemoryStore, context: &str) -> Vec<StoreError> {
    fn compare<T: PartialEq>(
        read: [Result<T, StoreError>; 2],
        context: &str,
    ) -> Option<StoreError> {
        let [found, expected] = read;
        found.map(|found| assert!(found == expected.unwrap(), "{context}")).err()
    }
    let (both, mut failures) = ([store, model], Vec::new());
    let rows = |found: Vec<(Vec<u8>, _)>| {
        Vec::from_iter(found.into_iter().filter(|it| it.0[0] == key(0)[0]))
    };
    assert_eq!(store.height(), model.height(), "{context}");
    for key in (0..=KEYS).map(key) {
        failures.extend(compare(both.map(|it| it.get(&key)), context));
        if key[1] % 3 == 0 {
            let floor = |it: &dyn StateStore| Ok(rows(Vec::from_iter(it.floor(&key)?)));
            failures.extend(compare(both.map(floor), context));
        }
    }
    for from in [FIRST, &key(KEYS / 2)] {
        failures.extend(compare(both.map(|it| it.scan(from, usize::MAX).map(rows)), context));
    }
    failures
}

fn assert_equal(store: &dyn StateStore, model: &MemoryStore, context: &str) {
    let failures = failures(store, model, context);
    assert!(failures.is_empty(), "{context}: {failures:?}");
}

pub fn files(dir: &Path) -> Files {
    let (mut files, mut dirs) = (Files::new(), vec![dir.to_owned()]);
    while let Some(next) = dirs.pop() {
        for path in fs::read_dir(next).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                dirs.push(path);
            } else {
                files.insert(path.strip_prefix(dir).unwrap().into(), fs::read(&path).unwrap());
            }
        }
    }
    files
}

fn names(dir: &Path) -> Vec<PathBuf> {
    files(dir).into_keys().collect()
}

pub fn directory_of(files: &Files) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for part in ["", "slots", "digests"] {
        fs::create_dir_all(dir.path().join(part).join("tree/tables")).unwrap();
    }
    for part in ["ids", "keys", "external-ids"] {
        fs::create_dir(dir.path().join(part)).unwrap();
    }
    files.iter().for_each(|(path, bytes)| fs::write(dir.path().join(path), bytes).unwrap());
    dir
}

/// Returns a store with old versions and tombstones in several runs, so that a compaction is due.
fn sample() -> (tempfile::TempDir, DiskStore, MemoryStore) {
    let dir = tempfile::tempdir().unwrap();
    let (store, model) = (open(dir.path()), MemoryStore::default());
    write_blocks([&store, &model], 1..=1);
    compact(&store).unwrap();
    write_blocks([&store, &model], 2..=5);
    (dir, store, model)
}

#[derive(Debug, Clone)]
enum Step {
    /// The new values of rows, the keys that get an expiring value, and whether there is a mark.
    Write(Vec<(u8, Option<usize>)>, Vec<u8>, bool),
    Compact,
    Reopen,
    Clear,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let rows = prop::collection::vec((0..KEYS, prop::option::weighted(0.7, 0..900usize)), 0..16);
    let write = (rows, prop::collection::vec(0..8u8, 0..4), prop::bool::weighted(0.8));
    let step = prop_oneof![
        24 => write.prop_map(|(rows, expiring, is_marked)| Step::Write(rows, expiring, is_marked)),
        6 => Just(Step::Compact),
        4 => Just(Step::Reopen),
        1 => Just(Step::Clear),
    ];
    prop::collection::vec(step, 1..40)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn it_equals_the_store_in_memory(steps in steps()) {
        let dir = tempfile::tempdir().unwrap();
        let (mut store, model) = (open(dir.path()), MemoryStore::default());
        for (now, step) in (1u64..).zip(steps) {
            match &step {
                Step::Write(rows, expiring, is_marked) => {
                    let rows = rows.iter().map(|(it, length)| (key(*it), length.map(|it| vec![now as u8; it])));
                    let value = Some((now + 5).to_le_bytes().to_vec());
                    let expiring = expiring.iter().map(|it| (vec![Kind::Expiring as u8, *it], value.clone()));
                    let changes = rows.chain(expiring).collect();
                    write(&store, is_marked.then_some(now), &changes);
                    write(&model, is_marked.then_some(now), &changes);
                }
                Step::Compact => _ = store.compact(None).unwrap(),
                Step::Reopen => {
                    drop(store);
                    store = open(dir.path());
                }
                Step::Clear => store.clear().and(model.clear()).unwrap(),
            }
            assert_equal(&store, &model, &format!("after step {now}"));
            let mut live = entries(&store);
            live.retain(|(key, value)| !has_expired(key, value, model.height().unwrap_or(0)));
            prop_assert!(live == model.entries(), "only what has expired may be dropped");
        }
    }
}

#[test]
fn a_batch_of_reads_and_a_scrub_in_steps_cover_everything() {
    let (_dir, store, model) = sample();
    let searches = [Search::Exact, Search::OrBelow, Search::Below].into_iter().cycle();
    let reads =
        (0..=u8::MAX).zip(searches).map(|(it, search)| Read { key: key(2 + it / 4), search });
    let reads = Vec::from_iter(reads);
    assert!(store.read_all(&reads).unwrap() == model.read_all(&reads).unwrap());
    write(&store, Some(6), &[(vec![Kind::Groups as u8, 1], Some(vec![1]))].into());
    let start = Some(ScrubCursor::default());
    let steps = std::iter::successors(start, |from| store.scrub(from, 1).unwrap());
    // Two trees have a record of their own, and reaching the end of a tree is a step too.
    assert_eq!(steps.count(), model.entries().len() + 1 + 2 + Part::ALL.len() + 1);
}

#[test]
fn a_damaged_file_gives_the_right_answer_or_none() {
    /// A table ends with a list of its sections, which is checked differently from the rest.
    const TAIL: usize = 200;
    let (dir, _store, model) = sample();
    let intact = files(dir.path());
    let (mut emptied, mut failed) = (0, 0);
    let mut check = |path: &Path, bytes: Option<Vec<u8>>, context: String| {
        let (mut files, context) = (intact.clone(), format!("{}: {context}", path.display()));
        files.remove(path);
        files.extend(bytes.map(|bytes| (path.to_owned(), bytes)));
        let dir = directory_of(&files);
        assert!(matches!(stored_height(dir.path()), None | Some(5)), "{context}");
        let (store, damage) = DiskStore::open(dir.path(), 1 << 20).expect(&context);
        if damage.is_some() {
            emptied += 1;
            return assert_equal(&store, &MemoryStore::default(), &context);
        }
        let mut errors = failures(&store, &model, &context);
        // A compaction must not turn damage into a table with valid checksums.
        match compact(&store) {
            Ok(()) => errors.extend(failures(&store, &model, &context)),
            Err(error) => errors.push(error),
        }
        failed += usize::from(!errors.is_empty());
        assert!(
            errors.iter().all(|it| matches!(it, StoreError::Damaged(_))),
            "{context}: {errors:?}"
        );
    };
    let newest = intact.keys().rfind(|path| path.starts_with("tree/tables")).unwrap();
    let stride = std::env::var("KANJO_STRIDE").map_or(331, |text| text.parse().unwrap());
    for (number, (path, bytes)) in intact.iter().enumerate() {
        check(path, None, "removed".to_owned());
        for length in [0, bytes.len() / 2, bytes.len() - 1] {
            check(path, Some(bytes[..length].to_vec()), format!("cut to {length} bytes"));
        }
        let is_listed = |at: &usize| path == newest && at + TAIL >= bytes.len();
        let is_sampled = |at: &usize| (at + 37 * number).is_multiple_of(stride) || bytes.len() < 32;
        for at in (0..bytes.len()).filter(|at| is_listed(at) || is_sampled(at)) {
            // The high bit makes a length huge.
            let mut flipped = bytes.clone();
            flipped[at] ^= if is_listed(&at) { 0x80 } else { 1 << (at % 8) };
            check(path, Some(flipped), format!("a bit of byte {at}"));
        }
    }
    assert!(emptied > 100 && failed > 20, "{emptied} were emptied, {failed} failed a read");
}

#[test]
fn a_condemned_store_is_empty_when_it_is_next_opened() {
    let (dir, store, _) = sample();
    store.condemn();
    drop(store);
    let (store, damage) = DiskStore::open(dir.path(), 0).unwrap();
    assert!(matches!(damage, Some(StoreError::Damaged(_))));
    assert_equal(&store, &MemoryStore::default(), "emptied");
    drop(store);
    assert_eq!((open(dir.path()).height(), stored_height(dir.path())), (None, Some(5)));
}

#[test]
fn a_kill_in_any_phase_of_a_write_or_compaction_leaves_the_old_or_the_new_state() {
    for is_write in [true, false] {
        let (dir, store, new) = sample();
        let (before, old) = (files(dir.path()), new.clone());
        if is_write {
            write_blocks([&store, &new], 6..=6);
        } else {
            assert!(store.compact(None).unwrap());
        }
        let after = files(dir.path());
        let (mut left, mut is_committed) = (before.clone(), false);
        // The files in the order in which they are written. The last two are renamed into place.
        for prefix in ["tree/tables/", "tree/v", "tree/current", "height"] {
            let is_written = |(path, bytes): &(&PathBuf, &Vec<u8>)| {
                path.to_str().unwrap().starts_with(prefix) && before.get(*path) != Some(bytes)
            };
            for (path, bytes) in after.iter().filter(is_written) {
                let is_renamed = before.contains_key(path);
                is_committed |= is_renamed;
                let torn =
                    [0, bytes.len() / 2, bytes.len() - 1].into_iter().filter(|_| !is_renamed);
                for length in torn.chain([bytes.len()]) {
                    left.insert(path.clone(), bytes[..length].to_vec());
                    let (killed, context) = (directory_of(&left), format!("{path:?}: {length}"));
                    let model = if is_committed { new.clone() } else { old.clone() };
                    let store = open(killed.path());
                    assert_equal(&store, &model, &context);
                    assert!(stored_height(killed.path()) <= store.height(), "{context}");
                    let kept = names(killed.path());
                    let expected = if is_committed { &after } else { &before };
                    assert!(kept.iter().all(|it| expected.contains_key(it)), "{context}: {kept:?}");
                    write_blocks([&store, &model], 7..=7);
                    drop(store);
                    assert_equal(&open(killed.path()), &model, &context);
                }
            }
        }
        assert!(is_committed);
    }
}

#[test]
fn a_failed_write_and_a_stopped_compaction_leave_no_file_and_can_be_repeated() {
    let (dir, store, model) = sample();
    let before = files(dir.path());
    let failed = store.write(Part::Rows, Some(Mark { height: 6, time_ms: 6 }), &mut |sink| {
        block(6).iter().try_for_each(|(key, value)| sink(key, value.as_deref()))?;
        Err(StoreError::unavailable("the disk is full"))
    });
    assert!(failed.is_err() && files(dir.path()) == before);

    let entries = AtomicUsize::new(0);
    let stop = Arc::new(move || entries.fetch_add(1, Ordering::Relaxed) > 30);
    assert!(matches!(store.compact(Some(stop)), Err(StoreError::Unavailable(_))));
    assert!(files(dir.path()) == before);
    assert_equal(&store, &model, "after the failures");

    assert!(store.compact(None).unwrap());
    write_blocks([&store, &model], 6..=6);
    drop(store);
    assert_equal(&open(dir.path()), &model, "after the repeats");
}

#[test]
fn old_files_and_expired_entries_do_not_pile_up() {
    // Without its owner's compactions, a write does them.
    for (is_compacted, files_max) in [(true, 36), (false, 72)] {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path());
        for height in 1..=80u8 {
            let mut changes = block(height);
            let expires_ms = u64::from(height + 2).to_le_bytes().to_vec();
            changes.insert(vec![Kind::Expiring as u8, height], Some(expires_ms));
            write(&store, Some(height.into()), &changes);
            if is_compacted {
                compact(&store).unwrap();
            }
            let names = names(dir.path());
            assert!(names.len() <= files_max, "at height {height}: {names:?}");
        }
        let expiring = store.scan(&[Kind::Expiring as u8], usize::MAX).unwrap().len();
        assert!((3..20).contains(&expiring), "{expiring} entries");
        let old = Vec::from_iter(
            names(dir.path())
                .into_iter()
                .filter(|it| it.iter().any(|it| it == "tables") || it.extension().is_some()),
        );
        store.clear().unwrap();
        let key = (vec![Kind::Expiring as u8, 1], Some(u64::MAX.to_le_bytes().to_vec()));
        write(&store, Some(1), &block(1).into_iter().chain([key]).collect());
        compact(&store).unwrap();
        let kept = names(dir.path()).into_iter().filter(|name| old.contains(name));
        assert_eq!(Vec::from_iter(kept), Vec::<PathBuf>::new());
    }
}

#[test]
fn an_intact_table_from_another_store_is_not_used() {
    let [(own, ..), (other, ..)] = [0, 1].map(|round| {
        let (dir, model) = (tempfile::tempdir().unwrap(), MemoryStore::default());
        write_blocks([&open(dir.path()), &model], round + 1..=round + 2);
        (dir, model)
    });
    let tables = std::fs::read_dir(own.path().join("tree/tables")).unwrap();
    let table = Path::new("tree/tables").join(tables.last().unwrap().unwrap().file_name());
    assert!(DiskStore::open(own.path(), 0).unwrap().1.is_none());
    std::fs::copy(other.path().join(&table), own.path().join(&table)).unwrap();
    let (store, damage) = DiskStore::open(own.path(), 0).unwrap();
    assert!(matches!(damage, Some(StoreError::Damaged(_))) && store.height().is_none());
}

#[test]
fn a_part_may_be_newer_than_the_rows_but_not_older() {
    let dir = tempfile::tempdir().unwrap();
    let [old, new] = [1, 2].map(|height| {
        let id = (vec![Kind::Expiring as u8, 0, height], Some(u64::MAX.to_le_bytes().to_vec()));
        write(
            &open(dir.path()),
            Some(height.into()),
            &block(height).into_iter().chain([id]).collect(),
        );
        files(dir.path())
    });
    let mixed = |ids: &Files, rest: &Files| {
        let ids = ids.clone().into_iter().filter(|(path, _)| path.starts_with("ids"));
        let rest = rest.clone().into_iter().filter(|(path, _)| !path.starts_with("ids"));
        let dir = directory_of(&ids.chain(rest).collect());
        let (store, damage) = DiskStore::open(dir.path(), 0).unwrap();
        (store.height(), store.reach(), damage.is_some())
    };
    assert_eq!(mixed(&new, &old), (Some(1), Some(2), false));
    assert_eq!(mixed(&old, &new), (None, None, true));
    assert_eq!(mixed(&Files::new(), &new).0, None);
    assert_eq!(mixed(&new, &Files::new()).1, None, "what is left of a first flush is removed");
}

#[test]
fn the_loss_of_a_part_that_was_written_without_a_mark_is_noticed() {
    let dir = tempfile::tempdir().unwrap();
    let key = (vec![Kind::Expiring as u8, 1], Some(u64::MAX.to_le_bytes().to_vec()));
    write(&open(dir.path()), None, &[key].into());
    write(&open(dir.path()), Some(1), &block(1));
    fs::remove_dir_all(dir.path().join("keys")).unwrap();
    assert!(matches!(DiskStore::open(dir.path(), 0).unwrap().1, Some(StoreError::Damaged(_))));
}
