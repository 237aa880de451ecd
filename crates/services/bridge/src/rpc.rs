//! A blocking client of an Ethereum node, and an account that sends transactions through it.
//!
//! It uses the HTTP and TLS of the other clients. Errors never show the URL, which often contains
//! a provider's secret.

use crate::{BridgeError, Result};
use alloy_consensus::TxEip1559;
use alloy_primitives::{B256, Bytes, U64, U128, keccak256};
use alloy_sol_types::SolCall;
use kanjo_auth::ClientAuth;
use kanjo_evm::bridge::Head;
use kanjo_evm::signature::EthereumKey;
use kanjo_evm::{from_alloy, to_alloy};
use kanjo_types::Address;
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(120);
/// The highest gas limit of a transaction (EIP-7825).
const GAS_MAX: u64 = 1 << 24;
/// How often the fee of a stuck transaction is raised by a quarter.
const BUMPS_MAX: u32 = 6;

fn unreachable(error: impl ToString) -> BridgeError {
    BridgeError::Unreachable(error.to_string())
}

/// An Ethereum node. It is cheap to clone.
#[derive(Clone)]
pub struct EthereumClient {
    agent: ureq::Agent,
    url: ureq::http::Uri,
}

impl EthereumClient {
    /// Creates a client that trusts the system's certificate authorities. Does not connect yet.
    ///
    /// # Errors
    /// The URL is invalid, or is neither `https` nor on this machine: whoever can alter a signer's
    /// answers can make it sign anything.
    pub fn new(url: &str) -> Result<Self> {
        let url = url.parse().ok().filter(kanjo_auth::is_safe_for_secrets);
        let url =
            url.ok_or_else(|| unreachable("its URL must be https, or http on this machine"))?;
        Ok(Self {
            agent: kanjo_client::http_agent(ClientAuth::default().tls()?, REQUEST_TIMEOUT),
            url,
        })
    }

    /// Calls a JSON-RPC method.
    ///
    /// # Errors
    /// The node is unreachable, refuses, or reports a revert.
    pub fn request<T: DeserializeOwned>(&self, method: &str, params: Value) -> Result<T> {
        let request = self.agent.post(&self.url).config().timeout_global(Some(REQUEST_TIMEOUT));
        let call = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
        let mut response = request.build().send_json(call).map_err(unreachable)?;
        let status = response.status();
        let body = response.body_mut().read_json();
        Self::result_of(method, &body.map_err(|it| unreachable(format!("status {status}, {it}")))?)
    }

    /// Returns the result in a JSON-RPC response.
    ///
    /// # Errors
    /// The error in it.
    pub fn result_of<T: DeserializeOwned>(method: &str, response: &Value) -> Result<T> {
        if let Some(Ok(data)) = response.pointer("/error/data").map(Bytes::deserialize) {
            return Err(BridgeError::Reverted(data));
        }
        if let Some(message) = response.pointer("/error/message").map(Value::to_string) {
            return Err(BridgeError::Refused { method: method.to_owned(), message });
        }
        let result = response.get("result").ok_or_else(|| unreachable("it is not JSON-RPC"))?;
        T::deserialize(result).map_err(unreachable)
    }

    fn number(&self, method: &str, params: Value) -> Result<u64> {
        self.request::<U64>(method, params).map(|number| number.to())
    }

    /// Returns the EIP-155 chain id.
    ///
    /// # Errors
    /// As [`EthereumClient::request`].
    pub fn chain_id(&self) -> Result<u64> {
        self.number("eth_chainId", json!([]))
    }

    /// Returns the block with this tag or hexadecimal number.
    pub(crate) fn head(&self, block: &str) -> Result<Head> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Block {
            number: U64,
            hash: B256,
            state_root: B256,
            timestamp: U64,
        }
        let block: Option<Block> = self.request("eth_getBlockByNumber", json!([block, false]))?;
        let Block { number, hash, state_root, timestamp } = block.ok_or(BridgeError::NotFinal)?;
        Ok(Head { number: number.to(), hash, stateRoot: state_root, timestamp: timestamp.to() })
    }

    /// Runs a call at a block, or at the latest one, and returns its output.
    pub(crate) fn call_raw(&self, to: Address, input: Vec<u8>, at: Option<&Head>) -> Result<Bytes> {
        // By hash (EIP-1898): behind a load balancer, a number could mean another branch's block.
        let block = at.map_or(json!("latest"), |head| json!({ "blockHash": head.hash }));
        self.request("eth_call", json!([{ "to": to, "data": Bytes::from(input) }, block]))
    }

    pub(crate) fn call_at<C: SolCall>(
        &self,
        to: Address,
        call: &C,
        at: Option<&Head>,
    ) -> Result<C::Return> {
        let output = self.call_raw(to, call.abi_encode(), at)?;
        C::abi_decode_returns(&output).or(Err(BridgeError::NoContract(to)))
    }

    /// Calls a function in the latest block, without a transaction.
    ///
    /// # Errors
    /// As [`EthereumClient::request`], and [`BridgeError::NoContract`].
    pub fn call<C: SolCall>(&self, to: Address, call: &C) -> Result<C::Return> {
        self.call_at(to, call, None)
    }
}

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
    /// The call reverts or is refused, or [`BridgeError::Pending`] if its outcome is unknown.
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
        let raw = self.key.sign_transaction(TxEip1559 {
            chain_id: client.chain_id()?,
            nonce,
            gas_limit: gas.saturating_add(gas / 4).min(GAS_MAX),
            max_fee_per_gas: fee("eth_gasPrice")?.saturating_mul(2).max(tip),
            max_priority_fee_per_gas: tip,
            to: to.map(to_alloy).into(),
            input,
            ..TxEip1559::default()
        });
        let hash = keccak256(&raw);
        match client.request::<B256>("eth_sendRawTransaction", json!([Bytes::from(raw)])) {
            // It may have arrived although the answer did not.
            Ok(_) | Err(BridgeError::Unreachable(_)) => self.wait(hash).map(|()| (hash, nonce)),
            Err(refused) => Err(refused),
        }
    }

    fn wait(&self, hash: B256) -> Result<()> {
        let start = Instant::now();
        while start.elapsed() < RECEIPT_TIMEOUT {
            let receipt = self.client.request::<Value>("eth_getTransactionReceipt", json!([hash]));
            if let Some(status) = receipt.unwrap_or_default().get("status") {
                return if status == "0x1" { Ok(()) } else { Err(BridgeError::Failed(hash)) };
            }
            let pause =
                (start.elapsed() / 2).clamp(Duration::from_millis(10), Duration::from_secs(2));
            std::thread::sleep(pause);
        }
        Err(BridgeError::Pending(hash))
    }
}
