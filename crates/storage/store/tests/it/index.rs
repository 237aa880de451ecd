//! The secondary index: lookups return what was recorded, and a damaged index can always be
//! rebuilt.

use kanjo_store::faults::SeededRng;
use kanjo_store::index::{Index, IndexEntry, IndexError, Lifetime, RowLocation};
use kanjo_store::tree::{Layout, SharedCache, Tree};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

fn id(n: u64) -> [u8; 32] {
    let mut rng = SeededRng::new(n);
    let mut id = [0; 32];
    id.chunks_mut(8).for_each(|chunk| chunk.copy_from_slice(&rng.next_u64().to_le_bytes()));
    id
}

fn transactions(height: u64, count: u32) -> Vec<IndexEntry> {
    let entry =
        |position| IndexEntry::Transaction { id: id(height << 32 | u64::from(position)), position };
    (0..count).map(entry).collect()
}

fn assert_finds(index: &Index, heights: std::ops::Range<u64>, count: u32) {
    for height in heights {
        for position in 0..count {
            let found = index.find_transaction(&id(height << 32 | u64::from(position))).unwrap();
            assert_eq!(found, Some((height, position)));
        }
        let absent = id(height << 32 | 1 << 31);
        assert_eq!(index.find_transaction(&absent).unwrap(), None);
    }
}

#[test]
fn entries_are_found_before_and_after_they_reach_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("index");
    {
        let index = Index::open(&path).unwrap();
        assert_eq!(index.indexed_height(), None);
        for height in 5..25 {
            index.record(height, &transactions(height, 10)).unwrap();
            if height % 7 == 0 {
                index.flush().unwrap();
            }
        }
        assert_eq!(index.indexed_height(), Some(24));
        assert_finds(&index, 5..25, 10);
        // Drop without a flush, as if the process were killed.
    }
    let index = Index::open(&path).unwrap();
    assert_eq!(index.next_height(), Some(22), "what was flushed at 21 is there");
    assert_finds(&index, 5..22, 10);
    for height in 20..25 {
        index.record(height, &transactions(height, 10)).unwrap();
    }
    assert_finds(&index, 5..25, 10);
}

#[test]
fn closing_during_a_compaction_loses_nothing() {
    let dir = tempfile::tempdir().unwrap();
    // Compaction starts at 32 runs, so the index is closed while one is in flight.
    for round in 0..3 {
        let index = Index::open(dir.path()).unwrap();
        assert_finds(&index, 0..round * 33, 100);
        for height in round * 33..(round + 1) * 33 {
            index.record(height, &transactions(height, 100)).unwrap();
            index.flush().unwrap();
        }
    }
    assert_finds(&Index::open(dir.path()).unwrap(), 0..99, 100);
}

#[test]
fn runs_are_compacted_in_the_background() {
    let dir = tempfile::tempdir().unwrap();
    let index = Index::open(dir.path()).unwrap();
    for height in 0..40 {
        index.record(height, &transactions(height, 10)).unwrap();
        index.flush().unwrap();
    }
    let deadline = Instant::now() + Duration::from_secs(60);
    let files = |below| std::fs::read_dir(dir.path().join(below)).unwrap().count();
    while files("tree/tables") > 10 || files("transactions") > 10 {
        assert!(Instant::now() < deadline, "the runs stay");
        std::thread::sleep(Duration::from_millis(10));
    }
    assert_finds(&index, 0..40, 10);
}

#[test]
fn a_failed_flush_loses_nothing_and_can_be_repeated() {
    let dir = tempfile::tempdir().unwrap();
    let index = Index::open(dir.path()).unwrap();
    index.record(0, &transactions(0, 10)).unwrap();
    // The table is written, but the manifest that would list it cannot be.
    let manifest = dir.path().join("tree/v1");
    std::fs::create_dir(&manifest).unwrap();
    assert!(index.flush().is_err());
    assert_eq!(std::fs::read_dir(dir.path().join("tree/tables")).unwrap().count(), 0);
    assert!(!index.is_damaged());
    index.record(1, &transactions(1, 10)).unwrap();
    assert_finds(&index, 0..2, 10);
    std::fs::remove_dir(&manifest).unwrap();
    index.flush().unwrap();
    drop(index);
    let index = Index::open(dir.path()).unwrap();
    assert_eq!(index.next_height(), Some(2));
    assert_finds(&index, 0..2, 10);
}

