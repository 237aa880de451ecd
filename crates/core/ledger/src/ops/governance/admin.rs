//! Effects of administrative actions: freezes, seizures, terms, policies, roles and key recovery.
//! Authorization is in [`crate::ops::governance::approval`].

use crate::ops::books::{check_closable, close_period};
use crate::ops::bridge::check_bridge_backing;
use crate::ops::governance::approval::stage_grant;
use crate::ops::governance::freeze::{impose_freeze, lift_freeze};
use crate::ops::money::booking::book;
use crate::ops::money::claim::{cancel_claim, open_claim};
use crate::ops::money::hold::release_to_cover;
use crate::ops::money::reversal::clawback::Clawback;
use crate::ops::money::reversal::{ProvenPostings, make_good, reinstate, reverse};
use crate::ops::money::supply::check_fee_wallets;
use crate::ops::zone::binding::touch_bindings_of;
use crate::ops::zone::mirror::check_not_mirror_user;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::write_set::UserWrite;
use crate::transaction::{OperationResult, Transaction};
use crate::work::ROW_SCANNED;
use kanjo_types::hash::{TAG_REPLACED, digest_of};
use kanjo_types::journal::{Account, AccountPair, Item, Posting, PostingKind};
use kanjo_types::money::{AdminAction, FreezeTarget, Grant, ReversalEvidence, Role, Scope};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::{
    AMENDMENT_NOTICE_MS, ClawbackPolicy, Policy, ReversalRule, ScheduledPolicy, TokenRules,
};
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{ActionRecord, AuthorityRecord, Freeze, Links, TermsRecord};
use kanjo_types::{Access, Amount, Hash, TokenId, UserId, WalletId};

fn check_wallet(tx: &Transaction<'_>, wallet: WalletId, code: ResultCode) -> OperationResult {
    tx.owner_of(wallet).map(|_| ()).ok_or(code)
}

/// Checks that every token, wallet and user that the action refers to exists.
pub(crate) fn check_references(tx: &Transaction<'_>, action: &AdminAction) -> OperationResult {
    match action.scope() {
        Scope::Token(token) => tx.token_record(token).map(|_| ()),
        Scope::User(user) => return tx.check_users_known(&[user]),
    }
    .ok_or(ResultCode::UnknownToken)?;
    match action {
        AdminAction::Issue { to, .. } => check_wallet(tx, *to, ResultCode::UnknownTargetWallet),
        AdminAction::Redeem { from, .. } => {
            check_wallet(tx, *from, ResultCode::UnknownSourceWallet)
        }
        AdminAction::Freeze { target, .. } | AdminAction::Unfreeze { target, .. } => match target {
            FreezeTarget::Wallet(wallet) => check_wallet(tx, *wallet, ResultCode::UnknownWallet),
            FreezeTarget::User(user) => tx.check_users_known(&[*user]),
            FreezeTarget::Token => Ok(()),
        },
        AdminAction::SetTerms { wallet, .. } => {
            check_wallet(tx, *wallet, ResultCode::UnknownWallet)?;
            tx.check_not_zone_wallet(*wallet)
        }
        AdminAction::SetPolicy { policy, .. } => check_fee_wallets(tx, policy),
        AdminAction::SetRole { grant, .. } => tx.check_holders(grant),
        AdminAction::Seize { from, to, .. } | AdminAction::Book { from, to, .. } => {
            check_wallet(tx, *from, ResultCode::UnknownSourceWallet)?;
            check_wallet(tx, *to, ResultCode::UnknownTargetWallet)
        }
        AdminAction::Reverse { overdraw, .. } | AdminAction::Reinstate { overdraw, .. } => {
            tx.charge_work(ROW_SCANNED * overdraw.len())?;
            overdraw.iter().try_for_each(|wallet| {
                check_wallet(tx, *wallet, ResultCode::UnknownWallet)?;
                tx.check_not_zone_wallet(*wallet)
            })
        }
        AdminAction::CancelClaim { .. }
        | AdminAction::Recover { .. }
        | AdminAction::SetGuardians { .. }
        | AdminAction::Audit { .. }
        | AdminAction::ClosePeriod { .. } => Ok(()),
    }
}

