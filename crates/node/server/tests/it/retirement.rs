//! Tests of retired rows over HTTP: their versions and proofs, who reads them, and what a restart
//! and the audit make of them.

use crate::access::Bank;
use crate::common::money::{
    EUR, LATER, action, assert_code, create_token, evidence, list, pay, pay_request, policy,
    proven, record, request_payment, reserve, send, start, stop_and_audit,
};
use crate::common::{NOON, TestLedger, VSM, admin, client, get, key};
use kanjo_auth::Scope;
use kanjo_client::{Client, Page, Prover};
use kanjo_proof::{Fact, ProofFile, TrustPolicy};
use kanjo_types::money::AdminAction;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::PendingStatus;
use kanjo_types::{
    Amount, Operation, PaymentRequestId, PendingId, Record, ResultCode, Table, TransactionId,
};

/// A time at which the rows that finished at [`NOON`] can be retired.
const AFTERWARDS: u64 = NOON + 3 * 86_400_000;
/// So many new rows that every partition gets one.
pub const MANY: usize = 800;

/// A ledger, and the client through which its users send transactions.
struct Sender<'a> {
    ledger: &'a TestLedger,
    client: &'a Client,
}

impl Sender<'_> {
    fn try_run(
        &self,
        author: usize,
        now_ms: u64,
        operations: Vec<Operation>,
    ) -> (ResultCode, TransactionId) {
        let draft = self.ledger.draft(author).at(now_ms).operations(operations);
        send(self.client, &draft.sign(&key(author as u64)).unwrap())
    }

    fn run(&self, author: usize, now_ms: u64, operations: Vec<Operation>) -> TransactionId {
        let (result, id) = self.try_run(author, now_ms, operations);
        assert_eq!(result, ResultCode::Ok);
        id
    }
}

/// Asserts that a hold of 7, which was posted, is retired, and that its end is read and proven.
pub fn assert_retired(genesis: &kanjo_types::Genesis, client: &Client, hold: PendingId) {
    let table = Table::PendingPayments;
    let key = RowKey::item(hold.0);
    assert_eq!(client.proof_of_record(table, key).unwrap_err().code(), Some("retired"));
    let prover = Prover::new(client.clone(), genesis.clone(), TrustPolicy::default());
    let last = prover.record(table, key).unwrap().expect("it existed");
    assert!(
        matches!(&last, Record::Pending(it) if it.status == PendingStatus::Posted { amount: Amount(7) })
    );
    assert_eq!(client.record(table, key).unwrap().record, last);
    let versions = client.record_history(table, key, Page::default()).unwrap().versions;
    assert_eq!(Vec::from_iter(versions.iter().map(|it| it.hash)), [last.hash(), last.previous()]);
    let view = client.hold(hold).unwrap();
    assert_eq!((view.status.name(), view.timeline.len(), view.is_complete), ("captured", 2, true));
}

