//! Commands: the requests that change the ledger, from their headers to their response.

use super::dry_runs::DryRun;
use super::failures::may_hide_duplicate;
use super::uncancellable::Uncancellable;
use super::{Api, finish};
use crate::batcher::{Order, Submission};
use crate::directory::client_of;
use crate::idempotency::{Intent, Receipt};
use crate::ledgers::HOME;
use crate::manager::{Manager, Mode};
use crate::parties::{Party, PartyKind};
use crate::plan::Plan;
use crate::problem::{self, LEDGER_UNAVAILABLE, Result};
use axum::Json;
use axum::extract::{FromRequest, Request};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use kanjo_api::spreadsheet::trimmed;
use kanjo_auth::{Denial, Principal, Scope};
use kanjo_http::ApiError;
use kanjo_http::extract::{idempotency_key, parse_json, read_body};
use kanjo_types::label::LabelKind;
use kanjo_types::{Operation, Refusal, TransactionId};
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
pub(super) trait RequestBody: Clone + Send + Sync + 'static {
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
    fn of(manager: &Manager, client: &str, may_fund: bool) -> Self {
        let limits = manager.snapshot.settings.limits_of(client);
        let has_payment_limit = !limits.payment_max.is_empty();
        let has_daily_limit = !limits.daily_max.is_empty();
        Self { may_fund, has_payment_limit, has_daily_limit }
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

async fn read_json<T: DeserializeOwned>(headers: &HeaderMap, body: axum::body::Body) -> Result<T> {
    let bytes = read_body(body, BODY_BYTES_MAX).await?;
    check_media_type(headers)?;
    parse_json(if bytes.is_empty() { b"{}" } else { &bytes })
}

/// The body of a request that does not change the ledger. An empty one counts as `{}`.
pub(super) struct Body<T>(pub T);

impl<T: DeserializeOwned> FromRequest<Arc<Api>> for Body<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &Arc<Api>) -> Result<Self> {
        let (parts, body) = request.into_parts();
        read_json(&parts.headers, body).await.map(Self)
    }
}

/// Refuses an id that a table would show, and an import would read, as another one.
fn check_unpadded((field, id): (String, String)) -> Result<()> {
    if trimmed(&id) == id {
        return Ok(());
    }
    let detail = format!("{id:?} starts or ends with a space or an invisible mark; remove that.");
    Err(problem::invalid(Refusal::InvalidLabel.code(), &detail, &field))
}

impl<T: RequestBody + Serialize + DeserializeOwned> FromRequest<Arc<Api>> for Command<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, api: &Arc<Api>) -> Result<Self> {
        let (parts, body) = request.into_parts();
        let principal = parts.extensions.get::<Principal>().ok_or(Denial::NoCredential)?;
        let client = client_of(principal.name().ok_or(Denial::NoCredential)?);
        let body: T = read_json(&parts.headers, body).await?;
        body.external_ids().into_iter().try_for_each(check_unpadded)?;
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

impl<T: RequestBody> Command<T> {
    /// Returns the name of the client.
    pub(super) fn client(&self) -> String {
        self.intent.client.clone()
    }

    pub(super) fn intent(&self) -> Intent {
        self.intent.clone()
    }

    /// Returns what [`Command::run`] would do now, without signing.
    pub(super) async fn dry_run<P: Into<Plan>>(
        self,
        plan: impl Fn(&Manager, Rights, T) -> Result<P> + Send + 'static,
    ) -> Result<Json<DryRun>> {
        let Self { api, may_fund, intent: Intent { client, .. }, label_kind, body } = self;
        api.routed(move |manager| {
            let plan = plan(manager, Rights::of(manager, &client, may_fund), body.clone());
            let is_elsewhere = manager.anchor.get().is_some_and(|it| *it != manager.ledger.index);
            if !is_elsewhere
                && let Some(problem) =
                    manager.duplicate(label_kind, &body.external_ids(), |_| true)?
            {
                return Err(problem.into());
            }
            manager.dry_run(&client, plan?.into()).map(Json)
        })
        .await
    }

    /// Executes the operations that `plan` returns. `render` describes the successful transaction,
    /// which for a repeat is the first one, and may use only facts that never change. Both are
    /// [tried with the caches](cached_or_blocking) first.
    pub(super) async fn run<P: Into<Plan>, R: Serialize>(
        self,
        plan: impl Fn(&Manager, Rights, T) -> Result<P> + Send + Sync + 'static,
        render: impl Fn(&Manager, &Receipt) -> Result<R> + Send + Sync + 'static,
    ) -> Result<Response> {
        self.respond(plan, move |manager, receipt| json(&render(manager, receipt)?)).await
    }

    /// Works like [`Command::run`], with a `render` that chooses the status too.
    pub(super) async fn respond<P: Into<Plan>, R: IntoResponse>(
        self,
        plan: impl Fn(&Manager, Rights, T) -> Result<P> + Send + Sync + 'static,
        render: impl Fn(&Manager, &Receipt) -> Result<R> + Send + Sync + 'static,
    ) -> Result<Response> {
        let admitted = self.api.commands.admit(&self.intent.client).await?;
        let execution = Arc::new(Execution {
            command: self,
            plan: Box::new(move |manager, rights, body| {
                plan(manager, rights, body).map(Into::into)
            }),
            render: Box::new(move |manager, receipt| Ok(render(manager, receipt)?.into_response())),
        });
        // It runs to its end even if the client hangs up.
        Uncancellable::new(async move {
            let _admitted = admitted;
            let session = execution.command.api.service.home.session();
            match execution.clone().attempt().await {
                // It had no effect, because it was planned before a restore of the ledger.
                Err(error) if error.body.code == LEDGER_UNAVAILABLE && session.has_ended() => {
                    execution.attempt().await
                }
                response => response,
            }
        })
        .await
    }
}

/// Works like [`Json`], whose buffer starts small and would grow several times.
fn json(value: &impl Serialize) -> Result<Response> {
    let mut bytes = Vec::with_capacity(1_024);
    serde_json::to_writer(&mut bytes, value).map_err(problem::ledger_unavailable)?;
    let mut response = Response::new(bytes.into());
    let media_type = header::HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, media_type);
    Ok(response)
}

