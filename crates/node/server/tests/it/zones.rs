//! The zone endpoints of two nodes, between which the test itself relays: statuses, proofs after a
//! slot is reused, listings, events, metrics, and who may read what.

use crate::access::Bank;
use crate::common::{TestLedger, key, post_json, succeeded};
use kanjo_api::events::EventId;
use kanjo_api::zones::{Order, OrderStatus, OrderUpdate, ZoneTokenRole};
use kanjo_auth::{ApiKey, Credential, Scope, Scopes};
use kanjo_client::zones::{FollowError, OrderRequest, OrderWatch, ZonePair, register};
use kanjo_client::{Client, EventQuery, Page, TransactionBuilder};
use kanjo_proof::evidence::{PacketEvidence, Succession};
use kanjo_proof::{Fact, Proof, ProofFile, TrustPolicy};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::zone::client::{ClientStatus, ClientTrust};
use kanjo_types::zone::order::{BindingId, Payee, ZoneOperation};
use kanjo_types::{
    Amount, ClientId, Membership, Operation, OrderId, SignedTransaction, TokenId, WalletId, codec,
};
use std::time::Duration;

const JPY: TokenId = TokenId(2);
const MIRROR: TokenId = TokenId(3);
const CHARGE: u128 = 1_000;

/// A financial zone and a business zone. Users 1 to 3 are bound, and user 1 has charged.
struct Zones {
    financial: Bank,
    business: Bank,
    pair: ZonePair,
}

fn trust(peer: &Bank) -> ClientTrust {
    ClientTrust::new(&Membership::from_genesis(&peer.ledger.genesis), 0)
}

/// Brings all of `from`'s packets and receipts to `to`.
fn relay(from: &Bank, to: &Bank) {
    let client = ClientId::derive(from.ledger.chain, to.ledger.chain);
    let slots = |table| (table, RowKey::slot(client, 0), RowKey::slot(client, u32::MAX));
    let text = from.admin.proof_of_ranges(&[Table::ZonePackets, Table::ZoneReceipts].map(slots));
    let Proof::Ranges(proof) = ProofFile::from_json(&text.unwrap()).unwrap().proof else {
        panic!()
    };
    let trusted = Membership::from_genesis(&from.ledger.genesis);
    let succession = Succession { trusted, steps: Vec::new() };
    let evidence = codec::to_bytes(&PacketEvidence { succession, proof });
    let client = ClientId::derive(to.ledger.chain, from.ledger.chain);
    to.run(0, vec![Operation::RelayPackets { client, evidence }]);
}

/// Registers each ledger with the other, and mirrors users 1 to 3 under a name and a symbol.
fn connect(financial: &Bank, business: &Bank, [name, symbol]: [&str; 2], slots: u32) -> ZonePair {
    let pair = ZonePair { financial: financial.ledger.chain, business: business.ledger.chain };
    financial.run(0, vec![register("retail", pair.business, trust(business))]);
    financial.run(0, vec![pair.allow(JPY, true)]);
    let (name, peer, trust) = (name.to_owned(), pair.financial, trust(financial).into());
    business.run(0, vec![Operation::RegisterZone { name, peer, trust, slots: Some(slots) }]);
    business.run(0, vec![pair.mirror_token(JPY, symbol, "Yen", 0, 10)]);
    let TestLedger { users, wallets, .. } = &financial.ledger;
    (1..4).for_each(|user| _ = financial.run(user, vec![pair.bind(JPY, wallets[user])]));
    financial.run(1, vec![pair.charge(JPY, users[1], Amount(CHARGE))]);
    let bindings = users[1..].iter().map(|&owner| BindingId { owner, token: JPY }).collect();
    let sync = ZoneOperation::Sync { client: pair.business_client(), bindings };
    financial.run(0, vec![Operation::Zone { operation: sync.into() }]);
    relay(financial, business);
    relay(business, financial);
    pair
}

