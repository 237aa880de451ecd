//! Statistics: a node's recent throughput and finality, and the largest holders of a token.

use crate::schema;
use kanjo_types::{Amount, WalletId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The path of [`Activity`]. A gateway asks the leader, which sees every submission.
pub const ACTIVITY_PATH: &str = "/v1/activity";

/// What a node has measured in up to 60 consecutive intervals since it started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Activity {
    /// Length of each interval, in seconds.
    pub interval_s: u64,
    /// The completed intervals, oldest first.
    pub samples: Vec<ActivitySample>,
}

/// The measurements of one interval.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ActivitySample {
    /// Start of the interval, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// Transactions that became final on this node, including failed ones.
    pub transactions: u64,
    /// The payments that they made.
    pub payments: u64,
    /// Submit requests to this node that recorded a transaction.
    pub submissions: u64,
    /// Their mean time from the arrival of the body until all outcomes were final, in microseconds.
    #[schema(examples(2400))]
    pub finality_mean_us: Option<u64>,
    /// The longest of these times. Both are null if there was no submission.
    #[schema(examples(5100))]
    pub finality_max_us: Option<u64>,
}

/// A wallet that holds a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Holder {
    /// The wallet.
    #[schema(value_type = schema::WalletId)]
    pub wallet: WalletId,
    /// Its balance and its held funds, in the token's smallest unit.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
}

/// A page of the holders of a token. Its amounts are all of one final height.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HolderPage {
    /// Holders, largest first, and then by id.
    pub holders: Vec<Holder>,
    /// Number of holders on all pages.
    pub total: u64,
    /// Pass as `cursor` to get the next page; null on the last page.
    pub next_cursor: Option<String>,
}
