//! One name has one unit: smallest units end in `_minor`, and no query confuses them with decimal
//! amounts.

use crate::common::node::Node;
use crate::common::text::{code, count, lines, one};
use crate::money::submit;
use kanjo_types::relation::{RelationChange, RelationKind, View, ViewColumn};
use kanjo_types::{Amount, Hash, Operation, TokenId};
use tokio_postgres::Client;
use tokio_postgres::types::Type;

/// Starts a ledger whose only row of `transfers` issues 12.50 EUR to alice.
async fn start() -> (Node, Client) {
    let node = Node::start();
    let (token, to) = (TokenId(2), node.wallet("alice"));
    submit(&node, [Operation::Issue { token, to, amount: Amount(1_250) }]);
    let alice = node.connect("alice").await;
    (node, alice)
}

/// Asserts that a statement fails with an SQLSTATE, and a hint that contains `advice`.
async fn assert_hint(client: &Client, sql: &str, code: &str, advice: &str) {
    let error = client.batch_execute(sql).await.err().unwrap_or_else(|| panic!("{sql} succeeds"));
    let error = error.as_db_error().unwrap();
    assert_eq!(error.code().code(), code, "{sql}: {error}");
    assert!(error.hint().is_some_and(|hint| hint.contains(advice)), "{sql}: {error}");
}

