//! Helpers for tests of the money rules: a token with a policy, multi-party signing and typed
//! responses.

use super::{HttpResponse, ManualClock, NOON, TestLedger, get, key, with_timeout};
use kanjo_api::{RecordPage, RecordView, SubmitOutcome};
use kanjo_client::Client;
use kanjo_node::RunningNode;
use kanjo_proof::{Fact, ProofFile};
use kanjo_store::disk::RealDisk;
use kanjo_types::money::{
    ActionRequest, AdminAction, Grant, OnInsufficientFunds, Reason, ReversalEvidence,
};
use kanjo_types::policy::{ClawbackPolicy, Fee, Policy, ReversalRule};
use kanjo_types::record::RowKey;
use kanjo_types::transaction::{CreateToken, PayRequest, RequestPayment, Reserve, Schedule};
use kanjo_types::{
    Amount, KeySignature, Operation, PaymentRequestId, Record, ResultCode, SignedTransaction,
    TokenId, TransactionId, UserId, WalletId,
};
use serde::de::DeserializeOwned;
use std::net::SocketAddr;
use std::sync::Arc;

/// The token with a policy; the ledger's third.
pub const EUR: TokenId = TokenId(3);
/// The amount of it issued to every wallet except the first.
pub const FUNDS: u128 = 10_000;
/// A time after the end of every test.
pub const LATER: u64 = NOON + 10_000_000;

/// Returns a policy that enables every feature. Payments cost one unit plus 1%, paid to the first
/// wallet.
pub fn policy(ledger: &TestLedger) -> Policy {
    Policy {
        freezable: true,
        reversal: Some(ReversalRule { window_ms: 86_400_000, clawback: ClawbackPolicy::Claim }),
        fee: Some(Fee::new(Amount(1), 100, ledger.wallets[0])),
        credit: true,
        floors: true,
        ..Policy::default()
    }
}

/// Returns a transaction signed by the author and by `parties`.
pub fn sign_with(
    ledger: &TestLedger,
    author: usize,
    parties: &[usize],
    operations: Vec<Operation>,
) -> SignedTransaction {
    let draft = ledger.draft(author).at(NOON).valid_for(std::time::Duration::from_secs(86_000));
    sign_draft(ledger, draft, author, parties, operations)
}

/// Works like [`sign_with`], for a ledger with another clock.
pub fn sign_draft(
    ledger: &TestLedger,
    draft: kanjo_client::TransactionBuilder,
    author: usize,
    parties: &[usize],
    operations: Vec<Operation>,
) -> SignedTransaction {
    let mut signers: Vec<(UserId, usize)> =
        parties.iter().map(|party| (ledger.users[*party], *party)).collect();
    signers.sort_unstable();
    let users: Vec<UserId> = signers.iter().map(|(user, _)| *user).collect();
    let first = (!users.is_empty()).then_some(Operation::Parties { users });
    let body = draft.operations(first).operations(operations).body().expect("a body");
    let id = body.id().0;
    let seeds = std::iter::once(author).chain(signers.iter().map(|(_, seed)| *seed));
    let sign = |(position, seed): (usize, usize)| {
        KeySignature::new(position as u8, key(seed as u64).sign(&id))
    };
    let signatures = seeds.enumerate().map(sign).collect();
    SignedTransaction { body, signatures }
}

pub fn signed(ledger: &TestLedger, author: usize, operations: Vec<Operation>) -> SignedTransaction {
    sign_with(ledger, author, &[], operations)
}

/// Submits a transaction and returns its result and id.
pub fn send(client: &Client, transaction: &SignedTransaction) -> (ResultCode, TransactionId) {
    match client.submit(transaction).expect("recorded") {
        SubmitOutcome::Recorded { result, id, .. } => (result, id),
        refused => panic!("{refused:?}"),
    }
}

/// Submits a transaction that must succeed.
pub fn submit_ok(client: &Client, transaction: &SignedTransaction) -> TransactionId {
    let (result, id) = send(client, transaction);
    assert_eq!(result, ResultCode::Ok, "{transaction:?}");
    id
}

/// Creates the token with a policy and funds all wallets except the first.
pub fn create_token(ledger: &TestLedger, client: &Client, policy: Policy, grants: Vec<Grant>) {
    let create = Operation::CreateToken(CreateToken {
        symbol: "EUR".to_owned(),
        name: "Euro".to_owned(),
        decimals: 2,
        issuer: ledger.users[0],
        policy: Box::new(policy),
        grants,
    });
    let issue = |to: &WalletId| Operation::Issue { token: EUR, to: *to, amount: Amount(FUNDS) };
    let issues = ledger.wallets.iter().skip(1).map(issue);
    submit_ok(client, &signed(ledger, 0, std::iter::once(create).chain(issues).collect()));
}

pub fn pay(ledger: &TestLedger, token: TokenId, from: usize, to: usize, amount: u128) -> Operation {
    Operation::Transfer {
        token,
        from: ledger.wallets[from],
        to: ledger.wallets[to],
        amount: Amount(amount),
        reference: "test".to_owned(),
    }
}

