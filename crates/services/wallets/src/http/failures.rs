//! The problems of requests that fail: what they repeat, the field at fault, and the remedy.

use super::command::RequestBody;
use crate::idempotency::Receipt;
use crate::manager::Manager;
use crate::parties::Address;
use crate::problem::{self, Result};
use kanjo_api::payments::{PaymentQuery, PaymentStatus};
use kanjo_api::submit::{original_id, taken_external_id};
use kanjo_api::{ErrorBody, QuotasView, SubmitOutcome};
use kanjo_client::ProvenToken;
use kanjo_types::label::{ExternalIdRecord, LabelKind, LabelSubject};
use kanjo_types::quota::Resource;
use kanjo_types::record::RowKey;
use kanjo_types::{Operation, Refusal, ResultCode};

impl Manager {
    /// Returns the problem for a request that repeats one of its `external_ids`, which names the
    /// original. Its code is the same whatever else is wrong with the request.
    pub(super) fn duplicate(
        &self,
        kind: LabelKind,
        external_ids: &[(String, String)],
        is_wanted: impl Fn(RowKey) -> bool,
    ) -> Result<Option<ErrorBody>> {
        for (field, id) in external_ids {
            let key = Some(RowKey::external_id(kind, id, self.user)).filter(|it| is_wanted(*it));
            let node = self.node()?;
            let original = key.map_or(Ok(None), |key| node.external_id(key));
            if let Some(original) = original.map_err(problem::of_query)? {
                let taken = problem::certain_failure(ResultCode::ExternalIdTaken, field);
                let mut problem = taken.body.with_original(original_id(&original));
                if self.has_several_ledgers() {
                    problem = self.across_ledgers(problem, &original)?;
                }
                if let Some(noun) = self.unpaid_kind(&original) {
                    problem.detail = format!(
                        "The external id {id:?} belongs to a {noun}, which may not have been paid. \
                         Look for its payment at /v1/payments?external_id=. To pay or capture it, \
                         leave the external id out."
                    );
                }
                return Ok(Some(problem));
            }
        }
        Ok(None)
    }

    /// Corrects the problem of a duplicate whose original is a placeholder, or has come back.
    fn across_ledgers(&self, problem: ErrorBody, original: &ExternalIdRecord) -> Result<ErrorBody> {
        let (id, field) = (&original.external_id, problem.field.clone().unwrap_or_default());
        if let LabelSubject::User(_) = original.subject {
            let customer = self.find(Address::ExternalId(id.clone()))?.and_then(|it| it.customer);
            let unborn =
                || problem::ledger_unavailable("a customer is being created on another ledger");
            return Ok(problem.with_original(customer.ok_or_else(unborn)?.to_string()));
        }
        let (external_id, namespace) = (Some(id.clone()), Some(self.user));
        let query = PaymentQuery { external_id, namespace, ..PaymentQuery::default() };
        let paid = problem::optional(self.node()?.payments(&query))?.unwrap_or_default().payments;
        if paid.is_empty() || paid.iter().any(|it| it.status != PaymentStatus::Returned) {
            return Ok(problem);
        }
        // The usual code would tell the application that the order is paid.
        let detail = format!(
            "The payment with the external id {id:?} has come back unpaid. Pay with another id."
        );
        Ok(problem::invalid("payment_returned", &detail, &field).body)
    }