/// Checks that the token's policy currently permits the action. This runs when the action is
/// proposed and again when it is executed.
pub(crate) fn check_permitted(tx: &Transaction<'_>, action: &AdminAction) -> OperationResult {
    check_bridge_backing(tx, action)?;
    check_ledger(tx, action)?;
    let policy_permits =
        |token: &TokenId| tx.policy(*token, tx.time_ms()).is_some_and(|it| permits(it, action));
    let is_permitted = match action {
        // Permitted even for a token without rules, whose roles may have been granted at
        // creation.
        AdminAction::Issue { .. }
        | AdminAction::Redeem { .. }
        | AdminAction::Recover { .. }
        | AdminAction::SetGuardians { .. }
        | AdminAction::CancelClaim { .. }
        | AdminAction::Audit { .. } => true,
        AdminAction::SetRole { grant, .. } => grant.role != Role::Guardian,
        AdminAction::Book { token, value_date, .. } => {
            return value_date.map_or(Ok(()), |date| tx.check_date(*token, date));
        }
        AdminAction::ClosePeriod { token, through, height, .. } => {
            return check_closable(tx, *token, *through, *height);
        }
        AdminAction::SetPolicy { token, policy } => return check_policy(tx, *token, policy),
        AdminAction::Freeze { token, until_ms, .. } => {
            if policy_permits(token) && until_ms.is_some_and(|until| until < tx.time_ms()) {
                return Err(ResultCode::InvalidTime);
            }
            policy_permits(token)
        }
        // What a contract is sent would repay its overdraft instead of raising its balance.
        AdminAction::SetTerms { token, wallet, credit, .. } => {
            policy_permits(token) && (credit.0 == 0 || !tx.is_contract_wallet(*wallet))
        }
        AdminAction::Reverse { token, overdraw, .. }
        | AdminAction::Reinstate { token, overdraw, .. } => {
            policy_permits(token) && !overdraw.iter().any(|wallet| tx.is_contract_wallet(*wallet))
        }
        AdminAction::Seize { token, value_date, .. } => {
            value_date.map_or(Ok(()), |date| tx.check_date(*token, date))?;
            policy_permits(token)
        }
        AdminAction::Unfreeze { token, .. } => policy_permits(token),
    };
    if is_permitted { Ok(()) } else { Err(ResultCode::PolicyForbids) }
}

/// Checks that an action on a whole token is made on its home ledger, which the others follow.
fn check_ledger(tx: &Transaction<'_>, action: &AdminAction) -> OperationResult {
    match *action {
        AdminAction::Issue { token, .. }
        | AdminAction::SetPolicy { token, .. }
        | AdminAction::SetRole { token, .. } => tx.check_at_home(token),
        AdminAction::Unfreeze { token, target: FreezeTarget::Token, freeze }
            if !tx.has_action(freeze) =>
        {
            tx.check_at_home(token)
        }
        AdminAction::Redeem { .. }
        | AdminAction::Freeze { .. }
        | AdminAction::Unfreeze { .. }
        | AdminAction::SetTerms { .. }
        | AdminAction::Reverse { .. }
        | AdminAction::Recover { .. }
        | AdminAction::Audit { .. }
        | AdminAction::Seize { .. }
        | AdminAction::Reinstate { .. }
        | AdminAction::ClosePeriod { .. }
        | AdminAction::CancelClaim { .. }
        | AdminAction::Book { .. }
        | AdminAction::SetGuardians { .. } => Ok(()),
    }
}

fn check_policy(tx: &Transaction<'_>, token: TokenId, policy: &Policy) -> OperationResult {
    let rules = tx.token_record(token).and_then(|record| record.rules.as_deref());
    let rules = rules.ok_or(ResultCode::PolicyForbids)?;
    let is_announced = rules.scheduled_policy.as_ref().is_some_and(|it| it.from_ms > tx.time_ms());
    match policy.exceeds(&rules.charter) {
        Some(_) => Err(ResultCode::AgainstCharter),
        // Another change would cancel or postpone the announced one as a side effect.
        None if is_announced && *policy != rules.policy => Err(ResultCode::ChangeConflict),
        None => Ok(()),
    }
}

