//! Test harness: three banks with terminal directories, and helpers to send them commands.

use kanjo_client::Client;
use kanjo_terminal::config::{Arrangement, create, secret, write_json};
use kanjo_terminal::control::{
    BilateralPosition, Instruction, ListedObligation, Request, Response, send_request,
};
use kanjo_terminal::service::{RunningTerminal, start};
use kanjo_terminal::state_machine::StateMachine;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tempfile::TempDir;

pub struct Banks {
    dir: TempDir,
    pub all: Arrangement,
    /// A node of the settlement ledger.
    pub node: Option<Client>,
}

pub const NAMES: [&str; 3] = ["Asa", "Botan", "Cha"];

impl Banks {
    /// Creates Asa, Botan and Cha, with the codes ASAAJPJT, BOTAJPJT and CHAAJPJT.
    pub fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let card = |name: &&str| {
            let address = format!("127.0.0.1:{}", kanjo_testing::free_port());
            let bic = format!("{:A<4.4}JPJT", name.to_uppercase());
            create(&dir.path().join(name), name, Some(bic), &address).expect("new")
        };
        let banks = NAMES.iter().map(card).collect();
        let (name, currency) = ("test".to_owned(), "EUR".to_owned());
        let all = Arrangement { name, currency, decimals: 2, time_zone: None, ledger: None, banks };
        let banks = Self { dir, all, node: None };
        banks.arrange(&banks.all);
        banks
    }

    /// Installs this arrangement at all banks.
    pub fn arrange(&self, all: &Arrangement) {
        for name in NAMES {
            write_json(&self.path(name).join("arrangement.json"), all).expect("written");
        }
    }

    pub async fn run(&self, name: &str) -> RunningTerminal {
        start(&self.path(name), None, self.node.clone()).await.expect("starts")
    }

    /// Returns a bank's initial state machine.
    pub fn state_machine(&self, name: &str) -> StateMachine {
        let dir = self.path(name);
        StateMachine::new(
            secret(&dir).expect("made").terminal(&dir, &self.all).expect("the bank is a member"),
        )
    }

    pub fn request(&self, name: &str, request: &Request) -> Response {
        send_request(&self.path(name), self.all.roster().id(), request)
            .expect("the terminal is running")
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn owe(&self, from: &str, to: &str, amount: u64, reference: &str) -> Response {
        let (to, reference) = (to.to_owned(), reference.to_owned());
        self.request(from, &Request::Owe(vec![Instruction { to, amount, reference, date: None }]))
    }

    pub fn status(&self, name: &str) -> (i128, Vec<BilateralPosition>) {
        match self.request(name, &Request::Status) {
            Response::Status { position, counterparties, .. } => (position, counterparties),
            other => panic!("{other:?}"),
        }
    }

    pub fn list(&self, name: &str) -> Vec<ListedObligation> {
        match self.request(name, &Request::List) {
            Response::List(listed) => listed,
            other => panic!("{other:?}"),
        }
    }

    /// Waits until this bank's bilateral positions satisfy the predicate.
    pub async fn wait_until(&self, name: &str, is: impl Fn(&[BilateralPosition]) -> bool) {
        let start = Instant::now();
        while !is(&self.status(name).1) {
            assert!(start.elapsed() < Duration::from_secs(60), "{:?}", self.status(name));
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Waits until this bank reports a delivery error that contains `fragment`.
    pub async fn wait_for_error(&self, name: &str, fragment: &str) {
        let is = |other: &BilateralPosition| {
            other.error.as_ref().is_some_and(|why| why.contains(fragment))
        };
        self.wait_until(name, |others| others.iter().any(is)).await;
    }

    /// Waits until all obligations of this bank have been accepted.
    pub async fn wait_until_signed(&self, name: &str) {
        self.wait_until(name, |others| others.iter().all(|other| other.unaccepted == 0)).await;
    }
}
