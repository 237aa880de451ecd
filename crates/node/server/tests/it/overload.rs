//! Overload tests. The attacker and the honest client are both anonymous on 127.0.0.1, so only
//! their connections tell them apart.

use crate::access::Bank;
use crate::common::{
    self, TestLedger, client, framed, get, post_binary, request, submit_all, succeeded, wait_until,
};
use kanjo_api::{SubmitOutcome, frames};
use kanjo_auth::Scope;
use kanjo_client::Client;
use kanjo_node::{Limits, RunningNode};
use kanjo_types::passkey::SoftwarePasskey;
use kanjo_types::row::{RowChange, Value};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{
    Access, Hash, KeySignature, Operation, Refusal, RelationId, SignedTransaction, codec,
};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

fn start(accounts: u64, limits: Limits) -> (TestLedger, RunningNode) {
    let ledger = TestLedger::new(accounts);
    let node = kanjo_node::start(kanjo_node::Config { limits, ..ledger.config() }).unwrap();
    (ledger, node)
}

fn metric(node: &RunningNode, name: &str) -> u64 {
    let text = get(node.address(), "/metrics").text();
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("no {name} in {text}")).parse().unwrap()
}

fn refusals(node: &RunningNode, reason: &str) -> u64 {
    metric(node, &format!("kanjo_client_refusals_total{{reason=\"{reason}\"}}"))
}

/// Sends `times` GET requests on a new connection, and reads nothing.
fn send(node: &RunningNode, path: &str, times: usize) -> TcpStream {
    send_with(node, path, "", times)
}

/// Like [`send`], with the key of a replica, which the feed requires.
fn send_to_feed(ledger: &TestLedger, node: &RunningNode, path: &str, times: usize) -> TcpStream {
    let key = kanjo_auth::ApiKey::read(&kanjo_auth::AuthDir::of(&ledger.data()).sql_key()).unwrap();
    send_with(node, path, &format!("authorization: Bearer {}\r\n", key.expose()), times)
}

fn send_with(node: &RunningNode, path: &str, headers: &str, times: usize) -> TcpStream {
    let mut stream = TcpStream::connect(node.address()).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n{headers}\r\n");
    stream.write_all(request.repeat(times).as_bytes()).unwrap();
    stream
}

/// Reads the start of a response.
fn head(stream: &mut TcpStream) -> String {
    let mut bytes = [0; 1_024];
    let length = stream.read(&mut bytes).unwrap();
    String::from_utf8_lossy(&bytes[..length]).into_owned()
}

fn pays(ledger: &TestLedger, node: &RunningNode) -> bool {
    succeeded(&client(node).submit(&ledger.pay(0, 1, 1)).unwrap())
}

#[test]
fn streams_and_idle_connections_leave_room_for_payments_and_are_freed() {
    let limits = Limits { connections: 4, client_streams: 6, ..Limits::default() };
    let (ledger, node) = start(3, limits);
    let absurd = get(node.address(), "/v1/stream/blocks?from=99999999999");
    assert_eq!((absurd.status, absurd.field().as_str()), (400, "from"));
    let quiet_wallet = format!("/v1/stream/wallets/{}", ledger.wallets[2]);
    let mut streams = Vec::new();
    for path in ["/v1/stream/blocks?from=50000", &quiet_wallet].repeat(3) {
        streams.push(send(&node, path, 1));
        assert!(head(streams.last_mut().unwrap()).starts_with("HTTP/1.1 200"));
    }
    let refused = head(&mut send(&node, "/v1/stream/blocks", 1));
    assert!(refused.starts_with("HTTP/1.1 429") && refused.contains("retry-after: 1"), "{refused}");
    let mut idle: Vec<TcpStream> = (0..50).map(|_| send(&node, "", 0)).collect();
    assert!(pays(&ledger, &node));
    assert_eq!(idle[0].read(&mut [0]).unwrap_or(0), 0, "the idlest connection was closed");
    assert_eq!(metric(&node, "kanjo_streams"), 6, "streams are not evicted");
    drop(streams);
    wait_until("the streams are freed", || metric(&node, "kanjo_streams") == 0);
    drop(idle);
    node.stop().unwrap();
}

