//! Tests of idempotency keys and resent transactions, and of refunds across nodes and customers.

use crate::access::Bank;
use crate::common::cluster::Cluster;
use crate::common::*;
use kanjo_api::SubmitOutcome;
use kanjo_auth::Scope;
use kanjo_client::{Client, TransactionBuilder};
use kanjo_store::disk::RealDisk;
use kanjo_types::label::{LabelKind, LabelTarget};
use kanjo_types::money::Reason;
use kanjo_types::record::RowKey;
use kanjo_types::transaction::Refund;
use kanjo_types::{Amount, Operation, PaymentId, Refusal, ResultCode, SignedTransaction};
use std::sync::Arc;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);
const KEY: &str = "order/17?x=%20";

fn refusal(outcome: &SubmitOutcome) -> Option<Refusal> {
    match outcome {
        SubmitOutcome::Refused { refusal, .. } => Some(*refusal),
        SubmitOutcome::Recorded { .. } => None,
    }
}

/// Builds a payment from user 1 to user 2 that is valid for a minute from `now_ms`.
fn payment(ledger: &TestLedger, now_ms: u64, amount: u128) -> TransactionBuilder {
    ledger.draft(1).operation(ledger.transfer(1, 2, amount)).at(now_ms).valid_for(MINUTE)
}

fn keyed(ledger: &TestLedger, now_ms: u64, amount: u128) -> SignedTransaction {
    payment(ledger, now_ms, amount).idempotency_key(KEY).sign(&key(1)).unwrap()
}

/// Sends a transaction until the node has looked it up, which takes longer while its index lags.
fn resend(client: &Client, transaction: &SignedTransaction) -> SubmitOutcome {
    let send = || submit_all(client, std::slice::from_ref(transaction)).remove(0);
    let is_final = |outcome: &SubmitOutcome| {
        !matches!(refusal(outcome), Some(Refusal::AlreadyUsed | Refusal::Overloaded))
    };
    std::iter::repeat_with(send).take(20).find(is_final).expect("the index catches up")
}

