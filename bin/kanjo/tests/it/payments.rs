//! End-to-end tests of changes to holds, splits, dry runs, payment requests and payee names.

use crate::accounting::assert_prints;
use crate::money::{Fixture, id};
use serde_json::{Value, json};

/// Starts a ledger on which alice has 500 EUR, a token with a fee of 1 %.
fn with_fees(users: &[&str]) -> Fixture {
    let fixture = Fixture::with(users);
    fixture.run_ok(
        "token create EUR --name Euro --decimals 2 --issuer operator --freezable --fee-bp 100 \
         --fee-to operator",
    );
    fixture.run_ok("token issue EUR alice 500");
    fixture
}

/// Asserts what the proof of a command's transaction says, given the further proofs `with`.
#[track_caller]
fn assert_proves(fixture: &Fixture, output: &Value, with: &str, parts: &[&str]) -> String {
    fixture.run_ok(&format!("proof tx {} --out tx.proof", id(&output["sent"], "id")));
    let check = format!("proof check tx.proof --genesis ledger/genesis.json {with}");
    assert_prints(fixture, &check, parts)
}

fn column(rows: &Value, name: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[name].clone()).collect()
}

#[test]
fn a_hold_that_was_captured_in_parts_shows_what_is_left_and_what_was_paid() {
    let fixture = with_fees(&["alice", "shop", "agent"]);
    let create = "hold create alice shop 100 --token EUR --agent agent";
    let hold = id(&fixture.json(&format!("{create} --tolerance 5")), "pending").to_owned();
    let change = |verb: &str, rest: &str| format!("hold {verb} {hold} {rest}");
    fixture.refused(&change("increase", "40 --as agent"), "not_wallet_owner");
    fixture.refused(&change("decrease", "20 --as alice"), "not_agent");
    fixture.refused(&change("extend", "--expires-in 1d"), "invalid_time");
    fixture.usage(&change("capture", "--keep-rest"));
    assert_eq!(
        fixture.json(&change("increase", "40 --as alice --as agent"))["remaining_minor"],
        "14000"
    );
    let before = fixture.json(&change("decrease", "20"));
    let extend = change("extend", "--expires-in 9d --idempotency-key later");
    let [extended, again] = [0, 1].map(|_| fixture.json(&extend)["expires_ms"].as_u64());
    assert!(extended > before["expires_ms"].as_u64() && extended == again);

    let first = fixture.json(&change("capture", "--amount 70 --keep-rest"));
    let open = ["open, 50.00 EUR on hold, 70.00 EUR captured", "0.70 EUR paid", "0.50 EUR held"];
    assert_prints(&fixture, &change("show", ""), &open);
    assert_prints(&fixture, "hold list alice", &["held alice shop 120.00 EUR 50.00 EUR 70.00 EUR"]);
    assert_prints(&fixture, "statement alice --token EUR", &["Pending, not booked: 50.50 held"]);
    fixture.refused(&change("capture", "--amount 55.01"), "exceeds_reserved");
    assert_prints(&fixture, &change("capture", "--amount 55"), &["captured 125.00 EUR in total"]);
    fixture.run_ok(&format!("refund {} 10", id(&first, "payment")));
    assert_prints(&fixture, "hold list --agent agent", &["partly refunded"]);
    fixture.run_ok(&format!("proof record pending_payments {hold} --out hold.proof"));
    assert_proves(&fixture, &first, "--with hold.proof", &["captured 70.00 EUR from alice"]);

    let hold = id(&fixture.json(create), "pending").to_owned();
    let part = fixture.json(&format!("hold capture {hold} --amount 30 --keep-rest"));
    let rest = fixture.json(&format!("hold capture {hold}"));
    let text = assert_proves(&fixture, &rest, "", &["captured 70.00 EUR from alice", "to shop"]);
    assert!(!text.contains("100.00"), "{text}");
    // The versions of a hold say nothing about a transaction that did not write them.
    let path = fixture.dir().join("tx.proof");
    let read = || serde_json::from_slice::<Value>(&std::fs::read(&path).unwrap()).unwrap();
    let mut forged = read();
    fixture.run_ok(&format!("proof tx {} --out tx.proof", id(&part["sent"], "id")));
    forged["related"] = read()["related"].take();
    std::fs::write(&path, forged.to_string()).unwrap();
    let check = "proof check tx.proof --genesis ledger/genesis.json";
    assert_prints(&fixture, check, &["captured all that was left of hold"]);

    let hold = id(&fixture.json(create), "pending").to_owned();
    fixture.run_ok(&format!("hold capture {hold} --amount 30 --keep-rest"));
    let released = ["captured 30.00 EUR, the rest released"];
    assert_prints(&fixture, &format!("hold release {hold}"), &released);
}

