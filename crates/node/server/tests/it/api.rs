//! Tests of a single node over HTTP on loopback: input validation, ordering, idempotency, reads,
//! proofs, streams, metrics, shutdown and restart.
#![allow(missing_docs)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

use crate::common;

use common::{
    GENESIS_BALANCE, HttpResponse, JPY, ManualClock, Model, NOON, TestLedger, VSM, access,
    as_replayed, balance, client, client_at, framed, get, is_recorded, key, load, load_at, look_up,
    post_binary, post_json, request, submit_all, succeeded, transfer, wait_until, with_timeout,
};
use kanjo_api::{OUTCOMES_MAX, SUBMIT_BYTES_MAX, SUBMIT_TRANSACTIONS_MAX, SubmitOutcome, frames};
use kanjo_client::{Client, Page};
use kanjo_node::RunningNode;
use kanjo_proof::{Fact, ProofFile};
use kanjo_store::disk::RealDisk;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::{CreateToken, OPERATIONS_MAX, REVERSAL_BYTES_MAX};
use kanjo_types::{
    Amount, Hash, Operation, Record, ResultCode, SignedTransaction, TokenId, TransactionBody,
    TransactionId, UserId, WalletId, codec,
};
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Returns the newest height and header hash, which commit to the whole state.
fn newest(client: &Client) -> (u64, Hash) {
    let status = client.status().expect("a status");
    (status.height, status.header_hash)
}

fn stop(node: RunningNode) {
    with_timeout("stop", move || node.stop()).expect("a clean stop");
}

fn json(transaction: &SignedTransaction) -> Vec<u8> {
    serde_json::to_vec(transaction).expect("json")
}

fn assert_refused(answer: &HttpResponse, status: u16, code: &str, field: &str) {
    assert_eq!((answer.status, answer.code().as_str()), (status, code), "{}", answer.text());
    assert!(answer.field().contains(field), "field {field}: {}", answer.text());
}

#[test]
fn malformed_requests_are_refused_with_a_code_and_change_nothing() {
    let ledger = TestLedger::new(2);
    let node = ledger.start();
    let (client, address) = (client(&node), node.address());
    client.submit(&ledger.pay(0, 1, 1)).expect("final");
    let before = newest(&client);
    let good = String::from_utf8(json(&ledger.pay(0, 1, 2))).expect("text");
    let with = |from: &str, to: &str| {
        assert!(good.contains(from), "{from} in {good}");
        good.replace(from, to)
    };
    let deep = "[".repeat(200_000);
    let deep_object = "{\"body\":".repeat(50_000);
    let bodies = [
        String::new(),
        " ".to_owned(),
        "null".to_owned(),
        "[]".to_owned(),
        "{}".to_owned(),
        "\u{0}\u{1}\u{2}".to_owned(),
        "{\"body\": {}}".to_owned(),
        deep,
        deep_object,
        good[..good.len() - 1].to_owned(),
        format!("{good}{good}"),
        with("\"amount_minor\":\"2\"", "\"amount_minor\":2"),
        with("\"amount_minor\":\"2\"", "\"amount_minor\":\"-2\""),
        with("\"amount_minor\":\"2\"", "\"amount_minor\":\"2.0\""),
        with("\"amount_minor\":\"2\"", "\"amount_minor\":\"1e3\""),
        with("\"amount_minor\":\"2\"", "\"amount_minor\":1e400"),
        with(
            "\"amount_minor\":\"2\"",
            "\"amount_minor\":\"340282366920938463463374607431768211456\"",
        ),
        with("\"amount_minor\":\"2\"", &format!("\"amount_minor\":\"{}\"", "9".repeat(100_000))),
        with("\"type\":\"transfer\"", "\"type\":\"mint\""),
        with("\"version\":1", "\"version\":256"),
        with("\"token\":1", "\"token\":4294967296"),
        with("\"token\":1", "\"token\":-1"),
        with("kjw1", "kju1"),
        with("\"signature\":\"", "\"signature\":\"00"),
    ];
    for body in &bodies {
        let answer = post_json(address, body.as_bytes());
        let shown: String = body.chars().take(80).collect();
        assert_eq!((answer.status, answer.code().as_str()), (422, "malformed"), "{shown}");
        assert!(!answer.field().is_empty() && answer.text().len() < 2_000, "{shown}");
    }
    let misspelt = post_json(address, with("\"salt\"", "\"sal\"").as_bytes());
    assert_refused(&misspelt, 422, "malformed", "body.sal");
    let headers = [("content-type", "application/json"), ("idempotency-key", "unsigned")];
    let keyed = request(address, "POST", "/v1/transactions", &headers, good.as_bytes());
    assert_refused(&keyed, 400, "bad_request", "Idempotency-Key");
    let not_text = post_json(address, &[0xff, 0xfe, 0x80]);
    assert_refused(&not_text, 422, "malformed", "");
    for kind in ["text/plain", "", "application/xml", "multipart/form-data; boundary=x"] {
        let headers = [("content-type", kind)];
        let answer = request(address, "POST", "/v1/transactions", &headers, good.as_bytes());
        assert_refused(&answer, 415, "unsupported_media_type", "content-type");
    }
    assert_eq!(newest(&client), before, "nothing changed");
    assert!(succeeded(&client.submit(&ledger.pay(0, 1, 2)).expect("the node still works")));
    stop(node);
}

#[test]
fn outcomes_are_looked_up_in_ledger_order() {
    let ledger = TestLedger::new(2);
    let node = ledger.start();
    let client = client(&node);
    // More ids than one request allows, spread over several blocks, including a failed transaction.
    let mut all = Vec::new();
    for part in 0..3 {
        let more: Vec<_> = (0..50).map(|n| ledger.pay(0, 1, 1 + part * 50 + n)).collect();
        all.extend(submit_all(&client, &more));
    }
    all.extend(submit_all(&client, &[ledger.pay(0, 1, u128::from(u64::MAX))]));
    assert!(all.iter().all(is_recorded) && !all.last().is_some_and(succeeded));
    let id = |outcome: &SubmitOutcome| match outcome {
        SubmitOutcome::Recorded { id, .. } => *id,
        SubmitOutcome::Refused { .. } => TransactionId::default(),
    };
    let unknown = TransactionId::default();
    let mut ids: Vec<TransactionId> = all.iter().rev().map(id).collect();
    ids.insert(7, unknown);
    ids.push(ids[0]);
    let found = client.outcomes(&ids).expect("found");
    assert_eq!(found.len(), all.len(), "no extra outcomes");
    assert!(all.iter().all(|outcome| found.get(&id(outcome)) == Some(outcome)));
    let some = [ids[30], unknown, ids[3], ids[30]];
    let answer = get(node.address(), &kanjo_api::outcomes_path(&some)).json();
    let returned: Vec<_> = answer["outcomes"].as_array().expect("a list").iter().collect();
    assert_eq!(returned.len(), 2);
    assert_eq!(returned[0]["id"], ids[30].to_string(), "the older first");
    stop(node);
}

