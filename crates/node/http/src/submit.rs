//! The submit endpoint. It responds once the transactions are final.

use super::Api;
use super::access::check_conditions;
use super::duplicates::original_of;
use super::limits::{caller, run_blocking};
use super::lookup::{blocking, wait_final, wait_reached};
use super::payment::movements_made;
use super::{cluster, forward, passkey, readiness, replay, timeline};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use kanjo_api::payments::{
    MOVEMENTS_ENCODING, MOVEMENTS_HEADER, TRANSACTIONS_MAX, TransactionMovements,
};
use kanjo_api::retry::highest_block;
use kanjo_api::submit::{Submitted, answer};
use kanjo_api::{BINARY_MEDIA_TYPE, BatchSubmitResponse, SubmitOutcome, frames, schema};
use kanjo_auth::Principal;
use kanjo_gateway::{ResponseFormat, Transactions, client_of, read_transactions};
use kanjo_http::ApiError;
use kanjo_http::QueryRules;
use kanjo_http::server::Streamed;
use kanjo_limits::{FairSemaphore, Permit, Reason, WAITED_TOO_LONG};
use kanjo_node_data::health::Health;
use kanjo_node_engine::pipeline::submission::Submission;
use kanjo_types::outcome::Refusal;
use kanjo_types::stored::{Location, author_of};
use kanjo_types::transaction::RefusalError;
use kanjo_types::{SignedTransaction, TransactionBody, codec};
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

/// Limits the reads of movements. They do not queue with queries, since payments wait for them.
static MOVEMENTS: LazyLock<FairSemaphore> = LazyLock::new(|| FairSemaphore::per_four_cores(2));

/// The JSON response to one transaction as JSON, or to binary frames.
#[derive(utoipa::ToSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "it only describes the response in the OpenAPI document")]
enum SubmitResponse {
    One(Submitted),
    Frames(BatchSubmitResponse),
}

/// Submits one transaction as JSON, or up to 65,536 as binary frames, and responds once they are
/// final.
///
/// JSON: the body is one `SignedTransaction`, and only its success gets status 200. Binary
/// (`application/octet-stream`): the body is a sequence of `length: u32 little-endian, canonical
/// bytes`, and the response is a Borsh `BatchSubmitResponse`, or JSON if the `Accept` header asks
/// for `application/json`. Transactions in a request keep their order. If a request is refused as a
/// whole, none of its transactions is recorded.
#[utoipa::path(post, path = "/v1/transactions", tag = "transactions", operation_id = "submit_transaction",
    request_body(content((schema::SignedTransaction = "application/json"), (schema::Binary = "application/octet-stream"))),
    responses(
        (status = 200, content((SubmitResponse = "application/json"), (schema::Binary = "application/octet-stream")),
            description = "The transaction succeeded; for frames, one outcome each, successful or not."),
        (status = 422, description = "The transaction was refused, or was recorded as failed and has an `outcome`."),
        (status = 409), (status = 504)))]
pub(super) async fn submit(State(api): State<Arc<Api>>, mut request: Request) -> Response {
    let is_streamed = request.extensions().get::<Streamed>().is_some();
    let count = if is_streamed { &api.metrics.streamed } else { &api.metrics.requests };
    count.fetch_add(1, Ordering::Relaxed);
    let checked = async {
        QueryRules::check_none(&request)?;
        let path = request.uri().path();
        timeline::check_headers(&api, path, request.headers()).await?;
        cluster::restrict_witness(&api, path)?;
        passkey::authenticate(&api, &mut request).await?;
        readiness::unless_outage(&api, pin!(read_and_run(&api, request))).await
    };
    timeline::name_in(&api, checked.await.into_response())
}

