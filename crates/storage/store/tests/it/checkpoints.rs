//! Checkpoints: retention, fallback after corruption, crash safety and incremental checkpoints.

use crate::common::CHAIN;
use kanjo_store::checkpoint::{CheckpointStore, Payload, PayloadKind};
use kanjo_store::disk::Disk;
use kanjo_store::faults::{Fault, FaultyDisk, SeededRng};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

fn store(disk: &FaultyDisk) -> CheckpointStore {
    CheckpointStore::open(Arc::new(disk.clone()), Path::new("data/checkpoints"), CHAIN).unwrap()
}

fn path(partition: u16, height: u64) -> PathBuf {
    Path::new("data/checkpoints").join(format!("p{partition:05}-{height:020}.ckpt"))
}

fn write(store: &CheckpointStore, partition: u16, height: u64) -> bool {
    let payload = payload(partition, height);
    let written = store.write(partition, height, None, &mut |out| {
        payload.chunks(37).try_for_each(|chunk| out.write_all(chunk))
    });
    written.is_ok()
}

fn payload(partition: u16, height: u64) -> Vec<u8> {
    let mut rng = SeededRng::new(height ^ u64::from(partition) << 40);
    (0..rng.below(3_000)).map(|_| rng.next_u64() as u8).collect()
}

fn loaded_height(store: &CheckpointStore, partition: u16) -> Option<u64> {
    let checkpoint = store.load(partition).unwrap().checkpoint?;
    assert_eq!(checkpoint.payload, payload(partition, checkpoint.height));
    Some(checkpoint.height)
}

#[test]
fn the_newest_two_are_kept_for_each_partition() {
    let disk = FaultyDisk::new(0);
    let checkpoints = store(&disk);
    for height in [10, 20, 30, 40] {
        assert!(write(&checkpoints, 1, height));
    }
    assert!(write(&checkpoints, 2, 15));
    assert_eq!(checkpoints.list(), [(1, 30), (1, 40), (2, 15)]);
    let again = store(&disk);
    assert_eq!(again.list(), checkpoints.list());
    assert_eq!(loaded_height(&again, 1), Some(40));
    assert_eq!(loaded_height(&again, 2), Some(15));
    assert_eq!(loaded_height(&again, 3), None);
}

#[test]
fn a_corrupt_checkpoint_is_reported_and_the_previous_one_is_used() {
    let disk = FaultyDisk::new(0);
    let checkpoints = store(&disk);
    write(&checkpoints, 1, 10);
    write(&checkpoints, 1, 20);
    let whole = disk.get(&path(1, 20)).unwrap();
    for offset in 0..whole.len() as u64 {
        disk.flip(&path(1, 20), offset, 0x40).unwrap();
        let loaded = store(&disk).load(1).unwrap();
        assert_eq!(loaded.checkpoint.unwrap().height, 10, "byte {offset}");
        assert_eq!(loaded.rejected.len(), 1);
        assert_eq!(loaded.rejected[0].path, path(1, 20));
        disk.flip(&path(1, 20), offset, 0x40).unwrap();
    }
    disk.put(&path(1, 10), b"neither this").unwrap();
    disk.put(&path(1, 20), b"").unwrap();
    let loaded = checkpoints.load(1).unwrap();
    assert_eq!((loaded.checkpoint, loaded.rejected.len()), (None, 2));
}

#[test]
fn a_damaged_checkpoint_does_not_push_out_the_good_one() {
    let disk = FaultyDisk::new(0);
    let checkpoints = store(&disk);
    write(&checkpoints, 1, 10);
    write(&checkpoints, 1, 20);
    disk.flip(&path(1, 20), 60, 1).unwrap();
    assert_eq!(loaded_height(&checkpoints, 1), Some(10));
    write(&checkpoints, 1, 30);
    assert_eq!(checkpoints.list(), [(1, 10), (1, 30)]);
}

#[test]
fn a_checkpoint_above_the_log_is_not_used() {
    let disk = FaultyDisk::new(0);
    let checkpoints = store(&disk);
    write(&checkpoints, 1, 10);
    write(&checkpoints, 1, 20);
    let loaded = checkpoints.load_at_most(1, 19).unwrap();
    assert_eq!(loaded.checkpoint.unwrap().height, 10);
}

