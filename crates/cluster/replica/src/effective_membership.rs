//! Effective (uncommitted) membership: members that appear in a node's Raft log but not yet in its
//! ledger.
//!
//! A node learns about members by executing blocks, and it executes only committed ones. After a
//! cluster-wide power failure, nothing is known to be committed until a leader is elected. That
//! leader, or a voter needed for its quorum, may have been admitted by the newest blocks of the
//! log. The node therefore reads from the log which peers to connect to and whose proposals to
//! append. Votes still count only under the executed membership.
//!
//! # Invariants
//! - The log only adds members; it never changes one that is known from executed blocks.
//! - The blocks that are read were appended with the signature of a member's sentinel.

use crate::witness::membership_created_by;
use kanjo_consensus::entry::Content;
use kanjo_consensus::log::LogReader;
use kanjo_consensus::raft::RaftStatus;
use kanjo_types::ChainId;
use kanjo_types::membership::Membership;
use kanjo_types::stored::decode_block;
use std::io;
use std::sync::Arc;

/// Number of entries to scan at the end of the log; many times more than are ever in flight.
const ENTRIES_MAX: u64 = 1_024;

/// Returns whether Raft has a voter or learner that is not in `known`.
#[must_use]
pub fn has_unknown_members(raft: &RaftStatus, known: &Membership) -> bool {
    let mut numbers = raft.voters.iter().flatten().chain(&raft.learners);
    numbers.any(|number| known.member(*number).is_none())
}

/// Returns `executed` extended by the members that later blocks in the log add, or `None` if they
/// add none. Reads from disk.
///
/// # Errors
/// Returns the I/O error if the log cannot be read.
pub fn read_effective_membership(
    log: &LogReader,
    chain: ChainId,
    executed: &Membership,
) -> io::Result<Option<Arc<Membership>>> {
    let end = log.next_index();
    let from = executed.height.saturating_add(1).max(end.saturating_sub(ENTRIES_MAX));
    for index in (from..end).rev() {
        let Some(entry) = log.entry(index)? else { continue };
        let Content::Block(bytes) = entry.content() else { continue };
        let Ok(block) = decode_block(bytes, chain) else { continue };
        // A block whose rows do not match its header will be void, so keep scanning below it.
        if let Ok(Some(newest)) = membership_created_by(&block) {
            return Ok(with_added_members(executed, &newest));
        }
    }
    Ok(None)
}

fn with_added_members(executed: &Membership, newest: &Membership) -> Option<Arc<Membership>> {
    let more = newest.members.get(executed.members.len()..)?;
    if more.is_empty() {
        return None;
    }
    let mut merged = executed.clone();
    merged.members.extend_from_slice(more);
    Some(Arc::new(merged))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::membership::{Member, MemberKind, MemberStatus, NodeCertificate};
    use kanjo_types::quorum::{FinalityMode, Quorum, QuorumRules};
    use std::collections::BTreeSet;

    fn member(name: &str, status: MemberStatus) -> Member {
        let certificate = NodeCertificate {
            name: name.to_owned(),
            kind: MemberKind::Executor,
            vote_key: [1; 32],
            transport_key: [2; 32],
            address: String::new(),
            api: String::new(),
            attestor: None,
        };
        Member { certificate, status, since_epoch: 0, reason: String::new(), protocol: 1 }
    }

    fn membership(names: &[&str], status: MemberStatus) -> Membership {
        Membership {
            epoch: 0,
            links: kanjo_types::record::auxiliary::Links::default(),
            height: 0,
            members: names.iter().map(|name| member(name, status)).collect(),
            measurements: Vec::new(),
            rules: QuorumRules { finality: FinalityMode::Majority, floor: Quorum::ONE, base: None },
            protocol: 1,
            upgrade: None,
        }
    }

    #[test]
    fn the_log_adds_members_and_changes_none() {
        let executed = membership(&["a", "b"], MemberStatus::Voting);
        let newest = membership(&["a", "mallory", "c"], MemberStatus::Standby);
        let merged = with_added_members(&executed, &newest).expect("one member is added");
        assert_eq!(merged.members[..2], executed.members[..]);
        assert_eq!(merged.members[2..], newest.members[2..]);
        assert_eq!(merged.voters().count(), 2, "the voters are unchanged");
        assert!(
            with_added_members(&newest, &executed).is_none()
                && with_added_members(&executed, &executed).is_none()
        );
    }

    #[test]
    fn raft_nodes_missing_from_the_membership_are_detected() {
        let known = membership(&["a", "b"], MemberStatus::Voting);
        let raft = |voters: &[u16], learners: &[u16]| RaftStatus {
            role: kanjo_consensus::raft::Role::Follower,
            term: 1,
            leader: None,
            last_log: None,
            committed: None,
            voters: vec![voters.iter().copied().collect()],
            learners: BTreeSet::from_iter(learners.iter().copied()),
            progress: Default::default(),
            stopped: None,
        };
        assert!(!has_unknown_members(&raft(&[0, 1], &[]), &known));
        assert!(has_unknown_members(&raft(&[0, 1, 2], &[]), &known));
        assert!(has_unknown_members(&raft(&[0, 1], &[2]), &known));
    }
}