type Planner<T> = dyn Fn(&Manager, Rights, T) -> Result<Plan> + Send + Sync;
type Renderer = dyn Fn(&Manager, &Receipt) -> Result<Response> + Send + Sync;

/// A command with the functions of its route.
struct Execution<T> {
    command: Command<T>,
    plan: Box<Planner<T>>,
    render: Box<Renderer>,
}

impl<T: RequestBody> Execution<T> {
    /// Plans, submits and responds. With warm caches, a success takes no thread.
    async fn attempt(self: Arc<Self>) -> Result<Response> {
        let (api, own) = (self.command.api.clone(), self.clone());
        let manager = Manager::new(&api.service, Mode::Cached)?;
        let prepare = move |it: &Manager| it.routed(|it| own.prepare(it));
        let order = match cached_or_blocking(manager.on(HOME), prepare).await {
            Ok(order) => order,
            Err(error) => return self.conclude_blocking(manager, Err(error)).await,
        };
        let manager = manager.of(&order);
        let returns = manager.ledger.watch.sight().returns();
        // No response must say that nothing happened.
        let submission = manager.ledger.batcher.submit(order).await;
        let submission =
            submission.unwrap_or_else(|error| std::panic::resume_unwind(Box::new(error)));
        if !submission.has_succeeded() {
            return self.conclude_blocking(manager, Ok(submission)).await;
        }
        let mut receipt = submission.into_receipt()?;
        manager.await_credits(&mut receipt, returns).await;
        let id = receipt.id;
        let rendered = cached_or_blocking(manager, move |it| self.respond_to(it, &receipt));
        rendered.await.map_err(|error| after_success(id, error))
    }

    /// Describes a transaction that has succeeded, and says if its payees have not been credited.
    fn respond_to(&self, manager: &Manager, receipt: &Receipt) -> Result<Response> {
        if !manager.has_several_ledgers() {
            return (self.render)(manager, receipt);
        }
        let (receipt, status) = match manager.delivered(receipt) {
            Err(returned) if returned.body.status == 422 => return Ok(returned.into_response()),
            delivered => delivered?,
        };
        let mut response = (self.render)(manager, &receipt)?;
        *response.status_mut() = status.unwrap_or(response.status());
        Ok(response)
    }

    async fn conclude_blocking(
        self: Arc<Self>,
        manager: Manager,
        submitted: Result<Submission>,
    ) -> Result<Response> {
        finish(tokio::task::spawn_blocking(move || self.conclude(&manager.blocking(), submitted)))
            .await
    }

    fn prepare(&self, manager: &Manager) -> Result<Order> {
        let Command { may_fund, intent, body, .. } = &self.command;
        let rights = Rights::of(manager, &intent.client, *may_fund);
        manager.prepare(intent, (self.plan)(manager, rights, body.clone())?)
    }

    /// Responds to a request that is a repeat, has failed, or has to be signed again.
    fn conclude(&self, manager: &Manager, submitted: Result<Submission>) -> Result<Response> {
        let Command { intent, label_kind, body, .. } = &self.command;
        let external_ids = body.external_ids();
        let is_planned = submitted.is_ok();
        let receipt = match manager.conclude(intent, submitted) {
            // The first request may have used up a limit, ended a hold or closed a wallet.
            Err(error) if may_hide_duplicate(&error.body) => {
                let find = |it: &Manager| it.duplicate(*label_kind, &external_ids, |_| true);
                let duplicate = if is_planned { find(manager) } else { manager.anywhere(find) }?;
                return Err(duplicate.map_or(error, ApiError::from));
            }
            receipt => receipt?,
        };
        let manager = &manager.on(receipt.ledger);
        let response = match receipt.failure.clone() {
            Some(failure) => {
                let ids = (*label_kind, &external_ids[..]);
                ApiError::from(manager.explain::<T>(&receipt, failure, ids)?).into_response()
            }
            None => {
                self.respond_to(manager, &receipt).map_err(|it| after_success(receipt.id, it))?
            }
        };
        let replayed = receipt.is_replayed.then_some([(REPLAYED_HEADER, "true")]);
        Ok((replayed, response).into_response())
    }
}

/// Runs `work` at once if the caches suffice, and otherwise again on a thread that may block.
async fn cached_or_blocking<T: Send + 'static>(
    manager: Manager,
    work: impl Fn(&Manager) -> Result<T> + Send + 'static,
) -> Result<T> {
    match work(&manager) {
        Err(error) if error.body.code == problem::WOULD_WAIT => {
            finish(tokio::task::spawn_blocking(move || work(&manager.blocking()))).await
        }
        result => result,
    }
}

/// Translates an error after the transaction `id` has succeeded. Money has moved, so no error may
/// say that nothing happened.
fn after_success(id: TransactionId, error: ApiError) -> ApiError {
    match error.body.code == Refusal::IdempotencyConflict.code() {
        true => error,
        false => problem::outcome_unknown(id, error.body.detail),
    }
}
