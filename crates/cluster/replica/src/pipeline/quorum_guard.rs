//! The quorum guard: the leader refuses a change of the membership after which the cluster would
//! have no quorum.
//!
//! The ledger only checks that all voters together are a quorum. It does not know which of them are
//! up, or which binaries they run. Without a quorum nothing becomes final, not even a transaction
//! that undoes the change.
//!
//! # Invariants
//! - A voter counts only if it is known to be able to vote after the change.

use kanjo_ledger::ops::governance::membership::forecast;
use kanjo_ledger::{BlockContext, Ledger, PreparedTransaction};
use kanjo_types::invariant::guaranteed;
use kanjo_types::membership::{Member, Membership};
use kanjo_types::outcome::Refusal;
use kanjo_types::quorum::QuorumRules;
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Hash, Operation};
use std::collections::BTreeMap;

/// The members that are up and can vote, each with its binary if that is known.
pub type LiveMembers = BTreeMap<u16, Option<Hash>>;

/// Checks a transaction before its execution. `live` returns `None` on a ledger without a cluster.
pub(crate) fn check(
    ledger: &Ledger,
    transaction: &PreparedTransaction,
    block: BlockContext,
    live: impl FnOnce() -> Option<LiveMembers>,
) -> Result<(), RefusalError> {
    let operations = &transaction.transaction().body.operations;
    let genesis = guaranteed(ledger.membership_of(0), "the genesis is an epoch").rules;
    check_changes(operations, ledger.membership(), genesis, live).or_else(|refused| {
        // A repeat changes nothing, and its client must learn of the first outcome.
        let is_repeat = ledger.first_outcome(transaction, block.time_ms).is_some()
            || ledger.check_validity(transaction, block.time_ms).is_err();
        if is_repeat { Ok(()) } else { Err(refused) }
    })
}

fn check_changes(
    operations: &[Operation],
    before: &Membership,
    genesis: QuorumRules,
    live: impl FnOnce() -> Option<LiveMembers>,
) -> Result<(), RefusalError> {
    let changes = operations.iter().filter_map(|operation| {
        let Operation::ChangeMembership { change } = operation else { return None };
        Some(change)
    });
    let live = changes.clone().find(|it| !it.is_upgrade()).and_then(|_| live());
    let Some((after, live)) = live.and_then(|it| Some((forecast(before, changes, genesis)?, it)))
    else {
        return Ok(());
    };
    // An empty list allows every binary, so its first entry excludes all others.
    let excludes_binaries = before.measurements.iter().any(|it| !after.allows(&it.binary_hash))
        || (before.measurements.is_empty() && !after.measurements.is_empty());
    let obstacle = |number: u16| match live.get(&number) {
        None => Some("is down, recovering or unable to sign"),
        Some(None) => excludes_binaries.then_some("runs a binary that is not known yet"),
        Some(Some(binary)) => (!after.allows(binary)).then_some("would run a forbidden binary"),
    };
    if after.is_quorum(|number| obstacle(number).is_none()) {
        return Ok(());
    }
    let describe = |(number, voter): (u16, &Member)| {
        Some(format!("{} {}", voter.certificate.name, obstacle(number)?))
    };
    let voters: Vec<String> = after.voters().filter_map(describe).collect();
    // If no quorum is known to be up even now, as just after a start, the change is not to blame,
    // and the client should try again.
    let is_up = before.is_quorum(|number| live.contains_key(&number));
    let refusal = if is_up { Refusal::TooFewVoters } else { Refusal::NoLeader };
    Err(RefusalError::new(refusal, format!("voters: {}", voters.join("; "))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::finality::testing::genesis;
    use kanjo_types::membership::{Measurement, MemberKind, MembershipChange, UpgradeLock};
    use kanjo_types::quorum::Quorum;

    #[test]
    fn the_end_of_an_upgrade_does_not_hide_the_changes_after_it() {
        let mut membership = Membership::from_genesis(&genesis(&[MemberKind::Executor; 3]));
        let (running, mistyped) = (Hash([1; 32]), Hash([2; 32]));
        let lock = UpgradeLock { binary_hash: mistyped, holder: "ops".to_owned() };
        membership.upgrade = Some(lock.clone());
        let measurement = Measurement { binary_hash: mistyped, note: "new".to_owned() };
        let changes =
            [MembershipChange::EndUpgrade { lock }, MembershipChange::Allow { measurement }];
        let operations = changes.map(|change| Operation::ChangeMembership { change });
        let live = || Some((0..3).map(|number| (number, Some(running))).collect());
        assert!(check_changes(&operations, &membership, membership.rules, live).is_err());
    }

    #[test]
    fn the_refusal_is_temporary_while_no_quorum_is_known_to_be_up() {
        let membership = Membership::from_genesis(&genesis(&[MemberKind::Executor; 3]));
        let floor = Some(Quorum { signers: 3, executors: 3 });
        let change = MembershipChange::SetFloor { floor, reason: "all".to_owned() };
        let operations = [Operation::ChangeMembership { change }];
        let is_temporary = [1, 2].map(|up| {
            let live = || Some((0..up).map(|number| (number, None)).collect());
            let checked = check_changes(&operations, &membership, membership.rules, live);
            checked.unwrap_err().refusal.is_temporary()
        });
        assert_eq!(is_temporary, [true, false]);
    }

    #[test]
    fn a_change_is_refused_if_the_voters_that_are_up_would_be_no_quorum() {
        let membership = Membership::from_genesis(&genesis(&[MemberKind::Executor; 3]));
        let (old, new) = (Hash([1; 32]), Hash([2; 32]));
        let passes = |changes: &[&MembershipChange], second: Option<Hash>| {
            let operation =
                |it: &&MembershipChange| Operation::ChangeMembership { change: (*it).clone() };
            let live = || Some(LiveMembers::from([(0, Some(old)), (1, second)]));
            let operations: Vec<_> = changes.iter().map(operation).collect();
            check_changes(&operations, &membership, membership.rules, live).is_ok()
        };
        let reason = || "slip".to_owned();
        let [live, down] =
            [1, 2].map(|member| MembershipChange::Remove { member, reason: reason() });
        assert!(!passes(&[&live], None) && passes(&[&down], None));
        let all = Some(Quorum { signers: 3, executors: 3 });
        assert!(!passes(&[&MembershipChange::SetFloor { floor: all, reason: reason() }], None));
        let allow = |binary_hash| MembershipChange::Allow {
            measurement: Measurement { binary_hash, note: reason() },
        };
        assert!(!passes(&[&allow(new)], Some(old)), "a mistyped hash");
        assert!(!passes(&[&allow(old)], None) && passes(&[&allow(old)], Some(old)));
        assert!(passes(&[&allow(new), &allow(old)], Some(new)));
        let disallow = MembershipChange::Disallow { binary_hash: old };
        assert!(!passes(&[&allow(new), &allow(old), &disallow], Some(new)));
    }
}
