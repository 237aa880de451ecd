//! Member lifecycle: this node rejoins the voters after catch-up, leaves before a planned shutdown,
//! stops voting if its binary is not allowed, and stops once the governors remove it.
//!
//! | status | condition | action |
//! |---|---|---|
//! | standby, left, ejected | caught up, binary allowed | sign `Rejoin`, send it to the leader |
//! | voting | binary not allowed, others continue | sign `Leave` |
//! | voting | shutting down | see [`kanjo_replica::departure`] |
//! | removed | | end the epoch at the sentinel, report it and stop |

use crate::cluster::commit::finality::Event;
use crate::cluster::commit::signing::ToSign;
use crate::cluster::control::manager::{Manager, PAUSE_MAX, REQUEST_TIMEOUT, TICK};
use crate::cluster::error::LeaveError;
use kanjo_consensus::raft::RaftStatus;
use kanjo_replica::departure::{self, Departure, LeaveStep};
use kanjo_replica::failover;
use kanjo_types::membership::{MemberStatus, Membership, Notice};
use std::time::Instant;
use tokio::sync::oneshot;

impl Manager {
    pub(crate) async fn check_own_status(&mut self, raft: &RaftStatus) {
        let membership = self.cluster.membership();
        let Some(me) = membership.member(self.cluster.me) else { return };
        if me.status == MemberStatus::Removed {
            return self.stop_if_removal_is_final(&membership, &me.reason).await;
        }
        if !membership.allows(&self.cluster.binary_hash()) {
            return self.handle_disallowed_binary(raft, &membership).await;
        }
        if std::mem::take(&mut self.state.logged_disallowed_binary) {
            tracing::warn!("the cluster now allows this node's binary");
        }
        let next = self.store.log.next_height();
        if !self.state.leaving && failover::may_rejoin(me.status, raft.committed, next) {
            self.rejoin(&membership).await;
        }
    }

    /// Returns whether the block that created `membership` is final locally or has been proven by
    /// another source.
    fn is_final(&self, membership: &Membership) -> bool {
        self.store.log.next_height() > membership.height
            || self.cluster.knows_epoch(membership.epoch)
    }

    /// Waits until the sentinel refuses the epochs below `epoch`. A node that is about to stop gets
    /// no later chance to tell it.
    async fn enter_epoch(&self, epoch: u64) {
        let (reply, entered) = oneshot::channel();
        let _ = self.signer.send(ToSign::EnterEpoch { epoch, reply: Some(reply) });
        if !matches!(tokio::time::timeout(REQUEST_TIMEOUT, entered).await, Ok(Ok(()))) {
            tracing::warn!(
                epoch,
                "the sentinel has not confirmed that this node's epoch has ended"
            );
        }
    }

    /// Stops the node once its removal is final.
    async fn stop_if_removal_is_final(&self, membership: &Membership, reason: &str) {
        if self.is_final(membership) {
            self.enter_epoch(membership.epoch).await;
            let Membership { epoch, height, .. } = membership;
            self.health.fail(format!(
                "governors removed this node from the cluster (epoch {epoch}, block {height}): {reason}"
            ));
        }
    }

    /// Handles running a binary that is not allowed, whose votes are neither requested nor counted.
    /// A voter leaves the quorum once the others have shown that they can finalize blocks without
    /// it; leaving earlier would not help.
    async fn handle_disallowed_binary(&mut self, raft: &RaftStatus, membership: &Membership) {
        if !self.state.logged_disallowed_binary {
            self.state.logged_disallowed_binary = true;
            let program = self.cluster.binary_hash();
            tracing::error!(
                "this node has no vote: the cluster does not allow its binary {program}. \
                    Have a governor allow it (kanjo cluster allow {program}), or restart the \
                    node with an allowed binary"
            );
        }
        let is_voter = membership.member(self.cluster.me).is_some_and(|me| me.votes());
        let others_progress = self.store.log.next_height() > membership.height.saturating_add(1);
        if !is_voter || !others_progress || Instant::now() < self.state.next_attempt {
            return;
        }
        self.state.next_attempt = Instant::now() + REQUEST_TIMEOUT;
        match self.take_leave_step(Departure::Leave, raft, membership).await {
            Ok(_) | Err(LeaveError::Floor(_)) => {}
            Err(error) => tracing::warn!(%error, "the sentinel did not sign the leave notice"),
        }
    }

    async fn rejoin(&mut self, membership: &Membership) {
        if self.cluster.live_leader().is_none() || Instant::now() < self.state.next_attempt {
            return;
        }
        self.state.next_attempt = Instant::now() + REQUEST_TIMEOUT;
        let notice = Notice::Rejoin { member: self.cluster.me };
        match self.sign(membership.epoch, &notice).await {
            Ok(statement) => self.submit_notice(notice, vec![statement]).await,
            Err(error) => tracing::warn!(%error, "the sentinel did not sign the return notice"),
        }
    }

    /// Takes one step towards leaving the quorum: a leader transfers leadership, any other voter
    /// signs a leave notice. Returns `true` when no step remains.
    async fn take_leave_step(
        &mut self,
        departure: Departure,
        raft: &RaftStatus,
        membership: &Membership,
    ) -> Result<bool, LeaveError> {
        let me = self.cluster.me;
        match departure::next_step(departure, membership, me, &(self.reachable)(), raft) {
            LeaveStep::Done => return Ok(true),
            LeaveStep::Refused => return Err(LeaveError::Floor(membership.rules.floor)),
            LeaveStep::Left if self.is_final(membership) => {
                self.enter_epoch(membership.epoch).await;
                return Ok(true);
            }
            LeaveStep::Left => {}
            LeaveStep::TransferLeadership => {
                if self.pause().await {
                    self.transfer_leadership(&failover::other_executors(membership, me)).await;
                    if !self.state.leaving {
                        // Resumes production if the transfer failed.
                        let _ = self.finality.send(Event::Resume);
                    }
                }
            }
            LeaveStep::Sign => {
                let notice = Notice::Leave { member: me };
                let statement = self.sign(membership.epoch, &notice).await?;
                self.submit_notice(notice, vec![statement]).await;
            }
        }
        Ok(false)
    }

    /// Prepares a planned shutdown: transfers leadership and, if the node leaves the quorum, signs
    /// the notice and waits until it is final.
    pub(crate) async fn leave(&mut self, departure: Departure) -> Result<(), LeaveError> {
        let was_leaving = std::mem::replace(&mut self.state.leaving, true);
        let left = self.drive_leave(departure).await;
        if matches!(left, Err(LeaveError::Floor(_))) {
            // The node stays a full member, and so may be elected.
            self.state.leaving = was_leaving;
        }
        if self.cluster.membership().member(self.cluster.me).is_some_and(|me| me.votes()) {
            // The node is still a voter and may lead until it stops, so it must be able to produce
            // blocks.
            let _ = self.finality.send(Event::Resume);
        }
        left
    }

    async fn drive_leave(&mut self, departure: Departure) -> Result<(), LeaveError> {
        let deadline = Instant::now() + PAUSE_MAX;
        while Instant::now() < deadline {
            let membership = self.cluster.membership();
            if self.take_leave_step(departure, &self.raft.status(), &membership).await? {
                return Ok(());
            }
            for _ in 0..5 {
                tokio::time::sleep(TICK).await;
                self.check_raft(&self.raft.status());
            }
        }
        Err(LeaveError::TimedOut)
    }
}
