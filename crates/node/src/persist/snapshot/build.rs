//! Log compaction: folds final blocks into the previous snapshot to give the next one.
//!
//! It reads only the log, so it never delays execution, and a witness can do it too. The blocks'
//! rows are first sorted into one temporary file per partition, and then one partition at a time is
//! in memory. The result depends only on the chain, so all members build the same chunks.

use super::format::{
    CHUNK_LEAVES_MAX, ChunkRange, FORMAT, HISTORY_CHUNK_LEN, Manifest, StateChunk, StoredEntry,
    Version, partition_roots, tree_index,
};
use super::{
    InvalidSnapshot, Snapshot, SnapshotError, SnapshotFiles, append_chunks, io_error, remove_dir,
};
use crate::persist::blocks::{BlockReader, HistoryError};
use kanjo_consensus::entry::Content;
use kanjo_ledger::block::membership_proof;
use kanjo_proof::merkle;
use kanjo_proof::state::{Leaf, StateTree, leaf_group};
use kanjo_store::log::BlockLog;
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::record::{PARTITIONS, RowKey, TransactionRecord};
use kanjo_types::stored::Row;
use kanjo_types::{Genesis, Hash, Record, Table, codec};
use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::path::Path;
use std::sync::Arc;

/// Size above which a chunk of several rows is halved.
const CHUNK_BYTES_TARGET: usize = 1 << 20;
/// Size of the encoded chunks that are collected before they are written.
const PENDING_BYTES_MAX: usize = 4 << 20;
/// Number of header hashes that cost a snapshot about as much as one row.
const HASHES_PER_ROW: u64 = 16;

/// The rows of one partition by table, in slot order.
pub(super) type Tables = BTreeMap<Table, Vec<Version>>;

/// What one transaction, or the genesis, wrote to one partition: each record with the key of the
/// row that it retired.
type Change = (Option<TransactionRecord>, Vec<(Record, Option<RowKey>)>);

fn key_of(record: &Record) -> (Table, RowKey) {
    guaranteed(record.table_and_key(), "a decoded block and a verified chunk hold only rows")
}

/// How far the blocks after the newest snapshot have been counted.
pub(crate) struct Backlog {
    /// The last block counted.
    pub height: u64,
    /// Transactions and blocks since the snapshot.
    weight: u64,
}

impl Backlog {
    /// Starts counting after the snapshot at `height`, or after the genesis.
    pub(crate) fn after(height: u64) -> Self {
        Self { height, weight: 0 }
    }
}

/// The inputs of a snapshot.
pub(crate) struct Compaction<'a> {
    pub files: &'a SnapshotFiles,
    pub genesis: &'a Genesis,
    pub blocks: &'a BlockReader,
    pub previous: Option<&'a Snapshot>,
    pub is_stopping: &'a dyn Fn() -> bool,
}

