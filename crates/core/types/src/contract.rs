//! Smart contracts: addresses, operations, and the rows that hold the state of the EVM.
//!
//! `docs/guides/contracts.md` explains the rules, and `spec/format-contracts.md` the bytes.
//!
//! # Invariants
//! - Money stays in wallet states. No row here holds a token balance.
//! - An Ethereum transaction has exactly one envelope, and therefore one transaction id.

use crate::access::{Access, PublicKey};
use crate::codec::deserialize_text;
use crate::field::{NUMBER_MAX, ValidationError, ValidationResult};
use crate::hash::{self, Hash, TAG_EVM_KEY};
use crate::id::{ChainId, TokenId, UserId, WalletId, first_16};
use crate::outcome::{Refusal, ResultCode};
use crate::row_key::{Links, RowKey};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha3::{Digest as _, Keccak256};
use std::fmt;
use std::str::FromStr;

/// Maximum size of a call's input and of an Ethereum transaction, in bytes.
pub const INPUT_BYTES_MAX: usize = 128 << 10;
/// Maximum size of a contract's creation code, in bytes (EIP-3860).
pub const CREATION_CODE_BYTES_MAX: usize = 49_152;
/// Maximum number of bytes of a call's output that its receipt keeps.
pub const OUTPUT_BYTES_MAX: usize = 2_048;
/// Maximum encoded size of the logs and outputs in a receipt, in bytes.
pub const RECEIPT_BYTES_MAX: usize = 256 << 10;
/// The default gas limit of a transaction, which suffices to deploy a contract of maximum size.
pub const GAS_LIMIT_DEFAULT: u64 = 8_000_000;
/// The gas limits that a genesis may set. The highest is that of EIP-7825.
pub const GAS_LIMITS: std::ops::RangeInclusive<u64> = 100_000..=1 << 24;

const WALLET_PREFIX: [u8; 4] = *b"kjw1";
const TOKEN_PREFIX: [u8; 4] = *b"kjt1";

/// An EVM address. Text form: `0x` and 40 hexadecimal digits. Mixed case must follow EIP-55.
#[derive(
    Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize,
)]
pub struct Address(pub [u8; 20]);

impl Address {
    /// The zero address, which has no wallet.
    pub const ZERO: Self = Self([0; 20]);
    /// The address of the precompile through which facades reach the ledger.
    pub const LEDGER: Self = Self::of_token(TokenId(0));
    /// The address that Multicall3 has on most chains.
    pub const MULTICALL: Self =
        Self(*b"\xca\x11\xbd\xe0\x59\x77\xb3\x63\x11\x67\x02\x88\x62\xbe\x2a\x17\x39\x76\xca\x11");
    /// The address that the CREATE2 deployer has on most chains.
    pub const CREATE2_DEPLOYER: Self =
        Self(*b"\x4e\x59\xb4\x48\x47\xb3\x79\x57\x85\x88\x92\x0c\xa7\x8f\xbf\x26\xc0\xb4\x95\x6c");

    const fn prefixed(prefix: [u8; 4], id: [u8; 16]) -> Self {
        let mut bytes = [0; 20];
        let (head, tail) = bytes.split_at_mut(4);
        head.copy_from_slice(&prefix);
        tail.copy_from_slice(&id);
        Self(bytes)
    }

    fn after(self, prefix: [u8; 4]) -> Option<[u8; 16]> {
        self.0.strip_prefix(&prefix)?.try_into().ok()
    }

    /// Returns the address of a wallet whose owner has keys.
    #[must_use]
    pub const fn of_wallet(wallet: WalletId) -> Self {
        Self::prefixed(WALLET_PREFIX, wallet.0)
    }

    /// Returns the address of any wallet, given the keys of its owner.
    #[must_use]
    pub fn of_owned(chain: ChainId, wallet: WalletId, owner: &Access) -> Self {
        let own = Self::of_keyless(owner).filter(|it| it.wallet(chain) == wallet);
        own.unwrap_or(Self::of_wallet(wallet))
    }

