//! Crash loop with truncation. Every acknowledged block that was not truncated must survive, and
//! anything above it must come from an earlier state of the log.

use crate::common::{append, assert_holds, group, open};
use kanjo_store::Block;
use kanjo_store::faults::{Fault, FaultyDisk, SeededRng};
use kanjo_store::log::{AppendError, BlockLog, OpenError, TruncateError};

const SEEDS: u64 = 2_500;
const CRASHES_PER_SEED: u64 = 8;
const SEGMENT_BYTES: u64 = 6 * 1_024;

/// The expected state of the log.
#[derive(Default)]
struct Model {
    /// Acknowledged and not truncated.
    blocks: Vec<Block>,
    /// The log's state after each append. A crash after a truncation may bring back blocks from any
    /// of these.
    history: Vec<Vec<Block>>,
    /// The log's length after the last append.
    before: usize,
    /// Written but unacknowledged: after a crash, either all of it is present or none.
    in_doubt: Vec<Block>,
    coverage: Coverage,
}

/// Counts of the cases that the loop has hit. Each must occur, or the test is weaker than it
/// claims.
#[derive(Debug, Default)]
struct Coverage {
    truncated: u64,
    truncations_failed: u64,
    all_reappeared: u64,
    some_reappeared: u64,
    appends_that_superseded_lost: u64,
    appends_that_superseded_kept: u64,
    segments_max: usize,
    blocks: u64,
}

fn plan_faults(disk: &FaultyDisk, rng: &mut SeededRng) {
    match rng.below(8) {
        0 => disk.inject(Fault::FailSync, rng.below(12)),
        1 => disk.inject(Fault::FailWrite, rng.below(30)),
        2 => disk.inject(Fault::ShortWrite, rng.below(30)),
        3 => disk.inject(Fault::FailSyncDir, rng.below(6)),
        4 => disk.set_space(Some(rng.below(4 * SEGMENT_BYTES))),
        _ => {}
    }
    if rng.below(4) > 0 {
        disk.crash_after(1 + rng.below(50));
    }
}

/// Reopens the log, checks it, and runs random operations until a failure or a random limit.
fn run(disk: &FaultyDisk, model: &mut Model, rng: &mut SeededRng, context: &str) {
    let (mut log, report) = match open(disk, SEGMENT_BYTES) {
        Ok(opened) => opened,
        // Only I/O errors are allowed here, from a crash or fault during the open itself.
        Err(OpenError::Io { .. }) => return,
        Err(error) => panic!("{context}: {error}"),
    };
    reconcile(model, &log, context);
    model.coverage.segments_max = model.coverage.segments_max.max(report.segments);
    plan_faults(disk, rng);
    for _ in 0..rng.below(25) {
        let should_continue = match rng.below(10) {
            0 | 1 => {
                let _ = log.prepare_next();
                true
            }
            2..=4 => truncate(&mut log, model, rng, context),
            _ => append_some(disk, &mut log, model, rng, context),
        };
        if !should_continue {
            return;
        }
        if rng.below(8) == 0 {
            match log.iter_from(0).collect::<Result<Vec<Block>, _>>() {
                Ok(read) => assert!(read == model.blocks, "{context}: while open"),
                // The simulated machine has crashed in the meantime.
                Err(_) => assert!(disk.list_fails(), "{context}"),
            }
        }
    }
}

trait CrashProbe {
    fn list_fails(&self) -> bool;
}

impl CrashProbe for FaultyDisk {
    fn list_fails(&self) -> bool {
        kanjo_store::disk::Disk::list(self, "data".as_ref()).is_err()
    }
}

