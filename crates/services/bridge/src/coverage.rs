//! The check that each side's escrow covers what circulates on the other, and that every holder
//! can get their money.
//!
//! It compares proven rows of the ledger with one final block of the foreign chain, and is valid if
//! the ledger's counters did not move meanwhile. It needs no signer, so it exposes forged batches.

use crate::adapter::has_replaced;
use crate::ledger::wrong_proof;
use crate::payouts::{guest_balance, overdue_transfers, token_problems};
use crate::{BridgeError, EthereumAdapter, LedgerAdapter, Result, bridge_tokens};
use alloy_primitives::U256;
use kanjo_ethereum::EthereumError;
use kanjo_ethereum::contracts::IBridge;
use kanjo_evm_abi::IKanjoToken;
use kanjo_evm_abi::bridge::Head;
use kanjo_evm_abi::{from_alloy, to_alloy};
use kanjo_types::bridge::{BridgeCounters, BridgeRecord, BridgeTokenRecord};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Address, Amount, TokenId};
use serde::Serialize;

const ATTEMPTS: usize = 10;
/// The receiver of simulated payouts, which no token treats specially.
const STRANGER: Address = Address(*b"kanjo bridge check 1");

/// The result of the check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Coverage {
    /// Whether there is no problem.
    pub ok: bool,
    /// The final block of the foreign chain that was compared.
    pub foreign_block: u64,
    /// The tokens that the node lists for the bridge.
    pub tokens: Vec<TokenCoverage>,
    /// A description of each problem.
    pub problems: Vec<String>,
}

/// The two sides of one token, in its smallest unit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TokenCoverage {
    /// The token's symbol on the ledger.
    pub symbol: String,
    /// Its decimal places.
    pub decimals: u8,
    /// Whether its home is the foreign chain.
    pub guest: bool,
    /// Its contract there, if it has one yet.
    pub contract: Option<Address>,
    /// The escrow at its home.
    #[serde(rename = "escrow_minor")]
    pub escrow: Amount,
    /// The circulating supply on the other side.
    #[serde(rename = "circulating_minor")]
    pub circulating: Amount,
}

fn token_coverage(
    ledger: &LedgerAdapter,
    bridge: &BridgeRecord,
    foreign: &EthereumAdapter,
    head: &Head,
    id: TokenId,
) -> Result<(TokenCoverage, BridgeTokenRecord)> {
    let row = |table, key| ledger.prover.record(table, key);
    let rows = (
        row(Table::Tokens, RowKey::token(id))?,
        row(Table::BridgeTokens, RowKey::bridge_token(bridge.id, id))?,
    );
    let (Some(Record::Token(token)), Some(Record::BridgeToken(bridged))) = rows else {
        return Err(wrong_proof());
    };
    // A contract that is not final yet holds nothing.
    let amount = |read: std::result::Result<U256, EthereumError>| match read {
        Err(EthereumError::NoContract(_) | EthereumError::Reverted(_)) => Ok(Amount::ZERO),
        read => read.map(|number| Amount(number.saturating_to())),
    };
    let (contract, escrow, circulating) = if let Some(guest) = bridged.guest {
        // The contract pays no more than it has booked, whatever balance the token reports.
        let (call, balance) = (
            IBridge::listingOfCall { token: to_alloy(guest) },
            guest_balance(foreign, guest, head)?,
        );
        let listing = foreign.client.call_at(bridge.contract, &call, Some(head));
        let escrow = amount(listing.map(|it| it.escrow.min(balance).saturating_sub(it.unclaimed)))?;
        let supply = token.issued.0.saturating_sub(token.redeemed.0);
        (Some(guest), escrow, Amount(supply.saturating_sub(bridged.in_flight.0)))
    } else {
        let escrow = match row(Table::WalletStates, RowKey::wallet_state(bridge.escrow, id))? {
            Some(Record::WalletState(state)) => state.extra().reserved,
            _ => Amount::ZERO,
        };
        let supply = |it| foreign.client.call_at(it, &IKanjoToken::totalSupplyCall, Some(head));
        let wrapped = foreign.wrapped(&token.symbol)?;
        (wrapped, escrow, amount(wrapped.map_or(Ok(U256::ZERO), supply))?)
    };
    let (symbol, decimals, guest) = (token.symbol, token.decimals, bridged.guest.is_some());
    Ok((TokenCoverage { symbol, decimals, guest, contract, escrow, circulating }, *bridged))
}

