//! Reading a backup. Nothing is returned before its object has been authenticated.

use crate::format::{
    BLOCKS, Cipher, FileEntry, LEDGER, Manifest, NODES, chunk_name, manifests_dir, numbered,
};
use crate::target::Store;
use crate::{BackupError, BackupKey, Damage, Ledger, Record, RestoreKey, Target, Tip};
use kanjo_types::{ChainId, Hash};
use std::path::{Component, Path};
use zeroize::Zeroizing;

/// An open backup.
pub struct Backup {
    pub(crate) store: Store,
    pub(crate) cipher: Cipher,
    ledger: Ledger,
}

/// The newest manifest of one node.
pub struct NodeBackup {
    /// The node's directory in the backup, which follows from its keys.
    pub id: String,
    object: String,
    manifest: Manifest,
}

impl NodeBackup {
    /// Returns the node's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.manifest.name
    }

    /// Returns when the manifest was written, in milliseconds since 1970-01-01 UTC.
    #[must_use]
    pub fn time_ms(&self) -> u64 {
        self.manifest.time_ms
    }

    /// Returns the height below which the backup held all blocks then.
    #[must_use]
    pub fn next_height(&self) -> u64 {
        self.manifest.next_height
    }

    pub(crate) fn entries(&self, cipher: &Cipher) -> Result<Vec<FileEntry>, BackupError> {
        cipher.open(&self.object, &self.manifest.files)
    }
}

/// The files of one node.
pub struct NodeFiles<'a> {
    store: &'a Store,
    cipher: Cipher,
    entries: Vec<FileEntry>,
}

/// The content of one file, in chunks.
type Chunks<'a> = Box<dyn Iterator<Item = Result<Zeroizing<Vec<u8>>, BackupError>> + 'a>;

impl NodeFiles<'_> {
    /// Returns each file's path, which stays inside the data directory, and its content.
    pub fn iter(&self) -> impl Iterator<Item = (&Path, Chunks<'_>)> {
        self.entries.iter().map(move |entry| {
            let chunks = entry.chunks.iter().map(move |chunk| {
                let name = chunk_name(&self.cipher.id(), chunk);
                self.cipher.open::<Vec<u8>>(&name, &self.store.get(&name)?).map(Zeroizing::new)
            });
            (Path::new(&entry.path), Box::new(chunks) as Chunks<'_>)
        })
    }
}

impl Backup {
    /// Opens a backup, which must be of the ledger `expected` if that is given.
    ///
    /// # Errors
    /// Fails if there is no backup, or it has another key or ledger.
    pub fn open(
        target: &Target,
        key: &BackupKey,
        expected: Option<ChainId>,
    ) -> Result<Self, BackupError> {
        let store = Store::open(target, false)?;
        match store.get(LEDGER) {
            Err(BackupError::Damaged { damage: Damage::Missing, .. })
                if store.first(BLOCKS, 0)?.is_none() =>
            {
                Err(BackupError::NoBackup(target.to_string()))
            }
            object => Self::from_object(store, &object?, key, expected),
        }
    }

    pub(crate) fn from_object(
        store: Store,
        object: &[u8],
        key: &BackupKey,
        expected: Option<ChainId>,
    ) -> Result<Self, BackupError> {
        let ledger: Ledger = match Cipher::new(&key.shared, Hash::ZERO).open(LEDGER, object) {
            Err(BackupError::Damaged { damage: Damage::OtherKey, .. }) => {
                return Err(BackupError::WrongKey);
            }
            opened => opened?,
        };
        if let Some(expected) = expected.filter(|expected| *expected != ledger.chain) {
            return Err(BackupError::WrongLedger { found: ledger.chain, expected });
        }
        Ok(Self { store, cipher: Cipher::new(&key.shared, ledger.chain.0), ledger })
    }

    /// Returns the ledger.
    #[must_use]
    pub fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    pub(crate) fn segment(&self, first: u64) -> Result<Vec<Record>, BackupError> {
        let name = numbered(BLOCKS, first);
        let records: Vec<Record> = self.cipher.open(&name, &self.store.get(&name)?)?;
        let mut heights = records.iter().zip(first..=u64::MAX);
        if records.is_empty() || heights.any(|(record, height)| record.tip.height != height) {
            return Err(Damage::Malformed.of(&name));
        }
        Ok(records)
    }

    /// Returns the first height and the tip of the last segment, which may start near `hint`.
    pub(crate) fn last_segment(&self, hint: u64) -> Result<Option<(u64, Tip)>, BackupError> {
        let Some(first) = self.store.last(BLOCKS, hint, u64::MAX)? else { return Ok(None) };
        Ok(self.segment(first)?.last().map(|record| (first, record.tip)))
    }

    /// Returns the block at `height`, unless the backup starts later.
    ///
    /// # Errors
    /// Fails if its segment is unreadable, or the backup lacks that block.
    pub fn block(&self, height: u64) -> Result<Option<Tip>, BackupError> {
        let first = self.store.last(BLOCKS, height, height)?;
        let Some(records) = first.map(|it| self.segment(it)).transpose()? else { return Ok(None) };
        let tip = records.iter().map(|record| record.tip).find(|tip| tip.height == height);
        tip.ok_or(BackupError::MissingBlocks(height)).map(Some)
    }

    /// Returns the first height of the first segment that starts at `height` or later. It takes one
    /// request, and reads no object.
    ///
    /// # Errors
    /// Fails if the target cannot be listed.
    pub fn segment_from(&self, height: u64) -> Result<Option<u64>, BackupError> {
        self.store.first(BLOCKS, height)
    }

