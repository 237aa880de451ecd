//! Suspension of users by operators.
//!
//! A suspended user can sign nothing, and its schedules stop as they fall due. Its money stays its
//! own: payments to it arrive, and its holds can still be captured.
//!
//! Suspending a member of the consortium, such as an issuer or one holder of a 2-of-2 role, would
//! stop a token's administration. That takes a second signer.

use crate::ops::governance::approval::role_assignment;
use crate::ops::zone::binding::touch_bindings_of;
use crate::ops::zone::mirror::find_mirror;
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
use std::collections::BTreeSet;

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

/// Checks that a second person signs for the suspension or resumption of a user who holds a role in
/// a token or is a member of a netting: another operator, a governor, or another holder of that
/// role. If there is no such person, the operator acts alone.
fn check_second_signer(tx: &Transaction<'_>, operator: UserId, user: UserId) -> OperationResult {
    let settings = tx.settings();
    let Some(colleagues) = colleagues_of(tx, user) else { return Ok(()) };
    // Where anyone can create a token, a flooder could name a colleague who never signs.
    let colleagues = colleagues.into_iter().filter(|_| !settings.open_tokens);
    let others = settings.operators().chain(settings.governors.iter().copied()).chain(colleagues);
    let others: BTreeSet<UserId> = others.filter(|it| ![operator, user].contains(it)).collect();
    match others.iter().find(|other| tx.signed_by(other)) {
        Some(second) => tx.check_separate_keys(&[operator], &[*second]),
        None if others.is_empty() => Ok(()),
        None => Err(ResultCode::SecondSignerNeeded),
    }
}

/// Returns the holders of the roles that `user` holds, or `None` if it holds none and is in no
/// netting. If there are too many tokens to search, every user is assumed to hold a role.
fn colleagues_of(tx: &Transaction<'_>, user: UserId) -> Option<Vec<UserId>> {
    let can_search = || {
        tx.work().add(ROW_SCANNED);
        tx.work().spent() < TRANSACTION_WORK_MAX / 2
    };
    let mut colleagues = Vec::new();
    for row in tx.committed().tokens() {
        for role in Role::TOKEN_ROLES {
            if !can_search() {
                return Some(colleagues);
            }
            let holders = role_assignment(tx, Scope::Token(row.record.id), role);
            let holders = holders.filter(|holders| holders.users.contains(&user));
            colleagues.extend(holders.iter().flat_map(|holders| holders.users));
        }
    }
    let accounts = tx.committed().all(Table::NettingAccounts);
    let mut accounts = accounts.filter_map(|row| NettingAccount::from_record(&row.record));
    let is_member =
        !colleagues.is_empty() || accounts.any(|it| it.member.user == user || !can_search());
    is_member.then_some(colleagues)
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
