//! AMQP with TLS and a password, against RabbitMQ.

use crate::ledger::{Ledger, metric, wait_failures, wait_fetched};
use kanjo_api::events::{EventId, Notification};
use kanjo_harness::{RunningProcess, signal, wait};
use kanjo_testing::free_port;
use lapin::options::BasicGetOptions;
use std::net::TcpStream;
use std::process::Command;

/// A private RabbitMQ node, with its own Erlang port mapper.
struct Rabbit {
    server: Option<RunningProcess>,
    mapper: RunningProcess,
    mapper_port: u16,
    port: u16,
    tls_port: u16,
}

impl Drop for Rabbit {
    fn drop(&mut self) {
        self.server.iter_mut().chain([&mut self.mapper]).for_each(|it| it.process.kill());
    }
}

impl Rabbit {
    fn new() -> Self {
        let (mapper_port, mut epmd) = (free_port(), Command::new("epmd"));
        epmd.args(["-address", "127.0.0.1", "-port", &mapper_port.to_string()]);
        Self {
            server: None,
            mapper: RunningProcess::spawn(epmd),
            mapper_port,
            port: free_port(),
            tls_port: free_port(),
        }
    }

    fn start(&mut self, ledger: &Ledger) {
        let (port, tls_port, tls) = (self.port, self.tls_port, ledger.path("auth/tls"));
        let config = format!(
            "listeners.tcp.1 = 127.0.0.1:{port}\nlisteners.ssl.1 = 127.0.0.1:{tls_port}\n\
             ssl_options.certfile = {tls}.crt\nssl_options.keyfile = {tls}.key\n\
             default_user = relay\ndefault_pass = s3cret\ndisk_free_limit.absolute = 1MB\n"
        );
        // The script in /usr/sbin would switch to the system's user and directories.
        let mut command = Command::new("/usr/lib/rabbitmq/bin/rabbitmq-server");
        command.current_dir(ledger.path("")).envs([
            ("HOME", ledger.path("")),
            ("ERL_EPMD_PORT", self.mapper_port.to_string()),
            ("RABBITMQ_DIST_PORT", free_port().to_string()),
            ("RABBITMQ_CONFIG_FILE", ledger.write("rabbitmq.conf", &config)),
            ("RABBITMQ_CONF_ENV_FILE", ledger.write("rabbitmq-env.conf", "")),
            ("RABBITMQ_ENABLED_PLUGINS_FILE", ledger.write("plugins", "[].")),
            ("RABBITMQ_MNESIA_BASE", ledger.path("rabbitmq")),
            ("RABBITMQ_LOG_BASE", ledger.path("rabbitmq-log")),
        ]);
        let erlang = "+S 1 +sbwt none +sbwtdcpu none +sbwtdio none -kernel inet_dist_use_interface {127,0,0,1}";
        command
            .env("RABBITMQ_NODENAME", "test@localhost")
            .env("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", erlang);
        // The script then replaces itself with the server, which ends with its standard input.
        command.env("RABBITMQ_ALLOW_INPUT", "true");
        self.server = Some(RunningProcess::spawn(command));
        wait("RabbitMQ listens", || {
            [port, tls_port].iter().all(|it| TcpStream::connect(("127.0.0.1", *it)).is_ok())
        });
    }

    fn signal(&self, name: &str) {
        signal(name, self.server.as_ref().unwrap().pid());
    }

    /// Takes all messages from a queue.
    fn drain(&self, queue: &str) -> Vec<Notification> {
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let url = format!("amqp://relay:s3cret@127.0.0.1:{}", self.port);
            let connection = lapin::Connection::connect(&url, Default::default()).await.unwrap();
            let (channel, mut received) = (connection.create_channel().await.unwrap(), Vec::new());
            while let Some(message) =
                channel.basic_get(queue.into(), BasicGetOptions { no_ack: true }).await.unwrap()
            {
                let notification: Notification = serde_json::from_slice(&message.data).unwrap();
                assert_eq!(message.routing_key.as_str(), "transaction.succeeded");
                assert_eq!(
                    message.properties.message_id(),
                    &Some(notification.data.id.to_string().into())
                );
                received.push(notification);
            }
            received
        })
    }
}

#[test]
fn nothing_is_lost_or_reordered_when_the_relay_or_rabbitmq_is_killed() {
    let (mut ledger, mut rabbit) = (Ledger::start(), Rabbit::new());
    rabbit.start(&ledger);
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
    rabbit.start(&ledger);
    ledger.wait_delivered("cursor");
    relay.terminate();
    ledger.assert_complete(&rabbit.drain("books"));
    ledger.node.take().unwrap().terminate();
}
