//! The home ledger's rules hold on every ledger.

use super::{ANN, BOB, CAT, FUNDS, Ledgers, OFFICER};
use crate::economy::{FEE, action, freeze, keys_of, policy, reason, terms, unfreeze};
use kanjo_types::money::{AdminAction, Direction, FreezeTarget, Grant, Role};
use kanjo_types::outcome::Refusal;
use kanjo_types::{Amount, Operation, Policy, ResultCode};
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER};

#[test]
fn a_new_policy_reaches_every_ledger_and_can_be_set_only_at_home() {
    let mut ledgers = Ledgers::new();
    let free = Box::new(Policy { fee: None, ..policy(&ledgers.chains[0]) });
    let elsewhere =
        action(AdminAction::SetPolicy { token: ledgers.tokens[1], policy: free.clone() });
    assert_eq!(ledgers.run((1, OFFICER), vec![elsewhere]).result, ResultCode::NotHomeLedger);

    ledgers.order(0, |token| AdminAction::SetPolicy { token, policy: free });
    ledgers.settle();
    for payer in [BOB, CAT] {
        ledgers.pay(payer, ANN, 100);
        assert_eq!(ledgers.balance(payer), FUNDS - 100);
    }
    ledgers.audit();
}

#[test]
fn a_freeze_of_the_token_stops_every_ledger_until_it_is_lifted() {
    let mut ledgers = Ledgers::new();
    let token = ledgers.tokens[0];
    ledgers.pay(BOB, CAT, 100);
    ledgers.ok((0, OFFICER), vec![freeze(token, FreezeTarget::Token, Direction::Both)]);
    ledgers.carry(0, 2);
    ledgers.settle();
    assert_eq!(ledgers.last_return(1).unwrap(), "token_frozen");
    for (payer, payee) in [(BOB, CAT), (CAT, (2, "ann"))] {
        assert_eq!(
            ledgers.run(payer, ledgers.payment(payer, payee, 1)).result,
            ResultCode::TokenFrozen
        );
    }
    let lift = unfreeze(&ledgers.chains[1], ledgers.tokens[1], FreezeTarget::Token);
    assert_eq!(ledgers.run((1, OFFICER), vec![lift]).result, ResultCode::NotHomeLedger);

    ledgers.ok((0, OFFICER), vec![unfreeze(&ledgers.chains[0], token, FreezeTarget::Token)]);
    ledgers.settle();
    ledgers.pay(BOB, CAT, 100);
    ledgers.audit();
}

#[test]
fn a_freeze_that_one_ledger_imposes_survives_new_rules_from_home() {
    let mut ledgers = Ledgers::new();
    ledgers.ok((1, OFFICER), vec![freeze(ledgers.tokens[1], FreezeTarget::Token, Direction::Both)]);
    let policy = Box::new(Policy { fee: None, ..policy(&ledgers.chains[0]) });
    ledgers.order(0, |token| AdminAction::SetPolicy { token, policy });
    ledgers.settle();
    assert_eq!(ledgers.run(BOB, ledgers.payment(BOB, CAT, 1)).result, ResultCode::TokenFrozen);
}

#[test]
fn two_officers_are_needed_on_every_ledger_and_its_governors_have_no_role() {
    let mut ledgers = Ledgers::new();
    let target = FreezeTarget::Wallet(ledgers.wallet(BOB));
    let order = freeze(ledgers.tokens[1], target, Direction::Both);
    assert!(!ledgers.run((1, GOVERNOR), vec![order.clone()]).result.is_ok());

    let officers = [GOVERNOR, RELAYER].map(|name| (ledgers.chains[0].user(name), name));
    let mut holders = officers.map(|(user, _)| user).to_vec();
    holders.sort_unstable();
    let grant = Grant { role: Role::Freezer, holders, threshold: 2 };
    let assignment = action(AdminAction::SetRole { token: ledgers.tokens[0], grant });
    ledgers.chains[0].run(&[GOVERNOR, RELAYER], vec![assignment]).unwrap();
    ledgers.settle();

    ledgers.run((1, OFFICER), vec![order.clone()]);
    ledgers.pay(BOB, CAT, 1);
    let both = ledgers.chains[1].sign(&officers, vec![order]);
    ledgers.chains[1].block(&[both]);
    assert_eq!(ledgers.run(BOB, ledgers.payment(BOB, CAT, 1)).result, ResultCode::SourceFrozen);
    ledgers.audit();
}

#[test]
fn an_officer_s_keys_change_at_home_and_the_old_ones_end_everywhere() {
    let mut ledgers = Ledgers::new();
    let (user, (access, new_key)) = (ledgers.chains[0].user(GOVERNOR), keys_of(GOVERNOR, 1));
    let rotation = Operation::RotateKeys { user, access };
    assert_eq!(ledgers.run((1, OFFICER), vec![rotation.clone()]).result, ResultCode::NotHomeLedger);
    ledgers.ok((0, OFFICER), vec![rotation]);
    ledgers.settle();

    let order = terms(ledgers.tokens[1], ledgers.wallet(BOB), false, 1);
    let [old, new] = [GOVERNOR, &new_key].map(|key| {
        let transaction = ledgers.chains[1].sign(&[(user, key)], vec![order.clone()]);
        ledgers.chains[1]
            .block(&[transaction])
            .pop()
            .unwrap()
            .map(|it| it.result)
            .map_err(|it| it.refusal)
    });
    assert_eq!((old, new), (Err(Refusal::BadSignature), Ok(ResultCode::Ok)));
    ledgers.audit();
}

