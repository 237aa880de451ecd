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
//! A [change of guardians](crate::ops::governance::guardians) waits and is vetoed in the same way.
//! The effects of approved actions are implemented in [`crate::ops::governance::admin`] and
//! [`crate::ops::money::reversal`].
//!
//! # Invariants
//! - Where several approvals are needed, no two approvers have a key in common.
//! - No action weakens a role with fewer approvals than that role needs itself.
//! - No action creates money or credit without the issuer's full threshold.
//! - No proposal overwrites a change that was made after it.

use crate::ops::governance::admin::{
    check_permitted, check_references, execute_action, replaced_by,
};
use crate::ops::governance::guardians::{approvers_digest, finish_change};
use crate::ops::governance::suspension::check_could_veto;
use crate::state::table::Row as _;
use crate::transaction::roles::{RoleAssignment, role_assignment};
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::money::{ActionRequest, AdminAction, Grant, ReversalEvidence, Role, Scope};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::{DURATION_MAX_MS, Policy};
use kanjo_types::record::auxiliary::{ActionRecord, ActionStatus, AuthorityRecord, Links};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{ActionId, Amount, Hash, Operation, UserId, protocol};

/// Users, and how many of them must approve.
struct ApprovalRule {
    users: Vec<UserId>,
    threshold: usize,
}

/// The users who decide on an action.
struct RoleHolders {
    /// The rule of the action's role.
    own: ApprovalRule,
    /// The rules that must be met too.
    others: Vec<ApprovalRule>,
    delay_ms: u64,
}

impl RoleHolders {
    fn of(tx: &Transaction<'_>, action: &AdminAction) -> Option<Self> {
        let assignment = |role: &Role| role_assignment(tx, action.scope(), *role);
        let rule = |role: RoleAssignment<'_>| ApprovalRule {
            users: role.users.to_vec(),
            threshold: role.threshold,
        };
        let own = assignment(&action.role())?;
        // The holders of an affected role and the governors both count, so that a governor and the
        // remaining holder of a 2-of-2 role can replace a holder who has lost its key.
        let affected = action.affected_roles().iter().filter_map(assignment);
        let affected = affected.filter(|role| role.threshold > own.threshold).map(|role| {
            ApprovalRule { users: [role.users, own.users].concat(), threshold: role.threshold }
        });
        let further = further_roles(tx, action).iter().filter_map(assignment).map(rule);
        let owner = action.consenting_wallet().and_then(|wallet| tx.owner_of(wallet));
        let owner = owner.map(|owner| ApprovalRule { users: vec![owner], threshold: 1 });
        let others = affected.chain(further).chain(owner).collect();
        Some(Self { others, delay_ms: own.delay_ms, own: rule(own) })
    }

    fn rules(&self) -> impl Iterator<Item = &ApprovalRule> {
        std::iter::once(&self.own).chain(&self.others)
    }

    fn contains(&self, user: &UserId) -> bool {
        self.rules().any(|rule| rule.users.contains(user))
    }

    /// Returns the holders that signed the transaction, in signing order.
    fn signing(&self, tx: &Transaction<'_>) -> Vec<UserId> {
        tx.signers().filter(|signer| self.contains(signer)).collect()
    }

    /// Returns `true` if enough of the distinct users in `agreed` still hold their roles.
    fn meets_threshold(&self, agreed: &[UserId]) -> bool {
        self.rules().all(|rule| {
            agreed.iter().filter(|user| rule.users.contains(user)).count() >= rule.threshold
        })
    }

    /// Checks that each of `signing` is a further approver, and not an earlier one under another
    /// name.
    fn check_separate(
        &self,
        tx: &Transaction<'_>,
        earlier: &[UserId],
        signing: &[UserId],
    ) -> OperationResult {
        self.rules().filter(|rule| rule.threshold > 1).try_for_each(|rule| {
            let holding = |users: &[UserId]| -> Vec<_> {
                users.iter().copied().filter(|user| rule.users.contains(user)).collect()
            };
            tx.check_separate_keys(&holding(earlier), &holding(signing))
        })
    }
}

