//! Votes and transactions through a real broker, which is fed garbage, frozen and killed.

mod brokers;

use brokers::{Mosquitto, TestBroker};
use kanjo_auth::AuthDir;
use kanjo_broker::{Broker, Endpoint, Login, Subscription};
use kanjo_harness::brokers::{MESSAGE_BYTES_MAX, Rabbit, write};
use kanjo_harness::load::Load;
use kanjo_harness::{Harness, TestMember, program, wait};
use kanjo_types::SignedTransaction;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs;
use tempfile::TempDir;

const NAMES: [&str; 3] = ["a", "b", "c"];

struct Rig<B> {
    members: [TestMember; 3],
    broker: B,
    harness: Harness,
    load: Load,
    /// The expected balance of alice, in base units.
    paid: usize,
    dir: TempDir,
}

fn an_oversized_receipt_blocks_nothing(server: &impl TestBroker, broker: &Broker) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (mut publisher, mut inbox) =
        runtime.block_on(broker.open(Subscription::Transactions)).unwrap();
    server.publish("transactions/shop", &["{}".to_owned()]);
    let delivery = runtime.block_on(inbox.receive()).unwrap().remove(0);
    let receipts =
        [MESSAGE_BYTES_MAX + 1, 1].map(|size| delivery.reply(vec![b'7'; size].into()).unwrap());
    assert_eq!(runtime.block_on(publisher.publish(receipts.into())).unwrap(), 1);
    runtime.block_on(publisher.acknowledge(&delivery)).unwrap();
    wait("the small receipt arrives", || server.receipts() == ["7"]);
}

impl<B: TestBroker> Rig<B> {
    fn start() -> Self {
        let (dir, mut broker) = (tempfile::tempdir().unwrap(), B::default());
        let tls = AuthDir::create(dir.path()).unwrap();
        kanjo_auth::pki::Authority::open(&tls).unwrap().issue(&tls, &[], 1).unwrap();
        let (url, login) = (broker.start(dir.path()), write(dir.path(), "login", "relay:s3cret"));
        let endpoint = Endpoint { url: url.clone(), ca: Some(tls.ca()), ..Endpoint::default() };
        let own = Broker::new(&endpoint, Some(&Login::read(login.as_ref()).unwrap()), "bank");
        an_oversized_receipt_blocks_nothing(&broker, &own.unwrap());
        let settings = format!(
            "broker = {:?}\nbroker-ca = {:?}\nbroker-login-file = {:?}\nbroker-namespace = 'bank'\n\
             broker-votes = true\nbroker-transactions = true\n",
            url,
            tls.ca(),
            login,
        );
        let mut harness = Harness::new(dir.path());
        harness.init(&program(), &NAMES);
        let key = harness.dir.join("auth/operator.key");
        let settings = format!("{settings}broker-api-key-file = {key:?}\n");
        let members = NAMES.map(|name| {
            let mut member = TestMember::open(&harness.dir.join(name));
            let file = member.dir().join("kanjo.toml");
            fs::write(&file, fs::read_to_string(&file).unwrap() + &settings).unwrap();
            member.start();
            member
        });
        let load = Load::new(&harness, &harness.apis.join(","), &harness.found("a"));
        Self { members, broker, harness, load, paid: 0, dir }
    }

    fn metrics(&self, name: &str) -> [u64; 3] {
        [0, 1, 2].map(|at| {
            let request = ureq::get(format!("{}/metrics", self.harness.apis[at]));
            let response = request.header("authorization", self.harness.authorization()).call();
            let text = response.unwrap().body_mut().read_to_string().unwrap();
            let prefix = format!("kanjo_broker_{name} ");
            text.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().parse().unwrap()
        })
    }

    /// Pays over HTTP until a counter has grown on every member.
    fn pay_until_all_count(&mut self, name: &str) {
        let before = self.metrics(name);
        wait(name, || {
            self.harness.pay_at(&self.harness.apis.join(","), "0.000001");
            self.paid += 1;
            self.metrics(name).iter().zip(before).all(|(now, before)| *now > before)
        });
    }

    /// Waits until one member consumes the queue and has the messaging role, and returns it.
    fn consumer(&self) -> usize {
        let mut holder = 0;
        wait("the messaging role consumes", || {
            let (roles, consuming) =
                (self.harness.status(0)["roles"].take(), self.metrics("consuming"));
            holder = consuming.iter().position(|it| *it == 1).unwrap_or(0);
            let is_holder = |it: &Value| it["role"] == "messaging" && it["node"] == holder;
            consuming.iter().sum::<u64>() == 1 && roles.as_array().unwrap().iter().any(is_holder)
        });
        holder
    }

