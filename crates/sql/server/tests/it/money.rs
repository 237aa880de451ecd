//! Payments in SQL transactions: reads that guard them, their visibility, and idempotency keys.

use crate::common::node::{FIRST_BALANCE, Node, USERS, key};
use crate::common::text::{code, lines, one};
use crate::histories::{Money, TABLES, TransactionLog, edges, run_with, topological_order};
use kanjo_api::SubmitOutcome;
use kanjo_client::{Client, TransactionBuilder};
use kanjo_types::policy::{Fee, Policy};
use kanjo_types::transaction::CreateToken;
use kanjo_types::{Amount, Operation, TokenId, WalletId};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use tokio_postgres::Client as Postgres;

const JPY: TokenId = TokenId(1);
/// The first token that a test creates.
const NEW: TokenId = TokenId(3);

/// Submits operations of alice, who is the operator, over HTTP.
pub fn submit(node: &Node, operations: impl IntoIterator<Item = Operation>) {
    let draft = TransactionBuilder::new(
        node.genesis().chain_id(),
        node.genesis().user_id("alice").unwrap(),
    );
    let signed = draft.operations(operations).sign(&key(1)).unwrap();
    let outcome = Client::new(&node.url()).unwrap().submit(&signed).unwrap();
    assert!(
        matches!(outcome, SubmitOutcome::Recorded { result, .. } if result.is_ok()),
        "{outcome:?}"
    );
}

fn create_token(node: &Node, symbol: &str, policy: Policy) -> Operation {
    let (symbol, name, issuer) =
        (symbol.into(), symbol.into(), node.genesis().user_id("alice").unwrap());
    Operation::CreateToken(CreateToken {
        symbol,
        name,
        decimals: 0,
        issuer,
        policy: Box::new(policy),
        grants: Vec::new(),
    })
}

/// Creates further wallets of alice.
fn create_wallets(node: &Node, numbers: std::ops::Range<u64>) -> Vec<WalletId> {
    let owner = node.genesis().user_id("alice").unwrap();
    submit(node, numbers.clone().map(|number| Operation::CreateWallet { owner, number }));
    numbers.map(|number| WalletId::derive(node.genesis().chain_id(), owner, number)).collect()
}

fn transfer(token: TokenId, from: WalletId, to: WalletId, amount: u128) -> Operation {
    Operation::Transfer { token, from, to, amount: Amount(amount), reference: String::new() }
}

/// Returns the statement with which bob pays carol. `rest` are the arguments from the amount on.
fn pay(node: &Node, rest: &str) -> String {
    format!("SELECT kanjo.pay('{}', '{}', 'JPY', {rest})", node.wallet("bob"), node.wallet("carol"))
}

