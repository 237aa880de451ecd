//! Holds: reserve money now, and capture or release it later. The manager is the agent of the holds
//! that it places, so nobody else can settle them.
//!
//! # Invariants
//! - The manager shows, captures and releases the same holds: those of [`Manager::own_hold`].

use super::command::{Command, Rights};
use super::fields::{Decimal, Label, NoFields, labelled_request};
use super::lists::{ListParameters, Step, timeline};
use super::payments::Payment;
use super::{Api, unexpected};
use crate::idempotency::Receipt;
use crate::manager::Manager;
use crate::parties::{Party, PartyKind};
use crate::problem::{self, Result};
use axum::Json;
use axum::extract::State;
use axum::response::Response;
use kanjo_api::payments::{HoldView, PaymentStatus};
use kanjo_api::{TokenRef, schema};
use kanjo_client::now_ms;
use kanjo_http::ApiError;
use kanjo_http::extract::{Path, Query};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{
    Operation, PaymentId, PendingId, TokenId, TransactionBody, TransactionId, UserId, WalletId,
};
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
    /// The capture of a hold. The payment has the hold's label, except for the fields given here.
    struct Capture {
        /// The amount to pay; by default all of the hold. The rest returns to the payer.
        amount: Option<Decimal>,
    }
}

/// Money that is held for a payment.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Hold {
    /// The hold's id.
    #[schema(value_type = schema::PendingId)]
    id: PendingId,
    /// Its status. After a capture, it is that of the captured money.
    status: PaymentStatus,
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
    /// The transaction that placed it; null if the ledger has pruned its block.
    #[schema(value_type = Option<schema::TransactionId>)]
    transaction_id: Option<TransactionId>,
}

/// A hold with what has become of it.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct HoldDetails {
    #[serde(flatten)]
    hold: Hold,
    /// The time of its creation, in milliseconds since 1970-01-01 UTC.
    created_ms: u64,
    /// The part of the captured amount that was refunded.
    refunded: Decimal,
    /// The part of the captured amount that was reversed.
    reversed: Decimal,
    /// Its captures, which can be refunded.
    #[schema(value_type = Vec<schema::PaymentId>)]
    payments: Vec<PaymentId>,
    /// What has happened to it, oldest first.
    timeline: Vec<Step>,
    /// False if blocks that the ledger has pruned may hold its label, captures or further steps.
    is_complete: bool,
}

/// A page of holds, newest first.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct HoldList {
    /// The holds. A page can be short or empty although more follow.
    holds: Vec<HoldDetails>,
    /// Pass as `cursor`, with the same other parameters, to get the next page; null on the last.
    next_cursor: Option<String>,
}

/// The path of a hold.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct HoldPath {
    /// The hold's id.
    #[param(value_type = schema::PendingId)]
    id: PendingId,
}

/// A hold that the manager may settle.
struct OwnHold {
    token: TokenId,
    from: Party,
    to: Party,
    /// The customer who is its agent, unless the manager is.
    agent: Option<UserId>,
}

impl Manager {
    /// Returns a hold if it concerns one of the manager's wallets, and its agent is the manager or
    /// the customer that it pays. Linked holds are settled together, which this API cannot show, so
    /// they are left out.
    fn own_hold(
        &self,
        (token, from, to): (TokenId, WalletId, WalletId),
        agent: Option<UserId>,
        is_linked: bool,
    ) -> Result<Option<OwnHold>> {
        let (from, to) = (self.party_of(from)?, self.party_of(to)?);
        let payee = if to.kind == PartyKind::Treasury { Some(self.user) } else { to.customer };
        let Some(agent) = agent.or(payee) else { return Ok(None) };
        let is_own = (agent == self.user || Some(agent) == payee)
            && (from.kind != PartyKind::External || payee.is_some())
            && !is_linked;
        let agent = (agent != self.user).then_some(agent);
        Ok(is_own.then_some(OwnHold { token, from, to, agent }))
    }

