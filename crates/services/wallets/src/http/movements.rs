//! Movements as the manager shows them: the one projection of a node's [`MovementView`], for
//! responses, lookups, lists and events.
//!
//! One between banks is in the token of the manager's wallet. If the manager holds both wallets, it
//! stays in the token in which the node has given it.

use super::crossings::origin_of;
use super::fields::{Decimal, Label};
use super::lists::{ListParameters, Step, timeline};
use super::pages::Page;
use super::{Api, unexpected};
use crate::idempotency::Receipt;
use crate::manager::Manager;
use crate::parties::Party;
use crate::problem::{self, Result};
use axum::Json;
use axum::extract::State;
use kanjo_api::payments::{MovementKind, MovementView, PaymentQuery, PaymentStatus};
use kanjo_api::schema;
use kanjo_http::extract::{Path, Query};
use kanjo_types::journal::PostingKind;
use kanjo_types::stored::Location;
use kanjo_types::{PaymentId, ResultCode, TokenId, TransactionId, WalletId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::{IntoParams, ToSchema};

/// Maximum number of a node's pages that are read to find the first match of a list.
const PAGES_MAX: usize = 8;

/// A movement of money that is final. Its label includes that of the hold, payment request or
/// payment in `item`.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub(super) struct Payment {
    /// The id, as statements and events have it.
    #[schema(value_type = schema::PaymentId)]
    pub id: PaymentId,
    /// What it is.
    kind: MovementKind,
    /// In the response to a request: `pending` or `returned`, if the payee is on another ledger and
    /// has not been credited.
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<PaymentStatus>,
    /// The token's symbol.
    #[schema(examples("JPY"))]
    token: String,
    /// The symbol of the token of the payer's bank, if that is another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    payer_token: Option<String>,
    /// The symbol of the token of the payee's bank, if that is another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    payee_token: Option<String>,
    /// The amount, without any fee.
    amount: Decimal,
    /// The fee that the payer paid on top: in `payer_token` if there is one, otherwise in `token`.
    fee: Decimal,
    /// The payer; null if the money was issued, or came from no single wallet.
    from: Option<Party>,
    /// The payee; null if the money was redeemed, or went to no single wallet.
    to: Option<Party>,
    /// The reference, or empty.
    reference: String,
    /// The id of the hold, payment request, schedule or bundle that made it, or of the payment that
    /// it refunds or repays.
    item: Option<String>,
    #[serde(flatten)]
    label: Label,
    /// The transaction, of which a node gives a proof.
    #[schema(value_type = schema::TransactionId)]
    transaction_id: TransactionId,
    /// The height of its block.
    height: u64,
}

/// A payment with its present status and its timeline.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub(super) struct PaymentDetails {
    #[serde(flatten)]
    payment: Payment,
    /// The present status.
    status: PaymentStatus,
    /// The reason if the status is `failed` or `returned`.
    #[schema(value_type = Option<schema::ResultCode>)]
    failure: Option<ResultCode>,
    /// The time of its block, in milliseconds since 1970-01-01 UTC.
    time_ms: u64,
    /// The sum of its refunds.
    refunded: Decimal,
    /// The sum of its reversals.
    reversed: Decimal,
    /// The part of that sum which the payee did not have, and has not paid since.
    unrecovered: Decimal,
    /// What has happened to it, oldest first.
    timeline: Vec<Step>,
    /// False if pruned blocks, or a ledger that is down, may hold its label or further steps.
    is_complete: bool,
}

impl PaymentDetails {
    pub(super) fn external_id(&self) -> Option<String> {
        self.payment.label.external_id.clone()
    }
}

/// A page of movements.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct PaymentList {
    /// The movements. A page can be short or empty although more follow.
    payments: Vec<PaymentDetails>,
    /// Pass as `cursor`, with the same other parameters, to get the next page; null on the last.
    next_cursor: Option<String>,
}

/// The filter on the kind.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct KindParameter {
    /// What the movements are; by default anything but a `fee`, which is a member of its payment.
    kind: Option<MovementKind>,
}

/// Returns the wallets of a movement.
pub(super) fn wallets_of(view: &MovementView) -> impl Iterator<Item = WalletId> + use<> {
    view.from.into_iter().chain(view.to)
}

impl Manager {
    pub(super) fn symbol_of(&self, token: Option<TokenId>) -> Result<Option<String>> {
        token.map(|it| Ok(self.token_of(it)?.symbol)).transpose()
    }

