//! Holds: reserve money now, and capture or release it later. The manager is the agent of the holds
//! that it places, so nobody else can settle them.
//!
//! # Invariants
//! - The manager shows, captures and releases the same holds: those of [`Manager::own_hold`].

use super::command::{Command, Rights};
use super::fields::{Decimal, Label, NoFields, labelled_request};
use super::payments::Payment;
use super::{Api, unexpected};
use crate::idempotency::Receipt;
use crate::manager::Manager;
use crate::parties::{Party, PartyKind};
use crate::problem::{self, Result};
use axum::Json;
use axum::extract::State;
use axum::response::Response;
use kanjo_api::{TokenRef, schema};
use kanjo_client::{Page, now_ms};
use kanjo_http::ApiError;
use kanjo_http::extract::{Path, Query};
use kanjo_types::record::auxiliary::{PendingRecord, PendingStatus};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Operation, PendingId, TransactionBody, TransactionId, UserId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::{IntoParams, ToSchema};

/// The default and the maximum lifetime of a hold, in seconds: a week and a year.
const EXPIRES_IN_DEFAULT_S: u32 = 7 * 86_400;
const EXPIRES_IN_MAX_S: u32 = 365 * 86_400;

labelled_request! {
    /// A hold to place.
    struct NewHold {
        /// The payer: a customer's id or external id, or `treasury` (scope `fund`).
        #[schema(examples("alice"))]
        from: String,
        /// The payee: a customer, `treasury`, or the id of any other wallet (scope `fund`).
        #[schema(examples("treasury"))]
        to: String,
        /// The token.
        token: TokenRef,
        /// The most that can be captured.
        amount: Decimal,
        /// Seconds after which the ledger releases the money by itself; a week by default.
        #[schema(minimum = 1, maximum = 31_536_000, examples(3600))]
        expires_in_s: Option<u32>,
        /// A reference of at most 64 bytes, which both sides see.
        #[serde(default)]
        #[schema(max_length = 64)]
        reference: String,
    }
}

labelled_request! {
    /// The capture of a hold. Its label is that of the payment, not that of the hold.
    struct Capture {
        /// The amount to pay; by default all of the hold. The rest returns to the payer.
        amount: Option<Decimal>,
    }
}

/// The state of a hold.
#[derive(Debug, Clone, Copy, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum HoldStatus {
    /// The money is reserved.
    Open,
    /// All or part of it was paid, and the rest was released.
    Captured,
    /// It was released on request.
    Released,
    /// It was released because the hold expired.
    Expired,
}

/// Money that is held for a payment.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Hold {
    /// The hold's id.
    #[schema(value_type = schema::PendingId)]
    id: PendingId,
    /// Its state.
    status: HoldStatus,
    /// The token's symbol.
    #[schema(examples("JPY"))]
    token: String,
    /// The most that can be captured.
    amount: Decimal,
    /// The amount that was captured, if any.
    captured: Option<Decimal>,
    /// The payer.
    from: Party,
    /// The payee.
    to: Party,
    /// The last time at which it can be captured, in milliseconds since 1970-01-01 UTC.
    expires_ms: u64,
    /// The reference, or empty.
    reference: String,
    #[serde(flatten)]
    label: Label,
    /// The transaction that placed it.
    #[schema(value_type = schema::TransactionId)]
    transaction_id: TransactionId,
}

/// The holds that a search found: at most one.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct HoldList {
    /// The holds.
    holds: Vec<Hold>,
}

/// The path of a hold.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct HoldPath {
    /// The hold's id.
    #[param(value_type = schema::PendingId)]
    id: PendingId,
}

/// The parameters of a search.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct HoldQuery {
    /// The external id that the hold was given.
    #[param(example = "order-1042")]
    external_id: String,
}

/// A hold that the manager may settle.
struct OwnHold {
    record: PendingRecord,
    from: Party,
    to: Party,
    /// The customer who is its agent, unless the manager is.
    agent: Option<UserId>,
}

impl Manager {
    /// Returns the hold in `record` if it concerns one of the manager's wallets, and its agent is
    /// the manager or the customer that it pays. Linked holds are settled together, which this API
    /// cannot show, so they are left out.
    fn own_hold(&self, record: Option<Record>) -> Result<Option<OwnHold>> {
        let Some(Record::Pending(record)) = record else { return Ok(None) };
        let (from, to) = (self.party_of(record.from)?, self.party_of(record.to)?);
        let payee = if to.kind == PartyKind::Treasury { Some(self.user) } else { to.customer };
        let Some(agent) = record.agent.or(payee) else { return Ok(None) };
        let is_own = (agent == self.user || Some(agent) == payee)
            && (from.kind != PartyKind::External || payee.is_some())
            && (record.chain == record.id && record.members.is_empty());
        let agent = (agent != self.user).then_some(agent);
        Ok(is_own.then_some(OwnHold { record: *record, from, to, agent }))
    }

