//! Retry and failover tests: a payment is never made twice and its outcome is never lost, whatever
//! happens to the connection.
//!
//! The node is a mock that follows a script, with one step per connection. It reports its genesis
//! version outside the script.

use kanjo_api::{BatchSubmitResponse, ErrorBody, OUTCOMES_MAX, SubmitOutcome, frames};
use kanjo_client::{Client, ClientError, Limits, TransactionBuilder};
use kanjo_types::genesis::{GENESIS_VERSION, UnsupportedGenesis};
use kanjo_types::outcome::{Refusal, ResultCode};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::transaction::SignedTransaction;
use kanjo_types::{ChainId, Hash, Operation, UserId, codec};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread::JoinHandle;
use std::time::Duration;

enum Step {
    /// Read the request and close the connection without responding.
    Drop,
    /// Respond with this status and body.
    Respond(u16, Vec<u8>),
}

struct Request {
    line: String,
    at_least: Option<u64>,
    body: Vec<u8>,
}

fn read_request(stream: &TcpStream) -> Request {
    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    reader.read_line(&mut line).expect("request line");
    let mut length = 0usize;
    let mut at_least = None;
    loop {
        let mut header = String::new();
        reader.read_line(&mut header).expect("header");
        if let Some(value) = header.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().expect("a number");
        }
        if let Some(value) = header.to_ascii_lowercase().strip_prefix("kanjo-at-least:") {
            at_least = value.trim().parse().ok();
        }
        if header.trim().is_empty() {
            break;
        }
    }
    let mut body = vec![0u8; length];
    reader.read_exact(&mut body).expect("body");
    Request { line: line.trim().to_owned(), at_least, body }
}

/// Starts a mock node and returns a client for it.
fn node(steps: Vec<Step>) -> (Client, JoinHandle<Vec<Request>>) {
    let (url, handle) = server(steps);
    (client(&url), handle)
}

/// Starts a mock node that performs one step per connection and then exits. Its thread returns the
/// requests that it received.
fn server(steps: Vec<Step>) -> (String, JoinHandle<Vec<Request>>) {
    server_with_status(Some(status(GENESIS_VERSION)), steps)
}

/// Like [`server`]. Without `status`, the requests for it are part of the script.
fn server_with_status(
    status: Option<Step>,
    steps: Vec<Step>,
) -> (String, JoinHandle<Vec<Request>>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("bind");
    let url = format!("http://{}", listener.local_addr().expect("address"));
    let handle = std::thread::spawn(move || {
        let mut requests = Vec::new();
        while let Some(step) = steps.get(requests.len()) {
            let (stream, _) = listener.accept().expect("a connection");
            let request = read_request(&stream);
            match status.as_ref().filter(|_| request.line.starts_with("GET /v1/status ")) {
                Some(status) => respond(stream, status),
                None => {
                    respond(stream, step);
                    requests.push(request);
                }
            }
        }
        requests
    });
    (url, handle)
}

fn respond(mut stream: TcpStream, step: &Step) {
    if let Step::Respond(status, body) = step {
        let head = format!(
            "HTTP/1.1 {status} x\r\ncontent-length: {}\r\nretry-after: 1\r\nconnection: close\r\n\r\n",
            body.len()
        );
        stream.write_all(head.as_bytes()).expect("head");
        stream.write_all(body).expect("body");
    }
}

fn status(genesis_version: u8) -> Step {
    Step::Respond(200, json(&serde_json::json!({ "genesis_version": genesis_version })))
}

fn client(urls: &str) -> Client {
    let limits = Limits {
        backoff_first: Duration::from_millis(1),
        backoff_max: Duration::from_millis(4),
        attempts: 4,
        ..Limits::default()
    };
    Client::with_limits(urls, limits).expect("url")
}

/// An address at which nothing is listening.
const UNREACHABLE_URL: &str = "http://127.0.0.1:1";

fn payment() -> SignedTransaction {
    let key = SecretKey::from_seed(KeyKind::Ed25519, [1; 32]).expect("key");
    TransactionBuilder::new(ChainId::default(), UserId::default())
        .operation(Operation::CreateWallet { owner: UserId::default(), number: 0 })
        .sign(&key)
        .expect("signed")
}