    /// Returns what has an external id, if that moves no money by itself.
    fn unpaid_kind(&self, original: &ExternalIdRecord) -> Option<&'static str> {
        let LabelSubject::Payment { transaction, operation } = original.subject else {
            return None;
        };
        let body = self.node().ok()?.transaction(transaction).ok()?.transaction.body;
        match body.operations.get(operation as usize)? {
            Operation::Reserve(_) => Some("hold"),
            Operation::RequestPayment(_) => Some("payment request"),
            _ => None,
        }
    }

    /// Completes the problem of a transaction that was recorded as failed.
    pub(super) fn explain<T: RequestBody>(
        &self,
        receipt: &Receipt,
        failure: ErrorBody,
        (kind, external_ids): (LabelKind, &[(String, String)]),
    ) -> Result<ErrorBody> {
        let Some(outcome @ SubmitOutcome::Recorded { result, failed_operation: Some(index), .. }) =
            failure.outcome.as_deref()
        else {
            return Ok(failure);
        };
        let taken = taken_external_id(&receipt.body, *index)
            .filter(|_| *result == ResultCode::ExternalIdTaken);
        if let Some(duplicate) = self.duplicate(kind, external_ids, |key| Some(key) == taken)? {
            return Ok(duplicate.with_outcome(outcome.clone()));
        }
        let (operations, mut problem) = (&receipt.body.operations, failure.clone());
        // The ledger does not tell which payee is unavailable, and names the first.
        problem.field =
            T::field_of(operations, *index).filter(|_| *result != ResultCode::WalletUnavailable);
        if let Some(operation) = operations.get(*index as usize) {
            problem.detail = self.remedy(operation, *result).unwrap_or(problem.detail);
        }
        Ok(match self.node()?.original_of(outcome) {
            Some(original) => problem.with_original(original),
            None => problem,
        })
    }

    /// Describes a failure that only whoever runs the manager can mend.
    fn remedy(&self, operation: &Operation, result: ResultCode) -> Option<String> {
        let (user, treasury) = (self.user, self.treasury);
        match (result, operation) {
            (ResultCode::ClaimOpen, _) => Some(
                "The payer owes money from a chargeback; see `owed` in its balances. Once it has \
                 the funds, pay that with POST /v1/customers/{customer}/repay."
                    .to_owned(),
            ),
            (ResultCode::WalletUnavailable, _) => Some(
                "A payee cannot receive this money: it is frozen, closed, not approved, or would \
                 exceed its balance limit. If it is a customer, check it and its balances."
                    .to_owned(),
            ),
            (
                ResultCode::QuotaExceeded,
                Operation::CreateUser { .. } | Operation::SetAttribute { .. },
            ) => {
                let QuotasView { used, limits } = self.node().ok()?.user(user).ok()?.quotas?;
                let counted = match operation {
                    Operation::CreateUser { .. } => Resource::Users,
                    _ => Resource::Attributes,
                };
                let is_full = used.get(counted) >= limits.get(counted);
                let quota = if is_full { counted } else { Resource::StorageBytes };
                let (name, limit) = (quota.name(), limits.get(quota));
                Some(format!(
                    "The manager has used up its quota '{name}' of {limit}. An operator can lift \
                     it: kanjo user quota {user} --set {name}=unlimited"
                ))
            }
            (
                ResultCode::InsufficientFunds,
                &Operation::Transfer { token, from, to, amount, .. },
            ) => {
                let ProvenToken { symbol, decimals, .. } = self.token_of(token).ok()?;
                let amount = amount.to_decimal(decimals);
                if from == treasury {
                    return Some(format!(
                        "The treasury cannot pay {amount} {symbol}. Have the issuer fund it: kanjo \
                         token issue {symbol} {treasury} AMOUNT"
                    ));
                }
                let token =
                    (to == treasury).then(|| self.node().ok()?.token(token).ok()).flatten()?;
                token.policy.fee.filter(|fee| fee.treasury != Some(treasury)).map(|_| {
                    format!(
                        "The payer lacks {amount} {symbol} and the fee on it. The issuer can exempt \
                         withdrawals: kanjo token policy set {symbol} --fee-treasury {treasury}"
                    )
                })
            }
            _ => None,
        }
    }
}

/// Returns whether a problem would make a client think that its request has never succeeded.
pub(super) fn may_hide_duplicate(problem: &ErrorBody) -> bool {
    (403..500).contains(&problem.status)
        && !["forbidden", Refusal::IdempotencyConflict.code()].contains(&problem.code.as_str())
}
