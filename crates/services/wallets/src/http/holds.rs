//! Holds: reserve money now, and change, capture or release it later. The manager is the agent of
//! the holds that it places, so nobody else can settle them.
//!
//! # Invariants
//! - The manager shows, captures and releases the same holds: those of [`Manager::own_hold`].
//! - Increasing or extending a hold needs the rights to place it. The limit per payment applies to
//!   its total, with its tolerance.

use super::command::{Command, RequestBody, Rights};
use super::fields::{Decimal, Label, NoFields, expires_ms, labelled_request};
use super::lists::{ListParameters, Step, timeline};
use super::movements::Payment;
use super::{Api, unexpected};
use crate::idempotency::Receipt;
use crate::manager::Manager;
use crate::parties::{Party, PartyKind};
use crate::plan::Plan;
use crate::problem::{self, Result};
use axum::Json;
use axum::extract::State;
use axum::response::Response;
use kanjo_api::payments::{HoldView, PaymentQuery, PaymentStatus};
use kanjo_api::{TokenRef, schema};
use kanjo_custody::{Kind, Outlay};
use kanjo_http::extract::{Path, Query};
use kanjo_types::money::Condition;
use kanjo_types::record::auxiliary::{PendingRecord, PendingStatus};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::transaction::Reserve;
use kanjo_types::{
    Amount, Operation, PaymentId, PendingId, ResultCode, TransactionBody, TransactionId, UserId,
    WalletId,
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::{IntoParams, ToSchema};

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
        /// The amount to set aside.
        amount: Decimal,
        /// How much more can be captured, such as a tip; none by default. It is not set aside, so
        /// that capture can be declined.
        tolerance: Option<Decimal>,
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
        /// The amount to pay; by default all that is on hold.
        amount: Option<Decimal>,
        /// Keeps the rest on hold for further captures. By default it returns to the payer.
        #[serde(default)]
        keep_rest: bool,
    }
}

/// An increase or a decrease of a hold.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Adjustment {
    /// The amount to add or to release.
    amount: Decimal,
}

/// The new expiry of a hold.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Extension {
    /// Seconds from now. That must be later than its present expiry.
    #[schema(minimum = 1, maximum = 31_536_000, examples(1_209_600))]
    expires_in_s: u32,
}

impl RequestBody for Adjustment {}
impl RequestBody for Extension {}

