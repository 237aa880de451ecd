//! Splits: one payment that is divided among several payees, all or nothing.

use super::command::{Command, Rights};
use super::fields::{Decimal, Label, labelled_request};
use super::movements::Payment;
use super::unexpected;
use crate::idempotency::Receipt;
use crate::manager::Manager;
use crate::parties::Party;
use crate::plan::Plan;
use crate::problem::{self, Result};
use axum::response::Response;
use kanjo_api::{TokenRef, schema};
use kanjo_client::ProvenToken;
use kanjo_custody::{Kind, Outlay};
use kanjo_types::money::Condition;
use kanjo_types::split::{PARTS_MAX, Portion, SplitPart};
use kanjo_types::{Amount, Operation, PaymentId, Refusal, TransactionId, transaction};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

labelled_request! {
    /// A split to make. It has either `amount` or `all`.
    #[schema(examples(json!({"from": "alice", "token": "JPY", "amount": "3000", "parts": [
        {"to": "treasury", "share": {"numerator": 1, "denominator": 10}},
        {"to": "shop", "remainder": true}]})))]
    struct NewSplit {
        /// The payer: a customer's id or external id, or `treasury` (scope `fund`).
        #[schema(examples("alice"))]
        from: String,
        /// The token.
        token: TokenRef,
        /// The total. If the token has a fee, the payer pays that of each part on top.
        amount: Option<Decimal>,
        /// Pays all that the wallet has above its floor, less the fees. For the client's limits,
        /// that counts as the whole balance.
        #[serde(default)]
        all: bool,
        /// The payees. A part that comes to zero is left out.
        #[schema(min_items = 1, max_items = 64)]
        parts: Vec<Part>,
        /// A reference of at most 64 bytes, which all sides see.
        #[serde(default)]
        #[schema(max_length = 64)]
        reference: String,
    }
}

/// A payee of a split, with one of `amount`, `share` and `remainder`.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Part {
    /// The payee: a customer, `treasury`, or the id of any other wallet (scope `fund`).
    #[schema(examples("shop"))]
    to: String,
    /// Exactly this amount.
    amount: Option<Decimal>,
    /// This fraction of the total.
    share: Option<Share>,
    /// All that the other parts leave. Without such a part, the others must add up to the total.
    #[serde(default)]
    remainder: bool,
}

/// A fraction, such as 25/1000 for 2.5 %.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Share {
    /// At least 1.
    #[schema(minimum = 1, examples(25))]
    numerator: u32,
    /// At least the numerator.
    #[schema(minimum = 1, examples(1000))]
    denominator: u32,
}

/// A split that is final.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Split {
    /// The split's id, which is that of its first payment.
    #[schema(value_type = schema::PaymentId)]
    id: PaymentId,
    /// The token's symbol.
    #[schema(examples("JPY"))]
    token: String,
    /// The total, without fees.
    amount: Decimal,
    /// The payments, in the order of the parts. Each can be refunded.
    payments: Vec<Payment>,
    #[serde(flatten)]
    label: Label,
    /// The transaction, of which a node gives a proof.
    #[schema(value_type = schema::TransactionId)]
    transaction_id: TransactionId,
}

fn invalid<T>(detail: &str, field: &str) -> Result<T> {
    Err(problem::invalid(Refusal::InvalidSplit.code(), detail, field))
}

impl Manager {
    /// Translates the part with this index, if the client may pay it from `payer`.
    fn split_part(
        &self,
        rights: Rights,
        payer: &Party,
        token: &ProvenToken,
        index: usize,
        part: &Part,
    ) -> Result<SplitPart> {
        let field = |name| format!("parts[{index}]{name}");
        let payee = self.party(&part.to, &field(".to"))?;
        rights.require_route(payer, "from", &payee, &field(".to"))?;
        let portion = match (&part.amount, part.share, part.remainder) {
            (Some(amount), None, false) => {
                Portion::Amount(amount.units(token).map_err(|it| it.field(field(".amount")))?)
            }
            (None, Some(Share { numerator, denominator }), false) => {
                Portion::Share { numerator, denominator }
            }
            (None, None, true) => Portion::Remainder,
            _ => invalid("A part has one of amount, share and remainder.", &field(""))?,
        };
        Ok(SplitPart { to: payee.wallet, portion })
    }

    /// Describes the split that one of the manager's transactions made.
    fn split_of(&self, receipt: &Receipt) -> Result<Split> {
        let parts = self.movements_of(receipt)?;
        let first = parts.first().ok_or_else(|| unexpected(receipt))?;
        let total = parts.iter().map(|it| it.amount).try_fold(Amount::ZERO, Amount::checked_add);
        // The first part can have arrived in the token of another bank.
        let token = self.token_of(first.payer_token.unwrap_or(first.token))?;
        let payments = self.payments_of(receipt)?;
        Ok(Split {
            id: payments.first().ok_or_else(|| unexpected(receipt))?.id,
            amount: Decimal::new(total.ok_or_else(|| unexpected(receipt))?, token.decimals),
            token: token.symbol,
            payments,
            label: Label::of(&receipt.body),
            transaction_id: receipt.id,
        })
    }
}

pub(super) fn plan_split(manager: &Manager, rights: Rights, request: NewSplit) -> Result<Plan> {
    // A forgotten amount must not empty the wallet.
    if request.amount.is_some() == request.all {
        return invalid("A split has either an amount or \"all\": true.", "amount");
    }
    if request.parts.len() > PARTS_MAX {
        return invalid(Refusal::InvalidSplit.message(), "parts");
    }
    let payer = manager.own_party(&request.from, "from")?;
    let token = manager.token(&request.token)?;
    let part = |(index, part)| manager.split_part(rights, &payer, &token, index, part);
    let parts = request.parts.iter().enumerate().map(part).collect::<Result<_>>()?;
    let amount = request.amount.as_ref().map(|amount| amount.units(&token)).transpose()?;
    let label = request.label();
    let token = token.id;
    let from = payer.wallet;
    let split = Operation::Split(transaction::Split {
        token,
        from,
        amount,
        parts,
        reference: request.reference,
    });
    if amount.is_some() {
        return Ok(label.around(split, payer.customer).into());
    }
    // Money that arrives before the transaction is executed would otherwise evade the limits.
    let amount = manager.balance(from, token)?.map_or(Amount::ZERO, |it| Amount(it.balance.gain()));
    let is_bounded = rights.has_payment_limit || rights.has_daily_limit;
    let condition = is_bounded.then_some(Condition::BalanceAtMost { wallet: from, token, amount });
    let outlay = Outlay { token, amount, is_bounded, payment: is_bounded.then_some(amount) };
    Ok(Plan::assessed(label.around_if(condition, split, payer.customer), Kind::Pay, Some(outlay)))
}

/// Divides one payment among several payees, without losing a unit to rounding. All its payments
/// have its label.
#[utoipa::path(post, path = "/v1/splits", tag = "payments", operation_id = "create_split",
    request_body = NewSplit, responses((status = 200, description = "The split.", body = Split)))]
pub(super) async fn create(command: Command<NewSplit>) -> Result<Response> {
    command.run(plan_split, Manager::split_of).await
}
