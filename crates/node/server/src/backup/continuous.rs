//! Continuous backup: a thread beside the node that extends the backup at an interval.
//!
//! Every node stores its own files. The member with the backup role also stores the blocks, and any
//! other does so when the backup has fallen two rounds behind, because the holder of the role may
//! have no target or may not reach it. The thread only reads the data directory, so a slow target
//! never delays the node or its restart after a rollback.

use crate::backup::source::{OperatorHome, Session};
use crate::backup::{Error, expire, purge_names};
use crate::node::RunningNode;
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded, unbounded};
use kanjo_api::cluster::NodeRole;
use kanjo_backup::{BackupError, BackupKey, Target};
use kanjo_node_data::backup_status::BackupStatus;
use kanjo_node_data::clock::{Clock as _, SystemClock};
use kanjo_node_data::persist::store::Tip;
use kanjo_node_data::priority::lower_priority;
use kanjo_node_engine::cluster::ClusterState;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// How long a stopping node waits for its last round.
const FINISH_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest interval between two deletions of old objects.
const EXPIRY_INTERVAL_MAX: Duration = Duration::from_secs(3_600);

/// What the thread knows of the running node. It keeps none of the node's state alive.
struct NodeView {
    tip: watch::Receiver<Tip>,
    cluster: Option<Weak<ClusterState>>,
    history: Weak<kanjo_replica::history::History>,
}

impl NodeView {
    fn has_backup_role(&self) -> bool {
        let Some(cluster) = &self.cluster else { return true };
        cluster.upgrade().is_some_and(|cluster| cluster.has_role(NodeRole::Backup))
    }
}

enum Message {
    Started(NodeView),
    /// The node has stopped cleanly. The sender is dropped after the last round.
    Stopped(Sender<()>),
}

/// The handle of a continuous backup. Dropping it ends the thread.
pub struct ContinuousBackup {
    messages: Sender<Message>,
    status: BackupStatus,
}

impl ContinuousBackup {
    /// Starts the thread, which waits for [`Self::follow`]. An unreachable target is retried, and
    /// shows in the log and the metrics. `keep` is the retention time; see [`expire`].
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub fn start(
        dir: &Path,
        target: Target,
        key: BackupKey,
        interval: Duration,
        keep: Option<Duration>,
        home: Arc<dyn OperatorHome>,
    ) -> Result<Self, Error> {
        let ((messages, inbox), status) = (unbounded(), BackupStatus::default());
        let task = Task {
            dir: dir.to_owned(),
            target,
            key,
            status: status.clone(),
            keep,
            home,
            expiry: None,
            session: None,
            earlier_heights: [None; 2],
            failure: None,
        };
        let thread = std::thread::Builder::new().name("kanjo-backup".to_owned());
        thread.spawn(move || task.run(&inbox, interval)).map_err(BackupError::io(dir))?;
        Ok(Self { messages, status })
    }

    /// Returns the metrics, for [`Config::backup`](crate::Config::backup).
    #[must_use]
    pub fn status(&self) -> BackupStatus {
        self.status.clone()
    }

    /// Backs up `node` from now on. Call it after every start.
    pub fn follow(&self, node: &RunningNode) {
        let view = NodeView {
            tip: node.watch_tip(),
            cluster: node.cluster().map(Arc::downgrade),
            history: node.history().map(Arc::downgrade).unwrap_or_default(),
        };
        let _ = self.messages.send(Message::Started(view));
    }

    /// Runs a last round after the node has stopped.
    pub fn finish(self) {
        let (done, ended) = bounded(0);
        let _ = self.messages.send(Message::Stopped(done));
        if ended.recv_timeout(FINISH_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            tracing::error!("the last backup timed out; run 'kanjo backup' to complete it");
        }
    }
}

struct Task {
    dir: PathBuf,
    target: Target,
    key: BackupKey,
    status: BackupStatus,
    keep: Option<Duration>,
    home: Arc<dyn OperatorHome>,
    /// The thread that last deleted old objects, and its start.
    expiry: Option<(JoinHandle<()>, Instant)>,
    session: Option<Session>,
    /// The node's height in the last two rounds, oldest first.
    earlier_heights: [Option<u64>; 2],
    /// The failure that was logged last.
    failure: Option<String>,
}

