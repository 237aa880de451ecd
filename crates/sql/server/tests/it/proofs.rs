//! Tests of proofs requested through SQL and verified against the genesis alone.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)] // Allowed in tests.

use crate::common;

use common::node::Node;
use common::text::{code, one};
use kanjo_proof::{Fact, ProofFile, Statement};
use kanjo_types::Record;
use tokio_postgres::Client;

async fn run(client: &Client, sql: &str) {
    client.batch_execute(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
}

async fn proven(node: &Node, client: &Client, expression: &str) -> Statement {
    let text = one(client, &format!("SELECT {expression}")).await;
    let file = ProofFile::from_json(&text).unwrap_or_else(|error| panic!("{expression}: {error}"));
    file.check(node.genesis()).unwrap_or_else(|error| panic!("{expression}: {error}"))
}

async fn proven_text(node: &Node, client: &Client, expression: &str) -> String {
    proven(node, client, expression).await.fact.to_string()
}

const INVOICES: &str = "
    CREATE TABLE invoices (
        id int PRIMARY KEY, payer text, amount numeric(12, 2), due date, paid boolean DEFAULT false
    );
    INSERT INTO invoices VALUES
        (1, 'it''s me', 12.5, '2026-02-01'), (2, 'b', -0.07, NULL), (5, 'e', 5, '1969-12-31');
    DELETE FROM invoices WHERE id = 5;";

#[tokio::test(flavor = "multi_thread")]
async fn rows_absence_and_ranges_are_proven_with_column_names() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    run(&alice, INVOICES).await;
    let first = "id = 1, payer = 'it''s me', amount = 12.50, due = 2026-02-01, paid = false \
                 (version 1)";
    let second = "id = 2, payer = 'b', amount = -0.07, due = null, paid = false (version 1)";
    let row = proven_text(&node, &alice, "kanjo.prove_row('invoices', 1)").await;
    assert_eq!(row, format!("row of table invoices: {first} is current"));
    // A deleted row, and one that never existed.
    for id in [5, 7] {
        let row = proven_text(&node, &alice, &format!("kanjo.prove_row('invoices', {id})")).await;
        assert_eq!(row, format!("there is no row of table invoices with id = {id}"));
    }
    let range = proven_text(&node, &alice, "kanjo.prove_range('public.invoices', 0, 10)").await;
    let head = "2 rows of table invoices from id = 0 to id = 10, none left out";
    assert_eq!(range, format!("{head}\n  {first}\n  {second}"));
    let all = proven_text(&node, &alice, "kanjo.prove_range('invoices')").await;
    assert_eq!(all, format!("all 2 rows of table invoices\n  {first}\n  {second}"));
    // One proof per row of a query.
    let sql = "SELECT count(*) FROM (SELECT kanjo.prove_row('invoices', id) AS p FROM invoices) x \
               WHERE p LIKE '%kanjo_proof%'";
    assert_eq!(one(&alice, sql).await, "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ledgers_own_rows_and_its_digest_are_proven() {
    let node = Node::start();
    let alice = node.connect("alice").await;
    let wallet = node.wallet("bob");
    let state = format!("kanjo.prove_row('wallet_states', '{wallet}', 1)");
    let Fact::State { record: Record::WalletState(state) } =
        proven(&node, &alice, &state).await.fact
    else {
        panic!("expected a wallet state")
    };
    assert_eq!((state.wallet, state.balance.0), (wallet, 1_000_000));
    let none = proven_text(&node, &alice, "kanjo.prove_row('tokens', 9)").await;
    assert_eq!(none, "there is no token 9");
    let Fact::Ranges { ranges } =
        proven(&node, &alice, "kanjo.prove_range('wallet_states')").await.fact
    else {
        panic!("lists")
    };
    assert_eq!(ranges.iter().map(|list| list.records.len()).sum::<usize>(), 3);
    let tokens = proven_text(&node, &alice, "kanjo.prove_range('tokens', 1, 1)").await;
    assert!(tokens.contains("token 1 JPY") && !tokens.contains("EUR"), "{tokens}");

    let digest = proven(&node, &alice, "kanjo.digest()").await;
    let sql = format!("SELECT hash FROM blocks WHERE height = {}", digest.at.height);
    assert_eq!(one(&alice, &sql).await, digest.at.header.to_string());
    run(&alice, "SET kanjo.as_of = 0").await;
    assert_eq!(proven(&node, &alice, "kanjo.digest()").await.at.height, 0);
    assert_eq!(code(&alice, "SELECT kanjo.prove_row('tokens', 1)").await, "0A000");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_proof_requests_are_refused() {
    let node = Node::start();
    let (alice, bob) = (node.connect("alice").await, node.connect("bob").await);
    run(&alice, INVOICES).await;
    for (call, expected) in [
        ("prove_row('nothing', 1)", "42P01"),
        ("prove_row('invoices')", "22023"),
        ("prove_row('invoices', 1, 2)", "22023"),
        ("prove_row('invoices', 'x')", "22P02"),
        ("prove_row('wallet_states', 'x', 1)", "22023"),
        ("prove_row('freezes', 1)", "22023"),
        ("prove_range('invoices', 10, 1)", "22023"),
        ("prove_ranges('invoices')", "22023"),
    ] {
        assert_eq!(code(&alice, &format!("SELECT kanjo.{call}")).await, expected, "{call}");
    }
    // Privileges apply to proofs too, however the rows are addressed.
    assert_eq!(code(&bob, "SELECT kanjo.prove_row('invoices', 1)").await, "42501");
    let (from, to) = kanjo_types::row::relation_bounds(kanjo_types::RelationId(1));
    let rows = format!("SELECT kanjo.prove_ranges('rows.{}.{}')", from.0, to.0);
    assert_eq!(code(&bob, &rows).await, "42501");
    assert!(one(&alice, &rows).await.contains("kanjo_proof"));
    let all = format!("SELECT kanjo.prove_ranges('rows.{}.{}')", "0".repeat(64), "f".repeat(64));
    assert_eq!(code(&bob, &all).await, "42P01");
    let null: Option<String> =
        alice.query_one("SELECT kanjo.prove_row('invoices', NULL)", &[]).await.unwrap().get(0);
    assert_eq!(null, None);
}