/// Writes a run of the tree as release 0.1.0 did, with the ids of `heights`, a member and `format`.
fn write_ids_to_the_tree(dir: &Path, heights: std::ops::Range<u64>, format: u8) {
    let progress = [&[format][..], &heights.end.to_be_bytes(), &[0; 8]].concat();
    let mut entries = BTreeMap::from([(vec![0], progress), (vec![2; 33], Vec::new())]);
    for (height, position) in heights.flat_map(|it| (0..10_u32).map(move |at| (it, at))) {
        let location = height.to_be_bytes().into_iter().chain(position.to_be_bytes());
        let key = [&[1][..], &id(height << 32 | u64::from(position))].concat();
        entries.insert(key, location.skip_while(|byte| *byte == 0).collect());
    }
    let fill = |run: &mut lsm_tree::AnyIngestion<'_>| {
        entries.into_iter().try_for_each(|(key, value)| run.write(key, value))
    };
    open_tree(dir).write(|error| error, fill).unwrap();
}

fn open_tree(dir: &Path) -> Tree {
    let layout = Layout {
        runs_before_compaction: 32,
        table_bytes: 1 << 20,
        block_bytes: 4 << 10,
        restart_interval: 16,
        has_markers: false,
    };
    Tree::open(dir, SharedCache::new(1 << 20), layout).unwrap()
}

#[test]
fn an_index_of_the_first_release_keeps_its_entries_also_if_its_migration_is_interrupted() {
    let dir = tempfile::tempdir().unwrap();
    write_ids_to_the_tree(dir.path(), 0..4, 10);
    // The second and third rounds begin as after a kill before and after the format has changed.
    for format in [10, 10, 11] {
        write_ids_to_the_tree(dir.path(), 4..9, format);
        let index = Index::open(dir.path()).unwrap();
        assert_eq!(index.next_height(), Some(9));
        assert_finds(&index, 0..9, 10);
        assert_eq!(index.members_of(&[2; 16], 9, None).unwrap(), [[2; 16]]);
        drop(index);
        let tree = open_tree(dir.path());
        assert_eq!(tree.range([1]..[2]).count(), 0);
        assert_eq!(tree.get(&[0]).unwrap().unwrap()[0], 11, "that release would find no id");
    }
}

#[test]
fn an_index_of_the_first_release_without_transactions_opens() {
    let dir = tempfile::tempdir().unwrap();
    write_ids_to_the_tree(dir.path(), 7..7, 10);
    for _ in 0..2 {
        assert_eq!(Index::open(dir.path()).unwrap().next_height(), Some(7));
    }
}

#[test]
fn ids_that_are_missing_or_from_an_earlier_time_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let manifest = dir.path().join("transactions/manifest");
    let index = Index::open(dir.path()).unwrap();
    index.record(0, &transactions(0, 10)).unwrap();
    index.flush().unwrap();
    let earlier = std::fs::read(&manifest).unwrap();
    index.record(1, &transactions(1, 10)).unwrap();
    index.flush().unwrap();
    drop(index);
    let is_refused = || matches!(Index::open(dir.path()), Err(IndexError::Malformed { .. }));
    std::fs::write(&manifest, earlier).unwrap();
    assert!(is_refused());
    std::fs::remove_dir_all(dir.path().join("transactions")).unwrap();
    assert!(is_refused());
}

#[test]
fn a_scrub_reads_every_id_and_finds_damage_among_them() {
    let dir = tempfile::tempdir().unwrap();
    let index = Index::open(dir.path()).unwrap();
    index.record(0, &transactions(0, 20_000)).unwrap();
    index.flush().unwrap();
    let scrub = |limit| {
        let mut entries = 0;
        let mut count = |_| {
            entries += 1;
            entries < limit
        };
        index.scrub(&mut count).map(|()| entries)
    };
    assert_eq!(scrub(99_999).unwrap(), 20_001, "the progress is an entry too");
    assert_eq!(scrub(7).unwrap(), 7);

    let mut files = Vec::new();
    collect(&dir.path().join("transactions"), &mut files);
    let run = files.iter().find(|it| it.extension().is_some_and(|it| it == "run")).unwrap();
    let mut bytes = std::fs::read(run).unwrap();
    bytes[500_000] ^= 1;
    std::fs::write(run, bytes).unwrap();
    assert!(!index.is_damaged());
    assert!(scrub(99_999).is_err());
    assert!(index.is_damaged());
}

