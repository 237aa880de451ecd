//! Ethereum's JSON-RPC, behind the API's TLS, authentication and limits.
//!
//! # Invariants
//! - Every answer is final, so `latest`, `safe`, `finalized` and `pending` are the same.
//! - Only filters are kept between requests, and a gateway does not offer them.
//! - A *customer*, which is a client without the scope `read-all`, learns no balance but its own
//!   and those of contracts, except in the tokens of which it is an officer.
//! - Each call of a batch counts against the client's rate.

mod error;
mod filters;
mod history;
mod send;
mod state;
mod subscriptions;
mod trace;

pub(super) use filters::Filters;

use super::Api;
use super::access::Caller;
use super::limits::caller;
use alloy_primitives::U64;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use error::{RpcError, RpcResult};
use kanjo_api::{AT_LEAST_HEADER, FORWARDED_HEADER};
use kanjo_auth::Principal;
use kanjo_http::ApiError;
use kanjo_limits::RequestKind;
use kanjo_node_data::query::ethereum::EthereumBlock;
use kanjo_types::contract::ContractRules;
use kanjo_types::{Address, ResultCode, UserId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Instant;

/// Maximum number of calls in a batch.
const BATCH_MAX: usize = 100;
/// Maximum size of a request, in bytes.
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// Maximum memory for parsing a request, in bytes.
const REQUEST_DECODED_BYTES_MAX: usize = 4 << 20;
/// The size of a response after which the remaining calls of its batch are refused, in bytes.
const RESPONSE_BYTES_MAX: usize = 8 << 20;
const SEND: &str = "eth_sendRawTransaction";

/// One call. It borrows from the request, so that a waiting batch holds no more than its bytes.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Call<'a> {
    jsonrpc: String,
    /// `None` for a notification, which gets no response.
    #[serde(default, borrow, deserialize_with = "present")]
    id: Option<&'a RawValue>,
    method: String,
    #[serde(default, borrow)]
    params: Option<&'a RawValue>,
}

fn present<'de, D: Deserializer<'de>>(value: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(value).map(Some)
}

impl<'a> Call<'a> {
    fn parse(raw: &'a RawValue) -> Result<Self, RpcError> {
        let call: Self = serde_json::from_str(raw.get()).map_err(RpcError::invalid_request)?;
        let is_valid = call.jsonrpc == "2.0";
        is_valid.then_some(call).ok_or_else(|| RpcError::invalid_request("jsonrpc must be \"2.0\""))
    }

    /// Parses the parameters as a tuple of `count`. Missing ones at the end are null.
    fn params<T: DeserializeOwned>(&self, count: usize) -> Result<T, RpcError> {
        let text = self.params.map_or("[]", RawValue::get);
        let mut list: Vec<Value> = serde_json::from_str(text).map_err(RpcError::invalid_params)?;
        if list.iter().skip(count).any(|extra| !extra.is_null()) {
            let why = format!("this method takes at most {count} parameters");
            return Err(RpcError::invalid_params(why));
        }
        list.resize(count, Value::Null);
        serde_json::from_value(list.into()).map_err(RpcError::invalid_params)
    }

    /// Parses the only parameter.
    fn param<T: DeserializeOwned>(&self) -> Result<T, RpcError> {
        self.params(1).map(|(only,)| only)
    }
}

/// One JSON-RPC message, or a batch.
#[derive(serde::Serialize, utoipa::ToSchema)]
#[serde(untagged)]
#[allow(dead_code, reason = "only a schema")]
enum JsonRpcBody {
    One(JsonRpcMessage),
    Batch(Vec<JsonRpcMessage>),
}

/// A JSON-RPC 2.0 call or response. Ethereum's execution API defines `params` and `result`.
#[derive(serde::Serialize, utoipa::ToSchema)]
struct JsonRpcMessage {
    /// Always `2.0`.
    jsonrpc: String,
    /// The method of a call.
    method: Option<String>,
}

/// The users of a client that may not read every wallet.
type Customer = Option<Arc<[UserId]>>;

/// The state of one request.
struct Rpc<'a> {
    api: &'a Arc<Api>,
    client: &'a Principal,
    rules: &'a ContractRules,
    customer: Customer,
    is_from_gateway: bool,
    /// The block that was read last. The calls of a batch often concern the same one.
    block: Option<Arc<EthereumBlock>>,
}

