//! Freezes and chargebacks: administrative actions that the manager's user orders as one holder of
//! a token's role. If the role needs further officers, the action is a proposal until they approve.
//!
//! # Invariants
//! - The manager only ever proposes. It approves nothing, so it is never the second officer.
//! - It acts only on its own customers, and on payments that they or the treasury made or received.

use super::Api;
use super::command::{Command, RequestBody};
use super::fields::{Decimal, expires_ms};
use crate::idempotency::Receipt;
use crate::manager::Manager;
use crate::parties::{Address, Party};
use crate::problem::{self, Result};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use kanjo_api::{TokenRef, schema};
use kanjo_http::extract::Path;
use kanjo_types::money::{
    ActionRequest, AdminAction, Direction, FreezeTarget, PaymentPart, Reason,
};
use kanjo_types::record::auxiliary::{ActionRecord, ActionStatus};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{ActionId, Operation, PaymentId, ResultCode, TokenId, UserId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::ToSchema;

/// Why an action is taken. The ledger keeps it for ever, so it must not contain personal data.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Justification {
    /// A code of 1 to 16 capital letters, digits and `_`.
    #[schema(pattern = "^[A-Z0-9_]{1,16}$", examples("FRAUD"))]
    reason: String,
    /// A case number or similar, of at most 64 bytes.
    #[serde(default)]
    #[schema(max_length = 64)]
    reference: String,
}

/// A freeze to impose.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewFreeze {
    /// The customer's id or external id.
    #[schema(examples("alice"))]
    customer: String,
    /// The token.
    token: TokenRef,
    /// The payments to block; by default both directions.
    #[schema(value_type = Option<schema::Direction>)]
    direction: Option<Direction>,
    /// The last time at which it applies, in milliseconds since 1970-01-01 UTC; by default until it
    /// is lifted.
    until_ms: Option<u64>,
    /// A code of 1 to 16 capital letters, digits and `_`.
    #[schema(pattern = "^[A-Z0-9_]{1,16}$", examples("FRAUD"))]
    reason: String,
    /// A case number or similar, of at most 64 bytes. It must not contain personal data.
    #[serde(default)]
    #[schema(max_length = 64)]
    reference: String,
}

/// A payment to take back from its payee. Its fee is not returned.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewChargeback {
    /// The payment.
    #[schema(value_type = schema::PaymentId)]
    payment: PaymentId,
    /// The amount; by default all that has not gone back when it is executed.
    amount: Option<Decimal>,
    /// A code of 1 to 16 capital letters, digits and `_`.
    #[schema(pattern = "^[A-Z0-9_]{1,16}$", examples("FRAUD"))]
    reason: String,
    /// A case number or similar, of at most 64 bytes. It must not contain personal data.
    #[serde(default)]
    #[schema(max_length = 64)]
    reference: String,
}

impl RequestBody for Justification {}
impl RequestBody for NewFreeze {}
impl RequestBody for NewChargeback {}

/// What an action does.
#[derive(Debug, Clone, Copy, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum ActionKind {
    /// It imposes a freeze.
    Freeze,
    /// It lifts a freeze.
    Unfreeze,
    /// It reverses a payment.
    Chargeback,
}

/// How far an action has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum ActionState {
    /// It has no effect yet: further officers must approve it.
    Proposed,
    /// It has been executed.
    Done,
    /// An officer has rejected it.
    Rejected,
    /// Too few officers approved it in time.
    Expired,
}

/// A freeze, its lifting, or a chargeback.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Action {
    /// The id, by which officers approve it, and by which a freeze is lifted.
    #[schema(value_type = schema::ActionId)]
    id: ActionId,
    /// What it does.
    kind: ActionKind,
    /// How far it has come.
    status: ActionState,
    /// The token's symbol.
    #[schema(examples("JPY"))]
    token: String,
    /// The customer, unless it is a chargeback.
    customer: Option<Party>,
    /// The payment of a chargeback.
    #[schema(value_type = Option<schema::PaymentId>)]
    payment: Option<PaymentId>,
    /// The amount of a chargeback, if one was named.
    amount: Option<Decimal>,
    /// The code of its reason.
    #[schema(examples("FRAUD"))]
    reason: String,
    /// Its case number, or empty.
    reference: String,
    /// The users who have approved it, beginning with the one who proposed it.
    #[schema(value_type = Vec<schema::UserId>)]
    approved_by: Vec<UserId>,
    /// The last time at which it can be approved, in milliseconds since 1970-01-01 UTC.
    expires_ms: u64,
    /// The ledger on which officers approve it, if the manager serves several.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("west"))]
    ledger: Option<String>,
}

fn as_action(row: Record) -> Option<Box<ActionRecord>> {
    if let Record::Action(it) = row { Some(it) } else { None }
}