/// Executes an action that has enough approvals.
pub(crate) fn execute_action(
    tx: &mut Transaction<'_>,
    record: &ActionRecord,
    evidence: &[ReversalEvidence],
) -> OperationResult {
    check_permitted(tx, &record.action)?;
    let proven = ProvenPostings::verify(tx, &record.action, evidence)?;
    match &record.action {
        AdminAction::Issue { token, to, amount } => {
            let accounts = AccountPair { from: Account::Issuance, to: Account::Balance(*to) };
            let posting = Posting::new(PostingKind::Issue, *token, accounts, *amount);
            let posting = posting.with_item(Item::Action(record.id));
            tx.move_money(Movement::new(MoveReason::Issue, posting)).map(drop)
        }
        AdminAction::Redeem { token, from, amount } => {
            let accounts =
                AccountPair { from: Account::Balance(*from), to: tx.issuance_of(*token) };
            let posting = Posting::new(PostingKind::Redeem, *token, accounts, *amount);
            let posting = posting.with_item(Item::Action(record.id));
            tx.move_money(Movement::new(MoveReason::ApprovedRedeem, posting)).map(drop)
        }
        AdminAction::Freeze { token, target, direction, until_ms } => {
            let freeze = Freeze { action: record.id, direction: *direction, until_ms: *until_ms };
            impose_freeze(tx, *token, *target, freeze, &record.reason)
        }
        AdminAction::Unfreeze { token, target, freeze } => {
            lift_freeze(tx, *token, *target, *freeze, record.id)
        }
        AdminAction::SetTerms { token, wallet, credit, .. } => {
            tx.count_credit_limit(*wallet, *token, *credit)?;
            set_terms(tx, record);
            Ok(())
        }
        AdminAction::Book { token, from, to, amount, value_date } => {
            let accounts = AccountPair::balances(*from, *to);
            let posting = Posting::new(PostingKind::Booking, *token, accounts, *amount);
            let posting = posting.with_reference(&record.reason.reference);
            let posting = posting.with_item(Item::Action(record.id));
            tx.dated(*value_date, |tx| book(tx, MoveReason::Booking, posting))
        }
        &AdminAction::Reverse { token, ref payments, ref trail, value_date, ref overdraw } => {
            let clawback = Clawback { action: record.id, token, value_date, overdraw };
            reverse(tx, &clawback, &proven, payments, trail)
        }
        &AdminAction::Reinstate { token, ref payments, value_date, ref overdraw } => {
            let clawback = Clawback { action: record.id, token, value_date, overdraw };
            reinstate(tx, &clawback, &proven, payments)
        }
        AdminAction::CancelClaim { token, claim } => {
            let claim = open_claim(tx, *claim, Some(*token))?;
            cancel_claim(tx, claim, Amount(u128::MAX));
            Ok(())
        }
        AdminAction::Seize { token, from, to, amount, loss, value_date } => {
            let accounts = AccountPair::balances(*from, *to);
            let posting = Posting::new(PostingKind::Seizure, *token, accounts, *amount);
            let item = loss.map(|loss| make_good(tx, &proven, &posting, loss, *value_date));
            let posting = posting.with_item(item.transpose()?.unwrap_or(Item::Action(record.id)));
            let overdraws = release_to_cover(tx, *from, *token, *amount)? == *amount;
            let movement = Movement::new(MoveReason::Seizure, posting);
            tx.dated(*value_date, |tx| tx.move_money(Movement { overdraws, ..movement })).map(drop)
        }
        AdminAction::SetPolicy { token, policy } => set_policy(tx, *token, policy),
        AdminAction::SetRole { token, grant } => {
            set_role(tx, *token, grant);
            Ok(())
        }
        AdminAction::Recover { user, access } => replace_keys(tx, *user, access),
        AdminAction::SetGuardians { user, grant, delay_ms } => {
            stage_grant(tx, Scope::User(*user), grant, *delay_ms);
            Ok(())
        }
        AdminAction::ClosePeriod { token, through, trial_balance, lines, .. } => {
            close_period(tx, record.id, *token, *through, *trial_balance, lines)
        }
        // The action's own record is the only effect.
        AdminAction::Audit { .. } => Ok(()),
    }
}

