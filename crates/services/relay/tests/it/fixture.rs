//! Fixture: a financial zone, a business zone and their customers.

use kanjo_api::SubmitOutcome;
use kanjo_api::relay::Backlog;
use kanjo_cli_devnet::load::PreparedRequest;
use kanjo_cli_kit::process::node_command;
use kanjo_client::zones::ZonePair;
use kanjo_client::{Client, EvidenceOf};
use kanjo_harness::{Harness, RunningProcess, wait};
use kanjo_lab::zone_network::{Customer, Zone, ZoneNetwork, ZonePlan};
use kanjo_relay::{Account, Config, Relayer, Report, planner};
use kanjo_types::zone::client::ClientTrust;
use kanjo_types::zone::order::Payee;
use kanjo_types::{Amount, Operation, SignedTransaction};
use std::process::Command;
use tempfile::TempDir;

/// What each customer has charged.
pub const CHARGE: u128 = 1_000_000;
/// The bank's fee for each order.
pub const FEE: u128 = 10;

pub struct Zones {
    pub network: ZoneNetwork,
    pub pair: ZonePair,
    pub customers: Vec<Customer>,
    pub financial: Client,
    pub business: Client,
    pub harness: Harness,
    pub dir: TempDir,
}

impl Drop for Zones {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.dir.disable_cleanup(true);
            eprintln!("The logs are in {}", self.dir.path().display());
        }
    }
}

/// Submits transactions in one request, and asserts that all succeed.
pub fn submit(client: &Client, signed: &[SignedTransaction]) {
    for outcome in client.submit_frames(&PreparedRequest::of(signed).bytes).unwrap().outcomes {
        assert!(
            matches!(outcome, SubmitOutcome::Recorded { result, .. } if result.is_ok()),
            "{outcome:?}"
        );
    }
}

impl Zones {
    /// Starts two single nodes and no relayer.
    pub fn start(customers: usize) -> Self {
        Self::with(customers, |_| {})
    }

