//! Payments of all kinds: between wallets, top-ups, withdrawals and refunds.
//!
//! # Invariants
//! - Without the scope `fund`, a client takes no money from the treasury, and moves none to a
//!   wallet that the manager does not hold, except back to the wallet that paid it, or by capturing
//!   a hold that a client with that scope has placed.

use super::command::{Command, Rights};
use super::fields::{Decimal, Label, labelled_request};
use super::kinds::{MovementKind, TOP_UP_REFERENCE, WITHDRAWAL_REFERENCE};
use super::legs::Leg;
use super::lists::{ListParameters, Step, timeline};
use super::{Api, unexpected};
use crate::idempotency::Receipt;
use crate::manager::Manager;
use crate::parties::{Address, Party, PartyKind};
use crate::problem::{self, Result};
use axum::Json;
use axum::extract::State;
use axum::response::Response;
use kanjo_api::journal::{JournalEntry, PaymentView};
use kanjo_api::payments::{MovementView, PaymentStatus};
use kanjo_api::{TokenRef, TransactionView, schema};
use kanjo_http::ApiError;
use kanjo_http::extract::{Path, Query};
use kanjo_types::journal::{PostingKind, Side};
use kanjo_types::label::{LabelKind, LabelSubject};
use kanjo_types::money::Role;
use kanjo_types::record::{Record, RowKey};
use kanjo_types::transaction::Refund;
use kanjo_types::{Amount, Operation, PaymentId, ResultCode, TokenId, TransactionId, WalletId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::{IntoParams, ToSchema};

/// Maximum number of a node's pages that are read to find the first match of a list.
const PAGES_MAX: usize = 8;

labelled_request! {
    /// A payment to make.
    struct NewPayment {
        /// The payer: a customer's id or external id, or `treasury` (scope `fund`).
        #[schema(examples("alice"))]
        from: String,
        /// The payee: a customer, `treasury`, or the id of any other wallet (scope `fund`).
        #[schema(examples("treasury"))]
        to: String,
        /// The token.
        token: TokenRef,
        /// The amount. If the token has a fee, the payer pays that on top.
        amount: Decimal,
        /// A reference of at most 64 bytes, which both sides see.
        #[serde(default)]
        #[schema(max_length = 64)]
        reference: String,
    }
}

labelled_request! {
    /// Money to put into a customer's wallet, or to take out of it.
    struct Funding {
        /// The customer's id or external id.
        #[schema(examples("alice"))]
        customer: String,
        /// The token.
        token: TokenRef,
        /// The amount.
        amount: Decimal,
    }
}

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

/// A movement of money that is final. Its label includes that of the hold, payment request or
/// payment in `item`.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub(super) struct Payment {
    /// The id, as statements and events have it.
    #[schema(value_type = schema::PaymentId)]
    pub id: PaymentId,
    /// What it is.
    kind: MovementKind,
    /// The token's symbol.
    #[schema(examples("JPY"))]
    token: String,
    /// The symbol of the token of the payer's bank, if that is another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payer_token: Option<String>,
    /// The symbol of the token of the payee's bank, if that is another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    payee_token: Option<String>,
    /// The amount, without any fee.
    amount: Decimal,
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
    /// The reason if the status is `failed`.
    #[schema(value_type = Option<schema::ResultCode>)]
    failure: Option<ResultCode>,
    /// The time of its block, in milliseconds since 1970-01-01 UTC.
    time_ms: u64,
    /// The fee that the payer paid on top: in `payer_token` if there is one, otherwise in `token`.
    fee: Decimal,
    /// The sum of its refunds.
    refunded: Decimal,
    /// The sum of its reversals.
    reversed: Decimal,
    /// The part of that sum which the payee did not have, and has not paid since. It is the present
    /// value, also in an event.
    unrecovered: Decimal,
    /// What has happened to it, oldest first.
    timeline: Vec<Step>,
    /// False if blocks that the ledger has pruned may hold its label or further steps.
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

impl Manager {
    /// Returns the payer and the payee, if the client may move money between them.
    pub(super) fn sides(&self, rights: Rights, from: &str, to: &str) -> Result<(Party, Party)> {
        let from = self.own_party(from, "from")?;
        let to = self.party(to, "to")?;
        rights.require_route(&from, "from", &to, "to")?;
        Ok((from, to))
    }

    /// Returns whether the manager can issue and redeem a token on its own.
    fn issues(&self, token: TokenId) -> Result<bool> {
        let roles = self.client.token(token).map_err(problem::of_query)?.authorities;
        let mut issuers = roles.iter().filter(|it| it.role == Role::Issuer && it.threshold == 1);
        Ok(issuers.any(|role| role.holders.contains(&self.user)))
    }

    pub(super) fn symbol_of(&self, token: Option<TokenId>) -> Result<Option<String>> {
        token.map(|it| Ok(self.token_of(it)?.symbol)).transpose()
    }

    /// Describes the payment that one of the manager's transactions made.
    pub(super) fn payment_of(&self, receipt: &Receipt) -> Result<Payment> {
        use {Operation as Op, PostingKind as Kind};
        let operation = receipt.body.operations.iter().find(|it| it.can_be_labelled());
        let none = String::new();
        let (kind, token, amount, sides, reference) = match operation.cloned() {
            Some(Op::Transfer { token, from, to, amount, reference })
                if !self.may_have_crossed(token, receipt.height) =>
            {
                (Kind::Payment, token, amount, [Some(from), Some(to)], reference)
            }
            Some(Op::Issue { token, to, amount }) => {
                (Kind::Issue, token, amount, [None, Some(to)], none)
            }
            Some(Op::Redeem { token, from, amount }) => {
                (Kind::Redeem, token, amount, [Some(from), None], none)
            }
            Some(Op::Post { .. } | Op::Refund(_) | Op::PayRequest(_) | Op::Transfer { .. }) => {
                // Only the journal has the label that these inherit, and the legs between banks.
                let found = self.payments_in(receipt.id, |_| true)?.pop();
                return found.map(|(payment, _)| payment).ok_or_else(|| unexpected(receipt));
            }
            _ => return Err(unexpected(receipt)),
        };
        let kind = self.kind_of(kind, sides, &reference, false)?;
        let [from, to] = sides.map(|side| side.map(|it| self.party_of(it)).transpose());
        let token = self.token_of(token)?;
        Ok(Payment {
            // A fee is a later posting.
            id: PaymentId { transaction: receipt.id, posting: 0 },
            kind,
            amount: Decimal::new(amount, token.decimals),
            token: token.symbol,
            payer_token: None,
            payee_token: None,
            from: from?,
            to: to?,
            reference,
            item: None,
            label: Label::of(&receipt.body),
            transaction_id: receipt.id,
            height: receipt.height,
        })
    }

    /// Describes the payments of a transaction that are wanted and concern one of the manager's
    /// wallets, each with its debit. One between banks is in the token of the manager's wallet, or
    /// of the payee if it holds both.
    pub(super) fn payments_in(
        &self,
        transaction: TransactionId,
        is_wanted: impl Fn(&JournalEntry) -> bool,
    ) -> Result<Vec<(Payment, JournalEntry)>> {
        let view = problem::optional(self.client.transaction(transaction))?;
        let entries = view.map(|view: TransactionView| view.entries).unwrap_or_default();
        let side =
            |posting, side| entries.iter().find(|it| (it.posting, it.direction) == (posting, side));
        let is_payment = |kind: PostingKind| {
            kind.is_payment()
                || [PostingKind::Issue, PostingKind::Redeem, PostingKind::Refund].contains(&kind)
        };
        let debits = entries.iter().filter(|it| it.direction == Side::Debit && is_payment(it.kind));
        let mut payments = Vec::new();
        for debit in debits.filter(|it| is_wanted(it)) {
            let credit = side(debit.posting, Side::Credit);
            let payer_token = credit.and_then(|it| it.counterparty_token);
            let payee_token = debit.counterparty_token;
            let wallets = [
                payer_token.map_or(debit.wallet, |_| credit?.counterparty_wallet()),
                payee_token.map_or_else(|| credit?.wallet, |_| debit.counterparty_wallet()),
            ];
            let [from, to] = wallets.map(|wallet| wallet.map(|it| self.party_of(it)).transpose());
            let from = from?;
            let to = to?;
            let leg = Leg::of(payer_token, payee_token);
            let shown = Leg::Payee.or_own(from.as_ref(), to.as_ref());
            if shown.is_none() || (leg.is_some() && leg != shown) {
                continue;
            }
            let payment = Payment {
                id: PaymentId { transaction, posting: debit.posting },
                kind: self.kind_of(debit.kind, wallets, &debit.reference, debit.item.is_some())?,
                token: debit.symbol.clone(),
                payer_token: self.symbol_of(payer_token)?,
                payee_token: self.symbol_of(payee_token)?,
                amount: Decimal::new(debit.amount, debit.decimals),
                from,
                to,
                reference: debit.reference.clone(),
                item: debit.item.clone(),
                label: self.own_label(debit.label.clone()),
                transaction_id: transaction,
                height: debit.height,
            };
            payments.push((payment, debit.clone()));
        }
        Ok(payments)
    }

    /// Describes a node's view of a movement, unless it concerns none of the manager's wallets, or
    /// none of them paid or received the token `only_in`.
    pub(super) fn details(
        &self,
        mut view: MovementView,
        only_in: Option<TokenId>,
    ) -> Result<Option<PaymentDetails>> {
        let sides = [view.from, view.to];
        let [from, to] = sides.map(|side| side.map(|it| self.party_of(it)).transpose());
        let (from, to) = (from?, to?);
        let leg = Leg::of(view.payer_token, view.payee_token).unwrap_or(Leg::Payee);
        let Some(shown) = leg.or_own(from.as_ref(), to.as_ref()) else { return Ok(None) };
        shown.select(&mut view);
        if only_in.is_some_and(|token| token != view.token) {
            return Ok(None);
        }
        if view.kind == PostingKind::Claim
            && let Some(payment) = self.repaid(view.id, view.item.as_deref())?
        {
            (view.item, view.label) = (Some(payment.id.to_string()), payment.label);
        }
        let token = self.token_of(view.token)?;
        let decimal = |amount| Decimal::new(amount, token.decimals);
        let payment = Payment {
            id: view.id,
            kind: self.kind_of(view.kind, sides, &view.reference, view.item.is_some())?,
            token: token.symbol.clone(),
            payer_token: self.symbol_of(view.payer_token)?,
            payee_token: self.symbol_of(view.payee_token)?,
            amount: decimal(view.amount),
            from,
            to,
            reference: view.reference,
            item: view.item,
            label: self.own_label(view.label),
            transaction_id: view.id.transaction,
            height: view.height,
        };
        Ok(Some(PaymentDetails {
            payment,
            status: view.status,
            failure: view.failure,
            time_ms: view.time_ms,
            fee: decimal(view.fee),
            refunded: decimal(view.refunded),
            reversed: decimal(view.reversed),
            unrecovered: decimal(view.unrecovered),
            timeline: timeline(view.timeline, token.decimals),
            is_complete: view.is_complete,
        }))
    }

    /// Returns the payment whose chargeback has left the `claim` that a movement pays.
    fn repaid(&self, movement: PaymentId, claim: Option<&str>) -> Result<Option<PaymentView>> {
        let rows = self.client.transaction(movement.transaction).map_err(problem::of_query)?.rows;
        let payment = rows.into_iter().find_map(|row| match row {
            Record::Claim(it) if claim == Some(&it.id.to_string()) => it.payment,
            _ => None,
        });
        // The movement is shown even if the block of its payment has been pruned.
        payment.map_or(Ok(None), |id| super::events::unless_pruned(self.paid(id)))
    }

    /// Returns whether a side of a movement is a wallet that the manager holds.
    fn is_own_wallet(&self, wallet: Option<WalletId>) -> Result<bool> {
        let party = wallet.map_or(Ok(None), |it| self.find(Address::Wallet(it)))?;
        Ok(party.is_some_and(|it| !it.is_external()))
    }

    /// Returns whether a payment failed that the manager did not ask for. Anyone can record such a
    /// payment that names a customer's wallet.
    fn is_foreign_failure(&self, view: &MovementView) -> Result<bool> {
        if view.failure.is_none() {
            return Ok(false);
        }
        // The ledger runs a schedule, which only the owner of the paying wallet can have made.
        if view.kind == PostingKind::Schedule {
            return Ok(!self.is_own_wallet(view.from)?);
        }
        if !self.is_own_wallet(view.from)? && !self.is_own_wallet(view.to)? {
            return Ok(true);
        }
        let recorded = self.client.transaction(view.id.transaction).map_err(problem::of_query)?;
        Ok(recorded.transaction.body.author != self.user)
    }

    /// Describes the movement with this id as it is now.
    pub(super) fn current_payment(&self, id: PaymentId) -> Result<Option<PaymentDetails>> {
        match problem::optional(self.client.movement(id))? {
            Some(view) if !self.is_foreign_failure(&view)? => self.details(view, None),
            _ => Ok(None),
        }
    }

    /// Returns a node's view of a payment that was made. Between banks, the ledger refunds and
    /// reverses its first leg, which is the payee's.
    pub(super) fn paid(&self, id: PaymentId) -> Result<Option<PaymentView>> {
        let mut paid = problem::optional(self.client.payment(id))?;
        let mut id = id;
        if paid.as_ref().is_some_and(|it| it.failure.is_none() && it.payee_token.is_some()) {
            id.posting = id.posting.saturating_sub(1);
            paid = problem::optional(self.client.payment(id))?;
        }
        // A node must not be able to substitute another payment.
        Ok(paid.filter(|it| it.failure.is_none()).map(|it| PaymentView { id, ..it }))
    }

    fn movements(
        &self,
        parameters: ListParameters,
        kind: Option<MovementKind>,
    ) -> Result<PaymentList> {
        let mut query = self.list_query(parameters)?;
        let token = query.token.as_ref().map(|it| self.token(it)).transpose()?.map(|it| it.id);
        let posting_kind = kind.and_then(|it| match it {
            MovementKind::Posting(kind) => Some(kind),
            MovementKind::TopUp | MovementKind::Withdrawal => None,
        });
        let mut payments = Vec::new();
        for _ in 0..PAGES_MAX {
            let page = self.client.movements(&query, posting_kind).map_err(problem::of_query)?;
            for view in page.movements {
                let is_foreign_label = query.external_id.is_some()
                    && view.failure.is_some()
                    && view.label.as_ref().is_none_or(|it| it.namespace != self.user);
                if !is_foreign_label && !self.is_foreign_failure(&view)? {
                    let details = self.details(view, token)?;
                    payments.extend(details.filter(|it| kind.is_none_or(|k| k == it.payment.kind)));
                }
            }
            query.cursor = page.next_cursor;
            if query.cursor.is_none() || !payments.is_empty() {
                break;
            }
        }
        Ok(PaymentList { payments, next_cursor: query.cursor })
    }
}

/// Pays from a customer or the treasury to any wallet. A payee at another bank gets that bank's
/// token, at par.
#[utoipa::path(post, path = "/v1/payments", tag = "payments", operation_id = "create_payment",
    request_body = NewPayment, responses((status = 200, description = "The payment.", body = Payment)))]
