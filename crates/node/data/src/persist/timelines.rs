//! `DIR/timelines.json`: the ledger's [restores](kanjo_api::timeline), with a checksum. The file
//! exists from the first restore on, and is backed up with the node's settings.
//!
//! # Invariants
//! - A restore is durable here before the node makes a block after it.

use kanjo_api::timeline::Timelines;
use kanjo_auth::files::write_private;
use kanjo_types::hash::{Tag, digest};
use kanjo_types::{Hash, codec};
use serde::{Deserialize, Serialize};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

#[derive(Serialize, Deserialize)]
struct Content {
    restores: Timelines,
    checksum: Hash,
}

fn checksum(timelines: &Timelines) -> Hash {
    digest(Tag(b"kanjo/timeline/1"), &[&codec::to_bytes(timelines)])
}

/// Returns the path of the list of restores in the data directory `dir`.
pub fn path(dir: &Path) -> PathBuf {
    dir.join("timelines.json")
}

/// Reads the timelines. Damage is an error of the kind [`ErrorKind::InvalidData`].
pub fn read(dir: &Path) -> io::Result<Timelines> {
    let content = match std::fs::read(path(dir)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Timelines::default()),
        read => serde_json::from_slice::<Content>(&read?).ok(),
    };
    let intact = content.filter(|it| it.checksum == checksum(&it.restores));
    let why = "the list of restores is damaged; take timelines.json from a restored backup";
    intact.map(|it| it.restores).ok_or_else(|| io::Error::new(ErrorKind::InvalidData, why))
}

/// Replaces the list of restores in the data directory `dir`.
pub fn write(dir: &Path, timelines: &Timelines) -> io::Result<()> {
    let content = Content { restores: timelines.clone(), checksum: checksum(timelines) };
    write_private(&path(dir), &serde_json::to_vec_pretty(&content)?).map_err(io::Error::other)
}

/// Starts a timeline after block `height` in the directory of a stopped node.
pub fn begin(dir: &Path, height: u64, now_ms: u64) -> io::Result<()> {
    let mut timelines = read(dir)?;
    timelines.begin(height, now_ms);
    write(dir, &timelines)
}

/// Starts a new timeline if the last restored block, with this height and time, is one that an
/// earlier restore had abandoned. That happens if the members kept their backup target after that
/// restore: it then holds their new list of timelines, but the old timeline's blocks.
pub fn end_later_than(dir: &Path, height: u64, time_ms: u64) -> io::Result<()> {
    let later = read(dir)?.0.into_iter().filter(|it| it.abandons(height, time_ms));
    later.map(|restore| restore.height).min().map_or(Ok(()), |height| begin(dir, height, 0))
}

/// Forgets the timelines that abandoned the last restored block, for a member that is restored
/// alone. If its peers are on one of them, it then
/// [notices](kanjo_replica::recovery::Recovery::abandoned_after).
pub fn forget_later_than(dir: &Path, height: u64, time_ms: u64) -> io::Result<()> {
    let mut timelines = read(dir)?;
    let forgotten = timelines.0.extract_if(.., |it| it.abandons(height, time_ms)).count();
    if forgotten > 0 { write(dir, &timelines) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeline_cannot_claim_older_blocks_and_a_changed_digit_is_damage() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        begin(dir, 30, 5_000).unwrap();
        for (height, time_ms, common) in
            [(40, 6_000, None), (30, 4_000, None), (40, 4_000, Some(30))]
        {
            end_later_than(dir, height, time_ms).unwrap();
            assert_eq!(read(dir).unwrap().common_height(5_000), common);
        }
        forget_later_than(dir, 40, 5_000).unwrap();
        assert_eq!(read(dir).unwrap().current(), 5_000);
        let text = std::fs::read_to_string(path(dir)).unwrap();
        std::fs::write(path(dir), text.replace(": 30", ": 31")).unwrap();
        assert_eq!(read(dir).unwrap_err().kind(), ErrorKind::InvalidData);
    }
}
