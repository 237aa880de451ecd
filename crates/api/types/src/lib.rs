//! Request and response types of the HTTP API under `/v1`, shared by the node and the client.
//!
//! The API uses JSON, plus a binary encoding for clients that submit thousands of payments per
//! request ([`frames`]). This crate contains data types and their derivation from blocks and rows,
//! and does no I/O.
//!
//! # Invariants
//! - Responses reflect only final blocks, that is, blocks that are certified and on disk.
//! - Every error is an RFC 9457 problem with a stable `code` ([`ErrorBody`]).
#![forbid(unsafe_code)]

pub mod access;
pub mod accounts;
pub mod books;
pub mod channels;
pub mod cluster;
pub mod dry_run;
pub mod events;
pub mod feed;
pub mod frames;
pub mod health;
pub mod history;
pub mod interbank;
pub mod journal;
pub mod keys;
pub mod passkey;
pub mod payee_name;
pub mod payments;
mod problem;
pub mod relay;
pub mod retry;
pub mod schema;
pub mod spreadsheet;
pub mod sql;
mod statement;
pub mod statistics;
pub mod submit;
pub mod time_zone;
pub mod timeline;
mod token_ref;
pub mod zones;

pub use problem::{ErrorBody, PROBLEM_MEDIA_TYPE, ProblemIds, status_of};
pub use token_ref::{TokenRef, TokenRefError};

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::block::TokenAmount;
use kanjo_types::money::{Direction, Role};
use kanjo_types::outcome::{Refusal, ResultCode};
use kanjo_types::policy::{Policy, ScheduledPolicy};
use kanjo_types::quota::Quotas;
use kanjo_types::record::Record;
use kanjo_types::record::auxiliary::Freeze;
use kanjo_types::transaction::SignedTransaction;
use kanjo_types::{
    ActionId, Amount, Certificate, ChainId, Hash, Header, SignedAmount, TokenId, TransactionId,
    UserId, WalletId,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// Media type of the binary encodings: framed transactions in requests, Borsh outcomes in
/// responses.
pub const BINARY_MEDIA_TYPE: &str = "application/octet-stream";

/// Request header: the minimum block height that the response must reflect. A lagging node waits
/// briefly for this height and returns the error `behind` if it does not reach it.
pub const AT_LEAST_HEADER: &str = "kanjo-at-least";
/// Request header: marks a request that another node forwarded, so that it is not forwarded again.
pub const FORWARDED_HEADER: &str = "kanjo-forwarded";
/// Request header: a number by which a proxy tells its clients' connections apart, so that the
/// node does not hold one's invalid signatures against another.
pub const CONNECTION_HEADER: &str = "kanjo-connection";

/// Maximum number of transactions in one submit request.
pub const SUBMIT_TRANSACTIONS_MAX: usize = 65_536;
/// Maximum size of one submit request, in bytes.
pub const SUBMIT_BYTES_MAX: usize = 32 << 20;
/// Maximum number of transaction ids in one outcome query. This many fit in a request line of 8
/// KiB, which proxies accept.
pub const OUTCOMES_MAX: usize = 100;
/// Maximum number of items in one page of a listing.
pub const PAGE_MAX: usize = 1_000;

/// A client that a server is refusing repeatedly.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Alert {
    /// The client's credential name, passkey user or address.
    pub client: String,
    /// `authentication`, `authorization`, `bad_signature`, `limit`, `eviction` or `unverified`.
    pub reason: String,
    /// Number of refusals since the alert was raised.
    pub count: u64,
    /// Seconds since the alert was raised.
    pub age_s: u64,
    /// Seconds since the latest refusal.
    pub idle_s: u64,
}

/// The outcome of one submitted transaction.
#[derive(
    Debug, Clone, PartialEq, Eq, Serialize, Deserialize, BorshSerialize, BorshDeserialize, ToSchema,
)]
#[serde(tag = "outcome", rename_all = "snake_case")]
pub enum SubmitOutcome {
    /// The transaction is in a final block; `result` tells whether it succeeded.
    Recorded {
        /// Transaction id: the digest of the signed body.
        #[schema(value_type = schema::TransactionId)]
        id: TransactionId,
        /// Height of the block.
        height: u64,
        /// Position in the block.
        position: u32,
        /// `ok`, or the code of the failure.
        #[schema(value_type = schema::ResultCode)]
        result: ResultCode,
        /// Zero-based index of the operation that failed.
        failed_operation: Option<u32>,
        /// Whether this is the outcome of an earlier submission: of the same transaction, or of the
        /// first one with the same idempotency key. Nothing new was recorded.
        replayed: bool,
    },
    /// The transaction was refused, and nothing was recorded.
    Refused {
        /// The reason for the refusal.
        #[schema(value_type = schema::Refusal)]
        refusal: Refusal,
        /// The field that caused the refusal.
        field: String,
    },
}