#[test]
fn a_flood_of_bad_signatures_is_cut_off_and_raises_an_alert() {
    let (ledger, node) = start(2, Limits::default());
    let mut forged = ledger.pay(0, 1, 1);
    forged.body.salt ^= 1;
    let attacker = client(&node);
    let count = |outcomes: &[SubmitOutcome], wanted: Refusal| {
        let is_wanted =
            |it: &&_| matches!(it, SubmitOutcome::Refused { refusal, .. } if *refusal == wanted);
        outcomes.iter().filter(is_wanted).count()
    };
    let flood = vec![forged; 20_000];
    let outcomes = submit_all(&attacker, &flood);
    let verified = count(&outcomes, Refusal::BadSignature);
    assert!((1_024..4_000).contains(&verified), "{verified} were verified");
    assert_eq!(count(&outcomes, Refusal::Overloaded), flood.len() - verified);
    assert!(pays(&ledger, &node), "another connection from the same address");
    let again = submit_all(&client(&node), &flood[..2_000]);
    assert!(count(&again, Refusal::BadSignature) < 1_024, "reconnecting gains little");
    let alerts = attacker.alerts().unwrap();
    assert_eq!((&*alerts[0].client, &*alerts[0].reason), ("127.0.0.1", "bad_signature"));
    assert_eq!(refusals(&node, "bad_signature"), alerts[0].count);
    assert_eq!(metric(&node, "kanjo_alerts{reason=\"bad_signature\"}"), 1);
    assert_eq!(metric(&node, "kanjo_in_flight"), 0);
    node.stop().unwrap();
}

#[test]
fn a_payment_overtakes_expensive_transactions_that_arrived_before_it() {
    let (ledger, node) = start(4, Limits::default());
    let expensive = || ledger.sign(2, vec![ledger.transfer(2, 3, 1); 2_000]);
    let flood: Vec<_> = (0..100).map(|_| expensive()).collect();
    let place = |outcome: &SubmitOutcome| match outcome {
        SubmitOutcome::Recorded { height, position, .. } => (*height, *position),
        refused => panic!("{refused:?}"),
    };
    let (payment, honest) = (ledger.pay(0, 1, 1), client(&node));
    std::thread::scope(|scope| {
        let flooding = scope.spawn(|| submit_all(&client(&node), &flood));
        wait_until("the flood is queued", || metric(&node, "kanjo_in_flight") == 100);
        let paid = place(&honest.submit(&payment).unwrap());
        let places: Vec<_> = flooding.join().unwrap().iter().map(place).collect();
        assert!(places.is_sorted(), "a request keeps its order");
        assert!(paid.0 < places[99].0, "{paid:?} is not in an earlier block than {:?}", places[99]);
    });
    node.stop().unwrap();
}

#[test]
fn limits_per_client_are_typed_and_spare_probes_and_the_nodes_own_clients() {
    let limits = Limits { client_rate: 1, client_transactions: 10, ..Limits::default() };
    let (ledger, node) = start(2, limits);
    let batch: Vec<_> = (0..11).map(|_| ledger.pay(0, 1, 1)).collect();
    let large = post_binary(node.address(), &framed(&batch));
    assert_eq!((large.status, large.field().as_str()), (413, "client-transactions"));
    let mut responses = (0..1_000).map(|_| get(node.address(), "/v1/status"));
    let refused = responses.find(|response| response.status == 429).unwrap();
    assert_eq!((&*refused.code(), &*refused.field()), ("rate_limited", "client-rate"));
    assert!((0..20).all(|_| get(node.address(), "/health/ready").status == 200));
    let admin = common::admin(&ledger.data());
    let refused_before = admin.metrics().unwrap();
    assert!((0..20).all(|_| admin.status().is_ok()));
    let limit_line =
        |text: &str| text.lines().find(|it| it.contains("total{reason=\"limit")).map(str::to_owned);
    assert_eq!(
        limit_line(&admin.metrics().unwrap()).unwrap(),
        limit_line(&refused_before).unwrap()
    );
    let patient = Client::new(&format!("http://{}", node.address())).unwrap();
    assert!(batch[..2].iter().all(|payment| succeeded(&patient.submit(payment).unwrap())));
    node.stop().unwrap();
}

