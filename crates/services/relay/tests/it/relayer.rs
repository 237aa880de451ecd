//! The relayer: racing, restarts, idleness, expiry, misbehaviour, and its command line.

use crate::fixture::{CHARGE, FEE, Zones, submit};
use kanjo_client::{ClientAuth, Limits, ServiceClient};
use kanjo_harness::{RunningProcess, wait};
use kanjo_lab::zone_network::DEPOSIT_TOKEN;
use kanjo_relay::Relayer;
use kanjo_types::Amount;
use kanjo_types::zone::client::TRUSTING_PERIOD_MS;
use std::time::Duration;

/// Waits until neither ledger makes a block for longer than the first retries take.
fn wait_for_silence(zones: &Zones) {
    wait("the ledgers are idle", || {
        let before = zones.heights();
        std::thread::sleep(Duration::from_millis(1_200));
        zones.heights() == before
    });
}

fn has_problem(relayer: &Relayer, code: &str) -> bool {
    relayer.status().problems.iter().any(|problem| problem.code == code)
}

#[test]
fn two_relayers_settle_each_order_once_across_restarts_and_then_make_no_blocks() {
    let mut zones = Zones::start(3);
    zones.relay_all();
    // The relayers find these at their start: some are settled already, and some are not.
    submit(&zones.business, &[zones.order(0, 1, 100), zones.order(0, 1, 100)]);
    zones.settle_only();
    submit(&zones.business, &(0..600).map(|_| zones.order(0, 1, 100)).collect::<Vec<_>>());
    let relayers = [zones.relayer(), zones.relayer()];
    zones.network.kill("financial").unwrap();
    submit(&zones.business, &[zones.order(0, 1, 100)]);
    wait("the outage is reported", || has_problem(&relayers[0], "unreachable"));
    zones.network.restart("financial").unwrap();
    zones.network.restart("retail").unwrap();
    let customer = &zones.customers[2];
    let recall = zones.pair.recall(DEPOSIT_TOKEN, customer.user, Some(Amount(7)));
    submit(&zones.financial, &[customer.sign(vec![recall]).unwrap()]);
    zones.wait_idle();
    let balances = [0, 1, 2].map(|customer| zones.zone_balance(customer));
    assert_eq!(balances, [CHARGE - 603 * (100 + FEE), CHARGE + 603 * 100, CHARGE - 7]);
    assert_eq!(zones.check().differences, []);
    wait_for_silence(&zones);
    wait("both are ready", || relayers.iter().all(|relayer| relayer.status().ready));
}

#[test]
fn a_client_of_an_idle_ledger_is_refreshed_before_it_expires() {
    let zones = Zones::start(0);
    let _relayer = zones.relayer();
    zones.revive(12_000);
    let [revived, _] = zones.backlogs();
    wait("the client has a later header", || {
        let [bank, _] = zones.backlogs();
        bank.client.updated_ms > revived.client.updated_ms + 1_000
    });
}

#[test]
fn a_fork_freezes_the_client_and_a_revival_resumes_the_orders() {
    let mut zones = Zones::start(2);
    zones.relay_all();
    let (_process, fork) = zones.fork();
    submit(&zones.business, &[zones.order(0, 1, 5)]);
    zones.relay_all();
    zones.grow(&fork, zones.heights()[1] + 10);
    let witness = zones.relayer_at(&format!("{},{}", zones.retail().url(), fork.url()));
    wait("the client is frozen", || has_problem(&witness, "zone_frozen"));
    assert!(has_problem(&witness, "misbehaviour"), "{:?}", witness.status());
    drop(witness);

    let relayer = zones.relayer();
    submit(&zones.business, &[zones.order(0, 1, 5)]);
    wait("the order was tried", || relayer.status().directions[1].in_flight == 1);
    wait_for_silence(&zones);
    assert_eq!(zones.zone_balance(1), CHARGE + 5);
    // The order's block is now at the trusted height, so the relayer must make a newer one.
    zones.revive(TRUSTING_PERIOD_MS);
    zones.wait_idle();
    assert_eq!(zones.zone_balance(1), CHARGE + 10);
}