/// Returns the roles that must approve an action besides its own, in the present state.
fn further_roles(tx: &Transaction<'_>, action: &AdminAction) -> &'static [Role] {
    let Scope::Token(token) = action.scope() else { return &[] };
    let credit = match action {
        AdminAction::SetTerms { wallet, .. } => tx.terms(*wallet, token).credit,
        _ => Amount::ZERO,
    };
    let plain = Policy::default();
    action.required_further_roles(tx.policy(token, tx.time_ms()).unwrap_or(&plain), credit)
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

pub(crate) fn order_action(
    tx: &mut Transaction<'_>,
    order: &ActionRequest,
    evidence: &[ReversalEvidence],
) -> OperationResult {
    let action = &order.action;
    check_references(tx, action)?;
    let holders = RoleHolders::of(tx, action).ok_or(ResultCode::NotHolder)?;
    let approved_by = holders.signing(tx);
    if !approved_by.iter().any(|user| holders.own.users.contains(user)) {
        return Err(ResultCode::NotHolder);
    }
    holders.check_separate(tx, &[], &approved_by)?;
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
        replaces: replaced_by(tx, action),
        status: ActionStatus::Proposed,
    };
    record_approvals(tx, record, &holders, evidence)
}

pub(crate) fn approve_action(
    tx: &mut Transaction<'_>,
    action: ActionId,
    evidence: &[ReversalEvidence],
) -> OperationResult {
    let mut record = known_action(tx, action)?;
    let holders = RoleHolders::of(tx, &record.action).ok_or(ResultCode::NotHolder)?;
    let mut signing = holders.signing(tx);
    if signing.is_empty() {
        return Err(ResultCode::NotHolder);
    }
    match record.status {
        ActionStatus::Proposed => {}
        ActionStatus::Waiting(_) => return Err(ResultCode::ActionWaiting),
        ActionStatus::Expired => return Err(ResultCode::ActionExpired),
        ActionStatus::Done | ActionStatus::Rejected => return Err(ResultCode::ActionClosed),
    }
    if tx.time_ms() > record.expires_ms {
        return Err(ResultCode::ActionExpired);
    }
    signing.retain(|user| !record.approved_by.contains(user));
    if signing.is_empty() {
        return Err(ResultCode::AlreadyAgreed);
    }
    holders.check_separate(tx, &record.approved_by, &signing)?;
    if record.replaces != replaced_by(tx, &record.action) {
        return Err(ResultCode::ChangeConflict);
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
            if tx.follows(protocol::SECOND) {
                record.replaces = approvers_digest(&record);
            }
            ActionStatus::Waiting(tx.time_ms().saturating_add(holders.delay_ms))
        }
        _ => ActionStatus::Done,
    };
    let is_done = record.status == ActionStatus::Done;
    let takes_evidence = is_done && record.action.is_reversal();
    if !evidence.is_empty() && !takes_evidence {
        return Err(ResultCode::BadEvidence);
    }
    stage_action(tx, record.clone());
    if is_done { execute_action(tx, &record, evidence) } else { Ok(()) }
}

pub(crate) fn reject_action(tx: &mut Transaction<'_>, action: ActionId) -> OperationResult {
    let mut record = known_action(tx, action)?;
    let holders = RoleHolders::of(tx, &record.action);
    let may_reject = |user: &UserId| {
        *user == record.maker
            || record.action.scope() == Scope::User(*user)
            || holders.as_ref().is_some_and(|holders| holders.contains(user))
    };
    let rejected_by = tx.signers().find(may_reject).ok_or(ResultCode::NotHolder)?;
    match record.status {
        ActionStatus::Proposed | ActionStatus::Waiting(_) => {}
        ActionStatus::Expired => return Err(ResultCode::ActionExpired),
        ActionStatus::Done | ActionStatus::Rejected => return Err(ResultCode::ActionClosed),
    }
    record.rejected_by = Some(rejected_by);
    record.status = ActionStatus::Rejected;
    stage_action(tx, record);
    Ok(())
}

/// Ends a proposal whose deadline has passed. Runs as a system transaction.
pub(crate) fn expire_action(tx: &mut Transaction<'_>, action: ActionId) -> OperationResult {
    let record = action_record(tx, action)?;
    let is_due = record.status == ActionStatus::Proposed && record.expires_ms < tx.time_ms();
    assert!(is_due, "only an undecided proposal expires");
    stage_action(tx, ActionRecord { status: ActionStatus::Expired, ..record });
    Ok(())
}