/// Money that is held for a payment.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Hold {
    /// The hold's id.
    #[schema(value_type = schema::PendingId)]
    id: PendingId,
    /// Its status. Once a hold with captures has ended, it is that of the captured money.
    status: PaymentStatus,
    /// The token's symbol.
    #[schema(examples("JPY"))]
    token: String,
    /// Its amount after all increases and decreases, including what was captured.
    amount: Decimal,
    /// The amount that is still on hold, without its fee; 0 once it has ended.
    remaining: Decimal,
    /// How much its last capture may exceed `remaining`.
    tolerance: Decimal,
    /// The sum of its captures, if it has any.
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
    /// Whether the payer has revoked its standing authority since, as after a theft of its key.
    is_disputed: bool,
    /// How much seizures and reversals have taken of what was on hold.
    taken: Decimal,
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
        from: WalletId,
        to: WalletId,
        agent: Option<UserId>,
        is_linked: bool,
    ) -> Result<Option<OwnHold>> {
        let from = self.party_of(from)?;
        let to = self.party_of(to)?;
        let payee = if to.kind == PartyKind::Treasury { Some(self.user) } else { to.customer };
        let Some(agent) = agent.or(payee) else { return Ok(None) };
        let is_own = (agent == self.user || Some(agent) == payee)
            && (from.kind != PartyKind::External || payee.is_some())
            && !is_linked;
        let agent = (agent != self.user).then_some(agent);
        Ok(is_own.then_some(OwnHold { from, to, agent }))
    }

    fn hold_record(&self, id: PendingId) -> Result<Option<Box<PendingRecord>>> {
        let record = self.prover()?.record(Table::PendingPayments, RowKey::item(id.0));
        let Some(Record::Pending(it)) = record.map_err(problem::of_proof)? else { return Ok(None) };
        Ok(Some(it))
    }

    /// Returns one of the manager's holds with its proven record.
    fn hold(&self, id: PendingId) -> Result<(OwnHold, Box<PendingRecord>)> {
        let unknown = || problem::unknown("hold", "id");
        let it = self.hold_record(id)?.ok_or_else(unknown)?;
        Ok((self.own_hold(it.from, it.to, it.agent, it.is_linked())?.ok_or_else(unknown)?, it))
    }

    /// Returns the record of a hold whose payer's money the client may bind further, and the
    /// customer who signs for that.
    fn hold_to_bind(
        &self,
        id: PendingId,
        rights: Rights,
    ) -> Result<(Box<PendingRecord>, Option<UserId>)> {
        let (OwnHold { from, to, .. }, record) = self.hold(id)?;
        if from.is_external() {
            return Err(problem::certain_failure(ResultCode::NotWalletOwner, "id"));
        }
        rights.require_route(&from, "id", &to, "id")?;
        Ok((record, from.customer))
    }

    /// Returns the customer who pays a hold, if it may have to sign the capture too: replacing a
    /// stolen key disputes all holds. The thief may have placed this one, so the money leaves the
    /// manager's wallets only for a client that could also pay it out.
    fn disputing_payer(&self, hold: &OwnHold, rights: Rights) -> Result<Option<UserId>> {
        let may_sign = hold.to.kind != PartyKind::External || rights.require_fund("id").is_ok();
        let Some(payer) = hold.from.customer.filter(|_| may_sign) else { return Ok(None) };
        // During a rotation, the revocation can come just before the capture.
        let revocation =
            || problem::optional(self.node()?.record(Table::Revocations, RowKey::user(payer)));
        if !self.snapshot.settings.is_rotating() && revocation()?.is_none() {
            return Ok(None);
        }
        // A suspended user cannot sign, but its undisputed holds can be captured.
        let suspension = self.node()?.user(payer).map_err(problem::of_query)?.suspension;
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
            Operation::Reserve(Reserve {
                token,
                from,
                to,
                amount,
                expires_ms,
                reference,
                tolerance,
                ..
            }),
        )) = reserve
        else {
            return Ok(None);
        };
        let token = self.token_of(*token)?;
        Ok(Some(Hold {
            id: PendingId::derive(transaction_id, index, 0),
            status: PaymentStatus::Held,
            amount: Decimal::new(*amount, token.decimals),
            remaining: Decimal::new(*amount, token.decimals),
            tolerance: Decimal::new(*tolerance, token.decimals),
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
    pub(super) fn hold_details(&self, view: HoldView) -> Result<Option<HoldDetails>> {
        let own = self.own_hold(view.from, view.to, view.agent, view.is_linked)?;
        let Some(OwnHold { from, to, .. }) = own else { return Ok(None) };
        let decimal = |amount| Decimal::new(amount, view.decimals);
        let hold = Hold {
            id: view.id,
            status: view.status,
            token: view.symbol,
            amount: decimal(view.amount),
            remaining: decimal(view.remaining),
            tolerance: decimal(view.tolerance),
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
            is_disputed: view.is_disputed,
            taken: decimal(view.taken),
            refunded: decimal(view.refunded),
            reversed: decimal(view.reversed),
            payments: view.payments,
            timeline: timeline(view.timeline, view.decimals),
            is_complete: view.is_complete,
        }))
    }

    /// Describes one of the manager's holds as it is now.
    fn current(&self, id: PendingId) -> Result<Option<HoldDetails>> {
        problem::optional(self.node()?.hold(id))?.map_or(Ok(None), |view| self.hold_details(view))
    }

    /// Describes the hold that a transaction changed, as that transaction left it.
    fn changed(&self, receipt: &Receipt) -> Result<Hold> {
        let is_hold = |row| if let Record::Pending(it) = row { Some(it) } else { None };
        let record = self.row_written(receipt, is_hold)?;
        let hold = self.current(record.id)?.ok_or_else(|| unexpected(receipt))?.hold;
        let decimals = self.token_of(record.token)?.decimals;
        let decimal = |amount| Decimal::new(amount, decimals);
        let captured = (record.captured > Amount::ZERO).then(|| decimal(record.captured));
        let status = match record.status {
            PendingStatus::Open => PaymentStatus::Held,
            _ if captured.is_some() => PaymentStatus::Captured,
            _ => PaymentStatus::Released,
        };
        let amount = decimal(record.amount);
        let remaining = decimal(record.remaining());
        Ok(Hold { status, amount, remaining, captured, expires_ms: record.expires_ms, ..hold })
    }
}

