//! The SQL server's roles, with their passwords, rights and limits.

use super::{assert_refused, cents, fixtures, start_ledger};
use crate::moved::{Moved, export_from};
use kanjo_compatibility::{Fixture, assert_contains};
use kanjo_harness::{RunningProcess, wait};
use serde_json::Value;
use std::fs;

/// Starts the ledger with its SQL server, and waits until that has the rows.
fn start(fixture: &mut Fixture) -> RunningProcess {
    let node = start_ledger(fixture, "--sql 127.0.0.1:0");
    fixture.set_env("KANJO_SQL", node.process.sql().unwrap());
    wait("SQL is served", || query(fixture, "auditor", "SELECT count(*) FROM tokens").is_ok());
    node
}

fn query(fixture: &Fixture, role: &str, sql: &str) -> Result<Value, String> {
    let password = fs::read_to_string(fixture.path(format!("keys/{role}.password"))).unwrap();
    let mut command = fixture.command(&format!("sql --user {role}"));
    fixture.output_of(command.args(["--command", sql]).env("PGPASSWORD", password.trim()))
}

fn pay(fixture: &Fixture, amount: &str) -> Result<Value, String> {
    let sql = format!("SELECT kanjo.pay(payer, payee, 'USD', {amount}, 'again') FROM invoices");
    query(fixture, "treasury", &sql)
}

#[test]
fn sql_roles_log_in_with_their_passwords_and_have_the_same_rights() {
    for mut fixture in fixtures() {
        let _node = start(&mut fixture);
        for record in fixture.records("recorded/sql.jsonl") {
            let (role, sql) = (record["role"].as_str().unwrap(), record["sql"].as_str().unwrap());
            // Release 0.1.0 had no suffix for smallest units.
            let upgraded =
                sql.replace("amount FROM transfers", "amount_minor amount FROM transfers");
            if upgraded != sql {
                assert_refused(query(&fixture, role, sql), "Use amount_minor");
            }
            assert_contains(&query(&fixture, role, &upgraded).unwrap(), &record["output"], sql);
        }
        assert_refused(query(&fixture, "clerk", "SELECT * FROM balances"), "permission denied");
        assert_refused(query(&fixture, "clerk", "DELETE FROM invoices"), "42501");
        assert_refused(query(&fixture, "former", "SELECT 1"), "28P01");

        assert_refused(pay(&fixture, "500.01"), "at most 500 USD in one payment");
        let before = cents(&fixture, "shop", "USD");
        pay(&fixture, "500").unwrap();
        assert_eq!(cents(&fixture, "shop", "USD"), before + 50_000);
        fixture.cli("access check --data ledgers/dollars/node");
    }
}

#[test]
fn an_old_file_of_sql_roles_does_not_revive_a_removed_role() {
    for mut fixture in fixtures() {
        let roles = fixture.path("ledgers/dollars/node/access/roles.json");
        fs::copy(fixture.path("recorded/roles-with-former.json"), roles).unwrap();
        let _node = start(&mut fixture);
        assert_refused(query(&fixture, "former", "SELECT 1"), "28P01");
    }
}

#[test]
fn a_sql_role_keeps_its_daily_total_on_its_own_day() {
    for mut fixture in fixtures() {
        fixture.return_to_its_day();
        let _node = start(&mut fixture);
        assert_refused(pay(&fixture, "300.01"), "at most 800 USD in one day");
        pay(&fixture, "300").unwrap();
    }
}

#[test]
fn reports_are_the_same_after_a_move() {
    const COLUMNS: &str = "time, kind, token, amount_minor, from_wallet, to_wallet";
    const PERIOD: &str = "time BETWEEN '2024-01-01Z' AND '2026-12-31Z'";
    let reports = [
        format!("SELECT {COLUMNS} FROM transfers WHERE {PERIOD} AND result = 'ok'"),
        format!(
            "SELECT count(*), max(time) FROM transfers WHERE {PERIOD} AND kind = 'transfer' AND result = 'ok'"
        ),
        "SELECT count(*) FROM reversals".to_owned(),
    ];
    for mut fixture in fixtures() {
        let node = start(&mut fixture);
        let before = reports.each_ref().map(|it| query(&fixture, "auditor", it).unwrap());
        export_from(&fixture, &fixture.path("ledgers/dollars/node"));
        node.stop();
        fixture.set_env("KANJO_API_KEY_FILE", "new/auth/operator.key");
        let role = "access add auditor --data new --password-file keys/auditor.password --read-all";
        let moved = Moved::with(&fixture, &[role], "--sql 127.0.0.1:0");
        fixture.set_env("KANJO_SQL", moved.node.process.sql().unwrap());
        let finished = "SELECT 1 / count(*) FROM pg_class WHERE relname = 'invoices'";
        wait("SQL has the import", || query(&fixture, "auditor", finished).is_ok());
        for (sql, before) in reports.iter().zip(before) {
            let expected = moved.with_new_ids(&format!("{before:#}"));
            assert_eq!(format!("{:#}", query(&fixture, "auditor", sql).unwrap()), expected);
        }
    }
}