impl Task {
    fn run(mut self, inbox: &Receiver<Message>, interval: Duration) {
        let mut node = None;
        loop {
            match inbox.recv_timeout(interval) {
                Ok(Message::Started(view)) => node = Some(view),
                Ok(Message::Stopped(_done)) => {
                    self.failure = None;
                    let outcome = self.round(None);
                    return self.record(outcome);
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if let Some(node) = &node {
                let outcome = self.round(Some(node)).and_then(|()| self.start_expiry(node));
                self.record(outcome);
            }
        }
    }

    /// Deletes old payee names and applies the retention time, if that is due. It can take long, so
    /// no round waits for it.
    fn start_expiry(&mut self, node: &NodeView) -> Result<(), Error> {
        let keep = self.keep;
        let interval = keep.map_or(EXPIRY_INTERVAL_MAX, |it| EXPIRY_INTERVAL_MAX.min(it / 8));
        if self.expiry.as_ref().is_some_and(|(it, at)| !it.is_finished() || at.elapsed() < interval)
        {
            return Ok(());
        }
        // Members without the backup role wait until twice as much has expired, so they delete
        // blocks only if the member with the role fails to.
        let steps = if node.has_backup_role() { 4 } else { 2 };
        let (dir, target, key) = (self.dir.clone(), self.target.clone(), self.key.clone());
        let status = self.status.clone();
        let thread = std::thread::Builder::new().name("kanjo-expiry".to_owned()).spawn(move || {
            lower_priority();
            let expired = keep.and_then(|it| expire(&dir, &target, &key, it, it / steps).err());
            let purged = purge_names(&dir, &target, &key).err();
            let failure = expired
                .map(|error| format!("cannot apply the retention time: {error}"))
                .or(purged.map(|error| format!("cannot delete erased payee names: {error}")));
            if let Some(failure) = &failure {
                status.failures.inc();
                tracing::error!(to = %target, "the backup {failure}");
            }
            status.details.lock().expiry_error = failure;
        });
        self.expiry = Some((thread.map_err(BackupError::io(&self.dir))?, Instant::now()));
        Ok(())
    }

    /// Extends the backup. `node` is `None` once it has stopped.
    fn round(&mut self, node: Option<&NodeView>) -> Result<(), Error> {
        let is_new = self.session.is_none();
        let mut session = match self.session.take() {
            Some(session) => session,
            None => Session::open(&self.dir, &self.target, &self.key)?,
        };
        if is_new && self.failure.is_none() && !session.has_vote_key() {
            tracing::warn!("the sentinel's vote key cannot be backed up with this member");
        }
        session.history = node.map(|node| node.history.clone()).unwrap_or_default();
        session.has_retention = self.keep.is_some();
        session.home = Some(self.home.clone());
        session.writer.refresh()?;
        let next_height = session.writer.next_height();
        let height = node.map_or(u64::MAX, |node| node.tip.borrow().height);
        let writes_blocks = node.is_none_or(|node| {
            let [oldest, last] = self.earlier_heights;
            self.earlier_heights = [last, Some(height)];
            // A new session always compares the two histories.
            is_new || stores_blocks(node.has_backup_role(), height, oldest, next_height)
        });
        session.write(writes_blocks.then_some(node.is_some()), &mut |_, _| {})?;
        // Report at most this node's own height. Pruning relies on the report, and any later blocks
        // in the backup have not been compared with this node's.
        let height = height.min(session.writer.next_height().saturating_sub(1));
        self.status.height.set(i64::try_from(height).unwrap_or(i64::MAX));
        self.status.details.lock().has_blocks = session.writer.tip().is_some();
        self.session = Some(session);
        Ok(())
    }

    fn record(&mut self, outcome: Result<(), Error>) {
        let failure = outcome.err().map(|error| error.to_string());
        if let Some(error) = &failure {
            self.status.failures.inc();
            if failure != self.failure {
                tracing::error!(to = %self.target, "the backup failed: {error}");
            }
        } else {
            let now_s = SystemClock.read().wall_ms / 1_000;
            self.status.succeeded_at_s.set(i64::try_from(now_s).unwrap_or(i64::MAX));
            if self.failure.is_some() {
                tracing::warn!(to = %self.target, "the backup works again");
            }
        }
        self.status.details.lock().error.clone_from(&failure);
        self.failure = failure;
    }
}

/// Returns whether a node at `height`, which was at `oldest` two rounds ago, stores blocks in a
/// backup that ends below `next_height`. A node that is behind the backup only compares them.
fn stores_blocks(has_role: bool, height: u64, oldest: Option<u64>, next_height: u64) -> bool {
    oldest >= Some(next_height)
        || (has_role && height >= next_height)
        || height.saturating_add(1) < next_height
}

#[cfg(test)]
mod tests {
    use super::stores_blocks;

    #[test]
    fn the_backup_role_stores_new_blocks_and_others_only_when_it_falls_behind() {
        assert!(stores_blocks(true, 10, Some(9), 10));
        assert!(!stores_blocks(false, 10, Some(9), 10));
        assert!(stores_blocks(false, 10, Some(10), 10));
        assert!(!stores_blocks(true, 9, Some(9), 10));
        assert!(stores_blocks(false, 8, Some(8), 10));
    }
}
