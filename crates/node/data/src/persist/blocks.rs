//! Block reader over both storage layouts.
//!
//! A single-node ledger stores header, certificate and body together in its block log. In a cluster
//! the log is the Raft log: an entry is written before anyone votes, and may hold no block or a
//! void one. The certificate log then determines the header at each height, and the genesis block
//! has a log of its own. A block that those logs lack, or that is damaged there, comes from the
//! member's [`History`].

use crate::persist::data;
use kanjo_consensus::entry::{Content, Entry};
use kanjo_proof::light_client::SignedHeader;
use kanjo_replica::history::{Absence, CertifiedEntry, History, Logs};
use kanjo_replica::storage::blocks::{FinalBlocks, certified_block};
use kanjo_store::HeaderHash;
use kanjo_store::disk::Disk;
use kanjo_store::log::{BlockLog, LogOptions, LogReader, OpenError, ReadError};
use kanjo_types::codec::DecodeError;
use kanjo_types::stored::{Block, append_head, decode_block, decode_head, encode_block};
use kanjo_types::{Certificate, ChainId, Genesis, codec};
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// A block cannot be read from the log.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The log has no block at this height.
    #[error("block {0} is not in the log")]
    Missing(u64),
    /// No member supplies the block. One that all have pruned is [`ReadError::Dropped`] instead.
    #[error("block {0} cannot be read: {1}")]
    Absent(u64, Absence),
    /// The log cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A block or its certificate does not decode.
    #[error("block {height} in the log: {source}")]
    Decode {
        /// The block's height.
        height: u64,
        /// The cause.
        source: DecodeError,
    },
    /// The Raft entry at this height holds another block than the certified one.
    #[error("block {0} in the log is not the one that was certified")]
    NotCertified(u64),
    /// A Raft entry does not decode.
    #[error("log entry {height}: {source}")]
    Entry {
        /// The entry's height.
        height: u64,
        /// The cause.
        source: kanjo_consensus::DecodeError,
    },
    /// The snapshot that replaces a block cannot be read.
    #[error("snapshot: {0}")]
    Snapshot(Box<super::snapshot::SnapshotError>),
    /// The answer depends on a block that is not final or not indexed yet.
    #[error("block {0} is not final or not indexed yet; try again shortly")]
    Behind(u64),
    /// The index cannot be read.
    #[error(transparent)]
    Index(Box<kanjo_store::index::IndexError>),
    /// A pointer to a row version leads to a block that does not hold it.
    #[error("block {height} does not hold the row version that is referenced there")]
    NoSuchVersion {
        /// The block's height.
        height: u64,
    },
}

impl From<super::snapshot::SnapshotError> for HistoryError {
    fn from(error: super::snapshot::SnapshotError) -> Self {
        Self::Snapshot(Box::new(error))
    }
}

impl HistoryError {
    /// Returns whether the block was pruned or lost, or is out of reach.
    pub fn is_not_held(&self) -> bool {
        matches!(
            self,
            Self::Absent(..)
                | Self::Read(ReadError::Dropped { .. } | ReadError::ArchiveUnavailable { .. })
        )
    }
}

/// Reads the header hashes of a range of heights from a snapshot.
pub type HeaderHashes =
    Arc<dyn Fn(Range<u64>) -> Result<Vec<HeaderHash>, HistoryError> + Send + Sync>;

/// A reader of final blocks. Cheap to clone.
#[derive(Clone)]
pub struct BlockReader {
    chain: ChainId,
    log: LogReader,
    cluster: Option<ClusterLogs>,
    /// The number of heights below the first certificate, and the snapshot with their hashes.
    prefix: Option<(u64, Arc<RwLock<HeaderHashes>>)>,
    history: Option<Arc<History>>,
}

/// The logs that a cluster member keeps in addition to the Raft log.
#[derive(Clone)]
pub struct ClusterLogs {
    /// A [`SignedHeader`] for each final height.
    pub(crate) certificates: LogReader,
    /// Certificates that are not on disk yet.
    pub(crate) unpersisted: UnpersistedCertificates,
    /// Block 0.
    pub(crate) genesis: LogReader,
    /// The header and certificate of block 0, once the certificate log may lack them.
    signed_genesis: Arc<OnceLock<SignedHeader>>,
    /// Raft's view of the log, which includes the entries that are still being written.
    raft: Arc<OnceLock<kanjo_consensus::log::LogReader>>,
}

