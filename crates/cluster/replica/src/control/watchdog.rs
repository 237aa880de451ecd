//! The watchdog task: pings the peers and drives the [rules](crate::watchdog) for stepping down,
//! campaigning and readiness. It is separate from the manager, which can block for seconds.

use super::{ControlState, Effect, Host, sleep};
use crate::clock::{LedgerClock, ROUND_TRIP_MAX_MS};
use crate::watchdog::{self, NotReady, Observation, PING_INTERVAL};
use bytes::Bytes;
use kanjo_consensus::raft::{RaftNode, RaftStatus};
use kanjo_transport::bus::Topic;
use kanjo_types::codec;
use openraft::AsyncRuntime;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Number of evaluations per round of pings.
const TICKS_PER_PING: u32 = 4;
/// Time after which a sentinel that hangs counts as unavailable. An idle one is probed each second.
const SENTINEL_SILENCE_MAX: Duration = Duration::from_secs(4);

impl<R: AsyncRuntime> ControlState<R> {
    /// Returns the response to a peer's ping. `tip` is the newest height that readers see.
    pub fn answer_ping(&self, clock: &LedgerClock, tip: u64) -> Bytes {
        Bytes::from(codec::to_bytes(&self.watchdog.lock().report(clock, tip + 1)))
    }

    /// Returns why the member cannot serve current data, and for how long that has been so.
    pub fn not_ready(&self, clock: &LedgerClock) -> Option<(NotReady, Duration)> {
        self.watchdog.lock().not_ready(clock.reading().monotonic_ms)
    }
}

/// The watchdog task. Locks are taken in the order clock, watchdog.
pub struct WatchdogTask<H: Host> {
    /// The member.
    pub host: Arc<H>,
    /// Its Raft node.
    pub raft: RaftNode<H::Runtime>,
    /// How long a leader may go without a response from a quorum before it steps down.
    pub quorum_timeout: Duration,
}

impl<H: Host> WatchdogTask<H> {
    /// Runs until the member stops.
    pub async fn run(self) {
        let mut logged = None;
        let state = self.host.state();
        while !self.host.is_stopping() {
            let peers: Vec<_> = watchdog::peers(&state.effective_membership(), state.me).collect();
            state.round_trips.lock().retain(|peer, _| peers.contains(peer));
            for peer in peers {
                drop(H::Runtime::spawn(ping(self.host.clone(), peer)));
            }
            for _ in 0..TICKS_PER_PING {
                if self.host.is_stopping() {
                    return;
                }
                self.tick();
                sleep::<H>(PING_INTERVAL / TICKS_PER_PING).await;
            }
            // An election, or the start of a member, is not worth a warning.
            let lasting = (self.host.with_clock(|clock| state.not_ready(clock)))
                .filter(|(_, lasted)| logged.is_some() || *lasted > self.quorum_timeout * 2)
                .map(|(reason, _)| reason);
            match (std::mem::replace(&mut logged, lasting) == lasting, lasting) {
                (true, _) => {}
                (false, Some(reason)) => tracing::warn!("not ready: {reason}"),
                (false, None) => tracing::warn!("ready"),
            }
        }
    }

    fn tick(&self) {
        let (host, state) = (&self.host, self.host.state());
        let (raft, membership) = (self.raft.status(), state.membership());
        self.examine_log(&raft);
        let (tip, last_block_ms) = host.tip();
        let storage = host.storage();
        let signing_seen_at = *state.signing_seen_at.lock();
        let seen = Observation {
            me: state.me,
            raft: &raft,
            quorum_silence: self.raft.quorum_silence(),
            quorum_timeout: self.quorum_timeout,
            membership: &membership,
            next_final: tip + 1,
            unpersisted: self.unpersisted(tip),
            flushing: storage.is_flushing().then(|| storage.store().height().unwrap_or(0)),
            waits_for_flush: storage.is_saturated(),
            signing_seen_at,
            is_transferring: host.bus().is_transferring_entries(),
            last_block_ms,
            has_uncommitted: state.uncommitted_for().is_some(),
            can_sign: membership.allows(&host.binary_hash())
                && !state.is_sentinel_unreachable()
                && state.since(signing_seen_at) < SENTINEL_SILENCE_MAX,
        };
        let decision = host.with_clock(|clock| state.watchdog.lock().tick(clock, &seen));
        self.raft.allow_campaigns(decision.may_campaign);
        if let Some(reason) =
            decision.step_down.filter(|_| *state.resigned_term.borrow() < raft.term)
        {
            tracing::warn!(term = raft.term, "stepping down as leader: {reason}");
            state.expect_leader_change(reason.code());
            state.resigned_term.send_replace(raft.term);
            let (node, term) = (self.raft.clone(), raft.term);
            // Raft may be blocked on the sentinel or the disk. If it has stopped, the manager
            // reports that.
            drop(H::Runtime::spawn(async move { node.step_down(term).await }));
        }
    }

    /// Returns the lowest height that waits for the disk.
    fn unpersisted(&self, tip: u64) -> Option<u64> {
        let state = self.host.state();
        // A full disk does not count as a stall, because the manager transfers leadership for it.
        // If every member's disk is full, one must remain the leader to report that to clients.
        let is_full =
            self.raft.is_disk_full() || state.certificates_blocked.load(Ordering::Acquire);
        let height = state.persisted_to.load(Ordering::Acquire);
        // The genesis is the tip even before it has a certificate.
        (height <= tip && tip > 0 && !is_full).then_some(height)
    }

    fn examine_log(&self, raft: &RaftStatus) {
        if !self.host.state().watchdog.lock().should_examine_log(raft) {
            return;
        }
        let (host, node) = (self.host.clone(), self.raft.clone());
        let work = move || match node.last_uncommitted_block() {
            Ok(block) => host.state().watchdog.lock().set_uncommitted(block),
            Err(error) => tracing::warn!(%error, "cannot read the end of the log"),
        };
        drop(H::Runtime::spawn(H::run_blocking(work)));
    }
}

async fn ping<H: Host>(host: Arc<H>, peer: u16) {
    let sent_ms = host.with_clock(|clock| clock.reading().monotonic_ms);
    let ttl = Duration::from_millis(ROUND_TRIP_MAX_MS);
    let (state, sent_at) = (host.state(), host.state().uptime());
    let call = host.bus().call(peer, Topic::Ping, Bytes::new(), ttl);
    let Some(body) = call.await.ok().filter(|_| !host.is_stopping()) else {
        state.round_trips.lock().remove(&peer);
        return;
    };
    state.round_trips.lock().insert(peer, state.since(sent_at));
    match codec::from_bytes(&body) {
        Ok(report) => {
            host.with_clock(|clock| state.watchdog.lock().receive(clock, peer, sent_ms, report))
        }
        Err(error) => host.perform(Effect::Suspect(peer, format!("response to a ping: {error}"))),
    }
}
