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

use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::ledger::Ledger;
use crate::ops::money::payment::RoleAssignment;
use crate::state::table::Row as _;
use kanjo_types::money::{ActionRequest, AdminAction, Grant, ReversalEvidence, Role, Scope};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::DURATION_MAX_MS;
use kanjo_types::record::auxiliary::{ActionRecord, ActionStatus, AuthorityRecord, Links};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{ActionId, Hash, UserId};

/// The current holders of a role.
struct RoleHolders {
    users: Vec<UserId>,
    threshold: usize,
    delay_ms: u64,
}

impl RoleHolders {
    /// Returns the holders that signed the transaction, in signing order.
    fn signing(&self, ctx: &ExecutionContext<'_>) -> Vec<UserId> {
        ctx.signers().filter(|signer| self.users.contains(signer)).collect()
    }

    /// Returns `true` if enough of the users in `agreed` still hold the role to meet the threshold.
    fn meets_threshold(&self, agreed: &[UserId]) -> bool {
        self.users.iter().filter(|user| agreed.contains(user)).count() >= self.threshold
    }
}

impl Ledger {
    pub(crate) fn set_guardians(
        &mut self,
        ctx: &ExecutionContext<'_>,
        grant: &Grant,
        delay_ms: u64,
    ) -> OperationResult {
        self.check_users_known(&grant.holders)?;
        self.check_not_mirror_user(ctx.author)?;
        if grant.holders.contains(&ctx.author) {
            return Err(ResultCode::NotPermitted);
        }
        self.stage_grant(Scope::User(ctx.author), grant, delay_ms);
        Ok(())
    }

    /// Assigns a role to new holders.
    pub(crate) fn stage_grant(&mut self, scope: Scope, grant: &Grant, delay_ms: u64) {
        self.stage_auxiliary(Record::Authority(Box::new(AuthorityRecord {
            scope,
            role: grant.role,
            links: Links::default(),
            holders: grant.holders.clone(),
            threshold: grant.threshold,
            delay_ms,
        })));
    }

    fn holders(&self, scope: Scope, role: Role) -> Option<RoleHolders> {
        let RoleAssignment { users, threshold, delay_ms } = self.role_assignment(scope, role)?;
        Some(RoleHolders { users: users.to_vec(), threshold, delay_ms })
    }

    pub(crate) fn order_action(
        &mut self,
        ctx: &ExecutionContext<'_>,
        order: &ActionRequest,
        evidence: &[ReversalEvidence],
    ) -> OperationResult {
        let action = &order.action;
        self.check_references(action)?;
        let holders = self.holders(action.scope(), action.role()).ok_or(ResultCode::NotHolder)?;
        let approved_by = holders.signing(ctx);
        if approved_by.is_empty() {
            return Err(ResultCode::NotHolder);
        }
        if !holders.meets_threshold(&approved_by) {
            self.check_permitted(ctx, action)?;
            let latest_ms = ctx.time_ms().saturating_add(DURATION_MAX_MS);
            if !(ctx.time_ms()..=latest_ms).contains(&order.expires_ms) {
                return Err(ResultCode::InvalidTime);
            }
        }
        let record = ActionRecord {
            id: ActionId::derive(ctx.id, ctx.number, 0),
            links: Links::default(),
            action: action.clone(),
            reason: order.reason.clone(),
            maker: ctx.author,
            approved_by,
            rejected_by: None,
            expires_ms: order.expires_ms,
            authority: Hash::ZERO,
            token_record: Hash::ZERO,
            status: ActionStatus::Proposed,
        };
        self.record_approvals(ctx, record, &holders, evidence)
    }

    pub(crate) fn approve_action(
        &mut self,
        ctx: &ExecutionContext<'_>,
        action: ActionId,
        evidence: &[ReversalEvidence],
    ) -> OperationResult {
        let mut record = self.action_record(action).ok_or(ResultCode::UnknownAction)?.clone();
        let holders = self.holders(record.action.scope(), record.action.role());
        let holders = holders.ok_or(ResultCode::NotHolder)?;
        let mut signing = holders.signing(ctx);
        if signing.is_empty() {
            return Err(ResultCode::NotHolder);
        }
        match record.status {
            ActionStatus::Proposed => {}
            ActionStatus::Waiting(_) => return Err(ResultCode::ActionWaiting),
            ActionStatus::Done | ActionStatus::Rejected => return Err(ResultCode::ActionClosed),
        }
        if ctx.time_ms() > record.expires_ms {
            return Err(ResultCode::ActionExpired);
        }
        signing.retain(|user| !record.approved_by.contains(user));
        if signing.is_empty() {
            return Err(ResultCode::AlreadyAgreed);
        }
        record.approved_by.append(&mut signing);
        self.record_approvals(ctx, record, &holders, evidence)
    }

