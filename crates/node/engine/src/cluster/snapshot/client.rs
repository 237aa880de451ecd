//! The fetching side of a snapshot transfer: decides whether this member needs a snapshot, and
//! fetches one from the first peer that delivers.
//!
//! A member without history takes a snapshot whenever a peer has one. A member with history keeps
//! that complete if it can, and takes one only if the leader has pruned the blocks that it needs.
//!
//! # Invariants
//! - A peer can delay a transfer only for a bounded time, and cannot change its result.
//! - Each round tries every peer that is not excluded, first those that have failed least often.
//! - A peer is never blamed for what another one sent.
//! - Replication is paused during a transfer, and resumes if no peer delivers.

use super::deadline::TransferDeadline;
use super::server::{Offer, Request};
use super::tail::TailVerifier;
use crate::cluster::ClusterState;
use crate::cluster::status::name_of;
use bytes::Bytes;
use crossbeam_channel::{Receiver, RecvTimeoutError, bounded};
use kanjo_node_data::config::Config;
use kanjo_node_data::health::HealthMonitor;
use kanjo_node_data::persist::snapshot::format::{HISTORY_CHUNK_LEN, Manifest};
use kanjo_node_data::persist::snapshot::staging::{Completion, Staging};
use kanjo_node_data::persist::snapshot::{
    InvalidSnapshot, SnapshotError, SnapshotFiles, window_ms,
};
use kanjo_node_data::query::reader::Reader;
use kanjo_replica::history::decode_page;
use kanjo_transport::bus::{BusError, Topic};
use kanjo_types::codec;
use kanjo_types::membership::MemberStatus;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Interval at which a waiting thread checks whether the node is stopping.
const TICK: Duration = Duration::from_millis(50);
/// Interval between requests for offers while no block becomes final.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which a member without history waits for all offers before it accepts log entries.
const FIRST_OFFERS_WAIT: Duration = Duration::from_secs(3);
const OFFER_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which a peer is not asked again after it sent wrong data.
const EXCLUSION: Duration = Duration::from_secs(30);
/// Minimum interval between log lines about progress.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The reason why a transfer from one peer ended.
#[derive(Debug, thiserror::Error)]
enum TransferError {
    #[error(transparent)]
    Invalid(#[from] InvalidSnapshot),
    #[error("it continues another history than this member's")]
    OtherHistory,
    #[error("it does not send what it offered")]
    Withheld,
    #[error("it sends too slowly")]
    Slow,
    #[error("its blocks end too early: {0}")]
    Behind(&'static str),
    #[error(transparent)]
    Bus(#[from] BusError),
    #[error("this member cannot store it: {0}")]
    Local(#[from] SnapshotError),
    #[error("this member's Raft has stopped: {0}")]
    Raft(String),
}

/// The failed transfers from one peer.
#[derive(Default)]
struct PeerRecord {
    failures: u32,
    /// How many of them were too slow.
    timeouts: u32,
    excluded_at: Option<Instant>,
}

/// The thread that fetches a snapshot when this member needs one.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct SnapshotClient {
    pub reader: Arc<Reader>,
    pub cluster: Arc<ClusterState>,
    pub health: HealthMonitor,
    pub files: SnapshotFiles,
    pub runtime: Handle,
    /// Whether this member takes a snapshot although its peers could send all blocks.
    pub prefers_snapshot: bool,
}

/// Returns whether a member whose newest final height is `tip` should start from a snapshot.
pub fn prefers_snapshot(config: &Config, files: &SnapshotFiles, tip: u64) -> bool {
    !config.snapshots.full_history && (tip == 0 || files.staged_height().is_some())
}

impl SnapshotClient {
    /// Runs until the node stops or a snapshot is ready to be installed.
    pub fn run(mut self) {
        // A transfer cannot complete before Raft has started, which is after this thread.
        while self.cluster.raft().is_none() && !self.health.stopping() {
            std::thread::sleep(TICK);
        }
        let (started_at, mut records, mut leader_tip) = (Instant::now(), BTreeMap::new(), None);
        let (mut polled_tip, mut next_poll) = (self.reader.tip().height, Instant::now());
        while !self.health.stopping() {
            std::thread::sleep(TICK);
            let (tip, state) = (self.reader.tip().height, &self.cluster.snapshot);
            if Instant::now() < next_poll {
                continue;
            }
            next_poll = Instant::now() + POLL_INTERVAL;
            if std::mem::replace(&mut polled_tip, tip) != tip && !self.prefers_snapshot {
                state.clear();
                continue;
            }
            let (offers, is_complete) = self.offers();
            // Stop preferring a snapshot once replication has reached the first tip that the leader
            // reported. Otherwise a peer could keep pausing replication with false offers.
            let leader = self.cluster.live_leader().and_then(|leader| offers.get(&leader));
            leader_tip = leader_tip.or(leader.map(|offer| offer.tip));
            self.prefers_snapshot &= leader_tip.is_none_or(|leader_tip| tip < leader_tip);
            // The first peer to connect may have no snapshot, or fail to send it.
            if state.pauses_replication()
                && !is_complete
                && started_at.elapsed() < FIRST_OFFERS_WAIT
            {
                next_poll = Instant::now();
                continue;
            }
            let sources = self.sources(&offers, tip);
            if sources.is_empty() {
                state.clear();
                let is_known = is_complete || self.cluster.live_leader().is_some();
                self.prefers_snapshot &= !is_known || offers.is_empty();
                self.discard_overtaken(tip);
                continue;
            }
            if self.fetch_from_any(sources, &mut records) {
                return self.health.request_rollback("a snapshot is ready to be installed", None);
            }
            state.pause_replication(false);
            next_poll = Instant::now() + POLL_INTERVAL;
        }
    }

    fn discard_overtaken(&self, tip: u64) {
        if self.files.staged_height().is_some_and(|staged| staged <= tip)
            && let Err(error) = self.files.discard_staged()
        {
            tracing::warn!(%error, "cannot delete a snapshot that is no longer needed");
        }
    }

    fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Receiver<T> {
        let (sender, receiver) = bounded(1);
        self.runtime.spawn(async move { drop(sender.send(task.await)) });
        receiver
    }

    fn wait<T>(&self, result: &Receiver<T>) -> Result<T, BusError> {
        loop {
            match result.recv_timeout(TICK) {
                Err(RecvTimeoutError::Timeout) if !self.health.stopping() => {}
                received => return received.map_err(|_| BusError::Closed),
            }
        }
    }

    /// Starts a call that may stand still for `ttl`, and take `limit` in all.
    fn call(
        &self,
        to: u16,
        request: Request,
        ttl: Duration,
        limit: Duration,
    ) -> Receiver<Result<Bytes, BusError>> {
        let (bus, body) = (self.cluster.bus.clone(), codec::to_bytes(&request).into());
        self.spawn(async move {
            let call = tokio::time::timeout(limit, bus.call(to, Topic::Snapshot, body, ttl));
            call.await.unwrap_or(Err(BusError::Timeout))
        })
    }

    /// Returns the peers' offers, and whether every peer answered.
    fn offers(&self) -> (BTreeMap<u16, Offer>, bool) {
        let membership = self.cluster.membership();
        let peers = membership.numbered().filter(|(number, member)| {
            *number != self.cluster.me && member.status != MemberStatus::Removed
        });
        let call =
            |(peer, _)| (peer, self.call(peer, Request::Offer, OFFER_TIMEOUT, 5 * OFFER_TIMEOUT));
        let calls: Vec<_> = peers.map(call).collect();
        let offer = |(peer, call): &(u16, Receiver<Result<Bytes, BusError>>)| {
            Some((*peer, codec::from_bytes(&self.wait(call).ok()?.ok()?).ok()?))
        };
        let offers: BTreeMap<u16, Offer> = calls.iter().filter_map(offer).collect();
        let is_complete = offers.len() == calls.len();
        (offers, is_complete)
    }

    /// Returns the peers to fetch from, best first; none if this member needs no snapshot.
    fn sources(&self, offers: &BTreeMap<u16, Offer>, tip: u64) -> Vec<Source> {
        let leader = self.cluster.live_leader();
        let has_pruned = |offer: &Offer| offer.first_held > tip;
        let is_needed = match leader {
            Some(leader) => offers.get(&leader).is_some_and(has_pruned),
            None => offers.values().all(has_pruned),
        };
        if !is_needed && !self.prefers_snapshot {
            return Vec::new();
        }
        let staged = self.files.staged_height();
        let source = |(peer, offer): (&u16, &Offer)| {
            let resumable = staged.filter(|_| [offer.newest, offer.oldest].contains(&staged));
            let height = resumable.or(offer.newest).filter(|height| *height > tip)?;
            Some(Source { peer: *peer, height, tip: offer.tip })
        };
        let mut sources: Vec<Source> = offers.iter().filter_map(source).collect();
        // The leader comes last among equals, because it has the most work.
        sources.sort_by_key(|it| {
            (Some(it.height) != staged, Reverse(it.height), Some(it.peer) == leader)
        });
        sources
    }

    /// Tries the sources in turn, and returns whether a transfer is complete.
    fn fetch_from_any(
        &self,
        mut sources: Vec<Source>,
        records: &mut BTreeMap<u16, PeerRecord>,
    ) -> bool {
        sources.sort_by_key(|source| records.get(&source.peer).map_or(0, |it| it.failures));
        for source in sources {
            let record = records.entry(source.peer).or_default();
            let is_excluded = record.excluded_at.is_some_and(|at| at.elapsed() < EXCLUSION);
            if is_excluded || self.health.stopping() {
                continue;
            }
            let (height, peer) = (source.height, name_of(&self.cluster.membership(), source.peer));
            tracing::info!(height, peer, "fetching a snapshot");
            let (deadline, logged_at) = (TransferDeadline::new(record.timeouts), Instant::now());
            let name = peer.clone();
            let mut transfer =
                Transfer { client: self, source, name, deadline, bytes: 0, logged_at };
            let Err(error) = transfer.run() else {
                tracing::info!(height, peer, bytes = transfer.bytes, "fetched a snapshot");
                return true;
            };
            if let TransferError::Invalid(InvalidSnapshot::Protocol(error)) = error {
                self.health.fail(error.to_string());
                return false;
            }
            tracing::warn!(height, peer, %error, "a snapshot transfer failed");
            let reason = format!("the snapshot of block {height} from {peer} failed: {error}");
            self.cluster.snapshot.show(reason, "a peer that has a valid snapshot".to_owned());
            record.failures = record.failures.saturating_add(1);
            if matches!(error, TransferError::Slow) {
                record.timeouts = record.timeouts.saturating_add(1);
            }
            if matches!(
                error,
                TransferError::Invalid(_) | TransferError::OtherHistory | TransferError::Withheld
            ) {
                record.excluded_at = Some(Instant::now());
                let why = format!("its snapshot of block {height} was refused: {error}");
                self.cluster.record_suspicion(source.peer, why);
            }
        }
        false
    }
}

/// A snapshot that a peer offers.
#[derive(Clone, Copy)]
struct Source {
    peer: u16,
    height: u64,
    /// The height up to which it offers blocks.
    tip: u64,
}

/// One attempt to fetch a snapshot from one peer.
struct Transfer<'a> {
    client: &'a SnapshotClient,
    source: Source,
    name: String,
    deadline: TransferDeadline,
    bytes: u64,
    logged_at: Instant,
}

impl Transfer<'_> {
    fn run(&mut self) -> Result<(), TransferError> {
        let (client, height) = (self.client, self.source.height);
        let manifest = Manifest::decode(&self.request(Request::Manifest { height })?)?;
        let (light_client, chunks) = manifest.verify(&client.reader.genesis)?;
        if manifest.height() != height {
            return Err(InvalidSnapshot::Manifest("it is not of the offered height").into());
        }
        let mut tail = TailVerifier::new(&manifest, light_client.clone())?;
        // Only now is it proven that this member is behind.
        client.cluster.snapshot.pause_replication(true);
        let mut staging = client.files.stage(&manifest)?;
        while staging.chunks.next_height() < manifest.chunks() {
            let from = staging.chunks.next_height();
            self.show(format!("chunk {} of {}", from + 1, manifest.chunks()));
            let (mut verified, mut checked) = (Vec::new(), Ok(()));
            for (number, chunk) in (from..).zip(self.page(Request::Chunks { height, from })?) {
                checked = chunks.verify(number, &chunk);
                if checked.is_err() {
                    break;
                }
                verified.push(chunk);
            }
            client.files.check_space(verified.iter().map(Vec::len).sum())?;
            staging.append_chunks(&verified)?;
            checked?;
        }
        self.check_own_history(&staging)?;
        loop {
            let is_resumed = staging.next_height() > height;
            let fetched = self.fetch_tail(&mut staging, &mut tail);
            drop(staging);
            if !matches!(fetched, Err(TransferError::Invalid(_))) {
                return fetched.and_then(|()| self.complete(&manifest, tail));
            }
            client.files.discard_staged_blocks()?;
            if !is_resumed {
                return fetched;
            }
            // Terms are not certified, so the fault may be in entries that another peer sent. This
            // one gets a second attempt, from the start of the tail.
            staging = client.files.stage(&manifest)?;
            tail = TailVerifier::new(&manifest, light_client.clone())?;
        }
    }

    fn request(&mut self, request: Request) -> Result<Bytes, TransferError> {
        let (start, timeout) =
            (Instant::now(), self.deadline.timeout().ok_or(TransferError::Slow)?);
        let call = self.client.call(self.source.peer, request, timeout, self.deadline.page_limit());
        let response = match self.client.wait(&call)? {
            Err(BusError::Timeout) => return Err(TransferError::Slow),
            response => response?,
        };
        self.deadline.record(start.elapsed(), response.len());
        self.bytes += response.len() as u64;
        Ok(response)
    }

    /// Requests a page of items, which is never empty.
    fn page(&mut self, request: Request) -> Result<Vec<Vec<u8>>, TransferError> {
        decode_page(&self.request(request)?)
            .filter(|it| !it.is_empty())
            .ok_or(TransferError::Withheld)
    }

    fn show(&mut self, waiting_for: String) {
        let (height, peer) = (self.source.height, &self.name);
        if self.logged_at.elapsed() >= LOG_INTERVAL {
            self.logged_at = Instant::now();
            tracing::info!(
                height,
                peer,
                bytes = self.bytes,
                at = waiting_for,
                "fetching a snapshot"
            );
        }
        let reason = format!("it is fetching the snapshot of block {height} from {peer}");
        self.client.cluster.snapshot.show(reason, waiting_for);
    }

    /// Checks that the snapshot descends from this member's newest final block, which it replaces.
    fn check_own_history(&self, staging: &Staging) -> Result<(), TransferError> {
        let own = self.client.reader.tip();
        if own.height >= self.source.height {
            return Err(TransferError::Behind("this member has passed the snapshot"));
        }
        let chunk = staging.chunks.read(own.height / HISTORY_CHUNK_LEN);
        let chunk = chunk.map_err(SnapshotError::from)?.unwrap_or_default();
        let theirs = chunk.as_chunks().0.get((own.height % HISTORY_CHUNK_LEN) as usize);
        (theirs == Some(&own.header_hash.0)).then_some(()).ok_or(TransferError::OtherHistory)
    }

    fn fetch_tail(
        &mut self,
        staging: &mut Staging,
        tail: &mut TailVerifier,
    ) -> Result<(), TransferError> {
        for height in self.source.height..staging.next_height() {
            if self.client.health.stopping() {
                return Err(SnapshotError::Stopping.into());
            }
            let (signed, entry) = staging.block(height)?;
            tail.advance(&signed, &entry).map_err(SnapshotError::from)?;
        }
        while staging.next_height() <= self.source.tip {
            let from = staging.next_height();
            self.show(format!("block {from} of {}", self.source.tip));
            let items = self.page(Request::Blocks { from })?.into_iter();
            let blocks = items.map(|item| tail.verify(item)).collect::<Result<Vec<_>, _>>()?;
            staging.append_blocks(&blocks)?;
        }
        Ok(())
    }

    /// Checks that the staged data can replace this member's, and marks it as complete.
    fn complete(&self, manifest: &Manifest, tail: TailVerifier) -> Result<(), TransferError> {
        let SnapshotClient { reader, cluster, files, .. } = self.client;
        if tail.time_ms <= manifest.at.header.time_ms.saturating_add(window_ms(&reader.genesis)) {
            return Err(TransferError::Behind("they do not cover the idempotency window"));
        }
        // The peer's memberships must include the newest one that this member knows. Otherwise the
        // voters of an earlier epoch could forge a different chain of memberships.
        let known = cluster.membership();
        match tail.light_client.membership(known.epoch) {
            None => return Err(TransferError::Behind("this member knows a later membership")),
            Some(theirs) if *theirs != known => return Err(TransferError::OtherHistory),
            Some(_) => {}
        }
        let raft = cluster.raft().cloned().ok_or(BusError::Closed)?;
        let own = raft.log().hard_state().map_err(|it| TransferError::Raft(it.to_string()))?;
        let last = tail.last;
        if own.last > last {
            return Err(TransferError::Behind("this member's log goes further"));
        }
        if own.term < last.term {
            // A log whose term is above the vote's would look like a lost vote at the next start.
            let raised = self.client.spawn(async move { raft.raise_term(last.term).await });
            self.client.wait(&raised)?.map_err(|it| TransferError::Raft(it.to_string()))?;
        }
        let keeps_old_logs = reader.tip().height > 0;
        let (height, voters) = (manifest.height(), tail.voters);
        Ok(files.complete(&Completion { height, last, voters, keeps_old_logs })?)
    }
}