impl Manager {
    /// Returns the customer that a freeze is on, if it is on one.
    fn frozen_customer(&self, target: FreezeTarget) -> Result<Option<Party>> {
        let party = match target {
            FreezeTarget::User(user) => self.find(Address::Customer(user))?,
            FreezeTarget::Wallet(wallet) => self.find(Address::Wallet(wallet))?,
            FreezeTarget::Token => None,
        };
        Ok(party.filter(|it| it.customer.is_some()))
    }

    /// Describes a freeze of a customer, its lifting, or a chargeback that the manager has ordered.
    fn action(&self, record: ActionRecord) -> Result<Option<Action>> {
        let (kind, token, customer, part) = match &record.action {
            AdminAction::Freeze { token, target, .. } => {
                (ActionKind::Freeze, token, self.frozen_customer(*target)?, None)
            }
            AdminAction::Unfreeze { token, target, .. } => {
                (ActionKind::Unfreeze, token, self.frozen_customer(*target)?, None)
            }
            AdminAction::Reverse { token, payments, .. } if record.maker == self.user => {
                (ActionKind::Chargeback, token, None, payments.first().copied())
            }
            _ => return Ok(None),
        };
        // The reasons of other officers are not the application's to read.
        let is_own = record.maker == self.user && (customer.is_some() || part.is_some());
        let token = self.token_of(*token)?;
        let mut payment = part.map(|it| it.payment);
        if let Some(credit) = payment.filter(|_| self.has_several_ledgers()) {
            payment = self.movement(credit)?.map(|it| it.id).or(payment);
        }
        Ok(is_own.then(|| Action {
            id: record.id,
            kind,
            status: match record.status {
                ActionStatus::Proposed | ActionStatus::Waiting(_) => ActionState::Proposed,
                ActionStatus::Done => ActionState::Done,
                ActionStatus::Rejected => ActionState::Rejected,
                ActionStatus::Expired => ActionState::Expired,
            },
            customer,
            payment,
            amount: part.and_then(|it| it.amount).map(|it| Decimal::new(it, token.decimals)),
            token: token.symbol,
            reason: record.reason.code,
            reference: record.reason.reference,
            approved_by: record.approved_by,
            expires_ms: record.expires_ms,
            ledger: self.ledger_name(),
        }))
    }

    /// Describes the action that a transaction ordered. A proposal has the status 202.
    fn action_of(&self, receipt: &Receipt) -> Result<(StatusCode, Json<Action>)> {
        let action = self.action(*self.row_written(receipt, as_action)?)?;
        let action = action.ok_or_else(|| super::unexpected(receipt))?;
        let is_done = action.status == ActionState::Done;
        Ok((if is_done { StatusCode::OK } else { StatusCode::ACCEPTED }, Json(action)))
    }

    /// Returns the operation that orders an action in `token`. `field` has named the token.
    fn action_order(
        &self,
        (token, field): (TokenId, &str),
        action: AdminAction,
        reason: Reason,
    ) -> Result<Vec<Operation>> {
        let view = self.node()?.token(token).map_err(problem::of_query)?;
        let role = view.authorities.iter().find(|it| it.role == action.role());
        let Some(role) = role.filter(|it| it.holders.contains(&self.user)) else {
            let (role, symbol) = (action.role().name(), self.token_of(token)?.symbol);
            let detail = format!(
                "The manager's user {} is no {role} of {symbol}. A governor can add it to the \
                 holders: kanjo token role set {symbol} {role}=…",
                self.user
            );
            return Err(problem::invalid(ResultCode::NotHolder.code(), &detail, field));
        };
        // The ledger accepts the proofs of payments only with the approval that executes.
        let evidence = match role.threshold {
            ..=1 => self.node()?.evidence_for(&action).map_err(problem::of_query)?,
            _ => Vec::new(),
        };
        let request = Box::new(ActionRequest { action, reason, expires_ms: expires_ms(None)? });
        Ok(vec![Operation::Action { request, evidence }])
    }
}

/// Freezes a customer's money in one token. The manager's user must be a freezer of the token.
#[utoipa::path(post, path = "/v1/freezes", tag = "actions", operation_id = "create_freeze",
    request_body = NewFreeze,
    responses((status = 200, description = "The freeze is in force.", body = Action),
        (status = 202, description = "It waits for further officers.", body = Action)))]
