//! Signed Ethereum transactions (EIP-2718).

use crate::Message;
use alloy_consensus::{Transaction as _, TxEnvelope};
use alloy_eips::{Decodable2718 as _, Encodable2718 as _};
use kanjo_evm_abi::{from_alloy, signature};
use kanjo_types::contract::{CREATION_CODE_BYTES_MAX, ContractRules, INPUT_BYTES_MAX};
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Address, Hash, Refusal};

/// The gas that every transaction needs.
pub const BASE_GAS: u64 = 21_000;

/// Why an Ethereum transaction is refused. Where geth has a phrase for it, tools look for that.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EthereumError {
    /// The bytes are not the canonical encoding of a transaction.
    #[error("not a canonically encoded, signed transaction")]
    Malformed,
    /// The transaction or its creation code is too large.
    #[error("oversized data: the limit is 131,072 bytes, and 49,152 for creation code")]
    TooLarge,
    /// It has blobs or authorizations.
    #[error("transaction type not supported: use a legacy, EIP-2930 or EIP-1559 transaction")]
    Type,
    /// It sends ether.
    #[error("insufficient funds: nobody has ether on this ledger, so the value must be 0")]
    Value,
    /// It is for another chain, or for all.
    #[error(
        "invalid chain id: only replay-protected (EIP-155) transactions for chain {0} are allowed"
    )]
    Chain(u64),
    /// Its gas limit is above the ledger's.
    #[error("exceeds block gas limit: the limit of a transaction is {0}")]
    GasLimit(u64),
    /// Its gas limit is below the least that a transaction needs.
    #[error("intrinsic gas too low: a transaction needs at least 21000")]
    IntrinsicGas,
    /// The genesis has no rules for contracts.
    #[error("this ledger's genesis does not enable contracts")]
    Disabled,
    /// The signature is invalid, or is not the sender's.
    #[error("invalid sender: the signature does not verify")]
    Signature,
}

impl From<EthereumError> for RefusalError {
    fn from(error: EthereumError) -> Self {
        let is_forged = error == EthereumError::Signature;
        let refusal = if is_forged { Refusal::BadSignature } else { Refusal::InvalidEthereum };
        Self::new(refusal, format!("body.operations[0].operation.raw: {error}"))
    }
}

/// A well-formed transaction of a supported type. Its fees are ignored, because gas is free.
#[derive(Debug, Clone)]
pub struct EthereumTransaction(pub TxEnvelope);

impl EthereumTransaction {
    /// Decodes a transaction, without verifying its signature.
    ///
    /// # Errors
    /// The reason why no ledger accepts it.
    pub fn decode(raw: &[u8]) -> Result<Self, EthereumError> {
        if raw.len() > INPUT_BYTES_MAX {
            return Err(EthereumError::TooLarge);
        }
        let decoded = TxEnvelope::decode_2718_exact(raw).ok().filter(|it| it.encoded_2718() == raw);
        match decoded.ok_or(EthereumError::Malformed)? {
            it if !(it.is_legacy() || it.is_eip2930() || it.is_eip1559()) => {
                Err(EthereumError::Type)
            }
            it if it.is_create() && it.input().len() > CREATION_CODE_BYTES_MAX => {
                Err(EthereumError::TooLarge)
            }
            it => Ok(Self(it)),
        }
    }

    /// Checks the transaction against a ledger's rules.
    ///
    /// # Errors
    /// The rule that it breaks.
    pub fn check(&self, rules: &ContractRules) -> Result<(), EthereumError> {
        match &self.0 {
            it if it.chain_id() != Some(rules.chain_id) => {
                Err(EthereumError::Chain(rules.chain_id))
            }
            it if !it.value().is_zero() => Err(EthereumError::Value),
            it if it.gas_limit() > rules.gas_limit => Err(EthereumError::GasLimit(rules.gas_limit)),
            it if it.gas_limit() < BASE_GAS => Err(EthereumError::IntrinsicGas),
            _ => Ok(()),
        }
    }

    /// Recovers the sender from the signature.
    ///
    /// # Errors
    /// [`EthereumError::Signature`].
    pub fn sender(&self) -> Result<Address, EthereumError> {
        let sender = signature::recover(self.0.signature(), self.0.signature_hash());
        sender.ok_or(EthereumError::Signature)
    }

    /// Returns the Keccak-256 of the encoding.
    #[must_use]
    pub fn hash(&self) -> Hash {
        Hash(self.0.tx_hash().0)
    }

    /// Returns the nonce.
    #[must_use]
    pub fn nonce(&self) -> u64 {
        self.0.nonce()
    }

    /// Returns the call or deployment that `sender` makes.
    #[must_use]
    pub fn message(&self, sender: Address) -> Message {
        Message {
            from: sender,
            to: self.0.to().map(from_alloy),
            input: self.0.input().clone(),
            gas_limit: Some(self.0.gas_limit()),
            access_list: self.0.access_list().cloned().unwrap_or_default(),
        }
    }
}
