//! AMQP with TLS and a password, against RabbitMQ.

use crate::ledger::{Ledger, metric, wait_failures, wait_fetched};
use kanjo_api::events::{EventId, Notification};
use kanjo_harness::brokers::Rabbit;
use kanjo_harness::wait;
use lapin::options::{BasicGetOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable};

/// Takes all messages from a queue.
fn drain(rabbit: &Rabbit, queue: &str) -> Vec<Notification> {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let url = format!("amqp://relay:s3cret@127.0.0.1:{}", rabbit.port);
        let connection = lapin::Connection::connect(&url, Default::default()).await.unwrap();
        let (channel, mut received) = (connection.create_channel().await.unwrap(), Vec::new());
        while let Some(message) =
            channel.basic_get(queue.into(), BasicGetOptions { no_ack: true }).await.unwrap()
        {
            let notification: Notification = serde_json::from_slice(&message.data).unwrap();
            assert_eq!(message.routing_key.as_str(), notification.kind.to_string());
            assert_eq!(
                message.properties.message_id(),
                &Some(notification.data.id.to_string().into())
            );
            received.push(notification);
        }
        received
    })
}

#[test]
fn nothing_is_lost_or_reordered_when_the_relay_or_rabbitmq_is_killed() {
    let (mut ledger, mut rabbit) = (Ledger::start(), Rabbit::default());
    rabbit.start(ledger.dir.path());
    let (url, ca) = (format!("amqps://127.0.0.1:{}", rabbit.tls_port), ledger.path("auth/ca.crt"));
    let login = ledger.write("login", "relay:s3cret\n");
    let args =
        ["--amqp", &url, "--queue", "books", "--login-file", &login, "--destination-ca", &ca];

    // An unknown authority, no password, and no queue.
    for without in [6, 4, 2] {
        let args = [&args[..without], &args[without + 2..]].concat();
        wait_failures(&ledger.relay("cursor", &args), "delivery");
        assert_eq!(ledger.cursor("cursor"), EventId::START);
    }
    let relay = ledger.relay("cursor", &args);
    ledger.pay(20);
    ledger.wait_delivered("cursor");

    rabbit.signal("-STOP");
    ledger.pay(20);
    wait_fetched(&ledger, &relay);
    relay.kill();
    rabbit.signal("-CONT");
    let relay = ledger.relay("cursor", &[&args[..], &["--in-flight", "8"]].concat());

    ledger.pay(500);
    wait("messages flow", || metric(&relay, "delivered_total") > 30);
    rabbit.signal("-KILL");
    ledger.pay(20);
    wait_failures(&relay, "delivery");
    rabbit.start(ledger.dir.path());
    ledger.wait_delivered("cursor");
    relay.terminate();
    ledger.assert_complete(&drain(&rabbit, "books"));
    ledger.node.take().unwrap().terminate();
}

#[test]
fn an_existing_quorum_queue_serves_also_a_user_who_may_only_write() {
    let (mut ledger, mut rabbit) = (Ledger::start(), Rabbit::default());
    rabbit.start(ledger.dir.path());
    let url = format!("amqp://relay:s3cret@127.0.0.1:{}", rabbit.port);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let connection = lapin::Connection::connect(&url, Default::default()).await.unwrap();
        let channel = connection.create_channel().await.unwrap();
        let mut quorum = FieldTable::default();
        quorum.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
        for (name, durable, arguments) in
            [("books", true, quorum), ("brief", false, Default::default())]
        {
            let options = QueueDeclareOptions { durable, ..Default::default() };
            channel.queue_declare(name.into(), options, arguments).await.unwrap();
        }
    });
    let (url, login) = (url.replace("relay:s3cret@", ""), ledger.write("login", "relay:s3cret"));
    let args = |queue| ["--amqp", &url, "--login-file", &login, "--queue", queue];
    wait_failures(&ledger.relay("cursor", &args("brief")), "delivery");
    for patterns in [[".*"; 3], ["^$", ".*", "^$"]] {
        rabbit.permit(ledger.dir.path(), patterns);
        let relay = ledger.relay("cursor", &args("books"));
        ledger.pay(3);
        ledger.wait_delivered("cursor");
        relay.terminate();
    }
    rabbit.permit(ledger.dir.path(), [".*"; 3]);
    ledger.assert_complete(&drain(&rabbit, "books"));
    ledger.node.take().unwrap().terminate();
}
