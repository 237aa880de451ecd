//! The label of a schedule on its payments, and the search by its external id.

use crate::common::money::{EUR, FUNDS, schedule};
use crate::common::{NOON, wait_until};
use crate::payments::{amounts, with_status};
use crate::scene::{Scene, order, order_of};
use kanjo_api::payments::{PaymentQuery, PaymentStatus};

#[test]
fn scheduled_payments_have_the_label_of_their_schedule_however_many_there_are() {
    // More than the versions of a row that a label is followed through.
    const RUNS: u32 = 260;
    let it = Scene::start(|policy| policy.fee = None);
    let (all, ledger) = (&it.bank.admin, &it.bank.ledger);
    let new = |times| schedule(ledger, EUR, 1, 2, NOON + 1_000, times);
    let created = it.run(1, [new(RUNS + 1), new(1), order(0, "rent")]);
    it.run(1, [it.pay(1, 3, FUNDS - 10 * u128::from(RUNS + 1))]);
    let [payer, payee] = [1, 2].map(|user| it.customer(user));
    let (external_id, namespace) = (Some("rent".to_owned()), Some(ledger.users[1]));
    let failed = PaymentQuery { external_id, namespace, ..with_status(PaymentStatus::Failed) };
    let rent = PaymentQuery { status: None, limit: Some(100), ..failed.clone() };
    it.clock.set(NOON + 1_001 + u64::from(RUNS) * 60_000);
    wait_until("the last run has bounced", || amounts(&payer, &failed) == [10]);

    for client in [all, &payer] {
        assert_eq!(amounts(client, &rent), [10; RUNS as usize]);
        let page = client.payments(&rent).unwrap();
        assert_eq!(page.transaction_id, Some(created));
        let newest = client.payment(page.payments[0].id).unwrap();
        assert_eq!((order_of(newest.label.as_ref()), newest.is_complete), (Some("rent"), true));
        let entries = it.statement(client, 1).entries;
        let labelled = entries.iter().filter(|it| order_of(it.label.as_ref()) == Some("rent"));
        assert_eq!(labelled.count(), RUNS as usize);
        // These name another transaction, no transaction, and no block.
        for cursor in ["1.0.0.0", "1.7.0.0", "99999.0.0.0"] {
            let forged = PaymentQuery { cursor: Some(cursor.to_owned()), ..rent.clone() };
            assert_eq!(client.payments(&forged).unwrap_err().code(), Some("bad_request"));
        }
    }
    assert!(it.statement(&payee, 2).entries.iter().all(|it| it.label.is_none()));
    let newest = all.payments(&rent).unwrap().payments[0].id;
    let refunded = all.transaction(it.run(2, [it.refund(newest, 1)])).unwrap();
    assert_eq!(order_of(refunded.entries[0].label.as_ref()), Some("rent"));
}
