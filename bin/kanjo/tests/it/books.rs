//! End-to-end tests of books, value dates, interest, closes and payments between banks.

use crate::accounting::assert_prints;
use crate::lying_node::proxy;
use crate::money::{Fixture, id};
use kanjo_client::keys::KeyStore;
use kanjo_client::{Client, TransactionBuilder, now_ms};
use kanjo_netting::Roster;
use kanjo_types::netting::{NettingMember, NettingTimeouts};
use kanjo_types::{Hash, NettingId, Operation};
use serde_json::{Value, json};

const VERIFY: &str =
    "books verify --token EUR --genesis ledger/genesis.json --api-key-file ledger/auth/admin.key";

/// Starts a ledger with the books of EUR, which has two debit categories.
pub fn with_books(users: &[&str], options: &str) -> Fixture {
    let fixture = Fixture::with(users);
    let create = "token create EUR --name Euro --decimals 2 --issuer operator --credit --freezable";
    fixture.run_ok(&format!("{create} {options}"));
    fixture.run_ok("books open --token EUR --time-zone Asia/Tokyo");
    fixture.run_ok("books define assets:loans expenses --token EUR --side debit");
    fixture
}

/// Runs a command that must exit with 1, and returns its JSON output.
pub fn failing(fixture: &Fixture, line: &str) -> Value {
    let output = fixture.command_at(&fixture.api, line, true).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{line}\n{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Submits operations that no command would build, and returns the transaction's id.
pub fn submit(fixture: &Fixture, user: &str, operations: Value) -> String {
    let client = Client::new(&fixture.api).unwrap();
    let key = KeyStore::new(fixture.dir().join("ledger/home/keys")).load(user).unwrap();
    let author = id(&fixture.json(&format!("user show {user}")), "id").parse().unwrap();
    let operations: Vec<Operation> = serde_json::from_value(operations).unwrap();
    let builder = TransactionBuilder::new(client.status().unwrap().chain, author);
    let signed = builder.operations(operations).sign(&key.unlock(None).unwrap()).unwrap();
    assert_eq!(json!(client.submit(&signed).unwrap())["result"], "ok");
    signed.body.id().to_string()
}

fn wrong_close(fixture: &Fixture, through: &str) -> Value {
    let empty = kanjo_types::books::ClosingBalances::default();
    let digest = empty.digest(kanjo_types::TokenId(3), through.parse().unwrap());
    let action = json!({
        "type": "close_period", "token": 3, "through": through,
        "height": fixture.json("status")["height"], "trial_balance": digest, "lines": [],
    });
    let reason = json!({ "code": "CLOSE", "reference": "" });
    let request = json!({ "action": action, "reason": reason, "expires_ms": now_ms() + 3_600_000 });
    json!([{ "type": "action", "request": request }])
}

pub fn wallet(fixture: &Fixture, name: &str) -> Value {
    fixture.json(&format!("wallet show {name}"))["id"].take()
}

/// Returns the status and the amount of each wallet in the output of `kanjo interest`.
fn statuses(report: &Value) -> Vec<String> {
    let wallets = report["wallets"].as_array().unwrap().iter();
    wallets.map(|it| format!("{} {}", id(it, "status"), id(it, "amount_minor"))).collect()
}

#[test]
fn interest_is_paid_once_on_daily_balances_and_goes_on_past_a_wallet_that_must_not_receive() {
    let fixture = with_books(&["alice", "bob", "cleo"], "");
    fixture.run_ok("books classify operator --category expenses --token EUR --since 2024-01-01");
    fixture.run_ok("token issue EUR alice 10000 --value-date 2024-02-01");
    fixture.run_ok(
        "split alice 4000 --token EUR --to bob=remainder --value-date 2024-02-20 --external-id s",
    );
    fixture.run_ok("token issue EUR cleo 1000000");
    fixture.run_ok("freeze alice --token EUR --reason FRAUD --incoming");
    let pay = |period: &str| {
        format!(
            "interest pay alice bob cleo --token EUR --from operator --rate 2% --day-count act/act --rounding half-up {period}"
        )
    };
    // 250,000 and 40,000 euro-days at 2% in a year of 366 days: 13.661 and 2.186.
    let february = pay("--month 2024-02");
    assert_eq!(statuses(&failing(&fixture, &february)), ["failed 1366", "paid 219", "zero 0"]);
    fixture.run_ok("unfreeze alice --token EUR --reason CLEARED");
    assert_eq!(statuses(&fixture.json(&february)), ["paid 1366", "already_accrued 219", "zero 0"]);
    assert_eq!(failing(&fixture, &pay("--period 2024-02-15/2024-03-15"))["unpaid"], 2);
    assert_eq!(
        [fixture.balance("alice", "EUR"), fixture.balance("bob", "EUR")],
        ["601366", "400219"]
    );
    assert_prints(
        &fixture,
        "wallet show operator",
        &["EUR 15.85 debit", "in the category expenses"],
    );
    assert_prints(&fixture, "statement bob --token EUR", &["(value 2024-02-29) interest"]);
    // 6,013.66 at 36% for ten days of 1/360.
    let recent = "interest show alice --token EUR --rate 36% --days 10 --day-count ACT/360";
    assert_eq!(fixture.json(&format!("{recent} --forgo-unpaid-days"))["total_minor"], "6013");
    fixture.refused("pay alice bob 1 --token EUR --value-date 2024-02-29", "interest_accrued");
    fixture.refused(&pay("--month 9000-01"), "period_not_over");
    fixture.usage("interest pay alice alice --token EUR --from operator --rate 2% --days 1");
    assert_eq!(fixture.json(VERIFY)["interest_payments"], 2);
}

#[test]
fn interest_at_a_wrong_rate_is_reversed_in_its_month_and_paid_again() {
    let fixture = with_books(&["alice"], "--reversible 7d");
    fixture.run_ok("token issue EUR operator 5000 --value-date 2024-01-01");
    fixture.run_ok("token issue EUR alice 100000 --value-date 2024-02-01");
    let pay = |terms: &str| format!("interest pay alice --token EUR --from operator {terms}");
    let wrong = fixture.json(&pay("--month 2024-02 --rate 25%"));
    let right = pay("--month 2024-02 --rate 2.5%");
    assert_eq!(statuses(&failing(&fixture, &right)), ["other_terms 19863"]);
    fixture
        .run_ok(&format!("reverse {} --token EUR --reason MISTAKE", id(&wrong["sent"][0], "id")));
    assert_prints(&fixture, "statement alice --token EUR", &["(value 2024-02-29) reversal"]);
    assert_eq!(statuses(&fixture.json(&right)), ["paid 19863"]);
    assert_eq!(statuses(&fixture.json(&right)), ["already_accrued 19863"]);
    // 100,198.63 for 31 days: neither the wrong interest nor its reversal bears any.
    assert_eq!(statuses(&fixture.json(&pay("--month 2024-03 --rate 2.5%"))), ["paid 21275"]);
    assert_eq!(fixture.json(VERIFY)["interest_payments"], 3);
}

#[test]
fn payments_of_two_dates_are_not_reversed_for_one_of_them_unasked() {
    let fixture = with_books(&["alice", "bob"], "--reversible 7d");
    fixture.run_ok("token issue EUR operator 50 --value-date 2024-01-01");
    let [first, second] = ["2024-01-31", "2024-02-29"].map(|date| {
        let paid = fixture.json(&format!("pay operator bob 1 --token EUR --value-date {date}"));
        id(&paid["sent"], "id").to_owned()
    });
    let reverse = format!("reverse {first} {second} --token EUR --reason MISTAKE");
    fixture.usage(&reverse);
    fixture.run_ok(&format!("{reverse} --value-date 2024-02-29"));
}

#[test]
fn interest_does_not_pass_over_unpaid_days_unless_they_are_given_up() {
    let fixture = with_books(&["alice", "bob"], "");
    for wallet in ["alice", "bob", "operator"] {
        fixture.run_ok(&format!("token issue EUR {wallet} 3650 --value-date 2024-01-01"));
    }
    let pay = |rest: &str| format!("interest pay --token EUR --from operator --rate 1% {rest}");
    fixture.run_ok(&pay("alice bob --month 2024-01"));
    let march = failing(&fixture, &pay("alice bob --month 2024-03"));
    assert_eq!(statuses(&march), ["gap 310", "gap 310"]);
    fixture.run_ok(&pay("alice --period 2024-02-01/2024-02-29"));
    let march = failing(&fixture, &pay("alice bob --month 2024-03"));
    assert_eq!(statuses(&march), ["paid 310", "gap 310"]);
    fixture.run_ok(&pay("bob --month 2024-03 --forgo-unpaid-days"));
    assert_eq!(statuses(&failing(&fixture, &pay("bob --month 2024-02"))), ["later_period 290"]);
}

#[test]
fn two_issuers_lend_redeem_and_charge_interest_without_the_debtor() {
    let fixture = with_books(
        &["ann", "ben", "alice"],
        "--grant issuer=ann,ben:2 --fee-bp 100 --fee-to ann --max-interest 15% --cap 30000",
    );
    let approve = |proposal: Value, users: &[&str]| {
        let approve = format!("action approve {}", id(&proposal, "action"));
        let statuses = users.iter().map(|user| fixture.json(&format!("{approve} --as {user}")));
        statuses.map(|it| id(&it, "status").to_owned()).collect::<Vec<_>>()
    };
    let loan = fixture.json("book operator ben 10000 --token EUR --value-date 2024-01-01 --as ann");
    assert_eq!(approve(loan, &["ben", "operator"]), ["proposed", "done"]);
    assert_eq!(fixture.balance("ben", "EUR"), "1000000");
    fixture.refused("pay operator ben 1 --token EUR", "insufficient_funds");
    let limit = fixture.json("terms set alice --token EUR --credit 10100");
    assert_eq!(approve(limit, &["ann", "ben"]), ["proposed", "done"]);
    assert_eq!(fixture.json("token show EUR")["credit_minor"], "2010000");
    fixture.refused("token issue EUR ann 9901 --as ann --as ben", "supply_cap");
    fixture.run_ok("token issue EUR ben 100 --as ann --as ben");
    fixture.run_ok("pay alice ann 10000 --token EUR --value-date 2024-04-01");
    let redemption = fixture.json("token redeem EUR operator 1 --as ann --as ben");
    assert_eq!(redemption["status"], "proposed", "the wallet's owner has not approved");
    fixture.run_ok("freeze alice --token EUR --reason DEFAULT");

    let charge = "interest charge alice --token EUR --to ann --day-count act/360 --month 2024-04 \
        --key ann --key ben --key operator --rate";
    fixture.refused(&format!("{charge} 16%"), "interest_too_high");
    assert_eq!(statuses(&fixture.json(&format!("{charge} 12%"))), ["paid 10100"]);
    assert_eq!(fixture.json(VERIFY)["interest_payments"], 1);
}

#[test]
fn officers_sign_an_import_and_an_interest_run_offline() {
    let fixture = with_books(&["ann", "ben"], "--grant issuer=ann,ben:2");
    let rows = |header: &str, rest: &str| {
        let rows = (0..150).map(|number| format!("C-{number}{rest}\n"));
        format!("{header}\n{}", rows.collect::<String>())
    };
    let write = |name: &str, text: &str| std::fs::write(fixture.dir().join(name), text).unwrap();
    write("c.csv", &rows("external_id", ""));
    write("b.csv", &rows("account,date,balance", ",2024-01-01,3650"));
    let sign_and_submit = |path: &str| {
        for key in ["ann", "ben", "operator"] {
            fixture.run_ok(&format!("tx sign {path} --key {key}"));
        }
        fixture.run_ok(&format!("tx submit {path}"));
    };
    let import = "import --token EUR --as operator --customers c.csv --balances b.csv \
        --control-count 150 --control-sum 547500 --draft";
    fixture.run_ok(&format!("{import} first"));
    assert_eq!(fixture.json("token show EUR")["supply_minor"], "0");
    sign_and_submit("first");
    assert_eq!(fixture.json(&format!("{import} second"))["ok"], true);

    let terms = "--category liabilities --token EUR --rate 1% --month 2024-01";
    fixture.run_ok(&format!("interest pay {terms} --from operator --draft run"));
    assert_eq!(std::fs::read_dir(fixture.dir().join("run")).unwrap().count(), 2);
    sign_and_submit("run");
    assert_eq!(fixture.json("token show EUR")["credit_minor"], "46500");

    // The second file repeats the last day of the first.
    write("e1.csv", "date,account,amount\n2024-02-01,C-1,5\n2024-02-10,C-1,5\n");
    write("e2.csv", "date,account,amount\n2024-02-10,C-1,5\n2024-02-20,C-1,5\n");
    let more = "import --token EUR --as operator --control-count 1 --control-sum 10";
    fixture.run_ok(&format!("{more} --name e1 --entries e1.csv"));
    let problems =
        failing(&fixture, &format!("{more} --name e2 --entries e2.csv"))["problems"].take();
    assert!(id(&problems[0], "reason").contains("through 2024-02-10"), "{problems}");
}

#[test]
fn books_take_a_rule_for_their_statements_and_any_name_for_a_category() {
    let fixture = Fixture::with(&["alice"]);
    fixture.run_ok("token create EUR --name Euro --decimals 2 --issuer operator --charter none");
    fixture.usage("books open --token EUR --time-zone UTC+9");
    fixture.run_ok("books open --token EUR --time-zone JST-9 --default-category issuance");
    fixture.run_ok("token issue EUR alice 5");
    let statement = fixture.json("statement alice --token EUR --from 2024-01-01");
    assert_eq!(statement["time_zone"], "JST-9");
    assert_eq!(statement["from_ms"], 1_704_034_800_000_u64);
    assert_prints(&fixture, "trial-balance --token EUR", &["issuance (category)"]);
    let csv = fixture.run_ok("trial-balance --token EUR --csv");
    assert!(csv.contains("issuance,1,credit,0.00,5.00,5.00,category"), "{csv}");
    assert!(csv.contains("issuance,1,debit,5.00,0.00,5.00,account"), "{csv}");
}

#[test]
fn the_auditor_finds_a_wrong_close_and_a_wrong_interest_payment() {
    let fixture = with_books(&["alice"], "");
    fixture.run_ok("token issue EUR alice 3650 --value-date 2024-01-01");
    fixture.run_ok("token issue EUR operator 50 --value-date 2024-01-01");
    // The second classification starts earlier, and so replaces the first.
    fixture.run_ok("books classify alice --category expenses --token EUR --since 2024-02-10");
    fixture.run_ok("books classify alice --category liabilities --token EUR --since 2024-02-01");
    fixture.run_ok("hold create alice operator 7 --token EUR");
    let close = "books close --token EUR --through 2024-01-31 --idempotency-key january";
    fixture.refused(&format!("{close} --digest {}", "11".repeat(32)), "wrong_trial_balance");
    assert_eq!(fixture.json(close)["action"], fixture.json(close)["action"]);
    fixture.run_ok("books close --token EUR --through 2024-02-10");
    assert_eq!(fixture.json(VERIFY)["closes"], json!(["2024-01-31", "2024-02-10"]));
    let csv = fixture.run_ok("trial-balance --token EUR --date 2024-01-31 --csv");
    assert!(
        csv.starts_with('\u{feff}')
            && csv.contains("\nliabilities:customers,2,credit,0.00,3700.00,"),
        "{csv}"
    );

    let mut due = fixture.json("interest show alice --token EUR --rate 1% --month 2024-03");
    let overpaid = json!([{
        "type": "pay_interest", "token": 3, "wallet": wallet(&fixture, "alice"), "side": "credit",
        "counterparty": wallet(&fixture, "operator"), "terms": due["terms"].take(),
        "amount_minor": "311", "height": fixture.json("status")["height"],
    }]);
    submit(&fixture, "operator", overpaid);
    submit(&fixture, "operator", wrong_close(&fixture, "2024-03-31"));
    let found = failing(&fixture, VERIFY)["discrepancies"].take();
    assert_eq!(
        [&found[0]["computed_minor"], &found[1]["through"]],
        [&json!("310"), &json!("2024-03-31")]
    );
    failing(&fixture, "trial-balance --token EUR --date 2024-03-31");

    // A node that claims another time zone, or that leaves the first blocks out.
    for (from, to) in [("JST-9", "JST-8"), ("blocks?from=0", "blocks?from=1")] {
        let url = proxy(&fixture.api, move |text| text.replace(from, to), |_| true);
        let output = fixture.command_at(&url, VERIFY, true).output().unwrap();
        let error = serde_json::from_slice::<Value>(&output.stdout).unwrap()["error"].take();
        assert_eq!(error["code"], "invalid_proof", "{error}");
    }
}

#[test]
fn the_proven_statement_of_a_closed_month_closes_like_its_trial_balance() {
    let fixture = with_books(&["ann"], "");
    for (amount, date) in [(1_000, "2023-12-31"), (150, "2024-01-31"), (7, "2024-02-01")] {
        fixture.run_ok(&format!("token issue EUR ann {amount} --value-date {date}"));
    }
    let january = |options: &str| {
        let range = "--from 2024-01-01 --to 2024-01-31";
        let it = fixture.json(&format!("statement ann --token EUR {range} {options}"));
        json!([it["by"], it["opening_booked_minor"], it["closing_booked_minor"], it["is_final"]])
    };
    assert_eq!(january(""), json!(["value_date", "100000", "115000", false]));
    let closed = fixture.json("books close --token EUR --through 2024-01-31");
    assert_eq!(closed["trial_balance"]["total_credit_minor"], "115000");
    assert_eq!(january("--time-zone Asia/Tokyo"), json!(["value_date", "100000", "115000", true]));
    for options in ["--by booking-date", "--time-zone UTC"] {
        assert_eq!(january(options), json!(["booking_date", "0", "0", true]));
    }
    fixture.usage("statement ann --token EUR --to 2024-01-31 --time-zone UTC --by value-date");
    let camt = fixture.run_ok("statement ann --token EUR --to 2024-01-31 --format camt.053");
    assert!(camt.contains(r#"CLBD</Cd></CdOrPrtry></Tp><Amt Ccy="EUR">1150.00<"#), "{camt}");
}

#[test]
fn a_close_with_a_wrong_digest_is_not_approved() {
    let fixture = with_books(&["ann", "ben"], "--grant accountant=ann,ben:2");
    fixture.run_ok("token issue EUR ann 5 --value-date 2024-01-01");
    let transaction = submit(&fixture, "ann", wrong_close(&fixture, "2024-01-31"));
    let wrong = kanjo_types::ActionId::derive(transaction.parse().unwrap(), 0, 0);
    fixture.refused(&format!("action approve {wrong}"), "wrong_trial_balance");
    let right = fixture.json("books close --token EUR --through 2024-01-31");
    assert_eq!(fixture.json(&format!("action approve {}", id(&right, "action")))["status"], "done");
    fixture.refused("pay ann ben 1 --token EUR --value-date 2024-01-31", "period_closed");
    fixture.refused("pay ann ben 1 --token EUR --value-date 9000-01-01", "future_date");
    fixture.refused("pay ann ben 1 --token EUR --value-date 2024-02-01 --key ann", "no_key");
}

#[test]
fn a_payment_between_banks_is_refunded_and_reversed_by_any_of_its_ids() {
    let fixture = Fixture::with(&["north", "south", "alice", "bob"]);
    for (bank, symbol) in [("north", "NJPY"), ("south", "SJPY")] {
        fixture.run_ok(&format!(
            "token create {symbol} --name {bank} --decimals 0 --issuer {bank} --as operator --reversible 7d --clawback claim"
        ));
    }
    fixture.run_ok("token issue NJPY alice 1000");
    let pay = "pay alice bob 100 --token NJPY";
    assert_prints(&fixture, "wallet bank bob SJPY", &["is now paid in SJPY"]);
    for (bank, token, other) in [("north", 3, 4), ("south", 4, 3)] {
        if bank == "south" {
            fixture.refused(pay, "no_interbank_agreement");
        }
        let terms = json!({
            "enabled": true, "limit_minor": "1000", "settlement_token": 2, "mode": "netting",
            "wallet": wallet(&fixture, bank),
        });
        let agree = json!([{ "type": "set_interbank_terms", "token": token, "other": other, "terms": terms }]);
        submit(&fixture, bank, agree);
    }
    let paid = fixture.json(pay);
    assert_eq!(paid["payee_token"], 4);
    let paid = id(&paid["sent"], "id").to_owned();
    assert_prints(&fixture, &format!("payment show {paid}-1"), &["bob, at the bank of SJPY"]);
    fixture.refused(&format!("reverse {paid} --token NJPY --reason FRAUD"), "not_reversible");
    for leg in ["", "-0", "-1"] {
        assert_prints(
            &fixture,
            &format!("refund {paid}{leg} 10"),
            &["10 SJPY from bob to alice in NJPY"],
        );
        fixture.run_ok(&format!("reverse {paid}{leg} --token SJPY --reason FRAUD --amount 5"));
    }
    assert_eq!(fixture.balance("bob", "SJPY"), "55");
    let rest = format!("reverse {paid} --token SJPY --reason FRAUD");
    assert_prints(&fixture, &rest, &["55 SJPY recovered from bob"]);
    assert_eq!(fixture.balance("alice", "NJPY"), "1000");

    let transfer = json!({
        "type": "transfer", "token": 3, "from": wallet(&fixture, "alice"),
        "to": wallet(&fixture, "bob"), "amount_minor": "30", "reference": "",
    });
    let (across, mut transfer) = (transfer.clone(), transfer);
    transfer["to"] = json!(wallet(&fixture, "north"));
    let mixed = submit(&fixture, "alice", json!([transfer, across]));
    let reverse = |options: &str| failing(&fixture, &format!("reverse {mixed}{options}"));
    // The payment to the other bank stands, and does not protect the rest of its transaction.
    let whole = format!("reverse {mixed} --token NJPY --reason FRAUD");
    assert_prints(&fixture, &whole, &["30 NJPY recovered from north"]);
    fixture.run_ok("pay bob south 30 --token SJPY");
    let error = reverse("-1 --token SJPY --reason FRAUD")["error"].take();
    assert_eq!(error["code"], "funds_moved");
    assert!(error["hint"].as_str().unwrap().contains("--amount"), "{error}");
}

#[test]
fn banks_with_their_own_credentials_agree_and_settle_and_a_fee_is_in_the_payers_token() {
    let fixture = Fixture::with(&["north", "south", "alice", "bob"]);
    let create = |symbol: &str, bank: &str, options: &str| {
        let issuer = format!("--issuer {bank} --as operator {options}");
        fixture.run_ok(&format!("token create {symbol} --name {bank} --decimals 0 {issuer}"));
    };
    create("NJPY", "north", "--reversible 7d --fee-flat 10 --fee-to north");
    create("SJPY", "south", "--reversible 7d");
    create("CASH", "operator", "--charter none");
    fixture.run_ok("token issue NJPY alice 1000");
    fixture.run_ok("token issue CASH north 1000");
    fixture.run_ok("wallet bank bob SJPY");
    for (bank, tokens) in [("north", "NJPY SJPY"), ("south", "SJPY NJPY")] {
        let rights = format!("--scope submit,read-own --user {bank} --out {bank}.key");
        fixture.run_ok(&format!("api-key create {bank} --data ledger {rights}"));
        let agree = format!("interbank agree {tokens} --api-key-file {bank}.key");
        let terms = format!("--mode netting --settlement-token CASH --wallet {bank}");
        fixture.run_ok(&format!("{agree} --limit 5 {terms}"));
        assert_eq!(fixture.json(&format!("{agree} --limit 500"))["terms"]["mode"], "netting");
    }
    fixture.refused("interbank show NJPY --api-key-file south.key", "forbidden");
    fixture.run_ok("api-key create app --data ledger --scope submit,read-own --user alice --out k");
    let pay = "pay alice bob 100 --token NJPY";
    let tried = format!("{pay} --dry-run --api-key-file k");
    assert_prints(&fixture, &tried, &["The limit between the banks"]);

    fixture.run_ok("api-key create all --data ledger --scope submit,read-all --out all.key");
    let paid = id(&fixture.json(&format!("{pay} --api-key-file all.key"))["sent"], "id").to_owned();
    let show = format!("payment show {paid} --api-key-file all.key");
    assert_prints(&fixture, &show, &["amount 100 SJPY", "fee 10 NJPY"]);
    fixture.run_ok("interbank confirm SJPY NJPY --total 40 --api-key-file south.key");
    let net = "interbank net NJPY --api-key-file north.key";
    assert_prints(&fixture, net, &["Neither bank owes the other."]);
}

/// Creates a confidential netting of north and south in CASH, and returns its id.
fn create_netting(fixture: &Fixture) -> NettingId {
    let members = ["north", "south"].map(|bank| NettingMember {
        user: id(&fixture.json(&format!("user show {bank}")), "id").parse().unwrap(),
        key: KeyStore::new(fixture.dir().join("ledger/home/keys")).load(bank).unwrap().public(),
        agreement_key: [9; 32],
    });
    let token = serde_json::from_value(fixture.json("token show CASH")["id"].take()).unwrap();
    let (context, members) = (Hash::ZERO, members.to_vec());
    let netting = NettingId::derive(Roster::new(&context, members.clone()).id(), token);
    let timeouts = NettingTimeouts { gathering_ms: 1_000, proving_ms: 1_000, round_ms: 2_000 };
    let create = Operation::CreateNetting { token, context, members, timeouts };
    submit(fixture, "operator", json!([create]));
    netting
}

#[test]
fn a_confirmation_needs_the_issuers_unless_the_netting_is_confidential() {
    let fixture = Fixture::with(&["north", "south", "ann", "ben"]);
    for symbol in ["NJPY", "SJPY", "CASH"] {
        let options = "--decimals 0 --issuer operator --charter none";
        fixture.run_ok(&format!("token create {symbol} --name {symbol} {options}"));
    }
    fixture.run_ok("token role set SJPY issuer=ann,ben:2");
    fixture.run_ok("token issue NJPY ann 1000");
    fixture.run_ok("wallet bank ben SJPY");
    let agree_and_pay = |mode: &str| {
        for (bank, tokens) in [("north", "NJPY SJPY"), ("south", "SJPY NJPY")] {
            let terms = format!("--limit 500 --settlement-token CASH --wallet {bank} {mode}");
            fixture.run_ok(&format!("interbank agree {tokens} {terms}"));
        }
        fixture.run_ok("pay ann ben 100 --token NJPY");
    };
    let confirm = |options: &str| format!("interbank confirm SJPY NJPY {options}");
    let settled =
        || fixture.json("interbank show SJPY")["agreements"][0]["received"]["settled_minor"].take();

    agree_and_pay("--mode netting");
    fixture.refused(&confirm("--total 40 --key south"), "no_key");
    fixture.refused(&confirm("--total 40 --as ann"), "approval_needed");
    fixture.run_ok(&confirm("--total 40 --as ann --as ben"));
    assert_eq!(settled(), "40");
    fixture.run_ok(&confirm("--total 100 --draft confirm.json"));
    for key in ["ann", "ben", "south"] {
        fixture.run_ok(&format!("tx sign confirm.json --key {key}"));
    }
    fixture.run_ok("tx submit confirm.json");
    assert_eq!(settled(), "100");

    agree_and_pay(&format!("--mode confidential --netting {}", create_netting(&fixture)));
    fixture.run_ok(&confirm("--total 150 --key south"));
    assert_eq!(settled(), "150");
    // Terms whose signer has revoked its authority no longer let the owner confirm alone.
    fixture.run_ok("user revoke ann");
    fixture.refused(&confirm("--total 200 --key south"), "no_key");
    fixture.run_ok(&confirm("--total 200"));
    assert_eq!(settled(), "200");
}

#[test]
fn a_reversal_overdraws_a_loan_only_if_the_officers_want_that() {
    let fixture = with_books(&["alice", "bob"], "--reversible 7d --clawback claim");
    fixture.run_ok("token issue EUR alice 20");
    let paid = [(); 2].map(|()| fixture.json("pay alice bob 10 --token EUR"));
    fixture.run_ok("pay bob operator 20 --token EUR");
    fixture.run_ok("books classify bob --category assets:loans --token EUR");
    let claims = |paid: &Value, options: &str| {
        let paid = id(&paid["sent"], "id");
        let line = format!("reverse {paid} --token EUR --reason MISTAKE {options}");
        fixture.json(&line)["claims"].as_array().unwrap().len()
    };
    assert_eq!(claims(&paid[0], "--no-overdraw"), 1);
    assert_eq!(claims(&paid[1], ""), 0);
    assert_prints(&fixture, "wallet show bob", &["EUR 10.00 debit"]);
}

#[test]
fn a_draft_of_a_role_does_not_undo_a_later_change() {
    let fixture = with_books(&["alice", "bob"], "");
    fixture.run_ok("token role set EUR freezer=alice:1 --reason STAFF --draft role.json");
    fixture.run_ok("token role set EUR freezer=bob:1 --reason STAFF");
    fixture.run_ok("tx sign role.json --key operator");
    fixture.refused("tx submit role.json", "row_changed");
}

#[test]
fn a_draft_of_a_policy_survives_an_issue_but_does_not_undo_a_later_change() {
    let fixture = with_books(&["alice"], "");
    for (draft, cap) in [("first", 5_000), ("second", 6_000)] {
        fixture.run_ok(&format!("token policy set EUR --cap {cap} --draft {draft}.json"));
        fixture.run_ok(&format!("tx sign {draft}.json --key operator"));
    }
    fixture.run_ok("token issue EUR alice 1");
    fixture.run_ok("tx submit first.json");
    fixture.refused("tx submit second.json", "row_changed");
}