/// Holds money in the payer's wallet.
#[utoipa::path(post, path = "/v1/holds", tag = "holds", operation_id = "create_hold",
    request_body = NewHold, responses((status = 200, description = "The hold.", body = Hold)))]
pub(super) async fn place(command: Command<NewHold>) -> Result<Response> {
    let render = |manager: &Manager, receipt: &Receipt| {
        manager.placed(receipt.id, &receipt.body)?.ok_or_else(|| unexpected(receipt))
    };
    command.run(plan_hold, render).await
}

pub(super) fn plan_hold(
    manager: &Manager,
    rights: Rights,
    request: NewHold,
) -> Result<Vec<Operation>> {
    let expires_ms = expires_ms(request.expires_in_s)?;
    let (payer, payee) = manager.sides(rights, &request.from, &request.to)?;
    let token = manager.token(&request.token)?;
    let label = request.label();
    let tolerance = request.tolerance.map_or(Ok(Amount::ZERO), |it| it.units(&token));
    let reserve = Operation::Reserve(Reserve {
        token: token.id,
        from: payer.wallet,
        to: payee.wallet,
        amount: request.amount.units(&token)?,
        expires_ms,
        agent: Some(manager.user),
        linked: false,
        reference: request.reference,
        tolerance: tolerance.map_err(|it| it.field("tolerance"))?,
    });
    Ok(label.around(reserve, payer.customer))
}

/// Adds to a hold. For a client with a limit per payment, it fails with `state_changed` if the
/// payer's balance changes at the same moment.
#[utoipa::path(post, path = "/v1/holds/{id}/increase", tag = "holds", operation_id = "increase_hold",
    params(HoldPath), request_body = Adjustment,
    responses((status = 200, description = "The hold.", body = Hold)))]
pub(super) async fn increase(
    Path(path): Path<HoldPath>,
    command: Command<Adjustment>,
) -> Result<Response> {
    let plan = move |manager: &Manager, rights: Rights, request: Adjustment| {
        let (record, payer) = manager.hold_to_bind(path.id, rights)?;
        let wallet = record.from;
        let token = record.token;
        let amount = request.amount.units(&manager.token_of(token)?)?;
        let mut condition = None;
        let mut payment = None;
        if rights.has_payment_limit {
            // Concurrent increases could each fit the limit, and exceed it together. Each changes
            // the payer's state, so the total that is read after that state holds as long as it.
            let state = manager.balance(wallet, token)?.map(|it| it.state).unwrap_or_default();
            let (_, now) = manager.hold(path.id)?;
            condition = Some(Condition::StateIs { wallet, token, state });
            payment = [now.amount, now.tolerance].into_iter().try_fold(amount, Amount::checked_add);
        }
        let increase = Operation::IncreaseHold { pending: path.id, token, amount };
        let operations = Label::default().around_if(condition, increase, payer);
        let outlay = Outlay { token, amount, is_bounded: true, payment };
        Ok(Plan::assessed(operations, Kind::Hold, Some(outlay)))
    };
    command.run(plan, Manager::changed).await
}

/// Returns a part of a hold to the payer. If nothing is left, the hold ends.
#[utoipa::path(post, path = "/v1/holds/{id}/decrease", tag = "holds", operation_id = "decrease_hold",
    params(HoldPath), request_body = Adjustment,
    responses((status = 200, description = "The hold.", body = Hold)))]
pub(super) async fn decrease(
    Path(path): Path<HoldPath>,
    command: Command<Adjustment>,
) -> Result<Response> {
    let plan = move |manager: &Manager, _, request: Adjustment| {
        let (hold, record) = manager.hold(path.id)?;
        let amount = request.amount.units(&manager.token_of(record.token)?)?;
        Ok(Label::default()
            .around(Operation::DecreaseHold { pending: path.id, amount }, hold.agent))
    };
    command.run(plan, Manager::changed).await
}

/// Postpones the expiry of a hold.
#[utoipa::path(post, path = "/v1/holds/{id}/extend", tag = "holds", operation_id = "extend_hold",
    params(HoldPath), request_body = Extension,
    responses((status = 200, description = "The hold.", body = Hold)))]
