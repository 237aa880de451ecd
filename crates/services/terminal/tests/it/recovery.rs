//! Terminals that lose their journal or are restored from a backup, on a real ledger node.

use crate::banks::{Banks, NAMES};
use crate::rounds::{Network, balance, done, ended, on_ledger, owe, until};
use kanjo_netting::Party;
use kanjo_terminal::config::secret;
use kanjo_terminal::control::{Request, Response};
use kanjo_terminal::ledger::LedgerClient;
use kanjo_terminal::state_machine::BalanceChange;
use kanjo_testing::copy_dir;
use std::fs;
use std::sync::Arc;

fn amounts(banks: &Banks, name: &str) -> Vec<(u64, Option<u64>)> {
    let mut all: Vec<_> = banks.list(name).iter().map(|it| (it.amount, it.settled_in)).collect();
    all.sort_unstable();
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_does_not_send_its_queued_instructions_again() {
    let banks = Banks::new();
    let (journal, backup) = (banks.path("Asa").join("journal"), banks.path("backup"));
    let asa = banks.run("Asa").await;
    assert_eq!(banks.owe("Asa", "Botan", 1, "queued in the backup"), Response::Done(1));
    asa.stop().await;
    copy_dir(&journal, &backup);
    let (asa, botan) = (banks.run("Asa").await, banks.run("Botan").await);
    assert_eq!(banks.owe("Asa", "Botan", 2, "lost"), Response::Done(1));
    assert_eq!(banks.owe("Asa", "Botan", 4, "reused"), Response::Done(1));
    banks.wait_until_signed("Asa").await;
    asa.stop().await;
    botan.stop().await;
    fs::remove_dir_all(&journal).expect("removed");
    copy_dir(&backup, &journal);

    // While Botan is offline, Asa cannot tell which of these it has sent.
    let asa = banks.run("Asa").await;
    for (amount, reference) in [(2, "lost"), (40, "reused"), (8, "new")] {
        assert_eq!(banks.owe("Asa", "Botan", amount, reference), Response::Done(1));
    }
    assert!(!banks.status("Asa").1[0].reconciled);
    let botan = banks.run("Botan").await;
    banks.wait_until_signed("Asa").await;
    asa.stop().await;
    let asa = banks.run("Asa").await;
    assert_eq!((banks.status("Asa").0, banks.status("Botan").0), (-15, 15));
    assert_eq!(banks.status("Asa").1[0].dropped, ["reused"]);
    assert!(matches!(banks.owe("Asa", "Botan", 2, "lost"), Response::Refused(_)));
    drop((asa, botan));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bank_with_only_its_key_withdraws_alone_and_settles_again_with_the_others() {
    let mut network = Network::start().await;
    let banks = &network.banks;
    let has = |name| on_ledger(banks, name).balance;
    done(banks, "Asa", &Request::PayIn(500, false));
    owe(banks, &[("Asa", "Botan", 100), ("Botan", "Asa", 30), ("Asa", "Cha", 7)]).await;
    done(banks, "Cha", &Request::OpenRound);
    until("the round settles", || NAMES.map(has) == [423, 70, 7]).await;
    owe(banks, &[("Asa", "Botan", 20), ("Cha", "Asa", 5)]).await;
    let before = amounts(banks, "Asa");
    for one in network.running.drain(..) {
        one.stop().await;
    }
    fs::remove_dir_all(banks.path("Asa").join("journal")).expect("removed");

    network.running.push(banks.run("Asa").await);
    until("Asa has read the ledger", || on_ledger(banks, "Asa").rounds == Some(1)).await;
    done(banks, "Asa", &Request::PayOut(400, false));
    assert_eq!(balance(&network.client, network.wallets[0]), 900);
    assert!(banks.status("Asa").1.iter().all(|other| !other.reconciled));

    // A node that has pruned its history still has the current rows, which suffice.
    let key = secret(&banks.path("Asa")).and_then(|secret| secret.signing()).expect("its key");
    let (config, roster) = (banks.all.ledger.expect("set"), Arc::new(banks.all.roster()));
    let ledger = LedgerClient::new(network.client.clone(), config, key, Party(0), roster);
    let account = loop {
        if let Some(account) = ledger.snapshot(&ledger.newest().expect("read")).expect("read") {
            break Box::new(account);
        }
    };
    let mut state = banks.state_machine("Asa");
    state.apply_ledger_changes(1, vec![BalanceChange::Snapshot(account)]).expect("its own");
    assert_eq!(state.terminal().balance(), 23);
    assert!(state.terminal().chain((Party(1), Party(0))).is_some_and(|chain| chain.is_behind()));

    for name in ["Botan", "Cha"] {
        network.running.push(banks.run(name).await);
    }
    owe(banks, &[("Asa", "Botan", 3), ("Asa", "Cha", 1)]).await;
    assert_eq!(amounts(banks, "Asa"), [&[(1, None), (3, None)], before.as_slice()].concat());
    until("round 1 is over", || banks.request("Asa", &Request::OpenRound) == Response::Done(1))
        .await;
    ended(banks, "Asa", 2, "settled 3 debts").await;
    until("the round settles", || NAMES.map(has) == [4, 93, 3]).await;
}