#[test]
fn a_foreign_checkpoint_is_rejected() {
    let disk = FaultyDisk::new(0);
    let checkpoints = store(&disk);
    write(&checkpoints, 1, 10);
    let bytes = disk.get(&path(1, 10)).unwrap();
    for (name, reason) in [(path(1, 11), "height"), (path(2, 10), "partition")] {
        disk.put(&name, &bytes).unwrap();
        let partition = if reason == "height" { 1 } else { 2 };
        let loaded = store(&disk).load(partition).unwrap();
        assert!(loaded.rejected[0].reason.contains(reason), "{:?}", loaded.rejected);
    }
    let dir = Path::new("data/checkpoints");
    let other = CheckpointStore::open(Arc::new(disk.clone()), dir, [9; 32]).unwrap();
    assert!(other.load(1).unwrap().rejected[0].reason.contains("chain"));
}

#[test]
fn a_failed_write_keeps_the_previous_checkpoint_and_leaves_no_files() {
    let disk = FaultyDisk::new(0);
    let checkpoints = store(&disk);
    write(&checkpoints, 1, 10);
    let files = disk.files();
    for fault in [Fault::FailWrite, Fault::FailSync] {
        disk.inject(fault, 0);
        assert!(!write(&checkpoints, 1, 20));
        assert_eq!(disk.files(), files);
    }
    disk.set_space(Some(50));
    assert!(!write(&checkpoints, 1, 20));
    assert_eq!(disk.files(), files);
    disk.set_space(None);
    let failed =
        checkpoints.write(1, 20, None, &mut |_| Err(io::Error::other("the caller gave up")));
    assert!(failed.unwrap_err().to_string().contains("the caller gave up"));
    assert_eq!(loaded_height(&checkpoints, 1), Some(10));
}

#[test]
fn a_written_checkpoint_survives_any_crash() {
    for seed in 0..500 {
        let mut rng = SeededRng::new(seed);
        let mut disk = FaultyDisk::new(seed);
        let mut written = 0;
        for _ in 0..4 {
            let checkpoints = store(&disk);
            let found = loaded_height(&checkpoints, 3).unwrap_or(0);
            assert!(found >= written, "seed {seed}: {written} was written, {found} found");
            assert!(checkpoints.load(3).unwrap().rejected.is_empty(), "seed {seed}");
            disk.crash_after(1 + rng.below(20));
            for height in found + 1..found + 6 {
                if !write(&checkpoints, 3, height) {
                    break;
                }
                written = height;
            }
            disk = disk.crash(rng.next_u64());
        }
        assert!(!disk.list(Path::new("data/checkpoints")).unwrap().is_empty() || written == 0);
    }
}

#[test]
fn an_undecodable_payload_falls_back_to_the_previous_checkpoint() {
    let disk = FaultyDisk::new(0);
    let checkpoints = store(&disk);
    // The payloads are larger than the read buffer.
    for (height, first) in [(10, b'a'), (20, b'b'), (30, b'c')] {
        let payload = vec![first; 600_000];
        checkpoints.write(1, height, None, &mut |out| out.write_all(&payload)).unwrap();
    }
    let take = |payload: &mut Payload<'_>, _: PayloadKind<_>| {
        let mut bytes = vec![0; 600_000];
        payload.read_exact(&mut bytes)?;
        match bytes.first() {
            Some(b'c') => Err(io::ErrorKind::InvalidData.into()),
            _ => Ok(bytes),
        }
    };
    let loaded = checkpoints.read_at_most(1, u64::MAX, take).unwrap();
    let checkpoint = loaded.checkpoint.unwrap();
    assert_eq!((checkpoint.height, checkpoint.payload), (20, vec![b'b'; 600_000]));
    assert!(loaded.rejected[0].reason.contains("cannot be read"));
    // A payload that is not fully consumed is rejected too.
    let loaded = checkpoints.read_at_most(1, 20, |payload, _| payload.read_exact(&mut [0; 5]));
    let loaded = loaded.unwrap();
    assert!(loaded.checkpoint.is_none());
    assert!(loaded.rejected[0].reason.contains("599995 bytes follow"));
}

/// Writes a checkpoint whose payload is its height; incremental if `base` is given.
fn write_with_base(store: &CheckpointStore, height: u64, base: Option<u64>) -> bool {
    store.write(1, height, base, &mut |out| out.write_all(&height.to_le_bytes())).is_ok()
}