    /// Works like [`Self::tip`], with less effort if the newest block is near `height`.
    ///
    /// # Errors
    /// Fails if the last segment is unreadable.
    pub fn tip_near(&self, height: u64) -> Result<Option<Tip>, BackupError> {
        Ok(self.last_segment(height)?.map(|(_, tip)| tip))
    }

    /// Returns the newest block, without checking the earlier ones.
    ///
    /// # Errors
    /// Fails if the last segment is unreadable.
    pub fn tip(&self) -> Result<Option<Tip>, BackupError> {
        self.tip_near(0)
    }

    /// Passes the blocks to `visit` in order, from `first_height` until it returns `false`. That
    /// is the [first](Self::first_height) of the backup, or a later one.
    ///
    /// # Errors
    /// Fails if `visit` does, or at the first block that is damaged, missing or from another
    /// history. Blocks that a node's manifest shows to have existed count as missing.
    pub fn read_blocks<E: From<BackupError>>(
        &self,
        first_height: u64,
        mut visit: impl FnMut(Record) -> Result<bool, E>,
    ) -> Result<(), E> {
        // Read the manifests first: a concurrent writer adds blocks before it mentions them.
        let nodes = self.nodes()?.into_iter().flatten();
        let expected = nodes.map(|node| node.next_height()).max().unwrap_or(0).max(1);
        let (mut next, mut parent) = (first_height, (first_height == 0).then_some(Hash::ZERO));
        let start = match self.segment_from(first_height)? {
            Some(first) if first == first_height => first,
            _ => self.store.last(BLOCKS, first_height, first_height)?.unwrap_or(first_height),
        };
        for first in self.store.numbers(BLOCKS, start) {
            let first = first?;
            if first > next {
                return Err(BackupError::MissingBlocks(next).into());
            }
            let is_earlier = |record: &Record| first == start && record.tip.height < first_height;
            for record in self.segment(first)?.into_iter().skip_while(is_earlier) {
                if record.tip.height != next || parent.is_some_and(|it| it != record.parent) {
                    let damage = Damage::OtherHistory(record.tip.height);
                    return Err(damage.of(&numbered(BLOCKS, first)).into());
                }
                (next, parent) = (next + 1, Some(record.tip.header_hash));
                if !visit(record)? {
                    return Ok(());
                }
            }
        }
        if next < expected { Err(BackupError::MissingBlocks(next).into()) } else { Ok(()) }
    }

    /// Returns the blocks from `time_ms` on that are in undamaged objects, without checking that
    /// they form one history.
    ///
    /// # Errors
    /// Fails, also in an item, if the target does.
    pub fn intact_blocks_since(
        &self,
        time_ms: u64,
    ) -> Result<impl Iterator<Item = Result<Record, BackupError>>, BackupError> {
        let is_earlier = |first: u64| self.segment_time_ms(first).is_ok_and(|it| it < time_ms);
        // The time is recent, so the search goes back from the end, by steps that double.
        let (mut start, mut step) = (self.store.last(BLOCKS, 0, u64::MAX)?, 1_u64);
        while let Some(first) = start.filter(|it| !is_earlier(*it)) {
            let below = first.checked_sub(step);
            start = below.map(|it| self.store.last(BLOCKS, it, it)).transpose()?.flatten();
            step = step.saturating_mul(2);
        }
        let segments = self.store.numbers(BLOCKS, start.unwrap_or(0));
        let mut segments = segments.collect::<Result<Vec<_>, _>>()?;
        segments.drain(..segments.partition_point(|it| is_earlier(*it)).saturating_sub(1));
        let is_wanted = move |record: &Record| record.tip.time_ms >= time_ms;
        Ok(segments.into_iter().flat_map(move |first| match self.segment(first) {
            Ok(records) => records.into_iter().filter(is_wanted).map(Ok).collect(),
            Err(BackupError::Damaged { .. }) => Vec::new(),
            Err(error) => vec![Err(error)],
        }))
    }

    /// Returns the newest manifest of each node, or the reason why it is unreadable.
    ///
    /// # Errors
    /// Fails if the target cannot be listed.
    pub fn nodes(&self) -> Result<Vec<Result<NodeBackup, BackupError>>, BackupError> {
        let mut nodes = Vec::new();
        for id in self.store.directories(NODES)? {
            if let Some(sequence) = self.store.last(&manifests_dir(&id), 0, u64::MAX)? {
                nodes.push(self.node(id, sequence));
            }
        }
        Ok(nodes)
    }

    pub(crate) fn node(&self, id: String, sequence: u64) -> Result<NodeBackup, BackupError> {
        let object = numbered(&manifests_dir(&id), sequence);
        let manifest = self.cipher.open(&object, &self.store.get(&object)?)?;
        Ok(NodeBackup { id, object, manifest })
    }

    /// Decrypts the list of a node's files.
    ///
    /// # Errors
    /// Fails if another node wrote the manifest, or a path leaves the data directory.
    pub fn files(&self, node: &NodeBackup, key: &RestoreKey) -> Result<NodeFiles<'_>, BackupError> {
        let node_key = key.unwrap_node_key(&node.manifest.wrapped_key);
        let cipher = node_key.map(|node_key| Cipher::new(&node_key, self.ledger.chain.0));
        let cipher = cipher.filter(|cipher| cipher.id() == node.id);
        let cipher = cipher.ok_or_else(|| Damage::OtherKey.of(&node.object))?;
        let entries = node.entries(&cipher)?;
        let mut parts = entries.iter().flat_map(|entry| Path::new(&entry.path).components());
        if !parts.all(|part| matches!(part, Component::Normal(_))) {
            return Err(Damage::Malformed.of(&node.object));
        }
        Ok(NodeFiles { store: &self.store, cipher, entries })
    }
}
