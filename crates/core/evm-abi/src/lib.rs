//! Ethereum's encodings and interfaces: addresses, signatures, tokens and bridge messages.
//!
//! Clients need these to build and describe calls. They are apart from `kanjo-evm`, so that a
//! program that executes no contract links no virtual machine.
#![forbid(unsafe_code)]

pub mod bridge;
pub mod signature;

use alloy_primitives::U256;
use alloy_sol_types::sol;
use kanjo_types::{Address, Hash};

sol! {
    /// The ERC-20 part of `contracts/src/IKanjoToken.sol`.
    #[allow(missing_docs)]
    interface IKanjoToken {
        event Transfer(address indexed from, address indexed to, uint256 value);
        error ERC20InsufficientBalance(address sender, uint256 balance, uint256 needed);
        function name() view returns (string);
        function symbol() view returns (string);
        function decimals() view returns (uint8);
        function totalSupply() view returns (uint256);
        function balanceOf(address owner) view returns (uint256);
        function approve(address spender, uint256 value) returns (bool);
        function allowance(address owner, address spender) view returns (uint256);
        function transfer(address to, uint256 value) returns (bool);
        function transferFrom(address from, address to, uint256 value) returns (bool);
    }
}

/// Converts an address to alloy's type.
#[must_use]
pub fn to_alloy(address: Address) -> alloy_primitives::Address {
    address.0.into()
}

/// Converts an address from alloy's type.
#[must_use]
pub fn from_alloy(address: alloy_primitives::Address) -> Address {
    Address(address.into_array())
}

/// Returns a number as a big-endian word.
#[must_use]
pub fn word(number: U256) -> Hash {
    Hash(number.to_be_bytes())
}

/// Returns the revert data of `Error(reason)`.
#[must_use]
pub fn revert_data(reason: &str) -> Vec<u8> {
    alloy_sol_types::SolError::abi_encode(&alloy_sol_types::Revert::from(reason))
}

/// Returns the message in the revert data of `Error(string)` or `Panic(uint256)`.
#[must_use]
pub fn revert_reason(output: &[u8]) -> Option<String> {
    use alloy_sol_types::{Panic, Revert, SolError as _};
    let reason = Revert::abi_decode(output).map(|revert| revert.reason);
    reason.or_else(|_| Panic::abi_decode(output).map(|panic| panic.to_string())).ok()
}