    /// Describes a movement, unless it concerns none of the manager's wallets. It leaves `view` in
    /// the token that is shown.
    fn payment(&self, view: &mut MovementView) -> Result<Option<Payment>> {
        let [from, to] = [view.from, view.to].map(|it| it.map(|it| self.party_of(it)).transpose());
        let (from, to) = (from?, to?);
        let is_other_leg =
            match [&from, &to].map(|it| it.as_ref().is_some_and(|it| !it.is_external())) {
                [false, false] => return Ok(None),
                [true, false] => view.payer_token.is_some(),
                [false, true] => view.payee_token.is_some(),
                [true, true] => false,
            };
        if is_other_leg {
            view.switch_leg();
        }
        let token = self.token_of(view.token)?;
        Ok(Some(Payment {
            id: view.id,
            kind: view.kind,
            status: Some(view.status)
                .filter(|it| matches!(it, PaymentStatus::Pending | PaymentStatus::Returned)),
            amount: Decimal::new(view.amount, token.decimals),
            fee: Decimal::new(view.fee, token.decimals),
            token: token.symbol,
            payer_token: self.symbol_of(view.payer_token)?,
            payee_token: self.symbol_of(view.payee_token)?,
            from,
            to,
            reference: view.reference.clone(),
            item: view.item.clone(),
            label: self.own_label(view.label.clone()),
            transaction_id: view.id.transaction,
            height: view.height,
        }))
    }

    /// Works like [`Manager::payment`], with the status and the timeline. It leaves out a movement
    /// in which none of the manager's wallets paid or received the token `only_in`.
    pub(super) fn details(
        &self,
        mut view: MovementView,
        only_in: Option<TokenId>,
    ) -> Result<Option<PaymentDetails>> {
        let payment = self.payment(&mut view)?;
        let Some(payment) = payment.filter(|_| only_in.is_none_or(|it| it == view.token)) else {
            return Ok(None);
        };
        let decimals = self.token_of(view.token)?.decimals;
        let decimal = |amount| Decimal::new(amount, decimals);
        Ok(Some(PaymentDetails {
            payment: Payment { status: None, ..payment },
            status: view.status,
            failure: view.failure.or(view.return_reason),
            time_ms: view.time_ms,
            refunded: decimal(view.refunded),
            reversed: decimal(view.reversed),
            unrecovered: decimal(view.unrecovered),
            timeline: timeline(view.timeline, decimals),
            is_complete: view.is_complete,
        }))
    }

    /// Returns the movements that the transaction at `at` made.
    pub(super) fn movements_at(&self, at: Location) -> Result<Vec<MovementView>> {
        let found = self.node()?.transaction_movements(&[at]).map_err(problem::of_query)?;
        Ok(found.transactions.concat())
    }

    /// Returns the movements that one of the manager's transactions asked for; at least one.
    pub(super) fn movements_of(&self, receipt: &Receipt) -> Result<Vec<MovementView>> {
        let mut all =
            receipt.movements.clone().map_or_else(|| self.movements_at(receipt.at), Ok)?;
        // A payment between banks can cause their settlement.
        all.retain(|it| {
            it.id.transaction == receipt.id && it.posting_kind != PostingKind::Settlement
        });
        self.complete(&mut all)?;
        if all.is_empty() { Err(unexpected(receipt)) } else { Ok(all) }
    }

    /// Describes the payments that one of the manager's transactions made.
    pub(super) fn payments_of(&self, receipt: &Receipt) -> Result<Vec<Payment>> {
        let describe = |mut view| self.payment(&mut view)?.ok_or_else(|| unexpected(receipt));
        self.movements_of(receipt)?.into_iter().map(describe).collect()
    }

    /// Describes the only payment that one of the manager's transactions made.
    pub(super) fn payment_of(&self, receipt: &Receipt) -> Result<Payment> {
        self.payments_of(receipt)?.pop().ok_or_else(|| unexpected(receipt))
    }

    /// Returns whether a payment failed that the manager did not ask for. Anyone can record such a
    /// payment that names a customer's wallet.
    fn is_foreign_failure(&self, view: &MovementView) -> Result<bool> {
        Ok(match (view.failure, view.posting_kind, view.from) {
            (None, ..) => false,
            // The ledger runs a schedule, which only the owner of the paying wallet can have made.
            (_, PostingKind::Schedule, Some(payer)) => self.party_of(payer)?.is_external(),
            _ => view.author != self.user,
        })
    }

