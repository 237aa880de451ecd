//! The checks that money which is covered can also be paid out.
//!
//! They read the foreign chain's newest block, so that a problem shows before it is final. Nothing
//! that a guest token answers is believed: any error in its calls is a problem.

use crate::{EthereumAdapter, LedgerAdapter, Result, TokenCoverage};
use alloy_primitives::{Bytes, U64, U256};
use alloy_sol_types::{SolCall as _, SolError as _};
use kanjo_ethereum::EthereumError;
use kanjo_ethereum::contracts::IBridge;
use kanjo_evm_abi::IKanjoToken;
use kanjo_evm_abi::bridge::Head;
use kanjo_evm_abi::to_alloy;
use kanjo_types::bridge::BridgeDirection::{self, Inbound, Outbound};
use kanjo_types::bridge::{BridgeCounters, BridgeRecord, BridgeTokenRecord};
use kanjo_types::{Address, Amount, ResultCode};
use serde_json::json;

/// More than the contract's `TRANSFER_GAS`, which is all that it lets a token use.
const PAYOUT_GAS: u64 = 500_000;
/// The sender of a simulated payout. Like a relayer, it is not the bridge.
const SIMULATOR: Address = Address(*b"kanjo bridge check 2");
/// The number of open transfers in each direction whose timeouts are read.
const OPEN_MAX: u64 = 256;

/// Returns why a guest token would not pay `amount` to `receiver`, by simulating it.
fn refusal(
    foreign: &EthereumAdapter,
    token: Address,
    receiver: Address,
    amount: U256,
    at: &Head,
) -> Result<Option<EthereumError>> {
    let call = IBridge::tryPayoutCall { token: to_alloy(token), to: to_alloy(receiver), amount };
    let (bridge, data) = (foreign.domain.contract, Bytes::from(call.abi_encode()));
    let call =
        json!({ "from": SIMULATOR, "to": bridge, "data": data, "gas": U64::from(PAYOUT_GAS) });
    match foreign.client.request::<Bytes>("eth_call", json!([call, { "blockHash": at.hash }])) {
        Err(error @ EthereumError::Unreachable(_)) => Err(error.into()),
        Err(EthereumError::Reverted(data)) if data[..] == IBridge::PayoutPossible::SELECTOR => {
            Ok(None)
        }
        Err(error) => Ok(Some(error)),
        Ok(_) => Ok(Some(EthereumError::NoContract(bridge))),
    }
}

/// Returns the contract's balance of a guest token, which is zero if the token does not tell it.
pub(crate) fn guest_balance(foreign: &EthereumAdapter, guest: Address, at: &Head) -> Result<U256> {
    let call = IKanjoToken::balanceOfCall { owner: to_alloy(foreign.domain.contract) };
    match foreign.client.call_at(guest, &call, Some(at)) {
        Err(error @ EthereumError::Unreachable(_)) => Err(error.into()),
        result => Ok(result.unwrap_or_default()),
    }
}

/// Returns what keeps the holders of a token from their money.
pub(crate) fn token_problems(
    foreign: &EthereumAdapter,
    latest: &Head,
    token: &TokenCoverage,
    bridged: &BridgeTokenRecord,
    receiver: Address,
) -> Result<Vec<String>> {
    let (symbol, mut problems) = (&token.symbol, Vec::new());
    let money = |units: u128| format!("{} {symbol}", Amount(units).to_decimal(token.decimals));
    if bridged.shortfall > Amount::ZERO {
        problems.push(format!("a fork has left {} without backing", money(bridged.shortfall.0)));
    }
    if bridged.unclaimed > Amount::ZERO {
        let refunds = money(bridged.unclaimed.0);
        problems.push(format!("refunds of {refunds} are unclaimed on the ledger"));
    }
    let Some(contract) = token.contract else { return Ok(problems) };
    let call = IBridge::listingOfCall { token: to_alloy(contract) };
    let listing = foreign.client.call_at(foreign.domain.contract, &call, Some(latest))?;
    if !listing.unclaimed.is_zero() {
        let refunds = money(listing.unclaimed.saturating_to());
        problems.push(format!("refunds of {refunds} are unclaimed in the contract"));
    }
    let daily = listing.dailyLimit.min(U256::from(bridged.limits.daily.0));
    let least = if token.guest { bridged.limits.minimum.0.max(1) } else { 1 };
    if token.circulating > Amount::ZERO && daily < U256::from(least) {
        problems
            .push(format!("{symbol} is paused or not listed, so what circulates cannot return"));
    }
    if !token.guest {
        return Ok(problems);
    }
    let amount = listing.escrow.saturating_sub(listing.unclaimed).min(daily);
    if guest_balance(foreign, contract, latest)? < listing.escrow {
        let owed = money(listing.escrow.saturating_to());
        problems
            .push(format!("the contract owes {owed}, and the token reports less or no balance"));
    } else if !amount.is_zero()
        && let Some(error) = refusal(foreign, contract, receiver, amount, latest)?
    {
        problems.push(format!("the contract cannot pay {symbol} to {receiver}: {error}"));
    }
    Ok(problems)
}

/// Returns the transfers that are neither delivered nor refunded after their timeout.
pub(crate) fn overdue_transfers(
    ledger: &LedgerAdapter,
    bridge: &BridgeRecord,
    foreign: &EthereumAdapter,
    latest: &Head,
) -> Result<Vec<String>> {
    let (here, there) = (bridge.counters, foreign.counters(Some(latest))?);
    let now_s = latest.timestamp.max(kanjo_client::now_ms() / 1_000);
    let oldest = |finished: u64, sent: u64| {
        let first = finished.saturating_add(1);
        first..first.saturating_add(sent.saturating_sub(finished).min(OPEN_MAX))
    };
    let (mut outbound, mut inbound) = (Vec::new(), Vec::new());
    for sequence in oldest(here.finished, here.sent) {
        let sent = ledger.transfer(Outbound, sequence)?;
        if sent.result.is_some() || sent.timeout_s > now_s {
            continue;
        }
        let received = sequence..sequence.min(there.received) + 1;
        let answer = foreign.acknowledgements(received, latest)?.pop();
        if !answer.is_some_and(|it| it.answers(&sent) && it.result() == Some(ResultCode::Ok)) {
            outbound.push(sequence);
        }
    }
    let packets = foreign.packets(oldest(there.finished, there.sent), latest)?;
    for packet in packets.iter().filter(|packet| packet.timeoutTimestamp <= now_s) {
        let is_received = packet.sequence <= here.received;
        let row = is_received.then(|| ledger.transfer(Inbound, packet.sequence)).transpose()?;
        if !row
            .is_some_and(|it| it.packet_hash == packet.hash() && it.result == Some(ResultCode::Ok))
        {
            inbound.push(packet.sequence);
        }
    }
    let problems = [backlog(Outbound, &outbound, here), backlog(Inbound, &inbound, there)];
    Ok(problems.into_iter().flatten().collect())
}

fn backlog(direction: BridgeDirection, overdue: &[u64], sender: BridgeCounters) -> Option<String> {
    let (name, count) = (direction.name(), overdue.len());
    match overdue.first() {
        Some(first) => Some(format!(
            "{name} transfers are open past their timeout: {count}, from number {first} on"
        )),
        None => (sender.sent.saturating_sub(sender.finished) > OPEN_MAX)
            .then(|| format!("more than {OPEN_MAX} {name} transfers are open")),
    }
}