    /// Records the approvals. If they meet the threshold, executes the action or starts its delay.
    fn record_approvals(
        &mut self,
        ctx: &ExecutionContext<'_>,
        mut record: ActionRecord,
        holders: &RoleHolders,
        evidence: &[ReversalEvidence],
    ) -> OperationResult {
        let is_enough = holders.meets_threshold(&record.approved_by);
        record.status = match record.action {
            _ if !is_enough => ActionStatus::Proposed,
            AdminAction::Recover { .. } => {
                ActionStatus::Waiting(ctx.time_ms().saturating_add(holders.delay_ms))
            }
            _ => ActionStatus::Done,
        };
        let is_done = record.status == ActionStatus::Done;
        let takes_evidence = is_done && matches!(record.action, AdminAction::Reverse { .. });
        if !evidence.is_empty() && !takes_evidence {
            return Err(ResultCode::BadEvidence);
        }
        self.stage_action(record.clone());
        if is_done { self.execute_action(ctx, &record, evidence) } else { Ok(()) }
    }

    pub(crate) fn reject_action(
        &mut self,
        ctx: &ExecutionContext<'_>,
        action: ActionId,
    ) -> OperationResult {
        let mut record = self.action_record(action).ok_or(ResultCode::UnknownAction)?.clone();
        let holders = self.holders(record.action.scope(), record.action.role());
        let may_reject = |user: &UserId| {
            *user == record.maker
                || record.action.scope() == Scope::User(*user)
                || holders.as_ref().is_some_and(|holders| holders.users.contains(user))
        };
        let rejected_by = ctx.signers().find(may_reject).ok_or(ResultCode::NotHolder)?;
        if matches!(record.status, ActionStatus::Done | ActionStatus::Rejected) {
            return Err(ResultCode::ActionClosed);
        }
        record.rejected_by = Some(rejected_by);
        record.status = ActionStatus::Rejected;
        self.stage_action(record);
        Ok(())
    }

    pub(crate) fn finish_action(
        &mut self,
        ctx: &ExecutionContext<'_>,
        action: ActionId,
    ) -> OperationResult {
        let mut record = self.action_record(action).ok_or(ResultCode::UnknownAction)?.clone();
        match record.status {
            ActionStatus::Waiting(ready_ms) if ready_ms <= ctx.time_ms() => {}
            ActionStatus::Waiting(_) | ActionStatus::Proposed => {
                return Err(ResultCode::ActionNotReady);
            }
            ActionStatus::Done | ActionStatus::Rejected => return Err(ResultCode::ActionClosed),
        }
        // If the user has replaced its guardians meanwhile, the former ones cannot set its keys.
        let holders = self.holders(record.action.scope(), record.action.role());
        let holders = holders.filter(|holders| holders.meets_threshold(&record.approved_by));
        let delay_ms = holders.ok_or(ResultCode::ActionNotReady)?.delay_ms;
        if let Scope::User(user) = record.action.scope() {
            self.check_could_veto(user, delay_ms, ctx.time_ms())?;
        }
        record.status = ActionStatus::Done;
        self.stage_action(record.clone());
        self.execute_action(ctx, &record, &[])
    }

    fn action_record(&self, action: ActionId) -> Option<&ActionRecord> {
        match self.auxiliary_record(Table::Actions, RowKey::item(action.0)) {
            Some(Record::Action(record)) => Some(record),
            _ => None,
        }
    }

    /// Stages a new version of an action, linked to the related records as they were before this
    /// transaction.
    fn stage_action(&mut self, mut record: ActionRecord) {
        let (scope, role) = (record.action.scope(), record.action.role());
        record.authority = self.auxiliary_hash(Table::Authorities, RowKey::authority(scope, role));
        record.token_record = match scope {
            Scope::Token(token) => self.tokens.get(&token).map_or(Hash::ZERO, |row| row.hash()),
            Scope::User(_) => Hash::ZERO,
        };
        self.stage_auxiliary(Record::Action(Box::new(record)));
    }
}

#[cfg(test)]
mod tests;