/// Returns the SQLSTATE of some statements, and leaves the session outside of a transaction.
async fn outcome(client: &Postgres, sql: &str) -> String {
    let error = client.batch_execute(sql).await.err();
    client.batch_execute("ROLLBACK").await.unwrap();
    error.map_or("00000".to_owned(), |error| error.code().unwrap().code().to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn payments_tables_and_http_payments_over_two_servers_are_serializable() {
    const CLIENTS: usize = 6;
    const PAYEES: u64 = 8;
    let node = Node::start();
    let second = node.second_server();
    let issue =
        |name| Operation::Issue { token: NEW, to: node.wallet(name), amount: Amount(1 << 100) };
    submit(
        &node,
        [create_token(&node, "BIT", Policy::default())].into_iter().chain(USERS.map(issue)),
    );
    let payees = create_wallets(&node, 1..1 + PAYEES);
    let alice = node.connect("alice").await;
    alice.batch_execute(TABLES).await.unwrap();
    let (mut clients, mut payers) = (Vec::new(), Vec::new());
    for (role, server) in
        USERS.into_iter().cycle().zip([&node, &second].into_iter().cycle()).take(CLIENTS)
    {
        clients.push(server.connect(role).await);
        payers.push(node.wallet(role).to_string());
    }
    let (names, bits) = (
        payees.iter().map(WalletId::to_string).collect(),
        Mutex::new(vec![Vec::new(); payees.len()]),
    );
    let money = Arc::new(Money { payers, payees: names, token: NEW.0, bits });
    let shared = Arc::clone(&money);
    let sql = tokio::spawn(async move { run_with(clients, 40, Some(&shared)).await });
    let mut by_http = Vec::new();
    while !sql.is_finished() && by_http.len() < 80 {
        let mut txn = TransactionLog { id: -1 - by_http.len() as i64, ..TransactionLog::default() };
        let payee = by_http.len() % payees.len();
        submit(
            &node,
            [transfer(NEW, node.wallet("alice"), payees[payee], money.amount(&mut txn, payee))],
        );
        by_http.push((txn.id, txn));
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    let mut history = sql.await.unwrap();
    let guarded =
        history.committed.values().filter(|it| !it.paid.is_empty() && !it.seen_payments.is_empty());
    assert!(guarded.count() > 0 && history.unknown.is_empty(), "{history:?}");
    history.committed.extend(by_http);
    history.check(&alice).await;
    for payee in 0..payees.len() {
        let paid = history.committed.values().filter(|it| it.paid.contains(&payee)).map(|it| it.id);
        assert_eq!(money.read(&alice, payee, 0).await.unwrap(), paid.collect::<BTreeSet<_>>());
    }
}

#[test]
fn the_checker_detects_two_payments_that_each_missed_the_other() {
    let guarded = |id, seen: &[i64]| {
        let seen_payments = [(0, seen.iter().copied().collect())].into();
        (id, TransactionLog { id, seen_payments, paid: [0].into(), ..TransactionLog::default() })
    };
    let all = [guarded(1, &[]), guarded(2, &[])].into();
    assert!(topological_order(&all, &edges(&all)).is_err());
    let all = [guarded(1, &[2]), guarded(2, &[])].into();
    assert_eq!(topological_order(&all, &edges(&all)).unwrap(), [2, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_read_of_the_ledger_is_a_condition_or_refuses_the_commit() {
    let node = Node::start();
    let (client, [alice, bob, carol]) =
        (node.connect("bob").await, USERS.map(|name| node.wallet(name)));
    let view = format!("CREATE VIEW mine AS SELECT amount FROM balances WHERE wallet = '{bob}'");
    client.batch_execute(&format!("{view}; {}", pay(&node, "1"))).await.unwrap();
    let known = one(&client, "SHOW kanjo.last_transaction").await;
    let owner = node.genesis().user_id("alice").unwrap();
    let unborn = WalletId::derive(node.genesis().chain_id(), owner, 9);
    let to = |wallet| transfer(JPY, alice, wallet, 1);
    let issue = |token| Operation::Issue { token, to: bob, amount: Amount(1) };
    // A read, a concurrent operation, and the outcome of a payment that follows the read.
    for (read, concurrent, expected) in [
        (format!("balances WHERE wallet = '{bob}' AND token = 1"), to(bob), "40001"),
        (format!("balances WHERE wallet = '{bob}' AND token = 1"), to(carol), "00000"),
        (format!("balances WHERE wallet = '{bob}' AND symbol = 'JPY'"), to(bob), "40001"),
        (format!("balances WHERE wallet = '{bob}' AND symbol = 'JPY'"), to(carol), "00000"),
        (format!("balances WHERE wallet = '{bob}' AND token = 2"), issue(TokenId(2)), "40001"),
        ("balances WHERE amount < 0".to_owned(), to(carol), "40001"),
        ("mine".to_owned(), to(bob), "40001"),
        (format!("journal WHERE wallet = '{bob}'"), to(bob), "40001"),
        (format!("journal WHERE wallet = '{bob}'"), to(carol), "00000"),
        (format!("kanjo_history.balances WHERE wallet = '{bob}'"), to(bob), "40001"),
        (
            format!("wallets WHERE id = '{unborn}'"),
            Operation::CreateWallet { owner, number: 9 },
            "40001",
        ),
        ("tokens WHERE symbol = 'JPY'".to_owned(), issue(JPY), "00000"),
        ("tokens WHERE issued_minor > 0".to_owned(), issue(JPY), "40001"),
        (
            "tokens WHERE symbol = 'GBP'".to_owned(),
            create_token(&node, "GBP", Policy::default()),
            "40001",
        ),
        ("transfers WHERE reference = 'invoice 1'".to_owned(), to(carol), "0A000"),
        ("blocks".to_owned(), to(carol), "0A000"),
        ("blocks WHERE height <= 1000000".to_owned(), to(carol), "0A000"),
        ("payment_statuses".to_owned(), to(carol), "0A000"),
        ("trial_balance".to_owned(), to(carol), "0A000"),
        ("kanjo.trial_balance(current_date)".to_owned(), to(carol), "0A000"),
        (
            format!(
                "transactions WHERE id = '{}'",
                kanjo_types::TransactionId(kanjo_types::Hash([7; 32]))
            ),
            to(carol),
            "0A000",
        ),
        (format!("transactions WHERE id = '{known}'"), to(bob), "00000"),
        (format!("payment_statuses WHERE transaction_id = '{known}'"), to(bob), "00000"),
        ("transfers WHERE height <= 1".to_owned(), to(bob), "00000"),
        ("transfers FOR SYSTEM_TIME AS OF 1".to_owned(), to(bob), "00000"),
        ("balances FOR SYSTEM_TIME AS OF now() - interval '1 ms'".to_owned(), to(bob), "00000"),
        ("balances FOR SYSTEM_TIME AS OF now()".to_owned(), to(bob), "0A000"),
        ("mine FOR SYSTEM_TIME AS OF '2999-01-01'".to_owned(), to(bob), "0A000"),
        (format!("kanjo.prove_row('wallet_states', '{bob}', 1)"), to(bob), "0A000"),
    ] {
        let start = format!(
            "BEGIN; SAVEPOINT s; SELECT count(*) FROM {read}; ROLLBACK TO s; {}",
            pay(&node, "1")
        );
        client.batch_execute(&start).await.unwrap();
        submit(&node, [concurrent]);
        assert_eq!(outcome(&client, "COMMIT").await, expected, "{read}");
    }
    assert_eq!(outcome(&client, "BEGIN; SELECT count(*) FROM transfers; COMMIT").await, "00000");
    let report =
        "CREATE TABLE report AS SELECT count(*) FROM transfers FOR SYSTEM_TIME AS OF now()";
    assert_eq!(outcome(&client, report).await, "00000");

    // The ledger examines only so many rows for one condition.
    let scan =
        format!("{} WHERE EXISTS (SELECT FROM wallets WHERE owner = '{owner}')", pay(&node, "1"));
    create_wallets(&node, 10..1_030);
    assert_eq!(one(&client, "SELECT count(*) FROM wallets").await, "1024");
    assert_eq!(outcome(&client, &scan).await, "00000");
    create_wallets(&node, 1_030..1_031);
    assert_eq!(outcome(&client, &scan).await, "0A000");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_sees_its_own_payments_with_their_fees() {
    let node = Node::start();
    let (client, [alice, bob, carol]) =
        (node.connect("bob").await, USERS.map(|name| node.wallet(name)));
    let fee = Some(Fee::new(Amount(3), 0, alice));
    let issue = Operation::Issue { token: NEW, to: bob, amount: Amount(1_000) };
    submit(&node, [create_token(&node, "FEE", Policy { fee, ..Policy::default() }), issue]);
    let balances =
        "SELECT amount, version IS NULL FROM balances WHERE symbol = 'FEE' ORDER BY amount";
    let guarded = format!(
        "SELECT kanjo.pay('{bob}', '{carol}', 'FEE', 400)
         WHERE (SELECT amount FROM balances WHERE wallet = '{bob}' AND symbol = 'FEE') >= 598"
    );
    client.batch_execute(&format!("BEGIN; SAVEPOINT s; {guarded}")).await.unwrap();
    assert_eq!(lines(&client, balances).await, ["3|t", "400|t", "597|t"]);
    assert!(lines(&client, &guarded).await.is_empty());
    assert_eq!(
        one(&client, &format!("SELECT count(*) FROM wallets WHERE id = '{bob}'")).await,
        "1"
    );
    for hidden in ["transfers".to_owned(), format!("journal WHERE wallet = '{bob}'")] {
        assert_eq!(code(&client, &format!("SAVEPOINT t; SELECT * FROM {hidden}")).await, "0A000");
        client.batch_execute("ROLLBACK TO t").await.unwrap();
    }
    client.batch_execute("ROLLBACK TO s").await.unwrap();
    assert_eq!(lines(&client, balances).await, ["1000|f"]);
    client.batch_execute(&format!("{guarded}; {guarded}; COMMIT")).await.unwrap();
    assert_eq!(lines(&client, balances).await, ["3|f", "400|f", "597|f"]);

    let read = format!("SELECT amount FROM balances WHERE wallet = '{bob}' AND token = 1");
    assert_eq!(outcome(&client, &format!("{}; {read}", pay(&node, "1e9"))).await, "KJ012");
    // The supply of a token without a fee may change meanwhile, but not the balance that is read.
    let issue = Operation::Issue { token: JPY, to: alice, amount: Amount(1) };
    for (concurrent, expected) in [(issue, "00000"), (transfer(JPY, alice, bob, 1), "40001")] {
        let begin = format!("BEGIN ISOLATION LEVEL SERIALIZABLE; {}", pay(&node, "1"));
        client.batch_execute(&begin).await.unwrap();
        submit(&node, [concurrent]);
        assert_eq!(outcome(&client, &format!("{read}; COMMIT")).await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_with_the_same_idempotency_key_changes_nothing() {
    let node = Node::start();
    let second = node.second_server();
    let (one_server, other) = (node.connect("bob").await, second.connect("bob").await);
    let keyed = |amount: u32, key: &str| pay(&node, &format!("{amount}, idempotency_key => {key}"));
    let read = format!("SELECT FROM balances WHERE wallet = '{}'", node.wallet("bob"));
    let guarded = format!("{} WHERE EXISTS ({read})", keyed(1, "'a'"));
    one_server.batch_execute(&guarded).await.unwrap();
    other.batch_execute(&guarded).await.unwrap();
    let last = "SHOW kanjo.last_transaction";
    assert_eq!(one(&one_server, last).await, one(&other, last).await);

    // Both are open before either commits.
    for client in [&one_server, &other] {
        client.batch_execute(&format!("BEGIN; {}", keyed(10, "'b'"))).await.unwrap();
    }
    let (first, again) =
        tokio::join!(one_server.batch_execute("COMMIT"), other.batch_execute("COMMIT"));
    assert!(first.is_ok() || again.is_ok());

    // A conflict does not use up the key.
    other.batch_execute(&format!("BEGIN; {read}; {}", keyed(100, "'c'"))).await.unwrap();
    submit(&node, [transfer(JPY, node.wallet("alice"), node.wallet("bob"), 1)]);
    assert_eq!(outcome(&other, "COMMIT").await, "40001");
    other.batch_execute("CREATE TABLE sent (n int)").await.unwrap();
    let with_rows = |rows| format!("INSERT INTO sent SELECT generate_series(1, {rows}); ");
    for (sql, expected) in [
        (with_rows(1) + &keyed(100, "'c'"), "00000"),
        (with_rows(1) + &keyed(100, "'c'"), "23505"),
        (format!("{}; {read}", keyed(100, "'c'")), "23505"),
        (keyed(101, "'c'"), "22023"),
        // These commit in steps.
        (with_rows(8_200) + &keyed(1_000, "'d'"), "00000"),
        (with_rows(8_200) + &keyed(1_000, "'d'"), "23505"),
        (keyed(5_000, "'e'") + " FROM generate_series(1, 2)", "00000"),
        (keyed(5_000, "'e'") + " FROM generate_series(1, 2)", "00000"),
        (keyed(1, "'f' || n") + " FROM generate_series(1, 2) n", "22023"),
        (keyed(9_000_000, "'g'"), "KJ012"),
        (keyed(9_000_000, "'g'"), "KJ012"),
        (keyed(1, "NULL"), "22004"),
        (keyed(1, "''"), "22023"),
    ] {
        assert_eq!(outcome(&other, &sql).await, expected, "{sql}");
    }
    assert_eq!(node.balance(&other, "carol").await, FIRST_BALANCE + 11_111);
    assert_eq!(one(&other, "SELECT count(*) FROM sent").await, "8201");
    drop(second);
    assert!(node.audit().ok);
}
