//! The threads that look after a member's [history](kanjo_replica::history) and its index, and
//! their calls to the other members.

use crate::cluster::ClusterState;
use bytes::Bytes;
use futures_util::future::join_all;
use kanjo_node_data::config::Config;
use kanjo_node_data::health::HealthMonitor;
use kanjo_node_data::persist::archive::poll_interval;
use kanjo_node_data::persist::pacing::Pacing;
use kanjo_node_data::persist::{data, reindex, repair};
use kanjo_node_data::priority::lower_priority;
use kanjo_node_data::query::lost_rows;
use kanjo_node_data::query::reader::Reader;
use kanjo_node_data::query::retention::needed_from_ms;
use kanjo_replica::control::manager::ToManager;
use kanjo_replica::history::{Census, History, Keeper, Peers, Retention, Round};
use kanjo_replica::watchdog::peers;
use kanjo_transport::bus::{Bus, Topic};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Interval between two rounds that have nothing to copy.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// The time for which a page of blocks or of snapshot chunks may make no progress.
const PAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Minimum interval between log lines about progress, or about the same failure.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Limit on the size of a range file, which is built in memory.
const FILE_BYTES_MAX: u64 = 32 << 20;
/// The bytes that a scrub of the index reads without a pause.
const INDEX_SCRUB_STEP_BYTES: u64 = 100 << 10;

/// Calls over the bus, for threads that may block. Never use it on `runtime` itself.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct BusPeers {
    pub bus: Arc<dyn Bus>,
    pub runtime: Handle,
    /// Weak, so that it does not keep a stopped node's state alive. It is empty during a repair
    /// before the start, when there is no cluster state yet.
    pub cluster: Weak<ClusterState>,
}

impl Peers for BusPeers {
    fn call(&self, to: &[u16], topic: Topic, body: Bytes) -> Vec<(u16, Bytes)> {
        let timeout = if topic == Topic::Placement { STATUS_TIMEOUT } else { PAGE_TIMEOUT };
        let (sender, responses) = crossbeam_channel::bounded(1);
        let (bus, to) = (self.bus.clone(), to.to_vec());
        self.runtime.spawn(async move {
            let calls: Vec<_> =
                to.iter().map(|it| bus.call(*it, topic, body.clone(), timeout)).collect();
            let all = to.into_iter().zip(join_all(calls).await);
            let _ = sender.send(all.filter_map(|(peer, it)| Some((peer, it.ok()?))).collect());
        });
        // A runtime that shuts down drops the task, which ends this wait at once.
        responses.recv().unwrap_or_default()
    }

    fn suspect(&self, member: u16, reason: String) {
        match self.cluster.upgrade() {
            Some(cluster) => cluster.record_suspicion(member, reason),
            None => tracing::warn!(member, "a member {reason}"),
        }
    }
}

/// The time from which the books need the blocks, as it was found at the ledger's `time_ms`.
struct BooksScan {
    at: Instant,
    time_ms: u64,
    needed_from_ms: Option<u64>,
}

/// What the history thread and the index thread of a member share.
#[derive(Clone)]
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct Maintenance {
    pub config: Config,
    pub reader: Arc<Reader>,
    pub history: Arc<History>,
    pub cluster: Arc<ClusterState>,
    pub runtime: Handle,
    pub pacing: Arc<dyn Pacing>,
    pub health: HealthMonitor,
}