impl Compaction<'_> {
    /// Counts the blocks older than `before_ms` until a snapshot is due, which takes at least
    /// `interval` transactions and blocks. Returns whether one is.
    pub(crate) fn count(
        &self,
        backlog: &mut Backlog,
        interval: u64,
        before_ms: u64,
    ) -> Result<bool, SnapshotError> {
        // Each snapshot rewrites the whole state, so a large one is rewritten less often.
        let size = |it: &Snapshot| it.manifest.rows() + it.height() / HASHES_PER_ROW;
        let due = interval.max(self.previous.map_or(0, size));
        while backlog.weight < due && backlog.height + 1 < self.blocks.next_height() {
            self.check_running()?;
            let header = self.blocks.signed_header(backlog.height + 1)?.header;
            if header.time_ms >= before_ms {
                break;
            }
            backlog.height += 1;
            backlog.weight += u64::from(header.transactions) + 1;
        }
        Ok(backlog.weight >= due)
    }

    /// Builds the snapshot at `height`, and checks its manifest against the certified header.
    pub(crate) fn build(&self, height: u64) -> Result<Snapshot, SnapshotError> {
        let dir = self.files.root().join("building");
        remove_dir(&dir)?;
        let built = self.build_in(&dir, height);
        // Delete the files of a failed attempt, which may be what has filled the disk.
        remove_dir(&dir)?;
        built?;
        let snapshot = self.files.open(height)?;
        let (rows, chunks) = (snapshot.manifest.rows(), snapshot.manifest.chunks());
        tracing::info!(height, rows, chunks, "built a snapshot");
        Ok(snapshot)
    }

    fn build_in(&self, dir: &Path, height: u64) -> Result<(), SnapshotError> {
        let scratch = StateTree::new();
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
            roots: partition_roots(&scratch),
            ranges: Vec::new(),
        };
        if let Some(Snapshot { manifest: previous, .. }) = self.previous {
            manifest.memberships.clone_from(&previous.memberships);
            manifest.voters = previous.voters.clone();
            manifest.transactions = previous.transactions;
        }
        let log = self.files.open_chunks(dir)?;
        let mut writer = ChunkWriter { log, pending: Vec::new(), manifest, scratch };
        self.split_changes(dir, &mut writer.manifest)?;
        for from in (0..height).step_by(HISTORY_CHUNK_LEN as usize) {
            let hashes = self.blocks.header_hashes(from..height.min(from + HISTORY_CHUNK_LEN))?;
            let leaves: Vec<Hash> = hashes.iter().copied().map(Hash).collect();
            writer.manifest.history.push(merkle::root(&leaves));
            writer.push(hashes.concat())?;
        }
        for partition in (0u16..).take(PARTITIONS) {
            self.check_running()?;
            let previous = self.previous.map(|previous| previous.partition(partition));
            let mut tables = previous.transpose()?.unwrap_or_default();
            let path = dir.join(format!("changes-{partition}"));
            apply_changes(&path, &mut tables).map_err(io_error(&path))?;
            for (table, rows) in &tables {
                writer.write_tree(*table, partition, rows)?;
            }
        }
        let ChunkWriter { mut log, pending, manifest, .. } = writer;
        append_chunks(&mut log, &pending)?;
        drop(log);
        manifest.verify(self.genesis)?;
        self.files.write(&dir.join("manifest"), &codec::to_bytes(&manifest))?;
        self.files.rename(dir, &self.files.path(height))
    }

    fn check_running(&self) -> Result<(), SnapshotError> {
        if (self.is_stopping)() { Err(SnapshotError::Stopping) } else { Ok(()) }
    }

    /// Writes the rows of the new blocks to one file per partition, and adds to `manifest` what
    /// else those blocks changed.
    fn split_changes(&self, dir: &Path, manifest: &mut Manifest) -> Result<(), SnapshotError> {
        let create = |at| File::create(dir.join(format!("changes-{at}"))).map(BufWriter::new);
        let files: io::Result<Vec<_>> = (0..PARTITIONS).map(create).collect();
        let mut files = files.map_err(io_error(dir))?;
        for height in self.previous.map_or(0, |it| it.height() + 1)..=manifest.height() {
            self.check_running()?;
            let block = self.blocks.read(height)?;
            manifest.transactions += u64::from(block.header.transactions);
            manifest.memberships.extend(membership_proof(&block));
            if block.entries.is_empty() && self.blocks.is_clustered() {
                let entry = self.blocks.entry(height)?;
                if matches!(entry.content(), Content::Voters(_)) {
                    manifest.voters = StoredEntry::of(&entry);
                }
            }
            write_change(&mut files, None, &block.genesis_rows).map_err(io_error(dir))?;
            for entry in &block.entries {
                // A joining member finds a row's location through this link.
                if entry.rows.iter().any(|row| row.record.transaction() != entry.hash) {
                    return Err(HistoryError::NoSuchVersion { height }.into());
                }
                write_change(&mut files, Some(&entry.record), &entry.rows)
                    .map_err(io_error(dir))?;
            }
        }
        files.iter_mut().try_for_each(Write::flush).map_err(io_error(dir))
    }
}

/// Appends a length-prefixed [`Change`] to the file of each partition that `rows` are in.
fn write_change(
    files: &mut [BufWriter<File>],
    transaction: Option<&TransactionRecord>,
    rows: &[Row],
) -> io::Result<()> {
    let mut by_partition: BTreeMap<u16, Vec<_>> = BTreeMap::new();
    for row in rows {
        let change = (&row.record, row.retired.as_ref().map(|retired| retired.key));
        by_partition.entry(key_of(&row.record).1.partition()).or_default().push(change);
    }
    for (partition, records) in by_partition {
        let file = guaranteed(files.get_mut(usize::from(partition)), "a partition has six bits");
        let bytes = codec::to_bytes(&(transaction, records));
        file.write_all(&bytes.len().to_ne_bytes())?;
        file.write_all(&bytes)?;
    }
    Ok(())
}

