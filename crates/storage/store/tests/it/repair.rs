//! Scrubbing, salvage and repair of logs and range files.

use crate::common::{CHAIN, DIR, append, assert_holds, group, open, segment_path};
use kanjo_store::Block;
use kanjo_store::disk::Disk as _;
use kanjo_store::faults::FaultyDisk;
use kanjo_store::log::{BlockLog, Condition, salvage};
use kanjo_store::ranges::RangeStore;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const SEGMENT_BYTES: u64 = 8 << 10;
const BLOCKS: u64 = 30;

fn written() -> (FaultyDisk, Vec<Block>) {
    let (disk, blocks) = (FaultyDisk::new(1), group(0, BLOCKS, 1));
    let (mut log, _) = open(&disk, SEGMENT_BYTES).unwrap();
    blocks.chunks(2).for_each(|frame| append(&mut log, frame).unwrap());
    log.prepare_next().unwrap();
    (disk.snapshot(), blocks)
}

fn segments(disk: &FaultyDisk) -> Vec<PathBuf> {
    let all: Vec<_> = (0..BLOCKS).map(segment_path).filter(|it| disk.get(it).is_ok()).collect();
    assert!(all.len() >= 3);
    all
}

/// Returns offsets in every field of the segment's header, and in every sector after it.
fn offsets() -> impl Iterator<Item = u64> {
    (0..112).step_by(8).chain((512..SEGMENT_BYTES).step_by(401))
}

/// Scrubs the log, and replaces only what that reports. Returns the number of those blocks.
fn heal(log: &BlockLog, blocks: &[Block]) -> usize {
    let (mut height, mut replaced) = (0, 0);
    while let Some(scrub) = log.reader().scrub(height).unwrap() {
        if let Condition::Damaged(damaged) = scrub.condition {
            let copies: Vec<Block> =
                damaged.iter().map(|it| blocks[*it as usize].clone()).collect();
            log.preparer().repair(height, &copies).unwrap();
            replaced += copies.len();
        }
        assert_eq!(log.reader().scrub(height).unwrap().unwrap().condition, Condition::Intact);
        height = scrub.heights.end;
    }
    replaced
}

/// Asserts that the log can be truncated into its first segment, appended to and opened again.
fn assert_usable(disk: &FaultyDisk, mut log: BlockLog, blocks: &[Block], context: &str) {
    let next = log.next_height() as usize;
    append(&mut log, &blocks[next..]).unwrap();
    assert_holds(&log, blocks, context);
    assert_holds(&open(&disk.snapshot(), SEGMENT_BYTES).expect(context).0, blocks, context);
    log.truncate_after(Some(2)).expect(context);
    append(&mut log, &blocks[3..5]).unwrap();
    assert_holds(&open(&disk.crash(1), SEGMENT_BYTES).expect(context).0, &blocks[..5], context);
}

#[test]
fn a_flipped_bit_in_an_open_log_costs_one_frame_and_is_repaired() {
    let ((intact, blocks), mut total) = (written(), 0);
    for (path, offset) in segments(&intact).iter().flat_map(|it| offsets().map(move |at| (it, at)))
    {
        let (disk, context) = (intact.snapshot(), format!("{} at {offset}", path.display()));
        let (log, _) = open(&disk, SEGMENT_BYTES).unwrap();
        disk.flip(path, offset, 4).unwrap();
        let replaced = heal(&log, &blocks);
        assert!(replaced <= 2, "{context}");
        total += replaced;
        assert_usable(&disk, log, &blocks, &context);
    }
    assert!(total > 0);
}