#[test]
fn a_repeat_by_key_gets_the_first_outcome_if_it_is_signed() {
    let (ledger, clock) = (TestLedger::new(4), ManualClock::at(NOON));
    let node = ledger.start_with_clock(clock.clone());
    let client = client(&node);
    assert!(client.outcome_by_key(ledger.users[1], KEY).is_err_and(|error| error.is_not_found()));
    let first = keyed(&ledger, NOON, 5);
    let forged = payment(&ledger, NOON, 5).idempotency_key(KEY).sign(&key(2)).unwrap();
    // This payment touches other wallets, so it is executed in one batch with the first repeat.
    let other = ledger.draft(0).operation(ledger.transfer(0, 3, 1)).at(NOON).sign(&key(0)).unwrap();
    let expired = keyed(&ledger, NOON - 600_000, 5);
    let (repeat, conflict) = (keyed(&ledger, NOON, 5), keyed(&ledger, NOON, 6));
    let request = [first.clone(), repeat, other, expired, first.clone(), conflict, forged];
    let outcomes = submit_all(&client, &request);
    let repeated = as_replayed(&outcomes[0]);
    assert!(succeeded(&outcomes[0]) && outcomes[0] != repeated);
    assert_eq!([&outcomes[1], &outcomes[3], &outcomes[4]], [&repeated; 3]);
    assert_eq!(refusal(&outcomes[5]), Some(Refusal::IdempotencyConflict));
    assert_eq!(refusal(&outcomes[6]), Some(Refusal::BadSignature));

    let reason = Reason { code: "FRAUD".to_owned(), reference: String::new() };
    let suspend =
        ledger.draft(0).operation(Operation::SuspendUser { user: ledger.users[1], reason });
    assert!(succeeded(&client.submit(&suspend.at(NOON).sign(&key(0)).unwrap()).unwrap()));
    node.stop().unwrap();
    // The key survives a restart, first from the state store and then from the log alone.
    clock.set(NOON + 600_000);
    for _ in 0..2 {
        let node = ledger.start_with_clock(clock.clone());
        let client = crate::common::client(&node);
        let repeats = [first.clone(), keyed(&ledger, NOON + 600_000, 5)];
        assert_eq!(submit_all(&client, &repeats), [repeated.clone(), repeated.clone()]);
        assert_eq!(client.outcome_by_key(ledger.users[1], KEY).unwrap(), repeated);
        assert!(
            client.outcome_by_key(ledger.users[2], KEY).is_err_and(|error| error.is_not_found())
        );
        assert_eq!(balance(&client, ledger.wallets[1], VSM), GENESIS_BALANCE - 5);
        node.stop().unwrap();
        std::fs::remove_dir_all(ledger.data().join("state")).expect("removed");
    }
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

#[test]
fn a_recorded_transaction_gets_its_outcome_after_it_has_expired() {
    let (ledger, clock) = (TestLedger::new(3), ManualClock::at(NOON));
    let node = ledger.start_with_clock(clock.clone());
    let [paid, failed, unsent] =
        [5, u128::MAX, 7].map(|amount| payment(&ledger, NOON, amount).sign(&key(1)).unwrap());
    let outcomes = submit_all(&client(&node), &[paid.clone(), failed.clone()]);
    clock.set(NOON + 600_000);
    // This block evicts the ids from the deduplication window.
    let later = payment(&ledger, NOON + 600_000, 1).sign(&key(1)).unwrap();
    assert!(succeeded(&client(&node).submit(&later).unwrap()));
    node.stop().unwrap();
    std::fs::remove_dir_all(ledger.data().join("index")).expect("removed");
    let node = ledger.start_with_clock(clock);
    assert_eq!(resend(&client(&node), &paid), as_replayed(&outcomes[0]));
    assert_eq!(resend(&client(&node), &failed), as_replayed(&outcomes[1]));
    assert_eq!(refusal(&resend(&client(&node), &unsent)), Some(Refusal::Expired));
    node.stop().unwrap();
}

#[test]
fn one_request_cannot_make_the_node_read_any_number_of_blocks() {
    let (ledger, clock) = (TestLedger::new(3), ManualClock::at(NOON));
    let node = ledger.start_with_clock(clock.clone());
    let client = client(&node);
    let payments: Vec<_> =
        (0..70).map(|_| payment(&ledger, NOON, 1).sign(&key(1)).unwrap()).collect();
    payments.iter().for_each(|payment| assert!(succeeded(&client.submit(payment).unwrap())));
    clock.set(NOON + 600_000);
    assert!(succeeded(&resend(&client, &payments[69])));
    // The client would look up what remains, so this is a plain request.
    let answer = post_binary(node.address(), &framed(&payments)).json();
    let answer: kanjo_api::BatchSubmitResponse = serde_json::from_value(answer).unwrap();
    let refusals: Vec<_> = answer.outcomes.iter().filter_map(refusal).collect();
    assert!(refusals.len() >= 6 && !refusals.contains(&Refusal::Expired), "{refusals:?}");
    assert!(succeeded(&resend(&client, &payments[0])));
    node.stop().unwrap();
}

#[test]
fn keys_and_refunds_hold_on_every_node_and_after_a_failover() {
    let mut cluster = Cluster::new(3, 0, 3);
    cluster.start_all();
    let leader = cluster.wait_leader();
    let (chain, users, wallets) =
        (cluster.genesis.chain_id(), cluster.users.clone(), cluster.wallets.clone());
    let sign = |author: usize, name: &str, operation| {
        let draft = TransactionBuilder::new(chain, users[author]).operation(operation);
        draft.idempotency_key(name).sign(&key(author as u64)).unwrap()
    };
    let pay = || sign(1, "pay", transfer(wallets[1], wallets[2], 50));
    let send = |cluster: &mut Cluster, at: usize, transaction: SignedTransaction| {
        let attempt = |_| {
            cluster.wait_leader();
            cluster
                .client(at)
                .submit(&transaction)
                .inspect_err(|_| std::thread::sleep(Duration::from_millis(200)))
                .ok()
        };
        (0..300).find_map(attempt).expect("the cluster answers")
    };
    let first = pay();
    let repeated = as_replayed(&send(&mut cluster, leader, first.clone()));
    let payment = PaymentId { transaction: first.body.id(), posting: 0 };
    let evidence = cluster.client(leader).payment(payment).unwrap().evidence.expect("evidence");
    let refund = |name, amount| {
        let (from, to, amount) = (wallets[2], wallets[1], Amount(amount));
        let (reference, evidence) = (String::new(), hex::decode(&evidence).unwrap());
        sign(
            2,
            name,
            Operation::Refund(Refund {
                payment,
                token: VSM,
                from,
                to,
                amount,
                reference,
                evidence,
            }),
        )
    };
    let refunded = as_replayed(&send(&mut cluster, leader, refund("r1", 30)));
    assert!(succeeded(&repeated) && succeeded(&refunded));
    cluster.assert_agree(Duration::from_secs(60));
    cluster.stop(leader);
    for at in cluster.running() {
        assert_eq!(send(&mut cluster, at, pay()), repeated);
        assert_eq!(send(&mut cluster, at, refund("r1", 30)), refunded);
        let excess = send(&mut cluster, at, refund("r2", 21));
        assert!(matches!(
            excess,
            SubmitOutcome::Recorded { result: ResultCode::RefundExceedsPayment, .. }
        ));
        assert_eq!(cluster.client(at).outcome_by_key(users[1], "pay").unwrap(), repeated);
        assert_eq!(cluster.balances(at)[2], GENESIS_BALANCE + 20);
    }
    cluster.start(leader);
    cluster.assert_agree(Duration::from_secs(60));
    cluster.stop_all();
    cluster.assert_audits_clean();
}

#[test]
fn a_customer_sees_neither_the_keys_nor_the_labels_nor_the_refund_evidence_of_another() {
    let bank = Bank::start();
    let (ledger, users) = (&bank.ledger, &bank.ledger.users);
    let [payer, payee] = [1, 2].map(|user| bank.key(&format!("u{user}"), &[Scope::ReadOwn], user));
    let (target, external_id) = (LabelTarget::Operation(0), Some("order-17".to_owned()));
    let label = Operation::Label { target, external_id, category: None, metadata: [].into() };
    let draft = ledger.draft(1).operations([ledger.transfer(1, 2, 50), label]);
    let paid = draft.idempotency_key("k").sign(&key(1)).unwrap();
    assert!(succeeded(&bank.admin.submit(&paid).unwrap()));
    let payment = PaymentId { transaction: paid.body.id(), posting: 0 };
    let evidence = hex::decode(bank.admin.payment(payment).unwrap().evidence.unwrap()).unwrap();
    let (from, to, amount, reference) =
        (ledger.wallets[2], ledger.wallets[1], Amount(9), "".into());
    let refund =
        Operation::Refund(Refund { payment, token: VSM, from, to, amount, reference, evidence });
    let refund = bank.run(2, vec![refund]);

    let withheld = |key, id| bank.client(Some(key)).transaction(id).unwrap().withheld_operations;
    assert_eq!([withheld(&payer, refund), withheld(&payee, refund)], [vec![0], vec![]]);
    assert_eq!(withheld(&payee, payment.transaction), [1]);
    let keys = [&payer, &payee].map(|key| {
        let view = bank.client(Some(key)).transaction(payment.transaction).unwrap();
        view.transaction.body.idempotency_key
    });
    assert_eq!(keys, [Some("k".to_owned()), None]);
    let statuses =
        |path: String| [&payer, &payee].map(|key| bank.send(Some(key), "GET", &path).status);
    assert_eq!(statuses(format!("/v1/users/{}/idempotency-keys/k", users[1])), [200, 404]);
    let external_id = RowKey::external_id(LabelKind::Payment, "order-17", users[1]).0;
    assert_eq!(statuses(format!("/v1/records/external_ids/{external_id}")), [200, 404]);
    assert_eq!(statuses(format!("/v1/records/refunds/{}", RowKey::refund(payment).0)), [200, 200]);
    bank.node.stop().unwrap();
}
