//! Log compaction: folds final blocks into the previous snapshot to give the next one.
//!
//! It reads only the log, so it never delays execution, and a witness can do it too. The blocks'
//! rows are first sorted into one temporary file per partition, and then one [tree](super::rows) at
//! a time is rewritten. The result depends only on the chain, so all members build the same chunks.

use super::format::{
    CHUNK_LEAVES_MAX, ChunkRange, FORMAT, HISTORY_CHUNK_LEN, Manifest, StoredEntry,
    partition_roots, tree_index,
};
use super::rows::{TreeRows, key_of};
use super::shared::SharedRecords;
use super::window::{Recent, WindowWriter};
use super::{
    InvalidSnapshot, Snapshot, SnapshotError, SnapshotFiles, append_chunks, io_error, remove_dir,
};
use crate::persist::blocks::{BlockReader, HistoryError};
use kanjo_consensus::entry::Content;
use kanjo_ledger::block::membership_proof;
use kanjo_proof::state::StateTree;
use kanjo_proof::{merkle, runs};
use kanjo_store::log::BlockLog;
use kanjo_store::state::TemporaryStore;
use kanjo_types::invariant::guaranteed;
use kanjo_types::record::{PARTITIONS, RowKey, TransactionRecord};
use kanjo_types::stored::Row;
use kanjo_types::{Genesis, Hash, Membership, Record, Table, codec};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::path::Path;
use std::time::{Duration, Instant};

/// Size above which a chunk of several rows is halved.
const CHUNK_BYTES_TARGET: usize = 1 << 20;
/// Size of the encoded chunks that are collected before they are written.
const PENDING_BYTES_MAX: usize = 4 << 20;
/// Number of header hashes that cost a snapshot about as much as one row.
const HASHES_PER_ROW: u64 = 16;
/// The ledger time after which even a large state gets another snapshot: four weeks.
const SNAPSHOT_AGE_MS_MAX: u64 = 28 * 86_400_000;

/// Interval at which a long build reports its progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// What one transaction, or the genesis, wrote to one tree under a protocol version: each record
/// with the key of the row that it retired. A shared transaction's own record is left out.
type Change = (Option<TransactionRecord>, u8, Vec<(Record, Option<RowKey>)>);

/// The state tree of one table in one partition. They sort by partition, as in a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TreeId {
    partition: u16,
    table: Table,
}

impl TreeId {
    fn of(range: &ChunkRange) -> Self {
        Self { partition: range.partition, table: range.table }
    }

    /// Returns its position among the roots of a manifest.
    fn index(self) -> usize {
        tree_index(self.table, self.partition)
    }
}

type Trees = BTreeSet<TreeId>;

/// How far the blocks after the newest snapshot have been counted.
pub struct Backlog {
    /// The last block counted.
    pub height: u64,
    /// Transactions and blocks since the snapshot.
    weight: u64,
    /// The time of the last block counted.
    time_ms: u64,
}

impl Backlog {
    /// Starts counting after the snapshot at `height`, or after the genesis.
    pub fn after(height: u64) -> Self {
        Self { height, weight: 0, time_ms: 0 }
    }
}

/// The inputs of a snapshot.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct Compaction<'a> {
    pub files: &'a SnapshotFiles,
    pub genesis: &'a Genesis,
    pub blocks: &'a BlockReader,
    pub previous: Option<&'a Snapshot>,
    pub is_stopping: &'a dyn Fn() -> bool,
}

