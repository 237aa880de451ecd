//! A simulated member as the host of the [sharding code](kanjo_replica::shard).

use super::Member;
use crate::byzantine::ByzantineBehaviour;
use crate::error::{RequestError, StartError};
use bytes::Bytes;
use kanjo_ledger::Ledger;
use kanjo_ledger::shard::{PartitionRebuild, ShardKey, ShardRow};
use kanjo_replica::pipeline::sequencer::Message;
use kanjo_replica::shard::borrow::borrow;
use kanjo_replica::shard::executor::ShardMessage;
use kanjo_replica::shard::{self, ShardHost, ShardRequest, Shards};
use kanjo_types::codec;
use kanjo_types::invariant::guaranteed;
use kanjo_types::shard::Partitions;
use kanjo_types::stored::Block;
use parking_lot::RwLock;
use std::sync::Arc;

impl ShardHost for Member {
    type Control = Self;
    type ReadError = StartError;

    fn control(&self) -> &Self {
        self
    }

    fn shards(&self) -> &Shards {
        guaranteed(self.shards.as_ref(), "the member is a sharded executor")
    }

    fn ledger(&self) -> &RwLock<Ledger> {
        &self.ledger
    }

    fn capacity(&self) -> u16 {
        1
    }

    fn tell_executor(&self, message: ShardMessage) {
        let _ = self.inboxes.sequencer.send(Message::Shard(message));
    }

    fn start_rebuild(&self, partitions: Partitions) -> Result<PartitionRebuild, StartError> {
        self.log(format!("rebuilds {partitions}"));
        Ok(PartitionRebuild::new(&self.sim.genesis, partitions))
    }

    fn read_block(&self, height: u64) -> Result<Block, StartError> {
        self.final_block(height)
    }
}

impl Member {
    /// Caches the rows of `keys`. Returns `false` if they are unavailable.
    pub(super) async fn fetch_rows(&self, keys: Vec<ShardKey>) -> bool {
        loop {
            let missing = self.ledger.read().missing(keys.iter().copied());
            if missing.is_empty() {
                return true;
            }
            let borrowed = borrow(self, missing).await;
            if !self.is_alive()
                || !borrowed
                    .is_ok_and(|(rows, at)| self.ledger.write().cache_rows(rows, at).is_ok())
            {
                return false;
            }
        }
    }

    /// Serves a request about shards. A lying holder adds to every balance that it lends.
    pub(super) async fn serve_shards(
        self: Arc<Self>,
        from: u16,
        body: Bytes,
    ) -> Result<Bytes, RequestError> {
        let response =
            shard::serve(&self, &self.raft().ok_or(RequestError::Starting)?, from, &body).await?;
        if self.behaves_as(ByzantineBehaviour::LyingHolder)
            && let Ok(ShardRequest::Rows { .. }) = codec::from_bytes(&body)
            && let Ok(mut rows) = codec::from_bytes::<Vec<ShardRow>>(&response)
        {
            for row in &mut rows {
                if let ShardRow::State(state) = row {
                    state.balance.0 += 1_000;
                }
            }
            return Ok(codec::to_bytes(&rows).into());
        }
        Ok(response)
    }
}