#[test]
fn a_header_that_another_relayer_took_from_a_fork_is_contradicted() {
    let mut zones = Zones::start(0);
    let (_process, fork) = zones.fork();
    let relayer = zones.relayer();
    let height = zones.heights()[1] + 3;
    zones.grow(&fork, height);
    let client = zones.pair.financial_client();
    let forged = fork.packet_evidence(client, 0, kanjo_client::EvidenceOf::Header).unwrap();
    let update = kanjo_relay::planner::relay(zones.pair.business_client(), &forged);
    zones.network.submit(&zones.network.financial, &["operator"], vec![update]).unwrap();
    wait("the client is known to be ahead", || has_problem(&relayer, "client_ahead"));
    zones.grow(&zones.business, height);
    wait("the client is frozen", || zones.backlogs()[0].client.frozen_height == Some(height));
}

#[test]
fn a_zone_that_has_lost_blocks_and_made_others_is_frozen_before_its_client_is_updated() {
    let mut zones = Zones::start(0);
    let (_process, lost) = zones.fork();
    let height = zones.heights()[1] + 2;
    zones.grow(&lost, height);
    let client = zones.pair.financial_client();
    let header = lost.packet_evidence(client, 0, kanjo_client::EvidenceOf::Header).unwrap();
    let update = kanjo_relay::planner::relay(zones.pair.business_client(), &header);
    zones.network.submit(&zones.network.financial, &["operator"], vec![update]).unwrap();
    zones.grow(&zones.business, height + 2);
    let _relayer = zones.relayer();
    assert_eq!(zones.backlogs()[0].client.frozen_height, Some(height));
}

#[test]
fn the_command_says_what_is_wrong_and_needs_only_a_credential_for_its_zone() {
    let zones = Zones::with(2, |plan| plan.business_zones = 2);
    let (harness, data) = (&zones.harness, zones.dir.path().join("financial"));
    let key = |name: &str, rights: &str| {
        let (data, file) = (data.display(), data.join(name).display().to_string());
        let create = format!("api-key create {name} --data {data} --out {file} {rights}");
        harness.run(&create.split(' ').collect::<Vec<_>>());
        format!("--api-key-file {file}")
    };
    let relay = |options: &str| {
        let mut command = harness.command(&["relay", "--stop-with-stdin", "--as", "relayer"]);
        command.args(options.split(' '));
        command
    };
    let assert_refused = |options: &str, code: &str| {
        let output = relay(options).stdin(std::process::Stdio::null()).output().unwrap();
        let json: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(json["error"]["code"], code, "{options}: {json}");
    };
    let (usual, mixed) = ("--node financial --peer retail", zones.network.financial.url());
    assert_refused("--node retail --peer retail", "wrong_chain");
    assert_refused(
        &format!("--node {mixed},{} --peer energy", zones.retail().url()),
        "wrong_chain",
    );
    assert_refused("--node retail --peer energy", "unknown_zone");
    assert_refused(&format!("{usual} --key alice"), "bad_account");
    let stranger = zones.customers[0].user;
    assert_refused(&format!("{usual} --peer-as {stranger} --peer-key relayer"), "bad_account");
    for (name, rights) in
        [("reader", "read-own --zone retail"), ("other", "submit,read-own --zone energy")]
    {
        assert_refused(
            &format!("{usual} {}", key(name, &format!("--scope {rights}"))),
            "forbidden",
        );
    }

    let credential = key("retail", "--scope submit,read-own --zone retail");
    let relayer = RunningProcess::start(relay(&format!("{usual} {credential}")));
    let api = relayer.process.api().unwrap();
    wait("the syncs are acknowledged", || {
        harness.try_cli_at("retail", &["relay", "status", api]).1["directions"][0]["acknowledgements"]
            == 2
    });
    let monitor = ServiceClient::new(api, Limits::default(), &ClientAuth::default()).unwrap();
    let metrics = String::from_utf8(monitor.get("/metrics").unwrap()).unwrap();
    assert!(
        metrics.contains("kanjo_relay_packets_total{from=\"financial\",to=\"retail\"} 2"),
        "{metrics}"
    );
    assert_eq!(monitor.get("/health/ready").unwrap(), b"ready\n");
    let (bank, retail) = (zones.network.financial.genesis_file(), zones.retail().genesis_file());
    let (bank, retail) = (bank.display(), retail.display());
    let check = format!("zone check {usual} --genesis {bank} --peer-genesis {retail} {credential}");
    assert_eq!(harness.run(&check.split(' ').collect::<Vec<_>>())["bindings"], 2);
    relayer.stop();
}
