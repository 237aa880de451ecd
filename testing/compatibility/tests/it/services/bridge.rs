//! A bridge's signer and relayer, with the foreign chain as the release left it.

use super::{api, cents, fixtures, start_ledger};
use kanjo_compatibility::{Fixture, assert_contains, entries, fixtures_dir, name_of};
use kanjo_harness::{RunningProcess, wait};
use serde_json::json;
use std::path::PathBuf;
use std::process::Command;

/// Returns the directory of the native anvil. npm's launcher would leave it running after a kill.
pub fn anvil_dir() -> PathBuf {
    let packages = entries(&fixtures_dir().join("../../contracts/node_modules/@foundry-rs"));
    let native = packages.into_iter().find(|package| name_of(package).starts_with("anvil-"));
    native.expect("anvil is installed; 'cargo xtask tools' does that").join("bin")
}

/// Starts the foreign chain, and directs all later commands to it.
fn start_anvil(fixture: &mut Fixture) -> RunningProcess {
    let mut command = Command::new(anvil_dir().join("anvil"));
    command.args(["--host=127.0.0.1", "--port=0", "--slots-in-an-epoch=1", "--block-time=0.5"]);
    command.args(["--mixed-mining", "--load-state"]).arg(fixture.path("anvil.json"));
    let anvil = RunningProcess::spawn(command);
    let line = anvil.lines_until("Listening on ").pop().unwrap();
    fixture.set_env("KANJO_FOREIGN_RPC", &line.replace("Listening on ", "http://"));
    anvil
}

#[test]
fn the_bridge_repeats_no_transfer_and_carries_new_ones() {
    for mut fixture in fixtures() {
        let _node = start_ledger(&mut fixture, "");
        let _anvil = start_anvil(&mut fixture);
        fixture.assert_recorded_commands("bridge");
        let before = cents(&fixture, "acme", "USD");
        let files = "--key signer --genesis ledgers/dollars/node/genesis.json --data signer";
        let signer = fixture.serve(&format!("bridge sign anvil {files} --listen 127.0.0.1:0"));
        let attester = format!("--signer {}=signer/relayer.key", api(&signer));
        let _relayer =
            fixture.serve(&format!("bridge relay anvil --as relayer --foreign-key gas {attester}"));

        let holder = fixture.cli("contract address --key holder")["address"].take();
        fixture.cli(&format!("bridge send anvil acme {} 50 --token USD", holder.as_str().unwrap()));
        fixture.cli("bridge deposit anvil acme 20 --token USD --foreign-key holder");
        wait("both transfers are finished", || {
            let counters = fixture.cli("bridge show anvil")["bridge"]["counters"].take();
            counters["finished"] == 2 && counters["received"] == 2
        });
        // The payment into the escrow has a fee of 10 cents.
        assert_eq!(cents(&fixture, "acme", "USD"), before - 5_010 + 2_000);
        let backed =
            json!({ "tokens": [{ "escrow_minor": "33000", "circulating_minor": "33000" }] });
        assert_contains(&fixture.cli("bridge check anvil"), &backed, "the check");
    }
}
