//! Extending a backup with a node's blocks and files.

use crate::carryover::carried_over;
use crate::format::{
    BLOCKS, Cipher, FileEntry, LEDGER, Manifest, START, chunk_name, manifests_dir, numbered,
};
use crate::target::Store;
use crate::{Backup, BackupError, BackupKey, Ledger, Record, Target, Tip};
use kanjo_types::Hash;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// A segment is closed when its blocks reach this size.
const SEGMENT_BYTES: usize = 8 << 20;
/// Size of a file's chunks.
const CHUNK_BYTES: usize = 1 << 20;
/// Size of the chunks of a file's remainder, so that an append to a log uploads little.
const TAIL_CHUNK_BYTES: usize = 32 << 10;

/// A node's final blocks.
pub trait Source {
    /// Returns the height after the last block.
    fn next_height(&self) -> u64;

    /// Reads one height.
    ///
    /// # Errors
    /// Returns [`BackupError::Pruned`] or [`BackupError::Source`].
    fn record(&self, height: u64) -> Result<Record, BackupError>;

    /// Returns the height at which a new backup starts: 0, or that of a stored
    /// [base](Backup::write_base).
    fn first_height(&self) -> u64 {
        0
    }
}

/// Files to store, by their paths in a restored directory.
pub type FileList = BTreeMap<String, PathBuf>;

/// A file's inode, size and change time.
type FileVersion = (u64, u64, i64, i64);

/// One node's connection to a backup. After an error, open a new one.
pub struct Writer {
    /// The backup.
    pub backup: Backup,
    name: String,
    pub(crate) node: Cipher,
    wrapped_key: Vec<u8>,
    /// The first height and the tip of the last segment.
    last_segment: Option<(u64, Tip)>,
    /// The last earlier block that was found in the backup, so that it is not fetched again.
    compared: Option<Tip>,
    /// The sequence number of this node's newest known manifest.
    sequence: Option<u64>,
    /// The chunks that this writer has seen in the backup. A manifest is no evidence of them, so
    /// that a new writer replaces those that have been deleted.
    chunks: BTreeSet<Hash>,
    /// The chunks of the files that have been read, so that old audit logs are read only once.
    cache: BTreeMap<String, (FileVersion, Vec<Hash>)>,
    /// Bytes of the objects that this writer has created.
    pub bytes_written: u64,
}

impl Writer {
    /// Opens or creates the backup of `ledger`. Only the node `name` knows `node_secret`.
    ///
    /// # Errors
    /// Fails if the target is unusable, or holds a backup of another ledger or with another key.
    pub fn open(
        target: &Target,
        key: &BackupKey,
        ledger: &Ledger,
        name: &str,
        node_secret: &[u8],
    ) -> Result<Self, BackupError> {
        let store = Store::open(target, true)?;
        let object = match store.get(LEDGER) {
            Err(BackupError::Damaged { damage: crate::Damage::Missing, .. })
                if store.first(BLOCKS, 0)?.is_none() || store.get(LEDGER).is_ok() =>
            {
                store
                    .create(LEDGER, &Cipher::new(&key.shared, Hash::ZERO).seal(LEDGER, ledger)?)?;
                store.get(LEDGER)?
            }
            found => found?,
        };
        let backup = Backup::from_object(store, &object, key, Some(ledger.chain))?;
        // Writing the same bytes again is harmless even on a server that fails this probe.
        if backup.store.create(LEDGER, &object)? {
            return Err(BackupError::NoConditionalWrites);
        }
        let node_key = key.node_key(node_secret);
        Ok(Self {
            backup,
            name: name.to_owned(),
            node: Cipher::new(&node_key, ledger.chain.0),
            wrapped_key: key.wrap(&node_key)?,
            last_segment: None,
            compared: None,
            sequence: None,
            chunks: BTreeSet::new(),
            cache: BTreeMap::new(),
            bytes_written: 0,
        })
    }

    /// Returns the newest block that the backup is known to hold.
    #[must_use]
    pub fn tip(&self) -> Option<Tip> {
        self.last_segment.map(|(_, tip)| tip)
    }

    /// Returns the height after [`Self::tip`].
    #[must_use]
    pub fn next_height(&self) -> u64 {
        self.tip().map_or(0, |tip| tip.height.saturating_add(1))
    }