fn json(value: &impl serde::Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("json")
}

fn error(status: u16, code: &str) -> Step {
    Step::Respond(status, json(&ErrorBody::new(status, code, "A sentence.")))
}

/// Returns the response to the submission of one transaction.
fn answer(outcome: SubmitOutcome) -> Step {
    Step::Respond(200, codec::to_bytes(&BatchSubmitResponse { outcomes: vec![outcome] }))
}

fn refusal(refusal: Refusal) -> SubmitOutcome {
    SubmitOutcome::Refused { refusal, field: "x".to_owned() }
}

#[track_caller]
fn assert_unknown(client: &Client, signed: &SignedTransaction) {
    match client.submit(signed) {
        Err(ClientError::OutcomeUnknown { ids, .. }) => assert_eq!(ids, [signed.body.id()]),
        other => panic!("{other:?}"),
    }
}

/// Returns the response to a look-up of outcomes.
fn outcomes_response(outcomes: &[SubmitOutcome]) -> Step {
    Step::Respond(200, json(&BatchSubmitResponse { outcomes: outcomes.to_vec() }))
}

fn recorded(signed: &SignedTransaction) -> SubmitOutcome {
    SubmitOutcome::Recorded {
        id: signed.body.id(),
        height: 7,
        position: 3,
        result: ResultCode::Ok,
        failed_operation: None,
        replayed: false,
    }
}

#[test]
fn a_lost_response_is_recovered() {
    let signed = payment();
    let (client, node) = node(vec![
        Step::Drop,
        answer(refusal(Refusal::AlreadyUsed)),
        outcomes_response(&[]),
        outcomes_response(&[recorded(&signed)]),
    ]);
    assert_eq!(client.submit(&signed), Ok(recorded(&signed)));
    let requests = node.join().expect("node");
    assert_eq!(requests[0].body, requests[1].body, "the very same bytes are sent again");
    assert!(requests[3].line.contains(&signed.body.id().to_string()), "{}", requests[3].line);
}

#[test]
fn a_callers_own_duplicate_gets_its_outcome() {
    let signed = payment();
    let used = answer(refusal(Refusal::AlreadyUsed));
    let (client, _node) = node(vec![used, outcomes_response(&[recorded(&signed)])]);
    assert_eq!(client.submit(&signed), Ok(recorded(&signed)));
}

#[test]
fn every_error_after_a_possible_delivery_is_an_unknown_outcome() {
    let html = |status| Step::Respond(status, b"<html>a proxy</html>".to_vec());
    for steps in [
        vec![Step::Drop],
        vec![Step::Drop, error(401, "unauthenticated")],
        vec![Step::Drop, error(507, "storage_full")],
        vec![Step::Drop, html(404)],
        vec![Step::Drop, answer(refusal(Refusal::BadSignature))],
        vec![html(302)],
        vec![html(404)],
        vec![html(429)],
        vec![html(502)],
        vec![html(200)],
        vec![error(500, "damaged_data")],
    ] {
        assert_unknown(&node(steps).0, &payment());
    }
}

#[test]
fn lost_batch_outcomes_are_recovered() {
    let (a, b) = (payment(), payment());
    let mut request = Vec::new();
    frames::append(&codec::to_bytes(&a), &mut request);
    frames::append(&codec::to_bytes(&b), &mut request);
    let used = SubmitOutcome::Refused { refusal: Refusal::AlreadyUsed, field: "id".to_owned() };
    let answer = BatchSubmitResponse { outcomes: vec![used, recorded(&b)] };
    let (client, _node) = node(vec![
        Step::Drop,
        Step::Respond(200, codec::to_bytes(&answer)),
        outcomes_response(&[recorded(&a)]),
    ]);
    let outcomes = client.submit_frames(&request).expect("answered").outcomes;
    assert_eq!(outcomes, [recorded(&a), recorded(&b)]);
}

