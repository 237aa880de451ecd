//! Webhooks, against a receiver that verifies them with the Standard Webhooks library.

use crate::ledger::{Ledger, wait_failures};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use kanjo_api::events::{EventType, Notification};
use kanjo_harness::{RunningProcess, wait};
use kanjo_types::{Amount, Operation, TokenId};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use tokio::runtime::Runtime;

/// What the receiver does with a request.
#[derive(Clone, Copy, PartialEq)]
enum Answer {
    Accept,
    /// Responds with this status, and redirects to a path that accepts and discards everything.
    Refuse(u16),
    /// Never responds.
    Hang,
}

#[derive(Default)]
struct Inbox {
    secret: String,
    /// The answers to the next requests; later ones are accepted.
    script: VecDeque<Answer>,
    accepted: Vec<Notification>,
}

struct Receiver {
    url: String,
    port: u16,
    inbox: Arc<Mutex<Inbox>>,
    server: Option<Runtime>,
}

async fn receive(inbox: Arc<Mutex<Inbox>>, headers: HeaderMap, body: Bytes) -> Response {
    let webhook = standardwebhooks::Webhook::new(&inbox.lock().unwrap().secret).unwrap();
    if webhook.verify(&body, &headers).is_err() {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    let notification: Notification = serde_json::from_slice(&body).unwrap();
    assert_eq!(headers["webhook-id"], notification.data.id.to_string());
    let answer = inbox.lock().unwrap().script.pop_front().unwrap_or(Answer::Accept);
    match answer {
        Answer::Accept => {
            inbox.lock().unwrap().accepted.push(notification);
            StatusCode::OK.into_response()
        }
        Answer::Refuse(status) => {
            (StatusCode::from_u16(status).unwrap(), [("location", "/other")]).into_response()
        }
        Answer::Hang => std::future::pending().await,
    }
}

impl Receiver {
    fn start(ledger: &Ledger) -> Self {
        let port = kanjo_testing::free_port();
        let mut it = Self {
            url: format!("http://127.0.0.1:{port}/hook"),
            port,
            inbox: Arc::default(),
            server: None,
        };
        it.inbox.lock().unwrap().secret = secret(ledger, &[]);
        it.listen();
        it
    }

    fn listen(&mut self) {
        let (runtime, inbox) = (Runtime::new().unwrap(), self.inbox.clone());
        let listener =
            runtime.block_on(tokio::net::TcpListener::bind(("127.0.0.1", self.port))).unwrap();
        let hook = post(move |headers, body| receive(inbox.clone(), headers, body));
        let routes = axum::Router::new().route("/hook", hook).fallback(async || "discarded");
        #[expect(clippy::disallowed_methods, reason = "it stands in for a customer's server")]
        runtime.spawn(axum::serve(listener, routes).into_future());
        self.server = Some(runtime);
    }

    /// Pays ten times, and waits until the receiver has given `script` as its answers.
    fn answer(&self, ledger: &mut Ledger, script: &[Answer]) {
        self.inbox.lock().unwrap().script.extend(script);
        ledger.pay(10);
        wait("the receiver is called", || self.inbox.lock().unwrap().script.is_empty());
    }

    fn take(&self) -> Vec<Notification> {
        std::mem::take(&mut self.inbox.lock().unwrap().accepted)
    }
}

fn secret(ledger: &Ledger, args: &[&str]) -> String {
    let output = ledger
        .harness
        .run(&[&["events", "secret", "--secret-file", &ledger.path("secret")], args].concat());
    output["secret"].as_str().unwrap().to_owned()
}

#[test]
fn nothing_is_lost_or_reordered_when_the_relay_the_receiver_or_the_node_fails() {
    use Answer::{Accept, Hang, Refuse};
    let mut ledger = Ledger::start();
    let mut receiver = Receiver::start(&ledger);
    let (url, secret_file) = (receiver.url.clone(), ledger.path("secret"));
    let args = ["--webhook", &url, "--secret-file", &secret_file, "--timeout", "2"];
    let relay = ledger.relay("cursor", &args);
    receiver.answer(
        &mut ledger,
        &[Accept, Refuse(500), Refuse(307), Accept, Refuse(410), Hang, Accept],
    );

    receiver.answer(&mut ledger, &[Accept, Accept, Hang]);
    relay.kill();
    let relay = ledger.relay("cursor", &args);

    receiver.answer(&mut ledger, &[Accept, Hang]);
    receiver.server = None;
    wait_failures(&relay, "delivery");
    ledger.pay(10);
    ledger.node.take().unwrap().kill();
    receiver.listen();
    wait_failures(&relay, "fetch");
    relay.kill();
    let relay = ledger.relay("cursor", &args);
    ledger.start_node();

    // Each secret is valid during a rotation, and the old one no longer after it.
    let (old, new) = (secret(&ledger, &[]), secret(&ledger, &["--rotate"]));
    receiver.answer(&mut ledger, &[Accept]);
    secret(&ledger, &["--retire"]);
    ledger.pay(1);
    wait_failures(&relay, "delivery");
    assert_eq!(std::mem::replace(&mut receiver.inbox.lock().unwrap().secret, new), old);
    ledger.wait_delivered("cursor");
    ledger.assert_complete(&receiver.take());

    relay.terminate();
    ledger.pay(1);
    let status =
        ledger.harness.cli(0, &["events", "status", "--cursor-file", &ledger.path("cursor")]);
    assert_eq!(status["blocks_behind"], 1);
    let _relay = ledger.relay("cursor", &args);
    ledger.wait_delivered("cursor");
    assert_eq!(receiver.take().len(), 1, "a clean stop repeats nothing");
    ledger.node.take().unwrap().terminate();
}

#[test]
fn a_cursor_has_one_relay_and_one_ledger_and_filters_select_events() {
    let mut ledger = Ledger::start();
    let receiver = Receiver::start(&ledger);
    let secret_file = ledger.path("secret");
    let with = |more: &[&'static str]| {
        [&["--webhook", &receiver.url, "--secret-file", &secret_file], more].concat()
    };
    let issue = Operation::Issue { token: TokenId(2), to: ledger.wallets[0], amount: Amount(6) };
    ledger.submit([ledger.transfer(5), issue, ledger.transfer(u128::MAX)]);
    let delivered = |cursor: &str, args: &[&str]| {
        let relay: RunningProcess = ledger.relay(cursor, args);
        ledger.wait_delivered(cursor);
        assert_eq!(ledger.relay_error(cursor, args), "locked");
        relay.stop();
        let summary = |it: Notification| {
            (it.kind, it.data.entries.iter().map(|it| it.amount.0).collect::<Vec<_>>())
        };
        let mut received = receiver.take();
        // Events of different wallets arrive in any order.
        received.sort_by_key(|it| it.data.id);
        received.into_iter().map(summary).collect::<Vec<_>>()
    };
    assert_eq!(
        delivered("a", &with(&["--type", "*.declined,wallet.*", "--type", "funds.issued"])),
        [
            (EventType::WalletOpened, vec![]),
            (EventType::FundsIssued, vec![6, 6]),
            (EventType::PaymentDeclined, vec![])
        ]
    );
    assert_eq!(delivered("b", &with(&["--token", "JPY"])), [(EventType::FundsIssued, vec![6, 6])]);
    assert_eq!(
        delivered("c", &with(&["--wallet", "operator", "--after", "2-0-0"])),
        [(EventType::FundsIssued, vec![6]), (EventType::PaymentDeclined, vec![])]
    );
    assert_eq!(delivered("d", &with(&["--after", "now"])), []);

    assert_eq!(ledger.relay_error("e", &with(&["--after", "99"])), "bad_request");
    ledger.write("e", &format!(r#"{{"chain": "{}", "after": "1"}}"#, "0".repeat(64)));
    assert_eq!(ledger.relay_error("e", &with(&[])), "wrong_chain");
    ledger.write("e", "");
    assert_eq!(ledger.relay_error("e", &with(&[])), "file");
    assert_eq!(receiver.take(), []);
    ledger.node.take().unwrap().terminate();
}

#[test]
fn a_relay_whose_events_a_restore_has_lost_ends_and_their_successors_get_other_ids() {
    let mut ledger = Ledger::start();
    let receiver = Receiver::start(&ledger);
    let [secret_file, data, copy] = ["secret", "data", "copy"].map(|name| ledger.path(name));
    let args = ["--webhook", &receiver.url, "--secret-file", &secret_file];
    ledger.node.take().unwrap().kill();
    assert!(
        std::process::Command::new("cp").args(["-a", &data, &copy]).status().unwrap().success()
    );
    ledger.start_node();
    let mut relay = ledger.relay("cursor", &args);
    ledger.pay(1);
    ledger.wait_delivered("cursor");
    ledger.node.take().unwrap().kill();
    std::fs::remove_dir_all(&data).and_then(|()| std::fs::rename(&copy, &data)).unwrap();
    ledger.harness.run(&["restore", "confirm", "--accept-data-loss", "--data", &data]);
    ledger.start_node();
    assert!(!relay.wait_for_exit());
    let after = ledger.client.status().unwrap_err().resume_after().unwrap().to_string();
    ledger.pay(3);
    assert_eq!(ledger.relay_error("cursor", &args), "ledger_restored");
    let _relay = ledger.relay("next", &[&args[..], &["--after", &after]].concat());
    ledger.wait_delivered("next");
    ledger.assert_complete(&receiver.take());
}