/// Finishes an action for anyone, but tells only those who have a part in it why that fails.
pub(crate) fn finish_action(tx: &mut Transaction<'_>, action: ActionId) -> OperationResult {
    let is_known = known_action(tx, action).is_ok();
    finish(tx, action).map_err(|code| if is_known { code } else { ResultCode::UnknownAction })
}

fn finish(tx: &mut Transaction<'_>, action: ActionId) -> OperationResult {
    let mut record = action_record(tx, action)?;
    match record.status {
        ActionStatus::Waiting(ready_ms) if ready_ms <= tx.time_ms() => {}
        ActionStatus::Waiting(_) | ActionStatus::Proposed => {
            return Err(ResultCode::ActionNotReady);
        }
        ActionStatus::Expired => return Err(ResultCode::ActionExpired),
        ActionStatus::Done | ActionStatus::Rejected => return Err(ResultCode::ActionClosed),
    }
    if let AdminAction::SetGuardians { .. } = record.action {
        return finish_change(tx, record);
    }
    // If the user has replaced its guardians meanwhile, the former ones cannot set its keys.
    let holders = RoleHolders::of(tx, &record.action);
    let holders = holders.filter(|holders| holders.meets_threshold(&record.approved_by));
    let delay_ms = holders.ok_or(ResultCode::ActionNotReady)?.delay_ms;
    if let Scope::User(user) = record.action.scope() {
        check_could_veto(tx, user, delay_ms, tx.time_ms())?;
    }
    record.status = ActionStatus::Done;
    stage_action(tx, record.clone());
    execute_action(tx, &record, &[])
}

/// Returns an action, without the approvals that their users have revoked since.
fn action_record(tx: &Transaction<'_>, action: ActionId) -> Result<ActionRecord, ResultCode> {
    let key = RowKey::item(action.0);
    let mut record = tx.get::<ActionRecord>(key).ok_or(ResultCode::UnknownAction)?.clone();
    record.approved_by.retain(|user| !tx.is_revoked(*user, (Table::Actions, key)));
    Ok(record)
}

/// Returns an action if a signer has a part in it. To anyone else, such as the target of a proposed
/// freeze, a result code must not show that it exists.
fn known_action(tx: &Transaction<'_>, action: ActionId) -> Result<ActionRecord, ResultCode> {
    let record = action_record(tx, action)?;
    let holders = RoleHolders::of(tx, &record.action);
    let has_part = |user: UserId| {
        user == record.maker
            || record.approved_by.contains(&user)
            || record.action.scope() == Scope::User(user)
            || holders.as_ref().is_some_and(|holders| holders.contains(&user))
    };
    if tx.signers().any(has_part) { Ok(record) } else { Err(ResultCode::UnknownAction) }
}

/// Stages a new version of an action, linked to the related records as they were before this
/// transaction.
pub(super) fn stage_action(tx: &mut Transaction<'_>, mut record: ActionRecord) {
    let (scope, role) = (record.action.scope(), record.action.role());
    record.authority =
        tx.committed().auxiliary_hash(Table::Authorities, RowKey::authority(scope, role));
    record.token_record = match scope {
        Scope::Token(token) => tx.committed().token(token).map_or(Hash::ZERO, |row| row.hash()),
        Scope::User(_) => Hash::ZERO,
    };
    tx.put(record);
}

/// Returns the holders of the role for the reversal that an operation orders or approves; nobody
/// for any other operation.
pub(crate) fn reversers_of<'t>(tx: &'t Transaction<'_>, operation: &Operation) -> &'t [UserId] {
    let action = match operation {
        Operation::Action { request, .. } => Some(&request.action),
        Operation::ApproveAction { action, .. } => {
            tx.get::<ActionRecord>(RowKey::item(action.0)).map(|record| &record.action)
        }
        _ => None,
    };
    let reversal = action.filter(|action| action.is_reversal());
    reversal.and_then(|it| role_assignment(tx, it.scope(), it.role())).map_or(&[], |it| it.users)
}

#[cfg(test)]
mod tests;