#[test]
fn a_thousand_lost_outcomes_take_ten_lookups() {
    let all: Vec<SignedTransaction> = (0..1_000).map(|_| payment()).collect();
    let mut request = Vec::new();
    for signed in &all {
        frames::append(&codec::to_bytes(signed), &mut request);
    }
    let used = SubmitOutcome::Refused { refusal: Refusal::AlreadyUsed, field: "id".to_owned() };
    let answer = BatchSubmitResponse { outcomes: vec![used; all.len()] };
    let outcomes: Vec<SubmitOutcome> = all.iter().map(recorded).collect();
    let mut steps = vec![Step::Drop, Step::Respond(200, codec::to_bytes(&answer))];
    steps.extend(outcomes.chunks(OUTCOMES_MAX).map(outcomes_response));
    let (client, node) = node(steps);
    assert_eq!(client.submit_frames(&request).expect("answered").outcomes, outcomes);
    let requests = node.join().expect("node");
    assert_eq!(requests.len(), 12);
    assert!(
        requests.iter().all(|request| request.line.len() < 8_000),
        "the URL is short enough for proxies"
    );
}

#[test]
fn retries_are_bounded() {
    let (client, node) = node(vec![Step::Drop, Step::Drop, Step::Drop, Step::Drop]);
    assert_unknown(&client, &payment());
    assert_eq!(node.join().expect("node").len(), 4);
}

#[test]
fn an_overloaded_node_is_retried() {
    let signed = payment();
    let (client, _node) = node(vec![error(503, "overloaded"), answer(recorded(&signed))]);
    assert_eq!(client.submit(&signed), Ok(recorded(&signed)));
}

#[test]
fn a_rate_limited_request_is_retried_at_the_same_address_after_the_wait() {
    let signed = payment();
    let (url, _node) = server(vec![
        error(429, "rate_limited"),
        answer(recorded(&signed)),
        error(429, "rate_limited"),
        error(404, "unknown_transaction"),
    ]);
    let (client, start) = (client(&format!("{url},{UNREACHABLE_URL}")), std::time::Instant::now());
    assert_eq!(client.submit(&signed), Ok(recorded(&signed)));
    assert!(client.transaction(signed.body.id()).is_err_and(|error| error.is_not_found()));
    // A lower bound holds on a machine of any speed.
    assert!(start.elapsed() >= Duration::from_secs(2));
}

#[test]
fn a_foreign_server_is_a_bad_response() {
    let (client, _node) = node(vec![Step::Respond(404, b"<html>nginx</html>".to_vec())]);
    let error = client.status().expect_err("no node");
    assert!(matches!(error, ClientError::BadResponse { .. }), "{error:?}");
}

#[test]
fn no_leader_is_temporary() {
    let signed = payment();
    let (client, node) =
        node(vec![error(503, "no_leader"), error(503, "no_leader"), answer(recorded(&signed))]);
    assert_eq!(client.submit(&signed), Ok(recorded(&signed)));
    assert_eq!(node.join().expect("node").len(), 3);
}

#[test]
fn an_unknown_outcome_from_a_gateway_is_retried() {
    let signed = payment();
    let (client, _node) = node(vec![
        error(504, "outcome_unknown"),
        answer(refusal(Refusal::AlreadyUsed)),
        outcomes_response(&[recorded(&signed)]),
    ]);
    assert_eq!(client.submit(&signed), Ok(recorded(&signed)));
}

#[test]
fn an_expired_retry_reports_the_recorded_outcome() {
    let signed = payment();
    let expired = || answer(refusal(Refusal::Expired));
    let (taken, _node) = node(vec![Step::Drop, expired(), outcomes_response(&[recorded(&signed)])]);
    assert_eq!(taken.submit(&signed), Ok(recorded(&signed)));
    let (other, _node) = node(vec![expired()]);
    assert_eq!(other.submit(&signed).expect_err("refused").code(), Some("expired"));
}

#[test]
fn a_batch_retry_after_no_leader_keeps_recorded_outcomes() {
    let (a, b) = (payment(), payment());
    let mut request = Vec::new();
    frames::append(&codec::to_bytes(&a), &mut request);
    frames::append(&codec::to_bytes(&b), &mut request);
    let refused = |refusal| SubmitOutcome::Refused { refusal, field: "x".to_owned() };
    let answer = |outcomes| Step::Respond(200, codec::to_bytes(&BatchSubmitResponse { outcomes }));
    let (client, node) = node(vec![
        answer(vec![recorded(&a), refused(Refusal::NoLeader)]),
        answer(vec![refused(Refusal::AlreadyUsed), recorded(&b)]),
    ]);
    let outcomes = client.submit_frames(&request).expect("answered").outcomes;
    assert_eq!(outcomes, [recorded(&a), recorded(&b)]);
    let requests = node.join().expect("node");
    assert_eq!(requests[0].body, requests[1].body, "the very same bytes");
}