impl ClusterLogs {
    /// Combines the readers of the certificate log and of the genesis block's log.
    pub fn new(certificates: LogReader, genesis: LogReader) -> Self {
        let (unpersisted, signed_genesis, raft) = Default::default();
        Self { certificates, unpersisted, genesis, signed_genesis, raft }
    }
}

/// Certificates waiting to be written to disk, by height.
pub type UnpersistedCertificates = Arc<RwLock<BTreeMap<u64, SignedHeader>>>;

impl BlockReader {
    /// Creates a reader. `cluster` is `None` on a standalone node.
    pub fn new(chain: ChainId, log: LogReader, cluster: Option<ClusterLogs>) -> Self {
        Self { chain, log, cluster, prefix: None, history: None }
    }

    /// Returns a reader that takes the first `len` header hashes from a snapshot.
    pub fn with_prefix(self, len: u64, hashes: HeaderHashes) -> Self {
        Self { prefix: Some((len, Arc::new(RwLock::new(hashes)))), ..self }
    }

    /// Makes this reader and its clones use a newer snapshot, before the old one is deleted.
    pub fn renew_prefix(&self, hashes: HeaderHashes) {
        if let Some((_, source)) = &self.prefix {
            *source.write() = hashes;
        }
    }

    /// Keeps the certificate of block 0 readable without the start of the certificate log.
    pub fn set_signed_genesis(&self, signed: &SignedHeader) {
        self.cluster.iter().for_each(|it| drop(it.signed_genesis.set(signed.clone())));
    }

    /// Makes final blocks readable whose write to the local disk is still under way.
    pub fn set_raft_log(&self, raft: &kanjo_consensus::log::LogReader) {
        self.cluster.iter().for_each(|it| drop(it.raft.set(raft.clone())));
    }

    /// Opens the history of the member in `dir`, whose logs this reads.
    pub fn open_history(
        &self,
        disk: &Arc<dyn Disk>,
        dir: &Path,
        archive: Option<PathBuf>,
        genesis: &Genesis,
    ) -> io::Result<Arc<History>> {
        let (cluster, own) =
            (self.cluster.as_ref().ok_or(io::ErrorKind::Unsupported)?, self.logs_only());
        let logs = Logs { entries: self.log.clone(), certificates: cluster.certificates.clone() };
        let hashes = Box::new(move |heights| own.header_hashes(heights).unwrap_or_default());
        History::open(disk.clone(), dir, archive, genesis, logs, hashes).map(Arc::new)
    }

    /// Returns a reader that falls back on `history`, and so may wait for other members.
    pub fn with_history(self, history: Arc<History>) -> Self {
        Self { history: Some(history), ..self }
    }

    /// Returns a reader without that fallback, for async tasks and for answers to other members.
    pub fn logs_only(&self) -> Self {
        Self { history: None, ..self.clone() }
    }

    /// Returns a member's other sources of old blocks.
    pub fn history(&self) -> Option<&Arc<History>> {
        self.history.as_ref()
    }

    /// Returns another copy of a block whose read from the logs has failed with `error`.
    fn other_copy(&self, height: u64, error: HistoryError) -> Result<CertifiedEntry, HistoryError> {
        let (Some(history), HistoryError::Read(cause)) = (&self.history, &error) else {
            return Err(error);
        };
        let is_archived = matches!(cause, ReadError::ArchiveUnavailable { .. });
        history.read(height).map_err(|absence| match absence {
            _ if is_archived => error,
            Absence::Pruned => ReadError::Dropped { height }.into(),
            Absence::Unreachable | Absence::Lost => HistoryError::Absent(height, absence),
        })
    }

    /// Returns the ledger's chain id.
    pub fn chain(&self) -> ChainId {
        self.chain
    }

    /// Reads a block with its certificate.
    pub fn read(&self, height: u64) -> Result<Block, HistoryError> {
        let Some(cluster) = &self.cluster else {
            return self.decode(height, &bytes(&self.log, height)?);
        };
        let SignedHeader { header, certificate } = self.signed_header(height)?;
        if height == 0 {
            let block = self.decode(0, &bytes(&cluster.genesis, 0)?)?;
            return Ok(Block { certificate, ..block });
        }
        certified_block(&self.entry(height)?, SignedHeader { header, certificate })
            .map_err(|source| HistoryError::Decode { height, source })?
            .ok_or(HistoryError::NotCertified(height))
    }

