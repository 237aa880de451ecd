//! The node's block log, read over HTTP. Every call blocks. Temporal queries put a bounded cache in
//! front of it, and scans read batches.

use super::{Feed, FollowError};
use kanjo_api::SubmitOutcome;
use kanjo_api::feed::{BATCH_BLOCKS_MAX, FeedTip, Retirement};
use kanjo_client::Page;
use kanjo_mvcc::{LogError, LogSource, RetirementBatch};
use kanjo_types::TransactionId;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::{Block, Location, RetiredRow};
use std::sync::Arc;
use std::time::Duration;

pub(super) struct RemoteLog(pub Arc<Feed>);

impl From<FollowError> for LogError {
    fn from(error: FollowError) -> Self {
        match &error {
            FollowError::Node(cause) if !cause.is_temporary() => Self::Read(error.to_string()),
            FollowError::InvalidBlock { .. } => Self::Read(error.to_string()),
            _ => Self::Unavailable(error.to_string()),
        }
    }
}

fn missing(height: u64) -> LogError {
    LogError::Unavailable(format!("it does not have block {height} yet"))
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

    fn time_ms(&self, height: u64) -> Result<u64, LogError> {
        let page = Page { before: Some(height + 1), limit: Some(1) };
        let page = self.0.client.blocks(page).map_err(FollowError::Node)?;
        let block = page.blocks.iter().find(|block| block.height == height);
        block.map(|block| block.time_ms).ok_or_else(|| missing(height))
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
        let page = self.0.client.feed_retirements(table, from, to).map_err(FollowError::Node)?;
        self.0.check_chain(page.chain)?;
        let row = |it: Retirement| {
            let at = Location { height: it.version_height, position: it.version_position };
            (RetiredRow { key: it.key, at }, it.height)
        };
        let rows = page.retirements.into_iter().map(row).collect();
        Ok(RetirementBatch { rows, next: page.next, complete_from: page.complete_from })
    }
}
