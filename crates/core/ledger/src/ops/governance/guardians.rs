//! A user's guardians, who must outlast a thief of its keys.
//!
//! ```text
//! set_guardians ──▶ Waiting ── the present guardians' delay ──▶ Done
//!                      ├── the user or a guardian vetoes ─────▶ Rejected
//!                      └── the change has gone stale ─────────▶ Expired
//! ```
//! A change takes effect at once if the user has no guardians, if their delay is zero, or if enough
//! of them sign. Under protocol version 1 it always does.
//!
//! # Invariants
//! - The user's keys alone change no guardians within their delay, nor while a recovery that they
//!   have approved is open.
//! - A change that was ordered with replaced keys, or before a revocation, never takes effect.

use crate::ops::governance::admin::{execute_action, replaced_by};
use crate::ops::governance::approval::{stage_action, stage_grant};
use crate::ops::zone::mirror::check_not_mirror_user;
use crate::transaction::roles::role_assignment;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::hash::{TAG_REPLACED, digest_of};
use kanjo_types::money::{AdminAction, Grant, Reason, Role, Scope};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{ActionRecord, ActionStatus, AuthorityRecord, Links};
use kanjo_types::{ActionId, Hash, UserId, protocol};

const CHANGE_REASON: &str = "NEW_GUARDIANS";

/// Returns how long a change of a user's guardians waits, unless it takes effect at once.
fn delay_of_change(tx: &Transaction<'_>, user: UserId) -> Option<u64> {
    let present = role_assignment(tx, Scope::User(user), Role::Guardian)?;
    if !tx.follows(protocol::SECOND) || present.users.is_empty() || present.delay_ms == 0 {
        return None;
    }
    let signing: Vec<_> = tx.signers().filter(|it| present.users.contains(it)).collect();
    let have_agreed =
        signing.len() >= present.threshold && tx.check_separate_keys(&[], &signing).is_ok();
    (!have_agreed).then_some(present.delay_ms)
}

pub(crate) fn set_guardians(
    tx: &mut Transaction<'_>,
    grant: &Grant,
    delay_ms: u64,
) -> OperationResult {
    let user = tx.author();
    tx.check_holders(grant)?;
    check_not_mirror_user(tx, user)?;
    tx.check_not_followed(user)?;
    if grant.holders.contains(&user) {
        return Err(ResultCode::NotPermitted);
    }
    let (grant, delay_ms) = if grant.holders.is_empty() {
        (Grant::no_guardians(), 0)
    } else {
        (grant.clone(), delay_ms)
    };
    let Some(wait_ms) = delay_of_change(tx, user) else {
        stage_grant(tx, Scope::User(user), &grant, delay_ms);
        return Ok(());
    };
    if tx.committed().has_waiting_recovery(user) {
        return Err(ResultCode::RecoveryWaiting);
    }
    let (action, due_ms) =
        (AdminAction::SetGuardians { user, grant, delay_ms }, tx.time_ms().saturating_add(wait_ms));
    let record = ActionRecord {
        id: ActionId::derive(tx.id(), tx.operation(), 0),
        links: Links::default(),
        replaces: replaced_by(tx, &action),
        action,
        reason: Reason { code: CHANGE_REASON.to_owned(), reference: String::new() },
        maker: user,
        approved_by: Vec::new(),
        rejected_by: None,
        expires_ms: due_ms,
        authority: Hash::ZERO,
        token_record: Hash::ZERO,
        status: ActionStatus::Waiting(due_ms),
    };
    stage_action(tx, record);
    Ok(())
}

/// Ends a change whose delay has passed. It cannot fail, because a timer runs it.
pub(super) fn finish_change(tx: &mut Transaction<'_>, record: ActionRecord) -> OperationResult {
    let is_stale = record.replaces != replaced_by(tx, &record.action)
        || tx.committed().has_waiting_recovery(record.maker);
    let status = if is_stale { ActionStatus::Expired } else { ActionStatus::Done };
    let record = ActionRecord { status, ..record };
    stage_action(tx, record.clone());
    if is_stale { Ok(()) } else { execute_action(tx, &record, &[]) }
}

/// Returns the `replaces` of an approved recovery, by which it holds off changes of the guardians.
pub(super) fn approvers_digest(recovery: &ActionRecord) -> Hash {
    digest_of(TAG_REPLACED, &recovery.approved_by)
}

/// Removes the guardians of a user who revokes its authority, if that needs no wait or its sponsor
/// signs too. A custodian must be able to remove those that a thief has named for its customers.
pub(super) fn revoke_guardians(tx: &mut Transaction<'_>, user: UserId) {
    let scope = Scope::User(user);
    let has_sponsor = tx.sponsor_of(&user).is_some_and(|it| it != user && tx.signed_by(&it));
    let has_row = tx.get::<AuthorityRecord>(RowKey::authority(scope, Role::Guardian)).is_some();
    if has_row && (has_sponsor || delay_of_change(tx, user).is_none()) {
        stage_grant(tx, scope, &Grant::no_guardians(), 0);
    }
}