/// Returns a digest of the terms, policy or role that an action would replace as a whole, including
/// this transaction's pending writes. For guardians, it also covers the keys and the authority that
/// ordered the change. It is zero for any other action.
pub(crate) fn replaced_by(tx: &Transaction<'_>, action: &AdminAction) -> Hash {
    match action {
        AdminAction::SetTerms { token, wallet, .. } => {
            let terms = tx.get::<TermsRecord>(RowKey::wallet_state(*wallet, *token));
            digest_of(TAG_REPLACED, &terms.map(|it| it.action))
        }
        AdminAction::SetPolicy { token, .. } => {
            let rules = tx.token_record(*token).and_then(|it| it.rules.as_deref());
            digest_of(TAG_REPLACED, &rules.map(|it| (&it.policy, &it.scheduled_policy)))
        }
        AdminAction::SetRole { grant, .. } => {
            let role = tx.get::<AuthorityRecord>(RowKey::authority(action.scope(), grant.role));
            digest_of(TAG_REPLACED, &role.map(|it| (&it.holders, it.threshold)))
        }
        AdminAction::SetGuardians { user, .. } => {
            let role = tx.get::<AuthorityRecord>(RowKey::authority(action.scope(), Role::Guardian));
            let version = role.map(|it| it.links.version);
            digest_of(TAG_REPLACED, &(version, tx.keys_of(*user), tx.revocations(*user)))
        }
        AdminAction::Issue { .. }
        | AdminAction::Redeem { .. }
        | AdminAction::Freeze { .. }
        | AdminAction::Unfreeze { .. }
        | AdminAction::Reverse { .. }
        | AdminAction::Reinstate { .. }
        | AdminAction::CancelClaim { .. }
        | AdminAction::Book { .. }
        | AdminAction::Seize { .. }
        | AdminAction::Recover { .. }
        | AdminAction::ClosePeriod { .. }
        | AdminAction::Audit { .. } => Hash::ZERO,
    }
}

fn set_terms(tx: &mut Transaction<'_>, action: &ActionRecord) {
    let AdminAction::SetTerms { token, wallet, approved, class, credit, floor } = action.action
    else {
        return;
    };
    tx.put(TermsRecord {
        wallet,
        token,
        links: Links::default(),
        approved,
        class,
        credit,
        floor,
        action: action.id,
    });
}

/// Changes a token's policy. The change is immediate if it is in no respect stricter for
/// holders than the current policy, and otherwise takes effect after the charter's notice
/// period. Setting the policy that is in force withdraws an announced one.
fn set_policy(tx: &mut Transaction<'_>, token: TokenId, policy: &Policy) -> OperationResult {
    let time_ms = tx.time_ms();
    let rules = tx.token_rules_mut(token).ok_or(ResultCode::PolicyForbids)?;
    change_policy(rules, policy, time_ms);
    Ok(())
}

fn set_role(tx: &mut Transaction<'_>, token: TokenId, grant: &Grant) {
    stage_grant(tx, Scope::Token(token), grant, 0);
}

/// Replaces a user's keys, here and in its mirrors. The caller must check authorization.
pub(crate) fn replace_keys(
    tx: &mut Transaction<'_>,
    user: UserId,
    access: &Access,
) -> OperationResult {
    let sponsor = tx.sponsor_of(&user).ok_or(ResultCode::UnknownUser)?;
    check_not_mirror_user(tx, user)?;
    tx.check_not_followed(user)?;
    tx.stage_user(user, UserWrite { access: access.clone(), sponsor });
    touch_bindings_of(tx, user)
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
        AdminAction::Reverse { trail, overdraw, .. } => {
            let follows = |rule: ReversalRule| rule.clawback == ClawbackPolicy::Follow;
            policy.reversal.is_some_and(|rule| trail.is_empty() || follows(rule))
                && (policy.credit || overdraw.is_empty())
        }
        AdminAction::Reinstate { overdraw, .. } => {
            policy.reversal.is_some() && (policy.credit || overdraw.is_empty())
        }
        AdminAction::Seize { .. } => policy.seizable,
        // Unfreezing is always permitted, even if the policy has changed since the freeze.
        AdminAction::Unfreeze { .. }
        | AdminAction::CancelClaim { .. }
        | AdminAction::Issue { .. }
        | AdminAction::Redeem { .. }
        | AdminAction::SetPolicy { .. }
        | AdminAction::SetRole { .. }
        | AdminAction::ClosePeriod { .. }
        | AdminAction::Book { .. }
        | AdminAction::Recover { .. }
        | AdminAction::SetGuardians { .. }
        | AdminAction::Audit { .. } => true,
    }
}

fn change_policy(rules: &mut TokenRules, policy: &Policy, time_ms: u64) {
    let current = rules.at(time_ms).clone();
    let notice_ms = match rules.charter.notice_ms {
        0 if policy.stricter_than(&rules.charter).is_some() => AMENDMENT_NOTICE_MS,
        notice_ms => notice_ms,
    };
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
        change_policy(&mut rules, &lenient, 40);
        change_policy(&mut rules, &charter, 50);
        assert_eq!(
            (rules.at(149), rules.at(150)),
            (&lenient, &charter),
            "after a withdrawal, the notice period starts again"
        );
        change_policy(&mut rules, &freezable, 150);
        assert_eq!(
            (rules.at(150), &rules.scheduled_policy),
            (&freezable, &None),
            "the announced policy was already in force"
        );
    }
}