pub(super) async fn pay(command: Command<NewPayment>) -> Result<Response> {
    command.run(plan_payment, Manager::payment_of).await
}

pub(super) fn plan_payment(
    manager: &Manager,
    rights: Rights,
    request: NewPayment,
) -> Result<Vec<Operation>> {
    let (payer, payee) = manager.sides(rights, &request.from, &request.to)?;
    let token = manager.token(&request.token)?;
    let label = request.label();
    let amount = request.amount.units(&token)?;
    let reference = request.reference;
    let token = token.id;
    let from = payer.wallet;
    let to = payee.wallet;
    let kind = manager.kind_of(PostingKind::Payment, [from, to].map(Some), &reference, false)?;
    if kind != MovementKind::Posting(PostingKind::Payment) {
        let detail = format!(
            "With the treasury, the reference {reference:?} is reserved. Use /v1/{reference}s, or \
             another reference."
        );
        return Err(ApiError::bad_request(detail, "reference"));
    }
    Ok(label.around(Operation::Transfer { token, from, to, amount, reference }, payer.customer))
}

/// Puts money into a customer's wallet. The manager issues it if it holds the token's issuer role,
/// and otherwise pays it from the treasury.
#[utoipa::path(post, path = "/v1/top-ups", tag = "payments", operation_id = "create_top_up",
    request_body = Funding, responses((status = 200, description = "The top-up.", body = Payment)))]
