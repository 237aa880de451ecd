//! Retention: replacing old blocks by a base, and deleting old versions of a node's files.
//!
//! # Invariants
//! - A base has the height of the first block of a segment, and is written after its chunks.
//! - Readers start as early as they can. So a base that someone has added hides no blocks, and an
//!   interrupted deletion leaves a valid backup.

use crate::format::{
    BASES, BLOCKS, FileEntry, SNAPSHOTS, chunk_name, manifests_dir, numbered, purged_dir,
};
use crate::{Backup, BackupError, Damage, Writer};
use kanjo_types::Hash;
use std::collections::BTreeSet;

/// The limits within which [`Backup::next_base`] chooses. Times are in milliseconds.
#[derive(Debug, Clone, Copy)]
pub struct Expiry {
    /// Every time from this one on must remain restorable.
    pub keep_from_ms: u64,
    /// A block is restorable only if it is more than this much younger than the base.
    pub window_ms: u64,
    /// The least advance for which a new base is worth writing.
    pub step_ms: u64,
    /// The size of the segments that one base may replace. It always replaces at least one.
    pub bytes_max: u64,
}

fn snapshot_chunk(height: u64, number: u64) -> String {
    numbered(&numbered(SNAPSHOTS, height), number)
}

impl Backup {
    /// Returns the height of the first usable block: 0, or that of a base.
    ///
    /// # Errors
    /// Fails if the target cannot be listed.
    pub fn first_height(&self) -> Result<u64, BackupError> {
        let Some(first @ 1..) = self.store.first(BLOCKS, 0)? else { return Ok(0) };
        // Without a base for these blocks, reading reports the earlier ones as missing.
        let bases = self.store.numbers(BASES, 0).collect::<Result<Vec<_>, _>>()?;
        Ok(bases.iter().find(|base| **base >= first).or(bases.last()).copied().unwrap_or(0))
    }

    /// Returns the time of the block with which a segment starts, in milliseconds since 1970.
    ///
    /// # Errors
    /// Fails if there is no such segment, or it is damaged.
    pub fn segment_time_ms(&self, first: u64) -> Result<u64, BackupError> {
        Ok(self.segment(first)?.first().map_or(0, |record| record.tip.time_ms))
    }

    /// Returns the manifest of the base at `height`, or with `chunk` one of its chunks.
    ///
    /// # Errors
    /// Fails if the object is missing or damaged.
    pub fn read_base(&self, height: u64, chunk: Option<u64>) -> Result<Vec<u8>, BackupError> {
        let name = chunk.map_or_else(|| numbered(BASES, height), |it| snapshot_chunk(height, it));
        self.cipher.open(&name, &self.store.get(&name)?)
    }

    /// Stores a snapshot as the base at `height`. Another writer may have stored all or part of it.
    /// That one's manifest stays, since its certificates may have other votes.
    ///
    /// # Errors
    /// Fails if `chunks` or the target does, or if a stored chunk differs.
    pub fn write_base<E: From<BackupError>>(
        &self,
        height: u64,
        manifest: &[u8],
        chunks: impl Iterator<Item = Result<Vec<u8>, E>>,
    ) -> Result<(), E> {
        let create =
            |name: &str, bytes: &[u8]| self.store.create(name, &self.cipher.seal(name, &bytes)?);
        for (number, chunk) in (0..).zip(chunks) {
            let (name, chunk) = (snapshot_chunk(height, number), chunk?);
            if !create(&name, &chunk)? && self.read_base(height, Some(number))? != chunk {
                return Err(Damage::OtherHistory(height).of(&name).into());
            }
        }
        Ok(create(&numbered(BASES, height), manifest).map(drop)?)
    }

    /// Returns the height of the next base, if one is due.
    ///
    /// # Errors
    /// Fails if a segment is unreadable.
    pub fn next_base(&self, expiry: &Expiry) -> Result<Option<u64>, BackupError> {
        let first = self.first_height()?;
        let segments = self.store.sizes(BLOCKS, first)?;
        let last_before = |before_ms: u64| {
            let (mut rest, mut found) = (segments.as_slice(), None);
            while let (earlier, [(height, _), later @ ..]) = rest.split_at(rest.len() / 2) {
                match self.segment_time_ms(*height)? {
                    time_ms if time_ms < before_ms => {
                        (rest, found) = (later, Some((*height, time_ms)))
                    }
                    _ => rest = earlier,
                }
            }
            Ok::<_, BackupError>(found)
        };
        // After an idle period, the state at `keep_from_ms` is that of a much older block.
        let Some((_, kept_ms)) = last_before(expiry.keep_from_ms)? else { return Ok(None) };
        let base = last_before(kept_ms.saturating_sub(expiry.window_ms))?;
        let due_ms = self.segment_time_ms(first)?.saturating_add(expiry.step_ms);
        let Some((base, _)) = base.filter(|(_, time_ms)| *time_ms >= due_ms) else {
            return Ok(None);
        };
        let mut bytes = 0;
        let reached = segments.iter().find(|(height, size)| {
            bytes += size;
            *height == base || (*height > first && bytes > expiry.bytes_max)
        });
        Ok(reached.map(|(height, _)| *height).filter(|height| *height > first))
    }