    /// Reads the encoding of a block with its certificate. Unlike [`Self::read`], it does not hash
    /// the block's records.
    pub fn read_encoded(&self, height: u64) -> Result<Vec<u8>, HistoryError> {
        if self.cluster.is_none() {
            return bytes(&self.log, height);
        }
        let SignedHeader { header, certificate } = self.signed_header(height)?;
        if height > 0 && header.transactions > 0 {
            // The Raft log holds the block as it was proposed, without votes.
            let (mut proposed_head, mut block) = (Vec::new(), Vec::new());
            append_head(&header, &Certificate::no_votes(), &mut proposed_head);
            if let Content::Block(content) = self.entry(height)?.content()
                && let Some(body) = content.strip_prefix(proposed_head.as_slice())
            {
                append_head(&header, &certificate, &mut block);
                block.extend_from_slice(body);
                return Ok(block);
            }
        }
        Ok(encode_block(&self.read(height)?))
    }

    /// Reads only the header and certificate of a block.
    pub fn signed_header(&self, height: u64) -> Result<SignedHeader, HistoryError> {
        if let Some(cluster) = &self.cluster {
            return read_signed(cluster, height)
                .or_else(|error| Ok(self.other_copy(height, error)?.signed));
        }
        let bytes = bytes(&self.log, height)?;
        let (header, certificate) =
            decode_head(&bytes).map_err(|source| HistoryError::Decode { height, source })?;
        Ok(SignedHeader { header, certificate })
    }

    /// Returns the time of the newest final block, in milliseconds.
    pub(crate) fn tip_time_ms(&self) -> Result<u64, HistoryError> {
        Ok(self.signed_header(self.next_height().saturating_sub(1))?.header.time_ms)
    }

    /// Returns the header hashes of the heights in `range`.
    pub(crate) fn header_hashes(&self, range: Range<u64>) -> Result<Vec<HeaderHash>, HistoryError> {
        let log = self.cluster.as_ref().map_or(&self.log, |cluster| &cluster.certificates);
        // Read the in-memory certificates first: any that are evicted meanwhile are on disk by
        // then.
        let unpersisted: Vec<HeaderHash> = self.cluster.as_ref().map_or_else(Vec::new, |cluster| {
            let unpersisted = cluster.unpersisted.read();
            unpersisted.range(range.clone()).map(|(_, signed)| signed.header.hash().0).collect()
        });
        let on_disk = range.end.saturating_sub(unpersisted.len() as u64).max(range.start);
        let (mut hashes, mut start) = (Vec::new(), range.start);
        if let Some((len, source)) = self.prefix.as_ref().filter(|(len, _)| range.start < *len) {
            (hashes, start) = (source.read()(range.start..range.end.min(*len))?, *len);
        }
        hashes.extend(log.header_hashes(start..on_disk)?);
        hashes.extend(unpersisted);
        Ok(hashes)
    }

    /// Returns the height after the last readable final block.
    pub fn next_height(&self) -> u64 {
        let Some(cluster) = &self.cluster else { return self.log.next_height() };
        let unpersisted = cluster.unpersisted.read().last_key_value().map(|(height, _)| height + 1);
        unpersisted.unwrap_or_else(|| cluster.certificates.next_height())
    }

    /// Returns the height after the last final block that is completely on disk.
    pub fn durable_to(&self) -> u64 {
        self.cluster.as_ref().map_or(&self.log, |cluster| &cluster.certificates).next_height()
    }

    /// Returns the number of heights in the Raft log that are not final locally.
    pub fn unfinalized_count(&self) -> u64 {
        self.log.next_height().saturating_sub(self.next_height())
    }

    /// Returns the lowest height whose block is in the data directory rather than archived or
    /// pruned.
    pub fn first_local_height(&self) -> u64 {
        self.log.first_local_height()
    }

    /// Returns the height from which every block is held, here or in an archive.
    pub fn first_held(&self) -> u64 {
        self.log.first_held()
    }

    /// Returns the height after the last block that no member holds because it was pruned.
    pub fn first_available(&self) -> u64 {
        self.history
            .as_ref()
            .map_or(u64::MAX, |it| it.census().first_available)
            .min(self.first_held())
    }

