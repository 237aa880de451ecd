//! The mirror's access to a node: blocks in both directions, and old transactions for labels.

use super::Endpoints;
use super::error::{MirrorError, Result};
use kanjo_api::feed::BATCH_BLOCKS_MAX;
use kanjo_api::payments::{History, StoredTransaction};
use kanjo_client::{Client, ClientError};
use kanjo_proof::ProofFile;
use kanjo_sql_server::follower::{FollowError, feed_client, fetch_blocks};
use kanjo_sql_server::providers::payments::{ScheduleOrigins, first_version, stored};
use kanjo_sql_server::temporal::BlockCache;
use kanjo_sql_types::{SqlError, code};
use kanjo_types::journal::{JournalLine, block_lines};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::{Block, Location, Row};
use kanjo_types::{ChainId, Hash, Operation, ScheduleId, TransactionBody};
use std::sync::Arc;

/// Maximum number of responses, of about a megabyte each, whose blocks are handled together.
pub(super) const RESPONSES_MAX: usize = 4;

/// A client of one ledger, on one timeline.
#[derive(Clone)]
pub(super) struct Ledger {
    pub client: Client,
    chain: ChainId,
}

impl Ledger {
    /// Connects, and returns the node's status too.
    pub(super) fn connect(endpoints: &Endpoints) -> Result<(Self, kanjo_api::Status)> {
        let client = feed_client(&endpoints.node, &endpoints.auth)?;
        kanjo_types::protocol::check(client.feed_tip()?.protocol).map_err(FollowError::from)?;
        // Fails without the scope `replicate`.
        client.feed_rows(u64::MAX)?;
        let status = client.status()?;
        Ok((Self { client, chain: status.chain }, status))
    }

    /// Fetches up to `limit` blocks; none if `from` does not become final within a second.
    pub(super) fn blocks(&self, from: u64, limit: usize) -> Result<Vec<Block>> {
        fetch_blocks(&self.client, self.chain, from, limit).map_err(|error| match error {
            FollowError::Node(it) if it.code() == Some("dropped") => MirrorError::Dropped(from),
            error => error.into(),
        })
    }

    /// Like [`Self::blocks`], for blocks that are known to be final. Returns at least one.
    pub(super) fn final_blocks(&self, from: u64, to: u64) -> Result<Vec<Block>> {
        self.client.require_height(to);
        let blocks = self.blocks(from, (from..=to).take(BATCH_BLOCKS_MAX).count())?;
        if blocks.is_empty() {
            let (url, problem) = (self.client.url().to_owned(), format!("it lacks block {from}"));
            return Err(ClientError::BadResponse { url, problem }.into());
        }
        Ok(blocks)
    }

    /// Fetches a proof of key ranges, without verifying it.
    pub(super) fn prove(&self, ranges: &[(Table, RowKey, RowKey)]) -> Result<ProofFile> {
        parse_proof(&self.client.proof_of_ranges(ranges)?)
    }
}

pub(super) fn parse_proof(json: &str) -> Result<ProofFile> {
    ProofFile::from_json(json).map_err(|error| MirrorError::Untrusted(error.to_string()))
}

/// Checks that `blocks` continue the block with the header hash `parent`, and returns the hash of
/// the last one.
pub(super) fn follow_chain(mut parent: Hash, blocks: &[Block]) -> Result<Hash> {
    for Block { header, .. } in blocks {
        if header.parents.first() != Some(&parent) {
            return Err(FollowError::Diverged(header.height.saturating_sub(1)).into());
        }
        parent = header.hash();
    }
    Ok(parent)
}

/// A block with its journal lines and its decoded transactions.
pub(super) struct DecodedBlock {
    /// The block, without its entries.
    pub block: Block,
    pub lines: Vec<JournalLine>,
    pub transactions: Vec<StoredTransaction>,
}

impl DecodedBlock {
    pub(super) fn decode(blocks: Vec<Block>) -> Result<Vec<Self>> {
        let decode = |mut block: Block| {
            let height = block.header.height;
            let invalid = |cause: &dyn std::fmt::Display| {
                SqlError::new(code::IO, format!("cannot decode block {height}: {cause}"))
            };
            let lines = block_lines(&block).map_err(|error| invalid(&error))?;
            let entries = std::mem::take(&mut block.entries).into_iter();
            let transactions = entries.map(StoredTransaction::new).collect::<Result<_, _>>();
            Ok(Self { block, lines, transactions: transactions.map_err(|error| invalid(&error))? })
        };
        blocks.into_iter().map(decode).collect()
    }

    pub(super) fn height(&self) -> u64 {
        self.block.header.height
    }

