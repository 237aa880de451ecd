//! What payments and holds share: the filters of their lists, and their timelines.

use super::fields::{Decimal, Label};
use super::pages::Page;
use crate::ledgers::HOME;
use crate::manager::Manager;
use crate::problem::Result;
use kanjo_api::journal::PaymentLabel;
use kanjo_api::payments::{
    PAYMENTS_PAGE_MAX, PaymentQuery, PaymentStatus, PaymentStep, PaymentStepKind,
};
use kanjo_api::{TokenRef, schema};
use kanjo_http::ApiError;
use kanjo_types::TransactionId;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// The size of a page, unless the request says otherwise.
const PAGE_DEFAULT: usize = 50;

/// The filters and the page of a list.
#[derive(Debug, Clone, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ListParameters {
    /// The payer or payee: a customer's id or external id, or `treasury`.
    #[param(example = "alice")]
    pub customer: Option<String>,
    /// The token; by default all.
    pub token: Option<TokenRef>,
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
    pub external_id: Option<String>,
    /// The `next_cursor` of the previous page.
    pub cursor: Option<String>,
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
    /// Returns a page of a list that has the items of one `ledger`, or else of all. `fetch` returns
    /// a node's page for a cursor and a limit, and `convert` those that are shown, with their
    /// times.
    pub(super) fn list<V, T>(
        &self,
        parameters: &ListParameters,
        ledger: Option<usize>,
        time_of: fn(&V) -> u64,
        fetch: impl Fn(&Self, Option<String>, Option<usize>) -> Result<Page<V>>,
        convert: impl Fn(&Self, Vec<V>) -> Result<Vec<(u64, T)>>,
    ) -> Result<Page<T>> {
        let ListParameters { cursor, limit, external_id, .. } = parameters;
        let page_of = |it: &Self, cursor| {
            let (views, next) = fetch(it, cursor, *limit)?;
            Ok((convert(it, views)?.into_iter().map(|(_, item)| item).collect(), next))
        };
        match ledger.or((!self.has_several_ledgers()).then_some(HOME)) {
            Some(ledger) => page_of(&self.on(ledger), cursor.clone()),
            None if external_id.is_some() => self.chained(cursor.as_deref(), |_| false, page_of),
            None => {
                let page =
                    (cursor.as_deref(), limit.unwrap_or(PAGE_DEFAULT).min(PAYMENTS_PAGE_MAX));
                self.merged(
                    page,
                    time_of,
                    |it, cursor, limit| fetch(it, cursor, Some(limit)),
                    convert,
                )
            }
        }
    }

    /// Translates the filters of a list into a node's.
    pub(super) fn list_query(&self, parameters: &ListParameters) -> Result<PaymentQuery> {
        let parameters = parameters.clone();
        let ListParameters { status, from_ms, to_ms, external_id, cursor, limit, .. } = parameters;
        let party =
            parameters.customer.map(|it| self.any_own_party(&it, "customer")).transpose()?;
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
            token: token.as_ref().map(|it| TokenRef::Number(it.id)),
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
