//! Repayments: a customer pays what chargebacks could not take from its wallet.

use super::command::{Command, RequestBody};
use super::customers::CustomerPath;
use super::fields::Decimal;
use super::unexpected;
use crate::idempotency::Receipt;
use crate::manager::Manager;
use crate::problem::{self, Result};
use axum::response::Response;
use kanjo_api::{TokenRef, schema};
use kanjo_client::Subject;
use kanjo_http::extract::Path;
use kanjo_types::record::auxiliary::ClaimRecord;
use kanjo_types::{Amount, Operation, Record, ResultCode, Table, TokenId, TransactionId, WalletId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Maximum number of claims that one repayment pays.
const CLAIMS_MAX: usize = 16;
/// Number of a wallet's claims that are read at once.
const PAGE_SIZE: usize = 256;

/// A repayment to make.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewRepayment {
    /// The token.
    token: TokenRef,
}

impl RequestBody for NewRepayment {}

/// What a customer has paid of what it owed. Each part is a movement of the kind `claim`.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Repayment {
    /// The token's symbol.
    #[schema(examples("JPY"))]
    token: String,
    /// The amount.
    amount: Decimal,
    /// The transaction, of which a node gives a proof.
    #[schema(value_type = schema::TransactionId)]
    transaction_id: TransactionId,
}

impl Manager {
    /// Returns the open claims against a wallet, oldest first. `owed` is their sum.
    fn open_claims(
        &self,
        wallet: WalletId,
        token: TokenId,
        mut owed: Amount,
    ) -> Result<Vec<ClaimRecord>> {
        let (mut claims, mut cursor) = (Vec::new(), None);
        while owed > Amount::ZERO {
            let subject = Subject::Wallet(wallet);
            let page = self.node()?.records(Table::Claims, subject, PAGE_SIZE, cursor.as_deref());
            let page = page.map_err(problem::of_query)?;
            for view in page.records {
                if let Record::Claim(claim) = view.record
                    && (claim.debtor, claim.token) == (wallet, token)
                    && claim.outstanding() > Amount::ZERO
                {
                    owed = Amount(owed.0.saturating_sub(claim.outstanding().0));
                    claims.push(*claim);
                }
            }
            cursor = page.next_cursor;
            if cursor.is_none() {
                break;
            }
        }
        claims.reverse();
        Ok(claims)
    }

    fn repayment_of(&self, receipt: &Receipt) -> Result<Repayment> {
        let paid = self.movements_of(receipt)?;
        let total = paid.iter().map(|it| it.amount).try_fold(Amount::ZERO, Amount::checked_add);
        let (first, total) = paid.first().zip(total).ok_or_else(|| unexpected(receipt))?;
        let token = self.token_of(first.payer_token.unwrap_or(first.token))?;
        let amount = Decimal::new(total, token.decimals);
        Ok(Repayment { token: token.symbol, amount, transaction_id: receipt.id })
    }
}

/// Pays what a customer owes from chargebacks, as far as its balance allows: oldest first, and at
/// most 16 of them. The customer can pay others again once `owed` is zero.
#[utoipa::path(post, path = "/v1/customers/{customer}/repay", tag = "customers", operation_id = "repay",
    params(CustomerPath), request_body = NewRepayment,
    responses((status = 200, description = "The repayment.", body = Repayment)))]
pub(super) async fn create(
    Path(path): Path<CustomerPath>,
    command: Command<NewRepayment>,
) -> Result<Response> {
    let plan = move |manager: &Manager, _, request: NewRepayment| {
        let wallet = manager.own_party(&path.customer, "customer")?.wallet;
        let token = manager.token(&request.token)?.id;
        let state =
            manager.balance(wallet, token)?.map(|it| (Amount(it.balance.gain()), it.claims));
        let (mut balance, owed) = state.unwrap_or_default();
        let mut operations = Vec::new();
        for claim in manager.open_claims(wallet, token, owed)?.iter().take(CLAIMS_MAX) {
            if balance > Amount::ZERO {
                operations.push(Operation::SettleClaim { claim: claim.id });
                balance = Amount(balance.0.saturating_sub(claim.outstanding().0));
            }
        }
        if operations.is_empty() {
            let detail = match owed {
                Amount::ZERO => "The customer owes nothing in this token.",
                _ => "The customer has no balance in this token to pay with. Top it up first.",
            };
            return Err(problem::invalid(ResultCode::NothingToPay.code(), detail, "token"));
        }
        Ok(operations)
    };
    command.run(plan, Manager::repayment_of).await
}
