//! Payment requests: a payee asks for one amount until a deadline, and anyone can pay it once.

use super::command::{Command, Rights};
use super::fields::{Decimal, Label, NoFields, expires_ms, labelled_request};
use super::movements::{Payment, PaymentDetails};
use super::{Api, unexpected};
use crate::idempotency::Receipt;
use crate::manager::Manager;
use crate::parties::Party;
use crate::plan::Plan;
use crate::problem::{self, Result};
use axum::Json;
use axum::extract::State;
use axum::response::Response;
use kanjo_api::payments::PaymentRequestView;
use kanjo_api::{TokenRef, schema};
use kanjo_custody::Kind;
use kanjo_http::ApiError;
use kanjo_http::extract::Path;
use kanjo_types::record::auxiliary::{PaymentRequestRecord, PaymentRequestStatus};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::transaction::{PayRequest, RequestPayment};
use kanjo_types::{Operation, PaymentRequestId, ResultCode};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::{IntoParams, ToSchema};

labelled_request! {
    /// A payment request to make.
    struct NewPaymentRequest {
        /// The payee: a customer's id or external id, or `treasury`.
        #[schema(examples("shop"))]
        to: String,
        /// The token.
        token: TokenRef,
        /// The amount.
        amount: Decimal,
        /// Seconds for which it can be paid; a week by default.
        #[schema(minimum = 1, maximum = 31_536_000, examples(3600))]
        expires_in_s: Option<u32>,
        /// A reference of at most 64 bytes, which anyone who knows the request's id sees.
        #[serde(default)]
        #[schema(max_length = 64)]
        reference: String,
    }
}

labelled_request! {
    /// The payment of a request. If the manager made the request, the payment has its label, except
    /// for the fields given here.
    struct RequestPayer {
        /// The payer: a customer's id or external id, or `treasury` (scope `fund`).
        #[schema(examples("alice"))]
        from: String,
        /// The token to pay in, which must be the request's or another bank's at par. By default it
        /// is the request's, or that of the payer's bank if the payer has never held it.
        token: Option<TokenRef>,
    }
}

/// A request for one payment, which its payee has signed.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct PaymentRequest {
    /// The request's id, which is all that a payer needs.
    #[schema(value_type = schema::PaymentRequestId)]
    id: PaymentRequestId,
    /// Its status. It stays `paid` after a refund or reversal, which `payment` shows.
    #[schema(value_type = schema::PaymentRequestStatus)]
    pub status: PaymentRequestStatus,
    /// The token's symbol.
    #[schema(examples("JPY"))]
    token: String,
    /// The amount.
    amount: Decimal,
    /// The payee.
    to: Party,
    /// The time of its creation, in milliseconds since 1970-01-01 UTC.
    created_ms: u64,
    /// The last time at which it can be paid.
    expires_ms: u64,
    /// The reference, or empty.
    reference: String,
    #[serde(flatten)]
    label: Label,
    /// The payment, if there is one and it concerns one of the manager's wallets.
    pub payment: Option<PaymentDetails>,
}

/// The path of a payment request.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct PaymentRequestPath {
    /// The request's id.
    #[param(value_type = schema::PaymentRequestId)]
    id: PaymentRequestId,
}

fn unknown() -> ApiError {
    problem::unknown("payment request", "id")
}

fn as_request(row: Record) -> Option<Box<PaymentRequestRecord>> {
    if let Record::PaymentRequest(it) = row { Some(it) } else { None }
}

impl Manager {
    /// Returns the proven record of a request, and its payee.
    fn proven_request(&self, id: PaymentRequestId) -> Result<(Box<PaymentRequestRecord>, Party)> {
        let row = self.prover()?.record(Table::PaymentRequests, RowKey::item(id.0));
        let record = row.map_err(problem::of_proof)?.and_then(as_request).ok_or_else(unknown)?;
        let payee = self.party_of(record.to)?;
        Ok((record, payee))
    }

    /// Describes a node's view of a request, with this payment.
    pub(super) fn request(
        &self,
        view: PaymentRequestView,
        payment: Option<PaymentDetails>,
    ) -> Result<PaymentRequest> {
        Ok(PaymentRequest {
            id: view.id,
            status: view.status,
            token: view.symbol,
            amount: Decimal::new(view.amount, view.decimals),
            to: self.party_of(view.to)?,
            created_ms: view.created_ms,
            expires_ms: view.expires_ms,
            reference: view.reference,
            label: self.own_label(view.label),
            payment,
        })
    }

    /// Describes a request as it is now.
    fn current_request(&self, id: PaymentRequestId) -> Result<Option<PaymentRequest>> {
        let Some(view) = problem::optional(self.node()?.payment_request(id))? else {
            return Ok(None);
        };
        let payment = view.payment.as_ref().map_or(Ok(None), |it| self.current_payment(it.id))?;
        self.request(view, payment).map(Some)
    }

