//! Maker-checker approval of administrative actions: proposing, approving, rejecting and finishing
//! them.
//!
//! ```text
//!            enough signers                      enough approvals
//! order ───────────────────▶ Done    Proposed ──────────────────▶ Done
//!   │ too few                              │  a role holder or the maker
//!   └──────────▶ Proposed                  └──────────────────────▶ Rejected
//!
//! key recovery: enough guardians ──▶ Waiting ──delay, finish──▶ Done
//!                                      └── the user, a guardian or the maker ──▶ Rejected
//! ```
//! The effects of approved actions are implemented in [`crate::ops::governance::admin`] and
//! [`crate::ops::money::reversal`].

use crate::ops::governance::admin::{check_permitted, check_references, execute_action};
use crate::ops::governance::suspension::check_could_veto;
use crate::ops::zone::mirror::check_not_mirror_user;
use crate::state::table::Row as _;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::money::{ActionRequest, AdminAction, Grant, ReversalEvidence, Role, Scope};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::DURATION_MAX_MS;
use kanjo_types::record::auxiliary::{ActionRecord, ActionStatus, AuthorityRecord, Links};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{ActionId, Hash, UserId};

/// The holders of a role, how many of them must approve an action, and the delay before it then
/// takes effect.
pub(crate) struct RoleAssignment<'a> {
    pub users: &'a [UserId],
    pub threshold: usize,
    pub delay_ms: u64,
}

/// The current holders of a role.
struct RoleHolders {
    users: Vec<UserId>,
    threshold: usize,
    delay_ms: u64,
}

impl RoleHolders {
    /// Returns the holders that signed the transaction, in signing order.
    fn signing(&self, tx: &Transaction<'_>) -> Vec<UserId> {
        tx.signers().filter(|signer| self.users.contains(signer)).collect()
    }

    /// Returns `true` if enough of the users in `agreed` still hold the role to meet the threshold.
    fn meets_threshold(&self, agreed: &[UserId]) -> bool {
        self.users.iter().filter(|user| agreed.contains(user)).count() >= self.threshold
    }
}

pub(crate) fn set_guardians(
    tx: &mut Transaction<'_>,
    grant: &Grant,
    delay_ms: u64,
) -> OperationResult {
    tx.check_users_known(&grant.holders)?;
    check_not_mirror_user(tx, tx.author())?;
    if grant.holders.contains(&tx.author()) {
        return Err(ResultCode::NotPermitted);
    }
    stage_grant(tx, Scope::User(tx.author()), grant, delay_ms);
    Ok(())
}

/// Assigns a role to new holders.
pub(crate) fn stage_grant(tx: &mut Transaction<'_>, scope: Scope, grant: &Grant, delay_ms: u64) {
    tx.put(AuthorityRecord {
        scope,
        role: grant.role,
        links: Links::default(),
        holders: grant.holders.clone(),
        threshold: grant.threshold,
        delay_ms,
    });
}

fn role_holders(tx: &Transaction<'_>, scope: Scope, role: Role) -> Option<RoleHolders> {
    let RoleAssignment { users, threshold, delay_ms } = role_assignment(tx, scope, role)?;
    Some(RoleHolders { users: users.to_vec(), threshold, delay_ms })
}

pub(crate) fn order_action(
    tx: &mut Transaction<'_>,
    order: &ActionRequest,
    evidence: &[ReversalEvidence],
) -> OperationResult {
    let action = &order.action;
    check_references(tx, action)?;
    let holders = role_holders(tx, action.scope(), action.role()).ok_or(ResultCode::NotHolder)?;
    let approved_by = holders.signing(tx);
    if approved_by.is_empty() {
        return Err(ResultCode::NotHolder);
    }
    if !holders.meets_threshold(&approved_by) {
        check_permitted(tx, action)?;
        let latest_ms = tx.time_ms().saturating_add(DURATION_MAX_MS);
        if !(tx.time_ms()..=latest_ms).contains(&order.expires_ms) {
            return Err(ResultCode::InvalidTime);
        }
    }
    let record = ActionRecord {
        id: ActionId::derive(tx.id(), tx.operation(), 0),
        links: Links::default(),
        action: action.clone(),
        reason: order.reason.clone(),
        maker: tx.author(),
        approved_by,
        rejected_by: None,
        expires_ms: order.expires_ms,
        authority: Hash::ZERO,
        token_record: Hash::ZERO,
        status: ActionStatus::Proposed,
    };
    record_approvals(tx, record, &holders, evidence)
}

pub(crate) fn approve_action(
    tx: &mut Transaction<'_>,
    action: ActionId,
    evidence: &[ReversalEvidence],
) -> OperationResult {
    let mut record = action_record(tx, action).ok_or(ResultCode::UnknownAction)?.clone();
    let holders = role_holders(tx, record.action.scope(), record.action.role());
    let holders = holders.ok_or(ResultCode::NotHolder)?;
    let mut signing = holders.signing(tx);
    if signing.is_empty() {
        return Err(ResultCode::NotHolder);
    }
    match record.status {
        ActionStatus::Proposed => {}
        ActionStatus::Waiting(_) => return Err(ResultCode::ActionWaiting),
        ActionStatus::Done | ActionStatus::Rejected => return Err(ResultCode::ActionClosed),
    }
    if tx.time_ms() > record.expires_ms {
        return Err(ResultCode::ActionExpired);
    }
    signing.retain(|user| !record.approved_by.contains(user));
    if signing.is_empty() {
        return Err(ResultCode::AlreadyAgreed);
    }
    record.approved_by.append(&mut signing);
    record_approvals(tx, record, &holders, evidence)
}