#[test]
fn a_split_reports_each_part_with_its_fee_and_can_empty_a_wallet() {
    let fixture = with_fees(&["alice", "shop", "courier"]);
    let split =
        "split alice 200 --token EUR --to courier=2.5% --to operator=10 --to shop=remainder";
    let command = format!("{split} --external-id order-1 --idempotency-key k");
    let [paid, again] = [0, 1].map(|_| fixture.json(&command));
    assert_eq!(column(&paid["parts"], "amount_minor"), json!(["500", "1000", "18500"]));
    assert_eq!(column(&paid["parts"], "fee_minor"), json!(["5", "10", "185"]));
    assert_eq!(paid["parts"], again["parts"]);
    let found = fixture.json("payment list --external-id order-1");
    assert_eq!(found["payments"].as_array().unwrap().len(), 3);
    let limited = "payment list --external-id order-1 --limit 1";
    let limited = fixture.command_at(&fixture.api, limited, false).output().unwrap();
    assert!(String::from_utf8_lossy(&limited.stderr).contains("--limit does not apply"));
    let refund = fixture.json(&format!("refund {} 1", id(&paid["parts"][0], "payment")));
    assert_eq!(refund["from"], paid["parts"][0]["to"]);
    assert_proves(&fixture, &paid, "", &["paid 5.00 EUR from alice", "paid 185.00 EUR from alice"]);
    let shown = format!("tx show {}", id(&paid["sent"], "id"));
    assert_prints(&fixture, &shown, &["partly refunded split of 5.00 EUR from alice to courier"]);

    fixture.refused("split alice 10 --token EUR --to shop=33% --to courier=2/3", "invalid_split");
    let all = fixture.json("split alice all --token EUR --to shop=1/3 --to courier=2/3");
    let units = |name| id(&all, name).parse::<u64>().unwrap();
    assert_eq!(
        (units("amount_minor") + units("fee_minor"), &*fixture.balance("alice", "EUR")),
        (29_900, "0")
    );
    assert_proves(&fixture, &all, "", &["the total is not shown: pay ALL the EUR"]);
}