#[test]
fn a_client_that_never_reads_is_disconnected() {
    let (ledger, node) = start(200, Limits { write_timeout_s: 1, ..Limits::default() });
    let mut stalled = send_to_feed(&ledger, &node, "/v1/feed/rows", 400);
    assert!(head(&mut stalled).starts_with("HTTP/1.1 200"));
    // The remaining connection is the one that asks.
    wait_until("the connection is closed", || metric(&node, "kanjo_connections") == 1);
    node.stop().unwrap();
}

#[test]
fn slow_readers_neither_starve_the_feed_nor_fill_the_memory() {
    let limits = Limits { response_mib: 1, write_timeout_s: 600, ..Limits::default() };
    let (ledger, node) = start(1_000, limits);
    let mut stalled: Vec<TcpStream> =
        (0..17).map(|_| send_to_feed(&ledger, &node, "/v1/feed/blocks", 200)).collect();
    wait_until("unread responses are evicted", || refusals(&node, "eviction") > 8);
    let follower = common::admin(&ledger.data());
    assert!(!follower.feed_rows(0).unwrap().rows.is_empty());
    stalled.clear();
    node.stop().unwrap();
}

#[test]
fn wrong_keys_are_throttled_without_locking_the_right_one_out() {
    let (ledger, node) = start(1, Limits::default());
    let guess =
        || request(node.address(), "GET", "/v1/status", &[("authorization", "Bearer x")], b"");
    assert_eq!(guess().status, 401);
    let throttled = (0..10_000).map(|_| guess()).find(|response| response.status != 401).unwrap();
    assert_eq!((throttled.status, &*throttled.field()), (429, "failed-logins"));
    let alerts = common::admin(&ledger.data()).alerts().unwrap();
    assert_eq!((&*alerts[0].client, &*alerts[0].reason), ("127.0.0.1", "authentication"));
    node.stop().unwrap();
}

/// Returns an operation that takes 32 times its length once it is decoded.
fn insert_nulls(count: usize) -> Operation {
    let changes = vec![RowChange::Insert { values: vec![Value::Null; count] }];
    Operation::Write { relation: RelationId(1), definition: Hash::ZERO, changes }
}

