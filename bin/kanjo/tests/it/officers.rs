//! A bank's officers and its link, with credentials that read only the bank's own token.

use crate::accounting::assert_prints;
use crate::bank_rig::{Part, Rig};
use crate::money::{Fixture, id};
use kanjo_harness::RunningProcess;

/// Starts the bank north, whose reversals ann and ben approve together, and the bank south. Returns
/// alice's payment to the shop, the shop's to the mule, and alice's to bob at south.
fn start() -> (Fixture, [String; 3]) {
    let fixture = Fixture::with(&["north", "south", "ann", "ben", "alice", "shop", "mule", "bob"]);
    for line in [
        "token create NJPY --name North --decimals 0 --issuer north --as operator --charter regulated \
         --reversible 7d --clawback follow --credit",
        "token create SJPY --name South --decimals 0 --issuer south --as operator --charter regulated",
        "token create CASH --name Cash --decimals 0 --issuer operator --charter none",
        "token role set NJPY reverser=ann,ben:2",
        "interbank agree NJPY SJPY --limit 500 --mode netting --settlement-token CASH --wallet north",
        "interbank agree SJPY NJPY --limit 500 --mode netting --settlement-token CASH --wallet south",
        "wallet bank bob SJPY",
        "token issue NJPY alice 1000",
    ] {
        fixture.run_ok(line);
    }
    let payments = ["alice shop 700", "shop mule 700", "alice bob 100"]
        .map(|it| id(&fixture.json(&format!("pay {it} --token NJPY"))["sent"], "id").to_owned());
    for user in ["north", "south", "ann", "ben"] {
        let rights = format!("--scope submit,read-own --user {user}");
        fixture.run_ok(&format!("api-key create {user} --data ledger {rights} --out {user}.key"));
    }
    (fixture, payments)
}

#[test]
fn officers_reverse_freeze_seize_and_keep_the_books_without_reading_another_bank() {
    let (fixture, [paid, passed_on, abroad]) = start();
    let by = |user: &str, line: &str| format!("{line} --api-key-file {user}.key");
    let balance = |wallet: &str| {
        let shown = fixture.json(&by("ann", &format!("balance {wallet} --token NJPY")));
        shown["balances"][0]["balance_minor"].clone()
    };
    // Each of the two reversers has a credential only for itself.
    let decide = |line: &str| {
        let proposed = fixture.json(&by("ben", &format!("{line} --token NJPY --reason FRAUD")));
        assert_eq!(proposed["status"], "proposed");
        let action = id(&proposed, "action");
        let shown = fixture.run_ok(&by("ann", &format!("action show {action}")));
        assert!(!shown.contains("cannot be read"), "{shown}");
        assert_eq!(fixture.json(&by("ann", &format!("action approve {action}")))["status"], "done");
    };
    decide(&format!("reverse {paid} --follow {passed_on} --amount 600"));
    assert_eq!([balance("alice"), balance("mule")], ["800", "100"]);
    decide(&format!("seize mule alice 40 --payment {paid}-0"));
    assert_eq!(balance("alice"), "840");
    fixture.run_ok(&by("ann", &format!("proof reversal {paid} --token NJPY --out reversal.proof")));

    fixture.refused(
        &by("ann", &format!("reverse {abroad} --token NJPY --reason FRAUD")),
        "not_reversible",
    );
    fixture.refused(
        &by("south", &format!("reverse {paid} --token NJPY --reason FRAUD")),
        "unknown_transaction",
    );
    let reverse = by("south", &format!("reverse {abroad}-1 --token SJPY --reason FRAUD"));
    assert_prints(&fixture, &reverse, &["100 SJPY recovered from bob"]);
    assert_eq!(balance("alice"), "940");

    for (line, expected) in [
        ("freeze mule --token NJPY --reason FRAUD", "Frozen"),
        ("freeze list NJPY", "FRAUD"),
        ("unfreeze mule --token NJPY", "No longer frozen"),
        ("terms set alice --token NJPY --credit 70", "credit 70"),
        ("terms set alice --token NJPY --credit 60 --draft terms.json", "draft written"),
        ("terms set shop --token NJPY --credit 5", "credit 5"),
        ("terms show alice --token NJPY", "70 NJPY"),
        ("tx sign terms.json --key north", ""),
        ("tx submit terms.json", ""),
        ("terms list NJPY", "credit 60"),
        ("statement alice --token NJPY --unverified", "940"),
        ("payment list --token NJPY", "mule"),
        ("books open --token NJPY --time-zone Asia/Tokyo", ""),
        ("trial-balance --token NJPY", "1,000"),
        ("book alice shop 5 --token NJPY --reason CORRECTION", "the wallet's owner"),
    ] {
        assert_prints(&fixture, &by("north", line), &[expected]);
    }
    for (line, code) in [
        ("balance bob --token SJPY", "unknown_wallet"),
        ("balance alice", "unknown_wallet"),
        ("payment list --token SJPY", "forbidden"),
        ("trial-balance --token SJPY", "forbidden"),
    ] {
        fixture.refused(&by("north", line), code);
    }
}

#[test]
fn the_bank_link_works_with_a_credential_for_its_issuer_and_its_companies() {
    let mut rig = Rig::start("");
    rig.kill(Part::Link);
    rig.ok("api-key create link --data ledger --scope submit,read-own --user bank --user asa --user cha --out node.key");
    let address = rig.url(Part::Link).replace("http://", "");
    let serve = format!("bank serve --data link --api-key-file node.key --json --listen {address}");
    let _link = RunningProcess::start(rig.command(&serve));
    for (person, line) in [("aiko", "issue 9000"), ("aiko", "redeem 2000"), ("ops", "reconcile")] {
        let (code, json) = rig.bank(person, line);
        assert_eq!(code, 0, "{line}: {json}");
    }
    let balance = rig.ok("balance asa --token DJPY --api-key-file node.key");
    assert_eq!(balance["balances"][0]["balance_minor"], "7000");
    let statement =
        rig.command("bank statement --format camt.053 --api-key-file aiko.key").output();
    assert_eq!(String::from_utf8(statement.unwrap().stdout).unwrap().matches("<Ntry>").count(), 2);
}
