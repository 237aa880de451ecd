//! Exchanges: two of the manager's wallets pay each other in two tokens, both or neither.
//!
//! An exchange is a bundle that all its parties sign at once, because both legs then have its
//! external id. Two transfers could not share one.

use super::command::{Command, Rights};
use super::fields::{Decimal, Label, expires_ms, labelled_request};
use super::movements::Payment;
use super::unexpected;
use crate::idempotency::Receipt;
use crate::manager::Manager;
use crate::plan::Plan;
use crate::problem::Result;
use axum::response::Response;
use kanjo_api::{TokenRef, schema};
use kanjo_http::ApiError;
use kanjo_types::money::Leg;
use kanjo_types::{Operation, TransactionId, UserId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use utoipa::ToSchema;

labelled_request! {
    /// An exchange to make. The application sets the rate, by stating both amounts.
    #[schema(examples(json!({"from": "alice", "to": "treasury",
        "pays": {"token": "EUR", "amount": "100.05"}, "receives": {"token": "JPY", "amount": "16208"}})))]
    struct NewExchange {
        /// One side: a customer's id or external id, or `treasury` (scope `fund`).
        #[schema(examples("alice"))]
        from: String,
        /// The other side: a customer, or `treasury` (scope `fund`).
        #[schema(examples("treasury"))]
        to: String,
        /// What `from` pays to `to`.
        pays: Money,
        /// What `from` receives from `to`, in another token.
        receives: Money,
        /// A reference of at most 64 bytes, which both sides see.
        #[serde(default)]
        #[schema(max_length = 64)]
        reference: String,
    }
}

/// An amount of a token. If the token has a fee, its payer pays that on top.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Money {
    /// The token.
    token: TokenRef,
    /// The amount.
    amount: Decimal,
}

/// An exchange that is final.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Exchange {
    /// The payment of `from`.
    paid: Payment,
    /// The payment to `from`.
    received: Payment,
    #[serde(flatten)]
    label: Label,
    /// The transaction, of which a node gives a proof.
    #[schema(value_type = schema::TransactionId)]
    transaction_id: TransactionId,
}

/// Returns the legs of an exchange, and the customers who sign them.
fn legs(
    manager: &Manager,
    rights: Rights,
    request: &NewExchange,
) -> Result<([Leg; 2], BTreeSet<UserId>)> {
    let from = manager.own_party(&request.from, "from")?;
    let to = manager.own_party(&request.to, "to")?;
    rights.require_route(&from, "from", &to, "to")?;
    rights.require_route(&to, "to", &from, "from")?;
    let leg = |money: &Money, name: &str, (from, to)| -> Result<Leg> {
        let within = |problem: ApiError, field| problem.field(format!("{name}.{field}"));
        let token = manager.token(&money.token).map_err(|it| within(it, "token"))?;
        let amount = money.amount.units(&token).map_err(|it| within(it, "amount"))?;
        Ok(Leg { token: token.id, from, to, amount, reference: request.reference.clone() })
    };
    let pays = leg(&request.pays, "pays", (from.wallet, to.wallet))?;
    let receives = leg(&request.receives, "receives", (to.wallet, from.wallet))?;
    if pays.token == receives.token {
        return Err(ApiError::bad_request("An exchange needs two tokens.", "receives.token"));
    }
    Ok(([pays, receives], from.customer.into_iter().chain(to.customer).collect()))
}

/// Returns the transfers that move the same money under the same rules as the bundle of `legs`.
/// They state their amounts for the limits, and a node can try them in a dry run.
fn transfers(label: Label, legs: [Leg; 2], customers: BTreeSet<UserId>) -> Vec<Operation> {
    let [first, second] = legs.map(|Leg { token, from, to, amount, reference }| {
        Operation::Transfer { token, from, to, amount, reference }
    });
    label.around(first, customers).into_iter().chain([second]).collect()
}

pub(super) fn plan_transfers(
    manager: &Manager,
    rights: Rights,
    request: NewExchange,
) -> Result<Vec<Operation>> {
    let (legs, customers) = legs(manager, rights, &request)?;
    Ok(transfers(request.label(), legs, customers))
}

/// Exchanges two tokens between two customers, or a customer and the treasury. Both payments are
/// made or neither, and both have the label.
#[utoipa::path(post, path = "/v1/exchanges", tag = "payments", operation_id = "create_exchange",
    request_body = NewExchange, responses((status = 200, description = "The exchange.", body = Exchange)))]
pub(super) async fn create(command: Command<NewExchange>) -> Result<Response> {
    let plan = |manager: &Manager, rights, request: NewExchange| {
        let (legs, customers) = legs(manager, rights, &request)?;
        let Plan { operations, assessment } =
            transfers(request.label(), legs.clone(), customers.clone()).into();
        // The refusal of an invalid transfer names the field of the request.
        manager.body(operations, None, 0)?;
        let bundle = Operation::ProposeBundle {
            parties: customers.iter().copied().collect(),
            conditions: Vec::new(),
            legs: legs.into(),
            expires_ms: expires_ms(None)?,
        };
        Ok(Plan { operations: request.label().around(bundle, customers), assessment })
    };
    let render = |manager: &Manager, receipt: &Receipt| {
        let payments = <[_; 2]>::try_from(manager.payments_of(receipt)?);
        let [paid, received] = payments.map_err(|_| unexpected(receipt))?;
        Ok(Exchange { paid, received, label: Label::of(&receipt.body), transaction_id: receipt.id })
    };
    command.run(plan, render).await
}