#[test]
fn a_dry_run_needs_no_key_records_nothing_and_says_what_it_skipped() {
    let fixture = with_fees(&["alice", "shop"]);
    let paid = fixture.json("pay alice shop 20 --token EUR");
    let hold = id(&fixture.json("hold create alice shop 20 --token EUR"), "pending").to_owned();
    let request = fixture.json("request create shop 20 --token EUR");
    fixture.run_ok("tx draft alice shop 20 --token EUR --out open.json");
    fixture.run_ok("tx draft alice shop 20 --token EUR --out done.json");
    fixture.run_ok("tx sign done.json --key alice");
    fixture.run_ok("tx submit done.json");
    fixture.run_ok("user create frozen --key shop --number 1 --with-wallet");
    fixture.run_ok("freeze frozen --token EUR --reason FRAUD");
    let height = fixture.json("status")["height"].clone();
    std::fs::remove_dir_all(fixture.dir().join("ledger/home/keys")).unwrap();

    for (command, movement) in [
        ("pay alice shop 20 --token EUR".to_owned(), "payment alice shop 20.00 EUR 0.20 EUR"),
        ("tx submit open.json".to_owned(), "payment alice shop 20.00 EUR 0.20 EUR"),
        ("split alice 20 --token EUR --to shop=1/1".to_owned(), "split alice shop 20.00 EUR 0.20"),
        (format!("request pay {} --from alice", id(&request, "request")), "20.00 EUR 0.20 EUR"),
        (format!("refund {} 5", id(&paid["sent"], "id")), "refund shop alice 5.00 EUR"),
        ("hold create alice shop 9 --token EUR".to_owned(), "hold alice shop 9.00 EUR 0.09 EUR"),
        (format!("hold increase {hold} 10"), "hold alice shop 10.00 EUR 0.10 EUR"),
        (format!("hold decrease {hold} 10"), "release alice alice 10.10 EUR"),
        (format!("hold extend {hold} --expires-in 9d"), ""),
        (format!("hold capture {hold}"), "capture alice shop 20.00 EUR 0.20 EUR"),
        (format!("hold release {hold}"), "release alice alice 20.20 EUR"),
        ("token issue EUR shop 7".to_owned(), "issue shop 7.00 EUR"),
    ] {
        let command = format!("{command} --dry-run");
        let text = assert_prints(&fixture, &command, &["it would succeed", movement]);
        assert!(!text.contains("skipped"), "{text}");
    }
    fixture.refused("pay alice shop 900 --token EUR --dry-run", "insufficient_funds");
    fixture.refused("pay alice shop 20 --token EUR --max-fee 0.19 --dry-run", "fee_too_high");
    fixture.refused("tx submit done.json --dry-run", "already_recorded");
    fixture.usage("token issue EUR shop 7 --reason SUPPLY --dry-run");
    fixture.usage("pay alice shop 1 --token EUR --idempotency-key k --dry-run");
    let to_frozen = "pay alice frozen 1 --token EUR --dry-run";
    fixture.refused(to_frozen, "wallet_unavailable");
    assert_eq!(fixture.json("status")["height"], height);

    fixture.run_ok("api-key create app --data ledger --scope submit,read-own --user alice --out k");
    let restricted = format!("{to_frozen} --api-key-file k");
    assert_prints(&fixture, &restricted, &["it would succeed", "were skipped"]);
}

#[test]
fn a_request_is_paid_once_on_its_own_terms_by_a_payer_who_reads_only_its_own_wallet() {
    let fixture = with_fees(&["alice"]);
    fixture.run_ok("key new shop --no-passphrase");
    fixture.run_ok("user create shop --key shop --with-wallet --payee-name \"Shop Ltd\"");
    let create = |more: &str| {
        let created = fixture.json(&format!("request create shop 20 --token EUR {more}"));
        id(&created, "request").to_owned()
    };
    let pay = |request: &str| format!("request pay {request} --from alice");
    let (cancelled, expired) = (create(""), create("--expires-in 3s"));
    let [request, again] = [0, 1].map(|_| create("--external-id invoice-7 --idempotency-key k"));
    assert_eq!(request, again);
    fixture.run_ok(&format!("request cancel {cancelled}"));
    fixture.refused(&pay(&cancelled), "payment_request_cancelled");
    let other_amount = format!("{} --amount 2 --token EUR", pay(&request));
    fixture.refused(&other_amount, "payment_request_mismatch");
    let paid = fixture.json(&format!("{} --max-fee 0.20 --external-id mine", pay(&request)));
    assert_eq!([&paid["fee_minor"], &paid["payee_name"]["name"]], ["20", "Shop Ltd"]);
    fixture.refused(&pay(&request), "payment_request_paid");
    assert_proves(&fixture, &paid, "", &["paid 20.00 EUR from alice", "for request kjr1"]);
    fixture.run_ok(&format!("refund {}", id(&paid["sent"], "id")));
    assert_prints(&fixture, &format!("request show {request}"), &["status paid", ": refunded"]);
    fixture.wait_for(&format!("request show {expired}"), |it| it["status"] == "expired");
    fixture.refused(&pay(&expired), "payment_request_expired");
    assert_prints(&fixture, "request list shop", &["refunded shop 20.00 EUR", "cancelled shop"]);

    let last = create("");
    fixture.run_ok("api-key create app --data ledger --scope submit,read-own --user alice --out k");
    let paid = ["\"Shop Ltd\", attested by operator", "Paid 20.00 EUR from alice to shop"];
    assert_prints(&fixture, &format!("{} --api-key-file k", pay(&last)), &paid);
}