#[test]
fn the_decoded_size_of_a_request_is_charged_to_its_client_and_freed() {
    let (ledger, node) = start(2, Limits { client_decoded_mib: 2, ..Limits::default() });
    let nulls = |count| ledger.sign(0, vec![insert_nulls(count)]);
    let outcomes = [50_000, 70_000].map(|count| submit_all(&client(&node), &[nulls(count)]));
    assert!(common::is_recorded(&outcomes[0][0]), "{outcomes:?}");
    let field = "client-decoded-mib".to_owned();
    assert_eq!(outcomes[1], [SubmitOutcome::Refused { refusal: Refusal::TooLarge, field }]);
    for (lists, field) in
        [(10_000, "client-decoded-mib"), (200_000, "body: at most 48 MiB decoded")]
    {
        let json =
            format!(r#"{{"body":{{"operations":[{{"a":[{}0]}}]}}}}"#, "[[0]],".repeat(lists));
        let refused = common::post_json(node.address(), json.as_bytes());
        assert_eq!(
            (refused.status, &*refused.code(), &*refused.field()),
            (413, "too_large", field)
        );
    }
    wait_until("the memory is freed", || metric(&node, "kanjo_decoded_bytes") == 0);
    assert!(pays(&ledger, &node));
    node.stop().unwrap();
}

/// Starts a node with little decoded memory, and returns clients with `read-own` and `read-all`.
fn start_with_readers() -> (Bank, [Client; 2]) {
    let (ledger, node) = start(3, Limits { client_decoded_mib: 2, ..Limits::default() });
    let bank = Bank { admin: common::admin(&ledger.data()), ledger, node };
    let clients = [Scope::ReadOwn, Scope::ReadAll]
        .map(|scope| bank.client(Some(&bank.key(scope.name(), &[Scope::Submit, scope], 0))));
    (bank, clients)
}

#[test]
fn a_heavy_forgery_is_refused_without_being_decoded_or_charged() {
    let (bank, clients) = start_with_readers();
    // Charging for it would give `too_large`, and decoding it would give `malformed`.
    let forge = |change: &dyn Fn(&mut SignedTransaction)| {
        let (mut signed, mut framed) =
            (bank.ledger.sign(0, vec![insert_nulls(70_000)]), Vec::new());
        change(&mut signed);
        let mut raw = codec::to_bytes(&signed);
        raw[69_000] = u8::MAX;
        frames::append(&raw, &mut framed);
        framed
    };
    let last_block_ms = bank.admin.status().unwrap().time_ms;
    for (framed, expected) in [
        (forge(&|_| {}), Refusal::BadSignature),
        (forge(&|it| it.body.author.0[0] ^= 1), Refusal::UnknownAuthor),
        (forge(&|it| it.body.valid_until_ms = 1), Refusal::Expired),
        // Only the clock is past this time, and it could step back before admission looks at it.
        (forge(&|it| it.body.valid_until_ms = last_block_ms), Refusal::BadSignature),
    ] {
        for client in &clients {
            match client.submit_frames(&framed).map(|it| it.outcomes).as_deref() {
                Ok([SubmitOutcome::Refused { refusal, .. }]) => assert_eq!(*refusal, expected),
                Ok(outcomes) => panic!("{outcomes:?}"),
                Err(error) => assert_eq!(error.code(), Some(expected.code())),
            }
        }
    }
}

#[test]
fn a_heavy_transaction_passes_with_any_signatures_and_is_recognised_after_a_key_rotation() {
    let (bank, clients) = start_with_readers();
    let (ledger, user) = (&bank.ledger, bank.ledger.users[0]);
    let secret = SecretKey::from_seed(KeyKind::P256, [1; 32]).unwrap();
    let phone = SoftwarePasskey::new(secret, "wallet.example").unwrap();
    let parties = Operation::Parties { users: common::money::sorted(ledger, &[1, 2]) };
    let draft = || ledger.draft(0).operations([parties.clone(), insert_nulls(10_000)]);
    let sign = |by_author: &dyn Fn(Hash) -> KeySignature| {
        let (body, mut signers) = (draft().body().unwrap(), [1, 2]);
        signers.sort_by_key(|it| ledger.users[*it]);
        let (id, mut signatures) = (body.id().0, vec![by_author(body.id().0)]);
        let by_party =
            |(at, it): (u8, usize)| KeySignature::new(at, common::key(it as u64).sign(&id));
        signatures.extend((1..).zip(signers).map(by_party));
        SignedTransaction { body, signatures }
    };
    let record = |client: &Client, signed: &SignedTransaction| {
        let outcome = client.submit(signed).unwrap();
        assert!(common::is_recorded(&outcome), "{outcome:?}");
        outcome
    };
    let earlier = clients.each_ref().map(|client| {
        let signed = sign(&|id| KeySignature::new(0, common::key(0).sign(&id)));
        (record(client, &signed), signed)
    });
    bank.run(0, vec![Operation::RotateKeys { user, access: Access::Single(phone.public()) }]);
    for (client, (outcome, signed)) in clients.iter().zip(&earlier) {
        assert_eq!(record(client, signed), common::as_replayed(outcome));
        record(client, &sign(&|id| phone.sign(0, phone.assertion(&id))));
    }
}
