//! Certificate writer: persists certificates asynchronously after finality, then passes their
//! blocks on to the indexer and the checkpointer.
//!
//! Payments do not wait for this write. A certificate lost in a power failure can be rebuilt,
//! because the entry is in the Raft log and a sentinel will sign the same header again.

use crate::cluster::ClusterState;
use crate::cluster::commit::finality::Event;
use crate::health::{Health, HealthMonitor};
use crate::metrics::{Metrics, Stage};
use crate::pipeline::publish::{PersistJob, WriteBehindQueues};
use crossbeam_channel::{Receiver, Sender};
use kanjo_store::BlockRef;
use kanjo_store::log::{AppendError, BlockLog};
use kanjo_types::codec;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Time for which certificates are collected into one write.
const GROUP_COMMIT_DELAY: Duration = Duration::from_millis(25);
/// Maximum number of jobs in one write.
const GROUP_MAX: usize = 1_024;
/// Retry interval while the disk is full.
const DISK_FULL_RETRY: Duration = Duration::from_millis(200);

/// The certificate writer thread.
pub(crate) struct CertificateWriter {
    pub cluster: Arc<ClusterState>,
    pub health: HealthMonitor,
    pub metrics: Arc<Metrics>,
    pub log: BlockLog,
    pub jobs: Receiver<PersistJob>,
    pub finality: Sender<Event>,
    pub write_behind: WriteBehindQueues,
}

impl CertificateWriter {
    /// Runs until the channel is closed or a write fails.
    pub(crate) fn run(mut self) {
        let cpu = self.metrics.thread(Stage::Log);
        while let Ok(first) = self.jobs.recv() {
            if self.health.current() != Health::Stopping {
                std::thread::sleep(GROUP_COMMIT_DELAY);
            }
            let mut group = vec![first];
            group.extend(self.jobs.try_iter().take(GROUP_MAX - 1));
            if let Err(error) = self.append(&group) {
                return self.health.fail(format!("certificates: {error}"));
            }
            self.cluster.persisted_to.store(self.log.next_height(), Ordering::Release);
            let _ = self.finality.send(Event::CertificatesPersisted);
            for job in group {
                if let Some(signed) = &job.signed {
                    self.cluster.unpersisted.write().remove(&signed.header.height);
                }
                self.write_behind.dispatch(job);
            }
            cpu.lap();
        }
    }

    fn append(&mut self, group: &[PersistJob]) -> Result<(), AppendError> {
        let signed: Vec<_> = group.iter().filter_map(|job| job.signed.as_ref()).collect();
        let bytes: Vec<Vec<u8>> = signed.iter().map(|signed| codec::to_bytes(*signed)).collect();
        let blocks: Vec<BlockRef<'_>> = signed
            .iter()
            .zip(&bytes)
            .map(|(signed, bytes)| BlockRef {
                height: signed.header.height,
                header_hash: signed.header.hash().0,
                bytes,
            })
            .collect();
        loop {
            let appended = self.log.append(&blocks);
            let is_full = matches!(appended, Err(AppendError::DiskFull { .. }));
            self.cluster.certificates_blocked.store(is_full, Ordering::Release);
            match appended {
                Ok(_) => return Ok(()),
                Err(AppendError::DiskFull { .. }) if !self.health.stopping() => {
                    std::thread::sleep(DISK_FULL_RETRY);
                }
                Err(error) => return Err(error),
            }
        }
    }
}