#[test]
fn only_a_valid_name_from_the_sponsor_is_recorded_and_lost_names_are_published_again() {
    let fixture = Fixture::with(&["mallory"]);
    let name = || fixture.json("wallet show shop")["payee_name"].clone();
    fixture.run_ok("key new shop --no-passphrase");
    let create = "user create shop --key shop --with-wallet --payee-name";
    fixture.usage(&format!("{create} \"Shop\u{202e}\""));
    fixture.refused(&format!("{create} Shop --sponsor mallory"), "name_not_attested");
    fixture.run_ok(&format!("{create} Shop"));
    fixture.usage("attribute set shop payee_name \" Shop\"");
    fixture.refused("attribute set shop payee_name Bank --as shop", "name_not_attested");
    fixture.refused("attribute set mallory payee_name Shop", "name_not_attested");
    assert_eq!(name()["name"], "Shop");
    fixture.run_ok("attribute set shop payee_name \"Shop Ltd\"");
    assert_prints(&fixture, "wallet show shop", &["name \"Shop Ltd\", attested by operator"]);

    fixture.run_ok("user quota mallory --set users=5000");
    fixture.run_ok("user create sub --key shop --number 1 --payee-name Sub --sponsor mallory");
    std::fs::remove_dir_all(fixture.dir().join("ledger/payee-names")).unwrap();
    assert_prints(&fixture, "wallet payee-name shop", &["not available"]);
    assert_eq!(fixture.json("attribute publish")["published"], 2);
    assert_eq!(name()["name"], "Shop Ltd");
    fixture.run_ok("attribute erase shop payee_name");
    assert_eq!(name()["status"], "unregistered");
}

/// Starts a ledger with two banks. Alice has 987.65 NUSD at north, which charges a fee, and bob has
/// 543.21 SUSD at south.
fn with_two_banks() -> Fixture {
    let fixture = Fixture::with(&["north", "south", "alice", "bob", "cleo"]);
    for (symbol, bank, options) in [
        ("NUSD", "north", "--reversible 7d --fee-flat 0.10 --fee-to north"),
        ("SUSD", "south", "--reversible 7d"),
        ("CASH", "operator", "--charter none"),
    ] {
        let issuer = format!("--issuer {bank} --as operator {options}");
        fixture.run_ok(&format!("token create {symbol} --name {bank} --decimals 2 {issuer}"));
    }
    for (bank, tokens) in [("north", "NUSD SUSD"), ("south", "SUSD NUSD")] {
        let terms = format!("--mode netting --settlement-token CASH --wallet {bank}");
        fixture.run_ok(&format!("interbank agree {tokens} --limit 500 {terms}"));
    }
    fixture.run_ok("token issue NUSD alice 987.65");
    fixture.run_ok("token issue SUSD bob 543.21");
    fixture
}

