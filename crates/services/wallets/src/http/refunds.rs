//! Refunds of a payment, or of all parts of a split.

use super::batches::Batch;
use super::command::{Command, Rights};
use super::fields::{Decimal, Label, labelled_request};
use super::movements::Payment;
use crate::manager::Manager;
use crate::parties::PartyKind;
use crate::plan::Plan;
use crate::problem::{self, Result};
use axum::response::Response;
use kanjo_api::journal::PaymentView;
use kanjo_api::payments::{KindFacts, MovementKind, PaymentStatus};
use kanjo_api::schema;
use kanjo_http::extract::Path;
use kanjo_proof::payment::PaymentEvidence;
use kanjo_types::journal::PostingKind;
use kanjo_types::stored::Location;
use kanjo_types::transaction::Refund;
use kanjo_types::{Amount, Operation, PaymentId, ResultCode, codec, protocol};
use std::collections::BTreeSet;

labelled_request! {
    /// A refund to make.
    struct NewRefund {
        /// The payment or capture. A customer must have received it, or the treasury (scope
        /// `fund`).
        #[schema(value_type = schema::PaymentId)]
        payment: PaymentId,
        /// The amount; by default all that has not been refunded yet.
        amount: Option<Decimal>,
        /// A reference of at most 64 bytes, which both sides see.
        #[serde(default)]
        #[schema(max_length = 64)]
        reference: String,
    }
}

labelled_request! {
    /// The refund of all that is left of a split. Each refund gets the label.
    struct SplitRefund {
        /// A reference of at most 64 bytes, which all sides see.
        #[serde(default)]
        #[schema(max_length = 64)]
        reference: String,
    }
}

/// Returns the debit that the evidence of the credit `id` names. The ledger verifies that evidence.
fn proven_origin(id: PaymentId, credit: &PaymentView) -> Option<PaymentId> {
    let evidence: PaymentEvidence =
        codec::from_bytes(&hex::decode(credit.evidence.as_ref()?).ok()?).ok()?;
    Some(evidence.version.journal.posting(id.posting)?.arrival()?.origin)
}

impl Manager {
    /// Returns a node's view of a payment that was made. Between banks, the ledger refunds and
    /// reverses its first leg, which is the payee's. Between ledgers that is its credit, so this
    /// settles on the payee's.
    pub(super) fn paid(&self, named: PaymentId, field: &str) -> Result<Option<PaymentView>> {
        let mut id = if self.has_several_ledgers() { self.credit_of(named, field)? } else { named };
        let mut paid = problem::optional(self.node()?.payment(id))?;
        if id != named && paid.as_ref().is_some_and(|it| proven_origin(id, it) != Some(named)) {
            return Err(problem::ledger_unavailable("a node names the credit of another payment"));
        }
        if paid.as_ref().is_some_and(|it| it.failure.is_none() && it.payee_token.is_some()) {
            id.posting = id.posting.saturating_sub(1);
            paid = problem::optional(self.node()?.payment(id))?;
        }
        // A node must not be able to substitute another payment.
        Ok(paid.filter(|it| it.failure.is_none()).map(|it| PaymentView { id, ..it }))
    }
}

/// Returns all or part of a payment to its payer. The refunds of a payment never exceed it.
#[utoipa::path(post, path = "/v1/refunds", tag = "payments", operation_id = "create_refund",
    request_body = NewRefund, responses((status = 200, description = "The refund.", body = Payment)))]
pub(super) async fn create(command: Command<NewRefund>) -> Result<Response> {
    command.run(plan_refund, Manager::payment_of).await
}

pub(super) fn plan_refund(
    manager: &Manager,
    rights: Rights,
    request: NewRefund,
) -> Result<Vec<Operation>> {
    // The ledger checks the token and both wallets against the evidence, so they need no proof.
    let Some(paid) = manager.paid(request.payment, "payment")?.filter(|it| it.kind.is_payment())
    else {
        return Err(match manager.current_payment(request.payment)? {
            Some(_) => problem::certain_failure(ResultCode::NotRefundable, "payment"),
            None => problem::unknown_value("payment", "payment", &request.payment.to_string()),
        });
    };
    let label = request.label();
    refund_of(manager, rights, paid, request.amount, request.reference, label)
}