/// Applies the changes in the file at `path` and deletes it. A new row takes the slot of the row
/// that it retired, or else the next one.
fn apply_changes(path: &Path, tables: &mut Tables) -> io::Result<()> {
    let positions = tables.values().flat_map(|rows| rows.iter().enumerate());
    let mut positions: HashMap<_, _> =
        positions.map(|(at, row)| (key_of(&row.record), at)).collect();
    let (mut file, mut bytes) = (BufReader::new(File::open(path)?), Vec::new());
    while !file.fill_buf()?.is_empty() {
        let mut length = [0; size_of::<usize>()];
        file.read_exact(&mut length)?;
        bytes.clear();
        file.by_ref().take(usize::from_ne_bytes(length) as u64).read_to_end(&mut bytes)?;
        let (transaction, records): Change = codec::from_bytes(&bytes).map_err(io::Error::other)?;
        let transaction = transaction.map(Arc::new);
        for (record, retired) in records {
            let key = key_of(&record);
            let rows = tables.entry(key.0).or_default();
            let freed = retired.and_then(|retired| positions.remove(&(key.0, retired)));
            let at = *positions.entry(key).or_insert(freed.unwrap_or(rows.len()));
            let version = Version { record, transaction: transaction.clone() };
            match rows.get_mut(at) {
                Some(old) => *old = version,
                None => rows.push(version),
            }
        }
    }
    std::fs::remove_file(path)
}

/// Returns the leaves of a partition that holds `rows`, starting with the bound leaf.
fn leaves_of(rows: &[Version]) -> Vec<Leaf> {
    let hashes = Record::hashes(rows.iter().map(|row| &row.record));
    let keys = rows.iter().map(|row| key_of(&row.record).1);
    let mut sorted: Vec<RowKey> = keys.clone().collect();
    sorted.sort_unstable();
    let at = |position: usize| sorted.get(position).copied().unwrap_or(RowKey::MAX);
    let leaf = |(key, row)| Leaf { key, next: at(sorted.partition_point(|it| *it <= key)), row };
    std::iter::once(Leaf::bound(at(0))).chain(keys.zip(hashes).map(leaf)).collect()
}

/// Writes chunks in order, and records them in the manifest.
struct ChunkWriter {
    log: BlockLog,
    pending: Vec<Vec<u8>>,
    manifest: Manifest,
    scratch: StateTree,
}

impl ChunkWriter {
    fn push(&mut self, chunk: Vec<u8>) -> Result<(), SnapshotError> {
        self.pending.push(chunk);
        if self.pending.iter().map(Vec::len).sum::<usize>() < PENDING_BYTES_MAX {
            return Ok(());
        }
        append_chunks(&mut self.log, &std::mem::take(&mut self.pending))
    }

    fn write_tree(
        &mut self,
        table: Table,
        partition: u16,
        rows: &[Version],
    ) -> Result<(), SnapshotError> {
        let leaves = leaves_of(rows);
        self.scratch.load_partition(table, partition, leaves.iter().copied());
        let root = self.manifest.roots.get_mut(tree_index(table, partition));
        if let Some((root, built)) = root.zip(self.scratch.partition_root(table, partition)) {
            *root = built;
        }
        let mut first = 0;
        while first < leaves.len() {
            // The widest aligned subtree that starts here, halved until it is small enough.
            let mut width = 1 << (first | CHUNK_LEAVES_MAX as usize).trailing_zeros();
            let slot = narrow(first, "slots have 32 bits");
            let path = self.scratch.path(table, partition, slot, leaf_group(table, slot, &leaves));
            let siblings = path.ok_or(InvalidSnapshot::Manifest("a leaf has no path"))?.siblings;
            let (end, bytes) = loop {
                let end = leaves.len().min(first + width);
                let rows = rows.get(first.saturating_sub(1)..end - 1).unwrap_or_default();
                let bytes = encode(rows, leaves.get(first..end).unwrap_or_default(), &siblings);
                if bytes.len() <= CHUNK_BYTES_TARGET || width == 1 {
                    break (end, bytes);
                }
                width /= 2;
            };
            let count = narrow(end - first, "a chunk has few leaves");
            self.manifest.ranges.push(ChunkRange { partition, table, first: slot, count });
            self.push(bytes)?;
            first = end;
        }
        Ok(())
    }
}

fn encode(rows: &[Version], leaves: &[Leaf], siblings: &[Hash]) -> Vec<u8> {
    let transactions =
        rows.iter().filter_map(|row| Some((row.location(), row.transaction.as_ref()?)));
    let transactions: BTreeMap<_, _> = transactions.collect();
    codec::to_bytes(&StateChunk {
        records: rows.iter().map(|row| row.record.clone()).collect(),
        transactions: transactions.into_values().map(|it| (**it).clone()).collect(),
        next: leaves.iter().map(|leaf| leaf.next).collect(),
        siblings: siblings.to_vec(),
    })
}
