//! Readiness: the probe, the clock confirmation, and the middleware that keeps a member from
//! presenting stale data as current or leaving a client waiting while the cluster is unavailable.
//!
//! | request | on a member that is not ready |
//! |---|---|
//! | the node's own status, administration | served |
//! | something immutable, by id or height | served if the node has it; 503 instead of 404 |
//! | any other read | 503 `not_ready`, also if it is already waiting |
//! | an open stream | ended |
//! | a new submission | 503 `no_leader`: nothing was accepted |
//! | a submission in flight | 503 `outcome_unknown` |
//!
//! A member that has no vote is not ready either, so that a rollout does not go on to the next
//! one. Its data is current, so it serves all requests.
//!
//! Until a member has learned what was revoked while it was down, it gives the holder of a
//! replicated credential nothing but its own status and administration.
//!
//! The data of a single-node ledger is always current, so only its submissions are affected.

use super::extract::JsonBody;
use super::{Api, ApiResult};
use axum::Json;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt as _;
use kanjo_api::health::{
    ALLOW_STALE_HEADER, ClockStatus, ConfirmClockRequest, Problem, STALE_HEADER,
};
use kanjo_auth::Principal;
use kanjo_consensus::raft::RaftNode;
use kanjo_http::ApiError;
use kanjo_node_data::backup_status::{BackupStatus, BackupView};
use kanjo_node_data::health::Health;
use kanjo_node_engine::cluster::{ClusterState, SentinelState};
use kanjo_replica::watchdog::NotReady;
use kanjo_types::membership::Member;
use kanjo_types::outcome::Refusal;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Interval at which a waiting request checks the node's readiness.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Time that reads wait from the moment at which the node ceased to be ready.
const READ_GRACE: Duration = Duration::from_secs(1);
/// The same for submissions and streams, which should survive an election.
const OUTAGE_GRACE: Duration = Duration::from_secs(3);

/// Returns why this member's data may be stale, if that has been so for `grace`.
pub(super) fn staleness(api: &Api, grace: Duration) -> Option<NotReady> {
    let lacks_revocations = api.credentials.as_ref().is_some_and(|it| !it.is_current());
    let not_ready = api.cluster.as_ref()?.not_ready(&api.reader.clock.now());
    let (reason, lasted) =
        not_ready.or(lacks_revocations.then_some((NotReady::CatchingUp, Duration::MAX)))?;
    (lasted >= grace).then_some(reason)
}

/// Returns why no submission can succeed through this node, if that is more than a hiccup.
fn outage(api: &Api) -> Option<NotReady> {
    match api.cluster {
        // A member that is catching up can still forward.
        Some(_) => staleness(api, OUTAGE_GRACE).filter(|reason| *reason != NotReady::CatchingUp),
        None => api.reader.block_time_ms().err().map(NotReady::Clock),
    }
}

/// Polls `check` until it returns something.
async fn until<T>(check: impl Fn() -> Option<T>) -> T {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if let Some(found) = check() {
            return found;
        }
    }
}

/// Returns why the node is not ready, or `None` if it is.
pub(super) fn not_ready(api: &Api) -> Option<Problem> {
    match api.health.current() {
        Health::Running => {
            if let Some(view) = api.recovery() {
                let message = format!("{}; waiting for {}", view.reason, view.waiting_for);
                return Some(Problem::new(&view.state, message));
            }
            let reason = staleness(api, Duration::ZERO).or_else(|| outage(api));
            let reason = reason.map(|reason| Problem::new(reason.code(), reason));
            reason.or_else(|| lacks_vote(api.cluster.as_deref()?))
        }
        Health::StorageFull => Some(Problem::new("storage_full", "the disk is full")),
        Health::Stopping => Some(Problem::new("stopping", "the node is shutting down")),
        ref health @ (Health::Stopped(ref reason) | Health::RollingBack { ref reason, .. }) => {
            Some(Problem::new(health.name(), reason))
        }
    }
}

/// Returns why a member does not count towards the quorum, if it does not.
fn lacks_vote(cluster: &ClusterState) -> Option<Problem> {
    let (membership, binary) = (cluster.membership(), cluster.binary_hash());
    let is_raft_voter =
        |raft: &RaftNode<_>| raft.status().voters.iter().all(|set| set.contains(&cluster.me));
    let (code, reason) = match cluster.sentinel() {
        _ if !membership.allows(&binary) => (
            "binary_not_allowed",
            format!("the cluster does not allow its binary: kanjo cluster allow {binary}"),
        ),
        SentinelState::Unreachable(why) => ("no_sentinel", format!("its sentinel fails: {why}")),
        _ if !membership.member(cluster.me).is_some_and(Member::votes)
            || !cluster.raft().is_some_and(is_raft_voter) =>
        {
            ("not_a_voter", "it is not among the voters: kanjo cluster status".to_owned())
        }
        SentinelState::Unknown | SentinelState::Available | SentinelState::Refusing(_) => {
            return None;
        }
    };
    Some(Problem::new(code, format!("this node has no vote, because {reason}")))
}

