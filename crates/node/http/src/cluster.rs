//! Cluster endpoints: status, table roots, memberships and leaving, plus the middleware that limits
//! what a witness serves.

use super::extract::{JsonBody, Path, Query};
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use crossbeam_channel::TrySendError;
use kanjo_api::cluster::{
    ClusterStatus, LeaveRequest, LeaveResponse, RecoveryView, TablesResponse,
};
use kanjo_api::schema;
use kanjo_http::ApiError;
use kanjo_node_data::query::tables::TableQuery;
use kanjo_node_engine::cluster::{LeaveError, status};
use kanjo_node_engine::pipeline::sequencer::{StateQuery, ToSequencer};
use kanjo_proof::proof::MembershipProof;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::RefusalError;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Time that a request for table roots waits for its height.
const TABLES_WAIT: Duration = Duration::from_secs(10);
/// Maximum number of memberships in a response.
const MEMBERSHIPS_MAX: usize = 256;

impl Api {
    /// Describes this member's recovery, if it cannot show that its state is current.
    pub(super) fn recovery(&self) -> Option<RecoveryView> {
        let cluster = self.cluster.as_ref()?;
        cluster.recovery.view(&cluster.membership())
    }
}

/// Returns this node's current view of the cluster: members, connections, leader, heights, and
/// roles with their reasons.
#[utoipa::path(get, path = "/v1/cluster", tag = "cluster", operation_id = "get_cluster",
    responses((status = 200, body = ClusterStatus, description = "The node's view.")))]
pub(super) async fn cluster(State(api): State<Arc<Api>>) -> Json<ClusterStatus> {
    let not_ready = super::readiness::not_ready(&api);
    Json(ClusterStatus { not_ready, ..status::status(&api.reader, api.cluster.as_deref()) })
}

#[derive(Debug, Deserialize)]
pub(super) struct TablesQuery {
    height: Option<u64>,
}

/// Returns the roots of all tables and their partitions at one exact height, by default the newest.
/// Waits up to 10 seconds for a height that has not been reached yet.
#[utoipa::path(get, path = "/v1/cluster/tables", tag = "cluster", operation_id = "get_table_roots",
    params(("height" = Option<u64>, Query, description = "The height.")),
    responses((status = 200, body = TablesResponse, description = "The roots, or why there are none.")))]
pub(super) async fn tables(
    State(api): State<Arc<Api>>,
    Query(query): Query<TablesQuery>,
) -> ApiResult<TablesResponse> {
    if api.is_witness() {
        return Ok(Json(TablesResponse::NoTables));
    }
    let height = query.height.unwrap_or_else(|| api.reader.tip().height);
    let (reply, answer) = oneshot::channel();
    let query = StateQuery::Tables(TableQuery { height, reply });
    match api.pipeline.sequencer.try_send(ToSequencer::Query(query)) {
        Ok(()) => {}
        Err(TrySendError::Full(_)) => {
            return Err(RefusalError::new(Refusal::Overloaded, "node").into());
        }
        Err(TrySendError::Disconnected(_)) => return Err(ApiError::stopped()),
    }
    match tokio::time::timeout(TABLES_WAIT, answer).await {
        Ok(Ok(answer)) => Ok(Json(answer)),
        Ok(Err(_)) => Err(ApiError::stopped()),
        Err(_) => Ok(Json(TablesResponse::NotReached { height: api.reader.tip().height })),
    }
}

/// Makes this node leave the quorum before a planned shutdown. To prevent accidents, the request
/// must name the node.
#[utoipa::path(post, path = "/v1/cluster/leave", tag = "cluster", operation_id = "leave_cluster",
    request_body = LeaveRequest,
    responses((status = 200, body = LeaveResponse, description = "The node has left."), (status = 409)))]
pub(super) async fn leave(
    State(api): State<Arc<Api>>,
    JsonBody(request): JsonBody<LeaveRequest>,
) -> ApiResult<LeaveResponse> {
    let refuse = |status, code, message: String| Err(ApiError::new(status, code, message));
    let Some(cluster) = &api.cluster else {
        let message = "This is a single-node ledger; there is no quorum to leave.".to_owned();
        return refuse(StatusCode::CONFLICT, "standalone", message);
    };
    let name = status::name_of(&cluster.membership(), cluster.me);
    if request.node != name {
        let message = format!("This node is {name}, not {}.", request.node);
        return Err(ApiError::bad_request(message, "node"));
    }
    if let Err(why) = cluster.leave().await {
        if api.health.is_rolling_back() {
            let message =
                "This node is rolling back to the last final block and restarting; try again.";
            return refuse(StatusCode::SERVICE_UNAVAILABLE, "starting", message.to_owned());
        }
        let code =
            if matches!(why, LeaveError::Floor(_)) { "quorum_floor" } else { "leave_failed" };
        return refuse(StatusCode::CONFLICT, code, why.to_string());
    }
    Ok(Json(LeaveResponse { node: name, epoch: cluster.membership().epoch }))
}