impl SubmitOutcome {
    /// Returns the location of the transaction, if it has succeeded.
    #[must_use]
    pub fn success(&self) -> Option<kanjo_types::stored::Location> {
        match *self {
            Self::Recorded { height, position, result, .. } if result.is_ok() => {
                Some(kanjo_types::stored::Location { height, position })
            }
            Self::Recorded { .. } | Self::Refused { .. } => None,
        }
    }
}

/// The outcomes of a batch of transactions, in submission order.
#[derive(
    Debug, Clone, PartialEq, Eq, Serialize, Deserialize, BorshSerialize, BorshDeserialize, ToSchema,
)]
pub struct BatchSubmitResponse {
    /// One outcome per transaction.
    pub outcomes: Vec<SubmitOutcome>,
}

impl BatchSubmitResponse {
    /// Returns the recorded outcomes, keyed by transaction id.
    #[must_use]
    pub fn recorded(self) -> BTreeMap<TransactionId, SubmitOutcome> {
        let recorded = self.outcomes.into_iter().filter_map(|outcome| match outcome {
            SubmitOutcome::Recorded { id, .. } => Some((id, outcome)),
            SubmitOutcome::Refused { .. } => None,
        });
        recorded.collect()
    }
}

/// Returns the URL path that queries the outcomes of up to [`OUTCOMES_MAX`] transactions. The
/// response is a [`BatchSubmitResponse`] that lists those found in a final block.
#[must_use]
pub fn outcomes_path(ids: &[TransactionId]) -> String {
    let ids: Vec<String> = ids.iter().map(TransactionId::to_string).collect();
    format!("/v1/transactions?ids={}", ids.join(","))
}

/// The status of the node and its ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Status {
    /// Version of the node software.
    pub version: String,
    /// Version of the genesis. A client that does not read this version must not use this node.
    pub genesis_version: u8,
    /// Name of the ledger.
    pub ledger: String,
    /// Chain id.
    #[schema(value_type = schema::ChainId)]
    pub chain: ChainId,
    /// Height of the latest final block.
    pub height: u64,
    /// Header hash of that block.
    #[schema(value_type = schema::Hash)]
    pub header_hash: Hash,
    /// Time of that block, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// Number of transactions in all final blocks, including failed ones.
    pub transactions: u64,
    /// Row counts of all tables, including rows from blocks that are not final yet.
    pub rows: RowCounts,
    /// Replay window: how far `valid_until_ms` may lie in the future, in milliseconds.
    pub replay_window_ms: u64,
    /// `running`, `storage_full`, or `stopped` after a disk error.
    pub state: String,
    /// The reason why the node is not ready, if it is not. `height` may then be out of date.
    pub not_ready: Option<health::Problem>,
    /// The node's clocks.
    pub clock: health::ClockStatus,
    /// The current timeline: 0 unless the ledger has been restored.
    pub timeline: u64,
    /// The restores that led to it, oldest first.
    pub restores: Vec<timeline::Restore>,
}

/// The number of rows in each table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RowCounts {
    /// Rows in `users`.
    pub users: u64,
    /// Rows in `wallets`.
    pub wallets: u64,
    /// Rows in `tokens`.
    pub tokens: u64,
    /// Rows in `wallet_states` (current versions only).
    pub wallet_states: u64,
    /// Rows in each auxiliary table, by table name (`pending_payments`, `bundles`, …).
    #[serde(default)]
    pub auxiliary: BTreeMap<String, u64>,
}

/// A record version with its hash and its location in the ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecordView {
    /// Hash of the record.
    #[schema(value_type = schema::Hash)]
    pub hash: Hash,
    /// The record.
    #[schema(value_type = schema::Record)]
    pub record: Record,
    /// Height of the block that created this version.
    pub height: u64,
    /// Position in the block of the transaction that created this version.
    pub position: u32,
    /// Time of the block, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// Id of the transaction (the chain id for records of the genesis).
    #[schema(value_type = schema::TransactionId)]
    pub transaction_id: TransactionId,
}

