//! SQL planning for clients that sign with their own keys.

use crate::client::Client;
use crate::error::ClientError;
use kanjo_api::sql::{SqlPlan, SqlPlanRequest};

impl Client {
    /// Has the node's SQL server plan statements into one unsigned transaction. Inspect the body
    /// before signing it: the server's description of it is not trustworthy.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn plan_sql(&self, request: &SqlPlanRequest) -> Result<SqlPlan, ClientError> {
        self.transport.post_json("/v1/sql/plan", request)
    }
}