#[test]
fn submissions_fail_over_to_the_next_address() {
    let signed = payment();
    let (first, one) = server(vec![Step::Drop]);
    let (second, two) = server(vec![
        answer(refusal(Refusal::AlreadyUsed)),
        outcomes_response(&[recorded(&signed)]),
        Step::Respond(200, b"[]".to_vec()),
    ]);
    let client = client(&format!("{UNREACHABLE_URL},{first},{second}"));
    assert_eq!(client.submit(&signed), Ok(recorded(&signed)));
    assert_eq!(client.url(), second, "the client stays with the working address");
    assert_eq!(client.tokens(), Ok(Vec::new()));
    let (one, two) = (one.join().expect("node"), two.join().expect("node"));
    assert_eq!(one[0].body, two[0].body);
    assert_eq!(two[2].at_least, Some(7), "reads must see the recorded transaction");
}

#[test]
fn reads_fail_over_to_the_next_address() {
    let behind = error(503, "behind");
    let (first, _one) = server(vec![behind]);
    let (second, _two) = server(vec![Step::Respond(200, b"[]".to_vec())]);
    let client = client(&format!("{UNREACHABLE_URL}, {first},{second}/"));
    assert_eq!(client.tokens(), Ok(Vec::new()));
}

#[test]
fn a_witness_is_skipped_unless_it_is_the_only_address() {
    let (witness, _one) = server(vec![error(421, "witness"), error(421, "witness")]);
    let (executor, _two) = server((0..2).map(|_| Step::Respond(200, b"[]".to_vec())).collect());
    let both = client(&format!("{witness},{executor}"));
    assert_eq!([both.tokens(), both.tokens()], [Ok(Vec::new()), Ok(Vec::new())]);
    assert_eq!(client(&witness).tokens().expect_err("refused").code(), Some("witness"));
}

#[test]
fn a_lagging_node_is_retried() {
    for code in ["behind", "index_behind"] {
        let (client, _node) = node(vec![error(503, code), Step::Respond(200, b"[]".to_vec())]);
        assert_eq!(client.tokens(), Ok(Vec::new()), "{code}");
    }
}

#[test]
fn requests_fail_when_all_addresses_are_unreachable() {
    let client = client(&format!("{UNREACHABLE_URL},{UNREACHABLE_URL}"));
    let error = client.tokens().expect_err("nobody");
    assert!(matches!(error, ClientError::Unreachable { .. }), "{error:?}");
    let error = client.submit(&payment()).expect_err("nobody");
    assert!(matches!(error, ClientError::Unreachable { .. }), "{error:?}");
}

#[test]
fn an_unavailable_node_leaves_a_lost_attempt_unresolved() {
    let signed = payment();
    let no_leader = || error(503, "no_leader");
    let (one, _node) = node(vec![Step::Drop, no_leader(), no_leader(), no_leader()]);
    assert_unknown(&one, &signed);

    let mut request = Vec::new();
    frames::append(&codec::to_bytes(&signed), &mut request);
    let refused = || SubmitOutcome::Refused { refusal: Refusal::NoLeader, field: "x".to_owned() };
    let answer =
        || Step::Respond(200, codec::to_bytes(&BatchSubmitResponse { outcomes: vec![refused()] }));
    let (many, _node) = node(vec![Step::Drop, answer(), answer(), answer(), answer()]);
    let error = many.submit_frames(&request).expect_err("lost");
    assert_eq!(error.code(), Some("outcome_unknown"), "{error:?}");

    let (never, _node) = node(vec![answer(), answer(), answer(), answer()]);
    let outcomes = never.submit_frames(&request).expect("answered").outcomes;
    assert_eq!(outcomes, [refused()], "no attempt was lost, so the refusal is definitive");
}

