//! Fixture: a development ledger, its payments in order, and relays that read it.

use kanjo_api::events::{EventId, Notification};
use kanjo_auth::AuthDir;
use kanjo_client::keys::KeyStore;
use kanjo_client::{Client, TransactionBuilder};
use kanjo_events::Cursor;
use kanjo_harness::{Harness, RunningProcess, WAIT_TIMEOUT, wait};
use kanjo_types::{Amount, Operation, TokenId, TransactionId, WalletId};
use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use tempfile::TempDir;

pub struct Ledger {
    pub node: Option<RunningProcess>,
    pub harness: Harness,
    pub client: Client,
    /// The wallet that pays, and the one that is paid.
    pub wallets: [WalletId; 2],
    /// Every transaction so far, in order.
    pub sent: Vec<TransactionId>,
    pub dir: TempDir,
}

impl Ledger {
    /// Starts a ledger with one transaction, and issues a server certificate for loopback.
    pub fn start() -> Self {
        let (dir, api) = (
            tempfile::tempdir().unwrap(),
            format!("http://127.0.0.1:{}", kanjo_testing::free_port()),
        );
        let (client, harness) =
            (Client::new(&api).unwrap(), Harness { apis: vec![api], ..Harness::new(dir.path()) });
        let mut it = Self {
            node: None,
            harness,
            client,
            wallets: [WalletId([0; 16]); 2],
            sent: Vec::new(),
            dir,
        };
        it.start_node();
        let genesis = it.client.genesis().unwrap();
        let owner = genesis.user_id("operator").unwrap();
        it.wallets = [0, 7].map(|number| WalletId::derive(genesis.chain_id(), owner, number));
        it.submit([Operation::CreateWallet { owner, number: 7 }]);
        let tls = AuthDir::create(it.dir.path()).unwrap();
        kanjo_auth::pki::Authority::open(&tls).unwrap().issue(&tls, &[], 1).unwrap();
        it
    }

    pub fn start_node(&mut self) {
        let address = self.client.url().trim_start_matches("http://");
        let dev =
            ["dev", "--no-sql", "--no-wallets", "--listen", address, "--data", &self.path("data")];
        self.node = Some(RunningProcess::start(self.harness.command(&dev)));
    }

    /// Returns a path in the test's directory. `auth/` has `ca.crt`, `tls.crt` and `tls.key`.
    pub fn path(&self, name: &str) -> String {
        self.dir.path().join(name).to_str().unwrap().to_owned()
    }

    /// Writes a private file and returns its path.
    pub fn write(&self, name: &str, content: &str) -> String {
        kanjo_auth::files::write_private(self.path(name).as_ref(), content.as_bytes()).unwrap();
        self.path(name)
    }

    /// Records one transaction for each operation.
    pub fn submit(&mut self, operations: impl IntoIterator<Item = Operation>) {
        let genesis = self.client.genesis().unwrap();
        let key = KeyStore::new(self.harness.home.join("keys"))
            .load("operator")
            .unwrap()
            .unlock(None)
            .unwrap();
        let draft =
            || TransactionBuilder::new(genesis.chain_id(), genesis.user_id("operator").unwrap());
        let signed: Vec<_> =
            operations.into_iter().map(|it| draft().operation(it).sign(&key).unwrap()).collect();
        kanjo_cli_devnet::load::submit(&self.client, &signed).unwrap();
        self.sent.extend(signed.iter().map(|it| it.body.id()));
    }

    pub fn transfer(&self, amount: u128) -> Operation {
        let [from, to] = self.wallets;
        Operation::Transfer {
            token: TokenId(1),
            from,
            to,
            amount: Amount(amount),
            reference: String::new(),
        }
    }

    pub fn pay(&mut self, count: usize) {
        self.submit(vec![self.transfer(1); count]);
    }

    pub fn relay_command(&self, cursor: &str, args: &[&str]) -> std::process::Command {
        let events =
            ["events", "--stop-with-stdin", "--backoff-max", "1", "--metrics", "127.0.0.1:0"];
        let mut command = self.harness.command_to(self.client.url(), &events);
        command.args(["--cursor-file", &self.path(cursor)]).args(args);
        command
    }

    pub fn relay(&self, cursor: &str, args: &[&str]) -> RunningProcess {
        RunningProcess::start(self.relay_command(cursor, args))
    }

    /// Returns the code of the error with which a relay ends.
    pub fn relay_error(&self, cursor: &str, args: &[&str]) -> String {
        let mut relay = RunningProcess::spawn(self.relay_command(cursor, args));
        assert!(!relay.wait_for_exit());
        let output: String = std::iter::from_fn(|| relay.process.next_line(WAIT_TIMEOUT)).collect();
        let printed = serde_json::Deserializer::from_str(&output).into_iter::<serde_json::Value>();
        printed.last().unwrap().unwrap()["error"]["code"].as_str().unwrap().to_owned()
    }

    pub fn cursor(&self, name: &str) -> EventId {
        Cursor::read(self.path(name).as_ref()).unwrap().unwrap().after
    }

    pub fn wait_delivered(&self, cursor: &str) {
        let status = self.client.status().unwrap();
        let end = EventId::end_of_block(status.height).in_timeline(status.timeline);
        wait("everything is acknowledged", || self.cursor(cursor) == end);
    }

    /// Asserts that the first deliveries are exactly the ledger's transactions, in order.
    pub fn assert_complete(&self, received: &[Notification]) {
        let mut seen = BTreeSet::new();
        let first = received.iter().filter(|it| seen.insert(it.data.id));
        assert_eq!(first.map(|it| it.data.transaction_id).collect::<Vec<_>>(), self.sent);
    }
}

/// Returns the value of a relay's metric.
pub fn metric(relay: &RunningProcess, name: &str) -> u64 {
    let address = relay.announcement["metrics"].as_str().unwrap().split('/').nth(2).unwrap();
    let (mut socket, mut text) = (TcpStream::connect(address).unwrap(), String::new());
    socket.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    socket.read_to_string(&mut text).unwrap();
    let prefix = format!("kanjo_events_{name} ");
    text.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().parse().unwrap()
}

/// Waits until a relay has failed twice more to `delivery` or `fetch`.
pub fn wait_failures(relay: &RunningProcess, action: &str) {
    let failures = || metric(relay, &format!("{action}_failures_total"));
    let before = failures();
    wait("the relay retries", || failures() >= before + 2);
}

/// Waits until a relay has read the newest block, whose messages it then sends.
pub fn wait_fetched(ledger: &Ledger, relay: &RunningProcess) {
    let height = ledger.client.status().unwrap().height;
    wait("the relay has the events", || metric(relay, "node_height") == height);
}
