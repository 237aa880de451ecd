//! A blocking JSON-RPC client, on the HTTP and TLS of the other clients.

use crate::error::{EthereumError, Result};
use alloy_primitives::{B256, Bytes, U64};
use alloy_sol_types::SolCall;
use kanjo_auth::ClientAuth;
use kanjo_evm_abi::bridge::Head;
use kanjo_runtime::backoff::{Backoff, retry_after};
use kanjo_types::Address;
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// The JSON-RPC codes of a provider's rate limit: EIP-1474's, and the HTTP status as a code.
const LIMIT_CODES: [i64; 2] = [-32005, 429];
/// The pauses after answers that report a rate limit, unless they ask for longer ones.
const LIMIT_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
const PAUSE_MAX: Duration = Duration::from_secs(3_600);

fn unreachable(error: impl ToString) -> EthereumError {
    EthereumError::Unreachable(error.to_string())
}

/// An Ethereum node. It is cheap to clone.
#[derive(Clone)]
pub struct EthereumClient {
    agent: ureq::Agent,
    url: ureq::http::Uri,
    pause: Arc<Mutex<Pause>>,
}

/// The time before which no clone of a client calls its node, which has reported a rate limit.
struct Pause {
    until: Instant,
    backoff: Backoff,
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
            pause: Arc::new(Mutex::new(Pause { until: Instant::now(), backoff: LIMIT_BACKOFF })),
        })
    }

    /// Calls a JSON-RPC method, which must be safe to repeat. It waits out a short rate limit.
    ///
    /// # Errors
    /// The node is unreachable, refuses, limits its calls for longer, or reports a revert.
    pub fn request<T: DeserializeOwned>(&self, method: &str, params: Value) -> Result<T> {
        let call = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            let until = self.pause.lock().until;
            let wait = until.saturating_duration_since(Instant::now());
            if until > deadline {
                return Err(EthereumError::Throttled(wait.as_secs() + 1));
            } else if !wait.is_zero() {
                std::thread::sleep(wait);
            } else if let Some(response) = self.send(&call)? {
                return Self::result_of(method, &response);
            }
        }
    }

    /// Sends a call once. Returns `None`, and begins a pause, if the node limits its calls.
    fn send(&self, call: &Value) -> Result<Option<Value>> {
        let request = self.agent.post(&self.url).config().timeout_global(Some(REQUEST_TIMEOUT));
        let mut response = request.build().send_json(call).map_err(unreachable)?;
        let status = response.status();
        let asked = response.headers().get("retry-after").and_then(|it| it.to_str().ok());
        let asked = asked.and_then(|text| retry_after(text, SystemTime::now()));
        let body = response.body_mut().read_json::<Value>();
        let code = body.as_ref().ok().and_then(|it| it.pointer("/error/code")?.as_i64());
        let mut pause = self.pause.lock();
        if status == 429
            || (status == 503 && asked.is_some())
            || code.is_some_and(|it| LIMIT_CODES.contains(&it))
        {
            let wait = pause.backoff.next_delay().max(asked.unwrap_or_default()).min(PAUSE_MAX);
            pause.until = pause.until.max(Instant::now() + wait);
            return Ok(None);
        }
        pause.backoff.reset();
        body.map(Some).map_err(|it| unreachable(format!("status {status}, {it}")))
    }

    /// Returns the result in a JSON-RPC response.
    ///
    /// # Errors
    /// The error in it.
    pub fn result_of<T: DeserializeOwned>(method: &str, response: &Value) -> Result<T> {
        if let Some(Ok(data)) = response.pointer("/error/data").map(Bytes::deserialize) {
            return Err(EthereumError::Reverted(data));
        }
        if let Some(message) = response.pointer("/error/message").map(Value::to_string) {
            return Err(EthereumError::Refused { method: method.to_owned(), message });
        }
        let result = response.get("result").ok_or_else(|| unreachable("it is not JSON-RPC"))?;
        T::deserialize(result).map_err(unreachable)
    }

    /// Calls a JSON-RPC method that returns a quantity.
    ///
    /// # Errors
    /// As [`EthereumClient::request`].
    pub fn number(&self, method: &str, params: Value) -> Result<u64> {
        self.request::<U64>(method, params).map(|number| number.to())
    }

    /// Returns the EIP-155 chain id.
    ///
    /// # Errors
    /// As [`EthereumClient::request`].
    pub fn chain_id(&self) -> Result<u64> {
        self.number("eth_chainId", json!([]))
    }

    /// Returns the block with this tag or hexadecimal number, if it exists.
    ///
    /// # Errors
    /// As [`EthereumClient::request`].
    pub fn head(&self, block: &str) -> Result<Option<Head>> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Block {
            number: U64,
            hash: B256,
            state_root: B256,
            timestamp: U64,
        }
        let block: Option<Block> = self.request("eth_getBlockByNumber", json!([block, false]))?;
        Ok(block.map(|Block { number, hash, state_root, timestamp }| Head {
            number: number.to(),
            hash,
            stateRoot: state_root,
            timestamp: timestamp.to(),
        }))
    }

    /// Runs a call at a block, or at the latest one, and returns its output.
    ///
    /// # Errors
    /// As [`EthereumClient::request`].
    pub fn call_raw(&self, to: Address, input: Vec<u8>, at: Option<&Head>) -> Result<Bytes> {
        // By hash (EIP-1898): behind a load balancer, a number could mean another branch's block.
        let block = at.map_or(json!("latest"), |head| json!({ "blockHash": head.hash }));
        self.request("eth_call", json!([{ "to": to, "data": Bytes::from(input) }, block]))
    }

    /// Calls a function at a block, or at the latest one, without a transaction.
    ///
    /// # Errors
    /// As [`EthereumClient::call`].
    pub fn call_at<C: SolCall>(
        &self,
        to: Address,
        call: &C,
        at: Option<&Head>,
    ) -> Result<C::Return> {
        let output = self.call_raw(to, call.abi_encode(), at)?;
        C::abi_decode_returns(&output).or(Err(EthereumError::NoContract(to)))
    }

    /// Calls a function in the latest block, without a transaction.
    ///
    /// # Errors
    /// As [`EthereumClient::request`], and [`EthereumError::NoContract`].
    pub fn call<C: SolCall>(&self, to: Address, call: &C) -> Result<C::Return> {
        self.call_at(to, call, None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_a_result_a_revert_or_a_refusal() {
        let read = |response| EthereumClient::result_of::<u8>("eth_call", &response);
        assert_eq!(read(json!({ "result": 7 })).expect("a result"), 7);
        for (response, code) in [
            (json!({ "error": { "message": "no", "data": "0x01" } }), "reverted"),
            (json!({ "error": { "message": "no" } }), "refused"),
            (json!({}), "unreachable"),
        ] {
            assert_eq!(read(response).expect_err(code).code(), code);
        }
    }

    #[test]
    fn plain_http_to_another_machine_is_refused_without_showing_the_url() {
        let error = EthereumClient::new("http://node.example/secret").err().expect("refused");
        assert!(!error.to_string().contains("secret"), "{error}");
    }
}