    /// Describes the movement with this id as it is now.
    pub(super) fn current_payment(&self, id: PaymentId) -> Result<Option<PaymentDetails>> {
        self.anywhere(|it| match it.movement(id)? {
            Some(view) if !it.is_foreign_failure(&view)? => it.details(view, None),
            _ => Ok(None),
        })
    }

    /// Returns one page of the nodes' movements, which may have none that the manager shows.
    fn movement_page(
        &self,
        parameters: &ListParameters,
        kind: Option<MovementKind>,
    ) -> Result<Page<PaymentDetails>> {
        use MovementKind::{Posting, TopUp, Withdrawal};
        // Between ledgers, no node can tell these from each other.
        let is_unsure = self.has_several_ledgers()
            && matches!(kind, Some(TopUp | Withdrawal | Posting(PostingKind::Payment)));
        let fetch = |it: &Self, cursor, limit| {
            let query = PaymentQuery { cursor, limit, ..it.list_query(parameters)? };
            let page = it
                .node()?
                .movements(&query, kind.filter(|_| !is_unsure))
                .map_err(problem::of_query)?;
            Ok((page.movements, page.next_cursor))
        };
        let has_debits = parameters.customer.is_none() && parameters.external_id.is_none();
        let convert = |it: &Self, mut views: Vec<MovementView>| {
            let is_served = |client| it.ledger_behind(client).is_some();
            views.retain(|view| {
                // A payment that has come back says so itself.
                view.posting_kind != PostingKind::Return
                    && !(has_debits
                        && origin_of(view).and(view.payer_ledger).is_some_and(is_served))
            });
            it.prefetch(views.iter().flat_map(wallets_of))?;
            it.complete_list(&mut views)?;
            let token =
                parameters.token.as_ref().map(|token| it.token(token)).transpose()?.map(|it| it.id);
            let mut payments = Vec::new();
            for view in views.into_iter().filter(|view| !is_unsure || Some(view.kind) == kind) {
                if !it.is_foreign_failure(&view)? {
                    payments.extend(it.details(view, token)?.map(|it| (it.time_ms, it)));
                }
            }
            Ok(payments)
        };
        // An order number is on the ledger of its payer, who need not be that customer.
        let customer = parameters.customer.as_ref().filter(|_| parameters.external_id.is_none());
        let party = customer.map(|it| self.any_own_party(it, "customer")).transpose()?;
        self.list(parameters, party.map(|it| it.ledger), |it| it.time_ms, fetch, convert)
    }

    fn movements(
        &self,
        mut parameters: ListParameters,
        kind: Option<MovementKind>,
    ) -> Result<PaymentList> {
        let mut payments = Vec::new();
        for _ in 0..PAGES_MAX {
            (payments, parameters.cursor) = self.movement_page(&parameters, kind)?;
            if parameters.cursor.is_none() || !payments.is_empty() {
                break;
            }
        }
        Ok(PaymentList { payments, next_cursor: parameters.cursor })
    }
}

/// Returns a movement of any kind, with its status and timeline. The id of a payment or hold that
/// failed is that of its transaction, followed by `-0`.
#[utoipa::path(get, path = "/v1/payments/{id}", tag = "payments", operation_id = "get_payment",
    params(("id" = schema::PaymentId, Path, description = "The payment's id.")),
    responses((status = 200, description = "The payment.", body = PaymentDetails)))]
pub(super) async fn get(
    State(api): State<Arc<Api>>,
    Path(id): Path<PaymentId>,
) -> Result<Json<PaymentDetails>> {
    api.blocking(move |manager| {
        manager.current_payment(id)?.map(Json).ok_or_else(|| problem::unknown("payment", "id"))
    })
    .await
}

/// Lists all movements of money, newest first. A page may be short or empty; continue with its
/// `next_cursor`. Those that failed are listed only with the status `failed`: for their payer, and
/// a top-up also for its customer.
///
/// An external id finds the movements of its request, oldest first; then their refunds, reversals
/// and repayments; and then the requests with that id and the refunds that were declined.
#[utoipa::path(get, path = "/v1/payments", tag = "payments", operation_id = "find_payments",
    params(ListParameters, KindParameter),
    responses((status = 200, description = "A page of movements.", body = PaymentList), (status = 422)))]
pub(super) async fn find(
    State(api): State<Arc<Api>>,
    Query(parameters): Query<ListParameters>,
    Query(KindParameter { kind }): Query<KindParameter>,
) -> Result<Json<PaymentList>> {
    api.blocking(move |manager| manager.movements(parameters, kind).map(Json)).await
}