/// Returns the operations that refund `amount` of a payment, or else all that is left of it.
fn refund_of(
    manager: &Manager,
    rights: Rights,
    paid: PaymentView,
    amount: Option<Decimal>,
    reference: String,
    label: Label,
) -> Result<Vec<Operation>> {
    let failure = |result| problem::certain_failure(result, "payment");
    // A refund would undo a top-up or a withdrawal only where the treasury has paid it.
    let (payer, payee, reference_paid) = (Some(paid.from), Some(paid.to), &*paid.reference);
    let facts =
        KindFacts { rule: paid.kind, payer, payee, reference: reference_paid, has_item: false };
    let kind =
        if paid.payer_ledger.is_some() { manager.kind_of(facts)? } else { paid.movement_kind };
    if kind != MovementKind::Posting(paid.kind) {
        let detail = "A top-up or withdrawal cannot be refunded. Undo it with the opposite one.";
        return Err(problem::invalid(ResultCode::NotRefundable.code(), detail, "payment"));
    }
    let payee = manager.party_of(paid.to)?;
    match payee.kind {
        PartyKind::Customer => {}
        PartyKind::Treasury => rights.require_fund("payment")?,
        PartyKind::External => return Err(failure(ResultCode::NotWalletOwner)),
    }
    let amount = match &amount {
        Some(amount) => amount.units(&manager.token_of(paid.token)?)?,
        None if paid.refundable != Amount::ZERO => paid.refundable,
        None if paid.refunded < paid.amount => {
            return Err(failure(ResultCode::AlreadyReversed));
        }
        None => return Err(failure(ResultCode::RefundExceedsPayment)),
    };
    let evidence = paid.evidence.and_then(|evidence| hex::decode(evidence).ok());
    let evidence =
        evidence.ok_or_else(|| problem::ledger_unavailable("no evidence of a payment"))?;
    let token = paid.token;
    let from = paid.to;
    let to = paid.from;
    let payment = paid.id;
    let refund =
        Operation::Refund(Refund { payment, token, from, to, amount, reference, evidence });
    Ok(label.around(refund, payee.customer))
}

/// Refunds all that is left of every part of a split, all or nothing. Customers or the treasury
/// (scope `fund`) must have received them.
#[utoipa::path(post, path = "/v1/splits/{id}/refund", tag = "payments", operation_id = "refund_split",
    params(("id" = schema::PaymentId, Path, description = "The id of the split, or of any of its payments.")),
    request_body = Option<SplitRefund>,
    responses((status = 200, description = "The refunds.", body = Batch)))]
pub(super) async fn refund_split(
    Path(id): Path<PaymentId>,
    command: Command<SplitRefund>,
) -> Result<Response> {
    let plan = move |manager: &Manager, rights, request: SplitRefund| {
        let unknown = || problem::unknown_value("split", "id", &id.to_string());
        let find = |it: &Manager| {
            Ok(problem::optional(it.node()?.payment(id))?
                .map(|part| (it.on(it.ledger.index), part)))
        };
        let found = manager.anywhere(find)?;
        let found = found.filter(|(_, it)| it.kind == PostingKind::Split && it.failure.is_none());
        let (payer, part) = found.ok_or_else(unknown)?;
        if manager.party_of(part.from)?.is_external() {
            return Err(unknown());
        }
        let made = part.timeline.first().ok_or_else(unknown)?;
        let mut parts =
            payer.movements_at(Location { height: made.height, position: made.position })?;
        let crossed =
            Vec::from_iter(parts.iter().filter(|it| it.payee_ledger.is_some()).map(|it| it.id));
        let debits = payer.node()?.debits(&crossed).map_err(problem::of_query)?;
        parts.retain(|part| {
            !debits.iter().any(|it| it.id == part.id && it.status == PaymentStatus::Returned)
        });
        let payees = BTreeSet::from_iter(
            parts.iter().filter(|it| it.posting_kind == part.kind).map(|it| it.to),
        );
        if payees.len() > 1 && parts.iter().any(|it| it.payee_ledger.is_some()) {
            let detail = "A payee of this split is on another ledger, so its parts cannot be \
                refunded all or nothing. Refund each with POST /v1/refunds.";
            return Err(problem::invalid(ResultCode::OtherLedger.code(), detail, "id"));
        }
        // Before protocol 2, an external id names only one operation.
        let cluster = manager.node()?.cluster().map_err(problem::of_query)?;
        let (mut label, mut plans) = (request.label(), Vec::new());
        for other in
            parts.iter().filter(|it| (it.operation, it.posting_kind) == (part.operation, part.kind))
        {
            let id = PaymentId { posting: other.id.posting, ..id };
            let paid = manager.paid(id, "id")?.ok_or_else(unknown)?;
            if paid.refundable > Amount::ZERO {
                let own = label.clone();
                label.external_id.take_if(|_| cluster.protocol < protocol::SECOND);
                let refund = refund_of(manager, rights, paid, None, request.reference.clone(), own);
                plans.push(refund.map_err(|it| it.field("id"))?.into());
            }
        }
        if plans.is_empty() {
            return Err(problem::certain_failure(ResultCode::RefundExceedsPayment, "id"));
        }
        Plan::join(plans, "id")
    };
    command.run(plan, Manager::batch_of).await
}