    /// Returns one of the manager's holds from its proven record.
    fn hold(&self, id: PendingId) -> Result<OwnHold> {
        let unknown = || problem::unknown("hold", "id");
        let record = self.prover.record(Table::PendingPayments, RowKey::item(id.0));
        let Some(Record::Pending(it)) = record.map_err(problem::of_proof)? else {
            return Err(unknown());
        };
        let is_linked = it.chain != it.id || !it.members.is_empty();
        self.own_hold((it.token, it.from, it.to), it.agent, is_linked)?.ok_or_else(unknown)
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
            status: PaymentStatus::Held,
            amount: Decimal::new(*amount, token.decimals),
            token: token.symbol,
            captured: None,
            from: self.party_of(*from)?,
            to: self.party_of(*to)?,
            expires_ms: *expires_ms,
            reference: reference.clone(),
            label: Label::of(body),
            transaction_id: Some(transaction_id),
        }))
    }

    /// Describes a node's view of a hold, if it is one of the manager's.
    fn hold_details(&self, view: HoldView) -> Result<Option<HoldDetails>> {
        let own = self.own_hold((view.token, view.from, view.to), view.agent, view.is_linked)?;
        let Some(OwnHold { from, to, .. }) = own else { return Ok(None) };
        let decimal = |amount| Decimal::new(amount, view.decimals);
        let hold = Hold {
            id: view.id,
            status: view.status,
            token: view.symbol,
            amount: decimal(view.amount),
            captured: (view.captured.0 > 0).then(|| decimal(view.captured)),
            from,
            to,
            expires_ms: view.expires_ms,
            reference: view.reference,
            label: self.own_label(view.label),
            transaction_id: view.transaction_id,
        };
        Ok(Some(HoldDetails {
            hold,
            created_ms: view.created_ms,
            refunded: decimal(view.refunded),
            reversed: decimal(view.reversed),
            payments: view.payments,
            timeline: timeline(view.timeline, view.decimals),
            is_complete: view.is_complete,
        }))
    }

    /// Describes one of the manager's holds as it is now.
    fn current(&self, id: PendingId) -> Result<Option<HoldDetails>> {
        problem::optional(self.client.hold(id))?.map_or(Ok(None), |view| self.hold_details(view))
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
            tolerance: kanjo_types::Amount::ZERO,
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
        let token = manager.token_of(hold.token)?;
        let amount = request.amount.as_ref().map(|amount| amount.units(&token)).transpose()?;
        let signers = hold.agent.into_iter().chain(manager.disputing_payer(&hold, rights)?);
        Ok(request
            .label()
            .around(Operation::Post { pending: path.id, amount, keep_rest: false }, signers))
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
            let hold = manager.current(*pending)?.ok_or_else(|| unexpected(receipt))?.hold;
            Ok(Hold { status: PaymentStatus::Released, ..hold })
        }
        _ => Err(unexpected(receipt)),
    };
    command.run(plan, render).await
}

/// Returns a hold with its status and timeline.
#[utoipa::path(get, path = "/v1/holds/{id}", tag = "holds", operation_id = "get_hold",
    params(HoldPath), responses((status = 200, description = "The hold.", body = HoldDetails)))]
pub(super) async fn get(
    State(api): State<Arc<Api>>,
    Path(path): Path<HoldPath>,
) -> Result<Json<HoldDetails>> {
    let hold = api.blocking(move |manager| manager.current(path.id)).await?;
    hold.map(Json).ok_or_else(|| problem::unknown("hold", "id"))
}

/// Lists holds, newest first. A page may be short or empty; continue with its `next_cursor`.
#[utoipa::path(get, path = "/v1/holds", tag = "holds", operation_id = "find_holds",
    params(ListParameters), responses((status = 200, description = "A page of holds.", body = HoldList), (status = 422)))]
pub(super) async fn find(
    State(api): State<Arc<Api>>,
    Query(parameters): Query<ListParameters>,
) -> Result<Json<HoldList>> {
    api.blocking(move |manager| {
        let page =
            manager.client.holds(&manager.list_query(parameters)?).map_err(problem::of_query)?;
        let mut holds = Vec::new();
        for view in page.holds {
            holds.extend(manager.hold_details(view)?);
        }
        Ok(Json(HoldList { holds, next_cursor: page.next_cursor }))
    })
    .await
}