/// Returns a problem while an executor indexes old blocks. It is only for the probe: a gateway
/// repeats a refused lookup at another member, but a load balancer does not.
fn indexing(api: &Api) -> Option<Problem> {
    let store = &api.reader.store;
    // While a block is out of reach, every live member may lack it, and payments must go on.
    let can_finish = store.log.history()?.census().unreachable.is_empty();
    (can_finish && !api.cluster.as_ref()?.is_witness && store.index_lacks_available_blocks())
        .then(|| Problem::new("index_behind", "this node is indexing old blocks"))
}

/// Returns a problem while a member lacks payee names, so that whoever replaces disks in turn
/// waits.
fn copying_names(api: &Api) -> Option<Problem> {
    let is_incomplete = api.reader.payee_names.is_incomplete.load(Ordering::Relaxed);
    is_incomplete.then(|| Problem::new("catching_up", "this node is copying payee names"))
}

/// Readiness probe: 200 if the node serves current data, has a vote, and transactions can become
/// final; otherwise 503 with a code and the reason.
#[utoipa::path(get, path = "/health/ready", tag = "operation", operation_id = "check_readiness",
    responses(
        (status = 200, body = String, description = "The node is ready."),
        (status = 503, body = String, description = "The node is not ready.")))]
pub(super) async fn ready(State(api): State<Arc<Api>>) -> Response {
    let Some(problem) = not_ready(&api).or_else(|| indexing(&api)).or_else(|| copying_names(&api))
    else {
        return "ready\n".into_response();
    };
    let retry = [(header::RETRY_AFTER, "1")];
    (StatusCode::SERVICE_UNAVAILABLE, retry, format!("{problem}\n")).into_response()
}

/// Confirms that the node's wall clock is right, after it has jumped or after a long downtime.
/// Everything that is due by then is executed, and the ledger's time can never go back. A cluster
/// adopts the time only if the wall clocks of a majority agree; until then the alert remains.
#[utoipa::path(post, path = "/v1/admin/clock", tag = "operation", operation_id = "confirm_clock",
    request_body = ConfirmClockRequest,
    responses((status = 200, body = ClockStatus, description = "The clocks."), (status = 409)))]
pub(super) async fn confirm_clock(
    State(api): State<Arc<Api>>,
    JsonBody(ConfirmClockRequest { time_ms }): JsonBody<ConfirmClockRequest>,
) -> ApiResult<ClockStatus> {
    api.reader.clock.now().confirm(time_ms).map_err(|error| {
        let message = format!("Nothing was confirmed: {error}.");
        ApiError::new(StatusCode::CONFLICT, "clock_mismatch", message).field("time_ms")
    })?;
    tracing::warn!(time_ms, "an operator confirmed the system clock");
    // What the answer reports must survive a crash, so it is read before the file is written.
    let status = api.reader.clock_status();
    super::lookup::blocking(move || {
        api.reader.clock.save(true).map_err(|error| {
            let message = format!(
                "The clock is confirmed, but a restart would forget that: {error}. Mend the disk, \
                 and confirm it again."
            );
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "clock_not_saved", message)
        })
    })
    .await?;
    Ok(Json(status))
}

/// Returns the state of this node's continuous backup: its height, last success and last error.
#[utoipa::path(get, path = "/v1/admin/backup", tag = "operation", operation_id = "get_backup",
    responses((status = 200, body = BackupView, description = "The state of the backup.")))]
pub(super) async fn backup(State(api): State<Arc<Api>>) -> Json<BackupView> {
    Json(api.backup.as_ref().map(BackupStatus::view).unwrap_or_default())
}

/// How a request depends on the node's readiness; see the [module](self).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Independent,
    Immutable,
    Current,
    Stream,
}

/// Classifies a request. A route that is not listed needs current data.
fn kind(path: &str) -> Kind {
    let path = path.strip_prefix("/v1").unwrap_or(path);
    let segments: Vec<&str> = path.split('/').skip(1).take(4).collect();
    match segments.as_slice() {
        ["status" | "identity" | "genesis" | "time-zones"]
        | ["cluster" | "admin", ..]
        | ["proofs", "memberships"]
        | ["feed", "blocks"] => Kind::Independent,
        ["blocks" | "transactions", _] | ["proofs", "blocks" | "transactions", _] => {
            Kind::Immutable
        }
        ["stream", ..] => Kind::Stream,
        _ => Kind::Current,
    }
}

