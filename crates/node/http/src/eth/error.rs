//! JSON-RPC errors, with the codes of EIP-1474 and the phrases that tools recognise.

use alloy_primitives::Bytes;
use kanjo_evm::{EthereumError, Outcome};
use kanjo_evm_abi::{revert_data, revert_reason};
use kanjo_http::ApiError;
use kanjo_ledger::CallError;
use kanjo_node_data::api_error::index_error;
use kanjo_node_data::persist::blocks::HistoryError;
use kanjo_node_data::query::past_state::PastError;
use kanjo_store::log::ReadError;
use kanjo_types::ResultCode;
use serde::Serialize;
use std::fmt::Display;

/// Maximum length of a message, in characters. A message can quote the request.
const MESSAGE_CHARS_MAX: usize = 1_024;
const LIMIT_EXCEEDED: i32 = -32005;

pub(super) type RpcResult<T = serde_json::Value> = Result<T, RpcError>;

#[derive(Debug, Clone, Serialize)]
pub(super) struct RpcError {
    code: i32,
    message: String,
    /// The revert data.
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<Bytes>,
}

impl RpcError {
    fn new(code: i32, message: impl Display) -> Self {
        let message = message.to_string().chars().take(MESSAGE_CHARS_MAX).collect();
        Self { code, message, data: None }
    }

    pub(super) fn parse(why: impl Display) -> Self {
        Self::new(-32700, format_args!("parse error: {why}"))
    }

    pub(super) fn invalid_request(why: impl Display) -> Self {
        Self::new(-32600, format_args!("invalid request: {why}"))
    }

    pub(super) fn unknown_method(name: &str) -> Self {
        Self::new(-32601, format_args!("the method {name} does not exist/is not available"))
    }

    /// Refuses a method of Ethereum's API that a ledger cannot serve.
    pub(super) fn unsupported(name: &str, why: &str) -> Self {
        Self::new(-32004, format_args!("the method {name} is not supported: {why}"))
    }

    pub(super) fn needs_socket() -> Self {
        Self::new(-32601, "notifications not supported: send this call alone, over a WebSocket")
    }

    pub(super) fn invalid_params(why: impl Display) -> Self {
        Self::new(-32602, format_args!("invalid params: {why}"))
    }

    pub(super) fn limit(why: impl Display) -> Self {
        Self::new(LIMIT_EXCEEDED, why)
    }

    pub(super) fn is_limit(&self) -> bool {
        self.code == LIMIT_EXCEEDED
    }

    /// Returns the error of a valid call that the ledger does not accept.
    pub(super) fn refused(why: impl Display) -> Self {
        Self::new(-32000, why)
    }

    /// Returns the error of a simulation that a customer may not make. It is a revert, because
    /// ethers replaces the message of any other error with "missing revert data".
    pub(super) fn withheld(error: CallError) -> Self {
        let output = revert_data(&error.to_string()).into();
        Self::failed(Outcome { output, ..Outcome::failure(ResultCode::Reverted, 0) })
    }

    /// Returns the error of a simulation that failed.
    pub(super) fn failed(Outcome { result, output, .. }: Outcome) -> Self {
        match result {
            ResultCode::Reverted => {
                let reason = revert_reason(&output).map_or(String::new(), |it| format!(": {it}"));
                Self {
                    data: Some(output),
                    ..Self::new(3, format_args!("execution reverted{reason}"))
                }
            }
            ResultCode::OutOfGas => Self::refused(format_args!("out of gas: {}", result.message())),
            _ => Self::refused(result),
        }
    }
}

impl From<EthereumError> for RpcError {
    fn from(error: EthereumError) -> Self {
        Self::refused(error)
    }
}

impl From<CallError> for RpcError {
    fn from(error: CallError) -> Self {
        if error == CallError::TooLarge { Self::limit(error) } else { Self::refused(error) }
    }
}

impl From<PastError> for RpcError {
    fn from(error: PastError) -> Self {
        match error {
            PastError::History(HistoryError::Read(ReadError::Dropped { height })) => {
                Self::refused(format_args!(
                    "missing trie node: historical state is not available, because block {height} was pruned"
                ))
            }
            PastError::History(error) => ApiError::from(error).into(),
            PastError::Index(error) => index_error(&error).into(),
            PastError::Timeout => Self::limit(error),
            PastError::Interrupted => ApiError::stopped().into(),
        }
    }
}

impl From<ApiError> for RpcError {
    fn from(ApiError { body, .. }: ApiError) -> Self {
        let code = match body.status {
            429 => LIMIT_EXCEEDED,
            410 | 500.. => -32002,
            _ => -32000,
        };
        Self::new(code, format_args!("{}: {}", body.code, body.detail))
    }
}