impl Zones {
    fn start(slots: u32) -> Self {
        let [financial, business] = ["bank", "retail"].map(|it| Bank::of(TestLedger::named(it, 4)));
        let pair = connect(&financial, &business, ["bank", "DJPY"], slots);
        Self { financial, business, pair }
    }

    /// Signs orders of user 1 to user 2.
    fn sign(&self, amounts: &[u128]) -> SignedTransaction {
        let users = &self.financial.ledger.users;
        let order =
            |&amount| OrderRequest::new(MIRROR, users[1], Payee::User(users[2]), Amount(amount));
        let builder = TransactionBuilder::new(self.pair.business, self.pair.mirror_user(users[1]));
        builder
            .operations(amounts.iter().map(|it| order(it).reference("tea").into()))
            .sign(&key(1))
            .unwrap()
    }

    fn order(&self, amount: u128) -> OrderId {
        let signed = self.sign(&[amount]);
        assert!(succeeded(&self.business.admin.submit(&signed).unwrap()));
        OrderId::derive(signed.body.id(), 0, 0)
    }

    fn finish_orders(&self) {
        relay(&self.business, &self.financial);
        relay(&self.financial, &self.business);
    }

    fn stop(self) {
        [self.financial, self.business].into_iter().for_each(|zone| zone.node.stop().unwrap());
    }
}

fn status(client: &Client, id: OrderId) -> Option<OrderStatus> {
    let found = client.order(id, None, false);
    found
        .inspect_err(|it| assert_eq!(it.code(), Some("unknown_order")))
        .ok()
        .map(|it| it.order.status)
}

fn proven(zone: &Bank, id: OrderId) -> Order {
    let file = ProofFile::from_json(&zone.admin.proof_of_order(id, None).unwrap()).unwrap();
    let fact = file.check_with_policy(&zone.ledger.genesis, &TrustPolicy::default()).unwrap().fact;
    let Fact::Version { record, transaction: None, .. } = fact else { panic!("{fact:?}") };
    Order::of(&record).unwrap()
}

#[test]
fn an_order_goes_through_its_statuses_and_stays_provable_after_its_slot_is_reused() {
    let zones = Zones::start(1);
    let (financial, business) = (&zones.financial.admin, &zones.business.admin);
    let signed = zones.sign(&[300]);
    let response = post_json(zones.business.node.address(), &serde_json::to_vec(&signed).unwrap());
    let id: OrderId = response.json()["created"][0]["id"].as_str().unwrap().parse().unwrap();
    assert_eq!([status(financial, id), status(business, id)], [None, Some(OrderStatus::Accepted)]);
    assert_eq!(business.packets("bank", None, 10).unwrap().packets[0].order, Some(id));
    assert!(
        business.metrics().unwrap().contains("kanjo_zone_packets_in_flight{zone=\"bank\"} 1\n")
    );

    let watch = OrderWatch::new(business, id).with_financial(financial, zones.pair);
    let open = watch.wait(OrderStatus::Settled, Duration::ZERO);
    assert!(
        matches!(open, Err(FollowError::Timeout { progress, .. }) if progress.is_paid().is_none())
    );
    relay(&zones.business, &zones.financial);
    let settled = watch.wait(OrderStatus::Settled, Duration::ZERO).unwrap();
    assert_eq!(
        (settled.is_paid(), settled.has_reached(OrderStatus::Delivered)),
        (Some(true), false)
    );
    let delivered = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| watch.wait(OrderStatus::Delivered, Duration::from_secs(90)));
        relay(&zones.financial, &zones.business);
        waiting.join().unwrap().unwrap().business.unwrap()
    });
    assert_eq!(
        (delivered.order.status, delivered.order.fee),
        (OrderStatus::Delivered, Some(Amount(0)))
    );
    assert_eq!((&*delivered.zone, delivered.symbol.as_deref()), ("bank", Some("DJPY")));

    // The recall overtakes the second order, which takes the only slot.
    let refused = zones.order(700);
    zones
        .financial
        .run(1, vec![zones.pair.recall(JPY, zones.financial.ledger.users[1], Some(Amount(1)))]);
    zones.finish_orders();
    let open = zones.order(5);
    assert_eq!(business.order(id, None, true).unwrap(), delivered);
    assert_eq!(proven(&zones.business, id), delivered.order);
    assert_eq!(proven(&zones.financial, id).status, OrderStatus::Settled);
    for (zone, status) in
        [(&zones.financial, OrderStatus::Refused), (&zones.business, OrderStatus::Returned)]
    {
        let order = proven(zone, refused);
        assert_eq!((order.status, order.result), (status, Some(ResultCode::InsufficientFunds)));
    }

    let first = business.orders("bank", None, 2).unwrap();
    let last = business.orders("bank", first.next_cursor.as_deref(), 2).unwrap();
    let listed = first.orders.iter().chain(&last.orders).map(|it| (it.order.id, it.order.status));
    let expected = [
        (open, OrderStatus::Accepted),
        (refused, OrderStatus::Returned),
        (id, OrderStatus::Delivered),
    ];
    assert_eq!((listed.collect::<Vec<_>>(), last.next_cursor), (expected.to_vec(), None));
    assert_eq!(financial.orders("retail", None, 10).unwrap().orders.len(), 2);
    zones.stop();
}