#[test]
fn an_index_is_open_only_once() {
    let dir = tempfile::tempdir().unwrap();
    let index = Index::open(dir.path()).unwrap();
    assert!(Index::open(dir.path()).is_err());
    drop(index);
    assert!(Index::open(dir.path()).is_ok());
}

#[test]
fn a_gap_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let index = Index::open(dir.path()).unwrap();
    index.record(3, &[]).unwrap();
    let error = index.record(5, &[]).unwrap_err();
    assert!(matches!(error, IndexError::Gap { next: 4, found: 5 }), "{error}");
    index.record(4, &[]).unwrap();
}

#[test]
fn ids_with_a_common_prefix_are_distinguished() {
    let dir = tempfile::tempdir().unwrap();
    let index = Index::open(dir.path()).unwrap();
    let with_end = |end: u8| {
        let mut id = [1; 32];
        id[31] = end;
        id
    };
    for end in 0..5 {
        let entry = IndexEntry::Transaction { id: with_end(end), position: end.into() };
        index.record(end.into(), &[entry]).unwrap();
    }
    index.flush().unwrap();
    for end in 0..5 {
        let found = index.find_transaction(&with_end(end)).unwrap();
        assert_eq!(found, Some((end.into(), end.into())));
    }
    assert_eq!(index.find_transaction(&with_end(9)).unwrap(), None);
}

#[test]
fn wallets_are_listed_page_by_page_from_memory_and_disk() {
    let dir = tempfile::tempdir().unwrap();
    let index = Index::open(dir.path()).unwrap();
    for n in 0..30u8 {
        // The wallets of adjacent user ids must not appear.
        let entries = [4, 5, 6].map(|user| IndexEntry::GroupMember {
            group: [user; 16],
            member: [n.wrapping_mul(97); 16],
        });
        index.record(n.into(), &entries).unwrap();
        if n == 12 {
            index.flush().unwrap();
        }
    }
    let mut expected: Vec<[u8; 16]> = (0..30u8).map(|n| [n.wrapping_mul(97); 16]).collect();
    expected.sort_unstable();
    let mut listed = Vec::new();
    loop {
        let page = index.members_of(&[5; 16], 7, listed.last().copied()).unwrap();
        assert!(page.len() <= 7);
        if page.is_empty() {
            break;
        }
        listed.extend(page);
    }
    assert_eq!(listed, expected);
    assert!(index.members_of(&[7; 16], 10, None).unwrap().is_empty());
}

#[test]
fn a_rebuilt_index_starts_from_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("index");
    let index = Index::open(&path).unwrap();
    index.record(0, &transactions(0, 3)).unwrap();
    index.flush().unwrap();
    drop(index);
    let index = Index::rebuild(&path).unwrap();
    assert_eq!(index.next_height(), None);
    assert_eq!(index.find_transaction(&id(0)).unwrap(), None);
    index.record(0, &transactions(0, 3)).unwrap();
    assert_finds(&index, 0..1, 3);
}

#[test]
fn a_corrupt_index_never_panics_and_can_be_rebuilt() {
    // A one-off run with 150 seeds found no panic. Each seed costs many fsyncs, so only a few run
    // here.
    for seed in 0..8 {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("index");
        let index = Index::open(&path).unwrap();
        for height in 0..3 {
            index.record(height, &transactions(height, 300)).unwrap();
            index.flush().unwrap();
        }
        drop(index);
        damage_one_file(&path, seed);
        drop(Index::open(&path));
        let index = Index::rebuild(&path).unwrap();
        index.record(0, &transactions(0, 3)).unwrap();
        assert_finds(&index, 0..1, 3);
    }
}

