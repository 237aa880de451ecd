//! Listings of users and wallets, and their labels.

use crate::schema;
use kanjo_types::label::LabelRecord;
use kanjo_types::{Access, TokenId, UserId, WalletId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// Maximum number of users or wallets that are examined for one page, and so of those on it.
pub const ACCOUNTS_PAGE_MAX: usize = 256;

/// What an application has recorded about a user or wallet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LabelView {
    /// The user who set the label. External ids are unique among that user's labels.
    #[schema(value_type = schema::UserId)]
    pub namespace: UserId,
    /// The id in that user's own systems, such as a customer number.
    #[schema(examples("customer-17"))]
    pub external_id: Option<String>,
    /// The category.
    #[schema(examples("retail"))]
    pub category: Option<String>,
    /// Free-form pairs.
    pub metadata: BTreeMap<String, String>,
}

impl From<&LabelRecord> for LabelView {
    fn from(record: &LabelRecord) -> Self {
        let LabelRecord { namespace, external_id, category, metadata, .. } = record.clone();
        Self { namespace, external_id, category, metadata }
    }
}

/// A user in a listing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UserSummary {
    /// User id.
    #[schema(value_type = schema::UserId)]
    pub id: UserId,
    /// The user who registered this one.
    #[schema(value_type = schema::UserId)]
    pub sponsor: UserId,
    /// The user's label, if any.
    pub label: Option<LabelView>,
    /// The user's keys.
    #[schema(value_type = schema::Access)]
    pub access: Access,
    /// The version of the user's record: 1, plus the number of times that its keys were replaced.
    pub version: u64,
}

/// A wallet in a listing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WalletSummary {
    /// Wallet id.
    #[schema(value_type = schema::WalletId)]
    pub id: WalletId,
    /// The user who owns the wallet.
    #[schema(value_type = schema::UserId)]
    pub owner: UserId,
    /// The wallet's label, if any.
    pub label: Option<LabelView>,
    /// Whether the wallet is closed.
    pub closed: bool,
}

/// A wallet with its owner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WalletOwner {
    /// Wallet id.
    #[schema(value_type = schema::WalletId)]
    pub wallet: WalletId,
    /// The user who owns the wallet.
    pub owner: UserSummary,
    /// Whether the wallet is closed.
    pub closed: bool,
    /// The deposit tokens in which the wallet is paid, also by other banks.
    #[schema(value_type = Vec<schema::TokenId>)]
    pub banks: Vec<TokenId>,
}

/// A page of users.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UserPage {
    /// The users. A page can be short or empty although later ones are not.
    pub users: Vec<UserSummary>,
    /// Pass as `cursor`, with the same filters, to get the next page; null on the last page.
    pub next_cursor: Option<String>,
}

/// A page of wallets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WalletPage {
    /// The wallets. A page can be short or empty although later ones are not.
    pub wallets: Vec<WalletSummary>,
    /// Pass as `cursor`, with the same filters, to get the next page; null on the last page.
    pub next_cursor: Option<String>,
}

/// The filters and the position of a listing of users or wallets. All filters must match.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct AccountQuery {
    /// The external id.
    pub external_id: Option<String>,
    /// The user who set the label.
    pub namespace: Option<UserId>,
    /// The label's category.
    pub category: Option<String>,
    /// The sponsor of the users, or the owner of the wallets.
    #[serde(rename = "sponsor", alias = "owner")]
    pub parent: Option<UserId>,
    /// The `next_cursor` of the previous page.
    pub cursor: Option<String>,
    /// The page size, up to [`ACCOUNTS_PAGE_MAX`].
    pub limit: Option<usize>,
}
