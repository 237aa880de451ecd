//! Graceful shutdown: whether a member that is about to stop leaves the quorum, and its next step.
//!
//! Leaving helps only if it can lower the quorum, which the default floor never allows. Otherwise
//! it does harm: a member that has left cannot vote until the remaining voters let it rejoin, so
//! after a shutdown of the whole cluster only one particular majority could resume. A member that
//! merely stops therefore usually hands over leadership and stays a voter.

use kanjo_consensus::raft::{RaftStatus, Role};
use kanjo_types::membership::{Member, Membership};
use std::collections::BTreeSet;

/// The reason why a member departs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Departure {
    /// The process is about to stop. It leaves the quorum only if that helps the others.
    Stop,
    /// The member must give up its vote, because an operator asks or its binary is not allowed.
    Leave,
}

/// The next step of a departing member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaveStep {
    /// The member may stop, and stays a voter.
    Done,
    /// The member has no vote. It may stop once that is final.
    Left,
    /// The member cannot leave, because the quorum floor needs it.
    Refused,
    /// Transfer leadership first.
    TransferLeadership,
    /// Sign a leave notice.
    Sign,
}

/// Returns the next step of `me`, which is connected to the members in `reachable`.
#[must_use]
pub fn next_step(
    departure: Departure,
    membership: &Membership,
    me: u16,
    reachable: &BTreeSet<u16>,
    raft: &RaftStatus,
) -> LeaveStep {
    let is_present = |number: u16| number != me && reachable.contains(&number);
    let (last, hands_over) = match departure {
        _ if !membership.member(me).is_some_and(Member::votes) => (LeaveStep::Left, true),
        Departure::Leave if membership.has_quorum_without(me, |_| true) => (LeaveStep::Sign, true),
        Departure::Leave => (LeaveStep::Refused, false),
        Departure::Stop
            if membership.quorum().signers > membership.rules.floor.signers
                && membership.has_quorum_without(me, is_present) =>
        {
            (LeaveStep::Sign, true)
        }
        // A new leader is of no use if the others cannot finalize blocks.
        Departure::Stop => (LeaveStep::Done, membership.is_quorum(is_present)),
    };
    let leads = raft.role == Role::Leader && raft.voters.iter().any(|set| set.contains(&me));
    if leads && hands_over { LeaveStep::TransferLeadership } else { last }
}

#[cfg(test)]
mod tests {
    use super::Departure::{Leave, Stop};
    use super::LeaveStep::{Done, Left, Refused, Sign, TransferLeadership};
    use super::*;
    use crate::finality::testing::genesis;
    use kanjo_types::membership::{MemberKind, MemberStatus};
    use kanjo_types::quorum::Quorum;

    fn step(departure: Departure, membership: &Membership, role: Role, up: &[u16]) -> LeaveStep {
        let raft = RaftStatus {
            role,
            term: 1,
            leader: None,
            last_log: None,
            committed: None,
            voters: vec![BTreeSet::from([0, 1, 2])],
            learners: BTreeSet::new(),
            progress: Default::default(),
            stopped: None,
        };
        next_step(departure, membership, 0, &up.iter().copied().collect(), &raft)
    }

    #[test]
    fn under_the_default_floor_a_member_that_stops_stays_a_voter() {
        for size in 3..=5 {
            let all = Membership::from_genesis(&genesis(&vec![MemberKind::Executor; size]));
            assert_eq!(step(Stop, &all, Role::Follower, &[1, 2, 3, 4]), Done);
            assert_eq!(step(Stop, &all, Role::Leader, &[1, 2, 3, 4]), TransferLeadership);
            assert_eq!(step(Stop, &all, Role::Leader, &[1]), Done, "nobody could take over");
        }
    }

    #[test]
    fn a_member_leaves_only_down_to_the_floor() {
        let mut membership = Membership::from_genesis(&genesis(&[MemberKind::Executor; 3]));
        assert_eq!(step(Leave, &membership, Role::Follower, &[1, 2]), Sign);
        membership.members[2].status = MemberStatus::Left;
        assert_eq!(step(Leave, &membership, Role::Leader, &[1]), Refused);
        assert_eq!(step(Stop, &membership, Role::Leader, &[1]), Done);
        membership.rules.floor = Quorum::ONE;
        assert_eq!(step(Stop, &membership, Role::Leader, &[1]), TransferLeadership);
        assert_eq!(step(Stop, &membership, Role::Follower, &[1]), Sign);
        assert_eq!(step(Stop, &membership, Role::Follower, &[]), Done);
        membership.members[0].status = MemberStatus::Left;
        assert_eq!(step(Stop, &membership, Role::Follower, &[1]), Left);
    }
}
