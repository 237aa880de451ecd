//! The code and the deployment of the contracts on the foreign chain, from `contracts/`.

use crate::{EthereumAccount, Result};
use alloy_primitives::B256;
use alloy_sol_types::SolValue as _;
use kanjo_ethereum::contracts::IBridge;
use kanjo_evm_abi::to_alloy;
use kanjo_types::bridge::BridgeSigners;
use kanjo_types::invariant::guaranteed;
use kanjo_types::{Address, ChainId};

/// Decodes the creation code in an artifact, and appends encoded arguments.
#[must_use]
pub fn creation_code(artifact: &str, arguments: &[u8]) -> Vec<u8> {
    [&guaranteed(hex::decode(artifact).ok(), "an artifact is hexadecimal"), arguments].concat()
}

/// Returns the call that replaces the signers.
#[must_use]
pub fn set_signers(signers: &BridgeSigners) -> IBridge::setSignersCall {
    let addresses = signers.addresses.iter().copied().map(to_alloy).collect();
    IBridge::setSignersCall { addresses, threshold: signers.threshold }
}

/// Deploys the bridge and the anchor of a ledger, and returns their addresses in that order.
///
/// # Errors
/// One of the three transactions fails.
pub fn deploy(
    owner: &EthereumAccount,
    ledger: ChainId,
    signers: &BridgeSigners,
) -> Result<[Address; 2]> {
    let (addresses, threshold) = (set_signers(signers).addresses, u16::from(signers.threshold));
    let arguments = (B256::new(ledger.0.0), to_alloy(owner.address()), addresses, threshold);
    let artifact = include_str!("../../../../contracts/artifacts/Bridge.hex");
    let bridge = owner.deploy(creation_code(artifact, &arguments.abi_encode_params()))?;
    let artifact = include_str!("../../../../contracts/artifacts/Anchor.hex");
    let anchor = owner.deploy(creation_code(artifact, &to_alloy(bridge).abi_encode()))?;
    owner.send(bridge, &IBridge::setAnchorCall { anchor: to_alloy(anchor) })?;
    Ok([bridge, anchor])
}
