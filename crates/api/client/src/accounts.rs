//! Listings of users and wallets.

use crate::client::Client;
use crate::error::ClientError;
use kanjo_api::accounts::{AccountQuery, UserPage, WalletPage};

impl Client {
    /// Fetches a page of the users that match `query`.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn users(&self, query: &AccountQuery) -> Result<UserPage, ClientError> {
        self.transport.get_json(&format!("/v1/users?{}", query_string(query, "sponsor")))
    }

    /// Fetches a page of the wallets that match `query`.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn wallets(&self, query: &AccountQuery) -> Result<WalletPage, ClientError> {
        self.transport.get_json(&format!("/v1/wallets?{}", query_string(query, "owner")))
    }
}

fn query_string(query: &AccountQuery, parent: &str) -> String {
    let AccountQuery { external_id, category, cursor, .. } = query.clone();
    crate::journal::encode([
        ("external_id", external_id),
        ("namespace", query.namespace.map(|it| it.to_string())),
        ("category", category),
        (parent, query.parent.map(|it| it.to_string())),
        ("cursor", cursor),
        ("limit", query.limit.map(|it| it.to_string())),
    ])
}
