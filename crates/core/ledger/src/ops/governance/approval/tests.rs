//! Unit tests of administrative actions and their approval.

use super::*;
use crate::testing::{TOKEN, TestLedger, action_of};
use kanjo_types::money::Role;
use kanjo_types::money::{Direction, FreezeTarget};
use kanjo_types::policy::{Policy, ReversalRule};
use kanjo_types::stored::Entry;
use kanjo_types::{Access, Amount, Operation, TokenId, TransactionId, WalletId};

const NAMES: [&str; 6] = ["bank", "ann", "bob", "cid", "dee", "eve"];

fn code(entry: &Entry) -> ResultCode {
    entry.result
}

fn freezable() -> Policy {
    Policy { freezable: true, notice_ms: 100, ..Policy::default() }
}

fn freeze(bench: &TestLedger, name: &str) -> AdminAction {
    AdminAction::Freeze {
        token: TOKEN,
        target: FreezeTarget::Wallet(bench.wallet(name)),
        direction: Direction::Outgoing,
        until_ms: None,
    }
}

fn terms(bench: &TestLedger, approved: bool, class: u8, credit: u128, floor: u128) -> AdminAction {
    let (wallet, credit, floor) = (bench.wallet("ann"), Amount(credit), Amount(floor));
    AdminAction::SetTerms { token: TOKEN, wallet, approved, class, credit, floor }
}

#[test]
fn freeze_and_unfreeze() {
    let mut bench = TestLedger::new(&NAMES, freezable());
    bench.issue("ann", 10);
    let action = freeze(&bench, "ann");
    assert_eq!(code(&bench.order(&["ann"], action.clone())), ResultCode::NotHolder);
    let frozen = bench.order(&["bank"], action.clone());
    assert_eq!(code(&frozen), ResultCode::Ok);
    let record = action_of(&frozen);
    assert_eq!(record.status, ActionStatus::Done);
    assert!(record.authority.is_zero() && !record.token_record.is_zero());
    let transfer = bench.transfer("ann", "bob", 1);
    assert_eq!(code(&bench.run(&["ann"], vec![transfer.clone()])), ResultCode::SourceFrozen);
    assert_eq!(code(&bench.order(&["bank"], action)), ResultCode::AlreadyFrozen);
    let target = FreezeTarget::Wallet(bench.wallet("ann"));
    let unfreeze = AdminAction::Unfreeze { token: TOKEN, target, freeze: record.id };
    assert_eq!(code(&bench.order(&["bank"], unfreeze.clone())), ResultCode::Ok);
    assert_eq!(code(&bench.order(&["bank"], unfreeze)), ResultCode::NotFrozen);
    assert_eq!(code(&bench.run(&["ann"], vec![transfer])), ResultCode::Ok);
    let until = |until_ms| AdminAction::Freeze {
        token: TOKEN,
        target: FreezeTarget::Token,
        direction: Direction::Both,
        until_ms: Some(until_ms),
    };
    let past = until(bench.time_ms);
    assert_eq!(code(&bench.order(&["bank"], past)), ResultCode::InvalidTime);
}

#[test]
fn action_forbidden_by_the_policy_cannot_be_proposed() {
    for policy in [Policy::default(), Policy { credit: true, ..Policy::default() }] {
        let mut bench = TestLedger::new(&NAMES, policy.clone());
        let payment =
            kanjo_types::PaymentId { transaction: TransactionId(Hash([1; 32])), posting: 0 };
        let reverse = AdminAction::reversal(TOKEN, vec![payment.into()]);
        let mut forbidden = vec![
            freeze(&bench, "ann"),
            terms(&bench, true, 0, 0, 0),
            terms(&bench, false, 1, 0, 0),
            terms(&bench, false, 0, 0, 1),
            reverse,
        ];
        if policy.is_plain() {
            forbidden.push(terms(&bench, false, 0, 1, 0));
            forbidden.push(AdminAction::SetPolicy { token: TOKEN, policy: Box::default() });
        } else {
            let harsher = Box::new(freezable());
            let against = AdminAction::SetPolicy { token: TOKEN, policy: harsher };
            assert_eq!(code(&bench.order(&["bank"], against)), ResultCode::AgainstCharter);
            let credit = terms(&bench, false, 0, 1, 0);
            assert_eq!(code(&bench.order(&["bank"], credit)), ResultCode::Ok);
        }
        for role in Role::TOKEN_ROLES.into_iter().filter(|role| *role != Role::Issuer) {
            if role != Role::Governor {
                let grant = bench.grant(role, &["bank", "bob"], 2);
                let action = AdminAction::SetRole { token: TOKEN, grant };
                assert_eq!(code(&bench.order(&["bank"], action)), ResultCode::Ok);
            }
        }
        for action in forbidden {
            let result = code(&bench.order(&["bank"], action.clone()));
            assert_eq!(result, ResultCode::PolicyForbids, "{action:?}");
        }
    }
}