#[test]
fn truncated_excessive_or_oversized_frames_refuse_the_whole_request() {
    let ledger = TestLedger::new(2);
    let node = ledger.start();
    let (client, address) = (client(&node), node.address());
    let before = newest(&client);
    let good = framed(&[ledger.pay(0, 1, 1), ledger.pay(0, 1, 2)]);
    for cut in [1, 2, 3, good.len() / 2 - 1, good.len() / 2 + 1, good.len() / 2 + 4, good.len() - 1]
    {
        let answer = post_binary(address, &good[..cut]);
        assert_refused(&answer, 422, "malformed", "truncated");
    }
    let mut longer = good.clone();
    longer.extend([7, 0]);
    assert_refused(&post_binary(address, &longer), 422, "malformed", "truncated");
    let too_long = u32::try_from(REVERSAL_BYTES_MAX + 1).expect("fits").to_le_bytes();
    assert_refused(&post_binary(address, &too_long), 413, "too_large", "frame at byte 0");
    let endless = [&good[..], &[0xff; 8]].concat();
    assert_refused(&post_binary(address, &endless), 413, "too_large", "frame at byte");
    let too_many = vec![0; 4 * (SUBMIT_TRANSACTIONS_MAX + 1)];
    assert_refused(&post_binary(address, &too_many), 413, "too_large", "65,536");
    let oversized = vec![b' '; SUBMIT_BYTES_MAX + 1];
    assert_refused(&post_binary(address, &oversized), 413, "too_large", "request");
    assert_refused(&post_json(address, &oversized), 413, "too_large", "request");
    let nothing = post_binary(address, b"");
    assert_eq!((nothing.status, nothing.json()["outcomes"].clone()), (200, Value::Array(vec![])));
    let as_many_as_can_be = post_binary(address, &vec![0; 4 * SUBMIT_TRANSACTIONS_MAX]);
    let outcomes = as_many_as_can_be.json()["outcomes"].as_array().expect("outcomes").clone();
    assert_eq!(outcomes.len(), SUBMIT_TRANSACTIONS_MAX);
    assert!(outcomes.iter().all(|outcome| outcome["refusal"] == "malformed"));
    assert_eq!(newest(&client), before, "nothing changed");
    stop(node);
}

#[test]
fn bytes_that_are_not_canonical_are_refused_one_by_one() {
    let ledger = TestLedger::new(2);
    let node = ledger.start();
    let client = client(&node);
    let good = codec::to_bytes(&ledger.pay(0, 1, 3));
    let reference = good.windows(4).position(|bytes| bytes == b"test").expect("the reference");
    let altered = |change: &dyn Fn(&mut Vec<u8>)| {
        let mut bytes = good.clone();
        change(&mut bytes);
        bytes
    };
    let bad = [
        altered(&|bytes| bytes.push(0)),
        altered(&|bytes| bytes.truncate(bytes.len() - 1)),
        altered(&|bytes| bytes[reference] = 0xff),
        altered(&|bytes| bytes[reference - 4] = 0xff),
        // The number of operations, then the kind of the first.
        altered(&|bytes| bytes[65..69].fill(0xff)),
        altered(&|bytes| bytes[69] = 200),
        vec![],
        vec![1],
        vec![0xff; 300],
    ];
    let mut request = Vec::new();
    for bytes in &bad {
        frames::append(bytes, &mut request);
    }
    frames::append(&good, &mut request);
    let outcomes = client.submit_frames(&request).expect("an answer").outcomes;
    assert_eq!(outcomes.len(), bad.len() + 1);
    for (number, outcome) in outcomes.iter().enumerate().take(bad.len()) {
        let SubmitOutcome::Refused { refusal, field } = outcome else { panic!("{outcome:?}") };
        assert_eq!(*refusal, Refusal::Malformed, "case {number}");
        assert!(!field.is_empty());
    }
    assert!(
        succeeded(&outcomes[bad.len()]),
        "invalid neighbours do not affect the valid transaction"
    );
    assert_eq!(ledger.balances(&client), [GENESIS_BALANCE - 3, GENESIS_BALANCE + 3]);
    stop(node);
}

/// Returns a transaction whose body is changed before signing, so that only the change is invalid.
fn signed_with(ledger: &TestLedger, change: impl Fn(&mut TransactionBody)) -> SignedTransaction {
    let draft = ledger.draft(0).operation(ledger.transfer(0, 1, 5));
    let mut body = draft.body().expect("a body");
    change(&mut body);
    body.sign(&key(0))
}

fn with_operation(ledger: &TestLedger, operation: Operation) -> SignedTransaction {
    signed_with(ledger, |body| body.operations = vec![operation.clone()])
}

fn with_transfer(
    ledger: &TestLedger,
    change: impl Fn(&mut WalletId, &mut Amount, &mut String),
) -> SignedTransaction {
    signed_with(ledger, |body| {
        let Some(Operation::Transfer { to, amount, reference, .. }) = body.operations.first_mut()
        else {
            panic!("a transfer")
        };
        change(to, amount, reference);
    })
}