async fn read_and_run(api: &Arc<Api>, request: Request) -> Result<Response, ApiError> {
    let is_follower = forward::should_forward(api, request.headers());
    check_health(api, is_follower)?;
    let (client, caller) = client_of(&request);
    let wants_movements = client.viewer().reads_ledger()
        && request.headers().get(MOVEMENTS_HEADER).is_some_and(|it| it == MOVEMENTS_ENCODING);
    let (transactions, format) = match read_transactions(&caller, request).await {
        Ok(read) => read,
        Err(refused) => return Ok(refused),
    };
    let arrival = Instant::now();
    let reply = if transactions.raws.is_empty() {
        Ok(Vec::new())
    } else if is_follower {
        Box::pin(forward::forward(api, &client, transactions)).await
    } else {
        run(api, &client, transactions.raws, transactions.permit).await
    };
    let is_new = |it: &SubmitOutcome| matches!(it, SubmitOutcome::Recorded { replayed: false, .. });
    if reply.as_ref().is_ok_and(|outcomes| outcomes.iter().any(is_new)) {
        api.metrics.activity.record_submission(arrival.elapsed());
        api.metrics.submit_latency.observe(arrival.elapsed());
    }
    if let (true, ResponseFormat::Binary, Ok(outcomes)) = (wants_movements, &format, &reply)
        && let Some(movements) = Box::pin(movements(api, client, outcomes)).await
    {
        let bytes = codec::to_bytes(&(outcomes, movements));
        return Ok(([(header::CONTENT_TYPE, BINARY_MEDIA_TYPE)], bytes).into_response());
    }
    let original = match format.duplicate(&reply) {
        Some((body, outcome)) => original(api, body, outcome).await,
        None => None,
    };
    Ok(format.respond(&caller, reply, original).await)
}

/// Returns the movements of the transactions that succeeded, unless that fails or takes long. The
/// outcomes must reach the client all the same.
async fn movements(
    api: &Api,
    client: Principal,
    outcomes: &[SubmitOutcome],
) -> Option<TransactionMovements> {
    let outcomes = Some(outcomes).filter(|it| it.len() <= TRANSACTIONS_MAX)?;
    let (reader, locations) =
        (api.reader.clone(), Vec::from_iter(outcomes.iter().map(SubmitOutcome::success)));
    // A follower learns of the block a moment after the leader's answer.
    wait_reached(api, highest_block(outcomes), MOVEMENTS_HEADER).await.ok()?;
    run_blocking(&MOVEMENTS, move || movements_made(&reader, &client, &locations)).await.ok()
}

/// Returns the original of a duplicate, once its block is final on this node.
async fn original(
    api: &Arc<Api>,
    body: &TransactionBody,
    outcome: &SubmitOutcome,
) -> Option<String> {
    let &SubmitOutcome::Recorded { height, position, result, failed_operation, .. } = outcome
    else {
        return None;
    };
    wait_final(api, height).await.ok()?;
    let (api, body, at) = (Arc::clone(api), body.clone(), Location { height, position });
    blocking(move || Ok(original_of(&api.reader, &body, (result, failed_operation), at)))
        .await
        .ok()?
}

/// Submits a transaction that this node has signed, and returns once it has succeeded.
pub(super) async fn submit_own(
    api: &Api,
    client: &Principal,
    signed: &SignedTransaction,
) -> Result<(), ApiError> {
    let mut outcomes = submit_raw(api, client, vec![codec::to_bytes(signed).into()]).await?;
    let outcome = outcomes.pop().ok_or_else(ApiError::stopped)?;
    answer(&signed.body, outcome).map(drop).map_err(ApiError::from)
}

/// Submits transactions that this node has encoded, and returns their final outcomes.
pub(super) async fn submit_raw(
    api: &Api,
    client: &Principal,
    raws: Vec<Bytes>,
) -> Result<Vec<SubmitOutcome>, ApiError> {
    let is_follower = forward::should_forward(api, &HeaderMap::new());
    check_health(api, is_follower)?;
    if !is_follower {
        return run(api, client, raws, None).await;
    }
    let mut framed = Vec::new();
    raws.iter().for_each(|raw| frames::append(raw, &mut framed));
    let transactions =
        Transactions { frames: framed.into(), raws, permit: None, unconfirmed_timeline: None };
    forward::forward(api, client, transactions).await
}

