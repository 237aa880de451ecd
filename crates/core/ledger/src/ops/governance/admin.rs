//! Effects of administrative actions: freezes, terms, policies, roles and key recovery.
//! Authorization is in [`crate::ops::governance::approval`].

use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::execute::write_set::UserWrite;
use crate::ledger::Ledger;
use kanjo_types::journal::{Account, Item, Posting, PostingKind};
use kanjo_types::money::{AdminAction, FreezeTarget, Grant, ReversalEvidence, Role, Scope};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::{ClawbackPolicy, Policy, ScheduledPolicy, TokenRules};
use kanjo_types::record::Record;
use kanjo_types::record::auxiliary::{ActionRecord, Freeze, FreezeRecord, Links, TermsRecord};
use kanjo_types::{Access, TokenId, UserId, WalletId};

impl Ledger {
    pub(crate) fn check_users_known(&self, users: &[UserId]) -> OperationResult {
        if users.iter().all(|user| self.user_known(user)) {
            Ok(())
        } else {
            Err(ResultCode::UnknownUser)
        }
    }

    fn check_wallet(&self, wallet: WalletId, code: ResultCode) -> OperationResult {
        self.owner_of(wallet).map(|_| ()).ok_or(code)
    }

    /// Checks that every token, wallet and user that the action refers to exists.
    pub(crate) fn check_references(&self, action: &AdminAction) -> OperationResult {
        match action.scope() {
            Scope::Token(token) => self.token_record(token).map(|_| ()),
            Scope::User(user) => return self.check_users_known(&[user]),
        }
        .ok_or(ResultCode::UnknownToken)?;
        match action {
            AdminAction::Issue { to, .. } => {
                self.check_wallet(*to, ResultCode::UnknownTargetWallet)
            }
            AdminAction::Redeem { from, .. } => {
                self.check_wallet(*from, ResultCode::UnknownSourceWallet)
            }
            AdminAction::Freeze { target, .. } | AdminAction::Unfreeze { target, .. } => {
                match target {
                    FreezeTarget::Wallet(wallet) => {
                        self.check_wallet(*wallet, ResultCode::UnknownWallet)
                    }
                    FreezeTarget::User(user) => self.check_users_known(&[*user]),
                    FreezeTarget::Token => Ok(()),
                }
            }
            AdminAction::SetTerms { wallet, .. } => {
                self.check_wallet(*wallet, ResultCode::UnknownWallet)?;
                self.check_not_zone_wallet(*wallet)
            }
            AdminAction::SetPolicy { policy, .. } => self.check_fee_receiver(policy),
            AdminAction::SetRole { grant, .. } => self.check_users_known(&grant.holders),
            AdminAction::Reverse { .. }
            | AdminAction::Recover { .. }
            | AdminAction::Audit { .. } => Ok(()),
        }
    }

    /// Checks that the token's policy currently permits the action. This runs when the action is
    /// proposed and again when it is executed.
    pub(crate) fn check_permitted(
        &self,
        ctx: &ExecutionContext<'_>,
        action: &AdminAction,
    ) -> OperationResult {
        let is_permitted = match action {
            // Permitted even for a token without rules, whose roles may have been granted at
            // creation.
            AdminAction::Issue { .. }
            | AdminAction::Redeem { .. }
            | AdminAction::Recover { .. }
            | AdminAction::Audit { .. } => true,
            AdminAction::SetRole { grant, .. } => grant.role != Role::Guardian,
            AdminAction::SetPolicy { token, policy } => return self.check_policy(*token, policy),
            AdminAction::Freeze { token, .. }
            | AdminAction::Unfreeze { token, .. }
            | AdminAction::SetTerms { token, .. }
            | AdminAction::Reverse { token, .. } => {
                let policy = self.policy(*token, ctx.time_ms());
                policy.is_some_and(|policy| permits(policy, action))
            }
        };
        if !is_permitted {
            return Err(ResultCode::PolicyForbids);
        }
        match action {
            AdminAction::Freeze { until_ms: Some(until_ms), .. } if *until_ms < ctx.time_ms() => {
                Err(ResultCode::InvalidTime)
            }
            _ => Ok(()),
        }
    }

