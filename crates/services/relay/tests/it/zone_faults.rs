//! Slow tests: every process is killed under load, an order times out, the membership changes, and
//! a zone has thousands of bindings.

use crate::fixture::{CHARGE, FEE, Zones, submit};
use kanjo_api::SubmitOutcome;
use kanjo_api::zones::OrderStatus;
use kanjo_bank::api::{Conversion, State};
use kanjo_bank::{BankClient, CoreClient, Decimal};
use kanjo_client::zones::OrderWatch;
use kanjo_client::{ApiKey, Client, ClientAuth, ClientError};
use kanjo_harness::{WAIT_TIMEOUT, wait};
use kanjo_lab::zone_network::{ACCOUNTS, Customer, DEPOSIT_TOKEN, ZoneNetwork};
use kanjo_relay::CheckError;
use kanjo_types::zone::order::Payee;
use kanjo_types::{Amount, OrderId, SignedTransaction};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

const CUSTOMERS: usize = 8;
/// The longest pause between the rounds of one client. Below it, a client pauses for twice as long
/// as its round took, so that the load does not saturate a slow machine.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Repeats an idempotent request until it is answered.
fn persist<T>(request: impl Fn() -> Result<T, ClientError>) -> T {
    let mut answer = None;
    wait("a request is answered", || {
        answer = request().inspect_err(|error| assert!(error.is_temporary(), "{error}")).ok();
        answer.is_some()
    });
    answer.unwrap()
}

fn record(ledger: &Client, signed: &SignedTransaction) {
    let outcome = persist(|| ledger.submit(signed));
    assert!(
        matches!(outcome, SubmitOutcome::Recorded { result, .. } if result.is_ok()),
        "{outcome:?}"
    );
}

/// Waits for the outcome of an order.
fn is_paid(zones: &Zones, id: OrderId) -> bool {
    let progress = OrderWatch::new(&zones.business, id).wait(OrderStatus::Delivered, WAIT_TIMEOUT);
    progress.unwrap().is_paid().unwrap()
}

/// Clients that run until they are stopped, and count their rounds.
struct Load<const CLIENTS: usize> {
    is_stopped: AtomicBool,
    rounds: [AtomicUsize; CLIENTS],
}

impl<const CLIENTS: usize> Load<CLIENTS> {
    fn new() -> Self {
        Self { is_stopped: false.into(), rounds: std::array::from_fn(|_| 0.into()) }
    }

    fn run<T>(&self, client: usize, mut step: impl FnMut(usize) -> T) -> Vec<T> {
        let rounds = (0..).take_while(|_| !self.is_stopped.load(Ordering::Relaxed));
        let counted = rounds.map(|round| {
            let (start, result) = (Instant::now(), step(round));
            self.rounds[client].fetch_add(1, Ordering::Relaxed);
            std::thread::sleep(PAUSE_MAX.min(2 * start.elapsed()));
            result
        });
        counted.collect()
    }

    /// Waits until every client has made progress.
    fn wait_for_progress(&self) {
        let now = || self.rounds.each_ref().map(|rounds| rounds.load(Ordering::Relaxed));
        let before = now();
        wait("every client makes progress", || {
            now().iter().zip(before).all(|(now, then)| *now > then + 1)
        });
    }
}

/// Stops the load even if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Sends an order, and returns its id with the changes that it makes to zone wallets if it is paid.
fn order(business: &Client, customers: &[Customer], round: usize) -> (OrderId, [(usize, i128); 2]) {
    let (payer, payee, amount) =
        (round % CUSTOMERS, (round + 3) % CUSTOMERS, 1 + round as u128 % 9);
    let to = Payee::User(customers[payee].user);
    let signed = customers[payer].order(to, Amount(amount), Amount(FEE)).unwrap();
    record(business, &signed);
    let changes = [(payer, -((amount + FEE) as i128)), (payee, amount as i128)];
    (OrderId::derive(signed.body.id(), 0, 0), changes)
}

/// Charges or recalls, and returns the change to a zone wallet.
fn move_money(financial: &Client, customers: &[Customer], round: usize) -> (usize, i128) {
    let (index, token) = (round % CUSTOMERS, DEPOSIT_TOKEN);
    let Customer { zones, user, .. } = customers[index];
    let (operation, change) = match round % 3 {
        0 => (zones.recall(token, user, Some(Amount(7))), -7),
        _ => (zones.charge(token, user, Amount(4)), 4),
    };
    record(financial, &customers[index].sign(vec![operation]).unwrap());
    (index, change)
}