/// A wallet's balance in one token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BalanceView {
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// Token symbol.
    pub symbol: String,
    /// Decimal places of the token.
    pub decimals: u8,
    /// Balance in the token's smallest unit, negative if the wallet is overdrawn. It can be spent
    /// subject to the floor and any freezes.
    #[schema(value_type = schema::SignedAmount)]
    #[serde(rename = "balance_minor")]
    pub balance: SignedAmount,
    /// Amount on hold; not included in the balance.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "reserved_minor", default)]
    pub reserved: Amount,
    /// Amount by which the wallet is overdrawn, which the balance includes.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "overdraft_minor", default)]
    pub overdraft: Amount,
    /// The booked balance, as on a statement: the balance and the amount on hold.
    #[schema(value_type = schema::SignedAmount)]
    #[serde(rename = "booked_minor")]
    pub booked: SignedAmount,
    /// Sum of the open claims that the wallet owes.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "claims_minor", default)]
    pub claims: Amount,
    /// Maximum that the wallet could pay now, ignoring freezes and limits: the balance above the
    /// floor plus the remaining credit. Zero while the wallet owes claims.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "available_minor", default)]
    pub available: Amount,
    /// Direction of the payments that active freezes of the wallet, its owner or the token block.
    #[schema(value_type = Option<schema::Direction>)]
    #[serde(default)]
    pub frozen: Option<Direction>,
    /// Those freezes, each with its end.
    pub freezes: Vec<FreezeView>,
    /// The terms that the approver set for this wallet, if any.
    #[serde(default)]
    pub terms: Option<TermsView>,
    /// The wallet's category in the token's chart, if it is classified. If its normal side is
    /// debit, `overdraft` is its ordinary balance, and it can pay more than is `available`.
    #[serde(default)]
    pub category: Option<books::CategoryView>,
    /// Version of the wallet state.
    pub version: u64,
    /// Hash of the wallet state.
    #[schema(value_type = schema::Hash)]
    pub state: Hash,
}

/// What a freeze applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum FreezeScope {
    /// The wallet.
    Wallet,
    /// All wallets of its owner.
    User,
    /// All holders of the token.
    Token,
}

/// A freeze that is in force on a balance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FreezeView {
    /// The action that imposed it. Lifting the freeze names this id.
    #[schema(value_type = schema::ActionId)]
    pub action: ActionId,
    /// What is frozen.
    pub scope: FreezeScope,
    /// The payments that are blocked.
    #[schema(value_type = schema::Direction)]
    pub direction: Direction,
    /// The last time at which it applies, in milliseconds since 1970-01-01 UTC; null until it is
    /// lifted.
    pub until_ms: Option<u64>,
}

/// The terms that the approver set for a wallet in one token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TermsView {
    /// Whether the wallet may receive payments if the token has an allow-list.
    pub approved: bool,
    /// The wallet's class.
    pub class: u8,
    /// Credit limit: the maximum overdraft.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "credit_minor")]
    pub credit: Amount,
    /// Minimum balance that must remain in the wallet.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "floor_minor")]
    pub floor: Amount,
}

/// A wallet and its balances.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WalletView {
    /// Wallet id.
    #[schema(value_type = schema::WalletId)]
    pub id: WalletId,
    /// The user who owns the wallet.
    #[schema(value_type = schema::UserId)]
    pub owner: UserId,
    /// Hash of the wallet's record.
    #[schema(value_type = schema::Hash)]
    pub record: Hash,
    /// The wallet's label, if any.
    pub label: Option<accounts::LabelView>,
    /// Whether the wallet is closed.
    pub closed: bool,
    /// The deposit tokens in which the wallet is paid: those on record, or else the first that it
    /// got, or else those of its owner or sponsor. A payment in another bank's token arrives in one
    /// of these.
    #[schema(value_type = Vec<schema::TokenId>)]
    pub banks: Vec<TokenId>,
    /// Balances, in ascending order of token id. A response has at most [`PAGE_MAX`].
    pub balances: Vec<BalanceView>,
    /// If the wallet has further balances, pass this as `from_token` to get them.
    #[schema(value_type = Option<schema::TokenId>)]
    #[serde(default)]
    pub next_token: Option<TokenId>,
    /// The response reflects at least this block height.
    pub height: u64,
}

