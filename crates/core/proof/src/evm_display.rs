//! One-line descriptions of the rows about contracts and bridges.

use crate::display::MoneyFormat;
use kanjo_types::ResultCode;
use kanjo_types::bridge::{BridgeDirection, BridgeRecord, BridgeTokenRecord, BridgeTransferRecord};
use kanjo_types::contract::{EvmAccountRecord, EvmCodeRecord, EvmReceiptRecord, EvmStorageRecord};
use std::fmt::{self, Formatter};

pub(crate) fn write_account(f: &mut Formatter<'_>, account: &EvmAccountRecord) -> fmt::Result {
    write!(f, "address {} has nonce {}", account.address, account.nonce)?;
    account.code_hash.map_or(Ok(()), |hash| write!(f, " and code 0x{hash}"))
}

pub(crate) fn write_code(f: &mut Formatter<'_>, code: &EvmCodeRecord) -> fmt::Result {
    write!(f, "code 0x{} of {} bytes", code.code_hash, code.code.len())
}

pub(crate) fn write_storage(f: &mut Formatter<'_>, slot: &EvmStorageRecord) -> fmt::Result {
    write!(f, "slot 0x{} of contract {} holds 0x{}", slot.slot, slot.address, slot.value)
}

pub(crate) fn write_receipt(f: &mut Formatter<'_>, receipt: &EvmReceiptRecord) -> fmt::Result {
    write!(f, "EVM receipt 0x{}: {}", receipt.hash, receipt.result.code())?;
    receipt.calls.iter().try_for_each(|call| {
        match (call.to, call.created) {
            (Some(to), _) => write!(f, "; {} called {to}", call.from)?,
            (None, Some(created)) => write!(f, "; {} deployed {created}", call.from)?,
            (None, None) => write!(f, "; {} deployed nothing", call.from)?,
        }
        write!(f, " (logs: {})", call.logs.len())
    })
}

pub(crate) fn write_bridge(f: &mut Formatter<'_>, bridge: &BridgeRecord) -> fmt::Result {
    let BridgeRecord { id, name, chain_id, contract, signers, head, .. } = bridge;
    write!(f, "bridge {name:?} ({id}) to {contract} on chain {chain_id}, ")?;
    write!(f, "trusting {} of {} signers", signers.threshold, signers.addresses.len())?;
    if bridge.halt.is_some() {
        f.write_str(", halted")?;
    }
    head.map_or(Ok(()), |head| {
        write!(
            f,
            "; block {} is 0x{}, with state root 0x{}",
            head.number, head.hash, head.state_root
        )
    })
}

pub(crate) fn write_bridge_token(
    f: &mut Formatter<'_>,
    it: &BridgeTokenRecord,
    money: MoneyFormat<'_>,
) -> fmt::Result {
    let BridgeTokenRecord { bridge, token, limits, guest, .. } = it;
    write!(f, "{} may cross bridge {bridge} a day", money(*token, limits.daily))?;
    if it.shortfall.0 > 0 {
        write!(f, "; {} lack backing", money(*token, it.shortfall))?;
    }
    guest.map_or(Ok(()), |guest| write!(f, "; it stands for {guest}"))
}

pub(crate) fn write_transfer(f: &mut Formatter<'_>, it: &BridgeTransferRecord) -> fmt::Result {
    let BridgeTransferRecord { bridge, direction, sequence, denom, address, amount, .. } = it;
    let wallet = it.wallet.map_or("an unknown wallet".to_owned(), |wallet| wallet.to_string());
    write!(f, "{} transfer {sequence} over bridge {bridge}: ", direction.name())?;
    write!(f, "{amount} smallest units of {denom:?} ")?;
    match direction {
        BridgeDirection::Outbound => write!(f, "from {wallet} to {address}")?,
        BridgeDirection::Inbound => write!(f, "from {address} to {wallet}")?,
    }
    write!(f, ": {}", it.result.map_or("in flight", ResultCode::code))?;
    f.write_str(if it.unclaimed { ", with an unclaimed refund" } else { "" })
}
