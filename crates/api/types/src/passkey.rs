//! Responses for phones that sign in with a passkey.

use crate::schema;
use kanjo_types::{Genesis, UserId, WalletId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What a phone needs to sign in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SignInView {
    /// The genesis, whose hash a session signs.
    #[schema(value_type = schema::Genesis)]
    pub genesis: Genesis,
    /// The node's clock, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// Whether the node registers strangers.
    pub offers_sign_up: bool,
}

/// A registered user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SignUpView {
    /// The user.
    #[schema(value_type = schema::UserId)]
    pub user: UserId,
    /// Its wallet number 0.
    #[schema(value_type = schema::WalletId)]
    pub wallet: WalletId,
}
