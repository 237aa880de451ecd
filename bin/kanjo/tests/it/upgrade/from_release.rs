//! The upgrade of a running cluster from the programs of release 0.1.0 to this build.

use super::{NAMES, Site, assert_lacks_protocol, pay_in_format};
use kanjo_harness::load::Load;
use kanjo_harness::wait;
use kanjo_types::protocol::{FIRST, NEWEST};
use serde_json::Value;
use std::sync::atomic::Ordering;

/// Runs a command with the program of release 0.1.0, and asserts that it succeeds.
fn released(site: &Site, args: &[&str]) -> Value {
    let command = site.harness.command_to(&site.harness.apis.join(","), args);
    let output = site.by("old", &command).output().unwrap();
    assert!(output.status.success(), "{args:?}: {output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Upgrades as an operator would, whose own machine still has release 0.1.0.
fn upgrade(site: &Site, args: &[&str]) -> String {
    Site::outcome(site.by("old", &site.command("new", args)))
}

fn wait_for_advice(site: &Site, advice: &str) {
    let activate = format!("kanjo cluster activate {NEWEST}");
    wait(advice, || {
        let status = site.harness.cli(0, &["status"]);
        assert_eq!((&status["genesis_version"], &status["protocol"]), (&8.into(), &FIRST.into()));
        let found = status["protocol_advice"].as_str().unwrap();
        found.contains(advice) && found.ends_with(&activate)
    });
}

fn the_way_back_is_open_until_the_activation(site: &Site, load: &Load) {
    wait_for_advice(site, "upgrade a, b, c");
    assert_eq!(upgrade(site, &["--keep-old"]), "upgraded");
    wait_for_advice(site, "all members support");
    assert!(!pay_in_format(load, NEWEST), "release 0.1.0 could not read that block");
    assert_eq!(upgrade(site, &["--rollback"]), "rolled_back");
    site.assert_runs("old");
    wait_for_advice(site, "upgrade a, b, c");
    // The members are of release 0.1.0 again, and have executed what this build wrote.
    site.harness.assert_identical(0, 3);
}

fn the_newest_version_is_activated(site: &Site, load: &Load) {
    assert_eq!(upgrade(site, &[]), "upgraded");
    site.assert_runs("new");
    wait_for_advice(site, "all members support");
    let all = site.harness.apis.join(",");
    site.harness.cli_at(&all, &["cluster", "activate", &NEWEST.to_string()]);
    assert!(pay_in_format(load, NEWEST));
    wait("nothing is left to activate", || {
        let status = site.harness.cli(0, &["status"]);
        status["protocol"] == NEWEST && status["protocol_advice"].is_null()
    });
}

fn clients_of_the_release_keep_working_and_its_nodes_stop(site: &Site, load: &Load) {
    released(site, &["pay", "operator", "alice", "0.000001", "--token", "VSM"]);
    load.paid.fetch_add(1, Ordering::Relaxed);
    released(site, &["proof", "wallet", "alice", "--out", "after.proof"]);
    for proof in ["before.proof", "after.proof"] {
        let check =
            ["proof", "check", &site.path(proof), "--genesis", &site.path("data/a/genesis.json")];
        released(site, &check);
        site.harness.run(&check);
    }
    site.sh("kill $(cat c.pid); flock c.lock true");
    assert_lacks_protocol(site, "old/kanjo/bin/kanjo node --data data/c", NEWEST);
    site.sh("sh -e restart c");
    wait("it has rejoined", || site.probe(2).ends_with("200"));
}

#[test]
#[ignore = "slow: cargo xtask e2e upgrade"]
fn no_payment_fails_during_the_upgrade_from_the_first_release() {
    let mut site = Site::new();
    site.sh("mkdir -p {old,new}/kanjo/bin/web/assets
        cp $KANJO_RELEASED_BUILD/kanjo{,-sentinel} old/kanjo/bin
        cp $KANJO $SENTINEL new/kanjo/bin
        strip {old,new}/kanjo/bin/kanjo*
        touch {old,new}/kanjo/bin/{kanjo-services,kanjo-sql,web/index.html}
        printf 'protocol 1\nMANIFEST\n' > old/kanjo/MANIFEST
        manifest > new/kanjo/MANIFEST
        $SIGN new $($KANJO --version | cut -d ' ' -f 2)");
    let alice = site.start(&NAMES);
    // The release has made an open cluster, which this build would close. So it first gets a key.
    site.sh("old/kanjo/bin/kanjo api-key create staff --data data --out staff.key \
        --scope submit,read-all,monitor,administer");
    site.harness.api_key_file = Some(site.path("staff.key").into());
    let harness = &site.harness;
    released(&site, &["proof", "wallet", "alice", "--out", "before.proof"]);
    let load = Load::new(harness, &harness.apis.join(","), &alice).with_batch(1);

    std::thread::scope(|scope| {
        let operator = scope.spawn(|| {
            the_way_back_is_open_until_the_activation(&site, &load);
            the_newest_version_is_activated(&site, &load);
            clients_of_the_release_keep_working_and_its_nodes_stop(&site, &load);
        });
        super::pay_until_finished(&load, &operator);
    });
    super::assert_nothing_is_lost(harness, &load);
    let data = harness.dir.join("c").display().to_string();
    assert_eq!(harness.run(&["verify", "--data", &data])["ok"], true);
}