impl Compaction<'_> {
    /// Counts the blocks older than `before_ms` until a snapshot is due, which takes at least
    /// `interval` transactions and blocks. Returns whether one is.
    pub fn count(
        &self,
        backlog: &mut Backlog,
        interval: u64,
        before_ms: u64,
    ) -> Result<bool, SnapshotError> {
        // Each snapshot rewrites the whole state, so a large one is rewritten less often.
        let size = |it: &Snapshot| it.manifest.rows() + it.height() / HASHES_PER_ROW;
        // Each order number adds a row, so by size alone the intervals would double for ever, and
        // most of the log could never be pruned.
        let is_outdated = |it: &Snapshot, backlog: &Backlog| {
            backlog.weight >= size(it)
                || backlog.time_ms.saturating_sub(it.manifest.at.header.time_ms)
                    >= SNAPSHOT_AGE_MS_MAX
        };
        let is_due = |backlog: &Backlog| {
            backlog.weight >= interval && self.previous.is_none_or(|it| is_outdated(it, backlog))
        };
        while !is_due(backlog) && backlog.height + 1 < self.blocks.next_height() {
            self.check_running()?;
            let header = self.blocks.signed_header(backlog.height + 1)?.header;
            if header.time_ms >= before_ms {
                break;
            }
            backlog.height += 1;
            backlog.time_ms = header.time_ms;
            backlog.weight += u64::from(header.transactions) + 1;
        }
        Ok(is_due(backlog))
    }

    /// Builds the snapshot at `height`, and checks its manifest against the certified header.
    pub fn build(&self, height: u64) -> Result<Snapshot, SnapshotError> {
        let dir = self.files.root().join("building");
        remove_dir(&dir)?;
        let built = self.build_in(&dir, height);
        // Delete the files of a failed attempt, which may be what has filled the disk.
        remove_dir(&dir)?;
        built?;
        let snapshot = self.files.open(height)?;
        let rows = snapshot.manifest.rows();
        let chunks = snapshot.manifest.chunks();
        tracing::info!(height, rows, chunks, "built a snapshot");
        Ok(snapshot)
    }

    fn build_in(&self, dir: &Path, height: u64) -> Result<(), SnapshotError> {
        let mut manifest = Manifest {
            format: FORMAT,
            at: self.blocks.signed_header(height)?,
            genesis: match self.previous {
                Some(previous) => previous.manifest.genesis.clone(),
                None => self.blocks.signed_header(0)?,
            },
            memberships: Vec::new(),
            voters: StoredEntry { height: 0, bytes: Vec::new() },
            transactions: 0,
            history: Vec::new(),
            roots: partition_roots(&StateTree::new()),
            ranges: Vec::new(),
            shared: Vec::new(),
        };
        if let Some(Snapshot { manifest: previous, .. }) = self.previous {
            manifest.memberships.clone_from(&previous.memberships);
            manifest.voters = previous.voters.clone();
            manifest.transactions = previous.transactions;
        }
        self.files.check_space(0)?;
        let log = self.files.open_chunks(dir)?;
        let mut shared = SharedRecords::create(dir, self.previous)?;
        let mut writer = ChunkWriter { files: self.files, log, pending: Vec::new(), manifest };
        let changed = self.split_changes(dir, &mut writer.manifest, &mut shared)?;
        for from in (0..height).step_by(HISTORY_CHUNK_LEN as usize) {
            let hashes = self.blocks.header_hashes(from..height.min(from + HISTORY_CHUNK_LEN))?;
            let leaves: Vec<Hash> = hashes.iter().copied().map(Hash).collect();
            writer.manifest.history.push(merkle::root(&leaves));
            writer.push(hashes.concat())?;
        }
        let earlier = self.previous.iter().flat_map(|it| &it.manifest.ranges);
        let trees: Trees = earlier.map(TreeId::of).chain(changed.clone()).collect();
        let mut report_at = Instant::now() + PROGRESS_INTERVAL;
        for (done, tree) in trees.iter().enumerate() {
            self.check_running()?;
            match self.previous.filter(|_| !changed.contains(tree)) {
                Some(previous) => writer.copy_tree(previous, *tree, &mut shared)?,
                None => {
                    let storage = TemporaryStore::storage(dir, self.files.memory_bytes);
                    let rows = || self.rows_of(dir, *tree, TreeRows::new(&storage));
                    storage.guard(|| {
                        writer.write_tree(*tree, rows()?, &mut shared, self.is_stopping)
                    })??;
                }
            }
            if Instant::now() >= report_at {
                report_at = Instant::now() + PROGRESS_INTERVAL;
                tracing::info!(height, done, trees = trees.len(), "building a snapshot");
            }
        }
        (0..PARTITIONS)
            .try_for_each(|it| std::fs::remove_file(changes_path(dir, it)))
            .map_err(io_error(dir))?;
        shared.finish(|summary, record| {
            writer.manifest.shared.push(summary);
            writer.push(record)
        })?;
        writer.write_pending()?;
        let ChunkWriter { log, manifest, .. } = writer;
        drop(log);
        manifest.verify(self.genesis)?;
        self.files.write(&dir.join("manifest"), &codec::to_bytes(&manifest))?;
        self.files.rename(dir, &self.files.path(height))
    }

    fn check_running(&self) -> Result<(), SnapshotError> {
        if (self.is_stopping)() { Err(SnapshotError::Stopping) } else { Ok(()) }
    }

    /// Fills `rows` with those of one tree: the previous snapshot's, and then the changes.
    fn rows_of(
        &self,
        dir: &Path,
        tree: TreeId,
        mut rows: TreeRows,
    ) -> Result<TreeRows, SnapshotError> {
        if let Some(previous) = self.previous {
            for (number, _) in chunks_of(previous, tree) {
                self.check_running()?;
                self.files.check_space(0)?;
                let versions = previous.linked_versions(number)?;
                versions.into_iter().for_each(|(version, next)| rows.carry_over(version, next));
            }
        }
        let path = changes_path(dir, tree.partition.into());
        let mut file = BufReader::new(File::open(&path).map_err(io_error(&path))?);
        while let Some((by, protocol, records)) =
            read_change(&mut file, tree.table).map_err(io_error(&path))?
        {
            self.check_running()?;
            self.files.check_space(0)?;
            for (record, retired) in records {
                match runs::is_unlinked(tree.table, protocol) {
                    true => rows.append(record, by.as_ref()),
                    false => rows.put(record, retired, by.as_ref()),
                }
            }
        }
        Ok(rows)
    }

    /// Writes the rows of the new blocks to one file per partition, and adds to `manifest` what
    /// else those blocks changed. Returns the trees that they changed.
    fn split_changes(
        &self,
        dir: &Path,
        manifest: &mut Manifest,
        shared: &mut SharedRecords<'_>,
    ) -> Result<Trees, SnapshotError> {
        let create = |at| File::create(changes_path(dir, at)).map(BufWriter::new);
        let files: io::Result<Vec<_>> = (0..PARTITIONS).map(create).collect();
        let (files, protocol) =
            (files.map_err(io_error(dir))?, Membership::from_genesis(self.genesis).protocol);
        let mut changes = Changes { files, trees: Trees::new(), protocol };
        let mut window = None;
        if !self.blocks.is_clustered() {
            let Self { files, genesis, blocks, previous, .. } = *self;
            let recent = Recent { files, genesis, blocks, time_ms: blocks.tip_time_ms()? };
            window = WindowWriter::begin(recent, dir, previous)?;
        }
        for height in self.previous.map_or(0, |it| it.height() + 1)..=manifest.height() {
            self.check_running()?;
            self.files.check_space(0)?;
            let block = self.blocks.read(height)?;
            manifest.transactions += u64::from(block.header.transactions);
            manifest.memberships.last().inspect(|it| changes.protocol = it.membership.protocol);
            manifest.memberships.extend(membership_proof(&block));
            if block.entries.is_empty() && self.blocks.is_clustered() {
                let entry = self.blocks.entry(height)?;
                if matches!(entry.content(), Content::Voters(_)) {
                    manifest.voters = StoredEntry::of(&entry);
                }
            }
            window.as_mut().map(|window| window.add(&block)).transpose()?;
            changes.write(None, &block.genesis_rows).map_err(io_error(dir))?;
            for entry in &block.entries {
                // A joining member finds a row's location through this link.
                if entry.rows.iter().any(|row| row.record.transaction() != entry.hash) {
                    return Err(HistoryError::NoSuchVersion { height }.into());
                }
                let is_shared = entry.rows.len() > 1 && shared.add(&entry.record, entry.hash)?;
                let record = (!is_shared).then_some(&entry.record);
                changes.write(record, &entry.rows).map_err(io_error(dir))?;
            }
        }
        window.map(WindowWriter::finish).transpose()?;
        changes.files.iter_mut().try_for_each(Write::flush).map_err(io_error(dir))?;
        Ok(changes.trees)
    }
}