#[test]
fn an_officer_who_is_suspended_at_home_signs_nowhere() {
    let mut ledgers = Ledgers::new();
    let (user, token) = (ledgers.chains[0].user("cat"), ledgers.tokens[0]);
    let grant = Grant { role: Role::Freezer, holders: vec![user], threshold: 1 };
    ledgers.chains[0]
        .run(&[GOVERNOR, "cat"], vec![action(AdminAction::SetRole { token, grant })])
        .unwrap();
    ledgers.ok((0, OFFICER), vec![Operation::SuspendUser { user, reason: reason() }]);
    ledgers.settle();
    let order = freeze(ledgers.tokens[2], FreezeTarget::Token, Direction::Both);
    let transaction = ledgers.chains[2].sign(&[(user, "cat")], vec![order]);
    let refused = ledgers.chains[2].block(&[transaction]).pop().unwrap().unwrap_err();
    assert_eq!(refused.refusal, Refusal::SignerSuspended);
}

#[test]
fn the_supply_cap_counts_the_money_on_all_ledgers_and_in_transit() {
    let mut ledgers =
        Ledgers::with(3, |policy, _| policy.supply_cap = Some(Amount(9 * FUNDS + 100)));
    ledgers.ok((0, OFFICER), ledgers.issue(BOB, 100));
    for payee in [ANN, CAT] {
        assert_eq!(
            ledgers.run((0, OFFICER), ledgers.issue(payee, 1)).result,
            ResultCode::SupplyCap
        );
    }
}

#[test]
fn the_payer_s_limits_apply_when_it_pays_and_the_payee_s_when_it_is_paid() {
    let mut ledgers = Ledgers::new();
    for at in [BOB, CAT] {
        ledgers
            .ok((at.0, OFFICER), vec![terms(ledgers.tokens[at.0], ledgers.wallet(at), false, 1)]);
    }
    assert_eq!(ledgers.run(BOB, ledgers.payment(BOB, ANN, 201)).result, ResultCode::PaymentLimit);
    ledgers.pay(BOB, ANN, 200);
    assert_eq!(ledgers.run(BOB, ledgers.payment(BOB, CAT, 101)).result, ResultCode::DayLimit);

    ledgers.pay(ANN, CAT, 2_001);
    ledgers.pay(ANN, CAT, 2_000);
    ledgers.settle();
    assert_eq!([ANN, CAT].map(|it| ledgers.balance(it)), [FUNDS + 200 - 2_000 - FEE, 12_000]);
}

#[test]
fn a_shared_user_signs_on_every_ledger_and_pays_its_treasury_without_a_fee() {
    let mut ledgers = Ledgers::with(2, |policy, chain| {
        policy.fee.as_mut().unwrap().treasury = Some(chain.wallet("cat"));
    });
    let (token, user) = (ledgers.tokens[0], ledgers.chains[0].user("bob"));
    let share = Operation::ShareUser { token, user };
    assert_eq!(ledgers.run((0, "bob"), vec![share.clone()]).result, ResultCode::NotPermitted);
    ledgers.ok((0, OFFICER), vec![share]);
    ledgers.settle();
    assert!(ledgers.chains[1].ledger.users().contains(&user));
    // Its keys still change at home.
    let rotation = Operation::RotateKeys { user, access: keys_of("bob", 1).0 };
    ledgers.ok((0, "bob"), vec![rotation]);

    let signers = [(ledgers.chains[0].user("cat"), "cat"), (ledgers.chains[1].user("bob"), "bob")];
    for (payee, fees) in [((0, "cat"), 0), (ANN, FEE)] {
        let payment = ledgers.payment(BOB, payee, 100);
        let transaction = ledgers.chains[1].sign(&signers, payment);
        assert!(ledgers.chains[1].block(&[transaction])[0].as_ref().unwrap().result.is_ok());
        assert_eq!(ledgers.balance((1, OFFICER)), fees);
    }
    ledgers.audit();
}

#[test]
fn a_token_is_joined_once_and_in_a_transaction_of_its_own() {
    let mut ledgers = Ledgers::new();
    let (ledger, token) = (ledgers.channel(1, 0).client, ledgers.tokens[0]);
    let join = |daily_limit| {
        let (symbol, name) = ("TWIN".to_owned(), "Twin".to_owned());
        Operation::JoinToken { ledger, token, symbol, name, decimals: 0, daily_limit }
    };
    let owner = ledgers.chains[1].user(GOVERNOR);
    let mut run = |operations| {
        ledgers.chains[1].run(&[GOVERNOR], operations).map(|it| it.result).map_err(|it| it.refusal)
    };
    assert_eq!(run(vec![join(Amount(1))]), Ok(ResultCode::NotShareable));
    assert_eq!(run(vec![join(Amount(1 << 91))]), Err(Refusal::InvalidChannel));
    let other = Operation::CreateWallet { owner, number: 9 };
    assert_eq!(run(vec![join(Amount(1)), other]), Err(Refusal::InvalidChannel));
}