fn damage_one_file(dir: &Path, seed: u64) {
    let mut files = Vec::new();
    collect(dir, &mut files);
    files.sort();
    let mut rng = SeededRng::new(seed);
    let victim = &files[rng.below(files.len() as u64) as usize];
    let mut bytes = std::fs::read(victim).unwrap();
    if bytes.is_empty() {
        bytes.push(7);
    } else if rng.below(3) == 0 {
        bytes.truncate(rng.below(bytes.len() as u64) as usize);
    } else {
        let at = rng.below(bytes.len() as u64) as usize;
        bytes[at] ^= 1 << rng.below(8);
    }
    std::fs::write(victim, bytes).unwrap();
}

fn collect(dir: &Path, files: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            collect(&path, files);
        } else {
            files.push(path);
        }
    }
}

fn row(subject: u8, table: u8, key: u8, position: u32, number: u32) -> IndexEntry {
    IndexEntry::RowOfSubject {
        subject: [subject; 17],
        table,
        key: [key; 32],
        position,
        row: number,
        may_repeat: table == 7,
    }
}

/// Collects (key, height) of all of a subject's rows in a table, in pages of `limit`.
fn pages(index: &Index, subject: u8, table: u8, limit: usize) -> Vec<(u8, u64)> {
    let mut found = Vec::new();
    let mut after: Option<RowLocation> = None;
    loop {
        let page = index.rows_of(&[subject; 17], table, limit, after).unwrap();
        assert!(page.len() <= limit);
        found.extend(page.iter().map(|(location, key)| (key[0], location.height)));
        match page.last() {
            Some((location, _)) => after = Some(*location),
            None => return found,
        }
    }
}

#[test]
fn rows_of_a_subject_come_newest_first_page_by_page() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("index");
    let blocks = [
        vec![row(1, 4, 10, 0, 0), row(1, 4, 11, 0, 1), row(2, 4, 11, 0, 1)],
        vec![row(1, 5, 12, 0, 0), row(1, 4, 13, 0, 1)],
        vec![row(1, 4, 14, 0, 0), row(1, 4, 15, 3, 0)],
    ];
    let check = |index: &Index| {
        for limit in [1, 2, 3, 100] {
            assert_eq!(pages(index, 1, 4, limit), [(15, 2), (14, 2), (13, 1), (11, 0), (10, 0)]);
            assert_eq!(pages(index, 2, 4, limit), [(11, 0)]);
            assert_eq!(pages(index, 1, 5, limit), [(12, 1)]);
            assert_eq!(pages(index, 2, 5, limit), []);
        }
    };
    {
        let index = Index::open(&path).unwrap();
        for (height, block) in (0..).zip(&blocks) {
            index.record(height, block).unwrap();
            if height == 1 {
                index.flush().unwrap();
            }
        }
        check(&index);
    }
    // The last block was never flushed, as after a kill. Recording blocks again is idempotent.
    let index = Index::open(&path).unwrap();
    assert_eq!(pages(&index, 1, 4, 9).len(), 3);
    for (height, block) in (0..).zip(&blocks) {
        index.record(height, block).unwrap();
    }
    check(&index);
    index.flush().unwrap();
    check(&index);
}

#[test]
fn a_recurring_subject_keeps_its_first_location() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("index");
    let blocks = [
        vec![row(1, 7, 20, 0, 0)],
        vec![row(1, 7, 20, 0, 0), row(2, 7, 20, 0, 0)],
        vec![row(1, 7, 20, 0, 0), row(2, 7, 20, 0, 0), row(1, 7, 21, 0, 1)],
    ];
    for flush_at in 0..4 {
        let index = Index::rebuild(&path).unwrap();
        for (height, block) in (0..).zip(&blocks) {
            index.record(height, block).unwrap();
            index.record(height, block).unwrap();
            if height == flush_at {
                index.flush().unwrap();
            }
        }
        assert_eq!(pages(&index, 1, 7, 1), [(21, 2), (20, 0)], "flushed at {flush_at}");
        assert_eq!(pages(&index, 2, 7, 1), [(20, 1)]);
    }
}

