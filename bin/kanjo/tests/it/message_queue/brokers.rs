//! RabbitMQ and Mosquitto, each with a client named `shop` that shares no code with the node's.

use kanjo_harness::brokers::{Daemon, Rabbit, mosquitto, spawn, write};
use lapin::options::{BasicGetOptions, ExchangeDeclareOptions, QueueDeclareOptions};
use lapin::{BasicProperties, Channel, Connection, ExchangeKind};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// A broker with the namespace `bank`.
pub trait TestBroker: Default {
    /// Whether messages survive a kill.
    const IS_DURABLE: bool;
    /// Starts the broker, subscribes to the receipts, and returns its URL.
    fn start(&mut self, dir: &Path) -> String;
    fn signal(&self, name: &str);
    /// Publishes messages with the correlation `order`. Slashes separate the topic's levels.
    fn publish(&self, topic: &str, bodies: &[String]);
    /// Takes the receipts that have arrived, and checks their correlation.
    fn receipts(&self) -> Vec<String>;
}

fn with_channel<T>(rabbit: &Rabbit, work: impl AsyncFnOnce(Channel) -> lapin::Result<T>) -> T {
    let session = async {
        let url = format!("amqp://relay:s3cret@127.0.0.1:{}", rabbit.port);
        let connection = Connection::connect(&url, Default::default()).await?;
        let result = work(connection.create_channel().await?).await;
        connection.close(200, "".into()).await.and(result)
    };
    tokio::runtime::Runtime::new().unwrap().block_on(session).unwrap()
}

impl TestBroker for Rabbit {
    const IS_DURABLE: bool = true;

    fn start(&mut self, dir: &Path) -> String {
        Rabbit::start(self, dir);
        with_channel(self, async |channel| {
            let (bank, shop, none) = (|| "bank".into(), || "shop".into(), Default::default);
            let durable = ExchangeDeclareOptions { durable: true, ..Default::default() };
            channel.exchange_declare(bank(), ExchangeKind::Topic, durable, none()).await?;
            let durable = QueueDeclareOptions { durable: true, ..Default::default() };
            channel.queue_declare(shop(), durable, none()).await?;
            let key = "receipts.shop".into();
            channel.queue_bind(shop(), bank(), key, Default::default(), none()).await
        });
        format!("amqps://127.0.0.1:{}", self.tls_port)
    }

    fn signal(&self, name: &str) {
        Rabbit::signal(self, name);
    }

    fn publish(&self, topic: &str, bodies: &[String]) {
        with_channel(self, async |channel| {
            channel.confirm_select(Default::default()).await?;
            for body in bodies {
                let persistent = BasicProperties::default().with_delivery_mode(2);
                let properties = persistent.with_correlation_id("order".into());
                let (key, body) = (topic.replace('/', ".").into(), body.as_bytes());
                channel
                    .basic_publish("bank".into(), key, Default::default(), body, properties)
                    .await?;
            }
            channel.wait_for_confirms().await.map(drop)
        });
    }

    fn receipts(&self) -> Vec<String> {
        with_channel(self, async |channel| {
            let (mut receipts, options) = (Vec::new(), BasicGetOptions { no_ack: true });
            while let Some(message) = channel.basic_get("shop".into(), options).await? {
                assert_eq!(message.properties.correlation_id(), &Some("order".into()));
                receipts.push(String::from_utf8(message.delivery.data).unwrap());
            }
            Ok(receipts)
        })
    }
}

#[derive(Default)]
pub struct Mosquitto {
    dir: PathBuf,
    port: Option<u16>,
    server: Option<Daemon>,
    subscriber: Option<Daemon>,
}

impl Mosquitto {
    fn client(&self, program: &str, options: &str) -> String {
        let (port, dir) = (self.port.unwrap(), self.dir.display());
        let server = format!("-h 127.0.0.1 -p {port} --cafile {dir}/auth/ca.crt");
        format!("exec mosquitto_{program} -V 5 {server} -u reader -P other -q 1 {options}")
    }

    fn run(&self, program: &str, options: &str) {
        crate::deploy::run(Command::new("sh").args(["-c", &self.client(program, options)]));
    }
}

impl TestBroker for Mosquitto {
    const IS_DURABLE: bool = false;

    fn start(&mut self, dir: &Path) -> String {
        let port = self.port.unwrap_or_else(kanjo_testing::free_port);
        *self = Self { dir: dir.to_owned(), port: Some(port), ..Self::default() };
        self.server = Some(mosquitto(dir, port, "pattern readwrite bank/#\n"));
        // The session exists before its subscriber runs, which therefore misses nothing.
        let session = "-c -i shop -t bank/receipts/shop -F '%D %p'";
        self.run("sub", &format!("{session} -E"));
        self.subscriber = Some(spawn("sh", &["-c", &self.client("sub", session)]));
        format!("mqtts://127.0.0.1:{port}")
    }

    fn signal(&self, name: &str) {
        kanjo_harness::signal(name, self.server.as_ref().unwrap().0.pid());
    }

    fn publish(&self, topic: &str, bodies: &[String]) {
        let lines = write(&self.dir, "messages", &(bodies.join("\n") + "\n"));
        self.run(
            "pub",
            &format!("-t 'bank/{topic}' -D publish correlation-data order -l < {lines}"),
        );
    }

    fn receipts(&self) -> Vec<String> {
        let subscriber = &self.subscriber.as_ref().unwrap().0.process;
        let lines = std::iter::from_fn(|| subscriber.next_line(Duration::ZERO));
        lines.map(|line| line.strip_prefix("order ").unwrap().to_owned()).collect()
    }
}
