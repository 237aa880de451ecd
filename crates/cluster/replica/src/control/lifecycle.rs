//! Member lifecycle: this node rejoins the voters after catch-up, leaves before a planned shutdown,
//! stops voting if its binary is not allowed, and stops once the governors remove it.
//!
//! | status | condition | action |
//! |---|---|---|
//! | standby, left, ejected | caught up, binary allowed | sign `Rejoin`, send it to the leader |
//! | any other than quarantined | binary supports another protocol than recorded | sign `Support` |
//! | voting | binary not allowed, others continue | sign `Leave` |
//! | voting | shutting down | see [`crate::departure`] |
//! | removed | | end the epoch at the sentinel, report it and stop |

use super::manager::{Manager, TICK};
use super::signing::{SignError, ToSign};
use super::{Effect, Host, sleep, timeout};
use crate::departure::{self, Departure, LeaveStep};
use crate::failover;
use kanjo_consensus::raft::RaftStatus;
use kanjo_types::membership::{MemberStatus, Membership, Notice};
use kanjo_types::protocol;
use kanjo_types::quorum::Quorum;
use tokio::sync::oneshot;

/// The node did not leave the quorum. Stopping it is still safe.
#[derive(Debug, thiserror::Error)]
pub enum LeaveError {
    /// The node has failed or is stopping.
    #[error("the cluster manager has stopped")]
    ManagerStopped,
    /// The leave notice could not be signed.
    #[error(transparent)]
    Sign(#[from] SignError),
    /// The quorum floor needs this node.
    #[error(
        "without this node the voters could not meet the quorum floor of {0}; it can be stopped \
            without leaving, or governors can lower the floor"
    )]
    Floor(Quorum),
    /// The cluster has no leader, or cannot continue without this node.
    #[error("the cluster did not accept the leave notice in time; stopping anyway")]
    TimedOut,
}

impl<H: Host> Manager<H> {
    pub(super) async fn check_own_status(&mut self, raft: &RaftStatus) {
        let membership = self.state().membership();
        let Some(me) = membership.member(self.state().me) else { return };
        if me.status == MemberStatus::Removed {
            return self.stop_if_removal_is_final(&membership, &me.reason).await;
        }
        let (number, newest) = (self.state().me, protocol::newest());
        let is_allowed = membership.allows(&self.host.binary_hash());
        // A binary that is not allowed must not enable an activation, but it may prevent one.
        let has_news = newest < me.protocol || (newest > me.protocol && is_allowed);
        if has_news && newest >= membership.protocol && me.status != MemberStatus::Quarantined {
            self.announce(&membership, Notice::Support { member: number, protocol: newest }).await;
        }
        if !is_allowed {
            return self.handle_disallowed_binary(raft, &membership).await;
        }
        if std::mem::take(&mut self.logged_disallowed_binary) {
            tracing::warn!("the cluster now allows this node's binary");
        }
        let next = self.host.next_final();
        // A member that is held back would raise the quorum without voting. On a young ledger, the
        // lag alone does not show that.
        let is_intact = self.state().recovery.view(&membership).is_none();
        if !self.leaving && is_intact && failover::may_rejoin(me.status, raft.committed, next) {
            self.announce(&membership, Notice::Rejoin { member: number }).await;
        }
    }

    /// Returns whether the block that created `membership` is final locally or has been proven by
    /// another source.
    fn is_final(&self, membership: &Membership) -> bool {
        self.host.next_final() > membership.height || self.state().knows_epoch(membership.epoch)
    }

    /// Waits until the sentinel refuses the epochs below `epoch`. A node that is about to stop gets
    /// no later chance to tell it.
    async fn enter_epoch(&self, epoch: u64) {
        let (reply, entered) = oneshot::channel();
        self.host.perform(Effect::Sign(ToSign::EnterEpoch { epoch, reply: Some(reply) }));
        if !matches!(timeout::<H, _>(self.timeouts.request, entered).await, Some(Ok(()))) {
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
            self.host.perform(Effect::Fail(format!(
                "governors removed this node from the cluster (epoch {epoch}, block {height}): {reason}"
            )));
        }
    }

