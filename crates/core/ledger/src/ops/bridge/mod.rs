//! Bridges to EVM chains: their registration, their tokens, and outbound transfers.
//!
//! | | outbound | inbound |
//! |---|---|---|
//! | own token | into the escrow | out of the escrow |
//! | guest token | into the escrow, and redeemed once acknowledged | issued |
//!
//! # Invariants
//! - The escrow is the *reserved* funds of a wallet without a key, which no payment, reversal,
//!   claim, seizure or freeze can reach.
//! - With the token's shortfall, it covers the transfers in flight and what circulates abroad.
//! - Only the bridge issues and redeems a guest token.

mod recovery;
mod relay;

use crate::ops::bridge::recovery::{cover_shortfall, halt_by_governors, resume, rewind};
use crate::ops::bridge::relay::{claim_refund, relay_batch};
use crate::ops::contract::address::stage_keyless_user;
use crate::ops::governance::approval::stage_grant;
use crate::ops::governance::membership::check_governors_or_operator;
use crate::ops::money::supply::check_fee_wallets;
use crate::ops::money::transfer::Payment;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::rows::TokenDescription;
use crate::transaction::{OperationResult, Transaction};
use crate::work::ROW_SCANNED;
use kanjo_evm_abi::bridge::{GUEST_PREFIX, Packet};
use kanjo_types::bridge::{
    BRIDGES_MAX, BridgeCounters, BridgeDirection, BridgeLimits, BridgeOperation, BridgeRecord,
    BridgeSigners, BridgeTokenRecord, BridgeTransferRecord, BridgeUsage, GUESTS_MAX, escrow_owner,
};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Account, AccountPair, Item, Posting, PostingKind};
use kanjo_types::money::{AdminAction, FreezeTarget, Grant, Role, Scope};
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::transaction::LEDGER;
use kanjo_types::{Address, Amount, BridgeId, Hash, Policy, ResultCode, TokenId, WalletId};

pub(crate) fn bridge_posting(
    of: &BridgeTransferRecord,
    token: TokenId,
    accounts: AccountPair,
) -> Posting {
    let posting = Posting::new(PostingKind::Bridge, token, accounts, of.amount);
    let reference = format!("{} {}", of.direction.name(), of.sequence);
    posting.with_reference(&reference).with_item(Item::Bridge(of.bridge))
}

fn new_token(bridge: BridgeId, token: TokenId, limits: BridgeLimits) -> BridgeTokenRecord {
    let (links, unused) = (Links::default(), BridgeUsage::default());
    BridgeTokenRecord {
        bridge,
        token,
        links,
        guest: None,
        limits,
        outbound: unused,
        inbound: unused,
        in_flight: Amount::ZERO,
        unclaimed: Amount::ZERO,
        shortfall: Amount::ZERO,
        erased: Vec::new(),
    }
}

fn find_bridge(tx: &Transaction<'_>, id: BridgeId) -> Result<BridgeRecord, ResultCode> {
    tx.get(RowKey::item(id.0)).cloned().ok_or(ResultCode::UnknownBridge)
}

fn running_bridge(tx: &Transaction<'_>, id: BridgeId) -> Result<BridgeRecord, ResultCode> {
    Some(find_bridge(tx, id)?).filter(|it| it.halt.is_none()).ok_or(ResultCode::BridgeHalted)
}

fn find_transfer(
    tx: &Transaction<'_>,
    bridge: BridgeId,
    direction: BridgeDirection,
    sequence: u64,
) -> Option<BridgeTransferRecord> {
    tx.get(RowKey::bridge_transfer(bridge, direction, sequence)).cloned()
}

/// Returns whether a guest token may have a policy. Overdrafts would be money without backing, and
/// a cap could stop a rewind from restoring what it has redeemed.
fn suits_guest(policy: &Policy) -> bool {
    !policy.credit && policy.supply_cap.is_none()
}

/// Checks that an administrative action leaves the escrows and the supply of guest tokens alone.
pub(crate) fn check_bridge_backing(tx: &Transaction<'_>, action: &AdminAction) -> OperationResult {
    let changes_supply = match action {
        AdminAction::Freeze { target: FreezeTarget::Wallet(wallet), .. }
        | AdminAction::Seize { from: wallet, .. } => {
            return tx.check_not_escrow(*wallet);
        }
        AdminAction::Freeze { target: FreezeTarget::User(user), .. } => {
            return tx.check_not_escrow(WalletId::derive(tx.chain(), *user, 0));
        }
        AdminAction::SetRole { grant, .. } => grant.role == Role::Issuer,
        AdminAction::SetPolicy { policy, .. } => !suits_guest(policy),
        AdminAction::Freeze { target: FreezeTarget::Token, .. }
        | AdminAction::Issue { .. }
        | AdminAction::Redeem { .. }
        | AdminAction::Unfreeze { .. }
        | AdminAction::SetTerms { .. }
        | AdminAction::Reverse { .. }
        | AdminAction::Reinstate { .. }
        | AdminAction::CancelClaim { .. }
        | AdminAction::Recover { .. }
        | AdminAction::SetGuardians { .. }
        | AdminAction::ClosePeriod { .. }
        | AdminAction::Book { .. }
        | AdminAction::Audit { .. } => false,
    };
    match action.scope() {
        Scope::Token(token) if changes_supply && tx.is_guest_token(token) => {
            Err(ResultCode::PolicyForbids)
        }
        _ => Ok(()),
    }
}

fn bridged_token(
    tx: &Transaction<'_>,
    bridge: BridgeId,
    token: TokenId,
) -> Option<BridgeTokenRecord> {
    tx.get(RowKey::bridge_token(bridge, token)).cloned()
}

