//! The interface to the core banking system: its messages and its client. Amounts are decimal
//! strings. `docs/guides/bank.md` has the contract.

use crate::client::{escape, post_empty, post_json};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_client::{ClientAuth, ClientError, ServiceClient};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A debit or a credit of a deposit account, against the control account.
#[derive(
    Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema, BorshSerialize, BorshDeserialize,
)]
#[serde(deny_unknown_fields)]
pub struct BookingRequest {
    /// The deposit account, or the suspense account.
    #[schema(examples("0001-001-1234567"))]
    pub account: String,
    /// The control account, which gets the opposite entry.
    #[schema(examples("control"))]
    pub control_account: String,
    /// The amount, a positive decimal number.
    #[schema(examples("50000"))]
    pub amount: String,
    /// The ISO 4217 code.
    #[schema(examples("JPY"))]
    pub currency: String,
}

/// The final result of an idempotency key.
#[derive(
    Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema, BorshSerialize, BorshDeserialize,
)]
pub struct Booking {
    /// The idempotency key.
    pub key: String,
    /// Whether money has moved.
    pub result: BookingResult,
    /// Why it has not: a code such as `insufficient_funds`, `account_closed` or `cancelled`.
    #[serde(default)]
    pub reason: Option<String>,
    /// The booking's position in the order in which the control account changes.
    pub sequence: u64,
}

/// Whether a booking has moved money.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    ToSchema,
    BorshSerialize,
    BorshDeserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum BookingResult {
    /// Both entries are made.
    Booked,
    /// Neither is, or ever will be under this key.
    Rejected,
}

/// The balance of an account.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Balance {
    /// The account.
    #[schema(examples("control"))]
    pub account: String,
    /// The balance, a decimal number that may have a minus sign.
    #[schema(examples("50000"))]
    pub balance: String,
    /// The ISO 4217 code.
    #[schema(examples("JPY"))]
    pub currency: String,
    /// Whether the account is closed.
    #[serde(default)]
    pub closed: bool,
    /// The balance includes exactly the bookings whose sequence is at most this.
    pub sequence: u64,
}

/// A change to an account of the reference core bank, which opens the account if it is new.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AccountChange {
    /// The new balance.
    #[schema(value_type = Option<String>, examples("5000000"))]
    pub balance: Option<kanjo_bank_files::Decimal>,
    /// Whether the account is closed from now on.
    pub closed: Option<bool>,
}

type Result<T> = std::result::Result<T, ClientError>;

/// A blocking client. After a [`ClientError`] the result of a call is unknown: repeat it.
#[derive(Debug, Clone)]
pub struct CoreClient(ServiceClient);

#[allow(clippy::missing_errors_doc, reason = "the type's comment covers all methods")]
impl CoreClient {
    /// Creates a client. Does not connect yet.
    pub fn new(url: &str, auth: &ClientAuth) -> Result<Self> {
        ServiceClient::new(url, crate::client_limits(), auth).map(Self)
    }

    /// Moves money from an account to the control account, at most once per `key`.
    pub fn debit(&self, key: &str, request: &BookingRequest) -> Result<Booking> {
        post_json(&self.0, "/v1/debits", Some(key), request)
    }

    /// Moves money from the control account to an account, at most once per `key`.
    pub fn credit(&self, key: &str, request: &BookingRequest) -> Result<Booking> {
        post_json(&self.0, "/v1/credits", Some(key), request)
    }

    /// Returns the result of `key`, or `None` if it has none yet. A request can still arrive.
    pub fn status(&self, key: &str) -> Result<Option<Booking>> {
        match self.0.get_json(&format!("/v1/bookings/{}", escape(key))) {
            Err(error) if error.code() == Some("unknown_booking") => Ok(None),
            found => found.map(Some),
        }
    }

    /// Returns the result of `key`, after rejecting it for ever if it had none.
    pub fn cancel(&self, key: &str) -> Result<Booking> {
        post_empty(&self.0, &format!("/v1/bookings/{}/cancel", escape(key)))
    }

    /// Returns the balance of an account.
    pub fn balance(&self, account: &str) -> Result<Balance> {
        self.0.get_json(&format!("/v1/accounts/{}", escape(account)))
    }

    /// Opens or changes an account. Only the reference core bank has this call.
    pub fn change(&self, account: &str, change: &AccountChange) -> Result<Balance> {
        post_json(&self.0, &format!("/v1/admin/accounts/{}", escape(account)), None, change)
    }
}