#[test]
fn a_pruned_node_lists_the_orders_that_it_holds_and_then_says_that_it_lacks_others() {
    let mut zones = Zones::start(8);
    let old = zones.order(300);
    zones.business.node.stop().unwrap();
    crate::archive::prune(&zones.business.ledger);
    zones.business = Bank::of(zones.business.ledger);
    let new = zones.order(5);
    for is_index_rebuilt in [false, true] {
        if is_index_rebuilt {
            zones.business.node.stop().unwrap();
            std::fs::remove_dir_all(zones.business.ledger.data().join("index")).unwrap();
            zones.business = Bank::of(zones.business.ledger);
        }
        let client = &zones.business.admin;
        crate::common::wait_until("it is indexed", || client.order(new, None, false).is_ok());
        let page = client.orders("bank", None, 10).unwrap();
        assert_eq!(Vec::from_iter(page.orders.iter().map(|it| it.order.id)), [new]);
        let rest = client.orders("bank", Some(&page.next_cursor.expect("not the end")), 10);
        assert_eq!(rest.unwrap_err().code(), Some("dropped"));
        assert_eq!(client.order(old, None, false).unwrap_err().code(), Some("dropped"));
        assert_eq!(client.proof_of_order(old, None).unwrap_err().code(), Some("dropped"));
    }
    zones.stop();
}

#[test]
fn both_sides_list_their_zone_and_page_through_its_bindings() {
    let zones = Zones::start(8);
    zones.order(300);
    let users = &zones.financial.ledger.users;
    for (side, name, role, held) in [
        (&zones.financial, "retail", ZoneTokenRole::Allowed, (CHARGE, 0)),
        (&zones.business, "bank", ZoneTokenRole::Mirror, (CHARGE - 300, 300)),
    ] {
        let client = &side.admin;
        let [zone] = client.zones().unwrap().try_into().unwrap();
        assert_eq!((&*zone.name, zone.status), (name, ClientStatus::Active));
        assert_eq!((zone.tokens[0].role, zone.tokens[0].origin), (role, JPY));
        assert_eq!(client.zone(zone.id).unwrap(), zone);
        let (mut owners, mut cursor) = (Vec::new(), None);
        loop {
            let page = client.bindings(name, None, cursor.as_deref(), 2).unwrap();
            owners.extend(page.bindings.iter().map(|binding| binding.owner));
            cursor = page.next_cursor;
            if cursor.is_none() {
                break;
            }
        }
        assert!(owners.len() == 3 && users[1..].iter().all(|user| owners.contains(user)));
        let [own] =
            client.bindings(name, Some(users[1]), None, 1).unwrap().bindings.try_into().unwrap();
        assert_eq!((own.balance.0, own.reserved.0), held);
        assert_eq!(client.zone("nowhere").unwrap_err().code(), Some("unknown_zone"));
        assert_eq!(
            client.bindings(name, None, Some("x"), 1).unwrap_err().code(),
            Some("bad_request")
        );
    }
    zones.stop();
}