fn truncate(log: &mut BlockLog, model: &mut Model, rng: &mut SeededRng, context: &str) -> bool {
    // Mostly near the end, sometimes anywhere.
    let len = model.blocks.len() as u64;
    let cut = if rng.below(4) == 0 { rng.below(len + 1) } else { len - rng.below(len.min(9) + 1) };
    match log.truncate_after(cut.checked_sub(1)) {
        Ok(()) => {
            model.blocks.truncate(cut as usize);
            model.coverage.truncated += 1;
            true
        }
        Err(TruncateError::Io { .. }) => {
            assert!(log.is_poisoned(), "{context}");
            assert_eq!(log.next_height(), cut, "{context}");
            model.blocks.truncate(cut as usize);
            model.coverage.truncations_failed += 1;
            false
        }
        // The segment to reactivate is unreadable because the simulated machine has crashed.
        Err(TruncateError::Read(_)) => {
            assert_eq!(log.next_height(), len, "{context}");
            false
        }
        Err(error) => panic!("{context}: {error}"),
    }
}

fn append_some(
    disk: &FaultyDisk,
    log: &mut BlockLog,
    model: &mut Model,
    rng: &mut SeededRng,
    context: &str,
) -> bool {
    let next = model.blocks.len() as u64;
    let blocks = group(next, 1 + rng.below(5), rng.next_u64());
    match append(log, &blocks) {
        Ok(()) => {
            model.blocks.extend(blocks);
            model.before = model.blocks.len();
            model.history.push(model.blocks.clone());
            true
        }
        Err(AppendError::DiskFull { .. }) => {
            assert!(!log.is_poisoned(), "{context}: a full disk must not poison the log");
            disk.set_space(None);
            true
        }
        Err(error) => {
            assert!(matches!(error, AppendError::Io { .. }), "{context}: {error}");
            assert!(log.is_poisoned(), "{context}: {error}");
            model.in_doubt = blocks;
            false
        }
    }
}

/// Checks that the recovered blocks are a permitted state, and updates the model.
fn reconcile(model: &mut Model, log: &BlockLog, context: &str) {
    let read: Vec<Block> = log.iter_from(0).map(|block| block.expect(context)).collect();
    let in_doubt = std::mem::take(&mut model.in_doubt);
    let superseded = model.before > model.blocks.len();
    let with_in_doubt = [model.blocks.as_slice(), &in_doubt].concat();
    if !in_doubt.is_empty() && read == with_in_doubt {
        model.coverage.appends_that_superseded_kept += u64::from(superseded);
    } else {
        let kept = model.blocks.len();
        assert!(read.starts_with(&model.blocks), "{context}: {} of {kept} left", read.len());
        let once = read.len() == kept || model.history.iter().any(|h| h.starts_with(&read));
        assert!(once, "{context}: {} blocks match no earlier state", read.len());
        assert!(superseded || read.len() == kept, "{context}: extra blocks without a truncation");
        model.coverage.appends_that_superseded_lost +=
            u64::from(superseded && !in_doubt.is_empty());
        if superseded && in_doubt.is_empty() {
            let coverage = &mut model.coverage;
            if read.len() == model.before {
                coverage.all_reappeared += 1;
            } else {
                coverage.some_reappeared += 1;
            }
        }
    }
    assert_holds(log, &read, context);
    model.before = read.len();
    model.history.push(read.clone());
    model.blocks = read;
}

#[test]
fn acknowledged_blocks_below_a_truncation_survive_any_crash() {
    let mut coverage = Coverage::default();
    for seed in 0..SEEDS {
        let mut rng = SeededRng::new(seed);
        let mut disk = FaultyDisk::new(seed);
        let mut model = Model { coverage, ..Model::default() };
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
        reconcile(&mut model, &log, &context);
        coverage = model.coverage;
        coverage.blocks += model.blocks.len() as u64;
    }
    assert!(coverage.truncated > 10_000 && coverage.truncations_failed > 200, "{coverage:?}");
    assert!(coverage.all_reappeared > 200 && coverage.some_reappeared > 200, "{coverage:?}");
    assert!(coverage.appends_that_superseded_lost > 200, "{coverage:?}");
    assert!(coverage.appends_that_superseded_kept > 200, "{coverage:?}");
    assert!(coverage.segments_max > 5 && coverage.blocks > 20_000, "{coverage:?}");
}