impl WalletView {
    /// Returns the token in which the wallet pays a request for `asked`, which has `decimals`
    /// places: that token if the wallet has ever held it, or else that of its bank. The ledger
    /// refuses the latter unless the banks exchange the two at par.
    #[must_use]
    pub fn token_to_pay(&self, asked: TokenId, decimals: u8) -> TokenId {
        let is_own = |it: &&BalanceView| self.banks.contains(&it.token) && it.decimals == decimals;
        let held = self.balances.iter().find(|it| it.token == asked);
        held.or_else(|| self.balances.iter().find(is_own)).map_or(asked, |it| it.token)
    }
}

/// A user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UserView {
    /// User id.
    #[schema(value_type = schema::UserId)]
    pub id: UserId,
    /// The user's current record.
    pub current: RecordView,
    /// The user's label, if any.
    pub label: Option<accounts::LabelView>,
    /// The user's wallets in ascending order of id; at most [`PAGE_MAX`].
    #[schema(value_type = Vec<schema::WalletId>)]
    pub wallets: Vec<WalletId>,
    /// The user's usage and limits; absent for an operator, who has none.
    pub quotas: Option<QuotasView>,
    /// The suspension in force, if any.
    pub suspension: Option<SuspensionView>,
}

/// A suspension that is in force.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SuspensionView {
    /// Its start, in milliseconds since 1970-01-01 UTC.
    pub since_ms: u64,
    /// The operator who ordered it.
    #[schema(value_type = schema::UserId)]
    pub operator: UserId,
    /// The justification; null without the scope `read-all`.
    #[schema(value_type = Option<schema::Reason>)]
    pub reason: Option<kanjo_types::money::Reason>,
}

/// A user's usage and limits, each by resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct QuotasView {
    /// The current usage.
    #[schema(value_type = schema::Quotas)]
    pub used: Quotas,
    /// The limits in force: those that an operator set, and otherwise those of the genesis.
    #[schema(value_type = schema::Quotas)]
    pub limits: Quotas,
}

/// A token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TokenView {
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub id: TokenId,
    /// Short unique name.
    pub symbol: String,
    /// Long name.
    pub name: String,
    /// Decimal places.
    pub decimals: u8,
    /// The user who issues and redeems the token.
    #[schema(value_type = schema::UserId)]
    pub issuer: UserId,
    /// Total ever issued, in the smallest unit.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "issued_minor")]
    pub issued: Amount,
    /// Total ever redeemed, in the smallest unit.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "redeemed_minor")]
    pub redeemed: Amount,
    /// Amount in circulation: issued − redeemed, which equals the sum of all balances and
    /// holds minus overdrafts.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "supply_minor")]
    pub supply: Amount,
    /// The credit outstanding: for each wallet, the greater of its credit limit and its overdraft.
    /// It counts towards the supply cap.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "credit_minor", default)]
    pub credit: Amount,
    /// If true, the four amounts above are zero, because this client may not read them. Those of a
    /// bank's deposit token need the scope `read-all`, or a role of the token.
    #[serde(default)]
    pub totals_hidden: bool,
    /// The policy currently in force.
    #[schema(value_type = schema::Policy)]
    #[serde(default)]
    pub policy: Policy,
    /// The policy that the token was created with. No later policy may be stricter for holders.
    #[schema(value_type = schema::Policy)]
    #[serde(default)]
    pub charter: Policy,
    /// A policy that has been announced but is not in force yet.
    #[schema(value_type = Option<schema::ScheduledPolicy>)]
    #[serde(default)]
    pub scheduled_policy: Option<ScheduledPolicy>,
    /// The holders of each of the token's six roles, in role order.
    #[serde(default)]
    pub authorities: Vec<AuthorityView>,
    /// The freeze of the whole token that ends last, if any is in force.
    #[schema(value_type = Option<schema::Freeze>)]
    #[serde(default)]
    pub frozen: Option<Freeze>,
}

/// The holders of one role of a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuthorityView {
    /// The role.
    #[schema(value_type = schema::Role)]
    pub role: Role,
    /// Holders in ascending order of id. Defaults to the issuer alone.
    #[schema(value_type = Vec<schema::UserId>)]
    pub holders: Vec<UserId>,
    /// Number of holders who must approve an action.
    pub threshold: u8,
}

