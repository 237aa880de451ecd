//! Suspension of users by operators.
//!
//! A suspended user can sign nothing, and its schedules stop as they fall due. Its money stays its
//! own: payments to it arrive, and its holds can still be captured.
//!
//! Suspending a member of the consortium, such as an issuer or one holder of a 2-of-2 role, would
//! stop a token's administration. That takes a second signer.

use crate::ops::zone::binding::touch_bindings_of;
use crate::ops::zone::mirror::find_mirror;
use crate::transaction::roles::role_assignment;
use crate::transaction::{OperationResult, Transaction};
use crate::work::ROW_SCANNED;
use kanjo_expression::TRANSACTION_WORK_MAX;
use kanjo_types::UserId;
use kanjo_types::money::{Reason, Role, Scope};
use kanjo_types::netting::NettingAccount;
use kanjo_types::outcome::ResultCode;
use kanjo_types::quota::SuspensionRecord;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{AuxiliaryRecord as _, Table};
use kanjo_types::transaction::LEDGER;
use std::collections::{BTreeMap, BTreeSet};

/// Suspends or resumes a user, from the next transaction on.
pub(crate) fn set_suspended(
    tx: &mut Transaction<'_>,
    user: UserId,
    suspended: bool,
    reason: &Reason,
) -> OperationResult {
    tx.check_users_known(&[user])?;
    let operator = tx.signing_operator().ok_or(ResultCode::NotPermitted)?;
    if tx.settings().is_operator(&user) || tx.settings().governors.contains(&user) {
        return Err(ResultCode::ProtectedUser);
    }
    match (tx.is_suspended(user), suspended) {
        (true, true) => return Err(ResultCode::UserSuspended),
        (false, false) => return Err(ResultCode::NotSuspended),
        _ => {}
    }
    if find_mirror(tx, user).is_some_and(|mirror| mirror.suspended) {
        return Err(ResultCode::MirrorUser);
    }
    if tx.suspension(user).is_some_and(|it| it.suspended && it.operator == LEDGER) {
        tx.check_not_followed(user)?;
    }
    check_second_signer(tx, operator, user)?;
    tx.put(SuspensionRecord {
        user,
        links: Links::default(),
        suspended,
        since_ms: tx.time_ms(),
        operator,
        reason: reason.clone(),
    });
    touch_bindings_of(tx, user)
}

/// Suspends or resumes a user as another ledger has, unless an operator of this one has suspended
/// it. `code` says which ledger that is.
pub(crate) fn follow_suspension(
    tx: &mut Transaction<'_>,
    user: UserId,
    suspended: bool,
    code: &str,
) {
    let by = tx.suspension(user).filter(|it| it.suspended).map(|it| it.operator);
    if by == (!suspended).then_some(LEDGER) {
        tx.put(SuspensionRecord {
            user,
            links: Links::default(),
            suspended,
            since_ms: tx.time_ms(),
            operator: LEDGER,
            reason: Reason { code: code.to_owned(), reference: String::new() },
        });
    }
}

/// Checks that `operator` does not act alone against a user who holds a role in a token or is a
/// member of a netting. Another operator or a governor must sign too, or else a colleague from each
/// of these groups, because the operator could form a group of its own with a second identity.
/// A group with nobody else who could sign is no obstacle.
pub(crate) fn check_second_signer(
    tx: &Transaction<'_>,
    operator: UserId,
    user: UserId,
) -> OperationResult {
    let settings = tx.settings();
    let officers: Vec<_> = settings.operators().chain(settings.governors.iter().copied()).collect();
    for group in groups_of(tx, user) {
        let others = officers.iter().chain(&group).filter(|it| ![operator, user].contains(it));
        match others.clone().find(|other| tx.signed_by(other)) {
            Some(second) => tx.check_separate_keys(&[operator], &[*second])?,
            None if others.count() == 0 => {}
            None => return Err(ResultCode::SecondSignerNeeded),
        }
    }
    Ok(())
}

/// Returns the holders of each role that `user` holds, and the members of each of its nettings. If
/// there are too many to search, the user is assumed to hold a further role alone.
pub(crate) fn groups_of(tx: &Transaction<'_>, user: UserId) -> BTreeSet<Vec<UserId>> {
    let can_search = || {
        tx.work().add(ROW_SCANNED);
        tx.work().spent() < TRANSACTION_WORK_MAX / 2
    };
    let mut nettings = BTreeMap::<_, Vec<_>>::new();
    let accounts = tx.committed().all(Table::NettingAccounts).take_while(|_| can_search());
    for account in accounts.filter_map(|row| NettingAccount::from_record(&row.record)) {
        nettings.entry(account.netting).or_default().push(account.member.user);
    }
    let scopes = tx.committed().tokens().map(|row| Scope::Token(row.record.id));
    let roles = scopes.flat_map(|it| Role::TOKEN_ROLES.map(|role| (it, role)));
    let roles = roles.take_while(|_| can_search());
    let holders =
        roles.filter_map(|(it, role)| Some(role_assignment(tx, it, role)?.users.to_vec()));
    let mut groups: BTreeSet<_> =
        nettings.into_values().chain(holders).filter(|group| group.contains(&user)).collect();
    groups.extend((!can_search()).then(Vec::new));
    groups
}

/// Checks that the user has been able to veto a recovery of its keys for all of the last
/// `delay_ms`. Otherwise an operator and the guardians together could take over its wallets.
pub(crate) fn check_could_veto(
    tx: &Transaction<'_>,
    user: UserId,
    delay_ms: u64,
    time_ms: u64,
) -> OperationResult {
    match tx.suspension(user) {
        Some(record) if record.suspended => Err(ResultCode::UserSuspended),
        Some(record) if record.since_ms.saturating_add(delay_ms) > time_ms => {
            Err(ResultCode::ActionNotReady)
        }
        _ => Ok(()),
    }
}