    /// Returns the height from which no block is lost, pruned or about to be pruned.
    pub(crate) fn complete_from(&self) -> u64 {
        self.history.as_ref().map_or(self.first_held(), |history| history.census().complete_from())
    }

    /// Returns the first height of the segment that holds block `height`, if the log has it.
    pub(crate) fn segment_start(&self, height: u64) -> Result<Option<u64>, HistoryError> {
        Ok(self.log.location(height)?.map(|location| location.segment))
    }

    /// Returns whether the blocks are stored in the cluster layout.
    pub(crate) fn is_clustered(&self) -> bool {
        self.cluster.is_some()
    }

    /// Reads the Raft log entry at `height`.
    pub fn entry(&self, height: u64) -> Result<Entry, HistoryError> {
        // Until its certificate is on disk, the disk may lack the entry or hold a superseded one.
        let recent = self.cluster.as_ref().filter(|it| height >= it.certificates.next_height());
        if let Some(entry) = recent.and_then(|it| it.raft.get()?.entry(height).ok()?) {
            return Ok(entry);
        }
        let bytes = match bytes(&self.log, height) {
            Ok(bytes) => bytes,
            Err(error) => return Ok(self.other_copy(height, error)?.entry),
        };
        Entry::decode(height, bytes.into()).map_err(|source| HistoryError::Entry { height, source })
    }

    fn decode(&self, height: u64, bytes: &[u8]) -> Result<Block, HistoryError> {
        decode_block(bytes, self.chain).map_err(|source| HistoryError::Decode { height, source })
    }
}

impl FinalBlocks for BlockReader {
    type Error = HistoryError;

    fn next_height(&self) -> u64 {
        Self::next_height(self)
    }

    fn read(&self, height: u64) -> Result<Block, HistoryError> {
        Self::read(self, height)
    }

    fn signed_header(&self, height: u64) -> Result<SignedHeader, HistoryError> {
        Self::signed_header(self, height)
    }

    fn header_hashes(&self, range: Range<u64>) -> Result<Vec<HeaderHash>, HistoryError> {
        Self::header_hashes(self, range)
    }
}

/// A stopped member's certificate and genesis logs, held open while they are read.
pub struct MemberLogs {
    blocks: BlockReader,
    _held: [BlockLog; 2],
}

impl MemberLogs {
    /// Opens the certificate and genesis logs of the member in `dir`. `log` is the Raft log.
    pub fn open(
        dir: &Path,
        disk: &Arc<dyn Disk>,
        chain: ChainId,
        log: LogReader,
    ) -> Result<Self, OpenError> {
        let options = LogOptions { first_height: 0, ..LogOptions::default() };
        let open = |path: &Path| {
            BlockLog::open(disk.clone(), path, chain.0.0, options).map(|(log, _)| log)
        };
        let certificates = open(&data::certificates_path(dir))?;
        let genesis = open(&data::genesis_log_path(dir))?;
        let logs = ClusterLogs::new(certificates.reader(), genesis.reader());
        let blocks = BlockReader::new(chain, log, Some(logs));
        Ok(Self { blocks, _held: [certificates, genesis] })
    }

    /// Returns the heights from which the blocks, and the certificates, are held.
    pub(crate) fn first_heights(&self) -> (u64, u64) {
        let [certificates, _] = &self._held;
        (self.blocks.first_held(), certificates.reader().first_held())
    }

    /// Returns the reader of certified blocks.
    pub fn blocks(&self) -> &BlockReader {
        &self.blocks
    }

    /// Returns the height after the last certified block.
    pub(crate) fn next_height(&self) -> u64 {
        self.blocks.next_height()
    }
}

fn bytes(log: &LogReader, height: u64) -> Result<Vec<u8>, HistoryError> {
    if height < log.first_height() {
        return Err(ReadError::Dropped { height }.into());
    }
    log.read(height)?.ok_or(HistoryError::Missing(height))
}

fn read_signed(cluster: &ClusterLogs, height: u64) -> Result<SignedHeader, HistoryError> {
    let genesis = cluster.signed_genesis.get().filter(|_| height == 0);
    if let Some(signed) = genesis.or(cluster.unpersisted.read().get(&height)) {
        return Ok(signed.clone());
    }
    let bytes = bytes(&cluster.certificates, height)?;
    codec::from_bytes(&bytes).map_err(|source| HistoryError::Decode { height, source })
}
