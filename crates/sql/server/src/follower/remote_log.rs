//! The node's block log, read over HTTP. Every call blocks. Temporal queries put a bounded cache in
//! front of it, and scans read batches.

use super::{Feed, FollowError};
use kanjo_api::SubmitOutcome;
use kanjo_api::feed::{BATCH_BLOCKS_MAX, FeedTip, Retirement};
use kanjo_mvcc::{LogError, LogSource, RetirementBatch, SearchBatch};
use kanjo_types::block::Certificate;
use kanjo_types::codec::DecodeError;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::{Block, IndexedBlock, Location, RetiredRow, decode_block, decode_head};
use kanjo_types::{ChainId, TransactionId};
use std::sync::Arc;
use std::time::Duration;

pub(super) struct RemoteLog(pub Arc<Feed>);

impl From<FollowError> for LogError {
    fn from(error: FollowError) -> Self {
        match &error {
            FollowError::Node(cause) if cause.code() == Some("dropped") => {
                Self::Pruned(error.to_string())
            }
            FollowError::Node(cause) if !cause.is_temporary() => Self::Read(error.to_string()),
            FollowError::InvalidBlock { .. } => Self::Read(error.to_string()),
            _ => Self::Unavailable(error.to_string()),
        }
    }
}

fn missing(height: u64) -> LogError {
    LogError::Unavailable(format!("it does not have block {height} yet"))
}

/// Decodes the transactions at some positions of a block. Skipping the others is much cheaper than
/// hashing them, unless they are few.
fn excerpt(bytes: Vec<u8>, positions: &[u32], chain: ChainId) -> Result<Block, DecodeError> {
    if 2 * positions.len() > decode_head(&bytes)?.0.transactions as usize {
        return decode_block(&bytes, chain);
    }
    let block = IndexedBlock::new(bytes)?;
    let entries = positions.iter().map(|at| block.entry(*at)).collect::<Result<_, _>>()?;
    let (header, certificate) = (block.header, Certificate::no_votes());
    Ok(Block { header, certificate, entries, genesis_rows: Vec::new() })
}

impl RemoteLog {
    /// Returns the height of the tip that `fetch` gets, if it continues the followed history.
    fn checked_tip(
        &self,
        fetch: impl FnOnce() -> Result<FeedTip, LogError>,
    ) -> Result<u64, LogError> {
        let feed = &self.0;
        feed.check_running()?;
        // A node that is behind this height refuses the request. One that is ahead of it is checked
        // by the follower, which the statement waits for.
        let (applied, hash) = *feed.applied.lock();
        let tip = fetch()?;
        feed.check_chain(tip.chain)?;
        if tip.height == applied && tip.header_hash != hash {
            feed.fail(FollowError::Diverged(applied));
            feed.check_running()?;
        }
        Ok(tip.height)
    }
}

impl LogSource for RemoteLog {
    fn newest(&self) -> Result<u64, LogError> {
        self.checked_tip(|| Ok(self.0.tip()?))
    }

    fn try_newest(&self, timeout: Duration) -> Option<u64> {
        let late = || LogError::Unavailable(String::new());
        self.checked_tip(|| self.0.client.try_feed_tip(timeout).ok_or_else(late)).ok()
    }

    fn block(&self, height: u64) -> Result<Arc<Block>, LogError> {
        self.0.blocks(height, 1)?.pop().map(Arc::new).ok_or_else(|| missing(height))
    }

    fn blocks(&self, from: u64, to: u64) -> Result<Vec<Arc<Block>>, LogError> {
        let blocks = self.0.blocks(from, (from..=to).take(BATCH_BLOCKS_MAX).count())?;
        if blocks.is_empty() {
            return Err(missing(from));
        }
        Ok(blocks.into_iter().map(Arc::new).collect())
    }

    fn excerpts(&self, wanted: &[(u64, Vec<u32>)]) -> Result<Vec<Arc<Block>>, LogError> {
        let heights: Vec<u64> = wanted.iter().take(BATCH_BLOCKS_MAX).map(|it| it.0).collect();
        let batch = self.0.client.feed_blocks_at(&heights).map_err(FollowError::Node)?;
        self.0.check_chain(batch.chain)?;
        if let (Some(height), None) = (heights.first(), batch.blocks.first()) {
            return Err(missing(*height));
        }
        let decode = |(bytes, &(height, ref positions)): (Vec<u8>, &(u64, Vec<u32>))| match excerpt(
            bytes,
            positions,
            batch.chain,
        ) {
            Ok(block) if block.header.height == height => Ok(Arc::new(block)),
            Ok(_) => Err(FollowError::Diverged(height)),
            Err(source) => Err(FollowError::InvalidBlock { height, source: Arc::new(source) }),
        };
        Ok(batch.blocks.into_iter().zip(wanted).map(decode).collect::<Result<_, _>>()?)
    }

    fn search(
        &self,
        terms: &[u64],
        heights: (u64, u64),
        is_descending: bool,
    ) -> Result<SearchBatch, LogError> {
        let page = self.0.client.feed_search(terms, heights.0, heights.1, is_descending);
        let page = page.map_err(FollowError::Node)?;
        self.0.check_chain(page.chain)?;
        Ok(SearchBatch { heights: page.heights, locations: page.locations })
    }

    fn first_height_from(&self, time_ms: u64) -> Result<(u64, bool), LogError> {
        let found = self.0.client.feed_height(time_ms).map_err(FollowError::Node)?;
        self.0.check_chain(found.chain)?;
        Ok((found.height, found.is_exact))
    }

    fn find(&self, id: TransactionId) -> Result<Option<Location>, LogError> {
        let outcomes = self.0.client.outcomes(&[id]).map_err(FollowError::Node)?;
        Ok(match outcomes.get(&id) {
            Some(&SubmitOutcome::Recorded { height, position, .. }) => {
                Some(Location { height, position })
            }
            _ => None,
        })
    }

    fn retirements(
        &self,
        table: Table,
        from: (RowKey, u64),
        to: RowKey,
    ) -> Result<RetirementBatch, LogError> {
        let page =
            self.0.client.feed_retirements(table, from.0, from.1, to).map_err(FollowError::Node)?;
        self.0.check_chain(page.chain)?;
        let row = |it: Retirement| {
            let at = Location { height: it.version_height, position: it.version_position };
            (RetiredRow { key: it.key, at }, it.height)
        };
        let rows = page.retirements.into_iter().map(row).collect();
        Ok(RetirementBatch { rows, next: page.next, complete_from: page.complete_from })
    }
}