#[test]
fn rows_of_every_zone_table_can_be_read_traced_and_proven() {
    let zones = Zones::start(1);
    zones.order(300);
    zones.finish_orders();
    let (financial, business, pair) = (&zones.financial, &zones.business, zones.pair);
    let (retail, bank) = (pair.business_client(), pair.financial_client());
    let owner = financial.ledger.users[1];
    for (side, table, key) in [
        (financial, Table::ZoneClients, RowKey::item(retail.0)),
        (business, Table::ZonePackets, RowKey::slot(bank, 0)),
        (financial, Table::ZoneReceipts, RowKey::slot(retail, 0)),
        (financial, Table::ZonePermits, RowKey::zone_permit(retail, JPY)),
        (financial, Table::Bindings, RowKey::binding(retail, owner, JPY)),
        (business, Table::MirrorTokens, RowKey::token(MIRROR)),
        (business, Table::Mirrors, RowKey::user(pair.mirror_user(owner))),
    ] {
        let view = side.admin.record(table, key).unwrap();
        assert_eq!(view.record.table_and_key(), Some((table, key)));
        assert_eq!(view.hash, view.record.hash());
        let history = side.admin.record_history(table, key, Page::default()).unwrap();
        let versions: Vec<_> = history.versions.iter().map(|it| it.record.version()).collect();
        assert_eq!(versions, Vec::from_iter((1..=view.record.version()).rev()), "{table:?}");
        let fact = |key| {
            let file = ProofFile::from_json(&side.admin.proof_of_record(table, key).unwrap());
            file.unwrap().check(&side.ledger.genesis).unwrap().fact
        };
        assert_eq!(fact(key), Fact::State { record: view.record });
        let mut absent = key;
        absent.0.0[0] ^= 1;
        assert!(side.admin.record(table, absent).is_err(), "{table:?}");
        assert_eq!(fact(absent), Fact::Absence { table, key: absent });
    }
    zones.stop();
}

#[test]
fn the_zone_metrics_are_those_of_the_reference() {
    let names = |text: &str, prefix: &str| -> std::collections::BTreeSet<String> {
        let series = text.lines().filter_map(|line| line.strip_prefix(prefix)?.split_once('{'));
        series.map(|(name, _)| name.to_owned()).collect()
    };
    let zones = Zones::start(1);
    let exported = names(&zones.business.admin.metrics().unwrap(), "kanjo_zone_");
    let reference = include_str!("../../../../../docs/reference/metrics.md");
    assert!(!exported.is_empty());
    assert_eq!(exported, names(reference, "| `kanjo_zone_"));
    zones.stop();
}

fn updates(client: &Client, wallet: Option<WalletId>) -> Vec<OrderUpdate> {
    let page =
        client.events(&EventQuery { after: EventId::START, wallet, limit: 1_000, wait: false });
    page.unwrap().events.into_iter().filter_map(|event| Some(*event.order?)).collect()
}

#[test]
fn events_report_every_status_of_an_order_once() {
    let zones = Zones::start(32);
    assert!(succeeded(&zones.business.admin.submit(&zones.sign(&[1; 20])).unwrap()));
    zones.finish_orders();
    let sizes = |client, wallet| {
        let size = |orders: &[OrderUpdate]| (orders[0].status.name(), orders.len());
        updates(client, wallet).chunk_by(|a, b| a.status == b.status).map(size).collect::<Vec<_>>()
    };
    let (financial, business) = (&zones.financial.admin, &zones.business.admin);
    assert_eq!(sizes(financial, None), [("settled", 20)]);
    assert_eq!(sizes(business, None), [("accepted", 20), ("delivered", 20)]);
    let wallet = |user: usize| Some(zones.pair.mirror_wallet(zones.financial.ledger.users[user]));
    assert_eq!(sizes(business, wallet(2)), [("delivered", 20)]);
    assert_eq!(sizes(business, wallet(3)), []);
    zones.stop();
}

