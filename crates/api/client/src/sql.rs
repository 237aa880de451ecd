//! SQL planning for clients that sign with their own keys.

use crate::client::Client;
use crate::error::ClientError;
use crate::transport::{Accept, RequestBody, TransportError};
use kanjo_api::sql::{SqlPlan, SqlPlanRequest};

impl Client {
    /// Has the node's SQL server plan statements into one unsigned transaction. Inspect the body
    /// before signing it: the server's description of it is not trustworthy.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn plan_sql(&self, request: &SqlPlanRequest) -> Result<SqlPlan, ClientError> {
        let bytes = serde_json::to_vec(request)
            .map_err(|error| self.transport.bad_response(&format!("can't write JSON: {error}")))?;
        let content = RequestBody { media_type: "application/json", bytes: &bytes };
        let response = self.transport.post_once("/v1/sql/plan", content, Accept::Json);
        self.transport.parse_json(&response.map_err(TransportError::into_error)?)
    }
}
