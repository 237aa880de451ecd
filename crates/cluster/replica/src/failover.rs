//! Failover and reconfiguration rules: failure detection, choice of the next leader, and when a
//! member rejoins or is ejected.

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_consensus::raft::RaftStatus;
use kanjo_types::Hash;
use kanjo_types::membership::{Member, MemberStatus, Membership, Notice, NoticeSignature};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum number of heights by which a replica may trail the commit index and still ask to vote
/// again.
pub const LAG_MAX: u64 = 64;

/// Time for a broken connection to a healthy leader to be re-established. It is slightly below the
/// 100 ms polling interval; at exactly 100 ms, every other poll would come just too early.
const RECONNECT_GRACE: Duration = Duration::from_millis(90);
/// Time that each executor gets for its election before the next one starts its own.
const CANDIDATE_SLOT: Duration = Duration::from_millis(300);

/// A membership request between members, sent on the notices topic.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum MembershipRequest {
    /// Asks the leader to record a notice in the ledger.
    Submit {
        /// The membership change.
        notice: Notice,
        /// Signatures of the members that agree to it.
        signatures: Vec<NoticeSignature>,
    },
    /// Asks a voter to confirm that these members are unreachable.
    Eject {
        /// The epoch that the request applies to.
        epoch: u64,
        /// Member numbers.
        members: Vec<u16>,
    },
}

/// Returns the Raft voters and learners that a leader needs for `membership`. Every non-voter that
/// is not removed is a learner, so that a quarantined member's state can be compared again.
///
/// A learner is promoted only once its log contains the block that created `membership`. After a
/// disaster recovery, the membership has voters whose logs are still empty. As Raft voters, they
/// would all be recovering, and each would wait for the others to become intact.
#[must_use]
pub fn raft_members(raft: &RaftStatus, membership: &Membership) -> (BTreeSet<u16>, BTreeSet<u16>) {
    let is_ready = |number: &u16| {
        raft.voters.iter().any(|voters| voters.contains(number))
            || raft.progress.get(number).copied().flatten() >= Some(membership.height)
    };
    let voters = numbers(membership.voters().filter(|(number, _)| is_ready(number)));
    let present = membership.numbered().filter(|(_, it)| it.status != MemberStatus::Removed);
    let learners = numbers(present.filter(|(number, _)| !voters.contains(number)));
    (voters, learners)
}

/// Returns whether Raft's voters and learners are those of [`raft_members`].
#[must_use]
pub fn is_aligned(raft: &RaftStatus, membership: &Membership) -> bool {
    let (voters, learners) = raft_members(raft, membership);
    raft.voters.as_slice() == [voters] && raft.learners == learners
}

fn numbers<T>(members: impl Iterator<Item = (u16, T)>) -> BTreeSet<u16> {
    members.map(|(number, _)| number).collect()
}

/// Returns whether this member's vote would count. A vote from a binary that is not allowed is
/// invalid and is held against the member.
#[must_use]
pub fn has_vote(membership: &Membership, me: u16, binary_hash: &Hash) -> bool {
    membership.member(me).is_some_and(Member::votes) && membership.allows(binary_hash)
}

/// Returns the voting executors other than `me`: the members that may take over leadership.
/// Witnesses are excluded because they produce no blocks and transfer leadership at once, possibly
/// back to the previous leader.
#[must_use]
pub fn other_executors(membership: &Membership, me: u16) -> BTreeSet<u16> {
    let others = membership.voters().filter(|(number, _)| *number != me);
    numbers(others.filter(|(_, member)| member.executes()))
}

/// Returns the executor that should start an election at `now`, given that `leader` is unreachable.
/// Reachable executors take turns to avoid split votes. Returns `None` while the leader is
/// reachable or may still reconnect.
#[must_use]
pub fn next_candidate(
    membership: &Membership,
    leader: u16,
    detector: &FailureDetector,
    now: Duration,
) -> Option<u16> {
    let down_for = now.checked_sub(*detector.0.get(&leader)?)?.checked_sub(RECONNECT_GRACE)?;
    let mut available = other_executors(membership, leader);
    available.retain(|number| !detector.0.contains_key(number));
    let turn = usize::try_from(down_for.as_millis() / CANDIDATE_SLOT.as_millis()).ok()?;
    let index = turn.checked_rem(available.len())?;
    available.into_iter().nth(index)
}

