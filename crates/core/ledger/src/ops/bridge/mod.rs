//! Bridges to EVM chains: their registration, their tokens, and outbound transfers.
//!
//! | | outbound | inbound |
//! |---|---|---|
//! | own token | into the escrow | out of the escrow |
//! | guest token | into the escrow, and redeemed once acknowledged | issued |
//!
//! # Invariants
//! - The escrow is the *reserved* funds of a wallet without a key, which no payment, reversal or
//!   claim can reach.
//! - It always covers the transfers in flight, and bridged tokens have no overdrafts, so a refund
//!   cannot fail.

mod relay;

use crate::ops::bridge::relay::relay_batch;
use crate::ops::contract::address::stage_keyless_user;
use crate::ops::money::supply::check_issuer;
use crate::ops::money::transfer::Payment;
use crate::ops::zone::client::check_zone_governors;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use crate::work::ROW_SCANNED;
use kanjo_evm::bridge::GUEST_PREFIX;
use kanjo_types::bridge::{
    BRIDGES_MAX, BridgeCounters, BridgeDirection, BridgeLimits, BridgeOperation, BridgeRecord,
    BridgeSigners, BridgeTokenRecord, BridgeTransferRecord, BridgeUsage, GUESTS_MAX, escrow_owner,
};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Account, Item, Posting, PostingKind};
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::transaction::LEDGER;
use kanjo_types::{Address, Amount, BridgeId, Policy, ResultCode, TokenId, WalletId};

pub(crate) fn bridge_posting(
    of: &BridgeTransferRecord,
    token: TokenId,
    accounts: (Account, Account),
) -> Posting {
    let posting = Posting::new(PostingKind::Bridge, token, accounts, of.amount);
    let reference = format!("{} {}", of.direction.name(), of.sequence);
    posting.with_reference(&reference).with_item(Item::Bridge(of.bridge))
}

fn new_token(bridge: BridgeId, token: TokenId, limits: BridgeLimits) -> BridgeTokenRecord {
    let (links, unused) = (Links::default(), BridgeUsage::default());
    let (outbound, inbound, in_flight) = (unused, unused, Amount::ZERO);
    BridgeTokenRecord { bridge, token, links, guest: None, limits, outbound, inbound, in_flight }
}

fn find_bridge(tx: &Transaction<'_>, id: BridgeId) -> Result<BridgeRecord, ResultCode> {
    tx.get(RowKey::item(id.0)).cloned().ok_or(ResultCode::UnknownBridge)
}

fn bridged_token(
    tx: &Transaction<'_>,
    bridge: BridgeId,
    token: TokenId,
) -> Option<BridgeTokenRecord> {
    tx.get(RowKey::bridge_token(bridge, token)).cloned()
}

fn guest_token(
    tx: &Transaction<'_>,
    bridge: &BridgeRecord,
    contract: Address,
) -> Option<BridgeTokenRecord> {
    tx.work().add(ROW_SCANNED * bridge.guests.len());
    let mut guests = bridge.guests.iter().filter_map(|token| bridged_token(tx, bridge.id, *token));
    guests.find(|bridged| bridged.guest == Some(contract))
}

pub(crate) fn apply_bridge(
    tx: &mut Transaction<'_>,
    operation: &BridgeOperation,
) -> OperationResult {
    match operation {
        BridgeOperation::Register { name, chain_id, contract, signers } => {
            register_bridge(tx, name, (*chain_id, *contract), signers)
        }
        BridgeOperation::SetSigners { bridge, signers } => {
            let mut bridge = find_bridge(tx, *bridge)?;
            check_zone_governors(tx)?;
            (bridge.signers, bridge.head) = (signers.clone(), None);
            tx.put(bridge);
            Ok(())
        }
        BridgeOperation::Allow { bridge, token, limits } => {
            allow_bridge(tx, *bridge, *token, *limits)
        }
        BridgeOperation::ListGuest { bridge, contract, symbol, name, decimals, limits } => {
            list_guest(tx, (*bridge, *contract), (symbol, name, *decimals), *limits)
        }
        &BridgeOperation::Send { bridge, token, from, to, amount, timeout_s } => {
            send_outbound(tx, (bridge, token), (from, to), amount, timeout_s)
        }
        BridgeOperation::Relay { bridge, batch, signatures } => {
            // The outcome of a packet must not depend on the relayer's quotas.
            tx.on_behalf_of(LEDGER, |tx| relay_batch(tx, *bridge, batch, signatures))
        }
    }
}

