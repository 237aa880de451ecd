//! Archiving: archived blocks stay readable, header hashes are available without the archive, and
//! no crash during archiving loses a block.

use crate::common;
use crate::common::{append, assert_holds, group, open, segment_path};
use kanjo_store::Block;
use kanjo_store::disk::Disk;
use kanjo_store::faults::{FaultyDisk, SeededRng};
use kanjo_store::log::{ArchiveError, BlockLog, OpenError, ReadError, TruncateError};
use std::path::Path;

const SEGMENT_BYTES: u64 = 6 * 1_024;
const ARCHIVE: &str = "/archive";
const NEW_LOCATION: &str = "/elsewhere";

/// Creates a log of 120 blocks in several segments.
fn filled(disk: &FaultyDisk) -> (BlockLog, Vec<Block>) {
    let (mut log, _) = open(disk, SEGMENT_BYTES).expect("a new log");
    let blocks = group(0, 120, 3);
    blocks.chunks(3).for_each(|blocks| append(&mut log, blocks).expect("appended"));
    (log, blocks)
}

fn names(disk: &FaultyDisk, dir: &str) -> Vec<String> {
    disk.list(Path::new(dir)).expect("listed")
}

fn assert_hashes(log: &BlockLog, blocks: &[Block]) {
    let hashes = log.header_hashes(0..u64::MAX).expect("hashes");
    assert!(hashes.iter().eq(blocks.iter().map(|block| &block.header_hash)));
}

#[test]
fn archived_blocks_are_read_from_the_archive_and_hashes_without_it() {
    let disk = FaultyDisk::new(1);
    let (log, blocks) = filled(&disk);
    let segments = names(&disk, common::DIR).iter().filter(|name| name.ends_with(".seg")).count();
    let done = log.preparer().archive(100, Some(Path::new(ARCHIVE)), &|| true).expect("archived");
    assert!(done.segments > 3 && done.segments < segments, "{done:?} of {segments}");
    assert!((50..=100).contains(&done.below), "{done:?}");
    assert_eq!(done.bytes, done.segments as u64 * SEGMENT_BYTES);
    assert_eq!(names(&disk, ARCHIVE).len(), done.segments);
    assert!(disk.open(&segment_path(0)).is_err(), "the segment is gone from the log");
    assert_holds(&log, &blocks, "while open");
    let again = log.preparer().archive(100, Some(Path::new(ARCHIVE)), &|| true).expect("archived");
    assert_eq!((again.segments, again.below), (0, done.below), "nothing is left to do");
    drop(log);

    let (mut log, report) = open(&disk, SEGMENT_BYTES).expect("opens");
    assert_eq!(report.segments, segments);
    assert_holds(&log, &blocks, "opened again");
    append(&mut log, &group(120, 2, 3)).expect("appends still work");
    let cut = log.truncate_after(Some(done.below - 2));
    assert!(matches!(cut, Err(TruncateError::Read(_))), "archived blocks cannot be truncated");
    drop(log);

    // Move the archive without updating the log.
    disk.create_dir_all(Path::new(NEW_LOCATION)).expect("created");
    for name in names(&disk, ARCHIVE) {
        disk.rename(&Path::new(ARCHIVE).join(&name), &Path::new(NEW_LOCATION).join(&name)).unwrap();
    }
    let (log, _) = open(&disk, SEGMENT_BYTES).expect("opens without the archive");
    assert!(
        matches!(log.read(5), Err(ReadError::ArchiveUnavailable { height: 5, .. })),
        "{:?}",
        log.read(5)
    );
    assert_eq!(log.reader().first_held(), 0);
    let unmounted = log.preparer().archive(120, Some(Path::new(ARCHIVE)), &|| true);
    assert!(matches!(unmounted, Err(ArchiveError::Missing { .. })), "{unmounted:?}");
    assert!(names(&disk, ARCHIVE).is_empty());
    let all = [blocks, group(120, 2, 3)].concat();
    assert_hashes(&log, &all);
    let found = log.preparer().relocate_archive(Path::new(NEW_LOCATION)).expect("told");
    assert_eq!(found, done.segments);
    assert_holds(&log, &all, "from the new location");
}

#[test]
fn a_damaged_archived_segment_is_named_and_its_replacement_is_read() {
    let disk = FaultyDisk::new(1);
    let (log, blocks) = filled(&disk);
    log.preparer().archive(100, Some(Path::new(ARCHIVE)), &|| true).expect("archived");
    let segment = Path::new(ARCHIVE).join(segment_path(0).file_name().unwrap());
    disk.rename(&segment, Path::new("/intact")).unwrap();
    let damaged = disk.create(&segment).unwrap();
    let short = log.read(0);
    assert!(matches!(short, Err(ReadError::ArchiveUnavailable { .. })), "{short:?}");
    damaged.write_all_at(&[7; SEGMENT_BYTES as usize], 0).unwrap();
    assert!(matches!(log.read(0), Err(ReadError::Corrupt { path, .. }) if path == segment));
    disk.rename(Path::new("/intact"), &segment).unwrap();
    assert_holds(&log, &blocks, "after the repair");
}