/// Serves Ethereum's JSON-RPC 2.0: one call, or a batch of up to 100. An error of a call has status
/// 200. `eth_sendRawTransaction` also needs the scope `submit`, and responds once the transaction
/// is final. A client that cannot set headers can append `?token=` and a URL token to the path.
#[utoipa::path(post, path = "/v1/eth", tag = "contracts", operation_id = "call_ethereum",
    request_body(content = JsonRpcBody, example = json!({ "jsonrpc": "2.0", "id": 1, "method": "eth_chainId" })),
    responses(
        (status = 200, body = JsonRpcBody, description = "The response to each call.",
            example = json!({ "jsonrpc": "2.0", "id": 1, "result": "0x539" })),
        (status = 204, description = "All calls were notifications."), (status = 404)))]
pub(super) async fn serve(
    State(api): State<Arc<Api>>,
    Caller(client): Caller,
    request: Request,
) -> Result<Response, ApiError> {
    let (parts, body) = request.into_parts();
    kanjo_http::extract::require_json(&parts.headers)?;
    let (body, _permit) = match kanjo_http::server::read_submission(&caller(), &parts, body).await {
        Ok(read) => read,
        Err(refused) => return Ok(refused),
    };
    let code = ResultCode::ContractsDisabled;
    let rules = api.reader.genesis.rules.contracts.as_ref();
    let rules = rules.ok_or_else(|| ApiError::not_found(code.code(), code.message(), "path"))?;
    let text = match split(&body) {
        Err(error) => response(RawValue::NULL, Err(error)),
        Ok((calls, is_batch)) => {
            let is_from_gateway = parts.headers.contains_key(FORWARDED_HEADER);
            let customer = (!client.viewer().reads_ledger()).then(|| client.users().into());
            let rpc =
                Rpc { api: &api, client: &client, rules, customer, is_from_gateway, block: None };
            match rpc.answer_all(&calls).await.join(",") {
                answers if answers.is_empty() => return Ok(StatusCode::NO_CONTENT.into_response()),
                answers if is_batch => format!("[{answers}]"),
                answer => answer,
            }
        }
    };
    // A gateway requires this height of later requests, which Ethereum tools cannot do themselves.
    let height = [(AT_LEAST_HEADER, api.reader.tip().height.to_string())];
    Ok(([(header::CONTENT_TYPE, "application/json")], height, text).into_response())
}

/// Returns the calls of a request, and whether it is a batch.
fn split(body: &[u8]) -> Result<(Vec<Result<Call<'_>, RpcError>>, bool), RpcError> {
    if body.len() > REQUEST_BYTES_MAX {
        return Err(RpcError::limit("a request may have at most 1 MiB"));
    }
    if kanjo_types::json::decoded_bytes(body) > REQUEST_DECODED_BYTES_MAX {
        return Err(RpcError::limit("a request may take at most 4 MiB once decoded"));
    }
    let whole: &RawValue = serde_json::from_slice(body).map_err(RpcError::parse)?;
    match serde_json::from_str::<Vec<&RawValue>>(whole.get()) {
        Err(_) => Ok((vec![Call::parse(whole)], false)),
        Ok(calls) if (1..=BATCH_MAX).contains(&calls.len()) => {
            Ok((calls.into_iter().map(Call::parse).collect(), true))
        }
        Ok(_) => Err(RpcError::invalid_request("a batch must have 1 to 100 calls")),
    }
}

fn response(id: &RawValue, result: RpcResult) -> String {
    match result {
        Ok(result) => format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{result}}}"#),
        Err(error) => format!(r#"{{"jsonrpc":"2.0","id":{id},"error":{}}}"#, json!(error)),
    }
}

