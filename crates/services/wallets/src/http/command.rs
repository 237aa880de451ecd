//! Commands: the requests that change the ledger, from their headers to their response.

use super::Api;
use super::dry_runs::DryRun;
use crate::directory::client_of;
use crate::idempotency::{Intent, Receipt};
use crate::manager::Manager;
use crate::parties::{Party, PartyKind};
use crate::plan::Plan;
use crate::problem::{self, Result};
use axum::Json;
use axum::extract::{FromRequest, Request};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use kanjo_api::submit::{original_id, taken_external_id};
use kanjo_api::{ErrorBody, QuotasView, SubmitOutcome};
use kanjo_auth::{Denial, Principal, Scope};
use kanjo_client::ProvenToken;
use kanjo_http::ApiError;
use kanjo_http::extract::{idempotency_key, parse_json, read_body};
use kanjo_types::label::{ExternalIdRecord, LabelKind, LabelSubject};
use kanjo_types::quota::Resource;
use kanjo_types::record::RowKey;
use kanjo_types::{Operation, Refusal, ResultCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;

/// Response header: an earlier request got this response.
pub(super) const REPLAYED_HEADER: &str = "Idempotent-Replayed";
/// Maximum size of a body, in bytes. The largest label fits even if all of it is escaped.
const BODY_BYTES_MAX: usize = 64 << 10;

/// A request with the body `T`. An empty body counts as `{}`.
pub(super) struct Command<T> {
    api: Arc<Api>,
    may_fund: bool,
    intent: Intent,
    /// What its external ids name.
    label_kind: LabelKind,
    pub body: T,
}

/// The body of a request that changes the ledger.
pub(super) trait RequestBody: Send + 'static {
    /// Returns the external ids that the request would assign, each after the name of its field.
    fn external_ids(&self) -> Vec<(String, String)> {
        Vec::new()
    }

    /// Returns the field that has caused the operation with this index.
    fn field_of(_operations: &[Operation], _index: u32) -> Option<String> {
        None
    }
}

/// What a client may do beyond calling the route.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rights {
    may_fund: bool,
    pub has_payment_limit: bool,
    pub has_daily_limit: bool,
}

impl Rights {
    fn of(manager: &Manager, client: &str, may_fund: bool) -> Result<Self> {
        let limits = manager.snapshot()?.settings.limits_of(client);
        let has_payment_limit = !limits.payment_max.is_empty();
        let has_daily_limit = !limits.daily_max.is_empty();
        Ok(Self { may_fund, has_payment_limit, has_daily_limit })
    }

    /// Checks that the client may move money between two parties, each with the field that names
    /// it.
    pub(super) fn require_route(
        self,
        from: &Party,
        from_field: &str,
        to: &Party,
        to_field: &str,
    ) -> Result<()> {
        if from.kind == PartyKind::Treasury {
            self.require_fund(from_field)?;
        }
        if to.is_external() {
            self.require_fund(to_field)?;
        }
        Ok(())
    }

    /// Checks that the client may take money from the treasury, or out of the manager's wallets.
    pub(super) fn require_fund(self, field: &str) -> Result<()> {
        let denial = || ApiError::from(Denial::Scope(Scope::Fund)).field(field).withheld();
        self.may_fund.then_some(()).ok_or_else(denial)
    }
}

fn check_media_type(headers: &HeaderMap) -> Result<()> {
    let Some(sent) = headers.get(header::CONTENT_TYPE) else { return Ok(()) };
    let essence = sent.to_str().unwrap_or_default().split(';').next().unwrap_or_default().trim();
    // The second is what `curl -d` declares. The body must be JSON all the same.
    let accepted = ["application/json", "application/x-www-form-urlencoded"];
    if accepted.iter().any(|accepted| essence.eq_ignore_ascii_case(accepted)) {
        return Ok(());
    }
    let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
    let detail = "Send the body as application/json.";
    Err(ApiError::new(status, "unsupported_media_type", detail).field("content-type"))
}

impl<T: Serialize + DeserializeOwned> FromRequest<Arc<Api>> for Command<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, api: &Arc<Api>) -> Result<Self> {
        let (parts, body) = request.into_parts();
        let principal = parts.extensions.get::<Principal>().ok_or(Denial::NoCredential)?;
        let client = client_of(principal.name().ok_or(Denial::NoCredential)?);
        let bytes = read_body(body, BODY_BYTES_MAX).await?;
        check_media_type(&parts.headers)?;
        let body: T = parse_json(if bytes.is_empty() { b"{}" } else { &bytes })?;
        let canonical = serde_json::to_string(&body);
        let canonical = canonical.map_err(|it| ApiError::bad_request(it.to_string(), "body"))?;
        let intent =
            Intent::new(client, idempotency_key(&parts.headers)?, parts.uri.path(), &canonical);
        let label_kind =
            if parts.uri.path() == "/v1/customers" { LabelKind::User } else { LabelKind::Payment };
        let may_fund = principal.has(Scope::Fund);
        Ok(Self { api: api.clone(), may_fund, intent, label_kind, body })
    }
}