    /// Returns one of the manager's holds from its proven record.
    fn hold(&self, id: PendingId) -> Result<OwnHold> {
        let record = self.prover.record(Table::PendingPayments, RowKey::item(id.0));
        self.own_hold(record.map_err(problem::of_proof)?)?
            .ok_or_else(|| problem::unknown("hold", "id"))
    }

    /// Returns the customer who pays a hold, if it may have to sign the capture too: replacing a
    /// stolen key disputes all holds. The thief may have placed this one, so the money leaves the
    /// manager's wallets only for a client that could also pay it out.
    fn disputing_payer(&self, hold: &OwnHold, rights: Rights) -> Result<Option<UserId>> {
        let may_sign = hold.to.kind != PartyKind::External || rights.require_fund("id").is_ok();
        let Some(payer) = hold.from.customer.filter(|_| may_sign) else { return Ok(None) };
        // During a rotation, the revocation can come just before the capture.
        let revocation =
            || problem::optional(self.client.record(Table::Revocations, RowKey::user(payer)));
        if !self.snapshot()?.settings.is_rotating() && revocation()?.is_none() {
            return Ok(None);
        }
        // A suspended user cannot sign, but its undisputed holds can be captured.
        let suspension = self.client.user(payer).map_err(problem::of_query)?.suspension;
        Ok(suspension.is_none().then_some(payer))
    }

    /// Describes the hold that the transaction `transaction_id` placed, as it was then.
    fn placed(
        &self,
        transaction_id: TransactionId,
        body: &TransactionBody,
    ) -> Result<Option<Hold>> {
        let reserve = (0..).zip(&body.operations).find(|(_, it)| it.can_be_labelled());
        let Some((
            index,
            Operation::Reserve { token, from, to, amount, expires_ms, reference, .. },
        )) = reserve
        else {
            return Ok(None);
        };
        let token = self.token_of(*token)?;
        Ok(Some(Hold {
            id: PendingId::derive(transaction_id, index, 0),
            status: HoldStatus::Open,
            amount: Decimal::new(*amount, token.decimals),
            token: token.symbol,
            captured: None,
            from: self.party_of(*from)?,
            to: self.party_of(*to)?,
            expires_ms: *expires_ms,
            reference: reference.clone(),
            label: Label::of(body),
            transaction_id,
        }))
    }

    /// Describes one of the manager's holds as it is now.
    fn current(&self, id: PendingId) -> Result<Option<Hold>> {
        // A hold has at most two versions: open and settled.
        let history =
            self.client.record_history(Table::PendingPayments, RowKey::item(id.0), Page::default());
        let versions = problem::optional(history)?.map(|page| page.versions).unwrap_or_default();
        let latest = self.own_hold(versions.first().map(|version| version.record.clone()))?;
        let Some((latest, first)) = latest.zip(versions.last()) else { return Ok(None) };
        let (OwnHold { record, from, to, .. }, transaction_id) = (latest, first.transaction_id);
        let body =
            self.client.transaction(transaction_id).map_err(problem::of_query)?.transaction.body;
        // Another author's label is that author's business.
        let placed =
            if body.author == self.user { self.placed(transaction_id, &body)? } else { None };
        let token = self.token_of(record.token)?;
        let (status, captured) = match record.status {
            PendingStatus::Open => (HoldStatus::Open, None),
            PendingStatus::Posted(amount) => {
                (HoldStatus::Captured, Some(Decimal::new(amount, token.decimals)))
            }
            PendingStatus::Voided => (HoldStatus::Released, None),
            PendingStatus::Expired => (HoldStatus::Expired, None),
        };
        Ok(Some(Hold {
            id,
            status,
            amount: Decimal::new(record.amount, token.decimals),
            token: token.symbol,
            captured,
            from,
            to,
            expires_ms: record.expires_ms,
            reference: record.reference,
            label: placed.filter(|hold| hold.id == id).map(|hold| hold.label).unwrap_or_default(),
            transaction_id,
        }))
    }
}

/// Holds money in the payer's wallet.
#[utoipa::path(post, path = "/v1/holds", tag = "holds", operation_id = "create_hold",
    request_body = NewHold, responses((status = 200, description = "The hold.", body = Hold)))]