#[test]
fn salvage_keeps_the_intact_frames_and_announces_a_shorter_log() {
    let ((intact, blocks), mut shortened) = (written(), 0);
    let cases = offsets().flat_map(|offset| [0, 1, 2, 3].map(|kind| (offset, kind)));
    for (offset, kind) in cases {
        for path in segments(&intact) {
            let (disk, is_flip) = (intact.snapshot(), kind < 2);
            let context = format!("{} at {offset}, kind {kind}", path.display());
            match is_flip {
                true => disk.flip(&path, offset, 4).unwrap(),
                false => disk.put(&path, &disk.get(&path).unwrap()[..offset as usize]).unwrap(),
            }
            if kind % 2 == 1 {
                let _ = disk.remove(&path.with_extension("idx"));
            }
            let mut is_announced = false;
            let mut announce = || {
                is_announced = true;
                Ok(())
            };
            salvage(&disk, Path::new(DIR), CHAIN, &mut announce).expect(&context);
            let (log, _) = open(&disk, SEGMENT_BYTES).expect(&context);
            let missing = (BLOCKS - log.next_height()) as usize;
            assert!(missing == 0 || is_announced, "{context}");
            assert!(heal(&log, &blocks) + missing <= 2 || !is_flip, "{context}");
            shortened += missing;
            assert_usable(&disk, log, &blocks, &context);
        }
    }
    assert!(shortened > 0);
}

#[test]
fn a_missing_segment_becomes_placeholders_that_are_never_returned() {
    for missing in 0..2 {
        let (disk, blocks) = written();
        disk.remove(&segments(&disk)[missing]).unwrap();
        salvage(&disk, Path::new(DIR), CHAIN, &mut || panic!("the end is intact")).unwrap();
        let (log, _) = open(&disk, SEGMENT_BYTES).unwrap();
        let unreadable = (0..BLOCKS).filter(|height| log.read(*height).is_err()).count();
        assert!(unreadable > 0 && log.reader().take_damage_reports().len() == unreadable);
        assert_eq!(heal(&log, &blocks), unreadable);
        assert_usable(&disk, log, &blocks, "a missing segment");
    }
}

#[test]
fn a_crash_during_a_repair_loses_no_other_block() {
    let (intact, blocks) = written();
    for (path, changes) in segments(&intact).iter().flat_map(|it| (0..12).map(move |n| (it, n))) {
        let disk = intact.snapshot();
        let (log, _) = open(&disk, SEGMENT_BYTES).unwrap();
        disk.flip(path, 600, 4).unwrap();
        let damaged: Vec<Block> =
            blocks.iter().filter(|it| log.read(it.height).is_err()).cloned().collect();
        disk.crash_after(changes);
        let _ = log.preparer().repair(damaged[0].height, &damaged);
        let disk = disk.crash(changes);
        salvage(&disk, Path::new(DIR), CHAIN, &mut || Ok(())).unwrap();
        let (log, _) = open(&disk, SEGMENT_BYTES).unwrap();
        assert!(heal(&log, &blocks) as u64 + BLOCKS - log.next_height() <= 2);
        assert_usable(&disk, log, &blocks, "after a crash");
    }
}

#[test]
fn damage_in_a_range_file_affects_at_most_two_blocks_even_across_a_crash() {
    let open = |disk: &FaultyDisk| {
        RangeStore::open(Arc::new(disk.clone()), Path::new("history"), None, CHAIN).unwrap()
    };
    let (intact, blocks) = (FaultyDisk::new(1), [1, 2, 3, 4, 5].map(|byte| vec![byte; 9]));
    open(&intact).insert(10, &blocks).unwrap();
    let path = intact.files().pop().unwrap();
    for offset in 16..intact.get(&path).unwrap().len() as u64 {
        let disk = intact.snapshot();
        disk.flip(&path, offset, 4).unwrap();
        let store = open(&disk);
        let file = store.file_from(0).unwrap();
        let Condition::Damaged(damaged) = store.scrub(&file).unwrap().condition else {
            panic!("a flip at {offset} is not found");
        };
        assert!(damaged.len() <= 2);
        disk.crash_after(offset % 16);
        let is_removed = store.remove_damaged(&file).is_ok();
        let store = open(&disk.crash(offset));
        for (height, block) in (10..).zip(&blocks) {
            let read = store.read(height);
            assert!(read.is_ok() || !is_removed);
            assert_eq!(read.ok().flatten().as_ref(), (!damaged.contains(&height)).then_some(block));
        }
    }
}