pub(super) async fn top_up(command: Command<Funding>) -> Result<Response> {
    command.run(plan_top_up, Manager::payment_of).await
}

pub(super) fn plan_top_up(
    manager: &Manager,
    rights: Rights,
    request: Funding,
) -> Result<Vec<Operation>> {
    rights.require_fund("customer")?;
    let to = manager.customer(&request.customer, "customer")?.1.wallet;
    let token = manager.token(&request.token)?;
    let amount = request.amount.units(&token)?;
    let token = token.id;
    let from = manager.treasury;
    let operation = match manager.issues(token)? {
        true => Operation::Issue { token, to, amount },
        false => {
            Operation::Transfer { token, from, to, amount, reference: TOP_UP_REFERENCE.into() }
        }
    };
    Ok(request.label().around(operation, None))
}

/// Takes money out of a customer's wallet. The manager redeems it if it holds the token's issuer
/// role, and otherwise pays it to the treasury.
#[utoipa::path(post, path = "/v1/withdrawals", tag = "payments", operation_id = "create_withdrawal",
    request_body = Funding, responses((status = 200, description = "The withdrawal.", body = Payment)))]
pub(super) async fn withdraw(command: Command<Funding>) -> Result<Response> {
    command.run(plan_withdrawal, Manager::payment_of).await
}