#[test]
fn an_index_in_another_format_is_rejected_and_can_be_rebuilt() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("index");
    // The layout of the formats up to 9.
    std::fs::create_dir_all(path.join("keyspaces/0/tables")).unwrap();
    let error = Index::open(&path).err().expect("refused");
    assert!(matches!(error, IndexError::OtherFormat { .. }), "{error}");
    let index = Index::rebuild(&path).unwrap();
    assert_eq!(index.next_height(), None);
    index.record(0, &[]).unwrap();
    index.flush().unwrap();
    drop(index);
    assert_eq!(Index::open(&path).unwrap().next_height(), Some(1));
}

#[test]
fn retirements_are_paged_by_key_and_height_across_memory_and_disk() {
    let dir = tempfile::tempdir().unwrap();
    let index = Index::open(&dir.path().join("index")).unwrap();
    for height in 0..9u8 {
        let key = [height % 3; 32];
        let at = (u64::from(height) * 10, 7);
        let entries = [4, 5].map(|table| IndexEntry::Retired { table, key, at });
        index.record(height.into(), &entries).unwrap();
        if height == 4 {
            index.flush().unwrap();
        }
    }
    let heights = |(from, height), to, limit| {
        let found = index.retirements(4, ([from; 32], height), [to; 32], limit).unwrap();
        assert!(found.iter().all(|it| it.at == (it.height * 10, 7)));
        Vec::from_iter(found.iter().map(|it| it.height))
    };
    assert_eq!(heights((0, 0), 255, 100), [0, 3, 6, 1, 4, 7, 2, 5, 8]);
    assert_eq!(heights((0, 3), 255, 4), [3, 6, 1, 4]);
    assert_eq!(heights((1, 0), 1, 100), [1, 4, 7]);
    assert!(heights((2, 0), 1, 100).is_empty());
}

#[test]
fn pruning_frees_the_disk_and_keeps_the_rows_that_are_still_needed() {
    let dir = tempfile::tempdir().unwrap();
    let index = Index::open(dir.path()).unwrap();
    (0..10).for_each(|height| index.record(height, &transactions(height, 1_000)).unwrap());
    for (key, height) in [(1, 0), (2, 1), (3, 2), (4, 9)] {
        index.record(height, &[0, 1, 2].map(|subject| row(subject, 5, key, 0, 0))).unwrap();
    }
    for (key, height) in [(1, 8), (2, 9)] {
        index
            .record(height, &[IndexEntry::Retired { table: 5, key: [key; 32], at: (3, 0) }])
            .unwrap();
    }
    let lifetime = |subject: &[u8; 17], _, _: &_| {
        [Lifetime::Block, Lifetime::UntilRetired, Lifetime::Unlimited][usize::from(subject[0])]
    };
    let bytes = || {
        let mut files = Vec::new();
        collect(dir.path(), &mut files);
        files.iter().flat_map(std::fs::metadata).map(|it| it.len()).sum::<u64>()
    };
    assert!(index.prune(9, lifetime, || true).is_err());
    assert_finds(&index, 0..10, 10);
    let before = bytes();
    // Rows are examined only in the tree, so this stops after the ids have been pruned.
    let has_seen_row = Arc::new(AtomicBool::new(false));
    let seen = has_seen_row.clone();
    let watched = move |subject: &[u8; 17], table, key: &[u8; 32]| {
        seen.store(true, Ordering::Relaxed);
        lifetime(subject, table, key)
    };
    assert!(index.prune(9, watched, move || has_seen_row.load(Ordering::Relaxed)).is_err());
    assert_eq!(pages(&index, 0, 5, 9).len(), 4);
    assert!(!index.is_damaged());
    index.prune(9, lifetime, || false).unwrap();
    assert!(bytes() < before / 3, "{} of {before}", bytes());
    assert_eq!(index.find_transaction(&id(8 << 32)).unwrap(), None);
    assert_finds(&index, 9..10, 1_000);
    let keys = |subject| pages(&index, subject, 5, 9).iter().map(|it| it.0).collect::<Vec<_>>();
    assert_eq!([0, 1, 2].map(keys), [vec![4], vec![4, 3, 2], vec![4, 3, 2, 1]]);
    assert_eq!(index.retirements(5, ([0; 32], 0), [9; 32], 9).unwrap().len(), 1);
}

