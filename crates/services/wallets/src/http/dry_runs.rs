//! Dry runs: the fee and the outcome that a request would have now.
//!
//! # Invariants
//! - A dry run signs, records and counts nothing.
//! - It is free and leaves no trace, so its answer depends only on what the client may read. It
//!   therefore needs the scope `read-all`, and skips the rules about wallets that the manager does
//!   not hold, although the manager itself could read them.

use super::command::Command;
use super::exchanges::{NewExchange, plan_transfers};
use super::fields::Decimal;
use super::holds::{NewHold, plan_hold};
use super::payments::{NewPayment, plan_payment};
use super::refunds::{NewRefund, plan_refund};
use super::splits::{NewSplit, plan_split};
use crate::batcher::lookup_in;
use crate::ledgers::payees;
use crate::manager::Manager;
use crate::parties::Party;
use crate::plan::Plan;
use crate::problem::{self, Result};
use axum::Json;
use kanjo_api::dry_run::{DryRunMovement, DryRunRequest};
use kanjo_api::schema;
use kanjo_client::ClientError;
use kanjo_types::ResultCode;
use serde::Serialize;
use utoipa::ToSchema;

/// The start of the paths of all dry runs.
pub(super) const PATH_PREFIX: &str = "/v1/dry-runs/";

/// Money that a request would pay or set aside.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Movement {
    /// The token's symbol.
    #[schema(examples("JPY"))]
    token: String,
    /// The symbol of the token of the payee's bank, if that is another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    payee_token: Option<String>,
    /// The amount, without the fee.
    amount: Decimal,
    /// The fee that the payer pays on top.
    fee: Decimal,
    /// The payer.
    from: Party,
    /// The payee.
    to: Party,
}

/// What a request would do now. Nothing was signed, recorded or reserved.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct DryRun {
    /// `ok`, or the code with which its transaction would fail.
    #[schema(value_type = schema::ResultCode, example = "ok")]
    result: ResultCode,
    /// What the result means.
    message: String,
    /// Its movements. If it would fail, none is made, and the list ends with the one that failed.
    movements: Vec<Movement>,
    /// False if it pays a wallet that the manager does not hold, at another bank or on another
    /// ledger. A payee may then still be frozen, closed, not approved or at its balance limit, and
    /// a bank at its limit.
    is_complete: bool,
}

impl Manager {
    /// Tries a plan of `client`. An error is one that the request itself would get.
    pub(super) fn dry_run(&self, client: &str, plan: Plan) -> Result<DryRun> {
        let Plan { operations, assessment } = plan;
        let operations = self.body(operations, None, 0)?.operations;
        let limits = self.snapshot.settings.limits_of(client);
        if !limits.daily_max.is_empty() {
            self.service.totals.refresh(&self.snapshot).map_err(problem::of_sharing)?;
        }
        (self.service.custodian)
            .check(client, limits, &assessment, &lookup_in(&self.tokens_of(&assessment)?))
            .map_err(|error| problem::of_custody(error.into()))?;
        let payees = operations.iter().flat_map(payees).map(|wallet| self.party_of(wallet));
        let are_own = !payees.collect::<Result<Vec<_>>>()?.iter().any(Party::is_external);
        let request = DryRunRequest { author: self.user, operations };
        // No client may probe the limits and funds of the banks.
        let crosses_banks = |it: &kanjo_api::dry_run::DryRun| {
            it.movements.iter().any(|it| it.payee_token.is_some())
        };
        let node = self.node()?;
        let complete = are_own.then(|| node.dry_run(&request));
        let complete = complete.filter(|it| !it.as_ref().is_ok_and(crosses_banks));
        let is_complete = complete.is_some() && !self.crosses(&request.operations)?;
        let tried = complete.unwrap_or_else(|| node.restricted_dry_run(&request));
        let tried = tried.map_err(|error| match error {
            // The field would be one of the transaction, not of the request.
            ClientError::Refused { status: 422, body } => {
                kanjo_api::ErrorBody { field: None, ..body }.into()
            }
            error => problem::of_query(error),
        })?;
        let mut movements = Vec::new();
        for DryRunMovement { token, payee_token, from, to, amount, fee, .. } in tried.movements {
            let (token, Some((from, to))) = (self.token_of(token)?, from.zip(to)) else { continue };
            movements.push(Movement {
                amount: Decimal::new(amount, token.decimals),
                fee: Decimal::new(fee, token.decimals),
                token: token.symbol,
                payee_token: self.symbol_of(payee_token)?,
                from: self.party_of(from)?,
                to: self.party_of(to)?,
            });
        }
        Ok(DryRun { result: tried.result, message: tried.message, movements, is_complete })
    }
}

/// Returns the fee and the outcome that a payment would have now.
#[utoipa::path(post, path = "/v1/dry-runs/payments", tag = "dry runs", operation_id = "dry_run_payment",
    request_body = NewPayment, responses((status = 200, description = "What it would do.", body = DryRun)))]
pub(super) async fn payment(command: Command<NewPayment>) -> Result<Json<DryRun>> {
    command.dry_run(plan_payment).await
}

/// Returns the fee and the outcome that a split would have now.
#[utoipa::path(post, path = "/v1/dry-runs/splits", tag = "dry runs", operation_id = "dry_run_split",
    request_body = NewSplit, responses((status = 200, description = "What it would do.", body = DryRun)))]
pub(super) async fn split(command: Command<NewSplit>) -> Result<Json<DryRun>> {
    command.dry_run(plan_split).await
}

/// Returns the fee and the outcome that a hold would have now.
#[utoipa::path(post, path = "/v1/dry-runs/holds", tag = "dry runs", operation_id = "dry_run_hold",
    request_body = NewHold, responses((status = 200, description = "What it would do.", body = DryRun)))]
pub(super) async fn hold(command: Command<NewHold>) -> Result<Json<DryRun>> {
    command.dry_run(plan_hold).await
}

/// Returns the fee and the outcome that a refund would have now.
#[utoipa::path(post, path = "/v1/dry-runs/refunds", tag = "dry runs", operation_id = "dry_run_refund",
    request_body = NewRefund, responses((status = 200, description = "What it would do.", body = DryRun)))]
pub(super) async fn refund(command: Command<NewRefund>) -> Result<Json<DryRun>> {
    command.dry_run(plan_refund).await
}

/// Returns the fee and the outcome that an exchange would have now.
#[utoipa::path(post, path = "/v1/dry-runs/exchanges", tag = "dry runs", operation_id = "dry_run_exchange",
    request_body = NewExchange, responses((status = 200, description = "What it would do.", body = DryRun)))]
pub(super) async fn exchange(command: Command<NewExchange>) -> Result<Json<DryRun>> {
    command.dry_run(plan_transfers).await
}
