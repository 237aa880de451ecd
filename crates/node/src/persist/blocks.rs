//! Block reader over both storage layouts.
//!
//! A single-node ledger stores header, certificate and body together in its block log. In a cluster
//! the log is the Raft log: an entry is written before anyone votes, and may hold no block or a
//! void one. The certificate log then determines the header at each height, and the genesis block
//! has a log of its own.

use crate::persist::data;
use kanjo_consensus::entry::{Content, Entry};
use kanjo_proof::light_client::SignedHeader;
use kanjo_replica::storage::blocks::{FinalBlocks, certified_block};
use kanjo_store::HeaderHash;
use kanjo_store::disk::Disk;
use kanjo_store::log::{BlockLog, LogOptions, LogReader, OpenError, ReadError};
use kanjo_types::codec::DecodeError;
use kanjo_types::stored::{Block, append_head, decode_block, decode_head, encode_block};
use kanjo_types::{Certificate, ChainId, codec};
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A block cannot be read from the log.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The log has no block at this height.
    #[error("block {0} is not in the log")]
    Missing(u64),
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
    /// A pointer to a row version leads to a block that does not hold it.
    #[error("block {height} does not hold the row version that is referenced there")]
    NoSuchVersion {
        /// The block's height.
        height: u64,
    },
}

impl HistoryError {
    /// Returns whether the block was pruned, or is in an archive that is unavailable.
    pub(crate) fn is_not_held(&self) -> bool {
        matches!(self, Self::Read(ReadError::Dropped { .. } | ReadError::ArchiveUnavailable { .. }))
    }
}

/// A reader of final blocks. Cheap to clone.
#[derive(Clone)]
pub(crate) struct BlockReader {
    chain: ChainId,
    log: LogReader,
    cluster: Option<ClusterLogs>,
    prefix: Option<Arc<LogPrefix>>,
}

/// What a member that joined from a snapshot knows of the heights below its first certificate.
pub(crate) struct LogPrefix {
    /// The header hashes from height 0 on.
    pub header_hashes: Vec<HeaderHash>,
    /// The header and certificate of block 0.
    pub genesis: SignedHeader,
}

/// The logs that a cluster member keeps in addition to the Raft log.
#[derive(Clone)]
pub(crate) struct ClusterLogs {
    /// A [`SignedHeader`] for each final height.
    pub certificates: LogReader,
    /// Certificates that are not on disk yet.
    pub unpersisted: UnpersistedCertificates,
    /// Block 0.
    pub genesis: LogReader,
}

/// Certificates waiting to be written to disk, by height.
pub(crate) type UnpersistedCertificates = Arc<RwLock<BTreeMap<u64, SignedHeader>>>;

/// Time that a reader waits for an entry that the cluster committed before it reached the local
/// disk.
const ENTRY_WAIT: Duration = Duration::from_secs(2);

impl BlockReader {
    pub(crate) fn new(chain: ChainId, log: LogReader, cluster: Option<ClusterLogs>) -> Self {
        Self { chain, log, cluster, prefix: None }
    }

    /// Returns a reader that also knows the heights below the first certificate.
    pub(crate) fn with_prefix(self, prefix: LogPrefix) -> Self {
        Self { prefix: Some(Arc::new(prefix)), ..self }
    }

    pub(crate) fn chain(&self) -> ChainId {
        self.chain
    }

    /// Reads a block with its certificate.
    pub(crate) fn read(&self, height: u64) -> Result<Block, HistoryError> {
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
    pub(crate) fn read_encoded(&self, height: u64) -> Result<Vec<u8>, HistoryError> {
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
    pub(crate) fn signed_header(&self, height: u64) -> Result<SignedHeader, HistoryError> {
        if let Some(prefix) = self.prefix.as_ref().filter(|_| height == 0) {
            return Ok(prefix.genesis.clone());
        }
        if let Some(cluster) = &self.cluster {
            return read_signed(cluster, height);
        }
        let bytes = bytes(&self.log, height)?;
        let (header, certificate) =
            decode_head(&bytes).map_err(|source| HistoryError::Decode { height, source })?;
        Ok(SignedHeader { header, certificate })
    }

    /// Returns the header hashes of the heights in `range`.
    pub(crate) fn header_hashes(&self, range: Range<u64>) -> Result<Vec<HeaderHash>, ReadError> {
        let Some(cluster) = &self.cluster else { return self.log.header_hashes(range) };
        // Read the in-memory certificates first: any that are evicted meanwhile are on disk by
        // then.
        let unpersisted: Vec<HeaderHash> = {
            let unpersisted = cluster.unpersisted.read();
            unpersisted.range(range.clone()).map(|(_, signed)| signed.header.hash().0).collect()
        };
        let on_disk = range.end.saturating_sub(unpersisted.len() as u64).max(range.start);
        let prefix = self.prefix.as_ref().map_or(&[][..], |prefix| &prefix.header_hashes);
        let within = |height: u64| height.min(prefix.len() as u64) as usize;
        let mut hashes =
            prefix.get(within(range.start)..within(range.end)).unwrap_or_default().to_vec();
        hashes.extend(cluster.certificates.header_hashes(range.start..on_disk)?);
        hashes.extend(unpersisted);
        Ok(hashes)
    }

    /// Returns the height after the last readable final block.
    pub(crate) fn next_height(&self) -> u64 {
        let Some(cluster) = &self.cluster else { return self.log.next_height() };
        let unpersisted = cluster.unpersisted.read().last_key_value().map(|(height, _)| height + 1);
        unpersisted.unwrap_or_else(|| cluster.certificates.next_height())
    }

    /// Returns the number of heights in the Raft log that are not final locally.
    pub(crate) fn unfinalized_count(&self) -> u64 {
        self.log.next_height().saturating_sub(self.next_height())
    }

    /// Returns the lowest height whose block is in the data directory rather than archived or
    /// pruned.
    pub(crate) fn first_local_height(&self) -> u64 {
        self.log.first_local_height()
    }

    /// Returns the height from which every block is held, here or in an archive.
    pub(crate) fn first_held(&self) -> u64 {
        self.log.first_held()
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
    pub(crate) fn entry(&self, height: u64) -> Result<Entry, HistoryError> {
        let deadline = Instant::now() + ENTRY_WAIT;
        while self.log.next_height() <= height && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(1));
        }
        let bytes = bytes(&self.log, height)?;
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
        Ok(Self::header_hashes(self, range)?)
    }
}

/// A stopped member's certificate and genesis logs, held open while they are read.
pub(crate) struct MemberLogs {
    blocks: BlockReader,
    _held: [BlockLog; 2],
}

impl MemberLogs {
    /// Opens the certificate and genesis logs of the member in `dir`. `log` is the Raft log.
    pub(crate) fn open(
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
        let logs = ClusterLogs {
            certificates: certificates.reader(),
            unpersisted: Arc::default(),
            genesis: genesis.reader(),
        };
        let blocks = BlockReader::new(chain, log, Some(logs));
        Ok(Self { blocks, _held: [certificates, genesis] })
    }

    /// Returns the heights from which the blocks, and the certificates, are held.
    pub(crate) fn first_heights(&self) -> (u64, u64) {
        let [certificates, _] = &self._held;
        (self.blocks.first_held(), certificates.first_height())
    }

    /// Returns the reader of certified blocks.
    pub(crate) fn blocks(&self) -> &BlockReader {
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
    if let Some(signed) = cluster.unpersisted.read().get(&height) {
        return Ok(signed.clone());
    }
    let bytes = bytes(&cluster.certificates, height)?;
    codec::from_bytes(&bytes).map_err(|source| HistoryError::Decode { height, source })
}