impl Maintenance {
    /// Runs the keeper's rounds until the node stops.
    pub fn keep_history(self, mut keeper: Keeper, disk: &Arc<dyn kanjo_store::disk::Disk>) {
        lower_priority();
        let mut opened: BTreeSet<PathBuf> = BTreeSet::new();
        let mut logged_at: Option<Instant> = None;
        let mut needed = None;
        while !self.health.stopping() {
            let present = repair::replaced_logs(&self.config.data);
            opened.retain(|dir| present.contains(dir));
            let mut unopened = &present - &opened;
            let (started_at, before, mut round) =
                (Instant::now(), self.history.census(), self.round(!unopened.is_empty()));
            round.needed_from_ms = self.needed_from_ms(&round, &mut needed);
            while let Some(dir) = round.is_current.then(|| unopened.pop_first()).flatten() {
                let logs = repair::open_replaced_logs(disk, &dir, self.reader.chain());
                if !logs.is_some_and(|logs| self.history.add_replaced_logs(dir.clone(), logs)) {
                    tracing::warn!(dir = %dir.display(), "these logs are not read or deleted");
                }
                opened.insert(dir);
            }
            let result = keeper.run(&round).and_then(|has_copied| {
                keeper.released_logs.drain(..).try_for_each(std::fs::remove_dir_all)?;
                Ok(has_copied)
            });
            let census = self.history.census();
            log_changes(&before, &census);
            if (result.is_err() || census.to_fetch > 0)
                && logged_at.is_none_or(|it| it.elapsed() >= LOG_INTERVAL)
            {
                logged_at = Some(Instant::now());
                match &result {
                    Ok(_) => tracing::info!(left = census.to_fetch, "copying old blocks"),
                    Err(error) => tracing::warn!(%error, "cannot store or release old blocks"),
                }
            }
            if keeper.scrubber.needs_salvage {
                self.restart("a log segment must be salvaged");
            } else if self.cluster.raft().is_some_and(|it| it.log().has_skipped_readable_entry()) {
                self.restart("a block that Raft had skipped has been repaired");
            } else if let Some(raft) = self.cluster.raft()
                && let Some(below) = raft.log().skip_damage()
            {
                let raft = raft.clone();
                self.runtime.spawn(async move { raft.purge(below).await });
            }
            // Copying leaves the disk and the network idle for about half of the time.
            let is_busy = matches!(result, Ok(true));
            self.health.sleep(if is_busy {
                started_at.elapsed().min(ROUND_INTERVAL)
            } else {
                ROUND_INTERVAL
            });
        }
    }

    /// Returns the time from which the books need the blocks, if this member prunes. That takes a
    /// scan, so `last` keeps the answer.
    fn needed_from_ms(&self, round: &Round, last: &mut Option<BooksScan>) -> Option<u64> {
        let policy = self.config.archiving.as_ref().filter(|policy| policy.to.is_none())?;
        // A member that catches up can meet books that were opened long ago.
        let interval = if round.is_current { poll_interval(policy) } else { LOG_INTERVAL };
        // After a confirmed jump of the clock, little real time has passed.
        let has_jumped = |it: &BooksScan| {
            round.is_current
                && Duration::from_millis(round.time_ms.saturating_sub(it.time_ms)) >= interval
        };
        last.take_if(|it| it.at.elapsed() >= interval || has_jumped(it));
        let before_ms = round.time_ms.saturating_sub(policy.older_than_ms);
        let scan = || BooksScan {
            at: Instant::now(),
            time_ms: round.time_ms,
            needed_from_ms: needed_from_ms(&self.reader, before_ms),
        };
        last.get_or_insert_with(scan).needed_from_ms
    }

    fn round(&self, has_unopened_logs: bool) -> Round {
        let Self { config, cluster, reader, .. } = self;
        let pruning = config.archiving.as_ref().filter(|policy| policy.to.is_none());
        let membership = cluster.membership();
        Round {
            now: cluster.uptime(),
            time_ms: reader.time_ms(),
            peers: peers(&membership, cluster.me).collect(),
            copies: reader.genesis.cluster.copies,
            snapshot_height: reader.store.snapshots.height(),
            retention: Retention {
                prune_after_ms: pruning.map(|policy| policy.older_than_ms),
                backed_up_to: config.backup.as_ref().map(|backup| backup.stored_height()),
            },
            needed_from_ms: None,
            free_bytes: data::disk_free(&config.data).unwrap_or(0),
            file_bytes: config.segment_bytes.min(FILE_BYTES_MAX),
            has_unopened_logs,
            is_current: cluster.raft().is_some()
                && reader.tip().height > 0
                && cluster.recovery.view(&membership).is_none()
                && !self.pacing.is_catching_up(),
        }
    }