/// Returns the terms of a block, with their positions. Term 0 is in most transactions, and term 1
/// shares its bucket.
fn terms_of(height: u64) -> Vec<(u64, u32)> {
    let mut rng = SeededRng::new(height);
    let count = if height.is_multiple_of(50) { 400 } else { rng.next_u64() as u32 % 8 };
    (0..count)
        .map(|position| ([0, 0, 0, 1, 7 << 60][rng.next_u64() as usize % 5], position))
        .collect()
}

fn record_terms(index: &Index, heights: std::ops::Range<u64>, flush_interval: u64) {
    for height in heights {
        let entries = terms_of(height)
            .into_iter()
            .map(|(term, position)| IndexEntry::Term { term, position });
        index.record(height, &entries.collect::<Vec<_>>()).unwrap();
        if height.is_multiple_of(flush_interval) {
            index.flush().unwrap();
        }
    }
}

fn assert_searches(index: &Index, from: u64, to: u64) {
    for (terms, is_descending, examined_max) in [
        (&[1][..], false, 100),
        (&[1], true, 100),
        (&[0, 7 << 60], false, 9),
        (&[0, 2], true, 99_999),
    ] {
        let mut found = Vec::new();
        let mut rest = from..to + 1;
        let mut pages = 0;
        while !rest.is_empty() {
            let page = index
                .search(terms, (rest.start, rest.end - 1), is_descending, examined_max)
                .unwrap();
            rest = if is_descending {
                rest.start..page.heights.0
            } else {
                page.heights.1 + 1..rest.end
            };
            found.extend(page.locations);
            pages += 1;
        }
        found.sort_unstable();
        let all =
            (from..=to).flat_map(|height| terms_of(height).into_iter().map(move |it| (height, it)));
        let expected =
            all.filter(|(_, it)| terms.contains(&it.0)).map(|(height, it)| (height, it.1));
        assert_eq!(found, expected.collect::<Vec<_>>(), "{terms:?} from {from} to {to}");
        assert_eq!(pages > 1, examined_max < 1_000);
    }
}

#[test]
fn a_search_finds_each_term_once_across_flushes_repeats_and_pruning() {
    let dir = tempfile::tempdir().unwrap();
    let index = Index::open(dir.path()).unwrap();
    record_terms(&index, 0..500, 170);
    assert_searches(&index, 0, 499);
    // A crash loses the last blocks. Earlier ones may be recorded again, with other flushes.
    drop(index);
    let index = Index::open(dir.path()).unwrap();
    record_terms(&index, 200..700, 130);
    for (from, to) in [(0, 699), (171, 345), (333, 690)] {
        assert_searches(&index, from, to);
    }
    index.prune(420, |_, _, _| Lifetime::Block, || false).unwrap();
    assert_searches(&index, 420, 699);
    assert_eq!(index.search(&[0], (0, 300), false, 99_999).unwrap().locations, []);

    // A chunk spans at most 65,536 blocks.
    (700..70_000).for_each(|height| index.record(height, &[]).unwrap());
    let term = [IndexEntry::Term { term: 3 << 60, position: 5 }];
    for height in 70_000..=140_000 {
        index.record(height, if height % 70_000 == 0 { &term } else { &[] }).unwrap();
    }
    index.flush().unwrap();
    let found = index.search(&[3 << 60], (0, u64::MAX), true, 9).unwrap();
    assert_eq!(found.locations, [(70_000, 5), (140_000, 5)]);
}

#[test]
fn a_full_buffer_is_written_whatever_its_entries_are() {
    let transaction = |number: u8| IndexEntry::Transaction { id: [number; 32], position: 0 };
    let member = |number: u8| IndexEntry::GroupMember { group: [1; 16], member: [number; 16] };
    for entry in [transaction, member] {
        let dir = tempfile::tempdir().unwrap();
        let open = || Index::open_with(dir.path(), 1 << 20, 4 << 10).unwrap();
        let index = open();
        (0..200).for_each(|number| index.record(number.into(), &[entry(number)]).unwrap());
        drop(index);
        // Only what was still buffered is lost, and 4 KiB hold at most 64 of these entries.
        assert!(open().next_height() >= Some(200 - 64));
    }
}
