//! End-to-end tests of `kanjo import`.

use crate::books::{failing, submit, wallet, with_books};
use crate::lying_node::proxy;
use crate::money::{Fixture, id};
use serde_json::json;
use std::process::Stdio;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;

const FILES: &str = "import --token EUR --customers c.csv --balances b.csv --entries e.csv";

fn write(fixture: &Fixture, files: [&[u8]; 3]) {
    for (name, content) in ["c.csv", "b.csv", "e.csv"].into_iter().zip(files) {
        std::fs::write(fixture.dir().join(name), content).unwrap();
    }
}

#[test]
fn every_bad_row_is_listed_and_nothing_is_written() {
    let fixture = with_books(&["alice", "bob"], "");
    fixture.run_ok("token issue EUR alice 500");
    fixture.run_ok("freeze bob --token EUR --reason FRAUD");
    fixture.run_ok("books close --token EUR --through 2023-12-31");
    let customers = "\u{feff}external_id,category,public_key\r\n\
        A,,\r\n\
        \r\n\
        A,,\r\n\
        B,nowhere,\r\n\
        C,,key\r\n\
        D,,,x\r\n\
        1.2E+11,,\r\n\
        E,,\r\n";
    let balances = "account,date,balance\n\
        A,2024-01-02,10\n\
        A,2024-01-02,10\n\
        B,2023-12-31,1\n\
        C,2024-01-01,1.234\n\
        alice,2024-01-01,5\n\
        E,2024/1/1,5\n";
    let entries = "id,date,account,from,to,amount\n\
        1,2024-01-01,A,,,1\n\
        1,2024-02-01,B,,,1\n\
        2,9000-01-01,B,,,1\n\
        3,2024-02-01,,B,Z,1\n\
        4,2024-02-01,E,,,-6\n\
        5,2024-02-01,bob,,,1\n\
        6,2024-02-01,,B,B,1\n";
    write(&fixture, [customers, balances, entries].map(str::as_bytes));
    let expected = [
        "c.csv:4 duplicate of c.csv:2",
        "c.csv:5 not defined",
        "c.csv:6 not a public key",
        "c.csv:7 cells do not match",
        "c.csv:8 rounded",
        "b.csv:3 duplicate of b.csv:2",
        "b.csv:4 closed through 2023-12-31",
        "b.csv:5 1.234",
        "b.csv:6 has entries already",
        "e.csv:2 opening balance",
        "e.csv:3 duplicate of e.csv:2",
        "e.csv:4 in the future",
        "e.csv:5 neither a customer",
        "e.csv:6 ends at -1.00 EUR",
        "e.csv:7 target_frozen",
        "e.csv:8 same account",
    ];
    let height = fixture.json("status")["height"].take();
    for options in ["--dry-run", "--control-count 4 --control-sum 1"] {
        let problems = failing(&fixture, &format!("{FILES} {options}"))["problems"].take();
        assert_eq!(problems.as_array().unwrap().len(), expected.len(), "{problems:#}");
        for (found, expected) in problems.as_array().unwrap().iter().zip(expected) {
            let (place, reason) = expected.split_once(' ').unwrap();
            assert_eq!(format!("{}:{}", id(found, "file"), found["line"]), place, "{found}");
            assert!(id(found, "reason").contains(reason), "{found}");
        }
    }
    assert_eq!(fixture.json("status")["height"], height);
}

