//! Reads the ledger's newest header from an anchor contract.

use crate::client::EthereumClient;
use crate::contracts::{IAnchor, IBridge};
use crate::error::{EthereumError, Result};
use kanjo_types::{Address, ChainId, Hash};
use serde::Serialize;

/// The newest header in an anchor contract.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Anchored {
    /// The ledger that the contract is for.
    pub chain: ChainId,
    /// The header's height.
    pub height: u64,
    /// Its hash.
    pub header: Hash,
}

/// Reads an anchor contract. Returns `None` before its first header.
///
/// # Errors
/// The node cannot be read, or there is no such contract.
pub fn latest(client: &EthereumClient, anchor: Address) -> Result<Option<Anchored>> {
    let IAnchor::latestReturn { height, hash } = match client.call(anchor, &IAnchor::latestCall) {
        Err(EthereumError::Reverted(_)) => return Err(EthereumError::NoContract(anchor)),
        other => other?,
    };
    let chain = ChainId(Hash(client.call(anchor, &IBridge::ledgerCall)?.0));
    Ok((!hash.is_zero()).then_some(Anchored { chain, height, header: Hash(hash.0) }))
}