    fn check_policy(&self, token: TokenId, policy: &Policy) -> OperationResult {
        let rules = self.token_record(token).and_then(|record| record.rules.as_deref());
        let rules = rules.ok_or(ResultCode::PolicyForbids)?;
        match policy.stricter_than(&rules.charter) {
            Some(_) => Err(ResultCode::AgainstCharter),
            None => Ok(()),
        }
    }

    /// Executes an action that has enough approvals.
    pub(crate) fn execute_action(
        &mut self,
        ctx: &ExecutionContext<'_>,
        record: &ActionRecord,
        evidence: &[ReversalEvidence],
    ) -> OperationResult {
        self.check_permitted(ctx, &record.action)?;
        match &record.action {
            AdminAction::Issue { token, to, amount } => {
                let accounts = (Account::Issuance, Account::Balance(*to));
                let posting = Posting::new(PostingKind::Issue, *token, accounts, *amount);
                self.add_posting(ctx, posting.with_item(Item::Action(record.id)));
                self.issue_to(ctx, *token, *to, *amount)
            }
            AdminAction::Redeem { token, from, amount } => {
                let owner = self.wallet_owner(*from, *token);
                let owner = owner.ok_or(ResultCode::UnknownSourceWallet)?;
                if !record.approved_by.contains(&owner) {
                    return Err(ResultCode::NotWalletOwner);
                }
                let accounts = (Account::Balance(*from), Account::Issuance);
                let posting = Posting::new(PostingKind::Redeem, *token, accounts, *amount);
                self.add_posting(ctx, posting.with_item(Item::Action(record.id)));
                self.redeem_from(ctx, *token, *from, *amount)
            }
            AdminAction::Freeze { token, target, direction, until_ms } => {
                let freeze = Freeze { direction: *direction, until_ms: *until_ms };
                self.freeze(ctx, record, *token, *target, freeze)
            }
            AdminAction::Unfreeze { token, target } => self.unfreeze(ctx, record, *token, *target),
            AdminAction::SetTerms { .. } => {
                self.set_terms(record);
                Ok(())
            }
            AdminAction::Reverse { token, originals, trail } => {
                self.reverse(ctx, record.id, *token, (originals, trail), evidence)
            }
            AdminAction::SetPolicy { token, policy } => self.set_policy(ctx, *token, policy),
            AdminAction::SetRole { token, grant } => {
                self.set_role(*token, grant);
                Ok(())
            }
            AdminAction::Recover { user, access } => self.replace_keys(*user, access),
            // The action's own record is the only effect.
            AdminAction::Audit { .. } => Ok(()),
        }
    }

    fn freeze(
        &mut self,
        ctx: &ExecutionContext<'_>,
        action: &ActionRecord,
        token: TokenId,
        target: FreezeTarget,
        freeze: Freeze,
    ) -> OperationResult {
        if self.freeze_at(token, target, ctx.time_ms()) == Some(freeze) {
            return Err(ResultCode::AlreadyFrozen);
        }
        self.stage_freeze(action, token, target, Some(freeze));
        Ok(())
    }

    fn unfreeze(
        &mut self,
        ctx: &ExecutionContext<'_>,
        action: &ActionRecord,
        token: TokenId,
        target: FreezeTarget,
    ) -> OperationResult {
        if self.freeze_at(token, target, ctx.time_ms()).is_none() {
            return Err(ResultCode::NotFrozen);
        }
        self.stage_freeze(action, token, target, None);
        Ok(())
    }

    fn stage_freeze(
        &mut self,
        action: &ActionRecord,
        token: TokenId,
        target: FreezeTarget,
        freeze: Option<Freeze>,
    ) {
        self.stage_auxiliary(Record::Freeze(Box::new(FreezeRecord {
            token,
            target,
            links: Links::default(),
            freeze,
            action: action.id,
            reason: action.reason.clone(),
        })));
    }