fn changes_path(dir: &Path, partition: usize) -> std::path::PathBuf {
    dir.join(format!("changes-{partition}"))
}

/// Returns the chunks of one tree, with their numbers.
fn chunks_of(snapshot: &Snapshot, tree: TreeId) -> impl Iterator<Item = (u64, &ChunkRange)> {
    snapshot.manifest.numbered_ranges().filter(move |(_, it)| TreeId::of(it) == tree)
}

/// The files of changes, by partition, and the trees that they concern.
struct Changes {
    files: Vec<BufWriter<File>>,
    trees: Trees,
    /// The protocol version of the current block.
    protocol: u8,
}

impl Changes {
    /// Appends a [`Change`], after its table and its length, for each tree that `rows` are in.
    fn write(&mut self, transaction: Option<&TransactionRecord>, rows: &[Row]) -> io::Result<()> {
        let mut by_tree: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for row in rows {
            let (table, key) = key_of(&row.record);
            let change = (&row.record, row.retired.as_ref().map(|retired| retired.key));
            by_tree.entry((key.partition(), table)).or_default().push(change);
        }
        for ((partition, table), records) in by_tree {
            self.trees.insert(TreeId { partition, table });
            let file = self.files.get_mut(usize::from(partition));
            let file = guaranteed(file, "a partition has six bits");
            let bytes = codec::to_bytes(&(transaction, self.protocol, records));
            file.write_all(&[table as u8])?;
            file.write_all(&(bytes.len() as u64).to_le_bytes())?;
            file.write_all(&bytes)?;
        }
        Ok(())
    }
}

