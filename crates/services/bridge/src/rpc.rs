//! An account that sends transactions through an Ethereum node.

use crate::{BridgeError, Result};
use alloy_consensus::TxEip1559;
use alloy_primitives::{B256, Bytes, U128, U256, keccak256};
use alloy_sol_types::SolCall;
use kanjo_ethereum::{EthereumClient, EthereumError};
use kanjo_evm_abi::signature::EthereumKey;
use kanjo_evm_abi::{from_alloy, to_alloy};
use kanjo_types::Address;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const RECEIPT_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a node that has answered with an error gets to show that it has the transaction.
const DOUBT_TIMEOUT: Duration = Duration::from_secs(3);
/// The highest gas limit of a transaction (EIP-7825).
const GAS_MAX: u64 = 1 << 24;
/// How often the fee of a stuck transaction is raised by a quarter.
const BUMPS_MAX: u32 = 6;

/// A key that pays for transactions on the foreign chain.
pub struct EthereumAccount {
    client: EthereumClient,
    key: EthereumKey,
    /// For an account that replaces stuck transactions: its last nonce and how often it was used.
    attempts: Option<Mutex<(u64, u32)>>,
}

impl EthereumAccount {
    /// Creates an account whose transactions queue behind its pending ones.
    #[must_use]
    pub fn new(client: EthereumClient, key: EthereumKey) -> Self {
        Self { client, key, attempts: None }
    }

    /// Makes each transaction replace a pending one, with a higher fee. That suits a relayer, which
    /// repeats whatever is not done.
    pub(crate) fn replacing(self) -> Self {
        Self { attempts: Some(Mutex::default()), ..self }
    }

    /// Returns the account's address.
    #[must_use]
    pub fn address(&self) -> Address {
        self.key.address()
    }

    /// Deploys a contract and returns its address.
    ///
    /// # Errors
    /// As [`EthereumAccount::send`].
    pub fn deploy(&self, code: Vec<u8>) -> Result<Address> {
        let (_, nonce) = self.transact(None, code.into())?;
        Ok(from_alloy(to_alloy(self.address()).create(nonce)))
    }

    /// Calls a function, waits until that is in a block, and returns the transaction's hash.
    ///
    /// # Errors
    /// The call reverts or cannot be paid for. Once it has been sent, an outcome that is not a
    /// receipt is unknown: [`BridgeError::Pending`] or [`BridgeError::Unconfirmed`].
    pub fn send(&self, to: Address, call: &impl SolCall) -> Result<B256> {
        self.transact(Some(to), call.abi_encode().into()).map(|(hash, _)| hash)
    }

    fn transact(&self, to: Option<Address>, input: Bytes) -> Result<(B256, u64)> {
        let (client, from) = (&self.client, self.address());
        let gas =
            client.number("eth_estimateGas", json!([{ "from": from, "to": to, "data": input }]))?;
        let tag = if self.attempts.is_some() { "latest" } else { "pending" };
        let nonce = client.number("eth_getTransactionCount", json!([from, tag]))?;
        let bumps = self.attempts.as_ref().map_or(0, |attempts| {
            let mut last = attempts.lock();
            let earlier = if last.0 == nonce { last.1.min(BUMPS_MAX) } else { 0 };
            *last = (nonce, earlier + 1);
            earlier
        });
        let fee = |method| {
            let fee = client.request::<U128>(method, json!([]))?.to::<u128>();
            Result::Ok((0..bumps).fold(fee, |fee, _| fee.saturating_add(fee / 4 + 1)))
        };
        let tip = fee("eth_maxPriorityFeePerGas")?;
        let gas_limit = gas.saturating_add(gas / 4).min(GAS_MAX);
        let max_fee_per_gas = fee("eth_gasPrice")?.saturating_mul(2).max(tip);
        // After sending, this most common refusal could not be told from a lost answer.
        let needed_wei = U256::from(gas_limit) * U256::from(max_fee_per_gas);
        if client.request::<U256>("eth_getBalance", json!([from, "latest"]))? < needed_wei {
            return Err(BridgeError::NoGas { address: from, needed_wei });
        }
        let raw = self.key.sign_transaction(TxEip1559 {
            chain_id: client.chain_id()?,
            nonce,
            gas_limit,
            max_fee_per_gas,
            max_priority_fee_per_gas: tip,
            to: to.map(to_alloy).into(),
            input,
            ..TxEip1559::default()
        });
        let hash = keccak256(&raw);
        match client.request::<B256>("eth_sendRawTransaction", json!([Bytes::from(raw)])) {
            // It may have arrived although the answer did not.
            Ok(_) | Err(EthereumError::Unreachable(_)) => {}
            // A provider may pass it on, and then report its own timeout or second attempt.
            Err(answer) => {
                if self.poll("eth_getTransactionByHash", hash, "hash", DOUBT_TIMEOUT).is_none() {
                    return Err(BridgeError::Unconfirmed(hash, Box::new(answer)));
                }
            }
        }
        match self.poll("eth_getTransactionReceipt", hash, "status", RECEIPT_TIMEOUT) {
            Some(status) if status == "0x1" => Ok((hash, nonce)),
            Some(_) => Err(BridgeError::Failed(hash)),
            None => Err(BridgeError::Pending(hash)),
        }
    }

    /// Asks about a transaction until the answer has `field`, and returns that.
    fn poll(&self, method: &str, hash: B256, field: &str, timeout: Duration) -> Option<Value> {
        let start = Instant::now();
        while start.elapsed() < timeout {
            let answer = self.client.request::<Value>(method, json!([hash])).unwrap_or_default();
            if let Some(value) = answer.get(field) {
                return Some(value.clone());
            }
            let pause =
                (start.elapsed() / 2).clamp(Duration::from_millis(10), Duration::from_secs(2));
            std::thread::sleep(pause);
        }
        None
    }
}