/// Returns the newest valid checkpoint's height, and the payloads of its base and itself.
fn read_with_base(store: &CheckpointStore) -> (u64, Vec<u64>) {
    let take = |payload: &mut Payload<'_>, part: PayloadKind<Vec<u64>>| {
        let mut height = [0; 8];
        payload.read_exact(&mut height[..7])?;
        let mut all = match part {
            // Leave the rest of the base unread.
            PayloadKind::Base => return Ok(vec![u64::from_le_bytes(height)]),
            PayloadKind::Incremental(base) => base,
            PayloadKind::Full => Vec::new(),
        };
        payload.read_exact(&mut height[7..])?;
        all.push(u64::from_le_bytes(height));
        Ok(all)
    };
    let checkpoint = store.read_at_most(1, u64::MAX, take).unwrap().checkpoint.unwrap();
    (checkpoint.height, checkpoint.payload)
}

#[test]
fn a_base_is_retained_as_long_as_its_incremental_checkpoints() {
    let disk = FaultyDisk::new(0);
    let checkpoints = store(&disk);
    assert!(!write_with_base(&checkpoints, 20, Some(10)), "the base does not exist");
    assert!(write_with_base(&checkpoints, 10, None));
    for height in [20, 30, 40] {
        assert!(write_with_base(&checkpoints, height, Some(10)));
    }
    assert!(!write_with_base(&checkpoints, 50, Some(40)), "the base must be a full checkpoint");
    assert_eq!(read_with_base(&store(&disk)), (40, vec![10, 40]));
    assert_eq!(checkpoints.list(), [(1, 30), (1, 40)], "10 is only a base");
    assert_eq!(disk.files().len(), 3);
    assert!(write_with_base(&checkpoints, 50, None));
    assert_eq!(read_with_base(&store(&disk)), (50, vec![50]));
    assert_eq!(disk.files().len(), 3, "40 is still based on 10");
    assert!(write_with_base(&checkpoints, 60, Some(50)));
    assert_eq!(disk.files().len(), 2);
    // A checkpoint whose content names a different base than its file name.
    let name =
        |base| Path::new("data/checkpoints").join(format!("p00001-{:020}-{base:020}.ckpt", 60));
    disk.put(&name(40), &disk.get(&name(50)).unwrap()).unwrap();
    disk.remove(&name(50)).unwrap();
    assert_eq!(read_with_base(&store(&disk)), (50, vec![50]));
}

#[test]
fn a_corrupt_base_invalidates_its_incremental_checkpoints() {
    let disk = FaultyDisk::new(0);
    let checkpoints = store(&disk);
    assert!(write_with_base(&checkpoints, 10, None) && write_with_base(&checkpoints, 20, None));
    assert!(write_with_base(&checkpoints, 30, Some(20)));
    disk.flip(&path(1, 20), 60, 1).unwrap();
    let loaded = checkpoints.load(1).unwrap();
    assert_eq!((loaded.checkpoint, loaded.rejected.len()), (None, 2));
    assert_eq!(loaded.rejected[0].path, path(1, 20), "the damaged file is named");
    assert!(!write_with_base(&checkpoints, 40, Some(20)), "a corrupt base is not reused");
    assert!(write_with_base(&checkpoints, 40, None));
    assert_eq!(checkpoints.list(), [(1, 40)]);
    assert_eq!(disk.files().len(), 1, "corrupt files are removed");
}

#[test]
fn only_data_that_is_not_read_again_is_evicted_from_the_page_cache() {
    const MIB: u64 = 1 << 20;
    let disk = FaultyDisk::new(0);
    let checkpoints = store(&disk);
    let write = |height, base, bytes| {
        let mut fill =
            |out: &mut dyn io::Write| io::copy(&mut io::repeat(7).take(bytes), out).map(drop);
        checkpoints.write(1, height, base, &mut fill).unwrap();
    };
    let take = |payload: &mut Payload<'_>, part: PayloadKind<u64>| {
        let wanted = if matches!(part, PayloadKind::Base) { MIB } else { u64::MAX };
        io::copy(&mut payload.take(wanted), &mut io::sink())
    };
    write(10, None, 6 * MIB);
    checkpoints.read_at_most(1, 10, take).unwrap().checkpoint.unwrap();
    assert!(disk.evictions().is_empty(), "a full checkpoint stays cached");
    write(20, Some(10), 4 * MIB);
    checkpoints.read_at_most(1, 20, take).unwrap().checkpoint.unwrap();
    let [(from, bytes), newer] = disk.evictions()[..] else { panic!("{:?}", disk.evictions()) };
    assert!((MIB + 56..2 * MIB).contains(&from), "the part that was read stays cached");
    assert_eq!(from + bytes, disk.get(&path(1, 10)).unwrap().len() as u64);
    assert!(newer.0 == 0 && newer.1 > 4 * MIB);
}
