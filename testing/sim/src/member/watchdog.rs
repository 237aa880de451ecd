//! The watchdog task: pings, step-down and readiness. Models the node's
//! `cluster/control/watchdog.rs`.

use super::Member;
use super::start::has_bug;
use crate::byzantine::ByzantineBehaviour;
use crate::context::InjectedBug;
use crate::time::{Rt, ms, sleep, spawn};
use bytes::Bytes;
use kanjo_consensus::raft::RaftNode;
use kanjo_replica::clock::{LedgerClock, ROUND_TRIP_MAX_MS};
use kanjo_replica::watchdog::{self, Observation, PING_INTERVAL};
use kanjo_transport::bus::Topic;
use kanjo_types::codec;
use std::sync::Arc;
use std::time::Duration;

const TICKS_PER_PING: u32 = 4;

impl Member {
    /// Runs `work` on the ledger clock of this member's machine, advanced to the present.
    pub(crate) fn with_clock<T>(&self, work: impl FnOnce(&mut LedgerClock) -> T) -> T {
        self.sim.clocks.with(self.me, self.skew_ms, work)
    }

    /// Returns the time of a block that follows one dated `last_ms`, if one may be made.
    pub(crate) fn block_time_ms(&self, last_ms: u64) -> Option<u64> {
        self.with_clock(|clock| match has_bug(self, InjectedBug::TrustWallClock) {
            true => Some(clock.reading().wall_ms.max(last_ms)),
            // A Byzantine leader dates blocks as it likes.
            false if self.behaves_as(ByzantineBehaviour::Postdater) && !self.is_sole_voter() => {
                Some(clock.time_ms().max(last_ms) + 86_400_000)
            }
            false => clock.block_time_ms(last_ms).ok(),
        })
    }

    /// Returns whether Raft needs nobody but one member.
    pub(crate) fn is_sole_voter(&self) -> bool {
        self.raft().is_some_and(|raft| raft.status().voters.iter().any(|set| set.len() == 1))
    }

    /// Returns whether this member would answer its readiness probe with success.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let now_ms = self.with_clock(|clock| clock.reading().monotonic_ms);
        self.watchdog.lock().not_ready(now_ms).is_none()
    }

    pub(super) fn answer_ping(&self) -> Bytes {
        let report = self.with_clock(|clock| self.watchdog.lock().report(clock, self.next_final()));
        Bytes::from(codec::to_bytes(&report))
    }
}

/// Runs until the member dies.
pub(super) async fn run(member: Arc<Member>, raft: RaftNode<Rt>, quorum_timeout: Duration) {
    let mut resigned_term = 0;
    loop {
        watchdog::peers(&member.known_members(), member.me)
            .for_each(|peer| spawn(ping(member.clone(), peer)));
        for _ in 0..TICKS_PER_PING {
            if !member.is_alive() {
                return;
            }
            tick(&member, &raft, quorum_timeout, &mut resigned_term);
            sleep(PING_INTERVAL / TICKS_PER_PING).await;
        }
    }
}

async fn ping(member: Arc<Member>, peer: u16) {
    let sent_ms = member.with_clock(|clock| clock.reading().monotonic_ms);
    let answer = member.request(peer, Topic::Ping, Bytes::new(), ms(ROUND_TRIP_MAX_MS)).await;
    if let Some(report) = answer.ok().and_then(|body| codec::from_bytes(&body).ok())
        && member.is_alive()
    {
        member.with_clock(|clock| member.watchdog.lock().receive(clock, peer, sent_ms, report));
    }
}

fn tick(member: &Member, node: &RaftNode<Rt>, quorum_timeout: Duration, resigned_term: &mut u64) {
    let (raft, membership) = (node.status(), member.membership());
    if member.watchdog.lock().should_examine_log(&raft)
        && let Ok(block) = node.last_uncommitted_block()
    {
        member.watchdog.lock().set_uncommitted(block);
    }
    let seen = Observation {
        me: member.me,
        raft: &raft,
        quorum_silence: node.quorum_silence(),
        quorum_timeout,
        membership: &membership,
        next_final: member.next_final(),
        last_block_ms: member.tip().time_ms,
        has_uncommitted: member.proposal_age().is_some(),
        can_sign: !member.sim.is_sentinel_unavailable(member.me),
    };
    let decision = member.with_clock(|clock| member.watchdog.lock().tick(clock, &seen));
    if has_bug(member, InjectedBug::NoStepDown) {
        return;
    }
    node.allow_campaigns(decision.may_campaign);
    if let Some(reason) = decision.step_down.filter(|_| *resigned_term < raft.term) {
        member.log(format!("steps down: {reason}"));
        *resigned_term = raft.term;
        let node = node.clone();
        spawn(async move { drop(node.step_down(raft.term).await) });
    }
}