#[test]
fn entities_referenced_by_an_action_must_exist() {
    let reversal =
        Some(ReversalRule { window_ms: 1, clawback: kanjo_types::policy::ClawbackPolicy::Claim });
    let mut bench = TestLedger::new(&NAMES, Policy { reversal, ..freezable() });
    let (token, wallet, user) = (TOKEN, WalletId([9; 16]), UserId([9; 16]));
    let amount = Amount(1);
    let frozen = |target| AdminAction::Unfreeze { token, target, freeze: ActionId::default() };
    let nobody = Grant { role: Role::Issuer, holders: vec![user], threshold: 1 };
    let access =
        Box::new(bench.ledger.users().get(&bench.user("eve")).expect("known").access.clone());
    let actions = [
        (
            AdminAction::Audit { token: TokenId(2), height: 0, header: Hash::ZERO },
            ResultCode::UnknownToken,
        ),
        (AdminAction::Issue { token, to: wallet, amount }, ResultCode::UnknownTargetWallet),
        (AdminAction::Redeem { token, from: wallet, amount }, ResultCode::UnknownSourceWallet),
        (frozen(FreezeTarget::Wallet(wallet)), ResultCode::UnknownWallet),
        (frozen(FreezeTarget::User(user)), ResultCode::UnknownUser),
        (AdminAction::SetRole { token, grant: nobody.clone() }, ResultCode::UnknownUser),
        (AdminAction::Recover { user, access: access.clone() }, ResultCode::UnknownUser),
        (AdminAction::Recover { user: bench.user("ann"), access }, ResultCode::NotHolder),
    ];
    for (action, result) in actions {
        // The signer holds no role, but existence is checked before roles.
        assert_eq!(code(&bench.order(&["ann"], action.clone())), result, "{action:?}");
    }
    let unknown = ActionId([9; 16]);
    for operation in [
        Operation::ApproveAction { action: unknown, evidence: vec![] },
        Operation::RejectAction { action: unknown },
        Operation::FinishAction { action: unknown },
    ] {
        assert_eq!(code(&bench.run(&["bank"], vec![operation])), ResultCode::UnknownAction);
    }
    let guardians = |grant| vec![Operation::SetGuardians { grant, delay_ms: 0 }];
    let nobody = Grant { role: Role::Guardian, ..nobody };
    assert_eq!(code(&bench.run(&["ann"], guardians(nobody))), ResultCode::UnknownUser);
    let itself = bench.grant(Role::Guardian, &["ann", "bob"], 1);
    assert_eq!(code(&bench.run(&["ann"], guardians(itself))), ResultCode::NotPermitted);
}