    /// Describes the request that a transaction made or cancelled, as that transaction left it.
    fn request_of(&self, receipt: &Receipt) -> Result<PaymentRequest> {
        let record = self.row_written(receipt, as_request)?;
        let current = self.current_request(record.id)?.ok_or_else(|| unexpected(receipt))?;
        Ok(PaymentRequest { status: record.status, payment: None, ..current })
    }
}

/// Asks for a payment to a customer or the treasury. Anyone on the ledger can pay it, once.
#[utoipa::path(post, path = "/v1/payment-requests", tag = "payment requests", operation_id = "create_payment_request",
    request_body = NewPaymentRequest, responses((status = 200, description = "The request.", body = PaymentRequest)))]
pub(super) async fn create(command: Command<NewPaymentRequest>) -> Result<Response> {
    let plan = |manager: &Manager, _, request: NewPaymentRequest| {
        let expires_ms = expires_ms(request.expires_in_s)?;
        let payee = manager.own_party(&request.to, "to")?;
        let token = manager.token(&request.token)?;
        let label = request.label();
        let amount = request.amount.units(&token)?;
        let reference = request.reference;
        let token = token.id;
        let to = payee.wallet;
        let operation =
            Operation::RequestPayment(RequestPayment { token, to, amount, expires_ms, reference });
        Ok(label.around(operation, payee.customer))
    };
    command.run(plan, Manager::request_of).await
}

/// Pays a request, whoever made it. It needs the scope `fund` if the manager does not hold the
/// payee's wallet.
#[utoipa::path(post, path = "/v1/payment-requests/{id}/pay", tag = "payment requests", operation_id = "pay_payment_request",
    params(PaymentRequestPath), request_body = RequestPayer,
    responses((status = 200, description = "The payment, which can be refunded.", body = Payment)))]
pub(super) async fn pay(
    Path(path): Path<PaymentRequestPath>,
    command: Command<RequestPayer>,
) -> Result<Response> {
    let plan = move |manager: &Manager, rights: Rights, body: RequestPayer| {
        let (record, payee) = manager.routed(|it| it.proven_request(path.id))?;
        let payer = manager.own_party(&body.from, "from")?;
        rights.require_route(&payer, "from", &payee, "id")?;
        // Another ledger would take the money and send it back, which uses up an order number.
        if let Some(ended) = record.status.failure().filter(|_| payee.ledger != payer.ledger) {
            return Err(problem::certain_failure(ended, "id"));
        }
        let PaymentRequestRecord { id: request, token, to, amount, .. } = *record;
        let token = manager.same_token(payee.ledger, token)?.id;
        let token = match &body.token {
            Some(token) => manager.token(token)?.id,
            None => {
                manager.wallet(payer.wallet)?.token_to_pay(token, manager.token_of(token)?.decimals)
            }
        };
        let payment =
            Operation::PayRequest(PayRequest { request, token, from: payer.wallet, to, amount });
        let operations = body.label().around(payment, payer.customer);
        // The ledger is certain to fail a duplicate, so no limit of the client may hide that it is
        // one.
        Ok(match record.status {
            PaymentRequestStatus::Paid => Plan::assessed(operations, Kind::Pay, None),
            _ => operations.into(),
        })
    };
    command.run(plan, Manager::payment_of).await
}

/// Cancels an open request of a customer or the treasury.
#[utoipa::path(post, path = "/v1/payment-requests/{id}/cancel", tag = "payment requests", operation_id = "cancel_payment_request",
    params(PaymentRequestPath), responses((status = 200, description = "The request.", body = PaymentRequest)))]
pub(super) async fn cancel(
    Path(path): Path<PaymentRequestPath>,
    command: Command<NoFields>,
) -> Result<Response> {
    let plan = move |manager: &Manager, _, _| {
        let (_, payee) = manager.proven_request(path.id)?;
        if payee.is_external() {
            return Err(problem::certain_failure(ResultCode::NotPayee, "id"));
        }
        Ok(Label::default().around(Operation::CancelRequest { request: path.id }, payee.customer))
    };
    command.run(plan, Manager::request_of).await
}

/// Returns a payment request, whoever made it.
#[utoipa::path(get, path = "/v1/payment-requests/{id}", tag = "payment requests", operation_id = "get_payment_request",
    params(PaymentRequestPath), responses((status = 200, description = "The request.", body = PaymentRequest)))]
pub(super) async fn get(
    State(api): State<Arc<Api>>,
    Path(path): Path<PaymentRequestPath>,
) -> Result<Json<PaymentRequest>> {
    api.routed(move |manager| manager.current_request(path.id)?.map(Json).ok_or_else(unknown)).await
}
