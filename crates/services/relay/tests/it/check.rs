//! The check: what it explains, under load, and against nodes and ledgers that lie.

use crate::fixture::{CHARGE, FEE, Zones, submit};
use kanjo_client::zones::SettledOrder;
use kanjo_client::{Client, ClientAuth, Limits, ServiceClient};
use kanjo_lab::zone_network::{Customer, DEPOSIT_TOKEN, SECOND_TOKEN};
use kanjo_relay::{CheckError, Discrepancy, Report};
use kanjo_types::zone::order::Payee;
use kanjo_types::{Amount, OrderId};
use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering};

/// Returns a customer's zone wallet, mirror, unsynced and undelivered amounts, if they differ.
fn terms(zones: &Zones, report: &Report, customer: usize) -> Option<[i128; 4]> {
    let it =
        report.differences.iter().find(|it| it.owner == zones.customers[customer].user)?.balances;
    let terms = [it.zone_wallet, it.mirror, it.unsynced, it.undelivered];
    Some(terms.map(|amount| amount.to_string().parse().unwrap()))
}

/// Returns a client whose requests `respond` answers, given the path and the real node.
fn proxy(
    node: &Client,
    mut respond: impl FnMut(&str, &ServiceClient) -> Vec<u8> + Send + 'static,
) -> Client {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let client = Client::new(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
    let node = ServiceClient::new(node.url(), Limits::default(), &ClientAuth::default()).unwrap();
    std::thread::spawn(move || {
        for mut socket in listener.incoming().map(Result::unwrap) {
            let lines = BufReader::new(&socket).lines().map(Result::unwrap);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let body = respond(head[0].split(' ').nth(1).unwrap(), &node);
            socket.write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n").unwrap();
            socket.write_all(&body).unwrap();
        }
    });
    client
}

#[test]
fn unsent_syncs_settled_orders_and_shortfalls_are_explained_to_the_unit() {
    let zones = Zones::start(3);
    let (charge, fee) = (CHARGE as i128, FEE as i128);
    assert_eq!(terms(&zones, &zones.check(), 0), Some([charge, 0, charge, 0]));
    zones.relay_all();
    submit(&zones.business, &[zones.order(0, 1, 500)]);
    zones.settle_only();
    // This one is only reserved, and the recall takes the money from under it.
    submit(&zones.business, &[zones.order(2, 1, 70)]);
    let customer = &zones.customers[2];
    submit(
        &zones.financial,
        &[customer.sign(vec![zones.pair.recall(DEPOSIT_TOKEN, customer.user, None)]).unwrap()],
    );
    let report = zones.check();
    assert_eq!(terms(&zones, &report, 0), Some([charge - 500 - fee, charge, 0, -500 - fee]));
    assert_eq!(terms(&zones, &report, 1), Some([charge + 500, charge, 0, 500]));
    assert_eq!(terms(&zones, &report, 2), Some([0, charge, -charge, 0]));
    let (bank, retail) = (&zones.network.financial.genesis, &zones.retail().genesis);
    let swapped = kanjo_relay::check(
        (&zones.business, retail),
        (&zones.financial, bank),
        &Default::default(),
    );
    assert_eq!(swapped.unwrap(), report);
    zones.relay_all();
    assert_eq!(zones.check().differences, []);
}

#[test]
fn orders_across_banks_refunds_and_unbinding_are_explained_to_the_unit() {
    let zones = Zones::start(2);
    zones.network.add_second_bank(zones.retail()).unwrap();
    let (payee, pair) = (&zones.customers[1], zones.pair);
    let as_payee = |operation| submit(&zones.financial, &[payee.sign(vec![operation]).unwrap()]);
    as_payee(pair.unbind(DEPOSIT_TOKEN, payee.user));
    as_payee(pair.bind(SECOND_TOKEN, payee.wallet));
    zones.relay_all();
    let order = zones.order(0, 1, 500);
    let id = OrderId::derive(order.body.id(), 0, 0);
    submit(&zones.business, &[order]);
    zones.settle_only();
    let (charge, paid) = (CHARGE as i128, 500 + FEE as i128);
    let both = || {
        let report = zones.check();
        [0, 1].map(|customer| terms(&zones, &report, customer))
    };
    assert_eq!(both(), [Some([charge - paid, charge, 0, -paid]), Some([500, 0, 500, 0])]);
    let settled = SettledOrder::fetch(&zones.financial, id, None).unwrap();
    as_payee(settled.refund(Amount(200), "").unwrap());
    assert_eq!(both(), [Some([charge - paid + 200, charge, 200, -paid]), Some([300, 0, 300, 0])]);
    as_payee(pair.unbind(SECOND_TOKEN, payee.user));
    assert_eq!(both()[1], None);
    zones.relay_all();
    assert_eq!(both(), [None; 2]);
}

#[test]
fn zones_agree_under_load_with_more_bindings_than_one_proof_holds() {
    let zones = Zones::start(130);
    let (_relayer, is_done) = (zones.relayer(), AtomicBool::new(false));
    zones.wait_idle();
    let Zones { financial, business, customers, pair, .. } = &zones;
    let payee = &customers[1];
    let order = |payer: &Customer| payer.order(Payee::User(payee.user), Amount(3), Amount(FEE));
    let orders = || customers.iter().step_by(5).map(|it| order(it).unwrap()).collect::<Vec<_>>();
    let charge = || payee.sign(vec![pair.charge(DEPOSIT_TOKEN, payee.user, Amount(1))]).unwrap();
    let reports = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                submit(business, &orders());
                submit(financial, &[charge()]);
            }
        });
        let reports = [(); 3].map(|()| zones.check_at(business));
        is_done.store(true, Ordering::Relaxed);
        reports
    });
    for report in reports.map(Result::unwrap) {
        assert!(report.ok && report.bindings == 130, "{report:#?}");
    }
}