pub(super) async fn place(command: Command<NewHold>) -> Result<Response> {
    let plan = |manager: &Manager, rights, request: NewHold| {
        let expires_in_s = request.expires_in_s.unwrap_or(EXPIRES_IN_DEFAULT_S);
        if !(1..=EXPIRES_IN_MAX_S).contains(&expires_in_s) {
            let detail = format!("A hold lasts from 1 to {EXPIRES_IN_MAX_S} seconds.");
            return Err(ApiError::bad_request(detail, "expires_in_s"));
        }
        let (payer, payee) = manager.sides(rights, &request.from, &request.to)?;
        let (token, label) = (manager.token(&request.token)?, request.label());
        let reserve = Operation::Reserve {
            token: token.id,
            from: payer.wallet,
            to: payee.wallet,
            amount: request.amount.units(&token)?,
            expires_ms: now_ms().saturating_add(u64::from(expires_in_s) * 1_000),
            agent: Some(manager.user),
            linked: false,
            reference: request.reference,
        };
        Ok(label.around(reserve, payer.customer))
    };
    let render = |manager: &Manager, receipt: &Receipt| {
        manager.placed(receipt.id, &receipt.body)?.ok_or_else(|| unexpected(receipt))
    };
    command.run(plan, render).await
}

/// Pays all or part of a hold, and releases the rest. A hold can be captured once.
#[utoipa::path(post, path = "/v1/holds/{id}/capture", tag = "holds", operation_id = "capture_hold",
    params(HoldPath), request_body = Option<Capture>,
    responses((status = 200, description = "The payment, which can be refunded.", body = Payment)))]
pub(super) async fn capture(
    Path(path): Path<HoldPath>,
    command: Command<Capture>,
) -> Result<Response> {
    let plan = move |manager: &Manager, rights, request: Capture| {
        let hold = manager.hold(path.id)?;
        let token = manager.token_of(hold.record.token)?;
        let amount = request.amount.as_ref().map(|amount| amount.units(&token)).transpose()?;
        let signers = hold.agent.into_iter().chain(manager.disputing_payer(&hold, rights)?);
        Ok(request.label().around(Operation::Post { pending: path.id, amount }, signers))
    };
    command.run(plan, Manager::payment_of).await
}

/// Returns all of a hold to the payer.
#[utoipa::path(post, path = "/v1/holds/{id}/release", tag = "holds", operation_id = "release_hold",
    params(HoldPath), responses((status = 200, description = "The hold.", body = Hold)))]
pub(super) async fn release(
    Path(path): Path<HoldPath>,
    command: Command<NoFields>,
) -> Result<Response> {
    let plan = move |manager: &Manager, _, _| {
        let agent = manager.hold(path.id)?.agent;
        Ok(Label::default().around(Operation::Void { pending: path.id }, agent))
    };
    // A released hold never changes again.
    let render = |manager: &Manager, receipt: &Receipt| match receipt.body.operations.last() {
        Some(Operation::Void { pending }) => {
            let hold = manager.current(*pending)?.ok_or_else(|| unexpected(receipt))?;
            Ok(Hold { status: HoldStatus::Released, ..hold })
        }
        _ => Err(unexpected(receipt)),
    };
    command.run(plan, render).await
}

/// Returns a hold.
#[utoipa::path(get, path = "/v1/holds/{id}", tag = "holds", operation_id = "get_hold",
    params(HoldPath), responses((status = 200, description = "The hold.", body = Hold)))]
pub(super) async fn get(
    State(api): State<Arc<Api>>,
    Path(path): Path<HoldPath>,
) -> Result<Json<Hold>> {
    let hold = api.blocking(move |manager| manager.current(path.id)).await?;
    hold.map(Json).ok_or_else(|| problem::unknown("hold", "id"))
}

/// Finds the hold with an external id.
#[utoipa::path(get, path = "/v1/holds", tag = "holds", operation_id = "find_holds",
    params(HoldQuery), responses((status = 200, description = "The hold, if any.", body = HoldList)))]
pub(super) async fn find(
    State(api): State<Arc<Api>>,
    Query(query): Query<HoldQuery>,
) -> Result<Json<HoldList>> {
    api.blocking(move |manager| {
        let operation = manager.labelled_operation(&query.external_id)?;
        let id = operation.map(|(transaction, index)| PendingId::derive(transaction, index, 0));
        let hold = id.map(|id| manager.current(id)).transpose()?.flatten();
        Ok(Json(HoldList { holds: hold.into_iter().collect() }))
    })
    .await
}