#[derive(Debug, Deserialize)]
pub(super) struct MembershipsQuery {
    after: Option<u64>,
}

/// Returns proofs of up to 256 memberships after epoch `after` (by default 0, the genesis). Each is
/// certified by the voters of the previous one.
#[utoipa::path(get, path = "/v1/proofs/memberships", tag = "proofs", operation_id = "prove_memberships",
    params(("after" = Option<u64>, Query, description = "The last epoch that the client knows.")),
    responses((status = 200, body = Vec<schema::MembershipProof>, description = "The proofs, by epoch.")))]
pub(super) async fn memberships(
    State(api): State<Arc<Api>>,
    Query(query): Query<MembershipsQuery>,
) -> ApiResult<Vec<MembershipProof>> {
    let after = query.after.unwrap_or(0);
    let work = move || {
        let all = api.reader.membership_proofs(u64::MAX)?;
        Ok(all
            .into_iter()
            .filter(|proof| proof.membership.epoch > after)
            .take(MEMBERSHIPS_MAX)
            .collect())
    };
    Ok(Json(super::lookup::blocking(work).await?))
}

/// Returns the membership of an epoch.
#[utoipa::path(get, path = "/v1/cluster/memberships/{epoch}", tag = "cluster", operation_id = "get_membership",
    params(("epoch" = u64, Path, description = "The epoch.")),
    responses((status = 200, body = schema::Membership, description = "The membership."), (status = 404)))]
pub(super) async fn membership(
    State(api): State<Arc<Api>>,
    Path(epoch): Path<u64>,
) -> ApiResult<kanjo_types::membership::Membership> {
    let now = match &api.cluster {
        Some(cluster) => cluster.membership(),
        None => api.reader.ledger.read().membership().clone(),
    };
    if epoch == now.epoch {
        return Ok(Json((*now).clone()));
    }
    let all = super::lookup::blocking(move || Ok(api.reader.membership_proofs(u64::MAX)?)).await?;
    let found = all.into_iter().find(|proof| proof.membership.epoch == epoch);
    let none = || ApiError::not_found("unknown_epoch", "There is no such epoch.", "epoch");
    found.map(|proof| Json(proof.membership)).ok_or_else(none)
}

/// Returns whether a witness can serve `path`. It stores the log but holds no balances.
fn is_served_by_witness(path: &str) -> bool {
    let is = |prefix: &str| path == prefix || path.starts_with(&format!("{prefix}/"));
    ["/status", "/identity", "/alerts", "/genesis", "/cluster", "/time-zones", "/blocks", "/admin"]
        .into_iter()
        .any(is)
}

/// Rejects requests that a witness cannot serve, and names the executors that can.
pub(super) fn restrict_witness(api: &Api, path: &str) -> Result<(), ApiError> {
    let is_served = || is_served_by_witness(path.strip_prefix("/v1").unwrap_or(path));
    if api.is_witness() && !is_served() { Err(witness_error(api)) } else { Ok(()) }
}

pub(super) fn witness_error(api: &Api) -> ApiError {
    let membership = api.cluster.as_ref().map(|cluster| cluster.membership());
    let others = membership
        .iter()
        .flat_map(|membership| membership.voters().filter(|(_, member)| member.executes()));
    let others: Vec<&str> = others.map(|(_, member)| member.certificate.api.as_str()).collect();
    let alternatives =
        if others.is_empty() { "an executor".to_owned() } else { others.join(" or ") };
    let message = format!("This node is a witness: it holds no balances; ask {alternatives}.");
    ApiError::new(StatusCode::MISDIRECTED_REQUEST, "witness", message).field("node")
}

#[cfg(test)]
mod tests {
    use super::is_served_by_witness;

    #[test]
    fn a_witness_serves_only_log_endpoints() {
        for path in ["/status", "/blocks", "/blocks/7", "/cluster", "/cluster/tables", "/genesis"] {
            assert!(is_served_by_witness(path), "{path}");
        }
        for path in [
            "/wallets/kjw1",
            "/users/kju1",
            "/transactions",
            "/transactions/ab",
            "/tokens",
            "/records/users/ab",
            "/proofs/wallets/kjw1",
            "/proofs/extends",
            "/stream/blocks",
            "/blockssss",
            "/statuses",
        ] {
            assert!(!is_served_by_witness(path), "{path}");
        }
    }
}