fn check_health(api: &Api, is_follower: bool) -> Result<(), ApiError> {
    let refusal = match api.health.current() {
        Health::Running => return Ok(()),
        // A forwarded request needs no local disk space.
        Health::StorageFull if is_follower => return Ok(()),
        Health::StorageFull => Refusal::StorageFull,
        Health::Stopping | Health::Stopped(_) => Refusal::Stopping,
        Health::RollingBack { .. } => Refusal::NoLeader,
    };
    Err(RefusalError::new(refusal, "node").into())
}

async fn run(
    api: &Api,
    client: &Principal,
    raws: Vec<Bytes>,
    permit: Option<Permit>,
) -> Result<Vec<SubmitOutcome>, ApiError> {
    let caller = caller();
    if api.pipeline.admission.shedder.refuses(caller.client(), raws.len()) {
        return Err(WAITED_TOO_LONG.into());
    }
    let permits = permit.into_iter().chain([caller.take_transactions(raws.len())?]).collect();
    check_conditions(api, client, &raws).await?;
    let is_customer = !client.viewer().reads_ledger();
    let (submission, outcomes) = Submission::new(caller, is_customer, &raws, permits);
    let in_flight = api
        .pipeline
        .admission
        .submit(submission, raws.clone())
        .map_err(|refusal| ApiError::from(RefusalError::new(refusal, "node")))?;
    let mut health = api.health.subscribe();
    let failed =
        health.wait_for(|health| matches!(health, Health::Stopped(_) | Health::RollingBack { .. }));
    let (mut outcomes, _permits) = tokio::select! {
        biased;
        outcomes = outcomes => outcomes.map_err(|_| ApiError::stopped()),
        _ = failed => Err(ApiError::stopped()),
        () = in_flight.shed() => Err(WAITED_TOO_LONG.into()),
        () = leadership_lost(api) => Err(ApiError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "outcome_unknown",
            "The node is no longer the leader. In-flight transactions may or may not be recorded: \
             look them up by id, or send the same bytes again.",
        )),
    }?;
    raise_budget_alerts(api, &raws, &outcomes);
    replay::resolve(api, raws, &mut outcomes).await;
    Ok(outcomes)
}

/// Counts the refusals that protect the log. An alert names the author if its signature was
/// verified, because that is whom an operator suspends or gives a larger quota.
fn raise_budget_alerts(api: &Api, raws: &[Bytes], outcomes: &[SubmitOutcome]) {
    for (raw, outcome) in raws.iter().zip(outcomes) {
        let SubmitOutcome::Refused { refusal, .. } = outcome else { continue };
        let alerts = &api.limiter.alerts;
        match (refusal, author_of(raw)) {
            (Refusal::LogBudgetExceeded, Some(user)) => alerts.record_user(user, Reason::LogBudget),
            (Refusal::GrowthBudgetExceeded, Some(user)) => {
                alerts.record_user(user, Reason::GrowthBudget);
            }
            (Refusal::EvidenceTooLarge, _) => {
                alerts.record(caller().client(), Reason::LogBudget, 1, Instant::now());
            }
            _ => {}
        }
    }
}

/// Interval at which a waiting request checks that this node still leads.
const LEADERSHIP_POLL: Duration = Duration::from_millis(100);
/// Number of consecutive failed checks after which the request fails.
const LEADERSHIP_MISSES_MAX: u32 = 10;

/// Completes once this node has not been the leader for a while. Another leader may finalize the
/// accepted transactions while this node is partitioned and never learns of it, so the client must
/// not keep waiting here.
async fn leadership_lost(api: &Api) {
    let Some(cluster) = &api.cluster else { return std::future::pending().await };
    let mut misses = 0;
    while misses < LEADERSHIP_MISSES_MAX {
        tokio::time::sleep(LEADERSHIP_POLL).await;
        let leads = cluster.leading_term.load(Ordering::Acquire) != 0;
        misses = if leads { 0 } else { misses + 1 };
    }
}
