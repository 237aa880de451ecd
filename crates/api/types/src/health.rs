//! A node's readiness and clock, as reported in `/v1/status` and `/v1/cluster`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Request header: accepts a response from a node that may lack the newest final blocks.
pub const ALLOW_STALE_HEADER: &str = "kanjo-allow-stale";
/// Response header: marks such a response. Its value is the code of the node's [`Problem`].
pub const STALE_HEADER: &str = "kanjo-stale";

/// A condition that needs an operator's attention if it lasts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// Stable name of the condition.
    pub code: String,
    /// Human-readable description.
    pub message: String,
}

impl Problem {
    /// Creates a problem from its code and description.
    pub fn new(code: &str, message: impl std::fmt::Display) -> Self {
        Self { code: code.to_owned(), message: message.to_string() }
    }
}

/// What needs attention at a Wallets Manager.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ManagerStatus {
    /// The problems; empty if there is none.
    pub problems: Vec<Problem>,
}

impl std::fmt::Display for Problem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}

/// A node's clocks, in milliseconds since 1970-01-01 UTC.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClockStatus {
    /// The ledger clock, which dates blocks and judges `valid_until_ms`.
    pub time_ms: u64,
    /// The machine's wall clock.
    pub system_time_ms: u64,
    /// `jumped`, `unconfirmed`, `no_majority` or `behind_ledger`. Only with `jumped` does the node
    /// still make blocks.
    pub alert: Option<Problem>,
}

/// An operator's confirmation that a node's wall clock is right.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ConfirmClockRequest {
    /// The current time according to an independent source, in milliseconds since 1970-01-01 UTC.
    /// It must be within five minutes of the node's wall clock.
    pub time_ms: u64,
}
