//! The node's Ethereum JSON-RPC, with the client's credential.

use crate::client::Client;
use crate::error::ClientError;
use crate::transport::{Accept, RequestBody, TransportError};
use serde_json::{Value, json};

impl Client {
    /// Makes one JSON-RPC call, and returns the response with its `result` or `error`.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn ethereum(&self, method: &str, params: &Value) -> Result<Value, ClientError> {
        let call =
            json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params }).to_string();
        let content = RequestBody { media_type: "application/json", bytes: call.as_bytes() };
        let response = self.transport.post_once("/v1/eth", content, Accept::Json);
        self.transport.parse_json(&response.map_err(TransportError::into_error)?)
    }
}