    fn publish(&self, payments: &[SignedTransaction]) {
        let bodies: Vec<_> = payments.iter().map(|it| json!(it).to_string()).collect();
        self.broker.publish("transactions/shop", &bodies);
    }

    fn pay_by_queue(&mut self, count: usize) -> Vec<SignedTransaction> {
        let payments: Vec<_> = (0..count).map(|_| self.load.payment(1)).collect();
        self.publish(&payments);
        self.paid += count;
        payments
    }

    /// Returns all receipts up to those of `payments`, which must succeed.
    fn receipts(&self, payments: &[SignedTransaction]) -> Vec<Value> {
        let mut missing: BTreeSet<_> = payments.iter().map(|it| it.body.id().to_string()).collect();
        let mut receipts = Vec::new();
        wait("every payment has a receipt", || {
            for text in self.broker.receipts() {
                let receipt: Value = serde_json::from_str(&text).unwrap();
                if receipt["id"].as_str().is_some_and(|id| missing.remove(id)) {
                    assert_eq!(receipt["status"], 200, "{receipt}");
                }
                receipts.push(receipt);
            }
            missing.is_empty()
        });
        receipts
    }

    fn is_proven(&self, proof: &str) -> bool {
        let file = write(self.dir.path(), "proof.json", proof);
        let genesis = self.harness.dir.join("a/genesis.json").display().to_string();
        self.harness.try_cli(0, &["proof", "check", &file, "--genesis", &genesis]).0
    }

    fn bad_messages_get_their_reason_and_block_nothing(&mut self) {
        self.consumer();
        let forged = SignedTransaction { body: self.load.payment(7).body, ..self.load.payment(1) };
        self.broker.publish(
            "transactions/shop",
            &[json!({ "a".repeat(250_000): 1 }).to_string(), "x".repeat(300 << 10)],
        );
        self.broker.publish("transactions/no name", &[json!(self.load.payment(7)).to_string()]);
        self.publish(&[forged, self.load.payment(1 << 62)]);
        let payments = self.pay_by_queue(5);
        let receipts = self.receipts(&payments);
        let with_code = |code| receipts.iter().find(|it| it["response"]["code"] == code);
        for code in ["malformed", "too_large", "bad_signature"] {
            assert!(with_code(code).unwrap_or_else(|| panic!("{receipts:?}"))["proof"].is_null());
        }
        let failure = with_code("insufficient_funds").unwrap()["proof"].to_string();
        assert!(self.is_proven(&failure));
        assert!(!self.is_proven(&failure.replace("insufficient_funds", "ok")));
        assert!(self.is_proven(&receipts.last().unwrap()["proof"].to_string()));

        self.publish(&payments);
        assert!(self.receipts(&payments).iter().any(|it| it["response"]["replayed"] == true));
    }

    fn votes_bypass_a_frozen_broker(&mut self) {
        self.pay_until_all_count("received_total");
        let before = self.metrics("discarded_total")[0];
        wait("a forged vote is discarded", || {
            self.broker.publish("members/0", &["a forged vote".repeat(20)]);
            self.metrics("discarded_total")[0] > before
        });
        self.broker.signal("-STOP");
        self.pay_until_all_count("bypassed_total");
        self.broker.signal("-CONT");
        self.pay_until_all_count("received_total");
    }

    fn another_member_takes_over_unacknowledged_messages(&mut self) {
        let holder = self.consumer();
        let node = self.members[holder].take_node();
        kanjo_harness::signal("-STOP", node.pid());
        let payments = self.pay_by_queue(50);
        node.kill();
        self.receipts(&payments);
        self.members[holder].start();
    }

    fn killing_the_broker_loses_nothing(&mut self) {
        let payments = self.pay_by_queue(300);
        self.broker.signal("-KILL");
        self.pay_until_all_count("bypassed_total");
        wait("nobody consumes", || self.metrics("consuming") == [0; 3]);
        self.broker.start(self.dir.path());
        self.consumer();
        if !B::IS_DURABLE {
            self.publish(&payments);
        }
        self.receipts(&payments);
        self.pay_until_all_count("received_total");
    }

    fn run(mut self) {
        self.bad_messages_get_their_reason_and_block_nothing();
        self.votes_bypass_a_frozen_broker();
        self.another_member_takes_over_unacknowledged_messages();
        self.killing_the_broker_loses_nothing();
        wait("no payment is lost or doubled", || self.harness.balance(0) == self.paid.to_string());
        self.members.into_iter().for_each(TestMember::stop);
    }
}

#[test]
fn a_cluster_uses_rabbitmq_without_depending_on_it() {
    Rig::<Rabbit>::start().run();
}

#[test]
fn a_cluster_uses_mosquitto_without_depending_on_it() {
    Rig::<Mosquitto>::start().run();
}