    pub fn with(customers: usize, change: impl FnOnce(&mut ZonePlan)) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut plan = ZonePlan::new(dir.path(), &kanjo_harness::binaries());
        (plan.business_zones, plan.relayers, plan.bank, plan.sample) = (1, 0, false, false);
        plan.fee = Amount(FEE);
        change(&mut plan);
        let network = ZoneNetwork::start(&plan).unwrap();
        let retail = &network.business[0];
        Self {
            pair: network.pair(retail),
            customers: network.add_customers(retail, customers, Amount(CHARGE)).unwrap(),
            financial: network.financial.client().unwrap(),
            business: retail.client().unwrap(),
            harness: Harness::new(dir.path()),
            network,
            dir,
        }
    }

    pub fn retail(&self) -> &Zone {
        &self.network.business[0]
    }

    /// Starts a relayer in this process, which reaches the business zone at `url`.
    pub fn relayer_at(&self, url: &str) -> Relayer {
        let account = |zone: &Zone, url: &str| Account {
            client: Client::new(url).unwrap(),
            user: zone.genesis.user_id("relayer").unwrap(),
            key: self.network.home.keys().load("relayer").unwrap().unlock(None).unwrap(),
        };
        let financial = &self.network.financial;
        let accounts = [account(financial, &financial.url()), account(self.retail(), url)];
        Relayer::start(Config::new(accounts)).unwrap()
    }

    pub fn relayer(&self) -> Relayer {
        self.relayer_at(&self.retail().url())
    }

    /// Returns the backlogs of the financial zone and the business zone.
    pub fn backlogs(&self) -> [Backlog; 2] {
        [
            (&self.financial, self.pair.business_client()),
            (&self.business, self.pair.financial_client()),
        ]
        .map(|(node, client)| kanjo_relay::patiently(|| node.backlog(client, None)).unwrap())
    }

    pub fn wait_idle(&self) {
        wait("nothing is in flight", || {
            self.backlogs().iter().all(|it| it.client.in_flight == 0 && it.syncs.is_empty())
        });
    }

    /// Runs a relayer until nothing is left to do.
    pub fn relay_all(&self) {
        let _relayer = self.relayer();
        self.wait_idle();
    }

    pub fn heights(&self) -> [u64; 2] {
        [&self.financial, &self.business].map(|node| node.status().unwrap().height)
    }

    pub fn order(&self, payer: usize, payee: usize, amount: u128) -> SignedTransaction {
        let payee = Payee::User(self.customers[payee].user);
        self.customers[payer].order(payee, Amount(amount), Amount(2 * FEE)).unwrap()
    }

    /// Brings the orders in flight to the financial zone, and nothing back.
    pub fn settle_only(&self) {
        let [_, backlog] = self.backlogs();
        let slots = backlog.packets.iter().map(|packet| packet.slot).collect();
        let evidence =
            self.business.packet_evidence(backlog.client.id, 0, EvidenceOf::Packets(&slots));
        let operation = planner::relay(self.pair.business_client(), &evidence.unwrap());
        self.network.submit(&self.network.financial, &["relayer"], vec![operation]).unwrap();
    }

    /// Has the bank trust the business zone anew, from its newest block.
    pub fn revive(&self, trusting_period_ms: u64) {
        let [bank, retail] = self.backlogs();
        let trust = ClientTrust { height: retail.height, trusting_period_ms, ..bank.client.trust };
        let revive = Operation::ReviveZone { client: bank.client.id, trust: Box::new(trust) };
        self.network.submit(&self.network.financial, &["operator"], vec![revive]).unwrap();
    }

    pub fn zone_balance(&self, customer: usize) -> u128 {
        let wallet = self.pair.zone_wallet(self.customers[customer].user);
        self.financial.wallet(wallet).unwrap().balances[0].balance.gain()
    }

    pub fn check_at(&self, business: &Client) -> Result<Report, kanjo_relay::CheckError> {
        let financial = (&self.financial, &self.network.financial.genesis);
        kanjo_relay::check(financial, (business, &self.retail().genesis), &Default::default())
    }

    /// Checks the zones, and asserts that they agree.
    pub fn check(&self) -> Report {
        let report = self.check_at(&self.business).unwrap();
        assert!(report.ok, "{report:#?}");
        report
    }

    /// Starts a second node from a copy of the business zone's directory, with the same vote key.
    pub fn fork(&mut self) -> (RunningProcess, Client) {
        self.network.kill("retail").unwrap();
        let (original, copy) = (self.dir.path().join("retail"), self.dir.path().join("fork"));
        assert!(Command::new("cp").arg("-a").args([&original, &copy]).status().unwrap().success());
        // Hide that it is a copy.
        let mut confirm = Command::new(kanjo_harness::program());
        confirm.args(["restore", "confirm", "--accept-data-loss", "--data"]).arg(&copy);
        assert!(confirm.output().unwrap().status.success());
        self.network.restart("retail").unwrap();
        let mut command = node_command(Command::new(kanjo_harness::program()), &copy);
        command.args(["--listen", "127.0.0.1:0"]).env("KANJO_LOG", "error");
        let node = RunningProcess::start(command);
        let client = Client::new(node.process.api().unwrap()).unwrap();
        (node, client)
    }

    /// Makes blocks on a fork of the business zone, until it has `height`.
    pub fn grow(&self, fork: &Client, height: u64) {
        let key = self.network.home.keys().load("relayer").unwrap().unlock(None).unwrap();
        let owner = self.retail().genesis.user_id("relayer").unwrap();
        while let number = fork.status().unwrap().height
            && number < height
        {
            let builder = kanjo_client::TransactionBuilder::new(self.pair.business, owner);
            let open = Operation::CreateWallet { owner, number };
            submit(fork, &[builder.operation(open).sign(&key).unwrap()]);
        }
    }
}