/// Returns the token of a transfer that has moved money.
fn token_of_paid(tx: &Transaction<'_>, transfer: &BridgeTransferRecord) -> BridgeTokenRecord {
    let bridged = transfer.token.and_then(|token| bridged_token(tx, transfer.bridge, token));
    guaranteed(bridged, "a token stays listed")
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
            register_bridge(tx, name, *chain_id, *contract, signers)
        }
        BridgeOperation::SetSigners { bridge, signers } => {
            let mut bridge = find_bridge(tx, *bridge)?;
            check_governors_or_operator(tx)?;
            bridge.signers = signers.clone();
            tx.put(bridge);
            Ok(())
        }
        BridgeOperation::Allow { bridge, token, limits } => {
            allow_bridge(tx, *bridge, *token, *limits)
        }
        BridgeOperation::ListGuest {
            bridge,
            contract,
            symbol,
            name,
            decimals,
            limits,
            policy,
            grants,
        } => {
            let description = TokenDescription { symbol, name, decimals: *decimals };
            list_guest(tx, *bridge, *contract, description, *limits, policy, grants)
        }
        &BridgeOperation::Send { bridge, token, from, to, amount, timeout_s } => {
            send_outbound(tx, bridge, token, from, to, amount, timeout_s)
        }
        BridgeOperation::Relay { bridge, batch, signatures } => {
            // The outcome of a packet must not depend on the relayer's quotas.
            tx.on_behalf_of(LEDGER, |tx| relay_batch(tx, *bridge, batch, signatures))
        }
        BridgeOperation::Halt { bridge } => halt_by_governors(tx, *bridge),
        &BridgeOperation::Rewind { bridge, received, finished } => {
            rewind(tx, bridge, received, finished)
        }
        BridgeOperation::Resume { bridge, head } => resume(tx, *bridge, *head),
        &BridgeOperation::Cover { bridge, token, from, amount } => {
            cover_shortfall(tx, bridge, token, from, amount)
        }
        BridgeOperation::Claim { bridge, sequence } => claim_refund(tx, *bridge, *sequence),
    }
}

fn register_bridge(
    tx: &mut Transaction<'_>,
    name: &str,
    chain_id: u64,
    contract: Address,
    signers: &BridgeSigners,
) -> OperationResult {
    check_governors_or_operator(tx)?;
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
        epoch: 0,
        halt: None,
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
        check_governors_or_operator(tx)?;
    } else {
        // After signers' keys are stolen, the governors cannot wait for every issuer.
        let is_pause = limits.daily == Amount::ZERO && bridged_token(tx, bridge, token).is_some();
        if !is_pause || check_governors_or_operator(tx).is_err() {
            tx.check_role(token, Role::Issuer)?;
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
    id: BridgeId,
    contract: Address,
    description: TokenDescription<'_>,
    limits: BridgeLimits,
    charter: &Policy,
    grants: &[Grant],
) -> OperationResult {
    let mut bridge = find_bridge(tx, id)?;
    check_governors_or_operator(tx)?;
    if guest_token(tx, &bridge, contract).is_some() {
        return Err(ResultCode::BridgeExists);
    }
    if bridge.guests.len() >= GUESTS_MAX {
        return Err(ResultCode::TooManyBridges);
    }
    if !suits_guest(charter) || grants.iter().any(|grant| grant.role == Role::Issuer) {
        return Err(ResultCode::PolicyForbids);
    }
    check_fee_wallets(tx, charter)?;
    let issuer = escrow_owner(tx.chain(), bridge.chain_id, bridge.contract);
    let token = tx.stage_new_token(description, issuer, charter)?;
    for grant in grants {
        tx.check_holders(grant)?;
        stage_grant(tx, Scope::Token(token), grant, 0);
    }
    let record = BridgeTokenRecord { guest: Some(contract), ..new_token(id, token, limits) };
    bridge.guests.push(token);
    tx.put(bridge);
    tx.put(record);
    Ok(())
}

fn send_outbound(
    tx: &mut Transaction<'_>,
    id: BridgeId,
    token: TokenId,
    from: WalletId,
    to: Address,
    amount: Amount,
    timeout_s: u32,
) -> OperationResult {
    let mut bridge = running_bridge(tx, id)?;
    let payment = Payment::now(tx, token, from, bridge.escrow, amount)?;
    payment.check_signed(tx)?;
    let mut bridged = bridged_token(tx, id, token).ok_or(ResultCode::NotBridged)?;
    let BridgeLimits { daily, minimum } = bridged.limits;
    let usage = bridged.outbound.after(amount, daily, tx.time_ms());
    bridged.outbound = usage.filter(|_| amount >= minimum).ok_or(ResultCode::BridgeLimit)?;
    bridge.counters.sent += 1;
    let symbol = || guaranteed(tx.token_record(token), "the token exists").symbol.clone();
    let mut transfer = BridgeTransferRecord {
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
        unclaimed: false,
        packet_hash: Hash::ZERO,
        head: None,
    };
    transfer.packet_hash = Packet::outbound(&transfer).hash();
    let accounts =
        AccountPair { from: Account::Balance(from), to: Account::Reserved(bridge.escrow) };
    tx.move_money(Movement::new(
        MoveReason::BridgeOutbound,
        bridge_posting(&transfer, token, accounts),
    ))?;
    bridged.in_flight = bridged.in_flight.checked_add(amount).ok_or(ResultCode::BalanceOverflow)?;
    tx.put(bridge);
    tx.put(bridged);
    tx.put(transfer);
    Ok(())
}
