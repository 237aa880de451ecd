//! The node's side of [recovery](kanjo_replica::control::recovery): the watermark's file, the
//! operator's requests, and fork detection.

use crate::cluster::ClusterState;
use crate::cluster::error::RequestError;
use crate::cluster::fork::ForkDetector;
use bytes::Bytes;
use kanjo_api::timeline::Timelines;
use kanjo_node_data::persist::operator::{self, Reply};
use kanjo_node_data::persist::store::BlockStore;
use kanjo_node_data::persist::timelines;
use kanjo_node_data::persist::watermark::WatermarkFile;
use kanjo_replica::control::recovery::{RecoveryIo, describe};
use kanjo_replica::recovery::{Answer, OperatorRequest, PeerRequest, Reports, Watermark};
use kanjo_types::codec;
use parking_lot::RwLock;
use std::io;
use std::sync::Arc;
use tokio::task::JoinHandle;

/// Maximum number of one peer's conflicting certificates that wait to be examined: one per side.
const CONFLICTS_MAX: usize = 2;

/// Serves a peer's request on the recovery topic. Blocks on disk I/O.
pub(crate) fn answer(
    cluster: &ClusterState,
    store: &BlockStore,
    from: u16,
    body: &[u8],
) -> Result<Bytes, RequestError> {
    if let PeerRequest::Conflict(theirs) = codec::from_bytes(body)? {
        let mut conflicts = cluster.conflicts.lock();
        let queue = conflicts.entry(from).or_default();
        queue.push_front(theirs);
        queue.truncate(CONFLICTS_MAX);
        return Ok(Bytes::new());
    }
    let raft = cluster.raft().ok_or(RequestError::Starting)?;
    let tip = store.log.next_height().checked_sub(1).map(|tip| store.log.signed_header(tip));
    cluster.answer_survey(raft, tip.transpose()?.map(Into::into))?.ok_or(RequestError::Starting)
}

/// The files and the fork detection behind a node's recovery.
pub struct RecoveryFiles {
    file: WatermarkFile,
    /// The stored timelines, as the API reads them.
    timelines: Arc<RwLock<Timelines>>,
    forks: ForkDetector,
    comparing: Option<JoinHandle<()>>,
}

impl RecoveryFiles {
    /// Discards any request that an operator made before this start.
    pub fn new(
        file: WatermarkFile,
        timelines: Arc<RwLock<Timelines>>,
        forks: ForkDetector,
    ) -> io::Result<Self> {
        operator::discard(&forks.data)?;
        Ok(Self { file, timelines, forks, comparing: None })
    }
}

impl RecoveryIo for RecoveryFiles {
    fn stored(&self) -> Option<&Watermark> {
        self.file.stored.as_ref()
    }

    fn is_copy(&self) -> bool {
        self.file.is_copy
    }

    fn store(&mut self, watermark: &Watermark) -> io::Result<()> {
        tokio::task::block_in_place(|| self.file.write(watermark))
    }

    fn timelines(&self) -> Timelines {
        self.timelines.read().clone()
    }

    fn store_timelines(&mut self, timelines: &Timelines) -> io::Result<()> {
        tokio::task::block_in_place(|| timelines::write(&self.forks.data, timelines))?;
        tracing::warn!(timeline = timelines.current(), "a restore has started a timeline");
        self.timelines.write().clone_from(timelines);
        Ok(())
    }

    fn operator_request(&self) -> Option<OperatorRequest> {
        operator::pending(&self.forks.data)
    }

    fn answer_operator(&mut self, answer: Answer) -> io::Result<()> {
        let reply = match answer {
            Answer::Done(height) => Reply::Done { height },
            Answer::Waiting(waiting) => {
                Reply::Waiting(describe(&waiting, &self.forks.cluster.membership()))
            }
            Answer::Refused(refusal) => Reply::Refused(refusal.to_string()),
        };
        operator::reply(&self.forks.data, &reply)
    }

    fn look_for_fork(&mut self, reports: Reports) {
        // In a task of its own, so that a slow peer cannot hold up the watermark.
        if self.comparing.as_ref().is_none_or(JoinHandle::is_finished) {
            self.comparing = Some(tokio::spawn(look_for_fork(self.forks.clone(), reports)));
        }
    }
}

/// Examines the certificates that peers have handed over, and compares histories with them.
async fn look_for_fork(forks: ForkDetector, reports: Reports) {
    let conflicts = std::mem::take(&mut *forks.cluster.conflicts.lock());
    for (peer, queue) in conflicts {
        for theirs in queue {
            if !forks.health.stopping() {
                forks.examine(peer, theirs).await;
            }
        }
    }
    for (peer, report) in reports {
        if let Some(tip) = report.tip.filter(|_| !forks.health.stopping()) {
            forks.compare(peer, tip).await;
        }
    }
}