fn client_with(side: &Bank, name: &str, change: impl FnOnce(&mut Credential)) -> Client {
    let key = ApiKey::generate().unwrap();
    let mut credential = Credential::new(name, key.fingerprint(), Scopes::of(&[Scope::ReadOwn]));
    change(&mut credential);
    side.edit(|file| file.add(credential).unwrap());
    side.client(Some(&key))
}

#[test]
fn only_its_parties_and_its_zone_read_an_order_and_only_the_zone_reads_its_slot() {
    let zones = Zones::start(1);
    let id = zones.order(300);
    zones.finish_orders();
    let (pair, users) = (zones.pair, &zones.financial.ledger.users);
    let sides = [
        (&zones.financial, "retail", pair.business_client(), Table::ZoneReceipts, JPY),
        (&zones.business, "bank", pair.financial_client(), Table::ZonePackets, MIRROR),
    ];
    for (side, name, zone, table, token) in sides {
        let is_financial = token == JPY;
        let local =
            |user: usize| if is_financial { users[user] } else { pair.mirror_user(users[user]) };
        let [payer, payee, other] =
            [1, 2, 3].map(|n| client_with(side, &format!("u{n}"), |it| it.users = vec![local(n)]));
        let [relayer, foreign] =
            [name, "energy"].map(|zone| client_with(side, zone, |it| it.zones = vec![zone.into()]));
        let bound =
            if is_financial { pair.zone_wallet(users[1]) } else { pair.mirror_wallet(users[1]) };
        let state = |wallet, token| {
            let key = RowKey::wallet_state(wallet, token);
            [(Table::WalletStates, key, key)]
        };
        for (client, is_party, is_zone) in [
            (&payer, true, false),
            (&payee, true, false),
            (&other, false, false),
            (&relayer, false, true),
            (&foreign, false, false),
        ] {
            assert_eq!(status(client, id).is_some(), is_party || is_zone);
            assert_eq!(client.proof_of_order(id, None).is_ok(), is_party || is_zone);
            assert_eq!(updates(client, None).is_empty(), !is_party);
            assert_eq!(client.record(table, RowKey::slot(zone, 0)).is_ok(), is_zone);
            assert_eq!(client.packets(name, None, 1).is_ok(), is_zone);
            assert_eq!(client.orders(name, None, 1).is_ok(), is_zone);
            assert_eq!(client.bindings(name, None, None, 9).is_ok(), is_zone);
            assert_eq!(client.zone(name).unwrap().id, zone);
        }
        let bindings = |client: &Client| {
            client.bindings(name, Some(users[1]), None, 9).unwrap().bindings.len()
        };
        assert_eq!([&payer, &payee, &relayer, &foreign].map(bindings), [1, 0, 1, 0]);
        assert_eq!(
            [&relayer, &foreign].map(|it| it.proof_of_ranges(&state(bound, token)).is_ok()),
            [true, false]
        );
        assert!(relayer.proof_of_ranges(&state(bound, TokenId(1))).is_err());
        assert!(relayer.proof_of_ranges(&state(side.ledger.wallets[1], JPY)).is_err());
    }
    zones.stop();
}

#[test]
fn the_pages_of_a_zone_do_not_change_with_the_mirrors_of_another() {
    let zones = Zones::start(8);
    let relayer = client_with(&zones.business, "relayer", |it| it.zones = vec!["bank".into()]);
    let pages = || {
        let page = |cursor: Option<&str>| relayer.bindings("bank", None, cursor, 1).unwrap();
        let all = std::iter::successors(Some(page(None)), |it| {
            it.next_cursor.as_deref().map(|cursor| page(Some(cursor)))
        });
        all.map(|it| (it.bindings.len(), it.next_cursor)).collect::<Vec<_>>()
    };
    let (before, other) = (pages(), Bank::of(TestLedger::named("other", 4)));
    connect(&other, &zones.business, ["other", "OJPY"], 8);
    assert_eq!((before.len(), before), (4, pages()));
    other.node.stop().unwrap();
    zones.stop();
}
