//! MQTT with TLS and passwords, against Mosquitto and its own subscriber.

use crate::ledger::{Ledger, metric, wait_failures, wait_fetched};
use kanjo_api::events::{EventId, Notification};
use kanjo_harness::brokers::{Daemon, mosquitto, spawn};
use kanjo_harness::{WAIT_TIMEOUT, signal, wait};

/// Starts a broker on which `relay` may publish and `reader` may only subscribe.
fn start_broker(ledger: &Ledger, port: u16) -> Daemon {
    mosquitto(
        ledger.dir.path(),
        port,
        "user relay\ntopic write kanjo/#\nuser reader\ntopic read #\n",
    )
}

fn subscribe(ledger: &Ledger, port: u16, topic: &str) -> Daemon {
    let (port, ca) = (port.to_string(), ledger.path("auth/ca.crt"));
    let connection =
        ["-h", "127.0.0.1", "-p", &port, "--cafile", &ca, "-u", "reader", "-P", "other"];
    spawn("mosquitto_sub", &[&connection[..], &["-q", "1", "-t", topic]].concat())
}

/// Returns the messages up to that of the ledger's latest transaction.
fn receive(ledger: &Ledger, subscriber: &Daemon) -> Vec<Notification> {
    let mut received: Vec<Notification> = Vec::new();
    while received.last().map(|it| &it.data.transaction_id) != ledger.sent.last() {
        received.push(
            serde_json::from_str(&subscriber.0.process.next_line(WAIT_TIMEOUT).unwrap()).unwrap(),
        );
    }
    received
}

#[test]
fn nothing_is_lost_or_reordered_when_the_relay_or_mosquitto_is_killed() {
    let (mut ledger, port) = (Ledger::start(), kanjo_testing::free_port());
    let broker = start_broker(&ledger, port);
    let (url, ca) = (format!("mqtts://127.0.0.1:{port}"), ledger.path("auth/ca.crt"));
    let (login, reader) =
        (ledger.write("login", "relay:s3cret\n"), ledger.write("reader", "reader:other"));
    let args = ["--mqtt", &url, "--login-file", &login, "--destination-ca", &ca];

    // An unknown authority, a user without the right to publish, and no subscriber.
    let unauthorised =
        ["--mqtt", &url, "--login-file", &reader, "--destination-ca", &ca, "--discard-unroutable"];
    for args in [&[&args[..4], &["--discard-unroutable"]].concat(), &unauthorised[..], &args[..]] {
        wait_failures(&ledger.relay("cursor", args), "delivery");
        assert_eq!(ledger.cursor("cursor"), EventId::START);
    }
    let relay = ledger.relay("cursor", &args);
    let subscriber = subscribe(&ledger, port, "kanjo/+/+");
    ledger.pay(20);
    let mut received = receive(&ledger, &subscriber);
    ledger.wait_delivered("cursor");

    signal("-STOP", broker.0.pid());
    ledger.pay(20);
    wait_fetched(&ledger, &relay);
    relay.kill();
    signal("-CONT", broker.0.pid());
    let relay = ledger.relay("cursor", &[&args[..], &["--in-flight", "50"]].concat());
    ledger.pay(200);
    received.extend(receive(&ledger, &subscriber));
    relay.terminate();

    let relay = ledger.relay("cursor", &args);
    ledger.pay(1);
    received.extend(receive(&ledger, &subscriber));
    ledger.wait_delivered("cursor");
    signal("-STOP", broker.0.pid());
    ledger.pay(20);
    wait_fetched(&ledger, &relay);
    drop((broker, subscriber));
    let _broker = start_broker(&ledger, port);
    received.extend(receive(&ledger, &subscribe(&ledger, port, "kanjo/#")));
    ledger.assert_complete(&received);
    relay.terminate();

    // The payer's topic has no subscriber.
    let subscriber = subscribe(&ledger, port, &format!("kanjo/wallet/{}", ledger.wallets[1]));
    let relay = ledger.relay(
        "wallets",
        &[&args[..], &["--per-wallet", "--discard-unroutable", "--after", "now"]].concat(),
    );
    wait("the subscription is active", || {
        ledger.pay(1);
        ledger.wait_delivered("wallets");
        metric(&relay, "delivered_total") > 0
    });
    let [message] = &receive(&ledger, &subscriber)[..] else { panic!("one message") };
    assert_eq!(
        message.data.entries.iter().map(|it| it.wallet).collect::<Vec<_>>(),
        [Some(ledger.wallets[1])]
    );
    assert!(metric(&relay, "discarded_total") > 0);
    ledger.node.take().unwrap().terminate();
}
