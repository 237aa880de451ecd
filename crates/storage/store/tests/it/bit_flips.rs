//! No single bit flip silently drops or alters an acknowledged block: it is either detected or
//! harmless.

use crate::common;
use crate::common::{append, block, open, segment_path, sidecar_path};
use kanjo_store::Block;
use kanjo_store::faults::{Fault, FaultyDisk};
use std::path::Path;

const SEGMENT_BYTES: u64 = 4 * 1_024;

/// Creates two segments, the first sealed and with a sidecar. One block is all zeros.
fn small_log() -> (FaultyDisk, Vec<Block>) {
    let disk = FaultyDisk::new(0);
    let (mut log, _) = open(&disk, SEGMENT_BYTES).unwrap();
    let mut blocks = Vec::new();
    for height in 0..8 {
        let mut block = block(height, 5);
        block.bytes = vec![(height as u8) * (height as u8 % 3); 100 + 150 * height as usize];
        append(&mut log, std::slice::from_ref(&block)).unwrap();
        blocks.push(block);
    }
    log.prepare_next().unwrap();
    drop(log);
    let disk = disk.snapshot();
    assert!(disk.files().contains(&sidecar_path(0)), "the first segment must be sealed");
    (disk, blocks)
}

/// Creates two segments with truncations inside the sealed one, at its end, and in the last one, so
/// that both contain superseded frames.
fn truncated_log() -> (FaultyDisk, Vec<Block>) {
    let disk = FaultyDisk::new(0);
    let (mut log, _) = open(&disk, SEGMENT_BYTES).unwrap();
    let mut blocks: Vec<Block> = Vec::new();
    let mut add = |log: &mut kanjo_store::log::BlockLog, kept: usize, lens: &[usize]| {
        log.truncate_after(kept.checked_sub(1).map(|last| last as u64)).unwrap();
        blocks.truncate(kept);
        for len in lens {
            let mut block = block(blocks.len() as u64, 50 + *len as u64);
            block.bytes = vec![(len % 3) as u8; *len];
            blocks.push(block);
        }
        let refs: Vec<_> = blocks[kept..].iter().map(Block::as_ref).collect();
        log.append(&refs).unwrap();
    };
    add(&mut log, 0, &[300, 200, 0, 100]);
    add(&mut log, 2, &[50, 500, 60]);
    add(&mut log, 4, &[400, 70, 80]);
    // This group does not fit, so the segment is sealed below its last frame's end height.
    add(&mut log, 5, &[900, 500]);
    add(&mut log, 6, &[10, 600]);
    add(&mut log, 7, &[300]);
    add(&mut log, 8, &[200]);
    log.prepare_next().unwrap();
    drop(log);
    let disk = disk.snapshot();
    let starts = [segment_path(0), segment_path(5), sidecar_path(0)];
    assert!(starts.iter().all(|path| disk.files().contains(path)), "{:?}", disk.files());
    (disk, blocks)
}

fn logs() -> [(FaultyDisk, Vec<Block>); 2] {
    [small_log(), truncated_log()]
}

#[derive(Default, Debug)]
struct Outcomes {
    refused_at_open: u64,
    refused_at_read: u64,
    read_correctly: u64,
}

fn check_one(disk: &FaultyDisk, blocks: &[Block], outcomes: &mut Outcomes, context: &str) {
    let Ok((log, _)) = open(disk, SEGMENT_BYTES) else {
        outcomes.refused_at_open += 1;
        return;
    };
    assert_eq!(log.next_height(), blocks.len() as u64, "{context}: dropped silently");
    let mut refused = false;
    for block in blocks {
        match log.reader().read_block(block.height) {
            Ok(Some(read)) => assert!(read == *block, "{context}: altered"),
            Ok(None) => panic!("{context}: height {} has vanished", block.height),
            Err(_) => refused = true,
        }
    }
    if let Ok(hashes) = log.header_hashes(0..u64::MAX) {
        assert!(hashes.iter().eq(blocks.iter().map(|b| &b.header_hash)), "{context}: hashes");
    }
    if refused {
        outcomes.refused_at_read += 1;
    } else {
        outcomes.read_correctly += 1;
    }
}

