//! URL tokens: API keys for wallets that cannot set headers, as in `/v1/eth?token=kanjo_rpc_…`.
//!
//! A URL is copied into settings and screenshots, so a token is a kind of key of its own.
//!
//! # Invariants
//! - Only Ethereum's JSON-RPC accepts a token, and no other key is accepted in a URL.
//! - The gate removes a token from its request first, so no log, handler or upstream node sees it.

use crate::key::URL_PREFIX;
use crate::routes::ETHEREUM_PATH;
use crate::{ApiKey, Denial};
use http::request::Parts;
use http::uri::PathAndQuery;
use http::{Uri, header};

const PARAMETER: &str = "token=";

/// Returns the URL with which a wallet reaches the server at `base` as the holder of `token`.
#[must_use]
pub fn url(base: &str, token: &ApiKey) -> String {
    format!("{}{ETHEREUM_PATH}?{PARAMETER}{}", base.trim_end_matches('/'), token.expose())
}

/// Moves the token in a request's URL, if there is one, to its `Authorization` header.
pub(crate) fn move_to_header(request: &mut Parts) -> Result<(), Denial> {
    let query = request.uri.query().filter(|_| request.uri.path() == ETHEREUM_PATH);
    let Some(query) = query.filter(|query| query.contains(PARAMETER)) else {
        // An error about the path or a parameter would repeat a misplaced token.
        let target = request.uri.path_and_query().map_or("", PathAndQuery::as_str);
        return if target.contains(URL_PREFIX) { Err(Denial::UrlToken) } else { Ok(()) };
    };
    let token = query.strip_prefix(PARAMETER).and_then(|token| token.parse::<ApiKey>().ok());
    let mut uri = std::mem::take(&mut request.uri).into_parts();
    uri.path_and_query = Some(PathAndQuery::from_static(ETHEREUM_PATH));
    request.uri = Uri::from_parts(uri).or(Err(Denial::UrlToken))?;
    let token = token.filter(ApiKey::is_url_token).ok_or(Denial::UrlToken)?;
    match request.headers.insert(header::AUTHORIZATION, token.header()) {
        None => Ok(()),
        Some(_) => Err(Denial::UrlToken),
    }
}