#[test]
fn a_full_disk_sends_clients_to_the_next_address() {
    let signed = payment();
    let full = || error(507, "storage_full");
    let (first, _one) = server(vec![full(), full()]);
    let (second, _two) =
        server(vec![answer(recorded(&signed)), Step::Respond(200, b"[]".to_vec())]);
    let both = client(&format!("{first},{second}"));
    assert_eq!(both.submit(&signed), Ok(recorded(&signed)));
    let other = client(&format!("{first},{second}"));
    assert_eq!(other.tokens(), Ok(Vec::new()));
}

fn paths(node: JoinHandle<Vec<Request>>) -> Vec<String> {
    let path = |request: &Request| request.line.split(' ').nth(1).expect("a path").to_owned();
    node.join().expect("the node").iter().map(path).collect()
}

#[test]
fn the_build_of_a_node_is_checked_once() {
    let no_tokens = || Step::Respond(200, b"[]".to_vec());
    let steps = vec![status(GENESIS_VERSION), no_tokens(), no_tokens()];
    let (url, node) = server_with_status(None, steps);
    let client = client(&url);
    client.tokens().expect("the first request");
    client.each_node()[0].tokens().expect("the second request");
    assert_eq!(paths(node), ["/v1/status", "/v1/tokens", "/v1/tokens"]);
}

#[test]
fn a_node_of_another_build_gets_no_request_even_after_a_failover() {
    let version = GENESIS_VERSION + 1;
    let (url, node) = server_with_status(None, vec![status(version), status(version)]);
    let client = client(&format!("{UNREACHABLE_URL},{url}"));
    let refusal = Some(ClientError::Genesis(UnsupportedGenesis { version }));
    assert_eq!(client.submit(&payment()).err(), refusal);
    assert_eq!(client.tokens().err(), refusal);
    assert_eq!(paths(node), ["/v1/status", "/v1/status"]);
}

#[test]
fn the_genesis_decides_if_the_status_has_no_version() {
    let steps =
        vec![Step::Respond(200, b"{}".to_vec()), Step::Respond(200, br#"{"version": 1}"#.to_vec())];
    let (url, node) = server_with_status(None, steps);
    let refusal = Some(ClientError::Genesis(UnsupportedGenesis { version: 1 }));
    assert_eq!(client(&url).status().err(), refusal);
    assert_eq!(paths(node), ["/v1/status", "/v1/genesis"]);
}

#[test]
fn a_lost_status_is_neither_a_passed_check_nor_an_unknown_outcome() {
    let (url, node) = server_with_status(None, vec![Step::Drop]);
    let error = client(&url).submit(&payment()).expect_err("no status");
    assert!(matches!(error, ClientError::Unreachable { .. }), "{error:?}");
    assert_eq!(paths(node), ["/v1/status"]);
}

fn status_of(chain: ChainId) -> Step {
    let status = serde_json::json!({ "genesis_version": GENESIS_VERSION, "chain": chain });
    Step::Respond(200, json(&status))
}

#[test]
fn a_node_that_is_behind_is_checked_again() {
    let expected = ChainId::default();
    let found = ChainId(Hash([7; 32]));
    let steps = vec![status_of(expected), error(503, "behind"), status_of(found)];
    let (url, _node) = server_with_status(None, steps);
    let client = client(&url).bound_to(expected);
    client.require_height(9);
    assert_eq!(client.status().err(), Some(ClientError::WrongChain { url, expected, found }));
}

#[test]
fn a_bound_client_sends_nothing_to_a_node_of_another_ledger() {
    let expected = ChainId::default();
    let found = ChainId(Hash([7; 32]));
    let status = || status_of(found);
    let no_tokens = || Step::Respond(200, b"[]".to_vec());
    let steps = vec![status(), no_tokens(), status(), status(), no_tokens()];
    let (url, node) = server_with_status(None, steps);
    let client = client(&url);
    client.tokens().expect("any ledger will do");
    let refusal = ClientError::WrongChain { url, expected, found };
    assert_eq!(client.bound_to(expected).tokens().err(), Some(refusal));
    client.bound_to(found).tokens().expect("the right ledger");
    assert_eq!(paths(node), ["/v1/status", "/v1/tokens", "/v1/status", "/v1/status", "/v1/tokens"]);
}
