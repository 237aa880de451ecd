//! Suspension of users by operators.
//!
//! A suspended user can sign nothing, and its schedules stop as they fall due. Its money stays its
//! own: payments to it arrive, and what it agreed to earlier can still be completed by others.

use crate::ops::zone::binding::touch_bindings_of;
use crate::ops::zone::mirror::find_mirror;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::UserId;
use kanjo_types::money::Reason;
use kanjo_types::outcome::ResultCode;
use kanjo_types::quota::SuspensionRecord;
use kanjo_types::record::auxiliary::Links;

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