    /// Returns the address of a token's ERC-20 facade.
    #[must_use]
    pub const fn of_token(token: TokenId) -> Self {
        Self::prefixed(TOKEN_PREFIX, (token.0 as u128).to_be_bytes())
    }

    /// Returns the token whose facade has this address, whether or not it exists.
    #[must_use]
    pub fn token(self) -> Option<TokenId> {
        let number = u32::try_from(u128::from_be_bytes(self.after(TOKEN_PREFIX)?)).ok()?;
        (number > 0).then_some(TokenId(number))
    }

    /// Returns whether every ledger with contracts has one at this address. It can hold no money.
    #[must_use]
    pub fn is_predeployed(self) -> bool {
        self == Self::MULTICALL || self == Self::CREATE2_DEPLOYER
    }

    /// Returns the address that is the only key of a user, if there is one.
    #[must_use]
    pub fn of_keyless(access: &Access) -> Option<Self> {
        if let Access::Single(PublicKey::Address(it)) = access { Some(Self(*it)) } else { None }
    }

    /// Returns whether no Ethereum key or new contract may have this address.
    #[must_use]
    pub fn is_reserved(self) -> bool {
        self == Self::ZERO
            || self.is_predeployed()
            || self.0.starts_with(&WALLET_PREFIX)
            || self.0.starts_with(&TOKEN_PREFIX)
    }

    /// Returns the keys of the user that stands for an Ethereum key or a contract.
    #[must_use]
    pub fn access(self) -> Access {
        Access::Single(PublicKey::Address(self.0))
    }

    /// Returns the id of that user.
    #[must_use]
    pub fn user(self, chain: ChainId) -> UserId {
        UserId::derive(chain, &self.access(), 0)
    }

    /// Returns the id of the wallet that holds this address's money, whether or not it exists.
    #[must_use]
    pub fn wallet(self, chain: ChainId) -> WalletId {
        let derived = || WalletId::derive(chain, self.user(chain), 0);
        self.after(WALLET_PREFIX).map_or_else(derived, WalletId)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("0x{}", hex::encode(self.0)))
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// An error in parsing an [`Address`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseAddressError {
    /// The text, of which this is the start, is malformed.
    #[error("'{0}' is not an address: expected 0x and 40 hexadecimal digits")]
    Syntax(String),
    /// The digits are in mixed case, but not as EIP-55 prescribes.
    #[error("the address has a wrong EIP-55 checksum (mistyped?)")]
    Checksum,
}

/// Returns whether hexadecimal digits follow EIP-55. Those in one case have no checksum.
fn passes_checksum(digits: &str) -> bool {
    let lower = digits.to_ascii_lowercase();
    if digits == lower || digits == digits.to_ascii_uppercase() {
        return true;
    }
    let nibbles = Keccak256::digest(lower).into_iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    let mut letters = digits.bytes().zip(nibbles).filter(|(digit, _)| digit.is_ascii_alphabetic());
    letters.all(|(letter, nibble)| letter.is_ascii_uppercase() == (nibble >= 8))
}

impl FromStr for Address {
    type Err = ParseAddressError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let syntax = || ParseAddressError::Syntax(text.chars().take(80).collect());
        let digits = text.strip_prefix("0x").ok_or_else(syntax)?;
        let bytes = hex::FromHex::from_hex(digits).map_err(|_| syntax())?;
        passes_checksum(digits).then_some(Self(bytes)).ok_or(ParseAddressError::Checksum)
    }
}

impl Serialize for Address {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Address {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserialize_text(deserializer)
    }
}

/// The Ethereum hard fork whose rules contracts follow.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum EvmVersion {
    /// Osaka (EIP-7607).
    Osaka,
}