/// Returns the signs that the two sides have different histories.
fn history_problems(
    bridge: &BridgeRecord,
    foreign: &EthereumAdapter,
    there: BridgeCounters,
) -> Result<Vec<String>> {
    let (here, mut problems) = (bridge.counters, Vec::new());
    problems.extend(bridge.halt.map(|it| format!("the bridge is halted: {}", it.reason.message())));
    let mut is_ahead = here.received > there.sent || here.finished > there.received;
    if let Some(block) = bridge.head {
        match has_replaced(foreign, block) {
            Ok(false) => {}
            Ok(true) => problems.push(BridgeError::Fork(block.number).to_string()),
            Err(BridgeError::NotFinal) => is_ahead = true,
            Err(error) => return Err(error),
        }
    }
    if is_ahead {
        problems.push(
            "the ledger has acted on something that is not final on the Ethereum node".into(),
        );
    }
    if there.received > here.sent || there.finished > here.received {
        problems.push("the contract has acted on something that the ledger did not send".into());
    }
    let set = foreign.client.call(bridge.contract, &IBridge::signersCall)?;
    let mut addresses: Vec<_> = set.addresses.into_iter().map(from_alloy).collect();
    addresses.sort_unstable();
    if (addresses, set.threshold) != (bridge.signers.addresses.clone(), bridge.signers.threshold) {
        problems.push("the contract and the ledger have different signers".into());
    }
    let epoch = foreign.client.call(bridge.contract, &IBridge::epochCall)?;
    if epoch != bridge.epoch {
        problems
            .push(format!("the contract is in epoch {epoch}, and the ledger in {}", bridge.epoch));
    }
    Ok(problems)
}

/// Compares both sides of a bridge, and simulates a payout of each guest token to `receiver`, or
/// else to an unused address.
///
/// # Errors
/// A side cannot be read. A shortfall is part of the result.
pub fn check_coverage(
    ledger: &LedgerAdapter,
    foreign: &EthereumAdapter,
    receiver: Option<Address>,
) -> Result<Coverage> {
    for _ in 0..ATTEMPTS {
        let (bridge, head) = (ledger.bridge()?, foreign.head("finalized")?);
        let there = foreign.counters(Some(&head))?;
        let read = |id| token_coverage(ledger, &bridge, foreign, &head, id);
        let listed = bridge_tokens(&ledger.client, bridge.id)?;
        let tokens = listed.iter().map(|it| read(it.token)).collect::<Result<Vec<_>>>()?;
        if ledger.bridge()?.counters != bridge.counters {
            continue;
        }
        let (mut problems, latest) =
            (history_problems(&bridge, foreign, there)?, foreign.head("latest")?);
        for (token, bridged) in &tokens {
            if token.escrow < token.circulating {
                problems.push(format!(
                    "the escrow does not cover the {} that circulates",
                    token.symbol
                ));
            }
            let is_frozen = ledger.client.token(bridged.token)?.frozen.is_some();
            if is_frozen && token.circulating > Amount::ZERO {
                let symbol = &token.symbol;
                problems.push(format!("{symbol} is frozen, so what circulates cannot return"));
            }
            let receiver = receiver.unwrap_or(STRANGER);
            problems.extend(token_problems(foreign, &latest, token, bridged, receiver)?);
        }
        problems.extend(overdue_transfers(ledger, &ledger.bridge()?, foreign, &latest)?);
        let tokens = tokens.into_iter().map(|(token, _)| token).collect();
        return Ok(Coverage {
            ok: problems.is_empty(),
            foreign_block: head.number,
            tokens,
            problems,
        });
    }
    Err(BridgeError::Busy)
}
