//! Two netting terminals. East still owes West 250 dollars.

use super::{assert_refused, fixtures, start_ledger};
use kanjo_compatibility::listen_when_free;
use kanjo_harness::wait;

/// The host of both terminals, as their arrangement names it.
const HOST: &str = "127.70.2.3";
const BANKS: [&str; 2] = ["east", "west"];

#[test]
fn the_terminals_keep_their_obligations_and_settle_the_open_one_once() {
    for mut fixture in fixtures() {
        let _reservation = listen_when_free(&format!("{HOST}:8400"));
        let _node = start_ledger(&mut fixture, "");
        let _terminals = BANKS.map(|bank| fixture.serve(&format!("terminal run --data {bank}")));
        let status = |bank: &str| fixture.cli(&format!("terminal status --data {bank}"));
        for bank in BANKS {
            wait("the terminal has reached the ledger and the other bank", || {
                let status = status(bank);
                let other = &status["counterparties"][0];
                let is_reconciled = other["connected"] == true && other["reconciled"] == true;
                is_reconciled && status["ledger"]["rounds"] == 1
            });
        }
        fixture.assert_recorded_commands("terminals");
        let repeat = fixture.try_cli("terminal owe --data east West 1500 --reference INV-1");
        assert_refused(repeat, "already used");

        fixture.cli("terminal net --data east");
        for (bank, balance) in BANKS.into_iter().zip(["365000", "135000"]) {
            wait("the second round is settled", || {
                let status = status(bank);
                status["ledger"]["rounds"] == 2 && status["position_minor"] == "0"
            });
            assert_eq!(status(bank)["ledger"]["balance_minor"], balance);
        }
    }
}
