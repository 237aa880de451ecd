//! The paths of a bridge, whose one signer attests what the test says.

use super::paths::{ann_to_bob, signed, to_herself};
use super::{AMOUNT, Movement, Outcome, World, submit};
use crate::economy::{Economy, Financial, YEN, rows};
use alloy_primitives::U256;
use kanjo_evm_abi::bridge::{Acknowledgement, Batch, Domain, FungibleTokenPacketData, Packet};
use kanjo_evm_abi::signature::EthereumKey;
use kanjo_types::bridge::BridgeDirection::{self, Inbound, Outbound};
use kanjo_types::bridge::{BridgeLimits, BridgeOperation, BridgeSigners, BridgeTransferRecord};
use kanjo_types::money::{Grant, Role};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{Address, Amount, BridgeId, Operation, Record, ResultCode, Table, TokenId};
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER};

const CONTRACT: Address = Address([0xb1; 20]);
const GUEST: Address = Address([0x6e; 20]);
const LIMITS: BridgeLimits = BridgeLimits { daily: Amount(1_000_000), minimum: Amount(1) };

fn signer() -> EthereumKey {
    EthereumKey::new(&SecretKey::from_seed(KeyKind::Secp256k1, [1; 32]).unwrap()).unwrap()
}

fn id(zones: &Economy) -> BridgeId {
    BridgeId::derive(zones.fz.id(), "main")
}

fn register(world: &mut World) {
    let signers = BridgeSigners { addresses: vec![signer().address()], threshold: 1 };
    let name = "main".to_owned();
    for operation in [
        BridgeOperation::Register { name, chain_id: 1, contract: CONTRACT, signers },
        BridgeOperation::Allow { bridge: id(&world.zones), token: YEN, limits: LIMITS },
    ] {
        world.zones.ok(Financial, &[GOVERNOR], operation.into());
    }
}

fn send(zones: &Economy, token: TokenId) -> Operation {
    let (bridge, from, amount) = (id(zones), zones.fz.wallet("ann"), Amount(AMOUNT));
    BridgeOperation::Send { bridge, token, from, to: Address([7; 20]), amount, timeout_s: 60 }
        .into()
}

fn relay(zones: &mut Economy, batch: &Batch) -> Outcome {
    let (domain, batch) =
        (Domain { ledger: zones.fz.id(), chain_id: 1, contract: CONTRACT }, batch.encode());
    let signatures = signer().sign(domain.digest(Inbound, &batch)).as_bytes().to_vec();
    let operation = BridgeOperation::Relay { bridge: id(zones), signatures, batch };
    submit(zones, Financial, &[RELAYER], operation.into())
}

/// Returns the one transfer in a direction.
fn transfer(zones: &Economy, direction: BridgeDirection) -> &BridgeTransferRecord {
    let mut transfers = rows(&zones.fz, Table::BridgeTransfers).filter_map(|record| match record {
        Record::BridgeTransfer(it) => Some(it.as_ref()),
        _ => None,
    });
    transfers.find(|it| it.direction == direction).unwrap()
}

fn acknowledge(zones: &mut Economy, result: ResultCode) -> Outcome {
    let answer = Acknowledgement::new(1, transfer(zones, Outbound).packet_hash, result);
    relay(zones, &Batch { acknowledgements: vec![answer], ..Batch::default() })
}

fn receive(zones: &mut Economy, denom: String, name: &str) -> Outcome {
    let (receiver, amount) = (zones.fz.wallet(name).to_string(), U256::from(AMOUNT));
    let data = FungibleTokenPacketData { denom, receiver, amount, ..Default::default() };
    let packets = vec![Packet::new(Inbound, 1, u64::MAX, &data)];
    assert_eq!(relay(zones, &Batch { packets, ..Batch::default() }), "ok");
    transfer(zones, Inbound).result.unwrap().code().to_owned()
}

pub fn outbound(world: &mut World) -> Movement {
    register(world);
    Movement { payee: None, ..signed(world, "ann", send(&world.zones, YEN)) }
}

fn sent(world: &mut World) {
    let movement = outbound(world);
    assert_eq!(world.finish(movement).outcome, "ok");
}

pub fn inbound(world: &mut World) -> Movement {
    sent(world);
    assert_eq!(acknowledge(&mut world.zones, ResultCode::Ok), "ok");
    let arrival = |zones: &mut _| receive(zones, "transfer/kanjo-0/YEN".to_owned(), "bob");
    Movement { payer: None, ..ann_to_bob(world, arrival) }
}

pub fn returned(world: &mut World) -> Movement {
    sent(world);
    let movement = to_herself(ann_to_bob(world, |zones| {
        let outcome = acknowledge(zones, ResultCode::ForeignRefusal);
        if !zones.fz.blocks.last().unwrap().entries[0].postings().unwrap().is_empty() {
            return outcome;
        }
        // The refund waits to be claimed, and the claim says why.
        let claim = BridgeOperation::Claim { bridge: id(zones), sequence: 1 };
        submit(zones, Financial, &[RELAYER], claim.into())
    }));
    Movement { payer: None, ..movement }
}

pub fn guest_redemption(world: &mut World) -> Movement {
    register(world);
    let holders = vec![world.zones.fz.user(GOVERNOR)];
    let roles = [Role::Freezer, Role::Reverser, Role::Approver, Role::Governor];
    let listing = BridgeOperation::ListGuest {
        bridge: id(&world.zones),
        contract: GUEST,
        symbol: "USD".to_owned(),
        name: "Dollar".to_owned(),
        decimals: 0,
        limits: LIMITS,
        policy: Box::new(world.charter.clone()),
        grants: roles.map(|role| Grant { role, holders: holders.clone(), threshold: 1 }).into(),
    };
    world.zones.ok(Financial, &[GOVERNOR], listing.into());
    let token = TokenId(YEN.0 + 1);
    world.admit_everyone(Financial, token);
    assert_eq!(receive(&mut world.zones, GUEST.to_string(), "ann"), "ok");
    world.zones.ok(Financial, &["ann"], send(&world.zones, token));
    let movement = ann_to_bob(world, |zones| acknowledge(zones, ResultCode::Ok));
    Movement { token, payee: None, ..movement }
}

#[test]
fn two_issuers_allow_a_token_together_but_not_with_limits_that_stop_everything() {
    let mut world = World::new(|_, _| {});
    register(&mut world);
    world.assign((Financial, YEN), Role::Issuer, &["ann", "bob"], 2);
    let (bridge, impossible) =
        (id(&world.zones), BridgeLimits { minimum: Amount(u128::MAX), ..LIMITS });
    for (signers, limits, outcome) in [
        (&["ann"][..], LIMITS, "approval_needed"),
        (&["ann", "bob"], impossible, "invalid_bridge"),
        (&["ann", "bob"], LIMITS, "ok"),
    ] {
        let allow = BridgeOperation::Allow { bridge, token: YEN, limits }.into();
        assert_eq!(submit(&mut world.zones, Financial, signers, allow), outcome);
    }
}
