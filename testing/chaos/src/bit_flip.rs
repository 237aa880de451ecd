//! Bit rot in the files of a running member.

use kanjo_store::disk::{Disk as _, RealDisk, SECTOR_BYTES};
use kanjo_store::faults::SeededRng;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// A bit that was flipped.
pub(crate) struct Flip {
    pub path: PathBuf,
    /// The damaged file, which stays open after it is replaced.
    pub file: File,
    /// Whether the log is so long that the scrubber finds the damage soon only after a restart.
    pub needs_restart: bool,
}

/// Flips one bit in a written sector of the Raft log or the certificates in `dir`, as the process
/// `pid` sees that directory. In a log of more than `segments_max` segments, the bit is in one of
/// the first of them.
pub(crate) fn flip(
    pid: u32,
    dir: &Path,
    segments_max: usize,
    rng: &mut SeededRng,
) -> io::Result<Flip> {
    // The directory may exist only in the member's mount namespace.
    let dir = PathBuf::from(format!("/proc/{pid}/root{}", std::path::absolute(dir)?.display()));
    let mut entries = RealDisk.list(&dir.join("log"))?;
    let mut certificates = RealDisk.list(&dir.join("certificates"))?;
    let has_pruned = entries.iter().any(|it| it.ends_with(".arc"));
    for names in [&mut entries, &mut certificates] {
        names.retain(|it| it.ends_with(".seg"));
    }
    if has_pruned && entries.len() > 1 {
        // The oldest segments may hold blocks that all members have pruned, so no copy exists.
        entries.remove(0);
        certificates.retain(|it| Some(it) >= entries.first());
    }
    let needs_restart = entries.len() > segments_max;
    entries.truncate(segments_max);
    let is_entry = rng.below(2) == 0 || certificates.is_empty() || needs_restart;
    let (log, names) = if is_entry { ("log", entries) } else { ("certificates", certificates) };
    let name = names.get(rng.below(names.len().max(1) as u64) as usize);
    let path = dir.join(log).join(name.ok_or(io::ErrorKind::NotFound)?);
    let file = File::options().read(true).write(true).open(&path)?;
    let bytes = std::fs::read(&path)?;
    // A written sector starts with a tag. Most of the first one, the header, is unused.
    let written = bytes.iter().step_by(SECTOR_BYTES).skip(1).take_while(|tag| **tag != 0).count();
    let offset = SECTOR_BYTES as u64 + rng.below((written * SECTOR_BYTES).max(1) as u64);
    let byte = bytes.get(offset as usize).ok_or(io::ErrorKind::UnexpectedEof)?;
    file.write_all_at(&[byte ^ (1 << rng.below(8))], offset)?;
    Ok(Flip { path, file, needs_restart })
}
