//! The certificate writer thread: drives [`certificate_writer`], and then passes the blocks on to
//! the indexer and the flusher.

use crate::cluster::ClusterState;
use crate::cluster::commit::finality::Event;
use crate::pipeline::publish::{PersistJob, WriteBehindQueues};
use crossbeam_channel::{Receiver, Sender};
use kanjo_node_data::health::{Health, HealthMonitor};
use kanjo_node_data::metrics::{Metrics, Stage};
use kanjo_replica::control::certificate_writer::{self, GROUP_COMMIT_DELAY, GROUP_MAX, Step};
use kanjo_store::log::{BlockLog, LogReader};
use std::sync::Arc;
use std::time::Duration;

/// Time for which a node that is stopping waits for its Raft log. The next start fetches or signs
/// again any certificate that is not written.
const STOP_WAIT: Duration = Duration::from_secs(2);

/// The certificate writer thread.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct CertificateWriter {
    pub cluster: Arc<ClusterState>,
    pub health: HealthMonitor,
    pub metrics: Arc<Metrics>,
    pub log: BlockLog,
    /// The Raft log.
    pub entries: LogReader,
    pub jobs: Receiver<PersistJob>,
    pub finality: Sender<Event>,
    pub write_behind: WriteBehindQueues,
}

impl CertificateWriter {
    /// Runs until the channel is closed or a write fails.
    pub fn run(mut self) {
        let cpu = self.metrics.thread(Stage::Log);
        let mut stop_wait = STOP_WAIT;
        while let Ok(first) = self.jobs.recv() {
            if self.health.current() != Health::Stopping {
                std::thread::sleep(GROUP_COMMIT_DELAY);
            }
            let mut group = vec![first];
            group.extend(self.jobs.try_iter().take(GROUP_MAX - 1));
            let signed: Vec<_> = group.iter().filter_map(|job| job.signed.as_ref()).collect();
            loop {
                match certificate_writer::write(
                    &self.cluster.control,
                    &mut self.log,
                    &self.entries,
                    &signed,
                ) {
                    Step::Persisted => break,
                    Step::AwaitEntries(_) if stop_wait.is_zero() => return,
                    Step::AwaitEntries(delay) => {
                        if self.health.stopping() || self.health.current() == Health::Stopping {
                            stop_wait = stop_wait.saturating_sub(delay);
                        }
                        std::thread::sleep(delay);
                    }
                    Step::Retry(delay, _) if !self.health.stopping() => std::thread::sleep(delay),
                    Step::Retry(_, error) | Step::Fail(error) => {
                        return self.health.fail(format!("certificates: {error}"));
                    }
                }
            }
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
}
