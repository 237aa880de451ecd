//! The fields that several requests and responses share: decimal amounts, labels and expiries.

use crate::problem::{self, Result};
use kanjo_client::{ProvenToken, now_ms};
use kanjo_http::ApiError;
use kanjo_types::label::LabelTarget;
use kanjo_types::money::Condition;
use kanjo_types::{Amount, Operation, SignedAmount, TransactionBody, UserId};
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use utoipa::ToSchema;

/// The default and the maximum lifetime of a hold or payment request, in seconds: a week and a
/// year.
const EXPIRES_IN_DEFAULT_S: u32 = 7 * 86_400;
const EXPIRES_IN_MAX_S: u32 = 365 * 86_400;

/// Returns the time that the field `expires_in_s` stands for.
pub(super) fn expires_ms(expires_in_s: Option<u32>) -> Result<u64> {
    let expires_in_s = expires_in_s.unwrap_or(EXPIRES_IN_DEFAULT_S);
    if !(1..=EXPIRES_IN_MAX_S).contains(&expires_in_s) {
        let detail = format!("It must expire in 1 to {EXPIRES_IN_MAX_S} seconds.");
        return Err(ApiError::bad_request(detail, "expires_in_s"));
    }
    Ok(now_ms().saturating_add(u64::from(expires_in_s) * 1_000))
}

/// An amount in whole tokens, such as "12.50". It is a string, because JSON numbers lose precision.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[schema(pattern = "^[0-9]+(\\.[0-9]+)?$", examples("300"))]
pub(super) struct Decimal(String);

/// An amount in whole tokens that is negative for an overdraft.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[schema(pattern = "^-?[0-9]+(\\.[0-9]+)?$", examples("700"))]
pub(super) struct SignedDecimal(String);

impl<'de> Deserialize<'de> for Decimal {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit());
        let text = String::deserialize(deserializer).ok();
        let text = text.filter(|text| text.splitn(2, '.').all(is_digits));
        let expected = "write it as a string of digits with at most one '.', such as \"12.50\"";
        text.map(Self).ok_or_else(|| serde::de::Error::custom(expected))
    }
}

impl Decimal {
    pub(super) fn new(amount: Amount, decimals: u8) -> Self {
        Self(amount.to_decimal(decimals))
    }

    /// Returns the amount in the smallest units of `token`, without rounding.
    pub(super) fn units(&self, token: &ProvenToken) -> Result<Amount> {
        Amount::parse_decimal(&self.0, token.decimals).map_err(|error| {
            let detail = format!("{:.50} is no amount of {}: {error}.", self.0, token.symbol);
            problem::invalid("invalid_amount", &detail, "amount")
        })
    }
}

impl SignedDecimal {
    pub(super) fn new(amount: SignedAmount, decimals: u8) -> Self {
        Self(amount.to_decimal(decimals))
    }
}

/// What the application has recorded about a customer, payment or hold.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, ToSchema)]
pub(super) struct Label {
    /// The id in the application's own system.
    #[schema(examples("order-1042"))]
    pub external_id: Option<String>,
    /// The category.
    #[schema(examples("retail"))]
    pub category: Option<String>,
    /// Free-form pairs.
    pub metadata: BTreeMap<String, String>,
}

impl Label {
    /// Returns the only label of one of the manager's transactions, or an empty one.
    pub(super) fn of(body: &TransactionBody) -> Self {
        let label = body.operations.iter().find_map(Operation::as_label);
        label.map_or_else(Self::default, |(_, label)| Self {
            external_id: label.external_id.map(str::to_owned),
            category: label.category.map(str::to_owned),
            metadata: label.metadata.clone(),
        })
    }

    /// Returns the operation that gives this label to `target`.
    pub(super) fn on(self, target: LabelTarget) -> Operation {
        let Self { external_id, category, metadata } = self;
        Operation::Label { target, external_id, category, metadata }
    }

    /// Returns the operations of a transaction in which `operation` has this label, and `customers`
    /// sign besides the manager.
    pub(super) fn around(
        self,
        operation: Operation,
        customers: impl IntoIterator<Item = UserId>,
    ) -> Vec<Operation> {
        self.around_if(None, operation, customers)
    }

    /// Works like [`Label::around`], for an operation that may have a `condition`.
    pub(super) fn around_if(
        self,
        condition: Option<Condition>,
        operation: Operation,
        customers: impl IntoIterator<Item = UserId>,
    ) -> Vec<Operation> {
        let users = Vec::from_iter(BTreeSet::from_iter(customers));
        let parties = (!users.is_empty()).then_some(Operation::Parties { users });
        let require = condition.map(|condition| Operation::Require { condition });
        let index = u32::from(parties.is_some()) + u32::from(require.is_some());
        let label = (self != Self::default()).then(|| self.on(LabelTarget::Operation(index)));
        parties.into_iter().chain(require).chain([operation]).chain(label).collect()
    }
}

impl From<kanjo_api::accounts::LabelView> for Label {
    fn from(view: kanjo_api::accounts::LabelView) -> Self {
        Self { external_id: view.external_id, category: view.category, metadata: view.metadata }
    }
}

impl From<kanjo_api::journal::PaymentLabel> for Label {
    fn from(view: kanjo_api::journal::PaymentLabel) -> Self {
        Self { external_id: view.external_id, category: view.category, metadata: view.metadata }
    }
}

/// Defines a request body that also has the fields of a [`Label`]. With `#[serde(flatten)]`, errors
/// would not name the field at fault.
macro_rules! labelled_request {
    ($(#[$($attribute:tt)*])* struct $name:ident { $($fields:tt)* }) => {
        #[derive(Debug, Clone, serde::Serialize, serde::Deserialize, utoipa::ToSchema)]
        $(#[$($attribute)*])*
        #[serde(deny_unknown_fields)]
        pub(super) struct $name {
            $($fields)*
            /// An id from your own system, of at most 128 bytes. It is permanent, and unique among
            /// the customers, or among everything else.
            #[schema(min_length = 1, max_length = 128)]
            external_id: Option<String>,
            /// A category of at most 64 bytes.
            #[schema(min_length = 1, max_length = 64, examples("retail"))]
            category: Option<String>,
            /// At most 16 pairs, with keys of at most 64 bytes and values of at most 256. The
            /// ledger keeps labels for ever, so they must not contain personal data.
            #[serde(default)]
            metadata: std::collections::BTreeMap<String, String>,
        }

        impl super::command::RequestBody for $name {
            fn external_ids(&self) -> Vec<(String, String)> {
                Vec::from_iter(self.external_id.clone().map(|id| ("external_id".to_owned(), id)))
            }
        }

        impl $name {
            fn label(&self) -> Label {
                let (external_id, category) = (self.external_id.clone(), self.category.clone());
                Label { external_id, category, metadata: self.metadata.clone() }
            }
        }
    };
}
pub(super) use labelled_request;

/// The body of a request that has no fields.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NoFields {}

impl super::command::RequestBody for NoFields {}