/// Issues or redeems through the bank link, and returns the change to the customer's tokens.
fn convert(bank: &BankClient, round: usize) -> i64 {
    let ((company, account), key) = (ACCOUNTS[0], format!("round-{round}"));
    let conversion =
        |amount| Conversion { account: account.to_owned(), amount: Decimal::whole(amount) };
    let (request, change) = match round % 2 {
        0 => (persist(|| bank.issue(company, &key, &conversion(100))), 100),
        _ => (persist(|| bank.redeem(company, &key, &conversion(30))), -30),
    };
    let finished = persist(|| bank.request(&request.id, WAIT_TIMEOUT));
    assert_eq!(finished.state, State::Completed, "{finished:?}");
    change
}

/// Waits until every node is back, because a second fault needs them all, and checks the zones.
fn check_recovery(network: &ZoneNetwork, financial: &Client, business: &Client) {
    let is_ready = |node: &Client| node.status().is_ok_and(|it| it.not_ready.is_none());
    wait("every node is ready", || financial.each_node().iter().all(is_ready));
    let bank = (financial, &network.financial.genesis);
    let retail = (business, &network.business[0].genesis);
    let report = persist(|| match kanjo_relay::check(bank, retail, &Default::default()) {
        Err(CheckError::Node { source, .. }) => Err(*source),
        other => Ok(other.unwrap()),
    });
    assert!(report.ok, "{report:#?}");
}

#[test]
#[ignore = "slow: cargo xtask e2e zones"]
fn no_money_is_lost_or_doubled_if_any_process_of_single_node_zones_is_killed() {
    kill_every_process(1, 6);
}

#[test]
#[ignore = "slow: cargo xtask e2e zones"]
fn no_money_is_lost_or_doubled_if_any_process_around_a_cluster_is_killed() {
    kill_every_process(3, 11);
}

/// Kills each process in turn under load, then both relayers, and accounts for all money.
fn kill_every_process(financial_nodes: usize, processes: usize) {
    let mut zones = Zones::with(CUSTOMERS, |plan| {
        (plan.financial_nodes, plan.relayers, plan.bank) = (financial_nodes, 2, true)
    });
    zones.wait_idle();
    let auth = |name| {
        let api_key = Some(ApiKey::read(&zones.network.api_key_file(name)).unwrap());
        ClientAuth { api_key, ..ClientAuth::default() }
    };
    let addresses = zones.network.bank.unwrap();
    let link = |name| BankClient::new(&format!("http://{}", addresses.link), &auth(name)).unwrap();
    let (clerk, auditor) = (link("clerk"), link("auditor"));
    let core = CoreClient::new(&format!("http://{}", addresses.core), &auth("core-bank")).unwrap();
    let (load, Zones { network, customers, financial, business, .. }) =
        (Load::<3>::new(), &mut zones);
    let (orders, moves, conversions) = std::thread::scope(|scope| {
        let stop = Stop(&load.is_stopped);
        let orders = scope.spawn(|| load.run(0, |round| order(business, customers, round)));
        let moves = scope.spawn(|| load.run(1, |round| move_money(financial, customers, round)));
        let conversions = scope.spawn(|| load.run(2, |round| convert(&clerk, round)));
        let names = network.process_names();
        assert_eq!(names.len(), processes, "{names:?}");
        let relayers = names.iter().filter(|name| name.starts_with("relay")).cloned().collect();
        load.wait_for_progress();
        for victims in names.into_iter().map(|name| vec![name]).chain([relayers]) {
            println!("killing {victims:?}");
            victims.iter().for_each(|name| network.kill(name).unwrap());
            std::thread::sleep(Duration::from_secs(2));
            victims.iter().for_each(|name| network.restart(name).unwrap());
            load.wait_for_progress();
            check_recovery(network, financial, business);
        }
        drop(stop);
        (orders.join().unwrap(), moves.join().unwrap(), conversions.join().unwrap())
    });
    zones.wait_idle();

    let (mut expected, mut delivered) = ([CHARGE as i128; CUSTOMERS], 0);
    moves.iter().for_each(|(customer, change)| expected[*customer] += change);
    for (id, changes) in &orders {
        if is_paid(&zones, *id) {
            changes.iter().for_each(|(customer, change)| expected[*customer] += change);
            delivered += 1;
        }
    }
    println!(
        "{delivered} of {} orders, {} moves, {} conversions",
        orders.len(),
        moves.len(),
        conversions.len()
    );
    assert!(delivered > orders.len() / 2);
    assert_eq!(std::array::from_fn(|customer| zones.zone_balance(customer) as i128), expected);
    assert_eq!(zones.check().differences, []);
    let (issued, (company, account)) = (conversions.iter().sum::<i64>() as u64, ACCOUNTS[0]);
    let wallet = zones.network.financial.genesis.wallet_id(company, 0).unwrap();
    assert_eq!(zones.financial.wallet(wallet).unwrap().balances[0].balance.gain(), issued.into());
    assert_eq!(core.balance(account).unwrap().balance, (1_000_000 - issued).to_string());
    // The customers' tokens were issued past the bank link, and are all that it cannot explain.
    let report = auditor.reconciliation(None).unwrap();
    assert_eq!(
        report.difference.trim_start_matches('-'),
        (2 * CHARGE * CUSTOMERS as u128).to_string()
    );
    wait("the client is in the newest epoch", || {
        let [bank, retail] = zones.backlogs();
        retail.client.trust.epoch == bank.epoch
    });
}

