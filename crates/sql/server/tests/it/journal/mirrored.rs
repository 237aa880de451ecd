//! The mirror's tables of money, against the SQL server's.

use super::*;
use crate::common::mirror::{Target, newest_postgres};
use kanjo_testing::postgres::Postgres as Server;
use kanjo_types::transaction::{CreateToken, Refund};

fn refund(history: &History, paid: TransactionId, amount: u128) {
    let (payment, [_, to, from]) = (history.client.payment(paid).unwrap(), history.wallets);
    let evidence = hex::decode(payment.evidence.unwrap()).unwrap();
    let (payment, amount, reference) = (payment.id, Amount(amount), "a\\b".to_owned());
    let refund =
        Operation::Refund(Refund { payment, token: GBP, from, to, amount, reference, evidence });
    history.run(CAROL, [refund]);
}

async fn mirrors_money(postgres: Server) {
    let history = History::start();
    let (node, [_, bob, carol]) = (&history.node, history.wallets);
    let (live, batched) =
        (Target::new(&postgres, "live", node).await, Target::new(&postgres, "batched", node).await);
    let (mirror, paused) = (live.start(), batched.start());
    batched.wait(node);
    paused.stop().unwrap();

    history.hold_and_schedule();
    let labelled =
        [history.pay(BOB, CAROL, 250), label(LabelTarget::Operation(0), "order-1", "food")];
    let refunded = history.run(BOB, labelled);
    let reversed = history.run(BOB, [history.pay(BOB, CAROL, 40), history.pay(BOB, CAROL, 60)]);
    history.run(BOB, [label(LabelTarget::Wallet(bob), "purse", "customer")]);
    let (amount, reference) = (Amount(1_234), String::new());
    let too_early =
        Operation::Transfer { token: TokenId(4), from: bob, to: carol, amount, reference };
    let (too_much, forged) = (history.pay(BOB, CAROL, 987_654_321), history.pay(CAROL, BOB, 1));
    for operation in [too_early, too_much, forged] {
        assert!(history.try_submit(BOB, history.draft(BOB).operation(operation)).is_err());
    }
    capture_split_and_request(&history);
    live.assert_same(node).await;

    // Each of these changes rows that the mirror already has.
    refund(&history, refunded, 100);
    let part = |posting, amount| kanjo_types::money::PaymentPart {
        payment: kanjo_types::PaymentId { transaction: reversed, posting },
        amount: Some(Amount(amount)),
    };
    let evidence = history.client.evidence(reversed).unwrap();
    let second = evidence.postings().into_iter().rfind(|(_, it)| it.kind.is_payment()).unwrap().0;
    let part = AdminAction::reversal(GBP, vec![part(0, 40), part(second, 10)]);
    let (symbol, name, issuer) = ("NEW".to_owned(), "New".to_owned(), history.users[ALICE]);
    let (policy, grants) = (Box::default(), Vec::new());
    history.run(ALICE, [action(part, vec![evidence])]);
    history.run(
        ALICE,
        [Operation::CreateToken(CreateToken { symbol, name, decimals: 3, issuer, policy, grants })],
    );
    // At any time of day, one of these zones has another date than UTC.
    for (token, zone) in [(1, "<+14>-14"), (2, "<-12>12")] {
        let (token, to, amount) = (TokenId(token), bob, Amount(5));
        history.run(ALICE, [Operation::Issue { token, to, amount }]);
        live.wait(node);
        let (time_zone, default_category) = (zone.to_owned(), "deposits".to_owned());
        history.run(ALICE, [Operation::OpenBooks { token, time_zone, default_category }]);
    }
    history.swap_reverse_and_overdraw();
    live.assert_same(node).await;
    let statuses =
        "SELECT string_agg(DISTINCT status, ' ' ORDER BY status) FROM kanjo.payment_statuses";
    let expected = "captured failed paid partly_refunded partly_reversed reversed";
    assert_eq!(one(&live.sql, statuses).await, expected);
    let late_token = "SELECT symbol, display_amount FROM kanjo.payment_statuses WHERE token = 4";
    assert_eq!(lines(&live.sql, late_token).await, ["NEW|1.234"]);
    mirror.stop().unwrap();

    for target in [batched, Target::new(&postgres, "backfilled", node).await] {
        let mirror = target.start();
        target.assert_same(node).await;
        mirror.stop().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_mirror_has_the_same_money_whether_it_follows_or_backfills() {
    mirrors_money(Server::start()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: cargo xtask e2e sql"]
async fn the_newest_postgresql_mirrors_money() {
    mirrors_money(newest_postgres()).await;
}
