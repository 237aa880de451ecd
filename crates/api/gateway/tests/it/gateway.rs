//! Tests of a gateway in front of failing nodes: each transaction executes once, and its reported
//! outcome is correct.

use crate::common::{Cluster, Fault, Http, framed, payment, recorded};
use bytes::Bytes;
use http_body_util::BodyExt;
use kanjo_api::{BatchSubmitResponse, ErrorBody, SubmitOutcome};
use kanjo_gateway::{Config, GatewayHandle, start};
use kanjo_types::codec;
use kanjo_types::transaction::SignedTransaction;
use std::io::{Read as _, Write as _};
use std::time::Duration;

const JSON: &str = "application/json";
const FRAMES: &str = "application/octet-stream";

pub async fn gateway(cluster: &Cluster, deadline_ms: u64) -> (GatewayHandle, String) {
    let mut config = Config::new(cluster.urls());
    config.listen = "127.0.0.1:0".parse().expect("an address");
    config.deadline = Duration::from_millis(deadline_ms);
    let running = start(config).await.expect("started");
    let url = format!("http://{}", running.address());
    wait_until(&format!("{url}/health/ready"), 200).await;
    (running, url)
}

async fn wait_until(url: &str, status: u16) {
    for _ in 0..200 {
        if Http::new().get(url.to_owned()).await.0 == status {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("{url} never returned status {status}");
}

async fn pay(url: &str, signed: &SignedTransaction) -> Result<SubmitOutcome, (u16, ErrorBody)> {
    let body = Bytes::from(serde_json::to_vec(signed).expect("json"));
    let (status, body) =
        Http::new().call("POST", format!("{url}/v1/transactions"), JSON, body).await;
    if status == 200 {
        return Ok(serde_json::from_slice(&body).expect("an outcome"));
    }
    Err((status, serde_json::from_slice(&body).expect("a Kanjo error body")))
}

fn code(answer: Result<SubmitOutcome, (u16, ErrorBody)>) -> (u16, String) {
    let (status, body) = answer.expect_err("refused");
    (status, body.code)
}

/// Asserts that all attempts carried the same bytes and that the ledger recorded the transaction
/// once.
fn check_once(cluster: &Cluster, signed: &SignedTransaction, attempts: usize) {
    let state = cluster.state();
    assert_eq!(state.bodies.len(), attempts);
    let sent = framed(std::slice::from_ref(signed));
    assert!(state.bodies.iter().all(|(_, body)| *body == sent));
    assert_eq!(state.recorded.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn submission_is_forwarded_to_the_leader_unchanged() {
    let cluster = Cluster::start(3).await;
    cluster.set_leader(Some(2));
    let (_gateway, url) = gateway(&cluster, 5_000).await;
    let signed = payment();
    assert_eq!(pay(&url, &signed).await, Ok(recorded(&signed, 1)));
    check_once(&cluster, &signed, 1);
    assert_eq!(cluster.state().bodies[0].0, 2);
    // A duplicate sent by the client itself gets the first outcome.
    assert_eq!(pay(&url, &signed).await, Ok(recorded(&signed, 1)));
    // Clients can also look up outcomes through the gateway.
    let path = kanjo_api::outcomes_path(&[signed.body.id()]);
    let (status, body) = Http::new().get(format!("{url}{path}")).await;
    let answer: BatchSubmitResponse = serde_json::from_str(&body).expect("an answer");
    assert_eq!((status, answer.outcomes), (200, vec![recorded(&signed, 1)]));
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_crash_after_recording_does_not_duplicate_the_payment() {
    let cluster = Cluster::start(3).await;
    let (_gateway, url) = gateway(&cluster, 10_000).await;
    let signed = payment();
    cluster.inject(0, Fault::RecordAndHang);
    let paying = {
        let (url, signed) = (url.clone(), signed.clone());
        tokio::spawn(async move { pay(&url, &signed).await })
    };
    while cluster.state().bodies.is_empty() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    cluster.kill(0);
    cluster.state().index_lags = 2;
    tokio::time::sleep(Duration::from_millis(300)).await;
    cluster.set_leader(Some(1));
    assert_eq!(paying.await.expect("joined"), Ok(recorded(&signed, 1)));
    let state = cluster.state();
    assert_eq!(state.recorded.len(), 1);
    assert_eq!(state.bodies.iter().map(|(node, _)| *node).collect::<Vec<_>>(), [0, 1]);
    assert_eq!(state.bodies[0].1, state.bodies[1].1, "the retry has the same bytes");
}

#[tokio::test(flavor = "multi_thread")]
async fn hung_leader_is_abandoned_after_failover() {
    let cluster = Cluster::start(3).await;
    let (_gateway, url) = gateway(&cluster, 20_000).await;
    let signed = payment();
    cluster.inject(0, Fault::RecordAndHang);
    let paying = {
        let (url, signed) = (url.clone(), signed.clone());
        tokio::spawn(async move { pay(&url, &signed).await })
    };
    while cluster.state().bodies.is_empty() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    cluster.set_leader(Some(1));
    assert_eq!(paying.await.expect("joined"), Ok(recorded(&signed, 1)));
}

#[tokio::test(flavor = "multi_thread")]
async fn transient_failures_are_retried() {
    for fault in [
        Fault::Drop,
        Fault::RecordAndDrop,
        Fault::Respond(503, "no_leader"),
        Fault::Respond(503, "stopping"),
        Fault::Respond(503, "outcome_unknown"),
        Fault::Respond(500, "damaged_data"),
        Fault::Html(502),
        Fault::Html(503),
    ] {
        let cluster = Cluster::start(2).await;
        let (_gateway, url) = gateway(&cluster, 5_000).await;
        cluster.inject(0, fault.clone());
        let signed = payment();
        assert_eq!(pay(&url, &signed).await, Ok(recorded(&signed, 1)), "{fault:?}");
        check_once(&cluster, &signed, 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn refusals_are_relayed_without_retry() {
    let cluster = Cluster::start(2).await;
    let (_gateway, url) = gateway(&cluster, 5_000).await;
    for (status, refused) in [
        (400, "malformed"),
        (403, "bad_signature"),
        (422, "expired"),
        (429, "overloaded"),
        (507, "storage_full"),
        (415, "unsupported_media_type"),
    ] {
        let before = cluster.state().bodies.len();
        cluster.inject(0, Fault::Respond(status, refused));
        let (actual_status, error) = pay(&url, &payment()).await.expect_err("refused");
        assert_eq!((actual_status, error.code.as_str()), (status, refused));
        assert_eq!(error.field.as_deref(), Some("here"), "the node's error is relayed unchanged");
        assert_eq!(cluster.state().bodies.len(), before + 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn in_doubt_transaction_is_reported_as_unknown_at_the_deadline() {
    let cluster = Cluster::start(2).await;
    let (_gateway, url) = gateway(&cluster, 600).await;
    cluster.inject(0, Fault::Drop);
    for _ in 0..200 {
        cluster.inject(0, Fault::Respond(403, "bad_signature"));
    }
    let signed = payment();
    let (status, problem) = pay(&url, &signed).await.expect_err("in doubt");
    assert_eq!((status, &*problem.code), (504, "outcome_unknown"));
    assert_eq!(problem.ids.transaction_id, Some(signed.body.id()));
    cluster.state().faults.clear();
    cluster.inject(0, Fault::RecordAndHang);
    // The node never responds, so only the gateway's deadline can end this request.
    assert_eq!(code(pay(&url, &payment()).await), (504, "outcome_unknown".to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
async fn submission_without_a_leader_is_refused_with_no_leader() {
    let cluster = Cluster::start(2).await;
    let (_gateway, url) = gateway(&cluster, 700).await;
    cluster.set_leader(None);
    let answer = pay(&url, &payment()).await;
    assert_eq!(code(answer), (503, "no_leader".to_owned()));
    wait_until(&format!("{url}/health/ready"), 503).await;
    assert!(cluster.state().recorded.is_empty());
    // The gateway recovers without intervention.
    cluster.set_leader(Some(1));
    wait_until(&format!("{url}/health/ready"), 200).await;
    assert!(pay(&url, &payment()).await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_to_a_node_that_falls_silent_is_answered_by_another() {
    let cluster = Cluster::start(2).await;
    let (_gateway, url) = gateway(&cluster, 700).await;
    cluster.state().silent = Some(1);
    for _ in 0..2 {
        assert_eq!(Http::new().get(format!("{url}/v1/tokens")).await.0, 200);
    }
}

async fn pay_all(url: &str, all: &[SignedTransaction]) -> Vec<SubmitOutcome> {
    let path = format!("{url}/v1/transactions");
    let (status, body) = Http::new().call("POST", path, FRAMES, framed(all)).await;
    assert_eq!(status, 200, "{}", String::from_utf8_lossy(&body));
    codec::from_bytes::<BatchSubmitResponse>(&body).expect("an answer").outcomes
}

#[tokio::test(flavor = "multi_thread")]
async fn retried_batch_returns_the_original_outcomes() {
    let cluster = Cluster::start(2).await;
    let (_gateway, url) = gateway(&cluster, 5_000).await;
    let all: Vec<SignedTransaction> = (0..40).map(|_| payment()).collect();
    let wanted: Vec<_> = all.iter().zip(1..).map(|(one, height)| recorded(one, height)).collect();
    cluster.inject(0, Fault::RecordAndDrop);
    assert_eq!(pay_all(&url, &all).await, wanted);
    // So do duplicates that the client itself sends.
    assert_eq!(pay_all(&url, &all).await, wanted);
    assert_eq!(cluster.state().recorded.len(), 40);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_part_of_a_batch_that_found_no_leader_is_sent_again() {
    let cluster = Cluster::start(2).await;
    let (_gateway, url) = gateway(&cluster, 5_000).await;
    let all: Vec<SignedTransaction> = (0..3).map(|_| payment()).collect();
    cluster.inject(0, Fault::RecordOne);
    let outcomes = pay_all(&url, &all).await;
    let wanted: Vec<_> = all.iter().zip(1..).map(|(one, height)| recorded(one, height)).collect();
    assert_eq!(outcomes, wanted);
    let state = cluster.state();
    assert_eq!(state.bodies[0].1, state.bodies[1].1, "the retry has the same bytes");
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_are_round_robin_and_skip_dead_nodes() {
    let cluster = Cluster::start(3).await;
    let (_gateway, url) = gateway(&cluster, 5_000).await;
    for _ in 0..6 {
        let (status, body) = Http::new().get(format!("{url}/v1/wallets/x?token=1")).await;
        assert_eq!(status, 200);
        assert!(body.ends_with("/v1/wallets/x?token=1"), "{body}");
    }
    let asked = cluster.state().queried.clone();
    assert!((0..3).all(|node| asked.contains(&node)), "{asked:?}");
    cluster.kill(1);
    for _ in 0..9 {
        assert_eq!(Http::new().get(format!("{url}/v1/tokens")).await.0, 200);
        assert_eq!(Http::new().get(format!("{url}/v1/wallets/behind")).await.0, 200);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn query_after_a_submission_carries_the_minimum_height() {
    let cluster = Cluster::start(3).await;
    let (_gateway, url) = gateway(&cluster, 5_000).await;
    Http::new().get(format!("{url}/v1/tokens")).await;
    assert!(cluster.state().at_least.is_empty());
    cluster.state().height = 76;
    pay(&url, &payment()).await.expect("paid");
    Http::new().get(format!("{url}/v1/tokens")).await;
    assert_eq!(cluster.state().at_least, [77]);
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_are_not_buffered() {
    let cluster = Cluster::start(1).await;
    let (_gateway, url) = gateway(&cluster, 5_000).await;
    let path = format!("{url}/v1/stream/blocks");
    let answer = Http::new().open("GET", path, "text/plain", Bytes::new()).await;
    assert_eq!(answer.headers()["content-type"], "text/event-stream");
    let mut body = answer.into_body();
    let events = cluster.state().events.pop().expect("an open stream");
    // The node sends each event only after the client has received the previous one.
    for event in ["data: 1\n\n", "data: 2\n\n"] {
        events.send(event.into()).await.expect("sent");
        let frame = tokio::time::timeout(Duration::from_secs(60), body.frame()).await;
        let frame = frame.expect("not buffered").expect("a frame").expect("fine");
        assert_eq!(frame.into_data().expect("data"), event);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_and_unsupported_requests_are_refused_by_the_gateway() {
    let cluster = Cluster::start(1).await;
    let mut config = Config::new(cluster.urls());
    config.listen = "127.0.0.1:0".parse().expect("an address");
    config.limits.client_body_mib = 1;
    let gateway = start(config).await.expect("started");
    let url = format!("http://{}", gateway.address());
    wait_until(&format!("{url}/health/ready"), 200).await;
    let http = Http::new();
    let send = |method: &'static str, path: &str, size: usize| {
        let (http, url) = (&http, format!("{url}{path}"));
        async move {
            let (status, body) = http.call(method, url, FRAMES, vec![0; size].into()).await;
            let error: ErrorBody = serde_json::from_slice(&body).expect("a Kanjo error body");
            (status, error.code)
        }
    };
    let large = send("POST", "/v1/transactions", 2 << 20).await;
    assert_eq!(large, (413, "too_large".to_owned()));
    let other = send("POST", "/v1/cluster/leave", 10).await;
    assert_eq!(other, (401, "unauthenticated".to_owned()));
    let other = send("POST", "/v1/sql/plan", 10).await;
    assert_eq!(other, (405, "method_not_allowed".to_owned()));
    let other = send("DELETE", "/v1/transactions", 0).await;
    assert_eq!(other, (405, "method_not_allowed".to_owned()));
    assert!(cluster.state().bodies.is_empty());
    let (_, metrics) = http.get(format!("{url}/metrics")).await;
    let refusals = "kanjo_gateway_client_refusals_total{reason=\"limit\"} 1";
    assert!(metrics.contains(refusals), "{metrics}");
    assert!(metrics.contains("kanjo_gateway_in_flight 0"), "{metrics}");
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_bodies_hold_back_large_submissions_but_not_payments() {
    let cluster = Cluster::start(1).await;
    let mut config = Config::new(cluster.urls());
    config.listen = "127.0.0.1:0".parse().expect("an address");
    config.limits.body_mib = 1;
    let gateway = start(config).await.expect("started");
    let url = format!("http://{}", gateway.address());
    wait_until(&format!("{url}/health/ready"), 200).await;
    let head =
        "POST /v1/transactions HTTP/1.1\r\nhost: localhost\r\ncontent-length: 2000000\r\n\r\n";
    let mut stalled = std::net::TcpStream::connect(gateway.address()).expect("connected");
    let sent = (1 << 20) - 9_000;
    stalled.write_all(&[head.as_bytes(), &vec![0; sent]].concat()).expect("sent");
    // A submission that arrived before the last of these bytes would get them refused instead.
    let (http, gauge) = (Http::new(), format!("kanjo_gateway_body_bytes {sent}\n"));
    let is_read = async {
        while !http.get(format!("{url}/metrics")).await.1.contains(&gauge) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), is_read).await.expect("the body is read");
    let large = framed(&(0..100).map(|_| payment()).collect::<Vec<_>>());
    assert_eq!(http.call("POST", format!("{url}/v1/transactions"), FRAMES, large).await.0, 429);
    assert_eq!(pay_all(&url, &[payment()]).await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_over_the_limit_evicts_an_idle_one() {
    let cluster = Cluster::start(1).await;
    let mut config = Config::new(cluster.urls());
    config.listen = "127.0.0.1:0".parse().expect("an address");
    config.limits.connections = 1;
    let gateway = start(config).await.expect("started");
    let url = format!("http://{}/health/live", gateway.address());
    let mut held = std::net::TcpStream::connect(gateway.address()).expect("connected");
    assert_eq!(Http::new().get(url).await.0, 200);
    held.set_read_timeout(Some(Duration::from_secs(30))).expect("a timeout");
    assert_eq!(held.read(&mut [0]).expect("closed"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn start_fails_without_valid_node_urls() {
    for bad in [vec![], vec!["node:1".to_owned()], vec!["http://a/v1".to_owned()]] {
        assert!(start(Config::new(bad)).await.is_err());
    }
}