/// Records the approvals. If they meet the threshold, executes the action or starts its delay.
fn record_approvals(
    tx: &mut Transaction<'_>,
    mut record: ActionRecord,
    holders: &RoleHolders,
    evidence: &[ReversalEvidence],
) -> OperationResult {
    let is_enough = holders.meets_threshold(&record.approved_by);
    record.status = match record.action {
        _ if !is_enough => ActionStatus::Proposed,
        AdminAction::Recover { .. } => {
            ActionStatus::Waiting(tx.time_ms().saturating_add(holders.delay_ms))
        }
        _ => ActionStatus::Done,
    };
    let is_done = record.status == ActionStatus::Done;
    let takes_evidence = is_done && matches!(record.action, AdminAction::Reverse { .. });
    if !evidence.is_empty() && !takes_evidence {
        return Err(ResultCode::BadEvidence);
    }
    stage_action(tx, record.clone());
    if is_done { execute_action(tx, &record, evidence) } else { Ok(()) }
}

pub(crate) fn reject_action(tx: &mut Transaction<'_>, action: ActionId) -> OperationResult {
    let mut record = action_record(tx, action).ok_or(ResultCode::UnknownAction)?.clone();
    let holders = role_holders(tx, record.action.scope(), record.action.role());
    let may_reject = |user: &UserId| {
        *user == record.maker
            || record.action.scope() == Scope::User(*user)
            || holders.as_ref().is_some_and(|holders| holders.users.contains(user))
    };
    let rejected_by = tx.signers().find(may_reject).ok_or(ResultCode::NotHolder)?;
    if matches!(record.status, ActionStatus::Done | ActionStatus::Rejected) {
        return Err(ResultCode::ActionClosed);
    }
    record.rejected_by = Some(rejected_by);
    record.status = ActionStatus::Rejected;
    stage_action(tx, record);
    Ok(())
}

pub(crate) fn finish_action(tx: &mut Transaction<'_>, action: ActionId) -> OperationResult {
    let mut record = action_record(tx, action).ok_or(ResultCode::UnknownAction)?.clone();
    match record.status {
        ActionStatus::Waiting(ready_ms) if ready_ms <= tx.time_ms() => {}
        ActionStatus::Waiting(_) | ActionStatus::Proposed => {
            return Err(ResultCode::ActionNotReady);
        }
        ActionStatus::Done | ActionStatus::Rejected => return Err(ResultCode::ActionClosed),
    }
    // If the user has replaced its guardians meanwhile, the former ones cannot set its keys.
    let holders = role_holders(tx, record.action.scope(), record.action.role());
    let holders = holders.filter(|holders| holders.meets_threshold(&record.approved_by));
    let delay_ms = holders.ok_or(ResultCode::ActionNotReady)?.delay_ms;
    if let Scope::User(user) = record.action.scope() {
        check_could_veto(tx, user, delay_ms, tx.time_ms())?;
    }
    record.status = ActionStatus::Done;
    stage_action(tx, record.clone());
    execute_action(tx, &record, &[])
}

fn action_record<'t>(tx: &'t Transaction<'_>, action: ActionId) -> Option<&'t ActionRecord> {
    tx.get(RowKey::item(action.0))
}

/// Stages a new version of an action, linked to the related records as they were before this
/// transaction.
fn stage_action(tx: &mut Transaction<'_>, mut record: ActionRecord) {
    let (scope, role) = (record.action.scope(), record.action.role());
    record.authority =
        tx.committed().auxiliary_hash(Table::Authorities, RowKey::authority(scope, role));
    record.token_record = match scope {
        Scope::Token(token) => tx.committed().token(token).map_or(Hash::ZERO, |row| row.hash()),
        Scope::User(_) => Hash::ZERO,
    };
    tx.put(record);
}

/// Returns the record of a role's holders as it was before this transaction. Like new keys, new
/// holders take effect from the next transaction. For a token created in this transaction,
/// returns its initial holders.
pub(crate) fn authority_record<'t>(
    tx: &'t Transaction<'_>,
    scope: Scope,
    role: Role,
) -> Option<&'t AuthorityRecord> {
    let key = RowKey::authority(scope, role);
    let is_new = matches!(scope, Scope::Token(token) if tx.committed().token(token).is_none());
    if is_new { tx.get(key) } else { tx.committed().get(key) }
}

/// Returns the holders of a role. Without an authority record, a token's roles are held by its
/// issuer alone, and a user has no guardians (`None`).
pub(crate) fn role_assignment<'t>(
    tx: &'t Transaction<'_>,
    scope: Scope,
    role: Role,
) -> Option<RoleAssignment<'t>> {
    if let Some(record) = authority_record(tx, scope, role) {
        return Some(RoleAssignment {
            users: &record.holders,
            threshold: usize::from(record.threshold),
            delay_ms: record.delay_ms,
        });
    }
    match scope {
        Scope::Token(token) => {
            let users = std::slice::from_ref(&tx.token_record(token)?.issuer);
            Some(RoleAssignment { users, threshold: 1, delay_ms: 0 })
        }
        Scope::User(_) => None,
    }
}

#[cfg(test)]
mod tests;
