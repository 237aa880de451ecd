//! Request parameters: the shared extractors, and the resolution of tokens by symbol.

use super::Api;
use kanjo_api::TokenRef;
use kanjo_http::ApiError;
pub(super) use kanjo_http::extract::{JsonBody, Path, Query};
use kanjo_types::TokenId;

pub(super) fn unknown_token() -> ApiError {
    ApiError::not_found("unknown_token", "There is no such token in the ledger.", "token")
}

impl Api {
    /// Returns the number of a token. A number is returned unchecked, so that the absence of its
    /// token can be proven. Takes the ledger's read lock.
    pub(super) fn token(&self, token: &TokenRef) -> Result<TokenId, ApiError> {
        match token {
            TokenRef::Number(id) => Ok(*id),
            TokenRef::Symbol(symbol) => {
                self.reader.ledger.read().token_by_symbol(symbol).ok_or_else(unknown_token)
            }
        }
    }
}
