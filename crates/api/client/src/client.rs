//! The [`Client`] type and its read and proof requests.

use crate::coalescer::Coalescer;
use crate::error::ClientError;
use crate::transport::{Limits, STATUS_PATH, Server, Transport};
use kanjo_api::{
    Alert, BatchSubmitResponse, BlockPage, BlockView, HistoryPage, OUTCOMES_MAX, PAGE_MAX,
    RecordView, Status, SubmitOutcome, TokenView, TransactionView, UserView, WalletView,
    outcomes_path,
};
use kanjo_auth::ClientAuth;
use kanjo_types::{ChainId, Genesis, TokenId, TransactionId, UserId, WalletId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum number of pages of balances or tokens that one call fetches.
const PAGES_MAX: usize = 64;

/// Selects a page of a listing that is ordered newest first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Page {
    /// Only return entries older than this version or height.
    pub before: Option<u64>,
    /// Maximum number of entries. The node caps it at `kanjo_api::PAGE_MAX`.
    pub limit: Option<usize>,
}

/// A blocking HTTP client for a node or gateway. It is thread-safe and cheap to clone; clones share
/// connections. Every request fails with [`ClientError::Genesis`] if another build created the
/// node's ledger.
#[derive(Debug, Clone)]
pub struct Client {
    pub(crate) transport: Transport,
    pub(crate) coalescer: Arc<Coalescer>,
}

impl Client {
    /// Creates an anonymous client for the node or gateway at `url`, such as
    /// `http://127.0.0.1:8480`. Given several comma-separated URLs of one ledger, the client fails
    /// over to the next when one is unreachable. Does not connect yet.
    ///
    /// # Errors
    /// [`ClientError::BadUrl`] if a URL is invalid.
    pub fn new(url: &str) -> Result<Self, ClientError> {
        Self::with_limits(url, Limits::default())
    }

    /// Creates a client like [`Client::new`], with custom timeouts and retry limits.
    ///
    /// # Errors
    /// [`ClientError::BadUrl`] if a URL is invalid.
    pub fn with_limits(url: &str, limits: Limits) -> Result<Self, ClientError> {
        Self::with_auth(url, limits, &ClientAuth::default())
    }

    /// Creates a client like [`Client::with_limits`], with a credential and the certificate
    /// authorities to trust.
    ///
    /// ```no_run
    /// use kanjo_client::{ApiKey, Client, ClientAuth, Limits};
    ///
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let api_key = Some(ApiKey::read("shop.key".as_ref())?);
    /// let auth = ClientAuth { api_key, ca: Some("ca.crt".into()), ..ClientAuth::default() };
    /// let client = Client::with_auth("https://ledger.example:8480", Limits::default(), &auth)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ClientError::BadUrl`] if a URL is invalid, or would carry the key unencrypted to another
    /// machine; [`ClientError::Tls`] if a certificate or its key is unusable.
    pub fn with_auth(url: &str, limits: Limits, auth: &ClientAuth) -> Result<Self, ClientError> {
        let transport = Transport::new(Server::Ledger(None), url, limits, auth)?;
        Ok(Self { transport, coalescer: Arc::default() })
    }

    /// Returns a client whose requests fail with [`ClientError::WrongChain`] at a node of another
    /// ledger than `chain`. Such a node would otherwise answer that nothing exists.
    #[must_use]
    pub fn bound_to(&self, chain: ChainId) -> Self {
        Self { transport: self.transport.bound_to(chain), coalescer: Arc::default() }
    }

    /// Returns the URL currently in use.
    #[must_use]
    pub fn url(&self) -> &str {
        self.transport.base()
    }

    /// Makes later reads fail unless the node has the block at `height`. The client does this
    /// itself for the blocks of its own submissions.
    pub fn require_height(&self, height: u64) {
        self.transport.note_height(height);
    }