pub(super) fn plan_withdrawal(
    manager: &Manager,
    rights: Rights,
    request: Funding,
) -> Result<Vec<Operation>> {
    rights.require_fund("customer")?;
    let (customer, Party { wallet: from, .. }) = manager.customer(&request.customer, "customer")?;
    let token = manager.token(&request.token)?;
    let amount = request.amount.units(&token)?;
    let token = token.id;
    let to = manager.treasury;
    let operation = match manager.issues(token)? {
        true => Operation::Redeem { token, from, amount },
        false => {
            Operation::Transfer { token, from, to, amount, reference: WITHDRAWAL_REFERENCE.into() }
        }
    };
    Ok(request.label().around(operation, Some(customer)))
}

/// Returns all or part of a payment to its payer. The refunds of a payment never exceed it.
#[utoipa::path(post, path = "/v1/refunds", tag = "payments", operation_id = "create_refund",
    request_body = NewRefund, responses((status = 200, description = "The refund.", body = Payment)))]
pub(super) async fn refund(command: Command<NewRefund>) -> Result<Response> {
    command.run(plan_refund, Manager::payment_of).await
}

pub(super) fn plan_refund(
    manager: &Manager,
    rights: Rights,
    request: NewRefund,
) -> Result<Vec<Operation>> {
    // The ledger checks the token and both wallets against the evidence, so they need no proof.
    let Some(paid) = manager.paid(request.payment)?.filter(|it| it.kind.is_payment()) else {
        return Err(match manager.current_payment(request.payment)? {
            Some(_) => problem::certain_failure(ResultCode::NotRefundable, "payment"),
            None => problem::unknown_value("payment", "payment", &request.payment.to_string()),
        });
    };
    let label = request.label();
    refund_of(manager, rights, paid, request.amount, request.reference, label)
}