fn is_decimal(relation: &str, column: &str) -> bool {
    let of_balances = ["amount", "reserved", "overdraft", "booked"];
    let of_movements = ["amount", "fee", "refunded", "reversed", "unrecovered"];
    column.starts_with("display_")
        || relation.ends_with(".movements") && of_movements.contains(&column)
        || relation.ends_with(".balances") && of_balances.contains(&column)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_name_in_the_catalog_says_what_it_holds() {
    let (_node, alice) = start().await;
    let list = "SELECT table_schema || '.' || table_name FROM information_schema.tables
        WHERE table_schema IN ('kanjo', 'kanjo_log')";
    let mut relations = lines(&alice, list).await;
    let states = "SELECT 'kanjo_history.' || table_name FROM information_schema.columns
        WHERE table_schema = 'kanjo' AND column_name = 'record_hash'";
    relations.extend(lines(&alice, states).await);
    relations.push("kanjo.trial_balance(current_date)".to_owned());
    assert!(relations.len() > 100, "{relations:?}");
    for relation in &relations {
        let all = alice.prepare(&format!("SELECT * FROM {relation}")).await.unwrap();
        for (name, ty) in all.columns().iter().map(|it| (it.name(), it.type_())) {
            let is_amount = name.ends_with("_minor") || is_decimal(relation, name);
            assert_eq!(*ty == Type::NUMERIC, is_amount, "{relation}.{name}");
            assert_ne!(name, "transaction", "{relation}");
            if let Some(stem) = name.strip_suffix("_minor") {
                let old = format!("SELECT \"{stem}\" FROM {relation}");
                assert_hint(&alice, &old, "42703", &format!("Use {name},")).await;
            }
            if let Some(target) = name.strip_prefix("transaction_") {
                // No transaction has written the rows of the genesis.
                let orphans = format!(
                    "SELECT count(*) FROM {relation} r LEFT JOIN transactions t
                    ON t.{target} = r.{name} WHERE r.{name} IS NOT NULL AND t.id IS NULL
                    AND to_jsonb(r) ->> 'height' IS DISTINCT FROM '0'"
                );
                assert_eq!(one(&alice, &orphans).await, "0", "{relation}.{name}");
            }
        }
    }
    let parameters = "SELECT DISTINCT parameter FROM pg_proc,
            regexp_split_to_table(pg_get_function_arguments(oid), ', ') parameter
        WHERE pronamespace = 'kanjo'::regnamespace AND parameter LIKE '%numeric%' ORDER BY 1";
    let expected = ["amount numeric", "amount_minor numeric", "max_fee numeric"];
    assert_eq!(lines(&alice, parameters).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_without_its_suffix_fails_and_never_means_another_column() {
    let (_node, alice) = start().await;
    count(&alice, "CREATE TABLE invoices AS SELECT 2::bigint AS token, 7.00 AS amount").await;
    for sql in [
        "SELECT t.amount FROM transfers t",
        "SELECT (t).amount FROM transfers t",
        "SELECT amount FROM transfers amount",
        "SELECT amount FROM transfers JOIN blocks USING (height)",
        "SELECT * FROM transfers ORDER BY amount",
        "WITH t AS (SELECT * FROM (TABLE transfers) s UNION ALL TABLE transfers) SELECT amount FROM t",
        "SELECT (SELECT max(amount) FROM transfers) FROM invoices",
        "SELECT FROM invoices JOIN transfers USING (amount)",
        "SELECT FROM invoices NATURAL JOIN transfers",
        "SELECT FROM transfers NATURAL JOIN invoices",
    ] {
        assert_hint(&alice, sql, "42703", "Use amount_minor,").await;
    }
    for (sql, column) in [
        ("SELECT transaction FROM wallet_states", "transaction_hash"),
        ("SELECT transaction FROM receipts", "transaction_hash"),
        ("SELECT transaction FROM kanjo_history.invoices", "transaction_hash"),
        ("SELECT balance FROM netting_accounts", "balance_commitment"),
    ] {
        assert_hint(&alice, sql, "42703", &format!("Use {column},")).await;
    }
    for (sql, expected) in [
        ("SELECT amount FROM invoices JOIN transfers USING (token)", "7.00"),
        ("SELECT (SELECT i.amount FROM transfers) FROM invoices i", "7.00"),
        ("SELECT amount_minor AS amount FROM transfers GROUP BY amount ORDER BY amount", "1250"),
        (
            "SELECT t.id = (SELECT transaction_id FROM transfers) AND t.hash = s.transaction_hash
            FROM wallet_states s JOIN transactions t USING (height, position) WHERE s.token = 2",
            "t",
        ),
    ] {
        assert_eq!(one(&alice, sql).await, expected, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn smallest_units_are_paid_only_after_their_conversion() {
    let (node, alice) = start().await;
    let (from, to) = (node.wallet("alice"), node.wallet("bob"));
    let pay = |amount: &str, source: &str| {
        format!("SELECT kanjo.pay('{from}', '{to}', 'EUR', {amount}) FROM {source}")
    };
    let own = format!("wallet_states WHERE wallet = '{from}' AND token = 2");
    assert_hint(&alice, &pay("amount", "payment_requests"), "42703", "kanjo.to_decimal").await;
    for sql in [
        pay("amount_minor", "payment_requests"),
        pay("amount => balance_minor::bigint", &own),
        pay("coalesce(balance_minor - reserved_minor, 0)", &own),
        pay("total", &format!("(SELECT sum(balance_minor) AS total FROM {own}) s")),
        pay(&format!("(SELECT balance_minor FROM {own})"), "(SELECT 1) s"),
        pay("balance_minor / 2", &own),
        pay("round(balance_minor * 0.02)", &own),
        pay("balance_minor::bigint / 2", &own),
        pay("debit_minor", "kanjo.trial_balance(current_date)"),
        "SELECT kanjo.pay_in_zone('', 2, 1, max_fee => fee_minor) FROM pending_payments".to_owned(),
    ] {
        assert_hint(&alice, &sql, "42804", "kanjo.to_decimal").await;
    }
    count(&alice, &pay("kanjo.to_decimal(token, balance_minor) / 5", &own)).await;
    count(&alice, &pay("kanjo.to_decimal(token, balance_minor)", &own)).await;
    let balances = "SELECT amount FROM balances WHERE token = 2 ORDER BY 1";
    assert_eq!(lines(&alice, balances).await, ["0.00", "12.50"]);

    let converted =
        "SELECT kanjo.to_decimal(1, 5), kanjo.to_decimal(2, -5.0), kanjo.to_decimal(9, 5),
        kanjo.to_decimal(2, 340282366920938463463374607431768211455)";
    let expected = "5|-0.05||3402823669209384634633746074317682114.55";
    assert_eq!(lines(&alice, converted).await, [expected]);
    assert_eq!(code(&alice, "SELECT kanjo.to_decimal(2, 12.50)").await, "22023");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_users_own_minor_column_is_paid_only_after_its_conversion() {
    let (node, alice) = start().await;
    let (from, to) = (node.wallet("alice"), node.wallet("bob"));
    count(&alice, "CREATE TABLE bills AS SELECT 250::bigint AS price_minor").await;
    let pay =
        |amount: &str| format!("SELECT kanjo.pay('{from}', '{to}', 'EUR', {amount}) FROM bills");
    for amount in ["price_minor", "price_minor * 2", "(SELECT sum(price_minor) FROM bills)"] {
        assert_hint(&alice, &pay(amount), "42804", "kanjo.to_decimal").await;
    }
    count(&alice, &pay("price_minor / 100.0")).await;
    count(&alice, &pay("kanjo.to_decimal(2, price_minor)")).await;
    let balances = "SELECT amount FROM balances WHERE token = 2 ORDER BY 1";
    assert_eq!(lines(&alice, balances).await, ["5.00", "7.50"]);
    assert_eq!(one(&alice, "SELECT (SELECT price FROM bills) FROM (SELECT 7 price) s").await, "7");
}

/// Returns the operation with which release 0.1.0 stored a view.
fn released_view(name: &str, query: &str, columns: &str) -> Operation {
    let column = |name: &str| ViewColumn { name: name.to_owned(), comment: None };
    let columns = columns.split(' ').map(column).collect();
    let kind = RelationKind::View(View { query: query.into(), columns, dependencies: Vec::new() });
    let change = RelationChange::Create { schema: "public".into(), name: name.into(), kind };
    Operation::Define { relation: None, expected: Hash::ZERO, change: Box::new(change) }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_of_the_last_release_keeps_its_meaning_or_fails_with_the_hint() {
    let (node, alice) = start().await;
    let all = "transaction_id height position time operation kind token from_wallet to_wallet \
        amount reference result";
    let views = [
        released_view("whole", "SELECT * FROM kanjo.transfers", all),
        released_view("named", "SELECT sum(amount) FROM kanjo.transfers", "sum"),
    ];
    submit(&node, views);
    assert_eq!(lines(&alice, "SELECT amount, result FROM whole").await, ["1250|ok"]);
    let pay = "SELECT kanjo.pay(to_wallet, to_wallet, token, amount) FROM whole";
    assert_hint(&alice, pay, "42804", "kanjo.to_decimal").await;
    assert_hint(&alice, "TABLE named", "42703", "Use amount_minor,").await;

    let listed = "SELECT count(DISTINCT table_name) > 0 FROM information_schema.columns";
    assert_eq!(one(&alice, listed).await, "t");
    let definition = one(&alice, "SELECT definition FROM pg_views WHERE viewname = 'named'").await;
    let upgraded = definition.replace("amount", "amount_minor");
    count(&alice, &format!("CREATE OR REPLACE VIEW named AS {upgraded}")).await;
    assert_eq!(one(&alice, "TABLE named").await, "1250");
}
