//! What payments and holds share: the filters of their lists, and their timelines.

use super::fields::{Decimal, Label};
use crate::manager::Manager;
use crate::problem::Result;
use kanjo_api::journal::PaymentLabel;
use kanjo_api::payments::{PaymentQuery, PaymentStatus, PaymentStep, PaymentStepKind};
use kanjo_api::{TokenRef, schema};
use kanjo_http::ApiError;
use kanjo_types::TransactionId;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// The filters and the page of a list.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ListParameters {
    /// The payer or payee: a customer's id or external id, or `treasury`.
    #[param(example = "alice")]
    customer: Option<String>,
    /// The token; by default all.
    token: Option<TokenRef>,
    /// The present status.
    status: Option<PaymentStatus>,
    /// The first millisecond of the period in which it was made, since 1970-01-01 UTC.
    from_ms: Option<u64>,
    /// The first millisecond after that period.
    to_ms: Option<u64>,
    /// The least amount. It needs `token`.
    min_amount: Option<Decimal>,
    /// The greatest amount. It needs `token`.
    max_amount: Option<Decimal>,
    /// The external id that it was given.
    #[param(example = "order-1042")]
    external_id: Option<String>,
    /// The `next_cursor` of the previous page.
    cursor: Option<String>,
    /// The page size: by default 50, and in effect at most 256.
    #[param(value_type = Option<u64>, minimum = 1)]
    limit: Option<usize>,
}

/// One step in the timeline of a payment or hold.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub(super) struct Step {
    /// What happened.
    pub kind: PaymentStepKind,
    /// The amount of this step, without fees.
    pub amount: Decimal,
    /// The time of its block, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// The transaction that did it.
    #[schema(value_type = schema::TransactionId)]
    pub transaction_id: TransactionId,
}

/// Converts the steps of a token with these decimal places.
pub(super) fn timeline(steps: Vec<PaymentStep>, decimals: u8) -> Vec<Step> {
    let convert = |PaymentStep { kind, amount, time_ms, transaction_id, .. }: PaymentStep| Step {
        kind,
        amount: Decimal::new(amount, decimals),
        time_ms,
        transaction_id,
    };
    steps.into_iter().map(convert).collect()
}

impl Manager {
    /// Translates the parameters of a list into a node's.
    pub(super) fn list_query(&self, parameters: ListParameters) -> Result<PaymentQuery> {
        let ListParameters { status, from_ms, to_ms, external_id, cursor, limit, .. } = parameters;
        let party = parameters.customer.map(|it| self.own_party(&it, "customer")).transpose()?;
        let token = parameters.token.as_ref().map(|token| self.token(token)).transpose()?;
        let units = |amount: Option<Decimal>, field| match (amount, &token) {
            (None, _) => Ok(None),
            (Some(amount), Some(token)) => {
                amount.units(token).map(Some).map_err(|it| it.field(field))
            }
            (_, None) => {
                Err(ApiError::bad_request("A filter on the amount needs a token.", "token"))
            }
        };
        let namespace = external_id.as_ref().map(|_| self.user);
        Ok(PaymentQuery {
            wallet: party.map(|party| party.wallet),
            token: parameters.token,
            status,
            from_ms,
            to_ms,
            min_amount: units(parameters.min_amount, "min_amount")?,
            max_amount: units(parameters.max_amount, "max_amount")?,
            external_id,
            namespace,
            cursor,
            limit,
        })
    }

    /// Returns a label if the manager gave it. Another author's label is that author's business.
    pub(super) fn own_label(&self, label: Option<PaymentLabel>) -> Label {
        label.filter(|label| label.namespace == self.user).map(Label::from).unwrap_or_default()
    }
}