/// The rules of a ledger that runs contracts.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ContractRules {
    /// The EIP-155 chain id. Ethereum transactions can be replayed on any chain with the same one.
    pub chain_id: u64,
    /// The EVM version.
    pub version: EvmVersion,
    /// The gas that all calls of one transaction may use.
    pub gas_limit: u64,
    /// Whether anyone may deploy contracts. Otherwise only operators and `deployers` may.
    pub open_deployment: bool,
    /// The Ethereum keys that may deploy, and that need no registration.
    #[serde(default)]
    pub deployers: Vec<Address>,
}

impl ContractRules {
    /// Returns rules under which anyone may deploy, with the default gas limit.
    #[must_use]
    pub fn open(chain_id: u64) -> Self {
        let (version, gas_limit) = (EvmVersion::Osaka, GAS_LIMIT_DEFAULT);
        Self { chain_id, version, gas_limit, open_deployment: true, deployers: Vec::new() }
    }

    pub(crate) fn is_valid(&self) -> bool {
        (1..=NUMBER_MAX).contains(&self.chain_id)
            && GAS_LIMITS.contains(&self.gas_limit)
            && self.deployers.len() <= 1_024
            && !self.deployers.iter().any(|deployer| deployer.is_reserved())
    }
}

/// An operation on contracts.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(remote = "Self", tag = "type", rename_all = "snake_case", deny_unknown_fields)]
pub enum ContractOperation {
    /// Deploys a contract. Signed by the owner of the wallet.
    Deploy {
        /// The wallet whose address is `msg.sender`.
        from: WalletId,
        /// The creation code with its arguments. JSON form: hexadecimal digits.
        #[serde(with = "crate::row::hexadecimal")]
        code: Vec<u8>,
    },
    /// Calls a contract. A revert fails the whole transaction. Signed by the owner of the wallet.
    Call {
        /// The wallet whose address is `msg.sender`.
        from: WalletId,
        /// The contract, or a token's facade.
        to: Address,
        /// The call data. JSON form: hexadecimal digits.
        #[serde(with = "crate::row::hexadecimal")]
        input: Vec<u8>,
    },
    /// Creates the user and the wallet of an address, unless they exist. Anyone may do so for a
    /// contract, and those who may register users for any address.
    Register {
        /// The address of an Ethereum key or a contract.
        address: Address,
    },
    /// A signed Ethereum transaction, as the only operation of its envelope.
    Ethereum {
        /// The address that signed it.
        sender: Address,
        /// Its EIP-2718 encoding. JSON form: hexadecimal digits.
        #[serde(with = "crate::row::hexadecimal")]
        raw: Vec<u8>,
    },
}

crate::compiled_once!(ContractOperation);

impl ContractOperation {
    pub(crate) fn validate(&self) -> ValidationResult {
        let field = match self {
            Self::Deploy { code, .. } if !(1..=CREATION_CODE_BYTES_MAX).contains(&code.len()) => {
                "code"
            }
            Self::Call { input, .. } if input.len() > INPUT_BYTES_MAX => "input",
            Self::Register { address } if address.is_reserved() => "address",
            Self::Ethereum { sender, .. } if sender.is_reserved() => "sender",
            Self::Ethereum { raw, .. } if raw.len() > INPUT_BYTES_MAX => "raw",
            Self::Deploy { .. }
            | Self::Call { .. }
            | Self::Register { .. }
            | Self::Ethereum { .. } => return Ok(()),
        };
        Err(ValidationError::new(Refusal::InvalidContract, field))
    }
}

/// An account of the EVM: a contract, or an address that has called one.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct EvmAccountRecord {
    /// The address.
    pub address: Address,
    /// Version and hash links.
    pub links: Links,
    /// The nonce.
    pub nonce: u64,
    /// Keccak-256 of the code; absent if there is none.
    pub code_hash: Option<Hash>,
    /// The ether balance as a big-endian word. Only Ethereum's conformance tests have any.
    pub ether: Option<Hash>,
}