/// Returns the best target for a leadership transfer: the reachable voter that has replicated most
/// of the log.
#[must_use]
pub fn transfer_target(
    voters: &BTreeSet<u16>,
    reachable: &BTreeSet<u16>,
    raft: &RaftStatus,
) -> Option<u16> {
    let available = voters.intersection(reachable).copied();
    available.max_by_key(|voter| raft.progress.get(voter).copied().flatten())
}

/// Returns whether any of `members` has replicated the leader's whole log.
#[must_use]
pub fn any_is_up_to_date(members: &BTreeSet<u16>, raft: &RaftStatus) -> bool {
    let has = |number: &u16| raft.progress.get(number).copied().flatten();
    members.iter().any(|number| has(number) >= raft.last_log)
}

/// Returns whether `me` and the reachable voters together form a quorum.
#[must_use]
pub fn is_quorum_reachable(membership: &Membership, me: u16, reachable: &BTreeSet<u16>) -> bool {
    membership.is_quorum(|number| number == me || reachable.contains(&number))
}

/// Returns the peers to ask for missing certificates: the leader, plus one peer chosen round-robin,
/// because the peers asked earlier may lack the certificates too.
#[must_use]
pub fn certificate_sources(leader: Option<u16>, peers: &BTreeSet<u16>, turn: usize) -> Vec<u16> {
    let other = peers.iter().nth(turn.checked_rem(peers.len()).unwrap_or(0)).copied();
    leader.filter(|leader| peers.contains(leader)).into_iter().chain(other).collect()
}

/// Returns whether a non-voting member has caught up far enough to rejoin the voters. `next_final`
/// is the lowest height that is not final locally.
#[must_use]
pub fn may_rejoin(status: MemberStatus, committed: Option<u64>, next_final: u64) -> bool {
    let is_inactive =
        matches!(status, MemberStatus::Standby | MemberStatus::Left | MemberStatus::Ejected);
    is_inactive
        && committed.is_some_and(|committed| committed.saturating_sub(next_final) <= LAG_MAX)
}

/// The reason a member does not support a [`MembershipRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Objection {
    /// The cluster would lose its quorum without this member.
    #[error("member {0} cannot leave: too few of the remaining voters are reachable")]
    NoQuorumWithout(u16),
    /// The request is for another epoch than this one.
    #[error("this node is at epoch {0}")]
    OtherEpoch(u64),
    /// A member that is to be ejected is up.
    #[error("member {0} is reachable from this node")]
    Reachable(u16),
    /// The notice is a disaster recovery, whose block would be void.
    #[error("only governors can certify a recovery")]
    Recovery,
}

/// Checks whether the leader may accept another member's notice. A member that leaves while others
/// are down could leave too few voters to let anyone rejoin.
///
/// # Errors
/// Returns the reason for rejecting the notice.
pub fn check_notice(
    notice: &Notice,
    membership: &Membership,
    me: u16,
    reachable: &BTreeSet<u16>,
) -> Result<(), Objection> {
    let member = match notice {
        Notice::Leave { member } => member,
        Notice::Recover { .. } => return Err(Objection::Recovery),
        Notice::Rejoin { .. }
        | Notice::Eject { .. }
        | Notice::Quarantine { .. }
        | Notice::Support { .. } => return Ok(()),
    };
    if membership.has_quorum_without(*member, |number| number == me || reachable.contains(&number))
    {
        return Ok(());
    }
    Err(Objection::NoQuorumWithout(*member))
}