/// Returns the operations that refund `amount` of a payment, or else all that is left of it.
pub(super) fn refund_of(
    manager: &Manager,
    rights: Rights,
    paid: PaymentView,
    amount: Option<Decimal>,
    reference: String,
    label: Label,
) -> Result<Vec<Operation>> {
    let failure = |result| problem::certain_failure(result, "payment");
    // A refund would undo a top-up or a withdrawal only where the treasury has paid it.
    let sides = [paid.from, paid.to].map(Some);
    if manager.kind_of(paid.kind, sides, &paid.reference, paid.item.is_some())?
        != MovementKind::Posting(paid.kind)
    {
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
/// `next_cursor`. Those that failed are listed only with the status `failed`, and only for their
/// payer, which for a top-up is `treasury`.
///
/// An external id finds the movements of its request, oldest first, and then their refunds,
/// reversals and repayments. If no request with that id has succeeded, it finds those that were
/// declined.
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

impl Manager {
    /// Returns the transaction and the index of the operation with an external id.
    pub(super) fn labelled_operation(
        &self,
        external_id: &str,
    ) -> Result<Option<(TransactionId, u32)>> {
        let key = RowKey::external_id(LabelKind::Payment, external_id, self.user);
        let record = self.client.external_id(key).map_err(problem::of_query)?;
        Ok(record.and_then(|record| match record.subject {
            LabelSubject::Payment { transaction, operation } => Some((transaction, operation)),
            LabelSubject::User(_) | LabelSubject::Wallet(_) => None,
        }))
    }
}