#[test]
#[ignore = "slow: cargo xtask e2e zones"]
fn an_order_times_out_although_the_financial_zone_is_idle() {
    let zones = Zones::start(2);
    zones.relay_all();
    // The bank's client expires, so the order cannot be received.
    zones.revive(1_000);
    std::thread::sleep(Duration::from_millis(1_100));
    let (relayer, order) = (zones.relayer(), zones.order(0, 1, 5));
    let before = zones.heights();
    submit(&zones.business, std::slice::from_ref(&order));
    assert!(!is_paid(&zones, OrderId::derive(order.body.id(), 0, 0)));
    // One block for the header, and one each for the order and its timeout.
    assert_eq!(zones.heights(), [before[0] + 1, before[1] + 2]);
    assert!(relayer.status().problems.iter().any(|problem| problem.code == "zone_expired"));
    assert_eq!(zones.check().differences, []);
}

#[test]
#[ignore = "slow: cargo xtask e2e zones"]
fn a_client_catches_up_with_more_epochs_than_one_transaction_holds() {
    let zones = Zones::with(2, |plan| plan.business_nodes = 3);
    for round in 0..35 {
        let floor = ["--signers 2 --executors 1", "--restore"][round % 2];
        let command = format!("cluster floor {floor} --reason test");
        zones.harness.cli_at("retail", &command.split(' ').collect::<Vec<_>>());
    }
    let _relayer = zones.relayer();
    wait("the client is in the newest epoch", || {
        let [bank, retail] = zones.backlogs();
        retail.epoch >= 35 && bank.client.trust.epoch == retail.epoch
    });
}

#[test]
#[ignore = "slow: cargo xtask e2e zones"]
fn orders_are_delivered_while_a_member_is_removed_and_the_floor_changes() {
    let zones = Zones::with(CUSTOMERS, |plan| (plan.financial_nodes, plan.relayers) = (4, 1));
    zones.wait_idle();
    let (business, customers, load) = (&zones.business, &zones.customers, Load::<1>::new());
    let orders = std::thread::scope(|scope| {
        let stop = Stop(&load.is_stopped);
        let orders = scope.spawn(|| load.run(0, |round| order(business, customers, round).0));
        // The relayer is connected to the first member.
        for change in ["floor --signers 3 --executors 3", "remove node-1"] {
            load.wait_for_progress();
            let command = format!("cluster {change} --reason test");
            let second = zones.financial.each_node().remove(1);
            zones.harness.cli_at(second.url(), &command.split(' ').collect::<Vec<_>>());
        }
        load.wait_for_progress();
        drop(stop);
        orders.join().unwrap()
    });
    zones.wait_idle();
    assert!(orders.into_iter().all(|id| is_paid(&zones, id)));
    wait("the client is in the newest epoch", || {
        let [bank, retail] = zones.backlogs();
        bank.epoch >= 2 && retail.client.trust.epoch == bank.epoch
    });
    assert_eq!(zones.check().differences, []);
}

#[test]
#[ignore = "slow: cargo xtask e2e zones"]
fn five_thousand_bindings_are_synced_and_checked() {
    let zones = Zones::start(5_000);
    zones.relay_all();
    submit(
        &zones.business,
        &(0..300).map(|it| zones.order(it * 16, it * 16 + 1, 5)).collect::<Vec<_>>(),
    );
    zones.settle_only();
    let report = zones.check();
    assert_eq!((report.bindings, report.differences.len()), (5_000, 600));
}