fn flip_every_bit(disk: &FaultyDisk, path: &Path, blocks: &[Block]) -> Outcomes {
    let mut outcomes = Outcomes::default();
    let len = disk.get(path).unwrap().len() as u64;
    for offset in 0..len {
        for bit in 0..8 {
            let copy = disk.snapshot();
            copy.flip(path, offset, 1 << bit).unwrap();
            let context = format!("{} byte {offset} bit {bit}", path.display());
            check_one(&copy, blocks, &mut outcomes, &context);
        }
    }
    outcomes
}

#[test]
fn any_bit_flip_in_the_last_segment_is_detected_or_harmless() {
    for (disk, blocks) in logs() {
        let mut last = disk.files();
        last.retain(|path| path.extension().is_some_and(|e| e == "seg"));
        let path = last.pop().unwrap();
        let outcomes = flip_every_bit(&disk, &path, &blocks);
        let bytes = disk.get(&path).unwrap();
        let used = bytes.chunks(512).filter(|s| s.iter().any(|b| *b != 0)).count();
        // A flip in any frame is detected, including superseded frames, which the hash chain
        // covers. Flips in blank space and in the segment header's padding are harmless.
        assert_eq!(outcomes.refused_at_open, (used as u64 - 1) * 4_096 + 112 * 8, "{outcomes:?}");
        assert_eq!(outcomes.refused_at_read, 0, "{outcomes:?}");
    }
}

#[test]
fn any_bit_flip_in_a_sealed_segment_is_detected_or_harmless() {
    for (disk, blocks) in logs() {
        let outcomes = flip_every_bit(&disk, &segment_path(0), &blocks);
        assert!(outcomes.refused_at_read > 0 && outcomes.refused_at_open > 0, "{outcomes:?}");
    }
}

#[test]
fn any_bit_flip_in_a_sealed_segment_without_sidecar_is_detected_or_harmless() {
    for (disk, blocks) in logs() {
        kanjo_store::disk::Disk::remove(&disk, &sidecar_path(0)).unwrap();
        let outcomes = flip_every_bit(&disk.snapshot(), &segment_path(0), &blocks);
        assert_eq!(outcomes.refused_at_read, 0, "{outcomes:?}");
        assert!(outcomes.refused_at_open > 0, "{outcomes:?}");
    }
}

#[test]
fn any_bit_flip_in_a_sidecar_causes_a_rebuild() {
    for (disk, blocks) in logs() {
        let outcomes = flip_every_bit(&disk, &sidecar_path(0), &blocks);
        assert_eq!(outcomes.refused_at_open + outcomes.refused_at_read, 0, "{outcomes:?}");
    }
}

/// Corrupts each byte of the segment that a truncation reactivates.
#[test]
fn any_bit_flip_in_a_reactivated_segment_is_detected_or_harmless() {
    let (disk, blocks) = truncated_log();
    let (mut refused, mut harmless) = (0, 0);
    for offset in 0..SEGMENT_BYTES {
        let context = format!("byte {offset}");
        let copy = disk.snapshot();
        copy.flip(&segment_path(0), offset, 1 << (offset % 8)).unwrap();
        let Ok((mut log, _)) = open(&copy, SEGMENT_BYTES) else { continue };
        if log.truncate_after(Some(2)).is_err() {
            refused += 1;
            assert_eq!(log.next_height(), blocks.len() as u64, "{context}");
            assert!(copy.files().contains(&segment_path(5)), "{context}");
            continue;
        }
        harmless += 1;
        append(&mut log, &[block(3, 1)]).unwrap();
        drop(log);
        let kept = [&blocks[..3], &[block(3, 1)]].concat();
        let (log, _) = open(&copy, SEGMENT_BYTES).expect(&context);
        common::assert_holds(&log, &kept, &context);
    }
    assert!(refused > 2_000 && harmless > 400, "{refused} refused, {harmless} harmless");
}

#[test]
fn a_transient_bit_flip_on_read_never_truncates_or_alters_the_log() {
    let (disk, blocks) = small_log();
    let mut outcomes = Outcomes::default();
    for skip in 0..40 {
        for seed in 0..50 {
            // The seed chooses the bit.
            let disk = disk.snapshot().crash(seed);
            disk.inject(Fault::FlipOnRead, skip);
            check_one(&disk, &blocks, &mut outcomes, &format!("read {skip}, seed {seed}"));
            // The stored data is intact, so reopening finds everything.
            let mut again = Outcomes::default();
            check_one(&disk.snapshot(), &blocks, &mut again, &format!("after read {skip}"));
            assert_eq!(again.read_correctly, 1);
        }
    }
}