impl Rpc<'_> {
    /// Submits the transactions of a batch together, and then answers its other calls in order.
    async fn answer_all(mut self, calls: &[Result<Call<'_>, RpcError>]) -> Vec<String> {
        let sends = calls.iter().flatten().filter(|call| call.method == SEND);
        let sends = sends.map(Call::param).collect();
        let mut sent = self.send_all(sends).await.into_iter();
        let mut answers = Vec::new();
        let mut bytes = 0;
        for (index, call) in calls.iter().enumerate() {
            let result = match call {
                Err(error) => Err(error.clone()),
                Ok(call)
                    if call.method == SEND
                        && let Some(result) = sent.next() =>
                {
                    result
                }
                Ok(_) if bytes > RESPONSE_BYTES_MAX => {
                    Err(RpcError::limit("the response is too large; send a smaller batch"))
                }
                Ok(_)
                    if index > 0
                        && let Err(limited) = charge(RequestKind::Query) =>
                {
                    Err(limited)
                }
                Ok(call) => self.answer(call).await,
            };
            if let Some(id) = call.as_ref().map_or(Some(RawValue::NULL), |call| call.id) {
                let answer = response(id, result);
                bytes += answer.len();
                answers.push(answer);
            }
        }
        answers
    }

    async fn answer(&mut self, call: &Call<'_>) -> RpcResult {
        let constant = |value: Value| call.params::<[(); 0]>(0).map(|[]| value);
        match call.method.as_str() {
            "eth_chainId" => constant(json!(U64::from(self.rules.chain_id))),
            "net_version" => constant(json!(self.rules.chain_id.to_string())),
            "web3_clientVersion" => constant(json!(concat!("kanjo/v", env!("CARGO_PKG_VERSION")))),
            "eth_blockNumber" => constant(json!(U64::from(self.api.reader.tip().height))),
            "eth_gasPrice" | "eth_maxPriorityFeePerGas" => constant(json!("0x0")),
            "eth_accounts" => constant(json!([])),
            "eth_coinbase" => constant(json!(Address::ZERO)),
            "net_listening" => constant(json!(true)),
            // A member that is catching up refuses the whole request.
            "eth_syncing" => constant(json!(false)),
            "eth_getBalance" => self.account(call, state::ether).await,
            "eth_getCode" => self.account(call, state::code).await,
            "eth_getTransactionCount" => self.account(call, state::nonce).await,
            "eth_getStorageAt" => self.storage(call).await,
            "eth_call" => self.call(call).await,
            "eth_estimateGas" => self.estimate_gas(call).await,
            "eth_feeHistory" => self.fee_history(call),
            "eth_getBlockByNumber" | "eth_getBlockByHash" => self.block(call).await,
            "eth_getBlockReceipts" => self.block_receipts(call).await,
            "eth_getBlockTransactionCountByNumber" | "eth_getBlockTransactionCountByHash" => {
                self.count(call, EthereumBlock::visible_count).await
            }
            "eth_getUncleCountByBlockNumber" | "eth_getUncleCountByBlockHash" => {
                self.count(call, |_| 0).await
            }
            "eth_getTransactionByBlockNumberAndIndex" | "eth_getTransactionByBlockHashAndIndex" => {
                self.by_index(call, EthereumBlock::transaction).await
            }
            "eth_getUncleByBlockNumberAndIndex" | "eth_getUncleByBlockHashAndIndex" => {
                self.by_index(call, |_, _| None).await
            }
            "eth_getTransactionByHash" => self.by_hash(call, EthereumBlock::transaction).await,
            "eth_getTransactionReceipt" => self.by_hash(call, EthereumBlock::receipt).await,
            "eth_getLogs" => self.logs(call.param()?).await,
            "debug_traceTransaction" => self.trace(call).await,
            "kanjo_poll" => self.poll(call).await,
            "eth_subscribe" | "eth_unsubscribe" => Err(RpcError::needs_socket()),
            other if let Some(why) = why_unsupported(other) => {
                Err(RpcError::unsupported(other, why))
            }
            other if self.is_from_gateway => Err(RpcError::unknown_method(other)),
            _ => self.answer_filter(call).await,
        }
    }
}

/// Returns why a method of Ethereum's execution API is not served, and what to use instead.
fn why_unsupported(method: &str) -> Option<&'static str> {
    Some(match method {
        "eth_getProof" => "the state is not in a Patricia trie; use 'kanjo proof record' or an SDK",
        "eth_simulateV1" => "only single calls are simulated; use eth_call, or Multicall3",
        "eth_getStorageValues" => "send a batch of eth_getStorageAt",
        "eth_createAccessList" | "eth_getBlockAccessList" => {
            "gas is free, so transactions need no access list"
        }
        "eth_capabilities" => "every block that the node holds can be read; see /v1/status",
        "net_peerCount" => "the members of a cluster are in /v1/cluster",
        "debug_traceBlockByHash" | "debug_traceBlockByNumber" | "debug_traceCall" => {
            "only recorded transactions are traced; use debug_traceTransaction"
        }
        "eth_blobBaseFee" => "a ledger has no blobs",
        "eth_config" => "a ledger has no schedule of forks; its rules are in /v1/genesis",
        "eth_newPendingTransactionFilter"
        | "txpool_content"
        | "txpool_contentFrom"
        | "txpool_status" => {
            "transactions are final at once, so none is pending; use eth_newBlockFilter"
        }
        "eth_sign" | "eth_signTransaction" | "eth_sendTransaction" => {
            "the node holds no keys; sign locally, and use eth_sendRawTransaction"
        }
        "debug_getRawBlock"
        | "debug_getRawHeader"
        | "debug_getRawReceipts"
        | "debug_getRawTransaction"
        | "debug_getBadBlocks" => {
            "blocks are not stored in Ethereum's encoding; use eth_getBlockByNumber"
        }
        _ => return None,
    })
}

/// Counts one more request against the client's limits.
fn charge(kind: RequestKind) -> Result<(), RpcError> {
    Ok(caller().begin(kind, Instant::now()).map(drop).map_err(ApiError::from)?)
}
