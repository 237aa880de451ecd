//! Fixed test values: the operations and rows of zones.

use super::money::LATER_MS;
use super::{filled, genesis, ids};
use kanjo_types::money::Leg;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::zone::binding::{
    BindingRecord, MirrorBalance, MirrorRecord, MirrorTokenRecord, SyncStatus, ZonePermitRecord,
    ZoneTotals, mirror_user, mirror_wallet, zone_wallet,
};
use kanjo_types::zone::client::{ClientRecord, ClientTrust};
use kanjo_types::zone::order::{BindingId, Payee, ZoneOperation};
use kanjo_types::zone::packet::{
    Acknowledgement, Packet, PacketReceipt, PacketRecord, PacketStatus, Payload,
    acknowledgement_commitment,
};
use kanjo_types::{
    Amount, ChainId, ClientId, Hash, Membership, Operation, Record, ResultCode, TokenId,
};

const PEER: ChainId = ChainId(Hash([0xb2; 32]));
const TOKEN: TokenId = TokenId(258);

fn client() -> ClientId {
    ClientId::derive(ids().0, PEER)
}

fn trust() -> ClientTrust {
    ClientTrust::new(&Membership::from_genesis(&genesis()), 7)
}

pub(super) fn links() -> Links {
    Links { version: 2, previous: filled(0x11), transaction: filled(0x22) }
}

pub fn operations() -> Vec<(&'static str, Operation)> {
    let (_, owner, home, other) = ids();
    let (client, token, amount, trust) = (client(), TOKEN, Amount(250), Box::new(trust()));
    let zone = |operation| Operation::Zone { operation: Box::new(operation) };
    let order = |payee, goods| {
        let (max_fee, reference) = (Amount(3), "order 17".to_owned());
        zone(ZoneOperation::Order { token, payer: owner, payee, amount, max_fee, reference, goods })
    };
    let leg = Leg { token: TokenId(1), from: other, to: home, amount, reference: String::new() };
    let (symbol, name, decimals, wallets_max) = ("JPY".to_owned(), "円".to_owned(), 2, 1_000);
    let mirror =
        ZoneOperation::MirrorToken { client, origin: token, symbol, name, decimals, wallets_max };
    let (name, slots, bindings) =
        ("retail".to_owned(), Some(256), vec![BindingId { owner, token }]);
    vec![
        (
            "register zone",
            Operation::RegisterZone { name, peer: PEER, trust: trust.clone(), slots },
        ),
        ("revive zone", Operation::ReviveZone { client, trust }),
        ("relay packets", Operation::RelayPackets { client, evidence: vec![0x01, 0xfe] }),
        ("report misbehaviour", Operation::ReportMisbehaviour { client, evidence: vec![0x02] }),
        ("zone: allow", zone(ZoneOperation::Allow { client, token, allowed: true })),
        ("zone: bind", zone(ZoneOperation::Bind { client, token, home })),
        ("zone: charge", zone(ZoneOperation::Charge { client, token, owner, amount })),
        ("zone: recall all", zone(ZoneOperation::Recall { client, token, owner, amount: None })),
        ("zone: unbind", zone(ZoneOperation::Unbind { client, token, owner })),
        (
            "zone: allow contracts",
            zone(ZoneOperation::AllowContracts {
                client,
                token,
                custodian: home,
                contracts_max: 500,
            }),
        ),
        ("zone: sync", zone(ZoneOperation::Sync { client, bindings })),
        ("zone: mirror token", zone(mirror)),
        ("zone: order goods", order(Payee::User(mirror_user(PEER, owner)), vec![leg])),
        ("zone: order to a wallet", order(Payee::Wallet(other), Vec::new())),
    ]
}