type RefusalCase = (SignedTransaction, Refusal, u16, &'static str);

/// Returns transactions with invalid content, each with its refusal, HTTP status and field.
fn refused_contents(ledger: &TestLedger) -> Vec<RefusalCase> {
    use Refusal as R;
    let token = |symbol: &str, name: &str, decimals| {
        let (symbol, name, issuer) = (symbol.to_owned(), name.to_owned(), ledger.users[0]);
        with_operation(
            ledger,
            Operation::CreateToken(CreateToken {
                symbol,
                name,
                decimals,
                issuer,
                policy: Box::default(),
                grants: Vec::new(),
            }),
        )
    };
    let operation = ledger.transfer(0, 1, 1);
    let too_many = vec![operation; OPERATIONS_MAX + 1];
    let shared = kanjo_types::Access::Shared { threshold: 0, keys: vec![] };
    let nobody = with_operation(ledger, Operation::CreateUser { access: shared, number: 0 });
    let from = ledger.wallets[0];
    let long = "x".repeat(65);
    let cases = [
        (signed_with(ledger, |b| b.version = 200), R::UnsupportedVersion, "version"),
        (signed_with(ledger, |b| b.chain.0.0[0] ^= 1), R::WrongChain, "chain"),
        (signed_with(ledger, |b| b.operations.clear()), R::NoOperations, "operations"),
        (
            signed_with(ledger, |b| b.operations = too_many.clone()),
            R::TooManyOperations,
            "operations",
        ),
        (with_transfer(ledger, |_, a, _| a.0 = 0), R::ZeroAmount, "operations[0].amount"),
        (with_transfer(ledger, |to, _, _| *to = from), R::SameWallet, "operations[0].to"),
        (nobody, R::InvalidKeys, "operations[0].access"),
        (token("vsm", "x", 0), R::InvalidSymbol, "operations[0].symbol"),
        (token("ABCDEFGHIJKLM", "x", 0), R::InvalidSymbol, "operations[0].symbol"),
        (token("ABC", "", 0), R::InvalidName, "operations[0].name"),
        (token("ABC", "x", 31), R::InvalidDecimals, "operations[0].decimals"),
        (
            with_transfer(ledger, |_, _, text| text.clone_from(&long)),
            R::InvalidReference,
            "operations[0].reference",
        ),
        (
            with_transfer(ledger, |_, _, text| text.push('\n')),
            R::InvalidReference,
            "operations[0].reference",
        ),
    ];
    cases.into_iter().map(|(signed, refusal, field)| (signed, refusal, 422, field)).collect()
}

/// Returns transactions with an invalid validity period or invalid signatures.
fn refused_signatures(ledger: &TestLedger) -> Vec<RefusalCase> {
    use Refusal as R;
    let until = |valid_until_ms| pay_until(ledger, valid_until_ms);
    let resigned = |change: &dyn Fn(&mut SignedTransaction)| {
        let mut signed = ledger.pay(0, 1, 5);
        change(&mut signed);
        signed
    };
    let now_ms = kanjo_client::now_ms();
    let field = "valid_until_ms";
    let stranger = signed_with(ledger, |body| body.author = UserId([9; 16]));
    let by_another = |signed: &mut SignedTransaction| {
        signed.signatures[0].signature = key(1).sign(&signed.body.id().0);
    };
    let flipped = |signed: &mut SignedTransaction| signed.signatures[0].signature[9] ^= 4;
    let changed = |signed: &mut SignedTransaction| signed.body.salt ^= 1;
    let unsigned = |signed: &mut SignedTransaction| signed.signatures.clear();
    let twice =
        |signed: &mut SignedTransaction| signed.signatures = vec![signed.signatures[0].clone(); 2];
    let other_key = |signed: &mut SignedTransaction| signed.signatures[0].key = 1;
    vec![
        (until(0), R::Expired, 422, field),
        (until(now_ms - 60_000), R::Expired, 422, field),
        (until(now_ms + 2 * 86_400_000), R::ValidTooLong, 422, field),
        (until(u64::MAX), R::ValidTooLong, 422, field),
        (stranger, R::UnknownAuthor, 403, "author"),
        (resigned(&unsigned), R::SignatureCount, 422, "signatures"),
        (resigned(&twice), R::SignatureCount, 422, "signatures"),
        (resigned(&other_key), R::UnknownKey, 422, "signatures[0]"),
        (resigned(&flipped), R::BadSignature, 403, "signatures[0]"),
        (resigned(&changed), R::BadSignature, 403, "signatures[0]"),
        (resigned(&by_another), R::BadSignature, 403, "signatures[0]"),
    ]
}

#[test]
fn each_bad_transaction_has_its_stable_code_and_field_and_changes_nothing() {
    let ledger = TestLedger::new(2);
    let node = ledger.start();
    let (client, address) = (client(&node), node.address());
    let before = newest(&client);
    let mut cases = refused_contents(&ledger);
    cases.extend(refused_signatures(&ledger));
    for (transaction, refusal, status, field) in &cases {
        let answer = post_json(address, &json(transaction));
        assert_refused(&answer, *status, refusal.code(), field);
        assert_eq!(answer.json()["detail"], refusal.message());
    }
    // The same cases in one binary request, around one valid payment.
    let mut transactions: Vec<SignedTransaction> =
        cases.iter().map(|(transaction, ..)| transaction.clone()).collect();
    assert_eq!(newest(&client), before, "nothing changed");
    transactions.insert(7, ledger.pay(0, 1, 9));
    let mut outcomes = submit_all(&client, &transactions);
    assert!(succeeded(&outcomes.remove(7)));
    for ((_, expected, _, expected_field), outcome) in cases.iter().zip(outcomes) {
        let SubmitOutcome::Refused { refusal, field } = outcome else { panic!("{outcome:?}") };
        assert_eq!(refusal, *expected);
        assert!(field.contains(expected_field), "{field} for {refusal}");
    }
    assert_eq!(ledger.balances(&client), [GENESIS_BALANCE - 9, GENESIS_BALANCE + 9]);
    assert_eq!(newest(&client).0, before.0 + 1, "one block for the one payment");
    stop(node);
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

#[test]
fn rule_violations_are_recorded_as_failed_and_move_nothing() {
    let ledger = TestLedger::new(3);
    let node = ledger.start();
    let (client, address) = (client(&node), node.address());
    let state_root = |client: &Client| {
        let height = client.status().expect("a status").height;
        client.block(height).expect("a block").header.state_root
    };
    let [w0, w1, w2] = [0, 1, 2].map(|n| ledger.wallets[n]);
    let nowhere = WalletId([3; 16]);
    let issue = |to, amount| Operation::Issue { token: VSM, to, amount: Amount(amount) };
    let symbol = |symbol: &str| {
        Operation::CreateToken(CreateToken {
            symbol: symbol.to_owned(),
            name: "name".to_owned(),
            decimals: 2,
            issuer: ledger.users[0],
            policy: Box::default(),
            grants: Vec::new(),
        })
    };
    let of_token = |token, from, to| Operation::Transfer {
        token: TokenId(token),
        from,
        to,
        amount: Amount(1),
        reference: String::new(),
    };
    use ResultCode as C;
    let cases: Vec<(usize, Operation, ResultCode)> = vec![
        (1, symbol("NEW"), C::NotPermitted),
        (0, Operation::CreateUser { access: access(1), number: 0 }, C::UserExists),
        (0, Operation::CreateWallet { owner: UserId([4; 16]), number: 0 }, C::UnknownUser),
        (0, Operation::RotateKeys { user: ledger.users[1], access: access(7) }, C::NotYourUser),
        (0, Operation::CreateWallet { owner: ledger.users[0], number: 0 }, C::WalletExists),
        (0, symbol("JPY"), C::SymbolTaken),
        (0, of_token(3, w0, w1), C::UnknownToken),
        (0, of_token(0, w0, w1), C::UnknownToken),
        (0, of_token(u32::MAX, w0, w1), C::UnknownToken),
        (0, transfer(nowhere, w1, 1), C::UnknownSourceWallet),
        (0, transfer(w0, nowhere, 1), C::UnknownTargetWallet),
        (0, transfer(w0, WalletId([0; 16]), 1), C::UnknownTargetWallet),
        (0, transfer(w0, WalletId([0xff; 16]), 1), C::UnknownTargetWallet),
        (1, issue(w1, 5), C::NotIssuer),
        (0, transfer(w1, w2, 1), C::NotWalletOwner),
        (0, transfer(w0, w1, GENESIS_BALANCE + 1), C::InsufficientFunds),
        (0, transfer(w0, w1, u128::MAX), C::InsufficientFunds),
        (0, issue(w0, u128::MAX), C::BalanceOverflow),
        (0, issue(w0, u128::MAX - GENESIS_BALANCE), C::SupplyOverflow),
    ];
    for (author, operation, expected) in cases {
        // Put a valid operation first, to check atomicity.
        let fine = ledger.transfer(author, (author + 1) % 3, 1);
        let transaction = ledger.sign(author, vec![fine, operation]);
        let before = state_root(&client);
        let answer = post_json(address, &json(&transaction)).json();
        assert_eq!(answer["code"], expected.code(), "{answer}");
        let mut outcome = answer["outcome"].clone();
        assert_eq!(
            (&outcome["replayed"], &outcome["failed_operation"]),
            (&false.into(), &1.into())
        );
        // Only the log budget changes, and an operator has none.
        let rows = client.transaction(transaction.body.id()).expect("recorded").rows;
        assert_eq!((rows.len(), state_root(&client) == before), (author, author == 0));
        // A failed id never succeeds later.
        let again = post_json(address, &json(&transaction));
        outcome["replayed"] = true.into();
        assert_eq!((again.status, &again.json()["outcome"]), (422, &outcome));
    }
    assert_eq!(ledger.balances(&client), [GENESIS_BALANCE; 3]);
    stop(node);
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

#[test]
fn amounts_at_the_edge_of_u128_are_exact() {
    let ledger = TestLedger::new(2);
    let node = ledger.start();
    let client = client(&node);
    let rest = u128::MAX - 2 * GENESIS_BALANCE;
    let issue = |amount| Operation::Issue { token: JPY, to: ledger.wallets[0], amount };
    let all = ledger.sign(0, vec![issue(Amount(rest))]);
    assert!(succeeded(&client.submit(&all).expect("final")));
    let one_more = ledger.sign(0, vec![issue(Amount(1))]);
    let SubmitOutcome::Recorded { result, .. } = client.submit(&one_more).expect("final") else {
        panic!("recorded")
    };
    assert_eq!(result, ResultCode::SupplyOverflow);
    assert_eq!(balance(&client, ledger.wallets[0], JPY), rest + GENESIS_BALANCE);
    assert_eq!(client.token(JPY).expect("a token").supply.0, u128::MAX);
    let everything = Operation::Transfer {
        token: JPY,
        from: ledger.wallets[0],
        to: ledger.wallets[1],
        amount: Amount(rest + GENESIS_BALANCE),
        reference: String::new(),
    };
    assert!(succeeded(&client.submit(&ledger.sign(0, vec![everything])).expect("final")));
    assert_eq!(balance(&client, ledger.wallets[1], JPY), u128::MAX);
    stop(node);
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

#[test]
fn the_same_bytes_are_recorded_once_however_they_are_sent() {
    let ledger = TestLedger::new(3);
    let node = ledger.start();
    let client = client(&node);
    let mut paid = 0;
    // Duplicates in one request: adjacent, and far apart in different jobs.
    let payment = ledger.pay(0, 1, 1);
    let mut request = vec![payment.clone(), payment.clone()];
    request.extend((0..1_200).map(|_| ledger.pay(2, 1, 1)));
    request.push(payment.clone());
    let outcomes = submit_all(&client, &request);
    let repeated = as_replayed(&outcomes[0]);
    assert!(succeeded(&outcomes[0]) && outcomes[0] != repeated, "the first one counts");
    assert_eq!([&outcomes[1], &outcomes[1_202]], [&repeated; 2]);
    paid += 1;
    // Duplicates in concurrent requests.
    for _ in 0..15 {
        let payments: Vec<_> = (0..20).map(|_| ledger.pay(0, 1, 1)).collect();
        let outcomes: Vec<SubmitOutcome> = std::thread::scope(|scope| {
            let send = || submit_all(&client, &payments);
            let threads: Vec<_> = (0..4).map(|_| scope.spawn(send)).collect();
            threads.into_iter().flat_map(|thread| thread.join().expect("sent")).collect()
        });
        assert!(outcomes.iter().all(succeeded));
        assert_eq!(outcomes.iter().filter(|it| **it == as_replayed(it)).count(), 60);
        paid += 20;
    }
    // A different signature over the same body: the id covers only the body.
    let mut resigned = payment.clone();
    resigned.signatures[0].signature[0] ^= 1;
    assert_eq!(client.submit(&resigned).expect("recorded"), repeated);
    // After a restart, first from the state store and then from the log alone.
    let address = node.address();
    let found = look_up(&client_at(address), payment.body.id());
    stop(node);
    for _ in 0..2 {
        let node = ledger.start();
        let client = common::client(&node);
        assert_eq!(client.submit(&payment).expect("recorded"), repeated);
        assert_eq!(look_up(&client, payment.body.id()), found, "as it was recorded");
        assert_eq!(balance(&client, ledger.wallets[0], VSM), GENESIS_BALANCE - paid);
        stop(node);
        std::fs::remove_dir_all(ledger.data().join("state")).expect("removed");
    }
}

#[test]
fn a_request_keeps_its_order_across_jobs() {
    const LENGTH: usize = 2_600;
    let ledger = TestLedger::new(2);
    let node = ledger.start();
    let client = client(&node);
    // One amount circulates among four wallets, so each payer has only what it has just received.
    let keys: Vec<_> = (0..4).map(|n| key(500 + n)).collect();
    let user = |n: u64| UserId::derive(ledger.chain, &access(500 + n), 0);
    let users: Vec<UserId> = (0..4).map(user).collect();
    let wallets: Vec<WalletId> =
        users.iter().map(|user| WalletId::derive(ledger.chain, *user, 0)).collect();
    for (number, owner) in (0..4u64).zip(&users) {
        let create = vec![
            Operation::CreateUser { access: access(500 + number), number: 0 },
            Operation::CreateWallet { owner: *owner, number: 0 },
        ];
        assert!(succeeded(&client.submit(&ledger.sign(0, create)).expect("final")));
    }
    let note = 77_777;
    let mut request = vec![ledger.sign(0, vec![transfer(ledger.wallets[0], wallets[0], note)])];
    for step in 0..LENGTH {
        let (from, to) = (step % 4, (step + 1) % 4);
        let draft = kanjo_client::TransactionBuilder::new(ledger.chain, users[from]);
        let draft = draft.operation(transfer(wallets[from], wallets[to], note));
        request.push(draft.sign(&keys[from]).expect("signed"));
    }
    let outcomes = submit_all(&client, &request);
    let failed: Vec<_> = outcomes.iter().filter(|outcome| !succeeded(outcome)).collect();
    assert!(failed.is_empty(), "{} of {}: {:?}", failed.len(), request.len(), failed.first());
    let locations: Vec<_> = outcomes
        .iter()
        .map(|outcome| match outcome {
            SubmitOutcome::Recorded { height, position, .. } => (*height, *position),
            SubmitOutcome::Refused { .. } => unreachable!("all succeeded"),
        })
        .collect();
    assert!(locations.is_sorted_by(|a, b| a < b), "recorded in request order");
    assert_eq!(balance(&client, wallets[LENGTH % 4], VSM), note);
    stop(node);
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

fn proven(ledger: &TestLedger, text: &str) -> Fact {
    let file = ProofFile::from_json(text).expect("a proof file");
    file.check(&ledger.genesis).expect("the proof checks").fact
}

#[test]
fn acknowledged_payments_are_visible_at_once_to_every_read_and_proof() {
    let ledger = TestLedger::new(3);
    let node = ledger.start();
    let client = client(&node);
    let finished = AtomicBool::new(false);
    std::thread::scope(|scope| {
        // Concurrent payments make blocks overlap in the pipeline.
        let noise = scope.spawn(|| {
            for n in 0..100_000 {
                let sent = client_at(node.address()).submit(&ledger.pay(1, 2, 1));
                if n > 0 && finished.load(Ordering::Relaxed) {
                    break;
                }
                sent.expect("final");
            }
        });
        for round in 1..=60u128 {
            let payment = ledger.pay(0, 1, 1);
            let outcome = client.submit(&payment).expect("final");
            assert_eq!(balance(&client, ledger.wallets[0], VSM), GENESIS_BALANCE - round);
            let wanted = u64::try_from(round).expect("fits") + 1;
            let state = client.wallet_state(ledger.wallets[0], VSM, None).expect("a state");
            let Record::WalletState(record) = &state.record else { panic!("{state:?}") };
            assert_eq!((record.version, record.balance.0), (wanted, GENESIS_BALANCE - round));
            let page = Page { before: None, limit: Some(2) };
            let history = client.history(ledger.wallets[0], VSM, page).expect("a history");
            assert_eq!(history.versions[0], state);
            assert_eq!(look_up(&client, payment.body.id()), Some(outcome.clone()));
            let text = client.proof_of_state(ledger.wallets[0], VSM, None).expect("a proof");
            assert_eq!(proven(&ledger, &text), Fact::State { record: state.record.clone() });
            let text = client.proof_of_transaction(payment.body.id()).expect("a proof");
            let Fact::Transaction { transaction, receipt, .. } = proven(&ledger, &text) else {
                panic!("a transaction")
            };
            assert_eq!((transaction, receipt.result), (payment, ResultCode::Ok));
            let SubmitOutcome::Recorded { height, .. } = outcome else { panic!("recorded") };
            assert!(client.status().expect("a status").height >= height);
            assert_eq!(client.block(height).expect("a block").header.height, height);
        }
        finished.store(true, Ordering::Relaxed);
        noise.join().expect("noise");
    });
    stop(node);
}

#[test]
fn proofs_of_a_busy_wallet_always_verify() {
    let ledger = TestLedger::new(4);
    let node = ledger.start();
    let (address, finished) = (node.address(), AtomicBool::new(false));
    let wallet = ledger.wallets[1];
    std::thread::scope(|scope| {
        let loads = scope.spawn(|| load_at(&ledger, address, 3, 100_000, &finished));
        let client = client_at(address);
        // Wait for the first payment: until then there is no block that extends the genesis.
        while client.proof_of_state(wallet, VSM, Some(2)).is_err() {
            assert!(!loads.is_finished(), "the load ended before a payment was final");
            std::thread::sleep(Duration::from_millis(10));
        }
        let (mut height, mut version) = (0, 0);
        for round in 0..60 {
            let text = client.proof_of_wallet(wallet).expect("a proof");
            let file = ProofFile::from_json(&text).expect("a proof file");
            let statement = file.check(&ledger.genesis).expect("the proof verifies");
            assert!(statement.at.height >= height, "time does not run backwards");
            height = statement.at.height;
            let Fact::Wallet { states, .. } = statement.fact else { panic!("a wallet") };
            assert_eq!(states.len(), 2);
            assert!(states[0].version >= version);
            version = states[0].version;
            // A fixed depth: otherwise slow rounds let the history grow, which slows the next.
            let earlier = version.saturating_sub(100).max(1);
            let text = client.proof_of_state(wallet, VSM, Some(earlier)).expect("a proof");
            assert!(matches!(proven(&ledger, &text), Fact::Version { .. } | Fact::State { .. }));
            let absent = client.proof_of_wallet(WalletId([round + 1; 16])).expect("a proof");
            assert!(matches!(proven(&ledger, &absent), Fact::Absence { .. }));
            let text = client.proof_of_extension(0, height).expect("a proof");
            assert!(matches!(proven(&ledger, &text), Fact::Extends { .. }));
        }
        finished.store(true, Ordering::Relaxed);
        let model = loads.join().expect("load");
        assert!(model.unknown.is_empty());
        assert!(version > 1, "the wallet received payments meanwhile");
    });
    stop(node);
}

#[test]
fn every_kind_of_proof_verifies_from_the_genesis_alone() {
    let ledger = TestLedger::new(3);
    let node = ledger.start();
    let client = client(&node);
    let payment = ledger.pay(0, 1, 1);
    client.submit(&payment).expect("final");
    client.submit(&ledger.pay(1, 2, 1)).expect("final");
    let proofs = [
        client.proof_of_wallet(ledger.wallets[0]),
        client.proof_of_state(ledger.wallets[0], VSM, None),
        client.proof_of_state(ledger.wallets[0], VSM, Some(1)),
        client.proof_of_state(ledger.wallets[0], TokenId(9), None),
        client.proof_of_user(ledger.users[2]),
        client.proof_of_user(UserId([1; 16])),
        client.proof_of_user(UserId([0xff; 16])),
        client.proof_of_wallet(WalletId([0xff; 16])),
        client.proof_of_token(VSM),
        client.proof_of_token(TokenId(77)),
        client.proof_of_transaction(payment.body.id()),
        client.proof_of_block(0),
        client.proof_of_block(1),
        client.proof_of_block(2),
        client.proof_of_extension(0, 2),
        client.proof_of_extension(1, 2),
    ];
    for text in proofs {
        let text = text.expect("a proof");
        proven(&ledger, &text);
        let other = common::genesis("Another ledger", 3, common::VOTE_SECRET);
        let file = ProofFile::from_json(&text).expect("a proof file");
        file.check(&other).expect_err("another ledger's genesis rejects it");
    }
    stop(node);
}

/// The ledger that is registered as the zone `peer`.
const PEER_CHAIN: kanjo_types::ChainId = kanjo_types::ChainId(kanjo_types::Hash([7; 32]));

/// Fills in the parameters of an OpenAPI path.
fn example_path(path: &str, ledger: &TestLedger, payment: &SignedTransaction) -> String {
    let id = match path {
        _ if path.contains("/wallets/") => ledger.wallets[0].to_string(),
        _ if path.contains("/users/") => ledger.users[0].to_string(),
        _ if path.contains("/holds/") => kanjo_types::PendingId([1; 16]).to_string(),
        _ if path.contains("-requests/") => kanjo_types::PaymentRequestId([1; 16]).to_string(),
        _ if path.contains("/movements/") => format!("{}-0", payment.body.id()),
        _ if path.contains("/tokens/") => "1".to_owned(),
        _ if path.contains("/orders/") => kanjo_types::OrderId([1; 16]).to_string(),
        _ => payment.body.id().to_string(),
    };
    let filled = path.replace("{id}", &id).replace("{token}", "1").replace("{height}", "1");
    let client = kanjo_types::ClientId::derive(ledger.chain, PEER_CHAIN).to_string();
    let filled =
        filled.replace("{epoch}", "0").replace("{zone}", "peer").replace("{client}", &client);
    if path.ends_with("/records/{table}") {
        return filled.replace("{table}", "actions") + "?of=1";
    }
    let filled = filled.replace("idempotency-keys/{key}", "idempotency-keys/first");
    let wallet = ledger.wallets[0].to_string();
    let filled = filled.replace("{table}", "wallets").replace("{key}", &wallet);
    let query = match path {
        _ if path.ends_with("/transactions") => format!("?ids={id}"),
        _ if path.ends_with("/payments") => format!("?external_id=1&namespace={}", ledger.users[0]),
        "/v1/journal" => "?reference=tea".to_owned(),
        "/v1/accruals" => {
            let terms = "rate_ppm=1&day_count=act_365&rounding=down";
            format!("?wallets={wallet}&from=1960-01-01&to=1960-01-31&{terms}")
        }
        "/v1/schedules" => format!("?ids={}", kanjo_types::ScheduleId([1; 16])),
        "/v1/transaction-movements" => "?at=1-0".to_owned(),
        "/v1/debits" | "/v1/credits" => format!("?ids={id}-0"),
        "/v1/wallet-owners" => format!("?wallets={wallet}"),
        "/v1/shared-settings" => format!("?user={}", ledger.users[0]),
        "/v1/feed/search" => "?terms=1,2".to_owned(),
        "/v1/feed/height" => "?time_ms=1".to_owned(),
        "/v1/feed/retirements" => {
            format!("?table=bundles&from={}&to={}", "00".repeat(32), "ff".repeat(32))
        }
        _ if path.ends_with("/evidence") => "?packets=0-0".to_owned(),
        _ if path.ends_with("/time-zones") => "?name=UTC".to_owned(),
        _ if path.ends_with("/extends") => "?from=0&to=1".to_owned(),
        _ if path.ends_with("/ranges") => {
            format!("?of=tokens.{}.{}", "00".repeat(32), "ff".repeat(32))
        }
        _ => String::new(),
    };
    filled + &query
}

/// Returns the status of a GET whose response may be an endless stream.
fn status_of(address: SocketAddr, key: &str, path: &str) -> u16 {
    let mut stream = TcpStream::connect(address).expect("a connection");
    let headers = format!("host: {address}\r\nauthorization: Bearer {key}");
    write!(stream, "GET {path} HTTP/1.1\r\n{headers}\r\n\r\n").expect("sent");
    let mut start = [0u8; 12];
    stream.read_exact(&mut start).expect("a status line");
    String::from_utf8_lossy(&start[9..12]).parse().expect("a status")
}

fn refs_of(value: &Value, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                if let ("$ref", Some(reference)) = (name.as_str(), field.as_str()) {
                    found.insert(reference.to_owned());
                }
                refs_of(field, found);
            }
        }
        Value::Array(items) => items.iter().for_each(|item| refs_of(item, found)),
        _ => {}
    }
}

#[test]
fn the_openapi_document_and_the_router_agree() {
    let ledger = TestLedger::new(2);
    let node = ledger.start();
    let (client, address) = (client(&node), node.address());
    let payment = ledger.draft(0).operations([ledger.transfer(0, 1, 1)]).idempotency_key("first");
    let payment = payment.sign(&key(0)).expect("a transaction");
    client.submit(&payment).expect("final");
    let members = kanjo_types::Membership::from_genesis(&ledger.genesis);
    let trust = kanjo_types::zone::client::ClientTrust::new(&members, 0);
    let zone = ledger.draft(0).operation(kanjo_client::zones::register("peer", PEER_CHAIN, trust));
    let (time_zone, default_category) = ("UTC0".to_owned(), "customers".to_owned());
    let token = kanjo_types::TokenId(1);
    let zone =
        zone.operation(kanjo_types::Operation::OpenBooks { token, time_zone, default_category });
    client.submit(&zone.sign(&key(0)).expect("a transaction")).expect("final");
    let document = get(address, "/v1/openapi.json");
    assert_eq!(document.status, 200);
    let document = document.json();
    assert!(document["openapi"].as_str().is_some_and(|version| version.starts_with("3.")));
    let mut references = BTreeSet::new();
    refs_of(&document, &mut references);
    for reference in &references {
        let pointer = reference.strip_prefix('#').expect("a reference inside the document");
        assert!(document.pointer(pointer).is_some(), "{reference} does not resolve");
    }
    let key = kanjo_auth::AuthDir::of(&ledger.data()).admin_key();
    let key = kanjo_auth::ApiKey::read(&key).expect("an admin key");
    let paths = document["paths"].as_object().expect("paths");
    let mut ids = BTreeSet::new();
    for (path, item) in paths {
        for (method, operation) in item.as_object().expect("operations") {
            let id = operation["operationId"].as_str().expect("an operation id");
            assert!(ids.insert(format!("{method} {id} {}", operation["tags"])), "{id} twice");
            assert!(operation["responses"].as_object().is_some_and(|all| !all.is_empty()));
            let named = operation["parameters"].as_array().cloned().unwrap_or_default();
            for parameter in path.split('{').skip(1).filter_map(|rest| rest.split('}').next()) {
                assert!(named.iter().any(|p| p["name"] == parameter), "{path}: {parameter}");
            }
        }
        if item.get("get").is_some() {
            let path = example_path(path, &ledger, &payment);
            let expected = match path.as_str() {
                kanjo_auth::routes::CREDENTIAL_CHANGES_PATH => 403,
                // It needs the handshake of a WebSocket.
                kanjo_auth::routes::ETHEREUM_PATH => 400,
                // An order needs a second ledger. There is no hold or request.
                path if ["/orders/", "/holds/", "-requests/"]
                    .iter()
                    .any(|it| path.contains(it)) =>
                {
                    404
                }
                _ => 200,
            };
            assert_eq!(status_of(address, key.expose(), &path), expected, "{path}");
        } else {
            let bearer = format!("Bearer {}", key.expose());
            let answer = request(address, "GET", path, &[("authorization", &bearer)], &[]);
            assert_refused(&answer, 405, "method_not_allowed", "method");
        }
    }
    // Every route of the router is in the document.
    for (_, route, _) in kanjo_auth::routes::ROUTES {
        assert!(paths.contains_key(*route), "{route} is not in the document");
    }
    stop(node);
}

#[test]
fn wrong_paths_methods_and_parameters_are_refused_with_a_code() {
    let ledger = TestLedger::new(2);
    let node = ledger.start();
    let address = node.address();
    let wallet = ledger.wallets[0];
    let cases = [
        ("GET", "/nothing".to_owned(), 404, "unknown_path"),
        ("GET", "/v1".to_owned(), 404, "unknown_path"),
        ("GET", "/v1/nothing".to_owned(), 404, "unknown_path"),
        ("GET", "/v1/../etc/passwd".to_owned(), 404, "unknown_path"),
        ("DELETE", "/v1/status".to_owned(), 405, "method_not_allowed"),
        ("PUT", "/v1/transactions".to_owned(), 405, "method_not_allowed"),
        ("GET", "/v1/wallets/xyz".to_owned(), 400, "bad_request"),
        ("GET", format!("/v1/wallets/{}", ledger.users[0]), 400, "bad_request"),
        ("GET", format!("/v1/wallets/{}", WalletId([7; 16])), 404, "unknown_wallet"),
        ("GET", format!("/v1/wallets/{wallet}/states/99"), 404, "unknown_state"),
        ("GET", format!("/v1/wallets/{wallet}/states/x"), 400, "bad_request"),
        ("GET", format!("/v1/wallets/{wallet}/states/99999999999"), 400, "bad_request"),
        ("GET", format!("/v1/wallets/{wallet}/states/1?version=9"), 404, "unknown_state"),
        ("GET", format!("/v1/wallets/{wallet}/states/1?version=0"), 404, "unknown_state"),
        ("GET", format!("/v1/users/{}", UserId([7; 16])), 404, "unknown_user"),
        ("GET", "/v1/tokens/77".to_owned(), 404, "unknown_token"),
        ("GET", "/v1/tokens/0".to_owned(), 404, "unknown_token"),
        ("GET", "/v1/blocks/999".to_owned(), 404, "unknown_block"),
        ("GET", "/v1/blocks/-1".to_owned(), 400, "bad_request"),
        ("GET", "/v1/blocks/18446744073709551615".to_owned(), 404, "unknown_block"),
        ("GET", "/v1/blocks/99999999999999999999999".to_owned(), 400, "bad_request"),
        ("GET", format!("/v1/transactions/{}", "00".repeat(32)), 404, "unknown_transaction"),
        ("GET", "/v1/transactions/00".to_owned(), 400, "bad_request"),
        ("GET", "/v1/proofs/extends?from=5&to=2".to_owned(), 400, "bad_request"),
        ("GET", "/v1/proofs/extends?from=0&to=99".to_owned(), 404, "unknown_block"),
        ("GET", "/v1/proofs/blocks/99".to_owned(), 404, "unknown_block"),
        ("GET", "/v1/proofs/tokens/0".to_owned(), 400, "bad_request"),
        ("GET", format!("/v1/proofs/wallets/{}", WalletId([0; 16])), 400, "bad_request"),
        ("GET", format!("/v1/proofs/users/{}", UserId([0; 16])), 400, "bad_request"),
        ("GET", format!("/v1/proofs/transactions/{}", "00".repeat(32)), 404, "unknown_transaction"),
        ("GET", format!("/v1/stream/wallets/{}", WalletId([7; 16])), 404, "unknown_wallet"),
    ];
    for (method, path, status, code) in cases {
        let answer = request(address, method, &path, &[], b"");
        assert_eq!((answer.status, answer.code().as_str()), (status, code), "{method} {path}");
        assert!(!answer.field().is_empty(), "{path}");
    }
    // Parameters of the wrong type also give JSON errors with a code.
    for path in [
        "/v1/transactions".to_owned(),
        "/v1/transactions?ids=".to_owned(),
        "/v1/transactions?ids=00".to_owned(),
        format!("/v1/transactions?ids={}", vec!["00".repeat(32); OUTCOMES_MAX + 1].join(",")),
        "/v1/blocks?limit=x".to_owned(),
        "/v1/blocks?before=-4".to_owned(),
        "/v1/proofs/extends".to_owned(),
        "/v1/proofs/extends?from=x".to_owned(),
        "/v1/stream/blocks?from=x".to_owned(),
        format!("/v1/wallets/{wallet}/history?token=x"),
        format!("/v1/wallets/{wallet}/states/1?version=x"),
        "/v1/users/%ff".to_owned(),
    ] {
        let answer = get(address, &path);
        assert_eq!((answer.status, answer.code().as_str()), (400, "bad_request"), "{path}");
    }
    // The page size is bounded, whatever limit is requested.
    for limit in ["1", "1000000", "18446744073709551615"] {
        let page = get(address, &format!("/v1/blocks?limit={limit}"));
        assert_eq!(page.status, 200, "{}", page.text());
    }
    let page = get(address, "/v1/blocks?before=0").json();
    assert_eq!(page["blocks"].as_array().map(Vec::len), Some(0));
    stop(node);
}

/// Scrapes the metrics and returns the samples, by name and labels.
fn metrics(address: SocketAddr) -> Vec<(String, f64)> {
    let text = get(address, "/metrics").text();
    assert!(text.ends_with("# EOF\n"), "the end is marked");
    let samples = text.lines().filter(|line| !line.starts_with('#'));
    let parse = |line: &str| {
        let (name, value) = line.rsplit_once(' ').expect("name and value");
        let plain = name.split('{').next().unwrap_or_default();
        let fine = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':';
        assert!(!plain.is_empty() && plain.chars().all(fine), "{line}");
        (name.to_owned(), value.parse().unwrap_or_else(|error| panic!("{line}: {error}")))
    };
    samples.map(parse).collect()
}

#[test]
fn metrics_parse_and_counters_move_with_what_happens() {
    let ledger = TestLedger::new(3);
    let node = ledger.start();
    let (client, address) = (client(&node), node.address());
    let value = |samples: &[(String, f64)], wanted: &str| {
        let example_path = samples.iter().find(|(name, _)| name == wanted);
        example_path.unwrap_or_else(|| panic!("no {wanted} in {samples:?}")).1
    };
    let before = metrics(address);
    let names: BTreeSet<&String> = before.iter().map(|(name, _)| name).collect();
    assert_eq!(names.len(), before.len(), "no sample twice");
    submit_all(&client, &[ledger.pay(0, 1, 1), ledger.pay(0, 1, 1), ledger.pay(1, 2, u128::MAX)]);
    let used = ledger.pay(2, 1, 1);
    client.submit(&used).expect("final");
    assert!(matches!(client.submit(&used), Ok(SubmitOutcome::Recorded { replayed: true, .. })));
    let after = metrics(address);
    let moved = |name: &str| value(&after, name) - value(&before, name);
    let exactly = |name: &str, by: u32| {
        assert!((moved(name) - f64::from(by)).abs() < 0.5, "{name} moved by {}", moved(name));
    };
    exactly("kanjo_transactions_total", 4);
    exactly("kanjo_refused_total", 1);
    exactly("kanjo_blocks_total", 2);
    exactly("kanjo_height", 2);
    assert!(moved("kanjo_log_bytes_total") > 500.0);
    assert!(moved("kanjo_requests_total") >= 4.0);
    assert!(moved("kanjo_cpu_seconds_total") >= 0.0);
    assert!(value(&after, "kanjo_cpu_seconds_total") > 0.0);
    assert!((value(&after, "kanjo_running") - 1.0).abs() < 0.1);
    assert!(value(&after, "kanjo_in_flight") < 0.5, "nothing is in flight");
    assert!(value(&after, "process_resident_memory_bytes") > 1e6);
    assert_eq!(get(address, "/health/live").text(), "live\n");
    let ready = get(address, "/health/ready");
    assert_eq!((ready.status, ready.text().as_str()), (200, "ready\n"));
    stop(node);
}

#[test]
fn streams_leave_nothing_out_while_load_runs() {
    let ledger = TestLedger::new(4);
    let node = ledger.start();
    let address = node.address();
    let wallet = ledger.wallets[1];
    submit_all(&client(&node), &(0..40).map(|_| ledger.pay(0, 2, 1)).collect::<Vec<_>>());
    let mut changes = client(&node).stream_wallet(wallet, None).expect("a stream");
    let mut blocks = client(&node).stream_blocks(Some(0)).expect("a stream");
    let mut live = client(&node).stream_blocks(None).expect("a stream");
    let mut model = load(&ledger, &node, 3, 60);
    // Add large blocks, then one last change that marks the end.
    let client = client_at(address);
    for _ in 0..4 {
        let many: Vec<_> = (0..700).map(|n| ledger.pay(n % 2, 3, 1)).collect();
        submit_all(&client, &many);
    }
    let last = client.submit(&ledger.pay(3, 1, 1)).expect("final");
    let SubmitOutcome::Recorded { height: last, .. } = last else { panic!("recorded") };
    let page = Page { before: None, limit: Some(1) };
    let newest = client.history(wallet, VSM, page).expect("a history").versions;
    let seen = with_timeout("the streams", move || {
        let mut transactions = 0;
        for height in 0..=last {
            let block = blocks.next().expect("open").expect("a block");
            assert_eq!(block.height, height, "no gap, no repetition");
            transactions += u64::from(block.transactions);
        }
        let first = live.next().expect("open").expect("a block").height;
        for height in first + 1..=last {
            assert_eq!(live.next().expect("open").expect("a block").height, height);
        }
        let mut places: Vec<(u64, u32, u32)> = Vec::new();
        while places.last().is_none_or(|(height, ..)| *height < last) {
            let id = changes.next().expect("open").expect("a change").id;
            places.push((id.height, id.position, id.part));
        }
        (transactions, places)
    });
    let (transactions, mut places) = seen;
    assert_eq!(transactions, client.status().expect("a status").transactions);
    assert!(places.is_sorted_by(|a, b| a < b), "once, and in order");
    // A transaction has an event for each of its payments, and writes one version.
    places.dedup_by_key(|(height, position, _)| (*height, *position));
    assert_eq!(places.len() as u64, newest[0].record.version() - 1, "every change");
    model.unknown.clear();
    stop(node);
}

#[test]
fn a_stream_of_a_stopping_node_ends() {
    let ledger = TestLedger::new(2);
    let node = ledger.start();
    let mut blocks = client(&node).stream_blocks(Some(0)).expect("a stream");
    let mut changes = client(&node).stream_wallet(ledger.wallets[0], None).expect("a stream");
    assert!(blocks.next().expect("open").is_ok());
    stop(node);
    let ended = with_timeout("the streams", move || (blocks.next(), changes.next()));
    assert!(matches!(ended, (Some(Err(_)), Some(Err(_)))));
}

#[test]
fn a_stopped_node_continues_where_it_was() {
    let ledger = TestLedger::new(4);
    let mut model = Model::default();
    let mut height = 0;
    for round in 0..5 {
        let node = ledger.start();
        assert!(node.height() >= height, "no final block is lost");
        model.check(&ledger, &client(&node));
        model.merge(load(&ledger, &node, 2, 10));
        height = node.height();
        stop(node);
        if round == 2 {
            std::fs::remove_dir_all(ledger.data().join("index")).expect("removed");
        }
    }
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

#[test]
fn a_stop_under_load_answers_or_refuses_everyone() {
    let ledger = TestLedger::new(5);
    let mut model = Model::default();
    for round in 0..6 {
        let node = ledger.start();
        model.check(&ledger, &client(&node));
        let (address, finished) = (node.address(), AtomicBool::new(false));
        std::thread::scope(|scope| {
            let loads = scope.spawn(|| load_at(&ledger, address, 4, 100_000, &finished));
            let before = node.height();
            wait_until("load runs", || node.height() > before + 5 + round);
            stop(node);
            finished.store(true, Ordering::Relaxed);
            model.merge(loads.join().expect("load"));
        });
    }
    let node = ledger.start();
    model.check(&ledger, &client(&node));
    stop(node);
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

fn pay_until(ledger: &TestLedger, valid_until_ms: u64) -> SignedTransaction {
    signed_with(ledger, |body| body.valid_until_ms = valid_until_ms)
}

#[test]
fn the_validity_window_is_exact_to_the_millisecond() {
    let ledger = TestLedger::new(2);
    let clock = ManualClock::at(NOON);
    let node = ledger.start_with_clock(clock.clone());
    let client = client(&node);
    let window = ledger.genesis.rules.replay_window_ms;
    let code = |valid_until_ms| {
        let outcome = client.submit(&pay_until(&ledger, valid_until_ms));
        outcome.map_or_else(|error| error.code().unwrap_or("none").to_owned(), |_| String::new())
    };
    assert_eq!(code(NOON - 1), "expired");
    assert_eq!(code(NOON), "");
    assert_eq!(code(NOON + window), "");
    assert_eq!(code(NOON + window + 1), "valid_too_long");
    // The ledger's time never goes back, whatever the clock does.
    clock.set_error(-500_000);
    assert_eq!(code(NOON - 1), "expired");
    assert_eq!(code(NOON), "");
    let block = client.block(node.height()).expect("a block");
    assert_eq!(block.header.time_ms, NOON);
    stop(node);
}

#[test]
fn a_clock_that_jumps_ahead_and_back_does_not_let_a_payment_in_twice() {
    let ledger = TestLedger::new(2);
    let clock = ManualClock::at(NOON);
    let node = ledger.start_with_clock(clock.clone());
    let payment = pay_until(&ledger, NOON + 60_000);
    let repeated = as_replayed(&client(&node).submit(&payment).expect("final"));
    // The clock jumps far ahead. Only refused transactions arrive, so no block records that time.
    clock.set(NOON + 10_000_000);
    let late = pay_until(&ledger, NOON + 1);
    let error = client(&node).submit(&late).expect_err("expired by then");
    assert_eq!(error.code(), Some("expired"));
    // The clock is set back. The id must still be in the deduplication window.
    clock.set(NOON + 5);
    assert_eq!(client(&node).submit(&payment).expect("recorded"), repeated);
    assert_eq!(balance(&client(&node), ledger.wallets[0], VSM), GENESIS_BALANCE - 5);
    stop(node);
    // The same must hold after a restart from the state store.
    let node = ledger.start_with_clock(clock);
    assert_eq!(client(&node).submit(&payment).expect("recorded"), repeated);
    assert_eq!(balance(&client(&node), ledger.wallets[0], VSM), GENESIS_BALANCE - 5);
    stop(node);
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

#[test]
fn a_user_created_in_a_request_can_pay_in_the_same_request() {
    let ledger = TestLedger::new(2);
    let node = ledger.start();
    let client = client(&node);
    let user = UserId::derive(ledger.chain, &access(900), 0);
    let wallet = WalletId::derive(ledger.chain, user, 0);
    let register = vec![
        Operation::CreateUser { access: access(900), number: 0 },
        Operation::CreateWallet { owner: user, number: 0 },
    ];
    let by_newcomer = |operations| {
        let draft =
            kanjo_client::TransactionBuilder::new(ledger.chain, user).operations(operations);
        draft.sign(&key(900)).expect("signed")
    };
    let pays = by_newcomer(vec![transfer(wallet, ledger.wallets[1], 4)]);
    let request = [
        by_newcomer(register),
        ledger.sign(0, vec![transfer(ledger.wallets[0], wallet, 10)]),
        pays.clone(),
    ];
    let outcomes = submit_all(&client, &request);
    assert!(outcomes.iter().all(succeeded), "{outcomes:?}");
    assert_eq!(balance(&client, wallet, VSM), 6);
    stop(node);
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

#[test]
fn a_key_rotation_applies_to_the_next_transaction_of_the_same_request() {
    let ledger = TestLedger::new(2);
    let node = ledger.start();
    let client = client(&node);
    let pay_with = |seed| {
        ledger.draft(0).operations([ledger.transfer(0, 1, 1)]).sign(&key(seed)).expect("signed")
    };
    let rotate = |to, with| {
        let operation = Operation::RotateKeys { user: ledger.users[0], access: access(to) };
        ledger.draft(0).operations([operation]).sign(&key(with)).expect("signed")
    };
    let request =
        [pay_with(0), rotate(70, 0), pay_with(0), pay_with(70), rotate(71, 70), pay_with(71)];
    let outcomes = submit_all(&client, &request);
    let done: Vec<bool> = outcomes.iter().map(succeeded).collect();
    assert_eq!(done, [true, true, false, true, true, true], "{outcomes:?}");
    let SubmitOutcome::Refused { refusal, .. } = outcomes[2] else { panic!("{outcomes:?}") };
    assert_eq!(refusal, Refusal::BadSignature);
    stop(node);
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

#[test]
fn shared_accounts_need_their_threshold_in_order() {
    let ledger = TestLedger::new(2);
    let node = ledger.start();
    let client = client(&node);
    let mut secrets: Vec<_> = (700..703).map(key).collect();
    secrets.sort_by_key(kanjo_types::signature::SecretKey::public);
    let keys = secrets.iter().map(kanjo_types::signature::SecretKey::public).collect();
    let shared = kanjo_types::Access::new(2, keys).expect("two of three");
    let user = UserId::derive(ledger.chain, &shared, 0);
    let wallet = WalletId::derive(ledger.chain, user, 0);
    let open = vec![
        Operation::CreateUser { access: shared, number: 0 },
        Operation::CreateWallet { owner: user, number: 0 },
        transfer(ledger.wallets[0], wallet, 50),
    ];
    assert!(succeeded(&client.submit(&ledger.sign(0, open)).expect("final")));
    let signed_by = |positions: &[u8]| {
        let draft = kanjo_client::TransactionBuilder::new(ledger.chain, user);
        let body = draft.operation(transfer(wallet, ledger.wallets[1], 7)).body().expect("a body");
        let id = body.id().0;
        let sign = |position: &u8| {
            kanjo_types::KeySignature::new(
                *position,
                secrets[usize::from(*position).min(2)].sign(&id),
            )
        };
        SignedTransaction { signatures: positions.iter().map(sign).collect(), body }
    };
    let cases: [(&[u8], &str); 7] = [
        (&[], "signature_count"),
        (&[1], "signature_count"),
        (&[0, 1, 2], "signature_count"),
        (&[1, 0], "signature_order"),
        (&[1, 1], "signature_order"),
        (&[1, 3], "unknown_key"),
        (&[0, 255], "unknown_key"),
    ];
    for (positions, code) in cases {
        let error = client.submit(&signed_by(positions)).expect_err("refused");
        assert_eq!(error.code(), Some(code), "{positions:?}");
    }
    let mut swapped = signed_by(&[0, 2]);
    swapped.signatures[1].key = 1;
    let error = client.submit(&swapped).expect_err("refused");
    assert_eq!(error.code(), Some("bad_signature"));
    for positions in [[0, 1], [0, 2], [1, 2]] {
        assert!(succeeded(&client.submit(&signed_by(&positions)).expect("final")));
    }
    assert_eq!(balance(&client, wallet, VSM), 50 - 21);
    stop(node);
    ledger.assert_audit_clean(Arc::new(RealDisk));
}
