//! Raft membership changes through joint consensus.
//!
//! ```text
//!   {0 1 2} ──▶ {0 1 2} and {0 1 3} ──▶ {0 1 3}     two entries: joint, then uniform
//!                        └ if the leader fails here, the next leader completes the change
//! ```

use crate::raft::ConsensusError;
use crate::state_machine::StateMachine;
use crate::types::{Types, Voters};
use openraft::errors::{ChangeMembershipError, ClientWriteError, Fatal, RaftError};
use openraft::{AsyncRuntime, ChangeMembers, EmptyNode, Raft};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Maximum steps per change. It needs up to three (complete an interrupted change, set learners and
/// voters, remove nodes); the rest allow for concurrent changes.
const STEPS_MAX: usize = 8;

/// Retry delay and maximum attempts for completing an interrupted change.
const FINISH_RETRY_DELAY: Duration = Duration::from_millis(20);
const FINISH_TRIES_MAX: usize = 500;

/// The target Raft configuration.
pub(crate) struct TargetConfig {
    pub(crate) voters: BTreeSet<u64>,
    pub(crate) learners: BTreeSet<u64>,
}

type Change = ChangeMembers<u64, EmptyNode>;

impl TargetConfig {
    /// Returns the next step from `current`, and whether the voters it removes remain as learners.
    /// Returns `None` once the target is reached.
    fn next_step(&self, current: &Voters) -> Option<(Change, bool)> {
        let nodes: BTreeSet<u64> = current.nodes().map(|(node, _)| *node).collect();
        let wanted: BTreeSet<u64> = self.voters.union(&self.learners).copied().collect();
        let missing = added(wanted.difference(&nodes));
        match current.get_joint_config().as_slice() {
            [voters] if *voters == self.voters && missing.is_empty() => {
                let extra: BTreeSet<u64> = nodes.difference(&wanted).copied().collect();
                (!extra.is_empty()).then_some((Change::RemoveNodes(extra), true))
            }
            [voters] if *voters == self.voters => Some((Change::AddNodes(missing), true)),
            [voters] => {
                let retain = voters.difference(&self.voters).any(|node| wanted.contains(node));
                let replace = Change::ReplaceAllVoters(self.voters.clone());
                Some((Change::Batch(vec![Change::AddNodes(missing), replace]), retain))
            }
            _ => Some((end_joint(), true)),
        }
    }
}

fn added<'a>(nodes: impl Iterator<Item = &'a u64>) -> BTreeMap<u64, EmptyNode> {
    nodes.map(|node| (*node, EmptyNode {})).collect()
}

/// Returns an empty change, which openraft treats as the transition out of a joint configuration.
fn end_joint() -> Change {
    Change::AddVoterIds(BTreeSet::new())
}

/// Applies membership changes, one at a time.
pub(crate) struct Reconfigurator<R: AsyncRuntime> {
    raft: Raft<Types<R>, StateMachine<R>>,
    busy: AtomicBool,
}

/// A guard that excludes concurrent changes.
struct ChangeGuard<'a>(&'a AtomicBool);

impl Drop for ChangeGuard<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Release);
    }
}

impl<R: AsyncRuntime> Reconfigurator<R> {
    pub(crate) fn new(raft: Raft<Types<R>, StateMachine<R>>) -> Self {
        Self { raft, busy: AtomicBool::new(false) }
    }

    fn try_lock(&self) -> Result<ChangeGuard<'_>, ConsensusError> {
        if self.busy.swap(true, Ordering::AcqRel) {
            return Err(ConsensusError::InProgress);
        }
        Ok(ChangeGuard(&self.busy))
    }

    async fn current(&self) -> Result<Voters, ConsensusError> {
        let current =
            self.raft.with_raft_state(|s| s.membership_state.effective().membership().clone());
        current.await.map_err(stopped)
    }

    async fn step(&self, change: Change, retain: bool) -> Result<(), ConsensusError> {
        let done = self.raft.change_membership(change, retain).await;
        done.map(drop).map_err(refused)
    }

    pub(crate) async fn change(&self, target: &TargetConfig) -> Result<(), ConsensusError> {
        if target.voters.is_empty() || !target.voters.is_disjoint(&target.learners) {
            let text = "the voter set must be non-empty and disjoint from the learners";
            return Err(ConsensusError::Refused(text.to_owned()));
        }
        let _guard = self.try_lock()?;
        for _ in 0..STEPS_MAX {
            match target.next_step(&self.current().await?) {
                Some((change, retain)) => self.step(change, retain).await?,
                None => return Ok(()),
            }
        }
        Err(ConsensusError::InProgress)
    }

    pub(crate) async fn add_learner(&self, node: u64) -> Result<(), ConsensusError> {
        let _guard = self.try_lock()?;
        if self.current().await?.get_node(&node).is_some() {
            return Ok(());
        }
        self.step(Change::AddNodes(added([node].iter())), true).await
    }

    /// Completes a joint change started by an earlier leader, provided this node still leads and no
    /// other change is in progress.
    async fn finish(&self) -> Result<(), ConsensusError> {
        let _guard = self.try_lock()?;
        for _ in 0..FINISH_TRIES_MAX {
            if self.current().await?.get_joint_config().len() < 2 {
                return Ok(());
            }
            match self.step(end_joint(), true).await {
                // Retry until the joint entry itself is committed.
                Err(ConsensusError::InProgress) => R::sleep(FINISH_RETRY_DELAY).await,
                Err(error) => {
                    // Each attempt changes the Raft state, which triggers the next attempt. Without
                    // this delay, a leader that rejects all writes during a leadership transfer
                    // would busy-loop.
                    R::sleep(FINISH_RETRY_DELAY).await;
                    return Err(error);
                }
                Ok(()) => return Ok(()),
            }
        }
        Err(ConsensusError::InProgress)
    }
}

/// Spawns a task that completes an abandoned joint change, unless a change is in progress.
pub(crate) fn finish_interrupted<R: AsyncRuntime>(changes: &Arc<Reconfigurator<R>>) {
    if changes.busy.load(Ordering::Acquire) {
        return;
    }
    let changes = changes.clone();
    let finish = async move {
        // On failure, the current leader retries at the next Raft state change.
        if let Err(error) = changes.finish().await {
            tracing::debug!(%error, "could not complete an interrupted membership change yet");
        }
    };
    drop(R::spawn(finish));
}

fn stopped<R: AsyncRuntime>(error: Fatal<Types<R>>) -> ConsensusError {
    ConsensusError::Stopped(error.to_string())
}

fn refused<R: AsyncRuntime>(
    error: RaftError<Types<R>, ClientWriteError<Types<R>>>,
) -> ConsensusError {
    match error {
        RaftError::Fatal(error) => stopped(error),
        RaftError::APIError(
            ClientWriteError::ForwardToLeader(to) | ClientWriteError::LogEntryDiscarded(to),
        ) => ConsensusError::NotLeader(to.leader_id.and_then(|leader| u16::try_from(leader).ok())),
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
        )) => ConsensusError::InProgress,
        RaftError::APIError(error) => ConsensusError::Refused(error.to_string()),
    }
}