    /// Fetches the status of the node and its ledger.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn status(&self) -> Result<Status, ClientError> {
        self.transport.get_json(STATUS_PATH)
    }

    /// Fetches the clients that the node or gateway is refusing repeatedly.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn alerts(&self) -> Result<Vec<Alert>, ClientError> {
        self.transport.get_json("/v1/alerts")
    }

    /// Fetches the node's genesis. Do not verify proofs against it: use a copy that you trust.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn genesis(&self) -> Result<Genesis, ClientError> {
        self.transport.get_json("/v1/genesis")
    }

    /// Fetches a final transaction.
    ///
    /// # Errors
    /// Any [`ClientError`]; [`ClientError::is_not_found`] if it is not in a final block.
    pub fn transaction(&self, id: TransactionId) -> Result<TransactionView, ClientError> {
        self.transport.get_json(&format!("/v1/transactions/{id}"))
    }

    /// Fetches the outcomes of transactions. Those that are not in a final block are omitted.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn outcomes(
        &self,
        ids: &[TransactionId],
    ) -> Result<BTreeMap<TransactionId, SubmitOutcome>, ClientError> {
        let mut all = BTreeMap::new();
        for ids in ids.chunks(OUTCOMES_MAX) {
            let response: BatchSubmitResponse = self.transport.get_json(&outcomes_path(ids))?;
            all.append(&mut response.recorded());
        }
        Ok(all)
    }

    /// Fetches the outcome of the first transaction of `author` with an idempotency key.
    ///
    /// # Errors
    /// Any [`ClientError`]; [`ClientError::is_not_found`] if no final transaction in the
    /// idempotency window has the key.
    pub fn outcome_by_key(&self, author: UserId, key: &str) -> Result<SubmitOutcome, ClientError> {
        // A valid key has no space, which a path would not decode from this form.
        let key: String = form_urlencoded::byte_serialize(key.as_bytes()).collect();
        self.transport.get_json(&format!("/v1/users/{author}/idempotency-keys/{key}"))
    }

    /// Fetches a wallet and its balances, up to 64,000. If it has more, the result has a
    /// `next_token` for [`Client::wallet_page`]. Each page of 1,000 may be from a later height.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn wallet(&self, id: WalletId) -> Result<WalletView, ClientError> {
        let mut view: WalletView = self.transport.get_json(&format!("/v1/wallets/{id}"))?;
        for _ in 1..PAGES_MAX {
            let Some(from) = view.next_token else { break };
            let page = self.wallet_page(id, from)?;
            view.balances.extend(page.balances);
            view.next_token = page.next_token;
        }
        Ok(view)
    }

    /// Fetches a wallet and one page of its balances, starting at token `from`.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn wallet_page(&self, id: WalletId, from: TokenId) -> Result<WalletView, ClientError> {
        self.transport.get_json(&format!("/v1/wallets/{id}?from_token={from}"))
    }

    /// Fetches versions of a wallet's balance in one token, newest first.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn history(
        &self,
        wallet: WalletId,
        token: TokenId,
        page: Page,
    ) -> Result<HistoryPage, ClientError> {
        let path = format!("/v1/wallets/{wallet}/history?token={token}{}", page_query(page, '&'));
        self.transport.get_json(&path)
    }

    /// Fetches one version of a wallet's balance, or the latest if `version` is `None`.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn wallet_state(
        &self,
        wallet: WalletId,
        token: TokenId,
        version: Option<u64>,
    ) -> Result<RecordView, ClientError> {
        let version = version_query(version);
        self.transport.get_json(&format!("/v1/wallets/{wallet}/states/{token}{version}"))
    }

    /// Fetches a user.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn user(&self, id: UserId) -> Result<UserView, ClientError> {
        self.transport.get_json(&format!("/v1/users/{id}"))
    }

    /// Fetches the tokens in ascending order, up to 64,000.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn tokens(&self) -> Result<Vec<TokenView>, ClientError> {
        let mut tokens: Vec<TokenView> = self.transport.get_json("/v1/tokens")?;
        for pages in 1..PAGES_MAX {
            if tokens.len() != pages * PAGE_MAX {
                break;
            }
            // Tokens are numbered from 1 without gaps.
            let path = format!("/v1/tokens?from={}", tokens.len() + 1);
            tokens.extend(self.transport.get_json::<Vec<TokenView>>(&path)?);
        }
        Ok(tokens)
    }

    /// Fetches the token with this symbol, or `None` if there is none.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn token_by_symbol(&self, symbol: &str) -> Result<Option<TokenView>, ClientError> {
        if !symbol.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Ok(None);
        }
        let found: Vec<TokenView> =
            self.transport.get_json(&format!("/v1/tokens?symbol={symbol}"))?;
        Ok(found.into_iter().find(|token| token.symbol == symbol))
    }

    /// Fetches a token.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn token(&self, id: TokenId) -> Result<TokenView, ClientError> {
        self.transport.get_json(&format!("/v1/tokens/{id}"))
    }

    /// Fetches a page of block summaries, newest first.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn blocks(&self, page: Page) -> Result<BlockPage, ClientError> {
        self.transport.get_json(&format!("/v1/blocks{}", page_query(page, '?')))
    }

    /// Fetches the block at `height`.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn block(&self, height: u64) -> Result<BlockView, ClientError> {
        self.transport.get_json(&format!("/v1/blocks/{height}"))
    }

    /// Fetches the node's metrics in the Prometheus text format.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn metrics(&self) -> Result<String, ClientError> {
        let bytes = self.transport.get("/metrics")?;
        String::from_utf8(bytes)
            .map_err(|_| self.transport.bad_response("the metrics are not valid UTF-8"))
    }
}

