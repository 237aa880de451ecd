//! Frozen and suspended banks, and the wind-down of a netting, on a real ledger node.

use crate::banks::NAMES;
use crate::rounds::{EUR, Network, balance, done, ended, on_ledger, owe, until};
use kanjo_terminal::control::{Request, Response};
use kanjo_types::money::{ActionRequest, AdminAction, Direction, FreezeTarget, Reason};
use kanjo_types::{Amount, Operation};

fn reason() -> Reason {
    Reason { code: "COURT_ORDER".to_owned(), reference: String::new() }
}

fn freeze(target: FreezeTarget) -> Operation {
    let direction = Direction::Both;
    let action = AdminAction::Freeze { token: EUR, target, direction, until_ms: None };
    let request = Box::new(ActionRequest { action, reason: reason(), expires_ms: 0 });
    Operation::Action { request, evidence: Vec::new() }
}

/// Pays in 500 for Asa and Botan, and lets each owe the next bank.
async fn funded() -> Network {
    let network = Network::start().await;
    for name in ["Asa", "Botan"] {
        done(&network.banks, name, &Request::PayIn(500, false));
    }
    owe(&network.banks, &[("Asa", "Botan", 400), ("Botan", "Cha", 100)]).await;
    network
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_bank_is_told_why_it_is_excluded_and_is_paid_by_a_wind_down() {
    let network = funded().await;
    let banks = &network.banks;
    network.as_issuer(freeze(FreezeTarget::Wallet(network.wallets[0])));
    let refused = banks.request("Asa", &Request::OpenRound);
    assert!(matches!(&refused, Response::Refused(why) if why.contains("frozen")), "{refused:?}");
    done(banks, "Botan", &Request::OpenRound);
    ended(banks, "Cha", 1, "settled 1 debt between banks; participant 1 was excluded").await;
    let exclusion = || on_ledger(banks, "Asa").exclusion.unwrap_or_default();
    until("Asa knows why", || exclusion().contains("source_frozen")).await;
    let has = |name| on_ledger(banks, name).balance;
    until("the round settles", || NAMES.map(has) == [500, 400, 100]).await;

    network.as_issuer(Operation::WindDownNetting { netting: on_ledger(banks, "Asa").netting });
    until("all accounts are closed", || NAMES.map(has) == [0; 3]).await;
    assert_eq!(network.wallets.map(|it| balance(&network.client, it)), [1_000, 900, 1_100]);
    assert_eq!(banks.status("Asa").0, -400, "the unsettled obligation is still owed");
    assert!(matches!(banks.owe("Botan", "Cha", 1, "late"), Response::Refused(_)));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_others_settle_without_a_bank_that_is_suspended_during_the_round() {
    let mut network = funded().await;
    network.running.pop().expect("Cha").stop().await;
    let asa = on_ledger(&network.banks, "Asa");
    done(&network.banks, "Asa", &Request::OpenRound);
    network.as_issuer(Operation::SuspendUser { user: asa.user, reason: reason() });
    network.running.push(network.banks.run("Cha").await);
    let banks = &network.banks;
    ended(banks, "Botan", 1, "settled 1 debt between banks; participant 1 was excluded").await;
    let exclusion = || on_ledger(banks, "Asa").exclusion.unwrap_or_default();
    until("Asa knows why", || exclusion().contains("suspended")).await;

    network.as_issuer(Operation::WindDownNetting { netting: asa.netting });
    let error = || on_ledger(banks, "Asa").error.unwrap_or_default();
    until("Asa cannot sign", || error().contains("--blinding")).await;
    let paid = || network.wallets.map(|it| balance(&network.client, it));
    until("the others are paid", || paid() == [500, 900, 1_100]).await;
    let (netting, amount) = (asa.netting, Amount(500));
    network.as_issuer(Operation::CloseNettingAccount {
        netting,
        member: 0,
        amount,
        blinding: None,
    });
    assert_eq!(paid(), [1_000, 900, 1_100]);
    until("Asa has seen it", || on_ledger(banks, "Asa").balance == 0).await;
}
