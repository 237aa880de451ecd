//! The books of a token, and a bank's position towards other banks.

use crate::client::Client;
use crate::error::ClientError;
use crate::journal::encode;
use kanjo_api::TokenRef;
use kanjo_api::books::{AccrualPage, AccrualQuery, BooksView, TrialBalance, TrialBalanceQuery};
use kanjo_api::interbank::InterbankPosition;
use serde_json::{Value, json};

impl Client {
    /// Fetches the chart and the closes of a token.
    ///
    /// # Errors
    /// Any [`ClientError`]; the problem `no_books` if it has none.
    pub fn books(&self, token: &TokenRef) -> Result<BooksView, ClientError> {
        self.transport.get_json(&format!("/v1/books?token={token}"))
    }

    /// Fetches a trial balance.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn trial_balance(&self, query: &TrialBalanceQuery) -> Result<TrialBalance, ClientError> {
        let query = encode([
            ("token", Some(query.token.to_string())),
            ("date", query.date.map(|it| it.to_string())),
            ("time_zone", query.time_zone.clone()),
            ("height", query.height.map(|it| it.to_string())),
        ]);
        self.transport.get_json(&format!("/v1/trial-balance?{query}"))
    }

    /// Has the node compute interest. Nothing is paid.
    ///
    /// # Errors
    /// Any [`ClientError`]; the problem `period_not_over` if the ledger has no block after the
    /// period.
    pub fn accruals(&self, query: &AccrualQuery) -> Result<AccrualPage, ClientError> {
        let name = |value: Value| value.as_str().map(str::to_owned);
        let query = encode([
            ("token", Some(query.token.to_string())),
            ("wallets", query.wallets.clone()),
            ("category", query.category.clone()),
            ("side", name(json!(query.side))),
            ("from", Some(query.from.to_string())),
            ("to", Some(query.to.to_string())),
            ("rate_ppm", Some(query.rate_ppm.to_string())),
            ("day_count", name(json!(query.day_count))),
            ("rounding", name(json!(query.rounding))),
            ("cursor", query.cursor.clone()),
        ]);
        self.transport.get_json(&format!("/v1/accruals?{query}"))
    }

    /// Fetches the agreements of the bank that issues `token`, and what is owed under them.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn interbank_position(&self, token: &TokenRef) -> Result<InterbankPosition, ClientError> {
        self.transport.get_json(&format!("/v1/interbank?token={token}"))
    }
}
