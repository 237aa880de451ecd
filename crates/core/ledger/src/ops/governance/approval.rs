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
//! The effects of approved actions are implemented in [`crate::ops::governance::admin`] and [`crate::ops::money::reversal`].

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
use kanjo_types::{ActId, Hash, UserId};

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
        let act = &order.act;
        self.check_references(act)?;
        let holders = self.holders(act.scope(), act.role()).ok_or(ResultCode::NotHolder)?;
        let agreed = holders.signing(ctx);
        if agreed.is_empty() {
            return Err(ResultCode::NotHolder);
        }
        if !holders.meets_threshold(&agreed) {
            self.check_permitted(ctx, act)?;
            let latest_ms = ctx.time_ms().saturating_add(DURATION_MAX_MS);
            if !(ctx.time_ms()..=latest_ms).contains(&order.expires_ms) {
                return Err(ResultCode::InvalidTime);
            }
        }
        let record = ActionRecord {
            id: ActId::derive(ctx.id, ctx.number, 0),
            links: Links::default(),
            act: act.clone(),
            reason: order.reason.clone(),
            maker: ctx.author,
            agreed,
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
        act: ActId,
        evidence: &[ReversalEvidence],
    ) -> OperationResult {
        let mut record = self.action_record(act).ok_or(ResultCode::UnknownAct)?.clone();
        let holders = self.holders(record.act.scope(), record.act.role());
        let holders = holders.ok_or(ResultCode::NotHolder)?;
        let mut signing = holders.signing(ctx);
        if signing.is_empty() {
            return Err(ResultCode::NotHolder);
        }
        match record.status {
            ActionStatus::Proposed => {}
            ActionStatus::Waiting(_) => return Err(ResultCode::ActWaiting),
            ActionStatus::Done | ActionStatus::Rejected => return Err(ResultCode::ActClosed),
        }
        if ctx.time_ms() > record.expires_ms {
            return Err(ResultCode::ActExpired);
        }
        signing.retain(|user| !record.agreed.contains(user));
        if signing.is_empty() {
            return Err(ResultCode::AlreadyAgreed);
        }
        record.agreed.append(&mut signing);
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
        let is_enough = holders.meets_threshold(&record.agreed);
        record.status = match record.act {
            _ if !is_enough => ActionStatus::Proposed,
            AdminAction::Recover { .. } => {
                ActionStatus::Waiting(ctx.time_ms().saturating_add(holders.delay_ms))
            }
            _ => ActionStatus::Done,
        };
        let is_done = record.status == ActionStatus::Done;
        let takes_evidence = is_done && matches!(record.act, AdminAction::Reverse { .. });
        if !evidence.is_empty() && !takes_evidence {
            return Err(ResultCode::BadEvidence);
        }
        self.stage_action(record.clone());
        if is_done { self.execute_action(ctx, &record, evidence) } else { Ok(()) }
    }

    pub(crate) fn reject_action(
        &mut self,
        ctx: &ExecutionContext<'_>,
        act: ActId,
    ) -> OperationResult {
        let mut record = self.action_record(act).ok_or(ResultCode::UnknownAct)?.clone();
        let holders = self.holders(record.act.scope(), record.act.role());
        let may_reject = |user: &UserId| {
            *user == record.maker
                || record.act.scope() == Scope::User(*user)
                || holders.as_ref().is_some_and(|holders| holders.users.contains(user))
        };
        let rejected_by = ctx.signers().find(may_reject).ok_or(ResultCode::NotHolder)?;
        if matches!(record.status, ActionStatus::Done | ActionStatus::Rejected) {
            return Err(ResultCode::ActClosed);
        }
        record.rejected_by = Some(rejected_by);
        record.status = ActionStatus::Rejected;
        self.stage_action(record);
        Ok(())
    }

    pub(crate) fn finish_action(
        &mut self,
        ctx: &ExecutionContext<'_>,
        act: ActId,
    ) -> OperationResult {
        let mut record = self.action_record(act).ok_or(ResultCode::UnknownAct)?.clone();
        match record.status {
            ActionStatus::Waiting(ready_ms) if ready_ms <= ctx.time_ms() => {}
            ActionStatus::Waiting(_) | ActionStatus::Proposed => {
                return Err(ResultCode::ActNotReady);
            }
            ActionStatus::Done | ActionStatus::Rejected => return Err(ResultCode::ActClosed),
        }
        // If the user has replaced its guardians meanwhile, the former ones cannot set its keys.
        let holders = self.holders(record.act.scope(), record.act.role());
        if !holders.is_some_and(|holders| holders.meets_threshold(&record.agreed)) {
            return Err(ResultCode::ActNotReady);
        }
        record.status = ActionStatus::Done;
        self.stage_action(record.clone());
        self.execute_action(ctx, &record, &[])
    }

    fn action_record(&self, act: ActId) -> Option<&ActionRecord> {
        match self.auxiliary_record(Table::Acts, RowKey::item(act.0)) {
            Some(Record::Act(record)) => Some(record),
            _ => None,
        }
    }

    /// Stages a new version of an action, linked to the related records as they were before this
    /// transaction.
    fn stage_action(&mut self, mut record: ActionRecord) {
        let (scope, role) = (record.act.scope(), record.act.role());
        record.authority = self.auxiliary_hash(Table::Authorities, RowKey::authority(scope, role));
        record.token_record = match scope {
            Scope::Token(token) => self.tokens.get(&token).map_or(Hash::ZERO, |row| row.hash()),
            Scope::User(_) => Hash::ZERO,
        };
        self.stage_auxiliary(Record::Act(Box::new(record)));
    }
}

#[cfg(test)]
mod tests;
