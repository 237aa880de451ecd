//! Telemetry for role assignment: this node benchmarks its CPU once and reports everything else
//! every second.

use crate::cluster::ClusterState;
use crate::cluster::control::roles::{
    Assignment, OTHERS_MAX, QueueState, TelemetryReport, assign, bit,
};
use crate::cluster::error::MalformedMessage;
use bytes::Bytes;
use kanjo_api::cluster::NodeRole;
use kanjo_node_data::persist::store::BlockStore;
use kanjo_transport::bus::Topic;
use kanjo_types::invariant::narrow;
use kanjo_types::signature::{KeyKind, SecretKey, verify};
use kanjo_types::{Hash, codec};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Interval between telemetry reports.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);
/// Age at which a report is ignored.
const STALE: Duration = Duration::from_secs(4);
/// Duration of the CPU benchmark.
const BENCHMARK_TIME: Duration = Duration::from_millis(30);
/// Number of recent heights over which voting reliability is measured.
const WINDOW: usize = 128;
/// Number of heights below which it is not reported.
const WINDOW_MIN: usize = 16;
/// Number of newest heights to skip, because their votes may still arrive.
const RECENT_SKIPPED: u64 = 2;
/// First byte of a message. Increment it whenever [`TelemetryReport`] changes.
const VERSION: u8 = 3;
/// Maximum size of an accepted message.
const BYTES_MAX: usize = 64 << 10;

/// The CPU and disk that this node reports on.
#[derive(Clone)]
pub struct LocalResources {
    /// The number of threads that verify signatures.
    pub verify_threads: usize,
    /// The data directory.
    pub data: PathBuf,
}

/// The latest telemetry of this node and its peers.
#[derive(Default)]
pub struct Telemetry {
    by_node: Mutex<BTreeMap<u16, (Instant, TelemetryReport)>>,
    vote_history: Mutex<VoteHistory>,
    /// The least round trip to each connected peer, in microseconds. A leader's present ones
    /// include the queues of its own transfers.
    round_trips: Mutex<BTreeMap<u16, u64>>,
    /// This node's part in consuming the transaction queue.
    pub queue: Mutex<QueueState>,
}

/// The voters in this node's certificates of recent heights, that is, those that voted in time.
#[derive(Default)]
struct VoteHistory {
    /// The leader under which they were certified. Older ones say nothing about that leader.
    leader: Option<u16>,
    next: u64,
    heights: VecDeque<BTreeSet<u16>>,
}

impl Telemetry {
    /// Stores a report received from another node.
    pub(crate) fn receive(&self, from: u16, body: &Bytes) -> Result<(), MalformedMessage> {
        if body.len() > BYTES_MAX {
            return Err(MalformedMessage::ReportTooLong);
        }
        let (version, body) = body.split_first().ok_or(MalformedMessage::ReportEmpty)?;
        if *version != VERSION {
            // A different build, as during a rolling upgrade. Only nodes of that build use the
            // report.
            return Ok(());
        }
        let report: TelemetryReport = codec::from_bytes(body)?;
        if !report.is_bounded() {
            return Err(MalformedMessage::TooManyMembers);
        }
        self.by_node.lock().insert(from, (Instant::now(), report));
        Ok(())
    }

    /// Returns the reports that are not stale, by node.
    pub(crate) fn fresh(&self) -> BTreeMap<u16, TelemetryReport> {
        let by_node = self.by_node.lock();
        let fresh = by_node.iter().filter(|(_, (at, _))| at.elapsed() < STALE);
        fresh.map(|(number, (_, report))| (*number, report.clone())).collect()
    }

    /// Returns the current role assignments.
    pub(crate) fn roles(&self, cluster: &ClusterState) -> Vec<Assignment> {
        assign(&cluster.membership(), &self.fresh(), cluster.live_leader())
    }