#[test]
fn a_retired_hold_is_read_and_proven_by_its_parties_also_after_a_restart() {
    let (ledger, clock, node) = start(4);
    let mut bank = Bank { admin: admin(&ledger.data()), ledger, node };
    let on = Sender { ledger: &bank.ledger, client: &bank.admin };
    let placed = on.run(1, NOON, vec![reserve(on.ledger, VSM, 1, 2, 7, LATER)]);
    let hold = PendingId::derive(placed, 0, 0);
    let post = || vec![Operation::Post { pending: hold, amount: None, keep_rest: false }];
    let posted = on.run(2, NOON, post());
    clock.set(AFTERWARDS);
    on.run(0, AFTERWARDS, vec![reserve(on.ledger, VSM, 0, 3, 1, AFTERWARDS + 9); MANY]);
    assert_eq!(bank.admin.status().unwrap().rows.auxiliary["pending_payments"], MANY as u64);
    assert_retired(&bank.ledger.genesis, &bank.admin, hold);
    assert_eq!(on.try_run(2, AFTERWARDS, post()).0, ResultCode::UnknownPending);

    // The open version is provable too, but a client does not take it for the current one.
    let address = bank.node.address();
    let path = format!("/v1/records/pending_payments/{hold}");
    let proof = path.replace("/v1", "/v1/proofs");
    let open = proven(&bank.ledger, address, &format!("{proof}?version=1"));
    assert!(matches!(&open, Fact::Version { record, .. } if record.version() == 1));
    assert!(Prover::row_of(open, Table::PendingPayments, RowKey::item(hold.0)).is_err());
    assert_code(&get(address, &format!("{proof}?version=3")), 404, "unknown_record");
    let listed = list(address, "pending_payments", bank.ledger.wallets[1], 10);
    assert_eq!(listed, [record(address, "pending_payments", hold).record]);
    let never = format!("records/pending_payments/{}", PendingId([9; 16]));
    assert_code(&get(address, &format!("/v1/{never}")), 404, "unknown_pending");
    let absence = proven(&bank.ledger, address, &format!("/v1/proofs/{never}"));
    assert!(matches!(absence, Fact::Absence { .. }));

    let [payer, stranger] =
        [("payer", 1), ("stranger", 3)].map(|(name, user)| bank.key(name, &[Scope::ReadOwn], user));
    let as_payer = bank.client(Some(&payer));
    assert_retired(&bank.ledger.genesis, &as_payer, hold);
    let own = format!("/v1/records/pending_payments?of={}", bank.ledger.wallets[1]);
    assert_eq!(bank.send(Some(&payer), "GET", &own).json()["records"].as_array().unwrap().len(), 1);
    let capture = ProofFile::from_json(&as_payer.proof_of_transaction(posted).unwrap()).unwrap();
    capture.check(&bank.ledger.genesis).unwrap();
    for path in [format!("{path}/history"), format!("{proof}?version=2"), path, proof] {
        assert_code(&bank.send(Some(&stranger), "GET", &path), 404, "unknown_pending");
    }

    for derived in [&[][..], &["index", "state"]] {
        bank.node.stop().unwrap();
        derived.iter().for_each(|it| std::fs::remove_dir_all(bank.ledger.data().join(it)).unwrap());
        bank.node = bank.ledger.start_with_clock(clock.clone());
        let client = admin(&bank.ledger.data());
        crate::common::wait_until("the index has caught up", || {
            client.transaction(posted).is_ok() && client.user(bank.ledger.users[0]).is_ok()
        });
        assert_retired(&bank.ledger.genesis, &client, hold);
    }
    stop_and_audit(&bank.ledger, bank.node);
}

#[test]
fn a_reversal_stays_provable_and_final_while_other_actions_are_retired() {
    let (ledger, clock, node) = start(3);
    let client = client(&node);
    let address = node.address();
    let on = Sender { ledger: &ledger, client: &client };
    let mut policy = policy(&ledger);
    policy.reversal.as_mut().unwrap().window_ms = 30 * 86_400_000;
    create_token(&ledger, &client, policy, Vec::new());
    let paid = on.run(1, NOON, vec![pay(&ledger, EUR, 1, 2, 100)]);
    let reverse = crate::common::money::reversal(paid, 2);
    let reverse = action(reverse, vec![evidence(address, paid)]);
    let issue = AdminAction::Issue { token: EUR, to: ledger.wallets[1], amount: Amount(1) };
    let issue = action(issue, Vec::new());
    on.run(0, NOON, vec![reverse.clone(), issue.clone()]);
    clock.set(AFTERWARDS);
    on.run(0, AFTERWARDS, vec![issue; MANY]);
    assert_eq!(client.status().unwrap().rows.auxiliary["actions"], MANY as u64 + 1);
    let fact = proven(&ledger, address, &format!("/v1/proofs/reversals/{paid}?token=EUR"));
    assert!(matches!(fact, Fact::Reversal { .. }));
    assert_eq!(on.try_run(0, AFTERWARDS, vec![reverse]).0, ResultCode::AlreadyReversed);
    stop_and_audit(&ledger, node);
}

#[test]
fn a_retired_payment_request_is_read_as_before_and_cannot_be_paid_again() {
    let (ledger, clock, node) = start(4);
    let bank = Bank { admin: admin(&ledger.data()), ledger, node };
    let on = Sender { ledger: &bank.ledger, client: &bank.admin };
    create_token(on.ledger, on.client, policy(on.ledger), Vec::new());
    let created = on.run(2, NOON, vec![request_payment(on.ledger, 2, 7, LATER)]);
    let request = PaymentRequestId::derive(created, 0, 0);
    let pay = || vec![pay_request(on.ledger, request, 1, 2, 7)];
    on.run(1, NOON, pay());
    let clients = [1, 2, 3]
        .map(|user| bank.client(Some(&bank.key(&format!("u{user}"), &[Scope::ReadOwn], user))));
    let views = || clients.each_ref().map(|it| it.payment_request(request).unwrap());
    let before = views();
    clock.set(AFTERWARDS);
    on.run(0, AFTERWARDS, vec![request_payment(on.ledger, 0, 1, AFTERWARDS + 9); MANY]);
    assert_eq!(bank.admin.status().unwrap().rows.auxiliary["payment_requests"], MANY as u64);
    assert_eq!(views(), before);
    assert_eq!(on.try_run(1, AFTERWARDS, pay()).0, ResultCode::UnknownPaymentRequest);
}