/// A page of the rows of a table that relate to a user, wallet or token, newest first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecordPage {
    /// The latest version of each row, ordered by when the row became related to the subject,
    /// newest first.
    pub records: Vec<RecordView>,
    /// Pass as `cursor` to get the next page; absent on the last page.
    #[serde(default)]
    pub next_cursor: Option<String>,
}

/// A page of versions of a row, newest first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HistoryPage {
    /// Versions, newest first.
    pub versions: Vec<RecordView>,
    /// Version number of the last item, if earlier versions exist. Pass as `before` to get them.
    pub next_before: Option<u64>,
    /// Pass as `cursor` to get the next page; absent once the first version is reached.
    #[serde(default)]
    pub next_cursor: Option<String>,
}

/// A transaction in a final block.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TransactionView {
    /// Transaction id: the digest of the signed body.
    #[schema(value_type = schema::TransactionId)]
    pub id: TransactionId,
    /// Hash of the transaction record.
    #[schema(value_type = schema::Hash)]
    pub hash: Hash,
    /// Height of the block.
    pub height: u64,
    /// Position in the block.
    pub position: u32,
    /// Time of the block, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// `ok`, or the code of the failure.
    #[schema(value_type = schema::ResultCode)]
    pub result: ResultCode,
    /// Zero-based index of the operation that failed.
    pub failed_operation: Option<u32>,
    /// If it failed as a duplicate: the transaction that has its external id, captured its hold or
    /// paid its request, or else the user or wallet that has its external id. Only a client that
    /// may read the author gets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duplicate_of: Option<String>,
    /// The signed transaction.
    #[schema(value_type = schema::SignedTransaction)]
    pub transaction: SignedTransaction,
    /// The transaction record, which holds its hash links. `spent` needs the scope `read-all`.
    #[schema(value_type = schema::Record)]
    pub record: Record,
    /// The record versions that the transaction created, as far as the client may read them.
    #[schema(value_type = Vec<schema::Record>)]
    pub rows: Vec<Record>,
    /// The journal entries, as far as the client may read their wallets.
    pub entries: Vec<journal::JournalEntry>,
    /// Zero-based indexes of the operations that the client may not read. If there are any, they
    /// and the salt are missing from `transaction`, whose signatures then do not verify.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub withheld_operations: Vec<u32>,
}

impl TransactionView {
    /// Returns the outcome that was reported when the transaction was submitted.
    #[must_use]
    pub fn outcome(&self) -> SubmitOutcome {
        SubmitOutcome::Recorded {
            id: self.id,
            height: self.height,
            position: self.position,
            result: self.result,
            failed_operation: self.failed_operation,
            replayed: false,
        }
    }
}

/// One entry of the block list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlockSummary {
    /// Height.
    pub height: u64,
    /// Time, milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// Index of the block's proposer in the membership.
    pub producer: u16,
    /// Name of the proposer.
    pub producer_name: String,
    /// Number of transactions.
    pub transactions: u32,
    /// Fees by token.
    #[schema(value_type = Vec<schema::TokenAmount>)]
    pub fees: Vec<TokenAmount>,
    /// Hash of the header.
    #[schema(value_type = schema::Hash)]
    pub hash: Hash,
    /// Hash of the previous header, followed by the hashes of its sub-blocks if this block joins
    /// them.
    #[schema(value_type = Vec<schema::Hash>)]
    pub parents: Vec<Hash>,
    /// The blocks of the sub-chains; none unless the chain is split.
    #[schema(value_type = Vec<schema::SubBlock>)]
    pub sub_blocks: Vec<kanjo_types::sub_chain::SubBlock>,
}

/// A page of blocks, newest first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlockPage {
    /// Blocks, newest first.
    pub blocks: Vec<BlockSummary>,
    /// Pass as `before` to get the next page; absent once the genesis is reached.
    pub next_before: Option<u64>,
}

/// One block.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlockView {
    /// Hash of the header.
    #[schema(value_type = schema::Hash)]
    pub hash: Hash,
    /// The header.
    #[schema(value_type = schema::Header)]
    pub header: Header,
    /// The block's quorum certificate.
    #[schema(value_type = schema::Certificate)]
    pub certificate: Certificate,
    /// Ids of the block's transactions, in order; empty without the scope `read-all`.
    #[schema(value_type = Vec<schema::TransactionId>)]
    pub transactions: Vec<TransactionId>,
}