fn register_bridge(
    tx: &mut Transaction<'_>,
    name: &str,
    (chain_id, contract): (u64, Address),
    signers: &BridgeSigners,
) -> OperationResult {
    check_zone_governors(tx)?;
    let id = BridgeId::derive(tx.chain(), name);
    // Two bridges to one contract would both accept its packets. They would share an escrow.
    let escrow = stage_keyless_user(tx, contract, chain_id);
    let escrow = escrow.filter(|_| find_bridge(tx, id).is_err()).ok_or(ResultCode::BridgeExists)?;
    let staged = tx.staged();
    let new = staged.filter(|((table, _), it)| *table == Table::Bridges && it.version() == 1);
    if tx.committed().count(Table::Bridges) + new.count() >= BRIDGES_MAX {
        return Err(ResultCode::TooManyBridges);
    }
    // An ordinary payment to the escrow could never leave it.
    tx.stage_closure(escrow, true);
    tx.put(BridgeRecord {
        id,
        links: Links::default(),
        name: name.to_owned(),
        chain_id,
        contract,
        escrow,
        signers: signers.clone(),
        head: None,
        counters: BridgeCounters::default(),
        guests: Vec::new(),
    });
    Ok(())
}

fn allow_bridge(
    tx: &mut Transaction<'_>,
    bridge: BridgeId,
    token: TokenId,
    limits: BridgeLimits,
) -> OperationResult {
    if find_bridge(tx, bridge)?.guests.contains(&token) {
        check_zone_governors(tx)?;
    } else {
        // After signers' keys are stolen, the governors cannot wait for every issuer.
        let is_pause = limits.daily == Amount::ZERO && bridged_token(tx, bridge, token).is_some();
        if !is_pause || check_zone_governors(tx).is_err() {
            check_issuer(tx, token)?;
        }
    }
    tx.check_not_zone_money(token, &[])?;
    let rules = tx.token_record(token).and_then(|record| record.rules.as_deref());
    if rules.is_some_and(|rules| rules.charter.credit) {
        return Err(ResultCode::PolicyForbids);
    }
    let old = bridged_token(tx, bridge, token).unwrap_or(new_token(bridge, token, limits));
    tx.put(BridgeTokenRecord { limits, ..old });
    Ok(())
}

fn list_guest(
    tx: &mut Transaction<'_>,
    (id, contract): (BridgeId, Address),
    description: (&str, &str, u8),
    limits: BridgeLimits,
) -> OperationResult {
    let mut bridge = find_bridge(tx, id)?;
    check_zone_governors(tx)?;
    if guest_token(tx, &bridge, contract).is_some() {
        return Err(ResultCode::BridgeExists);
    }
    if bridge.guests.len() >= GUESTS_MAX {
        return Err(ResultCode::TooManyBridges);
    }
    let issuer = escrow_owner(tx.chain(), bridge.chain_id, bridge.contract);
    let token = tx.stage_new_token(description, issuer, &Policy::default())?;
    let record = BridgeTokenRecord { guest: Some(contract), ..new_token(id, token, limits) };
    bridge.guests.push(token);
    tx.put(bridge);
    tx.put(record);
    Ok(())
}

fn send_outbound(
    tx: &mut Transaction<'_>,
    (id, token): (BridgeId, TokenId),
    (from, to): (WalletId, Address),
    amount: Amount,
    timeout_s: u32,
) -> OperationResult {
    let mut bridge = find_bridge(tx, id)?;
    let payment = Payment::now(tx, token, from, bridge.escrow, amount)?;
    payment.check_signed(tx)?;
    let mut bridged = bridged_token(tx, id, token).ok_or(ResultCode::NotBridged)?;
    let BridgeLimits { daily, minimum } = bridged.limits;
    let usage = bridged.outbound.after(amount, daily, tx.time_ms());
    bridged.outbound = usage.filter(|_| amount >= minimum).ok_or(ResultCode::BridgeLimit)?;
    bridge.counters.sent += 1;
    let symbol = || guaranteed(tx.token_record(token), "the token exists").symbol.clone();
    let transfer = BridgeTransferRecord {
        bridge: id,
        direction: BridgeDirection::Outbound,
        sequence: bridge.counters.sent,
        links: Links::default(),
        denom: bridged.guest.map_or_else(symbol, |guest| format!("{GUEST_PREFIX}{guest}")),
        token: Some(token),
        wallet: Some(from),
        address: to,
        amount,
        timeout_s: tx.time_ms() / 1_000 + u64::from(timeout_s),
        result: None,
    };
    let accounts = (Account::Balance(from), Account::Reserved(bridge.escrow));
    tx.move_money(Movement::new(
        MoveReason::BridgeOutbound,
        bridge_posting(&transfer, token, accounts),
    ))?;
    bridged.in_flight.0 += amount.0;
    tx.put(bridge);
    tx.put(bridged);
    tx.put(transfer);
    Ok(())
}
