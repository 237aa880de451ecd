//! Crash loop: append, crash at a random point, reopen, check and repeat. No acknowledged block may
//! be lost.

use crate::common::{append, assert_holds, group, open};
use kanjo_store::Block;
use kanjo_store::faults::{Fault, FaultyDisk, SeededRng};
use kanjo_store::log::AppendError;

const SEEDS: u64 = 2_000;
const CRASHES_PER_SEED: u64 = 6;
const SEGMENT_BYTES: u64 = 8 * 1_024;

/// The expected state of the log.
#[derive(Default)]
struct Model {
    acknowledged: Vec<Block>,
    /// Written but unacknowledged: after a crash, either all of it is present or none.
    in_doubt: Vec<Block>,
    coverage: Coverage,
}

/// Counts of the cases that the loop has hit. Each must occur, or the test is weaker than it
/// claims.
#[derive(Debug, Default)]
struct Coverage {
    torn_discarded: u64,
    kept_whole: u64,
    dropped: u64,
    disk_full: u64,
    segments_max: usize,
    blocks: u64,
}

fn plan_faults(disk: &FaultyDisk, rng: &mut SeededRng) {
    match rng.below(8) {
        0 => disk.inject(Fault::FailSync, rng.below(12)),
        1 => disk.inject(Fault::FailWrite, rng.below(30)),
        2 => disk.inject(Fault::ShortWrite, rng.below(30)),
        3 => disk.inject(Fault::FailSyncDir, rng.below(4)),
        4 => disk.set_space(Some(rng.below(4 * SEGMENT_BYTES))),
        _ => {}
    }
    if rng.below(4) > 0 {
        disk.crash_after(1 + rng.below(40));
    }
}

/// Reopens the log, checks it, and appends until a failure or a random limit.
fn run(disk: &FaultyDisk, model: &mut Model, rng: &mut SeededRng, context: &str) {
    let (mut log, report) = match open(disk, SEGMENT_BYTES) {
        Ok(opened) => opened,
        // Only I/O errors are allowed here, from a crash or fault during the open itself.
        Err(kanjo_store::log::OpenError::Io { .. }) => return,
        Err(error) => panic!("{context}: {error}"),
    };
    reconcile(model, log.next_height(), context);
    model.coverage.torn_discarded += u64::from(report.truncated_bytes > 0);
    model.coverage.segments_max = model.coverage.segments_max.max(report.segments);
    assert_holds(&log, &model.acknowledged, context);
    plan_faults(disk, rng);
    for _ in 0..rng.below(25) {
        if rng.below(3) == 0 {
            let _ = log.prepare_next();
        }
        let next = model.acknowledged.len() as u64;
        let blocks = group(next, 1 + rng.below(5), rng.next_u64());
        match append(&mut log, &blocks) {
            Ok(()) => model.acknowledged.extend(blocks),
            Err(AppendError::DiskFull { .. }) => {
                assert!(!log.is_poisoned(), "{context}: a full disk must not poison the log");
                disk.set_space(None);
                model.coverage.disk_full += 1;
            }
            Err(error) => {
                assert!(matches!(error, AppendError::Io { .. }), "{context}: {error}");
                assert!(log.is_poisoned(), "{context}: {error}");
                let again = append(&mut log, &blocks);
                assert!(matches!(again, Err(AppendError::Poisoned { .. })), "{context}");
                model.in_doubt = blocks;
                return;
            }
        }
    }
}

/// Checks that the in-doubt group survived entirely or not at all, and updates the model.
fn reconcile(model: &mut Model, next_height: u64, context: &str) {
    let acknowledged = model.acknowledged.len() as u64;
    let in_doubt = std::mem::take(&mut model.in_doubt);
    if next_height != acknowledged {
        let whole = acknowledged + in_doubt.len() as u64;
        assert_eq!(next_height, whole, "{context}: acknowledged {acknowledged}");
        model.acknowledged.extend(in_doubt);
        model.coverage.kept_whole += 1;
    } else if !in_doubt.is_empty() {
        model.coverage.dropped += 1;
    }
}

#[test]
fn acknowledged_blocks_survive_any_crash() {
    let mut seen = Coverage::default();
    for seed in 0..SEEDS {
        let mut rng = SeededRng::new(seed);
        let mut disk = FaultyDisk::new(seed);
        let mut model = Model { coverage: seen, ..Model::default() };
        for round in 0..CRASHES_PER_SEED {
            let context = format!("seed {seed}, round {round}");
            run(&disk, &mut model, &mut rng, &context);
            disk = match rng.below(3) {
                0 => disk.kill_process(),
                _ => disk.crash(rng.next_u64()),
            };
        }
        let context = format!("seed {seed}, at the end");
        let (log, _) = open(&disk, SEGMENT_BYTES).expect(&context);
        reconcile(&mut model, log.next_height(), &context);
        assert_holds(&log, &model.acknowledged, &context);
        seen = model.coverage;
        seen.blocks += model.acknowledged.len() as u64;
    }
    assert!(seen.torn_discarded > 200 && seen.kept_whole > 200 && seen.dropped > 200, "{seen:?}");
    assert!(seen.disk_full > 200 && seen.segments_max > 10 && seen.blocks > 50_000, "{seen:?}");
}

#[test]
fn data_visible_after_a_failed_fsync_is_made_durable_on_open() {
    for seed in 0..300 {
        let mut disk = FaultyDisk::new(seed);
        let first = group(0, 2, seed);
        let second = group(2, 2, seed);
        {
            let (mut log, _) = open(&disk, 64 * 1_024).unwrap();
            append(&mut log, &first).unwrap();
            disk.inject_on(Fault::FailSync, ".seg", 0);
            append(&mut log, &second).unwrap_err();
        }
        // Only the process dies, so the second group is visible but not durable.
        disk = disk.kill_process();
        let seen = {
            let (log, _) = open(&disk, 64 * 1_024).unwrap();
            log.next_height()
        };
        assert_eq!(seen, 4);
        // The group was read and may have been voted on, so it must survive a power failure.
        disk = disk.crash(seed);
        let (log, _) = open(&disk, 64 * 1_024).unwrap();
        assert_holds(&log, &[first, second].concat(), &format!("seed {seed}"));
    }
}