#[test]
fn several_issuers_agree_to_issue_and_redeem() {
    let mut bench = TestLedger::new(&NAMES, Policy::default());
    let (token, to) = (TOKEN, bench.wallet("dee"));
    let grant = bench.grant(Role::Issuer, &["bob", "cid", "dee"], 2);
    assert_eq!(
        code(&bench.order(&["bank"], AdminAction::SetRole { token, grant })),
        ResultCode::Ok
    );
    let issue = AdminAction::Issue { token, to, amount: Amount(10) };
    let at_once = bench.order(&["bob", "cid"], issue.clone());
    assert_eq!((code(&at_once), action_of(&at_once).status), (ResultCode::Ok, ActionStatus::Done));
    assert_eq!(bench.balance("dee"), 10);
    let direct = Operation::Issue { token, to, amount: Amount(10) };
    assert_eq!(code(&bench.run(&["bob"], vec![direct])), ResultCode::ApprovalNeeded);
    let approve = |action| vec![Operation::ApproveAction { action, evidence: vec![] }];
    let redeem = AdminAction::Redeem { token, from: to, amount: Amount(4) };
    let proposed = action_of(&bench.order(&["bob"], redeem)).id;
    let without_owner = action_of(&bench.run(&["cid"], approve(proposed)));
    assert_eq!((without_owner.status, bench.balance("dee")), (ActionStatus::Proposed, 10));
    assert_eq!(code(&bench.run(&["dee"], approve(proposed))), ResultCode::Ok);
    assert_eq!(bench.balance("dee"), 6);
    let late = action_of(&bench.order(&["bob"], issue.clone()));
    bench.time_ms = late.expires_ms;
    assert_eq!(code(&bench.run(&["cid"], approve(late.id))), ResultCode::ActionExpired);
    let withdrawn = action_of(&bench.order(&["bob"], issue.clone())).id;
    let reject = vec![Operation::RejectAction { action: withdrawn }];
    assert_eq!(code(&bench.run(&["bank"], reject.clone())), ResultCode::UnknownAction);
    assert_eq!(code(&bench.run(&["dee"], reject.clone())), ResultCode::Ok);
    assert_eq!(code(&bench.run(&["dee"], reject)), ResultCode::ActionClosed);
    // An approval by a former holder does not count.
    let proposed = action_of(&bench.order(&["bob"], issue)).id;
    let grant = bench.grant(Role::Issuer, &["cid", "dee"], 2);
    bench.order(&["bank", "dee"], AdminAction::SetRole { token, grant });
    let still = action_of(&bench.run(&["cid"], approve(proposed)));
    assert_eq!((still.status, still.approved_by.len()), (ActionStatus::Proposed, 2));
    assert_eq!(action_of(&bench.run(&["dee"], approve(proposed))).status, ActionStatus::Done);
    assert_eq!(bench.balance("dee"), 16);
}

#[test]
fn proposal_expiry_must_be_within_bounds() {
    let mut bench = TestLedger::new(&NAMES, Policy::default());
    let token = TOKEN;
    let grant = bench.grant(Role::Auditor, &["bob", "cid"], 2);
    bench.order(&["bank"], AdminAction::SetRole { token, grant });
    let audit = AdminAction::Audit { token, height: 1, header: Hash::ZERO };
    let mut propose = |after_ms: i64| {
        let expires_ms = (bench.time_ms + 1).saturating_add_signed(after_ms);
        let order = crate::testing::order(audit.clone(), expires_ms);
        bench.run(&["bob"], vec![Operation::Action { request: order, evidence: vec![] }]).result
    };
    let longest = i64::try_from(DURATION_MAX_MS).expect("small");
    assert_eq!(propose(-1), ResultCode::InvalidTime);
    assert_eq!(propose(0), ResultCode::Ok);
    assert_eq!(propose(longest), ResultCode::Ok);
    assert_eq!(propose(longest + 1), ResultCode::InvalidTime);
}

#[test]
fn guardians_recover_a_user_unless_it_objects() {
    let mut bench = TestLedger::new(&NAMES, Policy::default());
    let guardians = bench.grant(Role::Guardian, &["bob", "cid"], 2);
    let set = Operation::SetGuardians { grant: guardians, delay_ms: 50 };
    bench.run_ok(&["ann"], vec![set]);
    let eve = bench.ledger.users().get(&bench.user("eve")).expect("known").access.clone();
    let recover =
        AdminAction::Recover { user: bench.user("ann"), access: Box::new(Access::clone(&eve)) };
    assert_eq!(code(&bench.order(&["eve"], recover.clone())), ResultCode::NotHolder);
    let vetoed = action_of(&bench.order(&["bob", "cid"], recover.clone())).id;
    bench.run_ok(&["ann"], vec![Operation::RejectAction { action: vetoed }]);
    let record = action_of(&bench.order(&["bob", "cid"], recover));
    assert_eq!(record.status, ActionStatus::Waiting(bench.time_ms + 50));
    let finish = |action| vec![Operation::FinishAction { action }];
    assert_eq!(bench.run(&["bob"], finish(record.id)).result, ResultCode::ActionNotReady);
    let approve = Operation::ApproveAction { action: record.id, evidence: vec![] };
    assert_eq!(bench.run(&["bob"], vec![approve]).result, ResultCode::ActionWaiting);
    bench.time_ms += 50;
    assert_eq!(bench.run(&["bob"], finish(vetoed)).result, ResultCode::ActionClosed);
    bench.run_ok(&["dee"], finish(record.id));
    let ann = bench.ledger.users().get(&bench.user("ann")).expect("known");
    assert_eq!((ann.version, &ann.access), (2, &eve));
    assert_eq!(ann.sponsor, bench.user("ann"));
}
