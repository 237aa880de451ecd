//! Dry runs: the fee and the outcome that a payment would have now.

use crate::schema;
use kanjo_types::journal::PostingKind;
use kanjo_types::{Amount, Hash, Operation, ResultCode, TokenId, UserId, WalletId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The path of dry runs.
pub const DRY_RUN_PATH: &str = "/v1/dry-runs";
/// Maximum number of operations in a dry run.
pub const DRY_RUN_OPERATIONS_MAX: usize = 256;

/// An unsigned transaction to try. It has no signatures, so the node cannot submit it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DryRunRequest {
    /// The user who would sign. The client must be able to read it, and any other party.
    #[schema(value_type = schema::UserId)]
    pub author: UserId,
    /// 1 to 256 operations: transfers, also between banks, splits, payments of requests, refunds,
    /// operations on holds, issuance and redemption, with their parties, conditions, value dates
    /// and labels.
    #[schema(value_type = Vec<schema::Operation>)]
    pub operations: Vec<Operation>,
}

/// Money that a transaction would move or set aside.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DryRunMovement {
    /// Zero-based index of its operation.
    pub operation: u32,
    /// The rule that moves it.
    #[schema(value_type = schema::PostingKind)]
    pub kind: PostingKind,
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// Paying wallet; null for an issuance.
    #[schema(value_type = Option<schema::WalletId>)]
    pub from: Option<WalletId>,
    /// Receiving wallet; null for a redemption.
    #[schema(value_type = Option<schema::WalletId>)]
    pub to: Option<WalletId>,
    /// The token of the payee's bank, if that is another one.
    #[schema(value_type = Option<schema::TokenId>)]
    #[serde(default)]
    pub payee_token: Option<TokenId>,
    /// The amount, without the fee. That of a release includes the fee that returns with it.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// The fee that the paying wallet pays on top. A hold sets it aside, and its capture pays it.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "fee_minor")]
    pub fee: Amount,
}

/// The state in which a transaction would leave a wallet, in one token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DryRunBalance {
    /// Wallet id.
    #[schema(value_type = schema::WalletId)]
    pub wallet: WalletId,
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// The balance, excluding held funds.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "balance_minor")]
    pub balance: Amount,
    /// The amount on hold.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "reserved_minor")]
    pub reserved: Amount,
    /// The amount by which the wallet is overdrawn.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "overdraft_minor")]
    pub overdraft: Amount,
    /// The sum of the open claims that the wallet owes.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "claims_minor")]
    pub claims: Amount,
    /// Hash of the wallet's present state, as the condition `state_is` takes it; zero for none.
    #[schema(value_type = schema::Hash)]
    pub previous: Hash,
}

/// What a transaction would do now. Nothing was recorded or reserved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DryRun {
    /// `ok`, or why it would fail.
    #[schema(value_type = schema::ResultCode, example = "ok")]
    pub result: ResultCode,
    /// What the result means.
    pub message: String,
    /// If it would fail as a duplicate: the id of the original.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duplicate_of: Option<String>,
    /// Zero-based index of the operation that would fail.
    pub failed_operation: Option<u32>,
    /// The movements of the wallets that the client may read. If it would fail, none is made, and
    /// the list ends with the one that failed.
    pub movements: Vec<DryRunMovement>,
    /// The resulting balances of the changed wallets that the client may read. Empty unless the
    /// result is `ok` and complete.
    pub balances: Vec<DryRunBalance>,
    /// False if rules about the wallets of others were skipped, because the client may not read
    /// them. The payee may then still be frozen, closed, not approved or at its balance limit.
    /// Between banks, their limit and their settlement are skipped too.
    pub is_complete: bool,
    /// Height of the block whose state it ran on.
    pub height: u64,
}