/// Reads the next change of `table` from a partition's file.
fn read_change(file: &mut BufReader<File>, table: Table) -> io::Result<Option<Change>> {
    while !file.fill_buf()?.is_empty() {
        let mut head = [0; 9];
        file.read_exact(&mut head)?;
        let [of, length @ ..] = head;
        let length = u64::from_le_bytes(length);
        if of == table as u8 {
            let mut bytes = Vec::new();
            file.by_ref().take(length).read_to_end(&mut bytes)?;
            return codec::from_bytes(&bytes).map(Some).map_err(io::Error::other);
        }
        file.seek_relative(length.cast_signed())?;
    }
    Ok(None)
}

/// Writes chunks in order, and records them in the manifest.
struct ChunkWriter<'a> {
    files: &'a SnapshotFiles,
    log: BlockLog,
    pending: Vec<Vec<u8>>,
    manifest: Manifest,
}

impl ChunkWriter<'_> {
    fn push(&mut self, chunk: Vec<u8>) -> Result<(), SnapshotError> {
        self.pending.push(chunk);
        if self.pending.iter().map(Vec::len).sum::<usize>() < PENDING_BYTES_MAX {
            return Ok(());
        }
        self.write_pending()
    }

    fn write_pending(&mut self) -> Result<(), SnapshotError> {
        self.files.check_space(self.pending.iter().map(Vec::len).sum())?;
        append_chunks(&mut self.log, &std::mem::take(&mut self.pending))
    }

    fn set_root(&mut self, tree: TreeId, new: Option<Hash>) {
        if let Some((root, new)) = self.manifest.roots.get_mut(tree.index()).zip(new) {
            *root = new;
        }
    }

    /// Copies a tree that has not changed.
    fn copy_tree(
        &mut self,
        previous: &Snapshot,
        tree: TreeId,
        shared: &mut SharedRecords<'_>,
    ) -> Result<(), SnapshotError> {
        self.set_root(tree, previous.manifest.roots.get(tree.index()).copied());
        for (number, range) in chunks_of(previous, tree) {
            self.manifest.ranges.push(*range);
            let bytes = previous.chunk(number)?;
            shared.note_rows(&bytes)?;
            self.push(bytes)?;
        }
        Ok(())
    }

    fn write_tree(
        &mut self,
        tree: TreeId,
        mut rows: TreeRows,
        shared: &mut SharedRecords<'_>,
        is_stopping: &dyn Fn() -> bool,
    ) -> Result<(), SnapshotError> {
        let TreeId { partition, table } = tree;
        rows.hash(table, partition);
        self.set_root(tree, rows.trees.partition_root(table, partition));
        let mut first = 0;
        while first < rows.leaves() {
            if is_stopping() {
                return Err(SnapshotError::Stopping);
            }
            let path = rows.trees.path(table, partition, first);
            let siblings = path.ok_or(InvalidSnapshot::Manifest("a leaf has no path"))?.siblings;
            // The widest aligned subtree that starts here, halved until it is small enough.
            let chunk = (0..=(first | CHUNK_LEAVES_MAX).trailing_zeros()).rev().find_map(|level| {
                let end = rows.leaves().min(first + (1 << level));
                Some((end, rows.encode(first..end, &siblings, CHUNK_BYTES_TARGET)?))
            });
            let (end, bytes) = guaranteed(chunk, "a single leaf is always encoded");
            self.manifest.ranges.push(ChunkRange { partition, table, first, count: end - first });
            shared.note_rows(&bytes)?;
            self.push(bytes)?;
            first = end;
        }
        Ok(())
    }
}