#[test]
fn orders_whose_slots_are_reused_during_the_check_are_found_and_cannot_be_withheld() {
    let zones = Zones::start(2);
    let _relayer = zones.relayer();
    zones.wait_idle();
    for withholds in [false, true] {
        // Just after the mirrors are proven, the ring of 64 slots goes round three times.
        let mut rounds: Vec<Vec<_>> =
            (0..6).map(|_| (0..30).map(|_| zones.order(0, 1, 1)).collect()).collect();
        let (business, client) = (zones.business.clone(), zones.pair.financial_client());
        let slow = proxy(&zones.business, move |path, node| {
            let mut response = node.get(path).unwrap();
            while let Some(orders) = rounds.pop_if(|_| path.contains("wallet_states")) {
                submit(&business, &orders);
                kanjo_harness::wait("delivery", || {
                    business.backlog(client, None).unwrap().client.in_flight == 0
                });
            }
            if withholds && path.contains("/versions") {
                let mut page: kanjo_api::relay::SlotVersions =
                    kanjo_types::codec::from_bytes(&response).unwrap();
                page.records.remove(page.records.len() / 2);
                response = kanjo_types::codec::to_bytes(&page);
            }
            response
        });
        match zones.check_at(&slow) {
            Ok(report) if !withholds => {
                assert!(report.ok, "{report:#?}");
                assert_eq!(terms(&zones, &report, 1).unwrap()[3], 180);
            }
            Err(CheckError::Untrusted { .. }) if withholds => {}
            other => panic!("{other:#?}"),
        }
    }
}

#[test]
fn a_node_that_alters_omits_or_replays_proofs_fails_the_check() {
    let zones = Zones::start(2);
    zones.relay_all();
    let altered = proxy(&zones.business, |path, node| {
        String::from_utf8(node.get(path).unwrap())
            .unwrap()
            .replace("\"1000000\"", "\"1000001\"")
            .into()
    });
    assert!(matches!(zones.check_at(&altered), Err(CheckError::Proof { .. })));
    // A valid proof, but without the last range.
    let short = proxy(&zones.business, |path, node| {
        node.get(path.rsplit_once(',').map_or(path, |it| it.0)).unwrap()
    });
    assert!(matches!(zones.check_at(&short), Err(CheckError::Untrusted { .. })));
    let mut cache = BTreeMap::new();
    let replaying = proxy(&zones.business, move |path, node| {
        cache.entry(path.to_owned()).or_insert_with(|| node.get(path).unwrap()).clone()
    });
    assert!(zones.check_at(&replaying).unwrap().ok);
    submit(&zones.business, &[zones.order(0, 1, 5)]);
    zones.relay_all();
    assert!(matches!(zones.check_at(&replaying), Err(CheckError::Untrusted { .. })));
}

#[test]
fn a_business_zone_that_rewrites_its_history_is_reported_by_binding() {
    let mut zones = Zones::start(4);
    zones.relay_all();
    let (_process, fork) = zones.fork();
    submit(&zones.business, &[zones.order(0, 1, 5)]);
    let customer = &zones.customers[2];
    let recall = zones.pair.recall(DEPOSIT_TOKEN, customer.user, None);
    submit(&zones.financial, &[customer.sign(vec![recall]).unwrap()]);
    zones.relay_all();
    zones.grow(&fork, zones.heights()[1] + 1);
    let report = zones.check_at(&fork).unwrap();
    let of =
        |it: &Customer| report.differences.iter().find(|found| found.owner == it.user)?.discrepancy;
    let (unexplained, lost) = (Some(Discrepancy::Unexplained), Some(Discrepancy::SyncLost));
    assert_eq!(
        zones.customers.iter().map(of).collect::<Vec<_>>(),
        [unexplained, unexplained, lost, None]
    );
    assert!(!report.ok);
}
