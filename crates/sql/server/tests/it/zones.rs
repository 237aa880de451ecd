//! Zones by SQL alone: two real ledgers with their SQL servers, and the real relayer between them.

use crate::common::node::{FIRST_BALANCE, Node, key};
use crate::common::text::{all, code, lines, one};
use kanjo_auth::policy::Reach;
use kanjo_client::Client;
use kanjo_relay::{Account, Config, Relayer};
use kanjo_types::{Operation, ResultCode};
use std::time::{Duration, Instant};
use tokio_postgres::Client as Postgres;

const TABLES: [&str; 8] = [
    "zone_clients",
    "zone_packets",
    "zone_receipts",
    "zone_permits",
    "zone_bindings",
    "mirror_tokens",
    "mirror_users",
    "zone_orders",
];

/// Returns the SQLSTATE of a transaction that the ledger recorded as failed.
fn state(result: ResultCode) -> String {
    format!("KJ{:03}", result as u8)
}

/// Waits until a query returns these rows.
async fn wait_for(client: &Postgres, sql: &str, expected: &[&str]) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while lines(client, sql).await != expected && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(lines(client, sql).await, expected, "{sql}");
}

fn registration(name: &str, peer: &Node) -> String {
    let genesis = serde_json::to_string(peer.genesis()).unwrap();
    format!("SELECT kanjo.register_zone('{name}', $${genesis}$$)")
}

/// Alice is the operator of both ledgers, and the issuer.
struct Zones {
    financial: Node,
    business: Node,
}

impl Zones {
    /// Registers each ledger with the other, and allows and mirrors JPY.
    async fn start() -> Self {
        let (financial, business) = (Node::start(), Node::business_zone());
        let (bank, retail) = (financial.connect("alice").await, business.connect("alice").await);
        one(&bank, &registration("retail", &business)).await;
        one(&retail, &registration("bank", &financial)).await;
        one(&bank, "SELECT kanjo.allow_zone('retail', 'JPY')").await;
        one(&retail, "SELECT kanjo.mirror_token('bank', 1, 'JPY', 'Yen', 0)").await;
        Self { financial, business }
    }

    /// Starts a relayer, which stops when it is dropped.
    fn relay(&self) -> Relayer {
        let account = |node: &Node| Account {
            client: Client::new(&node.url()).unwrap(),
            user: node.genesis().user_id("carol").unwrap(),
            key: key(3),
        };
        Relayer::start(Config::new([&self.financial, &self.business].map(account))).unwrap()
    }

    /// Binds the wallets of bob and carol, charges 1,000 for bob, and waits for the mirrors.
    async fn fund(&self) {
        for (name, then) in [("bob", "; SELECT kanjo.charge('retail', 'JPY', 1000)"), ("carol", "")]
        {
            let bind = format!("SELECT kanjo.bind('retail', 1, '{}')", self.financial.wallet(name));
            let client = self.financial.connect(name).await;
            client.batch_execute(&format!("BEGIN; {bind}{then}; COMMIT")).await.unwrap();
        }
        let _relayer = self.relay();
        self.wait_for_balances("1000", "0").await;
    }

    /// Waits until the zone wallets and the mirrors of bob and carol have these balances.
    async fn wait_for_balances(&self, bob: &str, carol: &str) {
        for (node, table) in [(&self.financial, "zone_bindings"), (&self.business, "mirror_users")]
        {
            let sql = format!(
                "SELECT coalesce(balance_minor, 0) FROM {table} LEFT JOIN wallet_states USING (wallet)
                 ORDER BY owner = '{}'",
                self.financial.user("carol")
            );
            wait_for(&node.connect("nobody").await, &sql, &[bob, carol]).await;
        }
        let bank = self.financial.connect("nobody").await;
        wait_for(&bank, "SELECT bool_and(synced) FROM zone_bindings", &["t"]).await;
    }
}