    fn set_terms(&mut self, action: &ActionRecord) {
        let AdminAction::SetTerms { token, wallet, approved, class, credit, floor } = action.action
        else {
            return;
        };
        self.stage_auxiliary(Record::Terms(Box::new(TermsRecord {
            wallet,
            token,
            links: Links::default(),
            approved,
            class,
            credit,
            floor,
            action: action.id,
        })));
    }

    /// Changes a token's policy. The change is immediate if it is in no respect stricter for
    /// holders than the current policy, and otherwise takes effect after the charter's notice
    /// period. Any previously announced policy is discarded.
    fn set_policy(
        &mut self,
        ctx: &ExecutionContext<'_>,
        token: TokenId,
        policy: &Policy,
    ) -> OperationResult {
        let record = self.stage_token(token).ok_or(ResultCode::UnknownToken)?;
        let rules = record.rules.as_deref_mut().ok_or(ResultCode::PolicyForbids)?;
        change_policy(rules, policy, ctx.time_ms());
        Ok(())
    }

    fn set_role(&mut self, token: TokenId, grant: &Grant) {
        self.stage_grant(Scope::Token(token), grant, 0);
    }

    /// Replaces a user's keys, here and in its mirrors. The caller must check authorization.
    pub(crate) fn replace_keys(&mut self, user: UserId, access: &Access) -> OperationResult {
        let sponsor = self.sponsor_of(&user).ok_or(ResultCode::UnknownUser)?;
        self.check_not_mirror_user(user)?;
        self.stage_user(user, UserWrite { access: access.clone(), sponsor });
        self.touch_bindings_of(user)
    }
}

/// Returns `true` if `policy` permits an action that is subject to the policy.
fn permits(policy: &Policy, action: &AdminAction) -> bool {
    match action {
        AdminAction::Freeze { .. } => policy.freezable,
        AdminAction::SetTerms { approved, class, credit, floor, .. } => {
            (policy.allow_list || !approved)
                && (!policy.classes.is_empty() || *class == 0)
                && (policy.credit || credit.0 == 0)
                && (policy.floors || floor.0 == 0)
        }
        AdminAction::Reverse { trail, .. } => policy
            .reversal
            .is_some_and(|rule| trail.is_empty() || rule.clawback == ClawbackPolicy::Follow),
        // Unfreezing is always permitted, even if the policy has changed since the freeze.
        _ => true,
    }
}

fn change_policy(rules: &mut TokenRules, policy: &Policy, time_ms: u64) {
    let current = rules.at(time_ms).clone();
    let notice_ms = rules.charter.notice_ms;
    if notice_ms == 0 || policy.stricter_than(&current).is_none() {
        rules.policy = policy.clone();
        rules.scheduled_policy = None;
    } else {
        let from_ms = time_ms.saturating_add(notice_ms);
        rules.policy = current;
        rules.scheduled_policy = Some(ScheduledPolicy { policy: policy.clone(), from_ms });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stricter_policies_wait_for_the_notice_period() {
        let charter =
            Policy { freezable: true, allow_list: true, notice_ms: 100, ..Policy::default() };
        let lenient = Policy { notice_ms: 100, ..Policy::default() };
        let freezable = Policy { freezable: true, ..lenient.clone() };
        let mut rules = *TokenRules::new(&charter).expect("not plain");
        change_policy(&mut rules, &lenient, 10);
        assert_eq!(
            (rules.at(10), &rules.scheduled_policy),
            (&lenient, &None),
            "a more lenient policy applies immediately"
        );
        change_policy(&mut rules, &freezable, 20);
        assert_eq!((rules.at(119), rules.at(120)), (&lenient, &freezable));
        change_policy(&mut rules, &charter, 50);
        assert_eq!(
            (rules.at(149), rules.at(150)),
            (&lenient, &charter),
            "the later announcement replaces the earlier one"
        );
        change_policy(&mut rules, &freezable, 150);
        assert_eq!(
            (rules.at(150), &rules.scheduled_policy),
            (&freezable, &None),
            "the announced policy was already in force"
        );
    }
}
