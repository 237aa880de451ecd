//! Batches: several movements in one transaction, all or nothing.

use super::command::{Command, RequestBody, Rights};
use super::movements::Payment;
use super::payments::{Funding, NewPayment, plan_payment, plan_top_up, plan_withdrawal};
use super::refunds::{NewRefund, plan_refund};
use super::splits::{NewSplit, plan_split};
use crate::idempotency::Receipt;
use crate::manager::Manager;
use crate::plan::Plan;
use crate::problem::{self, Result};
use axum::response::Response;
use kanjo_api::schema;
use kanjo_http::ApiError;
use kanjo_types::invariant::guaranteed;
use kanjo_types::{Operation, ResultCode, TransactionId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use utoipa::ToSchema;

/// Maximum number of items in a batch.
const ITEMS_MAX: usize = 100;

/// Movements to make together. They can take money from at most 15 customers.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"items": [
    {"top_up": {"customer": "alice", "token": "JPY", "amount": "300"}},
    {"payment": {"from": "alice", "to": "shop", "token": "JPY", "amount": "300"}}]})))]
pub(super) struct NewBatch {
    /// The movements, in order. Each can spend what earlier ones have brought in.
    #[schema(min_items = 1, max_items = 100)]
    items: Vec<BatchItem>,
}

/// One request of a batch, with the body and the scopes of its own route. It has one member.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct BatchItem {
    /// A payment.
    payment: Option<NewPayment>,
    /// A top-up.
    top_up: Option<Funding>,
    /// A withdrawal.
    withdrawal: Option<Funding>,
    /// A refund of an earlier request's payment.
    refund: Option<NewRefund>,
    /// A split.
    split: Option<NewSplit>,
}

/// Movements that were made together, and are final.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Batch {
    /// The movements, in order. A split has one for each part.
    payments: Vec<Payment>,
    /// The transaction, of which a node gives a proof.
    #[schema(value_type = schema::TransactionId)]
    transaction_id: TransactionId,
}

impl BatchItem {
    /// Returns the name and the external ids of each member that is present.
    fn members(&self) -> Vec<(&'static str, Vec<(String, String)>)> {
        let members = [
            ("payment", self.payment.as_ref().map(RequestBody::external_ids)),
            ("top_up", self.top_up.as_ref().map(RequestBody::external_ids)),
            ("withdrawal", self.withdrawal.as_ref().map(RequestBody::external_ids)),
            ("refund", self.refund.as_ref().map(RequestBody::external_ids)),
            ("split", self.split.as_ref().map(RequestBody::external_ids)),
        ];
        members.into_iter().filter_map(|(name, ids)| Some((name, ids?))).collect()
    }

    fn plan(self, manager: &Manager, rights: Rights, index: usize) -> Result<Plan> {
        let [(name, _)] = self.members()[..] else {
            let detail = "An item has one of payment, top_up, withdrawal, refund and split.";
            return Err(ApiError::bad_request(detail, &format!("items[{index}]")));
        };
        let plan = match self {
            Self { payment: Some(it), .. } => plan_payment(manager, rights, it).map(Plan::from),
            Self { top_up: Some(it), .. } => plan_top_up(manager, rights, it).map(Plan::from),
            Self { withdrawal: Some(it), .. } => {
                plan_withdrawal(manager, rights, it).map(Plan::from)
            }
            Self { refund: Some(it), .. } => plan_refund(manager, rights, it).map(Plan::from),
            Self { split, .. } => plan_split(manager, rights, guaranteed(split, "it has a member")),
        };
        // Checked alone, an invalid operation is refused with the name of its field.
        let checked = plan.and_then(|it| manager.body(it.operations.clone(), None, 0).map(|_| it));
        checked.map_err(|error| match error.body.field.clone() {
            Some(field) => error.field(format!("items[{index}].{name}.{field}")),
            None => error,
        })
    }
}

impl RequestBody for NewBatch {
    fn external_ids(&self) -> Vec<(String, String)> {
        let mut all = Vec::new();
        for (index, item) in self.items.iter().enumerate() {
            for (name, ids) in item.members() {
                all.extend(
                    ids.into_iter().map(|(it, id)| (format!("items[{index}].{name}.{it}"), id)),
                );
            }
        }
        all
    }

    fn field_of(operations: &[Operation], index: u32) -> Option<String> {
        // An item is one movement, which may have a condition before it and a label after it.
        let (before, [failed, ..]) = operations.split_at_checked(index as usize)? else {
            return None;
        };
        let movements = before.iter().filter(|it| it.can_be_labelled()).count();
        Some(format!("items[{}]", movements.checked_sub(failed.as_label().is_some().into())?))
    }
}

impl Manager {
    /// Describes all movements that one of the manager's transactions made.
    pub(super) fn batch_of(&self, receipt: &Receipt) -> Result<Batch> {
        Ok(Batch { payments: self.payments_of(receipt)?, transaction_id: receipt.id })
    }
}

fn plan_batch(manager: &Manager, rights: Rights, request: NewBatch) -> Result<Plan> {
    if !(1..=ITEMS_MAX).contains(&request.items.len()) {
        let detail = format!("A batch has 1 to {ITEMS_MAX} items, not {}.", request.items.len());
        return Err(ApiError::bad_request(detail, "items"));
    }
    let mut seen = BTreeSet::new();
    if let Some((field, id)) =
        request.external_ids().into_iter().find(|it| !seen.insert(it.1.clone()))
    {
        let detail = format!("Two items have the external id {id:?}; give each its own.");
        return Err(ApiError::bad_request(detail, &field));
    }
    let plans = request.items.into_iter().enumerate().map(|(at, it)| it.plan(manager, rights, at));
    let plans = plans.collect::<Result<Vec<_>>>()?;
    let is_several = plans.len() > 1;
    let plan = Plan::join(plans, "items")?;
    if is_several && manager.crosses(&plan.operations)? {
        let detail = "A batch is all or nothing, but this one has wallets on several ledgers, each of \
            which may refuse its part. Make a request for each item.";
        return Err(problem::invalid(ResultCode::OtherLedger.code(), detail, "items"));
    }
    Ok(plan)
}

/// Makes several payments, top-ups, withdrawals, refunds and splits, all or none. If one fails, the
/// problem's `field` names its item.
#[utoipa::path(post, path = "/v1/batches", tag = "payments", operation_id = "create_batch",
    request_body = NewBatch, responses((status = 200, description = "The movements.", body = Batch)))]
pub(super) async fn create(command: Command<NewBatch>) -> Result<Response> {
    command.run(plan_batch, Manager::batch_of).await
}