/// Makes an order, and returns the query for its statuses, as the reference describes it.
async fn order(client: &Postgres, arguments: &str) -> String {
    one(client, &format!("SELECT kanjo.pay_in_zone({arguments})")).await;
    let sql = "SELECT id FROM zone_orders
        WHERE transaction_id = current_setting('kanjo.last_transaction')";
    let id = one(client, sql).await;
    format!(
        "SELECT status, result, amount_minor, fee_minor, reference FROM zone_orders WHERE id = '{id}' ORDER BY height"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn money_is_charged_paid_returned_and_recalled() {
    let zones = Zones::start().await;
    zones.fund().await;
    let Zones { financial, business } = &zones;
    let (bob, mirror) = (financial.connect("bob").await, business.connect("mirror_bob").await);
    let (carol, wallet) = (financial.user("carol"), financial.wallet("alice"));
    let paid = order(&mirror, &format!("'{carol}', 'JPY', 480, 'invoice 7'")).await;
    let paid_out = order(&mirror, &format!("'{wallet}', 'JPY', 20, max_fee => 5")).await;
    assert_eq!(lines(&mirror, &paid).await, ["accepted||480||invoice 7"]);
    assert!(lines(&bob, &paid).await.is_empty());
    let in_flight = "SELECT port, payload::jsonb #>> '{order,amount_minor}' FROM zone_packets
        WHERE status = 'in_flight' ORDER BY sequence";
    assert_eq!(lines(&mirror, in_flight).await, ["kanjo.order|480", "kanjo.order|20"]);

    let relayer = zones.relay();
    wait_for(&bob, &paid, &["settled|ok|480|0|invoice 7"]).await;
    wait_for(&mirror, &paid, &["accepted||480||invoice 7", "delivered|ok|480|0|invoice 7"]).await;
    wait_for(&mirror, &paid_out, &["accepted||20||", "delivered|ok|20|0|"]).await;
    zones.wait_for_balances("500", "480").await;
    drop(relayer);

    // A recall overtakes an order.
    let late = order(&mirror, &format!("'{carol}', 'JPY', 400")).await;
    one(&bob, "SELECT kanjo.recall('retail', 'JPY', 200)").await;
    let _relayer = zones.relay();
    wait_for(&bob, &late, &["refused|insufficient_funds|400||"]).await;
    wait_for(&mirror, &late, &["accepted||400||", "returned|insufficient_funds|400||"]).await;
    zones.wait_for_balances("300", "480").await;
    one(&bob, "SELECT kanjo.recall('retail', 'JPY')").await;
    zones.wait_for_balances("0", "480").await;
    assert_eq!(financial.balance(&bob, "bob").await, FIRST_BALANCE - 500);
    assert_eq!(financial.balance(&bob, "alice").await, FIRST_BALANCE + 20);

    let counters = "SELECT name, sent, in_flight, frozen_height, expires > now() FROM zone_clients";
    assert_eq!(lines(&mirror, counters).await, ["bank|3|0||t"]);
    let results =
        "SELECT result FROM zone_receipts JOIN zone_clients ON id = client ORDER BY sequence";
    assert_eq!(lines(&bob, results).await, ["ok", "ok", "insufficient_funds"]);
    let kinds = "SELECT DISTINCT kind FROM journal WHERE height > 0 ORDER BY kind";
    assert_eq!(lines(&bob, kinds).await, ["charge", "order", "recall"]);
    let client = one(&bob, "SELECT id FROM zone_clients").await;
    let by_key = format!(
        "SELECT put_in_minor, taken_out_minor FROM zone_bindings
         WHERE client = '{client}' AND owner = '{}' AND token = 1",
        financial.user("bob")
    );
    assert_eq!(lines(&bob, &by_key).await, ["1000|500"]);
    for table in TABLES {
        let sql = format!("TABLE {table}");
        assert!(all(&bob, &sql).await.len() + all(&mirror, &sql).await.len() > 0, "{table}");
    }
    let versions =
        "SELECT status FROM kanjo_history.zone_packets WHERE sequence = 1 ORDER BY version";
    assert_eq!(lines(&mirror, versions).await, ["in_flight", "acknowledged"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_function_needs_its_signer_and_valid_arguments() {
    let zones = Zones::start().await;
    zones.fund().await;
    let Zones { financial, business } = &zones;
    let (carol, wallet) = (financial.user("carol"), financial.wallet("bob"));
    let trust = "(SELECT trust FROM zone_clients)";
    let (peer, pay) = ("ab".repeat(32), format!("pay_in_zone('{carol}', 'JPY'"));
    let denied = || "42501".to_owned();
    let cases = [
        (financial, "bob", format!("register_zone('energy', '{peer}', {trust})"), denied()),
        (financial, "bob", format!("revive_zone('retail', {trust})"), denied()),
        (business, "bob", "mirror_token('bank', 2, 'EUR', 'Euro', 2)".into(), denied()),
        (
            financial,
            "bob",
            "allow_zone('retail', 'JPY', false)".into(),
            state(ResultCode::NotIssuer),
        ),
        (
            financial,
            "alice",
            format!("bind('retail', 'JPY', '{wallet}')"),
            state(ResultCode::NotWalletOwner),
        ),
        (financial, "nobody", "recall('retail', 'JPY')".into(), denied()),
        (financial, "alice", "charge('retail', 'JPY', 1)".into(), state(ResultCode::NotBound)),
        (business, "bob", format!("{pay}, 1)"), denied()),
        (business, "mirror_bob", format!("{pay}, 1001)"), state(ResultCode::InsufficientFunds)),
        (business, "mirror_bob", format!("{pay}, 0.5)"), "22023".into()),
        (business, "mirror_bob", format!("{pay}, 1, max_fee => -1)"), "22023".into()),
        (business, "mirror_bob", "pay_in_zone('carol', 'JPY', 1)".into(), "22P02".into()),
        (financial, "bob", "recall('retail', 'JPY', NULL)".into(), "22004".into()),
        (financial, "bob", "charge('energy', 'JPY', 1)".into(), "42704".into()),
        (financial, "bob", "charge('retail', 'USD', 1)".into(), "42704".into()),
        (financial, "bob", "charge('retail', 'JPY', 1) + 1".into(), "0A000".into()),
        (
            financial,
            "bob",
            format!("bind('retail', 'EUR', '{wallet}')"),
            state(ResultCode::ZoneNotAllowed),
        ),
        (financial, "alice", "register_zone('energy', '{}')".into(), "22P02".into()),
        (
            financial,
            "alice",
            format!("register_zone('retail', '{peer}', {trust})"),
            state(ResultCode::ZoneExists),
        ),
        (financial, "alice", format!("register_zone('Energy', '{peer}', {trust})"), "22023".into()),
        (business, "alice", "mirror_token('bank', -1, 'EUR', 'Euro', 2)".into(), "22003".into()),
    ];
    for (node, role, call, expected) in cases {
        let client = node.connect(role).await;
        assert_eq!(
            code(&client, &format!("SELECT kanjo.{call}")).await,
            expected,
            "{role}: {call}"
        );
    }
    let (alice, bob) = (financial.connect("alice").await, financial.connect("bob").await);
    let charge = "SELECT kanjo.charge('retail', 'JPY', 1)";
    assert_eq!(code(&bob, &format!("CREATE VIEW trap AS {charge}")).await, "0A000");
    bob.batch_execute(&format!("BEGIN; {charge}; ROLLBACK")).await.unwrap();
    assert_eq!(code(&bob, &format!("BEGIN READ ONLY; {charge}")).await, "25006");
    zones.wait_for_balances("1000", "0").await;

    one(&alice, &format!("SELECT kanjo.register_zone('energy', '{peer}', {trust})")).await;
    let revive = "SELECT kanjo.revive_zone(id, jsonb_set(trust::jsonb, '{height}', '70')::text)
        FROM zone_clients WHERE name = 'energy'";
    one(&alice, revive).await;
    assert_eq!(
        one(&alice, "SELECT peer_height FROM zone_clients WHERE name = 'energy'").await,
        "70"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_without_read_all_plans_its_own_operations_but_reads_no_table_of_zones() {
    let Zones { financial, business: _business } = Zones::start().await;
    financial
        .connect("bob")
        .await
        .batch_execute("CREATE TABLE loot (n bigint PRIMARY KEY)")
        .await
        .unwrap();
    let planner = financial.server.as_ref().unwrap().planner();
    let plan = |sql: String| planner.plan(financial.user("bob").parse().unwrap(), Reach::Own, sql);
    for table in TABLES {
        let refused =
            plan(format!("INSERT INTO loot SELECT count(*) FROM {table}")).await.unwrap_err();
        assert!(refused.to_string().contains("read-all"), "{table}: {refused}");
    }
    let planned = plan("SELECT kanjo.charge('retail', 'JPY', 5)".to_owned()).await.unwrap();
    assert!(matches!(planned.body.operations[..], [Operation::Zone { .. }]));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unbound_wallet_is_emptied_and_shown_as_unbound() {
    let zones = Zones::start().await;
    let (bob, home) = (zones.financial.connect("bob").await, zones.financial.wallet("bob"));
    let bind =
        format!("SELECT kanjo.bind('retail', 1, '{home}'); SELECT kanjo.charge('retail', 1, 9)");
    for (script, expected) in [(&*bind, "t|9|0"), ("SELECT kanjo.unbind('retail', 'JPY')", "f|9|9")]
    {
        bob.batch_execute(script).await.unwrap();
        assert_eq!(
            lines(&bob, "SELECT is_bound, put_in_minor, taken_out_minor FROM zone_bindings").await,
            [expected]
        );
    }
}