    /// Restarts the node within its process. A leader first hands over to another voter.
    fn restart(&self, reason: &str) {
        let (cluster, membership) = (&self.cluster, self.cluster.membership());
        let executors =
            membership.voters().filter(|(number, it)| it.executes() && *number != cluster.me);
        for (successor, _) in executors {
            if cluster.live_leader() == Some(cluster.me) {
                cluster.tell_manager(ToManager::TransferLeadership(successor, "restart"));
                self.health.sleep(Duration::from_secs(1));
            }
        }
        if self.health.current() == kanjo_node_data::health::Health::Running {
            self.health.request_rollback(reason, None);
        }
    }

    /// Waits while a restart would stop the ledger only because another voter is down.
    fn wait_until_dispensable(&self) {
        let is_needed = || {
            let (membership, me) = (self.cluster.membership(), self.cluster.me);
            let up = self.cluster.reachable();
            // A new member starts to vote at any moment, and may then be needed in place of one
            // that is down.
            if membership.voters().all(|(voter, _)| voter != me) {
                return membership.voters().any(|(voter, _)| !up.contains(&voter));
            }
            membership.is_quorum(|voter| voter != me)
                && !membership.is_quorum(|voter| voter != me && up.contains(&voter))
        };
        if is_needed() {
            tracing::warn!(
                "the old blocks are indexed, but the restart waits for a voter that is down"
            );
        }
        while is_needed() && !self.health.stopping() {
            self.health.sleep(ROUND_INTERVAL);
        }
    }

    /// Scrubs the index until the node stops, and replaces one that is damaged or lacks old blocks.
    pub fn keep_index(self) {
        lower_priority();
        let (store, dir, mut scrub_at) = (&self.reader.store, &self.config.data, Instant::now());
        while !self.health.stopping() {
            // Until every block is found or known to be lost, it is not clear what to index.
            let census = self.history.census();
            let is_due =
                census.copies > 0 && census.unreachable.is_empty() && !self.pacing.is_catching_up();
            let replaced = if store.index.is_damaged() {
                reindex::mark_damaged(dir).map(|()| Some("the index is damaged"))
            } else if is_due && store.index_lacks_available_blocks() {
                let lost =
                    |index: &_, height| lost_rows::index_entries(&self.reader, index, height);
                reindex::build(dir, store, &lost, &self.health)
                    .inspect(|()| self.wait_until_dispensable())
                    .map(|()| Some("the old blocks are indexed"))
            } else if Instant::now() >= scrub_at {
                self.scrub_index();
                scrub_at = Instant::now() + kanjo_replica::history::SCRUB_PAUSE;
                continue;
            } else {
                Ok(None)
            };
            match replaced {
                Ok(reason) => reason.into_iter().for_each(|reason| self.restart(reason)),
                Err(_) if self.health.stopping() => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot complete the index yet");
                    self.health.sleep(LOG_INTERVAL / 2);
                }
            }
            self.health.sleep(ROUND_INTERVAL);
        }
    }

    fn scrub_index(&self) {
        let (store, mut read, mut total) = (&self.reader.store, 0, 0);
        let scrubbed = store.index.scrub(&mut |bytes| {
            read += bytes as u64;
            if read < INDEX_SCRUB_STEP_BYTES {
                return true;
            }
            total += read;
            self.health.sleep(kanjo_replica::history::scrub_time(std::mem::take(&mut read), total));
            !self.health.stopping()
                && !store.index.is_damaged()
                && !store.index_lacks_available_blocks()
        });
        if let Err(error) = scrubbed {
            tracing::warn!(%error, "cannot scrub the index");
        }
    }
}

fn log_changes(before: &Census, now: &Census) {
    if now.lost != before.lost && !now.lost.is_empty() {
        tracing::error!(blocks = %now.lost, "no member has an intact copy of these blocks");
    }
    if before.to_fetch > 0 && now.to_fetch == 0 {
        tracing::info!("no old blocks are left to copy");
    }
}