impl Manager {
    /// Returns the problem for a request that repeats one of its `external_ids`, which names the
    /// original. Its code is the same whatever else is wrong with the request.
    fn duplicate(
        &self,
        kind: LabelKind,
        external_ids: &[(String, String)],
        is_wanted: impl Fn(RowKey) -> bool,
    ) -> Result<Option<ErrorBody>> {
        for (field, id) in external_ids {
            let key = Some(RowKey::external_id(kind, id, self.user)).filter(|it| is_wanted(*it));
            let original = key.map_or(Ok(None), |key| self.client.external_id(key));
            if let Some(original) = original.map_err(problem::of_query)? {
                let taken = problem::certain_failure(ResultCode::ExternalIdTaken, field);
                let mut problem = taken.body.with_original(original_id(&original));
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

    /// Returns what has an external id, if that moves no money by itself.
    fn unpaid_kind(&self, original: &ExternalIdRecord) -> Option<&'static str> {
        let LabelSubject::Payment { transaction, operation } = original.subject else {
            return None;
        };
        let body = self.client.transaction(transaction).ok()?.transaction.body;
        match body.operations.get(operation as usize)? {
            Operation::Reserve(_) => Some("hold"),
            Operation::RequestPayment(_) => Some("payment request"),
            _ => None,
        }
    }

    /// Completes the problem of a transaction that was recorded as failed.
    fn explain<T: RequestBody>(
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
        Ok(match self.client.original_of(outcome) {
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
                let QuotasView { used, limits } = self.client.user(user).ok()?.quotas?;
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
                let token = (to == treasury).then(|| self.client.token(token).ok()).flatten()?;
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

impl<T: RequestBody> Command<T> {
    /// Returns the name of the client.
    pub(super) fn client(&self) -> String {
        self.intent.client.clone()
    }

    /// Returns what [`Command::run`] would do now, without signing.
    pub(super) async fn dry_run<P: Into<Plan>>(
        self,
        plan: impl FnOnce(&Manager, Rights, T) -> Result<P> + Send + 'static,
    ) -> Result<Json<DryRun>> {
        let Self { api, may_fund, intent: Intent { client, .. }, label_kind, body } = self;
        api.blocking(move |manager| {
            if let Some(problem) = manager.duplicate(label_kind, &body.external_ids(), |_| true)? {
                return Err(problem.into());
            }
            let plan = plan(manager, Rights::of(manager, &client, may_fund)?, body)?;
            manager.dry_run(&client, plan.into()).map(Json)
        })
        .await
    }

    /// Executes the operations that `plan` returns. `render` describes the successful transaction,
    /// which for a repeat is the first one, and may use only facts that never change.
    pub(super) async fn run<P: Into<Plan>, R: Serialize>(
        self,
        plan: impl FnOnce(&Manager, Rights, T) -> Result<P> + Send + 'static,
        render: impl FnOnce(&Manager, &Receipt) -> Result<R> + Send + 'static,
    ) -> Result<Response> {
        self.respond(plan, |manager, receipt| render(manager, receipt).map(Json)).await
    }

    /// Works like [`Command::run`], with a `render` that chooses the status too.
    pub(super) async fn respond<P: Into<Plan>, R: IntoResponse>(
        self,
        plan: impl FnOnce(&Manager, Rights, T) -> Result<P> + Send + 'static,
        render: impl FnOnce(&Manager, &Receipt) -> Result<R> + Send + 'static,
    ) -> Result<Response> {
        let Self { api, may_fund, intent, label_kind, body } = self;
        let admitted = api.commands.admit(&intent.client).await?;
        let respond = move |manager: &Manager| {
            let _admitted = admitted;
            let external_ids = body.external_ids();
            let rights = Rights::of(manager, &intent.client, may_fund);
            let plan = rights.and_then(|rights| plan(manager, rights, body));
            let receipt = match manager.execute(&intent, plan.map(Into::into)) {
                // The first request may have used up a limit, ended a hold or closed a wallet.
                Err(error) if may_hide_duplicate(&error.body) => {
                    let duplicate = manager.duplicate(label_kind, &external_ids, |_| true)?;
                    return Err(duplicate.map_or(error, ApiError::from));
                }
                receipt => receipt?,
            };
            let response = match receipt.failure.clone() {
                Some(failure) => {
                    let ids = (label_kind, &external_ids[..]);
                    ApiError::from(manager.explain::<T>(&receipt, failure, ids)?).into_response()
                }
                None => {
                    // Money has moved, so no error may say that nothing happened.
                    let unknown = |it: ApiError| match it.body.code.as_str() {
                        code if code == Refusal::IdempotencyConflict.code() => it,
                        _ => problem::outcome_unknown(receipt.id, it.body.detail),
                    };
                    render(manager, &receipt).map_err(unknown)?.into_response()
                }
            };
            let replayed = receipt.is_replayed.then_some([(REPLAYED_HEADER, "true")]);
            Ok((replayed, response).into_response())
        };
        api.blocking(respond).await
    }
}

/// Returns whether a problem would make a client think that its request has never succeeded.
fn may_hide_duplicate(problem: &ErrorBody) -> bool {
    (403..500).contains(&problem.status)
        && !["forbidden", Refusal::IdempotencyConflict.code()].contains(&problem.code.as_str())
}
