//! Payments between wallets, top-ups and withdrawals.
//!
//! # Invariants
//! - Without the scope `fund`, a client takes no money from the treasury, and moves none to a
//!   wallet that the manager does not hold, except back to the wallet that paid it, or by capturing
//!   a hold that a client with that scope has placed.

use super::command::{Command, Rights};
use super::fields::{Decimal, Label, labelled_request};
use super::movements::Payment;
use crate::ledgers::HOME;
use crate::manager::Manager;
use crate::parties::Party;
use crate::problem::{self, Result};
use axum::response::Response;
use kanjo_api::TokenRef;
use kanjo_api::payments::{KindFacts, MovementKind, TOP_UP_REFERENCE, WITHDRAWAL_REFERENCE};
use kanjo_http::ApiError;
use kanjo_types::journal::PostingKind;
use kanjo_types::money::Role;
use kanjo_types::{Operation, TokenId};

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
        let node = self.node()?;
        let coalescer = self.session.issues.lock().entry(token, Default::default).clone();
        coalescer.ask(|| {
            let roles = node.token(token).map_err(problem::of_query)?.authorities;
            let mut issuers =
                roles.iter().filter(|it| it.role == Role::Issuer && it.threshold == 1);
            Ok(issuers.any(|role| role.holders.contains(&self.user)))
        })
    }

    /// Returns the kind that a posting has for the manager's customers.
    pub(super) fn kind_of(&self, facts: KindFacts<'_>) -> Result<MovementKind> {
        MovementKind::of(facts, |wallet| Ok(self.party_of(wallet)?.customer.map(|_| self.treasury)))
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
    let rule = PostingKind::Payment;
    let facts = KindFacts {
        rule,
        payer: Some(from),
        payee: Some(to),
        reference: &reference,
        has_item: false,
    };
    if manager.kind_of(facts)? != MovementKind::Posting(rule) {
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
    let to = manager.any_customer(&request.customer, "customer")?.1.wallet;
    manager.settle_on(HOME, "customer")?;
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