    /// Finds the blocks that other writers have added.
    ///
    /// # Errors
    /// Fails if the last segment is unreadable or has disappeared.
    pub fn refresh(&mut self) -> Result<(), BackupError> {
        let known = self.last_segment.map(|(first, _)| first);
        self.last_segment = self.backup.last_segment(known.unwrap_or(0))?;
        match known.filter(|_| self.last_segment.map(|(first, _)| first) < known) {
            Some(first) => Err(BackupError::MissingBlocks(first)),
            None => Ok(()),
        }
    }

    fn create(&mut self, name: &str, object: &[u8]) -> Result<bool, BackupError> {
        let is_new = self.backup.store.create(name, object)?;
        self.bytes_written += if is_new { object.len() as u64 } else { 0 };
        Ok(is_new)
    }

    /// Adds the blocks that the backup lacks. Calls `progress` with each new end of the backup.
    ///
    /// # Errors
    /// Fails if `source` holds another history or lacks a block. Earlier segments stay valid.
    pub fn write_blocks(
        &mut self,
        source: &dyn Source,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(), BackupError> {
        while self.next_height() < source.next_height() {
            let first = if self.tip().is_some() { self.next_height() } else { self.start(source)? };
            if first >= source.next_height() {
                break;
            }
            let (mut records, mut bytes, mut tip) = (Vec::new(), 0, self.tip());
            for height in first..source.next_height() {
                let record = source.record(height)?;
                if tip.is_some_and(|tip| tip.header_hash != record.parent) {
                    return Err(BackupError::Diverged(height.saturating_sub(1)));
                }
                bytes += record.entry.len() + record.certificate.as_ref().map_or(0, Vec::len);
                tip = Some(record.tip);
                records.push(record);
                if bytes >= SEGMENT_BYTES {
                    break;
                }
            }
            let name = numbered(BLOCKS, first);
            if self.create(&name, &self.backup.cipher.seal(&name, &records)?)? {
                self.last_segment = tip.map(|tip| (first, tip));
            } else {
                // Another writer was faster.
                self.refresh()?;
                if self.next_height() <= first {
                    return Err(BackupError::MissingBlocks(first));
                }
            }
            progress(self.next_height());
        }
        self.compare(source)
    }

    /// Agrees with other writers on the first height of a new backup, or their segments could
    /// overlap.
    fn start(&mut self, source: &dyn Source) -> Result<u64, BackupError> {
        let first = source.first_height();
        // A node that lacks the block must not commit the others to it.
        source.record(first)?;
        self.create(START, &self.backup.cipher.seal(START, &first)?)?;
        self.backup.cipher.open(START, &self.backup.store.get(START)?)
    }

    /// Compares the newest block that both sides have. A node on another history may stay behind
    /// the backup for long, and none of its blocks are stored meanwhile.
    fn compare(&mut self, source: &dyn Source) -> Result<(), BackupError> {
        let newest = source.next_height().checked_sub(1);
        let Some(((_, tip), newest)) = self.last_segment.zip(newest) else { return Ok(()) };
        let height = newest.min(tip.height);
        let own = match source.record(height) {
            Err(BackupError::Pruned(_)) => return Ok(()),
            record => record?.tip,
        };
        if own != tip && self.compared != Some(own) {
            if self.backup.block(height)?.is_some_and(|stored| stored != own) {
                return Err(BackupError::Diverged(height));
            }
            self.compared = Some(own);
        }
        Ok(())
    }

    /// Stores the files that `list` names as this node's current ones. Writes nothing if neither
    /// they nor the end of the backup have changed.
    ///
    /// # Errors
    /// Fails if a file or the target does; the previous manifest stays current.
    pub fn write_files(
        &mut self,
        list: &dyn Fn() -> Result<FileList, BackupError>,
        now_ms: u64,
    ) -> Result<(), BackupError> {
        let manifests = manifests_dir(&self.node.id());
        // Read the files after the newest manifest, so that older content never supersedes newer.
        let newest = self.backup.store.last(&manifests, self.sequence.unwrap_or(0), u64::MAX)?;
        if let Some(known) = self.sequence.filter(|known| newest < Some(*known)) {
            return Err(crate::Damage::Missing.of(&numbered(&manifests, known)));
        }
        let mut previous = None;
        if let Some(sequence) = newest {
            let node = self.backup.node(self.node.id(), sequence)?;
            previous = Some((node.entries(&self.node)?, node.next_height()));
            self.sequence = newest;
        }
        let listed = previous.iter().flat_map(|it| &it.0).flat_map(|entry| &entry.chunks);
        let (listed, mut entries) = (listed.copied().collect(), Vec::new());
        for (path, file) in list()? {
            if let Some(chunks) = self.write_file(&file, &path, &listed)? {
                entries.push(FileEntry { path, chunks });
            }
        }
        self.chunks = entries.iter().flat_map(|entry| &entry.chunks).copied().collect();
        if let Some((sequence, (previous, _))) = newest.zip(previous.as_ref()) {
            let kept = carried_over(sequence, previous, &entries, &|id| self.read_chunk(id))?;
            entries.extend(kept);
            // Writers with different home directories then agree that nothing has changed.
            entries.sort_by(|a, b| a.path.cmp(&b.path));
        }
        // A manifest never forgets blocks, or it would hide their deletion.
        let next_height = self.next_height().max(previous.as_ref().map_or(0, |it| it.1));
        if previous.is_some_and(|it| it.0 == entries && it.1 == next_height) {
            return Ok(());
        }
        let sequence = newest.map_or(0, |newest| newest.saturating_add(1));
        let name = numbered(&manifests, sequence);
        let manifest = Manifest {
            name: self.name.clone(),
            time_ms: now_ms,
            next_height,
            wrapped_key: self.wrapped_key.clone(),
            files: self.node.seal(&name, &entries)?,
        };
        if self.create(&name, &self.backup.cipher.seal(&name, &manifest)?)? {
            self.sequence = Some(sequence);
            return Ok(());
        }
        // Another writer of this node was faster, but may have read the files earlier.
        if self.backup.store.first(&manifests, sequence)?.is_none() {
            return Err(crate::Damage::Missing.of(&name));
        }
        self.write_files(list, now_ms)
    }

    /// Returns whether the backup holds files of this node.
    ///
    /// # Errors
    /// Fails if the target cannot be listed.
    pub fn has_files(&self) -> Result<bool, BackupError> {
        Ok(self.backup.store.first(&manifests_dir(&self.node.id()), 0)?.is_some())
    }

    fn read_chunk(&self, id: &Hash) -> Result<Vec<u8>, BackupError> {
        let object = chunk_name(&self.node.id(), id);
        self.node.open(&object, &self.backup.store.get(&object)?)
    }

    /// Uploads the new chunks of a file. Returns `None` if it has been removed. The chunks that
    /// the previous manifest has `listed` were read back then.
    fn write_file(
        &mut self,
        path: &Path,
        name: &str,
        listed: &BTreeSet<Hash>,
    ) -> Result<Option<Vec<Hash>>, BackupError> {
        let file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(BackupError::io(path))?,
        };
        let about = file.metadata().map_err(BackupError::io(path))?;
        let version = (about.ino(), about.size(), about.ctime(), about.ctime_nsec());
        if let Some((_, chunks)) = self.cache.get(name).filter(|(known, _)| *known == version) {
            return Ok(Some(chunks.clone()));
        }
        let (mut rest, mut chunks) = (file.take(about.size()), Vec::new());
        while rest.limit() > 0 {
            let size =
                if rest.limit() < CHUNK_BYTES as u64 { TAIL_CHUNK_BYTES } else { CHUNK_BYTES };
            let mut content = Zeroizing::new(Vec::with_capacity(size));
            let read = rest.by_ref().take(size as u64).read_to_end(&mut content);
            if read.map_err(BackupError::io(path))? == 0 {
                break;
            }
            let id = self.node.chunk_id(&content);
            if !self.chunks.contains(&id) {
                let object = chunk_name(&self.node.id(), &id);
                let is_there = listed.contains(&id) && self.backup.store.contains(&object)?;
                if !is_there && !self.create(&object, &self.node.seal(&object, &*content)?)? {
                    self.read_chunk(&id)?;
                }
                self.chunks.insert(id);
            }
            chunks.push(id);
        }
        self.cache.insert(name.to_owned(), (version, chunks.clone()));
        Ok(Some(chunks))
    }
}