#[test]
fn a_sponsor_imports_shift_jis_files_within_its_quota() {
    let fixture = with_books(&["manager"], "");
    let key = fixture.json("key new own --no-passphrase");
    // 山田 in Shift_JIS, and in UTF-8 with its mark in the other files.
    let customers =
        [b"external_id,public_key\n\x8e\x52\x93\x63,\n'007,", id(&key, "public").as_bytes()]
            .concat();
    let entries = "\u{feff}date,from,to,amount,reference\n2024-01-02,山田,007,30,家賃\n";
    write(
        &fixture,
        [
            &customers,
            "\u{feff}account,date,balance\n山田,2024-01-01,100".as_bytes(),
            entries.as_bytes(),
        ],
    );
    let unread = failing(&fixture, &format!("{FILES} --dry-run"))["problems"][0].take();
    assert!(unread["line"] == 2 && id(&unread, "reason").contains("--encoding"), "{unread}");
    let files = format!("{FILES} --encoding shift_jis");
    let import = |sum| format!("{files} --as manager --control-count 2 --control-sum {sum}");
    fixture.run_ok("user quota manager --set users=1");
    let problems = failing(&fixture, &import("100.01"))["problems"].to_string();
    assert!(
        problems.contains("--set users=2") && problems.contains("have 2 accounts and 100.00"),
        "{problems}"
    );
    fixture.run_ok("user quota manager --set users=2");
    fixture.run_ok(&import("100"));
    assert_eq!([fixture.balance("山田", "EUR"), fixture.balance("007", "EUR")], ["7000", "3000"]);
    let [own, other] =
        ["007", "山田"].map(|it| id(&fixture.json(&format!("balance {it}")), "wallet").to_owned());
    fixture.run_ok(&format!("pay {own} {other} 1 --token EUR --key own"));
    fixture.run_ok(&format!("pay {other} {own} 1 --token EUR --key manager"));
    fixture.refused(&format!("{files} --dry-run"), "import_exists");
}

#[test]
fn a_bank_export_loads_with_mapped_columns_and_a_dry_run_shows_its_rows() {
    let fixture = with_books(&["alice"], "");
    let export = "Account statement;;;;;\r\nAccount:;DE02 1203;;;;\r\n\r\n\
        Booked;Text;Debit;Credit;Currency;Balance\r\n\
        07.03.2024;Salary;;1.820;EUR;1.820\r\n\
        25.03.2024;Rent;950,50 €;;EUR;869,50\r\n";
    std::fs::write(fixture.dir().join("bank.csv"), export).unwrap();
    let import = "import --token EUR --entries bank.csv --fill account=alice --column date=Booked \
        --ignore-other-columns";
    let mistyped = failing(&fixture, &format!("{import} --column reference=Txt --dry-run"));
    assert!(mistyped["problems"].to_string().contains("the title 'Txt'"), "{mistyped}");
    let import = format!("{import} --column reference=Text");
    let expected = json!([{
        "file": "bank.csv",
        "header_line": 4,
        "columns": ["date", "account", "debit", "credit", "currency", "reference"],
        "rows": [
            { "line": 5, "cells": ["2024-03-07", "alice", "", "1820.00", "EUR", "Salary"] },
            { "line": 6, "cells": ["2024-03-25", "alice", "950.50", "", "EUR", "Rent"] },
        ],
    }]);
    assert_eq!(fixture.json(&format!("{import} --dry-run"))["samples"], expected);
    fixture.run_ok(&format!("{import} --control-count 1 --control-sum 869.50"));
    assert_eq!(fixture.balance("alice", "EUR"), "86950");
}

#[test]
fn an_id_that_looks_like_another_is_refused() {
    let fixture = with_books(&["manager"], "");
    let label = json!({
        "type": "label", "target": { "user": fixture.json("user show manager")["id"] },
        "external_id": "M-20 ", "category": null, "metadata": {},
    });
    submit(&fixture, "manager", json!([label]));
    let balances = "account,date,balance\n\"M-20 \",2024-01-02,64";
    let customers = "external_id\nM-20\nSch\u{e4}fer\nScha\u{308}fer";
    write(&fixture, [customers, balances, "date,account,amount"].map(str::as_bytes));
    let problems = failing(&fixture, &format!("{FILES} --as manager --dry-run"))["problems"].take();
    assert!(id(&problems[0], "reason").contains("the customer \"M-20 \""), "{problems}");
    assert!(id(&problems[1], "reason").contains("otherwise than those of c.csv:3"), "{problems}");
}