/// Checks a proof with a home directory that knows no token.
fn check_as_stranger(fixture: &Fixture, options: &str) -> String {
    let mut command = std::process::Command::new(kanjo_testing::binaries::kanjo());
    command.args("--home none proof check --genesis ledger/genesis.json".split(' '));
    let output = command.args(options.split(' ')).current_dir(fixture.dir()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_proof_of_a_payment_between_banks_names_both_tokens_and_no_balance() {
    let fixture = with_two_banks();
    let path = fixture.dir().join("tx.proof");
    let read = || serde_json::from_slice::<Value>(&std::fs::read(&path).unwrap()).unwrap();
    let payee_symbols = || {
        let checked: Value =
            serde_json::from_str(&check_as_stranger(&fixture, "tx.proof --json")).unwrap();
        column(&checked["movements"], "payee_symbol")
    };
    let paid = fixture.json("pay alice bob 12.50 --token NUSD");
    let both = ["paid 12.50 NUSD from alice", "received as 12.50 SUSD at another bank"];
    assert_proves(&fixture, &paid, "", &both);
    assert_eq!(payee_symbols(), json!(["SUSD"]));
    let mut file = read();
    assert!(!file.to_string().contains("balance_minor"));
    let earlier = file["payees"].take();
    file["payees"] = json!([earlier[0]]);
    std::fs::write(&path, file.to_string()).unwrap();
    assert_eq!(payee_symbols(), json!([null]));
    assert!(check_as_stranger(&fixture, "tx.proof").contains("A payee at another bank gets"));

    let refund = fixture.json(&format!("refund {} 2", id(&paid["sent"], "id")));
    assert_proves(&fixture, &refund, "", &["refunded 2.00 SUSD", "received as 2.00 NUSD"]);
    let hold = fixture.json("hold create alice bob 4 --token NUSD");
    let capture = fixture.json(&format!("hold capture {}", id(&hold, "pending")));
    assert_proves(&fixture, &capture, "", &["captured 4.00 NUSD", "received as 4.00 SUSD"]);

    // Cleo holds a second token, so only her bank shows what she got.
    fixture.run_ok("wallet bank cleo SUSD");
    fixture.run_ok("token issue CASH cleo 1");
    let split = fixture.json("split alice 9 --token NUSD --to bob=6 --to cleo=remainder");
    assert_proves(&fixture, &split, "", &["received as 6.00 SUSD", "received as 3.00 SUSD"]);
    // What bob held before a payment says nothing about it.
    let mut file = read();
    file["payees"] = earlier;
    std::fs::write(&path, file.to_string()).unwrap();
    assert_eq!(payee_symbols(), json!([null, null]));
    let local = fixture.json("pay bob cleo 1 --token SUSD");
    assert!(!assert_proves(&fixture, &local, "", &["paid 1.00 SUSD"]).contains("another bank"));
    assert_eq!(payee_symbols(), json!(["SUSD"]));

    fixture.run_ok("statement alice --token NUSD --proof s.proof");
    let alice = id(&fixture.json("wallet show alice"), "id").to_owned();
    let expect = format!("s.proof --expect statement:{alice}/NUSD/..");
    let statement = check_as_stranger(&fixture, &expect);
    assert!(statement.contains("-12.50 NUSD") && statement.contains("(12.50 SUSD at its bank)"));

    assert_reversals_are_proven(&fixture, id(&paid["sent"], "id"), id(&local["sent"], "id"));
}

/// Reverses parts of a payment between banks and of one within south, and checks their proofs.
fn assert_reversals_are_proven(fixture: &Fixture, crossing: &str, local: &str) {
    let prove = |transaction: &str, token: &str, expected: &str| {
        let verified = "--out r.proof --genesis ledger/genesis.json";
        fixture.run_ok(&format!("proof reversal {transaction} --token {token} {verified}"));
        let text =
            check_as_stranger(fixture, &format!("r.proof --expect reversal:{transaction}/4"));
        assert!(text.contains(expected), "{expected}\n{text}");
    };
    let reverse = |options: String| {
        fixture.run_ok(&format!("reverse {options} --token SUSD --reason ERROR"));
    };
    prove(crossing, "NUSD", "there is no row of Reversals");
    reverse(format!("{crossing} --amount 3"));
    for token in ["NUSD", "SUSD"] {
        prove(crossing, token, "3.00 SUSD of it went back to another bank");
    }
    reverse(local.to_owned());
    prove(local, "SUSD", "1.00 SUSD reversed of what wallet");
    reverse(format!("{local} --reinstate"));
    prove(local, "SUSD", "nothing stands reversed");
}