pub fn reserve(
    ledger: &TestLedger,
    token: TokenId,
    from: usize,
    to: usize,
    amount: u128,
    expires_ms: u64,
) -> Operation {
    Operation::Reserve(Reserve {
        token,
        from: ledger.wallets[from],
        to: ledger.wallets[to],
        amount: Amount(amount),
        expires_ms,
        agent: None,
        linked: false,
        reference: String::new(),
        tolerance: Amount::ZERO,
    })
}

pub fn schedule(
    ledger: &TestLedger,
    token: TokenId,
    from: usize,
    to: usize,
    first_ms: u64,
    times: u32,
) -> Operation {
    Operation::Schedule(Schedule {
        token,
        from: ledger.wallets[from],
        to: ledger.wallets[to],
        amount: Amount(10),
        first_ms,
        every: Some(kanjo_types::money::Recurrence::Milliseconds(60_000)),
        times: Some(times),
        on_insufficient_funds: OnInsufficientFunds::Skip,
        reference: String::new(),
    })
}

pub fn action(action: AdminAction, evidence: Vec<ReversalEvidence>) -> Operation {
    let reason = Reason { code: "COURT_ORDER".to_owned(), reference: "file 7".to_owned() };
    Operation::Action {
        request: Box::new(ActionRequest { action, reason, expires_ms: LATER }),
        evidence,
    }
}

/// Sends a GET that must succeed and deserializes the response.
pub fn read<T: DeserializeOwned>(address: SocketAddr, path: &str) -> T {
    let answer = get(address, path);
    assert_eq!(answer.status, 200, "{path}: {}", answer.text());
    serde_json::from_slice(&answer.body).unwrap_or_else(|error| panic!("{path}: {error}"))
}

pub fn record(address: SocketAddr, table: &str, key: impl std::fmt::Display) -> RecordView {
    read(address, &format!("/v1/records/{table}/{key}"))
}

/// Lists all rows of a table that involve `of`, following the pagination.
pub fn list(
    address: SocketAddr,
    table: &str,
    of: impl std::fmt::Display,
    limit: usize,
) -> Vec<Record> {
    let mut found = Vec::new();
    let mut cursor = String::new();
    loop {
        let path = format!("/v1/records/{table}?of={of}&limit={limit}{cursor}");
        let page: RecordPage = read(address, &path);
        assert!(page.records.len() <= limit);
        found.extend(page.records.into_iter().map(|view| view.record));
        match page.next_cursor {
            Some(next) => cursor = format!("&cursor={next}"),
            None => return found,
        }
    }
}

pub fn hex(key: RowKey) -> String {
    key.0.to_string()
}

pub fn assert_code(answer: &HttpResponse, status: u16, code: &str) {
    assert_eq!((answer.status, answer.code().as_str()), (status, code), "{}", answer.text());
}

pub fn start(accounts: u64) -> (TestLedger, Arc<ManualClock>, RunningNode) {
    let (ledger, clock) = (TestLedger::new(accounts), ManualClock::at(NOON));
    let node = ledger.start_with_clock(clock.clone());
    (ledger, clock, node)
}

pub fn stop_and_audit(ledger: &TestLedger, node: RunningNode) {
    with_timeout("stop", move || node.stop()).expect("a clean stop");
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

/// Returns the reversal of a transaction's first `postings` in `EUR`: a payment, and then its fee.
pub fn reversal(transaction: TransactionId, postings: u32) -> AdminAction {
    let part = |posting| kanjo_types::PaymentId { transaction, posting }.into();
    AdminAction::reversal(EUR, (0..postings).map(part).collect())
}

/// Returns the reversal of an amount of one payment.
pub fn partial_reversal(
    token: TokenId,
    payment: kanjo_types::PaymentId,
    amount: u128,
) -> AdminAction {
    let part = kanjo_types::money::PaymentPart { payment, amount: Some(Amount(amount)) };
    AdminAction::reversal(token, vec![part])
}

pub fn evidence(address: SocketAddr, id: TransactionId) -> ReversalEvidence {
    read(address, &format!("/v1/transactions/{id}/reversal-evidence"))
}

pub fn proven(ledger: &TestLedger, address: SocketAddr, path: &str) -> Fact {
    let answer = get(address, path);
    assert_eq!(answer.status, 200, "{path}: {}", answer.text());
    let file = ProofFile::from_json(&answer.text()).expect("a proof file");
    file.check(&ledger.genesis).unwrap_or_else(|error| panic!("{path}: {error}")).fact
}

/// Returns the users' ids in ascending order.
pub fn sorted(ledger: &TestLedger, users: &[usize]) -> Vec<UserId> {
    let mut users: Vec<UserId> = users.iter().map(|user| ledger.users[*user]).collect();
    users.sort_unstable();
    users
}

pub fn request_payment(ledger: &TestLedger, to: usize, amount: u128, expires_ms: u64) -> Operation {
    let (to, amount, reference) = (ledger.wallets[to], Amount(amount), "tea".to_owned());
    Operation::RequestPayment(RequestPayment { token: EUR, to, amount, expires_ms, reference })
}

pub fn pay_request(
    ledger: &TestLedger,
    request: PaymentRequestId,
    from: usize,
    to: usize,
    amount: u128,
) -> Operation {
    let (from, to, amount) = (ledger.wallets[from], ledger.wallets[to], Amount(amount));
    Operation::PayRequest(PayRequest { request, token: EUR, from, to, amount })
}