fn packet_records() -> Vec<(&'static str, Record)> {
    let (chain, sender, ..) = ids();
    let payload = Payload {
        source_port: "ping".to_owned(),
        destination_port: "pong".to_owned(),
        version: "1".to_owned(),
        encoding: "text/plain".to_owned(),
        value: b"hello".to_vec(),
    };
    let (source_client, destination_client) = (client(), ClientId::derive(PEER, chain));
    let timeout_s = LATER_MS / 1_000 + 60;
    let packet = Packet { sequence: 300, source_client, destination_client, timeout_s, payload };
    let sent = |status: PacketStatus| {
        Record::ZonePacket(Box::new(PacketRecord {
            packet: packet.clone(),
            slot: 259,
            links: links(),
            commitment: packet.commitment(),
            sender,
            context: vec![0xc0],
            sent_height: 7,
            sent_ms: LATER_MS,
            finished_height: (status != PacketStatus::InFlight).then_some(9),
            status,
        }))
    };
    let acknowledgement = Acknowledgement::new(Err(ResultCode::UnknownPort));
    let receipt = PacketReceipt {
        packet: packet.clone(),
        slot: 259,
        links: links(),
        commitment: acknowledgement_commitment(&acknowledgement.value),
        acknowledgement,
        received_height: 4,
        received_ms: LATER_MS,
    };
    vec![
        ("packet in flight", sent(PacketStatus::InFlight)),
        (
            "acknowledged packet",
            sent(PacketStatus::Acknowledged(Acknowledgement::new(Ok(vec![1])))),
        ),
        ("timed-out packet", sent(PacketStatus::TimedOut)),
        ("receipt of a refused packet", Record::ZoneReceipt(Box::new(receipt))),
    ]
}

pub fn records() -> Vec<(&'static str, Record)> {
    let ((chain, owner, home, _), client, token, links) = (ids(), client(), TOKEN, links());
    let record = ClientRecord {
        id: client,
        links,
        name: "retail".to_owned(),
        peer: PEER,
        counterparty: ClientId::derive(PEER, chain),
        trust: trust(),
        height: 12,
        header: filled(0x33),
        updated_ms: LATER_MS,
        frozen_height: Some(12),
        slots: 256,
        slots_used: 64,
        next_slot: 5,
        next_sequence: 301,
        in_flight: 2,
        received: 17,
    };
    let totals = ZoneTotals { put_in: Amount(1_250), taken_out: Amount(250) };
    let (wallet, status) = (zone_wallet(chain, client, owner), SyncStatus::Due(LATER_MS));
    let (failures, error) = (1, Some(ResultCode::NotMirrored));
    let binding = BindingRecord {
        client,
        owner,
        token,
        links,
        wallet,
        home,
        totals,
        status,
        failures,
        error,
        is_bound: true,
        contract: None,
    };
    let (custodian, contracts, contracts_max) = (Some(home), 2, 500);
    let permit = ZonePermitRecord {
        client,
        token,
        links,
        allowed: true,
        custodian,
        contracts,
        contracts_max,
    };
    let origin = TokenId(1);
    let mirror_token =
        MirrorTokenRecord { token, links, client, origin, wallets: 3, wallets_max: 1_000 };
    let balances = vec![MirrorBalance {
        token,
        origin,
        sequence: 300,
        totals,
        shortfall: Amount(5),
        is_bound: true,
    }];
    let (user, wallet) = (mirror_user(PEER, owner), mirror_wallet(PEER, chain, owner));
    let mirror = MirrorRecord {
        user,
        links,
        client,
        owner,
        wallet,
        suspended: false,
        balances,
        revocations: 1,
    };
    let mut records = vec![
        ("frozen zone client", Record::ZoneClient(Box::new(record))),
        ("zone permit", Record::ZonePermit(Box::new(permit))),
        ("binding", Record::Binding(Box::new(binding))),
        ("mirror token", Record::MirrorToken(Box::new(mirror_token))),
        ("mirror user", Record::Mirror(Box::new(mirror))),
    ];
    records.extend(packet_records());
    records
}
