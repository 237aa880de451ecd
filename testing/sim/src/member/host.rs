//! A simulated member as the [`Host`] of the production control plane.

use super::sequencer::SequencerMessage;
use super::start::has_bug;
use super::{Event, ExitReason, Member};
use crate::byzantine::{ByzantineBehaviour, POSTDATE_MS};
use crate::context::InjectedBug;
use crate::time::{Rt, ms, sleep};
use crate::{byzantine, equivocator, fixtures};
use bytes::Bytes;
use kanjo_consensus::vote::decode_votes;
use kanjo_replica::clock::LedgerClock;
use kanjo_replica::control::manager::ManagerError;
use kanjo_replica::control::{ControlState, Effect, Host};
use kanjo_transport::bus::{BoxFuture, Bus, BusError, Topic};
use kanjo_types::membership::{Notice, NoticeSignature};
use kanjo_types::{ChainId, Hash};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Interval at which a member without a leader queries its peers for the membership.
const DISCOVERY_INTERVAL: Duration = ms(500);

impl Host for Member {
    type Runtime = Rt;

    fn state(&self) -> &ControlState<Rt> {
        &self.control
    }

    fn bus(&self) -> &dyn Bus {
        self
    }

    fn reachable(&self) -> BTreeSet<u16> {
        self.sim.net.reachable(self.me)
    }

    fn chain(&self) -> ChainId {
        self.sim.chain
    }

    fn binary_hash(&self) -> Hash {
        fixtures::BINARY_HASH
    }

    fn next_final(&self) -> u64 {
        Self::next_final(self)
    }

    fn tip(&self) -> (u64, u64) {
        let tip = self.tip.lock();
        (tip.height, tip.time_ms)
    }

    fn storage(&self) -> &kanjo_cache::Storage {
        &self.storage
    }

    fn with_clock<T>(&self, work: impl FnOnce(&mut LedgerClock) -> T) -> T {
        Self::with_clock(self, work)
    }

    fn is_stopping(&self) -> bool {
        !self.is_alive() || self.ended().is_some()
    }

    fn perform(&self, effect: Effect) {
        let inboxes = &self.inboxes;
        match effect {
            Effect::Pause(drained) => {
                self.log("pauses block production");
                let _ = inboxes.sequencer.send(SequencerMessage::Pause);
                let _ = inboxes.sequencer.send(SequencerMessage::Barrier(drained));
            }
            Effect::Resume => drop(inboxes.finality.send(Event::Resume)),
            Effect::Role(term) => {
                self.log(term.map_or("follows".to_owned(), |term| format!("leads term {term}")));
                let _ = inboxes.finality.send(Event::Role { term });
            }
            Effect::Fetched(signed) => drop(inboxes.finality.send(Event::Fetched(signed))),
            Effect::Notice(notice, signatures) => drop(self.try_notice(notice, signatures)),
            Effect::Sign(request) => drop(inboxes.signer.send(request)),
            Effect::Connect(effective) => {
                self.log(format!("effective membership has {} members", effective.members.len()));
                self.replace_effective_membership(effective);
            }
            // Only a node's HTTP API acts on this.
            Effect::DiskFull(_) => {}
            Effect::Suspect(member, why) => self.log(format!("suspects n{member}: {why}")),
            Effect::Rollback(reason) => self.roll_back(reason, None),
            Effect::RaftStopped(why) => {
                self.end(ExitReason::Crashed(format!("Raft stopped: {why}")))
            }
            Effect::Fail(reason) => self.end(ExitReason::Fatal(reason)),
        }
    }

    fn try_notice(
        &self,
        notice: Notice,
        signatures: Vec<NoticeSignature>,
    ) -> Result<(), ManagerError> {
        self.log(format!("records the notice {notice:?}"));
        let sent = self.inboxes.sequencer.send(SequencerMessage::Notice(notice, signatures));
        sent.map_err(|_| ManagerError::Stopping)
    }

    async fn run_blocking<T, W>(work: W) -> Option<T>
    where
        T: Send + 'static,
        W: FnOnce() -> T + Send + 'static,
    {
        Some(work())
    }
}

impl Bus for Member {
    fn call(
        &self,
        to: u16,
        topic: Topic,
        body: Bytes,
        ttl: Duration,
    ) -> BoxFuture<'static, Result<Bytes, BusError>> {
        if !self.is_alive() {
            return Box::pin(async { Err(BusError::Closed) });
        }
        Box::pin(self.sim.net.clone().call(self.me, to, topic, body, ttl))
    }

    fn send(&self, to: u16, topic: Topic, body: Bytes) {
        if self.is_alive() {
            self.sim.net.send(self.me, to, topic, body);
        }
    }

    fn publish(&self, topic: Topic, body: Bytes) {
        if topic == Topic::Votes && self.behaves_as(ByzantineBehaviour::Forger) {
            byzantine::forge_own_votes(self, &body);
        }
        let equivocates = self.is_alive() && self.behaves_as(ByzantineBehaviour::Equivocator);
        match (equivocates && topic == Topic::Votes).then(|| decode_votes(body.clone())) {
            Some(Ok(votes)) => equivocator::publish_votes(self, &votes),
            _ => Self::publish(self, topic, &body),
        }
    }

    fn is_transferring_entries(&self) -> bool {
        self.sim.net.is_transferring(self.me)
    }
}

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
                Some(last_ms.max(clock.time_ms() + POSTDATE_MS))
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
        self.with_clock(|clock| self.not_ready(clock)).is_none()
    }
}

/// Membership discovery: a node that hears no leader queries the APIs of known members, since a
/// newly admitted member may be leading. Stands in for the node's HTTP client, without the proofs.
pub(super) async fn discover_membership(member: Arc<Member>) {
    let net = &member.sim.net;
    while member.is_alive() {
        sleep(DISCOVERY_INTERVAL).await;
        if member.raft().is_none_or(|raft| member.leader_if_live(&raft.status()).is_some()) {
            continue;
        }
        let known = member.membership();
        for number in net.others(member.me) {
            let other = net.member(number).filter(|_| known.member(number).is_some());
            let Some(newest) = other.map(|other| other.membership()) else { continue };
            if newest.epoch > known.epoch && net.client_hop().await && net.client_hop().await {
                member.log(format!("learns of epoch {} from n{number}", newest.epoch));
                member.set_membership(newest);
                break;
            }
        }
    }
}