    /// Deletes the blocks and bases below the base at `height`, which the caller has verified.
    ///
    /// # Errors
    /// Fails if the target does, for example without the permission to delete.
    pub fn delete_below(&self, height: u64) -> Result<(), BackupError> {
        let delete = |dir: &str, below: u64| {
            let is_old = |it: &Result<u64, _>| !it.as_ref().is_ok_and(|it| *it >= below);
            let mut old = self.store.numbers(dir, 0).take_while(is_old);
            old.try_for_each(|number| self.store.delete(&numbered(dir, number?)))
        };
        delete(BLOCKS, height)?;
        delete(BASES, height)?;
        let snapshots = self.store.directories(SNAPSHOTS)?;
        let mut old = snapshots.iter().filter_map(|it| it.parse().ok()).filter(|it| *it < height);
        old.try_for_each(|old| delete(&numbered(SNAPSHOTS, old), u64::MAX))
    }

    /// Fails unless the target permits deleting. Otherwise every attempt would add another base.
    ///
    /// # Errors
    /// Returns the target's refusal.
    pub fn check_deletable(&self) -> Result<(), BackupError> {
        // The genesis never has a base.
        self.store.delete(&numbered(BASES, 0))
    }
}

impl Writer {
    /// Deletes the versions of this node's files that were replaced before `before_ms`. The current
    /// version holds every line of the audit logs, so none of those is lost.
    ///
    /// # Errors
    /// Fails if a manifest is unreadable, or the target fails.
    pub fn expire_files(&self, before_ms: u64) -> Result<(), BackupError> {
        let manifests = manifests_dir(&self.node.id());
        self.delete_replaced("", 0, before_ms, |old| {
            self.backup.store.delete(&numbered(&manifests, old))
        })
    }

    /// Deletes the versions of the files under `prefix` that were replaced before `before_ms`, and
    /// keeps those of all other files. Every call must give the same prefix.
    ///
    /// # Errors
    /// Fails if a manifest is unreadable, or the target fails.
    pub fn purge_files(&self, prefix: &str, before_ms: u64) -> Result<(), BackupError> {
        let (store, marks) = (&self.backup.store, purged_dir(&self.node.id()));
        let earlier = store.numbers(&marks, 0).collect::<Result<Vec<_>, _>>()?;
        let mut next = None;
        self.delete_replaced(prefix, earlier.last().copied().unwrap_or(0), before_ms, |old| {
            next = Some(old + 1);
            Ok(())
        })?;
        let Some(next) = next else { return Ok(()) };
        let name = numbered(&marks, next);
        store.create(&name, &self.node.seal(&name, &next)?)?;
        // A target that refuses this has had nothing to purge, so that is no failure.
        let _ = earlier.iter().try_for_each(|mark| store.delete(&numbered(&marks, *mark)));
        Ok(())
    }

    /// Goes through the manifests from `first` on that were replaced before `before_ms`. For each,
    /// it deletes the chunks under `prefix` that neither the next nor the current one lists, and
    /// then calls `done`.
    fn delete_replaced(
        &self,
        prefix: &str,
        first: u64,
        before_ms: u64,
        mut done: impl FnMut(u64) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        let (store, id) = (&self.backup.store, self.node.id());
        let read = |sequence: &u64| {
            let node = self.backup.node(id.clone(), *sequence)?;
            Ok::<_, BackupError>((node.time_ms(), node.entries(&self.node)?))
        };
        let chunks = |entries: &[FileEntry], prefix: &str| -> BTreeSet<Hash> {
            let wanted = entries.iter().filter(|it| it.path.starts_with(prefix));
            wanted.flat_map(|it| &it.chunks).copied().collect()
        };
        let manifests = manifests_dir(&id);
        let mut sequences = store.numbers(&manifests, first);
        let Some(mut old) = sequences.next().transpose()? else { return Ok(()) };
        let newest = store.last(&manifests, old, u64::MAX)?.filter(|newest| *newest > old);
        let Some(newest) = newest else { return Ok(()) };
        let (current, mut entries) = (chunks(&read(&newest)?.1, ""), read(&old)?.1);
        for next in sequences {
            let next = next?;
            let (replaced_ms, later) = read(&next)?;
            if replaced_ms >= before_ms || next > newest {
                break;
            }
            let (listed, kept) = (chunks(&entries, prefix), chunks(&later, ""));
            for chunk in listed.difference(&kept).filter(|it| !current.contains(it)) {
                store.delete(&chunk_name(&id, chunk))?;
            }
            done(old)?;
            (old, entries) = (next, later);
        }
        Ok(())
    }
}