#[test]
fn dropped_blocks_are_reported_and_their_hashes_remain() {
    let disk = FaultyDisk::new(2);
    let (log, blocks) = filled(&disk);
    let done = log.preparer().archive(60, None, &|| true).expect("dropped");
    let check = |log: &BlockLog| {
        assert!(matches!(log.read(7), Err(ReadError::Dropped { height: 7 })), "{:?}", log.read(7));
        assert_eq!(log.reader().first_held(), done.below);
        let first = log.read(done.below).expect("read");
        assert_eq!(first.as_ref(), Some(&blocks[done.below as usize].bytes));
        assert_hashes(log, &blocks);
    };
    check(&log);
    drop(log);
    check(&open(&disk, SEGMENT_BYTES).expect("opens").0);
}

#[test]
fn a_gap_between_archived_segments_is_found() {
    let (log, _) = filled(&FaultyDisk::new(2));
    let remove = |below, to| log.preparer().archive(below, to, &|| true).expect("removed").below;
    let archive = Some(Path::new(ARCHIVE));
    let ends = [remove(70, archive), remove(95, None), remove(120, archive)];
    assert!(ends[0] < ends[1] && ends[1] < ends[2], "{ends:?}");
    assert_eq!(log.reader().first_held(), ends[1]);
}

#[test]
fn an_archive_cannot_be_shared_between_logs() {
    let disk = FaultyDisk::new(4);
    let (log, blocks) = filled(&disk);
    log.preparer().archive(60, Some(Path::new(ARCHIVE)), &|| true).expect("archived");
    let other = Path::new("/other/log");
    let shared: std::sync::Arc<dyn Disk> = std::sync::Arc::new(disk.clone());
    let (mut second, _) =
        BlockLog::open(shared, other, common::CHAIN, common::options(SEGMENT_BYTES))
            .expect("opens");
    group(0, 120, 9).chunks(3).for_each(|some| append(&mut second, some).expect("appended"));
    let foreign = second.preparer().archive(60, Some(Path::new(ARCHIVE)), &|| true);
    assert!(matches!(foreign, Err(ArchiveError::SegmentMismatch(_))), "{foreign:?}");
    // The directory of an open log, whether its own or another, cannot be an archive.
    for log in [&log, &second] {
        let taken = log.preparer().archive(100, Some(other), &|| true);
        assert!(matches!(taken, Err(ArchiveError::InUse(_))), "{taken:?}");
    }
    assert_holds(&log, &blocks, "the first log");
    assert_holds(&second, &group(0, 120, 9), "the second log");
}

#[test]
fn a_corrupt_stub_and_a_missing_last_segment_are_rejected() {
    let disk = FaultyDisk::new(3);
    let (log, _) = filled(&disk);
    let relative = log.preparer().archive(100, Some(Path::new("archive")), &|| true);
    assert!(matches!(relative, Err(ArchiveError::Path(_))));
    let done =
        log.preparer().archive(u64::MAX, Some(Path::new(ARCHIVE)), &|| true).expect("archived");
    assert!(done.below < 120, "the last segment stays");
    drop(log);
    let last = names(&disk, common::DIR).into_iter().find(|name| name.ends_with(".seg"));
    let last = Path::new(common::DIR).join(last.expect("a segment"));
    disk.rename(&last, Path::new("/aside")).unwrap();
    let error = open(&disk, SEGMENT_BYTES).map(|_| ()).expect_err("the end is missing");
    assert!(matches!(error, OpenError::MissingLastSegment { .. }), "{error}");
    disk.rename(Path::new("/aside"), &last).unwrap();
    let stub = disk.open(&segment_path(0).with_extension("arc")).expect("a stub");
    stub.write_all_at(&[0xff], 600).unwrap();
    let error = open(&disk, SEGMENT_BYTES).map(|_| ()).expect_err("damaged");
    assert!(matches!(error, OpenError::Corrupt { .. }), "{error}");
}

#[test]
fn no_crash_during_archiving_loses_a_block() {
    let (mut interrupted, mut half_way) = (0, 0);
    for seed in 0..600 {
        let mut rng = SeededRng::new(seed);
        let disk = FaultyDisk::new(seed);
        let (log, blocks) = filled(&disk);
        disk.crash_after(1 + rng.below(160));
        let done = log.preparer().archive(100, Some(Path::new(ARCHIVE)), &|| true);
        interrupted += u64::from(done.is_err());
        drop(log);
        let disk = disk.crash(rng.next_u64());
        let context = format!("seed {seed}");
        let (log, _) = open(&disk, SEGMENT_BYTES).expect(&context);
        assert_holds(&log, &blocks, &context);
        let left = names(&disk, common::DIR).iter().filter(|name| name.ends_with(".arc")).count();
        half_way += u64::from(left > 0 && done.is_err());
        log.preparer().archive(100, Some(Path::new(ARCHIVE)), &|| true).expect(&context);
        assert_holds(&log, &blocks, &context);
    }
    assert!(interrupted > 100 && half_way > 50, "{interrupted} interrupted, {half_way} half-way");
}
