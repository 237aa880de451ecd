//! The writer: group commit on a single-node ledger. It appends sealed blocks with one fsync per
//! group, then publishes them.

use crate::pipeline::publish::Publisher;
use crate::pipeline::sealer::SealedBatch;
use crossbeam_channel::Receiver;
use kanjo_node_data::health::{Health, HealthMonitor};
use kanjo_node_data::metrics::{Metrics, Stage};
use kanjo_store::BlockRef;
use kanjo_store::log::{AppendError, BlockLog};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Size at which a group is closed.
const GROUP_BYTES_MAX: usize = 16 << 20;
/// Retry interval while the disk is full.
const DISK_FULL_RETRY: Duration = Duration::from_millis(200);

/// The thread that appends a standalone node's blocks to its log.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct Writer {
    pub health: HealthMonitor,
    pub metrics: Arc<Metrics>,
    pub log: BlockLog,
    pub sealed: Receiver<SealedBatch>,
    pub publisher: Publisher,
}

impl Writer {
    /// Runs until the sealer has stopped or a write fails.
    pub fn run(mut self) {
        let cpu = self.metrics.thread(Stage::Log);
        let mut next = None;
        loop {
            let Some(first) = next.take().or_else(|| self.sealed.recv().ok()) else { return };
            let mut group = vec![first];
            let mut bytes = size(&group);
            while bytes < GROUP_BYTES_MAX {
                let Ok(sealed) = self.sealed.try_recv() else { break };
                bytes += sealed.block.as_ref().map_or(0, |block| block.bytes.len());
                group.push(sealed);
            }
            if let Err(error) = self.append(&group) {
                // Waiting clients get no outcome: only recovery can tell whether their payments
                // reached the disk.
                self.health.fail(error.to_string());
                return;
            }
            group.into_iter().for_each(|sealed| self.publisher.publish_batch(sealed, None));
            cpu.lap();
        }
    }

    fn append(&mut self, group: &[SealedBatch]) -> Result<(), AppendError> {
        let blocks: Vec<BlockRef<'_>> = group
            .iter()
            .filter_map(|sealed| sealed.block.as_ref())
            .map(|block| BlockRef {
                height: block.header.height,
                header_hash: block.hash.0,
                bytes: &block.bytes,
            })
            .collect();
        if blocks.is_empty() {
            return Ok(());
        }
        let started_at = Instant::now();
        loop {
            match self.log.append(&blocks) {
                Ok(_) => break,
                // Nothing was written. Clients keep waiting until space is freed or the node stops.
                Err(AppendError::DiskFull { .. }) if self.wait_for_space() => {}
                Err(error) => return Err(error),
            }
        }
        if self.health.clear_storage_full() {
            tracing::info!("disk space is available again");
        }
        let bytes: usize = blocks.iter().map(|block| block.bytes.len()).sum();
        self.metrics.record_append(bytes, started_at.elapsed());
        Ok(())
    }

    /// Marks the disk as full and sleeps briefly. Returns `false` if the node is stopping.
    fn wait_for_space(&self) -> bool {
        if self.health.mark_storage_full() {
            tracing::error!("the disk is full; payments wait until space is freed");
        }
        std::thread::sleep(DISK_FULL_RETRY);
        self.health.current() == Health::StorageFull
    }
}

fn size(group: &[SealedBatch]) -> usize {
    group.iter().filter_map(|sealed| sealed.block.as_ref()).map(|block| block.bytes.len()).sum()
}