fn stale(reason: NotReady) -> Response {
    stale_error(reason).into_response()
}

pub(super) fn stale_error(reason: NotReady) -> ApiError {
    let message =
        format!("The node cannot serve current data: {reason}. Try again, or ask another node.");
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "not_ready", message).field("node")
}

/// Returns whether a request reads something that a key with an unknown revocation must not get.
fn may_be_revoked(api: &Api, request: &Request) -> bool {
    let is_replicated = |client: &Principal| client.name().is_some() && !client.is_local();
    if api.credentials.as_ref().is_none_or(|it| it.is_current())
        || !request.extensions().get().is_some_and(is_replicated)
    {
        return false;
    }
    let path = request.uri().path();
    match kind(path) {
        Kind::Immutable | Kind::Current | Kind::Stream => true,
        Kind::Independent => {
            request.method() != Method::POST
                && (path.ends_with("/credentials") || path.starts_with("/v1/feed/"))
        }
    }
}

/// Applies the node's readiness to a request under `/v1`, other than a submission.
pub(super) async fn require_ready(api: Arc<Api>, request: Request, next: Next) -> Response {
    if may_be_revoked(&api, &request) {
        return stale(staleness(&api, Duration::ZERO).unwrap_or(NotReady::CatchingUp));
    }
    match kind(request.uri().path()) {
        Kind::Independent => next.run(request).await,
        _ if api.cluster.is_none() => next.run(request).await,
        Kind::Immutable => {
            let response = next.run(request).await;
            let is_missing = response.status() == StatusCode::NOT_FOUND;
            staleness(&api, Duration::ZERO).filter(|_| is_missing).map_or(response, stale)
        }
        Kind::Current => read(&api, request, next).await,
        Kind::Stream => read(&api, request, next).await.map(|body| {
            let ended = until(move || staleness(&api, OUTAGE_GRACE));
            Body::from_stream(body.into_data_stream().take_until(ended))
        }),
    }
}

async fn read(api: &Api, request: Request, next: Next) -> Response {
    let allows_stale = request.headers().contains_key(ALLOW_STALE_HEADER);
    // Wait before reading: what is read now does not become current later.
    while !allows_stale && staleness(api, Duration::ZERO).is_some() {
        if let Some(reason) = staleness(api, READ_GRACE) {
            return stale(reason);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let mark = staleness(api, Duration::ZERO).filter(|_| allows_stale);
    // The handler may be waiting for a block that this node will not see become final.
    let abandoned = async {
        tokio::time::sleep(READ_GRACE).await;
        until(|| staleness(api, READ_GRACE)).await
    };
    let mut response = tokio::select! {
        biased;
        response = next.run(request) => response,
        reason = abandoned => return stale(reason),
    };
    if let Some(reason) = mark {
        response.headers_mut().insert(STALE_HEADER, HeaderValue::from_static(reason.code()));
    }
    response
}

/// Applies the node's readiness to a submission. The leader checks whether its key is revoked.
pub(super) async fn unless_outage(
    api: &Api,
    submitting: Pin<&mut impl Future<Output = Result<Response, ApiError>>>,
) -> Result<Response, ApiError> {
    let unavailable = |code, message: String| {
        Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, code, message).field("node"))
    };
    if let Some(reason) = outage(api) {
        return unavailable(Refusal::NoLeader.code(), format!("Nothing was accepted: {reason}."));
    }
    tokio::select! {
        biased;
        response = submitting => response,
        reason = until(|| outage(api)), if api.cluster.is_some() => unavailable("outcome_unknown", format!(
            "The transactions may or may not be recorded: {reason}. Look them up by id, or send \
             the same bytes again."
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_routes_are_served_without_current_data() {
        for (path, expected) in [
            ("/v1/status", Kind::Independent),
            ("/cluster/tables", Kind::Independent),
            ("/proofs/memberships", Kind::Independent),
            ("/blocks/7", Kind::Immutable),
            ("/transactions/ab", Kind::Immutable),
            ("/transactions/ab/reversal-evidence", Kind::Current),
            ("/transactions", Kind::Current),
            ("/blocks", Kind::Current),
            ("/feed/tip", Kind::Current),
            ("/proofs/wallets/kjw1", Kind::Current),
            ("/stream/blocks", Kind::Stream),
        ] {
            assert_eq!(kind(path), expected, "{path}");
        }
    }
}