pub(super) async fn extend(
    Path(path): Path<HoldPath>,
    command: Command<Extension>,
) -> Result<Response> {
    let plan = move |manager: &Manager, rights, request: Extension| {
        let expires_ms = expires_ms(Some(request.expires_in_s))?;
        let (_, payer) = manager.hold_to_bind(path.id, rights)?;
        Ok(Label::default().around(Operation::ExtendHold { pending: path.id, expires_ms }, payer))
    };
    command.run(plan, Manager::changed).await
}

/// Pays all or part of a hold, or more within its tolerance. Unless `keep_rest` is set, it releases
/// the rest.
#[utoipa::path(post, path = "/v1/holds/{id}/capture", tag = "holds", operation_id = "capture_hold",
    params(HoldPath), request_body = Option<Capture>,
    responses((status = 200, description = "The payment, which can be refunded.", body = Payment)))]
pub(super) async fn capture(
    Path(path): Path<HoldPath>,
    command: Command<Capture>,
) -> Result<Response> {
    let plan = move |manager: &Manager, rights, request: Capture| {
        let (hold, record) = manager.hold(path.id)?;
        let token = manager.token_of(record.token)?;
        let amount = request.amount.as_ref().map(|amount| amount.units(&token)).transpose()?;
        let signers = hold.agent.into_iter().chain(manager.disputing_payer(&hold, rights)?);
        let capture = Operation::Post { pending: path.id, amount, keep_rest: request.keep_rest };
        Ok(request.label().around(capture, signers))
    };
    command.run(plan, Manager::payment_of).await
}

/// Returns to the payer all that is still on hold.
#[utoipa::path(post, path = "/v1/holds/{id}/release", tag = "holds", operation_id = "release_hold",
    params(HoldPath), responses((status = 200, description = "The hold.", body = Hold)))]
pub(super) async fn release(
    Path(path): Path<HoldPath>,
    command: Command<NoFields>,
) -> Result<Response> {
    let plan = move |manager: &Manager, _, _| {
        let agent = manager.hold(path.id)?.0.agent;
        Ok(Label::default().around(Operation::Void { pending: path.id }, agent))
    };
    command.run(plan, Manager::changed).await
}

/// Returns a hold with its status and timeline.
#[utoipa::path(get, path = "/v1/holds/{id}", tag = "holds", operation_id = "get_hold",
    params(HoldPath), responses((status = 200, description = "The hold.", body = HoldDetails)))]
pub(super) async fn get(
    State(api): State<Arc<Api>>,
    Path(path): Path<HoldPath>,
) -> Result<Json<HoldDetails>> {
    let unknown = || problem::unknown("hold", "id");
    api.routed(move |manager| manager.current(path.id)?.map(Json).ok_or_else(unknown)).await
}

/// Lists holds, newest first. A page may be short or empty; continue with its `next_cursor`.
#[utoipa::path(get, path = "/v1/holds", tag = "holds", operation_id = "find_holds",
    params(ListParameters), responses((status = 200, description = "A page of holds.", body = HoldList), (status = 422)))]
pub(super) async fn find(
    State(api): State<Arc<Api>>,
    Query(parameters): Query<ListParameters>,
) -> Result<Json<HoldList>> {
    api.blocking(move |manager| {
        let fetch = |it: &Manager, cursor, limit| {
            let query = PaymentQuery { cursor, limit, ..it.list_query(&parameters)? };
            let page = it.node()?.holds(&query).map_err(problem::of_query)?;
            Ok((page.holds, page.next_cursor))
        };
        let convert = |it: &Manager, views: Vec<HoldView>| {
            it.prefetch(views.iter().flat_map(|it| [it.from, it.to]))?;
            let holds = views.into_iter().filter_map(|view| it.hold_details(view).transpose());
            holds.map(|hold| hold.map(|it| (it.created_ms, it))).collect()
        };
        // A hold is on the ledger of its payer, so any ledger may have some for a customer.
        let (holds, next_cursor) =
            manager.list(&parameters, None, |it| it.created_ms, fetch, convert)?;
        Ok(Json(HoldList { holds, next_cursor }))
    })
    .await
}
