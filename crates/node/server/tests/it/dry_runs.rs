//! Dry runs: they predict fees and outcomes, record nothing, and reveal nothing about others.

use crate::common::money::{EUR, FUNDS, LATER, action, reserve};
use crate::scene::{Scene, capture, order};
use kanjo_api::dry_run::{DRY_RUN_OPERATIONS_MAX, DryRunMovement, DryRunRequest};
use kanjo_client::Client;
use kanjo_types::money::{AdminAction, Condition, Direction, FreezeTarget};
use kanjo_types::policy::ClassLimits;
use kanjo_types::transaction::Reserve;
use kanjo_types::{Amount, Operation, PaymentId, PendingId};

/// Returns the result or the refusal of a dry run, and the kind, amount and fee of its movements.
fn dry_run(
    it: &Scene,
    client: &Client,
    author: usize,
    operations: impl Into<Vec<Operation>>,
) -> String {
    let author = it.bank.ledger.users[author];
    let operations = operations.into();
    let outcome = match client.dry_run(&DryRunRequest { author, operations }) {
        Ok(outcome) => outcome,
        Err(error) => return error.code().unwrap().to_owned(),
    };
    let movement = |it: &DryRunMovement| format!(", {} {}+{}", it.kind.name(), it.amount, it.fee);
    let movements = String::from_iter(outcome.movements.iter().map(movement));
    let doubt = if outcome.is_complete { "" } else { "?" };
    format!("{}{doubt}{movements}", outcome.result.code())
}

#[test]
fn a_dry_run_has_the_fee_and_the_outcome_of_the_transaction_and_records_nothing() {
    let mut it = Scene::start(|_| {});
    let [payer, payee] = [1, 2].map(|user| it.customer(user));
    let all = &it.bank.admin;
    let payment = [it.pay(1, 2, 1_000), order(0, "order")];
    assert_eq!(dry_run(&it, all, 1, payment.clone()), "ok, payment 1000+11");
    assert_eq!(dry_run(&it, &payer, 1, payment.clone()), "ok?, payment 1000+11");
    assert_eq!(
        dry_run(&it, all, 1, [it.pay(1, 2, 5_000), it.pay(1, 3, 4_940)]),
        "insufficient_funds, payment 5000+51, payment 4940+50"
    );
    assert_eq!(it.bank.node.height(), it.after.height);
    let transaction = it.run(1, payment.clone());
    assert_eq!(dry_run(&it, all, 1, payment), "external_id_taken, payment 1000+11");

    let refund = |amount| [it.refund(PaymentId { transaction, posting: 0 }, amount)];
    assert_eq!(dry_run(&it, &payee, 2, refund(400)), "ok?, refund 400+0");
    assert_eq!(dry_run(&it, &payee, 2, refund(1_001)), "refund_exceeds_payment");
    it.check(&["payment.succeeded order 1000 w1 w2", "fee.charged order 11 w1 w0"]);
}

#[test]
fn a_customers_dry_run_does_not_depend_on_the_balance_freezes_or_terms_of_others() {
    let class = |max| ClassLimits { max_balance: max, max_payment: None, max_day: None };
    let classes = vec![class(None), class(Some(Amount(500)))];
    let it = Scene::start(|policy| (policy.fee, policy.classes) = (None, classes));
    let wallet = it.bank.ledger.wallets[2];
    let token = EUR;
    let mut hold = reserve(&it.bank.ledger, EUR, 2, 1, 100, LATER);
    if let Operation::Reserve(Reserve { tolerance, .. }) = &mut hold {
        *tolerance = Amount(50);
    }
    let hold = PendingId::derive(it.run(2, [hold]), 0, 0);
    let customer = it.customer(1);
    let attempts = [it.pay(1, 2, FUNDS), capture(hold, 150, false)];
    let results = |client| attempts.clone().map(|operation| dry_run(&it, client, 1, [operation]));
    let own = results(&customer);
    assert_eq!(own, ["ok?, payment 10000+0", "ok?, capture 150+0"]);

    let credit = Amount::ZERO;
    let floor = Amount::ZERO;
    let limited = AdminAction::SetTerms { token, wallet, approved: false, class: 1, credit, floor };
    let target = FreezeTarget::Wallet(wallet);
    let direction = Direction::Both;
    let frozen = AdminAction::Freeze { token, target, direction, until_ms: None };
    let mut true_results = vec![results(&it.bank.admin)];
    // A freeze has the same code as the balance limit.
    for (author, change, has_own_code) in [
        (2, it.pay(2, 3, FUNDS - 100), true),
        (0, action(limited, Vec::new()), true),
        (0, action(frozen, Vec::new()), false),
    ] {
        it.run(author, [change]);
        assert_eq!(results(&customer), own);
        let found = results(&it.bank.admin);
        assert_eq!(!true_results.contains(&found), has_own_code, "{found:?}");
        true_results.push(found);
    }
}

#[test]
fn a_dry_run_is_refused_for_other_users_and_for_conditions_on_them() {
    let it = Scene::start(|_| {});
    let customer = it.customer(1);
    let ledger = &it.bank.ledger;
    let parties = Operation::Parties { users: vec![ledger.users[2]] };
    assert_eq!(dry_run(&it, &customer, 2, [it.pay(2, 1, 1)]), "forbidden");
    assert_eq!(dry_run(&it, &customer, 1, [parties, it.pay(2, 1, 1)]), "forbidden");
    for amount in [1, FUNDS + 1] {
        assert_eq!(dry_run(&it, &customer, 1, [it.pay(2, 1, amount)]), "not_wallet_owner");
    }
    for (owner, is_forbidden) in [(1, false), (2, true)] {
        let wallet = ledger.wallets[owner];
        let token = EUR;
        let amount = Amount(1);
        for condition in [
            Condition::BalanceAtLeast { wallet, token, amount },
            Condition::Approved { wallet, token },
            Condition::UserIs { user: ledger.users[owner], version: 1 },
        ] {
            let result = dry_run(&it, &customer, 1, [Operation::Require { condition }]);
            assert_eq!(result == "forbidden", is_forbidden, "{result}");
        }
    }
    let close = Operation::CloseWallet { wallet: ledger.wallets[1] };
    assert_eq!(dry_run(&it, &customer, 1, [close]), "no_dry_run");
    let many = vec![it.pay(1, 2, 1); DRY_RUN_OPERATIONS_MAX + 1];
    assert_eq!(dry_run(&it, &customer, 1, many), "bad_request");
}