    /// Handles running a binary that is not allowed, whose votes are neither requested nor counted.
    /// A voter leaves the quorum once the others have shown that they can finalize blocks without
    /// it; leaving earlier would not help.
    async fn handle_disallowed_binary(&mut self, raft: &RaftStatus, membership: &Membership) {
        if !self.logged_disallowed_binary {
            self.logged_disallowed_binary = true;
            let program = self.host.binary_hash();
            tracing::error!(
                "this node has no vote: the cluster does not allow its binary {program}. \
                    Have a governor allow it (kanjo cluster allow {program}), or restart the \
                    node with an allowed binary"
            );
        }
        let is_voter = membership.member(self.state().me).is_some_and(|me| me.votes());
        let others_progress = self.host.next_final() > membership.height.saturating_add(1);
        if !is_voter || !others_progress || self.now() < self.next_attempt {
            return;
        }
        self.next_attempt = self.now() + self.timeouts.request;
        match self.take_leave_step(Departure::Leave, raft, membership).await {
            Ok(_) | Err(LeaveError::Floor(_)) => {}
            Err(error) => tracing::warn!(%error, "the sentinel did not sign the leave notice"),
        }
    }

    /// Signs a notice about this member and sends it to the leader, unless it has just sent one.
    async fn announce(&mut self, membership: &Membership, notice: Notice) {
        if self.state().leader_if_live(&self.raft.status()).is_none()
            || self.now() < self.next_attempt
        {
            return;
        }
        self.next_attempt = self.now() + self.timeouts.request;
        match self.sign(membership.epoch, &notice).await {
            Ok(statement) => self.submit_notice(notice, vec![statement]).await,
            Err(error) => tracing::warn!(%error, ?notice, "the sentinel did not sign a notice"),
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
        let me = self.state().me;
        match departure::next_step(departure, membership, me, &self.host.reachable(), raft) {
            LeaveStep::Done => return Ok(true),
            LeaveStep::Refused => return Err(LeaveError::Floor(membership.rules.floor)),
            LeaveStep::Left if self.is_final(membership) => {
                self.enter_epoch(membership.epoch).await;
                return Ok(true);
            }
            LeaveStep::Left => {}
            LeaveStep::TransferLeadership => {
                if self.pause().await {
                    self.transfer_leadership(&failover::other_executors(membership, me), "leaving")
                        .await;
                    if !self.leaving {
                        // Resumes production if the transfer failed.
                        self.host.perform(Effect::Resume);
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
    pub(super) async fn leave(&mut self, departure: Departure) -> Result<(), LeaveError> {
        let was_leaving = std::mem::replace(&mut self.leaving, true);
        let left = self.drive_leave(departure).await;
        if matches!(left, Err(LeaveError::Floor(_))) {
            // The node stays a full member, and so may be elected.
            self.leaving = was_leaving;
        }
        if self.state().membership().member(self.state().me).is_some_and(|me| me.votes()) {
            // The node is still a voter and may lead until it stops, so it must be able to produce
            // blocks.
            self.host.perform(Effect::Resume);
        }
        left
    }

    async fn drive_leave(&mut self, departure: Departure) -> Result<(), LeaveError> {
        let deadline = self.now() + self.timeouts.pause;
        while self.now() < deadline {
            if self.host.is_stopping() {
                return Err(LeaveError::ManagerStopped);
            }
            let membership = self.state().membership();
            if self.take_leave_step(departure, &self.raft.status(), &membership).await? {
                return Ok(());
            }
            for _ in 0..5 {
                sleep::<H>(TICK).await;
                self.check_raft(&self.raft.status());
            }
        }
        Err(LeaveError::TimedOut)
    }
}