/// The code of one or more contracts.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct EvmCodeRecord {
    /// Keccak-256 of the code.
    pub code_hash: Hash,
    /// Version and hash links.
    pub links: Links,
    /// The runtime code. JSON form: hexadecimal digits.
    #[serde(with = "crate::row::hexadecimal")]
    pub code: Vec<u8>,
}

/// A storage slot of a contract. A cleared slot keeps its row.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct EvmStorageRecord {
    /// The contract.
    pub address: Address,
    /// The slot, as a big-endian word.
    pub slot: Hash,
    /// Version and hash links.
    pub links: Links,
    /// The value, as a big-endian word.
    pub value: Hash,
}

/// An event that a contract emitted.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct EvmLog {
    /// The contract.
    pub address: Address,
    /// Up to four topics.
    pub topics: Vec<Hash>,
    /// The data. JSON form: hexadecimal digits.
    #[serde(with = "crate::row::hexadecimal")]
    pub data: Vec<u8>,
}

/// A call or deployment that an operation made.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct EvmCall {
    /// Zero-based index of the operation.
    pub operation: u32,
    /// The caller.
    pub from: Address,
    /// The caller's nonce before the call.
    pub nonce: u64,
    /// The contract that was called; absent for a deployment.
    pub to: Option<Address>,
    /// The contract that a successful deployment created.
    pub created: Option<Address>,
    /// The gas used, after refunds.
    pub gas_used: u64,
    /// The first 2,048 bytes of the return or revert data. JSON form: hexadecimal digits.
    #[serde(with = "crate::row::hexadecimal")]
    pub output: Vec<u8>,
    /// The length of all that data, in bytes.
    pub output_bytes: u32,
    /// The events, in order.
    pub logs: Vec<EvmLog>,
}

/// What the contracts of one transaction did.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct EvmReceiptRecord {
    /// The hash of the Ethereum transaction; for any other transaction, its id.
    pub hash: Hash,
    /// Version and hash links.
    pub links: Links,
    /// The result of the transaction.
    pub result: ResultCode,
    /// All calls if it succeeded; otherwise only the call that failed, without events.
    pub calls: Vec<EvmCall>,
}

impl EvmReceiptRecord {
    /// Returns the addresses that called, were called or created, or emitted an event.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = Address> {
        let parties = self.calls.iter().flat_map(|it| [Some(it.from), it.to, it.created]);
        parties.flatten().chain(self.logs().map(|log| log.address))
    }

    /// Returns the wallets that made the calls of an ordinary transaction.
    pub(crate) fn calling_wallets(&self) -> impl Iterator<Item = WalletId> {
        self.calls.iter().filter_map(|call| call.from.after(WALLET_PREFIX).map(WalletId))
    }

    /// Returns the events of all calls, in order.
    pub fn logs(&self) -> impl Iterator<Item = &EvmLog> {
        self.calls.iter().flat_map(|call| &call.logs)
    }
}

impl RowKey {
    /// Returns the key of an EVM account.
    #[must_use]
    pub fn evm_account(address: Address) -> Self {
        Self(hash::digest(TAG_EVM_KEY, &[&address.0]))
    }

    /// Returns the key of a storage slot. The keys of one contract are adjacent.
    #[must_use]
    pub fn evm_storage(address: Address, slot: Hash) -> Self {
        let slot = hash::digest(TAG_EVM_KEY, &[&slot.0]);
        Self::padded([&first_16(Self::evm_account(address).0), &first_16(slot)])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_in_mixed_case_must_have_its_checksum() {
        // An example from EIP-55.
        let digits = "5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
        let parse = |digits: &str| format!("0x{digits}").parse::<Address>();
        assert!(parse(digits).is_ok());
        assert_eq!(parse(&digits.to_lowercase()), parse(digits));
        assert_eq!(parse(&digits.to_uppercase()), parse(digits));
        for (right, wrong) in [("5aA", "5AA"), ("Aed", "aed"), ("605", "606")] {
            assert_eq!(parse(&digits.replace(right, wrong)), Err(ParseAddressError::Checksum));
        }
    }
}
