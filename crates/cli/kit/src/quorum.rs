//! What the commands that stop or replace a member need to know of the quorum. The leader itself
//! refuses a transaction that would leave none.

use crate::error::{CliError, CliResult};
use kanjo_api::cluster::NodeView;
use kanjo_types::Hash;
use kanjo_types::membership::{Measurement, MemberKind, MemberStatus};
use kanjo_types::quorum::Quorum;

/// Counts members of these kinds.
pub fn count(kinds: impl Iterator<Item = MemberKind>) -> Quorum {
    kinds.fold(Quorum { signers: 0, executors: 0 }, |count, kind| Quorum {
        signers: count.signers.saturating_add(1),
        executors: count.executors.saturating_add(u16::from(kind == MemberKind::Executor)),
    })
}

/// Returns why a member adds nothing to the quorum, as the rest of a sentence about it.
pub fn outage(node: &NodeView) -> Option<&'static str> {
    match node {
        NodeView { connected: Some(false), .. } => Some("is not connected"),
        NodeView { allowed: Some(false), .. } => Some("runs a binary that is not allowed"),
        NodeView { recovering: Some(true), .. } => Some("is recovering"),
        NodeView { status: MemberStatus::Voting, .. } => None,
        _ => Some("is not a voter"),
    }
}

/// Checks that the voters among `nodes` that are available meet `floor`, and are a majority.
///
/// # Errors
/// Fails with `too_few_voters`, and names the voters that are not available.
pub fn require_quorum<'a>(nodes: impl Iterator<Item = &'a NodeView>, floor: Quorum) -> CliResult {
    let voters = Vec::from_iter(nodes.filter(|node| node.status == MemberStatus::Voting));
    let all = count(voters.iter().map(|node| node.kind));
    let needed = floor.at_least(Quorum { signers: all.signers / 2 + 1, executors: 1 });
    let left = count(voters.iter().filter(|node| outage(node).is_none()).map(|node| node.kind));
    if left.meets(needed) {
        return Ok(());
    }
    let mut what = format!("after this change, the quorum is {needed}, but {left} would be left");
    what.extend(voters.iter().filter_map(|it| Some(format!("; {} {}", it.name, outage(it)?))));
    Err(CliError::new("too_few_voters", what))
}

/// Returns whether a list of measurements allows a binary. An empty one allows all.
pub fn allows(measurements: &[Measurement], binary_hash: Hash) -> bool {
    measurements.is_empty() || measurements.iter().any(|it| it.binary_hash == binary_hash)
}
