//! Requests of the [replication feed](kanjo_api::feed).

use crate::client::Client;
use crate::error::ClientError;
use kanjo_api::feed::{BlockBatch, FeedTip, HeightAtTime, RetirementPage, RowPage, SearchPage};
use kanjo_types::record::{RowKey, Table};
use std::time::Duration;

impl Client {
    /// Makes every request fail with `ledger_restored` after a restore, for a follower whose copy
    /// is then invalid. Other clients report the restore once, and continue on the new timeline.
    #[must_use]
    pub fn keeping_timeline(mut self) -> Self {
        self.transport.keeps_timeline = true;
        self
    }

    /// Returns a client that has seen no block yet, and is [kept](Self::keeping_timeline) on
    /// `timeline`, or else on the first one that it sees.
    #[must_use]
    pub fn on_timeline(&self, timeline: Option<u64>) -> Self {
        Self { transport: self.transport.on_timeline(timeline), coalescer: Default::default() }
    }

    /// Returns the timeline that a node has named last, to this client or to any that is derived
    /// from the same one.
    #[must_use]
    pub fn latest_timeline(&self) -> Option<u64> {
        self.transport.latest_timeline()
    }

    /// Returns the timeline of the responses so far, or `None` before the first.
    #[must_use]
    pub fn timeline(&self) -> Option<u64> {
        self.transport.timeline()
    }

    /// Fetches the newest final block's height and hash. All later reads of this client reflect at
    /// least that block, even after a restart of the node or a failover to another one.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn feed_tip(&self) -> Result<FeedTip, ClientError> {
        let tip: FeedTip = self.transport.get_json("/v1/feed/tip")?;
        self.transport.note_height(tip.height);
        Ok(tip)
    }

    /// Like [`Client::feed_tip`], but makes a single attempt, and waits `timeout` for a response.
    #[must_use]
    pub fn try_feed_tip(&self, timeout: Duration) -> Option<FeedTip> {
        let mut transport = self.transport.clone();
        transport.limits.read = timeout;
        let tip: FeedTip =
            serde_json::from_slice(&transport.get_once("/v1/feed/tip").ok()?).ok()?;
        transport.note_height(tip.height);
        Some(tip)
    }

    /// Fetches the page of current rows at `cursor`, which is 0 or a page's [`RowPage::next`].
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn feed_rows(&self, cursor: u64) -> Result<RowPage, ClientError> {
        self.transport.get_borsh(&format!("/v1/feed/rows?cursor={cursor}"))
    }

    /// Fetches a page of the retirements of a table's rows, from a key and height up to the key
    /// `to`.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn feed_retirements(
        &self,
        table: Table,
        from: RowKey,
        height: u64,
        to: RowKey,
    ) -> Result<RetirementPage, ClientError> {
        let (table, from, to) = (table.name(), from.0, to.0);
        let query = format!("table={table}&from={from}&from_height={height}&to={to}");
        self.transport.get_borsh(&format!("/v1/feed/retirements?{query}"))
    }

    /// Fetches up to `limit` consecutive final blocks, starting at height `from`. If that block is
    /// not final yet, the node waits up to a second for it and otherwise returns no blocks. All
    /// later reads of this client reflect at least the blocks returned.
    ///
    /// # Errors
    /// Any [`ClientError`]; the code is `dropped` if the node no longer has the first block.
    pub fn feed_blocks(&self, from: u64, limit: usize) -> Result<BlockBatch, ClientError> {
        let batch: BlockBatch =
            self.transport.get_borsh(&format!("/v1/feed/blocks?from={from}&limit={limit}"))?;
        if let Some(last) = (batch.blocks.len() as u64).checked_sub(1) {
            self.transport.note_height(from.saturating_add(last));
        }
        Ok(batch)
    }

    /// Fetches the first of the final blocks at these heights, of which there can be up to
    /// [`BATCH_BLOCKS_MAX`](kanjo_api::feed::BATCH_BLOCKS_MAX).
    ///
    /// # Errors
    /// Fails like [`Client::feed_blocks`].
    pub fn feed_blocks_at(&self, heights: &[u64]) -> Result<BlockBatch, ClientError> {
        self.transport.get_borsh(&format!("/v1/feed/blocks?heights={}", list(heights)))
    }

    /// Fetches a page of the transactions that have one of the terms with these
    /// [digests](kanjo_api::feed::Term::digest), within inclusive heights.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn feed_search(
        &self,
        terms: &[u64],
        from: u64,
        to: u64,
        is_descending: bool,
    ) -> Result<SearchPage, ClientError> {
        let query = format!("terms={}&from={from}&to={to}&descending={is_descending}", list(terms));
        self.transport.get_borsh(&format!("/v1/feed/search?{query}"))
    }

    /// Fetches the height of the first final block whose time is at least `time_ms`.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn feed_height(&self, time_ms: u64) -> Result<HeightAtTime, ClientError> {
        self.transport.get_borsh(&format!("/v1/feed/height?time_ms={time_ms}"))
    }
}

fn list(numbers: &[u64]) -> String {
    numbers.iter().map(u64::to_string).collect::<Vec<_>>().join(",")
}