    /// Takes this node's measurements, stores them and broadcasts them.
    pub(crate) fn publish_report(
        &self,
        resources: &LocalResources,
        store: &BlockStore,
        cluster: &ClusterState,
    ) {
        self.update_vote_history(store, cluster.live_leader());
        let membership = cluster.membership();
        let peer_status =
            cluster.transport().map(|peer_status| peer_status.peers()).unwrap_or_default();
        let mut least = self.round_trips.lock();
        let round_trips = peer_status.iter().filter_map(|link| {
            let (peer, is_up) = (link.peer.number, link.connected.iter().all(|up| *up));
            let micros = link.round_trip_us.filter(|_| is_up)?;
            Some((peer, least.get(&peer).map_or(micros, |least| micros.min(*least))))
        });
        *least = round_trips.take(OTHERS_MAX).collect();
        let voters: Vec<u16> = membership.voters().map(|(number, _)| number).collect();
        let suspected: BTreeSet<u16> =
            cluster.suspicions().into_iter().map(|(member, _, _)| member).collect();
        let height = store.tip().height;
        let own = TelemetryReport {
            verifications_per_s: verifications_per_s(resources.verify_threads),
            disk_free: kanjo_node_data::persist::data::disk_free(&resources.data).unwrap_or(0),
            height,
            lag: cluster.committed.load(Ordering::Relaxed).saturating_sub(height),
            round_trips: Vec::from_iter(least.clone()),
            in_time: self.in_time(&voters),
            suspected: suspected.into_iter().collect(),
            accepts: cluster.role_mask(),
            binary_hash: cluster.binary_hash(),
            queue: *self.queue.lock(),
        };
        let message = [&[VERSION], codec::to_bytes(&own).as_slice()].concat();
        cluster.bus.publish(Topic::Telemetry, Bytes::from(message));
        self.by_node.lock().insert(cluster.me, (Instant::now(), own));
    }

    /// Records the voters of the certificates added since the last call.
    fn update_vote_history(&self, store: &BlockStore, leader: Option<u16>) {
        let mut vote_history = self.vote_history.lock();
        let end = (store.tip().height + 1).saturating_sub(RECENT_SKIPPED);
        if leader.is_some() && vote_history.leader != leader {
            *vote_history =
                VoteHistory { leader, next: end + RECENT_SKIPPED, ..VoteHistory::default() };
        }
        let start = vote_history.next.max(end.saturating_sub(WINDOW as u64));
        for height in start..end {
            let Ok(signed) = store.log.logs_only().signed_header(height) else { break };
            let voters = signed.certificate.votes.iter().map(|vote| vote.voter).collect();
            vote_history.heights.push_back(voters);
            vote_history.next = height + 1;
        }
        let surplus = vote_history.heights.len().saturating_sub(WINDOW);
        vote_history.heights.drain(..surplus);
    }

    fn in_time(&self, voters: &[u16]) -> Vec<(u16, u16)> {
        let vote_history = self.vote_history.lock();
        let count = vote_history.heights.len();
        if count < WINDOW_MIN {
            return Vec::new();
        }
        let share = |voter: u16| {
            let votes_cast =
                vote_history.heights.iter().filter(|voters| voters.contains(&voter)).count();
            (voter, narrow(votes_cast * 1_000 / count, "a share is at most 1,000"))
        };
        voters.iter().map(|voter| share(*voter)).collect()
    }
}

/// Converts configured roles to a bit mask.
pub fn mask(roles: &[NodeRole]) -> u8 {
    roles.iter().fold(0, |mask, role| mask | bit(*role))
}

/// Returns this machine's signature verifications per second: the single-thread rate, measured once
/// per process, times `threads`.
fn verifications_per_s(threads: usize) -> u64 {
    static ONE_THREAD: OnceLock<u64> = OnceLock::new();
    let one = *ONE_THREAD.get_or_init(benchmark);
    one.saturating_mul(threads as u64)
}

fn benchmark() -> u64 {
    let Ok(key) = SecretKey::from_seed(KeyKind::Ed25519, [7; 32]) else { return 0 };
    let digest = Hash([9; 32]);
    let (public, signature) = (key.public(), key.sign(&digest));
    // The fastest one counts, because other processes may interrupt the rest.
    let (start, mut fastest) = (Instant::now(), BENCHMARK_TIME);
    while start.elapsed() < BENCHMARK_TIME {
        let began = Instant::now();
        if !verify(&public, &digest, &signature) {
            return 0;
        }
        fastest = fastest.min(began.elapsed());
    }
    u64::try_from(1_000_000_000 / fastest.as_nanos().max(1)).unwrap_or(u64::MAX)
}