/// Proof requests. Each returns a proof file as JSON text; verify it with `kanjo-proof` against a
/// genesis that you trust.
impl Client {
    /// Fetches a proof of a wallet and its balances, or of its absence. If the wallet has more than
    /// 1,000 balances, the proof covers a range of tokens; see [`Client::proof_of_wallet_page`].
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn proof_of_wallet(&self, id: WalletId) -> Result<String, ClientError> {
        self.proof(&format!("wallets/{id}"))
    }

    /// Fetches a proof of a wallet and of all its balances in a range of tokens that starts at
    /// `from`. The proof states where the range ends.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn proof_of_wallet_page(&self, id: WalletId, from: TokenId) -> Result<String, ClientError> {
        self.proof(&format!("wallets/{id}?from_token={from}"))
    }

    /// Fetches a proof of a wallet's balance in one token (the latest version if `version` is
    /// `None`), or of its absence.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn proof_of_state(
        &self,
        wallet: WalletId,
        token: TokenId,
        version: Option<u64>,
    ) -> Result<String, ClientError> {
        self.proof(&format!("wallets/{wallet}/states/{token}{}", version_query(version)))
    }

    /// Fetches a proof of a user's existence or absence.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn proof_of_user(&self, id: UserId) -> Result<String, ClientError> {
        self.proof(&format!("users/{id}"))
    }

    /// Fetches a proof of a token's record or absence.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn proof_of_token(&self, id: TokenId) -> Result<String, ClientError> {
        self.proof(&format!("tokens/{id}"))
    }

    /// Fetches a proof that a transaction is in a final block, with its result.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn proof_of_transaction(&self, id: TransactionId) -> Result<String, ClientError> {
        self.proof(&format!("transactions/{id}"))
    }

    /// Fetches a proof that a block is part of the ledger.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn proof_of_block(&self, height: u64) -> Result<String, ClientError> {
        self.proof(&format!("blocks/{height}"))
    }

    /// Fetches a consistency proof: the ledger at height `to` extends the ledger at height `from`.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn proof_of_extension(&self, from: u64, to: u64) -> Result<String, ClientError> {
        self.proof(&format!("extends?from={from}&to={to}"))
    }

    pub(crate) fn proof(&self, path: &str) -> Result<String, ClientError> {
        let bytes = self.transport.get(&format!("/v1/proofs/{path}"))?;
        String::from_utf8(bytes)
            .map_err(|_| self.transport.bad_response("the proof is not valid UTF-8"))
    }
}

fn version_query(version: Option<u64>) -> String {
    version.map_or_else(String::new, |version| format!("?version={version}"))
}

pub(crate) fn page_query(page: Page, mut separator: char) -> String {
    let mut query = String::new();
    let before = page.before.map(|before| ("before", before));
    let limit = page.limit.map(|limit| ("limit", limit as u64));
    for (name, value) in before.into_iter().chain(limit) {
        query.push(separator);
        query.push_str(&format!("{name}={value}"));
        separator = '&';
    }
    query
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_become_queries() {
        assert_eq!(page_query(Page::default(), '?'), "");
        let both = Page { before: Some(9), limit: Some(20) };
        assert_eq!(page_query(both, '?'), "?before=9&limit=20");
        assert_eq!(page_query(both, '&'), "&before=9&limit=20");
        assert_eq!(page_query(Page { before: None, limit: Some(1) }, '?'), "?limit=1");
    }
}
