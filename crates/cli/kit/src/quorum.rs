//! Refuses changes of the membership after which the cluster would have no quorum.
//!
//! The ledger only checks that all voters together are a quorum. It does not know which of them are
//! up, or which binaries they run, so these checks ask a node. Without a quorum nothing becomes
//! final, not even a transaction that undoes the change.
//!
//! # Invariants
//! - A voter counts only if it is known to be able to vote after the change.

use crate::context::Context;
use crate::error::{CliError, CliResult};
use crate::output::text::note;
use kanjo_api::cluster::{ClusterStatus, NodeView, RaftRole};
use kanjo_types::membership::{Measurement, MemberKind, MemberStatus, MembershipChange};
use kanjo_types::quorum::{Quorum, QuorumRules};
use kanjo_types::{Hash, Membership};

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

/// Checks that the cluster still has a quorum after `changes`, and warns about the voters whose
/// binary they disallow.
///
/// # Errors
/// Fails with `too_few_voters`, or if the node cannot be reached.
pub fn check_quorum_remains<'a>(
    ctx: &Context,
    changes: impl IntoIterator<Item = &'a MembershipChange>,
) -> CliResult {
    let changes = Vec::from_iter(changes);
    if changes.iter().all(|change| change.is_upgrade()) {
        return Ok(());
    }
    Forecast::of(ctx, &changes)?.check()
}

/// Returns whether a list of measurements allows a binary. An empty one allows all.
pub fn allows(measurements: &[Measurement], binary_hash: Hash) -> bool {
    measurements.is_empty() || measurements.iter().any(|it| it.binary_hash == binary_hash)
}

/// The cluster as a node sees it, and as it would be after some changes.
pub struct Forecast {
    /// The present status.
    pub before: ClusterStatus,
    /// The same, with the members, binaries and quorum rules after the changes.
    pub after: ClusterStatus,
    /// Whether the changes can take a vote away or raise the floor.
    affects_quorum: bool,
}

impl Forecast {
    /// Fetches the status, and applies `changes` to it.
    ///
    /// # Errors
    /// Fails if the node cannot be reached.
    pub fn of(ctx: &Context, changes: &[&MembershipChange]) -> CliResult<Self> {
        let client = ctx.client()?;
        let genesis = || Ok(Membership::from_genesis(&client.genesis()?).rules);
        predict(client.cluster()?, changes, genesis)
    }

    /// Works like [`check_quorum_remains`].
    ///
    /// # Errors
    /// Fails with `too_few_voters`.
    pub fn check(&self) -> CliResult {
        let Self { before, after, affects_quorum } = self;
        if !affects_quorum {
            return Ok(());
        }
        let hint =
            "first bring enough voters up, with a binary that stays allowed, or pass --force";
        require_quorum(after.nodes.iter(), after.quorum_rules.floor).map_err(|it| it.hint(hint))?;
        for (old, new) in before.nodes.iter().zip(&after.nodes) {
            let is_excluded = new.allowed == Some(false) && old.allowed != Some(false);
            if is_excluded && new.status == MemberStatus::Voting {
                let what =
                    if new.binary_hash.is_some() { "loses its vote" } else { "is not known" };
                note(&format!("warning: the binary of {} {what}", new.name));
            }
        }
        Ok(())
    }
}

/// Applies `changes` to a status. `genesis` returns the rules of the genesis.
fn predict(
    before: ClusterStatus,
    changes: &[&MembershipChange],
    genesis: impl Fn() -> CliResult<QuorumRules>,
) -> CliResult<Forecast> {
    let mut after = before.clone();
    let mut admitted = Vec::new();
    let mut excludes_binaries = false;
    let mut changes_quorum = false;
    for change in changes {
        let size = |nodes: &[NodeView]| {
            let members = nodes.iter().filter(|node| node.status != MemberStatus::Removed);
            count(members.map(|node| node.kind).chain(admitted.iter().copied()))
        };
        match change {
            MembershipChange::Admit { certificate } => admitted.push(certificate.kind),
            MembershipChange::Remove { member, .. } => {
                let removed = after.nodes.iter_mut().filter(|node| node.number == *member);
                removed.for_each(|node| node.status = MemberStatus::Removed);
                after.quorum_rules.shrink(size(&after.nodes));
                changes_quorum = true;
            }
            MembershipChange::SetFloor { floor, .. } => {
                let finality = after.quorum_rules.finality;
                let size = size(&after.nodes);
                after.quorum_rules = floor
                    .map_or_else(&genesis, |floor| Ok(QuorumRules::new(finality, floor, size)))?;
                after.quorum_rules.grow(size);
                changes_quorum = true;
            }
            MembershipChange::Allow { measurement } => {
                // An empty list allows every binary, so its first entry excludes all others.
                excludes_binaries |= after.measurements.is_empty();
                after.measurements.push(measurement.clone());
            }
            MembershipChange::Disallow { binary_hash } => {
                after.measurements.retain(|it| it.binary_hash != *binary_hash);
                excludes_binaries = true;
            }
            MembershipChange::Readmit { .. }
            | MembershipChange::BeginUpgrade { .. }
            | MembershipChange::EndUpgrade { .. }
            | MembershipChange::ActivateProtocol { .. } => {}
        }
    }
    // The ledger refuses to empty the list, and a standalone node ignores it.
    if !after.measurements.is_empty() && before.role != RaftRole::Standalone {
        let is_listed = |hash| allows(&after.measurements, hash);
        for node in &mut after.nodes {
            let if_unknown = excludes_binaries.then_some(false);
            node.allowed = node.binary_hash.map(is_listed).or(if_unknown);
        }
    }
    Ok(Forecast { before, after, affects_quorum: excludes_binaries || changes_quorum })
}