    /// Iterates over the row versions that the block writes, in order.
    pub(super) fn rows(&self) -> impl Iterator<Item = (&Row, Location)> {
        let genesis = self.block.genesis_rows.iter().map(|row| (row, Location::default()));
        let transactions = self.transactions.iter();
        genesis
            .chain(transactions.flat_map(|it| it.entry.rows.iter().map(move |row| (row, it.at()))))
    }
}

/// Reads the log backward, in runs of blocks that are linked by their hashes.
pub(super) struct BackwardReader {
    ledger: Ledger,
    /// The lowest height that has been read.
    pub end: u64,
    /// The header hash of the block below that.
    pub hash: Hash,
    /// The lowest height to read.
    floor: u64,
    /// The number of blocks in the next run. It adapts to their size.
    count: u64,
}

impl BackwardReader {
    pub(super) fn new(ledger: Ledger, end: u64, hash: Hash, floor: u64) -> Self {
        Self { ledger, end, hash, floor, count: 1 }
    }

    /// Returns the next run in ascending order, or `None` at the floor or at a pruned block.
    pub(super) fn next(&mut self) -> Result<Option<Vec<Block>>> {
        while self.end > self.floor {
            let from = self.end.saturating_sub(self.count).max(self.floor);
            match self.run(from) {
                Ok(Some(blocks)) => return self.accept(blocks).map(Some),
                Err(MirrorError::Dropped(_)) if self.count == 1 => break,
                Ok(None) | Err(MirrorError::Dropped(_)) => self.count = (self.count / 2).max(1),
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Fetches the blocks from a height to the end, unless they are too large together.
    fn run(&mut self, from: u64) -> Result<Option<Vec<Block>>> {
        let mut blocks = Vec::new();
        for responses in 1..=RESPONSES_MAX {
            blocks.extend(self.ledger.final_blocks(from + blocks.len() as u64, self.end - 1)?);
            if from + blocks.len() as u64 == self.end {
                if responses <= RESPONSES_MAX / 2 {
                    self.count = 2 * blocks.len() as u64;
                }
                return Ok(Some(blocks));
            }
        }
        Ok(None)
    }

    fn accept(&mut self, blocks: Vec<Block>) -> Result<Vec<Block>> {
        let Some((first, rest)) = blocks.split_first() else { return Ok(blocks) };
        if follow_chain(first.header.hash(), rest)? != self.hash {
            return Err(FollowError::Diverged(self.end - 1).into());
        }
        self.end = first.header.height;
        self.hash = first.header.parents.first().copied().unwrap_or(Hash::ZERO);
        Ok(blocks)
    }
}

/// Checks that a block is the ledger's.
pub(super) type BlockCheck<'a> = &'a dyn Fn(&Block) -> Result<()>;

/// Single blocks behind a cache. As the source of inherited labels, it reports a pruned block as
/// unavailable.
pub(super) struct OldBlocks<'a> {
    ledger: Ledger,
    check: BlockCheck<'a>,
    cache: BlockCache,
    /// The latest block, which may be too large for the cache.
    latest: Option<Arc<Block>>,
    origins: ScheduleOrigins,
}

impl<'a> OldBlocks<'a> {
    pub(super) fn new(ledger: Ledger, check: BlockCheck<'a>) -> Self {
        let (cache, origins) = (BlockCache::default(), ScheduleOrigins::new());
        Self { ledger, check, cache, latest: None, origins }
    }

    /// Returns a final block, or `None` if it is pruned.
    pub(super) fn get(&mut self, height: u64) -> Result<Option<Arc<Block>>> {
        let latest = self.latest.clone().filter(|block| block.header.height == height);
        if let Some(block) = latest.or_else(|| self.cache.get(height)) {
            return Ok(Some(block));
        }
        let block = match self.ledger.final_blocks(height, height) {
            Err(MirrorError::Dropped(_)) => None,
            blocks => blocks?.pop().map(Arc::new),
        };
        if let Some(block) = &block {
            (self.check)(block)?;
            self.cache.put_block(block);
            self.latest = Some(Arc::clone(block));
        }
        Ok(block)
    }
}

impl History for OldBlocks<'_> {
    type Error = MirrorError;

    fn transaction(&mut self, at: Location) -> Result<Option<Arc<StoredTransaction>>> {
        Ok(self.get(at.height)?.map(|block| stored(&block, at.position as usize)).transpose()?)
    }

    fn may_read_label(&self, _: &TransactionBody, _: &Operation) -> bool {
        true
    }

    fn oldest_version(&mut self, schedule: ScheduleId, known: Location) -> Result<Location> {
        first_version(self, |it| &mut it.origins, schedule, known)
    }
}
