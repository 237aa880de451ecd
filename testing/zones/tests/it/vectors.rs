//! `spec/vectors/zones.json`: derived ids, packets with their commitments, and evidence.

use crate::economy::Economy;
use crate::pair::{BOTH, Pair};
use kanjo_proof::evidence::Misbehaviour;
use kanjo_types::genesis::GENESIS_VERSION_FIRST;
use kanjo_types::zone::binding::{ZoneTotals, mirror_user, mirror_wallet, zone_wallet};
use kanjo_types::zone::client::SLOTS_MAX;
use kanjo_types::zone::order::Payee;
use kanjo_types::zone::packet::{Acknowledgement, Packet, acknowledgement_commitment};
use kanjo_types::zone::payload::{
    OrderPayload, OrderSettlement, SYNC_ACKNOWLEDGEMENT, SyncPayload, ZonePayload, keys_digest,
};
use kanjo_types::{
    Access, Amount, ChainId, ClientId, Hash, Header, OrderId, ResultCode, TokenId, TransactionId,
    UserId, codec,
};
use kanjo_zone_sim::chain::certify;
use kanjo_zone_sim::fixtures::key;
use serde_json::{Value, json};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../spec/vectors/zones.json");
const FINANCIAL: ChainId = ChainId(Hash([0xf1; 32]));
const BUSINESS: ChainId = ChainId(Hash([0xb2; 32]));
const OWNER: UserId = UserId([0x01; 16]);

/// Returns a sync, an order that was settled and one that was refused.
pub fn packets() -> [(ZonePayload, Packet, Acknowledgement); 3] {
    let (access, token) = (Access::Single(key("ann").public()), TokenId(258));
    let order = ZonePayload::Order(OrderPayload {
        id: OrderId::derive(TransactionId(Hash([0xc1; 32])), 2, 0),
        token,
        payer: OWNER,
        payer_keys: keys_digest(&access),
        payee: Payee::User(UserId([0x02; 16])),
        amount: Amount(1_250),
        max_fee: Amount(3),
        reference: "請求書 17".to_owned(),
        spender: Some(UserId([0x03; 16])),
        payee_token: None,
        is_from_contract: false,
        payee_contract: None,
        spender_contract: None,
    });
    let totals = ZoneTotals { put_in: Amount(5_000), taken_out: Amount(250) };
    let sync = SyncPayload {
        owner: OWNER,
        access,
        suspended: false,
        token,
        decimals: 2,
        totals,
        revocations: 1,
        is_bound: true,
    };
    let settled = codec::to_bytes(&OrderSettlement { fee: Amount(2) });
    [
        (ZonePayload::Sync(sync), (FINANCIAL, BUSINESS), 1, Ok(SYNC_ACKNOWLEDGEMENT.to_vec())),
        (order.clone(), (BUSINESS, FINANCIAL), 258, Ok(settled)),
        (order, (BUSINESS, FINANCIAL), 1 << 40, Err(ResultCode::InsufficientFunds)),
    ]
    .map(|(content, (from, to), sequence, answer)| {
        let (source_client, destination_client) =
            (ClientId::derive(from, to), ClientId::derive(to, from));
        let (timeout_s, payload) = (1_767_225_660, content.encode());
        let packet = Packet { sequence, source_client, destination_client, timeout_s, payload };
        (content, packet, Acknowledgement::new(answer))
    })
}

/// Returns what IBC v2 derives from a packet and its acknowledgement.
pub fn derived(packet: &Packet, acknowledgement: &Acknowledgement) -> Value {
    json!({
        "commitment": packet.commitment(),
        "commitment_path": hex::encode(packet.commitment_path()),
        "receipt_path": hex::encode(packet.receipt_path()),
        "acknowledgement_path": hex::encode(packet.acknowledgement_path()),
        "acknowledgement_commitment": acknowledgement_commitment(&acknowledgement.value),
    })
}

fn evidence() -> Value {
    let mut pair =
        Pair::charged(Economy::with_genesis_version(GENESIS_VERSION_FIRST, 4, SLOTS_MAX));
    pair.business.next_epoch();
    pair.order(2);
    let (host, peer) = (&pair.financial, &pair.business);
    let (packets, first) = (peer.evidence_for(host, BOTH), peer.head());
    let second =
        certify(Header { producer: 1, ..first.header.clone() }, peer.ledger.membership(), 3);
    let misbehaviour = Misbehaviour { succession: peer.succession(1, 1), first, second };
    assert_eq!((packets.check(), misbehaviour.check()), (Ok(()), Ok(())));
    json!({
        "trust": host.client(peer).trust,
        "packets": hex::encode(codec::to_bytes(&packets)),
        "misbehaviour": hex::encode(codec::to_bytes(&misbehaviour)),
    })
}

fn vectors() -> String {
    let client = ClientId::derive(FINANCIAL, BUSINESS);
    let packets = packets().map(|(content, packet, acknowledgement)| {
        let derived = derived(&packet, &acknowledgement);
        json!({ "content": content, "packet": packet, "acknowledgement": acknowledgement, "derived": derived })
    });
    let ids = json!({
        "financial": FINANCIAL,
        "business": BUSINESS,
        "owner": OWNER,
        "client_in_financial": client,
        "client_in_business": ClientId::derive(BUSINESS, FINANCIAL),
        "zone_wallet": zone_wallet(FINANCIAL, client, OWNER),
        "mirror_user": mirror_user(FINANCIAL, OWNER),
        "mirror_wallet": mirror_wallet(FINANCIAL, BUSINESS, OWNER),
    });
    format!("{:#}\n", json!({ "ids": ids, "packets": packets, "evidence": evidence() }))
}

#[test]
fn the_stored_vectors_are_current() {
    let parse = |text: &str| serde_json::from_str::<Value>(text).unwrap();
    let stored = std::fs::read_to_string(FILE).unwrap();
    assert!(parse(&stored) == parse(&vectors()), "a format changed: run `cargo xtask vectors`");
}

#[test]
#[ignore = "writes spec/vectors/zones.json"]
fn regenerate_vectors() {
    std::fs::write(FILE, vectors()).unwrap();
}
