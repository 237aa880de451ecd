//! Listings of users and wallets.

use crate::client::Client;
use crate::error::ClientError;
use kanjo_api::BalanceView;
use kanjo_api::accounts::{
    ACCOUNTS_PAGE_MAX, AccountQuery, UserPage, UserSummary, WalletOwner, WalletPage,
};
use kanjo_api::payee_name::{PAYEE_NAMES_PATH, PayeeName, PayeeNameOpening, PublishedName};
use kanjo_types::{TokenId, UserId, WalletId};

impl Client {
    /// Fetches a wallet's balance in one token, which the token's officers may read too.
    ///
    /// # Errors
    /// Any [`ClientError`]; `unknown_state` if the wallet has never held the token.
    pub fn wallet_balance(
        &self,
        wallet: WalletId,
        token: TokenId,
    ) -> Result<BalanceView, ClientError> {
        self.transport.get_json(&format!("/v1/wallets/{wallet}/balances/{token}"))
    }

    /// Fetches the name that the sponsor of a wallet's owner attests.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn payee_name(&self, wallet: WalletId) -> Result<PayeeName, ClientError> {
        self.transport.get_json(&format!("/v1/wallets/{wallet}/payee-name"))
    }

    /// Gives the nodes a payee name to which the user's sponsor has committed on the ledger.
    ///
    /// # Errors
    /// Any [`ClientError`]; `name_not_attested` if it opens no such commitment.
    pub fn publish_payee_name(
        &self,
        opening: &PayeeNameOpening,
    ) -> Result<PublishedName, ClientError> {
        self.transport.post_json(PAYEE_NAMES_PATH, opening)
    }

    /// Fetches those of up to 256 wallets that exist, with their owners.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn wallet_owners(&self, wallets: &[WalletId]) -> Result<Vec<WalletOwner>, ClientError> {
        let wallets = Vec::from_iter(wallets.iter().map(WalletId::to_string));
        self.transport.get_json(&format!("/v1/wallet-owners?wallets={}", wallets.join(",")))
    }

    /// Fetches a page of the users that match `query`.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn users(&self, query: &AccountQuery) -> Result<UserPage, ClientError> {
        self.transport.get_json(&format!("/v1/users?{}", query_string(query, "sponsor")))
    }

    /// Passes every user to `visit`, or those that `sponsor` has registered.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn each_user(
        &self,
        sponsor: Option<UserId>,
        mut visit: impl FnMut(UserSummary),
    ) -> Result<(), ClientError> {
        let limit = Some(ACCOUNTS_PAGE_MAX);
        let mut query = AccountQuery { parent: sponsor, limit, ..AccountQuery::default() };
        loop {
            let page = self.users(&query)?;
            page.users.into_iter().for_each(&mut visit);
            query.cursor = page.next_cursor;
            if query.cursor.is_none() {
                return Ok(());
            }
        }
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
