//! End-to-end tests of the bank link, with a real node and the reference core bank.

use crate::bank_rig::{ACCOUNT, DEPOSIT, Fate, Part, Rig, pain_001, yen};
use kanjo_bank::api::{State, StatementFormat, StatementOptions};
use kanjo_harness::wait;
use serde_json::{Value, json};
use std::process::Command;
use std::time::Duration;

fn id(request: &Value) -> &str {
    request["id"].as_str().unwrap_or_else(|| panic!("{request}"))
}

#[track_caller]
fn assert_refused((exit, output): (i32, Value), code: &str) {
    assert_eq!((exit, output["error"]["code"].as_str()), (1, Some(code)), "{output}");
}

#[track_caller]
pub fn assert_ends((exit, request): (i32, Value), state: &str, reason: Option<&str>) {
    let found = (exit, request["state"].as_str(), request["items"][0]["reason"].as_str());
    assert_eq!(found, (reason.is_some().into(), Some(state), reason), "{request}");
}

/// Runs a command that writes an ISO 20022 message, and validates that against its schema.
pub fn valid_xml(rig: &Rig, line: &str, schema: &str) -> String {
    let output = rig.command(&format!("bank {line} --api-key-file aiko.key")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    std::fs::write(rig.path("out.xml"), &output.stdout).unwrap();
    let schema = format!("{}/../../target/schemas/{schema}.xsd", env!("CARGO_MANIFEST_DIR"));
    let mut xmllint = Command::new("xmllint");
    let checked =
        xmllint.args(["--noout", "--nonet", "--schema", &schema]).arg(rig.path("out.xml")).output();
    let checked = checked.expect("`cargo xtask tools` installs xmllint and the schemas");
    assert!(checked.status.success(), "{checked:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn refused_money_comes_back_whole_and_reconciliation_finds_what_is_planted() {
    let rig = Rig::start("");
    let [first, again] = [0, 1].map(|_| rig.bank("aiko", "issue 5000 --idempotency-key k").1);
    assert_eq!((id(&first), &again["replayed"]), (id(&again), &json!(true)));
    assert_refused(rig.bank("aiko", "redeem 5000 --idempotency-key k"), "idempotency_conflict");
    assert_refused(rig.bank("aiko", "issue 0.5"), "invalid_amount");
    assert_refused(rig.bank("dan", "redeem 1"), "no_company_key");
    assert_ends(rig.bank("aiko", "redeem 1000"), "completed", None);
    assert_ends(rig.bank("aiko", "redeem 4001"), "failed", Some("insufficient_funds"));
    assert_ends(
        rig.bank("aiko", &format!("issue {DEPOSIT}")),
        "failed",
        Some("insufficient_funds"),
    );
    rig.ok(&format!("bank core account {ACCOUNT} --close --api-key-file core/admin.key"));
    assert_ends(rig.bank("aiko", "redeem 300"), "failed", Some("account_closed"));
    rig.ok("freeze asa --token DJPY --reason FRAUD --incoming --as bank");
    assert_eq!(rig.balances(), [DEPOSIT - 4_000, 4_000, 4_000, 4_000]);
    assert_ends(rig.bank("aiko", "redeem 300"), "in_suspense", Some("account_closed"));
    rig.ok(&format!("bank core account {ACCOUNT} --reopen --api-key-file core/admin.key"));
    assert_ends(rig.bank("aiko", "issue 700"), "failed", Some("target_frozen"));
    assert_eq!(rig.balances(), [DEPOSIT - 4_000, 3_700, 3_700, 3_700]);

    let fields = ["difference", "unexplained_in_core", "unexplained_on_ledger", "suspense_account"];
    let assert_report = |exit, expected: [&str; 4]| {
        let (found, report) = rig.bank("ops", "reconcile");
        assert_eq!((found, fields.map(|it| report[it].as_str().unwrap())), (exit, expected));
    };
    assert_report(0, ["0", "0", "0", "300"]);
    rig.ok("token issue DJPY yama 20");
    assert_report(1, ["-20", "0", "20", "300"]);
    rig.ok("bank core account control --set-balance 3725 --api-key-file core/admin.key");
    assert_report(1, ["5", "25", "20", "300"]);
    assert_refused(rig.bank("aiko", "reconcile"), "forbidden");
    rig.ok("key new other --no-passphrase");
    rig.ok("user rotate-keys asa --new-key other");
    assert_ends(rig.bank("aiko", "redeem 1"), "failed", Some("bad_signature"));
    let today = rig.client("ops").status().unwrap().today;
    wait("the daily report", || rig.bank("ops", &format!("reconcile --date {today}")).0 == 0);
    assert!(
        std::fs::read_to_string(rig.path(&format!("link/reports/{today}.txt")))
            .unwrap()
            .contains('✓')
    );
}

/// Tries every call on `asa`, its account and its open `file`, as a maker of `cha`.
fn assert_hidden_from_other_companies(rig: &Rig, file: &str) {
    let (dan, camt) = (rig.client("dan"), StatementFormat::Camt053);
    let period = StatementOptions { format: camt, from: None, to: None };
    let payments = pain_001(1);
    for (code, errors) in [
        (
            "unknown_company",
            vec![
                dan.issue("asa", "k", &yen(1)).err(),
                dan.redeem("asa", "k", &yen(1)).err(),
                dan.import("asa", "k", payments.as_bytes(), Default::default()).err(),
                dan.requests("asa", false, None).err(),
                dan.statement("asa", ACCOUNT, &period).err(),
            ],
        ),
        (
            "unknown_account",
            vec![
                dan.issue("cha", "k", &yen(1)).err(),
                dan.statement("cha", ACCOUNT, &period).err(),
            ],
        ),
        (
            "unknown_request",
            vec![
                dan.request(file, Duration::ZERO).err(),
                dan.status_report(file).err(),
                dan.approve(file).err(),
                dan.cancel(file).err(),
                dan.requests("cha", false, Some(file)).err(),
            ],
        ),
    ] {
        assert!(errors.iter().all(|it| it.as_ref().unwrap().code() == Some(code)), "{errors:?}");
    }
    assert_eq!(dan.status().unwrap().companies.len(), 1);
    assert!(dan.requests("cha", false, None).unwrap().requests.is_empty());
}

#[test]
fn approvals_need_other_people_of_the_company_however_a_request_is_split() {
    let mut rig = Rig::start(
        "--checker aiko --checker ben --checker chie --approve-above 1000 --approve-above 5000",
    );
    assert_ends(rig.bank("aiko", "issue 600"), "completed", None);
    let (second, third) = (rig.bank("aiko@2", "issue 600").1, rig.bank("aiko", "issue 4000").1);
    assert_eq!([&second["approvals_required"], &third["approvals_required"]], [1, 2]);
    let (approve, cancel) = (format!("approve {}", id(&third)), format!("cancel {}", id(&second)));
    assert_refused(rig.bank("aiko@2", &approve), "own_request");
    assert_refused(rig.bank("ops", &approve), "forbidden");
    assert_refused(rig.bank("ben", "issue 1"), "forbidden");
    for _ in 0..2 {
        assert_ends(rig.bank("ben", &approve), "awaiting_approval", None);
    }
    assert_ends(rig.bank("ben", &cancel), "cancelled", None);
    rig.restart(Part::Link);
    assert_refused(rig.bank("chie", &format!("approve {}", id(&second))), "wrong_state");
    assert_ends(rig.bank("chie", &approve), "completed", None);
    assert_refused(rig.bank("ben", &format!("cancel {}", id(&third))), "wrong_state");
    std::fs::write(rig.path("in.xml"), pain_001(0)).unwrap();
    let (_, file) = rig.bank("aiko", "import in.xml");
    assert_eq!(file["state"], "awaiting_approval");
    assert_hidden_from_other_companies(&rig, id(&file));
    assert_eq!(rig.balances(), [DEPOSIT - 4_600, 4_600, 4_600, 4_600]);

    let original = std::fs::read(rig.path("link/companies/asa.json")).unwrap();
    for (setting, value, why) in [
        ("treshold", json!(1), "unknown field `treshold`"),
        ("checkers", json!(["aiko", "ben"]), "aiko needs 2 other checkers"),
        ("makers", json!(["ops"]), "ops is an operator"),
        (
            "zones",
            json!([{ "zone": "retail", "target": "9", "charge_below": "5" }]),
            "daily_charge_max",
        ),
    ] {
        rig.edit("companies/asa.json", |company| company[setting] = value);
        let (_, output) = rig.run("bank check --data link");
        assert!(output["error"]["message"].as_str().unwrap().contains(why), "{output}");
        std::fs::write(rig.path("link/companies/asa.json"), &original).unwrap();
    }
}

#[test]
fn a_file_is_taken_whole_paid_once_and_reported_in_valid_messages() {
    let rig = Rig::start("");
    let import = |text: &[u8], options: &str| {
        std::fs::write(rig.path("in"), text).unwrap();
        rig.bank("aiko", &format!("import in {options}"))
    };
    let file = pain_001(0);
    assert_ends(import(file.as_bytes(), ""), "failed", Some("insufficient_funds"));
    rig.bank("aiko", "issue 2000");
    for (faulty, lines) in [
        (file.replace("\"JPY\"", "\"EUR\""), json!([13, 24])),
        (file.replace("0076543", "0076544"), json!([13])),
        (file.replace("1234567", "7654321"), json!([8])),
        (file.replace("ASAAJPJT", "BOTNJPJT"), json!([8])),
        (file.replace(">900<", ">901<"), json!([6])),
        (file.replace("\"JPY\">", "\"JPY\">-"), json!([15, 26])),
        (file.replace("Invoice", &"x".repeat(4_096)), json!([13])),
        (pain_001(-1), json!([8])),
        ("hello".to_owned(), json!([1])),
    ] {
        let (exit, report) = import(faulty.as_bytes(), "");
        let found: Value =
            report["problems"].as_array().unwrap().iter().map(|it| it["line"].clone()).collect();
        assert_eq!((exit, found), (1, lines), "{report}");
    }
    assert_eq!(import(file.as_bytes(), "--dry-run").1["amount"], "2400");
    assert_eq!(rig.balances()[3], 2_000);
    let (_, paid) = import(file.as_bytes(), "");
    assert_eq!(paid["state"], "partly_completed");
    rig.bank("aiko", "issue 8000");
    let (exit, copy) = import(file.replace("M-7", "M-8").replace('\n', "\r\n").as_bytes(), "");
    assert_eq!((exit, &copy["state"]), (1, &json!("duplicate")));
    assert_eq!(copy["items"][0]["duplicate_of"], json!({ "request": id(&paid), "line": 13 }));
    assert_eq!(copy["items"][1]["reason"], "file_has_duplicates");
    assert_refused(import(file.replace("E-2", "E-3").as_bytes(), ""), "idempotency_conflict");
    let overlapping = file.replace("M-7", "M-9").replace("E-2", "E-3");
    assert_eq!(import(overlapping.as_bytes(), "--dry-run").1["problems"][0]["line"], 13);
    let (_, later) = import(pain_001(2).replace("M-7", "M-10").as_bytes(), "");
    assert_eq!((later["state"].as_str(), rig.balances()[3]), (Some("scheduled"), 8_500));

    let mut zengin =
        include_bytes!("../../../../crates/services/bank-files/tests/cases/bulk-transfer.txt")
            .to_vec();
    let today = rig.client("aiko").status().unwrap().today;
    zengin[54..58].copy_from_slice(today[5..].replace('-', "").as_bytes());
    let (_, bulk) = import(&zengin, "");
    let unbroken: Vec<u8> = zengin.iter().copied().filter(|byte| !b"\r\n".contains(byte)).collect();
    let (_, again) = import(&unbroken, "");
    assert_eq!((&again["state"], rig.balances()[3]), (&json!("duplicate"), 6_100));

    let pain_002 = "pain001/pain002/schemas/pain.002.001.03";
    for (request, part) in [
        (&paid, "<Cd>AM04<"),
        (&later, "<GrpSts>PDNG<"),
        (&bulk, "<GrpSts>ACSC<"),
        (&again, "<GrpSts>RJCT<"),
        (&copy, "<Cd>AM05<"),
    ] {
        let report = valid_xml(&rig, &format!("show {} --format pain.002", id(request)), pain_002);
        assert!(report.contains(part), "{report}");
    }
    for format in ["camt.052", "camt.053", "camt.054"] {
        let statement = valid_xml(
            &rig,
            &format!("statement --format {format}"),
            &format!("camt053/xsd/{format}.001.08"),
        );
        assert!(
            statement.contains(ACCOUNT) && statement.contains("<EndToEndId>E-1<"),
            "{statement}"
        );
    }
    let zengin =
        rig.command("bank statement --format zengin --api-key-file aiko.key").output().unwrap();
    assert_eq!(zengin.stdout.len(), (5 + 3) * 202, "five entries");
    let own = rig.command("statement asa --token DJPY --format camt.053 --currency JPY").output();
    assert!(String::from_utf8(own.unwrap().stdout).unwrap().contains("<Ccy>JPY</Ccy>"));
}

#[test]
fn statements_have_the_names_and_references_that_stay_off_the_ledger() {
    let rig = Rig::start("--payee 0007-001-0000001=bank=ギンコウ");
    rig.bank("aiko", "issue 30000");
    let import = |bytes: &[u8]| {
        std::fs::write(rig.path("in"), bytes).unwrap();
        rig.bank("aiko", "import in")
    };
    let file = pain_001(0).replace("Invoice", "Taro Yamada, 山田様INV-9");
    assert_ends(import(file.as_bytes()), "completed", None);
    let mut zengin =
        include_bytes!("../../../../crates/services/bank-files/tests/cases/bulk-transfer.txt")
            .to_vec();
    let today = rig.client("aiko").status().unwrap().today;
    zengin[54..58].copy_from_slice(today[5..].replace('-', "").as_bytes());
    zengin[122 + 91..][..10].copy_from_slice(b"0000001042");
    let mut of_type = |kind: &str| {
        zengin[1..3].copy_from_slice(kind.as_bytes());
        import(&zengin)
    };
    assert_ends(of_type("11"), "completed", None);
    assert_ends(of_type("12"), "completed", None);
    assert_eq!(of_type("71").1["state"], "duplicate");
    assert_refused(of_type("91"), "no_mandate");
    rig.ok("pay asa bank 70 --token DJPY --external-id own-1");
    rig.ok("pay bank asa 30 --token DJPY --external-id private-1");

    let ledger = rig.run("statement yama --token DJPY").1;
    let references = ledger["entries"].as_array().unwrap().iter().map(|it| &it["reference"]);
    assert_eq!(Vec::from_iter(references), ["E-1 INV-9 7", "", ""]);
    let camt = valid_xml(&rig, "statement --format camt.053", "camt053/xsd/camt.053.001.08");
    for part in [
        "<Nm>山田<",
        "<Ustrd>Taro Yamada, 山田様INV-9<",
        "<InstrId>0000001042<",
        "<Cd>BONU<",
        "<EndToEndId>own-1<",
        "<Nm>ギンコウ</Nm></Pty></Dbtr><DbtrAcct><Id><Othr><Id>0007-001-0000001<",
    ] {
        assert!(camt.contains(part) && !camt.contains("private-1"), "{part}: {camt}");
    }
    let mut command = rig.command("bank statement --format zengin --api-key-file dan.key");
    let of_payee = command.output().unwrap().stdout;
    // The payer's name in the pain.001, and in the header of the payroll.
    assert_eq!(&of_payee[202 + 81..][..12], b"ASA TRADING ");
    assert_eq!(of_payee[2 * 202 + 81..][..40], zengin[14..54]);
}

#[test]
fn transfers_that_differ_anywhere_are_all_paid_and_a_duplicate_only_on_request() {
    let rig = Rig::start("");
    rig.bank("aiko", "issue 30000");
    // The sample's first transfer of 1,500 yen, once for each remittance.
    let import = |message: &str, remittances: &[&str], options: &str| {
        let sample = pain_001(0).replace("M-7", message).replace("E-1", "NOTPROVIDED");
        let count = format!("<NbOfTxs>{}</NbOfTxs>", remittances.len());
        let sample = sample.replace("<NbOfTxs>2</NbOfTxs><CtrlSum>2400</CtrlSum>", &count);
        let lines: Vec<&str> = sample.split_inclusive('\n').collect();
        let text = "<Ustrd>Invoice</Ustrd><Ustrd>7</Ustrd>";
        let transfers = remittances.iter().map(|it| lines[12..23].concat().replace(text, it));
        let file = [lines[..12].concat(), transfers.collect(), lines[28..].concat()].concat();
        std::fs::write(rig.path("in"), file).unwrap();
        let before = rig.balances()[3];
        let (_, request) = rig.bank("aiko", &format!("import in {options}"));
        (request, before - rig.balances()[3])
    };
    let [first, second] = ["RF18539007547034", "RF712348231"].map(|reference| {
        let document = "<RfrdDocInf><Nb>2027/14</Nb></RfrdDocInf>";
        format!("<Strd>{document}<CdtrRefInf><Ref>{reference}</Ref></CdtrRefInf></Strd>")
    });
    let [third, fourth] = [3, 4].map(|it| format!("<Ustrd>{} {it}</Ustrd>", "x".repeat(64)));
    let (first, second, third, fourth) = (&*first, &*second, &*third, &*fourth);
    let (allow, once) = ("--allow-duplicates", "--allow-duplicates --idempotency-key k");
    for (message, remittances, options, state, paid) in [
        ("M-1", &[first][..], "", "completed", 1_500),
        ("M-2", &[second], "", "completed", 1_500),
        ("M-3", &[third, third], "", "duplicate", 0),
        ("M-3", &[third, fourth], "", "completed", 3_000),
        ("M-1", &[first], "", "duplicate", 0),
        ("M-1", &[first], allow, "duplicate", 0),
        ("M-4", &[first], "", "duplicate", 0),
        ("M-4", &[first], allow, "completed", 1_500),
        ("M-5", &[first, first], once, "completed", 3_000),
        ("M-5", &[first, first], once, "completed", 0),
    ] {
        let (request, found) = import(message, remittances, options);
        let is_replayed = state == "completed" && paid == 0;
        assert_eq!(
            (&request["state"], &request["replayed"], found),
            (&json!(state), &json!(is_replayed), paid),
            "{message} {options}: {request}"
        );
    }
    assert_eq!(import("M-6", &[first], once).0["error"]["code"], "idempotency_conflict");
    let (checked, _) = import("M-6", &[second], "--allow-duplicates --dry-run");
    assert_eq!(checked["items"][0]["reference"], "RF712348231 2027/14");
    let statement = valid_xml(&rig, "statement --format camt.053", "camt053/xsd/camt.053.001.08");
    for part in ["</Tp><Ref>RF712348231<", "<Nb>2027/14<", fourth, "0076543</Id>"] {
        assert!(statement.contains(part), "{part}: {statement}");
    }
}

#[test]
fn a_delayed_debit_or_transaction_has_no_effect_after_the_link_has_given_up() {
    let mut rig = Rig::start("");
    rig.edit("bank.json", |it| {
        (it["validity_seconds"], it["core"]["debit_timeout_seconds"]) = (json!(1), json!(1))
    });
    rig.restart(Part::Link);
    let issue_while_holding = |prefix: &'static str| {
        rig.disturb(move |line| if line.starts_with(prefix) { Fate::Hold } else { Fate::Pass });
        rig.client("aiko").issue("asa", prefix.trim_start_matches("POST "), &yen(500)).unwrap().id
    };
    let cancelled = rig.outcome(&issue_while_holding("POST /v1/debits"));
    assert_eq!(
        (cancelled.state, cancelled.items[0].reason.as_deref()),
        (State::Failed, Some("cancelled"))
    );
    rig.deliver_held();
    assert_eq!(rig.balances(), [DEPOSIT, 0, 0, 0]);

    // Without a block after its expiry, the transaction is in doubt, and nothing is refunded.
    let lost = issue_while_holding("POST /v1/transactions");
    let open_items = || rig.client("ops").reconciliation(None).unwrap().open_items;
    wait("the debit", || open_items().iter().any(|item| item.step == "submit"));
    rig.assert_reconciled();
    assert_eq!(rig.balances(), [DEPOSIT - 500, 500, 0, 0]);
    wait("three transactions have expired", || {
        rig.ok("pay operator yama 1 --token VSM");
        rig.bank("aiko", &format!("show {lost}")).1["items"][0]["reason"] == "expired"
    });
    assert_eq!(rig.outcome(&lost).state, State::Failed);
    assert!(!rig.deliver_held().is_empty());
    assert_eq!(rig.balances(), [DEPOSIT, 0, 0, 0]);
}

#[test]
fn an_old_copy_of_the_journal_moves_no_money_until_a_new_journal_begins() {
    let mut rig = Rig::start("");
    let issue = |rig: &Rig, key, amount| {
        let id = rig.client("aiko").issue("asa", key, &yen(amount)).unwrap().id;
        assert_eq!(rig.outcome(&id).state, State::Completed);
    };
    issue(&rig, "first", 10);
    let [journal, copy, lost] = ["link/journal", "copy", "lost"].map(|name| rig.path(name));
    kanjo_testing::copy_dir(&journal, &copy);
    issue(&rig, "second", 500);
    rig.kill(Part::Link);
    std::fs::rename(&journal, lost).unwrap();
    std::fs::rename(&copy, &journal).unwrap();

    // Without the core banking system the link cannot tell, and accepts the repeat.
    rig.kill(Part::Core);
    rig.restart(Part::Link);
    assert!(!rig.client("aiko").issue("asa", "second", &yen(500)).unwrap().replayed);
    rig.restart(Part::Core);
    wait("the link has exited", || rig.client("aiko").status().is_err());

    std::fs::rename(&journal, copy).unwrap();
    rig.edit("bank.json", |it| it["journal_generation"] = json!(1));
    rig.restart(Part::Link);
    issue(&rig, "third", 1);
    assert_eq!(rig.balances(), [DEPOSIT - 511, 511, 511, 511]);
    rig.assert_reconciled();
}