#[test]
fn a_killed_import_resumes_without_duplicates_unless_its_files_have_changed() {
    let fixture = with_books(&[], "");
    let category = |number| if number % 100 == 0 { "assets:loans" } else { "" };
    let balance = |number| if number % 100 == 0 { -2 } else { 3 };
    let rows = |header: &str, row: &dyn Fn(u32) -> String| {
        (1..=1_700).map(row).fold(header.to_owned(), |all, row| all + "\n" + &row)
    };
    let customers = rows("external_id,category", &|it| format!("C{it},{}", category(it)));
    let balances = rows("account,date,balance", &|it| format!("C{it},2024-01-01,{}", balance(it)));
    let entries = "date,account,amount\n2024-01-02,C1,5\n";
    write(&fixture, [&*customers, &balances, entries].map(str::as_bytes));
    let import = format!("{FILES} --control-count 1700 --control-sum 5020");

    // The manifest is answered, and the first batch is recorded but not answered.
    let ((recorded, is_recorded), (_release, released)) = (mpsc::channel(), mpsc::channel::<()>());
    let submitted = AtomicUsize::new(0);
    let url = proxy(&fixture.api, str::to_owned, move |request| {
        !request.starts_with("POST /v1/transactions ")
            || submitted.fetch_add(1, Ordering::Relaxed) == 0
            || recorded.send(()).is_ok() && released.recv().is_ok()
    });
    let mut killed = fixture.command_at(&url, &import, true).stdout(Stdio::null()).spawn().unwrap();
    is_recorded.recv().unwrap();
    killed.kill().unwrap();
    killed.wait().unwrap();

    write(&fixture, [&*customers, &balances, &entries.replace("C1", "C2")].map(str::as_bytes));
    fixture.refused(&import, "import_changed");
    write(&fixture, [&*customers, &balances, entries].map(str::as_bytes));
    let ledger = json!({ "accounts": 1_700, "entries": 1_701, "sum_minor": "502000" });
    for (options, written) in [("", 1), ("--name again --api-key-file ledger/auth/admin.key", 4)] {
        let report = fixture.json(&format!("{import} {options}"));
        assert_eq!((&report["ledger"], &report["written_earlier"]), (&ledger, &json!(written)));
    }
    let trial = fixture.json("trial-balance --token EUR --date 2024-01-01");
    assert_eq!(
        [&trial["categories"][0]["balance_minor"], &trial["total_credit_minor"]],
        ["3400", "504900"]
    );
    assert_eq!(fixture.json("token show EUR")["supply_minor"], "502000");
}

#[test]
fn a_further_import_cannot_precede_a_category_or_an_opening_balance() {
    let fixture = with_books(&["alice", "eve"], "");
    // A stranger's label is no manifest.
    let label = json!({
        "type": "label", "target": { "wallet": wallet(&fixture, "eve") },
        "external_id": "import:EUR", "category": null, "metadata": {},
    });
    submit(&fixture, "eve", json!([label]));
    let customers = "external_id,category\nL,assets:loans\nA,\n";
    let balances = "account,date,balance\nA,2024-02-01,100\n";
    let entries = "date,account,amount\n2024-01-05,A,1\n2024-01-05,alice,1\n";
    write(&fixture, [customers, balances, entries].map(str::as_bytes));
    let import = |rest: &str| format!("import --token EUR {rest}");
    fixture
        .run_ok(&import("--customers c.csv --balances b.csv --control-count 2 --control-sum 100"));
    let classify = "books classify alice --category expenses --token EUR";
    fixture.run_ok(classify);
    let problems = |rest: &str| failing(&fixture, &import(rest))["problems"].to_string();
    let found = problems("--entries e.csv --name more --dry-run");
    assert!(found.contains("through 2024-01-31; leave those days out"), "{found}");
    assert!(found.contains("--since 2024-01-05"), "{found}");

    fixture.run_ok(&format!("{classify} --since 2024-01-05"));
    let entries = "date,account,amount\n2024-02-05,L,-30\n2024-01-05,alice,1\n";
    write(&fixture, [customers, balances, entries].map(str::as_bytes));
    let found = problems("--entries e.csv --entries ./e.csv --name more --dry-run");
    assert!(found.contains("has the same entries as"), "{found}");
    fixture.run_ok(&import("--entries e.csv --name more --control-count 2 --control-sum -29"));
    let trial = fixture.json("trial-balance --token EUR --date 2024-02-05");
    let assets = &trial["categories"][0];
    assert_eq!([&assets["category"], &assets["balance_minor"]], ["assets", "3000"]);
}