pub(super) async fn freeze(command: Command<NewFreeze>) -> Result<Response> {
    let plan = |manager: &Manager, _, request: NewFreeze| {
        let NewFreeze { customer, token, direction, until_ms, reason: code, reference } = request;
        let target = FreezeTarget::User(manager.customer(&customer, "customer")?.0);
        let (token, direction) = (manager.token(&token)?.id, direction.unwrap_or(Direction::Both));
        let action = AdminAction::Freeze { token, target, direction, until_ms };
        manager.action_order((token, "token"), action, Reason { code, reference })
    };
    command.respond(plan, Manager::action_of).await
}

/// Lifts a freeze that the manager has ordered. Other freezes of the customer stay in force.
#[utoipa::path(post, path = "/v1/freezes/{id}/lift", tag = "actions", operation_id = "lift_freeze",
    params(("id" = schema::ActionId, Path, description = "The action that imposed the freeze.")),
    request_body = Justification,
    responses((status = 200, description = "The freeze is lifted.", body = Action),
        (status = 202, description = "That waits for further officers.", body = Action)))]
pub(super) async fn lift(
    Path(freeze): Path<ActionId>,
    command: Command<Justification>,
) -> Result<Response> {
    let plan = move |manager: &Manager, _, Justification { reason: code, reference }| {
        let unknown = || problem::unknown_value("action", "id", &freeze.to_string());
        // Another officer's freeze, such as one that a court has ordered, is that officer's to
        // lift.
        let row = manager.prover()?.record(Table::Actions, RowKey::item(freeze.0));
        let record = row.map_err(problem::of_proof)?.and_then(as_action);
        let own = record.filter(|it| it.maker == manager.user).map(|it| it.action);
        let Some(AdminAction::Freeze { token, target, .. }) = own else { return Err(unknown()) };
        manager.frozen_customer(target)?.ok_or_else(unknown)?;
        // The ledger would find this out only when the last officer approves.
        let row = manager.prover()?.record(Table::Freezes, RowKey::freeze(token, target));
        let row = row.map_err(problem::of_proof)?;
        if !matches!(row, Some(Record::Freeze(it)) if it.freezes.iter().any(|it| it.action == freeze))
        {
            let detail = format!("The freeze {freeze} has been lifted, or was never approved.");
            return Err(problem::invalid(ResultCode::NotFrozen.code(), &detail, "id"));
        }
        let action = AdminAction::Unfreeze { token, target, freeze };
        manager.action_order((token, "id"), action, Reason { code, reference })
    };
    command.respond(plan, Manager::action_of).await
}

/// Reverses a payment without its payee's consent, within the token's window. The manager's user
/// must be a reverser of the token.
#[utoipa::path(post, path = "/v1/chargebacks", tag = "actions", operation_id = "create_chargeback",
    request_body = NewChargeback,
    responses((status = 200, description = "The payment is reversed.", body = Action),
        (status = 202, description = "That waits for further officers.", body = Action)))]
pub(super) async fn chargeback(command: Command<NewChargeback>) -> Result<Response> {
    let plan = |manager: &Manager, _, request: NewChargeback| {
        let NewChargeback { payment, amount, reason: code, reference } = request;
        let unknown = || problem::unknown_value("payment", "payment", &payment.to_string());
        manager.current_payment(payment)?.ok_or_else(unknown)?;
        let paid = manager.paid(payment, "payment")?;
        let paid =
            paid.ok_or_else(|| problem::certain_failure(ResultCode::NotReversible, "payment"))?;
        let token = manager.token_of(paid.token)?;
        let amount = amount.map(|it| it.units(&token)).transpose()?;
        if amount.is_some_and(|amount| amount > paid.amount) {
            return Err(problem::certain_failure(ResultCode::ReversalExceedsPayment, "amount"));
        }
        let action = AdminAction::Reverse {
            token: token.id,
            payments: vec![PaymentPart { payment: paid.id, amount }],
            trail: Vec::new(),
            value_date: None,
            overdraw: Vec::new(),
        };
        manager.action_order((token.id, "payment"), action, Reason { code, reference })
    };
    command.respond(plan, Manager::action_of).await
}

/// Returns a freeze, a lifting or a chargeback that the manager has ordered, with its status.
#[utoipa::path(get, path = "/v1/actions/{id}", tag = "actions", operation_id = "get_action",
    params(("id" = schema::ActionId, Path, description = "The action's id.")),
    responses((status = 200, description = "The action.", body = Action)))]
pub(super) async fn get(
    State(api): State<Arc<Api>>,
    Path(id): Path<ActionId>,
) -> Result<Json<Action>> {
    api.routed(move |manager| {
        let row = problem::optional(manager.node()?.record(Table::Actions, RowKey::item(id.0)))?;
        let record = row.and_then(|it| as_action(it.record));
        let action = record.map_or(Ok(None), |record| manager.action(*record))?;
        action.map(Json).ok_or_else(|| problem::unknown_value("action", "id", &id.to_string()))
    })
    .await
}
