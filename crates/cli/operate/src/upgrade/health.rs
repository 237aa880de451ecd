//! The conditions under which a rollout continues, as functions of one node's view of the cluster.

use super::platform::Target;
use kanjo_api::cluster::{ClusterStatus, NodeView};
use kanjo_cli_kit::error::CliError;
use kanjo_cli_kit::quorum::outage;
use kanjo_client::ClientError;
use kanjo_types::Hash;
use kanjo_types::membership::MemberStatus;

/// The binary that a member should run.
#[derive(Clone, Copy)]
pub(super) enum Expected {
    Is(Hash),
    IsNot(Hash),
}

impl Expected {
    pub(super) fn matches(self, node: &NodeView) -> bool {
        node.binary_hash.is_some_and(|running| match self {
            Self::Is(hash) => running == hash,
            Self::IsNot(hash) => running != hash,
        })
    }
}

/// The reason why no further member may be restarted.
#[derive(Debug, thiserror::Error)]
pub(super) enum Problem {
    #[error("the cluster's status is unavailable ({0})")]
    Status(#[from] ClientError),
    #[error("{0} {1}")]
    Member(String, &'static str),
}

impl From<Problem> for CliError {
    fn from(problem: Problem) -> Self {
        match problem {
            Problem::Status(error) => error.into(),
            Problem::Member(..) => Self::new("unhealthy", problem),
        }
    }
}

/// Returns the members that have not been removed.
pub(super) fn members(status: &ClusterStatus) -> impl Iterator<Item = &NodeView> {
    status.nodes.iter().filter(|node| node.status != MemberStatus::Removed)
}

pub(super) fn view<'a>(status: &'a ClusterStatus, target: &Target) -> Option<&'a NodeView> {
    members(status).find(|node| node.number == target.number)
}

pub(super) fn runs(status: &ClusterStatus, target: &Target, expected: Expected) -> bool {
    view(status, target).is_some_and(|node| expected.matches(node))
}

/// Returns whether a member adds nothing to the quorum, so that restarting it costs nothing.
pub(super) fn is_down(status: &ClusterStatus, target: &Target) -> bool {
    view(status, target).is_some_and(|node| outage(node).is_some())
}

fn fault(status: &ClusterStatus, node: &NodeView) -> Option<&'static str> {
    let is_attested = node.attestation.as_ref().is_some_and(|it| it.state == "appraised");
    if !status.raft_voters.iter().all(|voters| voters.contains(&node.number)) {
        Some("is not a Raft voter")
    } else if node.binary_hash.is_none() {
        Some("has not reported its binary")
    } else if node.number != status.member {
        (!is_attested).then_some("has not passed attestation")
    } else {
        (status.not_ready.is_some() || status.leader.is_none()).then_some("is not ready")
    }
}

fn require(
    status: &ClusterStatus,
    find: impl Fn(&NodeView) -> Option<&'static str>,
) -> Result<(), Problem> {
    let problem = |node: &NodeView| Some(Problem::Member(node.name.clone(), find(node)?));
    members(status).find_map(problem).map_or(Ok(()), Err)
}

/// Checks that all members take part, and that the restarted one runs its expected binary.
pub(super) fn check(
    status: &ClusterStatus,
    restarted: Option<(&Target, Expected)>,
) -> Result<(), Problem> {
    require(status, outage)?;
    require(status, |node| fault(status, node))?;
    match restarted {
        Some((target, expected)) if !runs(status, target, expected) => {
            Err(Problem::Member(target.name.clone(), "does not run the expected binary"))
        }
        _ => Ok(()),
    }
}

/// Checks that `height` is final on every member that reports its height.
pub(super) fn check_progress(status: &ClusterStatus, height: u64) -> Result<(), Problem> {
    require(status, |node| node.height.is_some_and(|it| it < height).then_some("is behind"))
}