/// Checks whether this member agrees to ejecting `members`.
///
/// # Errors
/// Returns the reason if the epoch differs or one of them is not in `down`.
pub fn check_ejection(
    epoch: u64,
    members: &[u16],
    membership: &Membership,
    down: &BTreeSet<u16>,
) -> Result<(), Objection> {
    if membership.epoch != epoch {
        return Err(Objection::OtherEpoch(membership.epoch));
    }
    match members.iter().find(|member| !down.contains(member)) {
        Some(here) => Err(Objection::Reachable(*here)),
        None => Ok(()),
    }
}

/// Failure detector: tracks which voters are unreachable, and since when.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FailureDetector(BTreeMap<u16, Duration>);

impl FailureDetector {
    /// Records which members are reachable at `now`, measured from an arbitrary fixed origin.
    pub fn observe(
        &mut self,
        membership: &Membership,
        me: u16,
        reachable: &BTreeSet<u16>,
        now: Duration,
    ) {
        // Non-voters are not tracked; the timer restarts when a member becomes a voter again.
        self.0.retain(|number, _| membership.member(*number).is_some_and(Member::votes));
        for (number, _) in membership.voters() {
            if number == me || reachable.contains(&number) {
                self.0.remove(&number);
            } else {
                self.0.entry(number).or_insert(now);
            }
        }
    }

    /// Returns the voters that have been unreachable for at least `eject_after`.
    #[must_use]
    pub fn down(&self, now: Duration, eject_after: Duration) -> BTreeSet<u16> {
        let is_down = |since: &Duration| now.saturating_sub(*since) >= eject_after;
        self.0.iter().filter(|(_, since)| is_down(since)).map(|(number, _)| *number).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::finality::testing::{WITH_WITNESS, genesis};
    use kanjo_types::membership::MemberKind;

    #[test]
    fn leadership_is_never_offered_to_a_witness() {
        let membership = Membership::from_genesis(&genesis(&WITH_WITNESS));
        assert_eq!(membership.voters().count(), 3);
        assert_eq!(other_executors(&membership, 0), BTreeSet::from([1]));
    }

    #[test]
    fn executors_take_turns_as_candidate_once_the_leader_is_unreachable() {
        let membership = Membership::from_genesis(&genesis(&[MemberKind::Executor; 4]));
        let ms = Duration::from_millis;
        let mut detector = FailureDetector::default();
        let mut observe = |available: &[u16], at| {
            detector.observe(&membership, 1, &available.iter().copied().collect(), at);
            detector.clone()
        };
        let all = observe(&[0, 2, 3], ms(5_000));
        assert_eq!(
            next_candidate(&membership, 0, &all, ms(9_000)),
            None,
            "the leader is reachable"
        );
        let gone = observe(&[2, 3], ms(10_000));
        let candidate_at =
            |detector: &FailureDetector, at| next_candidate(&membership, 0, detector, ms(at));
        assert_eq!(candidate_at(&gone, 10_089), None, "the leader may still reconnect");
        let candidates = [10_090, 10_389, 10_390, 10_690, 10_990].map(|at| candidate_at(&gone, at));
        assert_eq!(candidates, [Some(1), Some(1), Some(2), Some(3), Some(1)]);
        let two_gone = observe(&[3], ms(10_200));
        assert_eq!([10_400, 10_700].map(|at| candidate_at(&two_gone, at)), [Some(3), Some(1)]);
        assert_eq!(
            candidate_at(&observe(&[0, 3], ms(10_500)), 10_800),
            None,
            "the leader has reconnected"
        );
    }

    #[test]
    fn certificate_sources_rotate_through_all_peers() {
        let peers = BTreeSet::from([0, 1, 3, 4]);
        let asked = |turn| certificate_sources(Some(3), &peers, turn);
        assert!((0..9).all(|turn| asked(turn).first() == Some(&3)), "the leader is always asked");
        let others: BTreeSet<u16> = (5..9).flat_map(asked).collect();
        assert_eq!(others, peers);
        assert_eq!(
            certificate_sources(Some(2), &peers, 0),
            [0],
            "an unreachable leader is skipped"
        );
        assert!(certificate_sources(None, &BTreeSet::new(), 7).is_empty());
    }
}
